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

/**
 * Sends all keys down the leaderless quorum path that strict siblings use, so that they expose bugs
 * in that path.
 */
export const DISABLE_CONSENSUS: Patch = {
  file: 'src/node/consensus/slot-consensus.ts',
  original: 'usesConsensus(policy: Policy, slot: number): boolean {',
  mutated: 'usesConsensus() {\n    return false;',
};

/** Reads exactly R replicas, as strict siblings do. A search with R=1 needs it beside `DISABLE_CONSENSUS`. */
export const READ_EXACTLY_R: Patch = {
  file: 'src/node/requests/quorum/quorum-read.ts',
  original: 'readQuorumOf(policyIn(plan, this.policy, length), this.#context.n)',
  mutated: 'this.policy.r',
};
