/**
 * Counts the keys that expire, for `expired_keys` in INFO, and their bytes, which pace the sweep.
 *
 * Expiry writes nothing, and a write does not read the row that it replaces, so no step of the data path sees every expiry.
 * Instead, this class remembers the expiry times of the rows that are written or swept. If there are too many, it keeps a random
 * sample, in which each key counts with the inverse of its probability (Horvitz and Thompson 1952). The count is therefore
 * exact for a few keys, and an unbiased estimate for many. A key is counted by its first live replica.
 */

import { Prng } from '../../../base/prng.ts';
import type { PlanCache } from '../../../quorum/plan.ts';
import { isInternalKey } from '../../../ring/internal-keys.ts';
import { isHeadKey, type RowKey, rowKeySlot } from '../../../rows/key.ts';
import { isTombstone, type Row, rowExpireAt } from '../../../rows/row.ts';
import { sweptBytesOf } from '../../repair/tombstones/sweep.ts';
import type { NodeContext } from '../../runtime/context.ts';

const checkIntervalMs = 250;
/** The limit on the memory of the sample, in which a key takes its length plus an overhead. */
const sampleBytesMax = 1024 * 1024;
const entryOverheadBytes = 100;

interface CounterContext extends Pick<NodeContext, 'self' | 'wall' | 'counters'> {
  readonly plans: PlanCache;
}

interface SampledKey {
  readonly expireAt: number;
  readonly bytes: number;
  /** The number of keys that it stands for. */
  weight: number;
}

export class ExpiryCounter {
  readonly #context: CounterContext;
  readonly #onExpired: (bytes: number) => void;
  readonly #sample: Map<RowKey, SampledKey> = new Map();
  readonly #prng: Prng = new Prng(1);
  #bytes = 0;
  /** One in this many rows is sampled. */
  #weight = 1;
  #checkAt = 0;

  /** @param onExpired receives the estimated bytes of the rows that have just expired on this node, idempotency records included */
  constructor(context: CounterContext, onExpired: (bytes: number) => void) {
    this.#context = context;
    this.#onExpired = onExpired;
  }

  /** Records the current version of a row, which is undefined if the row was deleted. */
  observe(rowKey: RowKey, row: Row | undefined): void {
    const known = this.#sample.size === 0 ? undefined : this.#sample.get(rowKey);
    if (known !== undefined) this.#end(rowKey, known, this.#context.wall());
    const expireAt = row === undefined || isTombstone(row) ? 0 : rowExpireAt(row);
    if (expireAt === 0 || this.#prng.below(this.#weight) !== 0) return;
    if (!isHeadKey(rowKey)) return;
    const bytes = sweptBytesOf(rowKey, row!.length);
    if (expireAt <= this.#context.wall()) {
      this.#onExpired(bytes * this.#weight);
      return;
    }
    this.#sample.set(rowKey, { expireAt, bytes, weight: this.#weight });
    this.#bytes += rowKey.length + entryOverheadBytes;
    while (this.#bytes > sampleBytesMax) this.#halve();
  }

  /** Removes a key from the sample, and counts it if it has expired. */
  #end(rowKey: RowKey, { expireAt, weight }: SampledKey, wall: number): void {
    const { plans, self, counters } = this.#context;
    this.#remove(rowKey);
    if (expireAt > wall || isInternalKey(rowKey, 2)) return;
    if (plans.of(rowKeySlot(rowKey)).primary === self) counters.expiredKeys += weight;
  }

  #remove(rowKey: RowKey): void {
    this.#sample.delete(rowKey);
    this.#bytes -= rowKey.length + entryOverheadBytes;
  }

  #halve(): void {
    this.#weight *= 2;
    for (const [rowKey, sampled] of this.#sample) {
      if (sampled.weight >= this.#weight) continue;
      if (this.#prng.below(this.#weight) < sampled.weight) sampled.weight = this.#weight;
      else this.#remove(rowKey);
    }
  }

  tick(now: number): void {
    if (now < this.#checkAt) return;
    this.#checkAt = now + checkIntervalMs;
    const wall = this.#context.wall();
    for (const [rowKey, sampled] of this.#sample) {
      if (sampled.expireAt > wall) continue;
      this.#end(rowKey, sampled, wall);
      this.#onExpired(sampled.bytes * sampled.weight);
    }
    if (this.#weight > 1 && this.#bytes < sampleBytesMax / 4) this.#weight /= 2;
  }
}
