/**
 * Completes a cached large collection, so that it contains every part that its head row covers. The local
 * parts are applied first. If some are missing, the other replicas list the timestamps of their parts, and
 * each part that differs is read from a quorum. If R+W≤N, parts may still be missing (`Layout.mayLackParts`).
 *
 * A remote collection that was complete before first asks only for the parts that have changed since (`recent-parts.ts`).
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError, caught, type ErrorCode } from '../../../base/errors.ts';
import { hasStrictQuorumOverlap, quorumOf } from '../../../policy/policy.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { AcknowledgementTracker } from '../../../quorum/acknowledgement-tracker.ts';
import { type Plan, policyIn } from '../../../quorum/plan.ts';
import { rowKeySlot } from '../../../rows/key.ts';
import { type Timestamp, timestampTime } from '../../../rows/row.ts';
import { writeList } from '../../../wire/part-messages.ts';
import { backgroundConcurrency, InFlightRequest } from '../../runtime/in-flight-requests.ts';
import { deadlineError, quorumError } from '../../runtime/request-errors.ts';
import type { CachedCollection } from './collection-cache.ts';
import type { Collections, Head, PartReader, PendingRows } from './collections.ts';
import type { CollectionsLane } from './dependencies.ts';

const concurrentReadsMax = 64;
/** The parts of a remote collection are indexed in steps of this many, as they arrive. */
const remotePartsPerStep = 24;

/** The subset of `open-collections.ts` that this file needs. */
interface CachedCollections {
  open: Collections['open'];
  follow(cached: CachedCollection, head: Head, pending: PendingRows | undefined): boolean;
  /** Returns an error if a remote collection has outgrown the memory for indexes. */
  grew(cached: CachedCollection): CodedError | undefined;
  complete(cached: CachedCollection, head: Head): void;
}

export class PartFetch extends InFlightRequest {
  readonly #lane: CollectionsLane;
  readonly #collections: CachedCollections;
  readonly #cached: CachedCollection;
  readonly #head: Head;
  readonly #pending: PendingRows | undefined;
  readonly #reader: PartReader;
  readonly #done: (error: CodedError | undefined) => void;
  #isFinished = false;
  /**
   * The replicas that have listed their parts, including this node. `#outstanding` counts the lists still
   * expected from each.
   */
  #listed: AcknowledgementTracker;
  #outstanding: Map<NodeId, number> = new Map();
  /** Once enough replicas have listed, the others are awaited until then. Monotonic milliseconds. */
  #awaitedUntil = Number.POSITIVE_INFINITY;
  /** Parts whose version on another replica differs from the indexed one. */
  readonly #differing: Set<ByteString> = new Set();
  /** While set, only the parts that have changed since this time are listed. Such lists do not count as a comparison. */
  #since: number | undefined;

  constructor(
    lane: CollectionsLane,
    collections: CachedCollections,
    cached: CachedCollection,
    head: Head,
    pending: PendingRows | undefined,
    reader: PartReader,
    done: (error: CodedError | undefined) => void,
  ) {
    super(reader.deadline());
    this.#lane = lane;
    this.#collections = collections;
    this.#cached = cached;
    this.#head = head;
    this.#pending = pending;
    this.#reader = reader;
    this.#done = done;
    const { isRemote, lastTimestamp } = cached;
    const mayListChanged = isRemote && lastTimestamp !== undefined;
    this.#since = mayListChanged ? timestampTime(lastTimestamp) : undefined;
    this.#listed = new AcknowledgementTracker(this.#plan, 0, 0);
  }

  start(): void {
    this.#lane.node.inFlight.add(this);
    if (this.#cached.waiting === undefined) this.#refresh();
    else this.#wait();
  }

  #wait(): void {
    this.#cached.waiting!.push((error) => {
      if (error !== undefined) this.#finish(error);
      else this.#refresh();
    });
  }

  /** @param isCompared true once the parts that differ from those of the other replicas have been read */
  #refresh(isCompared = false): void {
    if (this.#isFinished) return;
    const { damaged } = this.#cached;
    let isSame = true;
    try {
      isSame = this.#collections.follow(this.#cached, this.#head, this.#pending);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      if (damaged.size === 0) {
        this.#finish(error);
        return;
      }
    }
    // Corrupt parts were found, just now or by an earlier command.
    if (isSame && damaged.size > 0) {
      const elements = [...damaged];
      damaged.clear();
      this.#read(elements, 1, () => this.#refresh(isCompared));
      return;
    }
    if (!isSame) {
      // The collection was written while it was being checked.
      this.#isFinished = true;
      this.#lane.node.inFlight.remove(this);
      this.#collections.open(this.#head, this.#pending, this.#reader, this.#done);
    } else if (this.#cached.timestamp !== undefined) this.#finish(undefined);
    else if (isCompared) {
      // Another site's head row may have arrived before its parts.
      const mayBeEarly = this.#lane.sites?.hasOthers === true;
      this.#cached.collection.mayLackParts =
        mayBeEarly || this.#listed.acknowledgementsLeast < this.#sufficient;
      this.#cached.comparedAt = this.#lane.node.now();
      this.#collections.complete(this.#cached, this.#head);
      this.#finish(undefined);
    } else this.#requestLists();
  }

  #requestLists(): void {
    const { plans } = this.#lane;
    const { links, readiness, self } = this.#lane.node;
    const slot = rowKeySlot(this.#head.rowKey);
    const plan = plans.of(slot);
    const linearizable = hasStrictQuorumOverlap(this.#reader.policy, this.#lane.n);
    this.#listed = new AcknowledgementTracker(plan, 0, 0);
    this.#outstanding = new Map();
    this.#awaitedUntil = Number.POSITIVE_INFINITY;
    if (readiness.mayServeRead(slot, linearizable)) this.#listed.storedBy(self);
    const { series } = this.#cached.collection;
    for (const peer of this.#needsOthers ? plan.targets : []) {
      const writer = peer !== self && links.isLive(peer) ? links.writerTo(peer) : undefined;
      if (writer === undefined) continue;
      this.#outstanding.set(peer, series.length);
      for (const one of series)
        writeList(writer, this.id, linearizable, this.#head.rowKey + one, this.#since);
    }
    this.#check();
  }

  get #needed(): number {
    const { n } = this.#lane;
    const { policy } = this.#reader;
    const { length } = this.#plan.replicas;
    // Linearizable keys need a majority, even if R is smaller.
    return Math.max(
      quorumOf(policy.r, length),
      hasStrictQuorumOverlap(policy, n) ? Math.floor(length / 2) + 1 : 1,
    );
  }

  /** The number of replicas that intersects every write quorum. If R+W≤N, it is more than `#needed`. */
  get #sufficient(): number {
    const { length } = this.#plan.replicas;
    return length - quorumOf(policyIn(this.#plan, this.#reader.policy, length).w, length) + 1;
  }

  get #plan(): Plan {
    return this.#lane.plans.of(rowKeySlot(this.#head.rowKey));
  }

  get #needsOthers(): boolean {
    return this.#listed.acknowledgementsLeast < Math.max(this.#needed, this.#sufficient);
  }

  listedBy(peer: NodeId, parts: ReadonlyMap<ByteString, Timestamp>): void {
    const left = this.#outstanding.get(peer);
    if (left === undefined || this.#isFinished) return;
    for (const [element, timestamp] of parts)
      if (!this.#cached.collection.hasPart(element, timestamp)) this.#differing.add(element);
    if (left > 1) this.#outstanding.set(peer, left - 1);
    else {
      this.#outstanding.delete(peer);
      this.#listed.storedBy(peer);
    }
    this.#check();
  }

  override refusedBy(peer: NodeId, _code: ErrorCode): void {
    this.peerLost(peer);
  }

  override peerLost(peer: NodeId): void {
    if (this.#outstanding.delete(peer)) this.#check();
  }

  /** A list may have been lost, so all are requested again. */
  override framesLost(peer: NodeId): void {
    if (this.#outstanding.has(peer)) this.topologyChanged();
  }

  override topologyChanged(): void {
    if (this.#isFinished || this.#cached.waiting !== undefined) return;
    this.#lane.node.inFlight.renumber(this);
    this.#requestLists();
  }

  override tick(): void {
    if (this.#outstanding.size > 0) this.#check();
  }

  /** Returns true if the outstanding lists are needed, or may still come soon. A slow replica counts like one that is down. */
  #awaitsLists(): boolean {
    const { interSiteRoundTripMs } = this.#lane;
    const { links, now } = this.#lane.node;
    if (this.#listed.acknowledgementsLeast < this.#needed) return true;
    if ([...this.#outstanding.keys()].every((peer) => links.isSlow(peer))) return false;
    if (!this.#needsOthers)
      this.#awaitedUntil = Math.min(this.#awaitedUntil, now() + links.slow.floorMs + interSiteRoundTripMs);
    return now() < this.#awaitedUntil;
  }

  #check(): void {
    if (this.#isFinished || (this.#outstanding.size > 0 && this.#awaitsLists())) return;
    this.#outstanding.clear();
    const have = this.#listed.acknowledgementsLeast;
    if (have < this.#needed) this.#finish(quorumError(this.#lane, 'read', have, this.#needed, 'fail'));
    else {
      const elements = [...this.#differing];
      this.#differing.clear();
      const isCompared = this.#since === undefined;
      this.#read(elements, Math.min(have, this.#sufficient), () => {
        // A late list of changed parts must not be taken for the complete list that may be requested next.
        if (!isCompared) this.#lane.node.inFlight.renumber(this);
        this.#since = undefined;
        this.#refresh(isCompared);
      });
    }
  }

  #read(left: ByteString[], replicasMin: number, done: () => void): void {
    let reading = 0;
    const { requestsMax } = this.#lane.node.limits;
    const concurrency = backgroundConcurrency(concurrentReadsMax, requestsMax);
    const next = (): void => {
      while (left.length > 0 && reading < concurrency && !this.#isFinished) {
        const element = left.pop()!;
        reading++;
        this.#reader.read(this.#head.rowKey + element, replicasMin, (error, row) => {
          reading--;
          if (error !== undefined) this.#finish(error);
          else this.#cached.fetched.set(element, row);
          if (error === undefined || !this.#cached.isRemote) this.#cached.changed.add(element);
          if (this.#cached.isRemote && !this.#isFinished) this.#indexRemoteParts();
          next();
        });
      }
      if (left.length === 0 && reading === 0 && !this.#isFinished) done();
    };
    next();
  }

  #indexRemoteParts(): void {
    const cached = this.#cached;
    cached.advancedAt = this.#lane.node.now();
    if (cached.changed.size < remotePartsPerStep) return;
    const failure = caught(() => {
      this.#collections.follow(cached, this.#head, this.#pending);
      return this.#collections.grew(cached);
    });
    if (failure !== undefined) this.#finish(failure);
  }

  override expire(): void {
    const lane = this.#lane;
    this.deadline = this.#reader.deadline();
    if (lane.node.inFlight.closed || lane.node.now() >= this.deadline)
      this.#finish(deadlineError(lane.node, 'load of a large collection', 'fail'));
  }

  #finish(error: CodedError | undefined): void {
    if (this.#isFinished) return;
    this.#isFinished = true;
    this.#lane.node.inFlight.remove(this);
    this.#done(error);
  }
}
