/**
 * Refuses client connections with an error that the application gets to see.
 *
 * Redis writes one error and closes. But client libraries begin with commands whose errors they ignore, such as CLIENT SETINFO,
 * and then report only that the connection was closed. So each command of the first moments gets the error.
 */

import type { Socket } from 'node:net';
import { ProtocolError, REQUEST_LIMITS_UNAUTHENTICATED, RequestParser } from '../resp/parser.ts';

/** How long a refused connection stays open. */
const openMs = 500;
/** Limit on the errors that one connection gets. */
const repliesMax = 16;
/** Limit on the refused connections that are open. A further one gets a single error. */
const socketsMax = 128;

export class Refusals {
  readonly #reply: string;
  #socketCount = 0;

  /** @param error the text of a Redis error, in one line */
  constructor(error: string) {
    this.#reply = `-${error}\r\n`;
  }

  refuse(socket: Socket): void {
    let replyCount = 0;
    const close = (): void => {
      if (replyCount === 0) socket.write(this.#reply);
      replyCount = repliesMax;
      socket.destroySoon();
    };
    socket.on('error', () => {});
    if (this.#socketCount >= socketsMax) {
      close();
      return;
    }
    this.#socketCount++;
    const timer = setTimeout(close, openMs);
    socket.once('close', () => {
      this.#socketCount--;
      clearTimeout(timer);
    });
    const parser = new RequestParser(REQUEST_LIMITS_UNAUTHENTICATED);
    socket.on('data', (chunk: Buffer) => {
      // Further input is read and dropped, because closing with unread input would reset the connection.
      if (replyCount === repliesMax) return;
      parser.push(chunk);
      try {
        for (; replyCount < repliesMax && parser.next() !== undefined; replyCount++)
          socket.write(this.#reply);
        parser.detach();
      } catch (error) {
        if (!(error instanceof ProtocolError)) throw error;
        socket.write(this.#reply);
        replyCount = repliesMax;
      }
    });
    socket.resume();
  }
}
