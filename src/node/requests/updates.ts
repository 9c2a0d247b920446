/**
 * Read-modify-write requests. They take the log of their group, unless their policy is leaderless. They then go to the
 * slot's first live replica in ring order, and join its next update batch.
 */

import type { ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { isLoggedPolicy } from '../../policy/policy.ts';
import { slotOf } from '../../ring/slots.ts';
import type { RequestOptions, TransactionFunction, UpdateDone } from '../api/api.ts';
import { LARGE_BYTES } from '../api/large-values.ts';
import type { ForwardedOptions, RequestDependencies } from '../execution/admission/admission.ts';
import { notAReplica } from '../execution/admission/admission.ts';
import type { Operation } from '../execution/operation.ts';
import { updateOperation } from '../execution/operation.ts';
import { writeUpdateCall } from '../execution/remote/call-codec.ts';
import { ReturnedRequest } from '../execution/remote/returned-request.ts';
import { EVICT_KEY, EVICT_KEY_NAME } from '../execution/transactions/evict-key.ts';
import { FETCH_COLLECTION, FETCH_COLLECTION_NAME } from '../execution/transactions/fetch-collection.ts';
import type { Path } from '../execution/transactions/transaction.ts';
import { Transaction } from '../execution/transactions/transaction.ts';
import { isSiblingsPolicy } from '../execution/transactions/visible-value.ts';
import type { Requester } from '../leaderless/forwarding/forwarded-options.ts';
import type { Routable } from '../leaderless/forwarding/routed-request.ts';
import { RoutedRequest, withOutcome } from '../leaderless/forwarding/routed-request.ts';
import { mayCoordinate } from '../leaderless/forwarding/routing.ts';

/** The limit on the total size of an update's arguments, well below the frame limit. */
const argumentBytesMax = 24 * 1024 * 1024;

const internalTransactions: ReadonlyMap<string, TransactionFunction> = new Map([
  [FETCH_COLLECTION_NAME, FETCH_COLLECTION],
  [EVICT_KEY_NAME, EVICT_KEY],
]);

/** The transaction functions, by the names that nodes use to forward them. */
export type UpdateTable = Pick<ReadonlyMap<string, TransactionFunction>, 'get'>;

const errorNeedsMajority = new CodedError(
  'quorum-unreachable',
  'fail',
  'this transaction needs a majority of the replicas of its keys; nothing was written',
);

export class Updates {
  readonly #dependencies: RequestDependencies;
  readonly #table: UpdateTable;

  constructor(dependencies: RequestDependencies, known: UpdateTable) {
    this.#dependencies = dependencies;
    this.#table = known;
  }

  /** @throws CodedError see `Transaction` */
  prepare(operation: Operation, path: Path): Transaction {
    const { context, policies } = this.#dependencies;
    if (operation.kind !== 'update') return new Transaction(context, policies, operation, path);
    const known = this.#table.get(operation.operation) ?? internalTransactions.get(operation.operation);
    if (known !== undefined) return new Transaction(context, policies, operation, path, known);
    const message = `this node does not know the update '${operation.operation}'; nothing was written`;
    throw new CodedError('unsupported', 'fail', message);
  }

  /** Returns the declared keys of an update. */
  keysOf(key: ByteString, name: string, args: readonly Uint8Array[]): readonly ByteString[] {
    const known = this.#table.get(name);
    try {
      return [key, ...(known?.prepare?.(args, key).keys ?? known?.keysOf(args, key) ?? [])];
    } catch (error) {
      // The node that runs it reports invalid arguments.
      if (!(error instanceof CodedError)) throw error;
      return [key];
    }
  }

  update(
    key: ByteString,
    name: string,
    args: readonly Uint8Array[],
    options: ForwardedOptions,
    forwarded: boolean,
    done: UpdateDone,
  ): void {
    const { context, admission, large } = this.#dependencies;
    const bytes = bytesOfArguments(args);
    const bytesMax =
      (bytes > argumentBytesMax && this.#table.get(name)?.argumentBytesMax) || argumentBytesMax;
    const refusal = bytes > bytesMax ? argumentsError(bytes, bytesMax) : admission.refusal(key, true);
    if (refusal !== undefined) {
      done(refusal, null, undefined);
      return;
    }
    context.counters.updates++;
    const policy = admission.policyOf(key, options, forwarded);
    const operation = updateOperation(key, policy, name, args, options);
    if (forwarded) {
      if (!mayCoordinate(context, context.plans.of(slotOf(key)), 'update', policy))
        done(notAReplica('fail'), null, undefined);
      else
        this.#enqueue(
          operation,
          options.path ?? 'leaderless',
          admission.deadline(options),
          options.requester,
          done,
        );
      return;
    }
    context.unsafeUpdates.record(key, policy, context.n, name, args);
    if (isLoggedPolicy(policy, context.n) || (operation.spansSlots && !isSiblingsPolicy(policy))) {
      context.groups.submit(context.isSiteLane, operation, options, done);
      return;
    }
    const start = (left: RequestOptions, release?: () => void): void =>
      this.route(operation, left, admission.deadline(left, bytes, args.length), 'leaderless', (...result) => {
        release?.();
        done(...result);
      });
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

  /** Runs an admitted update without a leader. */
  route(operation: Operation, options: RequestOptions, deadline: number, path: Path, done: UpdateDone): void {
    const { context } = this.#dependencies;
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
        writeUpdateCall(writer, operation, context.scripts, includeSources),
      runHere: (until, requester, onDone) => this.#enqueue(operation, path, until, requester, onDone),
    };
    new RoutedRequest(context, request, (error, reply, progress) => {
      if (!(error instanceof ReturnedRequest)) done(error, reply, progress);
      else if (path !== 'leaderless')
        done(withOutcome(errorNeedsMajority, isReadOnly, false), null, undefined);
      else context.groups.submit(context.isSiteLane, operation, options, done, deadline);
    }).start();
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
      transaction = this.prepare(operation, path);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      done(error, null, undefined);
      return;
    }
    this.#dependencies.batches.enqueue(
      slotOf(operation.key),
      Object.assign(transaction, { deadline, requester, done }),
    );
  }
}

export function bytesOfArguments(args: readonly Uint8Array[]): number {
  let bytes = 0;
  for (const arg of args) bytes += arg.length;
  return bytes;
}

/** Returns the error for arguments that are too large for a frame. */
function argumentsError(size: number, bytesMax: number): CodedError {
  return new CodedError(
    'pair-too-large',
    'fail',
    `the arguments are ${size} bytes together and the limit is ${bytesMax}; nothing was written`,
  );
}
