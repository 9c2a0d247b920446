/**
 * Limits password guessing on a node, over RESP and HTTP together, with a token bucket for each client address.
 *
 * Only a failed attempt takes a token. While a bucket is empty, attempts wait in its queue before they are checked, correct ones
 * too: if only the error were delayed, an attacker would take silence for it and try the next password on another connection.
 *
 * Credentials that have failed before are no new guess, and get a bucket of their own. So a client that retries an outdated
 * password slows down only itself, and not the others behind its address.
 */

import { isLoopback } from '../base/loopback.ts';

/** The number of failures per address that are not delayed. */
export const LOGIN_BURST = 20;
/** After the burst, one failure is allowed per interval. */
export const LOGIN_INTERVAL_MS = 50;
/**
 * Limits the attempts queued in one bucket. The last waits 6.4 s, less than the handshake timeout of a RESP
 * connection.
 */
export const LOGIN_QUEUE_MAX = 128;
/** Limits the attempts queued across all buckets. */
export const LOGIN_WAITING_MAX = 2048;
/** Beyond this, the bucket with the oldest failure is dropped. */
export const LOGIN_BUCKETS_MAX = 10_000;

export interface LoginThrottlePorts {
  /** Returns monotonic time in milliseconds. */
  now(): number;
  /** Calls `check` on each later tick until it returns true. */
  poll(check: () => boolean): void;
}

export interface LoginAttempt {
  /** The client's IP address, without port and brackets. */
  readonly host: string;
  /** A hash of the name and the password. */
  digest(): string;
  /** Checks the credentials. If they are wrong it calls `failed`, before it replies. */
  check(failed: () => void): void;
}

interface Bucket {
  /** When the bucket will be full again, in monotonic milliseconds. */
  fullAt: number;
  readonly queue: LoginAttempt[];
}

export class LoginThrottle {
  readonly #ports: LoginThrottlePorts;
  /** By source, or by source and digest; in the order of their last failures. */
  readonly #buckets: Map<string, Bucket> = new Map();
  #waiting = 0;

  constructor(ports: LoginThrottlePorts) {
    this.#ports = ports;
  }

  /** The number of buckets. */
  get size(): number {
    return this.#buckets.size;
  }

  /** Checks an attempt now, unless it would have to wait. @returns whether it was checked */
  tryNow(attempt: LoginAttempt): boolean {
    const bucket = this.#bucketOf(attempt);
    if (bucket !== undefined && (bucket.queue.length > 0 || !this.#hasToken(bucket))) return false;
    this.#check(attempt, bucket);
    return true;
  }

  /**
   * Checks an attempt now, or queues it. @returns false if the queue is full; the attempt is then never
   * checked
   */
  submit(attempt: LoginAttempt): boolean {
    if (this.tryNow(attempt)) return true;
    const bucket = this.#bucketOf(attempt)!;
    if (bucket.queue.length >= LOGIN_QUEUE_MAX || this.#waiting >= LOGIN_WAITING_MAX) return false;
    this.#waiting++;
    if (bucket.queue.push(attempt) === 1) this.#ports.poll(() => this.#drain(bucket));
    return true;
  }

  /** @returns whether the queue is empty */
  #drain(bucket: Bucket): boolean {
    const { queue } = bucket;
    while (queue.length > 0 && this.#hasToken(bucket)) {
      // It stays queued during its check, so that the next attempt of its pipeline joins this queue and starts no second poll.
      this.#check(queue[0]!, bucket);
      queue.shift();
      this.#waiting--;
    }
    return queue.length === 0;
  }

  #bucketOf(attempt: LoginAttempt): Bucket | undefined {
    if (this.#buckets.size === 0) return undefined;
    const source = sourceOf(attempt.host);
    return this.#buckets.get(`${source} ${attempt.digest()}`) ?? this.#buckets.get(source);
  }

  #hasToken({ fullAt }: Bucket): boolean {
    return fullAt - this.#ports.now() <= (LOGIN_BURST - 1) * LOGIN_INTERVAL_MS;
  }

  #check(attempt: LoginAttempt, bucket: Bucket | undefined): void {
    attempt.check(() => {
      const source = sourceOf(attempt.host);
      const own = this.#touch(`${source} ${attempt.digest()}`);
      const charged = bucket ?? this.#touch(source);
      if (charged !== own) this.#touch(source, charged);
      charged.fullAt = Math.max(charged.fullAt, this.#ports.now()) + LOGIN_INTERVAL_MS;
    });
  }

  /** Finds or adds a bucket, and makes it the last to be dropped. */
  #touch(key: string, fresh: Bucket = { fullAt: Number.NEGATIVE_INFINITY, queue: [] }): Bucket {
    const buckets = this.#buckets;
    const bucket = buckets.get(key) ?? fresh;
    buckets.delete(key);
    buckets.set(key, bucket);
    if (buckets.size > LOGIN_BUCKETS_MAX) buckets.delete(buckets.keys().next().value!);
    return bucket;
  }
}

/** Addresses that one machine can choose freely count as one: all of loopback, and a /64 of IPv6. */
function sourceOf(host: string): string {
  if (isLoopback(host)) return 'loopback';
  if (host.includes('.')) return host.replace(/^::ffff:/, '');
  const [head = [], tail = []] = host
    .split('::')
    .map((half) => half.split(':').filter((field) => field !== ''));
  const zeros = new Array<string>(Math.max(0, 8 - head.length - tail.length)).fill('0');
  return [...head, ...zeros, ...tail].slice(0, 4).join(':');
}
