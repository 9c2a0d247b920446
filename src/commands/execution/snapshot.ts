/**
 * Reads a consistent snapshot of several keys that one transaction can access.
 *
 * The command normally runs as a transaction at their leader, in the same queue as the transactions
 * that change its keys. With R=1 a replica answers from its own rows instead: it stores a transaction in one
 * write batch, so it holds all of it or none.
 *
 * If the transaction cannot run, as with too large a reply, the keys are read one by one. So they are if it fails under a weaker
 * policy, which keeps the command as available as GET. For linearizable keys, and for other logged keys while they have a
 * majority, that result counts only if their versions were the same before and after: a double collect (Afek et al. 1993).
 */

import { type ByteString, equalBytes } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { LARGE_BYTES, type ReadOptions } from '../../node/api/large-values.ts';
import { MajorityDownError } from '../../node/api/majority-down.ts';
import { ErrorReply, type RespValue } from '../../resp/value.ts';
import { slotOf } from '../../ring/slots.ts';
import { withoutValue } from '../session/option-variants.ts';
import type { Call, Handler } from '../table/command.ts';
import { sendTransaction, trackExpiry } from '../transactions/send.ts';
import { gather, performWith, silent } from './node-requests.ts';
import {
  areInOneSlot,
  COMMAND_KEYS_MAX,
  fitsSlotTransaction,
  isIndivisible,
  isOrdered,
  isTooLarge,
  maySpanSlots,
  needsAtomicity,
  policyOf,
  reportSplit,
} from './transaction-scope.ts';

/** The most double collects before the command fails. */
const attemptsMax = 4;
const errorChanging = new CodedError(
  'overloaded',
  'none',
  `the keys kept changing while they were read one by one, so there is no snapshot of them; name fewer keys, all of one policy`,
);

/**
 * Executes a read-only call with several keys.
 * @param byKey the command's handler, which reads each key separately
 */
export function readSnapshot(call: Call, byKey: Handler): void {
  const { keys } = call;
  const isTooLong = keys.length > COMMAND_KEYS_MAX && !isIndivisible(call);
  if (isLocalRead(call, keys)) byKey(call);
  else if (isTooLong || !(fitsSlotTransaction(call) || maySpanSlots(call))) readValidated(call, byKey);
  else {
    const stage = isIndivisible(call) ? 'sent' : 'sent-tentatively';
    trackExpiry(call);
    sendTransaction([call], (error, [reply]) => finishSnapshot(call, byKey, error, reply!), stage);
  }
}

function finishSnapshot(call: Call, byKey: Handler, error: CodedError | undefined, reply: RespValue): void {
  if (error === undefined) call.reply(reply);
  // Separate reads would see the later commands of the connection.
  else if (mayReadByKey(call, error) && call.session.pipeline.retract(call))
    readValidated(call, byKey, error);
  else call.fail(error);
}

/** Returns true if separate reads may succeed where their transaction has failed. */
function mayReadByKey(call: Call, error: CodedError): boolean {
  if (isTooLarge(error)) return true;
  if (error.code === 'internal' || isIndivisible(call)) return false;
  return error instanceof MajorityDownError || areInOneSlot(call.keys);
}

/** Returns true if a read of several slots is a snapshot. With R=1, the user has chosen the nearest rows instead. */
export function readsSnapshotOfSlots(call: Call): boolean {
  if (!maySpanSlots(call)) return isIndivisible(call);
  const isAlone = call.node.table.members.length === 1;
  const needsQuorum = (key: ByteString): boolean =>
    isAlone || call.node.replicas === 1 || policyOf(call, key).r > 1 || isOrdered(call, key);
  return call.keys.some(needsQuorum);
}

/** Returns true if this node reads all keys synchronously from its own rows, so that no write can come between them. */
function isLocalRead(call: Call, keys: readonly ByteString[]): boolean {
  const { node } = call;
  const isAlone = node.table.members.length === 1;
  // Reads of large rows take turns, so only the first would be synchronous.
  const options: ReadOptions = { ...silent(call), isSmallOnly: true };
  return keys.every((key) => {
    if (!isAlone && (policyOf(call, key).r > 1 || isOrdered(call, key))) return false;
    // Copies of hot keys differ in age.
    if (!node.table.isReplica(slotOf(key), node.id)) return false;
    let isAnswered = false;
    node.read(key, options, (error, row) => {
      isAnswered = error === undefined && (row?.length ?? 0) <= LARGE_BYTES;
    });
    return isAnswered;
  });
}

/** A key that expires keeps its context. */
interface KeyState {
  readonly context: Uint8Array;
  readonly exists: boolean;
}

function isSameState(a: KeyState, b: KeyState): boolean {
  return a.exists === b.exists && equalBytes(a.context, b.context);
}

/** Reads key by key, and retries until no key that `needsAtomicity` changed during the read. */
function readValidated(call: Call, byKey: Handler, failure?: CodedError): void {
  // A key that is named twice is read twice.
  const named = call.keys.filter((key) => needsAtomicity(call, key, failure));
  const validated = [...new Set(named)];
  if (named.length < 2) {
    if (failure !== undefined) reportSplit(call, call.keys, failure);
    performWith(call, byKey, (reply) => call.reply(reply), { isPassedOn: true });
    return;
  }
  const collect = (then: (states: readonly KeyState[]) => void): void => {
    gather<KeyState>(
      call,
      validated,
      (key, _, done) =>
        call.data.readVersions(key, withoutValue(call.requestOptions), (error, read) =>
          done(error, { context: read?.context as Uint8Array, exists: read?.versions.length !== 0 }),
        ),
      then,
    );
  };
  const attempt = (before: readonly KeyState[], attemptsLeft: number): void =>
    performWith(call, byKey, (reply) => {
      if (reply instanceof ErrorReply) {
        call.reply(reply);
        return;
      }
      collect((after) => {
        if (after.every((state, at) => isSameState(state, before[at]!))) call.reply(reply);
        else if (attemptsLeft > 1) attempt(after, attemptsLeft - 1);
        else call.fail(errorChanging);
      });
    });
  collect((before) => attempt(before, attemptsMax));
}
