/** `dure status` against a real cluster: all well, one node killed under writes, back again, and nobody there. */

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

interface Told extends Omit<ClusterView, 'nodes'> {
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

  /** As from a shell, in the directory of the cluster. */
  function status(...words: readonly string[]): Promise<ProcessResult> {
    return run([...DURE, 'status', '--data-dir', cluster.directory, ...words], { env: { NO_COLOR: '1' } });
  }

  async function told(...words: readonly string[]): Promise<Told> {
    const { code, stdout, stderr } = await status('--json', ...words);
    assert.equal(code, 0, stderr);
    return JSON.parse(stdout) as Told;
  }

  /** Waits until the command reports `wanted`. It polls the running nodes first, since each run of the command is a process. */
  async function untilTold(
    running: readonly number[],
    wanted: (told: Told | StatusResponse) => boolean,
    what: string,
  ): Promise<void> {
    for (const index of running) {
      const url = `http://127.0.0.1:${cluster.node(index).httpPort}/status`;
      await until(async () => wanted((await (await fetch(url)).json()) as StatusResponse), what, 40_000);
    }
    let last: Told | undefined;
    await until(
      async () => {
        last = await told();
        return wanted(last);
      },
      () => `${what}; the last was ${JSON.stringify(last?.reasons)}`,
      40_000,
    );
  }

  /** A line of the table, by its first cell. */
  function lineOf(text: string, id: string): string {
    const line = text.split('\n').find((each) => each.trimStart().startsWith(`${id} `));
    assert.ok(line !== undefined, `a line of ${id} in\n${text}`);
    return line;
  }

  it('finds the nodes by cluster.json, shows each, and all is well', async () => {
    await untilTold([0, 1, 2], ({ verdict }) => verdict === 'well', 'all is well');
    const { code, stdout, stderr } = await status('--check');
    assert.equal(code, 0, stdout);
    assert.equal(stderr, '');
    assert.match(stdout, /^Cluster dure: 3 nodes, N=3, epoch 1, Dure \d/);
    assert.match(stdout, /^All is well/m);
    for (const id of ['n1', 'n2', 'n3']) {
      assert.match(lineOf(stdout, id), /^ +n\d +default +up \d.*alive.* yes /);
    }
    assert.ok(!stdout.includes('\x1b'), 'no colours where nobody can see them');
  });

  it('one node is enough to find the others', async () => {
    const { nodes } = await told('--node', `127.0.0.1:${cluster.node(1).httpPort}`);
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

  it('says which policy locks and counters need, until they have it', async () => {
    const client = new Redis({ host: '127.0.0.1', port: cluster.respPort(1) });
    const advice = /^Locks and unique numbers need policy PC\/EC/m;
    try {
      await client.set('plain:1', 'x', 'PX', 60_000);
      await client.call('DURE.POLICY', 'SET', 'safe:', 'PC/EC');
      await client.set('safe:lock', 'x', 'NX');
      await client.multi().set('plain:2', 'x').exec();
      assert.doesNotMatch((await status()).stdout, advice, 'nothing of that needs another one');
      await client.set('lock:1', 'x', 'PX', 60_000, 'NX');
      await client.incr('id:1');
      await client.watch('cart:1');
      await client.multi().set('cart:1', 'x').exec();
      const { stdout } = await status('--check');
      assert.match(stdout, advice);
      assert.match(stdout.replaceAll('\n', ' '), /INCR \(id:\), SET NX \(lock:\), WATCH \(cart:\)/);
      assert.match(await client.info('replication'), /dure_unsafe_lock:count=1,prefix=lock:/);
      const metrics = await fetch(`http://127.0.0.1:${cluster.node(1).httpPort}/metrics`);
      assert.match(await metrics.text(), /^dure_unsafe_counters_total 1$/m);
      for (const prefix of ['lock:', 'id:', 'cart:'])
        await client.call('DURE.POLICY', 'SET', prefix, 'PC/EC');
      assert.doesNotMatch((await status()).stdout, advice);
    } finally {
      client.disconnect();
    }
  });

  it('one killed under writes: what the others say, what waits for it, and what to do', async () => {
    const client = new Redis({ host: '127.0.0.1', port: cluster.respPort(0) });
    client.on('error', () => {});
    try {
      await client.call('DURE.POLICY', 'SET', 'hinted:', 'PA/EC', 'LEADERLESS');
      await cluster.kill(2);
      await client.set('logged', 'value');
      const lags = async (): Promise<boolean> => (await told()).nodes[2]!.others.lagMs > 0;
      await until(lags, 'a missed entry of the log is lag', 40_000);
      for (let i = 0; i < 200; i++) await client.set(`hinted:${i}`, `value${i}`);
    } finally {
      client.disconnect();
    }
    await untilTold(
      [0, 1],
      ({ reasons }) => reasons.some(({ code, subject }) => code === 'member-down' && subject === 'n3'),
      'n3 is down',
    );
    const { verdict, settled, nodes } = await told();
    assert.deepEqual([verdict, settled], ['degraded', false]);
    const n3 = nodes.find(({ id }) => id === 'n3')!;
    assert.deepEqual([n3.answers, n3.problem, n3.others.down], [false, 'nothing listens there', 2]);
    assert.ok(n3.others.phiMax > 1, `phi rises: ${n3.others.phiMax}`);
    assert.ok(n3.others.hints >= 200, `every write waits for it: ${n3.others.hints}`);
    assert.ok(
      n3.others.lagMs > 0 && n3.others.lagMs < 60_000,
      `and the oldest is its lag: ${n3.others.lagMs}`,
    );
    const { code, stdout } = await status('--check');
    assert.equal(code, 2);
    assert.match(lineOf(stdout, 'n3'), /no answer +down/);
    assert.match(stdout, /^Degraded: /m);
    assert.match(stdout, /^! {2}n3 is down, silent for .*\(n1, n2 say\)$/m);
    assert.match(stdout, /^ {3}Do: {4}npx dure dev restart n3 --data-dir \S+; it catches up automatically/m);
    assert.equal((await status()).code, 0, 'without --check it only shows');
  });

  it('back again: what waited is handed over, and the nodes find themselves equal', async () => {
    await cluster.restart(2);
    await untilTold([0, 1, 2], ({ settled }) => settled, 'nothing is outstanding');
    const { verdict, nodes } = await told();
    assert.equal(verdict, 'well');
    for (const { others } of nodes) assert.deepEqual([others.hints, others.lagMs], [0, 0]);
    const delivered = nodes.reduce((sum, { status: own }) => sum + (own?.hints?.delivered ?? 0), 0);
    assert.ok(delivered >= 200, `handed over: ${delivered}`);
  });

  it('watches, line by line where there is no terminal', async () => {
    const watching = new TestProcess(
      [...DURE, 'status', '--data-dir', cluster.directory, '--json', '--watch', '0.2'],
      {},
    );
    await until(() => watching.stdout.split('\n').length > 2, 'two looks');
    const { signal } = await watching.end('SIGINT');
    assert.equal(signal, 'SIGINT');
    const [first, second] = watching.stdout.split('\n').map((line) => JSON.parse(line || '{}') as Told);
    assert.equal(first!.nodes.length, 3);
    assert.equal(second!.nodes.length, 3);
  });

  it('says clearly that nobody answers, with exit code 1', async () => {
    const port = (await freePortBase(1)) + 1;
    const { code, stdout, stderr } = await status('--node', `127.0.0.1:${port}`);
    assert.deepEqual([code, stdout], [1, '']);
    assert.match(stderr, /no node answers:\n {2}127\.0\.0\.1:\d+: nothing listens there\n/);
    const redis = await status('--node', `127.0.0.1:${cluster.respPort(0)}`);
    assert.equal(redis.code, 1);
    assert.match(redis.stderr, /no node answers/);
    const nonsense = await status('--node', 'nowhere');
    assert.equal(nonsense.code, 1);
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
