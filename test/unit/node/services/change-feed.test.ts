/** The change feed's records, order, cursors and retention. The simulation checks it under faults, and the replication tests against Redis. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString, bytesOf } from '../../../../src/base/bytes.ts';
import { packArguments } from '../../../../src/base/packed-arguments.ts';
import {
  CursorExpired,
  type FeedChangeDone,
  FeedOff,
  type FeedOptions,
  type FeedPage,
  type FeedPageDone,
  type FeedRead,
} from '../../../../src/node/api/changes.ts';
import { EVENTS_METADATA_KEY } from '../../../../src/node/api/events.ts';
import { type Message, TOPIC_PATTERN } from '../../../../src/node/api/pubsub.ts';
import type { SnapshotDone, SnapshotReader } from '../../../../src/node/api/snapshot.ts';
import { SnapshotFilter } from '../../../../src/node/api/snapshot-changes.ts';
import { policyFor } from '../../../../src/policy/policy.ts';
import { compareFeedPositions, type FeedPosition } from '../../../../src/rows/feed-position.ts';
import { type FeedRecord, isFeedRowKey } from '../../../../src/rows/feed-rows.ts';
import { isRowKey, rowKeyOf } from '../../../../src/rows/key.ts';
import { isRowIntact, rowValue, tombstoneOf } from '../../../../src/rows/row.ts';
import { setPolicy } from '../../../support/cluster-state.ts';
import { type PumpedOptions, pumpedMember } from '../../../support/pumped-cluster.ts';
import { PumpedClient } from '../../../support/pumped-commands.ts';
import { leaderOf } from '../../../support/pumped-logs.ts';
import { OPERATIONS } from '../../../support/scripts.ts';
import { TopologyCluster } from '../../../support/topology-cluster.ts';

class Fixture {
  readonly cluster: TopologyCluster;
  client: PumpedClient;
  cursor: FeedRead['after'] = 'oldest';

  constructor(options: PumpedOptions = {}, feed: Partial<FeedOptions> | null = {}) {
    this.cluster = new TopologyCluster({ updates: OPERATIONS, ...options });
    this.cluster.allowGaps();
    this.client = new PumpedClient(this.cluster, 'n1');
    if (feed !== null) assert.equal(this.enable(feed), undefined);
  }

  enable(options: Partial<FeedOptions>): Error | undefined {
    const call = this.cluster.call<FeedChangeDone>('enable');
    this.cluster.node('n1').changes.enable(options, call.done);
    return this.cluster.answered(call).error;
  }

  begin(read: Partial<FeedRead>, id = 'n1') {
    const call = this.cluster.call<FeedPageDone>('read');
    this.cluster.node(id).changes.read({ after: this.cursor, countMax: 1000, ...read }, call.done);
    return call;
  }

  page(read: Partial<FeedRead> = {}, id = 'n1'): FeedPage {
    const { error, value } = this.cluster.answered(this.begin(read, id));
    if (error !== undefined) throw error;
    return value as FeedPage;
  }

  /** Returns the records since the last call. */
  records(id = 'n1', countMax = 1000): FeedRecord[] {
    const records: FeedRecord[] = [];
    for (let pages = 0; pages < 10_000; pages++) {
      const page = this.page({ countMax }, id);
      this.cursor = page.cursor;
      if (page.records.length === 0) return records;
      records.push(...page.records);
    }
    assert.fail('the feed has an end');
  }

  snapshot(after: FeedPosition): SnapshotReader {
    const call = this.cluster.call<SnapshotDone>('snapshot');
    this.cluster.node('n1').readSnapshot(call.done, after);
    return this.cluster.answered(call).value as SnapshotReader;
  }

  keysOf(reader: SnapshotReader): string[] {
    const keys: string[] = [];
    for (let page: readonly { key: string }[] | undefined = []; page !== undefined;) {
      keys.push(...page.map(({ key }) => key));
      const call = this.cluster.call<Parameters<SnapshotReader['next']>[0]>('page');
      reader.next(call.done);
      page = this.cluster.answered(call).value as typeof page;
    }
    return keys.sort();
  }

  /** Runs commands one after another, and returns their records. */
  run(...commands: readonly (string | readonly string[])[]): string[] {
    for (const command of commands) assert.doesNotMatch(this.client.askAndWait(command), /^-/);
    return this.records().map(textOf);
  }

  /** Returns the bytes that one replica stores beside its rows while `run` runs. */
  loggedBytesOf(run: () => void): number {
    const { storage } = this.cluster.machine('n2');
    const write = storage.write.bind(storage);
    let bytes = 0;
    storage.write = (writes, ...rest) => {
      for (const { key, value } of writes) if (!isRowKey(key)) bytes += value?.length ?? 0;
      write(writes, ...rest);
    };
    run();
    this.cluster.advance(200, 20);
    Reflect.deleteProperty(storage, 'write');
    return bytes;
  }

  storedRowCount(id: string): number {
    let count = 0;
    const query = { from: '\0', to: '\xff', limit: 10_000 };
    this.cluster.machine(id).storage.range(query, (_, entries) => {
      count = entries.filter(({ key }) => isFeedRowKey(key)).length;
    });
    return count;
  }
}

function textOf({ commands }: FeedRecord): string {
  return commands
    .map(({ database, name, args }) =>
      [...(database === 0 ? [] : [`db${database}`]), name, ...args.map((arg) => byteString(arg))].join(' '),
    )
    .join('; ')
    .replaceAll(/dure:marker:\w+/g, 'MARKER');
}

const far = 4_000_000_000_000;

describe('a record', () => {
  it('has the effect of a command, and a command without one has no record', () => {
    const feed = new Fixture();
    assert.deepEqual(
      feed.run(
        'SET a 1',
        'INCR a',
        'SET a 9 NX',
        'GET a',
        'DEL b',
        `PEXPIREAT a ${far}`,
        'INCR a',
        'PERSIST a',
        'DEL a',
      ),
      ['SET a 1', 'SET a 2', `PEXPIREAT a ${far}`, `SET a 3 PXAT ${far}`, 'PERSIST a', 'DEL a'],
    );
    assert.deepEqual(
      feed.run('SADD s x', 'SPOP s', 'ZINCRBY z 1.5 m', 'ZINCRBY z 1 m', 'HSET h f 1 g 2', 'HDEL h f'),
      [
        'DEL s; SADD s x',
        'DEL s',
        'DEL z; ZADD z 1.5 m',
        'ZADD z 2.5 m',
        'DEL h; HSET h f 1 g 2',
        'HDEL h f',
      ],
    );
    assert.deepEqual(
      feed.run('RPUSH l b c d', 'LPUSH l a', 'LMOVE l l LEFT RIGHT', 'LREM l 1 c', 'LINSERT l AFTER b x'),
      [
        'DEL l; RPUSH l b c d',
        'LPUSH l a',
        'RPUSH l a; LPOP l 1',
        'LSET l 1 MARKER; LREM l 1 MARKER',
        'LSET l 0 MARKER; LINSERT l AFTER MARKER x; LSET l 0 b',
      ],
    );
    feed.cluster.finish();
  });

  it('holds a whole transaction or script, also across groups and databases, with its flushes', () => {
    const feed = new Fixture({ nodes: 5 });
    const [one, other] = [feed.cluster.keyNotAt('n1'), feed.cluster.keyNotAt('n3')];
    assert.deepEqual(feed.run('MULTI', `INCR ${one}`, `INCR ${other}`, `INCR ${one}`, 'EXEC'), [
      `SET ${one} 1; SET ${other} 1; SET ${one} 2`,
    ]);
    assert.deepEqual(feed.run(['EVAL', "redis.call('SET','p',1) redis.call('DEL','p')", '0']), [
      'SET p 1; DEL p',
    ]);
    assert.match(feed.client.askAndWait(['EVAL', "redis.call('GET','p') error('no')", '0']), /^-/);
    assert.deepEqual(feed.run('FLUSHALL', 'SELECT 2', 'MULTI', 'SET a 1', 'FLUSHDB', 'SET b 2', 'EXEC'), [
      'FLUSHALL',
      'db2 SET a 1; db2 FLUSHDB; db2 SET b 2',
    ]);
    assert.equal(feed.page({ after: 'oldest' }).records.length, 4, 'a flush leaves the feed alone');
    assert.equal(feed.client.askAndWait('SELECT 0', 'DBSIZE'), ':0|');
  });

  it('has nothing of a conditional transaction that fails after it has changed a collection', () => {
    const feed = new Fixture();
    feed.run('SET {t}text x');
    const add = (count: number): string[] => {
      const members = Array.from({ length: count }, (_, at) => `m${at}`);
      return ['{t}set', 'COMMAND', byteString(packArguments(['SADD', ...members].map(bytesOf)))];
    };
    // The effects of a long command are derived when it ends, and those of a short one when the next begins.
    const records = [add(300), [...add(1), ...add(2)]].map(
      (steps) => feed.run(['DURE.TRANSACT', ...steps, '{t}text', 'INCRBY', '1']).length,
    );
    assert.deepEqual([feed.client.askAndWait('EXISTS {t}set'), records], [':0|', [0, 0]]);
    assert.deepEqual(feed.run(['DURE.TRANSACT', ...add(1)]), ['DEL {t}set; SADD {t}set m0']);
  });

  it('is small for a small change of a large value', () => {
    const feed = new Fixture();
    const members = Array.from({ length: 5000 }, (_, at) => `member${at}`);
    feed.run(
      ['SET', 'text', 'x'.repeat(9000)],
      'SETBIT bits 8000000 1',
      ['SADD', 'set', ...members],
      ['RPUSH', 'list', ...members],
    );
    assert.deepEqual(
      feed.run(
        'SETRANGE text 500 ab',
        'APPEND text z',
        'SETBIT bits 9 1',
        'SREM set member7',
        'LSET list 2500 v',
      ),
      [
        'SETRANGE text 500 ab',
        'SETRANGE text 9000 z',
        'SETRANGE bits 1 @',
        'SREM set member7',
        'LSET list 2500 v',
      ],
    );
  });

  it('has only the paths of a document that have changed', () => {
    const feed = new Fixture();
    const long = 'x'.repeat(300);
    feed.run(['JSON.SET', 'd', '$', JSON.stringify({ n: 1, list: [long, 2, 3], long, 'a"b': 1 })]);
    const records = feed.run(
      'JSON.NUMINCRBY d $.n 1',
      'JSON.ARRAPPEND d $.list 4 5',
      'JSON.ARRPOP d $.list 1',
      ['JSON.STRAPPEND', 'd', '$.long', '"y"'],
      ['JSON.MERGE', 'd', '$', '{"n":null,"m":2.0}'],
      ['JSON.SET', 'd', `$['a"b']`, '2'],
    );
    assert.match(records.pop()!, /^JSON.SET d \$ \{"list".*"a\\"b":2,"m":2.0\}$/);
    assert.deepEqual(records, [
      'JSON.SET d $["n"] 2',
      'JSON.ARRINSERT d $["list"] 3 4 5',
      'JSON.DEL d $["list"][1:2]',
      'JSON.STRAPPEND d $["long"] "y"',
      'JSON.SET d $["m"] 2.0; JSON.DEL d $["n"]',
    ]);
  });

  it('is small if the change moves a string into chunks, or fills a hole', () => {
    const feed = new Fixture();
    feed.run(['SET', 'text', 'x'.repeat(500_000)], 'SETBIT bits 8000000 1');
    const [append, setBit] = feed.run('APPEND text yz', 'SETBIT bits 4000001 1');
    assert.equal(append, 'SETRANGE text 500001 \x00; SETRANGE text 500000 yz');
    assert.match(setBit!, /^SETRANGE bits 500000 @; SETRANGE bits \d+ \0$/);
  });

  it('shares a large value with its row, so that the entry has it once', () => {
    const feed = new Fixture();
    const [a, b, c] = ['a'.repeat(10_000), 'b'.repeat(10_000), 'c'.repeat(10_000)] as const;
    const logged = feed.loggedBytesOf(() => feed.run(['MSET', 'x', a, 'y', b]));
    assert.ok(logged > 20_000 && logged < 22_000, `the log has ${logged} bytes`);
    const records = feed.run(
      'MULTI',
      ['SET', 'x', b],
      ['SET', 'x', c],
      ['SET', 'y', a, 'PXAT', String(2 ** 47)],
      'SETRANGE y 0 z',
      'EXEC',
    );
    assert.ok(records.join() === `SET x ${b}; SET x ${c}; SET y ${a} PXAT ${2 ** 47}; SETRANGE y 0 z`);
    feed.cluster.advance(200, 20);
    for (const id of feed.cluster.ids) {
      const { entries } = feed.cluster.machine(id).storage;
      const stored = ['x', 'y'].map((key) => entries.get(rowKeyOf(key))!);
      assert.ok(stored.every((row, at) => isRowIntact(rowKeyOf('xy'[at]!), row)));
      assert.ok(stored.map((row) => byteString(rowValue(row))).join() === `${c},z${a.slice(1)}`);
    }
  });

  it('may be larger than a row and a page', () => {
    const feed = new Fixture({ limits: { pairBytesMax: 8 * 2 ** 20 } });
    const value = Array.from({ length: 700_000 }, (_, at) => String(at).padStart(10)).join('');
    assert.ok(
      feed.run('SET a 1', ['SET', 'big', value], 'SET b 2').join() === `SET a 1,SET big ${value},SET b 2`,
    );
  });

  it('follows the expiry of a key or a field', () => {
    const feed = new Fixture();
    feed.run('SET a 1 PX 500', 'RPUSH l x', 'PEXPIRE l 500', 'HSET h f 1 g 2', 'HPEXPIRE h 500 FIELDS 1 f');
    feed.cluster.advance(8000, 20);
    assert.deepEqual(feed.run().sort(), ['DEL a', 'DEL l', 'HDEL h f']);
  });

  it('follows an expiry once, also if no node was running or the feed was off at that time', () => {
    const feed = new Fixture({ nodes: 1 }, null);
    feed.client.askAndWait('SET early 1 PX 100');
    feed.cluster.advance(200, 20);
    feed.enable({});
    feed.cluster.advance(1000, 20);
    assert.deepEqual(feed.run(), ['DEL early']);
    feed.run('SET a 1 PX 500', 'RPUSH l x', 'PEXPIRE l 500');
    for (const expected of [['DEL a', 'DEL l'], []]) {
      feed.cluster.kill('n1');
      feed.cluster.advance(1000, 20);
      feed.cluster.restart('n1');
      feed.cluster.advance(3000, 20);
      assert.deepEqual(feed.run().sort(), expected);
    }
  });

  it('follows an expiry from an outage that is long enough for the sweep to remove the key', () => {
    const feed = new Fixture({ nodes: 1 });
    const keys = Array.from({ length: 3000 }, (_, at) => `k${at}`);
    feed.client.askAndWait(...keys.map((key) => `SET ${key} 1 PX 5000`));
    feed.cursor = feed.page({ after: 'latest' }).cursor;
    feed.cluster.kill('n1');
    feed.cluster.advance(600_000, 60_000);
    feed.cluster.restart('n1');
    feed.cluster.advance(10_000, 20);
    assert.equal(feed.run().length, keys.length);
  });

  it('follows an expiry whose event was published before the feed began, and that event is not repeated', () => {
    const feed = new Fixture({}, null);
    const events: string[] = [];
    const take = ({ payload }: Message): void => void events.push(byteString(payload));
    feed.cluster.node('n1').setMetadata(new Map([[EVENTS_METADATA_KEY, bytesOf('Ex')]]), assert.ifError);
    feed.cluster.advance(100, 20);
    feed.cluster.node('n2').pubsub.subscribe(TOPIC_PATTERN, ['__key*'], { take }, () => {});
    feed.client.askAndWait('SET early 1 PX 100');
    feed.cluster.advance(1000, 20);
    assert.deepEqual(events, ['early']);
    feed.enable({});
    feed.cluster.advance(5000, 20);
    assert.deepEqual([feed.run(), events], [['DEL early'], ['early']]);
  });

  it('is made on a single node too', () => {
    assert.deepEqual(new Fixture({ nodes: 1 }).run('SET a 1', 'INCR a'), ['SET a 1', 'SET a 2']);
  });
});

describe('the order', () => {
  const keys = Array.from({ length: 30 }, (_, at) => `key${at}`);
  const sets = keys.map((key) => `SET ${key} 1`);

  it("is that of a connection's writes, although the leaders' clocks differ", () => {
    const feed = new Fixture({ nodes: 5 });
    for (const [at, id] of feed.cluster.ids.entries()) feed.cluster.machine(id).clock.wallMs += 40 * at;
    assert.deepEqual(feed.run(...sets), sets);
  });

  it('is the same at every node and for every page size, through a failure and a join', () => {
    const feed = new Fixture({ nodes: 5 });
    const { cluster } = feed;
    for (const command of sets.slice(0, 10)) feed.client.askAndWait(command);
    const leader = keys.map((key) => leaderOf(cluster, key)).find((id) => id !== undefined && id !== 'n1')!;
    cluster.kill(leader);
    for (const command of sets.slice(10, 20)) assert.equal(feed.client.askAndWait(command), '+OK|');
    cluster.restart(leader);
    cluster.advance(3000, 20);
    cluster.add('n6', cluster.mustBegin('n1', { kind: 'join', member: pumpedMember('n6') }));
    for (const command of sets.slice(20)) {
      assert.equal(feed.client.askAndWait(command), '+OK|');
      cluster.advance(100, 20);
    }
    cluster.untilSteady();
    for (const [at, id] of cluster.ids.entries()) {
      feed.cursor = 'oldest';
      assert.deepEqual(feed.records(id, 1 + 3 * at).map(textOf), sets, id);
    }
  });

  it('has no gap while a group has no majority: the read fails', () => {
    const feed = new Fixture({ nodes: 5 });
    feed.run(...sets);
    for (const id of ['n3', 'n4', 'n5']) feed.cluster.kill(id);
    assert.throws(() => feed.page({ after: 'oldest' }, 'n2'), { outcome: 'none' });
    // n1 has the records in its cache, but cannot know that no others follow them.
    assert.throws(() => feed.page(), { outcome: 'none' });
  });
});

describe('a reader', () => {
  it('waits for the next record, and its polls of an idle cluster log nothing', () => {
    const feed = new Fixture({ nodes: 5 });
    feed.run('SET a 1');
    const lastIndexes = () =>
      feed.cluster.ids.flatMap((id) =>
        feed.cluster.node(id).groups.members.replicas.map(({ log }) => log.entries.last.index),
      );
    const call = feed.begin({ after: 'latest', waitMs: 60_000 }, 'n2');
    feed.cluster.advance(200);
    const before = lastIndexes();
    feed.cluster.advance(1000);
    assert.deepEqual([call.isDone, lastIndexes()], [false, before]);
    feed.client.askAndWait('SET b 2');
    assert.deepEqual((feed.cluster.answered(call, 100).value as FeedPage).records.map(textOf), ['SET b 2']);
  });

  it('continues a snapshot with exactly the records that it lacks', () => {
    const feed = new Fixture();
    feed.run('SET a 1');
    const { cursor } = feed.page({ after: 'latest' });
    feed.client.askAndWait('SET b 2');
    const reader = feed.snapshot(cursor);
    feed.client.askAndWait('SET c 3');
    const keys = feed.keysOf(reader);
    const filter = new SnapshotFilter(reader.changes!);
    const lacked = feed.page({ after: cursor }).records.filter(({ position }) => filter.lacks(position));
    assert.deepEqual([keys, lacked.map(textOf), filter.isConfirmed], [['a', 'b'], ['SET c 3'], true]);
    reader.close();
  });

  it('follows a snapshot without a key whose expiry it has recorded, although only the leader had swept that key', () => {
    const feed = new Fixture();
    const { cluster } = feed;
    feed.run('SET k 1 PX 5000');
    cluster.advance(500, 20);
    const leader = leaderOf(cluster, 'k')!;
    const rowKey = rowKeyOf('k');
    cluster.machine(leader).storage.entries.set(rowKey, tombstoneOf(rowKey, cluster.stored(leader, 'k')!));
    cluster.advance(6000, 20);
    assert.deepEqual(feed.run(), ['DEL k']);
    const reader = feed.snapshot(feed.page({ after: 'latest' }).cursor);
    assert.deepEqual(feed.keysOf(reader), []);
    reader.close();
  });
});

describe('retention', () => {
  it('drops old records on every replica, and only a cursor that has missed one expires', () => {
    const feed = new Fixture({}, { retentionMs: 2000 });
    feed.client.askAndWait('SET a 1');
    feed.client.askAndWait('SET b 2');
    const [first, last] = feed.records().map(({ position }) => position) as [FeedPosition, FeedPosition];
    feed.cluster.advance(1500, 20);
    assert.equal(feed.page({ after: first }).records.length, 1);
    feed.cluster.advance(2000, 20);
    assert.throws(() => feed.page({ after: first }), CursorExpired);
    assert.deepEqual(
      feed.cluster.ids.map((id) => feed.storedRowCount(id)),
      [0, 0, 0],
    );
    assert.equal(feed.cluster.node('n1').changes.status!.isCutShort, false);
    feed.cursor = last;
    assert.deepEqual(feed.run('SET c 3'), ['SET c 3']);
  });

  it('keeps the feed within its bytes, also after a restart', () => {
    const bytesMax = 100_000;
    const feed = new Fixture({}, { bytesMax });
    for (let at = 0; at < 100; at++) {
      feed.client.askAndWait(['SET', `key${at}`, 'x'.repeat(5000)]);
      feed.cluster.advance(40, 20);
    }
    feed.cluster.kill('n2');
    feed.cluster.restart('n2');
    feed.cluster.advance(2000, 20);
    const { length } = feed.records();
    assert.ok(length >= 10 && length <= 20, `${length} records`);
    for (const id of feed.cluster.ids) {
      const { bytes } = feed.cluster.node(id).changes.status!;
      assert.ok(bytes > 5000 * length && bytes <= bytesMax, `${id} counts ${bytes} bytes`);
      assert.equal(feed.cluster.node(id).changes.status!.isCutShort, true);
      assert.equal(feed.storedRowCount(id), length);
    }
  });
});

describe('the setting', () => {
  it('begins the feed after the earlier writes, and deletes it when it is turned off', () => {
    const feed = new Fixture({}, null);
    feed.client.askAndWait('SET before 1');
    assert.throws(() => feed.page(), FeedOff);
    assert.equal(feed.enable({}), undefined);
    assert.deepEqual(feed.run('SET a 1'), ['SET a 1']);
    const old = feed.cursor as FeedPosition;
    const call = feed.cluster.call<FeedChangeDone>('disable');
    feed.cluster.node('n2').changes.disable(call.done);
    assert.equal(feed.cluster.answered(call).error, undefined);
    feed.client.askAndWait('SET missed 1');
    feed.cluster.advance(500, 20);
    assert.equal(feed.storedRowCount('n3'), 0);
    assert.equal(feed.enable({}), undefined);
    assert.throws(() => feed.page({ after: old }), CursorExpired);
    assert.ok(compareFeedPositions(feed.cluster.node('n1').changes.status!.floor!, old) > 0);
  });

  it('covers only its prefixes, and only linearizable keys', () => {
    const rules = [
      { prefix: 'shop:cache:', policy: policyFor('PA/EL', 3) },
      { prefix: 'other:', policy: policyFor('PA/EC', 3) },
    ];
    const feed = new Fixture({ rules }, { prefixes: ['shop:'] });
    assert.deepEqual(feed.run('SET shop:a 1', 'SET x 1', 'SET shop:cache:a 1', 'MSET x 2 shop:b 2'), [
      'SET shop:a 1',
      'SET shop:b 2',
    ]);
    assert.deepEqual(feed.cluster.node('n1').changes.status!.uncovered, ['shop:cache:']);
    assert.match(
      setPolicy(feed.cluster, 'n1', 'shop:cache:', policyFor('PC/EC', 3)).error!.message,
      /would add keys to the change feed/,
    );
    assert.equal(setPolicy(feed.cluster, 'n1', 'other:', policyFor('PC/EC', 3)).error, undefined);
  });

  it('refuses a write of a covered key that would bypass the log', () => {
    const feed = new Fixture();
    for (const command of ['SET a 1', 'INCR a', 'RPUSH a x'])
      assert.match(
        feed.client.askAndWait(`DURE.WITH PA/EL DO ${command}`),
        /^-.*change feed covers this key/,
      );
    assert.equal(feed.client.askAndWait('EXISTS a'), ':0|');
  });
});
