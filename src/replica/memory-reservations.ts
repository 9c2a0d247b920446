/**
 * Enforces the memory engine's limit when a record is accepted, because a committed write can no longer be
 * refused. The bytes that a record's rows will add are reserved until they are applied. A record that adds
 * none, such as a deletion, is always accepted.
 */

import { CodedError } from '../base/errors.ts';
import type { Storage } from '../ports/storage.ts';
import type { ConsensusRecord } from './consensus-record.ts';
import type { LatestRecords } from './latest-records.ts';
import type { RecordBundle } from './record-bundle.ts';
import { NO_ROWS, rowIn } from './record-rows.ts';

export class MemoryReservations {
  storage: Pick<Storage, 'bytesFree' | 'growthOf'> = {};
  readonly #latest: LatestRecords;
  #bytes = 0;
  /** The bytes reserved for each bundle, by slot. */
  readonly #reserved: Map<RecordBundle, Map<number, number>> = new Map();

  constructor(latest: LatestRecords) {
    this.#latest = latest;
  }

  /** Returns an error, and reserves nothing, if the rows do not fit. Call it before the bundle replaces any record. */
  reserve(bundle: RecordBundle): CodedError | undefined {
    const free = this.storage.bytesFree?.() ?? Number.POSITIVE_INFINITY;
    if (free === Number.POSITIVE_INFINITY) return undefined;
    const reserved: Map<number, number> = new Map();
    let [needed, available] = [0, free - this.#bytes];
    for (const slot of bundle.slots) {
      const replaced = this.#latest.bundleOf(slot);
      if (replaced?.isApplied === false) available += this.#reserved.get(replaced)?.get(slot) ?? 0;
      const applied = replaced?.isApplied ? replaced.recordOf(slot) : undefined;
      const growth = this.#growthOf(bundle.recordOf(slot)!, applied);
      if (growth <= 0) continue;
      reserved.set(slot, growth);
      needed += growth;
    }
    if (needed === 0) return undefined;
    if (needed > available) {
      return new CodedError(
        'storage-full',
        'fail',
        `memory is full: ${Math.max(0, available)} bytes are free and the write needs ${needed}; ` +
          'delete keys, raise memoryBytesMax, or set an eviction policy (lru, lfu)',
      );
    }
    this.#reserved.set(bundle, reserved);
    this.#bytes += needed;
    return undefined;
  }

  /** @param applied the record that this one replaces, if it is applied. Rows carried over from it must not count twice */
  #growthOf({ rows }: ConsensusRecord, applied: ConsensusRecord | undefined): number {
    let growth = 0;
    for (const { rowKey, row } of rows)
      if (rowIn(applied?.rows ?? NO_ROWS, rowKey)?.length !== row.length)
        growth += this.storage.growthOf!(rowKey, row.length);
    return growth;
  }

  release(bundle: RecordBundle, slot: number): void {
    const reserved = this.#reserved.size === 0 ? undefined : this.#reserved.get(bundle);
    if (reserved === undefined) return;
    this.#bytes -= reserved.get(slot) ?? 0;
    reserved.delete(slot);
    if (reserved.size === 0) this.#reserved.delete(bundle);
  }
}
