/**
 * Invalidation for client-side caching: a client is notified when any replica stores a newer row for a key
 * that it has read.
 *
 * Each node tracks the keys that its own clients read, and only announces to its peers that it wants change
 * notifications. Every replica notifies those nodes of every row that it changes, whatever the source. It
 * therefore does not matter which replica served a read or how stale it was: when it catches up, its
 * notification follows its reply on the same connection.
 *
 * Missed notifications are not recovered. A node that loses frames, a peer or its partitions tells its
 * clients to drop their whole cache, and so does a node whose peer reports such an event.
 *
 * The expiry of a key writes nothing, so this node sets a timer for each read that it answers from a row. A transaction answers
 * without one, and the node then reads the key itself. Clients that track prefixes hear from the replicas (`prefix-expiries.ts`).
 *
 * A peer that keeps a copy of a hot key asks for that key's next change only.
 *
 * See docs/internals/client-side-caching.md for the alternatives.
 */

import type { ByteReader, ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { keyInDatabase } from '../../../ring/databases.ts';
import { isInternalKey } from '../../../ring/internal-keys.ts';
import { type RowKey, rowKeyUserKey } from '../../../rows/key.ts';
import { isTombstone, type Row, rowExpireAt } from '../../../rows/row.ts';
import { firstFieldExpiryOf, keyExpiryOf } from '../../../rows/row-summary.ts';
import type { Values } from '../../../rows/values.ts';
import { FAMILY_TRACKING } from '../../../wire/messages.ts';
import {
  TRACKING_ANY,
  TRACKING_CHANGED,
  TRACKING_WATCH,
  writeAnyChanged,
  writeChanged,
} from '../../../wire/tracking-messages.ts';
import type { ReadDone, VersionsDone } from '../../api/api.ts';
import type { NodeLimits } from '../../api/options.ts';
import { type Subscriber, TOPIC_NODES } from '../../api/pubsub.ts';
import type { CachingClient, TrackingApi, TrackingStats } from '../../api/tracking.ts';
import type { FamilyHandler } from '../../cluster/peers/handler.ts';
import type { Link, Links } from '../../cluster/peers/links.ts';
import { backgroundConcurrency } from '../../runtime/in-flight-requests.ts';
import type { PubSubHandler } from '../pubsub/pubsub-handler.ts';
import { type Holder, TrackedKeys } from './tracked-keys.ts';

/** Minimum interval between full invalidations while a node rebuilds partition by partition. */
const readinessPauseMs = 1000;
/** A WATCH is forgotten after once to twice this many milliseconds, when its copy has long expired. */
const watchMs = 500;
/** The node topic that nodes with tracking clients subscribe to. */
const topic = 'changes';
/** The one that nodes also subscribe to if their clients track prefixes. */
const prefixTopic = 'prefixes';
/** How long the node waits for a read to show a tracked key's expiry, before it reads the key itself. */
const probeAfterMs = 50;
const probesMax = 256;

/** The parts of the node that the handler uses. */
export interface TrackingContext {
  readonly limits: Pick<NodeLimits, 'tableBytesMax' | 'clockOffsetMaxMs' | 'requestsMax'>;
  readonly links: Pick<Links, 'all' | 'writer'>;
  readonly replica: { readonly flushes: { readonly changes: number }; isDead(rowKey: RowKey): boolean };
  readonly readiness: { readonly changes: number };
  /** Wall-clock time in milliseconds. */
  wall(): number;
}

/** A tracking client, which also acts as its node's subscription to `topic`. */
class CachingHolder implements Holder, Subscriber {
  client: CachingClient | undefined;
  readonly prefixes: Set<ByteString> = new Set();

  constructor(client: CachingClient) {
    this.client = client;
  }

  take(): void {}
}

/** A placeholder holder, used to track a key's expiry for clients that track its prefix. */
const placeholder: Holder = { client: undefined };

export class TrackingHandler implements FamilyHandler, TrackingApi {
  readonly family: number = FAMILY_TRACKING;
  keysMax = 1_000_000;
  /** True if any client, local or remote, needs change notifications. Every write checks this. */
  isWanted = false;
  /** True if any client, local or remote, tracks a prefix. */
  arePrefixesTracked = false;
  /** Called with each key that a peer reports as changed. */
  onPeerChange: (key: ByteString) => void = () => {};
  readonly #context: TrackingContext;
  readonly #pubsub: PubSubHandler;
  readonly #readRow: (key: ByteString, done: ReadDone) => void;
  /** The tracked keys whose expiry is unknown, oldest first, each with the wall-clock time at which it was tracked. */
  readonly #unread: Map<ByteString, number> = new Map();
  #probes = 0;
  readonly #clients: Map<CachingClient, CachingHolder> = new Map();
  readonly #keys: TrackedKeys = new TrackedKeys();
  /** The clients that track each prefix. */
  readonly #prefixes: Map<ByteString, Set<Holder>> = new Map();
  /** The peers that are notified of every change, each with the generation of its connection. */
  #notified: ReadonlyMap<Link, number> = new Map();
  /** The peers that are notified of a key's next change. */
  readonly #watches: Map<ByteString, { readonly peers: Set<Link>; isRecent: boolean }> = new Map();
  #watchesAgedAt = 0;
  #flushes = 0;
  #readiness = 0;
  #readinessAt = 0;
  #invalidations = 0;

  /** @param readRow reads the stored row of a key, even if it has expired */
  constructor(
    context: TrackingContext,
    pubsub: PubSubHandler,
    readRow: (key: ByteString, done: ReadDone) => void,
  ) {
    this.#readRow = readRow;
    this.#context = context;
    this.#pubsub = pubsub;
    this.#flushes = context.replica.flushes.changes;
    pubsub.onInterest = () => this.#refreshPeers();
  }

  get stats(): TrackingStats {
    return {
      clients: this.#clients.size,
      keys: this.#keys.size,
      items: this.#keys.items,
      prefixes: this.#prefixes.size,
      invalidations: this.#invalidations,
    };
  }

  // Requests from local clients.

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
      this.#prefixes.getOrInsert(prefix, new Set()).add(holder);
    }
    this.#refreshPeers();
    if (known !== undefined && prefixes.length === 0) {
      done(undefined);
      return;
    }
    const topics = prefixes.length === 0 ? [topic] : [topic, prefixTopic];
    this.#pubsub.subscribe(TOPIC_NODES, topics, holder, (error) => {
      // The client may have ended while the subscription was being announced.
      if (holder.client === undefined) this.#pubsub.unsubscribe(TOPIC_NODES, topics, holder);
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
    this.#pubsub.unsubscribe(TOPIC_NODES, [topic, prefixTopic], holder);
    if (this.#clients.size === 0) this.#forgetKeys();
    this.#refreshPeers();
  }

  track(client: CachingClient, key: ByteString): void {
    const holder = this.#clients.get(client);
    if (holder?.prefixes.size !== 0) return;
    this.#remember(key, holder);
    if (this.#keys.lacksExpiry(key) && !this.#unread.has(key)) this.#unread.set(key, this.#context.wall());
  }

  #forgetKeys(): void {
    this.#keys.clear();
    this.#unread.clear();
  }

  #remember(key: ByteString, holder: Holder): void {
    const keys = this.#keys;
    const { tableBytesMax } = this.#context.limits;
    keys.add(key, holder);
    while (keys.bytes > tableBytesMax || (this.keysMax > 0 && keys.size > this.keysMax)) {
      const oldest = keys.oldest();
      if (oldest === undefined) return;
      this.#changed(oldest);
    }
  }

  /** True if any local client has tracking enabled. */
  get hasClients(): boolean {
    return this.#clients.size > 0;
  }

  /**
   * Wraps a read's callback to record the value's expiry. Expiry writes nothing, so it would otherwise cause
   * no invalidation.
   */
  wrapRead(key: ByteString, done: ReadDone): ReadDone {
    return (error, row) => {
      if (error === undefined) this.#expires(key, row === undefined ? 0 : rowExpireAt(row));
      done(error, row);
    };
  }

  wrapVersionsRead(key: ByteString, done: VersionsDone): VersionsDone {
    return (error, read) => {
      for (const { expireAt } of read?.versions ?? []) this.#expires(key, expireAt);
      done(error, read);
    };
  }

  wrapCollectionRead<T extends Values>(
    key: ByteString,
    done: (error: CodedError | undefined, values: T | undefined) => void,
  ): typeof done {
    return (error, values) => {
      if (values !== undefined) this.#expires(key, values.nextExpiry);
      done(error, values);
    };
  }

  /** Reads the tracked keys that commands have read in some other way, such as in a transaction. */
  #probe(wall: number): void {
    const { limits } = this.#context;
    for (const [key, trackedAt] of this.#unread) {
      if (Math.abs(wall - trackedAt) < probeAfterMs) return;
      if (this.#probes >= backgroundConcurrency(probesMax, limits.requestsMax)) return;
      this.#unread.delete(key);
      this.#probes++;
      this.#readRow(key, (error, row) => {
        this.#probes--;
        if (error !== undefined) this.#changed(key);
        // The leader may have found the key alive by a clock that is behind.
        else if (row !== undefined) this.#probed(key, row, trackedAt - limits.clockOffsetMaxMs);
      });
    }
  }

  /** @param since what had expired by this wall-clock time was not part of the client's reply */
  #probed(key: ByteString, row: Row, since: number): void {
    for (const at of isTombstone(row) ? [] : [keyExpiryOf(row), firstFieldExpiryOf(row)])
      if (at > since) this.#keys.expires(key, at);
  }

  /** @param at expiry in wall-clock milliseconds; 0 for never */
  #expires(key: ByteString, at: number): void {
    this.#unread.delete(key);
    if (at === 0) return;
    if (this.#prefixes.size > 0) {
      const name = keyInDatabase(key);
      if ([...this.#prefixes.keys()].some((prefix) => name.startsWith(prefix)))
        this.#remember(key, placeholder);
    }
    this.#keys.expires(key, at);
  }

  // Invalidations for local clients.

  #invalidate(holder: Holder, key: ByteString | undefined): void {
    if (holder.client === undefined) return;
    this.#invalidations++;
    holder.client.invalidate(key);
  }

  /** Invalidates a key for all its holders. A client must read it again to be notified again. */
  #changed(key: ByteString): void {
    this.#unread.delete(key);
    for (const holder of this.#keys.take(key)) this.#invalidate(holder, key);
    if (this.#prefixes.size === 0) return;
    const name = keyInDatabase(key);
    for (const [prefix, holders] of this.#prefixes) {
      if (name.startsWith(prefix)) for (const holder of holders) this.#invalidate(holder, key);
    }
  }

  /** Invalidates all cached keys, because a change may have been missed. */
  #invalidateAll(): void {
    if (this.#clients.size === 0) return;
    this.#forgetKeys();
    for (const holder of this.#clients.values()) this.#invalidate(holder, undefined);
  }

  // Notifications between nodes.

  /**
   * Called when a local row changes, only if `isWanted`.
   *
   * @param isDeleted true if the row is about to be removed from storage; removing a dead row needs no
   *   notification
   */
  rowChanged(rowKey: RowKey, isDeleted: boolean): void {
    if (isInternalKey(rowKey, 2) || (isDeleted && this.#context.replica.isDead(rowKey))) return;
    const key = rowKeyUserKey(rowKey);
    for (const link of this.#notified.keys()) this.#notify(link, key);
    for (const link of this.#watches.get(key)?.peers ?? []) this.#notify(link, key);
    this.#watches.delete(key);
    if (this.#clients.size > 0) this.#changed(key);
  }

  #notify(link: Link, key: ByteString): void {
    const writer = this.#context.links.writer(link);
    if (writer !== undefined) writeChanged(writer, key);
  }

  #watch(link: Link, key: ByteString): void {
    const peers = this.#watches.get(key)?.peers ?? new Set();
    this.#watches.set(key, { peers: peers.add(link), isRecent: true });
    this.isWanted = true;
  }

  #ageWatches(now: number): void {
    this.#watchesAgedAt = now;
    for (const [key, watch] of this.#watches) {
      if (!watch.isRecent) this.#watches.delete(key);
      watch.isRecent = false;
    }
    this.#updateIsWanted();
  }

  #updateIsWanted(): void {
    this.isWanted = this.#notified.size + this.#clients.size + this.#watches.size > 0;
  }

  /** Invalidates everything, locally and on peers, because any row of this replica may have changed. */
  #invalidateEverywhere(): void {
    this.#notified = new Map();
    this.#refreshPeers();
    this.#invalidateAll();
  }

  /**
   * Updates the set of peers to notify. A new peer or connection may have missed changes, so it gets a full
   * invalidation.
   */
  #refreshPeers(): void {
    const notified = new Map<Link, number>();
    for (const link of this.#pubsub.peersInterestedIn(topic)) {
      if (!link.up) continue;
      notified.set(link, link.generation);
      if (this.#notified.get(link) === link.generation) continue;
      const writer = this.#context.links.writer(link);
      if (writer !== undefined) writeAnyChanged(writer);
    }
    this.#notified = notified;
    this.arePrefixesTracked =
      this.#prefixes.size > 0 || this.#pubsub.peersInterestedIn(prefixTopic).length > 0;
    this.#updateIsWanted();
  }

  message(link: Link, type: number, _id: number, reader: ByteReader): void {
    if (type === TRACKING_CHANGED) {
      const key = reader.text();
      this.onPeerChange(key);
      this.#changed(key);
    } else if (type === TRACKING_WATCH) this.#watch(link, reader.text());
    else if (type === TRACKING_ANY) this.#invalidateAll();
    else throw new CodedError('protocol', 'none', `tracking message of unknown type ${type}`);
  }

  framesLost(): void {
    this.#refreshPeers();
    this.#invalidateAll();
  }

  /**
   * Read results depend on which replicas are live: a fallback node may lack a key whose replica is down, and
   * nothing is written when that replica returns.
   */
  livenessChanged(): void {
    this.#invalidateEverywhere();
  }

  /** A former replica of a key no longer reports its changes. */
  topologyChanged(): void {
    this.#invalidateEverywhere();
  }

  tick(now: number): void {
    if (this.isWanted && now >= this.#watchesAgedAt + watchMs) this.#ageWatches(now);
    const { changes } = this.#context.readiness;
    if (changes !== this.#readiness && now >= this.#readinessAt) {
      this.#readiness = changes;
      // Other nodes served this replica's reads meanwhile, possibly with older data.
      this.#invalidateEverywhere();
      // A pause that nobody needed would defer a change of the start until the first clients have filled their caches.
      if (this.isWanted) this.#readinessAt = now + readinessPauseMs;
    }
    if (this.#clients.size === 0) return;
    const wall = this.#context.wall();
    this.#probe(wall);
    for (const key of this.#keys.expired(wall)) this.#changed(key);
  }

  endIteration(): void {
    const { changes } = this.#context.replica.flushes;
    if (changes === this.#flushes) return;
    this.#flushes = changes;
    this.#invalidateEverywhere();
  }
}
