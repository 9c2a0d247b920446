/**
 * The node's identity as a writer: its actor, and the timestamps that it may issue.
 *
 * A dot (actor, counter) must never be issued twice. So counters are reserved durably in blocks before use,
 * and a restart begins above the reserved block. The HLC's high-water mark is stored with every write batch,
 * so that timestamps keep increasing after a restart even if the wall clock went back.
 *
 * Both also detect data loss (`disk-loss-detector.ts`): a disk that was replaced or restored from an older
 * copy has a lower mark than the peers remember. The node then takes a new actor and increments its
 * *generation*.
 *
 * The identity record also names the node's cluster (`Identity.affiliation`).
 */

import type { ByteString } from '../../../base/bytes.ts';
import { byteString, bytesOf, readU32, readU48, writeU32, writeU48 } from '../../../base/bytes.ts';
import {
  CHECKSUM_BYTES,
  fillChecksum,
  verifiedBody,
  verifiedFixedBody,
  withChecksum,
} from '../../../base/checksummed-record.ts';
import { CodedError } from '../../../base/errors.ts';
import { Hlc, type HlcReading } from '../../../causality/hlc.ts';
import { TimestampOffset } from '../../../causality/timestamp-offset.ts';
import type { Random } from '../../../ports/random.ts';
import type { Storage, StorageWrite } from '../../../ports/storage.ts';
import type { Replica } from '../../../replica/replica.ts';
import { readMetadata } from '../../../replica/stored-bytes.ts';
import { META_PREFIX } from '../../../rows/key.ts';
import type { Timestamp, TimestampParts } from '../../../rows/row.ts';
import { encodeTimestamp, timestampLogical, timestampTime } from '../../../rows/row.ts';

export const identityKey: ByteString = `${META_PREFIX}identity`;
const clockKey: ByteString = `${META_PREFIX}clock`;

/** The number of counters reserved at a time. The next block is reserved when half are used. */
const reservationSize = 1 << 20;

/** A restart skips a random number of blocks below this power of two. There are 2^28 blocks. */
const blocksSkippedMax = 1 << 12;

/** The size of the identity record: actor, reservation and generation. `Identity.affiliation` follows. */
export const IDENTITY_BYTES = 16;
/** The size of the clock record: the high-water mark. */
const clockBytes = 8;
/** The size of the clock record with a non-zero timestamp offset. */
const clockWithOffsetBytes = 20;

const markNone: HlcReading = { time: 0, logical: 0 };

function readMark(encoded: Uint8Array): HlcReading {
  return { time: readU48(encoded, 0), logical: (encoded[6]! << 8) | encoded[7]! };
}

/** The stored clock record. `damaged` means that it exists but fails its checksum. */
interface StoredClock {
  readonly mark: HlcReading;
  readonly damaged: boolean;
  readonly offset?: Pick<TimestampOffset, 'ms' | 'since'>;
}

function readStoredClock(storage: Pick<Storage, 'get'>): StoredClock {
  const encoded = readMetadata(storage, clockKey);
  if (encoded === undefined) return { mark: markNone, damaged: false };
  const body = verifiedFixedBody(encoded, clockBytes) ?? verifiedFixedBody(encoded, clockWithOffsetBytes);
  if (body === undefined) return { mark: markNone, damaged: true };
  const found = { mark: readMark(body), damaged: false };
  if (body.length === clockBytes) return found;
  return { ...found, offset: { ms: readU48(body, 8), since: readU48(body, 14) } };
}

/** Decodes the identity record. Returns undefined if it is corrupt. */
function readIdentity(
  encoded: Uint8Array,
): { actor: number; reserved: number; generation: number; affiliation: string | undefined } | undefined {
  const body = verifiedBody(encoded);
  if (body === undefined || body.length < IDENTITY_BYTES) return undefined;
  const affiliation = body.length === IDENTITY_BYTES ? undefined : byteString(body.subarray(IDENTITY_BYTES));
  return { actor: readU48(body, 0), reserved: readU48(body, 6), generation: readU32(body, 12), affiliation };
}

/** Returns the affiliation in an identity record, if the record is intact and has one. */
export function affiliationIn(record: Uint8Array | undefined): string | undefined {
  return record === undefined ? undefined : readIdentity(record)?.affiliation;
}

/**
 * Returns the high-water mark stored with the last write batch: all zero for empty storage, and undefined if
 * it is corrupt. No stored row has a greater timestamp, since rows are observed before they are stored.
 */
export function clockMark(storage: Storage): HlcReading | undefined {
  const { mark, damaged } = readStoredClock(storage);
  return damaged ? undefined : mark;
}

/** The identity that was found on disk at startup. */
export interface OpenedIdentity {
  /** True if the disk had no identity: it is new, or its data was lost. */
  readonly isNew: boolean;
  /** True if the identity or clock record fails its checksum. */
  readonly isDamaged: boolean;
  readonly generation: number;
  readonly actor: number;
  /** Counters below this may have been issued. */
  readonly reserved: number;
  /** No row on the disk has a greater timestamp. */
  readonly mark: HlcReading;
}

export class Identity {
  /** 47 random bits, drawn for a new data directory and again after data loss. */
  actor = 0;
  /** How many times this node is known to have lost data. */
  generation = 0;
  /**
   * The cluster's id once its state is stored, and `NO_CLUSTER` before. Storage drops a damaged block, and a directory with an
   * identity but without the cluster's records would otherwise pass for one of release 0.5.0, where this is undefined.
   */
  affiliation: string | undefined = undefined;
  readonly hlc: Hlc = new Hlc();
  /**
   * Added to the wall clock to make timestamps. Stored with every write batch, so no row is on disk without
   * the offset under which it was accepted.
   */
  readonly offset: TimestampOffset = new TimestampOffset();
  /** The monotonic time at which this process last raised the offset. */
  offsetRaisedAt: number = Number.NEGATIVE_INFINITY;
  /**
   * The greatest timestamp in use outside rows as of the last tick, in milliseconds (`clock-recovery.ts`).
   */
  timestampUsed = 0;
  opened: OpenedIdentity = {
    isNew: true,
    isDamaged: false,
    generation: 0,
    actor: 0,
    reserved: 0,
    mark: markNone,
  };
  /** True once the check for data loss against the peers has finished, so that timestamps may be issued. */
  isSettled = false;
  /** True once every other member has reported its record of this node. */
  haveAllPeersReported = false;
  /** The high-water mark in the last durable write batch. */
  markDurable: HlcReading = markNone;
  #markSubmitted: HlcReading = markNone;
  #counter = 0;
  /** Counters below this are reserved durably for `actor`. */
  #reserved = 0;
  /** The same, including reservations that are submitted to storage but not durable yet. */
  #reservedSubmitted = 0;
  #reserving = false;
  #generationDurable = -1;

  /** Loads the timestamp offset. Call this before checking the timestamp of any stored row. */
  loadOffset(storage: Pick<Storage, 'get'>): void {
    const { offset } = readStoredClock(storage);
    if (offset !== undefined) this.offset.raise(offset.ms, offset.since);
  }

  /** Loads the identity and the clock, or draws a new actor. Writes nothing. */
  open(storage: Storage, random: Random): void {
    const clock = readStoredClock(storage);
    const encoded = readMetadata(storage, identityKey);
    const found = encoded === undefined ? undefined : readIdentity(encoded);
    this.actor = found?.actor ?? drawActor(random);
    this.generation = found?.generation ?? 0;
    const reserved = found?.reserved ?? 0;
    // Skip a random number of blocks. If this disk is an older copy and no peer can say so, the lost copy is
    // unlikely to have used the same block.
    const blocksSkipped = reserved === 0 ? 0 : random.u32() & (blocksSkippedMax - 1);
    this.#counter = reserved + blocksSkipped * reservationSize;
    this.hlc.observe(clock.mark.time, clock.mark.logical);
    this.opened = {
      isNew: encoded === undefined,
      isDamaged: clock.damaged || (encoded !== undefined && found === undefined),
      generation: this.generation,
      actor: this.actor,
      reserved,
      mark: clock.mark,
    };
  }

  /** Reserves the first block of counters, and calls `done` when they may be used. */
  start(replica: Replica, done: (error?: CodedError) => void): void {
    this.#reserve(replica, this.#counter + reservationSize, done);
  }

  /** Draws a new actor after data loss. `start` then reserves its first counters. */
  renew(random: Random): void {
    this.actor = drawActor(random);
    this.#counter = 0;
    this.#reserved = 0;
    this.#reservedSubmitted = 0;
  }

  /** True once the actor's first counters are reserved. */
  get isReserved(): boolean {
    return this.#reserved > 0;
  }

  /** True if the current actor and generation are durable, so that peers may record them. */
  get isDurable(): boolean {
    return this.isReserved && this.generation === this.#generationDurable;
  }

  /** The exclusive end of the durably reserved counters. */
  get reserved(): number {
    return this.#reserved;
  }

  /** Stores the current identity, and with it the clock. */
  persist(replica: Replica, done: (error?: CodedError) => void): void {
    // A reservation in progress writes the same record. If this later write held a lower limit, it would replace that
    // reservation on disk, and after a restart the node could issue the same counters again.
    const upTo = Math.max(this.#reserved, this.#reservedSubmitted, this.#counter);
    this.#store(replica, upTo, done);
  }

  #store(replica: Replica, upTo: number, done: (error?: CodedError) => void): void {
    const { generation, affiliation } = this;
    replica.writeMetadata(identityKey, this.#encode(upTo), {
      stored: (error) => {
        if (error === undefined) this.#generationDurable = generation;
        done(error);
        // The cluster's id arrived after this record was encoded. It is stored only now, because a new actor must not
        // reach the disk unless the write batch that marks the partitions not ready has succeeded (`disk-loss.ts`).
        if (error === undefined && affiliation !== this.affiliation && this.isDurable)
          this.persist(replica, () => {});
      },
    });
  }

  #encode(upTo: number): Uint8Array {
    const affiliation = bytesOf(this.affiliation ?? '');
    const encoded = new Uint8Array(IDENTITY_BYTES + affiliation.length);
    encoded.set(affiliation, IDENTITY_BYTES);
    writeU48(encoded, 0, this.actor);
    writeU48(encoded, 6, upTo);
    writeU32(encoded, 12, this.generation);
    return withChecksum(encoded);
  }

  #reserve(replica: Replica, upTo: number, done: (error?: CodedError) => void): void {
    const { actor } = this;
    this.#reserving = true;
    this.#reservedSubmitted = upTo;
    this.#store(replica, upTo, (error) => {
      // Ignore the reservation of an actor that has since been replaced.
      if (actor === this.actor) {
        this.#reserving = false;
        if (error === undefined) this.#reserved = upTo;
      }
      done(error);
    });
  }

  /**
   * Issues the actor's next timestamp, which exceeds all that it has issued or observed.
   * @param now the wall clock plus the offset, in milliseconds
   * @throws CodedError `unavailable` if the reserved counters are used up, or the check for data loss has not
   *   finished
   */
  next(now: number, replica: Replica): TimestampParts {
    if (this.#counter >= this.#reserved || !this.isSettled) {
      throw new CodedError(
        'unavailable',
        'fail',
        this.isSettled
          ? 'storage cannot reserve more write timestamps; nothing was written'
          : 'this node is still checking with its peers whether it has lost data; nothing was written',
      );
    }
    const counter = this.#counter++;
    if (!this.#reserving && this.#reserved - counter < reservationSize / 2) {
      this.#reserve(replica, this.#reserved + reservationSize, () => {});
    }
    const { time, logical } = this.hlc.next(now);
    return { time, logical, actor: this.actor, counter };
  }

  /** Advances the HLC past a timestamp from another node. */
  observe(timestamp: Timestamp): void {
    this.hlc.observe(timestampTime(timestamp), timestampLogical(timestamp));
  }

  /**
   * True if the disk is known to hold everything that this actor ever wrote: either this process drew the
   * actor, or no peer remembers more than the disk does.
   */
  get hasCompleteHistory(): boolean {
    return this.haveAllPeersReported || this.opened.isNew || this.actor !== this.opened.actor;
  }

  /** Returns the highest HLC reading issued or observed, as a timestamp without an actor. */
  highest(): Timestamp {
    return encodeTimestamp({ time: this.hlc.time, logical: this.hlc.logical, actor: 0, counter: 0 });
  }

  /** Returns the metadata record for each write batch: the high-water mark and the timestamp offset. */
  clockRecord(): StorageWrite {
    const { time, logical } = this.hlc;
    this.#markSubmitted = { time, logical };
    const { ms, since } = this.offset;
    const value = new Uint8Array((ms === 0 ? clockBytes : clockWithOffsetBytes) + CHECKSUM_BYTES);
    writeU48(value, 0, time);
    value[6] = logical >>> 8;
    value[7] = logical;
    if (ms !== 0) {
      writeU48(value, 8, ms);
      writeU48(value, 14, since);
    }
    return { key: clockKey, value: fillChecksum(value) };
  }

  /** Reports that the write batch with the last `clockRecord` is durable. Only one is in flight at a time. */
  committed(): void {
    this.markDurable = this.#markSubmitted;
  }
}

const actorMax = 2 ** 47 - 1;

/**
 * Draws an actor: 47 random bits. The 48th marks the synthetic timestamps of siblings
 * (`src/rows/siblings.ts`).
 */
export function drawActor(random: Random): number {
  return (random.u32() & 0x7fff) * 0x1_0000_0000 + random.u32();
}

/**
 * Returns the separate actor under which a group's leader changes collections.
 *
 * Followers receive an entry while the leader is still storing it, so after a power failure they may hold
 * changes that the leader's disk lacks. Under the node's own actor, that would look like data loss. A leader
 * knows all committed writes, so peers need not track this actor.
 */
export function leaderActorOf(actor: number): number {
  return actorMax - actor;
}
