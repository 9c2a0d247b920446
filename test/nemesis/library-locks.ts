/**
 * Clients that lock by the libraries that applications use, `redlock` and the mutex of `redis-semaphore`, under all faults and both
 * promises. A client of redlock has its lock extended for as long as it needs it, as its manual says.
 *
 * A lock is *held* from when the library gave it until the time that the library says it is good for, which is that of its request and the time to
 * live, less the drift of clocks that it allows for (1 % and 2 ms); or until the client begins to give it back. An extension that fails ends it
 * where it began: the library then gives the lock back by itself.
 *
 * No request is repeated by redlock (`retryCount`): it would use the same token again, and a release from before that comes late would take
 * away the lock that it gave.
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
  /** By the clock of this machine, milliseconds since 1970. */
  readonly expiration: number;
  extend(ttlMs: number): PromiseLike<unknown>;
  unlock(): PromiseLike<unknown>;
}

interface RedlockClient {
  lock(resource: string, ttlMs: number): PromiseLike<RedlockLock>;
  on(event: 'clientError', heard: () => void): void;
}

// It brings no types.
const Redlock: new (clients: readonly Redis[], options: Readonly<Record<string, number>>) => RedlockClient =
  createRequire(import.meta.url)('redlock');

/** A lock that a library gave. */
interface Given {
  readonly token: string;
  /** It is good until then, milliseconds since 1970. */
  readonly expiration: number;
  /** Left out where a library has none that can be called. */
  extend?(): PromiseLike<unknown>;
  release(): PromiseLike<unknown>;
}

/** Takes a lock, once. @throws if it is not free, or nothing was heard */
type Take = (key: string) => Promise<Given>;

const leaseMs = 1000;
/** Of a lock that can be extended. */
const holdMaxMs = 3000;
const pauseMaxMs = 100;
const redialMs = 100;

function byRedlock(client: Redis): Take {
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

function byMutex(client: Redis): Take {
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

  /** @param holds takes what the clients held */
  constructor(options: UpdaterOptions, holds: Hold[]) {
    this.#options = options;
    this.#holds = holds;
  }

  /** A client a node, library and promise. */
  begin(): void {
    const { ports, seed, deadlineMs } = this.#options;
    for (const [node, port] of ports.entries()) {
      for (const policy of ['strict', 'loose'] as const) {
        for (const [library, takeBy] of Object.entries(libraries)) {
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
          const done = this.#run(name, policy, takeBy(client), prng);
          this.#running.push(done.finally(() => client.disconnect()));
        }
      }
    }
  }

  async end(): Promise<void> {
    this.#isEnding = true;
    await Promise.all(this.#running);
  }

  async #run(client: string, policy: KeyPolicy, take: Take, prng: Prng): Promise<void> {
    while (!this.#isEnding) {
      await delay(prng.between(0, pauseMaxMs));
      const holdMs = prng.between(1, holdMaxMs);
      const lock = await take('0').catch(() => undefined);
      if (lock !== undefined) await this.#hold(client, policy, lock, holdMs);
    }
  }

  async #hold(client: string, policy: KeyPolicy, lock: Given, holdMs: number): Promise<void> {
    const { now } = this.#options;
    const from = now();
    const goodUntil = (): number => now() + lock.expiration - Date.now();
    let until = Math.min(goodUntil(), from + holdMs);
    while (lock.extend !== undefined && until < from + holdMs) {
      await delay(Math.max(0, until - leaseMs / 2 - now()));
      const began = now();
      const isExtended = await lock.extend().then(
        () => true,
        () => false,
      );
      until = Math.min(isExtended ? goodUntil() : began, from + holdMs);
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
