/**
 * One proposal for one position: single-decree Paxos among the voters of the current epoch.
 *
 * It adds timers to `src/paxos/proposer.ts`. Requests are resent to acceptors that do not reply. A stalled or
 * refused attempt is abandoned and retried after a backoff. The backoff lasts for the two round trips that a competing proposer
 * needs, and then for a random time, so that duelling proposers do not livelock.
 */

import type { AcceptorAnswer } from '../../../paxos/acceptor.ts';
import { type Ballot, compareBallots } from '../../../paxos/ballot.ts';
import { Proposer } from '../../../paxos/proposer.ts';
import type { Memory } from '../../../paxos/quorum.ts';
import type { Random } from '../../../ports/random.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { Position } from './position.ts';

/** Interval for resending unanswered requests, in milliseconds. */
const resendMs = 250;
/** Timeout of an attempt, in milliseconds, beyond its round trips. */
const attemptMaxMs = 1500;
/** Base and limit of the random backoff, which doubles with each attempt. Milliseconds. */
const backoffMs = 100;
const backoffMaxMs = 1600;

/** Sends a proposal's Paxos requests. */
export interface ProposalSender {
  prepare(to: NodeId, ballot: Ballot): void;
  accept(to: NodeId, ballot: Ballot, value: Uint8Array): void;
}

export interface ProposalOptions {
  readonly self: NodeId;
  /** The voters of the current epoch. */
  readonly acceptors: readonly NodeId[];
  readonly position: Position;
  /** The proposed value. */
  readonly value: Uint8Array;
  readonly random: Random;
  /** Monotonic time at which the proposal is abandoned. */
  readonly deadline: number;
  /** The time for both phases of an attempt, in milliseconds. It is 0 within one site. */
  readonly phasesMs: number;
}

export class Proposal {
  readonly position: Position;
  readonly deadline: number;
  readonly #proposer: Proposer;
  readonly #sender: ProposalSender;
  readonly #random: Random;
  readonly #phasesMs: number;
  #attempts = 0;
  /** When the next attempt starts, or the current one times out. */
  #attemptAt = Number.NEGATIVE_INFINITY;
  #resendAt = 0;
  /** No attempt is in progress. */
  #isBackingOff = true;
  /** ACCEPT was sent with this proposal's own value, so a later proposer may still get it chosen. */
  hasSentAccept = false;
  /** A value was chosen for its position, its deadline has passed, or its owner has abandoned it. */
  isOver = false;

  constructor(options: ProposalOptions, sender: ProposalSender) {
    const { self, acceptors, value } = options;
    this.position = options.position;
    this.deadline = options.deadline;
    this.#random = options.random;
    this.#phasesMs = options.phasesMs;
    this.#sender = sender;
    this.#proposer = new Proposer({ node: self, acceptors, value });
  }

  /** The chosen value, once it is known. */
  get chosen(): Uint8Array | undefined {
    return this.#proposer.phase === 'chosen' ? this.#proposer.value : undefined;
  }

  get hasAttempted(): boolean {
    return this.#attempts > 0;
  }

  /** The acceptors that have not replied in the current attempt. */
  get awaited(): readonly NodeId[] {
    return this.#isBackingOff ? [] : this.#proposer.awaited;
  }

  tick(now: number): void {
    if (this.#proposer.phase === 'chosen') return;
    if (now >= this.#attemptAt) {
      if (this.#isBackingOff) this.#attempt(now);
      else this.backOff(now);
    } else if (!this.#isBackingOff && now >= this.#resendAt) this.#sendRequests(now);
  }

  #attempt(now: number): void {
    this.#attempts++;
    this.#isBackingOff = false;
    this.#attemptAt = now + this.#phasesMs + attemptMaxMs;
    this.#proposer.attempt(this.#random.u32());
    this.#sendRequests(now);
  }

  /** Abandons the current attempt, if any, and schedules the next. */
  backOff(now: number): void {
    const most = Math.min(backoffMaxMs, backoffMs * 2 ** Math.min(this.#attempts, 10));
    this.#isBackingOff = true;
    this.#attemptAt = now + this.#phasesMs + (this.#random.u32() % most);
  }

  /** Sends the current phase's request to the acceptors that have not replied. */
  #sendRequests(now: number): void {
    this.#resendAt = now + resendMs;
    const proposer = this.#proposer;
    const { phase, ballot, value } = proposer;
    if (phase === 'accept' && proposer.isOwn) this.hasSentAccept = true;
    for (const id of proposer.awaited) {
      // A synchronous reply may have advanced the phase.
      if (proposer.phase !== phase) return;
      if (phase === 'prepare') this.#sender.prepare(id, ballot);
      else this.#sender.accept(id, ballot, value);
    }
  }

  /** Handles an acceptor's reply. @param now monotonic milliseconds */
  answered(from: NodeId, answer: AcceptorAnswer, memory: Memory, now: number): void {
    const proposer = this.#proposer;
    const { kind, ballot } = answer;
    if (this.#isBackingOff) {
      // The next attempt must use a ballot above all known promises.
      if (kind === 'refused') proposer.refused(from, ballot, answer.promised);
      return;
    }
    if (kind === 'promised') {
      if (proposer.promised(from, ballot, answer.vote, memory)) this.#sendRequests(now);
    } else if (kind === 'accepted') proposer.accepted(from, ballot, memory);
    else {
      proposer.refused(from, ballot, answer.promised);
      // Another proposer is at work. The remaining acceptors may be down, so their answers are not awaited.
      if (compareBallots(ballot, proposer.ballot) === 0) this.backOff(now);
    }
  }
}
