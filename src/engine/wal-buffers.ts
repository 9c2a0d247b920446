/**
 * The write buffers of the WAL, which hold the keys and values of the memtables. They are reused after a flush, because new
 * ones cost page faults and start major garbage collections.
 *
 * A value that the engine has returned must never change, so readers get copies. Once they have copied a quarter of a
 * buffer, the buffer is left to the garbage collector, and they get views. That bounds the cost for frequently read rows.
 */

import { Slab } from '../base/slab.ts';

/** A buffer that holds part of a WAL file. */
export interface WalBuffer {
  readonly bytes: Uint8Array;
  /** The file offset of its first byte. */
  readonly base: number;
  /** The bytes that readers may still copy from it. If it is 0, they may hold views, and the buffer is never reused. */
  copyBytesLeft: number;
}

const bufferBytesMax = 1024 * 1024;
const copiedShareMax = 1 / 4;
/** The free buffers hold at most so many WAL files. One file needs more than its size, since a commit is never split. */
const freeFilesMax = 2;

const slab = new Slab();

/** Returns a buffer that is never reused. */
export function permanentBuffer(bytes: Uint8Array, base: number): WalBuffer {
  return { bytes, base, copyBytesLeft: 0 };
}

/** Returns the bytes of `view`, a part of the buffer, in memory that is never overwritten. */
export function lastingBytes(buffer: WalBuffer, view: Uint8Array): Uint8Array {
  if (view.length < buffer.copyBytesLeft) {
    buffer.copyBytesLeft -= view.length;
    return slab.copy(view);
  }
  buffer.copyBytesLeft = 0;
  return view;
}

export class WalBuffers {
  readonly #bufferBytes: number;
  readonly #freeMax: number;
  /** The buffers of each unflushed WAL file that may be reused. */
  readonly #used: Map<number, WalBuffer[]> = new Map();
  #free: Uint8Array[] = [];

  /** @param logBytes the size of a WAL file */
  constructor(logBytes: number) {
    this.#bufferBytes = Math.min(bufferBytesMax, logBytes);
    this.#freeMax = freeFilesMax * Math.ceil(logBytes / this.#bufferBytes);
  }

  /** The memory of the buffers that wait for reuse. */
  get bytesFree(): number {
    return this.#free.length * this.#bufferBytes;
  }

  /** Returns a buffer of at least `bytesMin`, with unspecified contents, for a WAL file from the offset `base` on. */
  take(log: number, base: number, bytesMin: number): WalBuffer {
    if (bytesMin > this.#bufferBytes) return permanentBuffer(new Uint8Array(bytesMin), base);
    const bytes = this.#free.pop() ?? new Uint8Array(this.#bufferBytes);
    const buffer = { bytes, base, copyBytesLeft: Math.ceil(bytes.length * copiedShareMax) };
    const used = this.#used.get(log);
    if (used === undefined) this.#used.set(log, [buffer]);
    else used.push(buffer);
    return buffer;
  }

  /** Excludes all buffers in use from reuse. Call it for a snapshot, which reads the memtables after their flush. */
  keepUsed(): void {
    for (const used of this.#used.values()) for (const buffer of used) buffer.copyBytesLeft = 0;
  }

  /** Frees the buffers of a WAL file. Call it when the engine no longer reads its memtable. */
  release(log: number): void {
    for (const { bytes, copyBytesLeft } of this.#used.get(log) ?? []) {
      if (copyBytesLeft > 0 && this.#free.length < this.#freeMax) this.#free.push(bytes);
    }
    this.#used.delete(log);
  }

  /** Leaves the free buffers to the garbage collector. */
  dropFree(): void {
    this.#free = [];
  }
}
