/**
 * Statistics: how often each command ran, how long it took, how often it failed: for INFO commandstats.
 * Plain arrays by command number, since they are written for every command.
 */

import { Histogram } from '../../base/histogram.ts';
import { LastLook, OtherDatabases } from '../server/info-keyspace.ts';
import { KeyCount } from '../server/key-count.ts';
import { Activity } from './activity.ts';
import type { KeyUsage } from './key-usage.ts';
import { LatencyEvents } from './latency-events.ts';
import { CallLog } from './slow-log.ts';

const slowMicroseconds = 10_000;
/** A request or a reply of so many bytes is logged. */
const largeBytes = 128 * 1024;

/** The first calls of a command are all timed, then one in so many. */
const timedFirst = 64;
const timedEach = 8;
/** Whoever looks at what clients do looks again within this, milliseconds. */
const watchedMs = 10_000;

/** Counters since start or the last reset. */
export class Statistics {
  readonly calls: Float64Array;
  /** Refused before they ran: wrong number of arguments, no password. */
  readonly rejected: Float64Array;
  /** Ran and answered with an error. */
  readonly failed: Float64Array;
  /** By command number; none for what was not called. */
  #latencies: (Histogram | undefined)[] = [];
  readonly #milliseconds: Float64Array;
  commandsProcessed = 0;
  errorReplies = 0;
  keyspaceHits = 0;
  keyspaceMisses = 0;
  /** By first word of the reply. Bounded: the words are our own. */
  readonly errorsByCode: Map<string, number> = new Map<string, number>();
  /** Rate over about the last second; see `sampleRate`. */
  operationsPerSecond = 0;
  /** The same for what came in and went out, bytes. */
  inputPerSecond = 0;
  outputPerSecond = 0;
  readonly keyCount: KeyCount = new KeyCount();
  readonly otherDatabases: OtherDatabases = new OtherDatabases();
  readonly lastLook: LastLook = new LastLook();
  readonly slowLog: CallLog = new CallLog(slowMicroseconds);
  readonly largeRequests: CallLog = new CallLog(largeBytes);
  readonly largeReplies: CallLog = new CallLog(largeBytes);
  readonly latencyEvents: LatencyEvents = new LatencyEvents();
  /** Which keys cost most: while it is counted, and afterwards until it is forgotten. */
  keyUsage: KeyUsage | undefined;
  /** What clients do now; undefined while nobody looks. */
  activity: Activity | undefined;
  #watchedAt = 0;
  #sampledAt = 0;
  #sampledCount = 0;
  #sampledInput = 0;
  #sampledOutput = 0;

  /** @param commandCount how many commands the table has. */
  constructor(commandCount: number) {
    this.calls = new Float64Array(commandCount);
    this.rejected = new Float64Array(commandCount);
    this.failed = new Float64Array(commandCount);
    this.#milliseconds = new Float64Array(commandCount);
  }

  /** Whether the next call that is counted is one to be timed. */
  isTimedNext(index: number): boolean {
    const count = this.calls[index]! + 1;
    return (
      count <= timedFirst ||
      count % timedEach === 0 ||
      this.activity?.timesAll === true ||
      this.keyUsage?.isActive === true
    );
  }

  /** Counts a call; true if it is one to be timed. Looking at the clock costs more than counting. */
  countCall(index: number): boolean {
    const timed = this.isTimedNext(index);
    this.calls[index]!++;
    return timed;
  }

  /** Notes how long a call took from start to reply, with the quorum's answer waited for. */
  noteTime(index: number, milliseconds: number): void {
    let latencies = this.#latencies[index];
    if (latencies === undefined) {
      latencies = new Histogram();
      this.#latencies[index] = latencies;
    }
    latencies.record(milliseconds * 1000);
    this.#milliseconds[index]! += milliseconds;
    this.activity?.noteTime(index, milliseconds);
  }

  /** Somebody looks at what clients do: it is counted from now on, until nobody has looked for ten seconds. */
  watch(now: number): Activity {
    this.#watchedAt = now;
    this.activity ??= new Activity(now);
    this.activity.look(now, this.operationsPerSecond);
    return this.activity;
  }

  /** The mean time of the timed calls, milliseconds; 0 before the first. */
  meanMilliseconds(index: number): number {
    const timed = this.#latencies[index]?.total ?? 0;
    return timed === 0 ? 0 : this.#milliseconds[index]! / timed;
  }

  /** How long the timed calls took, microseconds; undefined before the first. */
  latenciesOf(index: number): Histogram | undefined {
    return this.#latencies[index];
  }

  /** @param indices of commands; of all if left out */
  forgetLatencies(indices?: readonly number[]): void {
    if (indices === undefined) this.#latencies = [];
    else for (const index of indices) this.#latencies[index] = undefined;
  }

  /** An error reply with this first word was given. */
  noteError(code: string): void {
    this.errorReplies++;
    this.errorsByCode.set(code, (this.errorsByCode.get(code) ?? 0) + 1);
  }

  /**
   * Called about once a second by the server, with monotonic time, to measure rates.
   * @param inputBytes, outputBytes since its start, or since the last reset
   */
  sampleRate(now: number, inputBytes = 0, outputBytes = 0): void {
    if (now - this.#watchedAt > watchedMs) this.activity = undefined;
    if (this.keyUsage !== undefined && now >= this.keyUsage.wish.endsAt) this.keyUsage.stop(now);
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
    this.errorsByCode.clear();
    this.#sampledCount = 0;
  }
}
