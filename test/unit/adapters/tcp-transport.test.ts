import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect, createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { SystemClock } from '../../../src/adapters/clock.ts';
import { makeAuthority } from '../../../src/adapters/net/certificate-authority.ts';
import { HostLookups } from '../../../src/adapters/net/host-lookups.ts';
import { TcpTransport, type TcpTransportOptions } from '../../../src/adapters/net/tcp-transport.ts';
import { SecureRandom } from '../../../src/adapters/random.ts';
import type { ClusterCheck, Introduction } from '../../../src/ports/cluster-check.ts';
import type { Log, LogFields, LogLevel } from '../../../src/ports/log.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';
import type { NodeId, PeerAddress } from '../../../src/ports/transport.ts';
import { readFrom } from '../../../src/server/input.ts';
import { PROTOCOL_VERSION } from '../../../src/wire/frame.ts';
import { encodeHandshake, type Handshake } from '../../../src/wire/handshake.ts';
import {
  RecordingHandler,
  sampleFrame,
  type TransportHarness,
  transportConformance,
} from '../../conformance/transport.ts';
import { Link } from '../../support/link.ts';
import { peerTlsOf, writePeerFiles } from '../../support/peer-certificates.ts';
import { delay, until } from '../../support/wait.ts';

const clock = new SystemClock();
const random = new SecureRandom();

class RecordingLog implements Log {
  readonly lines: { level: LogLevel; event: string; fields: LogFields }[] = [];
  write(level: LogLevel, event: string, fields: LogFields = {}): void {
    this.lines.push({ level, event, fields });
  }
  find(event: string): LogFields | undefined {
    return this.lines.find((line) => line.event === event)?.fields;
  }
}

function start(transport: TcpTransport, handler: RecordingHandler): Promise<void> {
  return new Promise((resolve, reject) =>
    transport.start(handler, (error) => (error === undefined ? resolve() : reject(error))),
  );
}

const closed = (transport: TcpTransport): Promise<void> =>
  new Promise((resolve) => transport.close(() => resolve()));

/** The refusal that an older node sends to a newer one, which recognizes it by this text. */
const versionRefusal = 'wrong protocol version: "b" speaks 11, "a" speaks 10; run the same release on both';

/** A port that was free a moment ago. */
async function freePort(): Promise<number> {
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const { port } = server.address() as { port: number };
  await new Promise((resolve) => server.close(resolve));
  return port;
}

const folder = mkdtempSync(join(tmpdir(), 'dure-transport-'));
after(() => rmSync(folder, { recursive: true }));
const authority = makeAuthority('test');

async function harness(ids: readonly NodeId[], hasTls: boolean): Promise<TransportHarness> {
  const queueBytesMax = 1024 * 1024;
  // Open the proxies first, so that none of them takes a port that was chosen for a member.
  const proxies = new Map<string, Link>();
  for (const from of ids) {
    for (const to of ids) {
      if (from === to) continue;
      for (const suffix of ['', '>elsewhere']) {
        proxies.set(`${from}>${to}${suffix}`, await Link.open(0));
      }
    }
  }
  const members: PeerAddress[] = [];
  for (const id of ids) members.push({ id, host: '127.0.0.1', peerPort: await freePort() });
  for (const [name, proxy] of proxies) {
    proxy.retarget(members.find(({ id }) => id === name.split('>')[1])!.peerPort);
  }
  const address = (from: NodeId, id: NodeId, elsewhere = false) => {
    const proxy = proxies.get(`${from}>${id}${elsewhere ? '>elsewhere' : ''}`);
    const { host, peerPort } = members.find((each) => each.id === id)!;
    return { id, host, peerPort: proxy?.port ?? peerPort };
  };
  const running = new Map<NodeId, TcpTransport>();
  return {
    queueBytesMax,
    address,
    async start(id, handler) {
      const tls = hasTls ? peerTlsOf(writePeerFiles(folder, id, authority)) : undefined;
      const transport = new TcpTransport({
        nodeId: id,
        clusterName: 'test',
        members: ids.slice(0, id === 'd' ? 4 : 3).map((each) => address(id, each)),
        bind: { host: '127.0.0.1', port: members.find((member) => member.id === id)!.peerPort },
        bootId: random.u32(),
        clock,
        random,
        log: LOG_SILENT,
        readFrom,
        queueBytesMax,
        tls,
      });
      await start(transport, handler as RecordingHandler);
      running.set(id, transport);
      return transport;
    },
    async stop(id) {
      await closed(running.get(id)!);
      running.delete(id);
    },
    cut: (from, to) => proxies.get(`${from}>${to}`)!.cut('reset'),
    heal: (from, to) => proxies.get(`${from}>${to}`)!.heal(),
    stall: (from, to) => proxies.get(`${from}>${to}`)!.cut('silent'),
    until,
    settle: () => delay(150),
    async close() {
      for (const transport of running.values()) await closed(transport);
      for (const proxy of proxies.values()) await proxy.close();
    },
  };
}

transportConformance('tcp', (ids) => harness(ids, false));
transportConformance('tcp with TLS', (ids) => harness(ids, true));

describe('TcpTransport', () => {
  const cleanups: (() => Promise<unknown>)[] = [];
  after(async () => {
    for (const end of cleanups) await end();
  });

  async function endpoint(
    nodeId: NodeId,
    options: Partial<TcpTransportOptions> & Pick<TcpTransportOptions, 'members'>,
  ): Promise<{ transport: TcpTransport; handler: RecordingHandler; log: RecordingLog }> {
    const log = new RecordingLog();
    const handler = new RecordingHandler();
    const own = options.members.find((member) => member.id === nodeId);
    const transport = new TcpTransport({
      nodeId,
      clusterName: 'test',
      bind: { host: '127.0.0.1', port: own?.peerPort ?? 0 },
      bootId: random.u32(),
      clock,
      random,
      log,
      readFrom,
      ...options,
    });
    await start(transport, handler);
    cleanups.push(() => closed(transport));
    return { transport, handler, log };
  }

  const member = (id: NodeId, peerPort: number) => ({ id, host: '127.0.0.1', peerPort });

  for (const hasTls of [false, true]) {
    describe(`with host names, ${hasTls ? 'with' : 'without'} TLS`, () => {
      const loopback = [{ address: '127.0.0.1', family: 4 }];
      const silence = new Promise<never>(() => {});
      /** Starts a member whose name server is `resolve`. */
      const named = (id: NodeId, ports: readonly number[], resolve: () => Promise<typeof loopback>) =>
        endpoint(id, {
          members: ['a', 'b'].map((each, at) => ({
            id: each,
            host: `${each}.invalid`,
            peerPort: ports[at]!,
          })),
          lookups: new HostLookups(resolve),
          tls: hasTls ? peerTlsOf(writePeerFiles(folder, id, authority)) : undefined,
        });

      it('connects although each lookup takes longer than a handshake may', async () => {
        const ports = [await freePort(), await freePort()];
        const slowly = () => delay(1000).then(() => loopback);
        const [a, b] = [await named('a', ports, slowly), await named('b', ports, slowly)];
        await until(
          () => a.handler.count('up b') === 1 && b.handler.count('up a') === 1,
          'both are connected',
        );
      });

      it('reconnects to a restarted peer while the name server is silent', async () => {
        const ports = [await freePort(), await freePort()];
        let isSilent = false;
        let unanswered = 0;
        const resolve = async () => {
          if (!isSilent) return loopback;
          unanswered++;
          return silence;
        };
        const [a, b] = [await named('a', ports, resolve), await named('b', ports, resolve)];
        await until(
          () => a.handler.count('up b') === 1 && b.handler.count('up a') === 1,
          'both are connected',
        );
        isSilent = true;
        await closed(b.transport);
        // Node a has the last good address. The new process of b has only the address from which a dials it.
        const restarted = await named('b', ports, resolve);
        await until(
          () => a.handler.count('up b') === 2 && restarted.handler.count('up a') === 1,
          'both are connected again',
        );
        assert.equal(unanswered, 2);
      });
    });
  }

  it('refuses a node of another cluster, with the reason logged at both ends', async () => {
    const members = [member('a', await freePort()), member('b', await freePort())];
    const a = await endpoint('a', { members });
    const b = await endpoint('b', { members, clusterName: 'other' });
    await until(() => b.log.find('peer-refused')?.peer === 'a', 'b was refused');
    await until(() => a.log.find('peer-refused')?.peer === 'b', 'a was refused');
    assert.ok(a.log.lines.some((line) => String(line.fields.reason).includes('"other"')));
    assert.ok(b.log.lines.some((line) => String(line.fields.reason).includes('wrong cluster')));
    assert.deepEqual([a.handler.events, b.handler.events], [[], []]);
  });

  /** Admits its own cluster. While it is empty, it defers every peer that is not. */
  class RecordingCheck implements ClusterCheck {
    introduction: Introduction | undefined;
    readonly asked: { peer: NodeId; introduction: Introduction }[] = [];
    constructor(introduction: Introduction | undefined) {
      this.introduction = introduction;
    }
    admit(peer: NodeId, introduction: Introduction) {
      this.asked.push({ peer, introduction });
      const [own, theirs] = [this.introduction!, introduction];
      if (own.kind === 'empty' && theirs.kind !== 'empty') return { reason: 'not yet', isPending: true };
      if (own.kind !== 'member' || theirs.kind !== 'member' || own.clusterId === theirs.clusterId) return;
      return { reason: `wrong cluster: ${theirs.clusterId}, not ${own.clusterId}`, isPending: false };
    }
  }

  const ofCluster = (clusterId: string): Introduction => ({ kind: 'member', clusterId });
  const warningsOf = ({ lines }: RecordingLog) => lines.filter(({ level }) => level !== 'debug');

  it('lets both ends check the cluster of a refused attempt, even of a non-member', async () => {
    const members = [member('a', await freePort()), member('b', await freePort())];
    const [ofA, ofB] = [new RecordingCheck(ofCluster('x')), new RecordingCheck(ofCluster('y'))];
    const a = await endpoint('a', { members: members.slice(0, 1), clusterCheck: () => ofA });
    const b = await endpoint('b', { members, clusterCheck: () => ofB });
    await until(() => warningsOf(b.log).length > 0, 'b is refused');
    assert.deepEqual(ofA.asked[0], { peer: 'b', introduction: ofCluster('y') });
    assert.deepEqual(ofB.asked[0], { peer: 'a', introduction: ofCluster('x') });
    assert.equal(warningsOf(a.log)[0]!.fields.reason, 'wrong cluster: y, not x');
    assert.equal(warningsOf(b.log)[0]!.fields.reason, 'refused: wrong cluster: x, not y');
    assert.deepEqual([a.handler.events, b.handler.events], [[], []]);
  });

  it('retries a pending refusal at a limited rate and without a warning, until the node knows its cluster', async () => {
    const members = [member('a', await freePort()), member('b', await freePort())];
    const [ofA, ofB] = [new RecordingCheck(undefined), new RecordingCheck(ofCluster('x'))];
    const a = await endpoint('a', { members, clusterCheck: () => ofA });
    const b = await endpoint('b', { members, clusterCheck: () => ofB });
    await until(() => a.log.find('peer-refused') !== undefined, 'a defers b before it has started');
    assert.equal(ofA.asked.length + ofB.asked.length, 0);
    ofA.introduction = { kind: 'empty' };
    const startedAt = performance.now();
    await until(() => ofA.asked.length >= 20, 'both retry');
    assert.ok(performance.now() - startedAt > 200);
    assert.deepEqual([a.handler.events, b.handler.events], [[], []]);
    ofA.introduction = ofCluster('x');
    await until(() => a.handler.count('up b') === 1 && b.handler.count('up a') === 1, 'both are up');
    assert.deepEqual([warningsOf(a.log), warningsOf(b.log)], [[], []]);
  });

  it('checks the cluster again in both directions after a disconnect', async () => {
    const members = [member('a', await freePort()), member('b', await freePort())];
    const [ofA, ofB] = [new RecordingCheck({ kind: 'empty' }), new RecordingCheck({ kind: 'empty' })];
    const a = await endpoint('a', { members, clusterCheck: () => ofA });
    const b = await endpoint('b', { members, clusterCheck: () => ofB });
    await until(() => a.handler.count('up b') === 1 && b.handler.count('up a') === 1, 'both are up');
    [ofA.introduction, ofB.introduction] = [ofCluster('x'), ofCluster('y')];
    a.transport.disconnect('b', 'the cluster has changed');
    await until(() => warningsOf(a.log).length >= 2, 'a refuses b, and is refused by it');
    assert.deepEqual(
      [a.handler.events, b.handler.events],
      [
        ['up b', 'down b'],
        ['up a', 'down a'],
      ],
    );
  });

  it('dials the address that a member announces, only if it says that it has moved', async () => {
    const [a0, former, present] = [await freePort(), await freePort(), await freePort()];
    const address = { host: '127.0.0.1', respPort: 1, peerPort: present, httpPort: 2 };
    let mayHaveMoved = false;
    const a = await endpoint('a', { members: [member('a', a0), member('b', former)] });
    const b = await endpoint('b', {
      members: [member('a', a0), member('b', present)],
      announcement: () => ({ address, mayHaveMoved }),
    });
    await until(() => b.handler.count('up a') === 1, 'b reaches a');
    await delay(200);
    assert.deepEqual(a.handler.events, []);
    mayHaveMoved = true;
    b.transport.disconnect('a', 'to announce it');
    await until(() => a.handler.count('up b') === 1, 'a reaches b');
    assert.deepEqual([...a.transport.movedPeers], [['b', address]]);
    a.transport.setPeers([member('a', a0), member('b', present)], 2);
    await delay(100);
    assert.deepEqual(a.handler.events, ['up b'], 'recording the address keeps the connection');
  });

  it('returns to the recorded address if a suggested one is wrong', async () => {
    const members = [member('a', await freePort()), member('b', await freePort())];
    const a = await endpoint('a', { members });
    a.transport.suggestAddress(member('b', members[0]!.peerPort));
    await until(() => a.log.find('peer-refused') !== undefined, 'a reaches itself');
    await endpoint('b', { members: [member('a', await freePort()), members[1]!] });
    await until(() => a.handler.count('up b') === 1, 'a reaches b');
  });

  it('refuses a second process with the id of a connected peer', async () => {
    const members = [member('a', await freePort()), member('b', await freePort())];
    const a = await endpoint('a', { members });
    const b = await endpoint('b', { members });
    await until(() => b.handler.count('up a') === 1, 'b is up');
    b.transport.send('a', sampleFrame(50, 1));
    const duplicate = await endpoint('b', { members, bind: { host: '127.0.0.1', port: 0 } });
    await until(() => duplicate.log.find('peer-refused') !== undefined, 'the second process is refused');
    assert.match(String(duplicate.log.find('peer-refused')?.reason), /duplicate id/);
    assert.deepEqual(b.handler.events, ['up a']);
    assert.deepEqual(a.handler.events, ['up b']);
  });

  it('delivers frames that later reads do not overwrite', async () => {
    const members = [member('a', await freePort()), member('b', await freePort())];
    const handler = new RecordingHandler();
    const frames: Uint8Array[] = [];
    handler.frame = (_peer, frame) => void frames.push(frame);
    const a = new TcpTransport({
      ...{ nodeId: 'a', clusterName: 'test', members, bootId: random.u32(), clock, random, log: LOG_SILENT },
      ...{ bind: { host: '127.0.0.1', port: members[0]!.peerPort }, readFrom },
    });
    await start(a, handler);
    cleanups.push(() => closed(a));
    const b = await endpoint('b', { members });
    await until(() => b.handler.count('up a') === 1, 'b is up');
    // Short frames, frames that fill a read, and one that takes many reads.
    const lengths = [30, 5000, 15_000, 20_000, 40_000, 65_536, 300_000, 30, 9];
    for (let round = 0; round < 5; round++) {
      for (const [i, length] of lengths.entries()) {
        b.transport.send('a', sampleFrame(length, round * lengths.length + i));
        await until(() => frames.length === round * lengths.length + i + 1, 'the frame arrives');
      }
    }
    for (const [i, frame] of frames.entries()) {
      assert.deepEqual(frame, sampleFrame(lengths[i % lengths.length]!, i), `frame ${i}`);
    }
  });

  async function connectRaw(port: number): Promise<{ socket: Socket; ended: Promise<void> }> {
    const socket = connect({ host: '127.0.0.1', port });
    const ended = new Promise<void>((resolve) => socket.on('close', () => resolve()));
    socket.on('error', () => {});
    socket.resume();
    await new Promise((resolve) => socket.once('connect', resolve));
    cleanups.push(async () => socket.destroy());
    return { socket, ended };
  }

  const hello = (nodeId: NodeId): Handshake => ({
    kind: 'hello',
    protocolVersion: PROTOCOL_VERSION,
    clusterName: 'test',
    nodeId,
    nodeIdExpected: 'a',
    bootId: 77,
  });

  it('closes a connection that violates the protocol, and keeps serving others', async () => {
    const members = [member('a', await freePort()), member('b', await freePort())];
    const a = await endpoint('a', { members, times: { handshakeTimeoutMs: 300 } });
    const port = members[0]!.peerPort;
    const web = await connectRaw(port);
    web.socket.write('GET / HTTP/1.1\r\nHost: a\r\n\r\n');
    await web.ended;
    const silent = await connectRaw(port);
    await silent.ended;
    const huge = await connectRaw(port);
    huge.socket.write(encodeHandshake(hello('b')));
    huge.socket.write(Uint8Array.from([0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0, 0]));
    await huge.ended;
    const reasons = a.log.lines
      .filter((line) => line.event === 'peer-connection-closed')
      .map((line) => line.fields.reason);
    assert.equal(reasons.length, 3);
    assert.match(String(reasons[0]), /bytes announced/);
    assert.match(String(reasons[1]), /no hello/);
    assert.match(String(reasons[2]), /4294967295 bytes announced/);
    const good = await connectRaw(port);
    good.socket.write(encodeHandshake(hello('b')));
    good.socket.write(sampleFrame(33, 4));
    await until(() => a.handler.frames.length === 1, 'a frame arrives');
  });

  it('lets a newer connection of the same process replace the older one', async () => {
    const members = [member('a', await freePort()), member('b', await freePort())];
    const a = await endpoint('a', { members });
    const older = await connectRaw(members[0]!.peerPort);
    older.socket.write(encodeHandshake(hello('b')));
    older.socket.write(sampleFrame(20, 1));
    await until(() => a.handler.frames.length === 1, 'the older connection delivers a frame');
    const newer = await connectRaw(members[0]!.peerPort);
    newer.socket.write(encodeHandshake(hello('b')));
    await older.ended;
    newer.socket.write(sampleFrame(20, 2));
    await until(() => a.handler.frames.length === 2, 'the newer connection delivers a frame');
  });

  it('times out on an unresponsive peer, and reconnects within a second after the link heals', async () => {
    const members = [member('a', await freePort()), member('b', await freePort())];
    const proxy = await Link.open(members[1]!.peerPort);
    cleanups.push(() => proxy.close());
    await endpoint('b', { members });
    const a = await endpoint('a', {
      members,
      dialTarget: () => ({ host: '127.0.0.1', port: proxy.port }),
      times: { handshakeTimeoutMs: 300 },
    });
    await until(() => a.handler.count('up b') === 1, 'a is up');
    proxy.cut('silent');
    a.transport.reset('b', 'silent');
    await until(() => a.log.find('peer-unreachable') !== undefined, 'the attempt times out');
    proxy.cut('reset');
    await delay(2500);
    proxy.heal();
    const healed = performance.now();
    await until(() => a.handler.count('up b') === 2, 'a is up again');
    assert.ok(performance.now() - healed < 1100, `${performance.now() - healed} ms`);
  });

  it('reports a port that is in use', async () => {
    const members = [member('a', await freePort())];
    await endpoint('a', { members });
    await assert.rejects(endpoint('a', { members }), { code: 'EADDRINUSE' });
  });

  it('falls back to the previous protocol version with an older peer, in both directions', async () => {
    const members = [member('a', await freePort()), member('b', await freePort())];
    const a = await endpoint('a', { members, protocolVersion: 10 });
    const b = await endpoint('b', { members });
    await until(() => a.handler.count('up b') === 1 && b.handler.count('up a') === 1, 'both are up');
    assert.deepEqual([a.handler.versions, b.handler.versions], [[10], [10]]);
    assert.equal(b.log.lines.filter((line) => line.level !== 'debug').length, 0);
    assert.equal(a.log.find('peer-refused')?.reason, versionRefusal);
    await closed(a.transport);
    await until(() => b.handler.count('down a') === 1, 'b sees a as down');
    const later = await endpoint('a', { members });
    await until(
      () => later.handler.count('up b') === 1 && b.handler.count('up a') === 2,
      'both are up again',
    );
    assert.deepEqual([later.handler.versions, b.handler.versions], [[11], [10, 11]]);
  });

  it('refuses a peer before the previous release in both directions, and warns once for each', async () => {
    const [protocolVersion, protocolVersionLeast] = [9, 8];
    const members = [member('a', await freePort()), member('b', await freePort())];
    const times = { redialRefusedMs: 20 };
    const a = await endpoint('a', { members, protocolVersion, protocolVersionLeast, times });
    const b = await endpoint('b', { members, times });
    const refusals = (log: RecordingLog) => log.lines.filter(({ event }) => event === 'peer-refused');
    await until(() => refusals(b.log).length > 10, 'both try again');
    const warnings = () => refusals(b.log).filter(({ level }) => level === 'warn');
    await until(() => warnings().length >= 2, 'b refuses a, and is refused by it');
    assert.equal(warnings().length, 2);
    for (const { fields } of warnings())
      assert.match(String(fields.reason), /wrong protocol version: .* of "a" is too old .* stop all nodes/);
    assert.deepEqual([a.handler.versions, b.handler.versions], [[], []]);
  });

  it('refuses a non-member with the list of members, and warns only once', async () => {
    const members = [member('a', await freePort()), member('b', await freePort())];
    const a = await endpoint('a', { members: members.slice(0, 1), epoch: 12 });
    const b = await endpoint('b', { members, times: { redialRefusedMs: 20 } });
    const refusals = (log: RecordingLog) => log.lines.filter((line) => line.event === 'peer-refused');
    await until(() => refusals(a.log).length > 4 && refusals(b.log).length > 4, 'b retries');
    for (const log of [a.log, b.log]) {
      assert.match(String(refusals(log)[0]!.fields.reason), /"b" is not .* "a" knows in epoch 12 \(a\)/);
      assert.deepEqual(
        new Set(
          refusals(log)
            .slice(1)
            .map(({ level }) => level),
        ),
        new Set(['debug']),
      );
      assert.equal(refusals(log)[0]!.level, 'warn');
    }
  });

  it('closes the connection to a removed member that does not read, after two seconds', async () => {
    const members = [member('a', await freePort()), member('b', await freePort())];
    const proxy = await Link.open(members[1]!.peerPort);
    cleanups.push(() => proxy.close());
    const b = await endpoint('b', { members });
    const a = await endpoint('a', { members: [members[0]!, member('b', proxy.port)] });
    await until(() => a.handler.count('up b') === 1 && b.handler.count('up a') === 1, 'both are up');
    proxy.cut('silent');
    for (let i = 0; i < 200; i++) a.transport.send('b', sampleFrame(100_000, i));
    const startedAt = performance.now();
    a.transport.setPeers([members[0]!], 2);
    assert.equal(b.transport.send('a', sampleFrame(30, 8)), true, 'the removed member can still send');
    await until(() => a.handler.frames.length === 1, 'its frame arrives');
    await until(() => b.handler.count('down a') === 1, 'b sees a as down');
    const tookMs = performance.now() - startedAt;
    assert.ok(tookMs > 1500 && tookMs < 4000, `${tookMs} ms`);
    await delay(300);
    proxy.heal();
    await delay(500);
    assert.ok(b.handler.frames.length < 200, 'frames that were not sent in time are dropped');
    assert.deepEqual(a.handler.events, ['up b']);
  });

  it('sends all queued frames to a removed member', async () => {
    const members = [member('a', await freePort()), member('b', await freePort())];
    const b = await endpoint('b', { members });
    const a = await endpoint('a', { members });
    await until(() => a.handler.count('up b') === 1, 'a is up');
    // More than the kernel buffers for a connection.
    for (let i = 0; i < 20; i++) assert.equal(a.transport.send('b', sampleFrame(1_000_000, i)), true);
    a.transport.setPeers(members.slice(0, 1), 2);
    await until(() => b.handler.frames.length === 20, 'all frames arrive');
  });

  it('stops using the old address of a member that has moved', async () => {
    const members = [member('a', await freePort()), member('b', await freePort())];
    const target = members[1]!.peerPort;
    const [before, after] = [await Link.open(target), await Link.open(target)];
    cleanups.push(
      () => before.close(),
      () => after.close(),
    );
    await endpoint('b', { members });
    const a = await endpoint('a', { members: [members[0]!, member('b', before.port)] });
    await until(() => a.handler.count('up b') === 1, 'a is up');
    a.transport.setPeers([members[0]!, member('b', after.port)], 2);
    await until(() => a.handler.count('up b') === 2, 'a is up again');
    before.cut('reset');
    await delay(200);
    assert.deepEqual(a.handler.events, ['up b', 'down b', 'up b']);
    after.cut('reset');
    await until(() => a.handler.count('down b') === 2, 'the new address is the one in use');
  });

  it('accepts members before it is started, and dials them only afterwards', async () => {
    const members = [member('a', await freePort()), member('b', await freePort())];
    const b = await endpoint('b', { members });
    const handler = new RecordingHandler();
    const only = members.slice(0, 1);
    const bind = { host: '127.0.0.1', port: members[0]!.peerPort };
    const own = { nodeId: 'a', clusterName: 'test', bind, members: only, bootId: 3 };
    const transport = new TcpTransport({ ...own, clock, random, log: LOG_SILENT });
    cleanups.push(() => closed(transport));
    transport.setPeers(members, 4);
    await delay(100);
    assert.deepEqual(b.handler.events, []);
    await start(transport, handler);
    await until(() => handler.count('up b') === 1 && b.handler.count('up a') === 1, 'both are up');
  });
});
