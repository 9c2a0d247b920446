/** Within a group, the commands of a connection share their commit, and have the replies that they would have one by one. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { replyBytes } from '../../../src/commands/monitoring/call-size.ts';
import { LARGE_BYTES } from '../../../src/node/api/large-values.ts';
import { awaitReplies, CommandCluster, type PumpedClient } from '../../support/pumped-commands.ts';
import { leaderOf, replicaOf } from '../../support/pumped-logs.ts';

const script = (call: string): string => `EVAL return(redis.call(${call})) 1 n`;

const manyKeys = Array.from({ length: 200 }, (_, at) => `many${at}`);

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
  'a read of several keys': [
    'MGET n other',
    'EXISTS n h',
    'SINTER s1 s2',
    'XREAD COUNT 1 STREAMS s empty 0 0',
  ],
  'many keys': [`MSET ${manyKeys.join(' 1 ')} 1`, `MGET n ${manyKeys.join(' ')}`],
  'an inspection': ['DUMP n', 'OBJECT ENCODING h', 'MEMORY USAGE j', 'PFCOUNT sketch'],
  SORT: ['SADD s1 2 1', 'SORT s1', 'SORT_RO s1 DESC', 'SORT s1 STORE sorted'],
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

  it('counts each lookup of a read once, wherever the read runs', () => {
    const { cluster, client } = start();
    client.askAndWait('SET n 1', 'HSET h f 1');
    const hits = [
      'GET n',
      'HGET h other',
      'LLEN list',
      'GETBIT bits 0',
      'GETEX n EX 99',
      script("'GET',KEYS[1]"),
    ];
    const reads = [...hits, 'HGETALL missing', 'MGET n missing', 'MULTI', 'TTL n', 'GET missing', 'EXEC'];
    for (const send of [
      () => reads.map((line) => client.askAndWait(line)),
      () => awaitReplies(cluster, client.sendChunk(reads)),
      () => awaitReplies(cluster, client.sendChunk(['INCR n', ...reads, 'APPEND n 0'])),
    ]) {
      const before = cluster.lookups();
      send();
      assert.deepEqual(cluster.lookups(), { hits: before.hits + hits.length + 2, misses: before.misses + 3 });
    }
  });

  it('of reads is served by a node whose clock is wrong, as a single read is', () => {
    const { cluster, client } = start();
    cluster.machine(client.node.id).clock.wallMs += 600_000;
    cluster.advance(8000, 20);
    const [write, ...reads] = awaitReplies(cluster, client.sendChunk(['SET n 1', 'JSON.GET j', 'LLEN list']));
    assert.match(write!, /^-TRYAGAIN the clock/);
    assert.deepEqual(reads, ['$7|{"n":0}|', ':2001|']);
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

describe('the messages of a pipeline keep their order', () => {
  const second = "EVAL return(redis.call('PUBLISH','__keyspace@0__:k','second')) 1 a";
  const first = 'PUBLISH __keyspace@0__:k first';
  const sets = Array.from({ length: 30 }, (_, at) => `SET key${at} v`);
  const publishingExec = ['MULTI', 'INCR n', 'PUBLISH other m', 'EXEC'];
  for (const [name, options, events, lines, expected] of [
    ['in a wide transaction', { nodes: 5 }, '', ['SET a 1', first, second, ...sets], 'first,second'],
    ['in a leaderless transaction', { policy: 'PA/EL' }, '', ['INCR a', first, second], 'first,second'],
    ['with keyspace events', {}, 'KA', ['SET k 1', ...publishingExec, 'DEL k', 'SET k 2'], 'set,del,set'],
    [
      'with the event of a miss',
      { nodes: 1, replicas: 1 },
      'KAm',
      ['INCR n', first, 'GET k'],
      'first,keymiss',
    ],
  ] as const)
    it(name, () => {
      const cluster = new CommandCluster(options).settled(200);
      cluster
        .node('n1')
        .setMetadata(new Map([['notify-keyspace-events', Buffer.from(events)]]), assert.ifError);
      cluster.advance(300);
      cluster.client('n1').askAndWait('SUBSCRIBE other');
      const subscriber = cluster.client('n1');
      subscriber.askAndWait('SUBSCRIBE __keyspace@0__:k');
      awaitReplies(cluster, cluster.client(cluster.ids.at(-1)!).sendChunk(lines));
      cluster.advance(50);
      assert.equal(subscriber.client.messages.map((message) => message.split('|').at(-2)).join(), expected);
    });
});

for (const next of ['PUBLISH channel m', 'PING'])
  it(`CLIENT CACHING applies to the next command, although ${next} follows in the same chunk`, () => {
    const cluster = new CommandCluster({ nodes: 5 }).settled(200);
    const client = cluster.client('n2');
    client.askAndWait('HELLO 3', 'CLIENT TRACKING ON OPTIN');
    cluster.advance(1500, 20);
    awaitReplies(cluster, client.sendChunk(['CLIENT CACHING YES', 'GET k', next]));
    // The start of tracking has invalidated all keys.
    client.client.messages.length = 0;
    cluster.client('n1').askAndWait('SET k new');
    cluster.advance(500);
    assert.deepEqual(client.client.messages, ['>2|$10|invalidate|*1|$1|k|']);
  });

describe('large replies behind a write', () => {
  for (const read of [['GET k'], ['MULTI', 'GET k', 'EXEC']])
    it(`to ${read.join('; ')} are not logged, wait for the client, and show no later write`, () => {
      const { cluster, client } = start();
      client.askAndWait(['SET', 'k', new Uint8Array(2 * LARGE_BYTES)]);
      cluster.advance(100);
      const { entries } = cluster.machine('n1').storage;
      const storedBytes = (): number => entries.values().reduce((sum, { length }) => sum + length, 0);
      const before = storedBytes();
      let room = 2;
      const answers = client.sendAll([
        'SET n 1',
        ...Array.from({ length: 10 }, () => read).flat(),
        'APPEND k x',
      ]);
      const values = (): Uint8Array[] =>
        answers.flatMap(({ reply }) => [reply].flat().filter((each) => each instanceof Uint8Array));
      client.client.session.link.hasRoom = () => values().length < room;
      // Together, these waits exceed the timeout of a request.
      for (; room < 10; room += 2) {
        cluster.advance(1500, 50);
        assert.equal(values().length, room);
      }
      assert.ok(storedBytes() - before < LARGE_BYTES);
      room = Infinity;
      assert.equal(awaitReplies(cluster, answers.slice(-1))[0], `:${2 * LARGE_BYTES + 1}|`);
      assert.deepEqual(
        values().map(({ length }) => length),
        Array(10).fill(2 * LARGE_BYTES),
      );
    });

  it('of transactions that write are built only as the client reads them', () => {
    const { cluster, client } = start();
    client.askAndWait(['SET', 'k', new Uint8Array(2 * LARGE_BYTES)]);
    const answers = client.sendChunk(Array(10).fill(['MULTI', 'INCR n', 'GET k', 'EXEC']).flat());
    const counts = (): unknown[] => answers.flatMap(({ reply }) => (Array.isArray(reply) ? [reply[0]] : []));
    client.client.session.link.hasRoom = () => counts().length < 3;
    cluster.advance(500, 20);
    assert.equal(cluster.client('n1').askAndWait('GET n'), '$1|3|');
    client.client.session.link.hasRoom = () => true;
    awaitReplies(cluster, answers.slice(-1));
    assert.deepEqual(counts(), [1, 2, 3, 4, 5, 6, 7, 8, 9, 10]);
  });

  /** Its client reads nothing after the first large reply. */
  function stalled(writes: Parameters<PumpedClient['sendChunk']>[0]) {
    const { cluster, client } = start();
    const other = cluster.client(client.node.id);
    other.askAndWait(['SET', 'k', new Uint8Array(900_000)]);
    cluster.advance(2000, 20);
    const answers = client.sendChunk(['SET n 1', 'GET k', 'GET k', 'GET k', ...writes]);
    client.client.session.link.hasRoom = () => answers[1]!.pending;
    // The writes take the budget while the leader's answer is on its way.
    for (let count = 0; count < 100 && cluster.endIterations(); count++);
    cluster.advance(500, 20);
    return { cluster, client, other, answers };
  }

  it('that a client does not read hold up no change of policy', () => {
    const { other } = stalled(['INCR n']);
    assert.match(other.askAndWait('DURE.POLICY SET job: PA/EL'), /acknowledged.*missed\|\*0\|$/);
  });

  it('that a client does not read hold up no change of policy, although it sends more writes', () => {
    const { cluster, client, other } = stalled([]);
    client.sendChunk(['INCR n', 'INCR n']);
    cluster.advance(100, 20);
    assert.match(other.askAndWait('DURE.POLICY SET job: PA/EL'), /acknowledged.*missed\|\*0\|$/);
  });

  it('that a client does not read hold up no large write of another client', () => {
    const value = new Uint8Array(900_000);
    const { cluster, other, answers } = stalled([
      ['MSET', ...manyKeys.slice(0, 20).flatMap((key) => [key, value])],
    ]);
    const write = other.send(['SET', 'other', value]);
    cluster.advance(100);
    assert.deepEqual([write.pending, answers.at(-1)!.pending], [false, true]);
  });

  for (const read of ['MGET n big', 'DURE.GET big'])
    it(`to ${read} may exceed the limit on the replies of a transaction that writes`, () => {
      const { cluster, client } = start();
      client.askAndWait('SETRANGE big 34000000 x');
      const answers = client.sendChunk(['SET n 1', read, 'INCR n']);
      assert.deepEqual(awaitReplies(cluster, answers.slice(2)), [':2|']);
      assert.ok(replyBytes(answers[1]!.reply!) > 34_000_000);
    });

  it('share the commit up to the threshold', () => {
    const { cluster, client, entries } = start();
    client.askAndWait(['SET', 'k', new Uint8Array(LARGE_BYTES - 100)]);
    const before = entries();
    awaitReplies(cluster, client.sendAll(['INCR n', 'GET k', 'INCR n']));
    assert.equal(entries() - before, 1);
  });
});
