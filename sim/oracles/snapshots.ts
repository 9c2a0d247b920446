/**
 * P9: under a linearizable policy a command or transaction on several keys of one slot is atomic, and a read of them is a snapshot.
 *
 * Twins are always written together, so they are equal in every snapshot. A token is renamed between two keys, so it is never in
 * both. `linearizable.ts` checks that each snapshot is also current.
 */

import { isJudgedAsRegisters } from '../plan.ts';
import { beforeUnknownFlush } from './linearizable.ts';
import { type Finding, opText, type RunRecord } from './oracle.ts';

export function judgeSnapshots({ plan, history }: RunRecord): Finding[] {
  if (!isJudgedAsRegisters(plan)) return [];
  return beforeUnknownFlush(history)
    .filter(({ isTorn }) => isTorn)
    .map((op) => ({ oracle: 'P9', text: `${opText(op)} found half of an atomic write to two keys` }));
}
