/**
 * The clients that are blocked on keys (BLPOP, XREAD and similar), queued in order of arrival at this node.
 *
 * Writers do not hand elements to blocked clients. Instead the client at the head of a queue retries its pop
 * as a non-blocking command: on arrival, and whenever any node announces a change of the key. After a success
 * the next client tries, and each further success wakes two more. So a burst of elements is consumed in a few
 * round trips, and a single element causes no thundering herd. Notifications may be lost, so each key is also
 * retried about once a second.
 *
 * A key has one queue for each kind of request: that one client found no list says nothing about a client
 * that waits for a sorted set.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { NodeApi } from '../../node/api/api.ts';
import { type Message, type Subscriber, TOPIC_NODES, topicOfKey } from '../../node/api/pubsub.ts';
import type { ServerFacts } from './server-context.ts';
import type { Session } from './session.ts';

/** The interval at which a key is retried without a notification, in milliseconds. */
const retryMs = 1000;
/** The most queues retried in one interval. With more queues, each is retried less often. */
const retriesMax = 500;

/** A blocked command. */
export interface Waiter {
  readonly session: Session;
  readonly keys: readonly ByteString[];
  /**
   * Identifies the request: if one waiter finds nothing at a key, so would every waiter with the same
   * `queueKey`.
   */
  readonly wish: string;
  /** Monotonic milliseconds; Infinity for never. */
  readonly deadline: number;
  /**
   * Tries the keys in order. `done` receives a function that sends the reply, or undefined if nothing was
   * found.
   */
  attempt(done: (answer: (() => void) | undefined) => void): void;
  /**
   * Sends the timeout reply.
   * @param isError send an error instead, for CLIENT UNBLOCK … ERROR
   */
  giveUp(isError: boolean): void;
}

interface Place {
  readonly waiter: Waiter;
  /** The topics on which changes of its keys are announced. */
  readonly names: readonly ByteString[];
  isTrying: boolean;
  /** A notification arrived during the attempt, which may have missed that change. */
  isCalled: boolean;
  /** The attempt was triggered by the departure of the waiter ahead. */
  isNext: boolean;
  /** Set once the wait has ended, by timeout or with an error. */
  end: 'nothing' | 'error' | undefined;
}

/** The waiters of one key. */
interface Line {
  /** By `Waiter.queueKey`. No queue is empty. */
  readonly queues: Map<string, Set<Place>>;
  /** Whether this node is subscribed to changes of the key. */
  heard: 'no' | 'soon' | 'yes';
}

export class WaitingClients implements Subscriber {
  readonly #node: Pick<NodeApi, 'pubsub' | 'monotonic'>;
  readonly #facts: Pick<ServerFacts, 'poll'>;
  readonly #lines: Map<ByteString, Line> = new Map();
  readonly #places: Set<Place> = new Set();
  #isPolling = false;
  /** The monotonic time of the next deadline or periodic retry. */
  #lookAt = 0;
  #retryAt = 0;

  constructor(node: Pick<NodeApi, 'pubsub' | 'monotonic'>, facts: Pick<ServerFacts, 'poll'>) {
    this.#node = node;
    this.#facts = facts;
  }

  enter(waiter: Waiter): void {
    const names = [...new Set(waiter.keys.map(topicOfKey))];
    const place: Place = { waiter, names, isTrying: false, isCalled: false, isNext: false, end: undefined };
    const { session, deadline, wish } = waiter;
    session.blocked = true;
    session.unblock = (isError) => this.#end(place, isError ? 'error' : 'nothing');
    this.#places.add(place);
    let isFirst = false;
    for (const name of names) {
      const line: Line = this.#lines.get(name) ?? { queues: new Map(), heard: 'no' };
      this.#lines.set(name, line);
      const queue = line.queues.get(wish) ?? new Set();
      line.queues.set(wish, queue.add(place));
      if (queue.size === 1) isFirst = true;
    }
    this.#lookAt = Math.min(this.#lookAt, deadline);
    if (!this.#isPolling) {
      this.#isPolling = true;
      this.#retryAt = this.#node.monotonic() + retryMs;
      this.#lookAt = Math.min(this.#retryAt, deadline);
      this.#facts.poll(() => this.#look());
    }
    if (isFirst) this.#try(place);
  }

  /** Handles the notification that a key has changed. */
  take({ name }: Message): void {
    this.#callFirst([name]);
  }

  /** Wakes the head of each queue of these keys. */
  #callFirst(names: readonly ByteString[]): void {
    const queues = names.flatMap((name) => [...(this.#lines.get(name)?.queues.values() ?? [])]);
    this.#call(queues, 1, true);
  }

  /** Wakes `count` waiters in each queue that a waiter has left. */
  #callNext({ names, waiter }: Place, count: number): void {
    const queues = names.map((name) => this.#lines.get(name)?.queues.get(waiter.wish) ?? []);
    this.#call(queues, count, false);
  }

  /**
   * Wakes the first `count` waiters of each queue.
   * @param isKeyChange if true, a waiter with an attempt in flight tries again, because it may have read
   *   stale data; if false, it is skipped
   */
  #call(queues: readonly Iterable<Place>[], count: number, isNews: boolean): void {
    const called = new Set<Place>();
    for (const queue of queues) {
      let left = count;
      for (const place of queue) {
        if (left === 0) break;
        if (place.isTrying && !isNews) continue;
        called.add(place);
        left--;
      }
    }
    for (const place of called) {
      if (place.isTrying) place.isCalled = true;
      else {
        place.isNext = !isNews;
        this.#try(place);
      }
    }
  }

  #try(place: Place): void {
    const { waiter } = place;
    // Waking another waiter may have removed this one.
    if (!this.#places.has(place)) return;
    if (waiter.session.closed) {
      this.#end(place, 'nothing');
      this.#callNext(place, 1);
      return;
    }
    place.isTrying = true;
    place.isCalled = false;
    waiter.attempt((answer) => {
      place.isTrying = false;
      if (answer !== undefined) {
        this.#leave(place);
        answer();
        this.#callNext(place, place.isNext ? 2 : 1);
      } else if (place.end !== undefined) this.#end(place, place.end);
      else if (place.isCalled) this.#try(place);
      else this.#listen(place);
    });
  }

  /**
   * Subscribes to the waiter's keys, and then retries, because changes before the subscription were not
   * announced.
   */
  #listen({ names }: Place): void {
    const unheard = names.filter((name) => this.#lines.get(name)?.heard === 'no');
    if (unheard.length === 0) return;
    const lines = unheard.map((name) => this.#lines.get(name)!);
    for (const line of lines) line.heard = 'soon';
    this.#node.pubsub.subscribe(TOPIC_NODES, unheard, this, (error) => {
      for (const line of lines) line.heard = error === undefined ? 'yes' : 'no';
      if (error === undefined) this.#callFirst(unheard);
    });
  }

  /**
   * Ends a wait. If an attempt is in flight the reply is deferred, because the attempt may have popped an
   * element.
   */
  #end(place: Place, end: 'nothing' | 'error'): void {
    place.end = end;
    if (place.isTrying) return;
    this.#leave(place);
    place.waiter.giveUp(end === 'error');
  }

  #leave(place: Place): void {
    const { session, wish } = place.waiter;
    this.#places.delete(place);
    session.blocked = false;
    session.unblock = undefined;
    for (const name of place.names) {
      const queues = this.#lines.get(name)?.queues;
      const queue = queues?.get(wish);
      if (queue?.delete(place) && queue.size === 0) queues!.delete(wish);
    }
  }

  /** Ends expired waits and runs the periodic retry. Returns true when polling can stop. */
  #look(): boolean {
    const now = this.#node.monotonic();
    if (now < this.#lookAt) return false;
    for (const place of this.#places) {
      const { session, deadline } = place.waiter;
      if (session.closed || now >= deadline) this.#end(place, 'nothing');
    }
    if (now >= this.#retryAt) this.#retry(now);
    this.#lookAt = this.#retryAt;
    for (const { waiter, end } of this.#places) {
      if (end === undefined) this.#lookAt = Math.min(this.#lookAt, waiter.deadline);
    }
    this.#isPolling = this.#lines.size > 0;
    return !this.#isPolling;
  }

  /** Retries the least recently tried keys, and drops the keys that have no waiters. */
  #retry(now: number): void {
    this.#retryAt = now + retryMs;
    const names: ByteString[] = [];
    let tries = 0;
    for (const [name, line] of this.#lines) {
      if (line.queues.size > 0) {
        if (tries < retriesMax) names.push(name);
        tries += line.queues.size;
      } else if (line.heard !== 'soon') {
        this.#lines.delete(name);
        if (line.heard === 'yes') this.#node.pubsub.unsubscribe(TOPIC_NODES, [name], this);
      }
    }
    for (const name of names) {
      // Move the key to the back, for round-robin order.
      const line = this.#lines.get(name)!;
      this.#lines.delete(name);
      this.#lines.set(name, line);
    }
    this.#callFirst(names);
  }
}
