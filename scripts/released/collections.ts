/**
 * What a release stores beside strings: collections of every type and size, streams with consumer groups,
 * databases, users and functions.
 */

import type { Probe } from '../../test/released/manifest.ts';
import { until } from '../../test/support/wait.ts';
import { FAR_AWAY, type Writer } from './writer.ts';

export type Command = Omit<Probe, 'reply'>;
/** Chooses the node for the i-th write. */
type At = (i: number) => string;

export const command = (line: string, sortBy?: number): Command => ({
  words: line.split(' '),
  ...(sortBy && { sortBy }),
});
const range = (count: number): number[] => Array.from({ length: count }, (_, i) => i);
const element = (i: number): string => `element-${i}-${'두레'.repeat(i % 9)}`;

/** A small collection is one row; a large one is a head and some ten parts. */
const sizes = { small: 5, large: 600 };

/** For each type: the command that adds elements, the words of one element, and the commands that read everything. */
const types: Readonly<
  Record<string, { add: string; words(i: number): string[]; read(key: string): Command[] }>
> = {
  hash: {
    add: 'HSET',
    words: (i) => [`f${i}`, element(i)],
    read: (key) => [
      command(`HLEN ${key}`),
      command(`HGETALL ${key}`, 2),
      command(`HPEXPIRETIME ${key} FIELDS 4 f1 f2 f3 f4`),
    ],
  },
  set: {
    add: 'SADD',
    words: (i) => [element(i)],
    read: (key) => [command(`SCARD ${key}`), command(`SMEMBERS ${key}`, 1)],
  },
  zset: {
    add: 'ZADD',
    words: (i) => [i === 3 ? '-inf' : String(((i * 37) % 101) / 4), element(i)],
    read: (key) => [command(`ZCARD ${key}`), command(`ZRANGE ${key} 0 -1 WITHSCORES`)],
  },
  list: {
    add: 'RPUSH',
    words: (i) => [element(i)],
    read: (key) => [command(`LLEN ${key}`), command(`LRANGE ${key} 0 -1`)],
  },
  stream: {
    add: 'XADD',
    words: (i) => [`${i + 1}-1`, 'item', element(i), 'n', String(i)],
    read: (key) => [
      command(`XLEN ${key}`),
      command(`XRANGE ${key} - +`),
      command(`XINFO GROUPS ${key}`),
      command(`XPENDING ${key} mail`),
    ],
  },
};

/** `hash:small`, `hash:large`, … */
const keys = Object.keys(types).flatMap((type) => Object.keys(sizes).map((size) => `${type}:${size}`));

function readsOf(key: string): Command[] {
  return [command(`TYPE ${key}`), command(`PEXPIRETIME ${key}`), ...types[key.split(':')[0]!]!.read(key)];
}

/** Fills a key whose name begins with its type. */
async function fill(nodes: Writer, at: At, key: string, size: number): Promise<void> {
  const { add, words } = types[key.split(':')[0]!]!;
  const step = add === 'XADD' ? 1 : 50;
  for (let from = 0; from < size; from += step)
    await nodes.ask(
      at(from),
      add,
      key,
      ...range(Math.min(step, size - from)).flatMap((i) => words(from + i)),
    );
}

/** Sends commands whose words have no blanks, each to another node. */
async function run(nodes: Writer, at: At, lines: readonly string[]): Promise<void> {
  for (const [i, line] of lines.entries()) await nodes.ask(at(i), ...line.split(' '));
}

async function writeTypes(nodes: Writer, at: At): Promise<Command[]> {
  await nodes.policy(at(0), 'zset:', 'PC/EC');
  for (const key of keys) await fill(nodes, at, key, key.endsWith('large') ? sizes.large : sizes.small);
  for (const size of Object.keys(sizes)) {
    await run(nodes, at, [
      `HDEL hash:${size} f0`,
      `HPEXPIREAT hash:${size} ${FAR_AWAY} FIELDS 1 f1`,
      `HPEXPIRE hash:${size} 300 FIELDS 1 f2`,
      `SREM set:${size} ${element(1)}`,
      `PEXPIREAT set:${size} ${FAR_AWAY}`,
      `ZINCRBY zset:${size} 0.1 ${element(2)}`,
      `LINSERT list:${size} BEFORE ${element(2)} inserted`,
      `LPUSH list:${size} first`,
      `XGROUP CREATE stream:${size} mail 0`,
      `XGROUP CREATE stream:${size} audit $`,
      `XREADGROUP GROUP mail ann COUNT 2 STREAMS stream:${size} >`,
      `XREADGROUP GROUP mail bob COUNT 2 STREAMS stream:${size} >`,
      `XACK stream:${size} mail 1-1`,
      `XCLAIM stream:${size} mail cyd 0 3-1`,
      `XDEL stream:${size} 5-1`,
    ]);
  }
  // Their parts may still be on disk, and must stay invisible.
  const gone = ['list:deleted', 'set:expired'];
  for (const key of gone) await fill(nodes, at, key, sizes.large);
  await run(nodes, at, [
    'DEL list:deleted',
    'PEXPIRE set:expired 300',
    'XGROUP CREATE stream:empty mail $ MKSTREAM',
    'GEOADD places 126.978 37.5665 Seoul 13.405 52.52 Berlin',
    'PFADD visitors ann bob cyd',
    'SETBIT bits 1000 1',
  ]);
  await until(
    async () => (await nodes.ask(at(0), 'EXISTS', 'set:expired')) === '(integer) 0',
    'it has expired',
  );
  nodes.collections.push(...keys, 'stream:empty', 'places', 'visitors', 'bits');
  return [
    ...[...keys, 'stream:empty'].flatMap(readsOf),
    ...gone.flatMap(readsOf),
    ...['GEOHASH places Seoul Berlin', 'PFCOUNT visitors', 'BITPOS bits 1'].map((line) => command(line)),
  ];
}

/** Every database has the same key with a value of its own; 7 was flushed once, and 15 has a large collection. */
async function writeDatabases(nodes: Writer, name: string): Promise<Command[]> {
  const at = (): string => name;
  const reads: Command[] = [];
  for (let db = 1; db <= 15; db++) {
    await run(nodes, at, [
      `SELECT ${db}`,
      ...(db === 7 ? ['SET flushed x', 'FLUSHDB'] : []),
      `SET text database-${db}`,
    ]);
    await fill(nodes, at, 'list:own', db === 15 ? sizes.large : db);
    reads.push(
      command(`SELECT ${db}`),
      command('KEYS *', 1),
      command('GET text'),
      command('LRANGE list:own 0 -1'),
    );
  }
  await nodes.ask(name, 'SELECT', '0');
  return [...reads, command('SELECT 0')];
}

const library = `#!lua name=shop
redis.register_function('restock', function(keys, args) return redis.call('HINCRBY', keys[1], 'stock', args[1]) end)
redis.register_function{function_name='size', flags={'no-writes'}, callback=function(keys) return redis.call('HLEN', keys[1]) end}`;

/** The reads end logged in as a restricted user. */
async function writeUsersAndFunctions(nodes: Writer, at: At): Promise<Command[]> {
  await nodes.ask(at(0), 'FUNCTION', 'LOAD', library);
  await nodes.ask(
    at(1),
    'FUNCTION',
    'LOAD',
    "#!lua name=old\nredis.register_function('old', function() return 1 end)",
  );
  await run(nodes, at, [
    'FUNCTION DELETE old',
    'ACL SETUSER reader on >first >second ~hash:* %R~text &news +@read -hgetall',
    'ACL SETUSER locked off >secret ~* +@all',
    'ACL SETUSER deleted on >secret ~* +@all',
    'ACL DELUSER deleted',
  ]);
  await nodes.ask(at(2), 'ACL', 'SETUSER', 'reader', '(~list:* +llen)');
  return [
    command('ACL LIST', 1),
    ...[
      'FUNCTION LIST WITHCODE',
      'FCALL_RO size 1 hash:large',
      'AUTH locked secret',
      'AUTH deleted secret',
      'AUTH reader third',
      'AUTH reader second',
      'HGET hash:small f3',
      'LLEN list:small',
      'HGETALL hash:small',
      'GET json',
      'DEL text',
    ].map((line) => command(line)),
  ];
}

/** @returns the commands that read it all */
export async function writeCollections(nodes: Writer, at: At): Promise<Command[]> {
  const reads = [...(await writeTypes(nodes, at)), ...(await writeDatabases(nodes, at(1)))];
  // Fills the write-ahead log of every node, so that the above is flushed to SSTables.
  for (const i of range(12)) await nodes.set(at(i), `filler:${i}`, `${i} `.repeat(70_000));
  return [...reads, ...(await writeUsersAndFunctions(nodes, at))];
}

/** Changes that stay in the write-ahead log and, where a replica is down, in hints. */
export async function writeWhileAway(nodes: Writer, at: At): Promise<void> {
  for (const size of Object.keys(sizes)) {
    await run(nodes, at, [
      `HSET hash:${size} f4 changed late added`,
      `SADD set:${size} late`,
      `SREM set:${size} ${element(4)}`,
      `RPOP list:${size}`,
      `XADD stream:${size} 1000-1 item late`,
    ]);
  }
}

/** Changes every stored collection, and reads it again. */
export const UPDATES: readonly Command[] = [
  ...Object.keys(sizes)
    .flatMap((size) => [
      `HDEL hash:${size} f3`,
      `HPERSIST hash:${size} FIELDS 1 f1`,
      `FCALL restock 1 hash:${size} 3`,
      `SADD set:${size} ${element(1)} ${element(2)}`,
      `ZPOPMIN zset:${size} 2`,
      `ZADD zset:${size} 7 ${element(4)}`,
      `LPOP list:${size} 2`,
      `RPUSH list:${size} last`,
      `XREADGROUP GROUP mail ann STREAMS stream:${size} 0`,
      `XREADGROUP GROUP audit ann STREAMS stream:${size} >`,
      `XACK stream:${size} mail 2-1 3-1`,
      `XADD stream:${size} 1000-* item last`,
    ])
    .map((line) => command(line)),
  ...keys.flatMap(readsOf),
];
