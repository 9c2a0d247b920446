/**
 * Implements `LocalRows` over the node's storage: scans rows in pages, keeps the Merkle leaves fresh, and
 * merges rows from peers.
 *
 * Urgent scans run before background scans. One page is read at a time, and the throttle is checked between
 * pages. A scan reads runs of adjacent slots. A run that has begun finishes before any other scan's, because
 * the hash forest has only one accumulator.
 */

import { CodedError, caughtOr } from '../../../base/errors.ts';
import type { Freshness, MerkleForest, NodeHash, SlotRange } from '../../../merkle/merkle-forest.ts';
import { BUCKETS_PER_SLOT } from '../../../merkle/merkle-forest.ts';
import { RowHash } from '../../../merkle/row-hash.ts';
import { isPageFull, PAGE_BYTES, type Storage, type StorageEntry } from '../../../ports/storage.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { peekStored } from '../../../replica/stored-bytes.ts';
import { SLOT_COUNT } from '../../../ring/slots.ts';
import type { Table } from '../../../ring/table.ts';
import { type RowKey, rowKeySlot, slotStart } from '../../../rows/key.ts';
import { isRowIntact, ROW_HEADER_BYTES, type Row, rowTimestamp, type Timestamp } from '../../../rows/row.ts';
import { isTooFarAhead, observeTimestamp, timestampNow } from '../../cluster/identity/timestamps.ts';
import type { Budget, Throttle } from '../../runtime/throttle.ts';
import { ROWS_BYTES_MAX } from './codec.ts';
import type { RepairContext } from './dependencies.ts';
import type { LocalRows, PageDone, RowCallback, ScanOptions, StepDone } from './ports.ts';
import { RowCopier } from './row-copier.ts';
import { slotsOfNodes } from './tree.ts';

const pageEntries = 512;
/** Slots per run where rows are dense. Where they are sparse, a run grows to fill about a page. */
const runSlotsMin = 64;
/** Maximum queued scans. During rebalancing, each member may have a dozen sessions with this node. */
const scansMax = 256;
/** The offset of the timestamp in a row. */
const timestampOffset = 2;
/** Estimated garbage collection cost per row, added to the measured time. Milliseconds. */
const rowCostMs = 0.0002;
/**
 * Rows are reread after this many intervals even if unchanged. Without this scrubbing, bit rot in unread rows
 * would go unnoticed until the last good copy was gone.
 */
const scrubIntervals = 4;
/** Maximum keys of damaged rows queued for repair. */
const damagedMax = 1000;

interface QueuedScan {
  readonly slots: readonly SlotRange[];
  readonly scan: ScanOptions;
  /** Leaves to visit; undefined for a scan that only hashes. */
  readonly leaves: ReadonlySet<number> | undefined;
  readonly visit: RowCallback | undefined;
  readonly done: StepDone;
  /** The index of the current slot range, and the next slot to scan if it lies in that range. */
  range: number;
  slot: number;
}

/** A run of adjacent slots being scanned. */
interface Run {
  /** Only timestamps are needed, so values are neither visited nor verified. */
  readonly headsOnly: boolean;
  readonly queued: QueuedScan;
  readonly first: number;
  readonly end: number;
  readonly beganAt: number;
  slot: number;
  from: RowKey;
}

export interface RepairRowsOptions {
  readonly context: RepairContext;
  readonly storage: Storage;
  readonly forest: MerkleForest;
  /**
   * Random per node and run. It makes damaged rows hash differently on each node, and initializes the tokens.
   */
  readonly seed: number;
}

export class RepairRows implements LocalRows {
  readonly partitionCount: number;
  readonly messageBytesMax: number;
  readonly throttle: Throttle;
  readonly #context: RepairContext;
  readonly #storage: Storage;
  readonly #forest: MerkleForest;
  readonly #seed: number;
  readonly #hash: RowHash = new RowHash();
  readonly #damaged: Set<RowKey> = new Set();
  /** The horizons, timestamp offset and flush-mark change count with which the leaves were computed. */
  readonly #horizons: Float64Array;
  #offsetMs = 0;
  #flushes = 0;
  /** Rows received per partition, in total and by peer. */
  readonly #received: Uint32Array;
  readonly #receivedFrom: Map<NodeId, Uint32Array> = new Map();
  #queue: QueuedScan[] = [];
  readonly #copier: RowCopier;
  #run: Run | undefined = undefined;
  #runSlotsMax = runSlotsMin;
  #reading = false;
  #pumping = false;
  /** Rows read for comparisons. */
  rowsRead = 0;

  constructor(options: RepairRowsOptions) {
    this.#context = options.context;
    this.#storage = options.storage;
    this.#forest = options.forest;
    this.#seed = options.seed;
    this.partitionCount = options.context.topology.partitionCount;
    this.messageBytesMax = options.context.limits.repairMessageBytes ?? ROWS_BYTES_MAX;
    this.throttle = options.context.throttle;
    this.#copier = new RowCopier({
      storage: options.storage,
      replica: options.context.replica,
      throttle: this.throttle,
      spent: (urgent, rows, ms) => {
        this.rowsRead += rows;
        this.throttle.time(urgent).spend(ms + rows * rowCostMs, rows);
      },
      now: () => this.now(),
    });
    this.#horizons = new Float64Array(this.partitionCount);
    // Start from a random value, so that tokens of an earlier run do not match.
    this.#received = new Uint32Array(this.partitionCount).fill(options.seed);
  }

  get #table(): Table {
    return this.#context.topology.read;
  }

  now(): number {
    return this.#context.now();
  }

  isReplica(partition: number): boolean {
    return this.#context.topology.isHolder(partition, this.#context.self);
  }

  mayBeCompared(partition: number): boolean {
    return this.#context.readiness.mayBeCompared(partition);
  }

  /** Forgets a departed member. Its rows now count as received from any other node. */
  forget(peer: NodeId): void {
    this.#receivedFrom.delete(peer);
  }

  horizonOf(partition: number): number {
    return this.#context.replica.horizons.horizonOf(partition);
  }

  sum(first: number, count: number): NodeHash {
    return this.#forest.sum(first, count);
  }

  /** Milliseconds spent on comparisons since startup. */
  get spentMs(): number {
    return this.throttle.routine.spent + this.throttle.urgent.spent;
  }

  /** True if no scan or send is pending. */
  get isQuiet(): boolean {
    return this.#queue.length === 0 && !this.throttle.hasWaiters;
  }

  /** True if background work may start. */
  get isIdle(): boolean {
    return this.#queue.length === 0 && this.throttle.routine.isOpen;
  }

  /** Dequeues the key of a row that failed its checksum and needs repair. */
  takeDamaged(): RowKey | undefined {
    for (const rowKey of this.#damaged) {
      this.#damaged.delete(rowKey);
      return rowKey;
    }
    return undefined;
  }

  refresh(slots: readonly SlotRange[], scan: ScanOptions, done: StepDone): void {
    // Wait for pending write batches, whose rows are not in storage and have not marked their slots yet.
    this.#context.replica.afterWrites(() => this.#refresh(slots, scan, done));
  }

  #refresh(slots: readonly SlotRange[], scan: ScanOptions, done: StepDone): void {
    this.#markStaleLeaves(slots);
    const freshness = this.#freshness(scan);
    if (slots.every((range) => this.#forest.nextStale(range, freshness) === range.end)) done(undefined);
    else this.#add({ slots, scan, leaves: undefined, visit: undefined, done, range: 0, slot: 0 });
  }

  collect(leaves: readonly number[], scan: ScanOptions, visit: RowCallback, done: StepDone): void {
    const slots = slotsOfNodes(leaves);
    this.#markStaleLeaves(slots);
    this.#add({ slots, scan, leaves: new Set(leaves), visit, done, range: 0, slot: 0 });
  }

  /** Returns the conditions under which a slot's cached leaves may be used. */
  #freshness({ since, rescan, readsFullRows: requireVerified }: ScanOptions): Freshness {
    const scrubBefore = this.now() - scrubIntervals * this.#context.limits.repairIntervalMs;
    return { since, unmarkedSince: rescan ? Number.POSITIVE_INFINITY : scrubBefore, requireVerified };
  }

  /**
   * Marks slots dirty if the flush marks, timestamp offset or horizon rose, since these decide which rows the
   * leaves include.
   */
  #markStaleLeaves(slots: readonly SlotRange[]): void {
    const { replica, identity } = this.#context;
    if (replica.flushes.changes !== this.#flushes || identity.offset.ms !== this.#offsetMs) {
      this.#offsetMs = identity.offset.ms;
      this.#flushes = replica.flushes.changes;
      this.#forest.markRange(0, SLOT_COUNT);
    }
    const table = this.#table;
    for (const { first, end } of slots) {
      const last = table.partitionOfSlot(end - 1);
      for (let partition = table.partitionOfSlot(first); partition <= last; partition++) {
        const horizon = replica.horizons.horizonOf(partition);
        if (horizon === this.#horizons[partition]) continue;
        this.#horizons[partition] = horizon;
        const { slotFirst, slotEnd } = replica.horizons.slotsOf(partition);
        this.#forest.markRange(slotFirst, slotEnd);
      }
    }
  }

  #add(queued: QueuedScan): void {
    if (this.#queue.length >= scansMax) {
      queued.done(
        new CodedError('overloaded', 'none', 'too many anti-entropy scans are queued on this node'),
      );
      return;
    }
    this.#queue.push(queued);
    this.#pump();
  }

  /** Expires overdue scans and continues the rest. Call it every few milliseconds. */
  tick(now: number): void {
    if (this.isQuiet) return;
    for (const queued of this.#queue.filter(({ scan }) => now >= scan.until)) {
      if (this.#run?.queued !== queued) this.#finish(queued, scanTimeoutError());
    }
    this.#pump();
  }

  /**
   * Runs scans as long as the budgets and storage allow. The loop avoids recursion if storage completes
   * synchronously.
   */
  #pump(): void {
    if (this.#pumping) return;
    this.#pumping = true;
    while (!this.#reading && this.#step());
    this.#pumping = false;
    this.throttle.release();
  }

  #step(): boolean {
    const urgent = this.#queue.some(({ scan }) => scan.urgent);
    const budget = this.throttle.time(urgent);
    if (this.#queue.length === 0 || !budget.isOpen) return false;
    const run = this.#run ?? this.#nextRun(this.#queue.find(({ scan }) => scan.urgent === urgent)!);
    if (run !== undefined) this.#readPage(run, budget);
    return true;
  }

  /** Begins a scan's next run of slots. If there is none, finishes the scan and returns undefined. */
  #nextRun(queued: QueuedScan): Run | undefined {
    const { scan } = queued;
    const freshness = this.#freshness(scan);
    const first = this.#nextSlot(queued, freshness);
    if (first === undefined) {
      this.#finish(queued, undefined);
      return undefined;
    }
    const endMax = Math.min(first + this.#runSlotsMax, queued.slots[queued.range]!.end);
    const forest = this.#forest;
    const end = queued.leaves === undefined ? forest.nextFresh({ first, end: endMax }, freshness) : endMax;
    // Unchanged rows are read whole, since the purpose of rereading them is to detect damage.
    const headsOnly =
      queued.visit === undefined && !scan.readsFullRows && !forest.hasUnmarked({ first, end });
    // Clear the marks before reading, so that a concurrent write sets them again.
    forest.unmark({ first, end });
    queued.slot = end;
    const beganAt = this.now();
    this.#run = { queued, first, end, beganAt, slot: first, from: slotStart(first), headsOnly };
    this.#forest.begin(first, beganAt, !headsOnly);
    return this.#run;
  }

  /**
   * Advances `queued.range` to the scan's next slot to scan and returns that slot, or undefined if there is none.
   */
  #nextSlot(queued: QueuedScan, freshness: Freshness): number | undefined {
    for (; queued.range < queued.slots.length; queued.range++) {
      const { first, end } = queued.slots[queued.range]!;
      const from = Math.max(first, queued.slot);
      const slot =
        queued.leaves === undefined ? this.#forest.nextStale({ first: from, end }, freshness) : from;
      if (slot < end) return slot;
    }
    return undefined;
  }

  #readPage(run: Run, budget: Budget): void {
    this.#reading = true;
    const requestedAt = this.now();
    const { from, end, headsOnly } = run;
    const query = { from, to: slotStart(end), limit: pageEntries, bytesMax: PAGE_BYTES, headsOnly };
    this.#storage.range(query, (error, entries) => {
      this.#reading = false;
      const began = this.now();
      let failure = error;
      if (failure === undefined) {
        this.#hashPage(run, entries, isPageFull(query, entries));
        budget.spend(this.now() - requestedAt + entries.length * rowCostMs, entries.length);
        if (this.#run === run && began >= run.queued.scan.until) failure = scanTimeoutError();
      }
      if (failure !== undefined) this.#abortRun(run, failure);
      this.#pump();
    });
  }

  #abortRun(run: Run, error: CodedError): void {
    if (this.#run === run) {
      this.#forest.abandon();
      this.#forest.markRange(run.slot, run.end);
      this.#run = undefined;
    }
    this.#finish(run.queued, error);
  }

  #hashPage(run: Run, entries: readonly StorageEntry[], isFull: boolean): void {
    this.rowsRead += entries.length;
    for (const { key, value } of entries) {
      this.#advanceTo(run, rowKeySlot(key));
      this.#hashRow(run, key, value);
    }
    if (isFull) {
      run.from = `${entries.at(-1)!.key}\x00`;
      this.#runSlotsMax = runSlotsMin;
      return;
    }
    const wasLongest = run.end - run.first === this.#runSlotsMax && run.from === slotStart(run.first);
    if (wasLongest && entries.length < pageEntries / 4) {
      this.#runSlotsMax = Math.min(2 * this.#runSlotsMax, SLOT_COUNT);
    }
    this.#advanceTo(run, run.end);
    this.#run = undefined;
  }

  /** Completes the leaves of all slots before `slot`. */
  #advanceTo(run: Run, slot: number): void {
    if (run.slot >= slot) return;
    this.#forest.end();
    this.#forest.empty({ first: run.slot + 1, end: slot }, run.beganAt, !run.headsOnly);
    run.slot = slot;
    if (slot < run.end) this.#forest.begin(slot, run.beganAt, !run.headsOnly);
  }

  #hashRow(run: Run, rowKey: RowKey, value: Uint8Array): void {
    const hash = this.#hash;
    hash.key(rowKey);
    let row: Row | undefined = value;
    const isChecked = this.#storage.durable && !run.headsOnly;
    if (value.length < ROW_HEADER_BYTES || (isChecked && !isRowIntact(rowKey, value))) {
      hash.damaged(this.#seed);
      row = undefined;
      if (this.#damaged.size < damagedMax) this.#damaged.add(rowKey);
    } else {
      if (this.#context.replica.isGone(rowKey, value)) return;
      hash.timestamp(value, timestampOffset);
    }
    const { bucket } = hash;
    this.#forest.add(bucket, hash.a, hash.b);
    const { queued } = run;
    const leaf = run.slot * BUCKETS_PER_SLOT + bucket;
    if (queued.visit !== undefined && queued.leaves!.has(leaf)) queued.visit(leaf, hash, rowKey, row);
  }

  page(partition: number, after: RowKey, bytesMax: number, urgent: boolean, done: PageDone): void {
    this.#copier.page(partition, after, bytesMax, urgent, done);
  }

  #finish(queued: QueuedScan, error: CodedError | undefined): void {
    const at = this.#queue.indexOf(queued);
    if (at < 0) return;
    this.#queue.splice(at, 1);
    queued.done(error);
  }

  rowOf(rowKey: RowKey): Row | undefined {
    const row = peekStored(this.#storage, rowKey);
    return row !== undefined && caughtOr(() => this.#copier.isTransferable(rowKey, row), false)
      ? row
      : undefined;
  }

  merge(peer: NodeId, rowKey: RowKey, row: Row, source: 'sync' | 'request', done: StepDone): void {
    const context = this.#context;
    const timestamp = rowTimestamp(row);
    if (isTooFarAhead(context, timestamp)) {
      context.counters.rowsRefusedClock++;
      done(new CodedError('clock-offset', 'fail', 'the timestamp of a row is too far ahead of our clock'));
      return;
    }
    // Unlike `observeRow`, this does not advance the peer records of the members that wrote the row's siblings. The
    // peer may send a row before it is durable there, and a record ahead of its disk would look like data loss after a
    // crash.
    observeTimestamp(context, timestamp);
    const partition = this.#table.partitionOfSlot(rowKeySlot(rowKey));
    const from = this.#receivedFrom.getOrInsertComputed(peer, () => new Uint32Array(this.partitionCount));
    this.#received[partition] = this.#received[partition]! + 1;
    from[partition] = from[partition]! + 1;
    const began = this.now();
    // A key that is stored here was not deleted below the horizon, so a newer version is accepted from any
    // source.
    const trusted = source === 'sync' || this.rowOf(rowKey) !== undefined;
    context.replica.merge(rowKey, row, { stored: done }, trusted ? 'sync' : 'request');
    this.throttle.routine.spend(this.now() - began);
  }

  drop(entries: readonly { key: RowKey; timestamp: Timestamp }[]): number {
    return this.#context.replica.cleaner.dropRows(entries, undefined);
  }

  raiseHorizon(partition: number, time: number, done: StepDone): void {
    // Reject a horizon in the future, which would make every write a straggler.
    if (time > timestampNow(this.#context)) {
      done(new CodedError('clock-offset', 'none', 'the tombstone horizon of a peer is in the future'));
      return;
    }
    this.#context.replica.raiseHorizon(partition, time, { stored: done }, timestampNow(this.#context));
  }

  raiseFence(partition: number, time: number): boolean {
    const { replica } = this.#context;
    if (time <= replica.horizons.fenceOf(partition) || time > timestampNow(this.#context)) return false;
    replica.raiseFence(partition, time, { stored: () => undefined });
    return true;
  }

  token(partition: number, peer: NodeId): number {
    // Rows that read repair wrote behind the fence may have come from any node.
    const { replica, identity } = this.#context;
    const readRepairs = replica.horizons.readRepairsBehindFence(partition);
    const fromOthers = this.#received[partition]! - (this.#receivedFrom.get(peer)?.[partition] ?? 0);
    return (fromOthers + readRepairs + identity.generation) >>> 0;
  }
}

function scanTimeoutError(): CodedError {
  return new CodedError('deadline-exceeded', 'none', 'the rows could not be read in time');
}
