/**
 * Constructs and connects the services: the parts that run beside the requests, and of which a node has one each, whatever its lanes.
 * Each is given a context with the parts that it uses (`contexts.ts`).
 *
 * To add a service:
 *
 * 1. Give it a field, and construct it in the constructor below.
 * 2. Add it to `#listeners` there. It then receives ticks and membership changes (`NodeListener`), and the messages of its
 *    family if it is a `FamilyHandler`. Listeners get fewer ticks under load. A service that must keep pace with writes, like the
 *    sweep, is instead ticked by name in `event-loop.ts`.
 * 3. In `event-loop.ts`, add it to `#isBackgroundQuiet` if its work in progress needs frequent ticks, and to `endIteration` if
 *    it collects work during an iteration.
 * 4. If it watches rows, add it to `row-changes.ts`. If it loads or releases state, add it to `lifecycle.ts`.
 */

import type { CodedError } from '../../base/errors.ts';
import { MerkleForest } from '../../merkle/merkle-forest.ts';
import { isLinearizablePolicy } from '../../policy/policy.ts';
import { CONFIGURED_POLICIES_ENTRY } from '../../policy/policy-entries.ts';
import { SLOT_COUNT } from '../../ring/slots.ts';
import type { RowKey } from '../../rows/key.ts';
import type { RemovalContext } from '../../topology/removal-check.ts';
import type { Topology } from '../../topology/topology.ts';
import type { NodeApi } from '../api/api.ts';
import { NO_SIZE_LIMIT } from '../api/eviction.ts';
import { maintenanceMsLeft } from '../api/maintenance.ts';
import type { NodeOptions, NodePorts } from '../api/options.ts';
import { Agreement } from '../cluster/agreement/agreement.ts';
import type { AgreementContext } from '../cluster/agreement/dependencies.ts';
import { ClockRecovery } from '../cluster/clocks/clock-recovery.ts';
import { GossipHandler } from '../cluster/peers/gossip-handler.ts';
import type { FamilyHandler, NodeListener } from '../cluster/peers/handler.ts';
import { crossSlotModeOf } from '../cluster/policies/cross-slot-setting.ts';
import { PolicyHandler } from '../cluster/policies/policy-handler.ts';
import { Replacer } from '../cluster/replacement/replacer.ts';
import { isDecree } from '../cluster/state/cluster-state.ts';
import { StateHandler } from '../cluster/state/state-handler.ts';
import type { TopologyContext } from '../cluster/topology/dependencies.ts';
import { isNoReplicaEssential, mayPassOwnDisk } from '../cluster/topology/stalled-disk.ts';
import { TopologyHandler } from '../cluster/topology/topology-handler.ts';
import { HintHandler } from '../leaderless/handoff/hint-handler.ts';
import { OrphanMarks } from '../repair/anti-entropy/orphan-marks.ts';
import { RepairHandler } from '../repair/anti-entropy/repair-handler.ts';
import { RepairMarks } from '../repair/anti-entropy/repair-marks.ts';
import { RebalanceHandler } from '../repair/rebalancing/rebalance-handler.ts';
import { DiskLossDetector } from '../repair/recovery/disk-loss-detector.ts';
import { Rebuild, type RebuildSource } from '../repair/recovery/rebuild.ts';
import { RowRepairer } from '../repair/recovery/row-repair.ts';
import { AbandonedSeries } from '../repair/tombstones/abandoned-series.ts';
import type { TombstonesContext } from '../repair/tombstones/dependencies.ts';
import { ExpiryReaper } from '../repair/tombstones/expiry-reaper.ts';
import { HorizonHandler } from '../repair/tombstones/horizon-handler.ts';
import { PartCleaner } from '../repair/tombstones/part-cleaner.ts';
import { Sweep } from '../repair/tombstones/sweep.ts';
import type { Updates } from '../requests/updates.ts';
import { ChangeFeed } from '../services/changes/change-feed.ts';
import { ExpiryCounter } from '../services/events/expiry-counter.ts';
import { KeyEvents } from '../services/events/key-events.ts';
import type { EvictionContext } from '../services/eviction/dependencies.ts';
import { Evictor } from '../services/eviction/evictor.ts';
import { type MigratingOptions, type Migration, noMigration } from '../services/migration/migration.ts';
import { PubSubHandler } from '../services/pubsub/pubsub-handler.ts';
import { ScriptHandler } from '../services/scripts/script-handler.ts';
import { ReplacedValues } from '../services/snapshots/replaced-values.ts';
import { SnapshotHandler } from '../services/snapshots/snapshot-handler.ts';
import type { StatusContext } from '../services/status/dependencies.ts';
import { NodeReporter } from '../services/status/node-reporter.ts';
import { PrefixExpiries } from '../services/tracking/prefix-expiries.ts';
import { TrackingHandler } from '../services/tracking/tracking-handler.ts';
import { type Context, contextOf } from './contexts.ts';
import type { NodeLane } from './lane.ts';
import type { Lanes } from './lanes.ts';
import type { SharedParts } from './shared-parts.ts';

/** The calls from the services to the parts that are constructed later. */
export interface ServicesHost {
  readonly node: NodeApi;
  /** See `Lifecycle.adopt`. */
  adopt(topology: Topology): void;
  /** See `Lifecycle.updateAdmission`. */
  updateAdmission(): void;
  /** See `TopologyDependencies.drainClients`. */
  drainClients(): boolean;
}

export class Services {
  // The cluster.
  readonly clocks: ClockRecovery;
  readonly agreement: Agreement;
  readonly state: StateHandler;
  readonly topologyHandler: TopologyHandler;
  readonly replacer: Replacer;
  readonly policyHandler: PolicyHandler;

  // Repair.
  readonly hints: HintHandler;
  readonly repair: RepairHandler;
  readonly repairMarks: RepairMarks;
  readonly rowRepairer: RowRepairer;
  readonly diskLoss: DiskLossDetector;
  readonly horizon: HorizonHandler;
  readonly sweep: Sweep;
  readonly abandoned: AbandonedSeries;
  readonly cleaner: PartCleaner;
  readonly reaper: ExpiryReaper;
  readonly rebalancing: RebalanceHandler;

  // For clients and operators.
  readonly migration: Migration;
  readonly pubsub: PubSubHandler;
  readonly events: KeyEvents;
  readonly expiries: ExpiryCounter;
  readonly evictor: Evictor;
  readonly scripts: ScriptHandler;
  readonly tracking: TrackingHandler;
  readonly prefixExpiries: PrefixExpiries;
  readonly snapshots: SnapshotHandler;
  readonly replacedValues: ReplacedValues;
  readonly changes: ChangeFeed;
  readonly reporter: NodeReporter;

  /** The handlers of the message families of the cluster's lane. */
  readonly clusterHandlers: readonly FamilyHandler[];
  readonly #listeners: (FamilyHandler | NodeListener)[];
  readonly #ports: NodePorts;
  readonly #lanes: Lanes;

  constructor(
    options: MigratingOptions,
    ports: NodePorts,
    shared: SharedParts,
    lanes: Lanes,
    host: ServicesHost,
  ) {
    this.#ports = ports;
    this.#lanes = lanes;
    const { storage, clock, random, eventLoop } = ports;
    const { replica, links, policies, hints, readiness, peerRecords, inFlight, throttle } = shared;
    const { siblings, scripts, capacity, accesses, unsafeUpdates } = shared;
    const { clusterLane } = lanes;
    const { groups, collections } = clusterLane;
    const contextWith = <Parts extends object>(parts: Parts): Context<Parts> => contextOf(clusterLane, parts);
    const base = contextWith({});
    const tombstones = contextWith({ siblings, throttle, hints, clusterLane, groups });
    const recovery = contextWith({ readiness, peerRecords, clusterLane });
    const wake = (): void => eventLoop.wake();
    const damaged = (rowKey: RowKey): boolean => this.rowRepairer.damaged(rowKey);
    const forest = new MerkleForest();
    const orphanMarks = new OrphanMarks(clusterLane.topology.partitionCount);
    this.repairMarks = new RepairMarks(forest, orphanMarks);
    this.replacedValues = new ReplacedValues(storage, shared.now);

    const isClockConfirmed = (): boolean => links.isClockConfirmed(clock.monotonic(), clock.wall());
    this.sweep = new Sweep({
      context: tombstones,
      storage,
      // The sweep must not remove an expired key before the change feed has found it.
      isClockConfirmed: () => isClockConfirmed() && !this.events.needsExpiredRows(),
      isUnderPressure: () => this.evictor.isUnderPressure,
      rowDamaged: damaged,
      onSwept: (entries, isScrub) => {
        this.abandoned.onScanned(entries);
        for (const entry of isScrub ? entries : []) {
          this.expiries.observe(entry.key, entry.value);
          this.reaper.onScrubbed(entry);
        }
      },
    });
    this.abandoned = new AbandonedSeries(tombstones, storage, () => this.sweep.requestPass());
    this.abandoned.onFound = (head) => this.evictor.partsAbandoned(head);
    this.cleaner = new PartCleaner({
      context: tombstones,
      storage,
      abandoned: this.abandoned,
      onReclaimed: (bytes) => this.sweep.reclaimed(bytes),
      deleteExpired: (head, expireAt) => {
        if (expireAt < clock.wall() - this.sweep.expiredForMs && isClockConfirmed())
          this.evictor.deleteExpired(head);
      },
    });
    this.reaper = new ExpiryReaper({
      context: tombstones,
      storage,
      abandoned: this.abandoned,
      updates: this.#updates,
      mayRemove: () => this.#mayDelete && isClockConfirmed(),
    });

    this.agreement = this.#makeAgreement(base);
    this.state = this.#makeStateHandler(base, options, host);
    this.policyHandler = new PolicyHandler(contextWith({ inFlight, groups }), policies, this.state, {
      random,
      wake,
      sendRelays: () => lanes.sites?.sender.endIteration(),
      mayLack: (peer, time) =>
        this.repair.mayLack(peer, time) ||
        (lanes.sites?.missed.oldest(clusterLane.topology.siteOf(peer) ?? '') ?? Number.POSITIVE_INFINITY) <=
          time,
    });
    policies.onMetadata(() => {
      clusterLane.crossSlot = crossSlotModeOf(policies.metadata);
    });

    this.pubsub = new PubSubHandler(contextWith({ groups }), wake);
    this.scripts = new ScriptHandler(contextWith({ scripts }), storage, host.node);
    this.tracking = new TrackingHandler(contextWith({ readiness }), this.pubsub, (key, done) =>
      lanes.laneOf(key, {}).requests.reads.read(key, { isUntouched: true }, false, done, true),
    );
    this.prefixExpiries = new PrefixExpiries(contextWith({ throttle }), storage, this.tracking);
    this.#watchCopies(clusterLane);
    this.expiries = new ExpiryCounter(base, (bytes) => this.sweep.expired(bytes));
    this.events = new KeyEvents({
      context: contextWith({ policies }),
      storage,
      requestsOf: (key, requestOptions) => lanes.laneOf(key, requestOptions).requests,
      policies,
      pubsub: this.pubsub,
      options,
    });
    clusterLane.collections.onFieldsExpired = (head, areLast) => this.events.fieldsExpired(head, areLast);

    this.rowRepairer = new RowRepairer(recovery, policies);
    this.repair = new RepairHandler({
      context: contextWith({ throttle, readiness }),
      storage,
      forest,
      random,
      damaged,
    });
    const rebuild = new Rebuild(recovery, this.#rebuildSource());
    this.diskLoss = new DiskLossDetector(recovery, random, storage, rebuild, {
      onLoss: (isOnlyTail) => {
        this.state.store.rewrite();
        groups.members.lostData(isOnlyTail);
      },
      onAllLost: () => {
        this.agreement.votes.markLost();
        groups.members.lostData(false);
      },
      isAnyLogRecovering: () => groups.members.isAnyRecovering,
      hasLatestEpoch: () => this.topologyHandler.isCaughtUp,
    });
    this.hints = new HintHandler(
      contextWith({ hints, peerRecords, inFlight, throttle, clusterLane, groups }),
      hints,
      storage,
      wake,
    );

    this.snapshots = new SnapshotHandler(
      contextWith({ policies, readiness, inFlight, capacity, groups }),
      hints,
      this.replacedValues,
      random,
      wake,
    );
    this.changes = new ChangeFeed(
      contextWith({ policies, inFlight, steps: shared.steps, throttle, groups }),
      storage,
      (update, done) => this.state.change(update, done),
    );
    storage.onReopened = () => {
      shared.storedFeed.forgetEnds();
      this.changes.retention.measureAgain();
      this.snapshots.local.closeAll('storage was reopened');
      forest.markRange(0, SLOT_COUNT);
      replica.size.recount();
      orphanMarks.storageReopened();
      lanes.scans.indexes.storageReopened();
      hints.recount();
      this.diskLoss.storageReopened();
    };
    this.evictor = this.#makeEvictor(
      contextWith({ inFlight, capacity, accesses, throttle, groups, peerRecords }),
      options,
      wake,
    );

    const gossip = new GossipHandler(links, clusterLane.node.now);
    this.horizon = this.#makeHorizonHandler(tombstones, isClockConfirmed);
    this.rebalancing = new RebalanceHandler(contextWith({ hints, collections, throttle }), storage, {
      rebuild,
      repair: this.repair,
      orphans: orphanMarks,
      areIndexesHandedOver: () => lanes.all.every(({ collections }) => collections.isHandedOver()),
    });
    this.topologyHandler = this.#makeTopologyHandler(contextWith({ readiness, inFlight }), rebuild, host);
    this.replacer = this.#makeReplacer(contextWith({ readiness, inFlight }));
    this.clocks = new ClockRecovery(base, () => Math.max(replica.horizons.fenceMax, hints.rejectedUpTo));
    this.migration = (options.migration ?? noMigration)(contextWith({ peerRecords }), {
      storage,
      node: host.node,
      markIncomplete: () => groups.members.markIncomplete(),
      pendingChanged: () => host.updateAdmission(),
    });
    groups.environment.isSuspended = this.migration.isConverting;
    this.reporter = this.#makeReporter(contextWith({ readiness, inFlight, siblings, unsafeUpdates, groups }));

    // Ticks and membership changes reach the listeners in this order.
    this.#listeners = [
      gossip,
      this.migration,
      this.clocks,
      this.diskLoss,
      this.hints,
      this.repair,
      this.horizon,
      this.state,
      this.policyHandler,
      this.topologyHandler,
      this.replacer,
      this.rebalancing,
      clusterLane.collections,
      this.pubsub,
      this.events,
      this.scripts,
      this.tracking,
      this.prefixExpiries,
      groups,
      this.snapshots,
      this.changes,
      this.evictor,
    ];
    this.clusterHandlers = this.#listeners.filter((listener) => 'family' in listener);
  }

  /** The parts that are told of ticks and membership changes. The list grows when the site lane is added. */
  get listeners(): readonly NodeListener[] {
    return this.#listeners;
  }

  get hasManyTombstones(): boolean {
    return this.sweep.hasManyTombstones || this.evictor.hasManyTombstones;
  }

  /** Call it once, after `Lanes.addSiteLane`. */
  siteLaneAdded(siteLane: NodeLane): void {
    this.#listeners.push(...this.#lanes.siteHandlers);
    this.#watchCopies(siteLane);
  }

  /** Call it for each row that arrives by hinted handoff. */
  hintDelivered(slot: number): void {
    this.repair.hintDelivered(slot);
    this.evictor.hintDelivered();
  }

  /** Lets invalidations reach the copies of hot keys in a lane, which is the last that may have any. */
  #watchCopies({ quorums: { reads } }: NodeLane): void {
    // A client would cache a stale copy that no invalidation follows.
    reads.copies.isSuspended = () => this.tracking.hasClients;
    this.tracking.onPeerChange = (key) => reads.copies.invalidate(key);
  }

  /**
   * Returns the rebuild's data source, which copies a moving partition only once its log sends the new rows here.
   */
  #rebuildSource(): RebuildSource {
    const { clusterLane } = this.#lanes;
    const { repair } = this;
    const isNoReplicaEssential = (): boolean => this.#isNoReplicaEssential;
    return {
      get isNoReplicaEssential() {
        return isNoReplicaEssential();
      },
      get open() {
        return repair.open;
      },
      compare: (partition, peer, done, compareOptions) => {
        const compare = (error?: CodedError): void => {
          if (error !== undefined) {
            done(error, undefined);
            return;
          }
          repair.compare(partition, peer, done, compareOptions);
        };
        if (compareOptions.moves) clusterLane.groups.epochs.beforeCopy(partition, compare);
        else compare();
      },
    };
  }

  /** Runs the transactions of services, each in the lane of its key. */
  get #updates(): Pick<Updates, 'update'> {
    return {
      update: (key, name, args, options, ...rest) =>
        this.#lanes.laneOf(key, options).requests.updates.update(key, name, args, options, ...rest),
    };
  }

  /** False while the node is not serving, or may have missed a change of the policies. */
  get #mayDelete(): boolean {
    return this.#lanes.clusterLane.admission.isServing && !this.state.isCatchingUp;
  }

  #makeEvictor(
    context: EvictionContext,
    { sizeLimit = NO_SIZE_LIMIT }: NodeOptions,
    wake: () => void,
  ): Evictor {
    const lanes = this.#lanes;
    const { clusterLane } = lanes;
    return new Evictor({
      context: context,
      storage: this.#ports.storage,
      random: this.#ports.random,
      policies: clusterLane.node.policies,
      updates: this.#updates,
      configured: sizeLimit,
      mayEvict: () => this.#mayDelete,
      notify: (key) => this.events.publish(key, 'evicted'),
      flush: (done) => clusterLane.keyspace.flushes.flush({}, done, undefined),
      needsExpiredRows: () => this.events.needsExpiredRows(),
      onSwept: (entries) => this.abandoned.onScanned(entries),
      wake,
    });
  }

  #makeAgreement(context: AgreementContext): Agreement {
    const { clusterLane } = this.#lanes;
    return new Agreement(context, this.#ports.random, {
      position: () => {
        const { epoch, revision } = clusterLane.topology;
        return { epoch, revision: Math.max(revision, this.state.revision) };
      },
      isCaughtUp: () => this.topologyHandler.isCaughtUp && this.state.isCaughtUp,
      awaitsClusterId: () => this.state.affiliation.isUnnamed,
      unansweredCount: () => this.diskLoss.unansweredCount,
      beforeVote: () => this.state.store.write(),
      positionDiffers: (link, { epoch }) => {
        this.topologyHandler.proposedIn(link, epoch);
        this.state.sync.greet(link);
      },
      memoryOf: (link) => this.state.sync.reportOf(link)?.memory,
      chosen: (value) =>
        isDecree(value) ? this.state.sync.announce(value) : this.topologyHandler.chosen(value),
    });
  }

  #makeStateHandler(context: AgreementContext, options: NodeOptions, host: ServicesHost): StateHandler {
    return new StateHandler(context, options, this.#ports, this.agreement, {
      entriesChanged: () => {
        this.policyHandler.entriesChanged();
        host.updateAdmission();
      },
      changeSetting: (entry, value, done) => {
        if (entry === CONFIGURED_POLICIES_ENTRY) this.policyHandler.changeConfigured({ entry, value }, done);
        else this.state.change(() => new Map([[entry, value]]), done);
      },
    });
  }

  #makeTopologyHandler(context: TopologyContext, rebuild: Rebuild, host: ServicesHost): TopologyHandler {
    const lanes = this.#lanes;
    const { clusterLane } = lanes;
    const { storage, random, eventLoop } = this.#ports;
    const mayPassDisk = (topology: Topology): boolean =>
      mayPassOwnDisk(context, topology) && this.#isNoReplicaEssential;
    return new TopologyHandler(context, storage, random, this.agreement, {
      beforeStore: (before, topology) => {
        const { readiness } = clusterLane.node;
        const { changes } = readiness;
        rebuild.beforeTopologyChange(
          before,
          topology,
          clusterLane.groups.epochs.hasApplied(before?.epoch ?? 1),
        );
        if (readiness.changes !== changes && readiness.reason === 'lost')
          clusterLane.groups.members.markIncomplete();
      },
      adopt: (topology) => host.adopt(topology),
      isSettled: () =>
        !this.migration.isPending &&
        // The voters of the next epoch must have every earlier decree, or it could leave with the departing members.
        this.state.isCaughtUp &&
        this.rebalancing.isSettled &&
        (clusterLane.groups.epochs.isSettled ||
          (mayPassDisk(clusterLane.topology) && clusterLane.groups.epochs.needsNoReceipts)),
      mayPassDisk,
      removalContext: () => this.#removalContext(),
      isStillDue: (request) => this.replacer.isStillDue(request),
      isNewCluster: () => this.state.hasSeenFounding,
      isBusy: () => lanes.waiting > 0,
      drainClients: () => host.drainClients(),
      gossipChanged: () => {
        this.reporter.updateGossip();
        clusterLane.node.links.announce();
      },
      servingChanged: () => host.updateAdmission(),
      wake: () => eventLoop.wake(),
    });
  }

  #removalContext(): RemovalContext {
    const { node, n } = this.#lanes.clusterLane;
    return {
      rebuilding: this.reporter
        .members()
        .flatMap(({ id, rebuildingSince }) => (rebuildingSince > 0 ? id : [])),
      hasSiteQuorums: node.policies.list().some(({ policy }) => !isLinearizablePolicy(policy, n)),
    };
  }

  #makeReplacer(context: TopologyContext): Replacer {
    const { policies, capacity, replica } = this.#lanes.clusterLane.node;
    const { storage, diskFreeBytes } = this.#ports;
    return new Replacer(context, {
      request: (request, done) => this.topologyHandler.request(request, done),
      removalContext: () => this.#removalContext(),
      hasQuorum: (mayAnswer) => this.agreement.hasQuorum(mayAnswer),
      awaitsClusterId: () => this.state.affiliation.isUnnamed,
      policies: () => policies.list().map(({ policy }) => policy),
      maintenanceMsLeft: () => maintenanceMsLeft(this.state.entries, context.wall()),
      usage: () => ({
        storage: storage.stats(),
        diskFreeBytes: diskFreeBytes?.(),
        limit: capacity.limit,
        liveBytes: replica.size.liveBytes,
      }),
    });
  }

  #makeHorizonHandler(context: TombstonesContext, isClockConfirmed: () => boolean): HorizonHandler {
    const { clusterLane } = this.#lanes;
    return new HorizonHandler(context, {
      compare: (partition, peer, compared) => this.repair.compare(partition, peer, compared),
      hintsClosedUpToOf: (member) => this.reporter.hintsClosedUpToOf(member),
      isReady: (partition) => clusterLane.node.readiness.isAuthoritativeFor(partition),
      isClockConfirmed,
      needsExpiredRows: () => this.events.needsExpiredRows(),
      hasManyTombstones: () => this.hasManyTombstones,
    });
  }

  get #isNoReplicaEssential(): boolean {
    const { clusterLane } = this.#lanes;
    return isNoReplicaEssential(
      clusterLane,
      clusterLane.node.policies.list().map(({ policy }) => policy),
    );
  }

  #makeReporter(context: StatusContext): NodeReporter {
    const lanes = this.#lanes;
    const { clusterLane } = lanes;
    return new NodeReporter({
      context: context,
      storage: this.#ports.storage,
      oldestUndelivered: (site) => lanes.sites?.oldestUndelivered(site) ?? Number.POSITIVE_INFINITY,
      admissions: () => lanes.all.map(({ admission }) => admission),
      hints: this.hints,
      repair: this.repair,
      horizon: this.horizon,
      diskLoss: this.diskLoss,
      policies: clusterLane.node.policies,
      topologyHandler: this.topologyHandler,
      replacer: this.replacer,
      evictor: this.evictor,
    });
  }
}
