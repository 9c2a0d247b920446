/** Whatever expires is gone for every observer: commands, caches, subscribers, WATCH and storage. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString } from '../../../../src/base/bytes.ts';
import { Prng } from '../../../../src/base/prng.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { isTombstone } from '../../../../src/rows/row.ts';
import type { PumpedOptions } from '../../../support/pumped-cluster.ts';
import { CommandCluster, type PumpedClient } from '../../../support/pumped-commands.ts';

const value = 'v'.repeat(100);
const range = (count: number): number[] => Array.from({ length: count }, (_, at) => at);
const pairs = (prefix: string, count: number): string =>
  range(count)
    .map((at) => `${prefix}${at} ${value}`)
    .join(' ');
const setExpiring = (key: string, ms: number, count: number, prefix = 'f'): string =>
  `HSETEX ${key} PX ${ms} FIELDS ${count} ${pairs(prefix, count)}`;

class Store {
  readonly cluster: CommandCluster;

  constructor(options: PumpedOptions = {}) {
    this.cluster = new CommandCluster({ crossSlot: 'atomic', ...options });
    this.pass(1000);
  }

  pass(ms: number): void {
    this.cluster.advance(ms, 25);
  }

  /** Returns the last reply. */
  ask(...commands: string[]): string {
    const id = this.cluster.ids.find((each) => this.cluster.machine(each).running)!;
    return this.cluster
      .client(id)
      .askAndWait(...commands)
      .replace(/\|$/, '');
  }

  client(id: string, ...commands: string[]): PumpedClient {
    const client = this.cluster.client(id);
    for (const command of commands) assert.doesNotMatch(client.askAndWait(command), /^-/, command);
    return client;
  }

  /** Returns a function that takes the events of a key since its last call. */
  subscribe(key: string, id = this.cluster.ids.at(-1)!): () => string[] {
    this.cluster
      .node(id)
      .setMetadata(new Map([['notify-keyspace-events', Buffer.from('KA')]]), assert.ifError);
    this.pass(100);
    const { client } = this.client(id);
    client.send(['SUBSCRIBE', `__keyspace@0__:${key}`]);
    this.pass(50);
    return () =>
      client.messages
        .splice(0)
        .filter((message) => message.includes('|message|'))
        .map((message) => message.split('|').at(-2)!);
  }

  /** Returns the most bytes that a running node stores for a key, without tombstones. */
  bytesOf(key: string): number {
    const sizes = [...this.cluster.machines.values()].map(({ storage, running }) => {
      const rows = [...storage.entries].filter(([rowKey]) => running && rowKey.startsWith(rowKeyOf(key)));
      return rows.reduce((sum, [, row]) => sum + (isTombstone(row) ? 0 : row.length), 0);
    });
    return Math.max(...sizes);
  }
}

const CLUSTERS: readonly (readonly [string, PumpedOptions])[] = [
  ['one node', { nodes: 1 }],
  ['three nodes', {}],
  ['five nodes', { nodes: 5 }],
  ['three nodes under PA/EL', { policy: 'PA/EL' }],
];

for (const [name, options] of CLUSTERS) {
  describe(`hash fields that expire, on ${name}`, () => {
    it('take the key with the last one, at that very moment', () => {
      const store = new Store(options);
      for (const count of [3, 100, 1000]) {
        store.ask(setExpiring('h', 500, count), setExpiring('h', 900, 1, 'late'), 'HDEL h late0');
        store.pass(100);
        assert.equal(store.ask('EXISTS h'), ':1');
        assert.equal(store.ask('TTL h'), ':-1');
        const expireAt = Number(store.ask('HPEXPIRETIME h FIELDS 1 f0').split(':')[1]);
        store.cluster.advanceClocks(expireAt - store.cluster.machine('n1').clock.wallMs);
        const expected = {
          'EXISTS h': ':0',
          'TYPE h': '+none',
          'TTL h': ':-2',
          'DUMP h': '$-1',
          'HLEN h': ':0',
          'KEYS *': '*0',
          RANDOMKEY: '$-1',
          DBSIZE: ':0',
          'SETNX h 1': ':1',
        };
        for (const [command, reply] of Object.entries(expected))
          assert.equal(store.ask(command), reply, `${command} with ${count} fields`);
        store.ask('DEL h');
      }
    });

    it('are announced once, and free their space, although nobody touches the hash', () => {
      const store = new Store(options);
      const events = store.subscribe('h');
      for (const [staying, expiring] of [
        [1, 1],
        [0, 1],
        [300, 1],
        [1, 300],
        [0, 300],
      ] as const) {
        if (staying > 0) store.ask(`HSET h ${pairs('s', staying)}`);
        store.pass(100);
        const before = store.bytesOf('h');
        store.ask(setExpiring('h', 300, expiring));
        store.pass(100);
        events();
        store.pass(900);
        const what = `${expiring} of ${staying + expiring} fields`;
        assert.deepEqual(events(), staying > 0 ? ['hexpired'] : ['hexpired', 'del'], what);
        assert.ok(store.bytesOf('h') <= before + (staying > 0 ? 120 : 0), `${what}: ${store.bytesOf('h')}`);
        assert.equal(store.ask('HLEN h'), `:${staying}`);
        store.ask('DEL h');
        store.pass(400);
      }
    });
  });

  describe(`a cache, on ${name}`, () => {
    const members = range(300).map((at) => `${value}${at}`);
    const keys: Record<string, readonly [write: string, read: string]> = {
      string: ['SET @ v', 'GET @'],
      strings: ['SET @ v', 'MGET @ other'],
      chunks: ['SETBIT @ 400000 1', 'BITCOUNT @'],
      hash: ['HSET @ f v', 'HGETALL @'],
      largeHash: [`HSET @ ${pairs('f', 300)}`, 'HGET @ f1'],
      set: ['SADD @ m', 'SMEMBERS @'],
      largeSet: [`SADD @ ${members.join(' ')}`, 'SCARD @'],
      list: ['RPUSH @ e', 'LRANGE @ 0 -1'],
      sortedSet: ['ZADD @ 1 m', 'ZRANGE @ 0 -1'],
      stream: ['XADD @ * f v', 'XREAD STREAMS @ 0'],
    };
    const modes: Record<string, readonly [tracking: string, commands: (read: string) => string[]]> = {
      default: ['ON', (read) => [read]],
      optIn: ['ON OPTIN', (read) => ['CLIENT CACHING YES', read]],
      multi: ['ON', (read) => ['MULTI', read, 'EXEC']],
      script: ['ON', (read) => [`EVAL_RO return(1) 1 ${read.match(/\S*:\S*/)![0]}`]],
      broadcast: ['ON BCAST', () => []],
    };

    it('is invalidated when a key of any type or a field expires, however it was read', () => {
      const store = new Store(options);
      const reads = new Map<string, string>();
      for (const [type, [write, read]] of Object.entries(keys)) {
        const key = `${type}:key`;
        store.ask(write.replace('@', key), `PEXPIRE ${key} 2000`);
        reads.set(key, read.replace('@', key));
      }
      for (const count of [1, 300]) {
        store.ask(`HSET field:${count} ${pairs('s', count)}`, setExpiring(`field:${count}`, 2000, 1));
        reads.set(`field:${count}`, `HGET field:${count} f0`);
      }
      store.pass(100);
      const caches = Object.entries(modes).map(([mode, [tracking, commands]], at) => {
        const id = store.cluster.ids[at % store.cluster.ids.length]!;
        return { mode, commands, client: store.client(id, 'HELLO 3', `CLIENT TRACKING ${tracking}`) };
      });
      store.pass(100);
      for (const { client, commands } of caches) {
        for (const read of reads.values()) for (const command of commands(read)) client.askAndWait(command);
        client.client.messages.length = 0;
      }
      store.pass(1000);
      for (const { mode, client } of caches) assert.deepEqual(client.client.messages, [], mode);
      store.pass(1200);
      for (const { mode, client } of caches) {
        const isTold = (key: string): boolean =>
          client.client.messages.some((text) => text.includes(`|${key}|`));
        assert.deepEqual(
          [...reads.keys()].filter((key) => !isTold(key)),
          [],
          mode,
        );
      }
    });
  });
}

describe('an expired field', () => {
  it('is announced by a write that removes it first, before the events of that write', () => {
    const store = new Store();
    const events = store.subscribe('h');
    for (const [staying, expected] of [
      [0, ['hexpired', 'del', 'hset']],
      [1, ['hexpired', 'hset']],
    ] as const) {
      store.ask('DEL h', ...(staying > 0 ? ['HSET h s 1'] : []), setExpiring('h', 100, 1));
      events();
      store.cluster.advanceClocks(100);
      store.ask('HSET h new 1');
      store.pass(500);
      assert.deepEqual(events(), expected);
    }
  });

  it('is not announced if its key has expired before it', () => {
    const store = new Store();
    const events = store.subscribe('h');
    store.ask(setExpiring('h', 600, 300), 'PEXPIRE h 300');
    events();
    store.pass(1500);
    store.ask('HSET h f 1');
    store.pass(100);
    assert.deepEqual(events(), ['expired', 'hset']);
  });

  it('aborts a WATCH, and one that was renewed or overwritten stays', () => {
    const store = new Store();
    store.ask(setExpiring('h', 300, 300), 'HPERSIST h FIELDS 1 f1', 'HPEXPIRE h 9000 FIELDS 1 f200');
    const watcher = store.client('n2', 'WATCH h');
    store.cluster.advanceClocks(300);
    store.pass(500);
    assert.equal(watcher.askAndWait('MULTI', 'HLEN h', 'EXEC'), '*-1|');
    store.ask(setExpiring('h', 100, 300, 'g'));
    store.cluster.advanceClocks(100);
    store.ask('HSET h g7 again');
    store.pass(500);
    assert.equal(store.ask('HKEYS h'), '*3|$2|f1|$4|f200|$2|g7');
    assert.ok(store.bytesOf('h') < 1000, `${store.bytesOf('h')}`);
  });

  it('is removed after all nodes have restarted, and while the first replica is down', () => {
    const store = new Store();
    // The scrub would reach these last.
    for (const at of range(20)) store.ask(`MSET ${pairs(`k${at}:`, 200)}`);
    const [key, other] = ['{a}h', '{a}other'];
    store.ask(`HSET ${key} s 1`, setExpiring(key, 1000, 300));
    store.ask(`HSET ${other} s 1`, setExpiring(other, 9000, 300));
    for (const id of store.cluster.ids) store.cluster.kill(id);
    for (const id of store.cluster.ids) store.cluster.restart(id);
    store.pass(4000);
    assert.ok(store.bytesOf(key) < 300 && store.bytesOf(other) > 30_000, `${store.bytesOf(key)}`);
    store.cluster.kill(store.cluster.table.preferenceList(15_495)[0]!);
    store.pass(6000);
    assert.ok(store.bytesOf(other) < 300, `${store.bytesOf(other)}`);
  });

  it('is not removed by a node whose clock is ahead', () => {
    const store = new Store();
    const keys = store.cluster.ids.map((id) => store.cluster.keyOf(id));
    for (const key of keys) store.ask(setExpiring(key, 60_000, 100));
    for (const id of store.cluster.ids) {
      store.cluster.machine(id).clock.wallMs += 100_000;
      store.pass(1000);
      store.cluster.machine(id).clock.wallMs -= 100_000;
      store.pass(2000);
    }
    for (const key of keys) assert.equal(store.ask(`HLEN ${key}`), ':100');
  });
});

describe('random changes of expiring fields', () => {
  const parts = { headBytes: 400, partBytes: 500, standbyBytes: 100 };

  for (const [seed, [name, options]] of CLUSTERS.entries()) {
    it(`leave exactly the live fields, and the key while it has one, on ${name}`, () => {
      const random = new Prng(seed + 1);
      const store = new Store({ ...options, limits: { parts } });
      const { clock } = store.cluster.machine('n1');
      const expiries = new Map<string, number>();
      for (let step = 0; step < 300; step++) {
        const fields = [...new Set(range(random.between(1, 6)).map(() => `f${random.below(12)}`))];
        const expireAt = random.chance(0.1) ? Infinity : clock.wallMs + random.between(30, 400);
        const list = `FIELDS ${fields.length} ${fields.join(' ')}`;
        const values = `FIELDS ${fields.length} ${fields.map((field) => `${field} ${value}`).join(' ')}`;
        const live = (): string[] => [...expiries].flatMap(([field, at]) => (at > clock.wallMs ? field : []));
        const action = random.pick(['set', 'set', 'expire', 'delete', 'delete'] as const);
        const changed = action === 'set' ? fields : fields.filter((field) => live().includes(field));
        if (action === 'delete') store.ask(`HDEL h ${fields.join(' ')}`);
        else if (action === 'set')
          store.ask(`HSETEX h ${expireAt === Infinity ? '' : `PXAT ${expireAt} `}${values}`);
        else store.ask(expireAt === Infinity ? `HPERSIST h ${list}` : `HPEXPIREAT h ${expireAt} ${list}`);
        for (const field of changed) expiries.set(field, action === 'delete' ? 0 : expireAt);
        // Without ticks, the next write finds the expired fields still in their rows.
        if (random.chance(0.5)) store.cluster.advanceClocks(random.between(0, 200));
        else store.pass(random.between(0, 300));
        const stored = store
          .ask('HKEYS h')
          .split('|')
          .filter((word) => word.startsWith('f'));
        assert.deepEqual(stored, live().sort(), `step ${step}`);
        assert.equal(store.ask('EXISTS h'), `:${Number(live().length > 0)}`, `step ${step}`);
        if (step % 25 !== 24) continue;
        store.pass(1500);
        const rows = [...store.cluster.machines.values()].map(({ storage }) =>
          [...storage.entries].flatMap(([rowKey, row]) =>
            rowKey.startsWith(rowKeyOf('h')) ? byteString(row) : [],
          ),
        );
        const copies = Math.max(...rows.map((texts) => texts.join().split(value).length - 1));
        assert.equal(copies, live().length, `stored values at step ${step}`);
      }
    });
  }
});

describe('a large collection that has expired', () => {
  it('frees its space after a minute, without a size limit or a horizon', () => {
    const store = new Store();
    store.ask(`HSET h ${pairs('f', 300)}`, 'PEXPIRE h 100');
    store.cluster.advance(50_000, 250);
    assert.ok(store.bytesOf('h') > 30_000);
    store.cluster.advance(17_000, 250);
    assert.equal(store.bytesOf('h'), 0);
  });
});
