/**
 * Backup, export, restore and import on three nodes, beside a pipelined SET load, and Redis saving and loading the same keys.
 * Values have 1 KiB, of which half is random. The time of a command includes the start of its process.
 */

import { readdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { LoadGenerator } from '../load/load-generator.ts';
import { listOf, readFlags, whole } from '../support/flags.ts';
import { count, ms, table } from '../support/format.ts';
import { publish } from '../support/publish.ts';
import { scratchDirectory } from '../support/scratch.ts';
import { median } from '../support/statistics.ts';
import type { Nodes } from '../systems/dure-nodes.ts';
import { kill, loopback, restart, type Started, until } from '../systems/processes.ts';
import { target } from '../systems/system.ts';
import { cpuMsOf, untilQuiet } from '../systems/usage.ts';
import { finish, pipeSets, startCommand, startSource, valueBytes, withCluster } from './steps.ts';

const usage = `npm run bench -- backup [options]
Loads keys with redis-cli, and measures a backup, an incremental backup and an export. Then it runs further steps.
  --keys 100000
  --steps NAME,...   (default: restore,import)
      latency        the p99 of GET and SET during a backup; takes over two minutes, and needs --keys 1000000
      restore        restore the backup into a new cluster
      import         import the RDB file of the redis-server on the PATH into a new cluster
      import-live    import from that running server
  --rate 10MiB       the limit per second of the backup in the latency step
  --built            run dist/ (npm run build) instead of the sources
  --publish          write the table into docs/reference/benchmarks.md`;

const allSteps = ['latency', 'restore', 'import', 'import-live'] as const;

const flags = readFlags(usage, {
  keys: { type: 'string', default: '100000' },
  steps: { type: 'string', default: 'restore,import' },
  rate: { type: 'string', default: '10MiB' },
  built: { type: 'boolean', default: false },
  publish: { type: 'boolean', default: false },
});
const keys = whole(flags, 'keys');
const steps = listOf(flags, 'steps', allSteps);
const directory = scratchDirectory();
const repository = join(directory, 'backups');
const installation = { directory, isBuilt: flags.built };
const lines: string[][] = [];
const load = new LoadGenerator();
const mebibytes = (bytes: number): string => `${count(bytes / 2 ** 20)} MiB`;

/** Records the rate of a step that processes all keys. `run` may return the peak memory of its command. */
async function timed(name: string, servers: readonly Started[], run: () => Promise<unknown>): Promise<void> {
  const [startedAt, cpuMsBefore] = [performance.now(), cpuMsOf(servers)];
  const bytes = await run();
  const seconds = (performance.now() - startedAt) / 1000;
  const cpuUs = ((cpuMsOf(servers) - cpuMsBefore) * 1000) / keys;
  const memory = typeof bytes === 'number' ? count(bytes / 2 ** 20) : '';
  lines.push([name, count(keys / seconds), servers.length > 0 ? count(cpuUs) : '', memory]);
  console.log(`${name}: ${seconds.toFixed(1)} s`);
}

function timedCommand(name: string, nodes: Nodes, ...args: readonly string[]): Promise<void> {
  return timed(name, nodes.processes, () => finish(startCommand(installation, nodes, ...args)));
}

function repositoryBytes(): number {
  const entries = readdirSync(repository, { recursive: true, withFileTypes: true });
  const files = entries.filter((entry) => entry.isFile());
  return files.reduce((sum, { parentPath, name }) => sum + statSync(join(parentPath, name)).size, 0);
}

/** Alternates rounds with and without a backup, and compares the medians of their p99. */
async function compareLatency(nodes: Nodes, operation: 'get' | 'set'): Promise<void> {
  const p99Us = async (seed: number): Promise<number> => {
    const result = await load.perform({
      ...{ protocol: 'resp', targets: nodes.respPorts.map(target), isRouted: false, waitReplicas: 0 },
      ...{ operation, isOnce: false, connections: 8, pipeline: 1, keys, valueBytes },
      ...{ warmUpMs: 1000, measureMs: 8000, seed },
    });
    if (result.errors > 0) throw new Error(`${operation} failed: ${result.firstError}`);
    return result.latency.p99Us;
  };
  const [without, during]: [number[], number[]] = [[], []];
  for (let round = 0; round < 3; round++) {
    without.push(await p99Us(2 * round + 1));
    const backup = startCommand(
      installation,
      nodes,
      'backup',
      join(directory, 'slow'),
      '--full',
      '--rate',
      flags.rate,
    );
    await sleep(1500);
    during.push(await p99Us(2 * round + 2));
    if (backup.child.exitCode !== null) throw new Error('the backup ended too early; lower --rate');
    await kill(backup, 'SIGINT');
    await sleep(3000);
  }
  const ratio = (median(during) / median(without)).toFixed(2);
  const times = `${during.map(ms).join(', ')} ms during a backup at ${flags.rate}/s; ${without.map(ms).join(', ')} without`;
  console.log(`${operation} p99: ${ratio} × (${times})`);
}

async function measureBackups(nodes: Nodes): Promise<void> {
  const { processes, respPorts } = nodes;
  await timed('`SET` by `redis-cli --pipe`', processes, () => pipeSets(respPorts[0]!, keys));
  // Let compaction catch up.
  await untilQuiet(processes, 10_000);
  await timedCommand('`dure backup`', nodes, 'backup', repository);
  const full = repositoryBytes();
  await pipeSets(respPorts[0]!, keys, 100);
  await timedCommand('again, after 1 % changed', nodes, 'backup', repository);
  const added = repositoryBytes() - full;
  console.log(`  it added ${mebibytes(added)} to ${mebibytes(full)}: ${((100 * added) / full).toFixed(1)} %`);
  await timedCommand('`dure export`', nodes, 'export', join(directory, 'export.rdb'));
  rmSync(join(directory, 'export.rdb'));
  if (!steps.includes('latency')) return;
  await compareLatency(nodes, 'get');
  await compareLatency(nodes, 'set');
}

async function measureImports(): Promise<void> {
  const file = join(directory, 'dump.rdb');
  const { server, port, isUp, save } = await startSource(file, keys);
  await timed('for comparison, `SAVE` of one Redis server', [server], async () => void (await save()));
  await kill(server);
  await timed('that server loading its file', [], () => until([restart(server)], isUp));
  const url = `redis://${loopback}:${port}`;
  if (steps.includes('import'))
    await withCluster(installation, (nodes) =>
      timedCommand('`dure import` of an RDB file', nodes, 'import', file),
    );
  if (steps.includes('import-live'))
    await withCluster(installation, (nodes) =>
      timedCommand('`dure import` from a server', nodes, 'import', url),
    );
}

await withCluster(installation, measureBackups);
if (steps.includes('restore'))
  await withCluster(installation, (nodes) => timedCommand('`dure restore`', nodes, 'restore', repository));
if (steps.includes('import') || steps.includes('import-live')) await measureImports();
const results = table(
  ['Operation', 'Keys per second', 'Server CPU per key, µs', 'Memory of the command, MiB'],
  lines,
  1,
);
console.log(`\n${results}`);
if (flags.publish) publish('backup', results);
