/** What the clients saw in one run of the failover benchmark. */

import { Latencies, type Latency } from '../load/latency.ts';

/** The latency after a fault is that of the requests in so many milliseconds at the end of the run. */
export const AFTERWARDS_MS = 2000;

/** Times are milliseconds since the run began. */
export interface Sample {
  readonly connection: number;
  readonly isUpdate: boolean;
  readonly dueAt: number;
  readonly endedAt: number;
  readonly failure: string | undefined;
}

export interface Outcome {
  readonly requests: number;
  readonly failed: number;
  readonly firstFailure: string | undefined;
  /** Of the requests that succeeded. */
  readonly latency: Latency;
  /** The same for the end of the run. Undefined if none succeeded then. */
  readonly afterwards: Latency | undefined;
  /** The longest time in which one group of connections got no update acknowledged. */
  readonly writeGapMs: number;
  /** True if the run ended during that time, so that it is only a lower bound. */
  readonly endsInGap: boolean;
}

function latencyOf(samples: readonly Sample[]): Latency {
  const latencies = new Latencies();
  for (const { dueAt, endedAt } of samples) latencies.record((endedAt - dueAt) * 1000);
  return latencies.latency();
}

/** @param groups their pauses are measured separately, so that the writes of one do not hide the outage of another */
export function outcomeOf(groups: readonly (readonly Sample[])[], lengthMs: number): Outcome {
  let writeGapMs = 0;
  let endsInGap = false;
  for (const group of groups) {
    const writes = group.filter(({ isUpdate, failure }) => isUpdate && failure === undefined);
    const times = [0, ...writes.map(({ endedAt }) => endedAt).sort((a, b) => a - b)];
    for (const [at, time] of times.entries()) {
      const gapMs = (times[at + 1] ?? lengthMs) - time;
      if (gapMs <= writeGapMs) continue;
      writeGapMs = gapMs;
      endsInGap = at === times.length - 1;
    }
  }
  const samples = groups.flat();
  const succeeded = samples.filter(({ failure }) => failure === undefined);
  const last = succeeded.filter(({ dueAt }) => dueAt >= lengthMs - AFTERWARDS_MS);
  return {
    requests: samples.length,
    failed: samples.length - succeeded.length,
    firstFailure: samples.find(({ failure }) => failure !== undefined)?.failure,
    latency: latencyOf(succeeded),
    afterwards: last.length === 0 ? undefined : latencyOf(last),
    writeGapMs,
    endsInGap,
  };
}
