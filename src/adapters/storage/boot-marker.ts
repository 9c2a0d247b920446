/**
 * The boot marker: the file `machine`, which reveals after a power loss that the last commits may be gone.
 *
 * A commit with durability `interval` survives a process crash but not a machine crash, and leaves no trace
 * in the engine's files if it is lost. So before the first such commit, the marker is set to `at-work` with
 * the current boot id. A process that finds this state under a different boot knows that the machine went
 * down with possibly unsynced commits.
 *
 * The boot id comes from Linux; elsewhere the boot time is used. A clock change then looks like a reboot,
 * which costs only an unnecessary comparison with the other replicas.
 */

import { closeSync, fsyncSync, openSync, readFileSync, rmSync, writeSync } from 'node:fs';
import { uptime } from 'node:os';
import { join } from 'node:path';
import { syncPath } from './durable-file.ts';
import { PRIVATE_FILE } from './private-files.ts';

const bootIdPath = '/proc/sys/kernel/random/boot_id';
const atWork = 'at-work';
const clean = 'clean';

function markerPath(directory: string): string {
  return join(directory, 'machine');
}

/**
 * Tolerance for comparing boot times, in seconds: above the error of computing one, and below the duration of
 * a reboot.
 */
const bootSlackSeconds = 5;

/** Returns the machine's boot time in seconds since 1970. */
export function bootTime(): string {
  return String(Math.round(Date.now() / 1000 - uptime()));
}

function bootId(): string {
  try {
    return readFileSync(bootIdPath, 'utf8').trim() || bootTime();
  } catch {
    return bootTime();
  }
}

function isSameBoot(one: string, other: string): boolean {
  return one === other || Math.abs(Number(one) - Number(other)) < bootSlackSeconds;
}

/** Call it when the store is deleted. */
export function deleteBootMarker(directory: string): void {
  rmSync(markerPath(directory), { force: true });
}

export class BootMarker {
  readonly #directory: string;
  readonly #boot: string;
  /** A description of the possible loss, if the machine went down with unsynced commits. */
  readonly loss: string | undefined;
  #text = '';

  /** Reads the marker left by the previous process. */
  constructor(directory: string, boot: string = bootId()) {
    this.#directory = directory;
    this.#boot = boot;
    try {
      this.#text = readFileSync(markerPath(directory), 'utf8').trim();
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
    }
    const [state, bootBefore] = this.#text.split(' ');
    const wasUncleanReboot = state === atWork && bootBefore !== undefined && !isSameBoot(bootBefore, boot);
    this.loss = wasUncleanReboot
      ? 'the machine went down before the last writes were synced (durability interval), so some acknowledged writes may be lost'
      : undefined;
  }

  /**
   * Durably records whether unsynced commits may exist. Set it before the first one, and clear it once all
   * are synced.
   * @throws the system's error
   */
  set(mayHaveUnsynced: boolean): void {
    const text = `${mayHaveUnsynced ? atWork : clean} ${this.#boot}`;
    const isNeeded = mayHaveUnsynced || this.#text.startsWith(atWork);
    if (!isNeeded || text === this.#text) return;
    // Overwrite in place, because the disk may be full. With a fixed length, a torn write leaves the old
    // state, the new one, or garbage.
    closeSync(openSync(markerPath(this.#directory), 'a', PRIVATE_FILE));
    const handle = openSync(markerPath(this.#directory), 'r+');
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
