/**
 * Account: a user as a node knows them now. Connections hold on to it, and go by what it says at each command.
 */

import type { ByteString } from '../base/bytes.ts';
import { Rights } from './permissions.ts';
import type { UserRules } from './user-rules.ts';

/** The user of whoever says no name. */
export const DEFAULT_USER = 'default';

export class Account {
  readonly name: ByteString;
  /** What they may do; undefined if that is everything. */
  rights: Rights | undefined = undefined;
  /** Several, if they were changed at several nodes at the same time: what all of them allow is allowed. */
  rules: readonly UserRules[] = [];
  /** They were deleted. */
  isGone = false;

  constructor(name: ByteString, rules: readonly UserRules[] = []) {
    this.name = name;
    if (rules.length > 0) this.use(rules);
  }

  /** Who is known by their rights alone, and cannot come in. */
  static of(rights: Rights): Account {
    const account = new Account(rights.user);
    account.rights = rights;
    return account;
  }

  use(rules: readonly UserRules[]): void {
    this.rules = rules;
    this.rights = rules.every(({ isUnlimited }) => isUnlimited) ? undefined : new Rights(this.name, rules);
  }

  /** They may do nothing any more. */
  end(): void {
    this.isGone = true;
    this.rules = [];
    this.rights = new Rights(this.name, []);
  }

  /** Whether they may be told the name of a key. */
  showsKey(key: ByteString): boolean {
    return this.rights === undefined || this.rights.showsKey(key);
  }

  /** Whether connections are this user's without a word. */
  get isOpen(): boolean {
    return this.rules.length > 0 && this.rules.every(({ isOn, isOpen }) => isOn && isOpen);
  }

  accepts(password: Uint8Array): boolean {
    // All of them are asked, so that the time says nothing of which refused.
    const accepted = this.rules.filter((rules) => rules.accepts(password)).length;
    return accepted > 0 && accepted === this.rules.length;
  }
}

/** Who owns the node, and needs no name: a program that has it in its own process. */
export const OWNER: Account = new Account(DEFAULT_USER);
