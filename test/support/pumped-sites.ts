/** A pumped cluster with several sites. Periodic anti-entropy never runs in it. */

import { siteViewsOf } from '../../src/http/client/site-view.ts';
import { policyFromText } from '../../src/policy/policy-text.ts';
import type { PumpedOptions } from './pumped-cluster.ts';
import { CommandCluster } from './pumped-commands.ts';
import { cutBetween } from './pumped-faults.ts';

export const eu: string[] = ['n1', 'n2', 'n3'];
export const us: string[] = ['n4', 'n5', 'n6'];
const rules = Object.entries({ 'lock:': 'PC/EC', 'job:': 'PA/EC HOME=us', 'only:': 'PC/EL HOME=us' }).map(
  ([prefix, text]) => ({ prefix, policy: policyFromText(text, 3) }),
);

/** Two full sites and a witness, by default. */
export class MultiSiteCluster extends CommandCluster {
  /** The bytes that were sent between sites. */
  interSiteBytes = 0;

  constructor(sites = 'eu eu eu us us us w', options: PumpedOptions = {}) {
    const names = sites.split(' ');
    const limits = { repairIntervalMs: 1e9, horizonIntervalMs: 1e9 };
    super({
      nodes: names.length,
      sites: names,
      witness: 'w',
      partitionCount: 8,
      rules,
      limits,
      ...options,
    });
    this.advance(7000, 50);
  }

  protected override send(from: string, to: string, frame: Uint8Array): boolean {
    const siteOf = (id: string) => this.table.members[this.table.indexOf(id)]?.site;
    if (siteOf(from) !== siteOf(to)) this.interSiteBytes += frame.length;
    return super.send(from, to, frame);
  }

  ask(at: string, command: string): string {
    return this.client(at).askAndWait(command).replace(/\|$/, '').replace('$-1', 'nil');
  }

  outside(site: readonly string[]): string[] {
    return this.ids.filter((id) => !site.includes(id));
  }

  /** Stops all messages from a site, without breaking a connection. */
  holdFrom(site: readonly string[]): void {
    for (const from of site) for (const to of this.outside(site)) this.hold(from, to);
  }

  isolateSite(site: readonly string[]): void {
    for (const id of site) cutBetween(this, id, ...this.outside(site));
    this.advance(1500, 50);
  }

  holders(key: string): string[] {
    return this.ids.filter((id) => this.stored(id, key) !== undefined);
  }

  lag(from: string, to: string): number {
    const views = siteViewsOf(
      this.ids.filter((id) => this.machine(id).running).map((id) => this.node(id).status()),
    );
    return views.find(({ name }) => name === from)!.to.find(({ site }) => site === to)!.lagMs;
  }
}

/** Sites whose default policy is `PA/EC`, under which each site serves its own clients. */
export class AvailableSites extends MultiSiteCluster {
  constructor(sites?: string, options: PumpedOptions = {}) {
    super(sites, { policy: 'PA/EC', ...options });
  }
}
