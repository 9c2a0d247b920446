/** Writes a restore's progress, warnings and left-out keys to stderr. */

import { TransferError } from '../../transfer/errors.ts';
import type { SkippedKey } from '../../transfer/load-limits.ts';
import type { RestoreOptions } from '../../transfer/restore/options.ts';
import type { RestoreListener } from '../../transfer/restore/restore.ts';
import { EXIT } from '../exit-codes.ts';
import { ProgressLine } from './progress-line.ts';
import { formatProgress, formatSkipped } from './restore-view.ts';

/** The most keys that are named for existing, and the most in the JSON summary. */
const listedKeysMax = 20;

export class Reporter implements RestoreListener {
  readonly progress: ProgressLine = new ProgressLine(process.stderr);
  /** The first keys that were left out. */
  readonly leftOut: SkippedKey[] = [];
  readonly #resumeFlags: string;
  readonly #options: RestoreOptions;
  #isWriting = false;
  #isOwnUserChanged = false;
  #phase = '';
  #shownAt = 0;

  /** @param resumeFlags select the same data in another run */
  constructor(resumeFlags: string, options: RestoreOptions) {
    this.#resumeFlags = resumeFlags;
    this.#options = options;
  }

  /** What it means for the data if the restore stops now. */
  get consequence(): string {
    if (!this.#isWriting) return 'Nothing was written.';
    const login = this.#isOwnUserChanged
      ? "\nThe cluster may have the backup's users by now. If so, log in as one of them, with --user and DURE_PASSWORD."
      : '';
    return `The restore is incomplete. To finish it, repeat the command with --resume ${this.#resumeFlags}${login}`;
  }

  /** Runs a restore, and adds the consequence to a failure or an interruption. @throws TransferError */
  async run<T>(restore: () => Promise<T>): Promise<T> {
    const interrupt = (signal: NodeJS.Signals): void => {
      this.progress.print(`dure: interrupted by ${signal}.\n${this.consequence}`);
      process.exit(EXIT.failed);
    };
    process.on('SIGINT', interrupt).on('SIGTERM', interrupt);
    try {
      return await restore();
    } catch (error) {
      throw error instanceof TransferError
        ? new TransferError(`${error.message}\n${this.consequence}`)
        : error;
    } finally {
      this.progress.clear();
      process.off('SIGINT', interrupt).off('SIGTERM', interrupt);
    }
  }

  readonly warn = (message: string): void => this.progress.print(`dure: warning: ${message}`);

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
    if (isListed || !exists) this.progress.print(formatSkipped(key));
  }
}
