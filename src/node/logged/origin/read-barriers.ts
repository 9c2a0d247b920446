/**
 * Lets the reads of one event-loop iteration wait together for a group's commit index, and then read this node's rows (Raft's
 * ReadIndex). Such a read has no request object, deadline or place in a stream: only the barrier has, as a `SharedRequest`. If
 * the barrier fails, each read becomes an ordinary request. See "A read" in docs/internals/consensus.md.
 */

import { assert } from '../../../base/assert.ts';
import type { Policy } from '../../../policy/policy.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import type { Row } from '../../../rows/row.ts';
import type { RequestOptions } from '../../api/api.ts';
import type { BarrierWaiter, ReadBarrier } from '../../api/read-barrier.ts';
import {
  committedHeaderOf,
  committedRowOf,
  mayBeAheadOfLog,
  mayReadCommittedRow,
} from '../committed-rows.ts';
import type { LoggedLane } from '../dependencies.ts';
import type { Environment, Scheduled } from '../environment.ts';
import type { Group } from '../layout.ts';
import { type LoanKey, loanKeyOf } from '../loan-key.ts';
import type { GroupReplica } from '../replica/group-replica.ts';

/** The most rows that a barrier preloads. More would leave the processor's cache again before their reads run. */
const preloadedRowsMax = 512;

/** Asks a group's leader for its commit index. `SharedReadSender` implements it. */
export interface BarrierSender {
  /** @param done gets the commit index, or undefined if no leader has named it promptly */
  askPosition(group: Group, loanKeys: readonly LoanKey[], done: (index: number | undefined) => void): void;
}

export class GroupBarrier implements ReadBarrier {
  state: ReadBarrier['state'] = 'open';
  readonly openedAt: number;
  readonly replica: GroupReplica;
  /** `Replica.unloggedCount` when the barrier was opened; see `mayBeAheadOfLog`. */
  readonly unloggedCount: number;
  /** The loan key of each read, if the cluster has several groups; see `RequestMessage.readLoanKeys`. */
  readonly loanKeys: LoanKey[] = [];
  /** The keys of the barrier's first reads, whose rows are loaded together when it passes; see `Replica.preload`. */
  readonly rowKeys: RowKey[] = [];
  #index = 0;
  #waiters: BarrierWaiter[] = [];

  constructor(replica: GroupReplica, now: number, unloggedCount: number) {
    this.unloggedCount = unloggedCount;
    this.openedAt = now;
    this.replica = replica;
  }

  get group(): number {
    return this.replica.group.number;
  }

  addWaiter(waiter: BarrierWaiter): void {
    assert(this.state === 'open', 'a read joins a barrier only before its question is sent');
    this.#waiters.push(waiter);
  }

  /** @param index the leader's commit index, or undefined if the barrier has failed */
  end(index: number | undefined): void {
    assert(this.state === 'asked', 'a barrier ends once');
    const waiters = this.#waiters;
    this.#waiters = [];
    this.#index = index ?? 0;
    this.state = index === undefined ? 'failed' : 'passed';
    for (const waiter of waiters) waiter.barrierEnded();
  }

  /** Like `committedRowOf`. Also returns undefined if the replica lags, because the read could miss an acknowledged write. */
  rowOf(lane: LoggedLane, rowKey: RowKey, isHeaderEnough = false): Row | null | undefined {
    if (this.state !== 'passed' || this.replica.applied < this.#index) return undefined;
    return (isHeaderEnough ? committedHeaderOf : committedRowOf)(lane, this.replica, rowKey);
  }
}

export class ReadBarriers implements Scheduled {
  isScheduled = false;
  readonly #environment: Environment;
  readonly #sender: BarrierSender;
  /** The open barriers, at most one for each replica. They are few, so a linear search is faster than a map. */
  #open: GroupBarrier[] = [];

  constructor(environment: Environment, sender: BarrierSender) {
    this.#environment = environment;
    this.#sender = sender;
  }

  /** Returns the open barrier of a replica, for one more read. */
  join(lane: LoggedLane, replica: GroupReplica, rowKey: RowKey): GroupBarrier {
    const barrier = this.#openBarrierOf(replica);
    if (this.#environment.layout.groups.size > 1) barrier.loanKeys.push(loanKeyOf(lane, rowKeySlot(rowKey)));
    if (barrier.rowKeys.length < preloadedRowsMax) barrier.rowKeys.push(rowKey);
    return barrier;
  }

  #openBarrierOf(replica: GroupReplica): GroupBarrier {
    for (const barrier of this.#open) if (barrier.replica === replica) return barrier;
    const { context } = this.#environment;
    const barrier = new GroupBarrier(replica, context.now(), context.replica.unloggedCount);
    this.#open.push(barrier);
    // A barrier counts as one request in flight. If each of its reads did, one deep pipeline or a few long MGETs would reach
    // `limits.requestsMax`, and the node would reject other commands.
    this.#environment.context.inFlight.sharedCount++;
    this.#environment.schedule(this);
    return barrier;
  }

  /**
   * Closes the barriers, and asks their leaders. A read that arrives later must wait for another question, because the answer
   * to this one may predate a write that was acknowledged before that read began.
   */
  run(): void {
    const { inFlight, replica } = this.#environment.context;
    const barriers = this.#open;
    this.#open = [];
    for (const barrier of barriers) barrier.state = 'asked';
    for (const barrier of barriers) {
      this.#sender.askPosition(barrier.replica.group, barrier.loanKeys, (index) => {
        inFlight.sharedCount--;
        if (index !== undefined) replica.preload(barrier.rowKeys);
        barrier.end(index);
      });
    }
  }
}

/** Returns the row of a read whose `options.barrier` is set; see `committedRowOf`. */
export function rowBehindBarrier(
  lane: LoggedLane,
  rowKey: RowKey,
  policy: Policy,
  { barrier, order }: RequestOptions,
): Row | null | undefined {
  // The key's policy may have changed since the read joined the barrier. And if the connection has made a request meanwhile,
  // this read must not overtake it. In both cases the read becomes an ordinary request.
  if (!mayReadCommittedRow(lane, policy) || (order?.requests ?? 0) > 0) return undefined;
  const own = barrier as GroupBarrier;
  return mayBeAheadOfLog(lane, rowKeySlot(rowKey), own.unloggedCount) ? undefined : own.rowOf(lane, rowKey);
}
