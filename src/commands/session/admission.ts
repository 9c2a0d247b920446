/** Decides whether the state of a connection allows a command. */

import { REQUEST_BYTES_MAX_DEFAULT } from '../../node/api/request-cost.ts';
import { ErrorReply } from '../../resp/value.ts';
import { MORE_MEMORY } from '../../rows/parts.ts';
import { ERROR_NO_AUTH, errorReply } from '../error-replies.ts';
import { subscribedModeError } from '../pubsub/commands.ts';
import type { Command } from '../table/command.ts';
import { TRANSACTION_BYTES_MAX } from './queued-commands.ts';
import type { Session } from './session.ts';

export const ERROR_OVERFULL: ErrorReply = errorReply(
  'TRYAGAIN the client buffers of this node are full; nothing was done; try again later',
);

export const ERROR_BEYOND_BUFFERS: ErrorReply = errorReply(
  'ERR the command does not fit in the client buffers of this node (limits.bufferedBytesMax); nothing was done; send its arguments in several commands',
);

const errorTransactionTooLarge = errorReply(
  `ERR a transaction may have at most ${TRANSACTION_BYTES_MAX} bytes of arguments; EXEC will discard it`,
);

export function manyArgumentsError(argumentsMax: number): ErrorReply {
  return errorReply(
    `ERR a command may have at most ${argumentsMax} arguments with the memory of this node; nothing was done; send them in several commands, or ${MORE_MEMORY}`,
  );
}

/** A transaction that holds less memory may grow until the client buffers are full. */
const smallTransactionBytes = 1024 * 1024;

/** Returns an error if the connection's transaction, with its watched keys, has outgrown a limit. */
export function transactionSizeErrorOf(session: Session, addedBytes = 0): ErrorReply | undefined {
  const { link, queued } = session;
  if (queued !== undefined && queued.argumentBytes > TRANSACTION_BYTES_MAX) return errorTransactionTooLarge;
  const { requestBytesMax = REQUEST_BYTES_MAX_DEFAULT } = link;
  if (session.execBytes + addedBytes > requestBytesMax) {
    const outcome = queued === undefined ? 'these keys are not watched' : 'EXEC will discard it';
    return errorReply(
      `ERR the transaction has too many commands, arguments or watched keys for the ${requestBytesMax} bytes of memory that it may use on this node; ${outcome}; divide it, or ${MORE_MEMORY}`,
    );
  }
  // A few idle transactions must not fill the buffers, for which the commands of all clients would be refused.
  const isLarge = session.heldBytes + addedBytes > smallTransactionBytes;
  return isLarge && link.isUnderMemoryPressure?.() === true ? ERROR_OVERFULL : undefined;
}

/**
 * Returns an error if the state of the connection or of the node's buffers forbids the command, whatever its
 * arguments.
 */
export function admissionErrorOf(session: Session, command: Command): ErrorReply | undefined {
  if (!session.authenticated) return command.beforeAuth ? undefined : ERROR_NO_AUTH;
  if (session.subscriptions !== undefined) {
    const rejection = subscribedModeError(session, command);
    if (rejection !== undefined) return command.fullName === 'exec' ? abortedBy(rejection) : rejection;
  }
  // Reject only data commands: rejecting MULTI, SELECT or CLIENT REPLY would change the meaning of the
  // commands after it.
  if (!command.takesPolicy) return undefined;
  return session.link.overfull ? ERROR_OVERFULL : undefined;
}

/** Returns the reply to a rejected EXEC, which discards the transaction. */
export function abortedBy(reply: ErrorReply): ErrorReply {
  const why = reply.code === 'ERR' ? reply.message : reply.text;
  return new ErrorReply('EXECABORT', `Transaction discarded because of: ${why}`);
}
