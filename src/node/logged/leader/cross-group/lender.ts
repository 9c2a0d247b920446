/**
 * A leader's record of its own partitions for their loans (docs/internals/cross-slot.md). It counts their requests, by which
 * the wide leader decides whether to keep a loan.
 */

import type { LoanReport } from '../../environment.ts';
import type { Draft } from '../draft.ts';

/** The most that the recent requests for a partition count, in either direction. */
export const BALANCE_MAX = 16;

export class Lender {
  /** The units whose recall is in flight. Lending one again removes it, which voids the reply. */
  readonly recalled: Set<number> = new Set();
  readonly #draft: Draft;
  /** By unit: the requests since its last recall. */
  readonly #requests: Uint8Array;

  constructor(draft: Draft) {
    this.#draft = draft;
    this.#requests = new Uint8Array(2 * draft.environment.context.topology.partitionCount);
  }

  count(unit: number): void {
    if (this.#requests[unit]! < BALANCE_MAX) this.#requests[unit]!++;
  }

  /** Begins the recall of a loan. */
  recall(unit: number, epoch: number): LoanReport {
    const { topology, replica } = this.#draft.environment.context;
    const first = topology.read.firstSlotOf(unit >> 1);
    const requests = this.#requests[unit]!;
    const changes = replica.unloggedChanges.subarray(first, first + topology.read.slotsPerPartition);
    this.#requests[unit] = 0;
    this.recalled.add(unit);
    return [unit, epoch, requests, changes.reduce((a, b) => Math.max(a, b))];
  }
}
