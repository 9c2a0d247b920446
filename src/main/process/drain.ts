/**
 * Drains a node before it stops, so that no request is interrupted.
 *
 * 1. The readiness check fails, but all clients are still served for a grace period, since load balancers
 *    poll only periodically.
 * 2. New connections are refused, and new commands are rejected with `ASK` or `LOADING` (not executed; retry
 *    on another node). In-flight requests complete.
 * 3. Connections are closed once no command has arrived for a moment. Closing earlier would leave a client
 *    unsure whether its command was executed.
 */

import { setTimeout as delay, setImmediate as nextIteration } from 'node:timers/promises';
import type { Log } from '../../ports/log.ts';

/** The operations that draining needs from a node. */
export interface Drainable {
  /** Makes the readiness check fail with this reason. */
  setNotReady(fault: string): void;
  /** Stops accepting connections. */
  stopAccepting(): void;
  /** Rejects new requests. In-flight requests continue. */
  rejectRequests(): void;
  /** Returns the number of in-flight requests. */
  inFlightCount(): number;
  /** Returns the number of commands received so far. */
  commandCount(): number;
}

/** Clients are assumed to have seen the rejections after this many milliseconds without a command. */
const quietMs = 100;
/** Maximum wait for in-flight requests and for clients that keep sending, in milliseconds. */
const finishMaxMs = 2000;
const pollMs = 10;

export class Drain {
  readonly #target: Drainable;
  readonly #log: Log;
  #draining: Promise<number> | undefined;
  /** The end of the grace period. */
  #graceUntil: number = Number.POSITIVE_INFINITY;

  constructor(target: Drainable, log: Log) {
    this.#target = target;
    this.#log = log;
  }

  /**
   * Drains the node. Repeated calls share one drain, and can only shorten its grace period.
   *
   * @param graceMs how long to keep serving all clients
   * @returns the number of requests that did not complete in time
   */
  run(graceMs: number): Promise<number> {
    this.#graceUntil = Math.min(this.#graceUntil, performance.now() + graceMs);
    this.#draining ??= this.#run(graceMs);
    return this.#draining;
  }

  async #run(graceMs: number): Promise<number> {
    const target = this.#target;
    this.#log.write('info', 'node-draining', { graceMs });
    target.setNotReady('the node is draining');
    while (performance.now() < this.#graceUntil) {
      await delay(Math.min(pollMs, this.#graceUntil - performance.now()));
    }
    target.stopAccepting();
    target.rejectRequests();
    const rejectingSince = performance.now();
    let quietSince = rejectingSince;
    let commands = target.commandCount();
    while (performance.now() - rejectingSince < finishMaxMs) {
      await delay(pollMs);
      // After an event-loop stall, timers fire before pending I/O, so let the I/O run first.
      await nextIteration();
      if (target.commandCount() !== commands) {
        commands = target.commandCount();
        quietSince = performance.now();
      }
      if (target.inFlightCount() === 0 && performance.now() - quietSince >= quietMs) break;
    }
    const unfinished = target.inFlightCount();
    this.#log.write(unfinished === 0 ? 'info' : 'warn', 'node-drained', { unfinished });
    return unfinished;
  }
}
