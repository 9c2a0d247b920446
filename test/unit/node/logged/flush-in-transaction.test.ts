/** FLUSHDB, FLUSHALL, DBSIZE, KEYS, SCAN and RANDOMKEY are part of their transaction. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { PumpedOptions } from '../../../support/pumped-cluster.ts';
import { awaitReply, CommandCluster, type PumpedClient, shown } from '../../../support/pumped-commands.ts';

function begin(nodes: number, database: number, options: PumpedOptions = {}) {
  const cluster = new CommandCluster({ nodes, partitionCount: 8, ...options }).settled(3000, 100);
  const clients = cluster.clients();
  for (const client of clients) client.ask(`SELECT ${database}`);
  return { cluster, clients, client: clients.at(-1)!, other: clients[0]! };
}

const exec = (client: PumpedClient, ...commands: readonly (string | readonly string[])[]): string =>
  client.askAndWait('MULTI', ...commands, 'EXEC');

const members = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, at) => `${prefix}${at}`.padEnd(40, '.'));

for (const [nodes, database] of [
  [1, 0],
  [3, 0],
  [5, 0],
  [5, 3],
] as const) {
  describe(`database ${database} on ${nodes} nodes`, () => {
    it('is reloaded by one transaction, whose later commands see the flush', () => {
      const { cluster, clients, client } = begin(nodes, database);
      client.askAndWait('MSET a 1 b 2 c 3 d 4', 'RPUSH list x y', 'HSET hash f 1 g 2', 'SET ttl 1 EX 100');
      const replies = exec(
        client,
        ...['SET early 1', 'INCR a', 'DBSIZE', 'FLUSHDB', 'DBSIZE', 'GET b', 'GET early', 'RANDOMKEY'],
        ...['INCR a', 'RPUSH list y', 'HSET hash f 1', 'APPEND ttl 2', 'DBSIZE', 'KEYS l*'],
      );
      assert.equal(replies, '*14|+OK|:2|:8|+OK|:0|$-1|$-1|$-1|:1|:1|:1|:1|:4|*1|$4|list|');
      for (const each of clients) {
        const found = ['MGET a b c early', 'LRANGE list 0 -1', 'HGETALL hash', 'TTL ttl', 'DBSIZE'];
        assert.equal(
          found.map((line) => each.askAndWait(line)).join(' '),
          '*4|$1|1|$-1|$-1|$-1| *1|$1|y| *2|$1|f|$1|1| :-1| :4|',
        );
      }
      cluster.finish();
    });

    it('is counted and listed with the earlier writes of the transaction, and of its connection', () => {
      const { cluster, client } = begin(nodes, database);
      client.askAndWait('MSET a 1 b 2 c 3', 'SADD set x');
      client.send('SET d 4');
      const replies = exec(
        client,
        ...['DBSIZE', 'SET a 2', 'SET e 5', 'DBSIZE', 'DEL a b c d absent', 'SREM set x', 'DBSIZE'],
        ...['KEYS *', 'SCAN 0 TYPE string', 'RANDOMKEY', 'SCAN x', 'FLUSHDB now', 'GET e'],
      );
      assert.equal(
        replies,
        '*13|:5|+OK|+OK|:6|:4|:1|:1|*1|$1|e|*2|$1|0|*1|$1|e|$1|e|-ERR invalid cursor|-ERR syntax error|$1|5|',
      );
      cluster.finish();
    });

    it('replaces a large collection with one that has some of its members', () => {
      const { cluster, client } = begin(nodes, database);
      client.askAndWait(['SADD', 'set', ...members('old', 600), ...members('both', 600)]);
      const added = ['SADD', 'set', ...members('both', 600), ...members('new', 100)];
      assert.equal(exec(client, 'SCARD set', 'FLUSHDB', added), '*3|:1200|+OK|:700|');
      cluster.advance(3000, 100);
      for (const id of cluster.ids) {
        cluster.kill(id);
        cluster.restart(id);
      }
      cluster.advance(3000, 100);
      const reader = cluster.client('n1');
      const asked = ['SMISMEMBER', 'set', ...['old', 'both', 'new'].flatMap((name) => members(name, 1))];
      assert.equal(reader.askAndWait(`SELECT ${database}`, asked), '*3|:0|:1|:1|');
      assert.equal(reader.askAndWait('SCARD set'), ':700|');
    });

    it('is not flushed after a watched key has changed, and its flush is a change for other watchers', () => {
      const { cluster, client } = begin(nodes, database);
      const other = cluster.client('n1');
      client.askAndWait('MSET a 1 b 2', 'WATCH a');
      other.askAndWait(`SELECT ${database}`, 'INCR a', 'WATCH b');
      assert.equal(exec(client, 'FLUSHDB', 'SET c 3'), '*-1|');
      assert.equal(client.askAndWait('MGET b c'), '*2|$1|2|$-1|');
      client.askAndWait('WATCH a');
      assert.equal(exec(client, 'FLUSHDB', 'SET c 3'), '*2|+OK|+OK|');
      assert.equal(exec(other, 'SET c 4'), '*-1|');
      cluster.finish();
    });

    it('aborts a WATCH of an absent key that was created and then flushed', () => {
      const { cluster, client } = begin(nodes, database);
      const other = cluster.client('n1');
      client.askAndWait('WATCH a');
      other.askAndWait(`SELECT ${database}`, 'SET a 1');
      assert.equal(client.askAndWait('GET a'), '$1|1|');
      other.askAndWait('FLUSHDB');
      assert.equal(exec(client, 'SET copy 1'), '*-1|');
      // Neither an earlier flush nor that of another database is a change.
      client.askAndWait('WATCH a');
      other.askAndWait('SELECT 9', 'FLUSHDB');
      assert.equal(exec(client, 'SET copy 2'), '*1|+OK|');
      assert.equal(client.askAndWait('FLUSHALL', 'WATCH a', 'MULTI', 'SET copy 3', 'EXEC'), '*1|+OK|');
      cluster.finish();
    });

    it('serves a blocked client only what is pushed after the flush', () => {
      const { cluster, client } = begin(nodes, database);
      const waiter = cluster.client('n1');
      waiter.askAndWait(`SELECT ${database}`, 'RPUSH {q}to old');
      const moved = waiter.send('BLMOVE {q}from {q}to LEFT RIGHT 0');
      cluster.advance(50);
      exec(client, 'RPUSH {q}from early', 'FLUSHDB', 'RPUSH {q}from late');
      assert.deepEqual(
        [awaitReply(cluster, moved), client.askAndWait('LRANGE {q}to 0 -1')],
        ['$4|late|', '*1|$4|late|'],
      );
    });

    it('keeps the other databases, unless the command is FLUSHALL', () => {
      const { cluster, client, other } = begin(nodes, database);
      const sizes = (): string =>
        exec(other, 'SELECT 5', 'DBSIZE', 'SELECT 6', 'DBSIZE', `SELECT ${database}`, 'DBSIZE');
      exec(client, 'MSET a 1 b 2', 'SELECT 5', 'MSET a 1 b 2', 'SELECT 6', 'MSET a 1 b 2');
      exec(client, 'SELECT 5', 'FLUSHDB', `SELECT ${database}`, 'FLUSHDB', 'SET c 3', 'SELECT 6', 'SET c 3');
      assert.equal(sizes(), '*6|+OK|:0|+OK|:3|+OK|:1|');
      exec(client, 'SET d 4', 'FLUSHALL', 'SELECT 5', 'SET e 5');
      assert.equal(sizes(), '*6|+OK|:1|+OK|:0|+OK|:0|');
      cluster.finish();
    });
  });
}

describe('a script on five nodes', () => {
  const script = (body: string, ...keys: string[]): string[] => ['EVAL', body, String(keys.length), ...keys];

  it('lists the keys that its transaction has written since a flush', () => {
    const { cluster, client } = begin(5, 0);
    client.askAndWait('MSET a 1 b 2 c 3');
    const list = script("return {redis.call('dbsize'), redis.call('keys', 'd*')}");
    assert.equal(client.askAndWait(list), '*2|:3|*0|');
    assert.equal(exec(client, list, 'FLUSHDB', 'SET d 4', list), '*4|*2|:3|*0|+OK|+OK|*2|:1|*1|$1|d|');
    cluster.finish();
  });

  it('cannot flush', () => {
    const { client } = begin(5, 0);
    client.askAndWait('SET a 1');
    assert.match(
      client.askAndWait(script("redis.call('flushdb')", 'a')),
      /FLUSHDB is not allowed from script/,
    );
    assert.equal(client.askAndWait('GET a'), '$1|1|');
  });
});

describe('a transaction with a flush', () => {
  it('flushes nothing if it fails', () => {
    const { cluster, client } = begin(3, 0, { limits: { receiptBytesMax: 1000 } });
    client.askAndWait('SET a 1');
    assert.match(
      exec(client, 'FLUSHDB', ['SET', 'b', 'x'.repeat(2000)], 'GET b'),
      /^-ERR .*nothing was written/,
    );
    assert.equal(client.askAndWait('MGET a b'), '*2|$1|1|$-1|');
    cluster.finish();
  });

  it('also deletes the keys of weaker policies', () => {
    const rules = [
      { prefix: 'cart:', policy: { r: 1, w: 1, strict: false, conflicts: 'siblings' } },
    ] as const;
    const { cluster, clients, client, other } = begin(5, 0, { rules });
    cluster.machine('n1').clock.wallMs += 200;
    for (let at = 0; at < 8; at++) other.askAndWait(`SET cart:${at} x`);
    assert.equal(exec(client, 'FLUSHDB', 'SET a 1'), '*2|+OK|+OK|');
    for (const each of clients) assert.equal(each.askAndWait('KEYS *'), '*1|$1|a|');
    assert.match(exec(client, 'FLUSHDB', 'SET cart:0 y'), /^-EXECABORT/);
    assert.equal(client.askAndWait('GET a'), '$1|1|');
  });

  it('runs at a node that has restarted while a member is down', () => {
    const { cluster } = begin(5, 0);
    cluster.kill('n1');
    cluster.kill('n5');
    cluster.restart('n5');
    cluster.advance(8000, 100);
    const client = cluster.client('n5');
    client.askAndWait('MSET a 1 b 2');
    assert.equal(exec(client, 'FLUSHDB', 'SET c 3', 'DBSIZE'), '*3|+OK|+OK|:1|');
  });

  it('is never half visible at a single node, which reads without its log', () => {
    const { cluster, client } = begin(1, 0);
    const reader = cluster.client('n1');
    client.askAndWait('SET a old');
    const { storage } = cluster.machine('n1');
    storage.automatic = false;
    for (const line of ['MULTI', 'FLUSHDB', 'SET b new', 'EXEC']) client.send(line);
    const seen = [];
    for (let step = 0; step < 4; step++) {
      cluster.pump();
      seen.push([reader.send('GET b'), reader.send('GET a')] as const);
      if (storage.pending.length > 0) storage.complete();
      seen.push([reader.send('GET b'), reader.send('GET a')] as const);
    }
    storage.automatic = true;
    while (storage.pending.length > 0) storage.complete();
    cluster.advance(20);
    assert.ok(!seen.some(([b, a]) => shown(b).includes('new') && shown(a).includes('old')));
    assert.equal(reader.askAndWait('MGET a b'), '*2|$-1|$3|new|');
  });
});

describe('with sites', () => {
  it('a flush deletes linearizable keys and those of each site', () => {
    const rules = [{ prefix: 'site:', policy: { r: 2, w: 2, strict: false } }];
    const { cluster, client, other } = begin(6, 0, { sites: ['a', 'a', 'a', 'b', 'b', 'b'], rules });
    for (const flush of [['FLUSHALL'], ['MULTI', 'FLUSHDB', 'DBSIZE', 'EXEC']]) {
      client.askAndWait('MSET a 1 b 2', 'SET site:1 1');
      other.askAndWait('SET site:2 2');
      assert.match(client.askAndWait(...flush), /^(\+OK\||\*2\|\+OK\|:0\|)$/);
      for (const each of [client, other])
        for (const key of ['a', 'b', 'site:1', 'site:2']) assert.equal(each.askAndWait(`GET ${key}`), '$-1|');
      cluster.advance(100, 50);
    }
  });
});
