/**
 * This node's Paxos acceptor (`src/paxos/acceptor.ts`) for the next epoch, with durable state and a rule for
 * abstaining after a disk loss.
 *
 * The state is fsynced before each reply. If it is lost (an empty disk or an old image), the node may have
 * forgotten promises or votes, so it abstains for two epochs. No epoch is proposed until all members know the
 * previous one, except for an immediate cancellation, so the forgotten votes can only concern the two epochs
 * after the latest that any other member knows. The node proposes those epochs itself (`mustRenew`).
 */

import { CodedError } from '../../../base/errors.ts';
import { ACCEPTOR_NEW, Acceptor, type AcceptorAnswer, type AcceptorReply } from '../../../paxos/acceptor.ts';
import type { Ballot } from '../../../paxos/ballot.ts';
import type { Storage } from '../../../ports/storage.ts';
import type { TopologyContext } from './dependencies.ts';
import type { VotesRecord } from './topology-storage.ts';
import { ABSTAINS_ALWAYS, encodeVotes, storedVotes, votesKey } from './topology-storage.ts';

export type AnswerDone = (answer: AcceptorAnswer) => void;

export class TopologyVotes {
  readonly #context: TopologyContext;
  /** Returns the number of members that have not answered the disk check. */
  readonly #unansweredCount: () => number;
  /** The epoch voted on. */
  #epoch = 0;
  #acceptor: Acceptor;
  /** The state loaded at startup. */
  #loaded: VotesRecord | undefined = undefined;
  /** See `VotesRecord.abstainsAt`. */
  #abstainsAt = 0;
  /** A majority of the members, counting this node, has answered the disk check in this run. */
  #isDiskChecked = false;

  constructor(context: TopologyContext, unansweredCount: () => number) {
    this.#context = context;
    this.#unansweredCount = unansweredCount;
    this.#acceptor = new Acceptor(ACCEPTOR_NEW);
  }

  /** Loads the state. @throws CodedError for a storage error other than damage. */
  start(storage: Storage): void {
    this.#epoch = this.#context.topology.epoch + 1;
    if (this.#abstainsAt === ABSTAINS_ALWAYS) return;
    try {
      this.#loaded = storedVotes(storage);
      this.#abstainsAt = this.#loaded?.abstainsAt ?? 0;
      this.#acceptor = this.#acceptorOf(this.#epoch);
    } catch (error) {
      if (!(error instanceof CodedError && error.code === 'corrupt')) throw error;
      this.#abstainsAt = ABSTAINS_ALWAYS;
      this.#context.log.write('alarm', 'votes-damaged', { meaning: error.message });
    }
  }

  /** Creates the acceptor for an epoch, with its stored state if there is any. */
  #acceptorOf(epoch: number): Acceptor {
    const state = this.#loaded?.epoch === epoch ? this.#loaded.state : ACCEPTOR_NEW;
    return new Acceptor(state);
  }

  /**
   * Discards the votes after a disk loss beyond the last writes. The change is durable with this iteration's
   * write batch.
   */
  forget(): void {
    this.#abstainsAt = ABSTAINS_ALWAYS;
    this.#loaded = undefined;
    this.#acceptor = new Acceptor(ACCEPTOR_NEW);
    this.#store(() => {});
  }

  /** Moves on to voting on the epoch after the installed one. */
  advanceTo(epoch: number): void {
    if (epoch + 1 <= this.#epoch) return;
    this.#epoch = epoch + 1;
    this.#acceptor = this.#acceptorOf(this.#epoch);
  }

  /** True if this node may vote on the next epoch, provided that it is caught up. */
  get mayVote(): boolean {
    return this.#isDiskChecked && this.#context.topology.epoch > this.#abstainsUntil;
  }

  /** The value that it accepted for the next epoch, if any. */
  get voted(): Uint8Array | undefined {
    return this.#acceptor.state.vote?.value;
  }

  /** True if it abstains until later epochs exist. */
  get mustRenew(): boolean {
    return this.#abstainsAt !== ABSTAINS_ALWAYS && this.#context.topology.epoch <= this.#abstainsUntil;
  }

  /** It abstains as long as the current epoch is at most this. */
  get #abstainsUntil(): number {
    return this.#abstainsAt === 0 ? 0 : this.#abstainsAt + 1;
  }

  /**
   * Checks whether a majority has answered the disk check, which is needed once per run, and then fixes the
   * epochs on which to abstain.
   * @param isCaughtUp no reachable member knows a later epoch
   */
  tick(isCaughtUp: boolean): void {
    const { identity, topology, log } = this.#context;
    if (!this.#isDiskChecked && identity.isSettled) {
      const { length } = topology.members;
      this.#isDiskChecked = (length - this.#unansweredCount()) * 2 > length;
    }
    if (this.#abstainsAt !== ABSTAINS_ALWAYS || !this.#isDiskChecked || !isCaughtUp) return;
    this.#abstainsAt = topology.epoch;
    log.write('info', 'vote-withheld', { epoch: topology.epoch + 1 });
    this.#store(() => {});
  }

  /** Handles PREPARE. Calls `done` once the reply may be sent, or never if its state cannot be stored. */
  prepare(ballot: Ballot, done: AnswerDone): void {
    this.#answer(this.#acceptor.prepare(ballot), done);
  }

  /** Handles ACCEPT. Retains `value`. */
  accept(ballot: Ballot, value: Uint8Array, done: AnswerDone): void {
    this.#answer(this.#acceptor.accept(ballot, value), done);
  }

  #answer({ answer, state, mustStore }: AcceptorReply, done: AnswerDone): void {
    if (!mustStore) {
      done(answer);
      return;
    }
    const acceptor = this.#acceptor;
    this.#store((error) => {
      if (error !== undefined || acceptor !== this.#acceptor) return;
      acceptor.stored(state);
      done(answer);
    });
  }

  #store(stored: (error: CodedError | undefined) => void): void {
    const epoch = this.#epoch;
    const abstainsAt = this.#abstainsAt;
    const record = encodeVotes({ epoch, abstainsAt, state: this.#acceptor.state });
    this.#context.replica.writeMetadata(votesKey, record, { stored }, true);
  }
}
