/**
 * A mixed workload at a fixed rate, on Dure and on Redis with Sentinel: YCSB A, YCSB B, and A again while one server is
 * killed and while it returns. See "A mixed workload" in docs/reference/benchmarks.md.
 *
 * `node bench/mixed/main.ts [--rate 3000] [--seconds 15] [--records 100000] [--connections 64] [--down-after-ms 5000] [--built]`
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { endAll, endStarted, start as startProcess } from '../cluster/processes.ts';
import { count, ms } from '../cluster/report.ts';
import { type MixedOptions, type MixedSystem, startDure, startSentinel } from './systems.ts';
import { loadRecords, type Outcome, runLoad, UPDATE_SHARES } from './workload.ts';

const { values } = parseArgs({
  options: {
    rate: { type: 'string', default: '3000' },
    seconds: { type: 'string', default: '15' },
    records: { type: 'string', default: '100000' },
    connections: { type: 'string', default: '64' },
    'down-after-ms': { type: 'string', default: '5000' },
    built: { type: 'boolean', default: false },
  },
});

function positive(name: Exclude<keyof typeof values, 'built'>): number {
  const value = Number(values[name]);
  if (!(value > 0)) throw new Error(`--${name} takes a positive number, not ${values[name]}`);
  return value;
}

const [rate, seconds, records] = [positive('rate'), positive('seconds'), positive('records')];
const [connections, downAfterMs] = [positive('connections'), positive('down-after-ms')];
/** The time from the start of its run to the kill, in milliseconds. */
const killAfterMs = 2000;
/** Long enough for a node of Dure to start and to take all its slots back. */
const restartSeconds = 30;

function lineOf(system: MixedSystem, workload: string, outcome: Outcome): string {
  const { p50Us, p99Us, p999Us } = outcome.latency;
  const failed = `${count(outcome.failed)} of ${count(outcome.requests)}`;
  const cells = [system.label, workload, ...[p50Us, p99Us, p999Us].map(ms), failed];
  return `| ${[...cells, (outcome.writeGapMs / 1000).toFixed(2)].join(' | ')} |`;
}

async function measure(start: (options: MixedOptions) => Promise<MixedSystem>): Promise<string[]> {
  const directory = mkdtempSync(join(tmpdir(), 'dure-bench-'));
  let system: MixedSystem | undefined;
  const run = async (name: string, workload: string, length: number): Promise<string> => {
    console.error(`${system!.label}: ${name} for ${length} s`);
    const load = { records, rate, seconds: length, updateShare: UPDATE_SHARES[workload]! };
    const outcome = await runLoad(system!, load);
    if (outcome.firstFailure !== undefined) console.error(`first failure: ${outcome.firstFailure}`);
    return lineOf(system!, name, outcome);
  };
  try {
    system = await start({ directory, connections, downAfterMs, isBuilt: values.built });
    console.error(`${system.label}: loading ${count(records)} records`);
    await loadRecords(system, records);
    await run('warm-up', 'A', seconds);
    const lines = [await run('A', 'A', seconds), await run('B', 'B', seconds)];
    const { name, child, logFile } = system.victim;
    setTimeout(() => child.kill('SIGKILL'), killAfterMs);
    lines.push(await run('A, kill -9', 'A', Math.max(seconds, (killAfterMs + 2 * downAfterMs) / 1000)));
    startProcess(name, child.spawnfile, child.spawnargs.slice(1), logFile);
    lines.push(await run('A, restart', 'A', Math.max(seconds, restartSeconds)));
    return lines;
  } finally {
    for (const connection of system?.connections ?? []) connection.disconnect();
    await endStarted();
    rmSync(directory, { recursive: true, force: true });
  }
}

for (const signal of ['SIGINT', 'SIGTERM'] as const)
  process.once(signal, () => void endAll().finally(() => process.exit(130)));

const lines = [...(await measure(startDure)), ...(await measure(startSentinel))];
console.log(
  '| System | Workload | p50, ms | p99, ms | p99.9, ms | Failed requests | Longest time without a write, s |',
);
console.log(['|---|---|--:|--:|--:|--:|--:|', ...lines].join('\n'));
