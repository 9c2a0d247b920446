/**
 * Keeps this node's data within the size limit. See docs/internals/eviction.md.
 *
 * It applies the limit that is configured or set at run time, paces the sweep (`victim-sweep.ts`), evicts its victims
 * (`evictions.ts`), and announces to the other members when the node is full.
 */

import { type ByteReader, type ByteString, byteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { machineOf } from '../../../ring/machines.ts';
import type { Table } from '../../../ring/table.ts';
import type { RowKey } from '../../../rows/key.ts';
import { membersNamed } from '../../../topology/processes.ts';
import {
  ACCESS_QUERY,
  ACCESS_REPLY,
  ACCESSES,
  EVICT,
  FULL,
  FULL_REASONS,
} from '../../../wire/eviction-messages.ts';
import { FAMILY_EVICTION, writeFamilyHeader } from '../../../wire/messages.ts';
import {
  EVICTION_POLICIES,
  type FullReason,
  MAXMEMORY_METADATA_KEY,
  MAXMEMORY_POLICY_METADATA_KEY,
  type SizeLimit,
} from '../../api/eviction.ts';
import { timestampNow } from '../../cluster/identity/timestamps.ts';
import type { FamilyHandler } from '../../cluster/peers/handler.ts';
import type { Link } from '../../cluster/peers/links.ts';
import type { FullPeer } from '../../execution/capacity/capacity.ts';
import { AccessSharing } from './access-sharing.ts';
import type { EvictionContext } from './dependencies.ts';
import { Evictions, type EvictionsDependencies } from './evictions.ts';
import { TombstoneFlush, type TombstoneFlushDependencies } from './tombstone-flush.ts';
import { expiredVictim, type SweepDependencies, type SweptPage, VictimSweep } from './victim-sweep.ts';

/** Eviction frees this share of the limit more than it must, so that one message carries several keys. */
const marginShare = 1 / 512;
/** Evictions in progress free at most this share of the limit, since other replicas evict for the same excess. */
const pendingShare = 1 / 32;
/** Above this excess, as a share of the limit, the sweep does not pause between pages without victims. */
const urgentShare = 1 / 50;
/** The most pages in one event-loop iteration, normally and when urgent. */
const pagesMax = 8;
const urgentPagesMax = 64;
/** After a page that has freed at least this number of rows, the sweep does not pause. */
const manyFreedRows = 16;
/** The pause between other pages, while more than half of the limit is used. In milliseconds. */
const idlePauseMs = 100;
/**
 * Eviction has failed after three passes without progress: a partial one, one with outdated ranks, and a complete one.
 * If evictable keys exist, they may only be in use, so it must also have lasted for a minimum time.
 */
const futilePassesMax = 3;
const futileMsMax = 250;
/** The node counts as full for this long after it has refused a write. */
const refusedRecentlyMs = 1000;
/** While writes lack room, each tick pays for as much reclaiming as this number of writes would (`Throttle.countWrites`). */
const fullWritesPerTick = 64;
/** FULL is a lease, so that a lost message cannot block writes for good. */
const renewEveryMs = 200;
const leaseMs = 1000;
/** A handoff counts as over once no hint has arrived for this long. */
const handoffQuietMs = 1000;
/** Above this share of tombstones among the rows, horizons advance more often. */
const manyTombstonesShare = 1 / 8;

export interface EvictorDependencies
  extends EvictionsDependencies,
    SweepDependencies,
    Pick<TombstoneFlushDependencies, 'flush'> {
  readonly configured: SizeLimit;
  /** Returns false while the node is not serving, or may have missed a change of the policies. */
  readonly mayEvict: () => boolean;
}

export class Evictor implements FamilyHandler {
  readonly family: number = FAMILY_EVICTION;
  readonly accessSharing: AccessSharing;
  readonly #deps: EvictorDependencies;
  readonly #context: EvictionContext;
  readonly #sweep: VictimSweep;
  readonly #evictions: Evictions;
  readonly #tombstoneFlush: TombstoneFlush;
  /** True from when the data exceeds the limit until it is `marginShare` below. */
  #isEvicting = false;
  /** Whether the last page had a victim, and whether it had many dead rows. */
  #hasPageEvicted = false;
  #hasPageFreedMany = false;
  /** True if no further page may be read in this iteration. */
  #mustYield = false;
  /** True until the rows that the sweep has freed are gone from storage. */
  #isAwaitingWriteBatch = false;
  /** The passes that have ended since the data last shrank or fitted. */
  #futilePasses = 0;
  /** All times are monotonic milliseconds. */
  #progressedAt = 0;
  #sweptAt = 0;
  #refusals = 0;
  #refusedAt = Number.NEGATIVE_INFINITY;
  #hintedAt = Number.NEGATIVE_INFINITY;
  #announced: FullReason | undefined = undefined;
  #renewAt = 0;
  /** What the limit was last derived from. */
  #metadata: ReadonlyMap<ByteString, Uint8Array> = new Map();
  #table: Table | undefined = undefined;
  /** When each peer's FULL expires. */
  readonly #leases: Map<NodeId, number> = new Map();

  constructor(deps: EvictorDependencies) {
    const { context, policies } = deps;
    this.#deps = deps;
    this.#context = context;
    this.accessSharing = new AccessSharing(context);
    this.#sweep = new VictimSweep(deps);
    this.#evictions = new Evictions(deps);
    this.#tombstoneFlush = new TombstoneFlush(deps);
    policies.onMetadata((metadata) => this.#configure(metadata));
  }

  /** Also called when only the policies of prefixes have changed. */
  #configure(metadata: ReadonlyMap<ByteString, Uint8Array>): void {
    const { capacity, accesses, topology, self } = this.#context;
    const { configured } = this.#deps;
    this.#metadata = metadata;
    this.#table = topology.read;
    // The limit is that of the machine, so its processes that hold data divide it.
    const processes = membersNamed(topology.read.members, machineOf(self)).length || 1;
    const [bytes, policy] = [MAXMEMORY_METADATA_KEY, MAXMEMORY_POLICY_METADATA_KEY].map((name) => {
      const entry = metadata.get(name);
      return entry === undefined ? undefined : byteString(entry);
    });
    capacity.use({
      bytesMax: Math.ceil((bytes === undefined ? configured.bytesMax : Number(bytes) || 0) / processes),
      policy: EVICTION_POLICIES.find((name) => name === (policy ?? configured.policy)) ?? 'noeviction',
    });
    accesses.use(capacity.limit.policy);
    this.#sweep.reset();
    this.#progressed(this.#context.now());
  }

  /** See `Evictions.count`. */
  get evictedKeys(): number {
    return this.#evictions.count;
  }

  /** Why this node refuses writes that add data, if it does. */
  get fullReason(): FullReason | undefined {
    const { capacity, now } = this.#context;
    const hasRefused = now() - this.#refusedAt < refusedRecentlyMs && capacity.limit.bytesMax > 0;
    return capacity.fullReason(0) ?? (hasRefused ? 'data' : undefined);
  }

  get hasManyTombstones(): boolean {
    return this.isUnderPressure && this.#sweep.tombstoneShare > manyTombstonesShare;
  }

  /** True above half of the size limit, or of the limit on tombstones. */
  get isUnderPressure(): boolean {
    const { capacity, replica } = this.#context;
    const { liveBytes, tombstoneBytes } = replica.size;
    const { bytesMax } = capacity.limit;
    const isHalfFull = 2 * (liveBytes + tombstoneBytes) > bytesMax;
    return bytesMax > 0 && (isHalfFull || 2 * tombstoneBytes > capacity.tombstoneBytesMax);
  }

  /** True if no work depends on ticks. */
  get isQuiet(): boolean {
    return !this.#isEvicting && !this.#context.replica.size.isCounting;
  }

  /** Call it on every tick, however busy the node is. */
  onTick(now: number): void {
    const { capacity, accesses, replica } = this.#context;
    accesses.now = timestampNow(this.#context);
    if (accesses.isShared) this.accessSharing.tick(now);
    if (this.#leases.size > 0) this.#expireLeases(now);
    this.#evictions.tick(now);
    if (capacity.limit.bytesMax === 0 && this.#announced === undefined) return;
    if (this.#context.topology.read !== this.#table) this.#configure(this.#metadata);
    const isReceivingHints = capacity.evicts && now - this.#hintedAt < handoffQuietMs;
    capacity.isCatchingUp = isReceivingHints || this.#context.groups.report.catchingUpCount > 0;
    capacity.tick();
    if (replica.size.isCounting) this.#deps.wake();
    // An admitted write may have failed before it reached the replica.
    if (!replica.hasUnsubmittedWrites) replica.size.reservedBytes = 0;
    if (capacity.refusals !== this.#refusals) this.#refusedAt = now;
    this.#refusals = capacity.refusals;
    const lacksRoom =
      this.fullReason !== undefined || capacity.fullPeers.size > 0 || capacity.isEvictionOverdue;
    const { liveBytes, garbageBytes } = replica.size;
    if (lacksRoom || (garbageBytes > 0 && liveBytes > capacity.limit.bytesMax))
      this.#context.throttle.countWrites(fullWritesPerTick);
    if (this.#deps.mayEvict()) this.#tombstoneFlush.tick(now);
    this.#makeRoom(true);
    this.#announce(now);
  }

  /** See `Evictions.partsAbandoned`. */
  partsAbandoned(head: RowKey): void {
    this.#evictions.partsAbandoned(head);
  }

  /** Deletes a collection that has expired, if that is safe now. Its parts may then be emptied. */
  deleteExpired(head: RowKey): void {
    const header = this.#context.replica.currentHeader(head);
    if (header === undefined || !this.#deps.mayEvict() || this.#evictions.isSaturated) return;
    this.#evictions.evict(expiredVictim(head, header), this.isUnderPressure);
  }

  /** Records that a hint has arrived. The other replicas may have evicted its row since. */
  hintDelivered(): void {
    this.#hintedAt = this.#context.now();
  }

  /** Call it before the iteration's write batch is submitted. */
  endIteration(): void {
    if (this.#context.capacity.limit.bytesMax === 0) return;
    this.#makeRoom(false);
    this.#announce(this.#context.now());
  }

  /** Returns the bytes that still have to be evicted. */
  #bytesToEvict(): number {
    const { capacity, now } = this.#context;
    const excess = capacity.excessBytes - this.#evictions.pendingBytes;
    const bytes = excess + capacity.limit.bytesMax * marginShare;
    this.#isEvicting = capacity.evicts && (excess > 0 || (this.#isEvicting && bytes > 0));
    if (excess <= 0) this.#progressed(now());
    return this.#isEvicting && !capacity.isInDoubt ? bytes : 0;
  }

  #progressed(now: number): void {
    this.#context.capacity.isExhausted = false;
    this.#futilePasses = 0;
    this.#progressedAt = now;
  }

  #makeRoom(isTick: boolean): void {
    const { capacity, accesses, replica, now } = this.#context;
    if ((!isTick && this.#bytesToEvict() === 0) || !this.#deps.mayEvict()) return;
    // While storage rejects its write batches, this node's data does not shrink, but the other replicas apply its
    // evictions. It would keep evicting until they were empty.
    if (replica.isLastBatchLost) return;
    accesses.now = timestampNow(this.#context);
    this.#mustYield = false;
    for (let pages = 0; !this.#sweep.isReading;) {
      const bytes = this.#bytesToEvict();
      const pendingBytes = this.#evictions.pendingBytes - Math.min(0, replica.size.reservedBytes);
      if (this.#evictions.isSaturated || pendingBytes > capacity.limit.bytesMax * pendingShare) return;
      const victim = this.#sweep.take(bytes === 0);
      if (victim === undefined) {
        if (!this.#mayReadPage(bytes, isTick, pages++)) return;
        this.#sweptAt = now();
        this.#sweep.next((page) => this.#swept(page));
      } else if (this.#evictions.evict(victim)) {
        this.#hasPageEvicted = true;
        this.#progressed(now());
      }
    }
  }

  /** @param pages how many this iteration has read */
  #mayReadPage(bytesToEvict: number, isTick: boolean, pages: number): boolean {
    const { capacity, now } = this.#context;
    const isNeeded = bytesToEvict > 0 && !capacity.isExhausted;
    const isUrgent = isNeeded && bytesToEvict > capacity.limit.bytesMax * urgentShare;
    if (this.#mustYield || this.#isAwaitingWriteBatch) return false;
    if (pages >= (isUrgent ? urgentPagesMax : pagesMax)) return false;
    if (isUrgent || (isNeeded && this.#hasPageEvicted)) return true;
    if (!isTick || !this.isUnderPressure) return false;
    if (this.#hasPageFreedMany) return true;
    const isAwaited = isNeeded || now() - this.#refusedAt < refusedRecentlyMs;
    return pages === 0 && (isAwaited || now() - this.#sweptAt >= idlePauseMs);
  }

  #swept(page: SweptPage | undefined): void {
    const { capacity, now } = this.#context;
    this.#hasPageEvicted = false;
    this.#hasPageFreedMany = page !== undefined && page.valuesFreed + page.tombstonesFreed >= manyFreedRows;
    // The size reflects freed values only with the write batch, and the next pass would meet the same rows.
    this.#mustYield = page === undefined || page.valuesFreed > 0 || page.endsPass;
    if (page === undefined) return;
    if (this.#mustYield) this.#awaitWriteBatch();
    // Rows that are moving are evicted by their replicas, and leave this node or become its own when the move ends.
    if (page.valuesFreed > 0 || page.hasMovingRows) this.#progressed(now());
    else if (page.endsPass && ++this.#futilePasses >= futilePassesMax)
      capacity.isExhausted = this.#sweep.keysOfLastPass === 0 || now() - this.#progressedAt > futileMsMax;
  }

  #awaitWriteBatch(): void {
    this.#isAwaitingWriteBatch = true;
    this.#context.replica.afterWrites(() => {
      this.#isAwaitingWriteBatch = false;
    });
  }

  /** Tells the peers that this node is full, or has room again. */
  #announce(now: number): void {
    const { capacity, links } = this.#context;
    const reason = capacity.fullReason(0);
    if (reason === this.#announced && (reason === undefined || now < this.#renewAt)) return;
    this.#announced = reason;
    this.#renewAt = now + renewEveryMs;
    for (const link of links.all()) {
      const writer = link.live ? links.writer(link) : undefined;
      if (writer === undefined) continue;
      writeFamilyHeader(writer, FULL, 0);
      writer.u8(FULL_REASONS.indexOf(reason));
      writer.u48(Math.max(0, capacity.excessBytes));
    }
  }

  #expireLeases(now: number): void {
    for (const [peer, endsAt] of this.#leases) if (now >= endsAt) this.#setFull(peer, undefined);
  }

  #onFull({ member }: Link, reader: ByteReader): void {
    const reason = FULL_REASONS[reader.u8()];
    const excessBytes = reader.u48();
    this.#setFull(member.id, reason && { reason, excessBytes });
  }

  #setFull(peer: NodeId, full: FullPeer | undefined): void {
    const { capacity, now } = this.#context;
    if (full === undefined) {
      this.#leases.delete(peer);
      capacity.fullPeers.delete(peer);
    } else {
      this.#leases.set(peer, now() + leaseMs);
      capacity.fullPeers.set(peer, full);
    }
  }

  livenessChanged({ live, member }: Link): void {
    if (!live) this.#setFull(member.id, undefined);
  }

  message(link: Link, type: number, id: number, reader: ByteReader): void {
    if (type === EVICT) this.#evictions.onEvict(reader);
    else if (type === FULL) this.#onFull(link, reader);
    else if (type === ACCESSES) this.accessSharing.onAccesses(reader);
    else if (type === ACCESS_QUERY) this.accessSharing.onQuery(link, id, reader);
    else if (type === ACCESS_REPLY) this.accessSharing.onReply(link, id, reader);
    else throw new CodedError('protocol', 'none', `message of unknown type ${type}`);
  }
}
