/**
 * Tracks the unanswered requests of each HTTP connection, and limits the connections. Idle keep-alive connections must not use
 * up that limit and lock out new clients.
 */

import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import type { Duplex } from 'node:stream';

/** Above this fraction of the connection limit, each new connection closes the idle ones. */
const closeIdleThreshold = 0.75;

/** A connection that has sent a request. */
export class Connection {
  #unanswered = 0;
  /** The newest request, until it is answered. It is the only one whose body may be incomplete. */
  #newest: IncomingMessage | undefined = undefined;
  /** Called whenever a response has ended. */
  onAnswered: (() => void) | undefined = undefined;

  get isIdle(): boolean {
    return this.#unanswered === 0;
  }

  /** True if a request has arrived completely, and its response has not ended. */
  get hasCompleteRequest(): boolean {
    return this.#unanswered > 1 || this.#newest?.complete === true;
  }

  begin(request: IncomingMessage, response: ServerResponse): void {
    this.#unanswered++;
    this.#newest = request;
    response.on('close', this.#end);
  }

  readonly #end = (): void => {
    if (--this.#unanswered === 0) this.#newest = undefined;
    this.onAnswered?.();
  };
}

export class Connections {
  readonly #bySocket: Map<Duplex, Connection> = new Map();

  /**
   * Closes connections beyond `connectionsMax` at once, and idle ones near it. `Server.closeIdleConnections` is of no use here,
   * because it also closes a new connection whose first request has not arrived yet.
   */
  constructor(server: Server, connectionsMax: number) {
    server.maxConnections = connectionsMax;
    // A route may answer at once, so the request is counted first.
    server.prependListener('request', (request, response) => {
      const { socket } = request;
      (this.#bySocket.get(socket) ?? this.#add(socket)).begin(request, response);
    });
    let open = 0;
    server.on('connection', (socket) => {
      open++;
      socket.once('close', () => open--);
      if (open <= connectionsMax * closeIdleThreshold) return;
      for (const [other, { isIdle }] of this.#bySocket) if (isIdle) other.destroy();
    });
  }

  /** Returns undefined if the connection has sent no request, or is closed. */
  of(socket: Duplex): Connection | undefined {
    return this.#bySocket.get(socket);
  }

  #add(socket: Duplex): Connection {
    const connection = new Connection();
    this.#bySocket.set(socket, connection);
    socket.once('close', () => this.#bySocket.delete(socket));
    return connection;
  }
}
