/**
 * Builds and converts an `EncodedReply`. A reply of a million elements would take hundreds of megabytes as values,
 * and encoding or parsing it at once would block the node.
 */

import { ByteWriter, bytesOf } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { STEP_ITEMS, type Steps } from '../base/steps.ts';
import { encodeLossless, encodeReply, type Protocol, writeAggregateHeader } from './encoder.ts';
import { REPLY_LIMITS_DEFAULT, type ReplyLimits, ReplyParser } from './reply-parser.ts';
import { EncodedReply, MapReply, type RespValue } from './value.ts';

/** The limit on a reply that lists elements. It is below the default limit on a client's output buffer. */
export const LONG_REPLY_BYTES_MAX: number = 96 * 1024 * 1024;

export function replyTooLongError(bytesMax: number): CodedError {
  const message = `the reply would be more than ${bytesMax} bytes; nothing was written; request less data at a time`;
  return new CodedError('invalid', 'fail', message);
}

/** A chunk ends with the value that reaches this size. */
const chunkBytes = 64 * 1024;
/** A shorter encoded reply is copied into the one around it, since each chunk costs a write to the socket. */
const adoptedBytesMin = 4096;

/** Parser limits for replies that a node encoded: a script may return long lines and deeply nested tables. */
export const OWN_REPLY_LIMITS: ReplyLimits = {
  ...REPLY_LIMITS_DEFAULT,
  depthMax: 256,
  lineBytesMax: REPLY_LIMITS_DEFAULT.bulkBytesMax,
};

export class ChunkWriter {
  readonly #chunks: Uint8Array[] = [];
  #chunkedBytes = 0;
  #writer: ByteWriter = new ByteWriter();

  get length(): number {
    return this.#chunkedBytes + this.#writer.length;
  }

  /** @param count the number of items, or of a map's pairs */
  header(type: 'array' | 'set' | 'map', count: number): void {
    writeAggregateHeader(this.#writer, type, count, 3);
  }

  value(value: RespValue): void {
    encodeLossless(this.#writer, value);
    if (this.#writer.length >= chunkBytes) this.#endChunk(2 * chunkBytes);
  }

  /** Like `value`, but adopts the chunks of the encoded replies in it instead of copying them. */
  nested(value: RespValue): void {
    if (value instanceof EncodedReply && value.length < adoptedBytesMin) {
      for (const chunk of value.chunks) this.#writer.raw(chunk);
      if (this.#writer.length >= chunkBytes) this.#endChunk(2 * chunkBytes);
    } else if (value instanceof EncodedReply) {
      this.#endChunk();
      for (const chunk of value.chunks) this.#chunks.push(chunk);
      this.#chunkedBytes += value.length;
    } else if (!hasEncoded(value)) this.value(value);
    else if (value instanceof MapReply) {
      this.header('map', value.pairs.length);
      for (const item of value.pairs.flat()) this.nested(item);
    } else {
      const items = value as readonly RespValue[];
      this.header('array', items.length);
      for (const item of items) this.nested(item);
    }
  }

  #endChunk(nextCapacity?: number): void {
    if (this.#writer.length === 0) return;
    this.#chunks.push(this.#writer.bytes.slice(0, this.#writer.length));
    this.#chunkedBytes += this.#writer.length;
    this.#writer.length = 0;
    if (nextCapacity !== undefined) this.#writer.reserve(nextCapacity);
  }

  end(): EncodedReply {
    this.#endChunk();
    return new EncodedReply(this.#chunks);
  }
}

/** Encodes a bulk string. It is a single chunk, because chunks end between values. */
export function* encodedBulk(content: Uint8Array | readonly Uint8Array[]): Steps<EncodedReply> {
  const parts = content instanceof Uint8Array ? [content] : content;
  const length = parts.reduce((sum, part) => sum + part.length, 0);
  const header = bytesOf(`$${length}\r\n`);
  const chunk = new Uint8Array(header.length + length + 2);
  chunk.set(header);
  let offset = header.length;
  for (const bytes of parts) {
    for (let at = 0; at < bytes.length; at += chunkBytes) {
      chunk.set(bytes.subarray(at, at + chunkBytes), offset + at);
      yield;
    }
    offset += bytes.length;
  }
  chunk.set(bytesOf('\r\n'), chunk.length - 2);
  return new EncodedReply([chunk]);
}

function hasEncoded(value: RespValue): boolean {
  const items = Array.isArray(value) ? value : value instanceof MapReply ? value.pairs : undefined;
  if (items === undefined) return value instanceof EncodedReply;
  // Most items are bulk strings, and `isView` is several times faster than `instanceof`.
  for (const item of items) if (!ArrayBuffer.isView(item) && hasEncoded(item)) return true;
  return false;
}

/** Returns a reply that contains encoded ones as a single encoded reply, and any other unchanged. */
export function flattened(value: RespValue): RespValue {
  if (value instanceof EncodedReply || !hasEncoded(value)) return value;
  const writer = new ChunkWriter();
  writer.nested(value);
  return writer.end();
}

/** Parses an encoded reply. */
export function* decoded({ chunks }: EncodedReply): Steps<RespValue> {
  const parser = new ReplyParser(OWN_REPLY_LIMITS);
  let reply: RespValue | undefined;
  for (const chunk of chunks) {
    parser.push(chunk);
    reply = parser.next();
    yield;
  }
  return reply!;
}

/** Converts the lossless encoding to the one that a client expects. */
export function* inProtocol({ chunks }: EncodedReply, protocol: Protocol): Steps<EncodedReply> {
  const converted: Uint8Array[] = [];
  for (const chunk of chunks) {
    converted.push(yield* chunkInProtocol(chunk, protocol));
    yield;
  }
  return new EncodedReply(converted);
}

const lineFeed = 0x0a;
const zero = 0x30;
const minus = 0x2d;
const [bulk, verbatim, array, set, push, map] = [...'$=*~>%'].map((type) => type.charCodeAt(0));
/** The types that both protocols encode alike. */
const commonTypes: ReadonlySet<number> = new Set([...'$*:+-'].map((type) => type.charCodeAt(0)));

function* chunkInProtocol(chunk: Uint8Array, protocol: Protocol): Steps<Uint8Array> {
  let writer: ByteWriter | undefined;
  let parser: ReplyParser | undefined;
  let copied = 0;
  let convertedCount = 0;
  for (let at = 0, end = 0; at < chunk.length; at = end) {
    const type = chunk[at]!;
    let count = 0;
    for (end = at + 1; chunk[end + 1] !== lineFeed && end < chunk.length; end++)
      count = 10 * count + chunk[end]! - zero;
    end += type === bulk || type === verbatim ? count + 4 : 2;
    const isNullArray = type === array && chunk[at + 1] === minus;
    if (protocol === 3 ? !isNullArray : type === bulk || commonTypes.has(type)) continue;
    writer ??= new ByteWriter(2 * chunk.length);
    writer.raw(chunk.subarray(copied, at));
    copied = end;
    if (type === set || type === push || type === map)
      writeAggregateHeader(writer, type === map ? 'map' : 'array', count, protocol);
    else {
      parser ??= new ReplyParser(OWN_REPLY_LIMITS);
      parser.push(chunk.subarray(at, end));
      encodeReply(writer, parser.next()!, protocol);
    }
    if (++convertedCount % STEP_ITEMS === 0) yield;
  }
  if (writer === undefined) return chunk;
  writer.raw(chunk.subarray(copied));
  return writer.bytes.slice(0, writer.length);
}
