/**
 * Blind single-key writes without a leader. The client's node timestamps them if W is a majority, and otherwise a replica
 * does.
 */

import { BYTES_EMPTY, type ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { CausalContext } from '../../causality/version-set.ts';
import { hasStrictQuorumOverlap, isSiblingsPolicy, type Policy } from '../../policy/policy.ts';
import type { Plan } from '../../quorum/plan.ts';
import { type RowKey, rowKeySlot } from '../../rows/key.ts';
import { encodeRowTransient, KIND_TOMBSTONE, ROW_HEADER_BYTES, type RowBody } from '../../rows/row.ts';
import type { RequestOptions, WriteDone, WriteProgress } from '../api/api.ts';
import { nextTimestamp } from '../cluster/identity/timestamps.ts';
import { ERROR_BYPASSES_FEED } from '../cluster/policies/feed-setting.ts';
import { plansFor } from '../cluster/sites/site-choice.ts';
import { isSoleMember } from '../cluster/topology/sole-member.ts';
import { writeWriteCall } from '../execution/remote/call-codec.ts';
import type { LeaderlessLane } from './dependencies.ts';
import { notAReplica } from './forwarding/forwarded-options.ts';
import { type Routable, RoutedRequest } from './forwarding/routed-request.ts';
import { coordinatorOf, NONE_TRIED } from './forwarding/routing.ts';
import { QuorumWrite } from './quorum/quorum-write.ts';

/** The progress of a write to a sole replica. */
const storedHere: WriteProgress = { acknowledgements: 1, settled: true };

export class LeaderlessWrites {
  readonly #lane: LeaderlessLane;

  constructor(lane: LeaderlessLane) {
    this.#lane = lane;
  }

  /** Runs a write that another node has forwarded to this one. */
  coordinate(write: Write, done: WriteDone): void {
    if (this.#lane.plans.of(rowKeySlot(write.rowKey)).selfIsTarget) this.#writeQuorum(write, done);
    else done(notAReplica('fail'), undefined);
  }

  /** Returns the error for a write that exceeds the size limit. */
  #capacityError(rowKey: RowKey, body: RowBody, plan: Plan): CodedError | undefined {
    const { capacity, replica } = this.#lane.node;
    if (!capacity.isLimited || body.kind === KIND_TOMBSTONE) return undefined;
    const bytes = replica.size.bytesOf(rowKey, ROW_HEADER_BYTES + body.value.length);
    // The row that it replaces is looked up only if that matters.
    const isTight = capacity.fullPeers.size > 0 || capacity.fullReason(bytes) !== undefined;
    return capacity.admit(plan, isTight ? bytes - replica.size.liveBytesOf(rowKey) : bytes);
  }

  /**
   * Fast path: stores the row synchronously if this node is its only replica and nothing must be read first.
   */
  tryWriteLocal(rowKey: RowKey, body: RowBody, plan: Plan, policy: Policy): WriteProgress | undefined {
    const lane = this.#lane;
    if (plan.targets.length > 1 || !plan.selfIsReplica || lane.scope === 'site') return undefined;
    if (isSiblingsPolicy(policy)) return undefined;
    if (hasStrictQuorumOverlap(policy, lane.n) && !isSoleMember(lane)) return undefined;
    const { replica } = lane.node;
    // Eviction runs between iterations of the event loop. An embedding caller that writes in a synchronous loop would keep it
    // from running, so the write takes the asynchronous path while eviction is overdue.
    if (!replica.merger.mayPut(rowKey) || lane.node.capacity.isEvictionOverdue) return undefined;
    try {
      const row = encodeRowTransient(rowKey, body, nextTimestamp(lane.node));
      return replica.merger.put(rowKey, row) ? storedHere : undefined;
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return undefined;
    }
  }

  /** Runs an admitted write of a client of this node. */
  route(write: Write, options: RequestOptions, done: WriteDone): void {
    const lane = this.#lane;
    const { key, rowKey, body, policy, deadline, seen } = write;
    if (lane.node.policies.isInFeed(key)) {
      done(ERROR_BYPASSES_FEED, undefined);
      return;
    }
    const isElsewhere = plansFor(lane, key, 'write', policy) !== lane.plans;
    const route =
      isElsewhere || seen !== undefined || policy.w === 1 || 2 * policy.w <= lane.node.replicaCount
        ? 'write'
        : 'timestamped-write';
    // Fast path: a quorum write here is never retried elsewhere.
    if (
      !isElsewhere &&
      seen === undefined &&
      coordinatorOf(lane, rowKeySlot(rowKey), route, policy, NONE_TRIED) === lane.node.self
    ) {
      this.#writeQuorum(write, done);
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
        this.#writeQuorum(write, (error, progress) => onDone(error, null, progress)),
    };
    new RoutedRequest(lane, request, (error, _, progress) => done(error, progress)).start();
  }

  #writeQuorum({ rowKey, body, policy, deadline, seen }: Write, done: WriteDone): void {
    const lane = this.#lane;
    const slot = rowKeySlot(rowKey);
    const plan = lane.plans.of(slot);
    // A sibling is built on the local row, so a replica that may have lost data must not coordinate the
    // write.
    if (seen !== undefined && plan.selfIsReplica && !lane.node.readiness.mayServeRead(slot, false)) {
      done(notReadyError(), undefined);
      return;
    }
    const refusal = this.#capacityError(rowKey, body, plan);
    if (refusal !== undefined) {
      done(refusal, undefined);
      return;
    }
    lane.node.accesses.written(rowKey);
    const progress = this.tryWriteLocal(rowKey, body, plan, policy);
    if (progress !== undefined) done(undefined, progress);
    else new QuorumWrite(lane, { rowKey, content: body, plan, policy, deadline, seen }, done).start(false);
  }
}

export interface Write {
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
