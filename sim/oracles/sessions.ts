/**
 * P1 and P4 for sessions, under every policy: an acknowledged renewal keeps its key alive, and a key that is
 * not renewed expires. No `expired` event arrives early, and in a fault-free run the subscriber receives one
 * for each expired session.
 */

import { hasLargeClockJumps } from '../faults/faults.ts';
import type { OpRecord } from '../monitors/history.ts';
import { keyOf } from '../plans/keys.ts';
import { RENEWAL_GAP_MS } from '../plans/session-plan.ts';
import { isFaultFree } from './fault-free.ts';
import {
  CLOCK_UNCERTAINTY_MS,
  describeOp,
  type Finding,
  mayHaveApplied,
  type RunRecord,
  wallOf,
} from './oracle.ts';

/** Maximum delay of an `expired` event, in milliseconds (docs/coding/publish-subscribe.md). */
const eventWithinMs = 1000;

export function checkSessions(run: RunRecord): Finding[] {
  const ops = run.history.filter(({ kind }) => kind === 'open' || kind === 'renew' || kind === 'check');
  return [...Map.groupBy(ops, ({ key }) => key).values()].flatMap((session) => {
    const open = session.find(({ kind }) => kind === 'open');
    const renewal = session.find(({ kind }) => kind === 'renew');
    const check = session.find(({ phase }) => phase === 'repair');
    // There is no guarantee for a session that was never opened, or that a flush may have deleted.
    if (open?.outcome !== 'ok' || run.history.some((op) => op.kind === 'flush' && mayHaveApplied(op)))
      return [];
    const isChecked = check?.outcome === 'ok' && !hasLargeClockJumps(run.plan);
    run.coverage.count('sessions', isChecked);
    return isChecked ? checkSession(run, open, renewal, check) : [];
  });
}

function checkSession(
  run: RunRecord,
  open: OpRecord,
  renewal: OpRecord | undefined,
  check: OpRecord,
): Finding[] {
  const key = keyOf(open.kind, open.key);
  const events = run.expiryEvents.filter((event) => event.key === key);
  if (events.some(({ at }) => wallOf(at) < open.expireAt - CLOCK_UNCERTAINTY_MS))
    return [{ oracle: 'events', text: `the subscriber was notified that ${key} expired before its time` }];
  if (renewal?.outcome === 'ok' && renewal.reply === 1) {
    // Otherwise a blind renewal may have the lower timestamp.
    const isLater = renewal.invokedAt - open.returnedAt >= RENEWAL_GAP_MS * 1000;
    if (check.reply === 1 || !isLater) return [];
    return [
      {
        oracle: 'P1',
        text: `${describeOp(renewal)} was acknowledged, and ${describeOp(check)} found no key`,
      },
    ];
  }
  if (renewal?.outcome === 'unknown') return [];
  // The TTL starts when the command executes, at the latest when it is answered.
  const expiredForMs =
    wallOf(check.invokedAt - open.returnedAt + open.invokedAt) - open.expireAt - CLOCK_UNCERTAINTY_MS;
  if (expiredForMs > 0 && check.reply === 1)
    return [
      { oracle: 'P4', text: `${describeOp(open)} has expired, and ${describeOp(check)} found the key` },
    ];
  const isEventRequired =
    isFaultFree(run.plan) && run.plan.churn === undefined && expiredForMs > eventWithinMs;
  if (!isEventRequired || events.length > 0) return [];
  return [
    { oracle: 'events', text: `in a fault-free run, the subscriber was never notified that ${key} expired` },
  ];
}
