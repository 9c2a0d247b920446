/**
 * An origin's knowledge of who leads a group. It asks one member after another, and a member that knows no live leader
 * starts an election. Ballots make a wrong suspicion harmless, so a leader is given up long before gossip gives up its node.
 */

import type { Ballot } from '../../../log/messages.ts';
import { ownerOf } from '../../../log/messages.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { Environment } from '../environment.ts';
import { liveCountOf, roundTripMsOf } from '../environment.ts';
import type { Group } from '../layout.ts';
import type { Answer } from '../messages.ts';

const askEveryMs = 40;
/** A leader or candidate may be silent for this share of `limits.silenceMaxMs`. */
const timeoutShare = 0.5;
/** The backoff outlasts a search, because the election that a timeout has started may depose the leader just found. */
const backoffKeptMs = 10_000;

export class LeaderSearch {
  group: Group;
  leader: NodeId | undefined = undefined;
  /** The ballot of `leader`, or else the latest that a member has named. */
  ballot: Ballot = 0;
  /** Monotonic milliseconds; infinite unless a search is in progress. */
  searchingSince: number = Number.POSITIVE_INFINITY;
  readonly #environment: Environment;
  #suspected: Ballot = 0;
  /** The members that have failed to name a leader in this pass. */
  #failed: NodeId[] = [];
  #target: NodeId | undefined = undefined;
  #targetSince = 0;
  #askAt = 0;
  #timeouts = 0;
  #timedOutAt = 0;

  constructor(environment: Environment, group: Group) {
    this.#environment = environment;
    this.group = group;
  }

  get #timeoutMs(): number {
    const { context } = this.#environment;
    return timeoutShare * context.limits.silenceMaxMs + 4 * roundTripMsOf(context, this.group);
  }

  get #owner(): NodeId | undefined {
    return this.ballot === 0 ? undefined : this.group.members[ownerOf(this.ballot)];
  }

  /** Like `find`, but also asks a known leader now and then, which may have stepped down without notice. */
  verify(now: number): void {
    if (this.leader === undefined) this.find(now);
    else if (now >= this.#askAt + this.#timeoutMs) this.#ask(this.leader, now);
  }

  /** Starts or continues the search. */
  find(now: number): void {
    const { context } = this.#environment;
    if (this.leader !== undefined) return;
    // This node may be the one that is cut off, and must not depose a healthy leader when it returns.
    if (liveCountOf(context, this.group) < this.group.quorum) {
      this.searchingSince = Number.POSITIVE_INFINITY;
      this.#suspected = this.#timeouts = 0;
      this.#target = undefined;
      this.#failed = [];
      return;
    }
    this.searchingSince = Math.min(this.searchingSince, now);
    if (now - this.#timedOutAt > backoffKeptMs) this.#timeouts = 0;
    // Slow disks may need longer for an election, and another would interrupt it.
    if (
      this.#target !== undefined &&
      now - this.#targetSince > this.#timeoutMs * 2 ** Math.min(this.#timeouts, 2)
    ) {
      this.#timeouts++;
      this.#timedOutAt = now;
      this.#suspected = this.ballot;
      this.#skip(this.#target);
    }
    const isUsable = (id: NodeId | undefined): boolean =>
      id !== undefined && context.links.isLive(id) && !this.#failed.includes(id);
    const target = [this.#owner, this.#target, ...this.group.candidates].find(isUsable);
    if (target === undefined) {
      this.#failed = [];
      this.#askAt = now + askEveryMs;
    } else if (now >= this.#askAt || (this.#target !== undefined && target !== this.#target)) {
      if (target !== this.#target) this.#targetSince = now;
      this.#target = target;
      this.#ask(target, now);
    }
  }

  #ask(member: NodeId, now: number): void {
    this.#askAt = now + askEveryMs + roundTripMsOf(this.#environment.context, this.group);
    this.#environment.sendFind(member, this.group, this.#suspected);
  }

  #skip(member: NodeId): void {
    this.#failed.push(member);
    this.#target = undefined;
    this.#askAt = 0;
    if (member === this.#owner) this.#suspected = this.ballot;
  }

  /** Gives up a leader that is down, or has been silent since requests began to wait. */
  check(now: number, waitingSince: number): void {
    const { leader } = this;
    const { links, self } = this.#environment.context;
    if (leader === undefined || leader === self) return;
    const link = links.get(leader);
    const silenceMs = now - Math.max(waitingSince, link?.heardAt ?? 0);
    if (link?.live !== true || silenceMs > this.#timeoutMs) {
      this.leader = undefined;
      this.#suspected = this.ballot;
      this.#askAt = 0;
      if (link?.live) this.#failed.push(leader);
    } else if (silenceMs > this.#timeoutMs / 4 && now >= this.#askAt) this.#ask(leader, now);
  }

  answered(from: NodeId, { isLeader, ballot }: Answer): void {
    if (isLeader) {
      if (
        this.leader !== undefined &&
        ballot <= this.ballot &&
        (from !== this.leader || ballot === this.ballot)
      )
        return;
      if (!this.#environment.context.links.isLive(from)) return;
      this.leader = from;
      this.ballot = ballot;
      this.searchingSince = Number.POSITIVE_INFINITY;
      this.#suspected = this.#askAt = 0;
      this.#target = undefined;
      this.#failed = [];
    } else if (from === this.leader) {
      this.leader = undefined;
      this.#suspected = this.ballot;
      this.ballot = Math.max(ballot, this.ballot);
      this.#askAt = 0;
    } else if (from === this.#target) {
      if (ballot === 0) this.#skip(from);
      else if (ballot > this.ballot) {
        this.ballot = ballot;
        this.#failed = this.#failed.filter((id) => id !== this.#owner);
      } else if (this.#failed.includes(this.group.members[ownerOf(ballot)]!))
        this.#suspected = Math.max(ballot, this.#suspected);
    }
  }
}
