/**
 * Counts keys for DBSIZE and INFO.
 *
 * The disk engine maintains a key count. Nodes with the memory engine, and nodes of release 0.1.0, scan all
 * their rows, which takes seconds for hundreds of thousands of keys and delays other requests. Monitors send
 * INFO every few seconds, and some clients on every connect.
 *
 * A small key space is therefore counted exactly on every request. A large one is counted in chunks with long
 * pauses while INFO reports the previous result, and DBSIZE caches its result for a while.
 */

import type { CodedError } from '../../base/errors.ts';
import { type CountDone, REQUEST_DEFAULTS, type RequestOptions } from '../../node/api/api.ts';
import { SLOT_COUNT } from '../../ring/slots.ts';
import { type KeyFigures, type KeySources, sampleKeys } from './key-sample.ts';

/** INFO counts up to this many keys without pausing. */
const keysAtOnce = 10_000;
const slotsFirst = 64;
/** Approximate number of keys per chunk. */
const keysEach = 2000;
/** After a chunk, pause for this multiple of its duration, which limits counting to 5% of the time. */
const pauseFactor = 19;
/** How long INFO waits for a count from an unresponsive node. */
const patienceMs = 250;
/** Above this many keys, DBSIZE caches its result for `cacheFactor` times the duration of the count. */
const keysKept = 100_000;
const keptFactor = 10;
/**
 * With that many keys, sampling takes longer than counting. A sample is valid for a minute, and is refreshed
 * in the background once it is `sampleRefreshMs` old.
 */
const sampleGoodMs = 60_000;
const sampleRenewedMs = 5000;

/** Receives undefined if no count is available yet. */
type Told = (figures: KeyFigures | undefined) => void;

export class KeyCount {
  /** The last result counted for INFO. */
  #figures: KeyFigures | undefined;
  /** The state of the count for INFO. Requests do not wait for a `long` count. */
  #state: 'idle' | 'quick' | 'long' = 'idle';
  /**
   * Requests waiting for the quick count in progress, and later requests, whose preceding writes that count
   * may have missed.
   */
  #waiting: Told[] = [];
  #late: Told[] = [];
  #counts = 0;
  /** The cached DBSIZE result and its expiry, in monotonic milliseconds. */
  #kept: { readonly keys: number; readonly until: number } | undefined;
  #isRenewed = false;
  /** The last sample of a large key space, and when it or its refresh started. */
  #sample: { readonly figures: KeyFigures; at: number } | undefined;
  #flushes = 0;

  /** Counts the keys. For a large key space the result may be a recently cached one. */
  count({ node }: KeySources, options: RequestOptions, done: CountDone): void {
    const from = node.monotonic();
    if (this.#kept !== undefined && (this.#isRenewed || from < this.#kept.until)) {
      done(undefined, this.#kept.keys);
      return;
    }
    this.#isRenewed = this.#kept !== undefined;
    const flushes = this.#flushes;
    node.count(0, SLOT_COUNT, options, (error, keys) => {
      const now = node.monotonic();
      const isKept = error === undefined && keys > keysKept && flushes === this.#flushes;
      this.#kept = isKept ? { keys, until: now + (now - from) * keptFactor } : undefined;
      this.#isRenewed = false;
      done(error, keys);
    });
  }

  /** Counts the keys as `count` does, and samples their expiry times. */
  figures(
    sources: KeySources,
    options: RequestOptions,
    done: (figures: KeyFigures | CodedError) => void,
  ): void {
    this.count(sources, options, (error, keys) => {
      const sample = this.#sample;
      const now = sources.node.monotonic();
      if (error !== undefined) done(error);
      else if (keys <= keysKept) sampleKeys(sources, keys, done);
      else if (sample === undefined || now - sample.at >= sampleGoodMs) this.#takeSample(sources, keys, done);
      else {
        const { figures } = sample;
        done({ ...figures, keys, expires: Math.round((figures.expires * keys) / figures.keys) });
        if (now - sample.at < sampleRenewedMs) return;
        sample.at = now;
        this.#takeSample(sources, keys, () => {});
      }
    });
  }

  #takeSample(sources: KeySources, keys: number, done: (figures: KeyFigures) => void): void {
    const [at, flushes] = [sources.node.monotonic(), this.#flushes];
    sampleKeys(sources, keys, (figures) => {
      if (flushes === this.#flushes) this.#sample = { figures, at };
      done(figures);
    });
  }

  /**
   * Reports the best result that is available immediately or after a short wait, without delaying other
   * requests.
   */
  estimate(sources: KeySources, told: Told): void {
    const isLong = this.#state === 'long' || (this.#figures?.keys ?? 0) > keysAtOnce;
    if (isLong) told(this.#figures);
    else if (this.#state === 'idle') this.#waiting.push(told);
    else this.#late.push(told);
    if (this.#state === 'idle') this.#begin(sources);
  }

  /** Resets the cached results after all keys were flushed. */
  flushed(): void {
    this.#flushes++;
    this.#figures = { keys: 0, expires: 0, averageTtlMs: 0 };
    this.#kept = undefined;
    this.#sample = undefined;
  }

  #begin(sources: KeySources): void {
    const { node, facts } = sources;
    const count = ++this.#counts;
    const deadline = node.monotonic() + patienceMs;
    this.#state = 'quick';
    this.#countFrom(sources, 0, 0, this.#flushes);
    const isOver = (): boolean => this.#state !== 'quick' || this.#counts !== count;
    if (isOver()) return;
    facts.poll(() => {
      if (isOver()) return true;
      if (node.monotonic() < deadline) return false;
      this.#state = 'long';
      this.#tellAll();
      return true;
    });
  }

  /** Continues the chunked count at `slot`, with `before` keys counted so far. */
  #countFrom(sources: KeySources, slot: number, before: number, flushes: number): void {
    const { node, facts } = sources;
    const from = node.monotonic();
    const slots = Math.max(1, Math.floor((keysEach * slot) / Math.max(1, before)));
    const end = Math.min(SLOT_COUNT, slot === 0 ? slotsFirst : slot + Math.min(slots, slot * 8));
    node.count(slot, end, REQUEST_DEFAULTS, (error, found) => {
      const keys = before + found;
      if (error !== undefined) this.#end(sources, this.#figures);
      else if (end === SLOT_COUNT) {
        sampleKeys(sources, keys, (figures) =>
          this.#end(sources, flushes === this.#flushes ? figures : undefined),
        );
      } else if (keys <= keysAtOnce) this.#countFrom(sources, end, keys, flushes);
      else {
        this.#goOnForLong(sources, Math.round((keys * SLOT_COUNT) / end));
        const now = node.monotonic();
        const until = now + (now - from) * pauseFactor;
        facts.poll(() => {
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
  #goOnForLong(sources: KeySources, promised: number): void {
    if (this.#state === 'long') return;
    this.#state = 'long';
    const known = this.#figures;
    sampleKeys(sources, promised, (figures) => {
      // Skip the update if a flush happened in between.
      if (this.#figures === known && (known?.keys ?? 0) <= keysAtOnce) this.#figures = figures;
      this.#tellAll();
    });
  }

  #end(sources: KeySources, figures: KeyFigures | undefined): void {
    this.#figures = figures;
    this.#state = 'idle';
    const late = this.#late;
    this.#late = [];
    this.#tellAll();
    if (late.length === 0) return;
    // Run one count for all of them, because after a failure every client reconnects and sends INFO.
    this.estimate(sources, (found) => {
      for (const told of late) told(found);
    });
  }

  /** Completes all waiting requests with the last result. */
  #tellAll(): void {
    const all = [...this.#waiting, ...this.#late];
    this.#waiting = [];
    this.#late = [];
    for (const told of all) told(this.#figures);
  }
}
