/** The sites with which a cluster is bootstrapped. Later ones are added by `dure site add`. */

import { inRoleOrder, listLengthsOf, type Site } from '../../ring/sites.ts';
import { REPLICA_COUNT_MAX } from '../../ring/table.ts';
import type { MemberConfig, RawConfig } from './schema.ts';
import type { Report } from './values.ts';

type SiteSettings = Partial<Pick<RawConfig, 'primarySite' | 'witnessSite' | 'replicas'>>;

/** The order does not depend on that of the members, so that all nodes compute the same table. */
export function bootstrapSites(
  { primarySite, witnessSite }: SiteSettings,
  members: readonly MemberConfig[],
): Site[] {
  const names = [...new Set(members.flatMap(({ site }) => site ?? []))].sort();
  names.sort((a, b) => Number(b === primarySite) - Number(a === primarySite));
  const hasWitness = names.length > 1;
  return inRoleOrder(
    names.map((name) => ({ name, role: hasWitness && name === witnessSite ? 'witness' : 'full' })),
  );
}

export function checkSites(settings: SiteSettings, members: readonly MemberConfig[], report: Report): void {
  const sites = bootstrapSites(settings, members);
  const names = sites.map(({ name }) => name);
  const without = members.findIndex(({ site }) => site === undefined);
  if (names.length > 0 && without >= 0)
    report(['members', without], 'expected a site, since other members have one');
  for (const setting of ['primarySite', 'witnessSite'] as const) {
    const name = settings[setting];
    if (name !== undefined && !names.includes(name))
      report(
        [setting],
        `expected the site of a member (${names.join(', ') || 'none has one'}); found "${name}"`,
      );
  }
  if (settings.witnessSite !== undefined && settings.witnessSite === settings.primarySite)
    report(['witnessSite'], 'expected another site than primarySite');
  const replicas = listLengthsOf(sites, members, settings.replicas ?? 1).reduce(
    (sum, length) => sum + length,
  );
  if (replicas > REPLICA_COUNT_MAX)
    report(
      ['replicas'],
      `expected at most ${REPLICA_COUNT_MAX} replicas of a key in all sites together; found ${replicas}`,
    );
}
