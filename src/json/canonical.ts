/**
 * Validates JSON text (RFC 8259), and rewrites it in the form in which documents are stored, which is also how Redis prints them:
 *
 * - There is no whitespace.
 * - A string escapes only quotes, backslashes and control characters.
 * - An integer that fits 64 bits, signed or not, is kept. Any other number is a double in its shortest form, with a fraction or an exponent.
 * - Members keep their order. A repeated name keeps its first place and its last value.
 */

import {
  type ByteString,
  ByteWriter,
  byteString,
  bytesOf,
  isTextAt,
  utf8Bytes,
  utf8Text,
} from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import {
  BACKSLASH,
  CLOSE_ARRAY,
  CLOSE_OBJECT,
  COLON,
  COMMA,
  type JsonText,
  OPEN_ARRAY,
  OPEN_OBJECT,
  QUOTE,
  type Span,
} from './spans.ts';

/** The most arrays and objects that may enclose a value. */
export const DEPTH_MAX = 128;

/** Invalid JSON, or an invalid path, patch or change. Nothing has been changed. */
export class JsonError extends CodedError {
  constructor(message: string) {
    super('invalid', 'fail', message);
  }
}

const strictDecoder = new TextDecoder('utf-8', { fatal: true });
const literals = ['true', 'false', 'null'];
/** An integer with no more digits fits 64 bits. */
const shortDigitsMax = 18;

/**
 * @param bytesMax bounds the work: no further value is read once the result is longer. The last value may exceed it
 * @throws JsonError with the line and column of the fault
 */
export function canonicalJson(input: Uint8Array, bytesMax: number = Number.POSITIVE_INFINITY): JsonText {
  return new Canonicalizer(input, bytesMax).document();
}

/** @throws JsonError if the string has half of a surrogate pair, which UTF-8 cannot hold */
export function stringText(value: string): JsonText {
  if (!value.isWellFormed()) throw new JsonError('a string has an unpaired surrogate');
  return utf8Bytes(JSON.stringify(value));
}

/** @param value a finite double, or an integer, which becomes a double if it does not fit 64 bits */
export function numberText(value: bigint | number): JsonText {
  const fits = typeof value === 'bigint' && value >= -(2n ** 63n) && value < 2n ** 64n;
  return bytesOf(fits ? String(value) : doubleText(Number(value)));
}

function doubleText(value: number): ByteString {
  const size = Math.abs(value);
  if (size !== 0 && (size < 1e-5 || size >= 1e16)) return value.toExponential().replace('+', '');
  return Number.isInteger(value) ? `${Object.is(value, -0) ? '-0' : value}.0` : String(value);
}

export function isDigit(byte: number | undefined): boolean {
  return byte !== undefined && byte >= 0x30 && byte <= 0x39;
}

class Canonicalizer {
  readonly #input: Uint8Array;
  readonly #out: ByteWriter;
  readonly #bytesMax: number;
  #at = 0;

  constructor(input: Uint8Array, bytesMax: number) {
    this.#bytesMax = bytesMax;
    this.#input = input;
    this.#out = new ByteWriter(input.length);
  }

  document(): JsonText {
    this.#value(0);
    if (this.#peek() !== undefined) this.#fail('trailing characters');
    return this.#out.view();
  }

  #fail(fault: string): never {
    const before = this.#input.subarray(0, this.#at);
    const line = before.reduce((count, byte) => count + Number(byte === 0x0a), 1);
    const column = this.#at - before.lastIndexOf(0x0a);
    const isCut = this.#at >= this.#input.length && fault.startsWith('expected');
    throw new JsonError(`${fault}${isCut ? ', but the text ends' : ''} at line ${line} column ${column}`);
  }

  /** Skips whitespace, and returns the next byte. */
  #peek(): number | undefined {
    for (; ; this.#at++) {
      const byte = this.#input[this.#at];
      if (byte !== 0x20 && byte !== 0x0a && byte !== 0x0d && byte !== 0x09) return byte;
    }
  }

  /** Copies the next byte if it is the given one. */
  #take(byte: number): boolean {
    if (this.#peek() !== byte) return false;
    this.#out.u8(byte);
    this.#at++;
    return true;
  }

  #copyFrom(start: number): void {
    const [input, out, end] = [this.#input, this.#out, this.#at];
    out.reserve(end - start);
    // Most values are short, and a view of one would cost more than this loop.
    for (let at = start; at < end; at++) out.bytes[out.length++] = input[at]!;
  }

  #value(depth: number): void {
    if (this.#out.length > this.#bytesMax)
      this.#fail(`size limit exceeded: more than ${this.#bytesMax} bytes without whitespace`);
    const byte = this.#peek();
    if (byte === QUOTE) this.#string();
    else if (byte === 0x2d || isDigit(byte)) this.#number();
    else if (byte !== OPEN_ARRAY && byte !== OPEN_OBJECT) this.#literal();
    else if (depth >= DEPTH_MAX)
      this.#fail(`recursion limit exceeded: more than ${DEPTH_MAX} levels of nesting`);
    else if (byte === OPEN_ARRAY) this.#array(depth + 1);
    else this.#object(depth + 1);
  }

  #literal(): void {
    const word =
      literals.find((each) => isTextAt(this.#input, this.#at, each)) ?? this.#fail('expected value');
    this.#out.rawText(word);
    this.#at += word.length;
  }

  #array(depth: number): void {
    this.#take(OPEN_ARRAY);
    if (this.#take(CLOSE_ARRAY)) return;
    do this.#value(depth);
    while (this.#take(COMMA));
    if (!this.#take(CLOSE_ARRAY)) this.#fail('expected `,` or `]`');
  }

  #object(depth: number): void {
    const out = this.#out;
    this.#take(OPEN_OBJECT);
    if (this.#take(CLOSE_OBJECT)) return;
    const first = out.length;
    const members = new Map<ByteString, Span>();
    let count = 0;
    do {
      const start = out.length;
      if (this.#peek() !== QUOTE) this.#fail('expected a name in double quotes');
      this.#string();
      const name = byteString(out.bytes, start, out.length);
      if (!this.#take(COLON)) this.#fail('expected `:`');
      this.#value(depth);
      members.set(name, { start, end: out.length });
      count++;
    } while (this.#take(COMMA));
    if (members.size < count) this.#keepOnly(members.values(), first);
    if (!this.#take(CLOSE_OBJECT)) this.#fail('expected `,` or `}`');
  }

  /** Replaces the output from `first` on by some of its members. */
  #keepOnly(members: Iterable<Span>, first: number): void {
    const out = this.#out;
    const written = new Uint8Array(out.bytes.subarray(first, out.length));
    out.length = first;
    for (const { start, end } of members) {
      if (out.length > first) out.u8(COMMA);
      out.raw(written.subarray(start - first, end - first));
    }
  }

  #string(): void {
    const input = this.#input;
    const start = this.#at;
    let [at, bits, hasEscape] = [start + 1, 0, false];
    for (let byte = input[at]; byte !== QUOTE; byte = input[++at]) {
      if (byte === undefined || byte < 0x20) {
        this.#at = Math.min(at, input.length);
        this.#fail(byte === undefined ? 'expected the end of a string' : 'control character in a string');
      }
      bits |= byte;
      if (byte !== BACKSLASH) continue;
      hasEscape = true;
      at++;
    }
    if (bits >= 0x80 && !isUtf8(input.subarray(start, at))) this.#fail('invalid UTF-8 in the string');
    if (hasEscape) this.#out.raw(this.#unescaped(input.subarray(start, at + 1)));
    this.#at = at + 1;
    if (!hasEscape) this.#copyFrom(start);
  }

  #unescaped(quoted: Uint8Array): JsonText {
    try {
      return stringText(JSON.parse(utf8Text(quoted)));
    } catch (error) {
      return this.#fail(
        `${error instanceof JsonError ? 'unpaired surrogate' : 'invalid escape'} in the string`,
      );
    }
  }

  #digits(): void {
    if (!isDigit(this.#input[this.#at])) this.#fail('invalid number');
    while (isDigit(this.#input[this.#at])) this.#at++;
  }

  #number(): void {
    const input = this.#input;
    const start = this.#at;
    if (input[this.#at] === 0x2d) this.#at++;
    const isZero = input[this.#at] === 0x30;
    if (isZero) this.#at++;
    else this.#digits();
    if (isDigit(input[this.#at])) this.#fail('invalid number');
    const integerEnd = this.#at;
    if (input[this.#at] === 0x2e) {
      this.#at++;
      this.#digits();
    }
    if (input[this.#at] === 0x65 || input[this.#at] === 0x45) {
      this.#at += input[this.#at + 1] === 0x2b || input[this.#at + 1] === 0x2d ? 2 : 1;
      this.#digits();
    }
    // A negative zero is a double.
    const isInteger = this.#at === integerEnd && !(isZero && input[start] === 0x2d);
    if (isInteger && this.#at - start <= shortDigitsMax) {
      this.#copyFrom(start);
      return;
    }
    const digits = byteString(input, start, this.#at);
    const double = Number(digits);
    if (!Number.isFinite(double)) this.#fail('number out of range');
    this.#out.raw(numberText(isInteger ? BigInt(digits) : double));
  }
}

export function isUtf8(bytes: Uint8Array): boolean {
  try {
    strictDecoder.decode(bytes);
    return true;
  } catch {
    return false;
  }
}
