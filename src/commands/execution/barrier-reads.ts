/**
 * Runs read-only commands on this node's rows once their read barrier has passed. They form one transaction, as they would at the
 * leader, but neither they nor their replies are encoded. They change nothing, so if the local rows cannot answer all of them,
 * their replies are discarded, and they run again as a request.
 */

import type { ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { isSteps, type Steps } from '../../base/steps.ts';
import type { KeysView, NodeApi, RequestOptions } from '../../node/api/api.ts';
import { EVENTS_MISS } from '../../node/api/events.ts';
import { LARGE_BYTES } from '../../node/api/large-values.ts';
import type { ReadBarrier } from '../../node/api/read-barrier.ts';
import { ErrorReply, type RespValue } from '../../resp/value.ts';
import { OWNER } from '../../users/account.ts';
import { replyBytes } from '../monitoring/call-size.ts';
import type { Call, Command } from '../table/command.ts';
import { FixedInputs } from '../transactions/fixed-inputs.ts';
import { type ExecutionContext, perform, TransactionContext } from '../transactions/perform.ts';
import { routingKeyOf } from '../transactions/send.ts';
import { TransactionKeys } from '../transactions/transaction-keys.ts';

/** The most keys of one snapshot. A longer command may need steps. */
export const SNAPSHOT_KEYS_MAX = 128;

/** Like `NodeApi.joinBarrier`, for keys that are read together. Returns undefined unless one barrier serves them all. */
export function joinBarrierOfAll(
  node: NodeApi,
  keys: readonly ByteString[],
  options: RequestOptions,
): ReadBarrier | undefined {
  if (keys.length === 0 || keys.length > SNAPSHOT_KEYS_MAX || (node.eventClasses & EVENTS_MISS) !== 0)
    return undefined;
  // The leader counts each key that joins as a read of its partition, so no key joins in vain.
  const group = node.groupOf(keys[0]!, options);
  for (let at = 1; at < keys.length; at++) if (node.groupOf(keys[at]!, options) !== group) return undefined;
  const barrier = node.joinBarrier(keys[0]!, options);
  for (let at = 1; at < keys.length && barrier !== undefined; at++)
    if (node.joinBarrier(keys[at]!, options) !== barrier) return undefined;
  return barrier;
}

type Read = Pick<Call, 'command' | 'args' | 'keys'>;

/** A command that only reads has no nested transactions. */
const noTransactions: ReadonlyMap<string, never> = new Map<string, never>();

/**
 * Returns the replies of commands that are `Command.readsRows`, or undefined if they must run as a request. The caller has checked
 * the user's permissions.
 * @param options those of the connection, with the barrier that all their keys have joined
 * @returns an error if one of them has a bug
 */
export function repliesBehindBarrier(
  call: Call,
  reads: readonly Read[],
  options: RequestOptions,
): readonly RespValue[] | CodedError | undefined {
  const { node, table, statistics, scripts } = call.context;
  const { database, protocol } = call.session;
  const context = new TransactionContext(table, statistics, scripts);
  const replies: RespValue[] = [];
  let data: TransactionKeys | undefined;
  const run = (view: KeysView): Steps<null> => {
    data = new TransactionKeys(view, noTransactions, 0, context.outbox, new FixedInputs(scripts));
    return performAll(
      { context, data, database, protocol, account: OWNER, longReplies: 'unchanged' },
      reads,
      replies,
    );
  };
  const isUntouched = !reads.some(({ command }) => isAccess(command, options));
  const own = isUntouched === (options.isUntouched === true) ? options : { ...options, isUntouched };
  const result = node.runBehindBarrier(routingKeyOf(call, reads), run, own);
  if (result !== null || replies.length < reads.length)
    return result instanceof CodedError ? result : undefined;
  data?.reportLookups(statistics);
  return replies;
}

/** Returns true if a command counts as a use of its keys for eviction. EXISTS, TYPE and TTL never do, and TOUCH always does. */
function isAccess({ spec, fullName }: Command, { isUntouched }: RequestOptions): boolean {
  return spec.family === 'generic' ? fullName === 'touch' : isUntouched !== true;
}

/** Appends the replies to `replies`, up to the first that needs a request. */
function* performAll(execution: ExecutionContext, reads: readonly Read[], replies: RespValue[]): Steps<null> {
  let bytes = 0;
  for (const { command, args, keys } of reads) {
    const work = perform(execution, command, args, keys);
    const reply = isSteps(work) ? yield* work : work;
    bytes += replyBytes(reply);
    if (bytes > LARGE_BYTES || mayBeLocalFailure(reply)) break;
    replies.push(reply);
  }
  return null;
}

/** The leader may succeed where this node has failed, as on a damaged part of a collection. */
function mayBeLocalFailure(reply: RespValue): boolean {
  return reply instanceof ErrorReply && reply.code !== 'WRONGTYPE';
}
