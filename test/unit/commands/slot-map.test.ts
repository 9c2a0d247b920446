/** The slot map of real nodes names the real leaders, and the leaders spread evenly again after a change. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { SLOT_COUNT } from '../../../src/ring/slots.ts';
import { type PumpedCluster, pumpedMember } from '../../support/pumped-cluster.ts';
import { PumpedClient } from '../../support/pumped-commands.ts';
import { advanceUntil, cutBetween } from '../../support/pumped-faults.ts';
import { elect, leaderOf, replicaOf } from '../../support/pumped-logs.ts';
import { eu, MultiSiteCluster, us } from '../../support/pumped-sites.ts';
import { TopologyCluster } from '../../support/topology-cluster.ts';

const options = { hasRespPorts: true, partitionCount: 32 };
/** Long enough for a chain of leadership transfers. */
const balanceMs = 20_000;

/** Returns the nodes that CLUSTER SLOTS names for each slot. */
function mapAt(cluster: PumpedCluster, id: string): string[][] {
  const { reply } = new PumpedClient(cluster, id).send('cluster slots');
  const map = new Array<string[]>(SLOT_COUNT);
  for (const [from, to, ...nodes] of reply as unknown as [number, number, ...[string, number][]][])
    map.fill(
      nodes.map(([, port]) => `n${port - 6370}`),
      from,
      to + 1,
    );
  return map;
}

const runningOf = (cluster: PumpedCluster): string[] =>
  cluster.ids.filter((id) => cluster.machine(id).running);

/** Checks the second slot of each partition, because slot 0 lists every node. */
function assertNamesLeaders(cluster: PumpedCluster, ids = runningOf(cluster)): void {
  for (const id of ids) {
    const map = mapAt(cluster, id);
    const { layout } = cluster.node(id).groups;
    const { plans } = cluster.node(id).groups.environment.lane('site');
    for (let slot = 1; slot < SLOT_COUNT; slot += cluster.table.slotsPerPartition) {
      const group = layout.ownerOf(plans.of(slot))!;
      const live = group.members.filter((each) => ids.includes(each));
      const leaders = live.filter((each) => cluster.node(each).groups.members.get(group.id)?.leader);
      assert.deepEqual(map[slot]!.slice(0, 1), leaders, `the master of slot ${slot} at ${id}`);
      assert.deepEqual(map[slot]!.toSorted(), live);
    }
  }
}

/** Gives every group a request, so that each has a leader. */
function useAllGroups(cluster: PumpedCluster, id: string): void {
  const calls = Array.from({ length: 300 }, (_, at) => cluster.read(id, `key ${at}`));
  advanceUntil(cluster, () => calls.every(({ isDone }) => isDone));
  cluster.advance(100);
}

function untilEven(cluster: PumpedCluster): void {
  const isEven = (): boolean => {
    const all = cluster.ids.map((id) => cluster.node(id).groups.environment);
    const { shares, groups } = all[0]!.layout;
    return (
      all.reduce((sum, { leaderships }) => sum + leaderships, 0) === groups.size &&
      all.every(({ leaderships, context }) => leaderships <= Math.max(1, shares.get(context.self) ?? 0))
    );
  };
  for (let passedMs = 0; !isEven(); passedMs += 100) {
    assert.ok(passedMs < balanceMs, 'the leaders are spread evenly');
    cluster.advance(100, 50);
  }
}

describe('the slot map', () => {
  it("names the leaders on every node after a failure, and after they are rebalanced on the node's return", () => {
    const cluster = new TopologyCluster({ ...options, nodes: 6 });
    assertNamesLeaders(cluster);
    cluster.kill('n1');
    useAllGroups(cluster, 'n2');
    assertNamesLeaders(cluster);
    cluster.restart('n1');
    cluster.advance(1000, 50);
    assertNamesLeaders(cluster);
    untilEven(cluster);
    assert.ok(cluster.node('n1').groups.environment.leaderships > 0);
    assertNamesLeaders(cluster);
  });

  it('follows a join, after which the leaders spread evenly', () => {
    const cluster = new TopologyCluster({ ...options, nodes: 4 });
    const member = { ...pumpedMember('n5'), respPort: 6375 };
    cluster.add('n5', cluster.mustBegin('n1', { kind: 'join', member }));
    const hasJoined = (id: string): boolean => cluster.node(id).topology.phase === 'steady';
    cluster.until(() => cluster.ids.every(hasJoined), 'n5 joins', 60_000);
    untilEven(cluster);
    assertNamesLeaders(cluster);
  });

  it('reaches a node that was isolated during an election', () => {
    const cluster = new TopologyCluster({ ...options, nodes: 4 });
    const key = cluster.keyNotAt('n4');
    const follower = replicaOf(cluster, leaderOf(cluster, key)!, key).group.candidates[2]!;
    cutBetween(cluster, 'n4', 'n1', 'n2', 'n3');
    elect(cluster, follower, key);
    cluster.healAll();
    cluster.advance(500);
    assert.equal(leaderOf(cluster, key), follower);
    assertNamesLeaders(cluster);
  });

  it('gives one slot to each follower of three nodes, and a returning leader stays one of them', () => {
    const cluster = new TopologyCluster(options);
    const slotCounts = (): number[] => {
      const masters = mapAt(cluster, 'n2').map(([master]) => master);
      return cluster.ids.map((id) => masters.filter((master) => master === id).length);
    };
    const first = leaderOf(cluster, 'k')!;
    cluster.kill(first);
    useAllGroups(cluster, runningOf(cluster)[0]!);
    const second = leaderOf(cluster, 'k');
    cluster.restart(first);
    cluster.advance(10_000, 50);
    assert.deepEqual(
      slotCounts(),
      cluster.ids.map((id) => (id === second ? SLOT_COUNT - 2 : 1)),
    );
  });

  it('names the successor of a draining leader, and notifies dure/client once', () => {
    const cluster = new TopologyCluster(options);
    const leader = leaderOf(cluster, 'k')!;
    const other = cluster.ids.find((id) => id !== leader)!;
    const [watcher, plain] = [other, leader].map((id) => new PumpedClient(cluster, id));
    watcher!.ask('hello 3 setname dure-client', 'cluster slots');
    plain!.ask('hello 3', 'cluster slots');
    cluster.advance(5000, 50);
    assert.equal(watcher!.client.messages.length, 0);
    cluster.node(leader).drain();
    cluster.advance(200);
    assert.deepEqual([watcher!.client.messages, plain!.client.messages], [['>1|$13|slots-changed|'], []]);
    assert.notEqual(leaderOf(cluster, 'k'), leader);
    assertNamesLeaders(cluster);
  });

  it('omits a replica until it is complete', () => {
    const cluster = new TopologyCluster(options);
    const leader = leaderOf(cluster, 'k')!;
    const [stale, other] = cluster.ids.filter((id) => id !== leader) as [string, string];
    // It cannot compare its rows with those of the other follower.
    cluster.hold(other, stale);
    cluster.node(stale).groups.members.markIncomplete();
    cluster.advance(100);
    assert.deepEqual(mapAt(cluster, leader)[1], [leader, other]);
    cluster.releaseAll();
    advanceUntil(cluster, () => replicaOf(cluster, stale, 'k').isComplete, 10_000);
    cluster.advance(100);
    assertNamesLeaders(cluster);
  });

  it("names the leaders of the node's own site", () => {
    const cluster = new MultiSiteCluster(undefined, { hasRespPorts: true });
    for (const site of [eu, us]) assertNamesLeaders(cluster, site);
    assert.ok(eu.includes(mapAt(cluster, 'n7')[1]![0]!), 'a witness names the site that runs its requests');
  });

  it('spreads the slots over all replicas if the default policy has no leader', () => {
    const cluster = new TopologyCluster({ ...options, policy: 'PA/EL' });
    const masters = mapAt(cluster, 'n1').map(([master]) => master);
    for (const id of cluster.ids) assert.ok(masters.filter((each) => each === id).length > SLOT_COUNT / 4);
  });
});
