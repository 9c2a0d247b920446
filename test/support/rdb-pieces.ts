/** Parses RDB files in tests, and decodes their pieces so that they can be compared with a whole value. */

import assert from 'node:assert/strict';
import { byteString } from '../../src/base/bytes.ts';
import { emptySet } from '../../src/causality/version-set.ts';
import { RdbParser, type RdbParserOptions } from '../../src/rdb/file-parser.ts';
import type { KeyPiece, RdbItem, ValuePiece } from '../../src/rdb/items.ts';
import { listpackValues } from '../../src/rdb/listpack.ts';
import { openDump, RdbError, RdbReader } from '../../src/rdb/rdb.ts';
import { scanPieces } from '../../src/rdb/split-value.ts';
import { PIECE_BYTES } from '../../src/rdb/value-scanner.ts';
import { readValue } from '../../src/rdb/values.ts';
import { Collection } from '../../src/rows/collection.ts';
import { KIND_LIST } from '../../src/rows/names.ts';
import { Visibility } from '../../src/rows/visibility.ts';

/** Parses a whole file. Each chunk is overwritten after use. @param chunkBytes returns the size of the next chunk */
export function parseRdb(
  file: Uint8Array,
  chunkBytes = (): number => 65_536,
  options?: RdbParserOptions,
): RdbItem[] {
  const parser = new RdbParser(options);
  const items: RdbItem[] = [];
  for (let at = 0; at < file.length;) {
    const chunk = new Uint8Array(file.subarray(at, at + chunkBytes()));
    for (const item of parser.push(chunk)) items.push(item);
    at += chunk.length;
    chunk.fill(0xee);
  }
  parser.end();
  return items;
}

/** Groups the pieces by key, and checks their order. */
export function piecesByKey(items: readonly RdbItem[]): Map<string, KeyPiece[]> {
  const keys = Map.groupBy(
    items.filter((item) => item.type === 'key'),
    ({ key }) => key,
  );
  for (const [key, pieces] of keys) {
    const expected = pieces.map((_, at) => [at, at === pieces.length - 1]);
    assert.deepEqual(
      pieces.map(({ index, isLast }) => [index, isLast]),
      expected,
      key,
    );
  }
  return keys;
}

/** Decodes a value as RESTORE does. */
function decoded(version: number, payload: Uint8Array): Collection | Uint8Array {
  const reader = new RdbReader(payload, Number.POSITIVE_INFINITY);
  const collection = new Collection(emptySet(), new Visibility(1000));
  let logical = 0;
  collection.mark = () => ({ time: 1000, logical: logical++, actor: 1 });
  const text = readValue(version, reader, (kind) => {
    collection.kindNew = kind;
    return collection;
  });
  assert.ok(reader.isAtEnd);
  return text ?? collection;
}

const streamTypes: readonly number[] = [15, 19, 21, 26, 27];

/** Returns one line for each element of a piece, and for a stream what follows its entries. */
function elementsOf(version: number, payload: Uint8Array): { elements: string[]; metadata?: Uint8Array } {
  const reader = new RdbReader(payload, Number.POSITIVE_INFINITY);
  if (streamTypes.includes(payload[0]!)) {
    reader.u8();
    const elements: string[] = [];
    for (let left = reader.count(); left > 0; left--) addEntries(elements, reader.string(), reader.string());
    return { elements, metadata: reader.rest() };
  }
  const collection = decoded(version, payload);
  if (collection instanceof Uint8Array) return { elements: [byteString(collection)] };
  return {
    elements: collection.names().map((name) => {
      const { value, expireAt } = collection.get(name)!;
      return `${collection.kind} ${collection.kind === KIND_LIST ? '' : name} ${byteString(value)} ${expireAt}`;
    }),
  };
}

function addEntries(entries: string[], firstId: Uint8Array, pack: Uint8Array): void {
  const values = listpackValues(pack);
  const take = (count: number): string[] =>
    Array.from({ length: count }, () => byteString(values.next().value));
  const [live, deleted, fieldCount] = take(3).map(Number) as [number, number, number];
  const shared = take(fieldCount + 1);
  for (let left = live + deleted; left > 0; left--) {
    const [flags, ...id] = take(3);
    const content = Number(flags) & 2 ? [...shared, ...take(fieldCount)] : take(2 * Number(take(1)[0]));
    take(1);
    if ((Number(flags) & 1) === 0) entries.push([byteString(firstId), ...id, ...content].join(' '));
  }
  assert.ok(values.next().done);
}

/** Asserts that the pieces add up to the whole value. Returns the number of elements in each. */
function assertPiecesOf(
  version: number,
  whole: Uint8Array,
  pieces: readonly ValuePiece[],
  what: string,
): number[] {
  const expected = elementsOf(version, whole);
  const parts = pieces.map(({ payload }) => elementsOf(version, payload));
  const elements = parts.flatMap((part) => part.elements);
  const isOrdered = expected.metadata !== undefined || expected.elements[0]?.startsWith(`${KIND_LIST} `);
  if (!isOrdered) for (const list of [elements, expected.elements]) list.sort();
  assert.ok(elements.join('\n') === expected.elements.join('\n'), `the elements of ${what} differ`);
  assert.deepEqual(
    pieces.map(({ isLast }) => isLast),
    pieces.map((_, at) => at === pieces.length - 1),
    what,
  );
  if (expected.metadata !== undefined) {
    assert.equal(byteString(parts.at(-1)!.metadata!), byteString(expected.metadata), what);
    // A stream without entries and with those zeros is well-formed.
    for (const { metadata } of parts.slice(0, -1)) {
      decoded(version, Uint8Array.of(whole[0]!, 0, ...metadata!));
      assert.ok(
        metadata!.every((byte) => byte === 0),
        what,
      );
    }
  }
  return parts.map((part) => part.elements.length);
}

/**
 * Compares each key of a file from `saved-file.ts` with its dump, in the pieces of the file and in those of the
 * dump. Returns the number of elements in each piece of the file, by key.
 */
export function assertMatchesDumps(items: readonly RdbItem[], pieceBytes?: number): Map<string, number[]> {
  const keys = piecesByKey(items);
  const counts = new Map<string, number[]>();
  for (const [key, pieces] of keys) {
    if (key.startsWith('dump:')) continue;
    const dump = decoded(0, keys.get(`dump:${key}`)![0]!.payload) as Uint8Array;
    const { version, content } = openDump(dump)!;
    assert.equal(pieces[0]!.version, version);
    counts.set(key, assertPiecesOf(version, content, pieces, key));
    assertPiecesOf(version, content, [...splitValue(version, content, pieceBytes)], `the dump of ${key}`);
  }
  return counts;
}

/**
 * Yields the pieces of a value. Like RESTORE, it ignores bytes after the value.
 * @param value the type byte and the value
 * @throws RdbError if the value is malformed, too large, or of a type that Dure lacks
 */
export function* splitValue(
  version: number,
  value: Uint8Array,
  pieceBytes: number = PIECE_BYTES,
): Generator<ValuePiece> {
  const problem = yield* scanPieces(version, value, pieceBytes);
  if (problem !== undefined) throw new RdbError(problem.detail);
}
