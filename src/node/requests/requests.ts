/**
 * The entry point for key requests: admits them, finds their replicas, and coordinates or forwards them.
 */

import type { RowKey } from '../../rows/key.ts';
import type { Topology } from '../../topology/topology.ts';
import type { SlotConsensus } from '../consensus/slot-consensus.ts';
import type { NodeContext } from '../shared/context.ts';
import { Admission } from './admission.ts';
import { UpdateBatches } from './batches/update-batches.ts';
import { Inserts } from './inserts/inserts.ts';
import { LargeRequests } from './large-requests.ts';
import type { Policies } from './policies.ts';
import { ReadBatches } from './quorum/read-batches.ts';
import { QuorumOutages } from './quorum-outages.ts';
import { Reads } from './reads.ts';
import { SupersededWrites } from './superseded-writes.ts';
import { Updates, type UpdateTable } from './updates.ts';
import { Writes } from './writes.ts';

export class Requests {
  readonly admission: Admission;
  readonly reads: Reads;
  readonly readBatches: ReadBatches;
  readonly writes: Writes;
  readonly inserts: Inserts;
  readonly updates: Updates;
  readonly consensus: SlotConsensus;
  readonly #outages: QuorumOutages;
  readonly #unapplied: NodeContext['unapplied'];
  readonly #batches: UpdateBatches;
  readonly #large: LargeRequests;
  readonly #superseded: SupersededWrites;

  /** @param wake schedules a callback at the end of the event-loop iteration */
  constructor(
    context: NodeContext,
    policies: Policies,
    updateTable: UpdateTable,
    consensus: SlotConsensus,
    wake: () => void,
  ) {
    this.#batches = new UpdateBatches(context, consensus, wake);
    this.#superseded = new SupersededWrites(context);
    this.admission = new Admission(context, policies, this.#batches);
    this.#large = new LargeRequests(context, wake);
    this.#outages = new QuorumOutages(context.plans, context.limits.silenceMaxMs / 2);
    this.#unapplied = context.unapplied;
    this.consensus = consensus;
    const dependencies = {
      context,
      policies,
      admission: this.admission,
      batches: this.#batches,
      consensus,
      large: this.#large,
      outages: this.#outages,
    };
    this.writes = new Writes(dependencies);
    this.inserts = new Inserts(dependencies);
    this.updates = new Updates(dependencies, updateTable);
    this.readBatches = new ReadBatches(context, wake);
    this.reads = new Reads(dependencies, this.updates, this.readBatches);
  }

  /** Starts the queued update batches. Call this at the end of each event-loop iteration. */
  endIteration(): void {
    this.#unapplied.endIteration();
    this.#large.endIteration();
    this.#batches.endIteration();
  }

  /** Starts the update batches that have become ready since `endIteration`. */
  startBatches(): void {
    this.#batches.endIteration();
  }

  get borrowedCount(): number {
    return this.#batches.borrowedCount;
  }

  /** Called for every row that changes in storage. */
  rowChanged(rowKey: RowKey): void {
    this.#batches.rowChanged(rowKey);
  }

  topologyChanged(before: Topology, after: Topology): void {
    if (before.members.length === 1 && after.members.length > 1) this.#batches.drainLeaderless();
  }

  tick(now: number): void {
    this.#outages.tick(now);
    this.#unapplied.tick(now);
    this.#large.tick();
    this.#batches.tick(now);
    this.#superseded.tick(now);
    this.reads.copies.tick(now);
  }
}
