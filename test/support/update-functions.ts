/** A short way for tests to define a transaction on one key: as a function of its value. */

import type { TransactionFunction, UpdateReply } from '../../src/node/api/api.ts';
import type { RowBody } from '../../src/rows/row.ts';

/** `current` is undefined if the key does not exist. Without a `body`, nothing is written. */
export type UpdateFunction = (
  current: RowBody | undefined,
  args: readonly Uint8Array[],
  context: { readonly wall: number },
) => { readonly reply: UpdateReply; readonly body?: RowBody; readonly isNew?: boolean };

export function asTransactions(
  updates: ReadonlyMap<string, UpdateFunction | TransactionFunction>,
): ReadonlyMap<string, TransactionFunction> {
  // A test may change its map of transactions later.
  if ([...updates.values()].every((update) => typeof update !== 'function'))
    return updates as ReadonlyMap<string, TransactionFunction>;
  return new Map(
    [...updates].map(([name, update]) => [
      name,
      typeof update === 'function' ? transactionOf(update) : update,
    ]),
  );
}

function transactionOf(update: UpdateFunction): TransactionFunction {
  return {
    keysOf: (_args, key) => [key],
    run(view, args, key) {
      const { reply, body, isNew } = update(view.get(key), args, view);
      if (body !== undefined) view.put(key, body, isNew === true);
      return reply;
    },
  };
}
