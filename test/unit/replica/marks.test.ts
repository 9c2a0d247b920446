/**
 * High-water marks of slots. A row above its slot's mark is stored without a lookup. That is safe only if no stored row
 * is ever above the mark, even after a restart.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { bytesOf } from '../../../src/base/bytes.ts';
import { CodedError } from '../../../src/base/errors.ts';
import type { HlcReading } from '../../../src/causality/hlc.ts';
import { clockMark } from '../../../src/node/cluster/identity/identity.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';
import { Replica } from '../../../src/replica/replica.ts';
import { rowKeyOf } from '../../../src/rows/key.ts';
import {
  compareRowTimestamps,
  encodeRow,
  encodeTimestamp,
  KIND_STRING,
  type Row,
  rowLogical,
  rowTime,
} from '../../../src/rows/row.ts';
import { ManualStorage } from '../../support/manual-storage.ts';
import { PumpedCluster } from '../../support/pumped-cluster.ts';

const key = rowKeyOf('plum');

function row(time: number, logical = 0, actor = 7): Row {
  const body = { kind: KIND_STRING, value: bytesOf(`${time}.${logical}.${actor}`), expireAt: 0 };
  return encodeRow(key, body, { time, logical, actor, counter: 0 });
}

/** Restarts a replica on `storage`, with `mark` as the upper bound of the stored timestamps. */
function replicaOn(storage: ManualStorage, mark: HlcReading | undefined): Replica {
  const replica = new Replica({
    storage,
    durability: 'always',
    log: LOG_SILENT,
    wake: () => {},
    commitMetadata: () => undefined,
  });
  replica.start(mark);
  return replica;
}

function merge(replica: Replica, merged: Row): void {
  replica.merge(key, merged, undefined);
  replica.commit();
}

function stored(storage: ManualStorage): Row {
  const held = storage.get(key);
  assert.ok(held !== undefined);
  return held;
}

describe('high-water marks of slots', () => {
  test('the newest row wins in any order of arrival', () => {
    const rows = [row(5), row(3), row(5, 1), row(5, 1, 9), row(5, 1, 8), row(4, 9)];
    for (let round = 0; round < 50; round++) {
      const storage = new ManualStorage(true);
      const replica = replicaOn(storage, { time: 0, logical: 0 });
      const order = rows.map((_, index) => rows[(index * 5 + round) % rows.length]!);
      for (const merged of order) merge(replica, merged);
      assert.equal(compareRowTimestamps(stored(storage), row(5, 1, 9)), 0);
    }
  });

  test('a mark rules out a later version without a lookup, unless it is unknown or a flush is later', () => {
    const at = (time: number, logical: number) => encodeTimestamp({ time, logical, actor: 0, counter: 0 });
    const storage = new ManualStorage(true);
    const replica = replicaOn(storage, { time: 0, logical: 0 });
    merge(replica, row(5, 1));
    const restarted = replicaOn(storage, undefined);
    storage.getError = new CodedError('corrupt', 'none', 'a lookup');
    const answers = () =>
      [at(4, 9), at(5, 0), at(5, 1), at(6, 0), at(8, 0)].map((clock) =>
        replica.holdsNothingAbove(key, clock),
      );
    assert.deepEqual(answers(), [false, false, true, true, true]);
    replica.flushes.raise(at(7, 0));
    assert.deepEqual(answers(), [false, false, false, false, true]);
    assert.equal(restarted.holdsNothingAbove(key, at(8, 0)), false);
  });

  test('after a restart, an older row does not replace a newer one, with or without a mark', () => {
    for (const mark of [{ time: 9, logical: 2 }, undefined]) {
      const storage = new ManualStorage(true);
      merge(replicaOn(storage, { time: 0, logical: 0 }), row(9, 2));
      merge(replicaOn(storage, mark), row(9, 1));
      assert.equal(compareRowTimestamps(stored(storage), row(9, 2)), 0);
    }
  });

  test('a mark below a stored row lets an older row replace it, which is why the clock reading is stored', () => {
    const storage = new ManualStorage(true);
    merge(replicaOn(storage, { time: 0, logical: 0 }), row(9, 2));
    merge(replicaOn(storage, { time: 0, logical: 0 }), row(9, 1));
    assert.equal(compareRowTimestamps(stored(storage), row(9, 1)), 0);
  });

  test('the clock reading stored with a write batch is never below a stored row, on any node', () => {
    const cluster = new PumpedCluster({ policy: 'PA/EC' });
    for (let i = 0; i < 30; i++) {
      cluster.mustWrite(`n${(i % 3) + 1}`, `key${i % 7}`, `value ${i}`);
      cluster.advance(60);
      for (const id of ['n1', 'n2', 'n3']) {
        const mark = clockMark(cluster.machine(id).storage);
        assert.ok(mark !== undefined);
        const held = cluster.stored(id, `key${i % 7}`);
        assert.ok(held !== undefined);
        const above =
          rowTime(held) > mark.time || (rowTime(held) === mark.time && rowLogical(held) > mark.logical);
        assert.equal(above, false);
      }
    }
    cluster.finish();
  });
});
