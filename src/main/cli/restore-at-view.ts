/** The plan and the result of `dure restore --at`. */

import { plural } from '../../base/format.ts';
import { quotedKey } from '../../base/quoted-key.ts';
import { databaseOf, keyInDatabase } from '../../ring/databases.ts';
import { positionText } from '../../rows/feed-position.ts';
import type { Coverage } from '../../transfer/archive/coverage.ts';
import { timeText } from '../../transfer/archive/ranges.ts';
import type { KeySelection } from '../../transfer/restore/options.ts';
import type { KeyTally } from '../../transfer/restore/point-in-time/key-plan.ts';
import type { PointPlan, PointResult } from '../../transfer/restore/point-in-time/restore-to-point.ts';
import { alignedLines } from './output.ts';
import { formatKey, keyJson } from './restore-view.ts';

/** Names the selected keys that the feed does not cover. */
export function uncoveredNames({ prefixes, policies }: Coverage, selection: KeySelection): string[] {
  const names: string[] = [];
  const selected = selection.prefixes.length === 0 ? [''] : selection.prefixes;
  if (prefixes.length > 0 && !selected.every((each) => prefixes.some((prefix) => each.startsWith(prefix))))
    names.push(`keys without one of the feed's prefixes (${prefixes.map(quotedKey).join(', ')})`);
  for (const { prefix: stored, isCovered } of policies) {
    const [database, prefix] = [databaseOf(stored), keyInDatabase(stored)];
    const isInDatabase = stored === '' || (selection.database ?? database) === database;
    const overlaps = selected.some((each) => prefix.startsWith(each) || each.startsWith(prefix));
    if (isCovered || !isInDatabase || !overlaps) continue;
    names.push(
      stored === '' ? 'keys under the default policy' : `the prefix ${formatKey({ database, key: prefix })}`,
    );
  }
  return names;
}

function examplesOf({ count, examples }: KeyTally): string {
  return `${examples.map(formatKey).join(', ')}${count > examples.length ? ', …' : ''}`;
}

export function formatPlan(
  { time, tallies, refused, coverage, uncoveredKeys, sections }: PointPlan,
  selection: KeySelection,
): string {
  const row = (title: string, tally: KeyTally): string[] => [
    `  ${title}`,
    plural(tally.count, 'key'),
    examplesOf(tally),
  ];
  const rows = [
    row('restore', tallies.restore),
    row('change', tallies.change),
    row('delete', tallies.delete),
    ...(tallies.kept.count > 0 ? [row('skip', tallies.kept)] : []),
  ];
  const lines = [
    `To return to ${timeText(time)}, this restore will:`,
    ...alignedLines(rows, (column) => column === 1),
    `Equal already: ${plural(tallies.none.count, 'key')}. Expired since, and not restored: ${plural(tallies.expired.count, 'key')}.`,
  ];
  if (refused.count > 0)
    lines.push(
      `It will be incomplete: it cannot restore ${plural(refused.count, 'key')} (${examplesOf(refused)}), because of the cluster's size limits or an error above.`,
    );
  const uncovered = uncoveredNames(coverage, selection);
  if (uncovered.length > 0) {
    lines.push(
      `The change feed does not cover ${uncovered.join(', ')}.`,
      `  The backup has ${plural(uncoveredKeys, 'such key')}. Each that is absent is restored as of the backup; none is changed or deleted.`,
    );
  }
  if (sections.length > 0) lines.push(`It also restores the backup's ${sections.join(', ')}.`);
  return `${lines.join('\n')}\n`;
}

export function formatDiffering(differing: KeyTally): string {
  return (
    `Different from that state after the restore: ${plural(differing.count, 'key')} (${examplesOf(differing)}).\n` +
    'Clients have probably written them meanwhile. For the exact state, stop those clients and repeat the command.\n'
  );
}

/** The fields that `--at` adds to the JSON summary. */
export function pointJson({ plan, differing }: PointResult, selection: KeySelection): object {
  const tallyJson = ({ count, examples }: KeyTally): object => ({ count, examples: examples.map(keyJson) });
  const { time, position, tallies, coverage } = plan;
  return {
    time,
    position: positionText(position),
    plan: {
      restore: tallyJson(tallies.restore),
      change: tallyJson(tallies.change),
      delete: tallyJson(tallies.delete),
    },
    uncovered: uncoveredNames(coverage, selection),
    differing: tallyJson(differing),
  };
}
