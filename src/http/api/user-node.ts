/**
 * A wrapper around the node that enforces one user's permissions. The `/v1` routes access data only through
 * it, so they cannot bypass access control. Each operation is authorized as its equivalent Redis command, so
 * both ports enforce the same ACLs.
 */

import type { FastifyRequest } from 'fastify';
import { assert } from '../../base/assert.ts';
import { type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import { accessRequestsOf, firstDenial } from '../../commands/acl/authorization.ts';
import { feedAccessOf, readVisible, visibleStatus } from '../../commands/changes/visible-feed.ts';
import { readVersionsAsJson } from '../../commands/collection-json.ts';
import type { WriteCondition, WriteIfDone } from '../../commands/execution/write-if.ts';
import { replaceValue, writeIf } from '../../commands/execution/write-if.ts';
import type { Activity } from '../../commands/monitoring/activity.ts';
import { mayReceive } from '../../commands/session/subscriptions.ts';
import type { CommandContext, Requester } from '../../commands/table/command.ts';
import {
  CONDITIONAL_TRANSACTION,
  type Step,
  type TransactResult,
} from '../../commands/transactions/conditional.ts';
import type {
  NodeApi,
  PolicyChangeOptions,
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
import type {
  FeedChangeDone,
  FeedOptions,
  FeedPage,
  FeedPageDone,
  FeedRead,
  FeedStatus,
} from '../../node/api/changes.ts';
import type { ClusterView } from '../../node/api/cluster.ts';
import { setMaintenance } from '../../node/api/maintenance.ts';
import { type Message, type PubSubApi, type Subscriber, TOPIC_PATTERN } from '../../node/api/pubsub.ts';
import type { ReplacementStatus } from '../../node/api/replacement.ts';
import type { NodeStatus } from '../../node/api/status.ts';
import type { Policy } from '../../policy/policy.ts';
import { policyText } from '../../policy/policy-text.ts';
import { ErrorReply } from '../../resp/value.ts';
import { keyInDatabase } from '../../ring/databases.ts';
import { KIND_TOMBSTONE, type RowBody } from '../../rows/row.ts';
import type { Account } from '../../users/account.ts';
import { formatDenial } from '../../users/permissions.ts';
import { promised } from '../promised.ts';
import { IdempotentRequest, idempotencyKeyOf } from './idempotency.ts';
import { Problem, problemOf } from './problem.ts';
import { recordEncodedSteps, recordSteps } from './step-accesses.ts';

/** The users, command table, ACL log, audit log and statistics, shared with the Redis listener. */
export type AccessContext = Pick<CommandContext, 'users' | 'table' | 'scripts' | 'audit' | 'statistics'>;

/** The account and remote address of a request. */
export interface Caller {
  readonly account: Account;
  readonly address: string;
}

/**
 * Redis has no exact equivalent for cluster management, so it is authorized as these administrator commands.
 */
const commandOfMembers = ['cluster', 'meet', 'address', 'port'];
const commandOfPolicies = ['dure.policy', 'list'];
const commandOfDrain = ['shutdown'];

/** Records an operation's outcome in the audit log: an error code, or undefined for success. */
type AuditOutcome = (code: string | undefined) => void;

/**
 * Executes a conditional transaction of a request at most once; see `IdempotentRequest.transact`.
 * @param command the command as which the transaction is authorized, if it only writes or deletes one key
 */
export type TransactOnce = (
  index: number,
  steps: readonly Step[],
  options: RequestOptions,
  command?: 'set' | 'del',
) => Promise<TransactResult>;

export class UserNode implements Pick<PubSubApi, 'publish' | 'subscribe' | 'unsubscribe'> {
  readonly #node: NodeApi;
  readonly #caller: Caller;
  readonly #access: AccessContext | undefined;
  /** Maps each subscriber to the wrapper that filters its messages by permission. */
  #filters: Map<Subscriber, Subscriber> | undefined = undefined;

  /** @param access if undefined, access control is disabled */
  constructor(node: NodeApi, caller: Caller, access: AccessContext | undefined) {
    this.#node = node;
    this.#caller = caller;
    this.#access = access;
  }

  /**
   * Authorizes a command.
   * @param tokens the command's name and arguments
   * @returns a callback that audits the outcome, or undefined if the user is unrestricted and key commands
   *   are not audited
   * @throws Problem `forbidden`
   */
  #authorize(...tokens: readonly ByteString[]): AuditOutcome | undefined {
    const { account, address } = this.#caller;
    const { permissions } = account;
    const audit = this.#access?.audit;
    if (permissions === undefined && audit?.includesKeyCommands !== true) return undefined;
    const { table, scripts } = this.#access!;
    const requested = accessRequestsOf(table, tokens.map(bytesOf));
    const auditOutcome: AuditOutcome = (code) => {
      const reply = code === undefined ? undefined : new ErrorReply(code, '');
      for (const { command, args } of requested) {
        audit?.logCommand(this.requester, table.findFull(command.fullName)!, args, reply);
      }
    };
    const denial = permissions === undefined ? undefined : firstDenial(permissions, requested);
    if (denial === undefined) return auditOutcome;
    auditOutcome('NOPERM');
    const client = `addr=${address} user=${account.name}`;
    scripts.denials.record({ ...denial, context: 'toplevel', user: account.name, client }, this.#node.wall());
    throw new Problem('forbidden', `${formatDenial(denial, account.name)}; nothing was done`, 'fail');
  }

  get requester(): Requester {
    return { user: this.#caller.account.name, from: this.#caller.address };
  }

  /** Writes a cluster management action, which has no equivalent command, to the audit log. */
  #audit(action: string, detail: string, code?: string): void {
    this.#access?.audit?.logAction(this.requester, action, detail, code ?? 'done');
  }

  // Needs no permission.

  get id(): string {
    return this.#node.id;
  }

  get cluster(): ClusterView {
    return this.#node.cluster;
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

  get mayCrossSlots(): boolean {
    return this.#node.mayCrossSlots;
  }

  get eventClasses(): number {
    return this.#node.eventClasses;
  }

  notifyKeyspaceEvent(key: ByteString, event: string): void {
    this.#node.notifyKeyspaceEvent(key, event);
  }

  /** Bytes of keys and values stored on this node. */
  get bytesHeld(): number {
    const { files, bytesDisk, bytesMemory } = this.#node.stats().storage;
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

  rebalanceStats(): ReturnType<NodeApi['rebalanceStats']> {
    return this.#node.rebalanceStats();
  }

  status(): NodeStatus {
    return this.#node.status();
  }

  // Keys.

  /** Undefined while nobody observes the key accesses. */
  get #activity(): Activity | undefined {
    return this.#access?.statistics.activity;
  }

  /** See `readVersionsAsJson`. The read shares a barrier with the other reads of this iteration, if it can. */
  readAsJson(key: ByteString, options: RequestOptions, done: VersionsDone): void {
    const auditOutcome = this.#authorize('dure.get', keyInDatabase(key));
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
    const clientKey = keyInDatabase(key);
    return kind === KIND_TOMBSTONE
      ? this.#authorize('del', clientKey)
      : this.#authorize('set', clientKey, '');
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
    const auditOutcome = this.#authorize('set', keyInDatabase(key), '');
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

  update(
    key: ByteString,
    operation: string,
    args: readonly Uint8Array[],
    options: RequestOptions,
    done: UpdateDone,
  ): void {
    assert(operation === CONDITIONAL_TRANSACTION, 'an update without an equivalent command');
    const tokens = args.map((arg, at) => (at % 3 === 0 ? keyInDatabase(byteString(arg)) : byteString(arg)));
    const auditOutcome = this.#authorize('dure.transact', ...tokens);
    if (this.#activity !== undefined) recordEncodedSteps(this.#activity, args);
    this.#node.update(key, operation, args, options, (error, reply, progress) => {
      auditOutcome?.(error?.code);
      done(error, reply, progress);
    });
  }

  /** Returns undefined if the request has no `Idempotency-Key`. @throws Problem if that is malformed */
  onceFor(request: FastifyRequest): TransactOnce | undefined {
    const idempotencyKey = idempotencyKeyOf(request);
    if (idempotencyKey === undefined) return undefined;
    request.isIdempotent = true;
    const writes = new IdempotentRequest(this.#node, this.#caller.account.name, idempotencyKey, request);
    return async (index, steps, options, command) => {
      const tokens =
        command === undefined
          ? steps.flatMap(({ key, name, argument }) => [keyInDatabase(key), name, byteString(argument)])
          : [keyInDatabase(steps[0]!.key), ...(command === 'set' ? [''] : [])];
      const auditOutcome = this.#authorize(command ?? 'dure.transact', ...tokens);
      if (this.#activity !== undefined) recordSteps(this.#activity, steps);
      try {
        const result = await writes.transact(index, steps, options);
        auditOutcome?.(undefined);
        return result;
      } catch (error) {
        auditOutcome?.(problemOf(error)?.code ?? 'internal');
        throw error;
      }
    };
  }

  /** Scans keys, omitting those that the user may not access. */
  scan(cursor: number, count: number, options: RequestOptions, done: ScanDone, database: number): void {
    this.#authorize('scan', '0');
    const { account } = this.#caller;
    const filtered: ScanDone = (error, page) => {
      const entries = page?.entries.filter(({ key }) => account.canSeeKey(keyInDatabase(key)));
      done(error, page && { ...page, entries: entries! });
    };
    this.#node.scan(cursor, count, options, filtered, database);
  }

  /** @throws Problem `forbidden` if the user may not list keys, which the reports on keys do */
  authorizeReport(): void {
    this.#authorize('scan', '0');
  }

  /** @param key without its database prefix */
  mayRead(key: ByteString): boolean {
    return this.#caller.account.permissions?.canReadKey(key) ?? true;
  }

  get mayReadAll(): boolean {
    return this.#caller.account.permissions?.canReadEveryKey ?? true;
  }

  // Publish/subscribe.

  publish(...args: Parameters<PubSubApi['publish']>): void {
    this.#authorize('publish', args[1], '');
    this.#node.pubsub.publish(...args);
  }

  /** Checks permissions again for each message, so revoking them also affects existing subscriptions. */
  subscribe(...[kind, names, subscriber, done]: Parameters<PubSubApi['subscribe']>): void {
    const isPattern = kind === TOPIC_PATTERN;
    if (names.length > 0) this.#authorize(isPattern ? 'psubscribe' : 'subscribe', ...names);
    const { account } = this.#caller;
    this.#filters ??= new Map();
    const filter = this.#filters.get(subscriber) ?? {
      take(message: Message): void {
        const { permissions } = account;
        const isAllowed = permissions?.canSeeChannel(message.name, message.kind === TOPIC_PATTERN) ?? true;
        if (isAllowed && mayReceive(account, message)) subscriber.take(message);
      },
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
    this.#authorize('dure.changes', 'info');
    return this.#visibleFeed();
  }

  #visibleFeed(): FeedStatus | undefined {
    const { status } = this.#node.changes;
    return status && visibleStatus(status, this.#caller.account);
  }

  /** Resolves to the feed as it then is. */
  async enableFeed(options: Partial<FeedOptions>): Promise<FeedStatus | undefined> {
    this.#authorize('dure.changes', 'enable');
    await promised((done) =>
      this.#node.changes.enable(options, (error) => {
        this.#audit('dure.changes|enable', JSON.stringify(options), error?.code);
        done(error);
      }),
    );
    return this.#visibleFeed();
  }

  disableFeed(done: FeedChangeDone): void {
    this.#authorize('dure.changes', 'disable');
    this.#node.changes.disable((error) => {
      this.#audit('dure.changes|disable', '', error?.code);
      done(error);
    });
  }

  /** Reads the records that the user may see. The permission is checked again afterwards, because the read may have waited. */
  readFeed(read: FeedRead): Promise<FeedPage> {
    const authorize = (): AuditOutcome | undefined => this.#authorize('dure.changes', 'read', '');
    authorize();
    return new Promise((resolve, reject) => {
      const done: FeedPageDone = (error, page) => {
        try {
          authorize()?.(error?.code);
          if (page === undefined) reject(error);
          else resolve(page);
        } catch (denial) {
          reject(denial);
        }
      };
      if (this.#access === undefined) this.#node.changes.read(read, done);
      else {
        const access = feedAccessOf(this.#access.table);
        readVisible({ node: this.#node, account: this.#caller.account, access }, read, done);
      }
    });
  }

  // Cluster management.

  /**
   * True if the user may list the policies, which reveal key prefixes. Unlike `policies`, this logs no
   * denial.
   */
  get isAdministrator(): boolean {
    const { permissions } = this.#caller.account;
    if (permissions === undefined) return true;
    return (
      firstDenial(permissions, accessRequestsOf(this.#access!.table, commandOfPolicies.map(bytesOf))) ===
      undefined
    );
  }

  policies(): readonly PolicyEntry[] {
    this.#authorize(...commandOfPolicies);
    return this.#node.policies();
  }

  /** @throws Problem `forbidden` if the user may not change the policy */
  authorizeSetPolicy(prefix: ByteString, policy: Policy | undefined): void {
    const tokens = policy === undefined ? [] : [''];
    this.#authorize('dure.policy', policy === undefined ? 'unset' : 'set', keyInDatabase(prefix), ...tokens);
  }

  setPolicy(
    prefix: ByteString,
    policy: Policy | undefined,
    done: PolicyDone,
    options: PolicyChangeOptions,
  ): void {
    this.authorizeSetPolicy(prefix, policy);
    const clientKey = keyInDatabase(prefix);
    const action = policy === undefined ? 'unset' : 'set';
    const detail =
      policy === undefined ? clientKey : `${clientKey} ${policyText(policy, this.#node.replicas)}`;
    const audited: PolicyDone = (error, change) => {
      this.#audit(`dure.policy|${action}`, options.force === true ? `${detail} FORCE` : detail, error?.code);
      done(error, change);
    };
    this.#node.setPolicy(prefix, policy, audited, options);
  }

  changeTopology(request: TopologyRequest, done: TopologyDone): void {
    this.#authorize(...commandOfMembers);
    this.#node.changeTopology(request, (error, topology, warnings) => {
      this.#audit(`members|${request.kind}`, idsOf(request), error?.code);
      done(error, topology, warnings);
    });
  }

  setMaintenance(durationMs: number, done: (error: CodedError | undefined) => void): void {
    this.#authorize(...commandOfMembers);
    setMaintenance(this.#node, durationMs, (error) => {
      this.#audit('members|maintenance', `${durationMs} ms`, error?.code);
      done(error);
    });
  }

  /** See `NodeApi.replacement`. */
  get replacement(): ReplacementStatus | undefined {
    return this.#node.replacement;
  }

  /** @throws Problem `forbidden` if the user may not change membership, which a dry run also requires */
  authorizePlan(): void {
    this.#authorize(...commandOfMembers);
  }

  /** @throws Problem `forbidden` if the user may not inject faults */
  authorizeFaultInjection(fault: string, id: string): void {
    this.#authorize(...commandOfMembers);
    this.#audit(`node|${fault}`, id);
  }

  /** @throws Problem `forbidden` if the user may not inject faults, or not read these keys */
  authorizeInspection(action: string, keys: readonly ByteString[]): void {
    this.#authorize(...commandOfMembers);
    for (const key of keys) this.#authorize('dure.get', key)?.(undefined);
    this.#audit(`storage|${action}`, '');
  }

  /** @throws Problem `forbidden` if the user may not start a repair */
  authorizeRepair(): void {
    this.#authorize(...commandOfMembers);
    this.#audit('repair', '');
  }

  /** @throws Problem `forbidden` if the user may not issue join tokens */
  authorizeJoinToken(): void {
    this.#authorize(...commandOfMembers);
    this.#audit('token', '');
  }

  /** @throws Problem `forbidden` if the user may not drain this node */
  authorizeDrain(): void {
    this.#authorize(...commandOfDrain);
    this.#audit('drain', this.#node.id);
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
