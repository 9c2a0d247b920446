/** Describes the change feed, for `dure changes` and `dure status`. */

import { type ByteString, bytesOf } from '../../base/bytes.ts';
import { formatBytes, formatDuration, plural } from '../../base/format.ts';
import { prefixLabel } from '../../base/key-label.ts';
import { strictUtf8Text } from '../../base/utf8.ts';
import type { FeedDescription } from '../../http/api/changes-json.ts';
import type { ChangesStatus } from '../../node/api/status.ts';
import { databaseOf, keyInDatabase } from '../../ring/databases.ts';
import { positionText } from '../../rows/feed-position.ts';

/** The floor follows the last write before the feed began. If there was none, its time is close to 0. */
const unwrittenTimeMax = 1_000_000;

function labelOf(stored: ByteString): string {
  if (stored === '') return 'the keys under the default policy';
  const bytes = bytesOf(keyInDatabase(stored));
  const database = databaseOf(stored);
  return `${prefixLabel(strictUtf8Text(bytes), bytes.toBase64())}${database === 0 ? '' : ` in database ${database}`}`;
}

export function keysText({ prefixes }: FeedDescription): string {
  return prefixes.length === 0 || prefixes.includes('') ? 'all keys' : prefixes.map(labelOf).join(', ');
}

export function uncoveredLines({ uncovered }: FeedDescription): string[] {
  if (uncovered.length === 0) return [];
  return [
    `Not covered: ${uncovered.map(labelOf).join(', ')}. Only keys with a linearizable policy are in the feed; see "dure policy list".`,
  ];
}

export function feedLines(feed: FeedDescription): string[] {
  const { floor, retentionMs, bytes, bytesMax } = feed;
  return [
    `The change feed is on, for ${keysText(feed)}.`,
    `It keeps records for ${formatDuration(retentionMs)}, or up to ${formatBytes(bytesMax)} on each node; the node that answered holds ${formatBytes(bytes)}.`,
    floor === undefined
      ? 'It is starting; if that lasts, see "dure status".'
      : `It has every write since ${floor.time < unwrittenTimeMax ? 'the cluster was created' : new Date(floor.time).toISOString()}; its oldest cursor is ${positionText(floor)}.`,
    ...uncoveredLines(feed),
  ];
}

/** Returns the lines of `dure status`. */
export function changesStatusLines(changes: ChangesStatus): string[] {
  const { bytes, bytesMax, retentionMs, spanMs, isCutShort, archiveAgeMs, isArchiveLate, uncovered } =
    changes;
  const parts = [
    `holds the last ${formatDuration(spanMs)} of ${formatDuration(retentionMs)}`,
    `${formatBytes(bytes)} of ${formatBytes(bytesMax)}`,
    archiveAgeMs === undefined ? 'not archived' : `archived ${formatDuration(archiveAgeMs)} ago`,
    ...(uncovered === 0
      ? []
      : [`${plural(uncovered, 'prefix', 'prefixes')} not covered (dure changes status)`]),
  ];
  const cutShort =
    'The size limit drops records of the change feed before their retention ends: raise it with "dure changes enable --max-size SIZE".';
  const late =
    'The change feed will soon drop records that no backup has archived, or already has, and those times cannot be restored: run "dure backup" more often, or keep records longer.';
  return [
    `Change feed: ${parts.join(', ')}`,
    ...(isCutShort ? [cutShort] : []),
    ...(isArchiveLate ? [late] : []),
  ];
}
