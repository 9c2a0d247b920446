/**
 * The autoscaler's settings. One table defines their flags, environment variables and YAML keys for
 * `dure autoscale` and `dure dev --autoscale`, and generates the table in docs/operating/autoscaling.md.
 */

import { readFileSync } from 'node:fs';
import { parse } from 'yaml';
import { AUTOSCALE_DEFAULTS, type AutoscaleSettings, settingsProblems } from '../../autoscale/settings.ts';
import { type ConfigProblem, suggestion } from './sources.ts';
import { bytes, duration, fieldsOf, integer, number, show, type ValueType } from './values.ts';

export interface AutoscaleConfig extends AutoscaleSettings {
  /** Interval between polls of the cluster. */
  readonly intervalMs: number;
}

export interface AutoscaleSettingInfo {
  /** The key in the YAML file. */
  readonly name: keyof AutoscaleConfig;
  /** Without the leading dashes. */
  readonly flag: string;
  readonly variable: string;
  readonly expected: string;
  /** The default, as a user would write it. */
  readonly defaultText: string;
  readonly description: string;
}

const defaults: AutoscaleConfig = { ...AUTOSCALE_DEFAULTS, intervalMs: 5000 };
const nodesLimit = 100;
const waitMsMax = 7 * 24 * 3_600_000;

type Definition = readonly [flag: string, kind: ValueType<number>, description: string];

const definitions: Readonly<Record<keyof AutoscaleConfig, Definition>> = {
  nodesMin: [
    'nodes-min',
    integer(1, nodesLimit),
    'minimum number of nodes; never below the replication factor (replicas)',
  ],
  nodesMax: ['nodes-max', integer(1, nodesLimit), 'maximum number of nodes'],
  operationsTarget: [
    'target-operations',
    number(0, 10_000_000, false),
    'target operations per second coordinated by a node, on average; 0: ignored',
  ],
  cpuTarget: [
    'target-cpu',
    number(0, 1024, false),
    'target CPU use per process in cores, on average (0.7: 70 % of one core); 0: ignored',
  ],
  p99TargetMs: [
    'target-p99',
    duration(0, 3_600_000),
    'target p99 latency of Redis commands, on the median node; 0: ignored',
  ],
  diskTargetBytes: ['target-disk', bytes(0), 'target bytes stored, on the fullest node; 0: ignored'],
  shrinkBelow: [
    'shrink-below',
    number(0.05, 0.95, false),
    'scale in if the remaining nodes would stay below this fraction of every target',
  ],
  growAfterMs: [
    'grow-after',
    duration(0, waitMsMax),
    'scale out after a target has been exceeded for this long',
  ],
  shrinkAfterMs: [
    'shrink-after',
    duration(0, waitMsMax),
    'scale in after a node has been surplus for this long',
  ],
  coolDownMs: ['cool-down', duration(0, waitMsMax), 'cooldown from the end of a change to the next decision'],
  intervalMs: ['interval', duration(100, 3_600_000), 'interval between polls of the cluster'],
};

const names = Object.keys(definitions) as (keyof AutoscaleConfig)[];

export const AUTOSCALE_SETTINGS: readonly AutoscaleSettingInfo[] = names.map((name) => {
  const [flag, kind, description] = definitions[name];
  return {
    name,
    flag,
    variable: `DURE_AUTOSCALE_${flag.replaceAll('-', '_').toUpperCase()}`,
    expected: kind.expected,
    defaultText: (kind.write ?? String)(defaults[name]),
    description,
  };
});

export interface AutoscaleSources {
  /** Path of a YAML file, or empty. */
  readonly file: string;
  /** By flag name, without dashes. */
  readonly flags: ReadonlyMap<string, string>;
  readonly environment: Readonly<Record<string, string | undefined>>;
}

/** Loads the settings. Flags override environment variables, which override the file. Never throws. */
export function loadAutoscale(sources: AutoscaleSources): {
  /** Undefined if there are problems. */
  readonly config: AutoscaleConfig | undefined;
  readonly problems: readonly ConfigProblem[];
} {
  const problems: ConfigProblem[] = [];
  const config: Record<string, number> = { ...defaults };
  const assign = (name: keyof AutoscaleConfig, value: unknown, where: string): void => {
    const [, kind] = definitions[name];
    const read = kind.read(value);
    if (read === undefined)
      problems.push({ where, message: `expected ${kind.expected}; found ${show(value)}` });
    else config[name] = read;
  };
  for (const [key, value] of Object.entries(readFile(sources.file, problems))) {
    const name = names.find((each) => each === key);
    const where = `${sources.file} ${key}`;
    if (name === undefined) problems.push({ where, message: `unknown key${suggestion(key, names)}` });
    else assign(name, value, where);
  }
  for (const { name, flag, variable } of AUTOSCALE_SETTINGS) {
    const ofFlag = sources.flags.get(flag);
    const text = ofFlag ?? sources.environment[variable];
    if (text !== undefined) assign(name, readText(text), ofFlag === undefined ? variable : `--${flag}`);
  }
  const merged = config as unknown as AutoscaleConfig;
  if (problems.length === 0) {
    for (const message of settingsProblems(merged)) problems.push({ where: 'autoscale', message });
  }
  return { config: problems.length === 0 ? merged : undefined, problems };
}

function readFile(path: string, problems: ConfigProblem[]): Readonly<Record<string, unknown>> {
  if (path === '') return {};
  try {
    const tree = fieldsOf(parse(readFileSync(path, 'utf8')) ?? {});
    if (tree !== undefined) return tree;
    problems.push({ where: path, message: 'expected settings, one "name: value" per line' });
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    const reason = code === 'ENOENT' ? 'there is no such file' : message.split('\n')[0]!;
    problems.push({ where: path, message: reason });
  }
  return {};
}

/** Converts numeric text to a number. Other text, such as a value with a unit, is returned unchanged. */
function readText(text: string): unknown {
  return text.trim() !== '' && Number.isFinite(Number(text)) ? Number(text) : text;
}
