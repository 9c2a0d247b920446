/** Variants of a connection's request options. They are cached, so that a command allocates none. */

import type { RequestOptions } from '../../node/api/api.ts';
import type { ReadOptions } from '../../node/api/large-values.ts';

export type OptionVariant = (options: RequestOptions) => ReadOptions;

/** Returns a function that adds `fields` to long-lived options. */
export function variantWith(fields: ReadOptions): OptionVariant {
  const variants = new WeakMap<RequestOptions, ReadOptions>();
  const create: OptionVariant = (options) => ({ ...options, ...fields });
  return (options) => variants.getOrInsertComputed(options, create);
}

/** Returns the options for a read that needs no value of a chunked string. */
export const withoutValue: OptionVariant = variantWith({ isValueUnused: true });
