/**
 * `createNode` and `EmbeddedNode`: a node in the application's process, used as a space of keys.
 *
 * It is a full cluster member, but the application owns the process. The node installs no signal handlers,
 * never exits the process, writes nothing to the terminal, and reports failures such as a failed disk as
 * events. One process may run several nodes.
 */

import { ChangeFeed } from '../client/changes.ts';
import type { CloseOptions, PublishOptions } from '../client/client.ts';
import { consistencyArgs } from '../client/consistency.ts';
import { withDeadline } from '../client/deadlines.ts';
import { DureError } from '../client/errors.ts';
import { Emitter, type Listener } from '../client/events.ts';
import { CALL_NAMES, checkOptionNames, PUBLISH_NAMES } from '../client/option-names.ts';
import type { Keys, RunOptions, Script, ScriptArgument } from '../client/script.ts';
import { type SpaceOptions, spaceOptionsOf } from '../client/space.ts';
import {
  encodeMessage,
  type MessageListener,
  type SubscribeOptions,
  Subscription,
  type Topics,
} from '../client/subscription.ts';
import { SystemClock } from '../src/adapters/clock.ts';
import { DeduplicatingLog } from '../src/adapters/deduplicating-log.ts';
import { CodedError } from '../src/base/errors.ts';
import { type NodeProcess, type NodeProcessOptions, startNode } from '../src/main/process/node-process.ts';
import { StartError } from '../src/main/process/start-error.ts';
import type { MemberView, NodeStats } from '../src/node/api/api.ts';
import type { NodeStatus } from '../src/node/api/status.ts';
import { policyFromValue } from '../src/policy/policy-text.ts';
import { slotOf } from '../src/ring/slots.ts';
import { EventLog, type NodeEvents } from './events.ts';
import { LocalCache } from './local-cache.ts';
import { errorOf } from './local-call.ts';
import { LocalMessages } from './local-messages.ts';
import { LocalSpace } from './local-space.ts';
import { LocalStore, type NodeMetrics } from './local-store.ts';
import { type NodeOptions, type PolicyOption, type ResolvedOptions, resolveOptions } from './options.ts';

/** The result of `EmbeddedNode.figures`. `standIns` is the public name of `fallbackWrites`. */
export type NodeFigures = Omit<NodeStats, 'fallbackWrites'> & { readonly standIns: number };

/**
 * A cluster member in this process, created by `createNode`. It has the same key, collection,
 * publish/subscribe and script API as a `Client`.
 */
export class EmbeddedNode<T> extends LocalSpace<T> {
  /** The node's ID in the cluster (`nodeId`). */
  readonly id: string;
  /** The cluster's change feed. */
  readonly changes: ChangeFeed;
  readonly #running: NodeProcess;
  readonly #store: LocalStore;
  readonly #emitter: Emitter<NodeEvents>;
  readonly #log: DeduplicatingLog;
  readonly #messages: LocalMessages;
  readonly #defaults: SpaceOptions<T>;
  #closing: Promise<void> | undefined;

  /** Use `createNode` to create a node. */
  constructor(
    running: NodeProcess,
    store: LocalStore,
    emitter: Emitter<NodeEvents>,
    log: DeduplicatingLog,
    options: SpaceOptions<T>,
  ) {
    super(store, '', options);
    this.id = running.node.id;
    this.changes = new ChangeFeed(store);
    this.#running = running;
    this.#store = store;
    this.#emitter = emitter;
    this.#log = log;
    this.#messages = new LocalMessages(running.node.pubsub);
    this.#defaults = options;
    running.failed.then((reason) => this.#onStorageFailure(reason));
    running.mustRestart.then((reason) => {
      this.#closing ??= this.#close(0, reason).catch(() => {});
      this.#emitter.emit('failed', { reason });
    });
    running.departed.then(({ kind }) => {
      if (kind === 'replaced')
        this.#emitter.emit('failed', {
          reason: 'the cluster has replaced this node: create it again, and it rejoins',
        });
      this.#closing ??= this.#close(1000, kind === 'left' ? 'it has left the cluster' : `it was ${kind}`);
    });
  }

  /**
   * Returns a typed view of the keys that start with `prefix`.
   *
   * `consistency` and `repeatWrites` default to the node's. The other options are not inherited: by default a
   * space uses JSON, no resolver and no TTL of its own.
   */
  space<U>(prefix: string, options: Partial<SpaceOptions<U>> = {}): LocalSpace<U> {
    return new LocalSpace<U>(this.#store, prefix, spaceOptionsOf(options, this.#defaults));
  }

  /** Subscribes to channels or channel patterns across the whole cluster, like `Client.subscribe`. */
  subscribe<M = unknown>(topics: Topics, options?: SubscribeOptions<M>): Promise<Subscription<M>>;
  subscribe<M = unknown>(
    topics: Topics,
    listener: MessageListener<M>,
    options?: SubscribeOptions<M>,
  ): Promise<Subscription<M>>;
  async subscribe<M>(
    topics: Topics,
    second: MessageListener<M> | SubscribeOptions<M> = {},
    third: SubscribeOptions<M> = {},
  ): Promise<Subscription<M>> {
    const [listener, options] = typeof second === 'function' ? [second, third] : [undefined, second];
    const subscription = new Subscription<M>(topics, listener, options);
    this.#checkOpen();
    await this.#messages.begin(subscription as Subscription<unknown>);
    return subscription;
  }

  /**
   * Publishes a message to a channel.
   * @returns the number of subscriptions in the cluster that received it
   */
  async publish<M = unknown>(channel: string, message: M, options?: PublishOptions<M>): Promise<number> {
    checkOptionNames(options, PUBLISH_NAMES);
    const bytes = encodeMessage(message, options?.codec);
    this.#checkOpen();
    const deadlineMs = options?.deadlineMs ?? this.#store.deadlineMs;
    return withDeadline(this.#messages.publish(channel, bytes), deadlineMs, options?.signal);
  }

  #checkOpen(): void {
    if (this.#closing !== undefined) throw new DureError('closed', 'none', false, 'the node is closed');
  }

  /**
   * Runs a script atomically, like `Client.run`. It needs at least one key. If the cluster's `cross-slot` mode
   * is `split`, its keys need a common `{tag}`.
   */
  async run<K extends number, R>(
    script: Script<K, R>,
    keys: Keys<K>,
    args: readonly ScriptArgument[] = [],
    options?: RunOptions,
  ): Promise<R> {
    checkOptionNames(options, CALL_NAMES);
    const prefix = options?.consistency === undefined ? [] : consistencyArgs(options.consistency);
    const any = script as unknown as Script<number, unknown>;
    return script.answerOf(await this.#store.run(prefix, any, script.keysOf(keys), args, options));
  }

  /**
   * Adds an event listener.
   * @returns a function that removes the listener
   */
  on<K extends keyof NodeEvents>(name: K, listener: Listener<NodeEvents[K]>): () => void {
    return this.#emitter.on(name, listener);
  }

  /**
   * Waits until every member is reachable, for at most `timeoutMs`.
   * @returns true if all members are reachable, false on timeout
   */
  linked(timeoutMs = 10_000): Promise<boolean> {
    return this.#running.linked(timeoutMs);
  }

  /** Returns this node's current view of the cluster members. */
  members(): readonly MemberView[] {
    return this.#running.node.members();
  }

  /** Returns true if this node is a replica of the key, so that a read with R=1 is served locally. */
  holds(key: string): boolean {
    const { table, id } = this.#running.node;
    const slot = slotOf(this.#store.storedKey(key));
    return table.preferenceList(slot).includes(id);
  }

  /** Returns the node's health and status, as shown by `dure status`. Takes about 100 µs. */
  status(): NodeStatus {
    return this.#running.node.status();
  }

  /** Returns the node's statistics since it started, covering embedded calls, RESP and HTTP together. */
  figures(): NodeFigures {
    const { fallbackWrites, ...stats } = this.#running.node.stats();
    return { ...stats, standIns: fallbackWrites };
  }

  /** Returns the metrics of this application's calls since the node was created. */
  metrics(): NodeMetrics {
    return this.#store.metrics;
  }

  /**
   * Sets the cluster-wide policy for a key prefix in this node's database, or removes it if `policy` is
   * undefined. It takes precedence over the configured policies and persists across restarts. It needs a majority, and all
   * members if it moves keys to another path or makes them stricter.
   * @param options `force` makes such a change although a member is unreachable, whose updates of those keys may then be lost
   * @returns the members that have applied the change (`acknowledged`), and those that will once they are
   *   reachable (`missed`)
   */
  setPolicy(
    prefix: string,
    policy: PolicyOption | undefined,
    options: { readonly force?: boolean } = {},
  ): Promise<{ readonly acknowledged: readonly string[]; readonly missed: readonly string[] }> {
    const { node } = this.#running;
    return new Promise((resolve, reject) => {
      const fail = (error: unknown): void =>
        reject(error instanceof CodedError ? errorOf(error, error.outcome, false) : error);
      try {
        const read =
          policy === undefined ? undefined : policyFromValue(policy, node.topology.read.replicaCount);
        node.setPolicy(
          this.#store.storedKey(prefix),
          read,
          (error, change) => (change === undefined ? fail(error) : resolve(change)),
          options,
        );
      } catch (error) {
        fail(error);
      }
    });
  }

  /**
   * Shuts the node down gracefully. It rejects new calls, gives in-flight calls `graceMs` to finish, notifies
   * its peers, makes acknowledged writes durable, and closes its ports and storage. Calling it again returns
   * the same promise.
   */
  close({ graceMs = 1000 }: CloseOptions = {}): Promise<void> {
    this.#closing ??= this.#close(graceMs, 'it was closed');
    return this.#closing;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #close(graceMs: number, reason: string): Promise<void> {
    this.#messages.close();
    this.#store.cache?.end();
    await this.#store.close(graceMs);
    this.#store.endCalls();
    try {
      await this.#running.stop();
    } finally {
      this.#log.flush();
      this.#emitter.emit('closed', { reason });
    }
  }

  /** Handles a storage failure. The node shuts down so that its peers do not have to wait for it. */
  #onStorageFailure(reason: string): void {
    this.#store.fail(reason);
    this.#emitter.emit('failed', { reason });
    // Failed storage is expected to fail on close too, so ignore that error.
    this.#closing ??= this.#close(0, `its storage failed: ${reason}`).catch(() => {});
  }
}

/** For tests: replaces the storage. */
export type Internals = Pick<NodeProcessOptions, 'openStorage'>;

/**
 * Creates and starts a cluster member in this process. The node accepts calls once the promise resolves.
 * Connecting to the other members may take slightly longer; await `linked` if that matters.
 *
 * ```ts
 * await using node = await createNode({ nodeId: 'app1', dataDir: './data' });
 * await node.put('greeting', 'hello');
 * ```
 *
 * @throws DureError `invalid` for invalid options, listing every problem; `start-failed` if a port, the data
 *   directory or its contents cannot be used
 */
export async function createNode<T = unknown>(options: NodeOptions<T>): Promise<EmbeddedNode<T>> {
  return createNodeWith(resolveOptions(options), {});
}

/** @internal */
export async function createNodeWith<T>(
  resolved: ResolvedOptions<T>,
  internals: Internals,
): Promise<EmbeddedNode<T>> {
  if (typeof Map.prototype.getOrInsert !== 'function') {
    throw new DureError('unsupported', 'none', false, 'Dure needs Node.js 26.1 or later');
  }
  const { config, space, database, deadlineMs, callsMax, retryBudget, acceptStorageLoss, newCluster } =
    resolved;
  const emitter = new Emitter<NodeEvents>();
  const log = new DeduplicatingLog(new EventLog(resolved.log, emitter), new SystemClock());
  let running: NodeProcess;
  try {
    running = await startNode(config, { log, acceptStorageLoss, newCluster, isEmbedded: true, ...internals });
  } catch (error) {
    if (!(error instanceof StartError)) throw error;
    throw new DureError('start-failed', 'none', false, error.message, error);
  }
  const { requestTimeoutMs } = config.limits;
  const cache =
    resolved.nearCache === undefined ? undefined : new LocalCache(running.node, resolved.nearCache);
  await cache?.begin();
  const store = new LocalStore(running.node, {
    database,
    deadlineMs,
    callsMax,
    retryBudget,
    requestTimeoutMs,
    cache,
    scripts: running.scripts,
  });
  return new EmbeddedNode<T>(running, store, emitter, log, space);
}
