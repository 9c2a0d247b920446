/** Decides whether a request may use this node's rows without passing through a log. */

import type { ByteString } from '../../base/bytes.ts';
import type { Policy } from '../../policy/policy.ts';
import { slotOf } from '../../ring/slots.ts';
import { rowKeyOf } from '../../rows/key.ts';
import type { RequestOptions } from '../api/api.ts';
import { LARGE_BYTES } from '../api/large-values.ts';
import type { Lane } from '../cluster/sites/lane.ts';
import { isHomeElsewhere } from '../cluster/sites/site-choice.ts';
import type { Loans } from '../execution/dependencies.ts';
import type { LoggedLane } from './dependencies.ts';
import type { Environment } from './environment.ts';
import { loanKeyOf } from './loan-key.ts';
import type { Members } from './members.ts';
import type { Router } from './origin/router.ts';

/** Returns true if a local read would have to wait for a slow disk, or for its turn among the large requests. */
function wouldWait({ node: { replica }, large }: LoggedLane, key: ByteString): boolean {
  if (replica.hasSlowReads && replica.wouldBlock(rowKeyOf(key), 'value')) return true;
  return large.isActive && (large.holdsWriteOf(key) || replica.sizeOf(rowKeyOf(key)) > LARGE_BYTES);
}

export class Bypass implements Loans {
  readonly #environment: Environment;
  readonly #members: Members;
  readonly #router: Pick<Router, 'count' | 'hasParked'>;

  constructor(environment: Environment, members: Members, router: Pick<Router, 'count' | 'hasParked'>) {
    this.#environment = environment;
    this.#members = members;
    this.#router = router;
  }

  /**
   * Returns true if a read that would normally ask a leader (`readsThroughLog`) may use this node's row instead. Unless this node
   * is the cluster's only member, that takes R=1 and a sloppy quorum, so a linearizable read never qualifies.
   */
  mayRead(lane: LoggedLane, key: ByteString, policy: Policy, { order }: RequestOptions): boolean {
    const { r, strict } = policy;
    if (lane.n > 1 && (r > 1 || strict)) return false;
    if (lane.node.readiness.isAnyInDoubt && strict) return false;
    // The read must not overtake the requests that its connection has in the log.
    if ((order?.requests ?? 0) > 0) return false;
    if (isHomeElsewhere(lane, key, policy)) return false;
    // Nor may the connection's later requests overtake it. Only the log keeps their order while it waits.
    if (order !== undefined && lane.n === 1 && wouldWait(lane, key)) return false;
    // A single node has every acknowledged write.
    const { context, layout } = this.#environment;
    if (context.topology.members.length === 1 && layout.groups.size === 1) return !this.#isFlushing;
    if (strict) return false;
    const slot = slotOf(key);
    // While the partition moves, a sole replica's quorum read also waits for the new replicas.
    if (order !== undefined && lane.n === 1 && lane.plans.of(slot).targets.length > 1) return false;
    const replica = this.#members.replicaOfSlot(lane, slot);
    if (replica === undefined) return false;
    // With R=1 and R+W>N, a write waits for all replicas, so this one has applied it. But of two replicas, W=2 is only a majority, so
    // a write is acknowledged before the follower learns that it is committed. The follower's row could miss that write, so it is read
    // only while the follower has no uncommitted entry.
    const { group, log } = replica;
    return (
      (group.members.length !== 2 || log.commit === log.entries.last.index) && replica.serves(lane, slot)
    );
  }

  /**
   * True while the leader of a single node waits for a flush or an epoch to pass through its log. For a transaction with a flush, the
   * node has then applied the rows but not the flush mark, so a local read would see half of the transaction. If a full disk blocks
   * the commit, the node has applied neither, and reads go on.
   */
  get #isFlushing(): boolean {
    for (const { leader, replica } of this.#members.values())
      if (leader?.executor.mayExecute === false && replica.canStore) return true;
    return false;
  }

  /**
   * True if a SET may store its row directly (`NodeApi.writeNow`): this node is the cluster's only member, and has no unanswered or
   * parked request. The SET can then neither overtake a request in the log nor leave a blocked client waiting.
   */
  get mayWrite(): boolean {
    const router = this.#router;
    const { topology, readiness } = this.#environment.context;
    return (
      router.count === 0 && topology.members.length === 1 && !router.hasParked && !readiness.isAnyInDoubt
    );
  }

  /**
   * Returns true if the slot's partition is lent, so that even updates of leaderless keys must take the log. A loan lasts until
   * this node has applied its end, because an update under R=1 would otherwise read a row from before the borrower's writes.
   */
  isLent(lane: Lane, slot: number): boolean {
    const replica = this.#members.replicaOfSlot(lane, slot);
    if (replica === undefined) return false;
    const loanKey = loanKeyOf(lane, slot);
    // A restarted replica knows only that the last loan ended before its checkpoint. Without a majority it may never learn that
    // the checkpoint is committed, and would count the partition as lent for good. So it waits for committed entries only.
    const end = Math.min(replica.lastLoanEndOf(loanKey), replica.log.commit);
    return replica.state.loans.has(loanKey) || replica.applied < end;
  }

  /**
   * Changes whenever a loan of the slot's partition ends. A leaderless update thus detects a loan that began and ended while it ran.
   */
  lastLoanEndOf(lane: Lane, slot: number): number {
    return this.#members.replicaOfSlot(lane, slot)?.lastLoanEndOf(loanKeyOf(lane, slot)) ?? 0;
  }
}
