/**
 * The file `durable`: the store id and the number of the last commit known to be durable. If recovery finds
 * that the WAL ends earlier, data was lost.
 *
 * It is written after the fsync of the commit that it names, and fsynced itself about once a second, so it
 * may lag but is never ahead. It has two copies and switches between them after each fsync, so one is always
 * durable.
 */

import { readU32, writeU32 } from '../base/bytes.ts';
import type { Disk, DiskDone, DiskFile } from '../ports/disk.ts';
import { FRAME_KIND, frameOf, readFrame, saltOf } from './frame.ts';

const durableName = 'durable';
const copyOffset = 4096;
const frameLength = 24;
const salt = saltOf(0, 2);

export class DurableWatermark {
  /** The contents at open; undefined if the file is new or both copies are unreadable. */
  readonly found: { readonly store: number; readonly commit: number } | undefined;
  readonly file: DiskFile;
  readonly #payload = new Uint8Array(4);
  #copy = 0;
  /** A write or fsync is in flight. */
  #isBusy = false;
  /** The current copy has been written completely. */
  #isWritten = false;

  /** Opens or creates the file. */
  constructor(disk: Disk) {
    this.file = disk.list().includes(durableName) ? disk.open(durableName) : disk.create(durableName);
    for (const copy of [0, 1]) {
      const frame = readFrame(this.file, copy * copyOffset, frameLength, salt);
      if (frame === undefined || frame.number < (this.found?.commit ?? 0)) continue;
      this.found = { store: readU32(frame.payload, 0), commit: frame.number };
      this.#copy = 1 - copy;
    }
  }

  /** Initializes both copies of a new file. */
  initialize(store: number, commit: number): void {
    writeU32(this.#payload, 0, store);
    const bytes = new Uint8Array(copyOffset + frameLength);
    for (const at of [0, copyOffset]) bytes.set(this.#frame(at, commit), at);
    this.#write(0, bytes);
  }

  /** Records that all commits up to `commit` are durable. Skipped while a write or fsync is in flight. */
  write(store: number, commit: number): void {
    if (this.#isBusy) return;
    writeU32(this.#payload, 0, store);
    const at = this.#copy * copyOffset;
    this.#write(at, this.#frame(at, commit));
  }

  #frame(at: number, commit: number): Uint8Array {
    return frameOf(this.#payload, { salt, at, kind: FRAME_KIND.durable, number: commit });
  }

  #write(at: number, bytes: Uint8Array): void {
    this.#isBusy = true;
    // If the disk is full, the watermark just lags. Other disk errors surface through the WAL.
    this.file.write(at, bytes, (error) => {
      this.#isBusy = false;
      this.#isWritten = error === undefined;
    });
  }

  /** Fsyncs the last value written. */
  sync(done: DiskDone): void {
    if (this.#isBusy || !this.#isWritten) {
      this.file.sync(done);
      return;
    }
    this.#isBusy = true;
    this.file.sync((error) => {
      this.#isBusy = false;
      this.#isWritten = false;
      this.#copy = 1 - this.#copy;
      done(error);
    });
  }
}
