/**
 * Makes an incomplete replica complete, by comparing each of its group's partitions with all other members. A majority
 * held the rows that it lacks before the pass began, and the log brings all later ones.
 */

import type { NodeId } from '../../../ports/transport.ts';
import type { Environment } from '../environment.ts';
import type { Group } from '../layout.ts';

const comparisonsMax = 8;

export class Completion {
  readonly #environment: Environment;
  readonly #peers: readonly NodeId[];
  readonly #left: number[];
  #running = 0;

  constructor(environment: Environment, group: Group) {
    this.#environment = environment;
    this.#peers = group.candidates.filter((id) => id !== environment.context.self);
    this.#left = this.#peers.length === 0 ? [] : [...group.partitions];
  }

  get isDone(): boolean {
    return this.#left.length === 0 && this.#running === 0;
  }

  /** Starts comparisons. A rebuild goes first, since it would fetch the same rows. */
  advance(): void {
    const { readiness, links } = this.#environment.context;
    if (!readiness.isFull || !this.#peers.every((id) => links.isLive(id))) return;
    for (const partition of this.#left.splice(0, comparisonsMax - this.#running)) {
      this.#running++;
      this.#compare(partition, 0);
    }
  }

  cancel(): void {
    this.#left.length = 0;
  }

  /** After a failure all peers are compared again, because a row may have moved to an earlier one by then. */
  #compare(partition: number, at: number): void {
    this.#environment.compare(partition, this.#peers[at]!, (error) => {
      if (error === undefined && at + 1 < this.#peers.length) return this.#compare(partition, at + 1);
      this.#running--;
      if (error === undefined) this.advance();
      else this.#left.push(partition);
    });
  }
}
