/**
 * The tombstone fence and tombstone horizon of each partition, which make tombstone collection safe.
 *
 * Behind the *fence*, a row is no longer accepted from a message that may have been delayed, only from a
 * replica that currently holds it. Behind the *horizon*, all replicas have been proved equal: every earlier
 * delete has reached all of them, so its tombstone can be dropped. The fence is raised first, so that nothing
 * new appears behind it while the replicas are compared (`src/node/repair/tombstones/horizon-round.ts`).
 *
 * Both are timestamp times in milliseconds, only increase, and are stored in one metadata record per
 * partition. A node that lost its disk learns the horizon from its peers. A node that lost rows resets its
 * horizons (`reset`), or peers would treat the missing rows as deleted.
 */

import { type ByteString, readU48, writeU48 } from '../base/bytes.ts';
import { verifiedFixedBody, withChecksum } from '../base/checksummed-record.ts';
import { TimestampOffset } from '../causality/timestamp-offset.ts';
import type { Storage } from '../ports/storage.ts';
import { SLOT_COUNT } from '../ring/slots.ts';
import { META_PREFIX, type RowKey, rowKeySlot } from '../rows/key.ts';
import { type Row, rowDeathTime, rowExpireAt, rowTime } from '../rows/row.ts';
import { isSiblingsRow, withoutSettled } from '../rows/siblings.ts';
import type { MergeRules } from './merge-sources.ts';
import { readMetadata } from './stored-bytes.ts';

/**
 * `accept`: store the row; `dead`: it is past the horizon, so discard it; `straggler`: reject it as too late.
 */
export type RowAdmission = 'accept' | 'dead' | 'straggler';

const recordBytes = 12;

/** More than twice the maximum tolerated clock offset, in milliseconds. */
const settleMs = 2000;

export class Horizons {
  readonly #fences: Float64Array;
  readonly #horizons: Float64Array;
  /**
   * A horizon and the time at which it was proved here; and the greatest horizon whose proof is safely behind
   * a later horizon (see `mayCollect`).
   */
  readonly #proved: Float64Array;
  readonly #provedAt: Float64Array;
  readonly #collectable: Float64Array;
  readonly #shift: number;
  /** Per partition, rows added or dropped behind the fence since startup, modulo 2^32. */
  readonly #changesBehind: Uint32Array;

  /** Per partition, read-repair writes accepted behind the fence since startup, modulo 2^32. */
  readonly #readRepairsBehind: Uint32Array;

  readonly #offset: TimestampOffset;
  /** The greatest fence of all partitions. */
  fenceMax = 0;

  /** @param partitionCount a power of two, up to 16,384 */
  constructor(partitionCount: number, offset: TimestampOffset = new TimestampOffset()) {
    this.#offset = offset;
    this.#fences = new Float64Array(partitionCount);
    this.#horizons = new Float64Array(partitionCount);
    this.#proved = new Float64Array(partitionCount);
    this.#provedAt = new Float64Array(partitionCount);
    this.#collectable = new Float64Array(partitionCount);
    this.#changesBehind = new Uint32Array(partitionCount);
    this.#readRepairsBehind = new Uint32Array(partitionCount);
    this.#shift = Math.log2(SLOT_COUNT / partitionCount);
  }

  /** Loads the fences and horizons. Returns the keys of damaged records, which are ignored. */
  load(storage: Storage): ByteString[] {
    const damaged: ByteString[] = [];
    for (let partition = 0; partition < this.#fences.length; partition++) {
      const key = this.metadataKey(partition);
      const stored = readMetadata(storage, key);
      if (stored === undefined) continue;
      const record = verifiedFixedBody(stored, recordBytes);
      if (record === undefined) {
        damaged.push(key);
        continue;
      }
      this.raiseFence(partition, readU48(record, 0));
      this.#horizons[partition] = readU48(record, 6);
    }
    return damaged;
  }

  metadataKey(partition: number): ByteString {
    return `${META_PREFIX}horizon${String.fromCharCode(partition >> 8, partition & 0xff)}`;
  }

  encode(partition: number): Uint8Array {
    const record = new Uint8Array(recordBytes);
    writeU48(record, 0, this.#fences[partition]!);
    writeU48(record, 6, this.#horizons[partition]!);
    return withChecksum(record);
  }

  /**
   * Resets all horizons after this node lost rows, since it may now differ from the other replicas. Fences
   * stay.
   * @returns the partitions whose metadata records must be rewritten
   */
  reset(): number[] {
    const changed: number[] = [];
    this.#horizons.forEach((horizon, partition) => {
      if (horizon > 0) changed.push(partition);
    });
    this.#horizons.fill(0);
    this.#proved.fill(0);
    this.#provedAt.fill(0);
    this.#collectable.fill(0);
    return changed;
  }

  /** Resets the horizon of one partition, when this node drops rows that other replicas keep. */
  resetPartition(partition: number): void {
    for (const times of [this.#horizons, this.#proved, this.#provedAt, this.#collectable])
      times[partition] = 0;
  }

  /** Returns the number of rows added or dropped behind the partition's fence, modulo 2^32. */
  changesBehindFence(partition: number): number {
    return this.#changesBehind[partition]!;
  }

  /** Returns the number of read-repair writes accepted behind the partition's fence, modulo 2^32. */
  readRepairsBehindFence(partition: number): number {
    return this.#readRepairsBehind[partition]!;
  }

  partitionOf(slot: number): number {
    return slot >> this.#shift;
  }

  /**
   * Returns true if a row behind our fence may be accepted from a read of a replica whose horizon is
   * `theirs`. False if we have no horizon: it may have been reset after its tombstones were collected.
   */
  acceptsReadRepair(slot: number, theirs: number): boolean {
    const ours = this.#horizons[slot >> this.#shift]!;
    return ours > 0 && theirs >= ours;
  }

  /** Counts a row dropped from the slot. */
  dropped(slot: number): void {
    this.#changesBehind[slot >> this.#shift]!++;
  }

  /** Returns the partition's slot range; the end is exclusive. */
  slotsOf(partition: number): { readonly slotFirst: number; readonly slotEnd: number } {
    return { slotFirst: partition << this.#shift, slotEnd: (partition + 1) << this.#shift };
  }

  fence(slot: number): number {
    return this.#fences[slot >> this.#shift]!;
  }

  horizonOf(partition: number): number {
    return this.#horizons[partition]!;
  }

  fenceOf(partition: number): number {
    return this.#fences[partition]!;
  }

  /** Raises the fence. Returns false if it was already as high. */
  raiseFence(partition: number, time: number): boolean {
    if (time <= this.#fences[partition]!) return false;
    this.#fences[partition] = time;
    this.fenceMax = Math.max(this.fenceMax, time);
    return true;
  }

  /**
   * Raises the horizon. Returns false if it was already as high.
   * @param now the current timestamp time, in milliseconds
   */
  raiseHorizon(partition: number, time: number, now: number = Number.POSITIVE_INFINITY): boolean {
    if (time <= this.#horizons[partition]!) return false;
    this.#horizons[partition] = time;
    if (this.#provedAt[partition] === 0) {
      this.#proved[partition] = time;
      this.#provedAt[partition] = now;
    } else if (time > this.#provedAt[partition]! + settleMs) {
      this.#collectable[partition] = this.#proved[partition]!;
      this.#proved[partition] = time;
      this.#provedAt[partition] = now;
    }
    return true;
  }

  /**
   * Returns true if a row that is past the horizon may be deleted. A siblings row must wait until a second
   * horizon has passed the moment at which the first one covered it. Until then, a row newer than the horizon
   * may still arrive with an old value in it, and this row is the only evidence that the value is dead
   * (`docs/internals/siblings.md`).
   */
  mayCollect(slot: number, row: Row): boolean {
    return !isSiblingsRow(row) || rowTime(row) <= this.#collectable[slot >> this.#shift]!;
  }

  /** Returns true if the row was deleted or expired at or before the horizon. */
  isPast(slot: number, row: Row): boolean {
    const horizon = this.#horizons[slot >> this.#shift]!;
    return horizon > 0 && rowTime(row) <= horizon && rowDeathTime(row, this.#offset.ms) <= horizon;
  }

  /**
   * Strips from an incoming siblings row the values that were overwritten before the horizon, which a
   * restored old disk could otherwise revive.
   * @param current the local row
   */
  withoutSettledValues(rowKey: RowKey, row: Row, current: Row | undefined): Row {
    if (!isSiblingsRow(row)) return row;
    const horizon = this.#horizons[rowKeySlot(rowKey) >> this.#shift]!;
    if (horizon === 0) return row;
    if (current === undefined && this.#mayHaveExpiredBefore(row, horizon)) return row;
    return withoutSettled(rowKey, row, current, horizon);
  }

  /**
   * Returns true if the row may have been collected as expired before the timestamp offset increased. It is
   * live again until the horizon passes its expiry time plus the new offset, so a replica that lacks it must
   * accept it; otherwise the replicas would differ and the horizon could not advance.
   */
  #mayHaveExpiredBefore(row: Row, horizon: number): boolean {
    return rowTime(row) < this.#offset.since && rowExpireAt(row) !== 0 && rowDeathTime(row, 0) <= horizon;
  }

  /** Decides whether to accept a row that would change local state, and counts changes behind the fence. */
  admit(slot: number, row: Row, rules: MergeRules): RowAdmission {
    const time = rowTime(row);
    if (time > this.#fences[slot >> this.#shift]!) return 'accept';
    if (rules.behindFence === 'reject') return 'straggler';
    if (this.isPast(slot, row)) return 'dead';
    if (rules.behindFence === 'accept-read-repair') this.#readRepairsBehind[slot >> this.#shift]!++;
    this.#changesBehind[slot >> this.#shift]!++;
    return 'accept';
  }
}
