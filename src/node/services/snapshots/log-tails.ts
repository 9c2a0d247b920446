/**
 * The ends of a node's logs at the instant of a snapshot, served as a range of keys. They hold the rows that may be committed
 * and not yet applied on a majority.
 *
 *   key:   0 | u32 number of the entry
 *   value: u48 group | position of the log's end | optionally a row key and its row
 *
 * A flush mark takes the place of a row, under a metadata key that ends with its database, or with none for all.
 */

import { ByteReader, type ByteString, ByteWriter, bytesOf, readU32 } from '../../../base/bytes.ts';
import { readPosition, writePosition } from '../../../log/codec.ts';
import { comparePositions, POSITION_NONE, type Position } from '../../../log/messages.ts';
import type { StorageEntry, StorageSnapshot } from '../../../ports/storage.ts';
import type { FlushMarks } from '../../../replica/flush-marks.ts';
import { META_PREFIX } from '../../../rows/key.ts';
import { mergeRows } from '../../../rows/merge.ts';
import type { Row } from '../../../rows/row.ts';
import type { LogTail } from '../../logged/unapplied.ts';

export const LOG_TAILS_PREFIX: ByteString = `${META_PREFIX}tails`;
const flushPrefix: ByteString = `${META_PREFIX}flush`;

function rowsOfTail({ rows, flushes }: LogTail): LogTail['rows'] {
  const marks = flushes.map(({ mark, database }) => ({
    rowKey: flushPrefix + (database ?? ''),
    row: bytesOf(mark),
  }));
  return [...rows, ...marks];
}

/** Returns a function like `StorageSnapshot.range`. */
export function rangeOfTails(tails: readonly LogTail[]): StorageSnapshot['range'] {
  const items = tails.flatMap((tail) => [undefined, ...rowsOfTail(tail)].map((logged) => ({ tail, logged })));
  const keyOf = (at: number): ByteString =>
    LOG_TAILS_PREFIX + String.fromCharCode(0, at >>> 24, (at >> 16) & 255, (at >> 8) & 255, at & 255);
  return ({ from, limit, bytesMax = Number.POSITIVE_INFINITY }) => {
    const entries: StorageEntry[] = [];
    let at = from <= keyOf(0) ? 0 : readU32(bytesOf(from), LOG_TAILS_PREFIX.length + 1) + 1;
    for (let bytes = 0; at < items.length && entries.length < limit && bytes < bytesMax; at++) {
      const { tail, logged } = items[at]!;
      const writer = new ByteWriter(64);
      writer.u48(tail.group);
      writePosition(writer, tail.last);
      if (logged !== undefined) {
        writer.text(logged.rowKey);
        writer.raw(logged.row);
      }
      entries.push({ key: keyOf(at), value: writer.view() });
      bytes += writer.length;
    }
    return entries;
  };
}

/** Collects the rows of each group's highest log, which contains every committed entry. */
export class HighestTails {
  readonly #groups: Map<number, { readonly last: Position; readonly rows: StorageEntry[] }> = new Map();

  add(value: Uint8Array): void {
    const reader = new ByteReader(value);
    const group = reader.u48();
    const last = readPosition(reader);
    const order = comparePositions(last, this.#groups.get(group)?.last ?? POSITION_NONE);
    if (order > 0) this.#groups.set(group, { last, rows: [] });
    if (order >= 0 && reader.remaining > 0)
      this.#groups.get(group)?.rows.push({ key: reader.text(), value: reader.rest() });
  }

  /** Returns true if one of those logs has a flush that `marks` lack. */
  hasFlushBeyond(marks: FlushMarks): boolean {
    const isBeyond = ({ key, value }: StorageEntry): boolean =>
      key.startsWith(flushPrefix) &&
      marks.isBelow(value, key === flushPrefix ? undefined : Number(key.slice(flushPrefix.length)));
    return [...this.#groups.values()].some(({ rows }) => rows.some(isBeyond));
  }

  /** In key order. */
  get rows(): readonly StorageEntry[] {
    const rows: Map<ByteString, Row> = new Map();
    for (const group of this.#groups.values())
      for (const { key, value } of group.rows)
        if (!key.startsWith(flushPrefix))
          rows.set(key, rows.has(key) ? mergeRows(key, rows.get(key)!, value) : value);
    return [...rows].map(([key, value]) => ({ key, value })).sort((a, b) => (a.key < b.key ? -1 : 1));
  }
}
