/** The connection pool for one node. A lost connection is redialled with exponential backoff. */

import type { PushReply } from '../src/resp/value.ts';
import { fullJitterMs } from './backoff.ts';
import {
  Connection,
  type ConnectionEvents,
  type ConnectionLimits,
  type Handshake,
  InternalRequest,
} from './connection.ts';
import type { Dial } from './socket.ts';
import { splitAddress } from './topology.ts';

export interface LinkEvents {
  ready(link: Link): void;
  /** Called when a ready connection closes or a connection attempt fails. */
  lost(link: Link, reason: string, code: string | undefined, wasReady: boolean): void;
  pushed(message: PushReply): void;
}

export interface LinkOptions {
  readonly dial: Dial;
  readonly handshake: Handshake;
  readonly limits: ConnectionLimits;
  readonly connections: number;
  /** Whether to enable CLIENT TRACKING, so that the node sends invalidation messages. */
  readonly isTracking: boolean;
  readonly random: () => number;
}

const redialBaseMs = 20;
const redialLimitMs = 2000;
/** Maximum number of idle connections kept for blocking commands. */
const idleMax = 16;

export class Link {
  /** `host:port`. */
  readonly address: string;
  readonly host: string;
  readonly #port: number;
  readonly #options: LinkOptions;
  readonly #events: LinkEvents;
  readonly #ready: Connection[] = [];
  readonly #all: Set<Connection> = new Set();
  /** Dedicated connections that were released and can be reused. */
  readonly #idle: Connection[] = [];
  readonly #timers: Set<NodeJS.Timeout> = new Set();
  /** Number of consecutive failed connection attempts. */
  #failures = 0;
  #closed = false;

  constructor(address: string, options: LinkOptions, events: LinkEvents) {
    const { host, port } = splitAddress(address)!;
    this.address = address;
    this.host = host;
    this.#port = port;
    this.#options = options;
    this.#events = events;
    for (let i = 0; i < options.connections; i++) this.#dial();
  }

  /** Returns the least loaded ready connection. */
  connection(): Connection | undefined {
    const ready = this.#ready;
    let best = ready[0];
    for (let i = 1; i < ready.length; i++) if (ready[i]!.load < best!.load) best = ready[i];
    return best;
  }

  get isReady(): boolean {
    return this.#ready.length > 0;
  }

  /** Number of pending requests on all connections. */
  get load(): number {
    let load = 0;
    for (const connection of this.#all) load += connection.load;
    return load;
  }

  check(time: number): void {
    for (const connection of [...this.#all]) connection.check(time);
  }

  close(reason: string): void {
    this.#closed = true;
    for (const timer of this.#timers) clearTimeout(timer);
    this.#timers.clear();
    for (const connection of [...this.#all]) connection.close(reason);
  }

  /**
   * Returns a dedicated connection for a blocking command, which would stall all other requests on a shared
   * one. Return it with `release`.
   * @returns undefined if the connection fails
   */
  borrow(): Promise<Connection | undefined> {
    const idle = this.#idle.pop();
    if (idle !== undefined) return Promise.resolve(idle);
    return new Promise((resolve) => {
      this.#connect({
        ready: resolve,
        closed: (closedConnection) => {
          const at = this.#idle.indexOf(closedConnection);
          if (at >= 0) this.#idle.splice(at, 1);
          resolve(undefined);
        },
        pushed: () => {},
      });
    });
  }

  release(connection: Connection): void {
    if (!connection.ready) return;
    if (this.#closed || this.#idle.length >= idleMax) connection.close('no longer needed');
    else this.#idle.push(connection);
  }

  #connect(events: ConnectionEvents): void {
    const { dial, handshake, limits } = this.#options;
    const connection = new Connection(dial, this.host, this.#port, handshake, limits, {
      ...events,
      closed: (closedConnection, reason, code) => {
        this.#all.delete(closedConnection);
        events.closed(closedConnection, reason, code);
      },
    });
    this.#all.add(connection);
  }

  #dial(): void {
    this.#connect({
      ready: (readyConnection) => {
        this.#failures = 0;
        // The nodes recognize this client by its library name too, since an application may rename its connections.
        // The reply is ignored, because the user may lack the permission.
        readyConnection.send(new InternalRequest(['CLIENT', 'SETINFO', 'LIB-NAME', 'dure-client'], () => {}));
        // Enable tracking before any read.
        if (this.#options.isTracking)
          readyConnection.send(new InternalRequest(['CLIENT', 'TRACKING', 'ON'], () => {}));
        this.#ready.push(readyConnection);
        this.#events.ready(this);
      },
      closed: (closedConnection, reason, code) => {
        const at = this.#ready.indexOf(closedConnection);
        if (at >= 0) this.#ready.splice(at, 1);
        else this.#failures += 1;
        if (!this.#closed) this.#dialLater();
        this.#events.lost(this, reason, code, at >= 0);
      },
      pushed: (message) => this.#events.pushed(message),
    });
  }

  #dialLater(): void {
    const delayMs = fullJitterMs(this.#failures, redialBaseMs, redialLimitMs, this.#options.random);
    const timer = setTimeout(() => {
      this.#timers.delete(timer);
      this.#dial();
    }, delayMs);
    this.#timers.add(timer);
  }
}
