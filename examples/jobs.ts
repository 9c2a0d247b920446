/**
 * A reliable job queue for several workers. No job is lost when nodes, workers or the network fail.
 *
 * Run `npm start`, then `node examples/jobs.ts work` in other terminals, and in one more
 * `node examples/jobs.ts add sweep wash iron`.
 *
 * - A worker moves a job from the waiting list to its own list, and removes it from there when it is done.
 *   The keys share the hash tag `{jobs}`, so the move is atomic and the job is always in one of the lists.
 * - Each worker holds a lock under its name while it runs. If that lock is free, the worker is dead, and the
 *   others requeue its jobs.
 * - Jobs therefore run at least once: a job runs again if its worker dies before removing it. It never runs
 *   on two workers at once, provided that the handler stops when its signal is aborted.
 * - The default policy is linearizable, so these guarantees hold during node failures and network partitions.
 */

import { setTimeout as delay } from 'node:timers/promises';
// In your own project, import from 'dure/client'.
import { connect, DureError, type List, type Space } from '../client/index.ts';

export interface Job {
  /** Must be unique. */
  readonly id: string;
  readonly what: string;
}

export type CarryOut = (job: Job, signal: AbortSignal) => Promise<void>;

export interface WorkOptions {
  /** Stops the worker after its current job. */
  readonly signal: AbortSignal;
  /** Time after a worker dies until others take over its jobs, in milliseconds. Default 10,000. */
  readonly takeOverMs?: number;
}

export class JobQueue {
  readonly #space: Space<unknown>;
  readonly #name: string;
  readonly #waiting: List<Job>;

  /** @param space a client, an embedded node, or a space of either */
  constructor(space: Space<unknown>, name: string) {
    this.#space = space;
    this.#name = name;
    this.#waiting = space.list<Job>(`{${name}}waiting`);
  }

  /**
   * Adds a job. If this fails with outcome `unknown`, the job may be queued, so check before adding it again.
   */
  async add(job: Job): Promise<void> {
    await this.#waiting.push(job);
  }

  /**
   * Runs jobs one at a time.
   * @param worker a name that is unique among the workers
   * @param carryOut must stop when its signal is aborted, because another worker then takes over the job
   */
  async work(
    worker: string,
    carryOut: CarryOut,
    { signal, takeOverMs = 10_000 }: WorkOptions,
  ): Promise<void> {
    while (!signal.aborted) {
      try {
        await using lock = await this.#space.lock(this.#lockOf(worker), { ttlMs: takeOverMs, signal });
        await this.#workers.add(worker, { repeat: true });
        await this.#workUntil(AbortSignal.any([signal, lock.signal]), worker, takeOverMs, async (job) => {
          await carryOut(job, lock.signal).catch((error: unknown) => {
            if (!lock.signal.aborted) throw error;
          });
          return !lock.signal.aborted;
        });
      } catch (error) {
        // A node failed or the cluster is unreachable. The next pass finds a job that was already moved.
        const isOver =
          error instanceof DureError && (error.code === 'aborted' || error.outcome === 'unknown');
        if (!isOver && !(error instanceof DureError && error.retryable)) throw error;
        if (!signal.aborted) await delay(100);
      }
    }
  }

  async #workUntil(
    signal: AbortSignal,
    worker: string,
    takeOverMs: number,
    carryOut: (job: Job) => Promise<boolean>,
  ): Promise<void> {
    const own = this.#listOf(worker);
    for (let lookAt = 0; !signal.aborted;) {
      if (Date.now() >= lookAt) {
        await this.#takeOver(worker);
        lookAt = Date.now() + takeOverMs;
      }
      const job = (await own.at(0)) ?? (await this.#waiting.move(own, { waitMs: takeOverMs, signal }));
      if (job !== undefined && (await carryOut(job))) await own.remove(job, { repeat: true });
    }
  }

  /** Requeues the jobs of dead workers. */
  async #takeOver(worker: string): Promise<void> {
    for (const other of await this.#workers.values()) {
      if (other === worker) continue;
      try {
        await using _lock = await this.#space.lock(this.#lockOf(other), { waitMs: 0 });
        const left = this.#listOf(other);
        while ((await left.move(this.#waiting, { from: 'end', to: 'start' })) !== undefined);
        await this.#workers.delete(other, { repeat: true });
      } catch (error) {
        if (!(error instanceof DureError && error.code === 'locked')) throw error;
      }
    }
  }

  get #workers() {
    return this.#space.set<string>(`{${this.#name}}workers`);
  }

  #listOf(worker: string): List<Job> {
    return this.#space.list<Job>(`{${this.#name}}of:${worker}`);
  }

  #lockOf(worker: string): string {
    return `${this.#name} ${worker}`;
  }
}

async function main([what, ...words]: readonly string[]): Promise<void> {
  const nodes = [1, 2, 3].map((n) => `127.0.0.1:637${n}`);
  await using client = await connect({ nodes });
  const queue = new JobQueue(client, 'jobs');
  if (what === 'add') {
    for (const word of words) await queue.add({ id: crypto.randomUUID(), what: word });
    return;
  }
  const end = new AbortController();
  process.once('SIGINT', () => end.abort());
  const carryOut = async ({ what }: Job, signal: AbortSignal): Promise<void> => {
    console.log(`${what} …`);
    await delay(2000, undefined, { signal });
    console.log(`${what} is done`);
  };
  await queue.work(`process ${process.pid}`, carryOut, { signal: end.signal });
}

if (import.meta.main) {
  await main(process.argv.slice(2)).catch((error: unknown) => {
    if (!(error instanceof DureError && error.code === 'unreachable')) throw error;
    console.error(`${error.message}\n"npm start" in another terminal starts a cluster.`);
    process.exitCode = 1;
  });
}
