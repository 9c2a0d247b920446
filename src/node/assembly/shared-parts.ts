/** Constructs the parts that all lanes and services of a node share: the replica, the links, the in-flight requests and others. */

import { assert } from '../../base/assert.ts';
import type { TimestampOffset } from '../../causality/timestamp-offset.ts';
import type { Log } from '../../ports/log.ts';
import type { NodeId } from '../../ports/transport.ts';
import { HedgeBudget } from '../../quorum/hedge.ts';
import { PlanCache } from '../../quorum/plan.ts';
import { PartitionReadiness } from '../../replica/partition-readiness.ts';
import { Replica } from '../../replica/replica.ts';
import type { ReplicaOptions } from '../../replica/replica-options.ts';
import type { RowKey } from '../../rows/key.ts';
import type { Topology } from '../../topology/topology.ts';
import type { OwnDelays } from '../../wire/gossip-messages.ts';
import type { ListingRequests } from '../api/api.ts';
import { NodeCounters } from '../api/counters.ts';
import type { NodeLimits, NodeOptions, NodePorts } from '../api/options.ts';
import { Identity } from '../cluster/identity/identity.ts';
import { PeerRecords } from '../cluster/identity/peer-records.ts';
import { Detours } from '../cluster/peers/detours.ts';
import { type LinkEvents, Links, type LinkTransport } from '../cluster/peers/links.ts';
import { Policies } from '../cluster/policies/policies.ts';
import { Capacity } from '../execution/capacity/capacity.ts';
import { KeyAccesses } from '../execution/capacity/key-accesses.ts';
import { ScriptRegistry } from '../execution/script-registry.ts';
import { SiblingComposer } from '../execution/versions/sibling-composer.ts';
import { TypeConflictMonitor } from '../leaderless/conflicts/type-conflict-monitor.ts';
import { UnsafeUpdates } from '../leaderless/conflicts/unsafe-updates.ts';
import { UnseenWrites } from '../leaderless/conflicts/unseen-writes.ts';
import { HintRegistry } from '../leaderless/handoff/hint-registry.ts';
import { StoredFeed } from '../logged/feed/stored-feed.ts';
import { InFlightRequests } from '../runtime/in-flight-requests.ts';
import { StepScheduler } from '../runtime/step-scheduler.ts';
import { Throttle } from '../runtime/throttle.ts';
import type { FrameReceiver } from './frame-receiver.ts';

/** The share of the memory budget that the table of accesses may take. */
const accessTableShare = 1 / 32;

export interface SharedParts {
  readonly self: NodeId;
  readonly limits: NodeLimits;
  readonly log: Log;
  readonly counters: NodeCounters;
  readonly replicaCount: number;
  readonly replica: Replica;
  readonly hints: HintRegistry;
  readonly identity: Identity;
  readonly readiness: PartitionReadiness;
  readonly peerRecords: PeerRecords;
  /** The transport, with detours around faulty links. */
  readonly detours: Detours;
  readonly links: Links;
  /** The plans of the cluster's lane. */
  readonly clusterPlans: PlanCache;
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
  readonly storedFeed: StoredFeed;
  readonly now: () => number;
  readonly wall: () => number;
}

/** The calls from the shared parts to the parts that are constructed later. None is made during construction. */
export interface SharedPartsHost {
  readonly listings: ListingRequests;
  readonly watcher: NonNullable<ReplicaOptions['watcher']>;
  readonly linkEvents: LinkEvents;
  readonly rowDamaged: (rowKey: RowKey) => boolean;
  /** Returns true if the key is linearizable, so that all its writes take the log. */
  readonly usesConsensus: (rowKey: RowKey) => boolean;
  readonly receiver: () => FrameReceiver;
  readonly detourSearchFailed: () => void;
  /** See `NodeLoop.wakeToSend`. */
  readonly wakeToSend: () => void;
}

/** @param topology the epoch at startup */
export function makeSharedParts(
  options: NodeOptions,
  ports: NodePorts,
  topology: Topology,
  host: SharedPartsHost,
): SharedParts {
  const { limits } = options;
  const { storage, transport, log, clock, random, eventLoop } = ports;
  const counters = new NodeCounters();
  const identity = new Identity();
  const replica = new Replica({
    watcher: host.watcher,
    storage,
    durability: options.durability,
    log,
    now: () => clock.monotonic(),
    wake: () => eventLoop.wake(),
    commitMetadata: () => identity.clockRecord(),
    committed: () => identity.committed(),
    rowDamaged: host.rowDamaged,
    types: new TypeConflictMonitor(ports, limits, counters, identity.offset, host.usesConsensus),
    offset: identity.offset,
    partitionCount: topology.partitionCount,
  });
  const detours: Detours = new Detours(
    {
      self: options.id,
      members: topology.members,
      transport,
      limits,
      log,
      now: () => clock.monotonic(),
      roundTripMsOf: (peer): number => links.roundTripMsOf(peer),
    },
    {
      peerUp: (peer, version) => links.peerUp(peer, clock.monotonic(), version),
      peerDown: (peer, reason) => {
        links.peerDown(peer, reason, clock.monotonic());
        inFlight.peerLost(peer);
      },
      frame: (peer, frame) => host.receiver().receive(peer, frame),
      frameDamaged: (peer, error) => host.receiver().reject(peer, error),
      pathChanged: (peer, mayHaveLost) => {
        links.pathChanged(peer, clock.monotonic());
        if (mayHaveLost) host.receiver().sentFramesLost(peer);
      },
      searchFailed: host.detourSearchFailed,
    },
  );
  const links = makeLinks(
    options,
    ports,
    topology,
    { transport: detours, offset: identity.offset, replica },
    host.linkEvents,
    host.wakeToSend,
  );
  const inFlight = new InFlightRequests(random.u32());
  const clusterPlans = new PlanCache(options.id, topology, links);
  const hints = new HintRegistry({
    storage,
    replica,
    log,
    bytesMax: limits.hintBytesMax,
    marginMs: limits.horizonMarginMs,
  });
  return {
    self: options.id,
    replicaCount: topology.read.replicaCount,
    limits,
    log,
    replica,
    identity,
    readiness: new PartitionReadiness(topology.partitionCount),
    hints,
    peerRecords: new PeerRecords([...links.all()].map(({ member }) => member.id)),
    detours,
    links,
    clusterPlans,
    policies: new Policies(options.policies),
    storedFeed: new StoredFeed(storage, host.rowDamaged),
    inFlight,
    steps: new StepScheduler(
      inFlight,
      () => clock.monotonic(),
      () => eventLoop.wake(),
      limits.stepsPerSlice,
    ),
    siblings: new SiblingComposer(random),
    scripts: new ScriptRegistry(),
    listings: host.listings,
    unsafeUpdates: new UnsafeUpdates(options.familyOf),
    unseenWrites: new UnseenWrites(links),
    capacity: new Capacity(options.id, replica.size, limits),
    accesses: new KeyAccesses(
      clusterPlans,
      ports.storage,
      random,
      limits.memoryBudgetBytes * accessTableShare,
    ),
    hedgeBudget: new HedgeBudget(limits.hedgeShareMax),
    counters,
    now: () => clock.monotonic(),
    wall: () => clock.wall(),
    throttle: new Throttle(limits),
  };
}

interface LinkDependencies {
  readonly transport: LinkTransport;
  readonly offset: TimestampOffset;
  readonly replica: Replica;
}

/** Creates the links to the other members of a topology that includes this node. */
function makeLinks(
  options: NodeOptions,
  ports: NodePorts,
  topology: Topology,
  { transport, offset, replica }: LinkDependencies,
  events: LinkEvents,
  wake: () => void,
): Links {
  const { id, limits } = options;
  const { members, epoch } = topology;
  const { log, clock, random, eventLoop } = ports;
  const self = topology.member(id);
  assert(self !== undefined, 'a node is one of its members');
  const now = clock.monotonic();
  const ownDelays = (): OwnDelays => ({
    storageMs: Math.max(replica.writeTime.currentMs, ports.storage.syncOverdueMs ?? 0),
    busyMs: eventLoop.busyMs ?? 0,
  });
  const linked = { self, members, transport, ownDelays, random, limits, log, offset, now };
  const links = new Links(linked, events, wake);
  links.frames.epoch = epoch;
  return links;
}
