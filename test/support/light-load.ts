/**
 * A light load for tests in which nodes join and leave. One client for each port writes a key, reads it back and pauses.
 * Clients never retry, so every error is recorded.
 */

import { Redis } from 'ioredis';
import { delay } from './wait.ts';

const keysEach = 200;
const pauseMs = 5;

/** Returns a client that neither retries nor reconnects. */
export function plainRedis(port: number): Redis {
  const client = new Redis({ host: '127.0.0.1', port, retryStrategy: null, maxRetriesPerRequest: 0 });
  client.on('error', () => {});
  return client;
}

export class LightLoad {
  /** The last acknowledged value of each key. */
  readonly acknowledged: Map<string, string> = new Map();
  readonly failures: string[] = [];
  operations = 0;
  #isOver = false;
  readonly #done: Promise<unknown>;

  constructor(ports: readonly number[]) {
    this.#done = Promise.all(ports.map((port) => this.#work(port)));
  }

  async #work(port: number): Promise<void> {
    const client = plainRedis(port);
    for (let i = 0; !this.#isOver; i++) {
      const key = `load:${port}:${i % keysEach}`;
      const value = `${i}`;
      try {
        await client.set(key, value);
        this.acknowledged.set(key, value);
        const read = await client.get(key);
        if (read !== value) this.failures.push(`${key} is ${read}, and ${value} was acknowledged`);
      } catch (error) {
        this.failures.push(`${key}: ${(error as Error).message}`);
      }
      this.operations++;
      await delay(pauseMs);
    }
    client.disconnect();
  }

  async end(): Promise<void> {
    this.#isOver = true;
    await this.#done;
  }
}

/** Runs `use` with a new connection. */
export async function withRedis<T>(port: number, use: (client: Redis) => Promise<T>): Promise<T> {
  const client = plainRedis(port);
  try {
    return await use(client);
  } finally {
    client.disconnect();
  }
}
