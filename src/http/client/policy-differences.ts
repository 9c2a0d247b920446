/** Finds the nodes whose policies differ from the others', and the likely cause. */

import { formatDuration } from '../../base/format.ts';
import type { PoliciesStatus } from '../../node/api/status.ts';

/** A difference between the nodes' policies, and its remedy. */
export interface PolicyDifference {
  /** The node that is behind; empty if the configurations or releases differ. */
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

/** Compares the fingerprints of the policies that the nodes store and have in effect. */
export function differencesOf(reports: readonly PolicyReport[]): readonly PolicyDifference[] {
  if (reports.length === 0) return [];
  const newest = reports.reduce((one, other) => (other.known.changedAt > one.known.changedAt ? other : one));
  const behind = reports.filter(({ known }) => known.fingerprint !== newest.known.fingerprint);
  if (behind.length > 0) {
    return behind.map(({ node, known: { changedAt } }) => {
      const older = newest.known.changedAt - changedAt;
      const how =
        changedAt === 0
          ? 'it has none'
          : older > 0
            ? `its newest is ${formatDuration(older)} older than the newest on ${newest.node}`
            : `${newest.node} is also missing some of its changes`;
      return {
        node,
        what: `${node} is missing policy changes (${how})`,
        action: 'it receives them within seconds of becoming reachable',
      };
    });
  }
  if (reports.every(({ known }) => known.inForce === newest.known.inForce)) return [];
  const differWithinRelease = reports.some((one) =>
    reports.some((other) => one.version === other.version && one.known.inForce !== other.known.inForce),
  );
  if (!differWithinRelease) {
    return [
      {
        node: '',
        what: 'the nodes use different policies because they run releases with different defaults',
        action: 'finish the upgrade; if this remains then, put the same policies in every configuration',
      },
    ];
  }
  return [
    {
      node: '',
      what: 'the nodes use different policies because their configurations differ',
      action: 'put the same policies in every configuration, or override them with dure policy set',
    },
  ];
}
