/** A member that holds the CA key signs certificates only for nodes with a valid join token or a current certificate. */

import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it, mock } from 'node:test';
import { makeAuthority, signNode } from '../../../src/adapters/net/certificate-authority.ts';
import { Certificates } from '../../../src/adapters/net/certificates.ts';
import { JOINING_NODE_PROTOCOL, PeerTls } from '../../../src/adapters/net/peer-tls.ts';
import { Enrollment } from '../../../src/adapters/pki/enrollment.ts';
import { readToken } from '../../../src/adapters/pki/join-token.ts';
import { certificateStateOf, peerFilePathsOf, publicKeyOf } from '../../../src/adapters/pki/peer-files.ts';
import { requestSigning, requestWithToken, type SignAnswer } from '../../../src/adapters/pki/signing.ts';
import { loadConfig } from '../../../src/main/config/config.ts';
import { securePeers } from '../../../src/main/process/peer-security.ts';
import { LOG_SILENT, type LogFields } from '../../../src/ports/log.ts';
import type { Topology } from '../../../src/topology/topology.ts';
import { peerTlsOf, writePeerFiles } from '../../support/peer-certificates.ts';
import { bootstrapTopology } from '../../support/topologies.ts';

describe('enrollment', () => {
  const folder = mkdtempSync(join(tmpdir(), 'dure-enrollment-'));
  const authority = makeAuthority('shop');
  const reasons: string[] = [];
  const server = createServer();
  let certificates: Certificates;
  let enrollment: Enrollment;
  let publicKey: string;
  let topology: Topology;
  let port = 0;

  before(async () => {
    const log = {
      write: (_level: string, event: string, { reason }: LogFields = {}) =>
        void (event === 'join-rejected' && reasons.push(String(reason))),
    };
    certificates = await Certificates.open(writePeerFiles(folder, 'n1', authority), log);
    const tls = new PeerTls({ certificates, isRequired: true, log });
    server.on('connection', (socket) => tls.accept(socket));
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    port = (server.address() as { port: number }).port;
    const { config, problems } = loadConfig({ values: { clusterName: 'shop', ports: { peer: port } } });
    assert.deepEqual(problems, []);
    const member = { ...config!.self, id: 'n2' };
    const security = { tls, certificates, authority };
    topology = bootstrapTopology([config!.self, member], 16);
    enrollment = new Enrollment({ config: config!, security, topology: () => topology, log });
    publicKey = await publicKeyOf(peerFilePathsOf({ dataDir: join(folder, 'n4'), peers: undefined }));
  });
  after(() => {
    server.close();
    certificates.close();
    rmSync(folder, { recursive: true });
  });

  const requestWith = (token: string, nodeId = 'n4') =>
    requestWithToken(readToken(token)!, { nodeId, publicKey });
  const problemOf = async (pending: ReturnType<typeof requestWithToken>): Promise<string> => {
    const answer = await pending;
    assert.ok('problem' in answer, 'the request is refused');
    return answer.problem;
  };

  it('signs the name and public key of a node that presents a token, once for each token', async () => {
    const { token } = enrollment.makeToken();
    const { certificate } = (await requestWith(token)) as SignAnswer;
    const own = new X509Certificate(certificate);
    assert.equal(own.subjectAltName, 'DNS:n4');
    assert.ok(own.verify(new X509Certificate(authority.cert).publicKey));
    assert.equal(own.publicKey.export({ type: 'spki', format: 'pem' }), publicKey);
    assert.match(await problemOf(requestWith(token)), /already used by "n4"/);
    assert.match(reasons.at(-1)!, /already used by "n4"/);
  });

  it("signs a member's name only for a token that is bound to it, and no other name for that token", async () => {
    assert.match(await problemOf(requestWith(enrollment.makeToken().token, 'n2')), /"n2" is a member/);
    const { token } = enrollment.makeToken('n2');
    assert.match(await problemOf(requestWith(token, 'n4')), /the token is valid only for "n2"/);
    assert.ok('certificate' in (await requestWith(token, 'n2')));
    assert.match(
      await problemOf(requestWith(enrollment.makeToken().token, 'n4, DNS:n1')),
      /not a valid node ID/,
    );
  });

  it('refuses an expired or unknown token', async () => {
    const { token, expiresAt } = enrollment.makeToken();
    const dateMock = mock.method(Date, 'now', () => Date.parse(expiresAt) + 1);
    const problem = await problemOf(requestWith(token)).finally(() => dateMock.mock.restore());
    assert.match(problem, /the token has expired/);
    const unknown = { ...readToken(token)!, secret: 'guessed' };
    assert.match(await problemOf(requestWithToken(unknown, { nodeId: 'n4', publicKey })), /unknown token/);
  });

  it('sends the secret only to the node that issued the token', async () => {
    const { token } = enrollment.makeToken();
    const otherSigner = { ...readToken(token)!, signerKey: 'another' };
    const pending = requestWithToken(otherSigner, { nodeId: 'n4', publicKey });
    assert.match(await problemOf(pending), /not the node that issued the token/);
    assert.ok('certificate' in (await requestWith(token)), 'the token is still valid');
  });

  it('accepts a topology from HTTP only if an authenticated member confirms it', async () => {
    const peers = { authorityFile: join(folder, 'own.crt'), authorityKeyFile: join(folder, 'own.key') };
    writeFileSync(peers.authorityFile, authority.cert);
    writeFileSync(peers.authorityKeyFile, authority.key);
    const values = { nodeId: 'n2', clusterName: 'shop', dataDir: join(folder, 'n2'), peers };
    const { config } = loadConfig({ values });
    const parts = { config: config!, log: LOG_SILENT, hasDirectory: true, isEmbedded: false };
    const security = (await securePeers(parts))!;
    const confirmed = await security.confirm!(topology, '127.0.0.1:1', 10_000);
    assert.equal(confirmed.epoch, topology.epoch);
    // An impostor has taken a member's address, and presents a certificate of its own CA.
    const issuer = makeAuthority('shop');
    const impostorTls = peerTlsOf(writePeerFiles(mkdtempSync(join(folder, 'n')), 'n1', issuer));
    const impostor = createServer((socket) => impostorTls.accept(socket));
    await new Promise<void>((resolve) => impostor.listen(0, '127.0.0.1', resolve));
    const { port: peerPort } = impostor.address() as { port: number };
    const [self, ...others] = topology.members;
    const forged = bootstrapTopology([{ ...self!, peerPort }, ...others], 16);
    await assert.rejects(
      security.confirm!(forged, '127.0.0.1:1', 10_000),
      /n1 failed authentication .* did not sign/,
    );
    impostor.close();
    security.close();
  });

  it('renews the certificate of a running node before it expires', async () => {
    const dataDir = join(folder, 'late');
    const files = peerFilePathsOf({ dataDir, peers: undefined });
    const own = await publicKeyOf(files);
    writeFileSync(files.authorityFile, authority.cert);
    // The certificate expires in 15 minutes.
    writeFileSync(files.certificateFile, signNode(authority, 'n2', own, 0.01));
    assert.equal(certificateStateOf(files), 'due');
    const { config } = loadConfig({ values: { nodeId: 'n2', clusterName: 'shop', dataDir } });
    const parts = { config: config!, log: LOG_SILENT, hasDirectory: true, isEmbedded: false };
    const security = (await securePeers(parts))!;
    await security.renew(topology.members);
    assert.equal(certificateStateOf(files), 'good');
    security.close();
  });

  it('renews a certificate only for a member that presents its current one', async () => {
    const ask = (own: string, nodeId: string, issuer = authority) => {
      const tls = peerTlsOf(
        writePeerFiles(mkdtempSync(join(folder, 'n')), own, issuer, { trusts: authority }),
      );
      const socket = tls.dial('127.0.0.1', port, JOINING_NODE_PROTOCOL);
      return requestSigning(socket, () => tls.faultOf(socket, 'n1'), { nodeId, publicKey });
    };
    assert.ok('certificate' in (await ask('n2', 'n2')));
    assert.match(await problemOf(ask('n2', 'n1')), /"n1" presents the certificate of "n2"/);
    assert.match(await problemOf(ask('n5', 'n5')), /"n5" is no longer a member/);
    assert.match(await problemOf(ask('n2', 'n2', makeAuthority('shop'))), /did not sign/);
  });
});
