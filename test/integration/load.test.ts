/** The loader and RESTORE on real processes: large collections from Redis, and `kill -9` in the middle of a load. */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { KeyPiece } from '../../src/rdb/items.ts';
import { piecesOfDump } from '../../src/rdb/split-value.ts';
import { ErrorReply } from '../../src/resp/value.ts';
import { slotOf } from '../../src/ring/slots.ts';
import type { Cluster } from '../../src/transfer/cluster.ts';
import type { SkippedKey } from '../../src/transfer/load-limits.ts';
import { Loader } from '../../src/transfer/loader.ts';
import type { Argument, RespConnection } from '../../src/transfer/resp-connection.ts';
import { TestCluster } from '../support/cluster.ts';
import { numbered, piecesOf, rdbValue } from '../support/pumped-loader.ts';
import type { RedisServer } from '../support/redis-server.ts';
import { skipWithout } from '../support/tools.ts';
import { ask, connectTo, openTestCluster, type PlainReply, startRedis } from '../support/transfer.ts';
import { until } from '../support/wait.ts';

/** Fills one key of each type with ARGV[1] elements. Each entry of the stream is pending. */
const fillScript = `
for i = 1, tonumber(ARGV[1]) do
  redis.call('HSET', 'hash', 'f' .. i, i)
  redis.call('SADD', 'set', i)
  redis.call('ZADD', 'zset', i % 100, 'm' .. i)
  redis.call('RPUSH', 'list', i % 7)
  redis.call('XADD', 'stream', i .. '-1', 'f', i)
end
redis.call('XGROUP', 'CREATE', 'stream', 'g', 0)
redis.call('XREADGROUP', 'GROUP', 'g', 'b', 'COUNT', 5000, 'STREAMS', 'stream', '>')
redis.call('XREADGROUP', 'GROUP', 'g', 'a', 'STREAMS', 'stream', '>')
redis.call('XDEL', 'stream', '9-1')`;
const keys = ['hash', 'set', 'zset', 'list', 'stream'];

describe('loading keys', { skip: skipWithout('redis-server') }, () => {
  let nodes: TestCluster;
  let cluster: Cluster;
  let redis: RedisServer;
  let source: RespConnection;

  before(async () => {
    [nodes, redis] = await Promise.all([TestCluster.start({ hasLongTimeouts: true }), startRedis()]);
    [cluster, source] = await Promise.all([openTestCluster(nodes), connectTo(redis.port)]);
    await ask(source, 'EVAL', fillScript, 0, 20_000);
  });

  after(async () => {
    cluster?.close();
    source?.close();
    await Promise.all([nodes?.close(), redis?.end()]);
  });

  /** Asserts that a key of Dure, moved back to Redis, equals the original there. */
  async function assertSame(key: string, original: string): Promise<void> {
    await ask(source, 'RESTORE', 'back', 0, (await cluster.call(['DUMP', key])) as Uint8Array, 'REPLACE');
    const [back, expected] = (await ask(source, 'DEBUG', 'DIGEST-VALUE', 'back', original)) as string[];
    assert.equal(back, expected, key);
    if (original !== 'stream') return;
    const groupsOf = async (name: string): Promise<PlainReply[]> => [
      await ask(source, 'XINFO', 'GROUPS', name),
      await ask(source, 'XPENDING', name, 'g'),
    ];
    assert.deepEqual(await groupsOf('back'), await groupsOf(original));
  }

  it('loads large collections of every type from their pieces', async () => {
    const loader = new Loader(cluster, { replace: false, onSkipped: (key) => assert.fail(key.detail) });
    for (const key of keys) {
      const dump = (await source.call(['DUMP', key])) as Uint8Array;
      await loader.add([...piecesOfDump(0, `loaded ${key}`, 0, dump)] as KeyPiece[]);
    }
    await loader.flush();
    for (const key of keys) await assertSame(`loaded ${key}`, key);
  });

  it('accepts large collections from MIGRATE, which pipelines RESTORE', async () => {
    const target: Argument[] = ['127.0.0.1', nodes.respPort(0), '', 0, 120_000];
    assert.equal(await ask(source, 'MIGRATE', ...target, 'COPY', 'KEYS', ...keys), 'OK');
    for (const key of keys) await assertSame(key, key);
  });

  it('loads every key correctly although the primary of a list is killed, by default and under PA/EC', async () => {
    assert.ok(!((await cluster.call(['DURE.POLICY', 'SET', 'available', 'PA/EC'])) instanceof ErrorReply));
    const lists = ['default{list}', 'available{list}'];
    const elements = numbered(60_000);
    const strings = numbered(3000, 'text');
    const skipped: SkippedKey[] = [];
    const loader = new Loader(cluster, { replace: false, onSkipped: (key) => skipped.push(key) });
    const [first, second] = lists.map((key) => piecesOf(key, rdbValue(elements))) as [KeyPiece[], KeyPiece[]];
    const pieces = first.flatMap((piece, at) => [
      piece,
      second[at]!,
      ...strings.slice(100 * at, 100 * at + 100).flatMap((key) => piecesOf(key, rdbValue(key))),
    ]);
    // The end is withheld, so that the load cannot finish before the kill.
    const withheld = pieces.splice(-1000);
    await loader.add(pieces);
    await until(async () => Number(await cluster.call(['LLEN', lists[1]!])) > 5000, 'the list has begun');
    await nodes.kill(cluster.nodes.indexOf(cluster.nodeOfSlot(slotOf('list'))));
    await loader.add(withheld);
    await loader.flush();
    assert.deepEqual([loader.keys, skipped], [strings.length + lists.length, []]);
    const textsOf = async (args: Argument[]): Promise<string[]> =>
      ((await cluster.call(args)) as Uint8Array[]).map((bytes) => Buffer.from(bytes).toString());
    for (const key of lists) {
      assert.deepEqual(await textsOf(['LRANGE', key, 0, -1]), elements);
      assert.equal(Number(await cluster.call(['PTTL', key])), -1);
    }
    assert.deepEqual(await textsOf(['MGET', ...strings]), strings);
  });
});
