/**
 * Events of keys over several nodes: each once, after the write, and of what expired by whoever is there to find it.
 * How they are called is compared with Redis in `test/differential/events.ts`.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { byteString, bytesOf } from '../../../src/base/bytes.ts';
import { EVENTS_METADATA_KEY, eventClassesOf, formatEventClasses } from '../../../src/node/api/events.ts';
import { type Message, TOPIC_PATTERN } from '../../../src/node/api/pubsub.ts';
import { ExpiryWatcher } from '../../../src/node/events/expiry-watcher.ts';
import type { Reads } from '../../../src/node/requests/reads.ts';
import type { Policy } from '../../../src/policy/policy.ts';
import type { Storage } from '../../../src/ports/storage.ts';
import { slotOf } from '../../../src/ring/slots.ts';
import { encodeContext } from '../../../src/rows/causal-context.ts';
import { rowKeyOf } from '../../../src/rows/key.ts';
import { encodeRow, type RowBody } from '../../../src/rows/row.ts';
import { versionsOfRow } from '../../../src/rows/siblings.ts';
import { nodesWithMutant } from '../../support/mutant-nodes.ts';
import { PumpedCluster, textBody } from '../../support/pumped-cluster.ts';
import { PumpedClient } from '../../support/pumped-commands.ts';
import { OPERATIONS } from '../../support/scripts.ts';

/** What a client of a node heard. */
function subscriber(cluster: PumpedCluster, id: string): string[] {
  const heard: string[] = [];
  const take = ({ channel, payload }: Message): void => void heard.push(`${channel} ${byteString(payload)}`);
  cluster.node(id).pubsub.subscribe(TOPIC_PATTERN, ['__key*'], { take }, () => {});
  cluster.pump();
  return heard;
}

function ask(cluster: PumpedCluster, id: string, classes: string): void {
  cluster
    .node(id)
    .setMetadata(new Map([[EVENTS_METADATA_KEY, bytesOf(classes)]]), (error) =>
      assert.equal(error, undefined),
    );
  cluster.pump();
}

function put(cluster: PumpedCluster, id: string, key: string, livesMs: number): void {
  const body: RowBody = { ...textBody('x'), expireAt: cluster.machine(id).clock.wallMs + livesMs };
  cluster.node(id).write(key, body, {}, (error) => assert.equal(error, undefined));
  cluster.pump();
}

function expired(heard: readonly string[]): readonly string[] {
  return heard.filter((event) => event.includes('expired'));
}

const ofA = '__keyevent@0__:expired a';

describe('classes of events', () => {
  test('are written as Redis writes them', () => {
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

describe('events of keys', () => {
  test('are heard once, at any node, of writes at any node, and after these can be read', () => {
    const cluster = new PumpedCluster();
    ask(cluster, 'n3', 'K$g');
    const heard = ['n1', 'n2', 'n3'].map((id) => subscriber(cluster, id));
    for (const id of ['n1', 'n2', 'n3']) put(cluster, id, `\xff{db03}${id}`, 10_000);
    const expected = ['n1', 'n2', 'n3'].flatMap((id) => [
      `__keyspace@3__:${id} set`,
      `__keyspace@3__:${id} expire`,
    ]);
    for (const own of heard) assert.deepEqual(own, expected);
    ask(cluster, 'n1', 'K');
    put(cluster, 'n1', 'a', 10_000);
    assert.equal(heard[0]!.length, 6, 'without a class nothing is told');
    cluster.finish();
  });

  for (const bug of [undefined, 'failed-write-notifies']) {
    test(`of a write that came to nothing are not told${bug === undefined ? '' : ', which a bug shows'}`, async () => {
      const cluster = new PumpedCluster(await nodesWithMutant(bug));
      ask(cluster, 'n1', 'AK');
      const heard = subscriber(cluster, 'n1');
      cluster.isolate('n1');
      cluster
        .node('n1')
        .write('a', textBody('x'), { policy: { r: 2, w: 2, strict: true } }, (error) =>
          assert.notEqual(error, undefined),
        );
      cluster.advance(3000, 50);
      assert.equal(heard.length > 0, bug !== undefined);
      cluster.finish();
    });
  }
});

/** A node alone with rows that expire at these times, and what it says. */
function watched(
  times: readonly number[],
  keysMax: number,
): { advance(ms: number): void; told: [string, number][] } {
  let now = 1_700_000_000_000;
  const stamp = { time: now, logical: 0, actor: 1, counter: 1 };
  const rows = new Map(
    times.map((time, at) => {
      const rowKey = rowKeyOf(`k${at}`);
      return [rowKey, encodeRow(rowKey, { ...textBody('x'), expireAt: now + time }, stamp)];
    }),
  );
  const told: [string, number][] = [];
  const context = {
    self: 'n1',
    now: () => now,
    wall: () => now,
    limits: { silenceMaxMs: 1000, requestsMax: 20_000 },
    links: { isClockSkewed: () => false },
    replica: { current: (rowKey: string) => rows.get(rowKey) },
    plans: { of: () => ({ primary: 'n1' }) },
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
  const watch = new ExpiryWatcher(
    context,
    storage,
    { readVersions },
    (key) => told.push([key, now - start]),
    keysMax,
  );
  return {
    told,
    advance(ms) {
      for (const end = now + ms; now < end; now += 50) watch.tick(now);
    },
  };
}

describe('of many keys that expire', () => {
  test('all are told in time, though few are kept in mind', () => {
    for (const spread of [1000, 1, 0]) {
      const times = Array.from({ length: 1500 }, (_, at) => 200_000 + ((at * 7919) % 1500) * spread);
      const { told, advance } = watched(times, 100);
      advance(200_000 + 1500 * spread + 1000);
      assert.equal(told.length, times.length, `${spread}`);
      for (const [key, at] of told) {
        const late = at - times[Number(key.slice(1))]!;
        assert.ok(late >= 0 && late <= 1000, `${key} is ${late} ms late`);
      }
    }
  });
});

describe('that a key expired', () => {
  test('is told once, soon after its time, also of keys that were there before', () => {
    const cluster = new PumpedCluster();
    put(cluster, 'n1', 'a', 5000);
    for (let i = 0; i < 1200; i++) put(cluster, 'n2', `b${i}`, 5000);
    put(cluster, 'n1', 'old', 500);
    cluster.advance(1000, 50);
    ask(cluster, 'n2', 'Ex');
    const heard = ['n1', 'n2', 'n3'].map((id) => subscriber(cluster, id));
    put(cluster, 'n3', 'later', 5000);
    put(cluster, 'n3', 'refreshed', 1000);
    put(cluster, 'n3', 'gone', 1000);
    cluster.write('n1', 'gone', undefined);
    put(cluster, 'n1', 'refreshed', 60_000);
    cluster.advance(3900, 50);
    assert.equal(heard[0]!.length, 0);
    cluster.advance(700, 10);
    assert.equal(new Set(heard[0]).size, 1201);
    for (const own of heard) assert.equal(own.length, 1201, 'each once');
    assert.ok(heard[0]!.includes(ofA));
    cluster.advance(40_000, 50);
    assert.deepEqual(heard[0]!.slice(1201), ['__keyevent@0__:expired later']);
    cluster.finish();
  });

  test('is told by the next replica where the first is dead, and by nobody twice when that is back', () => {
    for (const dead of ['n1', 'n2', 'n3']) {
      const cluster = new PumpedCluster();
      const [id = ''] = ['n1', 'n2', 'n3'].filter((each) => each !== dead);
      ask(cluster, id, 'Ex');
      put(cluster, id, 'a', 3000);
      put(cluster, id, 'b', 20_000);
      const heard = subscriber(cluster, id);
      cluster.kill(dead);
      cluster.advance(8000, 50);
      assert.deepEqual(heard, [ofA], `${dead} is dead`);
      cluster.restart(dead);
      cluster.advance(20_000, 50);
      assert.deepEqual(heard, [ofA, '__keyevent@0__:expired b'], `${dead} is back`);
      cluster.finish();
    }
  });

  test('would be told by each replica, if each took itself for the first', async () => {
    const cluster = new PumpedCluster(await nodesWithMutant('expiry-reported-by-all'));
    ask(cluster, 'n1', 'Ex');
    const heard = subscriber(cluster, 'n1');
    put(cluster, 'n1', 'a', 1000);
    cluster.advance(3000, 50);
    assert.ok(heard.length > 1, `${heard.length}`);
    cluster.finish();
  });

  test('is told after all nodes were started anew', () => {
    const cluster = new PumpedCluster();
    ask(cluster, 'n1', 'Ex');
    put(cluster, 'n1', 'a', 5000);
    for (const id of ['n1', 'n2', 'n3']) cluster.kill(id);
    for (const id of ['n1', 'n2', 'n3']) cluster.restart(id);
    cluster.advance(100, 50);
    const heard = subscriber(cluster, 'n2');
    cluster.advance(8000, 50);
    assert.deepEqual(expired(heard), [ofA]);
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

  /** The key after a renewal that its first replica missed. With six nodes, that replica has fallback nodes for a quorum. */
  async function afterRenewal(policy: Policy, bug?: string): Promise<string | undefined> {
    const cluster = new PumpedCluster({ nodes: 6, policy, ...(await nodesWithMutant(bug)) });
    const key = cluster.keyOf('n1');
    const others = cluster.table.preferenceList(slotOf(key)).slice(1);
    ask(cluster, 'n1', 'Ex');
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

  test('that deletes the key loses the renewal', async () => {
    assert.equal(await afterRenewal(policies['R=2 W=2'], 'expiry-deletes-renewal'), undefined);
  });

  for (const [name, policy] of Object.entries(policies)) {
    test(`waits for the right time when one clock is a day ahead for some seconds: ${name}`, () => {
      const cluster = new PumpedCluster({ policy });
      const key = cluster.keyOf('n1');
      ask(cluster, 'n1', 'Ex');
      const heard = subscriber(cluster, 'n2');
      put(cluster, 'n2', key, 15_000);
      cluster.advance(1000, 50);
      cluster.machine('n1').clock.wallMs += 86_400_000;
      cluster.advance(4000, 50);
      cluster.machine('n1').clock.wallMs -= 86_400_000;
      cluster.advance(4000, 50);
      assert.deepEqual(heard, []);
      for (const id of cluster.ids) assert.equal(cluster.mustRead(id, key), 'x');
      cluster.advance(12_000, 50);
      assert.deepEqual(heard, [`__keyevent@0__:expired ${key}`]);
      cluster.finish();
    });
  }

  test('is not sent for a key whose renewal only the other replicas hold', () => {
    const cluster = new PumpedCluster({ limits: { repairShareMax: 0 } });
    const key = cluster.keyOf('n1');
    ask(cluster, 'n1', 'Ex');
    const heard = subscriber(cluster, 'n1');
    put(cluster, 'n1', key, 2000);
    const old = cluster.stored('n1', key)!;
    put(cluster, 'n2', key, 60_000);
    cluster.machine('n1').storage.entries.set(rowKeyOf(key), old);
    cluster.advance(5000, 50);
    assert.deepEqual(heard, []);
    cluster.finish();
  });

  test('is not repeated by a first replica that receives the expired row late', () => {
    const cluster = new PumpedCluster();
    const key = cluster.keyOf('n1');
    ask(cluster, 'n1', 'Ex');
    const heard = subscriber(cluster, 'n2');
    cluster.isolate('n1');
    cluster.advance(2000, 50);
    put(cluster, 'n2', key, 1000);
    cluster.advance(6000, 50);
    cluster.healAll();
    cluster.advance(10_000, 50);
    assert.notEqual(cluster.stored('n1', key), undefined);
    assert.deepEqual(heard, [`__keyevent@0__:expired ${key}`]);
    cluster.finish();
  });
});

for (const create of ['SET a x', 'HSET a field x']) {
  test(`a delete right after the expiry leaves one event for it, and none for the delete: ${create}`, () => {
    const cluster = new PumpedCluster({ updates: OPERATIONS });
    ask(cluster, 'n1', 'Egx');
    const client = new PumpedClient(cluster, 'n1');
    for (const lateMs of [1, 34, 67, 500]) {
      // The expiry falls between two checks of the watcher, so the earliest delete comes before the event.
      client.askAndWait(create, 'PEXPIRE a 320');
      const heard = subscriber(cluster, 'n1');
      cluster.advance(320 + lateMs, 1);
      assert.equal(client.ask('DEL a'), ':0|');
      cluster.advance(4000, 50);
      assert.deepEqual(heard, [ofA]);
    }
  });
}
