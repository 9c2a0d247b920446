/**
 * One proposal of the next epoch: single-decree Paxos among the voters of the current epoch.
 *
 * It adds timers to `src/paxos/proposer.ts`. Requests are resent to acceptors that do not reply. A stalled
 * attempt is abandoned and retried after a random backoff, so that duelling proposers do not livelock.
 */

import type { AcceptorAnswer } from '../../paxos/acceptor.ts';
import type { Ballot } from '../../paxos/ballot.ts';
import { Proposer } from '../../paxos/proposer.ts';
import type { Random } from '../../ports/random.ts';
import type { NodeId } from '../../ports/transport.ts';

/** Interval for resending unanswered requests, in milliseconds. */
const askAgainMs = 250;
/** Timeout of an attempt, in milliseconds. */
const attemptMaxMs = 1500;
/** Base and limit of the random backoff, which doubles with each attempt. Milliseconds. */
const pauseMs = 100;
const pauseMaxMs = 1600;

/** Sends a proposal's Paxos requests. */
export interface Questions {
  prepare(to: NodeId, ballot: Ballot): void;
  accept(to: NodeId, ballot: Ballot, value: Uint8Array): void;
}

export interface ProposalOptions {
  readonly self: NodeId;
  /** The voters of the current epoch. */
  readonly acceptors: readonly NodeId[];
  /** The epoch to be chosen. */
  readonly epoch: number;
  /** The proposed value. */
  readonly value: Uint8Array;
  readonly random: Random;
  /** Monotonic time at which the proposal is abandoned. */
  readonly deadline: number;
}

export class TopologyProposal {
  readonly epoch: number;
  readonly deadline: number;
  readonly #proposer: Proposer;
  readonly #questions: Questions;
  readonly #random: Random;
  #attempts = 0;
  /** When the next attempt starts, or the current one times out. */
  #attemptAt = Number.NEGATIVE_INFINITY;
  #askAt = 0;
  /** No attempt is in progress. */
  #isPausing = true;
  /** ACCEPT was sent with this proposal's own value, so a later proposer may still get it chosen. */
  hasAskedForVotes = false;

  constructor(options: ProposalOptions, questions: Questions) {
    const { self, acceptors, value } = options;
    this.epoch = options.epoch;
    this.deadline = options.deadline;
    this.#random = options.random;
    this.#questions = questions;
    this.#proposer = new Proposer({ node: self, acceptors, value });
  }

  /** The chosen value, once it is known. */
  get chosen(): Uint8Array | undefined {
    return this.#proposer.phase === 'chosen' ? this.#proposer.value : undefined;
  }

  /** The acceptors that have not replied in the current attempt. */
  get awaited(): readonly NodeId[] {
    return this.#isPausing ? [] : this.#proposer.awaited;
  }

  tick(now: number): void {
    if (this.#proposer.phase === 'chosen') return;
    if (now >= this.#attemptAt) {
      if (this.#isPausing) this.#attempt(now);
      else this.#pause(now);
    } else if (!this.#isPausing && now >= this.#askAt) this.#ask(now);
  }

  #attempt(now: number): void {
    this.#attempts++;
    this.#isPausing = false;
    this.#attemptAt = now + attemptMaxMs;
    this.#proposer.attempt(this.#random.u32());
    this.#ask(now);
  }

  /** Abandons the attempt and schedules the next after a random backoff. */
  #pause(now: number): void {
    const most = Math.min(pauseMaxMs, pauseMs * 2 ** Math.min(this.#attempts, 10));
    this.#isPausing = true;
    this.#attemptAt = now + (this.#random.u32() % most);
  }

  /** Sends the current phase's request to the acceptors that have not replied. */
  #ask(now: number): void {
    this.#askAt = now + askAgainMs;
    const proposer = this.#proposer;
    const { phase, ballot, value } = proposer;
    if (phase === 'accept' && proposer.isOwn) this.hasAskedForVotes = true;
    for (const id of proposer.awaited) {
      // A synchronous reply may have advanced the phase.
      if (proposer.phase !== phase) return;
      if (phase === 'prepare') this.#questions.prepare(id, ballot);
      else this.#questions.accept(id, ballot, value);
    }
  }

  /** Handles an acceptor's reply. @param now monotonic milliseconds */
  answered(from: NodeId, answer: AcceptorAnswer, now: number): void {
    const proposer = this.#proposer;
    const { kind, ballot } = answer;
    if (this.#isPausing) {
      // The next attempt must use a ballot above all known promises.
      if (kind === 'refused') proposer.refused(from, ballot, answer.promised);
      return;
    }
    if (kind === 'promised') {
      if (proposer.promised(from, ballot, answer.vote)) this.#ask(now);
    } else if (kind === 'accepted') proposer.accepted(from, ballot);
    else if (proposer.refused(from, ballot, answer.promised)) this.#pause(now);
  }
}
