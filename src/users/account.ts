/**
 * An account is a node's current view of a user. Connections hold a reference to it and consult it on every
 * command.
 */

import type { ByteString } from '../base/bytes.ts';
import type { KnownCommand } from './known-command.ts';
import { type Need, type Reported, reportedNeeds } from './needs.ts';
import { type Denial, Permissions } from './permissions.ts';
import type { UserRules } from './user-rules.ts';

/** The user of connections that give no username. */
export const DEFAULT_USER = 'default';

export class Account {
  readonly name: ByteString;
  /** The user's permissions; undefined if the user is unrestricted. */
  permissions: Permissions | undefined = undefined;
  /** One rule set per concurrent version of the user. An action is allowed only if all of them allow it. */
  rules: readonly UserRules[] = [];

  constructor(name: ByteString, rules: readonly UserRules[] = []) {
    this.name = name;
    if (rules.length > 0) this.setRules(rules);
  }

  /** Creates an account that has only permissions and cannot log in. */
  static of(permissions: Permissions): Account {
    const account = new Account(permissions.user);
    account.permissions = permissions;
    return account;
  }

  setRules(rules: readonly UserRules[]): void {
    this.rules = rules;
    this.permissions = rules.every(({ isUnlimited }) => isUnlimited)
      ? undefined
      : new Permissions(this.name, rules);
  }

  /** Revokes all permissions of a deleted user. */
  markDeleted(): void {
    this.rules = [];
    this.permissions = new Permissions(this.name, []);
  }

  /** Returns the denial of the first need that the user does not meet, or undefined if it meets all. */
  denialOf(needs: readonly Need[]): Denial | undefined {
    const { permissions } = this;
    if (permissions === undefined) return undefined;
    for (const need of needs) {
      const denial = permissions.denialOf(need);
      if (denial !== undefined) return denial;
    }
    return undefined;
  }

  meets(needs: readonly Need[]): boolean {
    return this.denialOf(needs) === undefined;
  }

  /** Returns true if the user may see the name of a key. @param key with its database prefix, unless that database has been checked */
  canSeeKey(key: ByteString): boolean {
    return this.permissions?.denialOf({ kind: 'name', key }) === undefined;
  }

  /** @param prefix in stored form */
  canSeePrefix(prefix: ByteString): boolean {
    return this.permissions?.denialOf({ kind: 'prefix', prefix }) === undefined;
  }

  /** Returns true if the user may see a command in a log. Users always see their own. @param via the command that shows the log */
  canSeeReported(reported: Reported, via: KnownCommand): boolean {
    return (
      this.permissions === undefined ||
      reported.user === this.name ||
      this.meets(reportedNeeds(reported, via))
    );
  }

  /** True if the user is enabled and needs no password. */
  get isOpen(): boolean {
    return this.rules.length > 0 && this.rules.every(({ isOn, isOpen }) => isOn && isOpen);
  }

  accepts(password: Uint8Array): boolean {
    // Check every rule set, so that timing does not reveal which one rejected the password.
    const accepted = this.rules.filter((rules) => rules.accepts(password)).length;
    return accepted > 0 && accepted === this.rules.length;
  }
}

/** The unrestricted account of an application that embeds the node. */
export const OWNER: Account = new Account(DEFAULT_USER);
