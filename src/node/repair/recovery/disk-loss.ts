/**
 * Handles a detected disk loss. In one durable write batch, the node:
 * - takes a new actor, since the old one may have issued counters that the disk does not show;
 * - raises its *generation*, the number of its disk losses, so that peers can order the two actors;
 * - marks all partitions not ready until they are rebuilt (`rebuild.ts`);
 * - records that it has lost its disk, unless only the last writes are missing. The record stays until the rebuild and the recovery
 *   of the logs are over, and shows the other members whether a majority has lost its disks (`PartitionReadiness.lossId`).
 */

import { type ByteString, readU48, writeU48 } from '../../../base/bytes.ts';
import { verifiedFixedBody, withChecksum } from '../../../base/checksummed-record.ts';
import type { CodedError } from '../../../base/errors.ts';
import type { Random } from '../../../ports/random.ts';
import type { Storage } from '../../../ports/storage.ts';
import { readinessKey } from '../../../replica/partition-readiness.ts';
import { readMetadata } from '../../../replica/stored-bytes.ts';
import { META_PREFIX } from '../../../rows/key.ts';
import type { RecoveryContext } from './dependencies.ts';
import type { Rebuild } from './rebuild.ts';

export const lossIdKey: ByteString = `${META_PREFIX}lost-disk`;
const lossIdBytes = 6;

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
  /** Returns true while a log has yet to get back the entries that this node may have acknowledged. */
  isAnyLogRecovering(): boolean;
  hasLatestEpoch(): boolean;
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
  #storeLossIdAt: number = Number.POSITIVE_INFINITY;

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

  /** Loads the record of a lost disk. Returns false if it is damaged. */
  load(): boolean {
    const stored = readMetadata(this.#storage, lossIdKey);
    const body = stored && verifiedFixedBody(stored, lossIdBytes);
    const { readiness, wall } = this.#context;
    readiness.lossId = body && readU48(body, 0);
    if (readiness.reason === undefined && body !== undefined) readiness.sinceWall = wall();
    return stored === undefined || body !== undefined;
  }

  /** Records a newly detected loss and starts the rebuild. @param isOnlyTail see `Members.lostData` */
  begin(reason: string, isOnlyTail: boolean): void {
    const { identity, readiness, replica, wall, log } = this.#context;
    const { partitions } = this.#rebuild;
    this.reason = reason;
    const actorBefore = identity.actor;
    identity.generation = Math.max(identity.generation, this.peerGenerationMax) + 1;
    readiness.markUnready('lost', partitions, wall());
    replica.resetHorizons();
    identity.renew(this.#random);
    if (!isOnlyTail) this.#drawLossId();
    this.#store();
    this.#rebuild.restart();
    log.write('alarm', 'disk-lost-rows', {
      reason,
      meaning:
        partitions.length === 0
          ? 'this node has lost rows that it acknowledged, and no other replica holds them'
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
    if (this.reason === undefined) return;
    // An old image may hold the id of an earlier loss, which an operator has accepted.
    this.#drawLossId();
    this.#storeLossId();
    this.#events.diskReplaced();
  }

  /** The actor is random, and new after each loss, so the acceptance of an earlier loss never covers this one. */
  #drawLossId(): void {
    const { readiness, identity } = this.#context;
    if (this.#storage.durable) readiness.lossId = identity.actor;
  }

  #storeLossId(): void {
    const { readiness, replica, now } = this.#context;
    const body = new Uint8Array(lossIdBytes);
    if (readiness.lossId !== undefined) writeU48(body, 0, readiness.lossId);
    replica.writeMetadata(lossIdKey, readiness.lossId === undefined ? undefined : withChecksum(body), {
      stored: (error) => {
        if (error !== undefined) this.#storeLossIdAt = now() + retryMs;
      },
    });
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
    if (readiness.lossId !== undefined) this.#storeLossId();
    if (this.#isReplacedDisk) this.#events.diskReplaced();
    identity.start(replica, (error) => {
      if (error === undefined) this.#storage.lossRecorded?.();
      else this.#retryAt = now() + retryMs;
      this.#events.stored(error);
    });
  }

  /**
   * An empty disk starts with an old epoch. If the node had partitions then, their rebuild teaches it the later ones. If it had none,
   * it must first hear from every member, or it would gain its partitions without counting as lost.
   */
  get #isOver(): boolean {
    const { readiness, identity } = this.#context;
    if (!readiness.isFull || this.#events.isAnyLogRecovering()) return false;
    return (
      this.#rebuild.partitions.length > 0 || (identity.haveAllPeersReported && this.#events.hasLatestEpoch())
    );
  }

  tick(now: number): void {
    const { readiness } = this.#context;
    if (readiness.lossId !== undefined && this.#isOver) {
      readiness.lossId = undefined;
      this.#storeLossIdAt = now;
    }
    if (now >= this.#storeLossIdAt) {
      this.#storeLossIdAt = Number.POSITIVE_INFINITY;
      this.#storeLossId();
    }
    if (now < this.#retryAt) return;
    this.#retryAt = Number.POSITIVE_INFINITY;
    this.#store();
  }
}
