/**
 * The machine mark: a small file that tells, after a power loss, that the last commits may be gone.
 *
 * A commit of durability `interval` survives the death of the process, not that of the machine, and no file of the
 * engine shows that such a commit ever was there. So before the first such commit the mark says `at-work` and names the boot
 * of the machine. A process that finds it so under a later boot knows that the machine went down with commits that may
 * not have been synced.
 *
 * The boot is named by the id that Linux draws, and elsewhere by its time. A clock that was set since then looks like another
 * boot, which costs a comparison with the other replicas.
 */

import { closeSync, fsyncSync, openSync, readFileSync, writeSync } from 'node:fs';
import { uptime } from 'node:os';
import { join } from 'node:path';
import { syncPath } from './durable-file.ts';
import { PRIVATE_FILE } from './private-files.ts';

const bootIdPath = '/proc/sys/kernel/random/boot_id';
const atWork = 'at-work';
const clean = 'clean';

function markPath(directory: string): string {
  return join(directory, 'machine');
}

/** The time of one boot, computed twice, differs by less than this, and a machine takes longer to come up again; seconds. */
const bootSlackSeconds = 5;

/** When this machine was booted, seconds since 1970. */
export function bootTime(): string {
  return String(Math.round(Date.now() / 1000 - uptime()));
}

function bootName(): string {
  try {
    return readFileSync(bootIdPath, 'utf8').trim() || bootTime();
  } catch {
    return bootTime();
  }
}

function isSameBoot(one: string, other: string): boolean {
  return one === other || Math.abs(Number(one) - Number(other)) < bootSlackSeconds;
}

export class MachineMark {
  readonly #directory: string;
  readonly #boot: string;
  /** The machine went down while commits may not have been durable, in words; undefined if not so. */
  readonly loss: string | undefined;
  #text = '';

  /** Reads the mark that the last process left. */
  constructor(directory: string, boot: string = bootName()) {
    this.#directory = directory;
    this.#boot = boot;
    try {
      this.#text = readFileSync(markPath(directory), 'utf8').trim();
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
    }
    const [state, bootBefore] = this.#text.split(' ');
    const went = state === atWork && bootBefore !== undefined && !isSameBoot(bootBefore, boot);
    this.loss = went
      ? 'the machine went down before the last writes were synced (durability interval), so some that were acknowledged may be gone'
      : undefined;
  }

  /**
   * Says, durably, whether there may be commits that are not synced: before the first one, and when all are.
   * @throws the system's error
   */
  set(isAtWork: boolean): void {
    const text = `${isAtWork ? atWork : clean} ${this.#boot}`;
    const isNeeded = isAtWork || this.#text.startsWith(atWork);
    if (!isNeeded || text === this.#text) return;
    // In place, since there may be no space, and of one length: a torn write leaves one or the other, or what means nothing.
    closeSync(openSync(markPath(this.#directory), 'a', PRIVATE_FILE));
    const handle = openSync(markPath(this.#directory), 'r+');
    try {
      writeSync(handle, text.padEnd(63).concat('\n'), 0);
      fsyncSync(handle);
    } finally {
      closeSync(handle);
    }
    syncPath(this.#directory);
    this.#text = text;
  }
}
