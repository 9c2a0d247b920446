/**
 * Backup, export, restore and import on three nodes, beside a pipelined SET load, and Redis saving and loading the same keys.
 * Values have 1 KiB, of which half is random. The time of a command includes the start of its process.
 */

import { spawn } from 'node:child_process';
import { randomFillSync } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { keyName } from '../load/commands.ts';
import { LoadGenerator } from '../load/load-generator.ts';
import { listOf, readFlags, whole } from '../support/flags.ts';
import { count, ms } from '../support/format.ts';
import { scratchDirectory } from '../support/scratch.ts';
import { median } from '../support/statistics.ts';
import { type Nodes, programOf, startNodes } from '../systems/dure-nodes.ts';
import {
  ask,
  freePort,
  kill,
  logTail,
  loopback,
  restart,
  type Started,
  start,
  until,
} from '../systems/processes.ts';
import { target } from '../systems/system.ts';
import { cpuMsOf, memoryOf, untilQuiet } from '../systems/usage.ts';

const usage = `npm run bench -- backup [options]
Loads keys with redis-cli, and measures a backup, an incremental backup and an export. Then it runs further steps.
  --keys 1000000
  --steps NAME,...   (default: all)
      latency        the p99 of GET and SET during a backup; takes over two minutes
      restore        restore the backup into a new cluster
      import         import the RDB file of the redis-server on the PATH into a new cluster
      import-live    import from that running server
  --rate 10MiB       the limit per second of the backup in the latency step
  --built            run dist/ (npm run build) instead of the sources`;

const allSteps = ['latency', 'restore', 'import', 'import-live'] as const;

const flags = readFlags(usage, {
  keys: { type: 'string', default: '1000000' },
  steps: { type: 'string', default: allSteps.join() },
  rate: { type: 'string', default: '10MiB' },
  built: { type: 'boolean', default: false },
});
const keys = whole(flags, 'keys');
const steps = listOf(flags, 'steps', allSteps);
const valueBytes = 1024;
const directory = scratchDirectory();
const repository = join(directory, 'backups');
const load = new LoadGenerator();
const mebibytes = (bytes: number): string => `${count(bytes / 2 ** 20)} MiB`;

/** Yields SETs of every `step`th key, with new values. */
function* sets(step: number): Generator<Buffer> {
  const value = Buffer.alloc(valueBytes, 'the quick brown fox jumps over the lazy dog ');
  for (let first = 0; first < keys; first += 256 * step) {
    const commands: Buffer[] = [];
    for (let index = first; index < Math.min(keys, first + 256 * step); index += step) {
      const key = keyName('get', index);
      commands.push(Buffer.from(`*3\r\n$3\r\nSET\r\n$${key.length}\r\n${key}\r\n$${valueBytes}\r\n`));
      commands.push(Buffer.from(randomFillSync(value, 0, valueBytes / 2)), Buffer.from('\r\n'));
    }
    yield Buffer.concat(commands);
  }
}

async function pipeSets(port: number, step = 1): Promise<void> {
  const child = spawn('redis-cli', ['-p', String(port), '--pipe'], { stdio: ['pipe', 'ignore', 'inherit'] });
  const [, [code]] = await Promise.all([
    pipeline(Readable.from(sets(step)), child.stdin),
    once(child, 'exit'),
  ]);
  if (code !== 0) throw new Error('redis-cli --pipe got errors');
}

function startCommand(nodes: Nodes, ...args: readonly string[]): Started {
  const words = [...programOf(flags.built), ...args, '--node', `${loopback}:${nodes.httpPorts[0]}`];
  return start(`dure ${args[0]}`, process.execPath, words, join(directory, 'output.txt'));
}

/** Waits until a command has exited. Returns its peak memory in bytes. */
async function finish(command: Started): Promise<number> {
  let bytes = 0;
  const sampling = setInterval(() => {
    bytes = memoryOf(command).bytesMax || bytes;
  }, 50);
  const [code] = await once(command.child, 'exit');
  clearInterval(sampling);
  if (code !== 0) throw new Error(`${command.name} failed:\n${logTail(command)}`);
  return bytes;
}

/** Prints the rate of a step that processes all keys. `run` may return the peak memory of its command. */
async function timed(name: string, servers: readonly Started[], run: () => Promise<unknown>): Promise<void> {
  const [startedAt, cpuMsBefore] = [performance.now(), cpuMsOf(servers)];
  const bytes = await run();
  const seconds = (performance.now() - startedAt) / 1000;
  const parts = [`${seconds.toFixed(1)} s`, `${count(keys / seconds)} keys/s`];
  const cpuUs = ((cpuMsOf(servers) - cpuMsBefore) * 1000) / keys;
  if (servers.length > 0) parts.push(`${count(cpuUs)} µs of server CPU a key`);
  if (typeof bytes === 'number') parts.push(`peak memory of the command ${mebibytes(bytes)}`);
  console.log(`${name}: ${parts.join(', ')}`);
}

function timedCommand(name: string, nodes: Nodes, ...args: readonly string[]): Promise<void> {
  return timed(name, nodes.processes, () => finish(startCommand(nodes, ...args)));
}

/** Runs `use` on a new, empty cluster. */
async function withCluster(use: (nodes: Nodes) => Promise<void>): Promise<void> {
  const own = mkdtempSync(join(directory, 'cluster-'));
  const nodes = await startNodes({ count: 3, directory: own, isBuilt: flags.built });
  await ask(nodes.respPorts[0]!, 'FLUSHALL');
  await use(nodes);
  await Promise.all(nodes.processes.map((node) => kill(node)));
  rmSync(own, { recursive: true });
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
    const backup = startCommand(nodes, 'backup', join(directory, 'slow'), '--full', '--rate', flags.rate);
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
  await timed('redis-cli --pipe', processes, () => pipeSets(respPorts[0]!));
  // Let compaction catch up.
  await untilQuiet(processes, 10_000);
  await timedCommand('backup', nodes, 'backup', repository);
  const full = repositoryBytes();
  await pipeSets(respPorts[0]!, 100);
  await timedCommand('backup after 1 % changed', nodes, 'backup', repository);
  const added = repositoryBytes() - full;
  console.log(`  it added ${mebibytes(added)} to ${mebibytes(full)}: ${((100 * added) / full).toFixed(1)} %`);
  await timedCommand('export', nodes, 'export', join(directory, 'export.rdb'));
  rmSync(join(directory, 'export.rdb'));
  if (!steps.includes('latency')) return;
  await compareLatency(nodes, 'get');
  await compareLatency(nodes, 'set');
}

async function measureImports(): Promise<void> {
  const port = await freePort();
  const address = ['--port', String(port), '--bind', loopback];
  const settings = ['--dir', directory, '--save', '', '--repl-diskless-sync-delay', '0'];
  const log = join(directory, 'redis.txt');
  const isUp = async (): Promise<boolean> => (await ask(port, 'PING')) === '+PONG';
  const redis = start('redis', 'redis-server', [...address, ...settings], log);
  await until([redis], isUp);
  await pipeSets(port);
  await timed('Redis SAVE', [redis], async () => {
    await finish(start('SAVE', 'redis-cli', ['-p', String(port), 'SAVE'], log));
  });
  await kill(redis);
  await timed('Redis loading its file', [], () => until([restart(redis)], isUp));
  const [file, url] = [join(directory, 'dump.rdb'), `redis://${loopback}:${port}`];
  if (steps.includes('import'))
    await withCluster((nodes) => timedCommand('import from a file', nodes, 'import', file));
  if (steps.includes('import-live'))
    await withCluster((nodes) => timedCommand('import from Redis', nodes, 'import', url));
}

await withCluster(measureBackups);
if (steps.includes('restore'))
  await withCluster((nodes) => timedCommand('restore', nodes, 'restore', repository));
if (steps.includes('import') || steps.includes('import-live')) await measureImports();
