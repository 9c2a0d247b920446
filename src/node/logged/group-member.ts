/** This node's part in one group: its replica, its leader while it leads, and the decision who should lead. */

import { assert } from '../../base/assert.ts';
import { type Ballot, type Member, ownerOf } from '../../log/messages.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { LeaderChange, LeaderChangeReason } from '../api/leader-changes.ts';
import { type Environment, liveCountOf, type Scheduled } from './environment.ts';
import type { Group } from './layout.ts';
import { Leader } from './leader/leader.ts';
import { type RequestMessage, refusalOf } from './messages.ts';
import type { GroupEntry } from './replica/entry.ts';
import { FITNESS, FITNESS_MASK, GroupReplica, type ReplicaListener } from './replica/group-replica.ts';

/** How long a leader waits for its successor to catch up, and then again for the successor's election, as a multiple of `retryMs`. */
const transferRetries = 2;
/** The least time between transfers that only spread the load, in milliseconds. */
const balanceEveryMs = 2000;
/** The fitness of a slow member. It is so low that the member takes over only from an unfit leader, and only if no other can. */
const slowFitness = (FITNESS.unfit + FITNESS.incomplete) / 2;

/**
 * A transfer of leadership in progress.
 * - `catching-up`: the leader waits until the successor has its whole log, and that log is committed.
 * - `electing`: the leader has told the successor to campaign, and waits for its higher ballot.
 */
interface Transfer {
  readonly to: Member;
  readonly reason: LeaderChangeReason;
  phase: 'catching-up' | 'electing';
  /** The end of the phase, in monotonic milliseconds. */
  until: number;
}

export class GroupMember implements ReplicaListener, Scheduled {
  readonly replica: GroupReplica;
  /** Set while this node leads: from the first commit in a ballot that it has won, until its log leaves the role of leader. */
  leader: Leader | undefined = undefined;
  /** The last election that this process has won. */
  lastWon: LeaderChange | undefined = undefined;
  isScheduled = false;
  isRetired = false;
  /** Since when the log has had unstable entries, and none has become stable. It is infinite while the log is idle or advances. */
  stalledSince: number = Number.POSITIVE_INFINITY;
  /** `log.stable` at the previous tick. */
  #stable = 0;
  readonly #environment: Environment;
  /** The origins that wait for the result of an election, each with the ballot whose leader it suspects to have failed. */
  readonly #askers: Map<NodeId, Ballot> = new Map();
  #transfer: Transfer | undefined = undefined;
  /** The earliest time for another transfer, after one has timed out. */
  #transferAt = 0;
  /** The earliest time for a transfer by a leader that is fit to lead. */
  #balanceAt = 0;

  /** `replica.health` at the previous tick. */
  #health = 0;

  constructor(environment: Environment, group: Group, isNew: boolean) {
    this.#environment = environment;
    this.replica = new GroupReplica(environment, group, this, isNew);
  }

  schedule(): void {
    this.#environment.schedule(this);
  }

  /** Checks that the member's state agrees with its log's role. `deposed` keeps them in step. */
  #assertStatus(): void {
    const { log } = this.replica;
    assert(!this.isRetired, 'a retired member gets no input');
    assert(this.leader === undefined || log.isEstablished, 'only an established log has a leader');
    assert(this.#transfer === undefined || log.role === 'leader', 'only the leader transfers leadership');
  }

  retire(): void {
    this.#assertStatus();
    this.replica.retire();
    this.isRetired = true;
  }

  /**
   * Handles FIND_LEADER. If this member leads, or follows a live leader whose ballot is above `suspected`, it names that leader.
   * Otherwise it starts a pre-vote, and answers once the group has a new leader. If it cannot start one, for example because it is
   * slow or reaches no majority, it answers at once with ballot 0, and the origin asks another member.
   */
  findLeader(from: NodeId, suspected: Ballot): void {
    this.#assertStatus();
    const { replica } = this;
    const { log } = replica;
    const hasLeader =
      log.role === 'follower' && log.promised > suspected && replica.isLive(ownerOf(log.promised));
    if (this.leader !== undefined || hasLeader) this.#notify(from, log.promised);
    else {
      log.elect();
      if (log.role === 'follower' || log.role === 'recovering') this.#notify(from, 0);
      else this.#askers.set(from, suspected);
      this.schedule();
    }
  }

  /**
   * Handles REQUESTS. Only the leader of the message's ballot runs them. The message may have waited in a socket while its origin
   * retried the requests at another leader, and they would otherwise run twice.
   */
  receive(from: NodeId, message: RequestMessage): void {
    this.#assertStatus();
    const { promised } = this.replica.log;
    if (this.leader !== undefined && message.ballot === promised) this.leader.receive(from, message);
    else this.#notify(from, promised, message);
    this.schedule();
  }

  #notify(to: NodeId, ballot: Ballot, message?: RequestMessage): void {
    this.#environment.messenger.sendAnswer(
      to,
      this.replica.group.id,
      refusalOf(ballot, this.leader !== undefined, message),
    );
  }

  deposed(): void {
    assert(this.replica.log.role !== 'leader', 'the log leaves its role before the leader ends');
    const { leader } = this;
    this.#noteStepDown();
    this.leader = undefined;
    this.#transfer = undefined;
    if (leader === undefined) return;
    this.#environment.leaderships--;
    leader.end();
    for (const node of this.replica.group.candidates) this.#notify(node, this.replica.log.promised);
  }

  /**
   * Records why this node no longer leads, for its successor to report. If another member has a higher ballot, this node
   * knows the cause only if it has just told a successor to campaign, and it has recorded that cause already.
   */
  #noteStepDown(): void {
    const { log, self, succession } = this.replica;
    if (!log.isVoter) succession.note(self, 'incomplete');
    else if (ownerOf(log.promised) === self) succession.note(self, 'no-majority');
    else if (this.#transfer?.phase !== 'electing') succession.forget(self);
  }

  evicted(entry: GroupEntry): void {
    this.leader?.overlay.remove(entry.content.rows);
  }

  run(): void {
    if (this.isRetired) return;
    this.#assertStatus();
    if (this.#transfer === undefined) this.leader?.run();
    this.replica.save();
  }

  send(): void {
    if (this.isRetired) return;
    this.#assertStatus();
    const { replica } = this;
    const { log } = replica;
    const now = this.#environment.context.now();
    log.flush(now);
    replica.save();
    replica.evict();
    if (this.leader === undefined && log.isEstablished) this.#lead(now);
    this.leader?.answer();
    if (log.role === 'leader') this.#transferLeadership(now);
    if (this.#transfer === undefined && this.leader?.hasWork) this.schedule();
    if (this.#askers.size > 0) this.#answerAskers();
  }

  /** Answers the origins that wait for an election, once this node follows a new leader. If this node wins, `#lead` answers them. */
  #answerAskers(): void {
    const { log, self } = this.replica;
    if (log.role !== 'follower' || ownerOf(log.promised) === self) return;
    for (const [asker, suspected] of this.#askers) {
      if (log.promised <= suspected) continue;
      this.#askers.delete(asker);
      this.#notify(asker, log.promised);
    }
  }

  #lead(now: number): void {
    const { group, log } = this.replica;
    assert(this.leader === undefined, 'a ballot has one leader');
    this.leader = new Leader(this.#environment, this.replica, () => this.schedule());
    this.#environment.leaderships++;
    this.#balanceAt = now + balanceEveryMs;
    const { context, elections } = this.#environment;
    const { member, reason } = this.replica.succession.takePredecessor();
    const previous = member === undefined ? '' : group.members[member]!;
    this.lastWon = { at: Math.floor(context.wall()), leader: context.self, previous, reason };
    elections.won(group, this.lastWon, now);
    for (const node of new Set([...group.candidates, ...this.#askers.keys()]))
      this.#notify(node, log.promised);
    this.#askers.clear();
    this.schedule();
  }

  /** Raft's leadership transfer. The leader executes nothing meanwhile, so that the successor gets the whole log. */
  #transferLeadership(now: number): void {
    const { replica } = this;
    const { log } = replica;
    assert(log.role === 'leader', 'only the leader transfers leadership');
    if (this.#transfer === undefined) {
      const to = now < this.#transferAt ? undefined : this.#successor(now);
      if (to === undefined) return;
      const until = now + transferRetries * replica.retryMs;
      this.#transfer = { to, reason: this.#transferReason, phase: 'catching-up', until };
      this.leader?.logWaits();
    }
    const transfer = this.#transfer;
    if (transfer.phase === 'electing') {
      if (now >= transfer.until) this.#abandonTransfer(now);
      return;
    }
    const match = log.followers.get(transfer.to)?.match ?? 0;
    const hasCaughtUp = Math.min(match, log.commit) === log.entries.last.index;
    if (!hasCaughtUp && now < transfer.until) return;
    // An unfit leader hands over even to a successor that has not caught up. If the leader's clock is ahead, the followers
    // reject its last entries for their time, and never catch up. They can elect the successor without those entries.
    if (!hasCaughtUp && (replica.health & FITNESS_MASK) !== FITNESS.unfit) {
      this.#abandonTransfer(now);
      return;
    }
    transfer.phase = 'electing';
    transfer.until = now + transferRetries * replica.retryMs;
    replica.succession.note(replica.self, transfer.reason);
    log.transferTo(transfer.to);
  }

  /** The leader executes requests again, and pauses before its next attempt. */
  #abandonTransfer(now: number): void {
    this.#transfer = undefined;
    this.#transferAt = now + 4 * transferRetries * this.replica.retryMs;
    this.schedule();
  }

  /** Why `#successor` has just returned a member. */
  get #transferReason(): LeaderChangeReason {
    const { unfitness, health } = this.replica;
    if (unfitness !== undefined) return unfitness;
    if ((health & FITNESS_MASK) === FITNESS.incomplete) return 'incomplete';
    return this.#isOutsidePreferredSite ? 'site' : 'balance';
  }

  /** True if this node leads but is unfit or incomplete, and a better member can take over. The time 0 rules out mere balancing. */
  get hasSuccessor(): boolean {
    return this.replica.log.role === 'leader' && this.#successor(0, true) !== undefined;
  }

  /**
   * Returns the member that should lead instead of this one, if any.
   * @param mayTrail a trailing follower counts even for an unfit leader, which starts the transfer only once that follower is current
   */
  #successor(now: number, mayTrail = false): Member | undefined {
    const { replica } = this;
    const own = replica.health & FITNESS_MASK;
    // A fit leader hands over only to the preferred member (`#shouldYield`), and then rarely, because each transfer delays requests.
    if (own >= FITNESS.cold && now < this.#balanceAt) return undefined;
    const { log } = replica;
    const { links } = this.#environment.context;
    const fitnessOf = (member: Member): number => {
      const progress = log.followers.get(member);
      if (!progress?.isVoter || !replica.isLive(member)) return FITNESS.unfit;
      // A fit leader looks only now and then, and under load would rarely find that a trailing follower has the evicted entries.
      const isCurrent =
        progress.match >= log.entries.evicted.index ||
        ((mayTrail || own >= FITNESS.cold) && log.isMerelyTrailing(progress));
      if (!isCurrent) return FITNESS.unfit;
      const fitness = (progress.health ?? 0) & FITNESS_MASK;
      const isSlow = replica.isSlow(member) || links.isSlow(replica.group.members[member]!);
      return isSlow ? Math.min(fitness, slowFitness) : fitness;
    };
    // The successor would have to run a long command again from its start, so only an unfit leader interrupts one.
    if (own !== FITNESS.unfit && this.leader?.executor.hasLongWork !== false) return undefined;
    if (own < FITNESS.cold)
      return replica.peers
        .toSorted((a, b) => fitnessOf(b) - fitnessOf(a))
        .find((peer) => fitnessOf(peer) > own);
    this.#balanceAt = now + balanceEveryMs * (1 + (this.#environment.random.u32() & 255) / 256);
    if (!this.#shouldYield) return undefined;
    const [preferred] = replica.peers;
    assert(preferred !== undefined, 'a leader yields only if the group prefers a peer');
    return fitnessOf(preferred) === FITNESS.ready ? preferred : undefined;
  }

  /** True if the group prefers another leader, and this node leads more groups than its share or is outside that member's site. */
  get #shouldYield(): boolean {
    const {
      layout,
      leaderships,
      context: { self, topology },
    } = this.#environment;
    const [preferred = self] = this.replica.group.candidates;
    if (preferred === self || topology.phase !== 'steady') return false;
    return leaderships > Math.max(1, layout.shares.get(self) ?? 0) || this.#isOutsidePreferredSite;
  }

  get #isOutsidePreferredSite(): boolean {
    const { self, topology } = this.#environment.context;
    const [preferred = self] = this.replica.group.candidates;
    return topology.siteOf(preferred) !== topology.siteOf(self);
  }

  /**
   * True if the group needs a leader although no client may be waiting: it has entries to commit, rows to deliver or an epoch to log,
   * or a member lacks entries. Only a leader does that work, so the replicas would otherwise differ until the next request.
   */
  get needsLeader(): boolean {
    const { group, state, log, epoch } = this.replica;
    const { context } = this.#environment;
    if (!log.isVoter) return false;
    if (log.stable < log.entries.last.index || log.isRecovering || state.needsLeader) return true;
    if (group.isChanging && state.epoch !== epoch) return true;
    return log.common < log.entries.last.index && liveCountOf(context, group) === group.candidates.length;
  }

  /** True if this is the preferred leader of a healthy group. An early election saves the first request its round trips. */
  get wantsLeader(): boolean {
    const { group, log } = this.replica;
    const { context } = this.#environment;
    return (
      log.isVoter &&
      group.candidates[0] === context.self &&
      liveCountOf(context, group) === group.candidates.length
    );
  }

  /** True if work in progress depends on frequent ticks. */
  get isActive(): boolean {
    const { log } = this.replica;
    return (
      (!log.isQuiescent && log.role !== 'recovering') ||
      this.#transfer !== undefined ||
      this.leader?.isActive === true
    );
  }

  tick(now: number): void {
    this.#assertStatus();
    const { replica, leader } = this;
    const isIdle = replica.isIdle && !this.isActive;
    replica.tick(now);
    leader?.tick(now);
    const isLeaderDue =
      leader !== undefined &&
      (!leader.draft.isEmpty || !leader.executor.mayExecute || now >= this.#balanceAt);
    if (!isIdle || isLeaderDue || replica.health !== this.#health) this.schedule();
    this.#health = replica.health;
    const { stable, entries } = replica.log;
    const isStalled = stable === this.#stable && stable < entries.last.index;
    this.stalledSince = isStalled ? Math.min(this.stalledSince, now) : Number.POSITIVE_INFINITY;
    this.#stable = stable;
  }
}
