/**
 * The lane of this node's site, which runs the requests for all keys that are not linearizable. It exists only in a
 * cluster with sites. See docs/internals/sites.md.
 */

import type { NodePorts } from './api/options.ts';
import type { FamilyHandler } from './cluster/peers/handler.ts';
import { Lane, type LaneDependencies } from './lane.ts';
import type { CompareLater } from './leaderless/relay/missed-rows.ts';
import { SiteHandler } from './leaderless/relay/site-handler.ts';
import { type MutableContext, makeSiteContext } from './make-context.ts';
import { PeerHandler } from './peer-handler.ts';

export class SiteLane extends Lane {
  readonly sites: SiteHandler;
  /** Receives the messages that are marked for the site lane. */
  readonly peers: PeerHandler;
  readonly #whole: Lane;

  constructor(whole: Lane, deps: LaneDependencies, ports: NodePorts, compareLater: CompareLater) {
    const { policies, wakeToSend: wake, scans } = deps;
    const site = (): MutableContext => context;
    const sites = new SiteHandler({ whole: whole.context, site, policies, compareLater, wake });
    const context = makeSiteContext(whole.context, sites.plans.ownTopology, sites.plans.own, sites, ports);
    super(context, deps);
    this.sites = sites;
    this.#whole = whole;
    this.peers = new PeerHandler(context, this.requests, scans, this.handlers, () => {});
    whole.context.missedAtSite = (name, slot, time) => sites.missed.add(name, slot, time);
    whole.context.nearPlans = sites.plans.own;
  }

  /** The handlers of the messages that belong to this lane. */
  get handlers(): readonly FamilyHandler[] {
    return [this.context.collections, this.sites];
  }

  /** Call it as soon as the whole lane has a new topology. */
  adoptTopology(): void {
    this.sites.plans.topologyChanged();
    this.context.topology = this.sites.plans.ownTopology;
    this.context.n = this.#whole.context.n;
  }
}
