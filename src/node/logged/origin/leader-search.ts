/**
 * An origin's search for the leader of a group. Groups have no election timers, so this search is what starts an election. If the
 * origin knows no leader, or only a silent or slow one, it sends FIND_LEADER to a member, the *elector*, which runs a pre-vote.
 * The members elect another leader only if a majority agrees, so an origin with a faulty link cannot depose a healthy leader.
 *
 *   idle ◄──► searching ──► following ◄──► replacing
 *     ▲                         │              │
 *     └─────────────────────────┴──────────────┘
 */

import { assert } from '../../../base/assert.ts';
import { type Ballot, ownerOf } from '../../../log/messages.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { type Environment, isSlowIn, liveCountOf, roundTripMsOf, usualDelayMsOf } from '../environment.ts';
import type { Group } from '../layout.ts';
import type { Answer } from '../messages.ts';

const askEveryMs = 40;
/** The origin gives up a leader or an elector that has been silent for this share of `limits.silenceMaxMs`. */
const timeoutShare = 0.5;

/**
 * - `idle`: no leader is known. No request or unfinished work needs one, or too few members are live to elect one.
 * - `searching`: no leader is known, and members are being asked.
 * - `following`: requests go to the leader.
 * - `replacing`: requests still go to the leader, but it is slow, and members are being asked for another.
 */
export type SearchState = 'idle' | 'searching' | 'following' | 'replacing';

/** One search for a leader. Times are monotonic milliseconds. */
interface Inquiry {
  readonly startedAt: number;
  elector: NodeId | undefined;
  electorSince: number;
}

export class LeaderSearch {
  group: Group;
  /** The member that gets the requests. It is set in the states `following` and `replacing`. */
  leader: NodeId | undefined = undefined;
  /** The ballot of `leader`. Without a leader, it is the latest ballot that a member has named. */
  ballot: Ballot = 0;
  readonly #environment: Environment;
  #state: SearchState = 'idle';
  /** The current search. It is set in the states `searching` and `replacing`. */
  #inquiry: Inquiry | undefined = undefined;
  /** The highest ballot whose leader the origin has given up since it last found one. FIND_LEADER reports it to the elector. */
  #suspected: Ballot = 0;
  /** The members that were silent or produced no leader. None of them becomes the elector again until all others have been tried. */
  readonly #passedOver: Set<NodeId> = new Set();
  #askAt = 0;

  constructor(environment: Environment, group: Group) {
    this.#environment = environment;
    this.group = group;
  }

  get state(): SearchState {
    return this.#state;
  }

  /** Returns for how many milliseconds the search for a missing leader has lasted. */
  searchedMs(now: number): number {
    return this.#state === 'searching' ? now - this.#inquiry!.startedAt : 0;
  }

  #enter(state: SearchState, leader: NodeId | undefined): void {
    const hasLeader = state === 'following' || state === 'replacing';
    assert(hasLeader === (leader !== undefined), 'a leader is known in exactly two states');
    assert(state !== 'replacing' || this.#state === 'following', 'only a known leader is replaced');
    assert(state !== 'searching' || this.#state === 'idle', 'a search begins without a leader');
    const now = this.#environment.context.now();
    if (state === 'following') {
      this.#suspected = 0;
      this.#passedOver.clear();
    } else if (this.leader !== undefined) this.#suspected = this.ballot;
    this.#state = state;
    this.leader = leader;
    this.#askAt = 0;
    const isAsking = state === 'searching' || state === 'replacing';
    this.#inquiry = isAsking ? { startedAt: now, elector: undefined, electorSince: now } : undefined;
  }

  /** The one member that may lead under `ballot`. */
  get #owner(): NodeId | undefined {
    return this.ballot === 0 ? undefined : this.group.members[ownerOf(this.ballot)];
  }

  /** How long a member may be silent before `#isOverdue` considers giving it up. */
  get #timeoutMs(): number {
    const { context } = this.#environment;
    return timeoutShare * context.limits.silenceMaxMs + 4 * roundTripMsOf(context, this.group);
  }

  /** A member gets more time if the other members are slow too, because replacing it would then gain nothing. */
  #isOverdue(member: NodeId, waitedMs: number): boolean {
    if (waitedMs <= this.#timeoutMs) return false;
    return waitedMs > this.#timeoutMs + 2 * usualDelayMsOf(this.#environment.context, this.group, member);
  }

  /** Starts or continues the search, unless a leader is known, or too few members are live to elect one. */
  find(now: number): void {
    if (this.leader !== undefined) return;
    if (liveCountOf(this.#environment.context, this.group) < this.group.quorum) {
      if (this.#state !== 'idle') this.#enter('idle', undefined);
      return;
    }
    if (this.#state === 'idle') this.#enter('searching', undefined);
    this.#inquire(now);
  }

  /** Like `find`, but also polls a known leader. An origin without requests would not otherwise notice that it has stepped down. */
  verify(now: number): void {
    if (this.leader === undefined) this.find(now);
    else if (this.#checkSpeed(this.leader, now) === 'following' && now >= this.#askAt + this.#timeoutMs)
      this.#ask(this.leader, now);
  }

  /** Gives up a leader that is down, or has been silent since requests began to wait. Asks for another if it is slow. */
  check(now: number, waitingSince: number): void {
    const { leader } = this;
    if (leader === undefined) return;
    const { links, self } = this.#environment.context;
    const silenceMs = leader === self ? 0 : now - Math.max(waitingSince, links.get(leader)?.heardAt ?? 0);
    if (!links.isLive(leader) || this.#isOverdue(leader, silenceMs)) {
      this.#enter('idle', undefined);
      if (links.isLive(leader)) this.#passedOver.add(leader);
    } else if (this.#checkSpeed(leader, now) === 'following') {
      // A leader that is busy with a long command sends nothing unless it is asked, and the origin would give it up as silent.
      if (silenceMs > this.#timeoutMs / 4 && now >= this.#askAt) this.#ask(leader, now);
    }
  }

  /** Starts measuring the leader's delay if the oldest request has waited unusually long, so that a slow leader is detected. */
  waited(waitedMs: number, now: number): void {
    const { context } = this.#environment;
    const isLong = waitedMs > context.links.slow.floorMs + 2 * roundTripMsOf(context, this.group);
    if (isLong && this.leader !== undefined) context.links.watch(this.leader, now);
  }

  /** Enters `replacing` and asks for another leader if this one is slow, or returns to `following` if not. Returns the new state. */
  #checkSpeed(leader: NodeId, now: number): SearchState {
    const isSlow = isSlowIn(this.#environment.context, this.group, leader);
    if (isSlow && this.#state === 'following') this.#enter('replacing', leader);
    else if (!isSlow && this.#state === 'replacing') this.#enter('following', leader);
    if (isSlow) this.#inquire(now);
    return this.#state;
  }

  /** Asks the elector. It also asks the presumed leader, whose answer ends the search if the other members still trust it. */
  #inquire(now: number): void {
    const inquiry = this.#inquiry;
    assert(inquiry !== undefined, 'members are asked only during a search');
    const previous = inquiry.elector;
    if (previous !== undefined && this.#isOverdue(previous, now - inquiry.electorSince))
      this.#passOver(inquiry, previous);
    const elector = this.#chooseElector(inquiry);
    const isReplaced = inquiry.elector !== undefined && elector !== inquiry.elector;
    if (now < this.#askAt && !isReplaced) return;
    if (elector === undefined) {
      this.#passedOver.clear();
      inquiry.elector = undefined;
      this.#askAt = now + askEveryMs;
      return;
    }
    if (elector !== inquiry.elector) inquiry.electorSince = now;
    inquiry.elector = elector;
    const owner = this.#owner;
    this.#ask(elector, now);
    // If the elector is this node, it has answered synchronously, and the search may already be over.
    if (this.#inquiry !== inquiry || owner === undefined || owner === elector) return;
    if (this.#environment.context.links.isLive(owner))
      this.#environment.messenger.sendFind(owner, this.group, 0);
  }

  /** All origins try the members in the same order, so that they do not start competing elections. Slow members come last. */
  #chooseElector({ elector }: Inquiry): NodeId | undefined {
    const { context } = this.#environment;
    const usable = [this.#owner, elector, ...this.group.candidates].filter(
      (id): id is NodeId => id !== undefined && context.links.isLive(id) && !this.#passedOver.has(id),
    );
    return usable.find((id) => !isSlowIn(context, this.group, id)) ?? usable[0];
  }

  #ask(member: NodeId, now: number): void {
    this.#askAt = now + askEveryMs + roundTripMsOf(this.#environment.context, this.group);
    this.#environment.messenger.sendFind(member, this.group, this.#suspected);
  }

  #passOver(inquiry: Inquiry, member: NodeId): void {
    this.#passedOver.add(member);
    inquiry.elector = undefined;
    this.#askAt = 0;
    if (member === this.#owner) this.#suspected = this.ballot;
  }

  answered(from: NodeId, { isLeader, ballot }: Answer): void {
    const inquiry = this.#inquiry;
    if (isLeader) this.#onLeader(from, ballot);
    else if (from === this.leader) {
      this.#enter('idle', undefined);
      this.ballot = Math.max(ballot, this.ballot);
    } else if (inquiry?.elector === from) this.#onElector(inquiry, from, ballot);
  }

  #onLeader(from: NodeId, ballot: Ballot): void {
    // A ballot can fall if the leader has lost its data and no other member remembers the old ballot, as in a group of one. The
    // origin adopts the lower ballot from the leader that it follows, because that leader refuses attempts that name any other.
    const isNews =
      this.leader === undefined || ballot > this.ballot || (from === this.leader && ballot !== this.ballot);
    if (!isNews || !this.#environment.context.links.isLive(from)) return;
    this.ballot = ballot;
    this.#enter('following', from);
  }

  /**
   * Handles the answer of an elector that does not lead. If it names no newer ballot, the next FIND_LEADER reports that ballot as
   * suspected. The elector would otherwise name it again, and start no pre-vote.
   *
   * That also applies to a ballot whose owner is healthy. The owner may have given up its candidacy for a higher ballot that the elector
   * has never seen, because that candidate's disk hangs before it can ask for votes. If the owner does lead, the pre-vote keeps it.
   * @param ballot the ballot of the member that the elector takes for the leader, or 0 if it can neither name nor elect one
   */
  #onElector(inquiry: Inquiry, elector: NodeId, ballot: Ballot): void {
    if (ballot === 0) this.#passOver(inquiry, elector);
    else if (ballot > this.ballot) {
      if (this.#state === 'replacing') this.#enter('idle', undefined);
      this.ballot = ballot;
      this.#passedOver.delete(this.group.members[ownerOf(ballot)]!);
    } else this.#suspected = Math.max(ballot, this.#suspected);
  }
}
