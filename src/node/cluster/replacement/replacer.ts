/**
 * Replaces the members that stay down, by requesting their removal as an operator would. See "Automatic replacement" in
 * docs/internals/topology.md.
 *
 * Each node measures by itself for how long a member has been down, and stores nothing. A restart therefore only delays that node's
 * request. While members are down, a node also gossips whether it has room for its share of their replicas.
 */

import type { Policy } from '../../../policy/policy.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { machineOf } from '../../../ring/machines.ts';
import type { RemovalContext } from '../../../topology/removal-check.ts';
import { departuresOf, isReplaced, replacementDelayOf } from '../../../topology/replacements.ts';
import type { TopologyRequest } from '../../../topology/request.ts';
import { growthWith } from '../../../topology/spread.ts';
import type { TopologyMember } from '../../../topology/topology.ts';
import type { TopologyDone } from '../../api/api.ts';
import { describeObstacle, needsNewNode, type ReplacementStatus } from '../../api/replacement.ts';
import type { NodeListener } from '../peers/handler.ts';
import type { TopologyContext } from '../topology/dependencies.ts';
import { areManyDown, obstacleIn, remainingOf, type Situation } from './obstacles.ts';
import { hasRoomFor, type Usage } from './room.ts';

const checkEveryMs = 200;
/** A longer interval between two checks is a pause of this node, and says nothing about the others. */
const intervalMsMax = 1000;
const roomEveryMs = 5000;
/** A replacement must be possible for this long before the first live member requests it. Each further one waits as much longer. */
const rankDelayMs = 500;

export interface ReplacerDependencies {
  request(request: TopologyRequest, done: TopologyDone): void;
  removalContext(): RemovalContext;
  /** See `Agreement.hasQuorum`. */
  hasQuorum(mayAnswer: (id: NodeId) => boolean): boolean;
  /** See `Situation.awaitsClusterId`. */
  awaitsClusterId(): boolean;
  policies(): readonly Policy[];
  /** See `maintenanceMsLeft`. */
  maintenanceMsLeft(): number;
  usage(): Usage;
}

export class Replacer implements NodeListener {
  /** True if members are down, and this node has room for its share of their replicas. */
  hasRoom = false;
  readonly #context: TopologyContext;
  readonly #deps: ReplacerDependencies;
  /** For each member that is down, the milliseconds for which it has been while few others were. */
  #downMs: ReadonlyMap<NodeId, number> = new Map();
  #checkedAt: number;
  #roomAt = 0;
  /** Since when the replacement has been due and possible. */
  #readySince: number | undefined = undefined;
  #isRequesting = false;
  #loggedObstacle = '';

  constructor(context: TopologyContext, deps: ReplacerDependencies) {
    this.#context = context;
    this.#deps = deps;
    this.#checkedAt = context.now();
  }

  get #down(): readonly TopologyMember[] {
    const { topology, links } = this.#context;
    return topology.members.filter(({ id }) => links.isDown(id) && !links.isLive(id));
  }

  tick(now: number): void {
    if (now - this.#checkedAt < checkEveryMs) return;
    const down = this.#down;
    // A node that is cut off finds all others down. If that time counted, it would replace the last one that it meets again.
    const elapsedMs = areManyDown(this.#context.topology, down)
      ? 0
      : Math.min(now - this.#checkedAt, intervalMsMax);
    this.#checkedAt = now;
    const before = this.#downMs;
    this.#downMs = new Map(down.map(({ id }) => [id, before.has(id) ? before.get(id)! + elapsedMs : 0]));
    if (down.length === 0) this.hasRoom = false;
    else if (now >= this.#roomAt || down.some(({ id }) => !before.has(id))) this.#checkRoom(down, now);
    this.#requestIfDue(now);
  }

  #checkRoom(down: readonly TopologyMember[], now: number): void {
    const { topology, self } = this.#context;
    this.hasRoom = hasRoomFor(growthWith(topology, remainingOf(topology, down), self), this.#deps.usage());
    this.#roomAt = now + roomEveryMs;
  }

  #requestIfDue(now: number): void {
    const { topology, links, self, log } = this.#context;
    const status = this.#msLeft(this.#down) === 0 ? this.status() : undefined;
    const reason = status?.obstacle === undefined ? '' : describeObstacle(status.obstacle);
    if (reason !== '' && reason !== this.#loggedObstacle)
      log.write('warn', 'replacement-blocked', { members: status!.nodes.join(','), reason });
    this.#loggedObstacle = reason;
    if (status === undefined || status.obstacle !== undefined || this.#isRequesting) {
      this.#readySince = undefined;
      return;
    }
    this.#readySince ??= now;
    const rank = topology.members.filter(({ id }) => id < self && links.isLive(id)).length;
    if (now - this.#readySince < rankDelayMs * (rank + 1)) return;
    const members = status.nodes.join(',');
    this.#isRequesting = true;
    this.#deps.request({ kind: 'remove', ids: status.nodes, isAutomatic: true }, (error) => {
      this.#isRequesting = false;
      const meaning = 'the other nodes take over the replicas; a member that returns joins again by itself';
      if (error === undefined) log.write('warn', 'member-replaced', { members, meaning });
      else log.write('warn', 'replacement-blocked', { members, reason: error.message });
    });
  }

  /**
   * Returns the milliseconds until these members are due for replacement, or undefined if they never will be. They go together, because a
   * change waits for every member that remains.
   */
  #msLeft(down: readonly TopologyMember[]): number | undefined {
    const { topology, limits, wall } = this.#context;
    if (down.length === 0 || limits.replaceAfterMs === 0) return undefined;
    const leftOf = ({ id }: TopologyMember): number =>
      replacementDelayOf(topology, id, limits.replaceAfterMs, wall()) - (this.#downMs.get(id) ?? 0);
    return Math.max(this.#deps.maintenanceMsLeft(), ...down.map(leftOf));
  }

  #situation(down: readonly TopologyMember[]): Situation {
    const { topology, links, now } = this.#context;
    const others = topology.members.filter((member) => !down.includes(member)).map(({ id }) => id);
    const hasRoom = (id: NodeId): boolean => {
      const link = links.get(id);
      return link === undefined ? this.hasRoom : links.view(link, now()).hasRoom;
    };
    return {
      ...this.#deps.removalContext(),
      topology,
      down,
      unreachable: others.filter((id) => !links.isLive(id)),
      withoutRoom: others.filter((id) => !hasRoom(id)),
      hasQuorum: this.#deps.hasQuorum((id) => links.isLive(id)),
      awaitsClusterId: this.#deps.awaitsClusterId(),
      policies: this.#deps.policies(),
    };
  }

  /** Returns what will become of the members that are down, or undefined if none is, or replacement is turned off. */
  status(): ReplacementStatus | undefined {
    const down = this.#down;
    const inMs = this.#msLeft(down);
    if (inMs === undefined) return undefined;
    const nodes = [...new Set(down.map(({ id }) => machineOf(id)))];
    const obstacle = obstacleIn(this.#situation(down));
    // The others need a moment to find the members down too, and to report their room.
    const isEarly = obstacle?.code === 'no-room' && inMs > 0 && this.#isRecent(down);
    return { nodes, inMs: Math.round(inMs), ...(obstacle === undefined || isEarly ? {} : { obstacle }) };
  }

  #isRecent(down: readonly TopologyMember[]): boolean {
    return down.some(({ id }) => (this.#downMs.get(id) ?? 0) < roomEveryMs);
  }

  /** Returns true if an automatic request is still right. The driver asks before each proposal. */
  isStillDue(request: TopologyRequest): boolean {
    const down = this.#down;
    const named = departuresOf(request);
    if (this.#msLeft(down) !== 0 || !down.every(({ id }) => named.includes(machineOf(id)))) return false;
    const successor = request.kind === 'replace' ? request.member : undefined;
    return obstacleIn(this.#situation(down), successor) === undefined;
  }

  /** Returns what a request from outside means, given the replacements that have happened or are due. */
  revise(request: TopologyRequest): TopologyRequest {
    const { topology } = this.#context;
    const named = departuresOf(request);
    if (named.length > 0 && named.every((id) => isReplaced(topology, id))) {
      if (request.kind === 'replace') return { kind: 'join', member: request.member };
      if (request.kind === 'remove') return { kind: 'forget', ids: named };
    }
    return (request.kind === 'join' && this.#asSuccessor(request.member)) || request;
  }

  /** A join would wait for a member that is down. If that member is due, and only lacks a node to take its replicas, this is the node. */
  #asSuccessor(member: TopologyMember): TopologyRequest | undefined {
    const { topology } = this.#context;
    const status = this.status();
    if (status === undefined || !needsNewNode(status)) return undefined;
    if (topology.has(machineOf(member.id))) return undefined;
    const id = status.nodes[0]!;
    const site = topology.siteOf(id);
    const successor = site === undefined ? member : { site, ...member };
    const request = { kind: 'replace', id, member: successor, isAutomatic: true } as const;
    return successor.site === site && this.isStillDue(request) ? request : undefined;
  }
}
