/**
 * Decides whether a write fits the size limit. See "Admission" in docs/internals/eviction.md.
 *
 * The coordinator decides before it sends anything, for itself and for the replicas that have announced that they are
 * full. Replicas never refuse a row for the limit, so a refused write leaves nothing behind, and repair always works.
 */

import { CodedError } from '../../../base/errors.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { Plan } from '../../../quorum/plan.ts';
import type { DataSize } from '../../../replica/data-size.ts';
import { type FullReason, NO_SIZE_LIMIT, type SizeLimit } from '../../api/eviction.ts';
import type { NodeLimits } from '../../api/options.ts';

/** While eviction makes progress, and for a restore, the data may exceed the limit by this share, plus a fixed number of bytes. */
const overshootShare = 0.1;
const overshootBytes = 32 * 1024 * 1024;
const overdueShare = 0.01;
/** Tombstones may take half of the memory that the limit leaves, and at least this many bytes. */
const tombstoneBytesMinDefault = 32 * 1024 * 1024;

type MemoryLimits = Pick<NodeLimits, 'memoryBudgetBytes' | 'tombstoneBytesMin'>;

export interface FullPeer {
  readonly reason: FullReason;
  /** Its `Capacity.excessBytes`; infinite if its release does not report them. */
  readonly excessBytes: number;
}

export class Capacity {
  limit: SizeLimit = NO_SIZE_LIMIT;
  /** True if the policy evicts, and there is a limit. */
  evicts = false;
  /** True if a whole pass over the rows has found no key that may be evicted. */
  isExhausted = false;
  /**
   * True while this node receives writes that it missed. They include values that the other replicas have evicted or
   * deleted since, so its size says nothing about the room in the cluster.
   */
  isCatchingUp = false;
  /** The peers that have announced that they are full. */
  readonly fullPeers: Map<NodeId, FullPeer> = new Map();
  /** The writes that did not fit this node. */
  refusals = 0;
  readonly #self: NodeId;
  readonly #size: DataSize;
  readonly #limits: MemoryLimits;
  /**
   * The size on which the tolerated overshoot is based. It is normally the limit. After the limit was lowered or the node has
   * caught up, the data may be far above the limit, and all writes would be refused until eviction has finished. It is then
   * the least size since that event, so writes are admitted while the data shrinks.
   */
  #baseBytes = 0;

  constructor(self: NodeId, size: DataSize, limits: MemoryLimits) {
    this.#self = self;
    this.#size = size;
    this.#limits = limits;
  }

  use(limit: SizeLimit): void {
    const wasEvicting = this.evicts;
    const isChanged = limit.bytesMax !== this.limit.bytesMax;
    this.limit = limit;
    this.evicts = limit.bytesMax > 0 && limit.policy !== 'noeviction';
    this.isExhausted = false;
    this.#size.isEnabled = limit.bytesMax > 0;
    if (isChanged || !wasEvicting) this.#baseBytes = Number.POSITIVE_INFINITY;
  }

  /** Call it on every tick. */
  tick(): void {
    if (this.isCatchingUp) this.#baseBytes = Number.POSITIVE_INFINITY;
    if (this.#size.isCounting || this.isCatchingUp) return;
    this.#baseBytes = Math.max(this.limit.bytesMax, Math.min(this.#baseBytes, this.#dataBytes));
  }

  /** The bytes that the limit applies to. In memory, garbage is exempt only while it fits the room that tombstones leave. */
  get #dataBytes(): number {
    const { liveBytes, garbageBytes, tombstoneBytes, isOnDisk } = this.#size;
    if (garbageBytes === 0 || isOnDisk) return liveBytes - garbageBytes;
    return liveBytes - Math.min(garbageBytes, Math.max(0, this.tombstoneBytesMax - tombstoneBytes));
  }

  /** True while the data may be within the limit after all, because some garbage has not been measured yet. */
  get isInDoubt(): boolean {
    return this.#size.hasUnmeasuredGarbage && this.excessBytes <= this.#toleratedBytes;
  }

  get #toleratedBytes(): number {
    return this.#baseBytes * (1 + overshootShare) + overshootBytes - this.limit.bytesMax;
  }

  /** The bytes by which the data, with the changes in progress, exceeds the limit. Negative if it is below. */
  get excessBytes(): number {
    return this.#dataBytes + this.#size.reservedBytes - this.limit.bytesMax;
  }

  /** True if the writes of one tick may decide whether the next is refused. */
  get isNearlyFull(): boolean {
    return (
      this.limit.bytesMax > 0 && (!this.evicts || this.isExhausted) && this.excessBytes > -overshootBytes
    );
  }

  get isEvictionOverdue(): boolean {
    return this.evicts && this.excessBytes > this.limit.bytesMax * overdueShare;
  }

  get tombstoneBytesMax(): number {
    const { memoryBudgetBytes, tombstoneBytesMin = tombstoneBytesMinDefault } = this.#limits;
    return Math.max(tombstoneBytesMin, Math.floor((memoryBudgetBytes - this.limit.bytesMax) / 2));
  }

  /** Returns why this node has no room to add `bytes`, or undefined if it has. */
  fullReason(bytes: number): FullReason | undefined {
    const { bytesMax } = this.limit;
    if (bytesMax === 0 || this.isCatchingUp) return undefined;
    if (this.#size.tombstoneBytes > this.tombstoneBytesMax) return 'tombstones';
    const mayShrink = (this.evicts && !this.isExhausted) || this.#size.hasUnmeasuredGarbage;
    const tolerated = mayShrink && bytes <= bytesMax ? this.#toleratedBytes : 0;
    return this.excessBytes + bytes > tolerated ? 'data' : undefined;
  }

  /** True if writes must be passed to `admit`. */
  get isLimited(): boolean {
    return this.limit.bytesMax > 0 || this.fullPeers.size > 0;
  }

  /**
   * Reserves room for a write, or returns the error with which to refuse it.
   * @param bytes how much it adds. A write that adds nothing is always admitted
   */
  admit(plan: Plan, bytes: number): CodedError | undefined {
    if (bytes <= 0) return undefined;
    const { bytesMax } = this.limit;
    for (const id of plan.targets) {
      const reason = id === this.#self ? this.fullReason(bytes) : this.fullPeers.get(id)?.reason;
      if (reason === undefined && (bytesMax === 0 || bytes <= bytesMax)) continue;
      if (id === this.#self) this.refusals++;
      return new CodedError('storage-full', 'fail', this.#messageOf(id, reason, bytes));
    }
    if (plan.selfIsTarget) this.#size.reservedBytes += bytes;
    return undefined;
  }

  /** Like `admit`, for `NodeApi.admitExcess`. */
  admitExcess(plan: Plan, bytes: number, excessBytesMax: number): boolean {
    const allowed = Math.min(excessBytesMax, this.limit.bytesMax * overshootShare + overshootBytes);
    for (const id of plan.targets) {
      const full =
        id === this.#self
          ? { reason: this.fullReason(bytes), excessBytes: this.excessBytes }
          : this.fullPeers.get(id);
      if (full?.reason === 'tombstones') return false;
      if (full?.reason === 'data' && full.excessBytes + bytes > allowed) return false;
    }
    if (plan.selfIsTarget) this.#size.reservedBytes += bytes;
    return true;
  }

  #messageOf(id: NodeId, reason: FullReason | undefined, bytes: number): string {
    const { bytesMax, policy } = this.limit;
    if (reason === 'tombstones')
      return `the tombstones of deleted and evicted keys have filled the memory of ${id}; nothing was written; they are collected only while all members are up: restart or remove any member that is down`;
    if (bytesMax > 0 && bytes > bytesMax)
      return `the write needs ${bytes} bytes and 'maxmemory' is ${bytesMax}; nothing was written`;
    const advice =
      policy === 'noeviction'
        ? 'delete keys, raise maxmemory, or set maxmemory-policy'
        : `too few keys can be evicted under ${policy}, or too slowly: delete keys, or raise maxmemory`;
    return `command not allowed when used memory > 'maxmemory' at ${id}; nothing was written; ${advice}`;
  }
}
