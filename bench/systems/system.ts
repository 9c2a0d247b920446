/** A measured system: how it is started, where its clients connect, and which processes it has. */

import type { Protocol, Target } from '../load/job.ts';
import type { CountedNode } from './counts.ts';
import type { NodesOptions } from './dure-nodes.ts';
import { loopback, type Started } from './processes.ts';

/** When writes are synced to the disk. `memory`: there is no disk, and only one server. */
export type Durability = 'always' | 'interval' | 'memory';

/** `before`: Dure of another checkout. `redis`: the `redis-server` on the PATH, which may be Valkey. */
export type SystemName = 'dure' | 'before' | 'redis' | 'kvrocks' | 'etcd';

export interface System {
  readonly name: SystemName;
  /** The description in reports. */
  readonly label: string;
  readonly protocol: Protocol;
  readonly targets: readonly Target[];
  /** The HTTP ports of Dure's nodes. */
  readonly httpTargets?: readonly Target[];
  /** The number of replicas that writes wait for with WAIT; 0 for no WAIT. */
  readonly waitReplicas: number;
  /** Writes wait with WAITAOF instead. */
  readonly waitsForFsync?: boolean;
  readonly processes: readonly Started[];
  /** Dure's nodes, if they were started with `isCounted`. */
  readonly counted?: readonly CountedNode[];
  /** Sets Dure's policy for all keys, such as `R=1 W=2`. Undefined restores the configured one. */
  readonly setPolicy?: (policy: string | undefined) => Promise<void>;
}

export interface SystemStart {
  /** Each process gets a folder in it. */
  readonly directory: string;
  readonly durability: Durability;
  /** True if only reads are measured. It changes only the label. */
  readonly isRead?: boolean;
  /** The number of Dure's nodes, unless the durability is `memory`; 3 if omitted. */
  readonly nodes?: number;
  /** See `NodesOptions`. */
  readonly isProfiled?: boolean;
  readonly isCounted?: boolean;
  readonly isBuilt?: boolean;
  /** Settings of Dure, as flags: `--storage-hot-bytes-max`, `512MiB`. */
  readonly dureFlags?: readonly string[];
  readonly embed?: NodesOptions['embed'];
}

/** Resolves when the system is ready for its first request. */
export type Starter = (options: SystemStart) => Promise<System>;

export function target(port: number): Target {
  return { host: loopback, port };
}
