/**
 * What nearly every module of a node needs. A module that needs more extends this interface, in its own
 * `dependencies.ts`, with the parts that it uses. So its dependencies are listed in one place, and the layer check sees them.
 */

import type { Log } from '../../ports/log.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { Topology } from '../../topology/topology.ts';
import type { NodeCounters } from '../api/counters.ts';
import type { NodeLimits } from '../api/options.ts';

export interface NodeContext {
  readonly self: NodeId;
  readonly limits: NodeLimits;
  readonly log: Log;
  readonly counters: NodeCounters;
  /** Monotonic milliseconds. */
  now(): number;
  /** Wall-clock milliseconds, for expiry and display. Compare timestamps with `timestampNow` instead. */
  wall(): number;
}

/** For a module that follows the cluster's membership. */
export interface InEpoch {
  /** The members and their partitions. Each new epoch replaces this value, so a module must not keep it. */
  readonly topology: Topology;
}
