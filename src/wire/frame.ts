/**
 * The frame format between nodes. One frame holds all messages of an event-loop iteration for one peer, so a
 * busy node pays for one checksum and one socket write per many requests.
 *
 *   u32 length of the whole frame | u32 CRC-32 of what follows
 *     | u8 protocol version | u32 sender's boot id | u48 sequence number
 *     | u32 sender's topology epoch
 *     | message | message …
 *
 * A frame carries its connection's protocol version and is decoded according to it.
 *
 * Sequence numbers increase over the lifetime of the sending process, which is identified by a random *boot
 * id*. The receiver (`FrameOrder`) accepts only frames numbered above the last one from that process. A
 * duplicated or reordered frame is thus no worse than a lost one, which the layers above must tolerate
 * anyway. The number 0 marks a frame of `detour-frames.ts`.
 */

import { type ByteWriter, readU32, readU48, writeU32, writeU48 } from '../base/bytes.ts';
import { crc32Of } from '../base/crc32.ts';
import { CodedError } from '../base/errors.ts';

/**
 * Incremented when an encoding changes or a message is added. A connection uses the latest version that both
 * ends speak (`handshake.ts`), and senders check it where encodings differ.
 */
export const PROTOCOL_VERSION = 11;

/** The oldest supported version. A rolling upgrade needs it to be at most the previous release's latest. */
export const PROTOCOL_VERSION_MIN = 10;

/** The version byte of the frames of `detour-frames.ts`. They cross several connections, so it depends on none of them. */
export const DETOUR_FRAME_VERSION = 9;

const versionAt = 8;
const bootIdAt = 9;
const sequenceAt = 13;
const epochAt = 19;

/** Bytes before the first message of a frame. */
export const FRAME_HEADER_BYTES = 23;

/**
 * A larger frame indicates a broken or hostile peer, and closes the connection. The largest message is a
 * log entry or checkpoint with undelivered rows.
 */
export const FRAME_BYTES_MAX: number = 256 * 1024 * 1024;

/**
 * Begins a frame, reserving the header that `sealFrame` fills in.
 *
 * @param version the connection's protocol version
 */
export function openFrame(writer: ByteWriter, version: number = PROTOCOL_VERSION): void {
  writer.reserve(FRAME_HEADER_BYTES);
  writer.bytes[writer.length + versionAt] = version;
  writer.length += FRAME_HEADER_BYTES;
}

/** Returns true if an open frame has no message yet. */
export function isFrameEmpty(writer: ByteWriter): boolean {
  return writer.length <= FRAME_HEADER_BYTES;
}

/**
 * Fills in the header, returns the frame and resets the writer.
 *
 * @param bootId the sender's boot id, a u32
 * @param sequence above that of every earlier frame from this process to this peer, and below 2^48
 * @param epoch the sender's current topology epoch, a u32
 */
export function sealFrame(writer: ByteWriter, bootId: number, sequence: number, epoch = 0): Uint8Array {
  sealFrameInPlace(writer, bootId, sequence, epoch);
  return writer.take();
}

/** Like `sealFrame`, but returns a view of the writer's memory. The caller decides when to reuse it. */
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
  writeU32(frame, 4, crc32Of(frame, 8, frame.length));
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
  if (readU32(frame, 4) !== crc32Of(frame, 8, frame.length)) {
    throw new CodedError('corrupt', 'none', `frame of ${frame.length} bytes fails its checksum`);
  }
  const version = frame[versionAt]!;
  const isSpoken = version >= PROTOCOL_VERSION_MIN && version <= PROTOCOL_VERSION;
  if (!isSpoken && !(version === DETOUR_FRAME_VERSION && frameSequence(frame) === 0)) {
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

/** The sequence number of a checked frame. */
export function frameSequence(frame: Uint8Array): number {
  return readU48(frame, sequenceAt);
}

/**
 * Tracks the last sequence number accepted from one peer, and rejects frames of the same process that are not
 * above it. A different boot id means a later process, because the transport delivers nothing more from an
 * earlier one (`src/ports/transport.ts`).
 */
export class FrameOrder {
  #bootId: number | undefined = undefined;
  #sequence = -1;
  /** True if frames were lost before the last accepted one. */
  hasGap = false;
  /** True if the last accepted frame is the first from its process. */
  isFirst = false;
  /** True if, in addition, an earlier process was seen: the peer has restarted. */
  hasRestarted = false;

  /** Records a checked frame. Returns false if it is a duplicate or out of order and must be dropped. */
  accept(frame: Uint8Array): boolean {
    const bootId = frameBootId(frame);
    const sequence = frameSequence(frame);
    this.isFirst = bootId !== this.#bootId;
    this.hasRestarted = this.isFirst && this.#bootId !== undefined;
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
