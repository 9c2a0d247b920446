/**
 * One attempt of a blocking command. Replies arrive in order, so the command borrows a dedicated connection
 * from the link. It blocks for at most a second and is then reissued. A frozen node is thus detected as on
 * any other connection, and the wait follows membership changes.
 */

import { ErrorReply, NULL_ARRAY, type RespValue } from '../src/resp/value.ts';
import { RETRYABLE_CODES } from './backoff.ts';
import type { WaitHandle } from './blocking-commands.ts';
import { type Argument, type Connection, InternalRequest } from './connection.ts';
import { DureError } from './errors.ts';
import type { Link } from './link.ts';

/** The reply to a request, or the reason why there is none. */
type AttemptResult =
  | { readonly reply: RespValue }
  | { readonly reply?: undefined; readonly isSent: boolean; readonly reason: string };

/**
 * Executes a blocking command on one node.
 * @returns null on timeout
 * @throws DureError with `retryable` set if a later attempt or another node may succeed
 */
export async function blockOn(
  link: Link,
  args: readonly Argument[],
  isWrite: boolean,
  handle: WaitHandle,
): Promise<RespValue> {
  const outcome = isWrite ? 'fail' : 'none';
  const connection = await link.borrow();
  if (connection === undefined) {
    throw new DureError('unreachable', outcome, true, `${link.address} cannot be reached`);
  }
  const result = await sendBlocking(link, connection, args, handle);
  link.release(connection);
  const { reply } = result;
  if (reply === undefined) {
    const isUnknown = result.isSent && isWrite;
    const advice = isUnknown ? '; it may have removed an element' : '';
    const message = `the connection to ${link.address} was lost during a blocking command: ${result.reason}${advice}`;
    throw new DureError('connection-lost', isUnknown ? 'unknown' : outcome, true, message);
  }
  if (!(reply instanceof ErrorReply)) return reply === NULL_ARRAY ? null : reply;
  const { code, text } = reply;
  throw new DureError(code, code === 'UNKNOWN' ? 'unknown' : outcome, RETRYABLE_CODES.has(code), text);
}

/** Sends a blocking command. Stopping `handle` sends DURE.UNBLOCK on another connection. */
function sendBlocking(
  link: Link,
  connection: Connection,
  args: readonly Argument[],
  handle: WaitHandle,
): Promise<AttemptResult> {
  return new Promise((resolve) => {
    let isStopped = false;
    let id: string | undefined;
    const unblock = (): void => {
      if (!isStopped || id === undefined) return;
      link.connection()?.send(new InternalRequest(['DURE.UNBLOCK', id], () => {}));
    };
    handle.stop = () => {
      isStopped = true;
      unblock();
    };
    const idRequest = new InternalRequest(['CLIENT', 'ID'], (reply) => {
      id = String(reply);
      unblock();
    });
    const lost = (isSent: boolean, reason: string): void => resolve({ isSent, reason });
    const request = new InternalRequest(args, (reply) => resolve({ reply }), lost);
    if (!connection.send(idRequest) || !connection.send(request))
      lost(false, 'the connection did not accept the request');
  });
}
