/**
 * Cryptographically secure random numbers. A call to the system's generator costs microseconds, so it fills a
 * pool of 1,024 numbers at a time.
 */

import { randomFillSync } from 'node:crypto';
import type { Random } from '../ports/random.ts';

export class SecureRandom implements Random {
  readonly #pool = new Uint32Array(1024);
  #next = 1024;

  u32(): number {
    if (this.#next === this.#pool.length) {
      randomFillSync(this.#pool);
      this.#next = 0;
    }
    const number = this.#pool[this.#next]!;
    // Erase the number, so that a memory dump does not reveal past output.
    this.#pool[this.#next++] = 0;
    return number;
  }
}
