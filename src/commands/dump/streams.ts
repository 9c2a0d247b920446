/**
 * The RDB encoding of streams. Entries are stored in listpacks, each keyed by the id of its first entry. A
 * listpack starts with the field names of that entry, so entries with the same fields store only their
 * values. Ids are deltas from the first id.
 *
 * ```
 * count, deleted, number of fields, fields…, 0
 * then for each entry: flags (1 deleted, 2 same fields), ms, sequence, [number of fields, field,] value…, element count
 * ```
 */

import { type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import { parseInteger64 } from '../../resp/number.ts';
import type { Collection } from '../../rows/collection.ts';
import { EXPIRE_AT_MAX } from '../core/arguments.ts';
import { entriesUpTo } from '../streams/consumer-lag.ts';
import {
  type Entry,
  ID_MAX,
  ID_MIN,
  idOf,
  idParts,
  READ_UNKNOWN,
  Stream,
  type StreamId,
} from '../streams/data-model.ts';
import { hasTwoBackLengths, ListpackWriter, listpackValues } from './listpack.ts';
import { RdbError, type RdbReader, type RdbWriter } from './rdb.ts';
import type { DumpTarget } from './target.ts';

/** RDB types of streams in Redis 7.0, 7.2, 8.6 and 8.8. Redis 5 uses type 15. */
const [type70, type72, type86, type88] = [19, 21, 26, 27] as const;
/** The RDB version of Redis 7.0. */
const version70 = 10;
const entriesPerListpack = 100;
const [flagDeleted, flagSameFields] = [1n, 2n];
const idBytes = 16;
const u64Max = 2n ** 64n - 1n;

function writeId(writer: RdbWriter, id: StreamId): void {
  for (const part of idParts(id)) writer.length(part);
}

function listpackOf(
  stream: Stream,
  entries: readonly Entry[],
  target: DumpTarget,
  isCountText: boolean,
): Uint8Array {
  const pack = new ListpackWriter(target.backLength);
  const [firstTime, firstSequence] = idParts(entries[0]!.id);
  const shared = stream.fieldsOf(entries[0]!).filter((_, at) => at % 2 === 0);
  const sharedText = shared.map((field) => byteString(field));
  if (isCountText) pack.text(bytesOf(String(entries.length)));
  else pack.integer(BigInt(entries.length));
  for (const count of [0, shared.length]) pack.integer(BigInt(count));
  for (const field of shared) pack.text(field);
  pack.integer(0n);
  for (const entry of entries) {
    const pairs = stream.fieldsOf(entry);
    const isSame =
      pairs.length === 2 * shared.length &&
      sharedText.every((field, at) => field === byteString(pairs[2 * at]!));
    const [time, sequence] = idParts(entry.id);
    pack.integer(isSame ? flagSameFields : 0n);
    pack.integer(BigInt.asIntN(64, time - firstTime));
    pack.integer(BigInt.asIntN(64, sequence - firstSequence));
    if (!isSame) pack.integer(BigInt(pairs.length / 2));
    for (const [at, text] of pairs.entries()) if (!isSame || at % 2 === 1) pack.text(text);
    pack.integer(BigInt(isSame ? 3 + shared.length : 4 + pairs.length));
  }
  return pack.take();
}

/**
 * Writes a stream with its type byte, and returns the RDB version for the footer.
 *
 * A string with two possible back-lengths crashes every server that expects the other one (`target.ts`). If
 * the target is unknown, the payload uses the long form and carries two markers that older servers ignore and
 * newer ones reject: Valkey 9 rejects RDB version 0, and Redis 8.8 rejects an entry count that is stored as
 * text.
 */
export function writeStream(writer: RdbWriter, collection: Collection, target: DumpTarget): number {
  const stream = new Stream(collection);
  const entries = stream.range(ID_MIN, ID_MAX);
  let version = version70;
  writer.u8(type70);
  writer.length(Math.ceil(entries.length / entriesPerListpack));
  for (let at = 0; at < entries.length; at += entriesPerListpack) {
    const chunk = entries.slice(at, at + entriesPerListpack);
    writer.text(chunk[0]!.id);
    const isMarked = !target.isKnown && chunk.some((entry) => stream.fieldsOf(entry).some(hasTwoBackLengths));
    if (isMarked) version = 0;
    writer.string(listpackOf(stream, chunk, target, isMarked));
  }
  const { lastId, maxDeletedId, entriesAdded } = stream.metadata;
  writer.length(entries.length);
  for (const id of [lastId, stream.firstId, maxDeletedId]) writeId(writer, id);
  writer.length(entriesAdded);
  const groups = stream.groups();
  writer.length(groups.length);
  for (const name of groups) writeGroup(writer, stream, name);
  return version;
}

function writeGroup(writer: RdbWriter, stream: Stream, name: ByteString): void {
  const { lastId, entriesRead } = stream.group(name)!;
  writer.text(name);
  writeId(writer, lastId);
  writer.length(entriesRead === READ_UNKNOWN ? u64Max : entriesRead);
  const pending = stream.pending(name);
  writer.length(pending.length);
  for (const { id, deliveredAt, deliveries } of pending) {
    writer.rawText(id);
    writer.time(deliveredAt);
    writer.length(deliveries);
  }
  // Redis crashes on a pending entry without a consumer, so an entry released on Redis 8.8 is assigned to the
  // consumer with the empty name.
  const consumers = new Set([...stream.consumers(name), ...pending.map(({ consumer }) => consumer)]);
  writer.length(consumers.size);
  for (const consumer of consumers) {
    writer.text(consumer);
    writer.time(stream.consumer(name, consumer)?.seenAt ?? 0);
    const own = pending.filter((one) => one.consumer === consumer);
    writer.length(own.length);
    for (const { id } of own) writer.rawText(id);
  }
}

function readId(reader: RdbReader): StreamId {
  return idOf(reader.u64(), reader.u64());
}

/** Clamps a time or count to the 48 bits in which it is stored. */
function number48(value: bigint): number {
  if (value < 0n) return 0;
  return Number(value < BigInt(EXPIRE_AT_MAX) ? value : EXPIRE_AT_MAX);
}

function readListpack(stream: Stream, first: Uint8Array, pack: Uint8Array): void {
  if (first.length !== idBytes) throw new RdbError('invalid id');
  const [firstTime, firstSequence] = idParts(byteString(first));
  const values = listpackValues(pack);
  const text = (): Uint8Array => {
    const { value, done } = values.next();
    if (done === true) throw new RdbError('truncated');
    return value;
  };
  const integer = (): bigint => {
    const value = parseInteger64(text());
    if (value === undefined) throw new RdbError('invalid integer');
    return value;
  };
  const count = (): number => {
    const value = integer();
    // A listpack entry takes at least two bytes, which bounds the count.
    if (value < 0n || value > BigInt(pack.length)) throw new RdbError('invalid count');
    return Number(value);
  };
  let left = count();
  left += count();
  const shared = Array.from({ length: count() }, text);
  integer();
  for (; left > 0; left--) {
    const flags = integer();
    const id = idOf(BigInt.asUintN(64, firstTime + integer()), BigInt.asUintN(64, firstSequence + integer()));
    const pairs =
      (flags & flagSameFields) !== 0n
        ? shared.flatMap((field) => [field, text()])
        : Array.from({ length: 2 * count() }, text);
    integer();
    if ((flags & flagDeleted) !== 0n) continue;
    // Two nodes may have generated the same id.
    stream.add(id, pairs, stream.range(id, id, 1).length > 0);
  }
  if (values.next().done !== true) throw new RdbError('trailing data');
}

/** Reads a stream into an empty collection. @param rdbType identifies the Redis version's encoding */
export function readStream(collection: Collection, reader: RdbReader, rdbType: number): void {
  const stream = new Stream(collection);
  for (let left = reader.count(); left > 0; left--) readListpack(stream, reader.string(), reader.string());
  const { length } = stream;
  if (reader.u64() !== BigInt(length)) throw new RdbError('length mismatch');
  const lastId = readId(reader);
  let maxDeletedId = ID_MIN;
  let entriesAdded = length;
  if (rdbType >= type70) {
    // Skip the first id, which follows from the entries.
    readId(reader);
    maxDeletedId = readId(reader);
    entriesAdded = number48(reader.u64());
  }
  stream.metadata = { lastId, maxDeletedId, entriesAdded };
  for (let left = reader.count(); left > 0; left--) readGroup(stream, reader, rdbType);
  if (rdbType >= type86) skipProducers(reader);
}

/**
 * Skips the state of idempotent producers: retention time and size, the producers with their ids, and two
 * counters.
 */
function skipProducers(reader: RdbReader): void {
  const skip = (count: number): void => {
    for (let left = count; left > 0; left--) reader.u64();
  };
  skip(2);
  for (let producers = reader.count(); producers > 0; producers--) {
    reader.string();
    for (let entries = reader.count(); entries > 0; entries--) {
      reader.string();
      skip(2);
    }
  }
  skip(2);
}

function readGroup(stream: Stream, reader: RdbReader, rdbType: number): void {
  const name = byteString(reader.string());
  if (stream.group(name) !== undefined) throw new RdbError('duplicate group');
  const lastId = readId(reader);
  const counted = (read: bigint): number => (read === u64Max ? READ_UNKNOWN : number48(read));
  // Redis did not track entries read before 7.0.
  const entriesRead = rdbType >= type70 ? counted(reader.u64()) : entriesUpTo(stream, lastId);
  stream.setGroup(name, { lastId, entriesRead });
  const pending: Map<StreamId, { readonly deliveredAt: number; readonly deliveries: number }> = new Map();
  for (let left = reader.count(); left > 0; left--) {
    const id = byteString(reader.raw(idBytes));
    pending.set(id, { deliveredAt: number48(reader.integer(8)), deliveries: number48(reader.u64()) });
  }
  const assignPending = (consumer: ByteString): void => {
    const id = byteString(reader.raw(idBytes));
    const delivered = pending.get(id);
    if (delivered === undefined) throw new RdbError('consumer entry is not pending in the group');
    stream.setPending(name, { id, consumer, ...delivered });
    pending.delete(id);
  };
  for (let left = reader.count(); left > 0; left--) {
    const consumer = byteString(reader.string());
    const seenAt = number48(reader.integer(8));
    const activeAt = rdbType >= type72 ? number48(reader.integer(8)) : seenAt;
    stream.setConsumer(name, consumer, { seenAt, activeAt });
    for (let own = reader.count(); own > 0; own--) assignPending(consumer);
  }
  // Entries that consumers released are pending without a consumer.
  if (rdbType >= type88) for (let left = reader.count(); left > 0; left--) assignPending('');
  if (pending.size > 0) throw new RdbError('pending entry without a consumer');
}
