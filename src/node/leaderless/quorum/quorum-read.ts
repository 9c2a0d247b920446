/**
 * The coordinator's side of a quorum read. See "Quorum reads" in
 * docs/internals/requests.md.
 *
 * The coordinator reads its own row and sends its timestamp to R-1 other replicas. Each replies that it has
 * the same row, or with an older timestamp, or with a newer row. R replies are reconciled, and stale replicas
 * are repaired. With a strict quorum and R+W>N, the repair is a blocking write-back, so that no later read
 * sees an older value (ABD: Attiya, Bar-Noy and Dolev 1995). Otherwise it follows the reply. A linearizable
 * read may need more than R replies (`readQuorumOf`).
 *
 * During rebalancing, some nodes read the old replica set and some the new. The result of a linearizable read
 * must then be on enough replicas of both, so the read prefers nodes that are in both and writes back to
 * both. If a new epoch changes the replica sets, the read restarts with its remaining time.
 *
 * No read waits for one slow replica, which may be the local one. A late reply is hedged within a budget, and
 * an overdue one in any case (`#awaitReplies`). If no replica is left to ask, the read turns to those that have
 * returned since it began (`#askAbsentReplicas`).
 *
 * In a sloppy quorum, fallback nodes answer for missing replicas from their hints. The coordinator may be one
 * of them.
 */

import { assert } from '../../../base/assert.ts';
import { CodedError, type ErrorCode } from '../../../base/errors.ts';
import {
  hasStrictQuorumOverlap,
  holdersNeeded,
  type Policy,
  quorumOf,
  readQuorumOf,
} from '../../../policy/policy.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { hedgeDelayMs, overdueDelayMs } from '../../../quorum/hedge.ts';
import {
  hasSameReplicaSets,
  type Plan,
  policyIn,
  reachableNodes,
  secondReplicaSetOf,
} from '../../../quorum/plan.ts';
import { ReadCore } from '../../../quorum/read-core.ts';
import { horizonOfRow, mergeReadRepair } from '../../../replica/read-repair-write.ts';
import type { ReadWaiter } from '../../../replica/replica.ts';
import { databaseOf } from '../../../ring/databases.ts';
import { isHeadKey, type RowKey, rowKeySlot } from '../../../rows/key.ts';
import {
  compareTimestamps,
  type Row,
  rowTimestamp,
  TIMESTAMP_NONE,
  type Timestamp,
} from '../../../rows/row.ts';
import { isDerivedTimestamp } from '../../../rows/siblings.ts';
import {
  markLane,
  writeFlushedUpTo,
  writeRead,
  writeReadRepair,
  writeWrite,
} from '../../../wire/messages.ts';
import { adoptFlushMark } from '../../cluster/identity/peer-flush-marks.ts';
import {
  isTooFarAhead,
  observeRow,
  observeTimestamp,
  timestampNow,
} from '../../cluster/identity/timestamps.ts';
import type { Link } from '../../cluster/peers/links.ts';
import { InFlightRequest } from '../../runtime/in-flight-requests.ts';
import { deadlineError, quorumError } from '../../runtime/request-errors.ts';
import type { QuorumLane } from './dependencies.ts';

/** Receives the reconciled row, live or not, and its timestamp. The row is undefined if there is none. */
export type QuorumReadDone = (
  error: CodedError | undefined,
  row: Row | undefined,
  timestamp: Timestamp,
) => void;

export interface ReadRequest {
  readonly rowKey: RowKey;
  readonly plan: Plan;
  readonly policy: Policy;
  /** Monotonic milliseconds. */
  readonly deadline: number;
  /** Fetch only the greatest timestamp: the first phase of an ABD write. */
  readonly timestampOnly?: boolean;
  /**
   * The read repairs a corrupt local row. No client sees the result, so there is no write-back, which with
   * N=2 would need the corrupt replica itself.
   */
  readonly isRepair?: boolean;
  /** How many other replicas may report a corrupt row, each reducing the quorum by one. */
  readonly corruptTolerated?: number;
  /** A leader holds locks meanwhile, so a reply is overdue much sooner than for a single client. */
  readonly isUrgent?: boolean;
}

export class QuorumRead extends InFlightRequest {
  readonly #lane: QuorumLane;
  readonly #rowKey: RowKey;
  #plan: Plan;
  /** The second replica set, if enough of it must also hold the result. */
  #second: readonly NodeId[] | undefined = undefined;
  readonly policy: Policy;
  readonly #isRepair: boolean;
  readonly #isUrgent: boolean;
  readonly #corruptToleratedMax: number;
  #corruptTolerated = 0;
  readonly #timestampOnly: boolean;
  #core: ReadCore;
  #done: QuorumReadDone[];
  /** The local timestamp that was sent to the peers. */
  #timestampSent: Timestamp = TIMESTAMP_NONE;
  #nextRemote = 0;
  #nextFallback = 0;
  /** Peers whose reply is outstanding. */
  #waiting: NodeId[] = [];
  #localWaiting = false;
  /** The receiver of the local row. A restart of the read replaces it. */
  #localReader: ReadWaiter = this.#newLocalReader();
  /** True if this node is a replica but may not answer, so its row does not count. */
  #localNotReady = false;
  /** The number of reachable replicas that may not answer, including this node. */
  #notReady = 0;
  /** True if the local row fails its checksum. */
  #localDamaged = false;
  /** When the first peer was asked, and when the latest was (by a hedge or after a failure). */
  #askedFirstAt = 0;
  #askedAt = 0;
  #askedLast: NodeId = '';
  /** When the outstanding replies are later than usual, and when they are overdue. */
  #hedgeAt = Number.POSITIVE_INFINITY;
  #overdueAt = Number.POSITIVE_INFINITY;
  /** True while a linearizable read waits for its write-back. */
  #writingBack = false;
  /** The tombstone horizon of a replica that replied with the reconciled row; 0 if unknown. */
  #horizon = 0;
  #finished = false;
  /** The size of the local row, once it has been read. */
  localRowBytes = 0;

  constructor(lane: QuorumLane, request: ReadRequest, done: QuorumReadDone) {
    super(request.deadline);
    this.#lane = lane;
    this.#rowKey = request.rowKey;
    this.#plan = request.plan;
    this.policy = request.policy;
    this.#timestampOnly = request.timestampOnly ?? false;
    this.#isRepair = request.isRepair ?? false;
    this.#isUrgent = request.isUrgent ?? false;
    this.#corruptToleratedMax = request.corruptTolerated ?? 0;
    this.#core = this.#coreOf(request.plan);
    this.#done = [done];
  }

  #coreOf(plan: Plan): ReadCore {
    const { length } = plan.replicas;
    const r = this.#isRepair
      ? this.policy.r
      : readQuorumOf(policyIn(plan, this.policy, length), this.#lane.n);
    return new ReadCore(quorumOf(r, length), this.#rowKey);
  }

  #policyIn(list: readonly NodeId[]): Policy {
    return policyIn(this.#plan, this.policy, list.length);
  }

  /**
   * True if fallback nodes may answer for missing replicas. They never do for a part of a large collection. A fallback node
   * has only hints and would report the part as absent, and the collection would then seem complete without it.
   */
  get #usesFallbacks(): boolean {
    return !this.policy.strict && isHeadKey(this.#rowKey);
  }

  /** Adds another reader of the same key from the same event-loop iteration. */
  join(done: QuorumReadDone): void {
    this.#done.push(done);
  }

  get isFinished(): boolean {
    return this.#finished;
  }

  /** True if this node is a replica, and its own row is among the replies. */
  get includesLocalReplica(): boolean {
    return this.#plan.selfIsReplica && this.#core.hasAnswered(this.#lane.node.self);
  }

  start(): void {
    const lane = this.#lane;
    if (!this.#prepare()) return;
    lane.node.inFlight.add(this);
    lane.node.hedgeBudget.earn();
    this.#readReplicas();
  }

  #readReplicas(): void {
    const lane = this.#lane;
    if (this.#localWaiting) lane.node.replica.read(this.#rowKey, this.#localReader);
    if (this.#finished) return;
    // The peers can be asked while the local row is still becoming durable.
    this.#askEnough();
    if (this.#finished || this.#writingBack || !this.#localWaiting) return;
    if (lane.node.links.isSlow(lane.node.self)) this.#hedge();
    else if (this.#waiting.length === 0) this.#awaitReplies(lane.node.now(), Number.POSITIVE_INFINITY);
  }

  /** Determines which nodes may answer. If there are too few, fails the read and returns false. */
  #prepare(): boolean {
    const lane = this.#lane;
    // A replica that may have lost data does not count itself.
    const strict = hasStrictQuorumOverlap(this.policy, lane.n);
    const { readiness } = lane.node;
    const { selfIsReplica, otherMask } = this.#plan;
    const ready = readiness.mayServeRead(rowKeySlot(this.#rowKey), strict);
    this.#localWaiting = selfIsReplica && ready;
    this.#localNotReady = selfIsReplica && !ready;
    this.#notReady = this.#localNotReady ? 1 : 0;
    this.#corruptTolerated = this.#corruptToleratedMax;
    const isJoint = otherMask !== 0 && strict && !this.#timestampOnly && !this.#isRepair;
    this.#second = isJoint ? secondReplicaSetOf(this.#plan) : undefined;
    const reachable = reachableNodes(this.#plan, this.#usesFallbacks, this.#localWaiting);
    if (reachable >= this.#core.needed) return true;
    this.#fail(quorumError(lane, 'read', reachable, this.#core.needed, 'none', this.#notReady));
    return false;
  }

  /** Restarts the read if the new epoch has different replica sets, discarding all replies. */
  override topologyChanged(): void {
    const lane = this.#lane;
    if (this.#finished) return;
    const plan = lane.plans.of(rowKeySlot(this.#rowKey));
    if (hasSameReplicaSets(plan, this.#plan)) {
      for (const peer of [...this.#waiting]) if (!lane.topology.has(peer)) this.#stopWaitingFor(peer);
      return;
    }
    this.#restart(plan);
  }

  #restart(plan: Plan): void {
    const lane = this.#lane;
    this.#plan = plan;
    this.#core = this.#coreOf(plan);
    this.#timestampSent = TIMESTAMP_NONE;
    this.#nextRemote = this.#nextFallback = 0;
    this.#waiting = [];
    this.#localDamaged = false;
    this.#askedLast = '';
    this.#hedgeAt = this.#overdueAt = Number.POSITIVE_INFINITY;
    this.#writingBack = false;
    this.#horizon = 0;
    this.#localReader = this.#newLocalReader();
    if (!this.#prepare()) return;
    lane.node.inFlight.renumber(this);
    this.#readReplicas();
  }

  /** Asks as many peers as the quorum still lacks. Fails the read if there are too few. */
  #askEnough(): void {
    while (this.#possible() < this.#core.needed && this.#askNext());
    const holders = this.#holdersToAsk;
    if (holders !== undefined) this.#askHolders(holders);
    this.#checkReachable();
    const isReading = !this.#finished && !this.#writingBack;
    if (isReading) this.#concludeIfEnough();
  }

  /** The replica set of which more than the read quorum is asked, so that no write-back need follow. */
  get #holdersToAsk(): readonly NodeId[] | undefined {
    return this.#second ?? (this.#core.needed > this.policy.r ? this.#plan.replicas : undefined);
  }

  /** Asks further replicas until those in a replica set could form its quorum of holders. */
  #askHolders(list: readonly NodeId[]): void {
    const { remotesLive } = this.#plan;
    const needed = holdersNeeded(this.#policyIn(list), list.length);
    const self = this.#localWaiting && list.includes(this.#lane.node.self) ? 1 : 0;
    const counts = (id: NodeId): boolean => this.#waiting.includes(id) || this.#core.hasAnswered(id);
    while (list.filter(counts).length + self < needed && this.#nextRemote < remotesLive.length) {
      if (!this.#askNext()) return;
    }
  }

  /** Returns true if an outstanding reply could make the write-back unnecessary. */
  #mayAvoidWriteBack(): boolean {
    const list = this.#holdersToAsk;
    if (
      list === undefined ||
      this.#writingBack ||
      compareTimestamps(this.#core.timestamp, TIMESTAMP_NONE) === 0
    )
      return false;
    if (this.#isReplicatedIn(list)) return false;
    const { links, self } = this.#lane.node;
    const isAwaited = (id: NodeId): boolean => list.includes(id) && !links.isSlow(id);
    return (this.#localWaiting && isAwaited(self)) || this.#waiting.some(isAwaited);
  }

  #possible(): number {
    return this.#core.answers + (this.#localWaiting ? 1 : 0) + this.#waiting.length;
  }

  #newLocalReader(): ReadWaiter {
    const reader: ReadWaiter = {
      local: (error, timestamp, row) => {
        if (this.#localReader === reader) this.#onLocalRow(error, timestamp, row);
      },
    };
    return reader;
  }

  #onLocalRow(error: CodedError | undefined, timestamp: Timestamp, row: Row | undefined): void {
    this.#localWaiting = false;
    // The reconciled row must not change during the write-back, since the acknowledgements refer to it.
    if (this.#finished || this.#writingBack) return;
    if (error !== undefined) {
      this.#localDamaged = error.code === 'corrupt' && this.#plan.selfIsReplica;
      this.#askEnough();
      return;
    }
    if (row !== undefined) this.localRowBytes = row.length;
    if (this.#waiting.length === 0) this.#timestampSent = timestamp;
    const { replica, self } = this.#lane.node;
    // Only a blocking write-back needs the horizon.
    const isReady = row !== undefined && this.policy.strict && this.#plan.selfIsReplica;
    // For a timestamp-only read, ignore the row, so that the greatest timestamp wins even among siblings.
    const counted = this.#timestampOnly ? undefined : row;
    this.#addReply(self, timestamp, counted, isReady ? horizonOfRow(replica, this.#rowKey) : 0);
  }

  /** Asks the next replica or fallback node. Returns false if none is left. */
  #askNext(): boolean {
    return this.#askReplica() || (this.#usesFallbacks && this.#askFallback());
  }

  #askReplica(): boolean {
    const lane = this.#lane;
    while (this.#nextRemote < this.#plan.remotesLive.length) {
      const peer = this.#plan.remotesLive[this.#nextRemote++]!;
      const link = lane.node.links.get(peer);
      if (link !== undefined && this.#ask(link)) return true;
    }
    return false;
  }

  /** Asks the next fallback node, which may be this node. Returns false if none is left. */
  #askFallback(): boolean {
    const lane = this.#lane;
    const { fallbacks } = this.#plan;
    while (this.#nextFallback < fallbacks.length) {
      const peer = fallbacks[this.#nextFallback++]!;
      if (peer === lane.node.self) {
        this.#localWaiting = true;
        lane.node.hints.read(this.#rowKey, this.#plan.replicas, this.#localReader);
        return true;
      }
      const link = lane.node.links.get(peer);
      if (link !== undefined && this.#ask(link)) return true;
    }
    return false;
  }

  #ask(link: Link): boolean {
    const lane = this.#lane;
    const writer = link.live ? lane.node.links.writer(link) : undefined;
    if (writer === undefined) return false;
    const peer = link.member.id;
    this.#askedAt = lane.node.now();
    if (this.#askedLast === '') this.#askedFirstAt = this.#askedAt;
    this.#askedLast = peer;
    this.#awaitReplies(this.#askedAt, hedgeDelayMs(link.replyTime.p95Ms));
    this.#waiting.push(peer);
    const isStrict = hasStrictQuorumOverlap(this.policy, lane.n);
    writeRead(
      markLane(writer, lane.scope),
      this.id,
      this.deadline - this.#askedAt,
      this.#timestampOnly,
      this.#rowKey,
      // A write that is not linearizable needs the key's timestamp only if that is ahead of this node's clock. So it sends
      // its clock's highest timestamp, and the replica can often rule out a later one without looking up the row.
      this.#timestampOnly && !isStrict ? lane.node.identity.highest() : this.#timestampSent,
      isStrict,
      // At R=N, every replica reads and verifies its whole row.
      this.policy.r < lane.n,
    );
    return true;
  }

  /**
   * Sets the times at which another replica is asked: `#hedgeAt` if the hedge budget allows, and `#overdueAt` in any case.
   * For an urgent read, the second depends on the reply time of the replica that would be asked instead. If all replicas are
   * slow, they therefore do not get additional reads.
   * @param usualMs the time within which the replica that was just asked usually replies
   */
  #awaitReplies(now: number, usualMs: number): void {
    const { interSiteRoundTripMs } = this.#lane;
    const { links, limits } = this.#lane.node;
    const spare = this.#plan.remotesLive[this.#nextRemote];
    const spareMs = spare === undefined ? 0 : (links.get(spare)?.replyTime.p95Ms ?? 0);
    const urgentMs = this.#isUrgent ? overdueDelayMs(links.slow.floorMs, spareMs) : Number.POSITIVE_INFINITY;
    const overdueMs = Math.min(urgentMs, limits.silenceMaxMs / 2);
    this.#overdueAt = now + overdueMs + interSiteRoundTripMs;
    this.#hedgeAt = now + Math.min(usualMs, overdueMs) + interSiteRoundTripMs;
  }

  override tick(now: number): void {
    if (now < this.#hedgeAt) return;
    const hasSpare = this.#nextRemote < this.#plan.remotesLive.length;
    if (this.#writingBack || !(hasSpare || this.#core.hasQuorum)) {
      if (now >= this.#overdueAt) this.#askAbsentReplicas(now);
    } else if (this.#core.hasQuorum) {
      // The read has its quorum, and was waiting only for a reply that could make the write-back unnecessary. That reply is
      // late, so the read goes on with the write-back.
      this.#conclude();
    } else if (now >= this.#overdueAt || this.#lane.node.hedgeBudget.spend()) this.#hedge();
    else this.#hedgeAt = this.#overdueAt;
  }

  /**
   * Asks the live replicas that were down or have refused, or sends them the write-back. A replica restarts within moments. If another
   * one's disk hangs, the read would otherwise wait for that until its deadline, although a quorum is available again.
   */
  #askAbsentReplicas(now: number): void {
    // A replica that has reported a corrupt row would reduce the quorum a second time.
    if (this.#corruptToleratedMax > 0) return;
    this.#awaitReplies(now, Number.POSITIVE_INFINITY);
    // A replica that is still not ready refuses again, and must count once.
    this.#notReady = this.#localNotReady ? 1 : 0;
    for (const peer of this.#plan.replicas) {
      const link = this.#lane.node.links.get(peer);
      if (link?.live !== true || this.#waiting.includes(peer)) continue;
      if (!this.#writingBack) {
        if (!this.#core.hasAnswered(peer)) this.#ask(link);
      } else if (this.#core.holders([peer]) === 0 && this.#repair(peer, this.id)) this.#waiting.push(peer);
    }
  }

  /** Asks one more replica. A fallback node cannot answer for a replica that is only slow. */
  #hedge(): void {
    if (this.#askReplica()) this.#lane.node.counters.hedges++;
  }

  override readEqual(peer: NodeId): void {
    this.#onReply(peer, this.#timestampSent, undefined);
  }

  override readTimestamp(peer: NodeId, timestamp: Timestamp): void {
    // A greater timestamp without a row would be mistaken for a flush mark.
    if (!this.#timestampOnly && compareTimestamps(timestamp, this.#timestampSent) > 0) {
      throw new CodedError('protocol', 'none', 'a READ_TIMESTAMP above the requested timestamp');
    }
    this.#onReply(peer, timestamp, undefined);
  }

  override readRow(peer: NodeId, row: Row, horizon: number): void {
    this.#onReply(peer, rowTimestamp(row), row, horizon);
  }

  override readFlushedUpTo(peer: NodeId, timestamp: Timestamp): void {
    adoptFlushMark(this.#lane.node, timestamp, databaseOf(this.#rowKey, 2));
    this.#onReply(peer, timestamp, undefined);
  }

  #onReply(peer: NodeId, timestamp: Timestamp, row: Row | undefined, horizon = 0): void {
    const at = this.#waiting.indexOf(peer);
    if (at < 0 || this.#writingBack) return;
    this.#waiting.splice(at, 1);
    const askedAt = peer === this.#askedLast ? this.#askedAt : this.#askedFirstAt;
    this.#lane.node.links.get(peer)?.replyTime.sample(this.#lane.node.now() - askedAt);
    observeTimestamp(this.#lane.node, timestamp);
    this.#addReply(peer, timestamp, row, horizon);
  }

  #addReply(from: NodeId, timestamp: Timestamp, row: Row | undefined, horizon: number): void {
    const before = this.#core.timestamp;
    this.#core.add(from, timestamp, row);
    const after = this.#core.timestamp;
    const isUnchanged = compareTimestamps(after, before) === 0;
    // A row merged from the siblings of two replicas was held by neither, so it has no horizon.
    if (compareTimestamps(after, timestamp) === 0)
      this.#horizon = isUnchanged ? Math.max(this.#horizon, horizon) : horizon;
    else if (!isUnchanged) this.#horizon = 0;
    this.#concludeIfEnough();
  }

  #concludeIfEnough(): void {
    if (this.#core.hasQuorum && !this.#mayAvoidWriteBack()) this.#conclude();
  }

  #conclude(): void {
    const lane = this.#lane;
    if (this.#timestampOnly) {
      this.#succeed();
      return;
    }
    const linearizable = hasStrictQuorumOverlap(this.policy, lane.n) && !this.#isRepair;
    if (
      linearizable &&
      !this.#isReplicated() &&
      compareTimestamps(this.#core.timestamp, TIMESTAMP_NONE) > 0
    ) {
      this.#writeBack();
      return;
    }
    this.#succeed();
    this.#repairAfter();
  }

  /**
   * Returns true if enough replicas hold the reconciled row, in each replica set that later reads may use.
   */
  #isReplicated(): boolean {
    const { replicas } = this.#plan;
    return (
      this.#isReplicatedIn(replicas) && (this.#second === undefined || this.#isReplicatedIn(this.#second))
    );
  }

  #isReplicatedIn(list: readonly NodeId[]): boolean {
    return this.#core.holders(list) >= holdersNeeded(this.#policyIn(list), list.length);
  }

  #repairAfter(): void {
    // Fallback nodes need no repair.
    const behind = this.#core.staleReplicas().filter((peer) => this.#plan.replicas.includes(peer));
    if (behind.length === 0) return;
    this.#lane.node.counters.repairsAfter += behind.length;
    for (const peer of behind) this.#repair(peer, 0);
  }

  /**
   * Sends the reconciled row to a replica, possibly this node. Returns false if it cannot be delivered.
   * @param id the request that awaits the acknowledgement; 0 for none
   */
  #repair(peer: NodeId, id: number): boolean {
    const { row, timestamp } = this.#core;
    assert(
      row !== undefined || !isDerivedTimestamp(timestamp),
      'a read repair without a row is a flush mark',
    );
    if (peer === this.#lane.node.self) return this.#repairLocally(id !== 0);
    const writer = this.#lane.node.links.writerTo(peer);
    if (writer === undefined) return false;
    if (row === undefined) writeFlushedUpTo(writer, id, timestamp, databaseOf(this.#rowKey, 2));
    else if (this.#horizon === 0) writeWrite(writer, id, this.#rowKey, row);
    else writeReadRepair(writer, id, this.#rowKey, row, this.#horizon);
    return true;
  }

  /** Returns false if the timestamp is too far ahead. */
  #repairLocally(isAwaited: boolean): boolean {
    const lane = this.#lane;
    const core = this.#core;
    const { row, timestamp } = core;
    if (isTooFarAhead(lane.node, timestamp)) return false;
    const stored = (error?: CodedError): void => {
      // If the read has restarted, this acknowledgement may be for a different row.
      if (core !== this.#core) return;
      if (error === undefined) this.storedBy(lane.node.self);
      else this.refusedBy(lane.node.self, error.code);
    };
    const waiter = isAwaited ? { stored } : undefined;
    if (row === undefined) return adoptFlushMark(lane.node, timestamp, databaseOf(this.#rowKey, 2), waiter);
    // Observe again: a timestamp that was too far ahead on arrival may be acceptable now, and every stored row
    // must advance the HLC.
    observeRow(lane.node, row);
    mergeReadRepair(lane.node.replica, this.#rowKey, row, this.#horizon, waiter);
    return true;
  }

  #writeBack(): void {
    const lane = this.#lane;
    if (isTooFarAhead(lane.node, this.#core.timestamp)) {
      const message = 'the newest row of this key has a timestamp too far ahead, so no replica accepts it';
      this.#fail(new CodedError('clock-offset', 'none', message));
      return;
    }
    this.#writingBack = true;
    lane.node.counters.repairsBlocking++;
    // Send the row to every replica not known to hold it: one that has not replied may be needed for the
    // quorum.
    const behind = this.#core.staleReplicas();
    const unasked = this.#plan.remotesLive.slice(this.#nextRemote);
    const { selfIsReplica, selfIsTarget, othersLive } = this.#plan;
    if (this.#localWaiting || this.#localNotReady) behind.push(lane.node.self);
    const recipients = [...behind, ...this.#waiting, ...unasked];
    if (this.#second !== undefined) {
      if (selfIsTarget && !selfIsReplica) recipients.push(lane.node.self);
      recipients.push(...othersLive);
    }
    // Register all of them first, because the local replica may acknowledge synchronously.
    this.#waiting = [...recipients];
    for (const peer of recipients) {
      if (!this.#finished && !this.#repair(peer, this.id)) this.#stopWaitingFor(peer);
    }
    this.#checkReachable();
  }

  override storedBy(peer: NodeId): void {
    const at = this.#waiting.indexOf(peer);
    if (!this.#writingBack || this.#finished || at < 0) return;
    this.#waiting.splice(at, 1);
    this.#lane.node.peerRecords.acknowledgedTimestamp(peer, this.#core.timestamp);
    this.#core.repaired(peer);
    if (this.#isReplicated()) this.#succeed();
  }

  override refusedBy(peer: NodeId, code: ErrorCode): void {
    if (code === 'corrupt' && this.#corruptTolerated > 0 && this.#waiting.includes(peer)) {
      this.#corruptTolerated--;
      this.#core.needed--;
      this.#waiting.splice(this.#waiting.indexOf(peer), 1);
      if (this.#core.hasQuorum) this.#conclude();
      else this.#askEnough();
      return;
    }
    if (code === 'unavailable' && !this.#writingBack && this.#waiting.includes(peer)) this.#notReady++;
    this.#stopWaitingFor(peer);
  }

  override peerLost(peer: NodeId): void {
    // For a removed member, `topologyChanged` follows and restarts the read.
    if (this.#lane.topology.has(peer)) this.#stopWaitingFor(peer);
  }

  /** The reply may have been lost, and a hedge may not follow, so the peer is asked again. */
  override framesLost(peer: NodeId): void {
    const at = this.#waiting.indexOf(peer);
    if (this.#finished || at < 0) return;
    if (this.#writingBack) {
      if (!this.#repair(peer, this.id)) this.#stopWaitingFor(peer);
      return;
    }
    this.#waiting.splice(at, 1);
    if (!this.#ask(this.#lane.node.links.get(peer)!)) this.#askEnough();
  }

  /**
   * A restarted holder may have lost the reconciled row, so it gets the
   * write-back too.
   */
  override peerRestarted(peer: NodeId): void {
    if (!this.#core.onRestart(peer) || !this.#writingBack || this.#finished) return;
    this.#waiting.push(peer);
    if (!this.#lane.node.links.isLive(peer) || !this.#repair(peer, this.id)) this.#stopWaitingFor(peer);
  }

  #stopWaitingFor(peer: NodeId): void {
    const at = this.#waiting.indexOf(peer);
    if (at < 0) return;
    this.#waiting.splice(at, 1);
    if (this.#writingBack) this.#checkReachable();
    else this.#askEnough();
  }

  /** Fails the read if the outstanding replies can no longer form a quorum. */
  #checkReachable(): void {
    if (this.#finished) return;
    if (this.#writingBack) {
      this.#checkHolders(this.#plan.replicas);
      if (this.#second !== undefined) this.#checkHolders(this.#second);
      return;
    }
    const possible = this.#possible();
    if (possible >= this.#core.needed) return;
    this.#fail(quorumError(this.#lane, 'read', possible, this.#core.needed, 'none', this.#notReady));
  }

  /** Fails the read if too few replicas of a set hold the reconciled row or may still acknowledge it. */
  #checkHolders(list: readonly NodeId[]): void {
    if (this.#finished) return;
    const possible = this.#core.holders(list) + this.#waiting.filter((id) => list.includes(id)).length;
    const needed = holdersNeeded(this.#policyIn(list), list.length);
    // A replica that may not answer reads can still store the write-back, so none counts as not ready.
    if (possible < needed) this.#fail(quorumError(this.#lane, 'read', possible, needed, 'none', 0));
  }

  override expire(): void {
    this.#fail(deadlineError(this.#lane.node, 'read', 'none'));
  }

  #succeed(): void {
    this.#finish();
    const { row, timestamp } = this.#core;
    for (const done of this.#done) done(undefined, row, timestamp);
    if (this.#localDamaged && !this.#timestampOnly)
      replaceCorruptRow(this.#lane, this.#rowKey, this.#core, this.policy);
  }

  #fail(error: CodedError): void {
    if (this.#finished) return;
    this.#finish();
    for (const done of this.#done) done(error, undefined, TIMESTAMP_NONE);
  }

  #finish(): void {
    this.#finished = true;
    if (this.id !== 0) this.#lane.node.inFlight.remove(this);
  }
}

/** Replaces a corrupt local row with the row reconciled from the other replicas. */
function replaceCorruptRow(
  lane: QuorumLane,
  rowKey: RowKey,
  { row, timestamp }: ReadCore,
  policy: Policy,
): void {
  if (isTooFarAhead(lane.node, timestamp)) return;
  observeTimestamp(lane.node, timestamp);
  if (hasStrictQuorumOverlap(policy, lane.n)) {
    if (lane.node.replica.merger.replaceDamaged(rowKey, row, timestampNow(lane.node)))
      lane.node.counters.repairsAfter++;
  } else if (row !== undefined) {
    // A smaller or sloppy quorum may have missed the newest row, so replace the local one only if this is not
    // older.
    lane.node.counters.repairsAfter++;
    lane.node.replica.merge(rowKey, row, undefined);
  }
}
