/**
 * The time of the last access and the frequency of each key, by a 32-bit hash of the key.
 *
 * It holds no keys, so that it also fits a store that is larger than memory. An entry takes eight bytes, and a bucket of
 * eight entries one cache line. The table is split into segments that double separately, so that growth never blocks the
 * node. A full bucket loses its least recently used entry.
 */

const segmentCount = 256;
/** An entry is two words: the low 24 bits of the hash above the frequency, and the time, which is never 0. */
const bucketWords = 16;
const queuedMax = 32;
/** Times are 32-bit ticks, which wrap after two years. */
export const ACCESS_TICK_MS = 16;

export interface Access {
  /** Milliseconds since the access. */
  readonly ageMs: number;
  readonly frequency: number;
}

export class AccessTable {
  /** The table stops growing at this size. */
  bytesMax = 0;
  readonly #segments: (Int32Array | undefined)[] = new Array(segmentCount).fill(undefined);
  readonly #sizes: Int32Array = new Int32Array(segmentCount);
  /** The arguments of the calls of `setSoon` that have not taken effect. */
  readonly #queued = { count: 0, hashes: new Int32Array(queuedMax), now: 0, frequency: 0, sink: 0 };

  /** @param now in milliseconds, on the scale that `set` was given */
  get(hash: number, now: number): Access | undefined {
    this.#setQueued();
    const words = this.#segments[hash >>> 24];
    const at = words === undefined ? -1 : indexOf(words, hash);
    if (at < 0) return undefined;
    return { ageMs: ageOf(words![at + 1]!, now), frequency: words![at]! & 0xff };
  }

  /** Like `set`, but collects many keys first, so that the cache misses for their buckets overlap. */
  setSoon(hash: number, now: number, frequency: number): void {
    const queued = this.#queued;
    if (queued.count === queuedMax || queued.now !== now || queued.frequency !== frequency) this.#setQueued();
    queued.now = now;
    queued.frequency = frequency;
    queued.hashes[queued.count++] = hash;
  }

  #setQueued(): void {
    const queued = this.#queued;
    const { count, hashes, now, frequency } = queued;
    queued.count = 0;
    for (let i = 0; i < count; i++) {
      const words = this.#segments[hashes[i]! >>> 24];
      if (words !== undefined) queued.sink = words[bucketOf(words, hashes[i]!)]! & 1;
    }
    for (let i = 0; i < count; i++) this.set(hashes[i]!, now, frequency);
  }

  set(hash: number, now: number, frequency: number): void {
    if (this.#queued.count > 0) this.#setQueued();
    const segment = hash >>> 24;
    const ticks = ticksOf(now);
    let words = this.#segments[segment] ?? this.#grow(segment);
    let at = indexOf(words, hash);
    if (at < 0) {
      const isHalfFull = 4 * this.#sizes[segment]! >= words.length;
      if (isHalfFull && 2 * words.byteLength * segmentCount <= this.bytesMax) words = this.#grow(segment);
      at = replaceableIn(words, hash, ticks);
      if (words[at + 1] === 0) this.#sizes[segment]!++;
    }
    words[at] = (hash << 8) | frequency;
    words[at + 1] = ticks;
  }

  delete(hash: number): void {
    this.#setQueued();
    const words = this.#segments[hash >>> 24];
    const at = words === undefined ? -1 : indexOf(words, hash);
    if (at < 0) return;
    words![at + 1] = 0;
    this.#sizes[hash >>> 24]!--;
  }

  #grow(segment: number): Int32Array {
    const old = this.#segments[segment] ?? new Int32Array(0);
    const words = new Int32Array(Math.max(bucketWords, 2 * old.length));
    for (let from = 0; from < old.length; from += 2) {
      if (old[from + 1] === 0) continue;
      const at = replaceableIn(words, old[from]! >>> 8, 0);
      words[at] = old[from]!;
      words[at + 1] = old[from + 1]!;
    }
    this.#segments[segment] = words;
    return words;
  }
}

export function ticksOf(ms: number): number {
  return (ms / ACCESS_TICK_MS) | 0 || 1;
}

/** Returns the milliseconds from a time in ticks until `now`. */
export function ageOf(ticks: number, now: number): number {
  return Math.max(0, (ticksOf(now) - ticks) | 0) * ACCESS_TICK_MS;
}

function bucketOf(words: Int32Array, hash: number): number {
  return ((hash & 0xff_ffff) * bucketWords) & (words.length - 1);
}

function indexOf(words: Int32Array, hash: number): number {
  const first = bucketOf(words, hash);
  const tag = hash & 0xff_ffff;
  for (let at = first; at < first + bucketWords; at += 2)
    if (words[at]! >>> 8 === tag && words[at + 1] !== 0) return at;
  return -1;
}

/** Returns a free entry of the hash's bucket, or else the oldest. */
function replaceableIn(words: Int32Array, hash: number, ticks: number): number {
  const first = bucketOf(words, hash);
  let oldest = first;
  for (let at = first; at < first + bucketWords; at += 2) {
    if (words[at + 1] === 0) return at;
    if (((ticks - words[at + 1]!) | 0) > ((ticks - words[oldest + 1]!) | 0)) oldest = at;
  }
  return oldest;
}
