/**
 * A cached large collection that receives the writes of other replicas. It equals a freshly read one, and an update
 * costs time only for the elements that changed.
 */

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
import type { Row } from '../../src/rows/row.ts';
import { versionsOfRow } from '../../src/rows/siblings.ts';
import { Visibility } from '../../src/rows/visibility.ts';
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
    const collection = new Collection(head, new Visibility(this.wall));
    collection.maySplit = true;
    return openFrom(collection, head, rowKey, this.rows, this.wall);
  }

  write(change: (collection: Collection) => void, actor = 1, collection = this.open()): void {
    change(collection);
    const head = versionsOfRow(this.rows.get(rowKey));
    const event = { time: ++writes, logical: 0, actor, counter: writes };
    this.merge(collection.rowsOfChange(rowKey, head, head, event));
  }

  merge(rows: ReadonlyMap<RowKey, Row>): void {
    for (const [key, row] of rows) this.rows.set(key, mergeRows(key, this.rows.get(key) ?? row, row));
  }

  applyTo(cached: Collection): void {
    const isAlive = isAliveInPart(versionsOfRow(this.rows.get(rowKey)), new Visibility(this.wall));
    for (const [key, row] of this.rows)
      if (key !== rowKey) cached.loadPart(key.slice(rowKey.length), row, isAlive);
    cached.expire(this.wall);
  }
}

function scoresOf({ byScore }: Collection): [string, number][] {
  return byScore.slice().map((entry) => [entry.name, scoreOfEntry(entry)]);
}

describe('a cached collection', () => {
  for (const kind of [KIND_SORTED_SET, KIND_HASH]) {
    test(`equals a freshly read one after writes: ${kind === KIND_HASH ? 'fields that expire' : 'scores'}`, () => {
      const random = new Prng(kind);
      const local = Rows.filled(kind);
      const remote = new Rows(local.rows);
      const cached = local.open();
      const change = (collection: Collection): void => {
        for (let left = random.between(1, 4); left > 0; left--) {
          const name = `n${random.below(30) * 15}`;
          const expireAt = kind === KIND_HASH && random.chance(0.3) ? local.wall + random.between(1, 9) : 0;
          if (random.chance(0.2)) collection.delete(name);
          else collection.set(name, bytesOf(random.pick([0, -0, 1, 2, 500])), expireAt);
        }
      };
      for (let step = 0; step < 300; step++) {
        remote.wall = ++local.wall;
        local.write(change);
        // Concurrent writes of a field with different expiries are covered by the tests of merging.
        if (kind !== KIND_HASH) remote.write(change, 2);
        if (random.chance(0.3)) local.merge(remote.rows);
        if (random.chance(0.3)) remote.merge(local.rows);
        if (random.chance(0.3)) continue;
        local.applyTo(cached);
        assert.deepEqual(cached.pairs(), local.open().pairs());
        if (kind !== KIND_HASH) assert.deepEqual(scoresOf(cached), scoresOf(local.open()));
      }
    });
  }

  test('fetches each part row at most twice to read all values', () => {
    const rows = Rows.filled(KIND_LIST);
    const cached = rows.open();
    let fetched = 0;
    cached.readParts((element) => {
      fetched++;
      return rows.rows.get(rowKey + element);
    });
    assert.deepEqual(cached.pairs(), rows.open().pairs());
    assert.ok(fetched > 0 && fetched <= 2 * rows.rows.size, `${fetched} times for ${rows.rows.size} rows`);
  });

  test('reads no field with an expiry before that expiry is due', (context) => {
    const rows = Rows.filled(KIND_HASH);
    rows.write((collection) => {
      for (let i = 0; i < nameCount; i++) collection.set(`n${i}`, bytesOf(i), 10_000 + i);
    });
    const cached = rows.open();
    const { mock } = context.mock.method(Layout.prototype, 'valueOf');
    cached.expire(9999);
    assert.deepEqual([cached.size, mock.callCount()], [nameCount, 0]);
    cached.expire(10_002);
    assert.deepEqual([cached.size, mock.callCount()], [nameCount - 3, 3]);
  });

  test('searches its indexes only for the values that changed', (context) => {
    for (const kind of [KIND_SORTED_SET, KIND_HASH, KIND_SET, KIND_LIST]) {
      const rows = Rows.filled(kind);
      const cached = rows.open();
      rows.write((collection) => collection.set('n7', bytesOf(1000)));
      const { mock } = context.mock.method(EntryIndex.prototype, 'spotOf');
      rows.applyTo(cached);
      assert.ok(mock.callCount() <= 4, `${mock.callCount()} searches`);
      mock.restore();
    }
  });

  test('is written without searching for the other values of the part', (context) => {
    const rows = Rows.filled(KIND_SORTED_SET);
    const cached = rows.open();
    const { mock } = context.mock.method(EntryIndex.prototype, 'spotOf');
    rows.write((collection) => collection.set('n7', bytesOf(1000)), 1, cached);
    assert.ok(mock.callCount() <= 4, `${mock.callCount()} searches`);
  });

  test('is invalidated if a part is only half applied because another part is unreadable', () => {
    const local = Rows.filled(KIND_SORTED_SET);
    const remote = new Rows(local.rows);
    // Enough elements that each replica creates parts of its own.
    const addMany = (collection: Collection): void => {
      for (let i = 0; i < nameCount; i++) collection.set(`twice${i}`, bytesOf(i));
    };
    local.write(addMany);
    remote.write(addMany, 2);
    const cached = local.open();
    local.merge(remote.rows);
    cached.readParts(() => {
      throw new CodedError('corrupt', 'none', 'a row is damaged');
    });
    assert.throws(() => local.applyTo(cached), /damaged/);
    assert.equal(cached.isLost, true);
  });
});
