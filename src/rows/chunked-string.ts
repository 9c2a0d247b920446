/**
 * A large string that is changed in place, stored as a collection of `KIND_CHUNKED`. Each value is a chunk, named by its
 * offset. All chunks but the last have the same size, and are in part rows. See "Large strings" in
 * docs/internals/collections.md.
 *
 * A chunk that was never written is a *hole*: it reads as zeros, and is not stored. The first two chunks and the last are always
 * stored, and give the chunk size and the length. One more value counts the holes, so that a lost chunk is not taken for one.
 */

import { assertInCommand } from '../base/assert.ts';
import { type ByteString, ByteWriter, readU32 } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { runToEnd, type Steps } from '../base/steps.ts';
import type { Collection } from './collection.ts';
import { KIND_CHUNKED } from './names.ts';
import type { PartLimits } from './parts.ts';

/** The approximate number of bytes of a chunked string that are read in one step. */
export const STRING_STEP_BYTES: number = 64 * 1024;

/** The longest chunked string. Backups, GET and COPY hold a whole string in memory. */
export const CHUNKED_BYTES_MAX: number = 64 * 1024 * 1024;

/** The name of the number of holes (u32), if there are any. It sorts after all offsets. */
const holesName: ByteString = '\xff';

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

/** Returns the offset of the chunk with this name, or undefined for the value that counts the holes. */
export function offsetOfChunk(name: ByteString): number | undefined {
  return name === holesName ? undefined : offsetOfName(name);
}

function isZero(bytes: Uint8Array): boolean {
  for (let at = 0; at < bytes.length; at++) if (bytes[at] !== 0) return false;
  return true;
}

export class ChunkedString implements StringBytes {
  readonly #collection: Collection;
  readonly #chunkBytes: number;
  readonly #lastOffset: number;
  #holes: number;
  /** The collection's savepoint from before the command changed the string. */
  #savepoint: number;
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
    for (let offset = 0; offset < value.length || offset <= chunkBytes; offset += chunkBytes) {
      const size = Math.min(chunkBytes, length - offset);
      collection.set(nameOfOffset(offset), padded(value.subarray(offset, offset + size), size));
    }
    const string = new ChunkedString(collection).extendedTo(length);
    string.#savepoint = collection.changes;
    return string;
  }

  /** @throws CodedError if a chunk is missing */
  constructor(collection: Collection) {
    if (collection.kind !== KIND_CHUNKED) throw missingChunksError();
    const hasHoles = collection.nameAt(-1) === holesName;
    const stored = collection.size - Number(hasHoles);
    if (stored < 2) throw missingChunksError();
    this.#collection = collection;
    this.#savepoint = collection.changes;
    this.#holes = hasHoles ? readU32(collection.get(holesName)!.value, 0) : 0;
    this.#chunkBytes = offsetOfName(collection.nameAt(1)!);
    this.#lastOffset = offsetOfName(collection.nameAt(stored - 1)!);
    if (this.#lastOffset !== (stored + this.#holes - 1) * this.#chunkBytes) throw missingChunksError();
  }

  get length(): number {
    this.#length ??= this.#lastOffset + this.#chunkAt(this.#lastOffset)!.length;
    return this.#length;
  }

  /** The stored bytes, without the holes. */
  get bytes(): number {
    return this.#collection.bytes;
  }

  /** Returns undefined for a hole. */
  #chunkAt(offset: number): Uint8Array | undefined {
    const chunk = this.#collection.get(nameOfOffset(offset))?.value;
    const isIntact =
      chunk === undefined
        ? this.#holes > 0
        : offset === this.#lastOffset || chunk.length === this.#chunkBytes;
    if (!isIntact) throw missingChunksError();
    return chunk;
  }

  #storeHoles(): void {
    const writer = new ByteWriter(4);
    writer.u32(this.#holes);
    if (this.#holes === 0) this.#collection.delete(holesName);
    else this.#collection.set(holesName, writer.bytes);
  }

  read(from: number, to: number): Uint8Array {
    const end = to <= this.#lastOffset ? to : Math.min(to, this.length);
    const bytes = new Uint8Array(Math.max(0, end - from));
    this.#copyInto(bytes, from);
    return bytes;
  }

  /** Fills an array of zeros with the bytes from a position on, which must exist. */
  #copyInto(bytes: Uint8Array, from: number): void {
    if (bytes.length === 0) return;
    const end = from + bytes.length;
    for (let offset = from - (from % this.#chunkBytes); offset < end; offset += this.#chunkBytes) {
      const at = Math.max(offset, from);
      const chunk = this.#chunkAt(offset);
      if (chunk !== undefined) bytes.set(chunk.subarray(at - offset, end - offset), at - from);
    }
  }

  /** It stores even a chunk in which no bit changes, since WATCH must notice the write. */
  write(at: number, bytes: Uint8Array): void {
    const holes = this.#holes;
    this.#change(() => {
      for (const [position, piece] of this.#piecesOf(at, bytes)) this.#writePiece(position, piece);
      if (this.#holes !== holes) this.#storeHoles();
    });
  }

  /**
   * The collection may refuse a chunk for lack of memory, and the transaction may go on. Half a change would leave a wrong
   * number of holes, and so an unreadable string. After an exception, this object must not be used.
   */
  #change(action: () => void): void {
    try {
      action();
    } catch (error) {
      this.#collection.rollBack(this.#savepoint);
      throw error;
    }
  }

  /**
   * Like `write`, for any number of bytes, in a range that has only zeros. It leaves a hole where they are zeros too. After an
   * exception, the caller must roll back.
   */
  *fill(at: number, bytes: Uint8Array): Steps<void> {
    const holes = this.#holes;
    let stepEnd = at + STRING_STEP_BYTES;
    for (const [position, piece] of this.#piecesOf(at, bytes)) {
      if (!isZero(piece)) this.#writePiece(position, piece);
      if (position < stepEnd) continue;
      stepEnd = position + STRING_STEP_BYTES;
      yield;
    }
    if (this.#holes !== holes) this.#storeHoles();
  }

  /** Divides bytes that are to be written at a position among their chunks. */
  *#piecesOf(at: number, bytes: Uint8Array): Generator<readonly [position: number, piece: Uint8Array]> {
    assertInCommand(at + bytes.length <= this.length, 'a string is extended before it is written');
    for (let done = 0; done < bytes.length;) {
      const piece = bytes.subarray(done, done + this.#chunkBytes - ((at + done) % this.#chunkBytes));
      yield [at + done, piece];
      done += piece.length;
    }
  }

  #writePiece(position: number, piece: Uint8Array): void {
    const within = position % this.#chunkBytes;
    const before = this.#chunkAt(position - within);
    const chunk = new Uint8Array(before?.length ?? this.#chunkBytes);
    if (before === undefined) this.#holes--;
    else chunk.set(before);
    chunk.set(piece, within);
    this.#collection.set(nameOfOffset(position - within), chunk);
  }

  /** Returns the string padded with zeros to at least `length` bytes. Only the result may be used afterwards. */
  extendedTo(length: number): ChunkedString {
    if (length <= this.length) return this;
    this.#change(() => this.#appendZeros(length));
    const extended = new ChunkedString(this.#collection);
    extended.#savepoint = this.#savepoint;
    return extended;
  }

  #appendZeros(length: number): void {
    const chunkBytes = this.#chunkBytes;
    const last = this.#chunkAt(this.#lastOffset)!;
    const size = Math.min(chunkBytes, length - this.#lastOffset);
    if (size > last.length) this.#collection.set(nameOfOffset(this.#lastOffset), padded(last, size));
    const added = Math.ceil(length / chunkBytes) - 1 - this.#lastOffset / chunkBytes;
    const holes = Math.max(0, added - 1);
    for (let offset = this.#lastOffset + (holes + 1) * chunkBytes; offset < length; offset += chunkBytes)
      this.#collection.set(nameOfOffset(offset), new Uint8Array(Math.min(chunkBytes, length - offset)));
    this.#holes += holes;
    if (holes > 0) this.#storeHoles();
  }

  whole(): Uint8Array {
    return runToEnd(this.wholeInSteps());
  }

  wholeInSteps(): Steps<Uint8Array> {
    return this.readInSteps(0, this.length);
  }

  /** Like `read`, for a range of any size. */
  *readInSteps(from: number, to: number): Steps<Uint8Array> {
    const value = new Uint8Array(Math.max(0, Math.min(to, this.length) - from));
    for (let at = 0; at < value.length; at += STRING_STEP_BYTES) {
      if (at > 0) yield;
      this.#copyInto(value.subarray(at, at + STRING_STEP_BYTES), from + at);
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
