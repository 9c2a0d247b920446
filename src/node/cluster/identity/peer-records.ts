/**
 * This node's record of every other member's disk, with which a restarted member detects that it has lost
 * data.
 *
 * A record holds the member's actor, the end of its reserved counters, and the greatest HLC reading that its
 * disk is known to have reached. That reading comes from the member's MARK messages, a few per second, and
 * from each row that it acknowledged as durable. A member that acknowledged a row before its first MARK has a
 * record without an actor.
 *
 * A starting member reports on its disk only after it has received this record (`peer-answers.ts`),
 * so the record it gets always describes an earlier process. However late or often it asks, it gets the
 * snapshot taken at its first frame.
 *
 * Changed records are stored on the detector's next tick, or immediately if they are new or more counters are
 * reserved. Unstored changes are lost when the process ends.
 */

import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { verifiedBody, withChecksum } from '../../../base/checksummed-record.ts';
import type { CodedError } from '../../../base/errors.ts';
import type { WriteEvent } from '../../../causality/version-set.ts';
import type { Storage } from '../../../ports/storage.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { Replica } from '../../../replica/replica.ts';
import { readMetadata } from '../../../replica/stored-bytes.ts';
import { META_PREFIX } from '../../../rows/key.ts';
import { type Timestamp, timestampLogical, timestampTime } from '../../../rows/row.ts';
import type { DiskRecord } from '../../../wire/disk-record-messages.ts';
import { DISK_RECORD_BYTES, readDiskRecord, writeDiskRecord } from '../../../wire/disk-record-messages.ts';

/** The record of one member. */
class PeerRecord {
  generation = 0;
  actor = 0;
  reserved = 0;
  time = 0;
  logical = 0;
  /** True if anything is known about the member. */
  known = false;
  /** The record as it was when the member's current process first made contact. */
  snapshot: DiskRecord | undefined = undefined;
  dirty = false;

  takeSnapshot(): void {
    const { generation, actor, reserved, time, logical } = this;
    this.snapshot = this.known ? { generation, actor, reserved, time, logical } : undefined;
  }

  raise(time: number, logical: number): void {
    if (time < this.time || (time === this.time && logical <= this.logical)) return;
    this.time = time;
    this.logical = logical;
    this.dirty = true;
  }
}

function encodePeerRecord(record: PeerRecord): Uint8Array {
  const writer = new ByteWriter(DISK_RECORD_BYTES);
  writeDiskRecord(writer, record);
  return withChecksum(writer.view());
}

function metadataKey(id: NodeId): string {
  return `${META_PREFIX}peer${id}`;
}

export class PeerRecords {
  readonly #records: Map<NodeId, PeerRecord> = new Map();
  /** Members whose stored records must be deleted. */
  readonly #dropped: Set<NodeId> = new Set();
  /**
   * True if the records must be stored without delay, for example because one is new or has more reserved
   * counters.
   */
  isUrgent = false;

  constructor(members: readonly NodeId[]) {
    for (const id of members) this.#records.set(id, new PeerRecord());
  }

  /**
   * Sets the other members. The next `store` deletes the records of removed members. New members, including
   * those that rejoin, get empty records.
   */
  setMembers(members: readonly NodeId[]): void {
    const present = new Set(members);
    for (const id of [...this.#records.keys()]) {
      if (present.has(id)) continue;
      this.#records.delete(id);
      this.#dropped.add(id);
    }
    for (const id of present) if (!this.#records.has(id)) this.#records.set(id, new PeerRecord());
  }

  /** Loads the records. One that fails its checksum is treated as absent. */
  load(storage: Storage): void {
    for (const [id, record] of this.#records) {
      const encoded = readMetadata(storage, metadataKey(id));
      const body = encoded === undefined ? undefined : verifiedBody(encoded);
      // Release 0.1.0 stored extra bytes after the record. They are ignored.
      if (body === undefined || body.length < DISK_RECORD_BYTES) continue;
      Object.assign(record, readDiskRecord(new ByteReader(body)));
      record.known = true;
    }
  }

  /** Returns the record of a member, or undefined if nothing is known. */
  of(id: NodeId): DiskRecord | undefined {
    const record = this.#records.get(id);
    return record?.known ? record : undefined;
  }

  /** Takes the snapshot, on the first frame from a member's new process. */
  onFirstContact(id: NodeId): void {
    this.#records.get(id)?.takeSnapshot();
  }

  /** Returns the snapshot to report to a member, or undefined if nothing was known about it then. */
  snapshotOf(id: NodeId): DiskRecord | undefined {
    return this.#records.get(id)?.snapshot;
  }

  /** Handles MARK: a member reports the confirmed state of its disk. */
  onMark(id: NodeId, mark: DiskRecord): void {
    const record = this.#records.get(id);
    if (record === undefined) return;
    const isNewer = mark.generation > record.generation;
    const isSame = mark.generation === record.generation && mark.actor === record.actor;
    const hasNoActor = record.known && record.actor === 0;
    // This MARK is of an earlier generation or another actor, so the member has lost data and does not know it yet. Keep
    // the record, which is the evidence of that loss.
    if (record.known && !isNewer && !isSame && !hasNoActor) return;
    const { generation, actor, reserved, time, logical } = mark;
    if (!record.known || (isNewer && !hasNoActor)) {
      Object.assign(record, { generation, actor, reserved, time, logical, known: true, dirty: true });
      this.isUrgent = true;
      return;
    }
    if (hasNoActor || reserved > record.reserved) {
      Object.assign(record, { generation, actor, reserved, dirty: true });
      this.isUrgent = true;
    }
    record.raise(time, logical);
  }

  /** Records that a member acknowledged a row with this HLC reading as durable. */
  acknowledged(id: NodeId, time: number, logical: number): void {
    const record = this.#records.get(id);
    if (record === undefined) return;
    if (!record.known) {
      record.known = true;
      this.isUrgent = true;
    }
    record.raise(time, logical);
  }

  /** Like `acknowledged`, given the row's timestamp. */
  acknowledgedTimestamp(id: NodeId, timestamp: Timestamp): void {
    this.acknowledged(id, timestampTime(timestamp), timestampLogical(timestamp));
  }

  /** Returns true if the actor is known to be a member's own. */
  isOfMember(actor: number): boolean {
    for (const record of this.#records.values()) if (record.known && record.actor === actor) return true;
    return false;
  }

  /**
   * Records the writes contained in a received row. Siblings are durable at their writer before they are
   * sent, so the disk of a member whose actor made one has reached that time. The record is stored with the
   * row: if that disk loses the write, its node must not continue as the same actor (`sibling-composer.ts`).
   */
  wrote(events: readonly WriteEvent[]): void {
    for (const event of events) {
      for (const record of this.#records.values()) {
        if (!record.known || record.actor !== event.actor) continue;
        record.raise(event.time, event.logical);
        if (record.dirty) this.isUrgent = true;
      }
    }
  }

  /** Adds the changed records to the next write batch, and deletes those of removed members. */
  store(replica: Replica): void {
    this.isUrgent = false;
    for (const id of this.#dropped) {
      this.#dropped.delete(id);
      replica.writeMetadata(metadataKey(id), undefined, {
        stored: (error?: CodedError) => {
          if (error === undefined) return;
          const record = this.#records.get(id);
          if (record === undefined) this.#dropped.add(id);
          else record.dirty = true;
        },
      });
    }
    for (const [id, record] of this.#records) {
      if (!record.dirty || !record.known) continue;
      record.dirty = false;
      replica.writeMetadata(metadataKey(id), encodePeerRecord(record), {
        stored: (error?: CodedError) => {
          if (error !== undefined) record.dirty = true;
        },
      });
    }
  }
}

/**
 * How long startup waits for an unreachable member's answer, in milliseconds. A connected member gets three
 * times as long.
 */
export const DISK_RECORD_WAIT_MS = 1000;
