/**
 * Tracks which file contents and directory entries this process has not synced, and so would lose in a power failure.
 *
 * It intercepts the synchronous calls of `node:fs`, which `src/main` uses. It does not see the storage engine's syncs.
 */

import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { dirname, resolve } from 'node:path';

const { openSync, writeSync, writeFileSync, fsyncSync, renameSync, mkdirSync, rmSync } = fs;
const real = { openSync, writeSync, writeFileSync, fsyncSync, renameSync, mkdirSync, rmSync };

export class PowerLoss {
  readonly #paths: Map<unknown, string> = new Map();
  /** Files with bytes that are not synced. */
  readonly #bytes: Set<string> = new Set();
  /** Directory entries that are not synced. */
  readonly #names: Set<string> = new Set();
  /** Files that were renamed before their bytes were synced. */
  readonly #torn: Set<string> = new Set();
  /** The files and directories that were synced, in order. */
  readonly synced: string[] = [];

  constructor() {
    Object.assign(fs, {
      openSync: (path: string, flags = 'r', mode?: number) => {
        if (/[wax]/.test(flags)) this.#write(path, !fs.existsSync(path), flags.includes('w'));
        const descriptor = real.openSync(path, flags, mode);
        this.#paths.set(descriptor, resolve(path));
        return descriptor;
      },
      writeSync: (descriptor: number, ...rest: [Uint8Array]) => {
        this.#write(this.#paths.get(descriptor), false, true);
        return real.writeSync(descriptor, ...rest);
      },
      writeFileSync: (file: string | number, ...rest: [string]) => {
        const path = this.#paths.get(file) ?? String(file);
        this.#write(path, !fs.existsSync(path), true);
        return real.writeFileSync(file, ...rest);
      },
      fsyncSync: (descriptor: number) => {
        real.fsyncSync(descriptor);
        const path = this.#paths.get(descriptor)!;
        this.synced.push(path);
        this.#bytes.delete(path);
        for (const name of this.#names) if (dirname(name) === path) this.#names.delete(name);
      },
      renameSync: (from: string, to: string) => {
        real.renameSync(from, to);
        if (this.#bytes.has(resolve(from))) this.#torn.add(resolve(to));
        this.#forget(from);
        this.#names.add(resolve(to));
      },
      mkdirSync: (path: string, options?: { readonly recursive?: boolean }) => {
        const first = real.mkdirSync(path, options);
        if (options?.recursive !== true) this.#names.add(resolve(path));
        else if (first !== undefined) {
          for (let at = resolve(path); at.length >= first.length; at = dirname(at)) this.#names.add(at);
        }
        return first;
      },
      rmSync: (path: string, options?: fs.RmOptions) => {
        real.rmSync(path, options);
        this.#forget(path);
      },
    });
    syncBuiltinESMExports();
  }

  /** Returns the files and directories that would be missing, empty or truncated after a power failure now. */
  lostPaths(): string[] {
    return [...new Set([...this.#torn, ...this.#bytes, ...this.#names])]
      .filter((path) => fs.existsSync(path))
      .sort();
  }

  /** Restores `node:fs`. */
  close(): void {
    Object.assign(fs, real);
    syncBuiltinESMExports();
  }

  #write(path: string | undefined, isNew: boolean, hasBytes: boolean): void {
    if (path === undefined) return;
    if (isNew) this.#names.add(resolve(path));
    if (hasBytes) this.#bytes.add(resolve(path));
  }

  #forget(path: string): void {
    this.#bytes.delete(resolve(path));
    this.#names.delete(resolve(path));
  }
}
