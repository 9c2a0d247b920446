/**
 * Copies of frequently read keys at a node that is not their replica. See "Hot keys" in docs/internals/requests.md.
 *
 * A copy expires within milliseconds and is refreshed while it is read, so it needs no invalidation.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { Policy } from '../../coordinator/policy.ts';
import { rowKeyOf } from '../../rows/key.ts';
import type { Row } from '../../rows/row.ts';
import type { ReadDone } from '../api/api.ts';
import type { NodeContext } from '../shared/context.ts';

/** A copy is served for this long after its read was sent, and refreshed earlier. Milliseconds. */
export const COPY_AGE_MAX_MS = 50;
const refreshMs = 10;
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
  /** The number of reads in the current window. */
  reads: number;
  /** Counts this node's writes of the key. */
  writes: number;
}

/** Reads the stored row at a replica. */
export type ReadAtReplica = (key: ByteString, policy: Policy, done: ReadDone) => void;

export class HotCopies {
  /** Returns true while copies must not be served. */
  isSuspended: () => boolean = () => false;
  readonly #context: NodeContext;
  readonly #read: ReadAtReplica;
  readonly #copies: Map<ByteString, Copy> = new Map();
  #counts: Map<ByteString, number> = new Map();
  #windowEnd = 0;

  constructor(context: NodeContext, read: ReadAtReplica) {
    this.#context = context;
    this.#read = read;
  }

  /** The keys that have a copy. */
  get keys(): readonly ByteString[] {
    return [...this.#copies].filter(([, { readAt }]) => readAt > -Infinity).map(([key]) => key);
  }

  /** Returns true if a read under this policy may miss an acknowledged write anyway. */
  #isEventual({ r, w, strict }: Policy): boolean {
    return r === 1 && !strict && r + w <= this.#context.n;
  }

  /** Call it for each read that this node forwards. */
  count(key: ByteString, policy: Policy): void {
    if (!this.#isEventual(policy)) return;
    const copy = this.#copies.get(key);
    const reads = (this.#counts.get(key) ?? 0) + 1;
    if (copy !== undefined) copy.reads++;
    else if (reads >= hotReadsMin && this.#copies.size < copiesMax)
      this.#copies.set(key, { row: undefined, readAt: -Infinity, refreshAt: 0, reads, writes: 0 });
    else if (reads > 1 || this.#counts.size < countedKeysMax) this.#counts.set(key, reads);
  }

  /** Returns the key's stored row, null if it has none, or undefined if the read must be forwarded. */
  find(key: ByteString, policy: Policy): Row | null | undefined {
    const copy = this.#copies.size === 0 ? undefined : this.#copies.get(key);
    if (copy === undefined || !this.#isEventual(policy) || this.isSuspended()) return undefined;
    const { now, counters, replica } = this.#context;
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
    const { writes } = copy;
    copy.refreshAt = Infinity;
    this.#read(key, policy, (error, row) => {
      const isUsable = error === undefined && (row?.length ?? 0) <= rowBytesMax;
      copy.refreshAt = sentAt + (isUsable ? refreshMs : windowMs);
      if (copy.writes !== writes) return;
      copy.readAt = isUsable ? sentAt : -Infinity;
      // The row is a view of a frame.
      copy.row = isUsable && row !== undefined ? new Uint8Array(row) : undefined;
    });
  }

  /** Call it when this node starts a write of the key, so that the writer's next read goes to a replica. */
  written(key: ByteString): void {
    const copy = this.#copies.size === 0 ? undefined : this.#copies.get(key);
    if (copy === undefined) return;
    copy.writes++;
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
