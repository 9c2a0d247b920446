/** The order of a memtable's rows, which it maintains while a slot grows. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import * as fc from 'fast-check';
import { bytesOf } from '../../../src/base/bytes.ts';
import { PackedKey } from '../../../src/base/packed-key.ts';
import { Prng } from '../../../src/base/prng.ts';
import { Memtable, type OrderedMemtable } from '../../../src/engine/memtable.ts';
import { mergeRowsInto } from '../../../src/engine/ordered-keys.ts';

function keysOf(table: OrderedMemtable): string[] {
  const keys: string[] = [];
  for (const cursor = table.cursor(''); cursor.key !== undefined; cursor.next()) keys.push(cursor.key);
  return keys;
}

it('merging rows into a list equals sorting both', async () => {
  const ascending = (rows: number[]): number[] => rows.toSorted((a, b) => a - b);
  await fc.assert(
    fc.property(fc.uniqueArray(fc.nat(50)), fc.nat(12), (all, count) => {
      const rows = ascending(all.slice(count));
      mergeRowsInto(rows, ascending(all.slice(0, count)), (a, b) => a < b);
      assert.deepEqual(rows, ascending(all));
    }),
    { numRuns: 1000, seed: 1 },
  );
});

it('a memtable and its copies list their own keys in order, whenever they are scanned', () => {
  const random = new Prng(1);
  const table = new Memtable(1, new PackedKey(1, 2));
  const keys = new Set<string>();
  const copies: [OrderedMemtable, string[]][] = [];
  for (let count = 0; count < 12_000; count++) {
    const key = `${['aa', 'aa', 'ab', 'zz'][random.below(4)]}${random.below(8000)}`;
    table.put(key, { bytes: bytesOf(key), base: 0 }, key.length, 0);
    keys.add(key);
    if (random.below(1000) === 0) copies.push([table.copy(), [...keys].sort()]);
    if (random.below(2000) === 0) assert.deepEqual(keysOf(table), [...keys].sort());
  }
  assert.ok(copies.length > 5);
  for (const [copy, expected] of copies) assert.deepEqual(keysOf(copy), expected);
});

it('neither a write nor the first scan of a large slot compares most of its keys', () => {
  const random = new Prng(2);
  const table = new Memtable(1, new PackedKey(1, 2));
  let comparisons = 0;
  const countingReads: ProxyHandler<Uint8Array> = {
    get: (bytes, at) => {
      // A comparison reads the second byte of two keys.
      if (at === '1') comparisons += 0.5;
      return at === 'subarray' ? bytes.subarray.bind(bytes) : Reflect.get(bytes, at);
    },
  };
  const comparisonsOf = (work: () => void): number => {
    comparisons = 0;
    work();
    return comparisons;
  };
  const size = 40_000;
  let inWriteMax = 0;
  for (let count = 0; count < size; count++) {
    const key = `aa${random.below(2 ** 30)}`;
    const buffer = { bytes: new Proxy(bytesOf(key), countingReads), base: 0 };
    inWriteMax = Math.max(
      inWriteMax,
      comparisonsOf(() => table.put(key, buffer, key.length, 0)),
    );
  }
  const prefix = table.prefixOf(0);
  const inScans = [table.copy() as Memtable, table].map((each) => comparisonsOf(() => each.rowsOf(prefix)));
  // Sorting at once takes 14 comparisons per key.
  assert.ok(
    inWriteMax > 0 && Math.max(inWriteMax, ...inScans) < 1.5 * size,
    `${inWriteMax} in a write, ${inScans} in scans`,
  );
});
