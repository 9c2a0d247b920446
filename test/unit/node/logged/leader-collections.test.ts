/** Changes of collections under the default policy, where followers may hold a change before the leader does. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CodedError } from '../../../../src/base/errors.ts';
import { stepsOf } from '../../../../src/base/steps.ts';
import type { TransactionFunction } from '../../../../src/node/api/api.ts';
import { isHeadKey, rowKeyOf } from '../../../../src/rows/key.ts';
import { versionsOfRow } from '../../../../src/rows/siblings.ts';
import { updatesWithEdit } from '../../../support/edit-hash.ts';
import { PumpedCluster, type PumpedOptions } from '../../../support/pumped-cluster.ts';
import { advanceUntil, deliverAll, holdAll, replyOf } from '../../../support/pumped-faults.ts';
import { elect } from '../../../support/pumped-logs.ts';

function begin(options: PumpedOptions = {}) {
  const cluster = new PumpedCluster({ durability: 'interval', updates: updatesWithEdit, ...options });
  const key = cluster.keyOf('n1', 'n2');
  const send = (...steps: string[]) => cluster.update('n1', key, 'edit', [key, ...steps]);
  const change = (...steps: string[]) => {
    return replyOf(cluster, send(...steps));
  };
  const setAt = (id: string) => versionsOfRow(cluster.stored(id, key));
  const fieldsAt = (id: string) => setAt(id).siblings.map(({ name }) => name!.slice(1));
  return { cluster, key, send, change, setAt, fieldsAt };
}

describe('a change of a small collection', () => {
  it('takes one round trip, and all changes share one vector entry', () => {
    const { cluster, send, change, setAt, fieldsAt } = begin();
    change('+a', '+b');
    cluster.advance(30);
    holdAll(cluster);
    const call = send('+c', '-a');
    for (const id of ['n2', 'n3']) deliverAll(cluster, 'n1', id);
    for (const id of ['n2', 'n3']) deliverAll(cluster, id, 'n1');
    assert.equal(call.reply, '2 b c');
    cluster.releaseAll();
    cluster.advance(20);
    for (const id of cluster.ids) assert.deepEqual(fieldsAt(id), ['b', 'c'], id);
    assert.equal(setAt('n1').vector.length, 1);
    cluster.finish();
  });

  it('is stored identically on all replicas when the collection grows large, is large, or shrinks', () => {
    const limits = { parts: { headBytes: 150, partBytes: 200, standbyBytes: 1000 } };
    const { cluster, key, change } = begin({ limits });
    for (const steps of [Array.from({ length: 20 }, (_, i) => `+f${i}`), ['+g'], ['*', '+h']]) {
      change(...steps);
      // A follower stores the rows within two ticks.
      cluster.advance(10);
      for (const id of ['n2', 'n3']) assert.deepEqual(cluster.stored(id, key), cluster.stored('n1', key));
    }
    assert.equal(change('+i'), '2 h i');
    cluster.finish();
  });

  it('at a node that missed an earlier change builds on that change', () => {
    const { cluster, key, send, fieldsAt } = begin();
    cluster.disableDetours();
    cluster.isolate('n1');
    cluster.advance(50);
    const other = cluster.update('n2', key, 'edit', [key, '+a']);
    cluster.advance(20);
    assert.equal(other.reply, '1 a');
    cluster.heal('n1', 'n3');
    cluster.heal('n3', 'n1');
    cluster.advance(200);
    assert.equal(cluster.stored('n1', key), undefined);
    elect(cluster, 'n3', key);
    assert.equal(replyOf(cluster, send('+b')), '2 a b');
    cluster.advance(20);
    assert.deepEqual(fieldsAt('n3'), ['a', 'b']);
    cluster.healAll();
    cluster.advance(3000, 100);
    cluster.finish();
  });
});

describe('a change that its leader has not stored survives the next change', () => {
  function assertBothStay({ cluster, change, fieldsAt }: ReturnType<typeof begin>): void {
    assert.equal(change('+b'), '2 a b');
    cluster.finish();
    for (const id of cluster.ids) assert.deepEqual(fieldsAt(id), ['a', 'b'], id);
  }

  it('if the leader crashed before it stored the entry', () => {
    const fixture = begin();
    const { cluster, send, change } = fixture;
    change();
    cluster.machine('n1').storage.automatic = false;
    assert.equal(change('+a'), '1 a');
    cluster.kill('n1');
    cluster.restart('n1');
    assert.equal(replyOf(cluster, send()), '1 a');
    assertBothStay(fixture);
  });

  it("if the leader's disk was full", () => {
    const fixture = begin();
    const { cluster, change, fieldsAt } = fixture;
    const { storage } = cluster.machine('n1');
    change();
    storage.writeError = new CodedError('storage-full', 'fail', 'the disk is full');
    assert.equal(change('+a'), '1 a');
    assert.deepEqual(fieldsAt('n1'), []);
    storage.writeError = undefined;
    assertBothStay(fixture);
  });
});

it('restarts of the leader do not lengthen a vector', () => {
  const { cluster, key, change, setAt } = begin();
  for (let run = 0; run < 4; run++) {
    elect(cluster, 'n1', key);
    change(`+f${run}`);
    cluster.kill('n1');
    cluster.restart('n1');
  }
  cluster.finish();
  assert.deepEqual([setAt('n1').siblings.length, setAt('n1').vector.length], [4, 1]);
});

describe('a batch without a leader, on a large collection that the leader on the same node is changing', () => {
  /** The edit `slow` pauses after its changes, until `resume` is called. */
  function beginLarge() {
    const waiting: (() => void)[] = [];
    let isOpen = false;
    const edit = updatesWithEdit.get('edit') as TransactionFunction;
    const slow: TransactionFunction = {
      keysOf: edit.keysOf,
      *run(...args) {
        const reply = yield* stepsOf(edit.run(...args));
        if (!isOpen) yield (proceed) => void waiting.push(proceed);
        return reply;
      },
    };
    const limits = { parts: { headBytes: 150, partBytes: 200, standbyBytes: 1000 } };
    const fixture = begin({ limits, updates: new Map([...updatesWithEdit, ['slow', slow]]) });
    const { cluster, key, change } = fixture;
    change(...Array.from({ length: 20 }, (_, i) => `+f${i}`));
    cluster.kill('n3');
    cluster.advance(3000, 50);
    change('+g');
    cluster.advance(20);
    const policy = { r: 1, w: 1, strict: false };
    const sendWeak = (steps: readonly string[]) =>
      cluster.update('n1', key, 'edit', [key, ...steps], { policy });
    const resume = (): void => {
      isOpen = true;
      for (const proceed of waiting.splice(0)) proceed();
    };
    return { ...fixture, sendWeak, resume, isPaused: () => waiting.length > 0 };
  }

  for (const steps of [[], ['+other']]) {
    const does = steps.length === 0 ? 'reads' : 'writes';
    const both = steps.length === 0 ? /^22 added/ : /^23 added.* other$/;

    it(`waits for the leader's running batch, and does not undo its changes, if it ${does}`, () => {
      const { cluster, key, change, sendWeak, resume, isPaused } = beginLarge();
      const call = cluster.update('n1', key, 'slow', [key, '+added']);
      advanceUntil(cluster, isPaused);
      const other = sendWeak(steps);
      cluster.advance(20, 5);
      assert.deepEqual([call.isDone, other.isDone], [false, false]);
      resume();
      assert.match(replyOf(cluster, call) as string, /^22 added/);
      replyOf(cluster, other);
      assert.match(change() as string, both);
    });

    it(`neither sees nor undoes a change that is logged but not committed, if it ${does}`, () => {
      const { cluster, key, send, change, sendWeak } = beginLarge();
      holdAll(cluster);
      const call = send('+added');
      cluster.pump();
      assert.match(
        replyOf(cluster, sendWeak(steps)) as string,
        steps.length === 0 ? /^21 f0/ : /^22 f0.* other$/,
      );
      const next = send();
      cluster.advance(20, 5);
      assert.equal(call.isDone, false);
      cluster.releaseAll();
      assert.match(replyOf(cluster, call) as string, /^22 added/);
      assert.match(replyOf(cluster, next) as string, /^2[23] added/);
      assert.match(change() as string, both);
      cluster.advance(100);
      const policy = { r: 1, w: 1, strict: false };
      for (const id of ['n1', 'n2'])
        assert.match(replyOf(cluster, cluster.update(id, key, 'edit', [key], { policy })) as string, both);
    });
  }
});

describe("a large collection that is loaded while the leader's disk is behind its followers'", () => {
  const fields = Array.from({ length: 600 }, (_, i) => `f${String(i).padStart(3, '0')}`);
  const parts = {
    headBytes: 40,
    partBytes: 600,
    standbyBytes: 100_000,
    cachedBytesMax: 1,
    partsPerIteration: 4,
  };

  for (const policy of ['PA/EC', 'PC/EC'] as const) {
    it(`has every acknowledged change under ${policy}, whenever the disk catches up`, () => {
      for (let iterations = 1; iterations <= 6; iterations++) {
        const { cluster, key, send, change } = begin({ policy, limits: { parts } });
        const other = `{${key}}other`;
        const adds = fields.map((field) => `+${field}`);
        change(...adds);
        // The next field reuses the first part, which is loaded first.
        change(...fields.slice(0, 20).map((field) => `-${field}`));
        replyOf(cluster, cluster.update('n1', other, 'edit', [other, ...adds]));
        const { storage } = cluster.machine('n1');
        storage.automatic = false;
        change('+added');
        // The cache holds one collection, so this evicts the first.
        replyOf(cluster, cluster.update('n1', other, 'edit', [other]));

        const read = send();
        for (let i = 0; i < iterations; i++) cluster.endIteration('n1');
        storage.automatic = true;
        storage.complete();
        assert.match(replyOf(cluster, read) as string, /^581 added f020 /, `iteration ${iterations}`);
        cluster.finish();
      }
    });
  }
});

describe('a part that is corrupt on the leader', () => {
  for (const policy of ['PA/EC', 'PC/EC'] as const) {
    it(`keeps successive changes under ${policy}`, () => {
      const limits = { parts: { headBytes: 40, partBytes: 600, standbyBytes: 100_000 } };
      const { cluster, key, send, change } = begin({ policy, limits });
      change('+a', '+b', '+c');
      cluster.advance(100);
      const { entries } = cluster.machine('n1').storage;
      // With a wrong but recent timestamp, neither a write nor a repair replaces the row at once.
      for (const [rowKey, row] of entries) {
        if (rowKey.startsWith(rowKeyOf(key)) && !isHeadKey(rowKey))
          entries.set(rowKey, row.with(20, row[20]! ^ 1));
      }
      change();
      const first = send('+a');
      cluster.endIteration('n1');
      // The second change finds the first one pending, and the third finds both applied.
      for (const call of [first, send('+b')]) assert.equal(replyOf(cluster, call), '3 a b c');
      assert.equal(change('+c'), '3 a b c');
      cluster.advance(100);
      cluster.kill('n1');
      assert.equal(replyOf(cluster, cluster.update('n2', key, 'edit', [key])), '3 a b c');
    });
  }
});
