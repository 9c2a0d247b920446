/**
 * Encodes reply values as RESP2 or RESP3.
 *
 * Replies are appended to the connection's writer, which goes to the socket in one write. For speed, space is
 * reserved once per reply, lengths are written digit by digit, and constants are copied from pre-encoded
 * arrays. `encodeReply` accepts any value; a handler that knows the type can call `writeBulk` and the others
 * directly.
 */

import { assertInCommand, CommandAssertionError } from '../base/assert.ts';
import { type ByteWriter, utf8Bytes } from '../base/bytes.ts';
import { extentOf, type Spans } from '../base/spans.ts';
import { fitsInteger64, formatDouble, writeDigits } from './number.ts';
import {
  type ErrorReply,
  isArrayValue,
  type MapReply,
  NULL_ARRAY,
  NULL_ARRAY_RESP2,
  NULL_RESP2,
  NULL_RESP3,
  type PackedReply,
  type RespValue,
  type VerbatimReply,
} from './value.ts';

/** The RESP version of a connection. */
export type Protocol = 2 | 3;

const CR = 0x0d;
const LF = 0x0a;
const MINUS = 0x2d;
const DOLLAR = 0x24;
const COLON = 0x3a;
const STAR = 0x2a;
const PERCENT = 0x25;
const TILDE = 0x7e;
const GREATER = 0x3e;
const EQUALS = 0x3d;
/** A type byte, ten digits, CR LF. */
const headerBytesMax = 13;
/** Up to this length a loop is faster than `set`. */
const loopBytesMax = 32;
const int31 = 0x8000_0000;

/** Shorter arrays are not worth a lookup in the encoding cache. */
const cachedItemsMin = 64;
/** Cached encodings, per protocol, of long replies that are sent to many clients. */
const encodingCache: WeakMap<readonly RespValue[], Map<Protocol, Uint8Array>> = new WeakMap();

/**
 * Marks an array reply so that its encoding is cached on first use, for as long as the array lives. The array
 * must not change afterwards.
 */
export function cacheEncoding(items: readonly RespValue[]): readonly RespValue[] {
  encodingCache.set(items, new Map());
  return items;
}

function writeCached(writer: ByteWriter, items: readonly RespValue[], protocol: Protocol): boolean {
  const cached = encodingCache.get(items);
  if (cached === undefined) return false;
  let bytes = cached.get(protocol);
  if (bytes === undefined) {
    const start = writer.length;
    writeItems(writer, STAR, items, protocol);
    bytes = writer.bytes.slice(start, writer.length);
    cached.set(protocol, bytes);
  } else writer.raw(bytes);
  return true;
}

/** Appends `value` to `writer` as RESP2 or RESP3. The table in value.ts shows the encoding of each type. */
export function encodeReply(writer: ByteWriter, value: RespValue, protocol: Protocol): void {
  switch (typeof value) {
    case 'number':
      writeInteger(writer, value);
      return;
    case 'string':
      writeBulkText(writer, value);
      return;
    case 'boolean':
      if (protocol === 3) writer.rawText(value ? '#t\r\n' : '#f\r\n');
      else writeInteger(writer, value ? 1 : 0);
      return;
    case 'bigint':
      writeBigint(writer, value, protocol);
      return;
    default:
      encodeObject(writer, value, protocol);
  }
}

/** Encodes a reply for another node, in RESP3. A null array is in RESP2, which distinguishes it from a null string. */
export function encodeLossless(writer: ByteWriter, value: RespValue): void {
  if (value === null || typeof value !== 'object' || !isArrayValue(value))
    encodeReply(writer, value, value === NULL_ARRAY ? 2 : 3);
  else {
    writeHeader(writer, STAR, value.length);
    for (const item of value) encodeLossless(writer, item);
  }
}

function encodeObject(
  writer: ByteWriter,
  value: Exclude<RespValue, number | string | boolean | bigint>,
  protocol: Protocol,
): void {
  if (value === null) {
    writeNull(writer, protocol);
    return;
  }
  if (ArrayBuffer.isView(value)) {
    writeBulk(writer, value);
    return;
  }
  if (isArrayValue(value)) {
    if (value.length < cachedItemsMin || !writeCached(writer, value, protocol)) {
      writeItems(writer, STAR, value, protocol);
    }
    return;
  }
  switch (value.kind) {
    case 'simple':
      writeShort(writer, value.encoded);
      return;
    case 'error':
      writeError(writer, value);
      return;
    case 'double':
      if (protocol === 3) writer.rawText(`,${formatDouble(value.value)}\r\n`);
      else writeBulkText(writer, formatDouble(value.value));
      return;
    case 'map':
      writeMap(writer, value, protocol);
      return;
    case 'packed':
      writePacked(writer, value, protocol);
      return;
    case 'set':
      writeItems(writer, protocol === 3 ? TILDE : STAR, value.items, protocol);
      return;
    case 'push':
      writeItems(writer, protocol === 3 ? GREATER : STAR, value.items, protocol);
      return;
    case 'verbatim':
      writeVerbatim(writer, value, protocol);
      return;
    case 'null-array':
      writeShort(writer, protocol === 3 ? NULL_RESP3 : NULL_ARRAY_RESP2);
      return;
    case 'replies':
      for (const item of value.items) encodeReply(writer, item, protocol);
      return;
    case 'encoded':
      writer.reserve(value.length);
      for (const chunk of value.chunks) writer.raw(chunk);
      return;
    default:
      throw new CommandAssertionError(`a reply of the type ${typeof (value satisfies never)}`);
  }
}

/** Appends a bulk string. */
export function writeBulk(writer: ByteWriter, bytes: Uint8Array): void {
  const length = bytes.length;
  writer.reserve(length + headerBytesMax + 2);
  const out = writer.bytes;
  let at = header(out, writer.length, DOLLAR, length);
  if (length <= loopBytesMax) for (let i = 0; i < length; i++) out[at + i] = bytes[i]!;
  else out.set(bytes, at);
  at += length;
  out[at] = CR;
  out[at + 1] = LF;
  writer.length = at + 2;
}

/** Appends text as a UTF-8 bulk string. */
export function writeBulkText(writer: ByteWriter, text: string): void {
  const length = text.length;
  writer.reserve(length + headerBytesMax + 2);
  const out = writer.bytes;
  let at = header(out, writer.length, DOLLAR, length);
  for (let i = 0; i < length; i++) {
    const code = text.charCodeAt(i);
    if (code >= 0x80) {
      writeBulk(writer, utf8Bytes(text));
      return;
    }
    out[at++] = code;
  }
  out[at] = CR;
  out[at + 1] = LF;
  writer.length = at + 2;
}

/** Appends a null reply. */
export function writeNull(writer: ByteWriter, protocol: Protocol): void {
  writeShort(writer, protocol === 3 ? NULL_RESP3 : NULL_RESP2);
}

/** Appends an integer reply. `value` must be a safe integer. */
function writeInteger(writer: ByteWriter, value: number): void {
  if (value > -int31 && value < int31 && Math.trunc(value) === value) {
    writer.reserve(headerBytesMax + 1);
    const out = writer.bytes;
    let at = writer.length;
    out[at++] = COLON;
    if (value < 0) out[at++] = MINUS;
    at = writeDigits(out, at, Math.abs(value));
    out[at] = CR;
    out[at + 1] = LF;
    writer.length = at + 2;
    return;
  }
  assertInCommand(
    Number.isSafeInteger(value),
    'an integer reply is a safe integer; use bigint or DoubleReply',
  );
  writer.rawText(`:${value}\r\n`);
}

function writeBigint(writer: ByteWriter, value: bigint, protocol: Protocol): void {
  if (fitsInteger64(value)) writer.rawText(`:${value}\r\n`);
  else if (protocol === 3) writer.rawText(`(${value}\r\n`);
  else writeBulkText(writer, value.toString());
}

/** Appends an error reply. */
export function writeError(writer: ByteWriter, error: ErrorReply): void {
  writer.rawText(`-${error.line}\r\n`);
}

/** Appends an array header, which must be followed by `count` items. */
export function writeArrayHeader(writer: ByteWriter, count: number): void {
  writeHeader(writer, STAR, count);
}

/** @param count the number of items, or of a map's pairs */
export function writeAggregateHeader(
  writer: ByteWriter,
  type: 'array' | 'set' | 'map',
  count: number,
  protocol: Protocol,
): void {
  if (type === 'map') writeMapHeader(writer, count, protocol);
  else writeHeader(writer, type === 'set' && protocol === 3 ? TILDE : STAR, count);
}

function writeItems(writer: ByteWriter, type: number, items: readonly RespValue[], protocol: Protocol): void {
  writeHeader(writer, type, items.length);
  for (let i = 0; i < items.length; i++) encodeReply(writer, items[i]!, protocol);
}

function writeMapHeader(writer: ByteWriter, count: number, protocol: Protocol): void {
  if (protocol === 3) writeHeader(writer, PERCENT, count);
  else writeHeader(writer, STAR, count * 2);
}

function writeMap(writer: ByteWriter, map: MapReply, protocol: Protocol): void {
  writeMapHeader(writer, map.pairs.length, protocol);
  for (const [key, value] of map.pairs) {
    encodeReply(writer, key, protocol);
    encodeReply(writer, value, protocol);
  }
}

function writePacked(writer: ByteWriter, { shape, runs }: PackedReply, protocol: Protocol): void {
  let count = 0;
  for (const { offsets } of runs) count += offsets.length / 2;
  writeAggregateHeader(writer, shape, shape === 'map' ? count / 2 : count, protocol);
  for (const run of runs) if (run.offsets.length > 0) writeSpans(writer, run);
}

/**
 * Copying between two arrays needs a view for each string, which costs more than the copy. So the whole run is copied behind the room
 * for its headers, and each string then moves forward within the writer's array.
 */
function writeSpans(writer: ByteWriter, run: Spans): void {
  const { bytes, offsets } = run;
  const first = offsets[0]!;
  const extent = extentOf(run);
  const headerBytes = (offsets.length / 2) * (headerBytesMax + 2);
  writer.reserve(headerBytes + extent);
  const out = writer.bytes;
  let at = writer.length;
  const shift = at + headerBytes - first;
  out.set(new Uint8Array(bytes.buffer, bytes.byteOffset + first, extent), first + shift);
  for (let span = 0; span < offsets.length; span += 2) {
    const from = offsets[span]! + shift;
    const length = offsets[span + 1]! + shift - from;
    at = header(out, at, DOLLAR, length);
    if (length <= loopBytesMax) for (let i = 0; i < length; i++) out[at + i] = out[from + i]!;
    else out.copyWithin(at, from, from + length);
    at += length;
    out[at++] = CR;
    out[at++] = LF;
  }
  writer.length = at;
}

function writeVerbatim(writer: ByteWriter, value: VerbatimReply, protocol: Protocol): void {
  if (protocol === 2) {
    writeBulk(writer, value.bytes);
    return;
  }
  assertInCommand(value.format.length === 3, 'the format of a verbatim reply has three letters');
  writeHeader(writer, EQUALS, value.bytes.length + 4);
  writer.rawText(`${value.format}:`);
  writer.raw(value.bytes);
  writer.rawText('\r\n');
}

function writeHeader(writer: ByteWriter, type: number, count: number): void {
  writer.reserve(headerBytesMax);
  writer.length = header(writer.bytes, writer.length, type, count);
}

/** Writes `type`, the digits of `count` and CR LF at `start`. Returns the end offset. */
function header(out: Uint8Array, start: number, type: number, count: number): number {
  out[start] = type;
  const at = writeDigits(out, start + 1, count);
  out[at] = CR;
  out[at + 1] = LF;
  return at + 2;
}

/** Appends a few pre-encoded bytes. */
function writeShort(writer: ByteWriter, bytes: Uint8Array): void {
  writer.reserve(bytes.length);
  const out = writer.bytes;
  const start = writer.length;
  for (let i = 0; i < bytes.length; i++) out[start + i] = bytes[i]!;
  writer.length = start + bytes.length;
}
