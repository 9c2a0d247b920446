/** `dure restore`. The summary goes to stdout, progress and warnings to stderr. */

import { type Backup, openRepository, type Repository } from '../../transfer/backup/repository.ts';
import type { StoreOptions } from '../../transfer/backup/store.ts';
import type { Cluster } from '../../transfer/cluster.ts';
import { TransferError } from '../../transfer/errors.ts';
import type { SkippedKey } from '../../transfer/load-limits.ts';
import type { RestoreOptions } from '../../transfer/restore/options.ts';
import { KeysExist, type RestoreListener, restoreBackup } from '../../transfer/restore/restore.ts';
import { EXIT } from '../exit-codes.ts';
import type { SeedOptions } from './cluster-seeds.ts';
import { openSelectedCluster } from './open-cluster.ts';
import { ProgressLine } from './progress-line.ts';
import {
  formatProgress,
  formatRefusal,
  formatSkipped,
  formatStart,
  formatSummary,
  summaryOf,
} from './restore-view.ts';

export interface RestoreRequest {
  readonly location: string;
  readonly store: StoreOptions;
  /** Undefined for the latest backup. */
  readonly id: string | undefined;
  readonly seeds: SeedOptions;
  readonly options: RestoreOptions;
  readonly json: boolean;
}

/** The most keys that are named for existing, and the most in the JSON summary. */
const listedKeysMax = 20;

/** Returns the exit code. @throws TransferError */
export async function runRestore(request: RestoreRequest): Promise<number> {
  const repository = await openRepository(request.location, request.store);
  let cluster: Cluster | undefined;
  try {
    // A wrong location or ID is reported before any node is contacted.
    const opened = await openNamedOrLatest(repository, request);
    cluster = await openSelectedCluster(request.seeds, 'restore');
    const id = request.id ?? (await repository.latestBackupId(cluster.id));
    return await restore(cluster, id === opened.id ? opened : await repository.backup(id), request);
  } finally {
    cluster?.close();
    repository.close();
  }
}

/** The latest backup may be one of the half-restored cluster, so a resumed restore must not choose it among several. */
async function openNamedOrLatest(repository: Repository, { id, options }: RestoreRequest): Promise<Backup> {
  if (options.isResumed && id === undefined && (await repository.backupIds()).length > 1) {
    throw new TransferError(
      `${repository.location} has several backups, so --resume needs --backup with the ID that the interrupted restore printed`,
    );
  }
  return await repository.backup(id);
}

async function restore(cluster: Cluster, backup: Backup, { options, json }: RestoreRequest): Promise<number> {
  const startedAt = performance.now();
  const reporter = new Reporter(backup.id, options);
  const interrupt = (signal: NodeJS.Signals): void => {
    reporter.print(`dure: interrupted by ${signal}.\n${reporter.consequence}`);
    process.exit(EXIT.failed);
  };
  process.on('SIGINT', interrupt).on('SIGTERM', interrupt);
  reporter.print(formatStart(backup, cluster));
  try {
    const result = await restoreBackup(cluster, backup, options, reporter);
    const summary = summaryOf(backup, options, result, reporter.leftOut, performance.now() - startedAt);
    reporter.progress.clear();
    process.stdout.write(
      json ? `${JSON.stringify(summary, undefined, 2)}\n` : formatSummary(summary, options),
    );
    return summary.complete ? 0 : EXIT.failed;
  } catch (error) {
    reporter.progress.clear();
    if (error instanceof KeysExist) throw new TransferError(formatRefusal(error.keys, backup.id));
    throw error instanceof TransferError
      ? new TransferError(`${error.message}\n${reporter.consequence}`)
      : error;
  } finally {
    process.off('SIGINT', interrupt).off('SIGTERM', interrupt);
  }
}

/** Writes progress, warnings and left-out keys to stderr. */
class Reporter implements RestoreListener {
  readonly progress = new ProgressLine(process.stderr);
  /** The first keys that were left out. */
  readonly leftOut: SkippedKey[] = [];
  readonly #id: string;
  readonly #options: RestoreOptions;
  #isWriting = false;
  #isOwnUserChanged = false;
  #phase = '';
  #shownAt = 0;

  constructor(id: string, options: RestoreOptions) {
    this.#id = id;
    this.#options = options;
  }

  /** What it means for the data if the restore stops now. */
  get consequence(): string {
    if (!this.#isWriting) return 'Nothing was written.';
    const login = this.#isOwnUserChanged
      ? "\nThe cluster may have the backup's users by now. If so, log in as one of them, with --user and DURE_PASSWORD."
      : '';
    return `The restore is incomplete. To finish it, repeat the command with --resume --backup ${this.#id}${login}`;
  }

  print(text: string): void {
    this.progress.clear();
    process.stderr.write(`${text}\n`);
  }

  readonly warn = (message: string): void => this.print(`dure: warning: ${message}`);

  readonly onProgress: RestoreListener['onProgress'] = (progress) => {
    const isNewPhase = progress.phase !== this.#phase;
    if (!isNewPhase && performance.now() - this.#shownAt < 100) return;
    this.#phase = progress.phase;
    this.#shownAt = performance.now();
    this.progress.show(formatProgress(progress), isNewPhase);
  };

  onWriting(): void {
    this.#isWriting = true;
  }

  onOwnUserChanging(): void {
    this.#isOwnUserChanged = true;
  }

  onSkipped(key: SkippedKey): void {
    const exists = key.reason === 'exists';
    if (exists && this.#options.existing === 'skip') return;
    const isListed = this.leftOut.length < listedKeysMax;
    if (isListed) this.leftOut.push(key);
    if (isListed || !exists) this.print(formatSkipped(key));
  }
}
