/** Encodes the keys of a snapshot as one RDB file for Redis or Valkey, for `dure export` and SYNC. */

import { ByteWriter, byteString } from '../base/bytes.ts';
import { quotedKey } from '../base/quoted-key.ts';
import { documentOf } from '../rows/document.ts';
import { KIND_JSON } from '../rows/names.ts';
import type { SnapshotKey } from '../rows/snapshot-key.ts';
import { Crc64 } from './crc64.ts';
import { isTooDeepForRedis, REDIS_DEPTH_MAX } from './documents.ts';
import {
  auxiliaryField,
  encodeRecord,
  fileFooter,
  fileHeader,
  functionRecord,
  type RecordOptions,
  selectDatabase,
} from './file-writer.ts';
import { VERSION_VALKEY } from './rdb.ts';
import { type DumpTarget, dumpTargetOf, type Mismatch, STEP_BYTES, STEP_ELEMENTS } from './target.ts';
import { valkeyNameIn } from './valkey-names.ts';

export interface FileFormat {
  /** The RDB version in the header. */
  readonly version: number;
  readonly target: DumpTarget;
  /** False if the server may be Redis. */
  readonly isValkey: boolean;
}

/** Why a key does not suit a file. */
export type FileMismatch = Mismatch | 'document-depth';

/** Version 11, of Redis 7.2, is the last one that both Redis and Valkey load. */
export const COMMON_FORMAT: FileFormat = {
  version: 11,
  target: { fieldExpiry: undefined, backLength: 'long', isKnown: false, hasActiveTimes: true },
  isValkey: false,
};

/**
 * Returns the format for a server such as `redis-7.4` or `valkey-9.1.0`. Returns undefined if the name is malformed,
 * or the server is older than Redis 7.0, which introduced function libraries and the stream type that is written.
 */
export function fileFormatOf(name: string): FileFormat | undefined {
  const [, server, release] = /^(redis|valkey)-(.*)$/.exec(name.toLowerCase()) ?? [];
  const target = server === undefined ? undefined : dumpTargetOf(server as 'redis' | 'valkey', release!);
  if (target === undefined) return undefined;
  const [major, minor] = release!.split('.').map(Number) as [number, number];
  if (major < 7) return undefined;
  const isValkey = server === 'valkey';
  if (major === 7 && minor < 2) return { version: 10, target, isValkey };
  const version = { none: 11, redis: 12, valkey: VERSION_VALKEY }[target.fieldExpiry ?? 'none'];
  return { version, target: { ...target, hasActiveTimes: true }, isValkey };
}

export interface ExportOptions {
  readonly format: FileFormat;
  /** Only the keys of this database are written, if it is given. */
  readonly database?: number | undefined;
  /** See `WriteOptions.onMismatch`. */
  onMismatch(mismatch: FileMismatch, key: SnapshotKey): void;
  /** Called before a JSON document is written, which only a server with a JSON module loads. It may throw. */
  onDocument?(key: SnapshotKey): void;
  /** Called after a key whose older siblings were left out. It may throw. */
  onSiblings?(): void;
}

export class ExportEncoder {
  /** The keys written so far, and how many of them had older siblings, which are left out. */
  keys = 0;
  keysWithSiblings = 0;
  readonly #options: ExportOptions;
  readonly #recordOptions: RecordOptions;
  readonly #checksum = new Crc64();
  /** Coalesces small records. */
  readonly #pending = new ByteWriter();
  #database = -1;

  /**
   * @param time the instant of the snapshot, in Unix milliseconds
   * @param libraries the sources of the function libraries
   */
  constructor(options: ExportOptions, time: number, libraries: readonly Uint8Array[]) {
    const { format, onMismatch } = options;
    this.#options = options;
    this.#recordOptions = { target: format.target, withSiblings: false, onMismatch };
    this.#pending.raw(fileHeader(format.version));
    this.#pending.raw(auxiliaryField('ctime', String(Math.floor(time / 1000))));
    for (const source of libraries) this.#pending.raw(functionRecord(source));
  }

  /**
   * Yields the next bytes of the file. Each chunk takes a bounded amount of work, is smaller than twice `STEP_BYTES`
   * unless it holds the libraries, and may be empty. The last few bytes may be left for the next call.
   */
  *encode(keys: readonly SnapshotKey[]): Generator<Uint8Array> {
    const { database, format } = this.#options;
    const pending = this.#pending;
    let elements = 0;
    for (const key of keys) {
      if (database !== undefined && key.database !== database) continue;
      // Keys are in slot order, so the databases alternate.
      if (key.database !== this.#database) pending.raw(selectDatabase(key.database));
      this.#database = key.database;
      if (!(key.content instanceof Uint8Array) && key.content.kind === KIND_JSON) {
        this.#options.onDocument?.(key);
        if (!format.isValkey && isTooDeepForRedis(documentOf(key.content)!))
          this.#options.onMismatch('document-depth', key);
      }
      const weight = key.content instanceof Uint8Array ? 1 : key.content.size;
      for (const chunk of encodeRecord(key, this.#recordOptions)) {
        let rest = chunk;
        for (; rest.length > STEP_BYTES; rest = rest.subarray(STEP_BYTES)) {
          pending.raw(rest.subarray(0, STEP_BYTES));
          yield this.#take();
        }
        pending.raw(rest);
        elements += weight;
        if (pending.length < STEP_BYTES && elements < STEP_ELEMENTS) continue;
        elements = 0;
        yield this.#take();
      }
      this.keys++;
      if (key.siblings === undefined || key.siblings.length === 0) continue;
      this.keysWithSiblings++;
      this.#options.onSiblings?.();
    }
  }

  /** Returns the bytes that `encode` has left, and at least a few, to show a reader that the file goes on. */
  flush(): Uint8Array {
    this.#database = Math.max(0, this.#database);
    this.#pending.raw(selectDatabase(this.#database));
    return this.#take();
  }

  /** Returns the rest of the file. */
  end(): Uint8Array[] {
    return [this.#take(), fileFooter(this.#checksum)];
  }

  #take(): Uint8Array {
    const chunk = this.#pending.view().slice();
    this.#pending.clear();
    this.#checksum.update(chunk);
    return chunk;
  }
}

export function nameOfKey({ database, key }: Pick<SnapshotKey, 'database' | 'key'>): string {
  return `${quotedKey(key)} in database ${database}`;
}

/** Names a key in a message, and says why it does not suit the file. */
export function describeMismatch(mismatch: FileMismatch, key: Pick<SnapshotKey, 'database' | 'key'>): string {
  const name = nameOfKey(key);
  return {
    'field-expiry': `the hash ${name} has fields that expire, which Redis 7.4 and Valkey 9.0 each store in a format of their own`,
    'back-length': `the stream ${name} has a field or value of a length that Redis 8.8 and Valkey 9.1 store differently from earlier versions`,
    'document-depth': `the JSON document ${name} has more than ${REDIS_DEPTH_MAX} levels of nesting, which Valkey allows and Redis does not`,
  }[mismatch];
}

/** Says why a function library does not suit the file, or returns undefined if it does. */
export function describeLibraryMismatch({ isValkey }: FileFormat, source: Uint8Array): string | undefined {
  const name = isValkey ? undefined : valkeyNameIn(source);
  if (name === undefined) return undefined;
  const firstLine = byteString(source, 0, source.indexOf(0x0a));
  return `the function library ${quotedKey(firstLine)} uses the name "${name}", which Valkey has and Redis lacks`;
}
