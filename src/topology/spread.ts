/** Predicts how the replicas would spread over the remaining members after a removal, without computing a table. */

import { Domains } from '../ring/domains.ts';
import { machineCountOf } from '../ring/machines.ts';
import { replicaCountOf } from '../ring/sites.ts';
import type { RingMember } from '../ring/table.ts';
import type { Topology } from './topology.ts';

/** Returns the number of replicas of each partition that a site should have. @param name undefined in a cluster without sites */
function replicasInSite({ next }: Topology, name: string | undefined): number {
  const site = next.sites.find((each) => each.name === name);
  if (site === undefined) return name === undefined ? next.replicaCount : 0;
  return site.role === 'new' ? 0 : replicaCountOf(site, next.replicaCount);
}

function zoneCountOf(members: readonly RingMember[]): number {
  return new Set(members.map(({ zone }) => zone)).size;
}

/**
 * Returns what a partition would have fewer of if only the `remaining` members held the data: replicas, or zones with a replica.
 * Returns undefined if it would keep both.
 */
export function shortageWith(
  topology: Topology,
  remaining: readonly RingMember[],
): 'machines' | 'zones' | undefined {
  const isShortOf = (
    countOf: (members: readonly RingMember[]) => number,
    site: string | undefined,
  ): boolean => {
    const inSite = (members: readonly RingMember[]): number =>
      countOf(members.filter((member) => member.site === site));
    // The standard is the lower of the present and the future table, so a dead node that was only joining is not missed.
    const needed = Math.min(
      replicasInSite(topology, site),
      inSite(topology.read.members),
      inSite(topology.owners),
    );
    return inSite(remaining) < needed;
  };
  const sites = [...new Set(topology.members.map(({ site }) => site))];
  if (sites.some((site) => isShortOf(machineCountOf, site))) return 'machines';
  return sites.some((site) => isShortOf(zoneCountOf, site)) ? 'zones' : undefined;
}

/** Returns the share by which a member's data would grow if only the `remaining` members held it: 0.25 for a quarter. */
export function growthWith(topology: Topology, remaining: readonly RingMember[], id: string): number {
  const site = topology.siteOf(id);
  const peers = remaining.filter((member) => member.site === site);
  const at = peers.findIndex((member) => member.id === id);
  const held = topology.read.sharesOf(id).replicas;
  const replicas = replicasInSite(topology, site);
  if (at < 0 || held === 0 || replicas === 0) return 0;
  const { replicaShares } = new Domains(peers, topology.partitionCount, replicas);
  return Math.max(0, replicaShares[at]! / held - 1);
}
