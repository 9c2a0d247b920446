/**
 * Real nodes in one process that a test drives step by step.
 *
 * Nothing happens on its own: a frame waits until it is delivered, an event-loop iteration ends when the test ends it,
 * and clocks stand still. `pump` runs until no node has anything to send. Each direction of a link can be held, dropped
 * or cut (`pumped-network.ts`).
 *
 * Every callback that a node gets comes from `call`, which fails the test if it is called twice. `finish` checks that
 * each was called, and that no request is left in flight.
 */

import assert from 'node:assert/strict';
import { AssertionError } from '../../src/base/assert.ts';
import type { ByteString } from '../../src/base/bytes.ts';
import { bytesOf } from '../../src/base/bytes.ts';
import { Prng } from '../../src/base/prng.ts';
import type { CountDone, RequestOptions, ScanPage, TransactionFunction } from '../../src/node/api/api.ts';
import { REQUEST_DEFAULTS } from '../../src/node/api/api.ts';
import { NO_SIZE_LIMIT, type SizeLimit } from '../../src/node/api/eviction.ts';
import type { Member, NodeLimits, NodeOptions } from '../../src/node/api/options.ts';
import { NODE_LIMITS_DEFAULT } from '../../src/node/api/options.ts';
import { formerRulesKey } from '../../src/node/cluster/former-rules/former-rules.ts';
import {
  affiliationKey,
  affiliationRecord,
  UNNAMED_CLUSTER,
} from '../../src/node/cluster/state/state-store.ts';
import { Node } from '../../src/node/node.ts';
import type { Policy, PolicyPreset, PolicyRule } from '../../src/policy/policy.ts';
import { PolicyTable, policyFor } from '../../src/policy/policy.ts';
import type { Clock } from '../../src/ports/clock.ts';
import type { Durability, Storage } from '../../src/ports/storage.ts';
import type { NodeId, Transport } from '../../src/ports/transport.ts';
import { type PlacementOptions, place } from '../../src/ring/placement.ts';
import { slotOf } from '../../src/ring/slots.ts';
import type { Table } from '../../src/ring/table.ts';
import { rowKeyOf } from '../../src/rows/key.ts';
import type { Row } from '../../src/rows/row.ts';
import { BODY_TOMBSTONE } from '../../src/rows/row.ts';
import { Topology } from '../../src/topology/topology.ts';
import { formerRulesRecord } from './cluster-state.ts';
import { ManualStorage } from './manual-storage.ts';
import { PumpedNetwork } from './pumped-network.ts';
import { textBody, textOf, updatesForTests } from './pumped-values.ts';
import { asTransactions, type UpdateFunction } from './update-functions.ts';
import { type Call, WatchedCalls } from './watched-calls.ts';

export { messageNames } from './pumped-network.ts';
export { textBody, textOf, updatesForTests } from './pumped-values.ts';

export class ManualClock implements Clock {
  wallMs = 1_700_000_000_000;
  monotonicMs = 1000;
  wall(): number {
    return this.wallMs;
  }
  monotonic(): number {
    return this.monotonicMs;
  }
}

/** Returns a member without ports, which a pumped cluster does not use. */
export function pumpedMember(id: NodeId, zone = 'z', weight = 1): Member {
  return { id, host: '127.0.0.1', respPort: 0, peerPort: 0, httpPort: 0, zone, weight };
}

/** A node with its disk and its clock. */
export interface PumpedMachine {
  readonly id: NodeId;
  node: Node;
  storage: ManualStorage;
  readonly clock: ManualClock;
  /** True if the node has asked for `endIteration`. */
  awake: boolean;
  running: boolean;
  /** Its `EventLoop.busyMs`. */
  busyMs: number;
  /** The names of the events that it has logged. */
  readonly events: string[];
  /** The reasons for which it has reset connections. */
  readonly resets: string[];
  /** The `NodeOptions.topology` of its next start. */
  topology: Topology | undefined;
  /** The options in which its next start differs from the cluster's. */
  configuration: Partial<NodeOptions>;
  /** The callback of its latest start. */
  started: Call<() => void> | undefined;
}

export interface PumpedOptions {
  readonly nodes?: number;
  /** Replaces `nodes`, which names them n1, n2 and so on. */
  readonly ids?: readonly NodeId[];
  /** If true, the first members name an HTTP port. Nothing listens on it. */
  readonly hasHttpPorts?: boolean;
  readonly replicas?: number;
  readonly partitionCount?: number;
  /** The released table has every combination of a few nodes, for a test that names the replicas of its key. */
  readonly style?: PlacementOptions['style'];
  readonly policy?: Policy | PolicyPreset;
  readonly rules?: readonly PolicyRule[];
  readonly limits?: Partial<NodeLimits>;
  readonly updates?: ReadonlyMap<string, UpdateFunction | TransactionFunction>;
  /** If false, the test completes each write batch. True by default. */
  readonly storageAutomatic?: boolean;
  /** Replaces the node's class, as `mutant-nodes.ts` does. */
  readonly nodeClass?: typeof Node;
  /** Otherwise an unexpected exception in a command fails the test. */
  readonly hasFaultyCommands?: boolean;
  /** `always` by default. */
  readonly durability?: Durability;
  readonly sizeLimit?: SizeLimit;
  readonly crossSlot?: NodeOptions['crossSlot'];
  /** Gives the nodes the Redis ports 6371, 6372 and so on. */
  readonly hasRespPorts?: boolean;
  /** Zone of each node. */
  readonly zones?: readonly string[];
  readonly weights?: readonly number[];
  /** The site of each node, and the one that is a witness. */
  readonly sites?: readonly string[];
  readonly witness?: string;
  /** Seeds the nodes' random numbers, and so the cluster's id. */
  readonly seed?: number;
  /** If it is set, all disks are of release 0.5.0, and these members are not started. The cluster awaits its id until they are. */
  readonly awaitedMembers?: readonly NodeId[];
  /** Derives the initial topology from the bootstrap topology. */
  readonly topology?: (bootstrap: Topology) => Topology;
}

export class PumpedCluster extends PumpedNetwork {
  /** The table of the first epoch, which `keyOf` and `keyNotAt` use. */
  readonly table: Table;
  readonly machines: Map<NodeId, PumpedMachine> = new Map();
  /** The engine's default. With infinity, only the test completes an fsync. */
  syncIntervalMs = 1000;
  /** Overrides what the storage of each node that restarts says about itself. */
  storageTraits: Partial<Pick<Storage, 'durable' | 'isLossCertain'>> = {};
  readonly #members: readonly Member[];
  #boots = 0;
  readonly #options: PumpedOptions;
  readonly #policies: PolicyTable;
  readonly #calls: WatchedCalls = new WatchedCalls();
  #hasDetours = true;
  readonly #prng: Prng;

  constructor(options: PumpedOptions = {}) {
    const count = options.ids?.length ?? options.nodes ?? 3;
    super(options.ids ?? Array.from({ length: count }, (_, i) => `n${i + 1}`));
    this.#options = options;
    this.#prng = new Prng(options.seed ?? 20_240_607);
    this.#members = this.ids.map((id, i) => ({
      ...pumpedMember(id, options.zones?.[i], options.weights?.[i]),
      ...(options.hasHttpPorts && { httpPort: 8371 + i }),
      ...(options.hasRespPorts === true ? { respPort: 6371 + i } : {}),
      ...(options.sites === undefined ? {} : { site: options.sites[i]! }),
    }));
    const replicaCount = options.replicas ?? 3;
    this.table = place(undefined, this.#members, {
      partitionCount: options.partitionCount ?? 64,
      replicaCount,
      style: options.style,
      sites: [...new Set(options.sites)].map((name) => ({
        name,
        role: name === options.witness ? 'witness' : 'full',
      })),
    });
    const n = Math.min(replicaCount, count);
    const policy = options.policy ?? 'PC/EC';
    const fallback = typeof policy === 'string' ? policyFor(policy, n) : policy;
    this.#policies = new PolicyTable(fallback, options.rules ?? [], n);
    const topology = options.topology?.(Topology.bootstrap(this.#members, this.table));
    for (const id of this.ids) this.machines.set(id, this.#newMachine(id, topology));
    for (const { storage } of options.awaitedMembers !== undefined ? this.machines.values() : []) {
      storage.entries.set(affiliationKey, affiliationRecord(UNNAMED_CLUSTER));
      storage.entries.set(formerRulesKey, formerRulesRecord([]));
    }
    for (const id of this.ids) if (!options.awaitedMembers?.includes(id)) this.#start(id);
    this.pump();
    for (const machine of this.machines.values())
      machine.storage.automatic = options.storageAutomatic ?? true;
  }

  #newMachine(id: NodeId, topology: Topology | undefined): PumpedMachine {
    const machine: PumpedMachine = {
      id,
      node: undefined as unknown as Node,
      storage: new ManualStorage(true),
      clock: new ManualClock(),
      topology,
      configuration: {},
      started: undefined,
      awake: false,
      running: false,
      busyMs: 0,
      events: [],
      resets: [],
    };
    return machine;
  }

  #start(id: NodeId): void {
    const machine = this.machines.get(id)!;
    const transport: Transport = {
      bootId: ++this.#boots,
      send: (peer, frame) => this.send(id, peer, frame),
      setPeers: (peers) =>
        this.setPeers(
          id,
          peers.map((peer) => peer.id),
        ),
      reset: (peer, reason) => {
        machine.resets.push(reason);
        this.break(id, peer, reason);
      },
      disconnect: (peer, reason) => {
        this.break(id, peer, reason);
        this.break(peer, id, reason);
      },
    };
    const { nodeClass = Node } = this.#options;
    machine.node = new nodeClass(
      {
        id,
        clusterName: 'test',
        members: this.#members,
        table: this.table,
        ...(machine.topology === undefined ? {} : { topology: machine.topology }),
        policies: this.#policies,
        crossSlot: this.#options.crossSlot,
        sizeLimit: this.#options.sizeLimit ?? NO_SIZE_LIMIT,
        durability: this.#options.durability ?? 'always',
        limits: { ...NODE_LIMITS_DEFAULT, hasDetours: this.#hasDetours, ...this.#options.limits },
        updates: asTransactions(this.#options.updates ?? updatesForTests),
        ...machine.configuration,
      },
      {
        clock: machine.clock,
        random: { u32: () => this.#prng.u32() },
        transport,
        storage: machine.storage,
        log: {
          write: (_level, event, fields) => {
            machine.events.push(event);
            if (event === 'command-failed' && this.#options.hasFaultyCommands !== true)
              throw new AssertionError(`a command threw ${fields?.error}`);
          },
        },
        eventLoop: {
          wake: () => {
            machine.awake = true;
          },
          get busyMs() {
            return machine.busyMs;
          },
        },
      },
    );
    transport.setPeers(machine.node.topology.members);
    machine.running = true;
    machine.started = this.call<() => void>(`start of ${id}`);
    machine.node.start(machine.started.done);
  }

  protected override handlerOf(id: NodeId): Node | undefined {
    const machine = this.machines.get(id);
    return machine?.running ? machine.node : undefined;
  }

  /** From now on, a faulty link separates its two nodes, as it does when no other node reaches both. */
  disableDetours(): void {
    this.#hasDetours = false;
    for (const { node } of this.machines.values())
      Object.assign(node.groups.environment.context.limits, { hasDetours: false });
  }

  /** Ends the iteration of each node that has asked for it. Returns false if none had. */
  endIterations(): boolean {
    let any = false;
    for (const machine of this.machines.values()) any = this.endIteration(machine.id) || any;
    return any;
  }

  endIteration(id: NodeId): boolean {
    const machine = this.machines.get(id)!;
    if (!machine.awake || !machine.running) return false;
    machine.awake = false;
    machine.node.endIteration();
    return true;
  }

  /** Ends the iterations, and delivers one frame on each link. */
  hop(): void {
    this.endIterations();
    this.deliverOneEach();
  }

  /** Runs until no node has anything to send. */
  pump(): void {
    for (let round = 0; ; round++) {
      assert.ok(round < 20_000, 'the cluster becomes quiescent');
      let moved = this.connect();
      moved = this.endIterations() || moved;
      moved = this.deliverOneEach() || moved;
      if (!moved) return;
    }
  }

  /** Advances all clocks in steps. After each step, it ticks the nodes and pumps. The disks fsync only at their interval. */
  advance(ms: number, stepMs = 5): void {
    for (let passed = 0; passed < ms; passed += stepMs) {
      for (const machine of this.machines.values()) {
        machine.clock.monotonicMs += stepMs;
        machine.clock.wallMs += stepMs;
        if (!machine.running) continue;
        if (machine.clock.monotonicMs % this.syncIntervalMs < stepMs) machine.storage.sync();
        machine.node.tick();
      }
      this.pump();
    }
  }

  /** Like `advance`, but returns the cluster, so that it can follow the constructor. */
  settled(ms: number, stepMs?: number): this {
    this.advance(ms, stepMs);
    return this;
  }

  /** Advances all clocks without a tick. */
  advanceClocks(ms: number): void {
    for (const { clock } of this.machines.values()) {
      clock.monotonicMs += ms;
      clock.wallMs += ms;
    }
  }

  /** Kills a node. Its pending write batches are lost. */
  kill(id: NodeId): void {
    const machine = this.machines.get(id)!;
    machine.running = false;
    machine.awake = false;
    this.breakAll(id);
  }

  /**
   * Restarts a killed node on its storage.
   * @param loss the data loss that the engine reports
   * @param topology replaces the topology with which the node starts
   */
  restart(id: NodeId, loss?: string, topology?: Topology): void {
    const machine = this.machines.get(id)!;
    if (topology !== undefined) machine.topology = topology;
    machine.storage = new ManualStorage(true, machine.storage.entries);
    Object.assign(machine.storage, { loss }, this.storageTraits);
    this.#start(id);
    this.pump();
    machine.storage.automatic = this.#options.storageAutomatic ?? true;
  }

  /** Starts another node, with an empty disk and the others' time. `topology` must include it. */
  add(id: NodeId, topology: Topology): PumpedMachine {
    assert.ok(topology.has(id), `${id} is a member of the topology it starts from`);
    const other = this.machines.values().next().value?.clock;
    this.addId(id);
    const machine = this.#newMachine(id, topology);
    this.machines.set(id, machine);
    if (other !== undefined) Object.assign(machine.clock, other);
    this.#start(id);
    this.pump();
    machine.storage.automatic = this.#options.storageAutomatic ?? true;
    return machine;
  }

  /** Kills a node, and removes its machine. */
  remove(id: NodeId): void {
    this.kill(id);
    this.dropId(id);
    this.machines.delete(id);
  }

  // Requests.

  machine(id: NodeId): PumpedMachine {
    return this.machines.get(id)!;
  }

  node(id: NodeId): Node {
    return this.machine(id).node;
  }

  /** Returns a callback that must be called exactly once, unless it is abandoned. */
  call<T>(name: string, then?: () => void): Call<T> {
    return this.#calls.call(name, then);
  }

  /** Stops expecting the callbacks of a killed node. */
  abandon(...calls: readonly Call<unknown>[]): void {
    this.#calls.abandon(...calls);
  }

  read(id: NodeId, key: ByteString, options: RequestOptions = REQUEST_DEFAULTS): Call<never> {
    const call = this.call<never>(`read of ${key} at ${id}`);
    this.node(id).read(key, options, call.done);
    return call;
  }

  write(
    id: NodeId,
    key: ByteString,
    text: string | undefined,
    options: RequestOptions = REQUEST_DEFAULTS,
  ): Call<never> {
    const call = this.call<never>(`write of ${key} at ${id}`);
    this.node(id).write(key, text === undefined ? BODY_TOMBSTONE : textBody(text), options, call.done);
    return call;
  }

  update(
    id: NodeId,
    key: ByteString,
    operation: string,
    args: readonly string[] = [],
    options: RequestOptions = REQUEST_DEFAULTS,
  ): Call<never> {
    const call = this.call<never>(`${operation} of ${key} at ${id}`);
    this.node(id).update(key, operation, args.map(bytesOf), options, call.done);
    return call;
  }

  flush(id: NodeId, options: RequestOptions = REQUEST_DEFAULTS, database?: number): Call<never> {
    const call = this.call<never>(`flush at ${id}`);
    this.node(id).flush(options, call.done, database);
    return call;
  }

  scan(
    id: NodeId,
    cursor: number,
    count: number,
    options: RequestOptions = REQUEST_DEFAULTS,
    database?: number,
  ): Call<never> {
    const call = this.call<never>(`scan at ${id} from ${cursor}`);
    this.node(id).scan(cursor, count, options, call.done, database);
    return call;
  }

  countDatabase(id: NodeId, database: number): Call<CountDone> {
    const call = this.call<CountDone>(`count of database ${database} at ${id}`);
    this.node(id).countDatabase(database, REQUEST_DEFAULTS, call.done);
    return call;
  }

  count(id: NodeId, options: RequestOptions = REQUEST_DEFAULTS): Call<CountDone> {
    const call = this.call<CountDone>(`count at ${id}`);
    this.node(id).count(0, 16384, options, call.done);
    return call;
  }

  /** Writes, pumps, and asserts success. */
  mustWrite(id: NodeId, key: ByteString, text: string | undefined, options?: RequestOptions): void {
    const call = this.write(id, key, text, options);
    this.pump();
    assert.equal(call.isDone, true, `write of ${key} was answered`);
    assert.equal(call.error, undefined, call.error?.message);
  }

  /** Reads, pumps, asserts success, and returns the value. */
  mustRead(id: NodeId, key: ByteString, options?: RequestOptions): string | undefined {
    const call = this.read(id, key, options);
    this.pump();
    assert.equal(call.isDone, true, `read of ${key} was answered`);
    assert.equal(call.error, undefined, call.error?.message);
    return textOf(call.value);
  }

  /** Scans all keys, and returns them in scan order. */
  mustScan(id: NodeId, count: number, between: (pages: number) => void = () => {}): string[] {
    const keys: string[] = [];
    let cursor = 0;
    for (let pages = 1; ; pages++) {
      assert.ok(pages < 10_000, 'a scan ends');
      const call = this.scan(id, cursor, count);
      this.pump();
      // A follower first waits for the commit index of its last entries.
      if (!call.isDone) this.advance(10);
      assert.equal(call.isDone, true, `the scan from ${cursor} was answered`);
      assert.equal(call.error, undefined, call.error?.message);
      const page = call.value as ScanPage;
      for (const entry of page.entries) keys.push(entry.key);
      cursor = page.cursor;
      if (cursor === 0) return keys;
      between(pages);
    }
  }

  /** Returns the durable row of a key on a node. */
  stored(id: NodeId, key: ByteString): Row | undefined {
    return this.machine(id).storage.entries.get(rowKeyOf(key));
  }

  /** Returns a key whose preference list begins with these nodes. */
  keyOf(...first: readonly NodeId[]): ByteString {
    for (let i = 0; i < 100_000; i++) {
      const key = `key-${i}`;
      const list = this.table.preferenceList(slotOf(key));
      if (first.every((id, at) => list[at] === id)) return key;
    }
    throw new Error(`no key with the preference list ${first.join(', ')}`);
  }

  /** Returns a key of which the node is not a replica. */
  keyNotAt(id: NodeId): ByteString {
    for (let i = 0; i < 100_000; i++) {
      const key = `key-${i}`;
      if (!this.table.preferenceList(slotOf(key)).includes(id)) return key;
    }
    throw new Error(`${id} is a replica of every key`);
  }

  /** Ends all faults, and asserts that every callback was called once and that no request is in flight. */
  finish(): void {
    this.clearFaults();
    for (const { storage } of this.machines.values()) {
      storage.writeError = undefined;
      storage.getError = undefined;
      storage.rangeError = undefined;
      storage.automatic = true;
      while (storage.pending.length > 0) storage.complete();
    }
    this.pump();
    this.advance(1010, 10);
    if (this.#busyNodes().length > 0)
      this.advance(this.#options.limits?.requestTimeoutMs ?? NODE_LIMITS_DEFAULT.requestTimeoutMs, 10);
    assert.deepEqual(this.#busyNodes(), [], 'no node has requests left in flight');
    this.#calls.finish();
  }

  #busyNodes(): readonly NodeId[] {
    return this.ids.filter((id) => {
      const { node, running } = this.machine(id);
      if (!running) return false;
      const { requestsInFlight, writesUnsettled } = node.stats();
      return requestsInFlight + writesUnsettled > 0;
    });
  }
}
