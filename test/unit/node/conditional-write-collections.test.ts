/** Guarded writes of small collections: another replica holds a change before its writer does. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CodedError } from '../../../src/base/errors.ts';
import { versionsOfRow } from '../../../src/rows/siblings.ts';
import { nodesWith } from '../../support/bug-in-nodes.ts';
import { updatesWithEdit } from '../../support/edit-hash.ts';
import { PumpedCluster, type PumpedOptions } from '../../support/pumped-cluster.ts';

function begin(options: PumpedOptions = {}) {
  const cluster = new PumpedCluster({ durability: 'interval', updates: updatesWithEdit, ...options });
  const key = cluster.keyOf('n1', 'n2');
  const send = (...steps: string[]) => cluster.update('n1', key, 'edit', [key, ...steps]);
  const change = (...steps: string[]) => {
    const call = send(...steps);
    cluster.advance(20);
    assert.equal(call.error, undefined);
    return call.reply;
  };
  const setAt = (id: string) => versionsOfRow(cluster.stored(id, key));
  const fieldsAt = (id: string) => setAt(id).siblings.map(({ name }) => name!.slice(1));
  return { cluster, key, send, change, setAt, fieldsAt };
}

describe('a change of a small collection', () => {
  it('takes one round trip and four messages, and one entry of the vector does for all', () => {
    const { cluster, send, change, setAt, fieldsAt } = begin();
    change('+a', '+b');
    cluster.trace = [];
    const call = send('+c', '-a');
    cluster.pump();
    assert.equal(call.reply, '2 b c');
    assert.deepEqual(cluster.trace.toSorted(), [
      'n1>n2 family',
      'n1>n3 family',
      'n2>n1 stored',
      'n3>n1 stored',
    ]);
    for (const id of cluster.ids) assert.deepEqual(fieldsAt(id), ['b', 'c'], id);
    assert.equal(setAt('n1').vector.length, 1);
    cluster.finish();
  });

  it('asks first where the collection is large, becomes so, or was', () => {
    const limits = { parts: { headBytes: 150, partBytes: 200, standbyBytes: 1000 } };
    const { cluster, change } = begin({ limits });
    for (const steps of [Array.from({ length: 20 }, (_, i) => `+f${i}`), ['+g'], ['*', '+h']]) {
      cluster.trace = [];
      change(...steps);
      assert.ok(cluster.trace.includes('n2>n1 readEqual'), `${steps}`);
    }
    cluster.trace = [];
    assert.equal(change('+i'), '2 h i');
    assert.ok(!cluster.trace.includes('n2>n1 readEqual'));
    cluster.finish();
  });

  it('runs again on what its coordinator has not heard of, and nothing is left of the first run', () => {
    const { cluster, key, send, fieldsAt } = begin();
    cluster.isolate('n1');
    cluster.advance(50);
    const other = cluster.update('n2', key, 'edit', [key, '+a']);
    cluster.advance(20);
    assert.equal(other.reply, '1 a');
    cluster.heal('n1', 'n3');
    cluster.heal('n3', 'n1');
    cluster.advance(200);
    assert.equal(cluster.stored('n1', key), undefined);
    const call = send('+b');
    cluster.pump();
    assert.equal(call.reply, '2 a b');
    assert.deepEqual(fieldsAt('n3'), ['a', 'b']);
    cluster.healAll();
    cluster.advance(3000, 100);
    cluster.finish();
  });
});

for (const bug of [undefined, 'guarded-actor-kept']) {
  describe(`a change that its writer lacks${bug === undefined ? '' : `: ${bug}`}`, () => {
    const expected = bug === undefined ? ['a', 'b'] : ['b'];

    /** The next change goes by the third replica, and meets the first one afterwards. */
    function goOnWithoutSecond({ cluster, key, change, fieldsAt }: ReturnType<typeof begin>): void {
      assert.deepEqual(cluster.ids.map(fieldsAt), [[], ['a'], []]);
      cluster.isolate('n2');
      cluster.heal('n1', 'n3');
      cluster.releaseAll();
      cluster.advance(200);
      assert.equal(change('+b'), '1 b');
      cluster.healAll();
      cluster.advance(3000, 100);
      cluster.read('n2', key, { policy: { r: 3, w: 3, strict: false } });
      cluster.advance(20);
      assert.deepEqual(fieldsAt('n2'), expected);
      cluster.finish();
    }

    it('outlives the next one, where the answer was lost', async () => {
      const begun = begin(await nodesWith(bug));
      const { cluster, send } = begun;
      cluster.cut('n1', 'n3');
      cluster.hold('n2', 'n1');
      const call = send('+a');
      cluster.pump();
      cluster.cut('n1', 'n2');
      cluster.pump();
      assert.equal(call.error?.outcome, 'unknown');
      goOnWithoutSecond(begun);
    });

    it('outlives the next one, where it was acknowledged and the own disk was full', async () => {
      const begun = begin({ policy: { r: 2, w: 1, strict: false }, ...(await nodesWith(bug)) });
      const { cluster, send } = begun;
      const { storage } = cluster.seat('n1');
      cluster.cut('n1', 'n3');
      cluster.pump();
      storage.automatic = false;
      const call = send('+a');
      cluster.pump();
      assert.equal(call.reply, '1 a');
      storage.complete(new CodedError('storage-full', 'fail', 'the disk is full'));
      storage.automatic = true;
      goOnWithoutSecond(begun);
    });
  });
}

it('actors that are given up one after the other do not fill a vector', () => {
  const { cluster, change, setAt } = begin();
  for (let run = 0; run < 24; run++) {
    change(`+f${run}`);
    cluster.kill('n1');
    cluster.restart('n1');
    cluster.advance(1000, 100);
  }
  assert.equal(setAt('n1').siblings.length, 24);
  // The last one is the actor of the disk.
  assert.equal(setAt('n1').vector.length, 17);
  cluster.finish();
});
