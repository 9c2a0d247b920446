/**
 * Reads and changes parts of a JSON value, which is a string that `put` has stored or a document of `JSON.SET`:
 *
 * ```ts
 * const tea = client.space<Product>('product:').object('tea');
 * await tea.set('price', 4.5);
 * await tea.increment(['stock', 'berlin'], -1);
 * ```
 *
 * The node selects the part or applies the change (`src/commands/objects/`), so the rest of the value never passes through JavaScript.
 */

import { decodeWith, encodeWith, isIntegerText, patchCodec } from './codec.ts';
import { type ChangeOptions, type CollectionBinding, listOf, type ReadOptions } from './collection.ts';
import { DureError, invalid, stepFailure } from './errors.ts';
import type { JsonPath, MergePatch, PathTo, ValueAt } from './json-path.ts';
import { CALL_NAMES, checkOptionNames, OBJECT_CHANGE_NAMES } from './option-names.ts';

/** An operation of a JSON Patch (RFC 6902), or one that a method of `JsonObject` sends. Its paths are JSON Pointers, such as `/stock/berlin`. */
export type PatchOperation = { readonly path: string } & (
  | { readonly op: 'add' | 'replace' | 'test' | 'set' | 'append' | 'merge'; readonly value: unknown }
  | { readonly op: 'increment'; readonly value: number | bigint }
  | { readonly op: 'move' | 'copy'; readonly from: string }
  | { readonly op: 'remove' | 'unset' }
);

type ElementOf<A> = unknown extends A ? unknown : A extends readonly (infer E)[] ? E : never;

/** Returns a path as a JSON Pointer (RFC 6901). */
function pointerOf(path: unknown): string {
  const tokens: readonly unknown[] = Array.isArray(path) ? path : [path];
  const isToken = (token: unknown): boolean =>
    typeof token === 'string' ? token.isWellFormed() : Number.isSafeInteger(token) && (token as number) >= 0;
  if (tokens.every(isToken))
    return tokens.map((token) => `/${String(token).replaceAll('~', '~0').replaceAll('/', '~1')}`).join('');
  throw invalid('a path is a member name, an index from 0, or an array of those');
}

/**
 * A handle to the JSON value of type `T` at a key. Created by `object`.
 *
 * A path is a member name, an index, or an array of those. Integers are read and written as by `jsonCodec`.
 *
 * Each change is atomic, and keeps the key's expiry. It fails with `not-found` if the key does not exist, with `patch-failed` if the
 * path does not fit the value, with `WRONGTYPE` if the key holds no JSON, and with `SIBLINGS` if it has siblings.
 */
export class JsonObject<T> {
  /** The full key, including the prefix of its space. */
  readonly key: string;
  readonly #binding: CollectionBinding;

  /** @internal */
  constructor(binding: CollectionBinding) {
    this.key = binding.key;
    this.#binding = binding;
  }

  /** Returns the value at a path, or undefined if the path or the key does not exist. Bypasses the near cache. */
  get(): Promise<T | undefined>;
  get<const P extends JsonPath<T>>(path: P, options?: ReadOptions): Promise<ValueAt<T, P> | undefined>;
  async get(path: unknown = [], options?: ReadOptions): Promise<unknown> {
    checkOptionNames(options, CALL_NAMES);
    const { store, requestPolicy, key } = this.#binding;
    const command = {
      key,
      args: ['DURE.GET', key, 'PATH', pointerOf(path)],
      isWrite: false,
      isRepeatable: true,
    };
    const [, values] = listOf(await store.execute(requestPolicy.consistencyOf(options), command, options));
    const [value, ...siblings] = listOf(listOf(values)[1]);
    if (siblings.length === 0) return value instanceof Uint8Array ? decodeWith(patchCodec, value) : undefined;
    const message = `${key} has ${siblings.length + 1} values, written concurrently: call the space's get with \`merge\`, or getVersions`;
    throw new DureError('SIBLINGS', 'none', false, message);
  }

  /** Replaces the value at a path, or adds a member to an existing object. */
  async set<const P extends JsonPath<T>>(
    path: P,
    value: ValueAt<T, P>,
    options?: ChangeOptions,
  ): Promise<void> {
    await this.patch([{ op: 'set', path: pointerOf(path), value }], options);
  }

  /**
   * Adds `by` (default 1) to a number, treating a missing member as 0. Integers are exact up to 64 bits.
   * @returns the sum; a `bigint` if `by` is one and the sum is an integer, or if a `number` would change its digits
   */
  increment(path: PathTo<T, number>, by?: number, options?: ChangeOptions): Promise<number>;
  increment(path: PathTo<T, number | bigint>, by: bigint, options?: ChangeOptions): Promise<bigint>;
  async increment(path: unknown, by: number | bigint = 1, options?: ChangeOptions): Promise<number | bigint> {
    const sum = (await this.patch([{ op: 'increment', path: pointerOf(path), value: by }], options))[0]!;
    // Beyond 2^53, the digits of a `number` are the stored ones, and its binary value may differ from them.
    return typeof by === 'bigint' && isIntegerText(String(sum)) ? BigInt(String(sum)) : sum;
  }

  /** Applies a JSON Merge Patch (RFC 7396): objects merge, `null` removes a member, and anything else replaces it. `[]` is the whole value. */
  async merge<const P extends JsonPath<T>>(
    path: P,
    patch: MergePatch<ValueAt<T, P>>,
    options?: ChangeOptions,
  ): Promise<void> {
    await this.patch([{ op: 'merge', path: pointerOf(path), value: patch }], options);
  }

  /** Appends a value to an array, treating a missing member as empty. */
  async append<const P extends JsonPath<T>>(
    path: P,
    value: ElementOf<ValueAt<T, P>>,
    options?: ChangeOptions,
  ): Promise<void> {
    await this.patch([{ op: 'append', path: pointerOf(path), value }], options);
  }

  /** Removes a member or an element. Succeeds if the path does not exist. */
  async delete(path: JsonPath<T>, options?: ChangeOptions): Promise<void> {
    await this.patch([{ op: 'unset', path: pointerOf(path) }], options);
  }

  /**
   * Applies all operations in order, or none.
   * @returns the sum of each `increment`
   */
  async patch(operations: readonly PatchOperation[], options?: ChangeOptions): Promise<(number | bigint)[]> {
    checkOptionNames(options, OBJECT_CHANGE_NAMES);
    const { store, near, requestPolicy, key } = this.#binding;
    const step = { key, word: 'PATCH', argument: encodeWith(patchCodec, operations) } as const;
    near?.invalidate(key);
    const { failed, results } = await store
      .transact(requestPolicy.consistencyOf(options), [step], options?.repeat === true, options)
      .finally(() => near?.invalidate(key));
    if (failed.length === 0) return patchCodec.decode(results[0] as Uint8Array) as (number | bigint)[];
    throw stepFailure(key, results);
  }
}
