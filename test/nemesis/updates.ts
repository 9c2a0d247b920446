/**
 * Closed-loop clients that increment counters, transfer between two keys and take locks. Each has its own connection,
 * because WATCH is per connection. A client whose connection is lost or misses a deadline moves to the next node. No
 * request of unknown outcome is retried.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { Prng } from '../../src/base/prng.ts';
import { NULL_ARRAY, type RespValue } from '../../src/resp/value.ts';
import { type Answer, replyText, Terminal } from './terminal.ts';
import type { Count, KeyPolicy, UpdateHistory } from './update-history.ts';

export interface UpdaterOptions {
  readonly seed: number;
  /** The Redis ports of the nodes. */
  readonly ports: readonly number[];
  readonly clients: number;
  /** The deadline of a request. */
  readonly deadlineMs: number;
  /** The clock of the history. */
  readonly now: () => number;
}

/** The number of counters, of pairs and of locks under each policy. */
const keysOfKind = 3;
const strictShare = 0.75;
const pauseMaxMs = 60;
/** The TTL of a lock. */
const leaseMs = 2000;
/** A client considers its lease this much shorter. */
const leaseMarginMs = 100;
const holdMaxMs = 50;
const redialMs = 50;
const readsMax = 5;

const redirectCodes: ReadonlySet<string> = new Set(['LOADING', 'MOVED', 'ASK']);

type Words = readonly string[];

/** The result of a pipeline. `replies` is empty if the connection was lost. */
interface PipelineResult {
  readonly outcome: Count['outcome'];
  readonly replies: readonly Answer[];
}

const lost: PipelineResult = { outcome: 'unknown', replies: [] };

/** A connection that moves to the next node after a failure. */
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

  /** Connects unless it is connected. Returns false if the node refuses; the next call then tries the next node. */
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

  /** Sends a pipeline. The outcome is that of the last command. */
  async ask(...commands: readonly Words[]): Promise<PipelineResult> {
    const terminal = this.#terminal;
    if (terminal === undefined) return { outcome: 'fail', replies: [] };
    const timer = setTimeout(() => terminal.close(), this.#options.deadlineMs);
    try {
      const replies = await Promise.all(commands.map((words) => terminal.ask(...words)));
      const { code } = replies.at(-1)!;
      if (redirectCodes.has(code)) this.leave();
      const outcome = code === '' ? 'ok' : code === 'UNKNOWN' ? 'unknown' : 'fail';
      return { outcome, replies };
    } catch {
      this.leave();
      return lost;
    } finally {
      clearTimeout(timer);
    }
  }

  /** Watches and reads a key. On failure, returns undefined and watches nothing. */
  async watch(key: string): Promise<Answer | undefined> {
    const { outcome, replies } = await this.ask(['WATCH', key], ['GET', key]);
    if (outcome === 'ok' && replies[0]!.code === '') return replies[1];
    await this.ask(['UNWATCH']);
    return undefined;
  }

  /** Closes the connection, and selects the next node. */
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

  /** Waits until each client has finished its current operation. */
  async end(): Promise<void> {
    this.#isEnding = true;
    await Promise.all(this.#running);
  }

  async #run(name: string, prng: Prng, connection: FailoverConnection): Promise<void> {
    for (let step = 0; !this.#isEnding; step++) {
      if (!(await connection.open())) continue;
      const policy: KeyPolicy = prng.chance(strictShare) ? 'strict' : 'loose';
      const draw = prng.unit();
      const index = prng.below(keysOfKind);
      const client = `${name} at ${connection.name}`;
      if (draw < 0.3) await this.#increment(connection, client, policy, `${policy}:count:${index}`);
      else if (draw < 0.5) await this.#countByWatch(connection, client, policy, `${policy}:count:${index}`);
      else if (draw < 0.7) await this.#transfer(connection, client, policy, pairOf(policy, index));
      else if (draw < 0.8) await this.#readPair(connection, client, policy, pairOf(policy, index));
      else {
        const hold = prng.between(1, holdMaxMs);
        await this.#lock(connection, client, policy, `${policy}:lock:${index}`, `${name}.${step}`, hold);
      }
      await delay(prng.between(0, pauseMaxMs));
    }
    connection.leave();
  }

  /** Records an operation. Returns true if it succeeded. */
  #record(count: Omit<Count, 'end'>): boolean {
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
    return this.#record({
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
    this.#record({
      ...{ policy, key, kind: 'add', client: `${client} by WATCH`, at },
      ...(isRefused ? { outcome: 'fail', count: null } : { outcome, count: outcome === 'ok' ? next : null }),
    });
  }

  async #transfer(
    connection: FailoverConnection,
    client: string,
    policy: KeyPolicy,
    pair: string,
  ): Promise<boolean> {
    const at = this.#options.now();
    const words = [['MULTI'], ['DECR', `${pair}:from`], ['INCR', `${pair}:to`], ['EXEC']];
    return this.#recordPair({ policy, key: pair, kind: 'add', client, at }, await connection.ask(...words));
  }

  async #readPair(
    connection: FailoverConnection,
    client: string,
    policy: KeyPolicy,
    pair: string,
  ): Promise<void> {
    const at = this.#options.now();
    this.#recordPair(
      { policy, key: pair, kind: 'read', client, at },
      await connection.ask(...readPairCommands(pair)),
    );
  }

  #recordPair(count: Omit<Count, 'end' | 'outcome' | 'count'>, result: PipelineResult): boolean {
    return this.#record({ ...count, outcome: result.outcome, ...pairIn(result) });
  }

  /**
   * Tries to acquire a lock, holds it briefly, and releases it if it still has this token. Returns true if it was
   * acquired.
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
    // A release of unknown outcome may have succeeded, after which any other token is legitimate.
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

  /**
   * Increments each strict counter and acquires each strict lock. Returns the keys for which that did not succeed in
   * time.
   */
  async unavailableKeys(maxMs: number): Promise<string[]> {
    const { now } = this.#options;
    const deadline = now() + maxMs;
    const connection = new FailoverConnection(this.#options, 0);
    const client = 'healed';
    const unavailable: string[] = [];
    const retry = async (key: string, attempt: (token: string) => Promise<boolean>): Promise<void> => {
      for (let i = 0; !(await connection.open()) || !(await attempt(`${client}.${i}`)); i++) {
        if (now() > deadline) {
          unavailable.push(key);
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
      await retry(counter, () => this.#increment(connection, client, 'strict', counter));
      await retry(pair, () => this.#transfer(connection, client, 'strict', pair));
      await retry(lock, (token) => this.#lock(connection, client, 'strict', lock, token, 1));
    }
    connection.leave();
    return unavailable;
  }

  /** Reads every counter through every node of the quiescent cluster, after `end`. */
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
          const result = (await connection.open())
            ? await connection.ask(...(isPair ? readPairCommands(key) : [['GET', key]]))
            : { outcome: 'fail' as const, replies: [] };
          connection.leave();
          if (result.outcome !== 'ok' && attempt < readsMax) continue;
          const seen = isPair ? pairIn(result) : { count: numberIn(result.replies[0]?.reply) };
          const client = `n${node + 1} at the end`;
          final.push({ policy, key, kind: 'read', client, at, end: now(), outcome: result.outcome, ...seen });
          break;
        }
      }
    }
    return final;
  }
}

/** Returns the common prefix of two keys of one slot, which end in `:from` and `:to`. */
function pairOf(policy: KeyPolicy, index: number): string {
  return `${policy}:{pair${index}}`;
}

function readPairCommands(pair: string): Words[] {
  return [['MULTI'], ['GET', `${pair}:from`], ['GET', `${pair}:to`], ['EXEC']];
}

/** Returns the two values in the reply to a transaction on a pair. */
function pairIn({ outcome, replies }: PipelineResult): {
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
