/**
 * Makes multi-key commands atomic.
 *
 * A handler makes one request per key. `atomically` wraps the handler of every command that may name several
 * keys: the command is sent as a single-command transaction to their leader or coordinator, or to the wide leader,
 * and the same handler runs there on a view. Behind a barrier, a read does so at this node (`execution/barrier-reads.ts`).
 *
 * A command on a linearizable key is never divided: it is refused if it is too large, or if another of its keys cannot join
 * the transaction. Only MGET, MSET, EXISTS and DEL, which treat each key independently, then run once for their linearizable
 * keys and once for the others.
 *
 * In the mode `split` and under weaker policies, a command that one transaction cannot run is divided. Those four are divided
 * into the transactions of `src/commands/execution/transaction-scope.ts`, and the handler of any other runs here, key by key.
 */

import type { ByteString } from '../base/bytes.ts';
import { ErrorReply, OK, type RespValue } from '../resp/value.ts';
import { mayNeedSteps } from './dump/restore-steps.ts';
import {
  gather,
  type KeyRequest,
  performWith,
  replyValuesBytesMax,
  tooManyValuesError,
} from './execution/node-requests.ts';
import { readSnapshot, readsSnapshotOfSlots } from './execution/snapshot.ts';
import {
  areInOneSlot,
  COMMAND_KEYS_MAX,
  divideKeys,
  fitsSlotTransaction,
  hasLinearizablePolicy,
  INDEPENDENT_KEYS_MAX,
  isIndivisible,
  isTooLarge,
  lacksMajority,
  manyKeysError,
  maySpanSlots,
  mixedKeysErrorOf,
  mixesDatabases,
  needsAtomicity,
  policyOf,
  reportSplit,
} from './execution/transaction-scope.ts';
import { replyBytes } from './monitoring/call-size.ts';
import type { Call, Command, CommandSpec, Handler } from './table/command.ts';
import { executeAsTransaction, sendTransaction } from './transactions/send.ts';

/** The command families that operate on the values of their keys. */
export const VALUE_FAMILIES: ReadonlySet<string> = new Set([
  'string',
  'generic',
  'hash',
  'list',
  'set',
  'sorted-set',
  'stream',
  'bitmap',
  'hyperloglog',
  'geo',
  'json',
]);

/**
 * Combines the replies of a command's parts.
 * @param parts the positions of each part's keys
 */
type Combine = (replies: readonly RespValue[], parts: readonly (readonly number[])[]) => RespValue;

const sum: Combine = (replies) => replies.reduce<number>((total, reply) => total + Number(reply), 0);

const inKeyOrder: Combine = (replies, parts) => {
  const values: RespValue[] = new Array(parts.reduce((count, { length }) => count + length, 0));
  for (const [index, part] of parts.entries())
    for (const [at, position] of part.entries()) values[position] = (replies[index] as RespValue[])[at]!;
  return values;
};

/** Commands that can be divided by key. */
const divisible: ReadonlyMap<string, Combine> = new Map([
  ['mget', inKeyOrder],
  ['exists', sum],
  ['touch', sum],
  ['del', sum],
  ['unlink', sum],
  ['mset', () => OK],
]);

export function isDivisible({ fullName }: Command): boolean {
  return divisible.has(fullName);
}

/** Returns the refusal of a command that must be atomic, and cannot be. */
export function atomicityErrorOf(call: Call): ErrorReply | undefined {
  const { keys, command } = call;
  if (keys.length < 2 || !isSentWhole(command)) return undefined;
  const keysMax = isDivisible(command) ? INDEPENDENT_KEYS_MAX : COMMAND_KEYS_MAX;
  if (keys.length > keysMax && isIndivisible(call)) return manyKeysError(keysMax);
  // A read of mixed keys is still a snapshot of the linearizable ones.
  const isRead = command.flags.has('readonly') && command.spec.family !== 'scripting';
  return isRead || isDivisible(command) ? undefined : mixedKeysErrorOf(call);
}

function isSentWhole({ spec: { family } }: Command): boolean {
  return VALUE_FAMILIES.has(family) || family === 'scripting';
}

/** The most parts of one command in flight. Each reply may be up to 32 MiB. */
const partsInFlightMax = 16;

/**
 * Wraps a handler to be atomic if its command may name several keys. Blocking commands are not wrapped,
 * because they run other commands that are. Nor is SORT, which finds its keys as it runs.
 */
export function atomically({ name, keys, family, flags }: CommandSpec, byKey: Handler): Handler {
  if (keys === undefined || !VALUE_FAMILIES.has(family) || flags.includes('blocking') || keys.isIncomplete)
    return byKey;
  const namesOneKey = keys.first === keys.last && keys.countAt === undefined && keys.after === undefined;
  // MOVE accesses its key in two databases.
  if (namesOneKey && name !== 'move') return byKey;
  const combine = divisible.get(name);
  const bySlot: Handler = (call) => {
    if (combine !== undefined) performDivided(call, byKey, combine);
    else if (isInOneSlot(call)) performInSlot(call, byKey);
    else byKey(call);
  };
  const handler: Handler = (call) => {
    if (call.keys.length < 2 || call.isInTransaction) byKey(call);
    else if (isIndivisible(call)) {
      if (combine !== undefined && mixedKeysErrorOf(call) !== undefined)
        performEachKind(call, handler, byKey, combine);
      else if (call.mode === 'read') readSnapshot(call, byKey);
      else executeAsTransaction([call]);
    } else if (isInOneSlot(call) || !isAtomicAcrossSlots(call, combine !== undefined)) bySlot(call);
    else if (call.mode === 'read') readSnapshot(call, byKey);
    else writeAcrossSlots(call, bySlot, combine !== undefined || mixesDatabases(call, call.keys));
  };
  return handler;
}

/** Runs a command once for its linearizable keys, and once for the others. */
function performEachKind(call: Call, handler: Handler, byKey: Handler, combine: Combine): void {
  const kinds = Map.groupBy(call.keys.keys(), (at) => hasLinearizablePolicy(call, call.keys[at]!));
  if (isBlind(call) && !arePairsValid(call)) byKey(call);
  else performParts(call, [...kinds.values()], () => handler, combine);
}

function isInOneSlot(call: Call): boolean {
  return areInOneSlot(call.keys) && !mixesDatabases(call, call.keys);
}

function isAtomicAcrossSlots(call: Call, canDivide: boolean): boolean {
  const isTooLong = call.keys.length > COMMAND_KEYS_MAX;
  if (call.mode === 'read') return !isTooLong && readsSnapshotOfSlots(call);
  return !(canDivide && isTooLong) && maySpanSlots(call);
}

function writeAcrossSlots(call: Call, bySlot: Handler, canDivide: boolean): void {
  sendTransaction(
    [call],
    (error, replies) => {
      const isSplit =
        error !== undefined && (lacksMajority(call, call.keys, error) || (canDivide && isTooLarge(error)));
      if (isSplit) reportSplit(call, call.keys, error);
      if (isSplit) performWith(call, bySlot, (reply) => call.reply(reply));
      else call.reply(replies[0]!);
    },
    'sent-tentatively',
  );
}

/**
 * Returns true if a call may share a transaction with its neighbours in a pipeline, because it would run as
 * one transaction anyway.
 */
export function mayShareTransaction(call: Call): boolean {
  if (call.keys.length > 1)
    return !isBlind(call) && fitsSlotTransaction(call) && !mixesDatabases(call, call.keys);
  if (mayNeedSteps(call)) return false;
  // SET with an expiry is ordered as an update, but adds a sibling; a transaction would replace all siblings.
  return call.command.spec.order !== 'plain-write' || policyOf(call, call.key).conflicts !== 'siblings';
}

/** Returns true for MSET, which does not depend on the old values and so can be written blindly. */
function isBlind({ command }: Call): boolean {
  return command.mode === 'write';
}

function performInSlot(call: Call, byKey: Handler): void {
  if (call.mode === 'read') readSnapshot(call, byKey);
  else if (isBlind(call)) writeTogether(call, byKey);
  else executeAsTransaction([call]);
}

/**
 * Writes the keys in one transaction. That can fail where blind writes would succeed. So if it definitely wrote
 * nothing, keys that need no atomicity are written one by one, as are values too large for one transaction.
 * There is no fallback after an unknown outcome: the transaction might still run, and overwrite the client's
 * next write.
 */
function writeTogether(call: Call, byKey: Handler): void {
  sendTransaction(
    [call],
    (error, replies) => {
      if (error === undefined) call.reply(replies[0]!);
      else if (
        error.outcome === 'unknown' ||
        (call.keys.some((key) => needsAtomicity(call, key, error)) && error.code !== 'pair-too-large')
      )
        call.fail(error);
      else {
        reportSplit(call, call.keys, error);
        performWith(call, byKey, (reply) => call.reply(reply));
      }
    },
    'sent-tentatively',
  );
}

function performDivided(call: Call, byKey: Handler, combine: Combine): void {
  const { keys } = call;
  if (isBlind(call) && !arePairsValid(call)) {
    byKey(call);
    return;
  }
  if (keys.length > COMMAND_KEYS_MAX) {
    if (call.mode === 'read' && areInOneSlot(keys)) performInSlot(call, byKey);
    else byKey(call);
    return;
  }
  // A blind write adds a sibling; a transaction would replace all siblings.
  const keepsSiblings = (key: ByteString): boolean => policyOf(call, key).conflicts === 'siblings';
  const { shared, singles } = divideKeys(call, isBlind(call) ? keepsSiblings : undefined);
  if (shared.length === 0) byKey(call);
  else if (shared[0]!.length === keys.length) performInSlot(call, byKey);
  else {
    const inSlot: Handler = (part) => performInSlot(part, byKey);
    const parts = singles.length === 0 ? shared : [singles, ...shared];
    performParts(call, parts, (part) => (part === singles ? byKey : inSlot), combine);
  }
}

/**
 * Returns true if MSET's arguments are valid. An invalid MSET must not be divided, so that the handler
 * rejects it before any write.
 */
function arePairsValid({ args, keys, data }: Call): boolean {
  return (
    args.length % 2 === 1 &&
    keys.every((key, at) => key.length + args[2 * at + 2]!.length <= data.pairBytesMax)
  );
}

/** Runs the command once for each part. */
function performParts(
  call: Call,
  parts: readonly (readonly number[])[],
  handlerOf: (part: readonly number[]) => Handler,
  combine: Combine,
): void {
  const { args, keys, command } = call;
  const { step } = command.spec.keys!;
  const bytesMax = replyValuesBytesMax(call);
  let bytes = 0;
  const runPart: KeyRequest<RespValue> = (_, index, done) => {
    const part = parts[index]!;
    const own = {
      args: [args[0]!, ...part.flatMap((at) => args.slice(1 + at * step, 1 + (at + 1) * step))],
      keys: part.map((at) => keys[at]!),
    };
    const answered = (reply: RespValue): void => {
      bytes += replyBytes(reply);
      done(bytes > bytesMax ? tooManyValuesError(bytesMax) : undefined, reply);
    };
    performWith(call, handlerOf(part), answered, own);
  };
  const firstKeys = parts.map(([first]) => keys[first!]!);
  const answer = (replies: readonly RespValue[]): void =>
    call.reply(failureOf(call, replies, parts) ?? combine(replies, parts));
  gather<RespValue>(call, firstKeys, runPart, answer, partsInFlightMax);
}

/** Returns the error reply if a part failed. A partially applied write replies `UNKNOWN`. */
function failureOf(
  call: Call,
  replies: readonly RespValue[],
  parts: readonly (readonly number[])[],
): ErrorReply | undefined {
  const errors = replies.filter((reply) => reply instanceof ErrorReply);
  const first = errors.find(({ code }) => code === 'UNKNOWN') ?? errors[0];
  if (first === undefined || call.mode === 'read' || errors.length === replies.length) return first;
  const applied = parts.reduce(
    (count, { length }, at) => (replies[at] instanceof ErrorReply ? count : count + length),
    0,
  );
  return new ErrorReply(
    'UNKNOWN',
    `${applied} of ${call.keys.length} keys were applied, the others may or may not be (${first.text}); read the keys to check`,
  );
}
