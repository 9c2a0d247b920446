/**
 * The node's interface to the layers above it: commands, HTTP, the client and embedding applications. Every
 * request takes a callback. `done` is called exactly once, possibly before the call returns (for a read
 * served from local memory), and at the latest shortly after the request's deadline.
 *
 * Keys are byte strings (`src/base/bytes.ts`) of at most `KEY_BYTES_MAX`. Errors are `CodedError`s, whose
 * `outcome` says what happened to the data.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import type { Steps, Stepwise } from '../../base/steps.ts';
import type { Policy } from '../../policy/policy.ts';
import type { StorageStats } from '../../ports/storage.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { Table } from '../../ring/table.ts';
import type { ChunkedString } from '../../rows/chunked-string.ts';
import type { Collection } from '../../rows/collection.ts';
import type { FeedPosition } from '../../rows/feed-position.ts';
import type { Row, RowBody, Timestamp } from '../../rows/row.ts';
import type { Values } from '../../rows/values.ts';
import type { TopologyRequest } from '../../topology/request.ts';
import type { Topology, TopologyMember } from '../../topology/topology.ts';
import type { ChangesApi } from './changes.ts';
import type { ClusterView } from './cluster.ts';
import type { ConnectionOrder } from './connection-order.ts';
import type { KeyAccess, SizeLimit } from './eviction.ts';
import type { KeyWait } from './key-wait.ts';
import type { LostDisk } from './lost-majority.ts';
import type { PubSubApi } from './pubsub.ts';
import type { ReadBarrier } from './read-barrier.ts';
import type { RebalanceStats } from './rebalance-stats.ts';
import type { RepairDone, RepairProgress, RepairRequest, RepairStats } from './repair.ts';
import type { ReplacementStatus } from './replacement.ts';
import type { ScriptsApi } from './scripts.ts';
import type { SnapshotDone, SnapshotReplyDone } from './snapshot.ts';
import type { NodeStatus } from './status.ts';
import type { TrackingApi } from './tracking.ts';

export type { TopologyRequest } from '../../topology/request.ts';

/** A row key on the wire has a u16 length; escaping may double a key's zero bytes. */
export const KEY_BYTES_MAX = 32_000;

/** Per-request overrides. */
export interface RequestOptions {
  /**
   * Overrides the policy of the key's prefix. Fields that it omits (conflicts, expiry) come from that policy.
   */
  readonly policy?: Policy;
  /**
   * Request timeout in milliseconds. Defaults to the node's `requestTimeoutMs`, which, unlike a timeout given here, is
   * extended while the key's slot is busy with a long command.
   */
  readonly timeoutMs?: number;
  /**
   * For a write under the `siblings` policy, the causal context of the versions that it replaces
   * (`Versions.context`). Without a context, the write becomes a sibling of the existing versions. Under
   * `last-write-wins`, the context only raises the write's timestamp above the one that was read.
   */
  readonly context?: Uint8Array;
  /** Suppresses automatic keyspace notifications; the caller emits them with `KeysApi.notifyKeyspaceEvent`. */
  readonly isSilent?: boolean;
  /** The read does not count as an access, for eviction and OBJECT IDLETIME. */
  readonly isUntouched?: boolean;
  /** The read may answer with `KIND_CHUNKED` and no value, instead of fetching all chunks of a string. */
  readonly isValueUnused?: boolean;
  /** The update cannot write. It is retried freely, and its errors have the outcome `none`. */
  readonly isReadOnly?: boolean;
  /** The read-only update of one key probably needs only its row, so the origin tries its own replica before the leader. */
  readonly prefersReplica?: boolean;
  /**
   * The update fails instead of going on without a majority, or in another site. It may repeat a request that another node received,
   * whose idempotency record only a majority in its own site is certain to hold.
   */
  readonly needsMajority?: boolean;
  /** A write will derive from the read, so under a logged policy it fails unless a replica of the key answers. */
  readonly needsReplica?: boolean;
  /** The update accesses several slots. Without this hint, finding that out takes a round trip. */
  readonly spansSlots?: boolean;
  /** The number of operations that an update counts as, in the statistics that the autoscaler reads. 1 by default. */
  readonly commandCount?: number;
  /** Requests with the same object, and with keys of one group, take effect in the order of their calls. */
  readonly order?: ConnectionOrder;
  /** Set if the node has held the request since an earlier epoch, whose groups decide its `order`. */
  readonly epoch?: number;
  /** A barrier that has passed, and that `joinBarrier` returned for this very read. The read then needs no leader. */
  readonly barrier?: ReadBarrier;
  /** When the read began to wait for a barrier, in monotonic milliseconds. That wait counts towards its timeout. */
  readonly waitingSince?: number;
  /** The update waits at its leader for as long as it replies null. */
  readonly wait?: KeyWait;
  /** The update undoes one that was admitted, so a node admits it even while it drains, or is at its limit of requests. */
  readonly isUndo?: boolean;
  /** The databases that the update may flush (`Keyspace.flush`). It needs `spansSlots` too. */
  readonly flushes?: readonly number[];
}

export const REQUEST_DEFAULTS: RequestOptions = {};

/** `row` is a live row (see `src/rows/row.ts`), or undefined if the key does not exist. */
export type ReadDone = (error: CodedError | undefined, row: Row | undefined) => void;

/** One of a key's values. */
export interface Version {
  /** `KIND_STRING`. */
  readonly kind: number;
  readonly value: Uint8Array;
  /** Expiry time in wall-clock milliseconds; 0 for none. */
  readonly expireAt: number;
  /** Write time according to the coordinator's hybrid logical clock, in Unix milliseconds. */
  readonly time: number;
}

/** All versions of a key, with the causal context that replaces exactly these versions. */
export interface Versions {
  /** Newest first; empty if the key does not exist. There are several only after concurrent writes. */
  readonly versions: readonly Version[];
  /**
   * The causal context: opaque bytes, at most `CONTEXT_BYTES_MAX` (`src/rows/causal-context.ts`). Two reads with
   * equal contexts saw the same versions. A key that never existed has the empty context.
   */
  readonly context: Uint8Array;
}

export type ValuesDone = (error: CodedError | undefined, values: Values | undefined) => void;
export type CollectionDone = (error: CodedError | undefined, collection: Collection | undefined) => void;

export type VersionsDone = (error: CodedError | undefined, versions: Versions | undefined) => void;

/** A write's replication progress. It keeps changing after `done`, until every replica has replied. */
export interface WriteProgress {
  /**
   * Number of nodes on which the write is durable so far: replicas and fallback nodes, including the
   * coordinator.
   */
  readonly acknowledgements: number;
  /** True when no more acknowledgements will come. */
  readonly settled: boolean;
  /** A later write with the same source has no more acknowledgements than this one. */
  readonly source?: object;
  /** Call it before waiting for more acknowledgements, which a log does not count otherwise. */
  expedite?(): void;
}

export type WriteDone = (error: CodedError | undefined, progress: WriteProgress | undefined) => void;

/** An error reply from an update, with the text of a Redis error (`WRONGTYPE Operation …`). */
export class UpdateError {
  readonly message: string;
  constructor(message: string) {
    this.message = message;
  }
}

/** The reply of an update. It is sent between nodes if the update was forwarded. */
export type UpdateReply = null | number | bigint | string | Uint8Array | UpdateError | readonly UpdateReply[];

/**
 * Thrown by a view for a key that has not been read yet. The batch reads the key and then reruns its
 * transactions. A transaction may catch it, continue in order to discover the other keys it needs, and
 * rethrow it at the end.
 */
export class KeyNotLoaded {}

/**
 * Thrown by a transaction that needs more time than it may block the node for, and could not pause. Its writes are
 * discarded, and it runs again with `KeysView.isLong`.
 */
export class WouldBlock {}

/**
 * The keys as a transaction sees them: the result of a quorum read, overlaid with the writes of
 * earlier transactions in the batch. An exception from the view aborts the transaction and discards its
 * writes.
 */
export interface KeysView {
  /** The transaction belongs to a blocked command that has found nothing before (`KeyWait`). */
  readonly hasWaited?: boolean;
  /** Wall time in milliseconds, constant within a batch. */
  readonly wall: number;
  /** Maximum combined size of a key and its value, in bytes. */
  readonly pairBytesMax: number;
  /** True if an earlier run of the transaction was too long to finish at once. */
  readonly isLong: boolean;
  /** See `KeysApi`. */
  readonly mayCrossSlots: boolean;
  /** Returns true if each site runs the key's updates on its own copy: it is neither linearizable nor has a home. */
  isWrittenBySeveralSites(key: ByteString): boolean;
  /**
   * Returns the live value, or undefined if the key does not exist. @throws CodedError if the quorum read
   * failed
   */
  get(key: ByteString): RowBody | undefined;
  /** Like `get`, but a chunked string is not read: it has `KIND_CHUNKED` and no value, like a collection. */
  peek(key: ByteString): RowBody | undefined;
  /** Opens a key of `KIND_CHUNKED` for reading. @throws CodedError if chunks are missing */
  chunks(key: ByteString): ChunkedString;
  /**
   * Opens a string or a missing key for a change in place, and pads it to `length` bytes. Returns undefined, and changes
   * nothing, if the caller must `put` the whole value instead.
   * @param isReplaced the key may have any type, and becomes a new string of zeros
   */
  chunksToChange(key: ByteString, length: number, isReplaced?: boolean): ChunkedString | undefined;
  /**
   * Returns all versions of a key. A value written in this batch has as its context a unique empty array,
   * which no reader has received and which stays the same until the value changes.
   * @param isValueUnused see `RequestOptions`
   */
  versions(key: ByteString, isValueUnused?: boolean): Versions;
  /** Returns true if another transaction has flushed the key's database since `NodeApi.flushMarkOf` returned the mark. */
  isFlushedSince(key: ByteString, mark: Timestamp): boolean;
  /**
   * Writes or deletes a key.
   * @param isNew the body replaces the old value: if it has no expiry, it gets the policy's
   * @param isSum the body results from an increment or a PFADD, which adds up with those at other sites
   * @throws CodedError `pair-too-large`, `clock-offset`: the key is unchanged, and the transaction may
   *   continue
   */
  put(key: ByteString, body: RowBody, isNew: boolean, isSum?: boolean): void;
  /** Opens a key as a collection. Changes to it commit with the rest of the transaction. */
  collection(key: ByteString): Collection;
  /**
   * Returns true if the value of a key is unknown, because none of its replicas has answered. `put` can replace such a key,
   * but reading it aborts the transaction.
   */
  isUnknown?(key: ByteString): boolean;
  /** While it is set, this key reads as the answering nodes know it, for a command that only adds to it. */
  additionKey?: ByteString | undefined;
  /** Call it between commands, so that the change feed has the effects of each. @throws as `collection`; that aborts the transaction */
  endCommand?(): Stepwise<void>;
  /** Call it if the transaction has undone all its changes, but does not fail. The change feed would otherwise have them. */
  discardEffects?(): void;
  /**
   * Call it before work pauses that holds much more memory than its rows and arguments. Such transactions run one at a time, and the
   * others wait without any. @throws KeyNotLoaded if the transaction must start again in its turn
   */
  takeTurn?(): void;
  /** Lets the transaction enlarge this key although the size limit is reached. */
  exemptFromSizeLimit?(key: ByteString): void;
  readonly keyspace: Keyspace;
}

/** Under a lock there is no `countDatabase`, because its counts come from one replica, and large ones are estimates. */
export type ListingRequests = Pick<NodeApi, 'scan' | 'monotonic'> & Partial<Pick<NodeApi, 'countDatabase'>>;

/** The flushes of one transaction, which share a mark. */
export interface Flush {
  readonly mark: Timestamp;
  readonly databases: readonly number[];
}

/** What a transaction needs to list or flush a database. */
export interface Keyspace {
  /**
   * Call it before listing a database. No other transaction can then access the database until this one ends, so listings are
   * exact. Under a policy that is not linearizable it has no effect, and a listing is not part of the read set.
   * @throws KeyNotLoaded if the transaction must run again with the lock
   */
  lock(database: number): void;
  /**
   * Deletes all keys of a database, which must be among `RequestOptions.flushes`.
   * @throws CodedError `clock-offset`
   */
  flush(database: number): void;
  /** The flushes so far. */
  readonly flushed: Flush | undefined;
  /** Returns how many keys of a database the writes of `writtenKeys` have created, less those that they have deleted. */
  countChange(database: number): number;
  /** They see only committed writes. */
  readonly requests: ListingRequests;
  /** Holds the results when the transaction runs again. */
  readonly memo: Map<string, unknown>;
  /** Returns the keys that the transaction, or an earlier one of its batch, has written or deleted. */
  writtenKeys(): readonly ByteString[];
  /** Returns the row kind of such a key, and undefined for others. */
  writtenKind(key: ByteString): number | undefined;
}

/** The part of a view that commands on whole values use. */
export interface ValuesView extends Pick<KeysView, 'get' | 'peek' | 'chunks' | 'versions' | 'put'> {
  chunksToChange(key: ByteString, length: number): ChunkedString | undefined;
}

/**
 * A transaction: an atomic read-modify-write of keys in one slot, or in several if `KeysView.mayCrossSlots`. It is a pure function that runs on the
 * leader or coordinator of its keys, and may be retried on a different state. While it pauses between steps, no other transaction
 * of the slot runs.
 */
export interface TransactionFunction {
  /**
   * Returns the keys that it is known to access, so that one quorum read can fetch them all.
   * @param key the key that the request was routed by
   */
  keysOf(args: readonly Uint8Array[], key: ByteString): readonly ByteString[];
  run(view: KeysView, args: readonly Uint8Array[], key: ByteString): Stepwise<UpdateReply>;
  /** Raises the limit on the size of its arguments, if it handles them in steps. */
  readonly argumentBytesMax?: number;
  /** Parses the arguments once for both `keysOf` and `run`, where parsing is expensive. */
  prepare?(args: readonly Uint8Array[], key: ByteString): PreparedTransaction;
}

export interface PreparedTransaction {
  readonly keys: readonly ByteString[];
  /** The databases that it lists or flushes. Its leader locks them as a whole before it runs. */
  readonly databases?: ReadonlySet<number>;
  readonly mayFlush?: boolean;
  /** A hint that it writes its keys without reading them. */
  readonly isBlind?: boolean;
  /** A hint that it accesses no keys besides `keys`. */
  readonly declaresAllKeys?: boolean;
  /** It runs a script, so the keys that it accesses may depend on the data. */
  readonly hasScript?: boolean;
  /** Its writes are those of separate requests. All have the request's policy, and each must fit the size limit by itself. */
  readonly areWritesIndependent?: boolean;
  /** Its commands can also run one by one, so the wide leader refuses it rather than load a large collection of another group. */
  readonly avoidsForeignCollections?: boolean;
  /** Set by a run of a wait that has found nothing, but may find something at this wall-clock time without any write. */
  readonly retryAt?: number | undefined;
  run(view: KeysView): Stepwise<UpdateReply>;
}

export type UpdateDone = (
  error: CodedError | undefined,
  reply: UpdateReply,
  progress: WriteProgress | undefined,
) => void;

export interface ScanEntry {
  readonly key: ByteString;
  readonly kind: number;
}

/** A page of a scan. `cursor` 0 means the scan is complete. Cursors are integers below 2^53. */
export interface ScanPage {
  readonly cursor: number;
  readonly entries: readonly ScanEntry[];
}

export type ScanDone = (error: CodedError | undefined, page: ScanPage | undefined) => void;

export type CountDone = (error: CodedError | undefined, count: number) => void;

/** A policy in effect. */
export interface PolicyEntry {
  /** Empty for the default. */
  readonly prefix: ByteString;
  readonly policy: Policy;
  /** `default` and `config` come from the cluster's configuration, and `run-time` from a command. */
  readonly origin: 'default' | 'config' | 'run-time';
  /** When it was set at run time, in Unix milliseconds; otherwise 0. */
  readonly time: number;
}

/** The result of a change of the cluster state, which a majority has stored. */
export interface PolicyChange {
  /** Members that stored it durably and apply it, including the coordinator. */
  readonly acknowledged: readonly NodeId[];
  /** Members that were unavailable or did not reply. They learn the change when they reconnect. */
  readonly missed: readonly NodeId[];
}

export type PolicyDone = (error: CodedError | undefined, change: PolicyChange | undefined) => void;

/**
 * Computes a change from the entries of the cluster state. An undefined value deletes its entry. It may be called several times, and
 * the last call counts.
 *
 * @throws CodedError, which becomes the change's answer
 */
export type MetadataUpdate = (
  entries: ReadonlyMap<ByteString, Uint8Array>,
) => ReadonlyMap<ByteString, Uint8Array | undefined>;

export interface PolicyChangeOptions {
  /** Make the change even if a member cannot be told. Its updates of the affected keys may then be lost. */
  readonly force?: boolean;
}

export type FlushDone = (error: CodedError | undefined) => void;

/** How a live member delays requests, in milliseconds. All are 0 for a member that is not live. */
export interface MemberDelays {
  /** What it adds to a request, through its links, its CPU or its disk. Of itself, a node sees only the disk. */
  readonly delayMs: number;
  /** How long its disk takes for a write, or is late with an fsync, as it reports. */
  readonly storageDelayMs: number;
  /** For how long it has been clearly slower than the others; otherwise 0. */
  readonly slowMs: number;
  /** For how long this node has reached it through another member; otherwise 0. */
  readonly detourMs: number;
}

/** This node's current view of a member. */
export interface MemberView extends TopologyMember, MemberDelays {
  /** Whether requests are sent to it. Always true for the node itself. */
  readonly live: boolean;
  /** Milliseconds since its last message; 0 for the node itself. */
  readonly silenceMs: number;
  /** Estimated 95th percentile of its reply time, milliseconds; 0 before the first. */
  readonly replyP95Ms: number;
  /** Its membership status: `down` means presumed dead, and `left` that it announced its shutdown. */
  readonly status: 'alive' | 'suspect' | 'down' | 'left';
  /** Its last known boot number, which rises with each start and whenever it refutes a suspicion. */
  readonly incarnation: number;
  /**
   * Phi accrual suspicion level: -log10 of the probability that its next message is merely late. 0 for the
   * node itself.
   */
  readonly phi: number;
  /** The outgoing connection to it is open. */
  readonly reachable: boolean;
  /** If it is alive but does not answer this node, the member that last heard from it. */
  readonly seenThrough: NodeId | undefined;
  /** Wall time in milliseconds since which it has been rebuilding lost data, as it gossips; otherwise 0. */
  readonly rebuildingSince: number;
  /** The topology epoch that it has stored durably, as it gossips; 0 if unknown. */
  readonly epoch: number;
  /**
   * The latest epoch that it has settled, as it gossips. A topology change advances once all members have
   * settled the current epoch.
   */
  readonly settledEpoch: number;
}

/**
 * For each partition, its live and complete replicas, or all if there are none. The first is the leader, or else the one that
 * is preferred as the next.
 */
export type Routes = readonly (readonly NodeId[])[];

/** Hinted handoff statistics (`src/node/leaderless/handoff/`): counters since startup, and gauges. */
export interface HintStats {
  /** Number of hints stored for other members, and the total size of their keys and rows. */
  readonly hints: number;
  readonly hintBytes: number;
  /** 1 while hints from earlier runs are still being counted, so that the two gauges above are too low. */
  readonly hintsLoading: number;
  /** Stored hints known to fail their checksum, and the number found since startup. */
  readonly hintsUnreadable: number;
  readonly hintsDamaged: number;
  /** Hinted rows that this node accepted, and those that it rejected because the target's quota was full. */
  readonly hintsAccepted: number;
  readonly hintsRefused: number;
  /** Rows delivered, and rows that the target rejected as too old. */
  readonly hintsDelivered: number;
  readonly hintStragglers: number;
}

/** Counters since startup, and gauges, for INFO and metrics. INFO and the embedding API expose these names, so they are stable. */
export interface NodeStats extends HintStats, RepairStats {
  readonly reads: number;
  readonly writes: number;
  readonly updates: number;
  /** Updates that ran without a leader for lack of a majority. Concurrent ones may have overwritten each other. */
  readonly updatesWithoutMajority: number;
  /** Likewise for reads, which may have been stale, and blind writes. */
  readonly requestsWithoutMajority: number;
  /** Transactions over several slots that found no majority. They were split by slot or refused. */
  readonly crossSlotWithoutMajority: number;
  /** Commands that this node sent to the wide leader, because their keys span groups or are lent. */
  readonly wideUpdates: number;
  /** Partitions that this node has borrowed for wide transactions, and the slots that it has borrowed now. */
  readonly loans: number;
  readonly slotsBorrowed: number;
  readonly readsShared: number;
  /** Reads that a copy of a hot key answered. */
  readonly readsFromCopies: number;
  /** Reads that waited for a slow disk in the background. */
  readonly prefetches: number;
  readonly forwards: number;
  readonly hedges: number;
  readonly repairsBlocking: number;
  readonly repairsAfter: number;
  readonly failuresQuorum: number;
  readonly failuresDeadline: number;
  readonly failuresOverload: number;
  readonly framesDamaged: number;
  /** Duplicate or reordered frames that were discarded. */
  readonly framesLate: number;
  readonly rowsDamaged: number;
  readonly rowsRefusedClock: number;
  /** Times this replica found a key written concurrently as two different types. */
  readonly typeConflicts: number;
  /** Times a fallback node was asked to store a row for a replica that did not accept it. */
  readonly fallbackWrites: number;
  /**
   * Writes under the `siblings` policy; reads and updates that found siblings; writes rejected because of too
   * many siblings.
   */
  readonly siblingWrites: number;
  readonly siblingsMet: number;
  readonly siblingsRefused: number;
  /** The largest number of siblings left by a write on this node since startup. */
  readonly siblingsMost: number;
  /** Requests not answered yet. While the node drains, each leadership that it has yet to transfer counts too. */
  readonly requestsInFlight: number;
  /** Writes and flushes that were answered but still await their slowest replicas. */
  readonly writesUnsettled: number;
  readonly framesSent: number;
  readonly messagesSent: number;
  /** Evicted keys. Each is counted by one node. */
  readonly evictedKeys: number;
  /** Keys that have expired, estimated if there are many. Each is counted by one node. */
  readonly expiredKeys: number;
  /** Rows that this node has removed from its storage without leaving a tombstone. */
  readonly rowsRemoved: number;
  /** The bytes that count towards the size limit, and those of the memory engine's tombstones. Both are 0 without a limit. */
  readonly dataBytes: number;
  readonly tombstoneBytes: number;
  readonly storage: StorageStats;
}

/** `topology` is the current epoch. `warnings` are complete sentences for the operator. */
export type TopologyDone = (
  error: CodedError | undefined,
  topology: Topology | undefined,
  warnings?: readonly string[],
) => void;

/**
 * The key operations that commands use. Implemented by the node and by a transaction's view
 * (`src/commands/transactions/transaction-keys.ts`).
 */
export interface KeysApi {
  /** Set inside a transaction, for synchronous read-modify-writes. It emits no keyspace events. */
  readonly view?: ValuesView;
  /** Set inside a transaction. */
  readonly keyspace?: Keyspace;
  /** Set inside a transaction; see `KeysView`. */
  exemptFromSizeLimit?(key: ByteString): void;
  readonly pairBytesMax: number;
  /** True if one transaction may access any keys. Otherwise it is limited to one slot. */
  readonly mayCrossSlots: boolean;
  /** Wall time, milliseconds. */
  wall(): number;
  /** Set inside a transaction: `wall` as its first run saw it. It may be in the past, so it must not decide any expiry. */
  fixedTime?(): number;
  /** Set inside a transaction: returns the next 32 bits of a random sequence that is the same in each run. */
  nextSeed?(): number;
  read(key: ByteString, options: RequestOptions, done: ReadDone): void;
  /** Reads all versions of a key, and the causal context to replace them with. */
  readVersions(key: ByteString, options: RequestOptions, done: VersionsDone): void;
  /**
   * Reads a key as a collection.
   * @param mayBeClosed a large collection need not be fetched to this node; the result then has `isClosed`
   *   set
   */
  readCollection(key: ByteString, options: RequestOptions, done: CollectionDone, mayBeClosed?: boolean): void;
  /**
   * A cheaper `readCollection` with `mayBeClosed`. Omitted by implementations where it would be no cheaper.
   *
   * A result that has parts and is not closed is this node's own index. It must not be changed, and is valid only during `done`.
   */
  readValues?(key: ByteString, options: RequestOptions, done: ValuesDone): void;
  /** A blind write or delete, which does not read the old value. See `RequestOptions.context`. */
  write(key: ByteString, body: RowBody, options: RequestOptions, done: WriteDone): void;
  /**
   * Runs the transaction registered as `operation` at the key's leader, or at its coordinator if it has no leader.
   */
  update(
    key: ByteString,
    operation: string,
    args: readonly Uint8Array[],
    options: RequestOptions,
    done: UpdateDone,
  ): void;
  /** Runs work that may be long, between other requests. If the node stops first, a `CodedError` is thrown into it. */
  runSteps(steps: Steps<void>): void;
  /** See `KeysView`. */
  takeTurn?(): void;
  /** Bit mask of the enabled keyspace notification classes (`events.ts`); 0 for none. */
  readonly eventClasses: number;
  /**
   * Emits a keyspace notification. Within a transaction, it is deferred until the transaction is
   * acknowledged.
   */
  notifyKeyspaceEvent(key: ByteString, event: string): void;
}

/** The requests that a node serves. `src/node/node.ts` is the only implementation. */
export interface NodeApi extends KeysApi {
  readonly id: NodeId;
  /** 40 hex digits for CLUSTER commands, derived from the node's id and therefore constant. */
  readonly idHex: string;
  readonly clusterName: string;
  readonly cluster: ClusterView;
  /** The current epoch: members, replica sets and any change in progress. */
  readonly topology: Topology;
  /** `topology.read`: the replica sets that serve reads and are reported to clients. */
  readonly table: Table;
  /**
   * N, the replication factor. With fewer members, every member holds every key. Policies are defined against
   * N.
   */
  readonly replicas: number;
  /** The network round-trip time to the farthest connected peer, in milliseconds. */
  readonly roundTripMs: number;
  /** What `policyOf` returns for the keys whose policy nobody has chosen, if there are any. */
  readonly builtInPolicy?: Policy | undefined;
  /** True while `wall` disagrees with the clocks of most other nodes. */
  readonly isClockSkewed?: boolean;
  /** Set until the data of an earlier release is converted: the members that are down, or still run that release. */
  readonly upgradeWaitsFor?: readonly NodeId[] | undefined;
  /** Sentences for the operator about a migration that waits while the node serves. */
  readonly migrationNote?: string | undefined;
  /** The number of groups in which this node has yet to fetch committed writes from live members. */
  readonly groupsCatchingUp: number;
  /** The live peers that are catching up, and that a group would need for its majority if this node stopped. */
  readonly awaitedPeers: readonly NodeId[];
  readonly pubsub: PubSubApi;
  readonly scripts: ScriptsApi;
  readonly tracking: TrackingApi;
  readonly changes: ChangesApi;
  /** Set by the simulation. Called when the parts of a command or transaction run separately, because it failed as a whole. */
  onSplit?: (keys: readonly ByteString[], policy: Policy, isReadOnly: boolean) => void;
  /** Raises the alarm for an unexpected exception in a command. @throws that exception if the node must stop */
  reportCommandFailure(command: string, thrown: unknown): void;
  monotonic(): number;
  /** Returns the policy that applies to a key unless a request overrides it. While a change holds the key, that is the new one. */
  policyOf(key: ByteString): Policy;
  /** Returns all policies in effect on this node, by prefix. */
  policies(): readonly PolicyEntry[];
  /**
   * Sets the policy of a prefix on all nodes, overriding the configuration. Undefined removes the override. It applies to requests that
   * start afterwards. A change that moves keys to another path, or makes them stricter, needs all members. A prefix under NOEVICT stays
   * so unless the policy says EVICT.
   */
  setPolicy(
    prefix: ByteString,
    policy: Policy | undefined,
    done: PolicyDone,
    options?: PolicyChangeOptions,
  ): void;
  /**
   * The entries of the cluster state, such as users and function libraries. Keyed by name, most recent last. Each change produces a new
   * map.
   */
  readonly metadata: ReadonlyMap<ByteString, Uint8Array>;
  /** Changes entries atomically, with a majority. Completes once the change is in force here, and the live members have stored it. */
  changeMetadata(update: MetadataUpdate, done: PolicyDone): void;
  /** `changeMetadata` with fixed values. */
  setMetadata(entries: ReadonlyMap<ByteString, Uint8Array | undefined>, done: PolicyDone): void;
  /**
   * Returns true if another node has written or deleted the entry within the last ten seconds, and only once for each such
   * change. A client that sends a command to every node thus gets, once at each, the reply that it got at the first.
   */
  claimMetadataChange(name: ByteString): boolean;
  /** Calls `listener` now, and after each change of `entries`. */
  onMetadata(listener: (entries: ReadonlyMap<ByteString, Uint8Array>) => void): void;
  /**
   * Adds a read of the key to this iteration's barrier. Returns undefined if the read needs none, or if this node's rows
   * are unlikely to serve it. The connection must have no other request in flight.
   */
  joinBarrier(key: ByteString, options: RequestOptions): ReadBarrier | undefined;
  /**
   * Runs a read-only transaction on the local rows of keys that have joined `options.barrier`, which must have passed. Returns its
   * reply, or undefined if it must become a request: it needs other rows, takes long, or fails. An error means a bug in a command.
   * @param key as in `update`
   */
  runBehindBarrier(
    key: ByteString,
    run: PreparedTransaction['run'],
    options: RequestOptions,
  ): UpdateReply | CodedError | undefined;
  /**
   * Fast path for a purely local read (R=1 or `options.barrier`, and the row is available without waiting). Returns
   * the live row, or null if the key does not exist. Returns undefined if the fast path does not apply or
   * fails; the caller then uses `read`.
   * @param isBrief the caller uses the row only until the next write, which may overwrite its bytes
   * @param mayBlock read a row from a slow disk too, because the caller cannot wait for `read`
   */
  readNow(
    key: ByteString,
    options: RequestOptions,
    isBrief?: boolean,
    mayBlock?: boolean,
  ): Row | null | undefined;
  /**
   * Fast path for a purely local write (this node is the only replica, and the engine is synchronous).
   * Returns undefined, having done nothing, if the fast path does not apply or fails; the caller then uses
   * `write`.
   */
  writeNow(key: ByteString, body: RowBody, options: RequestOptions): WriteProgress | undefined;
  /** Returns a number that is equal for the keys of one group; -1 if some requests for the key bypass its log. */
  groupOf(key: ByteString, options: RequestOptions): number;
  /** Returns the reachable member that has reported to lead the group of a replica set. An idle group may have none. */
  leaderOf(replicas: readonly NodeId[]): NodeId | undefined;
  /** Returns the same object until a leader, liveness or the topology changes. */
  routesOf(table: Table): Routes;
  /** Sets the function that is called when the last result of `routesOf` may have become outdated. */
  onRoutesChanged(listener: () => void): void;
  /**
   * Lists the cluster's live keys in pages of about `count`. Start with cursor 0 and continue until it is 0
   * again.
   * @param database the database to list; all if omitted. Keys are returned in their stored form
   *   (`src/ring/databases.ts`)
   */
  scan(cursor: number, count: number, options: RequestOptions, done: ScanDone, database?: number): void;
  /** Counts the live keys of database 0 in slots [`slotFrom`, `slotTo`) across the cluster. */
  count(slotFrom: number, slotTo: number, options: RequestOptions, done: CountDone): void;
  /** Finds out when, and how often, a key was accessed at any node. @param row its live row */
  readAccess(key: ByteString, row: Row, done: (access: KeyAccess) => void): void;
  /** The limit in effect. It is changed through the cluster metadata (`eviction.ts`). */
  readonly sizeLimit: SizeLimit;
  /**
   * Reserves room for `bytes` at a key's replicas, and returns true, if none of them would then exceed its size limit by
   * more than `excessBytesMax`, or by more than a burst may. The write must then call `exemptFromSizeLimit`.
   */
  admitExcess(key: ByteString, bytes: number, excessBytesMax: number): boolean;
  /** The hot keys that this node serves from copies, although it is not their replica. */
  readonly copiedKeys: readonly ByteString[];
  /** Counts the live keys of a database. */
  countDatabase(database: number, options: RequestOptions, done: CountDone): void;
  /**
   * Deletes every row written before now, cluster-wide and including writes that arrive late, in one database
   * or in all.
   */
  flush(options: RequestOptions, done: FlushDone, database?: number): void;
  /** Returns the latest flush mark that this node knows for the key's database. */
  flushMarkOf(key: ByteString): Timestamp;
  /** Returns true if a stored row is flushed. @param row at least its header */
  isFlushed(rowKey: ByteString, row: Row): boolean;
  /**
   * Changes the members or their weights. Completes when the first epoch of the change is chosen and
   * installed on this node. The change then proceeds by itself and survives crashes; `topology` and `rebalanceStats`
   * show its progress.
   */
  changeTopology(request: TopologyRequest, done: TopologyDone): void;
  /**
   * Accepts that the writes which only these disks held are lost, so that their groups serve again, and begins a new generation of the
   * change feed. Repeating it changes nothing. @param disks from `NodeStatus.lostMajority`
   */
  acceptLoss(disks: readonly LostDisk[], done: PolicyDone): void;
  /**
   * Runs a read that cannot pause, unless slow ones have used up the time of this event-loop iteration. It then returns undefined, and
   * the caller must send the read as a request.
   */
  readLocally<T>(read: () => T): T | undefined;
  /** What will become of the members that are down. Undefined if none is, or replacement is turned off. */
  readonly replacement: ReplacementStatus | undefined;
  /** Returns this node's rebalancing progress. */
  rebalanceStats(): RebalanceStats;
  /** Runs anti-entropy on demand. Calls `progress` periodically and `done` once. See `RepairRequest`. */
  repair(request: RepairRequest, progress: (progress: RepairProgress) => void, done: RepairDone): void;
  /** Opens a snapshot of all keys in the cluster, to be read through this node. @param changesAfter see `SnapshotReader.changes` */
  readSnapshot(done: SnapshotDone, changesAfter?: FeedPosition): void;
  /** Passes a request of a snapshot's reader to a member, which may be this node. */
  snapshotRequest(node: NodeId, request: Uint8Array, done: SnapshotReplyDone): void;
  members(): readonly MemberView[];
  /**
   * Returns true if this node may serve reads of a partition from its own rows. After a disk loss, that
   * requires the partition to be rebuilt. Pass `strict` for a linearizable read.
   */
  isReadyFor(partition: number, strict: boolean): boolean;
  stats(): NodeStats;
  /**
   * Returns the node's status and health verdict; see `src/node/api/status.ts`. Takes about 100 µs, so it is
   * not for hot paths.
   */
  status(): NodeStatus;
}
