/**
 * The Redis port of a machine with several processes. The supervisor accepts each connection, and passes its socket to the
 * next process in turn. No request goes through the supervisor.
 *
 * `SO_REUSEPORT` would need no supervisor. But it assigns connections by a hash, which spreads a small pool unevenly, and
 * Node.js has it neither on macOS nor on Windows.
 *
 * How Node.js passes a socket (`lib/internal/child_process.js`) determines the protocol:
 *
 * - If the receiver has no free descriptor, the kernel discards the socket, and Node.js discards the message with it. With
 *   `keepOpen`, it neither retries nor tells the sender. So a plain message follows each socket. Messages keep their order,
 *   and an answer to that one alone shows that the socket was lost.
 * - One socket is in transit at a time, and later messages wait in a queue from which nothing can be withdrawn. So sockets
 *   wait here instead, where they can still go to another process.
 */

import type { ChildProcess } from 'node:child_process';
import { createServer, type Server, type Socket } from 'node:net';
import type { Log } from '../../ports/log.ts';
import type { NodeConfig } from '../config/config.ts';
import type { Acceptance, ToProcess, ToSupervisor } from './messages.ts';

/** The maximum number of connections that may wait for one process. */
const waitingMax = 512;

/** A process that takes connections, or has done so. */
interface Receiver {
  readonly child: ChildProcess;
  acceptance: Acceptance;
  isResponsive: boolean;
  /** The sockets whose turn it was, oldest first. The process knows nothing of them yet. */
  readonly waiting: Socket[];
  /** The socket that was sent. It stays open here until the process has its own descriptor. */
  inTransit: { readonly id: number; readonly socket: Socket } | undefined;
}

export class SharedPort {
  readonly #config: NodeConfig;
  readonly #log: Log;
  readonly #onError: (error: NodeJS.ErrnoException) => void;
  /** In the order of their turns. */
  readonly #receivers: Map<ChildProcess, Receiver> = new Map();
  /** Undefined while no process takes connections: a refused client tries another machine. */
  #server: Server | undefined;
  #lastId = 0;

  /** @param onError called if the port cannot be bound */
  constructor(config: NodeConfig, log: Log, onError: (error: NodeJS.ErrnoException) => void) {
    this.#config = config;
    this.#log = log;
    this.#onError = onError;
  }

  onMessage(child: ChildProcess, { accepts, received, checked }: ToSupervisor): void {
    if (accepts !== undefined) this.#setAcceptance(child, accepts);
    const receiver = this.#receivers.get(child);
    if (receiver?.inTransit === undefined || receiver.inTransit.id !== (received ?? checked)) return;
    if (received === undefined) this.#logDropped('a process has no file descriptor left');
    receiver.inTransit.socket.destroy();
    receiver.inTransit = undefined;
    this.#sendNext(receiver);
  }

  /** A process that does not respond gets no connection, and those that wait for it go to the others. */
  setResponsive(child: ChildProcess, isResponsive: boolean): void {
    const receiver = this.#receivers.get(child);
    if (receiver === undefined || receiver.isResponsive === isResponsive) return;
    receiver.isResponsive = isResponsive;
    this.#reassign();
  }

  onExit(child: ChildProcess): void {
    this.#setAcceptance(child, 'never');
    // The process may have read a part of a request from it, so no other can continue.
    this.#receivers.get(child)?.inTransit?.socket.destroy();
    this.#receivers.delete(child);
  }

  #setAcceptance(child: ChildProcess, acceptance: Acceptance): void {
    const receiver = this.#receivers.get(child);
    if (receiver !== undefined) receiver.acceptance = acceptance;
    else
      this.#receivers.set(child, {
        child,
        acceptance,
        isResponsive: true,
        waiting: [],
        inTransit: undefined,
      });
    this.#reassign();
    if (this.#accepting().length > 0) this.#server ??= this.#listen();
    else {
      this.#server?.close();
      this.#server = undefined;
    }
  }

  #accepting(): Receiver[] {
    return [...this.#receivers.values()].filter(({ acceptance }) => acceptance !== 'never');
  }

  #listen(): Server {
    const server = createServer({ pauseOnConnect: true }, (socket) =>
      this.#assign(socket.on('error', () => {})),
    );
    // A server that listens reports only that one connection could not be accepted.
    server.on('error', (error) => server.listening || this.#onError(error));
    return server.listen({ host: this.#config.bind, port: this.#config.self.respPort });
  }

  #reassign(): void {
    const sockets = [...this.#receivers.values()].flatMap(({ waiting }) => waiting.splice(0));
    for (const socket of sockets) this.#assign(socket);
  }

  /** If no process responds, the socket waits, as it would in the backlog of a single process. */
  #assign(socket: Socket): void {
    const able = this.#accepting().filter(({ waiting }) => waiting.length < waitingMax);
    const responsive = able.filter(({ isResponsive }) => isResponsive);
    const next = responsive.find(({ acceptance }) => acceptance === 'always') ?? responsive[0] ?? able[0];
    if (next === undefined) {
      if (this.#accepting().length > 0)
        this.#logDropped('connections arrive faster than the processes take them');
      socket.destroy();
      return;
    }
    this.#receivers.delete(next.child);
    this.#receivers.set(next.child, next);
    next.waiting.push(socket);
    this.#sendNext(next);
  }

  #sendNext(receiver: Receiver): void {
    const socket = receiver.isResponsive && receiver.inTransit === undefined && receiver.waiting.shift();
    if (!socket) return;
    const id = ++this.#lastId;
    receiver.inTransit = { id, socket };
    // If the first fails, the answer to the second shows it. If both fail, the process has exited.
    receiver.child.send({ connection: id } satisfies ToProcess, socket, { keepOpen: true }, () => {});
    receiver.child.send({ check: id } satisfies ToProcess, () => {});
  }

  #logDropped(reason: string): void {
    this.#log.write('alarm', 'connection-dropped', {
      reason,
      meaning: 'a new connection was closed, and none of its commands ran',
      action: 'keep connections open and use fewer, or raise the file limit (ulimit -n)',
    });
  }
}
