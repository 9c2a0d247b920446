/**
 * The rows of the change feed. A row holds consecutive records of one leader. Its key and its timestamp both encode its position, so
 * the rows of a slot sort by position, and one timestamp can mark all older rows as dead. A large row is stored in fragments.
 *
 *   key:      `FEED_KEY_PREFIX` | hash tag | u48 time | u16 logical | u16 fragment
 *   value:    u16 number of fragments | this fragment of the content
 *   content:  u48 wall-clock time | for each record: blob commands
 *   command:  u8 database | u8 index in `COMMAND_NAMES` | u32 count | for each argument: blob, or a large value
 *   large value:  u32 length + 2^31 | room for the header of a row | the value
 *
 * With its header filled in, a large value is the row of its key. A log entry and the disk then hold that row and the record once.
 */

import { ByteReader, type ByteString, ByteWriter, bytesOf, readU16, transientWriter } from '../base/bytes.ts';
import { STEP_ITEMS, type Steps } from '../base/steps.ts';
import type { HlcReading } from '../causality/hlc.ts';
import { FEED_KEY_PREFIX, hashTagOf } from '../ring/internal-keys.ts';
import { type FeedPosition, POSITION_MAX, positionAt, readingOf, slotOfPosition } from './feed-position.ts';
import { makeRowKey, type RowKey, rowKeySlot, rowKeyUserKey } from './key.ts';
import {
  encodeRow,
  encodeTimestamp,
  KIND_STRING,
  ROW_HEADER_BYTES,
  type Row,
  rowActor,
  rowCounter,
  rowLogical,
  rowTime,
  type Timestamp,
} from './row.ts';

/** All commands that records contain. The indexes are stored, so append only. */
export const COMMAND_NAMES = [
  'SET',
  'SETRANGE',
  'DEL',
  'PEXPIREAT',
  'PERSIST',
  'HSET',
  'HDEL',
  'HPEXPIREAT',
  'SADD',
  'SREM',
  'ZADD',
  'ZREM',
  'LPUSH',
  'RPUSH',
  'LPOP',
  'RPOP',
  'LSET',
  'LINSERT',
  'LREM',
  'XADD',
  'XDEL',
  'XTRIM',
  'XSETID',
  'XGROUP',
  'XCLAIM',
  'XACK',
  'FLUSHDB',
  'FLUSHALL',
  'JSON.SET',
  'JSON.DEL',
  'JSON.ARRINSERT',
  'JSON.STRAPPEND',
] as const;

export type CommandName = (typeof COMMAND_NAMES)[number];

/** A Redis command on at most one key, whose effect depends on neither chance nor the time of its execution. */
export interface FeedCommand {
  readonly database: number;
  readonly name: CommandName;
  /** Without the name. Each access may decode them again. */
  readonly args: readonly Uint8Array[];
}

/** The effects of one command, transaction or script. */
export interface FeedRecord {
  readonly position: FeedPosition;
  /** The leader's wall-clock time when it ran, in Unix milliseconds. */
  readonly time: number;
  readonly commands: readonly FeedCommand[];
}

export interface StoredRecord extends FeedRecord {
  /** Its size in its row. */
  readonly bytes: number;
}

/** A command with more arguments decodes them on demand. A million of them would take over 100 MiB of the heap. */
const decodedArgumentsMax = 16;

export const FRAGMENT_MAX = 0xffff;
const fragmentBytes = 512 * 1024;
/** The end of a key, after its hash tag. */
const readingBytes = 10;
const largeValueFlag = 2 ** 31;
/** Where the records begin in the first fragment. */
export const RECORDS_AT: number = ROW_HEADER_BYTES + 2 + 6;
/** For a shorter value, sharing its bytes would not pay. */
export const LARGE_VALUE_BYTES_MIN = 512;

export function isFeedRowKey(rowKey: RowKey): boolean {
  return rowKey.charCodeAt(2) === 0xff && rowKey.startsWith(FEED_KEY_PREFIX, 2);
}

/** Returns the key of a fragment. Between two readings lie the keys of all rows in between. */
export function feedRowKeyOf(slot: number, { time, logical }: HlcReading, fragment: number): RowKey {
  const high = Math.floor(time / 2 ** 24);
  const low = time % 2 ** 24;
  const reading: ByteString = String.fromCharCode(
    ...[high >> 16, (high >> 8) & 0xff, high & 0xff, low >> 16, (low >> 8) & 0xff, low & 0xff],
    ...[logical >> 8, logical & 0xff, fragment >> 8, fragment & 0xff],
  );
  return makeRowKey(FEED_KEY_PREFIX + hashTagOf(slot) + reading);
}

/** The inverse of `feedRowKeyOf`. */
export function positionOfRowKey(rowKey: RowKey): FeedPosition {
  const reader = new ByteReader(bytesOf(rowKeyUserKey(rowKey).slice(-readingBytes)));
  return positionAt({ time: reader.u48(), logical: reader.u16() }, rowKeySlot(rowKey));
}

/** Returns a key above all of the feed's rows in a slot, and below its later keys. */
export function endOfFeedRows(slot: number): RowKey {
  return feedRowKeyOf(slot, readingOf(POSITION_MAX), FRAGMENT_MAX);
}

/** Returns where a scan for the keys of clients continues after a row. It skips the rest of a slot's feed, which may be large. */
export function keyScanFrom(last: RowKey): RowKey {
  return isFeedRowKey(last) ? endOfFeedRows(rowKeySlot(last)) : `${last}\x00`;
}

/** Returns the timestamp at or below which the rows up to a position lie. @param position that of a row */
export function timestampAt(position: FeedPosition): Timestamp {
  return encodeTimestamp({ ...readingOf(position), actor: slotOfPosition(position), counter: FRAGMENT_MAX });
}

/** @param header at least the header of a row */
export function positionOfRow(header: Row): FeedPosition {
  return positionAt({ time: rowTime(header), logical: rowLogical(header) }, rowActor(header));
}

export function fragmentOfRow(header: Row): number {
  return rowCounter(header);
}

export function isLastFragment(row: Row): boolean {
  return fragmentOfRow(row) + 1 === readU16(row, ROW_HEADER_BYTES);
}

/** Returns the fragments of one row. @param records encoded, in one or several pieces */
export function encodeFeedRow(
  slot: number,
  reading: HlcReading,
  wall: number,
  records: readonly Uint8Array[],
): { readonly rowKey: RowKey; readonly row: Row }[] {
  const contentBytes = records.reduce((sum, { length }) => sum + length, 6);
  const count = Math.ceil(contentBytes / fragmentBytes);
  const fragments: { readonly rowKey: RowKey; readonly row: Row }[] = [];
  // All fragments pass through one buffer, which saves a large record a whole copy.
  const writer = transientWriter(2 + Math.min(contentBytes, fragmentBytes));
  const endFragment = (): void => {
    const rowKey = feedRowKeyOf(slot, reading, fragments.length);
    const timestamp = { ...reading, actor: slot, counter: fragments.length };
    const row = encodeRow(rowKey, { kind: KIND_STRING, value: writer.view(), expireAt: 0 }, timestamp);
    fragments.push({ rowKey, row });
    writer.length = 2;
  };
  writer.u16(count);
  writer.u48(Math.floor(wall));
  for (let piece of records) {
    for (let room = 2 + fragmentBytes - writer.length; piece.length > room; room = fragmentBytes) {
      writer.raw(piece.subarray(0, room));
      piece = piece.subarray(room);
      endFragment();
    }
    writer.raw(piece);
  }
  endFragment();
  return fragments;
}

/** Returns the records of a row. They refer to its bytes. @param fragments all of them, in order */
export function* decodeFeedRow(fragments: readonly Row[]): Steps<StoredRecord[]> {
  const reader = new ByteReader(yield* contentOf(fragments));
  const time = reader.u48();
  const records: Pick<StoredRecord, 'bytes' | 'commands'>[] = [];
  for (let count = 0; reader.remaining > 0;) {
    const own = reader.blobReader();
    const commands: FeedCommand[] = [];
    records.push({ bytes: own.remaining, commands });
    while (own.remaining > 0) {
      commands.push(readCommand(own));
      if (++count % STEP_ITEMS === 0) yield;
    }
  }
  const last = positionOfRow(fragments[0]!);
  const first = last.sequence - records.length + 1;
  return records.map(({ bytes, commands }, at) => ({
    position: { time: last.time, sequence: first + at },
    time,
    commands,
    bytes,
  }));
}

function* contentOf(fragments: readonly Row[]): Steps<Uint8Array> {
  const pieces = fragments.map((row) => row.subarray(ROW_HEADER_BYTES + 2));
  if (pieces.length === 1) return pieces[0]!;
  const writer = new ByteWriter(pieces.reduce((sum, { length }) => sum + length, 0));
  for (const piece of pieces) {
    writer.raw(piece);
    yield;
  }
  return writer.view();
}

/** Begins a command. The caller then writes each argument as a blob. */
export function writeCommandHeader(
  writer: ByteWriter,
  database: number,
  name: CommandName,
  argumentCount: number,
): void {
  writer.u8(database);
  writer.u8(COMMAND_NAMES.indexOf(name));
  writer.u32(argumentCount);
}

/** Writes an argument, and returns the offset of the room before it. */
export function writeLargeValue(writer: ByteWriter, value: Uint8Array): number {
  writer.u32(largeValueFlag + value.length);
  const at = writer.length;
  writer.raw(emptyHeader);
  writer.raw(value);
  return at;
}

const emptyHeader = new Uint8Array(ROW_HEADER_BYTES);

/** Moves the reader to the bytes of an argument, and returns their length. */
function beginArgument(reader: ByteReader): number {
  const length = reader.u32();
  if (length >= largeValueFlag) reader.skip(ROW_HEADER_BYTES);
  return length % largeValueFlag;
}

function readArguments(reader: ByteReader, count: number): Uint8Array[] {
  const args = new Array<Uint8Array>(count);
  for (let at = 0; at < count; at++) args[at] = reader.raw(beginArgument(reader));
  return args;
}

function readCommand(reader: ByteReader): FeedCommand {
  const database = reader.u8();
  const name = COMMAND_NAMES[reader.u8()]!;
  const count = reader.u32();
  if (count <= decodedArgumentsMax) return { database, name, args: readArguments(reader, count) };
  const { bytes, offset } = reader;
  for (let left = count; left > 0; left--) reader.skip(beginArgument(reader));
  return {
    database,
    name,
    get args() {
      return readArguments(new ByteReader(bytes, offset), count);
    },
  };
}
