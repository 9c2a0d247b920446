/**
 * The transaction that applies load steps (`step.ts`) to keys of one slot.
 *
 * A collection that needs several steps carries a *load mark* until its last one: an expiry time in the year
 * 10889 that encodes the load's token plus the number of steps applied. A step applies only to the mark that the
 * previous step left, so it takes effect at most once, and never on a key that was deleted or replaced meanwhile.
 * The mark also tells a later load, and a snapshot, that the key is unfinished.
 *
 * The first step has no mark to check. It has a deadline instead, after which the sender may assume that
 * an unanswered attempt will not run.
 *
 * The arguments are part of the peer protocol: the deadline (u48, Unix milliseconds), then each key and its step.
 * One more byte after the deadline exempts the keys from the size limit; a node of protocol 8 ignores it.
 */

import { type ByteString, byteString, equalBytes, readU48 } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { runToEnd } from '../../base/steps.ts';
import type { KeysView, PreparedTransaction, TransactionFunction } from '../../node/api/api.ts';
import type { Element } from '../../rdb/values.ts';
import { PlainString } from '../../rows/chunked-string.ts';
import type { Collection } from '../../rows/collection.ts';
import { isLoadMark, LOAD_MARK_COUNT, LOAD_MARK_FIRST } from '../../rows/load-mark.ts';
import { KIND_CHUNKED, KIND_JSON, KIND_LIST } from '../../rows/names.ts';
import { BODY_TOMBSTONE, KIND_STRING, type RowBody } from '../../rows/row.ts';
import { noChunksError } from '../strings/long-strings.ts';
import {
  decodeStep,
  isOverwrite,
  OUTCOME_CONFLICT,
  OUTCOME_EQUAL,
  OUTCOME_EXPIRED,
  OUTCOME_WRITTEN,
  STEP_ABORT,
  STEP_EXCLUSIVE,
  STEP_LAST,
  STEP_REPLACE,
  STEP_RETRY,
  type Step,
} from './step.ts';

/** The transaction's name in the peer protocol. */
export const LOAD_TRANSACTION = 'load';

export const DEADLINE_BYTES = 6;

const emptyString: RowBody = { kind: KIND_STRING, value: new Uint8Array(0), expireAt: 0 };

export const ERROR_LATE_STEP: CodedError = new CodedError(
  'deadline-exceeded',
  'fail',
  'the load step arrived after its deadline',
);

function has({ flags }: Step, flag: number): boolean {
  return (flags & flag) !== 0;
}

export function isExpired({ expireAt = 0 }: Pick<Element, 'expireAt'>, wall: number): boolean {
  return expireAt !== 0 && expireAt <= wall;
}

/** A document is written in one step, so no further step may add to it, whatever its expiry. */
function isUnfinished({ kind, expireAt }: RowBody): boolean {
  return kind !== KIND_STRING && kind !== KIND_JSON && isLoadMark(expireAt);
}

/** Returns how many steps of this load the key has had, or a larger number if it has no mark of this load. */
function stepsApplied(current: RowBody | undefined, { token }: Step): number {
  if (current === undefined || !isUnfinished(current)) return LOAD_MARK_COUNT;
  return (current.expireAt - LOAD_MARK_FIRST - token) >>> 0;
}

/** Returns the key's value; one of them if it has siblings, whatever its policy says about reading those. */
function currentOf(view: KeysView, key: ByteString): RowBody | undefined {
  try {
    return view.peek(key);
  } catch (error) {
    if (error instanceof CodedError && error.code === 'siblings') return emptyString;
    throw error;
  }
}

/** Returns true if a step that begins a load may discard the key's value. */
function mayDiscard(current: RowBody, step: Step): boolean {
  return has(step, STEP_REPLACE) || (isUnfinished(current) && !has(step, STEP_EXCLUSIVE));
}

/** Returns false if an equal key must be reported as a conflict. */
function mayBeEqual(step: Step): boolean {
  return !has(step, STEP_EXCLUSIVE) || has(step, STEP_RETRY);
}

/** Deletes a key. A large collection is not loaded for it. */
function remove(view: KeysView, key: ByteString, { kind }: RowBody): void {
  if (kind === KIND_STRING) view.collection(key).clear();
  else view.put(key, BODY_TOMBSTONE, true);
}

/** Writes the oldest sibling. The sender adds the others, because a transaction replaces all siblings. */
function loadString(view: KeysView, key: ByteString, step: Step, current: RowBody | undefined): number {
  const { elements } = step;
  const isKept = current !== undefined && !mayDiscard(current, step);
  if (elements.every((element) => isExpired(element, view.wall))) {
    if (current !== undefined && !isKept) remove(view, key, current);
    return OUTCOME_EXPIRED;
  }
  if (isKept) {
    const { versions } = view.versions(key);
    const oldest = elements.slice(-versions.length);
    const isPrefix = versions.every(
      ({ kind, value, expireAt }, at) =>
        kind === KIND_STRING && expireAt === oldest[at]?.expireAt && equalBytes(value, oldest[at].value),
    );
    if (!isPrefix) return OUTCOME_CONFLICT;
    if (!has(step, STEP_RETRY)) return versions.length === elements.length ? OUTCOME_EQUAL : OUTCOME_CONFLICT;
  }
  const { value, expireAt = 0 } = elements.at(-1)!;
  // Only a new key gets the default TTL of its policy, so create it first.
  view.put(key, emptyString, true);
  view.put(key, { kind: KIND_STRING, value, expireAt }, false);
  return OUTCOME_WRITTEN;
}

function loadCollection(view: KeysView, key: ByteString, step: Step, current: RowBody | undefined): number {
  const applied = stepsApplied(current, step);
  const isOwn = applied <= step.index + 1;
  // A key disappears with its last field, so a step also begins the load if all earlier fields have expired.
  const begins =
    !isOwn && step.earlierUntil <= view.wall && (current === undefined || mayDiscard(current, step));
  if (isExpired(step, view.wall)) {
    if (current !== undefined && (isOwn || begins)) remove(view, key, current);
    else if (current !== undefined && !mayBeEqual(step)) return OUTCOME_CONFLICT;
    return OUTCOME_EXPIRED;
  }
  if (applied === step.index + 1) {
    // Only a log or a single node writes chunks, so they need no second write.
    if (step.kind !== KIND_CHUNKED) reaffirm(view.collection(key), step);
    return OUTCOME_WRITTEN;
  }
  if (!begins && applied !== step.index) return compare(view, key, step, current);
  if (step.kind === KIND_CHUNKED) writeRange(view, key, step, begins);
  else if (begins && current !== undefined) remove(view, key, current);
  const collection = view.collection(key);
  const expireAt = has(step, STEP_LAST)
    ? step.expireAt
    : LOAD_MARK_FIRST + ((step.token + step.index + 1) >>> 0);
  collection.kindNew = step.kind;
  collection.expireAtNew = expireAt;
  if (collection.kind !== 0) collection.expireAt = expireAt;
  for (const element of step.kind === KIND_CHUNKED ? [] : step.elements) {
    if (!isExpired(element, view.wall)) collection.set(element.name, element.value, element.expireAt);
  }
  return collection.kind === 0 && has(step, STEP_LAST) ? OUTCOME_EXPIRED : OUTCOME_WRITTEN;
}

/** Appends the bytes of a step to a chunked string. @throws CodedError `pair-too-large` if the key cannot have chunks */
function writeRange(
  view: KeysView,
  key: ByteString,
  { earlierCount, elements }: Step,
  begins: boolean,
): void {
  const { value } = elements[0]!;
  const length = earlierCount + value.length;
  // A client that has changed the string meanwhile may have made it longer. Its bytes are overwritten, as in a collection.
  const isZero = begins || view.chunks(key).length <= earlierCount;
  const chunks = view.chunksToChange(key, length, begins);
  if (chunks === undefined) throw noChunksError(view.pairBytesMax);
  if (isZero) runToEnd(chunks.fill(earlierCount, value));
  else chunks.write(earlierCount, value);
}

/** Returns true if a string has the bytes of a step. After the limit for one value was raised, it may be one row. */
function hasRange(view: KeysView, key: ByteString, step: Step, { kind, value: stored }: RowBody): boolean {
  if (kind !== KIND_CHUNKED && (kind !== KIND_STRING || view.versions(key).versions.length > 1)) return false;
  const string = kind === KIND_CHUNKED ? view.chunks(key) : new PlainString(stored);
  const { value } = step.elements[0]!;
  const end = step.earlierCount + value.length;
  if (has(step, STEP_LAST) && string.length !== end) return false;
  return equalBytes(string.read(step.earlierCount, end), value);
}

/** Writes the step's elements again, so that a write quorum has them. Those that clients removed stay removed. */
function reaffirm(collection: Collection, { elements }: Step): void {
  for (const { name } of elements) collection.reaffirm(name);
}

/** Compares a step with a key that it may not change. After its last step, that may be the key of this load. */
function compare(view: KeysView, key: ByteString, step: Step, current: RowBody | undefined): number {
  const { kind, expireAt, earlierCount, elements } = step;
  if (current?.expireAt !== expireAt || !mayBeEqual(step)) return OUTCOME_CONFLICT;
  if (kind === KIND_CHUNKED) return hasRange(view, key, step, current) ? OUTCOME_EQUAL : OUTCOME_CONFLICT;
  if (current.kind !== kind) return OUTCOME_CONFLICT;
  const collection = view.collection(key);
  if (has(step, STEP_LAST) && collection.size > earlierCount + elements.length) return OUTCOME_CONFLICT;
  const isEqual = elements.every((element, at) => {
    const name = kind === KIND_LIST ? collection.nameAt(earlierCount + at) : element.name;
    const stored = name === undefined ? undefined : collection.get(name);
    if (stored === undefined) return isExpired(element, view.wall);
    return stored.expireAt === element.expireAt && equalBytes(stored.value, element.value);
  });
  if (!isEqual) return OUTCOME_CONFLICT;
  if (has(step, STEP_RETRY)) reaffirm(collection, step);
  return OUTCOME_EQUAL;
}

function applyStep(view: KeysView, key: ByteString, bytes: Uint8Array): number {
  const step = decodeStep(bytes);
  // Like SET, it does not read the key, so a restore can replace a damaged row.
  const isBlind = isOverwrite(bytes) && step.elements.some((element) => !isExpired(element, view.wall));
  const current = isBlind ? undefined : currentOf(view, key);
  if (!has(step, STEP_ABORT))
    return (step.kind === KIND_STRING ? loadString : loadCollection)(view, key, step, current);
  if (stepsApplied(current, step) > step.index + 1) return OUTCOME_CONFLICT;
  remove(view, key, current!);
  return OUTCOME_WRITTEN;
}

function prepare(args: readonly Uint8Array[]): PreparedTransaction {
  const keys: ByteString[] = [];
  for (let at = 1; at < args.length; at += 2) keys.push(byteString(args[at]!));
  return {
    keys,
    isBlind: keys.every((_, at) => isOverwrite(args[2 * at + 2]!)),
    run(view) {
      if (view.wall > readU48(args[0]!, 0)) throw ERROR_LATE_STEP;
      if (args[0]!.length > DEADLINE_BYTES) for (const key of keys) view.exemptFromSizeLimit?.(key);
      return keys.map((key, at) => applyStep(view, key, args[2 * at + 2]!));
    },
  };
}

/** Replies with the outcome of each step. */
export const LOAD: TransactionFunction = {
  prepare,
  keysOf: (args) => prepare(args).keys,
  run: (view, args) => prepare(args).run(view),
};
