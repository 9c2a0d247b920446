/**
 * Sites on real processes: two sites that share locks and queues by default, the loss of a whole site under load, and
 * growth from one site to two and a witness.
 */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import type { Redis } from 'ioredis';
import { connect } from '../../client/index.ts';
import type { SiteView } from '../../src/http/client/site-view.ts';
import type { StatusResponse } from '../../src/http/status.ts';
import { TestCluster } from '../support/cluster.ts';
import { ExactLoad } from '../support/exact-load.ts';
import { withRedis } from '../support/light-load.ts';
import { freePortBase } from '../support/ports.ts';
import { DURE, type ProcessResult, run, TestProcess } from '../support/process.ts';
import { topologyAt } from '../support/topology-polling.ts';
import { until } from '../support/wait.ts';

const host = '127.0.0.1';
const keys = Array.from({ length: 200 }, (_, at) => `user:${at}`);

const writeAll = (port: number, value: string): Promise<unknown> =>
  withRedis(port, (client) => Promise.all(keys.map((key) => client.set(key, value))));

const readAll = (port: number): Promise<(string | null)[]> =>
  withRedis(port, (client) => Promise.all(keys.map((key) => client.get(key))));

const untilRead = (port: number, value: string): Promise<void> =>
  until(async () => (await readAll(port)).every((each) => each === value), `port ${port} reads ${value}`);

const dure = (httpPort: number, ...words: string[]): Promise<ProcessResult> =>
  run([...DURE, ...words, '--node', `${host}:${httpPort}`]);

async function sitesAt(httpPort: number): Promise<SiteView[]> {
  return JSON.parse((await dure(httpPort, 'site', 'list', '--json')).stdout).sites;
}

describe('two sites with default settings', () => {
  const rounds = 100;
  let cluster: TestCluster;

  before(async () => {
    const flags = ['--sites', '2', '--delay', '5ms', '--partitions', '64'];
    cluster = await TestCluster.start({ nodes: 6, hasLongTimeouts: true, flags });
  });
  after(() => cluster?.close());

  /** Runs `use` with a client in each site. */
  const withBoth = (use: (clients: readonly [Redis, Redis]) => Promise<void>): Promise<void> => {
    assert.notEqual(cluster.node(0).site, cluster.node(3).site);
    return withRedis(cluster.respPort(0), (a) => withRedis(cluster.respPort(3), (b) => use([a, b])));
  };

  it('grant each lock, hand out each job and draw each id once', () =>
    withBoth(async (clients) => {
      const numbers = Array.from({ length: 2 * rounds }, (_, at) => at + 1);
      await clients[0].rpush('jobs', ...numbers);
      const [jobs, ids]: [number[], number[]] = [[], []];
      for (let round = 0; round < rounds; round++) {
        const grants = await Promise.all(clients.map((client) => client.set(`lock:${round}`, 'mine', 'NX')));
        assert.equal(grants.filter((grant) => grant === 'OK').length, 1, `the holders of lock ${round}`);
        jobs.push(...(await Promise.all(clients.map((client) => client.lpop('jobs')))).map(Number));
        ids.push(...(await Promise.all(clients.map((client) => client.incr('id')))));
      }
      const ascending = (a: number, b: number): number => a - b;
      assert.deepEqual(
        { jobs: jobs.sort(ascending), ids: ids.sort(ascending) },
        { jobs: numbers, ids: numbers },
      );
    }));

  it('show a write of one site to the next read in the other', () =>
    withBoth(async (clients) => {
      for (let round = 0; round < rounds; round++) {
        const [writer, reader] = round % 2 === 0 ? clients : clients.toReversed();
        await writer!.set('latest', round);
        assert.equal(await reader!.get('latest'), String(round));
      }
    }));
});

describe('dure dev --sites 3 --policy PA/EC', () => {
  const [a, b, c] = [0, 3, 6];
  const load = new ExactLoad([
    { database: 0, prefix: 'lock:' },
    { database: 0, prefix: 'job:' },
  ]);
  let cluster: TestCluster;
  /** Prefers site a, then c. */
  let client: Awaited<ReturnType<typeof connect>>;
  /** The nodes in the client's slot map. */
  let mapped: readonly string[] = [];
  const addressesOf = (site: number): string[] =>
    [site, site + 1, site + 2].map((index) => `${host}:${cluster.respPort(index)}`).sort();
  const untilUsed = (site: number): Promise<void> =>
    until(
      () => mapped.join() === addressesOf(site).join(),
      () => `the client uses ${addressesOf(site)}, not ${mapped}`,
    );
  const http = (index: number): number => cluster.node(index).httpPort;

  async function inject(id: string, fault: string): Promise<void> {
    const response = await fetch(`http://${host}:${http(b)}/app/nodes`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ id, treatment: fault }),
    });
    assert.ok(response.ok, await response.text());
  }

  before(async () => {
    const policies = '[{prefix: "lock:", policy: PC/EC}, {prefix: "job:", policy: PA/EC HOME=b}]';
    const flags = ['--sites', '3', '--delay', '10ms', '--policy', 'PA/EC', '--policies', policies];
    cluster = await TestCluster.start({ nodes: 9, hasLongTimeouts: true, flags });
    const [nodes, ...fallbackSites] = [a, c, b].map((site) => addressesOf(site).slice(0, 1));
    client = await connect({ nodes: nodes!, fallbackSites, deadlineMs: 60_000, silenceMsMax: 30_000 });
    client.on('topology', (event) => {
      mapped = event.nodes;
    });
  });
  after(async () => {
    await load.detachAll();
    await client?.close();
    await cluster?.close();
  });

  it('shows a client only the nodes of its own site, and replicates to the other sites', async () => {
    assert.equal(
      cluster
        .file()
        .nodes.map(({ site }) => site)
        .join(''),
      'aaabbbccc',
    );
    const nodes = await withRedis(cluster.respPort(b), (client) => client.cluster('NODES'));
    const ports = [...String(nodes).matchAll(/:(\d+)@/g)].map(([, port]) => Number(port)).sort();
    assert.deepEqual(ports, [b, b + 1, b + 2].map((index) => cluster.respPort(index)).sort());
    await writeAll(cluster.respPort(a), 'first');
    for (const site of [b, c]) await untilRead(cluster.respPort(site), 'first');
    const [{ to }] = (await sitesAt(http(a))) as [SiteView];
    for (const { roundTripMs } of to) assert.ok(roundTripMs! >= 19, `round trip of ${roundTripMs} ms`);
  });

  it('serves both sides of a network partition, and reports the lag', async () => {
    await inject('n7', 'cut-site');
    await writeAll(cluster.respPort(c), 'cut off');
    assert.deepEqual(new Set(await readAll(cluster.respPort(c + 1))), new Set(['cut off']));
    assert.deepEqual(new Set(await readAll(cluster.respPort(b))), new Set(['first']));
    await until(async () => {
      const sites = await sitesAt(http(b));
      return sites[2]!.to.every(({ lagMs }) => lagMs > 500) && !sites[0]!.isLossSurvived;
    }, 'the lag of site c is reported');
    await inject('n7', 'mend-site');
    for (const site of [a, b]) await untilRead(cluster.respPort(site), 'cut off');
    await until(
      async () => (await sitesAt(http(b))).every(({ isLossSurvived }) => isLossSurvived),
      'the loss of each site would be survived',
    );
  });

  it('adds up the increments of all sites across a network partition', async () => {
    let [count, isRunning] = [0, true];
    const writers = [a, b, c].map((site) =>
      withRedis(cluster.respPort(site), async (client) => {
        for (; isRunning; count++)
          await Promise.all([client.incr('hits'), client.zincrby('board', 1, `member${count % 150}`)]);
      }),
    );
    try {
      for (const fault of ['cut-site', 'mend-site', undefined]) {
        const goal = count + 150;
        await until(() => count >= goal, 'the increments continue');
        if (fault !== undefined) await inject('n7', fault);
      }
    } finally {
      isRunning = false;
      await Promise.all(writers);
    }
    for (const site of [a, b, c]) {
      let seen: number[] = [];
      const isExact = async (client: Redis): Promise<boolean> => {
        const scores = (await client.zrange('board', 0, '-1', 'WITHSCORES')).filter((_, at) => at % 2 === 1);
        seen = [Number(await client.get('hits')), scores.reduce((sum, score) => sum + Number(score), 0)];
        return seen.every((total) => total === count);
      };
      await until(
        () => withRedis(cluster.respPort(site), isExact),
        () => `both totals are ${count}, not ${seen}`,
      );
    }
    await until(
      async () => (await sitesAt(http(b))).every(({ isLossSurvived }) => isLossSurvived),
      'the sites have reconnected',
    );
  });

  it('loses no write and returns no error when the site of the leaders is killed', async (t) => {
    for (const site of [b, c]) load.attach(cluster.respPort(site));
    await load.progress();
    await Promise.all([a, a + 1, a + 2].map((index) => cluster.kill(index)));
    await client.put('from-client', 1);
    await untilUsed(c);
    await writeAll(cluster.respPort(c), 'without a');
    await load.progress();
    await load.detachAll();
    t.diagnostic(await load.verify(cluster.respPort(c + 1)));
  });

  it('brings the returning site up to date without hints', async () => {
    for (const index of [b, b + 1, b + 2, c, c + 1, c + 2]) {
      const { hints } = (await (
        await fetch(`http://${host}:${http(index)}/status`)
      ).json()) as StatusResponse;
      const far = hints!.targets.filter(({ target, count }) => count > 0 && /^n[123]$/.test(target));
      assert.deepEqual(far, []);
    }
    await Promise.all([a, a + 1, a + 2].map((index) => cluster.restart(index)));
    await untilRead(cluster.respPort(a), 'without a');
    await load.verify(cluster.respPort(a));
    await untilUsed(a);
    await until(async () => (await client.get('from-client')) === 1, 'the client reads its write in site a');
  });
});

describe('a cluster without sites', () => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-sites-'));
  const load = new ExactLoad([
    { database: 0, prefix: 'lock:' },
    { database: 0, prefix: 'job:' },
  ]);
  const processes: TestProcess[] = [];
  let base = 0;
  const http = (index: number): number => base + 2000 + index;

  async function start(index: number, settings: object): Promise<void> {
    const [nodeId, file] = [`n${index + 1}`, join(directory, `${index}.json`)];
    const limits = { requestTimeoutMs: '20s', silenceMaxMs: '20s' };
    const common = { nodeId, dataDir: join(directory, nodeId), partitions: 64, limits };
    writeFileSync(file, JSON.stringify({ ...common, log: { format: 'json' }, ...settings }));
    processes[index] = new TestProcess([...DURE, 'start', '--config', file]);
    await processes[index].waitForRedisPort();
  }

  async function joinIn(site: string, index: number): Promise<void> {
    await start(index, { host, site, ports: { resp: base + index }, join: [`http://${host}:${http(0)}`] });
    await until(
      async () => {
        const { phase, members } = await topologyAt(http(0));
        return phase === 'steady' && members.length === index + 1;
      },
      `n${index + 1} has joined`,
    );
  }

  async function change(through: number, ...words: string[]): Promise<ProcessResult> {
    const finished = await dure(http(through), 'site', ...words);
    assert.equal(finished.code, 0, finished.stdout + finished.stderr);
    return finished;
  }

  before(async () => {
    base = await freePortBase(7);
    const members = [0, 1, 2].map((index) => ({
      ...{ id: `n${index + 1}`, host },
      ...{ respPort: base + index, peerPort: base + 1000 + index, httpPort: http(index) },
    }));
    await Promise.all(members.map((_, index) => start(index, { members })));
    await until(
      async () => (await topologyAt(http(0))).members.every(({ live }) => live === true),
      'all nodes reach each other',
    );
    await writeAll(base, 'first');
  });
  after(async () => {
    await load.detachAll();
    await Promise.all(processes.map((each) => each.end('SIGKILL')));
    rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
  });

  it('becomes the first site under load', async () => {
    for (const index of [0, 1]) load.attach(base + index);
    await load.progress();
    await change(0, 'add', 'eu');
    await load.progress();
    await withRedis(base, (client) => client.call('DURE.POLICY', 'SET', 'job:', 'PA/EC HOME=eu'));
  });

  it('gets a second site and a witness under load, with a plan first', async () => {
    for (const index of [3, 4, 5]) await joinIn('us', index);
    await joinIn('ap', 6);
    const { stdout, stderr } = await change(0, 'add', 'us', '--plan');
    assert.match(stdout + stderr, /Increments of such keys are\s+refused/);
    assert.match(stdout + stderr, /The default policy is PC\/EC\. With several sites:/);
    assert.equal((await sitesAt(http(0))).find(({ name }) => name === 'us')?.role, 'new');
    await change(0, 'add', 'us');
    await change(0, 'add', 'ap', '--witness');
    load.attach(base + 3);
    await load.progress();
    await load.detachAll();
    await load.verify(base + 4);
    assert.deepEqual(
      (await sitesAt(http(0)))
        .map(({ name, role, isLossSurvived }) => `${name} ${role} ${isLossSurvived}`)
        .sort(),
      ['ap witness true', 'eu full true', 'us full true'],
    );
    assert.deepEqual(new Set(await readAll(base + 3)), new Set(['first']));
  });

  it('refuses to remove a site as lost while it still answers', async () => {
    const { code, stderr } = await dure(http(3), 'site', 'remove', 'eu', '--lost');
    assert.notEqual(code, 0);
    assert.match(stderr, /n1, n2, n3 in eu still answered/);
  });

  it('continues without its first site, which is then removed', async () => {
    await Promise.all(processes.slice(0, 3).map((each) => each.end('SIGKILL')));
    await load.verify(base + 4);
    // The site may have acknowledged writes to "job:" alone.
    await change(3, 'remove', 'eu', '--lost', '--force');
    assert.deepEqual((await sitesAt(http(3))).map(({ name }) => name).sort(), ['ap', 'us']);
    load.attach(base + 3);
    await load.progress();
    await load.detachAll();
    await load.verify(base + 5);
    assert.deepEqual(new Set(await readAll(base + 5)), new Set(['first']));
  });
});
