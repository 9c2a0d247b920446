/**
 * A wrapper around the node that enforces one user's permissions. The `/v1` routes access data only through
 * it, so they cannot bypass access control. Each operation is authorized as its equivalent Redis command, so
 * both ports enforce the same ACLs.
 */

import { assert } from '../../base/assert.ts';
import { type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import { askedBy, firstDenial } from '../../commands/acl/permission.ts';
import type { Asker, CommandContext } from '../../commands/core/command.ts';
import { mayHear } from '../../commands/core/subscriber.ts';
import { TRANSACT_PROGRAM } from '../../commands/transactions/conditional-batch.ts';
import type { Policy } from '../../coordinator/policy.ts';
import { policyText } from '../../coordinator/policy-text.ts';
import type {
  CollectionDone,
  NodeApi,
  PolicyDone,
  PolicyEntry,
  RequestOptions,
  ScanDone,
  TopologyDone,
  TopologyRequest,
  UpdateDone,
  VersionsDone,
  WriteDone,
} from '../../node/api/api.ts';
import { type Message, type PubSubApi, type Subscriber, TOPIC_PATTERN } from '../../node/api/pubsub.ts';
import type { NodeStatus } from '../../node/api/status.ts';
import { ErrorReply } from '../../resp/value.ts';
import { keyInDatabase } from '../../ring/databases.ts';
import { KIND_TOMBSTONE, type RowBody } from '../../rows/row.ts';
import type { Account } from '../../users/account.ts';
import { wordsOfDenial } from '../../users/permissions.ts';
import { Problem } from './problem.ts';

/** The users, command table, ACL log and audit log, shared with the Redis listener. */
export type Commands = Pick<CommandContext, 'users' | 'table' | 'scripts' | 'audit'>;

/** The account and remote address of a request. */
export interface Visitor {
  readonly account: Account;
  readonly address: string;
}

/** The Redis command as which each update operation is authorized. */
const commandOfUpdate: ReadonlyMap<string, string> = new Map([
  ['set', 'set'],
  ['putmatch', 'set'],
  ['del', 'del'],
  ['delmatch', 'del'],
]);

/**
 * Redis has no exact equivalent for cluster management, so it is authorized as these administrator commands.
 */
const commandOfMembers = ['cluster', 'meet', 'address', 'port'];
const commandOfPolicies = ['dure.policy', 'list'];
const commandOfDrain = ['shutdown'];

/** Records an operation's outcome in the audit log: an error code, or undefined for success. */
type Told = (code: string | undefined) => void;

export class UserNode implements Pick<PubSubApi, 'publish' | 'subscribe' | 'unsubscribe'> {
  readonly #node: NodeApi;
  readonly #visitor: Visitor;
  readonly #commands: Commands | undefined;
  /** Maps each subscriber to the wrapper that filters its messages by permission. */
  readonly #hearers: Map<Subscriber, Subscriber> = new Map();

  /** @param commands if undefined, access control is disabled */
  constructor(node: NodeApi, visitor: Visitor, commands: Commands | undefined) {
    this.#node = node;
    this.#visitor = visitor;
    this.#commands = commands;
  }

  /**
   * Authorizes a command.
   * @param tokens the command's name and arguments
   * @returns a callback that audits the outcome, or undefined if the user is unrestricted and key commands
   *   are not audited
   * @throws Problem `forbidden`
   */
  #ask(...words: readonly ByteString[]): Told | undefined {
    const { account, address } = this.#visitor;
    const { rights } = account;
    const audit = this.#commands?.audit;
    if (rights === undefined && audit?.isOfKeys !== true) return undefined;
    const { table, scripts } = this.#commands!;
    const asked = askedBy(table, words.map(bytesOf));
    const told: Told = (code) => {
      const reply = code === undefined ? undefined : new ErrorReply(code, '');
      for (const { command, args } of asked) {
        audit?.note(this.asker, table.findFull(command.fullName)!, args, reply);
      }
    };
    const denial = rights === undefined ? undefined : firstDenial(rights, asked);
    if (denial === undefined) return told;
    told('NOPERM');
    const client = `addr=${address} user=${account.name}`;
    scripts.denials.note({ ...denial, context: 'toplevel', user: account.name, client }, this.#node.wall());
    throw new Problem('forbidden', `${wordsOfDenial(denial, account.name)}; nothing was done`, 'fail');
  }

  get asker(): Asker {
    return { user: this.#visitor.account.name, from: this.#visitor.address };
  }

  /** Writes a cluster management action, which has no equivalent command, to the audit log. */
  #tell(action: string, detail: string, code?: string): void {
    this.#commands?.audit?.tell(this.asker, action, detail, code ?? 'done');
  }

  // Needs no permission.

  get id(): string {
    return this.#node.id;
  }

  get clusterName(): string {
    return this.#node.clusterName;
  }

  get topology(): NodeApi['topology'] {
    return this.#node.topology;
  }

  get replicas(): number {
    return this.#node.replicas;
  }

  get pairBytesMax(): number {
    return this.#node.pairBytesMax;
  }

  get eventClasses(): number {
    return this.#node.eventClasses;
  }

  tell(key: ByteString, event: string): void {
    this.#node.tell(key, event);
  }

  /** Bytes of keys and values stored on this node. */
  get bytesHeld(): number {
    const { files, bytesDisk, bytesMemory } = this.#node.figures().storage;
    return files?.bytesLive ?? (bytesDisk > 0 ? bytesDisk : bytesMemory);
  }

  policyOf(key: ByteString): Policy {
    return this.#node.policyOf(key);
  }

  wall(): number {
    return this.#node.wall();
  }

  monotonic(): number {
    return this.#node.monotonic();
  }

  members(): ReturnType<NodeApi['members']> {
    return this.#node.members();
  }

  moves(): ReturnType<NodeApi['moves']> {
    return this.#node.moves();
  }

  status(): NodeStatus {
    return this.#node.status();
  }

  // Keys.

  readVersions(key: ByteString, options: RequestOptions, done: VersionsDone): void {
    const told = this.#ask('dure.get', keyInDatabase(key));
    this.#node.readVersions(key, options, (error, read) => {
      told?.(error?.code);
      done(error, read);
    });
  }

  readCollection(key: ByteString, options: RequestOptions, done: CollectionDone): void {
    this.#ask('dure.get', keyInDatabase(key));
    this.#node.readCollection(key, options, done);
  }

  write(key: ByteString, body: RowBody, options: RequestOptions, done: WriteDone): void {
    const own = keyInDatabase(key);
    const told = body.kind === KIND_TOMBSTONE ? this.#ask('del', own) : this.#ask('set', own, '');
    this.#node.write(key, body, options, (error, progress) => {
      told?.(error?.code);
      done(error, progress);
    });
  }

  update(
    key: ByteString,
    operation: string,
    args: readonly Uint8Array[],
    options: RequestOptions,
    done: UpdateDone,
  ): void {
    let told: Told | undefined;
    if (operation === TRANSACT_PROGRAM) {
      const words = args.map((arg, at) => (at % 3 === 0 ? keyInDatabase(byteString(arg)) : byteString(arg)));
      told = this.#ask('dure.transact', ...words);
    } else {
      const command = commandOfUpdate.get(operation);
      assert(command !== undefined, 'an update without an equivalent command');
      told = this.#ask(command, keyInDatabase(key), ...(command === 'set' ? [''] : []));
    }
    this.#node.update(key, operation, args, options, (error, reply, progress) => {
      told?.(error?.code);
      done(error, reply, progress);
    });
  }

  /** Scans keys, omitting those that the user may not access. */
  scan(cursor: number, count: number, options: RequestOptions, done: ScanDone, database: number): void {
    this.#ask('scan', '0');
    const { account } = this.#visitor;
    const shown: ScanDone = (error, page) => {
      const entries = page?.entries.filter(({ key }) => account.showsKey(keyInDatabase(key)));
      done(error, page && { ...page, entries: entries! });
    };
    this.#node.scan(cursor, count, options, shown, database);
  }
  // Publish/subscribe.

  publish(...args: Parameters<PubSubApi['publish']>): void {
    this.#ask('publish', args[1], '');
    this.#node.pubsub.publish(...args);
  }

  /** Checks permissions again for each message, so revoking them also affects existing subscriptions. */
  subscribe(...[kind, names, subscriber, done]: Parameters<PubSubApi['subscribe']>): void {
    const isPattern = kind === TOPIC_PATTERN;
    if (names.length > 0) this.#ask(isPattern ? 'psubscribe' : 'subscribe', ...names);
    const { account } = this.#visitor;
    const hearer = this.#hearers.get(subscriber) ?? {
      take(message: Message): void {
        const { rights } = account;
        const isHeard = rights?.showsChannel(message.name, message.kind === TOPIC_PATTERN) ?? true;
        if (isHeard && mayHear(account, message)) subscriber.take(message);
      },
    };
    this.#hearers.set(subscriber, hearer);
    this.#node.pubsub.subscribe(kind, names, hearer, done);
  }

  unsubscribe(...[kind, names, subscriber]: Parameters<PubSubApi['unsubscribe']>): void {
    const hearer = this.#hearers.get(subscriber);
    if (hearer !== undefined) this.#node.pubsub.unsubscribe(kind, names, hearer);
  }

  // Cluster management.

  /**
   * True if the user may list the policies, which reveal key prefixes. Unlike `policies`, this logs no
   * denial.
   */
  get isAdministrator(): boolean {
    const { rights } = this.#visitor.account;
    if (rights === undefined) return true;
    return firstDenial(rights, askedBy(this.#commands!.table, commandOfPolicies.map(bytesOf))) === undefined;
  }

  policies(): readonly PolicyEntry[] {
    this.#ask(...commandOfPolicies);
    return this.#node.policies();
  }

  /** @throws Problem `forbidden` if the user may not change the policy */
  askToSetPolicy(prefix: ByteString, policy: Policy | undefined): void {
    const words = policy === undefined ? [] : [''];
    this.#ask('dure.policy', policy === undefined ? 'unset' : 'set', keyInDatabase(prefix), ...words);
  }

  setPolicy(prefix: ByteString, policy: Policy | undefined, done: PolicyDone): void {
    this.askToSetPolicy(prefix, policy);
    const own = keyInDatabase(prefix);
    const action = policy === undefined ? 'unset' : 'set';
    const detail = policy === undefined ? own : `${own} ${policyText(policy, this.#node.replicas)}`;
    this.#node.setPolicy(prefix, policy, (error, change) => {
      this.#tell(`dure.policy|${action}`, detail, error?.code);
      done(error, change);
    });
  }

  changeTopology(request: TopologyRequest, done: TopologyDone): void {
    this.#ask(...commandOfMembers);
    this.#node.changeTopology(request, (error, topology, warnings) => {
      this.#tell(`members|${request.kind}`, idsOf(request), error?.code);
      done(error, topology, warnings);
    });
  }

  /** @throws Problem `forbidden` if the user may not change membership, which a dry run also requires */
  askToPlan(): void {
    this.#ask(...commandOfMembers);
  }

  /** @throws Problem `forbidden` if the user may not inject faults */
  askToTreat(treatment: string, id: string): void {
    this.#ask(...commandOfMembers);
    this.#tell(`node|${treatment}`, id);
  }

  /** @throws Problem `forbidden` if the user may not start a repair */
  askToRepair(): void {
    this.#ask(...commandOfMembers);
    this.#tell('repair', '');
  }

  /** @throws Problem `forbidden` if the user may not issue join tokens */
  askToLetIn(): void {
    this.#ask(...commandOfMembers);
    this.#tell('token', '');
  }

  /** @throws Problem `forbidden` if the user may not drain this node */
  askToDrain(): void {
    this.#ask(...commandOfDrain);
    this.#tell('drain', this.#node.id);
  }
}

/** Returns the ids of the nodes that a membership change affects, for the audit log. */
function idsOf(request: TopologyRequest): string {
  switch (request.kind) {
    case 'join':
      return request.member.id;
    case 'replace':
      return `${request.id} by ${request.member.id}`;
    case 'remove':
      return request.ids.join(' ');
    case 'force':
      return request.gone.join(' ');
    case 'cancel':
      return '';
    default:
      return request.id;
  }
}
