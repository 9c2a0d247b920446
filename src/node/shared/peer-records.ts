/**
 * Peer records: what this node remembers of every other member, so that it can tell a member that lost its
 * disk what was on it.
 *
 * Of each member it keeps the last thing that was certain: which actor it wrote as, how far its counters were reserved,
 * and the greatest clock reading its disk is known to have reached. That reading comes from its own word (MARK, some
 * times a second) and from each row it acknowledged to us as durable: both say that its disk stands at least there. A
 * member that acknowledged something before it ever said where it stands has a record without an actor.
 *
 * A member that starts lets us know of its disk only after it heard what we remember (`recovery/peer-answers.ts`), so
 * that is always of an earlier start. However late or often it asks, a member is told what
 * was known when its first frame came.
 *
 * Records that changed are stored at the detector's next tick, since a process that ends forgets the rest; at once when they are new or more
 * counters are reserved.
 */

import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import { sealed, unsealedBody } from '../../base/sealed-note.ts';
import type { WriteEvent } from '../../causality/version-set.ts';
import type { Storage } from '../../ports/storage.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { Replica } from '../../replica/replica.ts';
import { META_PREFIX } from '../../rows/key.ts';
import type { Stamp } from '../../rows/row.ts';
import { stampLogical, stampTime } from '../../rows/row.ts';
import type { DiskRecord } from '../../wire/disk-record-messages.ts';
import { DISK_RECORD_BYTES, readDiskRecord, writeDiskRecord } from '../../wire/disk-record-messages.ts';

/** What is remembered of a member. */
class PeerRecord {
  generation = 0;
  actor = 0;
  reserved = 0;
  time = 0;
  logical = 0;
  /** Whether anything is known of the member. */
  known = false;
  /** What was known when its process was met. */
  met: DiskRecord | undefined = undefined;
  dirty = false;

  meet(): void {
    const { generation, actor, reserved, time, logical } = this;
    this.met = this.known ? { generation, actor, reserved, time, logical } : undefined;
  }

  raise(time: number, logical: number): void {
    if (time < this.time || (time === this.time && logical <= this.logical)) return;
    this.time = time;
    this.logical = logical;
    this.dirty = true;
  }
}

function noteOf(record: PeerRecord): Uint8Array {
  const writer = new ByteWriter(DISK_RECORD_BYTES);
  writeDiskRecord(writer, record);
  return sealed(writer.view());
}

function noteKey(id: NodeId): string {
  return `${META_PREFIX}peer${id}`;
}

export class PeerRecords {
  readonly #records: Map<NodeId, PeerRecord> = new Map();
  /** Whose notes are to be thrown away. */
  readonly #dropped: Set<NodeId> = new Set();
  /** A record is new, or says of more counters that they may be used: to be stored without delay. */
  isUrgent = false;

  constructor(members: readonly NodeId[]) {
    for (const id of members) this.#records.set(id, new PeerRecord());
  }

  /**
   * The other members are these from now on: records of those who are gone are thrown away with the next `store`,
   * newcomers get empty ones. One that comes back is a stranger.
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

  /** Reads the records back. One that fails its checksum is as good as none. */
  load(storage: Storage): void {
    for (const [id, record] of this.#records) {
      const note = storage.get(noteKey(id));
      const body = note === undefined ? undefined : unsealedBody(note);
      // What the first release kept behind the record was for a question that it may ask again.
      if (body === undefined || body.length < DISK_RECORD_BYTES) continue;
      Object.assign(record, readDiskRecord(new ByteReader(body)));
      record.known = true;
    }
  }

  /** What is remembered of a member; undefined if nothing is. */
  of(id: NodeId): DiskRecord | undefined {
    const record = this.#records.get(id);
    return record?.known ? record : undefined;
  }

  /** The first frame of a process of a member came. */
  met(id: NodeId): void {
    this.#records.get(id)?.meet();
  }

  /** What a member is told that asks; undefined if it was never met before. */
  told(id: NodeId): DiskRecord | undefined {
    return this.#records.get(id)?.met;
  }

  /** A member says where it stands, and that it is sure of it. */
  marked(id: NodeId, mark: DiskRecord): void {
    const record = this.#records.get(id);
    if (record === undefined) return;
    const isNewer = mark.generation > record.generation;
    const isSame = mark.generation === record.generation && mark.actor === record.actor;
    const isNameless = record.known && record.actor === 0;
    if (record.known && !isNewer && !isSame && !isNameless) return; // it has not heard us yet: we know of a later one
    const { generation, actor, reserved, time, logical } = mark;
    if (!record.known || (isNewer && !isNameless)) {
      Object.assign(record, { generation, actor, reserved, time, logical, known: true, dirty: true });
      this.isUrgent = true;
      return;
    }
    if (isNameless || reserved > record.reserved) {
      Object.assign(record, { generation, actor, reserved, dirty: true });
      this.isUrgent = true;
    }
    record.raise(time, logical);
  }

  /** A member acknowledged as durable a row with this time and logical counter. */
  acknowledged(id: NodeId, time: number, logical: number): void {
    const record = this.#records.get(id);
    if (record === undefined) return;
    if (!record.known) {
      record.known = true;
      this.isUrgent = true;
    }
    record.raise(time, logical);
  }

  /** The same, by the row's stamp. */
  acknowledgedStamp(id: NodeId, stamp: Stamp): void {
    this.acknowledged(id, stampTime(stamp), stampLogical(stamp));
  }

  /** Whether an actor is known as the disk of a member. */
  isOfMember(actor: number): boolean {
    for (const record of this.#records.values()) if (record.known && record.actor === actor) return true;
    return false;
  }

  /**
   * A row came that holds values of these writes. Siblings are durable where they were made before anybody else is
   * sent them, so the disk of a member whose actor made one has come as far. Stored with the row: should that disk
   * forget it, its node must not go on as the same actor (`sibling-composer.ts`).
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

  /** Stores the records that changed, with the next batch, and throws away those of members that are gone. */
  store(replica: Replica): void {
    this.isUrgent = false;
    for (const id of this.#dropped) {
      this.#dropped.delete(id);
      replica.note(noteKey(id), undefined, {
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
      replica.note(noteKey(id), noteOf(record), {
        stored: (error?: CodedError) => {
          if (error !== undefined) record.dirty = true;
        },
      });
    }
  }
}
