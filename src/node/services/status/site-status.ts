/** The state of each site, as this node sees it. */

import type { NodeId } from '../../../ports/transport.ts';
import type { SiteStatus } from '../../api/status.ts';
import { timestampNow } from '../../cluster/identity/timestamps.ts';
import type { StatusContext } from './dependencies.ts';

export interface SiteSources {
  /** Returns the timestamp time of the oldest row that this node has not relayed to a site; Infinity for none. */
  readonly oldestUndelivered: (site: string) => number;
  /** Returns the age of the oldest row that a log or anti-entropy has to bring to a peer, in milliseconds. */
  readonly differenceAgeMs: (peer: NodeId) => number;
}

/** Returns nothing for a cluster without sites. */
export function sitesStatus(context: StatusContext, sources: SiteSources): SiteStatus[] {
  const { topology, links, self } = context;
  return topology.read.sites.map(({ name, role }) => {
    const ids = topology.members.filter(({ site }) => site === name).map(({ id }) => id);
    const isOwn = ids.includes(self);
    const trips = ids.flatMap((id) => (links.isLive(id) ? (links.get(id)?.clock.roundTripMinMs ?? []) : []));
    const ages = [
      timestampNow(context) - sources.oldestUndelivered(name),
      ...ids.map(sources.differenceAgeMs),
    ];
    return {
      name,
      role,
      isOwn,
      members: ids.length,
      reachable: ids.filter((id) => links.isLive(id)).length,
      roundTripMs: trips.length === 0 ? null : Math.round(Math.min(...trips) * 10) / 10,
      lagMs: isOwn ? 0 : Math.round(Math.max(0, ...ages)),
      isLossSurvived: survivesLossOf(context, name),
    };
  });
}

/** Returns true if every partition has a majority of live replicas outside the site. */
function survivesLossOf({ topology, links }: StatusContext, site: string): boolean {
  const { read, members } = topology;
  const others = new Set(
    members.filter((each) => each.site !== site && links.isLive(each.id)).map(({ id }) => id),
  );
  for (let partition = 0; partition < read.partitionCount; partition++) {
    const left = read.preferenceListOfPartition(partition).filter((id) => others.has(id));
    if (2 * left.length <= read.listLength) return false;
  }
  return true;
}
