/**
 * Finds each slot's highest consensus record among all members. They send their entries as stored, one page at a time, so
 * a sender keeps no state and may restart at any point.
 */

import { type ByteReader, type ByteString, bytesOf } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { observeTimestamp } from '../../../node/cluster/identity/timestamps.ts';
import type { Link } from '../../../node/cluster/peers/links.ts';
import type { MigrationContext } from '../../../node/services/migration/migration.ts';
import { PAGE_BYTES, type Storage, type StorageEntry } from '../../../ports/storage.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { type FlushMark, FlushMarks, flushMark, readFlushMarks } from '../../../replica/flush-marks.ts';
import { databaseOf, databaseSlot } from '../../../ring/databases.ts';
import { SLOT_COUNT } from '../../../ring/slots.ts';
import { rowKeySlot } from '../../../rows/key.ts';
import { TIMESTAMP_BYTES } from '../../../rows/row.ts';
import { writeFamilyHeader } from '../../../wire/messages.ts';
import { UPGRADE_FETCH, UPGRADE_PAGE } from '../messages.ts';
import { ENTRY_RANGES, EntryDecoder, type SlotRecord, supersedes } from './slot-records.ts';

const pageEntriesMax = 4096;
const askAgainMs = 1000;

/** The progress of reading one member's entries. */
interface Cursor {
  readonly member: NodeId;
  readonly decoder: EntryDecoder;
  /** An index into `ENTRY_RANGES`, and the next key suffix in that range. */
  range: number;
  from: ByteString;
  /** Identifies the request for this position. */
  id: number;
  askedAt: number;
}

export class RecordExchange {
  /** The keys of this node's entries that have been read. */
  readonly ownKeys: ByteString[] = [];
  readonly #context: MigrationContext;
  readonly #storage: Storage;
  readonly #cursors: Map<NodeId, Cursor> = new Map();
  /** By slot and site, since each site has logs of its own. */
  readonly #highest: Map<string, SlotRecord> = new Map();

  constructor(context: MigrationContext, storage: Storage) {
    this.#context = context;
    this.#storage = storage;
  }

  /** Starts or continues reading a member's entries. Call it repeatedly, until it returns true. */
  read(member: NodeId): boolean {
    // Ids start at the boot id, so that a reply to an earlier run is ignored.
    const cursor = this.#cursors.get(member) ?? {
      member,
      decoder: new EntryDecoder(),
      range: 0,
      from: '',
      id: this.#context.links.bootId,
      askedAt: Number.NEGATIVE_INFINITY,
    };
    this.#cursors.set(member, cursor);
    if (this.#context.now() - cursor.askedAt >= askAgainMs) this.#ask(cursor);
    return cursor.range === ENTRY_RANGES.length;
  }

  #ask(cursor: Cursor): void {
    const { self, links, now } = this.#context;
    const { member, range, from, id } = cursor;
    if (range === ENTRY_RANGES.length) return;
    cursor.askedAt = now();
    if (member === self) this.#readPage(range, from, (entries) => this.#addPage(member, id, entries));
    const writer = links.writerTo(member);
    if (writer === undefined) return;
    writeFamilyHeader(writer, UPGRADE_FETCH, id);
    writer.u8(range);
    writer.text(from);
  }

  /** Does not call `done` if storage fails. The page is then requested again. */
  #readPage(range: number, from: ByteString, done: (entries: readonly StorageEntry[]) => void): void {
    const prefix = ENTRY_RANGES[range]?.prefix;
    if (prefix === undefined) throw new CodedError('protocol', 'none', `unknown range ${range}`);
    const query = {
      from: prefix + from,
      to: `${prefix}\xff\xff`,
      limit: pageEntriesMax,
      bytesMax: PAGE_BYTES,
    };
    this.#storage.range(query, (error, entries) => {
      if (error === undefined) done(entries);
      else this.#context.log.write('alarm', 'upgrade-stalled', { reason: error.message });
    });
  }

  onFetch(link: Link, id: number, range: number, from: ByteString): void {
    const { links, identity, replica } = this.#context;
    this.#readPage(range, from, (entries) => {
      const writer = links.writer(link);
      if (writer === undefined) return;
      writeFamilyHeader(writer, UPGRADE_PAGE, id);
      writer.raw(identity.highest());
      replica.flushes.write(writer);
      writer.u32(entries.length);
      for (const { key, value } of entries) {
        writer.text(key);
        writer.blob(value);
      }
    });
  }

  onPage(link: Link, id: number, reader: ByteReader): void {
    observeTimestamp(this.#context, reader.raw(TIMESTAMP_BYTES));
    this.#adoptFlushes([flushMark(reader.raw(TIMESTAMP_BYTES), undefined), ...readFlushMarks(reader)]);
    const entries: StorageEntry[] = [];
    for (let left = reader.u32(); left > 0; left--)
      entries.push({ key: reader.text(), value: reader.blob() });
    this.#addPage(link.member.id, id, entries);
  }

  #adoptFlushes(marks: readonly FlushMark[]): void {
    for (const { mark } of marks) this.#context.identity.observe(bytesOf(mark));
    this.#context.replica.flushes.add(marks);
  }

  #addPage(member: NodeId, id: number, entries: readonly StorageEntry[]): void {
    const { self, topology, log } = this.#context;
    const cursor = this.#cursors.get(member);
    const range = cursor && ENTRY_RANGES[cursor.range];
    if (cursor?.id !== id || range === undefined) return;
    const site = range.lane === '' ? '' : topology.siteOf(member);
    for (const entry of entries) {
      if (member === self) this.ownKeys.push(entry.key);
      try {
        for (const record of cursor.decoder.decode(range, entry)) this.#add(`${record.slot} ${site}`, record);
      } catch (error) {
        if (!(error instanceof CodedError)) throw error;
        const meaning = 'a consensus record is unreadable; the copies of the other replicas are used';
        log.write('alarm', 'upgrade-record-damaged', { member, meaning });
      }
    }
    const last = entries.at(-1);
    if (last === undefined) cursor.range++;
    cursor.from = last === undefined ? '' : `${last.key.slice(range.prefix.length)}\0`;
    cursor.id = (id + 1) >>> 0;
    this.#ask(cursor);
  }

  #add(name: string, record: SlotRecord): void {
    this.#adoptFlushes(record.flushes);
    if (supersedes(record, this.#highest.get(name))) this.#highest.set(name, record);
  }

  /**
   * Returns the rows of the highest records that this node replicates. A record of slot 0 may hold rows of any slot. Rows
   * that were computed before the latest flush are left out: they were either flushed or never committed.
   */
  ownRows(): StorageEntry[] {
    const { self, topology, replica } = this.#context;
    const slotsPerPartition = SLOT_COUNT / topology.partitionCount;
    return [...this.#highest.values()].flatMap(({ slot, flushes, rows }) => {
      const known = FlushMarks.from(flushes);
      const isOutdated = (key: ByteString, database = databaseOf(key, 2)): boolean =>
        (database === 0 || databaseSlot(database) === slot) && replica.flushes.isAbove(key, known.of(key));
      return rows.filter(
        ({ key }) =>
          topology.isHolder(Math.floor(rowKeySlot(key) / slotsPerPartition), self) && !isOutdated(key),
      );
    });
  }
}
