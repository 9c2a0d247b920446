/**
 * Finds the keys that expire, while `expired` events or the change feed are enabled, and passes them to `expiry-backlog.ts` when they do.
 *
 * Expiring keys are found by one scan of local storage, and from then on by watching changes. If there are
 * too many, only those that expire first are tracked, and a later scan finds the next ones.
 */

import type { Storage } from '../../../ports/storage.ts';
import { isInternalKey } from '../../../ring/internal-keys.ts';
import { SLOT_COUNT } from '../../../ring/slots.ts';
import { keyScanFrom } from '../../../rows/feed-rows.ts';
import { isHeadKey, type RowKey, rowKeyUserKey, slotStart } from '../../../rows/key.ts';
import { KIND_HASH } from '../../../rows/names.ts';
import { isTombstone, type Row, rowExpireAt, rowKind } from '../../../rows/row.ts';
import { keyExpiryOf } from '../../../rows/row-summary.ts';
import { readableRowOf } from '../../repair/tombstones/expiry-schedule.ts';
import type { Reads } from '../../requests/reads.ts';
import type { EventsContext } from './dependencies.ts';
import { ExpiryBacklog, type NotifyExpiry } from './expiry-backlog.ts';

/** Interval between checks for due keys. */
const checkIntervalMs = 100;
/** A row that arrives this multiple of `limits.silenceMaxMs` after its expiry is left to the replicas that had it, unless the feed lacks its DEL. */
const lateSilences = 3;
/** The backlog takes this many times as many keys as are tracked. */
const backlogShare = 4;
/** Rows per page of the scan. */
const pageRows = 512;
/** The scan uses at most one part in this many of the node's time. */
const scanShare = 10;
/** The next scan starts this long before the first untracked key can expire. */
const scanAheadMs = 60_000;

export class ExpiryWatcher {
  readonly backlog: ExpiryBacklog;
  readonly #context: EventsContext;
  readonly #storage: Pick<Storage, 'range'>;
  /** Keys that expired before this time have no event, unless the change feed lacks them. */
  #since: number;
  /** When each tracked key expires. */
  readonly #times: Map<RowKey, number> = new Map();
  /** A lower bound on those times. */
  #soonest = Number.POSITIVE_INFINITY;
  /** Keys that expire at or after this time are not tracked. */
  #until = Number.POSITIVE_INFINITY;
  readonly #keysMax: number;
  #trimAt: number;
  readonly #changed: Set<RowKey> = new Set();
  /** The scan's cursor; undefined when it has finished. */
  #scanFrom: RowKey | undefined = slotStart(0);
  /** The scan tracks only keys that expire at or after this time; an earlier scan found the others. */
  #scanSince = 0;
  #mustScanAll = false;
  #hasScanned = false;
  /** A key that expired before this time, and is not waiting here, has had its event. */
  #publishedUntil = 0;
  #isReading = false;
  #scanAt = 0;
  #forgetAt = 0;
  #checkAt = 0;

  /**
   * @param notify publishes the event for a key
   * @param keysMax number of tracked keys above which the later half is dropped
   */
  constructor(
    context: EventsContext,
    storage: Pick<Storage, 'range'>,
    reads: Pick<Reads, 'readVersions'>,
    notify: NotifyExpiry,
    keysMax = 100_000,
  ) {
    this.#keysMax = keysMax;
    this.#trimAt = keysMax;
    this.#context = context;
    this.#storage = storage;
    this.backlog = new ExpiryBacklog(context, reads, notify, backlogShare * keysMax);
    this.#since = context.wall();
  }

  /** True once the first scan has ended, and so has found the keys that expired while this node was down. */
  get hasScanned(): boolean {
    return this.#hasScanned;
  }

  /** Called for every row that changes in storage. */
  rowChanged(rowKey: RowKey): void {
    if (isHeadKey(rowKey)) this.#changed.add(rowKey);
  }

  /** Has the next scan, which starts soon, look at all keys again. */
  scanAgain(): void {
    this.#mustScanAll = true;
  }

  tick(now: number): void {
    if (now >= this.#scanAt) this.#scan(now);
    const isClockSkewed = this.#isClockSkewed();
    if (now >= this.#checkAt) this.#check(now, isClockSkewed);
    this.backlog.tick(now, isClockSkewed);
  }

  /** Looks at the rows that have changed. Call it before an expired row is removed, which would hide its expiry. */
  noticeChanges(): void {
    if (this.#changed.size === 0) return;
    // Anti-entropy and rebalancing also deliver rows that expired long ago.
    const since = this.#isClockSkewed() ? 0 : this.#context.wall() - this.#lateMs;
    for (const rowKey of this.#changed) {
      const row = readableRowOf(this.#context.replica, rowKey);
      if (this.backlog.isFull) this.#track(rowKey, row, since);
      else this.#notice(rowKey, row, since, since);
    }
    this.#changed.clear();
  }

  get #lateMs(): number {
    return lateSilences * this.#context.limits.silenceMaxMs;
  }

  #check(now: number, isClockSkewed: boolean): void {
    this.#checkAt = now + checkIntervalMs;
    const wall = this.#context.wall();
    // The clock may have been ahead at startup.
    this.#since = Math.min(this.#since, wall);
    this.noticeChanges();
    if (isClockSkewed) return;
    this.#findDue(wall);
    // A scan may still find keys that have been reported, and a full backlog leaves some among the tracked ones.
    if (now < this.#forgetAt || this.#scanFrom !== undefined || this.#soonest <= wall) return;
    this.#forgetAt = now + 2 * this.#lateMs;
    this.backlog.forgetReported();
  }

  #isClockSkewed(): boolean {
    const { links, now, wall } = this.#context;
    return links.isClockSkewed(now(), wall());
  }

  /** Tracks the row's expiry, if it has one at or after `since`. */
  #track(rowKey: RowKey, row: Row | undefined, since = 0): void {
    if (isInternalKey(rowKey, 2)) return;
    const kept = row === undefined ? 0 : keyExpiryOf(row);
    const owedAt = this.backlog.expiryOf(rowKey);
    const dueAt = this.#times.get(rowKey) ?? owedAt ?? 0;
    // A delete of the expired value does not cancel its event, nor does the removal of its row.
    if (kept !== 0 && (isTombstone(row!) ? kept <= dueAt : kept === dueAt)) return;
    if (row !== undefined && owedAt !== undefined) this.backlog.cancel(rowKey);
    const expireAt = row === undefined || isTombstone(row) ? 0 : kept;
    if (expireAt <= this.#since || expireAt >= this.#until) this.#times.delete(rowKey);
    else if (expireAt >= since) this.#remember(rowKey, expireAt);
  }

  #remember(rowKey: RowKey, time: number): void {
    this.#times.set(rowKey, time);
    this.#soonest = Math.min(this.#soonest, time);
    if (this.#times.size > this.#trimAt) this.#trim();
  }

  /** Drops the half of the keys that expire last. */
  #trim(): void {
    const middle = Float64Array.from(this.#times.values()).sort()[this.#times.size >> 1]!;
    this.#until = middle + 1;
    for (const [rowKey, time] of this.#times) if (time > middle) this.#times.delete(rowKey);
    // If all keys expire at the same time, none was dropped.
    this.#trimAt = Math.max(this.#keysMax, 2 * this.#times.size);
  }

  #scan(now: number): void {
    const isNeeded = this.#mustScanAll || this.#until - this.#context.wall() < scanAheadMs;
    if (isNeeded && this.#scanFrom === undefined && !this.#isClockSkewed()) {
      this.#scanSince = this.#mustScanAll ? 0 : this.#until;
      if (this.#mustScanAll) this.#publishedUntil = Math.min(this.#until, this.#context.wall());
      this.#mustScanAll = false;
      this.#until = Number.POSITIVE_INFINITY;
      this.#scanFrom = slotStart(0);
    }
    const from = this.#scanFrom;
    // A page that has been read adds all its keys, even beyond the backlog's limit. No later scan would find them.
    if (from === undefined || this.#isReading || this.backlog.isFull) return;
    this.#isReading = true;
    const query = { from, to: slotStart(SLOT_COUNT), limit: pageRows, headsOnly: true };
    this.#storage.range(query, (error, entries) => {
      this.#isReading = false;
      this.#scanAt = now + (this.#context.now() - now) * scanShare;
      // A failed read is retried on a later tick.
      if (error !== undefined) return;
      for (const { key, value } of entries) {
        // A row that changes during the scan is handled by `rowChanged`.
        if (!isHeadKey(key) || rowExpireAt(value) === 0 || this.#times.has(key)) continue;
        if (this.backlog.expiryOf(key) !== undefined) continue;
        // The header of a hash may have the expiry of its last field, which causes other events.
        const row = rowKind(value) === KIND_HASH ? readableRowOf(this.#context.replica, key) : value;
        this.#notice(key, row, this.#scanSince);
      }
      this.#scanFrom = entries.length < pageRows ? undefined : keyScanFrom(entries.at(-1)!.key);
      this.#hasScanned ||= this.#scanFrom === undefined;
    });
  }

  /**
   * Tracks a row, or passes on a past expiry that the change feed lacks. Its record would have left a tombstone.
   * @param lateBefore no replica may have tracked an earlier expiry, as if its write was committed long after it was sent
   */
  #notice(rowKey: RowKey, row: Row | undefined, since: number, lateBefore = 0): void {
    this.#track(rowKey, row, since);
    const expireAt = row === undefined || isTombstone(row) ? 0 : keyExpiryOf(row);
    const isPublished = expireAt < this.#publishedUntil && !this.#changed.has(rowKey);
    if (expireAt === 0 || (expireAt > this.#since && expireAt >= lateBefore && !isPublished)) return;
    if (!this.#context.policies.isInFeed(rowKeyUserKey(rowKey))) return;
    this.#times.delete(rowKey);
    if (this.backlog.expiryOf(rowKey) !== undefined) return;
    // A key that expired while this node was down lacks its event too, since that follows the record. The peers would take this
    // node's report for both.
    this.backlog.addPast({ rowKey, expireAt }, !isPublished);
  }

  #findDue(wall: number): void {
    if (wall < this.#soonest) return;
    this.#soonest = Number.POSITIVE_INFINITY;
    for (const [rowKey, time] of this.#times) {
      if (time > wall || this.backlog.isFull) {
        this.#soonest = Math.min(this.#soonest, time);
        continue;
      }
      this.#times.delete(rowKey);
      const row = readableRowOf(this.#context.replica, rowKey);
      const expireAt = row === undefined ? 0 : keyExpiryOf(row);
      if (expireAt > wall) this.#track(rowKey, row);
      else if (expireAt !== 0) this.backlog.add({ rowKey, expireAt });
    }
  }
}
