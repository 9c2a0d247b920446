/** Checks the cluster before a guided tour. A tour breaks nodes itself, so it needs a cluster in which none is broken. */

import type { ClusterOverview } from '../src/http/page/cluster-overview.ts';
import { type MessageId, phrase, type Translated } from './messages.ts';

type DevState = NonNullable<ClusterOverview['dev']>;

/** A majority must remain when one node is unavailable, and the steps are written for N=3. */
const replicas = 3;

const faultMessages: Readonly<Record<DevState['faults'][string], MessageId>> = {
  kill: 'tourNodeDown',
  freeze: 'tourNodeDown',
  cut: 'tourLinkFault',
  slow: 'tourLinkFault',
  'cut-site': 'tourLinkFault',
  external: 'tourNodeExternal',
};

/** Returns what keeps a tour from starting, with the remedy; empty if nothing does. */
export function obstaclesOf(overview: ClusterOverview): readonly Translated[] {
  const { dev, nodes, sites, reasons } = overview;
  if (dev === undefined) return [phrase('toursNeedDev')];
  if (nodes.length < replicas || overview.replicas !== replicas || (sites?.length ?? 1) > 1)
    return [phrase('toursNeed', replicas)];
  if (dev.tour !== undefined) return [phrase(dev.tour === 'running' ? 'tourElsewhere' : 'tourRestoring')];
  const faults = nodes.flatMap(({ id }) => {
    const fault = dev.faults[id];
    return fault === undefined ? [] : [phrase(faultMessages[fault], id)];
  });
  if (faults.length > 0) return faults;
  if (nodes.some(({ own }) => own?.change !== undefined)) return [phrase('tourChange')];
  const areLinked = nodes.every(
    ({ own, others }) =>
      own?.fault === '' && own.reaches.length === nodes.length && others.down + others.suspect === 0,
  );
  const isImpaired = reasons.some(({ severity, code }) => severity === 'critical' || code === 'rebuilding');
  return areLinked && !isImpaired ? [] : [phrase('tourUnhealthy')];
}
