/**
 * Capacity against the number of nodes, beside Valkey and Kvrocks.
 *
 * All processes share this machine's cores, so throughput cannot grow here. *Capacity* is the throughput that a core for each
 * process would allow: the inverse of the busiest process's CPU time for each operation of the cluster. The clusters run one
 * after the other. Connections, keys, warm-up and measured time are the same for each process, whatever the size.
 * All systems sync each write.
 */

import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { LoadJob, OperationName } from '../load/job.ts';
import { LoadGenerator } from '../load/load-generator.ts';
import { listOf, positive, readFlags } from '../support/flags.ts';
import { publish } from '../support/publish.ts';
import { scratchDirectory } from '../support/scratch.ts';
import { median } from '../support/statistics.ts';
import { startDure } from '../systems/dure.ts';
import { requireRunnable } from '../systems/dure-nodes.ts';
import { startKvrocks } from '../systems/kvrocks.ts';
import { ask, stopStarted, until, versionOf } from '../systems/processes.ts';
import { redisVersion, startRedis } from '../systems/redis.ts';
import { type System, target } from '../systems/system.ts';
import { cpuMsOf, cpuMsOfEach, untilQuiet, withChildren } from '../systems/usage.ts';
import { type Capacity, capacityPlot, capacityTable, MIXED, ORDERED, SPANNING } from './report.ts';

const usage = `npm run bench -- capacity [options]     after npm run build
  --sizes 3,6,12,3x2,valkey,kvrocks   nodes of Dure; 3x2 is three machines with two processes each. The
                                      others have three processes, and are taken from the PATH
  --workloads GET,SET,INCR,mix,pipeline,MSET,MULTI
                                      mix runs on size 6: GET and SET, without and with requests across groups.
                                      The last three run through plain clients: 16 SETs at once, and two random keys
  --clients cluster,plain             a cluster client routes by CLUSTER SLOTS
  --rounds 3                          of each workload. Each process counts with its median
  --plot FILE                         default bench/results/capacity.svg
  --publish                           write the table and the plot into docs/
 for each process:
  --warm-up 8                         CPU-seconds of load, on average, before the first round
  --seconds 0.14                      of each round
  --connections 24
  --keys 10000`;

const flags = readFlags(usage, {
  sizes: { type: 'string', default: '3,6,12,3x2,valkey,kvrocks' },
  workloads: { type: 'string', default: 'GET,SET,INCR,mix,pipeline,MSET,MULTI' },
  clients: { type: 'string', default: 'cluster,plain' },
  plot: { type: 'string', default: fileURLToPath(new URL('../results/capacity.svg', import.meta.url)) },
  publish: { type: 'boolean', default: false },
  'warm-up': { type: 'string', default: '8' },
  rounds: { type: 'string', default: '3' },
  seconds: { type: 'string', default: '0.14' },
  connections: { type: 'string', default: '24' },
  keys: { type: 'string', default: '10000' },
});

const times = (count: number, ...operations: OperationName[]): OperationName[] =>
  Array.from({ length: count }, () => operations).flat();

const mixes: Readonly<Record<string, readonly OperationName[]>> = {
  GET: ['get'],
  SET: ['set'],
  INCR: ['incr'],
  pipeline: ['set'],
  MSET: ['mset-2'],
  MULTI: ['multi'],
  [MIXED]: ['get', 'set'],
  // 6 % have two random keys, which on six nodes are in different groups five times out of six.
  [SPANNING]: [...times(94, 'get', 'set'), ...times(3, 'mset-2', 'del-2', 'multi', 'mget-2')],
};

const load = new LoadGenerator();
const directory = scratchDirectory();

/** Starts a cluster. Each process of Dure is a target, at its own port. */
async function start(size: string): Promise<{ system: System; count: number }> {
  const [nodes = 3, each = 1] = /^\d/.test(size) ? size.split('x').map(Number) : [];
  const dureFlags = each === 1 ? [] : ['--processes', String(each)];
  const starter = { valkey: startRedis, kvrocks: startKvrocks }[size] ?? startDure;
  const system = await starter({
    directory: join(directory, size),
    durability: 'always',
    isBuilt: true,
    nodes,
    dureFlags,
  });
  const count = nodes * each;
  if (system.name !== 'dure') return { system, count };
  let ports: number[] = [];
  await until(system.processes, async () => {
    const lines = await ask(system.targets[0]!.port, 'CLUSTER', 'NODES');
    ports = [...lines.matchAll(/:(\d+)@.* connected \d/g)].map(([, port]) => Number(port));
    return ports.length === count;
  });
  return { system: { ...system, targets: ports.map(target) }, count };
}

async function measure(
  size: string,
  workloads: readonly string[],
  clients: readonly string[],
): Promise<Capacity[]> {
  const { system, count } = await start(size);
  const { protocol, targets, waitReplicas, waitsForFsync } = system;
  const isDure = system.name === 'dure';
  const processes = withChildren(system.processes);
  const totalMs = (): number => cpuMsOf(processes);
  let seed = 0;

  /** Returns the operations, and the CPU time of each process until it has finished its background work. */
  const run = async (workload: string, client: string, changes?: Partial<LoadJob>) => {
    const mix = mixes[workload]!;
    const job: LoadJob = {
      ...{
        protocol,
        targets,
        waitReplicas,
        waitsForFsync,
        operation: mix[0]!,
        mix,
        pipeline: workload === 'pipeline' ? 16 : 1,
        valueBytes: 100,
      },
      ...{
        isRouted: isDure && client === 'cluster',
        isOnce: false,
        isDrained: true,
        warmUpMs: 0,
        seed: ++seed,
      },
      connections: count * positive(flags, 'connections'),
      keys: count * positive(flags, 'keys'),
      measureMs: count * positive(flags, 'seconds') * 1000,
      ...changes,
    };
    let before: number[] = [];
    const { operations, errors, firstError } = await load.perform(job, () => {
      before = cpuMsOfEach(processes);
    });
    if (errors > 0) throw new Error(`${workload}, ${client}: ${errors} errors, the first: ${firstError}`);
    await untilQuiet(processes, 500);
    return { operations, cpuMs: cpuMsOfEach(processes).map((ms, at) => ms - before[at]!) };
  };

  /** Runs the workloads in turn, at least once, until the processes have used so much CPU time, and then measures them. */
  const stage = async (names: readonly string[], untilMs: number): Promise<Capacity[]> => {
    const cells = names.flatMap((workload) =>
      clientsOf(workload, clients).map((client) => ({ size, workload, client })),
    );
    if (cells.length === 0) return [];
    for (let at = 0; at < cells.length || (isDure && totalMs() < untilMs); at++)
      await run(cells[at % cells.length]!.workload, cells[at % cells.length]!.client);
    console.log(
      `${size}: warm, after ${(totalMs() / count / 1000).toFixed(1)} CPU-seconds each, start-up included`,
    );
    const roundsOf = new Map(cells.map((cell) => [cell, [] as number[][]]));
    for (let round = 0; round < positive(flags, 'rounds'); round++) {
      for (const cell of round % 2 === 0 ? cells : cells.toReversed()) {
        const { operations, cpuMs } = await run(cell.workload, cell.client);
        roundsOf.get(cell)!.push(cpuMs.map((ms) => (ms * 1000) / operations));
      }
    }
    // The medians come first. Among many processes, one is flushing its memtable in almost every round.
    return [...roundsOf].map(([cell, rounds]) => {
      const us = processes.map((_, at) => median(rounds.map((round) => round[at]!)));
      const fixed = (numbers: number[]): string => numbers.map((each) => each.toFixed(1)).join(' ');
      const busiest = fixed(rounds.map((round) => Math.max(...round)));
      console.log(
        `${size}, ${cell.workload}, ${cell.client}: µs by process: ${fixed(us)}; highest by round: ${busiest}`,
      );
      return { ...cell, perSecond: 1e6 / Math.max(...us) };
    });
  };

  const warmUpMs = count * positive(flags, 'warm-up') * 1000;
  const untilMs = totalMs() + warmUpMs;
  await run('SET', 'plain', { isOnce: true, pipeline: 4 });
  const isSingle = (workload: string): boolean => workload !== 'mix' && !ORDERED.includes(workload);
  const capacities = await stage(workloads.filter(isSingle), untilMs);
  // Requests across groups run code that the other workloads have not warmed up.
  const mixed = size === '6' && workloads.includes('mix') ? [SPANNING, MIXED] : [];
  for (const names of [mixed, workloads.filter((workload) => ORDERED.includes(workload))])
    capacities.push(...(await stage(names, Math.max(untilMs, totalMs() + warmUpMs))));
  return capacities;
}

/** A cluster client sends no request across groups. */
function clientsOf(workload: string, clients: readonly string[]): string[] {
  return clients.filter((client) => client === 'plain' || !ORDERED.includes(workload));
}

const sizes = flags.sizes.split(',');
if (!sizes.every((size) => /^([1-9]\d*(x[1-9]\d*)?|valkey|kvrocks)$/.test(size)))
  throw new Error(`--sizes does not take ${flags.sizes}\n${usage}`);
const workloads = listOf(flags, 'workloads', ['GET', 'SET', 'INCR', 'mix', ...ORDERED]);
const clients = listOf(flags, 'clients', ['cluster', 'plain']);
requireRunnable(true);
const versions = { valkey: redisVersion(), kvrocks: versionOf('kvrocks', '--version') };
const all: Capacity[] = [];
for (const size of sizes) {
  try {
    if (size !== 'valkey' && size !== 'kvrocks') all.push(...(await measure(size, workloads, clients)));
    else if (versions[size] === undefined) console.log(`${size} is not installed: left out`);
    else {
      console.log(versions[size]);
      // Every kind of client sends everything to the master.
      const capacities = await measure(size, workloads, ['plain']);
      all.push(
        ...capacities.flatMap((each) =>
          clientsOf(each.workload, clients).map((client) => ({ ...each, client })),
        ),
      );
    }
  } catch (error) {
    // If a size fails, the others still run.
    console.error(`FAILED ${size}: ${(error as Error).message}`);
    process.exitCode = 1;
  }
  await stopStarted();
}
mkdirSync(dirname(flags.plot), { recursive: true });
writeFileSync(flags.plot, capacityPlot(all));
if (flags.publish) {
  publish('capacity', capacityTable(all, { hasRatios: false }));
  writeFileSync(new URL('../../docs/images/capacity.svg', import.meta.url), capacityPlot(all));
}
console.log(`\n${capacityTable(all)}\n\n${Math.round(process.uptime())} s; drawn in ${flags.plot}`);
