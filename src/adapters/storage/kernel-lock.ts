/**
 * An exclusive lock on a file, held by the kernel: it applies across pid and network namespaces, and ends with its process.
 *
 * Node.js has no call for file locks, but its built-in SQLite takes one for a write transaction (`fcntl` on POSIX systems,
 * `LockFileEx` on Windows). The lock is therefore an open transaction on an empty database, which is never written.
 * SQLite also excludes other holders in the same process, which `fcntl` alone does not.
 *
 * The file is never deleted: one process could then lock the deleted file while another locks its successor. No other code in
 * the process may open it, because closing any descriptor of a file releases the process's `fcntl` locks on it.
 */

import { randomUUID } from 'node:crypto';
import { closeSync, linkSync, openSync, realpathSync, truncateSync, unlinkSync } from 'node:fs';
import { dirname, join, toNamespacedPath } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { PRIVATE_FILE } from './private-files.ts';

const sqliteBusy = 5;
const sqliteCorrupt = 11;
const sqliteNotADatabase = 26;
/** SQLite opens no path that, with the suffix of its journal, exceeds 512 bytes. */
const pathBytesMax = 500;

/** The garbage collector would close an unreferenced database, and so release its lock. */
const held = new Set<DatabaseSync>();

/**
 * Locks a file without waiting, and creates it if absent.
 * @returns a function that releases the lock; undefined if it is held already, also by this process
 * @throws the error of the system or of SQLite
 */
export function tryKernelLock(path: string): (() => void) | undefined {
  createIfAbsent(path);
  try {
    return begin(path);
  } catch (error) {
    if (codeOf(error) !== sqliteNotADatabase && codeOf(error) !== sqliteCorrupt) throw error;
    // The file is meant to be empty, so damage to it loses nothing.
    truncateSync(path);
    return begin(path);
  }
}

function createIfAbsent(path: string): void {
  try {
    closeSync(openSync(path, 'ax', PRIVATE_FILE));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error;
  }
}

function begin(path: string): (() => void) | undefined {
  const { name, remove } = shortName(realpathSync(path));
  let database: DatabaseSync | undefined;
  const release = (): void => {
    if (database === undefined || !held.delete(database)) return;
    database.close();
    remove();
  };
  try {
    database = new DatabaseSync(toNamespacedPath(name));
    held.add(database);
    // IMMEDIATE takes one write lock, so exactly one contender wins. EXCLUSIVE takes several in turn, and all can lose.
    database.exec('PRAGMA journal_mode = MEMORY; BEGIN IMMEDIATE');
    return release;
  } catch (error) {
    release();
    if (codeOf(error) === sqliteBusy) return undefined;
    throw error;
  } finally {
    remove();
  }
}

/** A name that SQLite can open: for a long path, a temporary hard link in a parent directory. Locks belong to the file, not the name. */
function shortName(path: string): { readonly name: string; readonly remove: () => void } {
  if (Buffer.byteLength(path) <= pathBytesMax) return { name: path, remove: () => {} };
  const link = `.dure-lock-${randomUUID()}`;
  let parent = dirname(path);
  while (Buffer.byteLength(join(parent, link)) > pathBytesMax) parent = dirname(parent);
  const name = join(parent, link);
  linkSync(path, name);
  const remove = (): void => {
    try {
      unlinkSync(name);
    } catch {
      // Removed already, or still open on Windows, where the release removes it.
    }
  };
  return { name, remove };
}

/** The primary result code of an SQLite error. */
function codeOf(error: unknown): number {
  return ((error as { readonly errcode?: number }).errcode ?? 0) & 0xff;
}
