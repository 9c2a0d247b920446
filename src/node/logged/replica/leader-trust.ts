/**
 * A member's opinion of the leader, or candidate, of its group. A member that trusts it supports no election, so a leader is
 * replaced only if a majority finds it down, unresponsive or slow. One origin's trouble changes nothing.
 */

import type { NodeId } from '../../../ports/transport.ts';
import type { GroupsContext } from '../context.ts';
import { isSlowIn, usualDelayMsOf } from '../environment.ts';
import type { Group } from '../layout.ts';

/** A leader that turns slow within so many milliseconds of its predecessor may have become slow by leading. */
const successionMs = 3000;
/** It is then kept for so many. */
const keptMs = 30_000;
/** A delay above this share of `limits.silenceMaxMs` is never put down to the load of leading. */
const loadDelayShareMax = 0.4;

export class LeaderTrust {
  readonly #context: Pick<GroupsContext, 'links' | 'limits' | 'now'>;
  /** The last leader that this member found slow, and when, in monotonic milliseconds. */
  #slowLeader: { readonly id: NodeId; readonly at: number } | undefined = undefined;
  /** The leader that has become slow by leading, and until when it is kept. */
  #kept: { readonly id: NodeId; readonly until: number } | undefined = undefined;

  constructor(context: Pick<GroupsContext, 'links' | 'limits' | 'now'>) {
    this.#context = context;
  }

  /**
   * Returns why a live leader should be replaced, or undefined if it is trusted. It also starts measuring the group's members,
   * so that the next answer rests on current delays.
   */
  doubtOf(leader: NodeId, group: Group): 'silent' | 'slow' | undefined {
    const context = this.#context;
    const now = context.now();
    for (const id of group.candidates) context.links.watch(id, now);
    if (!this.#isResponsive(leader, group, now)) return 'silent';
    const isSlow = context.links.slow.isProvenSlowAmong(leader, group.candidates, group.quorum, now);
    if (!isSlow || this.#isSlowByLeading(leader, group, now)) return undefined;
    this.#slowLeader = { id: leader, at: now };
    return 'slow';
  }

  /** Silence alone is no evidence, because the members of an idle group send each other nothing. */
  #isResponsive(leader: NodeId, group: Group, now: number): boolean {
    const { links, limits } = this.#context;
    const link = links.get(leader);
    if (link?.live !== true) return false;
    const waitedMs = now - Math.max(link.heardAt, link.delay.unansweredSince) - link.delay.distanceMs;
    return waitedMs < limits.heartbeatIntervalMs + 2 * usualDelayMsOf(this.#context, group, leader);
  }

  /**
   * A leader does more work than its followers, and may saturate its network. If the previous leader has recovered since it
   * was replaced, and this one has become slow, then the delay follows the leadership, and another change would not help.
   */
  #isSlowByLeading(leader: NodeId, group: Group, now: number): boolean {
    const { links, limits } = this.#context;
    const previous = this.#slowLeader;
    if (previous !== undefined && previous.id !== leader && now - previous.at < successionMs) {
      const hasRecovered = links.isLive(previous.id) && !isSlowIn(this.#context, group, previous.id);
      if (hasRecovered) this.#kept = { id: leader, until: now + keptMs };
    }
    const isKept = this.#kept?.id === leader && now < this.#kept.until;
    return isKept && links.slow.delayMsOf(leader, now) < loadDelayShareMax * limits.silenceMaxMs;
  }
}
