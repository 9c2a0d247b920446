/**
 * The Redis port of a machine with several processes. The supervisor accepts each connection, and passes its socket to the
 * next process in turn. No request goes through the supervisor.
 *
 * `SO_REUSEPORT` would need no supervisor. But it assigns connections by a hash, which spreads a small pool unevenly, and
 * Node.js has it neither on macOS nor on Windows.
 */

import type { ChildProcess } from 'node:child_process';
import { createServer, type Server, type Socket } from 'node:net';
import type { NodeConfig } from '../config/config.ts';
import type { Acceptance, ToProcess } from './messages.ts';

/** A process with so many connections still to receive gets no more. */
const unconfirmedMax = 512;

export class SharedPort {
  readonly #config: NodeConfig;
  readonly #onError: (error: NodeJS.ErrnoException) => void;
  /** The processes that take connections, the next one first. */
  readonly #accepting: Map<ChildProcess, Acceptance> = new Map();
  /** The sockets on their way to each process, oldest first. They stay open here until it has its own descriptor. */
  readonly #unconfirmed: Map<ChildProcess, Socket[]> = new Map();
  /** Undefined while no process takes connections: a refused client tries another machine. */
  #server: Server | undefined;

  /** @param onError called if the port cannot be bound */
  constructor(config: NodeConfig, onError: (error: NodeJS.ErrnoException) => void) {
    this.#config = config;
    this.#onError = onError;
  }

  setAcceptance(child: ChildProcess, acceptance: Acceptance): void {
    this.#accepting.delete(child);
    if (acceptance !== 'never') this.#accepting.set(child, acceptance);
    if (this.#accepting.size > 0) this.#server ??= this.#listen();
    else {
      this.#server?.close();
      this.#server = undefined;
    }
  }

  onReceived(child: ChildProcess): void {
    this.#unconfirmed.get(child)?.shift()?.destroy();
  }

  onExit(child: ChildProcess): void {
    this.setAcceptance(child, 'never');
    for (const socket of this.#unconfirmed.get(child) ?? []) socket.destroy();
    this.#unconfirmed.delete(child);
  }

  #listen(): Server {
    const server = createServer({ pauseOnConnect: true }, (socket) => this.#pass(socket));
    // A server that listens reports only that one connection could not be accepted.
    server.on('error', (error) => server.listening || this.#onError(error));
    return server.listen({ host: this.#config.bind, port: this.#config.self.respPort });
  }

  #pass(socket: Socket): void {
    socket.on('error', () => {});
    const able = [...this.#accepting].filter(
      ([each]) => (this.#unconfirmed.get(each)?.length ?? 0) < unconfirmedMax,
    );
    const next = able.find(([, acceptance]) => acceptance === 'always') ?? able[0];
    if (next === undefined) {
      socket.destroy();
      return;
    }
    const [child, acceptance] = next;
    this.setAcceptance(child, acceptance);
    this.#unconfirmed.set(child, [...(this.#unconfirmed.get(child) ?? []), socket]);
    child.send({ connection: true } satisfies ToProcess, socket, { keepOpen: true }, () => {});
  }
}
