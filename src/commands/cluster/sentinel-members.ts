/**
 * A Sentinel's view of the members of its site: which of them may be named as a master, and which are lost.
 *
 * A machine with several processes appears as one member, at its shared port, in the best state of any of them.
 */

import type { MemberView, NodeApi } from '../../node/api/api.ts';
import { partitionsWithoutQuorum } from '../../node/services/status/availability.ts';
import type { NodeId } from '../../ports/transport.ts';
import { machineCountOf, machineOf } from '../../ring/machines.ts';
import { Advertisement } from './advertisement.ts';
import { withoutSlow } from './slow-nodes.ts';

/** Advertised from when a node can serve clients until it begins to drain. */
const servingTopic = 'serving';
/** Advertised once a draining node executes no more commands. */
const drainedTopic = 'draining';
/** Advertised while this node takes a member for lost. */
const downTopicOf = (id: NodeId): string => `sentinel-down ${id}`;

/**
 * This node takes a member for lost after it has been down for this many milliseconds. A closed connection almost always
 * means that the process has ended. Silence may be a pause, and a needless change of master makes some clients run
 * commands twice.
 */
const closedMs = 250;
const silentMs = 2000;
/** A member that goes down after less silence than this has closed its connection. */
const closedSilenceMsMax = 800;
/** How much longer a query waits for the other Sentinels to agree. If they do not, only the link has failed. */
const agreementMs = 500;
/** After a longer gap between two views, this node has itself been paused, and its view is stale. */
const pauseMsMin = 500;

/**
 * - `serving`: it may be named.
 * - `retiring`: it still executes commands, but has begun to drain, or has been slow for some seconds while another would do.
 * - `doubtful`: it has just gone down.
 * - `lost`: it is drained, no longer a member, or down for this node and for half of the other Sentinels.
 */
export type MemberState = (typeof statesBestFirst)[number];
const statesBestFirst = ['serving', 'retiring', 'doubtful', 'lost'] as const;

/**
 * `no` if this node reaches half of the members or can serve every key, and `perhaps` just after it has ceased to. An
 * isolated node must not move clients, since it would pull them away from the side of a network partition that works.
 */
export type Isolation = 'no' | 'perhaps' | 'yes';

/** The members of this node's site that have a Redis port, at one moment. */
export interface SentinelView {
  readonly members: ReadonlyMap<NodeId, MemberView>;
  stateOf(id: NodeId): MemberState;
  /** The members that may be named. A slow one is among them only if all are slow. */
  readonly candidates: readonly MemberView[];
  readonly isolation: Isolation;
}

/** A member that this node cannot reach. */
interface Outage {
  /** The monotonic time from which this node takes the member for lost, and advertises that. */
  readonly lostAt: number;
  advertisement: Advertisement | undefined;
}

/** @param processes the members of one machine, in order */
export function machineViewOf({ topology }: NodeApi, processes: readonly MemberView[]): MemberView {
  const first = processes[0]!;
  const { respPort } = topology.member(first.id) ?? first;
  // The shared port gives a connection to any process.
  const slowMs = Math.max(...processes.map((each) => each.slowMs));
  return { ...first, respPort, slowMs, live: processes.some(({ live }) => live) };
}

export class SentinelMembers {
  readonly #node: NodeApi;
  #serving: Advertisement | undefined = undefined;
  #drained: Advertisement | undefined = undefined;
  readonly #outages: Map<NodeId, Outage> = new Map();
  /** `pubsub.viewChanges` when `#outages` was last updated. */
  #viewChanges = -1;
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

  /** Advertises that this node executes no more commands. Returns true once its peers know, and its machine has not only begun to drain. */
  advertiseDrained(): boolean {
    this.#drained ??= new Advertisement(this.#node, drainedTopic);
    return this.#drained.isConfirmed && this.view().stateOf(machineOf(this.#node.id)) !== 'retiring';
  }

  /** Measures how long members have been down. It or `view` must be called at least every `SENTINEL_TICK_MS`. */
  observe(): void {
    const areAllLive = this.#outages.size === 0 && this.#viewChanges === this.#node.pubsub.viewChanges;
    if (areAllLive) this.#notePause(this.#node.monotonic());
    else this.view();
  }

  view(): SentinelView {
    const { id: self, topology } = this.#node;
    const site = topology.siteOf(self);
    const members = this.#node.members().filter((each) => each.respPort > 0 && each.site === site);
    const now = this.#node.monotonic();
    this.#notePause(now);
    this.#noteOutages(members, now);
    const isStale = now < this.#staleUntil;
    const serving = this.#advertisers(servingTopic, this.#serving);
    const drained = this.#advertisers(drainedTopic, this.#drained);
    const live = members.filter((member) => member.live);
    const voters = live.filter(({ id }) => id !== self && serving.has(id));
    const isAgreedDown = (member: NodeId): boolean => {
      const agreeing = this.#advertisers(downTopicOf(member), undefined);
      return 2 * voters.filter(({ id }) => agreeing.has(id)).length >= voters.length;
    };
    const stateOf = ({ id, status }: MemberView): MemberState => {
      if (status === 'left' || drained.has(id)) return 'lost';
      const outage = this.#outages.get(id);
      if (outage?.advertisement !== undefined && !isStale && isAgreedDown(id)) return 'lost';
      if (outage !== undefined && (isStale || now < outage.lostAt + agreementMs)) return 'doubtful';
      return serving.has(id) || (isStale && id !== self) ? 'serving' : 'retiring';
    };
    const machines = new Map<NodeId, MemberView>();
    const states = new Map<NodeId, MemberState | undefined>();
    const candidates: MemberView[] = [];
    for (const [id, processes] of Map.groupBy(members, (member) => machineOf(member.id))) {
      const machine = machineViewOf(this.#node, processes);
      machines.set(id, machine);
      states.set(
        id,
        statesBestFirst.find((state) => processes.some((each) => stateOf(each) === state)),
      );
      if (processes.some((each) => each.live && serving.has(each.id) && stateOf(each) === 'serving'))
        candidates.push(machine);
    }
    const prompt = withoutSlow(candidates);
    for (const candidate of candidates) if (!prompt.includes(candidate)) states.set(candidate.id, 'retiring');
    const isIsolated = 2 * machineCountOf(live) < machines.size && partitionsWithoutQuorum(this.#node) > 0;
    return {
      members: machines,
      stateOf: (id) => states.get(id) ?? 'lost',
      candidates: prompt,
      isolation: !isIsolated ? 'no' : isStale || now < this.#isolatedAt ? 'perhaps' : 'yes',
    };
  }

  #notePause(now: number): void {
    if (now - this.#observedAt > pauseMsMin) this.#staleUntil = now + silentMs;
    this.#observedAt = now;
  }

  #noteOutages(members: readonly MemberView[], now: number): void {
    this.#viewChanges = this.#node.pubsub.viewChanges;
    const down = members.filter(({ live }) => !live);
    for (const [id, { advertisement }] of this.#outages) {
      if (down.some((each) => each.id === id)) continue;
      advertisement?.withdraw();
      this.#outages.delete(id);
    }
    for (const { id, silenceMs } of down) {
      const outage = this.#outages.get(id);
      if (outage === undefined) {
        const lostAt = now + (silenceMs < closedSilenceMsMax ? closedMs : silentMs);
        this.#outages.set(id, { lostAt, advertisement: undefined });
        this.#isolatedAt = now + silentMs;
      } else if (now >= outage.lostAt)
        outage.advertisement ??= new Advertisement(this.#node, downTopicOf(id));
    }
  }

  #advertisers(topic: string, own: Advertisement | undefined): ReadonlySet<NodeId> {
    const { id, pubsub } = this.#node;
    return new Set([...pubsub.subscribedNodes(topic), ...(own === undefined ? [] : [id])]);
  }
}
