/** Client counters and call latencies. Percentiles overestimate by at most 12.5%. */

import { Histogram } from '../src/base/histogram.ts';

/** A latency histogram that takes and reports milliseconds, and stores microseconds. */
export class LatencyHistogram {
  readonly #counts: Histogram = new Histogram();
  #maxMs = 0;

  record(latencyMs: number): void {
    // Round up, so that percentiles are never underestimated.
    this.#counts.record(Math.ceil(latencyMs * 1000));
    if (latencyMs > this.#maxMs) this.#maxMs = latencyMs;
  }

  /** Returns the latency at quantile `share` (0 to 1) in milliseconds, or 0 if there are no samples. */
  quantileMs(share: number): number {
    return Math.min(this.#counts.percentile(share) / 1000, this.#maxMs);
  }

  summary(): LatencySummary {
    return {
      count: this.#counts.total,
      p50Ms: this.quantileMs(0.5),
      p95Ms: this.quantileMs(0.95),
      p99Ms: this.quantileMs(0.99),
      maxMs: this.#maxMs,
    };
  }
}

/** Latencies of successful calls, including retries. Percentiles overestimate by at most 12.5%. */
export interface LatencySummary {
  readonly count: number;
  readonly p50Ms: number;
  readonly p95Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
}

/** Client metrics. Counters are cumulative since the client was created. */
export interface ClientMetrics {
  /** Calls that went to the cluster: one per operation, not counting retries. */
  readonly requests: number;
  /** Calls that failed, for any reason. */
  readonly failures: number;
  /** Retries sent. */
  readonly retries: number;
  /** Retries skipped because the retry budget was exhausted. */
  readonly retriesRefused: number;
  /** Requests sent directly to a replica of their key, with no forwarding hop. */
  readonly hopsSaved: number;
  /** Requests sent to a node that, according to the slot map, is not a replica of their key. */
  readonly hopsTaken: number;
  readonly nearHits: number;
  readonly nearMisses: number;
  /** Gets that were coalesced with an in-flight get of the same key. */
  readonly nearShared: number;
  readonly nearEntries: number;
  readonly nearBytes: number;
  /** Merged siblings that were written back. `mergesFailed` counts the write-backs that failed. */
  readonly mergesWritten: number;
  readonly mergesFailed: number;
  readonly connectionsMade: number;
  readonly connectionsLost: number;
  readonly topologyChanges: number;
  /** Calls currently in flight or waiting for a node. */
  readonly callsUnderWay: number;
  readonly latency: LatencySummary;
}

/** The mutable counters behind `ClientMetrics`. */
export class ClientCounters {
  requests = 0;
  failures = 0;
  retries = 0;
  retriesRefused = 0;
  hopsSaved = 0;
  hopsTaken = 0;
  nearHits = 0;
  nearMisses = 0;
  nearShared = 0;
  mergesWritten = 0;
  mergesFailed = 0;
  connectionsMade = 0;
  connectionsLost = 0;
  topologyChanges = 0;
  readonly latency: LatencyHistogram = new LatencyHistogram();
}
