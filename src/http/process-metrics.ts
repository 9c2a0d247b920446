/**
 * The standard metrics of a Node.js process (`process_…`, `nodejs_…`), under the names that existing dashboards use:
 * memory, CPU time, file descriptors, handles, garbage collection.
 *
 * The Prometheus client collects them with observers that cannot be stopped, so all nodes in a process share one set.
 * Event-loop metrics come from `event-loop.ts` instead: the client resets its lag histogram on every scrape, which
 * gives wrong values when two monitors scrape the same node.
 */

import { collectDefaultMetrics, Registry } from '@prometheus-io/client';

const eventLoopPrefix = 'nodejs_eventloop_';
/** The client's event-loop samplers cannot be disabled. Their results are unused, so they run rarely. */
const unusedSamplingMs = 60_000;

let shared: Registry | undefined;

/** Adds the process metrics to a node's registry. */
export function addProcessMetrics(to: Registry): void {
  if (shared === undefined) {
    shared = new Registry();
    collectDefaultMetrics({
      register: shared,
      eventLoopMonitoringPrecision: unusedSamplingMs,
      eventLoopUtilizationTimeout: unusedSamplingMs,
    });
  }
  for (const { name } of shared.getMetricsAsArray()) {
    if (!name.startsWith(eventLoopPrefix)) to.registerMetric(shared.getSingleMetric(name)!);
  }
}
