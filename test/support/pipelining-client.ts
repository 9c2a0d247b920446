/** A Redis client that may have many commands in flight. Unlike `RedisClient`, it expects exactly one reply to each. */

import { connect, type Socket } from 'node:net';
import { ByteWriter } from '../../src/base/bytes.ts';
import { encodeReply } from '../../src/resp/encoder.ts';
import { ReplyParser } from '../../src/resp/reply-parser.ts';
import type { RespValue } from '../../src/resp/value.ts';

export class PipeliningClient {
  readonly #socket: Socket;
  readonly #waiting: PromiseWithResolvers<RespValue>[] = [];

  constructor(port: number) {
    const parser = new ReplyParser();
    this.#socket = connect({ port, host: '127.0.0.1', noDelay: true });
    this.#socket.on('data', (chunk: Buffer) => {
      parser.push(chunk);
      for (let reply = parser.next(); reply !== undefined; reply = parser.next())
        this.#waiting.shift()!.resolve(reply);
    });
    const lost = (): void => {
      for (const { reject } of this.#waiting.splice(0)) reject(new Error('the server closed the connection'));
    };
    this.#socket.on('error', lost).on('close', lost);
  }

  ask(args: readonly string[]): Promise<RespValue> {
    if (this.#socket.destroyed) return Promise.reject(new Error('the connection is closed'));
    const writer = new ByteWriter(64);
    encodeReply(writer, args, 2);
    this.#socket.write(writer.view());
    const reply = Promise.withResolvers<RespValue>();
    this.#waiting.push(reply);
    return reply.promise;
  }

  end(): void {
    this.#socket.destroy();
  }
}
