/**
 * XREAD and XREADGROUP, which may block. A blocked read is retried without BLOCK
 * (`src/commands/blocking/commands.ts`). `$` is resolved once, to the last ID at the time the command
 * arrived.
 */

import { byteString, bytesOf } from '../../base/bytes.ts';
import { ErrorReply, MapReply, type RespValue } from '../../resp/value.ts';
import { block, perform } from '../blocking/commands.ts';
import { checkDuplicateKeys, checkKeyCount } from '../collections/collections.ts';
import { areInOneSlot } from '../execution/key-groups.ts';
import { ERROR_WRONG_TYPE, gather } from '../execution/node-requests.ts';
import { readSnapshot, readsSnapshotOfSlots } from '../execution/snapshot.ts';
import type { Call, Handler, HandlerTable } from '../table/command.ts';
import { READ, type ReadOptions, readOptionsOf, streamsReply } from './commands.ts';
import { READ_GROUP } from './consumer-groups.ts';

const newestEntryArgs = ['+', '-', 'COUNT', '1'].map(bytesOf);

/**
 * Executes a separate command for each stream of a call, so that a large stream is read at its leader
 * and not transferred.
 * @param commandOf returns undefined to skip a stream
 */
function performForEach(
  call: Call,
  commandOf: (at: number) => readonly Uint8Array[] | undefined,
  then: (replies: readonly RespValue[]) => void,
): void {
  gather<RespValue>(
    call,
    call.keys,
    (_, at, done) => {
      const command = commandOf(at);
      if (command === undefined) done(undefined, null);
      else perform(call, command, (reply) => done(undefined, reply));
    },
    then,
  );
}

/** Replaces each `$` with the ID of the stream's newest entry, and passes the IDs to `then`. */
function resolveIds(
  call: Call,
  { streamsAt, ids }: ReadOptions,
  then: (ids: readonly Uint8Array[]) => void,
): void {
  const newestOf = (at: number): Uint8Array[] | undefined =>
    byteString(ids[at]!) === '$'
      ? [bytesOf('xrevrange'), call.args[streamsAt + at]!, ...newestEntryArgs]
      : undefined;
  performForEach(call, newestOf, (replies) => {
    // The read itself reports WRONGTYPE.
    const failure = replies.find(
      (reply) => reply instanceof ErrorReply && reply.code !== ERROR_WRONG_TYPE.code,
    );
    const idOf = (id: Uint8Array, at: number): Uint8Array =>
      Array.isArray(replies[at]) ? ((replies[at] as [Uint8Array][])[0]?.[0] ?? bytesOf('0')) : id;
    if (failure !== undefined) call.reply(failure);
    else then(ids.map(idOf));
  });
}

/** Executes a non-blocking XREAD. */
function read(call: Call): void {
  if (call.isInTransaction || call.keys.length === 1) READ(call);
  else if (areInOneSlot(call.keys) || readsSnapshotOfSlots(call)) readSnapshot(call, READ);
  else readEach(call);
}

function readEach(call: Call): void {
  const { args } = call;
  const { streamsAt, ids } = readOptionsOf(call);
  const readOf = (at: number): Uint8Array[] => [...args.slice(0, streamsAt), args[streamsAt + at]!, ids[at]!];
  performForEach(call, readOf, (replies) => {
    const found = replies.flatMap((reply) =>
      reply instanceof MapReply ? reply.pairs : Array.isArray(reply) ? (reply as MapReply['pairs']) : [],
    );
    call.reply(replies.find((reply) => reply instanceof ErrorReply) ?? streamsReply(call, found));
  });
}

/** Returns the command without BLOCK and the IDs, with its options in canonical order. */
function nonBlockingArgs(
  { args }: Call,
  { count, noAck, minIdleMs, groupAt, streamsAt, ids }: ReadOptions,
): Uint8Array[] {
  return [
    args[0]!,
    ...(groupAt === 0 ? [] : args.slice(groupAt - 1, groupAt + 2)),
    ...(Number.isFinite(count) ? ['COUNT', String(count)].map(bytesOf) : []),
    ...(minIdleMs === undefined ? [] : ['CLAIM', String(minIdleMs)].map(bytesOf)),
    ...(noAck ? [bytesOf('NOACK')] : []),
    ...args.slice(streamsAt - 1, -ids.length),
  ];
}

function blockingHandler(plain: Handler): Handler {
  return (call) => {
    const options = readOptionsOf(call);
    checkKeyCount(call);
    checkDuplicateKeys(call);
    const { timeoutMs, groupAt, ids } = options;
    if (timeoutMs === undefined) {
      plain(call);
      return;
    }
    const wait = (known: readonly Uint8Array[]): void =>
      block(call, {
        attempts: [[...nonBlockingArgs(call, options), ...known]],
        keys: call.keys,
        timeout: timeoutMs,
        needsPolling: options.minIdleMs !== undefined,
      });
    if (groupAt === 0) resolveIds(call, options, wait);
    else wait(ids);
  };
}

export const STREAM_READS_HANDLERS: HandlerTable = {
  xread: blockingHandler(read),
  xreadgroup: blockingHandler(READ_GROUP),
};
