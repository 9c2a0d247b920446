/**
 * The message that propagates the timestamp offset (`src/causality/timestamp-offset.ts`).
 * It is sent only while the offset is not zero: first on every new connection, before each PING, and to all
 * members when the offset rises.
 *
 *   TIMESTAMP_OFFSET   u48 offset, u48 timestamp from which it applies; both in milliseconds
 */

import type { ByteWriter } from '../base/bytes.ts';
import type { TimestampOffset } from '../causality/timestamp-offset.ts';
import { writeFamilyHeader } from './messages.ts';

export const TIMESTAMP_OFFSET = 150;

export function writeTimestampOffset(writer: ByteWriter, { ms, since }: TimestampOffset): void {
  writeFamilyHeader(writer, TIMESTAMP_OFFSET, 0);
  writer.u48(ms);
  writer.u48(since);
}
