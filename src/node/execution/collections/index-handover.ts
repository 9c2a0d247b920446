/**
 * Has the large collections in use indexed by their next coordinators, before a membership change moves their requests there.
 *
 * In the phase `copy`, a coordinator sends PREPARE for each such collection until its successors have replied PREPARED, and
 * settles the epoch only then. A successor first copies the partition, and then loads a standby copy (`standby-collections.ts`).
 *
 * This only avoids a pause, so nothing here may block the change. A successor tries once, and replies also if it has no
 * room or the load fails. One that is down or has a stalled disk is not awaited. Nor is a collection
 * that comes into use during the phase, since there may always be another.
 */

import type { NodeId } from '../../../ports/transport.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import { markLane } from '../../../wire/messages.ts';
import { PREPARE, PREPARED, writeHeadKey } from '../../../wire/part-messages.ts';
import type { Link } from '../../cluster/peers/links.ts';
import { hasStalledDisk } from '../../cluster/topology/known-epoch.ts';
import type { CachedCollection, CollectionCache } from './collection-cache.ts';
import type { CollectionsLane } from './dependencies.ts';
import type { StandbyCollections } from './standby-collections.ts';

const askEveryMs = 100;

export class IndexHandover {
  readonly #lane: () => CollectionsLane;
  readonly #cache: CollectionCache;
  readonly #standbys: StandbyCollections;
  /** The successors that have replied in this epoch. */
  readonly #prepared: Map<RowKey, Set<NodeId>> = new Map();
  /** The collections that this node has been asked for in this epoch. */
  readonly #attempted: Set<RowKey> = new Set();
  /** The collections that were in use when this epoch began. */
  #awaited: ReadonlySet<RowKey> = new Set();
  #askAt = 0;

  constructor(lane: () => CollectionsLane, cache: CollectionCache, standbys: StandbyCollections) {
    this.#lane = lane;
    this.#cache = cache;
    this.#standbys = standbys;
  }

  /** Returns the collections to hand over in this epoch. */
  #active(): readonly CachedCollection[] {
    const { topology } = this.#lane();
    const { now } = this.#lane().node;
    return topology.phase === 'copy' && topology.change?.isCancelled !== true
      ? this.#standbys.active(now())
      : [];
  }

  /** Returns the next epoch's coordinator and standby, unless they have replied. A group may yield to its first replica. */
  #awaitedFor({ rowKey, pending }: CachedCollection): readonly Link[] {
    const { topology, groups } = this.#lane();
    const { links } = this.#lane().node;
    const replicas = topology.next.preferenceList(rowKeySlot(rowKey));
    const leader = pending === undefined ? undefined : groups.directory.reportedLeaderOf(replicas);
    const ordered = new Set(leader === undefined ? replicas : [leader, ...replicas]);
    const successors = [...ordered].filter((id) => links.isLive(id)).slice(0, 2);
    return successors
      .filter((id) => this.#prepared.get(rowKey)?.has(id) !== true)
      .flatMap((id) => links.get(id) ?? []);
  }

  isDone(): boolean {
    const lane = this.#lane();
    const isPassed = ({ member: { id } }: Link): boolean => hasStalledDisk(lane.node, id);
    return this.#active().every(
      (cached) => !this.#awaited.has(cached.rowKey) || this.#awaitedFor(cached).every(isPassed),
    );
  }

  tick(now: number): void {
    if (now < this.#askAt) return;
    this.#askAt = now + askEveryMs;
    for (const cached of this.#active())
      for (const link of this.#awaitedFor(cached)) this.#send(link, PREPARE, cached.rowKey);
  }

  #send(link: Link, type: typeof PREPARE | typeof PREPARED, rowKey: RowKey): void {
    const lane = this.#lane();
    const writer = lane.node.links.oneWayWriter(link);
    if (writer !== undefined) writeHeadKey(markLane(writer, lane.scope), type, rowKey);
  }

  /** Handles PREPARE. It gets no reply until this node is ready, and is repeated until then. */
  prepare(link: Link, rowKey: RowKey): void {
    const { topology, plans, collections } = this.#lane();
    const slot = rowKeySlot(rowKey);
    if (topology.phase !== 'copy' || collections.isBeingCopied?.(slot) === true) return;
    const hasRoom = this.#cache.hasRoom || this.#cache.get(rowKey) !== undefined;
    if (hasRoom && plans.of(slot).selfIsTarget && !this.#attempted.has(rowKey)) {
      this.#attempted.add(rowKey);
      this.#standbys.standBy(rowKey);
    }
    if (this.#cache.get(rowKey)?.waiting === undefined) this.#send(link, PREPARED, rowKey);
  }

  /** Handles PREPARED. */
  prepared({ member }: Link, rowKey: RowKey): void {
    if (this.#cache.get(rowKey) === undefined) return;
    this.#prepared.set(rowKey, (this.#prepared.get(rowKey) ?? new Set<NodeId>()).add(member.id));
  }

  topologyChanged(): void {
    this.#prepared.clear();
    this.#attempted.clear();
    this.#awaited = new Set(this.#active().map(({ rowKey }) => rowKey));
    this.#askAt = 0;
  }
}
