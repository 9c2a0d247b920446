/**
 * Detects values that are JSON. The text is kept verbatim, because parsing and reserializing it would round large numbers.
 * It is checked without `JSON.parse`, whose objects take up to 80 times the memory of their text.
 */

const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** Arrays and objects may be nested this deep, as in Go's `encoding/json`. */
export const JSON_DEPTH_MAX = 10_000;

/** Decodes strict UTF-8. Returns undefined if the bytes are malformed. */
export function strictUtf8Text(bytes: Uint8Array): string | undefined {
  try {
    return utf8.decode(bytes);
  } catch {
    return undefined;
  }
}

/** Returns the bytes as text if they are valid JSON, and undefined otherwise. */
export function jsonTextOf(bytes: Uint8Array): string | undefined {
  return jsonSyntaxErrorOf(bytes) === undefined ? strictUtf8Text(bytes) : undefined;
}

/** Returns why the bytes are not JSON (RFC 8259), or undefined if they are. It does not check that strings are UTF-8. */
export function jsonSyntaxErrorOf(bytes: Uint8Array): string | undefined {
  const scanner = new Scanner(bytes);
  if (scanner.document()) return undefined;
  if (scanner.closers.length > JSON_DEPTH_MAX) return `it is nested more than ${JSON_DEPTH_MAX} levels deep`;
  return scanner.at < bytes.length ? `byte ${scanner.at} is unexpected` : 'it ends too early';
}

const codeOf = (letter: string): number => letter.charCodeAt(0);
const quote = codeOf('"');
const backslash = codeOf('\\');
const space = codeOf(' ');
const zero = codeOf('0');
const hexDigits = '0123456789abcdefABCDEF';

/** Each method that returns a boolean consumes its token, or stops at the first wrong byte and returns false. */
class Scanner {
  at = 0;
  /** The closing brackets of the open arrays and objects. */
  readonly closers: (']' | '}')[] = [];
  readonly #bytes: Uint8Array;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  document(): boolean {
    const { closers } = this;
    for (;;) {
      if (closers.at(-1) === '}' && !(this.#token('"') && this.#stringRest() && this.#token(':')))
        return false;
      const closer = this.#token('[') ? ']' : this.#take('{') ? '}' : undefined;
      if (closer !== undefined) {
        if (closers.push(closer) > JSON_DEPTH_MAX) return false;
        if (!this.#token(closer)) continue;
        closers.pop();
      } else if (!this.#scalar()) return false;
      while (closers.length > 0 && this.#token(closers.at(-1)!)) closers.pop();
      this.#skipWhitespace();
      if (closers.length === 0) return this.at === this.#bytes.length;
      if (!this.#take(',')) return false;
    }
  }

  #take(letter: string): boolean {
    if (this.#bytes[this.at] !== codeOf(letter)) return false;
    this.at++;
    return true;
  }

  #takeOneOf(letters: string): boolean {
    const byte = this.#bytes[this.at];
    if (byte === undefined || !letters.includes(String.fromCharCode(byte))) return false;
    this.at++;
    return true;
  }

  #skipWhitespace(): void {
    for (let byte = this.#bytes[this.at]; byte === space || byte === 10 || byte === 13 || byte === 9;)
      byte = this.#bytes[++this.at];
  }

  #token(letter: string): boolean {
    this.#skipWhitespace();
    return this.#take(letter);
  }

  #scalar(): boolean {
    if (this.#take('"')) return this.#stringRest();
    if (this.#take('t')) return this.#word('rue');
    if (this.#take('f')) return this.#word('alse');
    return this.#take('n') ? this.#word('ull') : this.#number();
  }

  #word(letters: string): boolean {
    for (const letter of letters) if (!this.#take(letter)) return false;
    return true;
  }

  #number(): boolean {
    this.#take('-');
    if (!this.#take('0') && !this.#digits()) return false;
    if (this.#take('.') && !this.#digits()) return false;
    if (!this.#take('e') && !this.#take('E')) return true;
    this.#takeOneOf('+-');
    return this.#digits();
  }

  #digits(): boolean {
    const from = this.at;
    while (((this.#bytes[this.at] ?? 0) - zero) >>> 0 <= 9) this.at++;
    return this.at > from;
  }

  /** Consumes a string whose opening quote has been consumed. */
  #stringRest(): boolean {
    const bytes = this.#bytes;
    for (;;) {
      const byte = bytes[this.at] ?? 0;
      if (byte < space) return false;
      this.at++;
      if (byte === quote) return true;
      if (byte === backslash && !this.#escapeRest()) return false;
    }
  }

  #escapeRest(): boolean {
    if (!this.#take('u')) return this.#takeOneOf('"\\/bfnrt');
    for (let count = 0; count < 4; count++) if (!this.#takeOneOf(hexDigits)) return false;
    return true;
  }
}
