/**
 * Assembles a lane (`cluster/sites/lane.ts`): everything that runs key requests among one set of nodes.
 *
 * Each module declares the parts that it uses as an interface, in its `dependencies.ts`, and this class satisfies
 * them all. A module that serves the whole node is given the cluster's lane. The shared parts are copied into plain fields,
 * because each request reads them dozens of times.
 */

import type { Log } from '../../ports/log.ts';
import type { Storage } from '../../ports/storage.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { HedgeBudget } from '../../quorum/hedge.ts';
import type { PlanCache } from '../../quorum/plan.ts';
import type { PartitionReadiness } from '../../replica/partition-readiness.ts';
import type { Replica } from '../../replica/replica.ts';
import type { Topology } from '../../topology/topology.ts';
import type { LaneScope } from '../../wire/messages.ts';
import type { ListingRequests } from '../api/api.ts';
import type { NodeCounters } from '../api/counters.ts';
import type { CrossSlotMode, NodeLimits } from '../api/options.ts';
import type { Identity } from '../cluster/identity/identity.ts';
import type { PeerRecords } from '../cluster/identity/peer-records.ts';
import type { Links } from '../cluster/peers/links.ts';
import type { Policies } from '../cluster/policies/policies.ts';
import type { Sites } from '../cluster/sites/sites.ts';
import { Admission } from '../execution/admission/admission.ts';
import { LargeRequests } from '../execution/admission/large-requests.ts';
import type { Capacity } from '../execution/capacity/capacity.ts';
import type { KeyAccesses } from '../execution/capacity/key-accesses.ts';
import { OpenCollections } from '../execution/collections/open-collections.ts';
import type { Hints } from '../execution/hints.ts';
import type { ScriptRegistry } from '../execution/script-registry.ts';
import type { UpdateTable } from '../execution/transactions/transaction-table.ts';
import { TransactionTable } from '../execution/transactions/transaction-table.ts';
import type { SiblingComposer } from '../execution/versions/sibling-composer.ts';
import type { UnsafeUpdates } from '../leaderless/conflicts/unsafe-updates.ts';
import type { UnseenWrites } from '../leaderless/conflicts/unseen-writes.ts';
import type { LeaderlessLane } from '../leaderless/dependencies.ts';
import { LeaderlessPath } from '../leaderless/leaderless-path.ts';
import type { QuorumLane } from '../leaderless/quorum/dependencies.ts';
import type { GroupsContext } from '../logged/context.ts';
import type { Groups } from '../logged/groups.ts';
import type { RequestLane } from '../requests/dependencies.ts';
import { PathChoice } from '../requests/path-choice.ts';
import { Requests } from '../requests/requests.ts';
import type { InFlightRequests } from '../runtime/in-flight-requests.ts';
import type { StepScheduler } from '../runtime/step-scheduler.ts';
import type { Throttle } from '../runtime/throttle.ts';
import { KeyspaceRequests } from '../services/keyspace/keyspace-requests.ts';
import type { LocalScans } from '../services/keyspace/local-scans.ts';
import type { SharedParts } from './shared-parts.ts';

export interface LaneDependencies {
  readonly shared: SharedParts;
  readonly storage: Storage;
  readonly updates: UpdateTable;
  readonly scans: LocalScans;
  /** Creates the replicated logs, which all lanes share. */
  readonly makeGroups: (context: GroupsContext) => Groups;
  /** Schedules the end of the event-loop iteration. */
  readonly wake: () => void;
}

/** What a site's lane has in addition. */
export interface SiteParts {
  readonly clusterLane: NodeLane;
  readonly sites: Sites;
}

export class NodeLane implements RequestLane, LeaderlessLane {
  readonly self: NodeId;
  readonly limits: NodeLimits;
  readonly log: Log;
  readonly counters: NodeCounters;
  readonly replicaCount: number;
  readonly replica: Replica;
  readonly hints: Hints;
  readonly identity: Identity;
  readonly readiness: PartitionReadiness;
  readonly peerRecords: PeerRecords;
  readonly links: Links;
  readonly inFlight: InFlightRequests;
  readonly steps: StepScheduler;
  readonly siblings: SiblingComposer;
  readonly scripts: ScriptRegistry;
  readonly listings: ListingRequests;
  readonly unsafeUpdates: UnsafeUpdates;
  readonly unseenWrites: UnseenWrites;
  readonly capacity: Capacity;
  readonly accesses: KeyAccesses;
  readonly hedgeBudget: HedgeBudget;
  readonly throttle: Throttle;
  readonly policies: Policies;
  readonly now: () => number;
  readonly wall: () => number;
  readonly clusterLane: NodeLane;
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
    this.self = shared.self;
    this.limits = shared.limits;
    this.log = shared.log;
    this.counters = shared.counters;
    this.replicaCount = shared.replicaCount;
    this.replica = shared.replica;
    this.hints = shared.hints;
    this.identity = shared.identity;
    this.readiness = shared.readiness;
    this.peerRecords = shared.peerRecords;
    this.links = shared.links;
    this.inFlight = shared.inFlight;
    this.steps = shared.steps;
    this.siblings = shared.siblings;
    this.scripts = shared.scripts;
    this.listings = shared.listings;
    this.unsafeUpdates = shared.unsafeUpdates;
    this.unseenWrites = shared.unseenWrites;
    this.capacity = shared.capacity;
    this.accesses = shared.accesses;
    this.hedgeBudget = shared.hedgeBudget;
    this.throttle = shared.throttle;
    this.policies = shared.policies;
    this.now = shared.now;
    this.wall = shared.wall;
    const clusterLane = site?.clusterLane;
    this.clusterLane = clusterLane ?? this;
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
    this.large = new LargeRequests(this, wake);
    this.quorums = new LeaderlessPath(this, wake);
    this.admission = new Admission(this, shared.policies, this.quorums);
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
    this.quorums.endIteration();
  }
}
