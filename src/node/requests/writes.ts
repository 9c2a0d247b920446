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
import { isLinearizable } from '../../coordinator/policy.ts';
import type { RowKey } from '../../rows/key.ts';
import { rowKeyOf, rowKeySlot } from '../../rows/key.ts';
import type { RowBody } from '../../rows/row.ts';
import { encodeRowPassing } from '../../rows/row.ts';
import { FORWARD_WRITE } from '../../wire/messages.ts';
import type { RequestOptions, UpdateDone, WriteDone, WriteProgress } from '../api/api.ts';
import type { StrictSlots } from '../consensus/slot-consensus.ts';
import type { NodeContext } from '../shared/context.ts';
import type { RequestParts } from './admission.ts';
import { type Admission, notAReplica } from './admission.ts';
import type { ProgramView } from './batches/transaction-view.ts';
import type { Rounds } from './batches/update-batches.ts';
import { writeWriteCall } from './forward-codec.ts';
import { type ForwardDone, ForwardFlight, orByOther } from './forwarded-request.ts';
import type { Policies } from './policies.ts';
import { nextStamp, WriteFlight } from './quorum/quorum-write.ts';
import { pairError } from './size-limit.ts';
import { isSiblingsPolicy, withDefaultExpiry } from './visible-value.ts';

/** The progress of a write to a sole replica. */
const storedHere: WriteProgress = { acknowledgements: 1, settled: true };

export class Writes {
  readonly #context: NodeContext;
  readonly #policies: Policies;
  readonly #admission: Admission;
  readonly #rounds: Rounds;
  readonly #strict: StrictSlots;

  constructor({ context, policies, admission, rounds, strict }: RequestParts) {
    this.#context = context;
    this.#policies = policies;
    this.#admission = admission;
    this.#rounds = rounds;
    this.#strict = strict;
  }

  /** See `NodeApi.writeNow`. */
  writeNow(key: ByteString, given: RowBody, options: RequestOptions): WriteProgress | undefined {
    const context = this.#context;
    if (context.n > 1 || options.context !== undefined) return undefined;
    if (this.#admission.refusal(key, true) !== undefined) return undefined;
    if (pairError(key, given, context.limits.pairBytesMax) !== undefined) return undefined;
    const rowKey = rowKeyOf(key);
    const policy = this.#policies.of(key, options.policy);
    const body = policy.ttlMs === undefined ? given : withDefaultExpiry(given, policy, context.wall());
    const progress = this.#writeHere(rowKey, body, context.plans.of(rowKeySlot(rowKey)), policy);
    if (progress !== undefined) context.tally.writes++;
    return progress;
  }

  /**
   * Fast path: stores the row synchronously if this node is its only replica and nothing must be read first.
   */
  #writeHere(rowKey: RowKey, body: RowBody, plan: Plan, policy: Policy): WriteProgress | undefined {
    const context = this.#context;
    if (plan.targets.length > 1 || !plan.selfIsReplica) return undefined;
    if (isSiblingsPolicy(policy) || isLinearizable(policy, context.n)) return undefined;
    const { replica } = context;
    if (!replica.mayPut(rowKey)) return undefined;
    try {
      const row = encodeRowPassing(rowKey, body, nextStamp(context, 'takes no writes', 'written'));
      return replica.put(rowKey, row) ? storedHere : undefined;
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return undefined;
    }
  }

  write(key: ByteString, given: RowBody, options: RequestOptions, forwarded: boolean, done: WriteDone): void {
    const context = this.#context;
    const refusal = this.#admission.refusal(key, true) ?? pairError(key, given, context.limits.pairBytesMax);
    if (refusal !== undefined) {
      done(refusal, undefined);
      return;
    }
    context.tally.writes++;
    const rowKey = rowKeyOf(key);
    const plan = context.plans.of(rowKeySlot(rowKey));
    const policy = this.#admission.policyOf(key, options, forwarded);
    const body = policy.ttlMs === undefined ? given : withDefaultExpiry(given, policy, context.wall());
    const deadline = this.#admission.deadline(options);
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
    if (this.#strict.isLed(policy, rowKeySlot(rowKey))) {
      this.#writeLed({ key, rowKey, body, policy, deadline, forwarded, done });
      return;
    }
    const alone = plan.remotesLive.length === 0 && this.#admission.canStandIn(plan, policy, policy.w);
    // A sibling is built on the local row, so a replica that may have lost data must not coordinate the
    // write.
    const grounded = seen === undefined || context.readiness.mayAnswer(rowKeySlot(rowKey), false);
    const isOther = plan.selfIsTarget && !plan.selfIsReplica;
    const may = plan.selfIsReplica ? grounded : forwarded ? isOther : alone;
    const progress = may ? this.#writeHere(rowKey, body, plan, policy) : undefined;
    if (progress !== undefined) {
      done(undefined, progress);
    } else if (may) {
      new WriteFlight(context, { rowKey, body, plan, policy, deadline, seen }, done).start(false);
    } else if (forwarded) {
      done(plan.selfIsReplica ? notGrounded() : notAReplica('fail'), undefined);
    } else {
      const request = {
        kind: FORWARD_WRITE,
        key,
        policy,
        targets: plan.remotesLive,
        repeatable: false,
        body: (writer: Parameters<typeof writeWriteCall>[0]) =>
          writeWriteCall(writer, body, options.context ?? BYTES_EMPTY),
      };
      new ForwardFlight(context, request, deadline, (error, _row, _reply, progress) => {
        const now = this.#admission.standInAfter(error, rowKeySlot(rowKey), policy, policy.w);
        if (now === undefined) done(error, progress);
        else new WriteFlight(context, { rowKey, body, plan: now, policy, deadline, seen }, done).start(false);
      }).start();
    }
  }

  /**
   * Routes a linearizable write to the slot's leader, where it joins the next batch (step 1 of the write path
   * in docs/internals/consensus.md).
   */
  #writeLed({ key, rowKey, body, policy, deadline, forwarded, done }: LedWrite): void {
    const context = this.#context;
    const slot = rowKeySlot(rowKey);
    const plan = context.plans.of(slot);
    const request = {
      kind: FORWARD_WRITE,
      key,
      policy,
      repeatable: false,
      body: (writer: Parameters<typeof writeWriteCall>[0]) => writeWriteCall(writer, body, BYTES_EMPTY),
    };
    const answer: ForwardDone = (error, _row, _reply, progress) => done(error, progress);
    if (plan.primary === context.self || (forwarded && plan.selfIsTarget)) {
      const run = (view: ProgramView): null => {
        view.put(key, body, true);
        return null;
      };
      const heard = orByOther(context, request, deadline, answer);
      const written: UpdateDone = (error, reply, progress) => heard(error, undefined, reply, progress);
      const program = { keys: [key], run, policyOf: () => policy, deadline, done: written, isBlind: true };
      this.#rounds.enqueue(slot, true, program);
    } else if (forwarded) done(notAReplica('fail'), undefined);
    else {
      const targets = plan.replicas.filter((id) => plan.remotesLive.includes(id));
      new ForwardFlight(context, { ...request, targets }, deadline, answer).start();
    }
  }
}

interface LedWrite {
  readonly key: ByteString;
  readonly rowKey: RowKey;
  readonly body: RowBody;
  readonly policy: Policy;
  readonly deadline: number;
  readonly forwarded: boolean;
  readonly done: WriteDone;
}

/** Returns the error for a write under `siblings` at a replica that is not ready. Another replica may be. */
function notGrounded(): CodedError {
  const message = 'this replica is starting or rebuilding; nothing was written; use another node';
  return new CodedError('unavailable', 'fail', message);
}
