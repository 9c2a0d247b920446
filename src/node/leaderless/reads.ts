/**
 * Single-key reads. Without the log, a replica coordinates them itself, and other nodes forward them. Reads of one key
 * that arrive in the same event-loop iteration share a quorum read: they are concurrent, so one result is valid for all.
 */

import type { ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { Policy } from '../../policy/policy.ts';
import { hasStrictQuorumOverlap, readsThroughLog } from '../../policy/policy.ts';
import type { Plan } from '../../quorum/plan.ts';
import { Collection } from '../../rows/collection.ts';
import type { RowKey } from '../../rows/key.ts';
import { makeRowKey, rowKeyOf, rowKeySlot } from '../../rows/key.ts';
import type { Row } from '../../rows/row.ts';
import { isRowLive, isTombstone, rowExpireAt } from '../../rows/row.ts';
import { isSiblingsRow, lazyVersionsOfRow, withoutFlushed } from '../../rows/siblings.ts';
import { valuesOfRow } from '../../rows/values.ts';
import type { CollectionDone, ReadDone, RequestOptions, ValuesDone, VersionsDone } from '../api/api.ts';
import { REQUEST_DEFAULTS } from '../api/api.ts';
import { LARGE_BYTES, type ReadOptions } from '../api/large-values.ts';
import type { Policies } from '../cluster/policies/policy-table.ts';
import type { RequestDependencies } from '../execution/admission/admission.ts';
import { type Admission, type ForwardedOptions, notAReplica } from '../execution/admission/admission.ts';
import type { LargeRequests } from '../execution/admission/large-requests.ts';
import { Prefetch } from '../execution/admission/prefetch.ts';
import { readOperation } from '../execution/operation.ts';
import { writeReadCall } from '../execution/remote/call-codec.ts';
import {
  decodeFetchedCollection,
  FETCH_COLLECTION_NAME,
  fetchCollectionArguments,
} from '../execution/transactions/fetch-collection.ts';
import { policyOfRead } from '../execution/transactions/no-replica.ts';
import { visibleFlushMark, visibleRow, visibleVersions } from '../execution/transactions/visible-value.ts';
import { type Routable, RoutedRequest } from './forwarding/routed-request.ts';
import {
  coordinatorOf,
  isHomeElsewhere,
  mayCoordinate,
  NONE_TRIED,
  plansFor,
} from './forwarding/routing.ts';
import { HotCopies } from './hot-copies.ts';
import { QuorumRead } from './quorum/quorum-read.ts';
import type { NodeContext } from '../runtime/context.ts';
import type { Updates } from '../requests/updates.ts';

/** See `ReadOptions.isSmallOnly`. */
export const ERROR_LARGE_ROW: CodedError = new CodedError(
  'pair-too-large',
  'none',
  'the value is large and must be read separately',
);

const smallOnly: ReadOptions = { isSmallOnly: true };

/** Reads are shared only if their deadlines are this close. */
const sharedDeadlineMs = 20;

export class Reads {
  readonly copies: HotCopies;
  readonly #context: NodeContext;
  readonly #policies: Policies;
  readonly #admission: Admission;
  readonly #large: LargeRequests;
  readonly #updates: Updates;
  /** The reads started in this iteration, which other reads of the same key may join. */
  #shared: Map<RowKey, QuorumRead> = new Map();
  /** `Links.framesSent` before those reads. Once a peer has been asked, its answer may predate a later read. */
  #framesSent = 0;

  constructor(dependencies: RequestDependencies, updates: Updates) {
    const { context, policies, admission, large } = dependencies;
    this.#context = context;
    this.#policies = policies;
    this.#admission = admission;
    this.#large = large;
    this.#updates = updates;
    this.copies = new HotCopies(context, (key, policy, done) =>
      this.route(key, policy, admission.deadline(REQUEST_DEFAULTS), smallOnly, done),
    );
  }

  /** Keeps later reads from joining those that have started. Call it last before the iteration's frames are sent. */
  stopSharing(): void {
    // Not `clear`: see `young-map.ts`.
    if (this.#shared.size > 0) this.#shared = new Map();
    this.#framesSent = this.#context.links.framesSent;
  }

  /**
   * Reads a key's live row. Siblings are resolved to one value as the policy specifies.
   * @param raw return the stored row, live or not, with all siblings: for forwarded reads and for
   *   `readVersions`
   */
  read(
    key: ByteString,
    options: ReadOptions & ForwardedOptions,
    forwarded: boolean,
    done: ReadDone,
    raw: boolean = forwarded,
  ): void {
    const context = this.#context;
    const policy = this.#admission.policyOf(key, options, forwarded);
    if (!forwarded && this.#needsLog(key, policy, options)) {
      this.#readThroughLog(key, policy, options, raw, done);
      return;
    }
    if (!this.#wouldBlock(key) || this.#admission.refusal(key, false) !== undefined) {
      this.#submit(key, options, forwarded, done, raw);
      return;
    }
    const deadline = this.#admission.deadline(options);
    new Prefetch(context, deadline, (error) => {
      if (error !== undefined) done(error, undefined);
      else
        this.#submit(
          key,
          { ...options, timeoutMs: Math.max(0, deadline - context.now()) },
          forwarded,
          done,
          raw,
        );
    }).start(rowKeyOf(key), 'value');
  }

  #needsLog(key: ByteString, policy: Policy, options: RequestOptions): boolean {
    const { n, groups, isSiteLane } = this.#context;
    return readsThroughLog(policy, n) && !groups.mayReadLocally(isSiteLane, key, policy, options);
  }

  #readThroughLog(key: ByteString, policy: Policy, options: ReadOptions, raw: boolean, done: ReadDone): void {
    const { groups, counters, isSiteLane } = this.#context;
    const refusal = this.#admission.refusal(key, false);
    if (refusal !== undefined) {
      done(refusal, undefined);
      return;
    }
    counters.reads++;
    const onRow = this.#onRow(rowKeyOf(key), policy, raw, options.isUntouched !== true, done);
    groups.submit(isSiteLane, readOperation(key, policy), options, (error, row) =>
      onRow(error, (row ?? undefined) as Row | undefined),
    );
  }

  #wouldBlock(key: ByteString): boolean {
    const { replica } = this.#context;
    return replica.hasSlowReads && replica.wouldBlock(rowKeyOf(key), 'value');
  }

  #submit(
    key: ByteString,
    options: ReadOptions & ForwardedOptions,
    forwarded: boolean,
    done: ReadDone,
    raw: boolean,
  ): void {
    const bytes = this.#queuedBytesOf(key);
    if (bytes === undefined) this.#read(key, options, forwarded, done, raw);
    else if (options.isSmallOnly === true && bytes > LARGE_BYTES) done(ERROR_LARGE_ROW, undefined);
    else {
      const start = (left: RequestOptions, release: () => void): void => {
        const onRow: ReadDone = (error, row) => {
          release();
          done(error, row);
        };
        this.#read(key, left, forwarded, onRow, raw);
      };
      const fail = (error: CodedError): void => done(error, undefined);
      this.#large.submit({ key, bytes, isWrite: false, options, start, fail });
    }
  }

  /** Returns the size of the local row if its read must go through `LargeRequests`, and otherwise undefined. */
  #queuedBytesOf(key: ByteString): number | undefined {
    if (!this.#large.isActive) return undefined;
    const bytes = this.#context.replica.sizeOf(rowKeyOf(key));
    return bytes > LARGE_BYTES || this.#large.holdsWriteOf(key) ? bytes : undefined;
  }

  #read(
    key: ByteString,
    options: ReadOptions & ForwardedOptions,
    forwarded: boolean,
    done: ReadDone,
    raw: boolean,
  ): void {
    const context = this.#context;
    const refusal = this.#admission.refusal(key, false);
    if (refusal !== undefined) {
      done(refusal, undefined);
      return;
    }
    context.counters.reads++;
    const rowKey = rowKeyOf(key);
    const slot = rowKeySlot(rowKey);
    const plan = context.plans.of(slot);
    const policy = policyOfRead(context, key, this.#admission.policyOf(key, options, forwarded), options);
    if (forwarded && !mayCoordinate(context, plan, 'read', policy)) {
      done(notAReplica('none'), undefined);
      return;
    }
    const isAccess = !forwarded && options.isUntouched !== true;
    const plans = forwarded ? context.plans : plansFor(context, key, 'read', policy);
    if (!forwarded && coordinatorOf(context, slot, 'read', policy, NONE_TRIED, plans) !== context.self) {
      const onRow = this.#onRow(rowKey, policy, raw, isAccess, done);
      const copy = raw ? undefined : this.copies.find(key, policy);
      if (copy !== undefined) onRow(undefined, copy ?? undefined);
      else {
        this.copies.count(key, policy);
        this.route(key, policy, this.#admission.deadline(options), options, onRow);
      }
      return;
    }
    const localRow = raw && !forwarded ? undefined : this.#tryReadLocal(rowKey, plan, policy, raw);
    if (localRow === undefined)
      this.#readByQuorum(
        rowKey,
        plan,
        policy,
        this.#admission.deadline(options),
        this.#onRow(rowKey, policy, raw, isAccess, done),
      );
    else {
      if (isAccess) this.#touch(rowKey, localRow);
      done(undefined, localRow ?? undefined);
    }
  }

  /** See `NodeApi.readVersions`. */
  readVersions(key: ByteString, options: RequestOptions, done: VersionsDone): void {
    const rowKey = rowKeyOf(key);
    const policy = this.#policies.of(key, options.policy);
    const onRow: ReadDone = (error, row) => {
      if (error !== undefined) done(error, undefined);
      else answerWith(done, () => visibleVersions(this.#context, rowKey, row, policy));
    };
    this.read(key, options, false, onRow, true);
  }

  /** See `NodeApi.readCollection`. */
  readCollection(key: ByteString, options: RequestOptions, done: CollectionDone, mayBeClosed = false): void {
    const context = this.#context;
    const deadline = this.#admission.deadline(options);
    const onCollection: CollectionDone = (error, found) => {
      if (found?.isClosed !== true || mayBeClosed) done(error, found);
      else {
        const timeout =
          options.timeoutMs === undefined ? {} : { timeoutMs: Math.max(0, deadline - context.now()) };
        const left = { ...options, ...timeout, isReadOnly: true };
        this.#updates.update(
          key,
          FETCH_COLLECTION_NAME,
          fetchCollectionArguments(key),
          left,
          false,
          (failure, reply) => {
            if (failure !== undefined) done(failure, undefined);
            else context.steps.run(decodeFetchedCollection(reply as Uint8Array, context.limits.parts, done));
          },
        );
      }
    };
    const onRow: ReadDone = (error, row) => {
      if (error !== undefined) onCollection(error, undefined);
      else {
        const flushedUpTo = visibleFlushMark(
          context,
          rowKeyOf(key),
          row,
          this.#policies.of(key, options.policy),
        );
        answerWith(onCollection, () => new Collection(lazyVersionsOfRow(row), context.wall(), flushedUpTo));
      }
    };
    this.read(key, options, false, onRow, true);
  }

  /** See `NodeApi.readValues`. */
  readValues(key: ByteString, options: RequestOptions, done: ValuesDone): void {
    const context = this.#context;
    const rowKey = rowKeyOf(key);
    const policy = this.#policies.of(key, options.policy);
    const onRow: ReadDone = (error, row) => {
      if (error !== undefined) done(error, undefined);
      else
        answerWith(done, () =>
          valuesOfRow(row, context.wall(), visibleFlushMark(context, rowKey, row, policy)),
        );
    };
    const copy = this.#copyOf(key, rowKey, policy);
    if (copy === undefined) this.read(key, options, false, onRow, true);
    else {
      context.counters.reads++;
      if (options.isUntouched !== true) this.#touch(rowKey, copy);
      onRow(undefined, copy ?? undefined);
    }
  }

  /** See `HotCopies.find`. */
  #copyOf(key: ByteString, rowKey: RowKey, policy: Policy): Row | null | undefined {
    if (policy.r > 1 || this.#context.plans.of(rowKeySlot(rowKey)).selfIsReplica) return undefined;
    return this.#admission.refusal(key, false) === undefined ? this.copies.find(key, policy) : undefined;
  }

  /** Returns a callback that answers with the raw or the visible row. */
  #onRow(rowKey: RowKey, policy: Policy, raw: boolean, isAccess: boolean, done: ReadDone): ReadDone {
    return (error, row) => {
      if (isAccess) this.#touch(rowKey, row);
      if (error !== undefined) done(error, undefined);
      else answerWith(done, () => this.#replyOf(rowKey, policy, raw, row));
    };
  }

  #touch(rowKey: RowKey, row: Row | null | undefined): void {
    if (row !== undefined && row !== null && !isTombstone(row)) this.#context.accesses.touch(rowKey);
  }

  #replyOf(rowKey: RowKey, policy: Policy, raw: boolean, row: Row | undefined): Row | CodedError | undefined {
    if (!raw) return visibleRow(this.#context, rowKey, row, policy);
    // The forwarding node may not know of the flush.
    return row && withoutFlushed(rowKey, row, visibleFlushMark(this.#context, rowKey, row, policy));
  }

  /** Starts a quorum read, or joins an equivalent one from this iteration. */
  #readByQuorum(rowKey: RowKey, plan: Plan, policy: Policy, deadline: number, onRow: ReadDone): void {
    const context = this.#context;
    if (context.links.framesSent !== this.#framesSent) this.stopSharing();
    const joined = this.#shared.get(rowKey);
    const near = joined !== undefined && Math.abs(joined.deadline - deadline) <= sharedDeadlineMs;
    if (near && !joined.isFinished && joined.policy === policy) {
      context.counters.readsShared++;
      joined.join(onRow);
      return;
    }
    const read = new QuorumRead(context, { rowKey, plan, policy, deadline }, onRow);
    read.start();
    this.#shared.set(rowKey, read);
    if (read.localRowBytes > LARGE_BYTES && !read.isFinished) this.#large.recordLargeRow();
  }

  /** See `NodeApi.readNow`. */
  readNow(
    key: ByteString,
    options: RequestOptions,
    isBrief: boolean,
    mayBlock: boolean,
  ): Row | null | undefined {
    const policy = this.#policies.of(key, options.policy);
    if ((policy.r > 1 && this.#context.n > 1) || this.#admission.refusal(key, false) !== undefined)
      return undefined;
    if (this.#needsLog(key, policy, options)) return undefined;
    if ((!mayBlock && this.#wouldBlock(key)) || this.#queuedBytesOf(key) !== undefined) return undefined;
    const rowKey = makeRowKey(key);
    const plan = this.#context.plans.of(rowKeySlot(rowKey));
    const row =
      plan.selfIsReplica && !isHomeElsewhere(this.#context, key, policy)
        ? this.#tryReadLocal(rowKey, plan, policy, false, isBrief)
        : this.#tryReadCopy(key, policy);
    if (row !== undefined) this.#context.counters.reads++;
    if (options.isUntouched !== true) this.#touch(rowKey, row);
    return row;
  }

  /** Like `#tryReadLocal`, at a node that is not a replica. */
  #tryReadCopy(key: ByteString, policy: Policy): Row | null | undefined {
    const row = this.copies.find(key, policy);
    if (row === undefined || row === null) return row;
    if (isSiblingsRow(row)) return undefined;
    return isRowLive(row, rowExpireAt(row) === 0 ? 0 : this.#context.wall()) ? row : null;
  }

  /**
   * Fast path for when the local replica is a quorum by itself. Returns the live row, null if there is none,
   * or undefined if the path does not apply.
   * @param raw also return a tombstone or an expired row
   */
  #tryReadLocal(
    rowKey: RowKey,
    plan: Plan,
    policy: Policy,
    raw: boolean,
    isBrief = false,
  ): Row | null | undefined {
    const context = this.#context;
    const { length } = plan.replicas;
    if (!plan.selfIsReplica || (policy.r > 1 && length > 1)) return undefined;
    if (
      hasStrictQuorumOverlap(policy, Math.min(length, context.n)) ||
      context.replica.hasUnpersistedChange(rowKey)
    )
      return undefined;
    const { readiness } = context;
    if (!readiness.mayServeRead(rowKeySlot(rowKey), false)) return undefined;
    let row: Row | undefined;
    try {
      row = context.replica.peek(rowKey, isBrief);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return undefined;
    }
    if (row !== undefined && isSiblingsRow(row)) return undefined;
    if (row === undefined || (!raw && isTombstone(row))) return null;
    // Read the clock only if the row can expire.
    if (!raw && rowExpireAt(row) !== 0 && !isRowLive(row, context.wall())) return null;
    if (row.length > LARGE_BYTES) this.#large.recordLargeRow();
    return row;
  }

  /** Runs an admitted read without a leader. */
  route(key: ByteString, policy: Policy, deadline: number, options: ReadOptions, done: ReadDone): void {
    // A forwarded read waits for the budget of its coordinator, whose own reads may wait for this node's.
    options.releaseBudget?.();
    const context = this.#context;
    const rowKey = rowKeyOf(key);
    const request: Routable = {
      route: 'read',
      key,
      policy,
      deadline,
      isReadOnly: true,
      writeBody: (writer) => writeReadCall(writer, options.isSmallOnly === true),
      runHere: (until, _, onDone) =>
        this.#readByQuorum(rowKey, context.plans.of(rowKeySlot(rowKey)), policy, until, (error, row) =>
          onDone(error, null, undefined, row),
        ),
    };
    new RoutedRequest(context, request, (error, _reply, _progress, row) => done(error, row)).start();
  }
}

/** Answers with the result of `decode`, or with its error, since a row from a peer may be malformed. */
function answerWith<T>(
  done: (error: CodedError | undefined, answer: T | undefined) => void,
  decode: () => T | CodedError | undefined,
): void {
  let answer: T | CodedError | undefined;
  try {
    answer = decode();
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    answer = error;
  }
  if (answer instanceof CodedError) done(answer, undefined);
  else done(undefined, answer);
}
