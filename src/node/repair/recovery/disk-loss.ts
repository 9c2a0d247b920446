/**
 * Handles a detected disk loss. In one durable write batch, the node:
 * - takes a new actor, since the old one may have issued counters that the disk does not show;
 * - raises its *generation*, the number of its disk losses, so that peers can order the two actors;
 * - marks all partitions not ready until they are rebuilt (`rebuild.ts`).
 */

import type { CodedError } from '../../../base/errors.ts';
import type { Random } from '../../../ports/random.ts';
import type { Storage } from '../../../ports/storage.ts';
import { readinessKey } from '../../../replica/partition-readiness.ts';
import type { RecoveryContext } from './dependencies.ts';
import type { Rebuild } from './rebuild.ts';

/** Delay before retrying if the loss cannot be stored, as on a full disk. Milliseconds. */
const retryMs = 500;

/** Callbacks for a loss. */
export interface DiskLossEvents {
  /** Called when the new actor may issue timestamps, or the loss could not be stored. */
  stored(error: CodedError | undefined): void;
  /**
   * Called if more than the last writes is missing. Any resulting changes must be stored in this iteration.
   */
  diskReplaced(): void;
}

export class DiskLoss {
  readonly #context: RecoveryContext;
  readonly #random: Random;
  readonly #storage: Storage;
  readonly #rebuild: Rebuild;
  readonly #events: DiskLossEvents;
  /** Description of the loss; undefined while none is known. */
  reason: string | undefined = undefined;
  /** This node's highest generation in any peer record. */
  peerGenerationMax = -1;
  /** Even fsynced data is missing, not only the last writes. */
  #isReplacedDisk = false;
  #retryAt: number = Number.POSITIVE_INFINITY;

  constructor(
    context: RecoveryContext,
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

  /** Records a newly detected loss and starts the rebuild. */
  begin(reason: string): void {
    const { identity, readiness, replica, wall, log } = this.#context;
    const { partitions } = this.#rebuild;
    this.reason = reason;
    const actorBefore = identity.actor;
    identity.generation = Math.max(identity.generation, this.peerGenerationMax) + 1;
    readiness.markUnready('lost', partitions, wall());
    replica.resetHorizons();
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

  /** Records that a peer record shows more missing than the last writes. */
  foundReplacedDisk(): void {
    if (this.#isReplacedDisk) return;
    this.#isReplacedDisk = true;
    if (this.reason !== undefined) this.#events.diskReplaced();
  }

  /** Raises the generation above that of a peer record that arrived after the loss was declared. */
  raiseGeneration(): void {
    const { identity, replica } = this.#context;
    identity.generation = this.peerGenerationMax + 1;
    identity.persist(replica, () => {});
  }

  #store(): void {
    const { identity, readiness, replica, now } = this.#context;
    const metadata = readiness.encode();
    if (metadata !== undefined) replica.writeMetadata(readinessKey, metadata, { stored: () => {} });
    if (this.#isReplacedDisk) this.#events.diskReplaced();
    identity.start(replica, (error) => {
      if (error === undefined) this.#storage.lossRecorded?.();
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
