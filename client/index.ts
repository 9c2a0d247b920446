/**
 * `dure/client`: the TypeScript client for Dure. It has no native code and no dependencies. This file exports
 * the whole public API; docs/coding/typescript-client.md is the guide.
 */

export { Client, connect } from './client.ts';
export type { ClientErrorCode } from './errors.ts';
export type { ClientEvents } from './events.ts';
export type { ClientMetrics, LatencySummary } from './metrics.ts';
export type { ConnectOptions } from './options.ts';
export * from './shared-exports.ts';
export type { TlsOptions } from './socket.ts';
