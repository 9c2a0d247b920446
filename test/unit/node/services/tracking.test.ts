/**
 * Client-side caching in a pumped cluster: a client that caches a value is sent an invalidation when it becomes stale,
 * whichever replica served it and whatever faults occur.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Prng } from '../../../../src/base/prng.ts';
import { applyRequest } from '../../../../src/topology/changes.ts';
import { PumpedCache } from '../../../support/caching-clients.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import {
  PumpedCluster,
  type PumpedOptions,
  pumpedMember,
  textBody,
} from '../../../support/pumped-cluster.ts';

/** R=1 and W=1, so the replica that serves a read may lag. */
const weak: PumpedOptions = { policy: 'PA/EL' };

function cacheAt(cluster: PumpedCluster, id: string, prefixes?: readonly string[]): PumpedCache {
  // Nodes that have just started become ready for more reads, which invalidates all caches.
  if (cluster.machine(id).clock.monotonicMs < 3000) cluster.advance(2000, 50);
  const cache = new PumpedCache(cluster, id, prefixes);
  cluster.pump();
  assert.equal(cache.isTracking, true);
  cache.invalidations.length = 0;
  return cache;
}

function readAndCache(
  cluster: PumpedCluster,
  cache: PumpedCache,
  key: string,
  text: string | undefined,
): void {
  cache.get(key);
  cluster.pump();
  assert.deepEqual([cache.entries.has(key), cache.entries.get(key)], [true, text]);
}

describe('tracking', () => {
  it('invalidates a key once for each client that read it, whichever node changes it', () => {
    const cluster = new PumpedCluster();
    const caches = cluster.ids.map((id) => cacheAt(cluster, id));
    const idleCache = cacheAt(cluster, 'n1');
    for (const [at, id] of cluster.ids.entries()) {
      for (const cache of caches) readAndCache(cluster, cache, 'k', at === 0 ? undefined : `v${at - 1}`);
      cluster.mustWrite(id, 'k', `v${at}`);
      for (const cache of caches) assert.deepEqual(cache.invalidations.splice(0), ['k']);
      cluster.advance(20);
      for (const cache of caches) assert.deepEqual(cache.invalidations, []);
    }
    assert.deepEqual(idleCache.invalidations, []);
    cluster.finish();
  });

  it('sends no messages between nodes while no client tracks keys', () => {
    const cluster = new PumpedCluster();
    const messages = (): readonly string[] => {
      cluster.trace = [];
      cluster.mustWrite('n2', 'k', 'x');
      cluster.advance(20);
      return cluster.trace.filter((line) => line.endsWith('changed'));
    };
    assert.deepEqual(messages(), []);
    const cache = cacheAt(cluster, 'n1');
    assert.deepEqual(messages().toSorted(), ['n2>n1 changed', 'n3>n1 changed']);
    cluster.node('n1').tracking.end(cache);
    cluster.pump();
    assert.deepEqual(messages(), []);
    assert.equal(cluster.node('n2').tracking.isWanted, false);
    cluster.finish();
  });

  for (const mutant of [undefined, 'only-coordinator-invalidates', 'missed-invalidations-lost']) {
    const unless = mutant === undefined ? '' : `, unless ${mutant}`;

    it(`invalidates a key whose change reaches the serving replica late${unless}`, async () => {
      const cluster = new PumpedCluster({ ...weak, nodes: 4, ...(await nodesWithMutant(mutant)) });
      cluster.disableDetours();
      const key = cluster.keyNotAt('n1');
      cluster.mustWrite('n1', key, 'old');
      const cache = cacheAt(cluster, 'n1');
      cluster.trace = [];
      readAndCache(cluster, cache, key, 'old');
      const servingReplica = cluster.trace[0]!.slice(3, 5);
      const writer = cluster.ids.find((id) => id !== 'n1' && id !== servingReplica)!;
      const late = (text: string, meanwhile: () => void): void => {
        cluster.hold(writer, servingReplica);
        cluster.mustWrite(writer, key, text);
        readAndCache(cluster, cache, key, 'old');
        cache.invalidations.length = 0;
        meanwhile();
        cluster.releaseAll();
        cluster.pump();
      };
      late('new', () => {});
      assert.deepEqual(cache.invalidations, mutant === 'only-coordinator-invalidates' ? [] : [key]);
      if (mutant !== 'only-coordinator-invalidates') {
        cluster.mustWrite(writer, key, 'old');
        // The replica receives the change while it cannot reach n1.
        late('newer', () => cluster.cut(servingReplica, 'n1'));
        assert.deepEqual(cache.invalidations, []);
        cluster.healAll();
        cluster.pump();
        assert.deepEqual(cache.invalidations, mutant === undefined ? ['*'] : []);
      }
      cluster.finish();
    });
  }

  for (const mutant of [undefined, 'no-invalidation-on-return']) {
    it(`invalidates a value that a fallback node served for a starting replica${mutant ? `, unless ${mutant}` : ''}`, async () => {
      const cluster = new PumpedCluster({
        policy: { r: 1, w: 1, strict: false, leaderless: true },
        nodes: 4,
        replicas: 1,
        ...(await nodesWithMutant(mutant)),
      });
      const key = cluster.keyOf('n2');
      cluster.mustWrite('n1', key, 'v');
      const cache = cacheAt(cluster, 'n1');
      // n2 is reachable, but its disk check waits a second for n3.
      cluster.kill('n3');
      cluster.kill('n2');
      cluster.restart('n2');
      cluster.advance(200, 50);
      readAndCache(cluster, cache, key, undefined);
      cluster.advance(2000, 50);
      assert.equal(cluster.mustRead('n1', key), 'v');
      assert.equal(cache.entries.has(key), mutant !== undefined);
      cluster.finish();
    });
  }

  it('invalidates all keys after a flush, a lost or restarted peer, and a new epoch', () => {
    const cluster = new PumpedCluster();
    const cache = cacheAt(cluster, 'n1');
    const drops = (act: () => void): void => {
      readAndCache(cluster, cache, 'k', undefined);
      act();
      cluster.pump();
      assert.equal(cache.entries.size, 0);
      assert.ok(cache.invalidations.splice(0).includes('*'));
    };
    drops(() => cluster.flush('n2'));
    drops(() => cluster.flush('n2', {}, 3));
    drops(() => cluster.kill('n3'));
    drops(() => cluster.restart('n3'));
    drops(() => {
      const member = pumpedMember('n4');
      const { topology } = applyRequest(cluster.node('n1').topology, { kind: 'join', member }, 1, 1000);
      cluster.node('n2').learnTopology(topology);
    });
  });

  it('invalidates a cached value when it expires, by key and by prefix', () => {
    const cluster = new PumpedCluster();
    const [cache, all] = [cacheAt(cluster, 'n1'), cacheAt(cluster, 'n1', [''])];
    const expireAt = cluster.machine('n1').clock.wallMs + 1000;
    const call = cluster.call('write');
    cluster.node('n2').write('k', { ...textBody('x'), expireAt }, {}, call.done as never);
    cluster.advance(20);
    for (const each of [cache, all]) readAndCache(cluster, each, 'k', 'x');
    cluster.advance(900);
    assert.deepEqual([cache.entries.size, all.entries.size], [1, 1]);
    cluster.advance(250);
    assert.deepEqual([cache.entries.size, all.entries.size], [0, 0]);
    cluster.finish();
  });

  it('invalidates the oldest keys when its table is full', () => {
    const cluster = new PumpedCluster();
    const cache = cacheAt(cluster, 'n1');
    const { tracking } = cluster.node('n1');
    tracking.keysMax = 10;
    for (let at = 0; at < 30; at++) readAndCache(cluster, cache, `k${at}`, undefined);
    assert.deepEqual(
      cache.invalidations.splice(0),
      Array.from({ length: 20 }, (_, at) => `k${at}`),
    );
    const { keys, items, clients } = tracking.stats;
    assert.deepEqual({ keys, items, clients }, { keys: 10, items: 10, clients: 1 });
    cluster.finish();
  });
});

const keys = Array.from({ length: 12 }, (_, at) => `key${at}`);
const allReplicas = { policy: { r: 3, w: 3, strict: false } };

/**
 * Clients read and write while connections stall and break, and one node crashes repeatedly. Afterwards, each cache is
 * compared with the store.
 */
async function runWithFaults(seed: number, mutant?: string): Promise<{ cached: number; stale: string[] }> {
  const random = new Prng(seed);
  const cluster = new PumpedCluster({ ...weak, nodes: 4, ...(await nodesWithMutant(mutant)) });
  const cachesAt = (id: string): PumpedCache[] => {
    return [new PumpedCache(cluster, id), new PumpedCache(cluster, id, ['key'])];
  };
  let caches = cluster.ids.flatMap(cachesAt);
  cluster.pump();
  // With short faults, no node is declared down, so no cache is cleared for that reason.
  const isMild = seed % 2 === 0;
  let isDead = false;
  const kill = (): void => {
    isDead = true;
    cluster.kill('n4');
    caches = caches.filter(({ at }) => at !== 'n4');
  };
  const restart = (): void => {
    isDead = false;
    cluster.restart('n4');
    caches.push(...cachesAt('n4'));
  };
  for (let step = 0; step < 150; step++) {
    const [from, to] = [random.pick(cluster.ids), random.pick(cluster.ids)];
    const chance = random.below(100);
    if (chance < 45) random.pick(caches).get(random.pick(keys));
    else if (chance < 58) {
      if (!isDead || from !== 'n4') {
        cluster.node(from).write(random.pick(keys), textBody(`${step}`), {}, () => {});
      }
    } else if (from === to) cluster.advance(isMild || random.below(4) > 0 ? 20 : 1500, 20);
    else if (chance < 62 && (!isDead || from !== 'n4')) cluster.node(from).flush({}, () => {});
    else if (chance < 75) cluster.hold(from, to);
    else if (chance < 82) cluster.releaseAll();
    else if (chance < 90) cluster.cut(from, to);
    else if (chance < 97) cluster.healAll();
    else if (isDead) restart();
    else if (!isMild) kill();
    if (random.below(3) > 0) cluster.pump();
  }
  if (isDead) restart();
  cluster.releaseAll();
  cluster.healAll();
  cluster.advance(3000, 50);
  // Read once more, so that values are cached, from replicas that may still lag.
  for (const cache of caches) for (const key of keys) cache.get(key);
  cluster.advance(3000, 50);
  const stale: string[] = [];
  let cached = 0;
  for (const key of keys) {
    const value = cluster.mustRead('n1', key, allReplicas);
    for (const cache of caches) {
      if (!cache.entries.has(key)) continue;
      cached++;
      if (cache.entries.get(key) !== value)
        stale.push(`${key} at ${cache.at}: ${cache.entries.get(key)}, not ${value}`);
    }
  }
  return { cached, stale };
}

describe('client caches', () => {
  it('agree with the store after random faults', async () => {
    for (let seed = 1; seed <= 16; seed++) {
      const { cached, stale } = await runWithFaults(seed);
      assert.deepEqual(stale, [], `seed ${seed}`);
      assert.ok(cached > 60, `${cached} values are cached`);
    }
  });

  it('keep stale values under mutant only-coordinator-invalidates', async () => {
    // About one seed in thirty shows it. Which ones depends on how many random numbers the nodes draw.
    for (let seed = 65; seed < 365; seed++) {
      if ((await runWithFaults(seed, 'only-coordinator-invalidates')).stale.length > 0) return;
    }
    assert.fail('the mutant was not detected');
  });
});
