/**
 * Stores an acceptor's consensus records as a journal with checkpoints (formats: `record-entries.ts`).
 *
 * A write batch gets one journal entry with the current record of every slot that changed. Within a second of
 * the first change, a batch carries a checkpoint instead: it rewrites the pages that changed and deletes the whole
 * journal, atomically. A large record gets a slot entry of its own, which checkpoints leave in place. A node that
 * stops moves all records to slot entries, so that release 0.2.0 can take over its data.
 *
 * Entries are encoded when their batch is submitted. No other batch is in flight then, so every record in
 * memory is either durable or part of that batch. Nothing is written to storage that a restart would lose.
 */

import { type ByteString, ByteWriter } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import type { Storage, StorageWrite } from '../ports/storage.ts';
import { SLOT_COUNT } from '../ring/slots.ts';
import {
  type ConsensusRecord,
  compareRecords,
  oldestRowTime,
  type RecordId,
  recordBytes,
  type TruncatedRecord,
  withoutRows,
} from './consensus-record.ts';
import { type LoadCallback, loadEntries } from './load-entries.ts';
import type { MetadataStore } from './metadata-store.ts';
import {
  CHECKPOINT_PREFIX,
  decodeEntry,
  EntryWriter,
  encodeSlotEntry,
  JOURNAL_MARKER,
  JOURNAL_PREFIX,
  journalKey,
  numberedKey,
  numberOfKey,
  RECORD_PREFIXES,
  replaces,
  SLOT_ENTRY_PREFIX,
} from './record-entries.ts';
import type { StoredWaiter, WriteBatch } from './write-batch.ts';

/** The current records in memory. A slot's `active` record takes precedence. */
export interface RecordSource {
  active(slot: number): ConsensusRecord | undefined;
  quiescent(slot: number): TruncatedRecord | undefined;
}

const pageSlots = 64;

/** The time from the first change to its checkpoint grows with the pages to write, from 0.2 s to about 1 s. */
const checkpointDelayMs = { least: 200, perPage: 3 };

/** Larger records get a slot entry. The limit is lower for pages, which are rewritten whenever a slot changes. */
const inlineBytesMax = { journal: 8192, page: 1024 };

/** A larger encoding buffer is not kept for the next batch. */
const bufferBytesMax = 1024 * 1024;

interface SlotEntry extends RecordId {
  readonly hasRows: boolean;
}

/** The content of a slot entry, or `unknown` if it may or may not exist. */
type SlotEntryState = SlotEntry | 'unknown';

export class RecordJournal {
  readonly #metadata: MetadataStore;
  readonly #source: RecordSource;
  #mode: 'loading' | 'durable' | 'volatile' = 'loading';
  #buffer: ByteWriter = new ByteWriter();
  /** The open write batch, if the journal has joined it. */
  #joined: WriteBatch | undefined = undefined;
  /** The slots for the next journal entry, as a list and as flags. */
  #changed: number[] = [];
  readonly #isChanged: Uint8Array = new Uint8Array(SLOT_COUNT);
  #nextSequence = 0;
  /** The keys of the journal entries that may be in storage. */
  #entryKeys: ByteString[] = [];
  readonly #slotEntries: Map<number, SlotEntryState> = new Map();
  /**
   * The pages that changed since the last checkpoint. Each maps to the time of the oldest row that storage still
   * holds in a record that is gone from memory, or Infinity.
   */
  #dirtyPages: Map<number, number> = new Map();
  /** The same for the checkpoint in flight. */
  #checkpointPages: ReadonlyMap<number, number> | undefined = undefined;
  /** The first tick that found a dirty page since the last checkpoint, in monotonic milliseconds. */
  #dirtySince: number | undefined = undefined;
  #isCheckpointDue = false;
  /** `JOURNAL_MARKER` is known to be stored. Otherwise every batch is a checkpoint, which writes it. */
  #hasMarker = false;
  #isWritingMarker = false;
  #isStopping = false;
  /** The slot entries that the batch in flight changes, each with its state if the batch fails. */
  #undo: [slot: number, state: SlotEntryState][] = [];

  constructor(metadata: MetadataStore, source: RecordSource) {
    this.#metadata = metadata;
    this.#source = source;
  }

  /**
   * Reads the latest record of each slot. Damaged entries are left in place: they must stay until the node has
   * recorded the loss (`Replica.foundDamaged`).
   */
  load(storage: Storage, found: (slot: number, record: ConsensusRecord) => void, done: LoadCallback): void {
    const records: Map<number, ConsensusRecord> = new Map();
    const load = (key: ByteString, value: Uint8Array): boolean => {
      if (key === JOURNAL_MARKER.key) {
        this.#hasMarker = true;
        return true;
      }
      const isJournal = key.startsWith(JOURNAL_PREFIX);
      if (isJournal) this.#nextSequence = numberOfKey(JOURNAL_PREFIX, key) + 1;
      const isObsolete = !this.#hasMarker && !key.startsWith(SLOT_ENTRY_PREFIX);
      const decoded = decodeEntry(key, value);
      if (decoded === undefined) return false;
      if (isJournal) this.#entryKeys.push(key);
      for (const [slot, record] of decoded) {
        if (key.startsWith(SLOT_ENTRY_PREFIX)) this.#slotEntries.set(slot, slotEntryOf(record));
        if (isObsolete || !key.startsWith(CHECKPOINT_PREFIX)) this.markDirty(slot);
        if (isObsolete) continue;
        const other = records.get(slot);
        if (replaces(record, other)) records.set(slot, record);
        if (other !== undefined) this.retire(slot, records.get(slot) === record ? other : record);
      }
      return true;
    };
    loadEntries(storage, RECORD_PREFIXES, load, (areRead, damaged) => {
      this.#mode = storage.durable ? 'durable' : 'volatile';
      for (const [slot, record] of records) found(slot, record);
      done(areRead, damaged);
    });
  }

  /**
   * Stores the slot's new record with the open write batch. The source must return it by the time that the batch
   * is submitted.
   * @returns that batch, or the reason why it takes no more writes
   */
  append(slot: number, record: ConsensusRecord): WriteBatch | CodedError {
    if (this.#mode === 'loading') return new CodedError('unavailable', 'fail', 'the node is starting');
    const writeBatch = this.#join();
    if (writeBatch instanceof CodedError) return writeBatch;
    writeBatch.bytes += recordBytes(record);
    this.markChanged(slot);
    return writeBatch;
  }

  /** Adds the slot to the next journal entry, without starting a write batch for it. */
  markChanged(slot: number): void {
    if (this.#mode !== 'durable' || this.#isChanged[slot] === 1) return;
    this.#isChanged[slot] = 1;
    this.#changed.push(slot);
    this.markDirty(slot);
  }

  /** Adds the slot to the next checkpoint. */
  markDirty(slot: number): void {
    this.#lowerPageTime(pageOf(slot), Number.POSITIVE_INFINITY);
  }

  /** Records that memory no longer holds the rows of `record`. Storage does until the next checkpoint. */
  retire(slot: number, record: ConsensusRecord): void {
    if (this.#mode !== 'volatile') this.#lowerPageTime(pageOf(slot), oldestRowTime(record));
  }

  #lowerPageTime(page: number, time: number): void {
    if (this.#mode === 'volatile') return;
    const known = this.#dirtyPages.get(page);
    if (known === undefined || time < known) this.#dirtyPages.set(page, time);
  }

  /**
   * Returns a lower bound on the time of retired rows in the slot, or Infinity. A restart finds them if the entry
   * that replaces them is not written yet, or is damaged.
   */
  oldestRetiredTime(slot: number): number {
    const page = pageOf(slot);
    return Math.min(this.#dirtyPages.get(page) ?? Infinity, this.#checkpointPages?.get(page) ?? Infinity);
  }

  /** Has the next checkpoint rewrite everything, because storage may have lost entries. */
  distrustStorage(): void {
    for (const slot of this.#slotEntries.keys()) this.#slotEntries.set(slot, 'unknown');
    for (const undo of this.#undo) undo[1] = 'unknown';
    this.#hasMarker = this.#isWritingMarker = false;
    this.#markAllDirty();
  }

  /** Moves all records to slot entries with the open write batch, and stores later ones there too. */
  stop(): void {
    if (this.#mode !== 'durable') return;
    this.#isStopping = true;
    this.#markAllDirty();
    if (this.#hasMarker || this.#dirtyPages.size > 0) this.#join();
  }

  #markAllDirty(): void {
    for (let slot = 0; slot < SLOT_COUNT; slot++)
      if ((this.#source.active(slot) ?? this.#source.quiescent(slot)) !== undefined) this.markDirty(slot);
  }

  /** Starts a checkpoint when one is due. */
  tick(now: number): void {
    if (this.#mode !== 'durable' || this.#dirtyPages.size === 0) return;
    this.#dirtySince ??= now;
    const { least, perPage } = checkpointDelayMs;
    if (now < this.#dirtySince + least + perPage * this.#dirtyPages.size) return;
    this.#isCheckpointDue = true;
    this.#join();
  }

  #join(): WriteBatch | CodedError {
    const writeBatch = this.#metadata.openBatch();
    if (writeBatch instanceof CodedError || writeBatch === this.#joined) return writeBatch;
    this.#joined = writeBatch;
    writeBatch.addWrites = this.#addWrites;
    writeBatch.waiters.push(this.#waiter);
    return writeBatch;
  }

  readonly #addWrites = (writes: StorageWrite[]): void => {
    const changed = this.#changed;
    for (const slot of changed) this.#isChanged[slot] = 0;
    this.#changed = [];
    this.#joined = undefined;
    if (this.#buffer.bytes.length > bufferBytesMax) this.#buffer = new ByteWriter();
    this.#buffer.clear();
    const writer = new EntryWriter(this.#buffer);
    if (this.#mode === 'volatile') return;
    if (this.#isCheckpointDue || this.#isStopping || !this.#hasMarker) this.#addCheckpoint(writer, writes);
    else this.#addJournalEntry(changed, writer, writes);
  };

  #addJournalEntry(slots: readonly number[], writer: EntryWriter, writes: StorageWrite[]): void {
    for (const slot of slots) this.#addSlot(slot, inlineBytesMax.journal, writer, writes);
    const value = writer.end();
    if (value === undefined) return;
    const key = journalKey(this.#nextSequence++);
    this.#entryKeys.push(key);
    writes.push({ key, value });
  }

  #addCheckpoint(writer: EntryWriter, writes: StorageWrite[]): void {
    this.#checkpointPages = this.#dirtyPages;
    this.#dirtyPages = new Map();
    this.#dirtySince = undefined;
    this.#isCheckpointDue = false;
    const bytesMax = this.#isStopping ? -1 : inlineBytesMax.page;
    for (const page of this.#checkpointPages.keys()) {
      for (let slot = page * pageSlots; slot < (page + 1) * pageSlots; slot++)
        if (!this.#addSlot(slot, bytesMax, writer, writes)) this.#deleteSlotEntry(slot, writes);
      writes.push({ key: numberedKey(CHECKPOINT_PREFIX, page), value: writer.end() });
    }
    for (const key of this.#entryKeys) writes.push({ key, value: undefined });
    this.#isWritingMarker = !this.#hasMarker && !this.#isStopping;
    if (this.#isStopping) writes.push({ key: JOURNAL_MARKER.key, value: undefined });
    else if (this.#isWritingMarker) writes.push(JOURNAL_MARKER);
  }

  /** Adds the slot's record to the entry that is being encoded, or to its slot entry. False if it has none. */
  #addSlot(slot: number, bytesMax: number, writer: EntryWriter, writes: StorageWrite[]): boolean {
    const active = this.#source.active(slot);
    const quiescent = active === undefined ? this.#source.quiescent(slot) : undefined;
    if (active !== undefined && recordBytes(active) <= bytesMax) writer.record(slot, active);
    else if (quiescent !== undefined && quiescent.receipts.length <= bytesMax)
      writer.truncated(slot, quiescent);
    else {
      const record = active ?? (quiescent && withoutRows(quiescent));
      if (record !== undefined) this.#putSlotEntry(slot, record, writes);
      return record !== undefined;
    }
    this.#deleteSlotEntry(slot, writes);
    return true;
  }

  #putSlotEntry(slot: number, record: ConsensusRecord, writes: StorageWrite[]): void {
    const stored = this.#slotEntries.get(slot) ?? 'unknown';
    const entry = slotEntryOf(record);
    if (stored !== 'unknown' && stored.hasRows === entry.hasRows && compareRecords(stored, entry) === 0)
      return;
    this.#undo.push([slot, stored]);
    this.#slotEntries.set(slot, entry);
    writes.push({ key: numberedKey(SLOT_ENTRY_PREFIX, slot), value: encodeSlotEntry(record) });
  }

  #deleteSlotEntry(slot: number, writes: StorageWrite[]): void {
    if (this.#slotEntries.size === 0 || !this.#slotEntries.delete(slot)) return;
    // A batch that is reported as failed may have been stored after all.
    this.#undo.push([slot, 'unknown']);
    writes.push({ key: numberedKey(SLOT_ENTRY_PREFIX, slot), value: undefined });
  }

  readonly #waiter: StoredWaiter = {
    stored: (error) => {
      if (error !== undefined) {
        for (const [slot, state] of this.#undo) this.#slotEntries.set(slot, state);
        for (const [page, time] of this.#checkpointPages ?? []) this.#lowerPageTime(page, time);
      } else if (this.#checkpointPages !== undefined) {
        this.#entryKeys = [];
        this.#hasMarker ||= this.#isWritingMarker;
      }
      this.#checkpointPages = undefined;
      if (this.#undo.length > 0) this.#undo = [];
    },
  };
}

function pageOf(slot: number): number {
  return Math.floor(slot / pageSlots);
}

function slotEntryOf({ ballot, number, rows }: ConsensusRecord): SlotEntry {
  return { ballot, number, hasRows: rows.size > 0 };
}
