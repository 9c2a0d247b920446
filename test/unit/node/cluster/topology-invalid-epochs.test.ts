/** Epochs that are announced again or are malformed, in a pumped cluster. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { encodeTopology } from '../../../../src/topology/codec.ts';
import { EPOCH_MAX, Topology } from '../../../../src/topology/topology.ts';
import { FRAME_HEADER_BYTES } from '../../../../src/wire/frame.ts';
import { TOPOLOGY_TOPOLOGY, writeTopology } from '../../../../src/wire/topology-messages.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { begin } from '../../../support/topologies.ts';
import { TopologyCluster } from '../../../support/topology-cluster.ts';

const heavier = { kind: 'weight', id: 'n2', weight: 3 } as const;

describe('an announced epoch', () => {
  /** Sends n2 a topology of which only the epoch number is valid. Returns the connection resets that n2 requested. */
  function resetsAfter(epoch: number): readonly string[] {
    const cluster = new TopologyCluster();
    const value = encodeTopology(cluster.node('n1').topology).slice();
    new DataView(value.buffer).setUint32(1, epoch);
    value.fill(0xff, 6);
    cluster.node('n2').frame(
      'n1',
      cluster.forge('n1', 'n2', (writer) => writeTopology(writer, value)),
    );
    cluster.pump();
    assert.equal(cluster.node('n2').topology.epoch, 1);
    const { resets } = cluster.machine('n2');
    cluster.finish();
    return resets;
  }

  it('is not decoded if it is already known', () => assert.deepEqual(resetsAfter(1), []));

  it("is rejected if it is malformed, and its sender's connection is reset", () => {
    assert.match(resetsAfter(2).join(), /not a topology|members/);
  });

  it('is forwarded by other members to a node that its proposer cannot reach', () => {
    const cluster = new TopologyCluster({ nodes: 4 });
    cluster.disableDetours();
    const senders = new Set<string>();
    cluster.watch = (from, to, frame) => {
      if (to === 'n4' && frame[FRAME_HEADER_BYTES] === TOPOLOGY_TOPOLOGY) senders.add(from);
    };
    cluster.cut('n1', 'n4');
    cluster.cut('n4', 'n1');
    cluster.mustBegin('n1', heavier);
    cluster.until(() => cluster.node('n4').topology.epoch === 2, 'n4 learns the epoch', 1500);
    assert.ok(!senders.has('n1') && senders.size > 0);
    cluster.healAll();
    cluster.untilSteady();
    cluster.finish();
  });
});

it('a change that cannot reach its next epoch is logged as stalled, and the nodes keep serving', () => {
  const last = (initial: Topology): Topology => {
    const { phase, members, read, other, change } = begin(initial, heavier);
    return new Topology({ epoch: EPOCH_MAX - 1, phase, members, read, other, change });
  };
  const cluster = new PumpedCluster({ topology: last }).settled(5000, 20);
  assert.equal(cluster.node('n1').topology.epoch, EPOCH_MAX);
  const stalls = cluster.machine('n1').events.filter((event) => event === 'topology-change-stalled');
  assert.equal(stalls.length, 1);
  cluster.mustWrite('n1', 'key', 'text');
  assert.equal(cluster.mustRead('n2', 'key'), 'text');
  cluster.finish();
});
