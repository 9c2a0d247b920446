/** Formats the results of `dure backup` and its subcommands as lines of text. */

import { formatBytes, formatCount, formatDuration, plural } from '../../base/format.ts';
import type { BackupSummary } from '../../transfer/backup/catalog.ts';
import { LEASE_MS } from '../../transfer/backup/lease.ts';
import type { PruneResult } from '../../transfer/backup/prune.ts';
import type { Verification } from '../../transfer/backup/verify.ts';
import { describeCluster } from '../../transfer/cluster-identity.ts';
import { alignedLines } from './output.ts';

/** A backup with a damaged manifest has only an ID and problems. */
export type ListEntry = Partial<BackupSummary> & {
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

export function formatList(location: string, backups: readonly ListEntry[], now: number): string[] {
  if (backups.length === 0) return [`There is no complete backup in ${location}.`];
  const cell = (value: number | undefined, format: (value: number) => string): string =>
    value === undefined ? '-' : format(value);
  const titles = ['ID', 'AGE', 'CLUSTER', 'CLUSTER ID', 'KEYS', 'SIZE', 'NEW', 'STATE'];
  const rows = backups.map(({ id, time, cluster, clusterId, keys, bytes, newBytes, omissions, problems }) => [
    id,
    cell(time, (at) => formatDuration(now - at)),
    cluster ?? '-',
    cluster === undefined ? '-' : (clusterId ?? 'none'),
    cell(keys, formatCount),
    cell(bytes, formatBytes),
    cell(newBytes, formatBytes),
    problems.length > 0 ? 'damaged' : omissions?.length ? 'lacks metadata' : 'complete',
  ]);
  const table = alignedLines([titles, ...rows]);
  const notes = new Set(backups.flatMap(({ problems, omissions = [] }) => [...problems, ...omissions]));
  return notes.size === 0 ? table : [...table, '', ...notes];
}

export function formatVerification(location: string, { backups, files, bytes }: Verification): string[] {
  const problems = new Set(backups.flatMap((backup) => backup.problems));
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
