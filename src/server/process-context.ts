/**
 * The server context that commands see: other clients, memory and CPU usage, the password and the settings.
 * All values are measured on request; none is invented to resemble Redis.
 */

import { createHash } from 'node:crypto';
import { totalmem } from 'node:os';
import type { ServerContext, ServerStats, Setting } from '../commands/server/server-context.ts';
import type { Session } from '../commands/session/session.ts';
import type { Random } from '../ports/random.ts';
import type { ServerStatistics } from './statistics.ts';

/** A description of the node's storage; see `ServerStats` for the fields. */
export interface StorageDescription {
  readonly engine: string;
  readonly durable: boolean;
  readonly durability: string;
}

export interface ProcessContextOptions {
  /** Dure's own version. */
  readonly version: string;
  /** Path of the configuration file, or empty. */
  readonly configFile: string;
  readonly random: Random;
  /** Omitted if clients need no password. */
  readonly password?: string;
  readonly storage: StorageDescription;
  /** See `ServerContext.isLoading`. Omitted if the node serves from the start. */
  readonly isLoading?: () => boolean;
}

/** The subset of `RespServer` that the context uses. */
export interface ServerView {
  readonly port: number;
  readonly limits: { readonly clientsMax: number };
  readonly statistics: ServerStatistics;
  sessions(): Iterable<Session>;
}

/** Polling interval for waiting commands. */
const pollIntervalMs = 5;

export class ProcessContext implements ServerContext {
  readonly version: string;
  readonly runId: string;
  readonly random: Random;
  readonly passwordDigest: string | undefined;
  isDraining = false;
  settings: readonly Setting[] = [];

  readonly #options: ProcessContextOptions;
  readonly #startedAt = Date.now();
  #server: ServerView | undefined;
  #checks: (() => boolean)[] = [];
  #poller: NodeJS.Timeout | undefined;
  readonly #repeated: NodeJS.Timeout[] = [];

  constructor(options: ProcessContextOptions) {
    this.#options = options;
    this.version = options.version;
    this.random = options.random;
    const { password } = options;
    this.passwordDigest = password === undefined ? undefined : this.sha256(Buffer.from(password, 'utf8'));
    let runId = '';
    for (let i = 0; i < 5; i++) runId += options.random.u32().toString(16).padStart(8, '0');
    this.runId = runId;
  }

  /**
   * Sets the server, which is constructed later because it depends on the commands, and they on this context.
   */
  attach(server: ServerView): void {
    this.#server = server;
  }

  get isLoading(): boolean {
    return this.#options.isLoading?.() === true;
  }

  sha256(bytes: Uint8Array): string {
    return createHash('sha256').update(bytes).digest('hex');
  }

  sessions(): Iterable<Session> {
    return this.#server?.sessions() ?? [];
  }

  stats(): ServerStats {
    const { storage, configFile } = this.#options;
    const server = this.#server;
    const memory = process.memoryUsage();
    const usage = process.resourceUsage();
    return {
      processId: process.pid,
      tcpPort: server?.port ?? 0,
      platform: `${process.platform} ${process.arch}`,
      runtime: `Node.js ${process.versions.node}`,
      executable: process.execPath,
      configFile,
      startedAt: this.#startedAt,
      memoryResidentBytes: memory.rss,
      memoryResidentPeakBytes: usage.maxRSS * 1024,
      memoryHeapUsedBytes: memory.heapUsed,
      memoryHeapTotalBytes: memory.heapTotal,
      memorySystemBytes: totalmem(),
      cpuUserSeconds: usage.userCPUTime / 1e6,
      cpuSystemSeconds: usage.systemCPUTime / 1e6,
      clientsMax: server?.limits.clientsMax ?? 0,
      connectionsReceived: server?.statistics.connectionsReceived ?? 0,
      connectionsRejected: server?.statistics.connectionsRejected ?? 0,
      inputBytes: server?.statistics.inputBytes ?? 0,
      outputBytes: server?.statistics.outputBytes ?? 0,
      storageEngine: storage.engine,
      storageDurable: storage.durable,
      storageDurability: storage.durability,
    };
  }

  resetStats(): void {
    this.#server?.statistics.reset();
  }

  poll(check: () => boolean): void {
    this.#checks.push(check);
    this.#poller ??= setInterval(() => this.#runChecks(), pollIntervalMs);
  }

  /** Calls `callback` at an interval until `close`. For permanent work, which `poll` would run too often. */
  repeat(intervalMs: number, callback: () => void): void {
    this.#repeated.push(setInterval(callback, intervalMs).unref());
  }

  /** Stops the timers and drops pending checks. */
  close(): void {
    for (const timer of this.#repeated) clearInterval(timer);
    this.#checks = [];
    clearInterval(this.#poller);
    this.#poller = undefined;
  }

  #runChecks(): void {
    const checks = this.#checks;
    this.#checks = [];
    for (const check of checks) if (!check()) this.#checks.push(check);
    if (this.#checks.length > 0) return;
    clearInterval(this.#poller);
    this.#poller = undefined;
  }
}
