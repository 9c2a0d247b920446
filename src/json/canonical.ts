/**
 * Rewrites JSON text in the form in which documents are stored, which is also how Redis prints them:
 *
 * - There is no whitespace.
 * - A string escapes only quotes, backslashes and control characters.
 * - An integer that fits 64 bits, signed or not, is kept. Any other number is a double in its shortest form, with a fraction or an exponent.
 * - Members keep their order. A repeated name keeps its first place and its last value.
 */

import { type ByteString, ByteWriter, byteString, bytesOf, utf8Bytes, utf8Text } from '../base/bytes.ts';
import type { Steps } from '../base/steps.ts';
import { isUtf8 } from '../base/utf8.ts';
import type { WorkBudget } from './budget.ts';
import { Children } from './children.ts';
import { JsonError } from './error.ts';
import { isDigit, JsonScanner, locatedFault, MINUS } from './scanner.ts';
import {
  BACKSLASH,
  CLOSE_ARRAY,
  CLOSE_OBJECT,
  COLON,
  COMMA,
  type JsonText,
  OPEN_OBJECT,
  QUOTE,
} from './spans.ts';

/** The most arrays and objects that may enclose a value. */
export const DEPTH_MAX = 128;

/** An integer with no more digits fits 64 bits. */
const shortDigitsMax = 18;
const cost = { token: 12, conversion: 200 };

/**
 * @param bytesMax bounds the work: no further value is read once the result is longer. The last value may exceed it
 * @throws JsonError with the line and column of the fault
 */
export function canonicalJson(
  input: Uint8Array,
  budget: WorkBudget,
  bytesMax: number = Number.POSITIVE_INFINITY,
): Steps<JsonText> {
  budget.allowFor(input);
  return new Canonicalizer(input, budget, bytesMax).document();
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

class Canonicalizer {
  readonly #input: Uint8Array;
  readonly #budget: WorkBudget;
  readonly #bytesMax: number;
  readonly #scanner: JsonScanner;
  readonly #out: ByteWriter;
  /** The members of the open objects, by depth. Their positions are in the output. */
  readonly #members: Children[] = [];
  /** Where the latest string of the output begins. */
  #stringStart = 0;

  constructor(input: Uint8Array, budget: WorkBudget, bytesMax: number) {
    this.#input = input;
    this.#budget = budget;
    this.#bytesMax = bytesMax;
    this.#scanner = new JsonScanner(input);
    this.#out = new ByteWriter(Math.min(input.length, bytesMax));
  }

  *document(): Steps<JsonText> {
    const scanner = this.#scanner;
    for (let stop = this.#copyTokens(); stop !== 'end'; stop = this.#copyTokens()) {
      if (stop === 'pause') yield;
      else yield* this.#endObject(stop);
    }
    if (scanner.fault !== undefined) this.#fail(scanner.fault, scanner.end);
    return this.#out.view();
  }

  /** Stops before the closing bracket of an object that may repeat a name, and returns its members. */
  #copyTokens(): Children | 'pause' | 'end' {
    const [scanner, budget] = [this.#scanner, this.#budget];
    for (let from = scanner.end; scanner.next(); from = scanner.end) {
      const byte = this.#input[scanner.start]!;
      budget.spend(cost.token + 2 * (scanner.end - from));
      if (byte === COLON) this.#members[scanner.depth]!.add(this.#stringStart);
      const closed = byte === CLOSE_OBJECT ? this.#members[scanner.depth + 1]! : undefined;
      if (closed !== undefined && closed.count > 1) return closed;
      if (byte === COLON || byte === COMMA || byte === CLOSE_OBJECT || byte === CLOSE_ARRAY)
        this.#out.u8(byte);
      else this.#value(byte);
      if (budget.isPauseDue()) return 'pause';
    }
    return 'end';
  }

  #fail(fault: string, at: number = this.#scanner.start): never {
    throw new JsonError(locatedFault(this.#input, at, fault));
  }

  /** Writes a name, a scalar or an opening bracket. */
  #value(byte: number): void {
    if (this.#out.length > this.#bytesMax)
      this.#fail(`size limit exceeded: more than ${this.#bytesMax} bytes without whitespace`);
    if (byte === QUOTE) this.#string();
    else if (byte === MINUS || isDigit(byte)) this.#number();
    else this.#copyToken();
    const { depth } = this.#scanner;
    if (depth > DEPTH_MAX) this.#fail(`recursion limit exceeded: more than ${DEPTH_MAX} levels of nesting`);
    if (byte !== OPEN_OBJECT) return;
    this.#members[depth] ??= new Children();
    this.#members[depth].clear();
  }

  #copyToken(): void {
    const [input, out] = [this.#input, this.#out];
    const { start, end } = this.#scanner;
    out.reserve(end - start);
    // Most values are short, and a view of one would cost more than this loop.
    for (let at = start; at < end; at++) out.bytes[out.length++] = input[at]!;
  }

  /** Rewrites the members if a name is repeated. */
  *#endObject(members: Children): Steps<void> {
    const [out, budget] = [this.#out, this.#budget];
    members.end = out.length;
    /** For each first member of a name, the last one. It is -1 for the others. */
    let lasts: Int32Array | undefined;
    for (let at = 1; at < members.count; at++) {
      const first = members.find(out.bytes, out.bytes, members.startOf(at), budget);
      if (first < at) {
        lasts ??= new Int32Array(members.count).map((_, ordinal) => ordinal);
        [lasts[first], lasts[at]] = [at, -1];
      }
      if (budget.isPauseDue()) yield;
    }
    if (lasts !== undefined) {
      const from = members.startOf(0);
      const written = out.bytes.slice(from, out.length);
      out.length = from;
      for (const last of lasts) {
        if (last < 0) continue;
        if (out.length > from) out.u8(COMMA);
        const member = written.subarray(members.startOf(last) - from, members.endOf(last) - from);
        out.raw(member);
        budget.spend(2 * cost.token + member.length / 4);
        if (budget.isPauseDue()) yield;
      }
    }
    out.u8(CLOSE_OBJECT);
  }

  #string(): void {
    const [input, out] = [this.#input, this.#out];
    const { start, end } = this.#scanner;
    out.reserve(end - start);
    const { bytes, length } = out;
    this.#stringStart = length;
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
    this.#budget.spend(cost.conversion);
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
    this.#budget.spend(cost.conversion);
    const digits = byteString(input, start, end);
    const double = Number(digits);
    if (!Number.isFinite(double)) this.#fail('number out of range', end);
    this.#out.raw(numberText(isInteger ? BigInt(digits) : double));
  }
}
