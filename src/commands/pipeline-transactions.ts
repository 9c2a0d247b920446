/**
 * Combines consecutive commands of a pipeline into one transaction, where each would otherwise wait a round trip for the one before.
 * Each command succeeds or fails alone, as in EXEC. There are two such cases:
 *
 * - Commands on logged keys of several groups, which `session/order-rules.ts` keeps in order.
 * - Updates of leaderless keys in one slot, and scripts on such keys over several slots.
 */

import type { CodedError, ErrorCode } from '../base/errors.ts';
import { isForeignCollectionError } from '../node/api/foreign-collection.ts';
import { ERROR_SCRIPT_KILLED } from '../ports/scripts.ts';
import { slotOf } from '../ring/slots.ts';
import { isPermitted } from './acl/authorization.ts';
import { isAwaited } from './blocking/awaited-keys.ts';
import { mayNeedSteps } from './dump/restore-steps.ts';
import { hasLargeKey, noteLargeKey, replyNotingSize } from './execution/large-keys.ts';
import { areInOneSlot, maySpanSlots } from './execution/transaction-scope.ts';
import { mayShareTransaction, VALUE_FAMILIES } from './multi-key.ts';
import { admitCombinedId } from './once/commands.ts';
import { type Footprint, GROUP_NONE, GROUP_WIDE } from './session/order-rules.ts';
import { TRANSACTION_BYTES_MAX } from './session/queued-commands.ts';
import { Call } from './table/command.ts';
import { executeAsTransaction, sendTransaction, trackExpiry } from './transactions/send.ts';

/** The most scripts in one transaction. Each may block the node until it moves to a thread. */
const scriptsMax = 16;
/** The limits of a wide transaction. One node runs all of them, and a larger one would delay the others. */
const keysMax = 256;
const bytesMax = 1024 * 1024;
/**
 * Commands that write, and change their group less often than this, take turns instead. Borrowing their partitions would take
 * as many round trips, and would draw the requests of other clients to the wide leader.
 */
const groupChangesMin = 8;

/** Each command of a transaction would meet these errors too, after another wait. */
const sharedErrors: ReadonlySet<ErrorCode> = new Set(['deadline-exceeded', 'unavailable']);

/** Counts and logs a call that has joined the transaction of `first`. */
export type AdmitCall = (call: Call, first: Call) => void;

/** Lets a call wait for the rest of the buffered input if that may join its transaction, and returns true in that case. */
export function holdForInput(call: Call): boolean {
  const { hasMoreInput, replyMode, queued, subscriptions, held, pipeline, tracking } = call.session;
  // CLIENT REPLY SKIP and CLIENT CACHING apply to the next command that starts.
  if (!hasMoreInput || replyMode !== 'on' || tracking?.isExcepted === true || queued !== undefined)
    return false;
  // A subscriber's commands must start in order; see `src/commands/session/message-order.ts`.
  if (subscriptions !== undefined && subscriptions.size > 0) return false;
  if (pipeline.pending === 1 && mayLeadWide(call)) call.stage = 'combined';
  else if (!mayLeadLeaderless(call)) return false;
  held.push(call);
  return true;
}

/** Runs a call together with commands that are queued behind it. Returns false if no command can join it. */
export function runCombined(first: Call, admit: AdmitCall): boolean {
  if (first.session.pipeline.waiting === 0) return false;
  const isLeaderless = first.group === GROUP_NONE;
  const others = isLeaderless ? takeLeaderless(first) : takeWide(first);
  if (others.length === 0) return false;
  for (const other of others) admit(other, first);
  if (isLeaderless) executeAsTransaction([first, ...others]);
  else executeWide([first, ...others]);
  return true;
}

// Wide transactions.

function mayLeadWide(call: Call): boolean {
  if (call.group === GROUP_NONE) return false;
  const { members, replicaCount } = call.node.table;
  return members.length > replicaCount && mayRunWide(call);
}

function mayRunWide(call: Call): boolean {
  if (call.keys.length === 0 || !(call.group >= 0 || call.group === GROUP_WIDE) || !call.keepsOrder)
    return false;
  if (hasLargeKey(call)) return false;
  // A blocked client is served only after the whole transaction, whose later commands could see or remove its element.
  if (call.keys.some((key) => isAwaited(call.node, key))) return false;
  return call.requestId === undefined && (isScript(call) || isValueCommand(call)) && !mayNeedSteps(call);
}

function takeWide(first: Call): readonly Call[] {
  if (!mayLeadWide(first)) return [];
  const { session, node } = first;
  const fits = sizeLimitOf(first, bytesMax);
  let keyCount = first.keys.length;
  const joins = (next: Footprint): boolean => {
    if (!(next instanceof Call) || !mayRunWide(next) || !isPermitted(next)) return false;
    if (node.topology.hasSites && !maySpanSlots(first, [first.key, ...next.keys])) return false;
    keyCount += next.keys.length;
    return keyCount <= keysMax && fits(next);
  };
  const others = session.pipeline.peekAfter(first, joins) as Call[];
  const calls = [first, ...others];
  const changes = others.filter(({ group }, at) => group !== calls[at]!.group).length;
  const isReadOnly = calls.every(({ mode }) => mode === 'read');
  if (changes < (isReadOnly ? 1 : groupChangesMin)) return [];
  let left = others.length;
  session.pipeline.takeNext(() => left-- > 0);
  for (const call of calls) call.stage = 'combined';
  return others;
}

/** If the transaction fails without an effect, each command runs alone, so that one key or command does not fail the others. */
function executeWide(calls: readonly Call[]): void {
  for (const call of calls) if (call.mode === 'read') trackExpiry(call);
  sendTransaction(calls, (error, replies) => {
    if (error !== undefined) noteForeignCollection(calls, error);
    const repeated = new Set(error === undefined ? [] : calls.filter((call) => mayRunAgain(call, error)));
    if (repeated.size > 0) calls[0]!.session.pipeline.restart(repeated);
    for (const [at, call] of calls.entries()) if (!repeated.has(call)) replyNotingSize(call, replies[at]!);
  });
}

/** The error does not say which script was killed, so all fail. */
function mayRunAgain(call: Call, { code, outcome, message }: CodedError): boolean {
  if (message === ERROR_SCRIPT_KILLED.message && isScript(call)) return false;
  return outcome !== 'unknown' && !sharedErrors.has(code);
}

function noteForeignCollection(calls: readonly Call[], error: CodedError): void {
  const key = calls.flatMap(({ keys }) => keys).find((each) => isForeignCollectionError(error, each));
  if (key !== undefined) noteLargeKey(calls[0]!, key);
}

// On leaderless keys.

/** Returns true if later commands on its key would otherwise wait a round trip each. In a log, they overlap. */
function mayLeadLeaderless(call: Call): boolean {
  return call.group === GROUP_NONE && ((call.mode === 'update' && isValueCommand(call)) || isScript(call));
}

function takeLeaderless(first: Call): readonly Call[] {
  const { session } = first;
  // Combined reads would bypass client-side caching tracking.
  if (!mayLeadLeaderless(first) || session.tracking !== undefined) return [];
  const slot = slotOf(first.key);
  const isAlike = isInSlot(first, slot)
    ? (each: Call): boolean => isInSlot(each, slot) && mayShareTransaction(each)
    : isScriptAcrossSlots;
  if (!isAlike(first)) return [];
  const fits = sizeLimitOf(first, TRANSACTION_BYTES_MAX);
  const joins = (next: Footprint): boolean => {
    if (!(next instanceof Call) || !(isScript(next) || (isValueCommand(next) && next.mode !== 'write')))
      return false;
    return isPermitted(next) && isAlike(next) && admitCombinedId(first, next) && fits(next);
  };
  return session.pipeline.takeCombinable(first, joins) as Call[];
}

function isScriptAcrossSlots(call: Call): boolean {
  return isScript(call) && !areInOneSlot(call.keys) && maySpanSlots(call);
}

function isInSlot({ keys }: Call, slot: number): boolean {
  return keys.every((key) => slotOf(key) === slot);
}

// The commands that any transaction may hold. A transaction has one policy, so `DURE.WITH` keeps a command out.

/** Returns true if a call only accesses the values or row metadata of its keys. */
function isValueCommand({ command, keys, mode, barrier, isOverridden }: Call): boolean {
  if (keys.length === 0 || barrier || isOverridden || !VALUE_FAMILIES.has(command.spec.family)) return false;
  return mode !== 'read' || !command.fullName.includes('|');
}

/** Returns true if a call runs a script or function with declared keys. */
function isScript({ command, keys, isOverridden }: Call): boolean {
  return command.spec.family === 'scripting' && keys.length > 0 && !isOverridden;
}

/** Returns a function that adds a call to the transaction of `first`, and returns false once that is too large. */
function sizeLimitOf(first: Call, argumentBytesMax: number): (next: Call) => boolean {
  let bytes = 0;
  let scripts = 0;
  const fits = (next: Call): boolean => {
    for (const { length } of next.args) bytes += length + 4;
    if (isScript(next)) scripts++;
    return bytes <= argumentBytesMax && scripts <= scriptsMax;
  };
  fits(first);
  return fits;
}
