/**
 * Decides whether an EXEC overlaps with the other commands of its pipeline. It does if its commands on data become one request
 * to a log, whatever the result, and its other commands do not depend on the connection's state. Any other EXEC runs alone.
 */

import { areInOneSlot, groupOfCall, isIndivisible } from '../execution/transaction-scope.ts';
import { CONCURRENT_KEYS_MAX, GROUP_NONE, GROUP_WIDE } from '../session/order-rules.ts';
import type { Call } from '../table/command.ts';

/** These commands run at the origin, after the commit. Later commands may have changed the connection's state by then. */
const stateless: ReadonlySet<string> = new Set(['publish', 'spublish', 'ping', 'echo']);

/** Returns the group of the transaction that an EXEC would run, or `GROUP_NONE` if it must run alone. */
export function groupOfExec(exec: Call): number {
  const { queued, watched, subscriptions } = exec.session;
  if (queued === undefined || subscriptions !== undefined) return GROUP_NONE;
  if (queued.keyCount === 0 || queued.keyCount + watched.size > CONCURRENT_KEYS_MAX) return GROUP_NONE;
  const all = [...watched.keys()];
  for (const { index, keys } of queued.list) {
    const { takesPolicy, fullName } = exec.context.table.all[index]!;
    if (takesPolicy && keys.length > 0) all.push(...keys);
    // Some keyspace events of later commands would wait for its messages, and others would not.
    else if (!stateless.has(fullName) || exec.node.eventClasses !== 0) return GROUP_NONE;
  }
  if (all.length === 0 || !(isIndivisible(exec, all) || areInOneSlot(all))) return GROUP_NONE;
  const group = groupOfCall(exec, all);
  return group >= 0 || group === GROUP_WIDE ? group : GROUP_NONE;
}
