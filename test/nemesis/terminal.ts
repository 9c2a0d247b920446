/**
 * A connection to one node that formats replies as `redis-cli` does. It never retries or reconnects, so it shows exactly
 * what happens during a network partition.
 */

import { connect, type Socket } from 'node:net';
import { utf8Text } from '../../src/base/bytes.ts';
import { ReplyParser } from '../../src/resp/reply-parser.ts';
import { ErrorReply, type RespValue, SimpleString } from '../../src/resp/value.ts';

/** The reply to a command. */
export interface Answer {
  /** The first word of an error, such as `TRYAGAIN`; empty for other replies. */
  readonly code: string;
  /** The reply in one line, without quotes around strings. */
  readonly text: string;
  readonly reply: RespValue;
  /** The latency. */
  readonly tookMs: number;
}

/** After this long without a reply, the connection is closed. A node answers every request within its request timeout. */
const replyTimeoutMs = 30_000;

const end = Buffer.from('\r\n');

function bytesOf(word: string | Uint8Array): Uint8Array {
  return typeof word === 'string' ? Buffer.from(word) : word;
}

export class Terminal {
  readonly #socket: Socket;
  readonly #waiting: ((reply: RespValue | Error) => void)[] = [];

  private constructor(socket: Socket) {
    this.#socket = socket;
    const parser = new ReplyParser();
    socket.on('data', (chunk: Buffer) => {
      parser.push(chunk);
      for (let reply = parser.next(); reply !== undefined; reply = parser.next()) {
        this.#waiting.shift()?.(reply);
      }
    });
    socket.on('error', () => {});
    socket.on('close', () => {
      for (const done of this.#waiting.splice(0)) done(new Error('the connection was closed'));
    });
  }

  static open(port: number): Promise<Terminal> {
    return new Promise((resolve, reject) => {
      const socket = connect({ host: '127.0.0.1', port, noDelay: true });
      socket.once('error', reject);
      socket.once('connect', () => {
        socket.off('error', reject);
        resolve(new Terminal(socket));
      });
    });
  }

  get isClosed(): boolean {
    return this.#socket.destroyed;
  }

  /** Sends a command. An error reply resolves the promise; only a closed or silent connection rejects it. */
  async ask(...words: readonly (string | Uint8Array)[]): Promise<Answer> {
    const from = performance.now();
    // A closed socket emits no second `close` event.
    if (this.isClosed) throw new Error('the connection was closed');
    const reply = await new Promise<RespValue>((resolve, reject) => {
      const timer = setTimeout(() => this.#socket.destroy(), replyTimeoutMs);
      this.#waiting.push((answer) => {
        clearTimeout(timer);
        if (answer instanceof Error) reject(answer);
        else resolve(answer);
      });
      const parts: Uint8Array[] = [Buffer.from(`*${words.length}\r\n`)];
      for (const word of words)
        parts.push(Buffer.from(`$${Buffer.byteLength(word)}\r\n`), bytesOf(word), end);
      this.#socket.write(Buffer.concat(parts));
    });
    const tookMs = performance.now() - from;
    return { code: reply instanceof ErrorReply ? reply.code : '', text: replyText(reply), reply, tookMs };
  }

  close(): void {
    this.#socket.destroy();
  }
}

/** Formats a reply in one line. */
export function replyText(reply: RespValue): string {
  return textOf(reply, (text) => text);
}

/** Like `replyText`, with quotes around strings, as `redis-cli` prints them. */
export function replyShown(reply: RespValue): string {
  return textOf(reply, (text) => JSON.stringify(text));
}

function textOf(reply: RespValue, stringText: (text: string) => string): string {
  if (reply === null) return '(nil)';
  if (typeof reply === 'number') return `(integer) ${reply}`;
  if (reply instanceof ErrorReply) return `(error) ${reply.text}`;
  if (reply instanceof SimpleString) return reply.text;
  if (reply instanceof Uint8Array) return stringText(utf8Text(reply));
  if (!Array.isArray(reply)) return String(reply);
  return `[${reply.map((item) => textOf(item as RespValue, stringText)).join(', ')}]`;
}
