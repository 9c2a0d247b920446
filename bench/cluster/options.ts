/** The command line of the cluster benchmark. */

import { fileURLToPath } from 'node:url';
import { listOf, positive, readFlags, whole } from '../support/flags.ts';
import type { SystemName } from '../systems/system.ts';
import type { ScheduleOptions } from './schedule.ts';
import { SUITES, type Suite, selectSuites } from './suites.ts';

const suiteNames = SUITES.map(({ name }) => name);
const systemNames = ['dure', 'redis', 'kvrocks', 'etcd'] as const;

const defaults = {
  suites: suiteNames.filter((name) => name !== 'commands').join(),
  systems: systemNames.join(),
  rounds: '5',
  seconds: '6',
  'warm-up': '3',
  'value-bytes': '1024',
};

const quickDefaults = {
  suites: 'commands',
  systems: 'dure',
  rounds: '4',
  seconds: '0.5',
  'warm-up': '1',
  'first-warm-up': '8',
  'value-bytes': '100',
};

const usage = `npm run bench -- [options]
  --quick              a run of a few minutes. A round has no unmeasured load, and includes its background work.
                       Also counts Dure's allocations, system calls, frames and disk writes.
                       Defaults: ${Object.entries(quickDefaults)
                         .map(([name, value]) => `--${name} ${value}`)
                         .join(' ')}
  --suites NAME,...    (default: all but commands)
${SUITES.map(({ name, summary }) => `      ${name.padEnd(16)} ${summary}`).join('\n')}
  --workloads INCR,... only these workloads
  --systems dure,...   only these of dure, redis, kvrocks, etcd. Each is taken from the PATH, and
                       redis-server may be Valkey
  --before DIR         also compare with the Dure of another checkout
  --built              run each checkout's dist/ (npm run build), as the package and the image do
  --rounds N           rounds of each system and workload (default 5)
  --seconds S          measured time per round (default 6), after a third of that, at most 1 s,
                       of unmeasured load. Many short rounds give the most precise ratios
  --warm-up S          run each workload this long on Dure before the first round (default 3)
  --first-warm-up S    the same for the first workload of newly started nodes (default: --warm-up). V8
                       compiles for about a minute, and later workloads share most of that code
  --nodes N            nodes of Dure, except in the memory suite (default 3)
  --connections N      over all nodes (default 64)
  --routed             send each request to the node of Dure that leads its key, as a client of
                       Redis Cluster does (default: to any node)
  --keys N             distinct keys (default 100000)
  --value-bytes N      (default 1024)
  --generator NAME     for the memory suite: redis-benchmark (default where installed) or own
  --dure A=B           override a Dure setting, such as storage-hot-bytes-max=512MiB;
                       may be repeated
  --dure-here A=B      the same, but not for the checkout of --before, which may lack the setting
  --profile            print the CPU profiles of Dure's nodes; this slows them by a few percent
  --keep               leave the data directories and profiles in place, and print their paths
  --json FILE          where to write the results (default bench/results/<time>.json)
  --chart FILE         where to write the SVG chart (default: beside the results)
  --add FILE           include the results of an earlier run in the tables and chart, for the
                       workloads that this run omits; may be repeated`;

export interface Options extends ScheduleOptions {
  readonly suites: readonly Suite[];
  readonly systems: readonly SystemName[];
  readonly nodes: number;
  readonly usesOwnGenerator: boolean;
  readonly isProfiled: boolean;
  readonly isBuilt: boolean;
  readonly isKept: boolean;
  readonly dure: readonly string[];
  readonly dureHere: readonly string[];
  readonly before: string | undefined;
  readonly jsonFile: string;
  readonly chartFile: string;
  readonly earlierFiles: readonly string[];
}

export function readOptions(): Options {
  const given = readFlags(usage, {
    quick: { type: 'boolean', default: false },
    suites: { type: 'string' },
    workloads: { type: 'string' },
    systems: { type: 'string' },
    before: { type: 'string' },
    built: { type: 'boolean', default: false },
    rounds: { type: 'string' },
    seconds: { type: 'string' },
    'warm-up': { type: 'string' },
    'first-warm-up': { type: 'string' },
    nodes: { type: 'string', default: '3' },
    connections: { type: 'string', default: '64' },
    routed: { type: 'boolean', default: false },
    keys: { type: 'string', default: '100000' },
    'value-bytes': { type: 'string' },
    generator: { type: 'string', default: 'redis-benchmark' },
    dure: { type: 'string', multiple: true },
    'dure-here': { type: 'string', multiple: true },
    profile: { type: 'boolean', default: false },
    keep: { type: 'boolean', default: false },
    json: { type: 'string' },
    chart: { type: 'string' },
    add: { type: 'string', multiple: true },
  });
  const merged = { ...(given.quick ? quickDefaults : defaults), ...given };
  const flags = { ...merged, 'first-warm-up': merged['first-warm-up'] ?? merged['warm-up'] };
  const suites = listOf(flags, 'suites', suiteNames);
  const known = new Set(selectSuites(suites).flatMap((suite) => suite.workloads.map(({ name }) => name)));
  const workloads = listOf({ workloads: flags.workloads ?? [...known].join() }, 'workloads', [...known]);
  const systems = listOf(flags, 'systems', systemNames);
  const time = new Date().toISOString().slice(0, 16).replace(':', '');
  const jsonFile = flags.json ?? fileURLToPath(new URL(`../results/${time}.json`, import.meta.url));
  return {
    isQuick: flags.quick,
    suites: selectSuites(suites, workloads),
    systems: flags.before === undefined ? systems : [...systems, 'before'],
    nodes: whole(flags, 'nodes'),
    rounds: whole(flags, 'rounds'),
    measureMs: positive(flags, 'seconds') * 1000,
    warmUpMs: positive(flags, 'warm-up') * 1000,
    firstWarmUpMs: positive(flags, 'first-warm-up') * 1000,
    connections: whole(flags, 'connections'),
    isRouted: flags.routed,
    keys: whole(flags, 'keys'),
    valueBytes: whole(flags, 'value-bytes'),
    usesOwnGenerator: flags.generator === 'own',
    isProfiled: flags.profile,
    isBuilt: flags.built,
    isKept: flags.keep,
    dure: flags.dure ?? [],
    dureHere: flags['dure-here'] ?? [],
    before: flags.before,
    jsonFile,
    chartFile: flags.chart ?? `${jsonFile.replace(/\.json$/, '')}.svg`,
    earlierFiles: flags.add ?? [],
  };
}
