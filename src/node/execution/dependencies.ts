/** The parts of the node that a transaction uses. */

import type { PartitionReadiness } from '../../replica/partition-readiness.ts';
import type { ListingRequests } from '../api/api.ts';
import type { CrossSlotMode } from '../api/options.ts';
import type { TimestampContext } from '../cluster/identity/timestamps.ts';
import type { Lane } from '../cluster/sites/lane.ts';
import type { InFlightRequests } from '../runtime/in-flight-requests.ts';
import type { StepScheduler } from '../runtime/step-scheduler.ts';
import type { Capacity } from './capacity/capacity.ts';
import type { KeyAccesses } from './capacity/key-accesses.ts';
import type { Collections } from './collections/collections.ts';
import type { Hints } from './hints.ts';
import type { SiblingComposer } from './versions/sibling-composer.ts';

/** `logged/bypass.ts` implements and describes it. */
export interface Loans {
  isLent(lane: Lane, slot: number): boolean;
  lastLoanEndOf(lane: Lane, slot: number): number;
}

export interface ExecutionLane extends Lane {
  readonly node: TimestampContext & {
    readonly readiness: PartitionReadiness;
    readonly hints: Hints;
    readonly inFlight: InFlightRequests;
    readonly steps: StepScheduler;
    readonly siblings: SiblingComposer;
    readonly listings: ListingRequests;
    readonly capacity: Capacity;
    readonly accesses: KeyAccesses;
    /** True while writes may exist that only fallback nodes hold. */
    readonly unseenWrites: { readonly mayExist: boolean };
  };
  /** It may change at run time. */
  readonly crossSlot: CrossSlotMode;
  readonly collections: Collections;
  readonly groups: { readonly bypass: Loans };
}
