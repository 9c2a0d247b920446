/** A replica answers reads of a large collection from its own index, and only if that has the version that the read must see. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { slotOf } from '../../../../src/ring/slots.ts';
import { isHeadKey, rowKeyOf } from '../../../../src/rows/key.ts';
import { PART_LIMITS } from '../../../../src/rows/parts.ts';
import { seriesNamedBy } from '../../../../src/rows/row-summary.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import type { PumpedOptions } from '../../../support/pumped-cluster.ts';
import {
  awaitReplies,
  awaitReply,
  CommandCluster,
  type PumpedClient,
  shown,
} from '../../../support/pumped-commands.ts';
import { advanceUntil } from '../../../support/pumped-faults.ts';
import { elect, electedKey } from '../../../support/pumped-logs.ts';

/** With these limits, a hash of a hundred fields has parts. */
const splitEarly = { ...PART_LIMITS, objectBytes: PART_LIMITS.headBytes };
const value = 'v'.repeat(100);
const upTo = (count: number) => Array.from({ length: count }, (_, at) => at);

function begin(options: PumpedOptions = {}) {
  const cluster = new CommandCluster({ limits: { parts: splitEarly }, ...options });
  const key = electedKey(cluster, 'n1', 'n2', 'n3');
  const [leader, follower] = cluster.clients();
  const transactions = () => cluster.ids.reduce((sum, id) => sum + cluster.node(id).stats().updates, 0);
  /** Returns a command's reply, and where it ran. */
  const read = (client: PumpedClient, command: string) => {
    const before = transactions();
    const reply = client.askAndWait(command.replace('KEY', key));
    return { reply, ran: transactions() === before ? 'locally' : 'at the leader' };
  };
  const fillHash = (count: number) =>
    leader!.askAndWait(['HSET', key, ...upTo(count).flatMap((at) => [`f${at}`, value])]);
  return { cluster, key, leader: leader!, follower: follower!, read, fillHash };
}

const hasIndex = (cluster: CommandCluster, id: string, key: string) =>
  cluster.node(id).groups.environment.lane('cluster').collections.isCached(rowKeyOf(key));

const types: Record<string, { add: (at: number) => string[]; reads: string[] }> = {
  HSET: {
    add: (at) => [`f${at}`, value],
    reads: ['HGET KEY f7', 'HLEN KEY', 'HMGET KEY f1 none', 'HRANDFIELD KEY 0'],
  },
  RPUSH: {
    add: (at) => [value + at],
    reads: ['LRANGE KEY 10 109', 'LINDEX KEY -1', 'LLEN KEY', 'LRANGE KEY a b'],
  },
  SADD: { add: (at) => [value + at], reads: [`SISMEMBER KEY ${value}7`, 'SCARD KEY', 'HGET KEY wrong-type'] },
  ZADD: {
    add: (at) => [`${at % 9}`, value + at],
    reads: [`ZRANK KEY ${value}7`, 'ZREVRANGE KEY 0 99 WITHSCORES'],
  },
};

it('a hash of 128 fields and 16 KiB is one row', () => {
  const { cluster, key, leader } = begin({ limits: { parts: PART_LIMITS } });
  for (const at of upTo(128)) leader.askAndWait(['HSET', key, `${at}`.padStart(8, 'f'), 'v'.repeat(120)]);
  cluster.advance(100);
  assert.equal(seriesNamedBy(cluster.stored('n2', key)).length, 0);
  leader.askAndWait(`HSET ${key} one more`);
  cluster.advance(100);
  assert.equal(seriesNamedBy(cluster.stored('n2', key)).length, 1);
  cluster.finish();
});

describe('a read of a large collection', () => {
  for (const [write, { add, reads }] of Object.entries(types)) {
    for (const count of [120, 3000]) {
      it(`needs no transaction at any replica, and has the reply of one: ${write} of ${count}`, () => {
        const { cluster, key, leader, follower, read } = begin();
        for (let at = 0; at < count; at += 40)
          leader.askAndWait([write, key, ...upTo(40).flatMap((i) => add(at + i))]);
        if (count > 120) {
          assert.equal(read(follower, reads[0]!).ran, 'at the leader', 'while the follower builds its index');
          cluster.advance(50);
        }
        for (const command of reads) {
          // The write makes the leader run the transaction.
          leader.ask('MULTI', command.replace('KEY', key), `SET {${key}}other 1`);
          const expected = leader.askAndWait('EXEC');
          for (const client of [follower, leader]) {
            const { reply, ran } = read(client, command);
            assert.equal(ran, 'locally', command);
            assert.equal(`*2|${reply}+OK|`, expected, command);
          }
        }
        cluster.finish();
      });
    }
  }

  it('sees every acknowledged write at a follower that has an index', () => {
    const { cluster, key, leader, follower, read, fillHash } = begin();
    fillHash(100);
    for (const at of upTo(30)) {
      leader.askAndWait(`HSET ${key} f${3 * at} ${at}`);
      assert.deepEqual(read(follower, `HGET KEY f${3 * at}`), {
        reply: `$${`${at}`.length}|${at}|`,
        ran: 'locally',
      });
      leader.askAndWait(`HDEL ${key} f${3 * at + 1}`);
      assert.deepEqual(read(follower, 'HLEN KEY'), { reply: `:${99 - at}|`, ran: 'locally' });
    }
    leader.askAndWait(`DEL ${key}`);
    assert.equal(read(follower, 'HLEN KEY').reply, ':0|');
    fillHash(90);
    assert.equal(read(follower, 'HLEN KEY').reply, ':90|');
    leader.askAndWait('FLUSHALL');
    assert.equal(read(follower, 'HLEN KEY').reply, ':0|');
    cluster.finish();
  });

  /** Returns the length that a client of the leader reads while the write of the 101st field is uncommitted. */
  function lengthDuringWrite(options: PumpedOptions): string {
    const { cluster, key, leader, read, fillHash } = begin(options);
    fillHash(100);
    cluster.advance(50);
    const reader = cluster.client('n1');
    for (const { storage } of cluster.machines.values()) storage.automatic = false;
    const write = leader.send(`HSET ${key} new 1`);
    cluster.pump();
    const answer = reader.send(`HLEN ${key}`);
    cluster.pump();
    assert.ok(write.pending);
    const length = answer.pending ? 'waits' : shown(answer);
    for (const { storage } of cluster.machines.values()) {
      storage.automatic = true;
      while (storage.pending.length > 0) storage.complete();
    }
    advanceUntil(cluster, () => !write.pending && !answer.pending);
    assert.deepEqual(read(reader, 'HLEN KEY'), { reply: ':101|', ran: 'locally' });
    cluster.finish();
    return length;
  }

  it('does not see a write that the leader has indexed and not committed', () => {
    assert.equal(lengthDuringWrite({}), 'waits');
  });

  it('sees that write under mutant read-from-any-index', async () => {
    assert.equal(lengthDuringWrite(await nodesWithMutant('read-from-any-index')), ':101|');
  });

  it('goes to the leader if this replica lacks a part', () => {
    const { cluster, follower, read, fillHash } = begin();
    fillHash(100);
    cluster.advance(50);
    const { storage } = cluster.machine('n2');
    const range = storage.range.bind(storage);
    storage.range = (query, done) =>
      range(query, (error, entries) =>
        done(
          error,
          entries.filter(({ key }, at) => at > 0 || isHeadKey(key)),
        ),
      );
    assert.deepEqual(read(follower, 'HLEN KEY'), { reply: ':100|', ran: 'at the leader' });
    storage.range = range;
    cluster.finish();
  });

  it('goes to the leader if it is long, or its reply is large', () => {
    const { cluster, key, leader, follower, read, fillHash } = begin();
    fillHash(4000);
    leader.askAndWait(['HSET', key, 'large', 'v'.repeat(300_000)]);
    read(follower, 'HLEN KEY');
    cluster.advance(50);
    const commands = ['HLEN KEY', 'HGETALL KEY', 'HGET KEY large', 'HSCAN KEY 0 COUNT 4000'];
    assert.deepEqual(
      commands.map((command) => read(follower, command).ran),
      ['locally', 'at the leader', 'at the leader', 'at the leader'],
    );
    cluster.finish();
  });

  it('scans at a follower once that has sorted its index, and returns the current value of every field', () => {
    const { cluster, key, leader, follower, read, fillHash } = begin();
    fillHash(4000);
    read(follower, 'HLEN KEY');
    cluster.advance(50);
    read(follower, 'HSCAN KEY 0');
    cluster.advance(50);
    const atLeader = leader.askAndWait('MULTI', `HSCAN ${key} 0 COUNT 50`, 'SET other 1', 'EXEC');
    assert.equal(`*2|${read(follower, 'HSCAN KEY 0 COUNT 50').reply}+OK|`, atLeader);
    // The first pass fills the cache of part values, and the second must find the changes.
    for (const expected of [value, 'new']) {
      const found = new Map<string, string>();
      let cursor = '0';
      for (const _ of upTo(20)) {
        const { reply, ran } = read(follower, `HSCAN KEY ${cursor} MATCH f*0 COUNT 500`);
        assert.equal(ran, 'locally');
        for (const [, field, text] of reply.matchAll(/\|(f\d+)\|\$\d+\|(\w+)/g)) found.set(field!, text!);
        cursor = reply.split('|')[2]!;
        if (cursor === '0') break;
      }
      assert.deepEqual(found, new Map(upTo(400).map((at) => [`f${10 * at}`, expected])));
      for (const at of upTo(8)) {
        leader.askAndWait(['HSET', key, ...upTo(50).flatMap((i) => [`f${500 * at + 10 * i}`, 'new'])]);
        read(follower, 'HLEN KEY');
      }
    }
    cluster.finish();
  });

  it('hides a field once it has expired', () => {
    const { cluster, key, leader, follower, read, fillHash } = begin();
    fillHash(100);
    leader.askAndWait(`HPEXPIRE ${key} 200 FIELDS 1 f7`);
    assert.deepEqual(read(follower, 'HEXISTS KEY f7'), { reply: ':1|', ran: 'locally' });
    cluster.advanceClocks(201);
    assert.equal(read(follower, 'HEXISTS KEY f7').reply, ':0|');
    cluster.finish();
  });

  it('keeps the fields of a key whose PERSIST reaches the follower after the former expiry', () => {
    const { cluster, key, leader, follower, read, fillHash } = begin();
    fillHash(3000);
    read(follower, 'HLEN KEY');
    cluster.advance(50);
    assert.deepEqual(read(follower, 'HLEN KEY'), { reply: ':3000|', ran: 'locally' });
    cluster.hold('n1', 'n2');
    leader.askAndWait(`HSET ${key} f7 new`, `PEXPIRE ${key} 100`);
    cluster.advance(30);
    const beforePersist = cluster.waiting('n1', 'n2').length;
    assert.equal(leader.askAndWait(`PERSIST ${key}`), ':1|');
    cluster.advance(100);
    for (const _ of upTo(beforePersist)) cluster.deliver('n1', 'n2');
    cluster.advance(20);
    cluster.releaseAll();
    cluster.advance(20);
    assert.equal(read(follower, 'HLEN KEY').reply, ':3000|');
    cluster.finish();
  });

  it('sees a field and another key expire together, in a transaction over several groups', () => {
    const cluster = new CommandCluster({ nodes: 5, limits: { parts: splitEarly } });
    const [key, other] = [cluster.keyOf('n2'), cluster.keyNotAt('n2')];
    elect(cluster, 'n2', key);
    const origin = cluster.table.preferenceList(slotOf(key))[1]!;
    const [leader, follower] = [cluster.client('n2'), cluster.client(origin)];
    const { clock } = cluster.machine(origin);
    leader.askAndWait(['HSET', key, ...upTo(100).flatMap((at) => [`f${at}`, value])]);
    leader.askAndWait(`SET ${other} 1`);
    const expireAt = clock.wallMs + 200;
    leader.askAndWait(`HPEXPIREAT ${key} ${expireAt} FIELDS 1 f7`, `PEXPIREAT ${other} ${expireAt}`);
    cluster.advance(expireAt - 20 - clock.wallMs);
    for (const command of ['MULTI', `HEXISTS ${key} f7`, `EXISTS ${other}`]) follower.send(command);
    const answer = follower.send('EXEC');
    cluster.advanceClocks(40);
    assert.match(awaitReply(cluster, answer), /^\*2\|:(\d)\|:\1\|$/);
    cluster.finish();
  });

  it('leaves no index that records the changed parts of a key forever', () => {
    const { cluster, key, leader, follower, read, fillHash } = begin();
    fillHash(100);
    assert.equal(read(follower, 'HLEN KEY').ran, 'locally');
    assert.equal(hasIndex(cluster, 'n2', key), true);
    for (const _ of upTo(10)) {
      leader.askAndWait(`DEL ${key}`);
      fillHash(300);
    }
    assert.equal(hasIndex(cluster, 'n2', key), false);
    cluster.finish();
  });

  it('leaves no index of a deleted key that takes the room of a standby index', () => {
    const { cluster, key, leader, follower, read } = begin({
      limits: { parts: { ...splitEarly, standbyBytes: 50_000, cachedBytesMax: 600_000 } },
    });
    const fill = (name: string) =>
      leader.askAndWait(['HSET', name, ...upTo(600).flatMap((at) => [`f${at}`, value])]);
    const others = upTo(3).map((at) => `{${key}}${at}`);
    for (const other of others) fill(other);
    for (const other of others) {
      read(follower, `HLEN ${other}`);
      cluster.advance(20);
      leader.askAndWait(`DEL ${other}`);
    }
    fill(key);
    leader.askAndWait(`HSET ${key} f1 1`);
    cluster.advance(2000, 50);
    assert.equal(hasIndex(cluster, 'n2', key), true);
    cluster.finish();
  });

  it('starts no load that takes the memory of a write at the same node', () => {
    const parts = { ...splitEarly, standbyBytes: 1e8, partsPerIteration: 4, indexBytesMax: 700_000 };
    const cluster = new CommandCluster({ nodes: 5, limits: { parts } });
    const replicasOf = (key: string) => cluster.table.preferenceList(slotOf(key));
    const written = cluster.keyOf('n2');
    const followed = upTo(500)
      .map((at) => `key-${at}`)
      .find(
        (key) => replicasOf(key).indexOf('n2') > 0 && !replicasOf(written).includes(replicasOf(key)[0]!),
      )!;
    const [reader, writer] = [cluster.client('n2'), cluster.client('n2')];
    for (const key of [followed, written]) {
      elect(cluster, replicasOf(key)[0]!, key);
      writer.askAndWait(['HSET', key, ...upTo(3000).flatMap((at) => [`f${at}`, 'v'.repeat(20)])]);
    }
    cluster.advance(50);
    const answers = [reader.send(`HLEN ${followed}`), writer.send(`HSET ${written} new 1`)];
    assert.deepEqual(awaitReplies(cluster, answers), [':3000|', ':1|']);
    cluster.finish();
  });
});

describe('a write after the last field of a large hash has expired', () => {
  it('starts a new collection, although the leader still has the index', () => {
    const { cluster, key, leader, fillHash } = begin();
    fillHash(100);
    leader.askAndWait(['HPEXPIRE', key, '200', 'FIELDS', '100', ...upTo(100).map((at) => `f${at}`)]);
    cluster.advanceClocks(201);
    assert.equal(leader.askAndWait(`RPUSH ${key} a b c`), ':3|');
    cluster.advance(50);
    assert.deepEqual(seriesNamedBy(cluster.stored('n1', key)), []);
    cluster.finish();
  });
});
