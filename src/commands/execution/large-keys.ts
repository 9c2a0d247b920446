/**
 * Remembers, for each node, the keys that have held a large value or collection. A wide transaction of pipelined commands fails on such a key, so
 * its commands run alone from then on, and do not fail every such transaction of a connection (`src/commands/pipeline-transactions.ts`).
 */

import type { ByteString } from '../../base/bytes.ts';
import { LARGE_BYTES } from '../../node/api/large-values.ts';
import type { RespValue } from '../../resp/value.ts';
import { replyBytes } from '../monitoring/call-size.ts';
import type { Call, CommandContext } from '../table/command.ts';

const largeKeys: WeakMap<CommandContext, Set<ByteString>> = new WeakMap();
/** Beyond this number, the oldest key is forgotten. */
const keysMax = 1024;

export function noteLargeKey({ context }: Call, key: ByteString): void {
  const known = largeKeys.getOrInsert(context, new Set()).add(key);
  if (known.size > keysMax) known.delete(known.values().next().value!);
}

/** Sends a transaction's reply to one of its commands. */
export function replyNotingSize(call: Call, reply: RespValue): void {
  if (call.mode === 'read' && call.keys.length === 1 && replyBytes(reply) > LARGE_BYTES)
    noteLargeKey(call, call.key);
  call.reply(reply);
}

export function hasLargeKey({ context, keys }: Call): boolean {
  const known = largeKeys.get(context);
  return known !== undefined && keys.some((key) => known.has(key));
}
