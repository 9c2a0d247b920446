/**
 * The incremental RESP2 and RESP3 reply parser, for clients, tools and tests. In RESP3 it is the exact
 * inverse of encoder.ts, except that a string is returned as its bytes.
 *
 * Incomplete aggregates (array, map, set, push) form a stack. Each parsed value is added to the top one,
 * which becomes a value itself once it has all its items. The depth, the number of values and the size of a
 * reply are limited, and nothing is allocated based on an announced count.
 *
 * Attributes (`|`) are parsed and discarded. Streamed strings and aggregates (`$?`, `*?`), which no server
 * sends, are errors.
 */

import { byteString } from '../base/bytes.ts';
import { BULK_BROKEN, ByteFeed, LINE_PARTIAL, LINE_TOO_LONG } from './feed.ts';
import { parseDouble, parseInteger } from './number.ts';
import { ProtocolError } from './protocol-error.ts';
import {
  DoubleReply,
  ErrorReply,
  MapReply,
  NULL_ARRAY,
  OK,
  PushReply,
  type RespValue,
  SetReply,
  SimpleString,
  VerbatimReply,
} from './value.ts';

/** Limits on a server's replies. */
export interface ReplyLimits {
  /** Maximum nesting depth of aggregates. */
  readonly depthMax: number;
  /** Maximum number of values in one reply, including nested ones. */
  readonly valuesMax: number;
  /** Maximum size of one bulk string. */
  readonly bulkBytesMax: number;
  /** Maximum size of one line, without its terminator. */
  readonly lineBytesMax: number;
  /** Maximum size of one reply on the wire. */
  readonly replyBytesMax: number;
}

const MiB = 1024 * 1024;

export const REPLY_LIMITS_DEFAULT: ReplyLimits = {
  depthMax: 32,
  valuesMax: 16 * MiB,
  bulkBytesMax: 512 * MiB,
  lineBytesMax: 64 * 1024,
  replyBytesMax: 1024 * MiB,
};

const CR = 0x0d;
const LF = 0x0a;

/** An incomplete aggregate: its type, the number of missing items, and the items so far. */
interface Aggregate {
  readonly type: string;
  missing: number;
  readonly items: RespValue[];
}

const aggregates = '*%~>|';
const bulks = '$=!';

/** Signals that more bytes are needed. `undefined` and `null` already have other meanings. */
const partial: unique symbol = Symbol('partial');
/** Signals that an aggregate was opened and no value is complete yet. */
const opened: unique symbol = Symbol('opened');

/** Parses the replies of one server. */
export class ReplyParser {
  readonly limits: ReplyLimits;

  readonly #feed = new ByteFeed();
  #failure: ProtocolError | undefined;
  #openAggregates: Aggregate[] = [];
  #values = 0;
  /** The type of the bulk whose payload is being read, or empty. */
  #bulkType = '';
  #bulkLength = 0;

  constructor(limits: ReplyLimits = REPLY_LIMITS_DEFAULT) {
    this.limits = limits;
  }

  /** The number of pushed bytes that are not yet part of a returned reply. */
  get bufferedBytes(): number {
    return this.#feed.bufferedBytes;
  }

  /** Adds bytes. Bulk strings may be returned as views of `chunk`, so do not reuse it. */
  push(chunk: Uint8Array): void {
    if (this.#failure === undefined) this.#feed.push(chunk);
  }

  /**
   * Returns the next complete reply, or `undefined` if more bytes are needed.
   * @throws ProtocolError if the server violates the protocol or a limit, and on every later call
   */
  next(): RespValue | undefined {
    if (this.#failure !== undefined) throw this.#failure;
    for (;;) {
      const item = this.#bulkType === '' ? this.#readItem() : this.#readBulk();
      if (item === partial) return undefined;
      if (item === opened) continue;
      const reply = this.#addValue(item);
      if (reply === undefined) continue;
      this.#feed.endUnit();
      this.#values = 0;
      return reply;
    }
  }

  /**
   * Adds a value to the top aggregate and closes the aggregates that are full. Returns the reply once it is
   * complete.
   */
  #addValue(item: RespValue): RespValue | undefined {
    let value = item;
    for (;;) {
      const aggregate = this.#openAggregates.at(-1);
      if (aggregate === undefined) return value;
      aggregate.items.push(value);
      aggregate.missing--;
      if (aggregate.missing > 0) return undefined;
      this.#openAggregates.pop();
      if (aggregate.type === '|') return undefined;
      value = aggregateValue(aggregate);
    }
  }

  #readItem(): RespValue | typeof partial | typeof opened {
    const feed = this.#feed;
    const { limits } = this;
    const status = feed.readLine(CR, 1, limits.lineBytesMax);
    if (status === LINE_PARTIAL) return partial;
    if (status === LINE_TOO_LONG) return this.#fail('too big line');
    if (feed.lineNext !== LF) return this.#fail('CR without LF');
    if (feed.unitBytes > limits.replyBytesMax) return this.#fail('too big reply');
    if (feed.lineEnd === feed.lineStart) return this.#fail('empty line');
    if (++this.#values > limits.valuesMax) return this.#fail('too many values');
    const type = String.fromCharCode(feed.lineBytes[feed.lineStart]!);
    if (aggregates.includes(type)) return this.#open(type);
    if (bulks.includes(type)) return this.#openBulk(type);
    return this.#readLineValue(type);
  }

  /** Parses the types that consist of a single line. */
  #readLineValue(type: string): RespValue {
    const { lineBytes, lineStart, lineEnd } = this.#feed;
    const start = lineStart + 1;
    switch (type) {
      case '+':
        if (lineEnd - start === 2 && lineBytes[start] === 0x4f && lineBytes[start + 1] === 0x4b) return OK;
        return new SimpleString(lineBytes.subarray(start, lineEnd));
      case '-':
        return errorOf(lineBytes.subarray(start, lineEnd));
      case ':':
        return parseInteger(lineBytes, start, lineEnd) ?? this.#fail('invalid integer');
      case '_':
        return start === lineEnd ? null : this.#fail('invalid null');
      case '#': {
        const text = byteString(lineBytes, start, lineEnd);
        if (text !== 't' && text !== 'f') this.#fail('invalid boolean');
        return text === 't';
      }
      case ',': {
        const text = byteString(lineBytes, start, lineEnd);
        const value = text === 'nan' ? Number.NaN : parseDouble(text);
        return new DoubleReply(value ?? this.#fail('invalid double'));
      }
      case '(': {
        const text = byteString(lineBytes, start, lineEnd);
        return /^-?\d+$/.test(text) ? BigInt(text) : this.#fail('invalid big number');
      }
      default:
        return this.#fail('unknown reply type');
    }
  }

  /** Opens an aggregate, or returns the value of an empty or null one. */
  #open(type: string): RespValue | typeof opened {
    const { lineBytes, lineStart, lineEnd } = this.#feed;
    const count = parseInteger(lineBytes, lineStart + 1, lineEnd);
    if (typeof count !== 'number') this.#fail('invalid multibulk length');
    if (count === -1 && type === '*') return NULL_ARRAY;
    const missing = type === '%' || type === '|' ? count * 2 : count;
    if (missing < 0 || missing > this.limits.valuesMax) this.#fail('invalid multibulk length');
    const aggregate: Aggregate = { type, missing, items: [] };
    if (missing === 0) return type === '|' ? opened : aggregateValue(aggregate);
    if (this.#openAggregates.length >= this.limits.depthMax) this.#fail('too deep');
    this.#openAggregates.push(aggregate);
    return opened;
  }

  #openBulk(type: string): RespValue | typeof partial {
    const { lineBytes, lineStart, lineEnd } = this.#feed;
    const { bulkBytesMax, replyBytesMax } = this.limits;
    const length = parseInteger(lineBytes, lineStart + 1, lineEnd);
    if (length === -1 && type === '$') return null;
    if (typeof length !== 'number' || length < 0 || length > bulkBytesMax) this.#fail('invalid bulk length');
    if (this.#feed.unitBytes + length + 2 > replyBytesMax) this.#fail('too big reply');
    this.#bulkType = type;
    this.#bulkLength = length;
    return this.#readBulk();
  }

  #readBulk(): RespValue | typeof partial {
    const bytes = this.#feed.takeBulk(this.#bulkLength);
    if (bytes === undefined) return partial;
    if (bytes === BULK_BROKEN) this.#fail('expected CRLF after bulk');
    const type = this.#bulkType;
    this.#bulkType = '';
    if (type === '$') return bytes;
    if (type === '!') return errorOf(bytes);
    if (bytes.length < 4 || bytes[3] !== 0x3a) this.#fail('invalid verbatim string');
    return new VerbatimReply(bytes.subarray(4), byteString(bytes, 0, 3));
  }

  #fail(problem: string): never {
    this.#failure = new ProtocolError(problem);
    this.#feed.clear();
    this.#openAggregates = [];
    throw this.#failure;
  }
}

/** Converts a complete aggregate to its value. */
function aggregateValue(aggregate: Aggregate): RespValue {
  const { type, items } = aggregate;
  if (type === '*') return items;
  if (type === '~') return new SetReply(items);
  if (type === '>') return new PushReply(items);
  const pairs: [RespValue, RespValue][] = [];
  for (let i = 0; i < items.length; i += 2) pairs.push([items[i]!, items[i + 1]!]);
  return new MapReply(pairs);
}

function errorOf(bytes: Uint8Array): ErrorReply {
  return ErrorReply.ofLine(byteString(bytes));
}
