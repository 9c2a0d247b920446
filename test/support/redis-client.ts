/** A minimal Redis client, and a text format in which replies can be compared. */

import { connect, type Socket } from 'node:net';
import { byteString, utf8Bytes } from '../../src/base/bytes.ts';
import { ReplyParser } from '../../src/resp/reply-parser.ts';
import {
  DoubleReply,
  ErrorReply,
  MapReply,
  type RespValue,
  SetReply,
  SimpleString,
  VerbatimReply,
} from '../../src/resp/value.ts';

/** Longer than any command takes. The timeout's error names the command. */
const replyMaxMs = 60_000;

/** A connection with one command in flight at a time. */
export class RedisClient {
  readonly #socket: Socket;
  readonly #parser = new ReplyParser();
  #waiting: { resolve: (reply: RespValue) => void; reject: (error: Error) => void } | undefined;

  constructor(port: number) {
    this.#socket = connect(port, '127.0.0.1');
    this.#socket.on('data', (chunk: Buffer) => {
      this.#parser.push(chunk);
      const reply = this.#parser.next();
      if (reply === undefined) return;
      const waiting = this.#waiting;
      this.#waiting = undefined;
      this.last = reply;
      waiting?.resolve(reply);
    });
    const lost = (): void => this.#waiting?.reject(new Error('redis-server closed the connection'));
    this.#socket.on('error', lost).on('close', lost);
  }

  /** The reply to the last command. */
  last: RespValue = null;

  ask(args: readonly (string | Uint8Array)[]): Promise<RespValue> {
    const bulks = args.flatMap((arg) => {
      const bytes = typeof arg === 'string' ? utf8Bytes(arg) : arg;
      return [utf8Bytes(`$${bytes.length}\r\n`), bytes, utf8Bytes('\r\n')];
    });
    this.#socket.write(Buffer.concat([utf8Bytes(`*${args.length}\r\n`), ...bulks]));
    const answered = new Promise<RespValue>((resolve, reject) => {
      this.#waiting = { resolve, reject };
      if (this.#socket.destroyed) reject(new Error('redis-server closed the connection'));
    });
    const timer = setTimeout(
      () => this.#waiting?.reject(new Error(`no reply to ${args.join(' ')}`)),
      replyMaxMs,
    );
    return answered.finally(() => clearTimeout(timer));
  }

  end(): void {
    this.#socket.destroy();
  }
}

/** Formats a reply in one line that shows its types. */
export function show(reply: RespValue): string {
  if (reply instanceof Uint8Array) return JSON.stringify(byteString(reply));
  if (reply instanceof ErrorReply) return `-${reply.text}`;
  if (reply instanceof SimpleString) return `+${reply.text}`;
  if (reply instanceof DoubleReply) return `,${reply.value}`;
  if (reply instanceof VerbatimReply) return `=${byteString(reply.bytes)}`;
  if (reply instanceof MapReply)
    return `%{${reply.pairs.map(([k, v]) => `${show(k)}: ${show(v)}`).join(', ')}}`;
  if (reply instanceof SetReply) return `~(${reply.items.map(show).join(', ')})`;
  if (Array.isArray(reply)) return `[${reply.map(show).join(', ')}]`;
  return String(reply);
}
