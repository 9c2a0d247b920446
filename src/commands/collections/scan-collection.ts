/**
 * HSCAN, SSCAN and ZSCAN. The cursor is a position in the hash order of the names, so an element that exists
 * during the whole scan is returned, however the collection changes.
 */

import { type ByteString, byteString, bytesOf, transientBytesOf } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { matchesAll, matchesGlob } from '../../base/glob.ts';
import { filterInSteps, mapInSteps, type Steps } from '../../base/steps.ts';
import { LONG_REPLY_BYTES_MAX } from '../../resp/long-reply.ts';
import type { RespValue } from '../../resp/value.ts';
import { hashOfEntry } from '../../rows/abbreviations.ts';
import type { Collection, NamedValue } from '../../rows/collection.ts';
import type { Entry } from '../../rows/part.ts';
import { clampedIntegerOf, isWord, refuse, syntaxError } from '../arguments.ts';
import { ERROR_CURSOR } from '../error-replies.ts';
import { encodingOf } from '../keys/encodings.ts';
import type { Call, Handler } from '../table/command.ts';
import { expectKind, readingAny, UNPAUSED_ORDER_SIZE_MAX } from './collections.ts';
import { listReply } from './long-commands.ts';

const countDefault = 10;
/** Redis returns a collection with one of these encodings in a single page, regardless of the cursor. */
const compactEncodings: ReadonlySet<string> = new Set(['listpack', 'intset']);

/**
 * Parses a cursor: any unsigned 64-bit integer, or an empty string for 0, as in Redis. An arbitrary cursor
 * may be past the last page.
 */
function cursorOf(bytes: Uint8Array): number {
  const text = byteString(bytes);
  return /^(\+?\d{1,20})?$/.test(text) && BigInt(text) < 2n ** 64n ? Number(text) : refuse(ERROR_CURSOR);
}

/** Parses the options after the cursor: MATCH, COUNT and an optional command-specific keyword. */
function optionsOf(args: readonly Uint8Array[], word: string | undefined) {
  let pattern: ByteString = '*';
  let count = countDefault;
  let hasWord = false;
  for (let at = 3; at < args.length; at++) {
    const value = args[at + 1];
    if (word !== undefined && isWord(args[at]!, word)) hasWord = true;
    else if (value === undefined) syntaxError();
    else if (isWord(args[at]!, 'COUNT')) {
      count = clampedIntegerOf(value);
      if (count < 1) syntaxError();
      at++;
    } else if (isWord(args[at]!, 'MATCH')) {
      pattern = byteString(value);
      at++;
    } else syntaxError();
  }
  return { pattern, count, hasWord };
}

/** Returns what follows a name in the reply. */
type RenderValue = (value: NamedValue) => RespValue;

/**
 * Returns the scan handler for one collection type.
 * @param render undefined if the reply has only names
 * @param word the keyword that asks for only names, such as NOVALUES
 */
export function scanHandler(kind: number, render?: RenderValue, word?: string): Handler {
  return readingAny((call, collection) => page(call, collection!, kind, render, word), { mayUseIndex });
}

/** The leader answers until this node has sorted its own index, which it begins now. */
function mayUseIndex({ node }: Call, index: Collection): boolean {
  if (index.orders.hasByHash || index.size <= UNPAUSED_ORDER_SIZE_MAX) return true;
  node.runSteps(untilNodeStops(index.orders.prepareByHash()));
  return index.orders.hasByHash;
}

function* untilNodeStops(steps: Steps<void>): Steps<void> {
  try {
    yield* steps;
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
  }
}

function* page(
  { args }: Call,
  collection: Collection,
  kind: number,
  render: RenderValue | undefined,
  word: string | undefined,
): Steps<RespValue> {
  const cursor = cursorOf(args[2]!);
  expectKind(collection, kind);
  // As in Redis, the options are not validated for a missing key.
  if (collection.kind === 0) return [bytesOf('0'), []];
  const { pattern, count, hasWord } = optionsOf(args, word);
  let entries: readonly Entry[];
  let next = 0;
  if (!compactEncodings.has(encodingOf(collection))) {
    const { size } = collection;
    const byHash = yield* collection.orders.byHash();
    const from = byHash.rankOf(byHash.find((entry) => hashOfEntry(entry) < cursor));
    const hashAt = (at: number): number => hashOfEntry(byHash.at(at)!);
    let end = Math.min(from + count, size);
    // A page must not end between two names with the same hash.
    while (end > from && end < size && hashAt(end) === hashAt(end - 1)) end++;
    next = end < size ? hashAt(end) : 0;
    entries = yield* byHash.sliceInSteps(from, end);
  } else entries = yield* collection.entriesInSteps();
  let names: readonly ByteString[] = yield* collection.namesOf(entries);
  if (!matchesAll(pattern)) {
    const matches = yield* mapInSteps(names, (name) => matchesGlob(pattern, name));
    names = yield* filterInSteps(names, (_, at) => matches[at]!);
    entries = yield* filterInSteps(entries, (_, at) => matches[at]!);
  }
  const cursorNext = bytesOf(String(next));
  if (render === undefined || hasWord) return [cursorNext, yield* listReply(names, transientBytesOf)];
  const valueAt = yield* collection.valuesOfEntries(entries, LONG_REPLY_BYTES_MAX);
  const pairOf = (name: ByteString, at: number): RespValue => [transientBytesOf(name), render(valueAt(at))];
  return [cursorNext, yield* listReply(names, pairOf, 'flat')];
}
