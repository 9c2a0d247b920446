/** The metrics that are read from the counters of a node and of its RESP server. */

import { refusalsOf } from '../commands/replication/refusals.ts';
import type { MemberView, NodeApi, NodeStats } from '../node/api/api.ts';
import type { PubSubStats } from '../node/api/pubsub.ts';
import type { RebalanceStats } from '../node/api/rebalance-stats.ts';
import type { TrackingStats } from '../node/api/tracking.ts';
import type { RejectionTimes } from './client-limits.ts';
import { labelled, type Metric, type Sample } from './metric.ts';

/** A read-only view of a histogram of microseconds. */
export interface LatencyView {
  readonly total: number;
  readonly sum: number;
  countUpTo(microseconds: number): number;
}

/** The parts of the RESP server that metrics read. Implemented by `RespServer`. */
export interface RespServerView {
  readonly connectionCount: number;
  readonly bufferedBytes: number;
  readonly statistics: RejectionTimes & {
    readonly connectionsReceived: number;
    readonly connectionsRejected: number;
    readonly connectionsDropped: number;
    readonly subscribersDropped: number;
    readonly protocolErrors: number;
    readonly commands: number;
    readonly commandsRefused: number;
    readonly saturatedMs: number;
    readonly inputBytes: number;
    readonly outputBytes: number;
    readonly latency: LatencyView;
  };
}

export const STATS_METRICS: readonly Metric<NodeStats>[] = [
  ['dure_reads_total', 'Reads this node coordinated', (f) => f.reads],
  [
    'dure_updates_without_majority_total',
    'Updates run without a leader because no majority was reachable',
    (f) => f.updatesWithoutMajority,
  ],
  [
    'dure_requests_without_majority_total',
    'Reads and blind writes run without a leader because no majority was reachable',
    (f) => f.requestsWithoutMajority,
  ],
  [
    'dure_cross_slot_without_majority_total',
    'Transactions over several slots that were split or refused for lack of a majority',
    (f) => f.crossSlotWithoutMajority,
  ],
  [
    'dure_wide_updates_total',
    'Commands that this node sent to the wide leader: those across groups, and those for its loans',
    (f) => f.wideUpdates,
  ],
  [
    'dure_slot_loans_total',
    'Partitions this node borrowed for transactions over several slots',
    (f) => f.loans,
  ],
  ['dure_reads_shared_total', 'Reads coalesced with an identical in-flight read', (f) => f.readsShared],
  [
    'dure_reads_from_copies_total',
    'Reads of hot keys that this node served from a copy',
    (f) => f.readsFromCopies,
  ],
  [
    'dure_reads_prefetched_total',
    'Reads that waited for a slow disk without blocking the node',
    (f) => f.prefetches,
  ],
  ['dure_writes_total', 'Writes this node coordinated', (f) => f.writes],
  ['dure_updates_total', 'Read-modify-writes this node coordinated', (f) => f.updates],
  ['dure_forwards_total', 'Requests forwarded to a replica', (f) => f.forwards],
  ['dure_hedges_total', 'Hedged requests sent because a replica was slow', (f) => f.hedges],
  ['dure_repairs_blocking_total', 'Blocking read repairs, made before the reply', (f) => f.repairsBlocking],
  ['dure_repairs_after_total', 'Background read repairs, made after the reply', (f) => f.repairsAfter],
  [
    'dure_failures_quorum_total',
    'Requests that failed because no quorum was reachable',
    (f) => f.failuresQuorum,
  ],
  ['dure_failures_deadline_total', 'Requests that timed out', (f) => f.failuresDeadline],
  ['dure_failures_overload_total', 'Requests rejected because of overload', (f) => f.failuresOverload],
  ['dure_frames_damaged_total', 'Peer frames that failed validation', (f) => f.framesDamaged],
  ['dure_frames_late_total', 'Peer frames that were duplicated or arrived out of order', (f) => f.framesLate],
  ['dure_rows_damaged_total', 'Stored rows that failed their checksum', (f) => f.rowsDamaged],
  [
    'dure_rows_refused_clock_total',
    'Rows rejected because their timestamp was too far in the future',
    (f) => f.rowsRefusedClock,
  ],
  ['dure_type_conflicts_total', 'Keys that were written concurrently as two types', (f) => f.typeConflicts],
  ['dure_frames_sent_total', 'Frames sent to peers', (f) => f.framesSent],
  ['dure_messages_sent_total', 'Messages sent to peers', (f) => f.messagesSent],
  [
    'dure_repair_rows_dropped_total',
    'Rows deleted because their tombstones were already collected on other replicas',
    (f) => f.repairRowsDropped,
  ],
  ['dure_repair_rows_read_total', 'Rows read from storage by anti-entropy', (f) => f.repairRowsRead],
  ['dure_repair_row_bytes_total', 'Bytes of rows exchanged by anti-entropy', (f) => f.repairRowBytes],
  [
    'dure_repair_metadata_bytes_total',
    'Bytes of anti-entropy messages, excluding rows',
    (f) => f.repairMetadataBytes,
  ],
  [
    'dure_repair_rounds_total',
    'Completed anti-entropy passes over all partitions, counted per peer',
    (f) => f.repairRounds,
  ],
  ['dure_repair_failures_total', 'Anti-entropy sessions that were aborted', (f) => f.repairFailures],
  ['dure_repair_seconds_total', 'Time spent on anti-entropy', (f) => f.repairTimeMs / 1000],
  ['dure_storage_evictions_total', 'Keys evicted; each is counted by one node', (f) => f.evictedKeys],
  [
    'dure_storage_removed_rows_total',
    'Tombstones and expired, flushed or orphaned rows removed',
    (f) => f.rowsRemoved,
  ],
  ['dure_storage_commits_total', 'Write batches committed', (f) => f.storage.commits],
  ['dure_storage_syncs_total', 'Write batches fsynced', (f) => f.storage.syncs],
  ['dure_storage_gets_total', 'Point reads from storage', (f) => f.storage.files?.gets ?? 0],
  [
    'dure_storage_gets_from_files_total',
    'Point reads from storage that missed the caches and read a file',
    (f) => f.storage.files?.getsFromFiles ?? 0,
  ],
  [
    'dure_storage_taken_bytes_total',
    'Bytes of keys and values written to the disk engine',
    (f) => f.storage.files?.bytesTaken ?? 0,
  ],
  [
    'dure_storage_written_bytes_total',
    'Bytes the disk engine wrote to files, including compaction',
    (f) => f.storage.files?.bytesWritten ?? 0,
  ],
  [
    'dure_storage_stalls_total',
    'Write stalls: times that writes waited for a memtable flush or compaction',
    (f) => f.storage.files?.stalls ?? 0,
  ],
  ['dure_slots_borrowed', 'Slots whose updates this node runs as the wide leader', (f) => f.slotsBorrowed],
  ['dure_requests_in_flight', 'In-flight requests coordinated by this node', (f) => f.requestsInFlight],
  [
    'dure_writes_unsettled',
    'Acknowledged writes that are still waiting for their slowest replicas',
    (f) => f.writesUnsettled,
  ],
  ['dure_data_bytes', 'Bytes that count towards maxmemory; 0 without a limit', (f) => f.dataBytes],
  [
    'dure_tombstone_bytes',
    "Bytes of the memory engine's tombstones; 0 without a limit",
    (f) => f.tombstoneBytes,
  ],
  ['dure_storage_memory_bytes', 'Bytes the storage engine holds in memory', (f) => f.storage.bytesMemory],
  ['dure_storage_disk_bytes', 'Bytes the storage engine holds on disk', (f) => f.storage.bytesDisk],
  [
    'dure_storage_live_bytes',
    'Uncompressed size of the live keys and values on disk',
    (f) => f.storage.files?.bytesLive ?? 0,
  ],
  [
    'dure_storage_dead_bytes',
    'Bytes on disk of overwritten or deleted data',
    (f) => f.storage.files?.bytesDead ?? 0,
  ],
];

export const REBALANCE_METRICS: readonly Metric<RebalanceStats>[] = [
  ['dure_moved_rows_total', 'Rows fetched by this node during rebalancing', (m) => m.rowsTotal],
  [
    'dure_moved_bytes_total',
    'Bytes of rows and keys fetched by this node during rebalancing',
    (m) => m.bytesTotal,
  ],
  [
    'dure_partitions_cleaned_total',
    'Orphaned partitions dropped from this node after their new replicas were verified',
    (m) => m.partitionsCleaned,
  ],
];

export const PUBSUB_METRICS: readonly Metric<PubSubStats>[] = [
  ['dure_pubsub_published_total', 'Messages published at this node', (p) => p.published],
  [
    'dure_pubsub_forwarded_total',
    'Messages forwarded to other nodes that have subscribers',
    (p) => p.forwarded,
  ],
  [
    'dure_pubsub_delivered_total',
    'Messages delivered to clients of this node, counted per subscription',
    (p) => p.delivered,
  ],
  ['dure_pubsub_dropped_total', 'Messages dropped because the delivery queue was full', (p) => p.dropped],
  ['dure_pubsub_channels', 'Channels that clients of this node subscribed to', (p) => p.channels],
  ['dure_pubsub_patterns', 'Patterns that clients of this node subscribed to', (p) => p.patterns],
  [
    'dure_pubsub_shard_channels',
    'Shard channels that clients of this node subscribed to',
    (p) => p.shardChannels,
  ],
];

export const TRACKING_METRICS: readonly Metric<TrackingStats>[] = [
  [
    'dure_tracking_invalidations_total',
    'Invalidation messages sent to clients of this node, counted per client',
    (t) => t.invalidations,
  ],
  [
    'dure_tracking_clients',
    'Clients of this node with client-side caching (CLIENT TRACKING) enabled',
    (t) => t.clients,
  ],
  ['dure_tracking_keys', 'Keys tracked for client-side caching on this node', (t) => t.keys],
  [
    'dure_tracking_items',
    'Keys tracked for client-side caching on this node, counted per client',
    (t) => t.items,
  ],
  ['dure_tracking_prefixes', 'Key prefixes tracked in broadcast mode on this node', (t) => t.prefixes],
];

export const RESP_METRICS: readonly Metric<RespServerView>[] = [
  ['dure_resp_commands_total', 'Commands received', (d) => d.statistics.commands],
  [
    'dure_resp_commands_refused_total',
    'Commands rejected because client buffers were full',
    (d) => d.statistics.commandsRefused,
  ],
  [
    'dure_resp_saturated_seconds_total',
    'Time during which clients waited because the node was at its concurrency limit',
    (d) => d.statistics.saturatedMs / 1000,
  ],
  ['dure_resp_connections_total', 'Connections received', (d) => d.statistics.connectionsReceived],
  [
    'dure_resp_connections_rejected_total',
    'Connections rejected at limits.clientsMax',
    (d) => d.statistics.connectionsRejected,
  ],
  [
    'dure_resp_connections_cut_total',
    'Connections closed by a limit',
    (d) => d.statistics.connectionsDropped,
  ],
  [
    'dure_pubsub_subscribers_cut_total',
    'Subscribers disconnected because they did not read their messages',
    (d) => d.statistics.subscribersDropped,
  ],
  [
    'dure_resp_protocol_errors_total',
    'Connections closed for a protocol error',
    (d) => d.statistics.protocolErrors,
  ],
  ['dure_resp_input_bytes_total', 'Bytes received from clients', (d) => d.statistics.inputBytes],
  ['dure_resp_output_bytes_total', 'Bytes sent to clients', (d) => d.statistics.outputBytes],
  ['dure_resp_connections', 'Connections open', (d) => d.connectionCount],
  ['dure_resp_buffered_bytes', 'Bytes buffered for clients', (d) => d.bufferedBytes],
];

function perPeer(read: (member: MemberView) => number | boolean): (node: NodeApi) => Sample[] {
  return (node) => {
    const peers = node.members().filter(({ id }) => id !== node.id);
    return labelled(
      'peer',
      peers.map((peer) => [peer.id, read(peer)]),
    );
  };
}

export const NODE_METRICS: readonly Metric<NodeApi>[] = [
  [
    'dure_redis_replicas_refused',
    'Redis or Valkey replicas that this node refuses, and that lack data; GET /status says why',
    (node) => refusalsOf(node).current.length,
  ],
  ['dure_peer_live', 'Whether requests are sent to the member', perPeer((m) => m.live)],
  [
    'dure_peer_silence_seconds',
    'Time since the last message from the member',
    perPeer((m) => m.silenceMs / 1000),
  ],
  [
    'dure_peer_reply_p95_seconds',
    "Estimated p95 of the member's reply time",
    perPeer((m) => m.replyP95Ms / 1000),
  ],
  [
    'dure_peer_delay_seconds',
    "Delay that the member's links, CPU or disk add to a request",
    perPeer((m) => m.delayMs / 1000),
  ],
  ['dure_peer_slow', 'Whether the member is clearly slower than the others', perPeer((m) => m.slowMs > 0)],
  ['dure_peer_detour', 'Whether the member is reached through another one', perPeer((m) => m.detourMs > 0)],
  ['dure_data_bytes_max', 'maxmemory; 0 without a limit', (node) => node.sizeLimit.bytesMax],
  [
    'dure_info',
    'Identity of this node and its current topology epoch; always 1',
    ({ id, clusterName, topology }) => [[{ node: id, cluster: clusterName, epoch: `${topology.epoch}` }, 1]],
  ],
];
