/**
 * Celery, Sidekiq, BullMQ, a rate limiter and PHP sessions, unmodified and in database 0, stay connected to one node while
 * the others are killed ten times and another joins. The cluster has the default policy and timeouts.
 *
 * The programs are in `workers/`. Each reads its address from REDIS_URL, and appends a line to RUNS_FILE for every job
 * that it runs. A producer adds jobs until its input ends, and then prints `added COUNT`.
 */

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { TestCluster } from '../support/cluster.ts';
import { leaderOf } from '../support/leader.ts';
import { IS_LEVEL_ALL } from '../support/level.ts';
import { freePortBase } from '../support/ports.ts';
import { DURE, TestProcess } from '../support/process.ts';
import { untilConnected } from '../support/reachability.ts';
import { hasPhpRedis, hasSidekiq, pythonWithCelery } from '../support/tools.ts';
import { steadyTopology } from '../support/topology-polling.ts';
import { delay, until } from '../support/wait.ts';

/** Five nodes have several groups, so pipelines, transactions and scripts are wide. */
const nodeCount = 5;
/** Four kills reach each victim, two of them after a freeze. */
const kills = IS_LEVEL_ALL ? 10 : 4;
/** The jobs that each application must run while a node is dead, and again after it has returned. */
const jobsPerStep = 5;
/** How long a node is frozen before every other kill, so that commands are certainly in flight to it. */
const freezeMs = 150;
const cwd = fileURLToPath(new URL('workers', import.meta.url));
const python = pythonWithCelery();
const missing = [!python && 'python3-celery', !hasSidekiq() && 'ruby-sidekiq', !hasPhpRedis() && 'php-redis'];
const skip =
  missing.some(Boolean) &&
  `SKIPPED: not installed: ${missing.filter(Boolean).join(', ')} (node scripts/ensure-tools.ts)`;

interface Programs {
  readonly workers: readonly (readonly string[])[];
  readonly producers: readonly (readonly string[])[];
  /** Matches a line of output that reports a warning or an error. */
  readonly complaint: RegExp;
}

const queues: Readonly<Record<string, Programs>> = {
  Celery: {
    // The default concurrency is the number of cores, which may be hundreds.
    workers: [[python!, '-m', 'celery', '--app', 'jobs', 'worker', '--concurrency', '2']],
    producers: [[python!, 'jobs.py']],
    complaint: /WARNING|ERROR|CRITICAL|Traceback/,
  },
  Sidekiq: {
    workers: [['sidekiq', '--require', './jobs.rb']],
    producers: [['ruby', 'jobs.rb']],
    complaint: /WARN|ERROR|FATAL/,
  },
  BullMQ: {
    workers: [[process.execPath, 'jobs.ts', 'worker']],
    producers: [[process.execPath, 'jobs.ts']],
    complaint: /error/i,
  },
  'the rate limiter': { workers: [], producers: [[process.execPath, 'limiter.ts']], complaint: /error/i },
};
const sessions: Programs = {
  workers: [],
  producers: [0, 1].map(() => ['php', 'sessions.php']),
  complaint: /Notice|Warning|error/,
};

class Application {
  readonly name: string;
  readonly #runsFile: string;
  readonly #complaint: RegExp;
  readonly #workers: readonly TestProcess[];
  readonly #producers: readonly TestProcess[];

  constructor(name: string, programs: Programs, url: string, directory: string) {
    this.name = name;
    this.#runsFile = join(directory, `${name}.runs`);
    this.#complaint = programs.complaint;
    writeFileSync(this.#runsFile, '');
    const env = { REDIS_URL: url, RUNS_FILE: this.#runsFile, PYTHONDONTWRITEBYTECODE: '1' };
    this.#workers = programs.workers.map((argv) => new TestProcess(argv, { cwd, env }));
    this.#producers = programs.producers.map((argv) => new TestProcess(argv, { cwd, env }));
  }

  get runs(): string[] {
    return readFileSync(this.#runsFile, 'utf8').split('\n').slice(0, -1);
  }

  /** Fails if a program has logged an error, or ended other than as a producer whose input was closed. */
  assertHealthy(): void {
    for (const { stdout, stderr, ended, child } of [...this.#workers, ...this.#producers]) {
      const output = `${this.name}:\n${stdout}\n${stderr}`;
      assert.ok(!this.#complaint.test(stdout + stderr), output);
      assert.ok(!ended || (child.stdin!.writableEnded && child.exitCode === 0), `a program ended; ${output}`);
    }
  }

  async untilRuns(count: number): Promise<void> {
    const hasRun = async (): Promise<boolean> => {
      await delay(50);
      this.assertHealthy();
      return this.runs.length >= count;
    };
    await until(hasRun, () => `${this.name} runs ${count} jobs, not ${this.runs.length}`);
  }

  /** Stops the producers and waits for their jobs. Returns the number of jobs added. */
  async finish(): Promise<number> {
    this.assertHealthy();
    let added = 0;
    for (const producer of this.#producers) {
      producer.child.stdin!.end();
      const { stdout, stderr } = await producer.finished();
      assert.match(stdout, /added \d+/, stderr);
      added += Number(/added (\d+)/.exec(stdout)![1]);
    }
    await this.untilRuns(added);
    return added;
  }

  async close(): Promise<void> {
    const ends = [
      ...this.#producers.map((producer) => producer.end('SIGKILL')),
      // SIGTERM lets Celery end its child processes.
      ...this.#workers.map((worker) => worker.end('SIGTERM')),
    ];
    await Promise.allSettled(ends);
  }
}

const oneTo = (count: number): number[] => Array.from({ length: count }, (_, at) => at + 1);
const sorted = (numbers: readonly string[]): number[] => numbers.map(Number).sort((a, b) => a - b);

describe('applications connected to a node that survives', { skip }, () => {
  let cluster: TestCluster;
  let joined: TestProcess | undefined;
  /** The indices of the nodes that are killed. At the start, the first leads the group that `leaderOf` asks. */
  let victims: readonly number[] = [];
  const applications = new Map<string, Application>();

  async function progress(): Promise<void> {
    await Promise.all(
      [...applications.values()].map((each) => each.untilRuns(each.runs.length + jobsPerStep)),
    );
  }

  before(async () => {
    // Few partitions, because every restart compares them all.
    cluster = await TestCluster.start({ nodes: nodeCount, flags: ['--partitions', '64'] });
    const leader = await leaderOf(cluster.file().nodes);
    victims = oneTo(nodeCount - 1).map((place) => (leader + place - 1) % nodeCount);
    const survivor = (leader + nodeCount - 1) % nodeCount;
    const url = `redis://127.0.0.1:${cluster.respPort(survivor)}`;
    // One after the other: ten interpreters that start at once would starve the nodes, which is a fault of its own.
    for (const [name, programs] of Object.entries({ ...queues, PHP: sessions })) {
      const application = new Application(name, programs, url, cluster.directory);
      applications.set(name, application);
      await application.untilRuns(jobsPerStep);
    }
    await progress();
  });

  after(async () => {
    await Promise.all([...applications.values()].map((each) => each.close()));
    await joined?.end('SIGKILL');
    await cluster?.close();
  });

  it(`neither end nor log an error through ${kills} kills of the other nodes`, async (test) => {
    const pids = cluster.file().nodes.map(({ pid }) => pid);
    for (let kill = 0; kill < kills; kill++) {
      const victim = victims[kill % victims.length]!;
      const role = victim === (await leaderOf(cluster.file().nodes)) ? 'the leader' : 'a follower';
      test.diagnostic(`kill ${kill + 1}: ${role}`);
      if (kill % 4 < 2) {
        process.kill(pids[victim]!, 'SIGSTOP');
        await delay(freezeMs);
      }
      await cluster.kill(victim);
      await progress();
      pids[victim] = (await cluster.restart(victim)).pid;
      await untilConnected(cluster.file().nodes.map(({ httpPort }) => httpPort));
      await progress();
    }
  });

  it('keep running jobs while a node joins', async () => {
    const port = await freePortBase(1);
    const ids = oneTo(nodeCount + 1).map((number) => `n${number}`);
    const httpPorts = cluster.file().nodes.map(({ httpPort }) => httpPort);
    joined = new TestProcess([
      ...[...DURE, 'start', '--node-id', ids.at(-1)!, '--data-dir', join(cluster.directory, 'joined')],
      ...['--ports-resp', `${port}`, '--ports-peer', `${port + 1000}`, '--ports-http', `${port + 2000}`],
      ...['--join', `http://127.0.0.1:${httpPorts[0]}`],
    ]);
    await joined.waitForOutput(/node-ready/);
    await steadyTopology([...httpPorts, port + 2000], ids);
    await progress();
  });

  for (const name of Object.keys(queues)) {
    it(`${name} runs every job once`, async (test) => {
      const application = applications.get(name)!;
      const added = await application.finish();
      assert.deepEqual(sorted(application.runs), oneTo(added));
      test.diagnostic(`${added} jobs`);
    });
  }

  it('PHP counts every request once in its locked session', async (test) => {
    const application = applications.get('PHP')!;
    const added = await application.finish();
    const runs = application.runs.map((line) => line.split(' ') as [string, string]);
    for (const session of new Set(runs.map(([id]) => id))) {
      const visits = runs.filter(([id]) => id === session).map(([, count]) => count);
      assert.deepEqual(sorted(visits), oneTo(visits.length), session);
    }
    test.diagnostic(`${added} requests`);
  });
});
