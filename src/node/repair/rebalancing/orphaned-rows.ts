/**
 * Removes orphaned rows: rows of partitions that this node replicates in neither table of the current epoch,
 * left behind by a topology change or a late message.
 *
 * The rows are first offered to every replica, which stores those it lacks. They are deleted only when all
 * replicas have confirmed that they hold them or newer versions. A row that arrives meanwhile restarts the
 * procedure. It runs only in a `steady` epoch that all members know, since until then the old replicas still
 * count for writes.
 *
 * 1. Probe the partition for any row. Foreign partitions are marked at startup, on a topology change, when
 *    storage reopens, and when one of their rows is stored (`orphan-marks.ts`).
 * 2. Offer the rows to each replica in turn with `RepairHandler.pushTo`, at background priority.
 * 3. Durably forget the partition's tombstone horizon. Otherwise anti-entropy would infer that the missing
 *    rows were deleted and collected (`docs/internals/tombstones.md`).
 * 4. Delete the rows that have not changed, without tombstones, in pages charged to the urgent time budget.
 */

import type { CodedError } from '../../../base/errors.ts';
import { PAGE_BYTES, type Storage, type StorageEntry } from '../../../ports/storage.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { damagedStored, peekStored } from '../../../replica/stored-bytes.ts';
import { type RowKey, rowKeySlot, slotStart } from '../../../rows/key.ts';
import { compareRowTimestamps, ROW_HEADER_BYTES } from '../../../rows/row.ts';
import { doAllKnowEpoch } from '../../cluster/topology/known-epoch.ts';
import type { OrphanMarks } from '../anti-entropy/orphan-marks.ts';
import type { RebalancingContext } from './dependencies.ts';

/**
 * Partitions cleaned up concurrently, and rows deleted per write batch. Clients are served between batches.
 */
const cleanupsMax = 4;
const pageEntries = 64;
/** Estimated cost of deleting a row in the engine's background threads, in milliseconds. */
const dropCostMs = 0.03;
/** Delay before a failed cleanup is retried, in milliseconds. */
const retryMs = 500;

/** The cleanup's interface to anti-entropy. */
export interface OrphanReceivers {
  /** See `RepairHandler.pushTo`. */
  pushTo(partition: number, owner: NodeId, done: (error: CodedError | undefined) => void): void;
}

/** The cleanup of one partition. It has been cancelled if it is no longer in `#inProgress`. */
interface Cleanup {
  readonly partition: number;
  /**
   * The partition's arrival count when the cleanup began. Confirmations are valid only while it is unchanged.
   */
  readonly arrivals: number;
  /** Replicas that have not confirmed yet. */
  readonly owners: NodeId[];
}

export class OrphanedRows {
  readonly #context: RebalancingContext;
  readonly #storage: Storage;
  readonly #marks: OrphanMarks;
  readonly #receivers: OrphanReceivers;
  readonly #inProgress: Map<number, Cleanup> = new Map();
  readonly #retryAt: Map<number, number> = new Map();
  /** Partitions in which rows were found. */
  readonly #found: Set<number> = new Set();
  /** Partitions that were foreign at startup and have not been probed yet. Most are empty. */
  readonly #unprobed: Set<number> = new Set();
  /** Partitions cleaned up since startup. */
  cleaned = 0;

  constructor(context: RebalancingContext, storage: Storage, marks: OrphanMarks, receivers: OrphanReceivers) {
    this.#context = context;
    this.#storage = storage;
    this.#marks = marks;
    this.#receivers = receivers;
    this.#updateOwnership();
    for (const partition of marks.marked) this.#unprobed.add(partition);
  }

  /**
   * Number of partitions that may hold orphaned rows. Those marked at startup count only once rows are found.
   */
  get count(): number {
    let count = 0;
    for (const partition of this.#marks.marked) if (!this.#unprobed.has(partition)) count++;
    return count;
  }

  get isQuiet(): boolean {
    return this.#inProgress.size === 0;
  }

  /** Cancels all cleanups, since their confirmations came from the previous replica sets. */
  topologyChanged(): void {
    this.#inProgress.clear();
    this.#retryAt.clear();
    this.#updateOwnership();
  }

  #updateOwnership(): void {
    const { topology, self } = this.#context;
    this.#marks.setOwnership((partition) => topology.isHolder(partition, self));
    for (const partitions of [this.#found, this.#unprobed]) {
      for (const partition of partitions)
        if (!this.#marks.marked.has(partition)) partitions.delete(partition);
    }
  }

  /** Starts cleanups. Call it every few milliseconds. */
  tick(now: number): void {
    if (this.#marks.marked.size === 0 || !this.#mayClean()) return;
    for (const partition of this.#marks.marked) {
      if (this.#inProgress.size >= cleanupsMax) return;
      if (this.#inProgress.has(partition) || now < (this.#retryAt.get(partition) ?? 0)) continue;
      this.#probe(partition);
    }
  }

  #mayClean(): boolean {
    const { topology, self, replica } = this.#context;
    if (topology.phase !== 'steady' || !topology.has(self) || replica.failure !== undefined) return false;
    return doAllKnowEpoch(this.#context);
  }

  #probe(partition: number): void {
    const { replica, topology } = this.#context;
    const owners = topology.read.preferenceListOfPartition(partition);
    const cleanup: Cleanup = { partition, arrivals: this.#marks.arrivals(partition), owners: [...owners] };
    this.#inProgress.set(partition, cleanup);
    // Wait for pending write batches, whose rows a range read would miss.
    replica.afterWrites(() =>
      this.#read(cleanup, slotStart(replica.horizons.slotsOf(partition).slotFirst), 1, (entries) => {
        this.#unprobed.delete(partition);
        if (entries.length === 0) this.#finish(cleanup);
        else {
          this.#found.add(partition);
          this.#offerToReplicas(cleanup);
        }
      }),
    );
  }

  /** Returns true if the cleanup may continue: it was not cancelled, and no row has arrived. */
  #isStillValid(cleanup: Cleanup): boolean {
    if (this.#inProgress.get(cleanup.partition) !== cleanup) return false;
    if (this.#marks.arrivals(cleanup.partition) === cleanup.arrivals) return true;
    this.#retryLater(cleanup, 0);
    return false;
  }

  #retryLater(cleanup: Cleanup, afterMs: number): void {
    if (this.#inProgress.get(cleanup.partition) !== cleanup) return;
    this.#inProgress.delete(cleanup.partition);
    this.#retryAt.set(cleanup.partition, this.#context.now() + afterMs);
  }

  #read(
    cleanup: Cleanup,
    from: RowKey,
    limit: number,
    then: (entries: readonly StorageEntry[]) => void,
  ): void {
    if (!this.#isStillValid(cleanup)) return;
    const { slotEnd } = this.#context.replica.horizons.slotsOf(cleanup.partition);
    this.#storage.range({ from, to: slotStart(slotEnd), limit, bytesMax: PAGE_BYTES }, (error, entries) => {
      if (error !== undefined) this.#retryLater(cleanup, retryMs);
      else if (this.#isStillValid(cleanup)) then(entries);
    });
  }

  #finish(cleanup: Cleanup): void {
    const { partition } = cleanup;
    this.#inProgress.delete(partition);
    this.#retryAt.delete(partition);
    this.#marks.clear(partition);
    if (this.#found.delete(partition)) this.cleaned++;
  }

  #offerToReplicas(cleanup: Cleanup): void {
    const owner = cleanup.owners[0];
    if (owner === undefined) {
      this.#forgetHorizon(cleanup);
      return;
    }
    this.#receivers.pushTo(cleanup.partition, owner, (error) => {
      if (error !== undefined) this.#retryLater(cleanup, retryMs);
      else if (this.#isStillValid(cleanup)) {
        cleanup.owners.shift();
        this.#offerToReplicas(cleanup);
      }
    });
  }

  #forgetHorizon(cleanup: Cleanup): void {
    const { replica } = this.#context;
    const { horizons } = replica;
    const { partition } = cleanup;
    const from = slotStart(horizons.slotsOf(partition).slotFirst);
    horizons.resetPartition(partition);
    replica.writeMetadata(horizons.metadataKey(partition), horizons.encode(partition), {
      stored: (error) => {
        if (error !== undefined) this.#retryLater(cleanup, retryMs);
        else this.#drop(cleanup, from);
      },
    });
  }

  #drop(cleanup: Cleanup, from: RowKey): void {
    this.#context.throttle.urgent.whenOpen(() => this.#dropFrom(cleanup, from));
  }

  #dropFrom(cleanup: Cleanup, from: RowKey): void {
    this.#read(cleanup, from, pageEntries, (entries) => {
      const last = entries.at(-1);
      if (last === undefined) {
        // Start over, to find any rows that were skipped.
        this.#retryLater(cleanup, 0);
        return;
      }
      const next = `${last.key}\x00`;
      this.#dropPage(entries, (error) => {
        if (error !== undefined) this.#retryLater(cleanup, retryMs);
        else this.#drop(cleanup, next);
      });
    });
  }

  /** Deletes the rows that have not changed since they were read. Calls `done` when that is durable. */
  #dropPage(entries: readonly StorageEntry[], done: (error: CodedError | undefined) => void): void {
    const { replica, now } = this.#context;
    const began = now();
    const dropped = entries.filter(
      ({ key, value }) => !replica.hasUnpersistedChange(key) && this.#isUnchanged(key, value),
    );
    for (const { key } of dropped) {
      replica.horizons.dropped(rowKeySlot(key));
      replica.writeMetadata(key, undefined, { stored: () => undefined });
    }
    this.#context.throttle.urgent.spend(now() - began + dropped.length * dropCostMs, entries.length);
    replica.afterWrites(done);
  }

  #isUnchanged(key: RowKey, value: Uint8Array): boolean {
    const current = peekStored(this.#storage, key) ?? damagedStored(this.#storage, key);
    if (current?.length !== value.length) return false;
    return current.length < ROW_HEADER_BYTES || compareRowTimestamps(current, value) === 0;
  }
}
