/**
 * A client that subscribes to a pattern of keyspace notifications, and returns those that it received between two
 * markers.
 */

import { connect, type Socket } from 'node:net';
import { byteString, utf8Bytes } from '../../src/base/bytes.ts';
import { ReplyParser } from '../../src/resp/reply-parser.ts';
import type { RedisClient } from './redis-client.ts';
import { until } from './wait.ts';

const markerChannel = '__keymark__:mark';

export class EventSubscriber {
  readonly #socket: Socket;
  /** The events since the last marker, as `channel message`. */
  readonly pending: string[] = [];
  /** All events so far. */
  readonly all: string[] = [];
  #isSubscribed = false;

  private constructor(port: number, pattern: string) {
    this.#socket = connect(port, '127.0.0.1');
    const parser = new ReplyParser();
    this.#socket.on('data', (chunk: Buffer) => {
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

  /** Publishes a marker through `client`, and returns the events that precede it, sorted and without `expired` events. */
  async takeUntilMarker(client: RedisClient, marker: string): Promise<string[]> {
    await client.ask(['PUBLISH', markerChannel, marker]);
    const end = `${markerChannel} ${marker}`;
    await until(() => this.pending.includes(end), `the marker ${marker}`);
    const events = this.pending.splice(0, this.pending.indexOf(end) + 1).slice(0, -1);
    return events.filter((event) => !/__:expired | expired$/.test(event)).sort();
  }

  end(): void {
    this.#socket.destroy();
  }
}
