/**
 * The jobs of blocked clients at a leader, queued by key in the order in which they began to wait. A job stays in its queues
 * from its first run that finds nothing until its result is final, so it keeps its place while it runs again. See "Blocked
 * clients" in docs/internals/consensus.md.
 */

import { assert } from '../../../base/assert.ts';
import type { ByteString } from '../../../base/bytes.ts';
import { slotOf } from '../../../ring/slots.ts';
import type { RunningBatch } from '../../execution/batches/job.ts';
import type { GroupsContext } from '../context.ts';
import { unitOf } from '../layout.ts';
import type { Job } from './job.ts';

/** The keys are checked for writes around the log at most so often, in milliseconds. */
const checkEveryMs = 50;
/**
 * So many keys are tried each second without a known change. An expiry is no write, and a write around the log may have
 * missed this replica.
 */
const retriesPerSecond = 20;

interface WaitQueue {
  jobs: Set<Job>;
  /** The greatest `since` so far. A job from an earlier leader may arrive with a lesser one. */
  latest: number;
  isSorted: boolean;
}

interface KeyQueues {
  readonly slot: number;
  readonly unit: number;
  /** By `queueKey`. None is empty. */
  readonly queues: Map<string, WaitQueue>;
}

/** Returns true if the latest run of a job has found nothing. */
export function hasFoundNothing({ wait, status, value }: Job): boolean {
  return wait !== undefined && value === null && status !== 'refused';
}

export class ParkedJobs {
  /** The jobs that have left the phase `parked` outside a batch. The executor puts them ahead of its queue. */
  readonly woken: Job[] = [];
  readonly #context: GroupsContext;
  readonly #byKey: Map<ByteString, KeyQueues> = new Map();
  readonly #keysByUnit: Map<number, Set<ByteString>> = new Map();
  #latest = 0;
  /** `Replica.unloggedCount` at the last check. */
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

  /** Queues a job that has found nothing, unless it is queued already. */
  add(job: Job): void {
    const { wait, transaction } = job;
    assert(wait !== undefined && transaction !== undefined, 'only a wait that has run is queued');
    if (wait.isQueued) return;
    wait.isQueued = true;
    wait.since ||= Math.max(Math.floor(this.#context.wall() * 1000), this.#latest + 1);
    this.#latest = Math.max(this.#latest, wait.since);
    for (const key of wait.keys) {
      let entry = this.#byKey.get(key);
      if (entry === undefined) {
        const slot = slotOf(key);
        entry = { slot, unit: unitOf(transaction.lane, slot), queues: new Map() };
        this.#byKey.set(key, entry);
        this.#keysByUnit.set(
          entry.unit,
          (this.#keysByUnit.get(entry.unit) ?? new Set<ByteString>()).add(key),
        );
      }
      const queue: WaitQueue = entry.queues.get(wait.queueKey) ?? {
        jobs: new Set(),
        latest: 0,
        isSorted: true,
      };
      entry.queues.set(wait.queueKey, queue);
      queue.jobs.add(job);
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
      if (entry === undefined || queue?.jobs.delete(job) !== true || queue.jobs.size > 0) continue;
      entry.queues.delete(wait.queueKey);
      if (entry.queues.size > 0) continue;
      this.#byKey.delete(key);
      this.#keysByUnit.get(entry.unit)?.delete(key);
    }
  }

  #inOrder(queue: WaitQueue): Iterable<Job> {
    if (!queue.isSorted) queue.jobs = new Set([...queue.jobs].sort((a, b) => a.wait!.since - b.wait!.since));
    queue.isSorted = true;
    return queue.jobs;
  }

  /** An element for a node that is down would be lost. */
  #isReachable({ session: { node } }: Job): boolean {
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
   * Yields the jobs that a batch should run after a write to a key. The batch must run each before it asks for the next. A
   * queue ends at the first job that finds nothing. It also ends at one that is handed back, which wakes the rest later.
   */
  *waitersOf(key: ByteString, batch: RunningBatch): Generator<Job, void, void> {
    for (const queue of this.#byKey.get(key)?.queues.values() ?? []) {
      for (const job of this.#inOrder(queue)) {
        const isInBatch = job.phase === 'pending' && job.batch === batch && hasFoundNothing(job);
        if (!(isInBatch || job.phase === 'parked') || !this.#isReachable(job)) continue;
        if (!isInBatch) {
          this.#unpark(job);
          job.wait!.isPulled = true;
        }
        yield job;
        if (job.batch !== batch || hasFoundNothing(job)) break;
      }
    }
  }

  #wake(job: Job): void {
    if (job.phase === 'parked') {
      this.#unpark(job);
      this.woken.push(job);
    } else job.wait!.isOutdated = true;
  }

  /** Has the first unserved job of each queue of a key run again. If that is served, the next ones follow it. */
  wakeFirst(key: ByteString): void {
    for (const queue of this.#byKey.get(key)?.queues.values() ?? []) {
      for (const job of this.#inOrder(queue)) {
        const isServed = job.batch !== undefined && !hasFoundNothing(job);
        if (isServed || !this.#isReachable(job)) continue;
        this.#wake(job);
        break;
      }
    }
  }

  /** Wakes the keys of some units. If another leader now serves those, all their jobs are returned, one after the other. */
  wakeUnits(units: Iterable<number> = this.#keysByUnit.keys()): void {
    for (const unit of units) for (const key of this.#keysByUnit.get(unit) ?? []) this.wakeFirst(key);
  }

  /** Wakes the jobs whose keys may have changed other than by a job of this leader. */
  tick(now: number): void {
    if (now < this.#checkAt) return;
    this.#checkAt = now + checkEveryMs;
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
