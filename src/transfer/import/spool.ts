/**
 * A FIFO queue of bytes in temporary files. Redis sends faster than Dure loads, and disconnects a replica whose
 * output buffer overflows, so the replication link drains its socket into a spool.
 *
 * Each file is unlinked as soon as it is open, so no data is left behind however the process ends.
 */

import { randomUUID } from 'node:crypto';
import { closeSync, openSync, readSync, unlinkSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { assert } from '../../base/assert.ts';
import { formatBytes } from '../../base/format.ts';
import { TransferError } from '../errors.ts';

const MiB = 1024 * 1024;
const chunkBytesMax = MiB / 4;
const fileBytesDefault = 128 * MiB;

export interface SpoolLimits {
  /** The most unread bytes. */
  readonly bytesMax: number;
  /** The size of a file, which is the unit in which disk space is released. */
  readonly fileBytes: number;
}

const limitsDefault: SpoolLimits = { bytesMax: 64 * 1024 * MiB, fileBytes: fileBytesDefault };

interface SpoolFile {
  readonly descriptor: number;
  written: number;
  read: number;
}

/** Has one writer and one reader. */
export class Spool {
  readonly #limits: SpoolLimits;
  readonly #files: SpoolFile[] = [];
  #bytes = 0;
  #isEnded = false;
  #failure: Error | undefined;
  #wake: (() => void) | undefined;

  constructor(limits: SpoolLimits = limitsDefault) {
    this.#limits = limits;
  }

  /** @throws TransferError if the disk or the spool is full */
  write(chunk: Uint8Array): void {
    if (this.#failure !== undefined || chunk.length === 0) return;
    const { bytesMax, fileBytes } = this.#limits;
    if (this.#bytes + chunk.length > bytesMax) {
      throw new TransferError(
        `more than ${formatBytes(bytesMax)} from the source wait to be loaded, so the import is incomplete; reduce the source's write rate or add nodes, and import again`,
      );
    }
    try {
      let file = this.#files.at(-1);
      if (file === undefined || file.written >= fileBytes) file = this.#addFile();
      for (let at = 0; at < chunk.length;) {
        at += writeSync(file.descriptor, chunk, at, chunk.length - at, file.written + at);
      }
      file.written += chunk.length;
    } catch (error) {
      throw new TransferError(
        `cannot buffer the source's data in ${tmpdir()} (${(error as Error).message}), so the import is incomplete; set TMPDIR to a directory with room for it, and import again`,
      );
    }
    this.#bytes += chunk.length;
    this.#wake?.();
  }

  /** Marks the end of the data. */
  end(): void {
    this.#isEnded = true;
    this.#wake?.();
  }

  /** Discards the unread bytes and releases the files. Reads then throw `reason`. */
  destroy(reason: Error): void {
    this.#failure ??= reason;
    for (const file of this.#files.splice(0)) closeSync(file.descriptor);
    this.#bytes = 0;
    this.#wake?.();
  }

  /** Returns the next bytes, or undefined at the end or if none arrive within `waitMs`. */
  async read(waitMs?: number): Promise<Uint8Array | undefined> {
    if (this.#bytes > 0 || this.#isEnded || this.#failure !== undefined) {
      // A reader that does no I/O of its own must not starve the writer.
      await setImmediate();
    } else {
      const { promise, resolve } = Promise.withResolvers<void>();
      const timer = waitMs === undefined ? undefined : setTimeout(resolve, waitMs);
      this.#wake = resolve;
      await promise;
      clearTimeout(timer);
    }
    if (this.#failure !== undefined) throw this.#failure;
    if (this.#bytes === 0) return undefined;
    const file = this.#files[0]!;
    const chunk = new Uint8Array(Math.min(chunkBytesMax, file.written - file.read));
    const count = readSync(file.descriptor, chunk, 0, chunk.length, file.read);
    assert(count === chunk.length, 'a spool file has what was written to it');
    file.read += count;
    this.#bytes -= count;
    if (file.read === file.written && file.written >= this.#limits.fileBytes) {
      closeSync(this.#files.shift()!.descriptor);
    }
    return chunk;
  }

  /** Yields all bytes, and then releases the files. */
  async *chunks(): AsyncGenerator<Uint8Array> {
    try {
      for (let chunk = await this.read(); chunk !== undefined; chunk = await this.read()) yield chunk;
    } finally {
      this.destroy(new Error('the spool is closed'));
    }
  }

  #addFile(): SpoolFile {
    const path = join(tmpdir(), `dure-import-${randomUUID()}`);
    const file = { descriptor: openSync(path, 'wx+', 0o600), written: 0, read: 0 };
    this.#files.push(file);
    unlinkSync(path);
    return file;
  }
}
