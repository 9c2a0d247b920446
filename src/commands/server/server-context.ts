/**
 * The server state that commands need beyond the node: connections, process statistics, configuration and the
 * password. The server and the composition root implement it; tests fake it.
 */

import type { Random } from '../../ports/random.ts';
import type { Session } from '../session/session.ts';

/**
 * A parameter of CONFIG GET and CONFIG SET. `src/commands/server/config-parameters.ts` builds the common
 * kinds.
 */
export interface Setting {
  /** Lower case, as in redis.conf. Dure's own parameters begin with `dure-`. */
  readonly name: string;
  /** Returns the value in redis.conf syntax. Secrets are masked. */
  get(): string;
  /** Returns the reason why a new value is invalid, or undefined. Omitted for a read-only parameter. */
  problem?(value: string): string | undefined;
  /** Applies a value that `problem` accepted. `done` receives the reason if that fails. */
  set?(value: string, done: (problem?: string) => void): void;
  /** For a read-only parameter: how to change it instead. */
  readonly readOnlyHint?: string;
}

/** Statistics of the process and its sockets. Counters cover the time since startup or the last RESETSTAT. */
export interface ServerStats {
  readonly processId: number;
  readonly tcpPort: number;
  /** For example `linux x64`, and `Node.js 26.15.1`. */
  readonly platform: string;
  readonly runtime: string;
  readonly executable: string;
  readonly configFile: string;
  /** Wall time in milliseconds. */
  readonly startedAt: number;
  readonly memoryResidentBytes: number;
  readonly memoryResidentPeakBytes: number;
  readonly memoryHeapUsedBytes: number;
  readonly memoryHeapTotalBytes: number;
  /** Memory of the machine. */
  readonly memorySystemBytes: number;
  readonly cpuUserSeconds: number;
  readonly cpuSystemSeconds: number;
  readonly clientsMax: number;
  readonly connectionsReceived: number;
  readonly connectionsRejected: number;
  readonly inputBytes: number;
  readonly outputBytes: number;
  /** The name of the storage engine, and whether it persists data. */
  readonly storageEngine: string;
  readonly storageDurable: boolean;
  /** `always` or `interval`. */
  readonly storageDurability: string;
}

export interface ServerContext {
  /** Dure's own version. */
  readonly version: string;
  /** 40 hex digits that differ at each start of the process. */
  readonly runId: string;
  readonly random: Random;
  /** Returns the SHA-256 digest as 64 hex digits. */
  sha256(bytes: Uint8Array): string;
  /** The digest of the configured password, if there is one. */
  readonly passwordDigest: string | undefined;
  /** True from the start of the process until the node can first serve requests (`src/node/services/status/loading.ts`). */
  readonly isLoading: boolean;
  /** True if the node accepts no more requests until it restarts. */
  readonly isDraining: boolean;
  /** The open connections, oldest first. */
  sessions(): Iterable<Session>;
  readonly settings: readonly Setting[];
  stats(): ServerStats;
  /** Resets the counters of `stats`. */
  resetStats(): void;
  /**
   * Calls `check` on each server tick (5 to 10 ms) until it returns true. The first call is in a later
   * event-loop iteration, never before `poll` returns.
   */
  poll(check: () => boolean): void;
}
