/**
 * Assertions, which stay enabled in production.
 *
 * An assertion detects a bug in Dure: a state that should be impossible. Operational failures (a network
 * partition, a full disk, bad input) are reported as a `CodedError` instead. A failed assertion stops the
 * node, because continuing could spread corrupt state to the disk and to peers. The exception is an assertion about one
 * command, which fails only that request.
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

/** Thrown by `assertInCommand`. */
export class CommandAssertionError extends AssertionError {}

/** Like `assert`, for an invariant of one command or its reply, on which no state of the node depends. */
export function assertInCommand(condition: unknown, message: string): asserts condition {
  if (!condition) throw new CommandAssertionError(message);
}

/** Returns true if an exception must stop the node even though a command was running. */
export function isFatal(thrown: unknown): boolean {
  return thrown instanceof AssertionError && !(thrown instanceof CommandAssertionError);
}

/** Marks the `default` of an exhaustive switch: throws on a value that the types exclude. */
export function unreachable(value: never): never {
  throw new AssertionError(`unreachable value ${String(value)}`);
}
