/**
 * The messages between origins and leaders. Each is `u48 group | blob body`, so a later release can add types, and fields
 * at the end of a body.
 */

import { assert } from '../../base/assert.ts';
import type { ByteReader, ByteString, ByteWriter } from '../../base/bytes.ts';
import { BYTES_EMPTY, byteString, bytesOf, utf8Bytes, utf8Text } from '../../base/bytes.ts';
import { CodedError, type ErrorCode, type Outcome } from '../../base/errors.ts';
import type { HlcReading } from '../../causality/hlc.ts';
import type { Ballot } from '../../log/messages.ts';
import type { Policy } from '../../policy/policy.ts';
import { FAMILY_GROUPS, writeFamilyHeader } from '../../wire/messages.ts';
import type { UpdateReply } from '../api/api.ts';
import type { WaitTerms } from '../api/key-wait.ts';
import { type Operation, readOperation, writeOperation } from '../execution/operation.ts';
import {
  peekLongUpdateCall,
  readReply,
  readUpdateCall,
  readWriteCall,
  writeReply,
  writeUpdateCall,
  writeWriteCall,
} from '../execution/remote/call-codec.ts';
import type { ScriptRegistry } from '../execution/script-registry.ts';
import type { LoanKey } from './loan-key.ts';

/** A message of `src/log/`. */
export const LOG: number = FAMILY_GROUPS * 10;
/** An origin asks a member who leads. The body is an f64: the highest ballot whose leader the origin suspects to have failed. */
export const FIND_LEADER: number = LOG + 1;
export const REQUESTS: number = LOG + 2;
export const ANSWER: number = LOG + 3;
/** See `large-results.ts`. */
export const REPLY_FRAGMENT: number = LOG + 4;
/** Tells a peer that some of its frames did not arrive. It has no group. */
export const FRAMES_LOST: number = LOG + 5;
/** Announces which groups the sender leads (`leader-directory.ts`). It has no group. */
export const ROLES: number = LOG + 6;

/** Returns false if there is no connection. */
export function sendMessage(
  writer: ByteWriter | undefined,
  type: number,
  group: number,
  writeBody: (writer: ByteWriter) => void,
): boolean {
  if (writer === undefined) return false;
  writeFamilyHeader(writer, type, 0);
  writer.u48(group);
  const at = writer.blobBegin();
  writeBody(writer);
  writer.blobEnd(at);
  return true;
}

/** One attempt to run an operation. */
export interface Attempt {
  readonly number: number;
  /** The request of the same connection that must run first, or 0. */
  readonly after: number;
  readonly timeoutMs: number;
  /** The leader logs the request's result as a receipt, so that neither it nor a later leader runs the request a second time. */
  readonly hasReceipt: boolean;
  /**
   * No other attempt of the request can have run, so the leader may answer with `unchanged` and log no receipt.
   */
  readonly mayOmitReceipt: boolean;
  /** The request is addressed to the wide leader, which may borrow the partitions of other groups for it. */
  readonly mayBorrow: boolean;
  /** The client has set no timeout, so the leader may extend the deadline of a long command. */
  readonly isExtensible: boolean;
  /** The leader answers with `pair-too-large` instead of a large row; see `ReadOptions.isSmallOnly`. */
  readonly isSmallOnly: boolean;
  /** See `RequestOptions.isUntouched`. A leader of release 0.6.0 ignores it. */
  readonly isUntouched?: boolean;
  /** The request is a read that the leader may return to its origin if the reply is too large to hold (`leader/reply-budget.ts`). */
  readonly mayDefer?: boolean;
  /**
   * Set for a blocking command. While the command finds nothing, the leader parks the request instead of answering it. On the wire,
   * these terms follow all attempts.
   */
  wait?: WaitTerms | undefined;
  /** Undefined at a leader that does not know a script which was named by its hash. */
  readonly operation: Operation | undefined;
}

/** The origin has the answers to all its requests below `floor`, except the `open` ones. The leader may drop their receipts. */
export interface Answered {
  readonly floor: number;
  readonly open: readonly number[];
}

/**
 * The numbers of an origin's blocking requests whose state has changed. A parked request may wait for hours, so it does not hold back
 * `Answered.floor`. The leader that has admitted such a request keeps it until the origin names it here.
 */
export interface WaitChanges {
  /** The clients of these requests no longer wait. The leader refuses each request, unless it has already served it. */
  readonly withdrawn: readonly number[];
  /** The origin has the results of these requests, or has given up on them. */
  readonly closed: readonly number[];
}

/** What an origin sends to a leader in one event-loop iteration. */
export interface RequestMessage extends Answered {
  /** A random number that identifies the stream. */
  readonly origin: number;
  /** Only the leader of this ballot may run the attempts. */
  readonly ballot: Ballot;
  /** If not 0, asks for the commit index on behalf of the local reads up to this number. */
  readonly readsUpTo: number;
  /**
   * The partitions of those local reads, if there are several groups. The leader counts them as its own demand for the partitions,
   * so that the wide leader does not keep a partition that is mostly read at its owner.
   */
  readonly readLoanKeys: readonly LoanKey[];
  /**
   * The sender votes in the group, and had promised exactly `ballot` when it asked for the commit index. If the sender and the leader
   * form a majority, the leader answers that question without a round of confirmations. In a larger group it ignores this field.
   */
  readonly isConfirmation: boolean;
  /** The attempts carry the sources of their scripts, and not only the hashes, because the leader did not know one. */
  readonly includesSources: boolean;
  readonly attempts: readonly Attempt[];
  readonly waits?: WaitChanges | undefined;
  /** The origin's clock, while the change feed is on. The leader adopts it, so that a connection's records are in order across groups. */
  readonly time?: HlcReading | undefined;
}

/**
 * Indexed by their number on the wire and on disk. Append only.
 *
 * - `read`, `wrote`: the value is the reply.
 * - `failed`: the value is an error.
 * - `returned`: the request has not run, and the origin must route it again. The value is an index of `RETURN_REASONS`.
 * - `unkept`: the request has run, but its reply is not known. The stored logs of 0.4.0 have no reply above 1 MiB. See also
 *   `leader/receipt-codec.ts` and `replica/stored-receipts.ts`.
 * - `refused`: this attempt has not run and never will. The value is an error, or null if the origin should just retry.
 * - `script-unknown`: the attempt has not run, and the origin must retry with the sources of its scripts.
 * - `extended`: the request is still running, and the value is the number of milliseconds that the origin should add to its timeout.
 * - `position`: the value is the commit index for the local reads up to `readsUpTo`.
 * - `wrote-larger-w`: no leader sends it. It keeps its number for the receipts in the stored logs of 0.5.0.
 * - `parked`: a blocking command has found nothing, and waits at the leader. The value is `WaitTerms.since`. It is never logged.
 * - `wrote-with-conditions`: like `wrote`, but a key's W exceeds both the request's W and a majority, or its reads bypass the log. The origin must wait for the
 *   result's `ReplyConditions` before it replies, or such a read could miss the acknowledged write.
 * - `unchanged`: like `read`, but the log may lack the receipt that the attempt has asked for (`leader/deferred-receipts.ts`). Another
 *   leader would then execute the request again. It is never logged.
 */
const statuses = [
  'read',
  'wrote',
  'failed',
  'returned',
  'unkept',
  'refused',
  'script-unknown',
  'extended',
  'position',
  'wrote-larger-w',
  'parked',
  'wrote-with-conditions',
  'unchanged',
] as const;

export type ResultStatus = (typeof statuses)[number];

export function isWriteStatus(status: ResultStatus): boolean {
  return status.startsWith('wrote');
}

/**
 * What the reply to a committed write must wait for: `w` members of its group must have applied it, and each of `owners` must
 * have applied the borrowed rows.
 */
export type ReplyConditions = readonly [w: number, owners: readonly OwnerQuorum[]];
/**
 * The origin waits briefly until `wanted` members of that owner have the rows. Without `required` ones, it reports an unknown outcome.
 */
export type OwnerQuorum = readonly [group: number, wanted: number, required: number];

export interface Result {
  readonly number: number;
  readonly status: ResultStatus;
  readonly value: UpdateReply;
  /** Valid only with the status `wrote-with-conditions`. */
  readonly conditions?: ReplyConditions | undefined;
}

export interface Answer {
  /** The stream to which the results belong, or 0 if there are none. */
  readonly origin: number;
  readonly isLeader: boolean;
  /** The sender's ballot if it leads. Otherwise the ballot of the presumed leader, or 0 if the sender can neither name nor become one. */
  readonly ballot: Ballot;
  /** The leader's commit index, which covers every write among the results. It is 0 in the answers of `refusalOf`. */
  readonly commit: number;
  /**
   * The time of the log's last entry. The origin advances its clock past it, so that its later timestamps lie above the log's rows.
   */
  readonly time: HlcReading;
  readonly results: readonly Result[];
}

export const TIME_NONE: HlcReading = { time: 0, logical: 0 };

/**
 * Returns an answer that only names a ballot, and refuses all attempts of `message`, if there is one. A member sends it for requests
 * that name a ballot in which it does not lead. Without a message, it answers FIND_LEADER, or announces a change of the leader.
 */
export function refusalOf(ballot: Ballot, isLeader = false, message?: RequestMessage): Answer {
  const results = (message?.attempts ?? []).map(
    ({ number }): Result => ({ number, status: 'refused', value: null }),
  );
  return { origin: message?.origin ?? 0, isLeader, ballot, commit: 0, time: TIME_NONE, results };
}

export function valueOfError(error: CodedError): UpdateReply {
  return [error.code, error.outcome, utf8Bytes(error.message)];
}

export function errorOfValue(value: UpdateReply): CodedError {
  const [code, outcome, message] = value as [ErrorCode, Outcome, Uint8Array];
  return new CodedError(code, outcome, utf8Text(message));
}

export function writeAnswered(writer: ByteWriter, { floor, open }: Answered): void {
  writer.u48(floor);
  writer.u16(open.length);
  for (const number of open) writer.u48(number);
}

export function readOpenNumbers(reader: ByteReader): readonly number[] {
  const open: number[] = [];
  for (let left = reader.u16(); left > 0; left--) open.push(reader.u48());
  return open;
}

const kinds = ['read', 'write', 'update', 'control'] as const;
const flag = {
  receipt: 4,
  borrow: 8,
  extensible: 16,
  smallOnly: 32,
  readOnly: 64,
  policy: 128,
  spansSlots: 256,
  wait: 512,
  defer: 1024,
  omitReceipt: 2048,
  untouched: 4096,
} as const;

export function writeRequestMessage(
  writer: ByteWriter,
  message: RequestMessage,
  scripts: ScriptRegistry,
): void {
  writer.u48(message.origin);
  writer.f64(message.ballot);
  writer.u48(message.readsUpTo);
  writer.u32(message.readLoanKeys.length);
  for (const loanKey of message.readLoanKeys) writer.u16(loanKey);
  writer.u8(Number(message.isConfirmation));
  writeAnswered(writer, message);
  writer.u32(message.attempts.length);
  let policy: Policy | undefined;
  for (const attempt of message.attempts) {
    const { operation } = attempt;
    assert(operation !== undefined, 'an origin knows its operations');
    writer.u16(
      kinds.indexOf(operation.kind) |
        (operation.spansSlots ? flag.spansSlots : 0) |
        (attempt.wait === undefined ? 0 : flag.wait) |
        (attempt.hasReceipt ? flag.receipt : 0) |
        (attempt.mayOmitReceipt ? flag.omitReceipt : 0) |
        (attempt.mayBorrow ? flag.borrow : 0) |
        (attempt.isExtensible ? flag.extensible : 0) |
        (attempt.isSmallOnly ? flag.smallOnly : 0) |
        (attempt.isUntouched === true ? flag.untouched : 0) |
        (attempt.mayDefer === true ? flag.defer : 0) |
        (operation.isReadOnly ? flag.readOnly : 0) |
        (operation.policy === policy ? 0 : flag.policy),
    );
    if (operation.policy !== policy) writePolicy(writer, operation.policy);
    policy = operation.policy;
    writer.u48(attempt.number);
    writer.u48(attempt.after);
    writer.u32(attempt.timeoutMs);
    writer.text(operation.key);
    if (operation.body !== undefined) writeWriteCall(writer, operation.body, BYTES_EMPTY);
    else if (operation.kind !== 'read') {
      const at = writer.blobBegin();
      writeUpdateCall(writer, operation, scripts, message.includesSources);
      writer.blobEnd(at);
    }
  }
  for (const { wait } of message.attempts) if (wait !== undefined) writeWaitTerms(writer, wait);
  const { waits, time } = message;
  if (waits === undefined && time === undefined) return;
  writeNumbers(writer, waits?.withdrawn ?? []);
  writeNumbers(writer, waits?.closed ?? []);
  if (time === undefined) return;
  writer.u48(time.time);
  writer.u16(time.logical);
}

function writeWaitTerms(writer: ByteWriter, wait: WaitTerms): void {
  writer.u32(wait.keys.length);
  for (const key of wait.keys) writer.text(key);
  writer.blob(bytesOf(wait.queueKey));
  writer.f64(wait.since);
  writer.u8(Number(wait.hasWaited));
  writer.u8(Number(wait.isWithdrawn));
}

function readWaitTerms(reader: ByteReader): WaitTerms {
  const keys: ByteString[] = [];
  for (let left = reader.u32(); left > 0; left--) keys.push(reader.text());
  return {
    keys,
    queueKey: byteString(reader.blob()),
    since: reader.f64(),
    hasWaited: reader.u8() === 1,
    isWithdrawn: reader.u8() === 1,
  };
}

function writeNumbers(writer: ByteWriter, numbers: readonly number[]): void {
  writer.u32(numbers.length);
  for (const number of numbers) writer.u48(number);
}

function readNumbers(reader: ByteReader): readonly number[] {
  const numbers: number[] = [];
  for (let left = reader.u32(); left > 0; left--) numbers.push(reader.u48());
  return numbers;
}

/** @throws CodedError `protocol` */
export function readRequestMessage(reader: ByteReader, scripts: ScriptRegistry): RequestMessage {
  const attempts: Attempt[] = [];
  const message = {
    origin: reader.u48(),
    ballot: reader.f64(),
    readsUpTo: reader.u48(),
    readLoanKeys: readLoanKeys(reader),
    isConfirmation: reader.u8() === 1,
    floor: reader.u48(),
    open: readOpenNumbers(reader),
    includesSources: false,
    attempts,
  };
  const waiting: Attempt[] = [];
  let policy: Policy | undefined;
  for (let left = reader.u32(); left > 0; left--) {
    const flags = reader.u16();
    if ((flags & flag.policy) !== 0 || policy === undefined) policy = readPolicy(reader);
    attempts.push({
      number: reader.u48(),
      after: reader.u48(),
      timeoutMs: reader.u32(),
      hasReceipt: (flags & flag.receipt) !== 0,
      mayOmitReceipt: (flags & flag.omitReceipt) !== 0,
      mayBorrow: (flags & flag.borrow) !== 0,
      isExtensible: (flags & flag.extensible) !== 0,
      isSmallOnly: (flags & flag.smallOnly) !== 0,
      isUntouched: (flags & flag.untouched) !== 0,
      mayDefer: (flags & flag.defer) !== 0,
      operation: decodeOperation(reader, flags, policy, scripts),
    });
    if ((flags & flag.wait) !== 0) waiting.push(attempts.at(-1)!);
  }
  for (const attempt of waiting) attempt.wait = readWaitTerms(reader);
  if (reader.remaining === 0) return message;
  const waits = { withdrawn: readNumbers(reader), closed: readNumbers(reader) };
  if (reader.remaining === 0) return { ...message, waits };
  return { ...message, waits, time: { time: reader.u48(), logical: reader.u16() } };
}

function readLoanKeys(reader: ByteReader): readonly LoanKey[] {
  const loanKeys: LoanKey[] = [];
  for (let left = reader.u32(); left > 0; left--) loanKeys.push(reader.u16() as LoanKey);
  return loanKeys;
}

/** `Policy.conflicts` is not encoded, because a request under the policy `siblings` never goes to a leader. */
function writePolicy(writer: ByteWriter, { r, w, strict, leaderless, ttlMs = 0 }: Policy): void {
  writer.u8(r);
  writer.u8(w);
  writer.u8(Number(strict));
  writer.u8(Number(leaderless === true));
  writer.u48(ttlMs);
}

function readPolicy(reader: ByteReader): Policy {
  return {
    r: reader.u8(),
    w: reader.u8(),
    strict: reader.u8() === 1,
    leaderless: reader.u8() === 1,
    ttlMs: reader.u48(),
  };
}

function decodeOperation(
  reader: ByteReader,
  flags: number,
  policy: Policy,
  scripts: ScriptRegistry,
): Operation | undefined {
  const kind = kinds[flags & 3]!;
  const key = reader.text();
  if (kind === 'read') return readOperation(key, policy);
  if (kind === 'write') return writeOperation(key, policy, readWriteCall(reader));
  const isReadOnly = (flags & flag.readOnly) !== 0;
  const spansSlots = (flags & flag.spansSlots) !== 0;
  const body = reader.blobReader();
  const long = peekLongUpdateCall(body, scripts);
  if (long !== undefined) {
    return {
      kind,
      key,
      policy,
      isReadOnly,
      spansSlots,
      body: undefined,
      operation: long.operation,
      encodedArguments: long.args,
      get args() {
        return long.args.decoded();
      },
    };
  }
  const call = readUpdateCall(body, scripts);
  return (
    call && {
      kind,
      key,
      policy,
      isReadOnly,
      spansSlots,
      body: undefined,
      operation: call.operation,
      args: call.args,
    }
  );
}

/** @param aheadBytesMin see `writeReply` */
export function writeResult(
  writer: ByteWriter,
  { number, status, value, conditions }: Result,
  aheadBytesMin?: number,
): void {
  writer.u48(number);
  writer.u8(statuses.indexOf(status));
  writeReply(writer, status === 'wrote-with-conditions' ? [value, conditions!] : value, aheadBytesMin);
}

export function readResult(reader: ByteReader, ahead?: Uint8Array[]): Result {
  const number = reader.u48();
  const status = statuses[reader.u8()] ?? 'unkept';
  if (status !== 'wrote-with-conditions') return { number, status, value: readReply(reader, ahead) };
  // The pair does not count towards the depth of the reply.
  const [value, conditions] = readReply(reader, ahead, -1) as readonly [UpdateReply, ReplyConditions];
  return { number, status, value, conditions };
}

export function writeAnswer(writer: ByteWriter, answer: Answer, aheadBytesMin?: number): void {
  writer.u48(answer.origin);
  writer.u8(Number(answer.isLeader));
  writer.f64(answer.ballot);
  writer.u48(answer.commit);
  writer.u48(answer.time.time);
  writer.u16(answer.time.logical);
  writer.u32(answer.results.length);
  for (const result of answer.results) writeResult(writer, result, aheadBytesMin);
}

/** @throws CodedError `protocol` */
export function readAnswer(reader: ByteReader, ahead?: Uint8Array[]): Answer {
  const results: Result[] = [];
  const answer = {
    origin: reader.u48(),
    isLeader: reader.u8() === 1,
    ballot: reader.f64(),
    commit: reader.u48(),
    time: { time: reader.u48(), logical: reader.u16() },
    results,
  };
  for (let left = reader.u32(); left > 0; left--) results.push(readResult(reader, ahead));
  return answer;
}
