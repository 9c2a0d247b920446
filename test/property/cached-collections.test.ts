/** A large collection that is kept in mind while others write it: it shows what is read anew, and pays for what changed. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { CodedError } from '../../src/base/errors.ts';
import { Prng } from '../../src/base/prng.ts';
import { Collection } from '../../src/rows/collection.ts';
import { EntryIndex, scoreOfEntry, valueOfScore } from '../../src/rows/entry-index.ts';
import { type RowKey, rowKeyOf } from '../../src/rows/key.ts';
import { Layout } from '../../src/rows/layout.ts';
import { mergeRows } from '../../src/rows/merge.ts';
import { KIND_HASH, KIND_LIST, KIND_SET, KIND_SORTED_SET } from '../../src/rows/names.ts';
import { isAliveInPart } from '../../src/rows/parts.ts';
import { type Row, TIMESTAMP_NONE } from '../../src/rows/row.ts';
import { versionsOfRow } from '../../src/rows/siblings.ts';
import { openFrom } from '../support/parts.ts';

const rowKey = rowKeyOf('k');
const nameCount = 400;
let writes = 0;

const bytesOf = (score: number): Uint8Array => valueOfScore(score).value;

/** The rows of a collection at one replica. */
class Rows {
  readonly rows: Map<RowKey, Row>;
  wall = 0;

  constructor(rows: ReadonlyMap<RowKey, Row> = new Map()) {
    this.rows = new Map(rows);
  }

  static filled(kind: number): Rows {
    const rows = new Rows();
    rows.write((collection) => {
      collection.kindNew = kind;
      for (let i = 0; i < nameCount; i++) collection.set(`n${i}`, bytesOf(i));
    });
    return rows;
  }

  open(): Collection {
    const head = versionsOfRow(this.rows.get(rowKey));
    const collection = new Collection(head, this.wall, TIMESTAMP_NONE);
    collection.maySplit = true;
    return openFrom(collection, head, rowKey, this.rows, this.wall);
  }

  write(change: (collection: Collection) => void, actor = 1, collection = this.open()): void {
    change(collection);
    const head = versionsOfRow(this.rows.get(rowKey));
    const event = { time: ++writes, logical: 0, actor, counter: writes };
    this.take(collection.rowsOfChange(rowKey, head, head, event));
  }

  take(rows: ReadonlyMap<RowKey, Row>): void {
    for (const [key, row] of rows) this.rows.set(key, mergeRows(key, this.rows.get(key) ?? row, row));
  }

  layOn(kept: Collection): void {
    const isAlive = isAliveInPart(versionsOfRow(this.rows.get(rowKey)), this.wall, TIMESTAMP_NONE);
    for (const [key, row] of this.rows)
      if (key !== rowKey) kept.loadPart(key.slice(rowKey.length), row, isAlive);
    kept.expire(this.wall);
  }
}

function scoresOf({ byScore }: Collection): [string, number][] {
  return byScore.slice().map((entry) => [entry.name, scoreOfEntry(entry)]);
}

describe('a collection that follows what others write', () => {
  for (const kind of [KIND_SORTED_SET, KIND_HASH]) {
    test(`shows what is read anew: ${kind === KIND_HASH ? 'fields that expire' : 'scores'}`, () => {
      const random = new Prng(kind);
      const here = Rows.filled(kind);
      const there = new Rows(here.rows);
      const kept = here.open();
      const change = (collection: Collection): void => {
        for (let left = random.between(1, 4); left > 0; left--) {
          const name = `n${random.below(30) * 15}`;
          const expireAt = kind === KIND_HASH && random.chance(0.3) ? here.wall + random.between(1, 9) : 0;
          if (random.chance(0.2)) collection.delete(name);
          else collection.set(name, bytesOf(random.pick([0, -0, 1, 2, 500])), expireAt);
        }
      };
      for (let step = 0; step < 300; step++) {
        there.wall = ++here.wall;
        here.write(change);
        // Fields of one name with several times are left to the tests of merging.
        if (kind !== KIND_HASH) there.write(change, 2);
        if (random.chance(0.3)) here.take(there.rows);
        if (random.chance(0.3)) there.take(here.rows);
        if (random.chance(0.3)) continue;
        here.layOn(kept);
        assert.deepEqual(kept.pairs(), here.open().pairs());
        if (kind !== KIND_HASH) assert.deepEqual(scoresOf(kept), scoresOf(here.open()));
      }
    });
  }

  test('fetches the row of a part twice at most for all its values', () => {
    const rows = Rows.filled(KIND_LIST);
    const kept = rows.open();
    let fetched = 0;
    kept.readParts((element) => {
      fetched++;
      return rows.rows.get(rowKey + element);
    });
    assert.deepEqual(kept.pairs(), rows.open().pairs());
    assert.ok(fetched > 0 && fetched <= 2 * rows.rows.size, `${fetched} times for ${rows.rows.size} rows`);
  });

  test('looks at no field that expires before its time', (context) => {
    const rows = Rows.filled(KIND_HASH);
    rows.write((collection) => {
      for (let i = 0; i < nameCount; i++) collection.set(`n${i}`, bytesOf(i), 10_000 + i);
    });
    const kept = rows.open();
    const { mock } = context.mock.method(Layout.prototype, 'valueOf');
    kept.expire(9999);
    assert.deepEqual([kept.size, mock.callCount()], [nameCount, 0]);
    kept.expire(10_002);
    assert.deepEqual([kept.size, mock.callCount()], [nameCount - 3, 3]);
  });

  test('looks for no value in its orders but those that changed', (context) => {
    for (const kind of [KIND_SORTED_SET, KIND_HASH, KIND_SET, KIND_LIST]) {
      const rows = Rows.filled(kind);
      const kept = rows.open();
      rows.write((collection) => collection.set('n7', bytesOf(1000)));
      const { mock } = context.mock.method(EntryIndex.prototype, 'spotOf');
      rows.layOn(kept);
      assert.ok(mock.callCount() <= 4, `${mock.callCount()} looks`);
      mock.restore();
    }
  });

  test('is written without a look for the other values of a part', (context) => {
    const rows = Rows.filled(KIND_SORTED_SET);
    const kept = rows.open();
    const { mock } = context.mock.method(EntryIndex.prototype, 'spotOf');
    rows.write((collection) => collection.set('n7', bytesOf(1000)), 1, kept);
    assert.ok(mock.callCount() <= 4, `${mock.callCount()} looks`);
  });

  test('is given up if a part is only half shown, since another one cannot be read', () => {
    const here = Rows.filled(KIND_SORTED_SET);
    const there = new Rows(here.rows);
    // So many that each side makes parts of its own for them.
    const addMany = (collection: Collection): void => {
      for (let i = 0; i < nameCount; i++) collection.set(`twice${i}`, bytesOf(i));
    };
    here.write(addMany);
    there.write(addMany, 2);
    const kept = here.open();
    here.take(there.rows);
    kept.readParts(() => {
      throw new CodedError('corrupt', 'none', 'a row is damaged');
    });
    assert.throws(() => here.layOn(kept), /damaged/);
    assert.equal(kept.isLost, true);
  });
});
