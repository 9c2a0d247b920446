/**
 * Runs the steps of a path on a document. A step by name or index does not look for the end of the value that it enters, so a definite
 * path scans the text only once, up to the end of its match. All work is charged to the budget, at the latest after one scan of the text.
 */

import { JsonError } from './canonical.ts';
import { type Match, type PathBudget, spend } from './path.ts';
import { holds } from './path-comparison.ts';
import type { Condition, Step, Term } from './path-syntax.ts';
import {
  endOfValue,
  type JsonText,
  nextChild,
  OPEN_ARRAY,
  seekElement,
  seekMember,
  textAt,
} from './spans.ts';

/** The most values that a path, or any of its steps, may select. */
export const MATCHES_MAX = 250_000;
const cost = { value: 32, condition: 32, term: 32 };
const endUnknown = -1;

type PairTest = (a: JsonText, b: JsonText) => boolean;

/** A match whose end may not be known yet. */
interface Place extends Match {
  end: number;
}

/** @throws JsonError if the budget or the limit on matches is exceeded */
export function selected(steps: readonly Step[], text: JsonText, budget: PathBudget): Match[] {
  const selection = new Selection(text, budget);
  const matches = selection.follow(steps, selection.root);
  for (const match of matches) selection.complete(match);
  return matches;
}

class Selection {
  readonly root: Place;
  readonly #text: JsonText;
  readonly #budget: PathBudget;
  /** A `$` path in a filter has the same values for each candidate. */
  #rootValues: Map<Term, Place[]> | undefined;

  constructor(text: JsonText, budget: PathBudget) {
    this.root = { nameStart: 0, start: 0, end: text.length, depth: 0 };
    this.#text = text;
    this.#budget = budget;
  }

  follow(steps: readonly Step[], origin: Place): Place[] {
    let places = [origin];
    for (const step of steps) {
      const next: Place[] = [];
      for (const place of places) this.#step(step, place, next);
      if (next.length === 0) return next;
      places = next;
    }
    return places;
  }

  /** Charges for the bytes also if the end is known, because the caller is going to read them. */
  complete(place: Place): void {
    if (place.end === endUnknown) place.end = endOfValue(this.#text, place.start);
    spend(this.#budget, place.end - place.start);
  }

  #step(step: Step, place: Place, out: Place[]): void {
    spend(this.#budget, cost.value);
    switch (step.kind) {
      case 'names':
        for (const name of step.names)
          this.#enter(place, seekMember(this.#text, place.start, name), name.length + 1, out);
        break;
      case 'indexes':
        this.#indexes(step.indexes, place, out);
        break;
      case 'slice':
        this.#slice(step, place, out);
        break;
      case 'wildcard':
        for (let child = this.#next(place); child !== undefined; child = this.#next(place, child))
          add(out, child);
        break;
      case 'descent':
        this.#descend(place, out);
        break;
      case 'filter':
        this.#filter(step.condition, place, out);
    }
  }

  /** @param sought the result of `seekMember` or `seekElement` @param nameBytes with the colon */
  #enter(parent: Place, sought: number, nameBytes: number, out: Place[]): void {
    spend(this.#budget, cost.value + nameBytes + (sought < 0 ? ~sought : sought) - parent.start);
    if (sought >= 0)
      add(out, { nameStart: sought, start: sought + nameBytes, end: endUnknown, depth: parent.depth + 1 });
  }

  #next(parent: Place, previous?: Place): Place | undefined {
    const child = nextChild(this.#text, parent, previous);
    if (child === undefined) return undefined;
    const { nameStart, start, end } = child;
    spend(this.#budget, cost.value + end - nameStart);
    return { nameStart, start, end, depth: parent.depth + 1 };
  }

  /** Returns the starts of an array's first elements. */
  #elementStarts(array: Place, countMax: number): number[] {
    const starts: number[] = [];
    for (let child = this.#next(array); child !== undefined; child = this.#next(array, child))
      if (starts.push(child.start) >= countMax) break;
    return starts;
  }

  /** As in Redis, a negative index before the first element selects the first element. */
  #indexes(indexes: readonly number[], place: Place, out: Place[]): void {
    if (this.#text[place.start] !== OPEN_ARRAY) return;
    if (indexes.length === 1 && indexes[0]! >= 0) {
      this.#enter(place, seekElement(this.#text, place.start, indexes[0]!), 0, out);
      return;
    }
    spend(this.#budget, indexes.length * cost.value);
    const needed = indexes.reduce((most, index) => Math.max(most, index < 0 ? Infinity : index + 1), 0);
    const starts = this.#elementStarts(place, needed);
    for (const index of indexes) {
      const start = starts[fromStart(index, starts.length)];
      if (start !== undefined) add(out, elementAt(start, place));
    }
  }

  #slice({ from, to, stride }: Step & { kind: 'slice' }, place: Place, out: Place[]): void {
    if (this.#text[place.start] !== OPEN_ARRAY) return;
    const starts = this.#elementStarts(place, from < 0 || to < 0 ? Infinity : to);
    const end = fromStart(to, starts.length);
    for (let at = fromStart(from, starts.length); at < end; at += stride)
      add(out, elementAt(starts[at]!, place));
  }

  #descend(place: Place, out: Place[]): void {
    add(out, place);
    for (let child = this.#next(place); child !== undefined; child = this.#next(place, child))
      this.#descend(child, out);
  }

  #filter(condition: Condition, place: Place, out: Place[]): void {
    for (let child = this.#next(place); child !== undefined; child = this.#next(place, child))
      if (this.#test(condition, child)) add(out, child);
  }

  #test(condition: Condition, current: Place): boolean {
    spend(this.#budget, cost.condition);
    switch (condition.kind) {
      case 'or':
        return condition.parts.some((part) => this.#test(part, current));
      case 'and':
        return condition.parts.every((part) => this.#test(part, current));
      case 'exists':
        return condition.term.kind === 'literal' || this.#placesOf(condition.term, current).length > 0;
      case 'compare': {
        const { comparator } = condition;
        const isNegated = comparator === '!=';
        const test: PairTest = (a, b) => holds(a, isNegated ? '==' : comparator, b, this.#budget);
        return this.#somePair(condition.left, condition.right, current, test) !== isNegated;
      }
      case 'match':
        return this.#somePair(condition.right, condition.left, current, (pattern, subject) =>
          condition.matcher.test(pattern, subject, this.#budget),
        );
    }
  }

  /** As in Redis, a comparison of paths holds if it holds for any of their values, and so never for a path without a match. */
  #somePair(first: Term, second: Term, current: Place, test: PairTest): boolean {
    const [firsts, seconds] = [this.#placesOf(first, current), this.#placesOf(second, current)];
    if (seconds.length === 0) return false;
    return firsts.some((a) => seconds.some((b) => test(this.#textOf(a), this.#textOf(b))));
  }

  #placesOf(term: Term, current: Place): readonly (Place | JsonText)[] {
    if (term.kind === 'literal') return [term.text];
    spend(this.#budget, cost.term);
    if (term.kind === 'current') return this.follow(term.steps, current);
    this.#rootValues ??= new Map();
    return this.#rootValues.getOrInsertComputed(term, () => this.follow(term.steps, this.root));
  }

  #textOf(value: Place | JsonText): JsonText {
    if (value instanceof Uint8Array) return value;
    this.complete(value);
    return textAt(this.#text, value);
  }
}

function elementAt(start: number, array: Place): Place {
  return { nameStart: start, start, end: endUnknown, depth: array.depth + 1 };
}

function fromStart(index: number, length: number): number {
  return index < 0 ? Math.max(0, length + index) : Math.min(index, length);
}

function add(places: Place[], place: Place): void {
  if (places.push(place) <= MATCHES_MAX) return;
  throw new JsonError(
    `the JSON path selects more than ${MATCHES_MAX} values; nothing was changed; use a more specific path`,
  );
}
