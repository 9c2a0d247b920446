/**
 * Measures how much of the load from this node's clients depends on one leader, and so cannot be spread over more nodes:
 * the requests for one slot, and those that the wide leader executes.
 */

import type { ByteString } from '../../base/bytes.ts';
import { SLOT_COUNT, slotOf } from '../../ring/slots.ts';
import type { NodeCounters } from '../api/counters.ts';

/** The shares are those of the last complete interval of this length. */
const intervalMs = 5000;

export class RequestSpread {
  /** See `NodeStatus`. */
  wideShare = 0;
  hotSlot: number | undefined = undefined;
  readonly #counters: NodeCounters;
  /** The requests of the current interval. */
  readonly #bySlot: Uint32Array = new Uint32Array(SLOT_COUNT);
  #total = 0;
  #startedAt = Number.NEGATIVE_INFINITY;
  #wideUpdatesAtStart = 0;

  constructor(counters: NodeCounters) {
    this.#counters = counters;
  }

  /** @param commandCount see `RequestOptions` */
  add(key: ByteString, commandCount = 1): void {
    this.#bySlot[slotOf(key)]! += commandCount;
    this.#total += commandCount;
  }

  tick(now: number): void {
    if (now - this.#startedAt < intervalMs) return;
    const total = this.#total;
    const { wideUpdates } = this.#counters;
    const slot = this.#bySlot.findIndex((count) => count > total / 2);
    this.hotSlot = slot < 0 ? undefined : slot;
    this.wideShare = Math.min(1, (wideUpdates - this.#wideUpdatesAtStart) / Math.max(1, total));
    this.#bySlot.fill(0);
    this.#total = 0;
    this.#startedAt = now;
    this.#wideUpdatesAtStart = wideUpdates;
  }
}
