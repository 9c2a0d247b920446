/** After all nodes were down, the first to return reports that it is loading, so that clients wait instead of failing. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { Redis } from 'ioredis';
import { getJson } from '../nemesis/http.ts';
import { TestCluster } from '../support/cluster.ts';

it('a node is loading until it has a quorum, and the first commands after that succeed', async (test) => {
  const cluster = await TestCluster.start({ flags: ['--limits-request-timeout-ms', '10s'] });
  test.after(() => cluster.close());
  const connect = (enableReadyCheck: boolean): Redis => {
    const client = new Redis({ host: '127.0.0.1', port: cluster.respPort(0), enableReadyCheck });
    test.after(() => client.disconnect());
    return client.on('error', () => {});
  };
  const first = connect(true);
  await first.set('before', 'v');
  first.disconnect();
  await Promise.all([0, 1, 2].map((index) => cluster.kill(index)));
  await cluster.restart(0);

  const withoutReadyCheck = connect(false);
  assert.match(await withoutReadyCheck.info('persistence'), /^loading:1\r$/m);
  for (const call of [
    () => withoutReadyCheck.get('before'),
    () => withoutReadyCheck.set('k', 'v'),
    () => withoutReadyCheck.ping(),
  ])
    await assert.rejects(call, /^ReplyError: LOADING .*nothing was done/);
  assert.equal((await getJson(cluster.respPort(0) + 2000, '/health/ready', 10_000))?.status, 503);

  const client = connect(true);
  const replies = Promise.all([client.get('before'), client.set('after', 'v'), client.incr('count')]);
  await cluster.restart(1);
  assert.deepEqual(await replies, ['v', 'OK', 1]);
});
