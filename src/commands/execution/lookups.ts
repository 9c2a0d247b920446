/** Counts the hits and misses of lookups, at the node that executes a command. */

import type { Call } from '../table/command.ts';
import { TransactionKeys } from '../transactions/transaction-keys.ts';

export function countLookup(call: Call, isHit: boolean): void {
  const { data } = call;
  if (data instanceof TransactionKeys) data.countLookup(isHit);
  else call.context.statistics.addLookups(Number(isHit), Number(!isHit));
}
