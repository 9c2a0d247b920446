/** `cjson.decode`: parses JSON onto the Lua stack, compatibly with lua-cjson 2.1. */

import { type ByteString, byteString } from '../../base/bytes.ts';
import { LuaError, type LuaState } from './state.ts';

export interface DecodeOptions {
  readonly depthMax: number;
  /** Accepts numbers that C parses but JSON forbids: `nan`, `inf`, `0x1f`, `+5`. */
  readonly takesInvalidNumbers: boolean;
}

type Token =
  | { readonly kind: 'string' | 'number' | 'invalid'; readonly at: number; readonly value: string }
  | { readonly kind: keyof typeof tokenNames; readonly at: number };

const tokenNames = {
  '{': 'T_OBJ_BEGIN',
  '}': 'T_OBJ_END',
  '[': 'T_ARR_BEGIN',
  ']': 'T_ARR_END',
  ',': 'T_COMMA',
  ':': 'T_COLON',
  true: 'T_BOOLEAN',
  false: 'T_BOOLEAN',
  null: 'T_NULL',
  end: 'T_END',
} as const;

const escapes: Readonly<Record<string, string>> = {
  '"': '"',
  '\\': '\\',
  '/': '/',
  b: '\b',
  f: '\f',
  n: '\n',
  r: '\r',
  t: '\t',
};

/** The syntax that C's `strtod` accepts. */
const number = /[+-]?(?:0x[\da-f]+(?:\.[\da-f]*)?|inf(?:inity)?|nan|(?:\d+\.?\d*|\.\d+)(?:e[+-]?\d+)?)/iy;
/** The prefixes of numbers that `strtod` accepts and JSON does not. */
const invalidNumber = /\+|-?(?:0(?:x|\d)|inf|nan)/iy;
const word = /true|false|null/y;
const unicodeEscape = /u([\da-f]{4})/iy;

const utf8 = new TextEncoder();

export class JsonDecoder {
  readonly #lua: LuaState;
  readonly #L: number;
  readonly #text: ByteString;
  readonly #options: DecodeOptions;
  #at = 0;
  #depth = 0;

  constructor(lua: LuaState, L: number, text: ByteString, options: DecodeOptions) {
    this.#lua = lua;
    this.#L = L;
    this.#text = text;
    this.#options = options;
  }

  /** Parses the whole text and pushes its value. */
  decode(): void {
    const text = this.#text;
    // The first two characters of JSON are ASCII, so a zero byte among them indicates UTF-16 or UTF-32.
    if (text.length >= 2 && (text[0] === '\0' || text[1] === '\0')) {
      throw new LuaError('JSON parser does not support UTF-16 or UTF-32');
    }
    this.#push(this.#next());
    const token = this.#next();
    if (token.kind !== 'end') throw unexpected('the end', token);
  }

  #match(pattern: RegExp): string | undefined {
    pattern.lastIndex = this.#at;
    return pattern.test(this.#text) ? this.#takeUntil(pattern.lastIndex) : undefined;
  }

  #takeUntil(end: number): string {
    const taken = this.#text.slice(this.#at, end);
    this.#at = end;
    return taken;
  }

  #next(): Token {
    this.#lua.machine.spend(1);
    const text = this.#text;
    let at = this.#at;
    while (at < text.length && isSpace(text.charCodeAt(at))) at++;
    this.#at = at;
    const char = at < text.length ? text[at]! : '\0';
    if (char === '\0') return { kind: 'end', at };
    if (char === '"') return this.#string(at);
    if (char === ',' || char === ':' || char === '{' || char === '}' || char === '[' || char === ']') {
      this.#at++;
      return { kind: char, at };
    }
    // This is the most common kind of number, and is valid under all options.
    if (char >= '1' && char <= '9') return { kind: 'number', at, value: this.#match(number)! };
    const known = this.#match(word);
    if (known !== undefined) return { kind: known as keyof typeof tokenNames, at };
    const isDigit = char === '-' || (char >= '0' && char <= '9');
    const isInvalid = this.#isInvalidNumber();
    if (isInvalid && !this.#options.takesInvalidNumbers) {
      return { kind: 'invalid', at, value: isDigit ? 'invalid number' : 'invalid token' };
    }
    if (!isDigit && !isInvalid) return { kind: 'invalid', at, value: 'invalid token' };
    const value = this.#match(number);
    return value === undefined
      ? { kind: 'invalid', at, value: 'invalid number' }
      : { kind: 'number', at, value };
  }

  #isInvalidNumber(): boolean {
    invalidNumber.lastIndex = this.#at;
    return invalidNumber.test(this.#text);
  }

  #string(at: number): Token {
    this.#at++;
    let value = '';
    for (;;) {
      const plain = this.#takeUntil(plainTextEnd(this.#text, this.#at));
      value += plain;
      this.#lua.machine.spend(plain.length >> 6);
      const char = this.#text[this.#at];
      const here = this.#at;
      if (char === undefined || char === '\0') {
        return { kind: 'invalid', at: here, value: 'unexpected end of string' };
      }
      this.#at++;
      if (char === '"') return { kind: 'string', at, value };
      const escaped = escapes[this.#text[this.#at] ?? ''];
      if (escaped !== undefined) {
        value += escaped;
        this.#at++;
      } else if (this.#text[this.#at] === 'u') {
        const letter = this.#unicode();
        if (letter === undefined) return { kind: 'invalid', at: here, value: 'invalid unicode escape code' };
        value += letter;
      } else return { kind: 'invalid', at: here, value: 'invalid escape code' };
    }
  }

  #unit(): number | undefined {
    const text = this.#match(unicodeEscape);
    return text === undefined ? undefined : Number.parseInt(text.slice(1), 16);
  }

  /** Decodes a `\u` escape, or a surrogate pair of them, to UTF-8. */
  #unicode(): ByteString | undefined {
    const unit = this.#unit();
    if (unit === undefined || (unit & 0xfc00) === 0xdc00) return undefined;
    if ((unit & 0xfc00) !== 0xd800) return byteString(utf8.encode(String.fromCharCode(unit)));
    if (this.#text[this.#at++] !== '\\') return undefined;
    const second = this.#unit();
    if (second === undefined || (second & 0xfc00) !== 0xdc00) return undefined;
    return byteString(utf8.encode(String.fromCharCode(unit, second)));
  }

  #push(token: Token): void {
    const { api } = this.#lua;
    const L = this.#L;
    switch (token.kind) {
      case 'string':
        this.#lua.pushText(L, token.value);
        return;
      case 'number':
        api.lua_pushnumber(L, numberOf(token.value));
        return;
      case 'true':
      case 'false':
        api.lua_pushboolean(L, token.kind === 'true' ? 1 : 0);
        return;
      case 'null':
        api.lua_pushlightuserdata(L, 0);
        return;
      case '[':
      case '{':
        this.#descend();
        if (token.kind === '[') this.#pushList();
        else this.#pushObject();
        this.#depth--;
        return;
      default:
        throw unexpected('value', token);
    }
  }

  #descend(): void {
    this.#depth++;
    const { depthMax } = this.#options;
    if (this.#depth > depthMax) {
      throw new LuaError(`Found too many nested data structures (${this.#depth}) at character ${this.#at}`);
    }
    this.#lua.reserve(this.#L, 3);
    this.#lua.api.lua_createtable(this.#L, 0, 0);
  }

  #pushList(): void {
    let token = this.#next();
    if (token.kind === ']') return;
    for (let index = 1; ; index++) {
      this.#push(token);
      this.#lua.api.lua_rawseti(this.#L, -2, index);
      token = this.#next();
      if (token.kind === ']') return;
      if (token.kind !== ',') throw unexpected('comma or array end', token);
      token = this.#next();
    }
  }

  #pushObject(): void {
    let token = this.#next();
    if (token.kind === '}') return;
    for (;;) {
      if (token.kind !== 'string') throw unexpected('object key string', token);
      this.#lua.pushText(this.#L, token.value);
      token = this.#next();
      if (token.kind !== ':') throw unexpected('colon', token);
      this.#push(this.#next());
      this.#lua.api.lua_rawset(this.#L, -3);
      token = this.#next();
      if (token.kind === '}') return;
      if (token.kind !== ',') throw unexpected('comma or object end', token);
      token = this.#next();
    }
  }
}

function isSpace(code: number): boolean {
  return code === 32 || code === 9 || code === 10 || code === 13;
}

/** Returns the position of the next quote, backslash or zero byte, or the end of the text. */
function plainTextEnd(text: ByteString, from: number): number {
  for (let at = from; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (code === 0x22 || code === 0x5c || code === 0) return at;
  }
  return text.length;
}

function unexpected(expected: string, token: Token): LuaError {
  const found =
    token.kind === 'invalid'
      ? token.value
      : token.kind === 'string'
        ? 'T_STRING'
        : token.kind === 'number'
          ? 'T_NUMBER'
          : tokenNames[token.kind];
  return new LuaError(`Expected ${expected} but found ${found} at character ${token.at + 1}`);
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
