/**
 * Draining: a node stops being used before it stops, so that nobody is cut off in the middle of something.
 *
 * First health says "not ready", and everybody is served on, new clients too, since load balancers look at health only now
 * and then. Then no client is let in any more, and a command that comes now is refused (`ASK` or `LOADING`: nothing was
 * done, another node will do it), while what was begun is finished. The connections are closed when no command has come for
 * a moment. A command that meets a closed connection instead would leave its client guessing whether it was done.
 */

import { setTimeout as delay, setImmediate as nextTurn } from 'node:timers/promises';
import type { Log } from '../../ports/log.ts';

/** What is drained. */
export interface Drained {
  /** Health says why the node is not ready. */
  say(fault: string): void;
  /** No new clients. */
  shut(): void;
  /** Requests are refused from now on; those under way go on. */
  refuse(): void;
  /** Requests that are not answered yet. */
  waiting(): number;
  /** How many commands clients have sent so far. */
  commands(): number;
}

/** Clients have heard that they are refused when no command has come for so long, milliseconds. */
const quietMs = 100;
/** What is under way, and clients that go on sending, are waited for so long, milliseconds. */
const finishMaxMs = 2000;
const pollMs = 10;

export class Drain {
  readonly #house: Drained;
  readonly #log: Log;
  #under: Promise<number> | undefined;
  /** Until then everybody is served on. */
  #graceUntil: number = Number.POSITIVE_INFINITY;

  constructor(house: Drained, log: Log) {
    this.#house = house;
    this.#log = log;
  }

  /**
   * Drains, once; asked again it is the same draining, and a shorter grace shortens what is left of it.
   * @param graceMs everybody is served on for so long, milliseconds
   * @returns how many requests were not answered in time
   */
  run(graceMs: number): Promise<number> {
    this.#graceUntil = Math.min(this.#graceUntil, performance.now() + graceMs);
    this.#under ??= this.#run(graceMs);
    return this.#under;
  }

  async #run(graceMs: number): Promise<number> {
    const house = this.#house;
    this.#log.write('info', 'node-draining', { graceMs });
    house.say('the node is draining');
    while (performance.now() < this.#graceUntil) {
      await delay(Math.min(pollMs, this.#graceUntil - performance.now()));
    }
    house.shut();
    house.refuse();
    const refusedAt = performance.now();
    let quietSince = refusedAt;
    let commands = house.commands();
    while (performance.now() - refusedAt < finishMaxMs) {
      await delay(pollMs);
      // After a standstill timers come first, and then what has arrived meanwhile.
      await nextTurn();
      if (house.commands() !== commands) {
        commands = house.commands();
        quietSince = performance.now();
      }
      if (house.waiting() === 0 && performance.now() - quietSince >= quietMs) break;
    }
    const unfinished = house.waiting();
    this.#log.write(unfinished === 0 ? 'info' : 'warn', 'node-drained', { unfinished });
    return unfinished;
  }
}
