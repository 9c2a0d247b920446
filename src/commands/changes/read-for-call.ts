/** Reads a page of the change feed for a connection, which counts as blocked while the read may wait. */

import type { CodedError } from '../../base/errors.ts';
import { type Steps, type Stepwise, stepsOf } from '../../base/steps.ts';
import { CursorExpired, FeedOff, type FeedRead, type FeedRecord } from '../../node/api/changes.ts';
import { LARGE_BYTES } from '../../node/api/large-values.ts';
import { ChunkWriter, flattened } from '../../resp/long-reply.ts';
import { type EncodedReply, ErrorReply, type RespValue } from '../../resp/value.ts';
import { type FeedPosition, positionText } from '../../rows/feed-position.ts';
import { replyOfDenial } from '../../users/permissions.ts';
import { feedNeed } from '../acl/command-needs.ts';
import { ERROR_UNBLOCKED } from '../blocking/commands.ts';
import { errorReply, replyOfError } from '../error-replies.ts';
import { replyValuesBytesMax } from '../execution/node-requests.ts';
import { replyBytes } from '../monitoring/call-size.ts';
import { ERROR_OVERFULL } from '../session/admission.ts';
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
  then: (page: CallPage) => Stepwise<void>,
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
  function* answer(error: CodedError | undefined, page: VisiblePage | undefined): Steps<void> {
    if (mayWait) {
      session.blocked = false;
      session.unblock = undefined;
    }
    const denial = account.denialOf([feedNeed(table)]);
    if (denial !== undefined) call.reply(replyOfDenial(denial, account.name));
    else if (unblocked === 'error') call.reply(ERROR_UNBLOCKED);
    else if (page === undefined) call.reply(replyOfFeedError(error!));
    else yield* stepsOf(then({ ...page, isUnblocked: !isWanted() }));
  }
  function* done(error: CodedError | undefined, page: VisiblePage | undefined): Steps<void> {
    try {
      if (!call.isAborted) yield* answer(error, page);
    } catch (thrown) {
      call.recover(thrown);
    }
  }
  readVisible({ node, account, table }, { ...read, isWanted }, done, until);
}

/** Encodes an array with an item for each record. It refers to the chunks of large items, so readers share those. */
export function* encodedList(
  records: readonly FeedRecord[],
  itemOf: (record: FeedRecord) => Steps<RespValue>,
): Steps<EncodedReply> {
  const writer = new ChunkWriter();
  writer.header('array', records.length);
  for (const record of records) {
    writer.nested(yield* itemOf(record));
    yield;
  }
  return writer.end();
}

/**
 * Sends a reply that holds these records. One that is too large would close the connection, and the reader would ask for it forever.
 * Readers that were admitted long ago get their pages together, so a large one is refused while the client buffers are full.
 */
export function replyWithin(call: Call, value: RespValue, records: readonly FeedRecord[]): void {
  const reply = flattened(value);
  const [bytes, bytesMax] = [replyBytes(reply), replyValuesBytesMax(call)];
  if (records.length !== 1 || bytes <= bytesMax) {
    call.reply(bytes > LARGE_BYTES && call.session.link.overfull ? ERROR_OVERFULL : reply);
    return;
  }
  const id = positionText(records[0]!.position);
  call.reply(
    errorReply(
      `ERR the record ${id} is larger than a reply may be (${bytesMax} bytes); raise limits.outputBytesHard and limits.bufferedBytesMax, or skip it by reading after that id`,
    ),
  );
}
