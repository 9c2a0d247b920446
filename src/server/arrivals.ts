/**
 * Remembers when a connection's unparsed input arrived, so that a command's latency includes its wait while the connection was
 * paused. A node cannot know how long bytes have waited in the socket before that.
 */

/** Beyond this number, a chunk counts as having arrived with a later one. */
const chunksMax = 64;

export class Arrivals {
  /** When the latest chunk arrived, in monotonic milliseconds. */
  latest: number;
  /** Earlier chunks with unparsed commands, each with the offset of its end in the input. */
  #earlier: { readonly end: number; readonly at: number }[] | undefined = undefined;

  constructor(now: number) {
    this.latest = now;
  }

  /** Call it before `latest` changes, if the input up to the offset `end` has commands that wait. */
  keep(end: number): void {
    this.#earlier ??= [];
    if (this.#earlier.length < chunksMax) this.#earlier.push({ end, at: this.latest });
  }

  /** Returns when the command that ends at an offset arrived. The offsets must not decrease. */
  of(end: number): number {
    const earlier = this.#earlier;
    if (earlier === undefined) return this.latest;
    while (earlier.length > 0 && earlier[0]!.end < end) earlier.shift();
    if (earlier.length === 0) this.#earlier = undefined;
    return earlier[0]?.at ?? this.latest;
  }
}
