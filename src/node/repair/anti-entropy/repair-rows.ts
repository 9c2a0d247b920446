/**
 * Implements `LocalRows` over the node's storage: scans rows in pages, keeps the Merkle leaves fresh, and
 * merges rows from peers.
 *
 * Urgent scans run before background scans. One page is read at a time, and the throttle is checked between
 * pages. A page covers a run of adjacent slots. If it ends inside a slot, that slot's hash is paused, and the next scan
 * that needs the slot resumes it. A deadline therefore loses no work, and other scans can pass a large slot.
 */

import { CodedError, caughtOr } from '../../../base/errors.ts';
import type { Freshness, MerkleForest, NodeHash, SlotRange } from '../../../merkle/merkle-forest.ts';
import { BUCKETS_PER_SLOT, SlotHash } from '../../../merkle/merkle-forest.ts';
import { RowHash } from '../../../merkle/row-hash.ts';
import {
  isPageFull,
  PAGE_BYTES,
  type RangeQuery,
  type Storage,
  type StorageEntry,
} from '../../../ports/storage.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { peekStored } from '../../../replica/stored-bytes.ts';
import { SLOT_COUNT } from '../../../ring/slots.ts';
import type { Table } from '../../../ring/table.ts';
import { type RowKey, rowKeySlot, slotStart } from '../../../rows/key.ts';
import { isRowIntact, ROW_HEADER_BYTES, type Row, rowTimestamp, type Timestamp } from '../../../rows/row.ts';
import type { KeyRange } from '../../../wire/repair-messages.ts';
import { isTooFarAhead, observeTimestamp, timestampNow } from '../../cluster/identity/timestamps.ts';
import type { Throttle } from '../../runtime/throttle.ts';
import { ALL_KEYS, ROWS_BYTES_MAX } from './codec.ts';
import type { RepairContext } from './dependencies.ts';
import type { CollectDone, LocalRows, PageDone, RowCallback, ScanOptions, StepDone } from './ports.ts';
import { RowCopier } from './row-copier.ts';
import { slotsOfNodes } from './tree.ts';

const pageEntries = 512;
/** Maximum full pages per key range, however few of their rows are visited. */
const rangePagesMax = 32;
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
  readonly scan: ScanOptions;
  /** Reads the next page, or finishes the scan. */
  readonly step: (queued: QueuedScan) => void;
  readonly done: StepDone;
}

/** The hash of a slot's rows before the key `from`. */
interface PausedHash {
  readonly sum: SlotHash;
  readonly from: RowKey;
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
  readonly #paused: Map<number, PausedHash> = new Map();
  #runSlotsMax = runSlotsMin;
  /** The scan whose page is being read. */
  #reading: QueuedScan | undefined = undefined;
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
    else {
      const pending = slots.toReversed();
      this.#add({ scan, done, step: (queued) => this.#hashNext(queued, pending) });
    }
  }

  collect(
    leaves: readonly number[],
    range: KeyRange | undefined,
    scan: ScanOptions,
    visit: RowCallback,
    done: CollectDone,
  ): void {
    const wanted = new Set(leaves);
    const pending = slotsOfNodes(leaves).reverse();
    let { from, to } = range ?? ALL_KEYS;
    let pagesLeft = range === undefined ? Number.POSITIVE_INFINITY : rangePagesMax;
    const visitRow = ({ key, value }: StorageEntry): boolean => {
      const state = this.#hashRow(key, value, true);
      const leaf = rowKeySlot(key) * BUCKETS_PER_SLOT + this.#hash.bucket;
      if (state === 'gone' || !wanted.has(leaf)) return true;
      return visit(leaf, this.#hash, key, state === 'intact' ? value : undefined);
    };
    const step = (queued: QueuedScan): void => {
      while (pending.length > 0 && slotStart(pending.at(-1)!.end) <= from) pending.pop();
      const slots = pending.at(-1);
      if (slots !== undefined && from < slotStart(slots.first)) from = slotStart(slots.first);
      if (slots === undefined || from >= to) {
        this.#finish(queued, undefined);
        return;
      }
      const end = [to, slotStart(slots.end)].sort()[0]!;
      this.#readPage(queued, { from, to: end }, (entries, rest) => {
        to = entries.find((entry) => pagesLeft === 0 || !visitRow(entry))?.key ?? to;
        from = rest ?? end;
        if (rest !== undefined) pagesLeft--;
      });
    };
    this.#add({ scan, step, done: (error) => done(error, to) });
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
      if (this.#reading !== queued) this.#finish(queued, scanTimeoutError());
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
    while (this.#reading === undefined && this.#step());
    this.#pumping = false;
    this.throttle.release();
  }

  #step(): boolean {
    const urgent = this.#queue.some(({ scan }) => scan.urgent);
    const queued = this.#queue.find(({ scan }) => scan.urgent === urgent);
    if (queued === undefined || !this.throttle.time(urgent).isOpen) return false;
    queued.step(queued);
    return true;
  }

  /** @param read receives the page, and the key at which the range continues if the page is full */
  #readPage(
    queued: QueuedScan,
    range: Pick<RangeQuery, 'from' | 'to' | 'headsOnly'>,
    read: (entries: readonly StorageEntry[], rest: RowKey | undefined) => void,
  ): void {
    const requestedAt = this.now();
    if (requestedAt >= queued.scan.until) {
      this.#finish(queued, scanTimeoutError());
      return;
    }
    this.#reading = queued;
    const query = { ...range, limit: pageEntries, bytesMax: PAGE_BYTES };
    this.#storage.range(query, (error, entries) => {
      if (error !== undefined) this.#finish(queued, error);
      else {
        this.rowsRead += entries.length;
        read(entries, isPageFull(query, entries) ? `${entries.at(-1)!.key}\x00` : undefined);
        const ms = this.now() - requestedAt + entries.length * rowCostMs;
        this.throttle.time(queued.scan.urgent).spend(ms, entries.length);
      }
      this.#reading = undefined;
      this.#pump();
    });
  }

  /** Hashes a page from the first stale slot on. @param pending the slots left to check, in descending order */
  #hashNext(queued: QueuedScan, pending: SlotRange[]): void {
    const freshness = this.#freshness(queued.scan);
    for (let range = pending.pop(); range !== undefined; range = pending.pop()) {
      const first = this.#forest.nextStale(range, freshness);
      const { end } = range;
      if (first === end) continue;
      const endMax = Math.min(first + this.#runSlotsMax, end);
      const run = { first, end: this.#forest.nextFresh({ first, end: endMax }, freshness) };
      this.#hashPage(queued, run, (slot) => pending.push({ first: slot, end }));
      return;
    }
    this.#finish(queued, undefined);
  }

  /** @param proceed receives the first slot that may still be stale */
  #hashPage(queued: QueuedScan, { first, end }: SlotRange, proceed: (slot: number) => void): void {
    const forest = this.#forest;
    const { readsFullRows, since } = queued.scan;
    // A hash that this scan cannot use begins again. The new one also serves the scans that waited for the former.
    const paused = this.#paused.get(first)?.sum;
    if (paused !== undefined && (forest.isOutdated(paused, since) || (readsFullRows && !paused.isVerified)))
      this.#paused.delete(first);
    const resumed = this.#paused.get(first);
    for (const slot of this.#paused.keys()) if (slot > first) end = Math.min(end, slot);
    // Unchanged rows are read whole, since the purpose of rereading them is to detect damage.
    const needsFullRows = readsFullRows || forest.hasUnmarked({ first, end });
    const isVerified = needsFullRows || resumed?.sum.isVerified === true;
    if (isVerified !== needsFullRows) end = first + 1;
    forest.beginHashing({ first: resumed === undefined ? first : first + 1, end });
    const beganAt = this.now();
    const range = { from: resumed?.from ?? slotStart(first), to: slotStart(end), headsOnly: !isVerified };
    this.#readPage(queued, range, (entries, rest) => {
      this.#paused.delete(first);
      let sum = resumed?.sum ?? new SlotHash(first, beganAt, isVerified);
      const advanceTo = (slot: number): void => {
        forest.publish(sum);
        forest.empty({ first: sum.slot + 1, end: slot }, beganAt, isVerified);
        sum = new SlotHash(slot, beganAt, isVerified);
      };
      const hash = this.#hash;
      for (const { key, value } of entries) {
        if (rowKeySlot(key) > sum.slot) advanceTo(rowKeySlot(key));
        if (this.#hashRow(key, value, isVerified) !== 'gone') sum.add(hash.bucket, hash.a, hash.b);
      }
      if (rest === undefined) {
        advanceTo(end);
        if (end - first === this.#runSlotsMax && entries.length < pageEntries / 4)
          this.#runSlotsMax = Math.min(2 * this.#runSlotsMax, SLOT_COUNT);
      } else {
        this.#paused.set(sum.slot, { sum, from: rest });
        this.#runSlotsMax = runSlotsMin;
      }
      // A slot that fills whole pages may take minutes, so the other scans go first.
      if (sum.slot === first) this.#queue = [...this.#queue.filter((other) => other !== queued), queued];
      // A resumed hash may have begun too early for this scan, so its slot is checked again.
      proceed(resumed === undefined ? sum.slot : first);
    });
  }

  /** Hashes a row into `#hash`, unless it is flushed or collected. @param isWhole `value` is more than the row's head */
  #hashRow(rowKey: RowKey, value: Uint8Array, isWhole: boolean): 'intact' | 'damaged' | 'gone' {
    const hash = this.#hash;
    hash.key(rowKey);
    const isChecked = this.#storage.durable && isWhole;
    if (value.length < ROW_HEADER_BYTES || (isChecked && !isRowIntact(rowKey, value))) {
      hash.damaged(this.#seed);
      if (this.#damaged.size < damagedMax) this.#damaged.add(rowKey);
      return 'damaged';
    }
    if (this.#context.replica.isGone(rowKey, value)) return 'gone';
    hash.timestamp(value, timestampOffset);
    return 'intact';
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
