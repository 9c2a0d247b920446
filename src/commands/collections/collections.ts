/**
 * Builds handlers for commands on collections. Such a command is a function of the collections at its keys. A
 * read-only command runs on the result of a read, which for a large collection is this node's index. A write runs at
 * the key's leader or coordinator as a single-command transaction, and may be executed again on newer data.
 */

import type { ByteString } from '../../base/bytes.ts';
import { isSteps, type Steps, type Stepwise } from '../../base/steps.ts';
import type { CollectionDone } from '../../node/api/api.ts';
import type { RespValue } from '../../resp/value.ts';
import type { Collection } from '../../rows/collection.ts';
import { EncodedValues } from '../../rows/encoded-values.ts';
import { collectionOf, type Values } from '../../rows/values.ts';
import { refuse } from '../arguments.ts';
import { CommandError, crossSlotError, errorReply } from '../error-replies.ts';
import { countLookup } from '../execution/lookups.ts';
import { ERROR_WRONG_TYPE, gather, type KeyRequest } from '../execution/node-requests.ts';
import {
  areInOneSlot,
  COMMAND_KEYS_MAX,
  manyKeysError,
  maySpanSlots,
} from '../execution/transaction-scope.ts';
import type { Call, Handler } from '../table/command.ts';
import { executeAsTransaction, executeUpdate } from '../transactions/send.ts';
import { type CollectionBefore, emitCollectionEvents } from './collection-events.ts';
import { replyAfterSteps, replyWithoutPause } from './long-commands.ts';

/**
 * The body of a command. If it throws a `CommandError`, its changes are rolled back. If its work grows with the size
 * of a collection, it returns steps.
 * @param collections one for each key of the call, in order
 */
export type CollectionRun = (call: Call, ...collections: readonly Collection[]) => Stepwise<RespValue>;

const errorCrossSlot = crossSlotError('this command');

/** Rejects a command with too many keys. Collections are passed as function arguments, so the stack limits their number. */
export function checkKeyCount({ keys }: Call): void {
  if (keys.length > COMMAND_KEYS_MAX) refuse(manyKeysError(COMMAND_KEYS_MAX));
}

const duplicatesMax = 16;
const errorDuplicates = errorReply(
  `ERR this command may name a key at most ${duplicatesMax} times; nothing was done`,
);

/**
 * Rejects a command that names one key too often. Used where every occurrence is traversed, so that a short
 * command cannot block the node for minutes.
 */
export function checkDuplicateKeys({ keys }: Call): void {
  if (keys.length <= duplicatesMax) return;
  for (const same of Map.groupBy(keys, (key) => key).values())
    if (same.length > duplicatesMax) refuse(errorDuplicates);
}

/** Throws WRONGTYPE unless the key is missing or has the expected type. */
export function expectKind({ kind }: Pick<Collection, 'kind'>, expected: number): void {
  if (kind !== 0 && kind !== expected) refuse(ERROR_WRONG_TYPE);
}

/** Like `expectKind`, and makes the first write to a missing key create a collection of this type. */
export function expectWritable(collection: Collection, kind: number): void {
  expectKind(collection, kind);
  collection.kindNew = kind;
}

/** Returns the handler of a read-only command on collections of one type. */
export function reading(kind: number, run: CollectionRun, options?: ReadingOptions): Handler {
  return readingAny(ofKind(kind, run), options);
}

function ofKind(kind: number, run: CollectionRun): CollectionRun {
  return (call, ...collections) => {
    for (const collection of collections) expectKind(collection, kind);
    return run(call, ...collections);
  };
}

/**
 * Like `reading`, for a single-key command that needs only `Values` and never throws.
 * @param runInParts used instead of `run` for a large collection
 */
export function readingValues(
  kind: number,
  run: (call: Call, values: Values) => RespValue,
  runInParts: (call: Call, collection: Collection) => Stepwise<RespValue> = run,
): Handler {
  return readingAny(
    ofKind(kind, (call, collection) => (collection!.hasParts ? runInParts : run)(call, collection!)),
    { runInPlace: (call, values) => (values.kind === kind ? run(call, values) : ERROR_WRONG_TYPE) },
  );
}

export interface ReadingOptions {
  /** Used instead of `run` for values that can be read in their row. If it returns undefined, their leader calls `run`. */
  readonly runInPlace?: (call: Call, values: EncodedValues) => RespValue | undefined;
  /** Returns false if a large collection must be read at its leader, although this node has its index. */
  readonly mayUseIndex?: (call: Call, index: Collection) => boolean;
}

/** The most elements for which a read builds an order of its own without a pause. */
export const UNPAUSED_ORDER_SIZE_MAX = 1024;

/** The options of a command that builds such an order. */
export const WITH_OWN_ORDER: ReadingOptions = {
  mayUseIndex: (_, { size }) => size <= UNPAUSED_ORDER_SIZE_MAX,
};

/**
 * Like `reading`, for keys of any type. A command on a large collection is sent to its leader or coordinator, unless this node
 * can answer it at once.
 */
export function readingAny(run: CollectionRun, options: ReadingOptions = {}): Handler {
  return (call) => {
    const { data, keys } = call;
    if (keys.length === 1 && data.readValues !== undefined) {
      data.readValues(call.key, call.requestOptions, (error, values) => {
        if (call.replied) return;
        try {
          if (values === undefined) call.fail(error!);
          else replyWithValues(call, values, run, options);
        } catch (thrown) {
          call.recover(thrown);
        }
      });
    } else {
      withCollections(call, areInOneSlot(keys), (collections) => {
        if (collections.some(({ isClosed }) => isClosed)) {
          executeAsTransaction([call]);
          return;
        }
        for (const [at, { kind }] of collections.entries()) recordLookup(call, keys[at]!, kind);
        runAndReply(call, collections, run);
      });
    }
  };
}

function replyWithValues(call: Call, values: Values, run: CollectionRun, options: ReadingOptions): void {
  const { runInPlace, mayUseIndex } = options;
  let reply: RespValue | undefined;
  if (values.hasParts) {
    const mayRun = !values.isClosed && mayUseIndex?.(call, values) !== false;
    reply = mayRun ? call.node.readLocally(() => replyWithoutPause(() => run(call, values))) : undefined;
  } else if (runInPlace !== undefined && values instanceof EncodedValues)
    reply = call.node.readLocally(() => runInPlace(call, values));
  else {
    recordLookup(call, call.key, values.kind);
    runAndReply(call, [collectionOf(values)], run);
    return;
  }
  if (reply === undefined) executeAsTransaction([call]);
  else {
    countLookup(call, true);
    call.reply(reply);
  }
}

function recordLookup(call: Call, key: ByteString, kind: number): void {
  countLookup(call, kind !== 0);
  if (kind === 0) call.data.notifyKeyspaceEvent(key, 'keymiss');
}

/**
 * Returns the handler of a command that modifies collections of one type. The first write to a missing key
 * creates the collection.
 */
export function writing(kind: number, run: CollectionRun): Handler {
  return writingAny((call, ...collections) => {
    for (const collection of collections) expectWritable(collection, kind);
    return run(call, ...collections);
  });
}

/** Like `writing`, for keys of any type. */
export function writingAny(run: CollectionRun): Handler {
  return (call) => {
    // A call without keys is invalid; it runs locally to produce its error.
    if (call.isInTransaction || call.keys.length === 0) {
      withCollections(call, false, (collections) => runAndReply(call, collections, run));
      return;
    }
    checkKeyCount(call);
    if (!areInOneSlot(call.keys) && !maySpanSlots(call)) refuse(errorCrossSlot);
    executeUpdate(call);
  };
}

function runAndReply(call: Call, collections: readonly Collection[], run: CollectionRun): void {
  const before = collections.map(({ kind, changes }) => ({ kind, changes }));
  let reply: Stepwise<RespValue>;
  try {
    reply = run(call, ...collections);
  } catch (error) {
    reply = rolledBack(collections, before, error);
  }
  if (isSteps(reply)) replyAfterSteps(call, completed(call, collections, before, reply));
  else {
    emitCollectionEvents(call, collections, before);
    call.reply(reply);
  }
}

function* completed(
  call: Call,
  collections: readonly Collection[],
  before: readonly CollectionBefore[],
  steps: Steps<RespValue>,
): Steps<RespValue> {
  let reply: RespValue;
  try {
    reply = yield* steps;
  } catch (error) {
    reply = rolledBack(collections, before, error);
  }
  emitCollectionEvents(call, collections, before);
  return reply;
}

/** Rolls back a command that threw. Returns the reply of a `CommandError`, and rethrows anything else. */
function rolledBack(
  collections: readonly Collection[],
  before: readonly CollectionBefore[],
  error: unknown,
): RespValue {
  for (const [at, collection] of collections.entries()) collection.rollBack(before[at]!.changes);
  if (!(error instanceof CommandError)) throw error;
  return error.reply;
}

function withCollections(
  call: Call,
  mayBeClosed: boolean,
  then: (collections: readonly Collection[]) => void,
): void {
  const { data, requestOptions, keys } = call;
  checkKeyCount(call);
  if (keys.length === 1) {
    const found: CollectionDone = (error, one) => {
      if (call.replied) return;
      try {
        if (one === undefined) call.fail(error!);
        else then([one]);
      } catch (thrown) {
        call.recover(thrown);
      }
    };
    data.readCollection(call.key, requestOptions, found, mayBeClosed);
    return;
  }
  const readKey: KeyRequest<Collection> = (key, _, done) =>
    data.readCollection(key, requestOptions, (error, found) => done(error, found!), mayBeClosed);
  // Read each key once, because a read may copy the whole collection.
  const distinct = [...new Set(keys)];
  gather<Collection>(call, distinct, readKey, (found) => {
    const byKey = new Map(distinct.map((key, at) => [key, found[at]!]));
    then(keys.map((key) => byKey.get(key)!));
  });
}
