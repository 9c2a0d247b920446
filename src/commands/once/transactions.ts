/**
 * The transactions that keep idempotency records outside `exec`: a conditional transaction with a request id, for DURE.TRANSACT
 * and HTTP, and the claim that binds an HTTP idempotency key to one request.
 */

import { BYTES_EMPTY, ByteReader, transientWriter } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import { type Steps, stepsOf } from '../../base/steps.ts';
import {
  type NodeApi,
  type RequestOptions,
  type TransactionFunction,
  UpdateError,
  type UpdateReply,
  type WriteProgress,
} from '../../node/api/api.ts';
import { readReply, writeReply } from '../../node/execution/remote/call-codec.ts';
import { ErrorReply } from '../../resp/value.ts';
import { errorReply } from '../error-replies.ts';
import { type Step, type TransactResult, transact } from '../transactions/conditional.ts';
import {
  decodeRecord,
  encodeRecord,
  type IdempotencyRecord,
  keysOfRecord,
  readRecord,
  writeRecord,
} from './idempotency-records.ts';

/** The names in the peer protocol. */
export const CONDITIONAL_ONCE_TRANSACTION = 'transact-once';
export const CLAIM_TRANSACTION = 'claim';

/** Wraps the conditional transaction. The first argument is the idempotency record, and the others are the transaction's. */
export function conditionalOnceTransaction(conditional: TransactionFunction): TransactionFunction {
  return {
    keysOf: ([record = BYTES_EMPTY, ...args], key) => [
      ...conditional.keysOf(args, key),
      ...keysOfRecord(decodeRecord(record)),
    ],
    *run(view, [encoded = BYTES_EMPTY, ...args], key): Steps<UpdateReply> {
      const record = decodeRecord(encoded);
      const recorded = readRecord(view, record);
      if (recorded instanceof ErrorReply) return new UpdateError(recorded.text);
      if (recorded !== undefined) return readReply(new ByteReader(recorded));
      const reply = (yield* stepsOf(conditional.run(view, args, key))) as readonly UpdateReply[];
      const writer = transientWriter(64);
      // The keyspace events are left out, so that a retry does not publish them again.
      writeReply(writer, reply.slice(0, 2));
      writeRecord(view, record, writer.view());
      return reply;
    },
  };
}

/** Takes an idempotency record and a request's fingerprint, and replies with the first fingerprint that it was given. */
export const CLAIM: TransactionFunction = {
  keysOf: ([record = BYTES_EMPTY]) => keysOfRecord(decodeRecord(record)),
  run(view, [encoded = BYTES_EMPTY, fingerprint = BYTES_EMPTY]): UpdateReply {
    const record = decodeRecord(encoded);
    if (readRecord(view, record) === undefined) writeRecord(view, record, fingerprint);
    const recorded = readRecord(view, record)!;
    return recorded instanceof ErrorReply ? new UpdateError(recorded.text) : recorded;
  },
};

/** @param error an `ErrorReply` if the idempotency record kept the transaction from running (`readRecord`) */
export type TransactOnceDone = (
  error: CodedError | ErrorReply | undefined,
  transacted: TransactResult | undefined,
  progress: WriteProgress | undefined,
) => void;

/** Like `transact`, for a transaction with a request id. */
export function transactOnce(
  node: NodeApi,
  record: IdempotencyRecord,
  steps: readonly Step[],
  options: RequestOptions,
  done: TransactOnceDone,
): void {
  const withRecord: Parameters<typeof transact>[0] = {
    mayCrossSlots: node.mayCrossSlots,
    eventClasses: node.eventClasses,
    notifyKeyspaceEvent: (key, event) => node.notifyKeyspaceEvent(key, event),
    // The options of the caller are used, because even a transaction that only reads writes its idempotency record.
    update: (key, _operation, args, _options, updated) =>
      node.update(
        key,
        CONDITIONAL_ONCE_TRANSACTION,
        [encodeRecord(record), ...args],
        options,
        (error, reply, progress) => {
          if (reply instanceof UpdateError) done(errorReply(reply.message), undefined, undefined);
          else updated(error, reply, progress);
        },
      ),
  };
  transact(withRecord, steps, options, done);
}
