/**
 * Assertions, which stay enabled in production.
 *
 * An assertion detects a bug in Dure: a state that should be impossible. Operational failures (a network
 * partition, a full disk, bad input) are reported as a `CodedError` instead. A failed assertion stops the
 * node, because continuing could spread corrupt state to the disk and to peers.
 */

/** Thrown by `assert`: always a bug in Dure, never caused by input. */
export class AssertionError extends Error {
  override readonly name = 'AssertionError';
}

/**
 * Throws `AssertionError` unless `condition` holds.
 * @param message the invariant, as a sentence; use a constant string so that the success path allocates
 *   nothing
 */
export function assert(condition: unknown, message: string): asserts condition {
  if (!condition) throw new AssertionError(message);
}

/** Marks the `default` of an exhaustive switch: throws on a value that the types exclude. */
export function unreachable(value: never): never {
  throw new AssertionError(`unreachable value ${String(value)}`);
}
