/**
 * Rewrites JSON text in the form in which documents are stored, which is also how Redis prints them:
 *
 * - There is no whitespace.
 * - A string escapes only quotes, backslashes and control characters.
 * - An integer that fits 64 bits, signed or not, is kept. Any other number is a double in its shortest form, with a fraction or an exponent.
 * - Members keep their order. A repeated name keeps its first place and its last value.
 */

import { type ByteString, ByteWriter, byteString, bytesOf, utf8Bytes, utf8Text } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { isUtf8 } from '../base/utf8.ts';
import { isDigit, JsonScanner, locatedFault, MINUS } from './scanner.ts';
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

/** An integer with no more digits fits 64 bits. */
const shortDigitsMax = 18;

/**
 * @param bytesMax bounds the work: no further value is read once the result is longer. The last value may exceed it
 * @throws JsonError with the line and column of the fault
 */
export function canonicalJson(input: Uint8Array, bytesMax: number = Number.POSITIVE_INFINITY): JsonText {
  return new Canonicalizer(input).document(bytesMax);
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

/** An object whose closing bracket has not been read. All positions are in the output. */
interface OpenObject {
  readonly first: number;
  readonly members: Map<ByteString, Span>;
  count: number;
  memberStart: number;
  name: ByteString;
}

class Canonicalizer {
  readonly #input: Uint8Array;
  readonly #scanner: JsonScanner;
  readonly #out: ByteWriter;
  /** By depth; undefined for an array. */
  readonly #objects: (OpenObject | undefined)[] = [undefined];

  constructor(input: Uint8Array) {
    this.#input = input;
    this.#scanner = new JsonScanner(input);
    this.#out = new ByteWriter(input.length);
  }

  document(bytesMax: number): JsonText {
    const scanner = this.#scanner;
    while (scanner.next()) {
      const byte = this.#input[scanner.start]!;
      if (byte === COLON) this.#endName();
      else if (byte === COMMA) this.#endMember(this.#objects[scanner.depth]);
      else if (byte === CLOSE_OBJECT) this.#endObject(this.#objects[scanner.depth + 1]!);
      else if (byte !== CLOSE_ARRAY) {
        if (this.#out.length > bytesMax)
          this.#fail(`size limit exceeded: more than ${bytesMax} bytes without whitespace`);
        this.#value(byte);
        continue;
      }
      this.#out.u8(byte);
    }
    if (scanner.fault !== undefined) this.#fail(scanner.fault, scanner.end);
    return this.#out.view();
  }

  #fail(fault: string, at: number = this.#scanner.start): never {
    throw new JsonError(locatedFault(this.#input, at, fault));
  }

  /** Writes a name, a scalar or an opening bracket. */
  #value(byte: number): void {
    if (byte === QUOTE) this.#string();
    else if (byte === MINUS || isDigit(byte)) this.#number();
    else this.#copyToken();
    if (byte !== OPEN_ARRAY && byte !== OPEN_OBJECT) return;
    const { depth } = this.#scanner;
    if (depth > DEPTH_MAX) this.#fail(`recursion limit exceeded: more than ${DEPTH_MAX} levels of nesting`);
    const first = this.#out.length;
    this.#objects[depth] =
      byte === OPEN_OBJECT
        ? { first, members: new Map(), count: 0, memberStart: first, name: '' }
        : undefined;
  }

  #copyToken(): void {
    const [input, out] = [this.#input, this.#out];
    const { start, end } = this.#scanner;
    out.reserve(end - start);
    // Most values are short, and a view of one would cost more than this loop.
    for (let at = start; at < end; at++) out.bytes[out.length++] = input[at]!;
  }

  #endName(): void {
    const object = this.#objects[this.#scanner.depth]!;
    object.name = byteString(this.#out.bytes, object.memberStart, this.#out.length);
  }

  #endMember(object: OpenObject | undefined): void {
    if (object === undefined) return;
    object.members.set(object.name, { start: object.memberStart, end: this.#out.length });
    object.count++;
    object.memberStart = this.#out.length + 1;
  }

  /** Rewrites the members if a name is repeated. */
  #endObject(object: OpenObject): void {
    const out = this.#out;
    const { first, members } = object;
    if (out.length > first) this.#endMember(object);
    if (members.size === object.count) return;
    const written = new Uint8Array(out.bytes.subarray(first, out.length));
    out.length = first;
    for (const { start, end } of members.values()) {
      if (out.length > first) out.u8(COMMA);
      out.raw(written.subarray(start - first, end - first));
    }
  }

  #string(): void {
    const [input, out] = [this.#input, this.#out];
    const { start, end } = this.#scanner;
    out.reserve(end - start);
    const { bytes, length } = out;
    let [bits, hasEscape] = [0, false];
    for (let at = start; at < end; at++) {
      const byte = input[at]!;
      bytes[length + at - start] = byte;
      bits |= byte;
      hasEscape ||= byte === BACKSLASH;
    }
    if (bits >= 0x80 && !isUtf8(input.subarray(start, end))) this.#fail('invalid UTF-8 in the string');
    if (!hasEscape) {
      out.length += end - start;
      return;
    }
    const value: string = JSON.parse(utf8Text(input.subarray(start, end)));
    if (!value.isWellFormed()) this.#fail('unpaired surrogate in the string');
    out.raw(stringText(value));
  }

  #number(): void {
    const input = this.#input;
    const { start, end } = this.#scanner;
    let at = start + 1;
    while (at < end && isDigit(input[at])) at++;
    // A negative zero is a double.
    const isInteger = at === end && !(input[start] === MINUS && input[start + 1] === 0x30);
    if (isInteger && end - start <= shortDigitsMax) {
      this.#copyToken();
      return;
    }
    const digits = byteString(input, start, end);
    const double = Number(digits);
    if (!Number.isFinite(double)) this.#fail('number out of range', end);
    this.#out.raw(numberText(isInteger ? BigInt(digits) : double));
  }
}
