/**
 * Operational errors, in a form that a caller can act on.
 *
 * Each error has a stable `code`, an `outcome` that says what happened to the data (see
 * docs/concepts/guarantees.md), and a message that says what went wrong and what to do. The outcomes are:
 *
 * - `fail`: the operation was not applied and never will be, so it is safe to retry.
 * - `unknown`: it may have been applied, or may be applied later. Read the key to find out.
 * - `none`: no write was attempted (rejected input, or a failed read).
 */

export type Outcome = 'fail' | 'unknown' | 'none';

/** All error codes. The peer protocol and the servers transmit the code, not the class. */
export type ErrorCode =
  /** Fewer replicas are reachable than the quorum requires; nothing was written. */
  | 'quorum-unreachable'
  /** The deadline passed before the quorum answered. */
  | 'deadline-exceeded'
  /** The node is at its limit of in-flight requests; nothing was done. */
  | 'overloaded'
  /** The node is starting, stopping, or has lost its storage. */
  | 'unavailable'
  /** The key and value together exceed the size limit. */
  | 'pair-too-large'
  /** A row's timestamp is further ahead of this node's clock than the maximum clock offset. */
  | 'clock-offset'
  /** Storage failed, for example with an I/O error or a failed fsync. */
  | 'storage-failed'
  /** Storage is full. Reads continue, and writes resume when there is space. */
  | 'storage-full'
  /** Data failed its checksum. */
  | 'corrupt'
  /** A message or handshake violates the protocol. */
  | 'protocol'
  /** A row older than the tombstone horizon was rejected, because it could resurrect a deleted key. */
  | 'straggler'
  /** This node does not support the operation, which came from a newer or older peer. */
  | 'unsupported'
  /** The key has siblings, and the request can read or change only a single value. */
  | 'siblings'
  /** The key is at its limit of siblings, or its version vector at its limit of actors. */
  | 'siblings-full'
  /** The request has an invalid argument. */
  | 'invalid'
  /** A bug made this request fail. Repeating it would most likely fail again. */
  | 'internal';

export const INTERNAL_ERROR_MESSAGE = 'the command failed with an internal error';

/** An error with a code, an outcome and a user-facing message. */
export class CodedError extends Error {
  override readonly name = 'CodedError';
  readonly code: ErrorCode;
  readonly outcome: Outcome;

  constructor(code: ErrorCode, outcome: Outcome, message: string) {
    super(message);
    this.code = code;
    this.outcome = outcome;
  }
}

/** Returns the result of `work`, or the `CodedError` that it throws. Code that runs for each request avoids the closure. */
export function caught<T>(work: () => T): T | CodedError {
  try {
    return work();
  } catch (error) {
    if (error instanceof CodedError) return error;
    throw error;
  }
}

/** Like `caught`, but returns `fallback` instead of the error. */
export function caughtOr<T, F>(work: () => T, fallback: F): T | F {
  const result = caught(work);
  return result instanceof CodedError ? fallback : result;
}
