/**
 * A mutant is a deliberate bug: a small change to the source that some test must detect. Mutants show that
 * the tests can fail.
 *
 * The product contains no mutant code. `load.ts` patches the source at load time.
 */

export interface Mutant {
  readonly name: string;
  /** One sentence that describes the bug. */
  readonly description: string;
  readonly patches: readonly Patch[];
}

export interface Patch {
  /** Path relative to the project root. */
  readonly file: string;
  /** The text to replace. It must occur exactly once in the file. */
  readonly original: string;
  /** The replacement. Types are stripped, not checked. */
  readonly mutated: string;
}

/** Returns a mutant with one patch. */
export function mutant(
  name: string,
  description: string,
  file: string,
  original: string,
  mutated: string,
): Mutant {
  return { name, description, patches: [{ file, original, mutated }] };
}
