/**
 * The client's error class. It reports why a call failed (`code`), whether a write may have been applied
 * anyway (`outcome`), and whether the call is safe to retry (`retryable`).
 */

import { utf8Text } from '../src/base/bytes.ts';

import type { Outcome } from '../src/base/errors.ts';

export type { Outcome } from '../src/base/errors.ts';

/**
 * Error codes raised by the client itself, all in lower case. An upper-case `code` is the prefix of a server
 * error, such as `TRYAGAIN`, `UNKNOWN`, `SIBLINGS` or `WRONGTYPE` (see docs/reference/commands.md).
 */
export type ClientErrorCode =
  /** The call's deadline passed. */
  | 'deadline-exceeded'
  /** The call's signal was aborted. */
  | 'aborted'
  /** The client was closed. */
  | 'closed'
  /** A limit on pending calls or buffered data was reached; the request was not sent. */
  | 'overloaded'
  /** The connection was lost after the request was sent. */
  | 'connection-lost'
  /** No node could be reached in time. */
  | 'unreachable'
  /** The codec threw while encoding or decoding a value. */
  | 'codec'
  /** The resolver threw while merging siblings. */
  | 'merge'
  /** A precondition of a transaction did not hold; nothing was written. */
  | 'precondition-failed'
  /** The key of an `object` does not exist; nothing was written. */
  | 'not-found'
  /** A change of an `object` does not fit its value: a path is missing, a type differs, or a test failed. Nothing was written. */
  | 'patch-failed'
  /** The lock was held by another holder for the whole wait. */
  | 'locked'
  /** The lock is no longer held. Used as the abort reason of `Lock.signal`. */
  | 'lock-lost'
  /** A node sent a reply that the client cannot parse. */
  | 'protocol'
  /** An argument or option is invalid. */
  | 'invalid';

/** The error that every failed call rejects with. Check `outcome` before you retry a write. */
export class DureError extends Error {
  override readonly name = 'DureError';
  /** A `ClientErrorCode`, or the prefix of a server error such as `TRYAGAIN`. */
  readonly code: string;
  /**
   * What happened to the data:
   * - `fail`: the write was not applied and never will be.
   * - `unknown`: the write may have been applied, or may be applied later. Read the key to find out.
   * - `none`: no write was attempted.
   */
  readonly outcome: Outcome;
  /**
   * True if the same call is safe to retry and may succeed later. Always false when `outcome` is `unknown`.
   */
  readonly retryable: boolean;

  constructor(
    code: ClientErrorCode | (string & {}),
    outcome: Outcome,
    retryable: boolean,
    message: string,
    cause?: unknown,
  ) {
    super(message, cause === undefined ? undefined : { cause });
    this.code = code;
    this.outcome = outcome;
    this.retryable = retryable && outcome !== 'unknown';
  }
}

/** Returns the error for a read-modify-write of a whole JSON document. */
export function documentRefusal(key: string): DureError {
  const message = `\`${key}\` holds a JSON document, which writing it back would turn into a string: change it with \`object\`, or in a space with \`documents: true\`; nothing was written`;
  return new DureError('WRONGTYPE', 'fail', false, message);
}

/** Returns the error for an invalid argument or option. */
export function invalid(message: string): DureError {
  return new DureError('invalid', 'none', false, message);
}

/** The client's names for failures that Redis commands have too. */
const serverCodes: ReadonlyMap<string, string> = new Map([
  ['wrong-type', 'WRONGTYPE'],
  ['siblings', 'SIBLINGS'],
]);

/** Returns the error for a patch or a document that the node has refused. @param results its code and message */
export function stepFailure(key: string, results: readonly unknown[]): DureError {
  const [code, message] = results.map((each) => utf8Text(each as Uint8Array));
  return new DureError(serverCodes.get(code!) ?? code!, 'fail', false, `\`${key}\`: ${message}`);
}
