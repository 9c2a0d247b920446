/**
 * Searches for a linearization of one key's history.
 *
 * Wing and Gong ("Testing and verifying concurrent objects", 1993) walk the timeline of calls and returns.
 * Every call before the first return is a candidate for the next linearization point. Linearizing it lifts
 * its call and return out of the timeline. On reaching the return of an operation that is not linearized, the
 * search backtracks. Lowe ("Testing for linearizability", 2017) memoizes each configuration (the set of
 * linearized operations and the state), and never explores one twice.
 *
 * An operation of unknown outcome is *lost*: it has a call but no return, and may take effect at any time
 * after its call, or never.
 *
 * These pruning rules are all exact:
 *
 * - A read that matches the state is linearized at once, with no backtracking point. It changes nothing, so
 *   any solution can move it here.
 * - Of several identical candidates, only the one that returns first is tried. A solution that uses another
 *   can swap the two.
 * - A state is abandoned as soon as the model shows that a remaining operation can never follow it. Otherwise
 *   the wrong choice would show only after every order of the operations in between was tried.
 * - In a register, a value that no remaining read returns is *dead*. All candidate dead writes are linearized
 *   just before another write hides them, or at once if the state is dead too; a solution that has them later
 *   also works without them there. All dead states are equivalent. A state that remaining reads need is not
 *   left unless a write can restore it. A lost write is linearized only if a read sees it at once, and never
 *   if it is dead.
 * - A write is as good as dead if all remaining reads of its value are candidates. They are linearized right after it.
 *
 * A search that reaches its limits returns `unknown`.
 */

import { Configurations, LinearizedSet } from './configurations.ts';
import type { KeyValue, Model } from './model.ts';
import { Timeline } from './timeline.ts';

/** A client operation. A precedes B in real time if and only if `A.return < B.invoke`. */
export interface Operation<A> {
  readonly invoke: number;
  /** Infinity if the operation never returned, or returned with an unknown outcome. */
  readonly return: number;
  readonly action: A;
}

/** Limits of the search on one key. */
export interface SearchLimits {
  /** Maximum number of timeline entries visited. */
  readonly stepsMax: number;
  /** Maximum number of memoized configurations. */
  readonly configurationsMax: number;
  /** Maximum total size of the configurations' sets, in bytes. */
  readonly setBytesMax: number;
}

export const SEARCH_LIMITS_DEFAULT: SearchLimits = {
  stepsMax: 200_000_000,
  configurationsMax: 1_000_000,
  setBytesMax: 256 * 1024 * 1024,
};

export interface SearchResult {
  readonly verdict: 'linearizable' | 'violated' | 'unknown';
  /** The linearization as operation indices; empty unless the verdict is `linearizable`. */
  readonly order: readonly number[];
  readonly configurations: number;
  readonly steps: number;
}

/**
 * Searches for a linearization of one key's `operations` that `model` accepts. The input may be in any order.
 */
export function search<S extends KeyValue, A>(
  model: Model<S, A>,
  operations: readonly Operation<A>[],
  limits: SearchLimits = SEARCH_LIMITS_DEFAULT,
): SearchResult {
  return new Search(model, operations, limits).run();
}

/** Stands for any value that no remaining read returns. */
const DEAD = -1;

interface Frame<S> {
  readonly entry: number;
  readonly state: S;
  readonly valueNow: number;
  /** Length of the trail before the entry was linearized. */
  readonly mark: number;
}

class Search<S extends KeyValue, A> {
  readonly #model: Model<S, A>;
  readonly #limits: SearchLimits;
  readonly #operations: readonly Operation<A>[];
  /** Index in `operations` by bit (see `Timeline`). */
  readonly #ofBit: number[];
  readonly #isRead: Uint8Array;
  readonly #returning: number;
  /** For each bit, an id shared by all identical operations; -1 if the operation is unique. */
  readonly #duplicatesOf: Int32Array;
  readonly #timeline: Timeline;
  readonly #linearized: LinearizedSet;
  readonly #visited = new Configurations();
  /** The linearized calls, in order. */
  readonly #trail: number[] = [];
  readonly #frames: Frame<S>[] = [];
  #steps = 0;
  #state: S;
  /**
   * Registers only: the number of the value that each bit reads or writes, and each value's remaining reads
   * and writes.
   */
  readonly #valueOf: Int32Array;
  readonly #readsLeft: Int32Array;
  readonly #writesLeft: Int32Array;
  /** The number of the current value; `DEAD` if no remaining read returns it. */
  #valueNow = 0;

  constructor(model: Model<S, A>, operations: readonly Operation<A>[], limits: SearchLimits) {
    this.#model = model;
    this.#limits = limits;
    this.#operations = operations;
    this.#state = model.initial;
    const indices = operations.map((_, i) => i);
    const byCall = (a: number, b: number): number => operations[a]!.invoke - operations[b]!.invoke;
    const returning = indices.filter((i) => operations[i]!.return !== Infinity).sort(byCall);
    // A read without a reply constrains nothing.
    const lost = indices
      .filter((i) => operations[i]!.return === Infinity && !model.isRead(operations[i]!.action))
      .sort(byCall);
    this.#ofBit = [...returning, ...lost];
    this.#returning = returning.length;
    this.#isRead = Uint8Array.from(this.#ofBit, (i) => (model.isRead(operations[i]!.action) ? 1 : 0));
    this.#duplicatesOf = new Int32Array(this.#ofBit.length).fill(-1);
    this.#timeline = new Timeline(
      this.#ofBit.map((i) => operations[i]!),
      returning.length,
    );
    this.#linearized = new LinearizedSet(returning.length, lost.length);
    this.#valueOf = new Int32Array(this.#ofBit.length);
    this.#readsLeft = new Int32Array(this.#ofBit.length + 1);
    this.#writesLeft = new Int32Array(this.#ofBit.length + 1);
    this.#findDuplicates();
    if (model.registerValue !== undefined) this.#countValues(model.registerValue);
  }

  #findDuplicates(): void {
    const first = new Map<string, number>();
    for (let bit = 0; bit < this.#ofBit.length; bit++) {
      const text = this.#model.text(this.#actionOf(bit));
      const duplicate = first.get(text);
      if (duplicate === undefined) first.set(text, bit);
      else this.#duplicatesOf[bit] = this.#duplicatesOf[duplicate] = duplicate;
    }
  }

  /**
   * Returns true if an identical candidate returns earlier, or returns at the same time and was called
   * earlier.
   */
  #hasEarlierDuplicate(bit: number): boolean {
    const group = this.#duplicatesOf[bit]!;
    if (group < 0) return false;
    const timeline = this.#timeline;
    const end = this.#returnOf(bit);
    for (let entry = timeline.next(0); timeline.isCall(entry); entry = timeline.next(entry)) {
      const other = timeline.bitOf(entry);
      if (this.#duplicatesOf[other] !== group) continue;
      const otherEnd = this.#returnOf(other);
      if (otherEnd < end || (otherEnd === end && other < bit)) return true;
    }
    return false;
  }

  #returnOf(bit: number): number {
    return this.#operations[this.#ofBit[bit]!]!.return;
  }

  #countValues(registerValue: (action: A) => S): void {
    const numbers = new Map<S, number>([[this.#model.initial, 0]]);
    for (let bit = 0; bit < this.#ofBit.length; bit++) {
      const value = registerValue(this.#actionOf(bit));
      const number = numbers.get(value) ?? numbers.size;
      numbers.set(value, number);
      this.#valueOf[bit] = number;
      const left = this.#isRead[bit] === 1 ? this.#readsLeft : this.#writesLeft;
      left[number] = left[number]! + 1;
    }
  }

  run(): SearchResult {
    const timeline = this.#timeline;
    this.#linearizeForced();
    let entry = timeline.next(0);
    while (timeline.returnsLeft > 0) {
      if (this.#steps++ >= this.#limits.stepsMax || this.#isFull()) return this.#result('unknown');
      if (timeline.isCall(entry)) {
        entry = this.#tryLinearize(entry) ? timeline.next(0) : timeline.next(entry);
        continue;
      }
      const frame = this.#frames.pop();
      if (frame === undefined) return this.#result('violated');
      this.#backtrack(frame);
      entry = timeline.next(frame.entry);
    }
    return this.#result('linearizable');
  }

  /**
   * Linearizes a call next. Returns false if the model rejects it, it is pruned, or the configuration was
   * already visited.
   */
  #tryLinearize(call: number): boolean {
    const bit = this.#timeline.bitOf(call);
    // Matching reads are already linearized, so this one does not match.
    if (this.#isRead[bit] === 1) return false;
    const isLost = bit >= this.#returning;
    const isRegister = this.#model.registerValue !== undefined;
    const value = this.#valueOf[bit]!;
    if (isRegister) {
      if (this.#valueNow !== DEAD && this.#writesLeft[this.#valueNow] === 0) return false;
      if (isLost && this.#readsLeft[value] === 0) return false;
    }
    const state = this.#model.step(this.#state, this.#actionOf(bit));
    if (state === undefined || this.#hasEarlierDuplicate(bit)) return false;
    const frame = { entry: call, state: this.#state, valueNow: this.#valueNow, mark: this.#trail.length };
    if (isRegister && this.#readsLeft[value]! > 0) this.#linearizeDeadWrites(value);
    this.#lift(call);
    this.#state = state;
    this.#valueNow = value;
    const before = this.#trail.length;
    this.#linearizeForced();
    const isSeen = this.#trail.length > before;
    if ((isSeen || !isLost || !isRegister) && !this.#isDeadEnd() && this.#enter()) {
      this.#frames.push(frame);
      return true;
    }
    this.#backtrack(frame);
    return false;
  }

  #backtrack(frame: Frame<S>): void {
    while (this.#trail.length > frame.mark) this.#putBack(this.#trail.pop()!);
    this.#state = frame.state;
    this.#valueNow = frame.valueNow;
  }

  /** Linearizes the operations that need no choice: matching reads and dead writes. */
  #linearizeForced(): void {
    const timeline = this.#timeline;
    for (let entry = timeline.next(0); timeline.isCall(entry); entry = timeline.next(entry)) {
      this.#steps++;
      const bit = timeline.bitOf(entry);
      if (this.#isRead[bit] === 0) continue;
      if (this.#model.step(this.#state, this.#actionOf(bit)) === undefined) continue;
      this.#lift(entry);
      // The next entry may have been its return, which is now lifted too, so continue from the previous
      // entry.
      entry = timeline.previous(entry);
    }
    if (this.#model.registerValue === undefined || this.#valueNow === DEAD) return;
    if (this.#readsLeft[this.#valueNow]! > 0) return;
    this.#valueNow = DEAD;
    this.#linearizeDeadWrites();
  }

  /**
   * Linearizes all candidate completed writes whose values no read returns, other than candidates, and those reads.
   * @param next the value that is about to be written, whose reads must stay
   */
  #linearizeDeadWrites(next: number = DEAD): void {
    const timeline = this.#timeline;
    for (let entry = timeline.next(0); timeline.isCall(entry); entry = timeline.next(entry)) {
      this.#steps++;
      const bit = timeline.bitOf(entry);
      const value = this.#valueOf[bit]!;
      if (this.#isRead[bit] === 1 || bit >= this.#returning || value === next) continue;
      const reads = this.#readsLeft[value] === 0 ? [] : this.#candidateReadsOf(value);
      if (reads.length < this.#readsLeft[value]!) continue;
      for (const call of [entry, ...reads]) this.#lift(call);
      // Earlier writes may qualify now, because more reads have become candidates.
      entry = 0;
    }
  }

  #candidateReadsOf(value: number): number[] {
    const timeline = this.#timeline;
    const reads: number[] = [];
    for (let entry = timeline.next(0); timeline.isCall(entry); entry = timeline.next(entry)) {
      this.#steps++;
      const bit = timeline.bitOf(entry);
      if (this.#isRead[bit] === 1 && this.#valueOf[bit] === value) reads.push(entry);
    }
    return reads;
  }

  /** Returns true if the model shows that a remaining completed operation can never be linearized. */
  #isDeadEnd(): boolean {
    if (this.#model.mayFitLater === undefined) return false;
    const bits = [...this.#ofBit.keys()].filter((bit) => !this.#linearized.has(bit));
    const remaining = bits.map((bit) => this.#actionOf(bit));
    const mayFitLater = this.#model.mayFitLater(this.#state, remaining);
    return remaining.some((action, at) => bits[at]! < this.#returning && !mayFitLater(action));
  }

  /** Memoizes the configuration. Returns false if it was already visited. */
  #enter(): boolean {
    const isRegister = this.#model.registerValue !== undefined;
    return this.#visited.enter(this.#linearized, isRegister ? this.#valueNow : this.#state);
  }

  #actionOf(bit: number): A {
    return this.#operations[this.#ofBit[bit]!]!.action;
  }

  #lift(call: number): void {
    const bit = this.#timeline.bitOf(call);
    this.#timeline.lift(call);
    this.#linearized.add(bit);
    this.#trail.push(call);
    this.#count(bit, -1);
  }

  #putBack(call: number): void {
    const bit = this.#timeline.bitOf(call);
    this.#timeline.putBack(call);
    this.#linearized.remove(bit);
    this.#count(bit, 1);
  }

  #count(bit: number, by: number): void {
    const left = this.#isRead[bit] === 1 ? this.#readsLeft : this.#writesLeft;
    const value = this.#valueOf[bit]!;
    left[value] = left[value]! + by;
  }

  #isFull(): boolean {
    const { configurationsMax, setBytesMax } = this.#limits;
    return this.#visited.count >= configurationsMax || this.#visited.setBytes >= setBytesMax;
  }

  #result(verdict: SearchResult['verdict']): SearchResult {
    return {
      verdict,
      order:
        verdict === 'linearizable' ? this.#trail.map((call) => this.#ofBit[this.#timeline.bitOf(call)]!) : [],
      configurations: this.#visited.count,
      steps: this.#steps,
    };
  }
}
