/**
 * Confines a bug in a command to its request. If the exception ended the node, the origin would send the request to the next
 * replica, and end that one too. See "Bugs in commands" in docs/internals/requests.md.
 */

import { isFatal } from '../../base/assert.ts';
import { CodedError, INTERNAL_ERROR_MESSAGE } from '../../base/errors.ts';
import { KeyNotLoaded, WouldBlock } from '../api/api.ts';
import type { NodeContext } from '../runtime/context.ts';

/** Raises the alarm for an unexpected exception. @throws that exception if it `isFatal` */
export function reportCommandFailure({ log }: NodeContext, command: string, thrown: unknown): void {
  if (isFatal(thrown)) throw thrown;
  log.write('alarm', 'command-failed', {
    command,
    error: (thrown instanceof Error && thrown.stack) || String(thrown),
    meaning: 'a bug in Dure made a request fail, and the node goes on; report it with this log entry',
  });
}

/**
 * Returns the error with which a transaction is rolled back, for anything that it has thrown.
 * @throws that exception if it `isFatal`
 */
export function failureOf(
  context: NodeContext,
  command: string,
  thrown: unknown,
): CodedError | KeyNotLoaded | WouldBlock {
  const isExpected =
    thrown instanceof CodedError || thrown instanceof KeyNotLoaded || thrown instanceof WouldBlock;
  return isExpected ? thrown : internalErrorOf(context, command, thrown);
}

/** Reports an unexpected exception, and returns the error for its request. @throws that exception if it `isFatal` */
export function internalErrorOf(context: NodeContext, command: string, thrown: unknown): CodedError {
  reportCommandFailure(context, command, thrown);
  const message = `${INTERNAL_ERROR_MESSAGE} on ${context.self}; nothing was written`;
  return new CodedError('internal', 'fail', message);
}
