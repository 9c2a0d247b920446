/** Strict writes whose slot another node takes over while they are under way: nobody is left in doubt. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Policy } from '../../../src/coordinator/policy.ts';
import { nodesWith } from '../../support/bug-in-nodes.ts';
import { PumpedCluster } from '../../support/pumped-cluster.ts';
import { outcomeOf } from '../../support/pumped-faults.ts';
import { TwoLists } from '../../support/two-lists.ts';

const strict: Policy = { r: 2, w: 2, strict: true };

/** n4 reaches n3 alone, and so has it lead what it is asked for; all others go by n1. */
function twoSides(): { cluster: PumpedCluster; key: string } {
  const cluster = new PumpedCluster({ policy: strict, nodes: 4 });
  const key = cluster.keyOf('n1', 'n2', 'n3');
  for (const id of ['n1', 'n2'] as const) {
    cluster.cut('n4', id);
    cluster.cut(id, 'n4');
  }
  cluster.advance(3000, 100);
  // So n1 leads, and need not read the key again.
  cluster.mustWrite('n1', key, '');
  cluster.advance(500, 50);
  return { cluster, key };
}

describe('a strict write that another leader comes upon', () => {
  it('and writes over is acknowledged', () => {
    const { cluster, key } = twoSides();
    // Its record reaches n2, which is not heard of any more.
    cluster.hold('n2', 'n1');
    cluster.hold('n1', 'n3');
    const write = cluster.write('n1', key, 'first');
    cluster.advance(100, 10);
    const over = cluster.write('n4', key, 'second');
    cluster.advance(100, 10);
    assert.deepEqual([over.isDone, over.error, write.isDone], [true, undefined, false]);
    cluster.cut('n1', 'n2');
    cluster.releaseAll();
    cluster.advance(300, 10);
    assert.equal(write.isDone, true);
    assert.equal(write.error, undefined);
    cluster.healAll();
    cluster.advance(3000, 100);
    assert.equal(cluster.mustRead('n3', key), 'second');
    cluster.finish();
  });

  it('and does not see is carried out after it', () => {
    const { cluster, key } = twoSides();
    cluster.hold('n1', 'n2');
    cluster.hold('n1', 'n3');
    const count = cluster.update('n1', key, 'append', ['a']);
    cluster.advance(100, 10);
    const other = cluster.update('n4', key, 'append', ['b']);
    cluster.advance(100, 10);
    assert.deepEqual([other.isDone, other.error, count.isDone], [true, undefined, false]);
    cluster.releaseAll();
    cluster.advance(300, 10);
    assert.deepEqual([count.isDone, count.error], [true, undefined]);
    cluster.healAll();
    cluster.advance(3000, 100);
    assert.equal(cluster.mustRead('n3', key), 'ba');
    cluster.finish();
  });
});

describe('a strict write', () => {
  it('that comes to a node which does not lead gets its turn, however busy the leader is', () => {
    const { cluster, key } = twoSides();
    cluster.mustWrite('n1', key, '0');
    // n4 sends it to n3.
    const write = cluster.write('n4', key, 'through n3');
    const busy = Array.from({ length: 40 }, (_, i) => {
      const one = cluster.write('n1', key, String(i));
      cluster.advance(10);
      return one;
    });
    assert.deepEqual([write.isDone, write.error], [true, undefined]);
    for (const one of busy) assert.equal(outcomeOf(cluster, one), 'ok');
    cluster.healAll();
    cluster.advance(3000, 100);
    cluster.finish();
  });

  for (const bug of [undefined, 'late-refusal-awaited']) {
    it(`that a new owner refuses, since it does not know yet that it is one, is ${bug === undefined ? 'sent again soon' : `not with the mutant ${bug}`}`, async () => {
      const cluster = new TwoLists(1, { ...(await nodesWith(bug)), policy: { r: 1, w: 3, strict: true } });
      cluster.mustWrite('n1', 'key', 'old');
      cluster.learn(2, 'n1', 'n2', 'n3');
      const old = ['n1', 'n2', 'n3'].map((id) => cluster.seat(id).storage);
      for (const storage of old) storage.automatic = false;
      const write = cluster.write('n1', 'key', 'new');
      // What the others promise becomes durable, and what they take not before n4 has refused it.
      for (const storage of old) {
        cluster.pump();
        while (storage.pending.length > 0) storage.complete();
      }
      assert.equal(cluster.trace.at(-1), 'n4>n1 refused');
      for (const storage of old) {
        storage.automatic = true;
        while (storage.pending.length > 0) storage.complete();
      }
      cluster.pump();
      cluster.learn(2, 'n4');
      cluster.advance(20);
      assert.equal(write.isDone, bug === undefined);
      // At the latest the next epoch ends the wait.
      cluster.advance(5000, 100);
      assert.equal(write.error, undefined);
      cluster.finish();
    });
  }
});
