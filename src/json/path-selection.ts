/**
 * Runs the steps of a path on a document. A step by name or index does not look for the end of the value that it enters, so a definite
 * path scans the text only up to the end of its match.
 */

import { isSteps, type Steps, type Stepwise } from '../base/steps.ts';
import type { WorkBudget } from './budget.ts';
import { JsonError } from './error.ts';
import type { Outline } from './outline.ts';
import type { Match } from './path.ts';
import { holds } from './path-comparison.ts';
import type { Condition, Step, Term } from './path-syntax.ts';
import {
  CLOSE_ARRAY,
  CLOSE_OBJECT,
  endOfString,
  isContainer,
  type JsonText,
  OPEN_ARRAY,
  QUOTE,
  textAt,
} from './spans.ts';

/** The most values that a path, or any of its steps, may select. */
export const MATCHES_MAX = 250_000;
/** The steps of a path and the paths in its filters together hold at most this many times as many. */
const listsMax = 3;
const cost = { value: 32, condition: 64, term: 64 };
const endUnknown = -1;

/** A match whose end may not be known yet. */
interface Place extends Match {
  end: number;
}

/** @throws JsonError if the budget or the limit on matches is exceeded */
export function* selected(steps: readonly Step[], document: Outline, budget: WorkBudget): Steps<Match[]> {
  const selection = new Selection(document, budget);
  const matches = yield* selection.follow(steps, selection.root);
  for (let at = 0; at < matches.length; at++) {
    if (at > 0 && budget.isPauseDue()) yield;
    selection.complete(matches[at]!);
  }
  return matches;
}

/** As in Redis, a negative index before the first element selects the first element. */
export function fromStart(index: number, length: number): number {
  return index < 0 ? Math.max(0, length + index) : Math.min(index, length);
}

class Selection {
  readonly root: Place;
  readonly #document: Outline;
  readonly #budget: WorkBudget;
  /** A `$` path in a filter has the same values for each candidate. */
  #rootValues: Map<Term, Place[]> | undefined;
  /** The number of places in all lists that are in use. */
  #heldCount = 0;

  constructor(document: Outline, budget: WorkBudget) {
    this.root = { nameStart: 0, start: 0, end: document.text.length, depth: 0 };
    this.#document = document;
    this.#budget = budget;
  }

  /** The caller must `#release` the result, unless it keeps that. */
  *follow(steps: readonly Step[], origin: Place): Steps<Place[]> {
    let places: Place[] = [];
    this.#add(places, origin);
    for (let at = 0; at < steps.length && places.length > 0; at++) {
      const isDescent = steps[at]!.kind === 'descent';
      const step = steps[isDescent ? ++at : at]!;
      const next: Place[] = [];
      for (let index = 0; index < places.length; index++) {
        if (index > 0 && this.#budget.isPauseDue()) yield;
        const place = places[index]!;
        const work = isDescent ? this.#descend(step, place, next) : this.#step(step, place, next);
        if (work !== undefined) yield* work;
      }
      this.#release(places);
      places = next;
    }
    return places;
  }

  complete(place: Place): void {
    if (place.end === endUnknown) place.end = this.#document.endOf(place.start, this.#budget);
  }

  #add(places: Place[], place: Place): void {
    this.#budget.spend(cost.value);
    if (places.push(place) <= MATCHES_MAX && ++this.#heldCount <= listsMax * MATCHES_MAX) return;
    throw new JsonError(
      `the JSON path selects more than ${MATCHES_MAX} values; nothing was changed; use a more specific path`,
    );
  }

  #release({ length }: readonly Place[]): void {
    this.#heldCount -= length;
  }

  /** Returns the work that remains, if it may be long. */
  #step(step: Step, place: Place, out: Place[]): Steps<void> | undefined {
    this.#budget.spend(cost.value);
    switch (step.kind) {
      case 'names':
        for (const name of step.names) this.#enter(place, name, out);
        return undefined;
      case 'indexes':
        for (const index of step.indexes) this.#enter(place, index, out);
        return undefined;
      case 'slice':
        this.#slice(step, place, out);
        return undefined;
      default:
        return this.#filter(step.kind === 'filter' ? step.condition : undefined, place, out);
    }
  }

  #enter(parent: Place, key: JsonText | number, out: Place[]): void {
    const [document, budget] = [this.#document, this.#budget];
    budget.spend(cost.value);
    const isFromEnd = typeof key === 'number' && key < 0;
    const at = document.find(parent.start, isFromEnd ? fromStart(key, this.#lengthOf(parent)) : key, budget);
    if (at >= 0) this.#add(out, this.#childAt(parent, at));
  }

  /** Returns 0 for anything but an array. */
  #lengthOf({ start }: Place): number {
    const document = this.#document;
    return document.text[start] === OPEN_ARRAY ? document.childrenOf(start, this.#budget).count : 0;
  }

  #childAt(parent: Place, nameStart: number): Place {
    const start = this.#document.valueAt(parent.start, nameStart, this.#budget);
    return { nameStart, start, end: endUnknown, depth: parent.depth + 1 };
  }

  #slice({ from, to, stride }: Step & { kind: 'slice' }, place: Place, out: Place[]): void {
    if (this.#document.text[place.start] !== OPEN_ARRAY) return;
    const elements = this.#document.childrenOf(place.start, this.#budget);
    const end = fromStart(to, elements.count);
    for (let at = fromStart(from, elements.count); at < end; at += stride)
      this.#add(out, this.#childAt(place, elements.startOf(at)));
  }

  /** Applies a step to a value, and to all arrays and objects within it, in the order of the text. It selects nothing from a scalar. */
  *#descend(step: Step, origin: Place, out: Place[]): Steps<void> {
    const { text } = this.#document;
    if (!isContainer(text[origin.start])) return;
    let [at, depth, chargedUpTo] = [origin.start, origin.depth, origin.start];
    do {
      at = nextBracket(text, at);
      this.#budget.spend(at - chargedUpTo);
      chargedUpTo = at;
      if (!isContainer(text[at++])) {
        depth--;
        continue;
      }
      const work = this.#step(
        step,
        { nameStart: at - 1, start: at - 1, end: endUnknown, depth: depth++ },
        out,
      );
      if (work !== undefined) yield* work;
      if (this.#budget.isPauseDue()) yield;
    } while (depth > origin.depth);
  }

  /** @param condition undefined for a wildcard */
  *#filter(condition: Condition | undefined, place: Place, out: Place[]): Steps<void> {
    const document = this.#document;
    for (let at = document.nextChild(place.start); at >= 0;) {
      const child = this.#childAt(place, at);
      this.complete(child);
      if (condition === undefined || (yield* this.#test(condition, child))) this.#add(out, child);
      at = document.nextChild(place.start, child.end);
      if (this.#budget.isPauseDue()) yield;
    }
  }

  *#test(condition: Condition, current: Place): Steps<boolean> {
    const budget = this.#budget;
    budget.spend(cost.condition);
    if ('parts' in condition) {
      const isOr = condition.kind === 'or';
      for (const part of condition.parts) {
        if ((yield* this.#test(part, current)) === isOr) return isOr;
        if (budget.isPauseDue()) yield;
      }
      return !isOr;
    }
    const first = condition.kind === 'exists' ? condition.term : condition.left;
    const firsts = this.#valuesOf(first, current);
    const lefts = isSteps(firsts) ? yield* firsts : firsts;
    let isTrue = lefts.length > 0;
    if (condition.kind !== 'exists') {
      const seconds = this.#valuesOf(condition.right, current);
      const rights = isSteps(seconds) ? yield* seconds : seconds;
      // As in Redis, a comparison of paths holds if it holds for any of their values, and so never for a path without a match.
      isTrue = false;
      for (let pair = 0; pair < lefts.length * rights.length && !isTrue; pair++) {
        const left = this.#textOf(lefts[pair % lefts.length]!);
        const right = this.#textOf(rights[Math.floor(pair / lefts.length)]!);
        const result =
          condition.kind === 'match'
            ? condition.matcher.test(right, left, budget)
            : holds(left, condition.comparator === '!=' ? '==' : condition.comparator, right, budget);
        isTrue = isSteps(result) ? yield* result : result;
        if (budget.isPauseDue()) yield;
      }
      if (condition.right.kind === 'current') this.#release(rights as Place[]);
    }
    if (first.kind === 'current') this.#release(lefts as Place[]);
    return isTrue !== (condition.kind === 'compare' && condition.comparator === '!=');
  }

  #valuesOf(term: Term, current: Place): Stepwise<readonly (Place | JsonText)[]> {
    if (term.kind === 'literal') return [term.text];
    this.#budget.spend(cost.term);
    if (term.kind === 'current') return this.follow(term.steps, current);
    return this.#rootValues?.get(term) ?? this.#followFromRoot(term);
  }

  *#followFromRoot(term: Term & { readonly steps: readonly Step[] }): Steps<Place[]> {
    const places = yield* this.follow(term.steps, this.root);
    this.#rootValues = (this.#rootValues ?? new Map()).set(term, places);
    return places;
  }

  #textOf(value: Place | JsonText): JsonText {
    if (value instanceof Uint8Array) return value;
    this.complete(value);
    return textAt(this.#document.text, value);
  }
}

function nextBracket(text: JsonText, from: number): number {
  let at = from;
  for (let byte = text[at]; at < text.length; byte = text[at]) {
    if (isContainer(byte) || byte === CLOSE_ARRAY || byte === CLOSE_OBJECT) break;
    at = byte === QUOTE ? endOfString(text, at) : at + 1;
  }
  return at;
}
