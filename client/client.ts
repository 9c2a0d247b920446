/**
 * The `Client` class and `connect`. A client is the `Space` of all keys, plus publish/subscribe, scripts,
 * events and metrics. Routing and retries are in `call-router.ts`, node discovery in `directory.ts`, and key
 * operations in `space.ts`.
 */

import { utf8Text } from '../src/base/bytes.ts';
import type { RespValue } from '../src/resp/value.ts';
import type { CallOptions } from './call.ts';
import { CallRouter, type NodeWatcher } from './call-router.ts';
import { ChangeFeed } from './changes.ts';
import { type Codec, jsonCodec } from './codec.ts';
import { type Consistency, consistencyArgs } from './consistency.ts';
import { sharedDeadline } from './deadlines.ts';
import { DureError } from './errors.ts';
import type { ClientEvents, Listener } from './events.ts';
import type { ClientMetrics } from './metrics.ts';
import { NearCache } from './near-cache.ts';
import { publishOperation, scriptOperation } from './operations.ts';
import { CALL_NAMES, checkOptionNames, PUBLISH_NAMES } from './option-names.ts';
import { type ConnectOptions, checkNearCache, routerOptionsOf } from './options.ts';
import { RemoteStore } from './remote-store.ts';
import { argumentsOf, type Keys, type RunOptions, type Script, type ScriptArgument } from './script.ts';
import { Space, type SpaceOptions, spaceOptionsOf } from './space.ts';
import type { Store } from './store.ts';
import {
  encodeMessage,
  type MessageListener,
  type SubscribeOptions,
  Subscription,
  type Topics,
} from './subscription.ts';
import { SubscriptionManager } from './subscription-manager.ts';
import { expandUrls } from './url.ts';

/** Options of `publish`. */
export interface PublishOptions<M> extends CallOptions {
  /** Encodes the message. Default: JSON. */
  readonly codec?: Codec<M> | undefined;
}

/**
 * Changes the outcome of a script error to `unknown`, because the script may have written before it failed.
 * Errors raised by the client itself and retryable rejections keep their outcome: the script never ran.
 */
function scriptError(error: unknown): unknown {
  if (!(error instanceof DureError) || error.outcome !== 'fail' || error.retryable) return error;
  if (!/^[A-Z]/.test(error.code)) return error;
  return new DureError(error.code, 'unknown', false, error.message, error);
}

/** Returns a watcher that applies the nodes' invalidation messages to a near cache. */
function invalidationWatcher(near: NearCache): NodeWatcher {
  return {
    pushed: ({ items: [kind, keys] }) => {
      if (!(kind instanceof Uint8Array) || utf8Text(kind) !== 'invalidate') return;
      if (!Array.isArray(keys)) near.clear();
      else for (const key of keys) if (key instanceof Uint8Array) near.invalidate(utf8Text(key));
    },
    // Keys read on the lost connection are no longer tracked.
    lost: () => near.clear(),
  };
}

/** Options of `close`. */
export interface CloseOptions {
  /**
   * Grace period for in-flight calls, in milliseconds. Calls still pending after it fail with `closed`.
   * Default 1000.
   */
  readonly graceMs?: number | undefined;
}

/**
 * A connection to a Dure cluster, created by `connect`. It is the `Space` of all keys, and adds
 * publish/subscribe, scripts, events and metrics.
 */
export class Client<T> extends Space<T> {
  /** The cluster's change feed. */
  readonly changes: ChangeFeed;
  readonly #router: CallRouter;
  readonly #store: Store;
  readonly #near: NearCache | undefined;
  readonly #subscriptions: SubscriptionManager;
  /** The consistency set on every connection during the handshake. */
  readonly #consistency: Consistency | undefined;
  readonly #defaults: SpaceOptions<T>;

  /** Use `connect` to create a client. */
  constructor(
    router: CallRouter,
    near: NearCache | undefined,
    consistency: Consistency | undefined,
    options: SpaceOptions<T>,
  ) {
    const store = new RemoteStore(router);
    super(store, near, '', options, consistency);
    this.#consistency = consistency;
    this.changes = new ChangeFeed(store);
    this.#store = store;
    this.#router = router;
    this.#near = near;
    this.#subscriptions = new SubscriptionManager(router);
    if (near !== undefined) router.watchers.push(invalidationWatcher(near));
    this.#defaults = options;
  }

  /**
   * Returns a typed view of the keys that start with `prefix`. It shares this client's connections.
   *
   * `consistency` and `repeatWrites` default to the client's. The other options are not inherited: by default
   * a space uses JSON, no resolver and no TTL of its own.
   */
  space<U>(prefix: string, options: Partial<SpaceOptions<U>> = {}): Space<U> {
    // The space applies the client's consistency itself.
    const spaceOptions = spaceOptionsOf(options, { repeatWrites: this.#defaults.repeatWrites });
    return new Space<U>(this.#store, this.#near, prefix, spaceOptions, this.#consistency);
  }

  /**
   * Subscribes to channels or channel patterns. Once the promise resolves, the subscription receives every
   * matching message published on any node for as long as the connection lasts. After a lost connection the
   * client resubscribes and calls `onGap`.
   *
   * ```ts
   * await using news = await client.subscribe<News>('news');
   * for await (const { value } of news) show(value);
   * ```
   *
   * To receive messages by callback instead of by iteration, pass a listener as the second argument.
   */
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
    await this.#subscriptions.begin(
      subscription as Subscription<unknown>,
      options.deadlineMs ?? this.#router.deadlineMs,
    );
    return subscription;
  }

  /**
   * Publishes a message to a channel.
   * @returns the number of subscriptions in the cluster that received it
   */
  async publish<M = unknown>(channel: string, message: M, options?: PublishOptions<M>): Promise<number> {
    checkOptionNames(options, PUBLISH_NAMES);
    return this.#router.call(publishOperation(channel, encodeMessage(message, options?.codec)), options);
  }

  /**
   * Runs a script atomically. If the cluster's `cross-slot` mode is `split`, its keys need a common `{tag}`. A
   * script whose outcome is unknown is retried only if it has a request id, which needs a key, or is declared
   * `isReadOnly`.
   */
  async run<K extends number, R>(
    script: Script<K, R>,
    given: Keys<K>,
    args: readonly ScriptArgument[] = [],
    options?: RunOptions,
  ): Promise<R> {
    checkOptionNames(options, CALL_NAMES);
    const keys = script.keysOf(given);
    const { lua, isReadOnly, functionName } = script;
    const prefix = options?.consistency === undefined ? [] : consistencyArgs(options.consistency);
    const limits = sharedDeadline(options, this.#router.deadlineMs);
    const send = (command: string, target: string | Uint8Array): Promise<RespValue> => {
      const name = isReadOnly ? `${command}_RO` : command;
      const words = [name, target, String(keys.length), ...keys, ...argumentsOf(args)];
      return this.#router.call(scriptOperation(prefix, keys[0], words, isReadOnly), limits());
    };
    const invalidateKeys = (): void => {
      if (!isReadOnly) for (const key of keys) this.#near?.invalidate(key);
    };
    invalidateKeys();
    try {
      if (lua === undefined) return script.answerOf(await send('FCALL', functionName));
      if (script.isSent) {
        const reply = await send('EVALSHA', await script.sha).catch((error: unknown) => {
          if (error instanceof DureError && error.code === 'NOSCRIPT') return undefined;
          throw error;
        });
        if (reply !== undefined) return script.answerOf(reply);
      }
      // EVAL caches the script, so later calls use EVALSHA and fall back on NOSCRIPT.
      const reply = await send('EVAL', lua);
      script.isSent = true;
      return script.answerOf(reply);
    } catch (error) {
      throw isReadOnly ? error : scriptError(error);
    } finally {
      invalidateKeys();
    }
  }

  /**
   * Adds an event listener.
   * @returns a function that removes the listener
   */
  on<K extends keyof ClientEvents>(name: K, listener: Listener<ClientEvents[K]>): () => void {
    return this.#router.emitter.on(name, listener);
  }

  /** Returns a snapshot of the counters and latencies since the client was created. */
  metrics(): ClientMetrics {
    const { latency, ...counts } = this.#router.counters;
    return {
      ...counts,
      nearEntries: this.#near?.entries ?? 0,
      nearBytes: this.#near?.bytes ?? 0,
      callsUnderWay: this.#router.callsInFlight,
      latency: latency.summary(),
    };
  }

  /**
   * Ends all subscriptions, waits up to `graceMs` for in-flight calls, and closes all connections. New calls
   * fail with `closed`.
   */
  async close({ graceMs = 1000 }: CloseOptions = {}): Promise<void> {
    this.#subscriptions.close();
    await this.#router.close(graceMs);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}

/**
 * Connects to a cluster through whichever of `nodes` answers first, and discovers the other nodes.
 *
 * ```ts
 * await using client = await connect({ nodes: ['127.0.0.1:6379'] });
 * await client.put('greeting', 'hello');
 * ```
 *
 * @throws DureError `unreachable` if no node answers within the deadline, `WRONGPASS` or `NOAUTH` if
 *   authentication fails, `DENIED` if the node is in protected mode, `invalid` for invalid options
 */
export async function connect<T = unknown>(given: ConnectOptions<T>): Promise<Client<T>> {
  const options = expandUrls(given);
  const routerOptions = routerOptionsOf(options);
  const near =
    options.nearCache === undefined
      ? undefined
      : new NearCache(checkNearCache(options.nearCache), () => performance.now());
  const router = new CallRouter(routerOptions);
  try {
    await router.connected();
  } catch (error) {
    await router.close(0);
    throw error;
  }
  // The client's consistency is set once per connection, so the root space does not repeat it on every
  // command.
  return new Client<T>(router, near, options.consistency, {
    codec: options.codec ?? jsonCodec<T>(),
    merge: options.merge,
    repeatWrites: options.repeatWrites,
  });
}
