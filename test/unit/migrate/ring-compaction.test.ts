/** A cluster with the scattered ring of 0.3.0 compacts it by itself: only when that is safe, and never in an operator's way. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { CodedError } from '../../../src/base/errors.ts';
import { copiesOf } from '../../../src/http/api/topology-plan.ts';
import { oldPlacement } from '../../../src/migrate/old-placement.ts';
import { onlineMigration } from '../../../src/migrate/online/online-migration.ts';
import { QUIET_AFTER_CANCEL_MS, QUIET_MS } from '../../../src/migrate/online/ring-compaction.ts';
import type { NodeOptions, NodePorts } from '../../../src/node/api/options.ts';
import { Founding } from '../../../src/node/cluster/state/founding.ts';
import { Node } from '../../../src/node/node.ts';
import { isCompact, place } from '../../../src/ring/placement.ts';
import type { TopologyRequest } from '../../../src/topology/request.ts';
import type { Topology, TopologyPhase } from '../../../src/topology/topology.ts';
import { PumpedCluster, type PumpedOptions } from '../../support/pumped-cluster.ts';
import { advanceUntil, replyOf } from '../../support/pumped-faults.ts';

const keys = Array.from({ length: 24 }, (_, at) => `key ${at}`);
const stepMs = 100;
/** The free space of a disk that is not full. */
const diskBytes = 2 ** 30;
/** Enough for the quiet period, and for the reports that follow it. */
const longMs = QUIET_MS + 5000;

/** Five nodes, whose scattered ring has ten replica sets. */
class ScatteredCluster extends PumpedCluster {
  /** The members whose disks have no room. */
  readonly fullDisks: Set<string>;

  constructor(options: PumpedOptions = {}) {
    const fullDisks = new Set<string>();
    class MigratingNode extends Node {
      constructor(given: NodeOptions, ports: NodePorts) {
        const diskFreeBytes = (): number => (fullDisks.has(given.id) ? 0 : diskBytes);
        super({ ...given, migration: onlineMigration({ diskFreeBytes }) }, ports);
      }
    }
    super({ nodes: 5, partitionCount: 32, style: oldPlacement, nodeClass: MigratingNode, ...options });
    this.fullDisks = fullDisks;
  }

  get topology(): Topology {
    return this.node('n2').topology;
  }

  get notes(): string {
    return this.ids.map((id) => this.node(id).status().migration ?? '').join('\n');
  }

  /** Stops in the iteration in which n2 installs the phase. */
  advanceTo(phase: TopologyPhase): void {
    this.advance(QUIET_MS - 1000, stepMs);
    advanceUntil(this, () => this.topology.phase === phase, 10_000);
  }

  awaitCompact(): void {
    const isDone = ({ phase, read }: Topology): boolean => phase === 'steady' && isCompact(read);
    const running = (): string[] => this.ids.filter((id) => this.machine(id).running);
    for (let ms = 0; !running().every((id) => isDone(this.node(id).topology)); ms += 1000) {
      assert.ok(ms < 2 * longMs, 'the ring becomes compact');
      this.advance(1000, stepMs);
    }
  }

  /** Returns the error of a request at n2, if any. */
  change(request: TopologyRequest): CodedError | undefined {
    const answers: (CodedError | undefined)[] = [];
    this.node('n2').changeTopology(request, (error) => answers.push(error));
    advanceUntil(this, () => answers.length > 0, 11_000);
    return answers[0];
  }

  setLiveBytes(id: string, bytesLive: number): void {
    const { storage } = this.machine(id);
    const stats = storage.stats();
    const files = {
      bytesLive,
      bytesDead: 0,
      gets: 0,
      getsFromFiles: 0,
      bytesTaken: 0,
      bytesWritten: 0,
      stalls: 0,
    };
    storage.stats = () => ({ ...stats, files });
  }

  assertUntouched(note: RegExp): void {
    this.advance(longMs, stepMs);
    assert.equal(this.topology.epoch, 1);
    assert.match(this.notes, note);
  }
}

describe('the compaction of a scattered ring', () => {
  for (const phase of ['copy', 'switch'] as const) {
    it(`keeps every write although its requester crashes in ${phase}, and runs once`, () => {
      const cluster = new ScatteredCluster();
      const appendToAll = (text: string): void => {
        for (const key of keys) replyOf(cluster, cluster.update('n2', key, 'append', [text]));
      };
      assert.equal(isCompact(cluster.table), false);
      appendToAll('a');
      cluster.advanceTo(phase);
      cluster.kill('n1');
      appendToAll('b');
      assert.notEqual(cluster.topology.phase, 'steady');
      cluster.restart('n1');
      appendToAll('c');
      cluster.awaitCompact();
      cluster.advance(longMs, stepMs);
      for (const key of keys) assert.equal(cluster.mustRead('n1', key), 'abc');
      assert.deepEqual([cluster.topology.epoch, cluster.notes.trim()], [4, '']);
      assert.ok(cluster.machine('n1').events.includes('ring-compaction-began'));
      assert.ok(cluster.machine('n2').events.includes('ring-compacted'));
    });
  }

  it("waits for the cluster's id", (t) => {
    const founding = t.mock.getter(Founding.prototype, 'isPossible', () => false);
    const cluster = new ScatteredCluster({ awaitedMembers: [] });
    cluster.assertUntouched(/once all members are upgraded/);
    founding.mock.restore();
    cluster.awaitCompact();
  });

  it('waits for a member that is down, and for a quiet period after its return', () => {
    const cluster = new ScatteredCluster();
    cluster.advance(1000, stepMs);
    cluster.kill('n5');
    cluster.assertUntouched(/once all members are up/);
    cluster.restart('n5');
    cluster.advance(QUIET_MS - 2000, stepMs);
    assert.equal(cluster.topology.epoch, 1);
    cluster.awaitCompact();
  });

  it('waits for room on the disk of a member that is not the requester', () => {
    const cluster = new ScatteredCluster();
    cluster.setLiveBytes('n3', 2 ** 20);
    cluster.fullDisks.add('n3');
    cluster.assertUntouched(/waits for n3[\s\S]*the disk of n3 has room for \d+ % more/);
    cluster.fullDisks.clear();
    cluster.awaitCompact();
  });

  it('waits for room for all the processes that share a disk', () => {
    const ids = ['n1', 'n2', 'n3'].flatMap((id) => [id, `${id}~2`, `${id}~3`]);
    const cluster = new ScatteredCluster({ ids, partitionCount: 64 });
    const next = place(cluster.table, cluster.topology.members, { style: 'compact' });
    const copies = copiesOf(cluster.table, next);
    // The disks have room for twice the rows of the process that receives most.
    const bytesPerPartition = (0.99 * diskBytes) / 2 / Math.max(...copies.values());
    const copiesOfN1 = ids.slice(0, 3).reduce((sum, id) => sum + (copies.get(id) ?? 0), 0);
    assert.ok(copiesOfN1 * bytesPerPartition > diskBytes, 'the arriving rows do not fit on the disk of n1');
    for (const id of ids) cluster.setLiveBytes(id, bytesPerPartition * cluster.table.sharesOf(id).replicas);
    cluster.assertUntouched(/the disk of \S+ has room/);
  });

  it('waits while the arriving rows would exceed maxmemory', () => {
    const cluster = new ScatteredCluster({ sizeLimit: { bytesMax: 1_000_000, policy: 'noeviction' } });
    const value = 'v'.repeat(10_000);
    const isNearlyFull = (id: string): boolean => cluster.node(id).stats().dataBytes > 970_000;
    for (let at = 0; !cluster.ids.some(isNearlyFull); at++) cluster.mustWrite('n1', `key ${at}`, value);
    cluster.assertUntouched(/maxmemory leaves n\d room/);
  });

  it('gives way to a removal, although the dead member never learns of the cancellation', () => {
    const cluster = new ScatteredCluster();
    cluster.advanceTo('copy');
    cluster.kill('n5');
    cluster.advance(2000, stepMs);
    assert.equal(cluster.change({ kind: 'remove', ids: ['n5'] }), undefined);
    assert.equal(cluster.topology.change?.kind, 'remove');
    cluster.awaitCompact();
  });

  it('gives way to the removal of a machine, none of whose processes learns of the cancellation', () => {
    const cluster = new ScatteredCluster({ ids: ['n1', 'n2', 'n3', 'n4'].flatMap((id) => [id, `${id}~2`]) });
    cluster.advanceTo('copy');
    for (const id of ['n4', 'n4~2']) cluster.kill(id);
    cluster.advance(2000, stepMs);
    assert.equal(cluster.change({ kind: 'remove', ids: ['n4'] })?.message, undefined);
    assert.deepEqual(cluster.topology.change?.gone, ['n4', 'n4~2']);
  });

  for (const phase of ['copy', 'switch'] as const) {
    it(`does not make a change of weight fail in ${phase}`, () => {
      const cluster = new ScatteredCluster();
      cluster.advanceTo(phase);
      assert.equal(cluster.change({ kind: 'weight', id: 'n3', weight: 2 }), undefined);
      const { change, read } = cluster.topology;
      assert.deepEqual([change?.kind, isCompact(read)], ['weight', phase === 'switch']);
      cluster.awaitCompact();
    });
  }

  it('must be cancelled by hand after a forced removal, as the refusal of another change says', () => {
    const cluster = new ScatteredCluster();
    const weight = { kind: 'weight', id: 'n3', weight: 2 } as const;
    cluster.advanceTo('copy');
    for (const id of ['n4', 'n5']) cluster.kill(id);
    cluster.advance(2000, stepMs);
    assert.equal(cluster.change({ kind: 'force', gone: ['n4', 'n5'] }), undefined);
    assert.match(`${cluster.change(weight)}`, /in progress: rebalance .*; wait for it, or cancel it/);
    assert.equal(cluster.change({ kind: 'cancel' })?.message, undefined);
    cluster.advance(10_000, stepMs);
    assert.equal(cluster.change(weight)?.message, undefined);
  });

  it('is not cancelled by a request that is invalid or changes nothing', () => {
    const cluster = new ScatteredCluster();
    cluster.advanceTo('copy');
    assert.equal(cluster.change({ kind: 'leave', id: 'n9' })?.code, 'invalid');
    assert.equal(cluster.change({ kind: 'weight', id: 'n3', weight: 1 }), undefined);
    advanceUntil(cluster, () => cluster.topology.phase === 'steady', 10_000);
    assert.ok(isCompact(cluster.topology.read));
  });

  it('is not cancelled by a request that fails because a member is down', () => {
    const cluster = new ScatteredCluster();
    cluster.advanceTo('copy');
    cluster.kill('n5');
    cluster.advance(2000, stepMs);
    assert.match(`${cluster.change({ kind: 'weight', id: 'n3', weight: 2 })}`, /n5.*nothing was changed/);
    assert.equal(cluster.topology.phase, 'copy');
    cluster.restart('n5');
    cluster.awaitCompact();
  });

  it('begins again only an hour after the operator has cancelled it', () => {
    const cluster = new ScatteredCluster();
    cluster.advanceTo('copy');
    assert.equal(cluster.change({ kind: 'cancel' }), undefined);
    cluster.advance(longMs, stepMs);
    assert.equal(cluster.topology.change?.isCancelled, true);
    assert.match(cluster.notes, /an hour has passed/);
    cluster.advanceClocks(QUIET_AFTER_CANCEL_MS);
    cluster.awaitCompact();
  });
});
