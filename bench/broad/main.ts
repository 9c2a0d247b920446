/**
 * The broad benchmark: every family of commands and every API, on three nodes with default settings, beside stores that
 * also sync each write. A row runs on each system without a break, and its figures are means over that whole time.
 */

import { globSync, mkdirSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type * as EmbedApi from '../../embed/index.ts';
import type { Installation } from '../backup/steps.ts';
import { LoadGenerator } from '../load/load-generator.ts';
import { listOf, positive, readFlags } from '../support/flags.ts';
import { describe, type Span, summarize } from '../support/profile.ts';
import { publish } from '../support/publish.ts';
import { scratchDirectory } from '../support/scratch.ts';
import { requireRunnable } from '../systems/dure-nodes.ts';
import { stopStarted, versionOf } from '../systems/processes.ts';
import { redisVersion } from '../systems/redis.ts';
import { startersOf } from '../systems/starters.ts';
import type { System, SystemName } from '../systems/system.ts';
import { untilQuiet } from '../systems/usage.ts';
import { type Dataset, fill } from './datasets.ts';
import { importApi } from './drivers.ts';
import {
  boundsTable,
  progressOf,
  type Result,
  rankingSummary,
  rankingTable,
  throughputTable,
} from './report.ts';
import { type Figures, isDure, type Row, type Stage } from './row.ts';
import { ROWS, selectRows } from './rows.ts';

const usage = `npm run bench -- broad [options]
Ranks requests by their gap: Dure's CPU time over that of Kvrocks, or of Valkey where Kvrocks lacks the command.
  --rows PATTERN      a regular expression for whole names of rows or families: 'GET|hashes|.*10 KB'
  --list              print the families and their rows
  --systems NAME,...  of dure, redis, kvrocks, etcd. Each is taken from the PATH; redis-server may be Valkey
  --before CHECKOUT   also measure the Dure of another checkout
  --seconds 1         measured time of most rows on Dure. Those with a bound take up to ten times as long
  --warm-up 10        the longest time for which a row first runs on Dure, until its CPU time stops falling
  --built             run dist/ (npm run build) instead of the sources
  --profile           print a CPU profile of Dure's nodes for each row
  --publish           write the tables into docs/reference/benchmarks.md and docs/internals/benchmarks.md`;

const systemNames = ['dure', 'redis', 'kvrocks', 'etcd'] as const;
const flags = readFlags(usage, {
  rows: { type: 'string', default: '.*' },
  list: { type: 'boolean', default: false },
  systems: { type: 'string', default: systemNames.join() },
  before: { type: 'string' },
  seconds: { type: 'string', default: '1' },
  'warm-up': { type: 'string', default: '10' },
  built: { type: 'boolean', default: false },
  profile: { type: 'boolean', default: false },
  publish: { type: 'boolean', default: false },
});
const rows = selectRows(flags.rows);
const unitMs = positive(flags, 'seconds') * 1000;
const warmUpMsMax = positive(flags, 'warm-up') * 1000;
/** A warm-up runs in slices of this length, and ends after two that cost at least `steadyShare` of the cheapest earlier one. */
const sliceMs = 1000;
const steadyShare = 0.9;
/** The other systems have no compiler and fewer bursts of background work, so their means need less time. */
const othersShare = 0.5;
/** The unmeasured load before a trial, as a share of its measured time. */
const leadShare = 0.15;
/** The stages that share their servers. */
const testbeds: readonly (readonly Stage[])[] = [['core', 'rest', 'transfer'], ['embedded'], ['interval']];

const starters = startersOf(flags.before);

/** Returns the titles of the chosen systems that are installed, and prints their versions. */
function findSystems(): Map<SystemName, string> {
  const versions = {
    dure: `Dure on Node.js ${process.version}`,
    redis: redisVersion(),
    kvrocks: versionOf('kvrocks', '--version')?.replace(/^kvrocks version (\S+).*/, 'Kvrocks $1'),
    etcd: versionOf('etcd', '--version')?.replace(' Version:', ''),
  };
  const titles = new Map<SystemName, string>();
  for (const name of listOf(flags, 'systems', systemNames)) {
    const version = versions[name];
    console.log(version ?? `${name} is not on the PATH: left out`);
    if (version !== undefined) titles.set(name, version.split(' ')[0]!);
    if (name === 'dure' && flags.before !== undefined) titles.set('before', 'before');
  }
  return titles;
}

interface Contender {
  readonly system: System;
  readonly installation: Installation;
  readonly embedded: EmbedApi.EmbeddedNode<string> | undefined;
}

async function startContender(name: SystemName, stage: Stage, parent: string): Promise<Contender> {
  const directory = join(parent, name);
  mkdirSync(directory);
  const source = name === 'before' ? resolve(flags.before!) : undefined;
  const installation = { directory, source, isBuilt: flags.built, isProfiled: flags.profile };
  let embedded: Contender['embedded'];
  const embed = async (options: EmbedApi.NodeOptions<string>): Promise<void> => {
    const { createNode, textCodec } = await importApi<typeof EmbedApi>(installation, 'embed');
    embedded = await createNode({ ...options, codec: textCodec });
  };
  const durability = stage === 'interval' ? 'interval' : 'always';
  const system = await starters[name]({
    ...installation,
    durability,
    ...(stage === 'embedded' && { embed }),
  });
  console.log(`up: ${system.label}`);
  return { system, installation, embedded };
}

const runsOn = ({ against }: Row, name: SystemName): boolean => isDure({ name }) || against.includes(name);
const nowUs = (): number => Number(process.hrtime.bigint() / 1000n);

/** Runs the rows, and collects their results and failures. */
class Run {
  readonly results: Result[] = [];
  readonly failures: string[] = [];
  readonly #titles: ReadonlyMap<SystemName, string>;
  readonly #load: LoadGenerator = new LoadGenerator();
  /** When Dure ran each row of the current testbed. */
  readonly #spans = new Map<string, Span>();
  #seed = 0;

  constructor(titles: ReadonlyMap<SystemName, string>) {
    this.#titles = titles;
  }

  async testbed(stages: readonly Stage[]): Promise<void> {
    const own = rows.filter(({ stage }) => stages.includes(stage));
    const directory = scratchDirectory(flags.profile && own.length > 0);
    const contenders: Contender[] = [];
    try {
      for (const name of this.#titles.keys())
        if (own.some((row) => runsOn(row, name)))
          contenders.push(await startContender(name, stages[0]!, directory));
      const filled = new Set<Dataset>();
      for (const stage of stages) {
        const staged = own.filter((row) => row.stage === stage);
        if (staged.length === 0) continue;
        for (const { data } of staged) {
          if (data?.commands === undefined || filled.has(data)) continue;
          this.#print(`filling ${data.prefix}*`);
          filled.add(data);
          await Promise.all(contenders.map(({ system }) => system.protocol === 'resp' && fill(system, data)));
        }
        for (const { system } of contenders) await untilQuiet(system.processes, 10_000);
        if (stage !== 'transfer') await this.#mix(staged, contenders);
        for (const row of staged) await this.#measure(row, contenders);
      }
    } catch (error) {
      this.#fail(`the stages ${stages.join(', ')}`, error);
    } finally {
      for (const { embedded } of contenders) await embedded?.close();
      await stopStarted();
      if (flags.profile) this.#printProfiles(join(directory, 'dure'));
      else rmSync(directory, { recursive: true, force: true });
    }
  }

  #print(text: string): void {
    console.log(`${Math.round(process.uptime())} s`.padStart(6), text);
  }

  /** A failure does not end the run, so that it does not cost the results of all other rows. */
  #fail(subject: string, error: unknown): void {
    this.failures.push(`${subject}: ${(error as Error).message}`);
    this.#print(`FAILED ${this.failures.at(-1)}`);
  }

  async #try(
    row: Row,
    contender: Contender,
    leadMs: number,
    measureMs: number,
  ): Promise<Figures | undefined> {
    try {
      return await row.run({ ...contender, load: this.#load, leadMs, measureMs, seed: ++this.#seed });
    } catch (error) {
      this.#fail(`${row.name}, ${contender.system.label}`, error);
      return undefined;
    }
  }

  /** Runs each row briefly, so that V8 compiles the code that they share for all of them, as it would for an application. */
  async #mix(staged: readonly Row[], contenders: readonly Contender[]): Promise<void> {
    this.#print(`running each of ${staged.length} rows briefly`);
    for (const row of staged)
      for (const contender of contenders.filter(({ system }) => isDure(system)))
        await this.#try(row, contender, 0, Math.min(warmUpMsMax, sliceMs / 4));
  }

  /** Runs a row until V8 has compiled its code. Three nodes on two busy cores need up to ten seconds for that. */
  async #warmUp(row: Row, contender: Contender): Promise<void> {
    let cheapestUs = Number.POSITIVE_INFINITY;
    for (let leftMs = warmUpMsMax, steady = 0; leftMs > 0 && steady < 2; leftMs -= sliceMs) {
      const figures = await this.#try(row, contender, 0, Math.min(leftMs, sliceMs));
      if (figures === undefined) return;
      steady = figures.cpuUs < steadyShare * cheapestUs ? 0 : steady + 1;
      cheapestUs = Math.min(cheapestUs, figures.cpuUs);
    }
  }

  async #measure(row: Row, contenders: readonly Contender[]): Promise<void> {
    const result: Result = { name: row.name, isHeadline: row.isHeadline, figures: {} };
    for (const contender of contenders.filter(({ system }) => runsOn(row, system.name))) {
      const { system } = contender;
      const measureMs = row.length * unitMs * (isDure(system) ? 1 : othersShare);
      if (isDure(system) && row.stage !== 'transfer') await this.#warmUp(row, contender);
      const fromUs = nowUs();
      const figures = await this.#try(row, contender, leadShare * measureMs, measureMs);
      if (figures !== undefined) result.figures[system.name] = figures;
      if (system.name === 'dure') this.#spans.set(row.name, { fromUs, toUs: nowUs() });
    }
    this.#print(`${this.results.push(result)}/${rows.length} ${progressOf(result, this.#titles)}`);
  }

  #printProfiles(directory: string): void {
    // A file's name has the number of its thread, and 0 is the main thread.
    const files = globSync(join(directory, '**/CPU.*.0.*.cpuprofile'));
    for (const [name, span] of this.#spans)
      console.log(describe(name, summarize(files, span), 'functions', 25));
    this.#spans.clear();
  }
}

if (flags.list) {
  for (const [family, own] of Map.groupBy(rows, ({ family }) => family))
    console.log(`${family}: ${own.map(({ name }) => name).join(' | ')}`);
  process.exit(0);
}
requireRunnable(flags.built);
if (flags.before !== undefined) requireRunnable(flags.built, flags.before);
const titles = findSystems();
if (flags.publish && (rows.length < ROWS.length || !systemNames.every((name) => titles.has(name))))
  throw new Error('--publish needs all rows and all systems');
const run = new Run(titles);
for (const stages of testbeds) await run.testbed(stages);
const tables = {
  throughput: throughputTable(run.results, titles),
  ranking: rankingTable(run.results, titles),
  bounds: boundsTable(run.results, titles),
};
for (const [name, text] of Object.entries(tables)) {
  console.log(`\n${text}`);
  if (flags.publish) publish(name, name === 'ranking' ? rankingSummary(run.results, titles) : text);
}
console.log(`\n${Math.round(process.uptime())} s`);
if (run.failures.length > 0)
  throw new Error(`FAILED, so these figures are missing:\n${run.failures.join('\n')}`);
