/** What the ways to run RESTORE share: the parsed command, and its errors. */

import { DocumentError, DocumentTooLarge } from '../../rdb/documents.ts';
import type { DumpPayload, RdbError } from '../../rdb/rdb.ts';
import { ErrorReply } from '../../resp/value.ts';
import { errorReply } from '../error-replies.ts';
import { performWith } from '../execution/node-requests.ts';
import type { Call } from '../table/command.ts';

export const ERROR_BUSY_KEY: ErrorReply = errorReply('BUSYKEY Target key name already exists.');
export const ERROR_DATA_FORMAT: ErrorReply = errorReply('ERR Bad data format');

export function replyOfRdbError(error: RdbError): ErrorReply {
  if (error instanceof DocumentTooLarge) return new ErrorReply('ERR', error.message);
  if (!(error instanceof DocumentError)) return ERROR_DATA_FORMAT;
  return new ErrorReply('ERR', `${ERROR_DATA_FORMAT.message}: ${error.message}`);
}

export interface RestoreRequest extends DumpPayload {
  readonly replace: boolean;
  /** Unix milliseconds; 0 for never. */
  readonly expireAt: number;
}

/** Replies with an error in the arguments, unless the key is busy: Redis checks that first. */
export function reject(call: Call, reply: ErrorReply): void {
  const withoutPayload = call.args.with(3, new Uint8Array(0));
  const answer = (first: unknown): void =>
    call.reply(first instanceof ErrorReply && first.code === ERROR_BUSY_KEY.code ? first : reply);
  performWith(call, call.command.handler!, answer, { args: withoutPayload });
}
