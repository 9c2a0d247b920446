/** Within a group, the commands of a connection share their commit, and have the replies that they would have one by one. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { awaitReplies, CommandCluster, type PumpedClient } from '../../support/pumped-commands.ts';
import { leaderOf, replicaOf } from '../../support/pumped-logs.ts';

const script = (call: string): string => `EVAL return(redis.call(${call})) 1 n`;

/** Several families use the same keys, so that a wrong order changes a reply. */
const families: Readonly<Record<string, readonly string[]>> = {
  'a blind write': ['SET n 1'],
  'an update': ['INCR n'],
  'a write of several keys': ['MSET n 5 other 6', 'DEL other missing'],
  'a transaction': ['MULTI', 'INCR n', 'HINCRBY h f 1', 'EXEC'],
  'a read-only transaction': ['MULTI', 'GET n', 'HGET h f', 'EXEC'],
  'a transaction that publishes': ['MULTI', 'INCR n', 'PUBLISH channel m', 'EXEC'],
  'a discarded transaction': ['MULTI', 'BLPOP list 0', 'KEYS *', 'DISCARD'],
  'a script': [script("'INCR',KEYS[1]")],
  'a read of a string': ['GET n', 'STRLEN n'],
  'a read of a key': ['EXISTS n', 'TYPE h', 'TTL n'],
  'a collection': ['HINCRBY h f 1', 'HGETALL h'],
  'a large collection': ['RPUSH list x', 'LRANGE list -2 -1', 'LLEN list'],
  'a chunked string': ['SETBIT bits 7 1', 'BITCOUNT bits 0 0', 'SETBIT bits 7 0'],
  'a stream': ['XADD s 1-* f v', 'XREAD COUNT 1 STREAMS s 0', 'XREADGROUP GROUP g c COUNT 1 STREAMS s >'],
  JSON: ['JSON.NUMINCRBY j $.n 1', 'JSON.GET j $.n'],
  'DURE.WITH': ['DURE.WITH PC/EC DO INCR n', 'DURE.WITH PC/EC DO GET n'],
  PUBLISH: ['PUBLISH channel m', 'SPUBLISH n m'],
  SELECT: ['SELECT 1', 'INCR n', 'SELECT 0'],
  "a library's commands": ['PING', 'CLIENT SETNAME app', 'CLIENT GETNAME', 'CLIENT SETINFO LIB-NAME x'],
};

function start(): { cluster: CommandCluster; client: PumpedClient; entries: () => number } {
  const cluster = new CommandCluster().settled(200);
  const loader = cluster.client('n1');
  loader.askAndWait(['RPUSH', 'list', ...Array.from({ length: 2000 }, () => 'v'.repeat(200))]);
  loader.askAndWait('SETBIT bits 8000000 1', 'JSON.SET j $ {"n":0}', 'XGROUP CREATE s g $ MKSTREAM');
  loader.askAndWait('RPUSH list x', 'SETBIT bits 0 1');
  const leader = leaderOf(cluster, 'n')!;
  const { log } = replicaOf(cluster, leader, 'n');
  const client = cluster.client(cluster.ids.find((id) => id !== leader)!);
  return { cluster, client, entries: () => log.entries.last.index };
}

describe('one commit serves', () => {
  const [pipelined, serial] = [start(), start()];
  for (const [name, first] of Object.entries(families)) {
    it(`${name} beside every other family`, () => {
      for (const [other, second] of Object.entries(families)) {
        const lines = ['INCR begin', ...first, ...second, ...first, 'INCR end'];
        const before = pipelined.entries();
        // Without a chunk, no command knows of the later ones.
        const replies = awaitReplies(pipelined.cluster, pipelined.client.sendAll(lines));
        assert.equal(pipelined.entries() - before, 1, `the commits with ${other}`);
        assert.deepEqual(
          replies,
          lines.map((line) => serial.client.askAndWait(line)),
          other,
        );
      }
    });
  }
});

describe('a pipeline', () => {
  it('waits once for a WATCH', () => {
    const { cluster, client, entries } = start();
    const before = entries();
    const answers = client.sendAll([
      'INCR n',
      'WATCH n',
      'MULTI',
      'INCR n',
      'EXEC',
      'INCR n',
      'GET n',
      'INCR n',
    ]);
    assert.deepEqual(awaitReplies(cluster, answers).slice(4), ['*1|:2|', ':3|', '$1|3|', ':4|']);
    assert.equal(entries() - before, 2);
  });

  it('keeps the database that it selects while an EXEC is in flight', () => {
    const { cluster, client } = start();
    awaitReplies(cluster, client.sendAll(['MULTI', 'SET n 0', 'PING', 'EXEC', 'SELECT 2', 'SET n 2']));
    assert.equal(client.askAndWait('GET n'), '$1|2|');
  });

  it('publishes its messages in order, and after its earlier writes', () => {
    const { cluster, client } = start();
    const subscriber = cluster.client('n1');
    subscriber.askAndWait('SUBSCRIBE channel');
    let count = 0;
    const senders = [
      () => [`PUBLISH channel m${++count}`],
      () => [script(`'PUBLISH','channel','m${++count}'`)],
      () => ['MULTI', 'INCR n', `PUBLISH channel m${++count}`, `PUBLISH channel m${++count}`, 'EXEC'],
      () => ['MULTI', script(`'PUBLISH','channel','m${++count}'`), 'EXEC'],
    ];
    for (const a of senders)
      for (const b of senders)
        for (const c of senders) awaitReplies(cluster, client.sendAll(['INCR n', ...a(), ...b(), ...c()]));
    cluster.advance(100);
    assert.deepEqual(
      subscriber.client.messages.map((message) => /\|m(\d+)\|/.exec(message)![1]),
      Array.from({ length: count }, (_, at) => String(at + 1)),
    );

    const sent = subscriber.client.messages.length;
    client.held = [];
    const answers = client.sendAll(['INCR n', 'PUBLISH channel last', 'INCR n']);
    cluster.advance(100);
    assert.deepEqual([subscriber.client.messages.length, client.held.length], [sent, 2]);
    for (const request of client.held) request();
    assert.equal(awaitReplies(cluster, answers)[1], ':1|');
  });
});
