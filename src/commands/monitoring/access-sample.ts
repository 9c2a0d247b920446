/**
 * A uniform random sample of key accesses, of bounded size.
 *
 * It begins by keeping every access. Whenever it is full, it drops each entry with probability 1/2, and halves the
 * probability of keeping later accesses. So every access is in the sample independently, with probability 1/`weight`.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { Prng } from '../../base/prng.ts';

const accessesMax = 8192;
const keyBytesMax = 1024 * 1024;

export interface Access {
  /** Includes the database prefix. */
  readonly key: ByteString;
  readonly isWrite: boolean;
}

export class AccessSample {
  accesses: Access[] = [];
  /** The number of accesses that each entry stands for. */
  weight = 1;
  /** In monotonic milliseconds. */
  readonly startedAt: number;
  readonly #random: Prng;
  #keyBytes = 0;
  /** The number of accesses to pass over before the next entry. */
  #skip = 0;

  constructor(startedAt: number, random: Prng) {
    this.startedAt = startedAt;
    this.#random = random;
  }

  record(key: ByteString, isWrite: boolean): void {
    if (this.#skip-- > 0) return;
    this.accesses.push({ key, isWrite });
    this.#keyBytes += key.length;
    while (this.accesses.length > accessesMax || this.#keyBytes > keyBytesMax) this.#halve();
    // The gaps between independent choices have a geometric distribution.
    this.#skip =
      this.weight === 1 ? 0 : Math.floor(Math.log1p(-this.#random.unit()) / Math.log1p(-1 / this.weight));
  }

  #halve(): void {
    this.accesses = this.accesses.filter(() => this.#random.chance(0.5));
    this.#keyBytes = this.accesses.reduce((sum, { key }) => sum + key.length, 0);
    this.weight *= 2;
  }
}
