/**
 * Holds the ports of a joining node until its listeners take them over.
 *
 * A member that cannot start blocks every membership change. The real listeners need the topology, which the node has only
 * after it has joined, so placeholders bind the ports first. They close every connection.
 */

import { once } from 'node:events';
import { createServer, type Server } from 'node:net';
import type { NodeConfig } from '../config/config.ts';
import { listenPortOf, type PortName, portError } from './start-error.ts';

const portNames = ['peerPort', 'httpPort', 'respPort'] as const;

export class PortReservation {
  readonly #config: NodeConfig;
  readonly #held: Map<PortName, Server> = new Map();

  constructor(config: NodeConfig) {
    this.#config = config;
  }

  /** Binds the ports that are not held yet. @throws StartError */
  async reserve(): Promise<void> {
    const config = this.#config;
    for (const name of portNames) {
      const port = listenPortOf(config, name);
      if (port === 0 || this.#held.has(name)) continue;
      const server = createServer((socket) => socket.destroy());
      server.listen({ host: config.bind, port });
      await once(server, 'listening').catch((error: NodeJS.ErrnoException) => {
        throw portError(error, config, name);
      });
      server.on('error', () => {});
      this.#held.set(name, server);
    }
  }

  /** Frees a port at once, if it is held. Call it right before the real listener binds. */
  release(name: PortName): void {
    this.#held.get(name)?.close();
    this.#held.delete(name);
  }

  releaseAll(): void {
    for (const name of portNames) this.release(name);
  }
}
