/**
 * A cluster grows from one node to three under load, with the default policy: `dure start` alone, and then two
 * processes that join it. W follows the number of members: 1 of one, 2 of two, 2 of three.
 */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, it } from 'node:test';
import { httpCall, readBodyText } from '../../src/http/client/http-call.ts';
import type { NodeStatus } from '../../src/node/api/status.ts';
import { LightLoad, plainRedis } from '../support/light-load.ts';
import { freePortBase } from '../support/ports.ts';
import { DURE, TestProcess } from '../support/process.ts';
import { untilUnreachable } from '../support/reachability.ts';
import { steadyTopology, topologyAt } from '../support/topology-polling.ts';
import { until } from '../support/wait.ts';

/** Node processes on consecutive ports. */
class GrowingCluster {
  readonly directory: string = mkdtempSync(join(tmpdir(), 'dure-one-three-'));
  readonly running: (TestProcess | undefined)[] = [];
  readonly base: number;
  readonly #loads: LightLoad[] = [];

  constructor(base: number) {
    this.base = base;
  }

  /** Starts node `n<number>`. The first bootstraps the cluster, and the others join it. */
  async start(number: number): Promise<void> {
    await this.begin(number).waitForOutput(/node-ready/);
  }

  /** Like `start`, but does not wait until the node is ready. */
  begin(number: number): TestProcess {
    const ports = { resp: this.base, peer: this.base + 1000, http: this.base + 2000 };
    const argv = [
      ...DURE,
      'start',
      '--node-id',
      `n${number}`,
      '--data-dir',
      join(this.directory, `n${number}`),
    ];
    for (const [name, port] of Object.entries(ports)) argv.push(`--ports-${name}`, `${port + number - 1}`);
    if (number === 1) argv.push('--partitions', '64', '--standalone', 'false');
    else argv.push('--join', `http://127.0.0.1:${ports.http}`);
    if (this.running.length === 0) argv.push('--new-cluster');
    const started = new TestProcess(argv);
    this.running[number] = started;
    return started;
  }

  async kill(number: number): Promise<void> {
    await this.running[number]!.end('SIGKILL');
    this.running[number] = undefined;
  }

  async close(): Promise<void> {
    for (const load of this.#loads) await load.end();
    for (const each of this.running) if (each !== undefined && !each.ended) await each.end('SIGKILL');
    rmSync(this.directory, { recursive: true, force: true, maxRetries: 3 });
  }

  httpPort(number: number): number {
    return this.base + 1999 + number;
  }

  /** Waits until the first `count` nodes reach each other. A node that has just started is not yet known to be up. */
  async untilConnected(count: number): Promise<void> {
    for (let number = 1; number <= count; number++) {
      const url = `http://127.0.0.1:${this.httpPort(number)}/status`;
      await until(async () => {
        const { members } = (await (await fetch(url)).json()) as NodeStatus;
        return members.filter(({ reachable }) => reachable).length >= count;
      }, `n${number} reaches ${count} nodes`);
    }
  }

  /** Starts a load on one node. `close` ends it at the latest. */
  load(port: number): LightLoad {
    const load = new LightLoad([port]);
    this.#loads.push(load);
    return load;
  }

  /** Waits until the first `count` nodes are the members of one steady epoch, and hold their partitions. */
  async untilSteady(count: number): Promise<void> {
    const numbers = Array.from({ length: count }, (_, at) => at + 1);
    const ids = numbers.map((number) => `n${number}`);
    const seen = await steadyTopology(
      numbers.map((number) => this.httpPort(number)),
      ids,
    );
    // Every member is a replica of every partition.
    for (const { members } of seen) for (const { replicas } of members) assert.equal(replicas, 64);
  }
}

/** Ends a load, and asserts that none of its requests failed. */
async function end(writer: LightLoad): Promise<void> {
  await writer.end();
  assert.deepEqual(writer.failures.slice(0, 3), [], `${writer.failures.length} failures`);
}

async function checkAll(port: number, writers: readonly LightLoad[]): Promise<void> {
  const client = plainRedis(port);
  const wanted = writers.flatMap(({ acknowledged }) => [...acknowledged]);
  assert.ok(wanted.length > 50, `${wanted.length} keys`);
  const values = await client.mget(wanted.map(([key]) => key));
  const wrong = wanted.filter(([, value], at) => values[at] !== value);
  assert.deepEqual(wrong.slice(0, 3), [], `${wrong.length} of ${wanted.length} keys`);
  client.disconnect();
}

it('one node grows to three under load, and W follows the number of members', async () => {
  const cluster = new GrowingCluster(await freePortBase(3));
  const [first, second, third] = [cluster.base, cluster.base + 1, cluster.base + 2];
  after(() => cluster.close());
  await cluster.start(1);
  const writers = [cluster.load(first)];
  await until(() => writers[0]!.operations > 50, 'the first node serves');
  await cluster.start(2);
  writers.push(cluster.load(second));
  await cluster.untilSteady(2);
  for (const writer of writers) await end(writer);
  for (const port of [first, second]) await checkAll(port, writers);

  // With two members a write needs both, so the survivor acknowledges none.
  await cluster.kill(2);
  await untilUnreachable([cluster.httpPort(1)], 'n2');
  const alone = plainRedis(first);
  await assert.rejects(alone.set('alone', '1'), /TRYAGAIN only 1 of 2 replicas .* the write needs 2/);
  alone.disconnect();
  await cluster.start(2);
  await cluster.untilConnected(2);
  const more = [cluster.load(first), cluster.load(second)];
  await cluster.start(3);
  more.push(cluster.load(third));
  await cluster.untilSteady(3);
  for (const writer of more) await end(writer);
  writers.push(...more.reverse());
  for (const port of [first, second, third]) await checkAll(port, more);

  // Any one of three may fail, including the bootstrap node, which then returns to the current topology.
  await cluster.kill(1);
  const rest = [cluster.load(second), cluster.load(third)];
  await until(() => rest.every(({ operations }) => operations > 100), 'two nodes serve');
  for (const writer of rest) {
    // Until the node is detected as down, a request may time out waiting for it.
    assert.ok(writer.failures.length <= 3, `${writer.failures}`);
    writer.failures.length = 0;
    await end(writer);
  }
  for (const port of [second, third]) await checkAll(port, rest);
  await cluster.start(1);
  await cluster.untilConnected(3);
  await cluster.untilSteady(3);
  await checkAll(first, rest);
});

it('a node whose join is cancelled during its start exits, and reports that it is not a member', async () => {
  const cluster = new GrowingCluster(await freePortBase(2));
  after(() => cluster.close());
  await cluster.start(1);
  const second = cluster.begin(2);
  await second.waitForOutput(/"event":"joined"/);
  // The node is in no quorum yet, so a write does not wait for it, and the change can be cancelled at once.
  const client = plainRedis(cluster.base);
  assert.equal(await client.set('key', 'value'), 'OK');
  const call = { method: 'POST', timeoutMs: 5000 } as const;
  const response = await httpCall(`127.0.0.1:${cluster.httpPort(1)}`, '/v1/topology/cancel', call);
  assert.equal(response.status, 200, await readBodyText(response));
  const { code, stderr, stdout } = await second.finished(30_000);
  assert.equal(code, 5, `${stdout}\n${stderr}`);
  assert.match(`${stdout}${stderr}`, /no longer a member of cluster|the cluster continues without this node/);
  assert.equal(await client.get('key'), 'value');
  client.disconnect();
  const { phase, members } = await topologyAt(cluster.httpPort(1));
  assert.deepEqual([phase, members.map(({ id }) => id)], ['steady', ['n1']]);
});
