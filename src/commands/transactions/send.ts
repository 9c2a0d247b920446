/**
 * Sends commands that read and write, such as INCR, to the node that runs them. Each travels as a transaction, like the
 * commands of an EXEC, and its handler runs there (`src/commands/transaction-functions.ts`). So does a read that follows a write
 * of its pipeline.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import type { ReadOptions } from '../../node/api/large-values.ts';
import { isSamePolicy } from '../../policy/policy.ts';
import type { RespValue } from '../../resp/value.ts';
import { WIDE_KEY } from '../../ring/slots.ts';
import { replyOfError } from '../error-replies.ts';
import { replyCounted } from '../execution/lookups.ts';
import { silent } from '../execution/node-requests.ts';
import { decodeOutboxMessage, publishAll } from '../execution/outbox.ts';
import { policyOf, withSpan } from '../execution/transaction-scope.ts';
import { encodeStep, optionsOfSteps } from '../once/exec-steps.ts';
import { callerPermissionsOf, inlineSources } from '../scripting/commands.ts';
import { withoutValue } from '../session/option-variants.ts';
import type { SentStage } from '../session/pipeline-order.ts';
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
  const publishAndEnd = (replies: readonly RespValue[]): void => {
    try {
      publishAll(first.node, replies.slice(calls.length).map(decodeOutboxMessage), () => {});
      done(undefined, replies);
    } catch (thrown) {
      abortAll(calls, thrown);
    }
  };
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
    const readOptions: ReadOptions = { ...readOnlyOptions(requestOptions), isSmallOnly: isCombined };
    const isRead = ({ command, requestId }: Call, at: number): boolean =>
      requestId === undefined && isReadOnly(command, commands[at]!);
    const own = withSpan(calls.every(isRead) ? readOptions : optionsOfSteps(calls), calls);
    const options = isCombined ? { ...own, commandCount: calls.length } : own;
    first.readsAgain(true);
    data.update(routingKeyOf(first, calls), name, args, options, (error, reply, progress) => {
      if (progress !== undefined) session.recordWrite(progress);
      try {
        const replies =
          error === undefined
            ? decodeReplies(reply)
            : calls.map((call, at) => replyOfError(isRead(call, at) ? readErrorOf(error) : error));
        if (replies.length <= calls.length) done(error, replies);
        else session.pipeline.afterPublishers(first, () => publishAndEnd(replies));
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
  const { data, session, keys } = call;
  if (keys.length > 1 || data.eventClasses !== 0 || call.requestId !== undefined) {
    executeAsTransaction([call]);
    return;
  }
  const args = encodePlainCommand(session.database, session.protocol, call.args);
  data.update(keys[0]!, EXEC_TRANSACTION, args, call.requestOptions, (error, reply, progress) => {
    if (progress !== undefined) session.recordWrite(progress);
    try {
      if (error !== undefined) call.fail(error);
      else call.reply(decodeReplies(reply)[0]!);
    } catch (thrown) {
      call.abort(thrown);
    }
  });
  call.sent();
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
      for (let at = 0; at < calls.length; at++) replyCounted(calls[at]!, replies[at]!);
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
 * Sends a read of one key as a transaction if it follows a write of its pipeline, and returns true in that case. A read of the row
 * may need a second request, so later writes would wait for its reply, which follows the earlier write's commit.
 */
export function sendIfBehindWrite(call: Call): boolean {
  if (call.keys.length !== 1 || !call.session.pipeline.isBehindWrite(call)) return false;
  trackExpiry(call);
  executeAsTransaction([call]);
  return true;
}

/** Call it for a read that runs as a transaction, which reports no expiry times. A client that caches the values needs them. */
export function trackExpiry(call: Call): void {
  if (call.session.tracking === undefined) return;
  for (const key of call.keys) call.node.read(key, withoutValue(silent(call)), () => {});
}
