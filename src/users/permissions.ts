/**
 * Permissions: the single place where access is decided.
 *
 * Every interface states what a request or a reply needs (`needs.ts`), and `Permissions.denialOf` answers: for Redis commands, MULTI/EXEC
 * (when queued and again when executed), scripts, HTTP routes, the change feed, replicas, logs and reports. The access that a command
 * needs comes from the command table, so a new command is checked as soon as it is added there. An unrestricted user has no
 * `Permissions` object and skips the checks.
 *
 * A user who was changed concurrently on two nodes has several rule sets, and may do only what all of them
 * allow. A concurrent change therefore cannot undo a revocation.
 */

import { type ByteString, byteString, bytesOf, displayText } from '../base/bytes.ts';
import { packArguments, unpackArguments } from '../base/packed-arguments.ts';
import { ErrorReply } from '../resp/value.ts';
import { databaseOf, keyInDatabase } from '../ring/databases.ts';
import { hasKeys, keyAccessOf } from './key-access.ts';
import type { KnownCommand, KnownCommands } from './known-command.ts';
import type { CommandNeed, Need } from './needs.ts';
import { ACCESS_READ, type Selector } from './selector.ts';
import { type Digests, UserRules } from './user-rules.ts';

/** The reason for a denial, as ACL LOG reports it. */
export type DenialReason = 'command' | 'key' | 'channel' | 'auth';

export interface Denial {
  readonly reason: DenialReason;
  /** The command, key or channel that was denied. */
  readonly object: ByteString;
}

/** If several selectors deny a request, the reason that comes last in this order is reported. */
const reasonOrder: readonly DenialReason[] = ['command', 'key', 'auth', 'channel'];

interface SelectorDenial extends Denial {
  /** The index of the denied key or channel among those of the command. */
  readonly at: number;
}

export class Permissions {
  readonly user: ByteString;
  readonly #rules: readonly UserRules[];

  /** @param rules every rule set must allow a request; an empty list allows nothing */
  constructor(user: ByteString, rules: readonly UserRules[]) {
    this.user = user;
    this.#rules = rules;
  }

  /** Returns the reason why a need is denied, or undefined if it is met. */
  denialOf(need: Need): Denial | undefined {
    if (this.#rules.length === 0) return denialBy([], need);
    for (const { selectors } of this.#rules) {
      const denial = denialBy(selectors, need);
      if (denial !== undefined) return denial;
    }
    return undefined;
  }

  /** Serializes the permissions for the node that runs a script. */
  encode(): Uint8Array {
    return packArguments([bytesOf(this.user), ...this.#rules.map((rules) => rules.encode())]);
  }

  /** @throws CodedError `protocol` */
  static decode(encoded: Uint8Array, table: KnownCommands): Permissions {
    const [user, ...rules] = unpackArguments(encoded);
    const all = rules.map((each) => UserRules.decode(each, table, noDigests));
    return new Permissions(byteString(user!), all);
  }
}

/** Permissions sent with a script are never used to check a password. */
const noDigests: Digests = { sha256: () => '', passwordDigest: undefined };

function allowsCommand(selector: Selector, command: KnownCommand, args: readonly Uint8Array[]): boolean {
  return command.beforeAuth || selector.allowsCommand(command, args[1]);
}

/** Decides a need by the selectors of one rule set. A deleted user has none. */
function denialBy(selectors: readonly Selector[], need: Need): Denial | undefined {
  switch (need.kind) {
    case 'command':
      return commandDenial(selectors, need);
    case 'database':
      return databaseDenial(selectors, need.database, need.isImplied);
    case 'name':
      return keyDenial(selectors, need.key, (selector, key) => selector.allowsKey(key, 0));
    case 'prefix':
      return keyDenial(selectors, need.prefix, (selector, prefix) => selector.allowsSomeKeyWith(prefix));
    case 'value':
      return keyDenial(
        selectors,
        need.key,
        (selector, key) => selector.allowsKey(key, ACCESS_READ) && allowsVia(selector, need.via),
      );
    case 'all-values':
      return keyDenial(
        selectors,
        '*',
        (selector) => selector.canReadAllKeys && allowsVia(selector, need.via),
      );
    case 'channel':
      return selectors.some((selector) => selector.allowsChannel(need.channel, need.isPattern === true))
        ? undefined
        : { reason: 'channel', object: need.channel };
  }
}

function allowsVia(selector: Selector, via: KnownCommand | undefined): boolean {
  return via === undefined || selector.allowsCommand(via, undefined);
}

function databaseDenial(
  selectors: readonly Selector[],
  database: number,
  isImplied = false,
): Denial | undefined {
  if (database === 0 || selectors.some((selector) => selector.allowsDatabase(database))) return undefined;
  const isRevoked = selectors.length === 0 || selectors.some((selector) => selector.revokesDatabases);
  return isImplied && !isRevoked ? undefined : { reason: 'command', object: `select|${database}` };
}

/** @param allows receives the key without its database prefix */
function keyDenial(
  selectors: readonly Selector[],
  stored: ByteString,
  allows: (selector: Selector, key: ByteString) => boolean,
): Denial | undefined {
  const key = keyInDatabase(stored);
  if (!selectors.some((selector) => allows(selector, key))) return { reason: 'key', object: key };
  return databaseDenial(selectors, databaseOf(stored));
}

function commandDenial(selectors: readonly Selector[], need: CommandNeed): Denial | undefined {
  if (selectors.length === 0) return { reason: 'command', object: need.command.fullName };
  if (need.isImplied && !selectors.some((selector) => selector.revokes(need.command))) return undefined;
  let worst: SelectorDenial | undefined;
  for (const selector of selectors) {
    const denied = selectorDenial(selector, need);
    if (denied === undefined) return undefined;
    const further =
      worst === undefined ? 1 : reasonOrder.indexOf(denied.reason) - reasonOrder.indexOf(worst.reason);
    if (worst === undefined || further > 0 || (further === 0 && denied.at > worst.at)) worst = denied;
  }
  return worst;
}

function selectorDenial(
  selector: Selector,
  { command, args, keys }: CommandNeed,
): SelectorDenial | undefined {
  if (!allowsCommand(selector, command, args)) {
    return { reason: 'command', object: command.fullName, at: 0 };
  }
  if (keys.length > 0 && hasKeys(command)) {
    const [first, others] = keyAccessOf(command, args);
    const at = keys.findIndex((key, index) => !selector.allowsKey(key, index === 0 ? first : others));
    if (at >= 0) return { reason: 'key', object: keys[at]!, at };
  }
  const { channels } = command.spec;
  if (channels === undefined) return undefined;
  const named = channels === 'publish' ? args.slice(1, 2) : args.slice(1);
  const names = named.map((name) => byteString(name));
  const at = names.findIndex((name) => !selector.allowsChannel(name, channels === 'pattern'));
  return at < 0 ? undefined : { reason: 'channel', object: names[at]!, at };
}

/**
 * Formats a denial as Redis 7.2 does.
 * @param isNamed include the key or channel; only for callers that already know it
 */
export function formatDenial({ reason, object }: Denial, user: ByteString, isNamed = false): string {
  if (reason === 'command') {
    return `User ${displayText(user)} has no permissions to run the '${displayText(object)}' command`;
  }
  if (!isNamed) return `No permissions to access a ${reason}`;
  return `User ${displayText(user)} has no permissions to access the '${displayText(object)}' ${reason}`;
}

/** Returns the NOPERM reply for a denial. */
export function replyOfDenial(denial: Denial, user: ByteString): ErrorReply {
  return new ErrorReply('NOPERM', formatDenial(denial, user));
}
