/**
 * Per-command call counts, latencies and failures, for INFO commandstats and metrics.
 *
 * Counters are typed arrays indexed by command, because they are updated on every call.
 */

import { Histogram } from '../../base/histogram.ts';
import { KeyspaceCache, OtherDatabases } from '../server/info-keyspace.ts';
import { KeyCount } from '../server/key-count.ts';
import type { Session } from '../session/session.ts';
import { Activity } from './activity.ts';
import type { KeyUsage } from './key-usage.ts';
import { LatencyEvents } from './latency-events.ts';
import { CallLog } from './slow-log.ts';

const slowMicroseconds = 10_000;
/** The default size from which a request or reply is logged. */
const largeBytes = 128 * 1024;

/** The first `timedFirst` calls of a command are all timed, and after that one in `timedEach`, a power of two. */
const timedFirst = 64;
const timedEach = 8;
/** Activity tracking stops if `watch` has not been called for this long. */
const watchTimeoutMs = 10_000;

/** Counters since startup or the last reset. */
export class Statistics {
  readonly calls: Float64Array;
  /** Calls rejected before execution, such as for wrong arity or missing authentication. */
  readonly rejected: Float64Array;
  /** Calls that executed and returned an error. */
  readonly failed: Float64Array;
  /** Indexed by command; undefined for commands that were not called. */
  #latencies: (Histogram | undefined)[] = [];
  readonly #milliseconds: Float64Array;
  /** The requests that multi-key commands have in flight; see `gather`. Never reset. */
  partsInFlight = 0;
  /** The values that they have gathered so far; see `gatherValues`. Never reset. */
  gatheredBytes = 0;
  commandsProcessed = 0;
  errorReplies = 0;
  keyspaceHits = 0;
  keyspaceMisses = 0;
  /** The resynchronizations of Redis replicas. */
  syncs: { full: number; partial: number; partialRefused: number } = {
    full: 0,
    partial: 0,
    partialRefused: 0,
  };
  /** Error counts by prefix. Bounded, because the server defines the prefixes. */
  readonly errorsByCode: Map<string, number> = new Map<string, number>();
  /** The rate over about the last second; see `sampleRate`. */
  operationsPerSecond = 0;
  /** Network input and output in bytes per second, over the same interval. */
  inputPerSecond = 0;
  outputPerSecond = 0;
  readonly keyCount: KeyCount = new KeyCount();
  readonly otherDatabases: OtherDatabases = new OtherDatabases();
  readonly keyspaceCache: KeyspaceCache = new KeyspaceCache();
  readonly slowLog: CallLog = new CallLog(slowMicroseconds);
  readonly largeRequests: CallLog = new CallLog(largeBytes);
  readonly largeReplies: CallLog = new CallLog(largeBytes);
  readonly latencyEvents: LatencyEvents = new LatencyEvents();
  /** The connections in MONITOR. One that has closed or was reset stays until the next command. */
  readonly monitors: Set<Session> = new Set();
  /** The current or last HOTKEYS session, kept until HOTKEYS RESET. */
  keyUsage: KeyUsage | undefined;
  /** Live client activity; undefined while it is not being observed. */
  activity: Activity | undefined;
  #watchedAt = 0;
  #sampledAt = 0;
  #sampledCount = 0;
  #sampledInput = 0;
  #sampledOutput = 0;

  /** @param commandCount the size of the command table */
  constructor(commandCount: number) {
    this.calls = new Float64Array(commandCount);
    this.rejected = new Float64Array(commandCount);
    this.failed = new Float64Array(commandCount);
    this.#milliseconds = new Float64Array(commandCount);
  }

  /** Returns true if the next call of this command will be timed. */
  isTimedNext(index: number): boolean {
    const count = this.calls[index]! + 1;
    return (
      count <= timedFirst ||
      // `%` on a double is a call into the C library.
      (count & (timedEach - 1)) === 0 ||
      this.activity?.timesAll === true ||
      this.keyUsage?.isActive === true
    );
  }

  /**
   * Counts a call, and returns true if it should be timed. Timing is sampled because reading the clock costs
   * more than counting.
   */
  countCall(index: number): boolean {
    const timed = this.isTimedNext(index);
    this.calls[index]!++;
    return timed;
  }

  /**
   * Records a call's latency from start to reply, including the wait for a quorum.
   * @param waitedMs its earlier wait in its connection. The status page includes that, and INFO does not, as in Redis
   */
  recordLatency(index: number, milliseconds: number, waitedMs = 0): void {
    let latencies = this.#latencies[index];
    if (latencies === undefined) {
      latencies = new Histogram();
      this.#latencies[index] = latencies;
    }
    latencies.record(milliseconds * 1000);
    this.#milliseconds[index]! += milliseconds;
    this.activity?.recordLatency(index, milliseconds + waitedMs);
  }

  /** Starts or extends activity tracking. It stops ten seconds after the last call, once no sample is open. */
  watch(now: number): Activity {
    this.#watchedAt = now;
    this.activity ??= new Activity(now);
    this.activity.refresh(now, this.operationsPerSecond);
    return this.activity;
  }

  /** Returns the mean latency of the timed calls in milliseconds, or 0 if there are none. */
  meanMilliseconds(index: number): number {
    const timed = this.#latencies[index]?.total ?? 0;
    return timed === 0 ? 0 : this.#milliseconds[index]! / timed;
  }

  /** Returns the latency histogram of the timed calls in microseconds, or undefined if there are none. */
  latenciesOf(index: number): Histogram | undefined {
    return this.#latencies[index];
  }

  /** Counts an error reply by its prefix. */
  recordError(code: string): void {
    this.errorReplies++;
    this.errorsByCode.set(code, (this.errorsByCode.get(code) ?? 0) + 1);
  }

  addLookups(hits: number, misses: number): void {
    this.keyspaceHits += hits;
    this.keyspaceMisses += misses;
  }

  /**
   * Updates the rates. The server calls it about once per second, with monotonic time.
   * @param inputBytes, outputBytes totals since startup or the last reset
   */
  sampleRate(now: number, inputBytes = 0, outputBytes = 0): void {
    if (now - this.#watchedAt > watchTimeoutMs && this.activity?.openSamples === 0) this.activity = undefined;
    if (this.keyUsage !== undefined && now >= this.keyUsage.options.endsAt) this.keyUsage.stop(now);
    const elapsed = now - this.#sampledAt;
    if (elapsed <= 0) return;
    this.operationsPerSecond = Math.round(((this.commandsProcessed - this.#sampledCount) * 1000) / elapsed);
    const rateOf = (bytes: number, before: number): number =>
      Math.max(0, ((bytes - before) * 1000) / elapsed);
    this.inputPerSecond = rateOf(inputBytes, this.#sampledInput);
    this.outputPerSecond = rateOf(outputBytes, this.#sampledOutput);
    this.#sampledAt = now;
    this.#sampledCount = this.commandsProcessed;
    this.#sampledInput = inputBytes;
    this.#sampledOutput = outputBytes;
  }

  reset(): void {
    this.calls.fill(0);
    this.rejected.fill(0);
    this.failed.fill(0);
    this.#latencies = [];
    this.#milliseconds.fill(0);
    this.commandsProcessed = 0;
    this.errorReplies = 0;
    this.keyspaceHits = 0;
    this.keyspaceMisses = 0;
    this.syncs = { full: 0, partial: 0, partialRefused: 0 };
    this.errorsByCode.clear();
    this.#sampledCount = 0;
  }
}
