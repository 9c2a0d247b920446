/**
 * Computes the statistics of a run from its history: totals, a time series for the chart, and the effect of each fault on
 * the clients.
 */

import type { FaultRecord } from './fault-injector.ts';
import type { Op } from './history.ts';

/** The requests that were sent in one interval. */
export interface Step {
  readonly fromMs: number;
  ok: number;
  fail: number;
  unknown: number;
  /** The latencies of the successful requests in milliseconds, or 0 if there were none. */
  p50: number;
  p99: number;
  max: number;
}

export interface FaultStatistics extends FaultRecord {
  /** These cover the time from the fault's start until shortly after its end, or until the next fault. */
  readonly requests: number;
  readonly failed: number;
  readonly worstGapMs: number;
  readonly p99Ms: number;
}

export interface RunStatistics {
  readonly requests: number;
  readonly acknowledged: number;
  /** The acknowledged writes and deletes. */
  readonly acknowledgedWrites: number;
  readonly failed: number;
  readonly unknown: number;
  /** By `outcome code`. */
  readonly errors: Readonly<Record<string, number>>;
  /** The longest time without a successful reply, and its start. */
  readonly worstGapMs: number;
  readonly worstGapAtMs: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
  readonly stepMs: number;
  readonly steps: readonly Step[];
  readonly faults: readonly FaultStatistics[];
  readonly durationMs: number;
}

const stepsWanted = 300;
const stepChoicesMs = [250, 500, 1000, 2000, 5000, 10_000, 30_000];
/** Requests within this time after a fault are attributed to it. */
const aftermathMs = 2000;

/** @param ops all requests of the workload, in the order in which they were sent */
export function statisticsOf(
  ops: readonly Op[],
  faults: readonly FaultRecord[],
  durationMs: number,
): RunStatistics {
  const stepMs = stepChoicesMs.find((each) => durationMs / each <= stepsWanted) ?? stepChoicesMs.at(-1)!;
  const ok = ops.filter((op) => op.outcome === 'ok');
  const gap = worstGap(ok, 0, durationMs);
  const latencies = sortedLatencies(ok);
  return {
    requests: ops.length,
    acknowledged: ok.length,
    acknowledgedWrites: ok.filter(({ kind }) => kind !== 'read').length,
    failed: ops.filter(({ outcome }) => outcome === 'fail').length,
    unknown: ops.filter(({ outcome }) => outcome === 'unknown' || outcome === 'pending').length,
    errors: errorCounts(ops),
    worstGapMs: gap.ms,
    worstGapAtMs: gap.at,
    p50Ms: percentile(latencies, 0.5),
    p99Ms: percentile(latencies, 0.99),
    maxMs: latencies.at(-1) ?? 0,
    stepMs,
    steps: stepsOf(ops, stepMs, durationMs),
    faults: faults.map((fault) => faultStatistics(fault, ops, faults)),
    durationMs,
  };
}

/** Counts the failures by `outcome code`. */
function errorCounts(ops: readonly Op[]): Record<string, number> {
  const errors: Record<string, number> = {};
  for (const op of ops) {
    if (op.outcome === 'ok') continue;
    const name = `${op.outcome} ${op.code}`;
    errors[name] = (errors[name] ?? 0) + 1;
  }
  return errors;
}

/** Formats the number of requests and their errors. */
export function errorSummary(ops: readonly Op[]): string {
  const errors = Object.entries(errorCounts(ops));
  const sum = errors.reduce((all, [, count]) => all + count, 0);
  const details = errors.map(([name, count]) => `${name} ${count}`).join(', ');
  return `${ops.length} requests, ${sum} errors${details === '' ? '' : `: ${details}`}`;
}

function stepsOf(ops: readonly Op[], stepMs: number, durationMs: number): Step[] {
  const groups: Op[][] = Array.from({ length: Math.max(1, Math.ceil(durationMs / stepMs)) }, () => []);
  for (const op of ops) groups[Math.floor(op.at / stepMs)]?.push(op);
  return groups.map((group, i) => {
    const good = group.filter((op) => op.outcome === 'ok');
    const latencies = sortedLatencies(good);
    const fail = group.filter((op) => op.outcome === 'fail').length;
    return {
      fromMs: i * stepMs,
      ok: good.length,
      fail,
      unknown: group.length - good.length - fail,
      p50: percentile(latencies, 0.5),
      p99: percentile(latencies, 0.99),
      max: latencies.at(-1) ?? 0,
    };
  });
}

function faultStatistics(
  fault: FaultRecord,
  ops: readonly Op[],
  faults: readonly FaultRecord[],
): FaultStatistics {
  const next = Math.min(...faults.filter(({ from }) => from > fault.to).map(({ from }) => from));
  const until = Math.min(next, fault.to + aftermathMs);
  const during = ops.filter((op) => op.at >= fault.from && op.at < until);
  const good = during.filter((op) => op.outcome === 'ok');
  return {
    ...fault,
    requests: during.length,
    failed: during.length - good.length,
    worstGapMs: worstGap(good, fault.from, until).ms,
    p99Ms: percentile(sortedLatencies(good), 0.99),
  };
}

/** Returns the longest time between two successful replies. */
export function worstGap(
  ok: readonly Op[],
  from: number,
  until: number,
): { readonly ms: number; readonly at: number } {
  const ends = ok.map(({ end }) => end).sort((a, b) => a - b);
  let worst = { ms: 0, at: from };
  let previous = from;
  for (const end of [...ends, until]) {
    if (end - previous > worst.ms) worst = { ms: end - previous, at: previous };
    previous = Math.max(previous, end);
  }
  return worst;
}

function sortedLatencies(ops: readonly Op[]): number[] {
  return ops.map(({ at, end }) => end - at).sort((a, b) => a - b);
}

/** Returns 0 if there are no values. */
export function percentile(sorted: readonly number[], share: number): number {
  return sorted[Math.min(sorted.length - 1, Math.ceil(share * sorted.length) - 1)] ?? 0;
}
