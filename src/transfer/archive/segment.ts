/**
 * A segment is one immutable file of the feed's archive, with all records between two positions.
 *
 *     name:     changes/CLUSTER.GENERATION.AFTER.END.UNTIL[.first].BYTES.SHA256.zst
 *     content:  zstd of RESP values: a header in JSON, and then the records
 *
 * The name describes the file, so a listing gives the archive's ranges, and there is no index that two writers could disagree on.
 * Their segments only overlap. The header repeats the description, which puts it under the checksum.
 *
 * In format 1, the header's JSON is encoded in UTF-8 twice: as a byte string, and again as a RESP string.
 */

import { hash } from 'node:crypto';
import { promisify } from 'node:util';
import { constants, zstdCompress, zstdDecompress } from 'node:zlib';
import { z } from 'zod';
import { ByteWriter, displayText, utf8ByteString, utf8Text } from '../../base/bytes.ts';
import type { FeedRecord } from '../../node/api/changes.ts';
import { encodeReply } from '../../resp/encoder.ts';
import { ReplyParser } from '../../resp/reply-parser.ts';
import { compareFeedPositions, type FeedPosition, positionText } from '../../rows/feed-position.ts';
import { knownProblems, listSizes, readVerified } from '../backup/integrity.ts';
import { CHANGES } from '../backup/layout.ts';
import { type ExpectedObject, parseJson } from '../backup/manifest.ts';
import { concatenated, DamagedObject, type ObjectStore, pathOf } from '../backup/store.ts';
import { TransferError } from '../errors.ts';
import { type Coverage, coverageSchema } from './coverage.ts';
import type { FeedIdentity } from './live-feed.ts';
import { type ChangePage, positionOf, recordOf } from './records.ts';

export interface SegmentRange extends FeedIdentity {
  /** It has the records after this position, up to and including `end`. */
  readonly after: FeedPosition;
  readonly end: FeedPosition;
  /** See `ChangePage.until`. */
  readonly until: number;
  /** True if it begins the archive, or follows a gap that was reported. Any other segment continues an earlier one. */
  readonly isFirst: boolean;
}

export interface Segment extends SegmentRange, ExpectedObject {
  /** Describes the file if it is known to be damaged. */
  readonly problem?: string | undefined;
}

const format = 1;
const headerSchema = z.object({ format: z.int(), range: z.unknown(), coverage: z.unknown() });
const namePattern = new RegExp(
  String.raw`^${CHANGES}/([0-9a-f]+)\.(\d+)\.(\d{1,15}-\d{1,16})\.(\d{1,15}-\d{1,16})\.(\d{1,15})(\.first)?\.(\d+)\.([0-9a-f]{64})\.zst$`,
);
/** More than the RESP of a full segment and the largest record. */
const contentBytesMax = 1024 ** 3;
/** Names sort by time only from here on, because later times have the same number of digits. */
const sortedTimeMin = 1e12;
const zstdOptions = { params: { [constants.ZSTD_c_compressionLevel]: 1 } };

function rangeText({ clusterId, generation, after, end, until, isFirst }: SegmentRange): string {
  return `${clusterId}.${generation}.${positionText(after)}.${positionText(end)}.${until}${isFirst ? '.first' : ''}`;
}

/** Returns undefined for a foreign object. */
export function segmentOf(name: string): Segment | undefined {
  const match = namePattern.exec(name);
  if (match === null) return undefined;
  const [, clusterId, generation, after, end, until, first, bytes, sha256] = match;
  return {
    name,
    clusterId: clusterId!,
    generation: Number(generation),
    after: positionOf(after),
    end: positionOf(end),
    until: Number(until),
    isFirst: first !== undefined,
    bytes: Number(bytes),
    sha256: sha256!,
  };
}

/**
 * Returns the segments of all feeds, in the order of their positions.
 * @param since the result may lack other feeds, and the segments of this one that begin before the time
 */
export async function listSegments(
  store: ObjectStore,
  since?: FeedIdentity & { readonly time: number },
): Promise<Segment[]> {
  const after =
    since &&
    `${CHANGES}/${since.clusterId}.${since.generation}.${since.time < sortedTimeMin ? '' : since.time}`;
  const sizes = await listSizes(store, CHANGES, after);
  return [...sizes.keys()]
    .flatMap((name) => segmentOf(name) ?? [])
    .map((segment) => ({ ...segment, problem: knownProblems(store, sizes, [segment])[0] }))
    .sort(
      (a, b) =>
        compareFeedPositions(a.after, b.after) || compareFeedPositions(a.end, b.end) || a.until - b.until,
    );
}

/** Returns the name and size of the file. @param records in RESP */
export async function writeSegment(
  store: ObjectStore,
  range: SegmentRange,
  coverage: Coverage,
  records: Uint8Array,
): Promise<{ readonly name: string; readonly bytes: number }> {
  const header = new ByteWriter();
  encodeReply(header, utf8ByteString(JSON.stringify({ format, range: rangeText(range), coverage })), 2);
  const file = await promisify(zstdCompress)(Buffer.concat([header.view(), records]), zstdOptions);
  const name = `${CHANGES}/${rangeText(range)}.${file.length}.${hash('sha256', file)}.zst`;
  await store.write(name, [file]);
  return { name, bytes: file.length };
}

/** @throws MissingObject, DamagedObject, or TransferError if it cannot be read or has a newer format */
export async function readSegment(store: ObjectStore, segment: Segment): Promise<ChangePage> {
  const path = pathOf(store, segment.name);
  const file = (await concatenated(readVerified(store, segment), segment.bytes))!;
  const parser = new ReplyParser();
  parser.push(await promisify(zstdDecompress)(file, { maxOutputLength: contentBytesMax }));
  const header = headerSchema.safeParse(parseJson(displayText(utf8Text(parser.next() as Uint8Array)))).data;
  if (header !== undefined && header.format > format)
    throw new TransferError(`${path} has format ${header.format}, which needs a newer version of Dure`);
  const coverage = coverageSchema.safeParse(header?.coverage).data;
  if (coverage === undefined || header?.range !== rangeText(segment))
    throw new DamagedObject(`${path} is damaged: its name does not match its content`);
  const records: FeedRecord[] = [];
  for (let reply = parser.next(); reply !== undefined; reply = parser.next()) records.push(recordOf(reply));
  return { records, cursor: segment.end, until: segment.until, coverage };
}
