/**
 * `dure`: a cluster node embedded in an application's process. This file exports the whole public API;
 * docs/coding/embedding.md is the guide. Codecs, resolvers, consistency options and errors are the same as in
 * `dure/client`.
 */

export type { RetryBudgetOptions } from '../client/backoff.ts';
export type { CallOptions } from '../client/call.ts';
export type { CloseOptions, PublishOptions } from '../client/client.ts';
export { bigintCodec, bytesCodec, type Codec, jsonCodec, textCodec } from '../client/codec.ts';
export type {
  ChangeOptions,
  CollectionOptions,
  ReadOptions,
  WaitOptions,
} from '../client/collection.ts';
export type { Consistency, ConsistencyNumbers, ConsistencyPreset } from '../client/consistency.ts';
export { DureError, type Outcome } from '../client/errors.ts';
export type { Listener } from '../client/events.ts';
export { type FieldOf, Hash, type NumberFieldOf } from '../client/hash.ts';
export { List, type ListEnd, type MoveOptions, type TakeOptions } from '../client/list.ts';
export { Lock, type LockOptions } from '../client/lock.ts';
export type { NearCacheOptions } from '../client/near-cache.ts';
export type { Context } from '../client/operations.ts';
export type { Resolver } from '../client/resolver.ts';
export {
  defineScript,
  type Keys,
  type RunOptions,
  Script,
  type ScriptArgument,
  type ScriptDefinition,
  type ScriptReply,
} from '../client/script.ts';
export {
  type Scored,
  type ScoreOrder,
  type ScoreRange,
  SortedSet,
  type TakeScoredOptions,
} from '../client/sorted-set.ts';
export type {
  BatchOperation,
  BatchOptions,
  BatchResult,
  GetOptions,
  PutOptions,
  ScanOptions,
  SpaceOptions,
  UpdateOptions,
  Versions,
  VersionsOptions,
  WriteOptions,
} from '../client/space.ts';
export { Space } from '../client/space.ts';
export {
  type AddOptions,
  type EntryRange,
  type FollowOptions,
  Stream,
} from '../client/stream.ts';
export { type ConsumeOptions, type StreamEntry, StreamGroup } from '../client/stream-group.ts';
export {
  type Message,
  type MessageListener,
  type SubscribeOptions,
  Subscription,
  type Topics,
} from '../client/subscription.ts';
export {
  type ElementOperation,
  PreconditionError,
  Transaction,
  type TransactionOperation,
  type TransactionOptions,
  type TransactionResult,
  type TransactionResults,
} from '../client/transaction.ts';
export { ValueSet } from '../client/value-set.ts';
export type { MemberView } from '../src/node/api/api.ts';
export type { NodeStatus } from '../src/node/api/status.ts';
export type { Log, LogFields, LogLevel } from '../src/ports/log.ts';
export type { NodeEvents } from './events.ts';
export { LocalSpace, type Peeked } from './local-space.ts';
export type { NodeMetrics } from './local-store.ts';
export { createNode, EmbeddedNode, type NodeFigures } from './node.ts';
export type { MemberOptions, NodeOptions, PolicyOption, PolicyRuleOption } from './options.ts';
