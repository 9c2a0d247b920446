/**
 * The lane of this node's site, which runs the requests for all keys that are not linearizable, and its connection with the
 * other sites. It exists only in a cluster with sites. See docs/internals/sites.md.
 */

import type { FamilyHandler } from '../cluster/peers/handler.ts';
import type { CompareLater } from '../leaderless/relay/missed-rows.ts';
import { SiteHandler } from '../leaderless/relay/site-handler.ts';
import type { LaneDependencies } from './lane.ts';
import { NodeLane } from './lane.ts';
import { PeerHandler } from './message-dispatcher.ts';

export class Site {
  readonly lane: NodeLane;
  readonly sites: SiteHandler;
  /** Receives the messages that are marked for the site lane. */
  readonly peers: PeerHandler;

  constructor(clusterLane: NodeLane, dependencies: LaneDependencies, compareLater: CompareLater) {
    const { shared, wakeToSend: wake, scans } = dependencies;
    const { policies } = shared;
    const sites = new SiteHandler({
      whole: clusterLane,
      site: () => this.lane,
      policies,
      compareLater,
      wake,
    });
    this.sites = sites;
    this.lane = new NodeLane(dependencies, sites.plans.ownTopology, sites.plans.own, { clusterLane, sites });
    this.peers = new PeerHandler(this.lane, this.lane.requests, scans, this.handlers, () => {});
    clusterLane.missedAtSite = (name, slot, time) => sites.missed.add(name, slot, time);
    clusterLane.nearPlans = sites.plans.own;
  }

  /** The handlers of the messages that belong to this lane. */
  get handlers(): readonly FamilyHandler[] {
    return [this.lane.collections, this.sites];
  }

  /** Call it as soon as the cluster's lane has a new topology. */
  adoptTopology(): void {
    this.sites.plans.topologyChanged();
    this.lane.topology = this.sites.plans.ownTopology;
    this.lane.n = this.lane.clusterLane.n;
  }
}
