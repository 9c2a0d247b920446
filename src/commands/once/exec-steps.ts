/**
 * Commands with a request id inside an `exec` transaction (`src/commands/transactions/codec.ts`). Each has its
 * own idempotency record, so pipelined commands can share a transaction and still be retried separately.
 *
 * Such a command is sent as `@once | record | name | arguments`.
 */

import { bytesOf, equalBytes } from '../../base/bytes.ts';
import { type Steps, type Stepwise, stepsOf } from '../../base/steps.ts';
import type { KeysView, RequestOptions } from '../../node/api/api.ts';
import { ErrorReply, isNullReply, type RespValue } from '../../resp/value.ts';
import { policyOf } from '../execution/transaction-scope.ts';
import type { Call } from '../table/command.ts';
import { decodeReplies, encodeReplies } from '../transactions/codec.ts';
import {
  decodeRecord,
  encodeRecord,
  type IdempotencyRecord,
  noIdError,
  readRecord,
  recordKeyFor,
  writeRecord,
} from './idempotency-records.ts';

const stepName = bytesOf('@once');
const errorSettled = noIdError('a retry has already ended this request');

/** Returns the idempotency record of a call that has a request id. Each user has separate ids. */
export function idempotencyRecordOf(call: Call): IdempotencyRecord {
  const { key, node, session } = call;
  const { name, time, isPoll = false } = call.requestId!;
  const user = session.account.name;
  const scoped = `${user.length}:${user}${name}`;
  return { key: recordKeyFor(node, key, policyOf(call, key), scoped), time, isPoll };
}

/** Returns the options for a transaction of calls. A retry needs a majority, to find the earlier attempt's record. */
export function optionsOfSteps(calls: readonly Call[]): RequestOptions {
  const { requestOptions } = calls[0]!;
  const hasRetry = calls.some(({ requestId }) => requestId?.isRetry === true);
  return hasRetry ? { ...requestOptions, needsMajority: true } : requestOptions;
}

/** Returns a call's command as it is sent in a transaction. */
export function encodeStep(call: Call, args: readonly Uint8Array[]): readonly Uint8Array[] {
  return call.requestId === undefined ? args : [stepName, encodeRecord(idempotencyRecordOf(call)), ...args];
}

/** Returns the idempotency record of an encoded command, if it has one. The command then begins at index 2. */
export function recordOfStep(args: readonly Uint8Array[]): IdempotencyRecord | undefined {
  return args.length > 2 && equalBytes(args[0]!, stepName) ? decodeRecord(args[1]!) : undefined;
}

/**
 * Returns the recorded reply of a command, or executes it. A repeated command publishes no messages or events.
 * @param bytesMax the limit on the replies of a transaction
 */
export function* executeStepOnce(
  view: KeysView,
  record: IdempotencyRecord,
  bytesMax: number,
  execute: () => Stepwise<RespValue>,
): Steps<RespValue> {
  const recorded = readRecord(view, record);
  if (recorded instanceof ErrorReply) return recorded;
  if (recorded !== undefined) {
    const reply = decodeReplies(recorded)[0]!;
    // A null would keep the first attempt blocked, although it can never be served. It would hold up the clients behind it.
    return record.isPoll && isNullReply(reply) ? errorSettled : reply;
  }
  const reply = yield* stepsOf(execute());
  const isEmpty = isNullReply(reply) || reply instanceof ErrorReply;
  if (!(record.isPoll && isEmpty)) writeRecord(view, record, encodeReplies([reply], bytesMax));
  return reply;
}
