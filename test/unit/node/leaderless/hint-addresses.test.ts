/**
 * Hints for members that depart, in a pumped cluster. A hint may be the only copy of a write, so it must reach the
 * row's final owners.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { TopologyRequest } from '../../../../src/node/api/api.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import { PumpedCluster, type PumpedOptions, textOf } from '../../../support/pumped-cluster.ts';

const sloppy: PumpedOptions = {
  nodes: 5,
  policy: { r: 1, w: 1, strict: false },
  // Anti-entropy must not repair the rows instead.
  limits: { repairIntervalMs: 3_600_000 },
};

function requestChange(cluster: PumpedCluster, at: string, request: TopologyRequest): void {
  const call = cluster.call<never>(`change ${request.kind}`);
  cluster.node(at).changeTopology(request, call.done);
  cluster.advance(300);
  assert.equal(call.error, undefined, call.error?.message);
  assert.equal(call.isDone, true, 'the first epoch is chosen');
}

/** Advances until no change is in progress and no member holds hints. */
function settle(cluster: PumpedCluster): void {
  for (let passed = 0, quietChecks = 0; quietChecks < 5; passed += 100) {
    assert.ok(passed < 40_000, 'the change completes');
    cluster.advance(100);
    const nodes = [...cluster.machines.values()].filter(({ running }) => running).map(({ node }) => node);
    const epoch = Math.max(...nodes.map(({ topology }) => topology.epoch));
    const members = nodes.filter((node) => node.topology.has(node.id));
    const isOver = members.every(({ topology }) => topology.epoch === epoch && topology.phase === 'steady');
    quietChecks = isOver && members.every((node) => node.stats().hints === 0) ? quietChecks + 1 : 0;
  }
}

/** Returns the key's value on each node that stores it. */
function holders(cluster: PumpedCluster, key: string): Map<string, string | undefined> {
  const found = new Map<string, string | undefined>();
  for (const id of cluster.ids) {
    const row = cluster.stored(id, key);
    if (row !== undefined) found.set(id, textOf(row));
  }
  return found;
}

function assertOnAllReplicas(cluster: PumpedCluster, at: string, key: string, text: string): void {
  const owners = cluster.node(at).topology.read.preferenceList(slotOf(key));
  const found = holders(cluster, key);
  for (const id of owners) assert.equal(found.get(id), text, `${key} at ${id}`);
}

/** With N=1 and the owner down, writes a key whose only copy is a hint on a fallback node. */
function onlyHinted(options: PumpedOptions = {}): { cluster: PumpedCluster; owner: string; at: string } {
  const cluster = new PumpedCluster({ ...sloppy, replicas: 1, ...options });
  const owner = cluster.table.preferenceList(slotOf('plum'))[0]!;
  cluster.kill(owner);
  cluster.advance(3000);
  const others = cluster.ids.filter((id) => id !== owner);
  cluster.mustWrite(others[0]!, 'plum', 'blue');
  assert.deepEqual([...holders(cluster, 'plum').keys()], []);
  const hintHolders = others.filter((id) => cluster.node(id).stats().hints > 0);
  assert.equal(hintHolders.length, 1);
  const at = hintHolders[0]!;
  return { cluster, owner, at };
}

describe('hints for a member', () => {
  test('that is removed reach the new owners', () => {
    const cluster = new PumpedCluster(sloppy);
    const keys = Array.from({ length: 100 }, (_, i) => `key-${i}`);
    cluster.kill('n3');
    cluster.advance(3000);
    for (const [i, key] of keys.entries()) cluster.mustWrite(`n${[1, 2, 4, 5][i % 4]}`, key, `of ${key}`);
    const kept = ['n1', 'n2', 'n4', 'n5'].reduce((sum, id) => sum + cluster.node(id).stats().hints, 0);
    assert.ok(kept > 30, `${kept} hints`);
    requestChange(cluster, 'n1', { kind: 'remove', ids: ['n3'] });
    cluster.remove('n3');
    settle(cluster);
    for (const key of keys) assertOnAllReplicas(cluster, 'n1', key, `of ${key}`);
    cluster.finish();
  });

  test('that leaves reach the new owner', () => {
    const { cluster, owner, at } = onlyHinted();
    cluster.disableDetours();
    // The hint's holder cannot reach the restarted owner, but the other nodes can.
    cluster.cut(at, owner);
    cluster.cut(owner, at);
    cluster.restart(owner);
    cluster.advance(3000);
    assert.deepEqual([...holders(cluster, 'plum').keys()], []);
    requestChange(cluster, cluster.ids.find((id) => id !== at && id !== owner)!, {
      kind: 'leave',
      id: owner,
    });
    assert.equal(cluster.node(at).topology.phase, 'copy');
    cluster.heal(at, owner);
    cluster.heal(owner, at);
    settle(cluster);
    cluster.remove(owner);
    assertOnAllReplicas(cluster, at, 'plum', 'blue');
    cluster.finish();
  });

  test('that is removed by force reach the new owner, even if they are the only copy', () => {
    const { cluster, owner, at } = onlyHinted();
    requestChange(cluster, at, { kind: 'force', gone: [owner] });
    cluster.remove(owner);
    settle(cluster);
    assertOnAllReplicas(cluster, at, 'plum', 'blue');
    assert.equal(cluster.mustRead(at, 'plum'), 'blue');
    cluster.finish();
  });

  test('are forwarded even if one exceeds the quota', () => {
    const limits = { ...sloppy.limits, hintBytesMax: 1000 };
    const { cluster, owner, at } = onlyHinted({ limits, nodes: 6 });
    limits.hintBytesMax = 10;
    cluster.kill(at);
    cluster.restart(at);
    cluster.advance(3000);
    requestChange(cluster, at, { kind: 'force', gone: [owner] });
    cluster.remove(owner);
    settle(cluster);
    assert.ok(!holders(cluster, 'plum').has(at), 'the holder of the hint is not a replica');
    assertOnAllReplicas(cluster, at, 'plum', 'blue');
    cluster.finish();
  });

  test('are lost under mutant hint-not-forwarded', async () => {
    const { cluster, owner, at } = onlyHinted(await nodesWithMutant('hint-not-forwarded'));
    requestChange(cluster, at, { kind: 'force', gone: [owner] });
    cluster.remove(owner);
    settle(cluster);
    assert.deepEqual([...holders(cluster, 'plum').keys()], []);
    cluster.finish();
  });
});

test('a leaving member accepts no hints in `switch`', () => {
  const cluster = new PumpedCluster({ ...sloppy, nodes: 5 });
  const call = cluster.call<never>('leave');
  cluster.node('n1').changeTopology({ kind: 'leave', id: 'n5' }, call.done);
  for (let passed = 0; cluster.node('n5').topology.phase !== 'switch'; passed += 5) {
    assert.ok(passed < 5000, 'the change reaches `switch`');
    cluster.advance(5);
  }
  cluster.kill('n2');
  cluster.advance(3000);
  for (let i = 0; i < 50; i++) cluster.mustWrite(['n1', 'n3', 'n4'][i % 3]!, `key-${i}`, 'late');
  assert.equal(cluster.node('n5').stats().hints, 0);
  cluster.restart('n2');
  settle(cluster);
  cluster.finish();
});
