/**
 * The rules of one user: whether they may come in, by which passwords, and what they may do. ACL SETUSER changes them word by
 * word, as Redis 7.2 does.
 *
 * Of passwords only their SHA-256 is kept. The default user may also have that of the configuration, whatever it is at
 * each node: so it is at first.
 */

import { type ByteString, byteString, bytesOf } from '../base/bytes.ts';
import { packWords, unpackWords } from '../base/packed-words.ts';
import { splitInline } from '../resp/inline.ts';
import type { KnownCommands } from './known-command.ts';
import { RULE_SYNTAX, Selector } from './selector.ts';

/** What rules need of the world around: `ServerFacts` has it. */
export interface Digests {
  /** SHA-256 in 64 small hex digits. */
  sha256(bytes: Uint8Array): string;
  /** That of the password of the configuration, or undefined if it has none. */
  readonly passwordDigest: string | undefined;
}

const ruleDigest =
  'The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters';
const ruleNoPassword = 'The password you are trying to remove from the user does not exist';
const digestPattern = /^[0-9a-f]{64}$/;

/** The password is that of the configuration; none is asked for where that has none. A word of ours. */
const configured = 'configpass';

export class UserRules {
  readonly #table: KnownCommands;
  readonly #digests: Digests;
  isOn = false;
  #isWithoutPassword = false;
  /** RESTORE need not look into what it is given: noted only, it always does. */
  #isTrusting = false;
  /** They have the password of the configuration. */
  #isConfigured = false;
  /** SHA-256, in hex digits. */
  readonly #passwords: Set<string> = new Set();
  /** Their own, and those in brackets. */
  selectors: Selector[];

  constructor(table: KnownCommands, digests: Digests) {
    this.#table = table;
    this.#digests = digests;
    this.selectors = [new Selector(table)];
  }

  /** Whoever says no name, before somebody says otherwise: everything, with the password of the configuration. */
  static ofDefault(table: KnownCommands, digests: Digests): UserRules {
    const rules = new UserRules(table, digests);
    for (const word of ['on', configured, '~*', '&*', '+@all']) rules.apply(word);
    return rules;
  }

  // Rules.

  /** See `Selector.apply`. */
  apply(rule: ByteString, isKept = false): string | undefined {
    const digest = rule.slice(1);
    switch (rule.toLowerCase()) {
      case '':
        return undefined;
      case 'on':
      case 'off':
        this.isOn = rule.length === 2;
        return undefined;
      case 'sanitize-payload':
      case 'skip-sanitize-payload':
        this.#isTrusting = rule.length > 16;
        return undefined;
      case 'nopass':
      case 'resetpass':
      case configured:
        this.#setPasswords(rule.toLowerCase());
        return undefined;
      case 'clearselectors':
        this.selectors.length = 1;
        return undefined;
      case 'reset':
        this.#reset();
        return undefined;
      default:
    }
    switch (rule[0]) {
      case '>':
        return this.#add(this.#digests.sha256(bytesOf(digest)));
      case '#':
        return digestPattern.test(digest) ? this.#add(digest) : ruleDigest;
      case '<':
        return this.#remove(this.#digests.sha256(bytesOf(digest)));
      case '!':
        return digestPattern.test(digest) ? this.#remove(digest) : ruleDigest;
      case '(':
        return this.#addSelector(rule, isKept);
      default:
        return this.selectors[0]!.apply(rule, isKept);
    }
  }

  #setPasswords(word: string): void {
    this.#passwords.clear();
    this.#isWithoutPassword = word === 'nopass';
    this.#isConfigured = word === configured;
  }

  #reset(): void {
    this.#setPasswords('resetpass');
    this.isOn = false;
    this.#isTrusting = false;
    this.selectors = [new Selector(this.#table)];
  }

  #add(digest: string): undefined {
    this.#passwords.add(digest);
    this.#isWithoutPassword = false;
  }

  #remove(digest: string): string | undefined {
    const wasThere = this.#passwords.delete(digest);
    const isConfigured = this.#isConfigured && this.#digests.passwordDigest === digest;
    if (!wasThere && !isConfigured) return ruleNoPassword;
    if (isConfigured) this.#isConfigured = false;
    return undefined;
  }

  #addSelector(rule: ByteString, isKept: boolean): string | undefined {
    if (!rule.endsWith(')') || rule.length < 2) return RULE_SYNTAX;
    const inner = bytesOf(rule.slice(1, -1));
    const selector = new Selector(this.#table);
    for (const word of splitInline(inner, 0, inner.length) ?? []) {
      const problem = selector.apply(byteString(word), isKept);
      if (problem !== undefined) return problem;
    }
    this.selectors.push(selector);
    return undefined;
  }

  // What they come to.

  /** Anybody may be this user, without a password. */
  get isOpen(): boolean {
    if (this.#isWithoutPassword) return true;
    return this.#isConfigured && this.#digests.passwordDigest === undefined && this.#passwords.size === 0;
  }

  accepts(password: Uint8Array): boolean {
    if (!this.isOn) return false;
    if (this.isOpen) return true;
    const digest = this.#digests.sha256(password);
    let isKnown = false;
    for (const known of this.#passwords) if (isSameDigest(known, digest)) isKnown = true;
    const { passwordDigest } = this.#digests;
    if (!this.#isConfigured || passwordDigest === undefined) return isKnown;
    // Node and programs often read it from the same file: a line end behind it counts for nothing.
    const plain = withoutLineEnd(password);
    return isSameDigest(passwordDigest, this.#digests.sha256(plain)) || isKnown;
  }

  /** SHA-256 of their passwords. */
  get passwords(): readonly string[] {
    const { passwordDigest } = this.#digests;
    const isListed = passwordDigest === undefined || this.#passwords.has(passwordDigest);
    return !this.#isConfigured || isListed ? [...this.#passwords] : [passwordDigest, ...this.#passwords];
  }

  /** As ACL GETUSER lists them. */
  get flags(): readonly string[] {
    const flags = [this.isOn ? 'on' : 'off'];
    if (this.isOpen) flags.push('nopass');
    flags.push(this.#isTrusting ? 'skip-sanitize-payload' : 'sanitize-payload');
    return flags;
  }

  /** Rules that make this user of a new one: as ACL LIST shows it. */
  get line(): ByteString {
    const [own, ...others] = this.selectors.map(({ words }) => words.join(' '));
    const passwords = this.passwords.map((digest) => `#${digest}`);
    return [...this.flags, ...passwords, own!, ...others.map((selector) => `(${selector})`)].join(' ');
  }

  /** Nothing is refused to this user. */
  get isUnlimited(): boolean {
    return this.selectors.some(({ isUnlimited }) => isUnlimited);
  }

  // As other nodes are told of them.

  encode(): Uint8Array {
    const passwords = [...this.#passwords].map((digest) => `#${digest}`);
    const own = [this.isOn ? 'on' : 'off', ...(this.#isTrusting ? ['skip-sanitize-payload'] : [])];
    if (this.#isConfigured) own.push(configured);
    if (this.#isWithoutPassword) own.push('nopass');
    const selectors = this.selectors.map(({ keptWords }) => packWords(keptWords.map(bytesOf)));
    return packWords([packWords([...own, ...passwords].map(bytesOf)), ...selectors]);
  }

  /** @throws CodedError `protocol` */
  static decode(encoded: Uint8Array, table: KnownCommands, digests: Digests): UserRules {
    const rules = new UserRules(table, digests);
    const [own, ...selectors] = unpackWords(encoded).map((packed) => unpackWords(packed).map(textOf));
    for (const word of own ?? []) rules.apply(word, true);
    rules.selectors = selectors.map((words) => {
      const selector = new Selector(table);
      for (const word of words) selector.apply(word, true);
      return selector;
    });
    if (rules.selectors.length === 0) rules.selectors.push(new Selector(table));
    return rules;
  }
}

/** In a time that does not depend on how nearly. */
function isSameDigest(a: string, b: string): boolean {
  let difference = a.length ^ b.length;
  for (let at = 0; at < a.length; at++) difference |= a.charCodeAt(at) ^ b.charCodeAt(at);
  return difference === 0;
}

function withoutLineEnd(password: Uint8Array): Uint8Array {
  let end = password.length;
  while (end > 0 && (password[end - 1] === 0x0a || password[end - 1] === 0x0d)) end--;
  return password.subarray(0, end);
}

function textOf(bytes: Uint8Array): ByteString {
  return byteString(bytes);
}

/**
 * The rules among arguments, where those of a selector may stand apart by spaces.
 * @returns where a bracket is opened and not closed, the argument with it
 */
export function mergedRules(words: readonly ByteString[]): readonly ByteString[] | ByteString {
  const merged: ByteString[] = [];
  let open: ByteString | undefined;
  let opening = '';
  for (const word of words) {
    if (open !== undefined) {
      open += ` ${word}`;
      if (!word.endsWith(')')) continue;
      merged.push(open);
      open = undefined;
    } else if (word.startsWith('(') && !word.endsWith(')')) {
      open = word;
      opening = word;
    } else merged.push(word);
  }
  return open === undefined ? merged : opening;
}
