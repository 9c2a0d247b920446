/**
 * Cluster clients on a cluster with more nodes than replicas. They send some commands to every primary, although each node
 * answers for the whole cluster, and they must learn of a node that was down when they connected.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { Cluster, Redis } from 'ioredis';
import { TestCluster } from '../support/cluster.ts';
import { run } from '../support/process.ts';
import { CLIENT_ENV, type Client, hasClient } from '../support/tools.ts';
import { until } from '../support/wait.ts';

const host = '127.0.0.1';
const keyCount = 100;

const needs = (name: Client) => ({
  skip: !hasClient(name) && `SKIPPED: not installed: ${name} (node scripts/ensure-tools.ts)`,
});

describe('a cluster client of four nodes', () => {
  let cluster: TestCluster;
  const clients: (Cluster | Redis)[] = [];

  function plain(index: number): Redis {
    const client = new Redis({ host, port: cluster.respPort(index) });
    clients.push(client);
    return client;
  }

  function routing(options: { slotsRefreshInterval?: number } = {}): Cluster {
    const client = new Cluster([{ host, port: cluster.port }], { slotsRefreshTimeout: 30_000, ...options });
    clients.push(client);
    return client;
  }

  async function output(program: readonly string[], file: string): Promise<string> {
    const argv = [...program, fileURLToPath(new URL(file, import.meta.url)), String(cluster.port)];
    const { code, stdout, stderr } = await run(argv, { env: CLIENT_ENV, timeoutMs: 120_000 });
    assert.equal(code, 0, stderr);
    return stdout;
  }

  before(async () => {
    cluster = await TestCluster.start({ nodes: 4, hasLongTimeouts: true });
    const client = plain(0);
    await until(
      async () => (await client.info('dure')).includes('dure_members_live:4'),
      'all nodes are live',
    );
    await Promise.all(Array.from({ length: keyCount }, (_, i) => client.set(`key:${i}`, i)));
  });
  after(async () => {
    for (const client of clients) client.disconnect();
    await cluster.close();
  });

  it(
    'redis-py scans each key once, changes libraries, and gets each event once',
    needs('redis-py'),
    async () => {
      assert.deepEqual(JSON.parse(await output(['python3'], 'python/every_primary.py')), {
        scanned: [keyCount, keyCount],
        functions: ['ok', "Library 'python' already exists", 'ok', 'Library not found'],
        events: 20,
      });
    },
  );

  it('Jedis loads and deletes a library once', needs('Jedis'), async () => {
    const printed = await output(['java', '-XX:TieredStopAtLevel=1'], 'EveryPrimary.java');
    assert.deepEqual(printed.trim().split('\n'), ['ok', 'error', 'ok', 'error']);
  });

  it('ioredis gets every key from one of its masters', async () => {
    const client = routing();
    await client.ping();
    const pages: string[][] = await client.nodes('master')[0]!.scanStream({ match: 'key:*' }).toArray();
    assert.equal(pages.flat().length, keyCount);
  });

  it('ioredis with slotsRefreshInterval uses a node that has returned, and no call fails or runs twice', async () => {
    await cluster.kill(3);
    for (const index of [0, 1, 2]) {
      const client = plain(index);
      await until(
        async () => (await client.info('dure')).includes('dure_members_live:3'),
        'the killed node is reported down',
      );
    }
    const client = routing({ slotsRefreshInterval: 2000 });
    const counts = new Array<number>(keyCount).fill(0);
    let isRunning = true;
    const load = (async () => {
      for (let i = 0; isRunning; i = (i + 1) % keyCount)
        assert.equal(await client.incr(`count:${i}`), ++counts[i]!);
    })();
    const used = (async () => {
      await cluster.restart(3);
      const returned = plain(3);
      await until(
        async () => /cmdstat_incr:calls=\d\d/.test(await returned.info('commandstats')),
        'the restarted node receives calls',
      );
    })().finally(() => {
      isRunning = false;
    });
    await Promise.all([load, used]);
  });
});
