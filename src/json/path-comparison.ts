/** Compares the values in a filter as Redis does. */

import { compareBytes, equalBytes, utf8Bytes } from '../base/bytes.ts';
import { type PathBudget, spend } from './path.ts';
import type { Comparator } from './path-syntax.ts';
import {
  BACKSLASH,
  childrenOf,
  type JsonText,
  memberOf,
  nameSpanOf,
  nextChild,
  numberAt,
  rootOf,
  stringAt,
  textAt,
  typeAt,
} from './spans.ts';

const cost = { comparison: 160, byte: 2, unescaping: 500 };

/** Values of different types are unequal, and have no order. */
export function holds(
  left: JsonText,
  comparator: Exclude<Comparator, '!='>,
  right: JsonText,
  budget: PathBudget,
): boolean {
  if (comparator === '==') return areEqual(left, right, budget);
  const order = orderOf(left, right, budget);
  if (order === 0) return comparator === '<=' || comparator === '>=';
  return comparator === '<' || comparator === '<=' ? order < 0 : order > 0;
}

function kindOf(value: JsonText): string {
  const type = typeAt(value, { start: 0, end: 1 });
  return type === 'integer' ? 'number' : type;
}

function charge(budget: PathBudget, a: JsonText, b: JsonText): void {
  spend(budget, cost.comparison + (a.length + b.length) * cost.byte);
}

/** Returns NaN if the values have no order. Strings are ordered by code point, and false precedes true. */
function orderOf(a: JsonText, b: JsonText, budget: PathBudget): number {
  charge(budget, a, b);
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

function contentOf(string: JsonText, budget: PathBudget): Uint8Array {
  if (!string.includes(BACKSLASH)) return string.subarray(1, -1);
  spend(budget, cost.unescaping + string.length * cost.byte);
  return utf8Bytes(stringAt(string, rootOf(string)));
}

/** The order of members does not matter, and 2 equals 2.0. */
function areEqual(a: JsonText, b: JsonText, budget: PathBudget): boolean {
  charge(budget, a, b);
  if (equalBytes(a, b)) return true;
  const kind = kindOf(a);
  if (kind !== kindOf(b)) return false;
  if (kind === 'number') return numberOrder(a, b) === 0;
  if (kind !== 'array' && kind !== 'object') return false;
  let inStep = nextChild(b, rootOf(b));
  for (const child of childrenOf(a, rootOf(a))) {
    if (inStep === undefined) return false;
    if (kind === 'object') spend(budget, b.length);
    const other = kind === 'array' ? inStep : memberOf(b, rootOf(b), textAt(a, nameSpanOf(child)));
    if (other === undefined || !areEqual(textAt(a, child), textAt(b, other), budget)) return false;
    inStep = nextChild(b, rootOf(b), inStep);
  }
  return inStep === undefined;
}
