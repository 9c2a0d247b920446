/**
 * A connection's output queue, which uses little more memory than the bytes that it holds.
 *
 * Output that the operating system accepts immediately is not copied, and its buffer is reused. Otherwise it
 * is queued: large fragments as they are, and small ones coalesced, so a slow client does not cost a buffer per
 * reply. The queue is written in bounded fragments, which makes a slow client's progress observable.
 */

import type { Socket } from 'node:net';
import { ByteWriter } from '../base/bytes.ts';
import { type DirectWrite, directWriteTo } from './direct-write.ts';

/** Maximum size of one socket write. */
const fragmentBytes = 256 * 1024;
/** Smaller output is coalesced. */
const smallBytes = 64 * 1024;

/** The chunks that wait in the queues of a server. One that several connections send, as to readers of the change feed, counts once. */
export class SharedChunks {
  /** The sum of all queues exceeds their memory by this much. It is negative while a single queue has sent a part of its chunk. */
  surplusBytes = 0;
  /** How often each chunk is queued. */
  readonly #counts: Map<Uint8Array, number> = new Map();

  has(chunk: Uint8Array): boolean {
    return this.#counts.has(chunk);
  }

  queued(chunk: Uint8Array): void {
    const count = this.#counts.get(chunk) ?? 0;
    if (count > 0) this.surplusBytes += chunk.length;
    this.#counts.set(chunk, count + 1);
  }

  /** Call it when the bytes from `from` to `to` of a chunk leave a queue. */
  dequeued(chunk: Uint8Array, from: number, to: number): void {
    this.surplusBytes -= to - from;
    if (to < chunk.length) return;
    const count = this.#counts.get(chunk)! - 1;
    if (count > 0) this.#counts.set(chunk, count);
    else {
      this.#counts.delete(chunk);
      this.surplusBytes += chunk.length;
    }
  }
}

export class Output {
  readonly #socket: Socket;
  readonly #writeDirectly: DirectWrite;
  readonly #shared: SharedChunks;
  /** Bytes that the operating system has not accepted, as of the last refresh. */
  queuedBytes = 0;
  /** Output not yet passed to the socket, in order; `#small` holds its tail. */
  #waiting: Uint8Array[] = [];
  /** The bytes of the first that have been passed. */
  #offset = 0;
  #small: ByteWriter | undefined;
  #waitingBytes = 0;

  constructor(socket: Socket, shared: SharedChunks = new SharedChunks()) {
    this.#shared = shared;
    this.#socket = socket;
    this.#writeDirectly = directWriteTo(socket);
  }

  /** Sends the contents of `writer`, which is then empty and reusable. */
  send(writer: ByteWriter): void {
    const socket = this.#socket;
    const { length } = writer;
    if (this.#waitingBytes > 0 || socket.writableNeedDrain || length > fragmentBytes) {
      this.#enqueue(writer);
      this.pump();
      return;
    }
    if (socket.writableLength > 0) {
      socket.write(writer.bytes.slice(0, length));
      writer.length = 0;
    } else {
      const written = this.#writeDirectly(writer.bytes, length);
      if (written < length) socket.write(bufferOf(writer.bytes, written, length - written));
      if (socket.writableLength === 0) writer.length = 0;
      else writer.take();
    }
    this.queuedBytes = socket.writableLength;
  }

  /** Sends bytes that the caller no longer changes, without copying them. */
  sendChunks(chunks: readonly Uint8Array[]): void {
    this.#queueSmall();
    for (const chunk of chunks) {
      this.#shared.queued(chunk);
      this.#waiting.push(chunk);
      this.#waitingBytes += chunk.length;
    }
    this.pump();
  }

  /** Writes queued output until the socket signals backpressure. Called on 'drain'. */
  pump(): void {
    const socket = this.#socket;
    while (this.#waitingBytes > 0 && !socket.writableNeedDrain) {
      if (this.#waiting.length === 0) this.#queueSmall();
      const bytes = this.#waiting[0]!;
      const from = this.#offset;
      const isShared = this.#shared.has(bytes);
      // What the socket holds counts for each connection.
      const to = Math.min(bytes.length, from + (isShared ? smallBytes : fragmentBytes));
      if (isShared) this.#shared.dequeued(bytes, from, to);
      if (to === bytes.length) this.#waiting.shift();
      this.#offset = to === bytes.length ? 0 : to;
      this.#waitingBytes -= to - from;
      socket.write(bufferOf(bytes, from, to - from));
    }
    this.refresh();
  }

  /** Updates `queuedBytes` from the socket. */
  refresh(): void {
    this.queuedBytes = this.#socket.writableLength + this.#waitingBytes;
  }

  /** True if all output has been passed to the socket, which may only then be ended. */
  get handedOver(): boolean {
    return this.#waitingBytes === 0;
  }

  /** Drops the queued output. */
  clear(): void {
    for (const bytes of this.#waiting) {
      if (this.#shared.has(bytes)) this.#shared.dequeued(bytes, this.#offset, bytes.length);
      this.#offset = 0;
    }
    this.#waiting = [];
    this.#small = undefined;
    this.#waitingBytes = 0;
    this.queuedBytes = 0;
  }

  #enqueue(writer: ByteWriter): void {
    this.#waitingBytes += writer.length;
    if (writer.length < smallBytes) {
      this.#small ??= new ByteWriter(smallBytes);
      this.#small.raw(writer.view());
      writer.length = 0;
      if (this.#small.length >= smallBytes) this.#queueSmall();
    } else {
      this.#queueSmall();
      this.#waiting.push(writer.take());
    }
  }

  #queueSmall(): void {
    if (this.#small === undefined) return;
    this.#waiting.push(this.#small.view());
    this.#small = undefined;
  }
}

/** The bytes as a Buffer, which the socket takes without a wrapper of its own. */
function bufferOf(bytes: Uint8Array, start: number, length: number): Buffer {
  return Buffer.from(bytes.buffer as ArrayBuffer, bytes.byteOffset + start, length);
}
