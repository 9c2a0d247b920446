/**
 * Paxos phase 1, on the candidate: step 2 of the write path in docs/internals/consensus.md.
 *
 * The candidate sends PREPARE (1a) for a group of slots. Each acceptor durably promises to reject lower
 * ballots, and reports its latest accepted record of each slot in PROMISE (1b). With promises from a
 * majority, the candidate leads the group and adopts the highest record of each slot (invariant 3).
 *
 * A candidate that is outbid retries with randomized exponential backoff, so that duelling proposers do not
 * livelock.
 */

import type { CodedError, ErrorCode } from '../../base/errors.ts';
import type { Plan } from '../../coordinator/plan.ts';
import { ReplicaBits } from '../../coordinator/replica-bits.ts';
import { type Ballot, isBelow } from '../../paxos/ballot.ts';
import type { Random } from '../../ports/random.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { ConsensusLog } from '../../replica/consensus-log.ts';
import { type ConsensusRecord, compareRecords } from '../../replica/consensus-record.ts';
import type { Timestamp } from '../../rows/row.ts';
import { PREPARE, writeSlotBallot } from '../../wire/consensus-messages.ts';
import { markLane } from '../../wire/messages.ts';
import type { NodeContext } from '../shared/context.ts';
import { deadlineError, isTooFarAhead, observeTimestamp, quorumError } from '../shared/context.ts';
import { InFlightRequest } from '../shared/in-flight-requests.ts';
import { ReturnedRequest } from '../shared/returned-request.ts';
import type { Ballots } from './ballots.ts';
import type { PreparedBallot } from './leadership.ts';
import { mayVote } from './leadership.ts';

/** The initial backoff, in milliseconds. It doubles up to `backoffMsMax`. */
const backoffMs = 4;
const backoffMsMax = 64;

/** A batch that waits for leadership of its slot. */
export interface PrepareWaiter {
  readonly deadline: number;
  readonly done: (error: CodedError | undefined) => void;
}

export class PreparePhase extends InFlightRequest {
  readonly #context: NodeContext;
  readonly #records: ConsensusLog;
  readonly #random: Random;
  readonly #ballots: Ballots;
  /** Any slot of the group. */
  readonly #slot: number;
  readonly #otherLeader: () => NodeId | undefined;
  readonly #onPrepared: (prepared: Omit<PreparedBallot, 'fence'>) => void;
  readonly #onEnd: () => void;
  #waiters: PrepareWaiter[] = [];
  #plan: Plan;
  #ballot: Ballot | undefined = undefined;
  /** The highest ballot round seen so far. */
  #round: number;
  #promised: ReplicaBits;
  /** Acceptors whose reply is outstanding. */
  #waiting: ReplicaBits;
  readonly #recovered: Map<number, ConsensusRecord> = new Map();
  #allowsBlindWrites = true;
  /** True if another node leads the group, or holds a higher ballot. */
  #wasOutbid = false;
  /** The number of acceptors that are reachable but may not vote yet. */
  #notReady = 0;
  #attempts = 0;
  #retryAt = Number.POSITIVE_INFINITY;
  #isFinished = false;

  /**
   * @param round the highest ballot round seen so far
   * @param failedBallots how many consecutive ballots of the group left a record in doubt; lengthens the
   *   initial backoff
   * @param otherLeader returns another node that recently led the group, in which case this node holds back
   * @param prepared called on success, before the waiters
   * @param onEnd called on success or failure, before the waiters; no waiter may join afterwards
   */
  constructor(
    context: NodeContext,
    records: ConsensusLog,
    random: Random,
    ballots: Ballots,
    slot: number,
    round: number,
    failedBallots: number,
    otherLeader: () => NodeId | undefined,
    prepared: (prepared: Omit<PreparedBallot, 'fence'>) => void,
    onEnd: () => void,
  ) {
    super(Number.POSITIVE_INFINITY);
    this.#round = round;
    this.#attempts = Math.max(0, failedBallots - 1);
    this.#context = context;
    this.#records = records;
    this.#random = random;
    this.#ballots = ballots;
    this.#slot = slot;
    this.#otherLeader = otherLeader;
    this.#onPrepared = prepared;
    this.#onEnd = onEnd;
    this.#plan = context.plans.of(slot);
    this.#promised = new ReplicaBits(this.#plan);
    this.#waiting = new ReplicaBits(this.#plan);
  }

  start(): void {
    this.#context.inFlight.add(this);
    if (this.#attempts > 0) this.#backOff();
    else this.#sendPrepare();
  }

  join(waiter: PrepareWaiter): void {
    this.#waiters.push(waiter);
  }

  /** Starts an attempt: picks a higher ballot, and sends PREPARE (phase 1a) to all live acceptors. */
  #sendPrepare(): void {
    const { self, links, plans, inFlight } = this.#context;
    // Ignore late replies to the previous ballot.
    if (this.#ballot !== undefined) inFlight.renumber(this);
    const plan = plans.of(this.#slot);
    this.#plan = plan;
    this.#promised = new ReplicaBits(plan);
    this.#waiting = new ReplicaBits(plan);
    this.#recovered.clear();
    this.#allowsBlindWrites = true;
    this.#wasOutbid = false;
    this.#notReady = 0;
    this.#retryAt = Number.POSITIVE_INFINITY;
    if (!plan.selfIsTarget) {
      this.#finish(new ReturnedRequest('fail'));
      return;
    }
    if (this.#otherLeader() !== undefined) {
      // Nothing is sent, so the next tick checks again without a backoff.
      this.#wasOutbid = true;
      this.#retryAt = this.#context.now();
      return;
    }
    const above = Math.max(this.#round, this.#records.highestPromised(this.#slot)?.round ?? 0);
    const ballot = this.#ballots.next(this.#records.groupOf(this.#slot), above);
    this.#round = ballot.round;
    this.#ballot = ballot;
    const { id } = this;
    this.#waiting.add(self);
    for (const peer of plan.remotesLive) {
      const writer = links.writerTo(peer);
      if (writer === undefined) continue;
      this.#waiting.add(peer);
      writeSlotBallot(markLane(writer, this.#context), PREPARE, id, this.#slot, ballot);
      writer.u8(0);
    }
    const stored = (error: CodedError | undefined): void => {
      if (ballot !== this.#ballot) return;
      const { identity } = this.#context;
      if (error === undefined)
        this.promisedBy(self, identity.highest(), this.#records.recordsOfGroup(this.#slot));
      else this.#stopWaitingFor(self);
    };
    if (!mayVote(this.#context, this.#slot)) this.refusedBy(self, 'unavailable');
    else if (!this.#records.promise(this.#slot, ballot, { stored })) this.#stopWaitingFor(self);
  }

  /**
   * Handles PROMISE (1b).
   * @param highest an upper bound on the timestamps of the acceptor's rows
   */
  promisedBy(peer: NodeId, highest: Timestamp, reported: ReadonlyMap<number, ConsensusRecord>): void {
    if (this.#isFinished || !this.#waiting.delete(peer)) return;
    if (isTooFarAhead(this.#context, highest)) this.#allowsBlindWrites = false;
    else observeTimestamp(this.#context, highest);
    this.#promised.add(peer);
    for (const [slot, record] of reported)
      if (compareRecords(record, this.#recovered.get(slot)) > 0) this.#recovered.set(slot, record);
    if (!this.#promised.isQuorum(0, false)) {
      this.#checkQuorum();
      return;
    }
    // This node may have promised a competitor's ballot meanwhile, and would reject its own records.
    const promised = this.#records.highestPromised(this.#slot);
    if (isBelow(this.#ballot!, promised)) {
      this.outbid(this.#context.self, promised!);
      this.#checkQuorum();
      return;
    }
    this.#onPrepared({
      ballot: this.#ballot!,
      epoch: this.#plan.epoch,
      preparedAt: this.#context.now(),
      recovered: this.#recovered,
      allowsBlindWrites: this.#allowsBlindWrites,
      isContested: false,
    });
    this.#finish(undefined);
  }

  outbid(peer: NodeId, ballot: Ballot): void {
    this.#round = Math.max(this.#round, ballot.round);
    this.#wasOutbid = true;
    this.#stopWaitingFor(peer);
  }

  override refusedBy(peer: NodeId, code: ErrorCode): void {
    if (code === 'unavailable' && this.#waiting.has(peer)) this.#notReady++;
    this.#stopWaitingFor(peer);
  }

  override peerLost(peer: NodeId): void {
    this.#stopWaitingFor(peer);
  }

  override framesLost(peer: NodeId): void {
    if (this.#waiting.has(peer) && this.#retryAt === Number.POSITIVE_INFINITY) this.#backOff();
  }

  /** The acceptor restarted and may have lost its promise with its disk: start over. */
  override peerRestarted(peer: NodeId): void {
    if (this.#promised.has(peer)) this.#sendPrepare();
  }

  override topologyChanged(): void {
    this.#sendPrepare();
  }

  #stopWaitingFor(peer: NodeId): void {
    if (this.#waiting.delete(peer)) this.#checkQuorum();
  }

  /** Schedules a retry if the ballot was outbid, and fails if a majority can no longer promise. */
  #checkQuorum(): void {
    if (this.#isFinished) return;
    if (this.#wasOutbid) {
      // Do not wait for the remaining acceptors, which may never reply.
      if (this.#retryAt === Number.POSITIVE_INFINITY) this.#backOff();
      return;
    }
    if (this.#promised.isQuorum(0, false, this.#waiting)) return;
    const needed = Math.floor(this.#plan.replicas.length / 2) + 1;
    const have = this.#promised.least;
    const error = quorumError(this.#context, 'write', have, needed, 'fail', this.#notReady);
    this.#finish(error);
  }

  #backOff(): void {
    const longest =
      Math.min(backoffMsMax, backoffMs * 2 ** this.#attempts++) + 2 * this.#context.wideRoundTripMs;
    this.#retryAt = this.#context.now() + (longest * (1 + this.#random.u32() / 2 ** 32)) / 2;
  }

  override tick(now: number): void {
    const expired = this.#waiters.filter(({ deadline }) => now >= deadline);
    if (expired.length > 0) {
      this.#waiters = this.#waiters.filter(({ deadline }) => now < deadline);
      // Abandon the ballot with its last waiter.
      if (this.#waiters.length === 0) this.#end();
      for (const { done } of expired) done(deadlineError(this.#context, 'update', 'fail'));
    }
    if (this.#isFinished || now < this.#retryAt) return;
    // The waiting requests may have been routed in an earlier epoch, and would then duel with the first replica
    // until their deadlines. Their origins route them again.
    if (this.#wasOutbid && this.#plan.primary !== this.#context.self)
      this.#finish(new ReturnedRequest('fail'));
    else this.#sendPrepare();
  }

  override expire(): void {
    this.#finish(deadlineError(this.#context, 'update', 'fail'));
  }

  #finish(error: CodedError | undefined): void {
    if (this.#isFinished) return;
    this.#end();
    for (const { done } of this.#waiters) done(error);
  }

  #end(): void {
    this.#isFinished = true;
    this.#context.inFlight.remove(this);
    this.#onEnd();
  }
}
