/**
 * A node's status as one JSON-serializable value: its view of the members, its hints, repair and rebuild
 * progress, and a health verdict. Field names include their unit. The verdict explains each problem and what
 * to do about it.
 *
 * This file has only types: `node-status.ts` fills them in, and `verdict.ts` computes the verdict.
 * `GET /status`, `dure status`, INFO and the metrics all present this value. Field names are stable: add new
 * ones, but never rename.
 */

import type { FileStats } from '../../ports/storage.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { Site } from '../../ring/sites.ts';
import type { MemberState } from '../../topology/member-state.ts';
import type { ChangeKind } from '../../topology/topology.ts';
import type { ClusterView } from './cluster.ts';
import type { FullReason, SizeLimit } from './eviction.ts';
import type { LeaderChange, LeaderChangeReason } from './leader-changes.ts';
import type { LostMajority } from './lost-majority.ts';
import type { ReplacedStatus, ReplacementStatus } from './replacement.ts';

/**
 * - `well`: no problem needs attention.
 * - `degraded`: all requests are served, but a node or replica is unavailable, lagging, or near a limit.
 * - `critical`: some requests are failing, or will fail shortly.
 */
export type Verdict = 'well' | 'degraded' | 'critical';

/** All reasons for a verdict other than `well`. */
export type ReasonCode =
  | 'storage-failed'
  | 'storage-full'
  | 'storage-stalled'
  | 'majority-lost'
  | 'quorum-lost'
  | 'quorum-on-stand-ins'
  | 'copies-few'
  | 'clock-doubted'
  | 'clock-set-back'
  | 'upgrade-pending'
  | 'overloaded'
  | 'member-down'
  | 'member-suspect'
  | 'member-unreachable'
  | 'member-slow'
  | 'hints-full'
  | 'hints-filling'
  | 'hints-unreadable'
  | 'lag-high'
  | 'rebuilding'
  | 'siblings-full'
  | 'siblings-many'
  | 'horizon-held'
  | 'state-missing'
  | 'wrong-cluster'
  | 'change-under-way'
  | 'change-waits'
  // Reported by the process rather than the node: see `src/http/client-limits.ts` and `certificate.ts`.
  | 'connections-full'
  | 'client-buffers-full'
  | 'saturated'
  | 'wide-leader-saturated'
  | 'slot-saturated'
  | 'pipeline-delayed'
  | 'redis-replica-refused'
  | 'backup-shrunk'
  | 'certificate-expires'
  | 'certificate-refused'
  | 'peer-unproven';

/**
 * The reasons for which a node rejects requests. Each appears in the health check and in the metric
 * `dure_refusing`, which has an alert.
 */
export const REFUSAL_CODES: readonly ReasonCode[] = [
  'storage-failed',
  'storage-full',
  'majority-lost',
  'quorum-lost',
  'clock-doubted',
  'clock-set-back',
  'upgrade-pending',
  'state-missing',
  'overloaded',
  'connections-full',
  'client-buffers-full',
  'hints-full',
  'siblings-full',
];

/** The reasons for a saturation against which more nodes do not help. The autoscaler reads them from the metric `dure_bottleneck`. */
export const BOTTLENECK_CODES = ['wide-leader-saturated', 'slot-saturated'] as const;
export type BottleneckCode = (typeof BOTTLENECK_CODES)[number];

/** One problem. */
export interface StatusReason {
  readonly code: ReasonCode;
  readonly severity: 'degraded' | 'critical';
  /** The affected member; empty for the reporting node or the whole cluster. */
  readonly subject: NodeId;
  /** The condition, as a clause without a full stop. */
  readonly what: string;
  /** Its impact on data and clients. */
  readonly meaning: string;
  /** The recommended action. */
  readonly action: string;
}

/** A member as this node sees it. */
export interface MemberStatus {
  readonly id: NodeId;
  readonly host: string;
  readonly respPort: number;
  readonly httpPort: number;
  readonly zone: string;
  /** Absent in a cluster without sites. */
  readonly site?: string;
  /**
   * Its role in the topology: `joining` while it copies its future partitions, `leaving` while it hands over
   * its partitions.
   */
  readonly state: MemberState;
  /** `suspect`: silent and suspected of failure; `down`: presumed dead; `left`: announced its shutdown. */
  readonly status: 'alive' | 'suspect' | 'down' | 'left';
  /** Whether requests are sent to it. Always true for the node itself. */
  readonly reachable: boolean;
  /**
   * Phi accrual suspicion level: -log10 of the probability that its next message is merely late. 0 for the
   * node itself.
   */
  readonly phi: number;
  /** Its last known boot number, which rises with each start. */
  readonly incarnation: number;
  /** Milliseconds since its last message; 0 for the node itself. */
  readonly silenceMs: number;
  /** Its wall clock minus ours, in milliseconds; null if unknown. */
  readonly clockOffsetMs: number | null;
  /** 95th percentile of its reply time, milliseconds; 0 before the first. */
  readonly replyP95Ms: number;
  /** The member that still reaches it, if this node does not; otherwise empty. */
  readonly seenThrough: NodeId;
  /**
   * Replication lag in milliseconds: the age of the oldest write that it is known to lack; 0 for none. When
   * derived from hints, it is up to 4 s too high and never too low. During a rebuild it is at least
   * `rebuildingMs`, since the lost writes are older than that.
   */
  readonly lagMs: number;
  /** How long it has been rebuilding lost data, in milliseconds, as it gossips; otherwise 0. */
  readonly rebuildingMs: number;
  /** Present while it is slow: for how long it has been, and what it adds to a request. Milliseconds. */
  readonly slowMs?: number;
  readonly delayMs?: number;
  /** Present while this node reaches it only through `seenThrough`: for how many milliseconds it has done so. */
  readonly detourMs?: number;
  /** How long its disk takes for a write, or is late with an fsync, as it reports. Omitted below a millisecond. */
  readonly storageDelayMs?: number;
}

/** Hints for one member. */
export interface HintTargetStatus {
  readonly target: NodeId;
  /** Number of hints stored for it. */
  readonly count: number;
  /** Total size of their keys and rows. */
  readonly bytes: number;
  /** Age of the oldest one, milliseconds. */
  readonly oldestAgeMs: number;
  /** `waiting`: the target is unavailable. */
  readonly state: 'waiting' | 'handing-over';
  /** Hints delivered since startup. */
  readonly delivered: number;
  /** Recent delivery rate. */
  readonly rowsPerSecond: number;
}

/** The hints that this node stores for other members. */
export interface HintsStatus {
  /** Total for all members. */
  readonly count: number;
  readonly bytes: number;
  /** Hints known to fail their checksum. They are kept but never delivered. */
  readonly unreadable: number;
  /**
   * Hints from earlier runs are still being counted, or a change is not yet durable. A count of 0 is
   * unreliable meanwhile.
   */
  readonly loading: boolean;
  /** Quota per member, in bytes. */
  readonly bytesMax: number;
  /** Milliseconds; 0 when there is none. */
  readonly oldestAgeMs: number;
  readonly delivered: number;
  /** Members that have hints, or had some since startup. */
  readonly targets: readonly HintTargetStatus[];
}

/** Anti-entropy state of the partitions that this node replicates. */
export interface RepairStatus {
  /** A round over all partitions is in progress. */
  readonly running: boolean;
  /** Number of pairs to compare: one for each partition and each other replica of it. */
  readonly comparisons: number;
  /** Pairs that were equal when last compared. */
  readonly equal: number;
  /** Pairs that differed when last compared and are not yet in sync. */
  readonly differing: number;
  /** Pairs not compared since startup. */
  readonly unknown: number;
  /** Time since the last complete round, milliseconds; null before the first. */
  readonly roundAgeMs: number | null;
  /** Progress of the current round, 0 to 1; 0 if there is none. */
  readonly progress: number;
  /** Rows that anti-entropy has sent and received since startup. */
  readonly rowsSent: number;
  readonly rowsTaken: number;
  /** Recent share of the node's time spent on anti-entropy, 0 to 1. */
  readonly timeShare: number;
  /** This node's latest comparisons that found differing rows, newest first. */
  readonly descents: readonly DescentStatus[];
}

/** The path through a partition's Merkle trees to the rows that differed between two replicas. */
export interface DescentStatus {
  readonly peer: string;
  readonly partition: number;
  readonly ageMs: number;
  /**
   * For each level from below the root to the leaves: its number of hashes, and the first 16 that differed.
   */
  readonly levels: readonly { readonly of: number; readonly differing: readonly number[] }[];
  readonly rowsDiffering: number;
  readonly rowsSent: number;
  readonly rowsTaken: number;
}

/** Tombstone collection in the partitions whose first replica is this node. */
export interface HorizonView {
  /** Age of their oldest horizon, in milliseconds; the uptime if it never rose. */
  readonly ageMs: number;
  /** Partitions whose horizon is older than `alarmMs`. */
  readonly held: number;
  /** The member that blocks the oldest horizon, and why; empty if none does. */
  readonly heldBy: NodeId;
  readonly reason: string;
  /** Successful and aborted attempts to raise a horizon since startup. */
  readonly raised: number;
  readonly abandoned: number;
  /** `held` counts horizons older than this, milliseconds. */
  readonly alarmMs: number;
}

/**
 * Whether this node still holds every write that it acknowledged. A node that has lost data reports it and
 * rebuilds from its peers.
 */
export interface RebuildStatus {
  /** The node is authoritative for all its partitions: `state` is `sure`. */
  readonly whole: boolean;
  /**
   * `asking`: it just started and is checking its disk against its peers' records; `new`: its disk was empty;
   * `lost`: its disk lacks acknowledged writes.
   */
  readonly state: 'sure' | 'asking' | 'new' | 'lost';
  /** Number of disk losses. */
  readonly generation: number;
  /** Members that have not answered the disk check since startup. Any of them may still reveal a loss. */
  readonly unheard: number;
  /** Partitions that it replicates, and those that are ready for all reads. */
  readonly partitions: number;
  readonly vouched: number;
  /** Partitions that are ready for ordinary reads but not for linearizable ones. */
  readonly vouchedLoosely: number;
  /** Rebuild progress, 0 to 1; 1 when complete. */
  readonly progress: number;
  /** Rows received by the rebuild. */
  readonly rowsTaken: number;
  /** Milliseconds since it ceased to be authoritative; 0 while it is. */
  readonly sinceMs: number;
  /** Why it is not authoritative; empty while it is. */
  readonly reason: string;
}

/**
 * Statistics of keys under the `siblings` policy, as observed by this node's requests. "Recently" means the
 * last five to ten minutes.
 */
export interface SiblingsStatus {
  /**
   * Since startup: reads and updates that found siblings; writes; writes rejected because the key was at its
   * limit.
   */
  readonly reads: number;
  readonly writes: number;
  readonly refused: number;
  /** Milliseconds since the last rejection; null before the first. */
  readonly refusedAgoMs: number | null;
  /** Prefix of the last rejected key, and the limit that it hit; empty before the first. */
  readonly refusedPrefix: string;
  readonly refusedWhy: string;
  /** `limits.siblingsMax`. */
  readonly valuesMax: number;
  /** The largest number of siblings seen recently, and the prefix of that key. */
  readonly valuesMost: number;
  readonly valuesMostPrefix: string;
  /** The largest version vector written recently, in entries of 20 bytes, and the prefix of that key. */
  readonly actorsMost: number;
  readonly actorsMostPrefix: string;
  /** The largest row written recently, in bytes. */
  readonly rowBytesMost: number;
  /**
   * Histogram of siblings per read or update since startup, with upper bounds 1, 2, 4, 8, 16, 32, 64 and
   * infinity.
   */
  readonly readsByValues: readonly number[];
  /** The histogram's sum. */
  readonly readsValuesSum: number;
}

/**
 * Updates that depend on the current value: `SET … NX`; `INCR` and similar commands; a transaction after
 * `WATCH`.
 */
export type UpdateFamily = 'lock' | 'counter' | 'watch';

/** Updates of one family that clients sent to this node for keys without a strict policy. */
export interface UnsafeUpdatesStatus {
  readonly family: UpdateFamily;
  /** Since startup. */
  readonly count: number;
  /** Prefix of the latest such key; empty if its policy has since become strict, or for a counter under a logged policy. */
  readonly prefix: string;
}

/** The policies in effect on this node. */
export interface PoliciesStatus {
  /** Policies that were set at run time. */
  readonly atRunTime: number;
  /** When the latest of them was set, in Unix milliseconds; 0 if there is none. */
  readonly changedAt: number;
  /** Hash of the run-time policies, as 16 hex digits. */
  readonly fingerprint: string;
  /** Hash of all policies in effect, including the configured ones. */
  readonly inForce: string;
}

/** A site, as one node sees it. */
export interface SiteStatus extends Site {
  readonly isOwn: boolean;
  readonly members: number;
  readonly reachable: number;
  /** To its nearest member; null if no other node is reachable there. */
  readonly roundTripMs: number | null;
  /** The age of the oldest row that this node knows the site to lack; 0 for its own. */
  readonly lagMs: number;
  /** True if linearizable keys would stay available without the site, given the members that are live now. */
  readonly isLossSurvived: boolean;
}

/** A backup. Its location is left out, because the status needs no login. */
export interface BackupStatus {
  readonly id: string;
  /** When its snapshot was taken, in Unix milliseconds. */
  readonly time: number;
  readonly ageMs: number;
}

/** The change feed. Its prefixes are left out, because the status needs no login. */
export interface ChangesStatus {
  /** See `FeedStatus`. */
  readonly bytes: number;
  readonly bytesMax: number;
  readonly retentionMs: number;
  readonly isCutShort: boolean;
  /** How far back it has every write, up to the retention. */
  readonly spanMs: number;
  /** The number of prefixes that their policies keep out of the feed. */
  readonly uncovered: number;
  /** The time since the end of the archive. Omitted if no backup has archived the feed. */
  readonly archiveAgeMs?: number;
  /** Records that are not archived will soon be dropped, or have been. */
  readonly isArchiveLate: boolean;
}

export interface SizeLimitStatus extends SizeLimit {
  /** The size of this node's live rows. */
  readonly bytes: number;
  /** Present while writes that add data are refused. */
  readonly full?: FullReason;
}

/** `shared` if the disks of most members are slow too. */
export type StorageStall = 'alone' | 'shared';

export interface StorageStatus {
  readonly engine: string;
  /** Whether data outlives the process. */
  readonly durable: boolean;
  /** `full`: writes are rejected but reads continue; `failed`: the node serves nothing from storage. */
  readonly state: 'ok' | 'full' | 'failed';
  /** Description of the failure; empty if there was none. */
  readonly failure: string;
  readonly bytesMemory: number;
  readonly bytesDisk: number;
  /** Rows that failed their checksum since start. */
  readonly rowsDamaged: number;
  /** Present while the disk does not complete its writes in time. */
  readonly stall?: StorageStall;
  /** Present if there is a size limit. */
  readonly limit?: SizeLimitStatus;
  /** Omitted by the memory engine. */
  readonly files?: FileStats;
}

export interface PartitionsStatus {
  readonly count: number;
  /**
   * Partitions whose requests fail on this node under the default policy, because too few nodes are
   * reachable.
   */
  readonly withoutQuorum: number;
  /** Partitions that reach a quorum only with fallback nodes. */
  readonly onStandIns: number;
  /**
   * Partitions whose reads fail until a member has rebuilt them, because too few other replicas are
   * reachable.
   */
  readonly onRebuilding: number;
  /** Partitions with orphaned rows on this node. The rows are deleted once their replicas hold them. */
  readonly strays: number;
}

/** A change of members or weights that is in progress; see docs/internals/topology.md. */
export interface ChangeStatus {
  readonly kind: ChangeKind;
  /** Members that join, leave or change weight. */
  readonly nodes: readonly NodeId[];
  /** Members that were declared permanently lost and are no longer waited for. */
  readonly gone: readonly NodeId[];
  /** The change was cancelled and is being rolled back. */
  readonly cancelled: boolean;
  /**
   * `enrol`: waiting for the joining nodes; `copy`: the new replicas copy their rows; `switch`: reads use the
   * new replicas while the old ones finish.
   */
  readonly phase: 'enrol' | 'copy' | 'switch';
  /** Milliseconds since the change began. */
  readonly sinceMs: number;
  /** Members that, as far as this node knows, have not settled the current epoch. */
  readonly busy: readonly NodeId[];
  /** The members of `busy` that this node cannot reach, or whose disk has stalled. The change resumes when they recover. */
  readonly waitsFor: readonly NodeId[];
  /** Partitions that this node must copy, and those that it has copied. */
  readonly partitions: number;
  readonly partitionsDone: number;
  readonly bytes: number;
  /** Extrapolated from the partitions copied so far; 0 while unknown. */
  readonly bytesLeft: number;
  readonly bytesPerSecond: number;
}

/** A follower as its leader sees it. */
export interface FollowerStatus {
  readonly id: NodeId;
  /** The age of the oldest entry that it lacks and a majority has applied, in milliseconds; 0 for none. */
  readonly lagMs: number;
  /** The committed entries that it has not acknowledged; null until it has acknowledged one to this leader. */
  readonly lagEntries: number | null;
}

/** A replica set and the state of its log. */
export interface GroupStatus {
  /** Sorted. They identify the group. */
  readonly members: readonly NodeId[];
  readonly partitions: number;
  /** Empty if no reachable member leads. That is no fault: an idle group elects a leader at its next request. */
  readonly leader: NodeId;
  /** The leader's ballot; 0 without one. */
  readonly ballot: number;
  /** Omitted if it is not known. */
  readonly lastChange?: LeaderChange & { readonly ageMs: number };
  /** Only the leader reports them. */
  readonly followers?: readonly FollowerStatus[];
}

export const PREFIXES_REMEMBERED_MAX = 8;

/**
 * The updates that clients sent to this node, and that left their log because its majority was down. They are remembered
 * across restarts, until there has been none for a day. They do not affect the verdict, which describes the present.
 */
export interface WithoutMajorityStatus {
  readonly updates: number;
  /** Unix milliseconds. */
  readonly firstAt: number;
  readonly lastAt: number;
  /** Milliseconds since `lastAt`. */
  readonly ageMs: number;
  /** The first `PREFIXES_REMEMBERED_MAX` prefixes of their keys, the most frequent first. */
  readonly prefixes: readonly { readonly prefix: string; readonly updates: number }[];
  readonly hasMorePrefixes: boolean;
}

/** The sections that describe the replicated logs. */
export interface LogsStatus {
  /** The groups that this node is a member of. */
  readonly groups?: readonly GroupStatus[];
  /** The elections that this node has won since startup. */
  readonly leaderChanges?: Readonly<Record<LeaderChangeReason, number>>;
  /** Omitted if none are remembered. */
  readonly withoutMajority?: WithoutMajorityStatus;
  /** The groups of the whole cluster that wait for an operator to accept a loss. Omitted if there are none. */
  readonly lostMajority?: LostMajority;
}

/** A snapshot of a node and its view of the cluster. */
export interface NodeStatus extends LogsStatus {
  readonly node: NodeId;
  readonly cluster: string;
  /** The topology epoch. */
  readonly epoch: number;
  /** N, the replication factor. */
  readonly replicas: number;
  readonly uptimeMs: number;
  readonly verdict: Verdict;
  /** Worst first; empty exactly when the verdict is `well`. */
  readonly reasons: readonly StatusReason[];
  /**
   * True if this node has no outstanding work:
   * - No topology change is in progress.
   * - Every member is reachable and has confirmed this node's disk.
   * - It holds no hints, no orphaned rows, and no log that is incomplete or stalled.
   * - It is authoritative for all its partitions, and every replica was equal when last compared.
   *
   * If all nodes are settled and `repair.roundAgeMs` is less than the time since the last write, the replicas
   * have converged.
   */
  readonly settled: boolean;
  readonly members: readonly MemberStatus[];
  readonly partitions: PartitionsStatus;
  readonly storage: StorageStatus;
  // Sections that do not apply to this node are omitted.
  /** Omitted unless a change is in progress. */
  readonly change?: ChangeStatus;
  /** Omitted unless a member is down, or if `limits.replaceAfterMs` is 0. */
  readonly replacement?: ReplacementStatus;
  /** The machines that were replaced automatically, and may return. Omitted if there are none. */
  readonly replaced?: readonly ReplacedStatus[];
  /** The milliseconds until the maintenance window ends. Omitted if none is open. */
  readonly maintenanceMs?: number;
  readonly hints?: HintsStatus;
  readonly repair?: RepairStatus;
  readonly horizon?: HorizonView;
  readonly past?: RebuildStatus;
  readonly policies?: PoliciesStatus;
  readonly clusterState?: ClusterView;
  /** Omitted in a cluster without sites. */
  readonly sites?: readonly SiteStatus[];
  /** Omitted if no backup is recorded. */
  readonly backup?: BackupStatus;
  /** The last backup that has shrunk sharply, until a good one follows it. */
  readonly shrunkBackup?: BackupStatus;
  /** Omitted while the change feed is off. */
  readonly changes?: ChangesStatus;
  /** Omitted until a key under the `siblings` policy has been accessed. */
  readonly siblings?: SiblingsStatus;
  /** Omitted if there were none. */
  readonly unsafeUpdates?: readonly UnsafeUpdatesStatus[];
  /** True if some keys have a policy that is not linearizable. Omitted otherwise. */
  readonly hasWeakerPolicy?: boolean;
  /** The share of this node's recent requests that the wide leader executed. Omitted if there were none. */
  readonly wideShare?: number;
  /** The slot of more than half of those requests, if there is one. */
  readonly hotSlot?: number;
  /** See `NodeApi.groupsCatchingUp`. Omitted if there are none. */
  readonly groupsCatchingUp?: number;
  /** See `NodeApi.migrationNote`. */
  readonly migration?: string;
}
