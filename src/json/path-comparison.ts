/** Compares the values in a filter as Redis does. */

import { compareBytes, utf8Bytes } from '../base/bytes.ts';
import type { Stepwise } from '../base/steps.ts';
import type { WorkBudget } from './budget.ts';
import { areEqual } from './equality.ts';
import type { Comparator } from './path-syntax.ts';
import { BACKSLASH, type JsonText, numberAt, rootOf, stringAt, typeAt } from './spans.ts';

const cost = { comparison: 160, byte: 2, unescaping: 500 };

/** Values of different types are unequal, and have no order. 2 equals 2.0. */
export function holds(
  left: JsonText,
  comparator: Exclude<Comparator, '!='>,
  right: JsonText,
  budget: WorkBudget,
): Stepwise<boolean> {
  if (comparator === '==') return areEqual(left, right, areNumbersEqual, budget);
  const order = orderOf(left, right, budget);
  if (order === 0) return comparator === '<=' || comparator === '>=';
  return comparator === '<' || comparator === '<=' ? order < 0 : order > 0;
}

function kindOf(value: JsonText): string {
  const type = typeAt(value, { start: 0, end: 1 });
  return type === 'integer' ? 'number' : type;
}

function areNumbersEqual(a: JsonText, b: JsonText): boolean {
  return numberOrder(a, b) === 0;
}

/** Returns NaN if the values have no order. Strings are ordered by code point, and false precedes true. */
function orderOf(a: JsonText, b: JsonText, budget: WorkBudget): number {
  budget.spend(cost.comparison + (a.length + b.length) * cost.byte);
  const kind = kindOf(a);
  if (kind !== kindOf(b) || kind === 'array' || kind === 'object') return Number.NaN;
  if (kind === 'string') return compareBytes(contentOf(a, budget), contentOf(b, budget));
  return kind === 'number' ? numberOrder(a, b) : compareBytes(a, b);
}

/** Two integers are compared exactly, and any other pair as doubles. */
function numberOrder(a: JsonText, b: JsonText): number {
  const [x, y] = [numberAt(a, rootOf(a)), numberAt(b, rootOf(b))];
  return typeof x === 'bigint' && typeof y === 'bigint' ? Number(x - y) : Number(x) - Number(y);
}

function contentOf(string: JsonText, budget: WorkBudget): Uint8Array {
  if (!string.includes(BACKSLASH)) return string.subarray(1, -1);
  budget.spend(cost.unescaping + string.length * cost.byte);
  return utf8Bytes(stringAt(string, rootOf(string)));
}
