/** Formats the results of `dure backup` and its subcommands as lines of text. */

import { formatBytes, formatCount, formatDuration, plural } from '../../base/format.ts';
import type { ArchiveResult } from '../../transfer/archive/archiver.ts';
import { describeRanges, type TimeRange, timeText } from '../../transfer/archive/ranges.ts';
import type { BackupSummary } from '../../transfer/backup/catalog.ts';
import { LEASE_MS } from '../../transfer/backup/lease.ts';
import type { PruneResult } from '../../transfer/backup/prune.ts';
import { describeLosses } from '../../transfer/backup/shrinkage.ts';
import type { Verification } from '../../transfer/backup/verify.ts';
import { describeCluster } from '../../transfer/cluster-identity.ts';
import { alignedLines } from './output.ts';

/** A backup with a damaged manifest has only an ID and problems. */
type ListEntry = Partial<BackupSummary> & {
  readonly id: string;
  readonly problems: readonly string[];
};

export function formatBackup(summary: BackupSummary & { location: string }, elapsedMs: number): string[] {
  const { id, cluster, clusterId, location, keys, bytes, newBytes } = summary;
  return [
    `Backed up ${plural(keys, 'key')} of cluster ${describeCluster(cluster, clusterId)} to ${location} in ${formatDuration(elapsedMs)}.`,
    `Backup ${id} has ${formatBytes(bytes)}, of which ${formatBytes(newBytes)} are new.`,
  ];
}

export function formatArchived({ records, bytes, until }: ArchiveResult): string {
  return `Archived ${plural(records, 'record')} of the change feed (${formatBytes(bytes)}), which is complete until ${timeText(until)}.`;
}

export function formatUnarchived(reason: string): string {
  return `the backup is complete, but the change feed is not archived, so "dure restore --at" cannot start from it: ${reason}`;
}

export function formatRestorable(ranges: readonly TimeRange[], problems: readonly string[]): string[] {
  const times = [
    '',
    '"dure restore --at" can restore these times, and later ones whose changes the running cluster still has:',
    ...describeRanges(ranges),
  ];
  return [...(ranges.length > 0 ? times : []), ...(problems.length > 0 ? ['', ...problems] : [])];
}

export function formatShrunk({ id, location, losses }: BackupSummary & { location: string }): string {
  return [
    `backup ${id} has shrunk sharply: ${describeLosses(losses)}.`,
    'It is stored, but does not count as good: prune keeps the earlier backups, and a restore must name its backup.',
    `  If data was lost, restore the last good backup; "dure backup list ${location}" shows it.`,
    `  If the data was deleted on purpose, repeat this command with --accept ${id}`,
    '  If such a database is a cache or a queue, always add --may-shrink with its number.',
  ].join('\n');
}

function stateOf({ problems, losses, omissions }: ListEntry): string {
  if (problems.length > 0) return 'damaged';
  if (losses?.length) return 'shrunk';
  return omissions?.length ? 'lacks metadata' : 'complete';
}

export function formatList(location: string, backups: readonly ListEntry[], now: number): string[] {
  if (backups.length === 0) return [`There is no complete backup in ${location}.`];
  const cell = (value: number | undefined, format: (value: number) => string): string =>
    value === undefined ? '-' : format(value);
  const titles = ['ID', 'AGE', 'CLUSTER', 'CLUSTER ID', 'KEYS', 'SIZE', 'NEW', 'STATE'];
  const rows = backups.map((backup) => [
    backup.id,
    cell(backup.time, (at) => formatDuration(now - at)),
    backup.cluster ?? '-',
    backup.cluster === undefined ? '-' : (backup.clusterId ?? 'none'),
    cell(backup.keys, formatCount),
    cell(backup.bytes, formatBytes),
    cell(backup.newBytes, formatBytes),
    stateOf(backup),
  ]);
  const table = alignedLines([titles, ...rows]);
  const notes = new Set(backups.flatMap(({ problems, omissions = [] }) => [...problems, ...omissions]));
  for (const { id, losses = [] } of backups)
    if (losses.length > 0) notes.add(`${id} has shrunk sharply: ${describeLosses(losses)}`);
  return notes.size === 0 ? table : [...table, '', ...notes];
}

export function formatVerification(
  location: string,
  { backups, archiveProblems, files, bytes }: Verification,
): string[] {
  const problems = new Set([...backups.flatMap((backup) => backup.problems), ...archiveProblems]);
  const clusters = new Set(
    backups.flatMap(({ cluster, clusterId }) =>
      cluster === undefined ? [] : describeCluster(cluster, clusterId),
    ),
  );
  const origin = clusters.size === 0 ? '' : ` of cluster ${[...clusters].join(' and ')}`;
  const checked = `Verified ${plural(backups.length, 'backup')}${origin}: ${plural(files, 'file')}, ${formatBytes(bytes)}.`;
  if (problems.size === 0) return [`${checked} All checksums match.`];
  return [
    ...problems,
    '',
    ...backups.map(({ id, problems }) => `${id}  ${problems.length === 0 ? 'intact' : 'damaged'}`),
    ...(archiveProblems.length > 0
      ? [`The archive of changes is damaged. "dure backup list ${location}" shows the times that remain.`]
      : []),
    '',
    `${checked} Make a new backup now: "dure backup --full ${location}" shares no file with these.`,
  ];
}

export function formatPruned(location: string, result: PruneResult, isDryRun: boolean): string[] {
  const { kept, deleted, files, bytes, running } = result;
  const verb = isDryRun ? 'Would delete' : 'Deleted';
  const size = files === 0 ? '' : ` (${formatBytes(bytes)})`;
  const lines = [
    ...deleted.map(({ id }) => `${verb} backup ${id}.`),
    `${verb} ${plural(files, 'unused file')}${size}, leaving ${plural(kept.length, 'backup')} in ${location}.`,
  ];
  const shrunk = kept.filter(({ losses }) => losses.length > 0).length;
  if (shrunk > 0)
    lines.push(
      `Not counted as good: ${plural(shrunk, 'shrunk backup')}. "dure backup list ${location}" shows the losses.`,
    );
  if (new Set(kept.map(({ clusterId }) => clusterId)).size > 1)
    lines.push(
      'They have several cluster ids, each counted on its own. --drop-cluster deletes the backups of one.',
    );
  if (running.length === 0) return lines;
  return [
    ...lines,
    `Unused files stay until the next prune, because backup ${running.join(', ')} is running, or was killed less ` +
      `than ${formatDuration(LEASE_MS)} ago.`,
  ];
}
