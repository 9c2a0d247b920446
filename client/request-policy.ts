/**
 * Resolves the consistency and the retry behaviour of an operation from the options of the call, the space
 * and the store.
 */

import { type Consistency, consistencyArgs, isStrict } from './consistency.ts';
import type { ConsistencyArgs } from './operations.ts';
import type { Store } from './store.ts';

const noOverride: ConsistencyArgs = [];

export class RequestPolicy {
  readonly #store: Store;
  readonly #args: ConsistencyArgs;
  readonly #repeatWrites: boolean | undefined;
  /** Undefined if the key's policy decides. */
  readonly #isStrict: boolean | undefined;

  /**
   * @param own the options of the space; an undefined one falls back to the store
   * @param storeConsistency the store's default consistency, if known
   */
  constructor(
    store: Store,
    own: { readonly consistency?: Consistency | undefined; readonly repeatWrites?: boolean | undefined },
    storeConsistency: Consistency | undefined,
  ) {
    this.#store = store;
    this.#args = own.consistency === undefined ? noOverride : consistencyArgs(own.consistency);
    this.#repeatWrites = own.repeatWrites;
    const effective = own.consistency ?? storeConsistency;
    this.#isStrict = effective === undefined ? undefined : isStrict(effective);
  }

  /** Returns the consistency override to send with a command. */
  consistencyOf(options: { readonly consistency?: Consistency | undefined } | undefined): ConsistencyArgs {
    return options?.consistency === undefined ? this.#args : consistencyArgs(options.consistency);
  }

  /** Returns true if a write of the key may be retried when its outcome is unknown. */
  isRepeatable(
    key: string,
    options:
      | { readonly consistency?: Consistency | undefined; readonly repeat?: boolean | undefined }
      | undefined,
  ): boolean {
    return options?.repeat ?? this.#repeatWrites ?? !this.isStrictFor(key, options?.consistency);
  }

  /** Returns true unless the operation is known to use a sloppy quorum. */
  isStrictFor(key: string, consistency: Consistency | undefined): boolean {
    if (consistency !== undefined) return isStrict(consistency);
    return this.#isStrict ?? this.#store.isStrict(key);
  }
}
