/**
 * Blind single-key writes. They take the log of their group, unless their policy is leaderless. The client's node then
 * timestamps them if W is a majority, and otherwise a replica does.
 */

import type { ByteString } from '../../base/bytes.ts';
import { BYTES_EMPTY } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { CausalContext } from '../../causality/version-set.ts';
import type { Policy } from '../../policy/policy.ts';
import { hasStrictQuorumOverlap, isLoggedPolicy } from '../../policy/policy.ts';
import type { Plan } from '../../quorum/plan.ts';
import type { RowKey } from '../../rows/key.ts';
import { rowKeyOf, rowKeySlot } from '../../rows/key.ts';
import type { RowBody } from '../../rows/row.ts';
import { encodeRowTransient, KIND_TOMBSTONE, ROW_HEADER_BYTES } from '../../rows/row.ts';
import type { RequestOptions, WriteDone, WriteProgress } from '../api/api.ts';
import { LARGE_BYTES } from '../api/large-values.ts';
import type { Policies } from '../cluster/policies/policy-table.ts';
import type { RequestDependencies } from '../execution/admission/admission.ts';
import { type Admission, type ForwardedOptions, notAReplica } from '../execution/admission/admission.ts';
import type { LargeRequests } from '../execution/admission/large-requests.ts';
import { pairError } from '../execution/admission/size-limit.ts';
import { writeOperation } from '../execution/operation.ts';
import { writeWriteCall } from '../execution/remote/call-codec.ts';
import { isSiblingsPolicy, withDefaultExpiry } from '../execution/transactions/visible-value.ts';
import { type Routable, RoutedRequest } from './forwarding/routed-request.ts';
import { coordinatorOf, NONE_TRIED, plansFor } from './forwarding/routing.ts';
import { QuorumWrite } from './quorum/quorum-write.ts';
import { type NodeContext, nextTimestamp } from '../runtime/context.ts';

/** The progress of a write to a sole replica. */
const storedHere: WriteProgress = { acknowledgements: 1, settled: true };

export class Writes {
  readonly #context: NodeContext;
  readonly #policies: Policies;
  readonly #admission: Admission;
  readonly #large: LargeRequests;

  constructor(dependencies: RequestDependencies) {
    const { context, policies, admission, large } = dependencies;
    this.#context = context;
    this.#policies = policies;
    this.#admission = admission;
    this.#large = large;
  }

  /** See `NodeApi.writeNow`. */
  writeNow(key: ByteString, given: RowBody, options: RequestOptions): WriteProgress | undefined {
    const context = this.#context;
    if (!context.groups.mayWriteLocally || options.context !== undefined || this.#large.holdsWriteOf(key))
      return undefined;
    if (this.#admission.refusal(key, true) !== undefined) return undefined;
    if (pairError(key, given, context.limits.pairBytesMax) !== undefined) return undefined;
    const rowKey = rowKeyOf(key);
    const policy = this.#policies.of(key, options.policy);
    const body = policy.ttlMs === undefined ? given : withDefaultExpiry(given, policy, context.wall());
    const { capacity, replica } = context;
    const bytes = replica.size.bytesOf(rowKey, ROW_HEADER_BYTES + body.value.length);
    if (capacity.fullReason(bytes) !== undefined) return undefined;
    const progress = this.#tryWriteLocal(rowKey, body, context.plans.of(rowKeySlot(rowKey)), policy);
    if (progress === undefined) return undefined;
    context.counters.writes++;
    context.accesses.written(rowKey);
    return progress;
  }

  /** Returns the error for a write that exceeds the size limit. */
  #capacityError(rowKey: RowKey, body: RowBody, plan: Plan): CodedError | undefined {
    const { capacity, replica } = this.#context;
    if (!capacity.isLimited || body.kind === KIND_TOMBSTONE) return undefined;
    const bytes = replica.size.bytesOf(rowKey, ROW_HEADER_BYTES + body.value.length);
    // The row that it replaces is looked up only if that matters.
    const isTight = capacity.fullPeers.size > 0 || capacity.fullReason(bytes) !== undefined;
    return capacity.admit(plan, isTight ? bytes - replica.size.liveBytesOf(rowKey) : bytes);
  }

  /**
   * Fast path: stores the row synchronously if this node is its only replica and nothing must be read first.
   */
  #tryWriteLocal(rowKey: RowKey, body: RowBody, plan: Plan, policy: Policy): WriteProgress | undefined {
    const context = this.#context;
    if (plan.targets.length > 1 || !plan.selfIsReplica || context.isSiteLane) return undefined;
    if (isSiblingsPolicy(policy) || hasStrictQuorumOverlap(policy, context.n)) return undefined;
    const { replica } = context;
    // A caller that never yields to the event loop would keep eviction from running.
    if (!replica.mayPut(rowKey) || context.capacity.isEvictionOverdue) return undefined;
    try {
      const row = encodeRowTransient(rowKey, body, nextTimestamp(context));
      return replica.put(rowKey, row) ? storedHere : undefined;
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return undefined;
    }
  }

  write(
    key: ByteString,
    body: RowBody,
    options: ForwardedOptions,
    forwarded: boolean,
    done: WriteDone,
  ): void {
    const bytes = body.value.length;
    const tooLarge = pairError(key, body, this.#context.limits.pairBytesMax);
    if (tooLarge !== undefined) done(this.#admission.refusal(key, true) ?? tooLarge, undefined);
    // A forwarded write has waited at its sender. Waiting again could make two nodes wait for each other.
    // The log has its own place for flow control, which keeps the order of a connection.
    else if (
      forwarded ||
      (bytes <= LARGE_BYTES && !this.#large.holdsWriteOf(key)) ||
      isLoggedPolicy(this.#policies.of(key, options.policy), this.#context.n)
    ) {
      this.#write(key, body, options, forwarded, done);
    } else this.#submitLarge(key, body, options, done);
  }

  #submitLarge(key: ByteString, body: RowBody, options: RequestOptions, done: WriteDone): void {
    this.#large.submit({
      key,
      bytes: body.value.length,
      isWrite: true,
      options,
      start: (left, release) =>
        this.#write(key, body, left, false, (error, progress) => {
          release();
          done(error, progress);
        }),
      fail: (error) => done(error, undefined),
    });
  }

  #write(
    key: ByteString,
    given: RowBody,
    options: ForwardedOptions,
    forwarded: boolean,
    done: WriteDone,
  ): void {
    const context = this.#context;
    const refusal = this.#admission.refusal(key, true);
    if (refusal !== undefined) {
      done(refusal, undefined);
      return;
    }
    context.counters.writes++;
    const rowKey = rowKeyOf(key);
    const policy = this.#admission.policyOf(key, options, forwarded);
    const body = policy.ttlMs === undefined ? given : withDefaultExpiry(given, policy, context.wall());
    let seen: CausalContext | undefined;
    if (options.context !== undefined || isSiblingsPolicy(policy)) {
      try {
        seen = context.siblings.seen(context, rowKey, options.context);
      } catch (error) {
        if (!(error instanceof CodedError)) throw error;
        done(error, undefined);
        return;
      }
      if (!isSiblingsPolicy(policy)) seen = undefined;
    }
    if (!forwarded && isLoggedPolicy(policy, context.n)) {
      context.groups.submit(
        context.isSiteLane,
        writeOperation(key, policy, body),
        options,
        (error, _, progress) => done(error, progress),
      );
      return;
    }
    const write = {
      key,
      rowKey,
      body,
      policy,
      deadline: this.#admission.deadline(options, body.value.length),
      seen,
    };
    if (!forwarded) this.route(write, options, done);
    else if (context.plans.of(rowKeySlot(rowKey)).selfIsTarget) this.#coordinate(write, done);
    else done(notAReplica('fail'), undefined);
  }

  /** Runs an admitted write without a leader. */
  route(write: Write, options: RequestOptions, done: WriteDone): void {
    const context = this.#context;
    const { key, rowKey, body, policy, deadline, seen } = write;
    const isElsewhere = plansFor(context, key, 'write', policy) !== context.plans;
    const route =
      isElsewhere || seen !== undefined || policy.w === 1 || 2 * policy.w <= context.replicaCount
        ? 'write'
        : 'timestamped-write';
    // Fast path: a quorum write here is never retried elsewhere.
    if (
      !isElsewhere &&
      seen === undefined &&
      coordinatorOf(context, rowKeySlot(rowKey), route, policy, NONE_TRIED) === context.self
    ) {
      this.#coordinate(write, done);
      return;
    }
    const request: Routable = {
      route,
      key,
      policy,
      deadline,
      isReadOnly: false,
      writeBody: (writer) => writeWriteCall(writer, body, options.context ?? BYTES_EMPTY),
      runHere: (_until, _requester, onDone) =>
        this.#coordinate(write, (error, progress) => onDone(error, null, progress)),
    };
    new RoutedRequest(context, request, (error, _, progress) => done(error, progress)).start();
  }

  #coordinate({ rowKey, body, policy, deadline, seen }: Write, done: WriteDone): void {
    const context = this.#context;
    const slot = rowKeySlot(rowKey);
    const plan = context.plans.of(slot);
    // A sibling is built on the local row, so a replica that may have lost data must not coordinate the
    // write.
    if (seen !== undefined && plan.selfIsReplica && !context.readiness.mayServeRead(slot, false)) {
      done(notReadyError(), undefined);
      return;
    }
    const refusal = this.#capacityError(rowKey, body, plan);
    if (refusal !== undefined) {
      done(refusal, undefined);
      return;
    }
    context.accesses.written(rowKey);
    const progress = this.#tryWriteLocal(rowKey, body, plan, policy);
    if (progress !== undefined) done(undefined, progress);
    else new QuorumWrite(context, { rowKey, content: body, plan, policy, deadline, seen }, done).start(false);
  }
}

interface Write {
  readonly key: ByteString;
  readonly rowKey: RowKey;
  readonly body: RowBody;
  readonly policy: Policy;
  readonly deadline: number;
  /** See `WriteRequest.seen`. */
  readonly seen: CausalContext | undefined;
}

/** Returns the error for a write under `siblings` at a replica that is not ready. Another replica may be. */
function notReadyError(): CodedError {
  const message = 'this replica is starting or rebuilding; nothing was written; use another node';
  return new CodedError('unavailable', 'fail', message);
}
