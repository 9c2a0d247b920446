/**
 * Commands that may wait for a key to get something: BLPOP and its like of lists and sorted sets.
 *
 * Each is a plain command (LMPOP, LMOVE, ZMPOP) that is tried again and again (`src/commands/core/blocked-clients.ts`). Keys in several slots are tried slot by slot, in
 * their order. In a transaction or script nobody waits: what is not there is answered at once, as in Redis.
 */

import { type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import type { CollectionDone } from '../../node/api/api.ts';
import { formatDouble, parseDouble } from '../../resp/number.ts';
import { type DoubleReply, ErrorReply, NULL_ARRAY, type RespValue } from '../../resp/value.ts';
import { slotOf } from '../../ring/slots.ts';
import { KIND_LIST, KIND_SORTED_SET, KIND_STREAM } from '../../rows/names.ts';
import { refusalByRights } from '../acl/permission.ts';
import { refuse } from '../core/arguments.ts';
import { expectFewKeys } from '../core/collections.ts';
import type { Call, Handler, HandlerTable } from '../core/command.ts';
import { errorReply } from '../core/error-replies.ts';
import { storedKeysOf } from '../core/key-specs.ts';
import { performWith } from '../core/node-requests.ts';
import { mpopOf, popFirst, sideOf } from '../lists/commands.ts';
import type { Side } from '../lists/positions.ts';
import { popQueryOf } from '../sorted-sets/commands.ts';

const errorTimeout = errorReply('ERR timeout is not a float or out of range');
const errorTimeoutLarge = errorReply('ERR timeout is out of range');
const errorTimeoutNegative = errorReply('ERR timeout is negative');
const errorUnblocked = new ErrorReply('UNBLOCKED', 'client unblocked via CLIENT UNBLOCK');

/** What the commands of a group wait for. */
const kindsAwaited: ReadonlyMap<string, number> = new Map([
  ['list', KIND_LIST],
  ['sorted-set', KIND_SORTED_SET],
  ['stream', KIND_STREAM],
]);
/** XREADGROUP GROUP group consumer */
const consumerAt = 3;

/** A plain command that takes something from its keys, or answers null: its name and arguments. */
type Trial = readonly Uint8Array[];

export interface Blocking {
  /** In the order in which they are tried. */
  readonly trials: readonly Trial[];
  /** Those of its keys that are to get something. */
  readonly keys: readonly ByteString[];
  /** Seconds from now, as it was typed, or milliseconds; 0 for ever. */
  readonly timeout: Uint8Array | number;
  /** What is answered for the reply of a trial. */
  readonly render?: (reply: RespValue) => RespValue;
  /** Puts back what was taken for a client that is gone by now. */
  readonly putBack?: (reply: RespValue) => Trial;
}

/** Seconds, with fractions, as milliseconds. */
function timeoutOf(bytes: Uint8Array, wall: number): number {
  const seconds = parseDouble(byteString(bytes)) ?? refuse(errorTimeout);
  const milliseconds = Math.ceil(seconds * 1000);
  if (milliseconds < 0) refuse(errorTimeoutNegative);
  return wall + milliseconds >= 2 ** 63 ? refuse(errorTimeoutLarge) : milliseconds;
}

/** Carries out a plain command in the place of a call, and gives its reply. */
export function perform(call: Call, args: Trial, done: (reply: RespValue) => void): void {
  const command = call.context.table.find(args[0]!)!;
  const keys = storedKeysOf(command, args, call.session.database);
  performWith(call, command.handler!, done, { command, args, keys });
}

function isNothing(reply: RespValue): boolean {
  return reply === null || reply === NULL_ARRAY;
}

/** What a node that is away, or a disk, is to blame for: nothing was done, and the same command may succeed later. */
const passingErrors: ReadonlySet<string> = new Set(['TRYAGAIN', 'LOADING', 'MISCONF', 'OOM']);

/**
 * Tries for a client that has waited, and answers null where it is to go on waiting. A key that has become something else does not end
 * the wait, as in Redis. But once there is what the client waits for, it is told why it cannot have it (the destination of BLMOVE is no
 * list): else it would stand in the way of those behind it for ever.
 */
function performAgain(
  call: Call,
  trial: Trial,
  awaited: readonly ByteString[],
  done: (reply: RespValue) => void,
): void {
  const { command, context, data, requestOptions, session } = call;
  const tell = (reply: RespValue): void =>
    done(reply instanceof ErrorReply && passingErrors.has(reply.code) ? null : reply);
  perform(call, trial, (reply) => {
    // The group of a reader is gone with its stream.
    if (!(reply instanceof ErrorReply) || reply.code !== 'WRONGTYPE' || command.fullName === 'xreadgroup') {
      tell(reply);
      return;
    }
    const named = new Set(storedKeysOf(context.table.find(trial[0]!)!, trial, session.database));
    const keys = awaited.filter((key) => named.has(key));
    const kind = kindsAwaited.get(command.spec.group);
    let left = keys.length;
    let isThere = false;
    const found: CollectionDone = (_, collection) => {
      isThere ||= collection?.kind === kind;
      if (--left > 0) return;
      // Once more, since it may have come after the refusal.
      if (isThere) perform(call, trial, tell);
      else done(null);
    };
    for (const key of keys) data.readCollection(key, requestOptions, found, true);
  });
}

/**
 * Tries one after the other, up to the first that gets something or fails.
 * @param awaited the keys that the client has waited for; left out at its first try
 */
function tryEach(
  call: Call,
  trials: readonly Trial[],
  done: (reply: RespValue) => void,
  awaited?: readonly ByteString[],
  at = 0,
): void {
  const tried = (reply: RespValue): void => {
    if (isNothing(reply) && at + 1 < trials.length) tryEach(call, trials, done, awaited, at + 1);
    else done(reply);
  };
  if (awaited === undefined) perform(call, trials[at]!, tried);
  else performAgain(call, trials[at]!, awaited, tried);
}

/** See `Waiter.wish`. What a reader of streams finds depends on its ids and its group, but not on which consumer it is. */
function wishOf({ command }: Call, [trial]: readonly Trial[]): string {
  if (command.spec.group !== 'stream') return command.spec.group;
  const words = command.fullName === 'xreadgroup' ? trial!.toSpliced(consumerAt, 1) : trial!;
  return JSON.stringify(words.map((word) => byteString(word)));
}

/** Carries out a command that may wait. */
export function block(call: Call, { trials, keys, timeout, render, putBack }: Blocking): void {
  const { waiting, session } = call;
  const timeoutMs = typeof timeout === 'number' ? timeout : timeoutOf(timeout, call.data.wall());
  const answer = (reply: RespValue): void => {
    const isPlain = render === undefined || isNothing(reply) || reply instanceof ErrorReply;
    call.reply(isPlain ? reply : render(reply));
  };
  if (waiting === undefined) {
    tryEach(call, trials, answer);
    return;
  }
  let isFirst = true;
  waiting.enter({
    session,
    keys,
    wish: wishOf(call, trials),
    deadline: timeoutMs === 0 ? Infinity : call.node.monotonic() + timeoutMs,
    attempt(done) {
      // Their rights may have changed while they waited.
      const refusal = isFirst ? undefined : refusalByRights(call);
      if (refusal !== undefined) {
        done(() => call.reply(refusal));
        return;
      }
      const awaited = isFirst ? undefined : keys;
      isFirst = false;
      const tried = (reply: RespValue): void => {
        const taken = (): void => {
          const isLost = session.closed && !(reply instanceof ErrorReply);
          if (isLost && putBack !== undefined) perform(call, putBack(reply), () => {});
          answer(reply);
        };
        done(isNothing(reply) ? undefined : taken);
      };
      tryEach(call, trials, tried, awaited);
    },
    giveUp: (isError) => call.reply(isError ? errorUnblocked : NULL_ARRAY),
  });
}

/**
 * LMPOP and its like, of the keys of one slot at a time.
 * @param firstAt where the keys of the call begin
 * @param rest what stands behind them
 */
function popTrials(call: Call, name: string, firstAt: number, rest: Trial): readonly Trial[] {
  expectFewKeys(call);
  const { args, keys } = call;
  const trials: Trial[] = [];
  for (let from = 0, to = 1; from < keys.length; to++) {
    if (to < keys.length && slotOf(keys[to]!) === slotOf(keys[from]!)) continue;
    const named = args.slice(firstAt + from, firstAt + to);
    trials.push([bytesOf(name), bytesOf(String(to - from)), ...named, ...rest]);
    from = to;
  }
  return trials;
}

/** What LMPOP and ZMPOP reply: a key, and what was taken from it. */
type Popped<T> = readonly [key: Uint8Array, taken: readonly T[]];
type PutBack = (reply: RespValue) => Trial;

function pushBack(side: Side): PutBack {
  return (reply) => {
    const [key, elements] = reply as Popped<Uint8Array>;
    return [bytesOf(side === 'left' ? 'lpush' : 'rpush'), key, ...elements.toReversed()];
  };
}

function addBack(reply: RespValue): Trial {
  const [key, members] = reply as Popped<readonly [member: Uint8Array, score: DoubleReply]>;
  const pairs = members.flatMap(([member, { value }]) => [bytesOf(formatDouble(value)), member]);
  return [bytesOf('zadd'), key, ...pairs];
}

/** BLPOP and its like, which take one. @param where `left`, or `min` of sorted sets */
function popping(name: string, where: string, putBack: PutBack): Handler {
  return (call) =>
    block(call, {
      trials: popTrials(call, name, 1, [bytesOf(where)]),
      keys: call.keys,
      timeout: call.args.at(-1)!,
      render: (reply) => (reply as Popped<RespValue>).flat(2) as RespValue[],
      putBack,
    });
}

/** BLMPOP and BZMPOP. @param check says how to put back, or ends a command that makes no sense */
function poppingMany(name: string, check: (args: readonly Uint8Array[]) => PutBack): Handler {
  return (call) => {
    const { args, keys } = call;
    const putBack = check(args);
    const trials = popTrials(call, name, 3, args.slice(3 + keys.length));
    block(call, { trials, keys, timeout: args[1]!, putBack });
  };
}

function lmpop(call: Call): void {
  const { args, keys } = call;
  // Where it makes no sense it has no keys.
  mpopOf(args, 1);
  const trials = popTrials(call, 'lmpop', 2, args.slice(2 + keys.length));
  if (trials.length === 1) popFirst(call);
  else tryEach(call, trials, (reply) => call.reply(reply));
}

/** What was moved is not lost with the client: it stands in the other list. */
function moving(call: Call, from: Uint8Array, to: Uint8Array): void {
  const [, source, destination] = call.args;
  const trial = [bytesOf('lmove'), source!, destination!, from, to];
  block(call, { trials: [trial], keys: [call.key], timeout: call.args.at(-1)! });
}

export const BLOCKING_HANDLERS: HandlerTable = {
  lmpop,
  blpop: popping('lmpop', 'left', pushBack('left')),
  brpop: popping('lmpop', 'right', pushBack('right')),
  blmpop: poppingMany('lmpop', (args) => pushBack(mpopOf(args, 2).side)),
  bzpopmin: popping('zmpop', 'min', addBack),
  bzpopmax: popping('zmpop', 'max', addBack),
  bzmpop: poppingMany('zmpop', (args) => {
    popQueryOf(args, 2);
    return addBack;
  }),
  blmove: (call) => {
    const [, , , from, to] = call.args;
    sideOf(from!);
    sideOf(to!);
    moving(call, from!, to!);
  },
  brpoplpush: (call) => moving(call, bytesOf('right'), bytesOf('left')),
};
