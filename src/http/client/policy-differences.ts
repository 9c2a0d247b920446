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
}

/** Compares the policies that the nodes have in effect. The members agree on them, so they differ only while one has missed a change. */
export function differencesOf(reports: readonly PolicyReport[]): readonly PolicyDifference[] {
  if (reports.length === 0) return [];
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
