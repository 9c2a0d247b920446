/** Connections of ioredis to a measured system. */

import { Command, Redis } from 'ioredis';
import type { System } from '../systems/system.ts';
import { waitWords } from './commands.ts';

/** The writes that benchmarks send through ioredis, apart from filling. */
const writes = /^(?:eval|set$|hset$|incr$)/i;

/** Opens the connection with this number. A write resolves when the replicas that the system waits for have it. */
export function openRedis({ targets, waitReplicas, waitsForFsync }: System, number: number, db = 0): Redis {
  const [wait, ...waitArguments] = waitWords(waitReplicas, waitsForFsync);
  class WaitingRedis extends Redis {
    override sendCommand(...args: Parameters<Redis['sendCommand']>): ReturnType<Redis['sendCommand']> {
      const reply = super.sendCommand(...args);
      if (!writes.test(args[0].name)) return reply;
      const waited = super.sendCommand(new Command(wait, waitArguments));
      return Promise.all([reply, waited]).then(([first, counts]) => {
        if (Number([counts].flat().at(-1)) < waitReplicas) throw new Error(`${wait} answered ${counts}`);
        return first;
      });
    }
  }
  const Client = waitReplicas > 0 ? WaitingRedis : Redis;
  const options = {
    ...targets[number % targets.length]!,
    db,
    maxRetriesPerRequest: null,
    retryStrategy: null,
  };
  // The commands of a lost connection are rejected, so its error needs no report.
  return new Client(options).on('error', () => {});
}
