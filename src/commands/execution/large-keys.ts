/**
 * Remembers, for each node, the keys that have held a large value or collection. A wide transaction of pipelined commands fails on such a key, so
 * its commands run alone from then on, and do not fail every such transaction of a connection (`src/commands/pipeline-transactions.ts`).
 */

import type { ByteString } from '../../base/bytes.ts';
import type { Call, CommandContext } from '../table/command.ts';

const largeKeys: WeakMap<CommandContext, Set<ByteString>> = new WeakMap();
/** Beyond this number, the oldest key is forgotten. */
const keysMax = 1024;

export function noteLargeKey({ context }: Call, key: ByteString): void {
  const known = largeKeys.get(context) ?? new Set();
  largeKeys.set(context, known.add(key));
  if (known.size > keysMax) known.delete(known.values().next().value!);
}

export function hasLargeKey({ context, keys }: Call): boolean {
  const known = largeKeys.get(context);
  return known !== undefined && keys.some((key) => known.has(key));
}
