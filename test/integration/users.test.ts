/**
 * Users on real processes: replicated to all nodes, usable by all clients, and kept across the death of a node and a
 * restart of all.
 */

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { after, before, describe, it } from 'node:test';
import { Redis } from 'ioredis';
import { createClient } from 'redis';
import { connect as connectDure } from '../../client/index.ts';
import { TestCluster } from '../support/cluster.ts';
import { DURE } from '../support/process.ts';
import { untilConnected } from '../support/reachability.ts';
import { pythonWithRedis, skipWithout } from '../support/tools.ts';
import { until } from '../support/wait.ts';

const rules = [
  'on',
  '>s3cret',
  '~shop:*',
  '&shop.*',
  '+@read',
  '+@write',
  '+@connection',
  '+info',
  '+cluster|slots',
];

describe('users of a cluster', () => {
  let cluster: TestCluster;
  const clients: Redis[] = [];

  before(async () => {
    cluster = await TestCluster.start({ flags: ['--password', 'root'], hasLongTimeouts: true });
  });
  after(async () => {
    for (const client of clients) client.disconnect();
    await cluster.close();
  });

  function at(index: number, username = 'default', password = 'root'): Redis {
    const client = new Redis({
      ...{ host: '127.0.0.1', port: cluster.respPort(index), username, password },
      maxRetriesPerRequest: 20,
    });
    client.on('error', () => {});
    clients.push(client);
    return client;
  }

  async function canLogIn(index: number, user: string, password: string): Promise<boolean> {
    const reply = await at(index)
      .call('AUTH', user, password)
      .catch((error: Error) => error.message);
    return reply === 'OK';
  }

  it('can log in at all nodes as soon as ACL SETUSER is acknowledged', async () => {
    const admin = at(0);
    for (let i = 0; i < 10; i++) {
      assert.equal(await admin.call('ACL', 'SETUSER', 'shop', 'reset', `>${i}`, ...rules), 'OK');
      for (const index of [0, 1, 2])
        assert.equal(await canLogIn(index, 'shop', String(i)), true, `n${index + 1}`);
    }
  });

  it('have the same permissions through ioredis, node-redis, the client and HTTP', async () => {
    const byIoredis = at(1, 'shop', 's3cret');
    assert.equal(await byIoredis.set('shop:1', 'x'), 'OK');
    await assert.rejects(byIoredis.set('other', 'x'), /^ReplyError: NOPERM No permissions to access a key$/);
    const url = `redis://shop:s3cret@127.0.0.1:${cluster.respPort(2)}`;
    const byNodeRedis = await createClient({ url }).connect();
    assert.equal(await byNodeRedis.get('shop:1'), 'x');
    await assert.rejects(byNodeRedis.get('other'), /NOPERM/);
    await byNodeRedis.close();
    const own = await connectDure<string>({ nodes: [url] });
    await own.put('shop:2', 'y');
    assert.equal(await own.get('shop:2'), 'y');
    await assert.rejects(own.put('other', 'y'), /NOPERM|permissions/);
    await own.close();
    const authorization = `Basic ${Buffer.from('shop:s3cret').toString('base64')}`;
    const statusOf = async (key: string): Promise<number> => {
      const address = `http://127.0.0.1:${cluster.node(0).httpPort}/v1/keys/${key}`;
      return (await fetch(address, { headers: { authorization } })).status;
    };
    assert.deepEqual([await statusOf('shop:1'), await statusOf('other')], [200, 403]);
  });

  it('have their permissions through redis-cli', { skip: skipWithout('redis-cli') }, () => {
    const args = [
      '-p',
      String(cluster.respPort(1)),
      '--user',
      'shop',
      '--pass',
      's3cret',
      '--no-auth-warning',
    ];
    const ask = (...words: readonly string[]): string =>
      spawnSync('redis-cli', [...args, ...words], { encoding: 'utf8', timeout: 20_000 }).stdout.trim();
    assert.equal(ask('GET', 'shop:1'), 'x');
    assert.match(ask('GET', 'other'), /^NOPERM/);
  });

  it('have their permissions through redis-py, which can also manage them', {
    skip: pythonWithRedis() === undefined && 'SKIPPED: no redis-py',
  }, () => {
    const program = `import redis
r = redis.Redis(port=${cluster.respPort(2)}, username='shop', password='s3cret', decode_responses=True)
print(r.get('shop:1'))
try: r.get('other')
except redis.exceptions.NoPermissionError as e: print('refused')
a = redis.Redis(port=${cluster.respPort(2)}, password='root', decode_responses=True)
print(a.acl_setuser('py', enabled=True, nopass=True, keys=['p*'], commands=['+get']), a.acl_getuser('py')['commands'], a.acl_deluser('py'))`;
    const { stdout, stderr } = spawnSync(pythonWithRedis()!, ['-c', program], {
      encoding: 'utf8',
      timeout: 30_000,
    });
    assert.match(stdout, /^x\nrefused\nTrue \[.*\] 1\n$/, stderr);
  });

  it('have their permissions in dure commands', () => {
    const run = (user: string, password: string): string => {
      const [program, ...first] = DURE;
      const args = [
        ...first,
        'policy',
        'list',
        '--node',
        `127.0.0.1:${cluster.node(0).httpPort}`,
        '--user',
        user,
      ];
      const env = { ...process.env, DURE_PASSWORD: password };
      const { stdout, stderr } = spawnSync(program!, args, { encoding: 'utf8', timeout: 30_000, env });
      return stdout + stderr;
    };
    assert.match(run('default', 'root'), /PC\/EC/);
    assert.match(
      run('shop', 's3cret'),
      /User shop has no permissions to run the 'dure.policy\|list' command/,
    );
    assert.match(run('shop', 'wrong'), /rejected this password/);
  });

  it('are changed with an error that names a node that is down, which catches up after its restart', async () => {
    await cluster.kill(2);
    const admin = at(0);
    const isMissed = async (): Promise<boolean> =>
      /n3/.test(String(await admin.call('ACL', 'SETUSER', 'shop', '-set')));
    await until(isMissed, 'n3 is missed', 60_000);
    assert.match(
      await admin.call('ACL', 'DELUSER', 'shop').then(String, (error: Error) => error.message),
      /^MISSED deleted, but not yet known to n3/,
    );
    await cluster.restart(2);
    await until(async () => !(await canLogIn(2, 'shop', 's3cret')), 'n3 has deleted the user', 60_000);
    assert.deepEqual(await at(2).call('ACL', 'USERS'), ['default']);
  });

  it('survive a restart of all nodes, as do changes to the default user', async () => {
    // Otherwise the next change may miss the restarted node.
    await untilConnected([0, 1, 2].map((index) => cluster.node(index).httpPort));
    const admin = at(1);
    assert.equal(await admin.call('ACL', 'SETUSER', 'shop', ...rules), 'OK');
    assert.equal(await admin.call('ACL', 'SETUSER', 'default', '>more'), 'OK');
    for (const index of [0, 1, 2]) await cluster.kill(index);
    await Promise.all([0, 1, 2].map((index) => cluster.restart(index)));
    for (const index of [0, 1, 2]) {
      assert.equal(await canLogIn(index, 'shop', 's3cret'), true);
      for (const password of ['root', 'more']) assert.equal(await canLogIn(index, 'default', password), true);
      assert.equal(await canLogIn(index, 'default', 'other'), false);
    }
  });
});
