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
import { OwnerBits } from '../../coordinator/owner-bits.ts';
import type { Plan } from '../../coordinator/plan.ts';
import type { Ballot } from '../../paxos/ballot.ts';
import type { Random } from '../../ports/random.ts';
import type { NodeId } from '../../ports/transport.ts';
import {
  compareRecords,
  type Fate,
  type RecordId,
  type RedoRecord,
  type RedoRecords,
  writeRecordId,
} from '../../replica/redo-records.ts';
import type { Stamp } from '../../rows/row.ts';
import { PREPARE, writeMaybe, writeSlotBallot } from '../../wire/record-messages.ts';
import type { NodeContext } from '../shared/context.ts';
import { deadlineError, isTooFarAhead, observeStamp, quorumError } from '../shared/context.ts';
import { Flight } from '../shared/in-flight-requests.ts';
import { ServedByOther } from '../shared/served-by-other.ts';
import type { WonBallot } from './leadership.ts';
import { mayVote } from './leadership.ts';

/** The initial backoff, in milliseconds. It doubles up to `backoffMsMax`. */
const pauseMs = 4;
const pauseMsMax = 64;

/** A batch that waits for leadership of its slot. */
export interface BallotWaiter {
  readonly slot: number;
  readonly deadline: number;
  /** A record in doubt. If an acceptor reports its outcome, the waiter no longer needs leadership. */
  readonly record: RecordId | undefined;
  readonly done: (error: CodedError | undefined, fate?: Fate) => void;
}

export class BallotFlight extends Flight {
  readonly #context: NodeContext;
  readonly #records: RedoRecords;
  readonly #random: Random;
  /** Any slot of the group. */
  readonly #slot: number;
  readonly #otherLeader: () => NodeId | undefined;
  readonly #won: (won: WonBallot) => void;
  readonly #over: () => void;
  #waiters: BallotWaiter[] = [];
  /** The waiter whose record in doubt the current PREPARE names. */
  #asker: BallotWaiter | undefined = undefined;
  #plan: Plan;
  #ballot: Ballot | undefined = undefined;
  /** The highest ballot round seen so far. */
  #round: number;
  #promised: OwnerBits;
  /** Acceptors whose reply is outstanding. */
  #waiting: OwnerBits;
  readonly #found: Map<number, RedoRecord> = new Map();
  #isAbove = true;
  #wasRefused = false;
  /** The number of acceptors that are reachable but may not vote yet. */
  #notReady = 0;
  #tries = 0;
  #againAt = Number.POSITIVE_INFINITY;
  #isOver = false;

  /**
   * @param round the highest ballot round seen so far
   * @param failedBallots how many consecutive ballots of the group left a record in doubt; lengthens the
   *   initial backoff
   * @param otherLeader returns another node that recently led the group, in which case this node holds back
   * @param won called on success, before the waiters
   * @param onEnd called on success or failure, before the waiters; no waiter may join afterwards
   */
  constructor(
    context: NodeContext,
    records: RedoRecords,
    random: Random,
    slot: number,
    round: number,
    vain: number,
    otherLeader: () => NodeId | undefined,
    won: (won: WonBallot) => void,
    over: () => void,
  ) {
    super(Number.POSITIVE_INFINITY);
    this.#round = round;
    this.#tries = Math.max(0, vain - 1);
    this.#context = context;
    this.#records = records;
    this.#random = random;
    this.#slot = slot;
    this.#otherLeader = otherLeader;
    this.#won = won;
    this.#over = over;
    this.#plan = context.plans.of(slot);
    this.#promised = new OwnerBits(this.#plan);
    this.#waiting = new OwnerBits(this.#plan);
  }

  start(): void {
    this.#context.flights.add(this);
    if (this.#tries > 0) this.#pause();
    else this.#ask();
  }

  join(waiter: BallotWaiter): void {
    this.#waiters.push(waiter);
  }

  /** Starts an attempt: picks a higher ballot, and sends PREPARE (phase 1a) to all live acceptors. */
  #ask(): void {
    const { self, links, plans, flights } = this.#context;
    // Ignore late replies to the previous ballot.
    if (this.#ballot !== undefined) flights.renumber(this);
    const plan = plans.of(this.#slot);
    this.#plan = plan;
    this.#promised = new OwnerBits(plan);
    this.#waiting = new OwnerBits(plan);
    this.#found.clear();
    this.#isAbove = true;
    this.#wasRefused = false;
    this.#notReady = 0;
    this.#againAt = Number.POSITIVE_INFINITY;
    for (const waiter of this.#waiters) {
      const { slot, record } = waiter;
      const fate = record && this.#records.fateOf(slot, record);
      if (fate !== undefined) this.#tell(waiter, fate);
    }
    if (this.#isOver) return;
    const leader = this.#otherLeader();
    if (plan.primary !== self) this.#leaveTo(leader ?? (plan.selfIsTarget ? undefined : plan.primary));
    if (this.#isOver) return;
    if (leader !== undefined) {
      this.#pause();
      return;
    }
    this.#round = Math.max(this.#round, this.#records.highestPromised(this.#slot)?.round ?? 0) + 1;
    const ballot = { round: this.#round, node: self, draw: this.#random.u32() };
    this.#ballot = ballot;
    const { id } = this;
    this.#asker = this.#waiters.find(({ record }) => record !== undefined);
    const { slot = this.#slot, record } = this.#asker ?? {};
    if (plan.selfIsTarget) this.#waiting.add(self);
    for (const peer of plan.remotesLive) {
      const writer = links.writerTo(peer);
      if (writer === undefined) continue;
      this.#waiting.add(peer);
      writeSlotBallot(writer, PREPARE, id, slot, ballot);
      writeMaybe(writer, record, writeRecordId);
    }
    if (plan.selfIsTarget && !mayVote(this.#context, this.#slot)) this.refusedBy(self, 'unavailable');
    else if (plan.selfIsTarget) {
      const stored = (error: CodedError | undefined): void => {
        if (ballot !== this.#ballot) return;
        const { identity } = this.#context;
        if (error === undefined)
          this.promisedBy(self, identity.highest(), this.#records.recordsWith(this.#slot));
        else this.#lose(self);
      };
      if (!this.#records.promise(this.#slot, ballot, { stored })) this.#lose(self);
    } else this.#check();
  }

  /**
   * Handles PROMISE (1b).
   * @param highest an upper bound on the timestamps of the acceptor's rows
   */
  promisedBy(peer: NodeId, highest: Stamp, found: ReadonlyMap<number, RedoRecord>): void {
    if (this.#isOver || !this.#waiting.delete(peer)) return;
    if (isTooFarAhead(this.#context, highest)) this.#isAbove = false;
    else observeStamp(this.#context, highest);
    this.#promised.add(peer);
    for (const [slot, record] of found)
      if (compareRecords(record, this.#found.get(slot)) > 0) this.#found.set(slot, record);
    if (!this.#promised.isQuorum(0, false)) {
      this.#check();
      return;
    }
    this.#won({
      ballot: this.#ballot!,
      epoch: this.#plan.epoch,
      wonAt: this.#context.now(),
      found: this.#found,
      isAbove: this.#isAbove,
      isContested: false,
      leads: [],
    });
    this.#finish(undefined);
  }

  outbid(peer: NodeId, ballot: Ballot, fate: Fate | undefined): void {
    this.#round = Math.max(this.#round, ballot.round);
    this.#wasRefused = true;
    if (fate !== undefined && this.#asker !== undefined) this.#tell(this.#asker, fate);
    this.#lose(peer);
  }

  /** Releases a waiter that only needed the outcome of its record. */
  #tell(waiter: BallotWaiter, fate: Fate): void {
    if (this.#isOver || !this.#waiters.includes(waiter)) return;
    this.#waiters = this.#waiters.filter((other) => other !== waiter);
    if (this.#waiters.length === 0) this.#end();
    waiter.done(undefined, fate);
  }

  override refusedBy(peer: NodeId, code: ErrorCode): void {
    if (code === 'unavailable' && this.#waiting.has(peer)) this.#notReady++;
    this.#lose(peer);
  }

  override peerLost(peer: NodeId): void {
    this.#lose(peer);
  }

  /** The acceptor restarted and may have lost its promise with its disk: start over. */
  override peerReborn(peer: NodeId): void {
    if (this.#promised.has(peer)) this.#ask();
  }

  override topologyChanged(): void {
    this.#ask();
  }

  #lose(peer: NodeId): void {
    if (this.#waiting.delete(peer)) this.#check();
  }

  /** Schedules a retry if the ballot was outbid, and fails if a majority can no longer promise. */
  #check(): void {
    if (this.#isOver) return;
    if (this.#wasRefused) {
      // Do not wait for the remaining acceptors, which may never reply.
      if (this.#againAt === Number.POSITIVE_INFINITY) this.#pause();
      return;
    }
    if (this.#promised.isQuorum(0, false, this.#waiting)) return;
    const needed = Math.floor(this.#plan.replicas.length / 2) + 1;
    const have = this.#promised.least;
    const error = quorumError(this.#context, 'write', have, needed, 'fail', this.#notReady);
    this.#finish(error);
  }

  /**
   * Redirects the waiters to `leader`, since this node is not the first live replica. Waiters with a record
   * in doubt stay.
   */
  #leaveTo(leader: NodeId | undefined): void {
    if (leader === undefined) return;
    const leaving = this.#waiters.filter(({ record }) => record === undefined);
    this.#waiters = this.#waiters.filter(({ record }) => record !== undefined);
    if (this.#waiters.length === 0) this.#end();
    for (const { done } of leaving)
      done(new ServedByOther(leader, 'another node leads the slot of this key'));
  }

  #pause(): void {
    const longest = Math.min(pauseMsMax, pauseMs * 2 ** this.#tries++);
    this.#againAt = this.#context.now() + (longest * (1 + this.#random.u32() / 2 ** 32)) / 2;
  }

  override tick(now: number): void {
    const late = this.#waiters.filter(({ deadline }) => now >= deadline);
    if (late.length > 0) {
      this.#waiters = this.#waiters.filter(({ deadline }) => now < deadline);
      // Abandon the ballot with its last waiter.
      if (this.#waiters.length === 0) this.#end();
      for (const { done } of late) done(deadlineError(this.#context, 'update', 'fail'));
    }
    if (!this.#isOver && now >= this.#againAt) this.#ask();
  }

  override expire(): void {
    this.#finish(deadlineError(this.#context, 'update', 'fail'));
  }

  #finish(error: CodedError | undefined): void {
    if (this.#isOver) return;
    this.#end();
    for (const { done } of this.#waiters) done(error);
  }

  #end(): void {
    this.#isOver = true;
    this.#context.flights.remove(this);
    this.#over();
  }
}
