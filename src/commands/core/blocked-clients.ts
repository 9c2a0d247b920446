/**
 * Clients that wait until one of their keys gets something (BLPOP and its like), in the order in which they came to this node.
 *
 * Nobody hands them anything: each tries its pop as a plain command. It does so when it comes first, and when this node is told that a
 * key has changed, wherever that was. Who came first at a key tries first, and when they got something the next one does. If there was
 * more, each that gets something lets two others try: a flood of elements finds its takers in a few round trips, and a single one does
 * not wake everybody. A word may be lost, so each key is also tried about once a second.
 *
 * Only those who want the same of a key stand in one queue. That the first found no list says nothing to who waits for a sorted set.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { NodeApi } from '../../node/api/api.ts';
import { type Message, type Subscriber, TOPIC_NODES, topicOfKey } from '../../node/api/pubsub.ts';
import type { ServerFacts } from './server-context.ts';
import type { Session } from './session.ts';

/** How often a key is tried without a word, milliseconds. */
const retryMs = 1000;
/** Queues that are tried so at once: where there are more, each waits longer. */
const retriesMax = 500;

/** A command that waits. */
export interface Waiter {
  readonly session: Session;
  readonly keys: readonly ByteString[];
  /** What it wants of its keys: where one finds nothing, neither would another with the same wish. */
  readonly wish: string;
  /** Monotonic milliseconds; Infinity for never. */
  readonly deadline: number;
  /** Tries to get something, in the order of the keys. `done` is given what answers it; undefined where there was nothing. */
  attempt(done: (answer: (() => void) | undefined) => void): void;
  /** Answers that it got nothing. @param isError CLIENT UNBLOCK wants an error */
  giveUp(isError: boolean): void;
}

interface Place {
  readonly waiter: Waiter;
  /** Names under which changes of its keys are told. */
  readonly names: readonly ByteString[];
  isTrying: boolean;
  /** A word came while it tried, perhaps too late for what it saw. */
  isCalled: boolean;
  /** It tries because another got something. */
  isNext: boolean;
  /** Its wait is over, by time or by an error. */
  end: 'nothing' | 'error' | undefined;
}

/** Who waits for one key. */
interface Line {
  /** By their wish; none is empty. */
  readonly queues: Map<string, Set<Place>>;
  /** Whether this node is told of changes of the key. */
  heard: 'no' | 'soon' | 'yes';
}

export class WaitingClients implements Subscriber {
  readonly #node: Pick<NodeApi, 'pubsub' | 'monotonic'>;
  readonly #facts: Pick<ServerFacts, 'poll'>;
  readonly #lines: Map<ByteString, Line> = new Map();
  readonly #places: Set<Place> = new Set();
  #isPolling = false;
  /** When a wait may be over, or a key is to be tried. */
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

  /** A key has changed. */
  take({ name }: Message): void {
    this.#callFirst([name]);
  }

  /** Lets the first of each queue at these keys try. */
  #callFirst(names: readonly ByteString[]): void {
    const queues = names.flatMap((name) => [...(this.#lines.get(name)?.queues.values() ?? [])]);
    this.#call(queues, 1, true);
  }

  /** Lets so many try of those who stood behind one that left. */
  #callNext({ names, waiter }: Place, count: number): void {
    const queues = names.map((name) => this.#lines.get(name)?.queues.get(waiter.wish) ?? []);
    this.#call(queues, count, false);
  }

  /** @param isNews what they see who try just now may be old; else those who come next are meant */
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
    // Who was called beside it may have left by now.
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

  /** What came before this node is told of changes was not told: one tries again then. */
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

  /** Nothing is answered to who tries just now: it may have got something. */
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

  /** @returns whether there is nothing left to look after */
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

  /** Tries the keys that were not tried longest, and forgets those that nobody waits for any more. */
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
      // Behind the others, for the next time.
      const line = this.#lines.get(name)!;
      this.#lines.delete(name);
      this.#lines.set(name, line);
    }
    this.#callFirst(names);
  }
}
