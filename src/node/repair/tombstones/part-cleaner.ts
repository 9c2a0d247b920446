/**
 * Garbage-collects the parts of large collections that were deleted, overwritten, expired or never committed. A delete changes
 * only the head row. The parts are emptied afterwards, within the budget for reclaiming (`throttle.ts`). Until then
 * they only take up space.
 *
 * Removing a value from a part is a replicated write, so acting on a stale view would destroy the value
 * everywhere. There are two safe cases:
 *
 * - The coordinator of a delete starts once the delete has reached its replica. It removes only the values
 *   that its durable head row records as deleted.
 * - The background scan finds all other parts. A missing head row may still be in transit, and an expiry may
 *   have been extended elsewhere. So it cleans only behind the partition's horizon, using the head row read
 *   from all replicas.
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { changeIn, contextOf } from '../../../causality/version-set.ts';
import type { Policy } from '../../../policy/policy.ts';
import type { Storage, StorageEntry } from '../../../ports/storage.ts';
import { isPageFull, PAGE_BYTES } from '../../../ports/storage.ts';
import type { Collection } from '../../../rows/collection.ts';
import { isHeadKey, isRowKey, type RowKey, rowKeyElement, rowKeySlot } from '../../../rows/key.ts';
import type { IsAlive } from '../../../rows/layout.ts';
import { isSeriesName } from '../../../rows/names.ts';
import { seriesOf } from '../../../rows/part.ts';
import { elementsOf, isAliveInPart, seriesIn } from '../../../rows/parts.ts';
import { isRowIntact, isTombstone, type Row, rowTime } from '../../../rows/row.ts';
import { liveSet, rowOfVersions, versionsOfRow } from '../../../rows/siblings.ts';
import { nextTimestamp } from '../../cluster/identity/timestamps.ts';
import { isBeingLoaded } from '../../execution/active-loads.ts';
import { QuorumRead } from '../../leaderless/quorum/quorum-read.ts';
import { QuorumWrite } from '../../leaderless/quorum/quorum-write.ts';
import { backgroundConcurrency } from '../../runtime/in-flight-requests.ts';
import type { TombstonesContext } from './dependencies.ts';

const rowsPerPage = 12;
const writesMax = 256;
const timeoutMs = 5000;
const jobsMax = 1000;

/** Unavailable replicas get the write as a hint. */
const policy: Policy = { r: 1, w: 1, strict: false };

/** The remaining parts of one series to examine. */
interface Job {
  readonly head: RowKey;
  readonly series: ByteString;
  /** Until this monotonic time, the delete that started the job may not have reached the replica. */
  readonly deleteDeadline: number;
  from: RowKey;
  readonly to: RowKey;
  /** See `PartCleaner.#settledUpTo`; 0 for a delete that this node coordinated. */
  readonly settledUpTo: number;
  /** The head row as read from all replicas. A value that it shows as dead stays dead, so it serves for all pages. */
  settledHead?: { readonly row: Row | undefined };
}

export class PartCleaner {
  readonly #context: TombstonesContext;
  readonly #storage: Storage;
  readonly #jobs: Map<RowKey, Job> = new Map();
  readonly #onReclaimed: (bytes: number) => void;
  /** The names of the jobs that are reading their head row or a page. */
  readonly #reading: Set<RowKey> = new Set();
  #writesInFlight = 0;
  /** True while `tick` loops. Reads and writes may complete before they return. */
  #isAdvancing = false;

  /** @param onReclaimed receives the bytes of each emptied part that the background scan has found */
  constructor(context: TombstonesContext, storage: Storage, onReclaimed: (bytes: number) => void) {
    this.#context = context;
    this.#storage = storage;
    this.#onReclaimed = onReclaimed;
    context.collections.onSeriesAbandoned = (head, series) => this.#begin(head, series, 0);
  }

  get isIdle(): boolean {
    return this.#jobs.size === 0;
  }

  #begin(head: RowKey, series: ByteString, settledUpTo: number): void {
    const [first, end] = elementsOf(series);
    const { now, limits } = this.#context;
    const deleteDeadline = settledUpTo === 0 ? now() + limits.requestTimeoutMs : 0;
    const job = { head, series, deleteDeadline, from: head + first, to: head + end, settledUpTo };
    if (this.#jobs.size < jobsMax) this.#jobs.set(head + series, job);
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

  /** Called with each page of rows that the background scan reads. */
  onScanned(entries: readonly StorageEntry[]): void {
    const { plans, self } = this.#context;
    for (const { key, value } of entries) {
      if (isHeadKey(key) || !isRowKey(key) || isTombstone(value)) continue;
      const slot = rowKeySlot(key);
      const settledUpTo = this.#settledUpTo(slot);
      if (rowTime(value) > settledUpTo || plans.of(slot).primary !== self) continue;
      const element = rowKeyElement(key);
      const head = key.slice(0, -element.length);
      const series = seriesOf(element);
      if (this.#jobs.has(head + series) || this.#isReferenced(head, series, this.#expiredBy(settledUpTo)))
        continue;
      this.#begin(head, series, settledUpTo);
    }
  }

  /** Returns true if the head row references the series, or cannot be read. */
  #isReferenced(head: RowKey, series: ByteString, time: number): boolean {
    const { replica } = this.#context;
    try {
      const { kind, siblings } = liveSet(
        versionsOfRow(replica.current(head)),
        time,
        replica.flushes.of(head),
      );
      return seriesIn(siblings, kind).has(series);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return true;
    }
  }

  /** Cleans pages while there is a budget, and room for their requests. */
  tick(): void {
    if (this.#isAdvancing || this.#jobs.size === 0) return;
    this.#isAdvancing = true;
    for (const [name, job] of this.#jobs) {
      if (!this.#mayRead) break;
      if (this.#reading.has(name) || this.#mustWait(job)) continue;
      do this.#read(name, job);
      while (this.#jobs.get(name) === job && !this.#reading.has(name) && this.#mayRead);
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

  /** Returns true while the job's delete is not committed, or a snapshot may need the value that a load is replacing. */
  #mustWait({ head, series, deleteDeadline }: Job): boolean {
    const { now, throttle } = this.#context;
    const beganAt = now();
    const mustWait =
      (beganAt < deleteDeadline && this.#isReferenced(head, series, 0)) || isBeingLoaded(this.#context, head);
    throttle.reclaimed(now() - beganAt, 1, 0);
    return mustWait;
  }

  #read(name: RowKey, job: Job): void {
    this.#reading.add(name);
    this.#readHead(job, (error, head) => {
      if (error === undefined) this.#cleanPage(name, job, head);
      else {
        // The background scan will find the parts again.
        this.#reading.delete(name);
        this.#jobs.delete(name);
      }
    });
  }

  #readHead(job: Job, done: (error: CodedError | undefined, head: Row | undefined) => void): void {
    const context = this.#context;
    if (job.settledUpTo === 0) {
      context.replica.read(job.head, { local: (error, _timestamp, row) => done(error, row) });
      return;
    }
    if (job.settledHead !== undefined) {
      done(undefined, job.settledHead.row);
      return;
    }
    const plan = context.plans.of(rowKeySlot(job.head));
    if (plan.remotesDead.length > 0) {
      // Fail here, because a failed quorum read would count as a failed request.
      done(new CodedError('unavailable', 'none', 'a replica of the head row is unavailable'), undefined);
      return;
    }
    const allReplicas: Policy = { r: plan.replicas.length, w: 1, strict: true };
    const deadline = context.now() + timeoutMs;
    new QuorumRead(
      context.clusterLane,
      { rowKey: job.head, plan, policy: allReplicas, deadline },
      (error, row) => {
        if (error === undefined) job.settledHead = { row };
        done(error, row);
      },
    ).start();
  }

  #cleanPage(name: RowKey, job: Job, head: Row | undefined): void {
    const { now, throttle } = this.#context;
    const query = { from: job.from, to: job.to, limit: this.#pageRows, bytesMax: PAGE_BYTES };
    this.#storage.range(query, (error, entries) => {
      const beganAt = now();
      for (const { key, value } of entries) if (isRowIntact(key, value)) this.#clean(job, head, key, value);
      throttle.reclaimed(now() - beganAt, entries.length, entries.length);
      this.#reading.delete(name);
      // The background scan will find unreadable parts again.
      if (error === undefined && isPageFull(query, entries)) job.from = `${entries.at(-1)!.key}\0`;
      else if (this.#jobs.get(name) === job) this.#jobs.delete(name);
      this.tick();
    });
  }

  /** Removes from a part the values that are dead according to its head row. */
  #clean(job: Job, head: Row | undefined, rowKey: RowKey, row: Row): void {
    const context = this.#context;
    const { replica, plans } = context;
    if (isTombstone(row)) return;
    try {
      const current = replica.current(rowKey);
      const seen = versionsOfRow(current);
      const isAlive = this.#aliveUnder(job, head, seriesOf(rowKeyElement(rowKey)));
      if (seen.siblings.every(isAlive)) return;
      const plan = plans.of(rowKeySlot(rowKey));
      const timestamp = nextTimestamp(context);
      const rowsOfChange: Collection['rowsOfChange'] = (own, _seen, before, event) =>
        new Map([[own, rowOfVersions(own, changeIn(before, before, event, isAlive, []))!]]);
      const change = { collection: { rowsOfChange }, row: current, seen };
      const { rows } = context.siblings.composeChange(context, rowKey, change, timestamp, plan.replicas);
      const deadline = context.now() + timeoutMs;
      const request = { rowKey, content: rows.get(rowKey)!, plan, policy, deadline, seen: contextOf(seen) };
      this.#writesInFlight++;
      if (plan.selfIsTarget) context.throttle.countWrites(-1);
      new QuorumWrite(context.clusterLane, request, (error) => {
        this.#writesInFlight--;
        if (error === undefined && job.settledUpTo > 0) this.#onReclaimed(row.length);
      }).start(true);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
    }
  }

  /**
   * Returns a predicate for the values of a part that its head row leaves alive. If the head row is missing or does not
   * name the series, a version that names it may still be in transit. Values later than `settledUpTo` are therefore
   * kept, and only earlier ones count as dead.
   */
  #aliveUnder({ head: rowKey, settledUpTo }: Job, head: Row | undefined, series: ByteString): IsAlive {
    if (head === undefined) return ({ event }) => event.time > settledUpTo;
    const versions = versionsOfRow(head);
    const isAlive = isAliveInPart(
      versions,
      this.#expiredBy(settledUpTo),
      this.#context.replica.flushes.of(rowKey),
    );
    const isNamed = versions.siblings.some(({ name = '' }) => isSeriesName(name) && name.slice(1) === series);
    return isNamed ? isAlive : (sibling) => sibling.event.time > settledUpTo && isAlive(sibling);
  }
}
