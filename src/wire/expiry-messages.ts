/**
 * Messages about `expired` events (`src/node/services/events/expiry-backlog.ts`). None has an id or a reply.
 *
 *   REPORTED   u32 count, then each key: text row key, f64 expiry. Their events have been published
 *   OWED       the same list. The sender does not know that their events have been published
 *   WORKING    f64 the earliest expiry that the sender is about to report
 */

import type { ByteReader, ByteString, ByteWriter } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { FAMILY_EXPIRY, writeFamilyHeader } from './messages.ts';

export const EXPIRY_REPORTED: number = FAMILY_EXPIRY * 10;
export const EXPIRY_OWED: number = FAMILY_EXPIRY * 10 + 1;
export const EXPIRY_WORKING: number = FAMILY_EXPIRY * 10 + 2;

export interface Expiry {
  readonly rowKey: ByteString;
  /** Wall-clock milliseconds. */
  readonly expireAt: number;
}

export type ExpiryMessage =
  | { readonly kind: 'reported' | 'owed'; readonly expiries: readonly Expiry[] }
  | { readonly kind: 'working'; readonly expireAt: number };

export function writeExpiryMessage(writer: ByteWriter, message: ExpiryMessage): void {
  if (message.kind === 'working') {
    writeFamilyHeader(writer, EXPIRY_WORKING, 0);
    writer.f64(message.expireAt);
    return;
  }
  writeFamilyHeader(writer, message.kind === 'reported' ? EXPIRY_REPORTED : EXPIRY_OWED, 0);
  writer.u32(message.expiries.length);
  for (const { rowKey, expireAt } of message.expiries) {
    writer.text(rowKey);
    writer.f64(expireAt);
  }
}

/** @throws CodedError `protocol` */
export function readExpiryMessage(
  type: number,
  reader: ByteReader,
  isValidKey: (rowKey: ByteString) => boolean,
): ExpiryMessage {
  if (type === EXPIRY_WORKING) return { kind: 'working', expireAt: readTime(reader) };
  if (type !== EXPIRY_REPORTED && type !== EXPIRY_OWED)
    throw new CodedError('protocol', 'none', `message of unknown type ${type}`);
  const expiries: Expiry[] = [];
  for (let left = reader.u32(); left > 0; left--) {
    const rowKey = reader.text();
    if (!isValidKey(rowKey)) throw new CodedError('protocol', 'none', 'an expiry with an invalid key');
    expiries.push({ rowKey, expireAt: readTime(reader) });
  }
  return { kind: type === EXPIRY_REPORTED ? 'reported' : 'owed', expiries };
}

function readTime(reader: ByteReader): number {
  const time = reader.f64();
  if (!Number.isFinite(time)) throw new CodedError('protocol', 'none', 'an expiry with an invalid time');
  return time;
}
