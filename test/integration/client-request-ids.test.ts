/** The client against real processes: its own node is killed under increments, pops and scripts. */

import assert from 'node:assert/strict';
import { after, it } from 'node:test';
import { type Client, connect, type DureError, defineScript } from '../../client/index.ts';
import { TestCluster } from '../support/cluster.ts';
import { leaderOf } from '../support/leader.ts';
import { until } from '../support/wait.ts';

const cluster = await TestCluster.start({ hasLongTimeouts: true });
after(() => cluster.close());
const nodes = [0, 1, 2].map((index) => `127.0.0.1:${cluster.respPort(index)}`);

const workers = 24;
const increment = defineScript({ lua: "return redis.call('INCR', KEYS[1])", keys: 1, read: Number });

/** Each worker counts up one counter, and passes numbers through one list. Any duplicate or loss shows in a reply. */
class Load {
  rounds = 0;
  readonly problems: string[] = [];
  #isStopped = false;
  readonly #done: readonly Promise<void>[];

  constructor(client: Client<unknown>, name: string) {
    this.#done = Array.from({ length: workers }, (_, worker) =>
      this.#run(client, `${name}:${worker}`).catch((error: DureError) => {
        this.problems.push(`${error.outcome ?? 'wrong'}: ${error.message}`);
      }),
    );
  }

  async #run(client: Client<unknown>, key: string): Promise<void> {
    const list = client.list<number>(`${key}:list`);
    for (let count = 0; !this.#isStopped; this.rounds++) {
      assert.deepEqual(await client.transaction([{ increment: key }]), [++count]);
      assert.equal(await client.run(increment, [key]), ++count);
      assert.equal(await list.pushMany([count, -count]), 2);
      assert.equal(await list.shift(), count);
      assert.equal(await list.take(), -count);
    }
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#done);
  }
}

it("kill -9 of the client's node fails no call with request ids, and fails some without", async () => {
  const options = { nodes, deadlineMs: 60_000, silenceMsMax: 60_000, retryBudget: { attemptsMax: 100 } };
  await using client = await connect(options);
  await using available = await connect({ ...options, consistency: 'PA/EC' });
  await using bare = await connect({ ...options, requestIds: false });
  const loads = [new Load(client, 'default'), new Load(available, 'available')];
  const control = new Load(bare, 'control');
  const progress = async (): Promise<void> => {
    const goals = loads.map(({ rounds }) => rounds + 2 * workers);
    await until(
      () => loads.every(({ rounds, problems }, at) => rounds >= goals[at]! || problems.length > 0),
      'the load runs',
    );
  };
  for (const isLast of [false, true]) {
    await progress();
    // The clients send their writes to the leader, which a busy machine may have changed.
    const leader = await leaderOf(cluster.file().nodes);
    await cluster.kill(leader);
    await progress();
    if (!isLast) await cluster.restart(leader);
  }
  // The control may have lost an element, and would wait for it until its deadline.
  const failuresWithoutIds = control.problems.length;
  await bare.close({ graceMs: 0 });
  await Promise.all([...loads, control].map((load) => load.stop()));
  assert.deepEqual(
    loads.flatMap(({ problems }) => problems),
    [],
  );
  assert.ok(client.metrics().retries > 0 && available.metrics().retries > 0, 'the kills caused retries');
  assert.ok(failuresWithoutIds > 0, 'calls fail without request ids');
});
