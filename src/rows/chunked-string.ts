/**
 * A large string that is changed in place, stored as a collection of `KIND_CHUNKED`. Each value is a chunk, named by its
 * offset. All chunks but the last have the same size, and there are at least two, all in part rows. See "Large strings" in
 * docs/internals/collections.md.
 */

import { assertInCommand } from '../base/assert.ts';
import type { ByteString } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { runToEnd, type Steps } from '../base/steps.ts';
import type { Collection } from './collection.ts';
import { KIND_CHUNKED } from './names.ts';
import type { PartLimits } from './parts.ts';

/** About so many bytes of a chunked string are read in one step. */
export const STRING_STEP_BYTES: number = 64 * 1024;

/** The bytes of a string, whether it is one row or chunked. */
export interface StringBytes {
  readonly length: number;
  /** Returns the bytes in [`from`, `to`) that exist. The caller must not change them. */
  read(from: number, to: number): Uint8Array;
  /** Overwrites existing bytes. */
  write(at: number, bytes: Uint8Array): void;
}

export class PlainString implements StringBytes {
  readonly #value: Uint8Array;

  constructor(value: Uint8Array) {
    this.#value = value;
  }

  get length(): number {
    return this.#value.length;
  }

  read(from: number, to: number): Uint8Array {
    return this.#value.subarray(from, to);
  }

  write(at: number, bytes: Uint8Array): void {
    this.#value.set(bytes, at);
  }
}

export function missingChunksError(): CodedError {
  const message = 'the nodes that answered lack parts of the string; nothing was written';
  return new CodedError('overloaded', 'fail', message);
}

/** Returns the size of new chunks. With its overhead, one chunk fills more than half a part, so it has the part to itself. */
function chunkBytesOf({ partBytes }: PartLimits): number {
  return Math.ceil(partBytes / 2);
}

/** Returns true if a string of this length is stored in chunks when it is changed in place. */
export function isWorthChunking(length: number, limits: PartLimits): boolean {
  const { stringBytes, headBytes } = limits;
  return stringBytes !== undefined && length > Math.max(stringBytes, headBytes, chunkBytesOf(limits));
}

function nameOfOffset(offset: number): ByteString {
  return String.fromCharCode(offset >>> 24, (offset >>> 16) & 0xff, (offset >>> 8) & 0xff, offset & 0xff);
}

function offsetOfName(name: ByteString): number {
  let offset = 0;
  for (let at = 0; at < name.length; at++) offset = offset * 256 + name.charCodeAt(at);
  return offset;
}

export class ChunkedString implements StringBytes {
  readonly #collection: Collection;
  readonly #chunkBytes: number;
  readonly #lastOffset: number;
  /** Known once the last chunk has been read. */
  #length: number | undefined = undefined;

  /** Replaces a collection's contents by `value`, padded with zeros to a `length` that `isWorthChunking`. */
  static create(
    collection: Collection,
    value: Uint8Array,
    length: number,
    limits: PartLimits,
  ): ChunkedString {
    collection.clear();
    collection.kindNew = KIND_CHUNKED;
    const chunkBytes = chunkBytesOf(limits);
    for (let offset = 0; offset < length; offset += chunkBytes) {
      const size = Math.min(chunkBytes, length - offset);
      collection.set(nameOfOffset(offset), padded(value.subarray(offset, offset + size), size));
    }
    return new ChunkedString(collection);
  }

  /** @throws CodedError if a chunk is missing */
  constructor(collection: Collection) {
    if (collection.kind !== KIND_CHUNKED || collection.size < 2) throw missingChunksError();
    this.#collection = collection;
    this.#chunkBytes = offsetOfName(collection.nameAt(1)!);
    this.#lastOffset = offsetOfName(collection.nameAt(-1)!);
    if (this.#lastOffset !== (collection.size - 1) * this.#chunkBytes) throw missingChunksError();
  }

  get length(): number {
    this.#length ??= this.#lastOffset + this.#chunkAt(this.#lastOffset).length;
    return this.#length;
  }

  #chunkAt(offset: number): Uint8Array {
    const chunk = this.#collection.get(nameOfOffset(offset));
    if (chunk === undefined) throw missingChunksError();
    return chunk.value;
  }

  read(from: number, to: number): Uint8Array {
    const end = to <= this.#lastOffset ? to : Math.min(to, this.length);
    const bytes = new Uint8Array(Math.max(0, end - from));
    for (let at = from; at < end; ) {
      const offset = at - (at % this.#chunkBytes);
      const piece = this.#chunkAt(offset).subarray(at - offset, end - offset);
      if (piece.length === 0) throw missingChunksError();
      bytes.set(piece, at - from);
      at += piece.length;
    }
    return bytes;
  }

  write(at: number, bytes: Uint8Array): void {
    assertInCommand(at + bytes.length <= this.length, 'a string is extended before it is written');
    for (let done = 0; done < bytes.length; ) {
      const within = (at + done) % this.#chunkBytes;
      const offset = at + done - within;
      const piece = bytes.subarray(done, done + this.#chunkBytes - within);
      const chunk = new Uint8Array(this.#chunkAt(offset));
      chunk.set(piece, within);
      this.#collection.set(nameOfOffset(offset), chunk);
      done += piece.length;
    }
  }

  /** Returns the string padded with zeros to at least `length` bytes. Only the result may be used afterwards. */
  extendedTo(length: number): ChunkedString {
    if (length <= this.length) return this;
    const last = this.#chunkAt(this.#lastOffset);
    for (let offset = this.#lastOffset; offset < length; offset += this.#chunkBytes) {
      const size = Math.min(this.#chunkBytes, length - offset);
      if (offset !== this.#lastOffset) this.#collection.set(nameOfOffset(offset), new Uint8Array(size));
      else if (size > last.length) this.#collection.set(nameOfOffset(offset), padded(last, size));
    }
    return new ChunkedString(this.#collection);
  }

  whole(): Uint8Array {
    return runToEnd(this.wholeInSteps());
  }

  *wholeInSteps(): Steps<Uint8Array> {
    const value = new Uint8Array(this.length);
    for (let at = 0; at < value.length; at += STRING_STEP_BYTES) {
      if (at > 0) yield;
      value.set(this.read(at, at + STRING_STEP_BYTES), at);
    }
    return value;
  }
}

function padded(bytes: Uint8Array, length: number): Uint8Array {
  if (bytes.length === length) return bytes;
  const longer = new Uint8Array(length);
  longer.set(bytes);
  return longer;
}
