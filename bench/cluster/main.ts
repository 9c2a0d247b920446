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
import { fillingOf } from './commands.ts';
import type { LoadJob, LoadResult } from './job.ts';
import { LoadGenerator } from './load-generator.ts';
import { type Row, rows, type Scene, scenes, selectRows, type Workload } from './plan.ts';
import { cpuTime, endAll, endStarted, threadTimes, versionOf } from './processes.ts';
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
import type { Starter, System, SystemName } from './system.ts';
import { startBare } from './system-bare.ts';
import { startBefore, startDure } from './system-dure.ts';
import { startEtcd } from './system-etcd.ts';
import { startKvrocks } from './system-kvrocks.ts';
import { redisVersion, startRedis } from './system-redis.ts';

const usage = `npm run bench -- [options]
  --rows 1,2,3         rows of the comparison in docs/reference/benchmarks.md (default: all)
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
  --quick              2 rounds of 2 seconds
  --connections N      (default 64)
  --routed             each request goes to the node of Dure that coordinates its key, as with a
                       client of Redis Cluster (default: to any node)
  --keys N             distinct keys (default 100000)
  --value-bytes N      (default 1024)
  --generator NAME     for row 4: redis-benchmark (default where installed) or own
  --dure A=B           override a Dure setting, such as storage-hot-bytes-max=512MiB;
                       may be repeated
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

interface Options {
  readonly rows: readonly Row[];
  readonly systems: readonly SystemName[];
  readonly rounds: number;
  readonly measureMs: number;
  readonly warmUpMs: number;
  readonly firstWarmUpMs: number;
  readonly connections: number;
  readonly isRouted: boolean;
  readonly keys: number;
  readonly valueBytes: number;
  readonly ownGenerator: boolean;
  readonly profile: boolean;
  readonly isBuilt: boolean;
  readonly keep: boolean;
  readonly dure: readonly string[];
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
  const { values } = parseArgs({
    options: {
      rows: { type: 'string', default: '1,2,3,4,5,6,7,8,9,10,11,12,13' },
      works: { type: 'string' },
      systems: { type: 'string', default: 'dure,redis,kvrocks,etcd,bare' },
      rounds: { type: 'string' },
      seconds: { type: 'string' },
      'warm-up': { type: 'string', default: '3' },
      'first-warm-up': { type: 'string' },
      quick: { type: 'boolean', default: false },
      connections: { type: 'string', default: '64' },
      routed: { type: 'boolean', default: false },
      keys: { type: 'string', default: '100000' },
      'value-bytes': { type: 'string', default: '1024' },
      generator: { type: 'string', default: 'redis-benchmark' },
      profile: { type: 'boolean', default: false },
      built: { type: 'boolean', default: false },
      keep: { type: 'boolean', default: false },
      dure: { type: 'string', multiple: true, default: [] },
      before: { type: 'string' },
      json: { type: 'string' },
      chart: { type: 'string' },
      add: { type: 'string', multiple: true, default: [] },
      help: { type: 'boolean', default: false },
    },
  });
  if (values.help) {
    console.log(usage);
    process.exit(0);
  }
  const wanted = new Set(values.rows.split(',').map((text) => whole(text, 'rows')));
  const works = values.works?.split(',');
  const systems = values.systems.split(',').filter((name): name is keyof typeof starters => name in starters);
  const stamp = new Date().toISOString().slice(0, 16).replace(':', '');
  const json = values.json ?? fileURLToPath(new URL(`../results/${stamp}.json`, import.meta.url));
  return {
    rows: selectRows(wanted, works),
    systems: values.before === undefined ? systems : [...systems, 'before'],
    rounds: whole(values.rounds ?? (values.quick ? '2' : '5'), 'rounds'),
    measureMs: Number(values.seconds ?? (values.quick ? '2' : '6')) * 1000,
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
      await this.#fill(running, workloads);
      const { firstWarmUpMs, warmUpMs } = this.#options;
      for (const [at, workload] of workloads.entries())
        await this.#runRounds(running, workload, at === 0 ? firstWarmUpMs : warmUpMs);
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
      const { profile, isBuilt, dure, before } = this.#options;
      const dureFlags = [...(scene.dure ?? []), ...dure].flatMap((setting) => {
        const [flag, ...value] = setting.split('=');
        return [`--${flag}`, value.join('=')];
      });
      const isRead =
        scene.durability !== 'memory' && scene.workloads.every(({ operation }) => operation === 'get');
      const { durability, nodes } = scene;
      const options = { durability, nodes, isRead, directory: own, profile, isBuilt, dureFlags };
      const started = name === 'before' ? startBefore(options, before!) : starters[name](options);
      systems.push(await started);
      console.log(`up: ${systems.at(-1)!.label}`);
    }
    return systems;
  }

  /** Returns a workload's job. Round 0 is the warm-up, before which Dure gets the workload's policy. */
  async #job(system: System, workload: Workload, round: number): Promise<LoadJob> {
    const { operation, pipeline, policy } = workload;
    if (round === 0 && policy !== undefined) await system.setPolicy?.(policy);
    const { valueBytes, measureMs } = this.#options;
    const { connections = this.#options.connections, keys = this.#options.keys } = workload;
    const { protocol, targets, waitReplicas } = system;
    const warmUpMs = Math.min(1000, measureMs / 3);
    const common = { protocol, targets, waitReplicas, connections, keys, valueBytes, isOnce: false };
    // The others are asked at one place anyway.
    const isRouted = this.#options.isRouted && (system.name === 'dure' || system.name === 'before');
    return { ...common, isRouted, operation, pipeline, warmUpMs, measureMs, seed: round + 1 };
  }

  /** If a workload reads keys, sets each once and reads it once at each node. */
  async #fill({ systems }: Running, workloads: readonly Workload[]): Promise<void> {
    const read = workloads.find(({ operation }) => fillingOf(operation) !== undefined);
    if (read === undefined) return;
    for (const system of systems) {
      const reading = { ...(await this.#job(system, read, 0)), pipeline: 4, isOnce: true, isRouted: false };
      const filling: LoadJob = { ...reading, operation: fillingOf(read.operation)! };
      for (const job of [filling, ...system.targets.map((target) => ({ ...reading, targets: [target] }))]) {
        const { errors, firstError } = await this.#load.perform(job);
        if (errors > 0) console.log(`${system.label}: ${errors} errors: ${firstError}`);
      }
    }
  }

  /**
   * Runs a workload's warm-up and then all its rounds. V8 compiles during the warm-up, and the compaction that the
   * previous workload caused can finish without being charged to this one.
   */
  async #runRounds(running: Running, workload: Workload, warmUpMs: number): Promise<void> {
    const { systems } = running;
    for (const system of systems) {
      const job = await this.#job(system, workload, 0);
      const isCompiled = system.name === 'redis' || system.name === 'kvrocks' || system.name === 'etcd';
      await this.#load.perform({ ...job, warmUpMs: isCompiled ? job.warmUpMs : warmUpMs, measureMs: 100 });
    }
    for (let round = 1; round <= this.#options.rounds; round += 1) {
      // The first system of a round is at a disadvantage.
      const order = round % 2 === 1 ? systems : systems.toReversed();
      for (const system of order) await this.#measure(running, system, workload, round);
    }
  }

  async #measure(running: Running, system: System, workload: Workload, round: number): Promise<void> {
    const { scene, systems } = running;
    const job = await this.#job(system, workload, round);
    const others = systems.filter((other) => other !== system).flatMap(({ processes }) => processes);
    const sample = () => ({
      own: cpuTime(system.processes),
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
    if (system.name === 'dure') this.#profiled.set(workload.name, { fromUs: before.us, toUs: after.us });
    const wallUs = after.us - before.us;
    const spent = (from: number | undefined, to: number | undefined) =>
      from === undefined || to === undefined ? undefined : (to - from) * 1000;
    const userUs = spent(before.own?.userMs, after.own?.userMs);
    const systemUs = spent(before.own?.systemMs, after.own?.systemMs);
    const total = (sampled: typeof before.others) =>
      sampled === undefined ? undefined : sampled.userMs + sampled.systemMs;
    const idleUs = spent(total(before.others), total(after.others));
    const one: Measurement = {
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
      threadsUs: Object.fromEntries(
        [...after.threads].map(([kind, ms]) => [
          kind,
          ((ms - (before.threads.get(kind) ?? 0)) * 1000) / result.operations,
        ]),
      ),
      generatorCpu: result.generatorCpuMs / result.elapsedMs,
      ...(idleUs === undefined ? {} : { idleCpu: idleUs / wallUs }),
    };
    this.measurements.push(one);
    this.#tell(one);
  }

  #tell(one: Measurement): void {
    const cpu = (one.cpuUserUs ?? 0) + (one.cpuSystemUs ?? 0);
    console.log(
      `round ${one.round}/${this.#options.rounds}  ${one.workload.padEnd(7)}  ${one.label.padEnd(34)}` +
        `${Math.round(one.perSecond).toString().padStart(8)} op/s` +
        `  p50 ${(one.latency.p50Us / 1000).toFixed(2)}  p99 ${(one.latency.p99Us / 1000).toFixed(2)} ms` +
        `  cpu ${cpu.toFixed(1)} µs/op  others ${((one.idleCpu ?? 0) * 100).toFixed(0)} % of a core` +
        (one.errors > 0 ? `  ERRORS ${one.errors}: ${one.firstError}` : ''),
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

async function main(): Promise<void> {
  const about = machine();
  const installed = new Set<string>(
    (['redis', 'kvrocks', 'etcd'] as const).filter((name) => about[name] !== 'not installed'),
  );
  if (versionOf('redis-benchmark', '--version') !== undefined) installed.add('redis-benchmark');
  const options = readOptions(installed);
  const about1 = Object.entries(about).map(([name, value]) => `${name} ${String(value)}`);
  console.log(about1.join(', '));
  const load = new LoadGenerator();
  const bench = new Bench(options, load);
  const failures: string[] = [];
  try {
    for (const scene of scenes) {
      // A scene that cannot be measured must not cost the figures of the others.
      await bench.run(scene, installed).catch((error: Error) => {
        failures.push(`${scene.name}: ${error.message}`);
        console.error(`${scene.name} failed: ${error.message}`);
      });
    }
  } finally {
    load.end();
    await endAll();
  }
  const { rows: _, added, ...settings } = options;
  const measurements = withEarlier(bench.measurements, added);
  const summary = figures(measurements);
  const compared = comparisons(rows, measurements);
  console.log(`\n${figuresTable(summary).join('\n')}\n\n${comparisonsTable(compared).join('\n')}`);
  mkdirSync(dirname(options.json), { recursive: true });
  const written = { at: new Date().toISOString(), machine: about, settings, failures, compared, summary };
  writeFileSync(options.json, `${JSON.stringify({ ...written, measurements }, null, 2)}\n`);
  mkdirSync(dirname(options.chart), { recursive: true });
  writeFileSync(options.chart, chart(summary, about));
  console.log(`\nwritten to ${options.json}, drawn in ${options.chart}`);
  if (failures.length > 0) process.exitCode = 1;
}

for (const signal of ['SIGINT', 'SIGTERM'] as const) {
  process.once(signal, () => {
    void endAll().finally(() => {
      for (const directory of directories) rmSync(directory, { recursive: true, force: true });
      process.exit(130);
    });
  });
}

await main();
