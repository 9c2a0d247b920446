/**
 * An accepted socket whose traffic a test moves by hand. It has the kernel's bounded buffers, and the write semantics of
 * `net.Socket`: a write counts in `writableLength` until all of it is accepted, and 'drain' follows only a write that
 * reached the high-water mark.
 */

import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import { getDefaultHighWaterMark } from 'node:stream';

const highWaterMark = getDefaultHighWaterMark(false);

export class ManualSocket extends EventEmitter {
  writableLength = 0;
  writableNeedDrain = false;
  isReading = true;
  isEnded = false;
  destroyed = false;
  readonly #kernelBytesMax: number;
  readonly #writesLate: boolean;
  /** The server's unfinished writes, and how much of the first the kernel has accepted. */
  readonly #writes: Uint8Array[] = [];
  #acceptedBytes = 0;
  /** Output that the client can read. */
  readonly #kernel: Uint8Array[] = [];
  #kernelBytes = 0;

  /** @param writesLate true if no write completes synchronously, as with TLS */
  constructor(kernelBytesMax: number, writesLate: boolean) {
    super();
    this.#kernelBytesMax = kernelBytesMax;
    this.#writesLate = writesLate;
  }

  // The server's side.

  setNoDelay(): this {
    return this;
  }

  setKeepAlive(): this {
    return this;
  }

  pause(): void {
    this.isReading = false;
  }

  resume(): void {
    this.isReading = true;
  }

  write(bytes: Uint8Array): void {
    assert.ok(!this.isEnded && !this.destroyed, 'a write after the end');
    this.#writes.push(bytes);
    this.writableLength += bytes.length;
    if (!this.#writesLate && this.#writes.length === 1) this.#accept();
    if (this.writableLength >= highWaterMark) this.writableNeedDrain = true;
  }

  end(): void {
    this.isEnded = true;
  }

  destroy(): void {
    this.destroyed = true;
  }

  // The test's side.

  /** True if the client has read all output so far. */
  get isEmpty(): boolean {
    return this.#kernelBytes === 0 && (this.writableLength === 0 || this.destroyed);
  }

  /** Continues the unfinished writes, as the event loop does. */
  poll(): void {
    if (this.destroyed) return;
    this.#accept();
    if (this.writableLength > 0 || !this.writableNeedDrain) return;
    this.writableNeedDrain = false;
    this.emit('drain');
  }

  /** Reads up to `bytesMax` as the client. */
  receive(bytesMax: number): Uint8Array[] {
    const chunks: Uint8Array[] = [];
    for (let left = bytesMax; left > 0 && this.#kernel.length > 0;) {
      const first = this.#kernel.shift()!;
      const chunk = first.subarray(0, left);
      if (chunk.length < first.length) this.#kernel.unshift(first.subarray(left));
      chunks.push(chunk);
      left -= chunk.length;
      this.#kernelBytes -= chunk.length;
    }
    return chunks;
  }

  #accept(): void {
    while (this.#writes.length > 0 && this.#kernelBytes < this.#kernelBytesMax) {
      const bytes = this.#writes[0]!;
      const end = this.#acceptedBytes + this.#kernelBytesMax - this.#kernelBytes;
      const copy = new Uint8Array(bytes.subarray(this.#acceptedBytes, end));
      this.#kernel.push(copy);
      this.#kernelBytes += copy.length;
      this.#acceptedBytes += copy.length;
      if (this.#acceptedBytes < bytes.length) return;
      this.#writes.shift();
      this.#acceptedBytes = 0;
      this.writableLength -= bytes.length;
    }
  }
}
