/** The parts of the node that scans, counts and flushes use. */

import type { PartitionReadiness } from '../../../replica/partition-readiness.ts';
import type { TimestampContext } from '../../cluster/identity/timestamps.ts';
import type { Policies } from '../../cluster/policies/policies.ts';
import type { Lane } from '../../cluster/sites/lane.ts';
import type { Admission } from '../../execution/admission/admission.ts';
import type { Quorums } from '../../logged/dependencies.ts';
import type { Groups } from '../../logged/groups.ts';
import type { InFlightRequests } from '../../runtime/in-flight-requests.ts';

export interface KeyspaceLane extends Lane {
  readonly node: TimestampContext & {
    readonly readiness: PartitionReadiness;
    readonly inFlight: InFlightRequests;
    readonly policies: Policies;
  };
  readonly admission: Admission;
  readonly groups: Pick<
    Groups,
    'flush' | 'settleAll' | 'layout' | 'directory' | 'unapplied' | 'report' | 'lostMajorities'
  >;
  readonly quorums: Pick<Quorums, 'readRow'>;
}
