/**
 * Drives one client library with a steady load, and records the outcome of every call.
 *
 * A driver reads lines of `ID COMMAND…`, and answers each with `ID ok REPLY` or `ID error MESSAGE`. Every call of the load
 * appends its id to a list, so the lists show which calls were lost or ran twice.
 */

import assert from 'node:assert/strict';
import { createInterface } from 'node:readline';
import type { Redis } from 'ioredis';
import type { TestProcess } from '../../support/process.ts';
import { until } from '../../support/wait.ts';

/** The lists of an application are in different slots, so that every node leads some. All applications share these slots. */
const listCount = 8;
/** The time between two calls of an application that is not busy. */
const pauseMs = 100;
/** An application works if this many calls in a row have succeeded. */
const successesMin = 4;

export interface Call {
  readonly id: number;
  readonly startedAt: number;
  /** Infinity while the call is in flight. */
  endedAt: number;
  reply?: string;
  error?: string;
}

export class Application {
  readonly name: string;
  readonly callers: number;
  /** While set, all callers call without a pause, so that a fault certainly meets commands in flight. */
  isBusy = false;
  readonly #processes: readonly TestProcess[];
  #load: Call[] = [];
  readonly #inFlight = new Map<number, Call>();
  #nextId = 0;
  #timer: NodeJS.Timeout | undefined;

  /** @param processes the driver comes last */
  constructor(name: string, callers: number, processes: readonly TestProcess[]) {
    this.name = name;
    this.callers = callers;
    this.#processes = processes;
    const { stdin, stdout } = processes.at(-1)!.child;
    // `assertRunning` reports a driver that has exited.
    stdin!.on('error', () => {});
    createInterface({ input: stdout! }).on('line', (line) => this.#onLine(line));
  }

  #send(command: (id: number) => string): Call {
    const call = { id: this.#nextId++, startedAt: performance.now(), endedAt: Number.POSITIVE_INFINITY };
    this.#inFlight.set(call.id, call);
    this.#processes.at(-1)!.child.stdin!.write(`${call.id} ${command(call.id)}\n`);
    return call;
  }

  #onLine(line: string): void {
    const [, id, outcome, text] = /^(\d+) (ok|error) (.*)$/.exec(line) ?? [];
    const call = this.#inFlight.get(Number(id));
    if (call === undefined) return;
    this.#inFlight.delete(call.id);
    call.endedAt = performance.now();
    call[outcome === 'ok' ? 'reply' : 'error'] = text!;
    if (this.isBusy && outcome === 'ok') this.#push();
  }

  #push(): void {
    if (this.#inFlight.size < this.callers)
      this.#load.push(this.#send((id) => `RPUSH {${id % listCount}}${this.name} ${id}`));
  }

  startLoad(): void {
    this.#timer = setInterval(() => this.#push(), pauseMs);
  }

  assertRunning(): void {
    for (const { ended, stdout, stderr } of this.#processes)
      assert.ok(!ended, `${this.name} has exited:\n${stdout.slice(-2000)}\n${stderr.slice(-2000)}`);
  }

  /** Returns the port of the node that runs the application's commands. */
  async ownPort(): Promise<number> {
    const call = this.#send(() => 'CLIENT INFO');
    const isAnswered = (): boolean => {
      this.assertRunning();
      return !this.#inFlight.has(call.id);
    };
    await until(isAnswered, `${this.name} answers CLIENT INFO`, 60_000);
    const port = /laddr\W+127\.0\.0\.1:(\d+)/.exec(call.reply ?? '')?.[1];
    assert.ok(port, `${this.name}: ${call.reply ?? call.error}`);
    return Number(port);
  }

  /** Returns the calls that have ended since the last call of this method. */
  takeEnded(): Call[] {
    const ended = this.#load.filter(({ id }) => !this.#inFlight.has(id));
    this.#load = this.#load.filter(({ id }) => this.#inFlight.has(id));
    return ended;
  }

  /**
   * Returns the time since which the application has worked after an event at `time`: a call has succeeded that began after
   * the event and after the last failure, and the calls that were then in flight have ended. Returns Infinity unless enough
   * successes have followed.
   */
  worksSince(time: number): number {
    const calls = this.#load.filter(({ endedAt }) => endedAt > time);
    const lastBad = calls.findLastIndex(({ startedAt, error }) => startedAt < time || error !== undefined);
    const firstGoodAt = calls[lastBad + 1]?.endedAt ?? Number.POSITIVE_INFINITY;
    const earlier = calls.filter(({ startedAt }) => startedAt <= firstGoodAt);
    const since = Math.max(firstGoodAt, ...earlier.map(({ endedAt }) => endedAt));
    const successes = calls.filter(({ startedAt, reply }) => startedAt >= since && reply !== undefined);
    return successes.length >= successesMin ? since : Number.POSITIVE_INFINITY;
  }

  /** Returns how often each call has run, by its id. */
  async runs(redis: Redis): Promise<Map<number, number>> {
    const runs = new Map<number, number>();
    for (let list = 0; list < listCount; list++)
      for (const id of await redis.lrange(`{${list}}${this.name}`, 0, -1))
        runs.set(Number(id), (runs.get(Number(id)) ?? 0) + 1);
    return runs;
  }

  async close(): Promise<void> {
    clearInterval(this.#timer);
    await Promise.all(this.#processes.map((each) => each.end('SIGKILL')));
  }
}
