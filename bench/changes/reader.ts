/** One reader of the change feed, and how far it is behind. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { Redis } from 'ioredis';
import { openRedis } from '../load/clients.ts';
import type { System } from '../systems/system.ts';

/** The database, the name and the arguments. */
type Command = readonly [number, ...Buffer[]];
type Page = readonly [cursor: Buffer, records: readonly (readonly [Buffer, number, readonly Command[]])[]];

export interface Following {
  /** The records of the load, without those of the probe. */
  readonly records: number;
  /** For each write of the probe, the time from its reply until the reader had its record. */
  readonly lagsMs: readonly number[];
}

const probeKey = Buffer.from('probe');
const probeEveryMs = 23;

export function readChanges(client: Redis, after: Buffer | string, ...options: string[]): Promise<Page> {
  return client.callBuffer('DURE.CHANGES', 'READ', after, ...options) as Promise<Page>;
}

/** Follows the feed while `load` runs, and until it has the last write. A probe at another node writes now and then. */
export async function follow(system: System, load: () => Promise<unknown>): Promise<Following> {
  const [reader, probe] = [openRedis(system, 0), openRedis(system, 1)];
  const answeredAt: number[] = [];
  const seenAt: number[] = [];
  let [records, isLoaded] = [0, true];
  let [cursor] = await readChanges(reader, 'LATEST');

  const write = async (): Promise<void> => {
    for (let isLast = false; !isLast; await sleep(probeEveryMs)) {
      isLast = !isLoaded;
      await probe.set(probeKey, isLast ? 'last' : 'more');
      answeredAt.push(performance.now());
    }
  };
  const read = async (): Promise<void> => {
    for (let isLast = false; !isLast;) {
      const page = await readChanges(reader, cursor, 'BLOCK', '1000');
      cursor = page[0];
      for (const [, , [command]] of page[1]) {
        if (!probeKey.equals(command![2]!)) records++;
        else {
          seenAt.push(performance.now());
          isLast = String(command![3]) === 'last';
        }
      }
    }
  };
  try {
    await Promise.all([write(), read(), load().finally(() => (isLoaded = false))]);
  } finally {
    reader.disconnect();
    probe.disconnect();
  }
  return { records, lagsMs: answeredAt.map((at, index) => Math.max(0, seenAt[index]! - at)) };
}
