/** `dure backup`, and its subcommands `list`, `verify` and `prune`. Results go to stdout, progress and warnings to stderr. */

import { formatBytes, plural } from '../../base/format.ts';
import { ErrorReply } from '../../resp/value.ts';
import { type ArchiveResult, archiveChanges } from '../../transfer/archive/archiver.ts';
import { BackupFeed } from '../../transfer/archive/backup-feed.ts';
import { listArchive } from '../../transfer/archive/ends.ts';
import { FeedGap, LiveFeed } from '../../transfer/archive/live-feed.ts';
import { archiveProblems, mergedRanges, restorableRanges } from '../../transfer/archive/ranges.ts';
import { listBackups, summaryOf } from '../../transfer/backup/catalog.ts';
import { type BackupProgress, type CreateOptions, createBackup } from '../../transfer/backup/create.ts';
import { listBackupIds, type Manifest } from '../../transfer/backup/manifest.ts';
import { openStore } from '../../transfer/backup/open-store.ts';
import { type PruneOptions, prune } from '../../transfer/backup/prune.ts';
import { isShrunk } from '../../transfer/backup/shrinkage.ts';
import type { ObjectStore, StoreOptions } from '../../transfer/backup/store.ts';
import { verifyBackups } from '../../transfer/backup/verify.ts';
import type { Cluster } from '../../transfer/cluster.ts';
import { TransferError } from '../../transfer/errors.ts';
import { readClusterMetadata } from '../../transfer/metadata.ts';
import type { Argument } from '../../transfer/resp-connection.ts';
import { withSnapshot } from '../../transfer/snapshot.ts';
import { EXIT } from '../exit-codes.ts';
import { VERSION } from '../version.ts';
import {
  formatArchived,
  formatBackup,
  formatList,
  formatPruned,
  formatRestorable,
  formatShrunk,
  formatUnarchived,
  formatVerification,
} from './backup-view.ts';
import type { SeedOptions } from './cluster-seeds.ts';
import { openSelectedCluster } from './open-cluster.ts';
import { bar, ProgressLine } from './progress-line.ts';

export interface RepositoryRequest {
  readonly location: string;
  readonly store: StoreOptions;
  readonly json: boolean;
}

export interface BackupOptions extends Pick<CreateOptions, 'isFull' | 'acceptedId' | 'mayShrink'> {
  readonly seeds: SeedOptions;
  readonly bytesPerSecond: number | undefined;
}

/** How long an interrupted backup may take to delete its files. */
const cleanupMs = 10_000;
export const progress: ProgressLine = new ProgressLine(process.stderr);

export async function runBackup(request: RepositoryRequest, options: BackupOptions): Promise<number> {
  using store = await openStore(request.location, request.store);
  const startedAt = performance.now();
  using cluster = await openSelectedCluster(options.seeds, 'backup');
  return await interruptible(async (signal) => {
    const live = await LiveFeed.open(cluster).catch(feedFailure);
    const feed = live instanceof LiveFeed ? new BackupFeed(store, live, { signal, warn }) : undefined;
    const manifest = await backUp(cluster, store, feed, options, signal).finally(() => feed?.close());
    const mark = isShrunk(manifest) ? ['SHRUNK'] : [];
    await record(cluster, 'the backup', ['RECORD', manifest.time, store.location, manifest.id, ...mark]);
    const outcome = live instanceof TransferError ? live : await feed?.finish(manifest).catch(feedFailure);
    const archived = outcome instanceof TransferError ? undefined : outcome;
    if (outcome instanceof TransferError) warn(formatUnarchived(outcome.message));
    if (archived !== undefined) await record(cluster, 'the archive', ['ARCHIVED', archived.until]);
    const summary = { location: store.location, ...summaryOf(manifest), archived };
    const lines = formatBackup(summary, performance.now() - startedAt);
    print(request, summary, archived === undefined ? lines : [...lines, formatArchived(archived)]);
    if (!isShrunk(manifest)) return outcome instanceof TransferError ? EXIT.failed : 0;
    warn(formatShrunk(summary));
    return EXIT.shrunk;
  });
}

/** A failure of the change feed is reported once the backup is stored. */
function feedFailure(error: unknown): TransferError {
  if (error instanceof TransferError) return error;
  throw error;
}

export async function runArchive(request: RepositoryRequest, seeds: SeedOptions): Promise<number> {
  using store = await openStore(request.location, request.store);
  using cluster = await openSelectedCluster(seeds, 'backup');
  const backupCommand = `"dure backup ${store.location}"`;
  const onProgress = ({ records, bytes }: ArchiveResult): void =>
    progress.show(`${plural(records, 'record')} archived, ${formatBytes(bytes)}`);
  try {
    const live = await LiveFeed.open(cluster);
    if (live === undefined)
      throw new TransferError(
        `the change feed is off, so nothing was archived. Run "dure changes enable", and then ${backupCommand}`,
      );
    const archived = await archiveChanges(store, live, { warn, onProgress });
    await record(cluster, 'the archive', ['ARCHIVED', archived.until]);
    print(request, { location: store.location, archived }, [formatArchived(archived)]);
    return 0;
  } catch (error) {
    if (!(error instanceof FeedGap)) throw error;
    throw new TransferError(
      `${error.message}.\nNo later change is archived or can be restored until you make a backup, with ${backupCommand}.`,
    );
  }
}

async function backUp(
  cluster: Cluster,
  store: ObjectStore,
  feed: BackupFeed | undefined,
  { isFull, acceptedId, mayShrink, bytesPerSecond }: BackupOptions,
  signal: AbortSignal,
): Promise<Manifest> {
  const onProgress = ({ snapshots, share, keys, recordBytes, storedBytes }: BackupProgress): void => {
    const counts = `${plural(keys, 'key')}, ${formatBytes(recordBytes)} read, ${formatBytes(storedBytes)} stored`;
    showProgress(share, snapshots === 1 ? counts : `of snapshot ${snapshots}: ${counts}`);
  };
  try {
    const omissions: string[] = [];
    const metadata = await readClusterMetadata(cluster, (message) => omissions.push(message));
    omissions.forEach(warn);
    return await createBackup(
      store,
      {
        cluster: cluster.name,
        clusterId: cluster.id,
        version: VERSION,
        metadata,
        omissions,
        withSnapshot: (use) =>
          withSnapshot(cluster, { bytesPerSecond, signal, feedCursor: feed?.cursor, warn }, use),
        confirm: feed?.confirm,
      },
      { isFull, acceptedId, mayShrink, signal, warn, onProgress },
    );
  } catch (error) {
    if (!(error instanceof TransferError)) throw error;
    throw new TransferError(`${error.message}\nThe backup did not complete. Earlier backups are unchanged.`);
  }
}

/** Aborts the signal on Ctrl-C or SIGTERM, and exits if `run` does not end soon afterwards. */
async function interruptible<T>(run: (signal: AbortSignal) => Promise<T>): Promise<T> {
  const controller = new AbortController();
  let deadline: NodeJS.Timeout | undefined;
  const interrupt = (name: NodeJS.Signals): void => {
    controller.abort(new TransferError(`interrupted by ${name}`));
    deadline ??= setTimeout(() => {
      progress.print(`dure: interrupted by ${name}. A later prune deletes the files of this run.`);
      process.exit(EXIT.failed);
    }, cleanupMs);
  };
  process.on('SIGINT', interrupt).on('SIGTERM', interrupt);
  try {
    return await run(controller.signal);
  } finally {
    clearTimeout(deadline);
    process.off('SIGINT', interrupt).off('SIGTERM', interrupt);
  }
}

/** Reports a backup or the archive to the cluster, for its status and metrics. A failure does not affect the files. */
async function record(cluster: Cluster, subject: string, args: readonly Argument[]): Promise<void> {
  try {
    const reply = await cluster.call(['DURE.BACKUP', ...args]);
    if (reply instanceof ErrorReply) throw new TransferError(reply.text);
  } catch (error) {
    if (!(error instanceof TransferError)) throw error;
    warn(`${subject} is complete, but "dure status" and the metrics will not show it: ${error.message}`);
  }
}

export async function runList(request: RepositoryRequest): Promise<number> {
  using store = await openStore(request.location, request.store);
  const listing = await listBackups(store, await listBackupIds(store));
  const backups = [...listing.backups, ...listing.unreadable].sort((a, b) => (a.id < b.id ? 1 : -1));
  const { location } = store;
  const archive = await listArchive(store);
  const restorable = mergedRanges(restorableRanges(listing.backups, archive.segments));
  const problems = archiveProblems(listing.backups, archive);
  print(request, { location, backups, restorable, archiveProblems: problems }, [
    ...formatList(location, backups, Date.now()),
    ...formatRestorable(restorable, problems),
  ]);
  return 0;
}

export async function runVerify(request: RepositoryRequest, id: string | undefined): Promise<number> {
  using store = await openStore(request.location, request.store);
  const result = await verifyBackups(store, id, (share) => showProgress(share, 'verified'), warn);
  const { location } = store;
  print(request, { location, ...result }, formatVerification(location, result));
  const hasProblems = result.backups.some(({ problems }) => problems.length > 0);
  return hasProblems || result.archiveProblems.length > 0 ? EXIT.failed : 0;
}

export async function runPrune(
  request: RepositoryRequest,
  rules: Omit<PruneOptions, 'warn'>,
): Promise<number> {
  using store = await openStore(request.location, request.store);
  const result = await prune(store, { ...rules, warn });
  const { location } = store;
  print(
    request,
    { location, dryRun: rules.isDryRun, ...result },
    formatPruned(location, result, rules.isDryRun),
  );
  return 0;
}

function showProgress(share: number, text: string): void {
  progress.show(`${bar(share)} ${Math.floor(share * 100)}% ${text}`);
}

function warn(message: string): void {
  progress.print(`dure: warning: ${message}`);
}

function print({ json }: RepositoryRequest, result: object, lines: readonly string[]): void {
  progress.clear();
  process.stdout.write(`${json ? JSON.stringify(result) : lines.join('\n')}\n`);
}
