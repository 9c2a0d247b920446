/** A replicator of a real Redis ends equal to it, through lag, broken links, lost replies and a killed node. */

import assert from 'node:assert/strict';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import { Prng } from '../../src/base/prng.ts';
import type { RespConnection } from '../../src/transfer/resp-connection.ts';
import { TestCluster } from '../support/cluster.ts';
import { contentsOf, randomOperation, WORKLOAD_DATABASES } from '../support/follow-workload.ts';
import type { RedisServer } from '../support/redis-server.ts';
import { seed } from '../support/seed.ts';
import { TestReplicator } from '../support/test-replicator.ts';
import { skipWithout } from '../support/tools.ts';
import { ask, askAll, connectTo, startRedis } from '../support/transfer.ts';
import { delay, until } from '../support/wait.ts';

const filler = ['PUBLISH', 'news', 'x'.repeat(500_000)];

describe('following Redis', { skip: skipWithout('redis-server') }, () => {
  let cluster: TestCluster;
  let server: RedisServer;
  let redis: RespConnection;
  let dure: RespConnection;
  let followed: TestReplicator;

  const run = (...lines: string[]) =>
    askAll(
      redis,
      lines.map((line) => line.split(' ')),
    );
  const statistic = async (name: string): Promise<number> =>
    Number(new RegExp(`${name}:(\\d+)`).exec((await ask(redis, 'INFO')) as string)![1]);

  async function follow(afterLoad?: () => Promise<void>): Promise<void> {
    followed = await TestReplicator.start(cluster, server.port, afterLoad);
    await followed.until(() => followed.replicator.state.phase === 'following', 'the first load');
  }

  async function assertEqualAtCutOver(): Promise<void> {
    await followed.replicator.finish();
    for (const database of WORKLOAD_DATABASES) {
      const [found, expected] = [await contentsOf(dure, database), await contentsOf(redis, database)];
      for (const key of new Set([...expected.keys(), ...found.keys()])) {
        assert.deepEqual(
          { database, key, value: found.get(key) },
          { database, key, value: expected.get(key) },
        );
      }
    }
  }

  /** Returns a function that writes a new generation of keys. */
  function workload(): (operations?: number) => Promise<void> {
    const random = new Prng(seed);
    let generation = 0;
    return async (operations = 200) => {
      generation++;
      for (let done = 0; done < operations; done += 20) {
        await redis.pipeline(Array.from({ length: 20 }, () => randomOperation(random, generation)).flat());
        await delay(10);
      }
    };
  }

  before(async () => {
    cluster = await TestCluster.start({ hasLongTimeouts: true });
    dure = await connectTo(cluster.respPort(0));
  });

  beforeEach(async () => {
    server = await startRedis(['--databases', '17']);
    redis = await connectTo(server.port);
    await ask(dure, 'FLUSHALL');
  });

  afterEach(async () => {
    await followed.close();
    redis.close();
    await server.end();
  });

  after(async () => {
    dure.close();
    await cluster.close();
  });

  it('replays ordinary commands without copying, and is not counted by WAIT', async () => {
    await run('CONFIG SET repl-diskless-sync no');
    await askAll(dure, [
      ['SELECT', 0],
      ['DURE.POLICY', 'SET', 'cached:', 'PA/EL', 'SIBLINGS', 'TTL=1h'],
    ]);
    await follow();
    await run('SET cached:page 1', 'INCR cached:page', 'SADD cached:set a');
    await workload()(1000);
    assert.equal(await ask(redis, 'WAIT', 1, 1500), 0);
    await followed.until(() => followed.replicator.state.lagBytes === 0, 'no lag');
    await assertEqualAtCutOver();
    const replayed = /cached|counter|float|text|bits|list|moved|union|hash|set|geo|account|audit|stream/;
    const copied = [...followed.copied].filter((id) => replayed.test(id));
    assert.deepEqual([copied, followed.warnings], [[], []]);
  });

  it('keeps keys that expire in Dure before the command that extends them, and shows the lag', async () => {
    const expireAt = Date.now() + 1500;
    await run(`SET loaded 5 PXAT ${expireAt}`, 'RPUSH list a', `PEXPIREAT list ${expireAt}`);
    let lag = { lagBytes: 0, lagMs: 0 };
    await follow(async () => {
      await run('INCR loaded', 'PERSIST loaded', 'RPUSH list b', 'PEXPIRE list 9000000');
      await run('MULTI', 'SET {a}short 5 PX 50', 'RENAME {a}short {a}kept', 'PERSIST {a}kept', 'EXEC');
      await run('DEBUG SET-ACTIVE-EXPIRE 0', 'MULTI', 'SET gone 5 PX 50', 'INCR gone', 'EXEC');
      await until(() => Date.now() > expireAt && followed.replicator.state.lagMs >= 500, 'a lag');
      lag = followed.replicator.state;
    });
    await assertEqualAtCutOver();
    assert.ok(lag.lagBytes > 300);
  });

  it('follows flushes, SWAPDB and functions', async () => {
    // The filler spreads the stream over several reads, so that b is copied ahead of the flush that deletes it.
    await follow(async () => {
      if (followed.loads === 0) await run('SET a 1', 'PFADD b x', filler.join(' '), 'FLUSHALL', 'INCR b');
    });
    await run('SELECT 1', 'SET c 1', 'SELECT 7', 'SET d 1', 'FLUSHDB', 'SET e 1');
    for (const name of ['kept', 'deleted']) {
      const library = `#!lua name=${name}\nredis.register_function('${name}', function() return 7 end)`;
      await ask(redis, 'FUNCTION', 'LOAD', library);
    }
    await run('FUNCTION DELETE deleted', 'SET last 1');
    await followed.until(async () => (await contentsOf(dure, 7)).has('last'), 'the last write');
    assert.deepEqual([...(await contentsOf(dure, 7)).keys()], ['e', 'last']);
    assert.deepEqual([...(await contentsOf(dure, 0))], [['b', ['string', -1, '1']]]);
    assert.equal(await ask(dure, 'FCALL', 'kept', 0), 7);
    await assert.rejects(ask(dure, 'FCALL', 'deleted', 0), /not found/);
    await run('SWAPDB 1 7', 'INCR c');
    await assertEqualAtCutOver();
  });

  it('reports the keys that Dure cannot hold, and creates no part of them', async () => {
    await follow();
    await run('RPUSH log first', `ZADD large 1 ${'x'.repeat(70_000)}`, 'SELECT 16', 'SET beyond 1');
    await followed.until(() => followed.leftOut.size === 2, 'two reports');
    await run('SELECT 0', 'ZADD large 2 small');
    await followed.replicator.finish();
    assert.deepEqual([...followed.leftOut].sort(), ['0:large', '16:beyond']);
    assert.deepEqual([...(await contentsOf(dure, 0)).keys()], ['log']);
  });

  it('follows a replica through its promotion', async (t) => {
    const master = await startRedis(['--databases', '17']);
    const writer = await connectTo(master.port);
    t.after(() => master.end());
    await run(`REPLICAOF 127.0.0.1 ${master.port}`);
    await until(
      async () => /master_link_status:up/.test((await ask(redis, 'INFO')) as string),
      'the replica has connected to its master',
    );
    await askAll(writer, [
      ['SELECT', 7],
      ['INCR', 'n'],
      ['WAIT', 1, 0],
    ]);
    await follow();
    // The stream continues in database 7, without SELECT.
    await askAll(writer, [
      ['INCR', 'n'],
      ['WAIT', 1, 0],
    ]);
    writer.close();
    await run('REPLICAOF NO ONE', 'SELECT 7', 'INCR n');
    await assertEqualAtCutOver();
    assert.deepEqual([await statistic('sync_full'), await statistic('sync_partial_ok')], [1, 1]);
  });

  it('applies nothing twice through broken links, lost replies and a killed node', async () => {
    const write = workload();
    const cut = ['CLIENT', 'KILL', 'TYPE', 'replica'];
    await run('CONFIG SET repl-backlog-size 1mb');
    await write();
    await Promise.all([follow(), write()]);

    await askAll(redis, [['MULTI'], cut, ['FLUSHDB'], ...Array(9).fill(filler), ['EXEC']]);
    await write();
    await followed.until(
      () => followed.loads === 2,
      'a second load, after a disconnection that outlasted the backlog',
    );
    await run('CONFIG SET repl-backlog-size 64mb');

    const resumed = await statistic('sync_partial_ok');
    await Promise.all([write(), ask(redis, ...cut)]);
    await followed.until(async () => (await statistic('sync_partial_ok')) > resumed, 'a resumed link');

    followed.repliesToLose = 3;
    await write();
    await followed.until(() => followed.repliesToLose === 0, 'lost replies');

    const { commands } = followed.replicator.state;
    const isBusy = followed.until(() => followed.replicator.state.commands > commands + 100, 'progress');
    await Promise.all([write(600), isBusy.then(() => cluster.kill(1))]);
    await write();
    await assertEqualAtCutOver();
    assert.equal(followed.loads, 2);
  });
});
