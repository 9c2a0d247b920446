/** The cluster replaces a member that stays down, unless that would be unsafe or useless. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { PolicyDone } from '../../../../src/node/api/api.ts';
import { setMaintenance } from '../../../../src/node/api/maintenance.ts';
import { hasRoomFor } from '../../../../src/node/cluster/replacement/room.ts';
import { policyFor } from '../../../../src/policy/policy.ts';
import { decodeTopology, encodeTopology } from '../../../../src/topology/codec.ts';
import { isReplaced, mayRejoin } from '../../../../src/topology/replacements.ts';
import { type PumpedOptions, pumpedMember } from '../../../support/pumped-cluster.ts';
import { TopologyCluster } from '../../../support/topology-cluster.ts';

const delayMs = 10_000;
/** The failure detector and the stagger of the requests take less than this. */
const slackMs = 8000;
const keys = Array.from({ length: 40 }, (_, at) => `key${at}`);

function clusterOf(options: PumpedOptions = {}): TopologyCluster {
  const cluster = new TopologyCluster({
    nodes: 5,
    hasHttpPorts: true,
    ...options,
    limits: { replaceAfterMs: delayMs },
  });
  cluster.allowGaps();
  return cluster;
}

const wait = (cluster: TopologyCluster, ms: number): void => cluster.advance(ms, 50);
const membersOf = (cluster: TopologyCluster): string[] =>
  cluster.node('n1').topology.members.map(({ id }) => id);

function awaitReplaced(cluster: TopologyCluster, id: string, ms = delayMs + slackMs): void {
  cluster.until(() => isReplaced(cluster.node('n1').topology, id), `${id} is replaced`, ms);
  cluster.until(() => mayRejoin(cluster.node('n1').topology, id), `the partitions of ${id} are copied`);
}

function join(cluster: TopologyCluster, id: string, zone?: string): void {
  cluster.add(id, cluster.mustBegin('n1', { kind: 'join', member: pumpedMember(id, zone) }));
  cluster.untilSteady();
}

function assertBlocked(cluster: TopologyCluster, obstacle: object): void {
  const before = membersOf(cluster);
  wait(cluster, 2 * delayMs + slackMs);
  assert.deepEqual(cluster.node('n1').status().replacement?.obstacle, obstacle);
  assert.deepEqual(membersOf(cluster), before);
}

function openWindow(cluster: TopologyCluster, durationMs: number): void {
  const call = cluster.call<PolicyDone>('maintenance');
  setMaintenance(cluster.node('n2'), durationMs, call.done);
  assert.equal(cluster.answered(call).error, undefined);
}

describe('a member that stays down', () => {
  it('is not replaced while old data awaits its cluster id', () => {
    assertBlocked(clusterOf({ awaitedMembers: ['n5'] }), { code: 'upgrade', nodes: [] });
  });

  it('is announced, and then replaced: every key has three replicas on the others', () => {
    const cluster = clusterOf();
    for (const key of keys) cluster.mustWrite('n1', key, key);
    cluster.remove('n5');
    wait(cluster, delayMs);
    const { nodes, inMs, obstacle } = cluster.node('n1').status().replacement!;
    assert.deepEqual({ nodes, obstacle }, { nodes: ['n5'], obstacle: undefined });
    assert.ok(inMs > 0 && inMs < slackMs, `${inMs} ms`);
    awaitReplaced(cluster, 'n5');
    wait(cluster, 1000);
    for (const key of keys) assert.equal(cluster.ids.filter((id) => cluster.stored(id, key)).length, 3, key);
    const { replacement, replaced, verdict } = cluster.node('n1').status();
    assert.deepEqual([replacement, replaced?.map(({ id }) => id), verdict], [undefined, ['n5'], 'well']);
    const { topology } = cluster.node('n1');
    assert.deepEqual(decodeTopology(encodeTopology(topology)).replacements, topology.replacements);
    cluster.finish();
  });

  it('must keep its data, which may be the last copy, once other members are forced out', () => {
    const cluster = clusterOf();
    cluster.remove('n5');
    awaitReplaced(cluster, 'n5');
    for (const id of ['n3', 'n4']) cluster.remove(id);
    wait(cluster, slackMs);
    cluster.mustBegin('n1', { kind: 'force', gone: ['n3', 'n4'] });
    wait(cluster, slackMs);
    assert.deepEqual(
      [membersOf(cluster), mayRejoin(cluster.node('n1').topology, 'n5')],
      [['n1', 'n2'], false],
    );
  });

  it('stays out if the operator cancels its join', () => {
    const cluster = clusterOf();
    cluster.remove('n5');
    awaitReplaced(cluster, 'n5');
    cluster.mustBegin('n1', { kind: 'join', member: pumpedMember('n5') });
    assert.equal(isReplaced(cluster.mustBegin('n1', { kind: 'cancel' }), 'n5'), false);
  });

  it('gets another successor if the first one dies', () => {
    const cluster = clusterOf({ nodes: 3 });
    cluster.remove('n3');
    wait(cluster, delayMs + slackMs);
    cluster.mustBegin('n1', { kind: 'join', member: pumpedMember('n4') });
    wait(cluster, 3 * delayMs + 2 * slackMs);
    assert.deepEqual(membersOf(cluster), ['n1', 'n2', 'n3']);
    join(cluster, 'n5');
    assert.deepEqual(membersOf(cluster), ['n1', 'n2', 'n5']);
  });

  it('is kept if it returns in time, however often it leaves', () => {
    const cluster = clusterOf();
    for (let round = 0; round < 4; round++) {
      cluster.kill('n5');
      wait(cluster, delayMs);
      cluster.restart('n5');
      wait(cluster, 2000);
    }
    assert.equal(cluster.node('n1').topology.epoch, 1);
  });

  it('stops causing moves once the doubled delay exceeds its outages', () => {
    const cluster = clusterOf();
    const outcomes: string[] = [];
    for (let round = 0; round < 4; round++) {
      cluster.kill('n5');
      wait(cluster, 3 * delayMs);
      const isOut = isReplaced(cluster.node('n1').topology, 'n5');
      outcomes.push(isOut ? 'replaced' : 'kept');
      if (isOut) {
        cluster.remove('n5');
        join(cluster, 'n5');
      } else cluster.restart('n5');
      wait(cluster, 2000);
    }
    assert.deepEqual(outcomes, ['replaced', 'replaced', 'kept', 'kept']);
  });

  it('is not replaced by a node that was itself cut off', () => {
    const cluster = clusterOf();
    openWindow(cluster, 3 * delayMs);
    cluster.isolate('n1');
    wait(cluster, 2 * delayMs + slackMs);
    cluster.kill('n5');
    cluster.healAll();
    wait(cluster, delayMs);
    assert.equal(cluster.node('n2').topology.epoch, 1);
  });

  it('is not replaced during a maintenance window, but at its end', () => {
    const cluster = clusterOf();
    openWindow(cluster, 3_600_000);
    cluster.remove('n5');
    wait(cluster, 2 * delayMs + slackMs);
    const { replacement, maintenanceMs } = cluster.node('n1').status();
    assert.ok(maintenanceMs! > 3_500_000 && Math.abs(replacement!.inMs - maintenanceMs!) <= 1);
    assert.equal(membersOf(cluster).length, 5);
    openWindow(cluster, 2000);
    awaitReplaced(cluster, 'n5', slackMs);
  });

  it('is never replaced if the delay is 0', () => {
    const cluster = new TopologyCluster({ nodes: 5, limits: { replaceAfterMs: 0 } });
    cluster.remove('n5');
    wait(cluster, slackMs);
    assert.deepEqual([cluster.node('n1').topology.epoch, cluster.node('n1').replacement], [1, undefined]);
  });

  it('no longer blocks a change that was waiting for it', () => {
    const cluster = clusterOf();
    cluster.remove('n5');
    cluster.add('n6', cluster.mustBegin('n1', { kind: 'join', member: pumpedMember('n6') }));
    awaitReplaced(cluster, 'n5');
    assert.deepEqual(
      cluster.untilSteady().read.members.map(({ id }) => id),
      ['n1', 'n2', 'n3', 'n4', 'n6'],
    );
    assert.equal(cluster.node('n1').topology.replacements[0]!.isVacant, false);
  });

  it('may not return if it died while it was being decommissioned', () => {
    const cluster = clusterOf();
    cluster.mustBegin('n1', { kind: 'leave', id: 'n5' });
    cluster.remove('n5');
    cluster.until(() => membersOf(cluster).length === 4, 'n5 is removed', delayMs + slackMs);
    assert.equal(isReplaced(cluster.untilSteady(), 'n5'), false);
  });

  it('may not return once the operator has removed it too', () => {
    const cluster = clusterOf();
    cluster.remove('n5');
    awaitReplaced(cluster, 'n5');
    assert.deepEqual(cluster.mustBegin('n2', { kind: 'remove', ids: ['n5'] }).replacements, []);
  });

  it('is replaced with all processes of its machine, and only if all are down', () => {
    const cluster = clusterOf({ ids: ['n1', 'n2', 'n3', 'n4', 'n4~2'] });
    cluster.remove('n4~2');
    assertBlocked(cluster, { code: 'machine-up', nodes: ['n4'] });
    cluster.remove('n4');
    awaitReplaced(cluster, 'n4~2');
    assert.deepEqual(membersOf(cluster), ['n1', 'n2', 'n3']);
  });
});

describe('no member is replaced', () => {
  it('while no other member has an HTTP port, through which it could return', () => {
    const cluster = clusterOf({ hasHttpPorts: false });
    cluster.remove('n5');
    assertBlocked(cluster, { code: 'no-http', nodes: [] });
  });

  it('while many are down, although the others have a majority', () => {
    const cluster = clusterOf({ nodes: 7 });
    for (const id of ['n3', 'n7']) cluster.kill(id);
    assertBlocked(cluster, { code: 'many-down', nodes: [] });
    cluster.restart('n3');
    awaitReplaced(cluster, 'n7');
  });

  it('if it may hold the only copy of a write', () => {
    const cluster = clusterOf({ rules: [{ prefix: 'cache:', policy: { ...policyFor('PA/EL', 3), w: 1 } }] });
    cluster.remove('n5');
    assertBlocked(cluster, { code: 'only-copy', nodes: [] });
  });

  it('while another replica has yet to rebuild from it', () => {
    const cluster = clusterOf({ nodes: 4 });
    cluster.mustWrite('n1', 'key', 'value');
    cluster.remove('n4');
    cluster.kill('n3');
    cluster.restart('n3', 'its disk was damaged');
    wait(cluster, 2 * delayMs + slackMs);
    assert.match(cluster.node('n1').replacement!.obstacle!.code, /^(only-copy|no-quorum)$/);
    assert.equal(membersOf(cluster).length, 4);
  });

  it('if the others would exceed their size limit', () => {
    const cluster = clusterOf({ nodes: 4, sizeLimit: { bytesMax: 400_000, policy: 'noeviction' } });
    for (let at = 0; at < 440; at++) cluster.mustWrite('n1', `key${at}`, 'v'.repeat(1000));
    cluster.remove('n4');
    assertBlocked(cluster, { code: 'no-room', nodes: ['n1', 'n2', 'n3'] });
  });

  it('in a cluster of three, until a new node joins and takes its place', () => {
    const cluster = clusterOf({ nodes: 3 });
    for (const key of keys) cluster.mustWrite('n1', key, key);
    cluster.remove('n3');
    assertBlocked(cluster, { code: 'few-nodes', nodes: [] });
    join(cluster, 'n4');
    assert.deepEqual(membersOf(cluster), ['n1', 'n2', 'n4']);
    assert.ok(keys.every((key) => cluster.stored('n4', key)));
    assert.ok(mayRejoin(cluster.node('n1').topology, 'n3'));
  });

  it('if it is the last of its zone, until a node joins there', () => {
    const cluster = clusterOf({ zones: ['a', 'a', 'b', 'b', 'c'] });
    cluster.remove('n5');
    assertBlocked(cluster, { code: 'few-zones', nodes: [] });
    join(cluster, 'n6', 'c');
    assert.deepEqual(membersOf(cluster), ['n1', 'n2', 'n3', 'n4', 'n6']);
  });
});

describe('a node has room', () => {
  const storage = { bytesMemory: 0, bytesDisk: 1000, commits: 0, syncs: 0 };
  const limit = { bytesMax: 0, policy: 'noeviction' } as const;

  it('if twice the new data fits on its disk', () => {
    const fits = (diskFreeBytes: number) => hasRoomFor(0.25, { storage, diskFreeBytes, limit, liveBytes: 0 });
    assert.deepEqual([fits(500), fits(499)], [true, false]);
  });

  it('at its size limit only if it may evict any key', () => {
    const fits = (policy: 'allkeys-lru' | 'volatile-lru') =>
      hasRoomFor(0.25, {
        storage,
        diskFreeBytes: undefined,
        limit: { bytesMax: 900, policy },
        liveBytes: 900,
      });
    assert.deepEqual([fits('allkeys-lru'), fits('volatile-lru')], [true, false]);
  });
});
