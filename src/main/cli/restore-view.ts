/** The output of `dure restore`. */

import { bytesOf, displayText, utf8ByteString } from '../../base/bytes.ts';
import { formatBytes, formatCount, formatDuration, plural } from '../../base/format.ts';
import { quotedKey } from '../../base/quoted-key.ts';
import { strictUtf8Text } from '../../base/utf8.ts';
import type { Backup } from '../../transfer/backup/repository.ts';
import { EVICTION_ADVICE } from '../../transfer/capacity.ts';
import type { Cluster } from '../../transfer/cluster.ts';
import { describeCluster } from '../../transfer/cluster-identity.ts';
import type { DatabaseKey } from '../../transfer/import/database-key.ts';
import type { SkippedKey } from '../../transfer/load-limits.ts';
import { type RestoreOptions, SECTIONS, type Section } from '../../transfer/restore/options.ts';
import type { KeyCounts, RestoreProgress, RestoreResult } from '../../transfer/restore/restore.ts';
import { bar } from './progress-line.ts';

/** The output of `--json`. */
export interface RestoreSummary extends Omit<RestoreResult, 'unmatched'> {
  readonly backup: string;
  /** That of the cluster that was backed up. */
  readonly clusterId: string | undefined;
  /** False if anything requested was left out or evicted, other than by `--skip-existing` or `--allow-eviction`. */
  readonly complete: boolean;
  readonly durationMs: number;
  /** The first keys that were left out. A key that is not UTF-8 has `keyBase64` instead of `key`. */
  readonly leftOut: readonly object[];
  /** Each `--prefix` that selects no key, if there is one. */
  readonly unmatchedPrefixes?: readonly string[];
  /** How many policies, libraries and users the backup has in the sections that were not restored. */
  readonly notRequested: Partial<Record<Section, number>>;
}

const nouns: Readonly<Record<Section, readonly [string, string]>> = {
  policies: ['policy', 'policies'],
  functions: ['function library', 'function libraries'],
  users: ['user', 'users'],
};

const phaseNames = {
  verifying: 'verifying checksums',
  checking: 'looking for existing keys',
  reading: 'reading the changes',
  comparing: 'comparing with the cluster',
  confirming: 'checking the result',
} as const;

const namedKeysMax = 5;

export function summaryOf(
  { id, clusterId, metadata }: Backup,
  options: RestoreOptions,
  { keys, evictions, unmatched, sections }: RestoreResult,
  leftOut: readonly SkippedKey[],
  durationMs: number,
): RestoreSummary {
  const results = Object.values(sections);
  const hasFailed = keys.failed > 0 || results.some(({ failed }) => failed.length > 0);
  const hasEvicted = evictions !== undefined && !options.allowsEviction;
  const hasSkipped = keys.skipped > 0 || results.some(({ kept }) => kept.length > 0);
  const notRequested: RestoreSummary['notRequested'] = {};
  for (const section of SECTIONS) {
    const count = metadata[section]?.length ?? 0;
    // Every cluster has the default user.
    const countMin = section === 'users' ? 2 : 1;
    if (count >= countMin && sections[section] === undefined) notRequested[section] = count;
  }
  return {
    backup: id,
    clusterId,
    complete:
      !hasFailed &&
      !hasEvicted &&
      (!hasSkipped || options.existing === 'skip') &&
      unmatched.length === 0 &&
      !matchesNothing(options, keys),
    durationMs: Math.round(durationMs),
    keys,
    evictions,
    leftOut: leftOut.map((key) => ({ ...keyJson(key), reason: key.reason, detail: key.detail })),
    ...(unmatched.length > 0 && { unmatchedPrefixes: unmatched.map(displayText) }),
    sections,
    notRequested,
  };
}

/** Returns true if `--database` or `--prefix` selects no key, which suggests a typing error. */
function matchesNothing(
  { selection }: RestoreOptions,
  { loaded, expired, skipped, failed, deleted = 0, uncovered = 0 }: KeyCounts,
): boolean {
  const isPartial =
    selection !== undefined && (selection.database !== undefined || selection.prefixes.length > 0);
  return isPartial && loaded + expired + skipped + failed + deleted + uncovered === 0;
}

export function keyJson({ database, key }: DatabaseKey): object {
  const text = strictUtf8Text(bytesOf(key));
  const name =
    text === undefined ? { keyBase64: Buffer.from(key, 'latin1').toString('base64') } : { key: text };
  return { database, ...name };
}

export function formatStart({ id, cluster, clusterId, keys, time }: Backup, target: Cluster): string {
  const age = formatDuration(Date.now() - time);
  const source = describeCluster(cluster, clusterId);
  return `Restoring backup ${id} (${plural(keys, 'key')} of cluster ${source}, ${age} old) into cluster ${describeCluster(target.name, target.id)}`;
}

export function formatProgress(progress: RestoreProgress): string {
  const share = `${bar(progress.share)} ${Math.floor(progress.share * 100)}%`;
  if (progress.phase === 'loading') {
    return `${share} loading: ${plural(progress.keys.loaded, 'key')}, ${formatBytes(progress.keys.bytes)}`;
  }
  return `${share} ${phaseNames[progress.phase]}`;
}

export function formatKey({ database, key }: DatabaseKey): string {
  return database === 0 ? quotedKey(key) : `${quotedKey(key)} in database ${database}`;
}

export function formatSkipped(key: SkippedKey): string {
  return `left out ${formatKey(key)}: ${key.detail}`;
}

export function formatRefusal(keys: readonly DatabaseKey[], id: string): string {
  return [
    'keys of this backup already exist in the cluster, such as:',
    ...keys.slice(0, namedKeysMax).map((key) => `  ${formatKey(key)}`),
    'Nothing was written. Repeat the command with one of:',
    '  --skip-existing  to keep existing keys, and restore the others',
    '  --replace        to overwrite them',
    `  --resume --backup ${id}  if a restore of this backup was interrupted`,
  ].join('\n');
}

export function formatSummary(
  summary: RestoreSummary,
  options: RestoreOptions,
  subject: string = `backup ${summary.backup}`,
): string {
  const { complete, durationMs, keys, evictions, sections, notRequested } = summary;
  const lines = [`Restored ${subject}${complete ? '' : ' only in part'} in ${formatDuration(durationMs)}`];
  if (options.selection !== undefined) lines.push(`  keys: ${formatKeyCounts(keys)}`);
  if (matchesNothing(options, keys)) lines.push('    no key of the backup matches --database and --prefix');
  else
    for (const prefix of summary.unmatchedPrefixes ?? [])
      lines.push(`    no key matches --prefix ${quotedKey(utf8ByteString(prefix))}`);
  let hasSkipped = keys.skipped > 0;
  for (const section of SECTIONS) {
    const result = sections[section];
    if (result === undefined) continue;
    hasSkipped ||= result.kept.length > 0;
    lines.push(
      `  ${section}: ${formatCount(result.restored)} restored`,
      ...result.kept.map((label) => `    skipped ${label}: it differs in this cluster`),
      ...result.failed.map((problem) => `    failed: ${problem}`),
    );
  }
  if (hasSkipped && options.existing !== 'skip') lines.push('To overwrite what was skipped, add --replace.');
  if (evictions !== undefined)
    lines.push(`${evictions.message}.`, ...(options.allowsEviction ? [] : [EVICTION_ADVICE]));
  const others = SECTIONS.filter((section) => section in notRequested);
  if (others.length > 0) {
    const counts = others.map((section) => plural(notRequested[section]!, ...nouns[section]));
    const flags = others.map((section) => `--${section}`).join(' ');
    lines.push(`Not requested: ${counts.join(', ')}. To restore them, use --no-keys ${flags}`);
  }
  return `${lines.join('\n')}\n`;
}

function formatKeyCounts({ loaded, bytes, expired, skipped, failed, deleted, uncovered }: KeyCounts): string {
  const counts = [
    `${formatCount(loaded)} ${deleted === undefined ? `loaded (${formatBytes(bytes)})` : `written or equal already, ${formatCount(deleted)} deleted`}`,
    `${formatCount(expired)} expired`,
    `${formatCount(skipped)} skipped because they exist`,
    ...(uncovered ? [`${formatCount(uncovered)} outside the feed left as they are`] : []),
    ...(failed > 0 ? [`${formatCount(failed)} failed`] : []),
  ];
  return counts.join(', ');
}
