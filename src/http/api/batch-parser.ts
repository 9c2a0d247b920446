/**
 * Splits the body of a batch into its envelope, which is parsed as JSON and validated, and its values, which
 * remain text.
 *
 * A single `JSON.parse` would round large numbers and reorder integer keys, so a value written by a batch
 * would differ from the same value written by a PUT. It would also block the event loop for up to two seconds
 * on two megabytes of brackets or small numbers.
 *
 * One pass finds where each value starts and ends. The values are parsed later, one at a time, if they are
 * within the size limit.
 *
 * ```
 * {"operations":[{"op":"put","key":"a","value":[1.50]}]}      the body
 * {"operations":[{"op":"put","key":"a","value":0}]}  [1.50]   the envelope, and value 0
 * ```
 */

import { parseJsonBody } from './media.ts';
import { Problem } from './problem.ts';

/** Maximum nesting of the envelope: the top-level object, the array, and an operation. */
const depthMax = 3;
/** The envelope's JSON members are limited to this number for each permitted operation. */
const operationMembersMax = 32;

export interface BatchText {
  /** The parsed envelope, with each value replaced by its index in `values`. */
  readonly envelope: unknown;
  /** The values as unparsed text. */
  readonly values: readonly string[];
}

const quote = 0x22;
const backslash = 0x5c;

function invalidBody(reason: string): Problem {
  return new Problem('invalid', `${reason}; nothing was done`, 'fail');
}

/** A single-pass scanner over the body. */
class Splitter {
  readonly #text: string;
  readonly #membersMax: number;
  readonly #values: string[] = [];
  /** The envelope so far, built from the text before `#consumed`. */
  #envelope = '';
  #consumed = 0;
  #depth = 0;
  /** Commas seen in the open container at each depth. */
  readonly #commas: number[] = [0, 0, 0, 0];
  #commaCount = 0;
  /** Start of the current value, or -1 outside a value; and the nesting depth within that value. */
  #valueAt = -1;
  #valueDepth = 0;
  /** The last string scanned, including its quotes. It may be a member name. */
  #name = '';

  constructor(text: string, membersMax: number) {
    this.#text = text;
    this.#membersMax = membersMax;
  }

  split(): BatchText {
    const text = this.#text;
    for (let at = 0; at < text.length; at++) {
      if (text.charCodeAt(at) === quote) {
        const end = this.#stringEnd(at);
        this.#name = text.slice(at, end + 1);
        at = end;
      } else if (this.#valueAt < 0) {
        this.#scanEnvelopeChar(at);
      } else {
        this.#scanValueChar(at);
      }
    }
    if (this.#valueAt >= 0) throw invalidBody('the body is not JSON: it ends inside of a value');
    return { envelope: parseJsonBody(this.#envelope + text.slice(this.#consumed)), values: this.#values };
  }

  /** Returns the index of the closing quote of the string that starts at `at`. */
  #stringEnd(at: number): number {
    const text = this.#text;
    for (let i = at + 1; i < text.length; i++) {
      const char = text.charCodeAt(i);
      if (char === quote) return i;
      if (char === backslash) i++;
    }
    throw invalidBody('the body is not JSON: it ends inside of a string');
  }

  #scanValueChar(at: number): void {
    const char = this.#text[at];
    if (char === '[' || char === '{') {
      this.#valueDepth++;
    } else if (char === ']' || char === '}' || char === ',') {
      if (this.#valueDepth === 0) this.#endValue(at);
      else if (char !== ',') this.#valueDepth--;
    }
  }

  #endValue(at: number): void {
    this.#envelope += String(this.#values.length);
    this.#values.push(this.#text.slice(this.#valueAt, at));
    this.#consumed = at;
    this.#valueAt = -1;
    this.#scanEnvelopeChar(at);
  }

  #scanEnvelopeChar(at: number): void {
    switch (this.#text[at]) {
      case '[':
      case '{':
        this.#depth++;
        if (this.#depth > depthMax) throw invalidBody('the body is nested too deeply for a batch');
        this.#commas[this.#depth] = 0;
        break;
      case ']':
      case '}':
        if (this.#depth > 0) this.#depth--;
        break;
      case ',':
        this.#commas[this.#depth]! += 1;
        if (++this.#commaCount > operationMembersMax * this.#membersMax)
          throw invalidBody('the body has too many members for a batch');
        if (this.#commas[this.#depth]! < this.#membersMax) break;
        throw invalidBody(`a list or object of the body has more than ${this.#membersMax} members`);
      case ':':
        if (this.#depth === depthMax && isValueName(this.#name)) {
          this.#envelope += this.#text.slice(this.#consumed, at + 1);
          this.#valueAt = at + 1;
          this.#valueDepth = 0;
        }
    }
  }
}

/** Returns true if the JSON string is `"value"`, possibly written with escapes. */
function isValueName(name: string): boolean {
  return name === '"value"' || (name.includes('\\') && parseJsonBody(name) === 'value');
}

/**
 * Splits the body of a batch into its envelope and values.
 * @param membersMax limit on the members of an array or object in the envelope
 * @throws Problem `invalid` if the envelope is not JSON or exceeds the limits
 */
export function splitBatch(text: string, membersMax: number): BatchText {
  return new Splitter(text, membersMax).split();
}
