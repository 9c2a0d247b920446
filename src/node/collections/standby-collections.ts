/**
 * Collections that another node coordinates, kept in mind here too. Who coordinates may die, and to read a collection of a million
 * values takes seconds. So it tells the next live replica which large ones it uses, and that one reads them, and follows what changes.
 *
 * A node that comes back is to coordinate again, and has nothing in mind. The other one tells it as well; and until it has read what
 * it is told of, it leaves the updates of that slot where they were (`elsewhere`).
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

/** How often others are told, and how long after it was last used, milliseconds. */
const tellMs = 1000;
const usedMs = 60_000;
/** One that is used elsewhere, and was not here for so long, only follows. */
const idleMs = 5000;
/** Parts that have changed and are read again, each tick. */
const partsPerTick = 8;

const readingWords = 'this node still reads a large collection into memory';

/** What it needs of all collections that are kept: `open-collections.ts`. */
interface KeptCollections {
  load(head: Head, pending: Pending | undefined): Kept;
}

export class StandbyCollections {
  readonly #context: () => NodeContext;
  readonly #collections: KeptCollections;
  readonly #kept: KeptTable;
  #toldAt = 0;
  /** Those that are being read, and who has them in mind. */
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

  /** Who came back, or comes next now, is told at once. */
  livenessChanged(): void {
    this.#toldAt = -tellMs;
  }

  /** The coordinator, and who comes after it. */
  #tell({ rowKey, waiting }: Kept): void {
    const { links, plans, self } = this.#context();
    if (waiting !== undefined) return;
    const live = plans.of(rowKeySlot(rowKey)).replicas.filter((id) => id === self || links.isLive(id));
    for (const id of live.slice(0, 2)) {
      const writer = id === self ? undefined : links.writerTo(id);
      if (writer !== undefined) writeKept(writer, rowKey);
    }
  }

  /** A peer has a collection in mind. */
  message(link: Link, reader: ByteReader): void {
    const rowKey = reader.text();
    if (!isRowKey(rowKey) || !isHeadKey(rowKey)) throw new CodedError('protocol', 'none', 'a KEPT of no key');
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

  /** Lays on some of the parts that have changed, so that few are left when it is needed. */
  #followSome(kept: Kept): void {
    const { replica, wall } = this.#context();
    const { rowKey, collection, changed } = kept;
    // Changes that a round has not written are taken back by the next round alone: that one may still be under way.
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
      // A damaged row: whoever needs the collection has it mended.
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
