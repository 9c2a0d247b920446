/**
 * The simulator's command line. `npm run sim -- --help` lists the options (`flags.ts`).
 *
 * The exit code is 1 if anything failed. In `sim/`, only this file and `sim/search/sweep.ts` read the real clock, and
 * only to show progress.
 */

import { spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { text as readText } from 'node:stream/consumers';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { crc32 as platformCrc32 } from 'node:zlib';
import { accelerateCrc32 } from '../src/base/crc32.ts';
import { Prng } from '../src/base/prng.ts';
import { bundleSimulator } from './bundle.ts';
import { type Flags, readFlags, USAGE, UsageError } from './flags.ts';
import { withKnobs } from './knobs/knobs.ts';
import { mutantNamed } from './mutants/load.ts';
import { livenessBias, ordinaryBias } from './plans/features.ts';
import { withSmallThresholds } from './plans/knob-plan.ts';
import { drawPlan, hasDefaultSettings, type Plan, readPlan, writePlan } from './plans/plan.ts';
import { type RunResult, runPlan } from './run.ts';
import {
  MUTANT_SEARCHES,
  mutantRunner,
  mutantSearchOf,
  recordSeed,
  runMutantSearch,
} from './search/mutant-search.ts';
import { shrinkPlan } from './search/shrink.ts';
import { type SeedOutcome, SweepStats, sweepInWorkers } from './search/sweep.ts';

const flags = parseFlagsOrExit();

/** Parses the flags. Exits if they are invalid or ask for help. */
function parseFlagsOrExit(): Flags {
  try {
    const read = readFlags(process.argv.slice(2));
    if (!read.help) return read;
    process.stdout.write(`${USAGE}\n`);
    process.exit(0);
  } catch (error) {
    if (!(error instanceof UsageError)) throw error;
    process.stderr.write(`sim: ${error.message}\n\n${USAGE}\n`);
    process.exit(2);
  }
}

// Exit quietly if the reader, such as `head`, closes the pipe.
process.stdout.on('error', (error: NodeJS.ErrnoException) => {
  if (error.code !== 'EPIPE') throw error;
  process.exit(141);
});

const print = (text: string): void => {
  process.stdout.write(`${text}\n`);
};

/** A CI run repeats a tenth of its seeds in a second process, and at most this many. */
const repeatsMax = 12;
/** The share of the plans that have small thresholds. */
const knobPlanShare = 0.35;

async function main(): Promise<number> {
  accelerateCrc32((bytes, seed) => platformCrc32(bytes, seed));
  const from = Number(flags.from);
  if (flags.mutants) return (await runMutantSearches()) === 0 ? 0 : 1;
  if (flags.plan !== undefined)
    return await runSingle(readPlan(readFileSync(flags.plan, 'utf8')), `--plan ${flags.plan}`);
  if (flags['hash-only']) return hashes(seedRange(from, Number(flags.seeds ?? 1)));
  if (flags['sweep-worker'])
    return await runWorker(seedRange(from, Number(flags.seeds), Number(flags.stride)));
  if (flags.seed !== undefined) return await runSingle(planOf(Number(flags.seed)), `--seed ${flags.seed}`);
  if (flags.ci) return await ci(from, Number(flags.seeds ?? 500));
  const { failed } = await sweep(from, Number(flags.seeds ?? 100), Number(flags.workers ?? 1));
  return failed === 0 ? 0 : 1;
}

function seedRange(from: number, count: number, stride = 1): number[] {
  return Array.from({ length: count }, (_, i) => from + i * stride);
}

/** The features that flags force on. */
const forced = (
  [
    'defaults',
    'churn',
    'state',
    'failover',
    'transfers',
    'sites',
    'eviction',
    'replacement',
    'changes',
  ] as const
).filter((name) => flags[name]);

function planOf(seed: number): Plan {
  if (flags.mutant !== undefined) return drawPlan(seed, mutantSearchOf(flags.mutant).bias);
  const plan = drawPlan(seed, (flags.liveness ? livenessBias : ordinaryBias)(seed, forced));
  // Small pages and steps make requests slower, which these plans would report.
  const hasTimeLimits = plan.liveness !== undefined || plan.failover !== undefined;
  const hasKnobs = !hasTimeLimits && (flags.knobs || new Prng(seed ^ 0x4b0b).chance(knobPlanShare));
  return hasKnobs ? withSmallThresholds(plan) : plan;
}

/** The flags that select plans and code, for child processes and replay commands. */
const planFlags = [
  ...(flags.mutant === undefined ? [] : ['--mutant', flags.mutant]),
  ...forced.map((name) => `--${name}`),
  ...(flags.liveness ? ['--liveness'] : []),
  ...(flags.knobs ? ['--knobs'] : []),
];

/** Runs a plan on the original code, or on the mutant given by `--mutant`. */
const runCode = flags.mutant === undefined ? runPlan : await mutantRunner(flags.mutant);
const run: typeof runPlan = (plan, options) => withKnobs(plan.knobs ?? {}, () => runCode(plan, options));
const mainScript = join(import.meta.dirname, 'main.ts');

/** Runs one plan, with tracing or shrinking if requested. */
async function runSingle(plan: Plan, how: string): Promise<number> {
  if (flags['print-plan']) process.stdout.write(writePlan(plan));
  if (flags.shrink) {
    const shrunk = shrinkPlan(plan, run, 2000, (text) => process.stderr.write(`${text}\n`));
    if (shrunk.findings.length === 0) {
      print('the plan does not fail; there is nothing to shrink');
      return 0;
    }
    process.stdout.write(writePlan(shrunk.plan));
    for (const { oracle, text } of shrunk.findings) process.stderr.write(`${oracle}: ${text}\n`);
    return 1;
  }
  const result = run(plan, flags.trace ? { sink: print } : {});
  print(describe(result));
  for (const text of result.inconclusive) print(`INCONCLUSIVE ${text}`);
  if (flags['check-determinism'] && flags.seed !== undefined) {
    const again = (await hashesOfChild(Number(flags.seed), 1))[0];
    print(again === result.hash ? 'a second process gave the same hash' : `a second process gave ${again}`);
    if (again !== result.hash) return 1;
  }
  report(result, how);
  return result.findings.length === 0 ? 0 : 1;
}

function describeSites({ ofNode, roundTripMs, home }: NonNullable<Plan['sites']>): string {
  const sizes = [...Map.groupBy(ofNode, (name) => name).values()].map(({ length }) => length);
  return `sites ${sizes.join('+')} at ${roundTripMs} ms${home === undefined ? '' : ` HOME=${home}`}`;
}

function describe(result: RunResult): string {
  const { plan } = result;
  const quorum = `N=${plan.n} R=${plan.r} W=${plan.w}${plan.strict ? ' strict' : ''}${plan.leaderless ? ' leaderless' : ''}`;
  return (
    `seed ${plan.seed}: ${plan.nodes} nodes, ${quorum}, ${plan.durability}, ${(plan.liveness ?? plan).faults.length} faults, ` +
    (hasDefaultSettings(plan) ? 'default settings, ' : '') +
    (plan.isSplit ? 'split, ' : '') +
    (plan.failover === undefined ? '' : `failover (${plan.failover}), `) +
    (plan.liveness === undefined ? '' : `liveness (${plan.liveness.mode}), `) +
    (plan.sites === undefined ? '' : `${describeSites(plan.sites)}, `) +
    (plan.pairs === undefined ? '' : `${plan.nodes - plan.pairs} machines, `) +
    (plan.transfers === undefined ? '' : 'transfers, ') +
    (plan.eviction === undefined ? '' : `${plan.eviction.limit.policy}, `) +
    (plan.backups === undefined ? '' : 'backups, ') +
    (plan.changes === undefined ? '' : 'change feed, ') +
    (plan.longCommands === undefined ? '' : 'long commands, ') +
    (plan.largeStrings === undefined ? '' : 'large strings, ') +
    (plan.pendingEntries === undefined ? '' : 'pending entries, ') +
    (plan.largeValues === undefined ? '' : `large values (${plan.largeValues.pattern}), `) +
    (plan.policyChanges === undefined ? '' : 'policy changes, ') +
    (plan.stateChanges === undefined ? '' : 'state changes, ') +
    (plan.hasBlockedClients ? 'blocked clients, ' : '') +
    (plan.knobs === undefined ? '' : `${Object.keys(plan.knobs).length} knobs, `) +
    (plan.usesRequestIds ? 'request ids, ' : '') +
    (plan.churn === undefined ? '' : `${plan.churn.changes.length} topology changes, `) +
    `${result.opsOk} of ${result.ops} requests ok, ${result.events} events in ${Math.round(result.virtualMs)} ms ` +
    `of virtual time, hash ${result.hash}`
  );
}

/** Prints the findings and the commands that reproduce them. */
function report(result: Pick<RunResult, 'findings'>, how: string): void {
  if (result.findings.length === 0) return;
  print(`FAILED ${how}`);
  for (const { oracle, text } of result.findings.slice(0, 5)) print(`  ${oracle}: ${text.slice(0, 2000)}`);
  if (result.findings.length > 5) print(`  and ${result.findings.length - 5} more`);
  const again = ['npm run sim --', how, ...planFlags].join(' ');
  print(`  replay: ${again} --trace`);
  print(`  shrink: ${again} --shrink`);
}

/** Runs a sweep in this process, or splits it among `workers` processes. */
async function sweep(from: number, count: number, workers: number): Promise<SweepStats> {
  const stats = new SweepStats(report);
  if (workers <= 1) {
    for (const seed of seedRange(from, count)) stats.add(outcomeOf(seed));
  } else {
    // Mutants patch the sources as they are loaded.
    const script = flags.mutant === undefined ? await bundleSimulator() : mainScript;
    await sweepInWorkers([script, ...planFlags], from, count, workers, stats);
  }
  // Most oracles do not apply to the narrow plans of a mutant, or to failover and liveness plans. Transfers and defaults exclude siblings.
  if (flags.mutant === undefined && !flags.failover && !flags.liveness && !flags.transfers && !flags.defaults)
    stats.checkCoverage();
  stats.end(count);
  return stats;
}

function outcomeOf(seed: number): SeedOutcome {
  const before = process.cpuUsage();
  const { hash, events, findings, inconclusive, coverage, tallies } = run(planOf(seed));
  const cpuSeconds = process.cpuUsage(before).user / 1e6;
  return { seed, hash, events, findings, inconclusive, coverage, tallies, cpuSeconds };
}

/**
 * Runs a worker's share of a sweep. Prints one outcome per line, and yields so that it is written out before
 * the next run.
 */
async function runWorker(seeds: readonly number[]): Promise<number> {
  // Faults create thousands of errors. To see their stack traces, run the seed alone.
  Error.stackTraceLimit = 0;
  for (const seed of seeds) {
    print(JSON.stringify(outcomeOf(seed)));
    await nextIteration();
  }
  return 0;
}

/** Prints one trace hash per line, for the parent's determinism check. */
function hashes(seeds: readonly number[]): number {
  for (const seed of seeds) print(run(planOf(seed)).hash);
  return 0;
}

async function hashesOfChild(from: number, count: number): Promise<string[]> {
  const range = ['--from', String(from), '--seeds', String(count)];
  const child = spawn(process.execPath, [mainScript, '--hash-only', ...range, ...planFlags], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  return (await readText(child.stdout)).trim().split('\n');
}

/** Runs the search for `--mutant`, or every search, and records the seeds. Returns the number of searches that failed. */
async function runMutantSearches(): Promise<number> {
  let failed = 0;
  for (const search of flags.mutant === undefined ? MUTANT_SEARCHES : [mutantSearchOf(flags.mutant)]) {
    const { mutant, seedsMax } = search;
    const title = `${mutant} (${mutantNamed(mutant).description})`;
    const caught = await runMutantSearch(search);
    if (caught === undefined || caught.isFalsePositive) failed++;
    if (caught === undefined) print(`MISSED ${title} within ${seedsMax} seeds`);
    else if (caught.isFalsePositive)
      print(`FALSE POSITIVE ${title}: seed ${caught.seed} also fails on the original code`);
    else {
      print(`caught ${title} by seed ${caught.seed} of ${seedsMax}\n    ${caught.finding}`);
      recordSeed(mutant, caught.seed);
    }
  }
  return failed;
}

async function ci(from: number, count: number): Promise<number> {
  const workers = Number(flags.workers ?? Math.min(2, availableParallelism()));
  const { done, failed, hashOf } = await sweep(from, count, workers);
  const repeats = Math.min(repeatsMax, Math.floor(count / 10));
  const share = Math.max(1, Math.ceil(repeats / workers));
  const parts = seedRange(from, Math.ceil(repeats / share), share).map((first) =>
    hashesOfChild(first, Math.min(share, from + repeats - first)),
  );
  const again = (await Promise.all(parts)).flat();
  let differing = 0;
  for (const [at, seed] of seedRange(from, repeats).entries()) {
    if (again[at] === hashOf.get(seed)) continue;
    differing++;
    print(`FAILED seed ${seed} gave hash ${hashOf.get(seed)} here and ${again[at]} in another process`);
  }
  print(`${repeats - differing} of ${repeats} seeds gave the same hash in another process`);
  print(`${done - failed + repeats - differing} passed, ${failed + differing} failed`);
  return failed + differing === 0 && done === count ? 0 : 1;
}

process.exitCode = await main();
