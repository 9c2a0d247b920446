/**
 * File permissions. A data directory holds all values, password hashes and private keys, so only the node's account may use it.
 *
 * Every file and directory is created with an explicit mode. The umask is left alone, because it belongs to the whole process,
 * which may be an application that embeds a node.
 */

import { chmodSync, mkdirSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';

export const PRIVATE_FILE = 0o600;
const privateDirectory = 0o700;
/** The sticky bit marks a directory shared by all accounts, such as that of temporary files. */
const sticky = 0o1000;

/** Creates a directory and its missing parents. @throws the system's error */
export function makePrivateDirectory(path: string): void {
  mkdirSync(path, { recursive: true, mode: privateDirectory });
}

/** The entries that a node or `dure dev` of any release creates in its directory. */
const ownNames = new RegExp(
  `^(${[
    'store(-before-.+|-of-commit-\\d+)?|damaged-.+|rows|durable-sequence|trial',
    '(identity|members|bootstrap|cluster)\\.json|new-cluster|loss|machine|left|peers|lock(\\.db|\\.\\d+)?',
    'n\\d{1,3}|process-\\d+(-removed-\\d+)?',
  ].join('|')})(\\.new)?$`,
);
/** Entries that do not make a directory a shared one. */
const neutralNames: readonly string[] = ['lost+found', '.gitignore'];

/**
 * Removes the permissions of group and others from Dure's files in a data directory, which earlier releases and restored
 * backups leave readable. The directory itself is changed only if it holds nothing else: it may be a project or `/srv`.
 * @throws the system's error
 */
export function restrictDataDirectory(directory: string): void {
  const names = readdirSync(directory);
  const isShared =
    (statSync(directory).mode & sticky) !== 0 ||
    names.some((name) => !ownNames.test(name) && !neutralNames.includes(name));
  if (!isShared) restrict(directory, false);
  for (const name of names) {
    if (ownNames.test(name) || (!isShared && name === '.gitignore')) restrict(join(directory, name), true);
  }
}

/** A file vanished, belongs to another account (the root of a mounted volume), or its file system has no modes. */
const unchangeable: readonly (string | undefined)[] = [
  'ENOENT',
  'EPERM',
  'EACCES',
  'EROFS',
  'ENOTSUP',
  'ENOSYS',
];

function restrict(path: string, withContents: boolean): void {
  try {
    const stats = statSync(path);
    if (withContents && stats.isDirectory()) {
      for (const entry of readdirSync(path, { withFileTypes: true })) {
        if (!entry.isSymbolicLink()) restrict(join(path, entry.name), true);
      }
    }
    if ((stats.mode & 0o077) !== 0) chmodSync(path, stats.mode & 0o7700);
  } catch (error) {
    if (!unchangeable.includes((error as NodeJS.ErrnoException).code)) throw error;
  }
}

/** Lists a directory. One that is missing or unreadable counts as empty. */
export function namesIn(directory: string): string[] {
  try {
    return readdirSync(directory);
  } catch {
    return [];
  }
}
