/**
 * Gives each module that serves the whole node the parts that its `dependencies.ts` lists, and no others. Such a module cannot
 * reach the request path through its context. The constructor of `Services` passes it whatever else it calls.
 */

import type { Log } from '../../ports/log.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { PlanCache } from '../../quorum/plan.ts';
import type { Replica } from '../../replica/replica.ts';
import type { Topology } from '../../topology/topology.ts';
import type { NodeCounters } from '../api/counters.ts';
import type { CrossSlotMode, NodeLimits } from '../api/options.ts';
import type { Identity } from '../cluster/identity/identity.ts';
import type { TimestampContext } from '../cluster/identity/timestamps.ts';
import type { Links } from '../cluster/peers/links.ts';
import type { NodeLane } from './lane.ts';

/** What every module gets: the node's identity, clocks, links and rows, and the cluster as it is in the current epoch. */
class BaseContext implements TimestampContext {
  readonly self: NodeId;
  readonly limits: NodeLimits;
  readonly log: Log;
  readonly counters: NodeCounters;
  readonly now: () => number;
  readonly wall: () => number;
  readonly identity: Identity;
  readonly links: Links;
  readonly replica: Replica;
  readonly #clusterLane: NodeLane;

  constructor(clusterLane: NodeLane) {
    const { node } = clusterLane;
    this.self = node.self;
    this.limits = node.limits;
    this.log = node.log;
    this.counters = node.counters;
    this.now = node.now;
    this.wall = node.wall;
    this.identity = node.identity;
    this.links = node.links;
    this.replica = node.replica;
    this.#clusterLane = clusterLane;
  }

  get topology(): Topology {
    return this.#clusterLane.topology;
  }

  get n(): number {
    return this.#clusterLane.n;
  }

  get plans(): PlanCache {
    return this.#clusterLane.plans;
  }

  get nearPlans(): PlanCache {
    return this.#clusterLane.nearPlans;
  }

  get crossSlot(): CrossSlotMode {
    return this.#clusterLane.crossSlot;
  }

  get interSiteRoundTripMs(): number {
    return this.#clusterLane.interSiteRoundTripMs;
  }
}

export type Context<Parts> = BaseContext & Parts;

export function contextOf<Parts extends object>(clusterLane: NodeLane, parts: Parts): Context<Parts> {
  return Object.assign(new BaseContext(clusterLane), parts);
}
