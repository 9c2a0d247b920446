/** The change feed and its records as JSON, for the HTTP API and `dure changes`. */

import { type ByteString, bytesOf } from '../../base/bytes.ts';
import { strictUtf8Text } from '../../base/utf8.ts';
import { commandsJson } from '../../commands/changes/record-json.ts';
import type { FeedRecord, FeedStatus } from '../../node/api/changes.ts';
import { databaseOf, keyInDatabase } from '../../ring/databases.ts';
import { positionText } from '../../rows/feed-position.ts';
import { formatTime } from './value-json.ts';

/** Text, or any other bytes. */
export type BytesJson = string | { readonly base64: string };

/** The part of `FeedStatus` that `DURE.CHANGES INFO` returns. */
export type FeedDescription = Pick<
  FeedStatus,
  'generation' | 'floor' | 'retentionMs' | 'bytesMax' | 'bytes' | 'prefixes' | 'uncovered'
>;

export type FeedJson =
  | { readonly enabled: false }
  | {
      readonly enabled: true;
      readonly generation: number;
      readonly floor: string | null;
      readonly retentionMs: number;
      readonly bytesMax: number;
      readonly bytes: number;
      readonly prefixes: readonly BytesJson[];
      readonly uncovered: readonly { readonly db: number; readonly prefix: BytesJson }[];
    };

function prefixJson(prefix: ByteString): BytesJson {
  const bytes = bytesOf(prefix);
  return strictUtf8Text(bytes) ?? { base64: bytes.toBase64() };
}

export function feedJson(feed: FeedDescription | undefined): FeedJson {
  if (feed === undefined) return { enabled: false };
  const { generation, floor, retentionMs, bytesMax, bytes, prefixes, uncovered } = feed;
  return {
    enabled: true,
    generation,
    floor: floor === undefined ? null : positionText(floor),
    retentionMs,
    bytesMax,
    bytes,
    prefixes: prefixes.map(prefixJson),
    uncovered: uncovered.map((each) => ({ db: databaseOf(each), prefix: prefixJson(keyInDatabase(each)) })),
  };
}

/** Returns a record's JSON up to its commands, which a closing brace must follow. */
export function recordJsonHead({ position, time }: FeedRecord): string {
  return `{"id":"${positionText(position)}","time":"${formatTime(time)}","commands":`;
}

/** Returns one line, without its end. */
export function recordJson(record: FeedRecord): string {
  return `${recordJsonHead(record)}${commandsJson(record.commands)}}`;
}
