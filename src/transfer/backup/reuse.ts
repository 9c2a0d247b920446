/**
 * Finds unchanged records in the data files of the previous backup, by their fingerprints.
 *
 * Keys arrive in the order of their positions, and each file covers a range of positions. Only the fingerprints of
 * the files that cover the current position are in memory. A file that is not reused costs nothing but space: its
 * live records are stored again, which compacts them.
 */

import { hash } from 'node:crypto';
import type { ByteString } from '../../base/bytes.ts';
import { Bitmap } from './bitmap.ts';
import { readVerified } from './integrity.ts';
import { FINGERPRINT_BYTES, type FileUse, fingerprintsObject } from './manifest.ts';
import { concatenated, DamagedObject, MissingObject, type ObjectStore } from './store.ts';

/** A SHA-256 digest, of which the first `FINGERPRINT_BYTES` count. */
export type Fingerprint = ByteString;

/** The most reused files that cover one position. It bounds memory, and the lookups per key. */
export const OVERLAP_MAX = 16;
/** At most this many files below `smallFileBytes` are reused, since appended keys add one with each backup. */
const smallFilesMax = 32;
const smallFileBytes = 1024 * 1024;

export function fingerprintOf(bytes: Uint8Array): Fingerprint {
  // A string is cheaper to create than a Buffer.
  return hash('sha256', bytes, 'binary');
}

interface Candidate {
  readonly file: FileUse;
  readonly first: ByteString;
  readonly last: ByteString;
}

/** Chooses the files to reuse, in the order of their first positions. Of too many, the smallest are left out. */
function chooseCandidates(files: readonly FileUse[]): Candidate[] {
  const wellUsed = files
    .filter(({ usedBytes, recordBytes }) => usedBytes * 2 >= recordBytes)
    .sort((a, b) => b.usedBytes - a.usedBytes);
  const largeCount = wellUsed.filter(({ usedBytes }) => usedBytes >= smallFileBytes).length;
  const chosen = new Set(
    wellUsed
      .slice(0, largeCount + smallFilesMax)
      .map((file) => ({ file, first: atob(file.first), last: atob(file.last) }))
      .sort((a, b) => (a.first < b.first ? -1 : a.first > b.first ? 1 : 0)),
  );
  let overlapping: Candidate[] = [];
  for (const candidate of chosen) {
    overlapping = [...overlapping.filter(({ last }) => last >= candidate.first), candidate];
    if (overlapping.length <= OVERLAP_MAX) continue;
    overlapping.sort((a, b) => b.file.usedBytes - a.file.usedBytes);
    chosen.delete(overlapping.pop()!);
  }
  return [...chosen];
}

/** The fingerprints of one file in a hash table with linear probing, and the records that were found in it. */
class FileIndex {
  readonly last: ByteString;
  readonly #file: FileUse;
  readonly #words: Int32Array;
  /** Record numbers plus one; zero marks a free bucket. */
  readonly #buckets: Int32Array;
  readonly #used: Bitmap;
  #usedRecords = 0;
  #usedBytes = 0;

  constructor({ file, last }: Candidate, fingerprints: Buffer) {
    this.last = last;
    this.#file = file;
    this.#used = new Bitmap(file.records);
    this.#words = new Int32Array(fingerprints.length / 4);
    for (let i = 0; i < this.#words.length; i++) this.#words[i] = fingerprints.readInt32LE(i * 4);
    this.#buckets = new Int32Array(2 ** Math.ceil(Math.log2(file.records * 2 + 1)));
    const mask = this.#buckets.length - 1;
    for (let record = 0; record < file.records; record++) {
      let bucket = this.#words[record * 4]! & mask;
      while (this.#buckets[bucket] !== 0) bucket = (bucket + 1) & mask;
      this.#buckets[bucket] = record + 1;
    }
  }

  /** Marks the record with the fingerprint of these four words as used. Returns false if there is none. */
  use(a: number, b: number, c: number, d: number, bytes: number): boolean {
    const words = this.#words;
    const mask = this.#buckets.length - 1;
    for (let bucket = a & mask; this.#buckets[bucket] !== 0; bucket = (bucket + 1) & mask) {
      const record = this.#buckets[bucket]! - 1;
      const at = record * 4;
      if (words[at] !== a || words[at + 1] !== b || words[at + 2] !== c || words[at + 3] !== d) continue;
      this.#used.add(record);
      this.#usedRecords++;
      this.#usedBytes += bytes;
      return true;
    }
    return false;
  }

  /** Returns the file's entry for the new manifest, or undefined if no record is used. */
  result(): FileUse | undefined {
    if (this.#usedRecords === 0) return undefined;
    const used = this.#usedRecords === this.#file.records ? undefined : this.#used.encode();
    return { ...this.#file, usedBytes: this.#usedBytes, used };
  }
}

function wordAt(text: ByteString, at: number): number {
  return (
    text.charCodeAt(at) |
    (text.charCodeAt(at + 1) << 8) |
    (text.charCodeAt(at + 2) << 16) |
    (text.charCodeAt(at + 3) << 24)
  );
}

export class ReusedFiles {
  readonly #store: ObjectStore;
  readonly #warn: (message: string) => void;
  /** The files that the position has not reached, the next one last. */
  readonly #ahead: Candidate[];
  #open: FileIndex[] = [];
  readonly #results: FileUse[] = [];

  /** @param files those of the previous backup that are known to exist */
  constructor(store: ObjectStore, files: readonly FileUse[], warn: (message: string) => void) {
    this.#store = store;
    this.#warn = warn;
    this.#ahead = chooseCandidates(files).reverse();
  }

  /** Returns true if `advance` must be called before a key at this position is looked up. */
  isBehind(position: ByteString): boolean {
    const next = this.#ahead.at(-1);
    return next !== undefined && next.first <= position;
  }

  /** Closes the files that end before the position, and opens those that cover it. */
  async advance(position: ByteString): Promise<void> {
    this.#close(({ last }) => last < position);
    while (this.isBehind(position)) {
      const candidate = this.#ahead.pop()!;
      if (candidate.last < position) continue;
      try {
        const chunks = readVerified(this.#store, fingerprintsObject(candidate.file));
        const fingerprints = await concatenated(chunks, candidate.file.records * FINGERPRINT_BYTES);
        this.#open.push(new FileIndex(candidate, fingerprints!));
      } catch (error) {
        if (!(error instanceof MissingObject || error instanceof DamagedObject)) throw error;
        this.#warn(`${error.message}; the keys of that file are stored again`);
      }
    }
  }

  /** Adds a stored record to the new backup. Returns false if no open file has it. */
  use(fingerprint: Fingerprint, bytes: number): boolean {
    const a = wordAt(fingerprint, 0);
    const b = wordAt(fingerprint, 4);
    const c = wordAt(fingerprint, 8);
    const d = wordAt(fingerprint, 12);
    for (const index of this.#open) if (index.use(a, b, c, d, bytes)) return true;
    return false;
  }

  /** Returns the files of which the new backup uses at least one record. */
  finish(): FileUse[] {
    this.#close(() => true);
    return this.#results;
  }

  #close(isDone: (index: FileIndex) => boolean): void {
    this.#results.push(...this.#open.filter(isDone).flatMap((index) => index.result() ?? []));
    this.#open = this.#open.filter((index) => !isDone(index));
  }
}
