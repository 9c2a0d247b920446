/**
 * What a node does once it knows that rows are missing on its disk, and makes durable in one batch:
 *
 * - it takes a new actor, since counters of the old one may have been issued that the disk does not know of;
 * - it raises its *generation*, the number of times it lost its disk, so that the others tell the two actors apart;
 * - no partition is ready until it was rebuilt (`rebuild.ts`).
 */

import type { CodedError } from '../../base/errors.ts';
import type { Random } from '../../ports/random.ts';
import type { Storage } from '../../ports/storage.ts';
import { readinessKey } from '../../replica/partition-readiness.ts';
import type { NodeContext } from '../shared/context.ts';
import type { Rebuild } from './rebuild.ts';

/** A loss that could not be stored, since the disk is full, is stored again after so long, milliseconds. */
const retryMs = 500;

/** Whom a loss concerns. */
export interface DiskLossEvents {
  /** The new actor may issue stamps, or the loss could not be stored. */
  stored(error: CodedError | undefined): void;
  /** More is missing than the last writes: what goes with that is to be stored in this turn too. */
  otherDisk(): void;
}

export class DiskLoss {
  readonly #context: NodeContext;
  readonly #random: Random;
  readonly #storage: Storage;
  readonly #rebuild: Rebuild;
  readonly #events: DiskLossEvents;
  /** What happened, in words; undefined while nothing is known to be missing. */
  reason: string | undefined = undefined;
  /** The highest generation that a member remembers of this node. */
  generationRemembered = -1;
  /** Not only the last writes are missing: what the disk was told to keep through a power loss is gone too. */
  #isOtherDisk = false;
  #retryAt: number = Number.POSITIVE_INFINITY;

  constructor(
    context: NodeContext,
    random: Random,
    storage: Storage,
    rebuild: Rebuild,
    events: DiskLossEvents,
  ) {
    this.#context = context;
    this.#random = random;
    this.#storage = storage;
    this.#rebuild = rebuild;
    this.#events = events;
  }

  /** Rows are missing, and nobody knew of that before. */
  begin(reason: string): void {
    const { identity, readiness, replica, wall, log } = this.#context;
    const { partitions } = this.#rebuild;
    this.reason = reason;
    const actorBefore = identity.actor;
    identity.generation = Math.max(identity.generation, this.generationRemembered) + 1;
    readiness.lose('lost', partitions, wall());
    replica.forgetHorizons();
    identity.renew(this.#random);
    this.#store();
    this.#rebuild.restart();
    log.write('alarm', 'disk-lost-rows', {
      reason,
      meaning:
        partitions.length === 0
          ? 'this node has lost rows that it acknowledged, and no other replica holds them: it continues with the remaining data'
          : 'this node has lost rows that it acknowledged: it writes under a new actor ID, rebuilds ' +
            'automatically from the other replicas, and serves no reads of a partition until that partition is ' +
            'rebuilt',
      actorBefore: actorBefore.toString(16),
      actor: identity.actor.toString(16),
      generation: identity.generation,
      partitions: partitions.length,
    });
  }

  /** A member remembers more than the last writes that are missing. */
  foundOtherDisk(): void {
    if (this.#isOtherDisk) return;
    this.#isOtherDisk = true;
    if (this.reason !== undefined) this.#events.otherDisk();
  }

  /** The loss is known, and a member remembers a generation that the others did not. */
  outliveRemembered(): void {
    const { identity, replica } = this.#context;
    identity.generation = this.generationRemembered + 1;
    identity.note(replica, () => {});
  }

  #store(): void {
    const { identity, readiness, replica, now } = this.#context;
    const note = readiness.note();
    if (note !== undefined) replica.note(readinessKey, note, { stored: () => {} });
    if (this.#isOtherDisk) this.#events.otherDisk();
    identity.start(replica, (error) => {
      if (error === undefined) this.#storage.lossNoted?.();
      else this.#retryAt = now() + retryMs;
      this.#events.stored(error);
    });
  }

  tick(now: number): void {
    if (now < this.#retryAt) return;
    this.#retryAt = Number.POSITIVE_INFINITY;
    this.#store();
  }
}
