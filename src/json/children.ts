/**
 * Where the children of one array or object begin, and a hash table of their names. Both are typed arrays: a `Map` of a million names
 * would take ten times the memory, and all of it on the heap.
 */

import type { WorkBudget } from './budget.ts';
import { endOfString, type JsonText } from './spans.ts';

/** So few names are compared one by one. */
const unhashedMax = 8;
const probeUnits = 8;

/** Returns true if the name at `start` is the one from `from` to `to` of another text. Both are canonical, with their quotes. */
export function isNameAt(text: JsonText, start: number, name: JsonText, from: number, to: number): boolean {
  for (let at = 1; at < to - from; at++) if (text[start + at] !== name[from + at]) return false;
  return true;
}

/** FNV-1a. */
function hashOf(text: JsonText, from: number, to: number): number {
  let hash = 0x811c9dc5 | 0;
  for (let at = from; at < to; at++) hash = Math.imul(hash ^ text[at]!, 0x01000193);
  return hash ^ (hash >>> 15);
}

export class Children {
  count = 0;
  /** The position of the closing bracket. */
  end = 0;
  #starts: Int32Array = new Int32Array(16);
  /** Each slot holds an ordinal plus one. The second search builds it. */
  #slots: Int32Array | undefined = undefined;
  #isSearched = false;

  clear(): void {
    this.count = 0;
    this.#slots = undefined;
    this.#isSearched = false;
  }

  /** @param start where the element, or the name of the member, begins */
  add(start: number): void {
    if (this.count === this.#starts.length) {
      const larger = new Int32Array(2 * this.count);
      larger.set(this.#starts);
      this.#starts = larger;
    }
    this.#starts[this.count++] = start;
  }

  startOf(ordinal: number): number {
    return this.#starts[ordinal]!;
  }

  endOf(ordinal: number): number {
    return ordinal + 1 < this.count ? this.#starts[ordinal + 1]! - 1 : this.end;
  }

  /** Returns the ordinal of the first member that has the name at `from` of `name`, or -1. Call it after the last `add`. */
  find(text: JsonText, name: JsonText, from: number, budget: WorkBudget): number {
    const to = endOfString(name, from);
    if (this.count > unhashedMax && this.#isSearched) {
      const slots = this.#slots ?? this.#hash(text, budget);
      return slots[this.#slotOf(slots, text, name, from, to, budget)]! - 1;
    }
    this.#isSearched = true;
    let ordinal = 0;
    while (ordinal < this.count && !isNameAt(text, this.#starts[ordinal]!, name, from, to)) ordinal++;
    budget.spend(to - from + ordinal * probeUnits);
    return ordinal < this.count ? ordinal : -1;
  }

  #hash(text: JsonText, budget: WorkBudget): Int32Array {
    const slots = new Int32Array(2 ** Math.ceil(Math.log2(1.5 * this.count)));
    for (let ordinal = 0; ordinal < this.count; ordinal++) {
      const start = this.#starts[ordinal]!;
      slots[this.#slotOf(slots, text, text, start, endOfString(text, start), budget)] ||= ordinal + 1;
    }
    this.#slots = slots;
    return slots;
  }

  /** Returns the slot that has a name, or else an empty one. The probes are charged, because names can be chosen to collide. */
  #slotOf(
    slots: Int32Array,
    text: JsonText,
    name: JsonText,
    from: number,
    to: number,
    budget: WorkBudget,
  ): number {
    for (let slot = hashOf(name, from, to), probe = 1; ; slot += probe++) {
      slot &= slots.length - 1;
      budget.spend(to - from + probeUnits);
      if (slots[slot] === 0 || isNameAt(text, this.#starts[slots[slot]! - 1]!, name, from, to)) return slot;
    }
  }
}
