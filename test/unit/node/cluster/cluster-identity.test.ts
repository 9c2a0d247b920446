/** A cluster is founded once, by all its members, and takes in nothing of another cluster. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { withChecksum } from '../../../../src/base/checksummed-record.ts';
import { IDENTITY_BYTES, identityKey } from '../../../../src/node/cluster/identity/identity.ts';
import { affiliationKey, stateKey } from '../../../../src/node/cluster/state/state-store.ts';
import { entryAt, imageOf, replaceDisk, setEntries } from '../../../support/cluster-state.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { advanceUntil, holdAll, outcomeOf } from '../../../support/pumped-faults.ts';
import { acceptLoss } from '../../../support/pumped-loss.ts';

function idsOf(cluster: PumpedCluster): (string | undefined)[] {
  return cluster.ids.map((id) => cluster.node(id).cluster.id);
}

/** Returns a cluster with a key and an entry, and a disk of n3 from a namesake that was flushed later. */
function productionAndStaging(): {
  cluster: PumpedCluster;
  foreign: ReadonlyMap<string, Uint8Array>;
  foreignId: string;
} {
  const staging = new PumpedCluster({ seed: 7 }).settled(3000, 50);
  assert.equal(outcomeOf(staging, staging.flush('n1')), 'ok');
  staging.mustWrite('n1', 'fixture', 'test');
  setEntries(staging, 'n1', { owner: 'staging' });
  setEntries(staging, 'n1', { more: 'staging' });
  staging.advance(100);
  const cluster = new PumpedCluster();
  cluster.mustWrite('n1', 'order', 'real');
  setEntries(cluster, 'n1', { owner: 'production' });
  cluster.advance(4000, 50);
  return { cluster, foreign: imageOf(staging, 'n3'), foreignId: staging.node('n3').cluster.id! };
}

function assertUntouched(cluster: PumpedCluster): void {
  assert.deepEqual([cluster.mustRead('n1', 'order'), cluster.mustRead('n1', 'fixture')], ['real', undefined]);
  assert.equal(entryAt(cluster, 'n1', 'owner'), 'production');
}

function restartWith(cluster: PumpedCluster, id: string, image?: ReadonlyMap<string, Uint8Array>): void {
  cluster.kill(id);
  replaceDisk(cluster, id, image);
  cluster.restart(id);
}

describe('founding', () => {
  test('gives all members one random id', () => {
    const [id, ...others] = idsOf(new PumpedCluster());
    assert.match(id!, /^[0-9a-f]{32}$/);
    assert.deepEqual(others, [id, id]);
    assert.notEqual(idsOf(new PumpedCluster({ seed: 7 }))[0], id);
  });

  test('waits for every member, and the empty ones serve nobody meanwhile', () => {
    const cluster = new PumpedCluster({ policy: 'PA/EL' });
    const [id] = idsOf(cluster);
    setEntries(cluster, 'n1', { a: '1' });
    cluster.kill('n3');
    for (const each of ['n1', 'n2']) cluster.kill(each);
    for (const each of ['n1', 'n2']) restartWith(cluster, each);
    cluster.advance(20_000, 100);
    const { hasState, waitsFor } = cluster.node('n1').cluster;
    assert.deepEqual({ hasState, waitsFor }, { hasState: false, waitsFor: ['n3'] });
    assert.equal(cluster.write('n1', 'key', 'x').error?.outcome, 'fail');
    assert.equal(setEntries(cluster, 'n1', { a: '2' }).error?.outcome, 'fail');
    assert.equal(cluster.node('n1').status().reasons[0]?.code, 'state-missing');
    cluster.restart('n3');
    advanceUntil(cluster, () => cluster.ids.every((each) => cluster.node(each).cluster.hasState));
    assert.deepEqual(idsOf(cluster), [id, id, id]);
    assert.equal(entryAt(cluster, 'n1', 'a'), '1');
  });

  test('does not take a new directory that has lost its affiliation for one of an earlier release', () => {
    const cluster = new PumpedCluster();
    for (const id of cluster.ids) cluster.kill(id);
    restartWith(cluster, 'n1');
    cluster.advance(20_000, 100);
    cluster.kill('n1');
    const { entries } = cluster.machine('n1').storage;
    assert.ok(entries.has(identityKey) && entries.delete(affiliationKey));
    cluster.restart('n1');
    cluster.advance(100);
    assert.deepEqual(cluster.node('n1').clusterCheck.introduction, { kind: 'empty' });
  });

  test('waits while a node that joined later takes the empty members for its own', () => {
    const cluster = new PumpedCluster();
    const clusterId = cluster.node('n1').cluster.id!;
    for (const id of cluster.ids) cluster.kill(id);
    holdAll(cluster);
    for (const id of cluster.ids) {
      restartWith(cluster, id);
      cluster.node(id).clusterCheck.admit('n4', { kind: 'member', clusterId });
    }
    cluster.releaseAll();
    cluster.advance(5000, 50);
    assert.deepEqual(
      [cluster.node('n1').cluster.id, cluster.node('n1').cluster.waitsFor],
      [undefined, ['n4']],
    );
  });

  test('happens again, with another id, only if all members are empty', () => {
    const cluster = new PumpedCluster();
    const [before] = idsOf(cluster);
    for (const id of cluster.ids) cluster.kill(id);
    for (const id of cluster.ids) restartWith(cluster, id);
    advanceUntil(cluster, () => idsOf(cluster).every((id) => id !== undefined));
    assert.equal(new Set([before, ...idsOf(cluster)]).size, 2);
  });
});

describe('the disk of another cluster', () => {
  test('is refused, and both sides name both clusters', () => {
    const { cluster, foreign, foreignId } = productionAndStaging();
    const [ownId] = idsOf(cluster);
    restartWith(cluster, 'n3', foreign);
    cluster.advance(10_000, 50);
    assertUntouched(cluster);
    assert.deepEqual(cluster.node('n1').cluster.strangers, [{ node: 'n3', clusterId: foreignId }]);
    for (const id of ['n1', 'n3']) {
      const { what } = cluster
        .node(id)
        .status()
        .reasons.find(({ code }) => code === 'wrong-cluster')!;
      assert.ok(what.includes(ownId!) && what.includes(foreignId), what);
    }
    restartWith(cluster, 'n3');
    cluster.advance(10_000, 50);
    assert.deepEqual([cluster.node('n3').cluster.id, cluster.node('n1').cluster.strangers], [ownId, []]);
    assertUntouched(cluster);
  });

  test('and an empty member that reaches nothing else answer no request together', () => {
    const { cluster, foreign, foreignId } = productionAndStaging();
    assert.equal(outcomeOf(cluster, cluster.read('n2', 'order')), 'ok');
    cluster.kill('n1');
    restartWith(cluster, 'n3', foreign);
    restartWith(cluster, 'n2');
    advanceUntil(cluster, () => cluster.node('n2').cluster.id === foreignId);
    cluster.advance(30_000, 100);
    for (const id of ['n2', 'n3']) {
      assert.notEqual(outcomeOf(cluster, cluster.write(id, 'order', 'lost')), 'ok', id);
      for (const key of ['order', 'fixture'])
        assert.notEqual(outcomeOf(cluster, cluster.read(id, key)), 'ok', `${key} at ${id}`);
    }
  });

  test('is refused if it has no id either', () => {
    const { cluster, foreign } = productionAndStaging();
    const former = new Map([...foreign].filter(([key]) => key !== stateKey && key !== affiliationKey));
    former.set(identityKey, withChecksum(former.get(identityKey)!.slice(0, IDENTITY_BYTES)));
    restartWith(cluster, 'n3', former);
    cluster.advance(10_000, 50);
    assert.deepEqual(cluster.node('n1').cluster.strangers, [{ node: 'n3', clusterId: undefined }]);
    assertUntouched(cluster);
  });

  test('does not reach the cluster through an empty member', () => {
    const { cluster, foreign } = productionAndStaging();
    const [ownId] = idsOf(cluster);
    cluster.kill('n2');
    restartWith(cluster, 'n3', foreign);
    restartWith(cluster, 'n2');
    cluster.advance(10_000, 50);
    assert.equal(cluster.node('n2').cluster.id, undefined, 'it cannot tell which of the two is its cluster');
    restartWith(cluster, 'n3');
    cluster.advance(20_000, 50);
    assert.deepEqual(idsOf(cluster), [ownId, ownId, ownId]);
    acceptLoss(cluster, 'n1');
    cluster.advance(2000, 50);
    assertUntouched(cluster);
  });
});
