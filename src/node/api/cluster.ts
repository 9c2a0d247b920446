/** What a node knows of its cluster's identity and agreed state. See docs/internals/cluster-state.md. */

import type { ClusterId } from '../../ports/cluster-check.ts';
import type { NodeId } from '../../ports/transport.ts';

/** A peer that was refused because its data belongs to another cluster. */
export interface Stranger {
  readonly node: NodeId;
  /** Undefined if its data is of release 0.5.0 or earlier. */
  readonly clusterId: ClusterId | undefined;
}

export interface ClusterView {
  /** Undefined before the cluster is founded. The data of release 0.5.0 or earlier awaits its id until all members are up at once. */
  readonly id: ClusterId | undefined;
  /** A protocol version that every member speaks. */
  readonly version: number;
  /** Counts the agreed changes of the state; 0 while the cluster has no id. */
  readonly revision: number;
  /** False while the node knows neither users nor policies. It then serves nobody. */
  readonly hasState: boolean;
  /** While the cluster has no id: the members that have yet to answer. */
  readonly waitsFor: readonly NodeId[];
  /** The peers whose latest handshake named another cluster. */
  readonly strangers: readonly Stranger[];
  /** The settings in which this node's configuration differs from the agreed state, which takes precedence. */
  readonly differingSettings: readonly string[];
}
