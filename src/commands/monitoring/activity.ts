/**
 * What clients do at this node now: which keys they ask for most, and how long each command takes.
 *
 * This is counted only while somebody looks (`Statistics.watch`), and never at more than about two thousand keys a
 * second: of a faster stream a random part is taken. The keys are counted by the algorithm of Misra and Gries, whose
 * table stays small and surely has each key that is more than one in `keysMax` of all.
 */

import type { ByteString } from '../../base/bytes.ts';
import { Histogram } from '../../base/histogram.ts';
import { Prng } from '../../base/prng.ts';

/** Keys counted a second, about. */
const notedPerSecond = 2000;
const keysMax = 128;
const keysShown = 10;
/** What is shown of latency is that of the last whole window, milliseconds. */
const latencyWindowMs = 1500;
/** Of keys two windows are kept, so that rates are those of this long to twice as long, milliseconds. */
const keysWindowMs = 10_000;

/** How long the calls of a command took lately, milliseconds. */
export interface CommandLatency {
  readonly p50Ms: number;
  readonly p99Ms: number;
}

/** A key that is asked for often, and how often a second. */
export interface HotKey {
  /** With the prefix of its database. */
  readonly key: ByteString;
  readonly reads: number;
  readonly writes: number;
}

/** Counts by key, in a table of `keysMax` entries: at most one in `keysMax` of what was noted is missing from a count. */
class KeyCounts {
  readonly counts: Map<ByteString, number> = new Map<ByteString, number>();

  note(key: ByteString): void {
    const { counts } = this;
    const count = counts.get(key);
    if (count !== undefined || counts.size < keysMax) {
      counts.set(key, (count ?? 0) + 1);
      return;
    }
    for (const [other, least] of counts) {
      if (least === 1) counts.delete(other);
      else counts.set(other, least - 1);
    }
  }
}

/** What was asked for in a time. */
class KeysWindow {
  readonly reads: KeyCounts = new KeyCounts();
  readonly writes: KeyCounts = new KeyCounts();
  readonly beganAt: number;
  /** Keys that were asked for, and of these, those that were counted. */
  seen = 0;
  noted = 0;

  constructor(beganAt: number) {
    this.beganAt = beganAt;
  }
}

export class Activity {
  /** By command number; none for what was not called. */
  #latency: (Histogram | undefined)[] = [];
  #latencySince: number;
  #shown: ReadonlyMap<number, CommandLatency> = new Map();
  #now: KeysWindow;
  #before: KeysWindow;
  readonly #random = new Prng(1);
  /** One key in so many is counted, on average. */
  #gap = 1;
  #skip = 1;

  /** @param now monotonic, milliseconds */
  constructor(now: number) {
    this.#latencySince = now;
    this.#now = new KeysWindow(now);
    this.#before = this.#now;
  }

  /** There is so little to do that every call can be timed. */
  get timesAll(): boolean {
    return this.#gap === 1;
  }

  noteTime(index: number, milliseconds: number): void {
    let histogram = this.#latency[index];
    if (histogram === undefined) {
      histogram = new Histogram();
      this.#latency[index] = histogram;
    }
    histogram.record(milliseconds * 1000);
  }

  /** A key was asked for. */
  noteKey(key: ByteString, isWrite: boolean): void {
    const window = this.#now;
    window.seen++;
    if (--this.#skip > 0) return;
    this.#skip = this.#gap === 1 ? 1 : 1 + this.#random.below(2 * this.#gap - 1);
    window.noted++;
    (isWrite ? window.writes : window.reads).note(key);
  }

  /**
   * Ends the windows that are over. To be called before what is shown is read.
   * @param now monotonic, milliseconds
   * @param commandsPerSecond as it was lately
   */
  look(now: number, commandsPerSecond: number): void {
    this.#gap = Math.max(1, Math.ceil(commandsPerSecond / notedPerSecond));
    if (now - this.#latencySince >= latencyWindowMs) {
      const latencies = this.#latency.flatMap((each, index) =>
        each === undefined ? [] : [[index, latencyOf(each)] as const],
      );
      this.#shown = new Map(latencies);
      this.#latency = [];
      this.#latencySince = now;
    }
    if (now - this.#now.beganAt >= keysWindowMs) {
      this.#before = this.#now;
      this.#now = new KeysWindow(now);
    }
  }

  /** Of the last whole window; undefined for a command that was not called in it. */
  latencyOf(index: number): CommandLatency | undefined {
    return this.#shown.get(index);
  }

  /** The hottest first. @param now monotonic, milliseconds */
  hotKeys(now: number): readonly HotKey[] {
    const windows = [...new Set([this.#before, this.#now])];
    const sum = (of: (window: KeysWindow) => number): number =>
      windows.reduce((all, window) => all + of(window), 0);
    const seconds = Math.max(1, (now - this.#before.beganAt) / 1000);
    const perCount =
      sum(({ seen }) => seen) /
      Math.max(
        1,
        sum(({ noted }) => noted),
      ) /
      seconds;
    const keys = new Set(
      windows.flatMap(({ reads, writes }) => [...reads.counts.keys(), ...writes.counts.keys()]),
    );
    return [...keys]
      .map((key) => ({
        key,
        reads: sum(({ reads }) => reads.counts.get(key) ?? 0) * perCount,
        writes: sum(({ writes }) => writes.counts.get(key) ?? 0) * perCount,
      }))
      .sort((a, b) => b.reads + b.writes - a.reads - a.writes)
      .slice(0, keysShown);
  }
}

function latencyOf(histogram: Histogram): CommandLatency {
  return { p50Ms: histogram.percentile(0.5) / 1000, p99Ms: histogram.percentile(0.99) / 1000 };
}
