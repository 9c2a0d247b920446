/**
 * Reads the blocks of SSTables for a task that visits them in order. A system call costs several times as much as copying
 * one block from the page cache, so each read that continues the previous one is twice as long. A task that skips many
 * blocks reads only those that it needs.
 */

import type { DiskFile, FileRange } from '../ports/disk.ts';
import { type Frame, parseFrame, readFrame, readOrZero } from './frame.ts';

const windowBytesMax = 64 * 1024;
/** The most bytes that a read may skip and still count as continuing the previous one. */
const gapBytesMax = 10 * 1024;

export class ReadAhead {
  #buffer = new Uint8Array(0);
  /** The buffer holds the bytes of this file from `#start` to `#end`. */
  #file: DiskFile | undefined = undefined;
  #start = 0;
  #end = 0;

  /**
   * Returns a frame, which is valid until the next call, or undefined if it is damaged.
   * @param limit the end of the file's blocks
   */
  frame({ file, at, bytes }: FileRange, salt: number, limit: number): Frame | undefined {
    if (bytes > windowBytesMax) return readFrame(file, at, bytes, salt);
    const isBuffered = file === this.#file && at >= this.#start && at + bytes <= this.#end;
    if (!isBuffered) this.#fill(file, at, bytes, limit);
    const start = at - this.#start;
    // An unreadable sector fails the whole read, even if it belongs to another block. Only this block's own read may
    // declare it damaged, because the rows of a damaged block are lost.
    return parseFrame(this.#buffer, start, start + bytes, salt, at) ?? readFrame(file, at, bytes, salt);
  }

  #fill(file: DiskFile, at: number, bytes: number, limit: number): void {
    const isContinued = file === this.#file && at >= this.#start && at <= this.#end + gapBytesMax;
    const wanted = isContinued ? 2 * (this.#end - this.#start) : 0;
    const length = Math.max(bytes, Math.min(wanted, windowBytesMax, limit - at));
    if (this.#buffer.length < length) this.#buffer = new Uint8Array(Math.min(windowBytesMax, 2 * length));
    this.#file = file;
    this.#start = at;
    this.#end = at + length;
    readOrZero(file, at, this.#buffer.subarray(0, length));
  }
}
