/** Rebalancing in a pumped cluster: after any change, every row is stored on all of its owners and on no other node. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CodedError } from '../../../../src/base/errors.ts';
import type { TopologyRequest } from '../../../../src/node/api/api.ts';
import { movesTo } from '../../../../src/node/repair/recovery/move-plan.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import type { Topology } from '../../../../src/topology/topology.ts';
import { STRICT_QUORUMS } from '../../../support/leaderless-policies.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import type { PumpedOptions } from '../../../support/pumped-cluster.ts';
import { PumpedCluster, pumpedMember, textOf } from '../../../support/pumped-cluster.ts';
import { elect } from '../../../support/pumped-logs.ts';
import { acceptLoss } from '../../../support/pumped-loss.ts';
import { partitionsOf } from '../../../support/ring-balance.ts';

const rareRepair: PumpedOptions = {
  nodes: 4,
  policy: { r: 2, w: 2, strict: true },
  limits: { repairIntervalMs: 3_600_000 },
};
const names = Array.from({ length: 200 }, (_, i) => `key-${i}`);

function filled(options: PumpedOptions = rareRepair): PumpedCluster {
  const cluster = new PumpedCluster(options);
  for (const name of names) cluster.mustWrite('n1', name, `value of ${name}`);
  cluster.advance(1200);
  return cluster;
}

function change(cluster: PumpedCluster, request: TopologyRequest): Topology {
  const call = cluster.call<never>(`change ${request.kind}`);
  cluster.node('n1').changeTopology(request, call.done);
  cluster.advance(200);
  assert.equal(call.isDone, true);
  assert.equal(call.error, undefined, call.error?.message);
  return cluster.node('n1').topology;
}

/** Asks n1 to add a node, starts that node, and advances to phase `copy`. */
function join(cluster: PumpedCluster, each: () => void = () => undefined): Topology {
  cluster.add('n5', change(cluster, { kind: 'join', member: pumpedMember('n5') }));
  for (let i = 0; cluster.node('n1').topology.phase !== 'copy'; i++) {
    assert.ok(i < 2000, 'the join reaches phase copy');
    each();
    cluster.advance(5);
  }
  return cluster.node('n1').topology;
}

function orphanCount(cluster: PumpedCluster): number {
  return [...cluster.machines.values()].reduce((sum, { node }) => sum + node.rebalanceStats().strays, 0);
}

/** Advances until the change is complete and no orphaned rows are left. */
function settle(cluster: PumpedCluster, each: () => void = () => undefined): void {
  let quietChecks = 0;
  for (let passed = 0; quietChecks < 10; passed += 100) {
    assert.ok(passed < 60_000, 'the change completes');
    cluster.advance(100);
    each();
    const topologies = [...cluster.machines.values()].map(({ node }) => node.topology);
    const isOver = topologies.every(
      ({ phase, epoch }) => phase === 'steady' && epoch === topologies[0]!.epoch,
    );
    quietChecks = isOver && orphanCount(cluster) === 0 ? quietChecks + 1 : 0;
  }
}

/** Asserts that every key is stored on each of its owners, and on no other node. */
function assertPlaced(cluster: PumpedCluster, keys: readonly string[] = names): void {
  const table = cluster.node('n1').topology.read;
  for (const key of keys) {
    const owners = table.preferenceList(slotOf(key));
    const holders = cluster.ids.filter((id) => cluster.stored(id, key) !== undefined);
    assert.deepEqual(
      holders,
      cluster.ids.filter((id) => owners.includes(id)),
      key,
    );
    for (const id of owners) assert.deepEqual(cluster.stored(id, key), cluster.stored(owners[0]!, key), key);
  }
}

describe('a join', () => {
  it('transfers each row once to its new owner, and removes it from the old one', () => {
    const cluster = filled();
    const before = cluster.node('n1').topology;
    join(cluster);
    settle(cluster);
    assertPlaced(cluster);
    const moved = names.filter((name) => cluster.stored('n5', name) !== undefined);
    const { rowsTotal, partitionsDone, partitions } = cluster.node('n5').rebalanceStats();
    assert.equal(rowsTotal, moved.length, 'each row was transferred once');
    assert.equal(partitionsDone, partitions);
    let cleaned = 0;
    for (const { node } of cluster.machines.values()) cleaned += node.rebalanceStats().partitionsCleaned;
    const lost = before.read.partitionCount * 3 - countKept(before, cluster.node('n1').topology);
    assert.ok(cleaned > 0 && cleaned <= lost, `${cleaned} of ${lost}`);
    for (const name of names) assert.equal(cluster.mustRead('n5', name), `value of ${name}`);
    cluster.finish();
  });

  it('loses no write and resurrects no deleted key under load', () => {
    const cluster = filled();
    for (const name of names.slice(0, 20)) cluster.mustWrite('n2', name, undefined);
    join(cluster);
    let round = 0;
    const expected = new Map<string, string | undefined>(names.map((name) => [name, `value of ${name}`]));
    for (const name of names.slice(0, 20)) expected.set(name, undefined);
    settle(cluster, () => {
      if (round >= 60) return;
      for (const id of cluster.ids) {
        const name = names[(round * 7) % names.length]!;
        const text = round % 4 === 0 ? undefined : `round ${round} at ${id}`;
        cluster.mustWrite(id, name, text);
        expected.set(name, text);
        round++;
      }
    });
    assert.ok(round >= 30, `${round} writes`);
    cluster.advance(20);
    assertPlaced(cluster);
    for (const [name, text] of expected)
      for (const id of ['n1', 'n5']) assert.equal(cluster.mustRead(id, name), text);
    cluster.finish();
  });

  it('completes if the joining node loses its disk meanwhile', () => {
    const cluster = filled();
    join(cluster);
    for (let i = 0; cluster.node('n5').rebalanceStats().partitionsDone < 5; i++) {
      assert.ok(i < 2000);
      cluster.advance(10);
    }
    cluster.kill('n5');
    cluster.machine('n5').storage.entries.clear();
    cluster.advance(500);
    cluster.restart('n5', undefined, cluster.node('n1').topology);
    settle(cluster);
    cluster.advance(3000);
    assertPlaced(cluster);
    cluster.finish();
  });

  it('resumes without copying everything again if the joining node restarts', () => {
    const cluster = filled();
    join(cluster);
    for (let i = 0; cluster.node('n5').rebalanceStats().partitionsDone < 10; i++) {
      assert.ok(i < 2000);
      cluster.advance(10);
    }
    const before = cluster.node('n5').rebalanceStats().rows;
    cluster.advance(1100);
    cluster.kill('n5');
    cluster.advance(500);
    cluster.restart('n5');
    settle(cluster);
    assertPlaced(cluster);
    const { rowsTotal } = cluster.node('n5').rebalanceStats();
    const moved = names.filter((name) => cluster.stored('n5', name) !== undefined);
    assert.ok(before + rowsTotal <= moved.length * 1.3, `${before} + ${rowsTotal} of ${moved.length}`);
    cluster.finish();
  });

  it('leaves every row on its old owners if it is cancelled', () => {
    const cluster = filled();
    join(cluster);
    for (let i = 0; cluster.node('n5').rebalanceStats().partitionsDone < 5; i++) {
      assert.ok(i < 2000);
      cluster.advance(10);
    }
    change(cluster, { kind: 'cancel' });
    cluster.remove('n5');
    settle(cluster);
    assertPlaced(cluster);
    cluster.finish();
  });

  it('waits for an old owner that is down, and reports it', () => {
    const cluster = filled();
    cluster.kill('n3');
    cluster.advance(3000);
    cluster.add('n5', change(cluster, { kind: 'join', member: pumpedMember('n5') }));
    cluster.advance(5000);
    assert.deepEqual(cluster.node('n5').rebalanceStats().waitsFor, ['n3']);
    assert.equal(cluster.node('n1').topology.read.has('n5'), false);
    cluster.restart('n3');
    settle(cluster);
    assert.deepEqual(cluster.node('n5').rebalanceStats().waitsFor, []);
    assertPlaced(cluster);
    cluster.finish();
  });
});

describe('a leave', () => {
  for (const nodes of [4, 3]) {
    const recipients = nodes === 4 ? 'to the new owners' : 'to the remaining owners if there are no new ones';
    it(`hands the node's rows over ${recipients}`, () => {
      const cluster = filled({ ...rareRepair, nodes, policy: STRICT_QUORUMS });
      const id = `n${nodes}`;
      const ownedKeys = names.filter((name) => cluster.table.preferenceList(slotOf(name)).includes(id));
      for (const name of ownedKeys) {
        // Only the leaving node holds the row, plus one other owner if there are four nodes.
        const others = cluster.table.preferenceList(slotOf(name)).filter((owner) => owner !== id);
        for (const owner of others.slice(nodes - 3)) {
          cluster.machine(owner).storage.entries.delete(rowKeyOf(name));
        }
      }
      assert.ok(ownedKeys.length > 50);
      change(cluster, { kind: 'leave', id });
      for (let i = 0; cluster.node(id).topology.has(id); i++) {
        assert.ok(i < 1000, 'the node has left');
        cluster.advance(100);
      }
      cluster.remove(id);
      settle(cluster);
      for (const name of names) assert.equal(cluster.mustRead('n1', name), `value of ${name}`);
      cluster.finish();
    });
  }
});

describe('the removal of a dead member', () => {
  it('lets a rebuild finish that was waiting for that member', () => {
    const cluster = filled({ ...rareRepair, nodes: 5 });
    for (const id of ['n3', 'n4']) cluster.kill(id);
    cluster.machine('n4').storage.entries.clear();
    cluster.advance(500);
    cluster.restart('n4', undefined, cluster.node('n1').topology);
    cluster.advance(8000);
    const unreadyCount = (): number => {
      const { topology } = cluster.node('n4');
      return partitionsOf(topology.read, 'n4').filter(
        (partition) => !cluster.node('n4').isReadyFor(partition, true),
      ).length;
    };
    assert.ok(unreadyCount() > 10, 'the partitions shared with n3 are not ready');
    change(cluster, { kind: 'force', gone: ['n3'] });
    cluster.remove('n3');
    cluster.advance(1000, 20);
    acceptLoss(cluster, 'n1');
    settle(cluster);
    cluster.advance(2000);
    assert.equal(unreadyCount(), 0);
    assertPlaced(cluster);
    cluster.finish();
  });
});

describe('mutants', () => {
  it('copy-from-one: a row that one old owner lacks does not reach the new owner', async () => {
    for (const mutant of [undefined, 'copy-from-one']) {
      const cluster = filled({ ...rareRepair, ...(await nodesWithMutant(mutant)) });
      const topology = join(cluster);
      for (const { partition, peers } of movesTo('n5', topology, () => 'z')) {
        const [first] = peers;
        for (const name of names) {
          if (topology.read.partitionOfSlot(slotOf(name)) !== partition) continue;
          cluster.machine(first!).storage.entries.delete(rowKeyOf(name));
        }
      }
      settle(cluster);
      const { read } = cluster.node('n1').topology;
      const owned = names.filter((name) => read.preferenceList(slotOf(name)).includes('n5'));
      const copied = owned.filter((name) => cluster.stored('n5', name) !== undefined);
      assert.equal(
        copied.length === owned.length,
        mutant === undefined,
        `${copied.length} of ${owned.length}`,
      );
    }
  });

  it('copy-before-all-know: a write to only the old owners, after they were copied, does not reach the new owner', async () => {
    for (const mutant of [undefined, 'copy-before-all-know']) {
      const cluster = filled({ ...rareRepair, ...(await nodesWithMutant(mutant)) });
      // n4 cannot store the epoch, so it keeps using and reporting the previous one.
      const topology = join(cluster, () => {
        if (cluster.node('n4').topology.phase === 'steady') return;
        cluster.machine('n4').storage.writeError = new CodedError('storage-full', 'fail', 'the disk is full');
      });
      assert.equal(cluster.node('n4').topology.other, undefined);
      const { read, next } = topology;
      const moved = names.find((name) => {
        const [before, after] = [read, next].map((table) => table.preferenceList(slotOf(name)));
        return before!.includes('n4') && after!.includes('n4') && after!.includes('n5');
      });
      assert.ok(moved !== undefined);
      cluster.advance(3000);
      cluster.mustWrite('n4', moved, 'late', { policy: { r: 2, w: 2, strict: false, leaderless: true } });
      cluster.machine('n4').storage.writeError = undefined;
      for (let i = 0; cluster.node('n1').topology.phase === 'copy'; i++) {
        assert.ok(i < 2000, 'the change continues once n4 has the epoch');
        cluster.advance(20);
      }
      const newest = read.preferenceList(slotOf(moved)).map((id) => cluster.stored(id, moved)!);
      const row = newest.find((one) => textOf(one) === 'late');
      assert.ok(row !== undefined);
      assert.equal(textOf(cluster.stored('n5', moved)!) === 'late', mutant === undefined);
    }
  });

  it('orphan-dropped-early: a row that only a non-owner holds is lost', async () => {
    for (const mutant of [undefined, 'orphan-dropped-early']) {
      const cluster = filled({ ...rareRepair, ...(await nodesWithMutant(mutant)) });
      // A late message has left the only copy of a row on a node that does not own it.
      const name = names.find((one) => !cluster.table.preferenceList(slotOf(one)).includes('n2'))!;
      const [first] = cluster.table.preferenceList(slotOf(name));
      const row = cluster.stored(first!, name)!;
      cluster.kill('n2');
      cluster.machine('n2').storage.entries.set(rowKeyOf(name), row);
      for (const owner of cluster.table.preferenceList(slotOf(name))) {
        cluster.machine(owner).storage.entries.delete(rowKeyOf(name));
      }
      cluster.restart('n2');
      settle(cluster);
      cluster.advance(3000);
      assert.equal(cluster.stored('n2', name), undefined, 'the orphaned row is dropped');
      const holders = cluster.ids.filter((id) => cluster.stored(id, name) !== undefined);
      assert.equal(holders.length, mutant === undefined ? 3 : 0);
    }
  });
});

/** Counts the partition replicas that stay with their owners. */
function countKept(before: Topology, now: Topology): number {
  let kept = 0;
  for (let partition = 0; partition < now.partitionCount; partition++) {
    const after = now.read.preferenceListOfPartition(partition);
    kept += before.read.preferenceListOfPartition(partition).filter((id) => after.includes(id)).length;
  }
  return kept;
}

describe('a replica set that shrinks', () => {
  for (const [nodes, quorum] of [
    [5, 3],
    [7, 4],
  ] as const) {
    it(`copies a write of ${quorum} of ${nodes} replicas to all that remain, if only one of its holders remains`, () => {
      const policy = { r: quorum, w: quorum, strict: true };
      const cluster = new PumpedCluster({
        nodes,
        replicas: nodes,
        partitionCount: 8,
        policy,
        limits: { repairShareMax: 0 },
      });
      cluster.disableDetours();
      const key = cluster.keyOf('n2');
      const removed = cluster.ids.slice(1, quorum);
      const unaware = ['n1', ...cluster.ids.slice(quorum + 1)];
      cluster.advance(1000, 20);
      elect(cluster, 'n2', key);
      cluster.advance(500, 20);
      for (const one of removed) {
        for (const other of unaware) {
          cluster.cut(one, other);
          cluster.cut(other, one);
        }
      }
      cluster.mustWrite('n2', key, 'acknowledged');
      cluster.advance(1000, 20);
      for (const id of removed) cluster.remove(id);
      cluster.advance(500, 20);
      for (const id of unaware) assert.equal(cluster.stored(id, key), undefined);
      change(cluster, { kind: 'remove', ids: removed });
      for (let i = 0; cluster.node('n1').topology.phase !== 'steady'; i++) {
        assert.ok(i < 1000, 'the change completes');
        cluster.advance(20, 20);
      }
      for (const id of cluster.ids) assert.equal(textOf(cluster.stored(id, key)), 'acknowledged', id);
      cluster.finish();
    });
  }
});
