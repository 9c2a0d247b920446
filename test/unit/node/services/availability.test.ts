import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { availabilityOf } from '../../../../src/node/services/status/availability.ts';
import { POLICY_PRESETS } from '../../../../src/policy/policy.ts';
import { place } from '../../../../src/ring/placement.ts';
import { Topology } from '../../../../src/topology/topology.ts';
import { FakeNode } from '../../../support/fake-node.ts';
import { partitionsOf } from '../../../support/ring-balance.ts';

test('with as many nodes as replicas, there are no fallback nodes', () => {
  const node = new FakeNode(3);
  node.policy = POLICY_PRESETS['PA/EC'];
  assert.deepEqual(availabilityOf(node), { withoutQuorum: 0, onFallbacks: 0, onRebuilding: 0 });
  node.dead.add('n2');
  assert.deepEqual(availabilityOf(node), { withoutQuorum: 0, onFallbacks: 0, onRebuilding: 0 });
  node.dead.add('n3');
  assert.deepEqual(availabilityOf(node), { withoutQuorum: 1024, onFallbacks: 0, onRebuilding: 0 });
});

test('with two of five nodes down, a sloppy policy uses fallback nodes, and a strict one loses some quorums', () => {
  const node = new FakeNode(5);
  node.policy = POLICY_PRESETS['PA/EC'];
  node.dead.add('n4').add('n5');
  const { table } = node;
  let short = 0;
  for (let partition = 0; partition < table.partitionCount; partition++) {
    const list = table.preferenceListOfPartition(partition);
    if (list.includes('n4') && list.includes('n5')) short++;
  }
  assert.ok(short > 100 && short < 900, `some partitions have lost two of three replicas: ${short}`);
  assert.deepEqual(availabilityOf(node), { withoutQuorum: 0, onFallbacks: short, onRebuilding: 0 });
  node.policy = POLICY_PRESETS['PC/EC'];
  assert.deepEqual(availabilityOf(node), { withoutQuorum: short, onFallbacks: 0, onRebuilding: 0 });
});

test('with fewer live nodes than a quorum, no partition is available', () => {
  const node = new FakeNode(5);
  node.policy = POLICY_PRESETS['PA/EC'];
  for (const id of ['n2', 'n3', 'n4', 'n5']) node.dead.add(id);
  assert.deepEqual(availabilityOf(node), { withoutQuorum: 1024, onFallbacks: 0, onRebuilding: 0 });
});

test('a node that lost its disk does not count towards a read quorum', () => {
  const node = new FakeNode(3);
  node.hasLostData = true;
  assert.deepEqual(availabilityOf(node), { withoutQuorum: 0, onFallbacks: 0, onRebuilding: 0 });
  node.dead.add('n2');
  assert.deepEqual(availabilityOf(node), { withoutQuorum: 1024, onFallbacks: 0, onRebuilding: 0 });
  node.policy = POLICY_PRESETS['PA/EL'];
  assert.deepEqual(availabilityOf(node), { withoutQuorum: 0, onFallbacks: 0, onRebuilding: 0 });
});

test('among five nodes, fallback nodes replace a node that lost its disk', () => {
  const node = new FakeNode(5);
  node.policy = POLICY_PRESETS['PA/EC'];
  node.hasLostData = true;
  node.dead.add('n2');
  const { table } = node;
  let short = 0;
  for (let partition = 0; partition < table.partitionCount; partition++) {
    const list = table.preferenceListOfPartition(partition);
    if (list.includes('n1') && list.includes('n2')) short++;
  }
  assert.ok(short > 100, `some partitions are on both: ${short}`);
  assert.deepEqual(availabilityOf(node), { withoutQuorum: 0, onFallbacks: short, onRebuilding: 0 });
});

test('partitions whose read quorum needs a rebuilding member are counted as onRebuilding', () => {
  const node = new FakeNode(3);
  node.rebuilding.set('n2', 5);
  assert.deepEqual(
    availabilityOf(node),
    { withoutQuorum: 0, onFallbacks: 0, onRebuilding: 0 },
    'two other replicas serve reads',
  );
  node.dead.add('n3');
  assert.deepEqual(availabilityOf(node), { withoutQuorum: 0, onFallbacks: 0, onRebuilding: 1024 });
  node.policy = POLICY_PRESETS['PA/EL'];
  assert.deepEqual(
    availabilityOf(node),
    { withoutQuorum: 0, onFallbacks: 0, onRebuilding: 0 },
    'with R=1, the local replica is enough',
  );
});

test('among five nodes, fallback nodes replace a rebuilding member, except under a strict policy', () => {
  const node = new FakeNode(5);
  node.policy = POLICY_PRESETS['PA/EC'];
  node.rebuilding.set('n2', 5);
  node.dead.add('n3');
  const { onFallbacks, onRebuilding, withoutQuorum } = availabilityOf(node);
  assert.ok(
    onFallbacks > 100 && onRebuilding === 0 && withoutQuorum === 0,
    JSON.stringify(availabilityOf(node)),
  );
  node.policy = POLICY_PRESETS['PC/EC'];
  assert.deepEqual(availabilityOf(node), { withoutQuorum: 0, onFallbacks: 0, onRebuilding: onFallbacks });
});

describe('availability while ownership changes', () => {
  /** Returns a node of a cluster that changes from its first `before` members to the members in `after`. */
  function nodeDuringChange(phase: 'copy' | 'switch', before: number, after: readonly string[]): FakeNode {
    const node = new FakeNode(Math.max(before, after.length));
    const members = node.members();
    const settings = { partitionCount: 1024, replicaCount: 3 };
    const old = place(undefined, members.slice(0, before), settings);
    const next = place(
      old,
      members.filter(({ id }) => after.includes(id)),
      settings,
    );
    const [read, other] = phase === 'copy' ? [old, next] : [next, old];
    node.topology = new Topology({ epoch: 2, phase, members, read, other, change: undefined });
    return node;
  }

  test('a joining member does not count towards a read quorum, even as a fallback node', () => {
    const node = nodeDuringChange('copy', 2, ['n1', 'n2', 'n3']);
    node.policy = POLICY_PRESETS['PA/EC'];
    assert.deepEqual(availabilityOf(node), { withoutQuorum: 0, onFallbacks: 0, onRebuilding: 0 });
    node.dead.add('n3');
    // n1 and n2 satisfy W=2 in the new set without n3.
    assert.deepEqual(availabilityOf(node), { withoutQuorum: 0, onFallbacks: 0, onRebuilding: 0 });
    node.dead.delete('n3');
    node.dead.add('n2');
    // R=2 of n1 and n2 cannot be met, and n3 is not a fallback node.
    assert.deepEqual(availabilityOf(node), { withoutQuorum: 1024, onFallbacks: 0, onRebuilding: 0 });
  });

  test('a write also needs W live replicas in the new set', () => {
    const node = nodeDuringChange('copy', 3, ['n1', 'n2', 'n3', 'n4', 'n5']);
    node.dead.add('n4').add('n5');
    const both = partitionsOf(node.topology.next, 'n4').filter((partition) =>
      node.topology.next.preferenceListOfPartition(partition).includes('n5'),
    ).length;
    assert.ok(both > 100, `${both} partitions are to move to both`);
    assert.deepEqual(availabilityOf(node), { withoutQuorum: both, onFallbacks: 0, onRebuilding: 0 });
  });

  test('a leaving member is not a fallback node', () => {
    const node = nodeDuringChange('copy', 5, ['n2', 'n3', 'n4', 'n5']);
    node.policy = POLICY_PRESETS['PA/EC'];
    node.dead.add('n3').add('n4').add('n5');
    const { read, next } = node.topology;
    let lost = 0;
    for (let partition = 0; partition < read.partitionCount; partition++) {
      const list = read.preferenceListOfPartition(partition);
      const second = next.preferenceListOfPartition(partition);
      const live = (ids: readonly string[]): number => ids.filter((id) => !node.dead.has(id)).length;
      const fallbacks = ['n2'].filter((id) => !list.includes(id) && !second.includes(id)).length;
      if (live(list) + fallbacks < 2 || live(second) + fallbacks < 2) lost++;
    }
    assert.ok(lost > 700, 'n1 and n2 are live, but n1 is not a fallback node');
    assert.equal(availabilityOf(node).withoutQuorum, lost);
  });
});
