/**
 * Searches for a plan in which an oracle detects a mutant (`mutants/`). A simulation that misses a known bug proves
 * nothing about unknown ones.
 *
 * A search first tries the seed that last caught its mutant (`mutants/seeds.json`). A change to the product can alter
 * that run, so the search then tries the other seeds of its budget: an outdated record costs time, and never fails.
 */

import { readFileSync, writeFileSync } from 'node:fs';
import { hasLargeClockJumps } from '../faults/faults.ts';
import { hasExpiryObservers } from '../final-checks/expiry-observers.ts';
import { hasExpiryRestart } from '../final-checks/expiry-restart.ts';
import { hasLaggingReplica } from '../final-checks/lagging-replica.ts';
import { hasLostMajority } from '../final-checks/lost-majority.ts';
import { loadMutant, mutantNamed } from '../mutants/load.ts';
import type { Finding } from '../oracles/oracle.ts';
import { drawPlan, type Plan, type PlanBias } from '../plans/plan.ts';
import { runPlan } from '../run.ts';
import { hasRenewals } from '../workloads/renewals.ts';
import { hasSubscriberCounts } from '../workloads/subscriber-counts.ts';
import { TARGETED_SEARCHES } from './targeted-search.ts';

export interface MutantSearch {
  readonly mutant: string;
  /** Number of seeds within which the mutant must be detected. */
  readonly seedsMax: number;
  /** Without a bias, the search runs the plans of an ordinary sweep. */
  readonly bias?: PlanBias;
  /** The oracle that must detect the mutant. By default, any. */
  readonly oracle?: string;
  /** Saves time by skipping the plans that lack the feature which the mutant breaks. */
  readonly mayDetect?: (plan: Plan) => boolean;
}

/** Returns true for a plan with peers, and without the features that make a run expensive. */
function isCheap({ nodes, eviction, backups, churn, transfers }: Plan): boolean {
  return nodes > 1 && nodes <= 4 && (eviction ?? backups ?? churn ?? transfers) === undefined;
}

/** Mutants of faults that once escaped the simulation. Ordinary plans must detect them. */
const ordinarySearches: readonly Omit<MutantSearch, 'seedsMax'>[] = [
  {
    mutant: 'parts-cleaned-by-timer',
    oracle: 'P5',
    mayDetect: ({ faults }) => faults.some(({ kind }) => kind === 'isolate-in-repair'),
  },
  {
    mutant: 'expiry-deletes-renewal',
    oracle: 'P1',
    mayDetect: ({ notifications }) => notifications !== undefined,
  },
  { mutant: 'expiry-dropped-by-timer', oracle: 'events', mayDetect: hasExpiryRestart },
  { mutant: 'subscribers-announced-as-one', oracle: 'subscribers', mayDetect: hasSubscriberCounts },
  { mutant: 'count-at-first-replica', oracle: 'listing', mayDetect: hasLaggingReplica },
  { mutant: 'lost-majority-serves', oracle: 'loss', mayDetect: hasLostMajority },
  {
    mutant: 'lost-minority-refuses',
    oracle: 'loss',
    mayDetect: ({ faults }) => faults.some(({ kind }) => kind === 'wipe'),
  },
  {
    mutant: 'cursor-outlives-loss',
    oracle: 'loss',
    mayDetect: (plan) => hasLostMajority(plan) && plan.changes !== undefined,
  },
  { mutant: 'expired-collection-stays-cached', oracle: 'expiry', mayDetect: hasExpiryObservers },
  { mutant: 'expired-fields-stay', oracle: 'expiry', mayDetect: hasExpiryObservers },
  { mutant: 'overwritten-parts-stay', oracle: 'expiry', mayDetect: hasExpiryObservers },
  { mutant: 'expiry-rewrites-value', oracle: 'P4', mayDetect: hasRenewals },
  { mutant: 'clock-never-recovers', oracle: 'bounds', mayDetect: hasLargeClockJumps },
  {
    mutant: 'mget-not-atomic',
    oracle: 'P9',
    mayDetect: ({ ops }) => ops.some(({ command }) => command === 'MGET'),
  },
  {
    mutant: 'with-policy-not-atomic',
    oracle: 'P9',
    mayDetect: ({ ops }) =>
      ops.some((op) => op.namesPolicy && (op.kind === 'rename' || op.command === 'MSET')),
  },
];

export const MUTANT_SEARCHES: readonly MutantSearch[] = [
  // A search ends at its first detection, so a large budget costs nothing, and keeps it from failing by chance.
  ...TARGETED_SEARCHES.map((search) => ({ ...search, seedsMax: 300 })),
  ...ordinarySearches.map((search) => ({
    ...search,
    seedsMax: 10_000,
    mayDetect: (plan: Plan) => isCheap(plan) && search.mayDetect!(plan),
  })),
];

/** @throws Error if the mutant is unknown or has no search */
export function mutantSearchOf(name: string): MutantSearch {
  const found = MUTANT_SEARCHES.find(({ mutant }) => mutant === mutantNamed(name).name);
  if (found !== undefined) return found;
  const others = MUTANT_SEARCHES.map(({ mutant }) => mutant).join(', ');
  throw new Error(`no search for ${name}, which other tests detect; searches exist for: ${others}`);
}

/** Returns a `runPlan` that runs the mutant. */
export async function mutantRunner(name: string): Promise<typeof runPlan> {
  const mutated = await loadMutant<{ runPlan: typeof runPlan }>(name, 'sim/run.ts');
  return mutated.runPlan;
}

const seedsFile = new URL('../mutants/seeds.json', import.meta.url);

/** Returns the seed that last caught each mutant. */
export function recordedSeeds(): Readonly<Record<string, number>> {
  return JSON.parse(readFileSync(seedsFile, 'utf8'));
}

/** Records a mutant's seed, and drops the records of searches that no longer exist. */
export function recordSeed(name: string, seed: number): void {
  const seeds = { ...recordedSeeds(), [name]: seed };
  const names = MUTANT_SEARCHES.map(({ mutant }) => mutant).sort();
  writeFileSync(seedsFile, `${JSON.stringify(seeds, names, 2)}\n`);
}

/** Returns the seeds from 1 to `seedsMax`, with the recorded one first. */
export function seedsToTry(seedsMax: number, recorded: number | undefined): number[] {
  const seeds = Array.from({ length: seedsMax }, (_, at) => at + 1);
  return [...seeds.filter((seed) => seed === recorded), ...seeds.filter((seed) => seed !== recorded)];
}

export interface Detection {
  readonly seed: number;
  readonly finding: string;
  /** True if the plan also fails on the original code. */
  readonly isFalsePositive: boolean;
}

/**
 * Runs seeds on the mutant until one fails, and then that seed on the original code. A bug of the original is in the
 * mutant too, so the other seeds need no second run. Returns undefined if no seed detects the mutant.
 */
export async function runMutantSearch(search: MutantSearch): Promise<Detection | undefined> {
  const { mutant, seedsMax, bias, oracle, mayDetect } = search;
  const runMutant = await mutantRunner(mutant);
  const detects = (finding: Finding): boolean => oracle === undefined || finding.oracle === oracle;
  for (const seed of seedsToTry(seedsMax, recordedSeeds()[mutant])) {
    const plan = drawPlan(seed, bias);
    if (mayDetect?.(plan) === false) continue;
    const found = runMutant(plan).findings.find(detects);
    if (found === undefined) continue;
    const original = runPlan(plan).findings;
    const finding = `${found.oracle}: ${found.text.split('\n')[0]}`;
    return { seed, finding, isFalsePositive: original.length > 0 };
  }
  return undefined;
}
