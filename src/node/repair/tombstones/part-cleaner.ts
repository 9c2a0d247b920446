/**
 * Empties the parts of large collections that were deleted, overwritten, expired or never committed (`abandoned-series.ts`).
 * A delete changes only the head row. One replica (`acting-replica.ts`) empties the parts afterwards, within the budget for
 * reclaiming (`throttle.ts`).
 *
 * Removing a value from a part is a replicated write, so acting on a stale view would destroy the value
 * everywhere. There are two safe cases:
 *
 * - The durable local head row records the value as deleted or overwritten. No later write can undo that. An expired
 *   collection gets such a head row from a transaction, which sees any renewal.
 * - Otherwise a missing head row may still be in transit, and an expiry may have been extended elsewhere. So the cleaner
 *   waits until the partition's horizon has passed, and uses the head row read from all replicas.
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { changeIn, contextOf } from '../../../causality/version-set.ts';
import type { Policy } from '../../../policy/policy.ts';
import { isPageFull, PAGE_BYTES, type Storage } from '../../../ports/storage.ts';
import type { Collection } from '../../../rows/collection.ts';
import { type RowKey, rowKeyElement, rowKeySlot } from '../../../rows/key.ts';
import type { IsAlive } from '../../../rows/layout.ts';
import { isSeriesName } from '../../../rows/names.ts';
import { seriesOf } from '../../../rows/part.ts';
import { elementsOf, isAliveInPart } from '../../../rows/parts.ts';
import { isRowIntact, isTombstone, type Row, rowExpireAt } from '../../../rows/row.ts';
import { rowOfVersions, versionsOfRow } from '../../../rows/siblings.ts';
import { nextTimestamp } from '../../cluster/identity/timestamps.ts';
import { isBeingLoaded } from '../../execution/active-loads.ts';
import { QuorumRead } from '../../leaderless/quorum/quorum-read.ts';
import { QuorumWrite } from '../../leaderless/quorum/quorum-write.ts';
import { backgroundConcurrency } from '../../runtime/in-flight-requests.ts';
import type { AbandonedSeries, Series } from './abandoned-series.ts';
import type { TombstonesContext } from './dependencies.ts';

const rowsPerPage = 12;
const writesMax = 256;
const timeoutMs = 5000;
/** The most series that are being emptied at a time. */
const cleanupsMax = 64;

/** Unavailable replicas get the write as a hint. */
const policy: Policy = { r: 1, w: 1, strict: false };

/** The remaining parts of one series to examine. */
interface Cleanup {
  readonly head: RowKey;
  readonly series: Series;
  from: RowKey;
  readonly to: RowKey;
  /** See `PartCleaner.#settledUpTo`; 0 if the local head row is the evidence. */
  readonly settledUpTo: number;
  /** The head row as read from all replicas. A value that it shows as dead stays dead, so it serves for all pages. */
  settledHead?: { readonly row: Row | undefined };
}

export interface CleanerDependencies {
  readonly context: TombstonesContext;
  readonly storage: Storage;
  readonly abandoned: AbandonedSeries;
  /** Receives the bytes of each part that was emptied behind the horizon. */
  readonly onReclaimed: (bytes: number) => void;
  /** Has a collection deleted, if it has been expired for long enough. */
  readonly deleteExpired: (head: RowKey, expireAt: number) => void;
}

export class PartCleaner {
  readonly #deps: CleanerDependencies;
  readonly #context: TombstonesContext;
  readonly #cleanups: Set<Cleanup> = new Set();
  /** The cleanups that are reading their head row or a page. */
  readonly #reading: Set<Cleanup> = new Set();
  #writesInFlight = 0;
  /** True while `tick` loops. Reads and writes may complete before they return. */
  #isAdvancing = false;

  constructor(deps: CleanerDependencies) {
    this.#deps = deps;
    this.#context = deps.context;
  }

  get isIdle(): boolean {
    return this.#cleanups.size === 0;
  }

  /** Starts to empty a series, if there is evidence that some of its values are dead. */
  #begin(series: Series): void {
    const { abandoned, deleteExpired } = this.#deps;
    const { head } = series;
    const [first, end] = elementsOf(series.id);
    const cleanup = { head, series, from: head + first, to: head + end };
    const settledUpTo = this.#settledUpTo(rowKeySlot(head));
    const isSettled = series.passes > 1 && series.oldestTime <= settledUpTo;
    if (isSettled && !abandoned.isReferenced(series, this.#expiredBy(settledUpTo)))
      this.#cleanups.add({ ...cleanup, settledUpTo });
    else if (!abandoned.isReferenced(series, 0)) this.#cleanups.add({ ...cleanup, settledUpTo: 0 });
    else {
      const header = this.#context.replica.currentHeader(head);
      if (header !== undefined && rowExpireAt(header) !== 0) deleteExpired(head, rowExpireAt(header));
      abandoned.pause(series);
    }
  }

  #end(cleanup: Cleanup): void {
    this.#reading.delete(cleanup);
    this.#cleanups.delete(cleanup);
    this.#deps.abandoned.pause(cleanup.series);
  }

  /**
   * Returns the time, in milliseconds, up to which all replicas have every write of a slot and every
   * extension of an expiry that fell before it. The margin is needed because an extension is timestamped
   * after it was checked, by a clock that may be ahead.
   */
  #settledUpTo(slot: number): number {
    const { horizons } = this.#context.replica;
    const { clockOffsetMaxMs, requestTimeoutMs } = this.#context.limits;
    return horizons.horizonOf(horizons.partitionOf(slot)) - clockOffsetMaxMs - requestTimeoutMs;
  }

  /** Converts `#settledUpTo`, a timestamp, to the wall time up to which expiries are final. */
  #expiredBy(settledUpTo: number): number {
    return settledUpTo - this.#context.identity.offset.ms;
  }

  /** Cleans pages while there is a budget, and room for their requests. */
  tick(): void {
    const { ready } = this.#deps.abandoned;
    if (this.#isAdvancing || this.#cleanups.size + ready.size === 0) return;
    const { now, throttle } = this.#context;
    this.#isAdvancing = true;
    for (const series of ready) {
      if (this.#cleanups.size >= cleanupsMax || !throttle.reclaiming.isOpen) break;
      const beganAt = now();
      ready.delete(series);
      this.#begin(series);
      throttle.reclaimed(now() - beganAt, 1, 0);
    }
    for (const cleanup of this.#cleanups) {
      if (!this.#mayRead) break;
      while (this.#cleanups.has(cleanup) && !this.#reading.has(cleanup) && this.#mayRead) this.#read(cleanup);
    }
    this.#isAdvancing = false;
  }

  get #mayRead(): boolean {
    const { throttle, limits } = this.#context;
    const writes = this.#writesInFlight + this.#reading.size * this.#pageRows;
    return throttle.reclaiming.isOpen && 2 * writes <= backgroundConcurrency(writesMax, limits.requestsMax);
  }

  get #pageRows(): number {
    return backgroundConcurrency(rowsPerPage, this.#context.limits.requestsMax);
  }

  #read(cleanup: Cleanup): void {
    this.#reading.add(cleanup);
    this.#readHead(cleanup, (error, head) => {
      // A snapshot may need the value that a load is replacing.
      if (error !== undefined || isBeingLoaded(this.#context, cleanup.head)) this.#end(cleanup);
      else this.#cleanPage(cleanup, head);
    });
  }

  #readHead(cleanup: Cleanup, done: (error: CodedError | undefined, head: Row | undefined) => void): void {
    const context = this.#context;
    if (cleanup.settledUpTo === 0) {
      context.replica.read(cleanup.head, { local: (error, _timestamp, row) => done(error, row) });
      return;
    }
    if (cleanup.settledHead !== undefined) {
      done(undefined, cleanup.settledHead.row);
      return;
    }
    const plan = context.plans.of(rowKeySlot(cleanup.head));
    if (plan.remotesDead.length > 0) {
      // Fail here, because a failed quorum read would count as a failed request.
      done(new CodedError('unavailable', 'none', 'a replica of the head row is unavailable'), undefined);
      return;
    }
    const allReplicas: Policy = { r: plan.replicas.length, w: 1, strict: true };
    const deadline = context.now() + timeoutMs;
    new QuorumRead(
      context.clusterLane,
      { rowKey: cleanup.head, plan, policy: allReplicas, deadline },
      (error, row) => {
        if (error === undefined) cleanup.settledHead = { row };
        done(error, row);
      },
    ).start();
  }

  #cleanPage(cleanup: Cleanup, head: Row | undefined): void {
    const { now, throttle } = this.#context;
    const query = { from: cleanup.from, to: cleanup.to, limit: this.#pageRows, bytesMax: PAGE_BYTES };
    this.#deps.storage.range(query, (error, entries) => {
      const beganAt = now();
      const filled = entries.filter(({ key, value }) => isRowIntact(key, value) && !isTombstone(value));
      const alive = filled.filter(({ key, value }) => !this.#clean(cleanup, head, key, value)).length;
      throttle.reclaimed(now() - beganAt, entries.length, filled.length);
      this.#reading.delete(cleanup);
      // Parts that have arrived before their head row would be read in vain, again and again.
      const lacksEvidence = cleanup.settledUpTo === 0 && alive === entries.length;
      if (error !== undefined || lacksEvidence || !isPageFull(query, entries)) this.#end(cleanup);
      else cleanup.from = `${entries.at(-1)!.key}\0`;
      this.tick();
    });
  }

  /** Removes from a part the values that are dead according to its head row. Returns false if all its values are alive. */
  #clean(cleanup: Cleanup, head: Row | undefined, rowKey: RowKey, row: Row): boolean {
    const context = this.#context;
    const { replica, plans } = context;
    try {
      const current = replica.current(rowKey);
      const seen = versionsOfRow(current);
      const isAlive = this.#aliveUnder(cleanup, head, seriesOf(rowKeyElement(rowKey)));
      if (seen.siblings.every(isAlive)) return seen.siblings.length === 0;
      const plan = plans.of(rowKeySlot(rowKey));
      const timestamp = nextTimestamp(context);
      const rowsOfChange: Collection['rowsOfChange'] = (own, _seen, before, event) =>
        new Map([[own, rowOfVersions(own, changeIn(before, before, event, isAlive, []))!]]);
      const change = { collection: { rowsOfChange }, row: current, seen };
      const { rows } = context.siblings.composeChange(
        context,
        rowKey,
        change,
        timestamp,
        plan.replicas,
        context.topology.epoch,
      );
      const deadline = context.now() + timeoutMs;
      const request = { rowKey, content: rows.get(rowKey)!, plan, policy, deadline, seen: contextOf(seen) };
      this.#writesInFlight++;
      if (plan.selfIsTarget) context.throttle.countWrites(-1);
      new QuorumWrite(context.clusterLane, request, (error) => {
        this.#writesInFlight--;
        if (error === undefined && cleanup.settledUpTo > 0) this.#deps.onReclaimed(row.length);
      }).start(true);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
    }
    return true;
  }

  /**
   * Returns a predicate for the values of a part that its head row leaves alive. If the head row is missing or does not
   * name the series, a version that names it may still be in transit. Values later than `settledUpTo` are therefore
   * kept, and only earlier ones count as dead.
   */
  #aliveUnder({ head: rowKey, settledUpTo }: Cleanup, head: Row | undefined, series: ByteString): IsAlive {
    if (head === undefined) return ({ event }) => event.time > settledUpTo;
    const versions = versionsOfRow(head);
    const isAlive = isAliveInPart(
      versions,
      this.#context.replica.visibilityOf(rowKey, this.#expiredBy(settledUpTo)),
    );
    const isNamed = versions.siblings.some(({ name = '' }) => isSeriesName(name) && name.slice(1) === series);
    return isNamed ? isAlive : (sibling) => sibling.event.time > settledUpTo && isAlive(sibling);
  }
}
