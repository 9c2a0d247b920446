/** What operators and clients are told about a stalled disk, a slow member and a detour. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { slotMapOf } from '../../../../src/commands/cluster/slot-map.ts';
import { readinessOf } from '../../../../src/http/health.ts';
import { fakeServer } from '../../../support/fake-server.ts';
import { GrayCluster } from '../../../support/gray-cluster.ts';
import { advanceUntil, cutBetween, freeze } from '../../../support/pumped-faults.ts';
import { SentinelCluster } from '../../../support/pumped-sentinels.ts';

function begin() {
  const cluster = new GrayCluster({ hasRespPorts: true, partitionCount: 16 }).settled(500, 50);
  const isReady = (id: string): boolean =>
    readinessOf(cluster.node(id), { fault: () => undefined }, cluster.node(id).status()).ready;
  const reasonsAt = (id: string): string[] =>
    cluster
      .node(id)
      .status()
      .reasons.map(({ code, subject }) => `${code} ${subject}`);
  const alarmsAt = (id: string): string[] =>
    cluster.machine(id).events.filter((event) => event.startsWith('storage-'));
  return { cluster, isReady, reasonsAt, alarmsAt };
}

describe('a stalled disk', () => {
  for (const hangs of ['write', 'fsync']) {
    it(`makes its node unready until it recovers, and is reported by all, if a ${hangs} hangs`, () => {
      const { cluster, isReady, reasonsAt, alarmsAt } = begin();
      if (hangs === 'write') cluster.impair('n3', 'a hung disk');
      else cluster.machine('n3').storage.syncOverdueMs = 2500;
      cluster.mustWrite('n1', 'k', 'v');
      cluster.advance(3000, 50);
      assert.deepEqual(cluster.ids.map(isReady), [true, true, false]);
      for (const id of cluster.ids) assert.deepEqual(reasonsAt(id), ['storage-stalled n3']);
      cluster.machine('n3').storage.syncOverdueMs = 0;
      cluster.recover('n3');
      cluster.advance(5500, 50);
      assert.deepEqual(cluster.ids.map(isReady), [true, true, true]);
      assert.deepEqual(cluster.ids.flatMap(reasonsAt), []);
      assert.deepEqual(cluster.ids.map(alarmsAt), [[], [], ['storage-stalled', 'storage-resumed']]);
    });
  }

  it('leaves the nodes ready if all disks stall in turn', () => {
    const { cluster, isReady, alarmsAt } = begin();
    for (let step = 0; step < 100; step++) {
      for (const [at, id] of cluster.ids.entries())
        cluster.machine(id).storage.syncOverdueMs = Math.max(0, ((100 * step - 300 * at) % 4000) - 1000);
      cluster.advance(100, 50);
      assert.deepEqual(cluster.ids.map(isReady), [true, true, true]);
    }
    for (const id of cluster.ids) assert.deepEqual(alarmsAt(id), ['storage-stalled']);
  });

  it('is not reported for a write that completed during a pause of the process', () => {
    const { cluster, alarmsAt } = begin();
    cluster.impair('n3', 'a hung disk');
    cluster.mustWrite('n1', 'k', 'v');
    cluster.advanceClocks(5000);
    cluster.node('n3').tick();
    cluster.recover('n3');
    cluster.advance(500, 50);
    assert.deepEqual(alarmsAt('n3'), []);
  });

  it('blocks a membership change, which names it', () => {
    const { cluster, reasonsAt } = begin();
    cluster.impair('n3', 'a hung disk');
    cluster.node('n1').changeTopology({ kind: 'leave', id: 'n2' }, () => {});
    advanceUntil(cluster, () => reasonsAt('n1').includes('change-waits n3'));
  });
});

describe('a slow member', () => {
  it('is named once that has lasted, and leaves the ranges of the slot map', () => {
    const { cluster, reasonsAt } = begin();
    const { context } = fakeServer(cluster.node('n1')).dispatcher;
    const listsN3 = (): boolean =>
      slotMapOf(context).ranges.some(
        ({ from, to, nodes }) => to > from && nodes.some(({ id }) => id === 'n3'),
      );
    assert.equal(listsN3(), true);
    cluster.impair('n3', 'slow links', 200);
    cluster.advance(2000, 50);
    assert.deepEqual(reasonsAt('n1'), []);
    assert.equal(listsN3(), true, 'a brief fault moves nobody');
    cluster.advance(3000, 50);
    assert.deepEqual(reasonsAt('n1'), []);
    assert.equal(listsN3(), false);
    cluster.advance(6000, 50);
    assert.deepEqual(reasonsAt('n1'), ['member-slow n3']);
    cluster.recover('n3');
    cluster.advance(5000, 50);
    assert.deepEqual(reasonsAt('n1'), []);
    assert.equal(listsN3(), true);
  });

  it('is no longer slow soon after a brief fault, however long the failure detector waits', () => {
    const cluster = new GrayCluster({ partitionCount: 16, limits: { silenceMaxMs: 20_000 } }).settled(
      500,
      50,
    );
    cluster.impair('n3', 'slow links', 200);
    advanceUntil(cluster, () => cluster.node('n1').members()[2]!.slowMs > 0);
    cluster.recover('n3');
    cluster.advance(5000, 50);
    assert.equal(cluster.node('n1').members()[2]!.slowMs, 0);
  });

  /** Freezes n3 until it has been lost for five seconds. */
  function loseFrozenMember() {
    const { cluster } = begin();
    const { links } = cluster.node('n1').groups.environment.context;
    const thaw = freeze(cluster, 'n3');
    advanceUntil(cluster, () => links.isSlow('n3'));
    advanceUntil(cluster, () => !links.isLive('n3'));
    cluster.advance(5000, 50);
    return { cluster, links, thaw };
  }

  it('is still slow when it returns from a long pause, until it has been prompt for a while', () => {
    const { cluster, links, thaw } = loseFrozenMember();
    thaw();
    advanceUntil(cluster, () => links.isLive('n3'));
    cluster.advance(1000, 50);
    assert.equal(links.isSlow('n3'), true);
    cluster.advance(3000, 50);
    assert.equal(links.isSlow('n3'), false);
  });

  it('is no longer slow after a restart', () => {
    const { cluster, links } = loseFrozenMember();
    cluster.kill('n3');
    cluster.restart('n3');
    advanceUntil(cluster, () => links.isLive('n3'));
    cluster.advance(100, 10);
    assert.equal(links.isSlow('n3'), false);
  });
});

it('Sentinels move an application away from a slow master, and keep it there', () => {
  const cluster = new SentinelCluster();
  const master = cluster.masterAt('n1', 'app');
  cluster.open('n1', 'app');
  cluster.machine(master).storage.syncOverdueMs = 500;
  cluster.run(2000);
  assert.equal(cluster.masterAt('n1', 'app'), master, 'a brief fault moves nobody');
  cluster.run(4000);
  const next = cluster.masterAt('n1', 'app');
  assert.notEqual(next, master);
  cluster.machine(master).storage.syncOverdueMs = 0;
  cluster.run(4000);
  assert.deepEqual(cluster.mastersAt(cluster.ids, 'app'), [next, next, next]);
});

it('a detour is reported with the member that it passes', () => {
  const { cluster } = begin();
  cutBetween(cluster, 'n1', 'n3');
  cluster.advance(5000, 50);
  assert.deepEqual(cluster.node('n1').status().reasons, []);
  cluster.advance(6000, 50);
  assert.deepEqual(
    cluster
      .node('n1')
      .status()
      .reasons.map(({ what }) => what),
    ['n1 cannot reach n3 directly, and takes a detour through n2'],
  );
});
