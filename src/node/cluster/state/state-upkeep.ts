/**
 * Makes the changes of the cluster state that no client requests.
 *
 * An empty decree is enough to found the cluster, to confirm a restarted voter, and to settle a vote whose proposer has given up. Such
 * a vote would otherwise take effect with the next decree, perhaps months later. Other decrees adopt a setting from the configuration,
 * and end the upgrade from release 0.5.0.
 */

import type { ByteString } from '../../../base/bytes.ts';
import type { PolicyDone } from '../../api/api.ts';
import type { Agreement } from '../agreement/agreement.ts';
import type { AgreementContext } from '../agreement/dependencies.ts';
import { comparePositions, type Position } from '../agreement/position.ts';
import { FOUNDERS_ENTRY } from './affiliation.ts';
import type { ConfiguredSettings } from './configured-settings.ts';
import type { Founding } from './founding.ts';
import type { StateChanges } from './state-changes.ts';
import type { StateStore } from './state-store.ts';
import type { StateSync } from './state-sync.ts';

/** If several members need a decree, the first proposes it at once, and each further one after this additional delay, in ms. */
const rankDelayMs = 200;
/** How long this node leaves an open vote to its proposer before it settles the vote itself, in ms. */
const openVoteMs = 4000;
const retryMs = 1000;
const settingsCheckMs = 250;
/** A change of policies that fails has paused their keys, so it is repeated rarely. */
const settingsRetryMs = 10_000;

export interface UpkeepDependencies {
  readonly store: StateStore;
  readonly sync: StateSync;
  readonly changes: StateChanges;
  readonly agreement: Agreement;
  readonly founding: Founding;
  readonly settings: ConfiguredSettings;
  changeSetting(entry: ByteString, value: Uint8Array, done: PolicyDone): void;
}

export class StateUpkeep {
  readonly #context: AgreementContext;
  readonly #deps: UpkeepDependencies;
  /** Since which monotonic time a decree has been needed at a position. */
  #needed: { readonly position: Position; readonly since: number } | undefined = undefined;
  /** Infinity while one is in progress. */
  #proposeAt = 0;
  #checkSettingsAt = 0;

  constructor(context: AgreementContext, deps: UpkeepDependencies) {
    this.#context = context;
    this.#deps = deps;
  }

  /** Call it on each tick, and at the end of each iteration. */
  advance(now: number): void {
    if (now < this.#proposeAt) return;
    const delayMs = this.#delayMs();
    if (delayMs === undefined) {
      this.#needed = undefined;
      return;
    }
    const { position } = this.#deps.agreement;
    if (this.#needed === undefined || comparePositions(this.#needed.position, position) !== 0)
      this.#needed = { position, since: now };
    if (now - this.#needed.since < delayMs) return;
    this.#proposeAt = Number.POSITIVE_INFINITY;
    this.#deps.changes.submit(
      () => new Map(this.#isUpgradeComplete ? [[FOUNDERS_ENTRY, undefined]] : []),
      (error) => {
        this.#proposeAt = error === undefined ? 0 : this.#context.now() + retryMs;
      },
    );
  }

  /** Returns how long this node leaves the needed decree to others, or undefined if none is needed or can be chosen. */
  #delayMs(): number | undefined {
    const { links, self, topology } = this.#context;
    const { store, sync, agreement, founding } = this.#deps;
    const isUnconfirmed = agreement.memory !== 'intact' && topology.members.length > 1;
    if (
      store.state !== undefined &&
      !isUnconfirmed &&
      agreement.voted === undefined &&
      !this.#isUpgradeComplete
    )
      return undefined;
    if (store.state === undefined ? !founding.isPossible : !agreement.hasQuorum((id) => links.isLive(id)))
      return undefined;
    const before = [...links.all()].filter((link) => link.live && link.member.id < self);
    if (store.state === undefined) return rankDelayMs * before.length;
    if (!isUnconfirmed) return (this.#isUpgradeComplete ? 0 : openVoteMs) + rankDelayMs * before.length;
    // The decree of a member confirms all whose reports it has.
    return (
      rankDelayMs * before.filter((link) => (sync.reportOf(link)?.memory ?? 'intact') !== 'intact').length
    );
  }

  /**
   * True if all founders have stored the id, so that no directory without one needs to be admitted any more. An image from before the
   * upgrade could have met any other such directory, and taken in its rows.
   */
  get #isUpgradeComplete(): boolean {
    const { store, sync } = this.#deps;
    if (store.state?.entries.has(FOUNDERS_ENTRY) !== true || store.storedRevision === 0) return false;
    return [...this.#context.links.all()].every((link) => (sync.reportOf(link)?.storedRevision ?? 0) > 0);
  }

  checkSettings(now: number): void {
    const { store, settings } = this.#deps;
    if (now < this.#checkSettingsAt || store.state === undefined) return;
    const change = settings.agreedChange(store.state.entries);
    this.#checkSettingsAt = change === undefined ? now + settingsCheckMs : Number.POSITIVE_INFINITY;
    if (change === undefined) return;
    this.#deps.changeSetting(change.entry, change.value, (error) => {
      const { log } = this.#context;
      this.#checkSettingsAt = this.#context.now() + (error === undefined ? 0 : settingsRetryMs);
      if (error === undefined) log.write('info', 'setting-adopted', { setting: change.name });
      else log.write('warn', 'setting-not-adopted', { setting: change.name, reason: error.message });
    });
  }
}
