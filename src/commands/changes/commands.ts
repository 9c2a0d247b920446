/** DURE.CHANGES: turns the change feed on and off, describes it, and reads it. */

import { type ByteString, bytesOf } from '../../base/bytes.ts';
import { memoizedSteps } from '../../base/memoized.ts';
import type { Steps } from '../../base/steps.ts';
import type { FeedChangeDone, FeedOptions, FeedRead, FeedRecord } from '../../node/api/changes.ts';
import { ChunkWriter } from '../../resp/long-reply.ts';
import { type EncodedReply, mapReply, OK } from '../../resp/value.ts';
import { parsePosition, positionText } from '../../rows/feed-position.ts';
import { clampedIntegerOf, integerFrom, isWord, refuse, syntaxError } from '../arguments.ts';
import { ERROR_NOT_POSITIVE, ERROR_TIMEOUT_NEGATIVE, errorReply } from '../error-replies.ts';
import type { Call, HandlerTable } from '../table/command.ts';
import { encodedList, readForCall, replyWithin } from './read-for-call.ts';
import { PAGE_RECORDS_MAX, visibleStatus } from './visible-feed.ts';

const errorCursor = errorReply(
  'ERR invalid cursor: give OLDEST, LATEST, the id of a record, or the cursor of an earlier reply',
);
const errorAllAndPrefix = errorReply('ERR ALL and PREFIX exclude each other; nothing was changed');

export function replyWhenDone(call: Call): FeedChangeDone {
  return (error) => {
    if (error === undefined) call.reply(OK);
    else call.fail(error);
  };
}

function enable(call: Call): void {
  const { args } = call;
  const options: { -readonly [Name in keyof FeedOptions]?: FeedOptions[Name] } = {};
  const prefixes: ByteString[] = [];
  let isAll = false;
  for (let at = 2; at < args.length; at++) {
    const word = args[at]!;
    if (isWord(word, 'ALL')) isAll = true;
    else if (at + 1 === args.length) syntaxError();
    else if (isWord(word, 'RETENTION')) options.retentionMs = clampedIntegerOf(args[++at]!);
    else if (isWord(word, 'MAXBYTES')) options.bytesMax = clampedIntegerOf(args[++at]!);
    else if (isWord(word, 'PREFIX')) prefixes.push(call.text(++at));
    else syntaxError();
  }
  if (isAll && prefixes.length > 0) refuse(errorAllAndPrefix);
  if (isAll || prefixes.length > 0) options.prefixes = prefixes;
  call.node.changes.enable(options, replyWhenDone(call));
}

function info(call: Call): void {
  const { status } = call.node.changes;
  if (status === undefined) {
    call.reply(null);
    return;
  }
  const { prefixes, uncovered } = visibleStatus(status, call.session.account);
  call.reply(
    mapReply({
      generation: status.generation,
      floor: status.floor === undefined ? null : positionText(status.floor),
      'retention-ms': status.retentionMs,
      'max-bytes': status.bytesMax,
      bytes: status.bytes,
      prefixes: prefixes.map(bytesOf),
      uncovered: uncovered.map(bytesOf),
    }),
  );
}

function afterOf(call: Call): FeedRead['after'] {
  if (isWord(call.args[2]!, 'OLDEST')) return 'oldest';
  if (isWord(call.args[2]!, 'LATEST')) return 'latest';
  return parsePosition(call.text(2)) ?? refuse(errorCursor);
}

const recordReply = memoizedSteps(function* ({ position, time, commands }: FeedRecord): Steps<EncodedReply> {
  const writer = new ChunkWriter();
  writer.header('array', 3);
  writer.value(positionText(position));
  writer.value(time);
  writer.header('array', commands.length);
  for (const { database, name, args } of commands) {
    writer.value([database, name, ...args]);
    yield;
  }
  return writer.end();
});

const recordsReply = memoizedSteps((records: readonly FeedRecord[]) => encodedList(records, recordReply));

function read(call: Call): void {
  const { args } = call;
  const after = afterOf(call);
  let countMax = PAGE_RECORDS_MAX;
  let waitMs = 0;
  for (let at = 3; at < args.length; at += 2) {
    const value = args[at + 1] ?? syntaxError();
    if (isWord(args[at]!, 'COUNT'))
      countMax = Math.min(integerFrom(1, value, ERROR_NOT_POSITIVE), PAGE_RECORDS_MAX);
    else if (isWord(args[at]!, 'BLOCK')) waitMs = clampedIntegerOf(value) || Infinity;
    else syntaxError();
  }
  if (waitMs < 0) refuse(ERROR_TIMEOUT_NEGATIVE);
  readForCall(call, { after, countMax, waitMs }, function* ({ cursor, records }) {
    replyWithin(call, [positionText(cursor), yield* recordsReply(records)], records);
  });
}

export const CHANGES_HANDLERS: HandlerTable = {
  'dure.changes|enable': enable,
  'dure.changes|disable': (call) => call.node.changes.disable(replyWhenDone(call)),
  'dure.changes|info': info,
  'dure.changes|read': read,
};
