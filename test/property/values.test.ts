/** Values that are read in place from a row equal those of a collection that is decoded from it. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { byteString, bytesOf } from '../../src/base/bytes.ts';
import { Prng } from '../../src/base/prng.ts';
import { Collection } from '../../src/rows/collection.ts';
import { rowKeyOf } from '../../src/rows/key.ts';
import { mergeRows } from '../../src/rows/merge.ts';
import { KIND_HASH, KIND_SET, KIND_STREAM } from '../../src/rows/names.ts';
import { encodeRow, encodeTimestamp, type Row, TIMESTAMP_NONE } from '../../src/rows/row.ts';
import { versionsOfRow } from '../../src/rows/siblings.ts';
import { type Values, valuesOfRow } from '../../src/rows/values.ts';
import { Visibility } from '../../src/rows/visibility.ts';
import { textBody } from '../support/pumped-values.ts';

const rowKey = rowKeyOf('h');
const names = ['', 'a', 'a\0', 'ab', 'b', 't', '\xff', 'ba', 'c'];
const limits = { headBytes: 300, partBytes: 300, standbyBytes: 1000 };

function shown(values: Values): unknown {
  const { kind, isClosed, size } = values;
  const found = names
    .map((name) => values.get(name))
    .map((one) => one && [byteString(one.value), one.expireAt]);
  return {
    kind,
    isClosed,
    size,
    found,
    pairs: values.pairs().map((pair) => pair.map((bytes) => byteString(bytes))),
  };
}

/** Applies one random write. The two replicas sometimes choose different types, and sometimes set expiries. */
function changed(prng: Prng, row: Row | undefined, actor: number, time: number): Row {
  const event = { time, logical: 0, actor, counter: time };
  if (prng.chance(0.02)) return encodeRow(rowKey, textBody('plain'), event);
  const set = versionsOfRow(row);
  const collection = new Collection(set, new Visibility(time), limits);
  if (!collection.isCollection || collection.isClosed || prng.chance(0.05)) collection.clear();
  collection.kindNew = prng.pick([KIND_HASH, KIND_HASH, KIND_SET, KIND_STREAM]);
  collection.maySplit = prng.chance(0.3);
  for (let left = 1 + prng.below(4); left > 0; left--) {
    const value = bytesOf(`${time}`.repeat(prng.below(12)));
    if (prng.chance(0.2)) collection.delete(prng.pick(names));
    else collection.set(prng.pick(names), value, prng.chance(0.1) ? time + prng.below(8) : 0);
  }
  const name = prng.pick(names);
  const existing = prng.chance(0.3) ? collection.get(name) : undefined;
  if (existing !== undefined) collection.setExpiry(name, prng.pick([0, time + 8]));
  if (collection.isCollection && prng.chance(0.15))
    collection.expireAt = prng.pick([0, time + 3, time + 1000]);
  return collection.rowsOfChange(rowKey, set, set, event).get(rowKey)!;
}

test('values read in place equal the decoded collection, through expiry, flushes and merges', () => {
  const prng = new Prng(20_261_225);
  const paths = { inRow: 0, collection: 0 };
  for (let run = 0; run < 600; run++) {
    const rows: (Row | undefined)[] = [undefined, undefined];
    for (let time = 1; time <= 20; time++) {
      const at = prng.below(2);
      const other = rows[1 - at];
      let row = changed(prng, rows[at], at + 1, time);
      if (other !== undefined && prng.chance(0.4)) row = mergeRows(rowKey, row, other);
      rows[at] = row;
      const wall = time + prng.below(4);
      const flush = { time: 1 + prng.below(time), logical: 0, actor: prng.below(4), counter: 0 };
      const flushedUpTo = prng.chance(0.2) ? encodeTimestamp(flush) : TIMESTAMP_NONE;
      const values = valuesOfRow(row, new Visibility(wall, flushedUpTo));
      const expected = new Collection(versionsOfRow(row), new Visibility(wall, flushedUpTo));
      assert.deepEqual(shown(values), shown(expected), `run ${run}, time ${time}`);
      paths[values instanceof Collection ? 'collection' : 'inRow']++;
    }
  }
  assert.ok(paths.inRow > 2000 && paths.collection > 2000, JSON.stringify(paths));
});
