/** Finds the node that leads a key's slot while all nodes are up. */

import { Redis } from 'ioredis';

/** Returns the id of the key's first replica, according to the node at `port`. */
export async function leaderOf(port: number, database: number, key: string): Promise<string> {
  const client = new Redis({ host: '127.0.0.1', port, db: database, protocol: 2 });
  try {
    const fields = (await client.call('DURE.TOPOLOGY', 'KEY', key)) as unknown[];
    return (fields[fields.indexOf('owners') + 1] as string[])[0]!;
  } finally {
    client.disconnect();
  }
}
