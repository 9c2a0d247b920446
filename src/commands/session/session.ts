/**
 * The state of one client connection: its name, protocol version, user, transaction and subscriptions.
 *
 * The server creates a session for each connection and owns the socket. Commands read and modify the session,
 * and reach the socket through `link`.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { RequestOptions, WriteProgress } from '../../node/api/api.ts';
import { ConnectionOrder } from '../../node/api/connection-order.ts';
import type { KeyWait } from '../../node/api/key-wait.ts';
import { ARGUMENT_BYTES, KEY_BYTES } from '../../node/api/request-cost.ts';
import type { LogFields, LogLevel } from '../../ports/log.ts';
import { type Account, OWNER } from '../../users/account.ts';
import type { Advertisement } from '../cluster/advertisement.ts';
import type { WatchedKey } from '../transactions/codec.ts';
import type { BarrierQueue } from './barrier-queue.ts';
import { ConnectionGate } from './connection-gate.ts';
import { type OptionVariant, variantWith } from './option-variants.ts';
import type { Footprint } from './order-rules.ts';
import { PipelineOrder } from './pipeline-order.ts';
import { QueuedCommands } from './queued-commands.ts';
import type { Subscriptions } from './subscriptions.ts';
import type { Tracking } from './tracking.ts';

/** The socket operations that the server provides to a session. */
export interface SessionLink {
  /**
   * Closes the connection, after writing the pending replies or (`at-once`) without them. May be called more
   * than once.
   */
  close(when: 'after-replies' | 'at-once'): void;
  /** Closes the connection at once for a server-side reason, and logs that. Omitted if there is no socket. */
  disconnect?(event: string, fields: LogFields): void;
  /** Logs an event with the client's id and address. Omitted if there is no socket. */
  log?(level: LogLevel, event: string, fields: LogFields): void;
  /**
   * Sends an out-of-band message, after the replies already written and ahead of pending ones.
   * @param message encoded; the bytes are shared and must not be modified
   */
  push(message: Uint8Array): void;
  /** Runs a callback once the currently pending replies are written, or immediately if there are none. */
  afterReplies(callback: () => void): void;
  /** Runs a callback once the client has read enough to make room for a large reply. One may wait at a time. */
  whenWritable?(callback: () => void): void;
  /** Returns true if `whenWritable` would not wait. */
  hasRoom?(): boolean;
  /** True if replies go to a socket, so that a long one need not be decoded. */
  readonly takesEncodedReplies?: boolean;
  /** A larger reply would close the connection. Omitted if there is no limit. */
  readonly replyBytesMax?: number;
  /** True if the client has closed its sending side, and so is probably gone. */
  readonly hasInputEnded?: boolean;
  /** The heap that a transaction may take. Defaults to `REQUEST_BYTES_MAX_DEFAULT`. */
  readonly requestBytesMax?: number;
  /** Returns true if the node's client buffers are over half full. */
  isUnderMemoryPressure?(): boolean;
  /** Bytes received but not yet executed, and reply bytes that the client has not yet read. */
  readonly inputBytesQueued: number;
  readonly outputBytesQueued: number;
  /** Bytes received and sent since the connection was made. */
  readonly inputBytes: number;
  readonly outputBytes: number;
  /** True while the node's client buffers are at their limit. Data commands must then be rejected. */
  readonly overfull: boolean;
  /** Reports when a command that is not answered at once arrived and started, in monotonic milliseconds. */
  recordWait?(arrivedAt: number, startedAt: number): void;
  /** Called when a command blocks, possibly forever. Omitted if there is no socket. */
  onBlocked?(): void;
  /** Counts a command that was rejected because of `overfull`. */
  countRejected(): void;
  /** Reports that EXEC has started, so that the replies to its transaction so far may leave in one write with its own. */
  awaitExec?(queuedCount: number): void;
}

/** `skip-next` is set by CLIENT REPLY SKIP: it silences the command after it. */
export type ReplyMode = 'on' | 'off' | 'skip-next';

export interface SessionOptions {
  /** Unique within the node: counts from 1 and is never reused. */
  readonly id: number;
  /** The remote and the local `host:port`. */
  readonly address: ByteString;
  readonly localAddress: ByteString;
  /** Wall time in milliseconds when it was accepted. */
  readonly createdAt: number;
  /** True if the server requires no password. */
  readonly authenticated: boolean;
  /** The user before any AUTH. Defaults to the unrestricted `OWNER`. */
  readonly account?: Account;
}

/** The most writes tracked individually for WAIT. Older ones are folded into a minimum. */
const trackedWritesMax = 64;

/** The library name of `dure/client`, and its connection name unless the application sets another. */
export const DURE_CLIENT_NAME = 'dure-client';

export class Session {
  readonly id: number;
  readonly address: ByteString;
  readonly localAddress: ByteString;
  readonly createdAt: number;
  readonly link: SessionLink;
  authenticated: boolean;
  /** The current user and its permissions. */
  account: Account;
  readonly #initialAccount: Account;
  protocol: 2 | 3 = 2;
  name: ByteString = '';
  libraryName: ByteString = '';
  libraryVersion: ByteString = '';
  /** Whether it routes by the slot map; see `src/commands/cluster/cluster-clients.ts`. */
  routing: 'unknown' | 'plain' | 'cluster' = 'unknown';
  /** While that is unknown: the slots so far, and the probability that a plain client would have sent only such slots. */
  routingEvidence: { readonly slots: Set<number>; chance: number; commands: number } | undefined = undefined;
  noEvict = false;
  noTouch = false;
  /** Set by CLIENT CAPA, for the filters of CLIENT LIST. */
  hasRedirectCapability = false;
  /** Set by MONITOR. */
  isMonitor = false;
  /** Set by PSYNC. */
  isReplica = false;
  /** Set by READONLY. It has no effect, because every node serves reads. */
  readOnly = false;
  replyMode: ReplyMode = 'on';
  /** Chosen with SELECT. */
  database = 0;
  /** Closed while the database is changing. */
  readonly gate: ConnectionGate = new ConnectionGate();
  /** Monotonic time in milliseconds of the last command, set by the dispatcher; 0 before the first. */
  lastCommandAt = 0;
  /** Monotonic time in milliseconds at which the command that is being dispatched arrived, set by the server; 0 without one. */
  arrivedAt = 0;
  /** For example `get` or `client|list`. Empty before the first command. */
  lastCommand = '';
  commandCount = 0;
  /** Set by `end` when the socket closes. Replies are then dropped, and blocked commands end. */
  closed = false;
  readonly #order = new ConnectionOrder(() => this.closed || this.link.hasRoom?.() !== false);
  #requestOptions: RequestOptions = { order: this.#order };
  #withOrder: OptionVariant | undefined;
  /** The commands since MULTI, or undefined outside a transaction. */
  queued: QueuedCommands | undefined = undefined;
  /** The key versions that WATCH recorded for the next EXEC. */
  readonly watched: Map<ByteString, WatchedKey> = new Map();
  #watchedKeyBytes = 0;
  /** The subscriptions, or undefined before the first one. */
  subscriptions: Subscriptions | undefined = undefined;
  /** The client-side caching state, or undefined if tracking is off. */
  tracking: Tracking | undefined = undefined;
  /** Tells the other nodes that this connection counts or lists keys (`src/commands/cluster/counting-node.ts`). */
  counting: Advertisement | undefined = undefined;
  #isBlocked = false;
  /** Ends the blocked command as if it had timed out, or with an error. Undefined for WAIT. */
  unblock: ((isError: boolean) => void) | undefined = undefined;
  /** True while an attempt of the blocked command is unanswered, so that it may have taken an element. */
  isTrying = false;
  /**
   * The latest wait of the blocked command at a leader. If it is withdrawn, the command checks its permissions and waits again,
   * in its former place. `dure/client` divides a long wait into commands of a second, so its wait outlasts their timeouts.
   */
  wait: KeyWait | undefined = undefined;
  /** The reads that wait for a read barrier. It is created for the first. */
  barrierQueue: BarrierQueue | undefined = undefined;
  /** Decides which commands may run concurrently. */
  readonly pipeline: PipelineOrder = new PipelineOrder((callback) => {
    if (this.link.whenWritable === undefined) callback();
    else this.link.whenWritable(callback);
  });
  /**
   * True if more input follows the current command. It may hold commands that can be combined with it.
   */
  hasMoreInput = false;
  /** Commands that are ready to run, but wait for the rest of the input so that they can be combined. */
  readonly held: Footprint[] = [];

  /** The last write to each log, by `WriteProgress.source`. */
  readonly #loggedWrites = new Map<object, WriteProgress>();
  /** The unsettled leaderless writes. */
  #writes: WriteProgress[] = [];
  #writesSettledMin = Infinity;
  #writesAnswered = false;

  constructor(options: SessionOptions, link: SessionLink) {
    this.id = options.id;
    this.address = options.address;
    this.localAddress = options.localAddress;
    this.createdAt = options.createdAt;
    this.authenticated = options.authenticated;
    this.#initialAccount = options.account ?? OWNER;
    this.account = this.#initialAccount;
    this.link = link;
  }

  /** The connection's order, and its overrides. */
  get requestOptions(): RequestOptions {
    return this.#requestOptions;
  }

  set requestOptions(options: RequestOptions) {
    this.#requestOptions = { ...options, order: this.#order };
  }

  /** Adds the connection's order to options that connections share. */
  withOrder(options: RequestOptions): RequestOptions {
    this.#withOrder ??= variantWith({ order: this.#order });
    return this.#withOrder(options);
  }

  /** True while a command is blocked, which also holds up later commands. */
  get blocked(): boolean {
    return this.#isBlocked;
  }

  set blocked(isBlocked: boolean) {
    this.#isBlocked = isBlocked;
    if (isBlocked) this.link.onBlocked?.();
  }

  /** True if the client has shown that it follows `MOVED` and `ASK`. */
  get followsRedirections(): boolean {
    return this.routing === 'cluster' || this.isDureClient;
  }

  get isDureClient(): boolean {
    return this.name === DURE_CLIENT_NAME || this.libraryName === DURE_CLIENT_NAME;
  }

  /** The user and address, for the audit log. */
  get requester(): { readonly user: ByteString; readonly from: string } {
    return { user: this.account.name, from: this.address };
  }

  /** Releases the session's subscriptions after the connection has closed. */
  end(): void {
    this.closed = true;
    this.unblock?.(false);
    this.#unsubscribeAll();
    this.stopTracking();
    this.stopCounting();
  }

  stopCounting(): void {
    this.counting?.withdraw();
    this.counting = undefined;
  }

  stopTracking(): void {
    this.tracking?.end();
    this.tracking = undefined;
  }

  #unsubscribeAll(): void {
    this.subscriptions?.end();
    this.subscriptions = undefined;
  }

  /** Starts the held commands once all buffered input has been dispatched. */
  inputEnded(): void {
    this.hasMoreInput = false;
    this.queued?.pack();
    for (let call = this.held.shift(); call !== undefined; call = this.held.shift())
      this.pipeline.resume(call);
  }

  /** Records a write for WAIT. */
  recordWrite(progress: WriteProgress): void {
    if (this.#writesAnswered) {
      this.#writesAnswered = false;
      this.#writesSettledMin = Infinity;
      this.#loggedWrites.clear();
    }
    if (progress.source !== undefined) {
      this.#loggedWrites.set(progress.source, progress);
      return;
    }
    // A write retains its row in memory, so drop it once it is settled and its count is final.
    for (let first = this.#writes[0]; first?.settled; first = this.#writes[0]) {
      this.#writesSettledMin = Math.min(this.#writesSettledMin, first.acknowledgements);
      this.#writes.shift();
    }
    if (progress.settled) {
      this.#writesSettledMin = Math.min(this.#writesSettledMin, progress.acknowledgements);
      return;
    }
    this.#writes.push(progress);
    if (this.#writes.length > trackedWritesMax) this.#foldWrites(trackedWritesMax / 2);
  }

  /**
   * Returns the minimum acknowledgement count, including the leader, over the writes since the last
   * completed WAIT. Returns undefined before the first write.
   */
  writeAcknowledgements(): number | undefined {
    let least = this.#writesSettledMin;
    for (const progress of this.#trackedWrites()) least = Math.min(least, progress.acknowledgements);
    return least === Infinity ? undefined : least;
  }

  /** Returns true if no recorded write can receive more acknowledgements. */
  writesSettled(): boolean {
    return this.#trackedWrites().every((progress) => progress.settled);
  }

  /** See `WriteProgress.expedite`. */
  expediteWrites(): void {
    for (const progress of this.#trackedWrites()) progress.expedite?.();
  }

  #trackedWrites(): WriteProgress[] {
    return [...this.#writes, ...this.#loggedWrites.values()];
  }

  /** Marks a WAIT as completed, so that the next write starts a new count. */
  writesAnswered(): void {
    this.#foldWrites(0);
    this.#writesAnswered = true;
  }

  /**
   * Folds the settled writes, and the oldest ones beyond `keep`, into the minimum at their current counts.
   */
  #foldWrites(keep: number): void {
    const kept: WriteProgress[] = [];
    const surplus = this.#writes.length - keep;
    for (const [index, progress] of this.#writes.entries()) {
      if (!progress.settled && index >= surplus) kept.push(progress);
      else this.#writesSettledMin = Math.min(this.#writesSettledMin, progress.acknowledgements);
    }
    this.#writes = kept;
  }

  /** Restores the state of a new connection, for RESET. */
  reset(authenticated: boolean): void {
    this.authenticated = authenticated;
    this.account = this.#initialAccount;
    this.protocol = 2;
    this.name = '';
    this.noEvict = false;
    this.noTouch = false;
    this.isMonitor = false;
    this.readOnly = false;
    this.replyMode = 'on';
    this.database = 0;
    this.requestOptions = {};
    this.endTransaction();
    this.#unsubscribeAll();
    this.stopTracking();
  }

  beginTransaction(): void {
    this.queued = new QueuedCommands(this.database);
  }

  /** Discards the queued commands and the watched keys. */
  endTransaction(): void {
    this.queued = undefined;
    this.unwatch();
  }

  /** A key that is already watched keeps the state that the first WATCH recorded. */
  watch(watched: WatchedKey): void {
    if (this.watched.has(watched.key)) return;
    this.watched.set(watched.key, watched);
    this.#watchedKeyBytes += watched.key.length + watched.context.length;
  }

  unwatch(): void {
    this.watched.clear();
    this.#watchedKeyBytes = 0;
  }

  /** The memory of the queued commands and the watched keys. */
  get heldBytes(): number {
    return (this.queued?.heldBytes ?? 0) + this.#watchedKeyBytes + this.watched.size * ARGUMENT_BYTES;
  }

  /** The heap that EXEC would take. */
  get execBytes(): number {
    return (this.queued?.costBytes ?? 0) + this.#watchedKeyBytes + this.watched.size * KEY_BYTES;
  }
}
