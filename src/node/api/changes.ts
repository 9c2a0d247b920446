/** The change feed: every committed write of the covered keys, once and in one order. See docs/internals/change-feed.md. */

import { type ByteString, byteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { type FeedPosition, positionText } from '../../rows/feed-position.ts';
import type { FeedCommand, FeedRecord, StoredRecord } from '../../rows/feed-rows.ts';

export type { FeedCommand, FeedRecord, StoredRecord };

export interface FeedOptions {
  /** Records are kept for this many milliseconds, and a little longer. */
  readonly retentionMs: number;
  /** Older records are dropped sooner if any node holds more than this many bytes of the feed. */
  readonly bytesMax: number;
  /** The feed has only the keys that begin with one of these, in any database. If there are none, it has all keys. */
  readonly prefixes: readonly ByteString[];
}

export const FEED_DEFAULTS: FeedOptions = { retentionMs: 24 * 3_600_000, bytesMax: 1024 ** 3, prefixes: [] };
export const FEED_RETENTION_MS_MIN = 1000;
export const FEED_RETENTION_MS_MAX: number = 366 * 24 * 3_600_000;
export const FEED_BYTES_MIN: number = 64 * 1024;
export const FEED_PREFIXES_MAX = 100;
/** A transaction whose record would exceed this many bytes is refused. */
export const RECORD_BYTES_MAX: number = 128 * 1024 * 1024;

export interface FeedStatus extends FeedOptions {
  /** Rises whenever the feed begins again. No cursor, backup or replica carries over from one generation to the next. */
  readonly generation: number;
  /** The oldest valid cursor. It is undefined while the feed is starting. */
  readonly floor: FeedPosition | undefined;
  /**
   * The prefixes that the feed should have, but whose policies let writes bypass the log. The empty prefix stands for the keys under
   * the default policy. Within a generation, no key becomes covered.
   */
  readonly uncovered: readonly ByteString[];
  /** True while the feed holds less than its retention, because a node has reached `bytesMax`. */
  readonly isCutShort: boolean;
  /** The bytes of the feed on this node. The figure is too low for a while after a start. */
  readonly bytes: number;
}

export interface FeedRead {
  /**
   * - a cursor: the records after it;
   * - `oldest`: all retained records;
   * - `latest`: the records of later writes. A read that does not wait then returns only a cursor, which is at or after every write that
   *   was acknowledged before the read, and before every write that begins after its answer.
   */
  readonly after: FeedPosition | 'oldest' | 'latest';
  /** The page has at most this many records, and about a megabyte for each megabyte of `bytesMax`, or one larger record. */
  readonly countMax: number;
  /** 1 MiB by default. */
  readonly bytesMax?: number;
  /** How long to wait for a record, in milliseconds. By default, the read does not wait. It may be infinite. */
  readonly waitMs?: number;
  /** Asked while the read waits. Once it returns false, the read ends with an empty page. */
  readonly isWanted?: () => boolean;
  /** While it returns true, earlier pages still wait in memory, and a read that is behind the end fetches no further one. */
  readonly isBusy?: () => boolean;
}

/** Readers share the records, and the list of them if their pages are equal. So what is derived from either can be memoized. */
export interface FeedPage<Record extends FeedRecord = FeedRecord> {
  /** In order. If it is empty, the cursor was at the end: after every write that this node had acknowledged before the read. */
  readonly records: readonly Record[];
  /** The `after` of the next read. It may be later than the last record. */
  readonly cursor: FeedPosition;
}

export type FeedPageDone = (error: CodedError | undefined, page: FeedPage<StoredRecord> | undefined) => void;
export type FeedChangeDone = (error: CodedError | undefined) => void;

export interface ChangesApi {
  /** Undefined while the feed is off. */
  readonly status: FeedStatus | undefined;
  /**
   * Turns the feed on, and completes once every later write will be recorded. If the feed is on, it only changes the options, and
   * keeps those that are omitted. Other prefixes begin a new generation.
   */
  enable(options: Partial<FeedOptions>, done: FeedChangeDone): void;
  /** Turns the feed off, and deletes its records. */
  disable(done: FeedChangeDone): void;
  /** Fails with `FeedOff` or `CursorExpired`, or with an error after which the same read may succeed. It checks no permission. */
  read(read: FeedRead, done: FeedPageDone): void;
}

export class FeedOff extends CodedError {
  constructor() {
    super('invalid', 'none', 'the change feed is off: run "dure changes enable"');
  }
}

/** Records after the cursor have been dropped, or it is from before the feed began. */
export class CursorExpired extends CodedError {
  readonly floor: FeedPosition;

  constructor(cursor: FeedPosition, floor: FeedPosition) {
    const message = `the cursor ${positionText(cursor)} is too old: the change feed begins after ${positionText(floor)}, so changes may be missing in between; copy the keys again, and follow the feed from then on`;
    super('invalid', 'none', message);
    this.floor = floor;
  }
}

/** Returns true for a record that readers share, and false for a copy that was made for one of them. */
export function isStored(record: FeedRecord): record is StoredRecord {
  return 'bytes' in record;
}

/** Returns the key of a command, without its database. FLUSHDB and FLUSHALL have none. */
export function keyArgumentOf(name: FeedCommand['name'], args: FeedCommand['args']): Uint8Array | undefined {
  return args[name === 'XGROUP' ? 1 : 0];
}

export function keyOfCommand({ name, args }: FeedCommand): ByteString | undefined {
  const key = keyArgumentOf(name, args);
  return key && byteString(key);
}
