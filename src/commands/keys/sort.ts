/**
 * SORT and SORT_RO: sort the elements of a list, set or sorted set by their own values or by other keys (BY),
 * optionally returning the values of other keys (GET). Those keys may be in any slot, except inside a
 * transaction or script that is confined to one slot.
 *
 * A SORT that accesses a linearizable key is one transaction, or is refused (`isIndivisible`). Any other runs key by key
 * where a transaction is impossible or would be large.
 */

import { type ByteString, byteString, bytesOf, transientBytesOf } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import { forEachInSteps, mapInSteps, STEP_ITEMS, type Steps, sortInSteps } from '../../base/steps.ts';
import { type CollectionDone, KeyNotLoaded, type TransactionFunction } from '../../node/api/api.ts';
import { LARGE_BYTES } from '../../node/api/large-values.ts';
import { parseDouble } from '../../resp/number.ts';
import { databasePrefix } from '../../ring/databases.ts';
import { slotOf } from '../../ring/slots.ts';
import type { Collection } from '../../rows/collection.ts';
import { push } from '../../rows/list-positions.ts';
import { KIND_HASH, KIND_LIST, KIND_SET, KIND_SORTED_SET } from '../../rows/names.ts';
import { MORE_MEMORY } from '../../rows/parts.ts';
import { KIND_STRING, rowKind, rowValue } from '../../rows/row.ts';
import { mayReadAll } from '../acl/authorization.ts';
import { clampedIntegerOf, isWord, refuse, syntaxError } from '../arguments.ts';
import { afterSteps, listReply, replyAfterSteps } from '../collections/long-commands.ts';
import { errorReply, replyOfError } from '../error-replies.ts';
import {
  ERROR_WRONG_TYPE,
  gatherValues,
  type KeyRequest,
  tooManyValuesError,
  updateKey,
} from '../execution/node-requests.ts';
import {
  areInOneSlot,
  isIndivisible,
  maySpanSlots,
  mixedKeysErrorOf,
  needsAtomicity,
} from '../execution/transaction-scope.ts';
import { replaceAll } from '../sets/commands.ts';
import type { Call, HandlerTable } from '../table/command.ts';
import { validateKey } from '../table/key-specs.ts';
import { executeAsTransaction, sendTransaction } from '../transactions/send.ts';

const errorNumber = errorReply("ERR One or more scores can't be converted into double");
const errorBy = errorReply('ERR BY option of SORT denied due to insufficient ACL permissions.');
const errorGet = errorReply('ERR GET option of SORT denied due to insufficient ACL permissions.');
/** Limits the reply, which is built in memory and grows by one value per element for each GET. */
const valuesMax = 1_000_000;
const errorManyValues = errorReply(
  `ERR SORT with several GET options may return at most ${valuesMax} values; use LIMIT`,
);

/** The most keys that BY and GET may read in a transaction. Its leader visits them all without a pause when it commits. */
const lookupsMax = 250_000;
/** The heap that a transaction holds for each key that it has read. */
const lookupBytes = 640;
/** The most missing keys that a run requests before it ends. If it ended at the first, a transaction would run again for each large hash. */
const unloadedKeysMax = 256;
/** With more lookups, a SORT that may be divided runs key by key, so that it locks no keys. */
const divisibleLookupsMax = 5000;
/** Limits the values of BY, and those of GET. */
const valuesBytesMax = 512 * 1024 * 1024;

/** As a string, a short value takes a fifth of the heap that its bytes would. */
type Value = ByteString | undefined;

interface Options {
  isDescending: boolean;
  isAlpha: boolean;
  offset: number;
  /** Negative means all. */
  count: number;
  /** The pattern of the keys to sort by. */
  by: ByteString | undefined;
  /** A BY without `*` was given, which disables sorting regardless of other options. */
  isUnsorted: boolean;
  readonly gets: ByteString[];
  store: ByteString | undefined;
}

function optionsOf(call: Call): Options {
  const { args, command } = call;
  const options: Options = {
    isDescending: false,
    isAlpha: false,
    offset: 0,
    count: -1,
    by: undefined,
    isUnsorted: false,
    gets: [],
    store: undefined,
  };
  for (let at = 2; at < args.length; at++) {
    const word = args[at]!;
    const value = args[at + 1];
    if (isWord(word, 'ASC')) options.isDescending = false;
    else if (isWord(word, 'DESC')) options.isDescending = true;
    else if (isWord(word, 'ALPHA')) options.isAlpha = true;
    else if (value === undefined) syntaxError();
    else if (isWord(word, 'LIMIT') && args[at + 2] !== undefined) {
      options.offset = Math.max(0, clampedIntegerOf(value));
      options.count = clampedIntegerOf(args[at + 2]!);
      at += 2;
    } else {
      if (isWord(word, 'BY')) {
        options.by = byteString(value);
        options.isUnsorted ||= !options.by.includes('*');
        if (options.by.includes('*') && !mayReadAll(call)) refuse(errorBy);
      } else if (isWord(word, 'GET')) {
        if (!mayReadAll(call)) refuse(errorGet);
        options.gets.push(byteString(value));
      } else if (isWord(word, 'STORE') && command.fullName === 'sort') options.store = targetOf(value);
      else syntaxError();
      at++;
    }
  }
  return options;
}

/** Validates and returns the STORE destination. */
function targetOf(bytes: Uint8Array): ByteString {
  const key = byteString(bytes);
  const refusal = validateKey(key);
  return refusal === undefined ? key : refuse(refusal);
}

/** Returns the ranks of the elements that a SORT needs: all, unless it leaves them unsorted and has a LIMIT. */
function ranksOf(
  { size }: Collection,
  { isUnsorted, isDescending, offset, count }: Options,
): [from: number, to: number] {
  if (!isUnsorted) return [0, size];
  const from = Math.min(offset, size);
  const to = count < 0 ? size : Math.min(size, from + count);
  return isDescending ? [size - to, size - from] : [from, to];
}

/** Returns the elements with ranks in [`from`, `to`) in their stored order, or undefined if the type cannot be sorted. */
function* elementsOf(
  collection: Collection,
  [from, to]: readonly [number, number],
): Steps<ByteString[] | undefined> {
  switch (collection.kind) {
    case 0:
      return [];
    case KIND_LIST:
      return yield* mapInSteps(yield* collection.namesByRank(from, to), (name) =>
        byteString(collection.get(name)!.value),
      );
    case KIND_SET:
      return yield* collection.inByteOrder(yield* collection.namesByRank(from, to));
    case KIND_SORTED_SET:
      return yield* collection.namesOf(yield* collection.byScore.sliceInSteps(from, to));
    default:
      return undefined;
  }
}

/** Returns the key and hash field that a pattern yields for an element, or undefined if it yields no key. */
function referenceOf(
  pattern: ByteString,
  element: ByteString,
): { readonly key: ByteString; readonly field: ByteString | undefined } | undefined {
  const star = pattern.indexOf('*');
  if (star < 0) return undefined;
  const arrow = pattern.indexOf('->', star + 1);
  const isField = arrow >= 0 && arrow + 2 < pattern.length;
  const after = pattern.slice(star + 1, isField ? arrow : undefined);
  const key = pattern.slice(0, star) + element + after;
  if (validateKey(key) !== undefined) return undefined;
  return { key, field: isField ? pattern.slice(arrow + 2) : undefined };
}

/** Reads the value of a pattern for an element. In a transaction, `done` is called at once. */
function readValue(
  { data, requestOptions, session }: Call,
  pattern: ByteString,
  element: ByteString,
  done: (error: CodedError | undefined, value: Uint8Array | undefined) => void,
): void {
  const reference = referenceOf(pattern, element);
  if (reference === undefined) {
    done(undefined, pattern === '#' ? bytesOf(element) : undefined);
    return;
  }
  const { field } = reference;
  const key = databasePrefix(session.database) + reference.key;
  if (field === undefined) {
    data.read(key, requestOptions, (error, row) =>
      done(error, row !== undefined && rowKind(row) === KIND_STRING ? rowValue(row) : undefined),
    );
  } else {
    data.readCollection(key, requestOptions, (error, hash) => {
      if (hash?.kind === 0) data.notifyKeyspaceEvent(key, 'keymiss');
      done(error, hash?.kind === KIND_HASH ? hash.get(field)?.value : undefined);
    });
  }
}

/** Reads the value of each pattern for each element. Results are ordered by element, then by pattern. */
function lookUp(
  call: Call,
  patterns: readonly ByteString[],
  elements: readonly ByteString[],
  then: (values: readonly Value[]) => void,
): void {
  if (call.isInTransaction) {
    afterSteps(call, valuesInTransaction(call, patterns, elements), then);
    return;
  }
  // A policy may cover only some keys of a pattern, so the elements decide. Nothing has been written yet.
  afterSteps(call, findIndivisibleKey(call, patterns, elements), (key) => {
    if (key === undefined) lookUpByKey(call, patterns, elements, then);
    else sortAtomically(call, [...call.keys, key]);
  });
}

/** Returns a key that a pattern yields, and that only a transaction may read. */
function* findIndivisibleKey(
  call: Call,
  patterns: readonly ByteString[],
  elements: readonly ByteString[],
): Steps<ByteString | undefined> {
  const prefix = databasePrefix(call.session.database);
  let count = 0;
  for (const element of elements) {
    for (const pattern of patterns) {
      const key = referenceOf(pattern, element)?.key;
      if (key !== undefined && isIndivisible(call, [prefix + key])) return prefix + key;
      if (++count % STEP_ITEMS === 0) yield;
    }
  }
  return undefined;
}

function lookUpByKey(
  call: Call,
  patterns: readonly ByteString[],
  elements: readonly ByteString[],
  then: (values: readonly Value[]) => void,
): void {
  const read: KeyRequest<Uint8Array | undefined> = (pattern, at, done) =>
    readValue(call, pattern, elements[Math.floor(at / patterns.length)]!, done);
  const wanted: ByteString[] = new Array(elements.length * patterns.length);
  for (let at = 0; at < wanted.length; at++) wanted[at] = patterns[at % patterns.length]!;
  const onValues = (values: readonly (Uint8Array | undefined)[]): void =>
    afterSteps(
      call,
      mapInSteps(values, (value) => value && byteString(value)),
      then,
    );
  gatherValues(call, wanted, read, onValues, valuesBytesMax);
}

/** @throws KeyNotLoaded, after which the transaction runs again */
function* valuesInTransaction(
  call: Call,
  patterns: readonly ByteString[],
  elements: readonly ByteString[],
): Steps<Value[]> {
  const values: Value[] = [];
  let bytes = 0;
  let unloaded: KeyNotLoaded | undefined;
  let unloadedCount = 0;
  const add = (error: CodedError | undefined, value: Uint8Array | undefined): void => {
    bytes += value?.length ?? 0;
    const failure = bytes > valuesBytesMax ? tooManyValuesError(valuesBytesMax) : error;
    if (failure !== undefined) refuse(replyOfError(failure));
    values.push(value && byteString(value));
  };
  for (const element of elements) {
    for (const pattern of patterns) {
      const stepEnd = bytes - (bytes % LARGE_BYTES) + LARGE_BYTES;
      try {
        readValue(call, pattern, element, add);
      } catch (error) {
        if (!(error instanceof KeyNotLoaded) || ++unloadedCount === unloadedKeysMax) throw error;
        unloaded = error;
        values.push(undefined);
      }
      if (values.length % STEP_ITEMS === 0 || bytes >= stepEnd) yield;
    }
  }
  if (unloaded !== undefined) throw unloaded;
  return values;
}

/** Parses a number as C does, up to the first NUL byte. A missing or empty value is 0. */
function numberOf(value: Value = ''): number | undefined {
  const text = value.split('\0', 1)[0]!.trimStart();
  return text === '' ? 0 : parseDouble(text);
}

/** A missing value comes first. */
function compareValues(a: Value, b: Value): number {
  if (a === undefined || b === undefined) return Number(a !== undefined) - Number(b !== undefined);
  return a < b ? -1 : a === b ? 0 : 1;
}

/**
 * Sorts the elements by their weights.
 * @throws CommandError if a numeric sort meets a weight that is not a number
 */
function* sorted(
  elements: readonly ByteString[],
  weights: readonly Value[],
  { isAlpha, isDescending }: Options,
): Steps<ByteString[]> {
  const sign = isDescending ? -1 : 1;
  const numbers = new Float64Array(isAlpha ? 0 : elements.length);
  const unsorted = yield* mapInSteps(weights, (weight, at) => {
    if (!isAlpha) numbers[at] = numberOf(weight) ?? refuse(errorNumber);
    return at;
  });
  const compare = (a: number, b: number): number =>
    isAlpha
      ? compareValues(weights[a], weights[b])
      : numbers[a]! - numbers[b]! || compareValues(elements[a], elements[b]);
  const order = yield* sortInSteps(unsorted, (a, b) => sign * compare(a, b) || a - b);
  return yield* mapInSteps(order, (at) => elements[at]!);
}

/** Returns the patterns that refer to other keys. */
function patternsOf({ by, isUnsorted, gets }: Options): readonly ByteString[] {
  return (by === undefined || isUnsorted ? gets : [by, ...gets]).filter(refersToKeys);
}

function refersToKeys(pattern: ByteString): boolean {
  return pattern.includes('*');
}

/**
 * Returns true if every key that a pattern can yield is in the source key's slot: the hash tag precedes the
 * `*`.
 */
function staysInSlot({ key, session }: Call, pattern: ByteString): boolean {
  const fixed = databasePrefix(session.database) + pattern.slice(0, pattern.indexOf('*'));
  return /^[^{]*\{[^}]+\}/.test(fixed) && slotOf(fixed) === slotOf(key);
}

function sort(call: Call): void {
  const options = optionsOf(call);
  const isSingleKey = call.keys.length + patternsOf(options).length === 1;
  // Beside other commands, a SORT must be one request, as a read must (`isSentAsRead`).
  if (call.isInTransaction || (isSingleKey && (call.group < 0 || call.isAlone))) sortByKey(call, options);
  else if (isIndivisible(call)) sortAtomically(call, call.keys);
  else sortDivisibly(call, options);
}

/** @param keys those known to be accessed. The leader refuses any other key that cannot join them */
function sortAtomically(call: Call, keys: readonly ByteString[]): void {
  const refusal = mixedKeysErrorOf(call, keys);
  if (refusal === undefined) executeAsTransaction([call]);
  else call.reply(refusal);
}

/** Runs as one transaction if one can access all keys, and they are few. Otherwise reads key by key. */
function sortDivisibly(call: Call, options: Options): void {
  const { keys, key, data, requestOptions } = call;
  const patterns = patternsOf(options);
  const isSingleSlot = areInOneSlot(keys) && patterns.every((pattern) => staysInSlot(call, pattern));
  if (!isSingleSlot && !maySpanSlots(call)) {
    sortByKey(call, options);
    return;
  }
  const runAsTransaction = (): void =>
    sendTransaction([call], (error, replies) => {
      if (error !== undefined && mayFallBack(call, options, error)) sortByKey(call, options);
      else call.reply(replies[0]!);
    });
  const counted: CollectionDone = (error, collection) => {
    if (error !== undefined) call.fail(error);
    else if (collection!.isClosed || collection!.size * Math.max(1, patterns.length) > divisibleLookupsMax)
      sortByKey(call, options);
    else runAsTransaction();
  };
  data.readCollection(key, requestOptions, call.guarded(counted), patterns.length === 0);
}

/**
 * Returns true if a failed transaction may be retried key by key. `invalid` means that it mixes linearizable
 * and other keys (`src/commands/execution/transaction-scope.ts`), or that its reply is too large.
 */
function mayFallBack(call: Call, { store }: Options, error: CodedError): boolean {
  if (error.code === 'internal' || (error.outcome === 'unknown' && store !== undefined)) return false;
  return error.code === 'invalid' || !needsAtomicity(call, call.key, error);
}

/** Refuses a SORT that would read more keys than its transaction can hold. */
function checkLookups(source: Collection, { by, isUnsorted, gets, offset, count }: Options): void {
  const returned = Math.max(0, Math.min(source.size - offset, count < 0 ? Infinity : count));
  const lookups =
    (by === undefined || isUnsorted ? 0 : source.size) + returned * gets.filter(refersToKeys).length;
  const limit = Math.min(lookupsMax, Math.floor(source.temporaryBytesMax / lookupBytes));
  if (lookups <= limit) return;
  const memory = limit < lookupsMax ? `, or ${MORE_MEMORY}` : '';
  refuse(
    errorReply(
      `ERR SORT would read ${lookups} keys, and the limit in one transaction is ${limit}; nothing was written; use LIMIT with GET, or DURE.WITH PA/EC DO SORT, which is not atomic${memory}`,
    ),
  );
}

function sortByKey(call: Call, options: Options): void {
  const { by, gets, offset, count } = options;
  const finish = (elements: readonly ByteString[]): void => {
    const limited = options.isUnsorted
      ? elements
      : elements.slice(offset, count < 0 ? undefined : offset + count);
    if (gets.length === 0) replyOrStore(call, options, limited);
    else if (gets.length > 1 && gets.length * limited.length > valuesMax) call.reply(errorManyValues);
    else lookUp(call, gets, limited, (values) => replyOrStore(call, options, values));
  };
  const onElements = (source: Collection, elements: ByteString[] | undefined): void => {
    if (elements !== undefined && call.isInTransaction) checkLookups(source, options);
    if (elements === undefined) call.reply(ERROR_WRONG_TYPE);
    else if (options.isUnsorted) finish(options.isDescending ? elements.reverse() : elements);
    else if (by === undefined) afterSteps(call, sorted(elements, elements, options), finish);
    else
      lookUp(call, [by], elements, (weights) => afterSteps(call, sorted(elements, weights, options), finish));
  };
  const onCollection: CollectionDone = (error, collection) => {
    if (collection?.kind === 0) call.data.notifyKeyspaceEvent(call.key, 'keymiss');
    if (error !== undefined) call.fail(error);
    else if (collection!.isClosed) executeAsTransaction([call]);
    else
      afterSteps(call, elementsOf(collection!, ranksOf(collection!, options)), (elements) =>
        onElements(collection!, elements),
      );
  };
  // A large collection is sorted at its leader, unless other keys must be read or written elsewhere.
  const isSelfContained =
    patternsOf(options).length === 0 &&
    (call.isInTransaction || areInOneSlot(call.keys) || maySpanSlots(call));
  call.data.readCollection(call.key, call.requestOptions, call.guarded(onCollection), isSelfContained);
}

function replyOrStore(call: Call, { store }: Options, values: readonly Value[]): void {
  if (store === undefined)
    replyAfterSteps(
      call,
      listReply(values, (value) => (value === undefined ? null : bytesOf(value))),
    );
  else {
    const target = databasePrefix(call.session.database) + store;
    afterSteps(
      call,
      mapInSteps([target as Value].concat(values), (value) => transientBytesOf(value ?? '')),
      (args) => storeList(call, target, args),
    );
  }
}

/** @param args those of `STORE_LIST` */
function storeList(call: Call, target: ByteString, args: readonly Uint8Array[]): void {
  const { data } = call;
  const count = args.length - 1;
  updateKey(call, target, STORE_LIST_TRANSACTION, args, (error, existed) => {
    if (error !== undefined) {
      call.fail(error);
      return;
    }
    if (count === 0) {
      if (existed === 1) data.notifyKeyspaceEvent(target, 'del');
    } else {
      if (existed === 0) data.notifyKeyspaceEvent(target, 'new');
      data.notifyKeyspaceEvent(target, 'sortstore');
    }
    call.reply(count);
  });
}

/** The peer protocol name of the transaction that implements STORE. */
export const STORE_LIST_TRANSACTION = 'store-list';

/**
 * `store-list key element …`: replaces the key with this list, or deletes it if the list is empty. Replies 1
 * if the key existed, otherwise 0.
 */
export const STORE_LIST: TransactionFunction = {
  keysOf: ([key]) => [byteString(key!)],
  *run(view, args) {
    const target = view.collection(byteString(args[0]!));
    const existed = target.kind !== 0;
    replaceAll(target, KIND_LIST);
    yield* forEachInSteps(args.slice(1), (element) => void push(target, 'right', element));
    return existed ? 1 : 0;
  },
};

export const SORT_HANDLERS: HandlerTable = { sort, sort_ro: sort };
