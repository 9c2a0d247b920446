/** Who is taken for a node and who is not, by the certificate that they show; and a cluster on its way to TLS. */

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
  const ends: (() => unknown)[] = [];
  afterEach(async () => {
    for (const end of ends.splice(0)) await end();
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
    ends.push(() => new Promise<void>((resolve) => transport.close(resolve)));
    return { transport, handler, log, lines };
  }

  const tlsOf = (
    id: string,
    by: CertificateWithKey = authority,
    options: PeerFilesOptions = {},
    isRequired = true,
  ): PeerTls => peerTlsOf(writePeerFiles(mkdtempSync(join(folder, 'n')), id, by, options), isRequired);

  const reasonsIn = ({ lines }: Endpoint): string =>
    lines
      .filter(({ event }) => event === 'peer-refused')
      .map(({ fields }) => String(fields.reason))
      .join('\n');

  const stranger = makeAuthority('test');
  const refused: readonly (readonly [string, () => PeerTls | undefined, RegExp])[] = [
    ['without TLS', () => undefined, /"b" uses plain text/],
    [
      'with a certificate of another authority',
      () => tlsOf('b', stranger, { trusts: authority }),
      /"b" presents .* did not sign/,
    ],
    [
      'with one that has expired',
      () => tlsOf('b', authority, { days: -1 }),
      /"b" presents a certificate that has expired/,
    ],
    ['with that of another node', () => tlsOf('c'), /"b" presents the certificate of "c"/],
  ];
  for (const [how, make, words] of refused) {
    it(`refuses a node ${how}, and both say why`, async () => {
      const members = await membersOf('a', 'b');
      const a = await start('a', members, tlsOf('a'));
      const b = await start('b', members, make());
      await until(
        () => words.test(reasonsIn(a)) && words.test(reasonsIn(b)),
        () => `${reasonsIn(a)}\n${reasonsIn(b)}`,
      );
      // Nor does it send anything to one that cannot prove who it is.
      await until(
        () =>
          a.lines.some(
            ({ event, fields }) => /^peer-(refused|unreachable)/.test(event) && fields.from === undefined,
          ),
        'a dials b in vain',
      );
      assert.deepEqual([a.handler.events, b.handler.events], [[], []]);
    });
  }

  it('refuses who comes by TLS without any certificate', async () => {
    const members = await membersOf('a', 'b');
    const a = await start('a', members, tlsOf('a'));
    const { connect } = await import('node:tls');
    const { encodeHandshake } = await import('../../../src/wire/handshake.ts');
    const socket = connect({ host, port: members[0]!.peerPort, rejectUnauthorized: false });
    socket.on('error', () => {});
    const whom = { clusterName: 'test', nodeId: 'b', nodeIdExpected: 'a', bootId: 1 };
    socket.write(encodeHandshake({ kind: 'hello', protocolVersion: 8, ...whom }));
    socket.write(sampleFrame(100, 1));
    await until(() => /"b" presents no certificate/.test(reasonsIn(a)), 'it is refused');
    assert.equal(a.handler.frames.length, 0);
  });

  it('takes both while a cluster is brought to TLS, and tells who is missing', async () => {
    const members = await membersOf('a', 'b');
    const a = await start('a', members, tlsOf('a', authority, {}, false));
    const plain = await start('b', members);
    await until(() => a.handler.count('up b') === 1 && plain.handler.count('up a') === 1, 'both are up');
    assert.match(a.transport.unproven.get('b')!, /plain text/);
    await new Promise<void>((resolve) => plain.transport.close(resolve));
    await until(() => a.handler.count('down b') === 1, 'b is gone');
    const b = await start('b', members, tlsOf('b', authority, {}, false));
    await until(() => a.handler.count('up b') === 2 && b.handler.count('up a') === 1, 'both are up again');
    assert.equal(a.transport.unproven.size + b.transport.unproven.size, 0);
    assert.equal(b.transport.send('a', sampleFrame(50_000, 1)), true);
    await until(() => a.handler.frames.length === 1, 'a frame arrives');
  });

  it('shows a new certificate to whoever comes next, and leaves connections alone', async () => {
    const members = await membersOf('a', 'b');
    const own = mkdtempSync(join(folder, 'n'));
    const files = writePeerFiles(own, 'a', authority);
    const certificates = await Certificates.open(files, { write() {} }, 20);
    ends.push(() => certificates.close());
    const a = await start('a', members, new PeerTls({ certificates, isRequired: true, log: { write() {} } }));
    const b = await start('b', members, tlsOf('b'));
    await until(() => a.handler.count('up b') === 1 && b.handler.count('up a') === 1, 'both are up');
    writeFileSync(files.certificateFile, 'nothing');
    await until(() => certificates.problem !== '', 'the broken file is seen');
    b.transport.reset('a', 'to see what a shows');
    await until(() => b.handler.count('up a') === 2, 'the certificate of before is in force');
    const { expiresAt } = certificates.now;
    writePeerFiles(own, 'a', authority, { days: 30 });
    await until(() => certificates.now.expiresAt < expiresAt, 'the new one is in force');
    b.transport.reset('a', 'to see what a shows');
    await until(() => b.handler.count('up a') === 3, 'it is taken');
    assert.deepEqual(a.handler.events, ['up b']);
  });

  it('reads names only where nobody can have hidden one in another', () => {
    assert.deepEqual(namesIn('DNS:n4, DNS:n4.shop, IP Address:10.0.0.4'), ['n4', 'n4.shop']);
    assert.deepEqual(namesIn('DNS:"x, DNS:n4, y"'), []);
    assert.deepEqual(namesIn(undefined), []);
  });
});
