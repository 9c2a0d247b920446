/** Peers authenticate each other by certificate, also while a cluster migrates to TLS. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, afterEach, describe, it } from 'node:test';
import { SystemClock } from '../../../src/adapters/clock.ts';
import { type CertificateWithKey, makeAuthority } from '../../../src/adapters/net/certificate-authority.ts';
import { Certificates } from '../../../src/adapters/net/certificates.ts';
import { namesIn, PeerTls } from '../../../src/adapters/net/peer-tls.ts';
import { TcpTransport } from '../../../src/adapters/net/tcp-transport.ts';
import { SecureRandom } from '../../../src/adapters/random.ts';
import type { Log, LogFields } from '../../../src/ports/log.ts';
import type { PeerAddress } from '../../../src/ports/transport.ts';
import { readFrom } from '../../../src/server/input.ts';
import { RecordingHandler, sampleFrame } from '../../conformance/transport.ts';
import { type PeerFilesOptions, peerTlsOf, writePeerFiles } from '../../support/peer-certificates.ts';
import { until } from '../../support/wait.ts';

const host = '127.0.0.1';
const random = new SecureRandom();

interface Endpoint {
  readonly transport: TcpTransport;
  readonly handler: RecordingHandler;
  readonly log: Log;
  readonly lines: { event: string; fields: LogFields }[];
}

describe('TLS between nodes', () => {
  const folder = mkdtempSync(join(tmpdir(), 'dure-peer-tls-'));
  const authority = makeAuthority('test');
  const cleanups: (() => unknown)[] = [];
  afterEach(async () => {
    for (const end of cleanups.splice(0)) await end();
  });
  after(() => rmSync(folder, { recursive: true }));

  async function membersOf(...ids: string[]): Promise<PeerAddress[]> {
    return await Promise.all(
      ids.map(async (id) => {
        const server = createServer();
        await new Promise<void>((resolve) => server.listen(0, host, resolve));
        const { port: peerPort } = server.address() as { port: number };
        await new Promise((resolve) => server.close(resolve));
        return { id, host, peerPort };
      }),
    );
  }

  async function start(id: string, members: readonly PeerAddress[], tls?: PeerTls): Promise<Endpoint> {
    const lines: Endpoint['lines'] = [];
    const log: Log = { write: (_level, event, fields = {}) => void lines.push({ event, fields }) };
    const handler = new RecordingHandler();
    const bind = { host, port: members.find((member) => member.id === id)!.peerPort };
    const own = { nodeId: id, clusterName: 'test', members, bind, bootId: random.u32(), tls };
    const times = { redialRefusedMs: 50 };
    const transport = new TcpTransport({ ...own, clock: new SystemClock(), random, log, times, readFrom });
    await new Promise<void>((resolve, reject) =>
      transport.start(handler, (error) => (error === undefined ? resolve() : reject(error))),
    );
    cleanups.push(() => new Promise<void>((resolve) => transport.close(resolve)));
    return { transport, handler, log, lines };
  }

  const tlsOf = (
    id: string,
    issuer: CertificateWithKey = authority,
    options: PeerFilesOptions = {},
    isRequired = true,
  ): PeerTls => peerTlsOf(writePeerFiles(mkdtempSync(join(folder, 'n')), id, issuer, options), isRequired);

  const reasonsIn = ({ lines }: Endpoint): string =>
    lines
      .filter(({ event }) => event === 'peer-refused')
      .map(({ fields }) => String(fields.reason))
      .join('\n');

  const otherAuthority = makeAuthority('test');
  const refused: readonly (readonly [string, () => PeerTls | undefined, RegExp])[] = [
    ['without TLS', () => undefined, /"b" uses plain text/],
    [
      'with a certificate of another CA',
      () => tlsOf('b', otherAuthority, { trusts: authority }),
      /"b" presents .* did not sign/,
    ],
    [
      'with an expired certificate',
      () => tlsOf('b', authority, { days: -1 }),
      /"b" presents a certificate that has expired/,
    ],
    ["with another node's certificate", () => tlsOf('c'), /"b" presents the certificate of "c"/],
  ];
  for (const [fault, make, reason] of refused) {
    it(`refuses a node ${fault}, and both ends log the reason`, async () => {
      const members = await membersOf('a', 'b');
      const a = await start('a', members, tlsOf('a'));
      const b = await start('b', members, make());
      await until(
        () => reason.test(reasonsIn(a)) && reason.test(reasonsIn(b)),
        () => `${reasonsIn(a)}\n${reasonsIn(b)}`,
      );
      // The node also sends nothing to a peer that fails authentication.
      await until(
        () =>
          a.lines.some(
            ({ event, fields }) => /^peer-(refused|unreachable)/.test(event) && fields.from === undefined,
          ),
        'a fails to connect to b',
      );
      assert.deepEqual([a.handler.events, b.handler.events], [[], []]);
    });
  }

  it('refuses a TLS connection without a certificate', async () => {
    const members = await membersOf('a', 'b');
    const a = await start('a', members, tlsOf('a'));
    const { connect } = await import('node:tls');
    const { encodeHandshake } = await import('../../../src/wire/handshake.ts');
    const socket = connect({ host, port: members[0]!.peerPort, rejectUnauthorized: false });
    socket.on('error', () => {});
    const identity = { clusterName: 'test', nodeId: 'b', nodeIdExpected: 'a', bootId: 1 };
    socket.write(encodeHandshake({ kind: 'hello', protocolVersion: 8, ...identity }));
    socket.write(sampleFrame(100, 1));
    await until(() => /"b" presents no certificate/.test(reasonsIn(a)), 'the connection is refused');
    assert.equal(a.handler.frames.length, 0);
  });

  it('accepts TLS and plain text during a migration, and lists the peers without TLS', async () => {
    const members = await membersOf('a', 'b');
    const a = await start('a', members, tlsOf('a', authority, {}, false));
    const plain = await start('b', members);
    await until(() => a.handler.count('up b') === 1 && plain.handler.count('up a') === 1, 'both are up');
    assert.match(a.transport.unproven.get('b')!, /plain text/);
    await new Promise<void>((resolve) => plain.transport.close(resolve));
    await until(() => a.handler.count('down b') === 1, 'b is down');
    const b = await start('b', members, tlsOf('b', authority, {}, false));
    await until(() => a.handler.count('up b') === 2 && b.handler.count('up a') === 1, 'both are up again');
    assert.equal(a.transport.unproven.size + b.transport.unproven.size, 0);
    assert.equal(b.transport.send('a', sampleFrame(50_000, 1)), true);
    await until(() => a.handler.frames.length === 1, 'a frame arrives');
  });

  it('presents a new certificate on new connections, and keeps existing ones open', async () => {
    const members = await membersOf('a', 'b');
    const own = mkdtempSync(join(folder, 'n'));
    const files = writePeerFiles(own, 'a', authority);
    const certificates = await Certificates.open(files, { write() {} }, 20);
    cleanups.push(() => certificates.close());
    const a = await start('a', members, new PeerTls({ certificates, isRequired: true, log: { write() {} } }));
    const b = await start('b', members, tlsOf('b'));
    await until(() => a.handler.count('up b') === 1 && b.handler.count('up a') === 1, 'both are up');
    writeFileSync(files.certificateFile, 'nothing');
    await until(() => certificates.problem !== '', 'the invalid file is detected');
    b.transport.reset('a', 'to force a new handshake');
    await until(() => b.handler.count('up a') === 2, 'b reconnects with the previous certificate');
    const { expiresAt } = certificates.now;
    writePeerFiles(own, 'a', authority, { days: 30 });
    await until(() => certificates.now.expiresAt < expiresAt, 'the new certificate is loaded');
    b.transport.reset('a', 'to force a new handshake');
    await until(() => b.handler.count('up a') === 3, 'b reconnects with the new certificate');
    assert.deepEqual(a.handler.events, ['up b']);
  });

  it('ignores a name that is embedded in another subjectAltName', () => {
    assert.deepEqual(namesIn('DNS:n4, DNS:n4.shop, IP Address:10.0.0.4'), ['n4', 'n4.shop']);
    assert.deepEqual(namesIn('DNS:"x, DNS:n4, y"'), []);
    assert.deepEqual(namesIn(undefined), []);
  });
});
