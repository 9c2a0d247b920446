/**
 * The cluster benchmark: Dure beside Redis or Valkey, Kvrocks, etcd and a bare Node.js program, on this machine, now.
 *
 * `npm run bench -- [--rows 1,4] [--rounds N] [--seconds S] [--quick] [--json FILE] [--profile] …`
 * (`--help` lists the options; docs/reference/benchmarks.md says how to read what it prints.)
 *
 * The systems of a scene are up at the same time, and get the same load one after the other, round after round: A B C,
 * C B A, … While one is measured the others have no clients and do only background work, whose CPU time is
 * reported too. So a disturbance of the machine hits neighbours alike, and the ratio within a round is what counts.
 */

import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { cpus, loadavg, tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { chart } from './chart.ts';
import { requireRunnable } from './dure-nodes.ts';
import type { LoadResult } from './job.ts';
import { LoadGenerator } from './load-generator.ts';
import { type Row, rows, type Scene, scenes, selectRows } from './plan.ts';
import { cpuMsOfEach, cpuTime, endAll, endStarted, threadTimes, untilQuiet, versionOf } from './processes.ts';
import { describe, describeParts, type Span, summarise } from './profile.ts';
import { redisBenchmark } from './redis-benchmark.ts';
import {
  comparisons,
  comparisonsTable,
  figures,
  figuresTable,
  type Measurement,
  withEarlier,
} from './report.ts';
import { type ScheduleOptions, type Step, schedule } from './schedule.ts';
import type { Starter, System, SystemName } from './system.ts';
import { startBare } from './system-bare.ts';
import { startBefore, startDure } from './system-dure.ts';
import { startEtcd } from './system-etcd.ts';
import { startKvrocks } from './system-kvrocks.ts';
import { redisVersion, startRedis } from './system-redis.ts';

const defaults = {
  rows: '1,2,3,4,5,6,7,8,9,10,11,12,13',
  systems: 'dure,redis,kvrocks,etcd,bare',
  rounds: '5',
  seconds: '6',
  'warm-up': '3',
  'value-bytes': '1024',
};

const quickDefaults = {
  rows: '14',
  systems: 'dure',
  rounds: '4',
  seconds: '0.5',
  'warm-up': '1',
  'first-warm-up': '8',
  'value-bytes': '100',
};

/** The longest wait for background work in a quick run, after a round and after an unmeasured job. */
const quietMsMax = { round: 1000, unmeasured: 2000 };

const usage = `npm run bench -- [options]
  --quick              GET, SET, INCR, HSET, MGET and MULTI, plain and pipelined, in under five minutes.
                       A round has no unmeasured load, and includes its background work. Defaults:
                       ${Object.entries(quickDefaults)
                         .map(([name, value]) => `--${name} ${value}`)
                         .join(' ')}
  --rows 1,2,3         rows of the comparison in docs/reference/benchmarks.md (default: 1 to 13)
  --works INCR,...     only these workloads
  --systems dure,...   only these of dure, redis, kvrocks, etcd, bare; each is taken from the PATH
  --before DIR         also compare with the Dure of another checkout, in alternating rounds
  --built              run each checkout's dist/ (npm run build), as the package and the image do
  --rounds N           rounds of each system and workload (default 5)
  --seconds S          measured time per round (default 6), after a third of that, at most 1 s,
                       of unmeasured load. Many short rounds give the most precise ratios
  --warm-up S          run each workload this long on Node.js before the first round (default 3)
  --first-warm-up S    the same for the first workload of newly started nodes (default: --warm-up). V8
                       compiles for about a minute, and later workloads share most of that code
  --nodes N            nodes of Dure on disk (default 3, or 5 in row 12)
  --connections N      (default 64)
  --routed             each request goes to the node of Dure that leads its key, as with a
                       client of Redis Cluster (default: to any node)
  --keys N             distinct keys (default 100000)
  --value-bytes N      (default 1024)
  --generator NAME     for row 4: redis-benchmark (default where installed) or own
  --dure A=B           override a Dure setting, such as storage-hot-bytes-max=512MiB;
                       may be repeated
  --dure-here A=B      the same, but not for the checkout of --before, which may lack the setting
  --profile            CPU profiles of the Dure nodes (slows them by some percent), top ten of each
  --keep               leave the data directories and profiles in place, and print their paths
  --json FILE          where to write the results (default bench/results/<time>.json)
  --chart FILE         where to write the SVG chart (default: beside the results)
  --add FILE           include the results of an earlier run in the tables and chart, for the
                       workloads that this run omits; may be repeated`;

const starters: Readonly<Record<Exclude<SystemName, 'before'>, Starter>> = {
  dure: startDure,
  redis: startRedis,
  kvrocks: startKvrocks,
  etcd: startEtcd,
  bare: startBare,
};

interface Options extends ScheduleOptions {
  readonly rows: readonly Row[];
  readonly systems: readonly SystemName[];
  readonly nodes: number | undefined;
  readonly ownGenerator: boolean;
  readonly profile: boolean;
  readonly isBuilt: boolean;
  readonly keep: boolean;
  readonly dure: readonly string[];
  readonly dureHere: readonly string[];
  readonly before: string | undefined;
  readonly json: string;
  readonly chart: string;
  readonly added: readonly Measurement[];
}

function whole(text: string, name: string): number {
  const value = Number(text);
  if (!Number.isInteger(value) || value < 1)
    throw new Error(`--${name} takes a whole number from 1, not ${text}`);
  return value;
}

function readOptions(installed: ReadonlySet<string>): Options {
  const { values: given } = parseArgs({
    options: {
      rows: { type: 'string' },
      works: { type: 'string' },
      systems: { type: 'string' },
      rounds: { type: 'string' },
      seconds: { type: 'string' },
      'warm-up': { type: 'string' },
      'first-warm-up': { type: 'string' },
      quick: { type: 'boolean', default: false },
      nodes: { type: 'string' },
      connections: { type: 'string', default: '64' },
      routed: { type: 'boolean', default: false },
      keys: { type: 'string', default: '100000' },
      'value-bytes': { type: 'string' },
      generator: { type: 'string', default: 'redis-benchmark' },
      profile: { type: 'boolean', default: false },
      built: { type: 'boolean', default: false },
      keep: { type: 'boolean', default: false },
      dure: { type: 'string', multiple: true, default: [] },
      'dure-here': { type: 'string', multiple: true, default: [] },
      before: { type: 'string' },
      json: { type: 'string' },
      chart: { type: 'string' },
      add: { type: 'string', multiple: true, default: [] },
      help: { type: 'boolean', default: false },
    },
  });
  const values = { ...(given.quick ? quickDefaults : defaults), ...given };
  if (values.help) {
    console.log(usage);
    process.exit(0);
  }
  const wanted = new Set(values.rows.split(',').map((text) => whole(text, 'rows')));
  const works = values.works?.split(',');
  const selected = selectRows(wanted, works);
  const unknown = works?.find((name) => !selected.some(({ workload }) => workload === name));
  if (unknown !== undefined) throw new Error(`--works: rows ${values.rows} have no workload "${unknown}"`);
  const systems = values.systems.split(',').filter((name): name is keyof typeof starters => name in starters);
  const stamp = new Date().toISOString().slice(0, 16).replace(':', '');
  const json = values.json ?? fileURLToPath(new URL(`../results/${stamp}.json`, import.meta.url));
  return {
    isQuick: values.quick,
    rows: selected,
    systems: values.before === undefined ? systems : [...systems, 'before'],
    nodes: values.nodes === undefined ? undefined : whole(values.nodes, 'nodes'),
    rounds: whole(values.rounds, 'rounds'),
    measureMs: Number(values.seconds) * 1000,
    warmUpMs: whole(values['warm-up'], 'warm-up') * 1000,
    firstWarmUpMs: whole(values['first-warm-up'] ?? values['warm-up'], 'first-warm-up') * 1000,
    connections: whole(values.connections, 'connections'),
    isRouted: values.routed,
    keys: whole(values.keys, 'keys'),
    valueBytes: whole(values['value-bytes'], 'value-bytes'),
    ownGenerator: values.generator === 'own' || !installed.has('redis-benchmark'),
    profile: values.profile,
    isBuilt: values.built,
    keep: values.keep,
    dure: values.dure,
    dureHere: values['dure-here'],
    before: values.before,
    json,
    chart: values.chart ?? `${json.replace(/\.json$/, '')}.svg`,
    added: values.add.flatMap((file) => JSON.parse(readFileSync(file, 'utf8')).measurements as Measurement[]),
  };
}

/** The scenes' directories, for whoever interrupts. */
const directories = new Set<string>();

/** A scene while it runs. */
interface Running {
  readonly scene: Scene;
  readonly systems: readonly System[];
  readonly directory: string;
}

class Bench {
  readonly #options: Options;
  readonly #load: LoadGenerator;
  readonly measurements: Measurement[] = [];
  /** Scenes that could not be measured, and jobs with error replies or wrong replies. */
  readonly failures: string[] = [];
  /** When Dure was measured last, by work, for its profiles. */
  #profiled = new Map<string, Span>();

  constructor(options: Options, load: LoadGenerator) {
    this.#options = options;
    this.#load = load;
  }

  async run(scene: Scene, installed: ReadonlySet<string>): Promise<void> {
    const wanted = this.#options.rows.filter((row) => row.scene === scene.name);
    if (wanted.length === 0) return;
    const workloads = scene.workloads.filter(({ name }) => wanted.some(({ workload }) => workload === name));
    const names = new Set<SystemName>(['dure', 'before', ...wanted.map(({ against }) => against)]);
    if (names.has('redis') && scene.durability !== 'memory') names.add('kvrocks');
    const directory = mkdtempSync(join(tmpdir(), 'dure-bench-'));
    directories.add(directory);
    let systems: readonly System[] = [];
    try {
      systems = await this.#start(scene, names, installed, directory);
      const running = { scene, systems, directory };
      const steps = schedule(systems, workloads, this.#options);
      for (const [at, step] of steps.entries())
        await this.#perform(running, step, `${at + 1}/${steps.length}`);
    } finally {
      await endStarted();
      if (this.#options.profile) this.#tellProfiles({ scene, systems, directory });
      if (this.#options.keep) console.log(`left in place: ${directory}`);
      else rmSync(directory, { recursive: true, force: true });
    }
  }

  async #start(
    scene: Scene,
    names: ReadonlySet<SystemName>,
    installed: ReadonlySet<string>,
    directory: string,
  ): Promise<System[]> {
    const systems: System[] = [];
    for (const name of names) {
      if (!this.#options.systems.includes(name)) continue;
      if ((name === 'redis' || name === 'kvrocks' || name === 'etcd') && !installed.has(name)) {
        console.log(`${name} is not installed: left out`);
        continue;
      }
      const own = join(directory, name);
      mkdirSync(own);
      const { profile, isBuilt, dure, dureHere, before, nodes = scene.nodes } = this.#options;
      const dureFlags = [...(scene.dure ?? []), ...dure, ...(name === 'before' ? [] : dureHere)].flatMap(
        (setting) => {
          const [flag, ...value] = setting.split('=');
          return [`--${flag}`, value.join('=')];
        },
      );
      const isRead =
        scene.durability !== 'memory' && scene.workloads.every(({ operation }) => operation === 'get');
      const { durability } = scene;
      const options = { durability, nodes, isRead, directory: own, profile, isBuilt, dureFlags };
      const started = name === 'before' ? startBefore(options, before!) : starters[name](options);
      systems.push(await started);
      console.log(`up: ${systems.at(-1)!.label}`);
    }
    return systems;
  }

  async #perform(running: Running, step: Step, progress: string): Promise<void> {
    const { system, workload, phase, job } = step;
    const what = typeof phase === 'number' ? `round ${phase}` : phase;
    const title = `${progress.padStart(7)}  ${what.padEnd(8)}  ${workload.name.padEnd(9)}  ${system.label}`;
    let result: Pick<LoadResult, 'errors' | 'firstError'>;
    if (typeof phase === 'number') {
      const measurement = await this.#measure(running, step, phase);
      this.measurements.push(measurement);
      this.#tell(title, measurement);
      result = measurement;
    } else {
      console.log(title);
      if (workload.policy !== undefined) await system.setPolicy?.(workload.policy);
      result = await this.#load.perform(job);
      if (this.#options.isQuick) await untilQuiet(system.processes, quietMsMax.unmeasured);
    }
    if (result.errors === 0) return;
    const where = `${running.scene.name}, ${workload.name}, ${what}, ${system.label}`;
    this.fail(`${where}: ${result.errors} errors, the first: ${result.firstError}`);
  }

  fail(failure: string): void {
    this.failures.push(failure);
    console.error(`FAILED ${failure}`);
  }

  async #measure({ scene, systems }: Running, step: Step, round: number): Promise<Measurement> {
    const { system, workload, job } = step;
    const others = systems.filter((other) => other !== system).flatMap(({ processes }) => processes);
    const sample = () => ({
      own: cpuTime(system.processes),
      each: cpuMsOfEach(system.processes),
      others: cpuTime(others),
      threads: threadTimes(system.processes),
      us: Number(process.hrtime.bigint() / 1000n),
    });
    let [before, after] = [sample(), sample()];
    const onMeasuring = () => {
      before = sample();
    };
    const onMeasured = () => {
      after = sample();
    };
    const external = scene.durability === 'memory' && !this.#options.ownGenerator;
    const result: LoadResult = await (external
      ? redisBenchmark(job, onMeasuring, onMeasured)
      : this.#load.perform(job, onMeasuring, onMeasured));
    if (this.#options.isQuick) {
      // A flush or compaction is charged to the round that started it, and does not slow the next system's round.
      await untilQuiet(system.processes, quietMsMax.round);
      after = sample();
    }
    if (system.name === 'dure') this.#profiled.set(workload.name, { fromUs: before.us, toUs: after.us });
    const wallUs = after.us - before.us;
    const spent = (from: number | undefined, to: number | undefined) =>
      from === undefined || to === undefined ? undefined : (to - from) * 1000;
    const userUs = spent(before.own?.userMs, after.own?.userMs);
    const systemUs = spent(before.own?.systemMs, after.own?.systemMs);
    const total = (sampled: typeof before.others) =>
      sampled === undefined ? undefined : sampled.userMs + sampled.systemMs;
    const idleUs = spent(total(before.others), total(after.others));
    const busiestMs = Math.max(...after.each.map((ms, at) => ms - before.each[at]!));
    return {
      scene: scene.name,
      workload: workload.name,
      system: system.name,
      label: system.label,
      round,
      perSecond: (result.operations * 1000) / result.elapsedMs,
      errors: result.errors,
      ...(result.firstError === undefined ? {} : { firstError: result.firstError }),
      latency: result.latency,
      ...(userUs === undefined ? {} : { cpuUserUs: userUs / result.operations }),
      ...(systemUs === undefined ? {} : { cpuSystemUs: systemUs / result.operations }),
      ...(Number.isNaN(busiestMs) ? {} : { cpuBusiestUs: (busiestMs * 1000) / result.operations }),
      threadsUs: Object.fromEntries(
        [...after.threads].map(([kind, ms]) => [
          kind,
          ((ms - (before.threads.get(kind) ?? 0)) * 1000) / result.operations,
        ]),
      ),
      generatorCpu: result.generatorCpuMs / result.elapsedMs,
      ...(idleUs === undefined ? {} : { idleCpu: idleUs / wallUs }),
    };
  }

  #tell(title: string, one: Measurement): void {
    const cpu = (one.cpuUserUs ?? 0) + (one.cpuSystemUs ?? 0);
    console.log(
      title.padEnd(68) +
        `${Math.round(one.perSecond).toString().padStart(8)} op/s` +
        `  p50 ${(one.latency.p50Us / 1000).toFixed(2)}  p99 ${(one.latency.p99Us / 1000).toFixed(2)} ms` +
        `  cpu ${cpu.toFixed(1)} µs/op  others ${((one.idleCpu ?? 0) * 100).toFixed(0)} % of a core`,
    );
  }

  #tellProfiles({ systems, directory }: Running): void {
    const spans = [...this.#profiled];
    this.#profiled.clear();
    const dure = systems.find(({ name }) => name === 'dure');
    if (dure === undefined) return;
    const nodes = dure.processes.map(({ name }) => {
      const own = join(directory, 'dure', name.split(' ')[1]!);
      const files = readdirSync(own).filter((file) => file.endsWith('.cpuprofile'));
      if (files.length === 0) console.log(`${name} left no profile`);
      return { name, files: files.map((file) => join(own, file)) };
    });
    for (const [workload, span] of spans) {
      const last = this.measurements.findLast((one) => one.system === 'dure' && one.workload === workload);
      const title = `${dure.label}, ${workload}`;
      console.log(`\n${title}: processor time an operation, all nodes, by thread`);
      for (const [kind, us] of Object.entries(last?.threadsUs ?? {}).toSorted((a, b) => b[1] - a[1])) {
        if (us >= 0.1) console.log(`${us.toFixed(1).padStart(7)} µs  ${kind}`);
      }
      for (const { name, files } of nodes.length > 1 ? nodes : []) {
        console.log(`\n${describe(`${title}, ${name}`, summarise(files, span), 10).join('\n')}`);
      }
      const summary = summarise(
        nodes.flatMap(({ files }) => files),
        span,
      );
      console.log(`\n${describe(`${title}, all nodes`, summary, 20).join('\n')}`);
      console.log(`\n${describeParts(`${title}, all nodes by part`, summary, 40).join('\n')}`);
    }
  }
}

/** What the figures depend on. */
function machine() {
  const [cpu] = cpus();
  return {
    cores: cpus().length,
    cpu: cpu?.model.trim(),
    loadAverageAtStart: loadavg().map((value) => Number(value.toFixed(2))),
    node: process.version,
    redis: redisVersion() ?? 'not installed',
    kvrocks: versionOf('kvrocks', '--version')?.match(/\d[\d.]+/)?.[0] ?? 'not installed',
    etcd: versionOf('etcd', '--version')?.match(/[\d.]+/)?.[0] ?? 'not installed',
    commit: versionOf('git', 'rev-parse', '--short', 'HEAD') ?? 'unknown',
  };
}

/** Returns a warning if other programs use more than half of the machine during the next second. */
async function busyWarning(): Promise<string | undefined> {
  const idleMs = () => cpus().reduce((sum, { times }) => sum + times.idle, 0);
  const before = idleMs();
  await new Promise((resolve) => setTimeout(resolve, 1000));
  if (idleMs() - before >= cpus().length * 500) return undefined;
  return 'WARNING: the machine was busy at the start, so the nodes may not warm up, and the figures are unreliable';
}

async function main(): Promise<void> {
  const about = machine();
  const installed = new Set<string>(
    (['redis', 'kvrocks', 'etcd'] as const).filter((name) => about[name] !== 'not installed'),
  );
  if (versionOf('redis-benchmark', '--version') !== undefined) installed.add('redis-benchmark');
  const options = readOptions(installed);
  requireRunnable(options.isBuilt);
  if (options.before !== undefined) requireRunnable(options.isBuilt, options.before);
  const about1 = Object.entries(about).map(([name, value]) => `${name} ${String(value)}`);
  console.log(about1.join(', '));
  const warning = await busyWarning();
  if (warning !== undefined) console.error(warning);
  const load = new LoadGenerator();
  const bench = new Bench(options, load);
  const { failures } = bench;
  try {
    for (const scene of scenes) {
      // A scene that cannot be measured must not cost the figures of the others.
      await bench
        .run(scene, installed)
        .catch((error: Error) => bench.fail(`${scene.name}: ${error.message}`));
    }
  } finally {
    load.end();
    await endAll();
  }
  const { rows: _, added, ...settings } = options;
  const measurements = withEarlier(bench.measurements, added);
  const summary = figures(measurements);
  const compared = comparisons(rows, measurements);
  console.log(`\n${figuresTable(summary).join('\n')}`);
  if (compared.length > 0) console.log(`\n${comparisonsTable(compared).join('\n')}`);
  mkdirSync(dirname(options.json), { recursive: true });
  const written = { at: new Date().toISOString(), machine: about, settings, failures, compared, summary };
  writeFileSync(options.json, `${JSON.stringify({ ...written, measurements }, null, 2)}\n`);
  mkdirSync(dirname(options.chart), { recursive: true });
  writeFileSync(options.chart, chart(summary, about));
  console.log(`\n${Math.round(process.uptime())} s; written to ${options.json}, drawn in ${options.chart}`);
  if (warning !== undefined) console.error(warning);
  if (failures.length > 0) throw new Error(`FAILED, so the results are not valid:\n${failures.join('\n')}`);
}

for (const signal of ['SIGINT', 'SIGTERM'] as const) {
  process.once(signal, () => {
    void endAll().finally(() => {
      for (const directory of directories) rmSync(directory, { recursive: true, force: true });
      process.exit(130);
    });
  });
}

await main().catch((error: Error) => {
  console.error(error.message);
  process.exitCode = 1;
});
