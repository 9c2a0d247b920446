/**
 * `cjson.decode`: parses JSON onto the Lua stack, compatibly with lua-cjson 2.1.
 *
 * It reads the text where it lies in the machine's memory, and Lua copies each string from there. Positions are therefore
 * pointers. Lua ends every string with a zero byte, which ends each token too, so no scan checks its bounds. Any call into Lua
 * may grow the memory and replace `machine.bytes`, so no method keeps that view across one.
 */

import { type ByteWriter, byteString, isTextAt, transientWriter, utf8Bytes } from '../../base/bytes.ts';
import { LuaError, type LuaState } from './state.ts';

export interface DecodeOptions {
  readonly decodeDepthMax: number;
  /** Accepts numbers that C parses but JSON forbids: `nan`, `inf`, `0x1f`, `+5`. */
  readonly takesInvalidNumbers: boolean;
  /** Gives each array a metatable with `ARRAY_MARK`, so that it is encoded as an array even if it is empty. */
  readonly marksArrays: boolean;
}

export const ARRAY_MARK = '__is_cjson_array';

/** The names are those of lua-cjson's error messages. */
type Token =
  | 'T_OBJ_BEGIN'
  | 'T_OBJ_END'
  | 'T_ARR_BEGIN'
  | 'T_ARR_END'
  | 'T_COMMA'
  | 'T_COLON'
  | 'T_STRING'
  | 'T_NUMBER'
  | 'T_BOOLEAN'
  | 'T_NULL'
  | 'T_END'
  | 'invalid token'
  | 'invalid number'
  | 'unexpected end of string'
  | 'invalid escape code'
  | 'invalid unicode escape code';

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const MINUS = 0x2d;
const POINT = 0x2e;
const ZERO = 0x30;
const LETTER_U = 0x75;

/** The token of each byte that is one by itself. */
const punctuation: readonly (Token | undefined)[] = byteTable<Token>({
  '{': 'T_OBJ_BEGIN',
  '}': 'T_OBJ_END',
  '[': 'T_ARR_BEGIN',
  ']': 'T_ARR_END',
  ',': 'T_COMMA',
  ':': 'T_COLON',
});
/** The text for each byte that may follow a backslash, except `u`. */
const escapes = byteTable({ '"': '"', '\\': '\\', '/': '/', b: '\b', f: '\f', n: '\n', r: '\r', t: '\t' });

/** The syntax that C's `strtod` accepts. */
const number = /^[+-]?(?:0x[\da-f]+(?:\.[\da-f]*)?|inf(?:inity)?|nan|(?:\d+\.?\d*|\.\d+)(?:e[+-]?\d+)?)/i;
/** The prefixes of numbers that `strtod` accepts and JSON does not. */
const invalidNumber = /^(?:\+|-?(?:0(?:x|\d)|inf|nan))/i;
/** A number of this many digits is exact as a double, as is its power of ten. Their quotient is then correctly rounded. */
const exactDigitsMax = 15;

function byteTable<T>(entries: Readonly<Record<string, T>>): readonly (T | undefined)[] {
  return Array.from({ length: 256 }, (_, code) => entries[String.fromCharCode(code)]);
}

export class JsonDecoder {
  readonly #lua: LuaState;
  readonly #L: number;
  readonly #options: DecodeOptions;
  readonly #start: number;
  readonly #length: number;
  #at: number;
  #depth = 0;
  /** Where the latest token begins, or where it has its fault. */
  #tokenAt = 0;
  /** The value of the latest number or boolean. */
  #value = 0;
  /** The bytes of the latest string, if it has escapes. */
  #unescaped: Uint8Array | undefined = undefined;
  #writer: ByteWriter | undefined = undefined;

  /** The text is the first argument, which keeps it from being collected. */
  constructor(lua: LuaState, L: number, options: DecodeOptions) {
    const { byteOffset, length } = lua.checkBytes(L, 1);
    this.#lua = lua;
    this.#L = L;
    this.#options = options;
    this.#start = byteOffset;
    this.#length = length;
    this.#at = byteOffset;
  }

  /** Parses the whole text and pushes its value. */
  decode(): void {
    const { bytes } = this.#lua.machine;
    // The first two characters of JSON are ASCII, so a zero byte among them indicates UTF-16 or UTF-32.
    if (this.#length >= 2 && (bytes[this.#start] === 0 || bytes[this.#start + 1] === 0)) {
      throw new LuaError('JSON parser does not support UTF-16 or UTF-32');
    }
    this.#push(this.#next());
    const token = this.#next();
    if (token !== 'T_END') throw this.#unexpected('the end', token);
  }

  #unexpected(expected: string, found: Token): LuaError {
    return new LuaError(
      `Expected ${expected} but found ${found} at character ${this.#tokenAt - this.#start + 1}`,
    );
  }

  #next(): Token {
    const { bytes } = this.#lua.machine;
    let at = this.#at;
    while (isSpace(bytes[at]!)) at++;
    const code = bytes[at]!;
    this.#tokenAt = at;
    if (code === QUOTE) return this.#string(bytes, at + 1);
    const token = punctuation[code];
    this.#at = token === undefined ? at : at + 1;
    if (token !== undefined) return token;
    if (code === 0) return 'T_END';
    if (code === MINUS || isDigit(code))
      return this.#takeDecimal(bytes) ? 'T_NUMBER' : this.#anyNumber(bytes);
    if (this.#takeWord(bytes, 'null')) return 'T_NULL';
    const isTrue = this.#takeWord(bytes, 'true');
    if (!isTrue && !this.#takeWord(bytes, 'false')) return this.#anyNumber(bytes);
    this.#value = isTrue ? 1 : 0;
    return 'T_BOOLEAN';
  }

  #takeWord(bytes: Uint8Array, word: string): boolean {
    if (!isTextAt(bytes, this.#at, word)) return false;
    this.#at += word.length;
    return true;
  }

  /** Reads a short number without an exponent, which is valid under all options. Returns false for anything else. */
  #takeDecimal(bytes: Uint8Array): boolean {
    const isNegative = bytes[this.#at] === MINUS;
    const first = isNegative ? this.#at + 1 : this.#at;
    if (!isDigit(bytes[first]!) || (bytes[first] === ZERO && isDigit(bytes[first + 1]!))) return false;
    let at = first;
    let digits = 0;
    let scale = 1;
    for (; isDigit(bytes[at]!); at++) digits = 10 * digits + (bytes[at]! - ZERO);
    if (bytes[at] === POINT)
      for (at++; isDigit(bytes[at]!); at++, scale *= 10) digits = 10 * digits + (bytes[at]! - ZERO);
    if (at - first > exactDigitsMax || mayBeInNumber(bytes[at]!)) return false;
    this.#value = (isNegative ? -digits : digits) / scale;
    this.#at = at;
    return true;
  }

  #anyNumber(bytes: Uint8Array): Token {
    const first = bytes[this.#at]!;
    let end = this.#at;
    while (mayBeInNumber(bytes[end]!)) end++;
    const text = byteString(bytes, this.#at, end);
    const beginsAsJson = first === MINUS || isDigit(first);
    const isInvalid = invalidNumber.test(text);
    if (isInvalid && !this.#options.takesInvalidNumbers)
      return beginsAsJson ? 'invalid number' : 'invalid token';
    if (!beginsAsJson && !isInvalid) return 'invalid token';
    const [found] = number.exec(text) ?? [];
    if (found === undefined) return 'invalid number';
    this.#value = numberOf(found);
    this.#at += found.length;
    return 'T_NUMBER';
  }

  /** @param from the position after the opening quote */
  #string(bytes: Uint8Array, from: number): Token {
    const end = plainTextEnd(bytes, from);
    if (bytes[end] !== QUOTE) return this.#escapedString(bytes, from);
    this.#unescaped = undefined;
    this.#at = end + 1;
    return 'T_STRING';
  }

  #escapedString(bytes: Uint8Array, from: number): Token {
    this.#writer ??= transientWriter(256);
    const out = this.#writer;
    out.clear();
    for (let at = from; ;) {
      const end = plainTextEnd(bytes, at);
      for (; at < end; at++) out.u8(bytes[at]!);
      if (bytes[end] === QUOTE) {
        this.#unescaped = out.view();
        this.#at = end + 1;
        return 'T_STRING';
      }
      this.#lua.machine.spend(1);
      const fault = bytes[end] === 0 ? 'unexpected end of string' : this.#takeEscape(bytes, end, out);
      if (fault !== undefined) {
        this.#tokenAt = end;
        return fault;
      }
      at = this.#at;
    }
  }

  /** Decodes the escape at a backslash, or a surrogate pair of them, to UTF-8. Returns its fault, if any. */
  #takeEscape(bytes: Uint8Array, at: number, out: ByteWriter): Token | undefined {
    if (bytes[at + 1] !== LETTER_U) {
      const text = escapes[bytes[at + 1]!];
      if (text === undefined) return 'invalid escape code';
      out.rawText(text);
      this.#at = at + 2;
      return undefined;
    }
    const unit = unitAt(bytes, at);
    if (unit === undefined || (unit & 0xfc00) === 0xdc00) return 'invalid unicode escape code';
    const units = [unit];
    if ((unit & 0xfc00) === 0xd800) {
      const second = unitAt(bytes, at + 6);
      if (second === undefined || (second & 0xfc00) !== 0xdc00) return 'invalid unicode escape code';
      units.push(second);
    }
    out.raw(utf8Bytes(String.fromCharCode(...units)));
    this.#at = at + 6 * units.length;
    return undefined;
  }

  #pushString(): void {
    const length = this.#at - this.#tokenAt - 2;
    this.#lua.machine.spend(length >> 6);
    if (this.#unescaped !== undefined) this.#lua.pushBytes(this.#L, this.#unescaped);
    else this.#lua.api.lua_pushlstring(this.#L, this.#tokenAt + 1, length);
  }

  #push(token: Token): void {
    const { api, machine } = this.#lua;
    const L = this.#L;
    machine.spend(2);
    if (token === 'T_STRING') this.#pushString();
    else if (token === 'T_NUMBER') api.lua_pushnumber(L, this.#value);
    else if (token === 'T_BOOLEAN') api.lua_pushboolean(L, this.#value);
    else if (token === 'T_NULL') api.lua_pushlightuserdata(L, 0);
    else if (token === 'T_ARR_BEGIN' || token === 'T_OBJ_BEGIN') {
      this.#descend();
      if (token === 'T_ARR_BEGIN') this.#pushList();
      else this.#pushObject();
      this.#depth--;
    } else throw this.#unexpected('value', token);
  }

  /** The table must grow as it does in Redis, because its size decides the order of `pairs`. */
  #descend(): void {
    this.#depth++;
    if (this.#depth > this.#options.decodeDepthMax) {
      const at = this.#at - this.#start;
      throw new LuaError(`Found too many nested data structures (${this.#depth}) at character ${at}`);
    }
    this.#lua.reserve(this.#L, 3);
    this.#lua.api.lua_createtable(this.#L, 0, 0);
  }

  #markArray(): void {
    const { api } = this.#lua;
    api.lua_createtable(this.#L, 0, 1);
    api.lua_pushboolean(this.#L, 1);
    api.lua_setfield(this.#L, -2, this.#lua.name(ARRAY_MARK));
    api.lua_setmetatable(this.#L, -2);
  }

  #pushList(): void {
    if (this.#options.marksArrays) this.#markArray();
    let token = this.#next();
    if (token === 'T_ARR_END') return;
    for (let index = 1; ; index++) {
      this.#push(token);
      this.#lua.api.lua_rawseti(this.#L, -2, index);
      token = this.#next();
      if (token === 'T_ARR_END') return;
      if (token !== 'T_COMMA') throw this.#unexpected('comma or array end', token);
      token = this.#next();
    }
  }

  #pushObject(): void {
    let token = this.#next();
    if (token === 'T_OBJ_END') return;
    for (;;) {
      if (token !== 'T_STRING') throw this.#unexpected('object key string', token);
      this.#pushString();
      token = this.#next();
      if (token !== 'T_COLON') throw this.#unexpected('colon', token);
      this.#push(this.#next());
      this.#lua.api.lua_rawset(this.#L, -3);
      token = this.#next();
      if (token === 'T_OBJ_END') return;
      if (token !== 'T_COMMA') throw this.#unexpected('comma or object end', token);
      token = this.#next();
    }
  }
}

function isSpace(code: number): boolean {
  return code === 32 || code === 9 || code === 10 || code === 13;
}

function isDigit(code: number): boolean {
  return code >= ZERO && code <= ZERO + 9;
}

/** Returns true for a digit, a letter, a sign or a point. */
function mayBeInNumber(code: number): boolean {
  const lower = code | 0x20;
  return (
    isDigit(code) || (lower >= 0x61 && lower <= 0x7a) || code === 0x2b || code === MINUS || code === POINT
  );
}

/** Returns the position of the next quote, backslash or zero byte. */
function plainTextEnd(bytes: Uint8Array, from: number): number {
  let at = from;
  for (let code = bytes[at]!; code !== QUOTE && code !== BACKSLASH && code !== 0;) code = bytes[++at]!;
  return at;
}

/** Returns the code unit of the `\u` escape at a position, or undefined if there is none. */
function unitAt(bytes: Uint8Array, at: number): number | undefined {
  const text = byteString(bytes, at, at + 6);
  return /^\\u[\da-fA-F]{4}$/.test(text) ? Number.parseInt(text.slice(2), 16) : undefined;
}

function numberOf(text: string): number {
  const parsed = Number(text);
  if (!Number.isNaN(parsed)) return parsed;
  const sign = text.startsWith('-') ? -1 : 1;
  const plain = text.replace(/^[+-]/, '').toLowerCase();
  if (plain.startsWith('inf')) return sign * Number.POSITIVE_INFINITY;
  if (plain === 'nan') return Number.NaN;
  if (!plain.startsWith('0x')) return sign * Number(plain);
  const [whole = '', fraction = ''] = plain.slice(2).split('.');
  return (
    sign * (Number(`0x${whole}`) + (fraction === '' ? 0 : Number(`0x${fraction}`) / 16 ** fraction.length))
  );
}
