/**
 * The wire encoding of a MULTI/EXEC transaction sent to the node that executes it, and of its replies.
 *
 * The arguments of the `exec` transaction are a header (the database and the watched keys), the argument
 * count of each command, and then all command arguments in order. They are part of the peer protocol, so only
 * additive changes are allowed. The reply is a RESP3 array of the commands' replies, or null if a watched key
 * has changed. Short replies are returned without RESP encoding. If one is long, the reply is a list of segments
 * instead: `[count, bytes]` for that many replies, or `[0, chunks…]` for a long one.
 */

import {
  ByteReader,
  type ByteString,
  type ByteWriter,
  bytesOf,
  equalBytes,
  readU32,
  transientWriter,
  WriterFull,
} from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { UpdateReply } from '../../node/api/api.ts';
import { encodeLossless, writeArrayHeader } from '../../resp/encoder.ts';
import { LONG_REPLY_BYTES_MAX, OWN_REPLY_LIMITS, replyTooLongError } from '../../resp/long-reply.ts';
import { ReplyParser } from '../../resp/reply-parser.ts';
import {
  EncodedReply,
  isArrayValue,
  MapReply,
  OK,
  PackedReply,
  type RespValue,
  SetReply,
  SimpleString,
} from '../../resp/value.ts';
import { DATABASE_COUNT } from '../../ring/databases.ts';
import { TIMESTAMP_BYTES, type Timestamp } from '../../rows/row.ts';
import {
  type CallerPermissions,
  readCallerPermissions,
  writeCallerPermissions,
} from '../scripting/caller.ts';

/** The transaction's name in the peer protocol. */
export const EXEC_TRANSACTION = 'exec';
/** The same for pipelined commands of several groups; see `PreparedTransaction.avoidsForeignCollections`. */
export const PIPELINE_TRANSACTION = 'pipeline';

/** Shares a byte with the RESP version. */
const hasSeedFlag = 0x80;

/** The state of a key when WATCH read it. */
export interface WatchedKey {
  readonly key: ByteString;
  /** `Versions.context`. */
  readonly context: Uint8Array;
  /** Needed because the context does not change when a value expires. */
  readonly exists: boolean;
  /**
   * The flush mark of its database before the read. It is sent only for an absent key: a flush leaves no tombstone, so a key that
   * is created and then flushed has the context that it had before.
   */
  readonly flushMark?: Timestamp;
}

/** The byte that follows a watched key. After `absentSinceMark`, the context ends with the mark. */
const watchedStates = { absent: 0, exists: 1, absentSinceMark: 2 } as const;

export interface SlotTransaction {
  /** The database of the first command; see `encodeSelect`. Watched keys carry their own database prefix. */
  readonly database: number;
  readonly watched: readonly WatchedKey[];
  /**
   * The connection's RESP version, 2 by default. Some replies differ in structure in RESP3, not only in
   * types.
   */
  readonly protocol?: 2 | 3;
  /** See `KeysApi`. */
  readonly eventClasses: number;
  /** The caller's permissions, for scripts in the transaction. See `ScriptRun`. */
  readonly permissions?: CallerPermissions | undefined;
  /** See `FixedInputs`. */
  readonly seed?: number | undefined;
  /** Each command's name and arguments. */
  readonly commands: readonly (readonly Uint8Array[])[];
}

const selectName = bytesOf('select');

/** Returns the entry of `SlotTransaction.commands` that changes the database of the later ones. It has no reply. */
export function encodeSelect(database: number): readonly Uint8Array[] {
  return [selectName, Uint8Array.of(database)];
}

/** Returns undefined for any other entry. @throws CodedError `protocol` */
export function decodeSelect([name, index]: readonly Uint8Array[]): number | undefined {
  if (!equalBytes(name!, selectName)) return undefined;
  const database = index?.[0] ?? DATABASE_COUNT;
  if (database >= DATABASE_COUNT) throw malformedError();
  return database;
}

export function encodeTransaction(transaction: SlotTransaction): readonly Uint8Array[] {
  const { commands } = transaction;
  const all = [headerOf(transaction), countsOf(commands)];
  for (const args of commands) for (const arg of args) all.push(arg);
  return all;
}

/**
 * Like `encodeTransaction`, for one command without WATCH, events or permissions. Nearly every
 * read-modify-write has this form, so it copies and allocates nothing but the list.
 */
export function encodePlainCommand(
  database: number,
  protocol: 2 | 3,
  command: readonly Uint8Array[],
): readonly Uint8Array[] {
  const header = (protocol === 2 ? plainHeaders : plainResp3Headers)[database]!;
  const all: Uint8Array[] = new Array(2 + command.length);
  all[0] = header;
  all[1] = singleCounts[command.length] ?? countsOf([command]);
  for (let at = 0; at < command.length; at++) all[2 + at] = command[at]!;
  return all;
}

export interface PlainCommand {
  readonly database: number;
  readonly protocol: 2 | 3;
  readonly args: readonly Uint8Array[];
}

/** Reverses `encodePlainCommand`. Returns undefined for any other transaction. */
export function decodePlainCommand(args: readonly Uint8Array[]): PlainCommand | undefined {
  const header = args[0];
  const counts = args[1];
  if (counts?.length !== 4 || args.length < 3 || readU32(counts, 0) !== args.length - 2) return undefined;
  const database = header![0]!;
  const protocol = header!.length === 5 ? 2 : 3;
  const plain = (protocol === 2 ? plainHeaders : plainResp3Headers)[database];
  if (plain === undefined || (header !== plain && !equalBytes(header!, plain))) return undefined;
  return { database, protocol, args: args.slice(2) };
}

/** The headers of plain commands by database, and their argument counts. */
const plainHeaders: readonly Uint8Array[] = Array.from({ length: DATABASE_COUNT }, (_, database) =>
  Uint8Array.of(database, 0, 0, 0, 0),
);
const plainResp3Headers: readonly Uint8Array[] = plainHeaders.map((header) =>
  Uint8Array.of(...header, 3, 0, 0),
);
const singleCounts: readonly Uint8Array[] = Array.from({ length: 16 }, (_, count) =>
  Uint8Array.of(0, 0, 0, count),
);

function headerOf({
  database,
  watched,
  protocol = 2,
  eventClasses,
  permissions,
  seed,
}: SlotTransaction): Uint8Array {
  const hasMore = protocol === 3 || eventClasses !== 0 || permissions !== undefined || seed !== undefined;
  if (!hasMore && watched.length === 0) return plainHeaders[database]!;
  const writer = transientWriter(64);
  writer.u8(database);
  writer.u32(watched.length);
  for (const key of watched) writeWatchedKey(writer, key);
  // Optional trailing fields.
  if (hasMore) {
    writer.u8(protocol | (seed === undefined ? 0 : hasSeedFlag));
    writer.u16(eventClasses);
    if (seed !== undefined) writer.u32(seed);
    if (permissions !== undefined) writeCallerPermissions(writer, permissions);
  }
  return writer.view();
}

function writeWatchedKey(writer: ByteWriter, { key, context, exists, flushMark }: WatchedKey): void {
  writer.text(key);
  if (exists || flushMark === undefined) {
    writer.u8(exists ? watchedStates.exists : watchedStates.absent);
    writer.blob(context);
  } else {
    writer.u8(watchedStates.absentSinceMark);
    writer.blob(Uint8Array.of(...context, ...flushMark));
  }
}

function readWatchedKey(reader: ByteReader): WatchedKey {
  const key = reader.text();
  const state = reader.u8();
  const bytes = reader.blob();
  if (state !== watchedStates.absentSinceMark)
    return { key, exists: state === watchedStates.exists, context: bytes };
  const end = bytes.length - TIMESTAMP_BYTES;
  if (end < 0) throw malformedError();
  return { key, exists: false, context: bytes.subarray(0, end), flushMark: bytes.subarray(end) };
}

function countsOf(commands: SlotTransaction['commands']): Uint8Array {
  const single = commands.length === 1 ? singleCounts[commands[0]!.length] : undefined;
  if (single !== undefined) return single;
  const counts = transientWriter(4 * commands.length);
  for (const args of commands) counts.u32(args.length);
  return counts.view();
}

/** Returns true if an encoded transaction has watched keys. */
export function isWatched(args: readonly Uint8Array[]): boolean {
  const header = args[0];
  return header !== undefined && (header[1]! | header[2]! | header[3]! | header[4]!) !== 0;
}

/** Returns the index of the command's name if an encoded transaction has exactly one command. */
export function soleCommandAt(args: readonly Uint8Array[]): number | undefined {
  return args[1]?.length === 4 ? 2 : undefined;
}

/** @throws CodedError `protocol` if the arguments are malformed */
export function decodeTransaction(args: readonly Uint8Array[]): SlotTransaction {
  const [header, counts] = args;
  if (header === undefined || counts === undefined) throw malformedError();
  const reader = new ByteReader(header);
  const database = reader.u8();
  if (database >= DATABASE_COUNT) throw malformedError();
  const watched: WatchedKey[] = [];
  for (let left = reader.u32(); left > 0; left--) watched.push(readWatchedKey(reader));
  const flags = reader.remaining > 0 ? reader.u8() : 0;
  const protocol = (flags & ~hasSeedFlag) === 3 ? 3 : 2;
  const eventClasses = reader.remaining > 0 ? reader.u16() : 0;
  const seed = (flags & hasSeedFlag) === 0 ? undefined : reader.u32();
  const permissions = readCallerPermissions(reader);
  const lengths = new ByteReader(counts);
  const commands: (readonly Uint8Array[])[] = [];
  let at = 2;
  while (lengths.remaining > 0) {
    const end = at + lengths.u32();
    if (end === at || end > args.length) throw malformedError();
    commands.push(args.slice(at, end));
    at = end;
  }
  if (at !== args.length) throw malformedError();
  return { database, watched, protocol, eventClasses, permissions, seed, commands };
}

function malformedError(): CodedError {
  return new CodedError('protocol', 'fail', 'malformed transaction request; nothing was written');
}

/** @throws CodedError `invalid` if the result exceeds `bytesMax` */
export function encodeReplies(replies: readonly RespValue[], bytesMax: number): Uint8Array {
  const writer = transientWriter(64);
  // Leave headroom, because the encoder reserves space for the longest possible header.
  writer.bytesMax = 2 * bytesMax;
  try {
    encodeLossless(writer, replies);
    if (writer.length <= bytesMax) return writer.view();
  } catch (error) {
    if (!(error instanceof WriterFull)) throw error;
  }
  throw replyTooLongError(bytesMax);
}

/** The encoding of a single OK, the reply of SET NX. It is neither built nor parsed each time. */
const soleOk = bytesOf('*1\r\n+OK\r\n');

/** Returns the input for `decodeReplies`. @throws CodedError `invalid` if the replies exceed `bytesMax` */
export function packReplies(replies: readonly RespValue[], bytesMax: number): UpdateReply {
  if (areShort(replies)) return replies;
  return replies.length === 1 && replies[0] === OK ? soleOk : encodeReplies(replies, bytesMax);
}

/**
 * Collects the replies of a transaction. A potentially large reply is encoded when the next one is added, so
 * the size limit stops a short transaction that reads a large collection repeatedly before it uses much
 * memory.
 */
export class ReplyList {
  readonly #bytesMax: number;
  #pending: RespValue[] = [];
  /** The encoded replies that precede `#pending`. */
  #writer: ByteWriter | undefined;
  #count = 0;
  /** The segments that precede `#writer`, and their bytes. */
  #segments: (number | Uint8Array)[][] | undefined = undefined;
  #segmentBytes = 0;
  /** Those of the replies that were not encoded when they were added. */
  #plainBytes = 0;

  /** An `EncodedReply` is returned as a segment, and counts towards a higher limit */
  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** @throws CodedError `invalid` if the replies exceed `bytesMax` */
  add(reply: RespValue): void {
    if (reply instanceof EncodedReply) {
      this.#endSegment();
      this.#addSegment([0, ...reply.chunks], reply.length);
      return;
    }
    if (this.#count > 0 && mayBeLarge(this.#pending.at(-1)!)) this.#encodePending();
    if (this.#plainBytes + (this.#writer?.length ?? 0) > decodedBytesMax && isAggregate(reply)) {
      this.#addUndecoded(reply);
      return;
    }
    this.addDecoded(reply);
  }

  /** Like `add`, for a value that the origin must read. */
  addDecoded(reply: RespValue): void {
    this.#pending.push(reply);
    this.#count++;
  }

  /** Adds a reply as a long one, which the origin passes to its client without decoding it. */
  #addUndecoded(reply: RespValue): void {
    this.#endSegment();
    this.#pending = [reply];
    const encoded = this.#encodePending();
    this.#writer = undefined;
    this.#plainBytes += encoded.length;
    this.#addSegment([0, encoded], encoded.length);
  }

  #endSegment(): void {
    if (this.#count === 0) return;
    const encoded = this.#encodePending();
    this.#plainBytes += encoded.length;
    this.#addSegment([this.#count, encoded], encoded.length);
    this.#writer = undefined;
    this.#count = 0;
  }

  #addSegment(segment: (number | Uint8Array)[], bytes: number): void {
    this.#segmentBytes += bytes;
    if (this.#segmentBytes > LONG_REPLY_BYTES_MAX) throw replyTooLongError(LONG_REPLY_BYTES_MAX);
    this.#segments ??= [];
    this.#segments.push(segment);
  }

  /** Returns the input for `decodeReplies`. @throws CodedError `invalid` if the replies exceed `bytesMax` */
  end(): UpdateReply {
    if (this.#segments !== undefined) {
      this.#endSegment();
      return this.#segments;
    }
    const pending = this.#pending;
    if (this.#writer === undefined) return packReplies(pending, this.#bytesMax);
    const encoded = this.#encodePending();
    const writer = transientWriter(encoded.length + 64);
    writeArrayHeader(writer, this.#count);
    writer.raw(encoded);
    if (writer.length > this.#bytesMax) throw replyTooLongError(this.#bytesMax);
    return writer.view();
  }

  #encodePending(): Uint8Array {
    this.#writer ??= transientWriter(64);
    const writer = this.#writer;
    writer.bytesMax = 2 * this.#bytesMax;
    try {
      for (const reply of this.#pending) encodeLossless(writer, reply);
    } catch (error) {
      throw error instanceof WriterFull ? replyTooLongError(this.#bytesMax) : error;
    }
    if (this.#plainBytes + writer.length > this.#bytesMax) throw replyTooLongError(this.#bytesMax);
    this.#pending = [];
    return writer.view();
  }
}

/** The most bytes of replies whose lists the origin decodes. Their elements take up to 20 times as much heap. */
const decodedBytesMax = 1024 * 1024;

function isAggregate(reply: RespValue): boolean {
  if (Array.isArray(reply)) return reply.length > 0;
  return reply instanceof MapReply || reply instanceof SetReply || reply instanceof PackedReply;
}

function mayBeLarge(reply: RespValue): boolean {
  if (reply instanceof Uint8Array) return reply.length > 256;
  return typeof reply === 'object' && reply !== null && !(reply instanceof SimpleString);
}

/** The largest total size of replies that are returned without RESP encoding. */
const shortBytesMax = 65_536;

/**
 * Returns true if the replies need no encoding: only integers, short strings and nulls, as most write
 * commands return.
 */
function areShort(replies: readonly RespValue[]): replies is readonly (number | Uint8Array | null)[] {
  let bytes = 0;
  for (const reply of replies) {
    if (reply instanceof Uint8Array) bytes += reply.length;
    else if (reply !== null && typeof reply !== 'number') return false;
  }
  return bytes <= shortBytesMax;
}

type Segment = readonly [count: number, ...chunks: Uint8Array[]];

function repliesOfSegment([count, ...chunks]: Segment): readonly RespValue[] {
  if (count === 0) return [new EncodedReply(chunks)];
  const parser = new ReplyParser(OWN_REPLY_LIMITS);
  parser.push(chunks[0]!);
  return Array.from({ length: count }, () => parser.next() ?? null);
}

export function decodeReplies(reply: UpdateReply): readonly RespValue[] {
  if (!(reply instanceof Uint8Array)) {
    const list = reply as readonly (number | Uint8Array | null)[] | readonly Segment[];
    return Array.isArray(list[0]) ? (list as readonly Segment[]).flatMap(repliesOfSegment) : list;
  }
  if (equalBytes(reply, soleOk)) return [OK];
  const parser = new ReplyParser(OWN_REPLY_LIMITS);
  parser.push(reply);
  const replies = parser.next();
  if (!isArrayValue(replies))
    throw new CodedError('protocol', 'unknown', 'the reply to a transaction was not an array');
  return replies;
}
