/** Encodes and decodes the bodies of FORWARD, which passes a request to a replica, and of FORWARD_REPLY. */

import { assert } from '../../../base/assert.ts';
import { BYTES_EMPTY, ByteReader, type ByteWriter, byteString, bytesOf } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { Slab } from '../../../base/slab.ts';
import { KIND_STRING, KIND_TOMBSTONE, ROW_HEADER_BYTES, type RowBody } from '../../../rows/row.ts';
import { UpdateError, type UpdateReply } from '../../api/api.ts';
import { MANY_ARGUMENTS } from '../../api/request-cost.ts';
import type { EncodedArguments } from '../operation.ts';
import type { ScriptRegistry } from '../script-registry.ts';

/** The status of a FORWARD_REPLY, which determines the layout of its body. */
export const STATUS_NONE = 0;
export const STATUS_ROW = 1;
export const STATUS_WRITTEN = 2;
export const STATUS_REPLY = 3;
/** The update named a script by a hash that the receiver does not know. Nothing was executed. */
export const STATUS_SCRIPT_UNKNOWN = 4;
/** The update must take the log. Nothing was executed. */
export const STATUS_NEEDS_LOG = 5;
/** Precedes the reply: the slot is busy with long work, and the request has u32 milliseconds from now. */
export const STATUS_EXTENDED = 6;
/** Precedes the reply; see `reply-fragments.ts`. */
export const STATUS_FRAGMENT = 7;
export const STATUS_ERROR = 255;

const replyDepthMax = 8;

const TAG_NULL = 0;
const TAG_NUMBER = 1;
const TAG_BIGINT = 2;
const TAG_TEXT = 3;
const TAG_BYTES = 4;
const TAG_ERROR = 5;
const TAG_LIST = 6;
/** Bytes that were sent ahead. */
const TAG_SENT_AHEAD = 8;

/** @param context the client's causal context; empty if there is none */
export function writeWriteCall(writer: ByteWriter, body: RowBody, context: Uint8Array): void {
  writer.u8(body.kind);
  writer.u48(body.expireAt);
  writer.blob(body.value);
  writer.blob(context);
}

/** @throws CodedError `protocol` for a kind that cannot be written. */
export function readWriteCall(reader: ByteReader): RowBody & { readonly context: Uint8Array } {
  const kind = reader.u8();
  if (kind !== KIND_STRING && kind !== KIND_TOMBSTONE) {
    throw new CodedError('protocol', 'none', `a forwarded write of unknown kind ${kind}`);
  }
  const expireAt = reader.u48();
  const value = reader.blob();
  return { kind, expireAt, value, context: reader.blob() };
}

export interface UpdateCall {
  readonly operation: string;
  readonly args: readonly Uint8Array[];
}

/** Shorter scripts are always sent in full: the saving is not worth a round trip on a cache miss. */
const hashedScriptBytesMin = 512;

/**
 * Encodes an update. Client libraries run scripts of tens of kilobytes repeatedly, so an argument that is a
 * registered script is sent empty, and its index and hash follow the arguments.
 * @param includeSources send the sources too, for the receiver to cache
 */
export function writeUpdateCall(
  writer: ByteWriter,
  { operation, args }: UpdateCall,
  scripts: ScriptRegistry,
  includeSources: boolean,
): void {
  writer.text(operation);
  writer.u32(args.length);
  let hashes: Map<number, string> | undefined;
  for (let at = 0; at < args.length; at++) {
    const arg = args[at]!;
    const sha = arg.length < hashedScriptBytesMin ? undefined : scripts.hashOf(arg);
    writer.blob(sha === undefined || includeSources ? arg : BYTES_EMPTY);
    if (sha === undefined) continue;
    hashes ??= new Map();
    hashes.set(at, sha);
  }
  if (hashes === undefined) return;
  for (const [at, sha] of hashes) {
    writer.u32(at);
    writer.text(sha);
  }
}

/** Consecutive updates mostly repeat their name and leading arguments: a header and the name of a command. */
const previous = { operation: '', args: [BYTES_EMPTY, BYTES_EMPTY, BYTES_EMPTY] };
const repeatedBytesMax = 16;
const slab = new Slab();

function readOperation(reader: ByteReader): string {
  const { offset } = reader;
  if (!reader.isText(previous.operation))
    previous.operation = byteString(reader.bytes, offset + 2, reader.offset);
  return previous.operation;
}

function readArgument(reader: ByteReader, index: number): Uint8Array {
  const length = reader.u32();
  if (index >= previous.args.length || length > repeatedBytesMax) return reader.raw(length);
  const known = previous.args[index]!;
  let isSame = length === known.length;
  for (let i = 0; isSame && i < length; i++) isSame = known[i] === reader.bytes[reader.offset + i];
  if (isSame) reader.skip(length);
  // A view would retain its frame.
  else previous.args[index] = slab.copy(reader.raw(length));
  return previous.args[index]!;
}

/**
 * Decodes an update. Returns undefined if it names a script that is not registered here.
 * @throws CodedError `protocol`
 */
export function readUpdateCall(reader: ByteReader, scripts: ScriptRegistry): UpdateCall | undefined {
  const operation = readOperation(reader);
  const count = reader.u32();
  // The count is not trusted before the arguments have been read.
  const args: Uint8Array[] = new Array(Math.min(count, reader.remaining >>> 2));
  for (let at = 0; at < count; at++) args[at] = readArgument(reader, at);
  while (reader.remaining > 0) {
    const at = reader.u32();
    const sha = reader.text();
    const source = args[at];
    if (source === undefined)
      throw new CodedError('protocol', 'none', 'a script hash for a missing argument');
    if (source.length > 0) scripts.cache({ sha, source });
    else {
      const known = scripts.get(sha);
      if (known === undefined) return undefined;
      args[at] = known.source;
    }
  }
  return { operation, args };
}

/**
 * Checks an update with many arguments, and leaves them encoded. Returns undefined for one with few, or with the hash of a
 * script, and has then read nothing.
 * @throws CodedError `protocol`
 */
export function peekLongUpdateCall(
  { bytes, offset, remaining }: ByteReader,
  scripts: ScriptRegistry,
): { readonly operation: string; readonly args: EncodedArguments } | undefined {
  if (remaining < 4 * MANY_ARGUMENTS) return undefined;
  const body = bytes.subarray(offset, offset + remaining);
  const reader = new ByteReader(body);
  const operation = reader.text();
  const count = reader.u32();
  if (count <= MANY_ARGUMENTS) return undefined;
  for (let at = 0; at < count; at++) reader.skip(reader.u32());
  if (reader.remaining > 0) return undefined;
  let args: readonly Uint8Array[] | undefined;
  const decoded = (): readonly Uint8Array[] => {
    args ??= readUpdateCall(new ByteReader(body), scripts)?.args;
    assert(args !== undefined, 'an update without hashes needs no script');
    return args;
  };
  const forget = (): void => {
    args = undefined;
  };
  return { operation, args: { count, decoded, forget } };
}

/** Estimates the encoded size of a reply. */
export function bytesOfReply(reply: UpdateReply): number {
  if (typeof reply === 'string' || reply instanceof Uint8Array) return reply.length;
  let bytes = 0;
  if (Array.isArray(reply)) for (const item of reply) bytes += bytesOfReply(item);
  return bytes;
}

/**
 * Encodes an update's reply, tagged by type.
 * @param aheadBytesMin byte strings of at least this length were sent ahead
 */
export function writeReply(writer: ByteWriter, reply: UpdateReply, aheadBytesMin?: number): void {
  if (reply === null) {
    writer.u8(TAG_NULL);
  } else if (typeof reply === 'number') {
    writer.u8(TAG_NUMBER);
    writer.f64(reply);
  } else if (typeof reply === 'bigint') {
    writer.u8(TAG_BIGINT);
    writer.text(reply.toString());
  } else if (typeof reply === 'string') {
    writer.u8(TAG_TEXT);
    writer.blob(bytesOf(reply));
  } else if (reply instanceof Uint8Array) {
    const isAhead = aheadBytesMin !== undefined && reply.length >= aheadBytesMin;
    writer.u8(isAhead ? TAG_SENT_AHEAD : TAG_BYTES);
    if (!isAhead) writer.blob(reply);
  } else if (reply instanceof UpdateError) {
    writer.u8(TAG_ERROR);
    writer.blob(bytesOf(reply.message));
  } else {
    writer.u8(TAG_LIST);
    writer.u32(reply.length);
    for (const item of reply) writeReply(writer, item, aheadBytesMin);
  }
}

/**
 * @param ahead the byte strings that were sent ahead; they are removed from it
 * @throws CodedError `protocol` for an unknown tag, a missing byte string, or a reply nested deeper than any command gives.
 */
export function readReply(reader: ByteReader, ahead?: Uint8Array[], depth = 0): UpdateReply {
  const tag = reader.u8();
  switch (tag) {
    case TAG_NULL:
      return null;
    case TAG_NUMBER:
      return reader.f64();
    case TAG_BIGINT: {
      const digits = reader.text();
      if (!/^-?[0-9]{1,40}$/.test(digits)) break;
      return BigInt(digits);
    }
    case TAG_TEXT:
      return byteString(reader.blob());
    case TAG_BYTES:
      return reader.blob();
    case TAG_SENT_AHEAD: {
      const bytes = ahead?.shift();
      if (bytes === undefined) break;
      return bytes;
    }
    case TAG_ERROR:
      return new UpdateError(byteString(reader.blob()));
    case TAG_LIST: {
      if (depth >= replyDepthMax) break;
      const items: UpdateReply[] = [];
      for (let left = reader.u32(); left > 0; left--) items.push(readReply(reader, ahead, depth + 1));
      return items;
    }
  }
  throw new CodedError('protocol', 'unknown', `update reply with tag ${tag} at depth ${depth}`);
}

/** @throws CodedError `protocol` for a truncated row */
export function readRowReply(reader: ByteReader): Uint8Array {
  const row = reader.blob();
  if (row.length >= ROW_HEADER_BYTES) return row;
  throw new CodedError('protocol', 'none', 'a forwarded read was answered with a malformed row');
}

/** Writes the body of a forwarded read: empty, or one byte for `ReadOptions.isSmallOnly`. */
export function writeReadCall(writer: ByteWriter, isSmallOnly: boolean): void {
  if (isSmallOnly) writer.u8(1);
}

/** Returns `isSmallOnly` of a forwarded read. */
export function readReadCall(reader: ByteReader): boolean {
  return reader.remaining > 0 && reader.u8() === 1;
}
