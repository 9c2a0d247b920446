/** Keeps the parts of a large collection in a temporary file while it is encoded, so that its size is not limited by memory. */

import { closeSync, mkdtempSync, openSync, readSync, rmSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { PartStore } from '../../node/snapshots/key-assembler.ts';
import type { Row } from '../../rows/row.ts';

/** The first parts of a collection stay in memory, up to this many bytes. */
const memoryBytesMax = 8 * 1024 * 1024;

export class FilePartStore implements PartStore {
  readonly #parts: Map<ByteString, Row | { readonly offset: number; readonly length: number }> = new Map();
  #memoryBytes = 0;
  #fileBytes = 0;
  #file: number | undefined = undefined;

  put(element: ByteString, row: Row): void {
    if (this.#memoryBytes + row.length <= memoryBytesMax) {
      this.#memoryBytes += row.length;
      // A copy, because the row is a view of a whole page.
      this.#parts.set(element, new Uint8Array(row));
      return;
    }
    try {
      this.#file ??= openUnlinkedFile();
      for (let at = 0; at < row.length; )
        at += writeSync(this.#file, row, at, row.length - at, this.#fileBytes + at);
    } catch (error) {
      const message = `a large collection could not be kept in ${tmpdir()} (${(error as Error).message}); set TMPDIR to a writable directory with room for it`;
      throw new CodedError('storage-failed', 'none', message);
    }
    this.#parts.set(element, { offset: this.#fileBytes, length: row.length });
    this.#fileBytes += row.length;
  }

  get(element: ByteString): Row | undefined {
    const part = this.#parts.get(element);
    if (part === undefined || part instanceof Uint8Array) return part;
    const row = Buffer.allocUnsafe(part.length);
    return readSync(this.#file!, row, 0, part.length, part.offset) === part.length ? row : undefined;
  }

  clear(): void {
    this.#parts.clear();
    this.#memoryBytes = this.#fileBytes = 0;
    if (this.#file !== undefined) closeSync(this.#file);
    this.#file = undefined;
  }
}

/** The file has no name, so it disappears however the process ends. */
function openUnlinkedFile(): number {
  const directory = mkdtempSync(join(tmpdir(), 'dure-'));
  try {
    return openSync(join(directory, 'parts'), 'w+', 0o600);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
