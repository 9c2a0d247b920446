/** The cluster of three processes that the differential suites share. A suite flushes it before use, and undoes its settings after. */

import { after } from 'node:test';
import { TestCluster } from '../support/cluster.ts';
import { RedisClient } from '../support/redis-client.ts';

let started: Promise<TestCluster> | undefined;

after(async () => (await started)?.close());

/** Starts the cluster at the first call. */
export function sharedCluster(): Promise<TestCluster> {
  started ??= TestCluster.start({ hasLongTimeouts: true });
  return started;
}

/** Runs `use` with a new connection to each node. */
export async function withNodes(use: (clients: readonly RedisClient[]) => Promise<void>): Promise<void> {
  const cluster = await sharedCluster();
  const clients = [0, 1, 2].map((index) => new RedisClient(cluster.respPort(index)));
  try {
    await use(clients);
  } finally {
    for (const client of clients) client.end();
  }
}
