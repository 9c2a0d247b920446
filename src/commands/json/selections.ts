/**
 * Applies a function to the values that a path selects. With a `$` path, a command replies with one result for each value, which is null
 * for a value of another type. With a legacy path, it replies with one result or an error.
 */

import type { JsonPath, Match } from '../../json/path.ts';
import { type JsonText, type JsonType, type Span, textAt, typeAt } from '../../json/spans.ts';
import { checkSize, replacement, type Splice, spliced } from '../../json/splices.ts';
import type { ErrorReply, RespValue } from '../../resp/value.ts';
import type { Collection } from '../../rows/collection.ts';
import { setDocument } from '../../rows/document.ts';
import { refuse } from '../arguments.ts';
import type { Handler } from '../table/command.ts';
import { Budget } from './budget.ts';
import {
  ERROR_NO_DOCUMENT,
  ERROR_NO_PATH,
  expectArgumentsUpTo,
  pathOf,
  readingDocument,
  storedText,
} from './documents.ts';

/** A read of each selected value. Redis's replies for what is missing differ from command to command. */
export interface Reading {
  /** Returns undefined for a value of another type. */
  readonly read: (value: JsonText, budget: Budget) => RespValue | undefined;
  /** The reply for a missing key, with a `$` path and with a legacy path. */
  readonly noKey: readonly [RespValue, RespValue];
  /** The reply if a legacy path selects nothing. By default an error. */
  readonly noValue?: null;
  /** The reply if a legacy path selects a value of another type. */
  readonly otherType?: ErrorReply;
}

export function readSelected(text: JsonText | undefined, path: JsonPath, reading: Reading): RespValue {
  const { read, noKey, noValue = ERROR_NO_PATH, otherType = null } = reading;
  if (text === undefined) return noKey[path.isLegacy ? 1 : 0];
  const budget = new Budget();
  const matches = budget.select(path, text);
  const resultOf = (match: Match, fallback: RespValue): RespValue => {
    budget.scan(match.end - match.start);
    const result = read(textAt(text, match), budget);
    return result === undefined ? fallback : result;
  };
  if (!path.isLegacy) return matches.map((match) => resultOf(match, null));
  return matches.length === 0 ? noValue : resultOf(matches[0]!, otherType);
}

/** Returns the handler of a command whose last argument is an optional path. */
export function readingSelected(reading: Reading, pathAt = 2): Handler {
  return readingDocument((call, text) => {
    expectArgumentsUpTo(call, pathAt + 1);
    return readSelected(text, pathOf(call.args[pathAt]), reading);
  });
}

/** Returns the new text of a value, or the same object to leave it. @param at the position of `match` among the matches */
export type Edit = (value: JsonText, match: Match, at: number) => JsonText;

/**
 * Edits each match, inner values first. An edit sees the earlier ones within its value, so a value that is selected twice is edited twice.
 * Returns `text` itself if nothing changed.
 */
export function edited(text: JsonText, matches: readonly Match[], budget: Budget, edit: Edit): JsonText {
  const order = matches.map((_, at) => at);
  if (order.length > 1) order.sort((a, b) => matches[a]!.end - matches[b]!.end);
  const splices: Splice[] = [];
  let bytes = text.length;
  for (const at of order) {
    const match = matches[at]!;
    const inner = splices.splice(splices.findLastIndex(({ start }) => start < match.start) + 1);
    const before = inner.length === 0 ? textAt(text, match) : splicedWithin(text, match, inner);
    const after = edit(before, match, at);
    budget.scan(before.length + after.length);
    bytes += after.length - before.length;
    if (bytes > text.length) checkSize(bytes);
    if (after !== before || inner.length > 0) splices.push(replacement(match, after));
  }
  if (splices.length === 0) return text;
  return splices[0]!.start === 0 ? splices[0]!.pieces[0]! : spliced(text, splices);
}

function splicedWithin(text: JsonText, span: Span, splices: readonly Splice[]): JsonText {
  const moved = splices.map(({ start, end, pieces }) => ({
    start: start - span.start,
    end: end - span.start,
    pieces,
  }));
  return spliced(textAt(text, span), moved);
}

/** Changes a value. Returns its new text, or the same object to leave it, and the command's result for it. */
export type Change<T> = (value: JsonText, depth: number, budget: Budget) => readonly [JsonText, T];

/** Changes the selected values that have one of the types. Returns a result for each selected value, which is undefined for the others. */
export function changeSelected<T>(
  collection: Collection,
  path: JsonPath,
  types: readonly JsonType[],
  change: Change<T>,
): (T | undefined)[] {
  const text = storedText(collection) ?? refuse(ERROR_NO_DOCUMENT);
  const budget = new Budget();
  const matches = budget.select(path, text);
  const results = matches.map((): T | undefined => undefined);
  const changed = edited(text, matches, budget, (value, match, at) => {
    if (!types.includes(typeAt(text, match))) return value;
    const [after, result] = change(value, match.depth, budget);
    results[at] = result;
    return after;
  });
  if (changed !== text) setDocument(collection, changed);
  return results;
}

/** @param error the reply if a legacy path selects no value of the right type; otherwise it gets the last result */
export function changeReply(
  path: JsonPath,
  results: readonly (RespValue | undefined)[],
  error: ErrorReply,
): RespValue {
  if (!path.isLegacy) return results.map((result) => result ?? null);
  const last = results.findLast((result) => result !== undefined);
  return last === undefined ? error : last;
}
