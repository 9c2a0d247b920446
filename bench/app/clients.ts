/** One connection of a client library, with that library's defaults. All users of the connection share it. */

import { Redis } from 'ioredis';
import { createClient } from 'redis';
import type { Target } from '../load/job.ts';

type Line = [name: string, ...args: string[]];

export interface AppClient {
  call(...line: Line): Promise<unknown>;
  /** Sends MULTI, the commands and EXEC together. */
  transact(...lines: Line[]): Promise<unknown>;
  close(): void;
}

export type Connect = (target: Target) => Promise<AppClient>;

const ioredis: Connect = async ({ host, port }) => {
  const redis = new Redis(port, host, { lazyConnect: true });
  await redis.connect();
  return {
    call: (name, ...args) => redis.call(name, args),
    transact: async (...lines) => {
      const replies = await redis.multi(lines.map(([name, ...args]) => [name.toLowerCase(), ...args])).exec();
      for (const [error] of replies!) if (error !== null) throw error;
    },
    close: () => redis.disconnect(),
  };
};

const nodeRedis: Connect = async (socket) => {
  const redis = await createClient({ socket }).connect();
  return {
    call: (...line) => redis.sendCommand(line),
    transact: (...lines) => lines.reduce((multi, line) => multi.addCommand(line), redis.multi()).exec(),
    close: () => redis.destroy(),
  };
};

export const LIBRARIES: Readonly<Record<string, Connect>> = { ioredis, 'node-redis': nodeRedis };
