/** The part of the public API that `dure/client` and `dure` have in common. */

export type { RetryBudgetOptions } from './backoff.ts';
export type { CallOptions } from './call.ts';
export {
  type ChangeCommand,
  ChangeFeed,
  type ChangeRecord,
  type FeedInfo,
  type FollowChangesOptions,
} from './changes.ts';
export type { CloseOptions, PublishOptions } from './client.ts';
export { bigintCodec, bytesCodec, type Codec, jsonCodec, textCodec } from './codec.ts';
export type {
  ChangeOptions,
  CollectionOptions,
  ReadOptions,
  WaitOptions,
} from './collection.ts';
export type { Consistency, ConsistencyNumbers, ConsistencyPreset } from './consistency.ts';
export { DureError, type Outcome } from './errors.ts';
export type { Listener } from './events.ts';
export { type FieldOf, Hash, type NumberFieldOf } from './hash.ts';
export { JsonObject, type PatchOperation } from './json-object.ts';
export type { JsonPath, MergePatch, PathTo, ValueAt } from './json-path.ts';
export { List, type ListEnd, type MoveOptions, type TakeOptions } from './list.ts';
export { Lock, type LockOptions } from './lock.ts';
export type { NearCacheOptions } from './near-cache.ts';
export type { Context } from './operations.ts';
export type { Resolver } from './resolver.ts';
export {
  defineScript,
  type Keys,
  type RunOptions,
  Script,
  type ScriptArgument,
  type ScriptDefinition,
  type ScriptReply,
} from './script.ts';
export {
  type Scored,
  type ScoreOrder,
  type ScoreRange,
  SortedSet,
  type TakeScoredOptions,
} from './sorted-set.ts';
export {
  type BatchOperation,
  type BatchOptions,
  type BatchResult,
  type GetOptions,
  type PutOptions,
  type ScanOptions,
  Space,
  type SpaceOptions,
  type UpdateOptions,
  type Versions,
  type VersionsOptions,
  type WriteOptions,
} from './space.ts';
export {
  type AddOptions,
  type EntryRange,
  type FollowOptions,
  Stream,
} from './stream.ts';
export { type ConsumeOptions, type StreamEntry, StreamGroup } from './stream-group.ts';
export {
  type Message,
  type MessageListener,
  type SubscribeOptions,
  Subscription,
  type Topics,
} from './subscription.ts';
export {
  type ElementOperation,
  type ExpiryOptions,
  PreconditionError,
  Transaction,
  type TransactionOperation,
  type TransactionOptions,
  type TransactionResult,
  type TransactionResults,
} from './transaction.ts';
export { ValueSet } from './value-set.ts';
