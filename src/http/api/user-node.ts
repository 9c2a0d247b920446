/**
 * The node as one user sees it. The routes access data only through it. Each operation states the needs of its equivalent Redis
 * command (`src/commands/acl/command-needs.ts`), so both ports enforce the same ACLs.
 *
 * Operations that name no key, channel or database check nothing: their routes declare the command (`route-access.ts`).
 */

import type { FastifyRequest } from 'fastify';
import { type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { runToEnd, type Steps } from '../../base/steps.ts';
import { needsOfCommand } from '../../commands/acl/command-needs.ts';
import { withoutKeyNames } from '../../commands/acl/hidden-prefixes.ts';
import { commandsBulk } from '../../commands/changes/record-json.ts';
import { readVisible, visibleStatus } from '../../commands/changes/visible-feed.ts';
import { readVersionsAsJson } from '../../commands/collection-json.ts';
import { canSeePolicy } from '../../commands/dure/policy.ts';
import type { WriteCondition, WriteIfDone } from '../../commands/execution/write-if.ts';
import { replaceValue, writeIf } from '../../commands/execution/write-if.ts';
import type { Activity } from '../../commands/monitoring/activity.ts';
import { withoutValue } from '../../commands/session/option-variants.ts';
import { mayReceive } from '../../commands/session/subscriptions.ts';
import type { CommandContext, Requester } from '../../commands/table/command.ts';
import { type Step, type TransactResult, transact } from '../../commands/transactions/conditional.ts';
import type {
  NodeApi,
  PolicyChange,
  PolicyChangeOptions,
  PolicyEntry,
  RequestOptions,
  ScanPage,
  TopologyDone,
  TopologyRequest,
  VersionsDone,
  WriteDone,
} from '../../node/api/api.ts';
import {
  type FeedOptions,
  type FeedPage,
  type FeedRead,
  type FeedStatus,
  isStored,
} from '../../node/api/changes.ts';
import type { LostDisk } from '../../node/api/lost-majority.ts';
import { setMaintenance } from '../../node/api/maintenance.ts';
import {
  type Message,
  type PubSubApi,
  type Subscriber,
  TOPIC_CHANNEL,
  TOPIC_PATTERN,
} from '../../node/api/pubsub.ts';
import type { NodeStatus } from '../../node/api/status.ts';
import { checkPolicy, isLinearizablePolicy, type Policy } from '../../policy/policy.ts';
import { policyText } from '../../policy/policy-text.ts';
import { ErrorReply } from '../../resp/value.ts';
import { databaseOf, keyInDatabase } from '../../ring/databases.ts';
import { type RowKey, rowKeyOf } from '../../rows/key.ts';
import { KIND_JSON } from '../../rows/names.ts';
import { KIND_TOMBSTONE, type RowBody, rowKind } from '../../rows/row.ts';
import type { Account } from '../../users/account.ts';
import { ALL_DATA_NEEDS, commandNeed, databaseNeed, type Need, type Reported } from '../../users/needs.ts';
import { formatDenial } from '../../users/permissions.ts';
import { promised } from '../promised.ts';
import { IdempotentRequest, idempotencyKeyOf } from './idempotency.ts';
import { notDone, problemOf } from './problem.ts';
import { type EquivalentCommand, LIST_POLICIES } from './route-access.ts';
import { recordSteps } from './step-accesses.ts';
import type { TopologySource } from './topology-json.ts';
import { toHttpError } from './write-errors.ts';

/** The users, command table, ACL log, audit log and statistics, shared with the Redis listener. */
export type AccessContext = Pick<CommandContext, 'users' | 'table' | 'scripts' | 'audit' | 'statistics'>;

/** The account and remote address of a request. */
export interface Caller {
  readonly account: Account;
  readonly address: string;
}

/** Records an operation's outcome in the audit log: an error code, or undefined for success. */
type AuditOutcome = (code: string | undefined) => void;

/**
 * Executes a conditional transaction.
 * @param command the command as which the transaction is authorized, if it only writes or deletes one key
 */
export type TransactSteps = (
  steps: readonly Step[],
  options: RequestOptions,
  command?: 'set' | 'json.set' | 'del',
) => Promise<TransactResult>;

type Done<T> = (error: CodedError | undefined, result?: T) => void;

/** The arguments of those commands after the key. No permission depends on their text. */
const argumentsAfterKey = { set: [''], 'json.set': ['$', ''], del: [] } as const;

export class UserNode implements Pick<PubSubApi, 'subscribe' | 'unsubscribe'> {
  /** The parts of the node that need no permission. */
  readonly info: TopologySource & Pick<NodeApi, 'pairBytesMax' | 'policyOf' | 'wall' | 'monotonic'>;
  readonly #node: NodeApi;
  readonly #caller: Caller;
  readonly #access: AccessContext | undefined;
  /** Maps each subscriber to the wrapper that filters its messages by permission. */
  #filters: Map<Subscriber, Subscriber> | undefined = undefined;

  /** @param access if undefined, access control is disabled */
  constructor(node: NodeApi, caller: Caller, access: AccessContext | undefined) {
    this.info = node;
    this.#node = node;
    this.#caller = caller;
    this.#access = access;
  }

  /** True if nothing is denied to the user, and its key commands are not audited. */
  get #isUnchecked(): boolean {
    return (
      this.#caller.account.permissions === undefined && this.#access?.audit?.includesKeyCommands !== true
    );
  }

  #needsOf(command: EquivalentCommand): readonly Need[] {
    return needsOfCommand(this.#access!.table, command.map(bytesOf));
  }

  /**
   * Authorizes an operation as its equivalent command.
   * @returns a callback that audits the outcome, or undefined if there is nothing to audit
   * @throws Problem `forbidden`
   */
  #authorize(command: EquivalentCommand, database = 0): AuditOutcome | undefined {
    if (this.#isUnchecked) return undefined;
    const { table, audit } = this.#access!;
    const needs = [...this.#needsOf(command), databaseNeed(database)];
    const auditOutcome: AuditOutcome = (code) => {
      const reply = code === undefined ? undefined : new ErrorReply(code, '');
      for (const need of needs) {
        if (need.kind === 'command' && need.isImplied !== true)
          audit?.logCommand(this.requester, table.findFull(need.command.fullName)!, need.args, reply);
      }
    };
    this.#require(needs, database, auditOutcome);
    return auditOutcome;
  }

  /** Like `#authorize`, for a command on one stored key. */
  #authorizeKey(name: string, key: ByteString, ...rest: readonly string[]): AuditOutcome | undefined {
    return this.#isUnchecked
      ? undefined
      : this.#authorize([name, keyInDatabase(key), ...rest], databaseOf(key));
  }

  /** Records a denial for ACL LOG. @throws Problem `forbidden` */
  #require(needs: readonly Need[], database: number, auditOutcome?: AuditOutcome): void {
    const { account, address } = this.#caller;
    const denial = account.denialOf(needs);
    if (denial === undefined) return;
    auditOutcome?.('NOPERM');
    const user = account.name;
    const client = `addr=${address} user=${user}`;
    this.#access!.scripts.denials.record(
      { ...denial, context: 'toplevel', user, database, client },
      this.#node.wall(),
    );
    throw notDone('forbidden', `${formatDenial(denial, user)}`);
  }

  /** Enforces the declaration of a route. @throws Problem `forbidden` */
  admit(commands: readonly EquivalentCommand[]): void {
    for (const command of commands) this.#authorize(command);
  }

  get requester(): Requester {
    return { user: this.#caller.account.name, from: this.#caller.address };
  }

  /** Writes a cluster management action, which has no equivalent command, to the audit log. */
  audit(action: string, detail: string, code?: string): void {
    this.#access?.audit?.logAction(this.requester, action, detail, code ?? 'done');
  }

  /** Starts such an action, and audits its outcome. */
  #audited<T = void>(action: string, detail: string, start: (done: Done<T>) => void): Promise<T> {
    return promised((done) =>
      start((error, result) => {
        this.audit(action, detail, error?.code);
        done(error, result);
      }),
    );
  }

  // Needs no permission.

  /** Bytes of keys and values stored on this node. */
  get bytesHeld(): number {
    const { files, bytesDisk, bytesMemory } = this.#node.stats().storage;
    return files?.bytesLive ?? (bytesDisk > 0 ? bytesDisk : bytesMemory);
  }

  /** A status does not say which database or keys its prefixes belong to, so they are only for an administrator of all data. */
  visibleStatus(status: NodeStatus): NodeStatus {
    const { account } = this.#caller;
    const needs = this.#access === undefined ? [] : this.#needsOf(LIST_POLICIES);
    return account.meets([...needs, ...ALL_DATA_NEEDS]) ? status : withoutKeyNames(status);
  }

  get policiesStatus(): NodeStatus['policies'] {
    return this.#node.status().policies;
  }

  /** True if some policy counts its quorums within a site. */
  get hasSiteQuorums(): boolean {
    const { siteListLength } = this.#node.topology.read;
    return this.#node.policies().some(({ policy }) => !isLinearizablePolicy(policy, siteListLength));
  }

  // Keys.

  /** Undefined while nobody observes the key accesses. */
  get #activity(): Activity | undefined {
    return this.#access?.statistics.activity;
  }

  /** Returns a policy that a request gives itself, as DURE.WITH does. @throws Problem `forbidden`; CodedError `invalid` */
  overriding(policy: Policy): Policy {
    if (!this.#isUnchecked)
      this.#require([{ ...commandNeed(this.#access!.table.findFull('dure.with')!), isImplied: true }], 0);
    checkPolicy(policy, this.#node.replicas);
    return policy;
  }

  /** Prepares a write, and needs only its permission. If the read fails, the write is still tried, so the answer is then false. */
  holdsDocument(key: ByteString, { context: _, ...options }: RequestOptions): Promise<boolean> {
    this.#authorizeKey('set', key, '');
    return new Promise((resolve) =>
      this.#node.read(key, withoutValue(options), (_error, row) =>
        resolve(row !== undefined && rowKind(row) === KIND_JSON),
      ),
    );
  }

  /** See `readVersionsAsJson`. The read shares a barrier with the other reads of this iteration, if it can. */
  readAsJson(key: ByteString, options: RequestOptions, done: VersionsDone): void {
    const auditOutcome = this.#authorizeKey('dure.get', key);
    this.#activity?.recordKey(key, false);
    const node = this.#node;
    const audited: VersionsDone =
      auditOutcome === undefined
        ? done
        : (error, read) => {
            auditOutcome(error?.code);
            done(error, read);
          };
    const barrier = node.joinBarrier(key, options);
    if (barrier === undefined) {
      readVersionsAsJson(node, key, options, audited);
      return;
    }
    barrier.addWaiter({
      barrierEnded() {
        const waitingSince = barrier.openedAt;
        const after =
          barrier.state === 'passed' ? { barrier, waitingSince, ...options } : { waitingSince, ...options };
        readVersionsAsJson(node, key, after, audited);
      },
    });
  }

  #authorizeWrite(key: ByteString, { kind }: RowBody): AuditOutcome | undefined {
    return kind === KIND_TOMBSTONE ? this.#authorizeKey('del', key) : this.#authorizeKey('set', key, '');
  }

  writeIf(
    key: ByteString,
    body: RowBody,
    condition: WriteCondition,
    options: RequestOptions,
    done: WriteIfDone,
  ): void {
    const auditOutcome = this.#authorizeWrite(key, body);
    this.#activity?.recordKey(key, true);
    writeIf(this.#node, key, body, condition, options, (error, isApplied, progress) => {
      auditOutcome?.(error?.code);
      done(error, isApplied, progress);
    });
  }

  replaceValue(
    key: ByteString,
    value: Uint8Array,
    context: Uint8Array | undefined,
    options: RequestOptions,
    done: WriteIfDone,
  ): void {
    const auditOutcome = this.#authorizeKey('set', key, '');
    this.#activity?.recordKey(key, true);
    replaceValue(this.#node, key, value, context, options, (error, isApplied, progress) => {
      auditOutcome?.(error?.code);
      done(error, isApplied, progress);
    });
  }

  write(key: ByteString, body: RowBody, options: RequestOptions, done: WriteDone): void {
    const auditOutcome = this.#authorizeWrite(key, body);
    this.#activity?.recordKey(key, true);
    this.#node.write(key, body, options, (error, progress) => {
      auditOutcome?.(error?.code);
      done(error, progress);
    });
  }

  readonly transact: TransactSteps = (steps, options, command) =>
    this.#transactBy((sent) => promised((done) => transact(this.#node, sent, options, done)), steps, command);

  /**
   * Returns undefined if the request has no `Idempotency-Key`. The result takes the position of a transaction in its request, and
   * executes it at most once; see `IdempotentRequest.transact`.
   * @throws Problem if the key is malformed
   */
  onceFor(request: FastifyRequest): ((index: number) => TransactSteps) | undefined {
    const idempotencyKey = idempotencyKeyOf(request);
    if (idempotencyKey === undefined) return undefined;
    request.isIdempotent = true;
    const writes = new IdempotentRequest(this.#node, this.#caller.account.name, idempotencyKey, request);
    return (index) => (steps, options, command) =>
      this.#transactBy((sent) => writes.transact(index, sent, options), steps, command);
  }

  async #transactBy(
    send: (steps: readonly Step[]) => Promise<TransactResult>,
    steps: readonly Step[],
    command: Parameters<TransactSteps>[2],
  ): Promise<TransactResult> {
    const auditOutcome = this.#authorizeSteps(steps, command);
    if (this.#activity !== undefined) recordSteps(this.#activity, steps);
    try {
      const result = await sendCompatibly(send, steps);
      auditOutcome?.(undefined);
      return result;
    } catch (error) {
      auditOutcome?.(problemOf(error)?.code ?? 'internal');
      throw toHttpError(error);
    }
  }

  /** All keys of a request are in one database. */
  #authorizeSteps(steps: readonly Step[], command: Parameters<TransactSteps>[2]): AuditOutcome | undefined {
    if (this.#isUnchecked) return undefined;
    const first = steps[0]!.key;
    if (command !== undefined) return this.#authorizeKey(command, first, ...argumentsAfterKey[command]);
    const tokens = steps.flatMap(({ key, name, argument }) => [
      keyInDatabase(key),
      name,
      byteString(argument),
    ]);
    return this.#authorize(['dure.transact', ...tokens], databaseOf(first));
  }

  /** Scans keys, omitting those that the user may not access. */
  async scan(cursor: number, count: number, options: RequestOptions, database = 0): Promise<ScanPage> {
    this.#authorize(['scan', '0'], database);
    const page = await promised<ScanPage>((done) => this.#node.scan(cursor, count, options, done, database));
    return { ...page, entries: page.entries.filter(({ key }) => this.canSeeKey(key)) };
  }

  // Reports and logs. Their sources hold the data of all users.

  /**
   * Returns the keys that a report covers for the user.
   * @param database undefined for all that the user may use
   * @throws Problem `forbidden`
   */
  reportScope(database: number | undefined): {
    readonly isRestricted: boolean;
    covers(key: ByteString): boolean;
  } {
    const { account } = this.#caller;
    if (database !== undefined) this.#require([databaseNeed(database)], database);
    return {
      isRestricted: !account.meets(database === undefined ? ALL_DATA_NEEDS : [{ kind: 'all-values' }]),
      covers: (key) => account.permissions === undefined || account.meets([{ kind: 'value', key }]),
    };
  }

  canSeeKey(key: ByteString): boolean {
    return this.#caller.account.canSeeKey(key);
  }

  /** Returns true if SLOWLOG would show the command to the user. */
  canSeeLogged(reported: Reported): boolean {
    const slowLog = this.#access?.table.findFull('slowlog|get');
    return slowLog === undefined || this.#caller.account.canSeeReported(reported, slowLog);
  }

  /** Returns the key under which storage holds a key that the user may read. @throws Problem `forbidden` */
  rowKeyToRead(key: ByteString): RowKey {
    this.#authorizeKey('dure.get', key)?.(undefined);
    return rowKeyOf(key);
  }

  // Publish/subscribe.

  publish(channel: ByteString, payload: Uint8Array): Promise<number> {
    this.#authorize(['publish', channel, '']);
    return promised((done) => this.#node.pubsub.publish(TOPIC_CHANNEL, channel, payload, done));
  }

  /** Checks permissions again for each message, so revoking them also affects existing subscriptions. */
  subscribe(...[kind, names, subscriber, done]: Parameters<PubSubApi['subscribe']>): void {
    const isPattern = kind === TOPIC_PATTERN;
    if (names.length > 0) this.#authorize([isPattern ? 'psubscribe' : 'subscribe', ...names]);
    const { account } = this.#caller;
    this.#filters ??= new Map();
    const filter = this.#filters.get(subscriber) ?? {
      take(message: Message): void {
        const need: Need = {
          kind: 'channel',
          channel: message.name,
          isPattern: message.kind === TOPIC_PATTERN,
        };
        if (account.meets([need]) && mayReceive(account, message)) subscriber.take(message);
      },
      onMissed: () => subscriber.onMissed?.(),
    };
    this.#filters.set(subscriber, filter);
    this.#node.pubsub.subscribe(kind, names, filter, done);
  }

  unsubscribe(...[kind, names, subscriber]: Parameters<PubSubApi['unsubscribe']>): void {
    const filter = this.#filters?.get(subscriber);
    if (filter !== undefined) this.#node.pubsub.unsubscribe(kind, names, filter);
  }

  // The change feed.

  /** Undefined while the feed is off. */
  describeFeed(): FeedStatus | undefined {
    const { status } = this.#node.changes;
    return status && visibleStatus(status, this.#caller.account);
  }

  /** Resolves to the feed as it then is. */
  async enableFeed(options: Partial<FeedOptions>): Promise<FeedStatus | undefined> {
    await this.#audited('dure.changes|enable', JSON.stringify(options), (done) =>
      this.#node.changes.enable(options, done),
    );
    return this.describeFeed();
  }

  disableFeed(): Promise<void> {
    return this.#audited('dure.changes|disable', '', (done) => this.#node.changes.disable(done));
  }

  /**
   * Reads the records that the user may see, and encodes those that it shares with other readers (`commandsBulk`). The permission is
   * checked again afterwards, because the read may have waited.
   */
  readFeed(read: FeedRead): Promise<FeedPage> {
    const authorize = (): AuditOutcome | undefined => this.#authorize(['dure.changes', 'read', '']);
    authorize();
    return new Promise((resolve, reject) => {
      function* done(error: CodedError | undefined, page: FeedPage | undefined): Steps<void> {
        try {
          authorize()?.(error?.code);
          if (page === undefined) return reject(error);
          for (const record of page.records) if (isStored(record)) yield* commandsBulk(record);
          resolve(page);
        } catch (thrown) {
          reject(thrown);
        }
      }
      if (this.#access === undefined) this.#node.changes.read(read, (...result) => runToEnd(done(...result)));
      else
        readVisible(
          { node: this.#node, account: this.#caller.account, table: this.#access.table },
          read,
          done,
        );
    });
  }

  // Cluster management.

  /** Omits the policies that apply to no key of the user. */
  policies(): readonly PolicyEntry[] {
    return this.#node.policies().filter((entry) => canSeePolicy(this.#caller.account, entry));
  }

  /** Returns the policy that a change of the prefix would replace. @throws Problem `forbidden` */
  policyToReplace(prefix: ByteString): Policy {
    this.#require([databaseNeed(databaseOf(prefix))], databaseOf(prefix));
    return this.#node.policyOf(prefix);
  }

  setPolicy(
    prefix: ByteString,
    policy: Policy | undefined,
    options: PolicyChangeOptions,
  ): Promise<PolicyChange> {
    this.#require([databaseNeed(databaseOf(prefix))], databaseOf(prefix));
    const clientKey = keyInDatabase(prefix);
    const action = policy === undefined ? 'unset' : 'set';
    const detail =
      policy === undefined ? clientKey : `${clientKey} ${policyText(policy, this.#node.replicas)}`;
    return this.#audited(
      `dure.policy|${action}`,
      options.force === true ? `${detail} FORCE` : detail,
      (done) => this.#node.setPolicy(prefix, policy, done, options),
    );
  }

  changeTopology(request: TopologyRequest, done: TopologyDone): void {
    this.#node.changeTopology(request, (error, topology, warnings) => {
      this.audit(`members|${request.kind}`, idsOf(request), error?.code);
      done(error, topology, warnings);
    });
  }

  setMaintenance(durationMs: number): Promise<PolicyChange> {
    return this.#audited('members|maintenance', `${durationMs} ms`, (done) =>
      setMaintenance(this.#node, durationMs, done),
    );
  }

  /** See `NodeApi.acceptLoss`. */
  acceptLoss(disks: readonly LostDisk[]): Promise<PolicyChange> {
    const nodes = disks.map(({ node }) => node).join(' ');
    return this.#audited('members|accept-loss', nodes, (done) => this.#node.acceptLoss(disks, done));
  }
}

/**
 * A leader of release 0.6.0 refuses the step `SETJSON` before it runs anything. It then gets `SET`, with which that release
 * stores the JSON of a PUT.
 */
async function sendCompatibly(
  send: (steps: readonly Step[]) => Promise<TransactResult>,
  steps: readonly Step[],
): Promise<TransactResult> {
  try {
    return await send(steps);
  } catch (error) {
    const isUnknownStep =
      error instanceof CodedError && error.code === 'unsupported' && error.outcome === 'fail';
    if (!isUnknownStep || !steps.some(({ name }) => name === 'SETJSON')) throw error;
    return send(steps.map((step) => (step.name === 'SETJSON' ? { ...step, name: 'SET' } : step)));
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
    case 'forget':
      return request.ids.join(' ');
    case 'force':
      return request.gone.join(' ');
    case 'site':
      return `${request.name} ${request.role}`;
    case 'address':
    case 'rebalance':
    case 'cancel':
      return '';
    default:
      return request.id;
  }
}
