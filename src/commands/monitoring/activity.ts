/**
 * Live client activity on this node: the hottest keys, and the recent latency of each command.
 *
 * Activity is tracked only while it is being observed (`Statistics.watch`). At most about 2,000 keys per
 * second are counted; a faster stream is sampled randomly. Keys are counted with the Misra–Gries
 * heavy-hitters algorithm, whose bounded table is guaranteed to contain every key with more than 1/`keysMax`
 * of the accesses.
 */

import type { ByteString } from '../../base/bytes.ts';
import { Histogram } from '../../base/histogram.ts';
import { Prng } from '../../base/prng.ts';

/** Approximate number of keys sampled per second. */
const samplesPerSecond = 2000;
const keysMax = 128;
const hotKeysMax = 10;
/** Latency is reported for the last complete window of this length. */
const latencyWindowMs = 1500;
/** Two windows of key counts are kept, so rates cover one to two times this duration. */
const keysWindowMs = 10_000;

/** The recent latency of a command. */
export interface CommandLatency {
  readonly p50Ms: number;
  readonly p99Ms: number;
}

/** A frequently accessed key, with its reads and writes per second. */
export interface HotKey {
  /** Includes the database prefix. */
  readonly key: ByteString;
  readonly reads: number;
  readonly writes: number;
}

/** A Misra–Gries summary with `keysMax` entries. A count is too low by at most 1/`keysMax` of all samples. */
class KeyCounts {
  readonly counts: Map<ByteString, number> = new Map<ByteString, number>();

  record(key: ByteString): void {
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

/** The key accesses in one time window. */
class KeysWindow {
  readonly reads: KeyCounts = new KeyCounts();
  readonly writes: KeyCounts = new KeyCounts();
  readonly startedAt: number;
  /** The number of key accesses, and how many of them were sampled. */
  seen = 0;
  sampled = 0;

  constructor(startedAt: number) {
    this.startedAt = startedAt;
  }
}

export class Activity {
  /** Indexed by command; undefined for commands that were not called. */
  #latency: (Histogram | undefined)[] = [];
  #latencySince: number;
  #lastLatencies: ReadonlyMap<number, CommandLatency> = new Map();
  #current: KeysWindow;
  #previous: KeysWindow;
  readonly #random = new Prng(1);
  /** The mean sampling interval: one access in this many is counted. */
  #sampleInterval = 1;
  #skip = 1;

  /** @param now monotonic time in milliseconds */
  constructor(now: number) {
    this.#latencySince = now;
    this.#current = new KeysWindow(now);
    this.#previous = this.#current;
  }

  /** True if the load is low enough to time every call. */
  get timesAll(): boolean {
    return this.#sampleInterval === 1;
  }

  recordLatency(index: number, milliseconds: number): void {
    let histogram = this.#latency[index];
    if (histogram === undefined) {
      histogram = new Histogram();
      this.#latency[index] = histogram;
    }
    histogram.record(milliseconds * 1000);
  }

  /** Records an access to a key. */
  recordKey(key: ByteString, isWrite: boolean): void {
    const window = this.#current;
    window.seen++;
    if (--this.#skip > 0) return;
    this.#skip = this.#sampleInterval === 1 ? 1 : 1 + this.#random.below(2 * this.#sampleInterval - 1);
    window.sampled++;
    (isWrite ? window.writes : window.reads).record(key);
  }

  /**
   * Rotates expired windows and adjusts the sampling rate. Call it before reading results.
   * @param now monotonic time in milliseconds
   * @param commandsPerSecond the recent command rate
   */
  refresh(now: number, commandsPerSecond: number): void {
    this.#sampleInterval = Math.max(1, Math.ceil(commandsPerSecond / samplesPerSecond));
    if (now - this.#latencySince >= latencyWindowMs) {
      const latencies = this.#latency.flatMap((each, index) =>
        each === undefined ? [] : [[index, latencyOf(each)] as const],
      );
      this.#lastLatencies = new Map(latencies);
      this.#latency = [];
      this.#latencySince = now;
    }
    if (now - this.#current.startedAt >= keysWindowMs) {
      this.#previous = this.#current;
      this.#current = new KeysWindow(now);
    }
  }

  /** Returns a command's latency in the last complete window, or undefined if it was not called then. */
  latencyOf(index: number): CommandLatency | undefined {
    return this.#lastLatencies.get(index);
  }

  /** Returns the hottest keys, hottest first. @param now monotonic time in milliseconds */
  hotKeys(now: number): readonly HotKey[] {
    const windows = [...new Set([this.#previous, this.#current])];
    const sum = (of: (window: KeysWindow) => number): number =>
      windows.reduce((all, window) => all + of(window), 0);
    const seconds = Math.max(1, (now - this.#previous.startedAt) / 1000);
    const perCount =
      sum(({ seen }) => seen) /
      Math.max(
        1,
        sum(({ sampled }) => sampled),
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
      .slice(0, hotKeysMax);
  }
}

function latencyOf(histogram: Histogram): CommandLatency {
  return { p50Ms: histogram.percentile(0.5) / 1000, p99Ms: histogram.percentile(0.99) / 1000 };
}
