/**
 * Turns the keys of a snapshot into data files. A record that an earlier file has is reused, and the others are
 * appended to a new file. A data file is an RDB file, compressed with zstd in the thread pool.
 *
 * Every record starts with its own database selector, so that its fingerprint covers the database and one range
 * of bytes. Memory is bounded by three file buffers: one is filled while two are compressed and stored.
 */

import { createHash, hash } from 'node:crypto';
import { pipeline } from 'node:stream';
import { setImmediate } from 'node:timers/promises';
import { constants, createZstdCompress } from 'node:zlib';
import { assert } from '../../base/assert.ts';
import type { ByteString } from '../../base/bytes.ts';
import {
  BACKUP_RDB_VERSION,
  BACKUP_TARGET,
  encodeRecord,
  fileFooter,
  fileHeader,
  selectDatabase,
} from '../../rdb/file-writer.ts';
import type { SnapshotKey } from '../../rows/snapshot-key.ts';
import { fingerprintsName, recordsName } from './layout.ts';
import { FILE_RECORDS_MAX, FINGERPRINT_BYTES, type FileUse } from './manifest.ts';
import { type Fingerprint, fingerprintOf, type ReusedFiles } from './reuse.ts';
import type { Chunks, ObjectStore } from './store.ts';

export interface FileLimits {
  /** A file is complete once its records have this size. */
  readonly fileBytes: number;
  /** A larger record is streamed into a file of its own. */
  readonly recordBytes: number;
}

/** Their sum bounds a buffer, and keeps most files within one S3 request. */
const fileBytesDefault = 6 * 1024 * 1024;
const recordBytesDefault = 2 * 1024 * 1024;
export const FILE_LIMITS: FileLimits = { fileBytes: fileBytesDefault, recordBytes: recordBytesDefault };

const uploadsMax = 2;
const recordOptions = { target: BACKUP_TARGET, withSiblings: true };
const zstdOptions = {
  // Each output chunk waits for one iteration of the event loop, which is busy reading the snapshot.
  chunkSize: 1024 * 1024,
  params: { [constants.ZSTD_c_compressionLevel]: 1, [constants.ZSTD_c_checksumFlag]: 1 },
};

/** The records of a file that is not stored yet. */
class FileBuffer {
  readonly bytes: Buffer;
  readonly fingerprints = Buffer.allocUnsafe(FILE_RECORDS_MAX * FINGERPRINT_BYTES);
  length = 0;
  records = 0;
  first: ByteString = '';
  last: ByteString = '';

  constructor({ fileBytes, recordBytes }: FileLimits) {
    this.bytes = Buffer.allocUnsafe(fileBytes + recordBytes);
  }
}

export interface DataWriterOptions {
  readonly store: ObjectStore;
  readonly reused: ReusedFiles;
  readonly limits: FileLimits;
  readonly signal: AbortSignal;
  /** Names a new file. */
  nextStem(): string;
}

export class DataWriter {
  /** The number of keys in each database. */
  readonly databases: Record<number, number> = {};
  /** The uncompressed size of each database. */
  readonly databaseBytes: Record<number, number> = {};
  keys = 0;
  /** The uncompressed size of all records, reused or not. */
  recordBytes = 0;
  /** The size of the new objects. */
  storedBytes = 0;
  readonly #options: DataWriterOptions;
  readonly #files: FileUse[] = [];
  readonly #freeBuffers: FileBuffer[] = [];
  /** These promises never reject; see `#failure`. */
  readonly #uploads = new Set<Promise<void>>();
  #failure: { readonly error: unknown } | undefined;
  #buffer: FileBuffer;

  constructor(options: DataWriterOptions) {
    this.#options = options;
    this.#buffer = new FileBuffer(options.limits);
  }

  /** Adds keys, in ascending order of position. They are not accessed after the promise resolves. */
  async add(keys: readonly SnapshotKey[]): Promise<void> {
    const { reused, limits } = this.#options;
    this.#throwIfStopped();
    for (const key of keys) {
      if (reused.isBehind(key.position)) await reused.advance(key.position);
      const bytesBefore = this.recordBytes;
      if (!this.#addSmall(key)) await this.#addLarge(key);
      this.keys++;
      this.databases[key.database] = (this.databases[key.database] ?? 0) + 1;
      this.databaseBytes[key.database] =
        (this.databaseBytes[key.database] ?? 0) + this.recordBytes - bytesBefore;
      if (this.#buffer.length >= limits.fileBytes || this.#buffer.records === FILE_RECORDS_MAX)
        await this.#flush();
    }
  }

  /** Stores the last file, and returns the new files. */
  async storeRest(): Promise<readonly FileUse[]> {
    if (this.#buffer.records > 0) await this.#flush();
    await this.settle();
    this.#throwIfStopped();
    return this.#files;
  }

  /** Stores the last file, and returns all files of the backup. */
  async finish(): Promise<FileUse[]> {
    const stored = await this.storeRest();
    return [...this.#options.reused.finish(), ...stored];
  }

  /** Waits until no write is in flight. */
  async settle(): Promise<void> {
    await Promise.all(this.#uploads);
  }

  /** Encodes a record at the end of the buffer, and keeps it there if it is new. Returns false if it is too large. */
  #addSmall(key: SnapshotKey): boolean {
    const buffer = this.#buffer;
    const start = buffer.length;
    const selector = selectDatabase(key.database);
    buffer.bytes.set(selector, start);
    let end = start + selector.length;
    for (const chunk of encodeRecord(key, recordOptions)) {
      if (end + chunk.length - start > this.#options.limits.recordBytes) return false;
      buffer.bytes.set(chunk, end);
      end += chunk.length;
    }
    this.recordBytes += end - start;
    const fingerprint = fingerprintOf(buffer.bytes.subarray(start, end));
    if (this.#options.reused.use(fingerprint, end - start)) return true;
    const at = buffer.records++ * FINGERPRINT_BYTES;
    for (let i = 0; i < FINGERPRINT_BYTES; i++) buffer.fingerprints[at + i] = fingerprint.charCodeAt(i);
    if (start === 0) buffer.first = key.position;
    buffer.last = key.position;
    buffer.length = end;
    return true;
  }

  /** Encodes a record once for its fingerprint, and once more into a file if it is new. */
  async #addLarge(key: SnapshotKey): Promise<void> {
    const sha256 = createHash('sha256');
    let bytes = 0;
    for await (const chunk of this.#chunksOf(key)) {
      sha256.update(chunk);
      bytes += chunk.length;
    }
    this.recordBytes += bytes;
    const fingerprint: Fingerprint = sha256.digest('binary');
    if (this.#options.reused.use(fingerprint, bytes)) return;
    const fingerprints = Buffer.from(fingerprint.slice(0, FINGERPRINT_BYTES), 'latin1');
    await this.#storeFile(this.#chunksOf(key), bytes, fingerprints, key.position, key.position);
  }

  async *#chunksOf(key: SnapshotKey): AsyncGenerator<Uint8Array> {
    yield selectDatabase(key.database);
    for (const chunk of encodeRecord(key, recordOptions)) {
      if (chunk.length > 0) yield chunk;
      // Lets connections, timers and signals be served while a collection is encoded.
      await setImmediate();
      this.#throwIfStopped();
    }
  }

  /** Starts to store the buffer, and switches to a free one. */
  async #flush(): Promise<void> {
    while (this.#uploads.size >= uploadsMax) await Promise.race(this.#uploads);
    this.#throwIfStopped();
    const buffer = this.#buffer;
    const { length, first, last } = buffer;
    const fingerprints = buffer.fingerprints.subarray(0, buffer.records * FINGERPRINT_BYTES);
    const upload = this.#storeFile([buffer.bytes.subarray(0, length)], length, fingerprints, first, last)
      .then(() => {
        buffer.length = 0;
        buffer.records = 0;
        this.#freeBuffers.push(buffer);
      })
      .catch((error: unknown) => {
        this.#failure ??= { error };
      })
      .finally(() => this.#uploads.delete(upload));
    this.#uploads.add(upload);
    this.#buffer = this.#freeBuffers.pop() ?? new FileBuffer(this.#options.limits);
  }

  async #storeFile(
    records: Chunks,
    recordBytes: number,
    fingerprints: Uint8Array,
    first: ByteString,
    last: ByteString,
  ): Promise<void> {
    const { store, nextStem } = this.#options;
    const stem = nextStem();
    const sha256 = createHash('sha256');
    let bytes = 0;
    async function* compressed(): AsyncGenerator<Uint8Array> {
      // The pipeline reports an error of its source through the last stream.
      const zstd = pipeline(rdbFile(records, recordBytes), createZstdCompress(zstdOptions), () => {});
      for await (const chunk of zstd as AsyncIterable<Buffer>) {
        sha256.update(chunk);
        bytes += chunk.length;
        yield chunk;
      }
    }
    await store.write(recordsName(stem), compressed());
    await store.write(fingerprintsName(stem), [fingerprints]);
    this.storedBytes += bytes + fingerprints.length;
    this.#files.push({
      stem,
      bytes,
      sha256: sha256.digest('hex'),
      fingerprintsSha256: hash('sha256', fingerprints),
      records: fingerprints.length / FINGERPRINT_BYTES,
      recordBytes,
      first: btoa(first),
      last: btoa(last),
      usedBytes: recordBytes,
    });
  }

  #throwIfStopped(): void {
    if (this.#failure !== undefined) throw this.#failure.error;
    this.#options.signal.throwIfAborted();
  }
}

/** The footer has no CRC, since the manifest has a SHA-256 of the file and the zstd frame has a checksum. */
async function* rdbFile(records: Chunks, recordBytes: number): AsyncGenerator<Uint8Array> {
  yield fileHeader(BACKUP_RDB_VERSION);
  let bytes = 0;
  for await (const chunk of records) {
    bytes += chunk.length;
    yield chunk;
  }
  assert(bytes === recordBytes, 'a record has the same size each time it is encoded');
  yield fileFooter();
}
