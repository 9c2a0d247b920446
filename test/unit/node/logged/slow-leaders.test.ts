/** A leader that is clearly slower than its followers is replaced, and any other leader is kept (P15). */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { NodeId } from '../../../../src/ports/transport.ts';
import { GrayCluster } from '../../../support/gray-cluster.ts';
import { directionsOf } from '../../../support/pumped-faults.ts';
import { elect, leaderOf, replicaOf } from '../../../support/pumped-logs.ts';
import type { Call } from '../../../support/watched-calls.ts';

const key = 'counter';

/** Three nodes, of which n1 leads. */
function begin() {
  const cluster = new GrayCluster().settled(1000, 50);
  elect(cluster, 'n1', key);
  let count = 0;
  /**
   * Increments the counter at one node, one request after the other. Returns their latencies.
   * @param onStep runs every 10 ms, with the time that has passed
   */
  const incrementAt = (
    origin: NodeId,
    ms: number,
    onStep: (passedMs: number) => void = () => {},
  ): number[] => {
    const latencies: number[] = [];
    let current: { readonly call: Call<never>; readonly at: number } | undefined;
    for (let passed = 0; passed < ms || current !== undefined; passed += 10) {
      if (passed < ms && passed % 50 === 0)
        current ??= { call: cluster.update(origin, key, 'incr'), at: passed };
      onStep(passed);
      cluster.advance(10, 10);
      if (current?.call.isDone !== true) continue;
      assert.deepEqual([current.call.error, current.call.reply], [undefined, ++count]);
      latencies.push(passed - current.at);
      current = undefined;
    }
    return latencies;
  };
  const ballot = (): number => replicaOf(cluster, 'n2', key).log.promised;
  return { cluster, incrementAt, ballot };
}

/** Lets a node run for 30 ms in every 330. Its frames wait meanwhile. */
function starve(cluster: GrayCluster, id: NodeId, passedMs: number): void {
  const isRunning = passedMs % 330 >= 300;
  cluster.machine(id).running = isRunning;
  for (const other of cluster.ids.filter((each) => each !== id))
    cluster[isRunning ? 'release' : 'hold'](other, id);
}

/** Lets a disk complete one write in every 200 ms. */
function slowDown(cluster: GrayCluster, id: NodeId, passedMs: number): void {
  const { storage } = cluster.machine(id);
  storage.automatic = false;
  if (passedMs % 200 === 0 && storage.pending.length > 0) storage.complete();
}

const faults: Readonly<Record<string, (cluster: GrayCluster, id: NodeId, passedMs: number) => void>> = {
  'a hung disk': (cluster, id) => cluster.impair(id, 'a hung disk'),
  'a slow disk': slowDown,
  'a starved process': starve,
  'links of 100 ms': (cluster, id, passedMs) => passedMs === 0 && cluster.impair(id, 'slow links', 100),
  'links of 1,200 ms': (cluster, id, passedMs) => passedMs === 0 && cluster.impair(id, 'slow links', 1200),
  'a slow CPU': (cluster, id, passedMs) => {
    cluster.machine(id).busyMs = 400;
    if (passedMs === 0) cluster.impair(id, 'slow links', 200);
  },
  'no incoming frames': (cluster, id) => {
    for (const other of cluster.ids) if (other !== id) cluster.hold(other, id);
  },
};

for (const [name, inject] of Object.entries(faults)) {
  describe(`with ${name}`, () => {
    it('a leader is replaced within two seconds, once and for good', () => {
      const { cluster, incrementAt, ballot } = begin();
      let replacedBy = 0;
      const latencies = incrementAt('n2', 8000, (passedMs) => {
        inject(cluster, 'n1', passedMs);
        if (passedMs === 2000) replacedBy = ballot();
      });
      assert.ok(Math.max(...latencies) < 2000, `${Math.max(...latencies)} ms`);
      assert.deepEqual(new Set(latencies.slice(-100)), new Set([0]));
      assert.equal(ballot(), replacedBy);
      assert.notEqual(
        replicaOf(cluster, 'n2', key).log.role + replicaOf(cluster, 'n3', key).log.role,
        'followerfollower',
      );
    });

    it('a follower delays no request, and deposes no leader', () => {
      const { cluster, incrementAt, ballot } = begin();
      const before = ballot();
      const latencies = incrementAt('n2', 4000, (passedMs) => {
        inject(cluster, 'n3', passedMs);
        if (passedMs % 330 === 310) cluster.node('n3').update('other', 'incr', [], {}, () => {});
      });
      assert.deepEqual([new Set(latencies), ballot()], [new Set([0]), before]);
    });
  });
}

describe('a leader is kept', () => {
  it('if all disks are slow', () => {
    const { cluster, incrementAt, ballot } = begin();
    const before = ballot();
    incrementAt('n2', 6000, (passedMs) => {
      for (const [at, id] of cluster.ids.entries()) slowDown(cluster, id, passedMs + 70 * at);
    });
    assert.equal(ballot(), before);
  });

  it('if all links are slow', () => {
    const { cluster, incrementAt, ballot } = begin();
    const before = ballot();
    for (const id of cluster.ids) cluster.impair(id, 'slow links', 150);
    incrementAt('n2', 6000);
    assert.equal(ballot(), before);
  });

  it('if all processes are starved', () => {
    const { cluster, incrementAt, ballot } = begin();
    const starveAll = (passedMs: number): void => {
      // The slices of the followers overlap, so they hear each other quickly, and the leader late.
      for (const [at, offsetMs] of [100, 0, 0].entries())
        cluster.machine(cluster.ids[at]!).running = (passedMs + offsetMs) % 200 < 30;
      for (const [from, to] of directionsOf(cluster))
        cluster[cluster.machine(to).running ? 'release' : 'hold'](from, to);
    };
    const before = ballot();
    incrementAt('n2', 8000, starveAll);
    assert.equal(ballot(), before);
  });

  it('if its own work explains its delay', () => {
    const { cluster, incrementAt, ballot } = begin();
    const before = ballot();
    cluster.machine('n1').busyMs = 60;
    cluster.impair('n1', 'slow links', 100);
    incrementAt('n2', 6000);
    assert.equal(ballot(), before);
  });

  it('if the delay has moved with the leadership', () => {
    const { cluster, incrementAt, ballot } = begin();
    const ballots = new Set([ballot()]);
    let slow: NodeId | undefined;
    incrementAt('n2', 10_000, () => {
      const leader = cluster.ids.find(
        (id) => replicaOf(cluster, id, key).log.promised === ballot() && id === leaderOf(cluster, key),
      );
      if (leader === undefined || leader === slow) return;
      ballots.add(ballot());
      if (slow !== undefined) cluster.recover(slow);
      cluster.impair(leader, 'slow links', 100);
      slow = leader;
    });
    assert.equal(ballots.size, 2);
  });
});

it('an election does not wait for a member whose disk hangs, although its log is the highest', () => {
  const cluster = new GrayCluster({ nodes: 5, replicas: 5 }).settled(1000, 50);
  elect(cluster, 'n1', key);
  cluster.impair('n2', 'a hung disk');
  cluster.mustWrite('n3', key, '0');
  cluster.advance(1000, 10);
  for (const id of ['n3', 'n4', 'n5']) cluster.hold('n1', id);
  cluster.node('n1').update('other', 'incr', [], {}, () => {});
  cluster.pump();
  cluster.kill('n1');
  const call = cluster.update('n3', key, 'incr');
  cluster.advance(50);
  assert.equal(call.reply, 1);
});
