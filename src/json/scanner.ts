/**
 * The one check of JSON's syntax (RFC 8259), token by token. It builds nothing, whereas the objects of `JSON.parse` take up to 80
 * times the memory of their text. It neither checks that strings are UTF-8, nor limits the nesting.
 *
 * A fault is a result and no exception, because most values that are tested for being JSON are not.
 */

import { isTextAt } from '../base/bytes.ts';
import {
  BACKSLASH,
  CLOSE_ARRAY,
  CLOSE_OBJECT,
  COLON,
  COMMA,
  OPEN_ARRAY,
  OPEN_OBJECT,
  QUOTE,
} from './spans.ts';

export const MINUS = 0x2d;
const space = 0x20;
const zero = 0x30;
/** Takes the place of a closing bracket outside all arrays and objects. */
const noCloser = -1;

export function isDigit(byte: number | undefined): boolean {
  return byte !== undefined && byte >= zero && byte <= 0x39;
}

export function isWhitespace(byte: number | undefined): boolean {
  return byte === space || byte === 0x0a || byte === 0x0d || byte === 0x09;
}

function isOneOf(letters: string, byte: number | undefined): boolean {
  return byte !== undefined && letters.includes(String.fromCharCode(byte));
}

/** Adds the line and column of a position to the description of a fault. */
export function locatedFault(input: Uint8Array, at: number, fault: string): string {
  let [line, lineStart] = [1, 0];
  for (let end = input.indexOf(0x0a); end >= 0 && end < at; end = input.indexOf(0x0a, lineStart))
    [line, lineStart] = [line + 1, end + 1];
  const isCut = at >= input.length && fault.startsWith('expected');
  return `${fault}${isCut ? ', but the text ends' : ''} at line ${line} column ${at - lineStart + 1}`;
}

export class JsonScanner {
  /** The current token is a string, a number, a literal or one byte of punctuation. After a fault, `end` is its position. */
  start = 0;
  end = 0;
  /** True if there has been whitespace between the tokens. */
  hasWhitespace = false;
  /** Why the input is not JSON. */
  fault: string | undefined = undefined;
  readonly #input: Uint8Array;
  /** The closing brackets that were awaited outside each open array or object. */
  readonly #outerClosers: number[] = [];
  #closer: number = noCloser;
  /** What the next token must be. The closing bracket may take the place of a separator, or of the first name or value. */
  #expected: 'value' | 'name' | 'colon' | 'separator' = 'value';
  #mayClose = false;

  constructor(input: Uint8Array) {
    this.#input = input;
  }

  /** The number of arrays and objects that are open after the current token. */
  get depth(): number {
    return this.#outerClosers.length;
  }

  /** Moves to the next token. Returns false at the end of the input, or at a fault. */
  next(): boolean {
    const input = this.#input;
    let at = this.end;
    while (at < input.length && input[at]! <= space && isWhitespace(input[at])) at++;
    if (at > this.end) this.hasWhitespace = true;
    this.start = at;
    this.end = at + 1;
    const byte = at < input.length ? input[at]! : 0;
    const mayClose = this.#mayClose;
    this.#mayClose = false;
    if (byte === this.#closer && mayClose) {
      this.#closer = this.#outerClosers.pop()!;
      return this.#endValue();
    }
    switch (this.#expected) {
      case 'value':
        return this.#value(byte);
      case 'name':
        this.#expected = 'colon';
        return byte === QUOTE ? this.#string() : this.#fail('expected a name in double quotes');
      case 'colon':
        this.#expected = 'value';
        return byte === COLON || this.#fail('expected `:`');
      case 'separator':
        if (this.#closer === noCloser) return at < input.length && this.#fail('trailing characters');
        this.#expected = this.#closer === CLOSE_OBJECT ? 'name' : 'value';
        return byte === COMMA || this.#fail(`expected \`,\` or \`${String.fromCharCode(this.#closer)}\``);
    }
  }

  #fail(fault: string, at: number = this.start): false {
    this.fault = fault;
    this.end = at;
    return false;
  }

  #value(byte: number): boolean {
    if (byte === QUOTE) return this.#string() && this.#endValue();
    if (byte === MINUS || isDigit(byte)) return this.#number() && this.#endValue();
    if (byte !== OPEN_ARRAY && byte !== OPEN_OBJECT) return this.#literal(byte) && this.#endValue();
    this.#outerClosers.push(this.#closer);
    this.#closer = byte === OPEN_ARRAY ? CLOSE_ARRAY : CLOSE_OBJECT;
    this.#expected = byte === OPEN_ARRAY ? 'value' : 'name';
    this.#mayClose = true;
    return true;
  }

  #endValue(): true {
    this.#expected = 'separator';
    this.#mayClose = true;
    return true;
  }

  #literal(byte: number): boolean {
    const word = byte === 0x74 ? 'true' : byte === 0x66 ? 'false' : 'null';
    this.end = this.start + word.length;
    return isTextAt(this.#input, this.start, word) || this.#fail('expected value');
  }

  #string(): boolean {
    const input = this.#input;
    for (let at = this.start + 1; at < input.length; at++) {
      const byte = input[at]!;
      if (byte === QUOTE) {
        this.end = at + 1;
        return true;
      }
      if (byte < space) return this.#fail('control character in a string', at);
      if (byte === BACKSLASH && ++at < input.length && !isEscape(input, at))
        return this.#fail('invalid escape in the string');
    }
    return this.#fail('expected the end of a string', input.length);
  }

  #number(): boolean {
    const input = this.#input;
    this.end = input[this.start] === MINUS ? this.start + 1 : this.start;
    if (input[this.end] === zero && isDigit(input[this.end + 1]))
      return this.#fail('invalid number', this.end + 1);
    if (!this.#digits(0) || (input[this.end] === 0x2e && !this.#digits(1))) return false;
    const hasExponent = input[this.end] === 0x65 || input[this.end] === 0x45;
    return !hasExponent || this.#digits(isOneOf('+-', input[this.end + 1]) ? 2 : 1);
  }

  /** Extends the token by `skipped` bytes, and by at least one digit. */
  #digits(skipped: number): boolean {
    const from = this.end + skipped;
    let at = from;
    while (isDigit(this.#input[at])) at++;
    this.end = at;
    return at > from || this.#fail('invalid number', at);
  }
}

/** @param at the position after a backslash */
function isEscape(input: Uint8Array, at: number): boolean {
  if (input[at] !== 0x75) return isOneOf('"\\/bfnrt', input[at]);
  for (let digit = 1; digit <= 4; digit++)
    if (!isOneOf('0123456789abcdefABCDEF', input[at + digit])) return false;
  return true;
}
