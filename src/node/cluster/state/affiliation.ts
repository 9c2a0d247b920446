/**
 * Knows the cluster to which this node's data belongs, and admits only peers of that cluster (`src/ports/cluster-check.ts`).
 *
 * | This node \ the peer | a member with an id | unnamed | empty |
 * |---|---|---|---|
 * | a member with an id | if the ids are equal | if it is a founder that has yet to store the id | yes |
 * | unnamed | yes; the member decides | yes | yes |
 * | empty | not yet | not yet | yes |
 *
 * An empty node could otherwise connect to two clusters, and carry the rows or a flush of one into the other. So it first collects
 * the introductions of the members, stores the cluster to which most of them belong, and then connects to that cluster alone.
 */

import { ByteReader, type ByteString, ByteWriter } from '../../../base/bytes.ts';
import type { ClusterCheck, ClusterId, Introduction, PeerRefusal } from '../../../ports/cluster-check.ts';
import type { Storage } from '../../../ports/storage.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { readMetadata } from '../../../replica/stored-bytes.ts';
import type { Stranger } from '../../api/cluster.ts';
import type { AgreementContext } from '../agreement/dependencies.ts';
import { identityKey } from '../identity/identity.ts';
import { DISK_RECORD_WAIT_MS } from '../identity/peer-records.ts';
import {
  affiliationKey,
  affiliationRecord,
  NO_CLUSTER,
  type StateStore,
  storedAffiliation,
  UNNAMED_CLUSTER,
} from './state-store.ts';

/** The entry that identifies the directories from which an unnamed cluster got its id. */
export const FOUNDERS_ENTRY: ByteString = 'founders';

/** A refused peer redials every five seconds. One that has not done so for this long is no longer reported. */
const strangerMs = 12_000;
const handshakesMax = 1024;

export function encodeFounders(actors: readonly number[]): Uint8Array {
  const writer = new ByteWriter(64);
  for (const actor of actors) writer.u48(actor);
  return writer.take();
}

function isFounder(entry: Uint8Array | undefined, actor: number): boolean {
  const reader = new ByteReader(entry ?? new Uint8Array());
  while (reader.remaining > 0) if (reader.u48() === actor) return true;
  return false;
}

/** A peer's latest handshake. */
interface Handshake {
  readonly introduction: Introduction;
  /** Monotonic milliseconds. */
  readonly at: number;
  readonly refusal: PeerRefusal | undefined;
}

export interface AffiliationHost {
  /** See `Transport.disconnect`. */
  disconnect(peer: NodeId, reason: string): void;
  /** Called when an empty node has chosen a cluster. */
  affiliated(): void;
}

export class Affiliation implements ClusterCheck {
  readonly #context: AgreementContext;
  readonly #store: StateStore;
  readonly #host: AffiliationHost;
  /** An id, `NO_CLUSTER` or `UNNAMED_CLUSTER`. The state's id takes precedence. */
  #recorded: string;
  /** True for the directory of an earlier release, which has that release's rules. */
  readonly isFormerDirectory: boolean;
  #isStarted = false;
  #isChoosing = false;
  /** Monotonic time at which an empty node first met a member with data. */
  #metAt: number = Number.POSITIVE_INFINITY;
  readonly #handshakes: Map<NodeId, Handshake> = new Map();

  /**
   * @param joined the id that a joining node got from a member
   * @throws CodedError if storage cannot be read
   */
  constructor(
    context: AgreementContext,
    storage: Pick<Storage, 'get'>,
    store: StateStore,
    joined: ClusterId | undefined,
    host: AffiliationHost,
  ) {
    this.#context = context;
    this.#store = store;
    this.#host = host;
    const stored = storedAffiliation(storage);
    this.isFormerDirectory =
      stored === undefined && store.state === undefined && readMetadata(storage, identityKey) !== undefined;
    this.#recorded = this.isFormerDirectory ? UNNAMED_CLUSTER : (stored ?? NO_CLUSTER);
    if (this.#recorded === NO_CLUSTER && joined !== undefined) this.#recorded = joined;
  }

  /** Call it before a new node's identity is stored, or its directory would pass for one of an earlier release. */
  start(): void {
    this.#isStarted = true;
    if (this.isFormerDirectory || this.#store.state !== undefined) return;
    this.#context.identity.affiliation ??= NO_CLUSTER;
    this.#context.replica.writeMetadata(affiliationKey, affiliationRecord(this.#recorded), {
      stored: () => {},
    });
  }

  get #cluster(): string {
    return this.#store.state?.clusterId ?? this.#recorded;
  }

  get clusterId(): ClusterId | undefined {
    return this.#cluster === NO_CLUSTER || this.isUnnamed ? undefined : this.#cluster;
  }

  get isUnnamed(): boolean {
    return this.#cluster === UNNAMED_CLUSTER;
  }

  get introduction(): Introduction | undefined {
    const { clusterId } = this;
    if (!this.#isStarted) return undefined;
    if (clusterId !== undefined) return { kind: 'member', clusterId };
    return this.isUnnamed ? { kind: 'unnamed', actor: this.#context.identity.actor } : { kind: 'empty' };
  }

  admit(peer: NodeId, introduction: Introduction): PeerRefusal | undefined {
    const { now, log } = this.#context;
    const refusal = this.#refusalOf(peer, introduction);
    if (refusal?.isPending === false && refusal.reason !== this.#handshakes.get(peer)?.refusal?.reason)
      log.write('alarm', 'wrong-cluster', { peer, meaning: refusal.reason });
    if (this.#handshakes.size >= handshakesMax) this.#handshakes.clear();
    this.#handshakes.set(peer, { introduction, at: now(), refusal });
    this.tick(now());
    return refusal;
  }

  #refusalOf(peer: NodeId, introduction: Introduction): PeerRefusal | undefined {
    const { self } = this.#context;
    const { clusterId } = this;
    const { state } = this.#store;
    const pending = { reason: `"${self}" has yet to learn to which cluster it belongs`, isPending: true };
    const refuse = (what: string, action: string): PeerRefusal => ({
      reason: `wrong cluster: "${self}" belongs to cluster ${clusterId}, and "${peer}" ${what}. They have exchanged no data. ${action}`,
      isPending: false,
    });
    if (!this.#isStarted) return pending;
    if (introduction.kind === 'empty' || this.isUnnamed) return undefined;
    if (clusterId === undefined) return pending;
    const useRightDirectory =
      'Stop the node that has the wrong data directory, and start it with the right one or an empty one';
    if (introduction.kind === 'member')
      return introduction.clusterId === clusterId
        ? undefined
        : refuse(`to cluster ${introduction.clusterId}`, useRightDirectory);
    if (state === undefined) return pending;
    // A founder may have stopped before it learned the id. Any other directory without one is from elsewhere.
    if (isFounder(state.entries.get(FOUNDERS_ENTRY), introduction.actor)) return undefined;
    return refuse(
      'has the data of a cluster of release 0.5.0 or earlier, which has no id',
      useRightDirectory,
    );
  }

  /** Call it when the cluster has got its id. A peer that was admitted before may have been replaced since the founding began. */
  checkPeersAgain(): void {
    for (const [peer, { introduction, refusal }] of this.#handshakes) {
      const late = refusal === undefined ? this.#refusalOf(peer, introduction) : undefined;
      if (late !== undefined) this.#host.disconnect(peer, late.reason);
    }
  }

  get strangers(): readonly Stranger[] {
    const now = this.#context.now();
    return [...this.#handshakes]
      .filter(([, { refusal, at }]) => refusal?.isPending === false && now - at < strangerMs)
      .map(([node, { introduction }]) => ({
        node,
        clusterId: introduction.kind === 'member' ? introduction.clusterId : undefined,
      }));
  }

  /** The nodes with data that have recently dialled this one, although it does not know them as members. */
  get outsiders(): readonly NodeId[] {
    const { links, now } = this.#context;
    return [...this.#handshakes].flatMap(([peer, { introduction, at }]) =>
      links.get(peer) === undefined && introduction.kind !== 'empty' && now() - at < strangerMs ? peer : [],
    );
  }

  /** Lets an empty node choose its cluster. */
  tick(now: number): void {
    if (!this.#isStarted || this.#cluster !== NO_CLUSTER || this.#isChoosing) return;
    const members = [...this.#context.links.all()].map(({ member }) => member.id);
    const [first] = this.#votesOf(members);
    if (first === undefined) return;
    // A member that has joined since this node's configuration was written is an outsider here, but so is a node of a discarded
    // cluster that still dials this address. An outsider can therefore prevent a choice, but not make one.
    const [second = []] = this.#votesOf([...members, ...this.outsiders]).filter(
      ([each]) => each !== first[0],
    );
    this.#metAt = Math.min(this.#metAt, now);
    const isWaiting = now - this.#metAt < DISK_RECORD_WAIT_MS;
    const silent = isWaiting ? members.filter((id) => !this.#handshakes.has(id)).length : 0;
    if (first.length > second.length + silent) this.#choose(first[0]!);
  }

  /** Returns the clusters of the peers that have data, in one list for each cluster, with the longest first. */
  #votesOf(peers: readonly NodeId[]): string[][] {
    const clusters = peers.flatMap((peer) => {
      const introduction = this.#handshakes.get(peer)?.introduction;
      if (introduction === undefined || introduction.kind === 'empty') return [];
      return introduction.kind === 'member' ? introduction.clusterId : UNNAMED_CLUSTER;
    });
    return [...Map.groupBy(clusters, (cluster) => cluster).values()].sort((a, b) => b.length - a.length);
  }

  #choose(cluster: string): void {
    const { replica, links, log } = this.#context;
    this.#isChoosing = true;
    const stored = (error: unknown): void => {
      this.#isChoosing = false;
      if (error !== undefined) return;
      if (this.#store.state !== undefined) {
        // The state has arrived meanwhile, on a connection from before the founding.
        replica.writeMetadata(affiliationKey, affiliationRecord(this.#cluster), { stored: () => {} });
        return;
      }
      this.#recorded = cluster;
      log.write('info', 'cluster-chosen', { cluster });
      this.#host.affiliated();
      // The connected peers are empty, and may choose another cluster.
      for (const { member } of links.all())
        this.#host.disconnect(member.id, 'this node has chosen its cluster');
    };
    replica.writeMetadata(affiliationKey, affiliationRecord(cluster), { stored }, true);
  }
}
