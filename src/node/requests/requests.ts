/**
 * The entry point for key requests: admits them, finds their replicas, and coordinates or forwards them.
 */

import type { RowKey } from '../../rows/key.ts';
import { rowKeyOf } from '../../rows/key.ts';
import type { UpdateDone } from '../api/api.ts';
import type { ReadOptions } from '../api/large-values.ts';
import type { Policies } from '../cluster/policies/policy-table.ts';
import { Admission } from '../execution/admission/admission.ts';
import { LargeRequests } from '../execution/admission/large-requests.ts';
import type { Operation } from '../execution/operation.ts';
import { policyOfRead } from '../execution/transactions/no-replica.ts';
import type { Path } from '../execution/transactions/transaction.ts';
import type { DeferredDeletes } from '../leaderless/updates/deferred-deletes.ts';
import { UpdateBatches } from '../leaderless/updates/update-batches.ts';
import type { NodeContext } from '../runtime/context.ts';
import { Reads } from '../leaderless/reads.ts';
import { Updates, type UpdateTable } from './updates.ts';
import { Writes } from '../leaderless/writes.ts';

export class Requests {
  readonly context: NodeContext;
  readonly admission: Admission;
  readonly reads: Reads;
  readonly writes: Writes;
  readonly updates: Updates;
  readonly large: LargeRequests;
  readonly #batches: UpdateBatches;

  /** @param wake schedules a callback at the end of the event-loop iteration */
  constructor(context: NodeContext, policies: Policies, updateTable: UpdateTable, wake: () => void) {
    this.context = context;
    this.#batches = new UpdateBatches(context, wake);
    this.admission = new Admission(context, policies, this.#batches);
    this.large = new LargeRequests(context, wake);
    const dependencies = {
      context,
      policies,
      admission: this.admission,
      batches: this.#batches,
      large: this.large,
    };
    this.writes = new Writes(dependencies);
    this.updates = new Updates(dependencies, updateTable);
    this.reads = new Reads(dependencies, this.updates);
  }

  /** Runs an admitted request with plain quorums, because the log cannot serve it. */
  runWithoutLeader(
    operation: Operation,
    options: ReadOptions,
    deadline: number,
    path: Path,
    done: UpdateDone,
  ): void {
    const { kind, key, policy, body } = operation;
    if (kind === 'update') this.updates.route(operation, options, deadline, path, done);
    else if (body === undefined)
      this.reads.route(
        key,
        policyOfRead(this.context, key, policy, options),
        deadline,
        options,
        (error, row) => done(error, row ?? null, undefined),
      );
    else {
      const write = { key, rowKey: rowKeyOf(key), body, policy, deadline, seen: undefined };
      this.writes.route(write, options, (error, progress) => done(error, null, progress));
    }
  }

  get deferredDeletes(): DeferredDeletes {
    return this.#batches.deferred;
  }

  /** Starts the queued update batches. Call this at the end of each event-loop iteration. */
  endIteration(): void {
    this.large.endIteration();
    this.#batches.endIteration();
  }

  /** Called for every row that changes in storage. */
  rowChanged(rowKey: RowKey): void {
    this.#batches.rowChanged(rowKey);
  }

  tick(now: number): void {
    this.large.tick();
    this.#batches.tick(now);
    this.reads.copies.tick(now);
  }
}
