/** LevelDB behind the storage port, as plainly as can be: what the engine is compared with. */

import { ClassicLevel } from 'classic-level';
import { byteString } from '../../src/base/bytes.ts';
import { CodedError } from '../../src/base/errors.ts';
import type {
  Durability,
  RangeQuery,
  Storage,
  StorageEntry,
  StorageStats,
  StorageWrite,
} from '../../src/ports/storage.ts';

interface Waiting {
  readonly rows: readonly StorageWrite[];
  readonly sync: boolean;
  readonly done: (error?: CodedError) => void;
}

const failed = (error: unknown): CodedError => new CodedError('storage-failed', 'unknown', String(error));

export type MeasuredStorage = Omit<Storage, 'snapshot'>;

export class LevelDbStorage implements MeasuredStorage {
  readonly engine = 'leveldb';
  readonly durable = true;
  readonly #database: ClassicLevel<Uint8Array, Uint8Array>;
  #waiting: Waiting[] = [];
  #isCommitting = false;

  constructor(directory: string) {
    this.#database = new ClassicLevel(directory, {
      keyEncoding: 'buffer',
      valueEncoding: 'buffer',
      cacheSize: 128 * 2 ** 20,
      writeBufferSize: 32 * 2 ** 20,
      blockSize: 8192,
      maxFileSize: 8 * 2 ** 20,
    });
  }

  open(): Promise<void> {
    return this.#database.open();
  }

  get(key: string): Uint8Array | undefined {
    return this.#database.getSync(Buffer.from(key, 'latin1'));
  }

  write(rows: readonly StorageWrite[], durability: Durability, done: (error?: CodedError) => void): void {
    this.#waiting.push({ rows, sync: durability === 'always', done });
    if (!this.#isCommitting) this.#commit();
  }

  /** All that wait go as one batch. */
  #commit(): void {
    const group = this.#waiting;
    if (group.length === 0) return;
    this.#waiting = [];
    this.#isCommitting = true;
    const batch = this.#database.batch();
    for (const { rows } of group) {
      for (const { key, value } of rows) {
        if (value === undefined) batch.del(Buffer.from(key, 'latin1'));
        else batch.put(Buffer.from(key, 'latin1'), value);
      }
    }
    const end = (error?: CodedError): void => {
      this.#isCommitting = false;
      this.#commit();
      for (const { done } of group) done(error);
    };
    batch.write({ sync: group.some(({ sync }) => sync) }).then(
      () => end(),
      (error: unknown) => end(failed(error)),
    );
  }

  range(
    { from, to, limit, bytesMax = Number.POSITIVE_INFINITY }: RangeQuery,
    done: (error: CodedError | undefined, entries: readonly StorageEntry[]) => void,
  ): void {
    const range = { gte: Buffer.from(from, 'latin1'), lt: Buffer.from(to, 'latin1'), limit };
    this.#database
      .iterator(range)
      .all()
      .then(
        (rows) => {
          const entries: StorageEntry[] = [];
          let bytes = 0;
          for (const [key, value] of rows) {
            entries.push({ key: byteString(key), value });
            bytes += value.length;
            if (bytes >= bytesMax) break;
          }
          done(undefined, entries);
        },
        (error: unknown) => done(failed(error), []),
      );
  }

  figures(): StorageStats {
    return { bytesMemory: 0, bytesDisk: 0, commits: 0, syncs: 0 };
  }

  close(done: (error?: CodedError) => void): void {
    this.#database.close().then(
      () => done(),
      (error: unknown) => done(failed(error)),
    );
  }
}
