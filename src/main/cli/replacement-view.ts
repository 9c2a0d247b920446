/** The sentences of `dure status` about automatic replacement. */

import { formatDuration } from '../../base/format.ts';
import type { ClusterView } from '../../http/client/cluster-view.ts';
import { describeObstacle, isShortage, type ReplacementStatus } from '../../node/api/replacement.ts';

export function replacementNotes({ replacement, replaced, maintenanceMs }: ClusterView): string[] {
  const notes = replacement === null ? [] : [describeReplacement(replacement)];
  if (maintenanceMs > 0)
    notes.push(
      `The maintenance window ends in ${formatDuration(maintenanceMs)}. No member is replaced until then.`,
    );
  for (const { id, ageMs } of replaced) {
    notes.push(
      `${id} was replaced ${formatDuration(ageMs)} ago, and joins again by itself if it returns. ` +
        `If it never will, run "dure node remove ${id}".`,
    );
  }
  return notes;
}

/** Returns sentences that say what will happen, and when. */
function describeReplacement({ nodes, inMs, obstacle }: ReplacementStatus): string {
  const names = nodes.join(', ');
  const when = inMs === 0 ? 'now' : `in ${formatDuration(inMs)}`;
  if (obstacle === undefined)
    return `The other nodes take over the replicas of ${names} ${when}. "dure node maintenance 2h" postpones that.`;
  const refusal = `The cluster does not replace ${names} by itself, because ${describeObstacle(obstacle)}.`;
  if (!isShortage(obstacle) || nodes.length > 1) return refusal;
  const node = obstacle.code === 'few-zones' ? 'A node that joins in that zone' : 'A node that joins';
  return `${refusal} ${node} ${inMs === 0 ? 'now' : `${when} or later`} takes its place.`;
}
