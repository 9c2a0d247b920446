/**
 * Collections of the client on three processes: the queue of `examples/jobs.ts` while a node and a worker are killed, who waits while
 * nodes come and go, and the same values over HTTP.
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

/** What a worker tells. */
interface Told {
  readonly what: 'begins' | 'ends';
  readonly id: string;
  readonly worker: string;
  /** Wall time, milliseconds: all are on one machine. */
  readonly at: number;
}

describe('collections of the client on three processes', () => {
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

  it('get gives what HTTP shows', async () => {
    await client.hash('hash').set({ name: 'Ada', age: 36 });
    await client.list('list').pushMany(['a', 1, { b: null }]);
    await client.sortedSet('scores').set('a', 1.5);
    await client.stream('stream').add({ item: 'tea' });
    for (const [at, key] of ['hash', 'list', 'scores', 'stream'].entries()) {
      const { httpPort } = cluster.node(at % 3);
      const answer = await fetch(`http://127.0.0.1:${httpPort}/v1/keys/${key}`);
      assert.deepEqual(await client.get(key), await answer.json(), key);
    }
  });

  it('no job is lost, and none is done by two at once, while a worker and a node are killed', async () => {
    const workers = ['ann', 'bob', 'cid'].map(
      (name) => new TestProcess([process.execPath, program, name, ...nodes]),
    );
    const told = (): Told[] =>
      workers.flatMap(({ stdout }) =>
        stdout
          .split('\n')
          .slice(0, -1)
          .map((line) => JSON.parse(line) as Told),
      );
    const done = (): Set<string> => new Set(told().flatMap(({ what, id }) => (what === 'ends' ? [id] : [])));
    try {
      await using strict = await connect({ nodes, consistency: 'PC/EC' });
      const queue = new JobQueue(strict, 'jobs');
      const ids = Array.from({ length: 90 }, (_, i) => `job ${i}`);
      // As a producer does that cannot tell whether a job was added: it may be there twice, and then two may do it at a time.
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
      const lastOf = (): Told | undefined => told().findLast(({ worker }) => worker === 'ann');
      await until(() => lastOf()?.what === 'begins', 'it is in the middle of a job');
      victim!.child.kill('SIGKILL');
      await cluster.kill(2);
      await adding;
      await until(() => done().size === ids.length, 'all jobs are done');
      assert.ok(addedAgain.size < 10, 'most jobs are there once');
      checkAlone(told().filter(({ id }) => !addedAgain.has(id)));
      assert.deepEqual(await client.list('{jobs}waiting').slice(), []);
    } finally {
      for (const worker of workers) await worker.end('SIGKILL');
      await cluster.restart(2);
    }
  });

  it('who waits goes on waiting when their node is killed', async () => {
    // They lie in many slots, and so wait at all nodes.
    const lists = Array.from({ length: 12 }, (_, i) => client.list<number>(`later:${i}`));
    const taken = lists.map((list) => list.take({ waitMs: Infinity }));
    await until(async () => client.metrics().requests > 20, 'all wait');
    await cluster.kill(0);
    for (const [i, list] of lists.entries()) await list.push(i, { repeat: true });
    assert.deepEqual(
      await Promise.all(taken),
      lists.map((_, i) => i),
    );
    await cluster.restart(0);
  });
});

/** Between beginning and end of a job nobody else begins it; what a dead worker began has no end. */
function checkAlone(told: readonly Told[]): void {
  const byId = Map.groupBy(told, ({ id }) => id);
  for (const [id, events] of byId) {
    const spans = events
      .filter(({ what }) => what === 'begins')
      .map((begins) => {
        const { worker, at } = begins;
        // Who lost its lock in the middle may begin the job once more.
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
