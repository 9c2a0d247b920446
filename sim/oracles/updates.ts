/**
 * P1 for updates: under any policy with R+W>N, SETNX sees every write that was acknowledged before it was
 * sent, regardless of the coordinators.
 *
 * A fallback node may replace a replica in a quorum, so this is checked only if every node holds every key.
 */

import { hasForgetful } from '../faults.ts';
import type { OpRecord } from '../history.ts';
import { type Finding, opText, type RunRecord } from './oracle.ts';

/** Kinds of request that remove values. */
const takers: ReadonlySet<string> = new Set(['delete', 'del', 'expire', 'flush']);

export function judgeUpdatesSee({ plan, history }: RunRecord): Finding[] {
  const isSure = plan.r + plan.w > plan.n && plan.nodes === plan.n && plan.churn === undefined;
  if (!isSure || plan.siblings !== undefined || hasForgetful(plan)) return [];
  const findings: Finding[] = [];
  for (const op of history) {
    if (!isFirst(op)) continue;
    const before = history.filter(({ key, kind, invokeOrder }) => {
      return (key === op.key || kind === 'flush') && invokeOrder < op.returnOrder;
    });
    if (before.some(({ kind }) => takers.has(kind))) continue;
    const missed = before.find((other) => {
      return (
        (other.kind === 'write' ? other.outcome === 'ok' : isFirst(other)) &&
        other.returnOrder < op.invokeOrder
      );
    });
    if (missed === undefined) continue;
    const text = `${opText(op)} found no key, although ${opText(missed)} had already been acknowledged`;
    findings.push({ oracle: 'P1', text });
  }
  return findings;
}

/** Returns true for a SETNX that set its key. */
function isFirst({ kind, outcome, reply }: OpRecord): boolean {
  return kind === 'setnx' && outcome === 'ok' && reply === 1;
}
