/**
 * A `NodeApi` backed by one in-memory map, for tests of the layers above the node. Time advances only when the test sets
 * it. Requests complete at once, unless `holdsReplies` is set.
 */

import { assert } from '../../src/base/assert.ts';
import type { ByteString } from '../../src/base/bytes.ts';
import { CodedError } from '../../src/base/errors.ts';
import { murmur3 } from '../../src/base/murmur3.ts';
import { runToEnd, type Steps } from '../../src/base/steps.ts';
import { Hlc } from '../../src/causality/hlc.ts';
import { TimestampOffset } from '../../src/causality/timestamp-offset.ts';
import {
  type CollectionDone,
  type CountDone,
  type FlushDone,
  KeyNotLoaded,
  type MemberView,
  type MetadataUpdate,
  type NodeApi,
  type NodeStats,
  type PolicyDone,
  type PolicyEntry,
  type ReadDone,
  type RequestOptions,
  type Routes,
  type ScanDone,
  type TopologyDone,
  type TopologyRequest,
  type UpdateDone,
  type UpdateReply,
  type Versions,
  type VersionsDone,
  type WriteDone,
  type WriteProgress,
} from '../../src/node/api/api.ts';
import { type ChangesApi, FeedOff } from '../../src/node/api/changes.ts';
import type { ClusterView } from '../../src/node/api/cluster.ts';
import { type KeyAccess, NO_SIZE_LIMIT, type SizeLimit } from '../../src/node/api/eviction.ts';
import type { LostDisk } from '../../src/node/api/lost-majority.ts';
import { NODE_LIMITS_DEFAULT } from '../../src/node/api/options.ts';
import type { RebalanceStats } from '../../src/node/api/rebalance-stats.ts';
import { NO_REBALANCING } from '../../src/node/api/rebalance-stats.ts';
import type { RepairDone, RepairProgress, RepairRequest } from '../../src/node/api/repair.ts';
import type { SnapshotDone, SnapshotReplyDone } from '../../src/node/api/snapshot.ts';
import type { NodeStatus } from '../../src/node/api/status.ts';
import { nodeIdHex } from '../../src/node/cluster/identity/id-hex.ts';
import { Policies } from '../../src/node/cluster/policies/policies.ts';
import type { ExecutionLane } from '../../src/node/execution/dependencies.ts';
import { updateOperation } from '../../src/node/execution/operation.ts';
import { ScriptRegistry } from '../../src/node/execution/script-registry.ts';
import { Transaction } from '../../src/node/execution/transactions/transaction.ts';
import { KeyState, TransactionView } from '../../src/node/execution/transactions/transaction-view.ts';
import { PubSubHandler } from '../../src/node/services/pubsub/pubsub-handler.ts';
import { ScriptHandler } from '../../src/node/services/scripts/script-handler.ts';
import { availabilityOf } from '../../src/node/services/status/availability.ts';
import { nodeStatus, type StatusSources } from '../../src/node/services/status/node-status.ts';
import { TrackingHandler } from '../../src/node/services/tracking/tracking-handler.ts';
import {
  isLoggedPolicy,
  POLICY_PRESETS,
  type Policy,
  PolicyTable,
  readsThroughLog,
} from '../../src/policy/policy.ts';
import { FlushMarks } from '../../src/replica/flush-marks.ts';
import { databaseOf } from '../../src/ring/databases.ts';
import { place } from '../../src/ring/placement.ts';
import { slotOf } from '../../src/ring/slots.ts';
import type { Table } from '../../src/ring/table.ts';
import { encodeContext } from '../../src/rows/causal-context.ts';
import { Collection } from '../../src/rows/collection.ts';
import { type RowKey, rowKeyOf } from '../../src/rows/key.ts';
import {
  BODY_TOMBSTONE,
  encodeRow,
  isRowLive,
  type Row,
  type RowBody,
  rowTimestamp,
  TIMESTAMP_NONE,
  type TimestampParts,
} from '../../src/rows/row.ts';
import { isSiblingsRow, liveVersions, versionsOfRow, visibleKind } from '../../src/rows/siblings.ts';
import { Visibility } from '../../src/rows/visibility.ts';
import { Topology } from '../../src/topology/topology.ts';
import { PROTOCOL_VERSION } from '../../src/wire/frame.ts';
import { openFrom } from './parts.ts';
import { OPERATIONS } from './scripts.ts';

const positionsPerSlot = 2 ** 32;

export interface FakeProgress extends WriteProgress {
  acknowledgements: number;
  settled: boolean;
}

export class FakeNode implements NodeApi {
  groupsCatchingUp = 0;
  awaitedPeers: readonly string[] = [];
  mayCrossSlots = true;
  readonly replacement = undefined;
  readonly id = 'n1';
  readonly idHex: string = nodeIdHex('n1');
  readonly clusterName = 'fake';
  cluster: ClusterView = {
    id: 'fa4e'.repeat(8),
    version: PROTOCOL_VERSION,
    revision: 1,
    hasState: true,
    waitsFor: [],
    strangers: [],
    differingSettings: [],
  };
  topology: Topology;
  readonly replicas: number;
  readonly roundTripMs = 0;
  readonly pairBytesMax: number;
  /** Delivers messages among this node's clients. There are no peers. */
  readonly pubsub: PubSubHandler;
  readonly scripts: ScriptHandler;
  readonly tracking: TrackingHandler;
  /** The feed needs the logs of a real node, so it stays off. */
  readonly changes: ChangesApi = {
    status: undefined,
    enable: (_options, done) => done(new CodedError('unsupported', 'fail', 'this node has no log')),
    disable: (done) => done(undefined),
    read: (_read, done) => done(new FeedOff(), undefined),
  };
  /** Wall and monotonic time in milliseconds. */
  now = 1_700_000_000_000;
  readonly rows: Map<ByteString, Row> = new Map();
  /** Parts of large collections, by their row keys. */
  readonly parts: Map<RowKey, Row> = new Map();
  /** Each request consumes one, and fails with it. With undefined, the request succeeds. */
  readonly failures: (CodedError | undefined)[] = [];
  /** The ids of the members that count as down. */
  readonly dead: Set<string> = new Set();
  /** The members that are rebuilding, with the time at which each began. */
  readonly rebuilding: Map<string, number> = new Map();
  /** If true, the node is not ready to serve reads from its own rows. */
  hasLostData = false;
  /** Returns the progress of each write. By default, all replicas have acknowledged it. */
  progress: () => FakeProgress;
  readonly builtInPolicy: Policy = POLICY_PRESETS['PC/EC'];
  policy: Policy = this.builtInPolicy;
  /** If true, requests wait in `held` until `release` completes them. */
  holdsReplies = false;
  readonly held: (() => void)[] = [];
  /** The requests so far, such as `read a`. */
  readonly log: string[] = [];
  readonly #members: readonly string[];
  /** The actor of its writes. */
  actor = 1;
  #counter = 0;
  readonly #hlc: Hlc = new Hlc();

  constructor(memberCount = 3, pairBytesMax: number = 1024 * 1024) {
    this.#members = Array.from({ length: memberCount }, (_, index) => `n${index + 1}`);
    const members = this.#members.map((id) => ({ id, weight: 1, zone: 'z' }));
    const addresses = { host: '127.0.0.1', respPort: 6371, peerPort: 7371, httpPort: 8371 };
    const table = place(undefined, members, { partitionCount: 1024, replicaCount: 3 });
    this.topology = Topology.bootstrap(
      members.map((member) => ({ ...member, ...addresses })),
      table,
    );
    this.replicas = Math.min(3, memberCount);
    this.pairBytesMax = pairBytesMax;
    const links = {
      all: () => [].values(),
      writer: () => undefined,
      oneWayWriter: () => undefined,
      isNear: () => true,
      isSlow: () => false,
    };
    const replica = { flushes: { changes: 0 }, isDead: () => false };
    const readiness = { changes: 0 };
    const wall = (): number => this.now;
    const plans = { of: () => ({ primary: this.id }) };
    const own = {
      self: this.id,
      plans,
      nearPlans: plans,
      limits: NODE_LIMITS_DEFAULT,
      groups: { directory: { leadersOf: () => [this.id] } },
    };
    const context = { ...own, links, now: wall, wall, replica, readiness };
    this.pubsub = new PubSubHandler(context, () => {});
    this.scripts = new ScriptHandler(
      {
        ...context,
        replica: { writeMetadata: (_key, _value, waiter) => waiter.stored(undefined) },
        log: { write: () => {} },
        scripts: new ScriptRegistry(),
      },
      { get: () => undefined },
      this,
    );
    this.tracking = new TrackingHandler(context, this.pubsub, (key, done) => this.read(key, {}, done));
    this.progress = () => ({ acknowledgements: this.replicas, settled: true });
  }

  get table(): Table {
    return this.topology.read;
  }

  changeTopology(request: TopologyRequest, done: TopologyDone): void {
    this.#answer(`topology ${request.kind}`, (error) =>
      done(error, error === undefined ? this.topology : undefined),
    );
  }

  acceptLoss(disks: readonly LostDisk[], done: PolicyDone): void {
    this.#answer(`accept-loss ${disks.map(({ node }) => node).join()}`, (error) => done(error, undefined));
  }

  rebalanceStats(): RebalanceStats {
    return NO_REBALANCING;
  }

  wall(): number {
    return this.now;
  }

  /** A bug in a command fails the test. */
  reportCommandFailure(_command: string, thrown: unknown): void {
    throw thrown;
  }

  monotonic(): number {
    return this.now - 1_600_000_000_000;
  }

  policyOf(): Policy {
    return this.policy;
  }

  readonly eventClasses = 0;

  notifyKeyspaceEvent(): void {}

  metadata: ReadonlyMap<ByteString, Uint8Array> = new Map();

  setMetadata(entries: ReadonlyMap<ByteString, Uint8Array | undefined>, done: PolicyDone): void {
    const all = new Map(this.metadata);
    for (const [name, entry] of entries) {
      all.delete(name);
      if (entry !== undefined) all.set(name, entry.slice());
    }
    this.metadata = all;
    for (const listener of this.#listeners) listener(all);
    this.#answer('metadata', (error) => done(error, { acknowledged: [this.id], missed: [] }));
  }

  changeMetadata(update: MetadataUpdate, done: PolicyDone): void {
    this.setMetadata(update(this.metadata), done);
  }

  claimMetadataChange(): boolean {
    return false;
  }

  readonly #listeners: ((entries: ReadonlyMap<ByteString, Uint8Array>) => void)[] = [];

  onMetadata(listener: (entries: ReadonlyMap<ByteString, Uint8Array>) => void): void {
    this.#listeners.push(listener);
    listener(this.metadata);
  }

  /** By prefix. */
  readonly runtimePolicies: Map<ByteString, Policy> = new Map();

  policies(): readonly PolicyEntry[] {
    const set = [...this.runtimePolicies].map(([prefix, policy]) => ({ prefix, policy, time: this.now }));
    return [
      { prefix: '', policy: this.policy, origin: 'default', time: 0 },
      ...set.map((entry): PolicyEntry => ({ ...entry, origin: 'run-time' })),
    ];
  }

  setPolicy(prefix: ByteString, policy: Policy | undefined, done: PolicyDone): void {
    this.#answer(`policy ${prefix}`, (error) => {
      if (error !== undefined) {
        done(error, undefined);
        return;
      }
      if (policy === undefined) this.runtimePolicies.delete(prefix);
      else this.runtimePolicies.set(prefix, policy);
      const missed = this.#members.filter((id) => this.dead.has(id));
      done(undefined, { acknowledged: this.#members.filter((id) => !this.dead.has(id)), missed });
    });
  }

  isReadyFor(): boolean {
    return !this.hasLostData;
  }

  /** Completes the held request at `index`, by default the oldest. */
  release(index = 0): void {
    this.held.splice(index, 1)[0]!();
  }

  #answer(what: string, act: (error: CodedError | undefined) => void): void {
    this.log.push(what);
    const failure = this.failures.shift();
    if (this.holdsReplies) this.held.push(() => act(failure));
    else act(failure);
  }

  /** A transaction cannot pause on this node, so the listings that it requests are answered at once. */
  #withoutHolding<T>(work: () => T): T {
    const { holdsReplies } = this;
    this.holdsReplies = false;
    try {
      return work();
    } finally {
      this.holdsReplies = holdsReplies;
    }
  }

  #nextTimestamp(): TimestampParts {
    const counter = ++this.#counter;
    return { time: this.now, logical: counter & 0xffff, actor: this.actor, counter };
  }

  #notifyChange(rowKey: RowKey): void {
    if (this.tracking.isWanted) this.tracking.rowChanged(rowKey, false);
    if (this.pubsub.hasNodeTopics) this.pubsub.rowChanged(rowKey);
  }

  #put(key: ByteString, body: RowBody): void {
    this.#notifyChange(rowKeyOf(key));
    this.rows.set(key, encodeRow(rowKeyOf(key), body, this.#nextTimestamp()));
  }

  #live(key: ByteString): Row | undefined {
    const row = this.rows.get(key);
    if (!isRowLive(row, this.now)) return undefined;
    if (!isSiblingsRow(row)) return row;
    const [newest] = liveVersions(row, new Visibility(this.now));
    return newest === undefined ? undefined : encodeRow(rowKeyOf(key), newest.value, newest.event);
  }

  readCollection(key: ByteString, _options: RequestOptions, done: CollectionDone): void {
    this.#answer(`read ${key}`, (error) => {
      if (error !== undefined) done(error, undefined);
      else {
        const versions = versionsOfRow(this.rows.get(key));
        const collection = new Collection(versions, new Visibility(this.now));
        done(undefined, openFrom(collection, versions, rowKeyOf(key), this.parts, this.now));
      }
    });
  }

  read(key: ByteString, _options: RequestOptions, done: ReadDone): void {
    this.#answer(`read ${key}`, (error) => done(error, error === undefined ? this.#live(key) : undefined));
  }

  readVersions(key: ByteString, _options: RequestOptions, done: VersionsDone): void {
    this.#answer(`read ${key}`, (error) => {
      if (error !== undefined) done(error, undefined);
      else done(undefined, this.#versions(key));
    });
  }

  #versions(key: ByteString): Versions {
    const row = this.rows.get(key);
    const shown = liveVersions(row, new Visibility(this.now));
    return {
      versions: shown.map(({ event, value }) => ({ ...value, time: event.time })),
      context: encodeContext(rowKeyOf(key), versionsOfRow(row)),
    };
  }

  joinBarrier(): undefined {
    return undefined;
  }

  runBehindBarrier(): undefined {
    return undefined;
  }

  readNow(key: ByteString, _options: RequestOptions): Row | null | undefined {
    if (this.holdsReplies || this.failures.length > 0) return undefined;
    this.log.push(`read ${key}`);
    return this.#live(key) ?? null;
  }

  writeNow(key: ByteString, body: RowBody, _options: RequestOptions): WriteProgress | undefined {
    if (this.holdsReplies || this.failures.length > 0) return undefined;
    this.log.push(`write ${key}`);
    this.#put(key, body);
    return this.progress();
  }

  /** The first replica of each partition leads. A new object each time, because tests change `dead` at will. */
  leaderOf(replicas: readonly string[]): string | undefined {
    return replicas[0];
  }

  routesOf(table: Table): Routes {
    return Array.from({ length: table.partitionCount }, (_, at) => table.preferenceListOfPartition(at));
  }

  onRoutesChanged(): void {}

  /** One log orders all keys under a logged policy. */
  groupOf(_key: ByteString, { policy }: RequestOptions): number {
    return readsThroughLog({ ...this.policy, ...policy }, 3) ? 0 : -1;
  }

  write(key: ByteString, body: RowBody, _options: RequestOptions, done: WriteDone): void {
    this.#answer(`write ${key}`, (error) => {
      if (error !== undefined) {
        done(error, undefined);
        return;
      }
      this.#put(key, body);
      done(undefined, this.progress());
    });
  }

  update(
    key: ByteString,
    operation: string,
    args: readonly Uint8Array[],
    _options: RequestOptions,
    done: UpdateDone,
  ): void {
    this.#answer(`${operation} ${key}`, (error) => {
      if (error !== undefined) {
        done(error, null, undefined);
        return;
      }
      const known = OPERATIONS.get(operation)!;
      this.#run(
        (view) => this.#withoutHolding(() => runToEnd(known.run(view, args, key))),
        key,
        () => known.keysOf(args, key),
        done,
      );
    });
  }

  readonly copiedKeys: readonly ByteString[] = [];

  readLocally<T>(read: () => T): T {
    return read();
  }

  runSteps(steps: Steps<void>): void {
    runToEnd(steps);
  }

  /** Executes a transaction as a batch does, with the local map as its source of rows. */
  #run(
    run: (view: TransactionView) => UpdateReply,
    key: ByteString,
    declared: () => readonly ByteString[],
    done: UpdateDone,
  ): void {
    const states: Map<ByteString, KeyState> = new Map();
    const context = {
      node: {
        limits: { ...NODE_LIMITS_DEFAULT, pairBytesMax: this.pairBytesMax },
        replica: {
          flushes: new FlushMarks(),
          visibilityOf: (_: string, wall: number) => new Visibility(wall),
          current: () => undefined,
          isFlushed: () => false,
        },
        siblings: { monitor: { read: () => {} } },
        identity: { hlc: this.#hlc, actor: this.actor, offset: new TimestampOffset() },
        links: { all: () => [].values(), isClockSkewed: () => false },
        counters: {},
        capacity: { isLimited: false },
        unseenWrites: { mayExist: false },
        accesses: { touch: () => {}, written: () => {} },
        listings: this,
        now: () => this.now,
        wall: () => this.now,
      },
      topology: { members: [{}] },
      n: 1,
      crossSlot: this.mayCrossSlots ? 'atomic' : 'split',
      collections: {
        maySplit: () => true,
        getIfLoaded: ({ rowKey, versions }: KeyState) => {
          const collection = new Collection(versions, new Visibility(this.now));
          return openFrom(collection, versions, rowKey, this.parts, this.now);
        },
      },
    } as unknown as ExecutionLane;
    // An undeclared key is available only in the next attempt, so that the transaction runs again, as on a real node.
    const missing: Set<ByteString> = new Set();
    const read = (undeclared: ByteString): undefined => void missing.add(undeclared);
    // All parts are already loaded.
    const open = (): void => {};
    const memo: Map<string, unknown> = new Map();
    const keys = {
      listings: this,
      // Nothing else runs meanwhile, so every lock is granted at once.
      get lock() {
        return policies.databases.size === 0 ? undefined : { databases: policies.databases, memo };
      },
      wall: this.now,
      find: (one: ByteString) => states.get(one),
      get states() {
        return [...states.values()];
      },
      read,
      open,
      takeTurn: () => true,
    };
    const table = new Policies(new PolicyTable(this.policy, [], 3));
    const operation = updateOperation(key, this.policy, '', [], {});
    const policies = new Transaction(
      context,
      table,
      operation,
      isLoggedPolicy(this.policy, 3) ? 'log' : 'leaderless',
    );
    let reply: UpdateReply | undefined;
    let flushed: readonly number[] = [];
    for (let runs = 0; reply === undefined; runs++) {
      assert(runs <= states.size + 1000, 'a transaction that runs again makes progress');
      this.transactionRuns++;
      for (const each of missing) this.#loadKey(states, each);
      missing.clear();
      for (const state of states.values()) state.reset();
      const view = new TransactionView(context, keys, policies);
      try {
        if (runs === 0) for (const each of declared()) if (!states.has(each)) this.#loadKey(states, each);
        reply = run(view);
        view.commit();
        flushed = view.flushed?.databases ?? [];
      } catch (error) {
        view.rollBack();
        if (error instanceof CodedError) {
          done(error, null, undefined);
          return;
        }
        if (!(error instanceof KeyNotLoaded)) throw error;
      }
    }
    for (const key of this.rows.keys()) if (flushed.includes(databaseOf(key))) this.rows.delete(key);
    const written = [...states.values()].filter((state) => state.written !== undefined);
    for (const state of written) this.#write(state);
    done(undefined, reply, written.length === 0 ? undefined : this.progress());
  }

  #loadKey(states: Map<ByteString, KeyState>, key: ByteString): void {
    const state = new KeyState(key, rowKeyOf(key), this.policy);
    const row = this.rows.get(key);
    if (row !== undefined) [state.row, state.timestamp] = [row, rowTimestamp(row)];
    state.batch = states;
    states.set(key, state);
  }

  #write({ key, rowKey, versions, written }: KeyState): void {
    if (written?.collection !== undefined) {
      this.#notifyChange(rowKey);
      for (const [own, row] of written.collection.rowsOfChange(
        rowKey,
        versions,
        versions,
        this.#nextTimestamp(),
      )) {
        if (own === rowKey) this.rows.set(key, row);
        else this.parts.set(own, row);
      }
    } else if (written !== undefined) this.#put(key, written.body ?? BODY_TOMBSTONE);
  }

  /** The number of attempts to run a transaction, including those that ended to load more keys. */
  transactionRuns = 0;

  /** Returns the live keys with their cursor positions, in scan order. */
  #positions(): { key: ByteString; position: number }[] {
    const positions: { key: ByteString; position: number }[] = [];
    for (const key of this.rows.keys()) {
      if (this.#live(key) !== undefined)
        positions.push({ key, position: slotOf(key) * positionsPerSlot + murmur3(key) });
    }
    return positions.sort((a, b) => a.position - b.position);
  }

  scan(cursor: number, count: number, _options: RequestOptions, done: ScanDone, database?: number): void {
    this.#answer(`scan ${cursor}`, (error) => {
      const isOwn = (key: ByteString): boolean => database === undefined || databaseOf(key) === database;
      const from = this.#positions().filter(({ key, position }) => position >= cursor && isOwn(key));
      const page = from.slice(0, count);
      const entries = page.map(({ key }) => ({ key, kind: visibleKind(this.rows.get(key)!) }));
      const next = from.length > page.length ? from[page.length]!.position : 0;
      done(error, error === undefined ? { cursor: next, entries } : undefined);
    });
  }

  count(slotFrom: number, slotTo: number, _options: RequestOptions, done: CountDone): void {
    this.#answer(`count ${slotFrom} ${slotTo}`, (error) => {
      const isInside = (key: ByteString): boolean =>
        databaseOf(key) === 0 && slotOf(key) >= slotFrom && slotOf(key) < slotTo;
      const inside = this.#positions().filter(({ key }) => isInside(key));
      done(error, inside.length);
    });
  }

  countDatabase(database: number, _options: RequestOptions, done: CountDone): void {
    this.#answer(`count ${database}`, (error) => {
      done(error, this.#positions().filter(({ key }) => databaseOf(key) === database).length);
    });
  }

  isFlushed(): boolean {
    return false;
  }

  flushMarkOf(): Uint8Array {
    return TIMESTAMP_NONE;
  }

  flush(_options: RequestOptions, done: FlushDone, database?: number): void {
    this.#answer('flush', (error) => {
      for (const key of error === undefined ? [...this.rows.keys()] : []) {
        if (database === undefined || databaseOf(key) === database) this.rows.delete(key);
      }
      done(error);
    });
  }

  repair(_request: RepairRequest, _progress: (progress: RepairProgress) => void, done: RepairDone): void {
    const nothing = { pairs: 0, equal: 0, failed: 0, failure: '', beganAt: 0, bytes: 0, rowBytes: 0 };
    done(undefined, { ...nothing, rowsDiffering: 0, rowsSent: 0, rowsTaken: 0, rowsDropped: 0 });
  }

  readSnapshot(done: SnapshotDone): void {
    done(new CodedError('unsupported', 'none', 'this node has no snapshots'), undefined);
  }

  snapshotRequest(_node: string, _request: Uint8Array, done: SnapshotReplyDone): void {
    done(new CodedError('unsupported', 'none', 'this node has no snapshots'), undefined);
  }

  members(): readonly MemberView[] {
    return this.#members.map((id, index) => ({
      id,
      host: '127.0.0.1',
      respPort: 6371 + index,
      peerPort: 7371 + index,
      httpPort: 8371 + index,
      zone: 'z',
      weight: 1,
      live: !this.dead.has(id),
      silenceMs: id === this.id ? 0 : this.dead.has(id) ? 5000 : 20,
      replyP95Ms: 0.4,
      delayMs: 0,
      storageDelayMs: 0,
      slowMs: 0,
      detourMs: 0,
      status: this.dead.has(id) ? 'down' : 'alive',
      incarnation: 65_536,
      phi: 0,
      reachable: !this.dead.has(id),
      seenThrough: undefined,
      rebuildingSince: this.rebuilding.get(id) ?? 0,
      epoch: this.topology.epoch,
      settledEpoch: this.topology.epoch,
    }));
  }

  stats(): NodeStats {
    return {
      reads: 0,
      writes: 0,
      updates: 0,
      updatesWithoutMajority: 0,
      requestsWithoutMajority: 0,
      loans: 0,
      wideUpdates: 0,
      crossSlotWithoutMajority: 0,
      slotsBorrowed: 0,
      readsShared: 0,
      readsFromCopies: 0,
      prefetches: 0,
      forwards: 0,
      hedges: 0,
      repairsBlocking: 0,
      repairsAfter: 0,
      failuresQuorum: 0,
      failuresDeadline: 0,
      failuresOverload: 0,
      framesDamaged: 0,
      framesLate: 0,
      fallbackWrites: 0,
      siblingWrites: 0,
      siblingsMet: 0,
      siblingsRefused: 0,
      siblingsMost: 0,
      hints: 0,
      hintBytes: 0,
      hintsLoading: 0,
      hintsAccepted: 0,
      hintsUnreadable: 0,
      hintsDamaged: 0,
      hintsRefused: 0,
      hintsDelivered: 0,
      hintStragglers: 0,
      repairRowsSent: 0,
      repairRowsTaken: 0,
      repairRowsDropped: 0,
      repairRowBytes: 0,
      repairMetadataBytes: 0,
      repairRowsRead: 0,
      repairRounds: 0,
      repairRoundMs: 0,
      repairFailures: 0,
      repairSessions: 0,
      repairTimeMs: 0,
      rowsDamaged: 0,
      rowsRefusedClock: 0,
      typeConflicts: 0,
      requestsInFlight: 0,
      writesUnsettled: 0,
      framesSent: 0,
      messagesSent: 0,
      evictedKeys: 0,
      expiredKeys: 0,
      rowsRemoved: 0,
      dataBytes: 0,
      tombstoneBytes: 0,
      storage: { bytesMemory: 0, bytesDisk: 0, commits: 0, syncs: 0 },
    };
  }

  /** Overrides parts of the status. */
  statusParts: Partial<StatusSources> = {};

  status(): NodeStatus {
    return nodeStatus({
      availability: availabilityOf(this),
      node: this,
      uptimeMs: 90_000,
      storage: { engine: 'memory', durable: false },
      failure: undefined,
      clockSkewed: false,
      isLogUnsettled: false,
      clockOffsetOf: () => 0,
      differenceAgeMs: () => 0,
      horizonAlarmMs: 3 * 3_600_000,
      ...this.statusParts,
    });
  }

  idleSeconds: number | undefined = undefined;
  accessFrequency: number | undefined = undefined;

  readAccess(_key: ByteString, _row: Row, done: (access: KeyAccess) => void): void {
    done({ idleMs: 1000 * (this.idleSeconds ?? 0), frequency: this.accessFrequency });
  }

  admitExcess(): boolean {
    return true;
  }

  readonly sizeLimit: SizeLimit = NO_SIZE_LIMIT;
}

/** Puts a node in the cross-slot mode `split`. */
export function inSplitMode<T extends FakeNode>(node: T): T {
  node.mayCrossSlots = false;
  return node;
}

/** Gives all keys a leaderless policy, under which the pipeline orders and batches the commands on a key itself. */
export function withoutLog<T extends FakeNode>(node: T): T {
  node.policy = { ...POLICY_PRESETS['PA/EC'], leaderless: true };
  return node;
}
