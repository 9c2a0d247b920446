/**
 * Finds rows that a batch's read quorum may have missed. See "Deleting a key that the quorum does not hold"
 * in docs/internals/requests.md.
 *
 * A delete that finds no key writes nothing, so it is lost if the key is on a replica that was not read. That
 * can happen if R+W<=N, or if fallback nodes acknowledged the write. Writing a tombstone for every absent key would
 * fill storage and abort WATCH, so the batch reads all replicas instead. If some are silent, it defers the delete
 * (`deferred-deletes.ts`).
 */

import { isLinearizablePolicy, isSiblingsPolicy, quorumOf } from '../../../policy/policy.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { rowKeySlot } from '../../../rows/key.ts';
import { mergeRows } from '../../../rows/merge.ts';
import { isRowIntact, isRowLive, type Row, rowTimestamp, TIMESTAMP_NONE } from '../../../rows/row.ts';
import { markLane, writeRead } from '../../../wire/messages.ts';
import { observeTimestamp } from '../../cluster/identity/timestamps.ts';
import { hasWaitedForSlow } from '../../cluster/peers/slow-waits.ts';
import type { KeyState } from '../../execution/transactions/transaction-view.ts';
import { InFlightRequest } from '../../runtime/in-flight-requests.ts';
import type { LeaderlessLane } from '../dependencies.ts';

/** A slow replica may delay a batch by its remaining time divided by this. */
const waitDivisor = 10;

/** Returns true if an acknowledged write of the key may be stored only on nodes outside the read quorum. */
function mayBeUnseen(lane: LeaderlessLane, { policy }: KeyState): boolean {
  const { n, topology } = lane;
  const unasked = n - quorumOf(policy.r, n);
  if (!policy.strict && topology.members.length > n) return true;
  return unasked >= quorumOf(policy.w, n);
}

/**
 * Returns true if the batch must read the key from all replicas before it writes. Call this after its
 * transactions have run.
 */
export function needsAllReplicas(lane: LeaderlessLane, state: KeyState): boolean {
  if (state.silentReplicas !== undefined || !state.isDeletedUnseen) return false;
  if (state.isBlind || state.error !== undefined || isLinearizablePolicy(state.policy, lane.n)) return false;
  return !isRowLive(state.row, lane.node.wall()) && mayBeUnseen(lane, state);
}

/**
 * Returns true if deleting a key that no replica reported must be deferred, because the silent nodes could
 * form a write quorum.
 */
export function needsDeferral(lane: LeaderlessLane, state: KeyState): boolean {
  const { n, topology, plans } = lane;
  const { links, self } = lane.node;
  const { policy, silentReplicas } = state;
  if (silentReplicas === undefined || state.written !== undefined || isSiblingsPolicy(policy)) return false;
  const { replicas } = plans.of(rowKeySlot(state.rowKey));
  const mayHoldHint = (id: NodeId): boolean => id !== self && !replicas.includes(id) && !links.isLive(id);
  const fallbacks = policy.strict ? 0 : topology.members.filter(({ id }) => mayHoldHint(id)).length;
  return silentReplicas + fallbacks >= quorumOf(policy.w, n);
}

/**
 * Reads a row from all other live replicas. It never fails: a replica that is slow or refuses counts as
 * silent.
 */
export class AllReplicasRead extends InFlightRequest {
  readonly #lane: LeaderlessLane;
  readonly #state: KeyState;
  readonly #done: (row: Row | undefined, silent: number) => void;
  readonly #waiting: Set<NodeId> = new Set();
  #row: Row | undefined;
  #silent = 0;
  readonly #beganAt: number;

  /**
   * @param deadline the batch's deadline, in monotonic milliseconds
   * @param done receives the row of `state` merged with all replies, and the number of silent replicas
   */
  constructor(
    lane: LeaderlessLane,
    state: KeyState,
    deadline: number,
    done: (row: Row | undefined, silent: number) => void,
  ) {
    super(lane.node.now() + (deadline - lane.node.now()) / waitDivisor);
    this.#lane = lane;
    this.#state = state;
    this.#done = done;
    this.#row = state.row;
    this.#beganAt = lane.node.now();
  }

  start(): void {
    const { plans } = this.#lane;
    const { inFlight, links, readiness, now } = this.#lane.node;
    const { rowKey, timestamp = TIMESTAMP_NONE } = this.#state;
    const slot = rowKeySlot(rowKey);
    const plan = plans.of(slot);
    const wasReadLocally = plan.selfIsReplica && readiness.mayServeRead(slot, false);
    this.#silent = plan.replicas.length - (wasReadLocally ? 1 : 0);
    inFlight.add(this);
    for (const peer of plan.remotesLive) {
      const writer = links.writerTo(peer);
      if (writer === undefined) continue;
      this.#waiting.add(peer);
      writeRead(
        markLane(writer, this.#lane.scope),
        this.id,
        this.deadline - now(),
        false,
        rowKey,
        timestamp,
        false,
        true,
      );
    }
    if (this.#waiting.size === 0) this.expire();
  }

  #onReply(peer: NodeId, hasAnswered: boolean): void {
    if (!this.#waiting.delete(peer)) return;
    if (hasAnswered) this.#silent--;
    if (this.#waiting.size === 0) this.expire();
  }

  override readRow(peer: NodeId, row: Row): void {
    const { rowKey } = this.#state;
    const isIntact = isRowIntact(rowKey, row);
    if (isIntact && !this.#lane.node.replica.isFlushed(rowKey, row)) {
      observeTimestamp(this.#lane.node, rowTimestamp(row));
      this.#row = this.#row === undefined ? row : mergeRows(rowKey, this.#row, row);
    }
    this.#onReply(peer, isIntact);
  }

  override readEqual(peer: NodeId): void {
    this.#onReply(peer, true);
  }

  override readTimestamp(peer: NodeId): void {
    this.#onReply(peer, true);
  }

  override readFlushedUpTo(peer: NodeId): void {
    this.#onReply(peer, true);
  }

  override refusedBy(peer: NodeId): void {
    this.#onReply(peer, false);
  }

  override peerLost(peer: NodeId): void {
    this.#onReply(peer, false);
  }

  override tick(now: number): void {
    if (hasWaitedForSlow(this.#lane.node.links, this.#waiting, now - this.#beganAt, 'brief')) this.expire();
  }

  override expire(): void {
    this.#waiting.clear();
    this.#lane.node.inFlight.remove(this);
    this.#done(this.#row, this.#silent);
  }
}
