/** Pipelined load on plain sockets, cheap enough to offer many times what a cluster can execute. */

import { connect, type Socket } from 'node:net';
import { command } from './resp-server.ts';

const blockCommands = 16;
/** A connection with this much unsent input is offered no more. */
const unsentBytesMax = 1024 * 1024;

export class Flood {
  answered = 0;
  /** The number of error replies, by their first words. */
  readonly errors: Map<string, number> = new Map();
  readonly #sockets: Socket[];
  readonly #blocks: Buffer[];
  #sent = 0;
  #timer: NodeJS.Timeout | undefined;
  #isClosedLoop = false;

  /** @param wordsOf the command with a given number. Its reply must be one line */
  constructor(ports: readonly number[], connections: number, wordsOf: (number: number) => string[]) {
    const blockOf = (block: number): string[] =>
      Array.from({ length: blockCommands }, (_, at) => command(...wordsOf(block * blockCommands + at)));
    this.#blocks = Array.from({ length: 2000 }, (_, block) => Buffer.from(blockOf(block).join('')));
    this.#sockets = Array.from({ length: connections }, (_, at) => this.#open(ports[at % ports.length]!));
  }

  #open(port: number): Socket {
    const socket = connect({ port, host: '127.0.0.1', noDelay: true }).setEncoding('latin1');
    let [rest, replies] = ['', 0];
    socket.on('error', (error) => this.#countError(error.message));
    return socket.on('data', (chunk: string) => {
      const lines = (rest + chunk).split('\r\n');
      rest = lines.pop()!;
      for (const line of lines) {
        if (line[0] === '-') this.#countError(line.slice(0, 60));
        else this.answered++;
        if (++replies % blockCommands === 0 && this.#isClosedLoop) this.#sendBlock(socket);
      }
    });
  }

  #countError(text: string): void {
    this.errors.set(text, (this.errors.get(text) ?? 0) + 1);
  }

  #sendBlock(socket: Socket): void {
    const block = this.#blocks[this.#sent++ % this.#blocks.length]!;
    if (socket.writableLength < unsentBytesMax) socket.write(block);
  }

  /** Keeps one block of commands in flight on each connection. */
  closedLoop(): this {
    this.#isClosedLoop = true;
    for (const socket of this.#sockets) this.#sendBlock(socket);
    return this;
  }

  /** Offers commands at a rate, whether or not earlier ones were answered. */
  openLoop(perSecond: number): this {
    const startedAt = performance.now();
    this.#timer = setInterval(() => {
      const due = ((performance.now() - startedAt) * perSecond) / 1000 / blockCommands;
      while (this.#sent < due) this.#sendBlock(this.#sockets[this.#sent % this.#sockets.length]!);
    }, 10);
    return this;
  }

  /** Discards the commands that are still in the sockets. */
  end(): void {
    clearInterval(this.#timer);
    for (const socket of this.#sockets) socket.resetAndDestroy();
  }
}
