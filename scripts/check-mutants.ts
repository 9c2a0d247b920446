/**
 * Part of `npm run check`: checks that the patches of every mutant apply. It reads the product as text and never loads it.
 *
 * Usage: node scripts/check-mutants.ts [ROOT]
 *
 * ROOT is the folder that contains src/ (default: this project). Exit codes: 0 all apply, 1 some do not.
 */

import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { applyMutant, MUTANTS } from '../sim/mutants/load.ts';
import type { Mutant } from '../sim/mutants/mutant.ts';

const root = process.argv[2] ?? join(import.meta.dirname, '..');

function problemIn(file: string, mutant: Mutant): string | undefined {
  if (!existsSync(join(root, file)))
    return `mutant ${mutant.name} patches ${file}, which does not exist. Update its patch in sim/mutants/.`;
  const source = readFileSync(join(root, file), 'utf8');
  try {
    const isChanged = applyMutant(mutant, file, source) !== source;
    return isChanged ? undefined : `mutant ${mutant.name} changes nothing in ${file}`;
  } catch (error) {
    return (error as Error).message;
  }
}

function problemsOf(mutant: Mutant): string[] {
  const files = new Set(mutant.patches.map(({ file }) => file));
  if (files.size === 0) return [`mutant ${mutant.name} has no patch`];
  return [...files].flatMap((file) => problemIn(file, mutant) ?? []);
}

const problems = MUTANTS.flatMap(problemsOf);
for (const problem of problems) console.log(`error: ${problem}`);
console.log(`mutants: ${MUTANTS.length} mutants, ${problems.length} errors`);
process.exitCode = problems.length > 0 ? 1 : 0;
