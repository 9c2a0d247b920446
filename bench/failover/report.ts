/** The table of the failover benchmark. */

import { table } from '../support/format.ts';
import { median } from '../support/statistics.ts';
import type { Outcome } from './outcome.ts';

/** One run of one system. */
export interface Result {
  readonly title: string;
  readonly system: string;
  /** Of the clients of healthy nodes. */
  readonly healthy: Outcome;
  readonly all: Outcome;
  readonly lost: number;
}

const head = [
  'Fault of the leader or master',
  'System',
  'Longest pause, s',
  'Failed requests',
  'p99 latency, ms',
  'p99 afterwards, ms',
  'Failed, of all clients',
  'Writes lost',
];

const sum = (numbers: readonly number[]): number => numbers.reduce((a, b) => a + b, 0);
const count = (value: number): string => value.toLocaleString('en-US');

function medianLatency(microseconds: readonly (number | undefined)[]): string {
  const ms = median(microseconds.map((us) => us ?? Number.POSITIVE_INFINITY)) / 1000;
  return Number.isFinite(ms) ? ms.toFixed(ms < 10 ? 1 : 0) : 'no reply';
}

function failures(outcomes: readonly Outcome[]): string {
  const failed = sum(outcomes.map((outcome) => outcome.failed));
  return `${count(failed)} of ${count(sum(outcomes.map(({ requests }) => requests)))}`;
}

/** Times are medians of the rounds, and counts are sums. */
function lineOf(rounds: readonly Result[]): string[] {
  const healthy = rounds.map((round) => round.healthy);
  const pauseMs = median(healthy.map(({ writeGapMs }) => writeGapMs));
  const isLowerBound = healthy.some(({ endsInGap }) => endsInGap);
  return [
    rounds[0]!.title,
    rounds[0]!.system,
    `${isLowerBound ? 'over ' : ''}${(pauseMs / 1000).toFixed(2)}`,
    failures(healthy),
    medianLatency(healthy.map(({ latency }) => latency.p99Us)),
    medianLatency(healthy.map(({ afterwards }) => afterwards?.p99Us)),
    failures(rounds.map(({ all }) => all)),
    count(sum(rounds.map(({ lost }) => lost))),
  ];
}

/** Returns a line for each fault and system. */
export function tableOf(results: readonly Result[]): string {
  const lines = [...Map.groupBy(results, ({ title }) => title).values()].flatMap((ofFault) =>
    [...Map.groupBy(ofFault, ({ system }) => system).values()].map(lineOf),
  );
  return table(head, lines, 2);
}
