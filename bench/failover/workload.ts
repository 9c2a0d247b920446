/**
 * The YCSB workloads A and B (Cooper et al. 2010) as an open loop: requests start at a fixed rate, whether or not
 * earlier ones have been answered. A latency counts from the time at which the request was due.
 *
 * As in YCSB's Redis binding, a record is a hash of ten fields of 100 bytes. A read fetches all, and an update
 * sets one. Each update writes its own number, so that lost writes can be counted.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import type { Redis } from 'ioredis';
import { Prng } from '../../src/base/prng.ts';
import { Zipf } from '../support/zipf.ts';
import { until } from '../systems/processes.ts';
import type { Sample } from './outcome.ts';

/** The share of updates in each workload. */
export const UPDATE_SHARES = { A: 0.5, B: 0.05 } as const;

export interface Clients {
  readonly connections: readonly Redis[];
  /** The number of replicas that each update waits for with WAIT; 0 for no WAIT. */
  readonly waitReplicas: number;
}

export interface Load {
  readonly updateShare: number;
  /** Requests per second. */
  readonly rate: number;
  readonly seconds: number;
}

interface Update {
  readonly key: string;
  readonly field: string;
  readonly sentAt: number;
  /** Infinity unless it was acknowledged. */
  acknowledgedAt: number;
}

const fieldCount = 10;
const fieldBytes = 100;

const keyOf = (record: number): string => `user${record}`;

/** The records in one system, and the updates that were sent to them. */
export class Records {
  readonly #clients: Clients;
  readonly #count: number;
  readonly #zipf: Zipf;
  readonly #prng: Prng = new Prng(1);
  /** By the number that each has written. */
  readonly #updates: Update[] = [];
  /** The number of the first update of the last run. */
  #runStart = 0;

  constructor(clients: Clients, count: number) {
    this.#clients = clients;
    this.#count = count;
    this.#zipf = new Zipf(count);
  }

  async load(): Promise<void> {
    const value = 'x'.repeat(fieldBytes);
    const fields = Array.from({ length: fieldCount }, (_, at) => [`field${at}`, value]).flat();
    await this.#forEach(this.#count, (connection, record) => connection.hset(keyOf(record), ...fields));
  }

  /** Resolves when every request has been answered or has failed. */
  async run({ updateShare, rate, seconds }: Load): Promise<Sample[]> {
    const { connections } = this.#clients;
    const requests = Math.round(rate * seconds);
    const startedAt = performance.now();
    const now = (): number => performance.now() - startedAt;
    const samples: Sample[] = [];
    const send = async (connection: number, dueAt: number): Promise<void> => {
      const client = connections[connection]!;
      const key = keyOf(this.#zipf.rankOf(this.#prng.unit()));
      const isUpdate = this.#prng.chance(updateShare);
      let failure: string | undefined;
      try {
        await (isUpdate ? this.#update(client, key) : this.#read(client, key));
      } catch (error) {
        failure = (error as Error).message;
      }
      samples.push({ connection, isUpdate, dueAt, endedAt: now(), failure });
    };
    this.#runStart = this.#updates.length;
    for (let sent = 0; sent < requests;) {
      const dueAt = (1000 * sent) / rate;
      if (dueAt > now()) await sleep(1);
      else void send(sent++ % connections.length, dueAt);
    }
    while (samples.length < requests) await sleep(10);
    return samples;
  }

  /**
   * Reads back the acknowledged updates of the last run. One is lost if its field holds the loaded value, or that of an
   * update that was acknowledged before it was sent. A loss that a later update has overwritten cannot be seen.
   */
  async countLostWrites(): Promise<number> {
    const updates = this.#updates.slice(this.#runStart).filter((one) => Number.isFinite(one.acknowledgedAt));
    let lost = 0;
    await this.#forEach(updates.length, async (connection, at) => {
      const { key, field, sentAt } = updates[at]!;
      const value = await connection.hget(key, field);
      const stored = this.#updates[Number.parseInt(value ?? '', 10)];
      if (stored === undefined || stored.acknowledgedAt < sentAt) lost++;
    });
    return lost;
  }

  async #read(connection: Redis, key: string): Promise<void> {
    const fields = Object.keys(await connection.hgetall(key)).length;
    if (fields !== fieldCount) throw new Error(`a record has ${fields} fields`);
  }

  async #update(connection: Redis, key: string): Promise<void> {
    const { waitReplicas } = this.#clients;
    const field = `field${this.#prng.below(fieldCount)}`;
    const value = String(this.#updates.length).padEnd(fieldBytes, 'x');
    const update = { key, field, sentAt: performance.now(), acknowledgedAt: Number.POSITIVE_INFINITY };
    this.#updates.push(update);
    const [, replicas] = await Promise.all([
      connection.hset(key, field, value),
      waitReplicas > 0 ? connection.wait(waitReplicas, 1000) : 0,
    ]);
    if (replicas < waitReplicas) throw new Error('WAIT found too few replicas');
    update.acknowledgedAt = performance.now();
  }

  /** Makes `count` unmeasured requests, one at a time on each connection, and retries each until it succeeds. */
  async #forEach(count: number, request: (connection: Redis, at: number) => Promise<unknown>): Promise<void> {
    let next = 0;
    await Promise.all(
      this.#clients.connections.map(async (connection) => {
        for (let at = next++; at < count; at = next++)
          await until([], () => request(connection, at).then(() => true));
      }),
    );
  }
}
