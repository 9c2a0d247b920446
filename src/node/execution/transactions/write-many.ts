/**
 * The transaction that writes the strings of many independent requests, so that they share one request to their leader
 * (`logged/origin/shared-writes.ts`). It has one argument:
 *
 *   u32 count | for each write: text key | u48 expiry | blob value
 */

import { BYTES_EMPTY, ByteReader, type ByteString, readU32, transientWriter } from '../../../base/bytes.ts';
import { KIND_STRING, type RowBody } from '../../../rows/row.ts';
import type { PreparedTransaction, TransactionFunction } from '../../api/api.ts';
import { type Operation, updateOperation, type WriteOperation } from '../operation.ts';

/** Reserved: it must not collide with the update names of embedding applications. */
export const WRITE_MANY_NAME = '@writes';

/** Returns the bytes that a write adds to the argument. */
export function bytesOfWrite({ key, body }: WriteOperation): number {
  return 12 + key.length + body.value.length;
}

/** @param writes at least one, all of strings and under one policy */
export function writeManyOperation(writes: readonly { readonly operation: WriteOperation }[]): Operation {
  let bytes = 4;
  for (const { operation } of writes) bytes += bytesOfWrite(operation);
  const writer = transientWriter(bytes);
  writer.u32(writes.length);
  for (const { operation } of writes) {
    writer.text(operation.key);
    writer.u48(operation.body.expireAt);
    writer.blob(operation.body.value);
  }
  const { key, policy } = writes[0]!.operation;
  return updateOperation(key, policy, WRITE_MANY_NAME, [writer.view()], { spansSlots: true });
}

/** Returns the number of writes that an operation stands for, or 0 if it is not this transaction. */
export function sharedWriteCountOf(operation: Operation | undefined): number {
  return operation?.operation === WRITE_MANY_NAME ? readU32(operation.args[0] ?? BYTES_EMPTY, 0) : 0;
}

/** @throws CodedError `protocol` */
function prepare([encoded = BYTES_EMPTY]: readonly Uint8Array[]): PreparedTransaction {
  const reader = new ByteReader(encoded);
  const keys: ByteString[] = [];
  const bodies: RowBody[] = [];
  for (let left = reader.u32(); left > 0; left--) {
    keys.push(reader.text());
    const expireAt = reader.u48();
    bodies.push({ kind: KIND_STRING, value: reader.blob(), expireAt });
  }
  return {
    keys,
    isBlind: true,
    declaresAllKeys: true,
    areWritesIndependent: true,
    run(view) {
      for (let at = 0; at < keys.length; at++) view.put(keys[at]!, bodies[at]!, true);
      return null;
    },
  };
}

export const WRITE_MANY: TransactionFunction = {
  prepare,
  keysOf: (args) => prepare(args).keys,
  run: (view, args) => prepare(args).run(view),
};
