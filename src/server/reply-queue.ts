/**
 * Orders replies. A connection's commands run concurrently and finish in any order, but their replies are
 * sent in request order.
 *
 * Each command gets a `Ticket`, which holds its reply until the earlier ones are sent. Tickets are pooled
 * together with their callback (`complete`), so in steady state a command allocates no object, promise or
 * closure here.
 */

import { assert } from '../base/assert.ts';
import { replyBytes } from '../commands/monitoring/call-size.ts';
import type { RespValue } from '../resp/value.ts';

/** Unused, or its command is being dispatched, so a completion now is synchronous. */
const DISPATCHING = 0;
/** Queued, with its command in flight. */
const WAITING = 1;
/** Completed. If still queued, it waits for an earlier ticket. */
const ANSWERED = 2;

export type Protocol = 2 | 3;

/** A reply, or `undefined` if the client wants none. */
export type Reply = RespValue | undefined;

/** Receives the replies in order. Implemented by the connection. */
export interface ReplySink {
  /** The client's current protocol version. */
  readonly protocol: Protocol;
  /** Writes a reply in the protocol that was in use when its command completed. */
  reply(value: RespValue, protocol: Protocol): void;
  /** The same for a reply that was queued; `arrivedAt` is the value passed to `settle`. */
  replyLate(value: RespValue, protocol: Protocol, arrivedAt: number): void;
  /** Called when the queue has shrunk, even if no reply was written. */
  progressed(): void;
  /** Called when `heldBytes` has grown. */
  held(): void;
}

export class Ticket {
  /** Must be called once, with the reply. */
  readonly complete: (value: Reply) => void;
  state: number = DISPATCHING;
  /** The reply, or a callback to run once all earlier replies are sent. */
  value: Reply | (() => void) = undefined;
  protocol: Protocol = 2;
  arrivedAt = 0;
  /** Its part of `ReplyQueue.heldBytes`. */
  heldBytes = 0;
  /** The owning queue; undefined while pooled. */
  queue: ReplyQueue | undefined = undefined;
  next: Ticket | undefined = undefined;

  constructor() {
    this.complete = (value) => {
      assert(this.queue !== undefined, 'a command completes once');
      this.queue.completed(this, value);
    };
  }
}

const freeTicketsMax = 8192;
/** The limits on the commands in flight bound smaller replies. */
const countedBytesMin = 16 * 1024;

/** Free tickets of all connections of a server. */
export class TicketPool {
  #first: Ticket | undefined;
  #count = 0;

  acquire(): Ticket {
    const ticket = this.#first;
    if (ticket === undefined) return new Ticket();
    this.#first = ticket.next;
    this.#count--;
    ticket.next = undefined;
    return ticket;
  }

  release(ticket: Ticket): void {
    ticket.state = DISPATCHING;
    ticket.value = undefined;
    ticket.queue = undefined;
    ticket.next = undefined;
    if (this.#count >= freeTicketsMax) return;
    ticket.next = this.#first;
    this.#first = ticket;
    this.#count++;
  }
}

export class ReplyQueue {
  /** Number of commands in flight, plus completed ones that wait for an earlier one. */
  length = 0;
  /** The size of the large replies that wait for an earlier one. */
  heldBytes = 0;
  readonly #pool: TicketPool;
  readonly #sink: ReplySink;
  #first: Ticket | undefined;
  #last: Ticket | undefined;
  /** A ticket for the next command. A ticket that completed synchronously returns here. */
  #spare: Ticket | undefined;

  constructor(pool: TicketPool, sink: ReplySink) {
    this.#pool = pool;
    this.#sink = sink;
  }

  /** Returns a ticket for the next command. `settle` must be called after dispatching it. */
  open(): Ticket {
    let ticket = this.#spare;
    if (ticket === undefined) {
      ticket = this.#pool.acquire();
      ticket.queue = this;
    } else {
      this.#spare = undefined;
    }
    ticket.state = DISPATCHING;
    return ticket;
  }

  /**
   * Called after the ticket's command was dispatched. A synchronous reply is written or copied here.
   *
   * @param arrivedAt the command's arrival time, for `replyLate`
   * @returns true if it completed synchronously and its reply, if any, went to the sink
   */
  settle(ticket: Ticket, arrivedAt: number): boolean {
    if (ticket.state === DISPATCHING) {
      ticket.state = WAITING;
    } else if (this.#first === undefined) {
      const value = ticket.value as Reply;
      ticket.value = undefined;
      this.#spare = ticket;
      if (value !== undefined) this.#sink.reply(value, ticket.protocol);
      return true;
    } else if (ticket.value instanceof Uint8Array) {
      // The next command may overwrite this memory.
      ticket.value = new Uint8Array(ticket.value);
    }
    ticket.arrivedAt = arrivedAt;
    this.#append(ticket);
    return false;
  }

  #append(ticket: Ticket): void {
    if (this.#last === undefined) this.#first = ticket;
    else this.#last.next = ticket;
    this.#last = ticket;
    this.length++;
  }

  /** Runs `callback` once all currently pending replies have been sent. */
  follow(callback: () => void): void {
    if (this.#first === undefined) {
      callback();
      return;
    }
    const ticket = this.#pool.acquire();
    ticket.queue = this;
    ticket.state = ANSWERED;
    ticket.value = callback;
    this.#append(ticket);
  }

  /** Called by the ticket. */
  completed(ticket: Ticket, value: Reply): void {
    assert(ticket.state !== ANSWERED, 'a command completes once');
    const waited = ticket.state === WAITING;
    ticket.state = ANSWERED;
    ticket.value = value;
    ticket.protocol = this.#sink.protocol;
    if (waited && ticket === this.#first) this.#drain();
    else if (this.#first !== undefined && value !== undefined)
      this.#hold(ticket, Math.ceil(replyBytes(value)));
  }

  #hold(ticket: Ticket, bytes: number): void {
    if (bytes < countedBytesMin) return;
    ticket.heldBytes = bytes;
    this.heldBytes += bytes;
    this.#sink.held();
  }

  #drain(): void {
    let ticket = this.#first;
    while (ticket !== undefined && ticket.state === ANSWERED) {
      const next: Ticket | undefined = ticket.next;
      const { value, protocol, arrivedAt } = ticket;
      this.length--;
      this.heldBytes -= ticket.heldBytes;
      ticket.heldBytes = 0;
      this.#first = next;
      if (next === undefined) this.#last = undefined;
      this.#pool.release(ticket);
      if (typeof value === 'function') value();
      else if (value !== undefined) this.#sink.replyLate(value, protocol, arrivedAt);
      ticket = next;
    }
    this.#sink.progressed();
  }
}
