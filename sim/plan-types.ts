/** The data types of a simulation plan, shared by `plan.ts` and the generators that it calls. */

import type { PartLimits } from '../src/rows/parts.ts';
import type { ChurnPlan } from './churn-plan.ts';
import type { ClockFaults } from './clock.ts';
import type { DiskProfile } from './disk.ts';
import type { PlanFault } from './faults.ts';
import type { NetworkProfile } from './network.ts';

/**
 * What a client does to a collection. `take`: it pops, and of a stream it is given what its group has not read. `remove` trims a stream.
 * `clear` is DEL. `drain` gives all that a group was given or is to be given. `again` adds to a set or sorted set the very element that an
 * earlier request added, whether it is still there or not.
 */
export type Deed =
  | 'read'
  | 'add'
  | 'add-first'
  | 'again'
  | 'remove'
  | 'take'
  | 'take-last'
  | 'clear'
  | 'expire'
  | 'drain';

/** A request on a collection, as the plan has it. */
export interface CollectionRequest {
  readonly deed: Deed;
  /** The field or member of a hash or sorted set. */
  readonly name: string;
  /** Of a removal from a set or list, and of `again`: which of the elements added so far, modulo their number. */
  readonly choice: number;
  /** It reads all before it changes something, in one transaction; a read is one itself. */
  readonly looks: boolean;
  /** For `expire`. */
  readonly ttlMs: number;
}

export interface NotificationsPlan {
  /** `notify-keyspace-events` of every node. */
  readonly events: string;
  /** The node to which a subscriber is connected. */
  readonly subscriber: number;
}

/**
 * What a client asks for; `commands.ts` has the Redis commands.
 *
 * - Registers: `read`, `versions`, `write`, `expire` (a write with a time to live), `setnx`, `del`, and `delete`: a
 *   blind tombstone that names its request, so that oracles know its timestamp.
 * - Registers with twins: also `exists`, and `touch`, which rewrites the twin alone without changing its value.
 * - Counters: `incr`, and `sum` to read one.
 * - Tokens: `place`, `rename`, `locate`.
 * - Sessions: `open`, `renew`, `check`.
 */
export type OpKind =
  | ('read' | 'versions' | 'write' | 'expire' | 'setnx' | 'del' | 'delete')
  | ('exists' | 'touch')
  | ('incr' | 'sum')
  | ('place' | 'rename' | 'locate')
  | ('open' | 'renew' | 'check')
  | 'flush'
  | 'collection';

/**
 * One request of a client: when, from which node, what. Its value is unique and made from its place. Consecutive requests with
 * the same time and node are one pipeline.
 */
export interface PlanOp {
  readonly atMs: number;
  /** The node the client talks to; if it is down, the next one that is up. */
  readonly node: number;
  readonly kind: OpKind;
  /** Number of the key. */
  readonly key: number;
  /** Bytes the value is padded with. */
  readonly padBytes?: number;
  /** For `expire` and `open`: how long the value lives. */
  readonly ttlMs?: number;
  /**
   * Under policy `siblings`: who asks. A client keeps the context of its last `versions` of a key, however old,
   * and writes the key with it; a write of nobody, or of a client that has none, is blind.
   */
  readonly client?: number;
  /** What a request on a collection asks for. */
  readonly collection?: CollectionRequest;
  /** The write is under `last-write-wins` although the plan is not. */
  readonly plain?: true;
  /** The command to use, where several can express the request. */
  readonly command?: 'MGET' | 'MSET' | 'MULTI' | 'GETDEL' | 'PEXPIRE' | 'PERSIST';
  /** The request names the plan's policy itself, with DURE.WITH or DURE.CONSISTENCY. */
  readonly namesPolicy?: true;
  /** For `rename`: the place that the token moves to. */
  readonly to?: 1 | 2;
}

/** What is drawn of a plan whose keys are under policy `siblings`. */
export interface SiblingsPlan {
  /** `siblingsMax` of the nodes. */
  readonly max: number;
}

/** How nodes keep their replicas equal, and how narrow their limits are. As in `NodeLimits`. */
export interface Upkeep {
  readonly repairIntervalMs: number;
  readonly horizonIntervalMs: number;
  readonly horizonMarginMs: number;
  readonly hintBytesMax: number;
  readonly handoffBytesPerSecond: number;
  readonly repairMessageBytes?: number;
  /** After recovery so much time passes before anybody reads, milliseconds: tombstones are collected. */
  readonly lingerMs: number;
}

export interface Plan {
  readonly seed: number;
  readonly nodes: number;
  /** N, R, W and strictness of every key. */
  readonly n: number;
  readonly r: number;
  readonly w: number;
  readonly strict: boolean;
  /** Present if all keys are under policy `siblings`. */
  readonly siblings?: SiblingsPlan;
  /** Present if members come and go. */
  readonly churn?: ChurnPlan;
  /** Present if keyspace notifications are on. */
  readonly notifications?: NotificationsPlan;
  readonly durability: 'always' | 'interval';
  readonly requestTimeoutMs: number;
  readonly requestsMax: number;
  /** Present if collections lie in several rows when they are still small. */
  readonly parts?: PartLimits;
  readonly tickMs: number;
  readonly turnUs: number;
  readonly network: NetworkProfile;
  readonly disk: DiskProfile;
  readonly clocks: readonly ClockFaults[];
  readonly upkeep: Upkeep;
  readonly keys: number;
  /** The first so many registers are always written together with a twin in their slot. */
  readonly twinned?: number;
  readonly ops: readonly PlanOp[];
  readonly faults: readonly PlanFault[];
}
