/**
 * This node's view of the cluster's users.
 *
 * Each user is one cluster metadata entry, replicated to all nodes (`NodeApi.updateMetadataVersions`). Changes to
 * different users therefore never conflict, and an entry keeps concurrent versions, so a concurrent grant
 * cannot undo a revocation. Connections hold a reference to their `Account`, which is updated in place when
 * its entry changes. The change takes effect with the next command.
 *
 * The default user exists without an entry. It has all permissions and the configured password.
 */

import { BYTES_EMPTY, type ByteString, displayText, equalBytes } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { packArguments, unpackArguments } from '../../base/packed-arguments.ts';
import type { NodeApi, PolicyDone, VersionsChange } from '../../node/api/api.ts';
import { TOPIC_PATTERN } from '../../node/api/pubsub.ts';
import { versionsOf } from '../../policy/multi-value-register.ts';
import { Account, DEFAULT_USER } from '../../users/account.ts';
import type { KnownCommands } from '../../users/known-command.ts';
import { LoginThrottle } from '../../users/login-throttle.ts';
import { hasSpaces } from '../../users/selector.ts';
import { mergedRules, UserRules } from '../../users/user-rules.ts';
import { refuse } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';
import type { ServerContext } from '../server/server-context.ts';
import type { Session } from '../session/session.ts';

/** Name prefix of the metadata entries that hold users. */
const entryPrefix: ByteString = '+user ';
/** The longest username that fits in the name of a metadata entry. */
const nameBytesMax = 240;

const errorSpaces = errorReply("ERR Usernames can't contain spaces or null characters");
const errorLong = errorReply(`ERR a username may have at most ${nameBytesMax} bytes`);
const errorDefault = errorReply("ERR The 'default' user cannot be removed");

export interface UserRegistryOptions {
  readonly node: Pick<NodeApi, 'updateMetadataVersions' | 'onMetadata' | 'monotonic'>;
  readonly table: KnownCommands;
  readonly server: Pick<ServerContext, 'sha256' | 'passwordDigest' | 'sessions' | 'poll'>;
}

export class UserRegistry {
  readonly #options: UserRegistryOptions;
  readonly #accounts: Map<ByteString, Account> = new Map();
  /** The user entries as last applied. */
  readonly #entries: Map<ByteString, Uint8Array> = new Map();
  /** The user of connections that give no username. */
  readonly default: Account;
  /** Rate-limits every check of a password sent by a client. */
  readonly throttle: LoginThrottle;

  constructor(options: UserRegistryOptions) {
    this.#options = options;
    this.throttle = new LoginThrottle({
      now: () => options.node.monotonic(),
      poll: (check) => options.server.poll(check),
    });
    this.default = new Account(DEFAULT_USER, [this.#defaultRules()]);
    this.#accounts.set(DEFAULT_USER, this.default);
    options.node.onMetadata((entries) => this.#applyMetadata(entries));
  }

  #defaultRules(): UserRules {
    return UserRules.ofDefault(this.#options.table, this.#options.server);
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
    for (const [key, entry] of entries) {
      if (!key.startsWith(entryPrefix) || this.#entries.get(key) === entry) continue;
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
    const rules = this.#rulesOf(versionsOf(entry));
    if (rules.length === 0) {
      this.#remove(name);
      return;
    }
    let account = this.#accounts.get(name);
    if (account === undefined) {
      account = new Account(name);
      this.#accounts.set(name, account);
    }
    account.setRules(rules);
    for (const session of this.#sessionsOf(account)) {
      closeIfChannelRevoked(session);
      session.wait?.withdraw();
    }
  }

  /** Returns the rules of all concurrent versions, or none if any version is a deletion. */
  #rulesOf(versions: readonly Uint8Array[]): readonly UserRules[] {
    if (versions.some(({ length }) => length === 0)) return [];
    return versions.flatMap((version) => this.#rulesIn(version));
  }

  /** Decodes one version. A version that cannot be decoded grants no permissions. */
  #rulesIn(version: Uint8Array): readonly UserRules[] {
    const { table, server } = this.#options;
    try {
      return unpackArguments(version).map((encoded) => UserRules.decode(encoded, table, server));
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return [new UserRules(table, server)];
    }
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
   * ACL SETUSER.
   * @param tokens the rules to apply
   * @throws CommandError if the name or a rule is invalid
   */
  set(name: ByteString, tokens: readonly ByteString[], done: PolicyDone): void {
    if (hasSpaces(name)) refuse(errorSpaces);
    if (name.length > nameBytesMax) refuse(errorLong);
    const merged = mergedRules(tokens);
    if (typeof merged === 'string') {
      refuse(errorReply(`ERR Unmatched parenthesis in acl selector starting at '${displayText(merged)}'.`));
    }
    const change: VersionsChange = (versions) => {
      const { table, server } = this.#options;
      const known = this.#rulesOf(versions);
      const fresh = name === DEFAULT_USER ? this.#defaultRules() : new UserRules(table, server);
      const changed = (known.length === 0 ? [fresh] : known).map((rules) => {
        for (const word of merged) {
          const problem = rules.apply(word);
          if (problem === undefined) continue;
          refuse(errorReply(`ERR Error in ACL SETUSER modifier '${displayText(word)}': ${problem}`));
        }
        return rules.encode();
      });
      return packArguments(
        changed.filter((one, at) => changed.findIndex((each) => equalBytes(each, one)) === at),
      );
    };
    this.#options.node.updateMetadataVersions(new Map([[entryPrefix + name, change]]), done);
  }

  /** ACL DELUSER. @returns how many of the named users existed */
  delete(names: readonly ByteString[], done: PolicyDone): number {
    if (names.includes(DEFAULT_USER)) refuse(errorDefault);
    const known = new Set(names.filter((name) => this.#accounts.has(name)));
    const changes = [...known].map((name): [ByteString, VersionsChange] => [
      entryPrefix + name,
      () => BYTES_EMPTY,
    ]);
    if (changes.length === 0) done(undefined, { acknowledged: [], missed: [] });
    else this.#options.node.updateMetadataVersions(new Map(changes), done);
    return known.size;
  }
}

/** Disconnects a client that is subscribed to a channel it may no longer access, as Redis does. */
function closeIfChannelRevoked(session: Session): void {
  const { subscriptions, account } = session;
  const { permissions } = account;
  if (permissions === undefined || subscriptions === undefined) return;
  const isAllowed = subscriptions.names.every((names, kind) =>
    [...names].every((name) => permissions.canSeeChannel(name, kind === TOPIC_PATTERN)),
  );
  if (!isAllowed) session.link.close('at-once');
}
