/** Certificate files: validation, expiry warnings, and intermediate CAs as trust anchors. */

import assert from 'node:assert/strict';
import { createPrivateKey, createPublicKey, generateKeyPairSync, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { makeKey, signNode } from '../../../src/adapters/net/certificate-authority.ts';
import { Certificates } from '../../../src/adapters/net/certificates.ts';
import { PeerTls } from '../../../src/adapters/net/peer-tls.ts';
import { warningTimeOf, withCertificates } from '../../../src/http/certificate.ts';
import { LOG_SILENT, type Log } from '../../../src/ports/log.ts';
import { makeCertificate, type SignedCertificate } from '../../support/certificates.ts';
import { FakeNode } from '../../support/fake-node.ts';

const dayMs = 24 * 3_600_000;

describe('certificate files', () => {
  const folder = mkdtempSync(join(tmpdir(), 'dure-certificates-'));
  after(() => rmSync(folder, { recursive: true }));

  async function open(
    { cert, key }: SignedCertificate,
    ca?: string | Buffer,
    log: Log = LOG_SILENT,
  ): Promise<Certificates> {
    const directory = mkdtempSync(join(folder, 'node-'));
    const write = (name: string, content: string | Buffer): string => {
      writeFileSync(join(directory, name), content);
      return join(directory, name);
    };
    const files = { certificateFile: write('node.crt', cert), keyFile: write('node.key', key) };
    const certificates = await Certificates.open(
      { ...files, clientAuthorityFile: ca && write('ca.crt', ca) },
      log,
    );
    certificates.close();
    return certificates;
  }

  function reasonsOf(certificates: Certificates): string[] {
    const status = new FakeNode().status();
    const { reasons } = withCertificates(status, { certificates });
    return reasons.slice(status.reasons.length).map(({ severity, what }) => `${severity}: ${what}`);
  }

  const root = (days = 3650): Promise<SignedCertificate> => makeCertificate('root', { days });
  const pem = (...all: SignedCertificate[]): string => all.map(({ cert }) => cert).join('\n');

  function nodeOf(authority: SignedCertificate, id: string): SignedCertificate {
    const key = makeKey();
    const publicKey = createPublicKey(key).export({ type: 'spki', format: 'pem' }).toString();
    return { cert: signNode(authority, id, publicKey), key };
  }

  /**
   * Returns the fault that each end finds in the other's certificate, the accepting end first. Both are named
   * `localhost`.
   */
  async function faultsBetween(
    accepting: Certificates,
    dialling: Certificates,
  ): Promise<(string | undefined)[]> {
    const [one, other] = [accepting, dialling].map(
      (certificates) => new PeerTls({ certificates, isRequired: true, log: LOG_SILENT }),
    ) as [PeerTls, PeerTls];
    const accepted = new Promise<Socket>((resolve) => one.onPeer(resolve));
    const server = createServer((socket) => one.accept(socket)).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const dialled = other.dial('127.0.0.1', (server.address() as AddressInfo).port);
    const [socket] = await Promise.all([accepted, once(dialled, 'secureConnect')]);
    const faults = [one.faultOf(socket, 'localhost'), other.faultOf(dialled, 'localhost')];
    for (const each of [socket, dialled]) each.on('error', () => {}).destroy();
    server.close();
    return faults;
  }

  it('refuses a key of another type, an encrypted key, and a CA certificate in DER', async () => {
    const issuer = await root();
    const leaf = await makeCertificate('leaf', { days: 90, issuer });
    const pkcs8 = { type: 'pkcs8', format: 'pem' } as const;
    const rsa = generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export(pkcs8).toString();
    await assert.rejects(open({ ...leaf, key: rsa }), /node\.key does not match the certificate/);
    const encrypt = (key: string): string =>
      createPrivateKey(key)
        .export({ ...pkcs8, cipher: 'aes-128-cbc', passphrase: 'secret' })
        .toString();
    await assert.rejects(open({ ...leaf, key: encrypt(leaf.key) }), /node\.key is encrypted/);
    assert.throws(() => nodeOf({ ...issuer, key: encrypt(issuer.key) }, 'n1'), /is encrypted/);
    await assert.rejects(
      open(leaf, new X509Certificate(issuer.cert).raw),
      /ca\.crt holds no certificate in PEM/,
    );
  });

  it('warns in the last eighth of a lifetime, and at most three weeks ahead', async () => {
    const issuer = await root();
    const warningAt = async (days: number, lifetime: number): Promise<string> =>
      reasonsOf(await open(await makeCertificate('leaf', { days, ageDays: lifetime - days, issuer }))).join();
    assert.equal(await warningAt(6, 6), '');
    assert.equal(await warningAt(2, 6), '');
    assert.equal(await warningAt(15, 45), '');
    assert.equal(await warningAt(14, 90), '');
    assert.equal(await warningAt(22, 365), '');
    assert.equal(await warningAt(12.5 / 24, 6), 'degraded: the certificate for clients expires in 12 hours');
    assert.equal(await warningAt(20.5, 365), 'degraded: the certificate for clients expires in 20 days');
  });

  it('reports the expiry of the CA in status, metrics and log', async () => {
    const issuer = await root(5.5);
    const lines: string[] = [];
    const log: Log = {
      write: (level, event, fields) => void lines.push(`${level} ${event} ${fields?.subject}`),
    };
    const certificates = await open(await makeCertificate('leaf', { days: 365, issuer }), issuer.cert, log);
    assert.match(
      reasonsOf(certificates).join(),
      /^degraded: the CA certificate "CN=root" .*ca\.crt, expires in 5 days$/,
    );
    assert.equal(certificates.now.expiresAt, Date.parse(new X509Certificate(issuer.cert).validTo));
    assert.equal(warningTimeOf(certificates), certificates.now.expiresAt - 21 * dayMs);
    assert.deepEqual(lines, ['warn certificate-expires CN=root']);
  });

  it('reports an expired intermediate as critical, and an expired spare CA as degraded', async () => {
    const issuer = await root();
    const intermediate = await makeCertificate('middle', { days: -1, issuer, isAuthority: true });
    const leaf = await makeCertificate('leaf', { days: 90, issuer: intermediate });
    const chained = await open({ cert: pem(leaf, intermediate), key: leaf.key }, issuer.cert);
    assert.match(
      reasonsOf(chained).join(),
      /^critical: the intermediate certificate "CN=middle" .* has expired$/,
    );
    const direct = await open(
      nodeOf(issuer, 'localhost'),
      pem(issuer, await makeCertificate('old', { days: -1 })),
    );
    assert.match(reasonsOf(direct).join(), /^degraded: the CA certificate "CN=old" .* has expired$/);
    assert.match(
      (await faultsBetween(direct, chained))[0]!,
      /is still valid, but one of its issuers has expired/,
    );
  });

  it('attributes a failed handshake to the expired CA, not to the peer', async () => {
    const issuer = await root(-1);
    const certificates = await open(await makeCertificate('leaf', { days: 90, issuer }), issuer.cert);
    assert.match(reasonsOf(certificates).join(), /^critical: the CA certificate "CN=root"/);
    for (const fault of await faultsBetween(certificates, certificates)) {
      assert.match(
        fault!,
        /cannot be verified on this node: the CA certificate "CN=root" in .*ca\.crt expired on/,
      );
    }
  });

  it('signs no certificate that outlives the CA or its issuer', async () => {
    const issuer = await root(30);
    const intermediate = await makeCertificate('middle', { days: 90, issuer, isAuthority: true });
    for (const authority of [issuer, { cert: pem(intermediate, issuer), key: intermediate.key }]) {
      const { validTo } = new X509Certificate(nodeOf(authority, 'n1').cert);
      assert.equal(validTo, new X509Certificate(issuer.cert).validTo);
    }
    const expired = await root(-1);
    assert.throws(() => nodeOf(expired, 'n1'), /the CA certificate "CN=root" expired on/);
  });

  it('trusts an intermediate CA without its root, and no other CA under that root', async () => {
    const issuer = await root();
    const [ours, theirs] = (await Promise.all(
      ['ours', 'theirs'].map((name) => makeCertificate(name, { days: 900, issuer, isAuthority: true })),
    )) as [SignedCertificate, SignedCertificate];
    const member = await open(nodeOf(ours, 'localhost'), ours.cert);
    assert.deepEqual(await faultsBetween(member, member), [undefined, undefined]);
    const foreign = nodeOf(theirs, 'localhost');
    const outsider = await open({ cert: pem(foreign, theirs, issuer), key: foreign.key }, ours.cert);
    assert.match((await faultsBetween(member, outsider))[0]!, /did not sign/);
    assert.match((await faultsBetween(outsider, member))[1]!, /did not sign/);
  });
});
