/** Formats the reports of `dure top` and `dure usage`. Names come last in a row, because their width in a terminal is unknown. */

import {
  formatBytes,
  formatCount,
  formatMargin,
  formatRate,
  formatShare,
  plural,
} from '../../base/format.ts';
import { keyLabel, prefixLabel } from '../../base/key-label.ts';
import { REPORT_LIMITS } from '../../http/reports/limits.ts';
import type {
  AccessRates,
  PrefixJson,
  ReportQuery,
  TopResponse,
  UsageResponse,
} from '../../http/reports/schemas.ts';
import { alignedLines } from './output.ts';

const marginsMean = 'A figure is within its ± with 95% confidence.';
const restricted = 'Only the keys that this user may read are included.';

function estimate(format: (value: number) => string, value: number, margin: number): string {
  return `${format(value)} ${formatMargin(value, margin)}`.trimEnd();
}

/** Aligns the figures to the right. A column without content, such as that of margins in an exact report, is left out. */
function table(rows: readonly (readonly string[])[]): string[] {
  const kept = rows.map((row) => row.filter((_, column) => rows.some((each) => each[column] !== '')));
  return ['', ...alignedLines(kept, (column) => column < kept[0]!.length - 1).map((line) => `  ${line}`)];
}

/** A key that has no further separator counts under the selected prefix itself, which does not stand for all keys there. */
function groupLabel({ prefix, prefixBase64 }: PrefixJson, query: ReportQuery): string {
  const label = prefixLabel(prefix, prefixBase64);
  return prefix === (query.prefix ?? '')
    ? `${label} (no ${prefix === '' ? '' : 'further '}separator)`
    : label;
}

export function renderTop(report: TopResponse, query: ReportQuery): string {
  const { total, keys, prefixes, nodes, seconds, sampledShare } = report;
  const list = (
    title: string,
    rows: readonly (readonly [AccessRates & { db: number }, string])[],
  ): string[] =>
    table([
      ['READS/S', '', 'WRITES/S', '', 'DB', title],
      ...rows.map(([{ reads, readsMargin, writes, writesMargin, db }, label]) => [
        formatRate(reads),
        formatMargin(reads, readsMargin),
        formatRate(writes),
        formatMargin(writes, writesMargin),
        String(db),
        label,
      ]),
    ]);
  const reads = estimate(formatRate, total.reads, total.readsMargin);
  const writes = estimate(formatRate, total.writes, total.writesMargin);
  const isIdle = total.reads + total.writes === 0;
  const noKey = isIdle ? `No key ${sampledShare < 1 ? 'of the sample ' : ''}matches.` : 'No key stands out.';
  return [
    `${reads} reads and ${writes} writes of keys per second, at ${plural(nodes.length, 'node')} over ${seconds} s`,
    ...(keys.length === 0
      ? ['', isIdle && sampledShare === 1 ? 'No key was accessed.' : noKey]
      : list(
          'KEY',
          keys.map((each) => [each, keyLabel(each.key, each.keyBase64)]),
        )),
    ...(prefixes.length === 0
      ? []
      : list(
          'PREFIX',
          prefixes.map((each) => [each, groupLabel(each, query)]),
        )),
    '',
    sampledShare === 1
      ? 'Every access was counted.'
      : `Estimated from ${formatShare(sampledShare)} of the accesses. ${marginsMean}`,
    ...(report.isRestricted ? [restricted] : []),
    '',
  ].join('\n');
}

export function renderUsage(report: UsageResponse, query: ReportQuery): string {
  const { total, prefixes, sampledShare, hasMore } = report;
  if (report.nodes.length === 0) return '';
  const keys = estimate(formatCount, total.keys, total.keysMargin);
  const rows = prefixes.map((each) => [
    formatCount(each.keys),
    formatMargin(each.keys, each.keysMargin),
    formatBytes(each.bytes),
    formatMargin(each.bytes, each.bytesMargin),
    `${((100 * each.bytes) / total.bytes).toFixed(1)}%`,
    String(each.db),
    groupLabel(each, query),
  ]);
  const advice = query.seconds === REPORT_LIMITS.seconds ? '' : ' More --seconds read more.';
  return [
    `${keys} ${total.keys === 1 ? 'key' : 'keys'} in ${estimate(formatBytes, total.bytes, total.bytesMargin)}, for one replica and before compression`,
    ...(rows.length === 0 ? [] : table([['KEYS', '', 'BYTES', '', 'SHARE', 'DB', 'PREFIX'], ...rows])),
    '',
    ...(hasMore ? ['There are more prefixes than --limit.'] : []),
    sampledShare === 1
      ? `Every key${report.partitionsMissing > 0 ? ' of the available partitions' : ''} was counted.`
      : `Estimated from ${formatShare(sampledShare)} of the data. ${marginsMean}${advice}`,
    ...(report.isRestricted ? [restricted] : []),
    '',
  ].join('\n');
}

/** Names the members that have not contributed, and says what that means for the figures. */
export function missingLines(report: TopResponse | UsageResponse): string[] {
  if (!('partitions' in report))
    return report.missing.map(({ node, problem }) => `the clients of ${node} are not included: ${problem}`);
  const { missing, partitions, partitionsMissing } = report;
  const lines = missing.map(({ node, problem }) => `${node} was not read: ${problem}`);
  if (partitionsMissing > 0) {
    const share = `${formatCount(partitionsMissing)} of ${plural(partitions, 'partition')}`;
    return [...lines, `the keys of ${share} are not included, because no replica could be read`];
  }
  return lines.length === 0 ? [] : [...lines, 'other replicas were read instead, so no key is left out'];
}
