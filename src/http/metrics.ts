/**
 * `GET /metrics`: the metrics of the node and its process, in the Prometheus text format.
 *
 * Nothing is counted here. The node, the storage engine and the RESP server keep plain counters that are read
 * at scrape time, so there is no extra cost between scrapes.
 */

import { type Metric as Collector, Registry } from '@prometheus-io/client';
import type { NodeApi } from '../node/api/api.ts';
import type { SiblingsStatus } from '../node/api/status.ts';
import { SIBLING_BOUNDS } from '../node/execution/versions/sibling-monitor.ts';
import {
  type CertificateView,
  type PeerCertificateView,
  warningTimeOf,
  withCertificates,
} from './certificate.ts';
import { withClientLimits } from './client-limits.ts';
import { EventLoopMonitor } from './event-loop.ts';
import { type ProcessState, type Readiness, readinessOf } from './health.ts';
import { type Metric, type Sample, samplesOf } from './metric.ts';
import {
  type LatencyView,
  NODE_METRICS,
  PUBSUB_METRICS,
  REBALANCE_METRICS,
  RESP_METRICS,
  type RespServerView,
  STATS_METRICS,
  TRACKING_METRICS,
} from './node-metrics.ts';
import { PROCESS_METRICS, standardMetrics } from './process-metrics.ts';
import { withRefusedReplicas } from './redis-replicas.ts';
import { STATUS_METRICS } from './status-metrics.ts';

export const METRICS_CONTENT_TYPE: string = Registry.PROMETHEUS_CONTENT_TYPE;

interface Lookups {
  readonly keyspaceHits: number;
  readonly keyspaceMisses: number;
}

export interface MetricsSources extends ProcessState {
  readonly node: NodeApi;
  readonly respServer: RespServerView;
  readonly activity?: { readonly statistics: Lookups };
  /** The client-facing certificate; undefined if clients cannot use TLS. */
  readonly certificates?: CertificateView | undefined;
  /** The peer certificate; undefined if peer connections do not use TLS. */
  readonly peers?: PeerCertificateView | undefined;
}

const lookupMetrics: readonly Metric<Lookups | undefined>[] = [
  ['dure_keyspace_hits_total', 'Lookups by Redis commands that found their key', (l) => l?.keyspaceHits],
  ['dure_keyspace_misses_total', 'Lookups by Redis commands that found no key', (l) => l?.keyspaceMisses],
];

const readinessMetrics: readonly Metric<Readiness>[] = [
  ['dure_ready', 'Whether the node is ready to serve requests', (r) => r.ready],
  [
    'dure_partitions_without_quorum',
    'Partitions without a reachable quorum',
    (r) => r.partitionsWithoutQuorum,
  ],
];

const peerMetrics: readonly Metric<PeerCertificateView>[] = [
  ['dure_peers_unproven', 'Peers accepted without a valid certificate', (peers) => peers.unproven.size],
];

function certificateMetrics(prefix: string, audience: string): readonly Metric<CertificateView>[] {
  return [
    [
      `${prefix}_expiry_timestamp_seconds`,
      `Earliest expiry of the certificate for ${audience}, its intermediates and its CA, Unix time`,
      (view) => view.now.expiresAt / 1000,
    ],
    [
      `${prefix}_warning_timestamp_seconds`,
      `When the status starts to warn that a certificate for ${audience} expires, Unix time`,
      (view) => warningTimeOf(view) / 1000,
    ],
  ];
}

/** Upper bounds of the latency buckets, microseconds. */
const latencyBounds = [
  50, 100, 200, 500, 1000, 2000, 5000, 10_000, 20_000, 50_000, 100_000, 200_000, 500_000, 1_000_000,
  5_000_000,
];
const microsecondsPerSecond = 1e6;

const latencyHistogram: Metric<LatencyView> = [
  'dure_resp_latency_seconds',
  'Command latency, from arrival until the reply is written',
  (latency) => {
    const upTo = latencyBounds.map(
      (bound) => [bound / microsecondsPerSecond, latency.countUpTo(bound)] as const,
    );
    return histogram(upTo, latency.total, latency.sum / microsecondsPerSecond);
  },
];

const siblingsHistogram: Metric<SiblingsStatus | undefined> = [
  'dure_siblings_values',
  'Number of siblings of a key, observed at each read and update under a SIBLINGS policy',
  (siblings) => {
    if (siblings === undefined) return undefined;
    const sum = (counts: readonly number[]): number => counts.reduce((all, count) => all + count, 0);
    const { readsByValues, readsValuesSum } = siblings;
    const upTo = SIBLING_BOUNDS.map((bound, i) => [bound, sum(readsByValues.slice(0, i + 1))] as const);
    return histogram(upTo, sum(readsByValues), readsValuesSum);
  },
];

/** @param upTo cumulative counts, by ascending upper bound */
function histogram(
  upTo: readonly (readonly [bound: number, count: number])[],
  total: number,
  sum: number,
): Sample[] {
  return [
    ...upTo.map(([bound, count]): Sample => [{ le: `${bound}` }, count, '_bucket']),
    [{ le: '+Inf' }, total, '_bucket'],
    [{}, sum, '_sum'],
    [{}, total, '_count'],
  ];
}

/** Reads the metrics from `from`, and adds their samples to the registry, which formats them. */
function add<T>(registry: Registry, metrics: readonly Metric<T>[], from: T, kind?: 'histogram'): void {
  for (const [name, help, read] of metrics) {
    const type = kind ?? (name.endsWith('_total') ? 'counter' : 'gauge');
    // A counter begins at 0, so that a rate includes its first increase.
    const samples = samplesOf(read(from) ?? (type === 'counter' ? 0 : undefined));
    const values = samples.map(([labels, value, suffix = '']) => ({
      metricName: name + suffix,
      labels,
      value,
    }));
    // The registry uses only these two members of a collector.
    registry.registerMetric({
      name,
      get: async () => ({ name, help, type, values }),
    } as unknown as Collector);
  }
}

/** The metrics of one node. Call `close` when done. */
export class Metrics {
  readonly #sources: MetricsSources;
  readonly #standard: Registry = standardMetrics();
  readonly #eventLoop: EventLoopMonitor = new EventLoopMonitor();

  constructor(sources: MetricsSources) {
    this.#sources = sources;
  }

  /** Collects all metrics and returns them in the text format. */
  async scrape(): Promise<string> {
    const sources = this.#sources;
    const { node, respServer, activity, certificates, peers } = sources;
    const status = withRefusedReplicas(withClientLimits(node.status(), respServer.statistics), node);
    const registry = Registry.merge([this.#standard]);
    add(registry, PROCESS_METRICS, this.#eventLoop.read());
    add(registry, NODE_METRICS, node);
    add(registry, STATS_METRICS, node.stats());
    add(registry, REBALANCE_METRICS, node.rebalanceStats());
    add(registry, PUBSUB_METRICS, node.pubsub.stats);
    add(registry, TRACKING_METRICS, node.tracking.stats);
    add(registry, RESP_METRICS, respServer);
    add(registry, STATUS_METRICS, withCertificates(status, sources));
    add(registry, lookupMetrics, activity?.statistics);
    add(registry, readinessMetrics, readinessOf(node, sources, status));
    add(registry, [latencyHistogram], respServer.statistics.latency, 'histogram');
    add(registry, [siblingsHistogram], status.siblings, 'histogram');
    if (certificates !== undefined)
      add(registry, certificateMetrics('dure_certificate', 'clients'), certificates);
    if (peers !== undefined) {
      add(registry, certificateMetrics('dure_peer_certificate', 'other nodes'), peers.certificates);
      add(registry, peerMetrics, peers);
    }
    return await registry.metrics();
  }

  /** Stops measuring the event loop. */
  close(): void {
    this.#eventLoop.close();
  }
}
