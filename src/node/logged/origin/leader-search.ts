/**
 * An origin's knowledge of who leads a group. An origin decides nothing about leadership. If it finds no leader, or a silent
 * or slow one, it asks a member, the *elector*, which polls the others. They elect another leader only if a majority agrees.
 *
 *   idle ◄──► searching ──► following ◄──► replacing
 *     ▲                         │              │
 *     └─────────────────────────┴──────────────┘
 */

import { assert } from '../../../base/assert.ts';
import type { Ballot } from '../../../log/messages.ts';
import { ownerOf } from '../../../log/messages.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { Environment } from '../environment.ts';
import { isSlowIn, liveCountOf, roundTripMsOf, usualDelayMsOf } from '../environment.ts';
import type { Group } from '../layout.ts';
import type { Answer } from '../messages.ts';

const askEveryMs = 40;
/** A leader or elector may be silent for this share of `limits.silenceMaxMs`. */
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
  /** Set in `following` and `replacing`. */
  leader: NodeId | undefined = undefined;
  /** The ballot of `leader`, or else the latest that a member has named. */
  ballot: Ballot = 0;
  readonly #environment: Environment;
  #state: SearchState = 'idle';
  /** Set in `searching` and `replacing`. */
  #inquiry: Inquiry | undefined = undefined;
  /** The highest ballot whose owner this origin has given up, since it last found a leader. */
  #suspected: Ballot = 0;
  /** The members that have been silent, or have produced no leader in this pass. */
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

  get #owner(): NodeId | undefined {
    return this.ballot === 0 ? undefined : this.group.members[ownerOf(this.ballot)];
  }

  /** The least time for which a member may be silent, in milliseconds. */
  get #timeoutMs(): number {
    const { context } = this.#environment;
    return timeoutShare * context.limits.silenceMaxMs + 4 * roundTripMsOf(context, this.group);
  }

  /** In a group that is slow everywhere, a member gets more time. */
  #isOverdue(member: NodeId, waitedMs: number): boolean {
    if (waitedMs <= this.#timeoutMs) return false;
    return waitedMs > this.#timeoutMs + 2 * usualDelayMsOf(this.#environment.context, this.group, member);
  }

  /** Starts or continues the search, unless a leader is known. */
  find(now: number): void {
    if (this.leader !== undefined) return;
    if (liveCountOf(this.#environment.context, this.group) < this.group.quorum) {
      if (this.#state !== 'idle') this.#enter('idle', undefined);
      return;
    }
    if (this.#state === 'idle') this.#enter('searching', undefined);
    this.#inquire(now);
  }

  /** Like `find`, for a group without requests. A known leader may have stepped down without notice, or be slow. */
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
      // A leader that is working on a long command sends nothing unless it is asked.
      if (silenceMs > this.#timeoutMs / 4 && now >= this.#askAt) this.#ask(leader, now);
    }
  }

  /** Has the leader's delay measured while a request takes long. */
  waited(waitedMs: number, now: number): void {
    const { context } = this.#environment;
    const isLong = waitedMs > context.links.slow.floorMs + 2 * roundTripMsOf(context, this.group);
    if (isLong && this.leader !== undefined) context.links.watch(this.leader, now);
  }

  /** Moves between `following` and `replacing`. Returns the state. */
  #checkSpeed(leader: NodeId, now: number): SearchState {
    const isSlow = isSlowIn(this.#environment.context, this.group, leader);
    if (isSlow && this.#state === 'following') this.#enter('replacing', leader);
    else if (!isSlow && this.#state === 'replacing') this.#enter('following', leader);
    if (isSlow) this.#inquire(now);
    return this.#state;
  }

  /** Asks the elector, and also the presumed leader, which the other members may want to keep. */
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
    // An elector on this node has answered already.
    if (this.#inquiry !== inquiry || owner === undefined || owner === elector) return;
    if (this.#environment.context.links.isLive(owner))
      this.#environment.messenger.sendFind(owner, this.group, 0);
  }

  /** Origins prefer the same member, so that their elections do not compete. A slow one comes last. */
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
    // A leader that has lost its data may lead again under a lower ballot.
    const isNews =
      this.leader === undefined || ballot > this.ballot || (from === this.leader && ballot !== this.ballot);
    if (!isNews || !this.#environment.context.links.isLive(from)) return;
    this.ballot = ballot;
    this.#enter('following', from);
  }

  /** @param ballot that of the elector's presumed leader, or 0 if it can neither name nor elect one */
  #onElector(inquiry: Inquiry, elector: NodeId, ballot: Ballot): void {
    const { links } = this.#environment.context;
    const named = this.group.members[ownerOf(ballot)]!;
    if (ballot === 0) this.#passOver(inquiry, elector);
    else if (ballot > this.ballot) {
      if (this.#state === 'replacing') this.#enter('idle', undefined);
      this.ballot = ballot;
      this.#passedOver.delete(named);
    } else if (
      this.#passedOver.has(named) ||
      !links.isLive(named) ||
      isSlowIn(this.#environment.context, this.group, named)
    )
      this.#suspected = Math.max(ballot, this.#suspected);
  }
}
