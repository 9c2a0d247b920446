/**
 * Sends the attempt of a blocked command to the leader of its keys, as a transaction that waits there (`KeyWait`). Its
 * arguments are a header, `u8 awaited type | u8 only the first key is awaited`, and those of an `exec` transaction.
 */

import { BYTES_EMPTY, type ByteString } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import { isSteps, thenInSteps } from '../../base/steps.ts';
import type { PreparedTransaction, TransactionFunction, UpdateReply } from '../../node/api/api.ts';
import type { KeyWait } from '../../node/api/key-wait.ts';
import { NULL_ARRAY, type RespValue } from '../../resp/value.ts';
import { areInOneSlot, groupOfCall, isOneGroup, maySpanSlots, withSpan } from '../execution/key-groups.ts';
import { performWith } from '../execution/node-requests.ts';
import { decodeOutboxMessage, publishAll } from '../execution/outbox.ts';
import type { Call, Handler } from '../table/command.ts';
import { storedKeysOf } from '../table/key-specs.ts';
import { decodeReplies, encodeTransaction } from '../transactions/codec.ts';
import { routingKeyOf } from '../transactions/send.ts';

/** The transaction's name in the peer protocol. */
export const WAIT_TRANSACTION = 'wait';

/** A longer result of `exec` is not parsed to see whether its reply is null. */
const nullResultBytesMax = 4096;

export function isNullReply(reply: RespValue | undefined): boolean {
  return reply === null || reply === NULL_ARRAY;
}

function nullIfNothingFound(result: UpdateReply): UpdateReply {
  if (result instanceof Uint8Array && result.length > nullResultBytesMax) return result;
  return isNullReply(decodeReplies(result)[0]) ? null : result;
}

/** Returns the `prepare` of the transaction. As in Redis, a key of another type does not unblock a client that has waited. */
export function prepareWait(exec: TransactionFunction): NonNullable<TransactionFunction['prepare']> {
  return ([header = BYTES_EMPTY, ...args], key): PreparedTransaction => {
    const [kind = 0, isFirstOnly] = header;
    const attempt = exec.prepare!(args, key);
    const awaited = isFirstOnly === 1 ? attempt.keys.slice(0, 1) : attempt.keys;
    return {
      keys: attempt.keys,
      declaresAllKeys: true,
      run(view) {
        const hasKind = (each: ByteString): boolean => view.get(each)?.kind === kind;
        if (view.hasWaited === true && kind !== 0 && !awaited.some(hasKind)) return null;
        const result = attempt.run(view);
        return isSteps(result) ? thenInSteps(result, nullIfNothingFound) : nullIfNothingFound(result);
      },
    };
  };
}

/** Returns true if one leader executes all writes to the keys of a call, and can park it. */
export function mayWaitAtLeader(call: Call): boolean {
  const { node, keys, requestId, requestOptions } = call;
  if (requestId !== undefined || node.groupOf(keys[0]!, requestOptions) < 0) return false;
  if (node.topology.hasSites) return false;
  if (groupOfCall(call) !== node.groupOf(keys[0]!, requestOptions)) return false;
  return areInOneSlot(keys) ? isOneGroup(call) : maySpanSlots(call);
}

export interface LeaderAttempt {
  /** The name and arguments of the non-blocking command. */
  readonly args: readonly Uint8Array[];
  /** The data type that must exist before the command runs again, or 0 to run it after every write. */
  readonly kind: number;
  /** See `performWith`. */
  readonly isPassedOn: boolean;
}

/** Passes the attempt's reply to `done`, which is null if the wait has ended without data. `error` is the cause of an error reply. */
export function waitAtLeader(
  call: Call,
  { args, kind, isPassedOn }: LeaderAttempt,
  wait: KeyWait,
  done: (reply: RespValue, error: CodedError | undefined) => void,
): void {
  const { context, data, node, session } = call;
  const { database, protocol } = session;
  const command = context.table.find(args[0]!)!;
  const keys = storedKeysOf(command, args, database);
  const header = Uint8Array.of(kind, Number(wait.keys.length < keys.length));
  const { eventClasses } = data;
  const exec = encodeTransaction({ database, watched: [], protocol, eventClasses, commands: [args] });
  // A blocking command runs alone in its pipeline, so it needs no place in the order of its connection.
  const { order: _, ...unordered } = call.requestOptions;
  const options = withSpan({ ...unordered, wait, isReadOnly: command.flags.has('readonly') }, [call]);
  let failure: CodedError | undefined;
  const send: Handler = (inner) =>
    data.update(
      routingKeyOf(call, [call]),
      WAIT_TRANSACTION,
      [header, ...exec],
      options,
      (error, result, progress) => {
        if (progress !== undefined) session.recordWrite(progress);
        failure = error;
        try {
          if (error !== undefined) {
            inner.fail(error);
            return;
          }
          const [reply = null, ...events] = result === null ? [] : decodeReplies(result);
          if (events.length > 0) publishAll(node, events.map(decodeOutboxMessage), () => {});
          inner.reply(reply);
        } catch (thrown) {
          inner.abort(thrown);
        }
      },
    );
  performWith(call, send, (reply) => done(reply, failure), { command, args, keys, isPassedOn });
}
