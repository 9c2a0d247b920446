/** A client that subscribed to patterns, and tells what it heard between two marks. */

import { connect, type Socket } from 'node:net';
import { byteString, utf8Bytes } from '../../src/base/bytes.ts';
import { ReplyParser } from '../../src/resp/reply-parser.ts';
import type { RedisClient } from './redis-client.ts';
import { until } from './wait.ts';

const markChannel = '__keymark__:mark';

export class EventSubscriber {
  readonly #socket: Socket;
  /** `channel message`, in order. */
  readonly pending: string[] = [];
  /** The same from the beginning on. */
  readonly all: string[] = [];
  #isSubscribed = false;

  private constructor(port: number, pattern: string) {
    this.#socket = connect(port, '127.0.0.1');
    const parser = new ReplyParser();
    this.#socket.on('data', (chunk) => {
      parser.push(chunk);
      for (let reply = parser.next(); reply !== undefined; reply = parser.next()) {
        const [kind, , channel, message] = reply as readonly Uint8Array[];
        if (byteString(kind!) === 'psubscribe') this.#isSubscribed = true;
        else {
          const event = `${byteString(channel!)} ${byteString(message!)}`;
          this.pending.push(event);
          this.all.push(event);
        }
      }
    });
    this.#socket.on('error', () => {});
    this.#socket.write(utf8Bytes(`PSUBSCRIBE ${pattern}\r\n`));
  }

  static async open(port: number, pattern: string): Promise<EventSubscriber> {
    const subscriber = new EventSubscriber(port, pattern);
    await until(() => subscriber.#isSubscribed, 'PSUBSCRIBE is answered');
    return subscriber;
  }

  /** What was heard since the last mark, up to one that this client publishes now: sorted, without what expired. */
  async takeUntilMarker(client: RedisClient, mark: string): Promise<string[]> {
    await client.ask(['PUBLISH', markChannel, mark]);
    const end = `${markChannel} ${mark}`;
    await until(() => this.pending.includes(end), `the mark ${mark}`);
    const pending = this.pending.splice(0, this.pending.indexOf(end) + 1).slice(0, -1);
    return pending.filter((event) => !/__:expired | expired$/.test(event)).sort();
  }

  end(): void {
    this.#socket.destroy();
  }
}
