/**
 * Read-modify-write requests without a leader. They go to the slot's first live replica in ring order, and join its next
 * update batch.
 */

import { CodedError } from '../../../base/errors.ts';
import { slotOf } from '../../../ring/slots.ts';
import type { RequestOptions, UpdateDone } from '../../api/api.ts';
import { LARGE_BYTES } from '../../api/large-values.ts';
import { bytesOfArguments, type Operation } from '../../execution/operation.ts';
import { writeUpdateCall } from '../../execution/remote/call-codec.ts';
import { ReturnedRequest } from '../../execution/remote/returned-request.ts';
import type { Path, Transaction } from '../../execution/transactions/transaction.ts';
import type { LeaderlessLane } from '../dependencies.ts';
import { type ForwardedOptions, notAReplica, type Requester } from '../forwarding/forwarded-options.ts';
import { type Routable, RoutedRequest } from '../forwarding/routed-request.ts';
import { mayCoordinate } from '../forwarding/routing.ts';
import { QueuedUpdate } from './queued-update.ts';
import type { UpdateBatches } from './update-batches.ts';

/** Continues an update in the log, with the options and the deadline that it has by then. */
export type ToLog = (options: RequestOptions, deadline: number, done: UpdateDone) => void;

export class LeaderlessUpdates {
  readonly #lane: LeaderlessLane;
  readonly #batches: UpdateBatches;

  constructor(lane: LeaderlessLane, batches: UpdateBatches) {
    this.#lane = lane;
    this.#batches = batches;
  }

  /** Runs an update that another node has forwarded to this one. */
  coordinate(operation: Operation, options: ForwardedOptions, done: UpdateDone): void {
    const lane = this.#lane;
    const { path = 'leaderless', requester } = options;
    if (mayCoordinate(lane, lane.plans.of(slotOf(operation.key)), 'update', operation.policy))
      this.#enqueue(operation, path, lane.admission.deadline(options), requester, done);
    else done(notAReplica('fail'), null, undefined);
  }

  /** Runs an admitted update of a leaderless key, after it has waited for the budget of large values. */
  submit(operation: Operation, options: RequestOptions, done: UpdateDone, toLog: ToLog): void {
    const { admission, large } = this.#lane;
    const { key, args } = operation;
    const bytes = bytesOfArguments(args);
    const start = (left: RequestOptions, release?: () => void): void => {
      const deadline = admission.deadline(left, bytes, args.length);
      const finish: UpdateDone = (error, reply, progress) => {
        release?.();
        done(error, reply, progress);
      };
      const routed = this.#requestOf(operation, left, deadline, 'leaderless', (error, reply, progress) => {
        if (error instanceof ReturnedRequest) toLog(left, routed.deadline, finish);
        else finish(error, reply, progress);
      });
      routed.start();
    };
    if (bytes <= LARGE_BYTES && !large.holdsWriteOf(key)) start(options);
    else
      large.submit({
        key,
        bytes,
        isWrite: true,
        options,
        start,
        fail: (error) => done(error, null, undefined),
      });
  }

  /** Finds the coordinator of an update. It ends with a `ReturnedRequest` if it must take the log. */
  route(operation: Operation, options: RequestOptions, deadline: number, path: Path, done: UpdateDone): void {
    this.#requestOf(operation, options, deadline, path, done).start();
  }

  #requestOf(
    operation: Operation,
    options: RequestOptions,
    deadline: number,
    path: Path,
    done: UpdateDone,
  ): RoutedRequest {
    const lane = this.#lane;
    const { key, policy, isReadOnly } = operation;
    const request: Routable = {
      route: 'update',
      key,
      policy,
      deadline,
      path,
      isExtensible: options.timeoutMs === undefined,
      isReadOnly,
      writeBody: (writer, includeSources) =>
        writeUpdateCall(writer, operation, lane.node.scripts, includeSources),
      runHere: (until, requester, onDone) => this.#enqueue(operation, path, until, requester, onDone),
    };
    return new RoutedRequest(lane, request, done);
  }

  #enqueue(
    operation: Operation,
    path: Path,
    deadline: number,
    requester: Requester | undefined,
    done: UpdateDone,
  ): void {
    let transaction: Transaction;
    try {
      transaction = this.#lane.transactions.prepare(operation, path);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      done(error, null, undefined);
      return;
    }
    this.#batches.enqueue(slotOf(operation.key), new QueuedUpdate(transaction, deadline, requester, done));
  }
}
