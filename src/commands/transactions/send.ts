/**
 * Sends commands that read and write, such as INCR, to the node that runs them. Each travels as a transaction, like the
 * commands of an EXEC, and its handler runs there (`src/commands/transaction-functions.ts`). So does a read that shares
 * its connection with other commands.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import type { RequestOptions } from '../../node/api/api.ts';
import type { ReadOptions } from '../../node/api/large-values.ts';
import { isSamePolicy } from '../../policy/policy.ts';
import type { RespValue } from '../../resp/value.ts';
import { WIDE_KEY } from '../../ring/slots.ts';
import { replyOfError } from '../error-replies.ts';
import { replyNotingSize } from '../execution/large-keys.ts';
import { silent, untouched } from '../execution/node-requests.ts';
import { decodeOutboxMessage, publishAll } from '../execution/outbox.ts';
import { policyOf, withSpan } from '../execution/transaction-scope.ts';
import { encodeStep, optionsOfSteps } from '../once/exec-steps.ts';
import { callerPermissionsOf, inlineSources } from '../scripting/commands.ts';
import { variantWith, withoutValue } from '../session/option-variants.ts';
import type { SentStage } from '../session/order-rules.ts';
import type { Call } from '../table/command.ts';
import {
  decodeReplies,
  EXEC_TRANSACTION,
  encodePlainCommand,
  encodeTransaction,
  PIPELINE_TRANSACTION,
} from './codec.ts';
import { isReadOnly, readErrorOf, readOnlyOptions } from './read-only.ts';

/**
 * Sends calls to the leader of their keys as one transaction. `done` receives one reply per
 * call, which describes the error if the transaction failed.
 * @param stage the stage of the first call from then on; none if `done` may make further requests that must keep their order
 */
export function sendTransaction(
  calls: readonly Call[],
  done: (error: CodedError | undefined, replies: readonly RespValue[]) => void,
  stage?: SentStage,
): void {
  const [first] = calls as [Call];
  const { data, requestOptions, session } = first;
  // A wide transaction of pipelined commands fails rather than move a large value or collection, and its commands then run one by one.
  const isCombined = first.stage === 'combined';
  const name = isCombined ? PIPELINE_TRANSACTION : EXEC_TRANSACTION;
  const hasScript = calls.some(({ command }) => command.spec.family === 'scripting');
  const send = (commands: readonly (readonly Uint8Array[])[]): void => {
    const { database, protocol } = session;
    const { eventClasses } = data;
    const permissions = calls.some(findsKeys) ? callerPermissionsOf(session) : undefined;
    const steps = commands.map((own, at) => encodeStep(calls[at]!, own));
    const args = encodeTransaction({
      database,
      watched: [],
      protocol,
      eventClasses,
      permissions,
      seed: hasScript ? first.seed() : undefined,
      commands: steps,
    });
    const ofReads: ReadOptions = { ...readOnlyOptions(requestOptions), isSmallOnly: isCombined };
    const isRead = ({ command, requestId }: Call, at: number): boolean =>
      requestId === undefined && isReadOnly(command, commands[at]!);
    const own = withSpan(calls.every(isRead) ? ofReads : optionsOfSteps(calls), calls);
    const options = isCombined ? { ...own, commandCount: calls.length } : own;
    data.update(routingKeyOf(first, calls), name, args, options, (error, reply, progress) => {
      if (progress !== undefined) session.recordWrite(progress);
      try {
        const replies =
          error === undefined
            ? decodeReplies(reply)
            : calls.map((call, at) => replyOfError(isRead(call, at) ? readErrorOf(error) : error));
        afterMessages(calls, replies, () => done(error, replies));
      } catch (thrown) {
        abortAll(calls, thrown);
      }
    });
    if (stage !== undefined) first.sent(stage);
  };
  if (hasScript) {
    const queued = calls.map(({ command, args }) => ({ index: command.index, args }));
    inlineSources(first, queued, send);
  } else send(calls.map(({ args }) => args));
}

function abortAll(calls: readonly Call[], thrown: unknown): void {
  const unanswered = calls.filter(({ replied }) => !replied);
  for (const call of unanswered.length > 0 ? unanswered : calls.slice(0, 1)) call.abort(thrown);
}

/** Returns true for scripts and SORT, which find keys as they run, so the leader checks permissions. */
function findsKeys({ command: { spec } }: Call): boolean {
  return spec.family === 'scripting' || spec.keys?.isIncomplete === true;
}

/**
 * Returns the key that a transaction is routed by. The leader receives only that key's policy, and
 * applies it to all keys if it differs from the key's own. Under `DURE.WITH` or `DURE.CONSISTENCY`, it must
 * therefore be a key whose policy the override changes.
 */
export function routingKeyOf(call: Call, commands: readonly Pick<Call, 'keys'>[]): ByteString {
  if (call.requestOptions.policy !== undefined) {
    for (const { keys } of commands) {
      const changed = keys.find((key) => !isSamePolicy(policyOf(call, key), call.node.policyOf(key)));
      if (changed !== undefined) return changed;
    }
  }
  return commands.find(({ keys }) => keys.length > 0)?.keys[0] ?? WIDE_KEY;
}

/** Executes a call that writes at the leader of its keys, and replies. Not for scripts or SORT. */
export function executeUpdate(call: Call): void {
  if (call.keys.length > 1 || call.requestId !== undefined) executeAsTransaction([call]);
  else sendCommand(call, call.requestOptions);
}

/** Like `executeAsTransaction`, for a command of one key that is no script. It is cheaper while there are no keyspace events. */
function sendCommand(call: Call, options: RequestOptions): void {
  const { data, session, args } = call;
  const { database, protocol } = session;
  const { eventClasses } = data;
  const encoded =
    eventClasses === 0
      ? encodePlainCommand(database, protocol, args)
      : encodeTransaction({ database, watched: [], protocol, eventClasses, commands: [args] });
  data.update(call.key, EXEC_TRANSACTION, encoded, options, (error, reply, progress) => {
    if (progress !== undefined) session.recordWrite(progress);
    try {
      if (error !== undefined) call.fail(error);
      else afterMessages([call], decodeReplies(reply), ([own]) => replyNotingSize(call, own!));
    } catch (thrown) {
      call.abort(thrown);
    }
  });
  call.sent();
}

/** Publishes the messages that follow the calls' own replies, behind those of earlier commands. Then calls `done`. */
function afterMessages(
  calls: readonly Call[],
  replies: readonly RespValue[],
  done: (replies: readonly RespValue[]) => void,
): void {
  const [first] = calls as [Call];
  if (replies.length <= calls.length) done(replies);
  else
    first.session.pipeline.afterPublishers(first, () => {
      try {
        publishAll(first.node, replies.slice(calls.length).map(decodeOutboxMessage), () => {});
        done(replies);
      } catch (thrown) {
        abortAll(calls, thrown);
      }
    });
}

/**
 * Executes calls as one transaction, and replies to each.
 * @param then called afterwards
 */
export function executeAsTransaction(calls: readonly Call[], then: () => void = () => {}): void {
  sendTransaction(
    calls,
    (error, replies) => {
      const isOfOneCall =
        error?.code === 'invalid' || error?.code === 'internal' || error?.code === 'unsupported';
      if (isOfOneCall && error.outcome !== 'unknown' && calls.length > 1) {
        executeSequentially(calls, then);
        return;
      }
      for (let at = 0; at < calls.length; at++) replyNotingSize(calls[at]!, replies[at]!);
      then();
    },
    'sent',
  );
}

/**
 * Executes the calls one at a time after their transaction was rejected. Nothing was written, and one invalid call
 * or combination, or a bug in one command, should not fail the others.
 */
function executeSequentially([call, ...others]: readonly Call[], then: () => void): void {
  if (call === undefined) then();
  else executeAsTransaction([call], () => executeSequentially(others, then));
}

/**
 * Returns true if a read of one logged key must run as a transaction, which is always one request. Its handler would read the row,
 * and then perhaps a large value, and later commands would have to wait for that. So the handler runs only if there are none, or if
 * it can end at once: behind a read barrier, or on a single node that runs no other command of the connection.
 */
export function isSentAsRead(call: Call): boolean {
  const { command, keys, group, optionsAfterBarrier, session } = call;
  if (!command.readsValue || keys.length !== 1 || group < 0 || call.waitsFor === 'all') return false;
  // The calls of `dure/client` are unrelated, and it does not wait for DURE.GET.
  if (session.isDureClient && command.fullName === 'dure.get') return false;
  if (optionsAfterBarrier !== undefined) return optionsAfterBarrier.barrier === undefined;
  return !call.isAlone && (call.node.table.members.length > 1 || session.pipeline.running > 1);
}

const readOptions = variantWith({ isReadOnly: true, prefersReplica: true });

/** The handler of a call that `isSentAsRead`. */
export function sendRead(call: Call): void {
  trackExpiry(call);
  // OBJECT and MEMORY inspect a key without using it.
  const isInspection = call.command.spec.name === 'encoding' || call.command.spec.name === 'usage';
  sendCommand(call, readOptions(isInspection ? untouched(call) : call.requestOptions));
}

/** Call it for a read that runs as a transaction, which reports no expiry times. A client that caches the values needs them. */
export function trackExpiry(call: Call): void {
  if (call.session.tracking === undefined) return;
  for (const key of call.keys) call.node.read(key, withoutValue(silent(call)), () => {});
}
