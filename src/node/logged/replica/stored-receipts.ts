/**
 * Keeps the replies in receipts out of a replica's stored checkpoints, which are rewritten several times a second. The first
 * checkpoint that has a receipt writes the reply to a record of its own, and the first that lacks it deletes that record.
 *
 * The checkpoint itself holds a *reference*: the same receipts with the status `unkept`, at eight bytes for each request. If
 * the record turns out to be unreadable, the node therefore still knows that the request has run. It answers a retry with an
 * unknown outcome instead of running the write twice.
 */

import { ByteReader, type ByteString, ByteWriter } from '../../../base/bytes.ts';
import { withChecksum } from '../../../base/checksummed-record.ts';
import type { StorageWrite } from '../../../ports/storage.ts';
import { type Answered, readResult, writeResult } from '../messages.ts';
import type { Receipts } from './entry.ts';

/** Results up to this size stay in the checkpoint, because the key of a separate record would cost more. */
const inlineBytesMax = 32;

/** A checkpoint holds only receipts that are still needed, so it omits the acknowledgements by which others were dropped. */
const answeredNone: Answered = { floor: 0, open: [] };

interface ReceiptRecord {
  readonly results: Uint8Array;
  readonly reference: Receipts;
}

export class StoredReceipts {
  readonly #keyOf: (receipts: Receipts) => ByteString;
  /** The records that the checkpoint on the disk refers to. `#writing` holds those of the checkpoint in flight. */
  #stored: ReadonlyMap<ByteString, ReceiptRecord> = new Map();
  #writing: ReadonlyMap<ByteString, ReceiptRecord> = this.#stored;

  constructor(keyOf: (receipts: Receipts) => ByteString) {
    this.#keyOf = keyOf;
  }

  /** Returns the receipts of a stored checkpoint, with their replies. */
  load(found: readonly Receipts[], read: (key: ByteString) => Uint8Array | null | undefined): Receipts[] {
    const records: Map<ByteString, ReceiptRecord> = new Map();
    this.#stored = this.#writing = records;
    const keys = this.#keysOf(found);
    return found.map((reference, at) => {
      const key = keys[at]!;
      const results = read(key);
      if (!results) return reference;
      records.set(key, { results, reference });
      return { ...reference, results };
    });
  }

  /** Call it for every write batch. It discards the records of a failed write, which `written` would otherwise take for stored. */
  beginWrite(): void {
    this.#writing = this.#stored;
  }

  /** Adds the new records and the deletions to a write batch. Returns what the checkpoint must hold in place of `receipts`. */
  write(writes: StorageWrite[], receipts: readonly Receipts[]): Receipts[] {
    const records: Map<ByteString, ReceiptRecord> = new Map();
    const keys = this.#keysOf(receipts);
    const references = receipts.map((each, at) => {
      const { results } = each;
      if (results.length <= inlineBytesMax) return { ...each, ...answeredNone };
      const key = keys[at]!;
      let record = this.#stored.get(key);
      if (record?.results !== results) {
        record = { results, reference: referenceTo(each) };
        writes.push({ key, value: withChecksum(results) });
      }
      records.set(key, record);
      return record.reference;
    });
    for (const key of this.#stored.keys()) if (!records.has(key)) writes.push({ key, value: undefined });
    this.#writing = records;
    return references;
  }

  /**
   * Returns the key of each record. The fragments of a large result have the same origin and request number, so a key ends
   * with the fragment's position. That position never changes, because the fragments are adjacent and are dropped together.
   */
  #keysOf(receipts: readonly Receipts[]): ByteString[] {
    let position = 0;
    return receipts.map((each, at) => {
      const previous = receipts[at - 1];
      position = previous?.origin === each.origin && previous.lowest === each.lowest ? position + 1 : 0;
      return `${this.#keyOf(each)}${position}`;
    });
  }

  /** Call it when the write batch is stored. */
  written(): void {
    this.#stored = this.#writing;
  }

  uses(key: ByteString): boolean {
    return this.#stored.has(key) || this.#writing.has(key);
  }
}

function referenceTo(receipts: Receipts): Receipts {
  const writer = new ByteWriter(64);
  for (const reader = new ByteReader(receipts.results); reader.remaining > 0;)
    writeResult(writer, { number: readResult(reader).number, status: 'unkept', value: null });
  return { ...receipts, ...answeredNone, results: writer.view() };
}
