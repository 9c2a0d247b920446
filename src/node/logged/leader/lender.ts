/**
 * A leader's record of its own partitions for their loans (docs/internals/cross-slot.md). It counts their requests, by which
 * the wide leader decides whether to keep a loan, and makes requests for a lent partition wait for that decision.
 */

import type { Condition } from '../../execution/batches/job.ts';
import type { LoanReport } from '../environment.ts';
import type { Draft } from './draft.ts';

/** The most that the recent requests for a partition count, in either direction. */
export const BALANCE_MAX = 16;

export class Lender {
  /** The units whose recall is in flight. Lending one again removes it, which voids the reply. */
  readonly recalled: Set<number> = new Set();
  readonly #draft: Draft;
  /** By unit: the requests since its last recall. */
  readonly #requests: Uint8Array;
  /** The lent units whose requests go to the wide leader. */
  readonly #kept: Set<number> = new Set();
  /** The lent units whose requests wait here, and until when. */
  readonly #awaited: Map<number, number> = new Map();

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

  /** Returns what a request for a lent unit waits for, or undefined if it should go to the wide leader. */
  awaitReturn(unit: number): Condition | undefined {
    const { environment, replica } = this.#draft;
    // Between sites, a recall takes more round trips than it saves.
    if (this.#kept.has(unit) || replica.group.isStretched) return undefined;
    if (!this.#awaited.has(unit)) this.#awaited.set(unit, environment.context.now() + replica.retryMs);
    return () => !this.#awaited.has(unit);
  }

  /** Ends the waits that are overdue, since only an origin can act on an outage. Returns true if others remain. */
  checkWaits(now: number): boolean {
    for (const [unit, until] of this.#awaited) if (now >= until) this.kept(unit);
    return this.#awaited.size > 0;
  }

  kept(unit: number): void {
    this.#awaited.delete(unit);
    this.#kept.add(unit);
  }

  returned(unit: number): void {
    this.#awaited.delete(unit);
    this.#kept.delete(unit);
  }
}
