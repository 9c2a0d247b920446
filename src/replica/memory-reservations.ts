/**
 * Enforces the memory engine's limit when a record is accepted, because a committed write can no longer be
 * refused. The bytes that a record's rows will add are reserved until they are applied. A record that adds
 * none, such as a deletion, is always accepted.
 */

import { CodedError } from '../base/errors.ts';
import type { Storage } from '../ports/storage.ts';
import type { ActiveRecord } from './active-record.ts';

export class MemoryReservations {
  storage: Pick<Storage, 'bytesFree' | 'growthOf'> = {};
  #bytes = 0;

  /** Returns an error, and reserves nothing, if the rows do not fit. */
  reserve(state: ActiveRecord, replaced: ActiveRecord | undefined): CodedError | undefined {
    const { storage } = this;
    const free = storage.bytesFree?.() ?? Number.POSITIVE_INFINITY;
    if (free === Number.POSITIVE_INFINITY) return undefined;
    let growth = 0;
    for (const [rowKey, row] of state.record.rows) {
      // Rows that are carried over from the replaced record must not count twice.
      const isCovered =
        replaced?.isApplied === true && replaced.record.rows.get(rowKey)?.length === row.length;
      if (!isCovered) growth += storage.growthOf!(rowKey, row.length);
    }
    if (growth <= 0) return undefined;
    const available = free - this.#bytes + (replaced?.isApplied === false ? replaced.reservedBytes : 0);
    if (growth > available) {
      return new CodedError(
        'storage-full',
        'fail',
        `memory is full: ${Math.max(0, available)} bytes are free and the write needs ${growth}; ` +
          'delete keys, raise memoryBytesMax, or set an eviction policy (lru, lfu)',
      );
    }
    state.reservedBytes = growth;
    this.#bytes += growth;
    return undefined;
  }

  release(state: ActiveRecord): void {
    this.#bytes -= state.reservedBytes;
    state.reservedBytes = 0;
  }
}
