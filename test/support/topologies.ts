/** Builds topologies for tests: members, a first epoch, and the epochs of a change. */

import { place } from '../../src/ring/placement.ts';
import { advanceEpoch, applyRequest } from '../../src/topology/changes.ts';
import type { TopologyRequest } from '../../src/topology/request.ts';
import { Topology, type TopologyMember } from '../../src/topology/topology.ts';

/** Member `n<number>`, on a host of its own. */
export function memberOf(number: number, zone = 'z', weight = 1): TopologyMember {
  const ports = { respPort: 6371, peerPort: 7371, httpPort: 8371 };
  return { id: `n${number}`, host: `10.0.0.${number}`, ...ports, zone, weight };
}

/** Returns epoch 1 with these members. */
export function bootstrapTopology(
  members: readonly TopologyMember[],
  partitionCount = 64,
  replicaCount = 3,
): Topology {
  return Topology.bootstrap(members, place(undefined, members, { partitionCount, replicaCount }));
}

/** Returns epoch 1 with the members `n1` to `n<count>`, spread over `zoneCount` zones. */
export function bootstrapTopologyOfSize(count: number, zoneCount = 1, partitionCount = 64): Topology {
  const members = Array.from({ length: count }, (_, at) => memberOf(at + 1, `z${at % zoneCount}`));
  return bootstrapTopology(members, partitionCount);
}

/** Returns the first epoch of a change, and ignores its warnings. */
export function begin(topology: Topology, request: TopologyRequest, changeId = 1): Topology {
  return applyRequest(topology, request, changeId, 1_000).topology;
}

/** Returns the `copy` epoch of a change, after any joining nodes have enrolled. */
export function beginCopy(topology: Topology, request: TopologyRequest, changeId = 1): Topology {
  const first = begin(topology, request, changeId);
  return first.phase === 'enrol' ? advanceEpoch(first) : first;
}

/** Returns the steady epoch that ends a change. */
export function completeChange(topology: Topology, request: TopologyRequest, changeId = 1): Topology {
  return advanceEpoch(advanceEpoch(beginCopy(topology, request, changeId)));
}

/** Returns the preference lists of all partitions. */
export function listsOf({ read }: Topology): (readonly string[])[] {
  return Array.from({ length: read.partitionCount }, (_, partition) =>
    read.preferenceListOfPartition(partition),
  );
}
