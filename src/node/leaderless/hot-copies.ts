/**
 * Copies of frequently read keys at a node that is not their replica. See "Hot keys" in docs/internals/requests.md.
 *
 * The replicas invalidate a copy when they store a change. Since a fault can lose that message, a copy also expires.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { Policy } from '../../policy/policy.ts';
import { slotOf } from '../../ring/slots.ts';
import { rowKeyOf } from '../../rows/key.ts';
import type { Row } from '../../rows/row.ts';
import { writeWatch } from '../../wire/tracking-messages.ts';
import type { ReadDone } from '../api/api.ts';
import type { LeaderlessLane } from './dependencies.ts';

/** A copy is served for this long after its read was sent, and refreshed earlier. Milliseconds. */
export const COPY_AGE_MAX_MS = 50;
const refreshMs = 25;
/** The least time between two reads of a key that keeps changing. */
const refreshMinMs = 5;
/** Reads are counted in windows of this length, in milliseconds. */
const windowMs = 200;
/** A key gets a copy at this many reads in one window, and loses it below a quarter of that. */
const hotReadsMin = 100;
/** Later keys of a window are not counted. A hot key is almost certainly among the first. */
const countedKeysMax = 512;
const copiesMax = 64;
const rowBytesMax = 64 * 1024;

interface Copy {
  /** The stored row, live or not. */
  row: Row | undefined;
  /** When the read that returned `row` was sent, and when the next may be. Monotonic milliseconds. */
  readAt: number;
  refreshAt: number;
  /** False until a read has returned a row that may be kept, and after one has not. */
  isUsable: boolean;
  /** The number of reads in the current window. */
  reads: number;
  /** The number of invalidations. */
  changes: number;
}

/** Reads the stored row at a replica. */
export type ReadAtReplica = (key: ByteString, policy: Policy, done: ReadDone) => void;

export class HotCopies {
  /** Returns true while copies must not be served. */
  isSuspended: () => boolean = () => false;
  readonly #lane: LeaderlessLane;
  readonly #read: ReadAtReplica;
  readonly #copies: Map<ByteString, Copy> = new Map();
  #counts: Map<ByteString, number> = new Map();
  #windowEnd = 0;

  constructor(lane: LeaderlessLane, read: ReadAtReplica) {
    this.#lane = lane;
    this.#read = read;
  }

  /** The keys that have a copy. */
  get keys(): readonly ByteString[] {
    return [...this.#copies].filter(([, { isUsable }]) => isUsable).map(([key]) => key);
  }

  /** Returns true if a read under this policy may miss an acknowledged write anyway. */
  #isEventual({ r, w, strict }: Policy): boolean {
    return r === 1 && !strict && r + w <= this.#lane.n;
  }

  /** Call it for each read that this node forwards. */
  count(key: ByteString, policy: Policy): void {
    if (!this.#isEventual(policy)) return;
    const copy = this.#copies.get(key);
    const reads = (this.#counts.get(key) ?? 0) + 1;
    if (copy !== undefined) copy.reads++;
    else if (reads >= hotReadsMin && this.#copies.size < copiesMax)
      this.#copies.set(key, {
        row: undefined,
        readAt: -Infinity,
        refreshAt: 0,
        isUsable: false,
        reads,
        changes: 0,
      });
    else if (reads > 1 || this.#counts.size < countedKeysMax) this.#counts.set(key, reads);
  }

  /** Returns the key's stored row, null if it has none, or undefined if the read must be forwarded. */
  find(key: ByteString, policy: Policy): Row | null | undefined {
    const copy = this.#copies.size === 0 ? undefined : this.#copies.get(key);
    if (copy === undefined || !this.#isEventual(policy) || this.isSuspended()) return undefined;
    const { now, counters, replica } = this.#lane.node;
    const at = now();
    if (at >= copy.refreshAt) this.#refresh(key, policy, copy, at);
    if (at - copy.readAt > COPY_AGE_MAX_MS) return undefined;
    copy.reads++;
    counters.readsFromCopies++;
    const { row } = copy;
    return row === undefined || (replica.flushes.changes > 0 && replica.isFlushed(rowKeyOf(key), row))
      ? null
      : row;
  }

  #refresh(key: ByteString, policy: Policy, copy: Copy, sentAt: number): void {
    const { plans } = this.#lane;
    const { links } = this.#lane.node;
    const { changes } = copy;
    copy.refreshAt = Infinity;
    for (const id of plans.of(slotOf(key)).targets) {
      const link = links.get(id);
      const writer = link?.live === true ? links.writer(link) : undefined;
      if (writer !== undefined) writeWatch(writer, key);
    }
    this.#read(key, policy, (error, row) => {
      copy.isUsable = error === undefined && (row?.length ?? 0) <= rowBytesMax;
      const isCurrent = copy.changes === changes;
      copy.refreshAt = sentAt + (!copy.isUsable ? windowMs : isCurrent ? refreshMs : refreshMinMs);
      if (!isCurrent) return;
      copy.readAt = copy.isUsable ? sentAt : -Infinity;
      // Copy the row, because it is a view that would keep its frame in memory.
      copy.row = copy.isUsable && row !== undefined ? new Uint8Array(row) : undefined;
    });
  }

  /** Call it when a replica reports a change of the key, and when this node starts a write of it. */
  invalidate(key: ByteString): void {
    const copy = this.#copies.size === 0 ? undefined : this.#copies.get(key);
    if (copy === undefined) return;
    copy.changes++;
    if (copy.readAt > -Infinity && copy.refreshAt < Infinity) copy.refreshAt = copy.readAt + refreshMinMs;
    copy.readAt = -Infinity;
  }

  tick(now: number): void {
    if (now < this.#windowEnd) return;
    this.#windowEnd = now + windowMs;
    if (this.#counts.size > 0) this.#counts = new Map();
    for (const [key, copy] of this.#copies) {
      if (copy.reads < hotReadsMin / 4) this.#copies.delete(key);
      copy.reads = 0;
    }
  }
}
