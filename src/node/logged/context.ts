/** The parts of the node that the replicated logs use, whatever the lane of a request. */

import type { PartitionReadiness } from '../../replica/partition-readiness.ts';
import type { CrossSlotMode } from '../api/options.ts';
import type { PeerRecords } from '../cluster/identity/peer-records.ts';
import type { TimestampContext } from '../cluster/identity/timestamps.ts';
import type { Policies } from '../cluster/policies/policies.ts';
import type { Collections } from '../execution/collections/collections.ts';
import type { ExecutionLane } from '../execution/dependencies.ts';
import type { ScriptRegistry } from '../execution/script-registry.ts';
import type { InEpoch } from '../runtime/context.ts';
import type { InFlightRequests } from '../runtime/in-flight-requests.ts';
import type { StoredFeed } from './feed/stored-feed.ts';

export interface GroupsContext extends TimestampContext, InEpoch {
  /** See `Lane.n`. */
  readonly n: number;
  /** See `Lane.interSiteRoundTripMs`. */
  readonly interSiteRoundTripMs: number;
  /** It may change at run time. */
  readonly crossSlot: CrossSlotMode;
  readonly policies: Pick<Policies, 'defaultPolicy' | 'feed' | 'isInFeed' | 'metadata'>;
  readonly storedFeed: StoredFeed;
  readonly readiness: PartitionReadiness;
  readonly peerRecords: PeerRecords;
  readonly inFlight: InFlightRequests;
  readonly scripts: ScriptRegistry;
  readonly collections: Collections;
  readonly unseenWrites: ExecutionLane['node']['unseenWrites'];
}
