/**
 * Rights: the one place where it is asked whether somebody may do something.
 *
 * Every way in asks here before anything is done: Redis clients, commands of a transaction when they are queued and again
 * when they are carried out, those that a script calls, HTTP. What is asked for is told by the table of commands, so a new
 * command is checked as soon as it stands there. Who may do everything has no `Rights`: that is all it costs them.
 *
 * A user who was changed at two nodes at the same time has several rules, and may do what all of them allow: so a right
 * that was taken away is not given back by whatever else was said meanwhile.
 */

import { type ByteString, byteString, bytesOf, utf8Text } from '../base/bytes.ts';
import { packWords, unpackWords } from '../base/packed-words.ts';
import { ErrorReply } from '../resp/value.ts';
import { hasKeys, keyUsesOf } from './key-access.ts';
import type { KnownCommand, KnownCommands } from './known-command.ts';
import type { Selector } from './selector.ts';
import { type Digests, UserRules } from './user-rules.ts';

/** Why something is refused, in the words of ACL LOG. */
export type DenialReason = 'command' | 'key' | 'channel' | 'auth';

export interface Denial {
  readonly reason: DenialReason;
  /** The command, key or channel that was refused. */
  readonly object: ByteString;
}

/** Of several selectors that refuse, the reason of the one that came furthest is told. */
const order: readonly DenialReason[] = ['command', 'key', 'auth', 'channel'];

/** A command that somebody wants to give. */
export interface Asked {
  readonly command: KnownCommand;
  /** Its name first. */
  readonly args: readonly Uint8Array[];
  /** Those among the arguments, as they stand there. */
  readonly keys: readonly ByteString[];
}

interface Refused extends Denial {
  /** The place of the key or channel among those of the command. */
  readonly at: number;
}

export class Rights {
  readonly user: ByteString;
  readonly #rules: readonly UserRules[];

  /** @param rules all must allow what is asked for; without any nothing is allowed */
  constructor(user: ByteString, rules: readonly UserRules[]) {
    this.user = user;
    this.#rules = rules;
  }

  /** Why a command is refused; undefined if it is not. */
  denialOf(asked: Asked): Denial | undefined {
    if (this.#rules.length === 0) return { reason: 'command', object: asked.command.fullName };
    for (const rules of this.#rules) {
      const denial = denialBy(rules, asked);
      if (denial !== undefined) return denial;
    }
    return undefined;
  }

  /** Whether its name may be told: who may do nothing with a key needs not know that it is there. */
  showsKey(key: ByteString): boolean {
    return this.#allow((selector) => selector.allowsKey(key, 0));
  }

  showsChannel(channel: ByteString, isPattern = false): boolean {
    return this.#allow((selector) => selector.allowsChannel(channel, isPattern));
  }

  /** Whether a command may read keys that it does not name. */
  readsAllKeys({ command, args }: Pick<Asked, 'command' | 'args'>): boolean {
    return this.#allow((selector) => selector.readsAllKeys && allowsCommand(selector, command, args));
  }

  #allow(isAllowedBy: (selector: Selector) => boolean): boolean {
    return this.#rules.length > 0 && this.#rules.every(({ selectors }) => selectors.some(isAllowedBy));
  }

  /** For the node that carries out a script. */
  encode(): Uint8Array {
    return packWords([bytesOf(this.user), ...this.#rules.map((rules) => rules.encode())]);
  }

  /** @throws CodedError `protocol` */
  static decode(encoded: Uint8Array, table: KnownCommands): Rights {
    const [user, ...rules] = unpackWords(encoded);
    const all = rules.map((each) => UserRules.decode(each, table, noDigests));
    return new Rights(byteString(user!), all);
  }
}

/** What a script may do has nothing to do with passwords. */
const noDigests: Digests = { sha256: () => '', passwordDigest: undefined };

function allowsCommand(selector: Selector, command: KnownCommand, args: readonly Uint8Array[]): boolean {
  return command.beforeAuth || selector.allowsCommand(command, args[1]);
}

function denialBy({ selectors }: UserRules, asked: Asked): Denial | undefined {
  let worst: Refused | undefined;
  for (const selector of selectors) {
    const refused = refusedBy(selector, asked);
    if (refused === undefined) return undefined;
    const further = worst === undefined ? 1 : order.indexOf(refused.reason) - order.indexOf(worst.reason);
    if (worst === undefined || further > 0 || (further === 0 && refused.at > worst.at)) worst = refused;
  }
  return worst;
}

function refusedBy(selector: Selector, { command, args, keys }: Asked): Refused | undefined {
  if (!allowsCommand(selector, command, args)) {
    return { reason: 'command', object: command.fullName, at: 0 };
  }
  if (keys.length > 0 && hasKeys(command)) {
    const [first, others] = keyUsesOf(command, args);
    const at = keys.findIndex((key, place) => !selector.allowsKey(key, place === 0 ? first : others));
    if (at >= 0) return { reason: 'key', object: keys[at]!, at };
  }
  const { channels } = command.spec;
  if (channels === undefined) return undefined;
  const named = channels === 'publish' ? args.slice(1, 2) : args.slice(1);
  const names = named.map((name) => byteString(name));
  const at = names.findIndex((name) => !selector.allowsChannel(name, channels === 'pattern'));
  return at < 0 ? undefined : { reason: 'channel', object: names[at]!, at };
}

function shown(text: ByteString): string {
  return utf8Text(bytesOf(text));
}

/** What a refusal is called, as Redis 7.2 says it. @param isNamed the key or channel is told, which whoever asks must know */
export function wordsOfDenial({ reason, object }: Denial, user: ByteString, isNamed = false): string {
  if (reason === 'command') {
    return `User ${shown(user)} has no permissions to run the '${shown(object)}' command`;
  }
  if (!isNamed) return `No permissions to access a ${reason}`;
  return `User ${shown(user)} has no permissions to access the '${shown(object)}' ${reason}`;
}

/** The reply to a command that was refused. */
export function replyOfDenial(denial: Denial, user: ByteString): ErrorReply {
  return new ErrorReply('NOPERM', wordsOfDenial(denial, user));
}
