/** Constructs a node's replica, links, hint registry and the other parts that its lanes share. */

import { assert } from '../../base/assert.ts';
import type { TimestampOffset } from '../../causality/timestamp-offset.ts';
import type { Log } from '../../ports/log.ts';
import type { NodeId } from '../../ports/transport.ts';
import { HedgeBudget } from '../../quorum/hedge.ts';
import type { PlanCache } from '../../quorum/plan.ts';
import { PartitionReadiness } from '../../replica/partition-readiness.ts';
import { Replica } from '../../replica/replica.ts';
import type { ReplicaOptions } from '../../replica/replica-options.ts';
import type { RowKey } from '../../rows/key.ts';
import type { Topology } from '../../topology/topology.ts';
import type { OwnDelays } from '../../wire/gossip-messages.ts';
import type { ListingRequests } from '../api/api.ts';
import type { NodeCounters } from '../api/counters.ts';
import type { NodeLimits, NodeOptions, NodePorts } from '../api/options.ts';
import type { Identity } from '../cluster/identity/identity.ts';
import { PeerRecords } from '../cluster/identity/peer-records.ts';
import { type LinkEvents, Links, type LinkTransport } from '../cluster/peers/links.ts';
import { Policies } from '../cluster/policies/policy-table.ts';
import { Capacity } from '../execution/capacity/capacity.ts';
import { KeyAccesses } from '../execution/capacity/key-accesses.ts';
import { ScriptRegistry } from '../execution/script-registry.ts';
import type { Hints } from '../execution/versions/hints.ts';
import { SiblingComposer } from '../execution/versions/sibling-composer.ts';
import { TypeConflictMonitor } from '../leaderless/conflicts/type-conflict-monitor.ts';
import { UnsafeUpdates } from '../leaderless/conflicts/unsafe-updates.ts';
import { UnseenWrites } from '../leaderless/conflicts/unseen-writes.ts';
import { HintRegistry } from '../leaderless/handoff/hint-registry.ts';
import type { InFlightRequests } from '../runtime/in-flight-requests.ts';
import { StepScheduler } from '../runtime/step-scheduler.ts';
import { Throttle } from '../runtime/throttle.ts';

/** The share of the memory budget that the table of accesses may take. */
const accessTableShare = 1 / 32;

/** The inputs of `makeSharedParts`. */
export interface SharedDependencies {
  readonly listings: ListingRequests;
  readonly options: NodeOptions;
  readonly ports: NodePorts;
  /** The epoch at startup. */
  readonly topology: Topology;
  readonly replica: Replica;
  readonly hints: Hints;
  readonly identity: Identity;
  readonly links: Links;
  readonly plans: PlanCache;
  readonly inFlight: InFlightRequests;
  readonly counters: NodeCounters;
}

/** The replica's callbacks and dependencies. */
type ReplicaDependencies = Required<Pick<ReplicaOptions, 'watcher' | 'rowDamaged'>> & {
  readonly topology: Topology;
  readonly identity: Identity;
  readonly counters: NodeCounters;
  /** Returns true if the key is linearizable, so that all its writes take the log. */
  readonly usesConsensus: (rowKey: RowKey) => boolean;
};

/** Creates the local replica, which reports damaged rows and commits. */
export function makeReplica(options: NodeOptions, ports: NodePorts, deps: ReplicaDependencies): Replica {
  const { durability } = options;
  const { storage, log, eventLoop, clock } = ports;
  const { topology, identity, counters, watcher, rowDamaged, usesConsensus } = deps;
  return new Replica({
    watcher,
    storage,
    durability,
    log,
    now: () => clock.monotonic(),
    wake: () => eventLoop.wake(),
    commitMetadata: () => identity.clockRecord(),
    committed: () => identity.committed(),
    rowDamaged,
    types: new TypeConflictMonitor(ports, options.limits, counters, identity.offset, usesConsensus),
    offset: identity.offset,
    partitionCount: topology.partitionCount,
  });
}

interface LinkDependencies {
  readonly transport: LinkTransport;
  readonly offset: TimestampOffset;
  readonly replica: Replica;
}

/** Creates the links to the other members of a topology that includes this node. */
export function makeLinks(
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
  links.epoch = epoch;
  return links;
}

/** Creates the hint registry. */
export function makeHints(options: NodeOptions, { storage, log }: NodePorts, replica: Replica): HintRegistry {
  const { hintBytesMax: bytesMax, horizonMarginMs: marginMs } = options.limits;
  return new HintRegistry({ storage, replica, log, bytesMax, marginMs });
}

/** The parts that all lanes of a node share. */
export interface SharedParts {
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
}

export function makeSharedParts(deps: SharedDependencies): SharedParts {
  const { options, ports, topology, replica, hints, identity, links, plans, inFlight, counters } = deps;
  const { limits } = options;
  const { log, clock, random, eventLoop } = ports;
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
    links,
    policies: new Policies(options.policies),
    inFlight,
    steps: new StepScheduler(
      inFlight,
      () => clock.monotonic(),
      () => eventLoop.wake(),
      limits.stepsPerSlice,
    ),
    siblings: new SiblingComposer(random),
    scripts: new ScriptRegistry(),
    listings: deps.listings,
    unsafeUpdates: new UnsafeUpdates(options.familyOf),
    unseenWrites: new UnseenWrites(links),
    capacity: new Capacity(options.id, replica.size, limits),
    accesses: new KeyAccesses(plans, ports.storage, random, limits.memoryBudgetBytes * accessTableShare),
    hedgeBudget: new HedgeBudget(limits.hedgeShareMax),
    counters,
    now: () => clock.monotonic(),
    wall: () => clock.wall(),
    throttle: new Throttle(limits),
  };
}
