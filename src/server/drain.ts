/**
 * Drains a node before it stops or leaves, so that no command fails and none runs twice.
 *
 * 1. The readiness check fails, but all clients are still served for a grace period, since load balancers poll only
 *    periodically. Sentinels already name another master to the applications that can move while this node serves.
 *    The node serves a little longer while a peer that must replace it in a majority is catching up.
 * 2. Each connection is retired between two commands: its further input is dropped, and its replies are still sent. A
 *    client may therefore resend every command that has no reply.
 * 3. New requests are rejected, and those in flight complete. Clients that follow redirections were not retired, and get
 *    `ASK` or `MOVED` from now on.
 * 4. Sentinels name another master to the remaining applications, and then the retired connections are closed. The other
 *    order would send a reconnecting client back to this node.
 * 5. The node waits until no command has arrived for a moment. Stopping earlier would leave a redirected client unsure
 *    whether its command was executed.
 */

import { setTimeout as delay, setImmediate as nextIteration } from 'node:timers/promises';
import type { Log } from '../ports/log.ts';
import type { RetirePoint } from './connection.ts';

/** The operations that draining needs from a node. */
export interface Drainable {
  /** Makes the readiness check fail with this reason. */
  setNotReady(fault: string): void;
  /** See `NodeApi.awaitedPeers`. */
  awaitedPeers(): readonly string[];
  /** Rejects new requests. In-flight requests continue. */
  rejectRequests(): void;
  /** Returns the number of in-flight requests. */
  inFlightCount(): number;
  /** Returns undefined if the node has no listeners. */
  clients(): DrainableClients | undefined;
}

/** The operations that draining needs from the Redis listener. */
export interface DrainableClients {
  /** Returns true if Sentinels name this node to any application. */
  isSentinelMaster(): boolean;
  /** Retires the connections that are at this point, and returns true once all are retired and answered. */
  retire(point: RetirePoint): boolean;
  /** Begins to redirect the clients that follow redirections. */
  redirect(): void;
  /** Tells the other nodes that this one executes no more commands, and returns true once they know. */
  advertiseDrained(): boolean;
  /** Stops accepting connections, and closes the retired ones. */
  closeRetired(): void;
  /** Returns the number of commands received so far. */
  commandCount(): number;
}

// All times are in milliseconds.

/** The shortest grace period of a Sentinel master: its applications learn of the new one, and finish their commands. */
const sentinelGraceMs = 500;
/** The wait for peers that are catching up. A supervisor allows a stop only a few seconds, and a peer can skip its backlog. */
const catchUpMaxMs = 2000;
/** How long connections may take to become idle, and to leave their transactions. */
const idleMaxMs = 200;
const betweenCommandsMaxMs = 800;
/** Clients are assumed to have read their replies and rejections after this long. */
const quietMs = 100;
/** Maximum wait for in-flight requests, and then for the peers and for clients that keep sending. */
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
    const clients = target.clients();
    this.#log.write('info', 'node-draining', { graceMs });
    target.setNotReady('the node is draining');
    if (clients?.isSentinelMaster()) await delay(sentinelGraceMs);
    await until(() => performance.now() >= this.#graceUntil);
    await this.#awaitPeers();
    const finishBy = performance.now() + idleMaxMs + betweenCommandsMaxMs + finishMaxMs;
    if (clients !== undefined) await retire(clients, finishBy);
    target.rejectRequests();
    clients?.redirect();
    await until(() => target.inFlightCount() === 0, Math.min(finishBy, performance.now() + finishMaxMs));
    if (clients !== undefined) await release(clients);
    const unfinished = target.inFlightCount();
    this.#log.write(unfinished === 0 ? 'info' : 'warn', 'node-drained', { unfinished });
    return unfinished;
  }

  async #awaitPeers(): Promise<void> {
    await until(() => this.#target.awaitedPeers().length === 0, performance.now() + catchUpMaxMs);
    const peers = this.#target.awaitedPeers();
    if (peers.length === 0) return;
    this.#log.write('warn', 'peers-catching-up', {
      peers: peers.join(),
      meaning:
        'this node stops before these peers have caught up, so writes may pause briefly; no data is lost; in a rolling restart, wait for /health/ready of each node',
    });
  }
}

async function retire(clients: DrainableClients, deadline: number): Promise<void> {
  await until(() => clients.retire('idle'), performance.now() + idleMaxMs);
  await until(() => clients.retire('between-commands'), performance.now() + betweenCommandsMaxMs);
  await until(() => clients.retire('now'), deadline);
}

async function release(clients: DrainableClients): Promise<void> {
  const deadline = performance.now() + finishMaxMs;
  let commands = clients.commandCount();
  let quietSince = performance.now();
  // A client that learns of a new master may close its connections without reading what they still hold.
  await delay(quietMs);
  await until(() => clients.advertiseDrained(), deadline);
  clients.closeRetired();
  await until(() => {
    if (clients.commandCount() !== commands) {
      commands = clients.commandCount();
      quietSince = performance.now();
    }
    return performance.now() - quietSince >= quietMs;
  }, deadline);
}

/** Waits until the condition holds or the deadline has passed. */
async function until(condition: () => boolean, deadline = Number.POSITIVE_INFINITY): Promise<void> {
  while (!condition() && performance.now() < deadline) {
    await delay(pollMs);
    // After an event-loop stall, timers fire before pending I/O, so let the I/O run first.
    await nextIteration();
  }
}
