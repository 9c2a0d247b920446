/**
 * The timeline of a history: a doubly linked list of calls and returns in time order, as in Athalye's
 * Porcupine. A linearized operation's call and return are lifted out of the list, and can be put back in
 * reverse order. Each takes four stores.
 *
 * The first and last entries are sentinels. An operation is identified by its *bit*: completed operations
 * come first, in call order, followed by lost ones.
 */

/** An operation's call and return times. `return` is Infinity if it never returned. */
export interface Span {
  readonly invoke: number;
  readonly return: number;
}

export class Timeline {
  readonly #next: Int32Array;
  readonly #previous: Int32Array;
  readonly #bitOf: Int32Array;
  /** For a call, the entry of its return, or 0 if it has none. For a return, -1. */
  readonly #returnOf: Int32Array;
  /** Number of returns still in the list. */
  returnsLeft: number;

  /** @param spans indexed by bit; the first `returning` of them have a return */
  constructor(spans: readonly Span[], returning: number) {
    this.returnsLeft = returning;
    const entries = spans.length + returning + 2;
    this.#next = new Int32Array(entries);
    this.#previous = new Int32Array(entries);
    this.#bitOf = new Int32Array(entries);
    this.#returnOf = new Int32Array(entries);
    const events: { time: number; bit: number; isReturn: boolean }[] = [];
    spans.forEach((span, bit) => {
      events.push({ time: span.invoke, bit, isReturn: false });
      if (bit < returning) events.push({ time: span.return, bit, isReturn: true });
    });
    // At equal times, calls sort before returns, so such operations overlap.
    events.sort((a, b) => a.time - b.time || Number(a.isReturn) - Number(b.isReturn));
    const callOf = new Int32Array(spans.length);
    events.forEach(({ bit, isReturn }, i) => {
      const entry = i + 1;
      this.#bitOf[entry] = bit;
      if (isReturn) {
        this.#returnOf[entry] = -1;
        this.#returnOf[callOf[bit]!] = entry;
      } else callOf[bit] = entry;
    });
    for (let entry = 0; entry < entries; entry++) {
      this.#next[entry] = entry + 1;
      this.#previous[entry] = entry - 1;
    }
  }

  next(entry: number): number {
    return this.#next[entry]!;
  }

  previous(entry: number): number {
    return this.#previous[entry]!;
  }

  bitOf(entry: number): number {
    return this.#bitOf[entry]!;
  }

  /** Returns true if the entry is a call. The end sentinel is not. */
  isCall(entry: number): boolean {
    return entry !== this.#next.length - 1 && this.#returnOf[entry]! >= 0;
  }

  lift(call: number): void {
    this.#unlink(call);
    const end = this.#returnOf[call]!;
    if (end === 0) return;
    this.#unlink(end);
    this.returnsLeft--;
  }

  /** Undoes the last `lift`. */
  putBack(call: number): void {
    const end = this.#returnOf[call]!;
    if (end > 0) {
      this.#relink(end);
      this.returnsLeft++;
    }
    this.#relink(call);
  }

  #unlink(entry: number): void {
    const before = this.#previous[entry]!;
    const after = this.#next[entry]!;
    this.#next[before] = after;
    this.#previous[after] = before;
  }

  #relink(entry: number): void {
    this.#next[this.#previous[entry]!] = entry;
    this.#previous[this.#next[entry]!] = entry;
  }
}
