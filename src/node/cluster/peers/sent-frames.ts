/**
 * Copies of the frames that were last sent to one peer. A route that changes its path sends them again, because they may
 * still be on the slow path, where the next frame would overtake them. The receiver drops those that it has.
 *
 * Frames up to the latest answered ping are not sent again. The receiver would drop them all, and they would delay the
 * new path, which also carries the frames for its intermediate node. On a lossy link, each of them can stall the connection.
 */

import { ByteWriter, readU32 } from '../../../base/bytes.ts';
import { frameSequence } from '../../../wire/frame.ts';

/** A generation of frames ends at this size, and the one before it is then discarded. */
const generationBytesMax = 1024 * 1024;
/** A larger buffer is not reused, so that one burst does not cost memory for good. */
const reusedBytesMax = 256 * 1024;

export class SentFrames {
  #older: ByteWriter = new ByteWriter(0);
  #newer: ByteWriter = new ByteWriter(0);
  /** The number of generations that must still pass before the buffers hold every recent frame again. */
  #generationsIncomplete = 0;
  /** The number of the latest frame that the peer is known to have accepted. */
  #acknowledged = 0;

  /** True if no recent frame was skipped or displaced by the size limit, so that resending loses nothing. */
  get isComplete(): boolean {
    return this.#generationsIncomplete === 0;
  }

  add(frame: Uint8Array): void {
    if (frame.length > generationBytesMax) {
      this.skip();
      return;
    }
    if (this.#newer.length + frame.length > generationBytesMax) {
      this.rotate();
      this.#generationsIncomplete = 2;
    }
    this.#newer.raw(frame);
  }

  /**
   * Records a frame that is not kept, and discards the earlier ones. Resending those could not close the gap that this
   * frame leaves.
   */
  skip(): void {
    this.clear();
    this.#generationsIncomplete = 2;
  }

  clear(): void {
    this.#older.clear();
    this.#newer.clear();
  }

  /** Begins a generation. Call it at an interval that exceeds the time which a change of path takes. */
  rotate(): void {
    const reused = this.#older.bytes.length > reusedBytesMax ? new ByteWriter(0) : this.#older;
    reused.clear();
    this.#older = this.#newer;
    this.#newer = reused;
    this.#generationsIncomplete = Math.max(0, this.#generationsIncomplete - 1);
  }

  acknowledge(sequence: number): void {
    this.#acknowledged = sequence;
  }

  /** Returns a copy of each frame that the peer may still accept, the oldest first. */
  unacknowledged(): readonly Uint8Array[] {
    const frames: Uint8Array[] = [];
    for (const bytes of [this.#older.view(), this.#newer.view()])
      for (let at = 0; at < bytes.length; at += readU32(bytes, at)) {
        const frame = bytes.subarray(at, at + readU32(bytes, at));
        if (frameSequence(frame) > this.#acknowledged) frames.push(new Uint8Array(frame));
      }
    return frames;
  }
}
