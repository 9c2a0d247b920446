/**
 * Files and names that survive a power loss.
 *
 * What a program writes is in the memory of the system first, and reaches the disk later, in any order: a file that was
 * written and renamed, and not synced in between, can be there after a power loss and hold nothing. So bytes are synced
 * before they get their name, and a name is synced in its folder, as is the name of that folder in the one above.
 * Every file that a start reads is written by `writeDurably`.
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
import { dirname } from 'node:path';
import { PRIVATE_FILE } from './private-files.ts';

/**
 * Writes a file whole or not at all; what it replaces stays until it is durable.
 * @param mode who may read it; also if the file was there with another one
 * @throws the system's error
 */
export function writeDurably(path: string, text: string, mode: number = PRIVATE_FILE): void {
  const fresh = `${path}.new`;
  // One that was left behind would keep its mode.
  rmSync(fresh, { force: true });
  const descriptor = openSync(fresh, 'wx', mode);
  try {
    writeFileSync(descriptor, text);
    fsyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
  renameSync(fresh, path);
  syncFolder(dirname(path));
}

/**
 * Makes the names in a folder durable, and the way to it: its own name, and those of the folders above it, as far as they
 * are on the same file system. Whoever made them may have ended before they were.
 * @throws the system's error
 */
export function syncPath(folder: string): void {
  let at = realpathSync(folder);
  for (;;) {
    syncFolder(at);
    const above = dirname(at);
    if (above === at || statSync(above).dev !== statSync(at).dev) return;
    at = above;
  }
}

/** What systems say of folders that cannot be synced: Windows, some network drives, folders this user may not read. */
const cannot: readonly (string | undefined)[] = ['EACCES', 'EPERM', 'EISDIR', 'EINVAL', 'ENOTSUP', 'EROFS'];

function syncFolder(path: string): void {
  let descriptor: number | undefined;
  try {
    descriptor = openSync(path, 'r');
    fsyncSync(descriptor);
  } catch (error) {
    if (!cannot.includes((error as NodeJS.ErrnoException).code)) throw error;
  } finally {
    if (descriptor !== undefined) closeSync(descriptor);
  }
}
