/**
 * Idempotency records make a request with an id run at most once, whichever nodes receive its attempts. The leader
 * reads the record's row in the request's own transaction: it returns the recorded reply, or else executes the
 * request and records the reply. See "Request ids" in docs/internals/client.md.
 *
 * A row holds the time of one request and its reply. A later request with the same id replaces it, so a client
 * needs only as many rows in a slot as it has concurrent requests there.
 */

import { ByteReader, type ByteString, byteString, bytesOf, transientWriter } from '../../base/bytes.ts';
import type { KeysView, NodeApi } from '../../node/api/api.ts';
import { isLinearizablePolicy, isLoggedPolicy, type Policy } from '../../policy/policy.ts';
import { ErrorReply } from '../../resp/value.ts';
import { idempotencyRecordKeyOf, recordNameIndexOf } from '../../ring/internal-keys.ts';
import type { Table } from '../../ring/table.ts';
import { COLLECTION_BYTES_MAX } from '../../rows/collection.ts';
import { KIND_STRING } from '../../rows/row.ts';

export interface IdempotencyRecord {
  readonly key: ByteString;
  /** The client's clock at its first attempt, in Unix microseconds; `UNTIMED` for an id that is never reused. */
  readonly time: number;
  /** One poll of a blocked command: a reply without data is not recorded, so that a later poll can run. */
  readonly isPoll: boolean;
}

export const UNTIMED = 0;

/** A timed request is rejected if its time differs from the leader's clock by more than this. */
const windowMs = 5 * 60_000;
/** A record outlives its window by this margin, which covers the clock skew between leaders. */
const marginMs = 60_000;
/** The lifetime of an untimed record. */
const untimedRetentionMs: number = 24 * 3_600_000;

/**
 * A larger reply is not recorded, and nor is one above `limits.pairBytesMax`. This holds the largest element of a collection,
 * and leaves the command more than half of what a transaction may write.
 */
const replyBytesMax = COLLECTION_BYTES_MAX + 64 * 1024;
/** A row's value is the time (f64), followed by the reply if that was recorded. */
const timeBytes = 8;

/** Returns the reply to a request that was not executed because its id cannot be used. */
export function noIdError(reason: string): ErrorReply {
  return new ErrorReply('NOID', `${reason}; this attempt was not executed`);
}

const errorWindow = noIdError(
  `the time of the request differs from the cluster's clock by more than ${windowMs / 1000} s`,
);
const errorSuperseded = noIdError('a later request has used this id');
const errorNoRoom = noIdError('limits.pairBytesMax is too low to record the request id');
const errorNotRecorded = new ErrorReply(
  'UNKNOWN',
  'an earlier attempt of this request was executed, but its reply was too large to record; read the key to check',
);

/**
 * Returns true if idempotency records work under a policy: one node at a time orders its updates, and a
 * successor sees them all.
 */
export function supportsRequestIds(policy: Policy, { members, replicaCount: n }: Table): boolean {
  if (members.length === 1) return policy.conflicts !== 'siblings';
  return isLoggedPolicy(policy, n);
}

/**
 * Returns the key of a request's record. With sites, linearizable keys have other replicas than the rest,
 * so the two never share a row.
 *
 * Without sites, the built-in default policy always uses the row of the rest. It differs between releases, and during an
 * upgrade a retry must find the record of an attempt that another node received.
 * @param key a stored key of the request
 * @param policy the result of `node.policyOf(key)` itself, unless the request overrides it
 * @param name unique to the user and the id
 */
export function recordKeyFor(
  node: Pick<NodeApi, 'table' | 'builtInPolicy'>,
  key: ByteString,
  policy: Policy,
  name: ByteString,
): ByteString {
  const { sites, replicaCount } = node.table;
  const isDefault = sites.length === 0 && policy === node.builtInPolicy;
  return keyOfKind(key, !isDefault && isLinearizablePolicy(policy, replicaCount), name);
}

/**
 * Returns the key of the row that binds an HTTP idempotency key to one request. Without sites, all policies share it.
 * @param name unique to the user and the idempotency key; it also selects the slot
 */
export function claimKeyFor({ sites }: Table, isLinearizable: boolean, name: ByteString): ByteString {
  return keyOfKind(name, isLinearizable && sites.length > 0, `c${name}`);
}

function keyOfKind(beside: ByteString, isLinearizable: boolean, name: ByteString): ByteString {
  return idempotencyRecordKeyOf(beside, (isLinearizable ? 'C' : 'A') + name);
}

/**
 * Returns the rows that an attempt reads: its own, and that of the other kind. A change of the policy, or the first site, changes the
 * kind, and may fall between two attempts.
 */
export function keysOfRecord({ key }: IdempotencyRecord): ByteString[] {
  const at = recordNameIndexOf(key);
  return [key, key.slice(0, at) + (key[at] === 'C' ? 'A' : 'C') + key.slice(at + 1)];
}

/** Returns the recorded reply, an error if the request must not run, or undefined if it has not run yet. */
export function readRecord(view: KeysView, record: IdempotencyRecord): Uint8Array | ErrorReply | undefined {
  const { time } = record;
  if (record.key.length + timeBytes > view.pairBytesMax) return errorNoRoom;
  for (const key of keysOfRecord(record)) {
    const value = view.get(key)?.value;
    if (value === undefined) continue;
    const recordedTime = new ByteReader(value).f64();
    if (recordedTime > time) return errorSuperseded;
    if (recordedTime === time) return value.length > timeBytes ? value.slice(timeBytes) : errorNotRecorded;
  }
  // An attempt that waited in a frozen node for longer than this could otherwise outlive its record.
  return time !== UNTIMED && Math.abs(view.wall - time / 1000) > windowMs ? errorWindow : undefined;
}

/** Records that the request has run. @param reply not empty */
export function writeRecord(view: KeysView, { key, time }: IdempotencyRecord, reply: Uint8Array): void {
  const fits = reply.length <= Math.min(replyBytesMax, view.pairBytesMax - key.length - timeBytes);
  const writer = transientWriter(timeBytes + (fits ? reply.length : 0));
  writer.f64(time);
  if (fits) writer.raw(reply);
  const expireAt =
    time === UNTIMED ? view.wall + untimedRetentionMs : Math.ceil(time / 1000) + windowMs + marginMs;
  view.put(key, { kind: KIND_STRING, value: writer.view(), expireAt }, true);
}

/** Encodes an idempotency record as one argument of a transaction. The layout is part of the peer protocol. */
export function encodeRecord({ key, time, isPoll }: IdempotencyRecord): Uint8Array {
  const writer = transientWriter(timeBytes + 1 + key.length);
  writer.f64(time);
  writer.u8(isPoll ? 1 : 0);
  writer.raw(bytesOf(key));
  return writer.view();
}

export function decodeRecord(bytes: Uint8Array): IdempotencyRecord {
  const reader = new ByteReader(bytes);
  const time = reader.f64();
  const isPoll = reader.u8() === 1;
  return { key: byteString(bytes.subarray(timeBytes + 1)), time, isPoll };
}
