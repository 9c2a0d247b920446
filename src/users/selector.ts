/**
 * Selector: a set of rights, as rules of ACL SETUSER write it down: which commands, on which keys, which channels.
 *
 * A user has one of their own and any number in brackets; a command is allowed if one of them allows all of it. Rules are
 * applied one after the other, as Redis 7.2 does it, and kept as they were written: so a rule about a category also holds
 * for commands that a later release adds to it.
 */

import { type ByteString, byteString } from '../base/bytes.ts';
import { matchesGlob, PATTERN_CHARS_MAX } from '../base/glob.ts';
import type { KnownCommand, KnownCommands } from './known-command.ts';

/** What may be done with a key. */
export const ACCESS_READ = 1;
export const ACCESS_WRITE = 2;
const accessAll = 3;

interface KeyPattern {
  readonly pattern: ByteString;
  access: number;
}

/** Why a rule was not taken, as ACL SETUSER says it. */
export const RULE_UNKNOWN = 'Unknown command or category name in ACL';
export const RULE_SYNTAX = 'Syntax error';
const ruleAllKeys =
  "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any effect. Try 'resetkeys' to start with an empty list of patterns";
const ruleAllChannels =
  "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have any effect. Try 'resetchannels' to start with an empty list of channels";
const ruleFirstArgument = 'Allowing first-arg of a subcommand is not supported';
const ruleLongPattern = `A pattern may have ${PATTERN_CHARS_MAX} bytes`;

const spaces = /[\0\t\n\v\f\r ]/;

/** Names and patterns with spaces in them could not be told from several. */
export function hasSpaces(text: ByteString): boolean {
  return spaces.test(text);
}

const categoriesOf: WeakMap<KnownCommand, ReadonlySet<string>> = new WeakMap();

/** The categories of a command, without `@`. */
export function categoriesOfCommand(command: KnownCommand): ReadonlySet<string> {
  let categories = categoriesOf.get(command);
  if (categories === undefined) {
    categories = new Set(command.spec.categories.split(' '));
    categoriesOf.set(command, categories);
  }
  return categories;
}

export class Selector {
  readonly #table: KnownCommands;
  /** Whether commands that are not known yet are allowed: the rules begin with all. */
  #isOpen = false;
  /** Every command is allowed. */
  #isWhole = false;
  /** Rules about commands since the last about all of them: `+get`, `-@write`; by what follows the sign. */
  readonly #rules: Map<string, string> = new Map();
  /** By `Command.index`: 1 where it is allowed. */
  readonly #allowed: Uint8Array;
  /** First arguments with which a command is allowed that otherwise is not, in small letters. */
  readonly #firstArguments: Map<number, Set<string>> = new Map();
  #isOfAllKeys = false;
  readonly #patterns: Map<ByteString, KeyPattern> = new Map();
  #isOfAllChannels = false;
  readonly #channels: Set<ByteString> = new Set();

  constructor(table: KnownCommands) {
    this.#table = table;
    this.#allowed = new Uint8Array(table.all.length);
  }

  /** Nothing is refused. */
  get isUnlimited(): boolean {
    return this.#isWhole && this.#isOfAllKeys && this.#isOfAllChannels;
  }

  // Rules.

  /**
   * Applies a rule.
   * @param isKept it was taken once, perhaps by a later release: what is unknown in it concerns nobody here
   * @returns why not, or undefined
   */
  apply(rule: ByteString, isKept = false): string | undefined {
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
    const problem = word[1] === '@' ? this.#category(word) : this.#command(word);
    if (problem !== RULE_UNKNOWN || !isKept) return problem;
    this.#note(word);
    return undefined;
  }

  #setAllKeys(isAll: boolean): undefined {
    this.#isOfAllKeys = isAll;
    this.#patterns.clear();
  }

  #setAllChannels(isAll: boolean): undefined {
    this.#isOfAllChannels = isAll;
    this.#channels.clear();
  }

  #setAllCommands(isAll: boolean): undefined {
    this.#isOpen = isAll;
    this.#isWhole = isAll;
    this.#allowed.fill(isAll ? 1 : 0);
    this.#firstArguments.clear();
    this.#rules.clear();
  }

  #addPattern(rule: ByteString): string | undefined {
    if (this.#isOfAllKeys) return ruleAllKeys;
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
    const known = this.#patterns.get(pattern);
    if (known === undefined) this.#patterns.set(pattern, { pattern, access });
    else known.access |= access;
    return undefined;
  }

  #addChannel(pattern: ByteString): string | undefined {
    if (this.#isOfAllChannels) return ruleAllChannels;
    if (hasSpaces(pattern)) return RULE_SYNTAX;
    if (pattern.length > PATTERN_CHARS_MAX) return ruleLongPattern;
    this.#channels.add(pattern);
    return undefined;
  }

  /** `+get`, `-config|set`, `+select|0`. */
  #command(word: string): string | undefined {
    const isAllowed = word[0] === '+';
    const name = word.slice(1);
    const bar = isAllowed ? name.lastIndexOf('|') : -1;
    const command = this.#find(bar < 0 ? name : name.slice(0, bar));
    if (command === undefined) return RULE_UNKNOWN;
    if (bar < 0) {
      this.#set(command, isAllowed);
      this.#note(word[0]! + command.fullName);
      return undefined;
    }
    if (command.fullName.includes('|')) return ruleFirstArgument;
    const argument = name.slice(bar + 1);
    if (argument === '') return RULE_SYNTAX;
    if (command.subcommands !== undefined) {
      const subcommand = command.subcommands.get(argument);
      if (subcommand === undefined) return RULE_UNKNOWN;
      this.#set(subcommand, true);
    } else {
      const known = this.#firstArguments.get(command.index);
      if (known === undefined) this.#firstArguments.set(command.index, new Set([argument]));
      else known.add(argument);
    }
    this.#note(word);
    return undefined;
  }

  /** The command of `get` or `config|set`, in small letters. */
  #find(name: string): KnownCommand | undefined {
    return this.#table.findFull(name);
  }

  /** `+@read`. */
  #category(word: string): string | undefined {
    const category = word.slice(2);
    const all = this.#table.all.filter((command) => categoriesOfCommand(command).has(category));
    if (all.length === 0) return RULE_UNKNOWN;
    this.#note(word);
    for (const command of all) this.#set(command, word[0] === '+');
    return undefined;
  }

  #set(command: KnownCommand, isAllowed: boolean): void {
    this.#allowed[command.index] = isAllowed ? 1 : 0;
    this.#firstArguments.delete(command.index);
    for (const { index } of command.subcommands?.values() ?? []) this.#allowed[index] = isAllowed ? 1 : 0;
    if (!isAllowed) this.#isWhole = false;
  }

  /** Writes a rule down in place of those that it overrules. */
  #note(rule: string): void {
    const name = rule.slice(1);
    this.#rules.delete(name);
    // Nothing stands below a subcommand or a first argument, of which there may be any number.
    if (!name.includes('|')) {
      for (const other of this.#rules.keys()) if (other.startsWith(`${name}|`)) this.#rules.delete(other);
    }
    this.#rules.set(name, rule);
  }

  // What it comes to.

  /** As ACL GETUSER tells it: `-@all +get`. */
  get commands(): string {
    return [this.#isOpen ? '+@all' : '-@all', ...this.#rules.values()].join(' ');
  }

  get keys(): ByteString {
    if (this.#isOfAllKeys) return '~*';
    const signs = ['', '%R~', '%W~', '~'];
    return [...this.#patterns.values()].map(({ pattern, access }) => signs[access] + pattern).join(' ');
  }

  get channels(): ByteString {
    return this.#isOfAllChannels ? '&*' : [...this.#channels].map((channel) => `&${channel}`).join(' ');
  }

  /** Rules that make it of a new one: as ACL LIST shows it. */
  get words(): readonly ByteString[] {
    const { keys, channels, commands } = this;
    const ofChannels = this.#isOfAllChannels ? channels : `resetchannels ${channels}`;
    return `${keys} ${ofChannels} ${commands}`.split(' ').filter((word) => word !== '');
  }

  /** The same to the letter: a pattern `*` among others is not all keys, to which no pattern can be added. */
  get keptWords(): readonly ByteString[] {
    return this.#isOfAllKeys ? this.words : this.words.map((word) => (word === '~*' ? '%RW~*' : word));
  }

  /** @param first the first argument, if there is one */
  allowsCommand({ index }: KnownCommand, first: Uint8Array | undefined): boolean {
    if (this.#allowed[index] === 1) return true;
    const allowed = this.#firstArguments.get(index);
    return allowed !== undefined && first !== undefined && allowed.has(byteString(first).toLowerCase());
  }

  /** @param access bits of what is done with the key; none where only its being there is asked for */
  allowsKey(key: ByteString, access: number): boolean {
    if (this.#isOfAllKeys) return true;
    for (const each of this.#patterns.values()) {
      if ((each.access & access) === access && matchesGlob(each.pattern, key)) return true;
    }
    return false;
  }

  /** Whether all keys may be read: those that are not known before (SORT with BY or GET). */
  get readsAllKeys(): boolean {
    return this.#isOfAllKeys || ((this.#patterns.get('*')?.access ?? 0) & ACCESS_READ) !== 0;
  }

  /** @param isPattern of PSUBSCRIBE: it must be among the patterns as it stands */
  allowsChannel(channel: ByteString, isPattern: boolean): boolean {
    if (this.#isOfAllChannels) return true;
    if (isPattern) return this.#channels.has(channel);
    for (const each of this.#channels) if (matchesGlob(each, channel)) return true;
    return false;
  }
}
