/**
 * Frames: every file of the engine is a sequence of them, so there is one way to check bytes and one rule for damage.
 *
 * A frame begins at a multiple of 8 with a head of 20 bytes, big-endian:
 *
 * | at | bytes | |
 * |---|---|---|
 * | 0 | 4 | marker: a hash of the store, the file and the place |
 * | 4 | 4 | CRC-32 of all that follows, begun with the marker |
 * | 8 | 4 | length of the payload |
 * | 12 | 6 | a number whose meaning depends on the kind |
 * | 18 | 2 | kind |
 *
 * The marker tells a frame from what the disk held there before, which may be a frame of another file, and lets a reader
 * find the next whole frame behind a damaged one.
 */

import { readU32, readU48, writeU32, writeU48 } from '../base/bytes.ts';
import { crc32 } from '../base/crc32.ts';
import { CodedError } from '../base/errors.ts';
import type { DiskFile } from '../ports/disk.ts';

export const FRAME_HEAD_BYTES = 20;

/** What a frame holds, and what its number means. */
export const FRAME_KIND = {
  /** How the log before this one ended; the number of the first commit here. */
  logHead: 1,
  /** Rows written together; their commit number. */
  commit: 2,
  /** Rows of a key table; how many. */
  block: 3,
  /** Where the blocks of a key table are; how many rows they hold. */
  index: 4,
  /** The Bloom filter of a key table. */
  filter: 5,
  /** Values in the order of their keys; their length unpacked, or 0 if they are not packed. */
  values: 6,
  /** What the store consists of; its version. */
  manifest: 7,
  /** The store; the number of the last commit known to be durable. */
  durable: 8,
} as const;

export type FrameKind = (typeof FRAME_KIND)[keyof typeof FRAME_KIND];

/** What makes the markers of a file its own. Files that are read to learn which store it is use store 0. */
export function saltOf(store: number, file: number): number {
  const hash = Math.imul(store ^ Math.imul(file ^ (file >>> 15), 0x85ebca6b), 0xc2b2ae35);
  return hash ^ (hash >>> 16);
}

function markerOf(salt: number, at: number): number {
  let hash = salt ^ Math.imul(at / 8, 0x9e3779b1);
  hash = Math.imul(hash ^ (hash >>> 15), 0x85ebca6b);
  return (hash ^ (hash >>> 13)) >>> 0;
}

/** Bytes a frame takes in its file. */
export function frameBytes(payloadLength: number): number {
  // Not by bits: a damaged length may not fit in 31 of them.
  return Math.ceil((FRAME_HEAD_BYTES + payloadLength) / 8) * 8;
}

function crcOf(bytes: Uint8Array, start: number, length: number, marker: number): number {
  return crc32(new Uint8Array(bytes.buffer, bytes.byteOffset + start + 8, length + 12), marker);
}

/** What the head of a frame tells, and what its checksum depends on. */
export interface FramePlace {
  readonly salt: number;
  /** Where the frame will lie in its file. */
  readonly at: number;
  readonly kind: FrameKind;
  readonly number: number;
}

/**
 * Makes a frame of the payload that lies in `bytes` 20 bytes behind `start`; room up to `frameBytes` is filled with zeros.
 * @returns the bytes it takes
 */
export function sealFrame(
  bytes: Uint8Array,
  start: number,
  payloadLength: number,
  { salt, at, kind, number }: FramePlace,
): number {
  const marker = markerOf(salt, at);
  const total = frameBytes(payloadLength);
  writeU32(bytes, start, marker);
  writeU32(bytes, start + 8, payloadLength);
  writeU48(bytes, start + 12, number);
  bytes[start + 18] = 0;
  bytes[start + 19] = kind;
  bytes.fill(0, start + FRAME_HEAD_BYTES + payloadLength, start + total);
  writeU32(bytes, start + 4, crcOf(bytes, start, payloadLength, marker));
  return total;
}

/** A frame of its own that holds `payload`. */
export function frameOf(payload: Uint8Array, place: FramePlace): Uint8Array {
  const bytes = new Uint8Array(frameBytes(payload.length));
  bytes.set(payload, FRAME_HEAD_BYTES);
  sealFrame(bytes, 0, payload.length, place);
  return bytes;
}

export interface Frame {
  /** Where it begins and ends in its file. */
  readonly at: number;
  readonly end: number;
  readonly kind: number;
  readonly number: number;
  readonly payload: Uint8Array;
}

/** The frame in `bytes[start..end)` that lies at `at` in its file; undefined if there is none, or not all of it. */
export function openFrame(
  bytes: Uint8Array,
  start: number,
  end: number,
  salt: number,
  at: number,
): Frame | undefined {
  if (end - start < FRAME_HEAD_BYTES) return undefined;
  const marker = markerOf(salt, at);
  if (readU32(bytes, start) !== marker) return undefined;
  const length = readU32(bytes, start + 8);
  // With what it was filled up with: of a write that found no space no frame is whole.
  if (frameBytes(length) > end - start) return undefined;
  if (readU32(bytes, start + 4) !== crcOf(bytes, start, length, marker)) return undefined;
  const payload = new Uint8Array(bytes.buffer, bytes.byteOffset + start + FRAME_HEAD_BYTES, length);
  return {
    at,
    end: at + frameBytes(length),
    kind: bytes[start + 19]!,
    number: readU48(bytes, start + 12),
    payload,
  };
}

/**
 * Reads one frame of known size; undefined if it is damaged.
 * @param into memory for it, of that size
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
    return openFrame(into, 0, count, salt, at);
  } catch (error) {
    if (error instanceof CodedError && error.code === 'corrupt') return undefined;
    throw error;
  }
}

const windowBytes = 1024 * 1024;
/** Where the device cannot read, what is beside it is read in pieces of this size. */
export const PIECE_BYTES_MIN = 512;

/** Goes through the frames of a file in order, and over damage to the next whole one. */
export class FrameWalk {
  /** Where the last whole frame ended. */
  end: number;
  /** Stretches between whole frames that could not be read. */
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

  /** The next frame; its payload is good until the next call. Undefined behind the last whole one. */
  next(): Frame | undefined {
    const frame = this.#frameAt(this.end);
    if (frame !== undefined) {
      this.end = frame.end;
      return frame;
    }
    for (let at = this.end + 8; at + FRAME_HEAD_BYTES <= this.#limit; at += 8) {
      const found = this.#frameAt(at);
      if (found === undefined) continue;
      this.gaps++;
      this.end = found.end;
      return found;
    }
    return undefined;
  }

  #frameAt(at: number): Frame | undefined {
    if (at + FRAME_HEAD_BYTES > this.#limit) return undefined;
    if (!this.#holds(at, FRAME_HEAD_BYTES)) this.#read(at, windowBytes);
    const start = at - this.#windowAt;
    if (readU32(this.#window, start) !== markerOf(this.#salt, at)) return undefined;
    const length = readU32(this.#window, start + 8);
    if (length > this.#limit) return undefined;
    const bytes = frameBytes(length);
    if (at + bytes > this.#limit) return undefined;
    if (!this.#holds(at, bytes)) this.#read(at, Math.max(bytes, windowBytes));
    return openFrame(this.#window, at - this.#windowAt, this.#windowLength, this.#salt, at);
  }

  #holds(at: number, bytes: number): boolean {
    return at >= this.#windowAt && at + bytes <= this.#windowAt + this.#windowLength;
  }

  #read(at: number, bytes: number): void {
    const length = Math.min(bytes, this.#limit - at);
    if (this.#window.length < length) this.#window = new Uint8Array(length);
    this.#windowAt = at;
    this.#windowLength = length;
    const into = this.#window.subarray(0, length);
    if (readPart(this.#file, at, into)) return;
    for (let from = 0; from < length; from += PIECE_BYTES_MIN) {
      readPart(this.#file, at + from, into.subarray(from, from + PIECE_BYTES_MIN));
    }
  }
}

/** False, and zeros, if the device cannot read all of it. */
export function readPart(file: DiskFile, at: number, into: Uint8Array): boolean {
  try {
    into.fill(0, file.read(at, into));
    return true;
  } catch (error) {
    if (!(error instanceof CodedError) || error.code !== 'corrupt') throw error;
    into.fill(0);
    return false;
  }
}
