/** Routes the keys of a job as a client of Redis Cluster does: each to the node that `CLUSTER SLOTS` names first. */

import { Redis } from 'ioredis';
import { SLOT_COUNT, slotOf } from '../../src/ring/slots.ts';
import { keyDigits, keyName } from './commands.ts';
import type { LoadJob, Target } from './job.ts';

/** A node, and the numbers of the keys that go there. */
export interface Route {
  readonly target: Target;
  readonly keys: readonly number[];
}

/** Returns the route of each connection. A node gets them in proportion to its keys, so that all keys are used alike. */
export async function routesOf({
  targets,
  operation,
  connections,
  keys,
  firstKey = 0,
}: LoadJob): Promise<Route[]> {
  const client = new Redis({ ...targets[0]!, retryStrategy: null, protocol: 2, enableReadyCheck: false });
  const ranges = await client.cluster('SLOTS').finally(() => client.disconnect());
  const ports = new Uint16Array(SLOT_COUNT);
  for (const [first, last, master] of ranges) ports.fill(master![1], first, last + 1);
  const prefix = keyName(operation, 0).slice(0, -keyDigits);
  const all = Array.from({ length: keys }, (_, key) => key);
  const byPort = Map.groupBy(
    all,
    (key) => ports[slotOf(prefix + String(firstKey + key).padStart(keyDigits, '0'))]!,
  );
  let before = 0;
  return [...byPort].flatMap(([port, own]) => {
    const first = Math.round((before / keys) * connections);
    before += own.length;
    const route = { target: { ...targets[0]!, port }, keys: own };
    return new Array<Route>(Math.round((before / keys) * connections) - first).fill(route);
  });
}
