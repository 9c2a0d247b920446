/**
 * Tracking across nodes: a client that keeps what it read is told when any replica takes a newer row of the key.
 *
 * Each node remembers which keys its own clients read, and lets the others know only that it wants to hear of changes. Each
 * replica tells these nodes of every row that it changes, whichever way the row came. So it does not matter which
 * replica a read asked, nor how far that lagged behind: when it catches up, it says so, in the pipe that its answer came by and
 * behind it.
 *
 * What may have been missed is not looked for: a node that lost frames, a peer, or its own place in the ring tells its
 * clients to drop everything, and so does one that a peer tells of such a thing.
 *
 * Why not otherwise: docs/internals/client-side-caching.md.
 */

import type { ByteReader, ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { keyInDatabase } from '../../ring/databases.ts';
import { type RowKey, rowKeyUserKey } from '../../rows/key.ts';
import { rowExpireAt } from '../../rows/row.ts';
import { FAMILY_TRACKING } from '../../wire/messages.ts';
import {
  TRACKING_ANY,
  TRACKING_CHANGED,
  writeAnyChanged,
  writeChanged,
} from '../../wire/tracking-messages.ts';
import type { ReadDone, VersionsDone } from '../api/api.ts';
import { type Subscriber, TOPIC_NODES } from '../api/pubsub.ts';
import type { CachingClient, TrackingApi, TrackingFigures } from '../api/tracking.ts';
import type { FamilyHandler } from '../peers/handler.ts';
import type { Link, Links } from '../peers/links.ts';
import type { PubSubHandler } from '../pubsub/pubsub-handler.ts';
import { type Holder, TrackedKeys } from './tracked-keys.ts';

/** What the table of keys may take, bytes, however few they are. */
const tableBytesMax = 256 * 1024 * 1024;
/** While a node is made whole, partition by partition, caches are dropped so often at most, milliseconds. */
const readinessPauseMs = 1000;
/** What nodes with such clients want to hear of. */
const topic = 'changes';

/** What it needs of its node: `NodeContext` has it. */
export interface TrackingContext {
  readonly links: Pick<Links, 'all' | 'writer'>;
  readonly replica: { readonly flushes: { readonly changes: number }; isDead(rowKey: RowKey): boolean };
  readonly readiness: { readonly changes: number };
  /** Wall milliseconds. */
  wall(): number;
}

/** A client, and the subscription of its node to what the others tell. */
class CachingHolder implements Holder, Subscriber {
  client: CachingClient | undefined;
  readonly prefixes: Set<ByteString> = new Set();

  constructor(client: CachingClient) {
    this.client = client;
  }

  take(): void {}
}

/** Of a key whose expiry is told to those who are told of its prefix. */
const nobody: Holder = { client: undefined };

export class TrackingHandler implements FamilyHandler, TrackingApi {
  readonly family: number = FAMILY_TRACKING;
  keysMax = 1_000_000;
  /** Whether anybody is to be told of a change, here or elsewhere: what every write asks. */
  isWanted = false;
  readonly #context: TrackingContext;
  /** Asks for the end of this turn. */
  readonly #wake: () => void;
  readonly #pubsub: PubSubHandler;
  readonly #clients: Map<CachingClient, CachingHolder> = new Map();
  readonly #keys: TrackedKeys = new TrackedKeys();
  /** Who is told of keys by their prefix. */
  readonly #prefixes: Map<ByteString, Set<Holder>> = new Map();
  /** The nodes that hear of every change, by the pipe in which they do. */
  #told: ReadonlyMap<Link, number> = new Map();
  #flushes = 0;
  #readiness = 0;
  #readinessAt = 0;
  #evicted: RowKey[] = [];
  #invalidations = 0;

  constructor(context: TrackingContext, pubsub: PubSubHandler, wake: () => void) {
    this.#context = context;
    this.#wake = wake;
    this.#pubsub = pubsub;
    this.#flushes = context.replica.flushes.changes;
    pubsub.onInterest = () => this.#look();
  }

  get figures(): TrackingFigures {
    return {
      clients: this.#clients.size,
      keys: this.#keys.size,
      items: this.#keys.items,
      prefixes: this.#prefixes.size,
      invalidations: this.#invalidations,
    };
  }

  // What clients of this node ask.

  begin(
    client: CachingClient,
    prefixes: readonly ByteString[],
    done: (error: CodedError | undefined) => void,
  ): void {
    const known = this.#clients.get(client);
    const holder = known ?? new CachingHolder(client);
    this.#clients.set(client, holder);
    for (const prefix of prefixes) {
      holder.prefixes.add(prefix);
      const holders = this.#prefixes.get(prefix);
      if (holders === undefined) this.#prefixes.set(prefix, new Set([holder]));
      else holders.add(holder);
    }
    this.#look();
    if (known !== undefined) {
      done(undefined);
      return;
    }
    this.#pubsub.subscribe(TOPIC_NODES, [topic], holder, (error) => {
      // It may have ended while the others were told.
      if (holder.client === undefined) this.#pubsub.unsubscribe(TOPIC_NODES, [topic], holder);
      else if (error !== undefined) this.end(client);
      done(error);
    });
  }

  end(client: CachingClient): void {
    const holder = this.#clients.get(client);
    if (holder === undefined) return;
    holder.client = undefined;
    this.#clients.delete(client);
    for (const prefix of holder.prefixes) {
      const holders = this.#prefixes.get(prefix)!;
      holders.delete(holder);
      if (holders.size === 0) this.#prefixes.delete(prefix);
    }
    this.#pubsub.unsubscribe(TOPIC_NODES, [topic], holder);
    if (this.#clients.size === 0) this.#keys.clear();
    this.#look();
  }

  track(client: CachingClient, key: ByteString): void {
    const holder = this.#clients.get(client);
    if (holder?.prefixes.size === 0) this.#remember(key, holder);
  }

  #remember(key: ByteString, holder: Holder): void {
    const keys = this.#keys;
    keys.add(key, holder);
    while (keys.bytes > tableBytesMax || (this.keysMax > 0 && keys.size > this.keysMax)) {
      const oldest = keys.oldest();
      if (oldest === undefined) return;
      this.#changed(oldest);
    }
  }

  /** Whether clients of this node may keep what is read here. */
  get hasClients(): boolean {
    return this.#clients.size > 0;
  }

  /** What is read here passes by: who keeps it has to be told when it expires, since nobody writes anything then. */
  seen(key: ByteString, done: ReadDone): ReadDone {
    return (error, row) => {
      if (row !== undefined) this.#expires(key, rowExpireAt(row));
      done(error, row);
    };
  }

  seenVersions(key: ByteString, done: VersionsDone): VersionsDone {
    return (error, read) => {
      for (const { expireAt } of read?.versions ?? []) this.#expires(key, expireAt);
      done(error, read);
    };
  }

  /** @param at wall time, milliseconds; 0 never */
  #expires(key: ByteString, at: number): void {
    if (at === 0) return;
    if (this.#prefixes.size > 0) {
      const name = keyInDatabase(key);
      if ([...this.#prefixes.keys()].some((prefix) => name.startsWith(prefix))) this.#remember(key, nobody);
    }
    this.#keys.expires(key, at);
  }

  // What clients of this node are told.

  #tell(holder: Holder, key: ByteString | undefined): void {
    if (holder.client === undefined) return;
    this.#invalidations++;
    holder.client.invalidate(key);
  }

  /** Who may keep a value of the key is told. Who read it has to read it again to hear more. */
  #changed(key: ByteString): void {
    for (const holder of this.#keys.take(key)) this.#tell(holder, key);
    if (this.#prefixes.size === 0) return;
    const name = keyInDatabase(key);
    for (const [prefix, holders] of this.#prefixes) {
      if (name.startsWith(prefix)) for (const holder of holders) this.#tell(holder, key);
    }
  }

  /** Something may have been missed: all that is kept is to go. */
  #anyChanged(): void {
    if (this.#clients.size === 0) return;
    this.#keys.clear();
    for (const holder of this.#clients.values()) this.#tell(holder, undefined);
  }

  // What this replica tells, and hears.

  /**
   * A row of this replica changes. To be called only where `isWanted`.
   * @param isDeleted it is taken out of storage, where it still is: if it was dead, that is no news
   */
  rowChanged(rowKey: RowKey, isDeleted: boolean): void {
    if (isDeleted && this.#context.replica.isDead(rowKey)) return;
    const key = rowKeyUserKey(rowKey);
    for (const link of this.#told.keys()) {
      const writer = this.#context.links.writer(link);
      if (writer !== undefined) writeChanged(writer, key);
    }
    this.#changed(key);
  }

  /** The storage engine dropped a row, and is not to be asked anything now. */
  rowEvicted(rowKey: RowKey): void {
    this.#evicted.push(rowKey);
    this.#wake();
  }

  /** Of this replica any row may be another than before, or none. */
  #tellAny(): void {
    this.#told = new Map();
    this.#look();
    this.#anyChanged();
  }

  /** Finds out who wants to be told. A node that was not told of every change until now may have missed some. */
  #look(): void {
    const told = new Map<Link, number>();
    for (const link of this.#pubsub.nodesWanting(topic)) {
      if (!link.up) continue;
      told.set(link, link.generation);
      if (this.#told.get(link) === link.generation) continue;
      const writer = this.#context.links.writer(link);
      if (writer !== undefined) writeAnyChanged(writer);
    }
    this.#told = told;
    this.isWanted = told.size > 0 || this.#clients.size > 0;
  }

  message(_link: Link, type: number, _id: number, reader: ByteReader): void {
    if (type === TRACKING_CHANGED) this.#changed(reader.text());
    else if (type === TRACKING_ANY) this.#anyChanged();
    else throw new CodedError('protocol', 'none', `tracking message of unknown type ${type}`);
  }

  framesLost(): void {
    this.#look();
    this.#anyChanged();
  }

  /**
   * What reads show that are coordinated here depends on who is reached: a stand-in may know nothing of a key whose replica is
   * away, and nothing is written when that is back.
   */
  livenessChanged(): void {
    this.#tellAny();
  }

  /** Who held a key may hold it no more, and would not tell of its changes. */
  topologyChanged(): void {
    this.#tellAny();
  }

  tick(now: number): void {
    const { changes } = this.#context.readiness;
    if (changes !== this.#readiness && now >= this.#readinessAt) {
      this.#readiness = changes;
      this.#readinessAt = now + readinessPauseMs;
      // Others answered for this replica meanwhile, and may have known less.
      this.#tellAny();
    }
    if (this.#clients.size === 0) return;
    for (const key of this.#keys.expired(this.#context.wall())) this.#changed(key);
  }

  endTurn(): void {
    if (this.#evicted.length > 0)
      for (const rowKey of this.#evicted.splice(0)) this.rowChanged(rowKey, false);
    const { changes } = this.#context.replica.flushes;
    if (changes === this.#flushes) return;
    this.#flushes = changes;
    this.#tellAny();
  }
}
