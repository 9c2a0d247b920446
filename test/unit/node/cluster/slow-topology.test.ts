/** Membership changes while one member is slow (docs/internals/topology.md, "A stalled disk"). */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { TopologyDone, TopologyRequest } from '../../../../src/node/api/api.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import type { Topology } from '../../../../src/topology/topology.ts';
import { GrayCluster } from '../../../support/gray-cluster.ts';
import { type PumpedOptions, pumpedMember } from '../../../support/pumped-cluster.ts';
import { PumpedClient, shown } from '../../../support/pumped-commands.ts';
import { advanceUntil } from '../../../support/pumped-faults.ts';
import { leaderOf } from '../../../support/pumped-logs.ts';
import { OPERATIONS } from '../../../support/scripts.ts';

const keys = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h', 'k1', 'k2', 'k3', 'k4', 'k5', 'k6', 'k7', 'k8'];
const join = { kind: 'join', member: pumpedMember('n9') } as const;

/** n2 takes all requests. */
class Cluster extends GrayCluster {
  rounds = 0;

  constructor(options: PumpedOptions = {}) {
    super({ partitionCount: 8, updates: OPERATIONS, ...options });
    this.advance(1000, 50);
  }

  get topology(): Topology {
    return this.node('n2').topology;
  }

  /** Increments each key, which must succeed within two seconds. */
  increment(): void {
    const answers = keys.map((key) => new PumpedClient(this, 'n2').send(`INCR ${key}`));
    advanceUntil(this, () => answers.every(({ pending }) => !pending), 2000);
    this.rounds++;
    assert.deepEqual(new Set(answers.map(shown)), new Set([`:${this.rounds}|`]));
  }

  begin(request: TopologyRequest): void {
    const call = this.call<TopologyDone>(request.kind);
    this.node('n2').changeTopology(request, call.done);
    advanceUntil(this, () => call.isDone);
    assert.equal(call.error, undefined, call.error?.message);
    if ('member' in request) this.add(request.member.id, call.value as Topology);
  }

  /** Increments the keys until the change has ended, or the time has passed. Returns the phase. */
  run(msMax: number): string {
    const isOver = (): boolean =>
      this.topology.phase === 'steady' && this.topology.departedReplicas.length === 0;
    for (let ms = 0; ms < msMax && !isOver(); ms += 1000) {
      this.increment();
      this.advance(1000, 50);
    }
    return this.topology.phase;
  }

  assertHoldsItsKeys(id: string): void {
    const { table } = this.node(id);
    for (const key of keys.filter((each) => table.preferenceList(slotOf(each)).includes(id)))
      assert.deepEqual(this.stored(id, key), this.stored(leaderOf(this, key)!, key), key);
  }
}

describe('a join', () => {
  for (const end of ['recovers', 'restarts with what it had stored']) {
    it(`finishes without a hung disk, whose member serves no stale row when it ${end}`, () => {
      const cluster = new Cluster();
      cluster.increment();
      cluster.advance(100);
      cluster.impair('n1', 'a hung disk');
      cluster.increment();
      cluster.begin(join);
      // Only the retiring log has the last increments.
      advanceUntil(cluster, () => cluster.topology.phase === 'steady', 10_000);
      if (end === 'recovers') cluster.recover('n1');
      else {
        cluster.kill('n1');
        cluster.restart('n1');
      }
      advanceUntil(cluster, () => cluster.node('n1').members()[0]!.epoch === cluster.topology.epoch);
      const client = new PumpedClient(cluster, 'n1');
      for (const key of keys) assert.equal(client.askAndWait(`GET ${key}`), '$1|2|');
      advanceUntil(cluster, () => cluster.node('n1').status().past!.whole);
      cluster.assertHoldsItsKeys('n1');
      assert.ok(cluster.machine('n1').events.includes('rebuild-completed'));
    });
  }

  it('leaves no stale row to a passed member that starts with the latest epoch, as it does after asking over HTTP', () => {
    const cluster = new Cluster({ nodes: 5, partitionCount: 16 });
    cluster.increment();
    cluster.advance(500, 50);
    cluster.impair('n1', 'a hung disk');
    cluster.increment();
    cluster.begin(join);
    advanceUntil(cluster, () => cluster.topology.phase === 'steady', 10_000);
    cluster.kill('n1');
    cluster.isolate('n1');
    cluster.restart('n1', undefined, cluster.topology);
    // Anti-entropy takes long, as it does with much data. Meanwhile n1 may get its leaderships back.
    cluster.machine('n1').storage.range = () => {};
    cluster.healAll();
    cluster.advance(7000, 100);
    cluster.increment();
  });

  it('does not count a member as having lost data if it was only down when `copy` ended', () => {
    const cluster = new Cluster({ nodes: 5, partitionCount: 16 });
    cluster.increment();
    cluster.begin(join);
    const { storage } = cluster.machine('n1');
    advanceUntil(cluster, () => cluster.node('n1').topology.phase === 'copy');
    const { epoch } = cluster.node('n1').topology;
    advanceUntil(cluster, () => cluster.node('n1').members()[0]!.settledEpoch >= epoch);
    storage.automatic = false;
    advanceUntil(cluster, () => cluster.topology.phase === 'switch');
    cluster.kill('n1');
    cluster.restart('n1', undefined, cluster.topology);
    assert.equal(cluster.run(5000), 'steady');
    assert.ok(!cluster.machine('n1').events.includes('rebuild-completed'));
  });

  it('finishes with a member behind slow links', () => {
    const cluster = new Cluster();
    cluster.impair('n1', 'slow links');
    cluster.begin(join);
    assert.equal(cluster.run(30_000), 'steady');
  });

  it('waits for a hung disk that may hold the only copy of a write', () => {
    const cluster = new Cluster({ rules: [{ prefix: 'fast:', policy: { r: 1, w: 1, strict: false } }] });
    cluster.impair('n1', 'a hung disk');
    cluster.begin(join);
    assert.equal(cluster.run(5000), 'enrol');
  });

  it('waits for two hung disks', () => {
    const cluster = new Cluster({ nodes: 5 });
    for (const id of ['n1', 'n3']) cluster.impair(id, 'a hung disk');
    cluster.begin(join);
    cluster.advance(5000, 50);
    assert.deepEqual([cluster.node('n1').topology.phase, cluster.topology.phase], ['enrol', 'enrol']);
    cluster.recover('n3');
    advanceUntil(cluster, () => cluster.topology.phase !== 'enrol');
  });
});

it('a decommissioning waits for a hung disk that gains partitions, until its member is removed', () => {
  const cluster = new Cluster({ nodes: 5 });
  cluster.impair('n1', 'a hung disk');
  cluster.begin({ kind: 'leave', id: 'n4' });
  assert.equal(cluster.run(5000), 'copy');
  assert.deepEqual(cluster.node('n2').status().change?.waitsFor, ['n1']);
  cluster.begin({ kind: 'remove', ids: ['n1'] });
  assert.equal(cluster.run(10_000), 'steady');
  cluster.increment();
});

it('a member with a hung disk is replaced while it runs', () => {
  const cluster = new Cluster();
  cluster.impair('n1', 'a hung disk');
  cluster.increment();
  cluster.begin({ kind: 'replace', id: 'n1', member: pumpedMember('n9') });
  assert.equal(cluster.run(10_000), 'steady');
  cluster.increment();
});
