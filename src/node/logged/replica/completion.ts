/**
 * Makes an incomplete replica complete, by comparing each of its group's partitions with all other members (anti-entropy).
 * That is enough, because a majority had stored the missing rows before the comparisons began, and the log brings all later
 * rows.
 *
 * While a member is down, each partition is compared once with the live members. The rows would otherwise stay on a single
 * live disk for as long as that member is absent. The replica nevertheless stays incomplete, because a live member may have
 * lost data too, and the absent one may have the only copy.
 */

import type { NodeId } from '../../../ports/transport.ts';
import type { Environment } from '../environment.ts';
import type { Group } from '../layout.ts';

const comparisonsMax = 8;

/**
 * The reason why a replica is incomplete.
 * - `lacks-entries`: the replica lacks the rows of some entries of its log.
 * - `unverified`: the replica has all logged rows, but may lack rows that were written without the log. It has nothing to
 *   catch up with, and is as fit to lead as the other replicas, which are in the same state.
 */
export type Incompleteness = 'lacks-entries' | 'unverified';

export class Completion {
  readonly cause: Incompleteness;
  readonly #environment: Environment;
  readonly #group: Group;
  readonly #peers: readonly NodeId[];
  /** The partitions that have not yet been compared with a majority of the members. */
  readonly #unfetched: Set<number>;
  /** The partitions that have not yet been compared with all members, except those whose comparison is running. */
  readonly #left: Set<number>;
  #running = 0;
  #isCancelled = false;

  constructor(environment: Environment, group: Group, cause: Incompleteness) {
    this.cause = cause;
    this.#environment = environment;
    this.#group = group;
    this.#peers = group.candidates.filter((id) => id !== environment.context.self);
    this.#left = new Set(this.#peers.length === 0 ? [] : group.partitions);
    this.#unfetched = new Set(cause === 'unverified' ? [] : this.#left);
  }

  get isDone(): boolean {
    return this.#left.size === 0 && this.#running === 0;
  }

  /**
   * True once each partition has been compared with enough members to make a majority with this one. The node's readiness waits only
   * for that, although the replica stays incomplete until `isDone`. An `unverified` replica starts out as fetched.
   */
  get isFetched(): boolean {
    return this.#unfetched.size === 0;
  }

  /** Starts further comparisons. None starts while the node rebuilds from its peers, because both would fetch the same rows. */
  advance(): void {
    const { readiness, links } = this.#environment.context;
    const live = this.#peers.filter((id) => links.isLive(id));
    // A member that is still fetching the rows of a lost disk makes no majority with this one, although it may vote.
    const intact = live.filter((id) => !this.#environment.hasLostDisk(id, this.#group));
    const areEnough = intact.length + 1 >= this.#group.quorum || live.length === this.#peers.length;
    if (this.#isCancelled || !readiness.isFull || !areEnough) return;
    const hasLostData = (id: NodeId): boolean =>
      this.#environment.inabilityOf(id, this.#group) === 'lost-data';
    const prompt = intact.filter((id) => !links.isSlow(id) && !hasLostData(id));
    // The first pass leaves out slow members if a majority remains, because the node is not ready until that pass ends. It also leaves
    // out those that have lost data, which refuse comparisons while any member is down.
    const peers = this.isFetched || prompt.length + 1 < this.#group.quorum ? live : prompt;
    const due = [...this.#left].filter(
      (partition) => peers.length === this.#peers.length || this.#unfetched.has(partition),
    );
    for (const partition of due.slice(0, comparisonsMax - this.#running)) {
      this.#left.delete(partition);
      this.#running++;
      this.#compare(partition, peers, 0);
    }
  }

  cancel(): void {
    this.#isCancelled = true;
  }

  /**
   * Compares a partition with one peer after the other. After a failure, the next attempt begins with the first peer again,
   * because a missing row may have moved meanwhile to a peer that was already compared.
   */
  #compare(partition: number, peers: readonly NodeId[], at: number): void {
    this.#environment.compare(partition, peers[at]!, (error) => {
      if (error === undefined && at + 1 < peers.length) return this.#compare(partition, peers, at + 1);
      this.#running--;
      if (error !== undefined || peers.length < this.#peers.length) this.#left.add(partition);
      if (error !== undefined) return;
      this.#unfetched.delete(partition);
      this.advance();
    });
  }
}
