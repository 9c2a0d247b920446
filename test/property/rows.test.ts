/**
 * The laws of merging rows, on which replication rests, and the formats of rows and row keys. Faulty merges show that
 * the laws can fail.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import * as fc from 'fast-check';
import { type ByteString, byteString, bytesOf, compareBytes, writeU32 } from '../../src/base/bytes.ts';
import { crc32Text } from '../../src/base/crc32.ts';
import { slotOf } from '../../src/ring/slots.ts';
import {
  isRowKey,
  META_PREFIX,
  type RowKey,
  rowKeyElement,
  rowKeyOf,
  rowKeySlot,
  rowKeyUserKey,
  slotStart,
} from '../../src/rows/key.ts';
import { mergeRows } from '../../src/rows/merge.ts';
import {
  compareRowTimestamp,
  compareRowTimestamps,
  compareTimestamps,
  encodeRow,
  encodeTimestamp,
  isRowIntact,
  isRowLive,
  KIND_STRING,
  KIND_TOMBSTONE,
  liveBody,
  ROW_HEADER_BYTES,
  type Row,
  type RowBody,
  rowActor,
  rowCounter,
  rowExpireAt,
  rowKind,
  rowLogical,
  rowTime,
  rowTimestamp,
  rowValue,
  TIMESTAMP_NONE,
  type TimestampParts,
  timestampLogical,
  timestampTime,
} from '../../src/rows/row.ts';

const u48Max = 2 ** 48 - 1;

/** Generates records with a prototype, as the code under test creates them. */
function record<T>(model: { [K in keyof T]: fc.Arbitrary<T[K]> }): fc.Arbitrary<T> {
  return fc.record<T>(model, { noNullPrototype: true }) as fc.Arbitrary<T>;
}

const u48: fc.Arbitrary<number> = fc.oneof(
  fc.constantFrom(0, 1, 255, 256, 2 ** 31, 2 ** 32 - 1, 2 ** 32, u48Max),
  fc.maxSafeNat().map((value) => value % (u48Max + 1)),
);
const anyTimestamp: fc.Arbitrary<TimestampParts> = record({
  time: u48,
  logical: fc.nat(0xffff),
  actor: u48,
  counter: u48,
});
/** Timestamps that differ in only one or two fields. */
const closeTimestamp: fc.Arbitrary<TimestampParts> = record({
  time: fc.nat(1),
  logical: fc.nat(1),
  actor: fc.nat(1),
  counter: fc.nat(1),
});
/** So few timestamps that a quarter of all pairs are equal. */
const fewTimestamps: fc.Arbitrary<TimestampParts> = fc.constantFrom(
  { time: 1, logical: 0, actor: 1, counter: 1 },
  { time: 1, logical: 0, actor: 2, counter: 1 },
  { time: 1, logical: 1, actor: 1, counter: 2 },
  { time: 2, logical: 0, actor: 1, counter: 3 },
);
const anyBody: fc.Arbitrary<RowBody> = record({
  kind: fc.constantFrom(KIND_TOMBSTONE, KIND_STRING),
  // Short and long values are checksummed differently, so both must occur.
  value: fc.uint8Array({ maxLength: 150, size: 'max' }),
  expireAt: fc.oneof(fc.constant(0), u48),
});
const closeBody: fc.Arbitrary<RowBody> = record({
  kind: fc.constantFrom(KIND_TOMBSTONE, KIND_STRING),
  value: fc.uint8Array({ maxLength: 2, max: 1 }),
  expireAt: fc.nat(1),
});
/** Keys with many 0, 1 and 0xff bytes, which exercise escaping. */
const anyKey: fc.Arbitrary<ByteString> = fc
  .array(fc.oneof(fc.constantFrom(0, 1, 2, 0xff, 0x7b, 0x7d), fc.nat(255)), { maxLength: 12 })
  .map((bytes) => byteString(Uint8Array.from(bytes)));

const mergeKey = rowKeyOf('k');
const merged: Merge = (a, b) => mergeRows(mergeKey, a, b);

const anyRow: fc.Arbitrary<Row> = fc
  .oneof(
    { weight: 3, arbitrary: fc.tuple(closeBody, fewTimestamps) },
    { weight: 1, arbitrary: fc.tuple(anyBody, anyTimestamp) },
  )
  .map(([body, timestamp]) => encodeRow(mergeKey, body, timestamp));

type Merge = (a: Row, b: Row) => Row;

/** The three laws of a join, and that a merge returns the input with the greater timestamp. */
const laws: Readonly<Record<string, (merge: Merge) => Promise<void>>> = {
  commutative: (merge) =>
    fc.assert(fc.property(anyRow, anyRow, (a, b) => assert.deepEqual(merge(a, b), merge(b, a)))),
  associative: (merge) =>
    fc.assert(
      fc.property(anyRow, anyRow, anyRow, (a, b, c) =>
        assert.deepEqual(merge(a, merge(b, c)), merge(merge(a, b), c)),
      ),
    ),
  idempotent: (merge) =>
    fc.assert(
      fc.property(anyRow, anyRow, (a, b) => {
        assert.deepEqual(merge(a, a), a);
        const merged = merge(a, b);
        assert.deepEqual(merge(merged, a), merged);
        assert.deepEqual(merge(merged, b), merged);
      }),
    ),
  'last-write-wins': (merge) =>
    fc.assert(
      fc.property(anyRow, anyRow, (a, b) => {
        const merged = merge(a, b);
        assert.ok(merged === a || merged === b);
        assert.ok(compareRowTimestamps(merged, a) >= 0 && compareRowTimestamps(merged, b) >= 0);
      }),
    ),
};

/** Returns the names of the laws that a merge breaks. */
async function lawsBroken(merge: Merge): Promise<string[]> {
  const outcomes = await Promise.allSettled(Object.values(laws).map((law) => law(merge)));
  return Object.keys(laws).filter((_, at) => outcomes[at]!.status === 'rejected');
}

describe('merge', () => {
  for (const [name, law] of Object.entries(laws)) test(`is ${name}`, () => law(merged));

  test('gives all replicas the same row, whatever the order and repetition of messages', async () => {
    await fc.assert(
      fc.property(
        fc.array(anyRow, { minLength: 1, maxLength: 8 }).chain((rows) =>
          fc.tuple(
            fc.constant(rows),
            fc.array(fc.nat(rows.length - 1), { maxLength: 20 }).map((extra) => [...rows.keys(), ...extra]),
            fc.shuffledSubarray([...rows.keys()], { minLength: rows.length }),
          ),
        ),
        ([rows, withRepeats, shuffled]) => {
          const fold = (order: readonly number[]): Row =>
            order.map((i) => rows[i]!).reduce((a, b) => merged(a, b));
          assert.deepEqual(fold(withRepeats), fold([...rows.keys()]));
          assert.deepEqual(fold(shuffled), fold([...rows.keys()]));
        },
      ),
    );
  });

  test('is distinguished by the laws from six faulty merges', async () => {
    assert.deepEqual(await lawsBroken(merged), []);
    const byTimeAlone: Merge = (a, b) => (rowTime(a) >= rowTime(b) ? a : b);
    const brokenMerges: Readonly<Record<string, Merge>> = {
      'last arrival wins': (_, b) => b,
      'first arrival wins': (a) => a,
      'equal timestamps: the first wins': (a, b) => (compareRowTimestamps(a, b) >= 0 ? a : b),
      'only the time counts': byTimeAlone,
      'the larger value wins': (a, b) => (a.length >= b.length ? a : b),
      'tombstones lose': (a, b) => {
        if (rowKind(a) !== rowKind(b)) return rowKind(a) === KIND_TOMBSTONE ? b : a;
        return merged(a, b);
      },
    };
    for (const [name, merge] of Object.entries(brokenMerges))
      assert.notDeepEqual(await lawsBroken(merge), [], name);
    assert.ok((await lawsBroken(brokenMerges['last arrival wins']!)).includes('commutative'));
    assert.ok((await lawsBroken(brokenMerges['equal timestamps: the first wins']!)).includes('commutative'));
    assert.deepEqual(await lawsBroken(brokenMerges['tombstones lose']!), ['last-write-wins']);
  });
});

describe('a row', () => {
  test('decodes to the fields that were encoded', async () => {
    await fc.assert(
      fc.property(anyKey, anyBody, anyTimestamp, fc.nat(7), (key, body, timestamp, offset) => {
        const encoded = encodeRow(rowKeyOf(key), body, timestamp);
        // A row read from a frame or from disk is a view into something larger.
        const around = new Uint8Array(encoded.length + offset + 3).fill(0xaa);
        around.set(encoded, offset);
        const row = around.subarray(offset, offset + encoded.length);
        assert.ok(isRowIntact(rowKeyOf(key), row));
        assert.equal(row.length, ROW_HEADER_BYTES + body.value.length);
        assert.deepEqual({ kind: rowKind(row), value: rowValue(row), expireAt: rowExpireAt(row) }, body);
        assert.deepEqual(
          { time: rowTime(row), logical: rowLogical(row), actor: rowActor(row), counter: rowCounter(row) },
          timestamp,
        );
        assert.deepEqual(rowTimestamp(row), encodeTimestamp(timestamp));
        assert.equal(timestampTime(rowTimestamp(row)), timestamp.time);
        assert.equal(timestampLogical(rowTimestamp(row)), timestamp.logical);
      }),
    );
  });

  test('copies its value, so the caller may change the original', () => {
    const value = Uint8Array.of(1, 2, 3);
    const row = encodeRow(mergeKey, { kind: KIND_STRING, value, expireAt: 0 }, timestampOf(1));
    value[0] = 9;
    assert.deepEqual(rowValue(row), Uint8Array.of(1, 2, 3));
  });

  test('fails its checksum after any bit flip or truncation, and under any other key', () => {
    for (const length of [0, 1, 63, 64, 65, 300]) {
      const value = Uint8Array.from({ length }, (_, i) => (i * 37) & 0xff);
      const row = encodeRow(mergeKey, { kind: KIND_STRING, value, expireAt: 12345 }, timestampOf(77));
      assert.ok(isRowIntact(mergeKey, row));
      for (let bit = 0; bit < row.length * 8; bit++) {
        const damaged = row.slice();
        damaged[bit >> 3]! ^= 1 << (bit & 7);
        assert.ok(!isRowIntact(mergeKey, damaged), `bit ${bit} of a row with a value of ${length} bytes`);
      }
      for (let end = 0; end < row.length; end++) {
        assert.ok(!isRowIntact(mergeKey, row.subarray(0, end)), `truncated to ${end} of ${row.length} bytes`);
      }
      const keyBytes = bytesOf(mergeKey);
      for (let bit = 0; bit < keyBytes.length * 8; bit++) {
        const other = keyBytes.slice();
        other[bit >> 3]! ^= 1 << (bit & 7);
        assert.ok(!isRowIntact(byteString(other), row), `the row of another key, bit ${bit}`);
      }
    }
  });

  test('is rejected if it has another format version, even with a valid checksum', () => {
    const row = encodeRow(mergeKey, { kind: KIND_STRING, value: bytesOf('v'), expireAt: 0 }, timestampOf(1));
    const setChecksum = (): void => {
      const covered = `${mergeKey}${byteString(row, 0, 28)}${byteString(row, ROW_HEADER_BYTES)}`;
      writeU32(row, 28, crc32Text(covered));
    };
    setChecksum();
    assert.ok(isRowIntact(mergeKey, row), 'the checksum covers the row key, the header and the value');
    row[0] = 2;
    setChecksum();
    assert.equal(isRowIntact(mergeKey, row), false);
  });

  test('is rejected without an exception if it consists of random bytes', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 80 }), (bytes) => {
        assert.equal(isRowIntact(mergeKey, bytes), false);
      }),
    );
  });

  test('is live until its expiry, unless it is a tombstone', async () => {
    await fc.assert(
      fc.property(anyBody, u48, (body, wall) => {
        const row = encodeRow(mergeKey, body, timestampOf(1));
        const live = body.kind !== KIND_TOMBSTONE && (body.expireAt === 0 || wall < body.expireAt);
        assert.equal(isRowLive(row, wall), live);
        assert.deepEqual(liveBody(row, wall), live ? body : undefined);
      }),
    );
    const row = encodeRow(
      mergeKey,
      { kind: KIND_STRING, value: new Uint8Array(0), expireAt: 100 },
      timestampOf(1),
    );
    assert.deepEqual(
      [99, 100, 101].map((wall) => isRowLive(row, wall)),
      [true, false, false],
    );
    assert.equal(isRowLive(undefined, 0), false);
    assert.equal(liveBody(undefined, 0), undefined);
  });
});

describe('a timestamp', () => {
  const numeric = (a: TimestampParts, b: TimestampParts): number =>
    a.time - b.time || a.logical - b.logical || a.actor - b.actor || a.counter - b.counter;

  test('sorts bytewise in its numeric order', async () => {
    const either = fc.oneof(closeTimestamp, anyTimestamp);
    await fc.assert(
      fc.property(either, either, anyBody, anyBody, (a, b, bodyA, bodyB) => {
        const expected = Math.sign(numeric(a, b));
        const [rowA, rowB] = [encodeRow(mergeKey, bodyA, a), encodeRow(mergeKey, bodyB, b)];
        assert.equal(Math.sign(compareTimestamps(encodeTimestamp(a), encodeTimestamp(b))), expected);
        assert.equal(Math.sign(compareBytes(encodeTimestamp(a), encodeTimestamp(b))), expected);
        assert.equal(Math.sign(compareRowTimestamp(rowA, encodeTimestamp(b))), expected);
        assert.equal(Math.sign(compareRowTimestamps(rowA, rowB)), expected);
      }),
    );
  });

  test('is never below TIMESTAMP_NONE', async () => {
    await fc.assert(
      fc.property(anyTimestamp, (timestamp) => {
        const bytes = encodeTimestamp(timestamp);
        const zero = bytes.every((byte) => byte === 0);
        assert.equal(Math.sign(compareTimestamps(TIMESTAMP_NONE, bytes)), zero ? 0 : -1);
      }),
    );
  });
});

describe('a row key', () => {
  test('decodes to its slot, key and element', async () => {
    await fc.assert(
      fc.property(anyKey, anyKey, (key, element) => {
        const head = rowKeyOf(key);
        const rowKey = elementRowKeyOf(key, element);
        for (const each of [head, rowKey]) {
          assert.equal(rowKeySlot(each), slotOf(key));
          assert.equal(rowKeyUserKey(each), key);
          assert.ok(isRowKey(each));
        }
        assert.equal(rowKeyElement(head), '');
        assert.equal(rowKeyElement(rowKey), element);
      }),
    );
  });

  test('sorts by slot, key and element, even with zero bytes', async () => {
    // A hash tag keeps the keys in one slot, so that the keys decide the order.
    const tagged = anyKey.map((key) => `{t}${key}`);
    const order = (a: ByteString, b: ByteString): number => (a < b ? -1 : a > b ? 1 : 0);
    await fc.assert(
      fc.property(fc.oneof(tagged, anyKey), anyKey, fc.oneof(tagged, anyKey), anyKey, (a, x, b, y) => {
        const expected = slotOf(a) - slotOf(b) || order(a, b) || order(x, y);
        assert.equal(order(elementRowKeyOf(a, x), elementRowKeyOf(b, y)), Math.sign(expected));
      }),
      { numRuns: 2000 },
    );
  });

  test('sorts within the range of its slot, and before the metadata of the node', async () => {
    await fc.assert(
      fc.property(anyKey, anyKey, (key, element) => {
        const rowKey = elementRowKeyOf(key, element);
        assert.ok(slotStart(slotOf(key)) < rowKey && rowKey < slotStart(slotOf(key) + 1));
        assert.ok(rowKey < META_PREFIX);
      }),
    );
    assert.ok(slotStart(16_384) <= META_PREFIX);
  });

  test('is rejected if no key encodes to it', async () => {
    const refused: RowKey[] = [
      '',
      '\0\0',
      '\0\0a',
      '\0\0a\0',
      '\0\0a\0\x01',
      '\0\0a\0\x02\0\0',
      '\0\0\0\xff\0\0',
      '\x40\0a\0\0',
      '\xff\xffa\0\0',
    ];
    for (const text of refused) assert.equal(isRowKey(text), false, JSON.stringify(text));
    await fc.assert(
      fc.property(anyKey, anyKey, (slotBytes, rest) => {
        const text = `${slotBytes.slice(0, 2)}${rest}`;
        if (!isRowKey(text)) return;
        const key = rowKeyUserKey(text);
        const expected = elementRowKeyOf(key, rowKeyElement(text)).slice(2);
        assert.equal(text.slice(2), expected, 'each key has exactly one encoding');
      }),
      { numRuns: 2000 },
    );
  });
});

function timestampOf(time: number): TimestampParts {
  return { time, logical: 1, actor: 2, counter: 3 };
}

function elementRowKeyOf(key: string, element: string): string {
  return rowKeyOf(key) + element;
}
