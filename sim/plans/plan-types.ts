/** The data types of a simulation plan, shared by `plan.ts` and the generators that it calls. */

import type { FeedOptions } from '../../src/node/api/changes.ts';
import type { SizeLimit } from '../../src/node/api/eviction.ts';
import { NODE_LIMITS_DEFAULT } from '../../src/node/api/options.ts';
import { INTER_SITE_TRIPS } from '../../src/node/execution/admission/admission.ts';
import type { Site } from '../../src/ring/sites.ts';
import type { PartLimits } from '../../src/rows/parts.ts';
import type { PlanFault } from '../faults/faults.ts';
import type { ClockFaults } from '../world/clock.ts';
import type { DiskProfile } from '../world/disk.ts';
import type { NetworkProfile } from '../world/network.ts';
import type { ChurnPlan } from './churn-plan.ts';

/**
 * An operation on a collection.
 * - `take` pops an element, or reads new stream entries through the consumer group.
 * - `remove` on a stream trims it.
 * - `clear` is DEL.
 * - `drain` returns all pending and undelivered entries of the consumer group.
 * - `re-add` re-adds an earlier request's element to a set or sorted set, whether or not it is still there.
 */
export type CollectionOperation =
  'read' | 'add' | 'add-first' | 're-add' | 'remove' | 'take' | 'take-last' | 'clear' | 'expire' | 'drain';

/** A planned request on a collection. */
export interface CollectionRequest {
  readonly operation: CollectionOperation;
  /** The field or member of a hash or sorted set. */
  readonly name: string;
  /**
   * For a removal from a set or list, and for `re-add`: an index into the elements added so far, modulo their
   * number.
   */
  readonly choice: number;
  /** If true, the request first reads the whole collection, in the same transaction as its operation. */
  readonly readsFirst: boolean;
  /** For `expire`. */
  readonly ttlMs: number;
}

export interface NotificationsPlan {
  /** `notify-keyspace-events` of every node. */
  readonly events: string;
  /** The node to which a subscriber is connected. */
  readonly subscriber: number;
}

/**
 * The kind of a request; `sim/workloads/commands.ts` has the Redis commands.
 * - Registers: `read`, `versions`, `write`, `expire` (a write with a TTL), `setnx`, `del`, and `delete`: a
 *   blind tombstone that names its request, so that oracles know its timestamp.
 * - Registers with twins: also `exists`, and `touch`, which rewrites only the twin without changing its
 *   value.
 * - Counters: `incr`, and `sum` to read one.
 * - Tokens: `place`, `rename`, `locate`.
 * - Sessions: `open`, `renew`, `check`.
 */
export type OpKind =
  | ('read' | 'versions' | 'write' | 'expire' | 'setnx' | 'del' | 'delete')
  | ('exists' | 'touch')
  | ('incr' | 'sum')
  | ('place' | 'rename' | 'locate')
  | ('open' | 'renew' | 'check')
  | 'flush'
  | 'collection';

/**
 * A planned client request. Its value is unique, derived from its position in the history. Consecutive
 * requests with the same time and node form one pipeline.
 */
export interface PlanOp {
  readonly atMs: number;
  /** The node that the client connects to. If it is down, the client uses the next one that is up. */
  readonly node: number;
  readonly kind: OpKind;
  /** Number of the key. */
  readonly key: number;
  /** Number of padding bytes in the value. */
  readonly padBytes?: number;
  /** The TTL, for `expire` and `open`. */
  readonly ttlMs?: number;
  /**
   * The client's number, under policy `siblings`. A client writes a key with the context of its last
   * `versions` read, however old. A write without a client or context is blind.
   */
  readonly client?: number;
  /** Present if `kind` is `collection`. */
  readonly collection?: CollectionRequest;
  /** The write uses `last-write-wins` in a plan with siblings. */
  readonly plain?: true;
  /** The command to use, where several can express the request. */
  readonly command?: 'MGET' | 'MSET' | 'MULTI' | 'GETDEL' | 'PEXPIRE' | 'PERSIST';
  /** The request specifies the plan's policy explicitly, with DURE.WITH or DURE.CONSISTENCY. */
  readonly namesPolicy?: true;
  /** For `rename`: the key that the token moves to. */
  readonly to?: 1 | 2;
}

/** The settings of a plan with policy `siblings`. */
export interface SiblingsPlan {
  /** `siblingsMax` of the nodes. */
  readonly max: number;
}

/** The workload of `sim/workloads/backups.ts`. */
export interface BackupsPlan {
  readonly forMs: number;
  /** Expected numbers of snapshots, and of transactions besides those that race with their opening. */
  readonly snapshots: number;
  readonly transactions: number;
  /** If true, the run lasts until abandoned snapshots have expired, which takes a minute of virtual time. */
  readonly awaitsLeases: boolean;
}

/** The workload of `sim/workloads/transfers.ts`. */
export interface TransfersPlan {
  readonly forMs: number;
  readonly accounts: number;
  readonly requests: number;
  /** The share of requests on a single account. */
  readonly singleShare: number;
  /** `loanIdleMs` of the nodes. */
  readonly loanIdleMs: number;
}

/** The workload of `sim/workloads/change-feed.ts`. */
export interface ChangesPlan {
  /** If it is omitted, the feed is enabled as soon as the cluster is founded, and the plan's times begin later. */
  readonly enableAtMs?: number;
  /** So long after it was enabled, the feed is disabled and enabled again. Every cursor must then expire. */
  readonly restartAfterMs?: number;
  readonly options: Partial<FeedOptions>;
  /** If there are none, one begins after the faults. */
  readonly readers: number;
  /** Besides those with which readers begin. */
  readonly snapshots: number;
  /** How often its own clients send their pipelines. */
  readonly rounds: number;
}

/** See `site-plan.ts`. */
export interface SitesPlan {
  /** Those of the bootstrap nodes. */
  readonly sites: readonly Site[];
  /** The site of each machine. */
  readonly ofNode: readonly string[];
  readonly roundTripMs: number;
  /** The HOME of all keys. */
  readonly home?: string;
  /** The cluster starts without sites, and a change names its only one. */
  readonly isNamedLater?: boolean;
}

/** The workload of `sim/workloads/eviction.ts`. */
export interface EvictionPlan {
  readonly limit: SizeLimit;
  readonly forMs: number;
  /** The expected number of cache keys, and the size of each string. */
  readonly keys: number;
  readonly valueBytes: number;
  /** If true, the checks of `sim/final-checks/small-cache-keys.ts` follow recovery. */
  readonly hasSmallKeys?: boolean;
  /** If true, `evicted` events are off. While any notification is on, an MSET reads its keys first. */
  readonly isSilent?: boolean;
}

/** A change of the cluster state in the workload of `sim/workloads/state-changes.ts`. */
export interface StateChange {
  readonly atMs: number;
  /** The machine that receives it. */
  readonly node: number;
  readonly kind:
    | ('add-password' | 'reset-password' | 'delete-user')
    | ('load-library' | 'replace-library' | 'delete-library')
    | ('set-setting' | 'set-policy');
}

/** The workload of `sim/workloads/large-values.ts`. */
export interface LargeValuesPlan {
  readonly pattern: 'swaps' | 'pipelines' | 'pages';
}

/** Settings of anti-entropy, hinted handoff and tombstone collection, as in `NodeLimits`. */
export interface Maintenance {
  readonly repairIntervalMs: number;
  readonly horizonIntervalMs: number;
  readonly horizonMarginMs: number;
  readonly hintBytesMax: number;
  readonly handoffBytesPerSecond: number;
  readonly repairMessageBytes?: number;
  /** Idle time between recovery and verification, in milliseconds, during which tombstones are collected. */
  readonly lingerMs: number;
}

/** Whether the faults of a failover plan occur one at a time. */
export type FailoverMode = 'single' | 'overlapping';

/** In a liveness plan, single members are faulty, all nodes are slow alike, or nodes restart one after another. */
export type LivenessMode = 'member' | 'uniform' | 'restarts';

/**
 * - `disk-hung`: no operation of the disk completes. `sync-hung`: writes still reach the page cache.
 * - `sync-slow`: only fsyncs are slow.
 * - `starved`: the process runs only in short slices.
 * - `cut` closes connections and refuses new ones. `black-hole` delivers nothing, and closes nothing.
 * - `lossy` loses packets, which TCP sends again.
 * - `dead` kills the process, to cause an election.
 * - `restart` stops and starts it, once the previous one is ready (`sim/faults/rolling-restart.ts`).
 */
export type GrayFaultKind =
  | ('disk-hung' | 'sync-hung' | 'disk-slow' | 'sync-slow')
  | ('starved' | 'slow-cpu' | 'dead' | 'restart')
  | ('cut' | 'black-hole' | 'lossy' | 'delay');

/** A fault of a liveness plan. It lasts until every request is answered. */
export interface GrayFault {
  readonly atMs: number;
  readonly kind: GrayFaultKind;
  /** The role of the member that it hits: in the group of `key`, or in the wide group if that is empty. */
  readonly target: 'leader' | 'follower' | 'candidate' | 'all';
  readonly key: string;
  /** For a fault of links: how many of the member's it affects, and in which direction. */
  readonly links: 'one' | 'some' | 'all';
  readonly direction: 'both' | 'in' | 'out';
  /**
   * The magnitude, by kind:
   * - `disk-slow`, `sync-slow`, `delay`: milliseconds added to each operation or frame
   * - `starved`: milliseconds between two slices
   * - `restart`, `dead`: milliseconds for which the node is down; a dead one stays so if this is 0
   * - `slow-cpu`: microseconds per input
   * - `lossy`: percentage of packets
   */
  readonly amount: number;
}

/** See `liveness-plan.ts`. */
export interface LivenessPlan {
  readonly mode: LivenessMode;
  readonly faults: readonly GrayFault[];
}

/** The time of the plan's last request, in milliseconds. */
export function lastRequestMsOf({ ops }: Plan): number {
  return Math.max(0, ...ops.map(({ atMs }) => atMs));
}

/** About two round trips within a site, in milliseconds. Requests that are sent within it overlap. */
export function raceWindowMsOf({ network, disk, iterationUs }: Plan): number {
  return (4 * (network.delayMinUs + network.delayMeanUs) + iterationUs + disk.delayMeanUs / 4) / 1000;
}

/** Virtual time at which a plan's times begin, in milliseconds. Normally the nodes have founded the cluster by then. */
export function startMsOf({ sites, isFoundingDisturbed, changes }: Plan): number {
  const foundingMs = isFoundingDisturbed ? 0 : 600 + 12 * (sites?.roundTripMs ?? 0);
  return changes !== undefined && changes.enableAtMs === undefined ? 2 * foundingMs : foundingMs;
}

/**
 * Returns true for the smallest WAL files on the slowest disk. One update batch of a busy collection fills such a file. The next
 * write then waits for a memtable flush and value-log garbage collection, which take dozens of disk operations.
 */
export function isDiskSlow({ disk }: Plan): boolean {
  return disk.logBytes <= 4096 && disk.delayMeanUs > 2000;
}

/**
 * Returns how many times longer all work may take after healing. Under knobs, a page may hold one row and a disk write one entry,
 * and a slow disk stores some 50 KB a second. Such plans show that work ends, and the others that it ends in time.
 */
export function slowdownOf(plan: Plan): number {
  return plan.knobs !== undefined || isDiskSlow(plan) ? 10 : 1;
}

/** The timeout of requests after healing, in milliseconds: a node's default, since the plan's own may be very short. */
export function finalTimeoutMsOf(plan: Plan): number {
  const interSiteMs = INTER_SITE_TRIPS * (plan.sites?.roundTripMs ?? 0);
  return slowdownOf(plan) * (NODE_LIMITS_DEFAULT.requestTimeoutMs + interSiteMs);
}

/** Scales the time of work that takes a fixed number of round trips, if those between sites exceed 100 ms. */
export function scaledForSites({ sites }: Plan, time: number): number {
  return time * Math.max(1, (sites?.roundTripMs ?? 0) / 100);
}

/** Returns how long a check waits for background work after healing, given the limit for one site without knobs. */
export function patienceOf(plan: Plan, limit: number): number {
  return slowdownOf(plan) * scaledForSites(plan, limit);
}

export interface Plan {
  readonly seed: number;
  /** Small values of thresholds (`knob-plan.ts`). Only the command line applies them. */
  readonly knobs?: Readonly<Record<string, number>>;
  readonly nodes: number;
  /** N, R, W and strictness of every key. */
  readonly n: number;
  readonly r: number;
  readonly w: number;
  readonly strict: boolean;
  /** If true, the policy has the word `LEADERLESS`. */
  readonly leaderless?: boolean;
  /** Present if all keys are under policy `siblings`. */
  readonly siblings?: SiblingsPlan;
  /** Present in the plans of `failover-plan.ts`. */
  readonly failover?: FailoverMode;
  /** Present in the plans of `liveness-plan.ts`, whose `faults` are empty. */
  readonly liveness?: LivenessPlan;
  /** Updates carry request ids, and are retried at other nodes (`sim/workloads/retrying-client.ts`). */
  readonly usesRequestIds?: boolean;
  /** Present if the topology changes. */
  readonly churn?: ChurnPlan;
  /** Present if keyspace notifications are on. */
  readonly notifications?: NotificationsPlan;
  /** Present if snapshots are taken. */
  readonly backups?: BackupsPlan;
  /** Present if the change feed is enabled. */
  readonly changes?: ChangesPlan;
  /** Present if the cluster is in the mode `split`, and not in the default mode `atomic`. */
  readonly isSplit?: true;
  /** Present if transactions span slots. */
  readonly transfers?: TransfersPlan;
  /** Present if there is a size limit. */
  readonly eviction?: EvictionPlan;
  readonly sites?: SitesPlan;
  /** If true, the workload of `sim/workloads/overwrites.ts` runs. */
  readonly hasOverwrites?: boolean;
  /** Runs the workload of `sim/workloads/connections.ts`. */
  readonly hasConnections?: true;
  /** Runs the workload of `sim/workloads/pipelines.ts`. */
  readonly hasPipelines?: true;
  /** The start and the duration of each script of `sim/workloads/long-commands.ts`. */
  readonly longCommands?: readonly { readonly atMs: number; readonly forMs: number }[];
  readonly largeValues?: LargeValuesPlan;
  /** Runs the workload of `sim/workloads/large-strings.ts`. */
  readonly largeStrings?: true;
  /** Runs the workload of `sim/workloads/pending-entries.ts`. */
  readonly pendingEntries?: true;
  /** The number of changes in the workload of `sim/workloads/policy-changes.ts`. */
  readonly policyChanges?: number;
  /** Present in the plans of `state-plan.ts`. */
  readonly stateChanges?: readonly StateChange[];
  /** The plan's times begin when the nodes start, and not once they have founded the cluster. */
  readonly isFoundingDisturbed?: true;
  /** Adds the workload of `sim/workloads/blocked-clients.ts`. */
  readonly hasBlockedClients?: true;
  /** Present if logs drop fewer entries in each tick than by default. */
  readonly droppedEntriesMax?: number;
  /** Present if a leader whose disk stalls runs out of memory for entries sooner than by default. */
  readonly unstableBytesMax?: number;
  /** So many of the first machines have two nodes (`process-plan.ts`). */
  readonly pairs?: number;
  /** If true, the run ends with the phase of `sim/final-checks/partial-outage.ts`. */
  readonly hasPartialOutage?: boolean;
  readonly durability: 'always' | 'interval';
  readonly requestTimeoutMs: number;
  readonly requestsMax: number;
  /** Present if a restarted node waits before it leads again. */
  readonly warmUpMs?: number;
  /** Present if logs retain nothing for an absent replica, which then needs a checkpoint. */
  readonly logBytesMax?: number;
  /** Present if logs defer fsyncs even under the few writes of a simulation. */
  readonly busyEntries?: number;
  /** Present if even small collections are split into parts. */
  readonly parts?: PartLimits;
  readonly tickMs: number;
  readonly iterationUs: number;
  readonly network: NetworkProfile;
  readonly disk: DiskProfile;
  readonly clocks: readonly ClockFaults[];
  readonly maintenance: Maintenance;
  readonly keys: number;
  /** Number of registers, from the first, that are always written together with a twin in their slot. */
  readonly twinned?: number;
  readonly ops: readonly PlanOp[];
  readonly faults: readonly PlanFault[];
}

/** `limits.clockOffsetMaxMs` of the simulated nodes. */
export const CLOCK_OFFSET_MAX_MS = 1000;
