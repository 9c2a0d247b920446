/**
 * Live client activity on this node: the hottest keys, and the recent latency of each command.
 *
 * Activity is tracked only while it is being observed (`Statistics.watch`). Key accesses are sampled (`access-sample.ts`).
 */

import type { ByteString } from '../../base/bytes.ts';
import { Histogram } from '../../base/histogram.ts';
import { Prng } from '../../base/prng.ts';
import { AccessSample } from './access-sample.ts';

/** Up to this rate of commands, every call is timed. */
const timedPerSecondMax = 2000;
const hotKeysMax = 10;
/** Latency is reported for the last complete window of this length. */
const latencyWindowMs = 1500;
/** Two windows of key accesses are kept, so rates cover one to two times this duration. */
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

export class Activity {
  /** Indexed by command; undefined for commands that were not called. */
  #latency: (Histogram | undefined)[] = [];
  #latencySince: number;
  #lastLatencies: ReadonlyMap<number, CommandLatency> = new Map();
  #current: AccessSample;
  #previous: AccessSample;
  /** The samples of `openSample`. */
  #opened: readonly AccessSample[] = [];
  readonly #random = new Prng(1);
  /** True if the load is low enough to time every call. */
  timesAll = true;

  /** @param now monotonic time in milliseconds */
  constructor(now: number) {
    this.#latencySince = now;
    this.#current = new AccessSample(now, this.#random);
    this.#previous = this.#current;
  }

  get openSamples(): number {
    return this.#opened.length;
  }

  /** Returns a sample that receives the key accesses from now until `closeSample`. */
  openSample(now: number): AccessSample {
    const sample = new AccessSample(now, this.#random);
    this.#opened = [...this.#opened, sample];
    return sample;
  }

  closeSample(sample: AccessSample): void {
    this.#opened = this.#opened.filter((each) => each !== sample);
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
    this.#current.record(key, isWrite);
    for (const sample of this.#opened) sample.record(key, isWrite);
  }

  /**
   * Rotates expired windows and adjusts the timing of calls. Call it before reading results.
   * @param now monotonic time in milliseconds
   * @param commandsPerSecond the recent command rate
   */
  refresh(now: number, commandsPerSecond: number): void {
    this.timesAll = commandsPerSecond <= timedPerSecondMax;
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
      this.#current = new AccessSample(now, this.#random);
    }
  }

  /** Returns a command's latency in the last complete window, or undefined if it was not called then. */
  latencyOf(index: number): CommandLatency | undefined {
    return this.#lastLatencies.get(index);
  }

  /** Returns the hottest keys, hottest first. @param now monotonic time in milliseconds */
  hotKeys(now: number): readonly HotKey[] {
    const seconds = Math.max(1, (now - this.#previous.startedAt) / 1000);
    const counts = new Map<ByteString, { key: ByteString; reads: number; writes: number }>();
    for (const { accesses, weight } of new Set([this.#previous, this.#current])) {
      for (const { key, isWrite } of accesses)
        counts.getOrInsert(key, { key, reads: 0, writes: 0 })[isWrite ? 'writes' : 'reads'] += weight;
    }
    return [...counts.values()]
      .sort((a, b) => b.reads + b.writes - a.reads - a.writes)
      .slice(0, hotKeysMax)
      .map(({ key, reads, writes }) => ({ key, reads: reads / seconds, writes: writes / seconds }));
  }
}

function latencyOf(histogram: Histogram): CommandLatency {
  return { p50Ms: histogram.percentile(0.5) / 1000, p99Ms: histogram.percentile(0.99) / 1000 };
}
