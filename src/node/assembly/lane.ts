/**
 * Assembles a lane (`cluster/sites/lane.ts`): everything that runs key requests among one set of nodes.
 *
 * Each module of the request path declares the parts that it uses as an interface, in its `dependencies.ts`. A module that serves
 * the whole node is not given a lane, but a context of its own (`contexts.ts`).
 */

import type { Storage } from '../../ports/storage.ts';
import type { PlanCache } from '../../quorum/plan.ts';
import type { Topology } from '../../topology/topology.ts';
import type { LaneScope } from '../../wire/messages.ts';
import type { CrossSlotMode } from '../api/options.ts';
import type { Sites } from '../cluster/sites/sites.ts';
import { Admission } from '../execution/admission/admission.ts';
import { LargeRequests } from '../execution/admission/large-requests.ts';
import { OpenCollections } from '../execution/collections/open-collections.ts';
import { TransactionTable, type UpdateTable } from '../execution/transactions/transaction-table.ts';
import type { LeaderlessLane } from '../leaderless/dependencies.ts';
import { LeaderlessPath } from '../leaderless/leaderless-path.ts';
import type { QuorumLane } from '../leaderless/quorum/dependencies.ts';
import type { Groups } from '../logged/groups.ts';
import type { RequestLane } from '../requests/dependencies.ts';
import { PathChoice } from '../requests/path-choice.ts';
import { Requests } from '../requests/requests.ts';
import { KeyspaceRequests } from '../services/keyspace/keyspace-requests.ts';
import type { LocalScans } from '../services/keyspace/local-scans.ts';
import type { SharedParts } from './shared-parts.ts';

export interface LaneDependencies {
  readonly shared: SharedParts;
  readonly storage: Storage;
  readonly updates: UpdateTable;
  readonly scans: LocalScans;
  /** Creates the replicated logs, which all lanes share. */
  readonly makeGroups: (clusterLane: NodeLane) => Groups;
  /** Schedules the end of the event-loop iteration. */
  readonly wake: () => void;
}

/** What a site's lane has in addition. */
export interface SiteParts {
  readonly clusterLane: NodeLane;
  readonly sites: Sites;
}

export class NodeLane implements RequestLane, LeaderlessLane {
  // The parts that all lanes share.
  readonly node: SharedParts;
  readonly groups: Groups;

  // The lane's own parts.
  readonly scope: LaneScope;
  readonly plans: PlanCache;
  readonly sites: Sites | undefined;
  readonly collections: OpenCollections;
  readonly transactions: TransactionTable;
  readonly large: LargeRequests;
  readonly quorums: LeaderlessPath;
  readonly admission: Admission;
  readonly fallback: PathChoice;
  readonly requests: Requests;
  readonly keyspace: KeyspaceRequests;

  // Only the files of this folder change these.
  topology: Topology;
  n: number;
  crossSlot: CrossSlotMode;
  interSiteRoundTripMs = 0;
  nearPlans: PlanCache;
  missedAtSite: QuorumLane['missedAtSite'] = undefined;

  /** @param topology the lane's members as a cluster of their own */
  constructor(dependencies: LaneDependencies, topology: Topology, plans: PlanCache, site?: SiteParts) {
    const { shared, storage, updates, scans, makeGroups, wake } = dependencies;
    const clusterLane = site?.clusterLane;
    this.node = shared;
    this.scope = site === undefined ? 'cluster' : 'site';
    this.plans = plans;
    this.sites = site?.sites;
    this.topology = topology;
    this.n = clusterLane?.n ?? topology.read.siteListLength;
    this.crossSlot = clusterLane?.crossSlot ?? 'atomic';
    this.nearPlans = plans;
    this.collections = new OpenCollections(
      () => this,
      storage,
      wake,
      shared.limits.parts,
      clusterLane?.collections,
    );
    this.groups = clusterLane?.groups ?? makeGroups(this);
    this.transactions = new TransactionTable(this, shared.policies, updates);
    this.large = new LargeRequests(this.node, wake);
    this.quorums = new LeaderlessPath(this, wake);
    this.admission = new Admission(this, shared.policies, this.quorums.batches);
    this.fallback = new PathChoice(this, this.quorums);
    this.requests = new Requests(this, this.fallback, this.quorums);
    this.keyspace = new KeyspaceRequests(this, this.requests, scans);
  }

  tick(now: number): void {
    this.large.tick();
    this.quorums.tick(now);
  }

  /** Starts the requests that have waited for the end of the event-loop iteration. */
  endIteration(): void {
    this.large.endIteration();
    this.quorums.batches.endIteration();
  }
}
