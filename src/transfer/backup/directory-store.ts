/** An object store in a directory. A file is written under a temporary name, fsynced, and then renamed. */

import { mkdir, open, readdir, rename, rm, stat } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { syncDirectoryInPool, syncPath } from '../../adapters/storage/durable-file.ts';
import { PRIVATE_FILE } from '../../adapters/storage/private-files.ts';
import { TransferError } from '../errors.ts';
import {
  type Chunks,
  MissingObject,
  type ObjectStore,
  type StoredObject,
  type UnfinishedWrite,
} from './store.ts';

const temporarySuffix = '.partial';
const privateDirectory = 0o700;
/** With chunks of 1 MiB, the garbage of a fast read takes 60 MiB more. */
const readBytes = 64 * 1024;

const causes: Readonly<Record<string, string>> = {
  ENOSPC: 'the disk is full; free some space, or run "dure backup prune"',
  EDQUOT: 'the disk quota is used up; free some space, or run "dure backup prune"',
  EACCES: 'permission denied',
  EROFS: 'the file system is read-only',
  ENOTDIR: 'a part of the path is a file, not a directory',
};

export class DirectoryStore implements ObjectStore {
  readonly location: string;
  /** The folders whose own names, and those of their ancestors, are known to be durable. */
  readonly #durableFolders: Set<string> = new Set();

  constructor(directory: string) {
    this.location = resolve(directory);
  }

  async list(folder: string, after?: string): Promise<StoredObject[]> {
    return (await this.#files(folder, after)).filter(({ name }) => !name.endsWith(temporarySuffix));
  }

  async listUnfinished(folder: string): Promise<UnfinishedWrite[]> {
    return (await this.#files(folder))
      .filter(({ name }) => name.endsWith(temporarySuffix))
      .map(({ name }) => ({
        name: name.slice(0, -temporarySuffix.length),
        discard: () => this.remove([name]),
      }));
  }

  async *read(name: string): AsyncGenerator<Uint8Array> {
    const path = join(this.location, name);
    try {
      const file = await open(path, 'r');
      yield* file.createReadStream({ highWaterMark: readBytes });
    } catch (error) {
      throw isMissing(error) ? new MissingObject(path) : failure('read', path, error);
    }
  }

  async write(name: string, chunks: Chunks): Promise<void> {
    const path = join(this.location, name);
    const temporary = path + temporarySuffix;
    try {
      await mkdir(dirname(path), { recursive: true, mode: privateDirectory });
      const file = await open(temporary, 'w', PRIVATE_FILE);
      try {
        // Unlike `write`, `writeFile` continues after a short write.
        for await (const chunk of chunks) await file.writeFile(chunk);
        await file.sync();
      } finally {
        await file.close();
      }
      await rename(temporary, path);
      await this.#sync(dirname(path));
    } catch (error) {
      await rm(temporary, { force: true }).catch(() => {});
      throw failure('write', path, error);
    }
  }

  async remove(names: readonly string[]): Promise<void> {
    const paths = names.map((name) => join(this.location, name));
    let path = this.location;
    try {
      for (path of paths) await rm(path, { force: true });
      for (path of new Set(paths.map(dirname))) syncPath(path);
    } catch (error) {
      if (!isMissing(error)) throw failure('delete', path, error);
    }
  }

  [Symbol.dispose](): void {}

  async #sync(folder: string): Promise<void> {
    if (this.#durableFolders.has(folder)) return syncDirectoryInPool(folder);
    syncPath(folder);
    this.#durableFolders.add(folder);
  }

  async #files(folder: string, after = ''): Promise<StoredObject[]> {
    const directory = join(this.location, folder);
    const files: StoredObject[] = [];
    try {
      for (const entry of (await readdir(directory).catch(unlessMissing)) ?? []) {
        if (`${folder}/${entry}` <= after) continue;
        const stats = await stat(join(directory, entry)).catch(unlessMissing);
        if (stats?.isFile())
          files.push({ name: `${folder}/${entry}`, bytes: stats.size, modifiedAt: stats.mtimeMs });
      }
    } catch (error) {
      throw failure('list', directory, error);
    }
    return files;
  }
}

function isMissing(error: unknown): boolean {
  return (error as NodeJS.ErrnoException).code === 'ENOENT';
}

function unlessMissing(error: unknown): undefined {
  if (!isMissing(error)) throw error;
}

/** Converts the error of a system call. Other errors are returned unchanged. */
function failure(action: string, path: string, error: unknown): unknown {
  const { syscall, code = '', message } = error as NodeJS.ErrnoException;
  return syscall === undefined
    ? error
    : new TransferError(`cannot ${action} ${path}: ${causes[code] ?? message}`);
}
