/**
 * Sends the attempt of a blocked command to the leader of its keys, as a transaction that waits there (`KeyWait`). Its
 * arguments are a header and those of an `exec` transaction. The header is `u8 awaited type | u8 only the first key is awaited`,
 * and for XREADGROUP with CLAIM `| f64 minimum idle time | group`.
 */

import {
  BYTES_EMPTY,
  ByteReader,
  type ByteString,
  byteString,
  bytesOf,
  transientWriter,
} from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import { isSteps, type Steps, type Stepwise, stepsOf, thenInSteps } from '../../base/steps.ts';
import type { KeysView, PreparedTransaction, TransactionFunction, UpdateReply } from '../../node/api/api.ts';
import { EVENTS_OF_WRITES } from '../../node/api/events.ts';
import type { KeyWait } from '../../node/api/key-wait.ts';
import { isLoggedPolicy } from '../../policy/policy.ts';
import { isNullReply, type RespValue } from '../../resp/value.ts';
import { performWith } from '../execution/node-requests.ts';
import { decodeOutboxMessage, publishAll } from '../execution/outbox.ts';
import {
  areInOneSlot,
  fitsSlotTransaction,
  groupOfCall,
  hasLinearizablePolicy,
  maySpanSlots,
  policyOf,
  withSpan,
} from '../execution/transaction-scope.ts';
import { encodeStep } from '../once/exec-steps.ts';
import { type Claim, claimableAt } from '../streams/claim-time.ts';
import type { Call, Handler } from '../table/command.ts';
import { storedKeysOf } from '../table/key-specs.ts';
import { decodeReplies, encodeTransaction } from '../transactions/codec.ts';
import { routingKeyOf } from '../transactions/send.ts';

/** The transaction's name in the peer protocol. */
export const WAIT_TRANSACTION = 'wait';

/** The start of an encoded result of `exec` whose first reply is null. The rest is not parsed, because it may be long. */
const nullResultStart = /^\*\d+\r\n(_|[$*]-1)\r\n/;
const nullResultStartBytesMax = 24;

function nullIfNothingFound(result: UpdateReply): UpdateReply {
  const isNull =
    result instanceof Uint8Array
      ? nullResultStart.test(byteString(result.subarray(0, nullResultStartBytesMax)))
      : isNullReply(decodeReplies(result)[0]);
  return isNull ? null : result;
}

interface Header {
  /** The data type that must exist before the command runs again, or 0 to run it after every write. */
  readonly kind: number;
  readonly isFirstOnly: boolean;
  readonly claim: Claim | undefined;
}

function encodeHeader({ kind, isFirstOnly, claim }: Header): Uint8Array {
  const writer = transientWriter(2);
  writer.u8(kind);
  writer.u8(Number(isFirstOnly));
  if (claim !== undefined) {
    writer.f64(claim.minIdleMs);
    writer.raw(bytesOf(claim.group));
  }
  return writer.view();
}

function decodeHeader(bytes: Uint8Array): Header {
  const reader = new ByteReader(bytes);
  const kind = reader.u8();
  const isFirstOnly = reader.u8() === 1;
  if (reader.remaining === 0) return { kind, isFirstOnly, claim: undefined };
  const minIdleMs = reader.f64();
  return { kind, isFirstOnly, claim: { minIdleMs, group: byteString(reader.raw(reader.remaining)) } };
}

/** An attempt at its leader. It replies null if its command has found nothing. */
class WaitingAttempt implements PreparedTransaction {
  readonly keys: readonly ByteString[];
  readonly declaresAllKeys = true;
  retryAt: number | undefined = undefined;
  readonly #header: Header;
  readonly #attempt: PreparedTransaction;

  constructor(header: Header, attempt: PreparedTransaction) {
    this.keys = attempt.keys;
    this.#header = header;
    this.#attempt = attempt;
  }

  run(view: KeysView): Stepwise<UpdateReply> {
    const { kind, isFirstOnly, claim } = this.#header;
    const awaited = isFirstOnly ? this.keys.slice(0, 1) : this.keys;
    // As in Redis, a key of another type does not unblock a client that has waited.
    const hasKind = (key: ByteString): boolean => view.peek(key)?.kind === kind;
    if (view.hasWaited === true && kind !== 0 && !awaited.some(hasKind)) return null;
    const result = this.#attempt.run(view);
    if (claim !== undefined) return this.#finishClaim(view, result, claim);
    return isSteps(result) ? thenInSteps(result, nullIfNothingFound) : nullIfNothingFound(result);
  }

  *#finishClaim(view: KeysView, result: Stepwise<UpdateReply>, claim: Claim): Steps<UpdateReply> {
    const reply = nullIfNothingFound(yield* stepsOf(result));
    if (reply === null) this.retryAt = yield* claimableAt(view, this.keys, claim);
    return reply;
  }
}

/** Returns the `prepare` of the transaction. */
export function prepareWait(exec: TransactionFunction): NonNullable<TransactionFunction['prepare']> {
  return ([header = BYTES_EMPTY, ...args], key) =>
    new WaitingAttempt(decodeHeader(header), exec.prepare!(args, key));
}

/**
 * Returns true if a log orders the writes to all keys of a call, and one transaction can access them. The wide leader keeps a
 * call with keys of several groups, and their partitions. An XREAD takes nothing from other clients, so it waits only where a
 * single leader would answer it anyway.
 *
 * With sites, only a linearizable key has one log. A wait for any other could stay in a site that no longer runs its requests.
 */
export function mayWaitAtLeader(call: Call): boolean {
  const { command, keys, node } = call;
  const hasOneLog = (key: ByteString): boolean =>
    node.topology.hasSites
      ? hasLinearizablePolicy(call, key)
      : isLoggedPolicy(policyOf(call, key), node.table.siteListLength);
  if (!keys.every(hasOneLog)) return false;
  if (command.flags.has('readonly') && groupOfCall(call) < 0) return false;
  return areInOneSlot(keys) ? fitsSlotTransaction(call) : maySpanSlots(call);
}

export interface LeaderAttempt extends Pick<Header, 'kind' | 'claim'> {
  /** The name and arguments of the non-blocking command. */
  readonly args: readonly Uint8Array[];
  /** See `performWith`. */
  readonly isPassedOn: boolean;
}

/** Passes the attempt's reply to `done`, which is null if the wait has ended without data. `error` is the cause of an error reply. */
export function waitAtLeader(
  call: Call,
  { args, kind, claim, isPassedOn }: LeaderAttempt,
  wait: KeyWait,
  done: (reply: RespValue, error: CodedError | undefined) => void,
): void {
  const { context, data, node, requestId, session } = call;
  const { database, protocol } = session;
  const command = context.table.find(args[0]!)!;
  const keys = storedKeysOf(command, args, database);
  const header = encodeHeader({ kind, isFirstOnly: wait.keys.length < keys.length, claim });
  // The enabled classes may change during the wait. The leader therefore returns all events, and this node filters them.
  const eventClasses = data.eventClasses | EVENTS_OF_WRITES;
  // A blocking command runs alone in its pipeline, so it needs no place in the order of its connection.
  const { order: _, ...unordered } = call.requestOptions;
  const options = withSpan({ ...unordered, wait, isReadOnly: command.flags.has('readonly') }, [call]);
  let failure: CodedError | undefined;
  const send: Handler = (inner) => {
    inner.requestId = requestId && { ...requestId, isPoll: true };
    const commands = [encodeStep(inner, args)];
    const exec = encodeTransaction({ database, watched: [], protocol, eventClasses, commands });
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
  };
  performWith(call, send, (reply) => done(reply, failure), { command, args, keys, isPassedOn });
}
