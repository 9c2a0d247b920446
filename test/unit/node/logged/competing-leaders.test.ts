/** Schedules in which two nodes coordinate updates of one key. Every increment must count exactly once. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { PumpedCluster, type PumpedOptions, textOf } from '../../../support/pumped-cluster.ts';
import {
  advanceUntil,
  cutBetween,
  deliverAll,
  freeze,
  holdAll,
  replyOf,
} from '../../../support/pumped-faults.ts';
import type { Call } from '../../../support/watched-calls.ts';

type Schedule = (cluster: PumpedCluster, increment: (id: string) => Call<never>) => void;

/** Runs a schedule on a counter whose replicas are n1, n2 and n3, in that order. n1 leads at first. */
function assertExact(options: PumpedOptions, schedule: Schedule): void {
  const cluster = new PumpedCluster({ durability: 'interval', ...options });
  const key = cluster.keyOf('n1', 'n2');
  const calls: Call<never>[] = [];
  const increment = (id: string): Call<never> => calls[calls.push(cluster.update(id, key, 'incr')) - 1]!;
  for (const id of cluster.ids) replyOf(cluster, increment(id));
  schedule(cluster, increment);
  cluster.releaseAll();
  cluster.healAll();
  assert.deepEqual(
    calls.map((call) => Number(replyOf(cluster, call))).sort((a, b) => a - b),
    calls.map((_, at) => at + 1),
  );
  cluster.finish();
  for (const id of cluster.ids) {
    assert.equal(textOf(cluster.stored(id, key)), String(calls.length), id);
    assert.equal(cluster.node(id).stats().updatesWithoutMajority, 0, id);
  }
}

/** Delivers the waiting frames of each link in `directions`, such as `n1>n2 n2>n1`. */
function deliver(cluster: PumpedCluster, directions: string): void {
  for (const direction of directions.split(' '))
    deliverAll(cluster, ...(direction.split('>') as [string, string]));
}

for (const policy of ['PA/EC', 'PC/EC'] as const) {
  describe(`under ${policy}, no increment is lost or repeated`, () => {
    for (const [when, delayMs] of [
      ['at once', 0],
      ['after a pause', 60],
    ] as const) {
      it(`if the leader drains with an entry in flight, and the next replica takes over ${when}`, () =>
        assertExact({ policy }, (cluster, increment) => {
          holdAll(cluster);
          increment('n1');
          cluster.endIterations();
          cluster.node('n1').drain();
          cluster.advance(delayMs);
          increment('n3');
          deliver(cluster, 'n3>n1 n1>n3 n3>n2 n2>n1 n1>n2');
        }));
    }

    for (const durability of ['interval', 'always'] as const) {
      it(`if two coordinators reach only the third replica, with durability ${durability}`, () =>
        assertExact({ policy, durability }, (cluster, increment) => {
          cutBetween(cluster, 'n1', 'n2');
          cluster.pump();
          holdAll(cluster);
          increment('n1');
          increment('n2');
          deliver(cluster, 'n1>n3 n2>n3');
        }));
    }

    it('if one coordinator is delayed after its read, while the other continues', () =>
      assertExact({ policy }, (cluster, increment) => {
        cutBetween(cluster, 'n1', 'n2');
        replyOf(cluster, increment('n2'));
        cluster.advance(100);
        holdAll(cluster);
        increment('n1');
        deliver(cluster, 'n1>n3 n3>n1 n1>n3');
        cluster.release('n2', 'n3');
        cluster.release('n3', 'n2');
        for (let i = 0; i < 5; i++) replyOf(cluster, increment('n2'));
      }));

    it('if the leader freezes with the acknowledgements of an entry unread', () =>
      assertExact({ policy, durability: 'always' }, (cluster, increment) => {
        for (const id of ['n2', 'n3']) cluster.hold(id, 'n1');
        increment('n1');
        cluster.pump();
        const thaw = freeze(cluster, 'n1');
        for (let i = 0; i < 10; i++) replyOf(cluster, increment('n2'));
        thaw();
      }));

    it('if the leader freezes with a forwarded request unread', () =>
      assertExact({ policy }, (cluster, increment) => {
        const late = increment('n3');
        const thaw = freeze(cluster, 'n1');
        advanceUntil(cluster, () => late.isDone);
        thaw();
      }));

    it('if an origin cannot reach the leader, and both sides keep the key busy', () =>
      assertExact({ policy }, (cluster, increment) => {
        cutBetween(cluster, 'n1', 'n2');
        // Each side always has a request in flight, so that neither leader is ever idle.
        const latest = new Map(['n1', 'n2'].map((id) => [id, { call: increment(id), waitedMs: 0 }]));
        for (let ms = 0; ms < 1500; ms += 5) {
          cluster.advance(5);
          for (const [id, { call, waitedMs }] of latest) {
            assert.ok(waitedMs < 500, `a request at ${id} is answered within 500 ms`);
            latest.set(
              id,
              call.isDone ? { call: increment(id), waitedMs: 0 } : { call, waitedMs: waitedMs + 5 },
            );
          }
        }
      }));
  });
}

describe('two candidates that start at the same time', () => {
  it('agree on a leader, which serves both', () =>
    assertExact({}, (cluster, increment) => {
      holdAll(cluster);
      for (const id of ['n2', 'n3']) {
        for (const member of cluster.node(id).groups.members.values())
          member.findLeader(id, member.replica.log.promised);
        increment(id);
      }
      deliver(cluster, 'n2>n1 n3>n1 n1>n2 n1>n3 n2>n1 n3>n2 n1>n2');
    }));
});

describe('an attempt that a frozen node reads late', () => {
  for (const hasLed of [true, false]) {
    it(`is not executed after its retry was answered without a write, if the node ${hasLed ? 'was' : 'was not'} the leader`, () => {
      const cluster = new PumpedCluster();
      const key = cluster.keyOf('n1', 'n2');
      if (hasLed) replyOf(cluster, cluster.update('n3', key, 'get'));
      const take = cluster.update('n3', key, 'take');
      const thaw = freeze(cluster, 'n1');
      assert.equal(replyOf(cluster, take), null);
      replyOf(cluster, cluster.update('n2', key, 'append', ['job']));
      thaw();
      cluster.finish();
      assert.equal(cluster.mustRead('n1', key), 'job');
    });
  }
});
