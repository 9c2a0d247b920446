/** The tables of the broad benchmark: throughputs, bounds, and all rows by their gap. */

import { count, table } from '../support/format.ts';
import type { SystemName } from '../systems/system.ts';
import type { Figures, Row } from './row.ts';

export interface Result extends Pick<Row, 'name' | 'isHeadline'> {
  readonly figures: Partial<Record<SystemName, Figures>>;
}

/** The titles of the measured systems, in the order of the columns. */
export type Titles = ReadonlyMap<SystemName, string>;

/** No row should cost more than this multiple of the reference's CPU time. */
const gapMax = 3;

const summaryRowsMax = 8;

/** Formats a figure with at least two digits, or returns a dash if there is none. */
function digits(value: number | undefined): string {
  if (value === undefined || Number.isNaN(value)) return '–';
  return value < 10 ? value.toFixed(value < 1 ? 2 : 1) : count(value);
}

const ratioText = (value: number): string => (Number.isNaN(value) ? '–' : value.toFixed(2));

function rateText(figures: Figures | undefined): string {
  return figures === undefined ? '–' : count(Number(figures.perSecond.toPrecision(3)));
}

function ratio(own: Figures | undefined, other: Figures | undefined, figure: 'cpuUs' | 'perSecond'): number {
  return (own?.[figure] ?? Number.NaN) / (other?.[figure] ?? Number.NaN);
}

/** Returns Dure's CPU time over that of Kvrocks, or of Redis where Kvrocks has not run the row. */
export function gapOf({ figures }: Result): number {
  return ratio(figures.dure, figures.kvrocks ?? figures.redis, 'cpuUs');
}

function ranked(results: readonly Result[]): Result[] {
  return results.toSorted((a, b) => (gapOf(b) || 0) - (gapOf(a) || 0));
}

export function rankingTable(results: readonly Result[], titles: Titles): string {
  const systems = [...titles].filter(([name]) => name !== 'etcd');
  const head = ['Request', 'Gap', ...systems.map(([, title]) => `${title}, µs`), 'Dure, per second'];
  const lines = ranked(results).map((result) => [
    result.name,
    ratioText(gapOf(result)),
    ...systems.map(([name]) => digits(result.figures[name]?.cpuUs)),
    rateText(result.figures.dure),
  ]);
  return table(head, lines, 1);
}

/** Returns the rows with the largest gaps, and the median gap of all rows. */
export function rankingSummary(results: readonly Result[], titles: Titles): string {
  const rows = ranked(results);
  const worst = rankingTable(rows.slice(0, summaryRowsMax), titles);
  const median = ratioText(gapOf(rows[rows.length >> 1]!));
  return `${worst}\n\nThe median gap of all ${rows.length} rows is ${median}.`;
}

export function throughputTable(results: readonly Result[], titles: Titles): string {
  const names = [...titles.keys()];
  const lines = results
    .filter(({ isHeadline }) => isHeadline)
    .map(({ name, figures }) => {
      const measured = names.flatMap((system) => figures[system] ?? []);
      return [
        name,
        ...names.map((system) => rateText(figures[system])),
        ratioText(ratio(figures.dure, figures.redis, 'perSecond')),
        measured.map(({ p99Ms }) => digits(p99Ms)).join(' / '),
        measured.map(({ cpuUs }) => digits(cpuUs)).join(' / '),
      ];
    });
  const head = ['Requests per second', ...titles.values(), `Dure ÷ ${titles.get('redis') ?? 'Valkey'}`];
  return table([...head, 'p99 latency, ms', 'CPU, µs'], lines, 1);
}

/** A limit on the ratio of a row's figure to that of another row of Dure, or of the same row on another system. */
interface Bound {
  readonly row: string;
  readonly over: { readonly row: string } | { readonly system: SystemName };
  /** The ratio of CPU times has an upper limit, and that of throughputs a lower one. */
  readonly figure: 'cpuUs' | 'perSecond';
  readonly limit: number;
}

export const BOUNDS: readonly Bound[] = [
  { row: 'HGET, 10 KB', over: { row: 'GET' }, figure: 'cpuUs', limit: 2 },
  { row: 'SISMEMBER, large', over: { row: 'GET' }, figure: 'cpuUs', limit: 2 },
  { row: 'ZRANK, large', over: { row: 'GET' }, figure: 'cpuUs', limit: 2 },
  { row: 'HGETALL, 10 KB', over: { system: 'kvrocks' }, figure: 'cpuUs', limit: 2 },
  { row: 'LRANGE of 100, 10 KB', over: { system: 'kvrocks' }, figure: 'cpuUs', limit: 2 },
  { row: 'LRANGE of 100, large', over: { system: 'kvrocks' }, figure: 'cpuUs', limit: 2 },
  { row: 'HSET, 10 KB', over: { row: 'SET' }, figure: 'cpuUs', limit: 1.5 },
  { row: 'ZADD, large', over: { row: 'SET' }, figure: 'cpuUs', limit: 1.5 },
  { row: 'SET', over: { system: 'redis' }, figure: 'perSecond', limit: 1 },
  { row: 'INCR', over: { system: 'redis' }, figure: 'perSecond', limit: 0.85 },
  { row: 'SET', over: { system: 'etcd' }, figure: 'perSecond', limit: 3 },
];

/** Returns the bounds whose rows and systems were measured. The last one is that of the largest gap. */
export function boundsTable(results: readonly Result[], titles: Titles): string {
  const figuresOf = (row: string) => results.find(({ name }) => name === row)?.figures;
  const line = (title: string, value: number, limit: number, isUpper: boolean): string[][] => {
    if (Number.isNaN(value)) return [];
    const holds = isUpper ? value <= limit : value >= limit;
    return [[title, ratioText(value), `${isUpper ? '≤' : '≥'} ${limit}`, holds ? 'yes' : '**no**']];
  };
  const lines = BOUNDS.flatMap(({ row, over, figure, limit }) => {
    const other = 'row' in over ? figuresOf(over.row)?.dure : figuresOf(row)?.[over.system];
    const otherTitle = 'row' in over ? over.row : titles.get(over.system);
    const title = `${figure === 'cpuUs' ? 'CPU' : 'throughput'} of ${row} ÷ ${otherTitle}'s`;
    return line(title, ratio(figuresOf(row)?.dure, other, figure), limit, figure === 'cpuUs');
  });
  const [worst] = ranked(results);
  if (worst !== undefined) {
    const above = results.filter((result) => gapOf(result) > gapMax).length;
    const title = `the largest gap (${above} of ${results.length} rows exceed the bound)`;
    lines.push(...line(title, gapOf(worst), gapMax, true));
  }
  return table(['Ratio', 'Measured', 'Bound', 'Holds'], lines, 1);
}

export function progressOf(result: Result, titles: Titles): string {
  const parts = [...titles].flatMap(([name, title]) => {
    const figures = result.figures[name];
    return figures === undefined ? [] : `${title} ${rateText(figures)}/s, ${digits(figures.cpuUs)} µs`;
  });
  return `${result.name.padEnd(27)} gap ${ratioText(gapOf(result)).padStart(5)}   ${parts.join('; ')}`;
}
