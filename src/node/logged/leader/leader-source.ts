/**
 * Supplies a leader's batches with rows. It checks that the group may access a key (`ownership.ts`), and then loads the key's
 * latest version (`latest-rows.ts`).
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { Steps } from '../../../base/steps.ts';
import type { Policy } from '../../../policy/policy.ts';
import type { ListingRequests } from '../../api/api.ts';
import { foreignCollectionError } from '../../api/foreign-collection.ts';
import { LARGE_BYTES } from '../../api/large-values.ts';
import type { Condition } from '../../execution/batches/job.ts';
import type { Lookup, RowSource } from '../../execution/batches/ports.ts';
import type { KeyState } from '../../execution/transactions/transaction-view.ts';
import type { LoggedLane } from '../dependencies.ts';
import type { Draft } from './draft.ts';
import type { Job, LeaderBatch } from './job.ts';
import { comparesReplicas, fetchRows, loadCollection, readAtOnce } from './latest-rows.ts';
import { lockedListings } from './locked-listings.ts';
import type { Ownership } from './ownership.ts';
import type { AwaitedLoans } from './wide/awaited-loans.ts';

/** Once a batch has loaded this many bytes, a job with many keys loads further large rows in steps, so as not to stall the node. */
const unpausedRowBytesMax = 4 * 1024 * 1024;

/** Says of each key whether it belongs to this leader's group or is borrowed. */
type PostponedKeys = Map<ByteString, 'own' | 'borrowed'>;

export class LeaderSource implements RowSource<Job, LoggedLane> {
  readonly #draft: Draft;
  readonly #ownership: Ownership;
  readonly #awaitedLoans: AwaitedLoans;
  /** For each batch, the keys with large local rows that `lookUp` has left to the next `fetch`, which loads them in steps. */
  readonly #postponed: WeakMap<LeaderBatch, PostponedKeys> = new WeakMap();

  constructor(draft: Draft, ownership: Ownership, awaitedLoans: AwaitedLoans) {
    this.#draft = draft;
    this.#ownership = ownership;
    this.#awaitedLoans = awaitedLoans;
  }

  lookUp(batch: LeaderBatch, job: Job, state: KeyState, isDeclared: boolean): Lookup {
    const { lane } = batch;
    this.#draft.replies.checkRow(job, lane.node.replica, state.rowKey);
    state.pending = this.#draft.overlay;
    const access = this.#ownership.access(lane, job, state);
    if (typeof access === 'function')
      return !isDeclared && this.#awaitedLoans.add(batch, state, access) ? 'remote' : access;
    const { moving } = this.#draft;
    const haveArrived = moving.isEmpty ? undefined : moving.holdOf(state.key, job, batch);
    if (haveArrived !== undefined) return haveArrived;
    // A blind write, such as a plain SET, does not depend on the key's previous value, so the leader does not read the row.
    state.isBlind = isDeclared && job.transaction!.isBlind;
    if (state.isBlind) return 'loaded';
    const hasLoadedMuch =
      isDeclared && batch.rowBytes > unpausedRowBytesMax && job.transaction!.keys.length > 2;
    if (hasLoadedMuch && lane.node.replica.sizeOf(state.rowKey) > LARGE_BYTES) {
      const postponed: PostponedKeys = this.#postponed.get(batch) ?? new Map();
      this.#postponed.set(batch, postponed.set(state.key, access === 'own' ? 'own' : 'borrowed'));
      return 'remote';
    }
    return readAtOnce(this.#draft, lane, state, access === 'own', isDeclared, this.#ownership.borrower)
      ? 'loaded'
      : 'remote';
  }

  claimDatabases({ lane }: LeaderBatch, job: Job): Condition | undefined {
    return this.#ownership.claim(lane, job, job.transaction!.databases);
  }

  /**
   * Only the read matters here, because the origin of each job waits for that job's W. An equal R is not enough: a logged override of a
   * leaderless key reads one replica, whereas the key's own policy reads a quorum.
   */
  satisfies(used: Policy, wanted: Policy, lane: LoggedLane): boolean {
    return wanted.r <= used.r && (comparesReplicas(used, lane) || !comparesReplicas(wanted, lane));
  }

  fetch(batch: LeaderBatch, states: readonly KeyState[], done: () => void): void {
    const { lane } = batch;
    const postponed = this.#postponed.get(batch);
    this.#postponed.delete(batch);
    const giveUp = (): void => {
      batch.invalidate();
      done();
    };
    const fetchRest = (rest: readonly KeyState[]): void => {
      const lacking = rest.filter((state) => !this.#readBorrowed(lane, state));
      fetchRows({ draft: this.#draft, ownership: this.#ownership }, lane, lacking, batch, done);
    };
    this.#awaitedLoans.wait(batch, (areHeld, awaited) => {
      // A key whose loan has just arrived has not passed `lookUp`, and its blocked clients could not pass this batch's lock.
      if (!areHeld || awaited.some(({ key }) => this.#draft.moving.has(key))) giveUp();
      else if (postponed === undefined) fetchRest(states);
      else {
        lane.node.steps.finish(this.#readPostponed(batch, states, postponed), undefined, (thrown, rest) => {
          if (thrown !== undefined && !(thrown instanceof CodedError)) throw thrown;
          if (rest === undefined) giveUp();
          else fetchRest(rest);
        });
      }
    });
  }

  /** Reads one large row in each step. Returns the keys that still lack their rows, or undefined if the batch is outdated. */
  *#readPostponed(
    batch: LeaderBatch,
    states: readonly KeyState[],
    postponed: PostponedKeys,
  ): Steps<KeyState[] | undefined> {
    const { lane } = batch;
    const rest: KeyState[] = [];
    for (const state of states) {
      const access = postponed.get(state.key);
      if (access === undefined) {
        rest.push(state);
        continue;
      }
      if (batch.isStale) return undefined;
      const isRead =
        access === 'own' ? readAtOnce(this.#draft, lane, state, true, true) : this.#readBorrowed(lane, state);
      if (!isRead) rest.push(state);
      batch.noteFetched();
      yield;
    }
    return rest;
  }

  /** Tries to load a borrowed row without a fetch. The row may have come with the loan, or this node may have a replica of it. */
  #readBorrowed(lane: LoggedLane, state: KeyState): boolean {
    const { borrower } = this.#ownership;
    return (
      borrower?.isHeld(lane, state.rowKey) === true &&
      readAtOnce(this.#draft, lane, state, false, true, borrower)
    );
  }

  checkCollection({ lane }: LeaderBatch, job: Job, { key, rowKey }: KeyState): void {
    const { borrower } = this.#ownership;
    if (borrower === undefined) return;
    const isForeign = borrower.isHeld(lane, rowKey) && !lane.collections.isCached(rowKey);
    if (isForeign && job.transaction!.avoidsForeignCollections) throw foreignCollectionError(key);
    borrower.beforeLoading(lane, job, rowKey);
  }

  checkPause(job: Job, pausedCount: number): void {
    this.#draft.replies.checkRoom(job, pausedCount);
  }

  loadCollections(batch: LeaderBatch, states: readonly KeyState[], done: () => void): void {
    loadCollection(this.#draft, batch.lane, states[0]!, () => batch.deadline, done);
  }

  /**
   * Returns the scans and counts for a batch's scripts. A listing reads stored rows, but must include the earlier writes of
   * its connection, which may be only in the overlay. So it first waits until the entries so far are stable.
   */
  listings({ lane, lock, wall }: LeaderBatch): ListingRequests {
    if (lock !== undefined) return lockedListings(this.#draft, lane, lock, wall);
    const { listings } = lane.node;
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
