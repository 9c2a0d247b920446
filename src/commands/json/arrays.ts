/** The JSON commands on arrays. They find an element by scanning, and never list all of them. */

import { byteString, equalBytes } from '../../base/bytes.ts';
import {
  type Child,
  childrenOf,
  type JsonText,
  nextChild,
  OPEN_ARRAY,
  OPEN_OBJECT,
  rootOf,
  textAt,
} from '../../json/spans.ts';
import { checkDepth, insertion, removal, spliced } from '../../json/splices.ts';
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
import { changeReply, changeSelected, readingSelected, readSelected } from './selections.ts';

const errorNoArray = pathError('not an array');
const errorNotArray = valueTypeError('array');
const errorBounds = errorReply('ERR index out of bounds');
const errorLegacyFormat = errorReply('ERR Legacy paths are supported only with FORMAT STRINGS');

/** Returns the number of an array's elements, or of an object's members. */
export function childCount(value: JsonText): number {
  const root = rootOf(value);
  let count = 0;
  for (let child = nextChild(value, root); child !== undefined; child = nextChild(value, root, child))
    count++;
  return count;
}

function elementAt(array: JsonText, index: number): Child | undefined {
  const root = rootOf(array);
  let element = nextChild(array, root);
  for (let at = 0; at < index; at++) element = nextChild(array, root, element);
  return element;
}

/** Returns the existing index that is nearest to one that may count from the end. */
function nearestIndex(index: number, count: number): number {
  return Math.max(0, index < 0 ? count + index : Math.min(index, count - 1));
}

/** @param index without it, the values are appended */
function insert({ args }: Call, collection: Collection, valuesAt: number, index?: number): RespValue {
  const path = pathOf(args[2]);
  const values = args.slice(valuesAt).map(jsonOf);
  let deepest = -1;
  const results = changeSelected(collection, path, ['array'], (array, depth) => {
    deepest = Math.max(deepest, depth);
    const count = childCount(array);
    const at = index === undefined ? count : index < 0 ? count + index : index;
    if (at < 0 || at > count) refuse(errorBounds);
    const next = at === count ? undefined : elementAt(array, at);
    return [spliced(array, [insertion(rootOf(array), values, next)]), count + values.length];
  });
  if (deepest >= 0) for (const value of values) checkDepth(deepest + 1, value);
  return changeReply(path, results, errorNoArray);
}

function pop(call: Call, collection: Collection): RespValue {
  const { args } = call;
  const hasFormat = args.length > 3 && isWord(args[2]!, 'FORMAT');
  const expansion = hasFormat ? expansionAt(call, 3, 'STRINGS') : undefined;
  const pathAt = hasFormat ? 4 : 2;
  expectArgumentsUpTo(call, pathAt + 2);
  const path = pathOf(args[pathAt]);
  const index = args.length > pathAt + 1 ? clampedIntegerOf(args[pathAt + 1]!) : -1;
  if (path.isLegacy && expansion !== undefined) refuse(errorLegacyFormat);
  const results = changeSelected<RespValue>(collection, path, ['array'], (array, _, budget) => {
    const element = elementAt(array, nearestIndex(index, childCount(array)));
    if (element === undefined) return [array, null];
    // A view would keep its whole array in memory.
    const value = new Uint8Array(textAt(array, element));
    budget.reply(value.length);
    return [spliced(array, [removal(element)]), expansion ? expanded(value, expansion, budget) : value];
  });
  return changeReply(path, results, errorNoArray);
}

function trim({ args }: Call, collection: Collection): RespValue {
  const [path, start, stop] = [pathOf(args[2]), clampedIntegerOf(args[3]!), clampedIntegerOf(args[4]!)];
  const results = changeSelected(collection, path, ['array'], (array) => {
    const count = childCount(array);
    const [first, last] = [nearestIndex(start, count), nearestIndex(stop, count)];
    const kept = count === 0 || start >= count ? 0 : Math.max(0, last - first + 1);
    const pieces =
      kept === 0 ? [] : [array.subarray(elementAt(array, first)!.start, elementAt(array, last)!.end)];
    return [spliced(array, [{ start: 1, end: array.length - 1, pieces }]), kept];
  });
  return changeReply(path, results, errorNoArray);
}

/** The order of members does not matter, and `2` differs from `2.0`. Equal values thus have texts of equal length. */
function areEqual(one: JsonText, other: JsonText, budget: Budget): boolean {
  if (one.length !== other.length || one[0] !== other[0]) return false;
  if (equalBytes(one, other)) return true;
  if (one[0] !== OPEN_ARRAY && one[0] !== OPEN_OBJECT) return false;
  budget.scan(2 * one.length);
  const named = (value: JsonText) =>
    childrenOf(value, rootOf(value)).map(
      (child, at) => [byteString(value, child.nameStart, child.start) || at, textAt(value, child)] as const,
    );
  const others = one[0] === OPEN_OBJECT ? new Map(named(other)) : undefined;
  const elements = named(other);
  budget.visit(others?.size ?? 0);
  return named(one).every(([name, value]) => {
    budget.visit(1);
    const counterpart = others === undefined ? elements.next().value?.[1] : others.get(name);
    return counterpart !== undefined && areEqual(value, counterpart, budget);
  });
}

/** The search excludes `stop`, unless that is 0, which stands for the end. */
function indexOf(call: Call, text: JsonText | undefined): RespValue {
  expectArgumentsUpTo(call, 6);
  const { args } = call;
  const [path, wanted] = [pathOf(args[2]), jsonOf(args[3]!)];
  const [start = 0, stop = 0] = args.slice(4).map((bound) => clampedIntegerOf(bound));
  const read = (array: JsonText, budget: Budget): number | undefined => {
    if (array[0] !== OPEN_ARRAY) return undefined;
    const count = childCount(array);
    const [first, end] = [nearestIndex(start, count), stop > 0 ? stop : count + stop];
    let at = 0;
    for (const element of childrenOf(array, rootOf(array))) {
      if (at >= end) break;
      if (at >= first && areEqual(textAt(array, element), wanted, budget)) return at;
      at++;
    }
    return -1;
  };
  return readSelected(text, path, { read, noKey: [ERROR_NO_PATH, ERROR_NO_PATH], otherType: errorNotArray });
}

export const JSON_ARRAY_HANDLERS: HandlerTable = {
  'json.arrappend': writingDocuments((call, collection) => insert(call, collection!, 3)),
  'json.arrinsert': writingDocuments((call, collection) =>
    insert(call, collection!, 4, clampedIntegerOf(call.args[3]!)),
  ),
  'json.arrpop': writingDocuments(pop),
  'json.arrtrim': writingDocuments(trim),
  'json.arrindex': readingDocument(indexOf),
  'json.arrlen': readingSelected({
    read: (value) => (value[0] === OPEN_ARRAY ? childCount(value) : undefined),
    noKey: [ERROR_NO_DOCUMENT, null],
    otherType: errorNoArray,
  }),
};
