/**
 * Requests on one key: check them, find their replicas, and coordinate here or send them on.
 *
 * Unless the policy is strict, a node that is no replica coordinates too, when no replica can be reached
 * or those that can find too few others: it may see nodes that they do not.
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

  /** @param wake asks for the end of the turn */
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

  /** Call at the end of each turn: begins the rounds. */
  turnEnded(): void {
    this.reads.turnEnded();
    this.#rounds.turnEnded();
  }

  /** Told of every row that changes in storage. */
  rowChanged(rowKey: RowKey): void {
    this.#rounds.deferred.rowChanged(rowKey);
  }

  tick(now: number): void {
    this.#rounds.tick(now);
  }
}
