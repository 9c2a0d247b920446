/**
 * The RESP server's counters, read by INFO and the metrics endpoint.
 *
 * Latency runs from the arrival of a command's bytes until its reply is passed to the operating system,
 * including queueing. The clock is read once per chunk and once per iteration instead of twice per command:
 * replies record their arrival time, and one reading at write-out serves them all.
 */

import { Histogram } from '../base/histogram.ts';

const samplesMax = 1024;
/** A command that waits this many milliseconds in its connection before it starts is delayed. */
const delayedMsMin = 1000;

export class ServerStatistics {
  connectionsReceived = 0;
  connectionsRejected = 0;
  /** Connections that the server closed because of a limit, a timeout or a protocol error. */
  connectionsDropped = 0;
  /** Of those, subscribers that did not read their messages. */
  subscribersDropped = 0;
  protocolErrors = 0;
  commands = 0;
  /** Commands rejected because the total client buffers were too large. */
  commandsRefused = 0;
  /** Monotonic times of the last rejected connection and command. */
  connectionRejectedAt: number = Number.NEGATIVE_INFINITY;
  commandRefusedAt: number = Number.NEGATIVE_INFINITY;
  /** The total time during which connections waited for the node's capacity, in milliseconds. */
  saturatedMs = 0;
  /** Since when they have waited for most of each sampling interval; infinite if they did not in the last one. */
  saturatedSince: number = Number.POSITIVE_INFINITY;
  /** Since when each sampling interval has had a delayed command; infinite if the last one had none. */
  delayedSince: number = Number.POSITIVE_INFINITY;
  inputBytes = 0;
  outputBytes = 0;
  /** Microseconds. */
  readonly latency: Histogram = new Histogram();

  readonly #arrivals: Float64Array = new Float64Array(samplesMax);
  readonly #counts: Float64Array = new Float64Array(samplesMax);
  #sampleCount = 0;
  #saturationSampledAt = 0;
  #hasDelayed = false;

  /** Records how long a command has waited in its connection before it started. */
  recordWait(milliseconds: number): void {
    if (milliseconds >= delayedMsMin) this.#hasDelayed = true;
  }

  /** Called about once a second with the new value of `saturatedMs`. */
  sampleSaturation(now: number, saturatedMs: number): void {
    const from = this.#saturationSampledAt;
    const isSaturated = saturatedMs - this.saturatedMs > (now - from) / 2;
    this.saturatedSince = isSaturated ? Math.min(this.saturatedSince, from) : Number.POSITIVE_INFINITY;
    this.delayedSince = this.#hasDelayed ? Math.min(this.delayedSince, from) : Number.POSITIVE_INFINITY;
    this.#hasDelayed = false;
    this.saturatedMs = saturatedMs;
    this.#saturationSampledAt = now;
  }

  /** Records `count` replies to commands that arrived at `arrivedAt` (monotonic milliseconds). */
  recordReplies(arrivedAt: number, count: number): void {
    const last = this.#sampleCount - 1;
    if (last >= 0 && this.#arrivals[last] === arrivedAt) {
      this.#counts[last]! += count;
      return;
    }
    if (this.#sampleCount === samplesMax) this.settle(performance.now());
    this.#arrivals[this.#sampleCount] = arrivedAt;
    this.#counts[this.#sampleCount++] = count;
  }

  /** Adds the recorded replies to the histogram, as written at `now` (monotonic milliseconds). */
  settle(now: number): void {
    for (let i = 0; i < this.#sampleCount; i++) {
      this.latency.record((now - this.#arrivals[i]!) * 1000, this.#counts[i]!);
    }
    this.#sampleCount = 0;
  }

  /** Resets all counters, for CONFIG RESETSTAT. */
  reset(): void {
    this.connectionsReceived = 0;
    this.connectionsRejected = 0;
    this.connectionsDropped = 0;
    this.subscribersDropped = 0;
    this.protocolErrors = 0;
    this.commands = 0;
    this.commandsRefused = 0;
    this.inputBytes = 0;
    this.outputBytes = 0;
    this.latency.reset();
  }
}
