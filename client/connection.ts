/**
 * A pipelined connection to a node. Requests are written once per event-loop iteration, and replies are
 * matched in FIFO order.
 *
 * A request waits in the outbox until the end of the iteration, and is in flight from the write until its
 * reply. When the connection breaks, requests in the outbox were certainly not sent, and the outcome of those
 * in flight is unknown.
 *
 * A connection that stays silent while replies are due, or does not answer an idle PING, is treated as
 * half-open (a frozen node, a network partition) and closed.
 */

import { ByteWriter, utf8Text } from '../src/base/bytes.ts';
import { Fifo } from '../src/base/fifo.ts';
import { writeArrayHeader, writeBulk, writeBulkText } from '../src/resp/encoder.ts';
import { type ReplyLimits, ReplyParser } from '../src/resp/reply-parser.ts';
import { ErrorReply, PushReply, type RespValue } from '../src/resp/value.ts';
import type { Dial, Transport, TransportEvents } from './socket.ts';

/** A command argument. Strings are sent as UTF-8. */
export type Argument = string | Uint8Array;

/** A request and the callbacks for its result. At most one of `replied` and `lost` is called, once. */
export interface PendingRequest {
  readonly args: readonly Argument[];
  /**
   * True if the caller no longer wants the reply: the request need not be sent, and its reply is discarded.
   */
  readonly settled: boolean;
  /** Called just before the request is written. */
  sending(): void;
  replied(reply: RespValue): void;
  /**
   * Called when the connection closes.
   * @param sent true if the request may have reached the node
   */
  lost(sent: boolean, reason: string): void;
}

export interface ConnectionLimits {
  /** Maximum number of requests in the outbox and in flight. */
  readonly inFlightMax: number;
  /** Maximum size of the outbox. */
  readonly outboxBytesMax: number;
  /** Time limit for connecting and completing the handshake. */
  readonly connectTimeoutMs: number;
  /** Idle time after which a PING is sent. */
  readonly pingIntervalMs: number;
  /** The connection is closed if replies are due and nothing arrives for this long. */
  readonly silenceMsMax: number;
  readonly reply: ReplyLimits;
}

/** Commands sent on a new connection before any request. */
export type Handshake = readonly (readonly Argument[])[];

export interface ConnectionEvents {
  ready(connection: Connection): void;
  /**
   * Called after `ready`, or instead of it. `code` is the prefix of the error reply that caused the close, or
   * `protocol`.
   */
  closed(connection: Connection, reason: string, code: string | undefined): void;
  /** Called for an out-of-band RESP3 push message. */
  pushed(message: PushReply): void;
}

/**
 * Push messages that are the reply to a request. SUBSCRIBE and its relatives send exactly one when given a
 * single name.
 */
const replyPushKinds: ReadonlySet<string> = new Set([
  'subscribe',
  'psubscribe',
  'unsubscribe',
  'punsubscribe',
]);

function isReplyPush({ items: [kind] }: PushReply): boolean {
  return kind instanceof Uint8Array && replyPushKinds.has(utf8Text(kind));
}

const now = (): number => performance.now();

export class Connection implements TransportEvents {
  ready = false;
  readonly #transport: Transport;
  readonly #limits: ConnectionLimits;
  readonly #events: ConnectionEvents;
  readonly #parser: ReplyParser;
  readonly #handshake: Handshake;
  readonly #inFlight: Fifo<PendingRequest> = new Fifo();
  readonly #writer: ByteWriter = new ByteWriter(4096);
  #outbox: PendingRequest[] = [];
  #outboxBytes = 0;
  #isFlushScheduled = false;
  #isTransportFull = false;
  #closed = false;
  #reason = '';
  #code: string | undefined;
  /** When bytes last arrived, or when the connection last went from idle to busy if that is later. */
  #lastActivityAt = now();

  constructor(
    dial: Dial,
    host: string,
    port: number,
    handshake: Handshake,
    limits: ConnectionLimits,
    events: ConnectionEvents,
  ) {
    this.#handshake = handshake;
    this.#limits = limits;
    this.#events = events;
    this.#parser = new ReplyParser(limits.reply);
    this.#transport = dial(host, port, this);
  }

  /** Number of requests in the outbox and in flight. */
  get load(): number {
    return this.#inFlight.length + this.#outbox.length;
  }

  /**
   * Queues a request, to be written at the end of the event-loop iteration. Returns false if the connection
   * is full or closed.
   */
  send(request: PendingRequest): boolean {
    const { inFlightMax, outboxBytesMax } = this.#limits;
    if (this.#closed || this.load >= inFlightMax) return false;
    const bytes = estimateBytes(request.args);
    // An oversized request is accepted if the outbox is empty.
    if (this.#outboxBytes > 0 && this.#outboxBytes + bytes > outboxBytesMax) return false;
    this.#outboxBytes += bytes;
    this.#outbox.push(request);
    if (!this.#isFlushScheduled && !this.#isTransportFull) {
      this.#isFlushScheduled = true;
      setImmediate(this.#flush);
    }
    return true;
  }

  readonly #flush = (): void => {
    this.#isFlushScheduled = false;
    if (this.#closed || this.#isTransportFull || this.#outbox.length === 0) return;
    const outbox = this.#outbox;
    this.#outbox = [];
    this.#outboxBytes = 0;
    if (this.#inFlight.length === 0) this.#lastActivityAt = now();
    for (const request of outbox) {
      if (request.settled) continue;
      request.sending();
      encodeRequest(this.#writer, request.args);
      this.#inFlight.push(request);
    }
    if (this.#writer.length > 0) this.#isTransportFull = !this.#transport.write(this.#writer.take());
  };

  /** Checks timeouts and pings an idle connection. Called periodically. */
  check(time: number): void {
    if (this.#closed) return;
    const silentMs = time - this.#lastActivityAt;
    if (!this.ready) {
      if (silentMs > this.#limits.connectTimeoutMs) this.close('no answer to the handshake');
    } else if (this.load > 0) {
      if (silentMs > this.#limits.silenceMsMax) this.close(`silent for ${Math.round(silentMs)} ms`);
    } else if (silentMs > this.#limits.pingIntervalMs) {
      this.send(new InternalRequest(['PING'], () => {}));
    }
  }

  /** Closes the connection immediately. Pending requests are reported as lost. */
  close(reason: string, code?: string): void {
    if (this.#closed) return;
    this.#reason = reason;
    this.#code = code;
    this.#transport.destroy();
    this.#end();
  }

  // `TransportEvents` implementation.

  opened(): void {
    let left = this.#handshake.length;
    for (const args of this.#handshake) {
      const accepted = this.send(
        new InternalRequest(args, (reply) => {
          left -= 1;
          if (reply instanceof ErrorReply) this.close(reply.text, reply.code);
          else if (left === 0 && !this.#closed) {
            this.ready = true;
            this.#events.ready(this);
          }
        }),
      );
      if (!accepted) this.close('the handshake exceeds the connection limits');
    }
    this.#flush();
  }

  data(chunk: Uint8Array): void {
    if (this.#closed) return;
    this.#lastActivityAt = now();
    this.#parser.push(chunk);
    try {
      for (;;) {
        const reply = this.#parser.next();
        if (reply === undefined || this.#closed) return;
        if (reply instanceof PushReply && !isReplyPush(reply)) {
          this.#events.pushed(reply);
          continue;
        }
        const request = this.#inFlight.shift();
        if (request !== undefined) {
          if (!request.settled) request.replied(reply);
        } else if (reply instanceof ErrorReply) {
          // A node at its connection limit sends an unsolicited error and closes.
          this.close(reply.text, reply.code);
        } else this.close('unsolicited reply');
      }
    } catch (error) {
      this.close(error instanceof Error ? error.message : String(error), 'protocol');
    }
  }

  drained(): void {
    this.#isTransportFull = false;
    this.#flush();
  }

  closed(reason: string): void {
    if (this.#closed) return;
    this.#reason = reason;
    this.#end();
  }

  #end(): void {
    this.#closed = true;
    this.ready = false;
    // Report the closed connection first, so that its requests are not retried on it.
    this.#events.closed(this, this.#reason, this.#code);
    for (;;) {
      const request = this.#inFlight.shift();
      if (request === undefined) break;
      if (!request.settled) request.lost(true, this.#reason);
    }
    for (const request of this.#outbox) if (!request.settled) request.lost(false, this.#reason);
    this.#outbox = [];
  }
}

/**
 * A request issued by the client itself, such as a handshake command or PING. It is not retried or counted as
 * a call.
 */
export class InternalRequest implements PendingRequest {
  readonly settled = false;
  readonly args: readonly Argument[];
  readonly replied: (reply: RespValue) => void;
  readonly lost: (sent: boolean, reason: string) => void;

  constructor(
    args: readonly Argument[],
    replied: (reply: RespValue) => void,
    lost: (sent: boolean, reason: string) => void = () => {},
  ) {
    this.args = args;
    this.replied = replied;
    this.lost = lost;
  }

  sending(): void {}
}

function estimateBytes(args: readonly Argument[]): number {
  let bytes = 0;
  for (const arg of args) bytes += arg.length + 16;
  return bytes;
}

function encodeRequest(writer: ByteWriter, args: readonly Argument[]): void {
  writeArrayHeader(writer, args.length);
  for (const arg of args) {
    if (typeof arg === 'string') writeBulkText(writer, arg);
    else writeBulk(writer, arg);
  }
}
