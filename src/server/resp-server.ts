/**
 * The RESP server: accepts Redis clients and holds the state that their connections share.
 *
 * In each event-loop iteration, connections with input parse and dispatch their commands, and those with
 * replies mark themselves dirty. When the input is exhausted, the driver ends the node's iteration (one write
 * batch, one frame per peer) and calls `flush`, which makes one write per dirty connection. A busy server
 * thus makes few, large system calls, and an idle one replies immediately.
 */

import { createServer, type Server, type Socket } from 'node:net';
import { performance } from 'node:perf_hooks';
import { formatAddress } from '../base/address.ts';
import { ByteWriter } from '../base/bytes.ts';
import type { Session } from '../commands/session/session.ts';
import type { EventLoop } from '../ports/event-loop.ts';
import type { Log } from '../ports/log.ts';
import type { Account } from '../users/account.ts';
import { PROTECTED_MODE_ADVICE } from '../users/protected-mode.ts';
import { ClientScheduler } from './client-scheduler.ts';
import { CommandBudget } from './command-budget.ts';
import { Connection, type ConnectionHost, type Executor, type RetirePoint } from './connection.ts';
import type { ServerLimits } from './limits.ts';
import { SharedChunks } from './output.ts';
import { Refusals } from './refusals.ts';
import { TicketPool } from './reply-queue.ts';
import { ServerStatistics } from './statistics.ts';

export interface RespServerOptions {
  readonly host: string;
  /** 0 for any free port. */
  readonly port: number;
  /** Client ids begin after this one. Defaults to 0. */
  readonly idsFrom?: number;
  /** The initial limits. CONFIG SET replaces `RespServer.limits`. */
  readonly limits: ServerLimits;
  /** True if a new connection must authenticate. Read for each connection. */
  readonly passwordRequired: boolean;
  /** The user of a connection until it authenticates as another; see `SessionOptions`. */
  readonly account?: Account;
  /** Returns true if protected mode refuses a client at this address now. If omitted, none is refused. */
  readonly isDenied?: ((remoteAddress: string | undefined) => boolean) | undefined;
  /**
   * Wraps the accept handler to terminate TLS; see `src/adapters/net/tls-listener.ts`. Omitted for plaintext
   * only.
   */
  readonly tls?: ((serve: (socket: Socket) => void) => (socket: Socket) => void) | undefined;
  /** Returns the network round-trip time to the farthest peer, in milliseconds. Defaults to 0. */
  readonly roundTripMs?: () => number;
  /** Interval between timeout checks. Defaults to 1000. */
  readonly sweepIntervalMs?: number;
}

/** How long `close` waits for clients to read their last replies. */
const closeWaitMs = 1000;
const keepAliveMs = 300_000;
const backlog = 511;
const writersMax = 64;
const writerBytesMin = 16 * 1024;
const writerBytesMax = 512 * 1024;
/**
 * When buffered bytes exceed the limit by this factor, the connections with the largest buffers are closed.
 */
const evictionFactor = 1.25;

export class RespServer implements ConnectionHost {
  limits: ServerLimits;
  readonly executor: Executor;
  readonly statistics: ServerStatistics = new ServerStatistics();
  readonly tickets: TicketPool = new TicketPool();
  readonly scheduler: ClientScheduler;
  readonly budget: CommandBudget;
  readonly sharedChunks: SharedChunks = new SharedChunks();
  readonly log: Log;
  overfull = false;
  isUnderMemoryPressure = false;
  retirePoint: RetirePoint | undefined = undefined;

  readonly #options: RespServerOptions;
  readonly #eventLoop: EventLoop;
  readonly #server: Server;
  readonly #connections = new Map<number, Connection>();
  readonly #denials = new Refusals(`DENIED ${PROTECTED_MODE_ADVICE}.`);
  readonly #writers: ByteWriter[] = [];
  #dirty: Connection[] = [];
  #dirtySpare: Connection[] = [];
  #bufferedBytes = 0;
  #lastId: number;
  #port = 0;
  #sweeper: NodeJS.Timeout | undefined;
  #whenEmpty: (() => void) | undefined;
  /** The promise from the first call of `stopListening`. */
  #listenerClosed: Promise<void> | undefined;

  /**
   * @param eventLoop the node's driver, which must call `flush` at the end of each iteration that it was woken for
   */
  constructor(options: RespServerOptions, executor: Executor, log: Log, eventLoop: EventLoop) {
    this.#options = options;
    this.limits = options.limits;
    this.#lastId = options.idsFrom ?? 0;
    this.executor = executor;
    this.log = log;
    this.#eventLoop = eventLoop;
    this.scheduler = new ClientScheduler(
      () => performance.now(),
      () => eventLoop.wake(),
    );
    this.budget = new CommandBudget(this, () => eventLoop.wake());
    this.#server = createServer(
      {
        noDelay: true,
        keepAlive: true,
        keepAliveInitialDelay: keepAliveMs,
        allowHalfOpen: true,
        pauseOnConnect: false,
      },
      options.tls?.((socket) => this.#accept(socket)) ?? ((socket) => this.#accept(socket)),
    );
  }

  /** The port it listens on; 0 before `listen`. */
  get port(): number {
    return this.#port;
  }

  get connectionCount(): number {
    return this.#connections.size;
  }

  /** Total input and output buffered for all connections. */
  get bufferedBytes(): number {
    return this.#bufferedBytes - this.sharedChunks.surplusBytes;
  }

  /** The open connections, oldest first. */
  *sessions(): Generator<Session> {
    for (const connection of this.#connections.values()) {
      if (!connection.session.closed) yield connection.session;
    }
  }

  /** Starts listening and resolves with the port. Rejects with the system's error, such as EADDRINUSE. */
  listen(): Promise<number> {
    const { host, port } = this.#options;
    return new Promise((resolve, reject) => {
      this.#server.once('error', reject);
      this.#server.listen({ host, port, backlog }, () => {
        this.#server.off('error', reject);
        this.#server.on('error', (error) => {
          this.log.write('error', 'resp-server-error', { error: error.message });
        });
        const address = this.#server.address();
        this.#port = typeof address === 'object' && address !== null ? address.port : port;
        this.#sweeper = setInterval(() => this.sweep(), this.#options.sweepIntervalMs ?? 1000);
        this.#sweeper.unref();
        resolve(this.#port);
      });
    });
  }

  /** Serves a connection that another process has accepted. */
  adopt(socket: Socket): void {
    socket.allowHalfOpen = true;
    this.#server.emit('connection', socket.setNoDelay(true).setKeepAlive(true, keepAliveMs));
  }

  /** Stops accepting connections but keeps serving open ones. Resolves when they have closed. */
  stopListening(): Promise<void> {
    this.#listenerClosed ??= new Promise((resolve) => this.#server.close(() => resolve()));
    return this.#listenerClosed;
  }

  /**
   * Closes the connections that protected mode would not accept now. Call it when the default user has changed: once that needs
   * no password, any open connection could become it, with AUTH or RESET.
   */
  closeDeniedConnections(): void {
    for (const connection of [...this.#connections.values()]) {
      if (this.#options.isDenied?.(connection.remoteAddress) !== true) continue;
      const { blocked, subscriptions } = connection.session;
      connection.close(blocked || subscriptions !== undefined ? 'at-once' : 'after-replies');
    }
  }

  /** Calls `Connection.retire` for every connection, and returns true if all are done. */
  retireConnections(point: RetirePoint): boolean {
    this.retirePoint = point;
    return [...this.#connections.values()].filter((connection) => !connection.retire()).length === 0;
  }

  /** Stops accepting connections, and closes those whose clients do not follow redirections. */
  closeRetiredConnections(): void {
    void this.stopListening();
    this.retireConnections('now');
    for (const connection of this.#connections.values()) connection.closeIfRetired();
  }

  /**
   * Stops accepting, waits up to a second for commands in flight and their replies, then closes all
   * connections. The node must keep running meanwhile.
   */
  async close(): Promise<void> {
    const stopped = this.stopListening();
    for (const connection of this.#connections.values()) connection.close('after-replies');
    if (this.#connections.size > 0) {
      await new Promise<void>((resolve) => {
        const timer = setTimeout(resolve, closeWaitMs);
        this.#whenEmpty = () => {
          clearTimeout(timer);
          resolve();
        };
      });
    }
    for (const connection of [...this.#connections.values()]) connection.close('at-once');
    clearInterval(this.#sweeper);
    await stopped;
  }

  /**
   * Writes out the iteration's replies, and dispatches waiting commands in their place. The driver calls this after
   * ending the node's iteration.
   */
  flush(): void {
    this.#flushConnections();
    this.budget.endIteration();
    this.scheduler.endIteration();
  }

  #flushConnections(): void {
    const dirty = this.#dirty;
    if (dirty.length === 0) return;
    this.#dirty = this.#dirtySpare;
    for (const connection of dirty) connection.flush();
    dirty.length = 0;
    this.#dirtySpare = dirty;
    if (this.isUnderMemoryPressure) this.#evictSlowSubscribers();
    this.statistics.settle(performance.now());
  }

  #accept(socket: Socket): void {
    // A TLS handshake can end after the listener has closed.
    if (this.#listenerClosed !== undefined) {
      socket.destroy();
      return;
    }
    const { statistics } = this;
    statistics.connectionsReceived++;
    if (this.#options.isDenied?.(socket.remoteAddress) === true) {
      this.#denials.refuse(socket);
      return;
    }
    if (this.#connections.size >= this.limits.clientsMax) {
      statistics.connectionsRejected++;
      statistics.connectionRejectedAt = performance.now();
      socket.on('error', () => {});
      socket.write('-ERR max number of clients reached\r\n');
      socket.destroySoon();
      return;
    }
    const id = ++this.#lastId;
    const { account, passwordRequired } = this.#options;
    const options = {
      id,
      address: addressOf(socket.remoteAddress, socket.remotePort),
      localAddress: addressOf(socket.localAddress, socket.localPort),
      createdAt: Date.now(),
      authenticated: !passwordRequired,
      ...(account === undefined ? {} : { account }),
    };
    this.#connections.set(id, new Connection(socket, this, options, performance.now()));
  }

  /** Enforces the timeouts. `listen` calls this periodically. */
  sweep(): void {
    const now = performance.now();
    this.executor.statistics?.sampleRate(now, this.statistics.inputBytes, this.statistics.outputBytes);
    this.statistics.sampleSaturation(now, this.scheduler.saturatedMs);
    this.scheduler.limit.sweep(this.#options.roundTripMs?.() ?? 0);
    for (const connection of [...this.#connections.values()]) connection.sweep(now);
  }

  // The `ConnectionHost` interface.

  scheduleFlush(connection: Connection): void {
    if (this.#dirty.push(connection) === 1) this.#eventLoop.wake();
  }

  buffered(difference: number): void {
    this.#bufferedBytes += difference;
    const { bufferedBytesMax } = this.limits;
    this.overfull = this.bufferedBytes > bufferedBytesMax;
    this.isUnderMemoryPressure = this.bufferedBytes > bufferedBytesMax / 2;
    if (this.bufferedBytes > bufferedBytesMax * evictionFactor) this.#evict(bufferedBytesMax);
  }

  /**
   * Closes the subscribers with the largest buffers until subscribers use at most a quarter of the total
   * limit, so that they cannot starve other clients.
   */
  #evictSlowSubscribers(): void {
    const subscribers = [...this.#connections.values()].filter(
      ({ session }) => session.subscriptions !== undefined || session.isMonitor,
    );
    let bytes = subscribers.reduce((sum, { bufferedBytes }) => sum + bufferedBytes, 0);
    const bytesMax = this.limits.bufferedBytesMax / 4;
    if (bytes <= bytesMax) return;
    for (const connection of subscribers.sort((a, b) => b.bufferedBytes - a.bufferedBytes)) {
      if (bytes <= bytesMax) return;
      bytes -= connection.bufferedBytes;
      connection.disconnectForOutput('subscriber-evicted-for-memory');
    }
  }

  /** Closes the connections with the largest buffers until the rest is within the limit. */
  #evict(bytesMax: number): void {
    const largest = [...this.#connections.values()].sort((a, b) => b.bufferedBytes - a.bufferedBytes);
    for (const connection of largest) {
      if (this.bufferedBytes <= bytesMax) return;
      connection.disconnect('client-evicted-for-memory', { bufferedBytes: connection.bufferedBytes });
    }
  }

  acquireWriter(): ByteWriter {
    return this.#writers.pop() ?? new ByteWriter(writerBytesMin);
  }

  releaseWriter(writer: ByteWriter): void {
    if (this.#writers.length < writersMax && writer.bytes.length <= writerBytesMax)
      this.#writers.push(writer);
  }

  closed(connection: Connection): void {
    this.#connections.delete(connection.session.id);
    if (this.#connections.size === 0) this.#whenEmpty?.();
  }
}

/** `127.0.0.1:4711`, `[::1]:4711`. */
function addressOf(host: string | undefined, port: number | undefined): string {
  if (host === undefined) return '?:0';
  const plain = host.startsWith('::ffff:') ? host.slice('::ffff:'.length) : host;
  return formatAddress(plain, port ?? 0);
}
