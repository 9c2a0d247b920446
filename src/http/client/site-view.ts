/** The sites of a cluster, from the status of every node that answered. */

import type { NodeStatus } from '../../node/api/status.ts';
import type { SiteRole } from '../../ring/sites.ts';

export interface SiteView {
  readonly name: string;
  readonly role: SiteRole;
  readonly members: number;
  /** Its nodes that answered. */
  readonly answering: number;
  /** True if linearizable keys would stay available without it, as seen by every node outside it. */
  readonly isLossSurvived: boolean;
  /** The replication to each other site. Empty if none of its nodes answered. */
  readonly to: readonly {
    readonly site: string;
    readonly lagMs: number;
    readonly roundTripMs: number | null;
  }[];
}

export function siteViewsOf(answers: readonly Pick<NodeStatus, 'epoch' | 'sites'>[]): SiteView[] {
  const { sites = [] } = answers.toSorted((a, b) => b.epoch - a.epoch)[0] ?? {};
  const isIn = (name: string, answer: (typeof answers)[number]): boolean =>
    answer.sites?.some((site) => site.isOwn && site.name === name) === true;
  const about = (name: string, from: typeof answers): NonNullable<NodeStatus['sites']> =>
    from.flatMap((answer) => answer.sites?.find((site) => site.name === name) ?? []);
  return sites.map(({ name, role, members }) => {
    const inside = answers.filter((answer) => isIn(name, answer));
    const outside = about(
      name,
      answers.filter((answer) => !isIn(name, answer)),
    );
    const others =
      inside.length === 0 ? [] : sites.filter((site) => site.name !== name && site.role !== 'new');
    const to = others.map(({ name: site }) => {
      const seen = about(site, inside);
      const trips = seen.flatMap(({ roundTripMs }) => roundTripMs ?? []);
      const lagMs = Math.max(0, ...seen.map((each) => each.lagMs));
      return { site, lagMs, roundTripMs: trips.length === 0 ? null : Math.min(...trips) };
    });
    const isLossSurvived = outside.length > 0 && outside.every((each) => each.isLossSurvived);
    return { name, role, members, answering: inside.length, isLossSurvived, to };
  });
}
