/**
 * Parses a one-line description of a command's arguments into the tree that COMMAND DOCS returns and
 * redis-cli uses for hints.
 *
 * ```
 * key value [condition=NX|XX] [GET] [expiration=EX seconds|PX milliseconds|KEEPTTL]
 * ```
 *
 * Lower case names an argument, and upper case is a literal token. `[…]` is optional, `a|b` is a choice,
 * `(…)` encloses a block, and `…...` repeats. `name=` names a block or its only argument. `name:type` overrides the
 * default type, which comes from `defaultTypes` or is `string`.
 */

import { assert } from '../../base/assert.ts';

/** An argument as COMMAND DOCS describes it. */
export interface Argument {
  readonly name: string;
  readonly type: string;
  readonly token: string | undefined;
  readonly optional: boolean;
  readonly multiple: boolean;
  /** The token is repeated with each value: `[GET pattern]...`, as opposed to `[ID id...]`. */
  readonly multipleToken?: boolean;
  /** The alternatives of a `oneof`, the parts of a `block`. */
  readonly arguments: readonly Argument[];
}

const defaultTypes: ReadonlyMap<string, string> = new Map([
  ['key', 'key'],
  ['newkey', 'key'],
  ['source', 'key'],
  ['destination', 'key'],
  ['pattern', 'pattern'],
  ['seconds', 'integer'],
  ['milliseconds', 'integer'],
  ['increment', 'integer'],
  ['decrement', 'integer'],
  ['offset', 'integer'],
  ['start', 'integer'],
  ['end', 'integer'],
  ['count', 'integer'],
  ['cursor', 'integer'],
  ['numreplicas', 'integer'],
  ['timeout', 'integer'],
  ['index', 'integer'],
  ['slot', 'integer'],
  ['protover', 'integer'],
  ['client-id', 'integer'],
  ['destination-db', 'integer'],
  ['db', 'integer'],
  ['unix-time-seconds', 'unix-time'],
  ['unix-time-milliseconds', 'unix-time'],
]);

const tokenPattern = /\.\.\.|[[\]()|=]|[^\s[\]()|=.]+(?:\.(?!\.\.)[^\s[\]()|=.]+)*/g;

/** Parses a syntax line. A syntax error is a bug in the command metadata. */
export function parseSyntax(syntax: string): readonly Argument[] {
  const tokens = syntax.match(tokenPattern) ?? [];
  const reader = new SyntaxReader(tokens);
  const parsed = reader.sequence();
  assert(reader.atEnd, 'the whole line of syntax is read');
  return parsed;
}

/**
 * Returns the arity of a command with this syntax, as `CommandSpec` defines it.
 * @param nameWords 1 for a command, and 2 for a subcommand
 */
export function arityOf(syntax: string, nameWords: number): number {
  const [least, most] = wordRange(block('command', parseSyntax(syntax)));
  return least === most ? nameWords + least : -(nameWords + least);
}

/** Returns the least and the greatest number of words that an argument takes. */
function wordRange(argument: Argument): [number, number] {
  const ranges = argument.arguments.map(wordRange);
  const [least, most] = ([0, 1] as const).map((bound) => {
    const counts = ranges.map((range) => range[bound]);
    const tokens = argument.token === undefined ? 0 : 1;
    if (argument.type === 'oneof') return tokens + (bound === 0 ? Math.min(...counts) : Math.max(...counts));
    if (argument.type === 'block') return counts.reduce((sum, count) => sum + count, tokens);
    return argument.type === 'pure-token' ? 1 : tokens + 1;
  });
  return [argument.optional ? 0 : least!, argument.multiple ? Number.POSITIVE_INFINITY : most!];
}

class SyntaxReader {
  readonly #tokens: readonly string[];
  #at = 0;

  constructor(tokens: readonly string[]) {
    this.#tokens = tokens;
  }

  get atEnd(): boolean {
    return this.#at === this.#tokens.length;
  }

  get #next(): string | undefined {
    return this.#tokens[this.#at];
  }

  sequence(): Argument[] {
    const parts: Argument[] = [];
    while (!this.atEnd && this.#next !== '|' && this.#next !== ']' && this.#next !== ')')
      parts.push(this.#part());
    return parts;
  }

  #part(): Argument {
    let part = this.#one();
    if (this.#next === '...') {
      const isBlock = /^[\])]$/.test(this.#tokens[this.#at++ - 1]!);
      part = { ...part, multiple: true, multipleToken: isBlock && part.token !== undefined };
    }
    return part;
  }

  #one(): Argument {
    const word = this.#tokens[this.#at++]!;
    if (word === '[' || word === '(') return this.#block(word === '[');
    if (!isToken(word)) return plain(word, undefined);
    const next = this.#next;
    if (next !== undefined && /^[a-z]/.test(next) && this.#tokens[this.#at + 1] !== '=') {
      this.#at++;
      return plain(next, word);
    }
    return { ...plain(word.toLowerCase(), word), type: 'pure-token' };
  }

  /**
   * Parses a block after `[` or `(`. A leading token belongs to the block if another token follows it, or an
   * optional part in a named block.
   */
  #block(optional: boolean): Argument {
    let name: string | undefined;
    let token: string | undefined;
    if (this.#tokens[this.#at + 1] === '=') {
      name = this.#tokens[this.#at]!;
      this.#at += 2;
    }
    const after = this.#tokens[this.#at + 1]!;
    const isBlockToken = isToken(after) || (name !== undefined && after === '[');
    if (isToken(this.#next!) && isBlockToken) token = this.#tokens[this.#at++]!;
    const startsWithBlock = this.#next === '(';
    const alternatives = [this.sequence()];
    while (this.#next === '|') {
      this.#at++;
      alternatives.push(this.sequence());
    }
    assert(this.#next === ']' || this.#next === ')', 'a block of syntax is closed');
    this.#at++;
    if (alternatives.length > 1) {
      const choices = alternatives.map((parts) => (parts.length === 1 ? parts[0]! : block('block', parts)));
      return { ...block(name ?? 'option', choices), type: 'oneof', token, optional };
    }
    const [first, ...rest] = alternatives[0]!;
    if (rest.length === 0) return { ...first!, name: name ?? first!.name, optional };
    if (first!.optional || startsWithBlock)
      return { ...block(name ?? 'data', [first!, ...rest]), token, optional };
    token = first!.token;
    return { ...block(name ?? 'data', [{ ...first!, token: undefined }, ...rest]), token, optional };
  }
}

function isToken(word: string): boolean {
  return /^[A-Z$*~=]/.test(word);
}

function plain(word: string, token: string | undefined): Argument {
  const [name, type] = word.split(':') as [string, string | undefined];
  return {
    name,
    type: type ?? defaultTypes.get(name) ?? 'string',
    token,
    optional: false,
    multiple: false,
    arguments: [],
  };
}

function block(name: string, parts: readonly Argument[]): Argument {
  return { name, type: 'block', token: undefined, optional: false, multiple: false, arguments: parts };
}

/**
 * Formats a syntax line for documentation, without block names, types and parentheses that only carry a name.
 */
export function formatSyntax(syntax: string): string {
  return syntax
    .replace(/([[(])[a-z_-]+=/g, '$1')
    .replace(/:[a-z-]+/g, '')
    .replace(/\(([^()|]*)\)(?!\.\.\.)/g, '$1')
    .replaceAll('...', ' ...')
    .replaceAll('|', ' | ');
}
