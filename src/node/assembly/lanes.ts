/**
 * The lanes of a node, and the choice among them. Every node has the cluster's lane. In a cluster with sites it also has the
 * lane of its own site, which runs the requests for all keys that are not linearizable. See docs/internals/sites.md.
 */

import { assert } from '../../base/assert.ts';
import type { ByteString } from '../../base/bytes.ts';
import type { Topology } from '../../topology/topology.ts';
import type { RequestOptions } from '../api/api.ts';
import type { NodeOptions, NodePorts } from '../api/options.ts';
import type { FamilyHandler } from '../cluster/peers/handler.ts';
import type { CompareLater } from '../leaderless/relay/missed-rows.ts';
import { SiteHandler } from '../leaderless/relay/site-handler.ts';
import { Groups, type GroupsDependencies } from '../logged/groups.ts';
import { laneOfKey } from '../requests/lane-choice.ts';
import { FlushBarrier } from '../services/keyspace/flush-barrier.ts';
import { LocalScans } from '../services/keyspace/local-scans.ts';
import { WriteBarrier } from '../services/keyspace/write-barrier.ts';
import { contextOf } from './contexts.ts';
import { type LaneDependencies, NodeLane } from './lane.ts';
import type { SharedParts } from './shared-parts.ts';

/** The calls from the lanes to the parts that are constructed later. */
export interface LanesHost {
  /** See `RepairHandler.compare`. */
  readonly compare: GroupsDependencies['compare'];
  readonly compareLater: CompareLater;
  /** See `Sweep.hasFlushedRows`. */
  readonly hasFlushedRows: () => boolean;
  /** See `NodeLoop.wakeToSend`. */
  readonly wakeToSend: () => void;
}

export class Lanes {
  /** The lane of all members. With sites, it serves only linearizable keys. */
  readonly clusterLane: NodeLane;
  /** The scans of local storage, which the lanes share. */
  readonly scans: LocalScans;

  // Only `addSiteLane` changes these.
  siteLane: NodeLane | undefined = undefined;
  /** The site lane's connection with the other sites. */
  sites: SiteHandler | undefined = undefined;
  /** The handlers of the site lane's message families. */
  siteHandlers: readonly FamilyHandler[] = [];
  /** The cluster's lane comes first. */
  all: readonly NodeLane[];

  readonly #dependencies: LaneDependencies;
  readonly #host: LanesHost;

  constructor(
    options: NodeOptions,
    ports: NodePorts,
    topology: Topology,
    shared: SharedParts,
    host: LanesHost,
  ) {
    const { storage, random, eventLoop } = ports;
    const { policies, readiness, peerRecords, inFlight, scripts, unseenWrites } = shared;
    const wake = (): void => eventLoop.wake();
    this.#host = host;
    const flushBarrier = new FlushBarrier(() => this.clusterLane);
    this.scans = new LocalScans(storage, shared.replica, shared.wall, wake, {
      requestBytesMax: shared.limits.requestBytesMax,
      now: shared.now,
      afterApplied: (...wait) => this.clusterLane.groups.unapplied.afterApplied(...wait),
      afterFlushes: (proceed) => flushBarrier.pass(proceed),
      afterBarrier: (proceed) => new WriteBarrier(this.listingLane(), proceed).start(),
      hasFlushedRows: host.hasFlushedRows,
    });
    this.#dependencies = {
      shared,
      storage,
      updates: options.updates,
      scans: this.scans,
      makeGroups: (lane) =>
        new Groups({
          context: contextOf(lane, {
            policies,
            readiness,
            peerRecords,
            inFlight,
            scripts,
            unseenWrites,
            storedFeed: shared.storedFeed,
            collections: lane.collections,
          }),
          storage,
          random,
          wake,
          lane: (scope) => (scope === 'site' && this.siteLane) || this.clusterLane,
          compare: host.compare,
        }),
      wake,
    };
    this.clusterLane = new NodeLane(this.#dependencies, topology, shared.clusterPlans);
    this.all = [this.clusterLane];
  }

  /** Creates the site lane. `Lifecycle` calls it once this node knows that the cluster has sites. */
  addSiteLane(): NodeLane {
    assert(this.siteLane === undefined, 'a node has at most one site lane');
    const { clusterLane } = this;
    const { policies, inFlight } = clusterLane.node;
    const sites: SiteHandler = new SiteHandler({
      context: contextOf(clusterLane, { inFlight }),
      siteLane: () => siteLane,
      policies,
      compareLater: this.#host.compareLater,
      wake: this.#host.wakeToSend,
    });
    const siteLane = new NodeLane(this.#dependencies, sites.plans.ownTopology, sites.plans.own, {
      clusterLane,
      sites,
    });
    clusterLane.missedAtSite = (name, slot, time) => sites.missed.add(name, slot, time);
    clusterLane.nearPlans = sites.plans.own;
    this.siteLane = siteLane;
    this.sites = sites;
    this.siteHandlers = [siteLane.collections, sites];
    this.all = [clusterLane, siteLane];
    policies.onMetadata(() => {
      siteLane.crossSlot = clusterLane.crossSlot;
    });
    return siteLane;
  }

  /** Installs a later epoch in the cluster's lane. */
  adoptInClusterLane(topology: Topology): void {
    const { clusterLane } = this;
    clusterLane.topology = topology;
    clusterLane.n = topology.read.siteListLength;
    clusterLane.plans.setTopology(topology);
  }

  /** Lets the site lane, if there is one, follow the epoch of the cluster's lane. */
  adoptInSiteLane(): void {
    const { siteLane, sites } = this;
    if (siteLane === undefined || sites === undefined) return;
    sites.plans.topologyChanged();
    siteLane.topology = sites.plans.ownTopology;
    siteLane.n = this.clusterLane.n;
  }

  /** Drops the cached plans of all lanes, because a peer's liveness or slowness has changed. */
  invalidatePlans(): void {
    this.clusterLane.plans.invalidate();
    this.sites?.plans.livenessChanged();
  }

  laneOf(key: ByteString, options: RequestOptions): NodeLane {
    return laneOfKey(this, key, options);
  }

  /** Returns the lane whose replicas list and count keys: that of the default policy, unless the request names another. */
  listingLane(options: RequestOptions = {}): NodeLane {
    return this.sites?.plans.isServing === true ? laneOfKey(this, '', options) : this.clusterLane;
  }

  /** The number of unanswered requests in the busier lane. */
  get waiting(): number {
    return Math.max(this.clusterLane.admission.waiting, this.siteLane?.admission.waiting ?? 0);
  }
}
