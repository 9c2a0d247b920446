/**
 * The hinted handoff message: HINT asks a node to store a row for an unavailable member. Like a WRITE, it is
 * answered by STORED once durable, or by REFUSED. The row is later delivered as a WRITE.
 */

import type { ByteReader, ByteString, ByteWriter } from '../base/bytes.ts';
import { FAMILY_HINTS, writeFamilyHeader } from './messages.ts';

export const HINT: number = FAMILY_HINTS * 10;

export interface HintMessage {
  readonly target: string;
  readonly rowKey: ByteString;
  readonly row: Uint8Array;
}

export function writeHint(
  writer: ByteWriter,
  id: number,
  target: string,
  rowKey: ByteString,
  row: Uint8Array,
): void {
  writeFamilyHeader(writer, HINT, id);
  writer.text(target);
  writer.text(rowKey);
  writer.blob(row);
}

/**
 * Reads the body of a HINT.
 *
 * @throws CodedError `protocol` if it is truncated
 */
export function readHint(reader: ByteReader): HintMessage {
  const target = reader.text();
  const rowKey = reader.text();
  return { target, rowKey, row: reader.blob() };
}
