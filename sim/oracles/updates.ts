/**
 * P1 for updates: who writes only if nothing is there finds what was acknowledged before it was asked, under any policy whose
 * reads meet every write (R+W>N), whoever coordinated the one and the other.
 *
 * Stand-ins may take a replica's place in a quorum, so it is judged where every node holds every key.
 */

import { hasForgetful } from '../faults.ts';
import type { OpRecord } from '../history.ts';
import { type Finding, opText, type RunRecord } from './oracle.ts';

/** Kinds that take values away. */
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
    const text = `${opText(op)} found nothing, and ${opText(missed)} had been acknowledged before`;
    findings.push({ oracle: 'P1', text });
  }
  return findings;
}

/** Whether a request found nothing, and wrote. */
function isFirst({ kind, outcome, reply }: OpRecord): boolean {
  return kind === 'setnx' && outcome === 'ok' && reply === 1;
}
