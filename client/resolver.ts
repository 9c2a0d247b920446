/** Application-level conflict resolution for siblings. */

/**
 * Merges siblings (two or more values that were written concurrently) into one value. The result replaces all
 * of them, so it must preserve the updates of each.
 */
export type Resolver<T> = (values: readonly T[]) => T;
