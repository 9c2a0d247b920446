/** The JSON commands on arrays. */

import { BYTES_EMPTY, ByteWriter } from '../../base/bytes.ts';
import { isSteps, type Steps } from '../../base/steps.ts';
import { areEqual } from '../../json/equality.ts';
import { Outline } from '../../json/outline.ts';
import { COMMA, type JsonText, OPEN_ARRAY, rootOf } from '../../json/spans.ts';
import { checkDepth, checkSize, replacement, spliced } from '../../json/splices.ts';
import type { RespValue } from '../../resp/value.ts';
import type { Collection } from '../../rows/collection.ts';
import { clampedIntegerOf, isWord, refuse } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';
import type { Call, HandlerTable } from '../table/command.ts';
import type { Budget } from './budget.ts';
import {
  ERROR_NO_DOCUMENT,
  ERROR_NO_PATH,
  expectArgumentsUpTo,
  jsonOf,
  pathError,
  pathOf,
  readingDocument,
  valueTypeError,
  writingDocuments,
} from './documents.ts';
import { expanded, expansionAt } from './replies.ts';
import { changeReply, changeSelected, type Reading, readingSelected, readSelected } from './selections.ts';

const errorNoArray = pathError('not an array');
const errorNotArray = valueTypeError('array');
const errorBounds = errorReply('ERR index out of bounds');
const errorLegacyFormat = errorReply('ERR Legacy paths are supported only with FORMAT STRINGS');

const argumentUnits = 400;

/** Returns the existing index that is nearest to one that may count from the end. */
function nearestIndex(index: number, count: number): number {
  return Math.max(0, index < 0 ? count + index : Math.min(index, count - 1));
}

/** @param index without it, the values are appended */
function* insert(
  { args }: Call,
  budget: Budget,
  collection: Collection,
  valuesAt: number,
  index?: number,
): Steps<RespValue> {
  const path = pathOf(args[2], budget);
  const count = args.length - valuesAt;
  // A comma precedes and follows each value.
  const out = new ByteWriter(args[valuesAt]!.length + 2);
  out.u8(COMMA);
  for (let at = valuesAt; at < args.length; at++) {
    out.raw(yield* jsonOf(args[at]!, budget));
    checkSize(out.length - 1);
    out.u8(COMMA);
    budget.spend(argumentUnits);
  }
  const values = out.view();
  const results = yield* changeSelected(collection, path, ['array'], budget, (array) => {
    const length = array.length(budget);
    const at = index === undefined ? length : index < 0 ? length + index : index;
    if (at < 0 || at > length) refuse(errorBounds);
    if (count === 1) array.add(at, values.subarray(1, -1), budget);
    else {
      const text = array.text(budget);
      const start = at === length ? text.length - 1 : new Outline(text).find(0, at, budget);
      const added = at < length ? values.subarray(1) : values.subarray(Number(length === 0), -1);
      checkDepth(array.depth + 1, added);
      budget.spend(text.length + added.length);
      array.replaceChecked(spliced(text, [replacement({ start, end: start }, added)]));
    }
    return length + count;
  });
  return changeReply(path, results, errorNoArray);
}

function* pop(call: Call, budget: Budget, collection: Collection): Steps<RespValue> {
  const { args } = call;
  const hasFormat = args.length > 3 && isWord(args[2]!, 'FORMAT');
  const expansion = hasFormat ? expansionAt(call, 3, 'STRINGS') : undefined;
  const pathAt = hasFormat ? 4 : 2;
  expectArgumentsUpTo(call, pathAt + 2);
  const path = pathOf(args[pathAt], budget);
  const index = args.length > pathAt + 1 ? clampedIntegerOf(args[pathAt + 1]!) : -1;
  if (path.isLegacy && expansion !== undefined) refuse(errorLegacyFormat);
  const results = yield* changeSelected<RespValue>(collection, path, ['array'], budget, (array) => {
    const element = array.child(nearestIndex(index, array.length(budget)), budget);
    if (element === undefined) return null;
    // A view would keep its whole array in memory.
    const value = new Uint8Array(element.text(budget));
    budget.reply(value.length);
    element.remove(budget);
    return expansion === undefined ? value : expanded(new Outline(value), rootOf(value), expansion, budget);
  });
  return changeReply(path, results, errorNoArray);
}

function* trim({ args }: Call, budget: Budget, collection: Collection): Steps<RespValue> {
  const [path, start, stop] = [
    pathOf(args[2], budget),
    clampedIntegerOf(args[3]!),
    clampedIntegerOf(args[4]!),
  ];
  const results = yield* changeSelected(collection, path, ['array'], budget, (array) => {
    const text = array.text(budget);
    const elements = new Outline(text).childrenOf(0, budget);
    const { count } = elements;
    const [first, last] = [nearestIndex(start, count), nearestIndex(stop, count)];
    const kept = count === 0 || start >= count ? 0 : Math.max(0, last - first + 1);
    const content = kept === 0 ? BYTES_EMPTY : text.subarray(elements.startOf(first), elements.endOf(last));
    array.replaceChecked(spliced(text, [replacement({ start: 1, end: text.length - 1 }, content)]));
    return kept;
  });
  return changeReply(path, results, errorNoArray);
}

function* indexOf(call: Call, document: Outline | undefined, budget: Budget): Steps<RespValue> {
  expectArgumentsUpTo(call, 6);
  const { args } = call;
  const [path, wanted] = [pathOf(args[2], budget), yield* jsonOf(args[3]!, budget)];
  const [start = 0, stop = 0] = args.slice(4).map((bound) => clampedIntegerOf(bound));
  const read: Reading['read'] = (outline, { start: array }) =>
    outline.text[array] === OPEN_ARRAY ? search(outline, array, wanted, start, stop, budget) : undefined;
  return yield* readSelected(
    document,
    path,
    { read, noKey: [ERROR_NO_PATH, ERROR_NO_PATH], otherType: errorNotArray },
    budget,
  );
}

/** It excludes `stop`, unless that is 0, which stands for the end. `2` differs from `2.0`, so equal values have texts of equal length. */
function* search(
  outline: Outline,
  array: number,
  wanted: JsonText,
  start: number,
  stop: number,
  budget: Budget,
): Steps<number> {
  const elements = outline.childrenOf(array, budget);
  const end = Math.min(elements.count, stop > 0 ? stop : elements.count + stop);
  for (let at = nearestIndex(start, elements.count); at < end; at++) {
    const [from, to] = [elements.startOf(at), elements.endOf(at)];
    const isSame =
      to - from === wanted.length && areEqual(outline.text.subarray(from, to), wanted, () => false, budget);
    if (isSteps(isSame) ? yield* isSame : isSame) return at;
    budget.spend(1);
    if (budget.isPauseDue()) yield;
  }
  return -1;
}

export const JSON_ARRAY_HANDLERS: HandlerTable = {
  'json.arrappend': writingDocuments((call, budget, collection) => insert(call, budget, collection!, 3)),
  'json.arrinsert': writingDocuments((call, budget, collection) =>
    insert(call, budget, collection!, 4, clampedIntegerOf(call.args[3]!)),
  ),
  'json.arrpop': writingDocuments(pop),
  'json.arrtrim': writingDocuments(trim),
  'json.arrindex': readingDocument(indexOf),
  'json.arrlen': readingSelected({
    read: (document, { start }, budget) =>
      document.text[start] === OPEN_ARRAY ? document.childrenOf(start, budget).count : undefined,
    noKey: [ERROR_NO_DOCUMENT, null],
    otherType: errorNoArray,
  }),
};
