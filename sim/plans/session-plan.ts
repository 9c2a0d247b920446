/**
 * Plans with keyspace notifications, as a session store uses them: keys with a short time to live, most of which are renewed
 * just before they expire, often during a network partition.
 */

import type { Prng } from '../../src/base/prng.ts';
import type { PlanFault } from '../faults/faults.ts';
import { inTimeOrder } from './command-plan.ts';
import type { Plan, PlanOp } from './plan-types.ts';

/**
 * Minimum time between opening a session and a blind renewal, in milliseconds. It exceeds any clock
 * difference.
 */
export const RENEWAL_GAP_MS = 500;

const sessions = 8;
/** Time of the renewals in milliseconds, by which both sides have detected the network partition. */
const renewedAtMs = 1400;

/** Returns true if a read can miss an acknowledged write: such plans get sessions more often. */
export function mayReadStale({ strict, r, w, n, nodes, siblings }: Plan): boolean {
  return !strict && siblings === undefined && (r + w <= n || nodes > n);
}

export function withSessions(prng: Prng, plan: Plan): Plan {
  const notifications = {
    events: prng.pick(['Ex', 'Ex', 'KEA', 'KEAnm']),
    subscriber: prng.below(plan.nodes),
  };
  const ops: PlanOp[] = [];
  for (let key = 0; key < sessions; key++) {
    const at = (fromMs: number) => ({ atMs: fromMs + prng.below(100), node: prng.below(plan.nodes), key });
    ops.push({ ...at(0), kind: 'open', ttlMs: renewedAtMs + prng.between(0, 400) });
    const command = prng.pick(['PEXPIRE', 'PERSIST', undefined, undefined] as const);
    if (prng.chance(0.8)) ops.push({ ...at(renewedAtMs), kind: 'renew', ...(command && { command }) });
    ops.push({ ...at(renewedAtMs + 700), kind: 'check' });
  }
  const node = prng.below(plan.nodes);
  const kind = prng.pick(['isolate', 'split'] as const);
  const partition: PlanFault = { atMs: 200, forMs: renewedAtMs + 600, kind, node, peer: node, amount: 0 };
  const isPartitioned = plan.faults.length > 0 && plan.nodes > 1 && prng.chance(0.8);
  const faults = isPartitioned ? [...plan.faults, partition].sort((a, b) => a.atMs - b.atMs) : plan.faults;
  return { ...plan, notifications, faults, ops: inTimeOrder([...plan.ops, ...ops]) };
}
