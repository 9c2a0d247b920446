/** The plans of each site, and the choice of the site that runs a request. See "Routing" in docs/internals/sites.md. */

import type { ByteString } from '../../../base/bytes.ts';
import { isLinearizablePolicy, type Policy, quorumOf } from '../../../policy/policy.ts';
import { PlanCache, reachableNodes } from '../../../quorum/plan.ts';
import { slotOf } from '../../../ring/slots.ts';
import type { Topology } from '../../../topology/topology.ts';
import type { InEpoch, NodeContext } from '../../runtime/context.ts';
import type { Links } from '../peers/links.ts';
import type { Policies } from '../policies/policies.ts';

export interface SitePlansContext extends NodeContext, InEpoch {
  /** See `Lane.n`. */
  readonly n: number;
  readonly links: Links;
}

export class SitePlans {
  /** The plans of this node's site. They follow `ownTopology`. */
  readonly own: PlanCache;
  /** This node's site as a cluster of its own. If it has no replicas, a placeholder that no request uses. */
  ownTopology: Topology;
  /** The other sites that have replicas in some table of the epoch. */
  others: ReadonlyMap<string, PlanCache> = new Map();
  readonly #context: SitePlansContext;
  readonly #policies: Pick<Policies, 'homeOf'>;
  /** The sites that serve requests, this node's first. */
  #serving: ReadonlyMap<string, PlanCache> = new Map();
  #first: PlanCache;
  /** Also has removed sites, because requests in flight may still use their plans. */
  readonly #all: Map<string, { readonly plans: PlanCache; topology: Topology }> = new Map();

  /** @param context its topology and N span all sites */
  constructor(context: SitePlansContext, policies: Pick<Policies, 'homeOf'>) {
    this.#context = context;
    this.#policies = policies;
    this.ownTopology = context.topology;
    this.own = this.#first = new PlanCache(context.self, context.topology, context.links);
    this.topologyChanged();
  }

  /** True if this node's site runs requests. */
  get isServing(): boolean {
    return this.#first === this.own;
  }

  topologyChanged(): void {
    const { self, topology, links } = this.#context;
    const ownName = topology.siteOf(self) ?? '';
    const names = new Set([...topology.read.sites, ...topology.next.sites].map(({ name }) => name));
    const others: Map<string, PlanCache> = new Map();
    for (const name of new Set([...names, ...this.#all.keys()])) {
      if (name === ownName) continue;
      const current = topology.ofSite(name);
      const known = this.#all.get(name);
      const view = current ?? known?.topology.withoutMembers(topology.epoch);
      if (view === undefined) continue;
      const plans = known?.plans ?? new PlanCache(self, view, links);
      plans.setTopology(view);
      this.#all.set(name, { plans, topology: view });
      if (current !== undefined) others.set(name, plans);
    }
    this.others = others;
    this.ownTopology =
      topology.ofSite(ownName) ?? topology.ofSite(topology.read.sites[0]?.name ?? '') ?? topology;
    this.own.setTopology(this.ownTopology);
    const serving = topology.servingSites.toSorted((a, b) => Number(b === ownName) - Number(a === ownName));
    this.#serving = new Map(serving.map((name) => [name, others.get(name) ?? this.own]));
    this.#first = this.#serving.values().next().value ?? this.own;
  }

  livenessChanged(): void {
    this.own.invalidate();
    for (const { plans } of this.#all.values()) plans.invalidate();
  }

  /**
   * Returns the plans of the site that normally runs requests for the key: its home, or else this node's. A linearizable
   * policy marks a request of the site lane itself, such as for a loan.
   */
  preferred(key: ByteString, policy: Policy): PlanCache {
    if (isLinearizablePolicy(policy, this.#context.n)) return this.own;
    return this.#homeOf(key) ?? this.#first;
  }

  /**
   * Like `preferred`, unless fewer than `needed` nodes can be reached there, and that many in another site. Under a strict
   * quorum a key never leaves its home.
   * @param prefersReplica a site that has only fallback nodes left comes last
   */
  available(key: ByteString, policy: Policy, needed: number, prefersReplica: boolean): PlanCache {
    const preferred = this.preferred(key, policy);
    const slot = slotOf(key);
    const isAvailable = (plans: PlanCache): boolean => {
      const plan = plans.of(slot);
      // Only a site's own nodes can substitute for its replicas.
      return (
        reachableNodes(plan, !policy.strict && plans === this.own) >= quorumOf(needed, plan.replicas.length)
      );
    };
    const isSuitable = (plans: PlanCache): boolean =>
      isAvailable(plans) && (!prefersReplica || plans.of(slot).primary !== undefined);
    if (isSuitable(preferred) || isLinearizablePolicy(policy, this.#context.n)) return preferred;
    if (policy.strict && this.#homeOf(key) !== undefined) return preferred;
    const serving = [...this.#serving.values()];
    return serving.find(isSuitable) ?? serving.find(isAvailable) ?? preferred;
  }

  /** Returns true if several sites run requests, and the key has no home among them. */
  isWrittenBySeveral(key: ByteString): boolean {
    return this.#serving.size > 1 && this.#homeOf(key) === undefined;
  }

  #homeOf(key: ByteString): PlanCache | undefined {
    const home = this.#policies.homeOf(key);
    return home === undefined ? undefined : this.#serving.get(home);
  }
}
