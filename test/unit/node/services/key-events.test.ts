/**
 * Keyspace notifications across nodes: each is sent once, after its write, and an expiry is reported by the first live
 * replica. Their names are compared with Redis in `test/differential/events.ts`.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { byteString, bytesOf } from '../../../../src/base/bytes.ts';
import { EVENTS_METADATA_KEY, eventClassesOf, formatEventClasses } from '../../../../src/node/api/events.ts';
import { type Message, TOPIC_PATTERN } from '../../../../src/node/api/pubsub.ts';
import type { Reads } from '../../../../src/node/requests/reads.ts';
import { ExpiryWatcher } from '../../../../src/node/services/events/expiry-watcher.ts';
import type { Policy } from '../../../../src/policy/policy.ts';
import type { Storage } from '../../../../src/ports/storage.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import { encodeContext } from '../../../../src/rows/causal-context.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { encodeRow, type RowBody } from '../../../../src/rows/row.ts';
import { versionsOfRow } from '../../../../src/rows/siblings.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import { PumpedCluster, textBody } from '../../../support/pumped-cluster.ts';
import { CommandCluster, PumpedClient } from '../../../support/pumped-commands.ts';

/** Subscribes at a node, and returns the list that collects the events. */
function subscriber(cluster: PumpedCluster, id: string): string[] {
  const events: string[] = [];
  const take = ({ channel, payload }: Message): void => void events.push(`${channel} ${byteString(payload)}`);
  cluster.node(id).pubsub.subscribe(TOPIC_PATTERN, ['__key*'], { take }, () => {});
  cluster.pump();
  return events;
}

function enableEvents(cluster: PumpedCluster, id: string, classes: string): void {
  cluster
    .node(id)
    .setMetadata(new Map([[EVENTS_METADATA_KEY, bytesOf(classes)]]), (error) =>
      assert.equal(error, undefined),
    );
  cluster.pump();
}

function put(cluster: PumpedCluster, id: string, key: string, ttlMs: number): void {
  const body: RowBody = { ...textBody('x'), expireAt: cluster.machine(id).clock.wallMs + ttlMs };
  cluster.node(id).write(key, body, {}, (error) => assert.equal(error, undefined));
  cluster.pump();
}

function expired(events: readonly string[]): readonly string[] {
  return events.filter((event) => event.includes('expired'));
}

const expiredA = '__keyevent@0__:expired a';

describe('event classes', () => {
  test('are formatted as in Redis', () => {
    for (const [given, shown] of [
      ['KEA', 'AKE'],
      ['AKEn', 'AKE'],
      ['nmKE', 'nKEm'],
      ['g$lshzxetdKE', 'AKE'],
      ['KxEg$', 'g$xKE'],
      ['', ''],
    ] as const) {
      assert.equal(formatEventClasses(eventClassesOf(given)!), shown);
    }
    assert.equal(eventClassesOf('K@'), undefined);
  });
});

describe('keyspace notifications', () => {
  test('reach a subscriber at any node exactly once, for writes at any node', () => {
    const cluster = new PumpedCluster();
    enableEvents(cluster, 'n3', 'K$g');
    const events = ['n1', 'n2', 'n3'].map((id) => subscriber(cluster, id));
    for (const id of ['n1', 'n2', 'n3']) put(cluster, id, `\xff{db03}${id}`, 10_000);
    const expected = ['n1', 'n2', 'n3'].flatMap((id) => [
      `__keyspace@3__:${id} set`,
      `__keyspace@3__:${id} expire`,
    ]);
    for (const own of events) assert.deepEqual(own, expected);
    enableEvents(cluster, 'n1', 'K');
    put(cluster, 'n1', 'a', 10_000);
    assert.equal(events[0]!.length, 6, 'no event is sent without a class');
    cluster.finish();
  });

  for (const mutant of [undefined, 'failed-write-notifies']) {
    test(`${mutant === undefined ? 'are not' : `mutant ${mutant}: are`} sent for a failed write`, async () => {
      const cluster = new PumpedCluster(await nodesWithMutant(mutant));
      enableEvents(cluster, 'n1', 'AK');
      const events = subscriber(cluster, 'n1');
      cluster.isolate('n1');
      cluster
        .node('n1')
        .write('a', textBody('x'), { policy: { r: 2, w: 2, strict: true } }, (error) =>
          assert.notEqual(error, undefined),
        );
      cluster.advance(3000, 50);
      assert.equal(events.length > 0, mutant !== undefined);
      cluster.finish();
    });
  }
});

/** Returns the expiry watcher of a sole node whose rows expire at these times, and the expiries that it reports. */
function watcherOf(
  times: readonly number[],
  keysMax: number,
  isInFeed = false,
): { advance(ms: number): void; reported: [string, number][] } {
  let now = 1_700_000_000_000;
  const timestamp = { time: now, logical: 0, actor: 1, counter: 1 };
  const rows = new Map(
    times.map((time, at) => {
      const rowKey = rowKeyOf(`k${at}`);
      return [rowKey, encodeRow(rowKey, { ...textBody('x'), expireAt: now + time }, timestamp)];
    }),
  );
  const reported: [string, number][] = [];
  const context = {
    self: 'n1',
    now: () => now,
    wall: () => now,
    limits: { silenceMaxMs: 1000, requestsMax: 20_000 },
    links: {
      isClockSkewed: () => false,
      all: () => [].values(),
      get: () => undefined,
      isLive: () => true,
      isDown: () => false,
      oneWayWriter: () => undefined,
    },
    policies: { isInFeed: () => isInFeed },
    replica: { current: (rowKey: string) => rows.get(rowKey) },
    plans: { of: () => ({ replicas: ['n1'], targets: ['n1'] }) },
  };
  const storage: Pick<Storage, 'range'> = {
    range({ from, to, limit }, done) {
      const keys = [...rows.keys()].filter((key) => key >= from && key < to).sort();
      done(
        undefined,
        keys.slice(0, limit).map((key) => ({ key, value: rows.get(key)! })),
      );
    },
  };
  const readVersions: Reads['readVersions'] = (key, _options, done) => {
    const rowKey = rowKeyOf(key);
    done(undefined, { versions: [], context: encodeContext(rowKey, versionsOfRow(rows.get(rowKey))) });
  };
  const start = now;
  const watcher = new ExpiryWatcher(
    context,
    storage,
    { readVersions },
    (key, done) => {
      reported.push([key, now - start]);
      done(true);
    },
    keysMax,
  );
  return {
    reported,
    advance(ms) {
      for (const end = now + ms; now < end; now += 50) watcher.tick(now);
    },
  };
}

describe('the expiry watcher', () => {
  test('reports every expiry within a second, although it tracks only a few keys at a time', () => {
    for (const spread of [1000, 1, 0]) {
      const times = Array.from({ length: 1500 }, (_, at) => 200_000 + ((at * 7919) % 1500) * spread);
      const { reported, advance } = watcherOf(times, 100);
      advance(200_000 + 1500 * spread + 1000);
      assert.equal(reported.length, times.length, `${spread}`);
      for (const [key, at] of reported) {
        const late = at - times[Number(key.slice(1))]!;
        assert.ok(late >= 0 && late <= 1000, `${key} is ${late} ms late`);
      }
    }
  });

  test('reports each earlier expiry to the change feed, although they are more than its backlog takes', () => {
    const { reported, advance } = watcherOf(Array(1500).fill(-1000), 100, true);
    advance(5000);
    assert.equal(reported.length, 1500);
  });
});

describe('an expired event', () => {
  test('is sent once, soon after the expiry, also for keys written before events were enabled', () => {
    const cluster = new PumpedCluster();
    put(cluster, 'n1', 'a', 5000);
    for (let i = 0; i < 1200; i++) put(cluster, 'n2', `b${i}`, 5000);
    put(cluster, 'n1', 'old', 500);
    cluster.advance(1000, 50);
    enableEvents(cluster, 'n2', 'Ex');
    const events = ['n1', 'n2', 'n3'].map((id) => subscriber(cluster, id));
    put(cluster, 'n3', 'later', 5000);
    put(cluster, 'n3', 'refreshed', 1000);
    put(cluster, 'n3', 'gone', 1000);
    cluster.write('n1', 'gone', undefined);
    put(cluster, 'n1', 'refreshed', 60_000);
    cluster.advance(3900, 50);
    assert.equal(events[0]!.length, 0);
    cluster.advance(700, 10);
    assert.equal(new Set(events[0]).size, 1201);
    for (const own of events) assert.equal(own.length, 1201, 'each event arrives once');
    assert.ok(events[0]!.includes(expiredA));
    cluster.advance(40_000, 50);
    assert.deepEqual(events[0]!.slice(1201), ['__keyevent@0__:expired later']);
    cluster.finish();
  });

  test('is sent by the next replica if the first is down, and not repeated when that returns', () => {
    for (const dead of ['n1', 'n2', 'n3']) {
      const cluster = new PumpedCluster();
      const [id = ''] = ['n1', 'n2', 'n3'].filter((each) => each !== dead);
      enableEvents(cluster, id, 'Ex');
      put(cluster, id, 'a', 3000);
      put(cluster, id, 'b', 20_000);
      const events = subscriber(cluster, id);
      cluster.kill(dead);
      cluster.advance(8000, 50);
      assert.deepEqual(events, [expiredA], `${dead} is dead`);
      cluster.restart(dead);
      cluster.advance(20_000, 50);
      assert.deepEqual(events, [expiredA, '__keyevent@0__:expired b'], `${dead} is back`);
      cluster.finish();
    }
  });

  test('is sent by every replica under mutant expiry-reported-by-all', async () => {
    const cluster = new PumpedCluster(await nodesWithMutant('expiry-reported-by-all'));
    enableEvents(cluster, 'n1', 'Ex');
    const events = subscriber(cluster, 'n1');
    put(cluster, 'n1', 'a', 1000);
    cluster.advance(3000, 50);
    assert.ok(events.length > 1, `${events.length}`);
    cluster.finish();
  });

  test('is sent after all nodes have restarted', () => {
    const cluster = new PumpedCluster();
    enableEvents(cluster, 'n1', 'Ex');
    put(cluster, 'n1', 'a', 5000);
    for (const id of ['n1', 'n2', 'n3']) cluster.kill(id);
    for (const id of ['n1', 'n2', 'n3']) cluster.restart(id);
    cluster.advance(100, 50);
    const events = subscriber(cluster, 'n2');
    cluster.advance(8000, 50);
    assert.deepEqual(expired(events), [expiredA]);
    cluster.finish();
  });
});

describe('an expiry notification', () => {
  const policies = {
    'R=2 W=2': { r: 2, w: 2, strict: false },
    'R=1 W=1': { r: 1, w: 1, strict: false },
    siblings: { r: 1, w: 1, strict: false, conflicts: 'siblings' },
    linearizable: { r: 2, w: 2, strict: true },
  } as const;

  /**
   * Returns the key's value after a renewal that its first replica missed. With six nodes, fallback nodes give that
   * replica a quorum.
   */
  async function afterRenewal(policy: Policy, mutant?: string): Promise<string | undefined> {
    const cluster = new PumpedCluster({ nodes: 6, policy, ...(await nodesWithMutant(mutant)) });
    const key = cluster.keyOf('n1');
    const others = cluster.table.preferenceList(slotOf(key)).slice(1);
    enableEvents(cluster, 'n1', 'Ex');
    put(cluster, 'n1', key, 4000);
    for (const one of cluster.ids.filter((id) => !others.includes(id))) {
      for (const other of others) {
        cluster.cut(one, other);
        cluster.cut(other, one);
      }
    }
    cluster.advance(2000, 50);
    put(cluster, others[0]!, key, 3_600_000);
    cluster.advance(4000, 50);
    cluster.healAll();
    cluster.advance(5000, 50);
    const value = cluster.mustRead('n1', key);
    cluster.finish();
    return value;
  }

  for (const [name, policy] of Object.entries(policies)) {
    test(`keeps a key that was renewed across a network partition: ${name}`, async () => {
      assert.equal(await afterRenewal(policy), 'x');
    });
  }

  test('loses the renewal under mutant expiry-deletes-renewal', async () => {
    assert.equal(await afterRenewal(policies['R=2 W=2'], 'expiry-deletes-renewal'), undefined);
  });

  for (const [name, policy] of Object.entries(policies)) {
    test(`waits for the right time when one clock is a day ahead for some seconds: ${name}`, () => {
      const cluster = new PumpedCluster({ policy });
      const key = cluster.keyOf('n1');
      enableEvents(cluster, 'n1', 'Ex');
      const events = subscriber(cluster, 'n2');
      put(cluster, 'n2', key, 15_000);
      cluster.advance(1000, 50);
      cluster.machine('n1').clock.wallMs += 86_400_000;
      cluster.advance(4000, 50);
      cluster.machine('n1').clock.wallMs -= 86_400_000;
      cluster.advance(4000, 50);
      assert.deepEqual(events, []);
      for (const id of cluster.ids) assert.equal(cluster.mustRead(id, key), 'x');
      cluster.advance(12_000, 50);
      assert.deepEqual(events, [`__keyevent@0__:expired ${key}`]);
      cluster.finish();
    });
  }

  test('is not sent for a key whose renewal only the other replicas hold', () => {
    const cluster = new PumpedCluster({ limits: { repairShareMax: 0 } });
    const key = cluster.keyOf('n1');
    enableEvents(cluster, 'n1', 'Ex');
    const events = subscriber(cluster, 'n1');
    put(cluster, 'n1', key, 2000);
    const old = cluster.stored('n1', key)!;
    put(cluster, 'n2', key, 60_000);
    cluster.machine('n1').storage.entries.set(rowKeyOf(key), old);
    cluster.advance(5000, 50);
    assert.deepEqual(events, []);
    cluster.finish();
  });

  test('is not repeated by a first replica that receives the expired row late', () => {
    const cluster = new PumpedCluster();
    const key = cluster.keyOf('n1');
    enableEvents(cluster, 'n1', 'Ex');
    const events = subscriber(cluster, 'n2');
    cluster.isolate('n1');
    cluster.advance(2000, 50);
    put(cluster, 'n2', key, 1000);
    cluster.advance(6000, 50);
    cluster.healAll();
    cluster.advance(10_000, 50);
    assert.notEqual(cluster.stored('n1', key), undefined);
    assert.deepEqual(events, [`__keyevent@0__:expired ${key}`]);
    cluster.finish();
  });
});

for (const create of ['SET a x', 'HSET a field x']) {
  test(`a delete right after the expiry causes an expired event, and no del event: ${create}`, () => {
    const cluster = new CommandCluster();
    enableEvents(cluster, 'n1', 'Egx');
    const client = new PumpedClient(cluster, 'n1');
    for (const lateMs of [1, 34, 67, 500]) {
      // The expiry falls between two checks of the watcher, so the earliest delete comes before the event.
      client.askAndWait(create, 'PEXPIRE a 320');
      const events = subscriber(cluster, 'n1');
      cluster.advance(320 + lateMs, 1);
      assert.equal(client.ask('DEL a'), ':0|');
      cluster.advance(4000, 50);
      assert.deepEqual(events, [expiredA]);
    }
  });
}
