/** Where a client of Redis Cluster sends the keys of a job: each to the node that `CLUSTER SLOTS` names first. */

import { Redis } from 'ioredis';
import { SLOT_COUNT, slotOf } from '../../src/ring/slots.ts';
import { keyName } from './commands.ts';
import type { LoadJob, Target } from './job.ts';

/** A node, and the numbers of the keys that go there. */
export interface Route {
  readonly target: Target;
  readonly keys: readonly number[];
}

/** Nodes that get no key are left out. */
export async function routesOf({ targets, operation, keys, firstKey = 0 }: LoadJob): Promise<Route[]> {
  const client = new Redis({ ...targets[0]!, retryStrategy: null, protocol: 2, enableReadyCheck: false });
  const ranges = await client.cluster('SLOTS').finally(() => client.disconnect());
  const ports = new Uint16Array(SLOT_COUNT);
  for (const [first, last, primary] of ranges) ports.fill(primary![1], first, last + 1);
  const all = Array.from({ length: keys }, (_, key) => key);
  const byPort = Map.groupBy(all, (key) => ports[slotOf(keyName(operation, firstKey + key))]);
  return targets.flatMap((target) => {
    const own = byPort.get(target.port);
    return own === undefined ? [] : [{ target, keys: own }];
  });
}
