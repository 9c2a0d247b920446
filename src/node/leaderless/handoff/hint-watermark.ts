/**
 * The hint watermark (`hintsClosedUpTo`): this node holds no hinted row at or below it and accepts none.
 * Other members rely on it to collect tombstones, so it must survive a restart and is made durable before it
 * is announced.
 *
 * There are therefore two values. The *enforced* watermark rejects hints from the moment its record enters a
 * write batch. The *announced* watermark is durable, and no stored hint was at or below it when it was
 * announced. The enforced one is never below the announced one, even after a restart. Both advance in steps,
 * to limit disk writes.
 */

import { type ByteString, readU48, writeU48 } from '../../../base/bytes.ts';
import { verifiedFixedBody, withChecksum } from '../../../base/checksummed-record.ts';
import type { CodedError } from '../../../base/errors.ts';
import type { Storage } from '../../../ports/storage.ts';
import { readMetadata } from '../../../replica/stored-bytes.ts';
import { META_PREFIX } from '../../../rows/key.ts';

/** Outside the key range of the hints. */
export const hintWatermarkKey: ByteString = `${META_PREFIX}no-hints-before`;

const recordBytes = 6;

/** The step size as a share of the margin. The watermark lags by at most one step. */
const stepShare = 1 / 8;

/** The watermark's dependencies. */
export interface HintWatermarkDependencies {
  /** Stores a metadata record with the next write batch. */
  readonly writeMetadata: (
    key: ByteString,
    value: Uint8Array,
    waiter: { stored(error: CodedError | undefined): void },
  ) => void;
  /**
   * Returns the latest time at or below which no hinted row is stored, in milliseconds; -Infinity while
   * unknown.
   */
  readonly emptyTo: () => number;
  /** Returns true if all changes to hints are durable. */
  readonly isSettled: () => boolean;
}

export class HintWatermark {
  readonly #deps: HintWatermarkDependencies;
  readonly #stepMs: number;
  #enforced = 0;
  /** The latest enforced watermark that is durable. */
  #durable = 0;
  #announced = 0;
  #isWriting = false;

  /** @param marginMs how far the watermark stays behind the clock, in milliseconds */
  constructor(deps: HintWatermarkDependencies, marginMs: number) {
    this.#deps = deps;
    this.#stepMs = marginMs * stepShare;
  }

  /**
   * Loads the watermark of earlier runs.
   * @returns false if its record fails its checksum and is ignored
   * @throws CodedError if the storage read fails
   */
  open(storage: Storage): boolean {
    const record = readMetadata(storage, hintWatermarkKey);
    if (record === undefined) return true;
    const body = verifiedFixedBody(record, recordBytes);
    if (body === undefined) return false;
    this.#enforced = readU48(body, 0);
    this.#durable = this.#enforced;
    return true;
  }

  /**
   * The announced watermark, in milliseconds. No hinted row at or below it is stored or will ever be
   * accepted.
   */
  get announced(): number {
    // Catch up after a start, or after a rejected write batch temporarily restored an older hint.
    if (this.#announced < this.#durable && this.#deps.isSettled() && this.#deps.emptyTo() >= this.#durable)
      this.#announced = this.#durable;
    return this.#announced;
  }

  /** The enforced watermark, in milliseconds. Hints at or below it are rejected. */
  get enforced(): number {
    return this.#enforced;
  }

  /**
   * Raises the enforced watermark towards `time`, in milliseconds, if it gains at least one step. `announced`
   * follows once the record is durable.
   */
  raise(time: number): void {
    const to = Math.floor(Math.min(time, this.#deps.emptyTo()));
    if (this.#isWriting || to <= this.#enforced || to - this.#enforced < this.#stepMs) return;
    this.#enforced = to;
    this.#isWriting = true;
    const body = new Uint8Array(recordBytes);
    writeU48(body, 0, to);
    this.#deps.writeMetadata(hintWatermarkKey, withChecksum(body), {
      stored: (error) => {
        this.#isWriting = false;
        if (error !== undefined) return;
        this.#durable = to;
        // All earlier writes have now succeeded or failed. A failed deletion may have restored an older hint.
        if (this.#deps.emptyTo() >= to) this.#announced = to;
      },
    });
  }
}
