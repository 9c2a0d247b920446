/**
 * One attempt of a blocking command. Replies arrive in order, so the command borrows a dedicated connection
 * from the link. It blocks for at most a second and is then reissued. A frozen node is thus detected as on
 * any other connection, and the wait follows membership changes.
 */

import { ErrorReply, NULL_ARRAY, type RespValue } from '../src/resp/value.ts';
import { NOT_DONE } from './backoff.ts';
import { type Connection, Internal, type Word } from './connection.ts';
import { DureError } from './errors.ts';
import type { Link } from './link.ts';
import type { WaitHand } from './waits.ts';

/** The reply to a request, or the reason why there is none. */
type Answer =
  | { readonly reply: RespValue }
  | { readonly reply?: undefined; readonly isSent: boolean; readonly reason: string };

/**
 * Executes a blocking command on one node.
 * @returns null on timeout
 * @throws DureError with `retryable` set if a later attempt or another node may succeed
 */
export async function waitAt(
  link: Link,
  words: readonly Word[],
  isWrite: boolean,
  hand: WaitHand,
): Promise<RespValue> {
  const outcome = isWrite ? 'fail' : 'none';
  const connection = await link.lend();
  if (connection === undefined) {
    throw new DureError('unreachable', outcome, true, `${link.address} cannot be reached`);
  }
  const answer = await ask(link, connection, words, hand);
  link.giveBack(connection);
  const { reply } = answer;
  if (reply === undefined) {
    const isUnknown = answer.isSent && isWrite;
    const advice = isUnknown ? '; it may have removed an element' : '';
    const message = `the connection to ${link.address} was lost during a blocking command: ${answer.reason}${advice}`;
    throw new DureError('connection-lost', isUnknown ? 'unknown' : outcome, true, message);
  }
  if (!(reply instanceof ErrorReply)) return reply === NULL_ARRAY ? null : reply;
  const { code, text } = reply;
  throw new DureError(code, code === 'UNKNOWN' ? 'unknown' : outcome, NOT_DONE.has(code), text);
}

/** Sends a blocking command. Stopping `handle` sends CLIENT UNBLOCK on another connection. */
function ask(link: Link, connection: Connection, words: readonly Word[], hand: WaitHand): Promise<Answer> {
  return new Promise((resolve) => {
    let isStopped = false;
    let id: string | undefined;
    const unblock = (): void => {
      if (!isStopped || id === undefined) return;
      link.connection()?.send(new Internal(['CLIENT', 'UNBLOCK', id], () => {}));
    };
    hand.stop = () => {
      isStopped = true;
      unblock();
    };
    const name = new Internal(['CLIENT', 'ID'], (reply) => {
      id = String(reply);
      unblock();
    });
    const lost = (isSent: boolean, reason: string): void => resolve({ isSent, reason });
    const request = new Internal(words, (reply) => resolve({ reply }), lost);
    if (!connection.send(name) || !connection.send(request))
      lost(false, 'the connection did not accept the request');
  });
}
