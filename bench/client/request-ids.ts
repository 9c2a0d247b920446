/**
 * What a request id costs: CPU time per call of the client, with and without ids, on three nodes.
 *
 * `node bench/client/request-ids.ts [--seconds 10] [--workers 64] [--keys 10000]`
 *
 * The two clients alternate in short slices, so that other load on the machine affects both alike.
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { type Client, connect } from '../../client/index.ts';
import { type Nodes, startNodes } from '../cluster/dure-nodes.ts';
import { cpuTime, endAll } from '../cluster/processes.ts';

const { values: flags } = parseArgs({
  options: {
    seconds: { type: 'string', default: '10' },
    workers: { type: 'string', default: '64' },
    keys: { type: 'string', default: '10000' },
  },
});
const sliceMs = 500;

type Call = (client: Client<unknown>, key: number) => Promise<unknown>;

const calls: Readonly<Record<string, Call>> = {
  increment: (client, key) => client.transaction([{ increment: `n:${key}` }]),
  'hash increment': (client, key) => client.hash<{ n: number }>(`h:${key}`).increment('n'),
  put: (client, key) => client.put(`v:${key}`, 'x'.repeat(126), { repeat: false }),
};

interface Totals {
  calls: number;
  nodesMs: number;
  clientMs: number;
}

async function runSlice(cluster: Nodes, client: Client<unknown>, call: Call, totals: Totals): Promise<void> {
  const nodesBefore = cpuTime(cluster.processes)!;
  const clientBefore = process.cpuUsage();
  const endAt = performance.now() + sliceMs;
  const work = async (): Promise<void> => {
    for (; performance.now() < endAt; totals.calls++)
      await call(client, Math.floor(Math.random() * Number(flags.keys)));
  };
  await Promise.all(Array.from({ length: Number(flags.workers) }, work));
  const { user, system } = process.cpuUsage(clientBefore);
  const { userMs, systemMs } = cpuTime(cluster.processes)!;
  totals.nodesMs += userMs + systemMs - nodesBefore.userMs - nodesBefore.systemMs;
  totals.clientMs += (user + system) / 1000;
}

async function measure(
  cluster: Nodes,
  clients: readonly Client<unknown>[],
  call: Call,
  seconds: number,
): Promise<Totals[]> {
  const totals = clients.map(() => ({ calls: 0, nodesMs: 0, clientMs: 0 }));
  for (const endAt = performance.now() + seconds * 1000; performance.now() < endAt; )
    for (const [at, client] of clients.entries()) await runSlice(cluster, client, call, totals[at]!);
  return totals;
}

const directory = mkdtempSync(join(tmpdir(), 'dure-request-ids-'));
try {
  const cluster = await startNodes({ count: 3, directory });
  const nodes = cluster.respPorts.map((port) => `127.0.0.1:${port}`);
  await using without = await connect({ nodes, requestIds: false });
  await using withIds = await connect({ nodes });
  console.log('µs of CPU per call, all nodes + client');
  for (const [name, call] of Object.entries(calls)) {
    // Warm up the compilers.
    await measure(cluster, [without, withIds], call, Number(flags.seconds));
    const totals = await measure(cluster, [without, withIds], call, Number(flags.seconds));
    const [plain, once] = totals.map(({ calls: count, nodesMs, clientMs }) =>
      [nodesMs, clientMs].map((ms) => ((ms / count) * 1000).toFixed(0)).join(' + '),
    );
    console.log(`${name.padEnd(16)} without an id ${plain!.padEnd(12)} with an id ${once}`);
  }
} finally {
  await endAll();
  rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
}
