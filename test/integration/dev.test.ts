/** `dure dev`: starting and stopping, invalid flags, and the death of its nodes or of itself. */

import assert from 'node:assert/strict';
import { existsSync, mkdtempSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, describe, it } from 'node:test';
import { Redis } from 'ioredis';
import { parse } from 'yaml';
import { TestCluster } from '../support/cluster.ts';
import { freePortBase } from '../support/ports.ts';
import { DURE, isAlive, run, TestProcess } from '../support/process.ts';
import { until } from '../support/wait.ts';

/** Runs commands on a node, through a connection of their own. */
async function withClient<T>(port: number, use: (client: Redis) => Promise<T>): Promise<T> {
  const client = new Redis({ host: '127.0.0.1', port });
  client.on('error', () => {});
  try {
    return await use(client);
  } finally {
    client.disconnect();
  }
}

describe('dure dev', () => {
  const ends: (() => unknown)[] = [];
  afterEach(async () => {
    for (const end of ends.splice(0).reverse()) await end();
  });

  async function cluster(nodes: number, flags: readonly string[] = []): Promise<TestCluster> {
    const started = await TestCluster.start({ nodes, flags });
    ends.push(() => started.close());
    return started;
  }

  it('records its nodes in cluster.json, with the configuration and command to start each alone', async () => {
    process.env.DURE_STORAGE_DURABILITY = 'interval';
    ends.push(() => delete process.env.DURE_STORAGE_DURABILITY);
    const { dev, ...rest } = await cluster(3, ['--policy', 'PA/EC', '--storage-cache-bytes', '8MiB']);
    delete process.env.DURE_STORAGE_DURABILITY;
    assert.match(dev.stdout, /3 nodes, N=3 R=2 W=2, on disk, fsync interval,/);
    const { port, directory } = rest;
    assert.match(
      dev.stdout,
      new RegExp(`Look: +http://localhost:\\d+/\n +npx dure status --data-dir ${directory}$`, 'm'),
    );
    const file = JSON.parse(readFileSync(join(directory, 'cluster.json'), 'utf8'));
    assert.deepEqual(Object.keys(file), ['nodes']);
    assert.equal(file.nodes.length, 3);
    file.nodes.forEach((node: Record<string, unknown>, i: number) => {
      assert.deepEqual(Object.keys(node), [
        'id',
        'pid',
        'respPort',
        'peerPort',
        'httpPort',
        'config',
        'argv',
      ]);
      assert.equal(node.id, `n${i + 1}`);
      assert.deepEqual(
        [node.respPort, node.peerPort, node.httpPort],
        [port + i, port + 1000 + i, port + 2000 + i],
      );
      assert.ok(isAlive(node.pid as number));
      assert.ok(dev.stdout.includes(`127.0.0.1:${port + i}`));
      const config = parse(readFileSync(node.config as string, 'utf8'));
      assert.equal(config.nodeId, node.id);
      assert.equal(config.policy, 'PA/EC');
      assert.equal(config.storage.cacheBytes, '8MiB');
      assert.equal(config.storage.durability, 'interval', 'from the environment');
      assert.deepEqual((node.argv as string[]).slice(-3), ['start', '--config', node.config]);
    });
  });

  it('keeps the data across a stop, and leaves no process running', async () => {
    const one = await cluster(2);
    const pids = one.file().nodes.map(({ pid }) => pid);
    await withClient(one.respPort(0), (client) => client.set('stay', 'here'));
    const { code, stdout } = await one.dev.end('SIGINT');
    assert.equal(code, 0);
    assert.match(stdout, /Stopped\. The data stays in/);
    assert.deepEqual(pids.filter(isAlive), []);
    assert.equal(existsSync(join(one.directory, 'lock')), false);
    await one.restartAll();
    assert.equal(await withClient(one.respPort(1), (client) => client.get('stay')), 'here');
  });

  it('exits with its nodes when its standard output is closed', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'dure-test-'));
    ends.push(() => rmSync(directory, { recursive: true, maxRetries: 5 }));
    const port = String(await freePortBase(1));
    const dev = new TestProcess([...DURE, 'dev', '--nodes', '1', '--port', port, '--data-dir', directory]);
    dev.child.stdout!.destroy();
    const { code, stderr } = await dev.finished(90_000);
    assert.deepEqual([code, stderr], [0, '']);
    const { nodes } = JSON.parse(readFileSync(join(directory, 'cluster.json'), 'utf8'));
    assert.equal(isAlive(nodes[0].pid), false);
  });

  it('refuses a data directory in use, and ports in use', async () => {
    const one = await cluster(1);
    const dev = (words: readonly string[]) => run([...DURE, 'dev', ...words]);
    const base = String(await freePortBase(3));
    const second = await dev(['--nodes', '2', '--port', base, '--data-dir', one.directory]);
    assert.equal(second.code, 1);
    assert.match(second.stderr, /in use by process \d+.*A cluster is already running there/);
    const elsewhere = mkdtempSync(join(tmpdir(), 'dure-test-'));
    ends.push(() => rmSync(elsewhere, { recursive: true }));
    const busy = await dev(['--nodes', '1', '--port', String(one.port), '--data-dir', elsewhere]);
    assert.equal(busy.code, 1);
    assert.match(busy.stderr, new RegExp(`in use by other processes: ports ${one.port}, .*--port`));
    assert.equal(existsSync(join(elsewhere, 'n1')), false, 'nothing was written');
  });

  it('reports all errors in its command line at once, with exit code 2', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'dure-test-'));
    ends.push(() => rmSync(directory, { recursive: true }));
    const words = ['--nodes', 'three', '--policy', 'PC/XX', '--storage-engin', 'memory', '--replicas', '0'];
    const { code, stderr } = await run([...DURE, 'dev', '--data-dir', join(directory, 'd'), ...words]);
    assert.equal(code, 2);
    assert.match(stderr, /4 problems in the configuration; nothing was started/);
    for (const problem of [
      /--nodes: expected/,
      /--policy .*PC\/XX/,
      /--storage-engin: unknown flag/,
      /--replicas/,
    ]) {
      assert.match(stderr, problem);
    }
    assert.equal(existsSync(join(directory, 'd')), false);
  });

  it('says how to restart a dead node, adopts one that was started manually, restarts one on request, and stops both', async () => {
    const one = await cluster(3);
    const restart = (id: string) =>
      run([...DURE, 'dev', 'restart', id, '--data-dir', one.directory], { timeoutMs: 90_000 });
    await withClient(one.respPort(0), (client) => client.set('before', '1'));
    await one.kill(1);
    await one.dev.waitForOutput(/n2 \(process \d+\) was killed by SIGKILL\. 2 of 3 nodes are still running/);
    const command = /To start it again:\n {2}(.+)\n/.exec(one.dev.stderr)?.[1];
    assert.equal(command, one.node(1).argv.join(' '));
    await withClient(one.respPort(2), (client) => client.set('during', '2'));
    const manual = new TestProcess([...one.node(1).argv]);
    ends.push(() => manual.end('SIGKILL'));
    await one.dev.waitForOutput(new RegExp(`n2 was restarted, as process ${manual.pid}`));
    assert.equal(one.node(1).pid, manual.pid);
    await manual.waitForOutput(/node-ready/);
    await withClient(one.respPort(1), async (client) => {
      assert.deepEqual(await client.mget('before', 'during'), ['1', '2']);
    });
    await one.kill(0);
    await one.dev.waitForOutput(
      /n1 .*2 of 3 nodes are still running[\s\S]*npx dure dev restart n1 --data-dir/,
    );
    const back = await restart('n1');
    assert.equal(back.code, 0, back.stderr);
    assert.equal(back.stdout, `n1 is running again, as process ${one.node(0).pid}.\n`);
    // A running node is stopped first, even if it was started manually.
    assert.equal((await restart('n2')).code, 0);
    assert.equal((await manual.finished()).code, 0);
    const unknownNode = await restart('n9');
    assert.equal(unknownNode.code, 1);
    assert.match(unknownNode.stderr, /there is no node n9 .* there are n1, n2, n3/);
    await one.kill(2);
    const last = new TestProcess([...one.node(2).argv]);
    ends.push(() => last.end('SIGKILL'));
    await one.dev.waitForOutput(new RegExp(`n3 was restarted, as process ${last.pid}`));
    const pids = one.file().nodes.map(({ pid }) => pid);
    assert.match((await one.dev.end('SIGINT')).stdout, /Stopping 3 nodes/);
    await last.finished();
    assert.deepEqual(pids.filter(isAlive), []);
    const late = await restart('n1');
    assert.equal(late.code, 1);
    assert.match(late.stderr, /no "dure dev" is running/);
  });

  it('keeps running when all nodes are dead, so that they can be restarted, but exits if no node can start', async () => {
    const one = await cluster(2);
    await withClient(one.respPort(0), (client) => client.set('before', '1'));
    await one.kill(0);
    await one.kill(1);
    await one.dev.waitForOutput(/0 of 2 nodes are still running[\s\S]*npx dure dev restart n\d --data-dir/);
    // One at a time: the first has no quorum when its command returns.
    for (const id of ['n1', 'n2']) {
      const back = await run([...DURE, 'dev', 'restart', id, '--data-dir', one.directory], {
        timeoutMs: 90_000,
      });
      assert.equal(back.code, 0, back.stderr);
    }
    assert.equal(await withClient(one.respPort(1), (client) => client.get('before')), '1');
    await one.kill(0);
    await one.kill(1);
    await one.dev.waitForOutput(/0 of 2 nodes[\s\S]*0 of 2 nodes/);
    const stopped = await one.dev.end('SIGINT');
    assert.equal(stopped.code, 0);
    assert.match(stopped.stdout, /Stopped\. The data stays in/);

    for (const id of ['n1', 'n2']) {
      const data = join(one.directory, id, 'data');
      rmSync(data, { recursive: true });
      writeFileSync(data, 'not a directory');
    }
    const failed = await run([...DURE, 'dev', '--data-dir', one.directory], { timeoutMs: 90_000 });
    assert.equal(failed.code, 1);
    assert.match(failed.stderr, /every node has exited/);
  });

  it('ends its nodes when it is killed, and starts again despite a leftover process or truncated files', async () => {
    const one = await cluster(3);
    const pids = one.file().nodes.map(({ pid }) => pid);
    await withClient(one.respPort(0), (client) => client.set('kept', '1'));
    await one.dev.end('SIGKILL');
    await until(() => pids.every((pid) => !isAlive(pid)), 'the nodes have ended', 15_000);
    await one.restartAll();
    await one.kill(1);
    const manual = new TestProcess([...one.node(1).argv]);
    ends.push(() => manual.end('SIGKILL'));
    await manual.waitForOutput(/node-ready/);
    // The next run starts at once, and waits for the nodes that are still exiting.
    await one.dev.end('SIGKILL');
    await one.restartAll();
    assert.match(
      one.dev.stdout,
      new RegExp(`n2 is still running from an earlier run, as process ${manual.pid}`),
    );
    assert.equal((await manual.finished()).code, 0);
    await one.dev.end();
    // An earlier release could leave these files empty after a power loss.
    const damaged = ['cluster.json'];
    for (const id of ['n1', 'n2', 'n3']) {
      damaged.push(`${id}/node.yaml`, `${id}/data/identity.json`, `${id}/data/members.json`);
    }
    for (const name of damaged) truncateSync(join(one.directory, name));
    await one.restartAll();
    assert.equal(await withClient(one.respPort(1), (client) => client.get('kept')), '1');
    assert.equal(one.file().nodes.length, 3);
    assert.equal(readFileSync(join(one.directory, '.gitignore'), 'utf8'), '*\n');
  });

  it('drops a node that was removed while it was down, and does not replace it', async () => {
    const one = await cluster(3);
    await one.kill(2);
    await one.dev.waitForOutput(/2 of 3 nodes are still running/);
    const words = ['node', 'remove', 'n3', '--yes', '--data-dir', one.directory];
    const removed = await run([...DURE, ...words], { timeoutMs: 60_000 });
    assert.equal(removed.code, 0, removed.stderr);
    const before = one.file();
    await one.dev.end();
    const again = new TestProcess([...DURE, 'dev', '--data-dir', one.directory]);
    ends.push(() => again.end());
    await again.waitForOutput(/Stop: {2}Ctrl-C/);
    assert.match(again.stdout, /n3 was removed[\s\S]*Dure .*: 2 nodes/);
    assert.doesNotMatch(again.stdout, /Next:/);
    assert.deepEqual(
      one.file().nodes.map(({ id, respPort }) => [id, respPort]),
      before.nodes.slice(0, 2).map(({ id, respPort }) => [id, respPort]),
    );
  });

  it('requires the password if one is set', async () => {
    const one = await cluster(1, ['--password', 'sesame']);
    const plain = await run(['redis-cli', '-p', String(one.port), 'GET', 'a']).catch(() => undefined);
    if (plain !== undefined) assert.match(plain.stdout, /NOAUTH/);
    const client = new Redis({ host: '127.0.0.1', port: one.port, password: 'sesame' });
    assert.equal(await client.set('a', '1'), 'OK');
    client.disconnect();
  });

  it('a node reports which of its ports is in use', async () => {
    const base = await freePortBase(1);
    const occupant = createServer().listen(base + 1000, '127.0.0.1');
    ends.push(() => occupant.close());
    await until(() => occupant.listening, 'the port is taken');
    const directory = mkdtempSync(join(tmpdir(), 'dure-test-'));
    ends.push(() => rmSync(directory, { recursive: true }));
    const { code, stderr } = await run([
      ...DURE,
      'start',
      '--data-dir',
      directory,
      '--ports-resp',
      String(base),
      '--storage-engine',
      'memory',
    ]);
    assert.equal(code, 1);
    assert.match(stderr, new RegExp(`peerPort 127.0.0.1:${base + 1000} is in use by another process`));
  });
});
