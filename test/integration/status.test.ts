/**
 * `dure status` against a real cluster: healthy, with a node killed during writes, after its return, and with no node
 * reachable.
 */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { Redis } from 'ioredis';
import type { ClusterView, NodeView } from '../../src/http/client/cluster-view.ts';
import type { StatusResponse } from '../../src/http/status.ts';
import { TestCluster } from '../support/cluster.ts';
import { freePortBase } from '../support/ports.ts';
import { DURE, type ProcessResult, run, TestProcess } from '../support/process.ts';
import { until } from '../support/wait.ts';

interface StatusReport extends Omit<ClusterView, 'nodes'> {
  readonly nodes: readonly (Omit<NodeView, 'answer'> & {
    readonly answers: boolean;
    readonly status: StatusResponse | null;
  })[];
}

describe('dure status', () => {
  let cluster: TestCluster;

  before(async () => {
    cluster = await TestCluster.start({ nodes: 3 });
  });
  after(() => cluster.close());

  /** Runs `dure status` on the directory of the cluster. */
  function status(...words: readonly string[]): Promise<ProcessResult> {
    return run([...DURE, 'status', '--data-dir', cluster.directory, ...words], { env: { NO_COLOR: '1' } });
  }

  async function report(...words: readonly string[]): Promise<StatusReport> {
    const { code, stdout, stderr } = await status('--json', ...words);
    assert.equal(code, 0, stderr);
    return JSON.parse(stdout) as StatusReport;
  }

  /** Waits until the command reports `wanted`. It polls the running nodes first, since each run of the command is a process. */
  async function untilReported(
    running: readonly number[],
    wanted: (report: StatusReport | StatusResponse) => boolean,
    description: string,
  ): Promise<void> {
    for (const index of running) {
      const url = `http://127.0.0.1:${cluster.node(index).httpPort}/status`;
      await until(
        async () => wanted((await (await fetch(url)).json()) as StatusResponse),
        description,
        40_000,
      );
    }
    let last: StatusReport | undefined;
    await until(
      async () => {
        last = await report();
        return wanted(last);
      },
      () => `${description}; the last was ${JSON.stringify(last?.reasons)}`,
      40_000,
    );
  }

  /** Returns the line of the table that begins with `id`. */
  function lineOf(text: string, id: string): string {
    const line = text.split('\n').find((each) => each.trimStart().startsWith(`${id} `));
    assert.ok(line !== undefined, `a line of ${id} in\n${text}`);
    return line;
  }

  it('finds the nodes through cluster.json, and shows each of a healthy cluster', async () => {
    await untilReported([0, 1, 2], ({ verdict }) => verdict === 'well', 'the cluster is healthy');
    const { code, stdout, stderr } = await status('--check');
    assert.equal(code, 0, stdout);
    assert.equal(stderr, '');
    assert.match(stdout, /^Cluster dure: 3 nodes, N=3, epoch 1, Dure \d/);
    assert.match(stdout, /^All is well/m);
    for (const id of ['n1', 'n2', 'n3']) {
      assert.match(lineOf(stdout, id), /^ +n\d +default +up \d.*alive.* yes /);
    }
    assert.ok(!stdout.includes('\x1b'), 'the output has no colours');
    assert.doesNotMatch(stdout, /HINTS/);
    assert.match((await status('--all')).stdout, /PHI +HINTS HELD +HINTS PENDING +LAG +REPAIR +HORIZON/);
  });

  it('discovers all nodes from the address of one', async () => {
    const { nodes } = await report('--node', `127.0.0.1:${cluster.node(1).httpPort}`);
    assert.deepEqual(
      nodes.map(({ id, answers }) => [id, answers]),
      [
        ['n1', true],
        ['n2', true],
        ['n3', true],
      ],
    );
    assert.equal(nodes[2]!.status!.node, 'n3');
    assert.equal(nodes[2]!.others.voices, 2);
    // The field names are released. As text, so that renaming a member cannot change both sides.
    assert.equal(
      Object.keys(nodes[2]!.others).sort().join(' '),
      'down hints lagMs left phiMax rebuildingMs replyP95Ms silenceMs suspect unreached voices',
    );
  });

  it('recommends PC/EC for locks under PA/EC, and for counters without a leader, until they have it', async () => {
    const client = new Redis({ host: '127.0.0.1', port: cluster.respPort(1) });
    const advice = /^Locks and unique numbers need policy PC\/EC/m;
    try {
      for (const prefix of ['plain:', 'lock:', 'cart:'])
        await client.call('DURE.POLICY', 'SET', prefix, 'PA/EC');
      await client.set('plain:1', 'x', 'PX', 60_000);
      await client.set('safe:lock', 'x', 'NX');
      await client.multi().set('plain:2', 'x').exec();
      await client.incr('plain:3');
      assert.doesNotMatch((await status()).stdout, advice, 'these commands need no other policy');
      await client.set('lock:1', 'x', 'PX', 60_000, 'NX');
      await client.call('DURE.POLICY', 'SET', 'id:', 'PA/EC', 'LEADERLESS');
      await client.incr('id:1');
      await client.watch('cart:1');
      await client.multi().set('cart:1', 'x').exec();
      const { stdout } = await status('--check');
      assert.match(stdout, advice);
      assert.match(stdout, /HINTS HELD/);
      assert.equal((await report()).nodes[0]!.status!.hasWeakerPolicy, undefined);
      assert.match(stdout.replaceAll('\n', ' '), /INCR \(id:\), SET NX \(lock:\), WATCH \(cart:\)/);
      assert.match(await client.info('replication'), /dure_unsafe_lock:count=1,prefix=lock:/);
      const metrics = await fetch(`http://127.0.0.1:${cluster.node(1).httpPort}/metrics`);
      assert.match(await metrics.text(), /^dure_unsafe_counters_total 2$/m);
      for (const prefix of ['lock:', 'id:', 'cart:'])
        await client.call('DURE.POLICY', 'SET', prefix, 'PC/EC');
      assert.doesNotMatch((await status()).stdout, advice);
    } finally {
      client.disconnect();
    }
  });

  it("shows a killed node's state, hints and lag, and the remedy", async () => {
    const client = new Redis({ host: '127.0.0.1', port: cluster.respPort(0) });
    client.on('error', () => {});
    try {
      await client.call('DURE.POLICY', 'SET', 'hinted:', 'PA/EC', 'LEADERLESS');
      await cluster.kill(2);
      await client.set('logged', 'value');
      const lags = async (): Promise<boolean> => (await report()).nodes[2]!.others.lagMs > 0;
      await until(lags, 'a missed log entry counts as lag', 40_000);
      for (let i = 0; i < 200; i++) await client.set(`hinted:${i}`, `value${i}`);
    } finally {
      client.disconnect();
    }
    await untilReported(
      [0, 1],
      ({ reasons }) => reasons.some(({ code, subject }) => code === 'member-down' && subject === 'n3'),
      'n3 is down',
    );
    const { verdict, settled, nodes } = await report();
    assert.deepEqual([verdict, settled], ['degraded', false]);
    const n3 = nodes.find(({ id }) => id === 'n3')!;
    assert.deepEqual([n3.answers, n3.problem, n3.others.down], [false, 'nothing listens there', 2]);
    assert.ok(n3.others.phiMax > 1, `phi rises: ${n3.others.phiMax}`);
    assert.ok(n3.others.hints >= 200, `each missed write has a hint: ${n3.others.hints}`);
    assert.ok(
      n3.others.lagMs > 0 && n3.others.lagMs < 60_000,
      `the lag is the age of the oldest missed write: ${n3.others.lagMs}`,
    );
    const { code, stdout } = await status('--check');
    assert.equal(code, 2);
    assert.match(lineOf(stdout, 'n3'), /no answer +down/);
    assert.match(stdout, /^Degraded: /m);
    assert.match(stdout, /^! {2}n3 is down, silent for .*\(n1, n2 say\)$/m);
    assert.match(stdout, /^ {3}Do: {4}npx dure dev restart n3 --data-dir \S+; it catches up automatically/m);
    assert.equal((await status()).code, 0, 'without --check the exit code is 0');
  });

  it('names a live leader and the lag of the dead follower, as do dure ring and INFO', async () => {
    const client = new Redis({ host: '127.0.0.1', port: cluster.respPort(0) });
    try {
      await client.set('logged', 'again');
      assert.match(await client.info('groups'), /^group0:members=n1 n2 n3,.*leader=n[12],.*reason=/m);
      assert.match(await client.info(), /^dure_groups:1\r$/m);
    } finally {
      client.disconnect();
    }
    assert.match((await status()).stdout, /^n1,n2,n3 +n[12] +n[12] .*, n3 [1-9].* ago: \S+/m);
    const ring = await run([...DURE, 'ring', 'logged', '--data-dir', cluster.directory]);
    assert.match(ring.stdout, /n[12] \(zone default\): leader$/m);
    assert.match(ring.stdout, /n3 \(zone default, unreachable\)$/m);
  });

  it('shows no hints or lag once the restarted node has caught up', async () => {
    await cluster.restart(2);
    await untilReported([0, 1, 2], ({ settled }) => settled, 'nothing is outstanding');
    const { verdict, nodes } = await report();
    assert.equal(verdict, 'well');
    for (const { others } of nodes) assert.deepEqual([others.hints, others.lagMs], [0, 0]);
    const delivered = nodes.reduce((sum, { status: own }) => sum + (own?.hints?.delivered ?? 0), 0);
    assert.ok(delivered >= 200, `${delivered} hints were delivered`);
  });

  it('prints one line per poll with --watch and --json', async () => {
    const watching = new TestProcess(
      [...DURE, 'status', '--data-dir', cluster.directory, '--json', '--watch', '0.2'],
      {},
    );
    await until(() => watching.stdout.split('\n').length > 2, 'two polls are printed');
    const { signal } = await watching.end('SIGINT');
    assert.equal(signal, 'SIGINT');
    const [first, second] = watching.stdout
      .split('\n')
      .map((line) => JSON.parse(line || '{}') as StatusReport);
    assert.equal(first!.nodes.length, 3);
    assert.equal(second!.nodes.length, 3);
  });

  it('exits with code 1 and an explanation if no node answers or an argument is invalid', async () => {
    const port = (await freePortBase(1)) + 1;
    const { code, stdout, stderr } = await status('--node', `127.0.0.1:${port}`);
    assert.deepEqual([code, stdout], [1, '']);
    assert.match(stderr, /no node answers:\n {2}127\.0\.0\.1:\d+: nothing listens there\n/);
    const redis = await status('--node', `127.0.0.1:${cluster.respPort(0)}`);
    assert.equal(redis.code, 1);
    assert.match(redis.stderr, /no node answers/);
    const nonsense = await status('--node', 'nowhere');
    assert.equal(nonsense.code, 2);
    assert.match(nonsense.stderr, /--node nowhere: expected host:port/);
    const empty = mkdtempSync(join(tmpdir(), 'dure-test-'));
    try {
      const watch = await run([...DURE, 'status', '--data-dir', empty, '--watch', 'soon']);
      assert.equal(watch.code, 1);
      assert.match(watch.stderr, /--watch soon: expected seconds/);
    } finally {
      rmSync(empty, { recursive: true });
    }
  });
});
