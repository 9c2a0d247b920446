/**
 * `GET /metrics`: the metrics of the node and its process, in the Prometheus text format.
 *
 * Nothing is counted here. The node, the storage engine and the RESP server keep plain counters that are read
 * at scrape time, so there is no extra cost between scrapes. Names follow Prometheus conventions: base units
 * (seconds, bytes), and `_total` for counters.
 */

import {
  Counter,
  Gauge,
  Histogram,
  type MetricObjectWithValues,
  type MetricValueWithName,
  Registry,
} from '@prometheus-io/client';
import type { MemberView, NodeApi, NodeStats } from '../node/api/api.ts';
import type { RebalanceStats } from '../node/api/rebalance-stats.ts';
import type { NodeStatus } from '../node/api/status.ts';
import { SIBLING_BOUNDS } from '../node/execution/versions/sibling-monitor.ts';
import {
  type CertificateView,
  type PeerCertificateView,
  warningTimeOf,
  withCertificates,
} from './certificate.ts';
import { type RejectionTimes, withClientLimits } from './client-limits.ts';
import {
  type MetricDefinition,
  PUBSUB_COUNTERS,
  PUBSUB_GAUGES,
  TRACKING_COUNTERS,
  TRACKING_GAUGES,
} from './client-metrics.ts';
import { EventLoopMonitor, type Lag } from './event-loop.ts';
import { type Readiness, readinessOf } from './health.ts';
import { addProcessMetrics } from './process-metrics.ts';
import { STATUS_METRICS, type StatusMetric } from './status-metrics.ts';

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

export interface MetricsSources {
  readonly node: NodeApi;
  readonly respServer: RespServerView;
  readonly activity?: {
    readonly statistics: { readonly keyspaceHits: number; readonly keyspaceMisses: number };
  };
  /** The client-facing certificate; undefined if clients cannot use TLS. */
  readonly certificates?: CertificateView | undefined;
  /** The peer certificate; undefined if peer connections do not use TLS. */
  readonly peers?: PeerCertificateView | undefined;
  /** Returns why the node cannot serve, or undefined if it can. */
  fault(): string | undefined;
  /** See `ProcessState`. */
  isCatchingUp?(): boolean;
}

const nodeCounters: readonly MetricDefinition<NodeStats>[] = [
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
    'Updates that this node sent to the wide leader, or received as the wide leader',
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
];

const nodeGauges: readonly MetricDefinition<NodeStats>[] = [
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

const rebalanceCounters: readonly MetricDefinition<RebalanceStats>[] = [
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

const respCounters: readonly MetricDefinition<RespServerView>[] = [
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
];

const respGauges: readonly MetricDefinition<RespServerView>[] = [
  ['dure_resp_connections', 'Connections open', (d) => d.connectionCount],
  ['dure_resp_buffered_bytes', 'Bytes buffered for clients', (d) => d.bufferedBytes],
];

const memberGauges: readonly MetricDefinition<MemberView>[] = [
  ['dure_peer_live', 'Whether requests are sent to the member', (m) => (m.live ? 1 : 0)],
  ['dure_peer_silence_seconds', 'Time since the last message from the member', (m) => m.silenceMs / 1000],
  ['dure_peer_reply_p95_seconds', "Estimated p95 of the member's reply time", (m) => m.replyP95Ms / 1000],
  [
    'dure_peer_delay_seconds',
    "Delay that the member's links, CPU or disk add to a request",
    (m) => m.delayMs / 1000,
  ],
  ['dure_peer_slow', 'Whether the member is clearly slower than the others', (m) => (m.slowMs > 0 ? 1 : 0)],
  ['dure_peer_detour', 'Whether the member is reached through another one', (m) => (m.detourMs > 0 ? 1 : 0)],
];

/** These use the names that Node.js dashboards expect. */
const lagGauges: readonly MetricDefinition<Lag>[] = [
  ['nodejs_eventloop_lag_seconds', 'Mean event-loop lag', (lag) => lag.mean],
  ['nodejs_eventloop_lag_min_seconds', 'Minimum event-loop lag', (lag) => lag.min],
  ['nodejs_eventloop_lag_max_seconds', 'Maximum event-loop lag', (lag) => lag.max],
  ['nodejs_eventloop_lag_mean_seconds', 'Mean event-loop lag', (lag) => lag.mean],
  ['nodejs_eventloop_lag_stddev_seconds', 'Standard deviation of event-loop lag', (lag) => lag.stddev],
  ['nodejs_eventloop_lag_p50_seconds', 'p50 event-loop lag', (lag) => lag.p50],
  ['nodejs_eventloop_lag_p90_seconds', 'p90 event-loop lag', (lag) => lag.p90],
  ['nodejs_eventloop_lag_p99_seconds', 'p99 event-loop lag', (lag) => lag.p99],
];

/** Upper bounds of the latency buckets, microseconds. */
const latencyBounds = [
  50, 100, 200, 500, 1000, 2000, 5000, 10_000, 20_000, 50_000, 100_000, 200_000, 500_000, 1_000_000,
  5_000_000,
];
const microsecondsPerSecond = 1e6;

/** The metrics registry of one node. Call `close` when done. */
export class Metrics {
  readonly registry: Registry = new Registry();
  readonly #sources: MetricsSources;
  readonly #eventLoop: EventLoopMonitor = new EventLoopMonitor();
  /** Snapshots taken at the start of the current scrape. */
  #stats: NodeStats;
  #readiness: Readiness;
  #status: NodeStatus;

  constructor(sources: MetricsSources) {
    this.#sources = sources;
    const { node, respServer } = sources;
    this.#stats = node.stats();
    this.#status = node.status();
    this.#readiness = readinessOf(node, { fault: () => undefined }, this.#status);
    for (const [name, help, read] of nodeCounters) this.#counter(name, help, () => read(this.#stats));
    for (const [name, help, read] of nodeGauges) this.#gauge(name, help, () => read(this.#stats));
    for (const [name, help, read] of rebalanceCounters)
      this.#counter(name, help, () => read(node.rebalanceStats()));
    const { pubsub, tracking } = node;
    for (const [name, help, read] of PUBSUB_COUNTERS) this.#counter(name, help, () => read(pubsub.stats));
    for (const [name, help, read] of PUBSUB_GAUGES) this.#gauge(name, help, () => read(pubsub.stats));
    for (const [name, help, read] of TRACKING_COUNTERS) this.#counter(name, help, () => read(tracking.stats));
    for (const [name, help, read] of TRACKING_GAUGES) this.#gauge(name, help, () => read(tracking.stats));
    for (const [name, help, read] of respCounters) this.#counter(name, help, () => read(respServer));
    for (const [name, help, read] of respGauges) this.#gauge(name, help, () => read(respServer));
    for (const [name, help, read] of memberGauges) this.#memberGauge(name, help, read);
    for (const metric of STATUS_METRICS) this.#statusMetric(metric);
    this.registry.registerMetric(new LatencyHistogram(respServer.statistics.latency));
    this.registry.registerMetric(new SiblingsHistogram(() => this.#status));
    this.#gauge('dure_data_bytes_max', 'maxmemory; 0 without a limit', () => node.sizeLimit.bytesMax);
    const lookups = sources.activity?.statistics;
    this.#counter(
      'dure_keyspace_hits_total',
      'Lookups by Redis commands that found their key',
      () => lookups?.keyspaceHits ?? 0,
    );
    this.#counter(
      'dure_keyspace_misses_total',
      'Lookups by Redis commands that found no key',
      () => lookups?.keyspaceMisses ?? 0,
    );
    this.#gauge('dure_ready', 'Whether the node is ready to serve requests', () =>
      this.#readiness.ready ? 1 : 0,
    );
    this.#gauge('dure_partitions_without_quorum', 'Partitions without a reachable quorum', () => {
      return this.#readiness.partitionsWithoutQuorum;
    });
    const { certificates, peers } = this.#sources;
    if (peers !== undefined) {
      this.#expiry('dure_peer_certificate_expiry_timestamp_seconds', 'other nodes', peers.certificates);
      this.#warning('dure_peer_certificate_warning_timestamp_seconds', 'other nodes', peers.certificates);
      const unproven = 'Peers accepted without a valid certificate';
      this.#gauge('dure_peers_unproven', unproven, () => peers.unproven.size);
    }
    if (certificates !== undefined) {
      this.#expiry('dure_certificate_expiry_timestamp_seconds', 'clients', certificates);
      this.#warning('dure_certificate_warning_timestamp_seconds', 'clients', certificates);
    }
    this.#processMetrics();
    this.#nodeInfo();
  }

  #expiry(name: string, audience: string, view: CertificateView): void {
    const help = `Earliest expiry of the certificate for ${audience}, its intermediates and its CA, Unix time`;
    this.#gauge(name, help, () => view.now.expiresAt / 1000);
  }

  #warning(name: string, audience: string, view: CertificateView): void {
    const help = `When the status starts to warn that a certificate for ${audience} expires, Unix time`;
    this.#gauge(name, help, () => warningTimeOf(view) / 1000);
  }

  /** Collects all metrics and returns them in the text format. */
  async scrape(): Promise<string> {
    const { node } = this.#sources;
    this.#stats = node.stats();
    const status = withClientLimits(node.status(), this.#sources.respServer.statistics);
    this.#readiness = readinessOf(node, this.#sources, status);
    this.#status = withCertificates(status, this.#sources);
    return await this.registry.metrics();
  }

  /** Stops measuring the event loop. */
  close(): void {
    this.#eventLoop.close();
  }

  #processMetrics(): void {
    addProcessMetrics(this.registry);
    this.#gauge('process_uptime_seconds', 'Time since the process started', () => process.uptime());
    this.#gauge('nodejs_heap_used_bytes', 'Heap used', () => process.memoryUsage().heapUsed);
    const eventLoop = this.#eventLoop;
    new Gauge({
      name: 'nodejs_eventloop_utilization',
      help: 'Event-loop utilization since the last scrape, over at least one second',
      registers: [this.registry],
      collect() {
        const stats = eventLoop.read();
        if (stats === undefined) this.remove();
        else this.set(stats.utilization);
      },
    });
    new Gauge({
      name: 'nodejs_eventloop_delay_seconds',
      help: 'Event-loop lag since the last scrape, over at least one second',
      labelNames: ['quantile'],
      registers: [this.registry],
      collect() {
        const lag = eventLoop.read()?.lag;
        if (lag === undefined) return;
        this.set({ quantile: '0.5' }, lag.p50);
        this.set({ quantile: '0.99' }, lag.p99);
        this.set({ quantile: '1' }, lag.max);
      },
    });
    for (const [name, help, read] of lagGauges) {
      new Gauge({
        name,
        help: `${help} since the last scrape, over at least one second`,
        registers: [this.registry],
        collect() {
          const lag = eventLoop.read()?.lag;
          if (lag === undefined) this.remove();
          else this.set(read(lag));
        },
      });
    }
  }

  #nodeInfo(): void {
    const { node } = this.#sources;
    new Gauge({
      name: 'dure_info',
      help: 'Identity of this node and its current topology epoch; always 1',
      labelNames: ['node', 'cluster', 'epoch'],
      registers: [this.registry],
      collect() {
        this.reset();
        this.set({ node: node.id, cluster: node.clusterName, epoch: `${node.topology.epoch}` }, 1);
      },
    });
  }

  #counter(name: string, help: string, read: () => number): void {
    new Counter({
      name,
      help,
      registers: [this.registry],
      collect() {
        this.reset();
        this.inc(read());
      },
    });
  }

  #gauge(name: string, help: string, read: () => number): void {
    new Gauge({
      name,
      help,
      registers: [this.registry],
      collect() {
        this.set(read());
      },
    });
  }

  #statusMetric({ name, help, kind, labels, samples }: StatusMetric): void {
    const read = (): ReturnType<StatusMetric['samples']> => samples(this.#status);
    const registers = [this.registry];
    if (kind === 'counter') {
      new Counter({
        name,
        help,
        labelNames: [...labels],
        registers,
        collect() {
          // An unlabelled counter is then 0, even without a sample.
          this.reset();
          for (const [of, value] of read()) this.inc(of, value);
        },
      });
      return;
    }
    new Gauge({
      name,
      help,
      labelNames: [...labels],
      registers,
      collect() {
        this.reset();
        // Resetting an unlabelled gauge sets it to 0. Remove it instead, so that a missing value is not
        // reported as 0.
        if (labels.length === 0) this.remove();
        for (const [of, value] of read()) this.set(of, value);
      },
    });
  }

  #memberGauge(name: string, help: string, read: (member: MemberView) => number): void {
    const { node } = this.#sources;
    new Gauge({
      name,
      help,
      labelNames: ['peer'],
      registers: [this.registry],
      collect() {
        this.reset();
        for (const member of node.members())
          if (member.id !== node.id) this.set({ peer: member.id }, read(member));
      },
    });
  }
}

const latencyName = 'dure_resp_latency_seconds';
const latencyHelp = 'Command latency, from arrival until the reply is written';
const siblingsName = 'dure_siblings_values';
const siblingsHelp = 'Number of siblings of a key, observed at each read and update under a SIBLINGS policy';

type HistogramMetric = MetricObjectWithValues<MetricValueWithName<string>>;

/** A snapshot of an externally maintained histogram. */
interface HistogramData {
  /** Cumulative counts, by ascending upper bound. */
  readonly upTo: readonly (readonly [bound: number, count: number])[];
  readonly total: number;
  readonly sum: number;
}

/** Exposes an externally maintained histogram to the Prometheus client. */
abstract class ExternalHistogram extends Histogram<string> {
  /** An empty histogram that supplies the name, help text and type. */
  readonly #empty: Histogram<string>;
  readonly #name: string;

  constructor(name: string, help: string) {
    super({ name, help, registers: [] });
    this.#name = name;
    this.#empty = new Histogram({ name, help, registers: [] });
  }

  /** Returns the current snapshot, or undefined to emit no samples. */
  protected abstract data(): HistogramData | undefined;

  override async get(): Promise<HistogramMetric> {
    const name = this.#name;
    const data = this.data();
    const values: MetricValueWithName<string>[] = [];
    if (data !== undefined) {
      const { upTo, total, sum } = data;
      for (const [le, value] of upTo) values.push({ metricName: `${name}_bucket`, labels: { le }, value });
      values.push(
        { metricName: `${name}_bucket`, labels: { le: '+Inf' }, value: total },
        { metricName: `${name}_sum`, labels: {}, value: sum },
        { metricName: `${name}_count`, labels: {}, value: total },
      );
    }
    return { ...(await this.#empty.get()), values };
  }

  /** The registry calls this instead of `get` if it is defined. */
  getForPromString(): Promise<HistogramMetric> {
    return this.get();
  }
}

class LatencyHistogram extends ExternalHistogram {
  readonly #latency: LatencyView;

  constructor(latency: LatencyView) {
    super(latencyName, latencyHelp);
    this.#latency = latency;
  }

  protected override data(): HistogramData {
    const latency = this.#latency;
    const upTo = latencyBounds.map(
      (bound) => [bound / microsecondsPerSecond, latency.countUpTo(bound)] as const,
    );
    return { upTo, total: latency.total, sum: latency.sum / microsecondsPerSecond };
  }
}

class SiblingsHistogram extends ExternalHistogram {
  readonly #status: () => NodeStatus;

  constructor(status: () => NodeStatus) {
    super(siblingsName, siblingsHelp);
    this.#status = status;
  }

  protected override data(): HistogramData | undefined {
    const { siblings } = this.#status();
    if (siblings === undefined) return undefined;
    let total = 0;
    const counts = siblings.readsByValues.map((count) => {
      total += count;
      return total;
    });
    const upTo = SIBLING_BOUNDS.map((bound, i) => [bound, counts[i]!] as const);
    return { upTo, total, sum: siblings.readsValuesSum };
  }
}
