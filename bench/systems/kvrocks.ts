/**
 * Kvrocks, a Redis-compatible server on RocksDB, set up like Redis (`redis.ts`): a master and two replicas. By
 * default it does not fsync its write-ahead log; for `always`, all three do. Writes wait for no replica, which favours it:
 * under load, the replies of Kvrocks 2.14 to SET and WAIT arrive out of step.
 */

import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { ask, freePort, loopback, type Started, start, until } from './processes.ts';
import { isReplicated } from './redis.ts';
import { type Starter, type SystemStart, target } from './system.ts';

function startOne(port: number, options: SystemStart, name: string, extra: readonly string[]): Started {
  const directory = join(options.directory, name);
  mkdirSync(directory, { recursive: true });
  const sync = options.durability === 'always' ? 'yes' : 'no';
  const args = [
    ...['--port', String(port), '--bind', loopback, '--dir', directory, '--log-dir', 'stdout'],
    ...['--rocksdb.write_options.sync', sync, '--replication-group-sync', sync],
    ...extra,
  ];
  return start(`kvrocks ${name}`, 'kvrocks', args, join(directory, 'output.txt'));
}

export const startKvrocks: Starter = async (options) => {
  const port = await freePort();
  const processes = [startOne(port, options, 'master', [])];
  await until(processes, async () => (await ask(port, 'PING')) === '+PONG');
  for (const name of ['replica1', 'replica2'])
    processes.push(startOne(await freePort(), options, name, ['--slaveof', `${loopback} ${port}`]));
  await until(processes, () => isReplicated(port));
  const writes = `${options.durability === 'always' ? 'fsync' : 'no fsync'}, no WAIT`;
  return {
    name: 'kvrocks',
    label: `Kvrocks, 2 replicas, ${options.isRead ? 'GET at the master' : writes}`,
    protocol: 'resp',
    targets: [target(port)],
    waitReplicas: 0,
    processes,
  };
};
