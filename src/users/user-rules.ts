/**
 * The rules of one user: whether the user is enabled, the passwords, and the selectors. ACL SETUSER applies
 * rules one at a time, as in Redis 7.2.
 *
 * Only the SHA-256 digests of passwords are stored. The `configpass` rule, which the default user has
 * initially, accepts the password in each node's own configuration.
 */

import { type ByteString, byteString, bytesOf } from '../base/bytes.ts';
import { packArguments, unpackArguments } from '../base/packed-arguments.ts';
import { splitInline } from '../resp/inline.ts';
import type { KnownCommands } from './known-command.ts';
import { RULE_SYNTAX, Selector } from './selector.ts';

/** The hashing and configuration that rules depend on. `ServerContext` implements it. */
export interface Digests {
  /** Returns the SHA-256 digest as 64 lowercase hex digits. */
  sha256(bytes: Uint8Array): string;
  /** The digest of the configured password, or undefined if none is configured. */
  readonly passwordDigest: string | undefined;
}

const ruleDigest =
  'The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters';
const ruleNoPassword = 'The password you are trying to remove from the user does not exist';
const digestPattern = /^[0-9a-f]{64}$/;

/** A Dure-specific rule: accept the configured password, or require none if none is configured. */
const ruleConfigPass = 'configpass';

export class UserRules {
  readonly #table: KnownCommands;
  readonly #digests: Digests;
  isOn = false;
  #isWithoutPassword = false;
  /** The `skip-sanitize-payload` flag. It is only reported: RESTORE always validates its payload. */
  #skipsSanitize = false;
  /** The `configpass` rule is in effect. */
  #usesConfiguredPassword = false;
  /** SHA-256 digests in hex. */
  readonly #passwords: Set<string> = new Set();
  /** The root selector, followed by those in parentheses. */
  selectors: Selector[];

  constructor(table: KnownCommands, digests: Digests) {
    this.#table = table;
    this.#digests = digests;
    this.selectors = [new Selector(table)];
  }

  /** Returns the initial rules of the default user: all permissions, with the configured password. */
  static ofDefault(table: KnownCommands, digests: Digests): UserRules {
    const rules = new UserRules(table, digests);
    for (const word of ['on', ruleConfigPass, '~*', '&*', '+@all']) rules.apply(word);
    return rules;
  }

  // Applying rules.

  /** See `Selector.apply`. */
  apply(rule: ByteString, isStored = false): string | undefined {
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
        this.#skipsSanitize = rule.length > 16;
        return undefined;
      case 'nopass':
      case 'resetpass':
      case ruleConfigPass:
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
        return this.#addSelector(rule, isStored);
      default:
        return this.selectors[0]!.apply(rule, isStored);
    }
  }

  #setPasswords(word: string): void {
    this.#passwords.clear();
    this.#isWithoutPassword = word === 'nopass';
    this.#usesConfiguredPassword = word === ruleConfigPass;
  }

  #reset(): void {
    this.#setPasswords('resetpass');
    this.isOn = false;
    this.#skipsSanitize = false;
    this.selectors = [new Selector(this.#table)];
  }

  #add(digest: string): undefined {
    this.#passwords.add(digest);
    this.#isWithoutPassword = false;
  }

  #remove(digest: string): string | undefined {
    const wasPresent = this.#passwords.delete(digest);
    const isConfigured = this.#usesConfiguredPassword && this.#digests.passwordDigest === digest;
    if (!wasPresent && !isConfigured) return ruleNoPassword;
    if (isConfigured) this.#usesConfiguredPassword = false;
    return undefined;
  }

  #addSelector(rule: ByteString, isStored: boolean): string | undefined {
    if (!rule.endsWith(')') || rule.length < 2) return RULE_SYNTAX;
    const inner = bytesOf(rule.slice(1, -1));
    const selector = new Selector(this.#table);
    for (const word of splitInline(inner, 0, inner.length) ?? []) {
      const problem = selector.apply(byteString(word), isStored);
      if (problem !== undefined) return problem;
    }
    this.selectors.push(selector);
    return undefined;
  }

  // Descriptions and checks.

  /** True if no password is required. */
  get isOpen(): boolean {
    if (this.#isWithoutPassword) return true;
    return (
      this.#usesConfiguredPassword && this.#digests.passwordDigest === undefined && this.#passwords.size === 0
    );
  }

  accepts(password: Uint8Array): boolean {
    if (!this.isOn) return false;
    if (this.isOpen) return true;
    const digest = this.#digests.sha256(password);
    let isKnown = false;
    for (const known of this.#passwords) if (isSameDigest(known, digest)) isKnown = true;
    const { passwordDigest } = this.#digests;
    if (!this.#usesConfiguredPassword || passwordDigest === undefined) return isKnown;
    // Ignore a trailing newline, because nodes and applications often read the password from the same file.
    const plain = withoutLineEnd(password);
    return isSameDigest(passwordDigest, this.#digests.sha256(plain)) || isKnown;
  }

  /** The SHA-256 digests of the user's passwords. */
  get passwords(): readonly string[] {
    const { passwordDigest } = this.#digests;
    const isListed = passwordDigest === undefined || this.#passwords.has(passwordDigest);
    return !this.#usesConfiguredPassword || isListed
      ? [...this.#passwords]
      : [passwordDigest, ...this.#passwords];
  }

  /** The flags as ACL GETUSER lists them. */
  get flags(): readonly string[] {
    const flags = [this.isOn ? 'on' : 'off'];
    if (this.isOpen) flags.push('nopass');
    flags.push(this.#skipsSanitize ? 'skip-sanitize-payload' : 'sanitize-payload');
    return flags;
  }

  /** The rules that rebuild this user from a new one, as ACL LIST shows them. */
  get line(): ByteString {
    const [own, ...others] = this.selectors.map(({ tokens }) => tokens.join(' '));
    const passwords = this.passwords.map((digest) => `#${digest}`);
    return [...this.flags, ...passwords, own!, ...others.map((selector) => `(${selector})`)].join(' ');
  }

  /** True if the user is allowed everything. */
  get isUnlimited(): boolean {
    return this.selectors.some(({ isUnlimited }) => isUnlimited);
  }

  // Serializes the rules for other nodes.

  encode(): Uint8Array {
    const passwords = [...this.#passwords].map((digest) => `#${digest}`);
    const own = [this.isOn ? 'on' : 'off', ...(this.#skipsSanitize ? ['skip-sanitize-payload'] : [])];
    if (this.#usesConfiguredPassword) own.push(ruleConfigPass);
    if (this.#isWithoutPassword) own.push('nopass');
    const selectors = this.selectors.map(({ storedTokens }) => packArguments(storedTokens.map(bytesOf)));
    return packArguments([packArguments([...own, ...passwords].map(bytesOf)), ...selectors]);
  }

  /** @throws CodedError `protocol` */
  static decode(encoded: Uint8Array, table: KnownCommands, digests: Digests): UserRules {
    const rules = new UserRules(table, digests);
    const [own, ...selectors] = unpackArguments(encoded).map((packed) =>
      unpackArguments(packed).map((bytes) => byteString(bytes)),
    );
    for (const word of own ?? []) rules.apply(word, true);
    rules.selectors = selectors.map((tokens) => {
      const selector = new Selector(table);
      for (const word of tokens) selector.apply(word, true);
      return selector;
    });
    if (rules.selectors.length === 0) rules.selectors.push(new Selector(table));
    return rules;
  }
}

/** Compares two digests in constant time. */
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

/**
 * Splits arguments into rules, joining the parts of a parenthesized selector that spans several arguments.
 * @returns the rules, or the argument with an unmatched opening parenthesis
 */
export function mergedRules(tokens: readonly ByteString[]): readonly ByteString[] | ByteString {
  const merged: ByteString[] = [];
  let open: ByteString | undefined;
  let opening = '';
  for (const word of tokens) {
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
