/** Reads a page of the change feed for a connection, which counts as blocked while the read may wait. */

import type { CodedError } from '../../base/errors.ts';
import { CursorExpired, FeedOff, type FeedRead } from '../../node/api/changes.ts';
import { ErrorReply } from '../../resp/value.ts';
import type { FeedPosition } from '../../rows/feed-position.ts';
import { replyOfDenial } from '../../users/permissions.ts';
import { ERROR_UNBLOCKED } from '../blocking/commands.ts';
import { replyOfError } from '../error-replies.ts';
import type { Call } from '../table/command.ts';
import { feedAccessOf, readVisible, type VisiblePage } from './visible-feed.ts';

function replyOfFeedError(error: CodedError): ErrorReply {
  if (error instanceof CursorExpired) return new ErrorReply('CURSOREXPIRED', error.message);
  return error instanceof FeedOff ? new ErrorReply('FEEDOFF', error.message) : replyOfError(error);
}

/**
 * Passes the page to `then`, or replies with an error.
 * @param until see `readVisible`
 */
export function readForCall(
  call: Call,
  read: Pick<FeedRead, 'after' | 'countMax' | 'waitMs' | 'bytesMax'>,
  then: (page: VisiblePage) => void,
  until?: FeedPosition,
): void {
  const { node, session } = call;
  const { account } = session;
  const access = feedAccessOf(call.context.table);
  const mayWait = (read.waitMs ?? 0) > 0;
  let unblocked: 'timeout' | 'error' | undefined;
  if (mayWait) {
    session.unblock = (isError) => {
      unblocked = isError ? 'error' : 'timeout';
    };
    session.blocked = true;
  }
  const done = (error: CodedError | undefined, page: VisiblePage | undefined): void => {
    if (mayWait) {
      session.blocked = false;
      session.unblock = undefined;
    }
    const denial = account.permissions?.denialOf(access);
    if (denial !== undefined) call.reply(replyOfDenial(denial, account.name));
    else if (unblocked === 'error') call.reply(ERROR_UNBLOCKED);
    else if (page === undefined) call.reply(replyOfFeedError(error!));
    else then(page);
  };
  const isWanted = (): boolean => unblocked === undefined && !session.closed;
  readVisible({ node, account, access }, { ...read, isWanted }, call.guarded(done), until);
}
