/**
 * An adaptive limit on the commands that a node has in flight for all its clients. By Little's law, latency is
 * concurrency divided by throughput. So the limit settles where the mean latency equals a target, whichever
 * resource is saturated: this node, a peer or a disk. See "Overload" in docs/internals/resp-server.md.
 */

/** Fewer commands would leave log entries and write batches too small to be efficient. */
const concurrencyMin = 64;
export const CONCURRENCY_INITIAL = 256;
/** If the commands suddenly become expensive, this many must still finish within the request timeout. */
export const CONCURRENCY_MAX = 2048;

/**
 * The target latency without network delay, in milliseconds. Beside a flood of SETs, a forwarded update takes up to
 * five times as long.
 */
const queueingMs = 40;
/** A forwarded update takes up to three round trips. */
const roundTrips = 3;
/** The share of the error that is corrected in one round trip. Samples lag by one, so a gain of 1 would oscillate. */
const gain = 0.5;
/** Caps the weight of a slow command, so that a few that wait for a failed node do not throttle the rest. */
const errorMin = -4;

export class ConcurrencyLimit {
  value: number = CONCURRENCY_INITIAL;
  #targetMs = queueingMs;
  /** The most commands in flight since the last `sweep`. */
  #peak = 0;

  /**
   * Records that `count` commands took about `latencyMs` each.
   * @param inFlight the commands in flight, including these
   */
  record(latencyMs: number, count: number, inFlight: number): void {
    if (inFlight > this.#peak) this.#peak = inFlight;
    const error = Math.max(errorMin, 1 - latencyMs / this.#targetMs);
    // Fast commands say nothing about a concurrency that was never tried.
    if (error > 0 && 2 * this.#peak < this.value) return;
    this.value = Math.max(concurrencyMin, Math.min(CONCURRENCY_MAX, this.value + gain * error * count));
  }

  /**
   * Lowers a limit that is no longer used. Called about once a second.
   * @param roundTripMs the network delay to the farthest peer, which no limit can reduce
   */
  sweep(roundTripMs: number): void {
    this.#targetMs = queueingMs + roundTrips * roundTripMs;
    this.value = Math.min(this.value, Math.max(CONCURRENCY_INITIAL, 2 * this.#peak));
    this.#peak = 0;
  }
}
