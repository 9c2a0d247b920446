/** Decides whether the state of a connection allows a command. */

import { ErrorReply } from '../../resp/value.ts';
import { ERROR_NO_AUTH, errorReply } from '../error-replies.ts';
import { subscribedModeError } from '../pubsub/commands.ts';
import type { Command } from '../table/command.ts';
import type { Session } from './session.ts';

export const ERROR_OVERFULL: ErrorReply = errorReply(
  'TRYAGAIN the client buffers of this node are full; nothing was done; try again later',
);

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
