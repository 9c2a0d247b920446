/**
 * Bitmap commands: SETBIT, GETBIT, BITCOUNT, BITPOS and BITFIELD. Bit 0 is the most significant bit of the first byte.
 */

import { byteString } from '../../base/bytes.ts';
import { runToEnd, type Steps } from '../../base/steps.ts';
import type { ValuesView } from '../../node/api/api.ts';
import { parseSafeInteger } from '../../resp/number.ts';
import type { RespValue } from '../../resp/value.ts';
import { STRING_STEP_BYTES, type StringBytes } from '../../rows/chunked-string.ts';
import { clampedIntegerOf, integerOf, isWord, refuse, syntaxError } from '../arguments.ts';
import { replyAfterSteps } from '../collections/long-commands.ts';
import { errorReply, replyOrRefusal } from '../error-replies.ts';
import { emit, updating } from '../execution/updates.ts';
import { changeRanges, readRanges, STRING_EMPTY } from '../strings/ranges.ts';
import type { Call, HandlerTable } from '../table/command.ts';
import { executeUpdate } from '../transactions/send.ts';
import { bitop } from './bitop.ts';
import { applyToString, bitAt, type FieldOperation, lengthNeeded } from './fields.ts';

const errorOffset = errorReply('ERR bit offset is not an integer or out of range');
const errorBit = errorReply('ERR bit is not an integer or out of range');
const errorBitArgument = errorReply('ERR The bit argument must be 1 or 0.');
const errorType = errorReply(
  'ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.',
);
const errorOverflow = errorReply('ERR Invalid OVERFLOW type specified');
const errorReadOnly = errorReply('ERR BITFIELD_RO only supports the GET subcommand');
/** A string has at most 512 MiB. */
const bitsMax = 2 ** 32;

/**
 * Parses a bit offset.
 * @param bits the field width, which multiplies an offset of the form `#2`
 */
function offsetOf(bytes: Uint8Array, bits = 0): number {
  const text = byteString(bytes);
  const isInFields = bits > 0 && text.startsWith('#');
  const given = parseSafeInteger(isInFields ? bytes.subarray(1) : bytes) ?? -1;
  const at = isInFields ? given * bits : given;
  return at < 0 || at >= bitsMax ? refuse(errorOffset) : at;
}

/** Executes operations of which at least one writes, and returns their results. */
function writeFields(
  call: Call,
  view: ValuesView,
  operations: readonly FieldOperation[],
): readonly (bigint | null)[] {
  const results = changeRanges(call, view, lengthNeeded(operations), (string) =>
    operations.map((operation) => applyToString(string, operation)),
  );
  if (operations.some((operation, at) => isWrite(operation) && results[at] !== null)) emit(call, 'setbit');
  return results;
}

function setbit(call: Call, view: ValuesView): RespValue {
  const at = offsetOf(call.args[2]!);
  const bit = byteString(call.args[3]!);
  if (bit !== '0' && bit !== '1') refuse(errorBit);
  const operation = { name: 'SET', type: 'u1', at, operand: BigInt(bit), overflowMode: 'WRAP' } as const;
  return Number(writeFields(call, view, [operation])[0]);
}

function getbit(call: Call): void {
  const at = offsetOf(call.args[2]!);
  const byte = Math.floor(at / 8);
  readRanges(call, (string = STRING_EMPTY) => call.reply(bitAt(string.read(byte, byte + 1), at % 8)));
}

/**
 * Converts an inclusive range of bytes or bits to a half-open range of bits. Negative indices count from the
 * end.
 */
function rangeOf(
  length: number,
  start: number,
  end: number,
  isBits: boolean,
): readonly [from: number, to: number] {
  const size = isBits ? length * 8 : length;
  const resolveIndex = (at: number): number => Math.max(0, at < 0 ? size + at : at);
  const first = resolveIndex(start);
  const last = Math.min(resolveIndex(end), size - 1);
  if (first > last) return [0, 0];
  return isBits ? [first, last + 1] : [first * 8, last * 8 + 8];
}

/** Parses the optional `BYTE|BIT` argument, and returns true for `BIT`. */
function isBitUnit(args: readonly Uint8Array[], at: number): boolean {
  const unit = args[at];
  if (unit === undefined || isWord(unit, 'BYTE')) return false;
  return isWord(unit, 'BIT') || syntaxError();
}

/** Returns the number of set bits, by adding them in pairs, then in fours, then in bytes. */
function onesOf(word: number): number {
  const pairs = (word - ((word >>> 1) & 0x5555_5555)) | 0;
  const fours = (pairs & 0x3333_3333) + ((pairs >>> 2) & 0x3333_3333);
  return Math.imul((fours + (fours >>> 4)) & 0x0f0f_0f0f, 0x0101_0101) >>> 24;
}

/** Returns the number of set bits in 32-bit words. Carry-save adders reduce each four words to one (Harley and Seal). */
function onesOfWords(view: DataView, start: number, words: number): number {
  const end = start + 4 * words;
  let at = start;
  let ones = 0;
  let twos = 0;
  let fours = 0;
  for (; at + 16 <= end; at += 16) {
    const a = view.getInt32(at, true);
    const b = view.getInt32(at + 4, true);
    const c = view.getInt32(at + 8, true);
    const d = view.getInt32(at + 12, true);
    const firstCarry = (a & b) | ((a ^ b) & ones);
    ones ^= a ^ b;
    const secondCarry = (c & d) | ((c ^ d) & ones);
    ones ^= c ^ d;
    fours += onesOf((firstCarry & secondCarry) | ((firstCarry ^ secondCarry) & twos));
    twos ^= firstCarry ^ secondCarry;
  }
  let count = 4 * fours + 2 * onesOf(twos) + onesOf(ones);
  for (; at < end; at += 4) count += onesOf(view.getInt32(at, true));
  return count;
}

/** The range arguments of BITCOUNT and BITPOS. They are parsed only if the key exists. */
interface RangeArguments {
  readonly start: number;
  readonly end: number;
  readonly isBits: boolean;
}

/**
 * Replies with the result of `count` over a range of the string, or with `none` if the key does not exist.
 */
function replyForRange(
  call: Call,
  parseRange: (args: readonly Uint8Array[]) => RangeArguments,
  none: number,
  count: (string: StringBytes, part: RangeArguments) => Steps<number>,
): void {
  function* counted(string: StringBytes): Steps<number> {
    return yield* count(string, parseRange(call.args));
  }
  readRanges(call, (string) => {
    if (string === undefined) call.reply(none);
    else if (string.length > STRING_STEP_BYTES) replyAfterSteps(call, counted(string));
    else call.reply(replyOrRefusal(() => runToEnd(counted(string))));
  });
}

/** A piece of a string, and a half-open range of its bits. */
interface Piece {
  readonly bytes: Uint8Array;
  /** The position of its first bit in the string. */
  readonly base: number;
  readonly from: number;
  readonly to: number;
}

/** Reads the pieces that cover a half-open range of bits, as they are needed. Each is the work of at most one step. */
function* piecesOf(string: StringBytes, from: number, to: number): Generator<Piece> {
  const end = Math.ceil(to / 8);
  // The pieces start small, because BITPOS often stops in the first.
  let size = 1024;
  for (let at = Math.floor(from / 8); at < end; size = Math.min(2 * size, STRING_STEP_BYTES)) {
    const bytes = string.read(at, Math.min(at + size, end));
    const base = at * 8;
    yield { bytes, base, from: Math.max(from - base, 0), to: Math.min(to - base, bytes.length * 8) };
    at += size;
  }
}

function countOnes({ bytes, from, to }: Piece): number {
  let count = 0;
  let at = from;
  for (; at < to && at % 8 !== 0; at++) count += bitAt(bytes, at);
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const words = (to - at) >>> 5;
  count += onesOfWords(view, at >>> 3, words);
  for (at += 32 * words; at < to; at++) count += bitAt(bytes, at);
  return count;
}

/** Returns the position in the string of the piece's first bit with this value, if any. */
function findBit({ bytes, base, from, to }: Piece, bit: number): number | undefined {
  const skipped = bit === 0 ? 0xff : 0;
  const end = Math.ceil(to / 8);
  for (let byte = Math.floor(from / 8); byte < end; byte++) {
    if (bytes[byte] === skipped) continue;
    for (let at = Math.max(from, byte * 8); at < Math.min(to, byte * 8 + 8); at++)
      if (bitAt(bytes, at) === bit) return base + at;
  }
  return undefined;
}

function parseBitcountRange(args: readonly Uint8Array[]): RangeArguments {
  if (args.length === 3 || args.length > 5) syntaxError();
  const [start, end] = args.length === 2 ? [0, -1] : [clampedIntegerOf(args[2]!), clampedIntegerOf(args[3]!)];
  return { start, end, isBits: isBitUnit(args, 4) };
}

function bitcount(call: Call): void {
  replyForRange(call, parseBitcountRange, 0, function* (value, { start, end, isBits }) {
    const isBackwards = start < 0 && end < 0 && start > end;
    const [from, to] = isBackwards ? [0, 0] : rangeOf(value.length, start, end, isBits);
    let count = 0;
    for (const piece of piecesOf(value, from, to)) {
      if (piece.base > from) yield;
      count += countOnes(piece);
    }
    return count;
  });
}

function parseBitposRange(args: readonly Uint8Array[]): RangeArguments {
  if (args.length > 6) syntaxError();
  const start = args[3] === undefined ? 0 : clampedIntegerOf(args[3]);
  const isBits = isBitUnit(args, 5);
  return { start, end: args[4] === undefined ? -1 : clampedIntegerOf(args[4]), isBits };
}

function bitpos(call: Call): void {
  const { args } = call;
  const wanted = byteString(args[2]!);
  if (parseSafeInteger(args[2]!) === undefined) clampedIntegerOf(args[2]!);
  if (wanted !== '0' && wanted !== '1') refuse(errorBitArgument);
  const bit = Number(wanted);
  replyForRange(call, parseBitposRange, bit === 0 ? 0 : -1, function* (value, { start, end, isBits }) {
    const [from, to] = rangeOf(value.length, start, end, isBits);
    for (const piece of piecesOf(value, from, to)) {
      if (piece.base > from) yield;
      const found = findBit(piece, bit);
      if (found !== undefined) return found;
    }
    // The string counts as padded with zeros, unless the client gave an end.
    return bit === 0 && args[4] === undefined && from < to ? value.length * 8 : -1;
  });
}

function isWrite({ name }: FieldOperation): boolean {
  return name !== 'GET';
}

/** Parses the operations of BITFIELD. */
function operationsOf(args: readonly Uint8Array[], isReadOnly: boolean): readonly FieldOperation[] {
  const operations: FieldOperation[] = [];
  let overflowMode = 'WRAP';
  for (let at = 2; at < args.length;) {
    const name = byteString(args[at]!).toUpperCase();
    if (name === 'OVERFLOW' && args[at + 1] !== undefined) {
      overflowMode = byteString(args[at + 1]!).toUpperCase();
      if (!['WRAP', 'SAT', 'FAIL'].includes(overflowMode)) refuse(errorOverflow);
      at += 2;
      continue;
    }
    if (name !== 'GET' && name !== 'SET' && name !== 'INCRBY') return syntaxError();
    const count = name === 'GET' ? 3 : 4;
    if (at + count > args.length) syntaxError();
    const type = byteString(args[at + 1]!);
    const bits = /^[iu][1-9]\d?$/.test(type) ? Number(type.slice(1)) : 0;
    if (bits === 0 || bits > (type.startsWith('i') ? 64 : 63)) refuse(errorType);
    const offset = offsetOf(args[at + 2]!, bits);
    const given = count === 4 ? BigInt(integerOf(args[at + 3]!)) : 0n;
    // For an unsigned field, Redis treats a negative value as an overflow.
    const operand = name === 'SET' && type.startsWith('u') ? BigInt.asUintN(64, given) : given;
    operations.push({ name, type, at: offset, operand, overflowMode });
    at += count;
  }
  if (isReadOnly && operations.some(isWrite)) refuse(errorReadOnly);
  return operations;
}

function readFields(call: Call, operations: readonly FieldOperation[]): void {
  readRanges(call, (string = STRING_EMPTY) =>
    call.reply(operations.map((operation) => applyToString(string, operation))),
  );
}

function bitfield(call: Call): void {
  const operations = operationsOf(call.args, false);
  const { view } = call.data;
  if (!operations.some(isWrite)) readFields(call, operations);
  else if (view === undefined) executeUpdate(call);
  else call.reply(writeFields(call, view, operations));
}

export const BITMAP_HANDLERS: HandlerTable = {
  setbit: updating(setbit),
  getbit,
  bitcount,
  bitpos,
  bitop,
  bitfield,
  bitfield_ro: (call) => readFields(call, operationsOf(call.args, true)),
};
