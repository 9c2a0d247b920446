/**
 * Encodes the parts of an RDB file, for backups and exports.
 *
 * ```
 * file:   header, then function libraries, database selectors and records in any order, then the footer
 * record: [AUX "dure-sibling" (i64 expiry, value)]… [EXPIRETIME_MS i64] type key value
 * ```
 *
 * Records are deterministic: equal contents give equal bytes, so a backup can recognize an unchanged key.
 */

import { type ByteString, bytesOf, writeU32 } from '../base/bytes.ts';
import { Slab } from '../base/slab.ts';
import type { Collection } from '../rows/collection.ts';
import type { SnapshotKey } from '../rows/snapshot-key.ts';
import { OPCODE, TYPE } from './codes.ts';
import type { Crc64 } from './crc64.ts';
import { AUX_SIBLING } from './items.ts';
import { RdbWriter, VERSION_VALKEY } from './rdb.ts';
import { type DumpTarget, type Mismatch, STEP_BYTES } from './target.ts';
import { writeCollection } from './value-writer.ts';

const timeBytes = 8;

/** Redis 7.4's format holds all of Dure's data types, including field expiry. */
export const BACKUP_RDB_VERSION = 12;
export const BACKUP_TARGET: DumpTarget = {
  fieldExpiry: 'redis',
  backLength: 'long',
  isKnown: true,
  hasActiveTimes: true,
};

export interface RecordOptions {
  readonly target: DumpTarget;
  /** Whether to write the older siblings of a key. Other servers ignore them. */
  readonly withSiblings: boolean;
  /** See `WriteOptions.onMismatch`. By default a mismatch throws. */
  readonly onMismatch?: (mismatch: Mismatch, key: SnapshotKey) => void;
}

/** @param version an RDB version of Redis, or `VERSION_VALKEY` */
export function fileHeader(version: number): Uint8Array {
  const digits = String(version);
  return bytesOf(
    version === VERSION_VALKEY ? `VALKEY${digits.padStart(3, '0')}` : `REDIS${digits.padStart(4, '0')}`,
  );
}

function encoded(capacity: number, write: (writer: RdbWriter) => void): Uint8Array {
  const writer = new RdbWriter(capacity);
  write(writer);
  return writer.take();
}

export function auxiliaryField(name: ByteString, value: ByteString): Uint8Array {
  return encoded(name.length + value.length, (writer) => {
    writer.u8(OPCODE.aux);
    writer.text(name);
    writer.text(value);
  });
}

export function selectDatabase(database: number): Uint8Array {
  const bytes = slab.take(1 + lengthBytes(database));
  bytes[0] = OPCODE.selectDatabase;
  putLength(bytes, 1, database);
  return bytes;
}

export function functionRecord(source: Uint8Array): Uint8Array {
  return encoded(source.length, (writer) => {
    writer.u8(OPCODE.function);
    writer.string(source);
  });
}

/**
 * Returns the end of a file.
 * @param checksum covers all earlier bytes, and is updated. Without it the checksum is zero, which Redis does not check
 */
export function fileFooter(checksum?: Crc64): Uint8Array {
  const footer = new Uint8Array(9);
  footer[0] = OPCODE.end;
  if (checksum === undefined) return footer;
  checksum.update(footer.subarray(0, 1));
  footer.set(checksum.digest(), 1);
  return footer;
}

/**
 * Encodes a key, without a database selector. A string or a small collection is one chunk. A large collection is
 * encoded on demand, in chunks of up to about 256 KiB; some may be empty. Chunks are never overwritten.
 * @throws CodedError while iterating, if a part of the collection cannot be read
 */
export function encodeRecord(key: SnapshotKey, options: RecordOptions): Iterable<Uint8Array> {
  const { content } = key;
  if (!(content instanceof Uint8Array)) return collectionRecord(key, content, options);
  if (!options.withSiblings || key.siblings === undefined) return [stringRecord(key, content)];
  return [
    encoded(content.length, (writer) => {
      writeSiblings(writer, key);
      writer.raw(stringRecord(key, content));
    }),
  ];
}

function writeSiblings(writer: RdbWriter, { siblings = [] }: SnapshotKey): void {
  for (const { value, expireAt } of siblings) {
    writer.u8(OPCODE.aux);
    writer.text(AUX_SIBLING);
    writer.length(timeBytes + value.length);
    writer.time(expireAt);
    writer.raw(value);
  }
}

function* collectionRecord(
  key: SnapshotKey,
  collection: Collection,
  options: RecordOptions,
): Generator<Uint8Array> {
  const writer = new RdbWriter(key.key.length + Math.min(collection.bytes, STEP_BYTES));
  if (options.withSiblings) writeSiblings(writer, key);
  const steps = writeCollection(writer, collection, {
    target: options.target,
    begin: (rdbType) => {
      if (key.expireAt !== 0) {
        writer.u8(OPCODE.expireAtMs);
        writer.time(key.expireAt);
      }
      writer.u8(rdbType);
      writer.text(key.key);
    },
    onMismatch: (mismatch) => {
      if (options.onMismatch === undefined) throw new Error(`a value does not suit the target: ${mismatch}`);
      options.onMismatch(mismatch, key);
    },
  });
  for (const _ of steps) yield writer.take();
  yield writer.take();
}

// Most records are strings. They are written straight into a slab, because an `RdbWriter` for each would cost more
// than the encoding.

const slab = new Slab();

function lengthBytes(length: number): number {
  return length < 0x40 ? 1 : length < 0x4000 ? 2 : 5;
}

/** Writes a length below 2^32, and returns the offset after it. */
function putLength(bytes: Uint8Array, at: number, length: number): number {
  const count = lengthBytes(length);
  if (count === 1) bytes[at] = length;
  else if (count === 2) {
    bytes[at] = 0x40 | (length >>> 8);
    bytes[at + 1] = length;
  } else {
    bytes[at] = 0x80;
    writeU32(bytes, at + 1, length);
  }
  return at + count;
}

function stringRecord({ key, expireAt }: SnapshotKey, value: Uint8Array): Uint8Array {
  const expiryBytes = expireAt === 0 ? 0 : 1 + timeBytes;
  const bytes = slab.take(
    expiryBytes + 1 + lengthBytes(key.length) + key.length + lengthBytes(value.length) + value.length,
  );
  let at = 0;
  if (expireAt !== 0) {
    bytes[at++] = OPCODE.expireAtMs;
    for (let rest = expireAt; at < expiryBytes; rest = Math.floor(rest / 256)) bytes[at++] = rest % 256;
  }
  bytes[at++] = TYPE.string;
  at = putLength(bytes, at, key.length);
  for (let i = 0; i < key.length; i++) bytes[at++] = key.charCodeAt(i);
  bytes.set(value, putLength(bytes, at, value.length));
  return bytes;
}
