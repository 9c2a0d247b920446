/** The phase `enrol`, in which the cluster waits for a joining node. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { REQUEST_DEFAULTS } from '../../../../src/node/api/api.ts';
import { pumpedMember } from '../../../support/pumped-cluster.ts';
import { partitionsOf } from '../../../support/ring-balance.ts';
import { TopologyCluster } from '../../../support/topology-cluster.ts';

const join = { kind: 'join', member: pumpedMember('n4') } as const;
const names = Array.from({ length: 40 }, (_, i) => `key-${i}`);
/** A write needs all replicas, and a read only one. */
const all = { r: 1, w: 3, strict: true };
const strict = { ...REQUEST_DEFAULTS, strict: true };

function phaseOf(cluster: TopologyCluster, id = 'n1'): string {
  const { phase, epoch } = cluster.node(id).topology;
  return `${epoch} ${phase}`;
}

/** Writes and reads all keys, through every node that is not in `except`. */
function writeAndRead(cluster: TopologyCluster, round: number, ...except: readonly string[]): void {
  for (const [at, name] of names.entries()) {
    const origins = cluster.ids.filter((id) => !except.includes(id));
    cluster.mustWrite(origins[at % origins.length]!, name, `${round} of ${name}`, strict);
    assert.equal(cluster.mustRead(origins[(at + 1) % origins.length]!, name, strict), `${round} of ${name}`);
  }
}

describe('a joining node', () => {
  it('that never starts blocks no write, even with W=N, and its join can be cancelled', () => {
    const cluster = new TopologyCluster({ nodes: 3, policy: all });
    cluster.mustBegin('n1', join);
    for (let round = 0; round < 5; round++) {
      writeAndRead(cluster, round);
      cluster.advance(1000, 20);
      assert.equal(phaseOf(cluster), '2 enrol');
    }
    const back = cluster.mustBegin('n2', { kind: 'cancel' });
    assert.deepEqual([back.phase, back.epoch, back.has('n4')], ['steady', 3, false]);
    writeAndRead(cluster, 9);
    cluster.finish();
  });

  it('makes no write with W=N fail at any phase of its join', () => {
    const cluster = new TopologyCluster({ nodes: 3, policy: all });
    cluster.add('n4', cluster.mustBegin('n1', join));
    let round = 0;
    const seen = new Set<string>();
    for (; cluster.epochs().some((epoch) => epoch < 5); round++) {
      assert.ok(round < 400, 'the change completes');
      writeAndRead(cluster, round, 'n4');
      cluster.advance(40, 20);
      seen.add(cluster.node('n1').topology.phase);
    }
    assert.ok(seen.has('copy') && round > 3, `${[...seen]}`);
    cluster.finish();
  });

  it('stays in enrol until every member reaches it', () => {
    const cluster = new TopologyCluster({ nodes: 3, policy: all });
    cluster.disableDetours();
    const topology = cluster.mustBegin('n1', join);
    cluster.add('n4', topology);
    cluster.cut('n2', 'n4');
    cluster.cut('n4', 'n2');
    cluster.advance(4000, 20);
    assert.equal(phaseOf(cluster), '2 enrol');
    // A write with W=N needs its origin to reach all replicas, which n4 does not.
    writeAndRead(cluster, 1, 'n4');
    cluster.heal('n2', 'n4');
    cluster.heal('n4', 'n2');
    assert.ok(cluster.untilSteady().read.has('n4'));
    cluster.finish();
  });

  it('that is slow to answer the disk check blocks no write of a sole member', () => {
    const cluster = new TopologyCluster({ nodes: 1, replicas: 1, policy: { r: 1, w: 1, strict: true } });
    const topology = cluster.mustBegin('n1', { ...join, member: pumpedMember('n2') });
    // n2 is connected, but its reply to the disk check does not arrive.
    cluster.pump = () => {};
    cluster.add('n2', topology);
    cluster.hold('n2', 'n1');
    Reflect.deleteProperty(cluster, 'pump');
    for (let at = 0; at < 50; at++) {
      cluster.mustWrite('n1', 'k', `${at}`);
      cluster.advance(20, 20);
    }
    cluster.releaseAll();
    assert.ok(cluster.untilSteady().read.has('n2'));
    cluster.finish();
  });

  it('that is running when its join is cancelled learns that it is not a member', () => {
    const cluster = new TopologyCluster({ nodes: 3 });
    cluster.isolate('n3');
    const topology = cluster.mustBegin('n1', join);
    cluster.add('n4', topology);
    // The change waits for n3, which does not know the epoch yet.
    cluster.advance(3000, 20);
    assert.equal(phaseOf(cluster), '2 enrol');
    cluster.allowGaps();
    cluster.mustBegin('n2', { kind: 'cancel' });
    cluster.until(() => !cluster.node('n4').topology.has('n4'), 'n4 learns of the cancellation');
    assert.equal(cluster.write('n4', 'key', 'value').error?.code, 'unavailable');
    cluster.healAll();
    cluster.remove('n4');
    assert.deepEqual([cluster.untilSteady().epoch, cluster.epochs()], [3, [3, 3, 3]]);
    writeAndRead(cluster, 1);
    cluster.finish();
  });

  it('that is removed during enrol cancels its join', () => {
    const cluster = new TopologyCluster({ nodes: 3 });
    cluster.mustBegin('n1', join);
    const back = cluster.mustBegin('n3', { kind: 'remove', ids: ['n4'] });
    assert.deepEqual([back.phase, back.change!.isCancelled, back.has('n4')], ['steady', true, false]);
    assert.equal(cluster.untilSteady().epoch, 3);
    cluster.finish();
  });
});

describe('a member that is lost during enrol', () => {
  it('is removed by the same change', () => {
    const cluster = new TopologyCluster({ nodes: 3 });
    writeAndRead(cluster, 1);
    const topology = cluster.mustBegin('n1', join);
    cluster.kill('n3');
    cluster.advance(3000, 20);
    const without = cluster.mustBegin('n2', { kind: 'remove', ids: ['n3'] });
    assert.deepEqual([without.phase, without.epoch], ['enrol', 3]);
    cluster.remove('n3');
    cluster.add('n4', topology);
    const steady = cluster.untilSteady();
    assert.deepEqual(
      [steady.epoch, steady.departedReplicas, steady.read.members.map(({ id }) => id)],
      [6, [], ['n1', 'n2', 'n4']],
    );
    for (const name of names) assert.equal(cluster.mustRead('n4', name, strict), `1 of ${name}`);
    cluster.finish();
  });

  it('may be the replaced one: writes continue, and the joining node takes its partitions', () => {
    const cluster = new TopologyCluster({ nodes: 4 });
    writeAndRead(cluster, 1);
    cluster.kill('n3');
    cluster.advance(3000, 20);
    const topology = cluster.mustBegin('n1', { kind: 'replace', id: 'n3', member: pumpedMember('n5') });
    assert.deepEqual([topology.phase, topology.departedReplicas], ['enrol', ['n3']]);
    writeAndRead(cluster, 2, 'n3');
    cluster.remove('n3');
    const partitionCount = partitionsOf(topology.read, 'n3').length;
    cluster.add('n5', topology);
    const steady = cluster.untilSteady();
    assert.equal(partitionsOf(steady.read, 'n5').length, partitionCount);
    for (const name of names) assert.equal(cluster.mustRead('n5', name, strict), `2 of ${name}`);
    cluster.finish();
  });
});
