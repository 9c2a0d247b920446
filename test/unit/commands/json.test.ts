/** The JSON commands: their replies and limits, and documents in transactions, scripts, notifications and a failover. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString, bytesOf } from '../../../src/base/bytes.ts';
import { CodedError } from '../../../src/base/errors.ts';
import { EXEC_TRANSACTION, PIPELINE_TRANSACTION } from '../../../src/commands/transactions/codec.ts';
import { WorkBudget } from '../../../src/json/budget.ts';
import { Outline } from '../../../src/json/outline.ts';
import type { TransactionFunction } from '../../../src/node/api/api.ts';
import { EVENTS_METADATA_KEY } from '../../../src/node/api/events.ts';
import { FeedWriter } from '../../../src/node/logged/feed/feed-writes.ts';
import { OWN_REPLY_LIMITS } from '../../../src/resp/long-reply.ts';
import { ReplyParser } from '../../../src/resp/reply-parser.ts';
import { PART_LIMITS } from '../../../src/rows/parts.ts';
import { encoded } from '../../support/fake-server.ts';
import {
  AS_IN_REDIS,
  DOCUMENTED,
  describeReply,
  exchangesOf,
  isExpected,
} from '../../support/json-transcripts.ts';
import type { PumpedCluster, PumpedOptions } from '../../support/pumped-cluster.ts';
import { awaitReplies, clusterWithClient, shown } from '../../support/pumped-commands.ts';
import { advanceUntil, directionsOf, holdAll, hop } from '../../support/pumped-faults.ts';
import { leaderOf, replicaOf } from '../../support/pumped-logs.ts';
import { OPERATIONS } from '../../support/scripts.ts';

function setUp(options: PumpedOptions = {}) {
  const { cluster, client } = clusterWithClient('n2', options);
  const ask = (...args: readonly string[]): string => {
    const answer = client.send(args);
    advanceUntil(cluster, () => !answer.pending);
    const parser = new ReplyParser(OWN_REPLY_LIMITS);
    parser.push(encoded(answer.reply!, client.client.session.protocol));
    return describeReply(parser.next()!);
  };
  const play = (transcript: string): void => {
    for (const { args, expected } of exchangesOf(transcript)) {
      const reply = ask(...args);
      if (!isExpected(reply, expected))
        assert.fail(`${args.join(' ').slice(0, 100)} gave ${reply.slice(0, 200)}, not ${expected}`);
    }
  };
  return { cluster, client, ask, play };
}

/** Runs one iteration of each node, and delivers one frame in each direction. */
function iterate(cluster: PumpedCluster): void {
  cluster.endIterations();
  for (const [from, to] of directionsOf(cluster))
    if (cluster.waiting(from, to).length > 0) cluster.deliver(from, to);
}

for (const [title, transcripts] of [
  ["the examples of Redis's documentation", DOCUMENTED],
  ['the replies of Redis', AS_IN_REDIS],
] as const) {
  describe(title, () => {
    for (const [name, transcript] of Object.entries(transcripts)) it(name, () => setUp().play(transcript));
  });
}

describe('a JSON command', () => {
  it('changes nothing after invalid input, and names the position', () => {
    setUp().play(`
      JSON.SET k $ {"n":1,"a":[[1,2],[]]}
      JSON.SET k $.n {"x":1,} → -…line 1 column 8; nothing was written
      JSON.SET k $.a[ 1 → -…nothing was written
      JSON.GET k $.n $.a[ → -…ERR
      JSON.ARRAPPEND k $.a 1 nul → -…expected value
      JSON.ARRINSERT k $.a[*] 1 0 → -ERR index out of bounds
      JSON.ARRPOP k $.a last → -…not an integer
      JSON.DEL k $.n $.a → -…wrong number of arguments
      JSON.GET k INDENT → -…wrong number of arguments
      JSON.MSET k $.n 2 j $ → -…wrong number of arguments
      JSON.MSET k $.n 2 j $ { → -…nothing was written
      JSON.MSET k $.n 2 j $.x 1 → -…at the root
      JSON.MSET j $ 1 k $.x.y 1 → -…path 2 is not within an object
      JSON.MGET k j . → ('{"n":1,"a":[[1,2],[]]}' null)
      JSON.MSET j $ {} j $.x [] k $.n 2 j $.y 1
      JSON.MGET k j . → ('{"n":2,"a":[[1,2],[]]}' '{"x":[],"y":1}')`);
  });

  it('calculates integers exactly, and refuses an overflow', () => {
    setUp().play(`
      JSON.SET k $ [1,9223372036854775806,-9223372036854775808,18446744073709551614,-1,2]
      JSON.NUMINCRBY k $[0,1] 2 → -…numeric overflow
      JSON.NUMINCRBY k $[0,1] 1 → '[2,9223372036854775807]'
      JSON.NUMINCRBY k $[2] -1 → -…numeric overflow
      JSON.NUMMULTBY k $[2] -1 → -…numeric overflow
      JSON.NUMINCRBY k $[3] 1 → '[18446744073709551615]'
      JSON.NUMINCRBY k $[3] 1 → -…numeric overflow
      JSON.NUMPOWBY k $[4] 9223372036854775807 → '[-1]'
      JSON.NUMPOWBY k $[5] 9223372036854775807 → -…numeric overflow
      JSON.NUMPOWBY k $[5] 63 → -…numeric overflow
      JSON.NUMPOWBY k $[5] -1 → '[0.5]'
      JSON.NUMMULTBY k $[1] 2.0 → '[1.8446744073709552e19]'`);
  });

  it('keeps nesting within 128 levels', () => {
    const nested = (levels: number): string => '['.repeat(levels) + ']'.repeat(levels);
    setUp().play(`
      JSON.SET k $ ${nested(129)} → -…128 levels
      JSON.SET k $ {"a":[]}
      JSON.SET k $.a ${nested(128)} → -…128 levels
      JSON.SET k $.b ${nested(128)} → -…128 levels
      JSON.MERGE k $.a ${nested(128)} → -…128 levels
      JSON.ARRAPPEND k $.a 1 ${nested(127)} → -…128 levels
      JSON.ARRAPPEND k $.a ${nested(126)} → (1)
      JSON.MERGE k $.b ${nested(127)}
      JSON.RESP k $ → ?
      MULTI
      JSON.RESP k $ → +QUEUED
      JSON.CLEAR k → +QUEUED
      EXEC → ?`);
  });

  it('refuses to multiply a value into a huge document or reply', () => {
    const long = 'x'.repeat(100_000);
    const repeated = `$[${Array(1000).fill(0).join()}]`;
    setUp().play(`
      JSON.SET k $ [${Array(1000).fill('[]').join()}]
      JSON.SET k $[*] "${long}" → -…the document would have
      JSON.ARRAPPEND k $[*] "${long}" → -…the document would have
      JSON.MERGE k $[*] "${long}" → -…the document would have
      JSON.GET k INDENT ${long} → -…the reply would take
      JSON.ARRAPPEND k ${repeated} "${long.slice(0, 5000)}" → -…too much work
      JSON.DEBUG MEMORY k → 3001
      JSON.SET k $ ["${long}"]
      JSON.GET k ${repeated} → -…ERR
      JSON.MGET ${'k '.repeat(400)}. → -…the reply would take
      JSON.MGET ${'k '.repeat(1000)}$..none → -…ERR
      JSON.GET k ${'$ '.repeat(1025)}$ → -…at most 1024 paths
      JSON.SET k $ [[${Array(1000).fill(0).join()}]]
      JSON.RESP k ${repeated} → -…the reply would take`);
  });

  it('refuses work that multiplies a document by its arguments', () => {
    const object = (count: number, value: string): string =>
      `{${Array.from({ length: count }, (_, at) => `"${at}":${value}`)}}`;
    const member = object(1000, '0');
    setUp().play(`
      JSON.SET k $ [${Array(200).fill('{}')}]
      JSON.MERGE k $[0:20] ${object(10_000, 'null')}
      JSON.MERGE k $[*] ${object(10_000, 'null')} → -…too much work
      JSON.SET k $ [[${Array(50).fill(member)}]]
      JSON.ARRINDEX k $[0] ${member.replace(':0', ':1')} → (-1)
      JSON.ARRINDEX k $[${Array(3000).fill(0)}] ${member.replace(':0', ':1')} → -…too much work`);
  });

  it('takes many paths, long ones too', () => {
    const { ask } = setUp();
    const names = Array.from({ length: 5000 }, (_, at) => `u${at}`);
    ask('JSON.SET', 'k', '$', `{${names.map((name) => `"${name}":{"text":"${'x'.repeat(80)}","n":1}`)}}`);
    const paths = names.slice(-1000).map((name) => `$.${name}.n`);
    assert.equal(ask('JSON.MSET', ...paths.flatMap((path) => ['k', path, '2'])), '+OK');
    assert.equal(ask('JSON.GET', 'k', ...paths), `'{${paths.map((path) => `"${path}":[2]`)}}'`);
    const long = names.slice(0, 30).map((name) => `$${'.a'.repeat(8000)}.${name}`);
    assert.equal(ask('JSON.GET', 'k', ...long), `'{${long.map((path) => `"${path}":[]`)}}'`);
  });

  it('lets other clients run while it reads or writes for long', () => {
    const { cluster, client } = setUp({ limits: { stepsPerSlice: 1 } });
    const text = `[${Array(100_000).fill('{"a":[1]}')}]`;
    const other = cluster.client('n2');
    for (const [reply, ...args] of [
      ['+OK|', 'JSON.SET', 'k', '$', text],
      ['$2|[]|', 'JSON.GET', 'k', '$..b'],
      [':100000|', 'JSON.CLEAR', 'k', '$[*].a'],
    ]) {
      const answer = client.send(args);
      const write = other.send('SET other 1');
      for (let rounds = 0; rounds < 20 && write.pending; rounds++) iterate(cluster);
      assert.deepEqual([write.pending, answer.pending], [false, true], args[0]);
      advanceUntil(cluster, () => !answer.pending);
      assert.equal(shown(answer), reply);
    }
  });

  it('pauses only in its turn, so that one command at a time holds its matches', () => {
    const { cluster, ask } = setUp({ limits: { stepsPerSlice: 1 } });
    const keys = ['a', 'b', 'c', 'd'];
    for (const key of keys) ask('JSON.SET', key, '$', `[[${Array(400).fill(0)}]]`);
    const { isPauseDue } = WorkBudget.prototype;
    const paused: WorkBudget[] = [];
    WorkBudget.prototype.isPauseDue = function () {
      return isPauseDue.call(this) && paused.push(this) > 0;
    };
    try {
      const answers = keys.map((key) =>
        cluster.client('n2').send(`JSON.SET ${key} $[${Array(400).fill(0)}][*] 1`),
      );
      advanceUntil(cluster, () => answers.every(({ pending }) => !pending));
      assert.equal(answers.map(shown).join(''), '+OK|'.repeat(keys.length));
    } finally {
      WorkBudget.prototype.isPauseDue = isPauseDue;
    }
    assert.equal(paused.filter((budget, at) => budget !== paused[at - 1]).length, keys.length);
  });

  for (const nodes of [1, 3])
    it(`spreads a pipeline of slow reads over several iterations, on ${nodes} nodes`, (t) => {
      const { cluster, client } = clusterWithClient('n1', { nodes, replicas: nodes });
      const indexes = Array.from({ length: 200 }, (_, at) => at);
      client.askAndWait(`JSON.SET k $ [${indexes}]`);
      const { find } = Outline.prototype;
      const slowFind = t.mock.method(
        Outline.prototype,
        'find',
        function (this: Outline, ...args: Parameters<Outline['find']>) {
          for (const id of cluster.ids) cluster.machine(id).clock.monotonicMs++;
          return find.apply(this, args);
        },
      );
      const answers = indexes.map((at) => client.send(`JSON.GET k .[${at}]`));
      for (let rounds = 0; rounds < 200 && answers.some(({ pending }) => pending); rounds++) {
        assert.ok(slowFind.mock.callCount() <= 45, `${slowFind.mock.callCount()} reads in a row`);
        slowFind.mock.resetCalls();
        iterate(cluster);
      }
      assert.deepEqual(
        answers.map((answer) => Number(shown(answer).split('|')[1])),
        indexes,
      );
    });

  it('shares one entry with the other changes of its document, each of which can still fail alone', () => {
    const { cluster, client, ask } = setUp({
      limits: { parts: { ...PART_LIMITS, indexBytesMax: 2_000_000 } },
    });
    const names = Array.from({ length: 100 }, (_, at) => `u${at}`);
    ask('JSON.SET', 'k', '$', `{${names.map((name) => `"${name}":{"text":"${'x'.repeat(2000)}","n":0}`)}}`);
    const { entries } = replicaOf(cluster, leaderOf(cluster, 'k')!, 'k').log;
    const before = entries.last.index;
    const increments = names.map((name) => `JSON.NUMINCRBY k .${name}.n 1`);
    const failing = ['JSON.MSET k $.u0.n 9 k $.x.y 1', 'JSON.NUMINCRBY k $..n 9223372036854775807'];
    const answers = [
      ...increments,
      ...failing,
      'MULTI',
      ...increments,
      ...failing,
      ...increments,
      'EXEC',
    ].map((each) => client.send(each));
    advanceUntil(cluster, () => answers.every(({ pending }) => !pending));
    assert.equal(entries.last.index - before, 1);
    assert.equal(ask('JSON.GET', 'k', '$..n'), `'[${names.map(() => 3)}]'`);
  });

  const largeText = `[${Array(100).fill(0)},"${'x'.repeat(200_000)}"]`;

  for (const [name, commands] of Object.entries<(at: number) => string[]>({
    EXPIRE: (at) => ['JSON.NUMINCRBY k .[0] 1', `EXPIRE k ${1000 + at}`],
    COPY: () => ['COPY k {k}2 REPLACE'],
  }))
    it(`ends a batch before the versions that ${name} keeps in it exhaust the memory`, () => {
      const { cluster, client } = clusterWithClient('n1', {
        limits: { parts: { ...PART_LIMITS, indexBytesMax: 16_000_000 } },
      });
      client.askAndWait(`JSON.SET k $ ${largeText}`);
      const answers = client.sendAll(Array.from({ length: 60 }, (_, at) => commands(at)).flat());
      assert.equal(
        awaitReplies(cluster, answers).find((reply) => reply.startsWith('-')),
        undefined,
      );
    });

  it('ends a batch once its records for the change feed fill it', (t) => {
    const { cluster, client } = clusterWithClient('n1');
    assert.equal(client.askAndWait('DURE.CHANGES ENABLE ALL'), '+OK|');
    cluster.advance(1000);
    client.askAndWait(`JSON.SET k $ ${largeText}`);
    const { mock } = t.mock.method(FeedWriter.prototype, 'withRecords');
    // Each changes so many values that the whole document is recorded.
    awaitReplies(cluster, client.sendAll(Array(60).fill('JSON.NUMINCRBY k $[*] 1')));
    const counts = mock.calls.map(({ arguments: [batch] }) => batch.records.length);
    assert.ok(counts.length > 1 && Math.max(...counts) < 30, `records in each batch: ${counts}`);
  });

  it('stops parsing an argument at the size limit', () => {
    const { ask } = setUp();
    const invalidAtItsEnd = `[${`"${'x'.repeat(1_000_000)}",`.repeat(10)}}`;
    assert.match(ask('JSON.ARRINDEX', 'k', '$', invalidAtItsEnd), /more than 8388608 bytes/);
  });

  it('bounds the memory of all documents that a transaction writes', () => {
    const { ask } = setUp({ limits: { parts: { ...PART_LIMITS, indexBytesMax: 2_000_000 } } });
    const script = `
      for _, key in ipairs(KEYS) do
        redis.call('JSON.SET', key, '$', '[' .. string.rep('0,', 299) .. '0]')
        redis.call('JSON.SET', key, '$[*]', '"' .. string.rep('x', 1000) .. '"')
      end`;
    const keys = Array.from({ length: 10 }, (_, at) => `{a}${at}`);
    assert.match(ask('EVAL', script, '10', ...keys), /bytes of JSON documents .*nothing was written/);
    assert.equal(ask('EXISTS', ...keys), '4');
    assert.equal(ask('EVAL', script, '3', ...keys), 'null');
    assert.equal(ask('JSON.SET', 'k', '$', `"${'x'.repeat(1_100_000)}"`), '+OK');
  });

  it('keeps the expiry, also when it replaces the document', () => {
    setUp().play(`
      JSON.SET k $ {"n":1}
      EXPIREAT k 4000000000 → 1
      JSON.NUMINCRBY k $.n 1 → '[2]'
      JSON.SET k $ {"a":1,"b":2}
      JSON.MSET k $.c 3
      JSON.MERGE k $ {"d":4}
      JSON.DEL k $.a → 1
      JSON.CLEAR k → 1
      EXPIRETIME k → 4000000000
      JSON.DEL k → 1
      JSON.SET k $ 1
      TTL k → -1`);
  });

  it('runs in transactions and scripts, where its error does not stop the rest', () => {
    setUp().play(`
      MULTI
      JSON.SET k $ {"n":1} → +QUEUED
      JSON.SET k $.n { → +QUEUED
      JSON.GET k $[ → +QUEUED
      JSON.NUMINCRBY k $.n 1 → +QUEUED
      EXEC → ?
      EVAL redis.pcall('JSON.SET',KEYS[1],'$','{')␣return␣redis.call('JSON.NUMINCRBY',KEYS[1],'.n',1) 1 k → '3'
      EVAL_RO return␣redis.call('JSON.RESP',KEYS[1]) 1 k → (+{ 'n' 3)
      EVAL_RO return␣redis.call('JSON.DEL',KEYS[1]) 1 k → -…read-only
      SET s v
      SCAN 0 TYPE ReJSON-RL COUNT 100000 → ('0' ('k'))`);
  });

  it('is in the ACL category json, and in the module ReJSON', () => {
    const { ask, play } = setUp();
    assert.match(ask('INFO'), /# Modules\r\nmodule:name=ReJSON,ver=80400,/);
    assert.match(ask('COMMAND', 'LIST', 'FILTERBY', 'MODULE', 'ReJSON'), /^\(('json\.[a-z|]+' ?){25,}\)$/);
    play(`
      MODULE LIST → (('name' 'ReJSON' 'ver' 80400 'path' '' 'args' ()))
      ACL SETUSER shop on >secret ~item:* +@json -json.clear
      AUTH shop secret
      JSON.MSET item:1 $ 1 item:2 $ 2
      JSON.MGET item:1 item:2 . → ('1' '2')
      JSON.DEBUG MEMORY item:1 → 1
      JSON.MSET item:1 $ 3 other $ 4 → -…NOPERM
      JSON.MGET item:1 other . → -…NOPERM
      JSON.DEBUG MEMORY other → -…NOPERM
      JSON.CLEAR item:1 → -…NOPERM
      GET item:1 → -…NOPERM`);
  });

  it('reveals nothing by a filter to a user who may only write', () => {
    setUp().play(`
      ACL SETUSER feeder on >secret %W~* +@json
      AUTH feeder secret
      JSON.SET k $ {"pin":4711,"asks":"why?"}
      JSON.MSET k $.n 1 j $ "?"
      JSON.MERGE k $.n "?"
      JSON.DEBUG MEMORY k $[?(@>4000)] → -…NOPERM
      JSON.SET k $[?(@>4000)] 0 XX → -…NOPERM
      JSON.MSET j $ 1 k $[?(@>4000)] 0 → -…NOPERM
      JSON.MERGE k $[?(@>4000)] 0 → -…NOPERM
      JSON.DEL k $[?(@>4000)] → -…NOPERM
      JSON.FORGET k $[?(@>4000)] → -…NOPERM
      JSON.DEL k $.n → 1`);
  });

  it('emits its event in the class of modules, if it wrote', () => {
    const { cluster, play } = setUp();
    const listener = cluster.client('n1');
    listener.ask('SUBSCRIBE __keyspace@0__:k');
    const enable = (classes: string): void => {
      listener.node.setMetadata(new Map([[EVENTS_METADATA_KEY, bytesOf(classes)]]), () => {});
      cluster.advance(200, 50);
    };
    enable('Kg');
    play('JSON.SET k $ 1');
    enable('Kgd');
    play(`
      JSON.SET k $ {"n":1,"a":[]}
      JSON.SET k $.n 1
      JSON.SET k $.n 2 NX → null
      JSON.NUMINCRBY k $.a 1 → '[null]'
      JSON.ARRPOP k $.a → (null)
      JSON.NUMINCRBY k $.n 1 → '[2]'
      JSON.MSET k $.n 3 j $ 1
      JSON.FORGET k → 1`);
    cluster.advance(50);
    assert.deepEqual(
      listener.client.messages.map((message) => message.split('|').at(-2)),
      ['json.set', 'json.set', 'json.numincrby', 'json.mset', 'json.del'],
    );
  });

  it('invalidates the key for a client that tracks it', () => {
    const { cluster, play } = setUp();
    cluster.advance(2000, 50);
    play('JSON.SET k $ {"n":1}');
    const cache = cluster.client('n1');
    cache.askAndWait('HELLO 3', 'CLIENT TRACKING ON');
    cache.askAndWait('JSON.GET k $.n');
    cache.client.messages.length = 0;
    play(`JSON.NUMINCRBY k $.n 1 → '[2]'`);
    cluster.advance(50);
    assert.deepEqual(cache.client.messages, ['>2|$10|invalidate|*1|$1|k|']);
  });
});

it('a command that the leader does not know does not fail the rest of its pipeline', () => {
  const updates = new Map(OPERATIONS);
  for (const name of [EXEC_TRANSACTION, PIPELINE_TRANSACTION]) {
    const known = OPERATIONS.get(name)!;
    const withoutJson: TransactionFunction = {
      ...known,
      prepare(args, key) {
        if (args.some((arg) => byteString(arg) === 'JSON.SET'))
          throw new CodedError('unsupported', 'fail', 'this node does not know a command of the transaction');
        return known.prepare!(args, key);
      },
    };
    updates.set(name, withoutJson);
  }
  const { cluster, client } = setUp({ updates, policy: 'PA/EL' });
  const answers = ['INCR {a}n', 'INCR {a}n', 'JSON.SET {a}k $ 1', 'INCR {a}n'].map((each) =>
    client.send(each),
  );
  advanceUntil(cluster, () => answers.every(({ pending }) => !pending));
  assert.match(answers.map(shown).join(''), /^:1\|:2\|-ERR this node does not know[^|]*\|:3\|$/);
});

it("100 clients that increment different fields of one document lose nothing in its leader's death", () => {
  const { cluster, ask } = setUp();
  const rounds = 10;
  const fields = Array.from({ length: 100 }, (_, at) => `f${at}`);
  const documentOf = (count: number): string =>
    JSON.stringify(Object.fromEntries(fields.map((name) => [name, count])));
  ask('JSON.SET', 'k', '$', documentOf(0));
  const leader = leaderOf(cluster, 'k')!;
  const others = cluster.ids.filter((id) => id !== leader);
  const workers = fields.map((field, at) => {
    const client = cluster.client(others[at % 2]!);
    const send = () => client.send(`JSON.NUMINCRBY k .${field} 1`);
    return { send, answer: send(), done: 0 };
  });
  let isKilled = false;
  holdAll(cluster);
  for (let hops = 0; hops < 5000 && workers.some(({ done }) => done < rounds); hops++) {
    hop(cluster, isKilled ? 10 : 1);
    for (const worker of workers) {
      if (worker.answer.pending || worker.done === rounds) continue;
      assert.equal(shown(worker.answer).split('|')[1], String(++worker.done));
      if (worker.done < rounds) worker.answer = worker.send();
    }
    if (isKilled || workers.some(({ done }) => done < 3)) continue;
    // The next increments reach the leader, and then its followers. It dies before it has their acknowledgements.
    cluster.endIterations();
    hop(cluster);
    hop(cluster);
    assert.ok(workers.some(({ answer }) => answer.pending));
    cluster.kill(leader);
    isKilled = true;
  }
  assert.ok(isKilled);
  const read = cluster.client(others[0]!).send('JSON.GET k');
  for (let hops = 0; hops < 100 && read.pending; hops++) hop(cluster);
  assert.equal(shown(read).split('|')[1], documentOf(rounds));
});
