/**
 * The YCSB workloads A and B (Cooper et al. 2010) as an open loop: requests start at a fixed rate, whether or not
 * earlier ones have been answered. A latency counts from the time at which the request was due.
 *
 * As in YCSB's Redis binding, a record is a hash of ten fields of 100 bytes. A read fetches all, and an update
 * sets one.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import type { Redis } from 'ioredis';
import { Prng } from '../../src/base/prng.ts';
import { Latencies, type Latency } from '../cluster/latency.ts';

/** The share of updates in each workload. */
export const UPDATE_SHARES: Readonly<Record<string, number>> = { A: 0.5, B: 0.05 };

const fieldCount = 10;
const fieldValue = 'x'.repeat(100);
const zipfExponent = 0.99;

/** Draws ranks from 0 to `count` - 1, each with a probability proportional to 1 / (rank + 1)^0.99. */
export class Zipf {
  readonly #cumulative: Float64Array;

  constructor(count: number) {
    let sum = 0;
    this.#cumulative = Float64Array.from({ length: count }, (_, rank) => {
      sum += (rank + 1) ** -zipfExponent;
      return sum;
    });
  }

  /** @param unit uniform in [0, 1) */
  rankOf(unit: number): number {
    const cumulative = this.#cumulative;
    const drawn = unit * cumulative.at(-1)!;
    let [low, high] = [0, cumulative.length - 1];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (cumulative[middle]! <= drawn) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

export interface Clients {
  readonly connections: readonly Redis[];
  /** The number of replicas that each update waits for with WAIT; 0 for no WAIT. */
  readonly waitReplicas: number;
}

export interface Load {
  readonly records: number;
  readonly updateShare: number;
  /** Requests per second. */
  readonly rate: number;
  readonly seconds: number;
}

export interface Outcome {
  readonly requests: number;
  readonly failed: number;
  readonly firstFailure: string | undefined;
  /** Of the requests that succeeded. */
  readonly latency: Latency;
  /** The longest time without an acknowledged update, in milliseconds. */
  readonly writeGapMs: number;
}

const keyOf = (record: number): string => `user${record}`;

export async function loadRecords({ connections }: Clients, records: number): Promise<void> {
  const fields = Array.from({ length: fieldCount }, (_, at) => [`field${at}`, fieldValue]).flat();
  let next = 0;
  await Promise.all(
    connections.map(async (connection) => {
      while (next < records) await connection.hset(keyOf(next++), ...fields);
    }),
  );
}

async function read(connection: Redis, key: string): Promise<void> {
  const fields = Object.keys(await connection.hgetall(key)).length;
  if (fields !== fieldCount) throw new Error(`a record has ${fields} fields`);
}

async function update(connection: Redis, key: string, field: string, waitReplicas: number): Promise<void> {
  const written = connection.hset(key, field, fieldValue);
  const [, replicas] = await Promise.all([
    written,
    waitReplicas > 0 ? connection.wait(waitReplicas, 1000) : 0,
  ]);
  if (replicas < waitReplicas) throw new Error('WAIT found too few replicas');
}

export async function runLoad({ connections, waitReplicas }: Clients, load: Load): Promise<Outcome> {
  const prng = new Prng(1);
  const zipf = new Zipf(load.records);
  const latencies = new Latencies();
  const requests = Math.round(load.rate * load.seconds);
  const startedAt = performance.now();
  let [failed, answered, writeGapMs, writtenAt] = [0, 0, 0, startedAt];
  let firstFailure: string | undefined;
  const send = async (connection: Redis, dueAt: number): Promise<void> => {
    const key = keyOf(zipf.rankOf(prng.unit()));
    const isUpdate = prng.chance(load.updateShare);
    try {
      if (!isUpdate) await read(connection, key);
      else await update(connection, key, `field${prng.below(fieldCount)}`, waitReplicas);
      const now = performance.now();
      latencies.record((now - dueAt) * 1000);
      if (isUpdate) [writeGapMs, writtenAt] = [Math.max(writeGapMs, now - writtenAt), now];
    } catch (error) {
      failed++;
      firstFailure ??= (error as Error).message;
    }
    answered++;
  };
  for (let sent = 0; sent < requests; ) {
    const dueAt = startedAt + (1000 * sent) / load.rate;
    if (dueAt > performance.now()) await sleep(1);
    else void send(connections[sent++ % connections.length]!, dueAt);
  }
  writeGapMs = Math.max(writeGapMs, performance.now() - writtenAt);
  while (answered < requests) await sleep(10);
  return { requests, failed, firstFailure, latency: latencies.latency(), writeGapMs };
}
