/**
 * Invalidation messages for client-side caching (`src/node/services/tracking/tracking-handler.ts`).
 *
 *   CHANGED  text stored key: the sender's row for it has changed
 *   ANY      no body: any key may have changed without notification
 *   WATCH    text stored key: the sender keeps a copy, and wants one CHANGED at the next change
 */

import type { ByteString, ByteWriter } from '../base/bytes.ts';
import { FAMILY_TRACKING, writeFamilyHeader } from './messages.ts';

export const TRACKING_CHANGED: number = FAMILY_TRACKING * 10;
export const TRACKING_ANY: number = FAMILY_TRACKING * 10 + 1;
export const TRACKING_WATCH: number = FAMILY_TRACKING * 10 + 2;

export function writeChanged(writer: ByteWriter, key: ByteString): void {
  writeFamilyHeader(writer, TRACKING_CHANGED, 0);
  writer.text(key);
}

export function writeAnyChanged(writer: ByteWriter): void {
  writeFamilyHeader(writer, TRACKING_ANY, 0);
}

export function writeWatch(writer: ByteWriter, key: ByteString): void {
  writeFamilyHeader(writer, TRACKING_WATCH, 0);
  writer.text(key);
}
