/**
 * Measures each policy's behaviour in a network partition: starts real nodes, partitions them, writes and reads on
 * each side, heals the network, and reads again.
 *
 * Each policy has its own keys, so one network partition tests all policies. The sides write distinct values in
 * order, so the last side's write has the greatest timestamp.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { utf8Text } from '../../../src/base/bytes.ts';
import type { RespValue } from '../../../src/resp/value.ts';
import { Experiment, type Side } from '../../../test/nemesis/experiment.ts';
import { replyText } from '../../../test/nemesis/terminal.ts';

/** The policies of the table: the presets, explicit quorums, and siblings. */
export const POLICIES: readonly string[] = [
  'PA/EL',
  'PA/EC',
  'PC/EL',
  'PC/EC',
  'R=1 W=1 STRICT',
  'R=1 W=3 SLOPPY',
  'R=3 W=1 SLOPPY',
  'R=1 W=3 STRICT',
  'R=3 W=1 STRICT',
  'PA/EL SIBLINGS',
  'PA/EC SIBLINGS',
  'PC/EC SIBLINGS',
];

/** A network partition of a cluster. */
export interface Situation {
  /** The table's heading, such as `2|1`. */
  readonly name: string;
  readonly nodes: number;
  readonly sides: readonly Side[];
  /** How many replicas of the key each side has. */
  readonly replicas: readonly number[];
}

export const SITUATIONS: readonly Situation[] = [
  { name: '2|1', nodes: 3, sides: [[1, 2], [3]], replicas: [2, 1] },
  { name: '1|1|1', nodes: 3, sides: [[1], [2], [3]], replicas: [1, 1, 1] },
  {
    name: '2|2 of four nodes',
    nodes: 4,
    sides: [
      [1, 2],
      [3, 4],
    ],
    replicas: [2, 1],
  },
];

/** The replies that one side of the network partition received. */
export interface SideOutcome {
  /** `ok`, or the code of the error. */
  readonly write: string;
  /** `own`: the value this side wrote; `old`: the value from before the fault; or the code of the error. */
  readonly read: string;
}

export interface Outcome {
  readonly sides: readonly SideOutcome[];
  /** What every node returns after healing: `old`, or the side whose value it is (from 1), or several: siblings. */
  readonly healed: string;
}

/** By policy, then by the name of the situation. */
export type Measured = ReadonlyMap<string, ReadonlyMap<string, Outcome>>;

/** Keys per policy. They lie at different ring positions and must all have the same outcome. */
const keysPerPolicy = 4;
/** Maximum number of keys to try when searching for the required number of replicas on each side. */
const candidatesMax = 200;
/** Pause after writes, so that they reach every reachable replica and not only the first W. */
const pauseMs = 250;

/** Measures all situations. Takes about half a minute. */
export async function measure(): Promise<Measured> {
  const measured = new Map<string, Map<string, Outcome>>(POLICIES.map((policy) => [policy, new Map()]));
  const policies = Object.fromEntries(POLICIES.map((policy, i) => [prefixOf(i), policy]));
  for (const nodes of new Set(SITUATIONS.map((situation) => situation.nodes))) {
    await Experiment.run({ nodes, policies, print: () => {} }, async (experiment) => {
      for (const situation of SITUATIONS.filter((each) => each.nodes === nodes)) {
        await measureSituation(experiment, situation, measured);
      }
    });
  }
  return measured;
}

function prefixOf(policy: number): string {
  return `p${policy}:`;
}

interface Trial {
  readonly policy: string;
  readonly key: string;
  readonly isSiblings: boolean;
  /** For siblings: the causal context read before the fault, so that each side's write replaces the old value. */
  context: string;
  readonly sides: SideOutcome[];
}

async function measureSituation(
  experiment: Experiment,
  situation: Situation,
  measured: ReadonlyMap<string, Map<string, Outcome>>,
): Promise<void> {
  const trials: Trial[] = [];
  for (const [i, policy] of POLICIES.entries()) {
    for (const key of await keysFor(experiment, `${prefixOf(i)}${situation.name}:`, situation)) {
      const isSiblings = policy.includes('SIBLINGS');
      trials.push({ policy, key, isSiblings, context: '', sides: [] });
    }
  }
  for (const trial of trials) {
    const { text } = await experiment.ask(1, 'SET', trial.key, 'old');
    if (text !== 'OK') throw new Error(`${trial.policy}: the write before the network partition: ${text}`);
  }
  await delay(pauseMs);
  for (const trial of trials) {
    if (trial.isSiblings) trial.context = (await versionsAt(experiment, 1, trial.key)).context;
  }
  await experiment.partition(...situation.sides);
  for (const [i, side] of situation.sides.entries()) {
    const value = `side ${i + 1}`;
    const writes: string[] = [];
    for (const trial of trials) writes.push(await writeAt(experiment, trial, side, value));
    await delay(pauseMs);
    for (const [t, trial] of trials.entries()) {
      trial.sides.push({ write: writes[t]!, read: await readAt(experiment, trial, side, value) });
    }
  }
  await experiment.heal();
  for (const trial of trials) {
    const { policy, sides } = trial;
    const outcome = { sides, healed: await healedOf(experiment, trial) };
    const known = measured.get(policy)!.get(situation.name);
    if (known !== undefined && JSON.stringify(known) !== JSON.stringify(outcome)) {
      const [a, b] = [JSON.stringify(known), JSON.stringify(outcome)];
      throw new Error(`${policy}, ${situation.name}: keys differ: ${a} and, of ${trial.key}, ${b}`);
    }
    measured.get(policy)!.set(situation.name, outcome);
  }
}

/** Finds keys that have the situation's number of replicas on each side. */
async function keysFor(experiment: Experiment, prefix: string, situation: Situation): Promise<string[]> {
  const keys: string[] = [];
  for (let i = 0; i < candidatesMax && keys.length < keysPerPolicy; i++) {
    const key = `${prefix}${i}`;
    const replicas = await experiment.replicasOf(key);
    const counts = situation.sides.map((side) => side.filter((node) => replicas.includes(node)).length);
    if (counts.every((count, side) => count === situation.replicas[side])) keys.push(key);
  }
  if (keys.length < keysPerPolicy) throw new Error(`too few keys for ${situation.name}`);
  return keys;
}

/** Writes through the side's first node. */
async function writeAt(experiment: Experiment, trial: Trial, side: Side, value: string): Promise<string> {
  const { key, context } = trial;
  const { code } = trial.isSiblings
    ? await experiment.ask(side[0]!, 'DURE.SET', key, value, 'CONTEXT', context)
    : await experiment.ask(side[0]!, 'SET', key, value);
  return code === '' ? 'ok' : code;
}

/** Reads through each node of the side: they must agree. */
async function readAt(experiment: Experiment, trial: Trial, side: Side, value: string): Promise<string> {
  const reads = new Set<string>();
  for (const node of side) {
    const { code, text } = await experiment.ask(node, 'GET', trial.key);
    reads.add(code !== '' ? code : text === value ? 'own' : text);
  }
  return [...reads].join(' or ');
}

/** Reads the final value, with all siblings, through each node. */
async function healedOf(experiment: Experiment, trial: Trial): Promise<string> {
  const seen = new Set<string>();
  for (const { index } of experiment.cluster.nodes) {
    const { values } = await versionsAt(experiment, index + 1, trial.key);
    seen.add(values.toSorted().join(' + '));
  }
  return [...seen].join(' or ');
}

interface Versions {
  readonly values: readonly string[];
  readonly context: string;
}

async function versionsAt(experiment: Experiment, node: number, key: string): Promise<Versions> {
  const { reply } = await experiment.ask(node, 'DURE.GET', key);
  // In RESP2 field names and values alternate: context, …, values, ….
  const [, context, , values] = Array.isArray(reply) ? (reply as RespValue[]) : [];
  if (!(context instanceof Uint8Array)) throw new Error(`DURE.GET ${key}: ${replyText(reply)}`);
  return { context: utf8Text(context), values: (values as RespValue[]).map(replyText) };
}
