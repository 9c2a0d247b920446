/**
 * Turns the measured rounds into tables. A value is the median over the rounds. A ratio is the median of the ratios within
 * each round, because the jobs of a round run close together in time, and so share the machine's noise.
 */

import type { Latency } from '../load/latency.ts';
import { count, ms, table } from '../support/format.ts';
import { median, medianInterval } from '../support/statistics.ts';
import { COUNT_NAMES, type Counts, countsFrom } from '../systems/counts.ts';
import type { SystemName } from '../systems/system.ts';
import { SUITES } from './suites.ts';

/** What a measurement and a summary have in common. CPU times are per operation, and NaN where there is no /proc. */
interface Result {
  readonly suite: string;
  readonly workload: string;
  readonly system: SystemName;
  readonly label: string;
  readonly perSecond: number;
  readonly errors: number;
  /** Of all processes of the system. */
  readonly cpuUserUs: number;
  readonly cpuSystemUs: number;
  /** Of the process that took the most. */
  readonly cpuBusiestUs: number;
  /** The share of a core that the load generator took; 0 for redis-benchmark. */
  readonly generatorCpu: number;
  /** Per operation, of Dure's nodes in a quick run. A summary has the means, which include flushes and compaction. */
  readonly counts?: Counts;
}

/** One round of one workload on one system. */
export interface Measurement extends Result {
  readonly round: number;
  readonly firstError?: string;
  readonly latency: Latency;
  /** CPU time by kind of thread. */
  readonly threadsUs: Readonly<Record<string, number>>;
  /** The share of a core that the other systems took meanwhile. */
  readonly idleCpu: number;
}

/** All rounds of one workload on one system. */
export interface Summary extends Result, Omit<Latency, 'meanUs'> {
  /** CPU time of the main threads. */
  readonly cpuMainUs: number;
}

/** The ratios of Dure to another system in one workload. */
export interface Comparison {
  readonly suite: string;
  readonly workload: string;
  readonly against: SystemName;
  /** Of the throughputs. */
  readonly ratio: number;
  readonly ratioMin: number;
  readonly ratioMax: number;
  readonly p99Ratio: number;
  readonly cpuRatio: number;
  /** The 95 % confidence interval of `cpuRatio`. */
  readonly cpuRatioInterval: readonly [number, number];
  /** The ratio over all rounds together. Unlike a median, it includes bursts of background work. */
  readonly cpuTotalRatio: number;
  /** The ratio of the busiest processes' CPU times. */
  readonly cpuBusiestRatio: number;
}

/** Adds the earlier measurements of the workloads that `current` lacks, in the order of the suites. */
export function withEarlier(current: readonly Measurement[], earlier: readonly Measurement[]): Measurement[] {
  return SUITES.flatMap((suite) =>
    suite.workloads.flatMap(({ name }) => {
      const matches = (one: Measurement): boolean => one.suite === suite.name && one.workload === name;
      return (current.some(matches) ? current : earlier).filter(matches);
    }),
  );
}

/** Returns the rounds of each workload on each system. */
function roundsOf(all: readonly Measurement[]): Measurement[][] {
  return [...Map.groupBy(all, ({ suite, workload, system }) => `${suite} ${workload} ${system}`).values()];
}

const cpuUs = (one: Result) => one.cpuUserUs + one.cpuSystemUs;

/** Returns the mean of a cost per operation, over rounds of equal length. */
function meanOf(rounds: readonly Measurement[], cost: (one: Measurement) => number): number {
  const sum = (of: (one: Measurement) => number) => rounds.reduce((total, one) => total + of(one), 0);
  return sum((one) => (one.perSecond === 0 ? 0 : cost(one) * one.perSecond)) / sum((one) => one.perSecond);
}

function totalCpuUs(rounds: readonly Measurement[]): number {
  return meanOf(rounds, cpuUs);
}

export function summaries(all: readonly Measurement[]): Summary[] {
  return roundsOf(all).map((rounds) => {
    const of = (pick: (one: Measurement) => number) => median(rounds.map(pick));
    const { suite, workload, system, label } = rounds[0]!;
    const isCounted = rounds.every(({ counts }) => counts !== undefined);
    return {
      suite,
      workload,
      system,
      label,
      perSecond: of((one) => one.perSecond),
      p50Us: of((one) => one.latency.p50Us),
      p99Us: of((one) => one.latency.p99Us),
      p999Us: of((one) => one.latency.p999Us),
      maxUs: Math.max(...rounds.map((one) => one.latency.maxUs)),
      cpuUserUs: of((one) => one.cpuUserUs),
      cpuSystemUs: of((one) => one.cpuSystemUs),
      cpuMainUs: of((one) => one.threadsUs['main thread'] ?? Number.NaN),
      cpuBusiestUs: of((one) => one.cpuBusiestUs),
      generatorCpu: of((one) => one.generatorCpu),
      errors: rounds.reduce((sum, one) => sum + one.errors, 0),
      ...(isCounted ? { counts: countsFrom((name) => meanOf(rounds, (one) => one.counts![name])) } : {}),
    };
  });
}

/** A workload with errors has no comparison, because a failed operation may cost more or less than a successful one. */
function compare(others: readonly Measurement[], all: readonly Measurement[]): Comparison | undefined {
  const { suite, workload, system: against } = others[0]!;
  const own = all.filter((one) => one.suite === suite && one.workload === workload && one.system === 'dure');
  const pairs = own.flatMap((dure) =>
    others.filter(({ round }) => round === dure.round).map((other) => ({ dure, other })),
  );
  if (pairs.length === 0 || pairs.some(({ dure, other }) => dure.errors + other.errors > 0)) return undefined;
  const ratiosOf = (pick: (one: Measurement) => number) =>
    pairs.map(({ dure, other }) => pick(dure) / pick(other));
  const ratios = ratiosOf((one) => one.perSecond);
  return {
    suite,
    workload,
    against,
    ratio: median(ratios),
    ratioMin: Math.min(...ratios),
    ratioMax: Math.max(...ratios),
    p99Ratio: median(ratiosOf((one) => one.latency.p99Us)),
    cpuRatio: median(ratiosOf(cpuUs)),
    cpuRatioInterval: medianInterval(ratiosOf(cpuUs)),
    cpuTotalRatio: totalCpuUs(pairs.map(({ dure }) => dure)) / totalCpuUs(pairs.map(({ other }) => other)),
    cpuBusiestRatio: median(ratiosOf((one) => one.cpuBusiestUs)),
  };
}

/** Compares Dure with each other system, in each workload. */
export function comparisons(all: readonly Measurement[]): Comparison[] {
  const others = all.filter(({ system }) => system !== 'dure');
  return roundsOf(others).flatMap((rounds) => compare(rounds, all) ?? []);
}

const fixed = (value: number, digits: number) => (Number.isNaN(value) ? '-' : value.toFixed(digits));

export function summariesTable(all: readonly Summary[]): string {
  const head =
    'workload|system|op/s|p50 ms|p99 ms|p99.9 ms|max ms|cpu µs/op|busiest node|user|sys|main thread|generator|errors';
  const lines = all.map((one) => [
    `${one.suite}, ${one.workload}`,
    one.label,
    count(one.perSecond),
    ...[one.p50Us, one.p99Us, one.p999Us, one.maxUs].map(ms),
    ...[cpuUs(one), one.cpuBusiestUs, one.cpuUserUs, one.cpuSystemUs, one.cpuMainUs].map((us) =>
      fixed(us, 1),
    ),
    one.generatorCpu === 0 ? '-' : `${(one.generatorCpu * 100).toFixed(0)} %`,
    String(one.errors),
  ]);
  return table(head.split('|'), lines, 2);
}

const countDigits: Counts = { heapBytes: 0, systemCalls: 3, frames: 3, diskBytes: 0 };

/** Returns the counts per operation. A workload that both checkouts ran without errors gets a line with their ratios. */
export function countsTable(all: readonly Summary[]): string {
  const lines: string[][] = [];
  for (const [title, systems] of Map.groupBy(all, ({ suite, workload }) => `${suite}, ${workload}`)) {
    for (const { label, counts } of systems)
      if (counts !== undefined)
        lines.push([title, label, ...COUNT_NAMES.map((name) => fixed(counts[name], countDigits[name]))]);
    const countsOf = (name: SystemName) =>
      systems.find((one) => one.system === name && one.errors === 0)?.counts;
    const own = countsOf('dure');
    const before = countsOf('before');
    if (own === undefined || before === undefined) continue;
    const ratios = COUNT_NAMES.map((name) => (before[name] === 0 ? '-' : fixed(own[name] / before[name], 2)));
    lines.push([title, 'ratio', ...ratios]);
  }
  return table('per operation|system|heap bytes|reads and writes|frames|disk bytes'.split('|'), lines, 2);
}

export function comparisonsTable(all: readonly Comparison[]): string {
  const head = 'Dure|against|throughput ratio|min|max|p99 ratio|cpu ratio|95 %|total|busiest ratio';
  const lines = all.map((one) => [
    `${one.suite}, ${one.workload}`,
    one.against,
    ...[one.ratio, one.ratioMin, one.ratioMax, one.p99Ratio, one.cpuRatio].map((value) => fixed(value, 2)),
    one.cpuRatioInterval.map((value) => fixed(value, 2)).join('–'),
    fixed(one.cpuTotalRatio, 2),
    fixed(one.cpuBusiestRatio, 2),
  ]);
  return table(head.split('|'), lines, 2);
}
