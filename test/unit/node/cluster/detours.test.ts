/** A link between two live nodes is cut or slow, and their frames travel through a third. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bytesOf } from '../../../../src/base/bytes.ts';
import { NODE_LIMITS_DEFAULT } from '../../../../src/node/api/options.ts';
import { Detours } from '../../../../src/node/cluster/peers/detours.ts';
import { PeerProcess } from '../../../../src/node/cluster/peers/peer-process.ts';
import { decodeDetourFrame, encodeDetourFrame, encodeEcho } from '../../../../src/wire/detour-frames.ts';
import { GrayCluster } from '../../../support/gray-cluster.ts';
import { messageNames, type PumpedOptions } from '../../../support/pumped-cluster.ts';
import { PumpedClient, shown } from '../../../support/pumped-commands.ts';
import { advanceUntil, cutBetween, replyOf } from '../../../support/pumped-faults.ts';
import { leaderOf, replicaOf } from '../../../support/pumped-logs.ts';

/** n1 leads the key. */
function begin(options: PumpedOptions = {}) {
  const cluster = new GrayCluster(options).settled(1000, 50);
  const key = Array.from({ length: 100 }, (_, at) => `key${at}`).find(
    (each) => leaderOf(cluster, each) === 'n1',
  )!;
  const viaOf = (from: string, to: string) => cluster.node(from).groups.environment.context.links.viaOf(to);
  const fallbacks = (): number =>
    cluster.ids.reduce((sum, id) => {
      const { updatesWithoutMajority, requestsWithoutMajority } = cluster.node(id).stats();
      return sum + updatesWithoutMajority + requestsWithoutMajority;
    }, 0);
  return { cluster, key, viaOf, fallbacks };
}

const faults: Readonly<Record<string, (cluster: GrayCluster) => void>> = {
  'is closed': (cluster) => cutBetween(cluster, 'n1', 'n2'),
  'is closed towards the leader': (cluster) => cluster.cut('n2', 'n1'),
  'is closed towards the origin': (cluster) => cluster.cut('n1', 'n2'),
  'delivers nothing': (cluster) => {
    cluster.hold('n1', 'n2');
    cluster.hold('n2', 'n1');
  },
  'delivers nothing to the leader': (cluster) => cluster.hold('n2', 'n1'),
  'takes 100 ms': (cluster) => cluster.delay('n1', 'n2', 100),
  'takes 1,500 ms': (cluster) => cluster.delay('n1', 'n2', 1500),
};

describe('the link between an origin and its leader', () => {
  for (const [name, inject] of Object.entries(faults)) {
    it(`${name}: each increment runs once, within a second, and the leader stays`, () => {
      const { cluster, key, viaOf, fallbacks } = begin();
      replyOf(cluster, cluster.update('n2', key, 'incr'));
      const ballot = replicaOf(cluster, 'n1', key).log.promised;
      inject(cluster);
      for (let count = 2; count <= 40; count++) {
        const call = cluster.update('n2', key, 'incr');
        const waitedMs = advanceUntil(cluster, () => call.isDone, 1000);
        assert.equal(call.reply, count);
        if (count > 15) assert.equal(waitedMs, 0, 'on the detour, a request waits for nothing');
        cluster.advance(100, 10);
      }
      assert.deepEqual([viaOf('n2', 'n1'), viaOf('n1', 'n2')], ['n3', 'n3']);
      assert.deepEqual([replicaOf(cluster, 'n1', key).log.promised, fallbacks()], [ballot, 0]);
      cluster.healAll();
      cluster.releaseAll();
      cluster.recover('n1');
      advanceUntil(cluster, () => (viaOf('n2', 'n1') ?? viaOf('n1', 'n2')) === undefined);
      assert.equal(replyOf(cluster, cluster.update('n2', key, 'incr')), 41);
      cluster.finish();
    });
  }
});

describe('a detour', () => {
  it('keeps a GET and a SET in the log while their node loses its links to all replicas', () => {
    const { cluster, key, fallbacks } = begin({ nodes: 5 });
    const { members } = replicaOf(cluster, 'n1', key).group;
    const origin = cluster.ids.find((id) => !members.includes(id))!;
    cutBetween(cluster, origin, ...members);
    const calls = [cluster.write(origin, key, 'v'), cluster.read(origin, key)];
    advanceUntil(cluster, () => calls.every(({ isDone }) => isDone), 100);
    assert.deepEqual([calls[0]!.error, calls[1]!.error, fallbacks()], [undefined, undefined, 0]);
    cluster.finish();
  });

  it('carries other requests too', () => {
    const { cluster } = begin();
    new PumpedClient(cluster, 'n1').askAndWait('SUBSCRIBE news');
    cutBetween(cluster, 'n1', 'n2');
    cluster.advance(100);
    assert.equal(new PumpedClient(cluster, 'n2').ask('PUBLISH news 1'), ':1|');
  });

  it('loses no frame that was on the slow link', () => {
    const { cluster, viaOf } = begin();
    const subscriber = new PumpedClient(cluster, 'n1');
    subscriber.askAndWait('SUBSCRIBE news');
    const publisher = new PumpedClient(cluster, 'n2');
    cluster.delay('n1', 'n2', 400);
    const answers = Array.from({ length: 100 }, (_, at) => {
      cluster.advance(10, 10);
      return publisher.send(`PUBLISH news ${at}`);
    });
    cluster.advance(100, 10);
    assert.equal(viaOf('n2', 'n1'), 'n3');
    assert.deepEqual(new Set(answers.map(shown)), new Set([':1|']));
  });

  it('does not carry the frames again that precede an answered ping', () => {
    const framesToTakeDetour = (increments: number): number => {
      const { cluster, key, viaOf } = begin();
      for (let left = increments; left > 0; left--) replyOf(cluster, cluster.update('n2', key, 'incr'));
      cluster.advance(500, 10);
      cluster.delay('n1', 'n2', 400);
      advanceUntil(cluster, () => viaOf('n2', 'n1') === 'n3' && viaOf('n1', 'n2') === 'n3');
      return cluster.detourFrames;
    };
    const [afterIdle, afterBusy] = [framesToTakeDetour(0), framesToTakeDetour(100)];
    assert.ok(afterBusy < afterIdle + 20, `${afterBusy} frames, and ${afterIdle} on an idle link`);
  });

  it('leads through two nodes if no one node reaches both ends', () => {
    const { cluster, key, fallbacks } = begin({ nodes: 4 });
    cutBetween(cluster, 'n1', 'n3', 'n4');
    cutBetween(cluster, 'n2', 'n4');
    cluster.advance(1000, 10);
    assert.ok(cluster.node('n4').groups.environment.context.links.isLive('n1'));
    assert.deepEqual([replyOf(cluster, cluster.update('n4', key, 'incr')), fallbacks()], [1, 0]);
  });

  it('moves to another node when its own dies', () => {
    const { cluster, key, viaOf } = begin({ nodes: 4 });
    cutBetween(cluster, 'n1', 'n2');
    cluster.advance(100);
    const first = viaOf('n2', 'n1')!;
    cluster.kill(first);
    cluster.advance(100);
    assert.equal(viaOf('n2', 'n1'), first === 'n3' ? 'n4' : 'n3');
    assert.equal(replyOf(cluster, cluster.update('n2', key, 'incr')), 1);
  });

  it('ends at once when the peer dies, and reaches its next process', () => {
    const { cluster, key, viaOf } = begin();
    const isLive = (): boolean => cluster.node('n2').groups.environment.context.links.isLive('n1');
    cutBetween(cluster, 'n1', 'n2');
    cluster.advance(100);
    cluster.kill('n1');
    assert.equal(replyOf(cluster, cluster.update('n2', key, 'incr')), 1);
    assert.deepEqual([isLive(), viaOf('n2', 'n1')], [false, undefined]);
    cluster.restart('n1');
    advanceUntil(cluster, isLive, 1000);
    assert.equal(replyOf(cluster, cluster.update('n1', key, 'incr')), 2);
  });

  it('sends the frames of one process of the peer to no other when it breaks', () => {
    const { cluster, viaOf } = begin();
    cutBetween(cluster, 'n1', 'n2');
    cluster.advance(100);
    new PumpedClient(cluster, 'n1').askAndWait('SUBSCRIBE news');
    assert.equal(new PumpedClient(cluster, 'n2').askAndWait('PUBLISH news once'), ':1|');
    // The direct connection to the next process opens before n2 learns that the detour is broken.
    cluster.hold('n3', 'n2');
    cluster.kill('n1');
    cluster.advance(250, 10);
    cluster.heal('n2', 'n1');
    cluster.restart('n1');
    cluster.hold('n2', 'n1');
    cluster.release('n3', 'n2');
    cluster.pump();
    assert.equal(viaOf('n2', 'n1'), undefined);
    assert.ok(!cluster.waiting('n2', 'n1').flatMap(messageNames).includes('publish'));
  });

  it('is not sought while all links are healthy, and not taken while all are equally slow', () => {
    const { cluster, key } = begin();
    for (let count = 0; count < 20; count++) {
      cluster.update('n2', key, 'incr');
      cluster.advance(100, 10);
    }
    assert.equal(cluster.detourFrames, 0);
    for (const id of cluster.ids) cluster.impair(id, 'slow links', 150);
    cluster.advance(5000, 10);
    assert.ok(cluster.detourFrames > 0);
    assert.ok(cluster.ids.every((id) => !cluster.machine(id).events.includes('detour-taken')));
  });
});

describe('the search for a detour', () => {
  /** The node has connections to `lost` and to the members m0, m1 and so on. The test answers its probes. */
  function beginSearch(count: number, roundTripMs = 0) {
    const members = Array.from({ length: count }, (_, at) => `m${at}`);
    const probed: string[] = [];
    const full = new Set<string>();
    const clock = { now: 0 };
    const ignore = (): void => {};
    const send = (hop: string, frame: Uint8Array): boolean => {
      if (full.has(hop)) return false;
      if (decodeDetourFrame(frame).target === 'lost') probed.push(hop);
      return true;
    };
    const detours = new Detours(
      {
        self: 'self',
        members: ['lost', ...members].map((id) => ({ id })),
        transport: { bootId: 1, send, reset: ignore, setPeers: ignore },
        limits: NODE_LIMITS_DEFAULT,
        log: { write: ignore },
        now: () => clock.now,
        roundTripMsOf: () => roundTripMs,
      },
      {
        peerUp: ignore,
        peerDown: ignore,
        frame: ignore,
        pathChanged: ignore,
        searchFailed: ignore,
        frameDamaged: (_, error) => assert.fail(error),
      },
    );
    for (const id of ['lost', ...members]) detours.peerUp(id);
    const answerUnreachable = (hop: string): void =>
      detours.frame(
        hop,
        encodeDetourFrame(
          { type: 'unreachable', source: 'lost', target: 'self', number: 0, body: new Uint8Array(0) },
          2,
        ),
      );
    const advance = (ms: number): void => {
      clock.now += ms;
      detours.tick(clock.now);
    };
    return { detours, probed, full, answerUnreachable, advance };
  }

  it('keeps a GET in the log if only one of many members reaches the replicas', () => {
    for (let index = 0; index < 5; index++) {
      const { cluster, key, fallbacks } = begin({ nodes: 9 });
      const { members } = replicaOf(cluster, 'n1', key).group;
      const [origin, ...others] = cluster.ids.filter((id) => !members.includes(id));
      for (const id of others) if (id !== others[index]) cutBetween(cluster, id, ...members);
      cutBetween(cluster, origin!, ...members);
      const call = cluster.read(origin!, key);
      advanceUntil(cluster, () => call.isDone, 100);
      assert.deepEqual([call.error, fallbacks()], [undefined, 0]);
    }
  });

  it('is forwarded directly by a member whose own detour leads through the searching node', () => {
    const { detours, probed } = beginSearch(1);
    const receive = (type: 'echo' | 'probe', source: string, target: string, body: Uint8Array): void =>
      detours.frame('m0', encodeDetourFrame({ type, source, target, number: 1, body }, 2));
    detours.peerDown('lost', 'closed');
    receive('echo', 'lost', 'self', encodeEcho(bytesOf('m0')));
    detours.peerUp('lost');
    assert.equal(detours.viaOf('lost'), 'm0');
    receive('probe', 'm0', 'lost', bytesOf('self'));
    assert.deepEqual(probed, ['m0', 'lost']);
  });

  it('tries a member that connects meanwhile', () => {
    const { detours, probed, answerUnreachable } = beginSearch(2);
    detours.peerDown('m1', 'closed');
    detours.peerDown('lost', 'closed');
    detours.peerUp('m1');
    answerUnreachable('m0');
    assert.deepEqual([probed, detours.isSearching('lost')], [['m0', 'm1'], true]);
  });

  it('retries a probe that a full send queue has refused', () => {
    const { detours, probed, full, answerUnreachable, advance } = beginSearch(2);
    full.add('m1');
    detours.peerDown('lost', 'closed');
    answerUnreachable('m0');
    assert.ok(detours.isSearching('lost'));
    full.clear();
    advance(20);
    assert.deepEqual(probed, ['m0', 'm1']);
  });

  it('repeats its probes every 250 ms until one is answered, since a connection may have lost them', () => {
    const { detours, probed, advance } = beginSearch(1);
    detours.suspect('lost');
    advance(10);
    advance(249);
    assert.deepEqual(probed.splice(0), ['lost', 'm0']);
    advance(1);
    assert.deepEqual(probed.splice(0), ['lost', 'm0']);
    const body = encodeEcho(bytesOf('m0'));
    detours.frame(
      'm0',
      encodeDetourFrame({ type: 'echo', source: 'lost', target: 'self', number: 1, body }, 2),
    );
    advance(250);
    assert.deepEqual([probed, detours.isSearching('lost')], [[], true]);
  });

  it('ends after 250 ms if a send queue stays full', () => {
    const { detours, full, advance } = beginSearch(1);
    full.add('m0');
    detours.peerDown('lost', 'closed');
    advance(250);
    assert.ok(!detours.isSearching('lost'));
  });

  it('lasts a round trip longer for a peer in another site', () => {
    const { detours, advance } = beginSearch(1, 150);
    detours.peerDown('lost', 'closed');
    advance(390);
    assert.ok(detours.isSearching('lost'));
    advance(10);
    assert.ok(!detours.isSearching('lost'));
  });

  it('costs ten probes and two round trips for a dead peer in a large cluster, and later rounds three', () => {
    const { detours, probed, answerUnreachable, advance } = beginSearch(100);
    detours.peerDown('lost', 'closed');
    assert.equal(probed.length, 3);
    for (const hop of probed.slice(0, 3)) answerUnreachable(hop);
    for (const hop of probed.slice(3, 10)) answerUnreachable(hop);
    assert.deepEqual([probed.length, detours.isSearching('lost')], [10, false]);
    advance(200);
    assert.equal(probed.length, 13);
  });
});

describe('a frame of another process of a peer', () => {
  const [first, second] = [11, 22];

  it('proves a restart if all frames have come directly', () => {
    const process = new PeerProcess();
    assert.ok(process.admit(first, true, 1) && process.admit(second, true, 1));
    assert.deepEqual([process.isCurrent(first, true), process.isCurrent(second, true)], [false, true]);
  });

  it('is dropped if it has waited in an intermediate node', () => {
    const process = new PeerProcess();
    process.admit(first, true, 1);
    process.echoed(first, 1);
    process.admit(second, true, 2);
    // The echo of a probe from before the restart proves nothing either.
    process.echoed(first, 1);
    assert.equal(process.admit(first, false, 3), false);
  });

  it('is dropped if it has waited in the direct connection while the next process was heard on a detour', () => {
    const process = new PeerProcess();
    process.admit(first, true, 1);
    assert.equal(process.admit(second, false, 1), false);
    process.echoed(second, 1);
    assert.equal(process.admit(second, false, 2), true);
    assert.equal(process.admit(first, true, 2), false);
  });
});
