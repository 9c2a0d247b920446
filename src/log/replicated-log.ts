/**
 * One replica of a group's log: Raft (Ongaro and Ousterhout 2014) with pre-votes and leadership transfer, as a state
 * machine without I/O. docs/internals/consensus.md explains it, and numbers the invariants that are cited here.
 *
 * The host passes messages to `step`, stores `promised` and the entries, and calls `flush` once in each event-loop
 * iteration in which anything happened. There is no election timer and no idle heartbeat, because a node may belong to
 * hundreds of groups: the host calls `elect` when a request finds no leader.
 */

import { assert } from '../base/assert.ts';
import type { Entries } from './entries.ts';
import { isLost, needsAcceptance } from './lost-disks.ts';
import {
  type Append,
  type Appended,
  type Awaited,
  type Ballot,
  ballotAfter,
  comparePositions,
  type DiskState,
  type Entry,
  type Member,
  type Message,
  ownerOf,
  type Poll,
  type Position,
  type RequestVote,
  type Status,
  type Vote,
} from './messages.ts';
import { preVoteOutcome } from './pre-vote.ts';
import { Progress } from './progress.ts';

/**
 * Raft's roles, and one more. A `recovering` replica may have lost promises or entries that others rely on. It neither votes
 * nor acknowledges entries until it has polled all other members (invariant 5).
 */
export type Role = 'recovering' | 'follower' | 'pre-candidate' | 'candidate' | 'leader';

/** The storage, network and failure detector of a log. `node/logged/replica/group-replica.ts` implements it. */
export interface LogHost<E extends Entry> {
  readonly self: Member;
  /** The other members, without those that were removed from the cluster. */
  readonly peers: readonly Member[];
  /** The number of members, with those that were removed. */
  readonly memberCount: number;
  readonly quorum: number;
  readonly epoch: number;
  /**
   * False while the replica must neither vote nor accept entries, above all until the node has found out whether its disk has lost
   * data. The replica still answers polls, and says in its status that it is no voter.
   */
  readonly mayVote: boolean;
  readonly diskState: DiskState;
  /** False while the node's writes fail. The replica could store no promise, so it starts and supports no election. */
  readonly canStore?: boolean;
  /**
   * The number of entries in quick succession from which a log is busy, so that it saves fsyncs by delaying what nobody awaits. It is
   * infinite if the log must delay nothing, or would gain nothing.
   */
  readonly busyEntries: number;
  /** A byte that each follower reports to the leader. The log does not interpret it; the host chooses successors by it. */
  readonly health: number;
  /** How long the log waits for a reply before it repeats a message, in milliseconds. */
  readonly retryMs: number;
  isLive(member: Member): boolean;
  /** Returns true if a member, which may be this one, is clearly slower than a quorum of the others. */
  isSlow(member: Member): boolean;
  /** Returns false if a leader or candidate should be replaced, because it is down, unresponsive or slow. */
  trusts(leader: Member): boolean;
  /**
   * Sends a message. The transport may lose messages, but must neither reorder nor repeat them.
   * @param mayWait true if the message may be held back until another one is sent to that member
   */
  send(to: Member, message: Message<E>, mayWait: boolean): void;
  emptyEntry(position: Position): E;
  /** Called once for each committed entry, in order. @param isVoid true if it must have no effect; see `Entry.isContinued` */
  committed(entry: E, isVoid: boolean): void;
  /** Returns the group state as of `commit`. */
  checkpoint(): Uint8Array;
  /**
   * Called at a follower that has discarded its log for a leader's checkpoint. `commit` is now the last skipped entry, and the host
   * lacks the rows up to there. The checkpoint may include later entries, which the host must not apply to the group state twice.
   */
  restore(checkpoint: Uint8Array): void;
  /** Called when this replica stops leading, before another leader can replace any of its entries. */
  deposed(): void;
}

const messageBytesMax = 512 * 1024;
/** How long a replica whose log is below `#required` waits before it polls again, in multiples of `retryMs`. */
const requiredRetries = 5;
/** How long a follower's backlog may hold up commits before the follower skips it, in multiples of `retryMs`. */
const backlogRetries = 4;

export class ReplicatedLog<E extends Entry> {
  readonly entries: Entries<E>;
  role: Role = 'follower';
  /** The highest ballot that this replica has seen (Raft's currentTerm). Its owner is the presumed leader. */
  promised: Ballot;
  /** The index of the last entry that is known to be committed. */
  commit: number;
  /** The index up to which a majority has applied the entries and stored their rows. */
  stable: number;
  /** The index up to which all members have applied the entries and stored their rows. */
  common = 0;
  /** A request waits for the entries up to this index to be applied, so their rows are stored and reported without delay. */
  urgentUpTo = 0;
  /** The index up to which a checkpoint has replaced the entries. The host resets it to 0 once it has fetched their rows. */
  skipped = 0;

  // The host sets these two fields, and `entries.stored`, when a write has succeeded.
  storedPromise: Ballot;
  storedApplied = 0;

  readonly #host: LogHost<E>;
  /** The number of the current poll or transmission of entries. Replies echo it, which tells them from outdated ones. */
  #round: number;
  #now = 0;
  #retryAt = 0;
  /**
   * After data loss, the highest log among the members, until this replica has caught up with it. The replica may have
   * acknowledged any entry up to there, so it votes as if it still had them all.
   */
  #required: Position | undefined = undefined;

  // The replies that a recovering replica, a pre-candidate or a candidate has collected.
  readonly #statuses: Map<Member, Status> = new Map();
  readonly #votes: Map<Member, boolean> = new Map();

  // The state of a follower.
  /** The index up to which the log is known to match that of the leader of `promised`, or -1 before the first match. */
  #verified = -1;
  #leaderRound = 0;
  /** The leader waits for this follower to store the entries up to this index. */
  #awaitedUpTo = 0;
  /** The message that the follower owes the owner of `promised`. `#reply` sends it. */
  #due: 'nothing' | 'vote' | 'reply' = 'nothing';
  #replied: Appended | undefined = undefined;

  // The state of a leader.
  readonly followers: Map<Member, Progress> = new Map();
  /** The index of the first entry of this leader's ballot. */
  #first = 0;
  /** The latest round whose confirmation a read waits for. */
  #awaitedRound = 0;
  /** The first entries of the latest race and of the one before, and the time of the next. See `#chooseTrailing`. */
  #raceFrom = 0;
  #previousRaceFrom = 0;
  #raceAt = 0;

  /** @param firstRound a random number, so that a late reply to an earlier process of this node matches no poll */
  constructor(host: LogHost<E>, entries: Entries<E>, promised: Ballot, firstRound: number) {
    this.#host = host;
    this.entries = entries;
    this.promised = this.storedPromise = promised;
    this.commit = this.stable = entries.evicted.index;
    this.#round = firstRound;
  }

  /**
   * True from `recover` until the replica has caught up with the highest log that it has polled, and so for longer than the role
   * `recovering`. The host stores this flag, and calls `recover` again after a restart, so that a restart cannot cut a recovery short.
   */
  get isRecovering(): boolean {
    return this.role === 'recovering' || this.#required !== undefined;
  }

  /** True if this replica cannot recover, because a majority has lost its disks and no operator has accepted that (invariant 8). */
  get awaitsAcceptance(): boolean {
    if (!this.isRecovering) return false;
    const { diskState, peers, memberCount } = this.#host;
    const disks = [diskState, ...peers.flatMap((peer) => this.#statuses.get(peer)?.disk ?? [])];
    return isLost(diskState) && needsAcceptance(disks, memberCount - 1 - peers.length, memberCount);
  }

  get isVoter(): boolean {
    return this.role !== 'recovering' && this.#host.mayVote;
  }

  /** True for a leader that has committed an entry of its own, and so knows all committed entries (invariant 3). */
  get isEstablished(): boolean {
    return this.role === 'leader' && this.commit >= this.#first;
  }

  /** True if nobody waits for the entries that this replica has not stored yet, so that it may store them with later ones. */
  get mayStoreLater(): boolean {
    return this.role === 'follower' && this.entries.stored >= this.#awaitedUpTo;
  }

  /** True if `tick` has nothing to do. */
  get isQuiescent(): boolean {
    if (this.role !== 'leader') return this.role === 'follower' && this.#required === undefined;
    for (const [member, progress] of this.followers)
      if (this.#isBehind(progress) && this.#host.isLive(member)) return false;
    return true;
  }

  /**
   * Handles a message. As in Raft, a higher ballot makes this replica a follower, and a lower one is rejected. A poll
   * carries no ballot at all, so a pre-vote alone cannot depose a healthy leader.
   */
  step(from: Member, message: Message<E>): void {
    if (message.type === 'poll') this.#onPoll(from, message);
    else if (message.type === 'status') this.#onStatus(from, message);
    else if (!this.isVoter) this.#sendStatus(from, 0);
    else if (message.ballot < this.promised) {
      if (message.type === 'append' || message.type === 'request-vote') this.#sendVote(from, false);
    } else {
      this.#promise(message.ballot);
      if (message.type === 'append') this.#onAppend(from, message);
      else if (message.type === 'appended') this.#onAppended(from, message);
      else if (message.type === 'request-vote') this.#onRequestVote(from, message);
      else if (message.type === 'vote') this.#onVote(from, message);
      // The only remaining type is `campaign`.
      else if (this.role !== 'leader' && this.role !== 'candidate') this.#campaign();
    }
  }

  /** Acts on what has been received and stored, and sends the messages that are due. */
  flush(now: number): void {
    this.#now = now;
    const { last, stored } = this.entries;
    // A recovery ends once the replica has stored everything that it may have acknowledged before the loss.
    if (this.#required !== undefined && stored === last.index && comparePositions(last, this.#required) >= 0)
      this.#required = undefined;
    if (this.role === 'candidate') this.#requestVotes();
    if (this.role === 'leader') {
      this.#advance();
      this.#replicate();
    } else if (this.role === 'follower' || this.role === 'pre-candidate') this.#reply();
    assert(this.stable <= this.commit && this.commit <= this.entries.last.index, 'stable <= commit <= last');
  }

  /** Repeats unanswered messages. Also call it when a member's liveness or the quorum changes. */
  tick(now: number): void {
    this.#now = now;
    // A leader without a live majority steps down (Raft's CheckQuorum), so that requests do not wait for it in vain.
    const isActive = this.role !== 'follower' && this.role !== 'recovering';
    if (isActive && !this.#reachesQuorum) this.#become('follower');
    if (this.role === 'leader') {
      if (now >= this.#raceAt) this.#startRace();
      const isUnconfirmed = this.confirmedRound < this.#awaitedRound;
      for (const progress of this.followers.values()) {
        // `confirm` has asked only a bare majority. If one of those is late, a read should not wait a whole retry for it.
        const isAwaited = isUnconfirmed && progress.round < this.#awaitedRound;
        const waitMs = isAwaited ? this.#host.retryMs / 8 : this.#host.retryMs;
        if ((isAwaited || this.#isBehind(progress)) && now - progress.sentAt >= waitMs) progress.isDue = true;
      }
    } else if (now >= this.#retryAt) {
      if (this.role !== 'candidate') this.#poll();
      else if (this.#host.canStore === false || [...this.#votes.values()].includes(false))
        this.#become('follower');
    }
  }

  get #reachesQuorum(): boolean {
    const host = this.#host;
    let count = 1;
    for (const peer of host.peers)
      if (host.isLive(peer) && this.followers.get(peer)?.isVoter !== false) count++;
    return host.mayVote && count >= host.quorum;
  }

  #become(role: Role): void {
    const wasLeader = this.role === 'leader';
    this.role = role;
    this.#round++;
    this.#retryAt = 0;
    this.#statuses.clear();
    this.#votes.clear();
    this.followers.clear();
    if (wasLeader) this.#host.deposed();
  }

  #promise(ballot: Ballot): void {
    if (ballot <= this.promised) return;
    this.promised = ballot;
    this.#verified = -1;
    this.#due = 'nothing';
    this.#replied = undefined;
    this.#become('follower');
  }

  // Recovery and pre-vote.

  /** Starts a recovery. The host calls it if the disk may have lost promises or entries (invariant 5). */
  recover(): void {
    this.#verified = -1;
    this.#due = 'nothing';
    this.#become('recovering');
  }

  /**
   * Starts a pre-vote, which leads to an election unless the members still trust a leader. It does nothing unless this replica is a
   * follower that can store, is not slow, and reaches a live majority.
   */
  elect(): void {
    const host = this.#host;
    if (this.role !== 'follower' || host.canStore === false || host.isSlow(host.self) || !this.#reachesQuorum)
      return;
    this.#become('pre-candidate');
    this.#poll();
  }

  #poll(): void {
    if (this.role === 'follower' && this.#required === undefined) return;
    const host = this.#host;
    this.#retryAt = this.#now + host.retryMs;
    const poll: Poll = { type: 'poll', round: this.#round, hasLostData: this.role === 'recovering' };
    for (const peer of host.peers) {
      const status = this.#statuses.get(peer);
      if (status === undefined || mayChange(status)) host.send(peer, poll, false);
    }
    this.#countStatuses();
  }

  #onPoll(from: Member, { round, hasLostData }: Poll): void {
    // The sender's earlier acknowledgements must commit nothing further, because it may no longer have those entries.
    if (hasLostData && this.followers.get(from)?.isVoter === true) this.forget(from);
    this.#sendStatus(from, round);
  }

  #sendStatus(to: Member, round: number): void {
    const { promised, role } = this;
    const isVoter = this.isVoter && this.#host.canStore !== false;
    const owner = ownerOf(promised);
    const hasLeader =
      owner === this.#host.self
        ? role === 'leader' || role === 'candidate'
        : promised > 0 && this.#host.trusts(owner);
    const { last } = this.entries;
    const required = this.#required ?? last;
    const disk = this.#host.diskState;
    this.#host.send(to, { type: 'status', round, promised, last, required, isVoter, hasLeader, disk }, false);
  }

  #onStatus(from: Member, status: Status): void {
    const progress = this.followers.get(from);
    if (progress !== undefined) progress.isVoter = status.isVoter;
    else if (this.role === 'candidate' && !status.isVoter) this.#votes.delete(from);
    else if (status.round === this.#round) {
      this.#statuses.set(from, status);
      this.#countStatuses();
    }
  }

  #countStatuses(): void {
    if (this.isRecovering && this.#mayEndRecovery) this.#endRecovery();
    if (this.role === 'pre-candidate') this.#endPreVote();
  }

  /**
   * True if all other members have answered, and their logs can be trusted to hold what this replica has lost. After the loss of a
   * disk, that excludes a member that has yet to check its own: its empty log would pass for one that never had those entries.
   */
  get #mayEndRecovery(): boolean {
    const { diskState, peers } = this.#host;
    const isConclusive = (status: Status | undefined): boolean =>
      status !== undefined && !(isLost(diskState) && status.disk === 'unchecked');
    return peers.every((peer) => isConclusive(this.#statuses.get(peer))) && !this.awaitsAcceptance;
  }

  /**
   * Ends the role `recovering` once all other members have answered. A majority of the answers would not do: the only other
   * member that knows of a lost vote or entry may be the candidate or leader that received it, and that may be any member.
   *
   * The replica adopts the highest ballot, so that it breaks no forgotten promise. It votes for no log below the highest
   * one, so it elects no candidate that lacks an entry that it helped to commit. It repeats the poll until it has caught
   * up, because the end of that log may be uncommitted and be replaced. No candidate might then ever meet the requirement.
   */
  #endRecovery(): void {
    const statuses = [...this.#statuses.values()];
    const highest = statuses.map(({ last }) => last).reduce(higherOf, this.entries.last);
    this.#required = { index: highest.index, ballot: highest.ballot };
    if (this.role === 'pre-candidate') return;
    for (const { promised } of statuses) this.#promise(promised);
    this.#become('follower');
    this.#retryAt = this.#now + requiredRetries * this.#host.retryMs;
  }

  #endPreVote(): void {
    const host = this.#host;
    const { last } = this.entries;
    const own = { promised: this.promised, last, required: this.#required ?? last };
    const outcome = preVoteOutcome(host, own, this.#statuses);
    if (outcome === undefined) return;
    const { ballot, candidate } = outcome;
    this.#promise(ballot);
    this.#become('follower');
    if (candidate === host.self) this.#campaign();
    else if (candidate !== undefined) host.send(candidate, { type: 'campaign', ballot }, false);
  }

  // Election.

  /** Returns true if a log contains every entry that this replica may have helped to commit (invariant 2). */
  #mayElect(last: Position): boolean {
    const own = this.entries.last;
    return comparePositions(last, higherOf(own, this.#required ?? own)) >= 0;
  }

  #campaign(): void {
    if (!this.#mayElect(this.entries.last)) return;
    this.#promise(ballotAfter(this.promised, this.#host.self, this.#host.epoch));
    this.#become('candidate');
  }

  #requestVotes(): void {
    const host = this.#host;
    // The candidate stores its ballot before it asks for votes. After a restart it could otherwise win the same ballot again,
    // and append different entries at the same positions (invariant 1).
    if (this.storedPromise !== this.promised) return;
    if (1 + host.peers.filter((peer) => this.#votes.get(peer)).length >= host.quorum) this.#lead();
    else if (this.#now >= this.#retryAt) {
      this.#retryAt = this.#now + host.retryMs;
      const request: RequestVote = { type: 'request-vote', ballot: this.promised, last: this.entries.last };
      for (const peer of host.peers) if (!this.#votes.has(peer)) host.send(peer, request, false);
    }
  }

  #onRequestVote(from: Member, { ballot, last }: RequestVote): void {
    assert(from === ownerOf(ballot), 'a candidate uses its own ballot');
    if (this.role === 'pre-candidate') this.#become('follower');
    // The vote is sent only after the host has stored the promise; see `#reply`.
    if (this.#mayElect(last)) this.#due = 'vote';
    else this.#sendVote(from, false);
  }

  #sendVote(to: Member, isGranted: boolean): void {
    this.#host.send(to, { type: 'vote', ballot: this.promised, isGranted }, false);
  }

  #onVote(from: Member, { isGranted }: Vote): void {
    if (this.role === 'candidate' && this.#votes.get(from) !== true) this.#votes.set(from, isGranted);
  }

  #lead(): void {
    assert(this.role === 'candidate' && ownerOf(this.promised) === this.#host.self, 'a candidate wins');
    this.#become('leader');
    this.#first = this.entries.last.index + 1;
    this.#awaitedRound = 0;
    this.#raceFrom = this.#previousRaceFrom = this.#first;
    for (const peer of this.#host.peers) this.followers.set(peer, new Progress(this.#first));
    // Committing this entry commits all earlier ones, and so tells the new leader the true commit index (invariant 3).
    this.append(this.#host.emptyEntry({ index: this.#first, ballot: this.promised }));
  }

  // Follower.

  #onAppend(from: Member, message: Append<E>): void {
    assert(from === ownerOf(message.ballot) && this.role !== 'leader', 'a ballot has one leader');
    const { previous, checkpoint } = message;
    this.#leaderRound = message.round;
    if (checkpoint !== undefined && this.#verified < previous.index) this.#restore(previous, checkpoint);
    if (!this.#accept(previous, message.entries)) {
      this.#sendAppended(this.entries.positionAt(this.commit), false);
      return;
    }
    if (message.isUrgent) this.#due = 'reply';
    if (message.awaited !== 'nothing') this.#awaitedUpTo = this.entries.last.index;
    if (message.awaited === 'rows') this.urgentUpTo = message.commit;
    // The entries after `#verified` may be a deposed leader's, so the new leader's commit index says nothing about them.
    this.commitUpTo(Math.min(message.commit, this.#verified));
    this.stable = Math.max(this.stable, Math.min(message.stable, this.commit));
    this.common = Math.min(message.common, this.stable);
  }

  #restore(position: Position, checkpoint: Uint8Array): void {
    // If the log already has this position, the checkpoint is not needed. Discarding the log would also lose the entries
    // after the position, which the follower may have acknowledged.
    if (position.index >= this.commit && this.entries.has(position)) return;
    this.entries.reset(position);
    this.commit = this.stable = position.index;
    this.skipped = position.index;
    this.common = this.storedApplied = 0;
    this.#host.restore(checkpoint);
  }

  /** Appends entries, and replaces those that conflict. Returns false if they do not continue the log. */
  #accept(previous: Position, received: readonly E[]): boolean {
    const { entries } = this;
    if (previous.index > this.#verified && !entries.has(previous)) return false;
    for (const entry of received) {
      if (entry.index <= entries.last.index) {
        if (entry.index <= this.#verified || entries.has(entry)) continue;
        // A committed entry can conflict only if a majority has lost it, or was removed by force. The entry may have been
        // applied, so truncating it is not enough. The rejection makes the leader send a checkpoint.
        if (entry.index <= this.commit) {
          this.#verified = -1;
          return false;
        }
        entries.truncateAfter(entry.index - 1);
      }
      entries.push(entry);
    }
    this.#verified = Math.max(this.#verified, previous.index + received.length);
    return true;
  }

  /**
   * Sends the vote or acknowledgement that is due. Both report only what is stored, so a crash cannot revoke them (invariant 1).
   */
  #reply(): void {
    if (this.#due === 'vote' && this.storedPromise === this.promised) {
      this.#due = 'nothing';
      this.#sendVote(ownerOf(this.promised), true);
    }
    // The follower reports new entries and a changed health at once. A report of applied rows alone may wait for the next message to
    // the leader, unless a request waits for those rows.
    if (this.#verified < 0 || !this.#host.mayVote) return;
    const replied = this.#replied;
    if (this.#due === 'reply' || replied?.match !== this.#match || replied.health !== this.#host.health)
      this.#sendAppended(undefined, false);
    else if (replied.applied !== Math.min(this.storedApplied, this.#match))
      this.#sendAppended(undefined, replied.applied >= this.urgentUpTo);
  }

  get #match(): number {
    return Math.max(0, Math.min(this.#verified, this.entries.stored));
  }

  #sendAppended(resumeAfter: Position | undefined, mayWait: boolean): void {
    if (this.#due === 'reply') this.#due = 'nothing';
    this.#replied = {
      type: 'appended',
      ballot: this.promised,
      round: this.#leaderRound,
      match: this.#match,
      applied: Math.min(this.storedApplied, this.#match),
      stable: this.stable,
      common: this.common,
      health: this.#host.health,
      resumeAfter,
      skipped: this.skipped,
    };
    this.#host.send(ownerOf(this.promised), this.#replied, mayWait);
  }

  /**
   * Advances `commit`, and passes the newly committed entries to the host. It never stops inside a series of continued
   * entries, because only the entry that ends the series shows whether they take effect. The host calls this method only at
   * startup.
   */
  commitUpTo(index: number): void {
    for (let end = this.commit + 1; end <= index; end++) {
      const { isContinued, ballot } = this.entries.at(end);
      while (!isContinued && this.commit < end) {
        const entry = this.entries.at(++this.commit);
        this.#host.committed(entry, entry.ballot !== ballot);
      }
    }
  }

  // Leader.

  append(entry: E): void {
    assert(this.role === 'leader' && entry.ballot === this.promised, 'only the leader appends');
    this.entries.push(entry);
  }

  /**
   * Starts a confirmation of the ballot, as in Raft's ReadIndex, and returns its round. Once `confirmedRound` reaches that
   * round, a majority has accepted this ballot after the call. No later leader can therefore have committed anything before
   * the call, and a read that the leader executed then is not stale (invariant 4).
   *
   * Only a bare majority is asked, beginning with the followers that answered last time. `tick` asks the others if those are
   * late.
   */
  confirm(): number {
    assert(this.isEstablished, 'only an established leader serves reads');
    if (this.#awaitedRound > this.#round) return this.#awaitedRound;
    this.#awaitedRound = this.#round + 1;
    const live = [...this.followers].filter(([member]) => this.#host.isLive(member));
    live.sort(([, a], [, b]) => b.round - a.round);
    for (const [, progress] of live.slice(0, this.#host.quorum - 1)) progress.isAsked = true;
    return this.#awaitedRound;
  }

  get confirmedRound(): number {
    return this.#reached(this.#host.quorum, Number.POSITIVE_INFINITY, roundOf);
  }

  /** Returns how many members have stored the rows of an entry. A member that has skipped the entry does not count. */
  holdersOf(index: number): number {
    const own = { applied: this.storedApplied, skipped: this.skipped };
    const members = [own, ...this.#host.peers.flatMap((peer) => this.followers.get(peer) ?? [])];
    return members.filter(({ applied, skipped }) => skipped < index && index <= applied).length;
  }

  /** Returns the index up to which `count` members have stored the rows of the entries, or have skipped the entries. */
  appliedBy(count: number): number {
    return this.#reached(count, this.storedApplied, appliedOf);
  }

  /** Makes all members store the rows of the entries so far as soon as those are committed, and report that at once. */
  expedite(): void {
    if (this.urgentUpTo === this.entries.last.index) return;
    this.urgentUpTo = this.entries.last.index;
    for (const progress of this.followers.values()) progress.isDue ||= progress.applied < this.commit;
  }

  /** Disregards what a member has acknowledged, because it has restarted, lost data or been reinstated. */
  forget(member: Member): void {
    this.#votes.delete(member);
    this.#retryAt = 0;
    if (this.role === 'leader') this.followers.set(member, new Progress(this.entries.last.index + 1));
  }

  /** Tells a member to campaign. This replica goes on leading until it sees a higher ballot, so a lost message changes nothing. */
  transferTo(member: Member): void {
    assert(this.role === 'leader', 'only the leader transfers leadership');
    this.#host.send(member, { type: 'campaign', ballot: this.promised }, false);
  }

  #onAppended(from: Member, message: Appended): void {
    const progress = this.followers.get(from);
    if (progress === undefined) return;
    assert(message.match <= this.entries.last.index, 'a follower acknowledges only what was sent');
    const { round, resumeAfter } = message;
    progress.isVoter = true;
    progress.health = message.health;
    progress.round = Math.max(progress.round, round);
    if (round < progress.probedFrom) return;
    if (resumeAfter === undefined) {
      progress.state = 'replicating';
      progress.acknowledged(message);
      this.#advance();
      this.#skipBacklogIfAwaited(progress);
      return;
    }
    if (this.entries.has(resumeAfter)) progress.restart('probing', resumeAfter.index + 1, this.#round);
    else progress.restart('checkpointing', 1, this.#round);
    // If the follower has made no progress since its last rejection, the next attempt waits for `tick`. The two would
    // otherwise exchange probes and rejections as fast as the network allows.
    progress.isDue = resumeAfter.index !== progress.rejectedAt;
    progress.rejectedAt = resumeAfter.index;
  }

  /**
   * Sends a checkpoint to a follower whose backlog holds up commits, because another member has failed or stalled.
   *
   * The follower skips only evicted entries. Those are stable, so a majority has stored their rows without its help, and
   * invariant 6 holds. It receives, stores and applies every entry that it helps to commit.
   *
   * The wait is measured between the follower's own replies. A short backlog is therefore replayed, however long the group
   * had no majority before, and a follower that is itself stalled skips nothing.
   */
  #skipBacklogIfAwaited(progress: Progress): void {
    const { entries } = this;
    const { stall } = progress;
    progress.stall = undefined;
    if (progress.next > entries.evicted.index) return;
    assert(entries.evicted.index <= this.stable, 'only stable entries are skipped');
    // Progress is measured by what a majority has stored, because `commit` stands still during a series of continued entries.
    const index = Math.max(this.commit, this.#reached(this.#host.quorum, entries.stored, matchOf));
    if (index === entries.last.index) return;
    if (stall?.index !== index) progress.stall = { index, since: this.#now };
    else if (this.#now - stall.since < backlogRetries * this.#host.retryMs) progress.stall = stall;
    else progress.restart('checkpointing', 1, this.#round);
  }

  /** Advances the leader's `commit`, `stable` and `common` by what the members have reported. */
  #advance(): void {
    const { quorum, peers } = this.#host;
    const stored = this.#reached(quorum, this.entries.stored, matchOf);
    // Only an entry of this ballot is committed by counting replicas. One of an earlier ballot can still be replaced although
    // a majority holds it (figure 8 of the Raft paper), so it commits only together with a later entry of this ballot.
    const { commit } = this;
    if (stored >= this.#first) this.commitUpTo(stored);
    if (this.commit > commit) this.#chooseTrailing();
    this.stable = Math.max(this.stable, Math.min(this.commit, this.appliedBy(quorum)));
    this.common = Math.min(this.stable, this.appliedBy(peers.length + 1));
  }

  /**
   * Lets each follower *trail* that the latest commit did not need. A trailing follower gets the same messages in the same order, but
   * they wait for other traffic, and it stores many entries with one fsync. Only the timing changes, so no invariant depends on this.
   *
   * The members that do not trail have just committed an entry, and so are a majority. If one of them stalls, a trailing follower still
   * stores the entry within a few ticks. That commits it, and the two change places.
   *
   * A trailing follower could never show that it has become the faster one. So the leader periodically starts a *race*, in which it
   * awaits all followers for `busyEntries` entries. No follower trails unless the previous period had as many entries, because it
   * would have none to collect.
   */
  #chooseTrailing(): void {
    const { busyEntries } = this.#host;
    const wasBusy = this.#raceFrom - this.#previousRaceFrom >= busyEntries;
    if (!wasBusy || this.commit < this.#raceFrom + busyEntries - 1) return;
    for (const progress of this.followers.values()) progress.isTrailing = progress.match < this.commit;
  }

  #startRace(): void {
    this.#raceAt = this.#now + this.#host.retryMs;
    this.#previousRaceFrom = this.#raceFrom;
    this.#raceFrom = this.entries.last.index + 1;
    for (const progress of this.followers.values()) progress.isTrailing = false;
  }

  /** Returns true if a follower trails by choice: it lacks only entries since the race before the latest, and so has not stalled. */
  isMerelyTrailing({ isTrailing, match }: Progress): boolean {
    return isTrailing && match >= this.#previousRaceFrom - 1;
  }

  /** Returns the highest value that at least `count` members have reached. @param own the value of this member */
  #reached(count: number, own: number, select: (progress: Progress) => number): number {
    const values = [own];
    for (const peer of this.#host.peers) {
      const progress = this.followers.get(peer);
      const value = progress === undefined ? 0 : select(progress);
      let at = values.length;
      for (; at > 0 && values[at - 1]! < value; at--) values[at] = values[at - 1]!;
      values[at] = value;
    }
    return values[count - 1] ?? 0;
  }

  /** Returns true if a follower has yet to apply an entry, learn a position or confirm a round. `tick` then repeats a message. */
  #isBehind({ applied, stable, common, round }: Progress): boolean {
    if (applied < this.entries.last.index || stable < this.stable || common !== this.common) return true;
    return round < this.#awaitedRound;
  }

  #replicate(): void {
    this.#round++;
    for (const [member, progress] of this.followers) {
      const hasEntries = progress.next <= this.entries.last.index && progress.hasRoom;
      const hasNews = progress.state === 'replicating' && (hasEntries || progress.sentCommit < this.commit);
      if ((progress.isDue || progress.isAsked || hasNews) && this.#host.isLive(member))
        this.#sendAppend(member, progress);
    }
  }

  #sendAppend(to: Member, progress: Progress): void {
    const { entries, commit, stable, common, promised: ballot } = this;
    // With a checkpoint, the follower skips the evicted entries. A majority has stored their rows, so the follower can fetch
    // those by anti-entropy (invariant 6).
    if (progress.state === 'checkpointing') progress.next = entries.evicted.index + 1;
    const index = progress.next - 1;
    const previousBallot = entries.ballotAt(index);
    const sent: E[] = [];
    let bytes = 0;
    while (progress.hasRoom && bytes < messageBytesMax) {
      const entry = entries.find(progress.next + sent.length);
      if (entry === undefined) break;
      sent.push(entry);
      bytes += entry.payload.length;
    }
    if (
      previousBallot === undefined ||
      (progress.hasRoom && sent.length === 0 && index < entries.last.index)
    ) {
      // The entries that the follower needs were dropped or are unreadable, so it can only continue from a checkpoint.
      progress.restart('checkpointing', 1, this.#round - 1);
      this.#sendAppend(to, progress);
      return;
    }
    const checkpoint = progress.state === 'checkpointing' ? this.#host.checkpoint() : undefined;
    if (checkpoint !== undefined) progress.state = 'probing';
    if (sent.length > 0) progress.sent(index + sent.length, bytes);
    const awaited = this.#awaitedOf(progress);
    const isUrgent = progress.isAsked || awaited === 'rows';
    progress.isDue = progress.isAsked = false;
    progress.sentAt = this.#now;
    progress.sentCommit = commit;
    const previous = { index, ballot: previousBallot };
    const round = this.#round;
    this.#host.send(
      to,
      {
        type: 'append',
        ballot,
        round,
        previous,
        entries: sent,
        commit,
        stable,
        common,
        isUrgent,
        awaited,
        checkpoint,
      },
      !isUrgent && (sent.length === 0 || awaited === 'nothing'),
    );
  }

  #awaitedOf({ isDue, applied, mayCollect }: Progress): Awaited {
    if (isDue || applied < Math.min(this.commit, this.urgentUpTo)) return 'rows';
    return mayCollect ? 'nothing' : 'entries';
  }
}

/** Returns true if a member must be polled again: it cannot vote yet, trusts a leader, is catching up, or may have lost its disk. */
function mayChange({ isVoter, hasLeader, last, required, disk }: Status): boolean {
  return !isVoter || hasLeader || comparePositions(last, required) < 0 || disk !== 'intact';
}

function higherOf(a: Position, b: Position): Position {
  return comparePositions(a, b) >= 0 ? a : b;
}

const matchOf = ({ match }: Progress): number => match;
const appliedOf = ({ applied }: Progress): number => applied;
const roundOf = ({ round }: Progress): number => round;
