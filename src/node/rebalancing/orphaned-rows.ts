/**
 * Orphaned rows: they lie here although neither table in force says so, left over when owners changed, or brought by a
 * late message.
 *
 * Before the rows of a partition are dropped, each of its owners is shown all of them and takes what it lacks; only
 * when all have said that they hold them, or something later, are they dropped, some at a time. If a row is written
 * there meanwhile, all owners are asked again.
 *
 * 1. look: is there a row at all? Partitions not held here are marked at the start, when owners changed, when
 *    storage may show other rows than before, and when a row of theirs is stored (`orphan-marks.ts`).
 * 2. prove: `RepairHandler.give` to every owner, one after the other, patiently. It needs phase `steady`, and all
 *    members to know that epoch: until then the old owners still count for writes.
 * 3. forget the partition's tombstone horizon, durably. From now on rows are missing here that nobody deleted: a
 *    comparison must not take that for "deleted and collected" (`docs/internals/tombstones.md`).
 * 4. drop the rows, without tombstones, in pages, as the urgent budget of time allows; each row only if it is still
 *    as it was read.
 */

import type { CodedError } from '../../base/errors.ts';
import type { Storage, StorageEntry } from '../../ports/storage.ts';
import type { NodeId } from '../../ports/transport.ts';
import { damagedStored, peekStored } from '../../replica/stored-bytes.ts';
import { type RowKey, rowKeySlot, slotStart } from '../../rows/key.ts';
import { compareRowStamps, ROW_HEADER_BYTES } from '../../rows/row.ts';
import type { OrphanMarks } from '../repair/orphan-marks.ts';
import type { NodeContext } from '../shared/context.ts';
import { doAllKnowEpoch } from '../shared/known-epoch.ts';

/** Partitions looked after at a time, and rows dropped in one batch: clients are served between two of them. */
const underwayMax = 4;
const pageEntries = 64;
/** What it costs to drop a row beside the time we see: the engine's own threads. Milliseconds. */
const dropCostMs = 0.03;
/** What could not be done is tried again after so long, milliseconds. */
const retryMs = 500;

/** What orphaned rows need of their neighbours. */
export interface OrphanNeighbours {
  /** See `RepairHandler.give`. */
  give(partition: number, owner: NodeId, done: (error: CodedError | undefined) => void): void;
}

/** A partition being looked after; undefined in the book means that it was given up meanwhile. */
interface Work {
  readonly partition: number;
  /** What had arrived when it was begun: what was proved is proved of that. */
  readonly arrivals: number;
  /** Owners that were not shown everything yet. */
  readonly owners: NodeId[];
}

export class OrphanedRows {
  readonly #context: NodeContext;
  readonly #storage: Storage;
  readonly #marks: OrphanMarks;
  readonly #neighbours: OrphanNeighbours;
  readonly #underway: Map<number, Work> = new Map();
  readonly #retryAt: Map<number, number> = new Map();
  /** Partitions in which rows were found. */
  readonly #found: Set<number> = new Set();
  /** Partitions that were not held at the start, and were not looked at yet: mostly they are empty. */
  readonly #unseen: Set<number> = new Set();
  /** Partitions cleaned up and rows dropped since start. */
  cleaned = 0;
  rowsDropped = 0;

  constructor(context: NodeContext, storage: Storage, marks: OrphanMarks, neighbours: OrphanNeighbours) {
    this.#context = context;
    this.#storage = storage;
    this.#marks = marks;
    this.#neighbours = neighbours;
    this.#hold();
    for (const partition of marks.marked) this.#unseen.add(partition);
  }

  /** Partitions that hold rows of others, or may since owners changed; those of the start only once rows were found. */
  get count(): number {
    let count = 0;
    for (const partition of this.#marks.marked) if (!this.#unseen.has(partition)) count++;
    return count;
  }

  get isQuiet(): boolean {
    return this.#underway.size === 0;
  }

  /** Owners changed: what is under way is given up, what was proved was proved to others. */
  topologyChanged(): void {
    this.#underway.clear();
    this.#retryAt.clear();
    this.#hold();
  }

  #hold(): void {
    const { topology, self } = this.#context;
    this.#marks.hold((partition) => topology.isHolder(partition, self));
    for (const partitions of [this.#found, this.#unseen]) {
      for (const partition of partitions)
        if (!this.#marks.marked.has(partition)) partitions.delete(partition);
    }
  }

  /** Goes on. Call every few milliseconds. */
  tick(now: number): void {
    if (this.#marks.marked.size === 0 || !this.#mayWork()) return;
    for (const partition of this.#marks.marked) {
      if (this.#underway.size >= underwayMax) return;
      if (this.#underway.has(partition) || now < (this.#retryAt.get(partition) ?? 0)) continue;
      this.#look(partition);
    }
  }

  #mayWork(): boolean {
    const { topology, self, replica } = this.#context;
    if (topology.phase !== 'steady' || !topology.has(self) || replica.failure !== undefined) return false;
    return doAllKnowEpoch(this.#context);
  }

  #look(partition: number): void {
    const { replica, topology } = this.#context;
    const owners = topology.read.preferenceListOfPartition(partition);
    const work: Work = { partition, arrivals: this.#marks.arrivals(partition), owners: [...owners] };
    this.#underway.set(partition, work);
    // What is still in a write batch is in no storage.
    replica.notes.whenBatchesWritten({
      stored: () =>
        this.#read(work, slotStart(replica.horizons.slotsOf(partition).slotFirst), 1, (entries) => {
          this.#unseen.delete(partition);
          if (entries.length === 0) this.#clean(work);
          else {
            this.#found.add(partition);
            this.#prove(work);
          }
        }),
    });
  }

  /** Whether a step may go on: nothing arrived, and nobody gave it up. */
  #goesOn(work: Work): boolean {
    if (this.#underway.get(work.partition) !== work) return false;
    if (this.#marks.arrivals(work.partition) === work.arrivals) return true;
    this.#later(work, 0);
    return false;
  }

  #later(work: Work, afterMs: number): void {
    if (this.#underway.get(work.partition) !== work) return;
    this.#underway.delete(work.partition);
    this.#retryAt.set(work.partition, this.#context.now() + afterMs);
  }

  #read(work: Work, from: RowKey, limit: number, then: (entries: readonly StorageEntry[]) => void): void {
    if (!this.#goesOn(work)) return;
    const { slotEnd } = this.#context.replica.horizons.slotsOf(work.partition);
    this.#storage.range({ from, to: slotStart(slotEnd), limit }, (error, entries) => {
      if (error !== undefined) this.#later(work, retryMs);
      else if (this.#goesOn(work)) then(entries);
    });
  }

  #clean(work: Work): void {
    const { partition } = work;
    this.#underway.delete(partition);
    this.#retryAt.delete(partition);
    this.#marks.clear(partition);
    if (this.#found.delete(partition)) this.cleaned++;
  }

  #prove(work: Work): void {
    const owner = work.owners[0];
    if (owner === undefined) {
      this.#forgetHorizon(work);
      return;
    }
    this.#neighbours.give(work.partition, owner, (error) => {
      if (error !== undefined) this.#later(work, retryMs);
      else if (this.#goesOn(work)) {
        work.owners.shift();
        this.#prove(work);
      }
    });
  }

  #forgetHorizon(work: Work): void {
    const { replica } = this.#context;
    const { horizons } = replica;
    const { partition } = work;
    const from = slotStart(horizons.slotsOf(partition).slotFirst);
    horizons.forgetOf(partition);
    replica.note(horizons.noteKey(partition), horizons.noteOf(partition), {
      stored: (error) => {
        if (error !== undefined) this.#later(work, retryMs);
        else this.#drop(work, from);
      },
    });
  }

  #drop(work: Work, from: RowKey): void {
    this.#context.throttle.urgent.whenOpen(() => this.#dropFrom(work, from));
  }

  #dropFrom(work: Work, from: RowKey): void {
    this.#read(work, from, pageEntries, (entries) => {
      const last = entries.at(-1);
      if (last === undefined) {
        // Whatever was passed over is met from the start.
        this.#later(work, 0);
        return;
      }
      const next = `${last.key}\x00`;
      this.#dropPage(entries, (error) => {
        if (error !== undefined) this.#later(work, retryMs);
        else this.#drop(work, next);
      });
    });
  }

  /** Deletes rows that are still as they were read; `done` when that is durable. */
  #dropPage(entries: readonly StorageEntry[], done: (error: CodedError | undefined) => void): void {
    const { replica, now } = this.#context;
    const began = now();
    const dropped = entries.filter(({ key, value }) => !replica.isPending(key) && this.#isAsRead(key, value));
    this.rowsDropped += dropped.length;
    for (const { key } of dropped) {
      replica.horizons.dropped(rowKeySlot(key));
      replica.note(key, undefined, { stored: () => undefined });
    }
    this.#context.throttle.urgent.spend(now() - began + dropped.length * dropCostMs);
    replica.notes.whenBatchesWritten({ stored: done });
  }

  #isAsRead(key: RowKey, value: Uint8Array): boolean {
    const held = peekStored(this.#storage, key) ?? damagedStored(this.#storage, key);
    if (held?.length !== value.length) return false;
    return held.length < ROW_HEADER_BYTES || compareRowStamps(held, value) === 0;
  }
}
