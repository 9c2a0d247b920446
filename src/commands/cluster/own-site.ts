/** The part of the cluster that a node shows to its clients: its own site, since any other is far away. */

import type { ByteString } from '../../base/bytes.ts';
import type { MemberView, NodeApi } from '../../node/api/api.ts';
import type { Table } from '../../ring/table.ts';

type SiteSource = Pick<NodeApi, 'id' | 'topology' | 'table' | 'members'>;

/** Returns the site that runs this node's requests; undefined in a cluster without sites. */
function servingSiteOf({ id, topology }: SiteSource): string | undefined {
  if (!topology.hasSites) return undefined;
  const own = topology.siteOf(id);
  const { servingSites } = topology;
  return servingSites.find((name) => name === own) ?? servingSites[0];
}

export function siteTableOf(node: SiteSource): Table {
  const site = servingSiteOf(node);
  return site === undefined ? node.table : node.table.ofSite(site)!;
}

/** Includes this node, also if its requests run in another site. */
export function siteMembersOf(node: SiteSource): readonly MemberView[] {
  const site = servingSiteOf(node);
  return site === undefined
    ? node.members()
    : node.members().filter((each) => each.site === site || each.id === node.id);
}

/** Returns true if requests for a key that is not linearizable normally run in this node's site. */
export function runsInOwnSite(node: SiteSource & Pick<NodeApi, 'policyOf'>, key: ByteString): boolean {
  const own = node.topology.siteOf(node.id);
  return servingSiteOf(node) === own && (node.policyOf(key).home ?? own) === own;
}
