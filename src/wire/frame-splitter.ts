/**
 * Splits a byte stream into frames (see `src/wire/frame.ts`).
 *
 * A frame contained in one chunk is returned as a view, without copying. A frame that spans chunks is
 * collected in a buffer that grows as bytes arrive (`gatherCapacity`). The declared length is never allocated
 * in advance, so a peer that lies about it costs only a multiple of what it actually sends.
 */

import { gatherCapacity, readU32 } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { FRAME_BYTES_MAX } from './frame.ts';

const lengthBytes = 4;
/** Length, checksum and one byte: a handshake may be shorter than the header of a message frame. */
const frameBytesMin = 9;
const gatherBytesMin = 4096;

export class FrameSplitter {
  /** Larger frames are rejected. May be changed between frames, including from `onFrame`. */
  frameBytesMax: number;
  readonly #onFrame: (frame: Uint8Array) => void;
  /** The bytes of an incomplete frame, if any. */
  #gathered: Uint8Array | undefined = undefined;
  #gatheredLength = 0;

  /**
   * @param onFrame receives each complete frame in order, including its length field. The frame may be a view
   *   of the pushed chunk; the splitter never modifies it afterwards.
   */
  constructor(onFrame: (frame: Uint8Array) => void, frameBytesMax: number = FRAME_BYTES_MAX) {
    this.#onFrame = onFrame;
    this.frameBytesMax = frameBytesMax;
  }

  /** Bytes held for a frame that is not complete. */
  get bytesHeld(): number {
    return this.#gatheredLength;
  }

  /** Returns true if `push` would copy all of the next `length` bytes, and retain no view of them. */
  copies(length: number): boolean {
    const gathered = this.#gatheredLength;
    return gathered >= lengthBytes && gathered + length <= readU32(this.#gathered!, 0);
  }

  /**
   * Consumes the next bytes of the stream.
   *
   * @throws CodedError `protocol` for an invalid length, after which the stream is unusable
   */
  push(chunk: Uint8Array): void {
    let offset = this.#gathered === undefined ? 0 : this.#gather(chunk);
    while (chunk.length - offset >= lengthBytes) {
      const length = this.#checkedLength(readU32(chunk, offset));
      const end = offset + length;
      if (end > chunk.length) break;
      // Not `subarray`, which on a Node.js Buffer returns a Buffer, whose `slice` does not copy.
      this.#onFrame(new Uint8Array(chunk.buffer, chunk.byteOffset + offset, length));
      offset = end;
    }
    if (offset < chunk.length) this.#keep(chunk, offset, chunk.length);
  }

  /** Continues a frame begun in earlier chunks. Returns the number of bytes consumed. */
  #gather(chunk: Uint8Array): number {
    let used = 0;
    if (this.#gatheredLength < lengthBytes) {
      used = Math.min(lengthBytes - this.#gatheredLength, chunk.length);
      this.#keep(chunk, 0, used);
      if (this.#gatheredLength < lengthBytes) return used;
    }
    const length = this.#checkedLength(readU32(this.#gathered!, 0));
    const end = Math.min(used + length - this.#gatheredLength, chunk.length);
    this.#keep(chunk, used, end);
    if (this.#gatheredLength === length) {
      const frame = this.#gathered!.subarray(0, length);
      this.#gathered = undefined;
      this.#gatheredLength = 0;
      this.#onFrame(frame);
    }
    return end;
  }

  #keep(chunk: Uint8Array, start: number, end: number): void {
    const needed = this.#gatheredLength + end - start;
    if (this.#gathered === undefined || needed > this.#gathered.length) {
      const declared =
        this.#gatheredLength < lengthBytes ? Number.POSITIVE_INFINITY : readU32(this.#gathered!, 0);
      const larger = new Uint8Array(
        gatherCapacity(Math.max(needed, gatherBytesMin), Math.max(needed, declared)),
      );
      if (this.#gathered !== undefined) larger.set(this.#gathered.subarray(0, this.#gatheredLength));
      this.#gathered = larger;
    }
    this.#gathered.set(chunk.subarray(start, end), this.#gatheredLength);
    this.#gatheredLength = needed;
  }

  #checkedLength(length: number): number {
    if (length < frameBytesMin || length > this.frameBytesMax) {
      throw new CodedError(
        'protocol',
        'none',
        `frame of ${length} bytes announced; ${frameBytesMin} to ${this.frameBytesMax} are possible`,
      );
    }
    return length;
  }
}
