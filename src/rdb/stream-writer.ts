/** Encodes streams in RDB format. `streams.ts` describes the layout of the listpacks. */

import { type ByteString, ByteWriter, byteString, bytesOf } from '../base/bytes.ts';
import type { Collection } from '../rows/collection.ts';
import {
  type Entry,
  ID_MAX,
  ID_MIN,
  idAfter,
  idParts,
  READ_UNKNOWN,
  Stream,
  type StreamId,
} from '../rows/stream.ts';
import { STREAM_FLAG, TYPE } from './codes.ts';
import { hasTwoBackLengths, ListpackWriter } from './listpack.ts';
import type { RdbWriter } from './rdb.ts';
import { type DumpTarget, STEP_BYTES, STEP_ELEMENTS, type WriteOptions, type WriteSteps } from './target.ts';

/** The RDB versions of Redis 7.0 and 7.2. */
const version70 = 10;
const version72 = 11;
/** A listpack ends at this many entries, or with the entry that reaches this size. */
const entriesPerListpack = 100;
const listpackBytes = 64 * 1024;
/** An entry takes several times as long to encode as an element of another collection. */
const stepEntries = STEP_ELEMENTS / 4;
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
    pack.integer(isSame ? STREAM_FLAG.sameFields : 0n);
    pack.integer(BigInt.asIntN(64, time - firstTime));
    pack.integer(BigInt.asIntN(64, sequence - firstSequence));
    if (!isSame) pack.integer(BigInt(pairs.length / 2));
    for (const [at, text] of pairs.entries()) if (!isSame || at % 2 === 1) pack.text(text);
    pack.integer(BigInt(isSame ? 3 + shared.length : 4 + pairs.length));
  }
  return pack.take();
}

/** Returns the entries after an id, or from the start. */
function entriesAfter(
  stream: Stream,
  after: StreamId | undefined,
  upTo: StreamId,
  countMax?: number,
): Entry[] {
  const from = after === undefined ? ID_MIN : idAfter(after);
  return from === undefined ? [] : stream.range(from, upTo, countMax);
}

/**
 * Divides the entries among listpacks, and returns the last id of each. Entries with the same id, which two nodes
 * may assign, share a listpack, because Redis rejects two listpacks that start with the same id.
 */
function* listpackEnds(stream: Stream): Generator<void, StreamId[]> {
  const ends: StreamId[] = [];
  for (let read = 0; ;) {
    let end: StreamId | undefined;
    let bytes = 0;
    for (const entry of entriesAfter(stream, ends.at(-1), ID_MAX, entriesPerListpack)) {
      end = entry.id;
      read++;
      for (const { length } of stream.fieldsOf(entry)) bytes += length + 2;
      if (bytes >= listpackBytes) break;
    }
    if (end === undefined) return ends;
    ends.push(end);
    if (read < stepEntries) continue;
    read = 0;
    yield;
  }
}

/**
 * Writes a stream.
 *
 * A string with two possible back-lengths crashes every server that expects the other one (`target.ts`). If
 * the target is unknown, the payload uses the long form and carries two markers that older servers ignore and
 * newer ones reject: Valkey 9 rejects RDB version 0, and Redis 8.8 rejects an entry count that is stored as
 * text.
 */
export function* writeStream(writer: RdbWriter, collection: Collection, options: WriteOptions): WriteSteps {
  const { target } = options;
  const hasActiveTimes = target.hasActiveTimes === true;
  const stream = new Stream(collection);
  const ends = yield* listpackEnds(stream);
  let version = hasActiveTimes ? version72 : version70;
  options.begin(hasActiveTimes ? TYPE.stream72 : TYPE.stream70);
  writer.length(ends.length);
  let written = 0;
  for (const [at, end] of ends.entries()) {
    const entries = entriesAfter(stream, ends[at - 1], end);
    const isMarked =
      !target.isKnown && entries.some((entry) => stream.fieldsOf(entry).some(hasTwoBackLengths));
    if (isMarked) {
      options.onMismatch('back-length');
      version = 0;
    }
    writer.text(entries[0]!.id);
    writer.string(listpackOf(stream, entries, target, isMarked));
    written += entries.length;
    if (written < stepEntries && writer.size < STEP_BYTES) continue;
    written = 0;
    yield;
  }
  const { lastId, maxDeletedId } = stream.metadata;
  writer.length(stream.length);
  for (const id of [lastId, stream.firstId, maxDeletedId]) writeId(writer, id);
  // Redis 8.10 and later refuse a file in which a stream has, or a group has read, more entries than were added.
  const entriesAdded = Math.max(stream.metadata.entriesAdded, stream.length);
  writer.length(entriesAdded);
  const groups = stream.groups();
  writer.length(groups.length);
  let records = 0;
  for (const name of groups) {
    for (const _ of writeGroup(writer, stream, name, entriesAdded, hasActiveTimes))
      if (++records % stepEntries === 0) yield;
  }
  return version;
}

/** Writes a consumer group. Yields after each of its records. */
function* writeGroup(
  writer: RdbWriter,
  stream: Stream,
  name: ByteString,
  entriesAdded: number,
  hasActiveTimes: boolean,
): Generator<void> {
  const { lastId, entriesRead } = stream.group(name)!;
  writer.text(name);
  writeId(writer, lastId);
  writer.length(entriesRead === READ_UNKNOWN ? u64Max : Math.min(entriesRead, entriesAdded));
  writer.length(stream.pendingCount(name));
  yield;
  // The ids of each consumer share one buffer, because there may be millions.
  const pendingOf = new Map(stream.consumers(name).map((consumer) => [consumer, new ByteWriter(idBytes)]));
  for (const { id, consumer, deliveredAt, deliveries } of stream.pendingFrom(name, ID_MIN)) {
    writer.rawText(id);
    writer.time(deliveredAt);
    writer.length(deliveries);
    // Redis crashes on a pending entry without a consumer, so an entry released on Redis 8.8 is assigned to the
    // consumer with the empty name.
    if (!pendingOf.has(consumer)) pendingOf.set(consumer, new ByteWriter(idBytes));
    pendingOf.get(consumer)!.rawText(id);
    yield;
  }
  writer.length(pendingOf.size);
  for (const [consumer, ids] of pendingOf) {
    const { seenAt = 0, activeAt = 0 } = stream.consumer(name, consumer) ?? {};
    writer.text(consumer);
    writer.time(seenAt);
    if (hasActiveTimes) writer.time(activeAt === 0 ? -1 : activeAt);
    writer.length(ids.length / idBytes);
    yield;
    for (let at = 0; at < ids.length; at += idBytes) {
      writer.raw(ids.bytes.subarray(at, at + idBytes));
      yield;
    }
  }
}
