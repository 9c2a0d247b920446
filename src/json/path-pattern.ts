/**
 * The regular expressions of `=~`. RE2 matches in time proportional to the text times the compiled program. Neither a compilation nor a
 * match can be interrupted, so the worst case of each is charged to the budget before it begins.
 */

import { RE2JS, RE2JSSyntaxException } from 're2js';
import { JsonError } from './canonical.ts';
import { type PathBudget, spend } from './path.ts';

export const PATTERN_LENGTH_MAX = 512;
export const PROGRAM_SIZE_MAX = 5000;
/** RE2 refuses a larger count, and also nested counts with a larger product. */
const repetitionsMax = 1000;
const cost = {
  compilation: 50_000,
  instruction: 400,
  unicodeClass: 500_000,
  foldedRange: 10_000_000,
  step: 16,
};

/** Serves one `=~` of a path, and keeps its latest pattern compiled. */
export class PatternMatcher {
  readonly #position: number | undefined;
  #latest: { readonly pattern: string; readonly program: RE2JS | undefined } | undefined;

  /** @param position of the pattern in the path; undefined if the pattern comes from the document, where an invalid one matches nothing */
  constructor(position: number | undefined) {
    this.#position = position;
  }

  /** Returns true if the pattern matches a part of the subject. @throws JsonError */
  test(pattern: string, subject: string, budget: PathBudget): boolean {
    if (this.#latest?.pattern !== pattern)
      this.#latest = { pattern, program: this.#compile(pattern, budget) };
    const { program } = this.#latest;
    if (program === undefined) return false;
    spend(budget, (subject.length + 1) * program.programSize() * cost.step);
    return program.test(subject);
  }

  #compile(pattern: string, budget: PathBudget): RE2JS | undefined {
    if (pattern.length > PATTERN_LENGTH_MAX) this.#fail(`it has more than ${PATTERN_LENGTH_MAX} characters`);
    spend(budget, compilationCost(pattern));
    try {
      const program = RE2JS.compile(pattern);
      if (program.programSize() > PROGRAM_SIZE_MAX)
        this.#fail('it is too complex; use smaller repetition counts');
      return program;
    } catch (error) {
      if (!(error instanceof RE2JSSyntaxException)) throw error;
      return this.#position === undefined ? undefined : this.#fail(error.getDescription());
    }
  }

  #fail(fault: string): never {
    const place =
      this.#position === undefined ? 'in the document' : `at position ${this.#position} of the JSON path`;
    throw new JsonError(`invalid regular expression ${place}: ${fault}`);
  }
}

/**
 * An upper bound. A counted repetition is compiled to copies, a Unicode class to a long table, and a range that ignores case is folded one
 * character at a time, which takes long only if it ends beyond ASCII.
 */
function compilationCost(pattern: string): number {
  let copies = 1;
  for (const [, least, most] of pattern.matchAll(/\{(\d+)(?:,(\d*))?\}/g))
    copies = Math.min(repetitionsMax, copies * Math.max(1, Number(least), Number(most ?? 0)));
  const classes = pattern.match(/\\p/gi)?.length ?? 0;
  const ranges = /\(\?[a-zA-Z]*i/.test(pattern)
    ? (pattern.match(/-(?:\\x\{|[\u0800-\uffff])/g)?.length ?? 0)
    : 0;
  return (
    cost.compilation +
    pattern.length * copies * cost.instruction +
    classes * cost.unicodeClass +
    ranges * cost.foldedRange
  );
}
