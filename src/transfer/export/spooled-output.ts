/**
 * Holds an export back in a temporary file until it is complete, so that it can start again with a new snapshot although its
 * destination cannot be rewound. An export that outgrows the room for that file is passed on, and continues without it.
 */

import { closeSync, readSync, statfsSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { formatBytes } from '../../base/format.ts';
import { TransferError } from '../errors.ts';
import { openUnlinkedFile } from '../file-part-store.ts';
import type { ExportOutput } from './output.ts';

const chunkBytes = 1024 * 1024;
/** `TMPFS_MAGIC` of statfs(2). The files of that file system take memory. */
const tmpfsType = 0x0102_1994;
const inMemoryBytesMax = 128 * 1024 * 1024;

/** Returns the largest size of the temporary file. It leaves half of the free space to others, such as large collections. */
function roomInTemporaryDirectory(): number {
  const { type, bavail, frsize } = statfsSync(tmpdir());
  return Math.min((bavail * frsize) / 2, type === tmpfsType ? inMemoryBytesMax : Number.POSITIVE_INFINITY);
}

interface Spool {
  readonly file: number;
  readonly bytesMax: number;
  bytes: number;
}

export class SpooledOutput implements ExportOutput {
  readonly #destination: ExportOutput;
  readonly #warn: (message: string) => void;
  readonly #room: () => number;
  /** Undefined while writes go straight to the destination. */
  #spool: Spool | undefined;

  constructor(
    destination: ExportOutput,
    warn: (message: string) => void,
    room: () => number = roomInTemporaryDirectory,
  ) {
    this.#destination = destination;
    this.#warn = warn;
    this.#room = room;
  }

  async begin(): Promise<void> {
    this.#closeSpool();
    await this.#destination.begin();
    try {
      this.#spool = { bytesMax: this.#room(), file: openUnlinkedFile(), bytes: 0 };
    } catch (error) {
      await this.#giveUpSpool((error as Error).message);
    }
  }

  async write(bytes: Uint8Array): Promise<void> {
    if (this.#spool !== undefined) {
      const problem = append(this.#spool, bytes);
      if (problem === undefined) return;
      await this.#giveUpSpool(problem);
    }
    await this.#destination.write(bytes);
  }

  async commit(): Promise<void> {
    await this.#passOn();
    await this.#destination.commit();
  }

  discard(): void {
    this.#closeSpool();
    this.#destination.discard();
  }

  #giveUpSpool(problem: string): Promise<void> {
    this.#warn(
      `the export cannot be held in ${tmpdir()} (${problem}); it continues, but fails if two nodes restart; TMPDIR names another directory`,
    );
    return this.#passOn();
  }

  async #passOn(): Promise<void> {
    const spool = this.#spool;
    if (spool === undefined) return;
    for (let at = 0; at < spool.bytes; at += chunkBytes) await this.#destination.write(readChunk(spool, at));
    this.#closeSpool();
  }

  #closeSpool(): void {
    if (this.#spool !== undefined) closeSync(this.#spool.file);
    this.#spool = undefined;
  }
}

/** Returns why the bytes could not be added, if they could not. */
function append(spool: Spool, bytes: Uint8Array): string | undefined {
  if (spool.bytes + bytes.length > spool.bytesMax) return `it may use ${formatBytes(spool.bytesMax)} there`;
  try {
    writeFileSync(spool.file, bytes);
  } catch (error) {
    return (error as Error).message;
  }
  spool.bytes += bytes.length;
  return undefined;
}

/** @throws TransferError */
function readChunk({ file, bytes }: Spool, at: number): Uint8Array {
  const chunk = Buffer.allocUnsafe(Math.min(chunkBytes, bytes - at));
  try {
    if (readSync(file, chunk, 0, chunk.length, at) < chunk.length) throw new Error('short read');
  } catch (error) {
    throw new TransferError(
      `cannot read the export back from ${tmpdir()}: ${(error as Error).message}; the output is incomplete`,
    );
  }
  return chunk;
}
