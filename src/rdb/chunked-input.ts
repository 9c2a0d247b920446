/**
 * A cursor over RDB data that arrives in chunks. Its readers are generators, which yield when they need the
 * next chunk and resume where they stopped, so no byte is parsed twice.
 *
 * Only fields of a few bytes must be contiguous. Longer ones are skipped across chunks, and a reader that needs
 * their bytes records them. Nothing refers to a chunk after `release`, so the caller may reuse its memory.
 */

import { BYTES_EMPTY, ByteWriter, readU32 } from '../base/bytes.ts';
import { Slab } from '../base/slab.ts';
import type { Crc64 } from './crc64.ts';
import { RdbError } from './rdb.ts';

/** A reader that yields whenever it needs the next chunk. */
export type Steps<T = void> = Generator<void, T, void>;

/** Space in front of a recording that spans chunks, so that adding a prefix does not copy it again. */
const prefixBytesMax = 32;

const slab = new Slab();

export class ChunkedInput {
  bytes: Uint8Array = BYTES_EMPTY;
  /** The cursor, as an index into `bytes`. */
  at = 0;
  /** The offset of `bytes` in the whole input. */
  #start = 0;
  readonly #checksum: Crc64 | undefined;
  /** The index at which the recording starts or continues; -1 if there is none. */
  #recordFrom = -1;
  /** The part of the recording that was in earlier chunks. */
  #recorded: ByteWriter | undefined;

  /** @param checksum receives the consumed bytes at each `release` */
  constructor(checksum?: Crc64) {
    this.#checksum = checksum;
  }

  /** The number of bytes consumed. */
  get offset(): number {
    return this.#start + this.at;
  }

  /** Appends a chunk to the few bytes that the previous one left unread. */
  feed(chunk: Uint8Array): void {
    const unread = this.bytes;
    if (unread.length === 0) this.bytes = new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.length);
    else {
      this.bytes = new Uint8Array(unread.length + chunk.length);
      this.bytes.set(unread);
      this.bytes.set(chunk, unread.length);
    }
  }

  /** Copies what is still needed out of the current chunk. */
  release(): void {
    this.#checksum?.update(this.bytes.subarray(0, this.at));
    if (this.#recordFrom >= 0) {
      this.#saveRecorded();
      this.#recordFrom = 0;
    }
    this.#start += this.at;
    this.bytes = this.has(1) ? this.bytes.slice(this.at) : BYTES_EMPTY;
    this.at = 0;
  }

  has(count: number): boolean {
    return this.at + count <= this.bytes.length;
  }

  /** Returns true if a whole length-encoded integer is available. */
  hasLength(): boolean {
    if (!this.has(1)) return false;
    const first = this.bytes[this.at]!;
    return first < 0x40 || first > 0x81 || this.has(first < 0x80 ? 2 : first === 0x80 ? 5 : 9);
  }

  /** Reads a length-encoded integer after `hasLength`. Values above 2^53 are rounded. */
  length(): number {
    const { bytes } = this;
    const first = bytes[this.at]!;
    if (first > 0x81) throw new RdbError('invalid length');
    const at = ++this.at;
    if (first < 0x40) return first;
    if (first < 0x80) return (first & 0x3f) * 256 + bytes[this.at++]!;
    this.at += first === 0x80 ? 4 : 8;
    return first === 0x80 ? readU32(bytes, at) : readU32(bytes, at) * 2 ** 32 + readU32(bytes, at + 4);
  }

  *readLength(): Steps<number> {
    while (!this.hasLength()) yield;
    return this.length();
  }

  *skipLengths(count: number): Steps {
    for (let left = count; left > 0; left--) yield* this.readLength();
  }

  /** Reads a field of a few bytes, as a view that is valid until the next yield. */
  *read(count: number): Steps<Uint8Array> {
    while (!this.has(count)) yield;
    this.at += count;
    return this.bytes.subarray(this.at - count, this.at);
  }

  *skip(count: number): Steps {
    let left = count;
    while (!this.has(left)) {
      left -= this.bytes.length - this.at;
      this.at = this.bytes.length;
      yield;
    }
    this.at += left;
  }

  /** Starts to record the bytes that are consumed. */
  record(): void {
    this.#recordFrom = this.at;
    this.#recorded = undefined;
  }

  /** Makes room for `count` more bytes in a recording that spans chunks, so that they are not copied as it grows. */
  reserveRecording(count: number): void {
    this.#recorded?.reserve(this.at - this.#recordFrom + count);
  }

  discardRecording(): void {
    this.#recordFrom = -1;
    this.#recorded = undefined;
  }

  /** Ends the recording and returns it, after `prefix` and followed by `zeroCount` zero bytes. */
  takeRecording(prefix: readonly number[], zeroCount = 0): Uint8Array {
    let taken: Uint8Array;
    if (this.#recorded === undefined) {
      taken = slab.take(prefix.length + this.at - this.#recordFrom + zeroCount);
      if (zeroCount > 0) taken.fill(0, -zeroCount);
      taken.set(this.bytes.subarray(this.#recordFrom, this.at), prefix.length);
    } else {
      this.#saveRecorded();
      for (let left = zeroCount; left > 0; left--) this.#recorded.u8(0);
      taken = this.#recorded.view().subarray(prefixBytesMax - prefix.length);
    }
    for (let at = 0; at < prefix.length; at++) taken[at] = prefix[at]!;
    this.discardRecording();
    return taken;
  }

  #saveRecorded(): void {
    if (this.#recorded === undefined) {
      this.#recorded = new ByteWriter(prefixBytesMax + this.at - this.#recordFrom);
      this.#recorded.length = prefixBytesMax;
    }
    this.#recorded.raw(this.bytes.subarray(this.#recordFrom, this.at));
  }
}
