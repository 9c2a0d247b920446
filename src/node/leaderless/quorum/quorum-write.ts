/**
 * The coordinator's side of a quorum write. See "Quorum writes" in docs/internals/requests.md.
 *
 * The coordinator timestamps the row, stores it, and sends it to all other replicas in parallel. It replies
 * after W durable acknowledgements, and keeps counting for WAIT. With a strict quorum and R+W>N, it first
 * reads the greatest timestamp from a read quorum, so that the later write wins even if its clock is slow
 * (ABD).
 *
 * In a sloppy quorum (Dynamo, DeCandia et al. 2007), the next live node on the ring substitutes for an
 * unreachable replica. It stores the row as a hint, and its acknowledgement counts. Finally, the coordinator
 * records hints for replicas that missed the row.
 *
 * During rebalancing, W replicas of both the old and the new set must store the row. An acknowledgement stays
 * true in any epoch, so on a new epoch the write keeps its acknowledgements and recounts them under the new
 * plan.
 *
 * Under `siblings`, the row combines the write with the local row. A replica makes it durable locally before
 * sending it, because no node may see a write that its own actor could lose.
 */

import type { ByteWriter } from '../../../base/bytes.ts';
import { CodedError, type ErrorCode } from '../../../base/errors.ts';
import type { CausalContext } from '../../../causality/version-set.ts';
import { hasStrictQuorumOverlap, type Policy, quorumOf } from '../../../policy/policy.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { AcknowledgementTracker } from '../../../quorum/acknowledgement-tracker.ts';
import {
  hasSameReplicaSets,
  type Plan,
  policyIn,
  reachableNodes,
  reachableOthers,
  secondReplicaSetOf,
} from '../../../quorum/plan.ts';
import type { WriteState } from '../../../quorum/write-core.ts';
import type { StoredWaiter } from '../../../replica/replica.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import { encodeRow, type Row, type RowBody, rowLogical, rowTime, type Timestamp } from '../../../rows/row.ts';
import { isSiblingsRow } from '../../../rows/siblings.ts';
import { writeHint } from '../../../wire/hint-messages.ts';
import { writeOver, writeWrite } from '../../../wire/messages.ts';
import type { WriteDone, WriteProgress } from '../../api/api.ts';
import { isTooFarAhead, nextTimestamp } from '../../cluster/identity/timestamps.ts';
import { vectorPruner } from '../../execution/versions/vector-pruning.ts';
import { InFlightRequest } from '../../runtime/in-flight-requests.ts';
import { deadlineError, quorumError } from '../../runtime/request-errors.ts';
import type { QuorumLane } from './dependencies.ts';
import { QuorumRead, type QuorumReadDone } from './quorum-read.ts';

/** Refusals that guarantee that the replica did not store the row. */
const definiteRefusals: ReadonlySet<ErrorCode> = new Set([
  'storage-full',
  'overloaded',
  'clock-offset',
  'straggler',
  'unsupported',
]);

export interface WriteRequest {
  readonly rowKey: RowKey;
  /** A body, which the write timestamps, or a finished row, such as that of a collection. */
  readonly content: RowBody | Row;
  readonly plan: Plan;
  readonly policy: Policy;
  /** Monotonic milliseconds. */
  readonly deadline: number;
  /** The causal context of a write under `siblings` or of a collection. */
  readonly seen?: CausalContext | undefined;
  /**
   * The timestamp of the row from which this one was derived. A replica that holds exactly that row can skip
   * the merge.
   */
  readonly over?: Timestamp | undefined;
  /** Make the row durable locally before sending it, as with `seen`, so that it travels with such rows of its batch. */
  readonly isLocalFirst?: boolean;
  /**
   * True for all rows of an update batch but the first. Whenever they are sent, at once, when durable locally or to a
   * fallback node, they follow each other, and so share a frame.
   */
  readonly staysWithPrevious?: boolean;
  /** The row comes from another site, and is not relayed again. */
  readonly isRelayed?: boolean;
}

export class QuorumWrite extends InFlightRequest implements WriteProgress {
  readonly #lane: QuorumLane;
  readonly #rowKey: RowKey;
  readonly #request: WriteRequest;
  readonly #isLocalFirst: boolean;
  /** True while the row waits to become durable locally before it is sent. */
  #isHeldBack = false;
  readonly #policy: Policy;
  #done: WriteDone | undefined;
  #tracker: AcknowledgementTracker;
  #localWaiting = false;
  /** True if this node is a replica and the row is durable locally. */
  #localHolds = false;
  /** The receiver of the latest local write. */
  #localWaiter: StoredWaiter | undefined = undefined;
  /** True if fallback nodes count. */
  readonly #sloppy: boolean;
  #row: Row | undefined = undefined;
  /** The first refusal from a replica. */
  #refusal: ErrorCode | undefined = undefined;
  /** True if a replica may have stored the row without acknowledging it. */
  #uncertain = false;

  constructor(lane: QuorumLane, request: WriteRequest, done: WriteDone) {
    const { rowKey, plan, policy, deadline, seen } = request;
    super(deadline);
    this.#lane = lane;
    this.#rowKey = rowKey;
    this.#request = request;
    this.#isLocalFirst = seen !== undefined || request.isLocalFirst === true;
    this.#policy = policy;
    this.#done = done;
    this.#sloppy = !policy.strict;
    this.#tracker = this.#trackerOf(plan);
  }

  #trackerOf(plan: Plan): AcknowledgementTracker {
    const { replicas, otherLength } = plan;
    const needed = quorumOf(policyIn(plan, this.#policy, replicas.length).w, replicas.length);
    return new AcknowledgementTracker(
      plan,
      needed,
      quorumOf(policyIn(plan, this.#policy, otherLength).w, otherLength),
    );
  }

  get acknowledgements(): number {
    return this.#tracker.acknowledgementsLeast;
  }

  get settled(): boolean {
    return this.#tracker.settled || this.id === 0;
  }

  /**
   * @param hasRead true if the caller has just read a quorum, so that the greatest timestamp is already known
   */
  start(hasRead: boolean): void {
    const lane = this.#lane;
    if (hasRead) this.#refreshPlan();
    const { plan } = this.#tracker;
    if (this.#failIfUnreachable(reachableNodes(plan, this.#sloppy), reachableOthers(plan, this.#sloppy)))
      return;
    const isStrict = hasStrictQuorumOverlap(this.#policy, lane.n);
    // A coordinator that is not a replica has not seen the key's timestamps. If its clock is slow, this write could get an
    // earlier timestamp than the previous one, and lose to it. So it first asks one replica for the key's timestamp.
    const isOutside =
      !plan.selfIsTarget &&
      plan.remotesLive.length >= this.#tracker.needed &&
      this.#request.seen === undefined;
    const needsTimestampRead = !hasRead && (isStrict || isOutside);
    if (!needsTimestampRead) {
      if (!hasRead || this.#checkReachable()) this.#send();
      return;
    }
    const onTimestampRead: QuorumReadDone = (error, _row, timestamp) => {
      // A replica that is starting or rebuilding refuses reads, but accepts writes. So unless the write needs the timestamp
      // for linearizability, it goes ahead even if no replica could answer.
      if (error !== undefined && (isStrict || error.code !== 'quorum-unreachable')) {
        this.#answer(new CodedError(error.code, 'fail', error.message));
      } else if (isTooFarAhead(lane.node, timestamp)) {
        const message = 'the newest row of this key has a timestamp too far ahead; nothing was written';
        this.#answer(new CodedError('clock-offset', 'fail', message));
      } else {
        lane.node.identity.observe(timestamp);
        this.#refreshPlan();
        if (this.#checkReachable()) this.#send();
      }
    };
    const request = {
      rowKey: this.#rowKey,
      plan,
      policy: isStrict ? this.#policy : { r: 1, w: 1, strict: false },
      deadline: this.deadline,
      timestampOnly: true,
    };
    new QuorumRead(lane, request, onTimestampRead).start();
  }

  /** Refreshes the plan before anything is sent, since the epoch may have changed. */
  #refreshPlan(): void {
    if (this.#tracker.plan.epoch === this.#lane.topology.epoch) return;
    this.#tracker = this.#trackerOf(this.#lane.plans.of(rowKeySlot(this.#rowKey)));
  }

  /** Fails the write and returns true if too few replicas or fallback nodes are reachable. */
  #failIfUnreachable(reachable: number, others: number): boolean {
    const { needed, neededOther } = this.#tracker;
    let error: CodedError;
    if (reachable < needed) error = quorumError(this.#lane, 'write', reachable, needed, 'fail');
    else if (others >= neededOther) return false;
    else error = quorumError(this.#lane, 'write', others, neededOther, 'fail');
    this.#answer(error);
    return true;
  }

  /**
   * Checks liveness again, since the plan may be stale. Fails the write and returns false if no quorum is
   * reachable.
   */
  #checkReachable(): boolean {
    const lane = this.#lane;
    const { plan } = this.#tracker;
    const fallbacks = this.#sloppy ? plan.fallbacks : [];
    const reachable = reachableIn(lane, plan.replicas, fallbacks);
    const others = plan.otherMask === 0 ? 0 : reachableIn(lane, secondReplicaSetOf(plan), fallbacks);
    return !this.#failIfUnreachable(reachable, others);
  }

  #send(): void {
    const lane = this.#lane;
    const { plan } = this.#tracker;
    const row = this.#compose();
    if (row === undefined) return;
    this.#row = row;
    lane.node.inFlight.add(this);
    this.#isHeldBack = this.#isLocalFirst && plan.selfIsReplica;
    const isSent = !this.#isHeldBack;
    const waiter = plan.selfIsTarget ? this.#newLocalWaiter() : undefined;
    if (isSent) this.#sendToOthers(row);
    if (waiter !== undefined)
      lane.node.replica.merge(this.#rowKey, row, waiter, 'request', this.#request.over);
    if (isSent) this.#advance(this.#tracker.state);
  }

  /** Builds the row. On an error, fails the write and returns undefined. */
  #compose(): Row | undefined {
    const lane = this.#lane;
    const { rowKey, content, seen } = this.#request;
    if (content instanceof Uint8Array) return content;
    try {
      const timestamp = nextTimestamp(lane.node);
      if (seen === undefined) return encodeRow(rowKey, content, timestamp);
      const { replicas } = this.#tracker.plan;
      return lane.node.siblings.compose(
        lane.node,
        rowKey,
        content,
        seen,
        timestamp,
        replicas,
        vectorPruner(lane),
      );
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      this.#answer(error.outcome === 'fail' ? error : new CodedError(error.code, 'fail', error.message));
      return undefined;
    }
  }

  #sendToOthers(row: Row): void {
    const { self } = this.#lane.node;
    for (const peer of this.#tracker.plan.targets) if (peer !== self) this.#sendTo(peer, row);
  }

  /** Returns the writer for a message with the row, or undefined if the peer is not live. */
  #writerTo(peer: NodeId): ByteWriter | undefined {
    const { links } = this.#lane.node;
    return links.isLive(peer) ? links.writerTo(peer, this.#request.staysWithPrevious) : undefined;
  }

  #sendTo(peer: NodeId, row: Row): void {
    const writer = this.#writerTo(peer);
    if (writer !== undefined) {
      this.#tracker.sent(peer);
      const { over } = this.#request;
      if (over === undefined) writeWrite(writer, this.id, this.#rowKey, row);
      else writeOver(writer, this.id, this.#rowKey, row, over);
      return;
    }
    // A removed node will never receive a hint, so use a fallback node only if W is unreachable without one.
    const isGone = !this.#lane.topology.has(peer);
    const bit = this.#tracker.bitOf(peer);
    if (isGone && this.#tracker.canSpare(bit)) this.#tracker.lose(bit);
    else this.#missed(peer);
  }

  // Fallback nodes.

  /**
   * Handles a replica that may have missed the row: uses a fallback node, or else marks the replica for a
   * hint.
   */
  #missed(target: NodeId): void {
    const tracker = this.#tracker;
    if (this.#sendToFallback(target)) return;
    tracker.missed ??= [];
    tracker.missed.push(target);
    tracker.lose(tracker.bitOf(target));
  }

  /**
   * Sends the row to the next fallback node, as a hint for `target`. Returns false if none is available or
   * needed.
   */
  #sendToFallback(target: NodeId): boolean {
    const lane = this.#lane;
    const tracker = this.#tracker;
    const row = this.#row;
    // A write that has been answered needs no fallback copy.
    if (!this.#sloppy || this.#done === undefined || row === undefined) return false;
    for (let peer = tracker.nextFallback(); peer !== undefined; peer = tracker.nextFallback()) {
      const here = peer === lane.node.self;
      const writer = here ? undefined : this.#writerTo(peer);
      if (!here && writer === undefined) continue;
      tracker.assignFallback(peer, target);
      lane.node.counters.fallbackWrites++;
      if (writer === undefined) {
        lane.node.hints.accept(target, this.#rowKey, row, this.#newLocalWaiter());
      } else {
        tracker.sent(peer);
        writeHint(writer, this.id, target, this.#rowKey, row);
      }
      return true;
    }
    return false;
  }

  /**
   * Handles a node that will not acknowledge. It, or the replica that it substitutes for, has missed the row.
   * @param code why it refused; `straggler` is permanent, so no hint is kept
   */
  #onTargetFailed(peer: NodeId, code?: ErrorCode): void {
    const target = this.#tracker.targetOf(peer);
    if (code === 'straggler') this.#tracker.lose(this.#tracker.bitOf(target));
    else this.#missed(target);
    this.#advance(this.#tracker.state);
  }

  /**
   * Leaves the in-flight table. Records hints for the replicas that missed the row.
   * If the local copy is not durable yet, this runs again when it is.
   */
  #end(): void {
    this.#lane.node.inFlight.remove(this);
    const { missed, plan } = this.#tracker;
    const isOutside = !plan.selfIsTarget && !this.#tracker.hasNoAcknowledgements;
    if (missed === undefined || !(isOutside || (this.#localHolds && plan.selfIsReplica))) return;
    this.#tracker.missed = undefined;
    const { topology, missedAtSite } = this.#lane;
    const { self, hints } = this.#lane.node;
    const rowKey = this.#rowKey;
    const row = this.#row!;
    for (const target of missed) {
      if (target === self || !topology.has(target)) continue;
      const site = missedAtSite && topology.siteOf(target);
      // No hint crosses sites. If this node holds the row, a reference hint suffices.
      if (site !== undefined && site !== topology.siteOf(self))
        missedAtSite!(site, rowKeySlot(rowKey), rowTime(row));
      else if (isOutside) hints.accept(target, rowKey, row, { stored: () => {} });
      else hints.refer(target, rowKey, rowTime(row));
    }
  }

  // The local copy.

  /** Returns the waiter for the local copy. Results of local writes under an earlier plan are ignored. */
  #newLocalWaiter(): StoredWaiter {
    this.#localWaiting = true;
    const waiter: StoredWaiter = {
      stored: (error) => {
        if (this.#localWaiter === waiter) this.#onStoredLocally(error);
      },
    };
    this.#localWaiter = waiter;
    return waiter;
  }

  /** Called when the local copy is durable or has failed. */
  #onStoredLocally(error: CodedError | undefined): void {
    const lane = this.#lane;
    if (!this.#localWaiting) return;
    this.#localWaiting = false;
    if (this.#isHeldBack) {
      this.#isHeldBack = false;
      if (error !== undefined) {
        // No other node was sent the row, but a disk that filled up during the write may hold it.
        lane.node.inFlight.remove(this);
        const outcome = error.outcome === 'unknown' || this.#isBuiltUpon(error) ? 'unknown' : 'fail';
        this.#answer(new CodedError(error.code, outcome, error.message));
        return;
      }
      this.#sendToOthers(this.#row!);
    }
    const tracker = this.#tracker;
    if (error === undefined) {
      this.#localHolds = tracker.plan.selfIsTarget;
      this.#advance(
        this.#localHolds
          ? tracker.acknowledge(tracker.bitOf(lane.node.self))
          : tracker.storedByFallback(lane.node.self),
      );
      return;
    }
    lane.node.log.write('warn', 'write-not-stored', { code: error.code });
    this.#refusedFor(error.code);
    // A disk that filled up during a write batch may hold the row anyway.
    if (error.outcome === 'unknown' || this.#isBuiltUpon(error)) this.#uncertain = true;
    // The failure is irrelevant if this node is no longer a replica or a fallback node.
    if (tracker.plan.selfIsTarget || tracker.isFallback(lane.node.self))
      this.#onTargetFailed(lane.node.self, error.code);
  }

  /**
   * Returns true if the value may survive although its write batch has failed. A row with siblings is built on the key's
   * previous row before that is durable. A later write of the key, in another batch, may therefore contain this value, and
   * the client must not be told that nothing was written.
   */
  #isBuiltUpon(error: CodedError): boolean {
    if (error.code !== 'storage-full') return false;
    const { replica } = this.#lane.node;
    const isDerived = this.#request.seen !== undefined;
    if (!this.#tracker.plan.selfIsTarget) return isDerived;
    if (!replica.hasUnpersistedChange(this.#rowKey)) return false;
    if (isDerived) return true;
    try {
      const current = replica.current(this.#rowKey);
      return current !== undefined && isSiblingsRow(current);
    } catch (failure) {
      if (!(failure instanceof CodedError)) throw failure;
      return true;
    }
  }

  // Remote copies.

  override storedBy(peer: NodeId): void {
    if (!this.#tracker.stopWaitingFor(peer)) return;
    // Track what the peer has acknowledged, so that it can be informed if it restarts with lost data.
    const row = this.#row!;
    this.#lane.node.peerRecords.acknowledged(peer, rowTime(row), rowLogical(row));
    this.#advance(this.#tracker.storedBy(peer));
  }

  override refusedBy(peer: NodeId, code: ErrorCode): void {
    if (!this.#tracker.stopWaitingFor(peer)) return;
    this.#refusedFor(code);
    this.#onTargetFailed(peer, code);
  }

  override peerLost(peer: NodeId): void {
    // For a removed member, `topologyChanged` follows and replans the write.
    if (!this.#lane.topology.has(peer) || !this.#tracker.stopWaitingFor(peer)) return;
    this.#uncertain = true;
    this.#onTargetFailed(peer);
  }

  /**
   * Resends the row to a member that acknowledged it and then restarted. It may have lost its disk, and be
   * rebuilt from replicas that do not hold the row yet (`docs/internals/lost-disks.md`).
   */
  override peerRestarted(peer: NodeId): void {
    if (!this.#tracker.onRestart(peer)) return;
    // The member has stored the row once, and may still hold it. Even if it refuses the row now, the write can no longer fail
    // with the promise that nothing was written.
    this.#uncertain = true;
    // The restart is usually detected before the outgoing connection is back.
    if (this.#lane.node.links.isLive(peer)) this.peerRecovered(peer);
  }

  /**
   * The write also turns to a replica that has missed the row, because the disks of the awaited ones may hang. So does one that is
   * answered: another row of its transaction may have a larger W, and the replica would get only that row.
   */
  override peerRecovered(peer: NodeId): void {
    if (this.#tracker.takeResend(peer)) this.#resend(peer);
    else if (this.#tracker.takeMissed(peer)) this.#sendTo(peer, this.#row!);
  }

  /** The acknowledgement may have been lost. A replica acknowledges a repeated row again. */
  override framesLost(peer: NodeId): void {
    if (this.#done === undefined || !this.#tracker.waiting.includes(peer)) return;
    this.#uncertain = true;
    if (this.#lane.node.links.isLive(peer)) this.#resend(peer);
  }

  #resend(peer: NodeId): void {
    const writer = this.#lane.node.links.writerTo(peer, this.#request.staysWithPrevious);
    if (writer === undefined) {
      this.peerLost(peer);
      return;
    }
    const target = this.#tracker.targetOf(peer);
    if (target === peer) writeWrite(writer, this.id, this.#rowKey, this.#row!);
    else writeHint(writer, this.id, target, this.#rowKey, this.#row!);
  }

  /** Recounts the acknowledgements under the new epoch's replica sets, and sends the row to new replicas. */
  override topologyChanged(): void {
    const lane = this.#lane;
    const plan = lane.plans.of(rowKeySlot(this.#rowKey));
    const isSame = hasSameReplicaSets(plan, this.#tracker.plan);
    if (!isSame && this.#done !== undefined) {
      this.#replan(plan);
      return;
    }
    // Keep waiting only for nodes that are still members.
    for (const peer of [...this.#tracker.waiting]) {
      if (lane.topology.has(peer) || !this.#tracker.stopWaitingFor(peer)) continue;
      this.#uncertain = true;
      this.#onTargetFailed(peer);
    }
  }

  #replan(plan: Plan): void {
    const { inFlight, replica, self } = this.#lane.node;
    const before = this.#tracker;
    const tracker = this.#trackerOf(plan);
    this.#tracker = tracker;
    const row = this.#row;
    if (row === undefined || this.#isHeldBack) return;
    if (before.leavesBehind(plan) || (before.plan.selfIsTarget && !plan.selfIsTarget)) this.#uncertain = true;
    const dropOutstanding = before.isAmbiguousUnder(plan);
    if (dropOutstanding) inFlight.renumber(this);
    const staysReplica = before.plan.selfIsTarget && plan.selfIsTarget;
    if (!staysReplica) this.#localHolds = false;
    const unsent = plan.targets.filter((id) => id !== self && !tracker.inherit(id, before, dropOutstanding));
    for (const target of unsent) this.#sendTo(target, row);
    if (staysReplica && this.#localHolds) tracker.acknowledge(tracker.bitOf(self));
    else if (staysReplica && !this.#localWaiting) tracker.lose(tracker.bitOf(self));
    else if (plan.selfIsTarget && !staysReplica) replica.merge(this.#rowKey, row, this.#newLocalWaiter());
    this.#advance(tracker.state);
  }

  #refusedFor(code: ErrorCode): void {
    this.#refusal ??= code;
    if (!definiteRefusals.has(code)) this.#uncertain = true;
  }

  #advance(state: WriteState): void {
    if (state === 'reached') this.#answer(undefined);
    else if (state === 'impossible') this.#answerImpossible();
    if (this.#tracker.settled) this.#end();
  }

  #answerImpossible(): void {
    if (this.#done === undefined) return;
    const { hasNoAcknowledgements, settled, shortfall } = this.#tracker;
    // The failure is definite only if every replica that was sent the row refuses it, so wait for all
    // replies.
    const isDefinite = this.#refusal !== undefined && hasNoAcknowledgements && !this.#uncertain;
    if (isDefinite && !settled) return;
    const outcome = isDefinite ? 'fail' : 'unknown';
    const error = quorumError(this.#lane, 'write', shortfall.have, shortfall.needed, outcome);
    const refusal = this.#refusal;
    if (refusal === undefined) this.#answer(error);
    else
      this.#answer(
        new CodedError(refusal, outcome, `a replica refused the row (${refusal}): ${error.message}`),
      );
  }

  override expire(): void {
    if (this.#done !== undefined) this.#answer(deadlineError(this.#lane.node, 'write', 'unknown'));
    // Stop waiting for the outstanding replies.
    const tracker = this.#tracker;
    for (const peer of [...tracker.waiting])
      if (tracker.stopWaitingFor(peer)) this.#missed(tracker.targetOf(peer));
    tracker.close();
    this.#end();
  }

  #answer(error: CodedError | undefined): void {
    const done = this.#done;
    if (done === undefined) return;
    this.#done = undefined;
    if (!this.#tracker.settled) this.#lane.node.inFlight.markAnswered(this);
    const { sites } = this.#lane;
    if (sites !== undefined && !this.#request.isRelayed && !this.#tracker.hasNoAcknowledgements)
      sites.relay(this.#rowKey, this.#row!);
    done(error, this);
  }
}

/** Returns the number of live replicas in `list`, plus fallback nodes for the rest. */
function reachableIn(lane: QuorumLane, list: readonly NodeId[], fallbacks: readonly NodeId[]): number {
  const { links } = lane.node;
  let reachable = 0;
  for (const peer of list) if (links.isLive(peer)) reachable++;
  if (reachable === list.length) return reachable;
  for (const peer of fallbacks) if (links.isLive(peer)) reachable++;
  return Math.min(list.length, reachable);
}
