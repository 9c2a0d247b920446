/**
 * A selector is a set of permissions on commands, keys and channels, defined by ACL SETUSER rules.
 *
 * A user has a root selector and any number of additional ones in parentheses. A command is allowed if a
 * single selector allows it with all its keys and channels. Rules are applied in order, as in Redis 7.2, and
 * are stored as written, so a category rule also covers commands that a later release adds to the category.
 */

import { type ByteString, byteString } from '../base/bytes.ts';
import { matchesGlob, matchesGlobStart, PATTERN_CHARS_MAX } from '../base/glob.ts';
import { memoized } from '../base/memoized.ts';
import type { KnownCommand, KnownCommands } from './known-command.ts';

/** Key access bits. */
export const ACCESS_READ = 1;
export const ACCESS_WRITE = 2;
const accessAll = 3;

interface KeyPattern {
  readonly pattern: ByteString;
  access: number;
}

/** The errors of ACL SETUSER for an invalid rule. */
const ruleUnknown = 'Unknown command or category name in ACL';
export const RULE_SYNTAX = 'Syntax error';
const ruleAllKeys =
  "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any effect. Try 'resetkeys' to start with an empty list of patterns";
const ruleAllChannels =
  "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have any effect. Try 'resetchannels' to start with an empty list of channels";
const ruleFirstArgument = 'Allowing first-arg of a subcommand is not supported';
const ruleLongPattern = `A pattern may have at most ${PATTERN_CHARS_MAX} bytes`;

const spaces = /[\0\t\n\v\f\r ]/;

/**
 * Returns true if the text contains whitespace or NUL, which would make a name or pattern ambiguous in a rule
 * list.
 */
export function hasSpaces(text: ByteString): boolean {
  return spaces.test(text);
}

/** Returns the categories of a command, without `@`. */
export const categoriesOfCommand: (command: KnownCommand) => ReadonlySet<string> = memoized(
  ({ spec }) => new Set(spec.categories.split(' ')),
);

export class Selector {
  readonly #table: KnownCommands;
  readonly #select: KnownCommand;
  /** True if the rules start with `+@all`, which also allows future commands. */
  #allowsFutureCommands = false;
  /** Every command is allowed. */
  #allowsAllCommands = false;
  /**
   * The command rules since the last `+@all` or `-@all` (`+get`, `-@write`), keyed by the text after the
   * sign.
   */
  readonly #rules: Map<string, string> = new Map();
  /** Indexed by `Command.index`: 1 if the command is allowed. */
  readonly #allowed: Uint8Array;
  /** The lowercase first arguments with which an otherwise denied command is allowed. */
  readonly #firstArguments: Map<number, Set<string>> = new Map();
  /** The commands that a rule has taken away since the last `+@all` or `-@all`, even if a later rule allows them again. */
  readonly #removed: Set<number> = new Set();
  #allowsAllKeys = false;
  readonly #patterns: Map<ByteString, KeyPattern> = new Map();
  #allowsAllChannels = false;
  readonly #channels: Set<ByteString> = new Set();

  constructor(table: KnownCommands) {
    this.#table = table;
    this.#select = table.findFull('select')!;
    this.#allowed = new Uint8Array(table.all.length);
  }

  /** True if everything is allowed. */
  get isUnlimited(): boolean {
    return this.#allowsAllCommands && this.#allowsAllKeys && this.#allowsAllChannels;
  }

  // Applying rules.

  /**
   * Applies a rule.
   * @param isStored the rule was accepted earlier, perhaps by a newer release, so an unknown command or
   *   category is not an error
   * @returns the error message, or undefined
   */
  apply(rule: ByteString, isStored = false): string | undefined {
    const word = rule.toLowerCase();
    if (word === 'allkeys' || word === '~*') return this.#setAllKeys(true);
    if (word === 'resetkeys') return this.#setAllKeys(false);
    if (word === 'allchannels' || word === '&*') return this.#setAllChannels(true);
    if (word === 'resetchannels') return this.#setAllChannels(false);
    if (word === 'allcommands' || word === '+@all') return this.#setAllCommands(true);
    if (word === 'nocommands' || word === '-@all') return this.#setAllCommands(false);
    const first = rule[0];
    if (first === '~' || first === '%') return this.#addPattern(rule);
    if (first === '&') return this.#addChannel(rule.slice(1));
    if (first !== '+' && first !== '-') return RULE_SYNTAX;
    const problem = word[1] === '@' ? this.#applyCategoryRule(word) : this.#applyCommandRule(word);
    if (problem !== ruleUnknown || !isStored) return problem;
    this.#recordRule(word);
    return undefined;
  }

  #setAllKeys(isAll: boolean): undefined {
    this.#allowsAllKeys = isAll;
    this.#patterns.clear();
  }

  #setAllChannels(isAll: boolean): undefined {
    this.#allowsAllChannels = isAll;
    this.#channels.clear();
  }

  #setAllCommands(isAll: boolean): undefined {
    this.#allowsFutureCommands = isAll;
    this.#allowsAllCommands = isAll;
    this.#allowed.fill(isAll ? 1 : 0);
    this.#firstArguments.clear();
    this.#removed.clear();
    this.#rules.clear();
  }

  #addPattern(rule: ByteString): string | undefined {
    if (this.#allowsAllKeys) return ruleAllKeys;
    let access = accessAll;
    let at = 1;
    if (rule[0] === '%') {
      const letters = /^%(?:R|W|RW|WR)(?:~|$)/i.exec(rule)?.[0];
      if (letters === undefined) return RULE_SYNTAX;
      access = (/r/i.test(letters) ? ACCESS_READ : 0) | (/w/i.test(letters) ? ACCESS_WRITE : 0);
      at = letters.length;
    }
    const pattern = rule.slice(at);
    if (hasSpaces(pattern)) return RULE_SYNTAX;
    if (pattern.length > PATTERN_CHARS_MAX) return ruleLongPattern;
    this.#patterns.getOrInsert(pattern, { pattern, access }).access |= access;
    return undefined;
  }

  #addChannel(pattern: ByteString): string | undefined {
    if (this.#allowsAllChannels) return ruleAllChannels;
    if (hasSpaces(pattern)) return RULE_SYNTAX;
    if (pattern.length > PATTERN_CHARS_MAX) return ruleLongPattern;
    this.#channels.add(pattern);
    return undefined;
  }

  /** Applies a command rule: `+get`, `-config|set` or `+select|0`. */
  #applyCommandRule(word: string): string | undefined {
    const isAllowed = word[0] === '+';
    const name = word.slice(1);
    const bar = isAllowed ? name.lastIndexOf('|') : -1;
    const command = this.#table.findFull(bar < 0 ? name : name.slice(0, bar));
    if (command === undefined) return ruleUnknown;
    if (bar < 0) {
      this.#set(command, isAllowed);
      this.#recordRule(word[0]! + command.fullName);
      return undefined;
    }
    if (command.fullName.includes('|')) return ruleFirstArgument;
    const argument = name.slice(bar + 1);
    if (argument === '') return RULE_SYNTAX;
    if (command.subcommands !== undefined) {
      const subcommand = command.subcommands.get(argument);
      if (subcommand === undefined) return ruleUnknown;
      this.#set(subcommand, true);
    } else {
      this.#firstArguments.getOrInsert(command.index, new Set()).add(argument);
    }
    this.#recordRule(word);
    return undefined;
  }

  /** Applies a category rule, such as `+@read`. */
  #applyCategoryRule(word: string): string | undefined {
    const category = word.slice(2);
    const all = this.#table.all.filter((command) => categoriesOfCommand(command).has(category));
    if (all.length === 0) return ruleUnknown;
    this.#recordRule(word);
    for (const command of all) this.#set(command, word[0] === '+');
    return undefined;
  }

  #set(command: KnownCommand, isAllowed: boolean): void {
    this.#allowed[command.index] = isAllowed ? 1 : 0;
    this.#firstArguments.delete(command.index);
    for (const { index } of command.subcommands?.values() ?? []) this.#allowed[index] = isAllowed ? 1 : 0;
    if (isAllowed) return;
    this.#allowsAllCommands = false;
    this.#removed.add(command.index);
  }

  /** Records a rule, and removes the rules that it overrides. */
  #recordRule(rule: string): void {
    const name = rule.slice(1);
    this.#rules.delete(name);
    // Skip the scan for subcommand and first-argument rules: they override no others, and their number is
    // unbounded.
    if (!name.includes('|')) {
      for (const other of this.#rules.keys()) if (other.startsWith(`${name}|`)) this.#rules.delete(other);
    }
    this.#rules.set(name, rule);
  }

  // Descriptions and checks.

  /** The command rules as ACL GETUSER reports them: `-@all +get`. */
  get commands(): string {
    return [this.#allowsFutureCommands ? '+@all' : '-@all', ...this.#rules.values()].join(' ');
  }

  get keys(): ByteString {
    if (this.#allowsAllKeys) return '~*';
    const signs = ['', '%R~', '%W~', '~'];
    return [...this.#patterns.values()].map(({ pattern, access }) => signs[access] + pattern).join(' ');
  }

  get channels(): ByteString {
    return this.#allowsAllChannels ? '&*' : [...this.#channels].map((channel) => `&${channel}`).join(' ');
  }

  /** The rules that rebuild this selector from an empty one, as ACL LIST shows them. */
  get tokens(): readonly ByteString[] {
    const { keys, channels, commands } = this;
    const channelRules = this.#allowsAllChannels ? channels : `resetchannels ${channels}`;
    return `${keys} ${channelRules} ${commands}`.split(' ').filter((word) => word !== '');
  }

  /**
   * Like `tokens`, but lossless: a `*` pattern differs from `allkeys`, after which no pattern can be added.
   */
  get storedTokens(): readonly ByteString[] {
    return this.#allowsAllKeys ? this.tokens : this.tokens.map((word) => (word === '~*' ? '%RW~*' : word));
  }

  /** @param first the command's first argument, if any */
  allowsCommand({ index }: KnownCommand, first: Uint8Array | undefined): boolean {
    if (this.#allowed[index] === 1) return true;
    const allowed = this.#firstArguments.get(index);
    return allowed !== undefined && first !== undefined && allowed.has(byteString(first).toLowerCase());
  }

  /** Returns true if a rule takes the command away, or limits it to some first arguments. One that was just never granted is not revoked. */
  revokes({ index }: KnownCommand): boolean {
    return this.#allowed[index] === 0 && (this.#removed.has(index) || this.#firstArguments.has(index));
  }

  allowsDatabase(database: number): boolean {
    const { index } = this.#select;
    return this.#allowed[index] === 1 || this.#firstArguments.get(index)?.has(String(database)) === true;
  }

  get revokesDatabases(): boolean {
    return this.revokes(this.#select);
  }

  /** @param access the `ACCESS_…` bits needed; 0 if only the key's existence or type is read */
  allowsKey(key: ByteString, access: number): boolean {
    if (this.#allowsAllKeys) return true;
    for (const each of this.#patterns.values()) {
      if ((each.access & access) === access && matchesGlob(each.pattern, key)) return true;
    }
    return false;
  }

  allowsSomeKeyWith(prefix: ByteString): boolean {
    return (
      this.#allowsAllKeys || [...this.#patterns.keys()].some((pattern) => matchesGlobStart(pattern, prefix))
    );
  }

  /** True if every key may be read, as SORT with BY or GET requires. */
  get canReadAllKeys(): boolean {
    return this.#allowsAllKeys || ((this.#patterns.get('*')?.access ?? 0) & ACCESS_READ) !== 0;
  }

  /** @param isPattern a PSUBSCRIBE pattern, which must equal an allowed pattern literally */
  allowsChannel(channel: ByteString, isPattern: boolean): boolean {
    if (this.#allowsAllChannels) return true;
    if (isPattern) return this.#channels.has(channel);
    for (const each of this.#channels) if (matchesGlob(each, channel)) return true;
    return false;
  }
}
