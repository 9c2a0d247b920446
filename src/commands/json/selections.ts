/**
 * Applies a function to the values that a path selects. With a `$` path, a command replies with one result for each value, which is null
 * for a value of another type. With a legacy path, it replies with one result or an error.
 */

import { isSteps, type Steps, type Stepwise, sortInSteps, thenInSteps } from '../../base/steps.ts';
import { Draft } from '../../json/draft.ts';
import { Outline } from '../../json/outline.ts';
import type { JsonPath, Match } from '../../json/path.ts';
import { type JsonText, type JsonType, type Span, textAt } from '../../json/spans.ts';
import { checkSize, removal, replacement, type Splice, spliced } from '../../json/splices.ts';
import type { ErrorReply, RespValue } from '../../resp/value.ts';
import type { Collection } from '../../rows/collection.ts';
import { refuse } from '../arguments.ts';
import type { Handler } from '../table/command.ts';
import type { Budget } from './budget.ts';
import {
  ERROR_NO_DOCUMENT,
  ERROR_NO_PATH,
  expectArgumentsUpTo,
  pathOf,
  readingDocument,
  storedText,
} from './documents.ts';
import { changeDocument } from './drafts.ts';

/** A read of each selected value. Redis's replies for what is missing differ from command to command. */
export interface Reading {
  /** Returns undefined for a value of another type. */
  readonly read: (document: Outline, value: Span, budget: Budget) => Stepwise<RespValue | undefined>;
  /** The reply for a missing key, with a `$` path and with a legacy path. */
  readonly noKey: readonly [RespValue, RespValue];
  /** The reply if a legacy path selects nothing. By default an error. */
  readonly noValue?: null;
  /** The reply if a legacy path selects a value of another type. */
  readonly otherType?: ErrorReply;
}

export function* readSelected(
  document: Outline | undefined,
  path: JsonPath,
  reading: Reading,
  budget: Budget,
): Steps<RespValue> {
  const { read, noKey, noValue = ERROR_NO_PATH, otherType = null } = reading;
  if (document === undefined) return noKey[path.isLegacy ? 1 : 0];
  const results: RespValue[] = [];
  for (const match of yield* path.select(document, budget)) {
    if (results.length > 0 && budget.isPauseDue()) yield;
    const work = read(document, match, budget);
    const result = isSteps(work) ? yield* work : work;
    if (path.isLegacy) return result === undefined ? otherType : result;
    results.push(result ?? null);
  }
  return path.isLegacy ? noValue : results;
}

/** Returns the handler of a command whose last argument is an optional path. */
export function readingSelected(reading: Reading, pathAt = 2): Handler {
  return readingDocument((call, document, budget) => {
    expectArgumentsUpTo(call, pathAt + 1);
    return readSelected(document, pathOf(call.args[pathAt], budget), reading, budget);
  });
}

/** Changes or removes a value, or leaves it. @param at its position among the matches */
export type Edit = (value: Draft, at: number) => Stepwise<void>;

const editUnits = 400;

/**
 * Edits the matches of a path, and returns their number.
 * @param which with `all`, inner values come first, and an edit sees the earlier ones within its value, so a value that is selected twice
 *   is edited twice. With `outermost`, only the matches that no other one contains count, each once
 */
export function* editSelected(
  document: Draft,
  path: JsonPath,
  which: 'all' | 'outermost',
  budget: Budget,
  edit: Edit,
): Steps<number> {
  const { scope, rest } = path.enter(document, budget) ?? {};
  if (scope === undefined || rest === undefined) return 0;
  if (rest.isRoot) {
    const work = edit(scope, 0);
    if (work !== undefined) yield* work;
    return 1;
  }
  const text = scope.text(budget);
  const selected = yield* rest.select(new Outline(text), budget);
  const matches = which === 'all' ? selected : yield* outermost(selected);
  const order = matches.map((_, at) => at);
  const splices: Splice[] = [];
  let { bytes } = document;
  for (const at of yield* sortInSteps(order, (a, b) => matches[a]!.end - matches[b]!.end || a - b)) {
    const match = matches[at]!;
    const inner = splices.splice(splices.findLastIndex(({ start }) => start < match.start) + 1);
    const before = inner.length === 0 ? textAt(text, match) : splicedWithin(text, match, inner);
    const value = new Draft(before, scope.depth + match.depth);
    const work = edit(value, at);
    if (work !== undefined) yield* work;
    bytes += value.bytes - before.length;
    checkSize(bytes);
    if (value.isRemoved) splices.push(removal(match));
    else if (value.changes + inner.length > 0) splices.push(replacement(match, value.text(budget)));
    budget.spend(editUnits + (inner.length === 0 ? 0 : before.length));
    if (budget.isPauseDue()) yield;
  }
  if (splices.length > 0) scope.replaceChecked(spliced(text, splices));
  return matches.length;
}

function* outermost(matches: Match[]): Steps<Match[]> {
  const kept: Match[] = [];
  for (const match of yield* sortInSteps(matches, (a, b) => a.start - b.start))
    if (match.start >= (kept.at(-1)?.end ?? 0)) kept.push(match);
  return kept;
}

function splicedWithin(text: JsonText, span: Span, splices: readonly Splice[]): JsonText {
  const moved = splices.map(({ start, end, value }) => ({
    start: start - span.start,
    end: end - span.start,
    value,
  }));
  return spliced(textAt(text, span), moved);
}

/** Changes the selected values that have one of the types. Returns a result for each selected value, which is undefined for the others. */
export function* changeSelected<T>(
  collection: Collection,
  path: JsonPath,
  types: readonly JsonType[],
  budget: Budget,
  change: (value: Draft) => Stepwise<T>,
): Steps<(T | undefined)[]> {
  const text = storedText(collection) ?? refuse(ERROR_NO_DOCUMENT);
  const results: (T | undefined)[] = [];
  const edit: Edit = (value, at) => {
    while (results.length <= at) results.push(undefined);
    const keep = (result: T | undefined): void => {
      results[at] = result;
    };
    const work = types.includes(value.type) ? change(value) : undefined;
    return isSteps(work) ? thenInSteps(work, keep) : keep(work);
  };
  yield* changeDocument(collection, text, budget, (document) =>
    editSelected(document, path, 'all', budget, edit),
  );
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
