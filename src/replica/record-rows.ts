/** The rows of a consensus record. Most records have one, so they are a list, and only a long one gets an index. */

import type { ByteReader, ByteWriter } from '../base/bytes.ts';
import { appended } from '../base/short-list.ts';
import { Slab } from '../base/slab.ts';
import { isHeadKey, type RowKey } from '../rows/key.ts';
import { type Row, TIMESTAMP_BYTES, type Timestamp } from '../rows/row.ts';

export interface RecordRow {
  readonly rowKey: RowKey;
  readonly row: Row;
  /** The timestamp of a version that the row subsumes, if known. See `Replica.merge`. */
  readonly base: Timestamp | undefined;
}

export const NO_ROWS: readonly RecordRow[] = [];

/** A list of up to this many rows is searched linearly. */
const unindexedMax = 8;
const indexes: WeakMap<readonly RecordRow[], ReadonlyMap<RowKey, Row>> = new WeakMap();

/** Returns the row of a key. The list must not change afterwards. */
export function rowIn(rows: readonly RecordRow[], rowKey: RowKey): Row | undefined {
  if (rows.length > unindexedMax) return indexOf(rows).get(rowKey);
  for (const each of rows) if (each.rowKey === rowKey) return each.row;
  return undefined;
}

function indexOf(rows: readonly RecordRow[]): ReadonlyMap<RowKey, Row> {
  let index = indexes.get(rows);
  if (index === undefined) {
    index = new Map(rows.map(({ rowKey, row }) => [rowKey, row]));
    indexes.set(rows, index);
  }
  return index;
}

/** Returns the `earlier` rows that `later` does not replace, followed by `later`. */
export function overlaid(earlier: readonly RecordRow[], later: readonly RecordRow[]): readonly RecordRow[] {
  const rows: RecordRow[] = [];
  // A replica may have applied the earlier row by now, so its base is of no use.
  for (const { rowKey, row } of earlier)
    if (rowIn(later, rowKey) === undefined) rows.push({ rowKey, row, base: undefined });
  return rows.length === 0 ? later : rows.concat(later);
}

/** Returns an upper bound on the size of the rows' encoding, without their count. */
export function rowsBytes(rows: readonly RecordRow[]): number {
  let bytes = 0;
  for (const { rowKey, row } of rows) bytes += 7 + TIMESTAMP_BYTES + rowKey.length + row.length;
  return bytes;
}

/** @param withBases false for protocol 6 and data format 2 */
export function writeRows(writer: ByteWriter, rows: readonly RecordRow[], withBases: boolean): void {
  writer.u32(rows.length);
  for (const { rowKey, row, base } of rows) {
    writer.text(rowKey);
    writer.blob(row);
    if (!withBases) continue;
    writer.u8(base === undefined ? 0 : 1);
    if (base !== undefined) writer.raw(base);
  }
}

/** Backs the copies of decoded rows, which are all dropped within seconds. */
const slab = new Slab();

/** @param isShared the reader's buffer will be reused, so the rows must be copied */
export function readRows(reader: ByteReader, withBases: boolean, isShared: boolean): RecordRow[] {
  let rows: RecordRow[] = [];
  for (let left = reader.u32(); left > 0; left--) {
    const rowKey = reader.text();
    const row = reader.blob();
    const base = withBases && reader.u8() !== 0 ? reader.raw(TIMESTAMP_BYTES) : undefined;
    const own = isShared
      ? { rowKey, row: slab.copy(row), base: base && slab.copy(base) }
      : { rowKey, row, base };
    rows = appended(rows, own);
  }
  return rows;
}

/** A row's lookup takes about as long as copying so many bytes. It counts towards a piece, since emptied parts are tiny. */
const lookupBytes = 1024;

/** Returns true if the part rows among `rows` exceed one piece. See "Large records" in docs/internals/consensus.md. */
export function needsPieces(rows: readonly RecordRow[], pieceBytes: number): boolean {
  if (rows.length < 2) return false;
  let bytes = 0;
  for (const { rowKey, row } of rows) if (!isHeadKey(rowKey)) bytes += lookupBytes + row.length;
  return bytes > pieceBytes;
}

/** Divides rows into pieces, each of which ends with the row that takes it to `pieceBytes`. */
export function piecesOf(rows: readonly RecordRow[], pieceBytes: number): (readonly RecordRow[])[] {
  const pieces: (readonly RecordRow[])[] = [];
  for (let at = 0; at < rows.length; ) {
    const from = at;
    for (let bytes = 0; at < rows.length && bytes < pieceBytes; at++)
      bytes += lookupBytes + rows[at]!.row.length;
    pieces.push(rows.slice(from, at));
  }
  return pieces;
}
