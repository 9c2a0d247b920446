/**
 * The replica: what this node itself holds, and the only place that writes it.
 *
 * Rows are collected in the write batch of this turn, each merged with what is there; at the end of the turn the batch
 * goes to storage as one atomic write, and when storage says it is safe, everyone who waited for a row in it is told.
 * One batch is under way at a time; the next one fills meanwhile. That is group commit: one fsync for many requests.
 *
 * A row in a batch is merged against and seen at once, but nobody is told of it before it is durable: a reader who
 * needs it waits for the batch (`read`).
 *
 * Every row with a stamp not above that of the last flush of its database (`flushes`) is dead, here and wherever it comes from
 * later. A missing row then reads as if it were a tombstone with that stamp. A flush is a change like any other: what
 * rests on it is not told before it is durable.
 */

import type { ByteString } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import type { HlcReading } from '../causality/hlc.ts';
import type { StorageWrite } from '../ports/storage.ts';
import { SLOT_COUNT } from '../ring/slots.ts';
import { PARTITION_COUNT_DEFAULT } from '../ring/table.ts';
import type { RowKey } from '../rows/key.ts';
import { isHeadKey, rowKeySlot } from '../rows/key.ts';
import { mergeRows } from '../rows/merge.ts';
import type { Row, Stamp } from '../rows/row.ts';
import {
  compareRowStamp,
  compareRowStamps,
  isExpired,
  isRowIntact,
  isTombstone,
  ROW_HEADER_BYTES,
  rowStamp,
  rowTime,
  STAMP_NONE,
  stampTime,
  tombstoneOf,
} from '../rows/row.ts';
import { isSiblingsRow, withoutFlushed } from '../rows/siblings.ts';
import { FlushMarks } from './flush-marks.ts';
import { Horizons } from './horizons.ts';
import { Notes } from './notes.ts';
import type { MergeSource, ReadWaiter, ReplicaOptions } from './replica-options.ts';
import { SlotMarks } from './slot-marks.ts';
import { damagedStored, peekHead, peekStored } from './stored-bytes.ts';
import type { StoredWaiter, WriteBatch } from './write-batch.ts';
import { batchOf, emptyBatch, isBatchEmpty, isBatchFull } from './write-batch.ts';

export type { MergeSource, ReadWaiter, ReplicaOptions, RowWatcher } from './replica-options.ts';
export type { StoredWaiter } from './write-batch.ts';

/**
 * While slot marks are not known: a damaged row whose stamp is newer than an arriving one by more than this
 * has a damaged stamp.
 */
const lateMaxMs = 3_600_000;

/** A write may be under way for so long, milliseconds: the longest a request between nodes may take. */
const underwayMaxMs = 65_536;

function fullError(): CodedError {
  return new CodedError('overloaded', 'fail', 'storage does not keep up; nothing was taken');
}

function stragglerError(): CodedError {
  return new CodedError(
    'straggler',
    'fail',
    'a row from before the tombstone horizon came too late and was not taken',
  );
}

export class Replica {
  readonly #options: ReplicaOptions;
  #writeBatch: WriteBatch = emptyBatch();
  #underway: WriteBatch | undefined = undefined;
  /** Up to when databases were emptied. Raised by `flushUpTo` alone. */
  readonly flushes: FlushMarks = new FlushMarks();
  /** Whether the flush marks are in storage for good; if not, the write batch their notes are in, unless that failed. */
  #isFlushDurable = true;
  #flushBatch: WriteBatch | undefined = undefined;
  #failure: CodedError | undefined = undefined;
  /** Whether notes that this node keeps about itself could be read at the start, and passed their checksums. */
  areNotesIntact = true;
  /** Where those lie that did not. */
  #notesDamaged: readonly ByteString[] = [];
  /** Rows that failed their checksum when read, since start. */
  rowsDamaged = 0;
  /** Damaged rows that gave way to others, since start: what they held besides is forgotten here. */
  rowsReplaced = 0;
  /** Rows that were refused because storage did not keep up, since start. */
  rowsRefusedFull = 0;
  readonly #marks: SlotMarks = new SlotMarks();
  /** What is too old to be taken, a partition. */
  readonly horizons: Horizons;
  /** Notes of the node that are looked at before they are changed: hints. */
  readonly notes: Notes;

  constructor(options: ReplicaOptions) {
    this.#options = options;
    this.notes = new Notes({
      storage: options.storage,
      writeBatch: () => this.#writeBatch,
      underway: () => this.#underway,
      refusal: () => this.#failure ?? (this.#isFull ? fullError() : undefined),
      waitFor: (writeBatch, waiter) => this.#await(writeBatch, waiter),
      wake: options.wake,
    });
    this.horizons = new Horizons(options.partitionCount ?? PARTITION_COUNT_DEFAULT, options.offset);
  }

  /**
   * Reads the flush marks back. Call once before anything else.
   *
   * @param mark a clock reading not below that of any row in storage; left out, nothing is known of them.
   */
  start(mark?: HlcReading): void {
    if (mark !== undefined) this.#marks.set(mark);
    this.foundDamaged(this.horizons.load(this.#options.storage));
    for (let slot = 0; slot < SLOT_COUNT; slot++) this.#marks.raiseTo(slot, this.horizons.fence(slot));
    this.foundDamaged(this.flushes.load(this.#options.storage));
  }

  /** Notes under these keys are damaged: this node lost something. They go when that is stored, or each start would find them. */
  foundDamaged(keys: readonly ByteString[]): void {
    if (keys.length > 0) this.areNotesIntact = false;
    this.#notesDamaged = [...this.#notesDamaged, ...keys];
  }

  /** Why storage can no longer be trusted, once it failed. */
  get failure(): CodedError | undefined {
    return this.#failure;
  }

  /** Whether a row counts as stored only once a disk has it for good. */
  get waitsForDisk(): boolean {
    return this.#options.durability === 'always';
  }

  /** Whether rows go by themselves, to make room: nobody can prove then to hold them all. */
  get evicts(): boolean {
    return this.#options.storage.evicts === true;
  }

  /** Whether something that was held may be missing though nobody overwrote it. */
  get mayHaveForgotten(): boolean {
    return this.evicts || this.rowsReplaced > 0 || this.#options.storage.loss !== undefined;
  }

  /**
   * The row as the next merge would see it, durable or not; dead rows included.
   * @throws CodedError when storage failed, or what it holds is damaged.
   */
  #lookup(rowKey: RowKey): Row | undefined {
    return (
      this.#writeBatch.rows.get(rowKey) ?? this.#underway?.rows.get(rowKey) ?? this.#lookupStored(rowKey)
    );
  }

  #lookupStored(rowKey: RowKey, isBrief = false): Row | undefined {
    if (this.#failure !== undefined) throw this.#failure;
    const row = this.#getStored(rowKey, isBrief);
    // Rows of a memory engine were checked when they came and never left this process.
    if (row === undefined || !this.#options.storage.durable) return row;
    if (!isRowIntact(rowKey, row)) {
      this.#damaged(rowKey);
      throw new CodedError('corrupt', 'none', 'a stored row fails its checksum on this node');
    }
    return row;
  }

  /** Whether a restart would find the same flush stamp. */
  get isFlushDurable(): boolean {
    return this.#isFlushDurable;
  }

  #getStored(rowKey: RowKey, isBrief: boolean): Uint8Array | undefined {
    try {
      return this.#options.storage.get(rowKey, isBrief);
    } catch (error) {
      if (error instanceof CodedError && error.code === 'corrupt') this.#damaged(rowKey);
      throw error;
    }
  }

  #damaged(rowKey: RowKey): void {
    if (this.#options.rowDamaged?.(rowKey) === false) return;
    this.rowsDamaged++;
    this.#options.log.write('alarm', 'row-damaged', {
      meaning: 'a stored row fails its checksum; it is not served, and another replica answers',
    });
  }

  /** Whether the row is dead by a flush. */
  isFlushed(rowKey: RowKey, row: Row): boolean {
    return this.flushes.changes > 0 && compareRowStamp(row, this.flushes.of(rowKey)) <= 0;
  }

  /**
   * Tells `out` what is held: before returning if that is durable, else when its write batch is.
   */
  read(rowKey: RowKey, out: ReadWaiter): void {
    let row: Row | undefined;
    try {
      row = this.#lookup(rowKey);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      out.local(error, STAMP_NONE, undefined);
      return;
    }
    const waitFor = this.#batchOf(rowKey);
    if (waitFor === undefined) this.answer(rowKey, row, out);
    else if (this.#isFull) {
      out.local(new CodedError('overloaded', 'none', 'storage does not keep up'), STAMP_NONE, undefined);
    } else {
      waitFor.waiters.push({
        stored: (error) => {
          if (error !== undefined) out.local(error, STAMP_NONE, undefined);
          else this.answer(rowKey, row, out);
        },
      });
    }
  }

  /** Tells `out` of a durable row, or of the flush stamp if that is above it; once the flush stamp is durable. */
  answer(rowKey: RowKey, row: Row | undefined, out: ReadWaiter): void {
    if (row !== undefined && !this.isFlushed(rowKey, row)) {
      out.local(undefined, rowStamp(row), row);
    } else if (this.#isFlushDurable) {
      out.local(undefined, this.flushes.of(rowKey), undefined);
    } else {
      this.#batchOfFlush().waiters.push({
        stored: (error) => {
          if (error !== undefined) out.local(error, STAMP_NONE, undefined);
          else this.answer(rowKey, row, out);
        },
      });
    }
  }

  /** The write batch to wait for until the flush stamp is durable; their notes are laid on again if that failed. */
  #batchOfFlush(): WriteBatch {
    if (this.#flushBatch === undefined) {
      this.#flushBatch = this.#writeBatch;
      this.#writeBatch.notes.push(...this.flushes.notes());
      this.#options.wake();
    }
    return this.#flushBatch;
  }

  /**
   * The fastest read: the row if it is there and durable, undefined if it is missing or dead by a
   * flush. Only meaningful when `isPending` is false.
   * @param isBrief the row is only looked at before the next write
   * @throws CodedError when storage failed, or what it holds is damaged.
   */
  peek(rowKey: RowKey, isBrief = false): Row | undefined {
    const row = this.#lookupStored(rowKey, isBrief);
    return row !== undefined && this.isFlushed(rowKey, row) ? undefined : row;
  }

  /** Whether a change of this row waits to become durable. */
  isPending(rowKey: RowKey): boolean {
    return !this.#isFlushDurable || this.#batchOf(rowKey) !== undefined;
  }

  /** Whether storage has been given a change of this row, and may show it, but has not said that it is durable. */
  isUnderway(rowKey: RowKey): boolean {
    return this.#underway?.rows.has(rowKey) === true;
  }

  #batchOf(rowKey: RowKey): WriteBatch | undefined {
    if (this.#writeBatch.rows.size > 0 && this.#writeBatch.rows.has(rowKey)) return this.#writeBatch;
    return this.#underway?.rows.has(rowKey) ? this.#underway : undefined;
  }

  /**
   * Merges a row into what is held. `waiter` is told when what is held afterwards is durable: the row
   * itself, or a greater one that was there; or that this cannot be. The clock must have observed the
   * row's stamp: the mark stored with the batch says that no row in storage is above it.
   * An old row that would change what is held is refused with `straggler` below the partition's fence
   * (`horizons.ts`).
   * @param base the stamp of a row of which this one knows all: if that is what is held, there is nothing to merge
   */
  merge(
    rowKey: RowKey,
    row: Row,
    waiter: StoredWaiter | undefined,
    source: MergeSource = 'request',
    base?: Stamp,
  ): void {
    if (this.#failure !== undefined) {
      waiter?.stored(this.#failure);
      return;
    }
    if (this.isFlushed(rowKey, row)) {
      // Dead on arrival: a row from before the flush. The flush stamp answers for it.
      if (this.#isFlushDurable) waiter?.stored(undefined);
      else this.#await(this.#batchOfFlush(), waiter);
      return;
    }
    if (this.#isFull) {
      this.rowsRefusedFull++;
      waiter?.stored(fullError());
      return;
    }
    const isNews = this.#marks.raise(rowKeySlot(rowKey), row);
    // A last-write-wins row above its slot's mark is later than all that may be there, siblings too.
    if (isNews && !isSiblingsRow(row)) {
      if (this.#options.types?.isLate(row)) this.#tellTypes(rowKey, this.#headerHeld(rowKey), row, row);
      this.#lay(rowKey, row, waiter);
      return;
    }
    const mayLayOver = base !== undefined && withoutFlushed(rowKey, row, this.flushes.of(rowKey)) === row;
    if (mayLayOver && this.holdsStamp(rowKey, base)) {
      this.#layIfTaken(rowKey, row, row, waiter, source);
      return;
    }
    let old: Row | undefined;
    try {
      old = this.#lookup(rowKey);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      if (error.code !== 'corrupt') {
        waiter?.stored(error);
        return;
      }
      if (source !== 'mend' && (isSiblingsRow(row) || this.#isBehindDamaged(rowKey, row))) {
        waiter?.stored(error);
        return;
      }
      old = undefined; // a damaged row gives way to an intact one
      this.rowsReplaced++;
    }
    const isOver = mayLayOver && old !== undefined && compareRowStamp(old, base) === 0;
    const merged = isOver ? row : this.#mergedNews(rowKey, old, row, source);
    // A change that names its base comes straight from its writer: a plain write has only overtaken it.
    if (!isOver && (base === undefined || isSiblingsRow(merged))) this.#tellTypes(rowKey, old, row, merged);
    if (merged === old) {
      const writeBatch = this.#batchOf(rowKey);
      if (writeBatch === undefined) waiter?.stored(undefined);
      else this.#await(writeBatch, waiter);
    } else if (old !== undefined && compareRowStamps(old, merged) === 0) this.#lay(rowKey, merged, waiter);
    else this.#layIfTaken(rowKey, row, merged, waiter, source);
  }

  #tellTypes(rowKey: RowKey, held: Row | undefined, row: Row, merged: Row): void {
    if (held !== undefined) this.#options.types?.merged(rowKey, held, row, merged, this.flushes.of(rowKey));
  }

  /** At least the header of what is held, unchecked. */
  #headerHeld(rowKey: RowKey): Row | undefined {
    const { storage } = this.#options;
    const peek = storage.head === undefined ? peekStored : peekHead;
    const held = this.#batchOf(rowKey)?.rows.get(rowKey) ?? peek(storage, rowKey);
    return held !== undefined && held.length >= ROW_HEADER_BYTES ? held : undefined;
  }

  /** Lays what a row that came makes of what is held, unless the row is too old to change anything. */
  #layIfTaken(
    rowKey: RowKey,
    row: Row,
    merged: Row,
    waiter: StoredWaiter | undefined,
    source: MergeSource,
  ): void {
    const verdict = this.horizons.judge(rowKeySlot(rowKey), row, source);
    if (verdict === 'take') this.#lay(rowKey, merged, waiter);
    else waiter?.stored(verdict === 'dead' ? undefined : stragglerError());
  }

  /** Whether a row can be stored without a batch: the engine waits for nothing, and no batch has a say in it. */
  mayPut(rowKey: RowKey): boolean {
    if (this.#options.storage.put === undefined || this.#underway !== undefined) return false;
    const { rows, notes } = this.#writeBatch;
    return notes.length === 0 && (rows.size === 0 || !rows.has(rowKey)) && this.#failure === undefined;
  }

  /**
   * The shortest write: stores a new row of this node at once. Only where `mayPut` says so. False, and nothing was done,
   * if more is to be looked at: that is for `merge`. The row's bytes are not kept. The clock's mark does not go with it,
   * since it is there for a storage that outlives the process.
   */
  put(rowKey: RowKey, row: Row): boolean {
    const { storage, watcher } = this.#options;
    if (this.isFlushed(rowKey, row) || !this.#marks.raise(rowKeySlot(rowKey), row)) return false;
    if (!storage.put!(rowKey, row)) return false;
    watcher?.rowChanged(rowKey, false);
    return true;
  }

  #mergedNews(rowKey: RowKey, old: Row | undefined, row: Row, source: MergeSource): Row {
    const news = source === 'mend' ? row : this.horizons.unsettled(rowKey, row, old, this.#options.storage);
    return this.#merged(rowKey, old, news);
  }

  /** What is to be held after `row` came: `old` itself if that says it all. */
  #merged(rowKey: RowKey, old: Row | undefined, row: Row): Row {
    if (!isSiblingsRow(row) && (old === undefined || !isSiblingsRow(old))) {
      return old === undefined ? row : mergeRows(rowKey, old, row);
    }
    // What a flush declared dead stays dead, even within a row that is younger than the flush.
    const arrived = this.flushes.changes > 0 ? withoutFlushed(rowKey, row, this.flushes.of(rowKey)) : row;
    return old === undefined || this.isFlushed(rowKey, old) ? arrived : mergeRows(rowKey, old, arrived);
  }

  /**
   * What is held of a row now, durable or not; undefined for none, or one that is dead by a flush.
   * @throws CodedError when storage failed, or what it holds is damaged.
   */
  held(rowKey: RowKey): Row | undefined {
    const row = this.#lookup(rowKey);
    return row === undefined || this.isFlushed(rowKey, row) ? undefined : row;
  }

  /**
   * Whether the row with this stamp is what is held, durably, by a look at its header alone. False also where that cannot tell: `held`
   * can, or says why not.
   */
  holdsStamp(rowKey: RowKey, stamp: Stamp): boolean {
    if (stampTime(stamp) === 0 || this.#failure !== undefined || this.#batchOf(rowKey) !== undefined)
      return false;
    const head = peekHead(this.#options.storage, rowKey);
    if (head === undefined || head.length < ROW_HEADER_BYTES) return false;
    return compareRowStamp(head, stamp) === 0 && !this.isFlushed(rowKey, head);
  }

  /** Rows that are held and not known to be in storage, of which the keys begin so. */
  pendingRows(prefix: ByteString): [RowKey, Row][] {
    const rows = new Map([...(this.#underway?.rows ?? []), ...this.#writeBatch.rows]);
    return [...rows].filter(([rowKey]) => rowKey.startsWith(prefix));
  }

  #lay(rowKey: RowKey, row: Row, waiter: StoredWaiter | undefined): void {
    this.#writeBatch.rows.set(rowKey, row);
    this.#writeBatch.bytes += rowKey.length + row.length;
    if (!isHeadKey(rowKey)) this.#options.watcher?.partChanged?.(rowKey, false);
    this.#await(this.#writeBatch, waiter);
    this.#options.wake();
  }

  /**
   * Raises the fence of a partition: rows stamped at or before `time` are taken from nobody but a replica
   * that holds them. `waiter` is told when that is durable.
   */
  raiseFence(partition: number, time: number, waiter: StoredWaiter): void {
    this.horizons.raiseFence(partition, time);
    const { slotFirst, slotEnd } = this.horizons.slotsOf(partition);
    for (let slot = slotFirst; slot < slotEnd; slot++) this.#marks.raiseTo(slot, time);
    // Even if it was as high already: it may have been raised just now, and not be durable.
    this.note(this.horizons.noteKey(partition), this.horizons.noteOf(partition), waiter);
  }

  /**
   * Raises the horizon of a partition: all its replicas proved equal up to `time`. Rows that died at or
   * before it count as gone from now on; `cleanUp` takes them away.
   * @param now the present as a timestamp, milliseconds; left out, rows of siblings that it covers are kept for now
   */
  raiseHorizon(partition: number, time: number, waiter: StoredWaiter, now: number = Infinity): void {
    this.horizons.raiseHorizon(partition, time, now);
    this.raiseFence(partition, time, waiter);
  }

  /**
   * Rows were lost here: no horizon is known any more, durably with the next batch, and damaged notes are gone. See
   * `Horizons.forget`.
   */
  forgetHorizons(): void {
    for (const key of this.#notesDamaged) this.#writeBatch.notes.push({ key, value: undefined });
    this.#notesDamaged = [];
    for (const partition of this.horizons.forget()) {
      const value = this.horizons.noteOf(partition);
      this.#writeBatch.notes.push({ key: this.horizons.noteKey(partition), value });
    }
    this.#options.wake();
  }

  /** Whether nothing shows of what is stored of a row: who takes it away changes nothing for a reader. */
  isDead(rowKey: RowKey): boolean {
    const row = peekStored(this.#options.storage, rowKey);
    if (row === undefined) return true;
    return row.length >= ROW_HEADER_BYTES && (isTombstone(row) || this.isFlushed(rowKey, row));
  }

  /** Whether a row counts as gone: dead by a flush, or dead since before the horizon. */
  isGone(rowKey: RowKey, row: Row): boolean {
    return this.isFlushed(rowKey, row) || this.horizons.isPast(rowKeySlot(rowKey), row);
  }

  /**
   * Deletes rows as they were read from storage, if nothing happened to them since: anti-entropy found
   * that they were deleted elsewhere and their tombstones collected.
   * @returns how many are deleted, with the next batch
   */
  dropRows(entries: readonly { key: RowKey; stamp: Stamp }[], waiter: StoredWaiter | undefined): number {
    let dropped = 0;
    for (const { key, stamp } of entries) {
      if (this.#batchOf(key) !== undefined) continue;
      const held = peekStored(this.#options.storage, key);
      if (held === undefined || held.length < ROW_HEADER_BYTES || compareRowStamp(held, stamp) !== 0)
        continue;
      this.#writeBatch.notes.push({ key, value: undefined });
      this.horizons.dropped(rowKeySlot(key));
      dropped++;
    }
    if (dropped > 0) {
      this.#await(this.#writeBatch, waiter);
      this.#options.wake();
    } else waiter?.stored(undefined);
    return dropped;
  }

  /**
   * Whether a row is a late one, older than the damaged row it would replace: this replica acknowledged
   * the newer one, and must not go back and vote for the older. What repairs it is not older, or comes from
   * a quorum (`replaceDamaged`). A new write is above its slot's mark and never gets here, so a damaged
   * stamp keeps nobody from the key; only where marks are not known it has to be guessed.
   */
  #isBehindDamaged(rowKey: RowKey, row: Row): boolean {
    const damaged = peekStored(this.#options.storage, rowKey);
    if (damaged === undefined || damaged.length < ROW_HEADER_BYTES) return false;
    if (compareRowStamps(damaged, row) <= 0) return false;
    return this.#marks.isKnown(rowKeySlot(rowKey)) || rowTime(damaged) - rowTime(row) <= lateMaxMs;
  }

  /**
   * Mends a damaged row with what a read quorum of the other replicas holds (undefined: no row), where that
   * meets every acknowledged write (R+W>N). Unlike `merge` it takes an older row over a damaged newer one,
   * unless that is stamped about now: a write may be under way that counts on it. Does nothing if the
   * stored row is not damaged.
   * @param now the present as a timestamp, milliseconds; Infinity if no write can be under way (`src/node/recovery/row-repair.ts`)
   * @returns whether the row is mended, with the next batch
   */
  replaceDamaged(rowKey: RowKey, row: Row | undefined, now: number): boolean {
    if (this.#failure !== undefined || this.#isFull || this.#batchOf(rowKey) !== undefined) return false;
    const damaged = damagedStored(this.#options.storage, rowKey);
    if (damaged === undefined) return false;
    if (damaged.length >= ROW_HEADER_BYTES && Math.abs(rowTime(damaged) - now) < underwayMaxMs) {
      // Of siblings the greater stamp need not know what the damaged row knew.
      if (row === undefined || isSiblingsRow(row) || compareRowStamps(damaged, row) > 0) return false;
    }
    if (row !== undefined && !this.isGone(rowKey, row)) {
      this.merge(rowKey, row, undefined, 'mend');
      return true;
    }
    // What a flush stamp that may yet be forgotten declares dead is not deleted.
    if (!this.#isFlushDurable) return false;
    this.rowsReplaced++;
    this.#writeBatch.notes.push({ key: rowKey, value: undefined });
    this.#options.wake();
    return true;
  }

  isDamaged(rowKey: RowKey): boolean {
    return damagedStored(this.#options.storage, rowKey) !== undefined;
  }

  /** Whether storage hangs and the write batches hold as much as they may. */
  get #isFull(): boolean {
    return isBatchFull(this.#writeBatch, this.#underway);
  }

  #await(writeBatch: WriteBatch, waiter: StoredWaiter | undefined): void {
    if (waiter !== undefined) writeBatch.waiters.push(waiter);
  }

  /**
   * Stores a note of the node itself (identity, reservations) with the next batch; undefined removes it.
   * @param isSynced it is to survive a power loss even where rows need not
   */
  note(key: ByteString, value: Uint8Array | undefined, waiter: StoredWaiter, isSynced = false): void {
    this.#writeBatch.notes.push({ key, value });
    if (isSynced) this.#writeBatch.isSynced = true;
    this.#writeBatch.waiters.push(waiter);
    this.#options.wake();
  }

  /**
   * Raises the flush mark of a database, or of all; `waiter` is told when it is durable. A lower stamp changes nothing.
   */
  flushUpTo(stamp: Stamp, waiter: StoredWaiter | undefined, database?: number): void {
    if (this.flushes.raise(stamp, database)) {
      this.#isFlushDurable = false;
      this.#flushBatch = undefined;
    }
    if (this.#isFlushDurable) {
      waiter?.stored(undefined);
      return;
    }
    const writeBatch = this.#batchOfFlush();
    if (waiter !== undefined) writeBatch.waiters.push(waiter);
  }

  /**
   * Cleans up rows as read from storage, if nothing happened to them since: those below the flush stamp are
   * deleted, those expired before `expiredBefore` (wall time) keep only their stamp, as tombstones.
   * @returns how many rows gave up space.
   */
  cleanUp(entries: readonly { key: RowKey; value: Row }[], expiredBefore: number): number {
    let cleaned = 0;
    for (const { key, value } of entries) {
      // What a flush stamp that may yet be forgotten declares dead is not deleted.
      const dead =
        this.#isFlushDurable && this.isFlushed(key, value)
          ? true
          : this.horizons.isPast(rowKeySlot(key), value);
      if ((!dead && !isExpired(value, expiredBefore)) || this.#batchOf(key) !== undefined) continue;
      // Since the page was read a newer row may have been stored: look again.
      const held = peekStored(this.#options.storage, key);
      if (held === undefined || !isRowIntact(key, held) || compareRowStamps(held, value) !== 0) continue;
      if (!dead) this.#writeBatch.rows.set(key, tombstoneOf(key, value));
      else if (this.isFlushed(key, value) || this.horizons.mayForget(rowKeySlot(key), value)) {
        this.#writeBatch.notes.push({ key, value: undefined });
      } else continue;
      cleaned++;
    }
    if (cleaned > 0) this.#options.wake();
    return cleaned;
  }

  /** Sends the write batch to storage, unless one is under way. Call at the end of each turn. */
  commit(): void {
    const writeBatch = this.#writeBatch;
    if (this.#underway !== undefined || isBatchEmpty(writeBatch)) return;
    this.#writeBatch = emptyBatch();
    this.#underway = writeBatch;
    if (this.#failure !== undefined) {
      // Storage that lost data once is not believed again.
      this.#committed(writeBatch, this.#failure);
      return;
    }
    const batch = batchOf(writeBatch);
    this.#tellWatcher(batch);
    if (batch.length === 0) {
      this.#committed(writeBatch, undefined);
      return;
    }
    const note = this.#options.noteOfCommit();
    if (note !== undefined) batch.push(note);
    const durability = writeBatch.isSynced ? 'always' : this.#options.durability;
    this.#options.storage.write(batch, durability, (error) => {
      if (error === undefined) this.#options.committed?.();
      this.#committed(writeBatch, error);
    });
  }

  #tellWatcher(batch: readonly StorageWrite[]): void {
    const { watcher } = this.#options;
    if (watcher === undefined) return;
    for (const { key, value } of batch) {
      if (key.charCodeAt(0) < 0x40) watcher.rowChanged(key, value === undefined);
    }
  }

  #committed(writeBatch: WriteBatch, error: CodedError | undefined): void {
    this.#underway = undefined;
    // What was not stored after all is not there either.
    if (error !== undefined) {
      this.#tellWatcher(writeBatch.notes);
      for (const rowKey of writeBatch.rows.keys())
        if (!isHeadKey(rowKey)) this.#options.watcher?.partChanged?.(rowKey, true);
      this.notes.lost(writeBatch);
    }
    if (error?.code === 'storage-failed' && this.#failure === undefined) {
      this.#failure = error;
      this.#options.log.write('alarm', 'storage-failed', { message: error.message });
    }
    if (this.#flushBatch === writeBatch) {
      this.#flushBatch = undefined;
      this.#isFlushDurable = error === undefined;
    }
    for (const waiter of writeBatch.waiters) waiter.stored(error);
    if (!isBatchEmpty(this.#writeBatch)) this.#options.wake();
  }
}
