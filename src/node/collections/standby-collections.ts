/**
 * Keeps warm standby copies of the large collections that another node coordinates.
 *
 * Loading a collection of a million elements takes seconds, which would stall a failover. So the coordinator
 * announces the large collections it uses to the next live replica, which loads them and follows their
 * changes.
 *
 * A restarted node becomes coordinator again with an empty cache. The interim coordinator announces its
 * collections to it, and until they are loaded, the restarted node redirects the slot's updates back
 * (`redirectFor`).
 */

import type { ByteReader } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { NodeId } from '../../ports/transport.ts';
import { isHeadKey, isRowKey, type RowKey, rowKeySlot } from '../../rows/key.ts';
import { isAliveInPart } from '../../rows/parts.ts';
import { versionsOfRow } from '../../rows/siblings.ts';
import { writeKept } from '../../wire/part-messages.ts';
import type { Link } from '../peers/links.ts';
import { type Head, newestOf, type Pending } from '../shared/collections.ts';
import type { NodeContext } from '../shared/context.ts';
import { ServedByOther } from '../shared/served-by-other.ts';
import type { Kept, KeptTable } from './collection-cache.ts';

/** How often a collection is announced, and for how long after its last use, in milliseconds. */
const tellMs = 1000;
const usedMs = 60_000;
/**
 * A collection that a peer announces becomes a standby copy after this long without local use, in
 * milliseconds.
 */
const idleMs = 5000;
/** The number of changed parts that are reread per tick. */
const partsPerTick = 8;

const readingWords = 'this node still reads a large collection into memory';

/** The subset of `open-collections.ts` that this file needs. */
interface KeptCollections {
  load(head: Head, pending: Pending | undefined): Kept;
}

export class StandbyCollections {
  readonly #context: () => NodeContext;
  readonly #collections: KeptCollections;
  readonly #kept: KeptTable;
  #toldAt = 0;
  /** The collections that are being loaded, each with the peer that has it cached. */
  readonly #read: Map<Kept, NodeId> = new Map();

  constructor(context: () => NodeContext, collections: KeptCollections, kept: KeptTable) {
    this.#context = context;
    this.#collections = collections;
    this.#kept = kept;
  }

  tick(now: number): void {
    if (this.#kept.isEmpty) return;
    for (const kept of this.#kept.slow) if (kept.isStandby && kept.changed.size > 0) this.#followSome(kept);
    if (now - this.#toldAt < tellMs) return;
    this.#toldAt = now;
    for (const kept of this.#kept.slow) if (!kept.isStandby && now - kept.usedAt < usedMs) this.#tell(kept);
  }

  /** Announces on the next tick, since the coordinator or its successor may have changed. */
  livenessChanged(): void {
    this.#toldAt = -tellMs;
  }

  /** Announces a collection to the first two live replicas: the coordinator and its successor. */
  #tell({ rowKey, waiting }: Kept): void {
    const { links, plans, self } = this.#context();
    if (waiting !== undefined) return;
    const live = plans.of(rowKeySlot(rowKey)).replicas.filter((id) => id === self || links.isLive(id));
    for (const id of live.slice(0, 2)) {
      const writer = id === self ? undefined : links.writerTo(id);
      if (writer !== undefined) writeKept(writer, rowKey);
    }
  }

  /** Handles KEPT: a peer announces a collection that it has cached. */
  message(link: Link, reader: ByteReader): void {
    const rowKey = reader.text();
    if (!isRowKey(rowKey) || !isHeadKey(rowKey))
      throw new CodedError('protocol', 'none', 'a KEPT with an invalid key');
    const kept = this.#kept.get(rowKey) ?? this.#begin(rowKey);
    if (kept === undefined) return;
    const { waiting } = kept;
    if (waiting === undefined) {
      if (this.#context().now() - kept.usedAt > idleMs) kept.isStandby = true;
      return;
    }
    const peer = link.member.id;
    this.#read.set(kept, peer);
    for (const waiter of waiting.splice(0)) waiter(new ServedByOther(peer, readingWords));
  }

  #begin(rowKey: RowKey): Kept | undefined {
    const { replica, plans } = this.#context();
    if (!this.#kept.hasRoom || !plans.of(rowKeySlot(rowKey)).selfIsReplica || replica.evicts)
      return undefined;
    if (replica.isDamaged(rowKey)) return undefined;
    const row = newestOf(replica, rowKey, undefined);
    const kept = this.#collections.load({ rowKey, row, versions: versionsOfRow(row) }, undefined);
    if (!kept.collection.hasParts) {
      this.#kept.delete(rowKey);
      return undefined;
    }
    kept.isStandby = true;
    return kept;
  }

  /** Applies some of the changed parts, so that few remain at failover. */
  #followSome(kept: Kept): void {
    const { replica, wall } = this.#context();
    const { rowKey, collection, changed } = kept;
    // Only the next batch may roll back uncommitted changes: the batch that made them may still be running.
    if (kept.waiting !== undefined || collection.changes > 0) return;
    try {
      const head = newestOf(replica, rowKey, undefined);
      const isAlive = isAliveInPart(versionsOfRow(head), wall(), replica.flushes.of(rowKey));
      for (const element of kept.firstChanged(partsPerTick)) {
        collection.lay(element, newestOf(replica, rowKey + element, undefined), isAlive);
        changed.delete(element);
      }
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      // A part is corrupt. The next command that needs the collection repairs it.
      kept.isStandby = false;
    }
  }

  /** See `Collections.elsewhere`. */
  elsewhere(slot: number): ServedByOther | undefined {
    if (this.#read.size === 0) return undefined;
    for (const [kept, peer] of this.#read) {
      if (kept.waiting === undefined) this.#read.delete(kept);
      else if (rowKeySlot(kept.rowKey) === slot && this.#context().links.isLive(peer))
        return new ServedByOther(peer, readingWords);
    }
    return undefined;
  }

  topologyChanged(): void {
    this.#read.clear();
  }
}
