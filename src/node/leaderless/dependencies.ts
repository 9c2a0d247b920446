/** The parts of the node that a request without a leader uses. */

import type { Policies } from '../cluster/policies/policies.ts';
import type { Admission } from '../execution/admission/admission.ts';
import type { LargeRequests } from '../execution/admission/large-requests.ts';
import type { ExecutionLane } from '../execution/dependencies.ts';
import type { ScriptRegistry } from '../execution/script-registry.ts';
import type { TransactionTable } from '../execution/transactions/transaction-table.ts';
import type { QuorumLane } from './quorum/dependencies.ts';

export interface LeaderlessLane extends ExecutionLane, QuorumLane {
  readonly node: ExecutionLane['node'] &
    QuorumLane['node'] & {
      /** N as configured, which a small cluster does not reach. */
      readonly replicaCount: number;
      readonly scripts: ScriptRegistry;
      readonly policies: Policies;
    };
  readonly admission: Admission;
  readonly large: LargeRequests;
  readonly transactions: TransactionTable;
}
