/**
 * Guarded writes: an update runs on its coordinator's own copy, and one other replica takes what it made only if it knows nothing
 * newer.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { nodesWith } from '../../support/bug-in-nodes.ts';
import { PumpedCluster } from '../../support/pumped-cluster.ts';

type Options = ConstructorParameters<typeof PumpedCluster>[0];

function withCluster(run: (cluster: PumpedCluster, key: string) => void, options: Options = {}): void {
  const cluster = new PumpedCluster({ durability: 'interval', ...options });
  const key = cluster.keyOf('n1', 'n2');
  cluster.trace = [];
  run(cluster, key);
  cluster.finish();
}

/** What the coordinator did not hear of: a write that the two others acknowledged. */
function behindItsBack(cluster: PumpedCluster, key: string, text: string): void {
  cluster.hold('n2', 'n1');
  cluster.hold('n3', 'n1');
  cluster.write('n2', key, text);
  cluster.advance(20);
  assert.equal(cluster.stored('n1', key), undefined);
  assert.ok(cluster.stored('n3', key));
}

describe('an update', () => {
  it('takes one round trip and four messages', () =>
    withCluster((cluster, key) => {
      const call = cluster.update('n1', key, 'incr');
      cluster.pump();
      assert.equal(call.reply, 1);
      assert.deepEqual(cluster.trace.toSorted(), [
        'n1>n2 family',
        'n1>n3 write',
        'n2>n1 stored',
        'n3>n1 stored',
      ]);
      for (const id of cluster.ids) assert.ok(cluster.stored(id, key), id);
    }));

  it('sends stamps alone where a copy counts once it is on a disk: all disks write at the same time', () =>
    withCluster(
      (cluster, key) => {
        const call = cluster.update('n1', key, 'incr');
        cluster.pump();
        assert.equal(call.reply, 1);
        assert.deepEqual(cluster.trace.slice(0, 2), ['n1>n2 family', 'n2>n1 readEqual']);
        assert.equal(cluster.trace.filter((line) => line.endsWith(' write')).length, 2);
      },
      { durability: 'always' },
    ));

  for (const bug of [undefined, 'guard-ignored']) {
    it(`sees a write that its coordinator has not heard of${bug === undefined ? '' : `: ${bug}`}`, async () => {
      const cluster = new PumpedCluster({ durability: 'interval', ...(await nodesWith(bug)) });
      const key = cluster.keyOf('n1', 'n2');
      behindItsBack(cluster, key, '41');
      const call = cluster.update('n1', key, 'incr');
      cluster.endIteration('n1');
      cluster.releaseAll();
      // What was written before arrives last.
      cluster.pump();
      assert.equal(call.reply === 42, bug === undefined);
      cluster.finish();
    });
  }
});

describe('a replica that says nothing', () => {
  it('is passed by: the next one takes the same row, and the update counts once', () =>
    withCluster((cluster, key) => {
      cluster.mustWrite('n1', key, '5');
      cluster.hold('n2', 'n1');
      const call = cluster.update('n1', key, 'incr');
      cluster.advance(10);
      assert.ok(cluster.stored('n2', key));
      cluster.cut('n1', 'n2');
      cluster.advance(20);
      assert.equal(call.reply, 6);
      cluster.healAll();
      cluster.advance(3000, 100);
      for (const id of cluster.ids)
        assert.equal(cluster.mustRead(id, key, { policy: { r: 1, w: 1, strict: false } }), '6');
    }));

  it('fails who only looked in the same round: nobody said that the own copy is the newest', () =>
    withCluster((cluster, key) => {
      const other = `{${key}}other`;
      cluster.mustWrite('n1', other, 'old');
      cluster.hold('n2', 'n1');
      cluster.hold('n3', 'n1');
      const looked = cluster.update('n1', other, 'look');
      const counted = cluster.update('n1', key, 'incr');
      cluster.advance(1200);
      assert.equal(counted.error?.outcome, 'unknown');
      assert.equal(looked.error?.outcome, 'fail');
      cluster.releaseAll();
      cluster.advance(3000, 100);
    }));

  it('leaves the outcome unknown if the next one knows something newer', () =>
    withCluster((cluster, key) => {
      // n3 alone hears of a write, which its coordinator never finishes.
      cluster.hold('n3', 'n1');
      cluster.hold('n3', 'n2');
      cluster.write('n3', key, 'x', { policy: { r: 1, w: 1, strict: false } });
      cluster.pump();
      const call = cluster.update('n1', key, 'append', ['y']);
      cluster.hold('n2', 'n1');
      cluster.pump();
      cluster.cut('n1', 'n2');
      cluster.advance(1200);
      assert.equal(call.error?.outcome, 'unknown');
      cluster.healAll();
      cluster.advance(3000, 100);
    }));
});
