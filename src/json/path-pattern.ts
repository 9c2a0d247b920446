/**
 * The regular expressions of `=~`. RE2 takes a constant time for each character whose transition is in its cache of states, and
 * otherwise a time proportional to the compiled program. A match cannot pause, so each of these costs is charged before it arises.
 */

import { RE2JSSyntaxException, RE2Set } from 're2js';
import { type ByteString, byteString } from '../base/bytes.ts';
import type { WorkBudget } from './budget.ts';
import { JsonError } from './error.ts';
import { type JsonText, QUOTE, rootOf, stringAt } from './spans.ts';

export const PATTERN_BYTES_MAX = 512;
/** RE2 refuses a larger count, and also nested counts with a larger product. */
const repetitionsMax = 1000;
/** Beyond this, RE2 matches without its cache of states. */
const cacheBytesMax = 256 * 1024;
/** The most patterns that a path keeps compiled, and their instructions. Any further ones are compiled again and again. */
const compiledMax = 32;
const instructionsMax = 50_000;
const cost = {
  compilation: 50_000,
  instruction: 400,
  unicodeClass: 500_000,
  foldedCharacter: 5000,
  foldedRange: 10_000_000,
  match: 200,
  character: 4,
  step: 16,
  transition: 400,
};

/** The compiled patterns of one path, by their text. An invalid one from the document is undefined. */
export type CompiledPatterns = Map<ByteString, RE2Set | undefined>;

function isFull(patterns: CompiledPatterns): boolean {
  const instructions = patterns.values().reduce((sum, each) => sum + (each?.prog.numInst() ?? 0), 0);
  return patterns.size >= compiledMax || instructions > instructionsMax;
}

/** Serves one `=~` of a path. */
export class PatternMatcher {
  readonly #position: number | undefined;
  readonly #compiled: CompiledPatterns;

  /** @param position of the pattern in the path; undefined if the pattern comes from the document, where an invalid one matches nothing */
  constructor(position: number | undefined, compiled: CompiledPatterns) {
    this.#position = position;
    this.#compiled = compiled;
  }

  /** Returns true if both values are strings, and the pattern matches a part of the subject. @throws JsonError */
  test(pattern: JsonText, subject: JsonText, budget: WorkBudget): boolean {
    budget.spend(cost.match);
    if (pattern[0] !== QUOTE || subject[0] !== QUOTE) return false;
    if (pattern.length - 2 > PATTERN_BYTES_MAX) this.#fail(`it has more than ${PATTERN_BYTES_MAX} bytes`);
    budget.spend(pattern.length + subject.length * cost.character);
    const [known, key] = [this.#compiled, byteString(pattern)];
    if (!known.has(key) && isFull(known)) known.clear();
    const compiled = known.getOrInsertComputed(key, () => this.#compile(pattern, budget));
    return compiled !== undefined && compiled.match(stringAt(subject, rootOf(subject))).length > 0;
  }

  /** Uses a set of one pattern, because `RE2JS.compile` also builds a one-pass matcher, which takes seconds for some short patterns. */
  #compile(pattern: JsonText, budget: WorkBudget): RE2Set | undefined {
    const source = stringAt(pattern, rootOf(pattern));
    budget.spend(compilationCost(source));
    try {
      const compiled = new RE2Set(RE2Set.UNANCHORED, 0, cacheBytesMax);
      compiled.add(source);
      compiled.compile();
      chargeMisses(compiled, budget);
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

/** Charges for each transition that is not in the cache, and for the worst case of a match that gives the cache up. */
function chargeMisses({ dfa, prog }: RE2Set, budget: WorkBudget): void {
  const [stepOrReset, matchSet] = [dfa.stepOrReset.bind(dfa), dfa.matchSet.bind(dfa)];
  const stepUnits = prog.numInst() * cost.step;
  dfa.stepOrReset = (state, runeClass, rune, ...rest) => {
    // Each match ends with this call, which is a miss only the first time in a state.
    if (rune >= 0 || !state.next?.[runeClass]) budget.spend(cost.transition + 4 * stepUnits);
    return stepOrReset(state, runeClass, rune, ...rest);
  };
  dfa.matchSet = (input, ...rest) => {
    const matches = matchSet(input, ...rest);
    if (matches === null) budget.spend((input.endPos() + 1) * stepUnits);
    return matches;
  };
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
