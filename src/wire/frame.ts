/**
 * Frames: what travels between two nodes. One frame holds all messages of one turn for one peer, so
 * that a busy node pays for one checksum and one socket write for many requests.
 *
 * ```
 * u32 length of the whole frame | u32 CRC-32 of what follows
 *   | u8 protocol version | u32 boot id of the sender | u48 sequence number
 *   | u32 topology epoch of the sender
 *   | message | message …
 * ```
 *
 * A frame carries the version of its connection, and is read by it.
 *
 * Frames are numbered over the whole run of the sending process, which its *boot id* names, a number drawn at random when
 * it starts. A receiver (`FrameOrder`) takes only frames above the last it took of that process. A doubled or overtaken
 * frame is then no worse than a lost one, which everything above must bear anyway.
 */

import { type ByteWriter, readU32, readU48, writeU32, writeU48 } from '../base/bytes.ts';
import { crc32 } from '../base/crc32.ts';
import { CodedError } from '../base/errors.ts';

/**
 * Raised when a message changes its bytes, or a new one comes. A connection is opened in the latest version that both ends speak
 * (`handshake.ts`), and whoever writes to it asks for that version where the bytes differ.
 */
export const PROTOCOL_VERSION = 7;

/** The oldest version that is still spoken, so that a cluster can be upgraded one node at a time. */
export const PROTOCOL_VERSION_LEAST = 6;

const versionAt = 8;
const bootIdAt = 9;
const sequenceAt = 13;
const epochAt = 19;

/** Bytes before the first message of a frame. */
export const FRAME_HEADER_BYTES = 23;

/** A frame above this is a broken or hostile peer: the connection is closed. */
export const FRAME_BYTES_MAX: number = 64 * 1024 * 1024;

/**
 * Begins a frame: leaves room for the header that `sealFrame` fills in.
 * @param version of the connection the frame is for.
 */
export function openFrame(writer: ByteWriter, version: number = PROTOCOL_VERSION): void {
  writer.u32(0);
  writer.u32(0);
  writer.u8(version);
  writer.u32(0);
  writer.u48(0);
  writer.u32(0);
}

/** Whether an opened frame has no message yet. */
export function isFrameEmpty(writer: ByteWriter): boolean {
  return writer.length <= FRAME_HEADER_BYTES;
}

/**
 * Fills in the header and hands out the frame; the writer starts over.
 * @param bootId of the sender, a u32.
 * @param sequence above that of every frame the process sent to this peer before, below 2^48.
 * @param epoch of the topology in force at the sender, a u32.
 */
export function sealFrame(writer: ByteWriter, bootId: number, sequence: number, epoch = 0): Uint8Array {
  sealFrameInPlace(writer, bootId, sequence, epoch);
  return writer.take();
}

/** The same, but the frame is a view of the writer's memory: whoever has it decides when that is free. */
export function sealFrameInPlace(
  writer: ByteWriter,
  bootId: number,
  sequence: number,
  epoch: number,
): Uint8Array {
  const frame = writer.view();
  writeU32(frame, 0, frame.length);
  writeU32(frame, bootIdAt, bootId);
  writeU48(frame, sequenceAt, sequence);
  writeU32(frame, epochAt, epoch);
  writeU32(frame, 4, crc32(new Uint8Array(frame.buffer, frame.byteOffset + 8, frame.length - 8)));
  return frame;
}

/**
 * Checks a received frame.
 * @throws CodedError `corrupt` if the checksum is wrong, `protocol` if version or length are.
 */
export function checkFrame(frame: Uint8Array): void {
  if (frame.length < FRAME_HEADER_BYTES || readU32(frame, 0) !== frame.length) {
    throw new CodedError('protocol', 'none', `frame of ${frame.length} bytes has a wrong length`);
  }
  const body = new Uint8Array(frame.buffer, frame.byteOffset + 8, frame.length - 8);
  if (readU32(frame, 4) !== crc32(body)) {
    throw new CodedError('corrupt', 'none', `frame of ${frame.length} bytes fails its checksum`);
  }
  const version = frame[versionAt]!;
  if (version < PROTOCOL_VERSION_LEAST || version > PROTOCOL_VERSION) {
    throw new CodedError(
      'protocol',
      'none',
      `frame of protocol version ${version}, which this node does not speak`,
    );
  }
}

/** The boot id of the process that sent a checked frame. */
export function frameBootId(frame: Uint8Array): number {
  return readU32(frame, bootIdAt);
}

/** The topology epoch of the sender of a checked frame. */
export function frameEpoch(frame: Uint8Array): number {
  return readU32(frame, epochAt);
}

/** The place of a checked frame among those of its process. */
export function frameSequence(frame: Uint8Array): number {
  return readU48(frame, sequenceAt);
}

/**
 * The number of the last frame that a receiver took of one peer: a frame of the same process with that number or a
 * smaller one is refused. Another boot id is that of a later process, as its transport hands over nothing of an earlier
 * one (`src/ports/transport.ts`).
 */
export class FrameOrder {
  #bootId: number | undefined = undefined;
  #sequence = -1;
  /** Whether frames were missing between the one taken last and the one before it. */
  hasGap = false;
  /** Whether the frame taken last is the first of a process. */
  isFirst = false;
  /** Whether it is that, and the process before it was met too: the peer was started anew. */
  isReborn = false;

  /** Takes a checked frame. @returns false if it is doubled, or behind a later one: it must not be read. */
  take(frame: Uint8Array): boolean {
    const bootId = readU32(frame, bootIdAt);
    const sequence = readU48(frame, sequenceAt);
    this.isFirst = bootId !== this.#bootId;
    this.isReborn = this.isFirst && this.#bootId !== undefined;
    if (this.isFirst) {
      this.#bootId = bootId;
      this.#sequence = -1;
    }
    if (sequence <= this.#sequence) return false;
    this.hasGap = sequence !== this.#sequence + 1;
    this.#sequence = sequence;
    return true;
  }
}
