/**
 * XREAD and XREADGROUP, which may block. A blocked read is retried without BLOCK
 * (`src/commands/blocking/commands.ts`). `$` is resolved once, to the last ID at the time the command
 * arrived.
 */

import { byteString, bytesOf } from '../../base/bytes.ts';
import { ErrorReply, MapReply, type RespValue } from '../../resp/value.ts';
import { block, perform } from '../blocking/commands.ts';
import { checkDuplicateKeys, checkKeyCount } from '../collections/collections.ts';
import { gather } from '../execution/node-requests.ts';
import { readSnapshot, readsSnapshotOfSlots } from '../execution/snapshot.ts';
import { areInOneSlot } from '../execution/transaction-scope.ts';
import type { Call, Handler, HandlerTable } from '../table/command.ts';
import type { Claim } from './claim-time.ts';
import { READ, type ReadOptions, readOptionsOf, streamsReply } from './commands.ts';
import { READ_GROUP } from './consumer-groups.ts';

const readArgs = ['xread', 'STREAMS'].map(bytesOf);
const newestId = bytesOf('+');
const firstId = bytesOf('0');

/** Returns the streams of an XREAD reply, each with its name and entries. */
function streamsOf(reply: RespValue): MapReply['pairs'] {
  return reply instanceof MapReply ? reply.pairs : Array.isArray(reply) ? (reply as MapReply['pairs']) : [];
}

/**
 * Replaces each `$` with the ID of the stream's newest entry, and passes the IDs to `then`. One read finds them all, or the
 * client could get only half of a transaction that adds to two streams.
 */
function resolveIds(
  call: Call,
  { streamsAt, ids }: ReadOptions,
  then: (ids: readonly Uint8Array[]) => void,
): void {
  const isOpen = (at: number): boolean => byteString(ids[at]!) === '$';
  const names = call.args.slice(streamsAt, streamsAt + ids.length);
  const open = names.filter((_, at) => isOpen(at));
  if (open.length === 0) {
    then(ids);
    return;
  }
  perform(call, [...readArgs, ...open, ...open.map(() => newestId)], (reply) => {
    if (reply instanceof ErrorReply) {
      call.reply(reply);
      return;
    }
    const newest = new Map(
      streamsOf(reply).map(([name, entries]) => [
        byteString(name as Uint8Array),
        (entries as [Uint8Array][])[0]?.[0],
      ]),
    );
    then(ids.map((id, at) => (isOpen(at) ? (newest.get(byteString(names[at]!)) ?? firstId) : id)));
  });
}

/** Executes a non-blocking XREAD. */
function read(call: Call): void {
  if (call.isInTransaction || call.keys.length === 1) READ(call);
  else if (areInOneSlot(call.keys) || readsSnapshotOfSlots(call)) readSnapshot(call, READ);
  else readEach(call);
}

/** Reads each stream with a command of its own, so that a large one is read at its leader and not transferred. */
function readEach(call: Call): void {
  const { args } = call;
  const { streamsAt, ids } = readOptionsOf(call);
  const readOf = (at: number): Uint8Array[] => [...args.slice(0, streamsAt), args[streamsAt + at]!, ids[at]!];
  gather<RespValue>(
    call,
    call.keys,
    (_, at, done) => perform(call, readOf(at), (reply) => done(undefined, reply)),
    (replies) =>
      call.reply(
        replies.find((reply) => reply instanceof ErrorReply) ??
          streamsReply(call, replies.flatMap(streamsOf)),
      ),
  );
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
    const { timeoutMs, groupAt, ids, minIdleMs } = options;
    // A consumer's own pending entries are returned at once, even if there are none.
    const readsHistory = groupAt !== 0 && ids.some((id) => byteString(id) !== '>');
    if (timeoutMs === undefined || readsHistory) {
      plain(call);
      return;
    }
    const wait = (known: readonly Uint8Array[], queueKey: readonly unknown[], claim?: Claim): void =>
      block(call, {
        attempts: [[...nonBlockingArgs(call, options), ...known]],
        keys: call.keys,
        timeout: timeoutMs,
        queueKey: JSON.stringify(queueKey),
        claim,
      });
    if (groupAt === 0) {
      resolveIds(call, options, (known) => wait(known, [call.keys, known.map((id) => byteString(id))]));
      return;
    }
    // The blocked consumers of a consumer group compete for the same entries, whatever their other options.
    const group = call.text(groupAt);
    wait(ids, [group, minIdleMs], minIdleMs === undefined ? undefined : { group, minIdleMs });
  };
}

export const STREAM_READS_HANDLERS: HandlerTable = {
  xread: blockingHandler(read),
  xreadgroup: blockingHandler(READ_GROUP),
};
