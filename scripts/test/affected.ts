/**
 * Ranks the tests that a change can affect. Most tests depend on all of `src/` through their cluster, so the distance by
 * imports alone separates few of them. Names, folders, wording and mutants show what a test is about.
 */

import { posix } from 'node:path';
import type { Mutant } from '../../sim/mutants/mutant.ts';
import { UNNAMED_INPUTS } from './catalog.ts';
import { type Checkout, distancesTo, referrersIn } from './references.ts';

export interface AffectedTest {
  readonly file: string;
  /** Higher is nearer to the change. It is infinite for a test that has changed itself. */
  readonly nearness: number;
}

/** The weight of each sign that a test is about a file. A direct import weighs 1, and each further step a third. */
const weights = { name: 1, folder: 0.3, wording: 0.6, mutant: 1 } as const;
/** A test that uses a word this often is about it. */
const mentionsMax = 8;

/** Returns the words of a path, without their endings, so that `receipts` matches `receipt`. */
function wordsOf(path: string): string[] {
  const words = path.split('.')[0]!.split(/[/-]/);
  return words
    .filter((word) => word.length > 2)
    .map((word) => word.replace(/(?<=...)(?:ies|ing|es|ed|s|e|y)$/, ''));
}

const mean = (values: readonly number[]): number =>
  values.reduce((sum, value) => sum + value / values.length, 0);

/**
 * Returns the tests that depend on a changed file, nearest first, and the changed files on which none depends.
 * @param checkout includes the changed files that were deleted
 */
export function affectedTests(
  changed: readonly string[],
  tests: readonly string[],
  checkout: Checkout,
  mutants: readonly Mutant[],
): { readonly affected: AffectedTest[]; readonly untested: string[] } {
  const referrers = referrersIn(checkout);
  const nearness = new Map<string, number>();
  const untested: string[] = [];
  for (const file of changed) {
    const distances = distancesTo(file, referrers);
    for (const [inputs, readers] of Object.entries(UNNAMED_INPUTS))
      if (posix.matchesGlob(file, inputs))
        for (const test of tests) if (posix.matchesGlob(test, readers)) distances.set(test, 1);
    const dependents = tests.filter((test) => distances.has(test));
    if (dependents.length === 0) untested.push(file);
    const name = wordsOf(posix.basename(file));
    const folders = wordsOf(posix.dirname(file)).slice(1);
    const ownMutants = mutants.filter(({ patches }) => patches.some((patch) => patch.file === file));
    for (const test of dependents) {
      const text = checkout.get(test)!.toLowerCase();
      const path = wordsOf(test);
      const shareInPath = (words: string[]): number => mean(words.map((word) => Number(path.includes(word))));
      const signs =
        3 ** (1 - distances.get(test)!) +
        weights.name * shareInPath(name) +
        weights.folder * (shareInPath(folders) + shareInPath(folders.slice(-1))) +
        weights.wording * mean(name.map((word) => Math.min(1, (text.split(word).length - 1) / mentionsMax))) +
        weights.mutant * Number(ownMutants.some((mutant) => text.includes(mutant.name)));
      // With squares, a test that is near to one file comes before one that is far from many.
      nearness.set(test, (nearness.get(test) ?? 0) + (test === file ? Number.POSITIVE_INFINITY : signs ** 2));
    }
  }
  const affected = [...nearness].map(([file, nearness]) => ({ file, nearness }));
  return { affected: affected.sort((a, b) => b.nearness - a.nearness || 0), untested };
}

/**
 * Chooses the changed tests, and then the nearest others that fit into the budget.
 * @param secondsOf returns the expected duration of a run of some files
 */
export function withinBudget(
  affected: readonly AffectedTest[],
  budgetSeconds: number,
  secondsOf: (files: readonly string[]) => number,
): string[] {
  const chosen = affected
    .filter(({ nearness }) => nearness === Number.POSITIVE_INFINITY)
    .map(({ file }) => file);
  // If the changed tests exceed the budget, others may still run beside them.
  const secondsMax = Math.max(budgetSeconds, secondsOf(chosen));
  for (const { file } of affected.slice(chosen.length))
    if (secondsOf([...chosen, file]) <= secondsMax) chosen.push(file);
  return chosen;
}
