/**
 * The clients that are blocked on keys (BLPOP, XREAD and similar). A key that has a log has one queue, at its leader, and the
 * clients of all nodes wait there (`leader-wait.ts`). This node then only watches their timeouts and connections.
 *
 * No leader can keep a client whose keys have no single log, have no majority, or may not share a transaction. Such clients, and
 * an XREAD of several groups, are queued in order of arrival at this node. The client at the head of a queue retries its pop
 * as a non-blocking command: on arrival, and whenever any node announces a change of the key. After a success
 * the next client tries, and each further success wakes two more. So a burst of elements is consumed in a few
 * round trips, and a single element causes no thundering herd. Notifications may be lost, so each key is also
 * retried about once a second, and when a node fails, returns, joins or leaves.
 *
 * A key has one queue for each kind of request: that one client found no list says nothing about a client
 * that waits for a sorted set.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { NodeApi } from '../../node/api/api.ts';
import type { KeyWait } from '../../node/api/key-wait.ts';
import { type Message, type Subscriber, TOPIC_NODES, topicOfKey } from '../../node/api/pubsub.ts';
import type { ServerContext } from '../server/server-context.ts';
import type { Session } from '../session/session.ts';
import { AwaitedKeys } from './awaited-keys.ts';

/** The interval at which a key is retried without a notification, in milliseconds. */
const retryMs = 1000;
/** The most queues retried in one interval. With more queues, each is retried less often. */
const retriesMax = 500;
/** How long a client waits before it asks its leader again, if the leader could not keep it. */
const leaderRetryMs = 3000;

/** A blocked command. */
export interface Waiter {
  readonly session: Session;
  readonly keys: readonly ByteString[];
  /**
   * Identifies the request: if one waiter finds nothing at a key, so would every waiter with the same
   * `queueKey`.
   */
  readonly queueKey: string;
  /** It takes nothing from its keys, as XREAD. */
  readonly isRead: boolean;
  /** Monotonic milliseconds; Infinity for never. */
  readonly deadline: number;
  /**
   * Tries the keys in order. `done` receives a function that sends the reply, or undefined if nothing was
   * found.
   */
  attempt(done: (answer: (() => void) | undefined) => void): void;
  mayWaitAtLeader(): boolean;
  /** Returns true if the policy of a key has changed since the latest `waitAtLeader`, whose request carries the former one. */
  hasOutdatedPolicy(): boolean;
  /**
   * Like `attempt`, but `done` is called only once the leader has served the command, or the wait has ended.
   * @returns the wait, to withdraw it
   */
  waitAtLeader(done: (answer: (() => void) | undefined) => void): KeyWait;
  /**
   * Sends the timeout reply.
   * @param isError send an error instead, for CLIENT UNBLOCK … ERROR
   */
  giveUp(isError: boolean): void;
}

interface WaitEntry {
  readonly waiter: Waiter;
  readonly session: Session;
  /** The topics on which changes of its keys are announced. */
  readonly topics: readonly ByteString[];
  /** Set while it waits at a leader. Its session is then trying, and it is in no queue. */
  wait: KeyWait | undefined;
  /** It does not move from the queues to a leader before this monotonic time. */
  leaderAt: number;
  /** An attempt has found nothing. */
  hasWaited: boolean;
  /** A notification arrived during the attempt, which may have missed that change. */
  isNotified: boolean;
  /** The attempt was triggered by the departure of the waiter ahead. */
  isSuccessor: boolean;
  /** Set once the wait has ended, by timeout or with an error. */
  end: 'nothing' | 'error' | undefined;
}

/** The waiters of one key. */
interface KeyWaiters {
  /** By `Waiter.queueKey`. No queue is empty. */
  readonly queues: Map<string, Set<WaitEntry>>;
  /** Whether this node is subscribed to changes of the key. */
  subscribed: 'no' | 'soon' | 'yes';
}

type BlockingNode = Pick<NodeApi, 'pubsub' | 'monotonic' | 'mayCrossSlots' | 'onMetadata'>;

export class BlockedClients implements Subscriber {
  readonly #node: BlockingNode;
  readonly #server: Pick<ServerContext, 'poll'>;
  readonly #byTopic: Map<ByteString, KeyWaiters> = new Map();
  readonly #entries: Set<WaitEntry> = new Set();
  readonly #awaited: AwaitedKeys;
  #isPolling = false;
  /** The monotonic time of the next deadline or periodic retry. */
  #pollAt = 0;
  #retryAt = 0;
  /** `pubsub.viewChanges` at the last periodic retry. */
  #viewChanges = 0;

  constructor(node: BlockingNode, server: Pick<ServerContext, 'poll'>) {
    this.#node = node;
    this.#server = server;
    this.#awaited = new AwaitedKeys(node);
    node.onMetadata(() => {
      for (const { waiter, wait } of this.#entries)
        if (wait !== undefined && waiter.hasOutdatedPolicy()) wait.withdraw();
    });
  }

  enter(waiter: Waiter): void {
    const topics = [...new Set(waiter.keys.map(topicOfKey))];
    const { session, deadline } = waiter;
    const entry: WaitEntry = {
      waiter,
      session,
      topics,
      wait: undefined,
      leaderAt: 0,
      hasWaited: false,
      isNotified: false,
      isSuccessor: false,
      end: undefined,
    };
    session.blocked = true;
    session.unblock = (isError) => {
      // A queued client that has disconnected leaves at its turn, so that it passes a notification on to the next.
      if (!session.closed || entry.wait !== undefined) this.#end(entry, isError ? 'error' : 'nothing');
    };
    this.#entries.add(entry);
    this.#pollAt = Math.min(this.#pollAt, deadline);
    if (!this.#isPolling) {
      this.#isPolling = true;
      this.#viewChanges = this.#node.pubsub.viewChanges;
      this.#retryAt = this.#node.monotonic() + retryMs;
      this.#pollAt = Math.min(this.#retryAt, deadline);
      this.#server.poll(() => this.#poll());
    }
    if (waiter.mayWaitAtLeader()) this.#waitAtLeader(entry);
    else this.#enqueue(entry);
  }

  #enqueue(entry: WaitEntry): void {
    const { queueKey } = entry.waiter;
    let isFirst = false;
    for (const name of entry.topics) {
      const waiters: KeyWaiters = this.#byTopic.getOrInsertComputed(name, () => ({
        queues: new Map(),
        subscribed: 'no',
      }));
      const queue = waiters.queues.getOrInsert(queueKey, new Set()).add(entry);
      if (queue.size === 1) isFirst = true;
    }
    if (isFirst) this.#try(entry);
  }

  #dequeue(entry: WaitEntry): void {
    const { queueKey } = entry.waiter;
    for (const name of entry.topics) {
      const queues = this.#byTopic.get(name)?.queues;
      const queue = queues?.get(queueKey);
      if (queue?.delete(entry) && queue.size === 0) queues!.delete(queueKey);
    }
  }

  #waitAtLeader(entry: WaitEntry): void {
    const { waiter, session } = entry;
    let isOver = false;
    session.isTrying = true;
    const wait = waiter.waitAtLeader((answer) => {
      // If this node has withdrawn the wait, as for a change of policy, the leader may take it again at once.
      const wasWithdrawn = entry.wait?.isWithdrawn === true;
      isOver = true;
      session.isTrying = false;
      entry.wait = undefined;
      if (answer !== undefined) {
        this.#remove(entry);
        answer();
        this.#invalidateReply(entry);
      } else if (entry.end !== undefined) this.#end(entry, entry.end);
      else if (wasWithdrawn && waiter.mayWaitAtLeader()) this.#waitAtLeader(entry);
      else {
        entry.leaderAt = this.#node.monotonic() + leaderRetryMs;
        this.#enqueue(entry);
      }
    });
    if (isOver) return;
    entry.wait = wait;
    wait.onParked = () => {
      entry.hasWaited = true;
      this.#awaited.add(waiter.keys);
    };
  }

  /** Handles the notification that a key has changed. */
  take({ name }: Message): void {
    this.#wakeHeads([name]);
  }

  /** Wakes the head of each queue of these keys. */
  #wakeHeads(topics: readonly ByteString[]): void {
    const queues = topics.flatMap((name) => [...(this.#byTopic.get(name)?.queues.values() ?? [])]);
    this.#wake(queues, 1, true);
  }

  /** Wakes `count` waiters in each queue that a waiter has left. */
  #wakeNext({ topics, waiter }: WaitEntry, count: number): void {
    const queues = topics.map((name) => this.#byTopic.get(name)?.queues.get(waiter.queueKey) ?? []);
    this.#wake(queues, count, false);
  }

  /**
   * Wakes the first `count` waiters of each queue.
   * @param isKeyChange if true, a waiter with an attempt in flight tries again, because it may have read
   *   stale data; if false, it is skipped
   */
  #wake(queues: readonly Iterable<WaitEntry>[], count: number, isKeyChange: boolean): void {
    const woken = new Set<WaitEntry>();
    for (const queue of queues) {
      let remaining = count;
      for (const entry of queue) {
        if (remaining === 0) break;
        if (entry.session.isTrying && !isKeyChange) continue;
        woken.add(entry);
        remaining--;
      }
    }
    for (const entry of woken) {
      if (entry.session.isTrying) entry.isNotified = true;
      else {
        entry.isSuccessor = !isKeyChange;
        this.#try(entry);
      }
    }
  }

  #try(entry: WaitEntry): void {
    const { waiter, session } = entry;
    // Waking another waiter may have removed this one.
    if (!this.#entries.has(entry) || entry.wait !== undefined) return;
    if (session.closed) {
      this.#end(entry, 'nothing');
      this.#wakeNext(entry, 1);
      return;
    }
    session.isTrying = true;
    entry.isNotified = false;
    waiter.attempt((answer) => {
      session.isTrying = false;
      if (answer !== undefined) {
        this.#remove(entry);
        answer();
        this.#invalidateReply(entry);
        this.#wakeNext(entry, entry.isSuccessor ? 2 : 1);
      } else if (entry.end !== undefined) this.#end(entry, entry.end);
      else {
        entry.hasWaited = true;
        if (entry.isNotified) this.#try(entry);
        else this.#subscribe(entry);
      }
    });
  }

  /**
   * Subscribes to the waiter's keys, and then retries, because changes before the subscription were not
   * announced.
   */
  #subscribe({ topics }: WaitEntry): void {
    const unsubscribed = topics.filter((name) => this.#byTopic.get(name)?.subscribed === 'no');
    if (unsubscribed.length === 0) return;
    const keyWaiters = unsubscribed.map((name) => this.#byTopic.get(name)!);
    for (const waiters of keyWaiters) waiters.subscribed = 'soon';
    this.#node.pubsub.subscribe(TOPIC_NODES, unsubscribed, this, (error) => {
      for (const waiters of keyWaiters) waiters.subscribed = error === undefined ? 'yes' : 'no';
      if (error === undefined) this.#wakeHeads(unsubscribed);
    });
  }

  /**
   * Ends a wait. If an attempt is in flight the reply is deferred, because the attempt may have popped an
   * element.
   */
  #end(entry: WaitEntry, end: 'nothing' | 'error'): void {
    const { session } = entry;
    entry.end = end;
    if (session.isTrying) {
      entry.wait?.withdraw();
      return;
    }
    const { wait } = session;
    this.#remove(entry);
    // See `Session.wait`.
    if (session.isDureClient && wait !== undefined) {
      wait.timedOutAt = this.#node.monotonic();
      session.wait = wait;
    }
    entry.waiter.giveUp(end === 'error');
    this.#invalidateReply(entry);
  }

  /**
   * Keeps a tracking client from caching the reply of a read that has waited. The keys are tracked from the start of the read,
   * and a write during the wait ends that. Its invalidation precedes the reply, and no later write would be reported.
   */
  #invalidateReply({ waiter, session, hasWaited }: WaitEntry): void {
    if (hasWaited && waiter.isRead) for (const key of waiter.keys) session.tracking?.invalidate(key);
  }

  #remove(entry: WaitEntry): void {
    const { session } = entry;
    this.#entries.delete(entry);
    session.blocked = false;
    session.unblock = undefined;
    session.wait = undefined;
    this.#dequeue(entry);
  }

  /** Ends expired waits and runs the periodic retry. Returns true when polling can stop. */
  #poll(): boolean {
    const now = this.#node.monotonic();
    if (this.#viewChanges !== this.#node.pubsub.viewChanges) this.#retryAt = now;
    else if (now < this.#pollAt) return false;
    for (const entry of this.#entries) {
      const { session, deadline } = entry.waiter;
      if (session.closed || now >= deadline) this.#end(entry, 'nothing');
    }
    if (now >= this.#retryAt) this.#retry(now);
    this.#pollAt = this.#retryAt;
    for (const { waiter, end } of this.#entries) {
      if (end === undefined) this.#pollAt = Math.min(this.#pollAt, waiter.deadline);
    }
    this.#isPolling = this.#byTopic.size + this.#entries.size + this.#awaited.size > 0;
    return !this.#isPolling;
  }

  /** Retries the least recently tried keys, and drops the keys that have no waiters. */
  #retry(now: number): void {
    this.#retryAt = now + retryMs;
    this.#viewChanges = this.#node.pubsub.viewChanges;
    const { mayCrossSlots } = this.#node;
    for (const entry of this.#entries) {
      // After a change to the mode `split`, the wait must not keep loans at the wide leader.
      if (!mayCrossSlots && entry.wait !== undefined && !entry.waiter.mayWaitAtLeader())
        entry.wait.withdraw();
      if (entry.session.isTrying || now < entry.leaderAt || !entry.waiter.mayWaitAtLeader()) continue;
      this.#dequeue(entry);
      this.#waitAtLeader(entry);
    }
    this.#awaited.retain(new Set(this.#entries.values().flatMap(({ waiter }) => waiter.keys)));
    const topics: ByteString[] = [];
    let tries = 0;
    for (const [name, waiters] of this.#byTopic) {
      if (waiters.queues.size > 0) {
        if (tries < retriesMax) topics.push(name);
        tries += waiters.queues.size;
      } else if (waiters.subscribed !== 'soon') {
        this.#byTopic.delete(name);
        if (waiters.subscribed === 'yes') this.#node.pubsub.unsubscribe(TOPIC_NODES, [name], this);
      }
    }
    for (const name of topics) {
      // Move the key to the back, for round-robin order.
      const waiters = this.#byTopic.get(name)!;
      this.#byTopic.delete(name);
      this.#byTopic.set(name, waiters);
    }
    this.#wakeHeads(topics);
  }
}
