/** A source on disk or in a pipe, as the items of an RDB. An append-only file is replayed first (`append-only/replay.ts`). */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { RdbItem } from '../../rdb/items.ts';
import type { ChunkReader } from '../chunk-reader.ts';
import { TransferError } from '../errors.ts';
import { readRdb } from '../rdb-input.ts';
import { isAppendOnly, type LogFile, readLog } from './append-only/log-reader.ts';
import { findManifest, type Manifest } from './append-only/manifest.ts';
import type { ReadItems } from './append-only/replay.ts';
import { droppedOfSource, type Findings } from './findings.ts';
import type { ImportHost } from './host.ts';
import { openInput } from './input-file.ts';

export class FileSource {
  /** The part that has been read, from 0 to 1. */
  share = 0;
  /** True for a file of an append-only directory that was given without the others. Known after `prepare`. */
  isPartial = false;
  readonly #path: string;
  readonly #manifest: Manifest | undefined;
  /** An RDB that `prepare` has opened. A pipe cannot be opened again. */
  #opened: ChunkReader | undefined;
  #replayed: ReadItems | undefined;
  #directory: string | undefined;

  /** @throws TransferError */
  constructor(path: string) {
    this.#path = path;
    this.#manifest = path === '-' ? undefined : findManifest(path);
  }

  get title(): string {
    return this.#manifest === undefined ? this.#path : `the append-only files of ${this.#manifest.path}`;
  }

  /** Call it once, before `items`. @throws TransferError */
  async prepare(host: ImportHost, findings: Findings): Promise<void> {
    const path = this.#path;
    let files: readonly LogFile[] | undefined = this.#manifest?.files.map((file) => ({
      path: file,
      open: () => this.#open(file),
    }));
    if (files === undefined) {
      const input = await this.#open(path);
      if (!(await isAppendOnly(path, input))) {
        this.#opened = input;
        return;
      }
      files = [{ path, open: async () => input }];
    }
    const { replay } = await import('./append-only/replay.ts');
    const directory = this.#makeDirectory();
    const log = readLog(files, (detail) => findings.drop(droppedOfSource(detail)));
    const { items, isBaseOnly } = await replay(log, directory, host, {
      onDropped: (state) => findings.drop(state),
    });
    this.#replayed = items;
    this.isPartial = this.#manifest === undefined && (isBaseOnly || /\.\d+\.(base|incr)\.[^/]+$/.test(path));
  }

  /** @throws TransferError */
  async *items(): AsyncGenerator<readonly RdbItem[]> {
    const opened = this.#opened;
    this.#opened = undefined;
    if (this.#replayed !== undefined) yield* this.#replayed((path) => this.#open(path));
    else yield* readRdb(opened ?? (await this.#open(this.#path)), this.#path);
  }

  /** Removes the temporary files. Synchronous, so that a signal handler can call it. */
  close(): void {
    this.#opened?.close().catch(() => {});
    if (this.#directory !== undefined)
      rmSync(this.#directory, { recursive: true, force: true, maxRetries: 3 });
  }

  #open(path: string): Promise<ChunkReader> {
    return openInput(path, (share) => (this.share = share));
  }

  #makeDirectory(): string {
    try {
      this.#directory = mkdtempSync(join(tmpdir(), 'dure-replay-'));
      return this.#directory;
    } catch (error) {
      throw new TransferError(
        `an append-only file is replayed in TMPDIR, which cannot be written: ${(error as Error).message}`,
      );
    }
  }
}
