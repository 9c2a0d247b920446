/**
 * Growing and shrinking a cluster of real processes under load: nodes that join, leave, or restart half-way or after
 * they have left; and `dure dev`, which resizes to a given number of nodes.
 */

import assert from 'node:assert/strict';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { httpCall, readBodyText } from '../../src/http/client/http-call.ts';
import { FREEZE_TIMEOUT_FLAGS, TestCluster } from '../support/cluster.ts';
import { LightLoad, withRedis } from '../support/light-load.ts';
import { freePortBase } from '../support/ports.ts';
import { DURE, isAlive, run, TestProcess } from '../support/process.ts';
import { steadyTopology, topologyAt } from '../support/topology-polling.ts';
import { until } from '../support/wait.ts';

const changeMaxMs = 60_000;
/** Few partitions, because comparing them takes most of the time of a change. A joining node learns their number. */
const flags: readonly string[] = ['--partitions', '128', ...FREEZE_TIMEOUT_FLAGS];
const keyCount = 3000;
const keyOf = (i: number): string => `key:${i}`;

async function post(httpPort: number, path: string): Promise<{ status: number; text: string }> {
  const response = await httpCall(`127.0.0.1:${httpPort}`, path, { method: 'POST', timeoutMs: 20_000 });
  return { status: response.status, text: await readBodyText(response) };
}

async function fill(port: number): Promise<void> {
  await withRedis(port, async (client) => {
    for (let from = 0; from < keyCount; from += 500) {
      const batch = client.pipeline();
      for (let i = from; i < from + 500; i++) batch.set(keyOf(i), `value ${i} ${'x'.repeat(100)}`);
      const replies = await batch.exec();
      assert.ok(replies!.every(([error]) => error === null));
    }
  });
}

/** Asserts that every key has its last written value when read through a node. */
async function checkAll(port: number, load?: LightLoad): Promise<void> {
  await withRedis(port, async (client) => {
    const batch = client.pipeline();
    const wanted: string[] = [];
    for (let i = 0; i < keyCount; i++) {
      batch.get(keyOf(i));
      wanted.push(`value ${i} ${'x'.repeat(100)}`);
    }
    for (const [key, value] of load?.acknowledged ?? []) {
      batch.get(key);
      wanted.push(value);
    }
    const replies = await batch.exec();
    const wrong = replies!.filter(([error, value], i) => error !== null || value !== wanted[i]);
    assert.deepEqual(wrong.slice(0, 5), [], `${wrong.length} of ${wanted.length} keys at port ${port}`);
  });
}

describe('a cluster of processes', () => {
  const ends: (() => unknown)[] = [];
  after(async () => {
    for (const end of ends.reverse()) await end();
  });

  // Each test continues with the members that the one before it left.
  let cluster: TestCluster;
  let port: number;
  let http: number[];
  let fifth: TestProcess;

  before(async () => {
    cluster = await TestCluster.start({ nodes: 3, flags });
    ends.push(() => cluster.close());
    ({ port } = cluster);
    http = [0, 1, 2].map((i) => port + 2000 + i);
    await fill(port);
  });

  /** Returns a function that starts a joining node, as an operator would. */
  function starter(
    base: number,
    number: number,
    through: number,
  ): (words?: readonly string[]) => TestProcess {
    const data = mkdtempSync(join(tmpdir(), 'dure-grow-'));
    ends.push(() => rmSync(data, { recursive: true, force: true }));
    const own = {
      '--node-id': `n${number}`,
      '--data-dir': data,
      '--ports-resp': base + number - 1,
      '--ports-peer': base + 1000 + number - 1,
      '--ports-http': base + 2000 + number - 1,
      // Nothing listens at the first address, which stands for a seed that no longer exists.
      '--join': `http://127.0.0.1:${base + 3900},http://127.0.0.1:${through}`,
    };
    const flags = Object.entries(own).flatMap(([name, value]) => [name, String(value)]);
    return (words = []) => {
      const started = new TestProcess([...DURE, 'start', ...flags, ...FREEZE_TIMEOUT_FLAGS, ...words]);
      ends.push(() => (started.ended ? undefined : started.end('SIGKILL')));
      return started;
    };
  }

  it('rejects a joining node that has the id of a member', async () => {
    const duplicate = starter(await freePortBase(1), 1, http[0]!);
    const { code, stderr } = await duplicate().finished();
    assert.equal(code, 1);
    assert.match(stderr, /duplicate id: the cluster has a running node n1/);
  });

  it('adds a node through any member, serves through it at once, and decommissions it again', async () => {
    const load = new LightLoad([port, port + 1, port + 2]);
    ends.push(() => load.end());
    const start = starter(port, 4, http[2]!);
    const fourth = start();
    await fourth.waitForOutput(/node-ready/);
    assert.match(fourth.stdout, /"epoch":2,"members":4,"event":"joined"/);
    // While it copies its partitions, it forwards requests for those that it lacks.
    await checkAll(port + 3);
    const [grown] = await steadyTopology([...http, port + 2003], ['n1', 'n2', 'n3', 'n4']);
    assert.deepEqual(
      grown!.members.map(({ replicas }) => replicas),
      [96, 96, 96, 96],
    );
    await load.end();
    assert.deepEqual(load.failures.slice(0, 3), []);
    for (const at of [0, 1, 2, 3]) await checkAll(port + at, load);

    const second = new LightLoad([port, port + 1, port + 2]);
    ends.push(() => second.end());
    const accepted = await post(http[1]!, '/v1/nodes/n4/leave');
    assert.equal(accepted.status, 200, accepted.text);
    const { code, stdout } = await fourth.finished(changeMaxMs);
    assert.equal(code, 0, stdout.slice(-2000));
    assert.match(stdout, /may be deleted.*node-left/);
    await steadyTopology(http, ['n1', 'n2', 'n3']);
    await second.end();
    assert.deepEqual(second.failures.slice(0, 3), []);
    assert.ok(second.operations > 20);
    for (const at of [0, 1, 2]) await checkAll(port + at, second);

    // A restart of the decommissioned node fails with an explanation.
    const late = await start().finished();
    assert.equal(late.code, 5, late.stderr);
    assert.match(late.stderr, /n4 is no longer a member of cluster dure/);
    // The remaining nodes keep the topology and the data across a restart.
    await cluster.stop();
    await cluster.restartAll();
    await steadyTopology(http, ['n1', 'n2', 'n3']);
    await checkAll(port + 1, second);
  });

  it('completes a join although the joining node is killed half-way, and all nodes are then restarted', async () => {
    // Slow enough that the kill interrupts the copy.
    const start = starter(port, 5, http[0]!);
    const slow = ['--limits-move-bytes-per-second', '65536'];
    const first = start(slow);
    await until(async () => (await topologyAt(http[0]!)).phase === 'copy', 'the join has begun to copy');
    await first.end('SIGKILL');
    const second = start(slow);
    await second.waitForOutput(/node-ready/);
    await cluster.stop();
    await second.end();
    await cluster.restartAll();
    await checkAll(port);
    fifth = start();
    await fifth.waitForOutput(/node-ready/);
    await steadyTopology([...http, port + 2004], ['n1', 'n2', 'n3', 'n5']);
    for (const at of [0, 4]) await checkAll(port + at);
  });

  it('continues without a removed node, which exits when it is restarted or thawed', async () => {
    await cluster.kill(2);
    const accepted = await post(http[0]!, '/v1/nodes/n3/remove');
    assert.equal(accepted.status, 200, accepted.text);
    await steadyTopology([http[0]!, http[1]!, port + 2004], ['n1', 'n2', 'n5']);
    await checkAll(port + 4);
    const { argv } = cluster.node(2);
    const { code, stderr } = await run([...argv, '--log-format', 'json'], { timeoutMs: 20_000 });
    assert.equal(code, 5, stderr);
    const alive = await post(http[0]!, '/v1/nodes/n5/remove');
    assert.equal(alive.status, 400, alive.text);
    // The process is only frozen. No peer contacts it after it thaws, so it must detect its removal itself.
    fifth.child.kill('SIGSTOP');
    ends.push(() => fifth.child.kill('SIGCONT'));
    const isLive = async (): Promise<boolean> =>
      (await topologyAt(http[0]!)).members.some(({ id, live }) => id === 'n5' && live === true);
    await until(async () => !(await isLive()), 'n5 is detected as down');
    const gone = await post(http[0]!, '/v1/nodes/n5/remove');
    assert.equal(gone.status, 200, gone.text);
    await steadyTopology([http[0]!, http[1]!], ['n1', 'n2']);
    fifth.child.kill('SIGCONT');
    const ended = await fifth.finished(30_000);
    assert.equal(ended.code, 5, ended.stdout.slice(-2000));
    assert.match(ended.stdout, /the cluster continues without this node.*node-removed/);
    await steadyTopology([http[0]!, http[1]!], ['n1', 'n2']);
    await checkAll(port + 1);
  });
});

describe('dure dev', () => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-dev-grow-'));
  const running: TestProcess[] = [];
  after(async () => {
    for (const each of running) if (!each.ended) await each.end('SIGINT');
    rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
  });

  function dev(...words: readonly string[]): TestProcess {
    const argv = [...DURE, 'dev', '--data-dir', directory, '--log-format', 'pretty', ...words];
    const started = new TestProcess(argv);
    running.push(started);
    return started;
  }

  const recordedNodes = (): { id: string; pid: number; joined?: boolean }[] =>
    JSON.parse(readFileSync(join(directory, 'cluster.json'), 'utf8')).nodes;

  it('grows from three nodes to five, and shrinks to three again', async () => {
    const port = await freePortBase(6);
    const http = [0, 1, 2].map((i) => port + 2000 + i);
    const three = dev('--nodes', '3', '--port', String(port), ...flags);
    await three.waitForOutput(/Stop: {2}Ctrl-C/);
    await fill(port);
    await three.end('SIGINT');

    const five = dev('--nodes', '5', ...flags);
    await five.waitForOutput(/5 members in 1 zone/, 2 * changeMaxMs);
    assert.match(five.stdout, /Next: {2}it grows to 5 while serving requests/);
    assert.match(five.stdout, /n4 joins, at port[\s\S]*n5 joins, at port/);
    assert.deepEqual(
      recordedNodes().map(({ id, pid, joined }) => [id, isAlive(pid), joined === true]),
      [1, 2, 3, 4, 5].map((i) => [`n${i}`, true, i > 3]),
    );
    await steadyTopology([...http, port + 2003, port + 2004], ['n1', 'n2', 'n3', 'n4', 'n5']);
    await checkAll(port + 4);
    assert.equal((await five.end('SIGINT')).code, 0);

    // A restart keeps the size without --nodes, and must use the same ports.
    const elsewhere = await run([...DURE, 'dev', '--data-dir', directory, '--port', String(port + 100)]);
    assert.equal(elsewhere.code, 1);
    assert.match(elsewhere.stderr, /first node is at port \d+, and --port is \d+/);
    const again = dev(...flags);
    await again.waitForOutput(/Stop: {2}Ctrl-C/);
    assert.match(again.stdout, /5 nodes, N=3/);
    await checkAll(port + 3);
    await again.end('SIGINT');

    const smaller = dev('--nodes', '3', ...flags);
    await smaller.waitForOutput(/n4 has left: its data directory was deleted/, 2 * changeMaxMs);
    await smaller.waitForOutput(/3 members in 1 zone/);
    await steadyTopology(http, ['n1', 'n2', 'n3']);
    assert.deepEqual(
      recordedNodes().map(({ id }) => id),
      ['n1', 'n2', 'n3'],
    );
    assert.equal(existsSync(join(directory, 'n5')), false);
    await checkAll(port + 2);
    assert.equal((await smaller.end('SIGINT')).code, 0);
  });
});
