/**
 * A seeded pseudo-random number generator: sfc32 (Chris Doty-Humphrey, PractRand).
 *
 * Everything that must be reproducible (simulation, property tests, placement) draws from it, starting from
 * one seed. It is not cryptographically secure.
 */

const u32 = 0x1_0000_0000;

export class Prng {
  #a: number;
  #b: number;
  #c: number;
  #counter = 1;

  /** The same `seed`, any integer below 2^53, always produces the same sequence. */
  constructor(seed: number) {
    this.#a = seed >>> 0;
    this.#b = Math.floor(seed / u32) >>> 0;
    this.#c = 0x9e3779b9;
    for (let i = 0; i < 15; i++) this.u32();
  }

  /** Returns an integer in [0, 2^32). */
  u32(): number {
    const t = (((this.#a + this.#b) | 0) + this.#counter) | 0;
    this.#counter = (this.#counter + 1) | 0;
    this.#a = this.#b ^ (this.#b >>> 9);
    this.#b = (this.#c + (this.#c << 3)) | 0;
    this.#c = (this.#c << 21) | (this.#c >>> 11);
    this.#c = (this.#c + t) | 0;
    return t >>> 0;
  }

  /** Returns a number in [0, 1) with 32 random bits. */
  unit(): number {
    return this.u32() / u32;
  }

  /** Returns an integer in [0, bound), for a bound up to 2^32. */
  below(bound: number): number {
    return Math.floor(this.unit() * bound);
  }

  /** Returns an integer in [low, high]. */
  between(low: number, high: number): number {
    return low + this.below(high - low + 1);
  }

  /** Returns true with the given probability (0 to 1). */
  chance(probability: number): boolean {
    return this.unit() < probability;
  }

  /** Returns a random element of a non-empty array. */
  pick<T>(items: readonly T[]): T {
    return items[this.below(items.length)] as T;
  }

  /**
   * Returns an independent generator, so that extra draws in one component do not change the sequence of
   * another.
   */
  fork(): Prng {
    return new Prng(this.u32() * 0x20_0000 + (this.u32() >>> 11));
  }
}
