/** A collection that is changed as bytes shows the same values, and writes the same rows, as one that is decoded. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { byteString, bytesOf } from '../../src/base/bytes.ts';
import { Prng } from '../../src/base/prng.ts';
import { withHorizon } from '../../src/causality/version-set.ts';
import { Collection, type Prune } from '../../src/rows/collection.ts';
import { rowKeyOf } from '../../src/rows/key.ts';
import { mergeRows } from '../../src/rows/merge.ts';
import { KIND_HASH, KIND_LIST, KIND_STREAM } from '../../src/rows/names.ts';
import { encodeRow, encodeTimestamp, type Row, TIMESTAMP_NONE } from '../../src/rows/row.ts';
import { LazyVersions, lazyVersionsOfRow, type RowVersions, versionsOfRow } from '../../src/rows/siblings.ts';
import { ALL_VISIBLE, Visibility } from '../../src/rows/visibility.ts';
import { textBody } from '../support/pumped-values.ts';

const rowKey = rowKeyOf('h');
const names = ['', 'a', 'a\0', 'ab', 'b', 't', '\xff', 'ba', 'c', 'd'.repeat(70)];
const limits = { headBytes: 600, partBytes: 300, standbyBytes: 1000 };

/** Records whether anything has needed the decoded values. */
class WatchedVersions extends LazyVersions {
  isDecoded = false;

  override get siblings(): RowVersions['siblings'] {
    this.isDecoded = true;
    return super.siblings;
  }
}

function shown(collection: Collection): unknown {
  const { kind, size, bytes, expireAt, mayHaveExpiringValues } = collection;
  const values = collection.names().map((name) => {
    const { value, expireAt: own, origin } = collection.get(name)!;
    return [name, byteString(value), own, origin?.time, origin?.logical];
  });
  return { kind, size, bytes, expireAt, mayHaveExpiringValues, values };
}

/** Makes the changes that the seed determines. */
function change(collection: Collection, seed: number, time: number): void {
  const prng = new Prng(seed);
  if ((!collection.isCollection && collection.kind !== 0) || collection.isClosed || prng.chance(0.02))
    collection.clear();
  // The names of a stream sort after the expiry marker, and those of the other two before it.
  collection.kindNew = prng.pick([KIND_HASH, KIND_LIST, KIND_STREAM]);
  collection.maySplit = prng.chance(0.3);
  collection.mayReaffirm = true;
  for (let left = 1 + prng.below(4); left > 0; left--) {
    const savepoint = collection.changes;
    const name = prng.pick(names);
    const existing = collection.get(name);
    if (prng.chance(0.2)) collection.delete(name);
    else if (prng.chance(0.1)) collection.reaffirm(name);
    else if (existing !== undefined && prng.chance(0.25))
      collection.setExpiry(name, prng.pick([0, time + 30]));
    else collection.set(name, bytesOf(`${time}`.repeat(prng.below(8))), prng.chance(0.1) ? time + 20 : 0);
    if (prng.chance(0.1)) collection.rollBack(savepoint);
  }
  if (collection.isCollection && prng.chance(0.1))
    collection.expireAt = prng.pick([0, time + 3, time + 1000]);
}

test('splicing a row equals decoding it, through expiry, flushes, merges, new writers and pruning', () => {
  const prng = new Prng(20_261_229);
  const paths = { spliced: 0, withNewActor: 0, withExpiry: 0, decoded: 0 };
  for (let run = 0; run < 500; run++) {
    const rows: (Row | undefined)[] = [undefined, undefined];
    for (let time = 1; time <= 30; time++) {
      const at = prng.below(2);
      const event = { time, logical: prng.below(3), actor: 1 + at + 2 * prng.below(4), counter: 2 * time };
      const wall = time - prng.below(3);
      const flush = { time: 1 + prng.below(time), logical: 0, actor: 0, counter: 0 };
      const flushedUpTo = prng.chance(0.05) ? encodeTimestamp(flush) : TIMESTAMP_NONE;
      const prune: Prune = (_, set) => (set.vector.length > 5 ? withHorizon(set, time - 4) : set);
      const seed = prng.u32();
      const isWrittenTwice = prng.chance(0.1);
      const write = (set: RowVersions) => {
        const collection = new Collection(set, new Visibility(wall, flushedUpTo), limits);
        change(collection, seed, time);
        const before = shown(collection);
        const written = collection.rowsOfChange(rowKey, set, set, event, prune);
        if (collection.hasParts || !isWrittenTwice) return { before, written };
        const after = shown(collection);
        change(collection, seed + 1, time);
        const next = versionsOfRow(written.get(rowKey));
        const again = collection.rowsOfChange(rowKey, next, next, { ...event, counter: 2 * time + 1 }, prune);
        return { before, written, after, again };
      };
      const lazy = lazyVersionsOfRow(rows[at]);
      const watched = lazy instanceof LazyVersions ? new WatchedVersions(lazy.row) : undefined;
      const actual = write(watched ?? lazy);
      assert.deepEqual(actual, write(versionsOfRow(rows[at])), `run ${run}, time ${time}`);
      let row = actual.written.get(rowKey)!;
      if (watched?.isDecoded === false) {
        paths.spliced++;
        if (!watched.vector.some(({ actor }) => actor === event.actor)) paths.withNewActor++;
        if (versionsOfRow(row).siblings.some(({ name }) => name === 't')) paths.withExpiry++;
      } else paths.decoded++;
      const other = rows[1 - at];
      if (other !== undefined && prng.chance(0.1)) row = mergeRows(rowKey, row, other);
      rows[at] = prng.chance(0.01) ? encodeRow(rowKey, textBody('plain'), event) : row;
    }
  }
  assert.ok(
    Object.values(paths).every((count) => count > 500),
    JSON.stringify(paths),
  );
});

test('splicing the head row of a large collection equals decoding it', () => {
  const prng = new Prng(20_270_108);
  const paths = { spliced: 0, withValues: 0, withExpiry: 0, withNewActor: 0, decoded: 0 };
  for (let run = 0; run < 150; run++) {
    const kind = prng.pick([KIND_HASH, KIND_LIST, KIND_STREAM]);
    const writers = [false, true].map((isLazy) => {
      const rows = new Map<string, Row>();
      const collection = new Collection(versionsOfRow(undefined), ALL_VISIBLE, limits);
      return { isLazy, rows, collection: Object.assign(collection, { kindNew: kind, maySplit: true }) };
    });
    for (let time = 1; time <= 80; time++) {
      const event = { time, logical: 0, actor: 1 + prng.below(2 + (time >> 4)), counter: time };
      const prune: Prune = (_, set) => (set.vector.length > 5 ? withHorizon(set, time - 4) : set);
      const seed = prng.u32();
      const [decoded, lazy] = writers.map(({ isLazy, rows, collection }) => {
        const random = new Prng(seed);
        if (random.chance(0.01)) collection.clear();
        collection.readParts((element) => rows.get(rowKey + element));
        for (let left = random.below(2); left > 0; left--) collection.delete(`n${random.below(40)}`);
        collection.set(
          `n${random.below(40)}`,
          bytesOf('v'.repeat(random.below(60))),
          random.chance(0.003) ? 500 : 0,
        );
        if (random.chance(0.03)) collection.expireAt = random.pick([0, 1000]);
        const before = rows.get(rowKey);
        const watched = isLazy && before !== undefined ? new WatchedVersions(before) : undefined;
        const seen = watched ?? versionsOfRow(before);
        const written = collection.rowsOfChange(rowKey, seen, seen, event, prune);
        for (const [key, row] of written) rows.set(key, row);
        return { written, watched, shown: shown(collection) };
      });
      assert.deepEqual(
        [lazy!.written, lazy!.shown],
        [decoded!.written, decoded!.shown],
        `run ${run}, time ${time}`,
      );
      const { watched, written } = lazy!;
      if (watched === undefined || written.size === 1) continue;
      if (watched.isDecoded) {
        paths.decoded++;
        continue;
      }
      const kept = versionsOfRow(written.get(rowKey)).siblings.map(({ name }) => name!);
      paths.spliced++;
      if (kept.some((name) => name[1] === 'n')) paths.withValues++;
      if (kept.includes('t')) paths.withExpiry++;
      if (!watched.vector.some(({ actor }) => actor === event.actor)) paths.withNewActor++;
    }
  }
  assert.ok(
    Object.values(paths).every((count) => count > 200),
    JSON.stringify(paths),
  );
});
