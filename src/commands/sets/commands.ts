/** Set commands. A member is stored as a name with an empty value, and members are returned in byte order. */

import { BYTES_EMPTY, type ByteString, byteString, bytesOf, transientBytesOf } from '../../base/bytes.ts';
import {
  countWhere,
  filterInSteps,
  forEachInSteps,
  type Steps,
  type Stepwise,
  sortInSteps,
  thenInSteps,
} from '../../base/steps.ts';
import type { RespValue } from '../../resp/value.ts';
import type { Collection } from '../../rows/collection.ts';
import { KIND_SET } from '../../rows/names.ts';
import type { Values } from '../../rows/values.ts';
import { integerFrom, isWord, refuse, syntaxError } from '../arguments.ts';
import {
  expectKind,
  reading,
  readingAny,
  readingValues,
  writing,
  writingAny,
} from '../collections/collections.ts';
import { listReply } from '../collections/long-commands.ts';
import { pickCounted, pickDistinct, pickOne, randomOf, signedCountOf } from '../collections/pick-random.ts';
import { scanHandler } from '../collections/scan-collection.ts';
import { ERROR_KEY_COUNT, ERROR_NOT_POSITIVE, ERROR_TOO_FEW_KEYS, errorReply } from '../error-replies.ts';
import type { Call, Handler, HandlerTable } from '../table/command.ts';

const errorLimit = errorReply("ERR LIMIT can't be negative");

/** A set operation. A set that is named several times is traversed once. */
type Combine = (sets: readonly Collection[]) => Steps<readonly ByteString[]>;

/** The limits of the sets that one command copies into hash tables. */
const hashedSetsMax = 16;
const hashedBytesMax = 64 * 1024;

/**
 * Returns a test of membership for each set. A lookup in an index compares about ten names, so a small set is copied into a
 * hash table if many of its members will be looked up.
 */
function membershipTests(sets: readonly Collection[], lookups: number): ((name: ByteString) => boolean)[] {
  return sets.map((set, at) => {
    if (at >= hashedSetsMax || set.bytes > hashedBytesMax || set.size > 4 * lookups)
      return (name) => set.entryOf(name) !== undefined;
    const names = new Set(set.namesBetween(0, set.size));
    return (name) => names.has(name);
  });
}

/** @param countMax stop after this many members */
function* intersection(sets: readonly Collection[], countMax = Infinity): Steps<ByteString[]> {
  const [smallest, ...others] = [...new Set(sets)].sort((a, b) => a.size - b.size);
  const common: ByteString[] = [];
  const { size, stepItems } = smallest!;
  const tests = membershipTests(others, Math.min(size, countMax));
  for (let at = 0; at < size; at += stepItems) {
    for (const name of smallest!.namesBetween(at, at + stepItems)) {
      if (common.length >= countMax) return common;
      if (tests.every((has) => has(name))) common.push(name);
    }
    yield;
  }
  return yield* smallest!.inByteOrder(common);
}

/** Returns the names that any of the collections has, in byte order. */
function* union(sets: readonly Collection[]): Steps<readonly ByteString[]> {
  const [first, ...others] = new Set(sets);
  if (others.length === 0) return yield* first!.namesInSteps();
  // A hash table of a million names would block the node each time it grows.
  const all: ByteString[] = [];
  for (const set of [first!, ...others])
    yield* forEachInSteps(yield* set.namesInSteps(), (name) => void all.push(name));
  const sorted = yield* sortInSteps(all, (a, b) => (a < b ? -1 : a === b ? 0 : 1));
  return yield* filterInSteps(sorted, (name, at) => name !== sorted[at - 1]);
}

export function* difference([first, ...rest]: readonly Collection[]): Steps<readonly ByteString[]> {
  const tests = membershipTests([...new Set(rest)], first!.size);
  const isOnlyInFirst = (name: ByteString): boolean => !tests.some((has) => has(name));
  return yield* filterInSteps(yield* first!.namesInSteps(), isOnlyInFirst);
}

function add(set: Collection, name: ByteString): boolean {
  const isNew = set.get(name) === undefined;
  if (isNew) set.set(name, BYTES_EMPTY);
  else set.reaffirm(name);
  return isNew;
}

function combineHandler(combine: Combine): Handler {
  return reading(KIND_SET, function* (_, ...sets) {
    return yield* listReply(yield* combine(sets), transientBytesOf, 'set');
  });
}

/**
 * Returns the handler of a …STORE command. The destination may have any type, and may be one of the sources.
 */
function storeHandler(combine: Combine): Handler {
  return writingAny(function* (_, target, ...sets) {
    for (const set of sets) expectKind(set, KIND_SET);
    const members = yield* combine(sets);
    replaceAll(target, KIND_SET);
    yield* forEachInSteps(members, (member) => target.set(member, BYTES_EMPTY));
    return members.length;
  });
}

/** Clears a key of any type, so that the next write creates a collection of type `kind`. */
export function replaceAll(target: Collection, kind: number): void {
  if (target.kind !== 0) target.clear();
  target.kindNew = kind;
}

/** Parses the LIMIT option of SINTERCARD and ZINTERCARD. Returns Infinity for no limit. */
export function cardinalityLimitOf(args: readonly Uint8Array[], from: number): number {
  let limit = 0;
  for (let at = from; at < args.length; at += 2) {
    const value = args[at + 1];
    if (value === undefined || !isWord(args[at]!, 'LIMIT')) syntaxError();
    limit = integerFrom(0, value, errorLimit);
  }
  return limit === 0 ? Infinity : limit;
}

function sintercard({ args }: Call, sets: readonly Collection[]): Steps<RespValue> {
  const count = integerFrom(1, args[1]!, ERROR_KEY_COUNT);
  if (count > args.length - 2) refuse(ERROR_TOO_FEW_KEYS);
  const limit = cardinalityLimitOf(args, 2 + count);
  for (const set of sets) expectKind(set, KIND_SET);
  return thenInSteps(intersection(sets, limit), ({ length }) => length);
}

function smove(call: Call, source: Collection, target: Collection): RespValue {
  if (source.kind === 0) return 0;
  expectKind(source, KIND_SET);
  expectKind(target, KIND_SET);
  const member = call.text(3);
  if (source === target || source.get(member) === undefined) return source.get(member) === undefined ? 0 : 1;
  source.delete(member);
  target.kindNew = KIND_SET;
  add(target, member);
  return 1;
}

function spop(call: Call, set: Collection): Stepwise<RespValue> {
  const { args } = call;
  if (args.length > 3) syntaxError();
  const count = args.length === 3 ? integerFrom(0, args[2]!, ERROR_NOT_POSITIVE) : undefined;
  expectKind(set, KIND_SET);
  if (count !== undefined) return popMembers(call, set, count);
  const member = pickOne(randomOf(call), set);
  if (member === undefined) return null;
  set.delete(member);
  return bytesOf(member);
}

function* popMembers(call: Call, set: Collection, count: number): Steps<RespValue> {
  const picked = yield* pickDistinct(randomOf(call), set, count);
  if (picked.length < set.size) yield* set.deleteAll(picked);
  else yield* set.deleteVisible();
  return yield* listReply(picked, bytesOf, 'set');
}

function* srandmember(call: Call, set: Collection): Steps<RespValue> {
  const { args } = call;
  if (args.length > 3) syntaxError();
  const count = args.length === 3 ? signedCountOf(args[2]!) : undefined;
  expectKind(set, KIND_SET);
  if (count !== undefined) return yield* listReply(yield* pickCounted(randomOf(call), set, count), bytesOf);
  const member = pickOne(randomOf(call), set);
  return member === undefined ? null : bytesOf(member);
}

function isMember(set: Values, member: Uint8Array): number {
  return set.get(byteString(member)) === undefined ? 0 : 1;
}

export const SETS_HANDLERS: HandlerTable = {
  sadd: writing(KIND_SET, ({ args }, set) =>
    countWhere(args.slice(2), (member) => add(set, byteString(member))),
  ),
  srem: writing(KIND_SET, ({ args }, set) =>
    countWhere(args.slice(2), (member) => set.delete(byteString(member))),
  ),
  smove: writingAny(smove),
  spop: writingAny(spop),
  sismember: readingValues(KIND_SET, ({ args }, set) => isMember(set, args[2]!)),
  smismember: readingValues(KIND_SET, ({ args }, set) =>
    args.slice(2).map((member) => isMember(set, member)),
  ),
  smembers: combineHandler(union),
  scard: readingValues(KIND_SET, (_, set) => set.size),
  srandmember: readingAny(srandmember),
  sinter: combineHandler(intersection),
  sintercard: readingAny((call, ...sets) => sintercard(call, sets)),
  sinterstore: storeHandler(intersection),
  sunion: combineHandler(union),
  sunionstore: storeHandler(union),
  sdiff: combineHandler(difference),
  sdiffstore: storeHandler(difference),
  sscan: scanHandler(KIND_SET),
};
