/**
 * The entry point for key requests: admits them, finds their replicas, and coordinates or forwards them.
 *
 * With a sloppy quorum, a node that is not a replica also coordinates if no replica is reachable, or if the
 * reachable ones lack a quorum. It may reach nodes that they cannot.
 */

import type { RowKey } from '../../rows/key.ts';
import type { StrictSlots } from '../consensus/slot-consensus.ts';
import type { NodeContext } from '../shared/context.ts';
import { Admission } from './admission.ts';
import { Rounds } from './batches/update-batches.ts';
import type { Policies } from './policies.ts';
import { Reads } from './reads.ts';
import { Updates, type UpdateTable } from './updates.ts';
import { Writes } from './writes.ts';

export class Requests {
  readonly admission: Admission;
  readonly reads: Reads;
  readonly writes: Writes;
  readonly updates: Updates;
  readonly #rounds: Rounds;

  /** @param wake schedules a callback at the end of the event-loop iteration */
  constructor(
    context: NodeContext,
    policies: Policies,
    known: UpdateTable,
    strict: StrictSlots,
    wake: () => void,
  ) {
    this.#rounds = new Rounds(context, strict, wake);
    this.admission = new Admission(context, policies, this.#rounds);
    const parts = { context, policies, admission: this.admission, rounds: this.#rounds, strict };
    this.writes = new Writes(parts);
    this.updates = new Updates(parts, known);
    this.reads = new Reads(parts, this.updates);
  }

  /** Starts the queued update batches. Call this at the end of each event-loop iteration. */
  turnEnded(): void {
    this.reads.turnEnded();
    this.#rounds.turnEnded();
  }

  /** Called for every row that changes in storage. */
  rowChanged(rowKey: RowKey): void {
    this.#rounds.deferred.rowChanged(rowKey);
  }

  tick(now: number): void {
    this.#rounds.tick(now);
  }
}
