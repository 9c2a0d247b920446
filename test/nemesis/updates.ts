/**
 * Clients that count, move and lock, each at its own pace and one request after the other, as programs do that must
 * wait for the answer. Each has a connection of its own, for WATCH belongs to a connection; one that is lost, or silent
 * for longer than the deadline, is left for another node. Nothing whose outcome is unknown is sent twice.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { Prng } from '../../src/base/prng.ts';
import { NULL_ARRAY, type RespValue } from '../../src/resp/value.ts';
import { type Answer, replyText, Terminal } from './terminal.ts';
import type { Count, KeyPolicy, UpdateHistory } from './update-history.ts';

export interface UpdaterOptions {
  readonly seed: number;
  /** Of the nodes, for Redis clients. */
  readonly ports: readonly number[];
  readonly clients: number;
  /** Of a request, milliseconds. */
  readonly deadlineMs: number;
  /** The clock of the history. */
  readonly now: () => number;
}

/** Counters, pairs and locks, of each promise. */
const keysOfKind = 3;
const strictShare = 0.75;
const pauseMaxMs = 60;
/** A lock of a client that died is free again after so long. */
const leaseMs = 2000;
/** A client trusts its lock for so much less. */
const leaseMarginMs = 100;
const holdMaxMs = 50;
const redialMs = 50;
const readsMax = 5;

const usesAnother: ReadonlySet<string> = new Set(['LOADING', 'MOVED', 'ASK']);

type Words = readonly string[];

/** What a request came to. `replies`: as many as commands, if the connection held. */
interface Told {
  readonly outcome: Count['outcome'];
  readonly replies: readonly Answer[];
}

const lost: Told = { outcome: 'unknown', replies: [] };

/** One connection at a time, to one node after the other. */
export class FailoverConnection {
  readonly #options: UpdaterOptions;
  #node: number;
  #terminal: Terminal | undefined = undefined;

  constructor(options: UpdaterOptions, node: number) {
    this.#options = options;
    this.#node = node;
  }

  get name(): string {
    return `n${this.#node + 1}`;
  }

  /** Connects where there is no connection. @returns false if this node takes none: the next one is tried next time */
  async open(): Promise<boolean> {
    if (this.#terminal !== undefined) return true;
    try {
      this.#terminal = await Terminal.open(this.#options.ports[this.#node]!);
      return true;
    } catch {
      this.leave();
      await delay(redialMs);
      return false;
    }
  }

  /** Sends commands at once; the outcome is that of the last. */
  async ask(...commands: readonly Words[]): Promise<Told> {
    const terminal = this.#terminal;
    if (terminal === undefined) return { outcome: 'fail', replies: [] };
    const timer = setTimeout(() => terminal.close(), this.#options.deadlineMs);
    try {
      const replies = await Promise.all(commands.map((words) => terminal.ask(...words)));
      const { code } = replies.at(-1)!;
      if (usesAnother.has(code)) this.leave();
      const outcome = code === '' ? 'ok' : code === 'UNKNOWN' ? 'unknown' : 'fail';
      return { outcome, replies };
    } catch {
      this.leave();
      return lost;
    } finally {
      clearTimeout(timer);
    }
  }

  /** Watches a key and reads it; undefined, and nothing is watched, if that cannot be done. */
  async watch(key: string): Promise<Answer | undefined> {
    const { outcome, replies } = await this.ask(['WATCH', key], ['GET', key]);
    if (outcome === 'ok' && replies[0]!.code === '') return replies[1];
    await this.ask(['UNWATCH']);
    return undefined;
  }

  /** Ends the connection; the next one goes to the next node. */
  leave(): void {
    this.#terminal?.close();
    this.#terminal = undefined;
    this.#node = (this.#node + 1) % this.#options.ports.length;
  }
}

export class Updaters {
  readonly history: UpdateHistory = { counts: [], holds: [] };
  readonly #options: UpdaterOptions;
  #running: Promise<void>[] = [];
  #isEnding = false;

  constructor(options: UpdaterOptions) {
    this.#options = options;
  }

  begin(): void {
    const { clients, seed, ports } = this.#options;
    this.#running = Array.from({ length: clients }, (_, i) =>
      this.#run(
        `updater ${i + 1}`,
        new Prng(seed + i),
        new FailoverConnection(this.#options, i % ports.length),
      ),
    );
  }

  /** Lets each client finish what it is at. */
  async end(): Promise<void> {
    this.#isEnding = true;
    await Promise.all(this.#running);
  }

  async #run(name: string, prng: Prng, connection: FailoverConnection): Promise<void> {
    for (let turn = 0; !this.#isEnding; turn++) {
      if (!(await connection.open())) continue;
      const policy: KeyPolicy = prng.chance(strictShare) ? 'strict' : 'loose';
      const draw = prng.unit();
      const index = prng.below(keysOfKind);
      const client = `${name} at ${connection.name}`;
      if (draw < 0.3) await this.#increment(connection, client, policy, `${policy}:count:${index}`);
      else if (draw < 0.5) await this.#countByWatch(connection, client, policy, `${policy}:count:${index}`);
      else if (draw < 0.7) await this.#move(connection, client, policy, pairOf(policy, index));
      else if (draw < 0.8) await this.#look(connection, client, policy, pairOf(policy, index));
      else {
        const hold = prng.between(1, holdMaxMs);
        await this.#lock(connection, client, policy, `${policy}:lock:${index}`, `${name}.${turn}`, hold);
      }
      await delay(prng.between(0, pauseMaxMs));
    }
    connection.leave();
  }

  /** Writes down what a client was told. @returns whether it was served */
  #note(count: Omit<Count, 'end'>): boolean {
    this.history.counts.push({ ...count, end: this.#options.now() });
    return count.outcome === 'ok';
  }

  async #increment(
    connection: FailoverConnection,
    client: string,
    policy: KeyPolicy,
    key: string,
  ): Promise<boolean> {
    const at = this.#options.now();
    const { outcome, replies } = await connection.ask(['INCR', key]);
    return this.#note({
      policy,
      key,
      kind: 'add',
      client,
      at,
      outcome,
      count: numberIn(replies[0]?.reply),
    });
  }

  async #countByWatch(
    connection: FailoverConnection,
    client: string,
    policy: KeyPolicy,
    key: string,
  ): Promise<void> {
    const seen = await connection.watch(key);
    if (seen === undefined) return;
    const next = (numberIn(seen.reply) ?? 0) + 1;
    const at = this.#options.now();
    const { outcome, replies } = await connection.ask(['MULTI'], ['SET', key, String(next)], ['EXEC']);
    const isRefused = outcome === 'ok' && replies[2]!.reply === NULL_ARRAY;
    this.#note({
      ...{ policy, key, kind: 'add', client: `${client} by WATCH`, at },
      ...(isRefused ? { outcome: 'fail', count: null } : { outcome, count: outcome === 'ok' ? next : null }),
    });
  }

  async #move(
    connection: FailoverConnection,
    client: string,
    policy: KeyPolicy,
    pair: string,
  ): Promise<boolean> {
    const at = this.#options.now();
    const words = [['MULTI'], ['DECR', `${pair}:from`], ['INCR', `${pair}:to`], ['EXEC']];
    return this.#notePair({ policy, key: pair, kind: 'add', client, at }, await connection.ask(...words));
  }

  async #look(
    connection: FailoverConnection,
    client: string,
    policy: KeyPolicy,
    pair: string,
  ): Promise<void> {
    const at = this.#options.now();
    this.#notePair({ policy, key: pair, kind: 'read', client, at }, await connection.ask(...lookAt(pair)));
  }

  #notePair(count: Omit<Count, 'end' | 'outcome' | 'count'>, told: Told): boolean {
    return this.#note({ ...count, outcome: told.outcome, ...pairIn(told) });
  }

  /**
   * Takes a lock if it is free, holds it for a moment, and gives it back if it is still its own.
   * @returns whether it was given the lock
   */
  async #lock(
    connection: FailoverConnection,
    client: string,
    policy: KeyPolicy,
    key: string,
    token: string,
    holdMs: number,
  ): Promise<boolean> {
    const { now } = this.#options;
    const at = now();
    const { outcome, replies } = await connection.ask(['SET', key, token, 'NX', 'PX', String(leaseMs)]);
    if (outcome !== 'ok' || replies[0]!.reply === null) return false;
    const from = now();
    await delay(holdMs);
    const trustedUntil = at + leaseMs - leaseMarginMs;
    const until = Math.min(now(), trustedUntil);
    let found = '';
    // What gave no answer may have given the lock back: from then on whatever is there is right.
    for (let isOurs = true; now() < trustedUntil; await delay(redialMs)) {
      const seen = (await connection.open()) ? await connection.watch(key) : undefined;
      if (seen === undefined) continue;
      if (seen.text !== token) {
        if (isOurs && now() < trustedUntil) found = seen.text;
        await connection.ask(['UNWATCH']);
        break;
      }
      const release = await connection.ask(['MULTI'], ['DEL', key], ['EXEC']);
      if (release.outcome === 'ok') break;
      if (release.outcome === 'unknown') isOurs = false;
    }
    if (from < until) this.history.holds.push({ policy, key, token, client, from, until, found });
    return true;
  }

  /** After healing: counts with each strict counter and takes each strict lock. @returns those that do not serve in time */
  async silentKeys(maxMs: number): Promise<string[]> {
    const { now } = this.#options;
    const deadline = now() + maxMs;
    const connection = new FailoverConnection(this.#options, 0);
    const client = 'healed';
    const silent: string[] = [];
    const serves = async (key: string, attempt: (token: string) => Promise<boolean>): Promise<void> => {
      for (let i = 0; !(await connection.open()) || !(await attempt(`${client}.${i}`)); i++) {
        if (now() > deadline) {
          silent.push(key);
          return;
        }
        await delay(redialMs);
      }
    };
    for (let index = 0; index < keysOfKind; index++) {
      const [counter, pair, lock] = [
        `strict:count:${index}`,
        pairOf('strict', index),
        `strict:lock:${index}`,
      ];
      await serves(counter, () => this.#increment(connection, client, 'strict', counter));
      await serves(pair, () => this.#move(connection, client, 'strict', pair));
      await serves(lock, (token) => this.#lock(connection, client, 'strict', lock, token, 1));
    }
    connection.leave();
    return silent;
  }

  /** Every count through every node, at rest; `end` has returned. */
  async readAll(): Promise<Count[]> {
    const { now, ports } = this.#options;
    const final: Count[] = [];
    const keys = new Map(this.history.counts.map(({ key, policy }) => [key, policy]));
    for (let node = 0; node < ports.length; node++) {
      for (const [key, policy] of keys) {
        for (let attempt = 1; ; attempt++) {
          const connection = new FailoverConnection(this.#options, node);
          const at = now();
          const isPair = key.includes('{');
          const told = (await connection.open())
            ? await connection.ask(...(isPair ? lookAt(key) : [['GET', key]]))
            : { outcome: 'fail' as const, replies: [] };
          connection.leave();
          if (told.outcome !== 'ok' && attempt < readsMax) continue;
          const seen = isPair ? pairIn(told) : { count: numberIn(told.replies[0]?.reply) };
          const client = `n${node + 1} at the end`;
          final.push({ policy, key, kind: 'read', client, at, end: now(), outcome: told.outcome, ...seen });
          break;
        }
      }
    }
    return final;
  }
}

/** Two keys of one slot: this, with `:from` and `:to`. */
function pairOf(policy: KeyPolicy, index: number): string {
  return `${policy}:{pair${index}}`;
}

function lookAt(pair: string): Words[] {
  return [['MULTI'], ['GET', `${pair}:from`], ['GET', `${pair}:to`], ['EXEC']];
}

/** What a transaction on a pair saw. */
function pairIn({ outcome, replies }: Told): {
  readonly count: number | null;
  readonly partner?: number | null;
} {
  const reply = replies.at(-1)?.reply;
  if (outcome !== 'ok' || !Array.isArray(reply)) return { count: null };
  return { count: numberIn(reply[1]), partner: numberIn(reply[0]) };
}

function numberIn(reply: RespValue | undefined): number | null {
  if (reply === undefined || reply === null) return null;
  if (typeof reply === 'number') return reply;
  const number = Number(replyText(reply));
  return Number.isNaN(number) ? null : number;
}
