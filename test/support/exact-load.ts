/**
 * A load of counters, locks and queues whose results are checked exactly. Its clients never retry, and any error reply
 * or lost connection is a failure, so a node's clients must be detached before that node fails.
 */

import assert from 'node:assert/strict';
import { utf8Text } from '../../src/base/bytes.ts';
import { ErrorReply, type RespValue } from '../../src/resp/value.ts';
import { RedisClient } from './redis-client.ts';
import { delay, until } from './wait.ts';

/** The pause between two steps of a client, in milliseconds. */
const pauseMs = 60;
/** How often each activity must succeed in `progress`. */
const stepsMin = 5;
const incrementBoth = "return {redis.call('INCR', KEYS[1]), redis.call('INCR', KEYS[2])}";

/** A group of keys: one counter, one hash counter, one lock and one queue. */
export interface KeyGroup {
  readonly database: number;
  readonly prefix: string;
  /** Adds two counters that transactions and scripts increment together. */
  readonly hasTransactions?: boolean;
}

type Ask = (...words: string[]) => Promise<RespValue>;

const textOf = (reply: RespValue): string => utf8Text(reply as Uint8Array);
const oneTo = (count: number): number[] => Array.from({ length: count }, (_, at) => at + 1);
const sorted = (numbers: readonly number[]): number[] => numbers.toSorted((a, b) => a - b);

/** The commands on one group of keys, and their replies. */
class Ledger {
  readonly group: KeyGroup;
  readonly #increments: number[] = [];
  readonly #fieldIncrements: number[] = [];
  readonly #pairIncrements: number[] = [];
  readonly #popped: number[] = [];
  #pushed = 0;
  #locks = 0;
  #isLocked = false;

  constructor(group: KeyGroup) {
    this.group = group;
  }

  get counts(): readonly number[] {
    return [this.#increments.length, this.#popped.length, this.#locks];
  }

  #key(name: string): string {
    return this.group.prefix + name;
  }

  async produce(ask: Ask): Promise<void> {
    this.#increments.push((await ask('INCR', this.#key('counter'))) as number);
    this.#fieldIncrements.push((await ask('HINCRBY', this.#key('hash'), 'field', '1')) as number);
    await ask('LPUSH', this.#key('queue'), String(++this.#pushed));
    if (this.group.hasTransactions) await this.#incrementPair(ask);
    if ((await ask('SET', this.#key('lock'), 'held', 'NX')) === null) return;
    assert.ok(!this.#isLocked, 'the lock has two holders');
    this.#isLocked = true;
    // A blind write under the lock must be visible to the next holder.
    assert.equal(await this.#number(ask, 'GET', this.#key('guarded')), this.#locks);
    await ask('SET', this.#key('guarded'), String(++this.#locks));
    this.#isLocked = false;
    assert.equal(await ask('DEL', this.#key('lock')), 1);
  }

  async #incrementPair(ask: Ask): Promise<void> {
    const keys = [this.#key('left'), this.#key('right')];
    await ask('MULTI');
    for (const key of keys) await ask('INCR', key);
    for (const reply of [await ask('EXEC'), await ask('EVAL', incrementBoth, '2', ...keys)]) {
      const [left, right] = reply as [number, number];
      assert.equal(left, right, 'a transaction saw half of another');
      this.#pairIncrements.push(left);
    }
    const [left, right] = ((await ask('MGET', ...keys)) as RespValue[]).map(textOf);
    assert.equal(left, right, 'a read saw half of a transaction');
  }

  async consume(ask: Ask): Promise<void> {
    const reply = await ask('BRPOP', this.#key('queue'), '0.5');
    if (Array.isArray(reply)) this.#popped.push(Number(textOf(reply[1])));
  }

  async #number(ask: Ask, ...words: string[]): Promise<number> {
    const reply = await ask(...words);
    return reply === null ? 0 : Number(textOf(reply));
  }

  async verify(ask: Ask): Promise<void> {
    const what = (name: string): string => `${this.#key(name)} in database ${this.group.database}`;
    const counter = await this.#number(ask, 'GET', this.#key('counter'));
    assert.deepEqual(sorted(this.#increments), oneTo(counter), what('counter'));
    const field = await this.#number(ask, 'HGET', this.#key('hash'), 'field');
    assert.deepEqual(sorted(this.#fieldIncrements), oneTo(field), what('hash'));
    for (const name of ['left', 'right']) {
      const value = await this.#number(ask, 'GET', this.#key(name));
      assert.deepEqual(sorted(this.#pairIncrements), oneTo(value), what(name));
    }
    const queued = ((await ask('LRANGE', this.#key('queue'), '0', '-1')) as RespValue[]).map(textOf);
    assert.deepEqual(sorted([...this.#popped, ...queued.map(Number)]), oneTo(this.#pushed), what('queue'));
    assert.equal(await ask('EXISTS', this.#key('lock')), 0, what('lock'));
  }
}

/** Opens a connection for the duration of `use`. Its `ask` throws on an error reply. */
async function connected(port: number, database: number, use: (ask: Ask) => Promise<void>): Promise<void> {
  const client = new RedisClient(port);
  const ask: Ask = async (...words) => {
    const reply = await client.ask(words);
    if (reply instanceof ErrorReply) throw new Error(`${words.join(' ')}: ${reply.text}`);
    return reply;
  };
  try {
    await ask('SELECT', String(database));
    await use(ask);
  } finally {
    client.end();
  }
}

export class ExactLoad {
  readonly #ledgers: readonly Ledger[];
  /** The running clients, by the port of their node. */
  readonly #clients: Map<number, Promise<void>[]> = new Map();
  readonly #failures: string[] = [];
  /** Both omit BRPOP, which waits by design. */
  #requests = 0;
  #waitMaxMs = 0;

  constructor(groups: readonly KeyGroup[]) {
    this.#ledgers = groups.map((group) => new Ledger(group));
  }

  /** Starts a producer and a consumer for each group of keys at a node. */
  attach(port: number): void {
    const clients: Promise<void>[] = [];
    this.#clients.set(port, clients);
    for (const ledger of this.#ledgers) {
      for (const step of ['produce', 'consume'] as const) {
        const { database } = ledger.group;
        const client = connected(port, database, async (ask) => {
          for (; this.#clients.has(port); await delay(pauseMs)) await ledger[step](this.#timed(ask));
        });
        clients.push(client.catch((error) => void this.#failures.push(`${port}/${database}: ${error}`)));
      }
    }
  }

  #timed(ask: Ask): Ask {
    return async (...words) => {
      if (words[0] === 'BRPOP') return ask(...words);
      const began = performance.now();
      const reply = await ask(...words);
      this.#requests++;
      this.#waitMaxMs = Math.max(this.#waitMaxMs, performance.now() - began);
      return reply;
    };
  }

  /** Lets the clients of a node finish their steps, and closes them. */
  async detach(port: number): Promise<void> {
    const clients = this.#clients.get(port) ?? [];
    this.#clients.delete(port);
    await Promise.all(clients);
  }

  async detachAll(): Promise<void> {
    await Promise.all([...this.#clients.keys()].map((port) => this.detach(port)));
  }

  /** Waits until every counter, queue and lock has been used several more times. Fails if a client has failed. */
  async progress(): Promise<void> {
    const counts = (): number[] => this.#ledgers.flatMap((ledger) => ledger.counts);
    const from = counts();
    await until(
      () => {
        assert.deepEqual(this.#failures, []);
        return counts().every((count, at) => count >= from[at]! + stepsMin);
      },
      () => `increments, pops and locks advance from ${from} to ${counts()}`,
    );
  }

  /** Compares the replies with the stored values, once all clients are detached. Returns a summary. */
  async verify(port: number): Promise<string> {
    assert.deepEqual(this.#failures, []);
    for (const ledger of this.#ledgers)
      await connected(port, ledger.group.database, (ask) => ledger.verify(ask));
    const total = (at: number): number => this.#ledgers.reduce((sum, { counts }) => sum + counts[at]!, 0);
    const waits = `${this.#requests} requests, longest wait ${Math.round(this.#waitMaxMs)} ms`;
    return `${total(0)} increments, ${total(1)} pops, ${total(2)} locks, ${waits}`;
  }
}
