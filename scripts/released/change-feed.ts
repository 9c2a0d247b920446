/**
 * JSON documents, the change feed, its archive and the cluster state, which releases have from 0.6.0 on.
 *
 * Three nodes write with the feed on, and are killed. The release then reopens a copy of their directories, makes a backup, writes
 * more, and archives those changes.
 */

import assert from 'node:assert/strict';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { Terminal } from '../../test/nemesis/terminal.ts';
import { type FeedCluster, type Probe, replyTo } from '../../test/released/manifest.ts';
import { Nodes } from '../../test/released/nodes.ts';
import { fixtureOf, type Release, unpack } from '../../test/released/package.ts';
import { run } from '../../test/support/process.ts';
import { until } from '../../test/support/wait.ts';
import { pack } from './archive.ts';
import { type Command, command } from './collections.ts';
import { FAR_AWAY, Writer } from './writer.ts';

const names = ['n1', 'n2', 'n3'];
const settings = { clusterName: 'feed', partitions: 16 };
const retentionMs = 366 * 24 * 3_600_000;

const product = '{"name":"두레","id":1234567890123456789,"price":10.50,"tags":["a"],"a/b":{"":null}}';
const catalogue = JSON.stringify({
  items: Array.from({ length: 3000 }, (_, id) => ({ id, name: `item ${id}`, stock: id % 7 })),
});
const library = "#!lua name=shop\nredis.register_function('greet', function() return 'hello' end)";

const lines = (...each: string[]): Command[] => each.map((line) => command(line));

const stateChanges: readonly Command[] = [
  { words: ['FUNCTION', 'LOAD', library] },
  ...lines(
    'ACL SETUSER reader on >secret ~product:* +@read',
    'ACL SETUSER former on >secret +@all',
    'ACL DELUSER former',
    'CONFIG SET notify-keyspace-events Kh',
    'DURE.POLICY SET cart: PA/EC SIBLINGS',
  ),
];
const stateReads = lines(
  'FCALL greet 0',
  'CONFIG GET notify-keyspace-events',
  'DURE.POLICY GET cart:1',
  'AUTH former secret',
  'AUTH reader secret',
  'JSON.GET product:1 $.name',
);

/** They make records of every type. */
const firstWrites: readonly Command[] = [
  { words: ['JSON.SET', 'catalogue', '$', catalogue] },
  ...lines(
    `JSON.SET product:1 $ ${product}`,
    'JSON.ARRAPPEND product:1 $.tags "b"',
    `PEXPIREAT product:1 ${FAR_AWAY}`,
    'JSON.NUMINCRBY catalogue $.items[1500].stock 40',
    'JSON.STRAPPEND catalogue $.items[7].name "!"',
    'JSON.DEL catalogue $.items[2999]',
    'MSET a 1 b 2',
    'HSET hash f 1 g 2',
    `HPEXPIREAT hash ${FAR_AWAY} FIELDS 1 g`,
    'SADD set x y',
    'ZADD zset 1 x 2 y',
    'RPUSH list x y z',
    'LINSERT list BEFORE y w',
    'XADD stream 1-1 f 1',
    'XGROUP CREATE stream group 0',
    'SELECT 1',
    'SET flushed 1',
    'FLUSHDB',
    'JSON.SET scalar $ 7',
  ),
];
const reads: readonly Command[] = [
  ...lines('JSON.GET product:1', 'PEXPIRETIME product:1', 'TYPE catalogue', 'JSON.GET catalogue', 'MGET a b'),
  ...[command('HGETALL hash', 2), command('SMEMBERS set', 1)],
  ...lines('HPEXPIRETIME hash FIELDS 2 f g', 'ZRANGE zset 0 -1 WITHSCORES', 'LRANGE list 0 -1'),
  ...lines('XRANGE stream - +', 'XPENDING stream group', 'HLEN renamed', 'HGET renamed f449', 'DBSIZE'),
  ...lines('SELECT 1', 'KEYS *', 'JSON.GET scalar'),
];

/** The record of the RENAME has commands of 0.6.0 that exceed the size limit of a request. */
const laterWrites: readonly Command[] = [
  ...Array.from({ length: 450 }, (_, at) => ({ words: ['HSET', 'large', `f${at}`, `${at}`.padEnd(60_000)] })),
  ...lines(
    'RENAME large renamed',
    'JSON.SET catalogue $.items[3].name "changed"',
    'JSON.ARRINSERT catalogue $.items 10 {"id":-1}',
    'JSON.DEL product:1 $.price',
    'INCR a',
    'HDEL hash f',
    'SPOP set 2',
    'ZINCRBY zset 5 x',
    'LREM list 1 y',
    'XREADGROUP GROUP group ann STREAMS stream >',
  ),
];

async function send(port: number, commands: readonly Command[]): Promise<Probe[]> {
  const terminal = await Terminal.open(port);
  const probes: Probe[] = [];
  for (const each of commands) {
    const reply = await replyTo(terminal, each);
    assert.doesNotMatch(JSON.stringify(reply), /\(error\) (?!WRONGPASS)/, each.words[0]);
    probes.push({ ...each, reply });
  }
  terminal.close();
  return probes;
}

async function writeDirectories(scratch: string, released: readonly string[], file: string): Promise<void> {
  const directory = join(scratch, 'feed');
  mkdirSync(directory);
  const nodes = new Writer(directory, released, names, settings);
  try {
    await nodes.begin();
    await nodes.record('n1', stateChanges);
    await nodes.ask('n2', 'DURE.CHANGES', 'ENABLE', 'RETENTION', `${retentionMs}`);
    await until(() => nodes.attempt('n3', 'XRANGE', '__changes__', '-', '+'), 'the feed has begun');
    await nodes.record('n3', firstWrites);
    await nodes.crash(names);
    nodes.pack(file);
  } finally {
    nodes.kill();
  }
}

export async function writeChangeFeed(
  scratch: string,
  released: readonly string[],
  release: Release,
): Promise<FeedCluster> {
  await writeDirectories(scratch, released, fixtureOf(release, 'feed.tar.br'));
  const directory = join(scratch, 'archived');
  unpack(release, 'feed.tar.br', directory);
  const nodes = new Nodes(directory, names, settings);
  const dure = async (...words: string[]): Promise<string> => {
    const seed = `127.0.0.1:${nodes.httpPort('n1')}`;
    const { code, stdout, stderr } = await run([...released, ...words, '--node', seed]);
    assert.equal(code, 0, stderr);
    return stdout;
  };
  const idsOf = async (...filter: string[]): Promise<string[]> =>
    (await dure('changes', 'follow', '--until', 'now', ...filter))
      .trim()
      .split('\n')
      .map((line) => (JSON.parse(line) as { id: string }).id);
  try {
    await nodes.startAll(released);
    await nodes.settled();
    const port = nodes.redisPort('n2');
    const ids = await idsOf();
    const feedReads = lines('XRANGE __changes__ - +', `XREAD COUNT 2 STREAMS __changes__ ${ids[4]}`);
    const stored = {
      nodes: names,
      settings,
      writtenAt: Date.now(),
      clusterId: (await nodes.status('n1')).clusterState!.id!,
      lastId: ids.at(-1)!,
      feedReads: await send(port, feedReads),
      reads: await send(port, reads),
      stateReads: await send(port, stateReads),
    };
    const location = join(directory, 'backups');
    await dure('backup', location);
    await send(port, laterWrites);
    const beforeFlush = await send(port, reads);
    await send(port, lines('FLUSHALL', 'SET a last'));
    const latest = await send(port, lines('MGET a b', 'DBSIZE', 'SELECT 1', 'DBSIZE'));
    const [flushId] = (await idsOf('--command', 'FLUSHALL')) as [string];
    await dure('backup', location, '--changes-only');
    pack(fixtureOf(release, 'archive.tar.br'), directory, ['backups']);
    return { ...stored, archive: { flushId, beforeFlush, latest } };
  } finally {
    await nodes.end();
  }
}
