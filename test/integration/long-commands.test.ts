/**
 * Every collection command on large collections, compared with Redis. `DURE_LONG_KINDS=list,set` selects types.
 *
 * `DURE_LONG_ELEMENTS=1000000` runs them with default timeouts, fails if a node is suspected, and prints each one's
 * time and how long a GET of another key waited. An idle Redis gets the same GETs, to
 * show the pauses of the machine.
 */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after, before, describe, it } from 'node:test';
import { Worker } from 'node:worker_threads';
import { COMMANDS } from '../../src/commands/metadata.ts';
import { ErrorReply, MapReply, type RespValue, SetReply } from '../../src/resp/value.ts';
import { TestCluster } from '../support/cluster.ts';
import { leaderOf } from '../support/leader.ts';
import { PipeliningClient } from '../support/pipelining-client.ts';
import { show } from '../support/redis-client.ts';
import { RedisServer } from '../support/redis-server.ts';

const { DURE_LONG_ELEMENTS: given, DURE_LONG_KINDS: chosen } = process.env;
const size = Number(given ?? 24_000);
// The `dure` executable sets this flag, which shortens the pauses of the garbage collector. `TestCluster` bypasses it.
process.env.NODE_OPTIONS = `--max-semi-space-size=8 ${process.env.NODE_OPTIONS ?? ''}`;

/**
 * The commands of each type, in order. `K` is the collection, `T` and `U` are other keys of its slot, `HALF` and `TENTH`
 * are counts. `MANY(…)` repeats its words for a fiftieth of the size, with a number for each `#`. A prefix says how replies are compared: `~` in any order, `#` by their length, `?` only for no error.
 */
const cases: Record<string, string> = {
  list: `LRANGE K 0 -1; LLEN K; LINDEX K HALF; LPOS K none; LPOS K m7 RANK -1 COUNT 0; LSET K HALF x; LINSERT K BEFORE x y;
    LPUSH K MANY(a#); RPUSH K MANY(b#); LPUSHX K c; RPUSHX K d; LPOP K; RPOP K; BLPOP K 1; BRPOP K 1; LMOVE K T LEFT RIGHT; RPOPLPUSH K T;
    BLMOVE K T LEFT LEFT 1; BRPOPLPUSH K T 1; SORT K ALPHA DESC; SORT_RO K ALPHA LIMIT HALF 3; ?DUMP K; COPY K T REPLACE;
    LRANGE T 0 -1; LREM K 0 m7; LPOP K TENTH; RPOP K TENTH; LMPOP 1 K LEFT COUNT TENTH; BLMPOP 1 1 K RIGHT COUNT TENTH;
    LTRIM K 0 TENTH; SORT K ALPHA STORE U; LRANGE K 0 -1; LRANGE U 0 -1; DEL K T U`,
  set: `~SMEMBERS K; SCARD K; SISMEMBER K m7; SMISMEMBER K m7 none; #SRANDMEMBER K HALF; #SRANDMEMBER K -HALF; ?SSCAN K 0;
    SADD K MANY(a#) a b; SREM K MANY(member-#7) a; SADD U m1 other; SUNIONSTORE T K U; SMOVE K U m2; ~SUNION K T; ~SINTER K T; ~SDIFF T K;
    SINTERCARD 2 K T; SINTERSTORE T T U; SDIFFSTORE U U K; ~SMEMBERS U; #SPOP K HALF; SCARD K; DEL K T U`,
  hash: `~HGETALL K; ~HKEYS K; ~HVALS K; HLEN K; HGET K m7; HMGET K m7 none; HEXISTS K m7; HSTRLEN K m7; ?HSCAN K 0 COUNT HALF;
    #HRANDFIELD K HALF WITHVALUES; HSET K MANY(a#,#) a 1; HMSET K MANY(b#,#) b 2; HSETNX K c 3; HINCRBY K a 1; HINCRBYFLOAT K b 0.5; HDEL K MANY(field-#7) c;
    ?HEXPIRE K 1000 FIELDS 1 a; ?HPEXPIRE K 1000000 FIELDS 1 a; ?HEXPIREAT K 9999999999 FIELDS 1 a;
    ?HPEXPIREAT K 9999999999000 FIELDS 1 a; ?HTTL K FIELDS 1 a; ?HPTTL K FIELDS 1 a; ?HEXPIRETIME K FIELDS 1 a;
    ?HPEXPIRETIME K FIELDS 1 a; ?HPERSIST K FIELDS 1 a;
    ?HSETEX K EX 1000 FIELDS 1 new 1; ?HGETEX K PERSIST FIELDS 1 new; ?HGETDEL K FIELDS 1 new; ?DUMP K; RENAME K T; EXISTS K; ~HGETALL T; DEL T`,
  'sorted-set': `ZRANGE K 0 -1 WITHSCORES; ZREVRANGE K 0 -1; ZRANGEBYSCORE K -inf +inf; ZREVRANGEBYSCORE K +inf -inf LIMIT 5 HALF;
    #ZRANGEBYLEX K - +; #ZREVRANGEBYLEX K + -; ZCARD K; ZCOUNT K 5 HALF; ZLEXCOUNT K - +; ZSCORE K m7; ZMSCORE K m7 none;
    ZRANK K m7; ZREVRANK K m7; #ZRANDMEMBER K HALF WITHSCORES; ?ZSCAN K 0; ZADD K MANY(#1,a#) 1.5 a 2 b; ZINCRBY K 1 a; ZREM K MANY(member-#7) b;
    ZADD U 1 m1 2 other; ZUNIONSTORE T 2 K U; ZUNION 2 K U WITHSCORES; ZINTER 2 K T; ZDIFF 2 T K; ZINTERCARD 2 K T;
    ZINTERSTORE T 2 T U; ZDIFFSTORE U 2 U K; ZRANGESTORE T K 0 TENTH; ZREMRANGEBYLEX T - +; ZPOPMIN K TENTH; ZPOPMAX K TENTH;
    BZPOPMIN K 1; BZPOPMAX K 1; ZMPOP 1 K MIN COUNT TENTH; BZMPOP 1 1 K MAX COUNT TENTH; ZREMRANGEBYRANK K 0 TENTH;
    ZREMRANGEBYSCORE K 0 HALF; RENAME K elsewhere; ZRANGE elsewhere 0 -1; DEL elsewhere U`,
  geo: `GEOADD K MANY(1,1.#,a#); GEODIST K m1 m2; GEOHASH K m1; #GEOPOS K m1; ~GEOSEARCH K FROMLONLAT 0 0 BYRADIUS 5000 km;
    #GEORADIUS K 0 0 5000 km ASC COUNT TENTH; #GEORADIUS_RO K 0 0 100 km; #GEORADIUSBYMEMBER K m1 100 km;
    #GEORADIUSBYMEMBER_RO K m1 100 km; GEOSEARCHSTORE T K FROMLONLAT 0 0 BYRADIUS 200 km; DEL K T`,
  stream: `XRANGE K - +; XREVRANGE K + - COUNT HALF; XLEN K; XREAD BLOCK 1 STREAMS K 0; XADD K 99999999-0 f v; XDEL K 5-0;
    XSETID K 99999999-1; XGROUP CREATE K g 0; XREADGROUP GROUP g c COUNT TENTH STREAMS K >; XREADGROUP GROUP g c STREAMS K 0;
    XPENDING K g; #XPENDING K g - + TENTH; XACK K g 1-0; XCLAIM K g d 0 2-0; XAUTOCLAIM K g d 0 0 COUNT TENTH JUSTID;
    ?XINFO STREAM K FULL COUNT TENTH; ?XINFO CONSUMERS K g; XGROUP DELCONSUMER K g d; XGROUP DESTROY K g; ?DUMP K;
    XTRIM K MAXLEN TENTH; XRANGE K - +; XGROUP CREATE K g 0; XREADGROUP GROUP g c STREAMS K >;
    ?XACKDEL K g ACKED IDS 1 99999999-0; ?XDELEX K DELREF IDS 1 ${size}-0; DEL K`,
};

const casesOf = (kind: string): string[] => cases[kind]!.split(';').map((line) => line.trim());

function expanded(word: string): string[] {
  const repeated = /^MANY\((.*)\)$/.exec(word)?.[1];
  if (repeated === undefined) return [word];
  return Array.from({ length: size / 50 }, (_, n) => repeated.replaceAll('#', `${n}`).split(',')).flat();
}

function fillCommands(kind: string, key: string, from: number, to: number): string[][] {
  const numbers = Array.from({ length: to - from }, (_, at) => from + at);
  if (kind === 'stream') return numbers.map((n) => ['XADD', key, `${n + 1}-0`, 'field', `value-${n}`]);
  const [name, element] = {
    list: ['RPUSH', (n: number) => [n % 100 === 7 ? 'm7' : `member-${n}`]],
    set: ['SADD', (n: number) => [n < 10 ? `m${n}` : `member-${n}`]],
    hash: ['HSET', (n: number) => [n < 10 ? `m${n}` : `field-${n}`, `${n}`]],
    'sorted-set': ['ZADD', (n: number) => [`${(n * 7919) % size}`, n < 10 ? `m${n}` : `member-${n}`]],
    geo: ['GEOADD', (n: number) => [`${(n % 997) / 100}`, `${(n % 991) / 100}`, `m${n}`]],
  }[kind] as [string, (n: number) => string[]];
  return [[name, key, ...numbers.flatMap(element)]];
}

function itemsOf(reply: RespValue): readonly RespValue[] {
  if (reply instanceof MapReply) return reply.pairs;
  return reply instanceof SetReply ? reply.items : (reply as RespValue[]);
}

function comparable(prefix: string, reply: RespValue): string {
  if (reply instanceof ErrorReply || prefix === '') return show(reply);
  if (prefix === '?') return '';
  const items = itemsOf(reply);
  return `${reply!.constructor.name} ${prefix === '#' ? items.length : items.map(show).sort().join()}`;
}

/** Frequent probes measure the waits. If those are not reported, a few GETs beside the long commands are enough. */
const probePauseMs = given === undefined ? 100 : 10;

/** Keeps sending a GET to each port, from a thread that large replies do not delay. When asked, posts the waits since the last time. */
const probeSource = `
  const { parentPort, workerData: ports } = require('node:worker_threads');
  const waits = [];
  parentPort.on('message', () => parentPort.postMessage(waits.splice(0)));
  for (const port of ports) {
    let [sentAt, count] = [0, 0];
    const send = () => { sentAt = performance.now(); socket.write('GET probe' + (count++ % 50) + '\\r\\n'); };
    const socket = require('node:net').connect({ port, host: '127.0.0.1', noDelay: true }, send);
    socket.on('data', () => { waits.push(Math.round(performance.now() - sentAt)); setTimeout(send, ${probePauseMs}); });
  }`;

describe('commands on large collections', () => {
  let cluster: TestCluster;
  let redis: RedisServer;
  let probe: Worker;
  let idle: RedisServer;
  let idleProbe: Worker;
  /** By protocol: a client of Redis, and one of each node. */
  const clients = new Map<number, PipeliningClient[]>();

  async function takeWaitsMs(worker = probe): Promise<number[]> {
    worker.postMessage(null);
    return (await once(worker, 'message'))[0];
  }

  before(async () => {
    [cluster, redis, idle] = await Promise.all([
      TestCluster.start({ hasLongTimeouts: given === undefined }),
      RedisServer.start(),
      RedisServer.start(),
    ]);
    const ports = [0, 1, 2].map((at) => cluster.respPort(at));
    for (const protocol of [2, 3]) {
      clients.set(
        protocol,
        [redis.port, ...ports].map((port) => new PipeliningClient(port)),
      );
      for (const client of clients.get(protocol)!) await client.ask(['HELLO', `${protocol}`]);
    }
    probe = new Worker(probeSource, { eval: true, workerData: ports });
    idleProbe = new Worker(probeSource, { eval: true, workerData: [idle.port] });
  });

  after(async () => {
    await Promise.all([probe?.terminate(), idleProbe?.terminate()]);
    for (const client of [...clients.values()].flat()) client.end();
    await Promise.all([cluster?.close(), redis?.end(), idle?.end()]);
  });

  it('have a case for every command of the table', () => {
    const named = new Set(
      Object.keys(cases)
        .flatMap(casesOf)
        .map((line) => /\w+/.exec(line)![0].toLowerCase()),
    );
    const missing = COMMANDS.filter(
      ({ family, name, refusal }) => family in cases && !refusal && !named.has(name),
    );
    assert.deepEqual(
      missing.map(({ name }) => name),
      [],
    );
  });

  for (const kind of chosen?.split(',') ?? Object.keys(cases)) {
    it(`answer as Redis does on a ${kind} of ${size} elements`, async (context) => {
      const words: Record<string, string> = {
        ...{ K: `{${kind}}`, T: `{${kind}}t`, U: `{${kind}}u` },
        ...{ HALF: `${size / 2}`, '-HALF': `${-size / 2}`, TENTH: `${size / 10}` },
      };
      for (let from = 0; from < size; from += 2000) {
        const commands = fillCommands(kind, words.K!, from, from + 2000);
        await Promise.all(
          clients
            .get(2)!
            .slice(0, 2)
            .flatMap((client) => commands.map((args) => client.ask(args))),
        );
      }
      const allWaits: number[] = [];
      for (const [at, line] of casesOf(kind).entries()) {
        const prefix = /^[~#?]?/.exec(line)![0];
        const args = line
          .slice(prefix.length)
          .split(' ')
          .flatMap((word) => words[word] ?? expanded(word));
        // In RESP2, the order of a hash's fields and values cannot be undone.
        const [reference, ...nodes] = clients.get(line.includes('HGETALL') ? 3 : 2 + (at % 2))!;
        await Promise.all([takeWaitsMs(), takeWaitsMs(idleProbe)]);
        const startedAt = performance.now();
        const reply = await nodes[at % 3]!.ask(args);
        const [ms, waits] = [Math.round(performance.now() - startedAt), await takeWaitsMs()];
        const waitedMs = Math.max(0, ...waits);
        allWaits.push(...waits);
        const idleMs = Math.max(0, ...(await takeWaitsMs(idleProbe)));
        if (given !== undefined)
          context.diagnostic(`${line}: ${ms} ms, GET waited ${waitedMs} ms (idle Redis: ${idleMs})`);
        const [found, wanted] = [
          comparable(prefix, reply),
          prefix === '?' ? '' : comparable(prefix, await reference!.ask(args)),
        ];
        assert.ok(found === wanted, `${line}: ${found.slice(0, 200)} instead of ${wanted.slice(0, 200)}`);
      }
      if (given === undefined) return;
      context.diagnostic(
        `${allWaits.filter((ms) => ms > 100).length} of ${allWaits.length} GETs waited over 100 ms`,
      );
      assert.doesNotMatch(cluster.dev.stdout + cluster.dev.stderr, /peer-lost/);
    });
  }

  it('are refused, and write nothing, if they would rewrite more than 64 MiB of parts', async () => {
    const node = clients.get(2)![1]!;
    const elements = Array.from({ length: 2000 }, (_, at) => (at % 2 === 0 ? 'x' : `${at}`.padEnd(1000)));
    for (let round = 0; round < 70; round++) await node.ask(['RPUSH', 'scattered', ...elements]);
    assert.match(
      show(await node.ask(['LREM', 'scattered', '0', 'x'])),
      /would rewrite .* nothing was written/,
    );
    assert.equal(await node.ask(['LLEN', 'scattered']), 140_000);
    assert.equal(await node.ask(['LREM', 'scattered', '40000', 'x']), 40_000);
    assert.equal(await node.ask(['DEL', 'scattered']), 1);
  });

  it('keep their place among the replies of a transaction and of a pipeline', async () => {
    const commands = [
      ['INCR', '{p}n'],
      ['LRANGE', '{p}', '0', '-1'],
      ['GET', '{p}none'],
      ['ZRANGE', '{p}z', '0', '-1', 'WITHSCORES'],
      ['INCR', '{p}n'],
    ];
    const fills = [
      ...fillCommands('list', '{p}', 0, 24_000),
      ...fillCommands('sorted-set', '{p}z', 0, 24_000),
    ];
    for (const [protocol, [reference, , node]] of clients) {
      const all = [['DEL', '{p}'], ...fills, ...commands, ['MULTI'], ...commands, ['EXEC']];
      const [wanted, found] = await Promise.all(
        [reference!, node!].map((client) => Promise.all(all.map((args) => client.ask(args)))),
      );
      assert.ok(show(found!) === show(wanted!), `RESP${protocol}`);
    }
  });

  // Last, since it ends a node.
  it('are complete at the next leader if theirs dies while it applies them', async () => {
    // The probe fails if a node resets its connection.
    await probe.terminate();
    const leader = await leaderOf(cluster.file().nodes);
    const node = clients.get(2)![1 + ((leader + 1) % 3)]!;
    const elements = Array.from({ length: 2000 }, (_, at) => (at % 2 === 0 ? 'x' : `${at}`.padEnd(1000)));
    const rounds = given === undefined ? 8 : 55;
    for (let round = 0; round < rounds; round++) await node.ask(['RPUSH', 'applied', ...elements]);
    assert.equal(await node.ask(['LREM', 'applied', '0', 'x']), 1000 * rounds);
    await cluster.kill(leader);
    assert.equal(await node.ask(['LPOS', 'applied', 'x']), null);
    assert.equal(await node.ask(['LLEN', 'applied']), 1000 * rounds);
  });
});
