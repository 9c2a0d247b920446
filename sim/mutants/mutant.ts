/**
 * A planted bug: a small change of the source that a test must notice. A test that no bug can break proves nothing.
 *
 * The product knows nothing of them: `load.ts` puts a bug into the source while it is loaded.
 */

export interface PlantedBug {
  readonly name: string;
  /** What goes wrong, in a sentence. */
  readonly bug: string;
  readonly patches: readonly Patch[];
}

export interface Patch {
  /** From the root of this project. */
  readonly file: string;
  /** What stands in the file, exactly once. */
  readonly sound: string;
  /** What stands there instead. Types are stripped and not checked. */
  readonly broken: string;
}

/** Sends linearizable keys down the leaderless quorum path that strict siblings use, so that a bug of that path shows on them. */
export const NOT_LED: Patch = {
  file: 'src/node/consensus/slot-consensus.ts',
  sound: 'if (!isSerial(policy, this.#context.n)) return false;',
  broken: 'return false;',
};
