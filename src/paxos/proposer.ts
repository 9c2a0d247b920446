/**
 * The proposer of single-decree Paxos (Lamport, "Paxos Made Simple", 2001, section 2.2).
 *
 * In phase 1 it collects promises, each with the acceptor's last vote. Given a quorum (`quorum.ts`), it must propose the
 * value of the highest reported vote, which may already be chosen; only if there is none may it propose its
 * own. In phase 2 it collects votes. A value with a quorum of votes is chosen, and no other value ever can
 * be.
 *
 * The class has no I/O and no clock. The caller sends each phase's request to all `acceptors`, and may safely
 * resend it. After a refusal or timeout, the caller starts another attempt after a random delay, so that
 * duelling proposers do not livelock.
 */

import { assert } from '../base/assert.ts';
import type { Vote } from './acceptor.ts';
import { type Ballot, compareBallots, ROUND_MAX } from './ballot.ts';
import { isQuorum, type Memory, majorityOf } from './quorum.ts';

export interface ProposerOptions {
  /** The proposer's node id, used in its ballots. */
  readonly node: string;
  /** The complete set of acceptors, without duplicates. */
  readonly acceptors: readonly string[];
  /** The value to propose if no acceptor has voted yet. */
  readonly value: Uint8Array;
}

/**
 * - `idle`: before the first attempt, or after a failed one. `attempt` starts the next.
 * - `prepare`: phase 1. Send `prepare(ballot)` to all acceptors.
 * - `accept`: phase 2. Send `accept(ballot, value)` to all acceptors.
 * - `chosen`: `value` is chosen.
 */
export type ProposerPhase = 'idle' | 'prepare' | 'accept' | 'chosen';

export class Proposer {
  readonly acceptors: readonly string[];
  /** The size of the smallest quorum. */
  readonly majority: number;
  readonly #node: string;
  readonly #ownValue: Uint8Array;
  #phase: ProposerPhase = 'idle';
  #ballot: Ballot | undefined;
  #value: Uint8Array;
  /** The highest vote reported in this attempt. */
  #highestVote: Vote | undefined;
  /** The acceptors that acknowledged the current phase. `#rejected` holds those that refused this attempt. */
  readonly #acknowledged: Map<string, Memory> = new Map();
  #rejected: string[] = [];
  #roundMax = 0;

  constructor(options: ProposerOptions) {
    const { acceptors } = options;
    assert(
      acceptors.length > 0 && new Set(acceptors).size === acceptors.length,
      'acceptors are non-empty and distinct',
    );
    this.acceptors = acceptors;
    this.majority = majorityOf(acceptors.length);
    this.#node = options.node;
    this.#ownValue = options.value;
    this.#value = options.value;
  }

  get phase(): ProposerPhase {
    return this.#phase;
  }

  /** The ballot of the current attempt. */
  get ballot(): Ballot {
    assert(this.#ballot !== undefined, 'an attempt was begun');
    return this.#ballot;
  }

  /** The proposed value in `accept`, and the chosen value in `chosen`. It may be another proposer's. */
  get value(): Uint8Array {
    return this.#value;
  }

  /** True if `value` is this proposer's own value, by object identity. */
  get isOwn(): boolean {
    return this.#value === this.#ownValue;
  }

  /** The acceptors that have not replied in this phase, for retransmission. */
  get awaited(): string[] {
    return this.acceptors.filter((id) => !this.#acknowledged.has(id) && !this.#rejected.includes(id));
  }

  /**
   * Starts an attempt, and returns the ballot to prepare, which exceeds every ballot seen. Must not be called
   * once a value is chosen.
   * @param draw 32 random bits, fresh for each attempt
   */
  attempt(draw: number): Ballot {
    assert(this.#phase !== 'chosen', 'no attempt after a value is chosen');
    this.#roundMax = Math.min(this.#roundMax + 1, ROUND_MAX);
    this.#ballot = { round: this.#roundMax, node: this.#node, draw };
    this.#phase = 'prepare';
    this.#highestVote = undefined;
    this.#value = this.#ownValue;
    this.#acknowledged.clear();
    this.#rejected = [];
    return this.#ballot;
  }

  /**
   * Handles a promise (phase 1b) with the acceptor's last vote. Returns true if it completes a quorum; the
   * phase is then `accept`.
   */
  promised(from: string, ballot: Ballot, vote: Vote | undefined, memory: Memory = 'intact'): boolean {
    if (this.#phase !== 'prepare' || !this.#isCurrentReply(from, ballot)) return false;
    if (vote !== undefined) this.#recordVote(vote);
    if (!this.#recordAcknowledgement(from, memory)) return false;
    this.#value = this.#highestVote?.value ?? this.#ownValue;
    this.#phase = 'accept';
    this.#acknowledged.clear();
    return true;
  }

  /** Handles a vote (phase 2b). Returns true if `value` is now chosen. */
  accepted(from: string, ballot: Ballot, memory: Memory = 'intact'): boolean {
    if (this.#phase !== 'accept' || !this.#isCurrentReply(from, ballot)) return false;
    if (!this.#recordAcknowledgement(from, memory)) return false;
    this.#phase = 'chosen';
    return true;
  }

  /**
   * Handles a refusal by an acceptor that has promised a higher ballot. Returns true if the attempt can no
   * longer succeed. The phase is then `idle`, and the next attempt uses a ballot above `promised`.
   */
  refused(from: string, ballot: Ballot, promised: Ballot): boolean {
    if (!this.acceptors.includes(from)) return false;
    this.#roundMax = Math.max(this.#roundMax, promised.round);
    const isActive = this.#phase === 'prepare' || this.#phase === 'accept';
    if (!isActive || !this.#isCurrentReply(from, ballot) || this.#rejected.includes(from)) return false;
    this.#rejected.push(from);
    if (this.acceptors.length - this.#rejected.length >= this.majority) return false;
    this.#phase = 'idle';
    return true;
  }

  /** Returns true if a reply comes from an acceptor and is for the current ballot. */
  #isCurrentReply(from: string, ballot: Ballot): boolean {
    return this.acceptors.includes(from) && compareBallots(ballot, this.ballot) === 0;
  }

  #recordVote(vote: Vote): void {
    const highest = this.#highestVote;
    if (highest === undefined || compareBallots(vote.ballot, highest.ballot) > 0) this.#highestVote = vote;
  }

  /** Records an acknowledgement. Returns true if a quorum has acknowledged. */
  #recordAcknowledgement(from: string, memory: Memory): boolean {
    this.#acknowledged.set(from, memory);
    return isQuorum(this.acceptors.length, [...this.#acknowledged.values()]);
  }
}
