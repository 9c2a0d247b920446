/** What the change feed costs a SET, how far one reader is behind, and how large the records of small changes are. */

import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LoadJob } from '../load/job.ts';
import { LoadGenerator } from '../load/load-generator.ts';
import { positive, readFlags, whole } from '../support/flags.ts';
import { count, table } from '../support/format.ts';
import { publish } from '../support/publish.ts';
import { scratchDirectory } from '../support/scratch.ts';
import { median } from '../support/statistics.ts';
import { startBefore, startDure } from '../systems/dure.ts';
import { ask } from '../systems/processes.ts';
import type { System, SystemStart } from '../systems/system.ts';
import { cpuMsOf } from '../systems/usage.ts';
import { follow } from './reader.ts';
import { recordSizes } from './record-sizes.ts';

const usage = `npm run bench -- changes [options]
  --warm-up 8         seconds for each cluster, while V8 compiles
  --seconds 2         of each round
  --rounds 5
  --nodes 3
  --before CHECKOUT   also measure the Dure of another checkout, without the feed
  --built             run dist/ (npm run build) instead of the sources
  --profile           record CPU profiles of the nodes
  --publish           write the tables into docs/reference/benchmarks.md`;

const flags = readFlags(usage, {
  'warm-up': { type: 'string', default: '8' },
  seconds: { type: 'string', default: '2' },
  rounds: { type: 'string', default: '5' },
  nodes: { type: 'string', default: '3' },
  before: { type: 'string' },
  built: { type: 'boolean', default: false },
  profile: { type: 'boolean', default: false },
  publish: { type: 'boolean', default: false },
});
const roundMs = positive(flags, 'seconds') * 1000;

interface Workload extends Pick<LoadJob, 'pipeline' | 'valueBytes'> {
  readonly name: string;
}

const workloads: readonly Workload[] = [
  { name: 'SET', pipeline: 1, valueBytes: 100 },
  { name: 'SET x16', pipeline: 16, valueBytes: 100 },
  { name: 'SET, 10 KB', pipeline: 1, valueBytes: 10_000 },
];

interface Contender {
  readonly name: string;
  readonly system: System;
  readonly hasReader?: boolean;
}

interface Run {
  readonly operations: number;
  readonly perSecond: number;
  readonly cpuUs: number;
  readonly lagsMs?: readonly number[];
}

const directory = scratchDirectory(flags.profile);
const startIn = (folder: string): SystemStart => ({
  directory: join(directory, folder),
  durability: 'always',
  nodes: whole(flags, 'nodes'),
  isBuilt: flags.built,
  isProfiled: flags.profile,
});
const [off, on] = [await startDure(startIn('off')), await startDure(startIn('on'))];
const enabled = await ask(on.targets[0]!.port, 'DURE.CHANGES', 'ENABLE');
if (enabled.startsWith('-')) throw new Error(`DURE.CHANGES ENABLE: ${enabled}`);
const contenders: Contender[] = [
  { name: 'off', system: off },
  { name: 'on', system: on },
  { name: 'on, with a reader', system: on, hasReader: true },
];
if (flags.before !== undefined)
  contenders.push({ name: 'not built in', system: await startBefore(startIn('before'), flags.before) });

const generator = new LoadGenerator();
let seed = 0;

async function write(system: System, workload: Workload, measureMs: number): Promise<Run> {
  const cpuMsBefore = cpuMsOf(system.processes);
  const { operations, elapsedMs, errors, firstError } = await generator.perform({
    ...{ protocol: 'resp', targets: system.targets, isRouted: false, waitReplicas: 0, connections: 64 },
    ...{
      operation: 'set',
      isOnce: false,
      isDrained: true,
      keys: 10_000,
      warmUpMs: 0,
      measureMs,
      seed: ++seed,
    },
    ...workload,
  });
  if (errors > 0) throw new Error(`${errors} requests failed, the first with ${firstError}`);
  const cpuUs = ((cpuMsOf(system.processes) - cpuMsBefore) * 1000) / operations;
  return { operations, perSecond: (operations * 1000) / elapsedMs, cpuUs };
}

async function measure({ system, hasReader }: Contender, workload: Workload, ms: number): Promise<Run> {
  if (hasReader !== true) return write(system, workload, ms);
  let run: Run | undefined;
  const { records, lagsMs } = await follow(system, async () => (run = await write(system, workload, ms)));
  if (records !== run!.operations) throw new Error(`${run!.operations} writes made ${records} records`);
  return { ...run!, lagsMs };
}

function lagCells(lagsMs: readonly number[]): string[] {
  const sorted = lagsMs.toSorted((a, b) => a - b);
  return [0.5, 0.99].map((share) => sorted[Math.floor(share * sorted.length)]?.toFixed(0) ?? '');
}

for (const contender of contenders) {
  const { perSecond } = await measure(contender, workloads[0]!, positive(flags, 'warm-up') * 1000);
  console.log(`feed ${contender.name}, warm-up: ${count(perSecond)} SETs/s`);
}
const idle = await follow(on, () => sleep(2 * roundMs));
const lines = [['none', 'on, with a reader', '', '', '', ...lagCells(idle.lagsMs)]];
for (const workload of workloads) {
  const runs = contenders.map((): Run[] => []);
  for (let round = 0; round < whole(flags, 'rounds'); round++) {
    console.log(`${workload.name}: round ${round + 1} of ${flags.rounds}`);
    for (const [at, each] of round % 2 === 0 ? contenders.entries() : [...contenders.entries()].reverse())
      runs[at]!.push(await measure(each, workload, roundMs));
  }
  for (const [at, own] of runs.entries())
    lines.push([
      workload.name,
      contenders[at]!.name,
      count(median(own.map(({ perSecond }) => perSecond))),
      count(median(own.map(({ cpuUs }) => cpuUs))),
      median(own.map(({ cpuUs }, round) => cpuUs / runs[0]![round]!.cpuUs)).toFixed(2),
      ...lagCells(own.flatMap(({ lagsMs = [] }) => lagsMs)),
    ]);
}

const headings = ['Load', 'Feed', 'Per second', 'Server CPU, µs', 'CPU ÷ off', 'Lag p50, ms', 'Lag p99, ms'];
const sizes = table(['Change', 'Record, bytes'], await recordSizes(on), 1);
console.log(`${table(headings, lines, 2)}\n\n${sizes}`);
// The manual takes its rates and CPU times from the broad benchmark, whose means are not comparable with these medians.
const ratiosOf = (cells: readonly string[]): string[] => cells.toSpliced(2, 2);
const withFeed = lines.filter(([, feed]) => feed !== 'off');
if (flags.publish) publish('changes', table(ratiosOf(headings), withFeed.map(ratiosOf), 2));
