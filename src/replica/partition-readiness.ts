/**
 * Tracks the partitions for which this replica may serve reads.
 *
 * A node whose disk was lost or restored from an older copy has forgotten writes that it acknowledged. If it
 * answered "no such row" in a read quorum, such a write could vanish (amnesia). Each partition therefore has
 * a readiness level:
 * - 0 `none`: rows were lost and are not rebuilt yet. No reads are served.
 * - 1 `READY_LOOSE`: caught up with the replicas that are currently live, or on a new disk with no evidence of loss
 *   so far. Only non-linearizable reads are served.
 * - 2 `full`: caught up with every other replica. All reads are served.
 *
 * Writes are accepted at every level. Levels below `full` are persisted, so a rebuild resumes after a crash.
 * After every start the node is briefly *unverified*, until it has checked with its peers
 * (`disk-loss-detector.ts`).
 *
 * After the loss of a disk, a partition is also *in doubt* until the node knows that no majority of its replicas has lost theirs, or
 * an operator has accepted that (`src/node/logged/lost-majorities.ts`).
 */

import { type ByteString, readU48, writeU48 } from '../base/bytes.ts';
import { verifiedBody, withChecksum } from '../base/checksummed-record.ts';
import type { Storage } from '../ports/storage.ts';
import { slotOfCountPosition } from '../ring/databases.ts';
import { SLOT_COUNT } from '../ring/slots.ts';
import { META_PREFIX } from '../rows/key.ts';
import { readMetadata } from './stored-bytes.ts';

export const READY_NONE = 0;
export const READY_LOOSE = 1;
export const READY_FULL = 2;

/** Why partitions are not ready: the disk is new, or its data was lost. */
export type UnreadyReason = 'new' | 'lost';

export const readinessKey: ByteString = `${META_PREFIX}vouching`;

/** The record's header holds reason and time. The levels follow, four partitions per byte. */
const headerBytes = 7;

export class PartitionReadiness {
  readonly #levels: Uint8Array;
  readonly #shift: number;
  /** The number of partitions at each level. */
  readonly #counts: number[];
  #isUnverified = true;
  #isUnverifiedForLinearizable = true;
  /** True if every read may be served. The only check on the read fast path. */
  servesAllReads = false;
  /** Incremented whenever readiness changes. */
  changes = 0;
  /** Why and since when (wall-clock milliseconds) some partitions are below `full`. */
  reason: UnreadyReason | undefined = undefined;
  sinceWall = 0;
  /**
   * Identifies the loss of this node's disk, from its detection until the node has fetched everything that its peers hold. It stays
   * undefined if a power cut has taken only the last writes, and under the memory engine.
   */
  lossId: number | undefined = undefined;
  #inDoubt: ReadonlySet<number> = new Set();

  /** @param partitionCount a power of two, up to 16,384 */
  constructor(partitionCount: number) {
    this.#levels = new Uint8Array(partitionCount).fill(READY_FULL);
    this.#counts = [0, 0, partitionCount];
    this.#shift = Math.log2(SLOT_COUNT / partitionCount);
  }

  get partitionCount(): number {
    return this.#levels.length;
  }

  /**
   * Loads the levels from storage. Returns false if the record is damaged; the caller must then call
   * `markUnready`.
   */
  load(storage: Storage): boolean {
    const stored = readMetadata(storage, readinessKey);
    if (stored === undefined) return true;
    const record = verifiedBody(stored);
    if (record?.length !== headerBytes + Math.ceil(this.#levels.length / 4)) return false;
    this.reason = record[0] === 1 ? 'new' : 'lost';
    this.sinceWall = readU48(record, 1);
    for (let partition = 0; partition < this.#levels.length; partition++) {
      const level = (record[headerBytes + (partition >> 2)]! >> ((partition & 3) * 2)) & 3;
      this.#set(partition, Math.min(level, READY_FULL));
    }
    if (this.isFull) this.reason = undefined;
    this.#changed();
    return true;
  }

  /**
   * Returns the metadata record to store, or undefined if all partitions are `full` and it should be deleted.
   */
  encode(): Uint8Array | undefined {
    if (this.isFull) return undefined;
    const record = new Uint8Array(headerBytes + Math.ceil(this.#levels.length / 4));
    record[0] = this.reason === 'new' ? 1 : 2;
    writeU48(record, 1, this.sinceWall);
    for (let partition = 0; partition < this.#levels.length; partition++) {
      record[headerBytes + (partition >> 2)]! |= this.#levels[partition]! << ((partition & 3) * 2);
    }
    return withChecksum(record);
  }

  /**
   * Marks partitions as needing a rebuild.
   * @param partitions those that this node replicates together with other nodes
   */
  markUnready(reason: UnreadyReason, partitions: Iterable<number>, wall: number): void {
    this.reason = reason;
    this.sinceWall = wall;
    for (const partition of partitions) this.#set(partition, reason === 'new' ? READY_LOOSE : READY_NONE);
    if (this.isFull) this.reason = undefined;
    this.#changed();
  }

  /** Raises a partition's level. Returns false if it was already as high. */
  raise(partition: number, level: number): boolean {
    if (level <= this.#levels[partition]!) return false;
    this.#set(partition, level);
    if (this.isFull) this.reason = undefined;
    this.#changed();
    return true;
  }

  /** Ends the wait for the node's check with its peers. With `exceptLinearizable`, those reads still wait. */
  setVerified(exceptLinearizable: boolean): void {
    this.#isUnverified = false;
    this.#isUnverifiedForLinearizable = exceptLinearizable;
    this.#changed();
  }

  setInDoubt(partitions: ReadonlySet<number>): void {
    if (partitions.size === this.#inDoubt.size && partitions.isSubsetOf(this.#inDoubt)) return;
    this.#inDoubt = partitions;
    this.#changed();
  }

  get isAnyInDoubt(): boolean {
    return this.#inDoubt.size > 0;
  }

  #set(partition: number, level: number): void {
    this.#counts[this.#levels[partition]!]!--;
    this.#levels[partition] = level;
    this.#counts[level]!++;
  }

  #changed(): void {
    this.changes++;
    this.servesAllReads = this.isFull && !this.#isUnverifiedForLinearizable && !this.isAnyInDoubt;
  }

  /** True if every partition is at `full`. */
  get isFull(): boolean {
    return this.#counts[READY_FULL] === this.#levels.length;
  }

  /** Returns the number of partitions at a level. */
  count(level: number): number {
    return this.#counts[level]!;
  }

  level(partition: number): number {
    return this.#levels[partition]!;
  }

  /** Returns true if the disk check has found out whether this node has lost data of the partition. */
  isChecked(partition: number): boolean {
    return (
      !this.#isUnverifiedForLinearizable && (this.reason !== 'new' || this.#levels[partition] === READY_FULL)
    );
  }

  /**
   * Returns true if a peer may conclude from a comparison that it has all of this replica's acknowledged writes. It could otherwise
   * complete its own rebuild from an empty disk, before either has found out that both were lost.
   */
  mayBeCompared(partition: number): boolean {
    return this.isChecked(partition) && !this.#inDoubt.has(partition);
  }

  /** Returns true if this replica holds every write that it acknowledged for the partition. */
  isAuthoritativeFor(partition: number): boolean {
    return !this.#isUnverified && this.#levels[partition] === READY_FULL && !this.#inDoubt.has(partition);
  }

  /** Returns true if this replica may serve a read of the slot; `strict` means a linearizable read. */
  mayServeRead(slot: number, strict: boolean): boolean {
    if (this.servesAllReads) return true;
    if (strict ? this.#isUnverifiedForLinearizable : this.#isUnverified) return false;
    const partition = slot >> this.#shift;
    return strict ? this.isAuthoritativeFor(partition) : this.#levels[partition]! >= READY_LOOSE;
  }

  /** Returns true if this replica may list or count the slots in [`slotFrom`, `slotEnd`). */
  mayList(slotFrom: number, slotEnd: number): boolean {
    if (this.servesAllReads) return true;
    if (this.#isUnverified) return false;
    if (this.#counts[READY_NONE] === 0 && !this.isAnyInDoubt) return true;
    for (let partition = slotFrom >> this.#shift; partition <= (slotEnd - 1) >> this.#shift; partition++) {
      const level = this.#levels[partition]!;
      // A partition without other replicas has nothing to rebuild from, and so stays `full`.
      if (level === READY_NONE || (level === READY_FULL && this.#inDoubt.has(partition))) return false;
    }
    return true;
  }
}

/** Returns true if all slot ranges, given as (start, end) pairs, may be listed or counted. */
export function mayListAll(readiness: PartitionReadiness, ranges: readonly number[]): boolean {
  if (readiness.servesAllReads) return true;
  for (let i = 0; i + 1 < ranges.length; i += 2) {
    const from = ranges[i]!;
    const to = ranges[i + 1]!;
    if (from < Math.min(to, SLOT_COUNT) && !readiness.mayList(from, Math.min(to, SLOT_COUNT))) return false;
    for (let bucket = Math.max(from, SLOT_COUNT); bucket < to; bucket++) {
      const slot = slotOfCountPosition(bucket);
      if (!readiness.mayList(slot, slot + 1)) return false;
    }
  }
  return true;
}
