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

import { type ByteString, byteString } from '../../base/bytes.ts';
import { parseInteger64 } from '../../resp/number.ts';
import type { Collection } from '../../rows/collection.ts';
import { EXPIRE_AT_MAX } from '../core/arguments.ts';
import { entriesUpTo } from '../streams/consumer-lag.ts';
import { ID_MIN, idOf, idParts, READ_UNKNOWN, Stream, type StreamId } from '../streams/data-model.ts';
import { listpackValues } from './listpack.ts';
import { RdbError, type RdbReader } from './rdb.ts';

/** RDB types of streams in Redis 7.0, 7.2, 8.6 and 8.8. Redis 5 uses type 15. */
const [type70, type72, type86, type88] = [19, 21, 26, 27] as const;
const [flagDeleted, flagSameFields] = [1n, 2n];
const idBytes = 16;
const u64Max = 2n ** 64n - 1n;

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
