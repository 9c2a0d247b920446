/**
 * What commands may know of the process they run in: the other clients, memory and processor time, the
 * password, the settings. Everything is measured or counted when asked; nothing is made up to look like
 * Redis.
 */

import { createHash } from 'node:crypto';
import { totalmem } from 'node:os';
import type { ServerFacts, ServerFigures, Setting } from '../commands/core/server-context.ts';
import type { Session } from '../commands/core/session.ts';
import type { Random } from '../ports/random.ts';
import type { ServerStatistics } from './statistics.ts';

/** What the process knows of its storage; see `ServerFigures` for the words. */
export interface StorageFacts {
  readonly engine: string;
  readonly durable: boolean;
  readonly durability: string;
  readonly memoryBytesMax: number;
  readonly eviction: string;
}

export interface ProcessFactsOptions {
  /** Dure's own version. */
  readonly version: string;
  /** Path of the configuration file, or empty. */
  readonly configFile: string;
  readonly random: Random;
  /** Left out: clients need none. */
  readonly password?: string;
  readonly storage: StorageFacts;
}

/** What the facts take from the RESP server; `RespServer` has it. */
export interface ServerView {
  readonly port: number;
  readonly limits: { readonly clientsMax: number };
  readonly statistics: ServerStatistics;
  sessions(): Iterable<Session>;
}

/** How often waiting commands are looked at, milliseconds. */
const pollIntervalMs = 5;

export class ProcessFacts implements ServerFacts {
  readonly version: string;
  readonly runId: string;
  readonly random: Random;
  readonly passwordDigest: string | undefined;
  isDraining = false;
  settings: readonly Setting[] = [];

  readonly #options: ProcessFactsOptions;
  readonly #startedAt = Date.now();
  #server: ServerView | undefined;
  #checks: (() => boolean)[] = [];
  #poller: NodeJS.Timeout | undefined;
  readonly #repeated: NodeJS.Timeout[] = [];

  constructor(options: ProcessFactsOptions) {
    this.#options = options;
    this.version = options.version;
    this.random = options.random;
    const { password } = options;
    this.passwordDigest = password === undefined ? undefined : this.sha256(Buffer.from(password, 'utf8'));
    let runId = '';
    for (let i = 0; i < 5; i++) runId += options.random.u32().toString(16).padStart(8, '0');
    this.runId = runId;
  }

  /** Gives it the server, which is made after the commands, which are made after this. */
  attach(server: ServerView): void {
    this.#server = server;
  }

  sha256(bytes: Uint8Array): string {
    return createHash('sha256').update(bytes).digest('hex');
  }

  sessions(): Iterable<Session> {
    return this.#server?.sessions() ?? [];
  }

  figures(): ServerFigures {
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
      storageMemoryBytesMax: storage.memoryBytesMax,
      storageEviction: storage.eviction,
    };
  }

  resetFigures(): void {
    this.#server?.statistics.reset();
  }

  poll(check: () => boolean): void {
    this.#checks.push(check);
    this.#poller ??= setInterval(() => this.#runChecks(), pollIntervalMs);
  }

  /** Calls `act` at an interval until `close`. For work that never ends, which `poll` would do too often. */
  repeat(intervalMs: number, act: () => void): void {
    this.#repeated.push(setInterval(act, intervalMs).unref());
  }

  /** Ends the timers; checks that still wait are forgotten. */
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
