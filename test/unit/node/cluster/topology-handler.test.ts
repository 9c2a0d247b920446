/** The topology handler: how epochs are requested, chosen, stored and adopted. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { topologyKey } from '../../../../src/node/cluster/topology/topology-storage.ts';
import { pumpedMember } from '../../../support/pumped-cluster.ts';
import { TopologyCluster } from '../../../support/topology-cluster.ts';

const heavier = { kind: 'weight', id: 'n2', weight: 3 } as const;

describe('a change', () => {
  it('passes through its three epochs on all nodes within 500 ms if there is nothing to copy', () => {
    const cluster = new TopologyCluster();
    const begunAt = cluster.machine('n1').clock.monotonicMs;
    const topology = cluster.mustBegin('n1', heavier);
    assert.ok(topology.epoch >= 2 && topology.change?.kind === 'weight');
    const steady = cluster.untilSteady();
    assert.ok(cluster.machine('n1').clock.monotonicMs - begunAt < 500);
    assert.deepEqual([...cluster.bytesByEpoch.keys()], [1, 2, 3, 4]);
    assert.equal(steady.epoch, 4);
    assert.equal(steady.member('n2')?.weight, 3);
    cluster.advance(500);
    for (const { node } of cluster.machines.values()) {
      const epochs = node.members().map(({ epoch, settledEpoch }) => [epoch, settledEpoch]);
      assert.deepEqual(epochs, [
        [4, 4],
        [4, 4],
        [4, 4],
      ]);
    }
    cluster.mustWrite('n3', 'key', 'value');
    assert.equal(cluster.mustRead('n2', 'key'), 'value');
    cluster.finish();
  });

  it('succeeds without a new epoch if it is already in effect, and is refused if it is invalid', () => {
    const cluster = new TopologyCluster();
    const same = cluster.mustBegin('n1', { kind: 'weight', id: 'n2', weight: 1 });
    assert.equal(same.epoch, 1);
    const unknown = cluster.answered(cluster.ask('n1', { kind: 'leave', id: 'n9' }));
    assert.deepEqual([unknown.error?.code, unknown.error?.outcome], ['invalid', 'fail']);
    assert.deepEqual(cluster.epochs(), [1, 1, 1]);
    cluster.finish();
  });

  it('is refused, naming the other, if two are requested at once', () => {
    for (const [first, second] of [
      ['n1', 'n3'],
      ['n3', 'n2'],
      ['n2', 'n2'],
    ] as const) {
      const cluster = new TopologyCluster();
      const calls = [
        cluster.ask(first, heavier),
        cluster.ask(second, { kind: 'weight', id: 'n1', weight: 5 }),
      ];
      for (const call of calls) cluster.answered(call);
      const errors = calls.flatMap(({ error }) => error ?? []);
      assert.equal(errors.length, 1);
      assert.deepEqual([errors[0]!.code, errors[0]!.outcome], ['unavailable', 'fail']);
      assert.match(errors[0]!.message, /another change is in progress: weight n[12]/);
      const steady = cluster.untilSteady();
      const weights = steady.members.map(({ weight }) => weight);
      assert.ok(`${weights}` === '1,3,1' || `${weights}` === '5,1,1', `${weights}`);
      cluster.finish();
    }
  });

  it('that is requested at two nodes runs once, and both requests succeed', () => {
    const cluster = new TopologyCluster();
    const calls = [cluster.ask('n1', heavier), cluster.ask('n3', heavier)];
    for (const call of calls) assert.equal(cluster.answered(call).error, undefined);
    assert.equal(cluster.untilSteady().epoch, 4);
    cluster.finish();
  });

  it('waits in copy for a member that is down, and can be cancelled then but not after it completes', () => {
    const cluster = new TopologyCluster();
    cluster.kill('n3');
    assert.equal(cluster.mustBegin('n1', heavier).phase, 'copy');
    cluster.advance(3000, 20);
    assert.deepEqual([cluster.node('n1').topology.epoch, cluster.node('n2').topology.epoch], [2, 2]);
    cluster.allowGaps();
    assert.equal(cluster.mustBegin('n2', { kind: 'cancel' }).epoch, 3);
    // Another change needs the member that is down to confirm the epoch.
    const early = cluster.answered(cluster.ask('n2', heavier));
    assert.deepEqual([early.error?.code, early.error?.outcome], ['quorum-unreachable', 'fail']);
    assert.match(early.error!.message, /epoch 3, which is not confirmed for n3/);
    cluster.restart('n3');
    assert.equal(cluster.untilSteady().epoch, 3);
    cluster.mustBegin('n2', heavier);
    assert.equal(cluster.untilSteady().member('n2')?.weight, 3);
    const late = cluster.answered(cluster.ask('n2', { kind: 'cancel' }));
    assert.deepEqual([late.error?.code, late.error?.outcome], ['invalid', 'fail']);
    cluster.finish();
  });

  it('that adds a node which never starts can be cancelled, which restores the members', () => {
    const cluster = new TopologyCluster();
    const member = { ...pumpedMember('n4'), respPort: 1004 };
    const joining = cluster.mustBegin('n2', { kind: 'join', member });
    assert.ok(joining.phase !== 'steady' && joining.has('n4'));
    cluster.advance(1000, 20);
    assert.deepEqual(cluster.epochs(), [2, 2, 2]);
    const back = cluster.mustBegin('n1', { kind: 'cancel' });
    assert.deepEqual([back.phase, back.has('n4'), back.epoch], ['steady', false, 3]);
    cluster.untilSteady();
    cluster.finish();
  });
});

describe('joining and leaving', () => {
  it('a sole member can cancel a join, then add a second node, and then leave', () => {
    const cluster = new TopologyCluster({ nodes: 1, replicas: 2 });
    cluster.mustWrite('n1', 'key', 'value');
    cluster.mustBegin('n1', { kind: 'join', member: pumpedMember('n2') });
    cluster.advance(500, 20);
    // A joining node has no vote, or the cancellation would need it.
    assert.equal(cluster.mustBegin('n1', { kind: 'cancel' }).has('n2'), false);
    cluster.add('n2', cluster.mustBegin('n1', { kind: 'join', member: pumpedMember('n2') }));
    const two = cluster.untilSteady();
    assert.deepEqual(
      two.read.members.map(({ id }) => id),
      ['n1', 'n2'],
    );
    assert.equal(cluster.mustRead('n2', 'key'), 'value');
    cluster.mustBegin('n2', { kind: 'leave', id: 'n1' });
    cluster.until(() => !cluster.node('n2').topology.has('n1'), 'n1 has left');
    assert.equal(cluster.mustRead('n2', 'key'), 'value');
    cluster.finish();
  });

  it('a joining node starts with the epoch that names it, and then serves requests and votes', () => {
    const cluster = new TopologyCluster();
    const joining = cluster.mustBegin('n1', { kind: 'join', member: pumpedMember('n4') });
    cluster.add('n4', joining);
    const steady = cluster.untilSteady();
    assert.deepEqual(
      steady.read.members.map(({ id }) => id),
      ['n1', 'n2', 'n3', 'n4'],
    );
    cluster.mustWrite('n4', 'key', 'value');
    for (const id of cluster.ids) assert.equal(cluster.mustRead(id, 'key'), 'value');
    // Its vote counts like that of any other member.
    cluster.isolate('n1');
    cluster.advance(2000, 20);
    assert.equal(cluster.mustBegin('n4', heavier).phase, 'copy');
    cluster.healAll();
    assert.equal(cluster.untilSteady().member('n2')?.weight, 3);
    cluster.finish();
  });

  it('a node that has left logs that, refuses requests, and refuses to restart', () => {
    const cluster = new TopologyCluster({ nodes: 4 });
    cluster.mustBegin('n3', { kind: 'leave', id: 'n3' });
    cluster.until(() => !cluster.node('n3').topology.has('n3'), 'n3 has left');
    cluster.until(() => !cluster.node('n1').topology.has('n3'), 'n1 learns that n3 has left');
    assert.equal(cluster.machine('n3').events.filter((event) => event === 'left-cluster').length, 1);
    const write = cluster.write('n3', 'key', 'value');
    assert.deepEqual([write.error?.code, write.error?.outcome], ['unavailable', 'fail']);
    assert.match(write.error!.message, /left the cluster with epoch 4/);
    const change = cluster.ask('n3', heavier);
    assert.deepEqual([change.error?.code, change.error?.outcome], ['unavailable', 'fail']);
    cluster.advance(3000, 20);
    cluster.mustWrite('n1', 'key', 'value');
    cluster.kill('n3');
    assert.throws(() => cluster.restart('n3'), { code: 'unavailable', message: /it left with epoch 4/ });
    cluster.remove('n3');
    cluster.finish();
  });

  it('a leaving node is sent the last epoch again if the first message is lost', () => {
    const cluster = new TopologyCluster({ nodes: 4 });
    const leave = cluster.ask('n1', { kind: 'leave', id: 'n4' });
    for (let steps = 0; cluster.node('n4').topology.phase !== 'switch'; steps++) {
      assert.ok(steps < 5000, 'n4 reaches switch');
      if (!cluster.step()) cluster.advance(5);
    }
    for (const id of ['n1', 'n2', 'n3']) cluster.hold(id, 'n4');
    cluster.advance(200);
    for (const id of ['n1', 'n2', 'n3']) cluster.drop(id, 'n4');
    assert.ok(cluster.node('n4').topology.has('n4'));
    // The others wait briefly for it before they disconnect.
    assert.ok(cluster.node('n1').topology.has('n4'));
    cluster.releaseAll();
    cluster.advance(600);
    assert.deepEqual(
      cluster.ids.map((id) => cluster.node(id).topology.has('n4')),
      [false, false, false, false],
    );
    assert.equal(leave.error, undefined);
    cluster.finish();
  });

  it('an unreachable leaving node delays the others by at most two seconds', () => {
    const cluster = new TopologyCluster({ nodes: 4 });
    cluster.mustBegin('n1', { kind: 'leave', id: 'n4' });
    const { groups } = cluster.node('n4');
    const hasHandedOver = (): boolean => groups.layout.topology.phase === 'switch' && groups.epochs.isSettled;
    for (let steps = 0; !hasHandedOver(); steps++) {
      assert.ok(steps < 5000, 'n4 hands its groups over in switch');
      if (!cluster.step()) cluster.advance(5);
    }
    for (const id of ['n1', 'n2', 'n3']) cluster.hold(id, 'n4');
    cluster.until(() => !cluster.node('n1').topology.has('n4'), 'the others continue', 2500);
    cluster.remove('n4');
    cluster.untilSteady();
    cluster.finish();
  });

  it('a member can be removed while it is down, but not while it is reachable', () => {
    const cluster = new TopologyCluster({ nodes: 4 });
    const alive = cluster.answered(cluster.ask('n1', { kind: 'remove', ids: ['n4'] }));
    assert.deepEqual([alive.error?.code, alive.error?.outcome], ['invalid', 'fail']);
    assert.match(alive.error!.message, /n4 is reachable/);
    cluster.remove('n4');
    cluster.mustBegin('n2', { kind: 'remove', ids: ['n4'] });
    assert.deepEqual(
      cluster.untilSteady().members.map(({ id }) => id),
      ['n1', 'n2', 'n3'],
    );
    cluster.finish();
  });

  it('a member that is lost during a change is removed, and the change completes without it', () => {
    const cluster = new TopologyCluster({ nodes: 4 });
    cluster.kill('n4');
    cluster.mustBegin('n1', heavier);
    cluster.advance(1000, 20);
    assert.equal(cluster.node('n1').topology.phase, 'copy');
    cluster.remove('n4');
    cluster.mustBegin('n3', { kind: 'remove', ids: ['n4'] });
    // The change completes, and a second one reassigns the lost member's partitions.
    cluster.until(() => cluster.untilSteady().departedReplicas.length === 0, 'no departed replica is left');
    const steady = cluster.node('n1').topology;
    assert.equal(steady.member('n2')?.weight, 3);
    assert.deepEqual(
      steady.read.members.map(({ id }) => id),
      ['n1', 'n2', 'n3'],
    );
    cluster.finish();
  });
});

describe("a node's topology", () => {
  it('is stored, and in effect after a restart before any peer replies', () => {
    const cluster = new TopologyCluster();
    cluster.mustBegin('n1', heavier);
    cluster.untilSteady();
    for (const id of cluster.ids) cluster.kill(id);
    for (const id of ['n1', 'n2', 'n3']) {
      cluster.restart(id);
      assert.equal(cluster.node(id).topology.epoch, 4);
    }
    cluster.advance(2000, 20);
    assert.deepEqual(
      cluster
        .node('n2')
        .members()
        .map(({ epoch }) => epoch),
      [4, 4, 4],
    );
    cluster.finish();
  });

  it('is fetched before the node serves requests, if its disk is behind', () => {
    const cluster = new TopologyCluster();
    cluster.mustBegin('n1', heavier);
    cluster.untilSteady();
    cluster.kill('n3');
    cluster.allowGaps();
    cluster.machine('n3').storage.entries.delete(topologyKey);
    cluster.hold('n1', 'n3');
    cluster.hold('n2', 'n3');
    cluster.restart('n3');
    for (let steps = 0; cluster.node('n3').topology.epoch < 4; steps++) {
      assert.ok(steps < 200, 'n3 catches up');
      // The node has not finished starting.
      assert.equal(cluster.write('n3', 'key', 'value').error?.code, 'unavailable');
      for (const id of ['n1', 'n2']) if (cluster.waiting(id, 'n3').length > 0) cluster.deliver(id, 'n3');
      cluster.advance(5);
    }
    cluster.releaseAll();
    cluster.advance(1000, 20);
    cluster.mustWrite('n3', 'key', 'value');
    cluster.finish();
  });

  it('is fetched from the peers if its record is damaged', () => {
    const cluster = new TopologyCluster();
    cluster.mustBegin('n1', heavier);
    cluster.untilSteady();
    cluster.kill('n3');
    cluster.allowGaps();
    const record = cluster.machine('n3').storage.entries.get(topologyKey)!;
    record[20]! ^= 1;
    cluster.isolate('n3');
    cluster.restart('n3');
    cluster.advance(5000, 20);
    // While it is isolated, it knows only the bootstrap epoch, which may be outdated.
    assert.ok(cluster.machine('n3').events.includes('topology-damaged'));
    assert.equal(cluster.write('n3', 'key', 'value').error?.code, 'unavailable');
    cluster.healAll();
    cluster.until(() => cluster.node('n3').topology.epoch === 4, 'n3 caught up');
    cluster.advance(1000, 20);
    cluster.mustWrite('n3', 'key', 'value');
    cluster.finish();
  });

  it('is not adopted or gossiped before it is durable', () => {
    const cluster = new TopologyCluster();
    cluster.machine('n3').storage.automatic = false;
    cluster.mustBegin('n1', heavier);
    cluster.advance(1000, 20);
    assert.deepEqual(cluster.epochs(), [2, 2, 1]);
    const views = cluster.node('n1').members();
    assert.deepEqual(
      views.map(({ epoch }) => epoch),
      [2, 2, 1],
    );
    cluster.machine('n3').storage.automatic = true;
    cluster.machine('n3').storage.complete();
    cluster.untilSteady();
    cluster.finish();
  });
});
