/**
 * Slot marks: a row stamped above its slot's mark is taken without a look at what is stored. That is only
 * right if no stored row is ever above the mark, also after a restart.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { bytesOf } from '../../../src/base/bytes.ts';
import { CodedError } from '../../../src/base/errors.ts';
import type { HlcReading } from '../../../src/causality/hlc.ts';
import { clockMark } from '../../../src/node/identity/identity.ts';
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

/** A replica on `storage` as it is after a restart, told that nothing there is above `mark`. */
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

function take(replica: Replica, merged: Row): void {
  replica.merge(key, merged, undefined);
  replica.commit();
}

function stored(storage: ManualStorage): Row {
  const held = storage.get(key);
  assert.ok(held !== undefined);
  return held;
}

describe('slot marks', () => {
  test('whatever the order rows come in, the greatest stays', () => {
    const rows = [row(5), row(3), row(5, 1), row(5, 1, 9), row(5, 1, 8), row(4, 9)];
    for (let round = 0; round < 50; round++) {
      const storage = new ManualStorage(true);
      const replica = replicaOn(storage, { time: 0, logical: 0 });
      const order = rows.map((_, index) => rows[(index * 5 + round) % rows.length]!);
      for (const merged of order) take(replica, merged);
      assert.equal(compareRowTimestamps(stored(storage), row(5, 1, 9)), 0);
    }
  });

  test('rule out a later version without a lookup, unless they are unknown or a flush is later', () => {
    const at = (time: number, logical: number) => encodeTimestamp({ time, logical, actor: 0, counter: 0 });
    const storage = new ManualStorage(true);
    const replica = replicaOn(storage, { time: 0, logical: 0 });
    take(replica, row(5, 1));
    const restarted = replicaOn(storage, undefined);
    storage.getError = new CodedError('corrupt', 'none', 'a lookup');
    const answers = () =>
      [at(4, 9), at(5, 0), at(5, 1), at(6, 0), at(8, 0)].map((clock) =>
        replica.holdsNothingAbove(key, clock),
      );
    assert.deepEqual(answers(), [false, false, true, true, true]);
    replica.flushUpTo(at(7, 0), undefined);
    assert.deepEqual(answers(), [false, false, false, false, true]);
    assert.equal(restarted.holdsNothingAbove(key, at(8, 0)), false);
  });

  test('after a restart an older row does not replace a newer one, with the mark or without', () => {
    for (const mark of [{ time: 9, logical: 2 }, undefined]) {
      const storage = new ManualStorage(true);
      take(replicaOn(storage, { time: 0, logical: 0 }), row(9, 2));
      take(replicaOn(storage, mark), row(9, 1));
      assert.equal(compareRowTimestamps(stored(storage), row(9, 2)), 0);
    }
  });

  test('a mark below what is stored would lose it: this is what the clock note is for', () => {
    const storage = new ManualStorage(true);
    take(replicaOn(storage, { time: 0, logical: 0 }), row(9, 2));
    take(replicaOn(storage, { time: 0, logical: 0 }), row(9, 1));
    assert.equal(compareRowTimestamps(stored(storage), row(9, 1)), 0);
  });

  test('the note stored with a batch is never below a row in storage, on any node', () => {
    const cluster = new PumpedCluster({ policy: 'PA/EC' });
    for (let i = 0; i < 30; i++) {
      cluster.mustWrite(`n${(i % 3) + 1}`, `key${i % 7}`, `value ${i}`);
      cluster.advance(20);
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
