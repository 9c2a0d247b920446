/**
 * Decides when a cluster without a state may be founded, and what its first state is.
 *
 * Every member must be connected, and report that it has no state either. One member that is down could be the only
 * one that knows of an existing cluster. The same rule founds a new cluster, and gives an upgraded one its id.
 */

import type { ClusterId } from '../../../ports/cluster-check.ts';
import type { Random } from '../../../ports/random.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { AgreementContext } from '../agreement/dependencies.ts';
import { FORMER_SCRIPT_PREFIX } from '../former-rules/format.ts';
import type { FormerRules } from '../former-rules/former-rules.ts';
import { type Affiliation, encodeFounders, FOUNDERS_ENTRY } from './affiliation.ts';
import type { Entries } from './cluster-state.ts';
import type { ConfiguredSettings } from './configured-settings.ts';
import type { StateSync } from './state-sync.ts';

export interface FoundingDependencies {
  readonly sync: StateSync;
  readonly affiliation: Affiliation;
  readonly former: FormerRules;
  readonly settings: ConfiguredSettings;
  readonly random: Random;
}

export class Founding {
  readonly #context: AgreementContext;
  readonly #deps: FoundingDependencies;

  constructor(context: AgreementContext, deps: FoundingDependencies) {
    this.#context = context;
    this.#deps = deps;
  }

  /** The members that have not said that they have no state, and the nodes that take this new one for a member of their cluster. */
  get waitsFor(): readonly NodeId[] {
    const { sync, affiliation } = this.#deps;
    const awaited = [...this.#context.links.all()].filter(
      (link) => !sync.hasHeard(link) || sync.reportOf(link)?.revision !== 0,
    );
    return [
      ...awaited.map(({ member }) => member.id),
      ...(affiliation.isUnnamed ? [] : affiliation.outsiders),
    ];
  }

  get isPossible(): boolean {
    return this.waitsFor.length === 0;
  }

  /** True if the founding waits for more than messages, because a member is unreachable. */
  get isBlocked(): boolean {
    return [...this.#context.links.all()].some(({ live }) => !live);
  }

  /** Returns the entries that this node uses until there is a state. */
  provisionalEntries(): Entries {
    const { settings, former } = this.#deps;
    return new Map([...settings.own, ...former.entries()]);
  }

  firstEntries(): Entries {
    const { settings, former, affiliation, sync } = this.#deps;
    const { links, identity } = this.#context;
    const inherited = [...former.entries()].filter(([name]) => !name.startsWith(FORMER_SCRIPT_PREFIX));
    const entries = new Map([...settings.first(affiliation.isUnnamed), ...inherited]);
    const actors = [...links.all()].flatMap((link) => sync.greetingOf(link)?.actor ?? []);
    if (affiliation.isUnnamed) entries.set(FOUNDERS_ENTRY, encodeFounders([identity.actor, ...actors]));
    return entries;
  }

  /** Draws an id. A node knows one already only if all members have lost the state. */
  clusterId(): ClusterId {
    const { affiliation, random } = this.#deps;
    return (
      affiliation.clusterId ??
      Array.from({ length: 4 }, () => random.u32().toString(16).padStart(8, '0')).join('')
    );
  }
}
