/** The change feed in corner cases: wrong clocks, restarts, lost disks, a deposed leader, and its rows beside those of the keys. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString } from '../../../../src/base/bytes.ts';
import { CodedError } from '../../../../src/base/errors.ts';
import {
  CursorExpired,
  type FeedChangeDone,
  type FeedOptions,
  type FeedPage,
  type FeedPageDone,
  type FeedRead,
} from '../../../../src/node/api/changes.ts';
import type { SnapshotDone, SnapshotReader } from '../../../../src/node/api/snapshot.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import type { FeedPosition } from '../../../../src/rows/feed-position.ts';
import { type FeedRecord, isFeedRowKey } from '../../../../src/rows/feed-rows.ts';
import { rowKeySlot, rowKeyUserKey } from '../../../../src/rows/key.ts';
import { TIMESTAMP_NONE } from '../../../../src/rows/row.ts';
import type { PumpedOptions } from '../../../support/pumped-cluster.ts';
import { PumpedClient } from '../../../support/pumped-commands.ts';
import { advanceUntil } from '../../../support/pumped-faults.ts';
import { numbered, PumpedLoad, piecesOf, rdbValue } from '../../../support/pumped-loader.ts';
import { leaderOf } from '../../../support/pumped-logs.ts';
import { OPERATIONS } from '../../../support/scripts.ts';
import { TopologyCluster } from '../../../support/topology-cluster.ts';
import type { Call } from '../../../support/watched-calls.ts';

class Fixture {
  readonly cluster: TopologyCluster;
  cursor: FeedRead['after'] = 'oldest';

  constructor(options: PumpedOptions = {}, feed: Partial<FeedOptions> = {}) {
    this.cluster = new TopologyCluster({ updates: OPERATIONS, ...options });
    this.cluster.allowGaps();
    this.enable(feed);
  }

  enable(options: Partial<FeedOptions>): void {
    const call = this.cluster.call<FeedChangeDone>('enable');
    this.cluster.node('n1').changes.enable(options, call.done);
    assert.equal(this.cluster.answered(call).error, undefined);
  }

  ask(command: string | readonly string[], id = 'n1'): string {
    const reply = new PumpedClient(this.cluster, id).askAndWait(command);
    assert.doesNotMatch(reply, /^-/);
    return reply;
  }

  begin(read: Partial<FeedRead>, id = 'n1') {
    const call = this.cluster.call<FeedPageDone>('read');
    this.cluster.node(id).changes.read({ after: this.cursor, countMax: 1000, ...read }, call.done);
    return call;
  }

  /** Returns the records since the last call. */
  records(id = 'n1', countMax = 1000): string[] {
    const records: string[] = [];
    for (;;) {
      const { error, value } = this.cluster.answered(this.begin({ countMax }, id));
      if (error !== undefined) throw error;
      const page = value as FeedPage;
      this.cursor = page.cursor;
      if (page.records.length === 0) return records;
      records.push(...page.records.map(textOf));
    }
  }

  /** Returns the number of the feed's rows that range reads return on all nodes while `run` runs. */
  feedRowsReadBy(run: () => void): number {
    let count = 0;
    for (const { storage } of this.cluster.machines.values()) {
      const range = storage.range.bind(storage);
      storage.range = (query, done) =>
        range(query, (error, entries) => {
          count += entries.filter(({ key }) => isFeedRowKey(key)).length;
          done(error, entries);
        });
    }
    run();
    for (const { storage } of this.cluster.machines.values()) Reflect.deleteProperty(storage, 'range');
    return count;
  }
}

function textOf({ commands }: FeedRecord): string {
  return commands.map(({ name, args }) => [name, ...args.map((arg) => byteString(arg))].join(' ')).join('; ');
}

describe('an expiry', () => {
  it("is recorded although the leader's clock is behind that of the key's first replica", () => {
    const feed = new Fixture();
    const { cluster } = feed;
    feed.ask('SET a 1');
    const leader = leaderOf(cluster, 'a')!;
    const key = cluster.keyOf(cluster.ids.find((id) => id !== leader)!);
    cluster.machine(leader).clock.wallMs -= 150;
    feed.ask(`SET ${key} 1 PX 1000`);
    feed.records();
    cluster.advance(60_000, 20);
    assert.deepEqual(feed.records(), [`DEL ${key}`]);
  });

  for (const nodes of [1, 3])
    it(`is recorded if all ${nodes} replicas were down at that time`, () => {
      const feed = new Fixture({ nodes });
      const { cluster } = feed;
      feed.ask('SET a 1 PX 1000');
      feed.records();
      for (const id of cluster.ids) cluster.kill(id);
      cluster.advance(2000, 20);
      for (const id of cluster.ids) cluster.restart(id);
      cluster.advance(120_000, 50);
      assert.deepEqual(feed.records(), ['DEL a']);
    });
});

describe('a blocked client', () => {
  it('has its new consumer recorded if it runs twice in one batch', () => {
    const feed = new Fixture();
    const { cluster } = feed;
    feed.ask('XGROUP CREATE s g $ MKSTREAM');
    feed.records();
    for (const name of ['first', 'second'])
      new PumpedClient(cluster, 'n1').send(`XREADGROUP GROUP g ${name} BLOCK 0 STREAMS s >`);
    feed.ask('XADD s 1-1 f v');
    assert.match(feed.ask('XINFO CONSUMERS s g'), /second/);
    assert.match(feed.records().join('\n'), /CREATECONSUMER s g second/);
  });
});

describe('a cursor', () => {
  it('expires with its generation, also in an idle cluster', () => {
    const feed = new Fixture({}, { prefixes: ['a:'] });
    feed.ask('RPUSH b:list missed');
    feed.records();
    feed.enable({ prefixes: [] });
    feed.ask('RPUSH b:list seen');
    assert.throws(() => assert.deepEqual(feed.records(), []), CursorExpired);
  });

  it('passes no records that were lost with the removed members', () => {
    const feed = new Fixture({ nodes: 7 });
    const { cluster } = feed;
    feed.records();
    const key = cluster.keyNotAt('n1');
    const lost = cluster.table.preferenceList(slotOf(key));
    feed.ask(`SET ${key} 1`);
    for (const id of lost) cluster.kill(id);
    cluster.advance(15_000, 50);
    cluster.mustBegin('n1', { kind: 'force', gone: lost });
    cluster.untilSteady(60_000);
    assert.throws(() => feed.records(), CursorExpired);
  });

  it('from the floor misses no later write of a leader with a slower clock', () => {
    const feed = new Fixture({ nodes: 3, replicas: 1 }, { bytesMax: 65_536 });
    const { cluster } = feed;
    cluster.machine('n2').clock.wallMs += 450;
    feed.ask(['SET', cluster.keyOf('n2'), 'x'.repeat(70_000)], 'n2');
    const { floor } = cluster.node('n1').changes.status!;
    cluster.until(() => cluster.node('n1').changes.status!.floor!.time !== floor!.time, 'the floor rises');
    assert.deepEqual(feed.records(), []);
    feed.ask(`SET ${cluster.keyOf('n3')} 1`, 'n3');
    assert.deepEqual(feed.records(), [`SET ${cluster.keyOf('n3')} 1`]);
  });
});

describe('the latest cursor', () => {
  it('follows a write that the successor of a deposed leader has acknowledged', () => {
    const feed = new Fixture();
    const { cluster } = feed;
    feed.ask('SET a 1');
    const leader = leaderOf(cluster, 'a')!;
    const others = cluster.ids.filter((id) => id !== leader);
    feed.records(leader);
    for (const id of others) {
      cluster.hold(leader, id);
      cluster.hold(id, leader);
    }
    feed.ask('SET a 2', others[0]);
    const { error, value } = cluster.answered(feed.begin({ after: 'latest' }, leader));
    if (error !== undefined) return;
    feed.cursor = (value as FeedPage).cursor;
    assert.deepEqual(feed.records(others[0]), []);
  });
});

describe('a snapshot', () => {
  it('is not continued from a cursor whose later records were dropped before it opened', () => {
    const feed = new Fixture({}, { bytesMax: 65_536 });
    const { cluster } = feed;
    const changesAfter = (cursor: FeedPosition) => {
      const opening = cluster.call<SnapshotDone>('snapshot');
      cluster.node('n1').readSnapshot(opening.done, cursor);
      const reader = cluster.answered(opening).value as SnapshotReader;
      for (let isDone = false; !isDone;) {
        const call = cluster.call<Parameters<SnapshotReader['next']>[0]>('page');
        reader.next(call.done);
        const { error, value } = cluster.answered(call);
        assert.equal(error, undefined);
        isDone = value === undefined;
      }
      reader.close();
      return reader.changes;
    };
    feed.records();
    const cursor = feed.cursor as FeedPosition;
    feed.ask('RPUSH list a');
    assert.equal(changesAfter(cursor)?.included.length, 1);
    feed.ask(['SET', 'large', 'x'.repeat(70_000)]);
    cluster.advance(3000, 50);
    // An archive that has the dropped records would otherwise apply them a second time.
    assert.equal(changesAfter(cursor), undefined);
    const floor = cluster.node('n1').changes.status!.floor!;
    assert.deepEqual(changesAfter(floor), { after: floor, included: [] });
    assert.equal(
      changesAfter({ ...floor, sequence: floor.sequence - 1 }),
      undefined,
      'within the last dropped row',
    );
  });

  it('that omits an interrupted load is not continued by the feed', async () => {
    const world = new PumpedLoad({ nodes: 1, replicas: 1, partitionCount: 16 });
    const { cluster } = world;
    const node = cluster.node('n1');
    const waitFor = <T>(call: Call<T>): unknown => {
      advanceUntil(cluster, () => call.isDone);
      assert.equal(call.error, undefined);
      return call.value;
    };
    const enabling = cluster.call<FeedChangeDone>('enable');
    node.changes.enable({}, enabling.done);
    waitFor(enabling);
    await world.load(piecesOf('list', rdbValue(numbered(2100))).slice(0, 1));
    cluster.advance(70_000, 100);
    const reading = cluster.call<FeedPageDone>('read');
    node.changes.read({ after: 'latest', countMax: 1 }, reading.done);
    const { cursor } = waitFor(reading) as FeedPage;
    const opening = cluster.call<SnapshotDone>('snapshot');
    node.readSnapshot(opening.done, cursor);
    const reader = waitFor(opening) as SnapshotReader;
    const keys: string[] = [];
    for (let page: readonly { key: string }[] | undefined = []; page !== undefined;) {
      keys.push(...page.map(({ key }) => key));
      const call = cluster.call<Parameters<SnapshotReader['next']>[0]>('page');
      reader.next(call.done);
      page = waitFor(call) as typeof page;
    }
    assert.equal(world.ask('LLEN', 'list'), 1000);
    if (reader.changes !== undefined) assert.deepEqual(keys, ['list']);
  });
});

describe("the feed's rows", () => {
  for (const command of ['SCAN 0', 'KEYS *', 'DBSIZE', 'RANDOMKEY'])
    it(`are not all read by ${command}`, () => {
      const feed = new Fixture({ nodes: 1 });
      const client = new PumpedClient(feed.cluster, 'n1');
      for (let at = 0; at < 5000; at++) client.ask('INCR a');
      const count = feed.feedRowsReadBy(() => feed.ask(command));
      assert.ok(count < 2500, `${count} rows of the feed were read for one key`);
    });

  it('stay within their bytes while a group without a majority keeps a generation from starting', () => {
    const bytesMax = 100_000;
    const feed = new Fixture({ nodes: 5 }, { bytesMax, prefixes: ['other:'] });
    const { cluster } = feed;
    const down = cluster.table.preferenceList(slotOf(cluster.keyNotAt('n1'))).slice(0, 2);
    const key = numbered(100).find((each) => {
      const replicas = cluster.table.preferenceList(slotOf(each));
      return replicas.includes('n1') && !down.every((id) => replicas.includes(id));
    })!;
    for (const id of down) cluster.kill(id);
    const call = cluster.call<FeedChangeDone>('enable');
    cluster.node('n1').changes.enable({ prefixes: [] }, call.done);
    assert.equal(cluster.answered(call).error?.outcome, 'unknown');
    for (let at = 0; at < 100; at++) {
      feed.ask(['SET', key, String(at).padStart(5000)]);
      cluster.advance(200, 50);
    }
    const { bytes } = cluster.node('n1').changes.status!;
    assert.ok(bytes <= 2 * bytesMax, `the feed has ${bytes} bytes`);
  });

  it('are spread over the slots, and a page is read from few of them', () => {
    const feed = new Fixture({ nodes: 1, partitionCount: 64 }, { bytesMax: 4_000_000 });
    const client = new PumpedClient(feed.cluster, 'n1');
    const count = 5000;
    for (let at = 0; at < count; at++) client.ask('INCR a');
    const keys = [...feed.cluster.machine('n1').storage.entries.keys()].filter(isFeedRowKey);
    const largest = Math.max(
      ...Map.groupBy(keys, rowKeySlot)
        .values()
        .map(({ length }) => length),
    );
    assert.ok(largest < count / 32, `a slot has ${largest} rows`);
    const records: string[] = [];
    const read = feed.feedRowsReadBy(() => records.push(...feed.records('n1', 10)));
    assert.deepEqual(
      records,
      Array.from({ length: count }, (_, at) => `SET a ${at + 1}`),
    );
    assert.ok(read < 2 * count, `${read} rows were read`);
  });

  it('have no flush mark, because the reader of a missing row would flush its database up to the floor', () => {
    const feed = new Fixture();
    feed.ask('SET a 1');
    feed.cluster.advance(200, 20);
    const rowKey = [...feed.cluster.machine('n1').storage.entries.keys()].find(isFeedRowKey)!;
    assert.deepEqual(feed.cluster.node('n1').flushMarkOf(rowKeyUserKey(rowKey)), TIMESTAMP_NONE);
  });

  it('count once although a full disk has rejected them many times', () => {
    const feed = new Fixture({}, { bytesMax: 200_000 });
    const { cluster } = feed;
    feed.ask('SET a 1');
    feed.records();
    const follower = cluster.ids.find((id) => id !== leaderOf(cluster, 'a'))!;
    const { storage } = cluster.machine(follower);
    storage.writeError = new CodedError('storage-full', 'fail', 'the disk is full');
    feed.ask(['SET', 'a', 'x'.repeat(20_000)], leaderOf(cluster, 'a'));
    cluster.advance(10_000, 20);
    storage.writeError = undefined;
    cluster.advance(3000, 20);
    assert.equal(feed.records().length, 1);
  });
});
