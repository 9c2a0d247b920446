/** Records of the change feed in RESP. The replies of `DURE.CHANGES READ` and the files of the archive have the same encoding. */

import { bytesOf } from '../../base/bytes.ts';
import type { FeedCommand, FeedRecord } from '../../node/api/changes.ts';
import type { RespValue } from '../../resp/value.ts';
import { type FeedPosition, parsePosition, positionText } from '../../rows/feed-position.ts';
import { TransferError } from '../errors.ts';
import { listOf, textOf } from '../replies.ts';
import type { Coverage } from './coverage.ts';

/** Consecutive records, from the archive or from the cluster. */
export interface ChangePage {
  readonly records: readonly FeedRecord[];
  /** The page has all records up to this position. */
  readonly cursor: FeedPosition;
  /** In Unix milliseconds. The state at any time up to this one needs no record after `cursor`. */
  readonly until: number;
  /** As it was after the records were read. */
  readonly coverage: Coverage;
}

export function positionOf(reply: RespValue | undefined): FeedPosition {
  const position = parsePosition(textOf(reply));
  if (position === undefined) throw new TransferError('the change feed has a malformed position');
  return position;
}

export function recordOf(reply: RespValue): FeedRecord {
  const [id, time, commands] = listOf(reply);
  return { position: positionOf(id), time: Number(time), commands: listOf(commands).map(commandOf) };
}

function commandOf(reply: RespValue): FeedCommand {
  const [database, name, ...args] = listOf(reply);
  return {
    database: Number(database),
    name: textOf(name) as FeedCommand['name'],
    args: args as Uint8Array[],
  };
}

export function replyOfRecord({ position, time, commands }: FeedRecord): RespValue {
  const replies = commands.map(({ database, name, args }) => [database, bytesOf(name), ...args]);
  return [positionText(position), time, replies];
}
