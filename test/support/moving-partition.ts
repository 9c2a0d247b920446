/**
 * A pumped cluster whose only partition moves from n1, n2, n3 to n2, n3, n4, for tests of requests during a topology
 * change.
 *
 * While no time passes, no node adopts an epoch on its own. The test gives each node its next epoch with `learn`.
 */

import assert from 'node:assert/strict';
import type { ByteString } from '../../src/base/bytes.ts';
import type { NodeId } from '../../src/ports/transport.ts';
import { Table } from '../../src/ring/table.ts';
import { rowKeyOf } from '../../src/rows/key.ts';
import { encodeTopology } from '../../src/topology/codec.ts';
import { Topology, type TopologyChange } from '../../src/topology/topology.ts';
import { writeWrite } from '../../src/wire/messages.ts';
import { writeTopology } from '../../src/wire/topology-messages.ts';
import { PumpedCluster, type PumpedOptions, pumpedMember } from './pumped-cluster.ts';

export interface Owners {
  readonly old: readonly NodeId[];
  readonly next: readonly NodeId[];
  /** All members; by default `n1` to `n4`. */
  readonly members?: readonly NodeId[];
  readonly change?: Partial<TopologyChange>;
}

const defaultOwners: Owners = { old: ['n1', 'n2', 'n3'], next: ['n2', 'n3', 'n4'] };

/** Returns a table of one partition with these replicas. */
function tableOf(epoch: number, members: readonly NodeId[], owners: readonly NodeId[]): Table {
  // The length of a preference list follows from the number of members. With fewer than N replicas, other members are
  // omitted.
  const named = owners.length < 3 ? members.filter((id) => owners.includes(id)) : members;
  return new Table({
    epoch,
    partitionCount: 1,
    replicaCount: 3,
    members: named.toSorted().map((id) => ({ id, weight: 1, zone: 'z' })),
    lists: Uint16Array.from(owners, (id) => named.toSorted().indexOf(id)),
  });
}

/** Returns epochs 1 to 4 of a change: `steady`, `copy`, `switch` and `steady`. */
export function epochsOf(owners: Owners = defaultOwners): readonly Topology[] {
  const ids = owners.members ?? ['n1', 'n2', 'n3', 'n4'];
  const gone = owners.change?.gone ?? [];
  const named = [...new Set([...ids, ...gone, ...owners.old, ...owners.next])];
  const change: TopologyChange = {
    kind: 'weight',
    id: 1,
    nodes: ['n4'],
    gone: [],
    epoch: 2,
    beganAt: 0,
    ...owners.change,
  };
  const old = tableOf(1, named, owners.old);
  const next = tableOf(2, named, owners.next);
  const members = named.map((id) => pumpedMember(id));
  const staying = members.filter(({ id }) => !gone.includes(id));
  const topology = { members: staying, change };
  return [
    new Topology({ ...topology, epoch: 1, phase: 'steady', members, read: old, other: undefined }),
    new Topology({ ...topology, epoch: 2, phase: 'copy', read: old, other: next }),
    new Topology({ ...topology, epoch: 3, phase: 'switch', read: next, other: old }),
    new Topology({ ...topology, epoch: 4, phase: 'steady', read: next, other: undefined }),
  ];
}

export class MovingPartitionCluster extends PumpedCluster {
  readonly epochs: readonly Topology[];

  /** @param epoch the initial epoch of all nodes */
  constructor(epoch: number, options: PumpedOptions = {}, owners: Owners = defaultOwners) {
    const epochs = epochsOf(owners);
    const topology = epochs[epoch - 1]!;
    super({
      ...options,
      nodes: topology.members.length,
      partitionCount: 1,
      topology: () => topology,
    });
    this.epochs = epochs;
  }

  /** Makes these nodes, or all, adopt an epoch as if a peer had sent it. */
  learn(epoch: number, ...ids: readonly NodeId[]): void {
    const value = encodeTopology(this.epochs[epoch - 1]!);
    for (const id of ids.length > 0 ? ids : this.ids) {
      const { node, storage } = this.machine(id);
      if (node.topology.epoch >= epoch) continue;
      // A peer sends `switch` only after this node's logs have done their part of `copy`, which takes time.
      node.groups.epochs.hasApplied = () => true;
      const from = this.ids.find((other) => other !== id)!;
      node.frame(
        from,
        this.forge(from, id, (writer) => writeTopology(writer, value)),
      );
      for (let iteration = 0; iteration < 10 && node.topology.epoch < epoch; iteration++) {
        this.endIteration(id);
        if (!storage.automatic) while (storage.pending.length > 0) storage.complete();
      }
      assert.equal(node.topology.epoch, epoch, `${id} adopted the epoch`);
    }
  }

  /** Copies the durable row of a key from one node to another, as anti-entropy would. */
  exchange(from: NodeId, to: NodeId, key: ByteString): void {
    const row = this.stored(from, key);
    const { node, storage } = this.machine(to);
    if (row !== undefined) {
      const frame = this.forge(from, to, (writer) => writeWrite(writer, 0, rowKeyOf(key), row));
      node.frame(from, frame);
    }
    for (
      let iteration = 0;
      iteration < 10 && (this.endIteration(to) || storage.pending.length > 0);
      iteration++
    ) {
      while (storage.pending.length > 0) storage.complete();
    }
  }

  /** Opens all pipes that are down and not cut. */
  dial(): void {
    this.connect();
  }
}
