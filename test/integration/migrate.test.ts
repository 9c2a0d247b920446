/** Keys are taken from a Redis to a cluster of Dure by Redis' own tools: MIGRATE, and `redis-cli --cluster import`. */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { TestCluster } from '../support/cluster.ts';
import { run } from '../support/process.ts';
import { RedisClient, show } from '../support/redis-client.ts';
import { RedisServer } from '../support/redis-server.ts';
import { skipWithout } from '../support/tools.ts';

describe('from Redis to Dure', { skip: skipWithout('redis-server') }, () => {
  let server: RedisServer;
  let redis: RedisClient;
  let cluster: TestCluster;
  let dure: RedisClient;

  before(async () => {
    server = await RedisServer.start();
    redis = new RedisClient(server.port);
    cluster = await TestCluster.start({ isPatient: true });
    dure = new RedisClient(cluster.respPort(1));
  });

  after(async () => {
    redis?.end();
    dure?.end();
    await cluster?.close();
    await server?.end();
  });

  it('MIGRATE moves and copies keys', async () => {
    const to = ['127.0.0.1', String(cluster.respPort(0))];
    await redis.ask(['SET', 'text', 'x', 'EX', '1000']);
    await redis.ask(['RPUSH', 'list', 'a', 'b']);
    await redis.ask(['SADD', 'set', '1', '2']);
    assert.equal(show(await redis.ask(['MIGRATE', ...to, 'text', '0', '10000'])), '+OK');
    assert.equal(await redis.ask(['EXISTS', 'text']), 0);
    assert.equal(show(await dure.ask(['GET', 'text'])), '"x"');
    assert.ok(Number(await dure.ask(['TTL', 'text'])) > 900);
    const copy = ['MIGRATE', ...to, '', '3', '10000', 'COPY', 'KEYS', 'list', 'set'];
    assert.equal(show(await redis.ask(copy)), '+OK');
    assert.match(show(await redis.ask(copy)), /BUSYKEY/, 'they are there now');
    await dure.ask(['SELECT', '3']);
    assert.equal(show(await dure.ask(['LRANGE', 'list', '0', '-1'])), '["a", "b"]');
    assert.equal(show(await dure.ask(['SCARD', 'set'])), '2');
    await dure.ask(['SELECT', '0']);
  });

  it('redis-cli --cluster import copies all keys', async () => {
    await redis.ask(['FLUSHALL']);
    for (let i = 0; i < 40; i++) await redis.ask(['HSET', `h${i}`, 'field', String(i)]);
    const [from, to] = [`127.0.0.1:${server.port}`, `127.0.0.1:${cluster.respPort(2)}`];
    const words = ['redis-cli', '--cluster', 'import', to, '--cluster-from', from, '--cluster-copy'];
    const { code, stdout } = await run(words, { timeoutMs: 120_000 });
    assert.equal(code, 0, stdout.slice(-1000));
    for (let i = 0; i < 40; i++) assert.equal(show(await dure.ask(['HGET', `h${i}`, 'field'])), `"${i}"`);
  });
});
