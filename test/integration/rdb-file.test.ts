/**
 * The RDB file parser on large collections that a real server saves, with its default encodings and with raised
 * limits for the compact ones. `DURE_TEST_REDIS_SERVER` selects another version.
 */

import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it, type TestContext } from 'node:test';
import { utf8Text } from '../../src/base/bytes.ts';
import { RdbParser } from '../../src/rdb/file-parser.ts';
import { ErrorReply } from '../../src/resp/value.ts';
import { assertMatchesDumps, parseRdb } from '../support/rdb-pieces.ts';
import { RedisClient } from '../support/redis-client.ts';
import { RedisServer } from '../support/redis-server.ts';
import { directoryOf, savedFile } from '../support/saved-file.ts';
import { skipWithout } from '../support/tools.ts';
import { until } from '../support/wait.ts';

const count = 7000;
/** Compact encodings are searched linearly, which bounds the practical size. */
const fill = `
  for i = 1, ${count} do
    redis.call('RPUSH', 'list', i % 100)
    redis.call('SADD', 'integers', i * 7)
    redis.call('SADD', 'set', 'm' .. i)
    redis.call('HSET', 'hash', 'f' .. i, i)
    redis.call('HSET', 'expiring', 'f' .. i, i)
    redis.call('ZADD', 'scores', i / 8, 'm' .. i)
    redis.call('XADD', 'stream', i .. '-1', i % 50 == 0 and 'other' or 'field', i)
  end
  for i = 1, 100 do
    redis.call('HSET', 'wide', i, string.rep('x', 20000) .. i)
    redis.call('XADD', 'wide-stream', '*', 'field', string.rep('y', 20000) .. i)
  end
  redis.call('ZADD', 'scores', 'inf', 'last')
  redis.call('XDEL', 'stream', '5-1', '${count}-1')
  redis.call('XGROUP', 'CREATE', 'stream', 'group', 0)
  redis.pcall('HPEXPIREAT', 'expiring', '7258118400000', 'FIELDS', 2, 'f1', 'f${count}')`;

const raisedLimits: readonly (readonly [string, string])[] = [
  ['list-max-ziplist-size', '30000'],
  ['set-max-intset-entries', '100000'],
  ['set-max-listpack-entries', '100000'],
  ['hash-max-ziplist-entries', '100000'],
  ['hash-max-ziplist-value', '100000'],
  ['zset-max-ziplist-entries', '100000'],
  ['stream-node-max-entries', '0'],
  ['stream-node-max-bytes', '0'],
];

async function start(context: TestContext, flags: readonly string[] = []): Promise<RedisClient> {
  const server = await RedisServer.start(flags);
  const redis = new RedisClient(server.port);
  context.after(() => {
    redis.end();
    return server.end();
  });
  return redis;
}

describe('RDB files of a real server', { skip: skipWithout('redis-server') }, () => {
  for (const [name, settings] of [
    ['default settings', []],
    ['raised limits', raisedLimits],
    [
      'no compression, and idle times',
      [
        ['rdbcompression', 'no'],
        ['maxmemory-policy', 'allkeys-lru'],
      ],
    ],
  ] as const) {
    it(`large collections are split into small pieces, with ${name}`, async (context) => {
      const redis = await start(context);
      for (const setting of settings) await redis.ask(['CONFIG', 'SET', ...setting]);
      assert.ok(!((await redis.ask(['EVAL', fill, '0'])) instanceof ErrorReply));
      await redis.ask(['XREADGROUP', 'GROUP', 'group', 'ann', 'COUNT', '3000', 'STREAMS', 'stream', '>']);
      const counts = assertMatchesDumps(parseRdb(await savedFile(redis)));
      assert.equal(counts.size, 9);
      for (const [key, pieces] of counts) {
        // 14 values of 20 kB exceed 256 KiB. A node of a list has up to 8 KiB.
        const most = key.startsWith('wide') ? 14 : key === 'list' ? 4096 : 2100;
        assert.ok(Math.max(...pieces) <= most && pieces.length <= 8, `${key}: ${pieces}`);
      }
    });
  }

  it('the preamble of an append-only file ends where its commands begin', async (context) => {
    const redis = await start(context);
    await redis.ask(['SET', 'early', '1']);
    await redis.ask(['CONFIG', 'SET', 'appendonly', 'yes']);
    const persistence = async (): Promise<string> =>
      utf8Text((await redis.ask(['INFO', 'persistence'])) as Uint8Array);
    await until(
      async () => /aof_last_rewrite_time_sec:\d.*aof_base_size:[1-9]/s.test(await persistence()),
      'the rewrite has ended',
    );
    await redis.ask(['SET', 'late', '1']);
    await redis.ask(['PING']);
    // From Redis 7 on, the commands are in a file of their own.
    const directory = await directoryOf(redis);
    const names = readdirSync(directory, { recursive: true, encoding: 'utf8' }).filter((name) =>
      /\.(aof|rdb)$/.test(name),
    );
    const parser = new RdbParser();
    const items = parser.push(Buffer.concat(names.sort().map((name) => readFileSync(join(directory, name)))));
    parser.end();
    assert.deepEqual(
      items.flatMap((item) => (item.type === 'key' ? [item.key] : [])),
      ['early'],
    );
    assert.match(utf8Text(parser.rest), /^\*2\r\n\$6\r\nSELECT\r\n.*\r\nlate\r\n/s);
  });
});
