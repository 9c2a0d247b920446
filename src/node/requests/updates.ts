/**
 * Routes read-modify-write requests: single-key updates (INCR, SET NX) and transactions over keys of one
 * slot.
 *
 * They go to the slot's first live replica in ring order, which serializes them, and join its next update
 * batch. For linearizable keys, this is step 1 of the write path in docs/internals/consensus.md.
 */

import type { ByteString, ByteWriter } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { Policy } from '../../coordinator/policy.ts';
import { isLinearizablePolicy, isSamePolicy, policyFor } from '../../coordinator/policy.ts';
import { policyText } from '../../coordinator/policy-text.ts';
import type { NodeId } from '../../ports/transport.ts';
import { slotOf } from '../../ring/slots.ts';
import type { RowKey } from '../../rows/key.ts';
import { rowKeyUserKey } from '../../rows/key.ts';
import { FORWARD_UPDATE } from '../../wire/messages.ts';
import type {
  RequestOptions,
  TransactionFunction,
  UpdateDone,
  UpdateFunction,
  UpdateReply,
} from '../api/api.ts';
import { LARGE_BYTES } from '../api/large-values.ts';
import type { SlotConsensus } from '../consensus/slot-consensus.ts';
import type { NodeContext } from '../shared/context.ts';
import { deadlineError } from '../shared/context.ts';
import { InternalRedirect } from '../shared/internal-redirect.ts';
import type { RequestDependencies } from './admission.ts';
import { type Admission, notAReplica } from './admission.ts';
import type { TransactionView } from './batches/transaction-view.ts';
import type { UpdateBatches } from './batches/update-batches.ts';
import { FETCH_COLLECTION, FETCH_COLLECTION_NAME } from './fetch-collection.ts';
import { type UpdateCall, writeUpdateCall } from './forward-codec.ts';
import { type ForwardDone, ForwardedRequest } from './forwarded-request.ts';
import type { LargeRequests } from './large-requests.ts';
import type { Policies } from './policies.ts';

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

/** The update and transaction functions, by the names that nodes use to forward them. */
export type UpdateTable = Pick<ReadonlyMap<string, UpdateFunction | TransactionFunction>, 'get'>;

export class Updates {
  readonly #context: NodeContext;
  readonly #policies: Policies;
  readonly #admission: Admission;
  readonly #batches: UpdateBatches;
  readonly #consensus: SlotConsensus;
  readonly #large: LargeRequests;
  readonly #table: UpdateTable;

  constructor(
    { context, policies, admission, batches, consensus, large }: RequestDependencies,
    known: UpdateTable,
  ) {
    this.#context = context;
    this.#policies = policies;
    this.#admission = admission;
    this.#batches = batches;
    this.#consensus = consensus;
    this.#large = large;
    this.#table = known;
    consensus.finishRecord = (rowKey, done) => this.#finish(rowKey, done);
    consensus.alwaysUsesConsensus = (rowKey) =>
      isLinearizablePolicy(policies.policyOf(rowKeyUserKey(rowKey)), context.n);
  }

  /**
   * Asks the slot's leader to commit whatever an untruncated record left pending, and to notify the replicas.
   */
  #finish(rowKey: RowKey, done: () => void): void {
    const policy = policyFor('PC/EC', this.#context.n);
    this.update(rowKeyUserKey(rowKey), finishName, [], { policy }, false, done);
  }

  update(
    key: ByteString,
    operation: string,
    args: readonly Uint8Array[],
    options: RequestOptions,
    forwarded: boolean,
    done: UpdateDone,
  ): void {
    const bytes = bytesOfArguments(args);
    if (bytes > argumentBytesMax) done(argumentsError(bytes), null, undefined);
    // See `Writes.write`.
    else if (forwarded || (bytes <= LARGE_BYTES && !this.#large.holdsWriteOf(key))) {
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
    this.#large.submit({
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
    options: RequestOptions,
    forwarded: boolean,
    done: UpdateDone,
  ): void {
    const context = this.#context;
    const known = this.#table.get(operation) ?? internalTransactions.get(operation);
    const refusal = this.#admission.refusal(key, true) ?? unknownError(known, operation);
    if (refusal !== undefined || known === undefined) {
      done(refusal, null, undefined);
      return;
    }
    context.counters.updates++;
    const slot = slotOf(key);
    const plan = context.plans.of(slot);
    const policy = this.#admission.policyOf(key, options, forwarded);
    if (!forwarded) context.unsafeUpdates.record(key, policy, context.n, operation, args);
    const deadline = this.#admission.deadline(options, bytesOfArguments(args)) + extraTimeMs(options, args);
    const needed = Math.max(policy.r, policy.w);
    const isFallbackOnly =
      plan.primary === undefined && this.#admission.canCoordinateAsFallback(plan, policy, needed);
    const coordinator = plan.selfIsReplica ? plan.primary : isFallbackOnly ? plan.fallbacks[0] : undefined;
    const update = { known, operation, key, args, slot, policy, deadline, done };
    if (coordinator === context.self || (forwarded && (plan.selfIsTarget || isFallbackOnly))) {
      this.#enqueueLocally(update);
    } else if (forwarded) {
      done(notAReplica('fail'), null, undefined);
    } else {
      // If no replica is live, the first fallback node serializes the slot's updates.
      const targets = isFallbackOnly
        ? plan.fallbacks.slice(0, 1)
        : plan.replicas.filter((id) => plan.remotesLive.includes(id));
      this.#forward(update, targets, (error, _row, reply, progress) => {
        if (this.#admission.fallbackPlanAfter(error, slot, policy, needed) === undefined)
          done(error, reply, progress);
        else this.#enqueueLocally(update);
      });
    }
  }

  #forward(update: Update, targets: readonly NodeId[], done: ForwardDone): void {
    const context = this.#context;
    const { key, policy, deadline } = update;
    const body = (writer: ByteWriter, includeSources: boolean): void =>
      writeUpdateCall(writer, update, context.scripts, includeSources);
    const request = { kind: FORWARD_UPDATE, key, policy, targets, idempotent: false, body };
    new ForwardedRequest(context, request, deadline, done).start();
  }

  /**
   * Returns a function that gives the policy of each key in a transaction. If `policy` is the first key's
   * own, each key uses its own. Otherwise it is a per-request override and applies to all keys.
   *
   * The function throws if linearizable and other keys are mixed: only the leader may change the former,
   * while other nodes may change the latter concurrently. Its results are memoized, so they stay fixed if
   * policies or replicas change before the transaction runs.
   */
  #policiesFrom(first: ByteString, policy: Policy, slot: number): (key: ByteString) => Policy {
    const override = overrideOf(policy, this.#policies.policyOf(first));
    let memoized: Map<ByteString, Policy> | undefined;
    return (key) => {
      if (key === first) return policy;
      const before = memoized?.get(key);
      if (before !== undefined) return before;
      const own = this.#policies.of(key, override);
      if (this.#consensus.usesConsensus(own, slot) === this.#consensus.usesConsensus(policy, slot)) {
        memoized ??= new Map();
        memoized.set(key, own);
        return own;
      }
      const [one, two] = [policy, own].map((each) => policyText(each, this.#context.n));
      const message = `a transaction cannot mix linearizable and other keys: one is under ${one}, another under ${two}: set one policy for both (DURE.POLICY SET); nothing was written`;
      throw new CodedError('invalid', 'fail', message);
    };
  }

  #enqueueLocally(update: Update): void {
    const { known, key, args, slot, policy, deadline } = update;
    const done: UpdateDone = (error, reply, progress) => {
      if (error instanceof InternalRedirect) this.#redirect(update, error.other);
      else update.done(error, reply, progress);
    };
    const { collections, plans, self } = this.#context;
    const usesConsensus = this.#consensus.usesConsensus(policy, slot);
    const other =
      !usesConsensus && plans.of(slot).primary === self ? collections.redirectFor(slot) : undefined;
    if (other !== undefined) {
      done(other, null, undefined);
      return;
    }
    if (deadline <= this.#context.now()) {
      done(deadlineError(this.#context, 'update', 'fail'), null, undefined);
      return;
    }
    try {
      const { keys, run } = bindTransaction(known, key, args);
      const policyOf = this.#policiesFrom(key, policy, slot);
      for (const each of keys) policyOf(each);
      const transaction = { keys, run, policyOf, deadline, done };
      this.#batches.enqueue(slot, usesConsensus, transaction);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      done(error, null, undefined);
    }
  }

  /** Forwards an update that was redirected to another node. */
  #redirect(update: Update, other: NodeId): void {
    this.#forward(update, [other], (error, _row, reply, progress) => update.done(error, reply, progress));
  }
}

/** An admitted update or transaction. */
interface Update extends UpdateCall {
  readonly known: UpdateFunction | TransactionFunction;
  readonly key: ByteString;
  readonly slot: number;
  readonly policy: Policy;
  readonly deadline: number;
  readonly done: UpdateDone;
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

/** Binds an update or transaction function to its arguments. */
function bindTransaction(
  known: UpdateFunction | TransactionFunction,
  key: ByteString,
  args: readonly Uint8Array[],
): { readonly keys: readonly ByteString[]; readonly run: (view: TransactionView) => UpdateReply } {
  if (typeof known !== 'function') {
    const prepared = known.prepare?.(args);
    const keys = prepared?.keys ?? known.keysOf(args);
    return {
      keys: keys.length === 0 || keys.includes(key) ? keys : [key, ...keys],
      run: (view) => (prepared === undefined ? known.run(view, args) : prepared.run(view)),
    };
  }
  const run = (view: TransactionView): UpdateReply => {
    const context = { key, wall: view.wall, contextOf: () => view.contextOf(key) };
    const { reply, body, isNew } = known(view.get(key), args, context);
    if (body !== undefined) view.put(key, body, isNew === true);
    return reply;
  };
  return { keys: [key], run };
}

/** Returns an error if this node does not know the update. */
function unknownError(
  known: UpdateFunction | TransactionFunction | undefined,
  operation: string,
): CodedError | undefined {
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
