/**
 * Queue libraries, unmodified and configured as their documentation shows, in database 1 (docs/coding/queues.md) of a
 * cluster of real processes. The node that they are connected to is killed while jobs are added and processed.
 */

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import Bull from 'bull';
import { Queue, Worker } from 'bullmq';
import { Redis } from 'ioredis';
import { TestCluster } from '../support/cluster.ts';
import { Jobs } from '../support/jobs.ts';
import { Link } from '../support/link.ts';
import { TestProcess } from '../support/process.ts';
import { pythonWithCelery } from '../support/tools.ts';
import { until } from '../support/wait.ts';

const host = '127.0.0.1';
/** The jobs that each library processes before the kill, and after it. */
const jobsPerPhase = 15;
/** How long an unresponsive worker keeps the lock of a job. */
const lockMs = 5000;
const stalledMs = 1000;
/** The libraries fail a job that stalls too often, and here a job may stall repeatedly. */
const stallsMax = 20;
/** Long enough that a busy machine does not fail the test. */
const timeoutMs = 120_000;
const python = pythonWithCelery();

/**
 * Celery pops a task from its list, and only then records it as unacknowledged. A task whose reply is in flight when
 * the node dies is therefore lost, with Redis too. So the node is killed while the worker is saturated and pops no
 * task.
 */
class Celery {
  readonly #worker: TestProcess;
  readonly #producer: TestProcess;
  readonly #go: string;
  readonly #client: Redis;
  #count = 0;

  constructor(argv: string, port: number, directory: string) {
    const url = `redis://${host}:${port}/1`;
    this.#go = join(directory, 'go');
    const env = { QUEUE_URL: url, QUEUE_GO: this.#go, PYTHONDONTWRITEBYTECODE: '1' };
    const cwd = fileURLToPath(new URL('python', import.meta.url));
    const words = ['--app', 'tasks', 'worker', '--concurrency', '1', '--prefetch-multiplier', '1'];
    this.#worker = new TestProcess([argv, '-m', 'celery', ...words], { cwd, env });
    this.#producer = new TestProcess([argv, 'tasks.py'], { cwd, env });
    this.#client = new Redis(url);
    this.#client.on('error', () => {});
  }

  async add(count: number): Promise<void> {
    for (let i = 0; i < count; i++) this.#producer.child.stdin!.write(`${++this.#count}\n`);
    await this.#producer.waitForOutput(new RegExp(`added ${this.#count}\n`), timeoutMs);
  }

  /** Waits until the worker runs one task, has recorded a second as prefetched, and leaves the others in the queue. */
  async fill(): Promise<void> {
    await this.add(6);
    const isFull = async (): Promise<boolean> =>
      (await this.#client.llen('celery')) === 4 && (await this.#client.hlen('unacked')) === 1;
    await until(isFull, 'the worker takes two tasks', timeoutMs);
  }

  /** Unblocks the worker, and waits until every task has a result. */
  async finish(): Promise<void> {
    writeFileSync(this.#go, '');
    this.#producer.child.stdin!.end();
    const { stdout, stderr } = await this.#producer.finished(timeoutMs).catch((error: Error) => {
      throw new Error(`${error.message}\nthe worker:\n${this.#worker.stdout}\n${this.#worker.stderr}`);
    });
    const results = Array.from({ length: this.#count }, (_, at) => 2 * (at + 1));
    assert.match(stdout, new RegExp(`results ${results.join(' ')}\n`), stderr);
  }

  async close(): Promise<void> {
    this.#client.disconnect();
    await Promise.allSettled([this.#worker.end('SIGKILL'), this.#producer.end('SIGKILL')]);
  }

  /** The tasks that ran more than once, except the prefetched one, which Celery redelivers by design. */
  get duplicates(): string[] {
    const { stdout, stderr } = this.#worker;
    const done = [...(stdout + stderr).matchAll(/did (\d+)$/gm)].map(([, number]) => number!);
    return done.filter((number, at) => number !== '2' && done.indexOf(number) < at);
  }
}

describe('libraries for queues', () => {
  let cluster: TestCluster;
  let balancer: Link;
  let celery: Celery | undefined;
  const all: Jobs[] = [];
  const closers: (() => Promise<unknown>)[] = [];

  function startBullMq(port: number): Jobs {
    const connection = { host, port, db: 1 };
    const queue = new Queue('mail', { connection });
    const jobs = new Jobs('BullMQ', (jobId) => queue.add('send', { to: jobId }, { jobId }));
    const worker = new Worker(
      'mail',
      async (job) => {
        assert.equal(job.data.to, job.id);
        jobs.done(job.id!);
      },
      {
        connection,
        concurrency: 3,
        lockDuration: lockMs,
        stalledInterval: stalledMs,
        maxStalledCount: stallsMax,
      },
    );
    worker.on('stalled', (id) => jobs.stalled(id));
    queue.on('error', () => {});
    worker.on('error', () => {});
    closers.push(
      () => worker.close(true),
      () => queue.close(),
    );
    return jobs;
  }

  function startBull(port: number): Jobs {
    const settings = { lockDuration: lockMs, stalledInterval: stalledMs, maxStalledCount: stallsMax };
    const queue = new Bull('pictures', `redis://${host}:${port}/1`, { settings });
    const jobs = new Jobs('Bull', (jobId) => queue.add({ of: jobId }, { jobId }));
    void queue.process(3, async (job) => {
      assert.equal(job.data.of, job.id);
      jobs.done(job.id as string);
    });
    queue.on('stalled', (job) => jobs.stalled(job.id as string));
    queue.on('error', () => {});
    closers.push(() => queue.close(true));
    return jobs;
  }

  before(async () => {
    const flags = ['--partitions', '64', '--limits-script-time-ms', '30s'];
    cluster = await TestCluster.start({ flags, hasLongTimeouts: true });
    balancer = await Link.open(cluster.respPort(0));
    all.push(startBullMq(balancer.port), startBull(balancer.port));
    if (python !== undefined) celery = new Celery(python, balancer.port, cluster.directory);
  });

  after(async () => {
    await Promise.all(all.map((jobs) => jobs.end()));
    await Promise.allSettled(closers.map((close) => close()));
    await celery?.close();
    await balancer?.close();
    await cluster?.close();
  });

  it('continue after a node is killed, and lose no job', async () => {
    const untilProgress = async (): Promise<void> => {
      const from = all.map(({ count }) => count);
      await until(
        () => all.every(({ count }, at) => count >= from[at]! + jobsPerPhase),
        () => JSON.stringify(all.map(({ name, count }) => ({ name, count }))),
        timeoutMs,
      );
    };
    for (const jobs of all) jobs.begin();
    await Promise.all([untilProgress(), celery?.fill()]);
    await cluster.kill(0);
    balancer.retarget(cluster.respPort(1));
    await untilProgress();
    await Promise.all(all.map((jobs) => jobs.finish(timeoutMs)));
  });

  it('run a job twice only if they reported it as stalled', () => {
    for (const { name, duplicates } of all) assert.deepEqual(duplicates, [], name);
  });

  it('obliterate thousands of jobs, with scripts that are too long to block a node', async () => {
    const connection = { host, port: cluster.respPort(1), db: 1 };
    const queues = [new Queue('old', { connection }), new Bull('older', { redis: connection })];
    closers.push(...queues.map((queue) => () => queue.close()));
    for (const queue of queues) {
      const jobs = Array.from({ length: 500 }, (_, at) => ({ name: 'job', data: { at } }));
      for (let round = 0; round < 5; round++) await queue.addBulk(jobs);
      assert.equal(await queue.getWaitingCount(), 2500);
      await queue.obliterate();
      assert.equal(await queue.getWaitingCount(), 0);
    }
  });

  it('Celery returns all results, and runs a task twice only if it redelivered it', {
    skip: python ? false : 'SKIPPED: python3-celery is not installed (node scripts/ensure-tools.ts)',
  }, async () => {
    await celery!.add(2);
    await celery!.finish();
    assert.deepEqual(celery!.duplicates, []);
  });
});
