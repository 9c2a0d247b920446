/** How a leader's batches fetch rows: from its own replica and overlay, or from a majority (`latest-rows.ts`). */

import { CodedError } from '../../../base/errors.ts';
import type { Policy } from '../../../policy/policy.ts';
import type { ListingRequests } from '../../api/api.ts';
import { foreignCollectionError } from '../../api/foreign-collection.ts';
import type { Condition } from '../../execution/batches/job.ts';
import type { Lookup, RowSource } from '../../execution/batches/ports.ts';
import type { KeyState } from '../../execution/transactions/transaction-view.ts';
import type { LoggedLane } from '../dependencies.ts';
import type { AwaitedLoans } from './cross-group/awaited-loans.ts';
import type { Borrower } from './cross-group/borrower.ts';
import type { Draft } from './draft.ts';
import type { Job, LeaderBatch } from './job.ts';
import { fetchRows, loadCollection, readAtOnce } from './latest-rows.ts';
import { lockedListings } from './locked-listings.ts';

export class LeaderSource implements RowSource<Job, LoggedLane> {
  readonly #draft: Draft;
  readonly #loans: Borrower;
  readonly #awaitedLoans: AwaitedLoans;

  constructor(draft: Draft, loans: Borrower, awaitedLoans: AwaitedLoans) {
    this.#draft = draft;
    this.#loans = loans;
    this.#awaitedLoans = awaitedLoans;
  }

  lookUp(batch: LeaderBatch, job: Job, state: KeyState, isDeclared: boolean): Lookup {
    const { lane } = batch;
    this.#draft.replies.checkRow(job, lane.replica, state.rowKey);
    state.pending = this.#draft.overlay;
    const access = this.#loans.access(lane, job, state);
    if (typeof access === 'function')
      return !isDeclared && this.#awaitedLoans.add(batch, state, access) ? 'remote' : access;
    state.isBlind = isDeclared && job.transaction!.isBlind;
    if (state.isBlind) return 'loaded';
    return readAtOnce(this.#draft, lane, state, access === 'own', isDeclared, this.#loans)
      ? 'loaded'
      : 'remote';
  }

  claimDatabases({ lane }: LeaderBatch, job: Job): Condition | undefined {
    // The origin may not be connected to that member. As an owner, it would take its partitions back without the mark.
    if (job.transaction!.mayFlush && lane.links.hasOlderMember)
      throw new CodedError('unsupported', 'fail', 'a node runs release 0.5.0; nothing was written');
    return this.#loans.claim(lane, job, job.transaction!.databases);
  }

  /** A larger R needs more replicas. The origin of a job waits for its W. */
  satisfies(used: Policy, wanted: Policy): boolean {
    return wanted.r <= used.r;
  }

  fetch(batch: LeaderBatch, states: readonly KeyState[], done: () => void): void {
    this.#awaitedLoans.wait(batch, (areHeld) => {
      if (areHeld) {
        const lacking = states.filter((state) => !this.#readBorrowed(batch.lane, state));
        fetchRows({ draft: this.#draft, loans: this.#loans }, batch.lane, lacking, batch, done);
      } else {
        batch.invalidate();
        done();
      }
    });
  }

  /** A loan that a batch has awaited may have brought the row, or lets this node's replica answer. */
  #readBorrowed(lane: LoggedLane, state: KeyState): boolean {
    return (
      this.#loans.isHeld(lane, state.rowKey) && readAtOnce(this.#draft, lane, state, false, true, this.#loans)
    );
  }

  checkCollection({ lane }: LeaderBatch, job: Job, { key, rowKey }: KeyState): void {
    const isForeign = this.#loans.isHeld(lane, rowKey) && !lane.collections.isCached(rowKey);
    if (isForeign && job.transaction!.avoidsForeignCollections) throw foreignCollectionError(key);
    this.#loans.beforeLoading(lane, job, rowKey);
  }

  checkPause(job: Job, pausedCount: number): void {
    this.#draft.replies.checkRoom(job, pausedCount);
  }

  loadCollections(batch: LeaderBatch, states: readonly KeyState[], done: () => void): void {
    loadCollection(this.#draft, batch.lane, states[0]!, () => batch.deadline, done);
  }

  /** A script's listing must include the earlier writes of its connection, which may not be committed yet. */
  listings({ lane, lock, wall }: LeaderBatch): ListingRequests {
    if (lock !== undefined) return lockedListings(this.#draft, lane, lock, wall);
    const { listings } = lane;
    const { environment, replica } = this.#draft;
    const settle = (proceed: () => void): void =>
      environment.control(replica.group, { type: 'settle', count: 1 }, proceed);
    return {
      monotonic: () => listings.monotonic(),
      scan: (...args) => settle(() => listings.scan(...args)),
      countDatabase: (...args) => settle(() => listings.countDatabase?.(...args)),
    };
  }
}
