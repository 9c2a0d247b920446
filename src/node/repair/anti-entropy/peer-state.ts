/**
 * Anti-entropy state for one peer: which shared partitions are in sync, and which to compare next.
 *
 * Shared partitions are compared in rounds, initiated by the replica that comes first in the partition's
 * preference list. A round is split into ranges of partitions, spread evenly over the interval. A partition
 * that differed is compared again soon, as are all partitions when the peer returns from an outage.
 *
 * The class is deterministic: time is passed in as monotonic milliseconds.
 */

import { murmur3 } from '../../../base/murmur3.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { Table } from '../../../ring/table.ts';
import type { PartitionOutcome } from './outcome.ts';

const stateUnknown = 0;
const stateEqual = 1;
const stateDiffering = 2;

/**
 * Maximum partitions per range. Large ranges amortize the messages; the range shrinks if it cannot be hashed
 * in time.
 */
const rangeMax = 256;
/**
 * A smaller limit for unscheduled comparisons: after an outage much may differ, and other replicas compare
 * with the peer too.
 */
const soonMax = 64;
/** Bursts of repeatedly differing partitions that are compared per `recheckMs`. */
const laterBursts = 8;
/** After the peer rejects rows, the next deferred comparison waits this many times `recheckMs`. */
const rejectedFactor = 6;
/** The peer has this many times `recheckMs` to recheck a difference that it found. */
const peerRecheckFactor = 3;

export interface PairCounts {
  readonly equal: number;
  readonly differing: number;
  readonly unknown: number;
}

export class PeerRepairState {
  readonly peer: NodeId;
  /** Partitions that both nodes replicate. */
  shared: readonly number[] = [];
  /** The shared partitions whose rounds this node initiates. */
  initiated: readonly number[] = [];
  readonly #isShared: Uint8Array;
  readonly #self: NodeId;
  readonly #intervalMs: number;
  readonly #states: Uint8Array;
  /** Start time of the last comparison that left no differences; -Infinity for never. */
  readonly #completedAt: Float64Array;
  /** By partition, the timestamp time of the oldest row that the peer lacked and has not received. */
  readonly #lacking: Map<number, number> = new Map();
  /** The current round: the index of its next partition, its start time, and whether all ranges succeeded. */
  #at = 0;
  #roundAt: number;
  #roundSucceeded = true;
  #isRangeInFlight = false;
  /** The range in flight belongs to an abandoned round. */
  #isRangeStale = false;
  #rangeLength: number = rangeMax;
  /** Partitions to compare soon, and the earliest time. */
  #soon: Set<number> = new Set();
  #soonAt = 0;
  /**
   * Partitions that received hints, which the peer may lack too. They are compared once hints stop arriving.
   */
  readonly #hinted: Set<number> = new Set();
  #hintedAt = 0;
  /** Partitions already rechecked in this round. Further rechecks are deferred to idle time. */
  readonly #rechecked: Set<number> = new Set();
  /**
   * Partitions that differed again without being caught up, and the time of their next low-priority
   * comparison.
   */
  readonly #later: Set<number> = new Set();
  #laterAt = 0;
  /**
   * Partitions that differed in a comparison that the peer initiated, oldest first, with the time at which this
   * node stops waiting for the peer's recheck. None comes if the peer restarted or had abandoned the request.
   */
  readonly #awaitingPeer: Map<number, number> = new Map();
  /** Start time and duration of the last completed round. */
  roundBeganAt: number = Number.NEGATIVE_INFINITY;
  roundTookMs = 0;
  rounds = 0;

  constructor(self: NodeId, peer: NodeId, table: Table, intervalMs: number, firstAt: number) {
    this.peer = peer;
    this.#self = self;
    this.#intervalMs = intervalMs;
    this.#roundAt = firstAt;
    this.#isShared = new Uint8Array(table.partitionCount);
    this.#states = new Uint8Array(table.partitionCount);
    this.#completedAt = new Float64Array(table.partitionCount).fill(Number.NEGATIVE_INFINITY);
    this.#list(table);
  }

  #list(table: Table): void {
    const shared: number[] = [];
    const initiated: number[] = [];
    this.#isShared.fill(0);
    for (let partition = 0; partition < table.partitionCount; partition++) {
      const list = table.preferenceListOfPartition(partition);
      const own = list.indexOf(this.#self);
      const theirs = list.indexOf(this.peer);
      if (own < 0 || theirs < 0) continue;
      this.#isShared[partition] = 1;
      shared.push(partition);
      if (own < theirs) initiated.push(partition);
    }
    this.shared = shared;
    this.initiated = initiated;
  }

  /**
   * Switches to a new partition table. Partitions that this node newly initiates are compared soon.
   * @param isPair whether both nodes replicate a partition in either table of the epoch; state is kept for
   *   those
   */
  setTable(table: Table, isPair: (partition: number) => boolean, now: number): void {
    const initiatedBefore = this.initiated;
    this.#list(table);
    for (let partition = 0; partition < table.partitionCount; partition++) {
      if (this.#isShared[partition] === 0) {
        for (const waiting of [this.#soon, this.#hinted, this.#rechecked, this.#later, this.#awaitingPeer])
          waiting.delete(partition);
      }
      if (isPair(partition)) continue;
      this.#states[partition] = stateUnknown;
      this.#completedAt[partition] = Number.NEGATIVE_INFINITY;
      this.#lacking.delete(partition);
    }
    const known = new Set(initiatedBefore);
    const added = this.initiated.filter((partition) => !known.has(partition));
    if (added.length === 0 && this.initiated.length === initiatedBefore.length) return;
    // A round in progress restarts; one that is not yet due keeps its time.
    if (this.#at > 0) this.#roundAt = now;
    this.#at = 0;
    this.#isRangeStale = this.#isRangeInFlight;
    if (added.length > 0 && this.#soon.size === 0) this.#soonAt = now + this.recheckMs;
    for (const partition of added) this.#soon.add(partition);
  }

  /** Returns the round's next range if it is due. `rangeDone` must follow. */
  takeRange(now: number): readonly number[] {
    const { initiated } = this;
    if (this.#isRangeInFlight || initiated.length === 0) return [];
    const dueAt = this.#roundAt + (this.#intervalMs * this.#at) / initiated.length;
    if (now < dueAt) return [];
    if (this.#at === 0) {
      this.#roundAt = now;
      this.#roundSucceeded = true;
      this.#rechecked.clear();
    }
    this.#isRangeInFlight = true;
    const range = initiated.slice(this.#at, this.#at + this.#rangeLength);
    this.#at += range.length;
    return range;
  }

  /** Shrinks the next range if the last one timed out, and otherwise grows it. */
  adjustRangeLength(tooLong: boolean): void {
    const length = tooLong ? this.#rangeLength / 4 : this.#rangeLength * 2;
    this.#rangeLength = Math.max(1, Math.min(rangeMax, Math.floor(length)));
  }

  /** Records that the range in flight has finished, successfully or not. */
  rangeDone(succeeded: boolean, now: number): void {
    this.#isRangeInFlight = false;
    if (this.#isRangeStale) {
      this.#isRangeStale = false;
      return;
    }
    this.#roundSucceeded &&= succeeded;
    if (this.#at < this.initiated.length) return;
    if (this.#roundSucceeded) {
      this.rounds++;
      this.roundBeganAt = this.#roundAt;
      this.roundTookMs = now - this.#roundAt;
    }
    this.#at = 0;
    this.#roundAt += this.#intervalMs;
  }

  /** Progress of the current round, 0 to 1. */
  get progress(): number {
    return this.initiated.length === 0 ? 0 : this.#at / this.initiated.length;
  }

  /**
   * Schedules all partitions that this node initiates for comparison from `at` on, after the peer has
   * returned.
   */
  compareAllSoon(at: number): void {
    // Each node starts at a different partition, so that they do not all send the same rows.
    const rotation = murmur3(this.#self) % Math.max(1, this.initiated.length);
    this.#soon = new Set([
      ...this.initiated.slice(rotation),
      ...this.initiated.slice(0, rotation),
      ...this.#soon,
    ]);
    this.#soonAt = at;
    this.#rechecked.clear();
  }

  /**
   * Returns the partitions that are due for a comparison outside the round.
   * @param from returns the partition at which to begin; by default, the one that has waited longest
   */
  takeSoon(now: number, from?: () => number): number[] {
    if (this.#hinted.size > 0 && now >= this.#hintedAt) {
      if (this.#soon.size === 0) this.#soonAt = now;
      for (const partition of this.#hinted) this.#soon.add(partition);
      this.#hinted.clear();
    }
    if (this.#soon.size === 0 || now < this.#soonAt) return [];
    const taken: number[] = [];
    for (const partition of from === undefined ? this.#soon : this.#soonFrom(from())) {
      if (taken.length === Math.min(soonMax, this.#rangeLength)) break;
      taken.push(partition);
      this.#soon.delete(partition);
    }
    return taken.sort((a, b) => a - b);
  }

  #soonFrom(first: number): number[] {
    const count = this.#states.length;
    return [...this.#soon].sort((a, b) => ((a + count - first) % count) - ((b + count - first) % count));
  }

  /**
   * Like `takeSoon`, for partitions that differed again on recheck, or that the peer failed to recheck. Other
   * replicas may have repaired them since.
   */
  takeLater(now: number): number[] {
    for (const [partition, until] of this.#awaitingPeer) {
      if (now < until) break;
      this.#awaitingPeer.delete(partition);
      this.#later.add(partition);
    }
    if (this.#later.size === 0 || now < this.#laterAt) return [];
    const taken: number[] = [];
    for (const partition of this.#later) {
      if (taken.length === Math.min(soonMax, this.#rangeLength)) break;
      taken.push(partition);
      this.#later.delete(partition);
    }
    // Let the round continue between bursts.
    this.#laterAt = Math.max(this.#laterAt, now + this.recheckMs / laterBursts);
    return taken.sort((a, b) => a - b);
  }

  /**
   * Records that a hint for the partition was delivered here, so the peer may lack the row whatever the last
   * comparison found. This node compares when the handoff ends, even if the peer initiates the rounds.
   */
  hintDelivered(partition: number, now: number): void {
    if (this.#isShared[partition] === 0) return;
    this.#states[partition] = stateUnknown;
    this.#hinted.add(partition);
    this.#hintedAt = now + this.recheckMs;
  }

  /** Records that the peer lacks a row of this timestamp time, and that no hint will bring it. */
  missed(partition: number, time: number, now: number): void {
    if (this.#isShared[partition] === 0) return;
    this.#states[partition] = stateUnknown;
    this.#lacking.set(partition, Math.min(time, this.#lacking.get(partition) ?? time));
    if (this.#soon.size === 0) this.#soonAt = now + this.recheckMs / 5;
    this.#soon.add(partition);
  }

  /** Delay before a differing partition is compared again, in milliseconds. */
  get recheckMs(): number {
    return Math.min(5000, Math.max(50, this.#intervalMs / 10));
  }

  #scheduleRecheck(partition: number, now: number): void {
    if (this.#rechecked.has(partition)) {
      if (this.#later.size === 0) this.#laterAt = now + this.recheckMs;
      this.#later.add(partition);
      return;
    }
    this.#rechecked.add(partition);
    if (this.#soon.size === 0) this.#soonAt = now + this.recheckMs;
    this.#soon.add(partition);
  }

  /** Records the result of a comparison that this node began at `beganAt`. */
  record(outcome: PartitionOutcome, failed: boolean, beganAt: number, now: number): void {
    const { partition } = outcome;
    this.#awaitingPeer.delete(partition);
    const isIncomplete = failed || outcome.unresolved > 0 || outcome.damaged > 0;
    if (outcome.oldestLackingTime < Number.POSITIVE_INFINITY && isIncomplete) {
      this.#lacking.set(partition, outcome.oldestLackingTime);
    } else if (!isIncomplete) this.#lacking.delete(partition);
    // A comparison that began before a hint arrived says nothing about that row.
    const isInSync = outcome.equal || outcome.isCaughtUp;
    if (isInSync && !this.#hinted.has(partition)) this.#states[partition] = stateEqual;
    else if (outcome.compared && !isInSync) this.#states[partition] = stateDiffering;
    if (!isIncomplete) this.#completedAt[partition] = beganAt;
    if (!isInSync && this.#isShared[partition] === 1) this.#scheduleRecheck(partition, now);
    // Back off if the peer rejected rows, as on a full disk.
    if (outcome.unresolved > 0 && outcome.rowsSent > 0) {
      this.#laterAt = Math.max(this.#laterAt, now + rejectedFactor * this.recheckMs);
    }
  }

  /** Records the result of a comparison that the peer initiated. */
  comparedByPeer(partition: number, equal: boolean, now: number): void {
    this.#states[partition] = equal ? stateEqual : stateDiffering;
    this.#awaitingPeer.delete(partition);
    if (!equal) {
      const until = now + peerRecheckFactor * this.recheckMs;
      if (this.#isShared[partition] === 1) this.#awaitingPeer.set(partition, until);
      return;
    }
    this.#lacking.delete(partition);
    this.#completedAt[partition] = now;
  }

  /** Returns the start time of the last comparison that left no differences; -Infinity for never. */
  completedAt(partition: number): number {
    return this.#completedAt[partition] ?? Number.NEGATIVE_INFINITY;
  }

  /** Like `completedAt`, if the partition has differed and waits for its recheck; otherwise Infinity. */
  repairedAt(partition: number): number {
    const at = this.completedAt(partition);
    const isRepaired = this.#states[partition] === stateDiffering && at > Number.NEGATIVE_INFINITY;
    return isRepaired ? at : Number.POSITIVE_INFINITY;
  }

  counts(): PairCounts {
    let equal = 0;
    let differing = 0;
    for (const partition of this.shared) {
      if (this.#states[partition] === stateEqual) equal++;
      else if (this.#states[partition] === stateDiffering) differing++;
    }
    return { equal, differing, unknown: this.shared.length - equal - differing };
  }

  /** Returns the timestamp time of the oldest row that the peer is known to lack; Infinity for none. */
  oldestLackingTime(): number {
    let oldest = Number.POSITIVE_INFINITY;
    for (const time of this.#lacking.values()) oldest = Math.min(oldest, time);
    return oldest;
  }
}
