/**
 * This node's view of the cluster's users.
 *
 * Each user is one entry of the cluster state. Connections hold a reference to their `Account`, which is updated in place when
 * its entry changes. The change takes effect with the next command.
 *
 * An entry is a list of rule sets, and allows what all of them allow. It has several only if release 0.5.0 or earlier stored
 * concurrent changes of the user.
 *
 * The default user exists without an entry. It has all permissions and the configured password: that of this node's file, or if the
 * file has none, that of the cluster's.
 */

import { BYTES_EMPTY, type ByteString, byteString, displayText, equalBytes } from '../../base/bytes.ts';
import { CodedError, caught } from '../../base/errors.ts';
import { packArguments, unpackArguments } from '../../base/packed-arguments.ts';
import type { MetadataUpdate, NodeApi } from '../../node/api/api.ts';
import { CONFIGURED_PASSWORD_ENTRY } from '../../node/api/options.ts';
import { TOPIC_PATTERN } from '../../node/api/pubsub.ts';
import { Account, DEFAULT_USER } from '../../users/account.ts';
import type { KnownCommands } from '../../users/known-command.ts';
import { LoginThrottle } from '../../users/login-throttle.ts';
import { hasSpaces } from '../../users/selector.ts';
import { type Digests, mergedRules, UserRules } from '../../users/user-rules.ts';
import { refuse } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';
import type { ServerContext } from '../server/server-context.ts';
import type { Session } from '../session/session.ts';

/** Name prefix of the metadata entries that hold users. */
const entryPrefix: ByteString = 'user ';
const usersMax = 5000;
const nameBytesMax = 240;

const errorSpaces = errorReply("ERR Usernames can't contain spaces or null characters");
const errorLong = errorReply(`ERR a username may have at most ${nameBytesMax} bytes`);
const errorTooMany = errorReply(`ERR the limit is ${usersMax} users; nothing was changed`);
const errorDefault = errorReply("ERR The 'default' user cannot be removed");

export interface UserRegistryOptions {
  readonly node: Pick<NodeApi, 'onMetadata' | 'monotonic'>;
  readonly table: KnownCommands;
  readonly server: Pick<ServerContext, 'sha256' | 'passwordDigest' | 'sessions' | 'poll'>;
}

export class UserRegistry {
  readonly #options: UserRegistryOptions;
  readonly #accounts: Map<ByteString, Account> = new Map();
  /** The user entries as last applied. */
  readonly #entries: Map<ByteString, Uint8Array> = new Map();
  readonly #digests: Digests;
  /** The digest of the cluster's configured password; empty if there is none. */
  #agreedDigest = '';
  /** The user of connections that give no username. */
  readonly default: Account;
  /** Rate-limits every check of a password sent by a client. */
  readonly throttle: LoginThrottle;

  constructor(options: UserRegistryOptions) {
    this.#options = options;
    const { server } = options;
    const agreedDigest = (): string | undefined =>
      this.#agreedDigest === '' ? undefined : this.#agreedDigest;
    this.#digests = {
      sha256: (bytes) => server.sha256(bytes),
      get passwordDigest() {
        return server.passwordDigest ?? agreedDigest();
      },
    };
    this.throttle = new LoginThrottle({
      now: () => options.node.monotonic(),
      poll: (check) => options.server.poll(check),
    });
    this.default = new Account(DEFAULT_USER, [this.#defaultRules()]);
    this.#accounts.set(DEFAULT_USER, this.default);
    options.node.onMetadata((entries) => this.#applyMetadata(entries));
  }

  #defaultRules(): UserRules {
    return UserRules.ofDefault(this.#options.table, this.#digests);
  }

  /** Returns all accounts, sorted by name. */
  all(): readonly Account[] {
    return [...this.#accounts.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  find(name: ByteString): Account | undefined {
    return this.#accounts.get(name);
  }

  /** Returns the account, or undefined if the name or password is wrong or the user is disabled. */
  authenticate(name: ByteString, password: Uint8Array): Account | undefined {
    const account = this.find(name);
    return account?.accepts(password) === true ? account : undefined;
  }

  /** Returns the digest of usernames and passwords for a `LoginAttempt`. */
  digestOf(credentials: readonly Uint8Array[]): string {
    return this.#options.server.sha256(packArguments(credentials));
  }

  // Applies the current cluster metadata, after a local or remote change.

  #applyMetadata(entries: ReadonlyMap<ByteString, Uint8Array>): void {
    this.#agreedDigest = byteString(entries.get(CONFIGURED_PASSWORD_ENTRY) ?? BYTES_EMPTY);
    for (const [key, entry] of entries) {
      const known = this.#entries.get(key);
      if (
        !key.startsWith(entryPrefix) ||
        entry === known ||
        (known !== undefined && equalBytes(entry, known))
      )
        continue;
      this.#entries.set(key, entry);
      this.#applyEntry(key.slice(entryPrefix.length), entry);
    }
    for (const key of [...this.#entries.keys()]) {
      if (entries.has(key)) continue;
      this.#entries.delete(key);
      this.#remove(key.slice(entryPrefix.length));
    }
  }

  #applyEntry(name: ByteString, entry: Uint8Array): void {
    const account = this.#accounts.getOrInsertComputed(name, () => new Account(name));
    account.setRules(this.#rulesIn(entry));
    for (const session of this.#sessionsOf(account)) {
      closeIfChannelRevoked(session);
      session.wait?.withdraw();
    }
  }

  /** An entry that cannot be decoded grants no permissions. */
  #rulesIn(entry: Uint8Array): readonly UserRules[] {
    const { table } = this.#options;
    const rules = caught(() =>
      unpackArguments(entry).map((encoded) => UserRules.decode(encoded, table, this.#digests)),
    );
    return rules instanceof CodedError ? [new UserRules(table, this.#digests)] : rules;
  }

  /** Removes a deleted user and closes their connections. The default user is reset instead. */
  #remove(name: ByteString): void {
    const account = this.#accounts.get(name);
    if (account === undefined) return;
    if (account === this.default) {
      account.setRules([this.#defaultRules()]);
      return;
    }
    this.#accounts.delete(name);
    account.markDeleted();
    for (const session of this.#sessionsOf(account)) {
      const mayWait = session.blocked || session.subscriptions !== undefined;
      session.link.close(mayWait ? 'at-once' : 'after-replies');
    }
  }

  #sessionsOf(account: Account): readonly Session[] {
    return [...this.#options.server.sessions()].filter((session) => session.account === account);
  }

  // Changes.

  /**
   * Returns the change of ACL SETUSER.
   * @param tokens the rules to apply
   * @throws CommandError if the name or a rule is invalid, as does the change
   */
  settingOf(name: ByteString, tokens: readonly ByteString[]): MetadataUpdate {
    if (hasSpaces(name)) refuse(errorSpaces);
    if (name.length > nameBytesMax) refuse(errorLong);
    const merged = mergedRules(tokens);
    if (typeof merged === 'string') {
      refuse(errorReply(`ERR Unmatched parenthesis in acl selector starting at '${displayText(merged)}'.`));
    }
    return (entries) => {
      const known = entries.get(entryPrefix + name);
      if (known === undefined && name !== DEFAULT_USER && userCountOf(entries) >= usersMax)
        refuse(errorTooMany);
      const fresh =
        name === DEFAULT_USER ? this.#defaultRules() : new UserRules(this.#options.table, this.#digests);
      const changed = (known === undefined ? [fresh] : this.#rulesIn(known)).map((rules) => {
        for (const word of merged) {
          const problem = rules.apply(word);
          if (problem === undefined) continue;
          refuse(errorReply(`ERR Error in ACL SETUSER modifier '${displayText(word)}': ${problem}`));
        }
        return rules.encode();
      });
      const distinct = changed.filter((one, at) => changed.findIndex((each) => equalBytes(each, one)) === at);
      return new Map([[entryPrefix + name, packArguments(distinct)]]);
    };
  }

  /** Returns the change of ACL DELUSER, which has an entry for each user that exists. @throws CommandError */
  deletionOf(names: readonly ByteString[]): MetadataUpdate {
    if (names.includes(DEFAULT_USER)) refuse(errorDefault);
    const keys = names.map((name) => entryPrefix + name);
    return (entries) => new Map(keys.filter((key) => entries.has(key)).map((key) => [key, undefined]));
  }
}

function userCountOf(entries: ReadonlyMap<ByteString, Uint8Array>): number {
  return [...entries.keys()].filter((key) => key.startsWith(entryPrefix)).length;
}

/** Disconnects a client that is subscribed to a channel it may no longer access, as Redis does. */
function closeIfChannelRevoked(session: Session): void {
  const { subscriptions, account } = session;
  if (subscriptions === undefined) return;
  const isAllowed = subscriptions.names.every((names, kind) =>
    [...names].every((channel) =>
      account.meets([{ kind: 'channel', channel, isPattern: kind === TOPIC_PATTERN }]),
    ),
  );
  if (!isAllowed) session.link.close('at-once');
}
