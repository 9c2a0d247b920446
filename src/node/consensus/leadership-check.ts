/**
 * Confirms that this node still leads a slot, like Raft's ReadIndex. See "Reads" in
 * docs/internals/consensus.md.
 *
 * If a majority of the acceptors, and at least R, have promised no higher ballot, then no other leader
 * committed a record before CONFIRM was sent. A read-only batch may then reply (invariant 6). The check
 * writes nothing to disk.
 */

import type { Plan } from '../../coordinator/plan.ts';
import { ReplicaBits } from '../../coordinator/replica-bits.ts';
import type { NodeId } from '../../ports/transport.ts';
import { writeFlushMarks } from '../../replica/flush-marks.ts';
import { CONFIRM, WITH_PRECONDITIONS, writeSlotBallot } from '../../wire/consensus-messages.ts';
import { markLane } from '../../wire/messages.ts';
import type { Link } from '../peers/links.ts';
import type { NodeContext } from '../shared/context.ts';
import { InFlightRequest } from '../shared/in-flight-requests.ts';
import type { Leadership } from './leadership.ts';
import { mayVote } from './leadership.ts';
import { type Precondition, writePreconditions } from './preconditions.ts';

/** `outbid` stands for any failure to confirm the ballot. */
export type ConfirmDone = (outcome: 'confirmed' | 'outbid' | 'precondition-failed') => void;

export class LeadershipCheck extends InFlightRequest {
  readonly #context: NodeContext;
  readonly #leadership: Leadership;
  readonly #preconditions: readonly Precondition[];
  readonly #r: number;
  readonly #plan: Plan;
  readonly #confirmed: ReplicaBits;
  readonly #waiting: ReplicaBits;
  readonly #done: ConfirmDone;
  #isFinished = false;

  constructor(
    context: NodeContext,
    leadership: Leadership,
    preconditions: readonly Precondition[],
    r: number,
    deadline: number,
    done: ConfirmDone,
  ) {
    super(deadline);
    this.#context = context;
    this.#leadership = leadership;
    this.#preconditions = preconditions;
    this.#r = r;
    this.#done = done;
    this.#plan = context.plans.of(leadership.slot);
    this.#confirmed = new ReplicaBits(this.#plan);
    this.#waiting = new ReplicaBits(this.#plan);
  }

  start(): void {
    const { inFlight, links, self } = this.#context;
    const { slot, ballot, flushes } = this.#leadership;
    const hasPreconditions = this.#preconditions.length > 0;
    inFlight.add(this);
    // The caller has checked the local acceptor's promise: see `SlotConsensus.confirm`.
    if (mayVote(this.#context, slot)) this.#confirmed.add(self);
    for (const peer of this.#plan.remotesLive) {
      const writer = links.writerTo(peer);
      if (writer === undefined) continue;
      this.#waiting.add(peer);
      writeSlotBallot(
        markLane(writer, this.#context),
        CONFIRM,
        this.id,
        slot + (hasPreconditions ? WITH_PRECONDITIONS : 0),
        ballot,
      );
      writeFlushMarks(writer, flushes);
      if (hasPreconditions) writePreconditions(writer, this.#preconditions);
    }
    this.#checkQuorum();
  }

  override readEqual({ member: { id: peer } }: Link): void {
    if (this.#waiting.delete(peer)) this.#confirmed.add(peer);
    this.#checkQuorum();
  }

  override readTimestamp(): void {
    this.#finish('precondition-failed');
  }

  override framesLost(peer: NodeId): void {
    this.peerLost(peer);
  }

  outbid(_peer: NodeId): void {
    this.#finish('outbid');
  }

  /**
   * An acceptor knows a later flush mark, so the check fails. If this node rejected the mark as too far
   * ahead, only that vote is lost.
   */
  override readFlushedUpTo(link: Link): void {
    const { slot, flushes } = this.#leadership;
    if (this.#context.replica.flushes.isAbove(slot, flushes)) this.#finish('outbid');
    else this.peerLost(link.member.id);
  }

  override refusedBy(peer: NodeId): void {
    this.peerLost(peer);
  }

  override peerLost(peer: NodeId): void {
    if (this.#waiting.delete(peer)) this.#checkQuorum();
  }

  override peerRestarted(peer: NodeId): void {
    if (this.#confirmed.has(peer)) this.#finish('outbid');
  }

  /** A ballot that outlasts its epoch has the same read replicas, so their confirmations still count. */
  override topologyChanged(): void {
    const isKept = this.#leadership.epoch === this.#context.topology.epoch;
    if (!isKept || this.#preconditions.length > 0) this.#finish('outbid');
  }

  override expire(): void {
    this.#finish('outbid');
  }

  #checkQuorum(): void {
    if (this.#confirmed.isQuorum(this.#r, false)) this.#finish('confirmed');
    else if (!this.#confirmed.isQuorum(this.#r, false, this.#waiting)) this.#finish('outbid');
  }

  #finish(outcome: Parameters<ConfirmDone>[0]): void {
    if (this.#isFinished) return;
    this.#isFinished = true;
    this.#context.inFlight.remove(this);
    this.#done(outcome);
  }
}
