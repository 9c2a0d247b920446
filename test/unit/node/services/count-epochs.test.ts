/** When a new epoch takes effect during a key count, the remaining partitions are assigned again. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { NodeId } from '../../../../src/ports/transport.ts';
import { Table } from '../../../../src/ring/table.ts';
import { encodeTopology } from '../../../../src/topology/codec.ts';
import { Topology } from '../../../../src/topology/topology.ts';
import { writeTopology } from '../../../../src/wire/topology-messages.ts';
import { PumpedCluster, pumpedMember } from '../../../support/pumped-cluster.ts';

const ids: readonly NodeId[] = ['n1', 'n2', 'n3'];
const partitionCount = 8;
const keyCount = 200;

/**
 * Returns a table in which all nodes hold all partitions. `firstOf` gives the index of the node that counts a
 * partition.
 */
function tableOf(epoch: number, firstOf: (partition: number) => number): Table {
  const lists = Uint16Array.from(
    { length: partitionCount * 3 },
    (_, at) => (firstOf(Math.floor(at / 3)) + at) % 3,
  );
  const members = ids.map((id) => ({ id, weight: 1, zone: 'z' }));
  return new Table({ epoch, partitionCount, replicaCount: 3, members, lists });
}

describe('a key count in progress when one node becomes the primary of all partitions', () => {
  for (const primary of ids) {
    test(`counts each key once, and causes no protocol error: ${primary}`, () => {
      const old = tableOf(1, (partition) => partition % 3);
      const next = tableOf(2, () => ids.indexOf(primary));
      const change = { kind: 'weight', id: 1, nodes: [primary], gone: [], epoch: 2, beganAt: 0 } as const;
      const both = { members: ids.map((id) => pumpedMember(id)), change };
      const copy = new Topology({ ...both, epoch: 2, phase: 'copy', read: old, other: next });
      const switched = new Topology({ ...both, epoch: 3, phase: 'switch', read: next, other: old });
      const cluster = new PumpedCluster({ partitionCount, topology: () => copy });
      for (let i = 0; i < keyCount; i++) cluster.mustWrite('n1', `key-${i}`, 'v');
      for (const from of ['n2', 'n3']) cluster.hold(from, 'n1');
      const count = cluster.count('n1');
      cluster.pump();
      assert.equal(count.isDone, false);
      const frame = cluster.forge('n2', 'n1', (writer) => writeTopology(writer, encodeTopology(switched)));
      cluster.node('n1').frame('n2', frame);
      cluster.pump();
      assert.equal(cluster.node('n1').topology.epoch, 3);
      cluster.releaseAll();
      cluster.pump();
      assert.deepEqual([count.error, count.value], [undefined, keyCount]);
      for (const id of ids) assert.deepEqual(cluster.machine(id).resets, [], `${id} reset no connection`);
      cluster.finish();
    });
  }
});
