/** The groups whose majority have lost their disks. They refuse requests until an operator accepts the loss. */

import type { NodeId } from '../../ports/transport.ts';

/** One loss of one node's disk. */
export interface LostDisk {
  readonly node: NodeId;
  /** Differs for each loss, so that an acceptance covers only what the operator has seen. */
  readonly id: number;
}

export interface RefusingGroup {
  readonly members: readonly NodeId[];
  /** The members that have lost their disks, or were removed from the cluster. */
  readonly lost: readonly NodeId[];
  readonly partitions: number;
}

export interface LostMajority {
  readonly groups: readonly RefusingGroup[];
  /** The number of partitions that these groups hold. */
  readonly partitions: number;
  /** The losses that an operator has yet to accept. */
  readonly disks: readonly LostDisk[];
}

export function describeShare(partitions: number, partitionCount: number): string {
  const share = Math.max(1, Math.round((partitions / partitionCount) * 100));
  return `${partitions} of ${partitionCount} partitions (${share} % of the keys)`;
}

/** Returns a clause such as `n1, n2 have lost their data`. */
export function describeLost(groups: readonly RefusingGroup[]): string {
  const nodes = [...new Set(groups.flatMap(({ lost }) => lost))].sort();
  return `${nodes.join(', ')} ${nodes.length === 1 ? 'has lost its' : 'have lost their'} data`;
}
