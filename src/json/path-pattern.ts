/**
 * The regular expressions of `=~`. RE2 matches in time proportional to the text times the compiled program. Neither a compilation nor a
 * match can be interrupted, so the worst case of each is charged to the budget before it begins.
 */

import { RE2JSSyntaxException, RE2Set } from 're2js';
import { equalBytes } from '../base/bytes.ts';
import { JsonError } from './canonical.ts';
import { type PathBudget, spend } from './path.ts';
import { type JsonText, QUOTE, rootOf, stringAt } from './spans.ts';

export const PATTERN_BYTES_MAX = 512;
/** RE2 refuses a larger count, and also nested counts with a larger product. */
const repetitionsMax = 1000;
/** Beyond this, RE2 matches without its cache of states. */
const cacheBytesMax = 256 * 1024;
const cost = {
  compilation: 50_000,
  instruction: 400,
  unicodeClass: 500_000,
  foldedCharacter: 5000,
  foldedRange: 10_000_000,
  match: 400,
  step: 16,
};

/** Serves one `=~` of a path, and keeps its latest pattern compiled. */
export class PatternMatcher {
  readonly #position: number | undefined;
  #latest: { readonly pattern: JsonText; readonly compiled: RE2Set | undefined } | undefined;

  /** @param position of the pattern in the path; undefined if the pattern comes from the document, where an invalid one matches nothing */
  constructor(position: number | undefined) {
    this.#position = position;
  }

  /** Returns true if both values are strings, and the pattern matches a part of the subject. @throws JsonError */
  test(pattern: JsonText, subject: JsonText, budget: PathBudget): boolean {
    spend(budget, cost.match + pattern.length + subject.length);
    if (pattern[0] !== QUOTE || subject[0] !== QUOTE) return false;
    if (this.#latest === undefined || !equalBytes(this.#latest.pattern, pattern))
      this.#latest = { pattern, compiled: this.#compile(pattern, budget) };
    const { compiled } = this.#latest;
    if (compiled === undefined) return false;
    const string = stringAt(subject, rootOf(subject));
    spend(budget, (string.length + 1) * compiled.prog.numInst() * cost.step);
    return compiled.match(string).length > 0;
  }

  /** Uses a set of one pattern, because `RE2JS.compile` also builds a one-pass matcher, which takes seconds for some short patterns. */
  #compile(pattern: JsonText, budget: PathBudget): RE2Set | undefined {
    if (pattern.length - 2 > PATTERN_BYTES_MAX) this.#fail(`it has more than ${PATTERN_BYTES_MAX} bytes`);
    const source = stringAt(pattern, rootOf(pattern));
    spend(budget, compilationCost(source));
    try {
      const compiled = new RE2Set(RE2Set.UNANCHORED, 0, cacheBytesMax);
      compiled.add(source);
      compiled.compile();
      return compiled;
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
 * Estimates the worst case. A counted repetition is compiled to copies, and a Unicode class to a long table. A class that ignores case is
 * folded one character at a time, which takes longest for a range that ends beyond ASCII.
 */
function compilationCost(source: string): number {
  const count = (part: RegExp): number => source.match(part)?.length ?? 0;
  let copies = 1;
  for (const [, least, most] of source.matchAll(/\{(\d+)(?:,(\d*))?\}/g))
    copies = Math.min(repetitionsMax, copies * Math.max(1, Number(least), Number(most ?? 0)));
  const plain =
    cost.compilation + source.length * copies * cost.instruction + count(/\\p/gi) * cost.unicodeClass;
  if (!/\(\?[a-zA-Z]*i/.test(source)) return plain;
  return (
    plain + source.length * cost.foldedCharacter + count(/-(?:\\x\{|\\?[\u0800-\uffff])/g) * cost.foldedRange
  );
}
