/**
 * Publishes `expired` keyspace events shortly after keys expire, while these events are enabled.
 *
 * Expiry writes nothing: readers treat the value as absent, and the row is dropped later. So the first live
 * replica reads the key under its policy, and notifies if the newest row is still the expired one. It does
 * not delete the key, because that could overwrite a renewal that the read missed, and would make one clock's
 * verdict permanent.
 *
 * The other replicas track the key for a few seconds and take over if the first one fails. They cannot know
 * whether it had notified, so a failover may repeat an event.
 *
 * Expiring keys are found by one scan of local storage, and from then on by watching changes. If there are
 * too many, only those that expire first are tracked, and a later scan finds the next ones.
 */

import { type ByteString, equalBytes } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { Storage } from '../../ports/storage.ts';
import { isIdempotencyRecordKey } from '../../ring/idempotency-record-keys.ts';
import { SLOT_COUNT } from '../../ring/slots.ts';
import { encodeContext } from '../../rows/causal-context.ts';
import { isHeadKey, type RowKey, rowKeySlot, rowKeyUserKey, slotStart } from '../../rows/key.ts';
import { isTombstone, type Row, rowExpireAt } from '../../rows/row.ts';
import { versionsOfRow } from '../../rows/siblings.ts';
import type { NodeContext } from '../context/context.ts';
import type { Reads } from '../requests/reads.ts';
import { backgroundConcurrency } from '../scheduling/in-flight-requests.ts';

/** Interval between checks for due keys. */
const checkIntervalMs = 100;
/** Delay before rechecking a key that another node should report, or that could not be read. */
const retryMs = 1000;
/** A key that cannot be read is dropped this long after its expiry. */
const giveUpMs = 30_000;
/**
 * The other replicas track a key for this multiple of `limits.silenceMaxMs`, the time after which a silent
 * node no longer counts as live.
 */
const takeoverSilences = 3;
/** Rows per page of the scan. */
const pageRows = 512;
/** The scan uses at most one part in this many of the node's time. */
const scanShare = 10;
/** The next scan starts this long before the first untracked key can expire. */
const scanAheadMs = 60_000;
/** Maximum concurrent reads. */
const readsInFlightMax = 256;

/** The subset of `NodeContext` that the watcher uses. */
export interface ExpiryContext extends Pick<NodeContext, 'self' | 'now' | 'wall'> {
  readonly limits: Pick<NodeContext['limits'], 'silenceMaxMs' | 'requestsMax'>;
  readonly links: Pick<NodeContext['links'], 'isClockSkewed'>;
  readonly replica: Pick<NodeContext['replica'], 'current'>;
  readonly plans: { of(slot: number): { readonly primary: string | undefined } };
}

export class ExpiryWatcher {
  readonly #context: ExpiryContext;
  readonly #storage: Pick<Storage, 'range'>;
  readonly #reads: Pick<Reads, 'readVersions'>;
  readonly #notify: (key: ByteString) => void;
  /** Keys that expired before this time are not reported. */
  #since: number;
  /** When each tracked key is due. */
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
  /** Keys that became due during the scan, which must not track them again. */
  readonly #dueInScan: Set<RowKey> = new Set();
  #isReading = false;
  #scanAt = 0;
  #due: RowKey[] = [];
  #readsInFlight = 0;
  #checkAt = 0;

  /**
   * @param notify publishes the event for a key
   * @param keysMax number of tracked keys above which the later half is dropped
   */
  constructor(
    context: ExpiryContext,
    storage: Pick<Storage, 'range'>,
    reads: Pick<Reads, 'readVersions'>,
    notify: (key: ByteString) => void,
    keysMax = 100_000,
  ) {
    this.#keysMax = keysMax;
    this.#trimAt = keysMax;
    this.#context = context;
    this.#storage = storage;
    this.#reads = reads;
    this.#notify = notify;
    this.#since = context.wall();
  }

  /** Called for every row that changes in storage. */
  rowChanged(rowKey: RowKey): void {
    if (isHeadKey(rowKey)) this.#changed.add(rowKey);
  }

  tick(now: number): void {
    if (now >= this.#scanAt) this.#scan(now);
    if (now < this.#checkAt) return;
    this.#checkAt = now + checkIntervalMs;
    const [wall, isClockSkewed] = [this.#context.wall(), this.#isClockSkewed()];
    // The clock may have been ahead at startup.
    this.#since = Math.min(this.#since, wall);
    // Anti-entropy and rebalancing also deliver rows that expired long ago, which another replica has
    // reported.
    const since = isClockSkewed ? 0 : wall - this.#takeoverMs;
    for (const rowKey of this.#changed) this.#track(rowKey, this.#localRow(rowKey), since);
    this.#changed.clear();
    if (isClockSkewed) return;
    this.#findDue();
    const readsMax = backgroundConcurrency(readsInFlightMax, this.#context.limits.requestsMax);
    while (this.#due.length > 0 && this.#readsInFlight < readsMax) this.#expire(this.#due.pop()!);
  }

  #isClockSkewed(): boolean {
    const { links, now, wall } = this.#context;
    return links.isClockSkewed(now(), wall());
  }

  get #takeoverMs(): number {
    return takeoverSilences * this.#context.limits.silenceMaxMs;
  }

  #localRow(rowKey: RowKey): Row | undefined {
    try {
      return this.#context.replica.current(rowKey);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return undefined;
    }
  }

  /** Tracks the row's expiry, if it has one at or after `since`. */
  #track(rowKey: RowKey, row: Row | undefined, since = 0): void {
    if (isIdempotencyRecordKey(rowKey, 2)) return;
    // A delete of the expired value does not cancel its event, nor the retry of a read that has found that delete.
    const [kept, dueAt] = [row === undefined ? 0 : rowExpireAt(row), this.#times.get(rowKey) ?? 0];
    if (kept !== 0 && (isTombstone(row!) ? kept <= dueAt : kept === dueAt)) return;
    const expireAt = row === undefined || isTombstone(row) ? 0 : rowExpireAt(row);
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
    const isNeeded = this.#scanFrom === undefined && this.#until - this.#context.wall() < scanAheadMs;
    if (isNeeded && !this.#isClockSkewed()) {
      this.#scanSince = this.#until;
      this.#until = Number.POSITIVE_INFINITY;
      this.#scanFrom = slotStart(0);
    }
    const from = this.#scanFrom;
    if (from === undefined || this.#isReading) return;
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
        const isReported = this.#dueInScan.has(key) && rowExpireAt(value) <= this.#context.wall();
        if (!isReported) this.#track(key, value, this.#scanSince);
      }
      this.#scanFrom = entries.length < pageRows ? undefined : `${entries.at(-1)!.key}\x00`;
      if (this.#scanFrom === undefined) this.#dueInScan.clear();
    });
  }

  #findDue(): void {
    const wall = this.#context.wall();
    if (wall < this.#soonest) return;
    this.#soonest = Number.POSITIVE_INFINITY;
    for (const [rowKey, time] of this.#times) {
      if (time > wall) this.#soonest = Math.min(this.#soonest, time);
      else {
        this.#times.delete(rowKey);
        this.#due.push(rowKey);
        if (this.#scanFrom !== undefined && this.#dueInScan.size < this.#keysMax) this.#dueInScan.add(rowKey);
      }
    }
  }

  /** Reports a due key if this node is its first live replica. */
  #expire(rowKey: RowKey): void {
    const context = this.#context;
    const row = this.#localRow(rowKey);
    if (row === undefined || rowExpireAt(row) === 0) return;
    const [wall, expireAt] = [context.wall(), rowExpireAt(row)];
    if (expireAt > wall) {
      this.#track(rowKey, row);
      return;
    }
    const retryWithin = (ms: number): void => {
      if (wall < expireAt + ms) this.#remember(rowKey, wall + retryMs);
    };
    if (context.plans.of(rowKeySlot(rowKey)).primary !== context.self) {
      retryWithin(this.#takeoverMs);
      return;
    }
    const key = rowKeyUserKey(rowKey);
    const expired = encodeContext(rowKey, versionsOfRow(row));
    this.#readsInFlight++;
    this.#reads.readVersions(key, {}, (_error, newest) => {
      this.#readsInFlight--;
      if (newest?.versions.length === 0 && equalBytes(newest.context, expired)) this.#notify(key);
      // The read failed, or found a newer row, which read repair will deliver.
      else retryWithin(giveUpMs);
    });
  }
}
