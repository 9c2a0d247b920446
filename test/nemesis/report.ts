/** A result in words, for the terminal. */

import type { NemesisResult } from './run.ts';
import type { FaultStatistics } from './statistics.ts';
import type { UpdateStatistics } from './update-checker.ts';

function whole(value: number): string {
  return String(Math.round(value)).replace(/\B(?=(\d{3})+$)/g, ' ');
}

function ms(value: number | undefined): string {
  if (value === undefined) return '–';
  return value >= 1000 ? `${(value / 1000).toFixed(1)} s` : `${Math.round(value)} ms`;
}

export function verdictOf(result: NemesisResult): string {
  const { faults } = result;
  if (faults.length === 0) return 'Every promise was kept.';
  return `${faults.length === 1 ? '1 promise was' : `${faults.length} promises were`} broken.`;
}

function updatesText(statistics: UpdateStatistics): string {
  const { increments, unknown, holds, miscounted, numbersTwice, halvesSeen, heldByTwo } = statistics;
  return (
    `${whole(increments)} increments and ${unknown} unknown, ${whole(holds)} locks: ${miscounted} counters wrong, ` +
    `${numbersTwice} numbers twice, ${halvesSeen} halves seen, ${heldByTwo} locks held by two`
  );
}

/** Lines about a run. */
export function reportText(result: NemesisResult): string {
  const { statistics, registers, updates, sets, options } = result;
  const share =
    statistics.requests === 0 ? 0 : (statistics.failed + statistics.unknown) / statistics.requests;
  const errors = Object.entries(statistics.errors)
    .sort((a, b) => b[1] - a[1])
    .map(([name, count]) => `${name} ${whole(count)}`);
  const lines = [
    '',
    `  requests          ${whole(statistics.requests)} (${options.rate}/s, ${options.nodes} nodes, seed ${options.seed})`,
    `  acknowledged      ${whole(statistics.acknowledged)}, of these ${whole(statistics.acknowledgedWrites)} writes and deletes`,
    `  lost              ${registers.lost}`,
    `  deleted returned  ${registers.deletedReturned + registers.expiredReturned}`,
    `  failed, yet seen  ${registers.failedSeen}`,
    `  strict keys       ${registers.strictKeys} with ${whole(registers.strictOperations)} operations: ` +
      `${registers.strictViolated} violated, ${registers.strictUnknown} undecided, ` +
      `${registers.readsBackwards} reads backwards`,
    `  strict updates    ${updatesText(updates.strict)}`,
    `  other updates     ${updatesText(updates.loose)} (allowed under PA/…)`,
    `  sets              ${whole(sets.added)} members added, ${whole(sets.removed)} removed: ${sets.violations.length === 0 ? 'each is where it must be' : 'see below'}`,
    `  errors            ${(share * 100).toFixed(2)} %: ${whole(statistics.failed)} failed, ${whole(statistics.unknown)} unknown` +
      (errors.length > 0 ? ` (${errors.join(', ')})` : ''),
    `  worst gap         ${ms(statistics.worstGapMs)} without an answer, at ${(statistics.worstGapAtMs / 1000).toFixed(1)} s`,
    `  latency           p50 ${ms(statistics.p50Ms)}, p99 ${ms(statistics.p99Ms)}, longest ${ms(statistics.maxMs)}`,
    `  after healing     nodes linked in ${ms(result.linkedMs)}, every client served in ${ms(result.progressMs)}` +
      (result.convergedMs === undefined ? '' : `, replicas equal in ${ms(result.convergedMs)}`),
    `  stale reads       ${registers.staleReads} (allowed under PA/…)`,
    `  own lag           ${ms(result.ownLagMs)} at most`,
    '',
    '     from    for  fault                     detected  recovered  failed  worst gap      p99',
    ...statistics.faults.map(faultLine),
    '',
    ...result.skipped,
    ...result.faults.map((fault) => `BROKEN: ${fault}`),
  ];
  return lines.join('\n');
}

function faultLine(fault: FaultStatistics): string {
  return [
    `  ${(fault.from / 1000).toFixed(1).padStart(7)}`,
    `${((fault.to - fault.from) / 1000).toFixed(1).padStart(5)}`,
    ` ${fault.name.padEnd(24)}`,
    ms(fault.detectedMs).padStart(9),
    ms(fault.recoveredMs).padStart(10),
    String(fault.failed).padStart(7),
    ms(fault.worstGapMs).padStart(10),
    ms(fault.p99Ms).padStart(8),
  ].join(' ');
}
