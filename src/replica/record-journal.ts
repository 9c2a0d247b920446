/**
 * Stores an acceptor's consensus records as a journal with checkpoints (formats: `record-entries.ts`).
 *
 * A write batch gets one journal entry with the records that were accepted or truncated since the last. Within a few
 * seconds of the first change, a batch carries a checkpoint instead: it rewrites the pages that changed and deletes
 * the whole journal, atomically. A large record gets a slot entry of its own, which checkpoints leave in place,
 * unless its rows are already stored as pieces (`record-pieces.ts`). A node that stops moves all records to slot
 * entries, so that release 0.2.0 can take over its data.
 *
 * Pages and slot entries are encoded when their batch is submitted. No other batch is in flight then, so every
 * record in memory is either durable or part of that batch. Nothing is written to storage that a restart would lose.
 */

import type { ByteString } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import type { Storage, StorageWrite } from '../ports/storage.ts';
import { SLOT_COUNT } from '../ring/slots.ts';
import {
  type ConsensusRecord,
  compareRecords,
  oldestRowTime,
  type RecordId,
  recordBytes,
  withoutRows,
} from './consensus-record.ts';
import { DirtyPages, PAGE_SLOTS, pageOf } from './dirty-pages.ts';
import type { LatestRecords } from './latest-records.ts';
import { inNamespace, type LoadCallback, loadEntries } from './load-entries.ts';
import type { MetadataStore } from './metadata-store.ts';
import type { RecordBundle } from './record-bundle.ts';
import {
  CHECKPOINT_PREFIX,
  decodeEntry,
  EntryWriter,
  encodeSlotEntry,
  JOURNAL_MARKER,
  JOURNAL_PREFIX,
  journalKey,
  mergeStored,
  numberedKey,
  numberOfKey,
  PIECE_PREFIX,
  RECORD_PREFIXES,
  SLOT_ENTRY_PREFIX,
} from './record-entries.ts';
import { RecordPieces } from './record-pieces.ts';
import type { StoredWaiter, WriteBatch } from './write-batch.ts';

/** The time from the first change to its checkpoint grows with the pages to write, from 0.2 s to about 3 s. */
const checkpointDelayMs = { least: 200, perPage: 10 };

/** Larger records get a slot entry. The limit is lower for pages, which are rewritten whenever a slot changes. */
const inlineBytesMax = { journal: 8192, page: 1024 };

interface SlotEntry extends RecordId {
  readonly hasRows: boolean;
}

/** The content of a slot entry, or `unknown` if it may or may not exist. */
type SlotEntryState = SlotEntry | 'unknown';

export class RecordJournal {
  readonly pieces: RecordPieces;

  readonly #metadata: MetadataStore;
  readonly #namespace: ByteString;
  readonly #source: LatestRecords;
  #mode: 'loading' | 'durable' | 'volatile' = 'loading';
  /** The next journal entry. Its buffer alternates with that of the batch in flight. */
  #open: EntryWriter = new EntryWriter();
  #submitted: EntryWriter = new EntryWriter();
  /** The open write batch, if the journal has joined it. */
  #joined: WriteBatch | undefined = undefined;
  /** The slots whose slot entry the next batch may have to write or delete. */
  readonly #changed: Set<number> = new Set();
  /** Each checkpoint restarts the sequence, so that storage sees few distinct keys. Damaged entries lie below it. */
  #firstSequence = 0;
  #nextSequence = 0;
  /** Caches the keys from `#firstSequence` on. */
  readonly #keys: ByteString[] = [];
  /** The keys of the journal entries that may be in storage. */
  #entryKeys: ByteString[] = [];
  readonly #slotEntries: Map<number, SlotEntryState> = new Map();
  #dirtyPages: DirtyPages = new DirtyPages();
  /** The pages of the checkpoint in flight. */
  #checkpointPages: DirtyPages | undefined = undefined;
  /** The pieces that it deletes. */
  #checkpointPieces: readonly ByteString[] = [];
  /** The first tick that found a dirty page since the last checkpoint, in monotonic milliseconds. */
  #dirtySince: number | undefined = undefined;
  #isCheckpointDue = false;
  /** `JOURNAL_MARKER` is known to be stored. Otherwise every batch is a checkpoint, which writes it. */
  #hasMarker = false;
  #isWritingMarker = false;
  #isStopping = false;
  /** The slot entries that the batch in flight changes, each with its state if the batch fails. */
  #undo: [slot: number, state: SlotEntryState][] = [];

  /** @param namespace see `inNamespace` */
  constructor(metadata: MetadataStore, source: LatestRecords, namespace: ByteString) {
    this.#namespace = namespace;
    this.#metadata = metadata;
    this.#source = source;
    this.pieces = new RecordPieces({
      metadata,
      namespace,
      active: (slot) => source.active(slot),
      markDirty: (slot) => this.markDirty(slot),
    });
  }

  /**
   * Reads the latest record of each slot. Damaged entries are left in place: they must stay until the node has
   * recorded the loss (`Replica.foundDamaged`).
   */
  load(storage: Storage, found: (slot: number, record: ConsensusRecord) => void, done: LoadCallback): void {
    const records: Map<number, ConsensusRecord> = new Map();
    const pieces: Map<ByteString, Uint8Array> = new Map();
    const load = (key: ByteString, value: Uint8Array): boolean => {
      // A damaged piece is a loss only if a record names it.
      if (key.startsWith(PIECE_PREFIX)) {
        pieces.set(key, value);
        this.pieces.found(key);
        return true;
      }
      if (key === JOURNAL_MARKER.key) {
        this.#hasMarker = true;
        return true;
      }
      const isJournal = key.startsWith(JOURNAL_PREFIX);
      if (isJournal) this.#nextSequence = numberOfKey(JOURNAL_PREFIX, key) + 1;
      const isObsolete = !this.#hasMarker && !key.startsWith(SLOT_ENTRY_PREFIX);
      const decoded = decodeEntry(key, value, (piece) => pieces.get(piece));
      if (decoded === undefined) return false;
      if (isJournal) this.#entryKeys.push(key);
      for (const [slot, record] of decoded) {
        if (key.startsWith(SLOT_ENTRY_PREFIX)) this.#slotEntries.set(slot, slotEntryOf(record));
        if (isObsolete || !key.startsWith(CHECKPOINT_PREFIX)) this.markDirty(slot);
        if (isObsolete) continue;
        const other = records.get(slot);
        const merged = mergeStored(record, other);
        records.set(slot, merged);
        for (const each of [record, other])
          if (each !== undefined && each.rows !== merged.rows) this.retire(slot, each);
      }
      return true;
    };
    loadEntries(storage, this.#namespace, [PIECE_PREFIX, ...RECORD_PREFIXES], load, (areRead, damaged) => {
      this.#firstSequence = this.#nextSequence;
      this.#mode = storage.durable ? 'durable' : 'volatile';
      this.pieces.isDurable = storage.durable;
      for (const [slot, record] of records) found(slot, record);
      done(areRead, damaged);
    });
  }

  /**
   * Stores a new bundle with the open write batch. The source must have it by the time that the batch is submitted.
   * @param encoded see `ConsensusLog.accept`
   * @returns that batch, or the reason why it takes no more writes
   */
  append({ slots, records }: RecordBundle, encoded: Uint8Array | undefined): WriteBatch | CodedError {
    if (this.#mode === 'loading') return new CodedError('unavailable', 'fail', 'the node is starting');
    const writeBatch = this.#join();
    if (writeBatch instanceof CodedError) return writeBatch;
    const isInline = encoded !== undefined && (slots.length > 1 || encoded.length <= inlineBytesMax.journal);
    if (encoded !== undefined) writeBatch.bytes += encoded.length;
    else
      for (const record of records)
        writeBatch.bytes += recordBytes(this.pieces.split(record!)?.rest ?? record!);
    if (this.#mode === 'volatile') return writeBatch;
    if (isInline) this.#open.encodedRecords(encoded);
    for (const slot of slots) {
      if (!isInline) this.#changed.add(slot);
      this.markDirty(slot);
    }
    return writeBatch;
  }

  /** Adds the truncation of a record to the next journal entry, without starting a write batch for it. */
  truncate(slot: number, record: ConsensusRecord): void {
    this.retire(slot, record);
    if (this.#mode === 'volatile') return;
    if (this.#slotEntries.size > 0 && this.#slotEntries.has(slot)) this.#changed.add(slot);
    else this.#open.truncated(slot, record, '');
  }

  /** Adds the slot to the next checkpoint. */
  markDirty(slot: number): void {
    if (this.#mode !== 'volatile') this.#dirtyPages.add(pageOf(slot), Number.POSITIVE_INFINITY);
  }

  /** Records that memory no longer holds the rows of `record`. Storage does until the next checkpoint. */
  retire(slot: number, record: ConsensusRecord): void {
    this.pieces.release(record);
    if (this.#mode !== 'volatile') this.#dirtyPages.add(pageOf(slot), oldestRowTime(record));
  }

  /**
   * Returns a lower bound on the time of retired rows in the slot, or Infinity. A restart finds them if the entry
   * that replaces them is not written yet, or is damaged.
   */
  oldestRetiredTime(slot: number): number {
    const page = pageOf(slot);
    return Math.min(this.#dirtyPages.oldestTime(page), this.#checkpointPages?.oldestTime(page) ?? Infinity);
  }

  /** Has the next checkpoint rewrite everything, because storage may have lost entries. */
  distrustStorage(): void {
    for (const slot of this.#slotEntries.keys()) this.#slotEntries.set(slot, 'unknown');
    for (const undo of this.#undo) undo[1] = 'unknown';
    this.#hasMarker = this.#isWritingMarker = false;
    this.pieces.clear();
    this.#markAllDirty();
  }

  /** Moves all records to slot entries with the open write batch, and stores later ones there too. */
  stop(): void {
    if (this.#mode !== 'durable') return;
    this.#isStopping = true;
    this.#markAllDirty();
    if (this.#hasMarker || this.#dirtyPages.pages.length > 0) this.#join();
  }

  #markAllDirty(): void {
    for (let slot = 0; slot < SLOT_COUNT; slot++)
      if (this.#source.ballotOf(slot) !== undefined) this.markDirty(slot);
  }

  /** Starts a checkpoint when one is due. */
  tick(now: number): void {
    this.pieces.tick(now);
    if (this.#mode !== 'durable' || this.#dirtyPages.pages.length === 0) return;
    this.#dirtySince ??= now;
    const { least, perPage } = checkpointDelayMs;
    if (now < this.#dirtySince + least + perPage * this.#dirtyPages.pages.length) return;
    this.#isCheckpointDue = true;
    this.#join();
  }

  #join(): WriteBatch | CodedError {
    const writeBatch = this.#metadata.openBatch();
    if (writeBatch instanceof CodedError || writeBatch === this.#joined) return writeBatch;
    this.#joined = writeBatch;
    writeBatch.journals.push(this.#addWrites);
    writeBatch.waiters.push(this.#waiter);
    return writeBatch;
  }

  readonly #addWrites = (writes: StorageWrite[]): void => {
    this.#joined = undefined;
    if (this.#mode === 'volatile') return;
    const first = writes.length;
    const writer = this.#open;
    this.#open = this.#submitted;
    this.#open.clear();
    this.#submitted = writer;
    if (this.#isCheckpointDue || this.#isStopping || !this.#hasMarker) this.#addCheckpoint(writer, writes);
    else this.#addJournalEntry(writer, writes);
    if (this.#changed.size > 0) this.#changed.clear();
    for (let at = first; this.#namespace !== '' && at < writes.length; at++)
      writes[at] = { key: inNamespace(this.#namespace, writes[at]!.key), value: writes[at]!.value };
  };

  #addJournalEntry(writer: EntryWriter, writes: StorageWrite[]): void {
    if (this.#changed.size > 0)
      for (const slot of this.#changed) this.#addSlot(slot, inlineBytesMax.journal, writer, writes);
    const value = writer.end();
    if (value === undefined) return;
    const index = this.#nextSequence - this.#firstSequence;
    this.#keys[index] ??= journalKey(this.#nextSequence);
    this.#nextSequence++;
    const key = this.#keys[index];
    this.#entryKeys.push(key);
    writes.push({ key, value });
  }

  #addCheckpoint(writer: EntryWriter, writes: StorageWrite[]): void {
    writer.clear();
    if (this.#isStopping) this.pieces.clear();
    this.#checkpointPieces = this.pieces.obsoleteKeys.splice(0);
    this.#checkpointPages = this.#dirtyPages;
    this.#dirtyPages = new DirtyPages();
    this.#dirtySince = undefined;
    this.#isCheckpointDue = false;
    const bytesMax = this.#isStopping ? -1 : inlineBytesMax.page;
    for (const page of this.#checkpointPages.pages) {
      for (let slot = page * PAGE_SLOTS; slot < (page + 1) * PAGE_SLOTS; slot++)
        if (!this.#addSlot(slot, bytesMax, writer, writes)) this.#deleteSlotEntry(slot, writes);
      writes.push({ key: numberedKey(CHECKPOINT_PREFIX, page), value: writer.end() });
    }
    for (const key of [...this.#entryKeys, ...this.#checkpointPieces]) writes.push({ key, value: undefined });
    this.#isWritingMarker = !this.#hasMarker && !this.#isStopping;
    if (this.#isStopping) writes.push({ key: JOURNAL_MARKER.key, value: undefined });
    else if (this.#isWritingMarker) writes.push(JOURNAL_MARKER);
  }

  /** Adds the slot's record to the entry that is being encoded, or to its slot entry. False if it has none. */
  #addSlot(slot: number, bytesMax: number, writer: EntryWriter, writes: StorageWrite[]): boolean {
    const active = this.#source.active(slot);
    const id = active ?? this.#source.truncated(slot);
    if (id === undefined) return false;
    const hasRows = active !== undefined && active.rows.length > 0;
    const { receipts } = id;
    const split = hasRows ? this.pieces.split(active) : undefined;
    // Only the record's receipts add much to the entry, and it is usually truncated within a second.
    if (split !== undefined) {
      writer.withPieces(slot, split.rest, split.pieceKeys);
      this.#deleteSlotEntry(slot, writes);
      return true;
    }
    if ((hasRows ? recordBytes(active) : receipts.length) > bytesMax) {
      this.#putSlotEntry(slot, active ?? withoutRows(id), writes);
      return true;
    }
    if (hasRows || (active?.flushes.length ?? 0) > 0) writer.record(slot, active!);
    else writer.truncated(slot, id, receipts);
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
        const failed = this.#checkpointPages;
        if (failed !== undefined) this.pieces.obsoleteKeys.push(...this.#checkpointPieces);
        for (const page of failed?.pages ?? []) this.#dirtyPages.add(page, failed!.oldestTime(page));
      } else if (this.#checkpointPages !== undefined) {
        this.#entryKeys = [];
        this.#nextSequence = this.#firstSequence;
        this.#hasMarker ||= this.#isWritingMarker;
      }
      this.#checkpointPages = undefined;
      if (this.#undo.length > 0) this.#undo = [];
    },
  };
}

function slotEntryOf({ ballot, number, rows }: ConsensusRecord): SlotEntry {
  return { ballot, number, hasRows: rows.length > 0 };
}
