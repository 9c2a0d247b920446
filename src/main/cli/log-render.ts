/** The parts of `dure status` about the replicated logs: the table of groups, and the updates that ran without a majority. */

import { formatCount, formatDuration, plural } from '../../base/format.ts';
import type { SharedReason } from '../../http/client/cluster-view.ts';
import type { WithoutMajorityView } from '../../http/client/log-view.ts';
import { describeLeaderChange } from '../../node/api/leader-changes.ts';
import type { FollowerStatus, GroupStatus } from '../../node/api/status.ts';
import { alignedLines } from './output.ts';

const groupsMax = 8;
/** Under load, every follower is a little behind. Only a longer lag moves a group up. Milliseconds. */
const lagNotableMs = 1000;
const titles = ['GROUP', 'LEADER', 'FOLLOWER LAG', 'LAST CHANGE'] as const;

/**
 * Returns the table of groups, and the sentences below it. Of many groups, it shows those that lag, and then those whose leader
 * changed last. If the table is wider than `width`, each group gets a line for each cell.
 */
export function groupLines(
  groups: readonly GroupStatus[],
  width: number,
): { readonly table: readonly string[]; readonly notes: readonly string[] } {
  const shown = groups.length <= groupsMax ? groups : groups.toSorted(notableFirst).slice(0, groupsMax);
  const rows = shown.map(cellsOf);
  const table = alignedLines([titles, ...rows]);
  const notes: string[] = [];
  if (shown.length < groups.length) {
    notes.push(
      `These are ${shown.length} of ${formatCount(groups.length)} groups: those that lag, then those that changed last. ` +
        'dure status --json lists them all.',
    );
  }
  const unled = groups.filter(({ leader }) => leader === '').length;
  if (unled > 0) {
    notes.push(
      `${plural(unled, 'group has', 'groups have')} no leader. The next request elects one, if a majority of the ` +
        'members is up.',
    );
  }
  if (table.every(({ length }) => length <= width)) return { table, notes };
  const sentences = rows.map(
    ([group, leader, lag, change]) =>
      `Group ${group}: leader ${leader}; follower lag ${lag}; last change ${change}.`,
  );
  return { table: [], notes: [...sentences, ...notes] };
}

function notableFirst(a: GroupStatus, b: GroupStatus): number {
  const lagOf = ({ followers = [] }: GroupStatus): number =>
    Math.max(lagNotableMs, ...followers.map(({ lagMs }) => lagMs));
  return lagOf(b) - lagOf(a) || (b.lastChange?.at ?? 0) - (a.lastChange?.at ?? 0);
}

function cellsOf({ members, leader, followers = [], lastChange }: GroupStatus): readonly string[] {
  return [
    members.join(),
    leader === '' ? 'none' : leader,
    followers.map(lagText).join(', ') || '-',
    lastChange === undefined
      ? '-'
      : `${formatDuration(lastChange.ageMs)} ago: ${describeLeaderChange(lastChange)}`,
  ];
}

function lagText({ id, lagMs, lagEntries }: FollowerStatus): string {
  if (lagEntries === null) return lagMs === 0 ? `${id} unknown` : `${id} ${formatDuration(lagMs)}`;
  if (lagEntries === 0) return `${id} 0`;
  const entries = plural(lagEntries, 'entry', 'entries');
  return lagMs === 0 ? `${id} ${entries}` : `${id} ${formatDuration(lagMs)} (${entries})`;
}

export function withoutMajorityTexts(
  view: WithoutMajorityView,
): Pick<SharedReason, 'what' | 'meaning' | 'action' | 'saidBy'> {
  const { updates, firstAt, lastAt, ageMs, prefixes, hasMorePrefixes, saidBy } = view;
  const first = formatSecond(firstAt);
  const last = formatSecond(lastAt);
  const when = first === last ? `at ${last}` : `between ${first} and ${last}`;
  const names = prefixes.map(({ prefix, updates: count }) => `"${prefix}" (${formatCount(count)})`);
  return {
    what:
      `${plural(updates, 'update')} ran without a majority ${when}, ${formatDuration(ageMs)} ago, on keys beginning ` +
      `with ${names.join(', ')}${hasMorePrefixes ? ' and others' : ''}`,
    meaning:
      'they were not ordered with the updates on the other side of the outage, so an increment may have been lost, ' +
      'or a lock granted twice',
    action:
      'check the values under those prefixes, and give keys that must stay exact the policy PC/EC; this notice ends ' +
      '24 hours after the last such update',
    saidBy,
  };
}

/** Formats Unix milliseconds as the logs do, to the second. */
function formatSecond(time: number): string {
  return `${new Date(time).toISOString().slice(0, 19)}Z`;
}
