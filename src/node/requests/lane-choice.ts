/** Chooses the lane that runs a request. See "Two lanes" in docs/internals/sites.md. */

import type { ByteString } from '../../base/bytes.ts';
import type { RequestOptions } from '../api/api.ts';
import { scopeOf } from '../cluster/sites/lane.ts';
import type { RequestLane } from './dependencies.ts';

export interface LanePair<Lane extends RequestLane> {
  readonly clusterLane: Lane;
  /** Undefined in a cluster without sites. */
  readonly siteLane: Lane | undefined;
}

export function laneOfKey<Lane extends RequestLane>(
  { clusterLane, siteLane }: LanePair<Lane>,
  key: ByteString,
  options: RequestOptions,
): Lane {
  if (siteLane === undefined) return clusterLane;
  const policy = clusterLane.node.policies.of(key, options.policy);
  return scopeOf(clusterLane, policy) === 'site' ? siteLane : clusterLane;
}
