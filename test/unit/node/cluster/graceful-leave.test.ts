/** A leaving node remains a replica until the remaining members have adopted the last epoch. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { ByteString } from '../../../../src/base/bytes.ts';
import { CodedError } from '../../../../src/base/errors.ts';
import { topologyKey } from '../../../../src/node/cluster/topology/topology-storage.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import type { TopologyPhase } from '../../../../src/topology/topology.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import { type PumpedOptions, pumpedMember } from '../../../support/pumped-cluster.ts';
import { TopologyCluster } from '../../../support/topology-cluster.ts';

/** N=1 with a strict quorum, so a write to a moving partition needs both its old and its new owner. */
const singleReplica = { replicas: 1, policy: { r: 1, w: 1, strict: true } } as const;
const leaderless = { policy: { ...singleReplica.policy, leaderless: true } };
const full = new CodedError('storage-full', 'fail', 'the disk is full');

function stepUntil(cluster: TopologyCluster, description: string, condition: () => boolean): void {
  for (let steps = 0; !condition(); steps++) {
    assert.ok(steps < 20_000, description);
    if (!cluster.step()) cluster.advance(5);
  }
}

function untilAllAt(
  cluster: TopologyCluster,
  phase: TopologyPhase,
  ids: readonly string[] = cluster.ids,
): void {
  stepUntil(cluster, `${ids.join(', ')} at ${phase}`, () =>
    ids.every((id) => cluster.node(id).topology.phase === phase),
  );
}

/** Returns a key that `from` owns in one table of n2's epoch, and n2 in the other. */
function keyBetween(cluster: TopologyCluster, from: string): ByteString {
  const { read, other } = cluster.node('n2').topology;
  const owners = [from, 'n2'].join();
  for (let i = 0; i < 10_000; i++) {
    const key = `key-${i}`;
    const lists = [read, other!].flatMap((table) => table.preferenceList(slotOf(key)));
    if (lists.sort().reverse().join() === owners) return key;
  }
  throw new Error(`nothing moves between ${owners}`);
}

/** n4 leaves, and all but n2 have adopted the last epoch. */
function withLaggingNode(options: PumpedOptions = {}): TopologyCluster {
  const cluster = new TopologyCluster({ nodes: 4, ...singleReplica, ...options });
  cluster.mustBegin('n1', { kind: 'leave', id: 'n4' });
  untilAllAt(cluster, 'switch');
  cluster.machine('n2').storage.writeError = full;
  untilAllAt(cluster, 'steady', ['n1', 'n3']);
  assert.equal(cluster.node('n2').topology.phase, 'switch');
  return cluster;
}

function hasLeft(cluster: TopologyCluster, id: string): boolean {
  const { node, events } = cluster.machine(id);
  assert.equal(node.topology.has(id), !events.includes('left-cluster'));
  return !node.topology.has(id);
}

describe('a leaving node', () => {
  it('remains a replica for a node that adopts the last epoch late, but accepts no client requests', () => {
    const cluster = withLaggingNode();
    const key = keyBetween(cluster, 'n4');
    cluster.machine('n2').storage.writeError = undefined;
    cluster.mustWrite('n2', key, 'first', leaderless);
    cluster.mustWrite('n2', key, 'value');
    assert.equal(cluster.mustRead('n2', key), 'value');
    assert.equal(cluster.node('n2').topology.phase, 'switch');
    assert.ok(cluster.stored('n4', key) !== undefined);
    const refused = cluster.write('n4', key, 'other');
    assert.deepEqual([refused.error?.code, refused.error?.outcome], ['unavailable', 'fail']);
    assert.equal(hasLeft(cluster, 'n4'), false);
    // n2 retries its disk and adopts the epoch, and n4 learns of that.
    cluster.advance(600);
    assert.equal(cluster.untilSteady().has('n4'), false);
    assert.equal(hasLeft(cluster, 'n4'), true);
    assert.equal(cluster.mustRead('n1', key), 'value');
    cluster.finish();
  });

  it('makes a leaderless write fail if it exits at once (mutant leaving-node-exits-early)', async () => {
    const cluster = withLaggingNode(await nodesWithMutant('leaving-node-exits-early'));
    const key = keyBetween(cluster, 'n4');
    assert.equal(hasLeft(cluster, 'n4'), true);
    cluster.machine('n2').storage.writeError = undefined;
    const write = cluster.write('n2', key, 'value', leaderless);
    cluster.pump();
    assert.equal(write.error?.code, 'quorum-unreachable');
    cluster.advance(600);
    cluster.untilSteady();
    cluster.finish();
  });

  it('waits at most two seconds for a node that has not adopted the last epoch', () => {
    const cluster = withLaggingNode();
    cluster.advance(1500);
    assert.equal(hasLeft(cluster, 'n4'), false);
    cluster.advance(700);
    assert.equal(hasLeft(cluster, 'n4'), true);
    assert.equal(cluster.node('n2').topology.phase, 'switch');
    cluster.machine('n2').storage.writeError = undefined;
    cluster.advance(600);
    assert.equal(cluster.untilSteady().has('n4'), false);
    cluster.finish();
  });

  for (const nodes of [2, 3]) {
    it(`is not needed by ${nodes - 1} member(s) that voted for its leave and crashed before storing it`, () => {
      const cluster = new TopologyCluster({ nodes, ...singleReplica });
      const staying = cluster.ids.slice(1);
      cluster.mustBegin('n1', { kind: 'leave', id: 'n1' });
      const knowsLast = () =>
        cluster.machine('n1').events.filter((event) => event === 'topology-learned').length === 3;
      untilAllAt(cluster, 'switch');
      const before = cluster.machine('n2').storage.entries.get(topologyKey)!;
      stepUntil(cluster, 'n1 knows the last epoch', knowsLast);
      for (const id of staying) {
        cluster.kill(id);
        cluster.machine(id).storage.entries.set(topologyKey, before);
      }
      cluster.advance(100);
      assert.equal(hasLeft(cluster, 'n1'), true);
      cluster.remove('n1');
      for (const id of staying) cluster.restart(id);
      assert.equal(cluster.untilSteady().has('n1'), false);
    });
  }

  it('does not wait for a node that is down', () => {
    const cluster = withLaggingNode();
    cluster.kill('n2');
    cluster.advance(50);
    assert.equal(hasLeft(cluster, 'n4'), true);
    cluster.allowGaps();
    cluster.machine('n2').storage.writeError = undefined;
    cluster.restart('n2');
    assert.equal(cluster.untilSteady().has('n4'), false);
    cluster.finish();
  });

  it('sends the last epoch to a node that no other member reaches', () => {
    const cluster = new TopologyCluster({ nodes: 4, ...singleReplica });
    cluster.mustBegin('n1', { kind: 'leave', id: 'n4' });
    untilAllAt(cluster, 'switch');
    for (const id of ['n1', 'n3']) cluster.hold(id, 'n2');
    untilAllAt(cluster, 'steady', ['n1', 'n3']);
    const { clock } = cluster.machine('n2');
    const since = clock.monotonicMs;
    stepUntil(cluster, 'n2 knows it', () => cluster.node('n2').topology.phase === 'steady');
    assert.ok(clock.monotonicMs - since < 500);
    for (const id of ['n1', 'n3']) assert.ok(cluster.waiting(id, 'n2').length > 0);
    cluster.releaseAll();
    cluster.untilSteady();
    cluster.finish();
  });

  it('also waits if it is the joining node of a cancelled change', () => {
    const cluster = new TopologyCluster({ nodes: 3, ...singleReplica });
    const joining = cluster.mustBegin('n1', { kind: 'join', member: pumpedMember('n4') });
    cluster.add('n4', joining);
    untilAllAt(cluster, 'copy');
    const key = keyBetween(cluster, 'n4');
    const cancel = cluster.ask('n1', { kind: 'cancel' });
    cluster.machine('n2').storage.writeError = full;
    untilAllAt(cluster, 'steady', ['n1', 'n3']);
    assert.equal(cluster.node('n2').topology.phase, 'copy');
    assert.equal(cluster.node('n1').topology.change?.isCancelled, true);
    cluster.machine('n2').storage.writeError = undefined;
    cluster.mustWrite('n2', key, 'value');
    assert.ok(cluster.stored('n4', key) !== undefined);
    assert.equal(hasLeft(cluster, 'n4'), false);
    cluster.advance(600);
    assert.equal(hasLeft(cluster, 'n4'), true);
    assert.equal(cluster.untilSteady().has('n4'), false);
    assert.equal(cluster.mustRead('n1', key), 'value');
    assert.equal(cluster.answered(cancel).error, undefined);
    cluster.finish();
  });
});
