/**
 * Backup, restore, import and export of a three-node cluster, beside Redis saving and loading the same keys and a
 * pipelined SET load. Values have 1 KiB, of which half is random.
 *
 * `npx node bench/backup/main.ts [--keys 1000000] [--rate 10MiB] [--shake PATH] [--only backup]`. `--shake` names a RedisShake
 * binary to compare with. `--only backup` skips Redis and the loads that need it, for sizes that it cannot hold.
 */

import { spawn } from 'node:child_process';
import { randomFillSync } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { keyName } from '../cluster/commands.ts';
import { type Nodes, startNodes } from '../cluster/dure-nodes.ts';
import type { LoadJob } from '../cluster/job.ts';
import { LoadGenerator } from '../cluster/load-generator.ts';
import {
  ask,
  cpuTime,
  endAll,
  freePort,
  memoryOf,
  start,
  type TestProcess,
  until,
} from '../cluster/processes.ts';
import { count, median, ms } from '../cluster/report.ts';
import { target } from '../cluster/system.ts';

const { values: flags } = parseArgs({
  options: {
    keys: { type: 'string', default: '1000000' },
    rate: { type: 'string', default: '10MiB' },
    shake: { type: 'string' },
    only: { type: 'string' },
  },
});
const keys = Number(flags.keys);
const valueBytes = 1024;
const bin = fileURLToPath(new URL('../../src/main/bin.mjs', import.meta.url));
const directory = mkdtempSync(join(tmpdir(), 'dure-backup-'));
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

/** Runs a program to its end. Returns its peak memory, as text. */
async function run(command: string, args: readonly string[]): Promise<string> {
  const started = start(command, command, args, join(directory, 'output.txt'));
  let bytes = 0;
  const sampling = setInterval(() => {
    bytes = memoryOf(started).bytesMost || bytes;
  }, 50);
  const [code] = await once(started.child, 'exit');
  clearInterval(sampling);
  if (code !== 0) throw new Error(`${args.join(' ')} failed; see ${started.logFile}`);
  return `peak ${mebibytes(bytes)}`;
}

const dureArguments = (nodes: Nodes, args: readonly string[]): string[] => [
  ...[bin, ...args],
  ...['--node', `127.0.0.1:${nodes.httpPorts[0]}`],
];
const dure = (nodes: Nodes, ...args: string[]): Promise<string> =>
  run(process.execPath, dureArguments(nodes, args));

async function timed(
  name: string,
  servers: readonly TestProcess[],
  work: () => Promise<unknown>,
): Promise<void> {
  const cpuMs = (): number => Object.values(cpuTime(servers) ?? {}).reduce((sum, part) => sum + part, 0);
  const [began, cpuBefore] = [performance.now(), cpuMs()];
  const note = await work();
  const seconds = (performance.now() - began) / 1000;
  const cpu =
    servers.length > 0
      ? `, ${(((cpuMs() - cpuBefore) * 1000) / keys).toFixed(0)} µs of server CPU a key`
      : '';
  console.log(
    `${name}: ${seconds.toFixed(1)} s, ${count(keys / seconds)} keys/s${cpu}${typeof note === 'string' ? `, ${note}` : ''}`,
  );
}

async function stop(processes: readonly TestProcess[]): Promise<void> {
  await Promise.all(processes.map(({ child }) => child.kill('SIGKILL') && once(child, 'exit')));
}

async function withCluster(use: (nodes: Nodes) => Promise<void>): Promise<void> {
  const own = mkdtempSync(join(directory, 'cluster-'));
  const nodes = await startNodes({ count: 3, directory: own });
  await ask(nodes.respPorts[0]!, 'FLUSHALL');
  await use(nodes);
  await stop(nodes.processes);
  rmSync(own, { recursive: true });
}

/** Times one way to fill an empty cluster. */
function timedLoad(name: string, work: (nodes: Nodes) => Promise<unknown>): Promise<void> {
  return withCluster((nodes) => timed(name, nodes.processes, () => work(nodes)));
}

function jobOf(nodes: Nodes, job: Pick<LoadJob, 'operation' | 'connections'> & Partial<LoadJob>): LoadJob {
  const targets = nodes.respPorts.map(target);
  const common = { protocol: 'resp', targets, isRouted: false, waitReplicas: 0, keys, valueBytes } as const;
  return { ...common, isOnce: false, pipeline: 1, warmUpMs: 1000, measureMs: 8000, seed: 1, ...job };
}

function repositoryBytes(): number {
  const entries = readdirSync(repository, { recursive: true, withFileTypes: true });
  const files = entries.filter((entry) => entry.isFile());
  return files.reduce((sum, { parentPath, name }) => sum + statSync(join(parentPath, name)).size, 0);
}

/** Alternates rounds with and without a backup, and compares the medians of their p99. */
async function compareLatency(nodes: Nodes, operation: 'get' | 'set'): Promise<void> {
  const p99Us = async (seed: number): Promise<number> => {
    const result = await load.perform(jobOf(nodes, { operation, connections: 8, seed }));
    if (result.errors > 0) throw new Error(`${operation} failed: ${result.firstError}`);
    return result.latency.p99Us;
  };
  const [without, during]: [number[], number[]] = [[], []];
  for (let round = 0; round < 3; round++) {
    without.push(await p99Us(2 * round + 1));
    const args = dureArguments(nodes, ['backup', join(directory, 'slow'), '--full', '--rate', flags.rate]);
    const backup = start('backup', process.execPath, args, join(directory, 'output.txt'));
    await sleep(1500);
    during.push(await p99Us(2 * round + 2));
    if (backup.child.exitCode !== null) throw new Error('the backup ended too early; lower --rate');
    backup.child.kill('SIGINT');
    await once(backup.child, 'exit');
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
  await sleep(10_000);
  await timed('backup', processes, () => dure(nodes, 'backup', repository));
  const full = repositoryBytes();
  await pipeSets(respPorts[0]!, 100);
  await timed('backup after 1 % changed', processes, () => dure(nodes, 'backup', repository));
  const added = repositoryBytes() - full;
  console.log(`  it added ${mebibytes(added)} to ${mebibytes(full)}: ${((100 * added) / full).toFixed(1)} %`);
  await timed('export', processes, () => dure(nodes, 'export', join(directory, 'export.rdb')));
  rmSync(join(directory, 'export.rdb'));
  await compareLatency(nodes, 'get');
  await compareLatency(nodes, 'set');
}

async function measureImports(): Promise<void> {
  const port = await freePort();
  const settings = [
    '--bind',
    '127.0.0.1',
    '--dir',
    directory,
    '--save',
    '',
    '--repl-diskless-sync-delay',
    '0',
  ];
  const startRedis = async (): Promise<TestProcess> => {
    const server = start(
      'redis',
      'redis-server',
      ['--port', String(port), ...settings],
      join(directory, 'redis.txt'),
    );
    await until([server], async () => (await ask(port, 'PING')) === '+PONG');
    return server;
  };
  const first = await startRedis();
  await pipeSets(port);
  await timed('Redis SAVE', [first], () => run('redis-cli', ['-p', String(port), 'SAVE']).then(() => {}));
  await stop([first]);
  await timed('Redis loading its file', [], startRedis);
  await timedLoad('import from a file', (nodes) => dure(nodes, 'import', join(directory, 'dump.rdb')));
  await timedLoad('import from Redis', (nodes) => dure(nodes, 'import', `redis://127.0.0.1:${port}`));
  const { shake } = flags;
  if (shake === undefined) return;
  await timedLoad('RedisShake from the file', (nodes) => {
    const config = join(directory, 'shake.toml');
    const reader = `[rdb_reader]\nfilepath = "${join(directory, 'dump.rdb')}"`;
    const writer = `[redis_writer]\naddress = "127.0.0.1:${nodes.respPorts[0]}"`;
    writeFileSync(config, `${reader}\n${writer}\n[advanced]\ndir = "${join(directory, 'shake')}"\n`);
    return run(shake, [config]);
  });
}

async function end(): Promise<void> {
  load.end();
  await endAll();
}
for (const signal of ['SIGINT', 'SIGTERM'] as const) {
  process.once(signal, () => void end().finally(() => process.exit(130)));
}

try {
  await withCluster(measureBackups);
  await timedLoad('restore', (nodes) => dure(nodes, 'restore', repository));
  if (flags.only !== 'backup') {
    await timedLoad('SET, 64 connections × 16', (nodes) =>
      load.perform(jobOf(nodes, { operation: 'set', connections: 64, pipeline: 16, isOnce: true })),
    );
    await measureImports();
  }
} finally {
  await end();
}
// After a failure the directory stays, with the output of the programs.
rmSync(directory, { recursive: true, force: true });
