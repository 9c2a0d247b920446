/**
 * The jobs of blocked clients at a leader, queued by key in the order in which they began to wait. A job stays in its queues
 * from its first run that finds nothing until its result is final, so it keeps its place while it runs again. See "Blocked
 * clients" in docs/internals/consensus.md.
 */

import { assert } from '../../../base/assert.ts';
import type { ByteString } from '../../../base/bytes.ts';
import { slotOf } from '../../../ring/slots.ts';
import type { Condition, RunningBatch } from '../../execution/batches/job.ts';
import type { GroupsContext } from '../context.ts';
import { type LoanKey, loanKeyOf } from '../loan-key.ts';
import type { Job } from './job.ts';

/** The interval at which `tick` looks for due jobs and for writes around the log, in milliseconds. */
const checkEveryMs = 50;
/**
 * How many keys are woken each second without a known change. A job may be servable although the leader has seen no write:
 * its key may have expired, or a write around the log may have missed this replica.
 */
const retriesPerSecond = 20;

interface WaitQueue {
  jobs: Set<Job>;
  /** The greatest `since` in the queue. A job that was first parked by an earlier leader may arrive later with a smaller one. */
  latest: number;
  isSorted: boolean;
}

interface KeyQueues {
  readonly slot: number;
  readonly loanKey: LoanKey;
  /** The key's queues, by `JobWait.queueKey`. An empty queue is removed. */
  readonly queues: Map<string, WaitQueue>;
}

/** A position in one queue. */
interface Cursor {
  readonly job: Job;
  readonly rest: Iterator<Job, undefined>;
}

function sinceOf({ wait }: Job): number {
  assert(wait !== undefined, 'a queued job has a wait');
  return wait.since;
}

/** Returns true if the latest run of a job has found nothing. */
export function hasFoundNothing({ wait, status, value }: Job): boolean {
  return wait !== undefined && value === null && status !== 'refused';
}

export class ParkedJobs {
  /** The jobs that were woken other than by a write of their batch. The executor runs them ahead of its queue. */
  readonly woken: Job[] = [];
  readonly #context: GroupsContext;
  readonly #byKey: Map<ByteString, KeyQueues> = new Map();
  readonly #keysByLoanKey: Map<LoanKey, Set<ByteString>> = new Map();
  /** For each partition, the number of queued jobs that await one of its keys and can run only at the wide leader. */
  readonly #wideWaits: Map<LoanKey, number> = new Map();
  /** For each key, the wall-clock time at which a job may find something without a write, as XREADGROUP with CLAIM does. */
  readonly #dueAt: Map<ByteString, number> = new Map();
  #latest = 0;
  /** The value of `Replica.unloggedCount` at the last check. */
  #unloggedCount: number;
  #checkAt = 0;
  #retryAt = 0;

  constructor(context: GroupsContext) {
    this.#context = context;
    this.#unloggedCount = context.replica.unloggedCount;
  }

  get isEmpty(): boolean {
    return this.#byKey.size === 0;
  }

  has(key: ByteString): boolean {
    return this.#byKey.has(key);
  }

  isAwaitedAt(loanKey: LoanKey): boolean {
    return (this.#keysByLoanKey.get(loanKey)?.size ?? 0) > 0;
  }

  /** Returns the jobs that await a key of some partitions, in the order in which they began to wait. */
  jobsAt(isIncluded: (loanKey: LoanKey) => boolean): readonly Job[] {
    const jobs: Set<Job> = new Set();
    for (const [loanKey, keys] of this.#keysByLoanKey)
      for (const key of isIncluded(loanKey) ? keys : [])
        for (const queue of this.#queuesOf(key)) for (const job of queue) jobs.add(job);
    return [...jobs].sort((a, b) => sinceOf(a) - sinceOf(b));
  }

  /**
   * Returns true if the wide leader must keep the loan of a partition, because a job with keys of several groups awaits one
   * of its keys. Such a job can wait only at the wide leader. If the partition went back to its owner, the clients that wait
   * for that key alone would follow it, and would take every element before this job could see it.
   */
  needsLoanOf(loanKey: LoanKey): boolean {
    return this.#wideWaits.has(loanKey);
  }

  #countWideWait({ attempt }: Job, loanKey: LoanKey, change: 1 | -1): void {
    if (!attempt.mayBorrow) return;
    const count = (this.#wideWaits.get(loanKey) ?? 0) + change;
    if (count > 0) this.#wideWaits.set(loanKey, count);
    else this.#wideWaits.delete(loanKey);
  }

  /** Queues a job that has found nothing, unless it is queued already. */
  add(job: Job): void {
    const { wait, transaction } = job;
    assert(wait !== undefined && transaction !== undefined, 'only a wait that has run is queued');
    const { retryAt } = transaction;
    if (retryAt !== undefined)
      for (const key of wait.keys) this.#dueAt.set(key, Math.min(this.#dueAt.get(key) ?? retryAt, retryAt));
    if (wait.isQueued) return;
    wait.isQueued = true;
    // A job that an earlier leader has parked keeps its time, and so its place. A new job goes behind all that this leader has queued,
    // even if the clock has gone back.
    wait.since ||= Math.max(Math.floor(this.#context.wall() * 1000), this.#latest + 1);
    this.#latest = Math.max(this.#latest, wait.since);
    for (const key of wait.keys) {
      let entry = this.#byKey.get(key);
      if (entry === undefined) {
        const slot = slotOf(key);
        entry = { slot, loanKey: loanKeyOf(transaction.lane, slot), queues: new Map() };
        this.#byKey.set(key, entry);
        this.#keysByLoanKey.set(
          entry.loanKey,
          (this.#keysByLoanKey.get(entry.loanKey) ?? new Set<ByteString>()).add(key),
        );
      }
      const queue: WaitQueue = entry.queues.get(wait.queueKey) ?? {
        jobs: new Set(),
        latest: 0,
        isSorted: true,
      };
      entry.queues.set(wait.queueKey, queue);
      queue.jobs.add(job);
      this.#countWideWait(job, entry.loanKey, 1);
      queue.isSorted &&= wait.since >= queue.latest;
      queue.latest = Math.max(queue.latest, wait.since);
    }
  }

  remove(job: Job): void {
    const { wait } = job;
    if (wait?.isQueued !== true) return;
    wait.isQueued = false;
    for (const key of wait.keys) {
      const entry = this.#byKey.get(key);
      const queue = entry?.queues.get(wait.queueKey);
      if (entry === undefined || queue?.jobs.delete(job) !== true) continue;
      this.#countWideWait(job, entry.loanKey, -1);
      if (queue.jobs.size > 0) continue;
      entry.queues.delete(wait.queueKey);
      if (entry.queues.size > 0) continue;
      this.#byKey.delete(key);
      this.#dueAt.delete(key);
      this.#keysByLoanKey.get(entry.loanKey)?.delete(key);
    }
  }

  /** Returns an iterator for each queue of a key. */
  #queuesOf(key: ByteString): SetIterator<Job>[] {
    return Array.from(this.#byKey.get(key)?.queues.values() ?? [], (queue) => {
      if (!queue.isSorted) queue.jobs = new Set([...queue.jobs].sort((a, b) => sinceOf(a) - sinceOf(b)));
      queue.isSorted = true;
      return queue.jobs.values();
    });
  }

  /** Returns false if a job's origin is down. Such a job is passed over, because an element popped for it would be lost. */
  isReachable({ session: { node } }: Job): boolean {
    return node === this.#context.self || (node !== undefined && this.#context.links.isLive(node));
  }

  #unpark(job: Job): void {
    const { now, limits } = this.#context;
    job.phase = 'pending';
    job.mode = 'immediate';
    job.restarts = 0;
    job.deadline = now() + limits.requestTimeoutMs;
  }

  /**
   * Yields the jobs that a batch should run after a write to a key, in the order in which they began to wait. The batch must
   * run each job before it asks for the next. A queue ends at the first job that finds nothing. It also ends at a job that
   * the batch hands back, because that job wakes the rest when it runs in a later batch.
   *
   * The queues are merged, because jobs of different queues can compete, as consumers of one stream with and without CLAIM do.
   * @param tried the jobs that have run since the batch's last write. A job that awaits many keys would otherwise run for each.
   */
  *waitersOf(key: ByteString, batch: RunningBatch, tried: ReadonlySet<Job>): Generator<Job, void, void> {
    // The cursors are sorted so that `pop` takes the job that has waited longest.
    const cursors: Cursor[] = this.#queuesOf(key)
      .map((rest) => ({ job: rest.next().value!, rest }))
      .sort((a, b) => sinceOf(b.job) - sinceOf(a.job));
    for (let cursor = cursors.pop(); cursor !== undefined; cursor = cursors.pop()) {
      const { job, rest } = cursor;
      const isInBatch = job.phase === 'pending' && job.batch === batch && hasFoundNothing(job);
      if (isInBatch && tried.has(job)) continue;
      if ((isInBatch || job.phase === 'parked') && this.isReachable(job)) {
        if (!isInBatch) {
          this.#unpark(job);
          job.wait!.isPulled = true;
        }
        yield job;
        if (job.batch !== batch || hasFoundNothing(job)) continue;
      }
      const next = rest.next().value;
      if (next === undefined) continue;
      const at = cursors.findLastIndex((other) => sinceOf(other.job) > sinceOf(next)) + 1;
      cursors.splice(at, 0, { job: next, rest });
    }
  }

  /**
   * Returns a condition if a key's next blocked client has been woken and has yet to run, as when it needs a loan for the
   * destination of its BLMOVE. Other jobs on the key must wait until the condition holds, or they could take its element. They
   * wait for only half of its timeout, so that they do not fail with it if that loan is unavailable.
   */
  turnAfterWoken(key: ByteString): Condition | undefined {
    const { now, limits } = this.#context;
    const hasHadTurn = ({ phase, batch, deadline }: Job): boolean =>
      phase !== 'pending' || batch !== undefined || now() >= deadline - limits.requestTimeoutMs / 2;
    const woken = this.#headsOf(key).find((job) => !hasHadTurn(job));
    return woken && (() => hasHadTurn(woken));
  }

  #wake(job: Job): void {
    if (job.phase === 'parked') {
      this.#unpark(job);
      this.woken.push(job);
    } else job.wait!.isOutdated = true;
  }

  /** Wakes the first unserved job in each queue of a key. If that job is served, its batch goes on with the jobs behind it. */
  wakeFirst(key: ByteString): void {
    for (const job of this.#headsOf(key)) this.#wake(job);
  }

  /** Returns the first unserved job of each queue of a key, in the order in which they began to wait. */
  #headsOf(key: ByteString): readonly Job[] {
    const heads: Job[] = [];
    for (const jobs of this.#queuesOf(key)) {
      for (const job of jobs) {
        const isServed = job.batch !== undefined && !hasFoundNothing(job);
        if (isServed || !this.isReachable(job)) continue;
        heads.push(job);
        break;
      }
    }
    return heads.sort((a, b) => sinceOf(a) - sinceOf(b));
  }

  /**
   * Calls `wakeFirst` for the keys of some partitions, by default of all. If another leader now serves a partition, the woken job is
   * returned to its origin and wakes the next, until the whole queue has moved.
   */
  wakePartitions(loanKeys: Iterable<LoanKey> = this.#keysByLoanKey.keys()): void {
    for (const loanKey of loanKeys)
      for (const key of this.#keysByLoanKey.get(loanKey) ?? []) this.wakeFirst(key);
  }

  /** Wakes the jobs that are due, and those whose keys may have changed other than by a job of this leader. */
  tick(now: number): void {
    if (now < this.#checkAt) return;
    this.#checkAt = now + checkEveryMs;
    const wall = this.#context.wall();
    for (const [key, dueAt] of this.#dueAt) {
      if (dueAt > wall) continue;
      this.#dueAt.delete(key);
      this.wakeFirst(key);
    }
    const { unloggedCount, unloggedChanges } = this.#context.replica;
    if (unloggedCount !== this.#unloggedCount)
      for (const [key, { slot }] of this.#byKey)
        if (unloggedChanges[slot]! > this.#unloggedCount) this.wakeFirst(key);
    this.#unloggedCount = unloggedCount;
    if (now < this.#retryAt || this.isEmpty) return;
    this.#retryAt = now + 1000;
    for (const [key, entry] of [...this.#byKey].slice(0, retriesPerSecond)) {
      // Move the key to the back, for round-robin order.
      this.#byKey.delete(key);
      this.#byKey.set(key, entry);
      this.wakeFirst(key);
    }
  }
}
