/**
 * The key under which the change feed appears as a stream. While the feed is off, it is an ordinary key. While it is on, `stream.ts`
 * serves XREAD and XRANGE, and no stream command reaches a stored key of that name.
 */

import type { ByteString } from '../../base/bytes.ts';
import { keyInDatabase } from '../../ring/databases.ts';
import { refuse } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';
import type { Call, Handler } from '../table/command.ts';

export const FEED_KEY: ByteString = '__changes__';

function isFeedKey(stored: ByteString): boolean {
  return stored.endsWith(FEED_KEY) && keyInDatabase(stored) === FEED_KEY;
}

function problemOf({ command: { fullName }, isInTransaction }: Call): string {
  if (fullName === 'xread' || fullName === 'xrange')
    return isInTransaction
      ? 'a transaction or script cannot read it; send the command by itself'
      : 'it cannot be read as a stored stream, or together with one; give it an XREAD of its own';
  return /^x(readgroup|group|ack|claim|autoclaim|pending)/.test(fullName)
    ? 'it has no consumer groups; read it with XREAD, and store the last id'
    : 'only XREAD and XRANGE work on it; DURE.CHANGES INFO describes it';
}

/** Makes the handler of a stream command refuse the key while the feed is on. */
export function refusingFeedKey(handler: Handler): Handler {
  return (call) => {
    // A command in a transaction has no `node`.
    if (call.keys.some(isFeedKey) && call.context.scripts.server?.node.changes.status !== undefined)
      refuse(errorReply(`ERR ${FEED_KEY} is the change feed: ${problemOf(call)}`));
    handler(call);
  };
}
