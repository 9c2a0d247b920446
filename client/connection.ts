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
import { writeArrayHeader, writeBulk, writeBulkText } from '../src/resp/encoder.ts';
import { type ReplyLimits, ReplyParser } from '../src/resp/reply-parser.ts';
import { ErrorReply, PushReply, type RespValue } from '../src/resp/value.ts';
import { Fifo } from './fifo.ts';
import type { Dial, Pipe, PipeEvents } from './socket.ts';

/** A command argument. Strings are sent as UTF-8. */
export type Word = string | Uint8Array;

/** A request and the callbacks for its result. At most one of `replied` and `lost` is called, once. */
export interface Exchange {
  readonly words: readonly Word[];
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
export type Handshake = readonly (readonly Word[])[];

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
const answers: ReadonlySet<string> = new Set(['subscribe', 'psubscribe', 'unsubscribe', 'punsubscribe']);

function isAnswer({ items: [kind] }: PushReply): boolean {
  return kind instanceof Uint8Array && answers.has(utf8Text(kind));
}

const now = (): number => performance.now();

export class Connection implements PipeEvents {
  ready = false;
  readonly #pipe: Pipe;
  readonly #limits: ConnectionLimits;
  readonly #events: ConnectionEvents;
  readonly #parser: ReplyParser;
  readonly #handshake: Handshake;
  readonly #underWay: Fifo<Exchange> = new Fifo();
  readonly #writer: ByteWriter = new ByteWriter(4096);
  #outbox: Exchange[] = [];
  #outboxBytes = 0;
  #flushWaits = false;
  #pipeFull = false;
  #closed = false;
  #reason = '';
  #code: string | undefined;
  /** When bytes last arrived, or when the connection last went from idle to busy if that is later. */
  #heardAt = now();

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
    this.#pipe = dial(host, port, this);
  }

  /** Number of requests in the outbox and in flight. */
  get load(): number {
    return this.#underWay.length + this.#outbox.length;
  }

  /**
   * Queues a request, to be written at the end of the event-loop iteration. Returns false if the connection
   * is full or closed.
   */
  send(exchange: Exchange): boolean {
    const { inFlightMax, outboxBytesMax } = this.#limits;
    if (this.#closed || this.load >= inFlightMax) return false;
    const bytes = bytesOfWords(exchange.words);
    // An oversized request is accepted if the outbox is empty.
    if (this.#outboxBytes > 0 && this.#outboxBytes + bytes > outboxBytesMax) return false;
    this.#outboxBytes += bytes;
    this.#outbox.push(exchange);
    if (!this.#flushWaits && !this.#pipeFull) {
      this.#flushWaits = true;
      setImmediate(this.#flush);
    }
    return true;
  }

  readonly #flush = (): void => {
    this.#flushWaits = false;
    if (this.#closed || this.#pipeFull || this.#outbox.length === 0) return;
    const outbox = this.#outbox;
    this.#outbox = [];
    this.#outboxBytes = 0;
    if (this.#underWay.length === 0) this.#heardAt = now();
    for (const exchange of outbox) {
      if (exchange.settled) continue;
      exchange.sending();
      encodeRequest(this.#writer, exchange.words);
      this.#underWay.push(exchange);
    }
    if (this.#writer.length > 0) this.#pipeFull = !this.#pipe.write(this.#writer.take());
  };

  /** Checks timeouts and pings an idle connection. Called periodically. */
  check(time: number): void {
    if (this.#closed) return;
    const silentMs = time - this.#heardAt;
    if (!this.ready) {
      if (silentMs > this.#limits.connectTimeoutMs) this.close('no answer to the handshake');
    } else if (this.load > 0) {
      if (silentMs > this.#limits.silenceMsMax) this.close(`silent for ${Math.round(silentMs)} ms`);
    } else if (silentMs > this.#limits.pingIntervalMs) {
      this.send(new Internal(['PING'], () => {}));
    }
  }

  /** Closes the connection immediately. Pending requests are reported as lost. */
  close(reason: string, code?: string): void {
    if (this.#closed) return;
    this.#reason = reason;
    this.#code = code;
    this.#pipe.destroy();
    this.#end();
  }

  // `TransportEvents` implementation.

  opened(): void {
    let left = this.#handshake.length;
    for (const words of this.#handshake) {
      const taken = this.send(
        new Internal(words, (reply) => {
          left -= 1;
          if (reply instanceof ErrorReply) this.close(reply.text, reply.code);
          else if (left === 0 && !this.#closed) {
            this.ready = true;
            this.#events.ready(this);
          }
        }),
      );
      if (!taken) this.close('the handshake exceeds the connection limits');
    }
    this.#flush();
  }

  data(chunk: Uint8Array): void {
    if (this.#closed) return;
    this.#heardAt = now();
    this.#parser.push(chunk);
    try {
      for (;;) {
        const reply = this.#parser.next();
        if (reply === undefined || this.#closed) return;
        if (reply instanceof PushReply && !isAnswer(reply)) {
          this.#events.pushed(reply);
          continue;
        }
        const exchange = this.#underWay.shift();
        if (exchange !== undefined) {
          if (!exchange.settled) exchange.replied(reply);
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
    this.#pipeFull = false;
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
      const exchange = this.#underWay.shift();
      if (exchange === undefined) break;
      if (!exchange.settled) exchange.lost(true, this.#reason);
    }
    for (const exchange of this.#outbox) if (!exchange.settled) exchange.lost(false, this.#reason);
    this.#outbox = [];
  }
}

/**
 * A request issued by the client itself, such as a handshake command or PING. It is not retried or counted as
 * a call.
 */
export class Internal implements Exchange {
  readonly settled = false;
  readonly words: readonly Word[];
  readonly replied: (reply: RespValue) => void;
  readonly lost: (sent: boolean, reason: string) => void;

  constructor(
    words: readonly Word[],
    replied: (reply: RespValue) => void,
    lost: (sent: boolean, reason: string) => void = () => {},
  ) {
    this.words = words;
    this.replied = replied;
    this.lost = lost;
  }

  sending(): void {}
}

function bytesOfWords(words: readonly Word[]): number {
  let bytes = 0;
  for (const word of words) bytes += word.length + 16;
  return bytes;
}

function encodeRequest(writer: ByteWriter, words: readonly Word[]): void {
  writeArrayHeader(writer, words.length);
  for (const word of words) {
    if (typeof word === 'string') writeBulkText(writer, word);
    else writeBulk(writer, word);
  }
}
