/**
 * The transaction function of a usual MGET. Its arguments are the keys and its reply the values, so that nothing is encoded
 * as a command, and no handler runs for each key.
 */

import { type ByteString, byteString } from '../../base/bytes.ts';
import type { KeysView, TransactionFunction, UpdateReply } from '../../node/api/api.ts';
import { KIND_CHUNKED } from '../../rows/names.ts';
import { KIND_STRING } from '../../rows/row.ts';

export const GET_VALUES_TRANSACTION = 'values';

/** With more bytes of values it replies null. The caller then sends MGET as a command, whose reply is built in steps. */
const valueBytesMax = 1024 * 1024;

function valuesOf(view: KeysView, keys: readonly ByteString[]): UpdateReply {
  const values: (Uint8Array | null)[] = new Array(keys.length);
  let bytes = 0;
  for (let at = 0; at < keys.length; at++) {
    let body = view.peek(keys[at]!);
    if (body?.kind === KIND_CHUNKED) {
      if (bytes + view.chunks(keys[at]!).length > valueBytesMax) return null;
      body = view.get(keys[at]!);
    }
    const value = body?.kind === KIND_STRING ? body.value : null;
    bytes += value?.length ?? 0;
    if (bytes > valueBytesMax) return null;
    values[at] = value;
  }
  return values;
}

function keysOfArguments(args: readonly Uint8Array[]): readonly ByteString[] {
  return args.map((arg) => byteString(arg));
}

export const GET_VALUES: TransactionFunction = {
  prepare(args) {
    const keys = keysOfArguments(args);
    return { keys, run: (view) => valuesOf(view, keys) };
  },
  keysOf: keysOfArguments,
  run: (view, args) => valuesOf(view, keysOfArguments(args)),
};
