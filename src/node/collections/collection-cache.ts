/**
 * Which large collections stay in mind (`open-collections.ts`): those used last, up to so many values. One that takes long to read again
 * does not make room for the many that do not: there is a list for each of the two.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import type { Collection } from '../../rows/collection.ts';
import type { RowKey } from '../../rows/key.ts';
import { PART_LIMITS, type PartLimits } from '../../rows/parts.ts';
import type { Row, Stamp } from '../../rows/row.ts';
import type { Pending } from '../shared/collections.ts';

/** Of those that take long to read; the others have half as many. */
const valuesKeptDefault = 4_000_000;
/** A collection counts for so many values at least: it has a head, and what tells of its parts. */
const valuesMin = 500;

/** Those used last at the end. */
class KeptList {
  readonly all: Map<RowKey, Kept> = new Map();
  readonly valuesMax: number;
  values = 0;

  constructor(valuesMax: number) {
    this.valuesMax = valuesMax;
  }

  add(kept: Kept): void {
    kept.values = Math.max(valuesMin, kept.collection.size);
    this.values += kept.values;
    this.all.set(kept.rowKey, kept);
    if (this.values <= this.valuesMax) return;
    for (const oldest of this.all.values()) {
      // One that is being read is waited for.
      if (this.values <= this.valuesMax || oldest === kept || oldest.waiting !== undefined) return;
      this.delete(oldest.rowKey);
    }
  }

  delete(rowKey: RowKey): void {
    this.values -= this.all.get(rowKey)?.values ?? 0;
    this.all.delete(rowKey);
  }

  clear(): void {
    this.values = 0;
    this.all.clear();
  }
}

export class KeptTable {
  readonly #slowBytes: number;
  readonly #slow: KeptList;
  readonly #quick: KeptList;

  constructor({ standbyBytes, valuesKept = valuesKeptDefault }: PartLimits = PART_LIMITS) {
    this.#slowBytes = standbyBytes;
    this.#slow = new KeptList(valuesKept);
    this.#quick = new KeptList(valuesKept / 2);
  }

  get isEmpty(): boolean {
    return this.#slow.values + this.#quick.values === 0;
  }

  /** Those that take long to read. */
  get slow(): Iterable<Kept> {
    return this.#slow.all.values();
  }

  /** Whether more of these may be kept for another node. */
  get hasRoom(): boolean {
    return this.#slow.values < this.#slow.valuesMax / 2;
  }

  get(rowKey: RowKey): Kept | undefined {
    return this.#quick.all.get(rowKey) ?? this.#slow.all.get(rowKey);
  }

  /** One that is not here was not told of changes since it went: it is never to be used again. */
  has(kept: Kept): boolean {
    return this.get(kept.rowKey) === kept;
  }

  /** As the one used last, and by the size that it has now. Others may go for it. */
  set(kept: Kept): void {
    this.delete(kept.rowKey);
    (kept.collection.bytes < this.#slowBytes ? this.#quick : this.#slow).add(kept);
  }

  delete(rowKey: RowKey): void {
    this.#quick.delete(rowKey);
    this.#slow.delete(rowKey);
  }

  clear(): void {
    this.#quick.clear();
    this.#slow.clear();
  }
}

/** A large collection that is kept in mind (`open-collections.ts`). */
export class Kept {
  readonly rowKey: RowKey;
  readonly collection: Collection;
  /** The flushes that there were when it was made. */
  readonly flushes: number;
  /** The head that its parts were found to be all of; undefined while that is not known. */
  stamp: Stamp | undefined = undefined;
  /** Parts whose rows have changed. */
  readonly changed: Set<ByteString> = new Set();
  /** Rows that a quorum answered, and that this replica did not take yet. */
  readonly fetched: Map<ByteString, Row | undefined> = new Map();
  /** Parts that are damaged here, and of which no quorum was asked yet. */
  readonly damaged: Set<ByteString> = new Set();
  pending: Pending | undefined = undefined;
  /** What it counts for in its table (`collection-cache.ts`). */
  values = 0;
  /** When a request needed it last, monotonic milliseconds. */
  usedAt: number = Number.NEGATIVE_INFINITY;
  /** Another node coordinates it, and this one follows (`standby-collections.ts`). */
  isStandby = false;
  /** Told when the parts that are here are laid on, or cannot be; undefined when they are. */
  waiting: ((error: CodedError | undefined) => void)[] | undefined = [];

  constructor(rowKey: RowKey, collection: Collection, flushes: number) {
    this.rowKey = rowKey;
    this.collection = collection;
    this.flushes = flushes;
  }

  /** So many of the parts that have changed, without a look at the others. */
  firstChanged(count: number): ByteString[] {
    const first: ByteString[] = [];
    for (const element of this.changed) if (first.push(element) === count) break;
    return first;
  }
}
