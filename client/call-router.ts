/**
 * The router routes each call to a node, retries it when that is safe, and enforces its deadline.
 *
 * A call goes to the leader of its key, or a read to a random replica (`spreadOf`). The other replicas, and then any node,
 * replace one that is not connected, has just failed the call, or is cooling down (`cooldowns.ts`). If no node is connected,
 * the call waits until its deadline.
 *
 * Retry rules:
 * - A request that was never sent is retried at once, without using the retry budget.
 * - A request that a node rejected without executing it (`RETRYABLE_CODES`) is retried on another node, with
 *   backoff and within the budget.
 * - A request with an unknown outcome (connection lost after sending, or `UNKNOWN`) is retried only if it has
 *   a request id (`request-ids.ts`) or is repeatable. Reads always are; for writes see
 *   docs/coding/typescript-client.md.
 * - A request whose id is rejected is sent again without it, if that is safe by the rules above.
 */

import { ErrorReply, NULL_ARRAY, type PushReply, type RespValue } from '../src/resp/value.ts';
import { SLOT_COUNT } from '../src/ring/slots.ts';
import { RETRYABLE_CODES, RetryBudget, type RetryBudgetOptions, retryDelayMs } from './backoff.ts';
import { blockOn } from './blocking-attempt.ts';
import { BlockingCommands, type WaitHandle } from './blocking-commands.ts';
import { Call, type CallHost, type CallOptions, type Operation, type Spread } from './call.ts';
import type { Connection } from './connection.ts';
import { Cooldowns } from './cooldowns.ts';
import { deadlineMsMax } from './deadlines.ts';
import { Directory, type DirectoryOptions } from './directory.ts';
import { DureError, invalid } from './errors.ts';
import { Emitter } from './events.ts';
import { HotSlots } from './hot-slots.ts';
import type { Link } from './link.ts';
import { ClientCounters } from './metrics.ts';
import { type BlockingCommand, type ConsistencyArgs, withConsistency } from './operations.ts';
import { isIdRejection, type RequestId, RequestIds, withRequestId } from './request-ids.ts';
import { slotOfText } from './topology.ts';

export interface CallRouterOptions {
  readonly directory: DirectoryOptions;
  readonly deadlineMs: number;
  /** The consistency of every connection. */
  readonly consistency: ConsistencyArgs;
  /** Maximum number of calls in flight or waiting for a node. Further calls are rejected. */
  readonly callsMax: number;
  readonly retryBudget: RetryBudgetOptions;
  readonly requestIds: boolean;
  /** The slot of all keys in a database other than 0; undefined if keys are hashed individually. */
  readonly slot: number | undefined;
  /** `any` picks nodes at random, like a client without a slot map. */
  readonly routing: 'replicas' | 'any';
  readonly random: () => number;
}

/** Observer of push messages and connection changes. */
export interface NodeWatcher {
  pushed?(message: PushReply): void;
  /** Called when a ready connection closes. */
  lost?(): void;
  /** Called when a connection becomes ready or the slot map is refreshed. */
  available?(): void;
}

/** Granularity of deadline checks. */
const deadlineTickMs = 10;
const noNodes: readonly string[] = [];

const now = (): number => performance.now();

/** Returns true if a call may be sent again after an attempt with an unknown outcome. */
function maySendAgain({ id, operation }: Call<unknown>): boolean {
  return id !== undefined || operation.isRepeatable || !operation.isWrite;
}

function nullIfEmpty(reply: RespValue): RespValue {
  return reply === NULL_ARRAY ? null : reply;
}

export class CallRouter implements CallHost {
  readonly emitter: Emitter = new Emitter();
  readonly counters: ClientCounters = new ClientCounters();
  readonly watchers: NodeWatcher[] = [];
  /** Blocking commands in progress. */
  readonly #blocking: BlockingCommands;
  readonly #options: CallRouterOptions;
  readonly #budget: RetryBudget;
  readonly #ids: RequestIds;
  readonly #directory: Directory;
  readonly #cooldowns: Cooldowns = new Cooldowns();
  readonly #calls: Set<Call<unknown>> = new Set();
  /** Calls waiting for a connected node. */
  readonly #waiting: Set<Call<unknown>> = new Set();
  #deadlineTimer: NodeJS.Timeout | undefined;
  #handshakeError: DureError | undefined;
  #closed = false;
  /** Set when the grace period of `close` has ended. */
  #isShutDown = false;
  /** Set if a connection was too full to accept the call being dispatched. */
  #isFull = false;
  /** Called when the last in-flight call settles during `close`. */
  #onIdle: (() => void) | undefined;
  readonly #hotSlots: HotSlots = new HotSlots();
  /** By slot. */
  readonly #writesInFlight: Uint32Array = new Uint32Array(SLOT_COUNT);

  constructor(options: CallRouterOptions) {
    this.#options = options;
    // Each attempt must time out well before its connection would be closed as silent.
    this.#blocking = new BlockingCommands(Math.min(1000, options.directory.link.limits.silenceMsMax * 0.4));
    this.#budget = new RetryBudget(options.retryBudget);
    this.#ids = new RequestIds(options.directory.topologyRefreshMs);
    this.#directory = new Directory(options.directory, this.emitter, this.counters, {
      available: () => this.#onAvailable(),
      handshakeRejected: (code, reason) => this.#onHandshakeRejected(code, reason),
      pushed: (message) => {
        for (const watcher of this.watchers) watcher.pushed?.(message);
      },
      lost: () => {
        for (const watcher of this.watchers) watcher.lost?.();
      },
    });
  }

  /** Default deadline of a call. */
  get deadlineMs(): number {
    return this.#options.deadlineMs;
  }

  isStrict(key: string): boolean {
    return this.#directory.policies?.isStrict(key) ?? true;
  }

  /**
   * Counts a read, and returns where it may go instead of the leader. Under a weaker policy than `EC`, only the node that took
   * the last write is sure to have it. A read also follows this client's unanswered writes, so that it sees them.
   */
  spreadOf(consistency: ConsistencyArgs, key: string, slot: number): Spread | undefined {
    const override = consistency.length === 0 ? this.#options.consistency : consistency;
    const preset = override.length === 0 ? this.#directory.policies?.presetOf(key) : override.join();
    if (preset === 'PA/EL') return this.#hotSlots.read(slot, now()) ? 'nodes' : undefined;
    return (preset === 'PA/EC' || preset === 'PC/EC') && this.#writesInFlight[slot] === 0
      ? 'replicas'
      : undefined;
  }

  get callsInFlight(): number {
    return this.#calls.size;
  }

  /** Resolves once a node is connected and the slot map and policies are known. */
  async connected(): Promise<void> {
    const deadline = now() + this.#options.deadlineMs;
    const directory = this.#directory;
    while (!directory.hasReady || directory.topology === undefined || directory.policies === undefined) {
      if (this.#handshakeError !== undefined) throw this.#handshakeError;
      if (now() > deadline) throw this.#unreachable('no node could be reached');
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
  }

  /** Executes an operation. The promise rejects only with a `DureError`. */
  call<T>(operation: Operation<T>, options: CallOptions | undefined): Promise<T> {
    return new Promise<T>((resolve, reject) => {
      const outcome = operation.isWrite ? 'fail' : 'none';
      const signal = options?.signal;
      const deadlineMs = options?.deadlineMs ?? this.#options.deadlineMs;
      if (typeof deadlineMs !== 'number' || !(deadlineMs <= deadlineMsMax)) {
        reject(invalid(`deadlineMs must be a number of milliseconds up to ${deadlineMsMax}`));
      } else if (this.#closed) {
        reject(new DureError('closed', outcome, false, 'the client is closed'));
      } else if (signal?.aborted === true) {
        reject(
          new DureError('aborted', outcome, false, 'the call was aborted before it began', signal.reason),
        );
      } else if (deadlineMs <= 0) {
        const message = 'the deadline of the call passed before anything was sent';
        reject(new DureError('deadline-exceeded', outcome, true, message));
      } else if (this.#calls.size >= this.#options.callsMax) {
        const message = `${this.#calls.size} calls are in flight or waiting; nothing was sent; try again later`;
        reject(new DureError('overloaded', outcome, true, message));
      } else {
        const startedAt = now();
        const times = { startedAt, deadlineAt: startedAt + deadlineMs };
        const call = new Call(operation, times, signal, this, resolve, reject);
        this.counters.requests += 1;
        this.#budget.deposit();
        if (operation.isWrite) this.#hotSlots.written(operation.slot);
        if (operation.takesId === true) call.id = this.#acquireId(operation.slot);
        this.#start(call as Call<unknown>);
      }
    });
  }

  #start(call: Call<unknown>): void {
    this.#calls.add(call);
    this.#countWrite(call.operation, 1);
    this.#watchDeadlines();
    this.#dispatch(call);
  }

  #countWrite({ isWrite, slot }: Operation<unknown>, change: number): void {
    if (isWrite && slot >= 0) this.#writesInFlight[slot]! += change;
  }

  #acquireId(keySlot: number): RequestId | undefined {
    return this.#options.requestIds ? this.#ids.acquire(this.#options.slot ?? keySlot) : undefined;
  }

  #releaseId(call: Call<unknown>): void {
    if (call.id !== undefined) this.#ids.release(call.id);
    call.id = undefined;
  }

  /** Rejects new calls, gives in-flight calls `graceMs` to finish, and closes all connections. */
  async close(graceMs: number): Promise<void> {
    if (!this.#closed) {
      this.#closed = true;
      await this.#blocking.close('the client was closed', graceMs);
      if (this.#calls.size > 0 && graceMs > 0) {
        await new Promise<void>((resolve) => {
          const timer = setTimeout(resolve, graceMs);
          this.#onIdle = () => {
            clearTimeout(timer);
            resolve();
          };
        });
      }
    }
    this.#isShutDown = true;
    for (const call of [...this.#calls]) call.fail('closed', false, 'the client was closed');
    clearInterval(this.#deadlineTimer);
    this.#directory.close();
  }

  // `CallHost` implementation.

  replied(call: Call<unknown>, reply: RespValue): void {
    if (reply instanceof ErrorReply) {
      this.#onErrorReply(call, reply);
      return;
    }
    let value: unknown;
    try {
      value = call.operation.read(reply);
    } catch (error) {
      call.failWith(
        error instanceof DureError
          ? error
          : new DureError('codec', call.outcome, false, `the value cannot be read: ${error}`, error),
      );
      return;
    }
    call.succeed(value);
  }

  lost(call: Call<unknown>, sent: boolean, reason: string): void {
    const { node } = call;
    call.lastError = `connection to ${node} lost: ${reason}`;
    call.tried.push(node);
    if (!sent) {
      // The request was never sent, so the attempt does not count.
      call.attempts -= 1;
      this.#dispatch(call);
      return;
    }
    // A rejected retry replaces `lastError`, so the doubt itself names the node.
    const message = `the connection was lost after the request was sent: ${call.lastError}`;
    call.doubt ??= { code: 'connection-lost', message };
    if (maySendAgain(call))
      this.#retry(call, 'connection-lost', 'the connection was lost', call.attempts === 1);
    else call.fail(call.doubt.code, false, call.doubt.message);
  }

  settled(call: Call<unknown>, error: DureError | undefined): void {
    if (this.#calls.delete(call)) this.#countWrite(call.operation, -1);
    this.#waiting.delete(call);
    this.#releaseId(call);
    if (error !== undefined && error.code !== call.operation.handledCode) this.counters.failures += 1;
    else this.counters.latency.record(now() - call.startedAt);
    if (this.#calls.size === 0) this.#onIdle?.();
  }

  #onErrorReply(call: Call<unknown>, reply: ErrorReply): void {
    const { code, text } = reply;
    if (call.id !== undefined && isIdRejection(reply)) {
      this.#onIdRejected(call, reply);
      return;
    }
    if (code === 'UNKNOWN') {
      call.mayBeApplied = true;
      call.doubt ??= { code, message: text };
    }
    const mayRetry = code === 'UNKNOWN' && maySendAgain(call);
    if (!RETRYABLE_CODES.has(code) && !mayRetry) {
      call.fail(code, code === 'OOM', text);
      return;
    }
    call.lastError = text;
    call.tried.push(call.node);
    if (RETRYABLE_CODES.has(code)) this.#coolDown(call.node);
    else this.#directory.refresh();
    this.#retry(call, code, text, false);
  }

  /** Sends a call again without its request id, unless that could apply it twice. */
  #onIdRejected(call: Call<unknown>, { text }: ErrorReply): void {
    const { doubt } = call;
    // A first attempt is rejected only for reasons that apply to all writes.
    if (doubt === undefined) this.#ids.suspend();
    this.#releaseId(call);
    call.attempts -= 1;
    if (doubt === undefined || maySendAgain(call)) this.#dispatch(call);
    else {
      call.lastError = `the retry was rejected: ${text}`;
      call.fail(doubt.code, false, doubt.message);
    }
  }

  /** Retries a call if its attempt limit and the retry budget allow, and fails it otherwise. */
  #retry(call: Call<unknown>, code: string, message: string, isImmediate: boolean): void {
    if (call.attempts >= this.#budget.attemptsMax) {
      call.fail(code, true, `${message} (after ${call.attempts} attempts)`);
      return;
    }
    if (!this.#budget.withdraw()) {
      this.counters.retriesRefused += 1;
      call.fail(code, true, `${message} (the retry budget is exhausted)`);
      return;
    }
    this.counters.retries += 1;
    const round = call.attempts - 1;
    const delayMs = isImmediate ? 0 : retryDelayMs(round, this.#options.random);
    if (this.emitter.has('retry')) {
      this.emitter.emit('retry', { attempt: call.attempts + 1, code, node: call.node, delayMs });
    }
    if (isImmediate) this.#dispatch(call);
    else setTimeout(() => this.#dispatch(call), delayMs);
  }

  /** Queues a call on a connection, or parks it until a node is available. */
  #dispatch(call: Call<unknown>): void {
    if (call.settled) return;
    this.#waiting.delete(call);
    this.#isFull = false;
    if (this.#sendToUntried(call)) return;
    if (call.tried.length > 0) {
      // The call has failed on every reachable node, so start over.
      call.tried.length = 0;
      if (this.#sendToUntried(call)) return;
    }
    if (this.#isFull) {
      call.fail('overloaded', true, 'all connections are at their request limit; try again later');
    } else this.#waiting.add(call);
  }

  /** Tries the nodes on which the call has not failed yet, those that are cooling down last. */
  #sendToUntried(call: Call<unknown>): boolean {
    if (this.#cooldowns.isEmpty) return this.#sendToAny(call, undefined);
    const time = now();
    return (
      this.#sendToAny(call, (node) => !this.#cooldowns.isCooling(node, time)) ||
      this.#sendToAny(call, (node) => this.#cooldowns.isCooling(node, time))
    );
  }

  /** Tries the replicas, then any node. */
  #sendToAny(call: Call<unknown>, isEligible: ((node: string) => boolean) | undefined): boolean {
    const { slot: keySlot, spread } = call.operation;
    const slot = keySlot < 0 ? keySlot : (this.#options.slot ?? keySlot);
    const directory = this.#directory;
    const replicas = slot < 0 ? noNodes : (directory.topology?.nodesOf(slot) ?? noNodes);
    if (this.#options.routing === 'replicas' && spread !== 'nodes') {
      const first = spread === undefined ? 0 : Math.floor(this.#options.random() * replicas.length);
      for (let i = 0; i < replicas.length; i++) {
        const address = replicas[(first + i) % replicas.length]!;
        if (isEligible?.(address) === false) continue;
        if (this.#send(call, directory.link(address), true)) return true;
      }
    }
    const { links } = directory;
    const start = Math.floor(this.#options.random() * links.length);
    for (let i = 0; i < links.length; i++) {
      const link = links[(start + i) % links.length]!;
      if (isEligible?.(link.address) === false) continue;
      if (this.#send(call, link, replicas.includes(link.address))) return true;
    }
    return false;
  }

  #send(call: Call<unknown>, link: Link | undefined, isReplica: boolean): boolean {
    if (link === undefined || call.tried.includes(link.address)) return false;
    const connection = link.connection();
    if (connection === undefined) return false;
    // Set before sending, because the connection may break inside `send`.
    call.node = link.address;
    if (!connection.send(call)) {
      this.#isFull = true;
      return false;
    }
    call.attempts += 1;
    if (call.operation.slot >= 0) this.counters[isReplica ? 'hopsSaved' : 'hopsTaken'] += 1;
    return true;
  }

  #onAvailable(): void {
    for (const call of [...this.#waiting]) this.#dispatch(call);
    for (const watcher of this.watchers) watcher.available?.();
  }

  /** Returns a random ready connection, if there is one. */
  connection(): Connection | undefined {
    const ready = this.#directory.links.flatMap((link) => link.connection() ?? []);
    return ready[Math.floor(this.#options.random() * ready.length)];
  }

  /** Executes a blocking command. See `Store.wait`. */
  async wait(
    prefix: ConsistencyArgs,
    command: BlockingCommand,
    waitMs: number,
    signal: AbortSignal | undefined,
  ): Promise<RespValue> {
    this.counters.requests += 1;
    const slot = slotOfText(command.key);
    const endsAt = now() + waitMs;
    const keepsAsking = (): boolean =>
      !command.isRepeatable && !this.#closed && signal?.aborted !== true && now() < endsAt;
    try {
      return await this.#blocking.wait(command, waitMs, signal, ({ argsFor, isWrite }, ms, handle) => {
        const args = withConsistency(prefix, argsFor(ms));
        const operation = { args, slot, isWrite, isRepeatable: !isWrite, read: nullIfEmpty };
        return this.#block(operation, isWrite ? this.#acquireId(slot) : undefined, handle, keepsAsking);
      });
    } catch (error) {
      this.counters.failures += 1;
      throw error;
    }
  }

  /**
   * Makes one attempt of a blocking command, and releases `id`.
   * @param keepsAsking returns true while a lost reply should be asked for again
   */
  async #block(
    operation: Operation<RespValue>,
    id: RequestId | undefined,
    handle: WaitHandle,
    keepsAsking: () => boolean,
  ): Promise<RespValue> {
    const link = this.#linkFor(this.#options.slot ?? operation.slot);
    try {
      if (link === undefined) throw this.#unreachable('no node could be reached');
      return await blockOn(link, withRequestId(id, false, operation.args), operation.isWrite, handle);
    } catch (error) {
      if (!(error instanceof DureError) || link === undefined) throw error;
      if (RETRYABLE_CODES.has(error.code)) this.#coolDown(link.address);
      if (id === undefined) throw error;
      if (error.outcome === 'unknown') {
        for (let round = 0; ; round++) {
          const reply = await this.#recoverReply(operation, id, link.address);
          if (!(reply instanceof DureError)) return reply;
          if (!reply.retryable || !keepsAsking()) throw error;
          await handle.pause(retryDelayMs(round, this.#options.random));
        }
      }
      if (!isIdRejection({ code: error.code, text: error.message })) throw error;
      this.#ids.suspend();
      return await this.#block(operation, undefined, handle, keepsAsking);
    } finally {
      if (id !== undefined) this.#ids.release(id);
    }
  }

  /**
   * Asks for the reply to a blocking attempt whose outcome is unknown. A retry does not block, and its id makes it as safe to
   * repeat as a read, so it runs as one. It ignores the signal, because it may return an element that was already popped.
   * @param node the node of the attempt, which is tried last
   */
  #recoverReply(attempt: Operation<RespValue>, id: RequestId, node: string): Promise<RespValue | DureError> {
    return new Promise((resolve) => {
      const operation = { ...attempt, args: withRequestId(id, true, attempt.args), isWrite: false };
      const startedAt = now();
      const times = { startedAt, deadlineAt: startedAt + this.#options.deadlineMs };
      const call = new Call<RespValue>(operation, times, undefined, this, resolve, resolve);
      call.tried.push(node);
      if (this.#isShutDown) call.fail('closed', false, 'the client was closed');
      else {
        this.counters.retries += 1;
        this.#start(call as Call<unknown>);
      }
    });
  }

  /**
   * Picks the link for a blocking command. Prefers nodes that are not cooling down, and among them a replica
   * of the slot.
   */
  #linkFor(slot: number): Link | undefined {
    const { topology, links } = this.#directory;
    const connected = links.filter(({ isReady }) => isReady);
    const time = now();
    const fresh = connected.filter(({ address }) => !this.#cooldowns.isCooling(address, time));
    const candidates = fresh.length > 0 ? fresh : connected;
    const replicas = this.#options.routing === 'replicas' ? topology?.nodesOf(slot) : undefined;
    const first = replicas?.find((address) => candidates.some((link) => link.address === address));
    if (first !== undefined) return this.#directory.link(first);
    return candidates[Math.floor(this.#options.random() * candidates.length)];
  }

  /** Starts a cooldown for a node that returned a retryable error, and refreshes the slot map. */
  #coolDown(node: string): void {
    this.#cooldowns.recordRejection(node, now());
    this.#directory.refresh();
  }

  #onHandshakeRejected(code: string, reason: string): void {
    const message = `${reason} (nodes: ${this.#options.directory.seeds.flat().join(', ')})`;
    this.#handshakeError ??= new DureError(code, 'none', false, message);
  }

  #unreachable(summary: string): DureError {
    const { lastErrors } = this.#directory;
    if (lastErrors.size === 0) {
      return new DureError('unreachable', 'none', true, `${summary} within the deadline (no answer yet)`);
    }
    // System error messages end with the address, which the line already starts with.
    const lines = [...lastErrors].map(([node, problem]) => `${node}: ${problem.replace(` ${node}`, '')}`);
    const why = `${lines.slice(0, 8).join('; ')}); are the nodes up, and are these their Redis ports?`;
    return new DureError('unreachable', 'none', true, `${summary} within the deadline (${why}`);
  }

  #watchDeadlines(): void {
    this.#deadlineTimer ??= setInterval(() => {
      const time = now();
      for (const call of this.#calls) {
        if (time < call.deadlineAt) continue;
        if (this.#waiting.has(call) && !call.mayBeApplied) {
          const { message } = this.#unreachable('no node could be reached');
          call.fail('unreachable', true, message);
        } else call.fail('deadline-exceeded', true, 'the deadline of the call passed');
      }
      if (this.#calls.size > 0) return;
      clearInterval(this.#deadlineTimer);
      this.#deadlineTimer = undefined;
    }, deadlineTickMs);
  }
}
