/**
 * The parts of a lane that a logged request uses. This folder never imports `leaderless/`. It reaches the quorums, and hands
 * requests over to them, through `Quorums` and `Fallback`.
 */

import type { CodedError } from '../../base/errors.ts';
import type { MovingKeys } from '../../policy/moving-keys.ts';
import type { Policy } from '../../policy/policy.ts';
import type { Plan } from '../../quorum/plan.ts';
import type { RowKey } from '../../rows/key.ts';
import type { Row } from '../../rows/row.ts';
import type { ReadDone, RequestOptions, ScanDone } from '../api/api.ts';
import type { Admission } from '../execution/admission/admission.ts';
import type { LargeRequests } from '../execution/admission/large-requests.ts';
import type { ExecutionLane } from '../execution/dependencies.ts';
import type { TransactionTable } from '../execution/transactions/transaction-table.ts';
import type { Fallback } from './fallback.ts';

export interface LoggedLane extends ExecutionLane {
  readonly node: ExecutionLane['node'] & { readonly policies: { readonly moving: MovingKeys } };
  readonly admission: Admission;
  readonly large: LargeRequests;
  readonly transactions: TransactionTable;
  readonly quorums: Quorums;
  readonly fallback: Fallback;
  /** `services/keyspace/keyspace-requests.ts` implements and describes it. */
  readonly keyspace: {
    scanMajority(
      cursor: number,
      count: number,
      options: RequestOptions,
      done: ScanDone,
      database: number | undefined,
      wall: number,
    ): void;
  };
}

interface RowRequest {
  readonly rowKey: RowKey;
  readonly plan: Plan;
  readonly policy: Policy;
  /** Monotonic milliseconds. */
  readonly deadline: number;
}

/** Lets a leader read and write rows on leaderless quorums, without its log. `leaderless/leaderless-path.ts` implements it. */
export interface Quorums {
  /** Reads a row for which the leader's own replica is not enough, as when that is incomplete, the key is borrowed or R is large. */
  readRow(request: RowRequest, done: ReadDone): void;
  /** Stores a part of a large collection before the entry that names it is logged (`leader/staged-parts.ts`). */
  writeRow(
    request: RowRequest & { readonly content: Row },
    done: (error: CodedError | undefined) => void,
  ): void;
  /** Remembers the delete of a key that its replicas lack, in case a fallback node delivers it later. */
  deferDelete(rowKey: RowKey): void;
}
