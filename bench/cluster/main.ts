/**
 * The cluster benchmark: Dure beside Redis or Valkey, Kvrocks, etcd and another checkout.
 *
 * The systems of a suite are up at the same time, and get the same load one after the other, round after round: A B C,
 * C B A, … While one is measured, the others have no clients and do only background work, whose CPU time is reported
 * too. Noise on the machine thus affects the systems of a round alike, which makes their ratio more reliable than either rate.
 */

import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { cpus, loadavg } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LoadResult } from '../load/job.ts';
import { LoadGenerator } from '../load/load-generator.ts';
import { redisBenchmark } from '../load/redis-benchmark.ts';
import { ms } from '../support/format.ts';
import { describe, type Span, summarize } from '../support/profile.ts';
import { scratchDirectory } from '../support/scratch.ts';
import { countsFrom, startCounting } from '../systems/counts.ts';
import { requireRunnable } from '../systems/dure-nodes.ts';
import { stopStarted, versionOf } from '../systems/processes.ts';
import { redisVersion } from '../systems/redis.ts';
import { startersOf } from '../systems/starters.ts';
import type { System, SystemName } from '../systems/system.ts';
import { cpuMsOf, cpuMsOfEach, cpuTime, threadTimes, untilQuiet } from '../systems/usage.ts';
import { chart } from './chart.ts';
import { readOptions } from './options.ts';
import {
  comparisons,
  comparisonsTable,
  countsTable,
  type Measurement,
  summaries,
  summariesTable,
  withEarlier,
} from './report.ts';
import { type Step, schedule } from './schedule.ts';
import type { Suite } from './suites.ts';

const options = readOptions();

/** The longest wait for background work in a quick run, after a round and after an unmeasured job. */
const quietMsMax = { round: 1000, unmeasured: 2000 };

const starters = startersOf(options.before);

/** The hardware and the versions, which are saved with the results. */
const machine = {
  cores: cpus().length,
  cpu: cpus()[0]?.model.trim(),
  loadAverageAtStart: loadavg().map((value) => Number(value.toFixed(2))),
  node: process.version,
  redis: redisVersion() ?? 'not installed',
  kvrocks: versionOf('kvrocks', '--version')?.match(/\d[\d.]+/)?.[0] ?? 'not installed',
  etcd: versionOf('etcd', '--version')?.match(/[\d.]+/)?.[0] ?? 'not installed',
  commit: versionOf('git', 'rev-parse', '--short', 'HEAD') ?? 'unknown',
};

const usesRedisBenchmark =
  !options.usesOwnGenerator && versionOf('redis-benchmark', '--version') !== undefined;
const load = new LoadGenerator();
const measurements: Measurement[] = [];
/** Suites that could not be measured, and jobs with error replies or wrong replies. */
const failures: string[] = [];

function fail(failure: string): void {
  failures.push(failure);
  console.error(`FAILED ${failure}`);
}

/** One run of a suite, from the start of its systems to their end. */
class SuiteRun {
  readonly #suite: Suite;
  readonly #directory: string = scratchDirectory(options.isKept);
  readonly #systems: System[] = [];
  /** Dure's last round of each workload, for its profiles. */
  readonly #lastRounds = new Map<string, Span & Pick<Measurement, 'threadsUs'>>();

  constructor(suite: Suite) {
    this.#suite = suite;
  }

  async run(): Promise<void> {
    const { against = ['redis', 'kvrocks'], workloads } = this.#suite;
    try {
      for (const name of ['dure', 'before', ...against] as const)
        if (options.systems.includes(name)) await this.#start(name);
      const steps = schedule(this.#systems, workloads, options);
      for (const [at, step] of steps.entries()) await this.#perform(step, `${at + 1}/${steps.length}`);
    } finally {
      await stopStarted();
      if (options.isProfiled) this.#printProfiles();
      if (!options.isKept) rmSync(this.#directory, { recursive: true, force: true });
    }
  }

  async #start(name: SystemName): Promise<void> {
    if (name !== 'dure' && name !== 'before' && machine[name] === 'not installed') {
      console.log(`${name} is not installed: left out`);
      return;
    }
    const { durability = 'interval', dure = [], workloads } = this.#suite;
    const { nodes, isProfiled, isBuilt } = options;
    const directory = join(this.#directory, name);
    const settings = [...dure, ...options.dure, ...(name === 'before' ? [] : options.dureHere)];
    const dureFlags = settings.flatMap((setting) => {
      const [flag, ...value] = setting.split('=');
      return [`--${flag}`, value.join('=')];
    });
    const isRead = workloads.every(({ operation }) => operation === 'get');
    // Only a quick round has no unmeasured load, so only its counts can be read before and after the job.
    const isCounted = options.isQuick;
    const start = { directory, durability, nodes, isRead, isProfiled, isCounted, isBuilt, dureFlags };
    const system = await starters[name](start);
    this.#systems.push(system);
    console.log(`up: ${system.label}`);
  }

  async #perform(step: Step, progress: string): Promise<void> {
    const { system, workload, phase, job } = step;
    const what = typeof phase === 'number' ? `round ${phase}` : phase;
    const title = `${progress.padStart(7)}  ${what.padEnd(8)}  ${workload.name.padEnd(9)}  ${system.label}`;
    await system.setPolicy?.(workload.policy);
    let result: Pick<LoadResult, 'errors' | 'firstError'>;
    if (typeof phase === 'number') {
      const measurement = await this.#measure(step, phase);
      measurements.push(measurement);
      console.log(title.padEnd(68) + progressOf(measurement));
      result = measurement;
    } else {
      console.log(title);
      result = await load.perform(job);
      if (options.isQuick) await untilQuiet(system.processes, quietMsMax.unmeasured);
    }
    if (result.errors === 0) return;
    const where = `${this.#suite.name}, ${workload.name}, ${what}, ${system.label}`;
    fail(`${where}: ${result.errors} errors, the first: ${result.firstError}`);
  }

  async #measure({ system, workload, job }: Step, round: number): Promise<Measurement> {
    const others = this.#systems.filter((other) => other !== system).flatMap(({ processes }) => processes);
    const sample = () => ({
      ...cpuTime(system.processes),
      eachMs: cpuMsOfEach(system.processes),
      othersMs: cpuMsOf(others),
      threads: threadTimes(system.processes),
      us: Number(process.hrtime.bigint() / 1000n),
    });
    const endCounting = system.counted?.length ? await startCounting(system.counted) : undefined;
    let [before, after] = [sample(), sample()];
    const onMeasuring = () => {
      before = sample();
    };
    const onMeasured = () => {
      after = sample();
    };
    const result = await (this.#suite.durability === 'memory' && usesRedisBenchmark
      ? redisBenchmark(job, onMeasuring, onMeasured)
      : load.perform(job, onMeasuring, onMeasured));
    if (options.isQuick) {
      // A flush or compaction is charged to the round that started it, and does not slow the next system's round.
      await untilQuiet(system.processes, quietMsMax.round);
      after = sample();
    }
    const counts = await endCounting?.();
    const usEach = (totalMs: number): number => (totalMs * 1000) / result.operations;
    const threadsUs = Object.fromEntries(
      [...after.threads].map(([kind, ms]) => [kind, usEach(ms - (before.threads.get(kind) ?? 0))]),
    );
    if (system.name === 'dure')
      this.#lastRounds.set(workload.name, { fromUs: before.us, toUs: after.us, threadsUs });
    return {
      suite: this.#suite.name,
      workload: workload.name,
      system: system.name,
      label: system.label,
      round,
      perSecond: (result.operations * 1000) / result.elapsedMs,
      errors: result.errors,
      ...(result.firstError === undefined ? {} : { firstError: result.firstError }),
      latency: result.latency,
      cpuUserUs: usEach(after.userMs - before.userMs),
      cpuSystemUs: usEach(after.systemMs - before.systemMs),
      cpuBusiestUs: usEach(Math.max(...after.eachMs.map((ms, at) => ms - before.eachMs[at]!))),
      threadsUs,
      ...(counts === undefined ? {} : { counts: countsFrom((name) => counts[name] / result.operations) }),
      generatorCpu: result.generatorCpuMs / result.elapsedMs,
      idleCpu: ((after.othersMs - before.othersMs) * 1000) / (after.us - before.us),
    };
  }

  #printProfiles(): void {
    const dure = this.#systems.find(({ name }) => name === 'dure');
    if (dure === undefined) return;
    const nodes = dure.processes.map(({ name, logFile }) => {
      const files = readdirSync(dirname(logFile)).filter((file) => file.endsWith('.cpuprofile'));
      if (files.length === 0) console.log(`${name} left no profile`);
      return { name, files: files.map((file) => join(dirname(logFile), file)) };
    });
    const allFiles = nodes.flatMap(({ files }) => files);
    for (const [workload, round] of this.#lastRounds) {
      const title = `${dure.label}, ${workload}`;
      console.log(`\n${title}: CPU time per operation, all nodes, by thread`);
      for (const [kind, us] of Object.entries(round.threadsUs).toSorted((a, b) => b[1] - a[1]))
        if (us >= 0.1) console.log(`${us.toFixed(1).padStart(7)} µs  ${kind}`);
      for (const { name, files } of nodes.length > 1 ? nodes : [])
        console.log(describe(`${title}, ${name}`, summarize(files, round), 'functions', 10));
      const summary = summarize(allFiles, round);
      console.log(describe(`${title}, all nodes`, summary, 'functions', 20));
      console.log(describe(`${title}, all nodes by folder`, summary, 'folders', 40));
    }
  }
}

function progressOf({ perSecond, latency, cpuUserUs, cpuSystemUs, idleCpu }: Measurement): string {
  return (
    `${perSecond.toFixed(0).padStart(8)} op/s  p50 ${ms(latency.p50Us)}  p99 ${ms(latency.p99Us)} ms` +
    `  cpu ${(cpuUserUs + cpuSystemUs).toFixed(1)} µs/op  others ${(idleCpu * 100).toFixed(0)} % of a core`
  );
}

/** Returns a warning if other programs use more than half of the machine during the next second. */
async function busyWarning(): Promise<string | undefined> {
  const idleMs = () => cpus().reduce((sum, { times }) => sum + times.idle, 0);
  const before = idleMs();
  await sleep(1000);
  if (idleMs() - before >= cpus().length * 500) return undefined;
  return 'WARNING: the machine was busy at the start, so the nodes may not warm up, and the results are unreliable';
}

/** JSON has stored NaN as null. */
function readMeasurements(file: string): Measurement[] {
  return JSON.parse(readFileSync(file, 'utf8'), (_, value) => value ?? Number.NaN).measurements;
}

function write(file: string, text: string): void {
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, text);
}

const { suites, earlierFiles, jsonFile, chartFile, ...settings } = options;
const earlier = earlierFiles.flatMap(readMeasurements);
requireRunnable(options.isBuilt);
if (options.before !== undefined) requireRunnable(options.isBuilt, options.before);
const facts = Object.entries(machine).map(([name, value]) => `${name} ${value}`);
console.log(facts.join(', '));
const warning = await busyWarning();
if (warning !== undefined) console.error(warning);

// If a suite fails, the others still run.
for (const suite of suites)
  await new SuiteRun(suite).run().catch((error: Error) => fail(`${suite.name}: ${error.message}`));

const all = withEarlier(measurements, earlier);
const [summary, compared] = [summaries(all), comparisons(all)];
console.log(`\n${summariesTable(summary)}`);
if (compared.length > 0) console.log(`\n${comparisonsTable(compared)}`);
if (summary.some(({ counts }) => counts !== undefined)) console.log(`\n${countsTable(summary)}`);
const results = { at: new Date(), machine, settings, failures, compared, summary, measurements: all };
write(jsonFile, `${JSON.stringify(results, null, 2)}\n`);
write(chartFile, chart(summary, machine));
console.log(`\n${Math.round(process.uptime())} s; written to ${jsonFile}, drawn in ${chartFile}`);
if (warning !== undefined) console.error(warning);
if (failures.length > 0) throw new Error(`FAILED, so the results are not valid:\n${failures.join('\n')}`);
