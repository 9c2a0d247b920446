/**
 * Permissions: the single place where access is decided.
 *
 * Every entry point checks here before acting: Redis commands, MULTI/EXEC commands (when queued and again
 * when executed), commands called by scripts, and HTTP requests. The access that a command needs comes from
 * the command table, so a new command is checked as soon as it is added there. An unrestricted user has no
 * `Permissions` object and skips the checks.
 *
 * A user who was changed concurrently on two nodes has several rule sets, and may do only what all of them
 * allow. A concurrent change therefore cannot undo a revocation.
 */

import { type ByteString, byteString, bytesOf, displayText } from '../base/bytes.ts';
import { packArguments, unpackArguments } from '../base/packed-arguments.ts';
import { ErrorReply } from '../resp/value.ts';
import { hasKeys, keyAccessOf } from './key-access.ts';
import type { KnownCommand, KnownCommands } from './known-command.ts';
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

/** A command to be checked. */
export interface AccessRequest {
  readonly command: KnownCommand;
  /** Including the command name. */
  readonly args: readonly Uint8Array[];
  /** The key arguments, without a database prefix. */
  readonly keys: readonly ByteString[];
}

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

  /** Returns the reason why a command is denied, or undefined if it is allowed. */
  denialOf(request: AccessRequest): Denial | undefined {
    if (this.#rules.length === 0) return { reason: 'command', object: request.command.fullName };
    for (const rules of this.#rules) {
      const denial = denialBy(rules, request);
      if (denial !== undefined) return denial;
    }
    return undefined;
  }

  /** Returns true if the user may see a key's name, which requires some permission on the key. */
  canSeeKey(key: ByteString): boolean {
    return this.#allow((selector) => selector.allowsKey(key, 0));
  }

  canReadKey(key: ByteString): boolean {
    return this.#allow((selector) => selector.allowsKey(key, ACCESS_READ));
  }

  get canReadEveryKey(): boolean {
    return this.#allow((selector) => selector.canReadAllKeys);
  }

  /** Returns true if the user may see some key that starts with the prefix. */
  canSeePrefix(prefix: ByteString): boolean {
    return this.#allow((selector) => selector.allowsSomeKeyWith(prefix));
  }

  canSeeChannel(channel: ByteString, isPattern = false): boolean {
    return this.#allow((selector) => selector.allowsChannel(channel, isPattern));
  }

  /** Returns true if a command may read keys that it does not name. */
  canReadAllKeys({ command, args }: Pick<AccessRequest, 'command' | 'args'>): boolean {
    return this.#allow((selector) => selector.canReadAllKeys && allowsCommand(selector, command, args));
  }

  /** Returns true if a command may read one key that it does not name. */
  canReadKeyWith({ command, args }: Pick<AccessRequest, 'command' | 'args'>, key: ByteString): boolean {
    return this.#allow(
      (selector) => selector.allowsKey(key, ACCESS_READ) && allowsCommand(selector, command, args),
    );
  }

  #allow(isAllowedBy: (selector: Selector) => boolean): boolean {
    return this.#rules.length > 0 && this.#rules.every(({ selectors }) => selectors.some(isAllowedBy));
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

function denialBy({ selectors }: UserRules, request: AccessRequest): Denial | undefined {
  let worst: SelectorDenial | undefined;
  for (const selector of selectors) {
    const denied = selectorDenial(selector, request);
    if (denied === undefined) return undefined;
    const further =
      worst === undefined ? 1 : reasonOrder.indexOf(denied.reason) - reasonOrder.indexOf(worst.reason);
    if (worst === undefined || further > 0 || (further === 0 && denied.at > worst.at)) worst = denied;
  }
  return worst;
}

function selectorDenial(
  selector: Selector,
  { command, args, keys }: AccessRequest,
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
