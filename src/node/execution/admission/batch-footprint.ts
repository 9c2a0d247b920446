/**
 * Bounds the memory that a batch takes for its keys. A request of a few bytes can name large values, and a script can access
 * any number of keys, so the size of its arguments says nothing about that.
 */

import { CodedError } from '../../../base/errors.ts';
import { MORE_MEMORY } from '../../../rows/parts.ts';
import type { NodeLimits } from '../../api/options.ts';
import { COLLECTION_BYTES, ELEMENT_BYTES, KEY_BYTES } from '../../api/request-cost.ts';

/** A larger collection is in parts, and `IndexBudget` counts it. */
const headElementsMax = 128;

/** Rows are outside the heap, which is half of the memory budget. */
export function rowBytesMaxOf({ requestBytesMax }: NodeLimits): number {
  return 2 * requestBytesMax;
}

export function tooManyRowBytesError(limits: NodeLimits): CodedError {
  return footprintError(`the values of its keys have more than ${rowBytesMaxOf(limits)} bytes`);
}

function footprintError(problem: string): CodedError {
  const message = `this node has no memory for the command, transaction or script: ${problem}; nothing was written; access fewer keys at a time, or ${MORE_MEMORY}`;
  return new CodedError('invalid', 'fail', message);
}

export class BatchFootprint {
  readonly #limits: NodeLimits;
  #keyCount = 0;
  #rowBytes = 0;
  #collectionBytes = 0;

  constructor(limits: NodeLimits) {
    this.#limits = limits;
  }

  get rowBytes(): number {
    return this.#rowBytes;
  }

  get #heapBytes(): number {
    return this.#keyCount * KEY_BYTES + this.#collectionBytes;
  }

  /** True if the batch should take no further job, which would otherwise fail for the keys of the earlier ones. */
  get isLarge(): boolean {
    const limits = this.#limits;
    return 32 * this.#heapBytes > limits.requestBytesMax || 8 * this.#rowBytes > rowBytesMaxOf(limits);
  }

  /** The jobs open their collections again in each run. */
  beginRun(): void {
    this.#collectionBytes = 0;
  }

  /**
   * @param keyCount the keys of the batch, with this one
   * @throws CodedError `invalid` beyond the limit
   */
  addKey(keyCount: number, rowBytes: number): void {
    this.#keyCount = keyCount;
    this.#rowBytes += rowBytes;
    if (this.#rowBytes > rowBytesMaxOf(this.#limits)) throw tooManyRowBytesError(this.#limits);
    this.#checkHeap();
  }

  /** @throws CodedError `invalid` beyond the limit */
  addCollection(size: number): void {
    this.#collectionBytes += COLLECTION_BYTES + ELEMENT_BYTES * Math.min(size, headElementsMax);
    this.#checkHeap();
  }

  #checkHeap(): void {
    const { requestBytesMax } = this.#limits;
    if (this.#heapBytes > requestBytesMax)
      throw footprintError(`its ${this.#keyCount} keys need more than ${requestBytesMax} bytes`);
  }
}
