/** The parts of the node that a quorum read or write uses. */

import type { HedgeBudget } from '../../../quorum/hedge.ts';
import type { PartitionReadiness } from '../../../replica/partition-readiness.ts';
import type { PeerRecords } from '../../cluster/identity/peer-records.ts';
import type { TimestampContext } from '../../cluster/identity/timestamps.ts';
import type { Lane } from '../../cluster/sites/lane.ts';
import type { Hints } from '../../execution/hints.ts';
import type { SiblingComposer } from '../../execution/versions/sibling-composer.ts';
import type { InFlightRequests } from '../../runtime/in-flight-requests.ts';

export interface QuorumLane extends Lane {
  readonly node: TimestampContext & {
    readonly hints: Hints;
    readonly readiness: PartitionReadiness;
    readonly peerRecords: PeerRecords;
    readonly inFlight: InFlightRequests;
    readonly siblings: SiblingComposer;
    readonly hedgeBudget: HedgeBudget;
  };
  /** Reports that a site lacks a row with this timestamp time. Set only in the cluster's lane, and only with sites. */
  readonly missedAtSite: ((site: string, slot: number, time: number) => void) | undefined;
}
