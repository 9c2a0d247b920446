/** Formats the result of a run for the terminal. */

import type { NemesisResult } from './run.ts';
import type { FaultStatistics } from './statistics.ts';
import type { UpdateStatistics } from './update-checker.ts';

function integerText(value: number): string {
  return String(Math.round(value)).replace(/\B(?=(\d{3})+$)/g, ' ');
}

export function durationText(value: number | undefined): string {
  if (value === undefined) return '–';
  return value >= 1000 ? `${(value / 1000).toFixed(1)} s` : `${Math.round(value)} ms`;
}

export function verdictOf(result: NemesisResult): string {
  const { length } = result.failures;
  if (length === 0) return 'All guarantees held.';
  return `${length === 1 ? '1 guarantee was' : `${length} guarantees were`} violated.`;
}

function updatesText(statistics: UpdateStatistics): string {
  const { increments, unknown, holds, miscounted, numbersTwice, halvesSeen, heldByTwo } = statistics;
  return (
    `${integerText(increments)} increments and ${unknown} unknown, ${integerText(holds)} locks: ${miscounted} counters wrong, ` +
    `${numbersTwice} numbers twice, ${halvesSeen} partial transactions, ${heldByTwo} locks held by two`
  );
}

export function reportText(result: NemesisResult): string {
  const { statistics, registers, updates, sets, options } = result;
  const share =
    statistics.requests === 0 ? 0 : (statistics.failed + statistics.unknown) / statistics.requests;
  const errors = Object.entries(statistics.errors)
    .sort((a, b) => b[1] - a[1])
    .map(([name, count]) => `${name} ${integerText(count)}`);
  const lines = [
    '',
    `  requests          ${integerText(statistics.requests)} (${options.rate}/s, ${options.nodes} nodes, seed ${options.seed})`,
    `  acknowledged      ${integerText(statistics.acknowledged)}, of these ${integerText(statistics.acknowledgedWrites)} writes and deletes`,
    `  lost              ${registers.lost}`,
    `  deleted returned  ${registers.deletedReturned + registers.expiredReturned}`,
    `  failed, yet seen  ${registers.failedSeen}`,
    `  strict keys       ${registers.strictKeys} with ${integerText(registers.strictOperations)} operations: ` +
      `${registers.strictViolated} violated, ${registers.strictUnknown} undecided, ` +
      `${registers.readsBackwards} reads backwards`,
    `  strict updates    ${updatesText(updates.strict)}`,
    `  other updates     ${updatesText(updates.loose)} (allowed under PA/…)`,
    `  sets              ${integerText(sets.added)} members added, ${integerText(sets.removed)} removed: ${sets.violations.length === 0 ? 'all correct' : 'see below'}`,
    `  errors            ${(share * 100).toFixed(2)} %: ${integerText(statistics.failed)} failed, ${integerText(statistics.unknown)} unknown` +
      (errors.length > 0 ? ` (${errors.join(', ')})` : ''),
    `  worst gap         ${durationText(statistics.worstGapMs)} without a reply, at ${(statistics.worstGapAtMs / 1000).toFixed(1)} s`,
    `  latency           p50 ${durationText(statistics.p50Ms)}, p99 ${durationText(statistics.p99Ms)}, longest ${durationText(statistics.maxMs)}`,
    `  after healing     nodes linked in ${durationText(result.linkedMs)}, every client served in ${durationText(result.progressMs)}` +
      (result.convergedMs === undefined ? '' : `, replicas equal in ${durationText(result.convergedMs)}`),
    `  stale reads       ${registers.staleReads} (allowed under PA/…)`,
    `  generator lag     ${durationText(result.ownLagMs)} at most`,
    '',
    '     from    for  fault                     detected  recovered  failed  worst gap      p99',
    ...statistics.faults.map(faultLine),
    '',
    ...result.skipped,
    ...result.failures.map((failure) => `FAILED: ${failure}`),
  ];
  return lines.join('\n');
}

function faultLine(fault: FaultStatistics): string {
  return [
    `  ${(fault.from / 1000).toFixed(1).padStart(7)}`,
    `${((fault.to - fault.from) / 1000).toFixed(1).padStart(5)}`,
    ` ${fault.name.padEnd(24)}`,
    durationText(fault.detectedMs).padStart(9),
    durationText(fault.recoveredMs).padStart(10),
    String(fault.failed).padStart(7),
    durationText(fault.worstGapMs).padStart(10),
    durationText(fault.p99Ms).padStart(8),
  ].join(' ');
}
