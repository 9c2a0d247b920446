/** DURE.BACKUP and LASTSAVE: the record of the last good backup, which `dure backup` leaves for monitoring, and what it needs to know of the change feed. */

import { type ByteString, bytesOf } from '../../base/bytes.ts';
import {
  BACKUP_AHEAD_MS_MAX,
  lastBackupOf,
  recordArchive,
  recordBackup,
} from '../../node/api/last-backup.ts';
import { isLinearizablePolicy } from '../../policy/policy.ts';
import { ErrorReply, mapReply } from '../../resp/value.ts';
import { positionText } from '../../rows/feed-position.ts';
import { clampedIntegerOf, isWord, refuse, syntaxError } from '../arguments.ts';
import { replyWhenDone } from '../changes/commands.ts';
import { seesWholeFeed } from '../changes/visible-feed.ts';
import { errorReply } from '../error-replies.ts';
import type { Call, HandlerTable } from '../table/command.ts';

const locationBytesMax = 4096;
/** `dure status` prints the id, so it has no control characters. */
const idPattern = /^[!-~]{1,128}$/;

const errorTime = errorReply(
  "ERR the time must be in Unix milliseconds, and at most a minute ahead of this node's clock; nothing was recorded",
);
const errorLocation = errorReply(
  `ERR the location must have 1 to ${locationBytesMax} bytes and no credentials; nothing was recorded`,
);
const errorId = errorReply(
  'ERR the id must have 1 to 128 printable ASCII characters and no spaces; nothing was recorded',
);
const errorKeys = new ErrorReply(
  'NOPERM',
  'archiving the change feed needs +dure.changes|read, and read access to all keys (%R~*) of all databases (+select)',
);
const errorClock = new ErrorReply(
  'TRYAGAIN',
  'the clock of this node disagrees with the others; use another node',
);

function timeOf({ node, args }: Call): number {
  const time = clampedIntegerOf(args[2]!);
  return time <= 0 || time > node.wall() + BACKUP_AHEAD_MS_MAX ? refuse(errorTime) : time;
}

function record(call: Call): void {
  const { node, args } = call;
  const isShrunk = args.length === 6 && isWord(args[5]!, 'SHRUNK');
  if (args.length > 5 && !isShrunk) syntaxError();
  const time = timeOf(call);
  if (args[3]!.length === 0 || args[3]!.length > locationBytesMax) refuse(errorLocation);
  const location = call.text(3);
  const id = call.text(4);
  if (/^\w+:\/\/[^/]*@/.test(location)) refuse(errorLocation);
  if (!idPattern.test(id)) refuse(errorId);
  recordBackup(node, isShrunk ? 'shrunk' : 'good', { time, location, id }, replyWhenDone(call));
}

function last(call: Call): void {
  const backup = lastBackupOf(call.node);
  call.reply(
    backup === undefined
      ? null
      : mapReply({
          time: backup.time,
          location: bytesOf(backup.location),
          id: backup.id,
          'archived-until': backup.archivedUntil,
        }),
  );
}

/** Unlike DURE.CHANGES INFO, it refuses a user who would get only a part of the records, and lists the covered prefixes too. */
function feed(call: Call): void {
  const { node } = call;
  const { status } = node.changes;
  if (status === undefined) {
    call.reply(null);
    return;
  }
  if (!seesWholeFeed(call.session.account, call.context.table)) refuse(errorKeys);
  // The archive would claim to be complete until a wrong time.
  if (node.isClockSkewed === true) refuse(errorClock);
  const policyPrefixes = (isCovered: boolean): ByteString[] =>
    node
      .policies()
      .filter(({ policy }) => isLinearizablePolicy(policy, node.replicas) === isCovered)
      .map(({ prefix }) => prefix);
  call.reply(
    mapReply({
      time: Math.floor(node.wall()),
      generation: status.generation,
      floor: status.floor === undefined ? null : positionText(status.floor),
      prefixes: status.prefixes.map(bytesOf),
      covered: policyPrefixes(true).map(bytesOf),
      uncovered: policyPrefixes(false).map(bytesOf),
    }),
  );
}

export const BACKUP_HANDLERS: HandlerTable = {
  'dure.backup|record': record,
  'dure.backup|archived': (call) => recordArchive(call.node, timeOf(call), replyWhenDone(call)),
  'dure.backup|feed': feed,
  'dure.backup|last': last,
  lastsave: (call) => call.reply(Math.floor((lastBackupOf(call.node)?.time ?? 0) / 1000)),
};
