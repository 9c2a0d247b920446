/**
 * Reads and writes whole strings that may exceed the limit for one value (`limits.pairBytesMax`), and are then stored in
 * chunks. Both take steps. See "Large strings" in docs/internals/collections.md.
 */

import { type ByteString, ByteWriter, byteString, bytesOf, readU48 } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { KeysView, TransactionFunction } from '../../node/api/api.ts';
import { CHUNKED_BYTES_MAX } from '../../rows/chunked-string.ts';
import { KIND_CHUNKED } from '../../rows/names.ts';
import { KIND_STRING, type RowBody } from '../../rows/row.ts';
import { afterSteps } from '../collections/long-commands.ts';
import { countLookup } from '../execution/lookups.ts';
import { silent, updateKey } from '../execution/node-requests.ts';
import type { Call } from '../table/command.ts';

/** The transaction's name in the peer protocol. */
export const FILL_STRING_TRANSACTION = 'fill-string';

/** Returns the error for a string that does not fit in one row, at a key that cannot have chunks. */
export function noChunksError(pairBytesMax: number): CodedError {
  const message = `key and value together would exceed the limit of ${pairBytesMax} bytes (limits.pairBytesMax); nothing was written; only a string in chunks may be longer, which needs a single leader for the key`;
  return new CodedError('pair-too-large', 'fail', message);
}

/** Returns the error for a string that fits neither in one row nor in chunks. */
export function longStringError(length: number, pairBytesMax: number): CodedError {
  if (length <= CHUNKED_BYTES_MAX) return noChunksError(pairBytesMax);
  const message = `the string would be ${length} bytes and the limit is ${CHUNKED_BYTES_MAX}; nothing was written; spread it over several keys`;
  return new CodedError('pair-too-large', 'fail', message);
}

export function fitsOneRow({ data }: Call, key: ByteString, length: number): boolean {
  return key.length + length <= data.pairBytesMax;
}

/**
 * In a transaction, reads the call's key in steps if it is a chunked string. Returns false, and does nothing, in any other case.
 */
export function readChunkedString(call: Call, then: (value: Uint8Array) => void): boolean {
  const { view } = call.data;
  if (view?.peek(call.key)?.kind !== KIND_CHUNKED) return false;
  countLookup(call, true);
  afterSteps(call, view.chunks(call.key).wholeInSteps(), then);
  return true;
}

/** What `writeLongString` has done: nothing because the key exists, replaced the key, or created it. */
export type LongWrite = 'kept' | 'replaced' | 'created';

/**
 * Replaces a key by a string, in chunks if the key can have them, so that later commands on its ranges need not read all of it.
 * It emits no events, and replies itself on an error.
 */
export function writeLongString(
  call: Call,
  key: ByteString,
  { value, expireAt }: Pick<RowBody, 'value' | 'expireAt'>,
  onlyIfNone: boolean,
  then: (outcome: LongWrite) => void,
): void {
  if (value.length > CHUNKED_BYTES_MAX) {
    call.fail(longStringError(value.length, call.data.pairBytesMax));
    return;
  }
  const expiry = new ByteWriter(6);
  expiry.u48(expireAt);
  const args = [bytesOf(key), bytesOf(onlyIfNone ? 'N' : ''), expiry.take(), value];
  updateKey(
    call,
    key,
    FILL_STRING_TRANSACTION,
    args,
    (error, reply) => {
      if (error !== undefined) call.fail(error);
      else then(reply === null ? 'kept' : reply === 1 ? 'replaced' : 'created');
    },
    silent(call),
  );
}

/** A policy may refuse to read a key with siblings, which a write replaces all the same. */
function hasValue(view: KeysView, key: ByteString): boolean {
  try {
    return view.peek(key) !== undefined;
  } catch (error) {
    if (error instanceof CodedError && error.code === 'siblings') return true;
    throw error;
  }
}

/**
 * Its arguments are the key, `N` to leave an existing key unchanged, the expiry (u48) and the value. It replies null if it left
 * the key unchanged, 1 if it replaced it, and 2 if it created it.
 */
export const FILL_STRING: TransactionFunction = {
  // The key is the longest of the other arguments.
  argumentBytesMax: CHUNKED_BYTES_MAX + 128 * 1024,
  keysOf: ([key]) => [byteString(key!)],
  *run(view, [name, options, expiry, value]) {
    const key = byteString(name!);
    const exists = hasValue(view, key);
    if (exists && options!.length > 0) return null;
    const expireAt = readU48(expiry!, 0);
    const chunks = view.chunksToChange(key, value!.length, true);
    if (chunks !== undefined) {
      yield* chunks.fill(0, value!);
      if (expireAt !== 0) view.collection(key).expireAt = expireAt;
    } else if (key.length + value!.length > view.pairBytesMax) throw noChunksError(view.pairBytesMax);
    else view.put(key, { kind: KIND_STRING, value: value!, expireAt }, true);
    return exists ? 1 : 2;
  },
};
