/**
 * An open-loop load: requests are sent at a fixed rate, whether or not earlier ones were answered. Half of them write a
 * new key, and half read an acknowledged one.
 */

import { Redis } from 'ioredis';

const tickMs = 10;
/** Beyond this many requests in flight, further ones count as `unsent`. */
const inFlightMax = 2000;
const timeoutMs = 10_000;

export class OpenLoop {
  /** Requests per second. It may be changed at any time. */
  rate = 0;
  sent = 0;
  answered = 0;
  unsent = 0;
  readonly failures: string[] = [];
  /** The numbers of the keys whose writes were acknowledged. */
  readonly acknowledged: number[] = [];
  readonly #clients: readonly Redis[];
  readonly #timer: NodeJS.Timeout;
  #due = 0;
  #tickAt: number = performance.now();
  #inFlight = 0;

  constructor(ports: readonly number[], host: string = '127.0.0.1', password?: string) {
    this.#clients = ports.map((port) => new Redis({ host, port, password, commandTimeout: timeoutMs }));
    for (const client of this.#clients) client.on('error', () => {});
    this.#timer = setInterval(() => this.#tick(), tickMs);
  }

  static keyOf(number: number): string {
    return `load:${number}`;
  }

  /** Stops sending, and waits for the outstanding replies. */
  async end(): Promise<void> {
    clearInterval(this.#timer);
    const deadline = performance.now() + timeoutMs + 1000;
    while (this.#inFlight > 0 && performance.now() < deadline)
      await new Promise((next) => setTimeout(next, 20));
  }

  /** Returns the number of acknowledged writes that cannot be read. */
  async lost(): Promise<number> {
    let lost = 0;
    for (let from = 0; from < this.acknowledged.length; from += 1000) {
      const numbers = this.acknowledged.slice(from, from + 1000);
      const values = await this.#clients[0]!.mget(numbers.map(OpenLoop.keyOf));
      lost += values.filter((value, i) => value !== `${numbers[i]}`).length;
    }
    return lost;
  }

  close(): void {
    clearInterval(this.#timer);
    for (const client of this.#clients) client.disconnect();
  }

  #tick(): void {
    const now = performance.now();
    // After a stall of this process, the missed requests are not all sent in a burst.
    this.#due += (Math.min(now - this.#tickAt, 500) / 1000) * this.rate;
    this.#tickAt = now;
    for (; this.#due >= 1; this.#due--) this.#send();
  }

  #send(): void {
    const number = this.sent++;
    if (this.#inFlight >= inFlightMax) {
      this.unsent++;
      return;
    }
    this.#inFlight++;
    const client = this.#clients[number % this.#clients.length]!;
    const isWrite = number % 2 === 0 || this.acknowledged.length === 0;
    const read = this.acknowledged[(number * 7919) % Math.max(1, this.acknowledged.length)] ?? 0;
    const done = isWrite
      ? client.set(OpenLoop.keyOf(number), `${number}`).then(() => this.acknowledged.push(number))
      : client.get(OpenLoop.keyOf(read));
    done
      .then(() => this.answered++)
      .catch((error: Error) => this.failures.push(error.message))
      .finally(() => this.#inFlight--);
  }
}
