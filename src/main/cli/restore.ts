/** `dure restore`. The summary goes to stdout, progress and warnings to stderr. */

import { latestBackupId } from '../../transfer/backup/latest.ts';
import { listBackupIds } from '../../transfer/backup/manifest.ts';
import { openStore } from '../../transfer/backup/open-store.ts';
import { type Backup, openBackup, selectBackupIds } from '../../transfer/backup/repository.ts';
import type { ObjectStore, StoreOptions } from '../../transfer/backup/store.ts';
import type { Cluster } from '../../transfer/cluster.ts';
import { TransferError } from '../../transfer/errors.ts';
import type { RestoreOptions } from '../../transfer/restore/options.ts';
import { KeysExist, restoreBackup } from '../../transfer/restore/restore.ts';
import { EXIT } from '../exit-codes.ts';
import type { SeedOptions } from './cluster-seeds.ts';
import { openSelectedCluster } from './open-cluster.ts';
import { Reporter } from './restore-reporter.ts';
import { formatRefusal, formatStart, formatSummary, summaryOf } from './restore-view.ts';

export interface RestoreRequest {
  readonly location: string;
  readonly store: StoreOptions;
  /** Undefined for the latest backup. */
  readonly id: string | undefined;
  readonly seeds: SeedOptions;
  readonly options: RestoreOptions;
  readonly json: boolean;
}

/** Returns the exit code. @throws TransferError */
export async function runRestore(request: RestoreRequest): Promise<number> {
  using store = await openStore(request.location, request.store);
  // A wrong location or ID is reported before any node is contacted.
  const opened = await openNamedOrLatest(store, request);
  using cluster = await openSelectedCluster(request.seeds, 'restore');
  const id = request.id ?? (await latestBackupId(store, await selectBackupIds(store, undefined), cluster.id));
  const backup = id === opened.id ? opened : await openBackup(store, id);
  if (backup.changes !== undefined && request.options.selection !== undefined) {
    process.stderr.write(
      `dure: warning: this restores none of the writes since the backup. To include them, add --at latest or --at TIME; "dure backup list ${store.location}" shows the times.\n`,
    );
  }
  return await restore(cluster, backup, request);
}

/** The latest backup may be one of the half-restored cluster, so a resumed restore must not choose it among several. */
async function openNamedOrLatest(store: ObjectStore, { id, options }: RestoreRequest): Promise<Backup> {
  if (options.isResumed && id === undefined && (await listBackupIds(store)).length > 1) {
    throw new TransferError(
      `${store.location} has several backups, so --resume needs --backup with the ID that the interrupted restore printed`,
    );
  }
  return await openBackup(store, id);
}

async function restore(cluster: Cluster, backup: Backup, { options, json }: RestoreRequest): Promise<number> {
  const startedAt = performance.now();
  const reporter = new Reporter(`--backup ${backup.id}`, options);
  reporter.progress.print(formatStart(backup, cluster));
  try {
    const result = await reporter.run(() => restoreBackup(cluster, backup, options, reporter));
    const summary = summaryOf(backup, options, result, reporter.leftOut, performance.now() - startedAt);
    process.stdout.write(
      json ? `${JSON.stringify(summary, undefined, 2)}\n` : formatSummary(summary, options),
    );
    return summary.complete ? 0 : EXIT.failed;
  } catch (error) {
    throw error instanceof KeysExist ? new TransferError(formatRefusal(error.keys, backup.id)) : error;
  }
}
