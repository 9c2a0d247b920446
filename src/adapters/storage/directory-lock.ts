/**
 * A lock on a directory: at most one process uses it at a time.
 *
 * The lock is a kernel lock on the file `lock.db` (`kernel-lock.ts`). Its holder then writes its process id and start time to the
 * file `lock`, for error messages and for `dure dev`, which sends signals to it. Earlier releases have only that file, so it
 * also keeps them and this release apart, within one pid namespace.
 */

import { accessSync, constants, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { writeDurably } from './durable-file.ts';
import { tryKernelLock } from './kernel-lock.ts';
import { makePrivateDirectory, restrictDataDirectory } from './private-files.ts';

/** The lock is held by a running process. */
export class LockedError extends Error {
  constructor(directory: string, pid: number | undefined, hint = '') {
    const holder = pid === undefined ? 'another process, possibly in another container' : `process ${pid}`;
    super(`${directory} is in use by ${holder}${hint}`);
  }
}

/** The file system or its permissions allow no lock. */
export class LockingError extends Error {}

/** The third field of the file `lock`, if its writer holds the kernel lock. Earlier releases read only two. */
const kernelField = 'kernel';
const unknownStart = 'unknown';

/**
 * Locks a directory, creating it if absent, and makes Dure's files in it private to this account.
 * @returns a function that unlocks it.
 * @throws LockedError when it is held; LockingError when it cannot be locked; the system's error when it cannot be written.
 */
export function lockDirectory(directory: string): () => void {
  makePrivateDirectory(directory);
  accessSync(directory, constants.W_OK);
  const release = kernelLock(directory);
  if (release === undefined) throw new LockedError(directory, recordedOwner(directory)?.pid);
  const path = join(directory, 'lock');
  try {
    const owner = recordedOwner(directory);
    // A running owner without the kernel lock is of an earlier release, or has lost it (see `kernel-lock.ts`).
    if (owner !== undefined && (owner.isCertain || !owner.usesKernelLock)) {
      const hint = owner.isCertain ? '' : ` (if that process is not Dure, delete ${path})`;
      throw new LockedError(directory, owner.pid, hint);
    }
    restrictDataDirectory(directory);
    writeDurably(path, `${process.pid} ${startOf(process.pid)} ${kernelField}\n`);
  } catch (error) {
    release();
    throw error;
  }
  let isHeld = true;
  return () => {
    if (!isHeld) return;
    isHeld = false;
    try {
      rmSync(path, { force: true });
    } finally {
      release();
    }
  };
}

function kernelLock(directory: string): (() => void) | undefined {
  const path = join(directory, 'lock.db');
  try {
    return tryKernelLock(path);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).syscall === 'open') throw error;
    throw new LockingError(
      `${path} cannot be locked (${(error as Error).message}), so nothing was started: this account must be ` +
        'able to write the file, and its file system must support locks',
    );
  }
}

const lockTimeoutMs = 3000;
const pollMs = 50;

/**
 * Like `lockDirectory`, but retries: a killed process may still be finishing a disk write.
 *
 * @throws LockedError if the lock is still held after 3 s
 */
export async function lockDirectoryWithRetry(directory: string): Promise<() => void> {
  const deadline = performance.now() + lockTimeoutMs;
  for (;;) {
    try {
      return lockDirectory(directory);
    } catch (error) {
      if (!(error instanceof LockedError) || performance.now() > deadline) throw error;
    }
    await delay(pollMs);
  }
}

/** Returns the process that has locked a directory, if it is running and in this pid namespace. */
export function lockOwner(directory: string): number | undefined {
  const owner = recordedOwner(directory);
  if (owner === undefined || owner.isCertain || !owner.usesKernelLock) return owner?.pid;
  // Without start times (macOS, Windows), only the kernel lock distinguishes the holder from a process that
  // reuses its id.
  const release = kernelLock(directory);
  release?.();
  return release === undefined ? owner.pid : undefined;
}

interface RecordedOwner {
  readonly pid: number;
  /** The start time confirms that the id was not reused. */
  readonly isCertain: boolean;
  readonly usesKernelLock: boolean;
}

/** Returns the process named in the file `lock`, unless it is known to have exited. */
function recordedOwner(directory: string): RecordedOwner | undefined {
  let text: string;
  try {
    text = readFileSync(join(directory, 'lock'), 'utf8');
  } catch {
    return undefined;
  }
  const [pidText, start, kind] = text.trim().split(' ');
  const pid = Number(pidText);
  if (!Number.isInteger(pid) || pid <= 0 || !isAlive(pid) || start !== startOf(pid)) return undefined;
  return { pid, isCertain: start !== unknownStart, usesKernelLock: kind === kernelField };
}

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM';
  }
}

/**
 * Returns a process's start time from /proc: `unknown` if that is unavailable, and `ended` for a zombie,
 * which is common in containers.
 */
function startOf(pid: number): string {
  try {
    const boot = readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim();
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    // Fields 3 and 22, counted after the name, which may contain anything but ends with the last ")".
    const { 0: state, 19: ticks } = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    return state === 'Z' ? 'ended' : `${boot}:${ticks}`;
  } catch {
    return unknownStart;
  }
}
