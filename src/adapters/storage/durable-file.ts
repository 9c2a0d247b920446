/**
 * Crash-safe file replacement and directory fsync.
 *
 * Writes reach the disk from the page cache later and in any order, so a file that was renamed without an
 * fsync can be empty after a power loss. The contents are therefore fsynced before the rename, and the
 * directory after it. Every file that a node reads at startup is written with `writeDurably`.
 */

import {
  closeSync,
  fsyncSync,
  openSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { open } from 'node:fs/promises';
import { dirname } from 'node:path';
import { PRIVATE_FILE } from './private-files.ts';

/**
 * Atomically and durably creates or replaces a file.
 * @param mode its permissions, which also replace those of an existing file
 * @throws the system's error
 */
export function writeDurably(path: string, text: string, mode: number = PRIVATE_FILE): void {
  const temporary = `${path}.new`;
  // A leftover temporary file would keep its old mode.
  rmSync(temporary, { force: true });
  const descriptor = openSync(temporary, 'wx', mode);
  try {
    writeFileSync(descriptor, text);
    fsyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
  renameSync(temporary, path);
  syncDirectory(dirname(path));
}

/**
 * Fsyncs a directory and its ancestors on the same file system. The process that created them may have exited
 * before they were durable.
 * @throws the system's error
 */
export function syncPath(directory: string): void {
  let at = realpathSync(directory);
  for (;;) {
    syncDirectory(at);
    const parent = dirname(at);
    if (parent === at || statSync(parent).dev !== statSync(at).dev) return;
    at = parent;
  }
}

/**
 * Error codes for directories that cannot be fsynced: on Windows, on some network drives, or without read
 * permission.
 */
const directorySyncUnsupported: readonly (string | undefined)[] = [
  'EACCES',
  'EPERM',
  'EISDIR',
  'EINVAL',
  'ENOTSUP',
  'EROFS',
];

function syncDirectory(path: string): void {
  let descriptor: number | undefined;
  try {
    descriptor = openSync(path, 'r');
    fsyncSync(descriptor);
  } catch (error) {
    if (!directorySyncUnsupported.includes((error as NodeJS.ErrnoException).code)) throw error;
  } finally {
    if (descriptor !== undefined) closeSync(descriptor);
  }
}

/** Fsyncs one directory in the thread pool. */
export async function syncDirectoryInPool(path: string): Promise<void> {
  try {
    const directory = await open(path, 'r');
    await directory.sync().finally(() => directory.close());
  } catch (error) {
    if (!directorySyncUnsupported.includes((error as NodeJS.ErrnoException).code)) throw error;
  }
}
