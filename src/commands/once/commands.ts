/**
 * `DURE.ONCE id time FIRST|RETRY command args…`, the prefix that gives a command a request id.
 *
 * A command that can keep an idempotency record (`idempotency-records.ts`) runs as a transaction, even a blind write.
 * Any other command runs as usual on its first attempt, and is rejected on a retry.
 */

import { byteString } from '../../base/bytes.ts';
import { parseSafeInteger } from '../../resp/number.ts';
import type { ErrorReply } from '../../resp/value.ts';
import { isWord } from '../arguments.ts';
import { mayNeedSteps } from '../dump/restore-steps.ts';
import { errorReply } from '../error-replies.ts';
import { fitsSlotTransaction, maySpanSlots, policyOf } from '../execution/transaction-scope.ts';
import { isDivisible, VALUE_FAMILIES } from '../multi-key.ts';
import type { Call, Command, Handler, RequestId } from '../table/command.ts';
import { executeAsTransaction } from '../transactions/send.ts';
import { noIdError, supportsRequestIds } from './idempotency-records.ts';

/** The index of the command name after the prefix. */
export const ONCE_COMMAND_AT = 4;

const idBytesMax = 64;

const errorSyntax = errorReply(
  `ERR DURE.ONCE: expected an id of 1 to ${idBytesMax} bytes, a time in Unix microseconds, FIRST or RETRY, and a command`,
);
const errorCommand = noIdError('only a write to keys of one slot can be retried with a request id');
const errorPolicy = noIdError(
  'a retry with a request id needs a last-write-wins policy whose W is a majority',
);

/** Parses the prefix. The arity must have been checked. */
export function parseRequestId(args: readonly Uint8Array[]): RequestId | ErrorReply {
  const id = args[1]!;
  const time = parseSafeInteger(args[2]!) ?? 0;
  const isFirst = isWord(args[3]!, 'FIRST');
  if (id.length === 0 || id.length > idBytesMax || time <= 0) return errorSyntax;
  if (!isFirst && !isWord(args[3]!, 'RETRY')) return errorSyntax;
  return { name: byteString(id), time, isRetry: !isFirst };
}

/** Dure's own writes, whose handlers keep the idempotency record themselves. */
const ownWrites: ReadonlySet<string> = new Set(['dure.set', 'dure.del', 'dure.transact']);

function isSlotWrite({ spec: { family }, flags, fullName }: Command): boolean {
  if (family === 'scripting' || ownWrites.has(fullName)) return true;
  return VALUE_FAMILIES.has(family) && flags.has('write') && !flags.has('no_multi');
}

function policiesSupportRequestIds(call: Call): boolean {
  return call.keys.every((key) => supportsRequestIds(policyOf(call, key), call.node.table));
}

/** Returns why a call cannot keep an idempotency record, or undefined if it can. */
function obstacleOf(call: Call): ErrorReply | undefined {
  const { command, keys } = call;
  if (keys.length === 0 || !isSlotWrite(command) || mayNeedSteps(call)) return errorCommand;
  // A command that is split without a majority must not depend on an idempotency record.
  if (!fitsSlotTransaction(call) && (isDivisible(command) || !maySpanSlots(call))) return errorCommand;
  return policiesSupportRequestIds(call) ? undefined : errorPolicy;
}

/**
 * Returns an error if a call must not run because of its request id. Removes the id from a first attempt that runs
 * without an idempotency record; its retry meets the same obstacle.
 */
export function admitRequestId(call: Call): ErrorReply | undefined {
  if (call.requestId === undefined) return undefined;
  const obstacle = obstacleOf(call);
  if (obstacle === undefined || call.requestId.isRetry) return obstacle;
  call.requestId = undefined;
  return undefined;
}

/**
 * Admits a pipelined call, and returns true if it may join the transaction of `first`. Idempotency records are
 * stored under the policy of the first call, and a weaker policy of another could take the transaction off the leader.
 */
export function admitCombinedId(first: Call, next: Call): boolean {
  if (admitRequestId(next) !== undefined) return false;
  if (first.requestId === undefined) return next.requestId === undefined;
  return next.requestId !== undefined || policiesSupportRequestIds(next);
}

const inTransaction: Handler = (call) => executeAsTransaction([call]);

/** Returns the handler of an admitted call with a request id. */
export function onceHandlerOf({ flags, fullName, handler }: Command): Handler {
  return flags.has('blocking') || ownWrites.has(fullName) ? handler! : inTransaction;
}
