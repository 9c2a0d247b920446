/** The limit on HTTP connections. Idle keep-alive connections must not use it up and lock out new clients. */

import type { Server } from 'node:http';
import type { Socket } from 'node:net';

/** Above this fraction of the connection limit, each new connection closes the idle ones. */
const closeIdleThreshold = 0.75;

/**
 * Closes connections beyond `connectionsMax` at once, and idle ones near it. `Server.closeIdleConnections` is of no use here, because it
 * also closes a new connection whose first request has not arrived yet.
 */
export function limitConnections(server: Server, connectionsMax: number): void {
  server.maxConnections = connectionsMax;
  /** The number of unanswered requests of each connection that has sent any. */
  const unanswered = new Map<Socket, number>();
  server.on('request', ({ socket }, response) => {
    const count = unanswered.get(socket);
    if (count === undefined) socket.once('close', () => unanswered.delete(socket));
    unanswered.set(socket, (count ?? 0) + 1);
    response.once('finish', () => {
      const left = unanswered.get(socket);
      if (left !== undefined) unanswered.set(socket, left - 1);
    });
  });
  let open = 0;
  server.on('connection', (socket) => {
    open++;
    socket.once('close', () => open--);
    if (open <= connectionsMax * closeIdleThreshold) return;
    for (const [other, count] of unanswered) if (count === 0) other.destroy();
  });
}
