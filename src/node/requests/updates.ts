/**
 * Read-modify-write requests: transactions over keys of one slot. They go to the slot's first live replica in
 * ring order, and join its next update batch. With a leader, this is step 1 of the write path in
 * docs/internals/consensus.md. Transactions over several slots go to the leader of `WIDE_SLOT`.
 */

import type { ByteString, ByteWriter } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { Stepwise } from '../../base/steps.ts';
import type { Policy } from '../../coordinator/policy.ts';
import { isLinearizablePolicy, isSamePolicy, policyFor } from '../../coordinator/policy.ts';
import { policyText } from '../../coordinator/policy-text.ts';
import { databaseOf } from '../../ring/databases.ts';
import { hashTagOf, isReceiptKey } from '../../ring/receipt-keys.ts';
import { slotOf, WIDE_SLOT } from '../../ring/slots.ts';
import type { RowKey } from '../../rows/key.ts';
import { rowKeyUserKey } from '../../rows/key.ts';
import { FORWARD_UPDATE } from '../../wire/messages.ts';
import type { Attempt } from '../../wire/request-messages.ts';
import type {
  PreparedTransaction,
  RequestOptions,
  TransactionFunction,
  UpdateDone,
  UpdateReply,
} from '../api/api.ts';
import { LARGE_BYTES } from '../api/large-values.ts';
import type { Requester } from '../shared/requester.ts';
import { returnedFor } from '../shared/returned-request.ts';
import { mayCrossSlots } from '../shared/wide.ts';
import type { RequestDependencies } from './admission.ts';
import { type ForwardedOptions, notAReplica } from './admission.ts';
import type { TransactionView } from './batches/transaction-view.ts';
import type { QueuedTransaction } from './batches/update-batch.ts';
import { EVICT_KEY, EVICT_KEY_NAME } from './evict-key.ts';
import { FETCH_COLLECTION, FETCH_COLLECTION_NAME } from './fetch-collection.ts';
import { type UpdateCall, writeUpdateCall } from './forward-codec.ts';
import { type Routable, RoutedRequest } from './routed-request.ts';
import { leadingSlotOf, mayCoordinate, type Route } from './routing.ts';
import { isSiblingsPolicy } from './visible-value.ts';
import { LOAN_TRANSACTION, loanTransaction } from './wide/lending.ts';

/** The limit on the total size of an update's arguments, well below the frame limit. */
const argumentBytesMax = 24 * 1024 * 1024;

/** Reserved: it must not collide with the update names of embedding applications. */
const finishName = '@finish';
/** An empty transaction. Its batch makes the leader supersede the slot's untruncated record. */
const finish: TransactionFunction = { keysOf: () => [], run: () => null };
/** Stands for the transaction that `loanTransaction` builds. */
const loan: TransactionFunction = { keysOf: () => [], run: () => null };
const internalTransactions: ReadonlyMap<string, TransactionFunction> = new Map([
  [finishName, finish],
  [LOAN_TRANSACTION, loan],
  [FETCH_COLLECTION_NAME, FETCH_COLLECTION],
  [EVICT_KEY_NAME, EVICT_KEY],
]);

/** The transaction functions, by the names that nodes use to forward them. */
export type UpdateTable = Pick<ReadonlyMap<string, TransactionFunction>, 'get'>;

export class Updates {
  readonly #dependencies: RequestDependencies;
  readonly #table: UpdateTable;

  constructor(dependencies: RequestDependencies, known: UpdateTable) {
    const { context, policies, consensus, batches } = dependencies;
    this.#dependencies = dependencies;
    this.#table = known;
    context.unapplied.finishRecord = (rowKey, done) => this.#finish(rowKey, done);
    batches.sendLoanRequest = (slot, args, done) =>
      this.update(hashTagOf(slot), LOAN_TRANSACTION, args, this.#internalOptions, false, done);
    consensus.alwaysUsesConsensus = (rowKey) =>
      isLinearizablePolicy(policies.policyOf(rowKeyUserKey(rowKey)), context.n);
  }

  /**
   * Asks the slot's leader to commit whatever an untruncated record left pending, and to notify the replicas.
   */
  #finish(rowKey: RowKey, done: (hasLeader: boolean) => void): void {
    this.update(rowKeyUserKey(rowKey), finishName, [], this.#internalOptions, false, (error) =>
      done(error === undefined || error.code === 'overloaded'),
    );
  }

  /** The options of a request for a slot's leader that may be repeated freely. */
  get #internalOptions(): RequestOptions {
    // The key's own policy may be `siblings`, which would bypass the leader.
    const policy: Policy = {
      ...policyFor('PC/EC', this.#dependencies.context.n),
      conflicts: 'last-write-wins',
    };
    return { policy, isReadOnly: true };
  }

  /** The wide leader owns the keys of its own slot without a loan, so their updates must not bypass it. */
  #usesLeader(known: TransactionFunction, policy: Policy, slot: number): boolean {
    const { context, consensus } = this.#dependencies;
    if (consensus.usesConsensus(policy, slot) || known === loan) return true;
    return slot === WIDE_SLOT && mayCrossSlots(context) && !isSiblingsPolicy(policy);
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
    const bytesMax =
      (bytes > argumentBytesMax && this.#table.get(operation)?.argumentBytesMax) || argumentBytesMax;
    if (bytes > bytesMax) done(argumentsError(bytes, bytesMax), null, undefined);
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
    const { context, admission } = this.#dependencies;
    const known = this.#table.get(operation) ?? internalTransactions.get(operation);
    // A node that drains or is full still serves its peers' reads, which may be waiting for this record.
    const isAwaited = operation === finishName && !forwarded && !context.unapplied.isIdle;
    // A loan serves requests that were already admitted.
    const isExempt = isAwaited || (known === loan && !forwarded && admission.open && admission.isFull);
    const refusal = (isExempt ? undefined : admission.refusal(key, true)) ?? unknownError(known, operation);
    if (refusal !== undefined || known === undefined) {
      done(refusal, null, undefined);
      return;
    }
    context.counters.updates++;
    if ((options.attempt?.scope ?? 'slot') !== 'slot') context.counters.wideUpdates++;
    const slot = slotOf(key);
    const policy = admission.policyOf(key, options, forwarded);
    if (!forwarded) context.unsafeUpdates.record(key, policy, context.n, operation, args);
    const deadline = admission.deadline(options, bytesOfArguments(args)) + extraTimeMs(options, args);
    const route = (forwarded ? options.attempt !== undefined : this.#usesLeader(known, policy, slot))
      ? 'leader'
      : 'update';
    const update = new Update(
      this.#dependencies,
      known,
      operation,
      args,
      key,
      slot,
      route,
      policy,
      deadline,
      options,
    );
    if (!forwarded) new RoutedRequest(this.#dependencies, update, done).start();
    else if (mayCoordinate(context, context.plans.of(leadingSlotOf(slot, options.attempt)), route, policy))
      update.runHere(options.attempt, deadline, options.requester, done, options.ignoresLoan === true);
    else done(notAReplica('fail'), null, undefined);
  }
}

/** An admitted transaction. */
class Update implements UpdateCall, Routable {
  readonly dependencies: RequestDependencies;
  readonly known: TransactionFunction;
  readonly operation: string;
  readonly args: readonly Uint8Array[];
  readonly key: ByteString;
  readonly slot: number;
  readonly route: Route;
  readonly policy: Policy;
  readonly deadline: number;
  readonly isExtensible: boolean;
  readonly isReadOnly: boolean;
  readonly needsMajority: boolean;
  readonly spansSlots: boolean;

  constructor(
    dependencies: RequestDependencies,
    known: TransactionFunction,
    operation: string,
    args: readonly Uint8Array[],
    key: ByteString,
    slot: number,
    route: Route,
    policy: Policy,
    deadline: number,
    options: RequestOptions,
  ) {
    this.dependencies = dependencies;
    this.known = known;
    this.operation = operation;
    this.args = args;
    this.key = key;
    this.slot = slot;
    this.route = route;
    this.policy = policy;
    this.deadline = deadline;
    this.isExtensible = options.timeoutMs === undefined;
    this.isReadOnly = options.isReadOnly === true;
    this.needsMajority = options.needsMajority === true;
    this.spansSlots = options.spansSlots === true;
  }

  get kind(): number {
    return FORWARD_UPDATE;
  }

  writeBody(writer: ByteWriter, includeSources: boolean): void {
    writeUpdateCall(writer, this, this.dependencies.context.scripts, includeSources);
  }

  /** @param attempt undefined without a leader, and for a request from a member on protocol 6 */
  runHere(
    attempt: Attempt | undefined,
    deadline: number,
    requester: Requester | undefined,
    done: UpdateDone,
    ignoresLoan: boolean,
  ): void {
    const { consensus, batches } = this.dependencies;
    const isLeader = attempt !== undefined || consensus.needsConsensus(this.policy, this.slot);
    let transaction: QueuedTransaction;
    try {
      transaction =
        this.known === loan
          ? loanTransaction(this.dependencies, this.slot, this.policy, this.args, {
              attempt,
              deadline,
              requester,
              done,
            })
          : new QueuedUpdate(this, isLeader, attempt, deadline, requester, done, ignoresLoan);
      if (transaction.keys.length > 1 && (attempt?.scope ?? 'slot') === 'slot')
        this.#checkSlots(transaction.keys);
      for (const key of transaction.keys) transaction.policyOf(key);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      done(error, null, undefined);
      return;
    }
    batches.enqueue(leadingSlotOf(this.slot, attempt), isLeader, this.policy, transaction);
  }

  /** @throws ReturnedRequest if the declared keys need the wide leader */
  #checkSlots(keys: readonly ByteString[]): void {
    if (databaseOf(this.key) !== 0 || !mayCrossSlots(this.dependencies.context)) return;
    for (const key of keys) if (slotOf(key) !== this.slot) throw returnedFor('cross-slot');
  }
}

/** One attempt to run an update on this node. */
class QueuedUpdate implements QueuedTransaction {
  readonly keys: readonly ByteString[];
  deadline: number;
  readonly requester: Requester | undefined;
  isLong = false;
  readonly attempt: Attempt | undefined;
  readonly done: UpdateDone;
  readonly ignoresLoan: boolean;
  readonly isBlind: boolean;
  readonly #update: Update;
  readonly #isLeader: boolean;
  readonly #prepared: PreparedTransaction | undefined;
  readonly #override: Policy | undefined;
  /** Memoized, so that they stay fixed if policies or replicas change before the transaction runs. */
  #policies: Map<ByteString, Policy> | undefined = undefined;

  /** @throws CodedError if the arguments are invalid */
  constructor(
    update: Update,
    isLeader: boolean,
    attempt: Attempt | undefined,
    deadline: number,
    requester: Requester | undefined,
    done: UpdateDone,
    ignoresLoan: boolean,
  ) {
    const { known, key, args, policy, dependencies } = update;
    const prepared = known.prepare?.(args, key);
    const declared = prepared?.keys ?? known.keysOf(args, key);
    const isComplete = declared.length === 0 || declared[0] === key || declared.includes(key);
    this.keys = isComplete ? declared : [key, ...declared];
    this.deadline = deadline;
    this.requester = requester;
    this.attempt = attempt;
    this.done = done;
    // No leader can write a key with siblings.
    this.ignoresLoan = ignoresLoan || (!isLeader && isSiblingsPolicy(policy));
    this.isBlind = attempt?.scope === 'wide' && prepared?.isBlind === true;
    this.#update = update;
    this.#isLeader = isLeader;
    this.#prepared = prepared;
    this.#override = overrideOf(policy, dependencies.policies.policyOf(key));
  }

  run(view: TransactionView): Stepwise<UpdateReply> {
    const { known, args, key } = this.#update;
    return this.#prepared === undefined ? known.run(view, args, key) : this.#prepared.run(view);
  }

  /**
   * If the update's policy is its first key's own, each key uses its own. Otherwise it is a per-request override and
   * applies to all keys.
   *
   * @throws CodedError if linearizable and other keys are mixed: only the leader may change the former, while other
   *   nodes may change the latter concurrently. At a leader, also for a key with siblings
   */
  policyOf(key: ByteString): Policy {
    const update = this.#update;
    if (key === update.key || isReceiptKey(key)) return update.policy;
    return this.#policies?.get(key) ?? this.#addPolicy(key);
  }

  #addPolicy(key: ByteString): Policy {
    const { policy, slot, dependencies } = this.#update;
    const { context, policies, consensus } = dependencies;
    const own = policies.of(key, this.#override);
    // A transaction over several slots never goes on without a leader.
    const hasSites = context.isSiteLane || (context.topology.hasSites && !context.topology.isNamingFirstSite);
    const mayMix = (this.attempt?.scope === 'wide' || slotOf(key) !== slot) && !hasSites;
    if (consensus.needsConsensus(own, slot) !== consensus.needsConsensus(policy, slot) && !mayMix) {
      const [one, two] = [policy, own].map((each) => policyText(each, context.n));
      const message = `a transaction cannot mix linearizable and other keys: one is under ${one}, another under ${two}: set one policy for both (DURE.POLICY SET); nothing was written`;
      throw new CodedError('invalid', 'fail', message);
    }
    if (context.isSiteLane) checkSameHome(policies.homeOf(this.#update.key), policies.homeOf(key));
    if (this.#isLeader && isSiblingsPolicy(own)) throw returnedFor('siblings');
    this.#policies ??= new Map();
    this.#policies.set(key, own);
    return own;
  }
}

/** @throws CodedError if two keys of a transaction run in different sites */
function checkSameHome(one: string | undefined, other: string | undefined): void {
  if (one === other) return;
  const [first, second] = [one, other].map((home) => (home === undefined ? 'no HOME' : `HOME=${home}`));
  const message = `the keys of a transaction must have the same home: one has ${first}, another ${second}; nothing was written`;
  throw new CodedError('invalid', 'fail', message);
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
function argumentsError(size: number, bytesMax: number): CodedError {
  return new CodedError(
    'pair-too-large',
    'fail',
    `the arguments are ${size} bytes together and the limit is ${bytesMax}; nothing was written`,
  );
}
