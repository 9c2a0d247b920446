/** Encodes streams in RDB format. `streams.ts` describes the layout of the listpacks. */

import { type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import type { Collection } from '../../rows/collection.ts';
import {
  type Entry,
  ID_MAX,
  ID_MIN,
  idParts,
  READ_UNKNOWN,
  Stream,
  type StreamId,
} from '../streams/data-model.ts';
import { hasTwoBackLengths, ListpackWriter } from './listpack.ts';
import type { RdbWriter } from './rdb.ts';
import type { DumpTarget } from './target.ts';

/** The RDB type of streams in Redis 7.0, and the RDB version of that release. */
const [type70, version70] = [19, 10];
const entriesPerListpack = 100;
const flagSameFields = 2n;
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
