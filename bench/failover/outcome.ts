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
  /** The longest time in which one group of connections had an update due, and got none acknowledged. */
  readonly writeGapMs: number;
  /** True if the run ended during that time, so that it is only a lower bound. */
  readonly endsInGap: boolean;
}

function latencyOf(samples: readonly Sample[]): Latency {
  const latencies = new Latencies();
  for (const { dueAt, endedAt } of samples) latencies.record((endedAt - dueAt) * 1000);
  return latencies.latency();
}

type Gap = Pick<Outcome, 'writeGapMs' | 'endsInGap'>;

/** A gap begins with an acknowledgement, or later if no update was due then, and ends with the next one. */
function gapsOf(samples: readonly Sample[], lengthMs: number): Gap[] {
  const updates = samples.filter(({ isUpdate }) => isUpdate).sort((a, b) => b.endedAt - a.endedAt);
  const gaps: Gap[] = [];
  /** The next acknowledgement, and the earliest due time of the updates that end later, going back in time. */
  let endedAt: number | undefined;
  let dueAt = Number.POSITIVE_INFINITY;
  const addGapFrom = (time: number): void => {
    gaps.push({
      writeGapMs: (endedAt ?? lengthMs) - Math.max(time, dueAt),
      endsInGap: endedAt === undefined,
    });
  };
  for (const update of updates) {
    if (update.failure === undefined) {
      addGapFrom(update.endedAt);
      endedAt = update.endedAt;
    }
    dueAt = Math.min(dueAt, update.dueAt);
  }
  addGapFrom(0);
  return gaps;
}

/** @param groups their pauses are measured separately, so that the writes of one do not hide the outage of another */
export function outcomeOf(groups: readonly (readonly Sample[])[], lengthMs: number): Outcome {
  let longest: Gap = { writeGapMs: 0, endsInGap: false };
  for (const gap of groups.flatMap((group) => gapsOf(group, lengthMs)))
    if (gap.writeGapMs > longest.writeGapMs) longest = gap;
  const samples = groups.flat();
  const succeeded = samples.filter(({ failure }) => failure === undefined);
  const last = succeeded.filter(({ dueAt }) => dueAt >= lengthMs - AFTERWARDS_MS);
  return {
    requests: samples.length,
    failed: samples.length - succeeded.length,
    firstFailure: samples.find(({ failure }) => failure !== undefined)?.failure,
    latency: latencyOf(succeeded),
    afterwards: last.length === 0 ? undefined : latencyOf(last),
    ...longest,
  };
}
