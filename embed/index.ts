/**
 * `dure`: a cluster node embedded in an application's process. This file exports the whole public API;
 * docs/coding/embedding.md is the guide. Codecs, resolvers, consistency options and errors are the same as in
 * `dure/client`.
 */

export * from '../client/shared-exports.ts';
export type { MemberView } from '../src/node/api/api.ts';
export type { NodeStatus } from '../src/node/api/status.ts';
export type { Log, LogFields, LogLevel } from '../src/ports/log.ts';
export type { NodeEvents } from './events.ts';
export { LocalSpace, type Peeked } from './local-space.ts';
export type { NodeMetrics } from './local-store.ts';
export { createNode, EmbeddedNode, type NodeFigures } from './node.ts';
export type { MemberOptions, NodeOptions, PolicyOption, PolicyRuleOption } from './options.ts';
