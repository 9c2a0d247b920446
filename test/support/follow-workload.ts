/** Random writes of all types for a live import, and a way to read a database that does not depend on the importer. */

import type { Prng } from '../../src/base/prng.ts';
import type { Argument, RespConnection } from '../../src/transfer/resp-connection.ts';
import { ask, askAll, type PlainReply } from './transfer.ts';

export const WORKLOAD_DATABASES: readonly number[] = [0, 1, 7];

const transfer = `redis.call('DECRBY', KEYS[1], ARGV[1]) redis.call('INCRBY', KEYS[2], ARGV[1])
  return redis.call('RPUSH', KEYS[3], redis.call('TIME')[2])`;

/**
 * Returns one operation in a random database. Some fail, as on a missing key.
 * @param generation is part of the key names. Later generations leave the keys alone, so no copy can hide an error.
 */
export function randomOperation(random: Prng, generation: number): Argument[][] {
  const tag = random.pick(['', '', '{t}']);
  const key = (family: string): Uint8Array =>
    Buffer.from(`${tag}${family}:\xfe\x00${generation}:${random.below(4)}`, 'latin1');
  const word = (): string => `w${random.below(12)}`;
  const count = random.between(1, 9);
  const [stream, lease] = [key('stream'), key('lease')];
  const operations: (() => Argument[][])[] = [
    () => [['INCRBY', key('counter'), count]],
    () => [['INCRBYFLOAT', key('float'), '0.25']],
    () => [['APPEND', key('text'), word()]],
    () => [['SETBIT', key('bits'), random.below(99), random.below(2)]],
    () => [['BITOP', 'XOR', key('bits'), key('bits'), key('text')]],
    () => [['MSET', key('string'), word(), key('string'), word()]],
    () => [['SET', key('string'), word(), 'EX', 9000]],
    () => [[random.pick(['DEL', 'UNLINK']), key('string'), key('string')]],
    () => [[random.pick(['RENAME', 'COPY']), key('string'), key('string')]],
    () => [['MOVE', key('string'), random.pick(WORKLOAD_DATABASES)]],
    () => [[random.pick(['LPUSH', 'RPUSH']), key('list'), word(), word()]],
    () => [[random.pick(['LPOP', 'RPOP']), key('list')]],
    () => [['LMOVE', key('list'), key('moved'), 'LEFT', 'RIGHT']],
    () => [['SORT', key('list'), 'ALPHA', 'STORE', key('sorted')]],
    () => [['HINCRBY', key('hash'), word(), count]],
    () => [['HDEL', key('hash'), word()]],
    () => [['SADD', key('set'), word(), word()]],
    () => [['SPOP', key('set')]],
    () => [['SUNIONSTORE', key('union'), key('union'), key('set')]],
    () => [['ZINCRBY', key('zset'), count / 10, word()]],
    () => [['ZPOPMIN', key('zset')]],
    () => [['ZUNIONSTORE', key('scores'), 2, key('zset'), key('scores')]],
    () => [['GEOADD', key('geo'), count, count, word()]],
    () => [['PFADD', key('visitors'), word()]],
    () => [['PUBLISH', 'news', word()]],
    () => [['MULTI'], ['DECRBY', key('account'), count], ['INCRBY', key('account'), count], ['EXEC']],
    () => [['EVAL', transfer, 3, key('account'), key('account'), key('audit'), count]],
    () => [
      ['INCR', lease],
      ['PEXPIRE', lease, 10 * count],
    ],
    () => [['INCR', lease], random.chance(0.5) ? ['PERSIST', lease] : ['PEXPIRE', lease, 9_000_000]],
    () => [
      ['XGROUP', 'CREATE', stream, 'group', '$', 'MKSTREAM'],
      ['XADD', stream, 'MAXLEN', 6, '*', word(), word()],
    ],
    () => [['XREADGROUP', 'GROUP', 'group', word(), 'COUNT', 2, 'STREAMS', stream, '>']],
    () => [['XAUTOCLAIM', stream, 'group', word(), 0, 0, 'COUNT', 1]],
    () => [['XGROUP', 'DELCONSUMER', stream, 'group', word()]],
  ];
  return [['SELECT', random.pick(WORKLOAD_DATABASES)], ...random.pick(operations)()];
}

/** Returns the type, expiry and value of each key of a database. */
export async function contentsOf(
  connection: RespConnection,
  database: number,
): Promise<Map<string, PlainReply>> {
  await ask(connection, 'SELECT', database);
  const names = ((await ask(connection, 'KEYS', '*')) as string[]).sort();
  const keys = names.map((name) => Buffer.from(name, 'latin1'));
  const askEach = (command: string) =>
    askAll(
      connection,
      keys.map((key) => [command, key]),
    );
  const [types, expiries] = [await askEach('TYPE'), await askEach('PEXPIRETIME')];
  const values = await Promise.all(keys.map((key, at) => readValue(connection, key, types[at] as string)));
  const entries = names.map(
    (name, at) => [name, [types[at]!, expiries[at]!, values[at]!]] as [string, PlainReply],
  );
  return new Map(entries.filter((_, at) => types[at] !== 'none'));
}

async function readValue(connection: RespConnection, key: Uint8Array, type: string): Promise<PlainReply> {
  const list = async (...args: Argument[]) => (await ask(connection, ...args)) as PlainReply[];
  if (type === 'list') return await list('LRANGE', key, 0, -1);
  if (type === 'set') return (await list('SMEMBERS', key)).sort();
  if (type === 'zset') return await list('ZRANGE', key, 0, -1, 'WITHSCORES');
  if (type === 'hash') {
    const flat = await list('HGETALL', key);
    return flat.flatMap((field, at) => (at % 2 === 0 ? [`${field}=${flat[at + 1]}`] : [])).sort();
  }
  if (type !== 'stream') return await ask(connection, 'GET', key);
  const value: PlainReply[] = [await list('XRANGE', key, '-', '+')];
  for (const group of (await list('XINFO', 'GROUPS', key)) as string[][]) {
    const pending = (await list('XPENDING', key, group[1]!, '-', '+', 9999)) as string[][];
    // The name and the last delivered id. Redis replicates neither idle times nor consumers that have received nothing.
    value.push(group[1]!, group[7]!, ...pending.map((entry) => entry.toSpliced(2, 1)));
  }
  return value;
}
