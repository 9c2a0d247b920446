/** Runs a mix against a system, in a closed loop of users or in an open loop at a fixed rate. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { System } from '../systems/system.ts';
import type { AppClient, Connect } from './clients.ts';
import type { Mix } from './mixes.ts';

export interface AppLoad {
  readonly mix: Mix;
  readonly connect: Connect;
  /** They are spread over the system's nodes. */
  readonly connections: number;
  readonly users: number;
  /** Requests a second. If it is set, requests begin on time however many are unanswered, and `users` is ignored. */
  readonly rate: number | undefined;
}

export interface AppRun {
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

/** @throws the first error of a request */
export async function runApp({ targets }: System, load: AppLoad, ms: number): Promise<AppRun> {
  const { mix, connect, connections, users, rate } = load;
  const clients: readonly AppClient[] = await Promise.all(
    Array.from({ length: connections }, (_, at) => connect(targets[at % targets.length]!)),
  );
  const latencies: number[] = [];
  const start = performance.now();
  const request = async (number: number, dueAt: number): Promise<void> => {
    await mix(clients[number % connections]!);
    latencies.push(performance.now() - dueAt);
  };
  const closedLoop = async (_: unknown, user: number): Promise<void> => {
    for (let now = start; now < start + ms; now = performance.now()) await request(user, now);
  };
  // Latency counts from the time at which a request was due, so a stalled generator hides no delay.
  const openLoop = async (everyMs: number): Promise<void> => {
    const requests: Promise<void>[] = [];
    const errors: unknown[] = [];
    for (let dueAt = start; dueAt < start + ms; dueAt += everyMs) {
      while (dueAt > performance.now()) await sleep(1);
      requests.push(request(requests.length, dueAt).catch((error) => void errors.push(error)));
    }
    await Promise.all(requests);
    if (errors.length > 0) throw errors[0];
  };
  try {
    await (rate === undefined
      ? Promise.all(Array.from({ length: users }, closedLoop))
      : openLoop(1000 / rate));
  } finally {
    for (const client of clients) client.close();
  }
  const perSecond = (1000 * latencies.length) / (performance.now() - start);
  const sorted = Float64Array.from(latencies).sort();
  const quantile = (share: number): number => sorted[Math.floor(share * sorted.length)]!;
  return { perSecond, p50Ms: quantile(0.5), p99Ms: quantile(0.99) };
}
