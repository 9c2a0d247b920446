/** Why the leader of a group changes, and the words in which the log and `dure status` report it. */

import type { NodeId } from '../../ports/transport.ts';

/** Indexed by their number on the wire. Append only. `causes` explains them. */
export const LEADER_CHANGE_REASONS = [
  'unknown',
  'first',
  'down',
  'silent',
  'slow',
  'restarted',
  'no-majority',
  'drained',
  'storage',
  'clock',
  'incomplete',
  'balance',
  'site',
] as const;

export type LeaderChangeReason = (typeof LEADER_CHANGE_REASONS)[number];

/** An election that a member has won. A leader that has restarted or stepped down may succeed itself. */
export interface LeaderChange {
  /** When the new leader began to serve, in Unix milliseconds by its clock. */
  readonly at: number;
  readonly leader: NodeId;
  /** Empty if the reason is `first`. */
  readonly previous: NodeId;
  readonly reason: LeaderChangeReason;
}

/** What happened to the previous leader. */
const causes: Readonly<Record<Exclude<LeaderChangeReason, 'first'>, string>> = {
  unknown: 'led before; the cause is not known',
  down: 'was down or unreachable',
  silent: 'did not answer in time',
  slow: 'was slow',
  restarted: 'had restarted',
  'no-majority': 'had lost its majority',
  drained: 'handed over: it was draining or not serving',
  storage: 'handed over: it could not store',
  clock: 'handed over: its clock was skewed',
  incomplete: 'gave up: it lacked data',
  balance: 'handed over: it led more than its share',
  site: 'handed over: it is outside the preferred site',
};

/** Returns the cause as a clause without a full stop. */
export function describeLeaderChange({
  previous,
  reason,
}: Pick<LeaderChange, 'previous' | 'reason'>): string {
  if (reason === 'first') return 'first election';
  // The status of a later release may have further reasons.
  return `${previous} ${causes[reason] ?? `led before (${reason})`}`;
}

export function numberOfReason(reason: LeaderChangeReason): number {
  return LEADER_CHANGE_REASONS.indexOf(reason);
}

export function reasonOfNumber(number: number): LeaderChangeReason {
  return LEADER_CHANGE_REASONS[number] ?? 'unknown';
}
