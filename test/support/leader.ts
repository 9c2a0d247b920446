/** Finds the leader of a cluster of three nodes, which has one log. In a larger one, it finds the leader of one fixed key. */

import { RedisClient } from './redis-client.ts';
import { until } from './wait.ts';

interface Ports {
  readonly respPort: number;
  readonly httpPort: number;
}

async function forwardsOf({ httpPort }: Ports): Promise<number> {
  const text = await (await fetch(`http://127.0.0.1:${httpPort}/metrics`)).text();
  return Number(/^dure_forwards_total (\d+)$/m.exec(text)![1]);
}

/** Only the leader executes an update without forwarding it. */
async function isLeader(node: Ports): Promise<boolean> {
  const client = new RedisClient(node.respPort);
  try {
    const before = await forwardsOf(node);
    return (await client.ask(['PERSIST', 'absent'])) === 0 && (await forwardsOf(node)) === before;
  } finally {
    client.end();
  }
}

/** Returns the index of the leader. All nodes must be up. */
export async function leaderOf(nodes: readonly Ports[]): Promise<number> {
  let leads: boolean[] = [];
  await until(async () => {
    leads = await Promise.all(nodes.map(isLeader));
    return leads.filter(Boolean).length === 1;
  }, 'one node leads');
  return leads.indexOf(true);
}
