/**
 * Read-modify-write requests: transactions over keys of one slot. They go to the slot's first live replica in
 * ring order, and join its next update batch. With a leader, this is step 1 of the write path in
 * docs/internals/consensus.md.
 */

import type { ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { Policy } from '../../coordinator/policy.ts';
import { isLinearizablePolicy, isSamePolicy, policyFor } from '../../coordinator/policy.ts';
import { policyText } from '../../coordinator/policy-text.ts';
import { isReceiptKey } from '../../ring/receipt-keys.ts';
import { slotOf } from '../../ring/slots.ts';
import type { RowKey } from '../../rows/key.ts';
import { rowKeyUserKey } from '../../rows/key.ts';
import { FORWARD_UPDATE } from '../../wire/messages.ts';
import type { Attempt } from '../../wire/request-messages.ts';
import type { RequestOptions, TransactionFunction, UpdateDone } from '../api/api.ts';
import { LARGE_BYTES } from '../api/large-values.ts';
import { ReturnedRequest } from '../shared/returned-request.ts';
import type { RequestDependencies } from './admission.ts';
import { type ForwardedOptions, notAReplica } from './admission.ts';
import type { TransactionView } from './batches/transaction-view.ts';
import type { QueuedTransaction } from './batches/update-batches.ts';
import { FETCH_COLLECTION, FETCH_COLLECTION_NAME } from './fetch-collection.ts';
import { type UpdateCall, writeUpdateCall } from './forward-codec.ts';
import { type Routable, RoutedRequest } from './routed-request.ts';
import { mayCoordinate } from './routing.ts';
import { isSiblingsPolicy } from './visible-value.ts';

/** The limit on the total size of an update's arguments, well below the frame limit. */
const argumentBytesMax = 24 * 1024 * 1024;

/** Reserved: it must not collide with the update names of embedding applications. */
const finishName = '@finish';
/** An empty transaction. Its batch makes the leader supersede the slot's untruncated record. */
const finish: TransactionFunction = { keysOf: () => [], run: () => null };
const internalTransactions: ReadonlyMap<string, TransactionFunction> = new Map([
  [finishName, finish],
  [FETCH_COLLECTION_NAME, FETCH_COLLECTION],
]);

/** The transaction functions, by the names that nodes use to forward them. */
export type UpdateTable = Pick<ReadonlyMap<string, TransactionFunction>, 'get'>;

export class Updates {
  readonly #dependencies: RequestDependencies;
  readonly #table: UpdateTable;

  constructor(dependencies: RequestDependencies, known: UpdateTable) {
    const { context, policies, consensus } = dependencies;
    this.#dependencies = dependencies;
    this.#table = known;
    context.unapplied.finishRecord = (rowKey, done) => this.#finish(rowKey, done);
    consensus.alwaysUsesConsensus = (rowKey) =>
      isLinearizablePolicy(policies.policyOf(rowKeyUserKey(rowKey)), context.n);
  }

  /**
   * Asks the slot's leader to commit whatever an untruncated record left pending, and to notify the replicas.
   */
  #finish(rowKey: RowKey, done: (hasLeader: boolean) => void): void {
    // The key's own policy may be `siblings` by now, which would bypass the leader.
    const policy: Policy = {
      ...policyFor('PC/EC', this.#dependencies.context.n),
      conflicts: 'last-write-wins',
    };
    const options = { policy, isReadOnly: true };
    this.update(rowKeyUserKey(rowKey), finishName, [], options, false, (error) =>
      done(error === undefined || error.code === 'overloaded'),
    );
  }

  update(
    key: ByteString,
    operation: string,
    args: readonly Uint8Array[],
    options: ForwardedOptions,
    forwarded: boolean,
    done: UpdateDone,
  ): void {
    const bytes = bytesOfArguments(args);
    if (bytes > argumentBytesMax) done(argumentsError(bytes), null, undefined);
    // See `Writes.write`.
    else if (forwarded || (bytes <= LARGE_BYTES && !this.#dependencies.large.holdsWriteOf(key))) {
      this.#update(key, operation, args, options, forwarded, done);
    } else this.#submitLarge(key, operation, args, bytes, options, done);
  }

  #submitLarge(
    key: ByteString,
    operation: string,
    args: readonly Uint8Array[],
    bytes: number,
    options: RequestOptions,
    done: UpdateDone,
  ): void {
    this.#dependencies.large.submit({
      key,
      bytes,
      isWrite: true,
      options,
      start: (left, release) =>
        this.#update(key, operation, args, left, false, (error, reply, progress) => {
          release();
          done(error, reply, progress);
        }),
      fail: (error) => done(error, null, undefined),
    });
  }

  #update(
    key: ByteString,
    operation: string,
    args: readonly Uint8Array[],
    options: ForwardedOptions,
    forwarded: boolean,
    done: UpdateDone,
  ): void {
    const { context, admission, consensus } = this.#dependencies;
    const known = this.#table.get(operation) ?? internalTransactions.get(operation);
    // A node that drains or is full still serves its peers' reads, which may be waiting for this record.
    const isAwaited = operation === finishName && !forwarded && !context.unapplied.isIdle;
    const refusal = (isAwaited ? undefined : admission.refusal(key, true)) ?? unknownError(known, operation);
    if (refusal !== undefined || known === undefined) {
      done(refusal, null, undefined);
      return;
    }
    context.counters.updates++;
    const slot = slotOf(key);
    const policy = admission.policyOf(key, options, forwarded);
    if (!forwarded) context.unsafeUpdates.record(key, policy, context.n, operation, args);
    const deadline = admission.deadline(options, bytesOfArguments(args)) + extraTimeMs(options, args);
    const route = (forwarded ? options.attempt !== undefined : consensus.usesConsensus(policy, slot))
      ? 'leader'
      : 'update';
    const update: Update = {
      kind: FORWARD_UPDATE,
      route,
      known,
      operation,
      key,
      args,
      slot,
      policy,
      deadline,
      isReadOnly: options.isReadOnly === true,
      needsMajority: options.needsMajority === true,
      writeBody: (writer, includeSources) => writeUpdateCall(writer, update, context.scripts, includeSources),
      runHere: (attempt, onDone) => this.#enqueue(update, attempt, onDone),
    };
    if (!forwarded) new RoutedRequest(this.#dependencies, update, done).start();
    else if (mayCoordinate(context, context.plans.of(slot), route, policy))
      this.#enqueue(update, options.attempt, done);
    else done(notAReplica('fail'), null, undefined);
  }

  /**
   * Returns a function that gives the policy of each key in a transaction. If `policy` is the first key's
   * own, each key uses its own. Otherwise it is a per-request override and applies to all keys.
   *
   * The function throws if linearizable and other keys are mixed: only the leader may change the former,
   * while other nodes may change the latter concurrently. At a leader, it also throws for a key with siblings.
   * Its results are memoized, so they stay fixed if policies or replicas change before the transaction runs.
   */
  #policiesFrom({ key: first, policy, slot }: Update, isLeader: boolean): (key: ByteString) => Policy {
    const { context, policies, consensus } = this.#dependencies;
    const override = overrideOf(policy, policies.policyOf(first));
    let memoized: Map<ByteString, Policy> | undefined;
    return (key) => {
      if (key === first || isReceiptKey(key)) return policy;
      const before = memoized?.get(key);
      if (before !== undefined) return before;
      const own = policies.of(key, override);
      if (consensus.needsConsensus(own, slot) !== consensus.needsConsensus(policy, slot)) {
        const [one, two] = [policy, own].map((each) => policyText(each, context.n));
        const message = `a transaction cannot mix linearizable and other keys: one is under ${one}, another under ${two}: set one policy for both (DURE.POLICY SET); nothing was written`;
        throw new CodedError('invalid', 'fail', message);
      }
      if (isLeader && isSiblingsPolicy(own)) throw new ReturnedRequest('fail', true);
      memoized ??= new Map();
      memoized.set(key, own);
      return own;
    };
  }

  /** @param attempt undefined without a leader, and for a request from a member on protocol 6 */
  #enqueue(update: Update, attempt: Attempt | undefined, done: UpdateDone): void {
    const { consensus, batches } = this.#dependencies;
    const { known, key, args, slot, policy, deadline } = update;
    const isLeader = attempt !== undefined || consensus.needsConsensus(policy, slot);
    let transaction: QueuedTransaction;
    try {
      const prepared = known.prepare?.(args, key);
      const declared = prepared?.keys ?? known.keysOf(args, key);
      const keys = declared.length === 0 || declared.includes(key) ? declared : [key, ...declared];
      const run = (view: TransactionView) =>
        prepared === undefined ? known.run(view, args, key) : prepared.run(view);
      const policyOf = this.#policiesFrom(update, isLeader);
      for (const each of keys) policyOf(each);
      transaction = { keys, run, policyOf, deadline, attempt, done };
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      done(error, null, undefined);
      return;
    }
    batches.enqueue(slot, isLeader, policy, transaction);
  }
}

/** An admitted transaction. */
interface Update extends UpdateCall, Routable {
  readonly known: TransactionFunction;
}

/**
 * Returns the override that turned a key's `own` policy into `policy`, or undefined if there is none. A
 * default TTL or conflict rule that was inherited from that key must not spread to the transaction's other
 * keys.
 */
function overrideOf(policy: Policy, own: Policy): Policy | undefined {
  if (isSamePolicy(policy, own)) return undefined;
  const { r, w, strict, ttlMs = 0, conflicts = 'last-write-wins', siblingsRead = 'newest' } = policy;
  return {
    ...{ r, w, strict },
    ...(ttlMs === (own.ttlMs ?? 0) ? {} : { ttlMs }),
    ...(conflicts === (own.conflicts ?? 'last-write-wins') ? {} : { conflicts }),
    ...(conflicts !== 'siblings' || siblingsRead === (own.siblingsRead ?? 'newest') ? {} : { siblingsRead }),
  };
}

/**
 * The default timeout suits single-key requests. On a busy node, a transaction with thousands of keys would
 * time out after sending its writes. So it gets one more millisecond per argument beyond the first 256, up to
 * ten seconds.
 */
function extraTimeMs({ timeoutMs }: RequestOptions, { length }: readonly Uint8Array[]): number {
  return timeoutMs !== undefined || length <= 256 ? 0 : Math.min(length - 256, 10_000);
}

/** Returns an error if this node does not know the update. */
function unknownError(known: TransactionFunction | undefined, operation: string): CodedError | undefined {
  if (known !== undefined) return undefined;
  const message = `this node does not know the update '${operation}'; nothing was written`;
  return new CodedError('unsupported', 'fail', message);
}

function bytesOfArguments(args: readonly Uint8Array[]): number {
  let bytes = 0;
  for (const arg of args) bytes += arg.length;
  return bytes;
}

/** Returns the error for arguments that are too large for a frame. */
function argumentsError(size: number): CodedError {
  return new CodedError(
    'pair-too-large',
    'fail',
    `the arguments are ${size} bytes together and the limit is ${argumentBytesMax}; nothing was written`,
  );
}
