/** The size limit and eviction, in a pumped cluster. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bytesOf } from '../../../../src/base/bytes.ts';
import { CodedError } from '../../../../src/base/errors.ts';
import type { EvictionPolicy } from '../../../../src/node/api/eviction.ts';
import { Capacity } from '../../../../src/node/execution/capacity/capacity.ts';
import { policyFromText } from '../../../../src/policy/policy-text.ts';
import type { DataSize } from '../../../../src/replica/data-size.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import { isEvictionTombstone } from '../../../../src/rows/eviction-tombstone.ts';
import { isRowKey } from '../../../../src/rows/key.ts';
import { isTombstone, rowTime } from '../../../../src/rows/row.ts';
import { applyAt } from '../../../support/cluster-state.ts';
import type { PumpedOptions } from '../../../support/pumped-cluster.ts';
import { CommandCluster, type PumpedClient } from '../../../support/pumped-commands.ts';
import { advanceUntil } from '../../../support/pumped-faults.ts';
import { elect } from '../../../support/pumped-logs.ts';

const bytesMax = 100_000;
const value = 'v'.repeat(950);
const names = (prefix: string, count: number) => Array.from({ length: count }, (_, at) => `${prefix}${at}`);

class Cache {
  readonly cluster: CommandCluster;
  readonly client: PumpedClient;

  constructor(policy: EvictionPolicy, options: PumpedOptions = {}) {
    this.cluster = new CommandCluster({ sizeLimit: { bytesMax, policy }, ...options });
    this.client = this.cluster.client('n1');
    this.cluster.advance(1000, 20);
  }

  ask(command: string, at = 'n1'): string {
    const client = at === 'n1' ? this.client : this.cluster.client(at);
    return client.askAndWait(command).replace(/\|$/, '').replace('$-1', 'nil');
  }

  /** Writes each key 10 ms after the previous one. */
  fill(keys: readonly string[], options = ''): void {
    for (const key of keys) {
      assert.equal(this.ask(`SET ${key} ${value}${options}`), '+OK', key);
      this.cluster.advance(10);
    }
  }

  /** Writes new keys until one is refused, and returns those that were stored, with the error. */
  fillUp(prefix: string, options = ''): { stored: string[]; error: string } {
    const stored: string[] = [];
    for (const key of names(prefix, 1000)) {
      const reply = this.ask(`SET ${key} ${value}${options}`);
      if (reply !== '+OK') return { stored, error: reply };
      stored.push(key);
      this.cluster.advance(5);
    }
    assert.fail('no write was refused');
  }

  present(keys: readonly string[]): string[] {
    return keys.filter((key) => this.ask(`EXISTS ${key}`) === ':1');
  }

  setLimit(name: string, text: string): void {
    this.cluster.node('n1').setMetadata(new Map([[name, bytesOf(text)]]), assert.ifError);
    this.cluster.pump();
  }

  sizes(): number[] {
    return this.cluster.ids.map((id) => this.cluster.node(id).stats().dataBytes);
  }

  assertWithinLimit(): void {
    this.cluster.advance(100);
    for (const size of this.sizes()) assert.ok(size <= bytesMax && size > 0.8 * bytesMax, `${this.sizes()}`);
  }

  get evicted(): number {
    return this.cluster.ids.reduce((sum, id) => sum + this.cluster.node(id).stats().evictedKeys, 0);
  }
}

describe('without eviction', () => {
  it('a write that does not fit is refused, and stored on no replica', () => {
    const cache = new Cache('noeviction');
    const { stored, error } = cache.fillUp('k');
    assert.match(error, /^-OOM .*used memory > 'maxmemory' at n1; nothing was written/);
    assert.equal(stored.length, 101);
    for (const command of [`APPEND k0 ${value}`, `HSET h f ${value}`, `MSET {a}1 ${value} {a}2 ${value}`])
      assert.match(cache.ask(command), /^-OOM /, command);
    for (const id of cache.cluster.ids) assert.equal(cache.cluster.stored(id, 'k101'), undefined);
    cache.assertWithinLimit();
    const [reason] = cache.cluster.node('n1').status().reasons;
    assert.deepEqual([reason?.code, reason?.what], ['storage-full', 'the data of n1 has reached maxmemory']);
  });

  it('a node above its limit accepts writes that add no data, and lets consumers drain a stream', () => {
    const cache = new Cache('noeviction');
    for (const command of [`RPUSH {q}a ${value} ${value}`, 'XADD s 1-1 f v', 'XGROUP CREATE s g 0'])
      cache.ask(command);
    cache.fill(['{q}k']);
    cache.setLimit('maxmemory', '1');
    cache.cluster.advance(20);
    assert.match(cache.ask('SET new 1'), /^-OOM /);
    assert.match(cache.ask('XADD s 2-1 f v'), /^-OOM /);
    for (const command of ['SET {q}k small', 'EXPIRE {q}k 100', 'RENAME {q}k {q}j', 'LPOP {q}a', 'DEL {q}j'])
      assert.doesNotMatch(cache.ask(command), /^-/, command);
    assert.match(cache.ask('XREADGROUP GROUP g c STREAMS s >'), /1-1/);
    assert.equal(cache.ask('XACK s g 1-1'), ':1');
  });

  it('a store that was emptied has its full capacity for other keys', () => {
    const cache = new Cache('noeviction');
    for (const prefix of ['a', 'b', 'c']) {
      const { stored } = cache.fillUp(prefix);
      assert.equal(stored.length, 101);
      for (const key of stored) cache.ask(`DEL ${key}`);
      cache.cluster.advance(100);
      assert.deepEqual(cache.sizes(), [0, 0, 0]);
    }
  });

  it('a large collection frees its parts even if its delete takes several ticks to commit', () => {
    const cache = new Cache('noeviction');
    const { cluster } = cache;
    const key = names('k', 100).find((each) => cluster.table.preferenceList(slotOf(each))[0] === 'n1')!;
    cache.ask(`RPUSH ${key} ${new Array(20).fill(value).join(' ')}`);
    cluster.advance(100);
    for (const id of ['n2', 'n3']) cluster.hold(id, 'n1');
    cache.client.send(`DEL ${key}`);
    cluster.advance(40);
    for (const id of ['n2', 'n3']) cluster.release(id, 'n1');
    cluster.advance(200);
    assert.deepEqual(cache.sizes(), [0, 0, 0]);
  });

  it('expired strings and collections make room within two seconds', () => {
    const cache = new Cache('noeviction');
    for (const key of names('h', 40)) cache.client.ask(`HSET ${key} f ${value}`, `PEXPIRE ${key} 2000`);
    cache.fillUp('s', ' PX 2000');
    cache.cluster.advance(4000, 20);
    cache.fill(names('new', 100));
    assert.equal(cache.evicted, 0);
  });

  it('an expired collection stays while a fallback node may hold its renewal', () => {
    const bytesLeft = (nodes: number): number => {
      const cache = new Cache('noeviction', { nodes, policy: 'PA/EC' });
      cache.fill(names('{t}s', 60));
      const total = (): number => cache.sizes().reduce((sum, size) => sum + size);
      const before = total();
      cache.client.askAndWait(`HSET {t}h f ${value}`, 'PEXPIRE {t}h 100');
      cache.cluster.advance(4000, 20);
      return total() - before;
    };
    assert.equal(bytesLeft(3), 0);
    assert.ok(bytesLeft(5) > 3 * value.length);
  });

  it('a non-replica refuses writes to a full replica until that has room', () => {
    const cache = new Cache('noeviction', { nodes: 5 });
    const { cluster } = cache;
    const tag = names('t', 100).find((each) => !cluster.table.isReplica(slotOf(each), 'n1'))!;
    const { stored, error } = cache.fillUp(`{${tag}}`);
    assert.match(error, /^-OOM .* at n[2-5];/);
    assert.ok(stored.length <= 103, `${stored.length}`);
    cluster.advance(3000, 20);
    assert.match(cache.ask(`SET {${tag}}extra ${value}`), /^-OOM /);
    for (const key of stored.slice(0, 5)) cache.ask(`DEL ${key}`);
    cluster.advance(20);
    assert.equal(cache.ask(`SET {${tag}}extra ${value}`), '+OK');
  });
});

describe('the eviction policies', () => {
  for (const nodes of [1, 3, 5]) {
    it(`LRU keeps the keys that are read at one of ${nodes} nodes`, () => {
      const cache = new Cache('allkeys-lru', { nodes });
      const hot = names('hot', 10);
      cache.fill(hot);
      for (let round = 0; round < 25; round++) {
        for (const key of hot) assert.notEqual(cache.ask(`GET ${key}`), 'nil');
        cache.fill(names(`cold${round}:`, 20));
      }
      assert.deepEqual(cache.present(hot), hot);
      assert.deepEqual(cache.present(names('cold0:', 20)), []);
      cache.assertWithinLimit();
      assert.equal(`:${510 - cache.evicted}`, cache.ask('DBSIZE'));
    });
  }

  it('LFU keeps frequently read keys through a scan, and LRU does not', () => {
    const survivors = (policy: EvictionPolicy): number => {
      const cache = new Cache(policy);
      const hot = names('hot', 20);
      cache.fill(hot);
      for (let round = 0; round < 50; round++) for (const key of hot) cache.ask(`GET ${key}`);
      cache.fill(names('scan', 300));
      return cache.present(hot).length;
    };
    assert.deepEqual([survivors('allkeys-lfu'), survivors('allkeys-lru')], [20, 0]);
  });

  it('volatile-ttl evicts the keys that expire first', () => {
    const cache = new Cache('volatile-ttl');
    cache.fill(names('late', 30), ' EX 9000');
    cache.fill(names('soon', 200), ' EX 1000');
    assert.equal(cache.present(names('late', 30)).length, 30);
    cache.assertWithinLimit();
  });

  for (const policy of ['volatile-lru', 'volatile-lfu', 'volatile-random', 'volatile-ttl'] as const) {
    it(`${policy} evicts only keys with a TTL, and then refuses writes`, () => {
      const cache = new Cache(policy);
      cache.fill(names('volatile', 150), ' EX 1000');
      const { stored, error } = cache.fillUp('kept');
      assert.match(error, new RegExp(`^-OOM .*too few keys can be evicted under ${policy}`));
      assert.ok(stored.length >= 100 && stored.length <= 105, `${stored.length}`);
      assert.deepEqual(cache.present(stored), stored);
      assert.deepEqual(cache.present(names('volatile', 150)), []);
    });
  }

  it('expired values are reclaimed before live keys are evicted', () => {
    const cache = new Cache('allkeys-lru');
    cache.fill(names('old', 40));
    cache.fill(names('short', 55), ' PX 700');
    cache.cluster.advance(2000, 20);
    cache.fill(names('new', 55));
    assert.equal(cache.evicted, 0);
  });

  it('a node whose disk refuses writes does not empty the other replicas', () => {
    const cache = new Cache('allkeys-random');
    const keys = names('k', 100);
    cache.fill(keys);
    // The new limit is still stored, so that n3 applies it.
    const { storage } = cache.cluster.machine('n3');
    const write = storage.write.bind(storage);
    storage.write = (batch, durability, done) => {
      if (batch.some(({ key }) => isRowKey(key)))
        storage.writeError = new CodedError('storage-full', 'fail', 'full');
      write(batch, durability, done);
    };
    cache.setLimit('maxmemory', '50000');
    cache.cluster.advance(3000);
    // Within one tick, n1 and n2 may each evict another half of so small a store.
    for (const size of cache.sizes().slice(0, 2)) assert.ok(size <= 50_000 && size > 15_000, `${size}`);
  });

  it('evictions that fail at once are repeated at the next tick, and not in a loop', () => {
    const cache = new Cache('allkeys-random', { policy: { r: 2, w: 2, strict: false, leaderless: true } });
    for (const key of names('h', 90)) cache.ask(`HSET ${key} f ${value}`);
    cache.cluster.kill('n3');
    cache.cluster.advance(100);
    // Without its own copy, n1 reaches no read quorum.
    for (const [key, row] of cache.cluster.machine('n1').storage.entries)
      if (isRowKey(key)) row[row.length - 1]! ^= 1;
    const node = cache.cluster.node('n1');
    const endIteration = node.endIteration.bind(node);
    let iterations = 0;
    node.endIteration = () => {
      assert.ok(++iterations < 2000);
      endIteration();
    };
    cache.setLimit('maxmemory', '50000');
    cache.cluster.advance(100);
    assert.ok(node.stats().rowsDamaged > 0);
  });

  it('a burst is refused once it exceeds the limit by 10 % plus 32 MiB', () => {
    const size = { liveBytes: bytesMax, reservedBytes: 0, tombstoneBytes: 0, garbageBytes: 0 };
    const capacity = new Capacity('n1', size as DataSize, { memoryBudgetBytes: 0 });
    capacity.use({ bytesMax, policy: 'allkeys-lru' });
    capacity.tick();
    size.liveBytes = 110_000 + 32 * 1024 * 1024 - 100;
    capacity.tick();
    assert.deepEqual([capacity.fullReason(99), capacity.fullReason(101)], [undefined, 'data']);
  });

  it('a value above the limit is refused, and evicts nothing', () => {
    const cache = new Cache('allkeys-lru');
    cache.fill(names('k', 50));
    assert.match(cache.ask(`SET huge ${'v'.repeat(bytesMax)}`), /^-OOM .*'maxmemory' is 100000/);
    assert.equal(cache.evicted, 0);
  });

  for (const policy of ['PA/EC', 'PA/EL', 'PC/EC', 'PA/EC SIBLINGS']) {
    it(`a limit that is set later evicts whole large collections under ${policy}, and no more than it must`, () => {
      const sizeLimit = { bytesMax: 0, policy: 'allkeys-random' } as const;
      const cache = new Cache('allkeys-random', { sizeLimit, policy: policyFromText(policy, 3) });
      const keys = names('list', 40);
      for (const key of keys) cache.ask(`RPUSH ${key} ${new Array(20).fill(value).join(' ')}`);
      cache.setLimit('maxmemory', '400000');
      cache.cluster.advance(3000);
      for (const size of cache.sizes()) assert.ok(size <= 400_000 && size > 320_000, `${cache.sizes()}`);
      assert.deepEqual(new Set(keys.map((key) => cache.ask(`LLEN ${key}`))), new Set([':0', ':20']));
      assert.equal(cache.present(keys).length, 40 - cache.evicted);
    });
  }
});

describe('eviction by prefix', () => {
  it('follows the longest prefix with EVICT or NOEVICT', () => {
    const cache = new Cache('allkeys-lru');
    const rules = ['session: PA/EC NOEVICT', 'session:admin: PC/EC', 'session:view: PA/EL EVICT'];
    for (const rule of rules) assert.doesNotMatch(cache.ask(`DURE.POLICY SET ${rule}`), /^-/);
    const kept = [...names('session:', 10), ...names('session:admin:', 10)];
    cache.fill([...kept, ...names('session:view:', 10), ...names('other', 300)]);
    assert.deepEqual(cache.present([...kept, ...names('session:view:', 10)]), kept);
  });

  it('keeps NOEVICT when the policy of the prefix is replaced, unless the new one has EVICT', () => {
    const cache = new Cache('allkeys-lru', { policy: policyFromText('PA/EC NOEVICT', 3) });
    const evictOf = (policy: string): boolean | undefined => {
      cache.client.askAndWait(['DURE.POLICY', 'SET', '', ...policy.split(' ')]);
      return cache.cluster.node('n3').policyOf('key').evict;
    };
    assert.deepEqual(['PC/EC', 'PA/EL TTL=1h', 'PA/EC EVICT', 'PA/EC'].map(evictOf), [
      false,
      false,
      true,
      undefined,
    ]);
  });

  it('cannot be set for a single request or connection', () => {
    const cache = new Cache('allkeys-lru');
    for (const command of ['DURE.WITH PA/EC NOEVICT DO SET k v', 'DURE.CONSISTENCY PA/EC EVICT'])
      assert.match(cache.ask(command), /^-ERR .*apply to a prefix, not to a request/);
  });
});

describe('under PA/EC, an eviction that only one replica knows of', () => {
  /** Makes n3 evict `key` while it is isolated. */
  function evictAtLast(cache: Cache, key: string, ...between: readonly string[]): void {
    const { cluster } = cache;
    cache.fill([key], ' EX 1000');
    cluster.isolate('n3');
    for (const command of between) assert.doesNotMatch(cache.ask(command), /^-/);
    cluster.advance(50);
    applyAt(cluster, 'n3', 'maxmemory', bytesOf('10'));
    advanceUntil(cluster, () => isEvictionTombstone(cluster.stored('n3', key)!));
    applyAt(cluster, 'n3', 'maxmemory', bytesOf(`${bytesMax}`));
    cluster.pump();
  }

  for (const command of ['SET key kept', 'PERSIST key']) {
    it(`loses to a later write that it has not seen: ${command}`, () => {
      const cache = new Cache('volatile-lru', { policy: 'PA/EC' });
      evictAtLast(cache, 'key', command);
      cache.cluster.healAll();
      cache.cluster.advance(3000, 20);
      assert.equal(cache.ask('DURE.WITH R=3 W=3 DO TTL key'), ':-1');
    });
  }

  it('does not stop a DEL from writing a real tombstone', () => {
    const cache = new Cache('volatile-lru', { policy: 'PA/EC', limits: { repairShareMax: 0 } });
    const { cluster } = cache;
    const key = names('k', 100).find((each) => cluster.table.preferenceList(slotOf(each))[0] === 'n3')!;
    evictAtLast(cache, key);
    cluster.healAll();
    cluster.advance(500, 20);
    elect(cluster, 'n3', key);
    assert.equal(cache.ask(`DEL ${key}`, 'n3'), ':0');
    cluster.advance(100);
    for (const id of cluster.ids) {
      const row = cluster.stored(id, key)!;
      assert.ok(isTombstone(row) && !isEvictionTombstone(row), id);
    }
  });
});

describe('the tombstones of evicted keys', () => {
  const rowsOf = ({ cluster }: Cache, id: string) =>
    [...cluster.machine(id).storage.entries].filter(([key]) => isRowKey(key));

  it('are accepted for rows behind the horizon, and collected without waiting for its interval', () => {
    const cache = new Cache('volatile-lru', { partitionCount: 4, limits: { horizonMarginMs: 4000 } });
    const { cluster } = cache;
    cache.fill(names('a', 200), ' EX 9000');
    assert.equal(rowsOf(cache, 'n2').length, 200);
    const isCollected = (): boolean =>
      cluster.ids.every((id) => rowsOf(cache, id).every(([, row]) => !isTombstone(row)));
    advanceUntil(cluster, isCollected, 30_000);
    const old = cache.present(names('a', 200));
    const writtenAt = new Map(old.map((key) => [key, rowTime(cluster.stored('n1', key)!)]));
    cache.fill(names('b', 50), ' EX 9000');
    cluster.advance(50);
    const evicted = old.filter((key) => isTombstone(cluster.stored('n1', key)!));
    assert.ok(evicted.length >= 45, `${evicted.length}`);
    for (const id of cluster.ids) assert.ok(evicted.every((key) => isTombstone(cluster.stored(id, key)!)));
    assert.ok(evicted.some((key) => rowTime(cluster.stored('n1', key)!) > writtenAt.get(key)! + 1));
  });

  it('are not written by a sole member', () => {
    const cache = new Cache('allkeys-lru', { nodes: 1 });
    cache.fill(names('k', 300));
    assert.ok(rowsOf(cache, 'n1').length <= 101);
  });

  /** Writes until a reply is an error, at most so many keys that their tombstones would almost fill the memory twice. */
  function fillWithTombstones(policy: EvictionPolicy, options: PumpedOptions = {}, down = ['n3']) {
    const cache = new Cache(policy, { limits: { memoryBudgetBytes: 0 }, ...options });
    const { cluster } = cache;
    for (const { storage } of cluster.machines.values()) Object.assign(storage, { durable: false });
    cache.ask('SET safe:deleted v');
    for (const id of down) cluster.isolate(id);
    cluster.advance(3000, 20);
    for (const command of ['DEL safe:deleted', 'SET safe:kept v']) cache.ask(command);
    const key = 'k'.repeat(30_000);
    let [count, reply] = [0, '+OK'];
    for (; reply === '+OK' && count < 2000; count++) {
      reply = cache.ask(`SET ${count}${key} v EX 9000`);
      if (count % 4 === 0) cluster.advance(5);
    }
    const flushes = cluster.ids
      .flatMap((id) => cluster.machine(id).events)
      .filter((event) => event === 'cache-flushed');
    return { cache, count, reply, flushes: flushes.length };
  }

  it('are flushed from a memory cache whose member stays down, which then returns without its old keys', () => {
    const { cache, reply, flushes } = fillWithTombstones('allkeys-lru');
    assert.equal(reply, '+OK');
    assert.ok(flushes >= 2 && flushes <= 4, `${flushes}`);
    cache.cluster.healAll();
    cache.cluster.advance(3000, 20);
    assert.equal(cache.ask('DURE.WITH R=3 W=3 DO GET safe:deleted', 'n3'), 'nil');
  });

  const rules = [{ prefix: 'safe:', policy: policyFromText('PA/EC NOEVICT', 3) }];
  for (const [name, ...setting] of [
    ['a protected prefix', 'allkeys-lru', { rules }],
    ['keys without a TTL', 'volatile-lru'],
    ['only a minority', 'allkeys-lru', { policy: 'PA/EL' }, ['n2', 'n3']],
  ] satisfies [string, ...Parameters<typeof fillWithTombstones>][]) {
    it(`make a memory cache with ${name} refuse writes, with the reason`, () => {
      const { cache, count, reply, flushes } = fillWithTombstones(
        ...(setting as Parameters<typeof fillWithTombstones>),
      );
      assert.match(reply, /^-OOM .*tombstones .* restart or remove any member that is down/);
      assert.deepEqual([count > 1100, flushes], [true, 0]);
      if (name !== 'only a minority') assert.equal(cache.ask('GET safe:kept'), '$1|v');
      assert.equal(cache.ask('FLUSHALL'), '+OK');
      cache.cluster.advance(2000);
      assert.equal(cache.ask('SET k v'), '+OK');
    });
  }
});

describe('OBJECT', () => {
  for (const policy of ['noeviction', 'allkeys-lru'] as const) {
    it(`IDLETIME counts from the last access at any node under ${policy}`, () => {
      const cache = new Cache(policy, { nodes: 5 });
      const { cluster } = cache;
      const idle = () => new Set(cluster.ids.map((id) => cache.ask('OBJECT IDLETIME key', id)));
      assert.deepEqual(idle(), new Set(['nil']));
      cache.fill(['key']);
      cluster.advance(3100, 20);
      for (const command of ['TTL key', 'TYPE key', 'EXISTS key', 'OBJECT ENCODING key']) cache.ask(command);
      cache.client.ask('CLIENT NO-TOUCH ON', 'GET key', 'CLIENT NO-TOUCH OFF');
      assert.deepEqual(idle(), new Set([':3']));
      for (const [at, id] of cluster.ids.entries()) {
        cache.ask(['GET key', 'STRLEN key', 'TOUCH key', 'MGET key key', 'GETEX key'][at]!, id);
        cluster.advance(1200, 20);
        assert.deepEqual(idle(), new Set([':1']), id);
      }
      assert.match(cache.ask('OBJECT FREQ key'), /^-ERR An LFU maxmemory policy is not selected/);
    });
  }

  it('FREQ counts the accesses at all nodes logarithmically, and decays by the minute', () => {
    const cache = new Cache('allkeys-lfu');
    const { cluster } = cache;
    const frequency = () => Number(cache.ask('OBJECT FREQ key', 'n3').slice(1));
    cache.fill(['key']);
    assert.equal(frequency(), 5);
    const clients = [cache.client, cluster.client('n2')];
    for (let round = 0; round < 100; round++) {
      clients[round % 2]!.ask(...new Array(10).fill('GET key'));
      cluster.advance(40, 20);
    }
    // Redis reaches 18 after 1000 hits.
    const counted = frequency();
    assert.ok(counted >= 15 && counted <= 24, `${counted}`);
    cluster.advance(180_000, 500);
    assert.equal(frequency(), counted - 3);
    cache.ask('DEL key');
    cluster.advance(50);
    cache.fill(['key']);
    assert.equal(frequency(), 5);
  });
});

describe('eviction of linearizable keys in a cluster with sites', () => {
  it('continues at a node whose own site has lost its quorum', () => {
    // The nodes of the larger site stay below the limit, and so evict nothing.
    const sites = ['eu', 'eu', 'us', 'us', 'us', 'us'];
    const policy = { r: 2, w: 2, strict: true };
    const cache = new Cache('allkeys-lru', { nodes: sites.length, replicas: 2, sites, policy });
    cache.fill(names('before', 90));
    cache.cluster.kill('n2');
    cache.cluster.advance(2000, 20);
    cache.fill(names('after', 50));
    cache.cluster.advance(100);
    assert.ok(cache.cluster.node('n1').stats().dataBytes <= bytesMax);
  });
});
