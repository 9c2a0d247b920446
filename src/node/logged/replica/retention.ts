/**
 * Decides when a replica drops entries from its disk. It keeps those that some member may lack, so that the member can catch
 * up from the log instead of comparing all rows. That is only an optimization: a majority has the rows of every stable entry.
 */

import type { Position } from '../../../log/messages.ts';
import type { ReplicatedLog } from '../../../log/replicated-log.ts';
import type { Environment } from '../environment.ts';
import type { GroupEntry } from './entry.ts';

/**
 * Under the durability `interval`, how long a replica keeps an entry that all members have applied, in milliseconds. A member that
 * loses power before its fsync can then catch up from the log. With a longer `storage.syncIntervalMs`, it may have to compare rows.
 */
const syncMs = 2500;
/**
 * The limits on the entries that are kept for an absent member. A member that has missed more gets a checkpoint, and must compare its
 * rows. The limits in bytes apply to all groups of the node together: `diskBytesMax` under a durable engine, and the share of
 * `limits.memoryBudgetBytes` under the memory engine.
 */
const absenceMsMax = 300_000;
const diskBytesMax = 512 * 1024 * 1024;
const memoryShareMax = 1 / 64;
/** How many old entries a tick may drop beyond the rate of new ones. Each is a deletion, and too many would stall the node. */
const droppedEntriesMaxDefault = 4096;

/** The entries that left memory between two ticks. */
interface Segment {
  readonly end: Position;
  /** The number of entries in the segment, not counting those that were already evicted when the process started. */
  readonly gained: number;
  readonly bytes: number;
  readonly at: number;
  /** The time at which all members were first known to have applied the segment, or infinity until then. */
  commonAt: number;
}

export class Retention {
  readonly #environment: Environment;
  #segments: Segment[] = [];
  /** The bytes of the entries that were stored since the last segment was added. */
  newBytes = 0;
  /** The index of the last evicted entry at the previous tick. */
  #evicted: number = Number.POSITIVE_INFINITY;
  /** The time at which the oldest segment was added that has been dropped although some member still lacks it. */
  #missedAt: number = Number.POSITIVE_INFINITY;

  constructor(environment: Environment) {
    this.#environment = environment;
  }

  /**
   * Returns the position up to which entries should be dropped now, if any. A tick adds one segment, and may drop more
   * entries than the largest has, so retention keeps up with any rate of entries.
   */
  tick(now: number, { entries, common }: ReplicatedLog<GroupEntry>, hasPeers: boolean): Position | undefined {
    const { base, evicted } = entries;
    const environment = this.#environment;
    const { storage, context } = environment;
    if (evicted.index > (this.#segments.at(-1)?.end ?? base).index) {
      this.#segments.push({
        end: evicted,
        gained: Math.max(0, evicted.index - Math.max(this.#evicted, base.index)),
        bytes: this.newBytes,
        at: now,
        commonAt: Number.POSITIVE_INFINITY,
      });
      environment.retainedBytes += this.newBytes;
      this.newBytes = 0;
    }
    this.#evicted = evicted.index;
    storage.expectDeletions?.(environment.retainedBytes);
    const { logBytesMax, memoryBudgetBytes, droppedEntriesMax = droppedEntriesMaxDefault } = context.limits;
    const bytesMax = logBytesMax ?? (storage.durable ? diskBytesMax : memoryBudgetBytes * memoryShareMax);
    const keepMs = storage.durable && hasPeers && !context.replica.waitsForDisk ? syncMs : 0;
    let gainedMax = 0;
    for (const segment of this.#segments) {
      if (segment.end.index <= common) segment.commonAt = Math.min(segment.commonAt, now);
      gainedMax = Math.max(gainedMax, segment.gained);
    }
    if (base.index <= common) this.#missedAt = Number.POSITIVE_INFINITY;
    let end: Position | undefined;
    for (let first = this.#segments[0]; first !== undefined; first = this.#segments[0]) {
      const isNeeded = first.end.index > common || now - first.commonAt < keepMs;
      if (isNeeded && now - first.at < absenceMsMax && environment.retainedBytes <= bytesMax) break;
      const index = base.index + gainedMax + droppedEntriesMax;
      const ballot = index < first.end.index ? entries.ballotAt(index) : undefined;
      if (ballot !== undefined) return { index, ballot };
      environment.retainedBytes -= first.bytes;
      end = first.end;
      if (end.index > common) this.#missedAt = Math.min(this.#missedAt, first.at);
      this.#segments.shift();
    }
    return end;
  }

  /**
   * Returns the time since which a member with the entries up to `match` has lacked a stable entry, or infinity if it lacks none.
   */
  missingSince(match: number, base: Position): number {
    const first = this.#segments.find(({ end }) => end.index > match)?.at ?? Number.POSITIVE_INFINITY;
    return match < base.index ? Math.min(first, this.#missedAt) : first;
  }

  /** Call it when the log is discarded. */
  clear(): void {
    for (const { bytes } of this.#segments) this.#environment.retainedBytes -= bytes;
    this.#segments = [];
    this.#environment.storage.expectDeletions?.(this.#environment.retainedBytes);
  }
}
