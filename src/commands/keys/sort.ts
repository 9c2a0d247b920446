/**
 * SORT and SORT_RO: sort the elements of a list, set or sorted set by their own values or by other keys (BY),
 * optionally returning the values of other keys (GET). Those keys may be in any slot, except inside a
 * transaction or script that is confined to one slot.
 */

import { type ByteString, byteString, bytesOf, transientBytesOf } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import { forEachInSteps, mapInSteps, type Steps, sortInSteps } from '../../base/steps.ts';
import { type CollectionDone, KeyNotLoaded, type TransactionFunction } from '../../node/api/api.ts';
import { parseDouble } from '../../resp/number.ts';
import { databasePrefix } from '../../ring/databases.ts';
import { slotOf } from '../../ring/slots.ts';
import type { Collection } from '../../rows/collection.ts';
import { push } from '../../rows/list-positions.ts';
import { KIND_HASH, KIND_LIST, KIND_SET, KIND_SORTED_SET } from '../../rows/names.ts';
import { KIND_STRING, rowKind, rowValue } from '../../rows/row.ts';
import { mayReadAll } from '../acl/authorization.ts';
import { clampedIntegerOf, isWord, refuse, syntaxError } from '../arguments.ts';
import { afterSteps, listReply, replyAfterSteps } from '../collections/long-commands.ts';
import { errorReply } from '../error-replies.ts';
import { areInOneSlot, COMMAND_KEYS_MAX, maySpanSlots, needsAtomicity } from '../execution/key-groups.ts';
import { ERROR_WRONG_TYPE, gatherValues, type KeyRequest, updateKey } from '../execution/node-requests.ts';
import { replaceAll } from '../sets/commands.ts';
import type { Call, HandlerTable } from '../table/command.ts';
import { validateKey } from '../table/key-specs.ts';
import { executeBatch, sendTransaction } from '../transactions/send.ts';

const errorNumber = errorReply("ERR One or more scores can't be converted into double");
const errorBy = errorReply('ERR BY option of SORT denied due to insufficient ACL permissions.');
const errorGet = errorReply('ERR GET option of SORT denied due to insufficient ACL permissions.');
/** Limits the reply, which is built in memory and grows by one value per element for each GET. */
const valuesMax = 1_000_000;
const errorManyValues = errorReply(
  `ERR SORT with several GET options may return at most ${valuesMax} values; use LIMIT`,
);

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

/** Returns the elements in their stored order, or undefined if the type cannot be sorted. */
function* elementsOf(collection: Collection): Steps<ByteString[] | undefined> {
  switch (collection.kind) {
    case 0:
      return [];
    case KIND_LIST:
      return yield* mapInSteps(yield* collection.namesInSteps(), (name) =>
        byteString(collection.get(name)!.value),
      );
    case KIND_SET:
      return yield* collection.namesInSteps();
    case KIND_SORTED_SET:
      return yield* collection.namesOf(yield* collection.byScore.sliceInSteps());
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

/** Reads the value of each pattern for each element. Results are ordered by element, then by pattern. */
function lookUp(
  call: Call,
  patterns: readonly ByteString[],
  elements: readonly ByteString[],
  then: (values: readonly Value[]) => void,
): void {
  const { data, requestOptions, session } = call;
  const prefix = databasePrefix(session.database);
  const readValue = (
    element: ByteString,
    pattern: ByteString,
    done: (error: CodedError | undefined, value: Uint8Array | undefined) => void,
  ): void => {
    const reference = referenceOf(pattern, element);
    if (pattern === '#' || reference === undefined) {
      done(undefined, pattern === '#' ? bytesOf(element) : undefined);
      return;
    }
    const { field } = reference;
    const key = prefix + reference.key;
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
  };
  // In a transaction, request all missing keys before the retry. Otherwise it would be retried once per key.
  let unknown: KeyNotLoaded | undefined;
  const readOrDefer: KeyRequest<Uint8Array | undefined> = (pattern, at, done) => {
    try {
      readValue(elements[Math.floor(at / patterns.length)]!, pattern, done);
    } catch (error) {
      if (!(error instanceof KeyNotLoaded)) throw error;
      unknown = error;
      done(undefined, undefined);
    }
  };
  const wanted: ByteString[] = new Array(elements.length * patterns.length);
  for (let at = 0; at < wanted.length; at++) wanted[at] = patterns[at % patterns.length]!;
  gatherValues(call, wanted, readOrDefer, (values) => {
    if (unknown !== undefined) throw unknown;
    afterSteps(
      call,
      mapInSteps(values, (value) => value && byteString(value)),
      then,
    );
  });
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
  return (by === undefined || isUnsorted ? gets : [by, ...gets]).filter((pattern) => pattern.includes('*'));
}

/**
 * Returns true if every key that a pattern can yield is in the source key's slot: the hash tag precedes the
 * `*`.
 */
function staysInSlot({ key, session }: Call, pattern: ByteString): boolean {
  const fixed = databasePrefix(session.database) + pattern.slice(0, pattern.indexOf('*'));
  return /^[^{]*\{[^}]+\}/.test(fixed) && slotOf(fixed) === slotOf(key);
}

/**
 * Runs as one transaction if it touches several keys that one can access, within the key limit. Otherwise
 * reads key by key.
 */
function sort(call: Call): void {
  const { keys, key, data, requestOptions } = call;
  const options = optionsOf(call);
  const patterns = patternsOf(options);
  const isSingleSlot = areInOneSlot(keys) && patterns.every((pattern) => staysInSlot(call, pattern));
  const isSingleKey = keys.length + patterns.length === 1;
  if (call.isInTransaction || isSingleKey || !(isSingleSlot || maySpanSlots(call))) {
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
    else if (collection!.isClosed || collection!.size * Math.max(1, patterns.length) > COMMAND_KEYS_MAX)
      sortByKey(call, options);
    else runAsTransaction();
  };
  data.readCollection(key, requestOptions, call.guarded(counted), patterns.length === 0);
}

/**
 * Returns true if a failed transaction may be retried key by key. `invalid` means that it mixes linearizable
 * and other keys (`src/commands/execution/key-groups.ts`), or that its reply is too large.
 */
function mayFallBack(call: Call, { store }: Options, error: CodedError): boolean {
  if (error.code === 'internal' || (error.outcome === 'unknown' && store !== undefined)) return false;
  return error.code === 'invalid' || !needsAtomicity(call, call.key, error);
}

function sortByKey(call: Call, options: Options): void {
  const { by, gets, offset, count } = options;
  const finish = (elements: readonly ByteString[]): void => {
    const limited = elements.slice(offset, count < 0 ? undefined : offset + count);
    if (gets.length === 0) replyOrStore(call, options, limited);
    else if (gets.length > 1 && gets.length * limited.length > valuesMax) call.reply(errorManyValues);
    else lookUp(call, gets, limited, (values) => replyOrStore(call, options, values));
  };
  const onElements = (elements: ByteString[] | undefined): void => {
    if (elements === undefined) call.reply(ERROR_WRONG_TYPE);
    else if (options.isUnsorted) finish(options.isDescending ? elements.reverse() : elements);
    else if (by === undefined) afterSteps(call, sorted(elements, elements, options), finish);
    else
      lookUp(call, [by], elements, (weights) => afterSteps(call, sorted(elements, weights, options), finish));
  };
  const onCollection: CollectionDone = (error, collection) => {
    if (collection?.kind === 0) call.data.notifyKeyspaceEvent(call.key, 'keymiss');
    if (error !== undefined) call.fail(error);
    else if (collection!.isClosed) executeBatch([call]);
    else afterSteps(call, elementsOf(collection!), onElements);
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
