/** The parts of the node that the policies use. */

import type { ClusterShape } from '../../../policy/moving-keys.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { InEpoch } from '../../runtime/context.ts';
import type { InFlightRequests } from '../../runtime/in-flight-requests.ts';
import type { TimestampContext } from '../identity/timestamps.ts';

/** What a change of policy asks of the replicated logs. `src/node/logged/groups.ts` implements and describes it. */
export interface ReplicatedLogs {
  settleAll(done: (isSettled: boolean) => void): void;
  readonly members: { markIncomplete(cause: 'unverified'): void };
  readonly directory: { hasFullDisk(member: NodeId): boolean };
}

export interface PoliciesContext extends TimestampContext, InEpoch {
  /** See `Lane.n`. */
  readonly n: number;
  /** See `Lane.interSiteRoundTripMs`. */
  readonly interSiteRoundTripMs: number;
  readonly inFlight: InFlightRequests;
  readonly groups: ReplicatedLogs;
}

export function shapeOf({ n, topology }: PoliciesContext): ClusterShape {
  return { n, hasSites: topology.hasSites };
}
