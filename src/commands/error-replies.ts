/**
 * Error replies: the messages of Redis for client errors, and the mapping from node errors (`CodedError`) to
 * RESP errors.
 *
 * Clients act on the error prefix. Cluster clients retry on `TRYAGAIN`, so it is used only where the command
 * was certainly not applied. `UNKNOWN` is specific to Dure: the write may or may not be applied, now or
 * later, and only a read of the key can tell. docs/reference/commands.md includes this mapping.
 */

import { CodedError, type ErrorCode, INTERNAL_ERROR_MESSAGE } from '../base/errors.ts';
import { ErrorReply } from '../resp/value.ts';

/** Thrown by argument parsers and caught by the dispatcher: the command ends with this reply. */
export class CommandError extends Error {
  override readonly name = 'CommandError';
  readonly reply: ErrorReply;

  constructor(reply: ErrorReply) {
    super(reply.text);
    this.reply = reply;
  }
}

/** Builds a reply from an error line such as `ERR syntax error`. The first word is the code. */
export function errorReply(text: string): ErrorReply {
  const space = text.indexOf(' ');
  return space < 0 ? new ErrorReply(text, '') : new ErrorReply(text.slice(0, space), text.slice(space + 1));
}

export const ERROR_SYNTAX: ErrorReply = errorReply('ERR syntax error');
export const ERROR_NOT_INTEGER: ErrorReply = errorReply('ERR value is not an integer or out of range');
export const ERROR_NOT_FLOAT: ErrorReply = errorReply('ERR value is not a valid float');
export const ERROR_NOT_POSITIVE: ErrorReply = errorReply('ERR value is out of range, must be positive');
export const ERROR_OVERFLOW: ErrorReply = errorReply('ERR increment or decrement would overflow');
export const ERROR_FLOAT_OVERFLOW: ErrorReply = errorReply('ERR increment would produce NaN or Infinity');
export const ERROR_KEY_COUNT: ErrorReply = errorReply('ERR numkeys should be greater than 0');
export const ERROR_TOO_FEW_KEYS: ErrorReply = errorReply(
  "ERR Number of keys can't be greater than number of args",
);
export const ERROR_POP_COUNT: ErrorReply = errorReply('ERR count should be greater than 0');
export const ERROR_CURSOR: ErrorReply = errorReply('ERR invalid cursor');
export const ERROR_TIMEOUT_NOT_INTEGER: ErrorReply = errorReply(
  'ERR timeout is not an integer or out of range',
);
export const ERROR_TIMEOUT_NEGATIVE: ErrorReply = errorReply('ERR timeout is negative');
export const ERROR_TIMEOUT_RANGE: ErrorReply = errorReply('ERR timeout is out of range');
export const ERROR_NO_KEY: ErrorReply = errorReply('ERR no such key');
export const ERROR_DB_INDEX: ErrorReply = errorReply('ERR DB index is out of range');
export const ERROR_NO_AUTH: ErrorReply = errorReply('NOAUTH Authentication required.');
export const ERROR_WRONG_PASSWORD: ErrorReply = errorReply(
  'WRONGPASS invalid username-password pair or user is disabled.',
);
export const ERROR_PROTOCOL_VERSION: ErrorReply = errorReply('NOPROTO unsupported protocol version');

export function arityError({ fullName }: { readonly fullName: string }): ErrorReply {
  return errorReply(`ERR wrong number of arguments for '${fullName}' command`);
}

/** @param word the subcommand, as the client wrote it */
export function subcommandError(container: string, word: string): ErrorReply {
  return errorReply(
    `ERR unknown subcommand or wrong number of arguments for '${word}'. Try ${container} HELP.`,
  );
}

/** How a node error is presented to clients. `code` is the error prefix. */
export interface ErrorDescription {
  readonly code: string;
  readonly meaning: string;
  readonly advice: string;
}

/** Applies to the outcomes `fail` and `none`, in which nothing was written. */
export const ERROR_DESCRIPTIONS: Readonly<Record<ErrorCode, ErrorDescription>> = {
  'quorum-unreachable': {
    code: 'TRYAGAIN',
    meaning: 'too few replicas are reachable and authoritative for a quorum',
    advice: 'try again',
  },
  'deadline-exceeded': {
    code: 'TRYAGAIN',
    meaning: 'the quorum did not answer before the deadline',
    advice: 'try again',
  },
  overloaded: {
    code: 'TRYAGAIN',
    meaning: 'the node has reached its limit of in-flight requests',
    advice: 'try again later',
  },
  unavailable: {
    code: 'LOADING',
    meaning: 'the node is starting, stopping or without storage',
    advice: 'use another node',
  },
  'pair-too-large': { code: 'ERR', meaning: 'key and value are larger than the pair limit', advice: '' },
  'clock-offset': {
    code: 'TRYAGAIN',
    meaning: "a node's clock is too far ahead",
    advice: 'check the clocks',
  },
  'storage-failed': { code: 'MISCONF', meaning: 'storage failed', advice: 'see the log of the node' },
  'storage-full': { code: 'OOM', meaning: 'memory or disk is full; reads still work', advice: '' },
  corrupt: {
    code: 'MISCONF',
    meaning: 'stored bytes failed their checksum',
    advice: 'see the log of the node',
  },
  protocol: {
    code: 'ERR',
    meaning: 'a message between nodes was not understood',
    advice: 'see the log of the node',
  },
  straggler: {
    code: 'TRYAGAIN',
    meaning: 'the write is too old to be distinguished from one that was deleted',
    advice: 'try again; check the clocks',
  },
  unsupported: {
    code: 'ERR',
    meaning: 'a node of the cluster does not support this operation',
    advice: 'upgrade it',
  },
  siblings: { code: 'SIBLINGS', meaning: 'the key has several values, written concurrently', advice: '' },
  'siblings-full': {
    code: 'SIBLINGS',
    meaning: 'the key has reached the sibling limit',
    advice: '',
  },
  invalid: { code: 'ERR', meaning: 'the request is invalid', advice: '' },
  internal: { code: 'ERR', meaning: 'a bug made the command fail', advice: 'see the log of the node' },
};

/** Matches messages (of storage and limits) that already state that the request had no effect. */
const nothingDonePattern = /nothing was (written|done|flushed|changed)/;

/** Converts a node error to a reply. */
export function replyOfError(error: CodedError): ErrorReply {
  if (error.outcome === 'unknown') {
    return new ErrorReply(
      'UNKNOWN',
      `${error.message}; the write may or may not be applied; read the key to check`,
    );
  }
  const description = ERROR_DESCRIPTIONS[error.code];
  const statesOutcome = error.outcome !== 'fail' || nothingDonePattern.test(error.message);
  const nothing = statesOutcome ? '' : '; nothing was written';
  const statesAdvice = description.advice === '' || error.message.endsWith(description.advice);
  const advice = statesAdvice ? '' : `; ${description.advice}`;
  return new ErrorReply(description.code, `${error.message}${nothing}${advice}`);
}

/** Returns the reply for an error that a handler threw. Anything else is a bug, and is thrown again. */
export function replyOfThrown(error: unknown): ErrorReply {
  if (error instanceof CommandError) return error.reply;
  if (error instanceof CodedError) return replyOfError(error);
  throw error;
}

/** Returns the reply to a command whose handler has a bug, at the node that received it. */
export function internalErrorReply(mayHaveWritten: boolean): ErrorReply {
  return replyOfError(
    new CodedError('internal', mayHaveWritten ? 'unknown' : 'fail', INTERNAL_ERROR_MESSAGE),
  );
}

/** Returns the result of `run`, or the reply of the `CommandError` that it throws. */
export function replyOrRefusal<T>(run: () => T): T | ErrorReply {
  try {
    return run();
  } catch (error) {
    if (error instanceof CommandError) return error.reply;
    throw error;
  }
}

/**
 * Returns the reply to a request whose keys are in several slots, where no transaction can span them.
 * @param subject such as `a script`
 * @param mayHaveWritten true for a script, which keeps its earlier writes
 */
export function crossSlotError(subject: string, mayHaveWritten = false): ErrorReply {
  const outcome = mayHaveWritten ? '' : ' nothing was done;';
  return errorReply(
    `CROSSSLOT the keys of ${subject} must be in one slot;${outcome} give them a common {tag}, as in {user7}:cart and {user7}:total, or use database 1 (SELECT 1); CONFIG SET cross-slot atomic lifts the limit within database 0, except for keys under SIBLINGS`,
  );
}
