/** Keeps a large collection in a temporary file while it is sorted and encoded, so that its size is not limited by memory. */

import { closeSync, mkdtempDisposableSync, openSync, readSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { CodedError } from '../base/errors.ts';
import type { PartStore } from '../node/services/snapshots/external-sort.ts';

/** The first blocks of a collection stay in memory, up to this many bytes. */
const memoryBytesMax = 8 * 1024 * 1024;

export class FilePartStore implements PartStore {
  /** Handles count through the blocks in memory, and then through those in the file. */
  #inMemory: Uint8Array[] = [];
  #memoryBytes = 0;
  /** The offset of each block in the file, and the end of the last. */
  #offsets: number[] = [0];
  #file: number | undefined = undefined;

  put(bytes: Uint8Array): number {
    if (this.#file === undefined && this.#memoryBytes + bytes.length <= memoryBytesMax) {
      this.#memoryBytes += bytes.length;
      return this.#inMemory.push(new Uint8Array(bytes)) - 1;
    }
    const offset = this.#offsets.at(-1)!;
    try {
      this.#file ??= openUnlinkedFile();
      for (let at = 0; at < bytes.length;)
        at += writeSync(this.#file, bytes, at, bytes.length - at, offset + at);
    } catch (error) {
      throw failure(error);
    }
    return this.#inMemory.length + this.#offsets.push(offset + bytes.length) - 2;
  }

  get(handle: number): Uint8Array {
    const index = handle - this.#inMemory.length;
    if (index < 0) return this.#inMemory[handle]!;
    const offset = this.#offsets[index]!;
    const bytes = new Uint8Array(this.#offsets[index + 1]! - offset);
    try {
      if (readSync(this.#file!, bytes, 0, bytes.length, offset) < bytes.length) throw new Error('short read');
    } catch (error) {
      throw failure(error);
    }
    return bytes;
  }

  /** The space is not reused. */
  release(): void {}

  clear(): void {
    this.#inMemory = [];
    this.#memoryBytes = 0;
    this.#offsets = [0];
    if (this.#file !== undefined) closeSync(this.#file);
    this.#file = undefined;
  }
}

function failure(error: unknown): CodedError {
  const message = `a large collection could not be kept in ${tmpdir()} (${(error as Error).message}); set TMPDIR to a writable directory with room for it`;
  return new CodedError('storage-failed', 'none', message);
}

/** The file has no name, so it disappears however the process ends. */
export function openUnlinkedFile(): number {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'dure-'));
  return openSync(join(directory.path, 'parts'), 'w+', 0o600);
}
