/**
 * Runs jobs in order and on shared key states, so that a key which many of them change is read and written once. It is the
 * only executor of updates, with or without a leader; `ports.ts` has what differs between the two. See "Update batches" in
 * docs/internals/requests.md.
 *
 * A batch that has to wait locks its keys. A job that meets a lock, or needs a slower kind of batch, is rolled back and handed
 * back to its owner. So no job waits for a lock while it holds one.
 *
 * The exception is a job that lists or flushes a database. Its batch locks the whole database first, and then waits for the
 * batches that already hold keys of it. Those wait for no lock, and so end.
 */

import { assert } from '../../../base/assert.ts';
import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { isSteps, type Steps, type Wait } from '../../../base/steps.ts';
import type { Policy } from '../../../policy/policy.ts';
import { databaseOf } from '../../../ring/databases.ts';
import { rowKeyOf, rowKeySlot } from '../../../rows/key.ts';
import { KeyNotLoaded, type ListingRequests, type UpdateReply, WouldBlock } from '../../api/api.ts';
import { ARGUMENT_BYTES, KEY_BYTES, MANY_ARGUMENTS } from '../../api/request-cost.ts';
import { timestampNow } from '../../cluster/identity/timestamps.ts';
import { BatchFootprint } from '../admission/batch-footprint.ts';
import { internalErrorOf } from '../command-failure.ts';
import type { ExecutionLane } from '../dependencies.ts';
import type { Records } from '../effects/effect-writer.ts';
import { bytesOfReply } from '../remote/call-codec.ts';
import { ReturnedRequest } from '../remote/returned-request.ts';
import type { Transaction } from '../transactions/transaction.ts';
import type { BatchKeys, DatabaseLock } from '../transactions/transaction-view.ts';
import { KeyState, TransactionView } from '../transactions/transaction-view.ts';
import { Guesses, isAsGuessed } from './guesses.ts';
import { type BatchJob, type BatchMode, type Condition, RESTARTS_MAX } from './job.ts';
import type { BatchHandle, BatchOwner, Recheck, Wakeups, Write } from './ports.ts';

/**
 * - `running`: it executes jobs, or decides what comes next. It never waits in this phase.
 * - `paused`: its latest job continues in steps.
 * - `fetching`: it waits for rows, or for the earlier users of the databases that it has locked.
 * - `loading`: it waits for the parts of large collections.
 * - `building`: it turns the changed keys into rows, in steps if they are many.
 * - `writing`: other nodes may hold its rows, so it can no longer start again.
 * - `ended`: it has released its keys.
 */
export type Phase = 'running' | 'paused' | 'fetching' | 'loading' | 'building' | 'writing' | 'ended';

/** Returns true if a batch may go from one phase to another. It can be given up in any phase before `writing`. */
function mayMove(from: Phase, to: Phase): boolean {
  switch (to) {
    case 'running':
      return from === 'paused' || from === 'fetching' || from === 'loading';
    case 'writing':
      return from === 'building';
    case 'ended':
      return from !== 'ended';
    default:
      return from === 'running';
  }
}

/**
 * What the results of the latest run are worth.
 *
 * - `valid`: they stand, provided that the guesses are right.
 * - `incomplete`: the jobs must run again, on the rows that the batch has read.
 * - `stale`: those rows may be outdated, so the jobs must start again in another batch.
 */
type Results = 'valid' | 'incomplete' | 'stale';

/**
 * Why the running job cannot stay in the batch.
 *
 * - `wait`: it is handed back, for a lock, a condition or a slower kind of batch.
 * - `next-batch`: it cannot share a key with the jobs before it, so the run ends.
 */
type Obstacle = 'none' | 'wait' | 'next-batch';

/** The number of blocked clients that run after a write even if the batch has no room, so that a full batch does not pass them over. */
const wakeupsMin = 16;

/** What became of a job in a run. */
type Outcome = 'ended' | 'handed-back' | 'next-batch' | 'paused';

export class Batch<J extends BatchJob, L extends ExecutionLane> implements BatchKeys, BatchHandle<J, L> {
  readonly lane: L;
  readonly mode: BatchMode;
  /** Only `#moveTo` changes it. */
  phase: Phase = 'running';
  /** The wall-clock time of the latest run. */
  wall = 0;
  /** The jobs of that run, and the bytes of their writes and replies. */
  jobs: J[] = [];
  bytes = 0;
  /** True once it has been `paused` or `loading`, which may take longer than a request. */
  hasBegunLongWork = false;
  /** See `KeysView.takeTurn`. At most one of an owner's batches has it, until that ends. */
  hasTurn = false;
  wakeups: Wakeups<J> | undefined = undefined;
  readonly records: Records[] = [];
  lock: DatabaseLock | undefined = undefined;
  /** The batches that held keys of those databases when it locked them, until they have ended. */
  #earlierUsers: readonly BatchHandle<J, L>[] | undefined = undefined;
  readonly #owner: BatchOwner<J, L>;
  #results: Results = 'valid';
  /** The keys that have been loaded. */
  readonly #states: Map<ByteString, KeyState> = new Map();
  readonly #guesses = new Guesses();
  readonly #footprint: BatchFootprint;
  /** The large collections that must be loaded. */
  #unopened: KeyState[] = [];
  /** The keys of the large collections for which it has handed a job back to a `long` batch. */
  #leftToLoad: Set<ByteString> | undefined = undefined;
  /** The job that is running. */
  #job: J | undefined = undefined;
  #obstacle: Obstacle = 'none';
  /** The jobs behind a paused one. */
  #unrun: readonly J[] = [];
  /** When it first had to wait, in monotonic milliseconds. */
  #lockedAt = 0;
  /** When a part of a long fetch last arrived. */
  #fetchedAt = Number.NEGATIVE_INFINITY;

  constructor(owner: BatchOwner<J, L>, lane: L, mode: BatchMode) {
    this.#owner = owner;
    this.lane = lane;
    this.mode = mode;
    this.#footprint = new BatchFootprint(lane.node.limits);
  }

  #moveTo(phase: Phase): void {
    assert(mayMove(this.phase, phase), 'a batch moves only to a phase that may follow its own');
    this.phase = phase;
    if (phase === 'paused' || phase === 'loading') this.hasBegunLongWork = true;
  }

  // Running the jobs.

  /** Runs jobs from `first` on. Returns the position of the first that is left for another batch. */
  run(jobs: readonly J[], first = 0): number {
    assert(this.phase === 'running' && this.#results !== 'stale', 'a batch runs jobs only on current rows');
    this.wall = this.lock?.wall ?? this.lane.node.wall();
    this.jobs = [];
    this.records.length = 0;
    this.bytes = 0;
    this.#results = 'valid';
    this.#footprint.beginRun();
    return this.#runFrom(jobs, first);
  }

  #runFrom(jobs: readonly J[], first: number): number {
    const owner = this.#owner;
    let at = first;
    while (at < jobs.length && ((at === first && this.jobs.length === 0) || owner.hasRoom(this.bytes))) {
      let outcome = this.#execute(jobs[at]!);
      if (outcome === 'next-batch') break;
      at++;
      if (outcome === 'ended' && this.wakeups !== undefined) outcome = this.#runWakeups(this.wakeups);
      if (outcome === 'paused') {
        this.#unrun = jobs.slice(at);
        return jobs.length;
      }
      if (outcome === 'handed-back' && owner.keepsOrder) break;
    }
    this.#afterRun();
    return at;
  }

  /**
   * Runs the blocked clients that the latest job may have served. A batch that keeps starting again leaves them to a later
   * one, because a job whose rows cannot be built fails only when it is alone in its batch.
   */
  #runWakeups(wakeups: Wakeups<J>): 'ended' | 'paused' {
    const mayRun = (this.jobs[0]?.restarts ?? 0) <= RESTARTS_MAX;
    for (let count = 0; mayRun && (count < wakeupsMin || this.#owner.hasRoom(this.bytes)); count++) {
      const job = wakeups.next();
      if (job === undefined) break;
      if (job.batch === this) this.jobs.splice(this.jobs.lastIndexOf(job), 1);
      const outcome = this.#execute(job);
      if (outcome === 'paused') return outcome;
      if (outcome === 'next-batch') this.#handBack(job);
    }
    this.#deferWakeups();
    return 'ended';
  }

  /**
   * An incomplete run wakes nobody, since its writes are discarded. The next run would have to yield to the woken clients, which
   * would find nothing, and the write would start again in the same way.
   */
  #deferWakeups(): void {
    if (this.#results === 'valid') this.wakeups?.defer();
    this.wakeups = undefined;
  }

  /** Returns the jobs of a discarded run, without the blocked clients that it woke. The next run wakes those again, in order. */
  #withoutWakeups(jobs: readonly J[]): readonly J[] {
    return jobs.filter((job) => this.#owner.parkAgain?.(job) !== true);
  }

  #execute(job: J): Outcome {
    const { transaction } = job;
    if (job.phase !== 'pending') return 'ended';
    assert(transaction !== undefined, 'a job is prepared before it runs');
    if (transaction.lane !== this.lane || (this.jobs.length > 0 && this.#footprint.isLarge))
      return 'next-batch';
    const admission = this.#owner.admit(job, this);
    if (admission === 'wait') return this.#handBack(job);
    this.#job = job;
    this.#obstacle = 'none';
    this.#guesses.beginJob();
    const view = new TransactionView(this.lane, this, transaction);
    if (admission !== 'run') return this.#endJob(job, view, admission, null);
    if (transaction.argumentCount > MANY_ARGUMENTS)
      this.lane.collections.makeRoom(2 * transaction.argumentCount * ARGUMENT_BYTES);
    let reply: UpdateReply;
    try {
      this.#declare(transaction);
      const work = transaction.run(view);
      if (isSteps(work)) {
        const step = this.lane.node.steps.advance(work);
        if (step.done !== true) {
          if (this.mode === 'long' && step.value === undefined) this.#checkPause(job, work);
          return this.#pauseJob(job, view, work, step.value);
        }
        reply = step.value;
      } else reply = work;
    } catch (thrown) {
      return this.#endJob(job, view, thrown, null);
    }
    return this.#endJob(job, view, undefined, reply);
  }

  /** Loads the declared keys. They are not worth a guess, since they are known without a run. @throws KeyNotLoaded */
  #declare(transaction: Transaction): void {
    const guesses = this.#guesses;
    if (transaction.needsTurn && !this.takeTurn()) throw new KeyNotLoaded();
    if (transaction.databases.size > 0 && transaction.databases !== this.lock?.databases) {
      this.#lockDatabases(transaction);
      if (this.#obstacle !== 'none' || this.#earlierUsers !== undefined) throw new KeyNotLoaded();
    }
    for (const key of transaction.keys) {
      const policy = transaction.policyOf(key);
      const known = this.#states.get(key) ?? guesses.get(key);
      if (known === undefined) this.#load(key, policy, true);
      else if (this.jobs.length > 0 && !this.#mayShare(known, transaction, policy))
        this.#obstacle = 'next-batch';
    }
    if (
      this.#obstacle !== 'none' ||
      (!guesses.isEmpty && transaction.keys.some((key) => guesses.get(key) !== undefined))
    )
      throw new KeyNotLoaded();
  }

  /** Only a batch that holds nothing yet takes this lock. Two batches could otherwise wait for each other's keys. */
  #lockDatabases({ databases, keys, mayFlush }: Transaction): void {
    const { source, running } = this.#owner;
    assert(source.claimDatabases !== undefined, 'only a leader locks databases');
    if (this.mode !== 'long' || this.hasWaited || this.lock !== undefined || this.jobs.length > 0) {
      this.#require('long');
      return;
    }
    const rival = [...running].find(({ lock }) => lock?.databases.isDisjointFrom(databases) === false);
    if (rival !== undefined) {
      this.#awaitEndOf(rival);
      return;
    }
    const isClaimed = source.claimDatabases(this, this.#job!);
    if (isClaimed !== undefined) {
      this.#await(isClaimed);
      return;
    }
    this.lock = { databases, memo: new Map() };
    const users = [...running].filter(({ states }) =>
      states.some(({ key }) => databases.has(databaseOf(key))),
    );
    // A flush does not wait for a long command, which runs again afterwards. A stale batch commits nothing, so only its keys
    // could be in the way.
    if (mayFlush) for (const user of users) if (user.mode === 'long') user.invalidate();
    const awaited = users.filter(({ isStale }) => !isStale || keys.length > 0);
    if (awaited.length > 0) this.#earlierUsers = awaited;
  }

  #mayShare(known: KeyState, { isPlainRead }: Transaction, policy: Policy): boolean {
    // A plain read returns the row, and that of a written key is built only when the batch commits.
    if (isPlainRead && known.written !== undefined) return false;
    return policy === known.policy || this.#owner.source.satisfies(known.policy, policy, this.lane);
  }

  /**
   * The first job of a `long` batch may pause for any time. A later one may pause only while the batch has room, so that the
   * jobs before it do not wait long for their replies. If it could not pause at all, a queue of commands that each take a few
   * slices would cost one commit for each, and on a slow disk their retries would arrive faster than the queue drains.
   */
  #pauseJob(job: J, view: TransactionView, steps: Steps<UpdateReply>, wait: Wait | undefined): Outcome {
    const isFirst = this.jobs.length === 0;
    if (this.mode !== 'long' || !(isFirst || this.#isBrief(wait))) {
      steps.return(null);
      this.#require('long');
      return this.#endJob(job, view, new KeyNotLoaded(), null);
    }
    job.batch = this;
    this.jobs.push(job);
    this.#moveTo('paused');
    this.#finishSteps(isFirst ? steps : this.#whileBrief(steps), wait, (thrown, reply) =>
      this.#resumeRun(job, view, thrown, reply ?? null),
    );
    return 'paused';
  }

  /** @throws CodedError, after it has abandoned the steps */
  #checkPause(job: J, steps: Steps<UpdateReply>): void {
    const { source, running } = this.#owner;
    try {
      source.checkPause?.(job, [...running].filter(({ isPaused }) => isPaused).length);
    } catch (thrown) {
      steps.return(null);
      throw thrown;
    }
  }

  #isBrief(wait: Wait | undefined): boolean {
    return wait === undefined && this.#owner.hasRoom(this.bytes);
  }

  /** @throws WouldBlock if the job must start again, as the first of a batch */
  *#whileBrief(steps: Steps<UpdateReply>): Steps<UpdateReply> {
    try {
      for (;;) {
        const step = steps.next();
        if (step.done === true) return step.value;
        if (!this.#isBrief(step.value)) throw new WouldBlock();
        yield;
      }
    } finally {
      steps.return(null);
    }
  }

  #resumeRun(job: J, view: TransactionView, thrown: unknown, reply: UpdateReply): void {
    const unrun = this.#unrun;
    this.#unrun = [];
    this.#moveTo('running');
    this.jobs.pop();
    const outcome = this.#endJob(job, view, thrown, reply);
    if (outcome === 'next-batch') this.#handBack(job);
    if (outcome === 'ended' && this.wakeups !== undefined && this.#runWakeups(this.wakeups) === 'paused') {
      this.#unrun = unrun;
      return;
    }
    let served = 0;
    if (outcome === 'ended') served = this.#runFrom(unrun, 0);
    else this.#afterRun();
    for (const each of unrun.slice(served)) this.#handBack(each);
  }

  /** Shows the job's writes to the later jobs, or rolls them back. */
  #endJob(job: J, view: TransactionView, thrown: unknown, reply: UpdateReply): Outcome {
    let error = thrown;
    if (error !== undefined) this.#noteObstacle(job, error);
    const isKept = this.#obstacle === 'none' && job.phase === 'pending';
    // A blocked client that finds nothing again changes nothing. A stream's consumer would otherwise be rewritten on every run.
    const hasEffect = isKept && !(reply === null && view.hasWaited);
    try {
      if (error === undefined && hasEffect) {
        this.#owner.checkReply?.(job, reply);
        view.commit();
      }
    } catch (failure) {
      error = failure;
    }
    if (error !== undefined || !hasEffect) view.rollBack();
    const isUnfinished = error instanceof KeyNotLoaded || error instanceof WouldBlock;
    const failure = error instanceof CodedError ? error : undefined;
    if (error !== undefined && !isUnfinished && failure === undefined) throw error;
    if (this.#obstacle === 'next-batch') return 'next-batch';
    if (!isKept) return this.#handBack(job);
    if (isUnfinished) this.#needRerun();
    job.batch = this;
    this.jobs.push(job);
    // A document counts once in a batch, but each of its changes may be recorded whole for the change feed.
    const recordBytes = view.effects?.records?.bytes.length ?? 0;
    this.bytes += Math.max(view.bytesWritten, recordBytes) + bytesOfReply(reply);
    this.#owner.record(job, view, reply, failure);
    return 'ended';
  }

  #noteObstacle(job: J, thrown: unknown): void {
    if (thrown instanceof WouldBlock) {
      job.transaction!.isLong = true;
      this.#require('long');
    } else if (thrown instanceof ReturnedRequest) {
      // Another node must run the job, so it would wait here in vain.
      this.#obstacle = 'none';
    } else if (thrown instanceof KeyNotLoaded && this.#obstacle === 'none') {
      // If the batch has nothing to fetch, a script has loaded a listing, and must run again with it. A listing that was made
      // under a lock is exact only in this batch.
      if (this.#guesses.isEmpty && this.#unopened.length === 0 && this.lock === undefined)
        this.#require('long');
    }
  }

  /** Has the running job handed back, for another kind of batch. */
  #require(mode: BatchMode): void {
    if (this.#job!.mode !== 'long') this.#job!.mode = mode;
    this.#obstacle = 'wait';
  }

  /** Has the running job handed back until a condition holds. */
  #await(condition: Condition): void {
    this.#job!.waitsFor = condition;
    this.#obstacle = 'wait';
  }

  #awaitEndOf(other: BatchHandle<J, L>): void {
    this.#job!.blockedBy = other;
    this.#await(() => !this.#owner.running.has(other));
  }

  #handBack(job: J): 'handed-back' {
    job.batch = undefined;
    this.#owner.handBack(job);
    return 'handed-back';
  }

  // The keys, as the running job's view asks for them.

  get states(): readonly KeyState[] {
    return [...this.#states.values(), ...this.#guesses.states];
  }

  get rowBytes(): number {
    return this.#footprint.rowBytes;
  }

  get listings(): ListingRequests {
    return this.#owner.source.listings(this);
  }

  /** Returns true if the batch has accessed a key, or has locked its database. */
  holds(key: ByteString): boolean {
    if (this.lock?.databases.has(databaseOf(key)) === true) return true;
    return this.#states.has(key) || this.#guesses.get(key) !== undefined;
  }

  find(key: ByteString): KeyState | undefined {
    const state = this.#states.get(key) ?? this.#guesses.get(key);
    return state?.isBlind && !this.#job!.transaction!.isBlind ? undefined : state;
  }

  read(key: ByteString, policy: Policy): KeyState | undefined {
    if (this.#states.get(key)?.written === undefined) return this.#load(key, policy, false);
    // The key was written blindly, and a collection that replaces it must know its row.
    this.#obstacle = 'next-batch';
    return undefined;
  }

  /** @throws CodedError if the job must not access the key here */
  #load(key: ByteString, policy: Policy, isDeclared: boolean): KeyState | undefined {
    const { source, running } = this.#owner;
    const holder = running.size > 0 ? this.#holderOf(key) : undefined;
    if (holder !== undefined) {
      this.#awaitEndOf(holder);
      return undefined;
    }
    const guess = this.#guesses.get(key);
    if (guess !== undefined) return guess;
    const state = new KeyState(key, rowKeyOf(key), policy);
    state.batch = this;
    const lookup = source.lookUp(this, this.#job!, state, isDeclared);
    if (lookup === 'loaded') this.#states.set(key, state);
    else if (lookup !== 'remote') {
      // The job will be rolled back. It goes on as if the key were absent, to find what else it must wait for.
      this.#await(lookup);
    } else if (this.mode === 'immediate') {
      this.#require('fetching');
      return undefined;
    } else if (!isDeclared && !this.#guesses.allowsAnother(this.#states.size)) {
      return undefined;
    } else {
      this.#states.delete(key);
      this.#guesses.add(state);
    }
    const keyCount = this.#states.size + this.#guesses.size;
    this.#footprint.addKey(keyCount, state.row?.length ?? 0);
    if (keyCount > 0 && keyCount % MANY_ARGUMENTS === 0)
      this.lane.collections.makeRoom(2 * keyCount * KEY_BYTES);
    return state;
  }

  /**
   * The elements that a request adds to a collection are part of the cost of its arguments, so they come on top of the usual
   * limit on changes. Idle indexes give up that memory.
   * @throws CodedError beyond the limit on the batch's memory
   */
  chargeCollection(size: number): number {
    this.#footprint.addCollection(size);
    const count = this.#job?.transaction?.argumentCount ?? 0;
    return count > MANY_ARGUMENTS ? count * ARGUMENT_BYTES : 0;
  }

  takeTurn(): boolean {
    this.#job!.transaction!.needsTurn = true;
    const holder = [...this.#owner.running].find((other) => other !== this && other.hasTurn);
    if (this.mode !== 'long') this.#require('long');
    else if (holder !== undefined) this.#awaitEndOf(holder);
    else this.hasTurn = true;
    return this.hasTurn;
  }

  /** Returns the other batch that has locked a key. */
  #holderOf(key: ByteString): BatchHandle<J, L> | undefined {
    for (const other of this.#owner.running) if (other !== this && other.holds(key)) return other;
    return undefined;
  }

  /** A batch changes cached collections in place, so it locks all those of a slot together. */
  open(state: KeyState): void {
    const { source, running } = this.#owner;
    const slot = rowKeySlot(state.rowKey);
    const user = [...running].find((other) => other !== this && this.lane.collections.isUsedBy(slot, other));
    if (user !== undefined) {
      this.#awaitEndOf(user);
      return;
    }
    source.checkCollection?.(this, this.#job!, state);
    if (this.mode === 'long') {
      if (!this.#unopened.includes(state)) this.#unopened.push(state);
    } else if (this.#leftToLoad?.has(state.key) === true) {
      // An earlier job will load the collection. This one keeps its mode, or each job of a busy key would need a batch of its own.
      this.#obstacle = 'wait';
    } else {
      this.#leftToLoad ??= new Set();
      this.#leftToLoad.add(state.key);
      this.#require('long');
    }
  }

  // Between runs.

  #afterRun(): void {
    this.#deferWakeups();
    if (this.jobs.length === 0) this.end();
    else if (this.#earlierUsers !== undefined) this.#awaitEarlierUsers(this.#earlierUsers);
    else if (!this.#guesses.isEmpty) this.#fetchGuesses();
    else if (this.#unopened.length > 0) this.#loadCollections();
    else if (this.#results === 'incomplete') this.#runAgain([]);
    else {
      const recheck = this.#owner.source.recheckOf?.(this);
      if (recheck === undefined) this.#build();
      else this.#recheck(recheck);
    }
  }

  #awaitEarlierUsers(users: readonly BatchHandle<J, L>[]): void {
    const { running } = this.#owner;
    this.#moveTo('fetching');
    this.#lock();
    const proceed = (): void => {
      this.#earlierUsers = undefined;
      this.#resume([]);
    };
    this.#owner.later(this, proceed, () => this.isStale || users.every((user) => !running.has(user)));
  }

  #fetchGuesses(): void {
    // The fetched rows may lead the jobs to other collections, so the next run decides which to load.
    if (this.#unopened.length > 0) this.#needRerun();
    this.#unopened = [];
    const fetched = this.#guesses.statesToFetch();
    // Long work may have left only a part of the timeout, and the fetch may need all of it for its first rows.
    if (this.hasBegunLongWork) this.noteFetched();
    this.#moveTo('fetching');
    this.#lock();
    this.#owner.source.fetch(this, fetched, () => this.#resume(fetched));
  }

  #loadCollections(): void {
    this.#needRerun();
    // Loading changes the cached collections, which must not hold the changes of this run meanwhile.
    for (const state of this.#states.values()) state.reset();
    this.#moveTo('loading');
    this.#lock();
    this.#owner.source.loadCollections(this, this.#unopened, () => this.#resume([]));
  }

  #recheck(recheck: Recheck): void {
    this.#moveTo('fetching');
    this.#lock();
    recheck((hasChanged) => {
      if (hasChanged) this.#needRerun();
      this.#resume([]);
    });
  }

  /** Goes on with the results of the latest run if they stand. Otherwise the jobs run again. */
  #resume(fetched: readonly KeyState[]): void {
    this.#afterWait(() => {
      this.#moveTo('running');
      if (this.#results === 'valid' && fetched.every((state) => isAsGuessed(this.lane.node.replica, state))) {
        for (const state of this.#guesses.confirm(fetched)) this.#states.set(state.key, state);
        this.#afterRun();
      } else this.#runAgain(fetched);
    });
  }

  #runAgain(fetched: readonly KeyState[]): void {
    const jobs = this.#withoutWakeups(this.jobs);
    this.#guesses.clear();
    this.#unopened = [];
    for (const state of this.#states.values()) state.reset();
    for (const state of fetched) this.#states.set(state.key, state);
    for (const job of jobs) job.batch = undefined;
    for (const job of jobs.slice(this.run(jobs))) this.#handBack(job);
  }

  // Waiting.

  #lock(): void {
    if (!this.hasWaited) this.#lockedAt = this.lane.node.now();
    this.#owner.running.add(this);
  }

  get isPaused(): boolean {
    return this.phase === 'paused';
  }

  get hasWaited(): boolean {
    return this.#owner.running.has(this);
  }

  /** Every wait before `writing` ends here. */
  #afterWait(proceed: () => void): void {
    this.#owner.later(this, () => {
      if (this.isStale || !this.#owner.isCurrent(this)) this.#restart();
      else proceed();
    });
  }

  #finishSteps<T>(
    steps: Steps<T>,
    wait: Wait | undefined,
    done: (thrown: unknown, result: T | undefined) => void,
  ): void {
    this.#lock();
    this.lane.node.steps.finish(this.#untilStale(steps), wait, (thrown, result) =>
      this.#afterWait(() => done(thrown, result)),
    );
  }

  /** Abandons the steps once their result could not be used. */
  *#untilStale<T>(steps: Steps<T>): Steps<T | undefined> {
    try {
      while (!this.isStale) {
        const step = steps.next();
        if (step.done === true) return step.value;
        yield step.value;
      }
      return undefined;
    } finally {
      steps.return(undefined as T);
    }
  }

  /** The latest deadline of the jobs. It moves while the batch `isProgressing`. */
  get deadline(): number {
    return this.jobs.reduce((latest, { deadline }) => Math.max(latest, deadline), 0);
  }

  /** True while this node itself is working for the batch, so that a timeout would mean no fault. */
  get isProgressing(): boolean {
    const { collections } = this.lane;
    const { limits, now } = this.lane.node;
    // Tombstone collection assumes that no request is older than the margin.
    if (now() - this.#lockedAt > limits.horizonMarginMs / 2) return false;
    if ((this.jobs[0]?.restarts ?? 0) > RESTARTS_MAX) return false;
    if (this.#earlierUsers !== undefined) return this.#earlierUsers.some((user) => user.isProgressing);
    if (this.phase === 'fetching') return now() - this.#fetchedAt < limits.requestTimeoutMs / 4;
    if (this.phase === 'loading') return this.#unopened.some(({ rowKey }) => collections.isLoading(rowKey));
    return this.phase === 'paused' || this.phase === 'building';
  }

  /** Reports that a fetch has received some of its rows, and goes on with the next ones. */
  noteFetched(): void {
    this.#fetchedAt = this.lane.node.now();
  }

  get isStale(): boolean {
    return this.#results === 'stale';
  }

  /** Makes the batch start again when its wait ends, because the rows that it has read may be outdated. */
  invalidate(): void {
    this.#results = 'stale';
  }

  #needRerun(): void {
    if (this.#results === 'valid') this.#results = 'incomplete';
  }

  /**
   * Drops the writes of a job that is answered early. Its client hears that nothing was written, but the later jobs have
   * seen those writes, so they must run again. They keep the rows that the batch has read: in a long queue some job may time
   * out during every fetch, and a batch that started again each time would never commit.
   *
   * It has no effect in `writing`, when the outcome of the job is unknown.
   */
  withdraw(job: BatchJob): void {
    const isAtWorkForIt = this.phase === 'building' || (this.phase === 'paused' && job === this.#job);
    const hasOthers = this.jobs.findLast((each) => each !== job && each.phase === 'pending') !== undefined;
    if (hasOthers && !isAtWorkForIt) this.#needRerun();
    else this.invalidate();
  }

  // Committing.

  #build(): void {
    assert(this.#results === 'valid', 'a batch commits only the results of a complete run');
    if (this.hasWaited && this.#isOvertaken()) {
      this.#restart();
      return;
    }
    this.#moveTo('building');
    const beganAt = timestampNow(this.lane.node);
    let write: Write | undefined;
    try {
      const work = this.#owner.committer.build(this);
      if (isSteps(work)) {
        const step = this.lane.node.steps.advance(work);
        if (step.done !== true) {
          this.#pauseBuild(work, step.value, beganAt);
          return;
        }
        write = step.value;
      } else write = work;
    } catch (thrown) {
      this.#fail(thrown);
      return;
    }
    this.#write(write);
  }

  /** @param beganAt no row has an earlier timestamp */
  #pauseBuild(steps: Steps<Write | undefined>, wait: Wait | undefined, beganAt: number): void {
    const { lane } = this;
    this.#finishSteps(steps, wait, (thrown, write) => {
      // A tombstone horizon could pass such old rows before their replicas have them and hold it back.
      const areTooOld = timestampNow(lane.node) - beganAt > 0.75 * lane.node.limits.horizonMarginMs;
      // Together, the same jobs would take as long again.
      if (areTooOld) for (const job of this.jobs) job.mode = 'long';
      if (thrown !== undefined) this.#fail(thrown);
      else if (areTooOld || this.#isOvertaken()) this.#restart();
      else this.#write(write);
    });
  }

  /**
   * Returns true if a write that takes no lock, such as a SET without a leader, has changed a key while the batch waited.
   * The batch's rows derive from the earlier value, but would get later timestamps, and so undo that write.
   */
  #isOvertaken(): boolean {
    const { states, lane } = this;
    const { committer } = this.#owner;
    return (
      states.some(({ written }) => written !== undefined) &&
      states.some((state) => committer.mustNotUndo(this, state) && state.isOlderThanLocal(lane.node.replica))
    );
  }

  #write(write: Write | undefined): void {
    if (write === undefined) {
      this.#restart();
      return;
    }
    this.#moveTo('writing');
    write(() => {
      this.#owner.finish(this, undefined);
      this.end();
    });
    if (this.phase === 'writing') this.#lock();
  }

  #fail(thrown: unknown): void {
    const error = thrown instanceof CodedError ? thrown : internalErrorOf(this.lane.node, 'commit', thrown);
    this.#owner.finish(this, error);
    this.end();
  }

  /** Gives the batch up. Nothing was written. */
  #restart(): void {
    assert(this.phase !== 'writing', 'a batch does not start again once it writes');
    for (const job of this.#withoutWakeups(this.jobs)) {
      job.restarts++;
      this.#handBack(job);
    }
    for (const job of this.#unrun) this.#handBack(job);
    this.end();
  }

  /** Releases the keys. The owner calls it for a batch that it abandons. */
  end(): void {
    const { collections } = this.lane;
    // Building the rows has changed the cached indexes, which now describe rows that will not be written.
    const hasUnwrittenRows = this.phase === 'building';
    this.#moveTo('ended');
    this.#owner.running.delete(this);
    for (const { rowKey, written } of hasUnwrittenRows ? this.#states.values() : [])
      if (written?.collection !== undefined) collections.evict(rowKey);
    for (const { rowKey } of this.#states.values()) collections.release(rowKeySlot(rowKey), this);
    // A connection keeps the progress of its write, and through that this batch, which must not retain other connections.
    this.jobs = [];
    this.#unrun = [];
    this.#job = undefined;
    this.#owner.ended?.(this);
  }
}
