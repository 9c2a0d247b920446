/** Counts and logs the elections that this node wins. One failure may move hundreds of groups, so a burst is summarized. */

import type { Log } from '../../ports/log.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { LeaderChange, LeaderChangeReason } from '../api/leader-changes.ts';
import { describeLeaderChange, LEADER_CHANGE_REASONS } from '../api/leader-changes.ts';
import type { Group } from './layout.ts';

/** The most elections of one period that get a log line each. The others share one line at the end of the period. */
const linesMax = 3;
const periodMs = 1000;

export class Elections {
  /** The elections that this node has won since startup, by their cause. */
  readonly counts: Record<LeaderChangeReason, number> = Object.fromEntries(
    LEADER_CHANGE_REASONS.map((reason) => [reason, 0]),
  ) as Record<LeaderChangeReason, number>;
  readonly #log: Log;
  /** Monotonic milliseconds. */
  #periodEndsAt = 0;
  #lines = 0;
  /** The changes of this period that have no line: their number by reason, and the previous leaders. */
  readonly #unlogged: Map<LeaderChangeReason, number> = new Map();
  readonly #previous: Set<NodeId> = new Set();

  constructor(log: Log) {
    this.#log = log;
  }

  won({ members }: Pick<Group, 'members'>, change: LeaderChange, now: number): void {
    const { leader, previous, reason } = change;
    this.counts[reason]++;
    this.tick(now);
    if (this.#lines === 0) this.#periodEndsAt = now + periodMs;
    if (this.#lines < linesMax) {
      this.#lines++;
      const meaning = describeLeaderChange(change);
      this.#log.write('info', 'leader-changed', { group: members.join(), leader, previous, reason, meaning });
      return;
    }
    this.#unlogged.set(reason, (this.#unlogged.get(reason) ?? 0) + 1);
    if (previous !== '') this.#previous.add(previous);
  }

  tick(now: number): void {
    if (now < this.#periodEndsAt) return;
    this.#lines = 0;
    if (this.#unlogged.size === 0) return;
    const counts = [...this.#unlogged];
    this.#log.write('info', 'leaders-changed', {
      groups: counts.reduce((sum, [, count]) => sum + count, 0),
      reasons: counts.map(([reason, count]) => `${reason}=${count}`).join(),
      previous: [...this.#previous].sort().join(),
      meaning: 'this node became the leader of further groups within a second',
    });
    this.#unlogged.clear();
    this.#previous.clear();
  }
}
