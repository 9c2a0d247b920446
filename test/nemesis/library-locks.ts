/**
 * Clients that take locks with `redlock` and with the mutex of `redis-semaphore`, under both policies. A redlock client
 * extends its lock for as long as it needs it, as the library's manual advises.
 *
 * A lock counts as *held* from its grant until the client begins to release it, or until the end of the validity that the
 * library reports: the time of the request plus the TTL, less an allowance for clock drift (1 % and 2 ms). If an
 * extension fails, the hold ends at the start of that extension, because the library then releases the lock.
 *
 * Redlock does not retry (`retryCount`). A retry reuses the token, so a late release from the earlier attempt would
 * remove the new lock.
 */

import { createRequire } from 'node:module';
import { setTimeout as delay } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { Mutex } from 'redis-semaphore';
import { Prng } from '../../src/base/prng.ts';
import type { Hold, KeyPolicy } from './update-history.ts';
import type { UpdaterOptions } from './updates.ts';

interface RedlockLock {
  readonly value: string;
  /** Unix milliseconds, on this machine's clock. */
  readonly expiration: number;
  extend(ttlMs: number): PromiseLike<unknown>;
  unlock(): PromiseLike<unknown>;
}

interface RedlockClient {
  lock(resource: string, ttlMs: number): PromiseLike<RedlockLock>;
  on(event: 'clientError', listener: () => void): void;
}

// The package has no types.
const Redlock: new (clients: readonly Redis[], options: Readonly<Record<string, number>>) => RedlockClient =
  createRequire(import.meta.url)('redlock');

/** A lock that a library has granted. */
interface GrantedLock {
  readonly token: string;
  /** The end of its validity, in Unix milliseconds. */
  readonly expiration: number;
  /** Absent if the library has no such method. */
  extend?(): PromiseLike<unknown>;
  release(): PromiseLike<unknown>;
}

/** Tries once to acquire a lock. Throws if it is held, or if there is no reply. */
type Acquire = (key: string) => Promise<GrantedLock>;

const leaseMs = 1000;
/** The longest hold of a lock that can be extended. */
const holdMaxMs = 3000;
const pauseMaxMs = 100;
const redialMs = 100;

function byRedlock(client: Redis): Acquire {
  const redlock = new Redlock([client], { retryCount: 0 });
  redlock.on('clientError', () => {});
  return async (key) => {
    const lock = await redlock.lock(`redlock:${key}`, leaseMs);
    return {
      token: lock.value,
      get expiration(): number {
        return lock.expiration;
      },
      extend: () => lock.extend(leaseMs),
      release: () => lock.unlock(),
    };
  };
}

function byMutex(client: Redis): Acquire {
  return async (key) => {
    const options = { lockTimeout: leaseMs, acquireAttemptsLimit: 1, refreshInterval: 0 };
    const mutex = new Mutex(client, key, options);
    const expiration = Date.now() + leaseMs * 0.99 - 2;
    await mutex.acquire();
    return { token: mutex.identifier, expiration, release: () => mutex.release() };
  };
}

const libraries = { redlock: byRedlock, 'redis-semaphore': byMutex };

export class LibraryLocks {
  readonly #options: UpdaterOptions;
  readonly #holds: Hold[];
  #running: Promise<void>[] = [];
  #isEnding = false;

  /** @param holds receives the holds */
  constructor(options: UpdaterOptions, holds: Hold[]) {
    this.#options = options;
    this.#holds = holds;
  }

  /** Starts one client for each node, library and policy. */
  begin(): void {
    const { ports, seed, deadlineMs } = this.#options;
    for (const [node, port] of ports.entries()) {
      for (const policy of ['strict', 'loose'] as const) {
        for (const [library, acquirerOf] of Object.entries(libraries)) {
          const client = new Redis({
            port,
            keyPrefix: `${policy}:`,
            commandTimeout: deadlineMs,
            connectTimeout: deadlineMs,
            maxRetriesPerRequest: 0,
            enableOfflineQueue: false,
            autoResendUnfulfilledCommands: false,
            retryStrategy: () => redialMs,
          });
          client.on('error', () => {});
          const prng = new Prng(seed + 2000 + this.#running.length);
          const name = `${library} at n${node + 1}`;
          const done = this.#run(name, policy, acquirerOf(client), prng);
          this.#running.push(done.finally(() => client.disconnect()));
        }
      }
    }
  }

  async end(): Promise<void> {
    this.#isEnding = true;
    await Promise.all(this.#running);
  }

  async #run(client: string, policy: KeyPolicy, acquire: Acquire, prng: Prng): Promise<void> {
    while (!this.#isEnding) {
      await delay(prng.between(0, pauseMaxMs));
      const holdMs = prng.between(1, holdMaxMs);
      const lock = await acquire('0').catch(() => undefined);
      if (lock !== undefined) await this.#hold(client, policy, lock, holdMs);
    }
  }

  async #hold(client: string, policy: KeyPolicy, lock: GrantedLock, holdMs: number): Promise<void> {
    const { now } = this.#options;
    const from = now();
    const validUntil = (): number => now() + lock.expiration - Date.now();
    let until = Math.min(validUntil(), from + holdMs);
    while (lock.extend !== undefined && until < from + holdMs) {
      await delay(Math.max(0, until - leaseMs / 2 - now()));
      const began = now();
      const isExtended = await lock.extend().then(
        () => true,
        () => false,
      );
      until = Math.min(isExtended ? validUntil() : began, from + holdMs);
      if (!isExtended) break;
    }
    await delay(Math.max(0, until - now()));
    // A timer can fire a millisecond or two early, and the release begins now.
    until = Math.min(until, now());
    if (from < until) {
      const library = client.split(' ')[0]!;
      this.#holds.push({
        policy,
        key: `${policy}:${library}`,
        token: lock.token,
        client,
        from,
        until,
        found: '',
      });
    }
    await lock.release().then(undefined, () => {});
  }
}
