/** Stream IDs as arguments and in replies. */

import { byteString, bytesOf } from '../../base/bytes.ts';
import type { ErrorReply } from '../../resp/value.ts';
import { ID_MAX, ID_MIN, idText, parseId, type StreamId } from '../../rows/stream.ts';
import { refuse } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';

export const ERROR_STREAM_ID: ErrorReply = errorReply(
  'ERR Invalid stream ID specified as stream command argument',
);

export function idReply(id: StreamId): Uint8Array {
  return bytesOf(idText(id));
}

/** Parses an ID, without the special IDs `-` and `+`. */
export function strictIdOf(bytes: Uint8Array, missing = 0n): StreamId {
  return parseId(byteString(bytes), missing) ?? refuse(ERROR_STREAM_ID);
}

/** Parses an ID, or `-` and `+` as the minimum and maximum. */
export function rangeIdOf(bytes: Uint8Array, missing = 0n): StreamId {
  const text = byteString(bytes);
  if (text === '-') return ID_MIN;
  return text === '+' ? ID_MAX : strictIdOf(bytes, missing);
}
