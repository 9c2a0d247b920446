/**
 * Blocking commands on lists and sorted sets: BLPOP, BLMOVE, BZPOPMIN and their variants.
 *
 * Each retries a non-blocking command (LMPOP, LMOVE, ZMPOP) until that returns an element, and
 * `src/commands/blocking/blocked-clients.ts` decides where it waits. Keys that no transaction can access together are tried
 * slot by slot, in argument order. As in Redis, a command in a transaction or script never blocks. Nor does a retry
 * with a request id, which only settles the outcome of the earlier attempt.
 */

import { type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import { runToEnd } from '../../base/steps.ts';
import type { CollectionDone } from '../../node/api/api.ts';
import { KeyWait } from '../../node/api/key-wait.ts';
import { MajorityDownError } from '../../node/api/majority-down.ts';
import { isSamePolicy, type Policy } from '../../policy/policy.ts';
import { decoded } from '../../resp/long-reply.ts';
import { formatDouble, parseDouble } from '../../resp/number.ts';
import {
  type DoubleReply,
  EncodedReply,
  ErrorReply,
  isNullReply,
  NULL_ARRAY,
  type RespValue,
} from '../../resp/value.ts';
import { slotOf } from '../../ring/slots.ts';
import type { Side } from '../../rows/list-positions.ts';
import { KIND_LIST, KIND_SORTED_SET, KIND_STREAM } from '../../rows/names.ts';
import { permissionError } from '../acl/authorization.ts';
import { refuse } from '../arguments.ts';
import { checkKeyCount } from '../collections/collections.ts';
import { ERROR_TIMEOUT_NEGATIVE, ERROR_TIMEOUT_RANGE, errorReply } from '../error-replies.ts';
import { performWith } from '../execution/node-requests.ts';
import { maySpanSlots } from '../execution/transaction-scope.ts';
import { mpopOf, popFirst, sideOf } from '../lists/commands.ts';
import { performOnce } from '../once/perform.ts';
import { popFirstMembers, scoreSideOf } from '../sorted-sets/commands.ts';
import type { Claim } from '../streams/claim-time.ts';
import type { Call, Handler, HandlerTable } from '../table/command.ts';
import { storedKeysOf } from '../table/key-specs.ts';
import { type LeaderAttempt, mayWaitAtLeader, waitAtLeader } from './leader-wait.ts';

const errorTimeout = errorReply('ERR timeout is not a float or out of range');
export const ERROR_UNBLOCKED: ErrorReply = new ErrorReply('UNBLOCKED', 'client unblocked via CLIENT UNBLOCK');
const errorInputEnded = errorReply(
  'ERR the client has closed its side of the connection, so the blocking command was not executed; keep the connection open until the reply',
);

/** How long after a wait has timed out the next command may still continue it (`Session.wait`). */
const placeKeptMs = 500;

/** The data type that the commands of each family wait for. */
const awaitedKinds: ReadonlyMap<string, number> = new Map([
  ['list', KIND_LIST],
  ['sorted-set', KIND_SORTED_SET],
  ['stream', KIND_STREAM],
]);

/** The name and arguments of a non-blocking command that returns data from its keys, or null. */
type Attempt = readonly Uint8Array[];

export interface BlockingRequest {
  /** The commands to try, in order. */
  readonly attempts: readonly Attempt[];
  /** The keys to block on. */
  readonly keys: readonly ByteString[];
  /** The unparsed argument in seconds, or a number of milliseconds. 0 blocks forever. */
  readonly timeout: Uint8Array | number;
  /** See `Waiter.queueKey`. It defaults to the data type. */
  readonly queueKey?: string;
  /** Set for XREADGROUP with CLAIM, whose attempt can succeed as time passes. */
  readonly claim?: Claim | undefined;
  /** Converts the reply of a successful attempt to the client's reply. */
  readonly render?: (reply: RespValue) => RespValue;
  /** Returns the command that restores the popped elements if the client has disconnected. */
  readonly putBack?: (reply: RespValue) => Attempt;
}

/** Parses a timeout in fractional seconds, and returns milliseconds. */
function timeoutOf(bytes: Uint8Array, wall: number): number {
  const seconds = parseDouble(byteString(bytes)) ?? refuse(errorTimeout);
  const milliseconds = Math.ceil(seconds * 1000);
  if (milliseconds < 0) refuse(ERROR_TIMEOUT_NEGATIVE);
  return wall + milliseconds >= 2 ** 63 ? refuse(ERROR_TIMEOUT_RANGE) : milliseconds;
}

/**
 * Executes a non-blocking command on behalf of a call, and passes its reply to `done`.
 * @param isPassedOn see `performWith`
 */
export function perform(
  call: Call,
  args: Attempt,
  done: (reply: RespValue) => void,
  isPassedOn = false,
): void {
  const { requestId } = call;
  if (requestId !== undefined) {
    performOnce(call, { ...requestId, isPoll: !requestId.isRetry }, args, done);
    return;
  }
  const command = call.context.table.find(args[0]!)!;
  const keys = storedKeysOf(command, args, call.session.database);
  performWith(call, command.handler!, done, { command, args, keys, isPassedOn });
}

/** The commands that may return many elements, and reply exactly as their attempt does. */
const passingOn: ReadonlySet<string> = new Set(['blmpop', 'bzmpop', 'xread', 'xreadgroup']);

/** Like `perform`, for an attempt of the call itself. */
function performAttempt(call: Call, args: Attempt, done: (reply: RespValue) => void): void {
  perform(call, args, done, passingOn.has(call.command.fullName));
}

/** Transient errors of an unavailable node or disk: nothing was applied, and a retry may succeed. */
const transientErrors: ReadonlySet<string> = new Set(['TRYAGAIN', 'LOADING', 'MISCONF', 'OOM']);

/**
 * Retries a command for a blocked client, and yields null if the client should stay blocked. As in Redis, a
 * key that changed to another type does not unblock it. But once the awaited data exists, WRONGTYPE is
 * reported (the destination of BLMOVE is not a list); otherwise the client would hold up the queue behind it
 * forever.
 */
function retry(
  call: Call,
  attempt: Attempt,
  awaited: readonly ByteString[],
  done: (reply: RespValue) => void,
): void {
  const { command, context, data, requestOptions, session } = call;
  const report = (reply: RespValue): void =>
    done(reply instanceof ErrorReply && transientErrors.has(reply.code) ? null : reply);
  performAttempt(call, attempt, (reply) => {
    // XREADGROUP fails at once, because its consumer group was deleted with the stream.
    if (!(reply instanceof ErrorReply) || reply.code !== 'WRONGTYPE' || command.fullName === 'xreadgroup') {
      report(reply);
      return;
    }
    const named = new Set(storedKeysOf(context.table.find(attempt[0]!)!, attempt, session.database));
    const keys = awaited.filter((key) => named.has(key));
    const kind = awaitedKinds.get(command.spec.family);
    let remaining = keys.length;
    let exists = false;
    const found: CollectionDone = (_, collection) => {
      exists ||= collection?.kind === kind;
      if (--remaining > 0) return;
      // Try once more, because the data may have arrived after the error.
      if (exists) performAttempt(call, attempt, report);
      else done(null);
    };
    for (const key of keys) data.readCollection(key, requestOptions, found, true);
  });
}

/**
 * Tries the commands in order, until one returns data or an error.
 * @param awaited the keys that the client is blocked on; omitted on its first attempt
 */
function tryEach(
  call: Call,
  attempts: readonly Attempt[],
  done: (reply: RespValue) => void,
  awaited?: readonly ByteString[],
  at = 0,
): void {
  const tried = (reply: RespValue): void => {
    if (isNullReply(reply) && at + 1 < attempts.length) tryEach(call, attempts, done, awaited, at + 1);
    else done(reply);
  };
  if (awaited === undefined) performAttempt(call, attempts[at]!, tried);
  else retry(call, attempts[at]!, awaited, tried);
}

/** Returns the popped elements of a client that has disconnected to their key. */
function restore(call: Call, args: Attempt): void {
  const command = call.context.table.find(args[0]!)!;
  const keys = storedKeysOf(command, args, call.session.database);
  const requestOptions = { ...call.requestOptions, isUndo: true };
  performWith(call, command.handler!, () => {}, { command, args, keys, requestOptions });
}

/** Returns the `since` of the session's latest wait if the call continues that, and otherwise 0. */
function sinceOf({ session: { wait }, keys, node }: Call, queueKey: string): number {
  if (wait?.queueKey !== queueKey || node.monotonic() - wait.timedOutAt > placeKeptMs) return 0;
  return wait.keys.length === keys.length && wait.keys.every((key, at) => key === keys[at]) ? wait.since : 0;
}

/** Executes a blocking command. */
export function block(call: Call, request: BlockingRequest): void {
  const { attempts, keys, timeout, render, putBack, claim } = request;
  const { blockedClients, command, session } = call;
  const { queueKey = command.spec.family } = request;
  const timeoutMs = typeof timeout === 'number' ? timeout : timeoutOf(timeout, call.data.wall());
  const answer = (reply: RespValue): void => {
    const isPlain = render === undefined || isNullReply(reply) || reply instanceof ErrorReply;
    call.reply(isPlain ? reply : render(reply));
  };
  if (blockedClients === undefined || call.requestId?.isRetry === true) {
    tryEach(call, attempts, answer);
    return;
  }
  // The connection may have ended while its earlier commands ran. An element for it would be lost.
  if (session.closed || session.link.hasInputEnded === true) refuse(errorInputEnded);
  let isFirst = true;
  /** The policies of the call's keys when it was last sent to a leader. */
  let policies: readonly Policy[] = [];
  const answerOf = (reply: RespValue): (() => void) | undefined => {
    if (isNullReply(reply)) return undefined;
    return () => {
      // With a request id, the client's retry receives the elements.
      const isLost = session.closed && call.requestId === undefined && !(reply instanceof ErrorReply);
      if (isLost && putBack !== undefined)
        restore(call, putBack(reply instanceof EncodedReply ? runToEnd(decoded(reply)) : reply));
      answer(reply);
    };
  };
  /**
   * The user's permissions may have changed while the client was blocked. They are checked before each attempt, and never after
   * it: an attempt that a leader has served has had its effect, so its client must get the reply.
   */
  const rejectionOf = (): (() => void) | undefined => {
    const rejection = isFirst ? undefined : permissionError(call);
    return rejection && (() => call.reply(rejection));
  };
  blockedClients.enter({
    session,
    keys,
    queueKey,
    isRead: command.flags.has('readonly'),
    deadline: timeoutMs === 0 ? Infinity : call.node.monotonic() + timeoutMs,
    attempt(done) {
      const rejection = rejectionOf();
      if (rejection !== undefined) {
        done(rejection);
        return;
      }
      const awaited = isFirst ? undefined : keys;
      isFirst = false;
      tryEach(call, attempts, (reply) => done(answerOf(reply)), awaited);
    },
    mayWaitAtLeader: () => attempts.length === 1 && mayWaitAtLeader(call),
    hasOutdatedPolicy: () =>
      policies.some((policy, at) => !isSamePolicy(policy, call.node.policyOf(call.keys[at]!))),
    waitAtLeader(done) {
      policies = call.keys.map((key) => call.node.policyOf(key));
      const wait = new KeyWait(keys, queueKey, sinceOf(call, queueKey), !isFirst);
      session.wait = wait;
      const attempt: LeaderAttempt = {
        args: attempts[0]!,
        // XREADGROUP fails at once if its stream is deleted.
        kind: command.fullName === 'xreadgroup' ? 0 : awaitedKinds.get(command.spec.family)!,
        claim,
        isPassedOn: passingOn.has(command.fullName),
      };
      const ended = (reply: RespValue, error: CodedError | undefined): void => {
        // After an error without an effect the client stays blocked, unless its command has yet to run. Without a majority,
        // the policy may let that run in parts.
        const isTransient =
          error !== undefined &&
          error.outcome !== 'unknown' &&
          (wait.hasWaited || error.code === 'overloaded' || error instanceof MajorityDownError);
        isFirst &&= isTransient && !wait.hasWaited;
        done(isTransient ? undefined : answerOf(reply));
      };
      const rejection = rejectionOf();
      if (rejection !== undefined) done(rejection);
      else if (isFirst && command.fullName === 'xreadgroup' && call.data.eventClasses !== 0) {
        // The first run may create the consumer, and a run that is parked publishes no events.
        tryEach(call, attempts, (reply) => {
          isFirst = false;
          wait.hasWaited = true;
          if (isNullReply(reply)) waitAtLeader(call, attempt, wait, ended);
          else done(answerOf(reply));
        });
      } else waitAtLeader(call, attempt, wait, ended);
      return wait;
    },
    giveUp: (isError) => call.reply(isError ? ERROR_UNBLOCKED : NULL_ARRAY),
  });
}

/**
 * Builds one LMPOP or ZMPOP command for each run of consecutive keys in the same slot.
 * @param firstAt the index of the first key in the call's arguments
 * @param rest the arguments after the keys
 * @param isWhole build one command for all keys
 */
function popAttempts(
  call: Call,
  name: string,
  firstAt: number,
  rest: Attempt,
  isWhole: boolean = call.isInTransaction || maySpanSlots(call),
): readonly Attempt[] {
  checkKeyCount(call);
  const { args, keys } = call;
  const attempts: Attempt[] = [];
  for (let from = 0, to = 1; from < keys.length; to++) {
    if (to < keys.length && (isWhole || slotOf(keys[to]!) === slotOf(keys[from]!))) continue;
    const named = args.slice(firstAt + from, firstAt + to);
    attempts.push([bytesOf(name), bytesOf(String(to - from)), ...named, ...rest]);
    from = to;
  }
  return attempts;
}

/** The reply of LMPOP and ZMPOP: a key and the elements popped from it. */
type Popped<T> = readonly [key: Uint8Array, taken: readonly T[]];
type PutBack = (reply: RespValue) => Attempt;

function pushBack(side: Side): PutBack {
  return (reply) => {
    const [key, elements] = reply as Popped<Uint8Array>;
    return [bytesOf(side === 'left' ? 'lpush' : 'rpush'), key, ...elements.toReversed()];
  };
}

function addBack(reply: RespValue): Attempt {
  const [key, members] = reply as Popped<readonly [member: Uint8Array, score: DoubleReply]>;
  const pairs = members.flatMap(([member, { value }]) => [bytesOf(formatDouble(value)), member]);
  return [bytesOf('zadd'), key, ...pairs];
}

/**
 * Returns the handler of BLPOP, BRPOP, BZPOPMIN or BZPOPMAX, which pop one element.
 * @param where `left` or `right`; `min` or `max` for sorted sets
 */
function popHandler(name: string, where: string, putBack: PutBack): Handler {
  return (call) =>
    block(call, {
      attempts: popAttempts(call, name, 1, [bytesOf(where)]),
      keys: call.keys,
      timeout: call.args.at(-1)!,
      render: (reply) => (reply as Popped<RespValue>).flat(2) as RespValue[],
      putBack,
    });
}

/**
 * Returns the handler of BLMPOP or BZMPOP.
 * @param check validates the arguments, and returns the function that restores popped elements
 */
function multiPopHandler(name: string, check: (args: readonly Uint8Array[]) => PutBack): Handler {
  return (call) => {
    const { args, keys } = call;
    const putBack = check(args);
    const attempts = popAttempts(call, name, 3, args.slice(3 + keys.length));
    block(call, { attempts, keys, timeout: args[1]!, putBack });
  };
}

/** Executes LMPOP or ZMPOP, slot by slot if `isSplit`. Outside a transaction, keys of several slots get here only then. */
function popFromAny(call: Call, pop: Handler, isSplit: boolean): void {
  const { args, keys, command } = call;
  const attempts = popAttempts(call, command.fullName, 2, args.slice(2 + keys.length), !isSplit);
  if (attempts.length === 1) pop(call);
  else tryEach(call, attempts, (reply) => call.reply(reply));
}

function lmpop(call: Call): void {
  // Validate first: with an invalid `numkeys` the call has no keys.
  mpopOf(call.args, 1, sideOf);
  popFromAny(call, popFirst, !call.isInTransaction);
}

/** It is split only for lack of a majority, so that BZPOPMIN stays available. */
function zmpop(call: Call): void {
  mpopOf(call.args, 1, scoreSideOf);
  popFromAny(call, popFirstMembers, !call.isInTransaction && maySpanSlots(call));
}

/**
 * Executes BLMOVE or BRPOPLPUSH. Nothing needs restoring after a disconnect, because the element is in the
 * destination list.
 */
function blockingMove(call: Call, from: Uint8Array, to: Uint8Array): void {
  const [, source, destination] = call.args;
  const attempt = [bytesOf('lmove'), source!, destination!, from, to];
  block(call, { attempts: [attempt], keys: [call.key], timeout: call.args.at(-1)! });
}

export const BLOCKING_HANDLERS: HandlerTable = {
  lmpop,
  zmpop,
  blpop: popHandler('lmpop', 'left', pushBack('left')),
  brpop: popHandler('lmpop', 'right', pushBack('right')),
  blmpop: multiPopHandler('lmpop', (args) => pushBack(mpopOf(args, 2, sideOf).side)),
  bzpopmin: popHandler('zmpop', 'min', addBack),
  bzpopmax: popHandler('zmpop', 'max', addBack),
  bzmpop: multiPopHandler('zmpop', (args) => {
    mpopOf(args, 2, scoreSideOf);
    return addBack;
  }),
  blmove: (call) => {
    const [, , , from, to] = call.args;
    sideOf(from!);
    sideOf(to!);
    blockingMove(call, from!, to!);
  },
  brpoplpush: (call) => blockingMove(call, bytesOf('right'), bytesOf('left')),
};
