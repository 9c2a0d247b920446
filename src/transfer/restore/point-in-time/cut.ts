/** Finds the position of the feed at which a restore stops, and the records before it that the backup lacks. */

import type { FeedRecord } from '../../../node/api/changes.ts';
import { endOfSnapshot, SnapshotFilter } from '../../../node/api/snapshot-changes.ts';
import { compareFeedPositions, type FeedPosition, positionText } from '../../../rows/feed-position.ts';
import type { Coverage } from '../../archive/coverage.ts';
import { timeText } from '../../archive/ranges.ts';
import type { ChangePage } from '../../archive/records.ts';
import type { BackupChanges } from '../../backup/manifest.ts';
import { TransferError } from '../../errors.ts';
import { describePoint, type RestorePoint } from './choice.ts';

export interface Cut {
  /** The result has every record up to this position, and no other. */
  readonly position: FeedPosition;
  /** The point's time, or that of its record. */
  readonly time: number;
  readonly coverage: Coverage;
}

/** Clocks that differ by more were wrong. */
const clockErrorMsMax = 10_000;

/**
 * A time ends the result before the first record that is later, and not at each such record. So the result is a prefix of the feed,
 * even if the leaders' clocks differ.
 *
 * A page that claims to be complete until the time does not end the search. The claim is one node's clock reading, and a clock that was
 * ahead would hide all later pages. The restore would then delete every key that those have created.
 *
 * @param pages from `changes.after` on
 * @param onRecord receives the records to apply, in order
 * @throws TransferError if the pages end before the point, or it names no record
 */
export async function findCut(
  pages: AsyncIterable<ChangePage>,
  changes: BackupChanges,
  point: RestorePoint,
  onRecord: (record: FeedRecord) => Promise<void>,
): Promise<Cut> {
  const filter = new SnapshotFilter(changes);
  const end = endOfSnapshot(changes);
  const isExcluded = (record: FeedRecord): boolean =>
    'time' in point
      ? record.time > point.time && compareFeedPositions(record.position, end) > 0
      : compareFeedPositions(record.position, point.before) >= 0;
  let position = changes.after;
  let reached = changes.time;
  /** The result, unless a later page has another record that precedes the time. */
  let candidate: Cut | undefined;
  /** The record that has ended the result, if it is so late that its clock may have been wrong. */
  let doubted: FeedRecord | undefined;
  for await (const { records, cursor, until, coverage } of pages) {
    for (const record of records) {
      if (doubted !== undefined) {
        if (record.time < candidate!.time - clockErrorMsMax) throw wrongClockError(doubted);
        continue;
      }
      if (isExcluded(record)) {
        if ('time' in point) {
          candidate ??= { position, time: point.time, coverage };
          if (record.time <= point.time + clockErrorMsMax) return candidate;
          doubted = record;
          continue;
        }
        if (compareFeedPositions(record.position, point.before) > 0) throw noRecordError(point.before);
        return { position, time: record.time, coverage };
      }
      if (filter.lacks(record.position)) await onRecord(record);
      position = record.position;
      if (candidate !== undefined) [candidate, reached] = [undefined, record.time];
    }
    if (doubted !== undefined) continue;
    filter.passed(cursor);
    reached = Math.max(reached, until);
    if ('time' in point) {
      if (until >= point.time && filter.isConfirmed) candidate ??= { position, time: point.time, coverage };
    } else if (compareFeedPositions(cursor, point.before) >= 0) throw noRecordError(point.before);
  }
  if (candidate !== undefined) return candidate;
  throw new TransferError(
    `cannot restore to ${describePoint(point)}: neither the archive nor the cluster has ${'time' in point ? 'the changes' : 'that record among the changes'} after ${timeText(reached)}`,
  );
}

function wrongClockError({ position, time }: FeedRecord): TransferError {
  return new TransferError(
    `cannot restore to that time: record ${positionText(position)} has the time ${timeText(time)}, and later records have far earlier ones, so a clock was wrong. Nothing was changed. Give --at the id of a record, which "dure changes follow" shows`,
  );
}

function noRecordError(id: FeedPosition): TransferError {
  return new TransferError(
    `the change feed has no record ${positionText(id)}; "dure changes" shows the ids of records`,
  );
}
