/**
 * Merges incoming rows with the local ones, and adds the results to the open write batch. The rules that depend on the
 * source of a row are in `merge-sources.ts`.
 *
 * This is on the path of every write. A merge allocates nothing of its own, and most merges read nothing
 * (`slot-marks.ts`).
 */

import { assert } from '../base/assert.ts';
import { CodedError } from '../base/errors.ts';
import { SLOT_COUNT } from '../ring/slots.ts';
import { type RowKey, rowKeySlot } from '../rows/key.ts';
import { mergeRows } from '../rows/merge.ts';
import type { Row, Timestamp } from '../rows/row.ts';
import {
  compareRowTimestamp,
  compareRowTimestamps,
  compareTimestamps,
  ROW_HEADER_BYTES,
  rowTime,
} from '../rows/row.ts';
import { isSiblingsRow } from '../rows/siblings.ts';
import type { Horizons } from './horizons.ts';
import { MERGE_RULES, type MergeRules } from './merge-sources.ts';
import type { ReplicaOptions } from './replica-options.ts';
import type { RowReader } from './row-reader.ts';
import type { SlotMarks } from './slot-marks.ts';
import { damagedStored, peekStored } from './stored-bytes.ts';
import type { StoredWaiter } from './write-batch.ts';
import { fullError, type WritePipeline } from './write-pipeline.ts';

/**
 * Used while slot marks are unknown: if a damaged row is newer than an incoming one by more than this, its
 * timestamp is assumed to be corrupt.
 */
const lateMaxMs = 3_600_000;

/**
 * The longest that a write can be in flight, in milliseconds: the maximum timeout of a request between nodes.
 */
const inFlightMaxMs = 65_536;

function stragglerError(): CodedError {
  return new CodedError(
    'straggler',
    'fail',
    'a row from before the tombstone horizon arrived too late and was rejected',
  );
}

export class RowMerger {
  /** Damaged rows replaced since startup. Any other data that they held is lost on this node. */
  rowsReplaced = 0;
  /** Rows rejected by backpressure since startup. */
  rowsRejectedFull = 0;
  /** The number of rows that have arrived other than through a log. */
  unloggedCount = 0;
  /** For each slot, `unloggedCount` after its last such row. */
  readonly unloggedChanges: Float64Array = new Float64Array(SLOT_COUNT);
  readonly #options: ReplicaOptions;
  readonly #pipeline: WritePipeline;
  readonly #reader: RowReader;
  readonly #horizons: Horizons;
  readonly #marks: SlotMarks;

  constructor(
    options: ReplicaOptions,
    pipeline: WritePipeline,
    reader: RowReader,
    horizons: Horizons,
    marks: SlotMarks,
  ) {
    this.#options = options;
    this.#pipeline = pipeline;
    this.#reader = reader;
    this.#horizons = horizons;
    this.#marks = marks;
  }

  /** See `Replica.merge`. */
  merge(
    rowKey: RowKey,
    row: Row,
    waiter: StoredWaiter | undefined,
    rules: MergeRules,
    base: Timestamp | undefined,
  ): void {
    const pipeline = this.#pipeline;
    if (pipeline.failure !== undefined) {
      waiter?.stored(pipeline.failure);
      return;
    }
    if (pipeline.flushes.covers(rowKey, row)) {
      // The row predates a flush, so the flush mark supersedes it.
      const writeBatch = pipeline.flushes.pendingWriteBatch();
      if (writeBatch === undefined) waiter?.stored(undefined);
      else pipeline.waitFor(writeBatch, waiter);
      return;
    }
    const slot = rowKeySlot(rowKey);
    if (rules.isLogged) {
      if (rowTime(row) <= this.#horizons.horizonOf(this.#horizons.partitionOf(slot))) return;
    } else {
      this.unloggedChanges[slot] = ++this.unloggedCount;
      if (!pipeline.admits(slot)) {
        this.rowsRejectedFull++;
        waiter?.stored(fullError());
        return;
      }
    }
    const isAboveMark = this.#marks.raise(slot, row);
    // A last-write-wins row above its slot's mark supersedes anything stored, including siblings.
    if (isAboveMark && !isSiblingsRow(row)) {
      if (this.#options.types?.isLate(row))
        this.#notifyTypeWatcher(rowKey, this.#reader.currentHeader(rowKey), row, row);
      pipeline.stage(rowKey, row, waiter);
      return;
    }
    this.#mergeWithLocal(rowKey, row, waiter, rules, base);
  }

  /** Merges a row whose result depends on the local row. */
  #mergeWithLocal(
    rowKey: RowKey,
    row: Row,
    waiter: StoredWaiter | undefined,
    rules: MergeRules,
    base: Timestamp | undefined,
  ): void {
    const pipeline = this.#pipeline;
    // The row may replace its base as it is, unless it has flushed siblings that a merge would remove.
    const mayOverwrite = base !== undefined && pipeline.flushes.withoutFlushed(rowKey, row) === row;
    const known = pipeline.writeBatchOf(rowKey) === undefined ? pipeline.lookups.get(rowKey) : undefined;
    if (mayOverwrite && this.#holdsBase(rowKey, base, known)) {
      this.#stageIfAdmitted(rowKey, row, row, waiter, rules);
      return;
    }
    let old: Row | undefined;
    try {
      old = known === null ? undefined : this.#reader.latest(rowKey);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      if (error.code !== 'corrupt') {
        if (rules.isLogged) pipeline.open.failure = error;
        waiter?.stored(error);
        return;
      }
      if (!this.#mayReplaceDamaged(rowKey, row, rules)) {
        waiter?.stored(error);
        return;
      }
      old = undefined;
      this.rowsReplaced++;
    }
    if (mayOverwrite && old !== undefined && compareRowTimestamp(old, base) === 0) {
      this.#stageResult(rowKey, old, row, row, waiter, rules);
      return;
    }
    const incoming = rules.dropsSettledValues ? this.#horizons.withoutSettledValues(rowKey, row, old) : row;
    const merged = this.#merged(rowKey, old, incoming);
    if (base === undefined || rules.isLogged || isSiblingsRow(merged))
      this.#notifyTypeWatcher(rowKey, old, row, merged);
    this.#stageResult(rowKey, old, row, merged, waiter, rules);
  }

  /** @param known see `RecentLookups.get` */
  #holdsBase(rowKey: RowKey, base: Timestamp, known: Timestamp | null | undefined): boolean {
    if (known === undefined) return this.#reader.holdsTimestamp(rowKey, base);
    return known !== null && compareTimestamps(known, base) === 0;
  }

  #notifyTypeWatcher(rowKey: RowKey, current: Row | undefined, row: Row, merged: Row): void {
    if (current !== undefined && !this.#pipeline.flushes.covers(rowKey, current))
      this.#options.types?.merged(rowKey, current, row, merged, this.#pipeline.flushes);
  }

  /** Returns the merge of the two rows: `old` itself if it subsumes `row`. */
  #merged(rowKey: RowKey, old: Row | undefined, row: Row): Row {
    if (!isSiblingsRow(row) && (old === undefined || !isSiblingsRow(old))) {
      return old === undefined ? row : mergeRows(rowKey, old, row);
    }
    // Flushed siblings stay dead, even inside a row that is newer than the flush.
    const arrived = this.#pipeline.flushes.withoutFlushed(rowKey, row);
    return old === undefined || this.#pipeline.flushes.covers(rowKey, old)
      ? arrived
      : mergeRows(rowKey, old, arrived);
  }

  /** Stores `merged`, the result of merging the incoming `row` with the local row `old`. */
  #stageResult(
    rowKey: RowKey,
    old: Row | undefined,
    row: Row,
    merged: Row,
    waiter: StoredWaiter | undefined,
    rules: MergeRules,
  ): void {
    if (merged === old) {
      // The local row subsumes the incoming one. It may not be durable yet, so the waiter shares the result of its write batch.
      const writeBatch = this.#pipeline.writeBatchOf(rowKey);
      if (writeBatch === undefined) waiter?.stored(undefined);
      else this.#pipeline.waitFor(writeBatch, waiter);
    } else if (old !== undefined && compareRowTimestamps(old, merged) === 0) {
      // The row keeps its timestamp, so no new version appears behind the fence.
      this.#pipeline.stage(rowKey, merged, waiter);
    } else {
      this.#stageIfAdmitted(rowKey, row, merged, waiter, rules);
    }
  }

  /** Adds the merged row to the write batch, unless the fence or horizon rules out the incoming row. */
  #stageIfAdmitted(
    rowKey: RowKey,
    row: Row,
    merged: Row,
    waiter: StoredWaiter | undefined,
    rules: MergeRules,
  ): void {
    const admission = this.#horizons.admit(rowKeySlot(rowKey), row, rules);
    if (admission === 'accept') this.#pipeline.stage(rowKey, merged, waiter);
    else waiter?.stored(admission === 'dead' ? undefined : stragglerError());
  }

  // The memory engine.

  /**
   * Returns true if the row can bypass batching: the engine writes synchronously, and no write batch affects the
   * row.
   */
  mayPut(rowKey: RowKey): boolean {
    if (this.#options.storage.put === undefined || this.#pipeline.inFlight !== undefined) return false;
    if (this.#pipeline.holds.size > 0) return false;
    const { rows, blindWrites } = this.#pipeline.open;
    return (
      blindWrites.length === 0 &&
      (rows.size === 0 || !rows.has(rowKey)) &&
      this.#pipeline.failure === undefined
    );
  }

  /**
   * The write fast path: stores a new local row synchronously. Requires `mayPut`. Returns false, having done
   * nothing, if `merge` is needed. The row's buffer is not retained. The clock's high-water mark is not
   * written, since only persistent engines need it.
   */
  put(rowKey: RowKey, row: Row): boolean {
    const { storage, watcher } = this.#options;
    assert(storage.put !== undefined, 'only an engine that writes synchronously bypasses the write batch');
    assert(this.#pipeline.inFlight === undefined, 'no row overtakes the write batch in flight');
    if (this.#pipeline.flushes.covers(rowKey, row) || !this.#marks.raise(rowKeySlot(rowKey), row))
      return false;
    watcher?.rowWillChange?.(rowKey, row);
    this.#pipeline.size.beforeWrite(rowKey, row);
    storage.put(rowKey, row);
    this.#pipeline.changes.record(rowKeySlot(rowKey));
    this.#pipeline.lookups.clear();
    watcher?.rowChanged(rowKey, row);
    return true;
  }

  // Damaged rows.

  #mayReplaceDamaged(rowKey: RowKey, row: Row, rules: MergeRules): boolean {
    if (rules.replacesDamaged === 'always') return true;
    return !isSiblingsRow(row) && !this.#isBehindDamaged(rowKey, row);
  }

  /**
   * Returns true if `row` is older than the damaged row that it would replace. This replica acknowledged the
   * newer one, and must not regress. A valid repair is either not older or comes from a quorum
   * (`replaceDamaged`). New writes are above their slot's mark and never get here, so a corrupt timestamp
   * cannot block the key; only when marks are unknown is a heuristic needed.
   */
  #isBehindDamaged(rowKey: RowKey, row: Row): boolean {
    const damaged = peekStored(this.#options.storage, rowKey);
    if (damaged === undefined || damaged.length < ROW_HEADER_BYTES) return false;
    if (compareRowTimestamps(damaged, row) <= 0) return false;
    return this.#marks.isKnown(rowKeySlot(rowKey)) || rowTime(damaged) - rowTime(row) <= lateMaxMs;
  }

  /**
   * Repairs a damaged row with the version held by a read quorum of the other replicas (undefined: no row).
   * That quorum must intersect every acknowledged write (R+W>N). Unlike `merge`, this replaces a damaged row
   * with an older one, unless the damaged row is recent enough for an in-flight write to depend on it. Does
   * nothing if the stored row is intact.
   * @param now the current timestamp time, in milliseconds; Infinity if no write can be in flight
   *   (`src/node/repair/recovery/row-repair.ts`)
   * @returns true if the next write batch repairs the row
   */
  replaceDamaged(rowKey: RowKey, row: Row | undefined, now: number): boolean {
    if (
      this.#pipeline.failure !== undefined ||
      this.#pipeline.isFull ||
      this.#pipeline.writeBatchOf(rowKey) !== undefined
    )
      return false;
    const damaged = damagedStored(this.#options.storage, rowKey);
    if (damaged === undefined) return false;
    if (damaged.length >= ROW_HEADER_BYTES && Math.abs(rowTime(damaged) - now) < inFlightMaxMs) {
      // A siblings row with a greater timestamp does not necessarily subsume the damaged one.
      if (row === undefined || isSiblingsRow(row) || compareRowTimestamps(damaged, row) > 0) return false;
    }
    if (
      row !== undefined &&
      !this.#pipeline.flushes.covers(rowKey, row) &&
      !this.#horizons.isPast(rowKeySlot(rowKey), row)
    ) {
      this.merge(rowKey, row, undefined, MERGE_RULES['replace-damaged'], undefined);
      return true;
    }
    // Do not delete on the basis of a flush mark that is not durable yet.
    if (!this.#pipeline.flushes.isDurable) return false;
    this.rowsReplaced++;
    this.#pipeline.addBlindWrite(rowKey, undefined);
    this.#pipeline.schedule();
    return true;
  }
}
