/** A system under measurement: how it is started, where its clients connect, and which processes it is. */

import type { Protocol, Target } from './job.ts';
import type { TestProcess } from './processes.ts';

/** When a write counts as done with respect to the disk. `memory`: there is no disk, one node only. */
export type Durability = 'always' | 'interval' | 'memory';

/** `before`: Dure of another checkout. `redis`: the `redis-server` on the PATH, which may be Valkey. */
export type SystemName = 'dure' | 'before' | 'redis' | 'kvrocks' | 'etcd' | 'bare';

export interface System {
  readonly name: SystemName;
  /** What it is, in the words of the report. */
  readonly label: string;
  readonly protocol: Protocol;
  readonly targets: readonly Target[];
  /** The replicas that each SET waits for with WAIT. */
  readonly waitReplicas: number;
  readonly processes: readonly TestProcess[];
  /** Makes a policy (`R=1 W=2`) that of all keys; absent where there is no such thing. */
  readonly setPolicy?: (policy: string) => Promise<void>;
}

export interface SystemStart {
  readonly durability: Durability;
  /** What is measured are reads of a cluster. */
  readonly isRead: boolean;
  /** The number of Dure's nodes on disk; 3 if omitted. */
  readonly nodes?: number | undefined;
  /** A directory of its own, which exists. */
  readonly directory: string;
  /** Record a CPU profile of each process in that directory (Node.js only). */
  readonly profile: boolean;
  /** See `NodesOptions.isBuilt`. */
  readonly isBuilt?: boolean;
  /** Settings of Dure other than the defaults, as flags: `--storage-hot-bytes-max`, `512MiB`. */
  readonly dureFlags: readonly string[];
}

/** @returns the system, ready for its first request */
export type Starter = (options: SystemStart) => Promise<System>;

export const loopback = '127.0.0.1';

export function target(port: number): Target {
  return { host: loopback, port };
}
