/**
 * XREAD and XREADGROUP, which may wait for entries. To wait is to read again, without BLOCK (`blocking.ts`); `$` stands for the last id that
 * there was when the command came.
 */

import { byteString, bytesOf } from '../base/bytes.ts';
import type { CodedError } from '../base/errors.ts';
import type { Collection } from '../rows/collection.ts';
import { KIND_STREAM } from '../rows/names.ts';
import { block } from './blocking.ts';
import type { Call, Handler, HandlerTable } from './command.ts';
import { gather } from './requests.ts';
import { idReply, Stream } from './stream.ts';
import { READ_GROUP } from './stream-groups.ts';
import { READ, type ReadOptions, readOptionsOf } from './streams.ts';

/** Gives `then` the ids from which on to read: what is to come is after the last that there is. */
function resolve(call: Call, ids: readonly Uint8Array[], then: (ids: readonly Uint8Array[]) => void): void {
  const { data, keys, requestOptions } = call;
  const isNew = (id: Uint8Array): boolean => byteString(id) === '$';
  if (!ids.some(isNew)) {
    then(ids);
    return;
  }
  const ask = (
    key: string,
    _: number,
    done: (error: CodedError | undefined, found: Collection) => void,
  ): void => data.readCollection(key, requestOptions, (error, found) => done(error, found!));
  gather<Collection>(call, keys, ask, (all) => {
    // A key of another type is refused by the read.
    const isKnown = (at: number): boolean => all[at]!.kind === 0 || all[at]!.kind === KIND_STREAM;
    then(ids.map((id, at) => (isNew(id) && isKnown(at) ? idReply(new Stream(all[at]!).facts.lastId) : id)));
  });
}

/** The command without BLOCK and ids, its options in one order. */
function plainOf({ args }: Call, { count, noAck, groupAt, streamsAt, ids }: ReadOptions): Uint8Array[] {
  return [
    args[0]!,
    ...(groupAt === 0 ? [] : args.slice(groupAt - 1, groupAt + 2)),
    ...(Number.isFinite(count) ? ['COUNT', String(count)].map(bytesOf) : []),
    ...(noAck ? [bytesOf('NOACK')] : []),
    ...args.slice(streamsAt - 1, -ids.length),
  ];
}

function waiting(plain: Handler): Handler {
  return (call) => {
    const options = readOptionsOf(call);
    const { timeoutMs, groupAt, ids } = options;
    if (timeoutMs === undefined) {
      plain(call);
      return;
    }
    const read = (known: readonly Uint8Array[]): void =>
      block(call, { trials: [[...plainOf(call, options), ...known]], keys: call.keys, timeout: timeoutMs });
    if (groupAt === 0) resolve(call, ids, read);
    else read(ids);
  };
}

export const STREAM_READS_HANDLERS: HandlerTable = {
  xread: waiting(READ),
  xreadgroup: waiting(READ_GROUP),
};
