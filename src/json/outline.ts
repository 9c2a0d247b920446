/**
 * Finds the values of one text, and remembers enough to read it only once, however many paths and levels a request has: the ends of
 * the arrays and objects that it has passed, and the children of those that it has searched twice.
 */

import type { WorkBudget } from './budget.ts';
import { Children, isNameAt } from './children.ts';
import {
  CLOSE_ARRAY,
  CLOSE_OBJECT,
  COMMA,
  endOfString,
  endOfValue,
  hasChildren,
  isContainer,
  type JsonText,
  OPEN_ARRAY,
  OPEN_OBJECT,
  QUOTE,
} from './spans.ts';

/**
 * An end is remembered if finding it again would scan this many bytes outside the remembered values within. A text thus has at most
 * one entry for every so many bytes, also if it is deeply nested.
 */
const rememberedBytesMin = 256;
/** A search or a list of children that cost less is repeated. */
const keptUnitsMin = 1024;
const valueUnits = 8;

/** For each open bracket of a scan: its position, and the bytes that had been scanned before it, outside remembered values. */
const openedAt: number[] = [];
const scannedBefore: number[] = [];

export class Outline {
  readonly text: JsonText;
  #ends: Map<number, number> | undefined = undefined;
  /** No end is remembered beyond this position. */
  #knownUpTo = 0;
  /** Null for a value that has been searched once. */
  #children: Map<number, Children | null> | undefined = undefined;

  constructor(text: JsonText) {
    this.text = text;
  }

  /** Returns the position after the value that begins at `start`. */
  endOf(start: number, budget: WorkBudget): number {
    const { text } = this;
    if (start === 0) return text.length;
    if (isContainer(text[start])) return this.#endOfContainer(start, budget);
    const end = endOfValue(text, start);
    budget.spend(valueUnits + end - start);
    return end;
  }

  #endOfContainer(start: number, budget: WorkBudget): number {
    const { text } = this;
    let [at, depth, skipped, covered] = [start, 0, 0, 0];
    do {
      const byte = text[at];
      if (byte === QUOTE) at = endOfString(text, at);
      else if (byte === OPEN_ARRAY || byte === OPEN_OBJECT) {
        const end = at < this.#knownUpTo ? this.#ends!.get(at) : undefined;
        if (end === undefined) {
          openedAt[depth] = at;
          scannedBefore[depth++] = at++ - covered;
        } else {
          skipped += end - at - valueUnits;
          covered += end - at - valueUnits;
          at = end;
        }
      } else if (byte === CLOSE_ARRAY || byte === CLOSE_OBJECT) {
        const scanned = ++at - covered - scannedBefore[--depth]!;
        if (scanned < rememberedBytesMin) continue;
        this.#ends = (this.#ends ?? new Map()).set(openedAt[depth]!, at);
        this.#knownUpTo = Math.max(this.#knownUpTo, at);
        covered += scanned - valueUnits;
      } else at++;
    } while (depth > 0 && at < text.length);
    budget.spend(valueUnits + at - start - skipped);
    return at;
  }

  /** Returns the start of a child's value. @param at where the element, or the name of the member, begins */
  valueAt(parent: number, at: number, budget: WorkBudget): number {
    if (this.text[parent] !== OPEN_OBJECT) return at;
    const start = endOfString(this.text, at) + 1;
    budget.spend(start - at);
    return start;
  }

  /** Returns where the child after the one that ends at `end` begins, or else the first one. Returns -1 if there is none. */
  nextChild(parent: number, end?: number): number {
    if (end === undefined) return hasChildren(this.text, parent) ? parent + 1 : -1;
    return this.text[end] === COMMA ? end + 1 : -1;
  }

  childrenOf(parent: number, budget: WorkBudget): Children {
    const known = this.#children?.get(parent);
    if (known) return known;
    const children = new Children();
    const { spent } = budget;
    children.end = parent + 1;
    for (let at = this.nextChild(parent); at >= 0; at = this.nextChild(parent, children.end)) {
      children.add(at);
      children.end = this.endOf(this.valueAt(parent, at, budget), budget);
    }
    this.#keep(parent, children, budget.spent - spent);
    return children;
  }

  #keep(parent: number, children: Children | null, units: number): void {
    if (units >= keptUnitsMin) this.#children = (this.#children ?? new Map()).set(parent, children);
  }

  /**
   * Returns where a member's name or an element begins, or -1 if there is none. The first search reads no further than that.
   * @param key an index, or a name as a canonical JSON string
   */
  find(parent: number, key: JsonText | number, budget: WorkBudget): number {
    const { text } = this;
    const isIndex = typeof key === 'number';
    if (text[parent] !== (isIndex ? OPEN_ARRAY : OPEN_OBJECT)) return -1;
    if (this.#children?.has(parent) === true) {
      const children = this.childrenOf(parent, budget);
      const ordinal = isIndex ? key : children.find(text, key, 0, budget);
      return ordinal < 0 || ordinal >= children.count ? -1 : children.startOf(ordinal);
    }
    const { spent } = budget;
    let at = this.nextChild(parent);
    for (let ordinal = 0; at >= 0; ordinal++) {
      if (isIndex ? ordinal === key : isNameAt(text, at, key, 0, key.length)) break;
      at = this.nextChild(parent, this.endOf(this.valueAt(parent, at, budget), budget));
    }
    this.#keep(parent, null, budget.spent - spent);
    return at;
  }
}
