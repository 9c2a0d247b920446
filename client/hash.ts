/**
 * Typed Redis hashes. Each field is read and written individually, and the type parameter declares the
 * fields:
 *
 * ```ts
 * const cart = client.hash<{ owner: string; items: number }>('cart:7');
 * await cart.set('owner', 'Ada');
 * ```
 */

import { byteString } from '../src/base/bytes.ts';
import { type ChangeOptions, Collection, listOf, nameOf, numberOf, type ReadOptions } from './collection.ts';
import { invalid } from './errors.ts';

/** The field names of a hash of type `F`. */
export type FieldOf<F extends object> = Extract<keyof F, string>;

/** The names of the fields of `F` that can hold numbers. */
export type NumberFieldOf<F extends object> = {
  [K in FieldOf<F>]: NonNullable<F[K]> extends number | bigint ? K : unknown extends F[K] ? K : never;
}[FieldOf<F>];

/** A handle to a Redis hash whose fields are typed by `F`. Created by `hash`. */
export class Hash<F extends object> extends Collection<F[FieldOf<F>]> {
  protected override readonly kind = 'hash';

  async size(options?: ReadOptions): Promise<number> {
    return numberOf(await this.read(['HLEN', this.key], options));
  }

  /** Returns the value of a field, or undefined if it does not exist (HGET). */
  async get<K extends FieldOf<F>>(field: K, options?: ReadOptions): Promise<F[K] | undefined> {
    return this.decode(await this.read(['HGET', this.key, field], options)) as F[K] | undefined;
  }

  /** Returns the given fields, omitting those that do not exist (HMGET). */
  async getMany<K extends FieldOf<F>>(
    fields: readonly K[],
    options?: ReadOptions,
  ): Promise<Partial<Pick<F, K>>> {
    if (fields.length === 0) return {};
    const values = listOf(await this.read(['HMGET', this.key, ...fields], options));
    return this.#objectOf(fields.map((field, at) => [field, values[at]])) as Partial<Pick<F, K>>;
  }

  /** Returns all fields and their values (HGETALL). */
  async getAll(options?: ReadOptions): Promise<Partial<F>> {
    const pairs = listOf(await this.read(['HGETALL', this.key], options)).map(listOf);
    return this.#objectOf(pairs.map(([name, value]) => [nameOf(name), value])) as Partial<F>;
  }

  #objectOf(pairs: readonly (readonly [string, Parameters<typeof numberOf>[0]])[]): object {
    const present = pairs.filter(([, value]) => value instanceof Uint8Array);
    return Object.fromEntries(present.map(([name, value]) => [name, this.decode(value)]));
  }

  /** Returns the field names in byte order (HKEYS). */
  async fields(options?: ReadOptions): Promise<FieldOf<F>[]> {
    return listOf(await this.read(['HKEYS', this.key], options)).map(nameOf) as FieldOf<F>[];
  }

  /** Returns true if the field exists (HEXISTS). */
  async has(field: FieldOf<F>, options?: ReadOptions): Promise<boolean> {
    return numberOf(await this.read(['HEXISTS', this.key, field], options)) === 1;
  }

  /** Sets one field, or several atomically (HSET). Other fields are unchanged. */
  set<K extends FieldOf<F>>(field: K, value: F[K], options?: ChangeOptions): Promise<void>;
  set(fields: Partial<F>, options?: ChangeOptions): Promise<void>;
  async set(
    first: FieldOf<F> | Partial<F>,
    second?: F[FieldOf<F>] | ChangeOptions,
    third?: ChangeOptions,
  ): Promise<void> {
    const isOne = typeof first === 'string';
    const pairs = isOne ? [[first, second]] : Object.entries(first);
    const options = isOne ? third : (second as ChangeOptions | undefined);
    if (pairs.length === 0) return;
    const args = pairs.flatMap(([name, value]) => [name as string, this.encode(value as F[FieldOf<F>])]);
    await this.change(['HSET', this.key, ...args], true, options);
  }

  /**
   * Sets a field only if it does not exist (HSETNX).
   * @returns true if the field was set
   */
  async setIfAbsent<K extends FieldOf<F>>(field: K, value: F[K], options?: ChangeOptions): Promise<boolean> {
    const args = ['HSETNX', this.key, field, this.encode(value)];
    return numberOf(await this.change(args, false, options)) === 1;
  }

  /**
   * Adds `by` (default 1) to a numeric field, treating a missing field as 0. Pass a `bigint` for exact 64-bit
   * integer arithmetic (HINCRBY); a `number` uses HINCRBYFLOAT.
   * @returns the new value
   * @throws DureError `ERR` if the field does not hold a number
   */
  increment(field: NumberFieldOf<F>, by?: number, options?: ChangeOptions): Promise<number>;
  increment(field: NumberFieldOf<F>, by: bigint, options?: ChangeOptions): Promise<bigint>;
  async increment(
    field: NumberFieldOf<F>,
    by: number | bigint = 1,
    options?: ChangeOptions,
  ): Promise<number | bigint> {
    if (typeof by === 'bigint') {
      const sum = await this.change(['HINCRBY', this.key, field, String(by)], false, options);
      return BigInt(sum as number | bigint);
    }
    if (!Number.isFinite(by)) throw invalid('the increment must be a finite number');
    const sum = await this.change(['HINCRBYFLOAT', this.key, field, String(by)], false, options);
    return Number(byteString(sum as Uint8Array));
  }

  /**
   * Removes a field (HDEL).
   * @returns true if it existed
   */
  async delete(field: FieldOf<F>, options?: ChangeOptions): Promise<boolean> {
    return (await this.deleteMany([field], options)) === 1;
  }

  /**
   * Removes fields (HDEL).
   * @returns the number of fields that existed
   */
  async deleteMany(fields: readonly FieldOf<F>[], options?: ChangeOptions): Promise<number> {
    if (fields.length === 0) return 0;
    return numberOf(await this.change(['HDEL', this.key, ...fields], true, options));
  }
}
