/**
 * Acts on the expiries that a row's header does not settle: those of hash fields, and those of large collections. See
 * "Expiry" in docs/internals/background-deletion.md.
 *
 * Every replica schedules its rows. When fields are due, one (`acting-replica.ts`) has them removed by a transaction. That is an
 * ordinary write, so it frees their space everywhere, invalidates caches and aborts a WATCH. It removes only the values that
 * it has seen, and a renewal is a new value, so it cannot undo one.
 *
 * A row stays scheduled for as long as it holds an expired field, with pauses that grow. The same rule covers a failed
 * transaction, a leader whose clock is behind, and a first replica that dies.
 */

import type { ByteString } from '../../../base/bytes.ts';
import type { Storage, StorageEntry } from '../../../ports/storage.ts';
import { readMetadata } from '../../../replica/stored-bytes.ts';
import {
  isHeadKey,
  isRowKey,
  META_PREFIX,
  type RowKey,
  rowKeyElement,
  rowKeySlot,
  rowKeyUserKey,
} from '../../../rows/key.ts';
import { isCollectionKind, KIND_HASH } from '../../../rows/names.ts';
import { seriesOf } from '../../../rows/part.ts';
import { type Row, rowExpireAt, rowKind } from '../../../rows/row.ts';
import { firstFieldExpiryOf, keyExpiryOf, seriesNamedBy } from '../../../rows/row-summary.ts';
import { EXPIRE_FIELDS_NAME, expireFieldsArguments } from '../../execution/transactions/expire-fields.ts';
import type { Updates } from '../../requests/updates.ts';
import { backgroundConcurrency } from '../../runtime/in-flight-requests.ts';
import type { AbandonedSeries } from './abandoned-series.ts';
import { isActingReplica } from './acting-replica.ts';
import type { TombstonesContext } from './dependencies.ts';
import { ExpirySchedule, readableRowOf } from './expiry-schedule.ts';

/** The record exists once this node has stored a row that it schedules. Without it, a start needs no scan. */
const usedKey: ByteString = `${META_PREFIX}expiries`;
/** Rows become due at multiples of this interval, in ms, so that one transaction serves many fields. */
const granuleMs = 50;
/** A row that still holds an expired field is examined again after as long as that is overdue, within these milliseconds. */
const pauseMinMs = 200;
const pauseMaxMs = 10_000;
const transactionsMax = 64;
const partsPerTransaction = 64;
/** The most rows that wait for a transaction. */
const waitingRowsMax = 4096;

export interface ReaperDependencies {
  readonly context: TombstonesContext;
  readonly storage: Storage;
  readonly abandoned: AbandonedSeries;
  readonly updates: Pick<Updates, 'update'>;
  /** Returns true if this node serves, and most members confirm its clock. */
  readonly mayRemove: () => boolean;
}

/** Returns when a row is next due, or 0 for never. */
function dueTimeOf(rowKey: RowKey, row: Row): number {
  const fieldAt = firstFieldExpiryOf(row);
  const keyAt = rowExpireAt(row);
  if (keyAt === 0 || (fieldAt !== 0 && fieldAt <= keyAt)) return fieldAt;
  return fieldAt !== 0 || (isHeadKey(rowKey) && seriesNamedBy(row).length > 0) ? keyAt : 0;
}

export class ExpiryReaper {
  readonly #deps: ReaperDependencies;
  readonly #context: TombstonesContext;
  readonly #schedule: ExpirySchedule;
  /** By head row, the elements of the due rows that wait for a transaction. That of a head row is empty. */
  readonly #waiting: Map<RowKey, Set<ByteString>> = new Map();
  #waitingRows = 0;
  /** The head rows of the transactions in flight. */
  readonly #running: Set<RowKey> = new Set();
  #record: 'absent' | 'written' | 'failed' = 'absent';

  constructor(deps: ReaperDependencies) {
    const { context, storage } = deps;
    this.#deps = deps;
    this.#context = context;
    this.#schedule = new ExpirySchedule({ context, storage, timeOf: (entry) => this.#timeOfScanned(entry) });
  }

  start(): void {
    if (readMetadata(this.#deps.storage, usedKey) === undefined) return;
    this.#record = 'written';
    this.#schedule.scanSince(0);
  }

  /** True if no work depends on frequent ticks. */
  get isQuiet(): boolean {
    return this.#schedule.isQuiet && this.#waiting.size === 0;
  }

  /** Call it for every row that is stored, and for every row that the scrub reads. */
  observe(rowKey: RowKey, row: Row | undefined): void {
    const time = row !== undefined && isCollectionKind(rowKind(row)) ? dueTimeOf(rowKey, row) : 0;
    if (time === 0 || !isRowKey(rowKey)) return;
    this.#schedule.add(rowKey, time);
    if (this.#record === 'absent') this.#writeRecord();
  }

  /** Like `observe`, for the scrub. If it finds the first such row, an earlier release has stored it, and probably others. */
  onScrubbed({ key, value }: StorageEntry): void {
    const wasUnused = this.#record === 'absent';
    this.observe(key, value);
    if (wasUnused && this.#record !== 'absent') this.#schedule.scanSince(0);
  }

  #timeOfScanned({ key, value }: StorageEntry): number {
    const kind = rowKind(value);
    if (kind !== KIND_HASH && !(isCollectionKind(kind) && rowExpireAt(value) !== 0)) return 0;
    const row = isRowKey(key) ? readableRowOf(this.#context.replica, key) : undefined;
    return row === undefined ? 0 : dueTimeOf(key, row);
  }

  tick(now: number): void {
    if (this.#record === 'absent') return;
    if (this.#record === 'failed' && !this.#context.replica.isLastBatchLost) this.#writeRecord();
    const { throttle } = this.#context;
    const wall = this.#context.wall();
    while (this.#waitingRows < waitingRowsMax && throttle.reclaiming.isOpen) {
      const rowKey = this.#schedule.take(wall - (wall % granuleMs));
      if (rowKey === undefined) break;
      const beganAt = this.#context.now();
      this.#examine(rowKey, wall);
      throttle.reclaimed(this.#context.now() - beganAt, 2, 0);
    }
    this.#startTransactions();
    this.#schedule.tick(now);
  }

  #writeRecord(): void {
    this.#record = 'written';
    this.#context.replica.writeMetadata(usedKey, Uint8Array.of(1), {
      stored: (error) => {
        if (error !== undefined) this.#record = 'failed';
      },
    });
  }

  #examine(rowKey: RowKey, wall: number): void {
    const { replica, plans } = this.#context;
    const plan = plans.of(rowKeySlot(rowKey));
    const row = plan.selfIsTarget ? readableRowOf(replica, rowKey) : undefined;
    const time = row === undefined ? 0 : dueTimeOf(rowKey, row);
    if (time > wall) this.#schedule.add(rowKey, time);
    if (row === undefined || time === 0 || time > wall) return;
    const element = rowKeyElement(rowKey);
    const head = rowKey.slice(0, rowKey.length - element.length);
    const { abandoned } = this.#deps;
    if (element === '') {
      for (const series of seriesNamedBy(row)) abandoned.check(head, series);
      const keyAt = keyExpiryOf(row);
      if (keyAt !== 0 && keyAt <= wall) return;
    }
    this.#schedule.add(rowKey, wall + Math.min(Math.max(wall - time, pauseMinMs), pauseMaxMs));
    if (!isActingReplica(this.#context, plan) || !this.#deps.mayRemove()) return;
    // The part cleaner empties the parts of a hash that is gone.
    if (element !== '' && abandoned.check(head, seriesOf(element))) return;
    const elements = this.#waiting.get(head) ?? new Set();
    if (!elements.has(element)) this.#waitingRows++;
    this.#waiting.set(head, elements.add(element));
  }

  #startTransactions(): void {
    const runningMax = backgroundConcurrency(transactionsMax, this.#context.limits.requestsMax);
    for (const [head, waiting] of this.#waiting) {
      if (this.#running.size >= runningMax) return;
      if (this.#running.has(head)) continue;
      const elements = [...waiting].slice(0, partsPerTransaction);
      for (const element of elements) waiting.delete(element);
      this.#waitingRows -= elements.length;
      if (waiting.size === 0) this.#waiting.delete(head);
      this.#running.add(head);
      const key = rowKeyUserKey(head);
      const args = expireFieldsArguments(key, elements);
      // Without a majority, the hash might look empty only because this side has missed a write.
      const options = { needsMajority: true, commandCount: 0 };
      this.#deps.updates.update(key, EXPIRE_FIELDS_NAME, args, options, false, () =>
        this.#running.delete(head),
      );
    }
  }
}
