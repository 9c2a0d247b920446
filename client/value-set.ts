/**
 * Typed Redis sets. Two values are equal if their encodings are equal, so with JSON `{ a: 1, b: 2 }` and
 * `{ b: 2, a: 1 }` are different members.
 */

import { type ChangeOptions, Collection, formatInteger, numberOf, type ReadOptions } from './collection.ts';

/** A handle to a Redis set. Values are equal if their encodings are equal. Created by `set`. */
export class ValueSet<T> extends Collection<T> {
  protected override readonly kind = 'set';

  async size(options?: ReadOptions): Promise<number> {
    return numberOf(await this.read(['SCARD', this.key], options));
  }

  /**
   * Adds a value (SADD).
   * @returns true if it was not already in the set
   */
  async add(value: T, options?: ChangeOptions): Promise<boolean> {
    return (await this.addMany([value], options)) === 1;
  }

  /**
   * Adds values (SADD).
   * @returns the number of values that were not already in the set
   */
  async addMany(values: readonly T[], options?: ChangeOptions): Promise<number> {
    if (values.length === 0) return 0;
    return numberOf(await this.change(['SADD', this.key, ...this.#encoded(values)], true, options));
  }

  /**
   * Removes a value (SREM).
   * @returns true if it was in the set
   */
  async delete(value: T, options?: ChangeOptions): Promise<boolean> {
    return (await this.deleteMany([value], options)) === 1;
  }

  /**
   * Removes values (SREM).
   * @returns the number of values that were in the set
   */
  async deleteMany(values: readonly T[], options?: ChangeOptions): Promise<number> {
    if (values.length === 0) return 0;
    return numberOf(await this.change(['SREM', this.key, ...this.#encoded(values)], true, options));
  }

  /** Returns true if the value is in the set (SISMEMBER). */
  async has(value: T, options?: ReadOptions): Promise<boolean> {
    return numberOf(await this.read(['SISMEMBER', this.key, this.encode(value)], options)) === 1;
  }

  /** Returns all values, in byte order of their encodings (SMEMBERS). */
  async values(options?: ReadOptions): Promise<T[]> {
    return this.decodeAll(await this.read(['SMEMBERS', this.key], options));
  }

  /** Removes and returns a random value, or undefined if the set is empty (SPOP). */
  async pop(options?: ChangeOptions): Promise<T | undefined> {
    return this.decodeTaken(await this.change(['SPOP', this.key], false, options));
  }

  /** Returns up to `count` distinct random values without removing them (SRANDMEMBER). */
  async random(count: number, options?: ReadOptions): Promise<T[]> {
    const args = ['SRANDMEMBER', this.key, formatInteger('count', Math.max(0, count))];
    return this.decodeAll(await this.read(args, options));
  }

  /** Returns the values that are in this set or in any of `others` (SUNION). */
  union(others: readonly ValueSet<T>[], options?: ReadOptions): Promise<T[]> {
    return this.#combined('SUNION', others, options);
  }

  /** Returns the values that are in this set and in all of `others` (SINTER). */
  intersection(others: readonly ValueSet<T>[], options?: ReadOptions): Promise<T[]> {
    return this.#combined('SINTER', others, options);
  }

  /** Returns the values that are in this set and in none of `others` (SDIFF). */
  difference(others: readonly ValueSet<T>[], options?: ReadOptions): Promise<T[]> {
    return this.#combined('SDIFF', others, options);
  }

  async #combined(
    name: string,
    others: readonly ValueSet<T>[],
    options: ReadOptions | undefined,
  ): Promise<T[]> {
    return this.decodeAll(await this.read([name, this.key, ...others.map(({ key }) => key)], options));
  }

  #encoded(values: readonly T[]): Uint8Array[] {
    return values.map((value) => this.encode(value));
  }
}
