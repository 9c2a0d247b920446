/**
 * The update that flushes: either a plain FLUSHDB or FLUSHALL, or another update with flushes among its commands. It tells the
 * origin which mark its leader chose.
 *
 *   name:      "flush:" | the name of the inner update, if any
 *   arguments: the origin's latest timestamp and a byte for each database | those of the inner update
 *   reply:     [the mark or null, the flushed databases, the inner reply]
 */

import { CodedError } from '../../../base/errors.ts';
import { isSteps, thenInSteps } from '../../../base/steps.ts';
import { DATABASE_COUNT } from '../../../ring/databases.ts';
import { TIMESTAMP_BYTES, type Timestamp } from '../../../rows/row.ts';
import type { Flush, PreparedTransaction, TransactionFunction, UpdateReply } from '../../api/api.ts';
import { observeTimestamp, type TimestampContext } from '../../cluster/identity/timestamps.ts';

export const FLUSHING_PREFIX = 'flush:';

/** Returns the first argument. @param above the mark will exceed it */
export function encodeFlushHeader(above: Timestamp, databases: readonly number[]): Uint8Array {
  return Uint8Array.of(...above, ...databases);
}

/** The flush is undefined if the inner update has made none, as after a failed WATCH. */
export function decodeFlushReply(reply: UpdateReply): { flush: Flush | undefined; inner: UpdateReply } {
  const [mark, databases, inner] = reply as readonly [Timestamp | null, readonly number[], UpdateReply];
  return { flush: mark === null ? undefined : { mark, databases }, inner };
}

/** @param inner undefined for a plain flush */
export function flushing(
  context: TimestampContext,
  inner: TransactionFunction | undefined,
): TransactionFunction {
  const prepare: NonNullable<TransactionFunction['prepare']> = ([header, ...args], key) => {
    const databases = [...(header?.subarray(TIMESTAMP_BYTES) ?? [])];
    if (header === undefined || databases.length === 0 || databases.some((each) => each >= DATABASE_COUNT))
      throw new CodedError('invalid', 'fail', 'a flush names no valid database; nothing was flushed');
    const prepared = inner === undefined ? plainFlush(databases) : inner.prepare?.(args, key);
    if (prepared === undefined)
      throw new CodedError('unsupported', 'fail', 'this update cannot flush; nothing was written');
    return {
      keys: prepared.keys,
      databases: new Set([...databases, ...(prepared.databases ?? [])]),
      mayFlush: true,
      declaresAllKeys: prepared.declaresAllKeys === true,
      run(view) {
        observeTimestamp(context, header.subarray(0, TIMESTAMP_BYTES));
        const withMark = (reply: UpdateReply): UpdateReply => {
          const { flushed } = view.keyspace;
          return [flushed?.mark ?? null, flushed?.databases ?? [], reply];
        };
        const work = prepared.run(view);
        return isSteps(work) ? thenInSteps(work, withMark) : withMark(work);
      },
    };
  };
  return {
    prepare,
    keysOf: (args, key) => prepare(args, key).keys,
    run: (view, args, key) => prepare(args, key).run(view),
    ...(inner?.argumentBytesMax === undefined ? {} : { argumentBytesMax: inner.argumentBytesMax }),
  };
}

function plainFlush(databases: readonly number[]): PreparedTransaction {
  return {
    keys: [],
    declaresAllKeys: true,
    run({ keyspace }) {
      for (const database of databases) keyspace.flush(database);
      return null;
    },
  };
}
