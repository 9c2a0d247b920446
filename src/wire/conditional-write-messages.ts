/**
 * Writes that carry the timestamps of the rows that they were computed from.
 *
 * CONDITIONAL_WRITE stores all its rows, provided that the replica holds nothing newer than the given
 * timestamp for any key. The reply is STORED once the rows are durable, or REFUSED; READ_EQUAL if there were
 * no rows. A replica with a newer row stores nothing and replies READ_TIMESTAMP.
 *
 * OVER is a WRITE with the timestamp of the row that it supersedes. A replica that holds exactly that row
 * need not merge.
 */

import type { ByteReader, ByteString, ByteWriter } from '../base/bytes.ts';
import { FAMILY_CONDITIONAL_WRITES, writeFamilyHeader } from './messages.ts';

export const CONDITIONAL_WRITE: number = FAMILY_CONDITIONAL_WRITES * 10;

export const OVER: number = FAMILY_CONDITIONAL_WRITES * 10 + 1;

const timestampBytes = 20;

/** A key in a batch's read set. */
export interface ConditionalKey {
  readonly rowKey: ByteString;
  /** The newest timestamp that the sender knows for the key. */
  readonly base: Uint8Array;
  /** The new row; undefined if the key was only read. */
  readonly row: Uint8Array | undefined;
}

export function writeConditionalWrite(writer: ByteWriter, id: number, keys: readonly ConditionalKey[]): void {
  writeFamilyHeader(writer, CONDITIONAL_WRITE, id);
  writer.u32(keys.length);
  for (const { rowKey, base, row } of keys) {
    writer.text(rowKey);
    writer.raw(base);
    writer.u8(row === undefined ? 0 : 1);
    if (row !== undefined) writer.blob(row);
  }
}

export function writeOver(
  writer: ByteWriter,
  id: number,
  rowKey: ByteString,
  row: Uint8Array,
  base: Uint8Array,
): void {
  writeFamilyHeader(writer, OVER, id);
  writer.text(rowKey);
  writer.raw(base);
  writer.blob(row);
}

/**
 * Reads the body of a CONDITIONAL_WRITE.
 *
 * @throws CodedError `protocol` if it is truncated
 */
export function readConditionalWrite(reader: ByteReader): ConditionalKey[] {
  const keys: ConditionalKey[] = [];
  for (let left = reader.u32(); left > 0; left--) {
    const rowKey = reader.text();
    const base = reader.raw(timestampBytes);
    keys.push({ rowKey, base, row: reader.u8() === 0 ? undefined : reader.blob() });
  }
  return keys;
}
