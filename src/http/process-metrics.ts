/**
 * The standard metrics of a Node.js process (`process_…`, `nodejs_…`), under the names that existing dashboards use:
 * memory, CPU time, file descriptors, handles, garbage collection.
 *
 * The Prometheus client collects them with observers that cannot be stopped, so all nodes in a process share one set.
 * Event-loop metrics come from `event-loop.ts` instead: the client resets its lag histogram on every scrape, which
 * gives wrong values when two monitors scrape the same node.
 */

import { collectDefaultMetrics, Registry } from '@prometheus-io/client';
import type { EventLoopStats, Lag } from './event-loop.ts';
import { labelled, type Metric } from './metric.ts';

const eventLoopPrefix = 'nodejs_eventloop_';
/** The client's event-loop samplers cannot be disabled. Their results are unused, so they run rarely. */
const unusedSamplingMs = 60_000;

let shared: Registry | undefined;

/** Returns the metrics that the Prometheus client collects. The first call starts the collection. */
export function standardMetrics(): Registry {
  if (shared !== undefined) return shared;
  shared = new Registry();
  collectDefaultMetrics({
    register: shared,
    eventLoopMonitoringPrecision: unusedSamplingMs,
    eventLoopUtilizationTimeout: unusedSamplingMs,
  });
  for (const { name } of shared.getMetricsAsArray())
    if (name.startsWith(eventLoopPrefix)) shared.removeSingleMetric(name);
  return shared;
}

const interval = 'since the last scrape, over at least one second';

function lagGauge(name: string, help: string, field: keyof Lag): Metric<EventLoopStats | undefined> {
  return [name, `${help} ${interval}`, (loop) => loop?.lag[field]];
}

export const PROCESS_METRICS: readonly Metric<EventLoopStats | undefined>[] = [
  ['process_uptime_seconds', 'Time since the process started', () => process.uptime()],
  ['nodejs_heap_used_bytes', 'Heap used', () => process.memoryUsage().heapUsed],
  ['nodejs_eventloop_utilization', `Event-loop utilization ${interval}`, (loop) => loop?.utilization],
  [
    'nodejs_eventloop_delay_seconds',
    `Event-loop lag ${interval}`,
    (loop) =>
      loop &&
      labelled('quantile', [
        ['0.5', loop.lag.p50],
        ['0.99', loop.lag.p99],
        ['1', loop.lag.max],
      ]),
  ],
  lagGauge('nodejs_eventloop_lag_seconds', 'Mean event-loop lag', 'mean'),
  lagGauge('nodejs_eventloop_lag_min_seconds', 'Minimum event-loop lag', 'min'),
  lagGauge('nodejs_eventloop_lag_max_seconds', 'Maximum event-loop lag', 'max'),
  lagGauge('nodejs_eventloop_lag_mean_seconds', 'Mean event-loop lag', 'mean'),
  lagGauge('nodejs_eventloop_lag_stddev_seconds', 'Standard deviation of event-loop lag', 'stddev'),
  lagGauge('nodejs_eventloop_lag_p50_seconds', 'p50 event-loop lag', 'p50'),
  lagGauge('nodejs_eventloop_lag_p90_seconds', 'p90 event-loop lag', 'p90'),
  lagGauge('nodejs_eventloop_lag_p99_seconds', 'p99 event-loop lag', 'p99'),
];
