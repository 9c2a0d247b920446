/** A Sentinel's view of the members of its site: which of them may be named as a master, and which are lost. */

import type { MemberView, NodeApi } from '../../node/api/api.ts';
import { partitionsWithoutQuorum } from '../../node/status/availability.ts';
import type { NodeId } from '../../ports/transport.ts';
import { Advertisement } from './sentinel-assignments.ts';

/** Advertised from when a node can serve clients until it begins to drain. Release 0.3.0 does not know this topic. */
const servingTopic = 'serving';
/** Advertised once a draining node executes no more commands. */
const drainedTopic = 'draining';

/**
 * A member is lost after it has been down for this many milliseconds. A closed connection almost always means that the
 * process has ended. Silence may be a pause, and a needless change of master makes some clients run commands twice.
 */
const closedMs = 250;
const silentMs = 2000;
/** A member that goes down after less silence than this has closed its connection. */
const closedSilenceMsMax = 800;
/** After a longer gap between two views, this node has itself been paused, and its view is stale. */
const pauseMsMin = 500;

/**
 * - `serving`: it may be named.
 * - `retiring`: it still executes commands, but has begun to drain.
 * - `doubtful`: it is down, but not for long enough yet.
 * - `lost`: it is down, drained or no longer a member.
 */
export type MemberState = 'serving' | 'retiring' | 'doubtful' | 'lost';

/**
 * `no` if this node reaches half of the members or can serve every key, and `perhaps` just after it has ceased to. An
 * isolated node must not move clients, since it would pull them away from the side of a network partition that works.
 */
export type Isolation = 'no' | 'perhaps' | 'yes';

/** The members of this node's site that have a Redis port, at one moment. */
export interface SentinelView {
  readonly members: ReadonlyMap<NodeId, MemberView>;
  stateOf(id: NodeId): MemberState;
  /** The members that may be named. */
  readonly candidates: readonly MemberView[];
  readonly isolation: Isolation;
}

export class SentinelMembers {
  readonly #node: NodeApi;
  #serving: Advertisement | undefined = undefined;
  #drained: Advertisement | undefined = undefined;
  /** For each member that is down, the monotonic time from which it counts as lost. */
  readonly #lostAt: Map<NodeId, number> = new Map();
  #observedAt: number = Number.NEGATIVE_INFINITY;
  /** Until then, after a start or a pause, links to live peers may be down and their advertisements missing. */
  #staleUntil = 0;
  /** Until then, this node may have lost its peers only briefly. */
  #isolatedAt = 0;

  constructor(node: NodeApi) {
    this.#node = node;
  }

  /** Advertises whether this node accepts clients and has not begun to drain. */
  setServing(isServing: boolean): void {
    if (isServing) this.#serving ??= new Advertisement(this.#node, servingTopic);
    else {
      this.#serving?.withdraw();
      this.#serving = undefined;
    }
  }

  /** Advertises that this node executes no more commands. Returns true once its peers know. */
  advertiseDrained(): boolean {
    this.#drained ??= new Advertisement(this.#node, drainedTopic);
    return this.#drained.isConfirmed;
  }

  /** Must be called at least every `SENTINEL_TICK_MS`, since it also measures how long members have been down. */
  view(): SentinelView {
    const { id: self, topology } = this.#node;
    const site = topology.siteOf(self);
    const members = this.#node.members().filter((each) => each.respPort > 0 && each.site === site);
    const now = this.#node.monotonic();
    this.#observe(members, now);
    const isStale = now < this.#staleUntil;
    const serving = this.#advertisers(servingTopic, this.#serving);
    const drained = this.#advertisers(drainedTopic, this.#drained);
    const stateOf = ({ id, status }: MemberView): MemberState => {
      if (status === 'left' || drained.has(id)) return 'lost';
      const lostAt = this.#lostAt.get(id);
      if (lostAt !== undefined) return isStale || now < lostAt ? 'doubtful' : 'lost';
      return serving.has(id) || (isStale && id !== self) ? 'serving' : 'retiring';
    };
    const states = new Map(members.map((member) => [member.id, stateOf(member)]));
    const live = members.filter((member) => member.live);
    const isIsolated = 2 * live.length < members.length && partitionsWithoutQuorum(this.#node) > 0;
    return {
      members: new Map(members.map((member) => [member.id, member])),
      stateOf: (id) => states.get(id) ?? 'lost',
      candidates: live.filter(({ id }) => serving.has(id) && states.get(id) === 'serving'),
      isolation: !isIsolated ? 'no' : isStale || now < this.#isolatedAt ? 'perhaps' : 'yes',
    };
  }

  #observe(members: readonly MemberView[], now: number): void {
    if (now - this.#observedAt > pauseMsMin) this.#staleUntil = now + silentMs;
    this.#observedAt = now;
    // A member that only this node cannot reach is not down: its clients and the other Sentinels still can.
    const down = members.filter(({ live, seenThrough }) => !live && seenThrough === undefined);
    for (const id of this.#lostAt.keys()) if (!down.some((each) => each.id === id)) this.#lostAt.delete(id);
    for (const { id, silenceMs } of down) {
      if (this.#lostAt.has(id)) continue;
      this.#lostAt.set(id, now + (silenceMs < closedSilenceMsMax ? closedMs : silentMs));
      this.#isolatedAt = now + silentMs;
    }
  }

  #advertisers(topic: string, own: Advertisement | undefined): ReadonlySet<NodeId> {
    const { id, pubsub } = this.#node;
    return new Set([...pubsub.subscribedNodes(topic), ...(own === undefined ? [] : [id])]);
  }
}
