/** The configuration seeds the cluster state, and changes it once the files agree. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { NodeOptions } from '../../../../src/node/api/options.ts';
import { POLICY_PRESETS, PolicyTable } from '../../../../src/policy/policy.ts';
import { replaceDisk, setPolicy } from '../../../support/cluster-state.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';

const [strict, fast] = [POLICY_PRESETS['PC/EC'], POLICY_PRESETS['PA/EL']];
const withFastCarts = { policies: new PolicyTable(strict, [{ prefix: 'cart:', policy: fast }], 3) };

function restartWith(cluster: PumpedCluster, id: string, configuration: Partial<NodeOptions>): void {
  cluster.kill(id);
  cluster.machine(id).configuration = configuration;
  cluster.restart(id);
  cluster.advance(2000, 50);
}

function cartPolicies(cluster: PumpedCluster) {
  return cluster.ids.map((id) => cluster.node(id).policyOf('cart:1'));
}

describe('the configuration', () => {
  test('changes a policy on all nodes once most have restarted with it, and on none before', () => {
    const cluster = new PumpedCluster();
    restartWith(cluster, 'n3', withFastCarts);
    assert.deepEqual(cartPolicies(cluster), [strict, strict, strict]);
    assert.deepEqual(cluster.node('n3').cluster.differingSettings, ['policy or policies']);
    for (const id of ['n1', 'n2']) {
      restartWith(cluster, id, withFastCarts);
      assert.deepEqual(cartPolicies(cluster), [fast, fast, fast]);
    }
    assert.deepEqual(cluster.node('n1').cluster.differingSettings, []);
    assert.equal(cluster.node('n1').policies()[1]?.origin, 'config');
    for (const id of ['n1', 'n2']) restartWith(cluster, id, {});
    assert.deepEqual(cartPolicies(cluster), [fast, fast, fast], 'one file still has the policy');
    restartWith(cluster, 'n3', {});
    assert.deepEqual(cartPolicies(cluster), [strict, strict, strict]);
    cluster.finish();
  });

  test('changes nothing while a member is down, whose file may differ', () => {
    const cluster = new PumpedCluster({ nodes: 5 });
    cluster.kill('n5');
    for (const id of ['n1', 'n2', 'n3', 'n4']) restartWith(cluster, id, { crossSlot: 'split' });
    assert.equal(cluster.node('n1').mayCrossSlots, true);
    restartWith(cluster, 'n5', { crossSlot: 'split' });
    assert.deepEqual(
      cluster.ids.filter((id) => cluster.node(id).mayCrossSlots),
      [],
    );
    cluster.finish();
  });

  test('keeps a setting when its nodes are replaced by some that never named it', () => {
    const cluster = new PumpedCluster();
    for (const id of cluster.ids) restartWith(cluster, id, withFastCarts);
    for (const id of ['n1', 'n2']) {
      cluster.kill(id);
      replaceDisk(cluster, id);
      restartWith(cluster, id, {});
    }
    restartWith(cluster, 'n3', {});
    assert.deepEqual(cartPolicies(cluster), [fast, fast, fast]);
    assert.deepEqual(cluster.node('n3').cluster.differingSettings, ['policy or policies']);
    cluster.finish();
  });

  test('does not override a policy that was set at run time', () => {
    const cluster = new PumpedCluster();
    setPolicy(cluster, 'n1', 'cart:', strict);
    for (const id of cluster.ids) restartWith(cluster, id, withFastCarts);
    assert.deepEqual(cartPolicies(cluster), [strict, strict, strict]);
    setPolicy(cluster, 'n1', 'cart:', undefined);
    assert.deepEqual(cartPolicies(cluster), [fast, fast, fast]);
    cluster.finish();
  });

  test('founds a cluster with the values of most files', () => {
    const cluster = new PumpedCluster();
    for (const id of cluster.ids) {
      cluster.kill(id);
      replaceDisk(cluster, id);
    }
    for (const id of cluster.ids) restartWith(cluster, id, id === 'n1' ? withFastCarts : {});
    assert.deepEqual(cartPolicies(cluster), [strict, strict, strict]);
    cluster.finish();
  });
});
