/**
 * From the rounds measured to the tables printed. A figure is the median over the rounds; a ratio is
 * the median of the ratios round by round, as the two runs of a round lie close together in time and so
 * share what disturbed the machine.
 */

import type { Latency } from './latency.ts';
import { type Row, type SceneName, scenes } from './plan.ts';
import type { SystemName } from './system.ts';

/** One system, one workload, one round. */
export interface Measurement {
  readonly scene: SceneName;
  readonly workload: string;
  readonly system: SystemName;
  readonly label: string;
  readonly round: number;
  readonly perSecond: number;
  readonly errors: number;
  readonly firstError?: string;
  readonly latency: Latency;
  /** Processor time of all processes of the system, an operation. */
  readonly cpuUserUs?: number;
  readonly cpuSystemUs?: number;
  /** The same for the process that took the most. */
  readonly cpuBusiestUs?: number;
  /** The same by kind of thread. */
  readonly threadsUs: Readonly<Record<string, number>>;
  /** Share of a core that the load generator took; of no use where redis-benchmark was it. */
  readonly generatorCpu: number;
  /** Share of a core that the other systems, idle meanwhile, took together. */
  readonly idleCpu?: number;
}

export interface Figures {
  readonly scene: SceneName;
  readonly workload: string;
  readonly system: SystemName;
  readonly label: string;
  readonly perSecond: number;
  readonly p50Us: number;
  readonly p99Us: number;
  readonly p999Us: number;
  readonly maxUs: number;
  readonly cpuUserUs: number;
  readonly cpuSystemUs: number;
  /** Of the processor time, the main threads' part. */
  readonly cpuMainUs: number;
  readonly cpuBusiestUs: number;
  readonly generatorCpu: number;
  readonly errors: number;
}

export interface Comparison {
  readonly row: number;
  readonly what: string;
  readonly against: string;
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
  /** Dure's processor time an operation. */
  readonly cpuUs: number;
  readonly goal: string;
  readonly met: boolean;
  readonly leastMet?: boolean;
}

export function median(numbers: readonly number[]): number {
  const sorted = numbers.filter((number) => !Number.isNaN(number)).toSorted((a, b) => a - b);
  if (sorted.length === 0) return Number.NaN;
  const middle = sorted.length >> 1;
  return sorted.length % 2 === 1 ? sorted[middle]! : (sorted[middle - 1]! + sorted[middle]!) / 2;
}

/**
 * Returns the 95 % confidence interval of a median, from order statistics, so it assumes no distribution. For fewer
 * than nine numbers, that is their range.
 */
export function medianInterval(numbers: readonly number[]): [number, number] {
  const sorted = numbers.filter((number) => !Number.isNaN(number)).toSorted((a, b) => a - b);
  const { length } = sorted;
  // The count of numbers below the true median is binomial, and is approximated by a normal distribution.
  const outside = Math.max(0, Math.floor((length - 1 - 1.96 * Math.sqrt(length)) / 2));
  return [sorted[outside] ?? Number.NaN, sorted[length - 1 - outside] ?? Number.NaN];
}

/** Adds the earlier measurements of the workloads that `current` lacks, in the order of the plan. */
export function withEarlier(current: readonly Measurement[], earlier: readonly Measurement[]): Measurement[] {
  return scenes.flatMap((scene) =>
    scene.workloads.flatMap(({ name }) => {
      const matches = (one: Measurement): boolean => one.scene === scene.name && one.workload === name;
      return (current.some(matches) ? current : earlier).filter(matches);
    }),
  );
}

/** Measurements of one system and workload, over the rounds. */
function groups(all: readonly Measurement[]): Measurement[][] {
  const byKey = Map.groupBy(all, ({ scene, workload, system }) => `${scene} ${workload} ${system}`);
  return [...byKey.values()];
}

const cpuUs = (one: Measurement) => (one.cpuUserUs ?? Number.NaN) + (one.cpuSystemUs ?? Number.NaN);

const busiestUs = (one: Measurement) => one.cpuBusiestUs ?? Number.NaN;

/** Returns the CPU time per operation over rounds of equal length. */
function totalCpuUs(rounds: readonly Measurement[]): number {
  const sum = (of: (one: Measurement) => number) => rounds.reduce((total, one) => total + of(one), 0);
  return sum((one) => (one.perSecond === 0 ? 0 : cpuUs(one) * one.perSecond)) / sum((one) => one.perSecond);
}

export function figures(all: readonly Measurement[]): Figures[] {
  return groups(all).map((rounds) => {
    const of = (pick: (one: Measurement) => number) => median(rounds.map(pick));
    const { scene, workload, system, label } = rounds[0]!;
    return {
      scene,
      workload,
      system,
      label,
      perSecond: of((one) => one.perSecond),
      p50Us: of((one) => one.latency.p50Us),
      p99Us: of((one) => one.latency.p99Us),
      p999Us: of((one) => one.latency.p999Us),
      maxUs: Math.max(...rounds.map((one) => one.latency.maxUs)),
      cpuUserUs: of((one) => one.cpuUserUs ?? Number.NaN),
      cpuSystemUs: of((one) => one.cpuSystemUs ?? Number.NaN),
      cpuMainUs: of((one) => one.threadsUs['main thread'] ?? Number.NaN),
      cpuBusiestUs: of(busiestUs),
      generatorCpu: of((one) => one.generatorCpu),
      errors: rounds.reduce((sum, one) => sum + one.errors, 0),
    };
  });
}

/** A workload with errors has no comparison, because a failed operation may cost more or less than a successful one. */
function compare(row: Row, workload: string, all: readonly Measurement[]): Comparison | undefined {
  const pick = (system: SystemName) =>
    all.filter((one) => one.scene === row.scene && one.workload === workload && one.system === system);
  const others = new Map(pick(row.against).map((one) => [one.round, one]));
  const pairs = pick('dure').flatMap((dure) => {
    const other = others.get(dure.round);
    return other === undefined ? [] : [{ dure, other }];
  });
  if (pairs.length === 0 || pairs.some(({ dure, other }) => dure.errors + other.errors > 0)) return undefined;
  const ratios = pairs.map(({ dure, other }) => dure.perSecond / other.perSecond);
  const p99Ratio = median(pairs.map(({ dure, other }) => dure.latency.p99Us / other.latency.p99Us));
  const ratio = median(ratios);
  const cpu = median(pairs.map(({ dure }) => cpuUs(dure)));
  const p99Us = median(pairs.map(({ dure }) => dure.latency.p99Us));
  const cpuRatios = pairs.map(({ dure, other }) => cpuUs(dure) / cpuUs(other));
  return {
    row: row.row,
    what: `${row.scene}, ${workload}`,
    against: row.against,
    ratio,
    ratioMin: Math.min(...ratios),
    ratioMax: Math.max(...ratios),
    p99Ratio,
    cpuRatio: median(cpuRatios),
    cpuRatioInterval: medianInterval(cpuRatios),
    cpuTotalRatio: totalCpuUs(pairs.map(({ dure }) => dure)) / totalCpuUs(pairs.map(({ other }) => other)),
    cpuBusiestRatio: median(pairs.map(({ dure, other }) => busiestUs(dure) / busiestUs(other))),
    cpuUs: cpu,
    goal: `>= ${row.goal}${row.p99 ? ', p99 <=' : ''}${row.p99MsMax === undefined ? '' : `, p99 <= ${row.p99MsMax} ms`}${row.cpuUsMax === undefined ? '' : `, <= ${row.cpuUsMax} µs`}`,
    met:
      ratio >= row.goal &&
      (!row.p99 || p99Ratio <= 1) &&
      p99Us <= (row.p99MsMax ?? Number.POSITIVE_INFINITY) * 1000 &&
      (row.cpuUsMax === undefined || cpu <= row.cpuUsMax),
    ...(row.least === undefined ? {} : { leastMet: ratio >= row.least }),
  };
}

export function comparisons(rows: readonly Row[], all: readonly Measurement[]): Comparison[] {
  const likeRedis = (['before', 'kvrocks'] as const).flatMap((other) =>
    rows
      .filter(({ against }) => against === 'redis')
      .map((row): Row => ({ ...row, against: other, goal: 1 })),
  );
  return [...rows, ...likeRedis].flatMap((row) => {
    const names = all.filter((one) => one.scene === row.scene).map((one) => one.workload);
    return [...new Set(names)]
      .filter((name) => row.workload === undefined || row.workload === name)
      .flatMap((name) => compare(row, name, all) ?? []);
  });
}

/** A table in Markdown, with its columns lined up; the first column to the left, the others to the right. */
function table(head: readonly string[], lines: readonly (readonly string[])[], left: number): string[] {
  const widths = head.map((title, column) =>
    Math.max(title.length, ...lines.map((line) => line[column]!.length)),
  );
  const cell = (text: string, column: number) =>
    column < left ? text.padEnd(widths[column]!) : text.padStart(widths[column]!);
  const rule = widths.map((width, column) =>
    column < left ? '-'.repeat(width) : `${'-'.repeat(width - 1)}:`,
  );
  return [head, rule, ...lines].map((line) => `| ${line.map(cell).join(' | ')} |`);
}

export const count = (value: number): string =>
  Math.round(value).toLocaleString('en-US').replaceAll(',', ' ');
/** Milliseconds of microseconds, with three digits or more. */
export const ms = (us: number): string => (us / 1000).toFixed(us < 10_000 ? 2 : 1);
const fixed = (value: number, digits: number) => (Number.isNaN(value) ? '-' : value.toFixed(digits));

export function figuresTable(all: readonly Figures[]): string[] {
  const head =
    'workload|system|op/s|p50 ms|p99 ms|p99.9 ms|max ms|cpu µs/op|busiest node|user|sys|main thread|generator|errors'.split(
      '|',
    );
  const lines = all.map((one) => [
    `${one.scene}, ${one.workload}`,
    one.label,
    count(one.perSecond),
    ...[one.p50Us, one.p99Us, one.p999Us, one.maxUs].map(ms),
    fixed(one.cpuUserUs + one.cpuSystemUs, 1),
    fixed(one.cpuBusiestUs, 1),
    fixed(one.cpuUserUs, 1),
    fixed(one.cpuSystemUs, 1),
    fixed(one.cpuMainUs, 1),
    one.generatorCpu === 0 ? '-' : `${(one.generatorCpu * 100).toFixed(0)} %`,
    String(one.errors),
  ]);
  return table(head, lines, 2);
}

export function comparisonsTable(all: readonly Comparison[]): string[] {
  const head = 'row|Dure|against|ratio|min|max|p99 ratio|cpu ratio|95 %|total|busiest ratio|cpu µs/op'.split(
    '|',
  );
  const lines = all.map((one) => [
    String(one.row),
    one.what,
    one.against,
    ...[one.ratio, one.ratioMin, one.ratioMax, one.p99Ratio, one.cpuRatio].map((value) => fixed(value, 2)),
    one.cpuRatioInterval.map((value) => fixed(value, 2)).join('–'),
    fixed(one.cpuTotalRatio, 2),
    fixed(one.cpuBusiestRatio, 2),
    fixed(one.cpuUs, 1),
  ]);
  return table(head, lines, 3);
}
