/** Reads a page of the change feed for a connection, which counts as blocked while the read may wait. */

import type { CodedError } from '../../base/errors.ts';
import { CursorExpired, FeedOff, type FeedRead, type FeedRecord } from '../../node/api/changes.ts';
import { ErrorReply, type RespValue } from '../../resp/value.ts';
import { type FeedPosition, positionText } from '../../rows/feed-position.ts';
import { replyOfDenial } from '../../users/permissions.ts';
import { feedNeed } from '../acl/command-needs.ts';
import { ERROR_UNBLOCKED } from '../blocking/commands.ts';
import { errorReply, replyOfError } from '../error-replies.ts';
import { replyValuesBytesMax } from '../execution/node-requests.ts';
import { replyBytes } from '../monitoring/call-size.ts';
import type { Call } from '../table/command.ts';
import { readVisible, type VisiblePage } from './visible-feed.ts';

export interface CallPage extends VisiblePage {
  /** CLIENT UNBLOCK has ended the wait, or the connection has closed. */
  readonly isUnblocked: boolean;
}

export function replyOfFeedError(error: CodedError): ErrorReply {
  if (error instanceof CursorExpired) return new ErrorReply('CURSOREXPIRED', error.message);
  return error instanceof FeedOff ? new ErrorReply('FEEDOFF', error.message) : replyOfError(error);
}

/**
 * Passes the page to `then`, or replies with an error.
 * @param until see `readVisible`
 */
export function readForCall(
  call: Call,
  read: Pick<FeedRead, 'after' | 'countMax' | 'waitMs'>,
  then: (page: CallPage) => void,
  until?: FeedPosition,
): void {
  const { node, session } = call;
  const { account } = session;
  const { table } = call.context;
  const mayWait = (read.waitMs ?? 0) > 0;
  let unblocked: 'timeout' | 'error' | undefined;
  const isWanted = (): boolean => unblocked === undefined && !session.closed;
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
    const denial = account.denialOf([feedNeed(table)]);
    if (denial !== undefined) call.reply(replyOfDenial(denial, account.name));
    else if (unblocked === 'error') call.reply(ERROR_UNBLOCKED);
    else if (page === undefined) call.reply(replyOfFeedError(error!));
    else then({ ...page, isUnblocked: !isWanted() });
  };
  readVisible({ node, account, table }, { ...read, isWanted }, call.guarded(done), until);
}

/** Sends a reply that holds these records. One that is too large would close the connection, and the reader would ask for it forever. */
export function replyWithin(call: Call, reply: RespValue, records: readonly FeedRecord[]): void {
  const bytesMax = replyValuesBytesMax(call);
  if (records.length !== 1 || replyBytes(reply) <= bytesMax) {
    call.reply(reply);
    return;
  }
  const id = positionText(records[0]!.position);
  call.reply(
    errorReply(
      `ERR the record ${id} is larger than a reply may be (${bytesMax} bytes); raise limits.outputBytesHard and limits.bufferedBytesMax, or skip it by reading after that id`,
    ),
  );
}
