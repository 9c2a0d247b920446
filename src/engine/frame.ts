/**
 * Frames: every engine file is a sequence of them, so all files share one integrity check and one way of
 * handling damage.
 *
 * A frame starts at a multiple of 8 with a 20-byte big-endian header:
 *
 * | offset | bytes | field |
 * |---|---|---|
 * | 0 | 4 | marker: a hash of the store id, file number and offset |
 * | 4 | 4 | CRC-32 of the rest of the frame, seeded with the marker |
 * | 8 | 4 | payload length |
 * | 12 | 6 | a number whose meaning depends on the kind |
 * | 18 | 2 | kind |
 *
 * The marker distinguishes a frame from stale disk contents, including frames of other files, and lets a
 * reader resynchronize after a damaged frame.
 */

import { readU32, readU48, writeU32, writeU48 } from '../base/bytes.ts';
import { crc32Of } from '../base/crc32.ts';
import { CodedError } from '../base/errors.ts';
import type { DiskFile } from '../ports/disk.ts';

export const FRAME_HEADER_BYTES = 20;

/** Frame kinds. Each comment gives the payload, then the meaning of the header's number. */
export const FRAME_KIND = {
  /** Where the previous WAL file ended; the number of this file's first commit. */
  logHead: 1,
  /** Rows written atomically; the commit number. */
  commit: 2,
  /** An SSTable data block; its row count. */
  block: 3,
  /** An SSTable's block index; the table's row count. */
  index: 4,
  /** An SSTable's Bloom filter. */
  filter: 5,
  /** A block of values in key order; its uncompressed length, or 0 if it is not compressed. */
  values: 6,
  /** The manifest; its version. */
  manifest: 7,
  /** The store id; the number of the last commit known to be durable. */
  durable: 8,
} as const;

export type FrameKind = (typeof FRAME_KIND)[keyof typeof FRAME_KIND];

/**
 * Returns the salt that makes a file's markers unique. Files read before the store id is known use store 0.
 */
export function saltOf(store: number, file: number): number {
  const hash = Math.imul(store ^ Math.imul(file ^ (file >>> 15), 0x85ebca6b), 0xc2b2ae35);
  return hash ^ (hash >>> 16);
}

function markerOf(salt: number, at: number): number {
  let hash = salt ^ Math.imul(at / 8, 0x9e3779b1);
  hash = Math.imul(hash ^ (hash >>> 15), 0x85ebca6b);
  return (hash ^ (hash >>> 13)) >>> 0;
}

/** Returns the size of a frame on disk, including header and padding. */
export function frameBytes(payloadLength: number): number {
  // Avoid bitwise operators: a corrupt length may not fit in 31 bits.
  return Math.ceil((FRAME_HEADER_BYTES + payloadLength) / 8) * 8;
}

function crcOf(bytes: Uint8Array, start: number, length: number, marker: number): number {
  return crc32Of(bytes, start + 8, start + FRAME_HEADER_BYTES + length, marker);
}

/** The inputs of a frame's header and checksum. */
export interface FrameHeader {
  readonly salt: number;
  /** The frame's offset in its file. */
  readonly at: number;
  readonly kind: FrameKind;
  readonly number: number;
}

/**
 * Writes the header and zero padding around a payload that is already at `start + 20` in `bytes`.
 * @returns the size of the frame
 */
export function sealFrame(
  bytes: Uint8Array,
  start: number,
  payloadLength: number,
  { salt, at, kind, number }: FrameHeader,
): number {
  const marker = markerOf(salt, at);
  const total = frameBytes(payloadLength);
  writeU32(bytes, start, marker);
  writeU32(bytes, start + 8, payloadLength);
  writeU48(bytes, start + 12, number);
  bytes[start + 18] = 0;
  bytes[start + 19] = kind;
  for (let pad = start + FRAME_HEADER_BYTES + payloadLength; pad < start + total; pad++) bytes[pad] = 0;
  writeU32(bytes, start + 4, crcOf(bytes, start, payloadLength, marker));
  return total;
}

/** Returns a new frame that holds `payload`. */
export function frameOf(payload: Uint8Array, header: FrameHeader): Uint8Array {
  const bytes = new Uint8Array(frameBytes(payload.length));
  bytes.set(payload, FRAME_HEADER_BYTES);
  sealFrame(bytes, 0, payload.length, header);
  return bytes;
}

export interface Frame {
  /** The frame's start and end offsets in its file. */
  readonly at: number;
  readonly end: number;
  readonly kind: number;
  readonly number: number;
  readonly payload: Uint8Array;
}

/**
 * Parses the frame in `bytes[start..end)`, whose file offset is `at`. Returns undefined if it is invalid or
 * incomplete.
 */
export function parseFrame(
  bytes: Uint8Array,
  start: number,
  end: number,
  salt: number,
  at: number,
): Frame | undefined {
  if (end - start < FRAME_HEADER_BYTES) return undefined;
  const marker = markerOf(salt, at);
  if (readU32(bytes, start) !== marker) return undefined;
  const length = readU32(bytes, start + 8);
  // Require the padding too, so that a write cut short by a full disk never yields a valid frame.
  if (frameBytes(length) > end - start) return undefined;
  if (readU32(bytes, start + 4) !== crcOf(bytes, start, length, marker)) return undefined;
  const payload = new Uint8Array(bytes.buffer, bytes.byteOffset + start + FRAME_HEADER_BYTES, length);
  return {
    at,
    end: at + frameBytes(length),
    kind: bytes[start + 19]!,
    number: readU48(bytes, start + 12),
    payload,
  };
}

/**
 * Reads a frame of known size. Returns undefined if it is damaged.
 * @param into a buffer of that size
 */
export function readFrame(
  file: DiskFile,
  at: number,
  bytes: number,
  salt: number,
  into: Uint8Array = new Uint8Array(bytes),
): Frame | undefined {
  try {
    const count = file.read(at, into);
    return parseFrame(into, 0, count, salt, at);
  } catch (error) {
    if (error instanceof CodedError && error.code === 'corrupt') return undefined;
    throw error;
  }
}

const windowBytes = 1024 * 1024;
/** After a device read error, the range is retried in chunks of this size to salvage the rest. */
export const SECTOR_BYTES_MIN = 512;

/** Iterates over the frames of a file, skipping damaged regions. */
export class FrameScanner {
  /** The end offset of the last intact frame. */
  end: number;
  /** The number of damaged regions skipped. */
  gaps = 0;
  readonly #file: DiskFile;
  readonly #salt: number;
  readonly #limit: number;
  #window = new Uint8Array(0);
  #windowAt = 0;
  #windowLength = 0;

  constructor(file: DiskFile, salt: number, from = 0, limit: number = file.size) {
    this.#file = file;
    this.#salt = salt;
    this.#limit = Math.min(limit, file.size);
    this.end = from;
  }

  /** Returns the next intact frame, or undefined at the end. Its payload is valid until the next call. */
  next(): Frame | undefined {
    const frame = this.#frameAt(this.end);
    if (frame !== undefined) {
      this.end = frame.end;
      return frame;
    }
    for (let at = this.end + 8; at + FRAME_HEADER_BYTES <= this.#limit; at += 8) {
      const found = this.#frameAt(at);
      if (found === undefined) continue;
      this.gaps++;
      this.end = found.end;
      return found;
    }
    return undefined;
  }

  #frameAt(at: number): Frame | undefined {
    if (at + FRAME_HEADER_BYTES > this.#limit) return undefined;
    if (!this.#isBuffered(at, FRAME_HEADER_BYTES)) this.#read(at, windowBytes);
    const start = at - this.#windowAt;
    if (readU32(this.#window, start) !== markerOf(this.#salt, at)) return undefined;
    const length = readU32(this.#window, start + 8);
    if (length > this.#limit) return undefined;
    const bytes = frameBytes(length);
    if (at + bytes > this.#limit) return undefined;
    if (!this.#isBuffered(at, bytes)) this.#read(at, Math.max(bytes, windowBytes));
    return parseFrame(this.#window, at - this.#windowAt, this.#windowLength, this.#salt, at);
  }

  #isBuffered(at: number, bytes: number): boolean {
    return at >= this.#windowAt && at + bytes <= this.#windowAt + this.#windowLength;
  }

  #read(at: number, bytes: number): void {
    const length = Math.min(bytes, this.#limit - at);
    if (this.#window.length < length) this.#window = new Uint8Array(length);
    this.#windowAt = at;
    this.#windowLength = length;
    const into = this.#window.subarray(0, length);
    if (readOrZero(this.#file, at, into)) return;
    for (let from = 0; from < length; from += SECTOR_BYTES_MIN) {
      readOrZero(this.#file, at + from, into.subarray(from, from + SECTOR_BYTES_MIN));
    }
  }
}

/** Reads a range. On a device read error, fills it with zeros and returns false. */
export function readOrZero(file: DiskFile, at: number, into: Uint8Array): boolean {
  try {
    into.fill(0, file.read(at, into));
    return true;
  } catch (error) {
    if (!(error instanceof CodedError) || error.code !== 'corrupt') throw error;
    into.fill(0);
    return false;
  }
}
