/**
 * The input buffer of the RESP parsers: reads lines and fixed-length bulks from socket chunks.
 *
 * The network can split a request or reply anywhere. A read that needs more bytes reports that and remembers
 * its progress, so no byte is scanned twice, however small the chunks are.
 *
 * Data within one chunk is returned as a view of that chunk. Only data that spans chunks is copied. The
 * buffers grow with the bytes received, never with an announced length alone.
 */

import { BYTES_EMPTY, gatherCapacity } from '../base/bytes.ts';
import type { Slab } from '../base/slab.ts';

const CR = 13;
const LF = 10;

/** The line is complete: see `lineBytes`, `lineStart`, `lineEnd` and `lineNext`. */
const LINE_READY = 0;
/** More bytes are needed. */
export const LINE_PARTIAL = 1;
/** The line exceeds the length limit. */
export const LINE_TOO_LONG = 2;

/** Returned by `takeBulk` if the bulk is not followed by CR LF. */
export const BULK_BROKEN: Uint8Array = new Uint8Array(0);

/** The first fragments of a bulk are stored individually, however small they are. */
const uncoalescedFragmentsMax = 8;
/** Later fragments below this size are coalesced into blocks, so that tiny fragments do not accumulate. */
const fragmentBytesMin = 4096;
const blockBytes = 16_384;
const lineBufferBytesMax = 1024;

/** A longer bulk moves into its final buffer before it is complete, which saves copying it twice. */
const largeBulkBytes = 256 * 1024;
const ownedBulks: WeakSet<Uint8Array> = new WeakSet();

/** Returns true for a large bulk in a buffer of its own, which is never reused and so need not be copied. */
export function isOwnedBulk(bytes: Uint8Array): boolean {
  return bytes.length >= largeBulkBytes && ownedBulks.has(bytes);
}

/** A command with more arguments is packed while it is read (`packed-arguments.ts`). */
export const UNPACKED_ARGUMENTS_MAX = 128;
const ownedLists: WeakSet<readonly Uint8Array[]> = new WeakSet();

/** Marks the arguments of a packed command, whose memory is never reused. */
export function markOwned(args: Uint8Array[]): Uint8Array[] {
  ownedLists.add(args);
  return args;
}

/**
 * Copies arguments, so that they outlive their chunk. Large ones need no copy.
 * @param from the slab to allocate from, for a short-lived command
 */
export function copyArguments(args: readonly Uint8Array[], from?: Slab): Uint8Array[] {
  if (args.length > UNPACKED_ARGUMENTS_MAX && ownedLists.has(args)) return args as Uint8Array[];
  if (from === undefined) return copyToOwnBuffer(args);
  const own: Uint8Array[] = new Array(args.length);
  for (let at = 0; at < args.length; at++)
    own[at] = isOwnedBulk(args[at]!) ? args[at]! : from.copy(args[at]!);
  return own;
}

function copyToOwnBuffer(args: readonly Uint8Array[]): Uint8Array[] {
  let length = 0;
  for (const arg of args) if (!isOwnedBulk(arg)) length += arg.length;
  const buffer = new ArrayBuffer(length);
  let at = 0;
  return args.map((arg) => {
    if (isOwnedBulk(arg)) return arg;
    const own = new Uint8Array(buffer, at, arg.length);
    own.set(arg);
    at += arg.length;
    return own;
  });
}

export class ByteFeed {
  /** The current chunk. Its bytes `[at, end)` are unread. */
  chunk: Uint8Array = BYTES_EMPTY;
  at = 0;
  end = 0;
  /**
   * The start of the current command or reply, relative to `chunk`. Negative if it began in an earlier chunk.
   */
  unitAt = 0;

  /**
   * The last line read is `lineBytes[lineStart..lineEnd)`, without its terminator. Valid until the next read.
   */
  lineBytes: Uint8Array = BYTES_EMPTY;
  lineStart = 0;
  lineEnd = 0;
  /** The byte after the terminator of the last line, if it was requested. */
  lineNext = 0;

  /** True if the current chunk still belongs to the caller. */
  #isBorrowed = false;
  /** Caches `chunk.buffer`, whose getter is a call into the V8 runtime. */
  #buffer: ArrayBufferLike | undefined = undefined;
  #queue: Uint8Array[] = [];
  #queueAt = 0;
  #queueBytes = 0;

  #line: Uint8Array = BYTES_EMPTY;
  #lineLength = 0;

  #fragments: Uint8Array[] = [];
  #block: Uint8Array = BYTES_EMPTY;
  #blockLength = 0;
  #gathered = 0;
  /** The final buffer of a large bulk, which replaces the fragments. */
  #whole: Uint8Array | undefined;

  /** Adds a chunk. It may be read in place, so call `detach` before reusing its memory. */
  push(chunk: Uint8Array): void {
    if (chunk.length === 0) return;
    if (this.at === this.end && this.#queue.length === 0) {
      this.#setChunk(chunk);
      this.#isBorrowed = true;
    } else {
      this.#queue.push(new Uint8Array(chunk));
      this.#queueBytes += chunk.length;
    }
  }

  /** Copies the unread part of the pushed chunk, so that the caller can reuse it. */
  detach(): void {
    if (!this.#isBorrowed) return;
    const { at } = this;
    this.chunk = at === this.end ? BYTES_EMPTY : new Uint8Array(this.chunk.subarray(at, this.end));
    this.#buffer = undefined;
    this.unitAt -= at;
    this.end -= at;
    this.at = 0;
    this.#isBorrowed = false;
  }

  /** Releases the exhausted chunk and moves to the next. Returns false if there is none. */
  advance(): boolean {
    if (this.#queueAt === this.#queue.length) {
      this.#setChunk(BYTES_EMPTY);
      return false;
    }
    const chunk = this.#queue[this.#queueAt++]!;
    this.#queueBytes -= chunk.length;
    if (this.#queueAt * 2 >= this.#queue.length) {
      this.#queue = this.#queue.slice(this.#queueAt);
      this.#queueAt = 0;
    }
    this.#setChunk(chunk);
    return true;
  }

  #setChunk(chunk: Uint8Array): void {
    this.unitAt -= this.end;
    this.#isBorrowed = false;
    this.chunk = chunk;
    this.#buffer = undefined;
    this.at = 0;
    this.end = chunk.length;
  }

  /** The number of bytes received that are not yet part of a returned command or reply. */
  get bufferedBytes(): number {
    return this.end - this.unitAt + this.#queueBytes;
  }

  /** The number of bytes of the current command or reply read so far. */
  get unitBytes(): number {
    return this.at - this.unitAt;
  }

  /** Marks the end of the current command or reply. */
  endUnit(): void {
    this.unitAt = this.at;
  }

  /** Stops counting the bytes of the current command that have been read, except those of a partial bulk. */
  forgetUnit(): void {
    this.unitAt = this.at - this.#gathered;
  }

  /** True if the start of a line is buffered from an earlier chunk. */
  get lineBegun(): boolean {
    return this.#lineLength > 0;
  }

  /** The first byte of the next line. At least one byte must be available. */
  get lineFirst(): number {
    return this.#lineLength > 0 ? this.#line[0]! : this.chunk[this.at]!;
  }

  /** Discards all buffered data. */
  clear(): void {
    this.#queue = [];
    this.#queueAt = 0;
    this.#queueBytes = 0;
    this.#line = BYTES_EMPTY;
    this.#lineLength = 0;
    this.lineBytes = BYTES_EMPTY;
    this.#resetFragments();
    this.#setChunk(BYTES_EMPTY);
    this.unitAt = 0;
  }

  /**
   * Reads up to and including the byte `terminator`, and then `after` (0 or 1) more bytes. Returns a `LINE_`
   * status.
   * @param bytesMax maximum length of the line without its terminator
   */
  readLine(terminator: number, after: 0 | 1, bytesMax: number): number {
    for (;;) {
      if (this.at === this.end && !this.advance()) return LINE_PARTIAL;
      const { chunk, at, end } = this;
      const buffered = this.#lineLength;
      if (after === 1 && buffered > 0 && this.#line[buffered - 1] === terminator) {
        this.lineNext = chunk[at]!;
        this.at = at + 1;
        this.#useBufferedLine(buffered - 1);
        return LINE_READY;
      }
      const searchEnd = Math.min(end, at + bytesMax + 1 - buffered);
      let found = at;
      while (found < searchEnd && chunk[found] !== terminator) found++;
      if (found - at + buffered > bytesMax) return LINE_TOO_LONG;
      if (found + after >= end) {
        this.#detach(chunk, at, end);
        this.at = end;
        continue;
      }
      if (buffered === 0) {
        this.lineBytes = chunk;
        this.lineStart = at;
        this.lineEnd = found;
      } else {
        this.#detach(chunk, at, found);
        this.#useBufferedLine(this.#lineLength);
      }
      this.lineNext = after === 1 ? chunk[found + 1]! : 0;
      this.at = found + 1 + after;
      return LINE_READY;
    }
  }

  #detach(chunk: Uint8Array, start: number, end: number): void {
    const length = this.#lineLength + end - start;
    if (length > this.#line.length) {
      const larger = new Uint8Array(Math.max(length, this.#line.length * 2, 64));
      larger.set(this.#line.subarray(0, this.#lineLength));
      this.#line = larger;
    }
    for (let i = start, to = this.#lineLength; i < end; i++) this.#line[to++] = chunk[i]!;
    this.#lineLength = length;
  }

  #useBufferedLine(length: number): void {
    this.lineBytes = this.#line;
    this.lineStart = 0;
    this.lineEnd = length;
    this.#lineLength = 0;
    if (this.#line.length > lineBufferBytesMax) this.#line = BYTES_EMPTY;
  }

  /**
   * Reads `length` bytes and the following CR LF. Returns a view if they are within one chunk, and a copy
   * otherwise. Returns `undefined` if more bytes are needed (call again with the same length), or
   * `BULK_BROKEN` if the CR LF is missing.
   */
  takeBulk(length: number): Uint8Array | undefined {
    const count = length + 2;
    if (this.at === this.end && !this.advance()) return undefined;
    if (this.#gathered === 0 && this.end - this.at >= count) {
      const { chunk, at } = this;
      this.at = at + count;
      if (chunk[at + length] !== CR || chunk[at + length + 1] !== LF) return BULK_BROKEN;
      if (length === 0) return BYTES_EMPTY;
      this.#buffer ??= chunk.buffer;
      return new Uint8Array(this.#buffer, chunk.byteOffset + at, length);
    }
    while (this.#gathered < count) {
      if (this.at === this.end && !this.advance()) return undefined;
      const stop = Math.min(this.end, this.at + count - this.#gathered);
      if (
        this.#whole === undefined &&
        length >= largeBulkBytes &&
        gatherCapacity(this.#gathered, count) === count
      ) {
        this.#whole = this.#concatenate(count);
      }
      this.#gather(this.chunk, this.at, stop);
      this.at = stop;
    }
    const bytes = this.#join();
    if (bytes[length] !== CR || bytes[length + 1] !== LF) return BULK_BROKEN;
    const bulk = new Uint8Array(bytes.buffer, bytes.byteOffset, length);
    if (length >= largeBulkBytes) ownedBulks.add(bulk);
    return bulk;
  }

  #gather(chunk: Uint8Array, start: number, end: number): void {
    const length = end - start;
    this.#whole?.set(chunk.subarray(start, end), this.#gathered);
    this.#gathered += length;
    if (this.#whole !== undefined) return;
    if (length >= fragmentBytesMin || this.#fragments.length < uncoalescedFragmentsMax) {
      this.#closeBlock();
      this.#fragments.push(new Uint8Array(chunk.subarray(start, end)));
      return;
    }
    const needed = this.#blockLength + length;
    if (needed > this.#block.length) {
      const larger = new Uint8Array(Math.max(needed, Math.min(this.#block.length * 2, blockBytes)));
      larger.set(this.#block.subarray(0, this.#blockLength));
      this.#block = larger;
    }
    this.#block.set(chunk.subarray(start, end), this.#blockLength);
    this.#blockLength = needed;
    if (needed >= blockBytes) this.#closeBlock();
  }

  #closeBlock(): void {
    if (this.#blockLength === 0) return;
    this.#fragments.push(this.#block.subarray(0, this.#blockLength));
    this.#block = BYTES_EMPTY;
    this.#blockLength = 0;
  }

  #join(): Uint8Array {
    this.#closeBlock();
    const bytes =
      this.#whole ?? (this.#fragments.length > 1 ? this.#concatenate(this.#gathered) : this.#fragments[0]!);
    this.#resetFragments();
    return bytes;
  }

  /** Moves the fragments to the start of a new buffer. */
  #concatenate(capacity: number): Uint8Array {
    this.#closeBlock();
    const bytes = new Uint8Array(capacity);
    let at = 0;
    for (const fragment of this.#fragments) {
      bytes.set(fragment, at);
      at += fragment.length;
    }
    this.#fragments = [];
    return bytes;
  }

  #resetFragments(): void {
    this.#whole = undefined;
    this.#fragments = [];
    this.#block = BYTES_EMPTY;
    this.#blockLength = 0;
    this.#gathered = 0;
  }
}
