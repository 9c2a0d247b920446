/** XREAD and XRANGE on `FEED_KEY`. An entry has the fields `time` and `commands`, and the record's position as its id. */

import { bytesOf, isTextAt } from '../../base/bytes.ts';
import { memoized, memoizedSteps } from '../../base/memoized.ts';
import type { Steps } from '../../base/steps.ts';
import { FeedOff, type FeedPage, type FeedRead, type FeedRecord } from '../../node/api/changes.ts';
import { ChunkWriter } from '../../resp/long-reply.ts';
import { EncodedReply, ErrorReply, NULL_ARRAY, type RespValue } from '../../resp/value.ts';
import {
  compareFeedPositions,
  type FeedPosition,
  POSITION_MIN,
  parsePosition,
  positionBefore,
  positionText,
} from '../../rows/feed-position.ts';
import { idText, type StreamId } from '../../rows/stream.ts';
import { isWord, refuse } from '../arguments.ts';
import { perform } from '../blocking/commands.ts';
import { errorReply } from '../error-replies.ts';
import { rangeOptionsOf, readOptionsOf, streamsReply } from '../streams/commands.ts';
import { strictIdOf } from '../streams/ids.ts';
import type { Call, Command, Handler } from '../table/command.ts';
import { keysOf } from '../table/key-specs.ts';
import { FEED_KEY } from './feed-key.ts';
import { encodedList, readForCall, replyOfFeedError, replyWithin } from './read-for-call.ts';
import { commandsBulk } from './record-json.ts';
import { PAGE_RECORDS_MAX } from './visible-feed.ts';

/** The limit on the JSON of an XRANGE reply with several entries. */
const rangeBytesMax = 16 * 1024 * 1024;
/** See `xread`. It is at most a quarter of the retention. */
const progressMsMax = 60_000;

const errorLastEntry = errorReply(
  `ERR ${FEED_KEY} is the change feed: XREAD takes the id of an entry, 0 for its beginning, or $ for its end`,
);
const errorLongRange = errorReply(
  `ERR the range of ${FEED_KEY} has more than ${rangeBytesMax} bytes; read it in pages, with a smaller COUNT`,
);

function* entryOf(record: FeedRecord): Steps<RespValue> {
  return [
    positionText(record.position),
    ['time', String(record.time), 'commands', yield* commandsBulk(record)],
  ];
}

const entriesOf = memoizedSteps((records: readonly FeedRecord[]) => encodedList(records, entryOf));

function positionOf(id: StreamId): FeedPosition {
  return parsePosition(idText(id))!;
}

/** As in any stream, the lowest id stands for the oldest entry that remains. Any other id must not have expired. */
function cursorOf(position: FeedPosition): FeedRead['after'] {
  return compareFeedPositions(position, POSITION_MIN) <= 0 ? 'oldest' : position;
}

/**
 * A null reply cannot carry a cursor, so the id of a reader that gets no entries would expire. An entry without commands therefore
 * advances an id that has fallen behind.
 */
function xread(call: Call): void {
  const { node } = call;
  const { count, timeoutMs, ids } = readOptionsOf(call);
  const id = ids[0]!;
  if (isWord(id, '+') || isWord(id, '>')) refuse(errorLastEntry);
  const first = isWord(id, '$') ? 'latest' : cursorOf(positionOf(strictIdOf(id)));
  const progressMs = Math.min(progressMsMax, node.changes.status!.retentionMs / 4);
  const deadline = node.monotonic() + (timeoutMs === 0 ? Infinity : (timeoutMs ?? 0));
  function* answer(records: readonly FeedRecord[]): Steps<void> {
    const found = records.length === 0 ? [] : [[FEED_KEY, yield* entriesOf(records)] as const];
    replyWithin(call, streamsReply(call, found), records);
  }
  const readAfter = (after: FeedRead['after']): void => {
    const leftMs = timeoutMs === undefined ? 0 : Math.max(1, deadline - node.monotonic());
    const read = { after, countMax: Math.min(count, PAGE_RECORDS_MAX), waitMs: Math.min(leftMs, progressMs) };
    readForCall(call, read, ({ records, cursor, isCutShort, isUnblocked }) => {
      const isOver = isUnblocked || leftMs <= progressMs;
      const hasFallenBehind =
        typeof first === 'string'
          ? typeof after !== 'string' && compareFeedPositions(cursor, after) > 0
          : node.wall() - first.time >= progressMs && compareFeedPositions(cursor, first) > 0;
      if (records.length > 0) return answer(records);
      if (isCutShort || hasFallenBehind)
        return answer([{ position: cursor, time: cursor.time, commands: [] }]);
      return isOver ? answer([]) : readAfter(cursor);
    });
  };
  readAfter(first);
}

/** A short reply means the end of the range, so this reads as many pages as it takes. */
function xrange(call: Call): void {
  const { from, to, count } = rangeOptionsOf(call.args, false);
  const entries = new ChunkWriter();
  let [found, bytes] = [0, 0];
  const readAfter = (after: FeedRead['after'], end: FeedPosition): void => {
    const countMax = Math.min(count - found, PAGE_RECORDS_MAX);
    function* take({ records, cursor }: FeedPage): Steps<void> {
      const inRange = records.filter(({ position }) => compareFeedPositions(position, end) <= 0);
      for (const record of inRange) {
        bytes += (yield* commandsBulk(record)).length;
        if (++found > 1 && bytes > rangeBytesMax) refuse(errorLongRange);
        entries.nested(yield* entryOf(record));
        yield;
      }
      const isOver = records.length === 0 || found === count || compareFeedPositions(cursor, end) >= 0;
      if (isOver)
        replyWithin(call, new EncodedReply([bytesOf(`*${found}\r\n`), ...entries.end().chunks]), inRange);
      else readAfter(cursor, end);
    }
    readForCall(call, { after, countMax }, take, end);
  };
  if (count === 0) call.reply(NULL_ARRAY);
  else {
    readForCall(call, { after: 'latest', countMax: 1 }, ({ cursor }) => {
      const end = compareFeedPositions(positionOf(to), cursor) < 0 ? positionOf(to) : cursor;
      readAfter(cursorOf(positionBefore(positionOf(from))), end);
    });
  }
}

const exists = ['exists', FEED_KEY].map(bytesOf);

/** An empty reply would hide from a reader that the feed has been turned off, so a missing key is an error. */
function readStored(call: Call, handler: Handler): void {
  const answer = (reply: RespValue): void => {
    if (reply === 0) call.reply(replyOfFeedError(new FeedOff()));
    else if (reply instanceof ErrorReply) call.reply(reply);
    else handler(call);
  };
  perform(call, exists, call.guarded(answer));
}

const feedCommands = memoized((command: Command): Command => {
  const readFeed = command.fullName === 'xread' ? xread : xrange;
  return {
    ...command,
    handler: (call) =>
      call.node.changes.status === undefined ? readStored(call, command.handler!) : readFeed(call),
    readsFeed: true,
    // The feed is in no group, and must show all earlier writes of the connection.
    barrier: true,
    readsRows: false,
  };
});

/** Returns the variant of a command that reads the change feed, if its only key is `FEED_KEY`. The arity must have been checked. */
export function feedCommandOf(command: Command, args: readonly Uint8Array[]): Command | undefined {
  const { fullName } = command;
  const isSingleRead = fullName === 'xread' && isWord(args.at(-3)!, 'STREAMS');
  const key = fullName === 'xrange' ? args[1] : isSingleRead ? args.at(-2) : undefined;
  if (key?.length !== FEED_KEY.length || !isTextAt(key, 0, FEED_KEY)) return undefined;
  return keysOf(command, args).length === 1 ? feedCommands(command) : undefined;
}
