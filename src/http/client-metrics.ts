/** Metric definitions for publish/subscribe and client-side caching. `metrics.ts` registers them. */

import type { PubSubStats } from '../node/api/pubsub.ts';
import type { TrackingStats } from '../node/api/tracking.ts';

export type MetricDefinition<T> = readonly [name: string, help: string, read: (from: T) => number];

export const PUBSUB_COUNTERS: readonly MetricDefinition<PubSubStats>[] = [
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
];

export const PUBSUB_GAUGES: readonly MetricDefinition<PubSubStats>[] = [
  ['dure_pubsub_channels', 'Channels that clients of this node subscribed to', (p) => p.channels],
  ['dure_pubsub_patterns', 'Patterns that clients of this node subscribed to', (p) => p.patterns],
  [
    'dure_pubsub_shard_channels',
    'Shard channels that clients of this node subscribed to',
    (p) => p.shardChannels,
  ],
];

export const TRACKING_COUNTERS: readonly MetricDefinition<TrackingStats>[] = [
  [
    'dure_tracking_invalidations_total',
    'Invalidation messages sent to clients of this node, counted per client',
    (t) => t.invalidations,
  ],
];

export const TRACKING_GAUGES: readonly MetricDefinition<TrackingStats>[] = [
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
