/**
 * Decides whether a member trusts the leader or candidate of its group. A member that does objects in every pre-vote. A
 * leader is therefore replaced only if a majority finds it down, unresponsive or slow, and not because one origin cannot
 * reach it.
 */

import type { NodeId } from '../../../ports/transport.ts';
import type { GroupsContext } from '../context.ts';
import { isSlowIn, usualDelayMsOf } from '../environment.ts';
import type { Group } from '../layout.ts';

/** If a leader turns slow within this many milliseconds of its predecessor, the load of leading may be the cause. */
const successionMs = 3000;
/** How long to keep a leader that became slow by leading, in milliseconds. */
const keptMs = 30_000;
/** A leader whose delay exceeds this share of `limits.silenceMaxMs` is replaced even if the load of leading may be the cause. */
const loadDelayShareMax = 0.4;

export class LeaderTrust {
  readonly #context: Pick<GroupsContext, 'links' | 'limits' | 'now'>;
  /** The last leader that this member found slow, and when, in monotonic milliseconds. */
  #slowLeader: { readonly id: NodeId; readonly at: number } | undefined = undefined;
  /** The leader that has become slow by leading, and the monotonic time until which this member keeps trusting it. */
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

  /** Returns false if the leader has left a ping unanswered for too long. Silence alone is no evidence: an idle group is silent. */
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
