/**
 * The parts of a lane that a logged request uses. This folder never imports `leaderless/`. It reaches the quorums, and hands
 * requests over to them, through the two interfaces below.
 */

import type { CodedError } from '../../base/errors.ts';
import type { Policy } from '../../policy/policy.ts';
import type { Plan } from '../../quorum/plan.ts';
import type { RowKey } from '../../rows/key.ts';
import type { Row } from '../../rows/row.ts';
import type { ReadDone, UpdateDone } from '../api/api.ts';
import type { ReadOptions } from '../api/large-values.ts';
import type { Admission } from '../execution/admission/admission.ts';
import type { LargeRequests } from '../execution/admission/large-requests.ts';
import type { ExecutionLane } from '../execution/dependencies.ts';
import type { Operation } from '../execution/operation.ts';
import type { Path } from '../execution/transactions/transaction.ts';
import type { TransactionTable } from '../execution/transactions/transaction-table.ts';

export interface LoggedLane extends ExecutionLane {
  readonly admission: Admission;
  readonly large: LargeRequests;
  readonly transactions: TransactionTable;
  readonly quorums: Quorums;
  readonly fallback: Fallback;
}

interface RowRequest {
  readonly rowKey: RowKey;
  readonly plan: Plan;
  readonly policy: Policy;
  /** Monotonic milliseconds. */
  readonly deadline: number;
}

/** Access to rows around the log. `leaderless/leaderless-path.ts` implements it. */
export interface Quorums {
  /** Reads a row that the leader's own replica cannot supply, because it is borrowed, incomplete or damaged. */
  readRow(request: RowRequest, done: ReadDone): void;
  /** Stores a row ahead of the entry that refers to it. */
  writeRow(
    request: RowRequest & { readonly content: Row },
    done: (error: CodedError | undefined) => void,
  ): void;
  /** Remembers the delete of a key that its replicas lack, in case a fallback node delivers it later. */
  deferDelete(rowKey: RowKey): void;
}

/** The way out of the log. `requests/path-choice.ts` implements it. */
export interface Fallback {
  /** Decides what a request does while its group may lack a majority. */
  decide(request: RequestClass, evidence: Evidence): Decision;
  /** Runs an admitted request on plain quorums. */
  run(operation: Operation, options: ReadOptions, deadline: number, path: Path, done: UpdateDone): void;
}

/**
 * - `plain`: a read of one key, or a SET or DEL under a sloppy quorum. It does not depend on what another request wrote.
 * - `exact`: any other request whose policy lets it leave the log: an update, a transaction or a script.
 * - `logged`: a request that may never leave it, such as a linearizable one.
 */
export type RequestClass = 'plain' | 'exact' | 'logged';

/** What an origin knows about the replicas that a request needs. *Enough* is a majority, or R or W if that is larger. */
export interface Evidence {
  /** It reaches enough of them, directly or through another node. */
  readonly reachesEnough: boolean;
  /** Too many are down for that, by the failure detector, which hears a member on any path. */
  readonly areTooManyDown: boolean;
  /** It reaches no other member, and the policy needs more than one node. The request could not succeed elsewhere. */
  readonly isCutOff: boolean;
  /** No member has come or gone for a second. Until then, a node may be restarting, or a network partition healing. */
  readonly isSettled: boolean;
}

export type Decision = 'wait' | 'leave' | 'fail';
