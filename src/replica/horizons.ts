/**
 * Horizons: how far back a partition's past is settled.
 *
 * Each partition has two times. Behind the *fence* no row is taken any more from a message that may be an hour late:
 * only a replica that holds the row can still hand it over. Behind the *horizon* all replicas have proved equal: what
 * was deleted before it is deleted everywhere, so its tombstone has nobody left to tell and counts as gone. The fence
 * is raised first, so that nothing new appears behind it while the replicas compare
 * (`src/node/tombstones/horizon-round.ts`).
 *
 * Times are those of row stamps, milliseconds. Both only rise, and are kept in a note a
 * partition; a node that lost its disk lost them too, and learns the horizon from its peers. One that lost
 * rows forgets its horizons (`forget`): peers would take the rows it lacks for deleted ones.
 */

import type { ByteString } from '../base/bytes.ts';
import { readU48, writeU48 } from '../base/bytes.ts';
import { sealed, unsealed } from '../base/sealed-note.ts';
import { TimestampOffset } from '../causality/timestamp-offset.ts';
import type { Storage } from '../ports/storage.ts';
import { SLOT_COUNT } from '../ring/slots.ts';
import { META_PREFIX, type RowKey, rowKeySlot } from '../rows/key.ts';
import type { Row } from '../rows/row.ts';
import { rowDeathTime, rowExpireAt, rowTime } from '../rows/row.ts';
import { isSiblingsRow, withoutSettled } from '../rows/siblings.ts';
import { storedNote } from './stored-bytes.ts';

/** `take`; `dead`: it is gone already, there is nothing to keep; `straggler`: it came too late. */
export type HorizonVerdict = 'take' | 'dead' | 'straggler';

const noteBytes = 12;

/** More than twice the greatest clock offset that is believed, milliseconds. */
const settleMs = 2000;

export class Horizons {
  readonly #fences: Float64Array;
  readonly #horizons: Float64Array;
  /** A horizon, and the timestamp at which it was proved here; the greatest that is safely in the past of another. */
  readonly #proved: Float64Array;
  readonly #provedAt: Float64Array;
  readonly #forgettable: Float64Array;
  readonly #shift: number;
  /** Rows that came or went behind the fence of a partition since the start, modulo 2^32. */
  readonly #changesBehind: Uint32Array;

  /** Rows that reads handed on and were taken behind the fence of a partition since the start, modulo 2^32. */
  readonly #handed: Uint32Array;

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
    this.#forgettable = new Float64Array(partitionCount);
    this.#changesBehind = new Uint32Array(partitionCount);
    this.#handed = new Uint32Array(partitionCount);
    this.#shift = Math.log2(SLOT_COUNT / partitionCount);
  }

  /** Reads the notes back. @returns the keys of those that are damaged, which then say nothing */
  load(storage: Storage): ByteString[] {
    const damaged: ByteString[] = [];
    for (let partition = 0; partition < this.#fences.length; partition++) {
      const key = this.noteKey(partition);
      const stored = storedNote(storage, key);
      if (stored === undefined) continue;
      const note = unsealed(stored, noteBytes);
      if (note === undefined) {
        damaged.push(key);
        continue;
      }
      this.raiseFence(partition, readU48(note, 0));
      this.#horizons[partition] = readU48(note, 6);
    }
    return damaged;
  }

  noteKey(partition: number): ByteString {
    return `${META_PREFIX}horizon${String.fromCharCode(partition >> 8, partition & 0xff)}`;
  }

  noteOf(partition: number): Uint8Array {
    const note = new Uint8Array(noteBytes);
    writeU48(note, 0, this.#fences[partition]!);
    writeU48(note, 6, this.#horizons[partition]!);
    return sealed(note);
  }

  /**
   * This node lost rows: it cannot say of anything that all replicas agree on it. Fences stay.
   * @returns the partitions whose notes are to be stored
   */
  forget(): number[] {
    const forgotten: number[] = [];
    this.#horizons.forEach((horizon, partition) => {
      if (horizon > 0) forgotten.push(partition);
    });
    this.#horizons.fill(0);
    this.#proved.fill(0);
    this.#provedAt.fill(0);
    this.#forgettable.fill(0);
    return forgotten;
  }

  /** The same for one partition, of which rows are given up here that others hold. */
  forgetOf(partition: number): void {
    for (const times of [this.#horizons, this.#proved, this.#provedAt, this.#forgettable])
      times[partition] = 0;
  }

  /** Rises with each row that comes or goes behind the fence of a partition, modulo 2^32. */
  changesBehindFence(partition: number): number {
    return this.#changesBehind[partition]!;
  }

  /** Rises with each row that a read handed on and that was taken behind the fence, modulo 2^32. */
  handedBehindFence(partition: number): number {
    return this.#handed[partition]!;
  }

  partitionOf(slot: number): number {
    return slot >> this.#shift;
  }

  /**
   * Whether a row behind our fence is taken from a reader that met it on a replica with the horizon `theirs`.
   * Without a horizon of our own we may have forgotten it, with the tombstones it stood for: then it is not.
   */
  mayHand(slot: number, theirs: number): boolean {
    const ours = this.#horizons[slot >> this.#shift]!;
    return ours > 0 && theirs >= ours;
  }

  /** A row of the slot is dropped. */
  dropped(slot: number): void {
    this.#changesBehind[slot >> this.#shift]!++;
  }

  /** The slots of a partition, end excluded. */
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

  /** @returns whether it rose. */
  raiseFence(partition: number, time: number): boolean {
    if (time <= this.#fences[partition]!) return false;
    this.#fences[partition] = time;
    this.fenceMax = Math.max(this.fenceMax, time);
    return true;
  }

  /**
   * @param now the present as a timestamp, milliseconds
   * @returns whether it rose.
   */
  raiseHorizon(partition: number, time: number, now: number = Number.POSITIVE_INFINITY): boolean {
    if (time <= this.#horizons[partition]!) return false;
    this.#horizons[partition] = time;
    if (this.#provedAt[partition] === 0) {
      this.#proved[partition] = time;
      this.#provedAt[partition] = now;
    } else if (time > this.#provedAt[partition]! + settleMs) {
      this.#forgettable[partition] = this.#proved[partition]!;
      this.#proved[partition] = time;
      this.#provedAt[partition] = now;
    }
    return true;
  }

  /**
   * Whether a row that is past the horizon may be deleted. One of siblings only when a second horizon has risen
   * beyond the moment at which a first one covered it: until then a row from before that first proof, which is
   * younger than the horizon and has an old value in it, may yet arrive, and what is forgotten here is all that
   * says that the value is dead (`docs/internals/siblings.md`).
   */
  mayForget(slot: number, row: Row): boolean {
    return !isSiblingsRow(row) || rowTime(row) <= this.#forgettable[slot >> this.#shift]!;
  }

  /** Whether a row died at or before the horizon. */
  isPast(slot: number, row: Row): boolean {
    const horizon = this.#horizons[slot >> this.#shift]!;
    return horizon > 0 && rowTime(row) <= horizon && rowDeathTime(row, this.#offset.ms) <= horizon;
  }

  /**
   * A row of siblings as it is to be merged: without values that were overwritten before the horizon, whatever an
   * old copy of a disk says. @param held what is held of it here
   */
  unsettled(rowKey: RowKey, row: Row, held: Row | undefined, storage: Storage): Row {
    if (!isSiblingsRow(row)) return row;
    const horizon = this.#horizons[rowKeySlot(rowKey) >> this.#shift]!;
    // What was evicted was not overwritten.
    if (horizon === 0 || storage.figures().evictions > 0) return row;
    if (held === undefined && this.#mayHaveExpiredBefore(row, horizon)) return row;
    return withoutSettled(rowKey, row, held, horizon);
  }

  /**
   * Whether a row may have been collected as expired before the timestamp offset rose. It counts again until the horizon passes its
   * expiry time plus the new offset, so a replica that lacks it must take it back: otherwise the replicas differ, and no horizon rises.
   */
  #mayHaveExpiredBefore(row: Row, horizon: number): boolean {
    return rowTime(row) < this.#offset.since && rowExpireAt(row) !== 0 && rowDeathTime(row, 0) <= horizon;
  }

  /** What to do with a row that would change what is held. */
  judge(slot: number, row: Row, source: 'request' | 'sync' | 'hand' | 'mend'): HorizonVerdict {
    const time = rowTime(row);
    if (time > this.#fences[slot >> this.#shift]!) return 'take';
    if (source === 'request') return 'straggler';
    if (this.isPast(slot, row)) return 'dead';
    if (source === 'hand') this.#handed[slot >> this.#shift]!++;
    this.#changesBehind[slot >> this.#shift]!++;
    return 'take';
  }
}
