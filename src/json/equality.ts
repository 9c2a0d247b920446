/** Compares two values. The order of members does not matter. */

import { equalBytes } from '../base/bytes.ts';
import { isSteps, type Steps, type Stepwise } from '../base/steps.ts';
import type { WorkBudget } from './budget.ts';
import { Outline } from './outline.ts';
import { isDigit, MINUS } from './scanner.ts';
import { isContainer, type JsonText, OPEN_OBJECT } from './spans.ts';

/** Compares two numbers whose texts differ. Filters, `JSON.ARRINDEX` and patches each have a rule of their own. */
export type NumberEquality = (a: JsonText, b: JsonText) => boolean;

const comparisonUnits = 64;

export function isNumber(value: JsonText): boolean {
  return value[0] === MINUS || isDigit(value[0]);
}

export function areEqual(
  a: JsonText,
  b: JsonText,
  numbers: NumberEquality,
  budget: WorkBudget,
): Stepwise<boolean> {
  budget.spend(comparisonUnits + Math.min(a.length, b.length));
  if (equalBytes(a, b)) return true;
  if (isNumber(a) && isNumber(b)) {
    budget.spend(comparisonUnits + a.length + b.length);
    return numbers(a, b);
  }
  if (a[0] !== b[0] || !isContainer(a[0])) return false;
  return haveEqualChildren(new Outline(a), 0, new Outline(b), 0, numbers, budget);
}

/** Both values are arrays, or both are objects. */
function* haveEqualChildren(
  a: Outline,
  inA: number,
  b: Outline,
  inB: number,
  numbers: NumberEquality,
  budget: WorkBudget,
): Steps<boolean> {
  const isObject = a.text[inA] === OPEN_OBJECT;
  // The children of `b` are visited in step, which compares the counts.
  let [at, inStep] = [a.nextChild(inA), b.nextChild(inB)];
  while (at >= 0 && inStep >= 0) {
    const start = a.valueAt(inA, at, budget);
    const end = a.endOf(start, budget);
    const other = isObject ? b.find(inB, a.text.subarray(at, start - 1), budget) : inStep;
    if (other < 0) return false;
    const otherStart = b.valueAt(inB, other, budget);
    const opening = a.text[start];
    const isSame =
      isContainer(opening) && opening === b.text[otherStart]
        ? haveEqualChildren(a, start, b, otherStart, numbers, budget)
        : areEqual(
            a.text.subarray(start, end),
            b.text.subarray(otherStart, b.endOf(otherStart, budget)),
            numbers,
            budget,
          );
    if (!(isSteps(isSame) ? yield* isSame : isSame)) return false;
    at = a.nextChild(inA, end);
    inStep = b.nextChild(inB, b.endOf(b.valueAt(inB, inStep, budget), budget));
    budget.spend(comparisonUnits);
    if (budget.isPauseDue()) yield;
  }
  return at < 0 && inStep < 0;
}
