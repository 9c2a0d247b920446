/**
 * Blind single-key writes. A replica coordinates them itself; other nodes forward them. Writes of
 * linearizable keys go to the slot's leader.
 */

import type { ByteString } from '../../base/bytes.ts';
import { BYTES_EMPTY } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { CausalContext } from '../../causality/version-set.ts';
import type { Plan } from '../../coordinator/plan.ts';
import type { Policy } from '../../coordinator/policy.ts';
import { hasStrictQuorumOverlap } from '../../coordinator/policy.ts';
import type { RowKey } from '../../rows/key.ts';
import { rowKeyOf, rowKeySlot } from '../../rows/key.ts';
import type { RowBody } from '../../rows/row.ts';
import { encodeRowTransient } from '../../rows/row.ts';
import { FORWARD_WRITE } from '../../wire/messages.ts';
import type { RequestOptions, UpdateDone, WriteDone, WriteProgress } from '../api/api.ts';
import { LARGE_BYTES } from '../api/large-values.ts';
import type { SlotConsensus } from '../consensus/slot-consensus.ts';
import type { NodeContext } from '../shared/context.ts';
import type { RequestDependencies } from './admission.ts';
import { type Admission, notAReplica } from './admission.ts';
import type { TransactionView } from './batches/transaction-view.ts';
import type { UpdateBatches } from './batches/update-batches.ts';
import { writeWriteCall } from './forward-codec.ts';
import { type ForwardDone, ForwardedRequest, withRedirect } from './forwarded-request.ts';
import type { LargeRequests } from './large-requests.ts';
import type { Policies } from './policies.ts';
import { nextTimestamp, QuorumWrite } from './quorum/quorum-write.ts';
import { pairError } from './size-limit.ts';
import { isSiblingsPolicy, withDefaultExpiry } from './visible-value.ts';

/** The progress of a write to a sole replica. */
const storedHere: WriteProgress = { acknowledgements: 1, settled: true };

export class Writes {
  readonly #context: NodeContext;
  readonly #policies: Policies;
  readonly #admission: Admission;
  readonly #batches: UpdateBatches;
  readonly #consensus: SlotConsensus;
  readonly #large: LargeRequests;

  constructor({ context, policies, admission, batches, consensus, large }: RequestDependencies) {
    this.#context = context;
    this.#policies = policies;
    this.#admission = admission;
    this.#batches = batches;
    this.#consensus = consensus;
    this.#large = large;
  }

  /** See `NodeApi.writeNow`. */
  writeNow(key: ByteString, given: RowBody, options: RequestOptions): WriteProgress | undefined {
    const context = this.#context;
    if (context.n > 1 || options.context !== undefined || this.#large.holdsWriteOf(key)) return undefined;
    if (this.#admission.refusal(key, true) !== undefined) return undefined;
    if (pairError(key, given, context.limits.pairBytesMax) !== undefined) return undefined;
    const rowKey = rowKeyOf(key);
    const policy = this.#policies.of(key, options.policy);
    const body = policy.ttlMs === undefined ? given : withDefaultExpiry(given, policy, context.wall());
    const progress = this.#tryWriteLocal(rowKey, body, context.plans.of(rowKeySlot(rowKey)), policy);
    if (progress !== undefined) context.counters.writes++;
    return progress;
  }

  /**
   * Fast path: stores the row synchronously if this node is its only replica and nothing must be read first.
   */
  #tryWriteLocal(rowKey: RowKey, body: RowBody, plan: Plan, policy: Policy): WriteProgress | undefined {
    const context = this.#context;
    if (plan.targets.length > 1 || !plan.selfIsReplica) return undefined;
    if (isSiblingsPolicy(policy) || hasStrictQuorumOverlap(policy, context.n)) return undefined;
    const { replica } = context;
    if (!replica.mayPut(rowKey)) return undefined;
    try {
      const row = encodeRowTransient(rowKey, body, nextTimestamp(context, 'rejects writes', 'written'));
      return replica.put(rowKey, row) ? storedHere : undefined;
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return undefined;
    }
  }

  write(key: ByteString, body: RowBody, options: RequestOptions, forwarded: boolean, done: WriteDone): void {
    const bytes = body.value.length;
    const tooLarge = pairError(key, body, this.#context.limits.pairBytesMax);
    if (tooLarge !== undefined) done(this.#admission.refusal(key, true) ?? tooLarge, undefined);
    // A forwarded write has waited at its sender. Waiting again could make two nodes wait for each other.
    else if (forwarded || (bytes <= LARGE_BYTES && !this.#large.holdsWriteOf(key))) {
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
    options: RequestOptions,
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
    const plan = context.plans.of(rowKeySlot(rowKey));
    const policy = this.#admission.policyOf(key, options, forwarded);
    const body = policy.ttlMs === undefined ? given : withDefaultExpiry(given, policy, context.wall());
    const deadline = this.#admission.deadline(options, body.value.length);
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
    if (this.#consensus.usesConsensus(policy, rowKeySlot(rowKey))) {
      this.#writeAtLeader({ key, rowKey, body, policy, deadline, forwarded, done });
      return;
    }
    const isFallbackOnly =
      plan.remotesLive.length === 0 && this.#admission.canCoordinateAsFallback(plan, policy, policy.w);
    // A sibling is built on the local row, so a replica that may have lost data must not coordinate the
    // write.
    const isReady = seen === undefined || context.readiness.mayServeRead(rowKeySlot(rowKey), false);
    const isOther = plan.selfIsTarget && !plan.selfIsReplica;
    const mayCoordinate = plan.selfIsReplica ? isReady : forwarded ? isOther : isFallbackOnly;
    const progress = mayCoordinate ? this.#tryWriteLocal(rowKey, body, plan, policy) : undefined;
    if (progress !== undefined) {
      done(undefined, progress);
    } else if (mayCoordinate) {
      new QuorumWrite(context, { rowKey, body, plan, policy, deadline, seen }, done).start(false);
    } else if (forwarded) {
      done(plan.selfIsReplica ? notReadyError() : notAReplica('fail'), undefined);
    } else {
      const request = {
        kind: FORWARD_WRITE,
        key,
        policy,
        targets: plan.remotesLive,
        idempotent: false,
        body: (writer: Parameters<typeof writeWriteCall>[0]) =>
          writeWriteCall(writer, body, options.context ?? BYTES_EMPTY),
      };
      new ForwardedRequest(context, request, deadline, (error, _row, _reply, progress) => {
        const now = this.#admission.fallbackPlanAfter(error, rowKeySlot(rowKey), policy, policy.w);
        if (now === undefined) done(error, progress);
        else new QuorumWrite(context, { rowKey, body, plan: now, policy, deadline, seen }, done).start(false);
      }).start();
    }
  }

  /**
   * Routes a linearizable write to the slot's leader, where it joins the next batch (step 1 of the write path
   * in docs/internals/consensus.md).
   */
  #writeAtLeader({ key, rowKey, body, policy, deadline, forwarded, done }: LeaderWrite): void {
    const context = this.#context;
    const slot = rowKeySlot(rowKey);
    const plan = context.plans.of(slot);
    const request = {
      kind: FORWARD_WRITE,
      key,
      policy,
      idempotent: false,
      body: (writer: Parameters<typeof writeWriteCall>[0]) => writeWriteCall(writer, body, BYTES_EMPTY),
    };
    const answer: ForwardDone = (error, _row, _reply, progress) => done(error, progress);
    if (plan.primary === context.self || (forwarded && plan.selfIsTarget)) {
      const run = (view: TransactionView): null => {
        view.put(key, body, true);
        return null;
      };
      const respond = withRedirect(context, request, deadline, answer);
      const written: UpdateDone = (error, reply, progress) => respond(error, undefined, reply, progress);
      const transaction = {
        keys: [key],
        run,
        policyOf: () => policy,
        deadline,
        done: written,
        isBlind: true,
      };
      this.#batches.enqueue(slot, true, transaction);
    } else if (forwarded) done(notAReplica('fail'), undefined);
    else {
      const targets = plan.replicas.filter((id) => plan.remotesLive.includes(id));
      new ForwardedRequest(context, { ...request, targets }, deadline, answer).start();
    }
  }
}

interface LeaderWrite {
  readonly key: ByteString;
  readonly rowKey: RowKey;
  readonly body: RowBody;
  readonly policy: Policy;
  readonly deadline: number;
  readonly forwarded: boolean;
  readonly done: WriteDone;
}

/** Returns the error for a write under `siblings` at a replica that is not ready. Another replica may be. */
function notReadyError(): CodedError {
  const message = 'this replica is starting or rebuilding; nothing was written; use another node';
  return new CodedError('unavailable', 'fail', message);
}
