/**
 * Keeps the replies of receipts out of a replica's stored checkpoints, which are written several times a second. The first
 * checkpoint that has a receipt writes it to a record of its own, and the first that lacks it deletes that record.
 *
 * The checkpoint itself holds a *reference*: the same receipts with the status `unkept`, eight bytes for each request.
 * It is therefore safe without the record. A node that cannot read that, or has gone back to 0.4.0, still knows that the
 * request has run, and answers a retry with an unknown outcome.
 */

import type { ByteString } from '../../../base/bytes.ts';
import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { withChecksum } from '../../../base/checksummed-record.ts';
import type { StorageWrite } from '../../../ports/storage.ts';
import type { Answered } from '../messages.ts';
import { readResult, writeResult } from '../messages.ts';
import type { Receipts } from './entry.ts';

/** Results of so many bytes cost less than the key of a record, and stay in the checkpoint. */
const inlineBytesMax = 32;

/** A checkpoint has only the receipts that are needed, so it does not repeat what their origin has acknowledged. */
const answeredNone: Answered = { floor: 0, open: [] };

interface ReceiptRecord {
  readonly results: Uint8Array;
  readonly reference: Receipts;
}

export class StoredReceipts {
  readonly #keyOf: (receipts: Receipts) => ByteString;
  /** The records of the checkpoint on disk, and of the one that is being written. */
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

  /** Call it for every write batch. A batch without a checkpoint changes no record, also after one that has failed. */
  beginWrite(): void {
    this.#writing = this.#stored;
  }

  /** Adds the new records and the deletions to a batch. Returns what its checkpoint holds in place of `receipts`. */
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

  /** The fragments of a large result follow each other and are dropped together, so their position tells them apart. */
  #keysOf(receipts: readonly Receipts[]): ByteString[] {
    let position = 0;
    return receipts.map((each, at) => {
      const previous = receipts[at - 1];
      position = previous?.origin === each.origin && previous.lowest === each.lowest ? position + 1 : 0;
      return `${this.#keyOf(each)}${position}`;
    });
  }

  /** Reports that the batch is stored. */
  written(): void {
    this.#stored = this.#writing;
  }

  uses(key: ByteString): boolean {
    return this.#stored.has(key) || this.#writing.has(key);
  }
}

function referenceTo(receipts: Receipts): Receipts {
  const writer = new ByteWriter(64);
  for (const reader = new ByteReader(receipts.results); reader.remaining > 0; )
    writeResult(writer, { number: readResult(reader).number, status: 'unkept', value: null });
  return { ...receipts, ...answeredNone, results: writer.view() };
}
