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

import { type ByteString, byteString } from '../base/bytes.ts';
import { EXPIRE_AT_MAX } from '../rows/row.ts';
import {
  type Consumer,
  consumerRecord,
  entryRecord,
  type Group,
  groupRecord,
  ID_MIN,
  idOf,
  idParts,
  metadataRecord,
  type PendingEntry,
  pendingRecord,
  READ_UNKNOWN,
  restoredWriter,
  type StreamId,
  type StreamMetadata,
  type StreamRecord,
} from '../rows/stream.ts';
import { entriesUpTo } from '../rows/stream-lag.ts';
import { STREAM_FLAG, TYPE } from './codes.ts';
import { listpackValues, nextInteger, nextValue } from './listpack.ts';
import { RdbError, RdbReader } from './rdb.ts';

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

/** Yields the id, fields and values of each entry that is not deleted. */
function* entriesOf(first: Uint8Array, pack: Uint8Array): Generator<readonly [StreamId, Uint8Array[]]> {
  if (first.length !== idBytes) throw new RdbError('invalid id');
  const [firstTime, firstSequence] = idParts(byteString(first));
  const values = listpackValues(pack);
  const text = (): Uint8Array => nextValue(values);
  const integer = (): bigint => nextInteger(values);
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
      (flags & STREAM_FLAG.sameFields) !== 0n
        ? shared.flatMap((field) => [field, text()])
        : Array.from({ length: 2 * count() }, text);
    integer();
    if ((flags & STREAM_FLAG.deleted) === 0n) yield [id, pairs];
  }
  if (values.next().done !== true) throw new RdbError('trailing data');
}

/** A decoded part of a stream. `before` is the id of the writer's previous entry. */
export type StreamItem =
  | { type: 'entry'; id: StreamId; writer: ByteString; pairs: readonly Uint8Array[]; before: StreamId }
  | { type: 'metadata'; metadata: StreamMetadata }
  | { type: 'group'; name: ByteString; group: Group }
  | { type: 'consumer'; group: ByteString; name: ByteString; consumer: Consumer }
  | { type: 'pending'; group: ByteString; entry: PendingEntry };

/** Converts items to the named values that store them. */
export function* recordsOf(items: Iterable<StreamItem>): Generator<StreamRecord> {
  for (const item of items) {
    if (item.type === 'entry') yield entryRecord(item.id, item.writer, item.pairs, item.before);
    else if (item.type === 'metadata') yield metadataRecord('', item.metadata);
    else if (item.type === 'group') yield groupRecord(item.name, item.group);
    else if (item.type === 'consumer') yield consumerRecord(item.group, item.name, item.consumer);
    else yield pendingRecord(item.group, item.entry);
  }
}

/** Decodes one stream, which may arrive in several pieces. */
export class StreamDecoder {
  /** These three describe the entries and metadata decoded so far. */
  length = 0;
  firstId: StreamId = ID_MIN;
  metadata: StreamMetadata = { lastId: ID_MIN, maxDeletedId: ID_MIN, entriesAdded: 0 };
  #previousId: StreamId = ID_MIN;
  /** How many earlier entries have the id of the latest. Two nodes may have generated the same id. */
  #repeats = 0;

  /** Yields the items of a piece. @param rdbType identifies the Redis version's encoding */
  *items(reader: RdbReader, rdbType: number, isLast: boolean): Generator<StreamItem> {
    for (let left = reader.count(); left > 0; left--) {
      for (const [id, pairs] of entriesOf(reader.string(), reader.string())) yield this.#entry(id, pairs);
    }
    if (!isLast) return;
    // Skip the stored length. Some servers have saved a wrong one, and Redis loads such a stream.
    reader.u64();
    const lastId = readId(reader);
    let maxDeletedId = ID_MIN;
    let entriesAdded = this.length;
    if (rdbType >= TYPE.stream70) {
      // Skip the first id, which follows from the entries.
      readId(reader);
      maxDeletedId = readId(reader);
      entriesAdded = number48(reader.u64());
    }
    this.metadata = { lastId, maxDeletedId, entriesAdded };
    yield { type: 'metadata', metadata: this.metadata };
    for (let left = reader.count(); left > 0; left--) yield* groupItems(this, reader, rdbType);
    if (rdbType >= TYPE.stream86) skipProducers(reader);
  }

  #entry(id: StreamId, pairs: readonly Uint8Array[]): StreamItem {
    const before = this.#previousId;
    if (id < before) throw new RdbError('entries out of order');
    this.#repeats = id === before && this.length > 0 ? this.#repeats + 1 : 0;
    if (this.length++ === 0) this.firstId = id;
    this.#previousId = id;
    const writer = restoredWriter(this.#repeats);
    return { type: 'entry', id, writer, pairs, before: this.#repeats === 0 ? before : ID_MIN };
  }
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

/** A consumer group's pending entries, in id order. They stay in the payload, because there may be millions. */
class PendingList {
  readonly #reader: RdbReader;
  /** The offset of each entry: its id, delivery time and delivery count. */
  readonly #offsets: Uint32Array;
  readonly #isTaken: Uint8Array;
  /** The number of entries that no consumer has taken. */
  untaken: number;

  constructor(reader: RdbReader) {
    this.#reader = new RdbReader(reader.bytes, 0);
    this.untaken = reader.count();
    this.#offsets = new Uint32Array(this.untaken);
    this.#isTaken = new Uint8Array(this.untaken);
    for (let index = 0; index < this.untaken; index++) {
      this.#offsets[index] = reader.offset;
      const id = reader.raw(idBytes);
      if (index > 0 && compareId(id, reader.bytes, this.#offsets[index - 1]!) <= 0)
        throw new RdbError('pending entries out of order');
      reader.integer(8);
      reader.u64();
    }
  }

  take(id: Uint8Array, consumer: ByteString): PendingEntry {
    const reader = this.#reader;
    for (let [low, high] = [0, this.#offsets.length]; low < high;) {
      const middle = (low + high) >>> 1;
      const at = this.#offsets[middle]!;
      const order = compareId(id, reader.bytes, at);
      if (order < 0) high = middle;
      else if (order > 0) low = middle + 1;
      else if (this.#isTaken[middle] === 1) break;
      else {
        this.#isTaken[middle] = 1;
        this.untaken--;
        reader.offset = at + idBytes;
        const deliveredAt = number48(reader.integer(8));
        return { id: byteString(id), consumer, deliveredAt, deliveries: number48(reader.u64()) };
      }
    }
    throw new RdbError('consumer entry is not pending in the group');
  }
}

/** Compares an id with the one at an offset. */
function compareId(id: Uint8Array, bytes: Uint8Array, at: number): number {
  for (let i = 0; i < idBytes; i++) if (id[i] !== bytes[at + i]) return id[i]! - bytes[at + i]!;
  return 0;
}

function* groupItems(stream: StreamDecoder, reader: RdbReader, rdbType: number): Generator<StreamItem> {
  const name = byteString(reader.string());
  const lastId = readId(reader);
  const counted = (read: bigint): number => (read === u64Max ? READ_UNKNOWN : number48(read));
  // Redis did not track entries read before 7.0.
  const entriesRead = rdbType >= TYPE.stream70 ? counted(reader.u64()) : entriesUpTo(stream, lastId);
  yield { type: 'group', name, group: { lastId, entriesRead } };
  const pending = new PendingList(reader);
  function* pendingOf(consumer: ByteString): Generator<StreamItem> {
    for (let left = reader.count(); left > 0; left--)
      yield { type: 'pending', group: name, entry: pending.take(reader.raw(idBytes), consumer) };
  }
  for (let left = reader.count(); left > 0; left--) {
    const consumer = byteString(reader.string());
    const seenAt = number48(reader.integer(8));
    const activeAt = rdbType >= TYPE.stream72 ? number48(reader.integer(8)) : seenAt;
    yield { type: 'consumer', group: name, name: consumer, consumer: { seenAt, activeAt } };
    yield* pendingOf(consumer);
  }
  // Entries that consumers released are pending without a consumer.
  if (rdbType >= TYPE.stream88) yield* pendingOf('');
  if (pending.untaken > 0) throw new RdbError('pending entry without a consumer');
}
