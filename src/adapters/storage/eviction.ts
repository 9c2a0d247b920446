/**
 * Eviction for the memory engine: approximate LRU and LFU, as in Redis.
 *
 * Exact LRU would update a list on every read. Instead, a few rows are sampled at random, the best candidates
 * are kept in a small pool across samples, and the best of the pool is evicted. With 5 samples and a pool of
 * 16, this is close to exact LRU (Redis, `evict.c`, since 3.0).
 *
 * LFU keeps a one-byte logarithmic counter per row. A hit increments it with probability 1 / ((counter - 5) ×
 * 10 + 1), and it decays by one per minute. A new row starts at 5, so that it is not evicted at once.
 */

import type { Random } from '../../ports/random.ts';
import { ROW_EVICTION_INDEX, ROW_LAST_ACCESS, ROW_WORDS, type RowTable } from './row-table.ts';

export type EvictionPolicy = 'none' | 'lru' | 'lfu';

/**
 * The resolution of access times, in milliseconds. Ticks are 32-bit and wrap after 2.7 years, longer than a
 * row stays in a cache.
 */
export const tickMs = 20;
const minuteTicks = 60_000 / tickMs;
const sampleCount = 5;
const poolSize = 16;
const counterInitial = 5;
const counterMax = 255;
const logFactor = 10;
const u32 = 0x1_0000_0000;

/**
 * Tracks row accesses and picks rows to evict. Adding, removing and sampling are O(1). Rows are numbers in
 * the `RowTable`, and `now` is in ticks.
 */
export class Evictor {
  readonly #table: RowTable;
  readonly #policy: EvictionPolicy;
  readonly #random: Random;
  readonly #rows: number[] = [];
  /** Eviction candidates, best last; `#scores` is parallel to it. */
  readonly #pool: number[] = [];
  readonly #scores: number[] = [];

  constructor(table: RowTable, policy: EvictionPolicy, random: Random) {
    this.#table = table;
    this.#policy = policy;
    this.#random = random;
  }

  /** Starts tracking a new row. */
  add(row: number, now: number, isEvictable: boolean): void {
    const words = this.#table.words;
    words[row * ROW_WORDS + ROW_LAST_ACCESS] = now;
    words[row * ROW_WORDS + ROW_EVICTION_INDEX] = isEvictable ? this.#rows.length : -1;
    if (isEvictable) this.#rows.push(row);
    if (this.#policy === 'lfu') this.#table.counters[row] = counterInitial;
  }

  /** Stops tracking a row. The last row of the list takes its position. */
  remove(row: number): void {
    const words = this.#table.words;
    const position = words[row * ROW_WORDS + ROW_EVICTION_INDEX]!;
    if (position === -1) return;
    const last = this.#rows.pop()!;
    if (last !== row) {
      this.#rows[position] = last;
      words[last * ROW_WORDS + ROW_EVICTION_INDEX] = position;
    }
    // Remove it from the pool too, because its number will be reused.
    const candidate = this.#pool.indexOf(row);
    if (candidate === -1) return;
    this.#pool.splice(candidate, 1);
    this.#scores.splice(candidate, 1);
  }

  /** Records an access. Under LFU, applies the decay and then the probabilistic increment. */
  touch(row: number, now: number): void {
    if (this.#policy === 'lfu') this.#incrementCounter(row, now);
    this.#table.words[row * ROW_WORDS + ROW_LAST_ACCESS] = now;
  }

  /** Returns the ticks since the last access. */
  idle(row: number, now: number): number {
    return (now - this.#table.words[row * ROW_WORDS + ROW_LAST_ACCESS]!) >>> 0;
  }

  /** Returns the LFU counter, decayed by one for each minute boundary since the last access. */
  counterDecayed(row: number, now: number): number {
    const usedAt = this.#table.words[row * ROW_WORDS + ROW_LAST_ACCESS]! >>> 0;
    const minutes = Math.floor(((usedAt % minuteTicks) + this.idle(row, now)) / minuteTicks);
    return Math.max(this.#table.counters[row]! - minutes, 0);
  }

  #incrementCounter(row: number, now: number): void {
    const counter = this.counterDecayed(row, now);
    const above = counter > counterInitial ? counter - counterInitial : 0;
    const rises = counter < counterMax && this.#random.u32() * (above * logFactor + 1) < u32;
    this.#table.counters[row] = rises ? counter + 1 : counter;
  }

  /** Returns the row's eviction score; the highest is evicted first. */
  #score(row: number, now: number): number {
    return this.#policy === 'lfu' ? counterMax - this.counterDecayed(row, now) : this.idle(row, now);
  }

  /** Returns the row to evict, or 0 if there is none. */
  choose(now: number): number {
    const rows = this.#rows;
    if (rows.length === 0) return 0;
    for (;;) {
      for (let i = 0; i < sampleCount; i++) {
        const row = rows[Math.floor((this.#random.u32() / u32) * rows.length)]!;
        this.#offer(row, this.#score(row, now));
      }
      while (this.#pool.length > 0) {
        const row = this.#pool.pop()!;
        const score = this.#scores.pop()!;
        // Skip a candidate that was accessed after it was sampled.
        if (this.#score(row, now) >= score) return row;
      }
    }
  }

  #offer(row: number, score: number): void {
    const pool = this.#pool;
    const scores = this.#scores;
    if (pool.length === poolSize && score <= scores[0]!) return;
    if (pool.includes(row)) return;
    if (pool.length === poolSize) {
      pool.shift();
      scores.shift();
    }
    let at = pool.length;
    while (at > 0 && scores[at - 1]! > score) at--;
    pool.splice(at, 0, row);
    scores.splice(at, 0, score);
  }

  clear(): void {
    this.#rows.length = 0;
    this.#pool.length = 0;
    this.#scores.length = 0;
  }
}
