/**
 * The users of the cluster, as this node knows them.
 *
 * They are notes that all nodes have (`NodeApi.changeVersions`): one a user, so that what is said of one does not touch
 * another, and taking a right away is not lost to a grant made at the same time. Connections hold their `Account`, which
 * is changed in place when a note comes: from the next command on it counts.
 *
 * The default user is there before anybody says so, with all rights and the password of the configuration.
 */

import { type ByteString, bytesOf, equalBytes, utf8Text } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { packWords, unpackWords } from '../../base/packed-words.ts';
import { versionsOf } from '../../coordinator/joined-note.ts';
import type { NodeApi, PolicyDone, VersionsChange } from '../../node/api/api.ts';
import { TOPIC_PATTERN } from '../../node/api/pubsub.ts';
import { Account, DEFAULT_USER } from '../../users/account.ts';
import type { KnownCommands } from '../../users/known-command.ts';
import { LoginThrottle } from '../../users/login-throttle.ts';
import { hasSpaces } from '../../users/selector.ts';
import { mergedRules, UserRules } from '../../users/user-rules.ts';
import { refuse } from '../core/arguments.ts';
import { errorReply } from '../core/error-replies.ts';
import type { ServerFacts } from '../core/server-context.ts';
import type { Session } from '../core/session.ts';

/** The notes that are users have names that begin so. */
const notePrefix: ByteString = '+user ';
/** What fits into the name of a note. */
const nameBytesMax = 240;

const errorSpaces = errorReply("ERR Usernames can't contain spaces or null characters");
const errorLong = errorReply(`ERR a username may have ${nameBytesMax} bytes`);
const errorDefault = errorReply("ERR The 'default' user cannot be removed");
const noBytes = new Uint8Array(0);

export interface UserBookParts {
  readonly node: Pick<NodeApi, 'changeVersions' | 'onNotes' | 'monotonic'>;
  readonly table: KnownCommands;
  readonly facts: Pick<ServerFacts, 'sha256' | 'passwordDigest' | 'sessions' | 'poll'>;
}

export class UserBook {
  readonly #parts: UserBookParts;
  readonly #accounts: Map<ByteString, Account> = new Map();
  /** As they were read last. */
  readonly #notes: Map<ByteString, Uint8Array> = new Map();
  /** Whoever says no name. */
  readonly default: Account;
  /** Every check of a password that a client sent goes through it. */
  readonly throttle: LoginThrottle;

  constructor(parts: UserBookParts) {
    this.#parts = parts;
    this.throttle = new LoginThrottle({
      now: () => parts.node.monotonic(),
      poll: (check) => parts.facts.poll(check),
    });
    this.default = new Account(DEFAULT_USER, [this.#defaultRules()]);
    this.#accounts.set(DEFAULT_USER, this.default);
    parts.node.onNotes((notes) => this.#use(notes));
  }

  #defaultRules(): UserRules {
    return UserRules.ofDefault(this.#parts.table, this.#parts.facts);
  }

  /** By name. */
  all(): readonly Account[] {
    return [...this.#accounts.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  find(name: ByteString): Account | undefined {
    return this.#accounts.get(name);
  }

  /** Who this is; undefined for a wrong name or password, or one who is switched off. */
  authenticate(name: ByteString, password: Uint8Array): Account | undefined {
    const account = this.find(name);
    return account?.accepts(password) === true ? account : undefined;
  }

  /** The digest of names and passwords for a `LoginAttempt`. */
  digestOf(credentials: readonly Uint8Array[]): string {
    return this.#parts.facts.sha256(packWords(credentials));
  }

  // What other nodes say, or this one.

  #use(notes: ReadonlyMap<ByteString, Uint8Array>): void {
    for (const [key, note] of notes) {
      if (!key.startsWith(notePrefix) || this.#notes.get(key) === note) continue;
      this.#notes.set(key, note);
      this.#read(key.slice(notePrefix.length), note);
    }
    for (const key of [...this.#notes.keys()]) {
      if (notes.has(key)) continue;
      this.#notes.delete(key);
      this.#drop(key.slice(notePrefix.length));
    }
  }

  #read(name: ByteString, note: Uint8Array): void {
    const rules = this.#rulesOf(versionsOf(note));
    if (rules.length === 0) {
      this.#drop(name);
      return;
    }
    let account = this.#accounts.get(name);
    if (account === undefined) {
      account = new Account(name);
      this.#accounts.set(name, account);
    }
    account.use(rules);
    for (const session of this.#sessionsOf(account)) cutIfDeaf(session);
  }

  /** None if one of the versions says that they were deleted. */
  #rulesOf(versions: readonly Uint8Array[]): readonly UserRules[] {
    if (versions.some(({ length }) => length === 0)) return [];
    return versions.flatMap((version) => this.#rulesIn(version));
  }

  /** What cannot be read says nothing of what they may do: so that is nothing. */
  #rulesIn(version: Uint8Array): readonly UserRules[] {
    const { table, facts } = this.#parts;
    try {
      return unpackWords(version).map((encoded) => UserRules.decode(encoded, table, facts));
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return [new UserRules(table, facts)];
    }
  }

  /** They were deleted: their connections end. */
  #drop(name: ByteString): void {
    const account = this.#accounts.get(name);
    if (account === undefined) return;
    if (account === this.default) {
      account.use([this.#defaultRules()]);
      return;
    }
    this.#accounts.delete(name);
    account.end();
    for (const session of this.#sessionsOf(account)) {
      const mayWait = session.blocked || session.listener !== undefined;
      session.link.close(mayWait ? 'at-once' : 'after-replies');
    }
  }

  #sessionsOf(account: Account): readonly Session[] {
    return [...this.#parts.facts.sessions()].filter((session) => session.account === account);
  }

  // Changes.

  /**
   * ACL SETUSER. @param words its rules
   * @throws CommandError where they are none
   */
  set(name: ByteString, words: readonly ByteString[], done: PolicyDone): void {
    if (hasSpaces(name)) refuse(errorSpaces);
    if (name.length > nameBytesMax) refuse(errorLong);
    const merged = mergedRules(words);
    if (typeof merged === 'string') {
      refuse(errorReply(`ERR Unmatched parenthesis in acl selector starting at '${shown(merged)}'.`));
    }
    const change: VersionsChange = (versions) => {
      const { table, facts } = this.#parts;
      const known = this.#rulesOf(versions);
      const fresh = name === DEFAULT_USER ? this.#defaultRules() : new UserRules(table, facts);
      const changed = (known.length === 0 ? [fresh] : known).map((rules) => {
        for (const word of merged) {
          const problem = rules.apply(word);
          if (problem === undefined) continue;
          refuse(errorReply(`ERR Error in ACL SETUSER modifier '${shown(word)}': ${problem}`));
        }
        return rules.encode();
      });
      return packWords(
        changed.filter((one, at) => changed.findIndex((each) => equalBytes(each, one)) === at),
      );
    };
    this.#parts.node.changeVersions(new Map([[notePrefix + name, change]]), done);
  }

  /** ACL DELUSER. @returns how many there are of these */
  delete(names: readonly ByteString[], done: PolicyDone): number {
    if (names.includes(DEFAULT_USER)) refuse(errorDefault);
    const known = new Set(names.filter((name) => this.#accounts.has(name)));
    const changes = [...known].map((name): [ByteString, VersionsChange] => [
      notePrefix + name,
      () => noBytes,
    ]);
    if (changes.length === 0) done(undefined, { acknowledged: [], missed: [] });
    else this.#parts.node.changeVersions(new Map(changes), done);
    return known.size;
  }
}

function shown(text: ByteString): string {
  return utf8Text(bytesOf(text));
}

/** Who listens to a channel that they may not hear any more is sent away, as Redis does it. */
function cutIfDeaf(session: Session): void {
  const { listener, account } = session;
  const { rights } = account;
  if (rights === undefined || listener === undefined) return;
  const isHeard = listener.names.every((names, kind) =>
    [...names].every((name) => rights.showsChannel(name, kind === TOPIC_PATTERN)),
  );
  if (!isHeard) session.link.close('at-once');
}
