/** Finds the nodes whose policies differ from the others', and the likely cause. */

import { formatDuration } from '../../base/format.ts';
import type { PoliciesStatus } from '../../node/api/status.ts';

/** A difference between the nodes' policies, and its remedy. */
export interface PolicyDifference {
  /** The node that is behind; empty if the reports do not show which. */
  readonly node: string;
  readonly what: string;
  readonly action: string;
}

interface PolicyReport {
  readonly node: string;
  readonly known: PoliciesStatus;
  /** The node's release, if the caller knows it. */
  readonly version?: string;
}

/** Compares the policies that the nodes have in effect. */
export function differencesOf(reports: readonly PolicyReport[]): readonly PolicyDifference[] {
  if (reports.every(({ known }) => known.inForce === reports[0]!.known.inForce)) return [];
  const behind = [...Map.groupBy(reports, ({ version }) => version).values()].flatMap(withinRelease);
  if (behind.length > 0) return behind;
  return [
    {
      node: '',
      what: 'the nodes use different policies because they run releases with different defaults',
      action: 'finish the upgrade',
    },
  ];
}

/** The members agree on their policies, so nodes of one release differ only while one has missed a change. */
function withinRelease(reports: readonly PolicyReport[]): PolicyDifference[] {
  const newest = reports.reduce((one, other) => (other.known.changedAt > one.known.changedAt ? other : one));
  const action = 'a node receives missed changes within seconds of becoming reachable';
  const differing = reports.filter(({ known }) => known.inForce !== newest.known.inForce);
  return differing.map(({ node, known: { changedAt } }) => {
    const olderMs = newest.known.changedAt - changedAt;
    // The change may also have removed a policy, or come from the configuration.
    if (olderMs === 0 || changedAt === 0)
      return { node: '', what: `${node} and ${newest.node} use different policies`, action };
    const how = `its newest is ${formatDuration(olderMs)} older than the newest on ${newest.node}`;
    return { node, what: `${node} is missing policy changes (${how})`, action };
  });
}
