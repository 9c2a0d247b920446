/**
 * The values whose dumps by several versions of Redis are in `test/fixtures/dumps.txt`. To add a version:
 * `DURE_TEST_REDIS_SERVER=PROGRAM node test/support/dumped-values.ts >> test/fixtures/dumps.txt`.
 */

import { ErrorReply, type RespValue } from '../../src/resp/value.ts';
import { RedisClient } from './redis-client.ts';
import { RedisServer } from './redis-server.ts';

const many = (count: number, make: (at: number) => readonly string[]): string[] =>
  Array.from({ length: count }, (_, at) => make(at)).flat();

/** Integers of every width that the compact encodings distinguish. */
const numbers = [0, 12, 127, 128, -1, 4095, -4096, 32_767, 65_536, -8_388_608, 2 ** 31, -(2 ** 40)].map(
  String,
);
const texts = ['', 'x'.repeat(63), 'y'.repeat(64), 'z'.repeat(5000), 'ünï\0'];
const year2200 = '7258118400000';

/** The commands that create each key. */
export const DUMPED_VALUES: Readonly<Record<string, readonly (readonly string[])[]>> = {
  text: [['SET', 'text', 'ünï\0']],
  number: [['SET', 'number', '-12345']],
  long: [['SET', 'long', 'abcd'.repeat(2000)]],
  list: [['RPUSH', 'list', ...numbers, ...texts]],
  'long-list': [['RPUSH', 'long-list', ...many(400, (at) => [`element ${at}`]), 'w'.repeat(9000)]],
  integers: [['SADD', 'integers', ...numbers]],
  set: [['SADD', 'set', 'a', 'b', '7']],
  'long-set': [['SADD', 'long-set', ...many(140, (at) => [`${at}m`])]],
  hash: [['HSET', 'hash', ...many(12, (at) => [`f${at}`, numbers[at]!])]],
  'long-hash': [['HSET', 'long-hash', ...many(520, (at) => [`${at}f`, ''])]],
  scores: [['ZADD', 'scores', '1.5', 'a', '-3', 'b', '-inf', 'c', '7', '12']],
  'many-scores': [['ZADD', 'many-scores', ...many(130, (at) => [`${at / 4}`, `${at}m`]), 'inf', 'last']],
  stream: [
    ['XADD', 'stream', '5-1', 'a', '1', 'b', '2'],
    ['XADD', 'stream', '5-2', 'a', '3', 'b', 'four'],
    ['XADD', 'stream', '1700000000000-0', 'c', '4'],
    ['XADD', 'stream', '1700000000001-0', 'a', '5', 'b', '6'],
    ['XDEL', 'stream', '5-2'],
    ['XGROUP', 'CREATE', 'stream', 'group', '0'],
    ['XREADGROUP', 'GROUP', 'group', 'ann', 'COUNT', '2', 'STREAMS', 'stream', '>'],
  ],
  'given-back': [
    ['XADD', 'given-back', '5-1', 'a', '1'],
    ['XGROUP', 'CREATE', 'given-back', 'group', '0'],
    ['XREADGROUP', 'GROUP', 'group', 'ann', 'STREAMS', 'given-back', '>'],
    ['XNACK', 'given-back', 'group', 'FAIL', 'IDS', '1', '5-1'],
  ],
  'expiring-fields': [
    ['HSET', 'expiring-fields', 'a', '1', 'b', '2'],
    ['HPEXPIREAT', 'expiring-fields', year2200, 'FIELDS', '1', 'a'],
  ],
  'many-expiring-fields': [
    ['HSET', 'many-expiring-fields', ...many(520, (at) => [`${at}f`, ''])],
    ['HPEXPIREAT', 'many-expiring-fields', year2200, 'FIELDS', '2', '1f', '2f'],
  ],
};

async function print(): Promise<void> {
  const server = await RedisServer.start();
  const redis = new RedisClient(server.port);
  const info = String(Buffer.from((await redis.ask(['INFO', 'server'])) as Uint8Array));
  const [, version] = /valkey_version:(\S+)/.exec(info) ?? /redis_version:(\S+)/.exec(info)!;
  for (const [key, commands] of Object.entries(DUMPED_VALUES)) {
    let reply: RespValue = null;
    for (const command of commands) reply = await redis.ask(command);
    // An older version lacks the command.
    if (reply instanceof ErrorReply) continue;
    const dump = Buffer.from((await redis.ask(['DUMP', key])) as Uint8Array);
    process.stdout.write(`${version} ${key} ${dump.toString('base64')}\n`);
  }
  redis.end();
  await server.end();
}

if (import.meta.main) await print();
