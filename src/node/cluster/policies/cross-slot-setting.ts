/**
 * Determines whether transactions over several slots are atomic. See "Modes" in docs/internals/cross-slot.md.
 *
 * A cluster that an earlier release created keeps `split`. A node that sees evidence of that records it in the cluster
 * metadata, so that nodes with new data directories follow.
 */

import { byteString } from '../../../base/bytes.ts';
import { CROSS_SLOT_METADATA_KEY, type CrossSlotMode, type NodeOptions } from '../../api/options.ts';
import type { Policies } from './policies.ts';
import type { PolicyHandler } from './policy-handler.ts';

const upgradedKey = 'upgraded-from-0.2';
const retryMs = 1000;

type SettingContext = { crossSlot: CrossSlotMode };

export class CrossSlotSetting {
  readonly #context: SettingContext;
  readonly #policies: Policies;
  readonly #handler: PolicyHandler;
  readonly #configured: CrossSlotMode | 'auto';
  readonly #isUpgraded: boolean;
  #recordAt = 0;

  constructor(context: SettingContext, options: NodeOptions, policies: Policies, handler: PolicyHandler) {
    this.#context = context;
    this.#policies = policies;
    this.#handler = handler;
    this.#configured = options.crossSlot ?? 'auto';
    this.#isUpgraded = options.isUpgraded === true;
    policies.onMetadata(() => this.#update());
  }

  #update(): void {
    const { metadata } = this.#policies;
    const chosen = metadata.get(CROSS_SLOT_METADATA_KEY);
    const inherited = this.#isUpgraded || metadata.has(upgradedKey) ? 'split' : 'atomic';
    if (chosen !== undefined) this.#context.crossSlot = byteString(chosen) === 'atomic' ? 'atomic' : 'split';
    else this.#context.crossSlot = this.#configured === 'auto' ? inherited : this.#configured;
  }

  tick(now: number): void {
    if (this.#configured !== 'auto' || now < this.#recordAt || !this.#handler.open) return;
    if (!this.#isUpgraded || this.#policies.metadata.has(upgradedKey)) return;
    this.#update();
    this.#recordAt = now + retryMs;
    this.#handler.changeMetadata(new Map([[upgradedKey, Uint8Array.of(1)]]), () => {});
  }
}
