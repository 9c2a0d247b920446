/** A running Redis or Valkey: connects to its masters, also after a failover, and counts its keys. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { ByteString } from '../../base/bytes.ts';
import { plural } from '../../base/format.ts';
import { ErrorReply } from '../../resp/value.ts';
import { SLOT_COUNT, slotOf } from '../../ring/slots.ts';
import { TransferError } from '../errors.ts';
import { infoField, textOf } from '../replies.ts';
import { ConnectionError, type Endpoint, RespConnection } from '../resp-connection.ts';
import { type ClusterNode, parseClusterNodes } from './cluster-nodes.ts';
import { MasterLocator, NoMaster } from './master-locator.ts';
import { addressOf } from './replication-link.ts';
import { CommandRefused, Session, type Side } from './session.ts';
import type { SourceAddress } from './source-address.ts';
import { endpointOf, SourceShards } from './source-shards.ts';

/** Four times the default `cluster-node-timeout`, and twice Sentinel's `down-after-milliseconds`, after which a failover begins. */
const failoverMsMax = 60_000;
/** How long a replica may take to receive its first snapshot, and to begin that. */
const firstSyncMsMax = 10 * 60_000;
const firstSyncStartMsMax = 10_000;
const retryMs = 250;

/** A standalone server, or the present master of a shard. */
export interface Master {
  /** `host:port`. */
  name: string;
  /** Replaced when `Source` finds another master for the shard. */
  endpoint: Endpoint;
  readonly session: Session;
  /** In Redis Cluster, 1 for each slot that it owns. */
  readonly slots: Uint8Array | undefined;
  /** PEXPIRETIME, which Redis 7.0 added. */
  readonly hasExpireTime: boolean;
  /** Counts the transactions in which this tool reads keys together with INFO. */
  readonly transactions: { sent: number; answered: number };
}

export interface KeyCount {
  keys: number;
  /** Keys that can disappear by expiry. */
  expiring: number;
}

export function ownsKey({ slots }: Master, key: ByteString): boolean {
  return slots === undefined || slots[slotOf(key)] === 1;
}

/** Returns the empty string if INFO is not permitted. */
async function infoOf(session: Session, ...section: string[]): Promise<string> {
  const [reply] = await session.attempt(0, [['INFO', ...section]]);
  return reply instanceof ErrorReply ? '' : textOf(reply);
}

/**
 * Returns INFO, and how many of the changes that it counts are transactions of this tool. Before 6.2, Redis counts
 * one that contains INFO as a change.
 */
async function changesOf({ session, transactions }: Master): Promise<{ info: string; own: number }> {
  for (;;) {
    const own = transactions.answered;
    const info = await infoOf(session);
    if (!/^redis_version:(5|6\.0)\./m.test(info)) return { info, own: 0 };
    // Otherwise a transaction was in flight, and INFO may or may not have counted it.
    if (transactions.sent === own) return { info, own };
  }
}

export async function keyCountsOf({ session, slots }: Master): Promise<Map<number, KeyCount>> {
  const counts: Map<number, KeyCount> = new Map();
  const info = await infoOf(session, 'keyspace');
  for (const [, database, keys, expiring, rest] of info.matchAll(
    /^db(\d+):keys=(\d+),expires=(-?\d+)(.*)/gm,
  )) {
    const withExpiringFields = /(?:subexpiry|keys_with_volatile_items)=(\d+)/.exec(rest!)?.[1] ?? 0;
    counts.set(Number(database), {
      keys: Number(keys),
      // Dure reports -1 if it does not know the number.
      expiring: expiring === '-1' ? Number(keys) : Number(expiring) + Number(withExpiringFields),
    });
  }
  if (info !== '') return counts;
  // Without INFO, the databases are tried until SELECT is refused.
  for (let database = 0; ; database++) {
    try {
      const keys = Number(await session.call(database, ['DBSIZE']));
      if (keys > 0) counts.set(database, { keys, expiring: keys });
      else session.release(database);
    } catch (error) {
      const isPastLast = error instanceof CommandRefused && error.reply.code === 'ERR';
      if (database > 0 && (isPastLast || slots !== undefined)) return counts;
      throw error;
    }
  }
}

export class Source implements Side {
  /** For the user, such as `Redis 7.2.4 at 10.0.0.1:6379`. */
  readonly title: string;
  readonly masters: readonly Master[];
  /** The only database to import; undefined for all. */
  readonly database: number | undefined;
  /** Undefined for a standalone server. */
  readonly #shards: SourceShards | undefined;
  /** Set while a standalone server is being followed. */
  #locator: MasterLocator | undefined;
  #tracking: Promise<void> | undefined;
  /** Since when the source has had no master. */
  #masterlessSince: number | undefined;
  readonly #warn: (message: string) => void;
  #isClosed = false;

  private constructor(
    title: string,
    masters: readonly Master[],
    database: number | undefined,
    warn: (message: string) => void,
    shards?: SourceShards,
  ) {
    this.#warn = warn;
    this.title = title;
    this.masters = masters;
    this.database = database;
    this.#shards = shards;
  }

  static async open({ endpoint, database }: SourceAddress, warn: (message: string) => void): Promise<Source> {
    const seed = await connect(endpoint);
    const masters: Master[] = [];
    try {
      const info = await infoOf(seed.session);
      await refuseOtherServers(seed, info);
      const valkey = infoField(info, 'valkey_version');
      const product =
        valkey === undefined ? `Redis ${infoField(info, 'redis_version') ?? ''}` : `Valkey ${valkey}`;
      const title = `${product.trim()} at ${seed.name}`;
      const nodes = await clusterNodesOf(seed, info);
      if (nodes === undefined) {
        if (infoField(info, 'role') === 'slave') await checkReplica(seed, warn);
        return new Source(title, [seed], database, warn);
      }
      const owners = mastersOf(nodes);
      for (const node of owners) {
        const slots = new Uint8Array(SLOT_COUNT);
        for (const [first, last] of node.slots) slots.fill(1, first, last + 1);
        masters.push(await connect(endpointOf(node, endpoint), slots));
      }
      seed.session.close();
      const source = new Source(
        `${title}, a cluster of ${plural(masters.length, 'master')}`,
        masters,
        database,
        warn,
        new SourceShards({ endpoint, nodes }, owners),
      );
      await source.checkSlots();
      return source;
    } catch (error) {
      for (const { session } of [seed, ...masters]) session.close();
      throw error;
    }
  }

  includes(database: number): boolean {
    return this.database === undefined || this.database === database;
  }

  sessionOf(_database: number, key: ByteString): Session {
    return this.masters.find((master) => ownsKey(master, key))!.session;
  }

  /** By database, including those that are not imported. */
  async keyCounts(): Promise<Map<number, KeyCount>> {
    const sums: Map<number, KeyCount> = new Map();
    for (const counts of await Promise.all(this.masters.map(keyCountsOf))) {
      for (const [database, { keys, expiring }] of counts) {
        const sum = sums.get(database) ?? { keys: 0, expiring: 0 };
        sums.set(database, { keys: sum.keys + keys, expiring: sum.expiring + expiring });
      }
    }
    return sums;
  }

  /**
   * Returns a function that reports whether the source has accepted writes since this call. It relies on the count of
   * unsaved changes, so it misses writes that a save has followed. It reports none where expiry also raises that count:
   * at a replica, and if hash fields have expired. After `trackMaster`, it first moves from a replica to its master.
   */
  async watchWrites(): Promise<() => Promise<boolean>> {
    // The counts of two servers cannot be compared.
    await this.#tracking;
    this.#locator?.leaveReplica();
    await this.awaitFailovers();
    // After a failover behind a proxy or a DNS name, an open connection still leads to the old master.
    if (this.#locator !== undefined) this.masters[0]!.session.reconnect();
    const read = () => Promise.all(this.masters.map(changesOf));
    const first = await read();
    const unsavedOf = (info: string): number => Number(infoField(info, 'rdb_changes_since_last_save') ?? 0);
    return async () =>
      (await read()).some(({ info, own }, at) => {
        const before = first[at]!;
        const hasChanged = (name: string): boolean => infoField(info, name) !== infoField(before.info, name);
        // After a failover, the writes go to another server.
        if (hasChanged('role')) return true;
        if (infoField(info, 'role') === 'slave' || hasChanged('expired_(?:subkeys|fields)')) return false;
        const unsaved = unsavedOf(info) - (own - before.own);
        return unsaved > 0 && unsaved !== unsavedOf(before.info);
      });
  }

  /**
   * Makes the methods below follow the failovers of a standalone server too.
   * @throws TransferError if it is a replica whose master cannot be asked
   */
  trackMaster(): Promise<void> {
    this.#tracking ??= this.#startTracking();
    return this.#tracking;
  }

  async #startTracking(): Promise<void> {
    if (this.#shards !== undefined) return;
    const { name, endpoint, session } = this.masters[0]!;
    const role = infoField(await infoOf(session, 'replication'), 'role');
    if (role === undefined) {
      this.#warn(
        `${name} does not report its role in INFO, so a failover would go unnoticed. Before you switch the clients, check that it is the master.`,
      );
      return;
    }
    this.#locator = new MasterLocator(endpoint, role === 'slave');
    const found = await this.#locator.locate(endpoint);
    if (found instanceof NoMaster) throw masterlessError(found);
    this.#moveTo([found]);
  }

  /**
   * Points `masters` at the nodes that have replaced them so far. A SCAN cannot continue at another node.
   * @throws TransferError if the source is being or has been resharded
   */
  async followFailovers(): Promise<void> {
    this.#moveTo(await this.#locate());
  }

  /** Like `followFailovers`, but waits until every shard has a master. */
  async awaitFailovers(): Promise<void> {
    this.#moveTo(await this.#locateAll());
  }

  /** The masters are read at different times, so a key that moves between two of them could be missed at both. */
  async checkSlots(): Promise<void> {
    const endpoints = await this.#locateAll();
    for (const [at, { name }] of this.masters.entries()) {
      if (addressOf(endpoints[at]!) !== name)
        throw new TransferError(
          `the source has failed over from ${name} to ${addressOf(endpoints[at]!)}, so keys could be missed`,
        );
    }
  }

  close(): void {
    this.#isClosed = true;
    for (const { session } of this.masters) session.close();
  }

  async #locate(): Promise<(Endpoint | undefined)[]> {
    const known = this.masters.map(({ endpoint }) => endpoint);
    if (this.#locator === undefined) return (await this.#shards?.locate(known)) ?? known;
    const found = await this.#locateIn(this.#locator);
    return [found instanceof NoMaster ? undefined : found];
  }

  async #locateIn(locator: MasterLocator): Promise<Endpoint | NoMaster> {
    const found = await locator.locate(this.masters[0]!.endpoint);
    if (!(found instanceof NoMaster)) this.#masterlessSince = undefined;
    else if (this.#masterlessSince === undefined && !this.#isClosed) {
      this.#masterlessSince = performance.now();
      this.#warn(`${found.reason}. The import cannot cut over until it has found the one master.`);
    }
    return found;
  }

  async #awaitMasterOf(locator: MasterLocator): Promise<Endpoint> {
    for (; ; await sleep(retryMs)) {
      const found = await this.#locateIn(locator);
      if (!(found instanceof NoMaster)) return found;
      if (found.isFinal || this.#isClosed || performance.now() - this.#masterlessSince! > failoverMsMax)
        throw masterlessError(found);
    }
  }

  async #locateAll(): Promise<(Endpoint | undefined)[]> {
    if (this.#locator !== undefined) return [await this.#awaitMasterOf(this.#locator)];
    for (const deadline = performance.now() + failoverMsMax; ; await sleep(retryMs)) {
      const endpoints = await this.#locate();
      const lost = this.masters[endpoints.indexOf(undefined)];
      if (lost === undefined) return endpoints;
      if (this.#isClosed || performance.now() > deadline)
        throw new TransferError(
          `no node of the source answers CLUSTER NODES as the master of the slots of ${lost.name}, so keys could be missed. See "redis-cli --cluster check"`,
        );
    }
  }

  #moveTo(endpoints: readonly (Endpoint | undefined)[]): void {
    for (const [at, master] of this.masters.entries()) {
      const endpoint = endpoints[at];
      if (endpoint === undefined || addressOf(endpoint) === master.name) continue;
      master.endpoint = endpoint;
      master.name = addressOf(endpoint);
      master.session.name = `the source ${master.name}`;
      master.session.reconnect();
    }
  }
}

function masterlessError({ reason }: NoMaster): TransferError {
  return new TransferError(
    `${reason.replace(/\.\)$/, ')')}, so writes could be missed. Give the address and login of the present master. If a replica is all that is left, promote it with REPLICAOF NO ONE`,
  );
}

/**
 * Warns of what a replica may lack, and waits for one that has not yet received its master's data.
 * @throws TransferError if it does not receive them
 */
async function checkReplica({ name, session }: Master, warn: (message: string) => void): Promise<void> {
  const startedAt = performance.now();
  for (let attempt = 0, activeAt = startedAt; ; attempt++, await sleep(retryMs)) {
    const info = await infoOf(session, 'replication');
    if (infoField(info, 'master_link_status') !== 'down')
      return warn(
        `${name} is a replica. Without --follow, writes that have not reached it are not imported.`,
      );
    const isSyncing = infoField(info, 'master_sync_in_progress') === '1';
    // If the link was never up, Redis reports -1, and before 6.2 the seconds since 1970.
    const wasLinked = /^\d{1,9}$/.test(infoField(info, 'master_link_down_since_seconds') ?? '');
    if (wasLinked && !isSyncing)
      return warn(`${name} is a replica that has lost its master, so its data may be stale.`);
    if (attempt === 0)
      warn(`${name} is a replica that has not yet received its master's data; waiting for that.`);
    const now = performance.now();
    if (isSyncing) activeAt = now;
    if (now - activeAt > firstSyncStartMsMax || now - startedAt > firstSyncMsMax)
      throw new TransferError(
        `${name} is a replica that has not received its master's data, so keys would be missing. Give the address of the master, or run REPLICAOF NO ONE on the replica to import what it has`,
      );
  }
}

/** Fails at once if the server is unreachable; later failures are retried. */
async function connect(endpoint: Endpoint, slots?: Uint8Array): Promise<Master> {
  const name = addressOf(endpoint);
  try {
    const reply = await RespConnection.callOnce(endpoint, ['PING']);
    if (reply instanceof ErrorReply && reply.code === 'NOAUTH')
      throw new TransferError('it requires a password. Put it in DURE_SOURCE_PASSWORD');
    if (reply instanceof ErrorReply && reply.code === 'DENIED') throw new TransferError(reply.text);
  } catch (error) {
    if (!(error instanceof ConnectionError || error instanceof TransferError)) throw error;
    throw new TransferError(`cannot use the source ${name}: ${error.message}`);
  }
  const session: Session = new Session(`the source ${name}`, () => RespConnection.open(master.endpoint));
  const transactions = { sent: 0, answered: 0 };
  const master = { name, endpoint, session, slots, hasExpireTime: false, transactions };
  // Without a key, so that the reply does not depend on the slots.
  const [reply] = await session.attempt(0, [['PEXPIRETIME']]);
  master.hasExpireTime = reply instanceof ErrorReply && /wrong number of arguments/.test(reply.text);
  return master;
}

async function refuseOtherServers({ name, session }: Master, info: string): Promise<void> {
  if (/^(redis|server)_mode:sentinel/m.test(info))
    throw new TransferError(`${name} is a Sentinel. Give the address of the master that it monitors`);
  // Redis rejects an unknown command before it checks permissions.
  const [probe] = info === '' ? await session.attempt(0, [['DURE.TOPOLOGY']]) : [];
  const knowsDureCommands =
    probe !== undefined && !(probe instanceof ErrorReply && /unknown command/i.test(probe.text));
  if (knowsDureCommands || infoField(info, 'dure_version') !== undefined)
    throw new TransferError(
      `${name} is a Dure node, but SOURCE must be Redis or Valkey; --node selects the target. To copy between Dure clusters, use "dure backup" and "dure restore"`,
    );
}

/** Returns undefined for a standalone server. */
async function clusterNodesOf({ session }: Master, info: string): Promise<ClusterNode[] | undefined> {
  if (info !== '' && infoField(info, 'cluster_enabled') !== '1') return undefined;
  try {
    return parseClusterNodes(textOf(await session.call(0, ['CLUSTER', 'NODES'])));
  } catch (error) {
    if (info === '' && error instanceof CommandRefused && error.reply.code === 'ERR') return undefined;
    throw error;
  }
}

function mastersOf(nodes: readonly ClusterNode[]): ClusterNode[] {
  const masters = nodes.filter(({ slots }) => slots.length > 0);
  const covered = masters
    .filter(({ flags }) => !flags.includes('fail') && !flags.includes('noaddr'))
    .flatMap(({ slots }) => slots)
    .reduce((sum, [first, last]) => sum + last - first + 1, 0);
  if (covered < SLOT_COUNT)
    throw new TransferError(
      `the source has no live master for ${plural(SLOT_COUNT - covered, 'slot')}, so keys would be missing. See "redis-cli --cluster check"`,
    );
  return masters.sort((a, b) => a.slots[0]![0] - b.slots[0]![0]);
}
