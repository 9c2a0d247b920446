/**
 * Counts keys for DBSIZE and INFO.
 *
 * The disk engine maintains a key count. Nodes with the memory engine scan all
 * their rows, which takes seconds for hundreds of thousands of keys and delays other requests. Monitors send
 * INFO every few seconds, and some clients on every connect.
 *
 * A small key space is therefore counted exactly on every request. A large one is counted in chunks with long
 * pauses while INFO reports the previous result, and `INFO keyspace` caches its result for a while.
 * DBSIZE always counts, because its client may just have written.
 */

import type { CodedError } from '../../base/errors.ts';
import type { CountDone, RequestOptions } from '../../node/api/api.ts';
import { SLOT_COUNT } from '../../ring/slots.ts';
import { type KeySources, type KeyStats, sampleKeys, statisticsOptions } from './key-sample.ts';

/** INFO counts up to this many keys without pausing. */
const quickKeysMax = 10_000;
const firstChunkSlots = 64;
/** Approximate number of keys per chunk. */
const keysPerChunk = 2000;
/** After a chunk, pause for this multiple of its duration, which limits counting to 5% of the time. */
const pauseFactor = 19;
/** How long INFO waits for a count from an unresponsive node. */
const countTimeoutMs = 250;
/** Above this many keys, `INFO keyspace` caches its result for `cacheFactor` times the duration of the count. */
const cacheKeysMin = 100_000;
const cacheFactor = 10;
/**
 * With that many keys, sampling takes longer than counting. A sample is valid for a minute, and is refreshed
 * in the background once it is `sampleRefreshMs` old.
 */
const sampleValidMs = 60_000;
const sampleRefreshMs = 5000;
/** A sample of few keys is reused likewise if it took longer than this, as among the tombstones of a queue. */
const slowSampleMs = 25;

/** Receives undefined if no count is available yet. */
type StatsCallback = (stats: KeyStats | undefined) => void;

export class KeyCount {
  /** The last result counted for INFO. */
  #stats: KeyStats | undefined;
  /** The state of the count for INFO. Requests do not wait for a `long` count. */
  #state: 'idle' | 'quick' | 'long' = 'idle';
  /**
   * Requests waiting for the quick count in progress, and later requests, whose preceding writes that count
   * may have missed.
   */
  #waiting: StatsCallback[] = [];
  #queued: StatsCallback[] = [];
  #counts = 0;
  /** The cached count and its expiry, in monotonic milliseconds. */
  #cached: { readonly keys: number; readonly until: number } | undefined;
  #isRefreshing = false;
  /** The last sample, and when it or its refresh started. */
  #sample: { readonly stats: KeyStats; readonly isSlow: boolean; at: number } | undefined;
  #flushes = 0;

  count({ node }: KeySources, options: RequestOptions, done: CountDone): void {
    node.count(0, SLOT_COUNT, options, done);
  }

  /** Like `count`, but for a large key space the result may be a recently cached one. */
  #recentCount({ node }: KeySources, options: RequestOptions, done: CountDone): void {
    const from = node.monotonic();
    if (this.#cached !== undefined && (this.#isRefreshing || from < this.#cached.until)) {
      done(undefined, this.#cached.keys);
      return;
    }
    this.#isRefreshing = this.#cached !== undefined;
    const flushes = this.#flushes;
    node.count(0, SLOT_COUNT, options, (error, keys) => {
      const now = node.monotonic();
      const isCached = error === undefined && keys > cacheKeysMin && flushes === this.#flushes;
      this.#cached = isCached ? { keys, until: now + (now - from) * cacheFactor } : undefined;
      this.#isRefreshing = false;
      done(error, keys);
    });
  }

  /** Counts the keys as `#recentCount` does, and samples their expiry times. */
  stats(sources: KeySources, options: RequestOptions, done: (stats: KeyStats | CodedError) => void): void {
    this.#recentCount(sources, options, (error, keys) => {
      if (error !== undefined) done(error);
      else if (keys <= cacheKeysMin) sampleKeys(sources, keys, done);
      else this.#reuseSample(sources, keys, done);
    });
  }

  /** Scales the last sample to `keys`, unless it is too old. */
  #reuseSample(sources: KeySources, keys: number, done: (stats: KeyStats) => void): void {
    const sample = this.#sample;
    const now = sources.node.monotonic();
    if (sample === undefined || now - sample.at >= sampleValidMs) {
      this.#takeSample(sources, keys, done);
      return;
    }
    const { stats } = sample;
    const expires = stats.expires === undefined ? undefined : Math.round((stats.expires * keys) / stats.keys);
    done({ ...stats, keys, expires });
    if (now - sample.at < sampleRefreshMs) return;
    sample.at = now;
    this.#takeSample(sources, keys, () => {});
  }

  #takeSample(sources: KeySources, keys: number, done: (stats: KeyStats) => void): void {
    const at = sources.node.monotonic();
    const flushes = this.#flushes;
    sampleKeys(sources, keys, (stats) => {
      const isSlow = sources.node.monotonic() - at > slowSampleMs;
      if (flushes === this.#flushes && keys > 0) this.#sample = { stats, at, isSlow };
      done(stats);
    });
  }

  /**
   * Reports the best result that is available immediately or after a short wait, without delaying other
   * requests.
   */
  estimate(sources: KeySources, callback: StatsCallback): void {
    const isLong = this.#state === 'long' || (this.#stats?.keys ?? 0) > quickKeysMax;
    if (isLong) callback(this.#stats);
    else if (this.#state === 'idle') this.#waiting.push(callback);
    else this.#queued.push(callback);
    if (this.#state === 'idle') this.#begin(sources);
  }

  /** Resets the cached results after all keys were flushed. */
  flushed(): void {
    this.#flushes++;
    this.#stats = { keys: 0, expires: 0, averageTtlMs: 0 };
    this.#cached = undefined;
    this.#sample = undefined;
  }

  #begin(sources: KeySources): void {
    const { node, server } = sources;
    const count = ++this.#counts;
    const deadline = node.monotonic() + countTimeoutMs;
    this.#state = 'quick';
    this.#countFrom(sources, 0, 0, this.#flushes);
    const isOver = (): boolean => this.#state !== 'quick' || this.#counts !== count;
    if (isOver()) return;
    server.poll(() => {
      if (isOver()) return true;
      if (node.monotonic() < deadline) return false;
      this.#state = 'long';
      this.#notifyAll();
      return true;
    });
  }

  /** Continues the chunked count at `slot`, with `before` keys counted so far. */
  #countFrom(sources: KeySources, slot: number, before: number, flushes: number): void {
    const { node, server } = sources;
    const from = node.monotonic();
    const slots = Math.max(1, Math.floor((keysPerChunk * slot) / Math.max(1, before)));
    // Clients wait for INFO when they connect. If the first chunk is nearly empty, the rest is one more.
    const end = Math.min(SLOT_COUNT, slot === 0 ? firstChunkSlots : slot + slots);
    node.count(slot, end, statisticsOptions(node), (error, found) => {
      const keys = before + found;
      if (error !== undefined) this.#end(sources, this.#stats);
      else if (end === SLOT_COUNT) {
        const sampled = (stats: KeyStats): void =>
          this.#end(sources, flushes === this.#flushes ? stats : undefined);
        if (this.#sample?.isSlow) this.#reuseSample(sources, keys, sampled);
        else this.#takeSample(sources, keys, sampled);
      } else if (keys <= quickKeysMax) this.#countFrom(sources, end, keys, flushes);
      else {
        this.#continueInBackground(sources, Math.round((keys * SLOT_COUNT) / end));
        const now = node.monotonic();
        const until = now + (now - from) * pauseFactor;
        server.poll(() => {
          if (node.monotonic() < until) return false;
          this.#countFrom(sources, end, keys, flushes);
          return true;
        });
      }
    });
  }

  /**
   * Moves the count to the background. If no usable result exists yet, INFO extrapolates from the slots
   * counted so far.
   */
  #continueInBackground(sources: KeySources, extrapolated: number): void {
    if (this.#state === 'long') return;
    this.#state = 'long';
    const known = this.#stats;
    sampleKeys(sources, extrapolated, (stats) => {
      // Skip the update if a flush happened in between.
      if (this.#stats === known && (known?.keys ?? 0) <= quickKeysMax) this.#stats = stats;
      this.#notifyAll();
    });
  }

  #end(sources: KeySources, stats: KeyStats | undefined): void {
    this.#stats = stats;
    this.#state = 'idle';
    const queued = this.#queued;
    this.#queued = [];
    this.#notifyAll();
    if (queued.length === 0) return;
    // Run one count for all of them, because after a failure every client reconnects and sends INFO.
    this.estimate(sources, (found) => {
      for (const callback of queued) callback(found);
    });
  }

  /** Completes all waiting requests with the last result. */
  #notifyAll(): void {
    const all = [...this.#waiting, ...this.#queued];
    this.#waiting = [];
    this.#queued = [];
    for (const callback of all) callback(this.#stats);
  }
}
