/**
 * Executes a plan and checks the result.
 *
 * 1. The nodes start, and found the cluster.
 * 2. Clients send requests while faults occur. Only safety is required, except in failover and liveness plans.
 * 3. All faults are healed, and the cluster must recover within a time limit (`sim/faults/recovery.ts`).
 * 4. Every key is read at R from every node, then at R=N, and all keys are listed.
 * 5. All processes are killed, under default settings by a power loss, and every key is read again.
 * 6. The oracles check the history and the disks.
 * 7. In some plans, final checks follow: a node restarts while keys expire, a few nodes fail for good while requests go on,
 *    counters fill the cache, all machines lose power, or keys are counted while a replica is behind.
 *
 * The folders of `sim/`:
 *
 * - `world/`: the simulated clock, network, disks and machines, on which the real nodes run.
 * - `plans/`: the plan that a seed determines: the cluster, its settings, its requests and its faults.
 * - `faults/`: fault injection, membership changes, and the recovery afterwards.
 * - `workloads/`: the clients and their requests.
 * - `final-checks/`: the experiments of step 7.
 * - `monitors/`: the history, and the measurements and invariants that are checked during a run.
 * - `oracles/`: the checks of the guarantees, after a run.
 * - `knobs/`: the product's thresholds, and the small values that plans give them.
 * - `mutants/`: deliberate bugs, as patches of the source, which show that the checks can fail.
 * - `scenarios/`: the interpreter of the scripted runs in `test/scenarios/`.
 * - `search/`: sweeps over seeds, searches for mutants, and the shrinking of a failing plan.
 * - `studies/`: runs with a driver of their own, for overload, scale and memory caches.
 */

import { ABBREVIATIONS } from '../src/adapters/abbreviations.ts';
import type { CodedError } from '../src/base/errors.ts';
import { writeAsUpdate } from '../src/commands/execution/write-if.ts';
import { oldPlacement } from '../src/migrate/old-placement.ts';
import { eventClassesOf } from '../src/node/api/events.ts';
import { NO_SIZE_LIMIT } from '../src/node/api/eviction.ts';
import { type Member, NODE_LIMITS_DEFAULT, type NodeOptions } from '../src/node/api/options.ts';
import { Node } from '../src/node/node.ts';
import { PolicyTable, policyFor } from '../src/policy/policy.ts';
import { type PlacementOptions, place } from '../src/ring/placement.ts';
import { SLOT_COUNT } from '../src/ring/slots.ts';
import type { Table } from '../src/ring/table.ts';
import { Churn, zonesOf } from './faults/churn.ts';
import { hasLargeClockJumps, type PlanFault } from './faults/faults.ts';
import { ForeignDisks } from './faults/foreign-disks.ts';
import { GrayNemesis } from './faults/gray-nemesis.ts';
import { Nemesis } from './faults/nemesis.ts';
import { Operator } from './faults/operator.ts';
import { Recovery } from './faults/recovery.ts';
import { checkBlackout, hasBlackout } from './final-checks/blackout.ts';
import { checkExpiryObservers, hasExpiryObservers } from './final-checks/expiry-observers.ts';
import { checkExpiryRestart, hasExpiryRestart } from './final-checks/expiry-restart.ts';
import { checkLaggingReplica, hasLaggingReplica } from './final-checks/lagging-replica.ts';
import { checkLostMajority, hasLostMajority } from './final-checks/lost-majority.ts';
import { checkOverfill } from './final-checks/overfill.ts';
import { checkPartialOutage } from './final-checks/partial-outage.ts';
import { SmallCacheKeys } from './final-checks/small-cache-keys.ts';
import { Coverage, type KeyCounts, type Tallies } from './monitors/coverage.ts';
import { watchEarlyParts } from './monitors/early-parts.ts';
import { FallbackMonitor } from './monitors/fallbacks.ts';
import { DiskMonitor, type Phase } from './monitors/history.ts';
import { withIndexCheck } from './monitors/kept-indexes.ts';
import { watchLongWork } from './monitors/long-work.ts';
import { overLimits } from './monitors/resource-limits.ts';
import { EDITED_PREFIX, StateMonitor } from './monitors/state-monitor.ts';
import { WriteCost } from './monitors/write-cost.ts';
import { ORACLES } from './oracles/all.ts';
import { checkFallbacks } from './oracles/fallbacks.ts';
import { isFaultFree } from './oracles/fault-free.ts';
import { CLOCK_UNCERTAINTY_MS, type Finding, INCONCLUSIVE, type RunRecord } from './oracles/oracle.ts';
import { FEED_PREFIX } from './plans/changes-plan.ts';
import { collectionKey, collectionRead } from './plans/collection-plan.ts';
import { PAUSE_MS_MAX } from './plans/liveness-plan.ts';
import {
  hasDefaultSettings,
  isLinearizablePlan,
  type Plan,
  type PlanOp,
  policyOfPlan,
} from './plans/plan.ts';
import { CLOCK_OFFSET_MAX_MS, finalTimeoutMsOf, slowdownOf, startMsOf } from './plans/plan-types.ts';
import { idOfNode } from './plans/process-plan.ts';
import { Backups } from './workloads/backups.ts';
import { BlockedWorkers, WORKER_KEYS } from './workloads/blocked-clients.ts';
import { ChangeFeed } from './workloads/change-feed.ts';
import { Client } from './workloads/client.ts';
import { Connections } from './workloads/connections.ts';
import { CACHE_PREFIX, Eviction } from './workloads/eviction.ts';
import { FEED_KEYS } from './workloads/feed-commands.ts';
import { LargeStrings } from './workloads/large-strings.ts';
import { LARGE_LIMITS, LargeValues } from './workloads/large-values.ts';
import { LongCommands } from './workloads/long-commands.ts';
import { OVERWRITTEN_KEYS, Overwrites } from './workloads/overwrites.ts';
import { PendingEntries } from './workloads/pending-entries.ts';
import { PIPELINE_STORED_KEYS, SMALL_PAIR_BYTES_MAX } from './workloads/pipeline-commands.ts';
import { Pipelines } from './workloads/pipelines.ts';
import { PolicyChanges } from './workloads/policy-changes.ts';
import { hasRenewals, RENEWED_KEYS, Renewals } from './workloads/renewals.ts';
import { StateChanges } from './workloads/state-changes.ts';
import { subscribe } from './workloads/subscriber.ts';
import { hasSubscriberCounts, SubscriberCounts } from './workloads/subscriber-counts.ts';
import { Transfers } from './workloads/transfers.ts';
import { Workload } from './workloads/workload.ts';
import { Cluster, type ClusterConfig, type Machine, type NodeFactory } from './world/cluster.ts';
import {
  greatestFlushMark,
  inspectFlushMarks,
  inspectKeys,
  inspectOrphans,
  inspectTopologies,
  type KeyState,
} from './world/inspection.ts';
import { groupsOf } from './world/leaders.ts';
import { Reachability } from './world/reachability.ts';
import { OPERATIONS } from './world/resp.ts';
import { Schedule } from './world/schedule.ts';
import { Trace, type TraceSink } from './world/trace.ts';

/** Abbreviates all fields and members of the workload. They then tie in their prefix. */
const abbreviations = { ...ABBREVIATIONS, nameBytesMin: 2, prefixBytes: 1 };

/** Creates a real node. */
export const NODE_FACTORY: NodeFactory = (options, ports) => new Node(options, ports);

/** An additional workload with its own checker, such as `sim/workloads/caches.ts`. */
export interface RunExtension {
  /** Called after the nodes were started. */
  begin(cluster: Cluster, schedule: Schedule): void;
  /** Called once all faults are healed and the replicas are equal. Returns the violations as messages. */
  check(): readonly string[];
}

export interface RunOptions {
  /** Receives the human-readable log. */
  readonly sink?: TraceSink;
  readonly extension?: RunExtension;
  /** Creates the nodes; `NODE_FACTORY` by default. */
  readonly nodes?: NodeFactory;
}

export interface RunResult {
  readonly plan: Plan;
  readonly findings: readonly Finding[];
  /** A message for each search that reached its limit. */
  readonly inconclusive: readonly string[];
  /** The keys that each oracle checked and skipped. */
  readonly coverage: KeyCounts;
  readonly tallies: Tallies;
  readonly hash: string;
  /** Full-stack events: delivered frames, storage completions, requests, ticks. */
  readonly events: number;
  readonly ops: number;
  readonly opsOk: number;
  /** Duration of the run in virtual milliseconds. */
  readonly virtualMs: number;
}

/** Interval between checks of resource limits. */
const boundsEveryUs = 100_000;

/** After healing, the nodes reconnect and catch up within this time. */
const SETTLING_US = 2_000_000;

const tables = new Map<string, Table>();

/** Returns the members `a`, `b`, … of a simulated cluster. */
export function simMembers(count: number, zones = 1, pairs = 0): Member[] {
  return Array.from({ length: count }, (_, i) => ({
    id: idOfNode(i, pairs),
    host: '127.0.0.1',
    respPort: 6371 + i,
    peerPort: 7371 + i,
    httpPort: 8371 + i,
    zone: zones === 1 ? 'z' : `z${i % zones}`,
    weight: 1,
  }));
}

/** Returns an initial table with few partitions, cached across runs. */
export function simTable(members: readonly Member[], options: PlacementOptions): Table {
  // JSON omits a style that is a function.
  const name = JSON.stringify([members, options, typeof options.style]);
  return tables.getOrInsertComputed(name, () =>
    place(undefined, members, { partitionCount: 32, ...options }),
  );
}

/** Returns the members of a plan, with its spares. */
function membersOf(plan: Plan): Member[] {
  const members = simMembers(plan.nodes + (plan.churn?.spares ?? 0), zonesOf(plan), plan.pairs);
  const { sites } = plan;
  return sites === undefined || sites.isNamedLater
    ? members
    : members.map((member, at) => ({ ...member, site: sites.ofNode[at]! }));
}

function tableOf(plan: Plan): Table {
  const { nodes, n, sites, churn } = plan;
  return simTable(membersOf(plan).slice(0, nodes), {
    replicaCount: n,
    sites: sites === undefined || sites.isNamedLater ? [] : sites.sites,
    style: churn?.isScattered ? oldPlacement : undefined,
  });
}

/** Returns a node's options for a plan. */
export function simOptions(plan: Plan, index: number): NodeOptions {
  const members = membersOf(plan);
  const { lingerMs: _, ...maintenance } = plan.maintenance;
  const hasEvictedEvents = plan.eviction !== undefined && !plan.eviction.isSilent;
  return {
    id: members[index]!.id,
    clusterName: 'simulation',
    // Only bootstrap nodes are listed. A spare receives the topology when it joins.
    members: members.slice(0, plan.nodes),
    table: tableOf(plan),
    policies: policiesOf(plan),
    // A file that names no policy would leave the decision to the edited ones.
    isPolicyNamed: plan.faults.some(({ kind }) => kind === 'edit'),
    sizeLimit: plan.eviction?.limit ?? NO_SIZE_LIMIT,
    durability: plan.durability,
    limits: {
      ...NODE_LIMITS_DEFAULT,
      requestTimeoutMs: plan.requestTimeoutMs,
      requestsMax: plan.requestsMax,
      siblingsMax: plan.siblings?.max ?? NODE_LIMITS_DEFAULT.siblingsMax,
      parts: plan.parts && plan.seed % 3 === 0 ? { ...plan.parts, abbreviations } : plan.parts,
      // Where collections have parts, commands pause after every step.
      stepsPerSlice: plan.parts?.partsPerIteration,
      warmUpMs: plan.warmUpMs,
      logBytesMax: plan.logBytesMax,
      busyEntries: plan.busyEntries,
      unstableBytesMax: plan.unstableBytesMax,
      droppedEntriesMax: plan.droppedEntriesMax,
      ...(plan.largeValues === undefined ? {} : LARGE_LIMITS),
      ...(plan.hasPipelines && plan.largeValues === undefined ? { pairBytesMax: SMALL_PAIR_BYTES_MAX } : {}),
      loanIdleMs: plan.transfers?.loanIdleMs,
      vectorEntriesKept: 2,
      ...maintenance,
      // Two clocks with 200 ms of skew and some drift may be 450 ms apart.
      clockOffsetMaxMs: CLOCK_OFFSET_MAX_MS,
    },
    updates: OPERATIONS,
    crossSlot: plan.isSplit ? 'split' : 'atomic',
    writeAsUpdate,
    events: eventClassesOf((plan.notifications?.events ?? '') + (hasEvictedEvents ? 'Ee' : ''))!,
  };
}

function policiesOf(plan: Plan): PolicyTable {
  const home = plan.sites?.home;
  const policy = home === undefined ? policyOfPlan(plan) : { ...policyOfPlan(plan), home };
  const majority = (plan.n >> 1) + 1;
  // The plan's W bounds the machines that lose data.
  const feed = { prefix: FEED_PREFIX, policy: { r: majority, w: Math.max(majority, plan.w), strict: true } };
  const rules = plan.changes === undefined || isLinearizablePlan(plan) ? [] : [feed];
  if (plan.eviction === undefined) return new PolicyTable(policy, rules, plan.n);
  const cache = { prefix: CACHE_PREFIX, policy: { ...policy, evict: true } };
  return new PolicyTable({ ...policy, evict: false }, [cache, ...rules], plan.n);
}

/** Returns the policies of an edited configuration. */
function editedPoliciesOf(plan: Plan): PolicyTable {
  const { defaultPolicy, rules, n } = policiesOf(plan);
  // While the change feed is on, a policy that would bring keys under it is refused.
  const policy = policyFor(plan.strict || plan.changes !== undefined ? 'PA/EL' : 'PC/EC', n);
  return new PolicyTable(defaultPolicy, [...rules, { prefix: EDITED_PREFIX, policy }], n);
}

/** Executes a plan and runs the oracles. */
export function runPlan(plan: Plan, options: RunOptions = {}): RunResult {
  return new Run(plan, options).execute();
}

/**
 * Returns the time until which a fault extends the fault phase. Freezes and outages run their full length;
 * healing may cut other faults short.
 */
function awaitedUntilMs({ kind, atMs, forMs }: PlanFault): number {
  if (kind === 'outage') return atMs + forMs + 500;
  return atMs + (kind === 'freeze' ? forMs : Math.min(forMs, 300));
}

class Run {
  readonly #plan: Plan;
  readonly #schedule = new Schedule();
  readonly #trace: Trace;
  readonly #cluster: Cluster;
  readonly #reachability: Reachability;
  readonly #diskMonitor = new DiskMonitor();
  readonly #workload: Workload;
  readonly #nemesis: Nemesis;
  readonly #operator: Operator;
  readonly #foreignDisks: ForeignDisks | undefined;
  readonly #stateMonitor: StateMonitor;
  readonly #stateChanges: StateChanges | undefined;
  readonly #grayNemesis: GrayNemesis | undefined;
  readonly #recovery: Recovery;
  readonly #churn: Churn;
  readonly #backups: Backups | undefined;
  readonly #transfers: Transfers | undefined;
  readonly #eviction: Eviction | undefined;
  readonly #client: Client;
  readonly #overwrites: Overwrites | undefined;
  readonly #connections: Connections | undefined;
  readonly #pipelines: Pipelines | undefined;
  readonly #renewals: Renewals | undefined;
  readonly #smallKeys: SmallCacheKeys | undefined;
  readonly #longCommands: LongCommands | undefined;
  readonly #pendingEntries: PendingEntries | undefined;
  readonly #largeStrings: LargeStrings | undefined;
  readonly #largeValues: LargeValues | undefined;
  readonly #policyChanges: PolicyChanges | undefined;
  readonly #workers: BlockedWorkers | undefined;
  readonly #feed: ChangeFeed | undefined;
  readonly #coverage = new Coverage();
  /** The number of register keys in use, and the keys of collections. */
  #keys: number;
  readonly #collections: ReadonlySet<number>;
  readonly #limitViolations: string[] = [];
  readonly #indexFindings: Finding[] = [];
  readonly #extension: RunExtension | undefined;

  constructor(plan: Plan, options: RunOptions) {
    this.#plan = plan;
    this.#extension = options.extension;
    this.#keys = plan.keys;
    this.#collections = new Set(plan.ops.flatMap(({ kind, key }) => (kind === 'collection' ? [key] : [])));
    this.#trace = new Trace(options.sink);
    const config: ClusterConfig = {
      seed: plan.seed,
      ids: membersOf(plan).map((member) => member.id),
      bootstrapNodes: plan.nodes,
      clocks: plan.clocks,
      network: plan.network,
      disk: plan.disk,
      optionsOf: (index: number) => ({
        ...simOptions(plan, index),
        ...(this.#cluster.machines[index]!.isConfigEdited ? { policies: editedPoliciesOf(plan) } : {}),
        limits: { ...simOptions(plan, index).limits, ...this.#churn.limits },
        updates: this.#longCommands?.operationsFor(this.#cluster.machines[index]!) ?? OPERATIONS,
      }),
      tickUs: plan.tickMs * 1000,
      iterationUs: plan.iterationUs,
    };
    const nodes = withIndexCheck(options.nodes ?? NODE_FACTORY, this.#indexFindings);
    this.#cluster = new Cluster(this.#schedule, this.#trace, config, nodes);
    this.#reachability = new Reachability(this.#schedule, this.#cluster);
    for (const machine of this.#cluster.machines) {
      machine.disk.onEntry = (key, value) => {
        this.#diskMonitor.entry(this.#schedule.now, key, value);
        this.#eviction?.entry(key, value);
        this.#smallKeys?.entry(key, value);
      };
    }
    this.#workload = new Workload(this.#schedule, this.#trace, this.#cluster, plan);
    this.#diskMonitor.reAdded = this.#workload.reAdded;
    this.#diskMonitor.earlyElements = watchEarlyParts(this.#cluster, plan);
    this.#diskMonitor.isStaging = plan.parts?.unstagedPartsMax !== undefined;
    this.#foreignDisks = plan.faults.some(({ kind }) => kind === 'foreign')
      ? new ForeignDisks(
          this.#schedule,
          this.#trace,
          this.#cluster,
          { ...config, optionsOf: (index) => simOptions(plan, index) },
          nodes,
        )
      : undefined;
    this.#nemesis = new Nemesis(this.#schedule, this.#trace, this.#cluster, plan, this.#foreignDisks);
    this.#operator = new Operator(this.#schedule, this.#trace, this.#cluster, plan);
    this.#grayNemesis = plan.liveness && new GrayNemesis(this.#schedule, this.#trace, this.#cluster, plan);
    this.#churn = new Churn(
      this.#schedule,
      this.#trace,
      this.#cluster,
      plan,
      membersOf(plan),
      this.#coverage,
    );
    this.#backups =
      plan.backups && new Backups(this.#schedule, this.#trace, this.#cluster, plan, this.#coverage);
    this.#transfers = plan.transfers && new Transfers(this.#schedule, this.#trace, this.#cluster, plan);
    this.#eviction = plan.eviction && new Eviction(this.#schedule, this.#trace, this.#cluster, plan);
    this.#client = new Client(this.#schedule, this.#trace, this.#cluster, slowdownOf(plan));
    this.#stateMonitor = new StateMonitor(this.#schedule, this.#trace, this.#cluster, plan);
    this.#stateChanges =
      plan.stateChanges && new StateChanges(this.#client, this.#trace, plan, this.#stateMonitor);
    this.#overwrites = plan.hasOverwrites ? new Overwrites(this.#client, plan) : undefined;
    this.#connections = plan.hasConnections && new Connections(this.#client, plan);
    this.#pipelines = plan.hasPipelines && new Pipelines(this.#client, this.#trace, this.#workload, plan);
    this.#renewals = hasRenewals(plan) ? new Renewals(this.#client, plan) : undefined;
    this.#smallKeys = plan.eviction?.hasSmallKeys ? new SmallCacheKeys(this.#client, plan) : undefined;
    this.#longCommands = plan.longCommands && new LongCommands(this.#client, plan);
    this.#pendingEntries = plan.pendingEntries && new PendingEntries(this.#client, plan);
    this.#largeStrings = plan.largeStrings && new LargeStrings(this.#client, plan);
    this.#largeValues = plan.largeValues && new LargeValues(this.#client, plan, this.#reachability.health);
    this.#policyChanges = plan.policyChanges ? new PolicyChanges(this.#client, plan) : undefined;
    this.#workers = plan.hasBlockedClients && new BlockedWorkers(this.#client, plan);
    this.#feed =
      plan.changes && new ChangeFeed(this.#client, this.#trace, this.#workload, plan, this.#coverage);
    this.#recovery = new Recovery(
      this.#schedule,
      this.#cluster,
      this.#workload,
      plan,
      tableOf(plan),
      this.#churn,
    );
  }

  execute(): RunResult {
    const plan = this.#plan;
    const reachability = this.#reachability;
    const { health } = reachability;
    reachability.watch();
    const longWork = watchLongWork(this.#schedule, this.#cluster);
    const { fallbacks } = new FallbackMonitor(this.#schedule, this.#trace, this.#cluster, plan, reachability);
    const cost = new WriteCost(this.#schedule, this.#cluster, plan);
    if (isFaultFree(plan)) cost.calmSince = 0;
    for (const machine of this.#cluster.present) this.#cluster.start(machine.index);
    const startMs = startMsOf(plan);
    for (const { kind, node, atMs } of plan.churn?.changes ?? [])
      if (kind === 'join' || kind === 'leave')
        health.add(node, kind === 'join' ? 'joining' : 'leaving', (startMs + atMs) * 1000);
    this.#nemesis.begin(startMs);
    this.#grayNemesis?.begin(startMs);
    this.#churn.begin(startMs);
    this.#workload.begin(startMs);
    this.#backups?.begin(startMs);
    this.#transfers?.begin(startMs);
    this.#eviction?.begin(startMs);
    this.#overwrites?.begin(startMs);
    this.#connections?.begin(startMs);
    this.#pipelines?.begin(startMs);
    this.#feed?.begin(startMs);
    this.#renewals?.begin(startMs);
    this.#longCommands?.begin(startMs);
    const policyChangesMs = this.#policyChanges?.begin(startMs) ?? 0;
    this.#workers?.begin(startMs);
    const largeStringsMs = this.#largeStrings?.begin(startMs) ?? 0;
    const pendingEntriesMs = this.#pendingEntries?.begin(startMs) ?? 0;
    const largeValuesMs = this.#largeValues?.begin(startMs) ?? 0;
    const stateChangesMs = this.#stateChanges?.begin(startMs) ?? 0;
    this.#extension?.begin(this.#cluster, this.#schedule);
    const subscriber = plan.notifications?.subscriber;
    const expiryEvents = subscriber === undefined ? [] : subscribe(this.#schedule, this.#cluster, subscriber);
    const subscriberCounts = new SubscriberCounts(this.#schedule, this.#cluster, this.#coverage);
    // An extension may run nodes of an earlier release, which announce no counts.
    if (hasSubscriberCounts(plan) && this.#extension === undefined) subscriberCounts.begin();
    this.#watchBounds();
    this.#operator.watch();
    const lastMs = Math.max(
      largeValuesMs,
      largeStringsMs,
      pendingEntriesMs,
      stateChangesMs,
      policyChangesMs,
      plan.backups?.forMs ?? 0,
      plan.transfers?.forMs ?? 0,
      plan.eviction?.forMs ?? 0,
      ...plan.ops.map((op) => op.atMs),
      ...(plan.churn?.changes ?? []).map(({ atMs, absence }) => atMs + Math.min(absence?.forMs ?? 300, 7000)),
      ...plan.faults.map(awaitedUntilMs),
    );
    this.#advance(startMs + lastMs + 20);
    subscriberCounts.end();
    if (plan.liveness !== undefined) this.#awaitService();
    const chaosEndedAt = this.#schedule.now;
    const chaosEnded = this.#states();
    const liveness = this.#grayNemesis?.heal();
    for (const { unhealthy, at, until } of liveness?.onsets ?? [])
      for (const node of unhealthy) health.add(node, 'degraded', at, until);
    this.#nemesis.healAll();
    cost.calmSince = Math.min(cost.calmSince, chaosEndedAt + SETTLING_US);
    this.#churn.healed();
    this.#cluster.network.limitsQueuesBetweenSites = false;
    // Knobs divide a message into so many frames that a short queue would overflow for ever.
    this.#cluster.network.ignoresQueueLimit = plan.knobs !== undefined;
    this.#feed?.healed();
    this.#transfers?.settle();
    this.#pipelines?.settle();
    this.#feed?.writers.settle();
    this.#client.settle();
    const leftovers = this.#recovery.await(this.#schedule.now);
    this.#advance(plan.maintenance.lingerMs);
    this.#detectDamage();
    // One anti-entropy session can fill a connection of eight frames, and a broken connection fails reads
    // that need every node. Recovery had to work under that limit, but from here on all requests must
    // succeed.
    this.#cluster.network.ignoresQueueLimit = true;
    this.#eviction?.settle();
    const workerFindings = this.#workers?.end() ?? [];
    this.#longCommands?.settle();
    if ((this.#workers ?? this.#longCommands) !== undefined)
      leftovers.push(...this.#recovery.await(this.#schedule.now));
    this.#quiesce();
    // The feed records an expiry with a write, which may have begun just now.
    if (this.#feed !== undefined) leftovers.push(...this.#recovery.await(this.#schedule.now));
    const recovered = this.#states();
    if (this.#transfers !== undefined) {
      // A listing whose request was dropped holds up the wide leader until it times out.
      this.#awaitIdle();
      this.#transfers.probe();
      // A replica may miss a transfer, and no read at R=N follows for the accounts.
      leftovers.push(...this.#recovery.await(this.#schedule.now));
    }
    this.#probe();
    if (this.#stateChanges !== undefined) this.#awaitDisks();
    this.#stateChanges?.finish();
    // Its writes reach the other sites later.
    if (plan.sites !== undefined) leftovers.push(...this.#recovery.await(this.#schedule.now));
    this.#readAll('quorum');
    const beforeRepair = this.#states();
    this.#readAll('repair');
    leftovers.push(...this.#drain());
    this.#quiesce();
    const afterRepair = this.#states();
    leftovers.push(...(this.#extension?.check() ?? []));
    const backupFindings = this.#backups?.check(fallbacks) ?? [];
    const evictionFindings = this.#eviction?.check() ?? [];
    const scannedAtMs = this.#cluster.present[0]!.clock.wall();
    const { scanned, counted } = this.#list();
    leftovers.push(...this.#awaitIdle());
    // Its transactions would be missing from the states that the listing is compared with.
    backupFindings.push(...(this.#backups?.checkUnderWrites() ?? []));
    const stressFindings = [
      ...(this.#longCommands?.check() ?? []),
      ...(this.#largeStrings?.check() ?? []),
      ...(this.#pendingEntries?.check() ?? []),
      ...(this.#largeValues?.check(fallbacks) ?? []),
      ...(this.#policyChanges?.check(fallbacks) ?? []),
      ...workerFindings,
      ...(this.#workers?.check(fallbacks) ?? []),
      ...cost.check(),
    ];
    this.#feed?.checkHistory(this.#histories());
    this.#connections?.checkReplies();
    this.#smallKeys?.beforeKill();
    for (const { index } of this.#cluster.present) {
      if (hasDefaultSettings(plan)) this.#cluster.losePower(index);
      else this.#cluster.crash(index);
    }
    this.#advance(10);
    this.#cluster.network.ignoresQueueLimit = plan.knobs !== undefined;
    leftovers.push(...this.#recovery.await(this.#schedule.now));
    this.#cluster.network.ignoresQueueLimit = true;
    this.#readAll('restart');
    this.#transfers?.audit();
    this.#overwrites?.readAll();
    this.#connections?.readAll();
    this.#pipelines?.readAll();
    leftovers.push(...(this.#pipelines?.faults ?? []));
    this.#rewrite();
    const feedFindings = this.#feed?.checkAgain() ?? [];
    leftovers.push(...this.#quiesce());
    const stateFindings = [
      ...this.#stateMonitor.awaitConvergence(),
      ...(this.#stateChanges?.check(this.#coverage) ?? []),
    ];
    this.#awaitSameEpoch();
    const record: RunRecord = {
      plan,
      ...this.#histories(),
      diskMonitor: this.#diskMonitor,
      expiryEvents,
      fallbacks: [...fallbacks],
      health,
      longWork,
      wasCutOff: (node, member, since, until) =>
        reachability.wasCutOff(
          node,
          this.#cluster.machines.findIndex(({ id }) => id === member),
          since,
          until,
        ),
      lackedMajority: (node, since, until) =>
        reachability.mostMissed(node, since, until) > plan.n - Math.max(plan.r, plan.w, (plan.n >> 1) + 1),
      liveness,
      coverage: this.#coverage,
      chaosEndedAt,
      chaosEnded,
      recovered,
      beforeRepair,
      afterRepair,
      flushMarks: inspectFlushMarks(this.#cluster),
      flushMark: greatestFlushMark(inspectFlushMarks(this.#cluster)),
      scanned,
      counted,
      scannedAtMs,
      faults: this.#cluster.faults,
      topologies: inspectTopologies(this.#cluster),
      orphans: inspectOrphans(this.#cluster),
      epochConflicts: this.#cluster.wasForced ? [] : [...this.#cluster.epochConflicts],
      leftovers: [...leftovers, ...this.#limitViolations],
    };
    const findings = [...ORACLES.flatMap((oracle) => oracle(record)), ...backupFindings, ...evictionFindings];
    findings.push(...(this.#connections?.check(record) ?? []), ...feedFindings, ...subscriberCounts.findings);
    findings.push(...stressFindings, ...this.#indexFindings, ...this.#lastPhase(), ...this.#operator.check());
    findings.push(...stateFindings, ...this.#stateMonitor.check(), ...(this.#foreignDisks?.check() ?? []));
    findings.push(...checkFallbacks({ fallbacks: fallbacks.slice(record.fallbacks.length) }));
    if (plan.changes !== undefined) this.#coverage.tally('seeds with the change feed');
    return {
      plan,
      findings: findings.filter(({ oracle }) => oracle !== INCONCLUSIVE),
      inconclusive: findings
        .filter(({ oracle }) => oracle === INCONCLUSIVE)
        .map(({ text }) => text.split('\n')[0]!),
      coverage: record.coverage.counts,
      tallies: record.coverage.tallies,
      hash: this.#trace.hash,
      events: this.#trace.events,
      ops: record.history.length,
      opsOk: record.history.filter((op) => op.outcome === 'ok').length,
      virtualMs: this.#schedule.now / 1000,
    };
  }

  #histories(): Pick<RunRecord, 'history' | 'transfers' | 'overwrites' | 'pipelines'> {
    return {
      history: this.#workload.history,
      transfers: this.#transfers?.history ?? [],
      overwrites: this.#overwrites?.history ?? [],
      pipelines: this.#pipelines?.history ?? [],
    };
  }

  /** Keeps the faults of a liveness plan until every request is answered and every restart has ended, or they are late. */
  #awaitService(): void {
    const deadline = this.#schedule.now + 2 * PAUSE_MS_MAX * 1000;
    const isWaiting = (): boolean =>
      this.#workload.pending > 0 ||
      this.#transfers?.history.some(({ outcome }) => outcome === 'pending') === true;
    while ((isWaiting() || this.#grayNemesis!.isRestarting) && this.#schedule.now < deadline)
      this.#advance(20);
  }

  /** Runs the checks that change what the oracles have seen. The last leaves the cluster unhealthy. */
  #lastPhase(): Finding[] {
    const { faults } = this.#cluster;
    const faultsBefore = faults.length;
    const findings = [...(this.#renewals?.check() ?? []), ...(this.#smallKeys?.check() ?? [])];
    if (hasExpiryObservers(this.#plan)) findings.push(...checkExpiryObservers(this.#client, this.#plan));
    if (hasExpiryRestart(this.#plan)) findings.push(...checkExpiryRestart(this.#client, this.#plan));
    if (this.#plan.hasPartialOutage)
      findings.push(...checkPartialOutage(this.#client, this.#plan, this.#coverage));
    else if (this.#smallKeys !== undefined) findings.push(...this.#eviction!.checkCounters(this.#client));
    else if (hasBlackout(this.#plan)) findings.push(...checkBlackout(this.#client, this.#plan));
    else if (hasLostMajority(this.#plan))
      findings.push(...checkLostMajority(this.#client, this.#operator, this.#plan));
    else if (hasLaggingReplica(this.#plan)) findings.push(...checkLaggingReplica(this.#client, this.#plan));
    if (this.#eviction !== undefined && !this.#plan.hasPartialOutage && !hasBlackout(this.#plan))
      findings.push(...checkOverfill(this.#client, this.#plan));
    for (const text of faults.slice(faultsBefore)) findings.push({ oracle: 'machine', text });
    return findings;
  }

  /**
   * Waits until all nodes have the same epoch. A voter that lost its disk is reinstated over two epochs, and
   * the last may still be propagating.
   */
  #awaitSameEpoch(): void {
    const deadline = this.#schedule.now + finalTimeoutMsOf(this.#plan) * 1000;
    const epochs = (): number =>
      new Set(inspectTopologies(this.#cluster).map(({ topology }) => topology.epoch)).size;
    while (epochs() > 1 && this.#schedule.now < deadline) this.#advance(20);
  }

  /** Periodically checks resource limits, throughout the run. */
  #watchBounds(): void {
    for (const machine of this.#cluster.present) {
      for (const text of overLimits(machine, this.#plan)) {
        if (!this.#limitViolations.includes(text)) this.#limitViolations.push(text);
      }
    }
    this.#schedule.after(boundsEveryUs, () => this.#watchBounds());
  }

  #advance(ms: number): void {
    this.#schedule.runUntil(this.#schedule.now + ms * 1000);
  }

  /** Waits until nothing is in flight, including read repairs and writes that wait for their last replica. */
  #quiesce(): string[] {
    this.#advance(300);
    const leaks = this.#awaitIdle();
    if (slowdownOf(this.#plan) > 1) this.#awaitFollowers();
    return leaks;
  }

  /** Waits until every replica has stored the rows of the entries that are committed now. A slow one may be seconds behind. */
  #awaitFollowers(): void {
    const deadline = this.#schedule.now + finalTimeoutMsOf(this.#plan) * 1000;
    const replicas = this.#cluster.present.flatMap(({ node }) =>
      node === undefined ? [] : [...groupsOf(node).members.values()].map(({ replica }) => replica),
    );
    for (const group of Map.groupBy(replicas, ({ group }) => group.id).values()) {
      const commit = Math.max(...group.map(({ log }) => log.commit));
      while (group.some(({ log }) => log.storedApplied < commit) && this.#schedule.now < deadline)
        this.#advance(20);
    }
  }

  /**
   * Waits until no request is in flight, and returns a finding for each node that was never idle meanwhile. Nodes start background
   * requests at any time, so only one that outlasts every deadline counts as leaked.
   */
  #awaitIdle(): string[] {
    const deadline = this.#schedule.now + finalTimeoutMsOf(this.#plan) * 1000;
    let busy = this.#busyNodes();
    let neverIdle = busy;
    while (this.#schedule.now < deadline && busy.size > 0) {
      this.#advance(50);
      busy = this.#busyNodes();
      neverIdle = neverIdle.intersection(busy);
    }
    return [...neverIdle].map((id) => `${id} always has requests in flight in an idle cluster`);
  }

  /** Waits until no disk has a write in flight. A slow one may need seconds for earlier writes, and would rightly miss a change. */
  #awaitDisks(): void {
    const deadline = this.#schedule.now + finalTimeoutMsOf(this.#plan) * 1000;
    const isWriting = (): boolean =>
      this.#cluster.present.some(({ writingSince }) => writingSince !== undefined);
    while (this.#schedule.now < deadline && isWriting()) this.#advance(5);
  }

  /**
   * In plans with disk corruption, reads every row so that damage is detected and repaired before reads must
   * succeed. A read at R=N fails while a replica's row is damaged.
   */
  #detectDamage(): void {
    if (!this.#plan.faults.some(({ kind }) => kind === 'rot' || kind === 'decay')) return;
    this.#readAll('discover');
    const options = {
      timeoutMs: finalTimeoutMsOf(this.#plan),
      policy: { ...policyOfPlan(this.#plan), r: this.#plan.n },
    };
    this.#backups?.readKeys(options);
    this.#transfers?.readKeys(options);
    this.#eviction?.readKeys(options);
    if (this.#overwrites !== undefined) this.#client.readKeys(OVERWRITTEN_KEYS, options);
    this.#client.readKeys(this.#connections?.keys ?? [], options);
    if (this.#pipelines !== undefined) this.#client.readKeys(PIPELINE_STORED_KEYS, options);
    if (this.#feed !== undefined) this.#client.readKeys(FEED_KEYS, options);
    if (this.#workers !== undefined) this.#client.readKeys(WORKER_KEYS, options);
    if (this.#renewals !== undefined) this.#client.readKeys(RENEWED_KEYS, options);
    // Only a key's coordinator reads its parts. On other replicas, the background scan must find the damage.
    this.#advance(this.#plan.parts === undefined ? 6000 : 36_000);
  }

  /** Checks that writes and reads succeed at every node, using a separate key. */
  #probe(): void {
    this.#keys++;
    const probes = this.#cluster.present.flatMap(({ index }) =>
      (['write', 'read'] as const).map((kind) => {
        const op = { atMs: 0, node: index, kind, key: this.#plan.keys };
        const record = this.#workload.invoke(op, { timeoutMs: finalTimeoutMsOf(this.#plan), phase: 'probe' });
        this.#waitForRequests();
        return record;
      }),
    );
    if (probes.includes(undefined)) this.#cluster.faults.push('after healing no node accepts requests');
  }

  /** After wrong clocks, writes every register once more and reads it at R=N. */
  #rewrite(): void {
    const plan = this.#plan;
    if (!hasLargeClockJumps(plan) || plan.siblings !== undefined) return;
    const options = { timeoutMs: finalTimeoutMsOf(this.#plan), phase: 'rewrite' } as const;
    const policy = { ...policyOfPlan(plan), r: plan.n };
    // Wait out the skew within which an eventually consistent policy may misorder two writes.
    this.#advance(CLOCK_UNCERTAINTY_MS);
    for (let key = 0; key < plan.keys; key++) {
      this.#workload.invoke({ atMs: 0, node: this.#readerOf(key), kind: 'write', key }, options);
      this.#waitForRequests();
    }
    this.#quiesce();
    for (let key = 0; key < plan.keys; key++) {
      this.#workload.invoke(
        { atMs: 0, node: this.#readerOf(key + 1), kind: 'read', key },
        { ...options, policy },
      );
      this.#waitForRequests();
    }
  }

  /** Reads every key: at the plan's R from every node, or at R=N from one. */
  #readAll(phase: Phase): void {
    const plan = this.#plan;
    // With small limits, send one request at a time so that none is rejected.
    const oneByOne = plan.requestsMax < 100 || plan.network.queueFramesMax < 100;
    const policy = { ...policyOfPlan(plan), r: plan.n };
    const options = {
      timeoutMs: finalTimeoutMsOf(this.#plan),
      phase,
      ...(phase === 'quorum' ? {} : { policy }),
    };
    const everywhere = phase === 'quorum' || phase === 'discover';
    for (const op of this.#finalReads(phase)) {
      const readers = everywhere ? this.#cluster.present.map(({ index }) => index) : [this.#readerOf(op.key)];
      for (const node of readers) {
        this.#workload.invoke({ ...op, node }, options);
        if (oneByOne) this.#waitForRequests();
      }
      if (oneByOne) this.#advance(50);
    }
    this.#waitForRequests();
  }

  /** Returns one read per key. Counters, tokens and sessions are read only in the phases that repair. */
  #finalReads(phase: Phase): PlanOp[] {
    const kind = this.#plan.siblings === undefined ? ('read' as const) : ('versions' as const);
    const others = phase === 'repair' || phase === 'discover' ? this.#plan.ops : [];
    const readsOf = (written: PlanOp['kind'], read: PlanOp['kind']): PlanOp[] => {
      const keys = new Set(others.flatMap((op) => (op.kind === written ? op.key : [])));
      return [...keys].map((key) => ({ atMs: 0, node: 0, kind: read, key }));
    };
    return [
      ...Array.from({ length: this.#keys }, (_, key) => ({ atMs: 0, node: 0, kind, key })),
      ...readsOf('incr', 'sum'),
      ...readsOf('place', 'locate'),
      ...readsOf('open', 'check'),
      ...[...this.#collections].map((key) => collectionRead(key, 0, 'read', phase === 'quorum')),
    ];
  }

  /** Reads the remaining entries of the stream's consumer group. Returns the problems of a recovery that it had to await. */
  #drain(): string[] {
    const key = collectionKey('stream');
    if (!this.#collections.has(key)) return [];
    const op = collectionRead(key, this.#readerOf(key), 'drain', true);
    const options = { timeoutMs: finalTimeoutMsOf(this.#plan), phase: 'drain' } as const;
    this.#workload.invoke(op, options);
    this.#waitForRequests();
    // That is a write. One replica may merge it with an expired head that another has collected, and they then differ until a read.
    this.#quiesce();
    const policy = { ...policyOfPlan(this.#plan), r: this.#plan.n };
    this.#workload.invoke(collectionRead(key, op.node, 'read', false), { ...options, policy });
    this.#waitForRequests();
    // A read repairs only its own site, and the write reaches the others later.
    return this.#plan.sites === undefined ? [] : this.#recovery.await(this.#schedule.now);
  }

  #readerOf(key: number): number {
    const { present } = this.#cluster;
    return present[key % present.length]!.index;
  }

  /** Lists the whole cluster's keys in small pages from one node, and counts them from another. */
  #list(): { scanned: ReadonlySet<string> | undefined; counted: number | undefined } {
    const first = this.#cluster.present[0]!;
    const last = this.#cluster.present.at(-1)!;
    const seen = new Set<string>();
    let complete = false;
    let counted: number | undefined;
    const failed = (what: string, error: CodedError) => {
      this.#cluster.faults.push(`after healing a ${what} failed: ${error.message}`);
    };
    let deadline = this.#schedule.now + finalTimeoutMsOf(this.#plan) * 1000;
    const page = (cursor: number): void => {
      this.#cluster.input(first, (node) =>
        node.scan(cursor, 3, { timeoutMs: finalTimeoutMsOf(this.#plan) }, (error, result) => {
          if (error || !result) {
            if (error) failed('scan', error);
            return;
          }
          for (const entry of result.entries) seen.add(entry.key);
          // Each page is a request with its own time limit, as long as the scan advances.
          if (result.cursor > cursor) deadline = this.#schedule.now + finalTimeoutMsOf(this.#plan) * 1000;
          if (result.cursor === 0) complete = true;
          else this.#schedule.after(0, () => page(result.cursor));
        }),
      );
    };
    page(0);
    this.#cluster.input(last, (node) =>
      node.count(0, SLOT_COUNT, { timeoutMs: finalTimeoutMsOf(this.#plan) }, (error, count) => {
        if (error) failed('count', error);
        else counted = count;
      }),
    );
    while ((!complete || counted === undefined) && this.#schedule.now < deadline) this.#advance(5);
    if (!complete) this.#cluster.faults.push('after healing a scan did not finish');
    return { scanned: complete ? seen : undefined, counted };
  }

  #waitForRequests(): void {
    const deadline = this.#schedule.now + 2 * finalTimeoutMsOf(this.#plan) * 1000;
    while (this.#workload.pending > 0 && this.#schedule.now < deadline) this.#advance(2);
  }

  #states(): KeyState[] {
    const table = this.#cluster.topology?.read ?? tableOf(this.#plan);
    return inspectKeys(this.#cluster, table, this.#keys);
  }

  #busyNodes(): Set<string> {
    const isBusy = ({ node }: Machine): boolean => {
      const stats = node?.stats();
      return stats !== undefined && stats.requestsInFlight + stats.writesUnsettled > 0;
    };
    return new Set(this.#cluster.present.filter(isBusy).map(({ id }) => id));
  }
}
