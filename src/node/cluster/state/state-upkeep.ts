/**
 * Makes the changes of the cluster state that no client requests. An empty decree is enough to found the cluster, to confirm a
 * restarted voter, and to settle a vote whose proposer has died. A setting that all files have changed takes a decree with that setting.
 */

import type { ByteString } from '../../../base/bytes.ts';
import type { PolicyDone } from '../../api/api.ts';
import type { Agreement } from '../agreement/agreement.ts';
import type { AgreementContext } from '../agreement/dependencies.ts';
import { isDecree } from './cluster-state.ts';
import type { ConfiguredSettings } from './configured-settings.ts';
import type { Founding } from './founding.ts';
import type { StateChanges } from './state-changes.ts';
import type { StateStore } from './state-store.ts';
import type { StateSync } from './state-sync.ts';

/** If several members need a decree, the first proposes it at once, and each further one so many milliseconds later. */
const rankDelayMs = 200;
/** A vote is left to its proposer for so many milliseconds. */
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
  /** Monotonic time since which a decree has been needed. */
  #neededSince: number | undefined = undefined;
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
    this.#neededSince = delayMs === undefined ? undefined : (this.#neededSince ?? now);
    if (delayMs === undefined || now - (this.#neededSince ?? now) < delayMs) return;
    this.#proposeAt = Number.POSITIVE_INFINITY;
    this.#deps.changes.submit(
      () => new Map(),
      (error) => {
        this.#neededSince = undefined;
        this.#proposeAt = error === undefined ? 0 : this.#context.now() + retryMs;
      },
    );
  }

  /** Returns how long this node leaves the needed decree to others, or undefined if none is needed or can be chosen. */
  #delayMs(): number | undefined {
    const { links, self, topology } = this.#context;
    const { store, sync, agreement, founding } = this.#deps;
    const { voted } = agreement;
    const isUnconfirmed = agreement.memory !== 'intact' && topology.members.length > 1;
    if (store.state !== undefined && !isUnconfirmed && (voted === undefined || !isDecree(voted)))
      return undefined;
    if (store.state === undefined ? !founding.isPossible : !agreement.hasQuorum((id) => links.isLive(id)))
      return undefined;
    const before = [...links.all()].filter((link) => link.live && link.member.id < self);
    if (store.state === undefined) return rankDelayMs * before.length;
    if (!isUnconfirmed) return openVoteMs + rankDelayMs * before.length;
    // The decree of a member confirms all whose reports it has.
    return (
      rankDelayMs * before.filter((link) => (sync.reportOf(link)?.memory ?? 'intact') !== 'intact').length
    );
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
