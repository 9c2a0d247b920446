/** The destination of an export: a file that appears only once it is complete and durable, or standard output. */

import { randomBytes } from 'node:crypto';
import { lstatSync, rmSync } from 'node:fs';
import { type FileHandle, link, open, rename } from 'node:fs/promises';
import { dirname } from 'node:path';
import type { Writable } from 'node:stream';
import { syncPath } from '../../adapters/storage/durable-file.ts';
import { PRIVATE_FILE } from '../../adapters/storage/private-files.ts';
import { TransferError } from '../errors.ts';

/** All methods but `discard` throw TransferError. */
export interface ExportOutput {
  /** Starts the file, or starts it again. */
  begin(): Promise<void>;
  write(bytes: Uint8Array): Promise<void>;
  commit(): Promise<void>;
  /** Removes whatever was not committed. Synchronous, so that a signal handler can call it. */
  discard(): void;
}

export class FileOutput implements ExportOutput {
  readonly #path: string;
  readonly #temporary: string;
  readonly #mayReplace: boolean;
  #handle: FileHandle | undefined;

  /** @throws TransferError if the file may not be written */
  constructor(path: string, mayReplace: boolean) {
    this.#path = path;
    this.#temporary = `${path}.${randomBytes(4).toString('hex')}.tmp`;
    this.#mayReplace = mayReplace;
    this.#checkPath();
  }

  #checkPath(): void {
    const existing = this.#statPath();
    if (existing === undefined) return;
    // A rename would replace a device, a pipe or a symbolic link instead of writing to it.
    if (!existing.isFile())
      throw new TransferError(`${this.#path} is not a regular file; name a file, or "-" for standard output`);
    if (!this.#mayReplace)
      throw new TransferError(`${this.#path} exists and was left as it is; --force replaces it`);
  }

  #statPath(): ReturnType<typeof lstatSync> {
    try {
      return lstatSync(this.#path, { throwIfNoEntry: false });
    } catch (error) {
      return this.#fail(error);
    }
  }

  readonly #fail = (error: unknown): never => {
    if (error instanceof TransferError) throw error;
    throw new TransferError(`cannot write ${this.#path}: ${(error as Error).message}`);
  };

  async begin(): Promise<void> {
    this.discard();
    this.#handle = await open(this.#temporary, 'wx', PRIVATE_FILE).catch(this.#fail);
  }

  write(bytes: Uint8Array): Promise<void> {
    // Unlike `write`, this continues after a partial write.
    return this.#handle!.writeFile(bytes).catch(this.#fail);
  }

  commit(): Promise<void> {
    return this.#commit().catch(this.#fail);
  }

  async #commit(): Promise<void> {
    await this.#handle!.sync();
    await this.#handle!.close();
    if (this.#mayReplace) await rename(this.#temporary, this.#path);
    else {
      // A hard link fails if the file has appeared meanwhile, and also on file systems without links.
      await link(this.#temporary, this.#path).catch(() => {
        this.#checkPath();
        return rename(this.#temporary, this.#path);
      });
    }
    this.discard();
    syncPath(dirname(this.#path));
  }

  discard(): void {
    if (this.#handle === undefined) return;
    this.#handle.close().catch(() => {});
    this.#handle = undefined;
    rmSync(this.#temporary, { force: true });
  }

  [Symbol.dispose](): void {
    this.discard();
  }
}

export class StreamOutput implements ExportOutput {
  readonly #stream: Writable;
  #hasWritten = false;

  constructor(stream: Writable) {
    this.#stream = stream;
    // The callback of the write reports the error.
    stream.on('error', () => {});
  }

  async begin(): Promise<void> {
    if (!this.#hasWritten) return;
    throw new TransferError(
      'the snapshot was lost, and standard output cannot be rewound; the output is incomplete, so run the export again',
    );
  }

  write(bytes: Uint8Array): Promise<void> {
    this.#hasWritten = true;
    return new Promise((resolve, reject) => {
      this.#stream.write(bytes, (error) => {
        if (!error) resolve();
        else
          reject(
            new TransferError(`cannot write to standard output: ${error.message}; the output is incomplete`),
          );
      });
    });
  }

  async commit(): Promise<void> {}

  discard(): void {}
}
