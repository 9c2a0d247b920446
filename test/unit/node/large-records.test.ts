/** Records that rewrite many parts of a collection, and are therefore sent, stored and applied in pieces. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { PIECE_PREFIX } from '../../../src/replica/record-entries.ts';
import { rowKeyOf } from '../../../src/rows/key.ts';
import { updatesWithEdit } from '../../support/edit-hash.ts';
import { PumpedCluster, type PumpedOptions } from '../../support/pumped-cluster.ts';
import { deliverOne, replyOf } from '../../support/pumped-faults.ts';

const fields = Array.from({ length: 600 }, (_, at) => `field-${1000 + at}`);
const kept = fields.filter((_, at) => at % 3 !== 0);
const removals = fields.filter((_, at) => at % 3 === 0).map((field) => `-${field}`);
const [before, after] = [fields, kept].map((names) => `${names.length} ${names.join(' ')}`);

/** Returns a cluster in which n1 leads a hash of about 30 KB. Removing a third of its fields rewrites every part. */
function begin(recordPieceBytes: number, options: PumpedOptions = {}) {
  const parts = { headBytes: 150, partBytes: 400, standbyBytes: 100, recordPieceBytes };
  const cluster = new PumpedCluster({
    updates: updatesWithEdit,
    partitionCount: 4,
    ...options,
    limits: { ...options.limits, parts },
  });
  const key = cluster.keyOf('n1', 'n2');
  const edit = (id: string, ...steps: string[]) => cluster.update(id, key, 'edit', [key, ...steps]);
  replyOf(cluster, edit('n1', ...fields.map((field) => `+${field}`)));
  replyOf(cluster, edit('n3'));
  cluster.advance(1000, 50);
  return { cluster, key, edit };
}

function storedUnder(cluster: PumpedCluster, id: string, prefix: string) {
  return new Map([...cluster.seat(id).storage.entries].filter(([key]) => key.startsWith(prefix)));
}

function assertSettles(cluster: PumpedCluster, key: string): void {
  cluster.advance(15_000, 250);
  for (const id of cluster.ids) {
    assert.deepEqual([...storedUnder(cluster, id, PIECE_PREFIX).keys()], []);
    assert.deepEqual(storedUnder(cluster, id, rowKeyOf(key)), storedUnder(cluster, 'n1', rowKeyOf(key)));
  }
}

/** Returns the bytes of the largest frame and write batch of the removal, and of a change that follows at once. */
function largestOf(recordPieceBytes: number, options: PumpedOptions) {
  const { cluster, key, edit } = begin(recordPieceBytes, options);
  const largest = { frame: 0, batch: 0 };
  for (const id of cluster.ids) {
    const { storage } = cluster.seat(id);
    const write = storage.write.bind(storage);
    storage.write = (batch, ...rest) => {
      largest.batch = Math.max(
        largest.batch,
        batch.reduce((sum, { value }) => sum + (value?.length ?? 0), 0),
      );
      write(batch, ...rest);
    };
  }
  const calls = [edit('n1', ...removals)];
  do {
    while (cluster.endTurns());
    for (const to of ['n2', 'n3'])
      for (const frame of cluster.waiting('n1', to)) largest.frame = Math.max(largest.frame, frame.length);
    if (calls.length === 1 && calls[0]!.isDone) calls.push(edit('n1', '-field-1001', '+field-1001'));
  } while (deliverOne(cluster) || calls.length === 1);
  for (const call of calls) assert.equal(replyOf(cluster, call), after);
  assertSettles(cluster, key);
  return largest;
}

describe('a large record', () => {
  for (const policy of ['PA/EC', 'PC/EC'] as const) {
    it(`is in no frame or write batch as a whole under ${policy}`, () => {
      const [whole, pieces] = [largestOf(1e9, { policy }), largestOf(4000, { policy })];
      assert.ok(whole.frame > 20_000 && whole.batch > 20_000, JSON.stringify(whole));
      assert.ok(pieces.frame < whole.frame / 2 && pieces.batch < whole.batch / 2, JSON.stringify(pieces));
    });
  }

  it('does not let the next update time out while it is applied', () => {
    const { cluster, edit } = begin(4000, { limits: { silenceMaxMs: 60_000 } });
    const call = edit('n1', ...removals);
    while (storedUnder(cluster, 'n2', PIECE_PREFIX).size < 2) assert.ok(deliverOne(cluster));
    const next = edit('n1');
    while (!call.isDone) assert.ok(deliverOne(cluster));
    for (const id of ['n2', 'n3']) cluster.hold(id, 'n1');
    cluster.advance(4000, 50);
    cluster.releaseAll();
    assert.equal(replyOf(cluster, next), after);
  });

  it('reaches a follower that missed a piece', () => {
    const { cluster, key, edit } = begin(4000);
    const call = edit('n1', ...removals);
    while (storedUnder(cluster, 'n2', PIECE_PREFIX).size < 2) assert.ok(deliverOne(cluster));
    cluster.kill('n2');
    cluster.restart('n2');
    cluster.kill('n3');
    assert.equal(replyOf(cluster, call), after);
    cluster.restart('n3');
    assertSettles(cluster, key);
  });

  for (const victims of [['n1'], ['n2'], ['n1', 'n2', 'n3']]) {
    it(`takes effect once or not at all, whenever ${victims.join(', ')} may die`, () => {
      const outcomes = new Set<unknown>();
      for (let frames = 0, isOver = false; !isOver; frames++) {
        const { cluster, key, edit } = begin(30_000);
        const call = edit('n3', ...removals);
        for (let left = frames; left > 0; left--) isOver = !deliverOne(cluster);
        const isPromised = call.isDone || !victims.includes('n3');
        for (const id of victims) cluster.kill(id);
        if (!isPromised) cluster.abandon(call);
        for (const id of victims) cluster.restart(id);
        if (isPromised) assert.equal(replyOf(cluster, call), after);
        cluster.advance(1500, 50);
        const found = replyOf(cluster, edit('n2'));
        assert.ok(found === after || (!isPromised && found === before), `after ${frames} frames`);
        outcomes.add(found);
        assertSettles(cluster, key);
      }
      assert.equal(outcomes.size, victims.includes('n3') ? 2 : 1);
    });
  }
});
