/**
 * How many keys there are, for DBSIZE and INFO.
 *
 * The disk engine keeps that number. Nodes with the memory engine, and those of the first release, walk over all their
 * rows, which takes seconds where there are hundreds of thousands, and holds up whatever else is asked. Monitors ask INFO every few seconds, and some
 * clients at each connect. So few keys are counted whenever somebody asks, and the answer is exact. Many are
 * counted a piece at a time with long pauses, while INFO tells what was counted last; and what DBSIZE counted
 * is good for a while.
 */

import type { CodedError } from '../../base/errors.ts';
import { type CountDone, REQUEST_DEFAULTS, type RequestOptions } from '../../node/api/api.ts';
import { SLOT_COUNT } from '../../ring/slots.ts';
import { type KeyFigures, type KeySources, sampleKeys } from './key-sample.ts';

/** Up to so many keys INFO has counted at once. */
const keysAtOnce = 10_000;
const slotsFirst = 64;
/** About so many keys are a piece. */
const keysEach = 2000;
/** A pause is so many times as long as the piece before it took: counting takes a twentieth of the time. */
const pauseFactor = 19;
/** INFO waits no longer for a count that somebody does not answer, milliseconds. */
const patienceMs = 250;
/** Of more keys than this, what DBSIZE counted is good for so many times as long as it took. */
const keysKept = 100_000;
const keptFactor = 10;
/** Of so many, a sample takes longer than to count them: it is good for a minute, and the next one is taken before, milliseconds. */
const sampleGoodMs = 60_000;
const sampleRenewedMs = 5000;

/** Undefined as long as nothing is known. */
type Told = (figures: KeyFigures | undefined) => void;

export class KeyCount {
  /** What was counted last for INFO. */
  #figures: KeyFigures | undefined;
  /** Of the count for INFO; nobody waits for a long one. */
  #state: 'idle' | 'quick' | 'long' = 'idle';
  /** Who waits for the quick count under way; and who came later, whose writes it may have missed. */
  #waiting: Told[] = [];
  #late: Told[] = [];
  #counts = 0;
  /** What DBSIZE counted, and until when it is good, monotonic milliseconds. */
  #kept: { readonly keys: number; readonly until: number } | undefined;
  #isRenewed = false;
  /** The last sample of very many keys, and when it was begun, or the next one. */
  #sample: { readonly figures: KeyFigures; at: number } | undefined;
  #flushes = 0;

  /** The keys there are when it is called, or shortly before that if they are very many. */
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

  /** The same, and how many of them expire. */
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

  /** Tells at once, or after a moment, what can be known without holding up others. */
  estimate(sources: KeySources, told: Told): void {
    const isLong = this.#state === 'long' || (this.#figures?.keys ?? 0) > keysAtOnce;
    if (isLong) told(this.#figures);
    else if (this.#state === 'idle') this.#waiting.push(told);
    else this.#late.push(told);
    if (this.#state === 'idle') this.#begin(sources);
  }

  /** All keys are gone. */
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

  /** Counts on, in pieces, from a slot before which there are so many keys. */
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

  /** Nobody is to wait for it: where nothing is known yet, INFO tells what the slots counted so far promise. */
  #goOnForLong(sources: KeySources, promised: number): void {
    if (this.#state === 'long') return;
    this.#state = 'long';
    const known = this.#figures;
    sampleKeys(sources, promised, (figures) => {
      // Not where a flush came between.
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
    // One count for all of them: after a failure every client connects again and asks.
    this.estimate(sources, (found) => {
      for (const told of late) told(found);
    });
  }

  /** Nobody waits any longer. */
  #tellAll(): void {
    const all = [...this.#waiting, ...this.#late];
    this.#waiting = [];
    this.#late = [];
    for (const told of all) told(this.#figures);
  }
}
