/**
 * The core messages between nodes, and their encoding.
 *
 * Encoders write directly into the frame for a peer, and `decodeMessages` calls one
 * `MessageHandler` method per message without building message objects.
 *
 * A request carries an `id` chosen by its sender, which the reply echoes. Timeouts are relative (milliseconds
 * left), because clocks differ.
 */

import { ByteReader, type ByteString, type ByteWriter, displayText, utf8ByteString } from '../base/bytes.ts';
import { escapeControls } from '../base/control-characters.ts';
import { CodedError, type ErrorCode, type Outcome } from '../base/errors.ts';
import type { Position } from '../log/messages.ts';
import { FRAME_HEADER_BYTES } from './frame.ts';

const READ = 1;
const READ_EQUAL = 2;
const READ_TIMESTAMP = 3;
const READ_ROW = 4;
const READ_FLUSHED_UP_TO = 5;
const WRITE = 6;
const STORED = 7;
const REFUSED = 8;
const PING = 9;
const PONG = 10;
const FLUSH_MARK = 11;
/** A WRITE with the timestamp of the row that it supersedes. A replica that holds exactly that row need not merge. */
const OVER = 131;
const FORWARD = 12;
const FORWARD_REPLY = 13;
const SCAN = 14;
/** A SCAN with the time as of which keys expire. */
const SCAN_AT = 132;
/** A SCAN of one database, with or without such a time. See `PROTOCOL_VERSION_DATABASE_SCAN`. */
const SCAN_DATABASE = 133;
const SCAN_REPLY = 15;
const COUNT = 16;
const COUNT_REPLY = 17;
const SURVEY = 138;
const SURVEY_REPLY = 139;
const REPAIR_WRITE = 18;
const DATABASE_FLUSH_MARK = 19;
/** One byte without an id. It directs the next message to the receiver's site lane. */
const IN_SITE = 255;

/** The first version in which a SCAN may name a database. */
export const PROTOCOL_VERSION_DATABASE_SCAN = 11;

export const TIMESTAMP_BYTES = 20;
/** Flags of a READ. */
const readTimestampOnly = 1;
const readStrict = 2;
const readHeadEnough = 8;
const timeoutMaxMs = 0xffff;

/**
 * The header of a request forwarded to a replica of its key. The handler decodes the body according to
 * `kind`.
 */
export interface ForwardHeader {
  readonly id: number;
  readonly timeoutMs: number;
  readonly r: number;
  readonly w: number;
  readonly strict: boolean;
  /**
   * The rest of the policy: whether concurrent writes are kept, and whether a single-value read of siblings
   * fails.
   */
  readonly siblings: boolean;
  readonly siblingsError: boolean;
  /** TTL for a value written without an expiry; 0 for none. */
  readonly ttlMs: number;
  readonly kind: number;
  readonly key: ByteString;
  readonly leaderless?: boolean | undefined;
  /** The receiver may extend the deadline while the slot is busy with long work. */
  readonly isExtensible?: boolean | undefined;
  /** Why an update runs without a leader: an index into `PATHS`. */
  readonly path?: number | undefined;
}

export const FORWARD_READ = 1;
export const FORWARD_WRITE = 2;
export const FORWARD_UPDATE = 3;

/** A key returned by a scan, with the fields needed to merge the pages of several replicas. */
export interface ScanRow {
  /** Cursor position: slot * 2^32 + hash of the key. */
  readonly position: number;
  readonly key: ByteString;
  readonly kind: number;
  readonly live: boolean;
  readonly timestamp: Uint8Array;
}

/** How current the rows of a node's replica of one log are. */
export interface LogProgress {
  readonly group: number;
  /** The last entry whose rows it will store without receiving more. */
  readonly reach: Position;
  readonly applied: number;
  /** False if it may have lost entries that it had acknowledged. */
  readonly isVoter: boolean;
  /** False if it lacks rows of applied entries, or the node rebuilds. */
  readonly hasRows: boolean;
  /** False if the node cannot store, or knows that it is behind in some log. */
  readonly keepsUp: boolean;
}

/** Receives the messages of a frame. `peer` is its sender. */
export interface MessageHandler<Peer> {
  /** Returns the handler of the site lane. Absent in that handler itself. */
  readonly inSite?: (() => MessageHandler<Peer>) | undefined;
  /**
   * Requests a row; the sender holds the version `timestamp`.
   *
   * @param timestampOnly reply with the timestamp even if the row is newer. Unless `strict`, `timestamp` is then the
   *   sender's clock, and `readEqual` may stand for any timestamp that it has passed
   * @param strict a linearizable request, which a replica that may have lost data must not answer
   * @param isHeadEnough if the row has that timestamp, its value need not be verified
   */
  read(
    peer: Peer,
    id: number,
    timeoutMs: number,
    timestampOnly: boolean,
    rowKey: ByteString,
    timestamp: Uint8Array,
    strict: boolean,
    isHeadEnough: boolean,
  ): void;
  /** The replica holds exactly the requested timestamp. */
  readEqual(peer: Peer, id: number): void;
  /**
   * The replica holds this older timestamp (all zero for no row), or any timestamp if only that was
   * requested.
   */
  readTimestamp(peer: Peer, id: number, timestamp: Uint8Array): void;
  /**
   * The replica holds this newer row. `horizon` is its tombstone horizon for the partition, in milliseconds;
   * 0 if it has none or is a fallback node.
   */
  readRow(peer: Peer, id: number, row: Uint8Array, horizon: number): void;
  /** The key was deleted by a flush with this timestamp, which is newer than the requested one. */
  readFlushedUpTo(peer: Peer, id: number, timestamp: Uint8Array): void;
  /** Requests merging a row. Answered by `stored` once durable, unless `id` is 0. */
  write(peer: Peer, id: number, rowKey: ByteString, row: Uint8Array, base?: Uint8Array): void;
  /**
   * A read-repair write: like `write`, for a row that was read from a replica with this horizon. With horizon
   * 0, another node kept the row for this one, and the other replicas may lack it too.
   */
  readRepair(peer: Peer, id: number, rowKey: ByteString, row: Uint8Array, horizon: number): void;
  stored(peer: Peer, id: number): void;
  refused(peer: Peer, id: number, code: ErrorCode): void;
  /** `gossip` is read by membership (`src/membership/codec.ts`); it may be empty. */
  ping(peer: Peer, sequence: number, wall: number, flushedUpTo: Uint8Array, gossip: ByteReader): void;
  pong(peer: Peer, sequence: number, wall: number, gossip: ByteReader): void;
  /**
   * A flush mark: every row with a timestamp at or below it is deleted, in one database or (undefined) in
   * all. Answered by `stored`, unless `id` is 0. An all-zero timestamp instead requests the highest one
   * issued or seen, and is answered by `readTimestamp`.
   */
  flushedUpTo(peer: Peer, id: number, timestamp: Uint8Array, database: number | undefined): void;
  forward(peer: Peer, header: ForwardHeader, body: ByteReader): void;
  forwardReply(peer: Peer, id: number, status: number, body: ByteReader): void;
  /**
   * Requests about `count` keys, from position `cursor` up to the start of slot `slotEnd`.
   * @param database undefined for all
   */
  scan(
    peer: Peer,
    id: number,
    timeoutMs: number,
    cursor: number,
    slotEnd: number,
    count: number,
    wall?: number,
    database?: number,
  ): void;
  scanReply(peer: Peer, id: number, cursorNext: number, rows: readonly ScanRow[]): void;
  /** Requests the number of live rows in these slot ranges (pairs of start and end). */
  count(peer: Peer, id: number, timeoutMs: number, ranges: readonly number[]): void;
  countReply(peer: Peer, id: number, count: number): void;
  /** Requests the progress of all of the receiver's logs. */
  survey(peer: Peer, id: number): void;
  surveyReply(peer: Peer, id: number, logs: readonly LogProgress[]): void;
  /**
   * Receives a message of a family (types 20 and above, ten per family). The handler must consume exactly its
   * body.
   *
   * @throws CodedError `protocol` for an unknown type
   */
  family(peer: Peer, type: number, id: number, reader: ByteReader): void;
}

/** Message families, numbered by type / 10. Each has its own codec file and handler. */
export const FAMILY_GOSSIP = 2;
export const FAMILY_HINTS = 3;
export const FAMILY_REPAIR = 4;
export const FAMILY_HORIZON = 5;
export const FAMILY_DISK_RECORDS = 6;
export const FAMILY_POLICY = 7;
export const FAMILY_TOPOLOGY = 8;
export const FAMILY_PUBSUB = 9;
export const FAMILY_GROUPS = 10;
export const FAMILY_SCRIPTS = 11;
export const FAMILY_TRACKING = 12;
export const FAMILY_PARTS = 14;
export const FAMILY_CLOCKS = 15;
export const FAMILY_SNAPSHOTS = 16;
export const FAMILY_EVICTION = 20;
export const FAMILY_SITES = 21;
export const FAMILY_MIGRATION = 22;
export const FAMILY_EXPIRY = 23;
export const FAMILY_STATE = 24;

/** Begins a family message; `type` is ten times the family plus 0 to 9. The caller appends the body. */
export function writeFamilyHeader(writer: ByteWriter, type: number, id: number): void {
  header(writer, type, id);
}

/** The nodes among which a request runs: all members, or those of one site. */
export type LaneScope = 'cluster' | 'site';

/** Call it before each message whose meaning depends on the lane that sends it. Replies need no mark. */
export function markLane(writer: ByteWriter, scope: LaneScope): ByteWriter {
  if (scope === 'site') writer.u8(IN_SITE);
  return writer;
}

export function writeOver(
  writer: ByteWriter,
  id: number,
  rowKey: ByteString,
  row: Uint8Array,
  base: Uint8Array,
): void {
  header(writer, OVER, id);
  writer.text(rowKey);
  writer.blob(row);
  writer.raw(base);
}

function header(writer: ByteWriter, type: number, id: number): void {
  writer.u8(type);
  writer.u32(id);
}

function clampTimeout(timeoutMs: number): number {
  return Math.max(1, Math.min(timeoutMaxMs, Math.ceil(timeoutMs)));
}

export function writeRead(
  writer: ByteWriter,
  id: number,
  timeoutMs: number,
  timestampOnly: boolean,
  rowKey: ByteString,
  timestamp: Uint8Array,
  strict = false,
  isHeadEnough = false,
): void {
  header(writer, READ, id);
  writer.u16(clampTimeout(timeoutMs));
  const flags = (timestampOnly ? readTimestampOnly : 0) | (strict ? readStrict : 0);
  writer.u8(flags | (isHeadEnough ? readHeadEnough : 0));
  writer.text(rowKey);
  writer.raw(timestamp);
}

export function writeReadEqual(writer: ByteWriter, id: number): void {
  header(writer, READ_EQUAL, id);
}

export function writeReadTimestamp(writer: ByteWriter, id: number, timestamp: Uint8Array): void {
  header(writer, READ_TIMESTAMP, id);
  writer.raw(timestamp);
}

export function writeReadRow(writer: ByteWriter, id: number, row: Uint8Array, horizon = 0): void {
  header(writer, READ_ROW, id);
  writer.blob(row);
  writer.u48(horizon);
}

export function writeReadFlushedUpTo(writer: ByteWriter, id: number, timestamp: Uint8Array): void {
  header(writer, READ_FLUSHED_UP_TO, id);
  writer.raw(timestamp);
}

export function writeWrite(writer: ByteWriter, id: number, rowKey: ByteString, row: Uint8Array): void {
  header(writer, WRITE, id);
  writer.text(rowKey);
  writer.blob(row);
}

export function writeReadRepair(
  writer: ByteWriter,
  id: number,
  rowKey: ByteString,
  row: Uint8Array,
  horizon: number,
): void {
  header(writer, REPAIR_WRITE, id);
  writer.text(rowKey);
  writer.blob(row);
  writer.u48(horizon);
}

export function writeStored(writer: ByteWriter, id: number): void {
  header(writer, STORED, id);
}

export function writeRefused(writer: ByteWriter, id: number, code: ErrorCode): void {
  header(writer, REFUSED, id);
  writer.u8(codes.indexOf(code));
}

/** Begins a PING: append the gossip and end it with `writer.blobEnd(result)`. */
export function writePingHeader(
  writer: ByteWriter,
  sequence: number,
  wall: number,
  flushedUpTo: Uint8Array,
): number {
  header(writer, PING, sequence);
  writer.u48(wall);
  writer.raw(flushedUpTo);
  return writer.blobBegin();
}

/** Begins a PONG, as `writePingHeader` does. */
export function writePongHeader(writer: ByteWriter, sequence: number, wall: number): number {
  header(writer, PONG, sequence);
  writer.u48(wall);
  return writer.blobBegin();
}

export function writeFlushedUpTo(
  writer: ByteWriter,
  id: number,
  timestamp: Uint8Array,
  database?: number,
): void {
  header(writer, database === undefined ? FLUSH_MARK : DATABASE_FLUSH_MARK, id);
  if (database !== undefined) writer.u8(database);
  writer.raw(timestamp);
}

/**
 * Begins a FORWARD. The caller appends the body of its kind (`src/node/execution/remote/call-codec.ts`) and ends it
 * with `writer.blobEnd(result)`.
 */
export function writeForwardHeader(writer: ByteWriter, forward: ForwardHeader): number {
  header(writer, FORWARD, forward.id);
  writer.u16(clampTimeout(forward.timeoutMs));
  writer.u8(forward.r);
  writer.u8(forward.w);
  const { strict, siblings, siblingsError, ttlMs, leaderless, isExtensible, path = 0 } = forward;
  const flags = (strict ? 1 : 0) | (siblings ? 2 : 0) | (siblingsError ? 4 : 0) | (ttlMs > 0 ? 8 : 0);
  writer.u8(flags | (leaderless ? 16 : 0) | (isExtensible ? 32 : 0) | (path << 6));
  if (ttlMs > 0) writer.u48(ttlMs);
  writer.u8(forward.kind);
  writer.text(forward.key);
  return writer.blobBegin();
}

/** Begins a FORWARD_REPLY, as `writeForwardHeader` does: append the body, then `blobEnd`. */
export function writeForwardReplyHeader(writer: ByteWriter, id: number, status: number): number {
  header(writer, FORWARD_REPLY, id);
  writer.u8(status);
  return writer.blobBegin();
}

export function writeScan(
  writer: ByteWriter,
  id: number,
  timeoutMs: number,
  cursor: number,
  slotEnd: number,
  count: number,
  wall?: number,
  database?: number,
): void {
  const typeForAll = wall === undefined ? SCAN : SCAN_AT;
  header(writer, database === undefined ? typeForAll : SCAN_DATABASE, id);
  writer.u16(clampTimeout(timeoutMs));
  writer.u48(cursor);
  writer.u16(slotEnd);
  writer.u16(count);
  if (database !== undefined) writer.u8(wall === undefined ? 0 : 1);
  if (wall !== undefined) writer.f64(wall);
  if (database !== undefined) writer.u8(database);
}

export function writeScanReply(
  writer: ByteWriter,
  id: number,
  cursorNext: number,
  rows: readonly ScanRow[],
): void {
  header(writer, SCAN_REPLY, id);
  writer.u48(cursorNext);
  writer.u32(rows.length);
  for (const row of rows) {
    writer.u48(row.position);
    writer.text(row.key);
    writer.u8(row.kind);
    writer.u8(row.live ? 1 : 0);
    writer.raw(row.timestamp);
  }
}

export function writeCount(
  writer: ByteWriter,
  id: number,
  timeoutMs: number,
  ranges: readonly number[],
): void {
  header(writer, COUNT, id);
  writer.u16(clampTimeout(timeoutMs));
  writer.u16(ranges.length);
  for (const bound of ranges) writer.u16(bound);
}

export function writeCountReply(writer: ByteWriter, id: number, count: number): void {
  header(writer, COUNT_REPLY, id);
  writer.u48(count);
}

export function writeSurvey(writer: ByteWriter, id: number): void {
  header(writer, SURVEY, id);
}

export function writeSurveyReply(writer: ByteWriter, id: number, logs: readonly LogProgress[]): void {
  header(writer, SURVEY_REPLY, id);
  writer.u32(logs.length);
  for (const { group, reach, applied, isVoter, hasRows, keepsUp } of logs) {
    writer.u48(group);
    writer.f64(reach.ballot);
    writer.u48(reach.index);
    writer.u48(applied);
    for (const flag of [isVoter, hasRows, keepsUp]) writer.u8(Number(flag));
  }
}

/**
 * Decodes all messages of a checked frame, in order.
 *
 * @throws CodedError `protocol` at the first malformed one
 */
export function decodeMessages<Peer>(frame: Uint8Array, peer: Peer, handler: MessageHandler<Peer>): void {
  const reader = new ByteReader(frame, FRAME_HEADER_BYTES);
  while (reader.remaining > 0) decodeMessage(reader, peer, handler);
}

/** A handler's parameters are in the order of the fields on the wire, so most fields are read in the call. */
function decodeMessage<Peer>(reader: ByteReader, peer: Peer, handler: MessageHandler<Peer>): void {
  const type = reader.u8();
  if (type === IN_SITE && handler.inSite !== undefined) {
    decodeMessage(reader, peer, handler.inSite());
    return;
  }
  const id = reader.u32();
  switch (type) {
    case READ: {
      const timeoutMs = reader.u16();
      const flags = reader.u8();
      const rowKey = reader.text();
      const timestamp = reader.raw(TIMESTAMP_BYTES);
      const timestampOnly = (flags & readTimestampOnly) !== 0;
      const strict = (flags & readStrict) !== 0;
      handler.read(
        peer,
        id,
        timeoutMs,
        timestampOnly,
        rowKey,
        timestamp,
        strict,
        (flags & readHeadEnough) !== 0,
      );
      return;
    }
    case READ_EQUAL:
      handler.readEqual(peer, id);
      return;
    case READ_TIMESTAMP:
      handler.readTimestamp(peer, id, reader.raw(TIMESTAMP_BYTES));
      return;
    case READ_ROW:
      handler.readRow(peer, id, reader.blob(), reader.u48());
      return;
    case READ_FLUSHED_UP_TO:
      handler.readFlushedUpTo(peer, id, reader.raw(TIMESTAMP_BYTES));
      return;
    case WRITE:
      handler.write(peer, id, reader.text(), reader.blob());
      return;
    case STORED:
      handler.stored(peer, id);
      return;
    case REFUSED:
      handler.refused(peer, id, codeAt(reader.u8()));
      return;
    case PING:
      handler.ping(peer, id, reader.u48(), reader.raw(TIMESTAMP_BYTES), reader.blobReader());
      return;
    case PONG:
      handler.pong(peer, id, reader.u48(), reader.blobReader());
      return;
    case FLUSH_MARK:
      handler.flushedUpTo(peer, id, reader.raw(TIMESTAMP_BYTES), undefined);
      return;
    case FORWARD: {
      const timeoutMs = reader.u16();
      const r = reader.u8();
      const w = reader.u8();
      const flags = reader.u8();
      const header = {
        id,
        timeoutMs,
        r,
        w,
        strict: (flags & 1) !== 0,
        siblings: (flags & 2) !== 0,
        siblingsError: (flags & 4) !== 0,
        ttlMs: (flags & 8) !== 0 ? reader.u48() : 0,
        kind: reader.u8(),
        key: reader.text(),
        leaderless: (flags & 16) !== 0,
        isExtensible: (flags & 32) !== 0,
        path: (flags >> 6) % 3,
      };
      handler.forward(peer, header, reader.blobReader());
      return;
    }
    case FORWARD_REPLY:
      handler.forwardReply(peer, id, reader.u8(), reader.blobReader());
      return;
    case SCAN:
      handler.scan(peer, id, reader.u16(), reader.u48(), reader.u16(), reader.u16());
      return;
    case SCAN_AT:
      handler.scan(peer, id, reader.u16(), reader.u48(), reader.u16(), reader.u16(), reader.f64());
      return;
    case SCAN_DATABASE: {
      const page = [reader.u16(), reader.u48(), reader.u16(), reader.u16()] as const;
      const wall = reader.u8() === 1 ? reader.f64() : undefined;
      handler.scan(peer, id, ...page, wall, reader.u8());
      return;
    }
    case SCAN_REPLY:
      handler.scanReply(peer, id, reader.u48(), readScanRows(reader));
      return;
    case COUNT: {
      const timeoutMs = reader.u16();
      const ranges: number[] = [];
      for (let left = reader.u16(); left > 0; left--) ranges.push(reader.u16());
      handler.count(peer, id, timeoutMs, ranges);
      return;
    }
    case OVER:
      handler.write(peer, id, reader.text(), reader.blob(), reader.raw(TIMESTAMP_BYTES));
      return;
    case REPAIR_WRITE:
      handler.readRepair(peer, id, reader.text(), reader.blob(), reader.u48());
      return;
    case DATABASE_FLUSH_MARK: {
      const database = reader.u8();
      handler.flushedUpTo(peer, id, reader.raw(TIMESTAMP_BYTES), database);
      return;
    }
    case SURVEY:
      handler.survey(peer, id);
      return;
    case SURVEY_REPLY:
      handler.surveyReply(peer, id, readLogProgress(reader));
      return;
    case COUNT_REPLY:
      handler.countReply(peer, id, reader.u48());
      return;
    default:
      if (type < 20) throw new CodedError('protocol', 'none', `message of unknown type ${type}`);
      handler.family(peer, type, id, reader);
  }
}

function readLogProgress(reader: ByteReader): LogProgress[] {
  const logs: LogProgress[] = [];
  for (let left = reader.u32(); left > 0; left--) {
    logs.push({
      group: reader.u48(),
      reach: { ballot: reader.f64(), index: reader.u48() },
      applied: reader.u48(),
      isVoter: reader.u8() === 1,
      hasRows: reader.u8() === 1,
      keepsUp: reader.u8() === 1,
    });
  }
  return logs;
}

function readScanRows(reader: ByteReader): ScanRow[] {
  const rows: ScanRow[] = [];
  for (let left = reader.u32(); left > 0; left--) {
    const position = reader.u48();
    const key = reader.text();
    const kind = reader.u8();
    const live = reader.u8() === 1;
    rows.push({ position, key, kind, live, timestamp: reader.raw(TIMESTAMP_BYTES) });
  }
  return rows;
}

/** Error codes, indexed by their number on the wire. Append only. */
const codes: readonly ErrorCode[] = [
  'quorum-unreachable',
  'deadline-exceeded',
  'overloaded',
  'unavailable',
  'pair-too-large',
  'clock-offset',
  'storage-failed',
  'storage-full',
  'corrupt',
  'protocol',
  'unsupported',
  'invalid',
  'straggler',
  'siblings',
  'siblings-full',
  'internal',
];

function codeAt(index: number): ErrorCode {
  return codes[index] ?? 'protocol';
}

const outcomes: readonly Outcome[] = ['fail', 'unknown', 'none'];

/** Encodes an error for `readError`. The message is limited to 1,000 characters, and its control characters are escaped. */
export function writeError(writer: ByteWriter, error: CodedError): void {
  writer.u8(codes.indexOf(error.code));
  writer.u8(outcomes.indexOf(error.outcome));
  writer.text(utf8ByteString(escapeControls(error.message).slice(0, 1000)));
}

export function readError(reader: ByteReader): CodedError {
  const code = codeAt(reader.u8());
  const outcome = outcomes[reader.u8()] ?? 'unknown';
  return new CodedError(code, outcome, displayText(reader.text()));
}
