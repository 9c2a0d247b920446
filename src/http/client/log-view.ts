/** Merges what the nodes report about their logs: the groups, and the updates that ran without a majority. */

import {
  type GroupStatus,
  PREFIXES_REMEMBERED_MAX,
  type WithoutMajorityStatus,
} from '../../node/api/status.ts';
import type { StatusResponse } from '../status.ts';

export interface WithoutMajorityView extends WithoutMajorityStatus {
  /** The nodes that received the updates. */
  readonly saidBy: readonly string[];
}

/**
 * Returns each group once, ordered by members. A deposed leader may not know it yet, so the report with the highest ballot
 * wins. Among those, the leader's own has the followers.
 */
export function groupsOf(answers: readonly StatusResponse[]): readonly GroupStatus[] {
  const reports = answers.flatMap(({ groups = [] }) => groups);
  return [...Map.groupBy(reports, ({ members }) => members.join())]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([, each]) => each.sort(bestFirst)[0]!);
}

function bestFirst(a: GroupStatus, b: GroupStatus): number {
  return (
    b.ballot - a.ballot ||
    Number(b.followers !== undefined) - Number(a.followers !== undefined) ||
    (b.lastChange?.at ?? 0) - (a.lastChange?.at ?? 0)
  );
}

/** Each update is counted by one node, the one that received it from the client. */
export function withoutMajorityOf(answers: readonly StatusResponse[]): WithoutMajorityView | null {
  const records = answers.flatMap(({ withoutMajority }) => withoutMajority ?? []);
  if (records.length === 0) return null;
  const counts = new Map<string, number>();
  for (const { prefix, updates } of records.flatMap(({ prefixes }) => prefixes))
    counts.set(prefix, (counts.get(prefix) ?? 0) + updates);
  return {
    updates: records.reduce((sum, { updates }) => sum + updates, 0),
    firstAt: Math.min(...records.map(({ firstAt }) => firstAt)),
    lastAt: Math.max(...records.map(({ lastAt }) => lastAt)),
    ageMs: Math.min(...records.map(({ ageMs }) => ageMs)),
    prefixes: [...counts]
      .map(([prefix, updates]) => ({ prefix, updates }))
      .sort((a, b) => b.updates - a.updates)
      .slice(0, PREFIXES_REMEMBERED_MAX),
    hasMorePrefixes:
      counts.size > PREFIXES_REMEMBERED_MAX || records.some(({ hasMorePrefixes }) => hasMorePrefixes),
    saidBy: answers.flatMap(({ node, withoutMajority }) => (withoutMajority === undefined ? [] : node)),
  };
}
