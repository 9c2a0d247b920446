/**
 * Parses the paths of Redis's JSON. A path is a JSONPath if it is `$` or begins with `$.` or `$[`. Any other path is a legacy path, which
 * has the same steps, but no `$`, and needs no dot before its first name. Spaces may separate the tokens.
 *
 *     step      = "." (name | "*") | ".." (name | "*" | bracket) | ["."] bracket
 *     bracket   = "[" ("*" | string {"," string} | integer {"," integer} | slice | "?" or) "]"
 *     slice     = [integer] ":" [integer] [":" [integer]]
 *     or        = and {"||" and}
 *     and       = condition {"&&" condition}
 *     condition = "(" or ")" | term [("==" | "!=" | "<" | "<=" | ">" | ">=" | "=~") term]
 *     term      = ("@" | "$") [name | "*"] {step} | string | number | "true" | "false" | "null"
 */

import { byteString, bytesOf, isTextAt, utf8Text } from '../base/bytes.ts';
import { runToEnd, type Steps } from '../base/steps.ts';
import { isUtf8 } from '../base/utf8.ts';
import type { WorkBudget } from './budget.ts';
import { canonicalJson, stringText } from './canonical.ts';
import type { Draft } from './draft.ts';
import { JsonError } from './error.ts';
import type { Outline } from './outline.ts';
import type { JsonPath, Match } from './path.ts';
import { type CompiledPatterns, PatternMatcher } from './path-pattern.ts';
import { fromStart, selected } from './path-selection.ts';
import type { Comparator, Condition, Step, Term } from './path-syntax.ts';
import { isDigit } from './scanner.ts';
import { BACKSLASH, type JsonText, QUOTE } from './spans.ts';

export const PATH_BYTES_MAX: number = 16 * 1024;
/** The most filters and parentheses that may enclose a condition. */
export const PATH_NESTING_MAX = 32;

const apostrophe = 0x27;
const dollar = 0x24;
const comparators: readonly Comparator[] = ['==', '!=', '<=', '>=', '<', '>'];
const words = ['true', 'false', 'null'];
const nameBytes = Array.from(
  { length: 256 },
  (_, byte) => byte >= 0x80 || /[-\w`~+#%$^/:]/.test(String.fromCharCode(byte)),
);
const wildcard: Step = { kind: 'wildcard' };
const descent: Step = { kind: 'descent' };
const unitsPerByte = 64;

export function isLegacyPath(bytes: Uint8Array): boolean {
  return !(
    isTextAt(bytes, 0, '$.') ||
    isTextAt(bytes, 0, '$[') ||
    (bytes.length === 1 && bytes[0] === dollar)
  );
}

/**
 * A parsed path takes up to 200 times the memory of its text, so a command must hold only one at a time.
 * @param budget the path must be used with this one
 * @throws JsonError with the position of the fault, in bytes from 1
 */
export function parsePath(bytes: Uint8Array, budget: WorkBudget): JsonPath {
  if (bytes.length > PATH_BYTES_MAX)
    throw new JsonError(
      `invalid JSON path: it has ${bytes.length} bytes, and the limit is ${PATH_BYTES_MAX}`,
    );
  budget.allowFor(bytes);
  budget.spend(bytes.length * unitsPerByte);
  return new Parser(bytes, budget).path();
}

class ParsedPath implements JsonPath {
  readonly isLegacy: boolean;
  readonly isRoot: boolean;
  readonly #steps: readonly Step[];
  /** A filter refers to `$`. */
  readonly #needsRoot: boolean;

  constructor(steps: readonly Step[], isLegacy: boolean, needsRoot = false) {
    this.isLegacy = isLegacy;
    this.isRoot = steps.length === 0;
    this.#steps = steps;
    this.#needsRoot = needsRoot;
  }

  get isDefinite(): boolean {
    return this.#steps.every((step) => onlyKey(step) !== undefined);
  }

  get creates(): JsonPath['creates'] {
    const name = onlyKey(this.#steps.at(-1));
    if (typeof name !== 'object') return undefined;
    return { parent: new ParsedPath(this.#steps.slice(0, -1), this.isLegacy, this.#needsRoot), name };
  }

  select(document: Outline, budget: WorkBudget): Steps<Match[]> {
    return selected(this.#steps, document, budget);
  }

  enter(document: Draft, budget: WorkBudget): ReturnType<JsonPath['enter']> {
    let scope: Draft | undefined = document;
    let at = 0;
    for (
      let key = onlyKey(this.#steps[0]);
      key !== undefined && !this.#needsRoot;
      key = onlyKey(this.#steps[++at])
    ) {
      const isIndex: boolean = typeof key === 'number' && scope.type === 'array';
      scope = scope.child(isIndex ? fromStart(key as number, scope.length(budget)) : key, budget);
      if (scope === undefined) return undefined;
    }
    return { scope, rest: at === 0 ? this : new ParsedPath(this.#steps.slice(at), this.isLegacy) };
  }
}

/** Returns the name or the index of a step that has only one. */
function onlyKey(step: Step | undefined): JsonText | number | undefined {
  const keys = step?.kind === 'names' ? step.names : step?.kind === 'indexes' ? step.indexes : undefined;
  return keys?.length === 1 ? keys[0] : undefined;
}

class Parser {
  readonly #bytes: Uint8Array;
  readonly #budget: WorkBudget;
  #patterns: CompiledPatterns | undefined = undefined;
  #at = 0;
  #nesting = 0;
  #needsRoot = false;

  constructor(bytes: Uint8Array, budget: WorkBudget) {
    this.#bytes = bytes;
    this.#budget = budget;
  }

  path(): JsonPath {
    const bytes = this.#bytes;
    if (bytes.length === 1 && this.#sees('.')) return new ParsedPath([], true);
    const isLegacy = isLegacyPath(bytes);
    this.#at = isLegacy ? 0 : 1;
    const steps = this.#steps();
    if (isLegacy && steps.length === 0) this.#fail('expected `$`, `.`, `[` or a name');
    if (this.#peek() !== undefined)
      this.#fail('expected `.` or `[`; write a name with other characters as ["name"]');
    return new ParsedPath(steps, isLegacy, this.#needsRoot);
  }

  #fail(fault: string, at = this.#at): never {
    const isCut = at >= this.#bytes.length;
    throw new JsonError(
      `invalid JSON path at position ${at + 1}: ${fault}${isCut ? ', but the path ends' : ''}`,
    );
  }

  /** Skips spaces, and returns the next byte. */
  #peek(): number | undefined {
    while (this.#bytes[this.#at] === 0x20) this.#at++;
    return this.#bytes[this.#at];
  }

  #sees(token: string): boolean {
    return this.#peek() !== undefined && isTextAt(this.#bytes, this.#at, token);
  }

  #take(token: string): boolean {
    if (!this.#sees(token)) return false;
    this.#at += token.length;
    return true;
  }

  #expect(token: string): void {
    if (!this.#take(token)) this.#fail(`expected \`${token}\``);
  }

  #list<T>(separator: string, item: () => T): T[] {
    const items = [item()];
    while (this.#take(separator)) items.push(item());
    return items;
  }

  #steps(): Step[] {
    const first = this.#bareStep();
    const steps = first === undefined ? [] : [first];
    while (this.#sees('.') || this.#sees('[')) {
      if (this.#take('..')) steps.push(descent);
      else this.#take('.');
      steps.push(
        this.#take('[') ? this.#bracket() : (this.#bareStep() ?? this.#fail('expected a name, `*` or `[`')),
      );
    }
    return steps;
  }

  #bareStep(): Step | undefined {
    if (this.#take('*')) return wildcard;
    const [bytes, start] = [this.#bytes, this.#at];
    while (this.#at < bytes.length && nameBytes[bytes[this.#at]!]) this.#at++;
    return this.#at === start ? undefined : { kind: 'names', names: [this.#quoted(start, this.#at)] };
  }

  /** Returns bytes of the path that need no escapes as a JSON string. */
  #quoted(start: number, end: number): JsonText {
    const text = new Uint8Array(end - start + 2);
    let bits = 0;
    for (let at = start; at < end; at++) {
      text[at - start + 1] = this.#bytes[at]!;
      bits |= this.#bytes[at]!;
    }
    text[0] = QUOTE;
    text[text.length - 1] = QUOTE;
    if (bits >= 0x80 && !isUtf8(text)) this.#fail('invalid UTF-8', start);
    return text;
  }

  #bracket(): Step {
    const step = this.#selector();
    this.#expect(']');
    return step;
  }

  #selector(): Step {
    if (this.#take('*')) return wildcard;
    if (this.#take('?')) return { kind: 'filter', condition: this.#or() };
    if (this.#seesString()) return { kind: 'names', names: this.#list(',', () => this.#string()) };
    const first = this.#integer();
    if (this.#take(':')) return this.#slice(first ?? 0);
    const indexes = [first ?? this.#fail('expected an index, a slice, a name in quotes, `*` or `?`')];
    while (this.#take(',')) indexes.push(this.#integer() ?? this.#fail('expected an index'));
    return { kind: 'indexes', indexes };
  }

  #slice(from: number): Step {
    const to = this.#integer() ?? Infinity;
    const hasStride = this.#take(':');
    const start = this.#at;
    const stride = (hasStride ? this.#integer() : undefined) ?? 1;
    if (stride < 1) this.#fail('the step of a slice must be positive', start);
    return { kind: 'slice', from, to, stride };
  }

  #integer(): number | undefined {
    const sign = this.#take('-') ? -1 : 1;
    const [bytes, start] = [this.#bytes, this.#at];
    let value = 0;
    while (isDigit(bytes[this.#at])) value = value * 10 + bytes[this.#at++]! - 0x30;
    if (this.#at === start) return sign < 0 ? this.#fail('expected a digit') : undefined;
    if (bytes[start] === 0x30 && this.#at > start + 1) this.#fail('an index has no leading zeros', start);
    return sign * value;
  }

  #seesString(): boolean {
    const byte = this.#peek();
    return byte === QUOTE || byte === apostrophe;
  }

  #string(): JsonText {
    if (!this.#seesString()) this.#fail('expected a name in quotes');
    const [bytes, start] = [this.#bytes, this.#at];
    let [end, isPlain] = [start + 1, true];
    for (let byte = bytes[end]; byte !== bytes[start]; byte = bytes[end]) {
      if (byte === undefined) this.#fail('expected the end of a string', bytes.length);
      isPlain &&= byte >= 0x20 && byte !== QUOTE && byte !== BACKSLASH;
      end += byte === BACKSLASH ? 2 : 1;
    }
    this.#at = end + 1;
    const text = this.#quoted(start + 1, end);
    return isPlain ? text : this.#unescaped(utf8Text(text).slice(1, -1), start);
  }

  /** A string has JSON's escapes and `\'`, and may contain control characters. */
  #unescaped(content: string, start: number): JsonText {
    try {
      return stringText(
        content.replace(/\\(?:u.{4}|.)/gs, (sequence) =>
          sequence === "\\'" ? "'" : JSON.parse(`"${sequence}"`),
        ),
      );
    } catch {
      return this.#fail('invalid escape in the string; write a backslash as \\\\', start);
    }
  }

  #or(): Condition {
    if (++this.#nesting > PATH_NESTING_MAX)
      this.#fail(`more than ${PATH_NESTING_MAX} levels of nesting`, this.#at - 1);
    const condition = this.#joined('or', '||', () => this.#joined('and', '&&', () => this.#condition()));
    this.#nesting--;
    return condition;
  }

  #joined(kind: 'or' | 'and', operator: string, part: () => Condition): Condition {
    const parts = this.#list(operator, part);
    return parts.length === 1 ? parts[0]! : { kind, parts };
  }

  #condition(): Condition {
    if (this.#take('(')) {
      const inner = this.#or();
      this.#expect(')');
      return inner;
    }
    const left = this.#term();
    if (this.#take('=~')) {
      this.#patterns ??= new Map();
      const matcher = new PatternMatcher(this.#seesString() ? this.#at + 1 : undefined, this.#patterns);
      return { kind: 'match', left, right: this.#term(), matcher };
    }
    const comparator = comparators.find((each) => this.#take(each));
    if (comparator === undefined) return { kind: 'exists', term: left };
    return { kind: 'compare', left, comparator, right: this.#term() };
  }

  #term(): Term {
    if (this.#take('@')) return { kind: 'current', steps: this.#steps() };
    this.#needsRoot ||= this.#sees('$');
    if (this.#take('$')) return { kind: 'root', steps: this.#steps() };
    if (this.#seesString()) return { kind: 'literal', text: this.#string() };
    const word = words.find((each) => this.#take(each));
    return { kind: 'literal', text: word === undefined ? this.#number() : bytesOf(word) };
  }

  #number(): JsonText {
    const [bytes, start] = [this.#bytes, this.#at];
    if (!isDigit(bytes[start]) && !this.#sees('-'))
      this.#fail('expected `@`, `$`, a string, a number, true, false or null');
    while (this.#at < bytes.length && /[-+.\de]/i.test(byteString(bytes, this.#at, this.#at + 1))) this.#at++;
    try {
      return runToEnd(canonicalJson(bytes.subarray(start, this.#at), this.#budget));
    } catch {
      return this.#fail('invalid number', start);
    }
  }
}
