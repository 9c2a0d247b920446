/**
 * The coordinator's side of a quorum read, followed by its read-repair helpers. See "Quorum reads" in
 * docs/internals/requests.md.
 *
 * The coordinator reads its own row and sends its timestamp to R-1 other replicas. Each replies that it has
 * the same row, or with an older timestamp, or with a newer row. R replies are reconciled, and stale replicas
 * are repaired. With a strict quorum and R+W>N, the repair is a blocking write-back, so that no later read
 * sees an older value (ABD: Attiya, Bar-Noy and Dolev 1995). Otherwise it follows the reply.
 *
 * During rebalancing, some nodes read the old replica set and some the new. The result of a linearizable read
 * must then be on enough replicas of both, so the read prefers nodes that are in both and writes back to
 * both. If a new epoch changes the replica sets, the read restarts with its remaining time.
 *
 * In a sloppy quorum, fallback nodes answer for missing replicas from their hints. The coordinator may be one
 * of them.
 */

import { assert } from '../../../base/assert.ts';
import { CodedError, type ErrorCode } from '../../../base/errors.ts';
import { hedgeDelayMs } from '../../../coordinator/hedge.ts';
import { hasSameLists, type Plan, reachableNodes, secondListOf } from '../../../coordinator/plan.ts';
import { holdersNeeded, isLinearizable, type Policy, quorumOf } from '../../../coordinator/policy.ts';
import { ReadCore } from '../../../coordinator/read-core.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { horizonOfRow, mergeHanded } from '../../../replica/read-repair-write.ts';
import type { ReadWaiter, StoredWaiter } from '../../../replica/replica.ts';
import { databaseOf } from '../../../ring/databases.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import { compareStamps, type Row, rowStamp, STAMP_NONE, type Stamp } from '../../../rows/row.ts';
import { isMade } from '../../../rows/siblings.ts';
import { writeFlushedUpTo, writeHand, writeRead, writeWrite } from '../../../wire/messages.ts';
import type { Link } from '../../peers/links.ts';
import {
  deadlineError,
  isTooFarAhead,
  type NodeContext,
  observeRow,
  observeStamp,
  quorumError,
  timestampNow,
} from '../../shared/context.ts';
import { Flight } from '../../shared/in-flight-requests.ts';

/** Receives the reconciled row, live or not, and its timestamp. The row is undefined if there is none. */
export type ReadFlightDone = (error: CodedError | undefined, row: Row | undefined, stamp: Stamp) => void;

export interface ReadRequest {
  readonly rowKey: RowKey;
  readonly plan: Plan;
  readonly policy: Policy;
  /** Monotonic milliseconds. */
  readonly deadline: number;
  /** Fetch only the greatest timestamp: the first phase of an ABD write. */
  readonly stampOnly?: boolean;
  /**
   * The read repairs a corrupt local row. No client sees the result, so there is no write-back, which with
   * N=2 would need the corrupt replica itself.
   */
  readonly mending?: boolean;
  /**
   * The reader is the slot's leader. It knows the pending rows, so replicas answer even if an unapplied
   * record contains the key.
   */
  readonly asLeader?: boolean;
  /** How many other replicas may report a corrupt row, each reducing the quorum by one. */
  readonly damagedBearable?: number;
}

export class ReadFlight extends Flight implements ReadWaiter {
  readonly #context: NodeContext;
  readonly #rowKey: RowKey;
  #plan: Plan;
  /** The second replica set, if enough of it must also hold the result. */
  #second: readonly NodeId[] | undefined = undefined;
  readonly policy: Policy;
  readonly #mending: boolean;
  readonly #asLeader: boolean;
  readonly #damagedBearableMax: number;
  #damagedBearable = 0;
  readonly #stampOnly: boolean;
  #core: ReadCore;
  #done: ReadFlightDone[];
  /** The local timestamp that was sent to the peers. */
  #stampSent: Stamp = STAMP_NONE;
  #nextRemote = 0;
  #nextStandIn = 0;
  /** Peers whose reply is outstanding. */
  #waiting: NodeId[] = [];
  #localWaiting = false;
  /** The receiver of the local row after a restart of the read. Undefined means this object. */
  #localReader: ReadWaiter | undefined = undefined;
  /** True if this node is a replica but may not answer, so its row does not count. */
  #localForgetful = false;
  /** The number of reachable replicas that may not answer, including this node. */
  #notReady = 0;
  /** True if the local row fails its checksum. */
  #localDamaged = false;
  /** When the first peer was asked, and when the latest was (by a hedge or after a failure). */
  #askedFirstAt = 0;
  #askedAt = 0;
  #askedLast: NodeId = '';
  #hedgeAt = Number.POSITIVE_INFINITY;
  /** True while a linearizable read waits for its write-back. */
  #writingBack = false;
  /** The tombstone horizon of a replica that replied with the reconciled row; 0 if unknown. */
  #horizon = 0;
  #finished = false;

  constructor(context: NodeContext, request: ReadRequest, done: ReadFlightDone) {
    super(request.deadline);
    this.#context = context;
    this.#rowKey = request.rowKey;
    this.#plan = request.plan;
    this.policy = request.policy;
    this.#stampOnly = request.stampOnly ?? false;
    this.#mending = request.mending ?? false;
    this.#asLeader = request.asLeader ?? false;
    this.#damagedBearableMax = request.damagedBearable ?? 0;
    this.#core = this.#coreOf(request.plan);
    this.#done = [done];
  }

  #coreOf(plan: Plan): ReadCore {
    return new ReadCore(quorumOf(this.policy.r, plan.replicas.length), this.#rowKey);
  }

  /** Adds another reader of the same key from the same event-loop iteration. */
  join(done: ReadFlightDone): void {
    this.#done.push(done);
  }

  get isFinished(): boolean {
    return this.#finished;
  }

  start(): void {
    const context = this.#context;
    if (!this.#prepare()) return;
    context.flights.add(this);
    context.hedgeBudget.earn();
    if (this.#localWaiting) context.replica.read(this.#rowKey, this);
    if (this.#finished) return;
    // The peers can be asked while the local row is still becoming durable.
    this.#askEnough();
  }

  /** Determines which nodes may answer. If there are too few, fails the read and returns false. */
  #prepare(): boolean {
    const context = this.#context;
    // A replica that may have lost data, or has the key in an unapplied record, does not count itself.
    const strict = isLinearizable(this.policy, context.n);
    const { readiness } = context;
    const { selfIsReplica, otherMask } = this.#plan;
    const isMissing = strict && !this.#asLeader && context.records.isOpen(this.#rowKey);
    const ready = !isMissing && (readiness.isWhole || readiness.mayAnswer(rowKeySlot(this.#rowKey), strict));
    this.#localWaiting = selfIsReplica && ready;
    this.#localForgetful = selfIsReplica && !ready;
    this.#notReady = this.#localForgetful ? 1 : 0;
    this.#damagedBearable = this.#damagedBearableMax;
    const isJoint = otherMask !== 0 && strict && !this.#stampOnly && !this.#mending;
    this.#second = isJoint ? secondListOf(this.#plan) : undefined;
    const reachable = reachableNodes(this.#plan, !this.policy.strict, this.#localWaiting);
    if (reachable >= this.#core.needed) return true;
    this.#fail(quorumError(context, 'read', reachable, this.#core.needed, 'none', this.#notReady));
    return false;
  }

  /** Restarts the read if the new epoch has different replica sets, discarding all replies. */
  override topologyChanged(): void {
    const context = this.#context;
    if (this.#finished) return;
    const plan = context.plans.of(rowKeySlot(this.#rowKey));
    if (hasSameLists(plan, this.#plan)) {
      for (const peer of [...this.#waiting]) if (!context.topology.has(peer)) this.#lose(peer);
      return;
    }
    this.#plan = plan;
    this.#core = this.#coreOf(plan);
    this.#stampSent = STAMP_NONE;
    this.#nextRemote = this.#nextStandIn = 0;
    this.#waiting = [];
    this.#localDamaged = false;
    this.#askedLast = '';
    this.#hedgeAt = Number.POSITIVE_INFINITY;
    this.#writingBack = false;
    this.#horizon = 0;
    const reader: ReadWaiter = {
      local: (error, stamp, row) => {
        if (this.#localReader === reader) this.#heardHere(error, stamp, row);
      },
    };
    this.#localReader = reader;
    if (!this.#prepare()) return;
    context.flights.renumber(this);
    if (this.#localWaiting) context.replica.read(this.#rowKey, reader);
    if (!this.#finished) this.#askEnough();
  }

  /** Asks as many peers as the quorum still lacks. Fails the read if there are too few. */
  #askEnough(): void {
    while (this.#possible() < this.#core.needed && this.#askNext());
    if (this.#second !== undefined) this.#askSecond(this.#second);
    this.#checkReachable();
    const isOpen = !this.#finished && !this.#writingBack;
    if (isOpen) this.#concludeIfEnough();
  }

  /** Asks further replicas until those in the second replica set could form its quorum of holders. */
  #askSecond(second: readonly NodeId[]): void {
    const { remotesLive } = this.#plan;
    const needed = holdersNeeded(this.policy, second.length);
    const self = this.#localWaiting && second.includes(this.#context.self) ? 1 : 0;
    const counts = (id: NodeId): boolean => this.#waiting.includes(id) || this.#core.hasAnswered(id);
    while (second.filter(counts).length + self < needed && this.#nextRemote < remotesLive.length) {
      if (!this.#askNext()) return;
    }
  }

  /** Returns true if an outstanding reply could make the write-back to the second replica set unnecessary. */
  #mayHearMore(): boolean {
    const second = this.#second;
    if (second === undefined || this.#writingBack || compareStamps(this.#core.stamp, STAMP_NONE) === 0)
      return false;
    if (this.#isHeldIn(second)) return false;
    if (this.#localWaiting && second.includes(this.#context.self)) return true;
    return this.#waiting.some((id) => second.includes(id));
  }

  #possible(): number {
    return this.#core.answers + (this.#localWaiting ? 1 : 0) + this.#waiting.length;
  }

  local(error: CodedError | undefined, stamp: Stamp, row: Row | undefined): void {
    if (this.#localReader === undefined) this.#heardHere(error, stamp, row);
  }

  #heardHere(error: CodedError | undefined, stamp: Stamp, row: Row | undefined): void {
    this.#localWaiting = false;
    // The reconciled row must not change during the write-back, since the acknowledgements refer to it.
    if (this.#finished || this.#writingBack) return;
    if (error !== undefined) {
      this.#localDamaged = error.code === 'corrupt' && this.#plan.selfIsReplica;
      this.#askEnough();
      return;
    }
    if (this.#waiting.length === 0) this.#stampSent = stamp;
    const { replica, self } = this.#context;
    // Only a blocking write-back needs the horizon.
    const isReady = row !== undefined && this.policy.strict && this.#plan.selfIsReplica;
    // For a timestamp-only read, ignore the row, so that the greatest timestamp wins even among siblings.
    const shown = this.#stampOnly ? undefined : row;
    this.#answer(self, stamp, shown, isReady ? horizonOfRow(replica, this.#rowKey) : 0);
  }

  /** Asks the next replica or fallback node. Returns false if none is left. */
  #askNext(): boolean {
    const context = this.#context;
    while (this.#nextRemote < this.#plan.remotesLive.length) {
      const peer = this.#plan.remotesLive[this.#nextRemote++]!;
      const link = context.links.get(peer);
      if (link !== undefined && this.#ask(link)) return true;
    }
    return !this.policy.strict && this.#askStandIn();
  }

  /** Asks the next fallback node, which may be this node. Returns false if none is left. */
  #askStandIn(): boolean {
    const context = this.#context;
    const { standIns } = this.#plan;
    while (this.#nextStandIn < standIns.length) {
      const peer = standIns[this.#nextStandIn++]!;
      if (peer === context.self) {
        this.#localWaiting = true;
        context.hints.read(this.#rowKey, this.#plan.replicas, this.#localReader ?? this);
        return true;
      }
      const link = context.links.get(peer);
      if (link !== undefined && this.#ask(link)) return true;
    }
    return false;
  }

  #ask(link: Link): boolean {
    const context = this.#context;
    const writer = link.live ? context.links.writer(link) : undefined;
    if (writer === undefined) return false;
    const peer = link.member.id;
    this.#askedAt = context.now();
    if (this.#askedLast === '') this.#askedFirstAt = this.#askedAt;
    this.#askedLast = peer;
    this.#hedgeAt = this.#askedAt + hedgeDelayMs(link.replyTime.p95Ms);
    this.#waiting.push(peer);
    writeRead(
      writer,
      this.id,
      this.deadline - this.#askedAt,
      this.#stampOnly,
      this.#rowKey,
      this.#stampSent,
      isLinearizable(this.policy, context.n),
      this.#asLeader,
      // At R=N, every replica reads and verifies its whole row.
      this.policy.r < context.n,
    );
    return true;
  }

  override tick(now: number): void {
    if (now < this.#hedgeAt || this.#writingBack || this.#waiting.length === 0) return;
    this.#hedgeAt = Number.POSITIVE_INFINITY;
    if (this.#core.isEnough) {
      // Only the second replica set is unconfirmed, and the peer that could confirm it is slow.
      this.#conclude();
    } else if (this.#nextRemote < this.#plan.remotesLive.length && this.#context.hedgeBudget.spend()) {
      if (this.#askNext()) this.#context.tally.hedges++;
    }
  }

  override readEqual(link: Link): void {
    this.#heard(link, this.#stampSent, undefined);
  }

  override readStamp(link: Link, stamp: Stamp): void {
    // A greater timestamp without a row would be mistaken for a flush mark.
    if (!this.#stampOnly && compareStamps(stamp, this.#stampSent) > 0) {
      throw new CodedError('protocol', 'none', 'a READ_STAMP above the requested timestamp');
    }
    this.#heard(link, stamp, undefined);
  }

  override readRow(link: Link, row: Row, horizon: number): void {
    this.#heard(link, rowStamp(row), row, horizon);
  }

  override readFlushedUpTo(link: Link, stamp: Stamp): void {
    if (!isTooFarAhead(this.#context, stamp)) {
      this.#context.replica.flushUpTo(stamp, undefined, databaseOf(this.#rowKey, 2));
    }
    this.#heard(link, stamp, undefined);
  }

  #heard(link: Link, stamp: Stamp, row: Row | undefined, horizon = 0): void {
    const at = this.#waiting.indexOf(link.member.id);
    if (at < 0 || this.#writingBack) return;
    this.#waiting.splice(at, 1);
    const askedAt = link.member.id === this.#askedLast ? this.#askedAt : this.#askedFirstAt;
    link.replyTime.sample(this.#context.now() - askedAt);
    observeStamp(this.#context, stamp);
    this.#answer(link.member.id, stamp, row, horizon);
  }

  #answer(from: NodeId, stamp: Stamp, row: Row | undefined, horizon: number): void {
    const before = this.#core.stamp;
    this.#core.add(from, stamp, row);
    const after = this.#core.stamp;
    const wasWinner = compareStamps(after, before) === 0;
    // A row merged from the siblings of two replicas was held by neither, so it has no horizon.
    if (compareStamps(after, stamp) === 0)
      this.#horizon = wasWinner ? Math.max(this.#horizon, horizon) : horizon;
    else if (!wasWinner) this.#horizon = 0;
    this.#concludeIfEnough();
  }

  #concludeIfEnough(): void {
    if (this.#core.isEnough && !this.#mayHearMore()) this.#conclude();
  }

  #conclude(): void {
    const context = this.#context;
    if (this.#stampOnly) {
      this.#succeed();
      return;
    }
    const linearizable = isLinearizable(this.policy, context.n) && !this.#mending;
    if (linearizable && !this.#isHeld() && compareStamps(this.#core.stamp, STAMP_NONE) > 0) {
      this.#writeBack();
      return;
    }
    this.#succeed();
    this.#repairAfter();
  }

  /**
   * Returns true if enough replicas hold the reconciled row, in each replica set that later reads may use.
   */
  #isHeld(): boolean {
    const { replicas } = this.#plan;
    return this.#isHeldIn(replicas) && (this.#second === undefined || this.#isHeldIn(this.#second));
  }

  #isHeldIn(list: readonly NodeId[]): boolean {
    return isWinnerHeld(this.#core, this.policy, list);
  }

  #repairAfter(): void {
    // Fallback nodes need no repair.
    const behind = this.#core.behind().filter((peer) => this.#plan.replicas.includes(peer));
    if (behind.length === 0) return;
    this.#context.tally.repairsAfter += behind.length;
    for (const peer of behind) this.#hand(peer, 0);
  }

  /** Sends the reconciled row to a replica, possibly this node. Returns false if it cannot be delivered. */
  #hand(peer: NodeId, id: number): boolean {
    const context = this.#context;
    if (peer !== context.self) return handWinner(context, peer, id, this.#rowKey, this.#core, this.#horizon);
    const core = this.#core;
    const stored = (error?: CodedError): void => {
      // If the read has restarted, this acknowledgement may be for a different row.
      if (core !== this.#core) return;
      if (error === undefined) this.storedBy(peer);
      else this.refusedBy(peer, error.code);
    };
    return handWinnerHere(context, this.#rowKey, core, this.#horizon, id === 0 ? undefined : { stored });
  }

  #writeBack(): void {
    const context = this.#context;
    if (isTooFarAhead(context, this.#core.stamp)) {
      const message = 'the newest row of this key has a timestamp too far ahead, so no replica accepts it';
      this.#fail(new CodedError('clock-offset', 'none', message));
      return;
    }
    this.#writingBack = true;
    context.tally.repairsBlocking++;
    // Send the row to every replica not known to hold it: one that has not replied may be needed for the
    // quorum.
    const behind = this.#core.behind();
    const unasked = this.#plan.remotesLive.slice(this.#nextRemote);
    const { selfIsReplica, selfIsTarget, othersLive } = this.#plan;
    if (this.#localWaiting || this.#localForgetful) behind.push(context.self);
    const handed = [...behind, ...this.#waiting, ...unasked];
    if (this.#second !== undefined) {
      if (selfIsTarget && !selfIsReplica) handed.push(context.self);
      handed.push(...othersLive);
    }
    // Register all of them first, because the local replica may acknowledge synchronously.
    this.#waiting = [...handed];
    for (const peer of handed) {
      if (!this.#finished && !this.#hand(peer, this.id)) this.#lose(peer);
    }
    this.#checkReachable();
  }

  override storedBy(peer: NodeId): void {
    const at = this.#waiting.indexOf(peer);
    if (!this.#writingBack || this.#finished || at < 0) return;
    this.#waiting.splice(at, 1);
    this.#context.peerRecords.acknowledgedStamp(peer, this.#core.stamp);
    this.#core.repaired(peer);
    if (this.#isHeld()) this.#succeed();
  }

  override refusedBy(peer: NodeId, code: ErrorCode): void {
    if (code === 'corrupt' && this.#damagedBearable > 0 && this.#waiting.includes(peer)) {
      this.#damagedBearable--;
      this.#core.needed--;
      this.#waiting.splice(this.#waiting.indexOf(peer), 1);
      if (this.#core.isEnough) this.#conclude();
      else this.#askEnough();
      return;
    }
    if (code === 'unavailable' && !this.#writingBack && this.#waiting.includes(peer)) this.#notReady++;
    this.#lose(peer);
  }

  override peerLost(peer: NodeId): void {
    // For a removed member, `topologyChanged` follows and restarts the read.
    if (this.#context.topology.has(peer)) this.#lose(peer);
  }

  /** A restarted holder may have lost the reconciled row, so it gets the write-back too. */
  override peerReborn(peer: NodeId): void {
    if (!this.#core.reborn(peer) || !this.#writingBack || this.#finished) return;
    this.#waiting.push(peer);
    if (!this.#context.links.isLive(peer) || !this.#hand(peer, this.id)) this.#lose(peer);
  }

  #lose(peer: NodeId): void {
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
    this.#fail(quorumError(this.#context, 'read', possible, this.#core.needed, 'none', this.#notReady));
  }

  /** Fails the read if too few replicas of a set hold the reconciled row or may still acknowledge it. */
  #checkHolders(list: readonly NodeId[]): void {
    if (this.#finished) return;
    const error = holdersError(this.#context, this.#core, this.policy, list, this.#waiting);
    if (error !== undefined) this.#fail(error);
  }

  override expire(): void {
    this.#fail(deadlineError(this.#context, 'read', 'none'));
  }

  #succeed(): void {
    this.#finish();
    const { row, stamp } = this.#core;
    for (const done of this.#done) done(undefined, row, stamp);
    if (this.#localDamaged && !this.#stampOnly)
      mendWithWinner(this.#context, this.#rowKey, this.#core, this.policy);
  }

  #fail(error: CodedError): void {
    if (this.#finished) return;
    this.#finish();
    for (const done of this.#done) done(error, undefined, STAMP_NONE);
  }

  #finish(): void {
    this.#finished = true;
    if (this.id !== 0) this.#context.flights.remove(this);
  }
}

/** Returns true if enough replicas of a set hold the reconciled row that every later read includes one. */
export function isWinnerHeld(core: ReadCore, policy: Policy, list: readonly NodeId[]): boolean {
  return core.holders(list) >= holdersNeeded(policy, list.length);
}

/**
 * Returns an error if too few replicas of a set can still come to hold the reconciled row.
 * @param waiting the replicas whose acknowledgement is outstanding
 */
export function holdersError(
  context: NodeContext,
  core: ReadCore,
  policy: Policy,
  list: readonly NodeId[],
  waiting: readonly NodeId[],
): CodedError | undefined {
  const possible = core.holders(list) + waiting.filter((id) => list.includes(id)).length;
  const needed = holdersNeeded(policy, list.length);
  // A replica that may not answer reads can still store the write-back, so none counts as not ready.
  return possible < needed ? quorumError(context, 'read', possible, needed, 'none', 0) : undefined;
}

/**
 * Sends a read-repair write with the reconciled row to a remote replica.
 * @param id the request that awaits the acknowledgement; 0 for none
 * @param horizon the tombstone horizon of a replica that held the row; 0 if unknown
 * @returns false if the replica is unreachable
 */
export function handWinner(
  context: NodeContext,
  peer: NodeId,
  id: number,
  rowKey: RowKey,
  { row, stamp }: ReadCore,
  horizon: number,
): boolean {
  assert(row !== undefined || !isMade(stamp), 'a read repair without a row is a flush mark');
  const writer = context.links.writerTo(peer);
  if (writer === undefined) return false;
  if (row === undefined) writeFlushedUpTo(writer, id, stamp, databaseOf(rowKey, 2));
  else if (horizon === 0) writeWrite(writer, id, rowKey, row);
  else writeHand(writer, id, rowKey, row, horizon);
  return true;
}

/** Applies a read-repair write to the local replica. Returns false if the timestamp is too far ahead. */
export function handWinnerHere(
  context: NodeContext,
  rowKey: RowKey,
  { row, stamp }: ReadCore,
  horizon: number,
  waiter: StoredWaiter | undefined,
): boolean {
  assert(row !== undefined || !isMade(stamp), 'a read repair without a row is a flush mark');
  if (isTooFarAhead(context, stamp)) return false;
  // Observe again: a timestamp that was too far ahead on arrival may be acceptable now, and every stored row
  // must advance the HLC.
  if (row === undefined) {
    observeStamp(context, stamp);
    context.replica.flushUpTo(stamp, waiter, databaseOf(rowKey, 2));
  } else {
    observeRow(context, row);
    mergeHanded(context.replica, rowKey, row, horizon, waiter);
  }
  return true;
}

/** Replaces a corrupt local row with the row reconciled from the other replicas. */
export function mendWithWinner(
  context: NodeContext,
  rowKey: RowKey,
  { row, stamp }: ReadCore,
  policy: Policy,
): void {
  if (isTooFarAhead(context, stamp)) return;
  observeStamp(context, stamp);
  if (isLinearizable(policy, context.n)) {
    if (context.replica.replaceDamaged(rowKey, row, timestampNow(context))) context.tally.repairsAfter++;
  } else if (row !== undefined) {
    // A smaller or sloppy quorum may have missed the newest row, so replace the local one only if this is not
    // older.
    context.tally.repairsAfter++;
    context.replica.merge(rowKey, row, undefined);
  }
}
