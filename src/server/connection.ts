/**
 * One client connection: parses commands, passes them to the executor, and writes the replies in order.
 *
 * Parsing pauses at the connection's own limits (`flow-control.ts`), and while the node is saturated
 * (`client-scheduler.ts`) or has no memory for a costly command (`costly-commands.ts`). Every event ends in `regulate`, either directly or through `flush`.
 *
 * Replies are written once per event-loop iteration, in a single write. They are encoded into a writer
 * borrowed from the server, so an idle connection holds no buffer, and then go to `output.ts`.
 */

import type { Socket } from 'node:net';
import { performance } from 'node:perf_hooks';
import { type ByteString, type ByteWriter, byteString, isTextAt, WriterFull } from '../base/bytes.ts';
import { isWord } from '../commands/arguments.ts';
import { ERROR_BEYOND_BUFFERS, ERROR_OVERFULL, manyArgumentsError } from '../commands/session/admission.ts';
import { Session, type SessionLink, type SessionOptions } from '../commands/session/session.ts';
import { ARGUMENT_BYTES } from '../node/api/request-cost.ts';
import type { Log, LogFields, LogLevel } from '../ports/log.ts';
import { encodeReply, writeError } from '../resp/encoder.ts';
import { UNPACKED_ARGUMENTS_MAX } from '../resp/feed.ts';
import { PackedArguments } from '../resp/packed-arguments.ts';
import { DroppedCommand, type ParsedCommand, ProtocolError, RequestParser } from '../resp/parser.ts';
import { EncodedReply, ErrorReply, type RespValue } from '../resp/value.ts';
import { Arrivals } from './arrivals.ts';
import { type ClientScheduler, Flow } from './client-scheduler.ts';
import type { CommandBudget } from './command-budget.ts';
import { CostlyCommands } from './costly-commands.ts';
import { type ControlledConnection, FlowControl } from './flow-control.ts';
import { readFrom } from './input.ts';
import type { ServerLimits } from './limits.ts';
import { Output, type SharedChunks } from './output.ts';
import {
  type Protocol,
  type Reply,
  ReplyQueue,
  type ReplySink,
  type Ticket,
  type TicketPool,
} from './reply-queue.ts';
import type { ServerStatistics } from './statistics.ts';

/** Executes commands: the command layer's dispatcher, or a fake in tests. */
export interface Executor {
  /** Called about once a second with the monotonic time in milliseconds, to measure rates. */
  readonly statistics?: { sampleRate(now: number, inputBytes: number, outputBytes: number): void };
  /**
   * The largest concurrent GET reply. A new connection is assumed to have replies of this size until its
   * traffic shows otherwise.
   */
  readonly replyBytesMax?: number;
  /**
   * @param args valid only during the call; their memory is reused afterwards
   * @param complete called exactly once, during the call or later; undefined means no reply
   */
  execute(session: Session, args: readonly Uint8Array[], complete: (reply: Reply) => void): void;
  /** Like `execute`, for a command that the server has dropped. It is answered in its turn, and aborts a transaction. */
  reject(session: Session, error: ErrorReply, complete: (reply: Reply) => void): void;
}

/** The state that connections share; implemented by the server. */
export interface ConnectionHost {
  readonly limits: ServerLimits;
  readonly executor: Executor;
  readonly statistics: ServerStatistics;
  readonly tickets: TicketPool;
  readonly sharedChunks: SharedChunks;
  readonly scheduler: ClientScheduler;
  readonly budget: CommandBudget;
  readonly log: Log;
  /** True if the total buffers of all clients exceed the limit, so commands must be rejected. */
  readonly overfull: boolean;
  /** True if they exceed half the limit, so stalled clients get no extra buffering. */
  readonly isUnderMemoryPressure: boolean;
  /** Set once the node drains. */
  readonly retirePoint: RetirePoint | undefined;
  /** Schedules the connection's `flush`. */
  scheduleFlush(connection: Connection): void;
  /** Reports that a connection's buffered bytes changed by `difference`. */
  buffered(difference: number): void;
  acquireWriter(): ByteWriter;
  releaseWriter(writer: ByteWriter): void;
  closed(connection: Connection): void;
}

/**
 * Where a draining node stops executing a connection's commands, from the safest point to the earliest:
 *
 * - `idle`: when all commands are answered, so that no pipeline is split.
 * - `between-commands`: when all input is dispatched, for a client that always has commands in flight.
 * - `now`: also inside a transaction, or after WATCH.
 */
export type RetirePoint = 'idle' | 'between-commands' | 'now';

/** Output above this size is written out before the iteration ends. */
const writeBytes = 256 * 1024;

/** A longer transaction's own cost exceeds that of a second write by far. */
const heldBytesMax = 512;

/** Maximum length of the reply queue for a callback to be queued behind it. */
const queuedRepliesMax = 32_768;

/** The EXEC of a cheaper transaction needs no claim, as a command that is not packed needs none. */
const unclaimedBytesMax = UNPACKED_ARGUMENTS_MAX * ARGUMENT_BYTES;
/** The number of arguments of an incomplete command that are part of what any connection costs. */
const uncountedArgumentsMax = 8;

export class Connection implements SessionLink, ReplySink, ControlledConnection {
  readonly session: Session;
  readonly takesEncodedReplies = true;
  inputBytes = 0;
  outputBytes = 0;

  readonly #socket: Socket;
  readonly #host: ConnectionHost;
  readonly #parser: RequestParser;
  readonly #replies: ReplyQueue;
  readonly #output: Output;
  readonly #flow: Flow = new Flow(() => this.regulate());
  readonly #control: FlowControl;
  /** It is created for the first costly command. */
  #costly: CostlyCommands | undefined;
  #writer: ByteWriter | undefined;
  /** Output that precedes the writer's; see `awaitExec`. It is a string, so that a waiting connection keeps no writer. */
  #held: ByteString = '';
  /**
   * This iteration's push messages that are not yet in the writer. They are copied late, because thousands of
   * clients may share one.
   */
  #messages: Uint8Array[] = [];
  #messageBytes = 0;
  /**
   * Callbacks to run after the reply of the command being dispatched, or after the replies that precede a
   * blocking command.
   */
  #following: (() => void)[] = [];
  /** The amount last reported through `host.buffered`. */
  #bufferedBytes = 0;

  #authenticated: boolean;
  #dirty = false;
  #parsing = false;
  /** True once no more commands are accepted: after QUIT, a protocol error or a kill. */
  #closing = false;
  /** True once the node drains and has stopped executing this connection's commands. Further input is dropped. */
  #isRetired = false;
  /** True once the client has closed its sending side. */
  #inputEnded = false;
  /** When this side was closed and began to wait for the client to close; 0 before that. */
  #endedAt = 0;
  /** True once the socket is closed. The session may have ended earlier. */
  #socketClosed = false;
  /** Since when the client has been unauthenticated. */
  #unauthenticatedSince: number;
  readonly #arrivals: Arrivals;
  /** When a command was last in flight. */
  #commandAt: number;
  /** When the first command after a blocked one started; infinite until it does. */
  #unblockedAt = 0;

  /** @param now monotonic milliseconds, like all times in this class */
  constructor(socket: Socket, host: ConnectionHost, options: SessionOptions, now: number) {
    this.#socket = socket;
    this.#host = host;
    this.#output = new Output(socket, host.sharedChunks);
    this.session = new Session(options, this);
    this.#authenticated = options.authenticated;
    this.#parser = new RequestParser(
      options.authenticated ? host.limits.request : host.limits.requestUnauthenticated,
    );
    this.#parser.keptArgumentsMax = Math.floor(host.limits.requestBytesMax / ARGUMENT_BYTES);
    this.#replies = new ReplyQueue(host.tickets, this);
    this.#control = new FlowControl(this, socket, host, host.executor.replyBytesMax ?? 0);
    this.#unauthenticatedSince = now;
    this.#arrivals = new Arrivals(now);
    this.#commandAt = now;
    readFrom(socket, (chunk) => this.#onData(chunk));
    socket.on('drain', () => this.#onDrain());
    socket.on('end', () => this.#onEnd());
    socket.on('error', (error) => this.log('debug', 'client-socket-error', { error: error.message }));
    socket.on('close', () => this.#onClose());
  }

  // The interface for the session and the server.

  get remoteAddress(): string | undefined {
    return this.#socket.remoteAddress;
  }

  get inputBytesQueued(): number {
    return this.#parser.bufferedBytes + (this.#costly?.waitingBytes ?? 0);
  }

  get outputBytesQueued(): number {
    return this.#output.queuedBytes + (this.#writer?.length ?? 0) + this.#messageBytes;
  }

  get replyBytesMax(): number {
    const { outputBytesHard, bufferedBytesMax } = this.#host.limits;
    return Math.min(outputBytesHard, bufferedBytesMax);
  }

  get requestBytesMax(): number {
    return this.#host.limits.requestBytesMax;
  }

  get bufferedBytes(): number {
    return this.#bufferedBytes;
  }

  get overfull(): boolean {
    return this.#host.overfull;
  }

  get hasInputEnded(): boolean {
    return this.#inputEnded;
  }

  recordWait(arrivedAt: number, startedAt: number): void {
    if (this.session.blocked) return;
    // The client has chosen to wait behind its blocking command.
    this.#unblockedAt = Math.min(this.#unblockedAt, startedAt);
    this.#host.statistics.recordWait(startedAt - Math.max(arrivedAt, this.#unblockedAt));
  }

  onBlocked(): void {
    this.#unblockedAt = Number.POSITIVE_INFINITY;
    this.#costly?.suspend();
    this.#host.scheduler.release(this.#flow);
  }

  countRejected(): void {
    this.#host.statistics.commandsRefused++;
    this.#host.statistics.commandRefusedAt = performance.now();
  }

  close(when: 'after-replies' | 'at-once'): void {
    if (when === 'at-once') {
      this.#destroy();
      return;
    }
    this.#closing = true;
    this.#markDirty();
  }

  /**
   * Stops executing commands if the connection is at the host's `retirePoint`. Returns true once every command that was
   * executed has its reply, so that the client may resend all others. A client that follows redirections is left alone.
   */
  retire(): boolean {
    const { session } = this;
    if (session.closed || session.followsRedirections) return true;
    const isAnswered = this.#replies.length === 0 || session.blocked;
    const isBetween =
      this.inputBytesQueued === 0 && session.queued === undefined && session.watched.size === 0;
    const point = this.#host.retirePoint;
    if (
      !this.#isRetired &&
      (point === 'now' || (isBetween && (isAnswered || point === 'between-commands')))
    ) {
      this.#isRetired = true;
      this.#markDirty();
    }
    return this.#isRetired && isAnswered && this.outputBytesQueued === 0;
  }

  /** Closes the connection if it was retired. */
  closeIfRetired(): void {
    if (this.#isRetired) this.close('after-replies');
  }

  /** Closes the connection for a server-side reason, and counts and logs that. */
  disconnect(event: string, fields: LogFields = {}): void {
    if (this.#socketClosed) return;
    this.#host.statistics.connectionsDropped++;
    this.log('warn', event, fields);
    this.#destroy();
  }

  /** Like `disconnect`, for a client that does not read its output. */
  disconnectForOutput(event: string, fields: LogFields = {}): void {
    const subscriptions = this.session.subscriptions?.size ?? 0;
    if (subscriptions > 0) this.#host.statistics.subscribersDropped++;
    this.disconnect(event, { outputBytes: this.outputBytesQueued, subscriptions, ...fields });
  }

  /** Enforces the timeouts, and repeats invalidations. Called about once a second. */
  sweep(now: number): void {
    const { limits, scheduler } = this.#host;
    scheduler.sweep(this.#flow, now);
    if (this.#endedAt > 0) {
      const timeoutMs = this.#socket.writableLength > 0 ? limits.outputSoftMs : limits.lingerMs;
      if (now - this.#endedAt > timeoutMs) this.#destroy();
      return;
    }
    if (this.#inputEnded && this.session.blocked) {
      this.#destroy();
      return;
    }
    this.session.tracking?.sweep();
    this.regulate();
    if (this.#replies.length > 0 || this.#costly?.isWaiting === true) this.#commandAt = now;
    if (this.#control.isOverSoftLimit(now)) {
      this.disconnectForOutput('client-output-over-soft-limit', {
        meaning: `the client read nothing for ${limits.outputSoftMs} ms; read replies while sending, or send fewer commands at a time`,
      });
    } else if (
      !this.session.authenticated &&
      limits.handshakeTimeoutMs > 0 &&
      now - this.#unauthenticatedSince > limits.handshakeTimeoutMs
    ) {
      this.disconnect('client-handshake-timeout');
    } else if (
      limits.idleTimeoutMs > 0 &&
      (this.session.subscriptions?.size ?? 0) === 0 &&
      !this.session.isMonitor &&
      !this.session.isReplica &&
      now - this.#commandAt > limits.idleTimeoutMs
    ) {
      this.disconnect('client-idle-timeout');
    }
  }

  // Flow control.

  get pendingCommands(): number {
    return this.#replies.length;
  }

  get discardsInput(): boolean {
    return this.#closing || this.#isRetired;
  }

  isUnderMemoryPressure(): boolean {
    this.#account();
    return this.#host.isUnderMemoryPressure;
  }

  /** Resumes parsing if the limits allow it, and brings the socket, the timers and the server's total up to date. */
  regulate(): void {
    this.#output.refresh();
    if (!this.session.closed && this.#control.tryResume()) {
      this.#parse();
      if (this.#inputEnded && !this.#control.isPaused) this.#markDirty();
    }
    if (!this.#socketClosed) this.#control.update();
    this.#account();
  }

  // Input.

  /** @param chunk valid only during the call */
  #onData(chunk: Uint8Array): void {
    const host = this.#host;
    if (host.retirePoint !== undefined) this.retire();
    if (this.discardsInput) return;
    if (this.#control.isPaused && this.#parser.bufferedBytes > 0) this.#arrivals.keep(this.inputBytes);
    this.inputBytes += chunk.length;
    host.statistics.inputBytes += chunk.length;
    this.#arrivals.latest = performance.now();
    this.#parser.push(chunk);
    if (!this.#control.isPaused) this.#parse();
    if (host.overfull) this.#parser.dropLongCommand();
    this.#parser.detach();
    this.regulate();
  }

  /**
   * The client has closed its sending side and may be gone. Pending replies are still sent, unless a blocking
   * command might never finish.
   */
  #onEnd(): void {
    this.#inputEnded = true;
    if (this.session.blocked) this.#destroy();
    else this.#markDirty();
  }

  #onDrain(): void {
    this.#control.recordProgress();
    this.#output.pump();
    if (this.#closing || this.#inputEnded) this.#markDirty();
    this.regulate();
  }

  /** Dispatches commands until the input is exhausted or backpressure applies. */
  #parse(): void {
    if (this.#parsing) return;
    this.#parsing = true;
    const { scheduler, statistics } = this.#host;
    let count = 0;
    try {
      while (!this.discardsInput) {
        const before = this.#parser.bufferedBytes;
        const mayDispatch = this.#control.mayDispatch() && this.#costly?.isWaiting !== true;
        if (!mayDispatch || (before > 0 && !scheduler.mayStart(this.#flow))) {
          this.#control.pause();
          break;
        }
        const command = this.#parser.nextCommand();
        if (command === undefined) break;
        this.#control.recordCommand(before - this.#parser.bufferedBytes);
        count++;
        const arrivedAt = this.#arrivals.of(this.inputBytes - this.#parser.bufferedBytes);
        this.session.arrivedAt = arrivedAt;
        const isPlain = Array.isArray(command) && !this.#isCostlyExec(command);
        const isDone = isPlain
          ? this.#dispatch(command, arrivedAt)
          : this.#dispatchCostly(command, arrivedAt);
        if (isDone === undefined) continue;
        if (isDone) statistics.recordReplies(arrivedAt, 1);
        scheduler.started(this.#flow, !isDone && !this.session.blocked && !this.session.closed);
      }
    } catch (error) {
      if (!(error instanceof ProtocolError)) throw error;
      this.#failProtocol(error);
    } finally {
      if (count > 0) this.session.inputEnded();
      this.#parsing = false;
    }
    this.#follow();
    if (count === 0) return;
    this.#commandAt = this.#arrivals.latest;
    statistics.commands += count;
    if (this.#closing || this.#writer !== undefined || this.#held !== '') this.#markDirty();
  }

  /** Executes one command. Returns true if it completed synchronously. */
  #dispatch(args: readonly Uint8Array[], arrivedAt: number): boolean {
    const ticket = this.#replies.open();
    this.#execute(args, ticket.complete);
    return this.#settle(ticket, arrivedAt);
  }

  #execute(args: readonly Uint8Array[], complete: (reply: Reply) => void): void {
    const name = args[0]!;
    if (isWord(name, 'POST') || isWord(name, 'HOST:')) {
      this.#failHttp();
      complete(undefined);
      return;
    }
    if (isWord(name, 'QUIT')) this.#closing = true;
    this.session.hasMoreInput = this.#parser.bufferedBytes > 0;
    this.#host.executor.execute(this.session, args, complete);
  }

  #settle(ticket: Ticket, arrivedAt: number): boolean {
    const done = this.#replies.settle(ticket, arrivedAt);
    if (this.session.authenticated !== this.#authenticated) this.#syncAuthentication();
    return done;
  }

  #isCostlyExec(args: readonly Uint8Array[]): boolean {
    const { session } = this;
    return session.queued !== undefined && session.execBytes > unclaimedBytesMax && isWord(args[0]!, 'EXEC');
  }

  /** Like `#dispatch`. Returns undefined if the command waits for memory. */
  #dispatchCostly(command: ParsedCommand, arrivedAt: number): boolean | undefined {
    if (command instanceof DroppedCommand) return this.#reject(this.#errorOfDropped(command), arrivedAt);
    const isPacked = command instanceof PackedArguments;
    const bytes = isPacked ? command.bytes + command.count * ARGUMENT_BYTES : this.session.execBytes;
    if (isPacked) this.#control.recordCommand(bytes);
    this.#costly ??= new CostlyCommands(this.#host.budget, () => this.#onGranted());
    if (this.#costly.request(command, bytes)) return this.#startCostly(this.#costly, arrivedAt);
    // The commands that wait must not fill the buffers, for which those of all clients would be refused.
    if (!isPacked || !this.isUnderMemoryPressure()) return undefined;
    this.#costly.cancel();
    return this.#reject(ERROR_OVERFULL, arrivedAt);
  }

  #errorOfDropped({ argumentCount, bytes }: DroppedCommand): ErrorReply {
    const { keptArgumentsMax } = this.#parser;
    if (argumentCount > keptArgumentsMax) return manyArgumentsError(keptArgumentsMax);
    // A command that has filled most of the buffers by itself would fail again.
    return bytes > 0.9 * this.#host.limits.bufferedBytesMax ? ERROR_BEYOND_BUFFERS : ERROR_OVERFULL;
  }

  #startCostly(costly: CostlyCommands, arrivedAt: number): boolean {
    const ticket = this.#replies.open();
    const { args, complete } = costly.start(ticket.complete);
    this.#execute(args, complete);
    if (this.session.blocked || this.#control.awaitsClient) costly.suspend();
    return this.#settle(ticket, arrivedAt);
  }

  /** Runs the command that has waited for memory. It has had its turn at the scheduler already. */
  #onGranted(): void {
    const costly = this.#costly!;
    if (this.discardsInput) {
      costly.cancel();
      return;
    }
    this.#parsing = true;
    const isDone = this.#startCostly(costly, this.session.arrivedAt);
    this.session.inputEnded();
    this.#parsing = false;
    if (isDone) this.#host.statistics.recordReplies(this.session.arrivedAt, 1);
    this.progressed();
  }

  #reject(error: ErrorReply, arrivedAt: number): boolean {
    if (error === ERROR_OVERFULL) this.countRejected();
    const ticket = this.#replies.open();
    this.#host.executor.reject(this.session, error, ticket.complete);
    return this.#settle(ticket, arrivedAt);
  }

  #syncAuthentication(): void {
    const { limits } = this.#host;
    this.#authenticated = this.session.authenticated;
    this.#unauthenticatedSince = performance.now();
    this.#parser.limits = this.#authenticated ? limits.request : limits.requestUnauthenticated;
  }

  #failProtocol(error: ProtocolError): void {
    this.#host.statistics.protocolErrors++;
    this.#host.statistics.connectionsDropped++;
    this.log('info', 'client-protocol-error', { error: error.message });
    const ticket = this.#replies.open();
    ticket.complete(new ErrorReply('ERR', error.message));
    this.#replies.settle(ticket, this.#arrivals.latest);
    this.close('after-replies');
  }

  /** A web page has made a browser connect to this port. None of its input may be executed. */
  #failHttp(): void {
    this.disconnect('client-speaks-http', {
      meaning:
        'a POST or Host: line arrived on the Redis port: possibly a cross-protocol attack; the connection was closed',
    });
  }

  // Output.

  get protocol(): Protocol {
    return this.session.protocol;
  }

  reply(value: RespValue, protocol: Protocol): void {
    if (this.session.closed) return;
    if (value instanceof EncodedReply) {
      this.#write();
      this.#countOutput(value.length);
      this.#output.sendChunks(value.chunks);
      this.#onReplied(value.length);
      this.#checkOutput();
      return;
    }
    const writer = this.#openWriter();
    const before = writer.length;
    if (value instanceof ErrorReply) writeError(writer, value);
    else if (!this.#encode(writer, value, protocol)) return;
    this.#onReplied(writer.length - before);
    if (writer.length > writeBytes || !this.#authenticated) this.#write();
  }

  #onReplied(length: number): void {
    this.#control.recordReply(length);
    if (!this.#parsing) this.#markDirty();
  }

  /**
   * Encodes a reply, which can be huge if a short command requests one large value many times. Well past the
   * output limit, it closes the connection and returns false.
   */
  #encode(writer: ByteWriter, value: RespValue, protocol: Protocol): boolean {
    writer.bytesMax = 2 * (this.#host.limits.outputBytesHard + writeBytes);
    try {
      encodeReply(writer, value, protocol);
      return true;
    } catch (error) {
      if (!(error instanceof WriterFull)) throw error;
      this.disconnectForOutput('client-output-over-hard-limit');
      return false;
    } finally {
      writer.bytesMax = Number.POSITIVE_INFINITY;
    }
  }

  push(message: Uint8Array): void {
    if (this.session.closed) return;
    this.#messages.push(message);
    this.#messageBytes += message.length;
    this.#markDirty();
    if (this.#messageBytes > writeBytes) this.#write();
  }

  afterReplies(callback: () => void): void {
    if (this.session.closed) return;
    // A blocking command might never finish, so the callback runs after the replies that precede it.
    const isBehind = this.session.blocked && this.#replies.length > 1;
    if (this.#parsing || isBehind) this.#following.push(callback);
    else if (this.session.blocked) callback();
    else if (this.#replies.length < queuedRepliesMax) this.#replies.follow(callback);
    else this.disconnectForOutput('client-invalidations-over-limit');
  }

  /**
   * Holds the output back until EXEC has ended, if it begins like the replies to MULTI and the queued commands, and has their
   * length. Any earlier output would make it longer, unless CLIENT REPLY has suppressed some of them.
   */
  awaitExec(queuedCount: number): void {
    const writer = this.#writer;
    const length = '+OK\r\n'.length + queuedCount * '+QUEUED\r\n'.length;
    if (writer?.length !== length || length > heldBytesMax || !isTextAt(writer.bytes, 0, '+OK')) return;
    this.#held = byteString(writer.bytes, 0, length);
    this.#writer = undefined;
    writer.clear();
    this.#host.releaseWriter(writer);
  }

  hasRoom(): boolean {
    return this.#control.hasRoom();
  }

  whenWritable(callback: () => void): void {
    if (this.session.closed) this.#costly?.suspend();
    else if (this.#control.hasRoom()) callback();
    else {
      this.#costly?.suspend();
      this.#control.pauseUntilWritable(callback);
      this.#host.scheduler.release(this.#flow);
      this.#markDirty();
    }
  }

  /** Returns this iteration's writer, after appending any held output and earlier push messages to it. */
  #openWriter(): ByteWriter {
    this.#writer ??= this.#host.acquireWriter();
    if (this.#held !== '') this.#writer.rawText(this.#held);
    this.#held = '';
    if (this.#messageBytes === 0) return this.#writer;
    for (const message of this.#messages) this.#writer.raw(message);
    this.#messages.length = 0;
    this.#messageBytes = 0;
    return this.#writer;
  }

  replyLate(value: RespValue, protocol: Protocol, arrivedAt: number): void {
    this.reply(value, protocol);
    this.#host.statistics.recordReplies(arrivedAt, 1);
  }

  #follow(): void {
    if (this.#following.length > 0)
      for (const callback of this.#following.splice(0)) this.afterReplies(callback);
  }

  progressed(): void {
    if (!this.#parsing) this.#follow();
    if (this.session.authenticated !== this.#authenticated) this.#syncAuthentication();
    this.#markDirty();
  }

  held(): void {
    this.#account();
  }

  #markDirty(): void {
    if (this.#dirty || this.session.closed) return;
    this.#dirty = true;
    this.#host.scheduleFlush(this);
  }

  /** Writes out the iteration's output, then closes or resumes the connection if that is due. */
  flush(): void {
    this.#dirty = false;
    if (this.session.closed) return;
    this.#host.scheduler.update(this.#flow, this.#replies.length);
    if (this.#hasNewOutput || this.#replies.length === 0) this.#write();
    if (this.session.closed) return;
    if (this.#isDone()) this.#end();
    this.regulate();
  }

  /** Returns true if all replies are written and no more commands will arrive. */
  #isDone(): boolean {
    // A blocked command that is between attempts has had no effect, and would never finish on a drained node.
    const { blocked, isTrying } = this.session;
    const isWaiting = this.#replies.length > 0 && !(this.#isRetired && blocked && !isTrying);
    if (isWaiting || !this.#output.handedOver) return false;
    return this.#closing || (this.#inputEnded && !this.#control.isPaused);
  }

  get #hasNewOutput(): boolean {
    return this.#writer !== undefined || this.#messageBytes > 0;
  }

  #write(): void {
    if (this.session.closed || (!this.#hasNewOutput && this.#held === '')) return;
    const writer = this.#openWriter();
    this.#countOutput(writer.length);
    this.#output.send(writer);
    this.#writer = undefined;
    this.#host.releaseWriter(writer);
    if (this.#output.queuedBytes > 0) this.#checkOutput();
  }

  #countOutput(bytes: number): void {
    this.outputBytes += bytes;
    this.#host.statistics.outputBytes += bytes;
  }

  #checkOutput(): void {
    const { limits } = this.#host;
    const unsent = this.#output.queuedBytes;
    if (!this.#authenticated && unsent > limits.outputBytesUnauthenticated) {
      this.disconnect('client-output-unauthenticated', { outputBytes: unsent });
    } else if (unsent > limits.outputBytesHard) {
      this.disconnectForOutput('client-output-over-hard-limit');
    } else this.#account();
  }

  /** The memory that the connection may hold for any time, beside the bytes of its input and output. */
  get #heldBytes(): number {
    const argumentCount = Math.max(0, this.#parser.heldArguments - uncountedArgumentsMax);
    const commandBytes = argumentCount * ARGUMENT_BYTES + (this.#costly?.suspendedBytes ?? 0);
    return commandBytes + this.session.heldBytes + this.#replies.heldBytes;
  }

  #account(): void {
    const bytes = this.#socketClosed ? 0 : this.inputBytesQueued + this.outputBytesQueued + this.#heldBytes;
    const difference = bytes - this.#bufferedBytes;
    if (difference === 0) return;
    this.#bufferedBytes = bytes;
    this.#host.buffered(difference);
  }

  // Closing.

  /**
   * Closes this side after the last reply, and gives the client time to read it. The session ends first, so a
   * client that sees the close no longer counts as a subscriber or as a redirect target for invalidations.
   */
  #end(): void {
    this.session.end();
    this.#closing = true;
    this.#endedAt = performance.now();
    this.#socket.end();
  }

  #destroy(): void {
    this.#closing = true;
    this.#socket.destroy();
    this.#onClose();
  }

  #onClose(): void {
    if (this.#socketClosed) return;
    this.#socketClosed = true;
    this.session.end();
    this.#closing = true;
    this.#messages = [];
    this.#messageBytes = 0;
    this.#following = [];
    this.#control.stop();
    this.#costly?.cancel();
    this.#host.scheduler.release(this.#flow);
    this.#output.clear();
    const writer = this.#writer;
    if (writer !== undefined) {
      this.#writer = undefined;
      writer.length = 0;
      this.#host.releaseWriter(writer);
    }
    this.#account();
    this.#host.closed(this);
  }

  log(level: LogLevel, event: string, fields: LogFields): void {
    this.#host.log.write(level, event, { client: this.session.id, address: this.session.address, ...fields });
  }
}
