/** Who gets a certificate from a member that holds the authority, and who does not. */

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

describe('newcomers', () => {
  const folder = mkdtempSync(join(tmpdir(), 'dure-newcomers-'));
  const authority = makeAuthority('shop');
  const reasons: string[] = [];
  const server = createServer();
  let certificates: Certificates;
  let newcomers: Enrollment;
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
    newcomers = new Enrollment({ config: config!, security, topology: () => topology, log });
    publicKey = await publicKeyOf(peerFilePathsOf({ dataDir: join(folder, 'n4'), peers: undefined }));
  });
  after(() => {
    server.close();
    certificates.close();
    rmSync(folder, { recursive: true });
  });

  const askWith = (token: string, nodeId = 'n4') =>
    requestWithToken(readToken(token)!, { nodeId, publicKey });
  const problemOf = async (asked: ReturnType<typeof requestWithToken>): Promise<string> => {
    const answer = await asked;
    assert.ok('problem' in answer, 'it is refused');
    return answer.problem;
  };

  it('signs the name and the key of who brings a token, once', async () => {
    const { token } = newcomers.makeToken();
    const { certificate } = (await askWith(token)) as SignAnswer;
    const own = new X509Certificate(certificate);
    assert.equal(own.subjectAltName, 'DNS:n4');
    assert.ok(own.verify(new X509Certificate(authority.cert).publicKey));
    assert.equal(own.publicKey.export({ type: 'spki', format: 'pem' }), publicKey);
    assert.match(await problemOf(askWith(token)), /already used by "n4"/);
    assert.match(reasons.at(-1)!, /already used by "n4"/);
  });

  it('gives the name of a member only for a token that says so, and that for no other name', async () => {
    assert.match(await problemOf(askWith(newcomers.makeToken().token, 'n2')), /"n2" is a member/);
    const { token } = newcomers.makeToken('n2');
    assert.match(await problemOf(askWith(token, 'n4')), /the token is valid only for "n2"/);
    assert.ok('certificate' in (await askWith(token, 'n2')));
    assert.match(await problemOf(askWith(newcomers.makeToken().token, 'n4, DNS:n1')), /not a valid node ID/);
  });

  it('refuses a token that has expired or was never made', async () => {
    const { token, expiresAt } = newcomers.makeToken();
    const late = mock.method(Date, 'now', () => Date.parse(expiresAt) + 1);
    const problem = await problemOf(askWith(token)).finally(() => late.mock.restore());
    assert.match(problem, /the token has expired/);
    const invented = { ...readToken(token)!, secret: 'guessed' };
    assert.match(await problemOf(requestWithToken(invented, { nodeId: 'n4', publicKey })), /unknown token/);
  });

  it('does not tell the secret to anybody but who made the token', async () => {
    const { token } = newcomers.makeToken();
    const elsewhere = { ...readToken(token)!, signerKey: 'another' };
    const asked = requestWithToken(elsewhere, { nodeId: 'n4', publicKey });
    assert.match(await problemOf(asked), /not the node that issued the token/);
    assert.ok('certificate' in (await askWith(token)), 'it is good still');
  });

  it('believes over HTTP only what a member says that proves who it is', async () => {
    const peers = { authorityFile: join(folder, 'own.crt'), authorityKeyFile: join(folder, 'own.key') };
    writeFileSync(peers.authorityFile, authority.cert);
    writeFileSync(peers.authorityKeyFile, authority.key);
    const values = { nodeId: 'n2', clusterName: 'shop', dataDir: join(folder, 'n2'), peers };
    const { config } = loadConfig({ values });
    const parts = { config: config!, log: LOG_SILENT, hasDirectory: true, isEmbedded: false };
    const security = (await securePeers(parts))!;
    const told = await security.confirm!(topology, '127.0.0.1:1', 10_000);
    assert.equal(told.epoch, topology.epoch);
    // Somebody took the address of a member, and tells of a cluster of their own.
    const by = makeAuthority('shop');
    const stranger = peerTlsOf(writePeerFiles(mkdtempSync(join(folder, 'n')), 'n1', by));
    const taken = createServer((socket) => stranger.accept(socket));
    await new Promise<void>((resolve) => taken.listen(0, '127.0.0.1', resolve));
    const { port: peerPort } = taken.address() as { port: number };
    const [self, ...others] = topology.members;
    const forged = bootstrapTopology([{ ...self!, peerPort }, ...others], 16);
    await assert.rejects(
      security.confirm!(forged, '127.0.0.1:1', 10_000),
      /n1 failed authentication .* did not sign/,
    );
    taken.close();
    security.close();
  });

  it('are asked by a node that runs for its next certificate, in time', async () => {
    const dataDir = join(folder, 'late');
    const files = peerFilePathsOf({ dataDir, peers: undefined });
    const own = await publicKeyOf(files);
    writeFileSync(files.authorityFile, authority.cert);
    // It lasts for a quarter of an hour more.
    writeFileSync(files.certificateFile, signNode(authority, 'n2', own, 0.01));
    assert.equal(certificateStateOf(files), 'due');
    const { config } = loadConfig({ values: { nodeId: 'n2', clusterName: 'shop', dataDir } });
    const parts = { config: config!, log: LOG_SILENT, hasDirectory: true, isEmbedded: false };
    const security = (await securePeers(parts))!;
    await security.renew(topology.members);
    assert.equal(certificateStateOf(files), 'good');
    security.close();
  });

  it('renews the certificate of a member that shows the one of before, and of nobody else', async () => {
    const ask = (own: string, nodeId: string, by = authority) => {
      const tls = peerTlsOf(writePeerFiles(mkdtempSync(join(folder, 'n')), own, by, { trusts: authority }));
      const socket = tls.dial('127.0.0.1', port, JOINING_NODE_PROTOCOL);
      return requestSigning(socket, () => tls.faultOf(socket, 'n1'), { nodeId, publicKey });
    };
    assert.ok('certificate' in (await ask('n2', 'n2')));
    assert.match(await problemOf(ask('n2', 'n1')), /"n1" presents the certificate of "n2"/);
    assert.match(await problemOf(ask('n5', 'n5')), /"n5" is no longer a member/);
    assert.match(await problemOf(ask('n2', 'n2', makeAuthority('shop'))), /did not sign/);
  });
});
