/**
 * A transaction on its way to the coordinator of its slot, and the replies on their way back.
 *
 * The arguments of the program `exec`: the database and what was watched, how many arguments each command has, and then all these
 * arguments one after the other. They are part of the protocol between nodes: change them only by adding. The reply is an
 * array of the replies in RESP3, or null where something that was watched has changed. Short ones are answered as they are.
 */

import { ByteReader, type ByteString, type ByteWriter, briefWriter, WriterFull } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { UpdateReply } from '../../node/api/api.ts';
import { encodeReply, writeArrayHeader } from '../../resp/encoder.ts';
import { REPLY_LIMITS_DEFAULT, ReplyParser } from '../../resp/reply-parser.ts';
import { NULL_ARRAY, type RespValue, SimpleString } from '../../resp/value.ts';
import { DATABASE_COUNT } from '../../ring/databases.ts';
import { type CallerRights, readCallerRights, writeCallerRights } from '../scripting/caller.ts';

/** The name of the program. */
export const EXEC_PROGRAM = 'exec';

/** A key as WATCH saw it. */
export interface WatchedKey {
  readonly key: ByteString;
  /** `Versions.context`. */
  readonly context: Uint8Array;
  /** A context stays the same when a value expires. */
  readonly isThere: boolean;
}

export interface SlotTransaction {
  /** Of the commands; the keys that are watched say it themselves. */
  readonly database: number;
  readonly watched: readonly WatchedKey[];
  /** Of the connection, left out for 2: some replies have another form in 3, not just other types. */
  readonly protocol?: 2 | 3;
  /** See `KeysApi`. */
  readonly eventClasses: number;
  /** See `ScriptRun`: for scripts in it. */
  readonly rights?: CallerRights | undefined;
  /** The name of each command and its arguments. */
  readonly commands: readonly (readonly Uint8Array[])[];
}

export function encodeTransaction(transaction: SlotTransaction): readonly Uint8Array[] {
  const { commands } = transaction;
  const all = [headOf(transaction), countsOf(commands)];
  for (const args of commands) for (const arg of args) all.push(arg);
  return all;
}

/** Each change of a collection is a transaction of one command, so the usual heads and counts are made once: by database, and by count. */
const plainHeads: readonly Uint8Array[] = Array.from({ length: DATABASE_COUNT }, (_, database) =>
  Uint8Array.of(database, 0, 0, 0, 0),
);
const singleCounts: readonly Uint8Array[] = Array.from({ length: 16 }, (_, count) =>
  Uint8Array.of(0, 0, 0, count),
);

function headOf({ database, watched, protocol = 2, eventClasses, rights }: SlotTransaction): Uint8Array {
  const hasMore = protocol === 3 || eventClasses !== 0 || rights !== undefined;
  if (!hasMore && watched.length === 0) return plainHeads[database]!;
  const writer = briefWriter(64);
  writer.u8(database);
  writer.u32(watched.length);
  for (const { key, context, isThere } of watched) {
    writer.text(key);
    writer.u8(isThere ? 1 : 0);
    writer.blob(context);
  }
  // Released nodes read no further.
  if (hasMore) {
    writer.u8(protocol);
    writer.u16(eventClasses);
    if (rights !== undefined) writeCallerRights(writer, rights);
  }
  return writer.view();
}

function countsOf(commands: SlotTransaction['commands']): Uint8Array {
  const single = commands.length === 1 ? singleCounts[commands[0]!.length] : undefined;
  if (single !== undefined) return single;
  const counts = briefWriter(4 * commands.length);
  for (const args of commands) counts.u32(args.length);
  return counts.view();
}

/** Whether a transaction depends on keys that were watched. */
export function isWatched([head]: readonly Uint8Array[]): boolean {
  if (head === undefined) return false;
  const reader = new ByteReader(head);
  reader.u8(); // the database
  return reader.u32() > 0;
}

/** @throws CodedError `protocol` for what `encodeTransaction` never makes. */
export function decodeTransaction(args: readonly Uint8Array[]): SlotTransaction {
  const [head, counts] = args;
  if (head === undefined || counts === undefined) throw broken();
  const reader = new ByteReader(head);
  const database = reader.u8();
  if (database >= DATABASE_COUNT) throw broken();
  const watched: WatchedKey[] = [];
  for (let left = reader.u32(); left > 0; left--) {
    const key = reader.text();
    const isThere = reader.u8() === 1;
    watched.push({ key, isThere, context: reader.blob() });
  }
  const protocol = reader.remaining > 0 && reader.u8() === 3 ? 3 : 2;
  const eventClasses = reader.remaining > 0 ? reader.u16() : 0;
  const rights = readCallerRights(reader);
  const lengths = new ByteReader(counts);
  const commands: (readonly Uint8Array[])[] = [];
  let at = 2;
  while (lengths.remaining > 0) {
    const end = at + lengths.u32();
    if (end === at || end > args.length) throw broken();
    commands.push(args.slice(at, end));
    at = end;
  }
  if (at !== args.length) throw broken();
  return { database, watched, protocol, eventClasses, rights, commands };
}

function broken(): CodedError {
  return new CodedError('protocol', 'fail', 'a transaction that makes no sense; nothing was written');
}

/** Replies of our own nodes: a script may answer with long lines, and with tables deep in each other. */
const replyLimits = {
  ...REPLY_LIMITS_DEFAULT,
  depthMax: 256,
  lineBytesMax: REPLY_LIMITS_DEFAULT.bulkBytesMax,
};

/** @throws CodedError `invalid` for more than `bytesMax` */
export function encodeReplies(replies: readonly RespValue[], bytesMax: number): Uint8Array {
  const writer = briefWriter(64);
  // Room is made for the longest header there is.
  writer.bytesMax = 2 * bytesMax;
  try {
    writeList(writer, replies);
    if (writer.length <= bytesMax) return writer.view();
  } catch (error) {
    if (!(error instanceof WriterFull)) throw error;
  }
  throw tooLong(bytesMax);
}

function tooLong(bytesMax: number): CodedError {
  const message = `the answer would be more than ${bytesMax} bytes; nothing was written; ask for less at a time`;
  return new CodedError('invalid', 'fail', message);
}

/**
 * The replies of a transaction, as they come. One that may be large is encoded when the next comes: so it is noticed in time
 * that a short command asks for a large collection again and again.
 */
export class ReplyList {
  readonly #bytesMax: number;
  #held: RespValue[] = [];
  /** Those before the ones that are held. */
  #writer: ByteWriter | undefined;
  #count = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** @throws CodedError `invalid` for more than `bytesMax` */
  add(reply: RespValue): void {
    if (this.#count > 0 && mayBeLarge(this.#held.at(-1)!)) this.#encodeHeld();
    this.#held.push(reply);
    this.#count++;
  }

  /** What `decodeReplies` reads. @throws CodedError `invalid` for more than `bytesMax` */
  end(): UpdateReply {
    const held = this.#held;
    if (this.#writer === undefined) return areShort(held) ? held : encodeReplies(held, this.#bytesMax);
    const encoded = this.#encodeHeld();
    const writer = briefWriter(encoded.length + 64);
    writeArrayHeader(writer, this.#count);
    writer.raw(encoded);
    if (writer.length > this.#bytesMax) throw tooLong(this.#bytesMax);
    return writer.view();
  }

  #encodeHeld(): Uint8Array {
    this.#writer ??= briefWriter(64);
    const writer = this.#writer;
    writer.bytesMax = 2 * this.#bytesMax;
    try {
      writeItems(writer, this.#held);
    } catch (error) {
      throw error instanceof WriterFull ? tooLong(this.#bytesMax) : error;
    }
    if (writer.length > this.#bytesMax) throw tooLong(this.#bytesMax);
    this.#held = [];
    return writer.view();
  }
}

function mayBeLarge(reply: RespValue): boolean {
  if (reply instanceof Uint8Array) return reply.length > 256;
  return typeof reply === 'object' && reply !== null && !(reply instanceof SimpleString);
}

function writeList(writer: ByteWriter, replies: readonly RespValue[]): void {
  writeArrayHeader(writer, replies.length);
  writeItems(writer, replies);
}

function writeItems(writer: ByteWriter, replies: readonly RespValue[]): void {
  for (const reply of replies) {
    // Who is answered in RESP2 tells no array from no value.
    if (isList(reply)) writeList(writer, reply);
    else encodeReply(writer, reply, reply === NULL_ARRAY ? 2 : 3);
  }
}

/** Bytes of replies that are answered as they are. */
const shortBytesMax = 65_536;

/** Whether replies need not be encoded: numbers, values and nothing. Most are, of commands that change something. */
function areShort(replies: readonly RespValue[]): replies is readonly (number | Uint8Array | null)[] {
  let bytes = 0;
  for (const reply of replies) {
    if (reply instanceof Uint8Array) bytes += reply.length;
    else if (reply !== null && typeof reply !== 'number') return false;
  }
  return bytes <= shortBytesMax;
}

export function decodeReplies(answered: UpdateReply): readonly RespValue[] {
  if (!(answered instanceof Uint8Array)) return answered as readonly (number | Uint8Array | null)[];
  const parser = new ReplyParser(replyLimits);
  parser.push(answered);
  const replies = parser.next();
  if (!isList(replies))
    throw new CodedError('protocol', 'unknown', 'a transaction was answered with no array');
  return replies;
}

function isList(value: RespValue | undefined): value is readonly RespValue[] {
  return Array.isArray(value);
}
