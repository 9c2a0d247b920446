/**
 * The client's collections on three processes: the queue of `examples/jobs.ts` while a node and a worker are killed,
 * blocked calls whose node is killed, and the same values over HTTP.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { type Client, connect, type DureError } from '../../client/index.ts';
import { JobQueue } from '../../examples/jobs.ts';
import { TestCluster } from '../support/cluster.ts';
import { TestProcess } from '../support/process.ts';
import { until } from '../support/wait.ts';

const program = fileURLToPath(new URL('../support/job-worker.ts', import.meta.url));

/** An event that a worker prints. */
interface WorkerEvent {
  readonly what: 'begins' | 'ends';
  readonly id: string;
  readonly worker: string;
  /** Wall time in milliseconds, which is comparable because all workers run on one machine. */
  readonly at: number;
}

describe("the client's collections on three processes", () => {
  let cluster: TestCluster;
  let client: Client<unknown>;
  let nodes: string[];

  before(async () => {
    cluster = await TestCluster.start();
    nodes = [0, 1, 2].map((index) => `127.0.0.1:${cluster.respPort(index)}`);
    client = await connect({ nodes });
  });

  after(async () => {
    await client?.close({ graceMs: 0 });
    await cluster?.close();
  });

  it('get returns the same value as HTTP', async () => {
    await client.hash('hash').set({ name: 'Ada', age: 36 });
    await client.list('list').pushMany(['a', 1, { b: null }]);
    await client.sortedSet('scores').set('a', 1.5);
    await client.stream('stream').add({ item: 'tea' });
    for (const [at, key] of ['hash', 'list', 'scores', 'stream'].entries()) {
      const { httpPort } = cluster.node(at % 3);
      const response = await fetch(`http://127.0.0.1:${httpPort}/v1/keys/${key}`);
      assert.deepEqual(await client.get(key), await response.json(), key);
    }
  });

  it('no job is lost or run by two workers at once, while a worker and a node are killed', async () => {
    const workers = ['ann', 'bob', 'cid'].map(
      (name) => new TestProcess([process.execPath, program, name, ...nodes]),
    );
    const workerEvents = (): WorkerEvent[] =>
      workers.flatMap(({ stdout }) =>
        stdout
          .split('\n')
          .slice(0, -1)
          .map((line) => JSON.parse(line) as WorkerEvent),
      );
    const done = (): Set<string> =>
      new Set(workerEvents().flatMap(({ what, id }) => (what === 'ends' ? [id] : [])));
    try {
      await using producer = await connect({ nodes });
      const queue = new JobQueue(producer, 'jobs');
      const ids = Array.from({ length: 90 }, (_, i) => `job ${i}`);
      // A producer retries an add of unknown outcome. The job may then be queued twice, and run by two workers at once.
      const addedAgain = new Set<string>();
      const add = async (id: string): Promise<void> => {
        await queue.add({ id, what: 'count' }).catch((error: DureError) => {
          if (error.code === 'closed') throw error;
          if (error.outcome === 'unknown') addedAgain.add(id);
          return add(id);
        });
      };
      const adding = (async () => {
        for (const id of ids) await add(id);
      })();
      await until(() => done().size > 20, 'some jobs are done');
      const [victim] = workers;
      const lastOf = (): WorkerEvent | undefined => workerEvents().findLast(({ worker }) => worker === 'ann');
      await until(() => lastOf()?.what === 'begins', 'the victim is in the middle of a job');
      victim!.child.kill('SIGKILL');
      await cluster.kill(2);
      await adding;
      await until(() => done().size === ids.length, 'all jobs are done');
      assert.ok(addedAgain.size < 10, 'most jobs were added only once');
      assertExclusive(workerEvents().filter(({ id }) => !addedAgain.has(id)));
      assert.deepEqual(await client.list('{jobs}waiting').slice(), []);
    } finally {
      for (const worker of workers) await worker.end('SIGKILL');
      await cluster.restart(2);
    }
  });

  it('a blocked take keeps waiting when its node is killed', async () => {
    // The lists are in many slots, so calls may block at any node.
    const lists = Array.from({ length: 12 }, (_, i) => client.list<number>(`later:${i}`));
    const taken = lists.map((list) => list.take({ waitMs: Infinity }));
    await until(async () => client.metrics().requests > 20, 'all takes have been sent');
    await cluster.kill(0);
    for (const [i, list] of lists.entries()) await list.push(i, { repeat: true });
    assert.deepEqual(
      await Promise.all(taken),
      lists.map((_, i) => i),
    );
    await cluster.restart(0);
  });
});

/** Asserts that no worker begins a job while another runs it. A job that a killed worker began has no end. */
function assertExclusive(all: readonly WorkerEvent[]): void {
  const byId = Map.groupBy(all, ({ id }) => id);
  for (const [id, events] of byId) {
    const spans = events
      .filter(({ what }) => what === 'begins')
      .map((begins) => {
        const { worker, at } = begins;
        // A worker that lost its lock during a job may begin it again.
        const own = events.filter((each) => each.worker === worker);
        const next = own[own.indexOf(begins) + 1];
        return { worker, from: at, to: next?.what === 'ends' ? next.at : at };
      })
      .sort((a, b) => a.from - b.from);
    for (const [i, { from }] of spans.entries()) {
      const before = spans[i - 1];
      assert.ok(before === undefined || before.to <= from, `${id}: ${JSON.stringify(spans)}`);
    }
  }
}
