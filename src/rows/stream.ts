/**
 * Stores a stream as the named values of a collection. The first byte of a name gives its type:
 *
 * | Name | Value |
 * |---|---|
 * | `e`, ID, writer | an entry: its fields and values, then the ID of the same writer's previous entry |
 * | `m`, writer | the writer's last ID and number of entries added, and the greatest deleted ID |
 * | `g`, group | the last delivered ID, the number of entries read, and the position in each writer's entries |
 * | `c`, group, consumer | the consumer's seen time and active time |
 * | `p`, group, ID | a pending entry: its consumer, delivery time and delivery count |
 *
 * An ID is 16 big-endian bytes, so name order is entry order. Two nodes separated by a network partition may
 * assign the same ID to two entries; the writer in the name keeps both. One node may also add entries below
 * the IDs that the other has already delivered, so a consumer group tracks its position per writer.
 *
 * The part rows of a large stream may arrive in any order, so an entry may be missing between two that are
 * present. A consumer group records a gap when it passes one, and delivers entries that appear there later.
 */

import {
  ByteReader,
  type ByteString,
  type ByteWriter,
  byteString,
  bytesOf,
  codesOf,
  textOfCodes,
  transientWriter,
} from '../base/bytes.ts';
import type { Steps } from '../base/steps.ts';
import type { Collection } from './collection.ts';
import { type Bucketing, bucketingBy } from './entry-index.ts';

/** Milliseconds and a sequence number, 8 bytes each. */
export type StreamId = ByteString;

const u64Max = 2n ** 64n - 1n;
const idBytes = 16;
const writerBytes = 12;
const idCharsMax = 127;
/** Counts are stored in 48 bits, and saturate. */
const storedMax = 2 ** 48 - 1;

export const ID_MIN: StreamId = '\0'.repeat(idBytes);
export const ID_MAX: StreamId = '\xff'.repeat(idBytes);

/** The number of entries that a consumer group has read is unknown. */
export const READ_UNKNOWN = -1;

function u64Text(value: bigint): ByteString {
  const high = Number(value >> 32n);
  const low = Number(value & 0xffff_ffffn);
  const codes = codesOf(8);
  for (let i = 0; i < 4; i++) {
    codes[3 - i] = (high >>> (8 * i)) & 0xff;
    codes[7 - i] = (low >>> (8 * i)) & 0xff;
  }
  return textOfCodes(codes);
}

function u32At(id: StreamId, at: number): number {
  let value = 0;
  for (let i = at; i < at + 4; i++) value = value * 256 + id.charCodeAt(i);
  return value;
}

function u64At(id: StreamId, at: number): bigint {
  const [high, low] = [u32At(id, at), u32At(id, at + 4)];
  return high === 0 ? BigInt(low) : (BigInt(high) << 32n) + BigInt(low);
}

/** Nearly every time and sequence number is a safe integer, which is several times faster to print than a bigint. */
function numberAt(id: StreamId, at: number): number | bigint {
  const value = u32At(id, at) * 2 ** 32 + u32At(id, at + 4);
  return Number.isSafeInteger(value) ? value : u64At(id, at);
}

export function idOf(time: bigint, sequence: bigint): StreamId {
  return u64Text(time) + u64Text(sequence);
}

export function idParts(id: StreamId): readonly [time: bigint, sequence: bigint] {
  return [u64At(id, 0), u64At(id, 8)];
}

export function idText(id: StreamId): string {
  return `${numberAt(id, 0)}-${numberAt(id, 8)}`;
}

/** Returns the next ID, or undefined after `ID_MAX`. */
export function idAfter(id: StreamId): StreamId | undefined {
  const time = u64At(id, 0);
  const sequence = u64At(id, 8);
  if (sequence < u64Max) return idOf(time, sequence + 1n);
  return time < u64Max ? idOf(time + 1n, 0n) : undefined;
}

/** Returns the previous ID, or undefined before `ID_MIN`. */
export function idBefore(id: StreamId): StreamId | undefined {
  const time = u64At(id, 0);
  const sequence = u64At(id, 8);
  if (sequence > 0n) return idOf(time, sequence - 1n);
  return time > 0n ? idOf(time - 1n, u64Max) : undefined;
}

function u64Of(text: string): bigint | undefined {
  if (!/^\s*\+?[0-9]+$/.test(text)) return undefined;
  const value = BigInt(text.trim().replace('+', ''));
  return value <= u64Max ? value : undefined;
}

/**
 * Parses `ms` or `ms-sequence`. Returns undefined if the text is invalid.
 * @param missing the default sequence number
 */
export function parseId(text: string, missing = 0n): StreamId | undefined {
  if (text.length > idCharsMax) return undefined;
  const dash = text.indexOf('-');
  const time = u64Of(dash < 0 ? text : text.slice(0, dash));
  const sequence = dash < 0 ? missing : u64Of(text.slice(dash + 1));
  return time === undefined || sequence === undefined ? undefined : idOf(time, sequence);
}

export interface StreamMetadata {
  readonly lastId: StreamId;
  readonly maxDeletedId: StreamId;
  readonly entriesAdded: number;
}

const emptyMetadata: StreamMetadata = { lastId: ID_MIN, maxDeletedId: ID_MIN, entriesAdded: 0 };

export interface Entry {
  readonly name: ByteString;
  readonly id: StreamId;
}

export function entryOfName(name: ByteString): Entry {
  return { name, id: name.slice(1, 1 + idBytes) };
}

export interface Group {
  readonly lastId: StreamId;
  /** `READ_UNKNOWN` after an XDEL, or if ENTRIESREAD was not given. */
  readonly entriesRead: number;
  /**
   * The consumer group's start, and its position in each writer's entries. If omitted, all entries up to `lastId`
   * count as delivered.
   */
  readonly progress?: GroupProgress;
}

export interface GroupProgress {
  readonly start: StreamId;
  readonly byWriter: ReadonlyMap<ByteString, StreamId>;
  readonly gaps: readonly Gap[];
}

/**
 * A range of one writer's IDs that a consumer group has passed without delivery, because the entries were deleted or
 * have not arrived yet.
 */
interface Gap {
  readonly writer: ByteString;
  readonly after: StreamId;
  readonly upTo: StreamId;
}

/** A consumer group keeps only its latest gaps, because those of deleted entries never close. */
const gapsMax = 16;
/** The most entries scanned from each end of a gap, which may contain entries of other writers. */
const gapScanMax = 256;

export interface Consumer {
  readonly seenAt: number;
  readonly activeAt: number;
}

export interface PendingEntry {
  readonly id: StreamId;
  readonly consumer: ByteString;
  readonly deliveredAt: number;
  readonly deliveries: number;
}

function greater(a: StreamId, b: StreamId): StreamId {
  return a > b ? a : b;
}

/** Returns the writer in an entry's name. It is empty for an entry restored from a dump. */
function writerOf(name: ByteString): ByteString {
  return name.slice(1 + idBytes);
}

/** Returns true if a consumer group has delivered an entry, or started after it. */
export function isDelivered({ start, byWriter, gaps }: GroupProgress, { name, id }: Entry): boolean {
  const writer = writerOf(name);
  if (id > greater(start, byWriter.get(writer) ?? start)) return false;
  return !gaps.some((gap) => gap.writer === writer && gap.after < id && id <= gap.upTo);
}

/** Has one bucket for the entries of each writer. Other records join the entries that have none. */
const writers: Bucketing = bucketingBy((name) => (name[0] === 'e' ? writerOf(name) : ''));

function encoded(write: (writer: ByteWriter) => void): Uint8Array {
  const writer = transientWriter(64);
  write(writer);
  return writer.view();
}

/**
 * Returns the name prefix of a consumer group's records. It includes the length of the consumer group name, so that each
 * group's records are contiguous.
 */
function groupPrefix(tag: string, group: ByteString): ByteString {
  return `${tag}${String.fromCharCode(group.length >> 8, group.length & 0xff)}${group}`;
}

export function groupOfPendingName(name: ByteString): ByteString {
  return name.slice(3, -idBytes);
}

export function consumerOfName(name: ByteString): {
  readonly group: ByteString;
  readonly consumer: ByteString;
} {
  const end = 3 + name.charCodeAt(1) * 256 + name.charCodeAt(2);
  return { group: name.slice(3, end), consumer: name.slice(end) };
}

/** Returns the ID in the name of an entry or a pending entry. */
export function idOfName(name: ByteString): StreamId {
  return name[0] === 'p' ? name.slice(-idBytes) : name.slice(1, 1 + idBytes);
}

/** One named value of a stream; see the table above. */
export interface StreamRecord {
  readonly name: ByteString;
  readonly value: Uint8Array;
}

/** @param before the ID of the writer's previous entry */
export function entryRecord(
  id: StreamId,
  writer: ByteString,
  fields: readonly Uint8Array[],
  before: StreamId,
): StreamRecord {
  const value = encoded((own) => {
    for (const field of fields) own.blob(field);
    own.blob(bytesOf(before));
  });
  return { name: `e${id}${writer}`, value };
}

export function metadataRecord(
  writer: ByteString,
  { lastId, maxDeletedId, entriesAdded }: StreamMetadata,
): StreamRecord {
  const value = encoded((own) => {
    own.rawText(lastId + maxDeletedId);
    own.u48(Math.min(entriesAdded, storedMax));
  });
  return { name: `m${writer}`, value };
}

export function groupRecord(name: ByteString, { lastId, entriesRead, progress }: Group): StreamRecord {
  const value = encoded((writer) => {
    writer.rawText(lastId);
    writer.f64(entriesRead);
    writer.text(progress?.start ?? lastId);
    for (const [own, id] of progress?.byWriter ?? []) {
      writer.text(own);
      writer.text(id);
    }
    for (const gap of progress?.gaps ?? []) {
      writer.text(gap.writer);
      writer.text(gap.after + gap.upTo);
    }
  });
  return { name: `g${name}`, value };
}

export function consumerRecord(
  group: ByteString,
  name: ByteString,
  { seenAt, activeAt }: Consumer,
): StreamRecord {
  const value = encoded((writer) => {
    writer.u48(seenAt);
    writer.u48(activeAt);
  });
  return { name: groupPrefix('c', group) + name, value };
}

export function pendingRecord(
  group: ByteString,
  { id, consumer, deliveredAt, deliveries }: PendingEntry,
): StreamRecord {
  const value = encoded((writer) => {
    writer.u48(deliveredAt);
    writer.u48(Math.min(deliveries, storedMax));
    writer.text(consumer);
  });
  return { name: groupPrefix('p', group) + id, value };
}

function decodePending(name: ByteString, value: Uint8Array): PendingEntry {
  const reader = new ByteReader(value);
  const deliveredAt = reader.u48();
  const deliveries = reader.u48();
  return { id: idOfName(name), consumer: reader.text(), deliveredAt, deliveries };
}

/**
 * Returns true if a record has the layout of a restored stream, so that `Stream` can read it.
 * @throws CodedError `protocol` if the value is truncated
 */
export function isRestoredRecord({ name, value }: StreamRecord): boolean {
  const reader = new ByteReader(value);
  const afterGroup = name.length - 3 - (name.charCodeAt(1) * 256 + name.charCodeAt(2));
  switch (name[0]) {
    case 'e': {
      let blobs = 0;
      let lastBytes = 0;
      for (; reader.remaining > 0; blobs++) lastBytes = reader.blob().length;
      const hasWriter = name.length === 1 + idBytes || name.length === 1 + idBytes + writerBytes;
      return hasWriter && blobs % 2 === 1 && lastBytes === idBytes;
    }
    case 'm':
      return name === 'm' && value.length === 2 * idBytes + 6;
    case 'g': {
      reader.skip(idBytes);
      const entriesRead = reader.f64();
      const isCount = Number.isSafeInteger(entriesRead) && entriesRead >= READ_UNKNOWN;
      return isCount && reader.text().length === idBytes && reader.remaining === 0;
    }
    case 'c':
      return afterGroup >= 0 && value.length === 12;
    case 'p':
      reader.skip(12);
      reader.text();
      return afterGroup === idBytes && reader.remaining === 0;
    default:
      return false;
  }
}

/** Returns the writer of a restored entry that repeats the ID of the `repeats` entries before it. */
export function restoredWriter(repeats: number): ByteString {
  return repeats === 0 ? '' : u64Text(BigInt(repeats)).padStart(writerBytes, '\0');
}

export class Stream {
  readonly #values: Collection;

  constructor(values: Collection) {
    this.#values = values;
  }

  get values(): Collection {
    return this.#values;
  }

  get exists(): boolean {
    return this.#values.kind !== 0;
  }

  #metadataAt(name: ByteString): StreamMetadata {
    const value = this.#values.get(name)?.value;
    if (value === undefined) return emptyMetadata;
    const text = byteString(value.subarray(0, 2 * idBytes));
    const reader = new ByteReader(value, 2 * idBytes);
    return {
      lastId: text.slice(0, idBytes),
      maxDeletedId: text.slice(idBytes),
      entriesAdded: reader.u48(),
    };
  }

  #set({ name, value }: StreamRecord): void {
    this.#values.set(name, value);
  }

  get metadata(): StreamMetadata {
    let { lastId, maxDeletedId, entriesAdded } = emptyMetadata;
    for (const name of this.#names('m')) {
      const own = this.#metadataAt(name);
      lastId = greater(lastId, own.lastId);
      maxDeletedId = greater(maxDeletedId, own.maxDeletedId);
      entriesAdded += own.entriesAdded;
    }
    return { lastId, maxDeletedId, entriesAdded };
  }

  /** Replaces the metadata of all writers. */
  set metadata(metadata: StreamMetadata) {
    for (const name of this.#names('m')) if (name !== 'm') this.#values.delete(name);
    this.#set(metadataRecord('', metadata));
  }

  recordDeleted(id: StreamId): void {
    const metadata = this.#metadataAt('m');
    if (id > metadata.maxDeletedId) this.#set(metadataRecord('', { ...metadata, maxDeletedId: id }));
  }

  // Entries.

  get #first(): number {
    return this.#values.rankOf('e');
  }

  get length(): number {
    return this.#values.rankOf('f') - this.#first;
  }

  /** Returns the entries with IDs in `[from, to]`. */
  range(
    from: StreamId,
    to: StreamId,
    countMax: number = Number.POSITIVE_INFINITY,
    isReverse = false,
  ): Entry[] {
    const found = this.#values.namesBetween(...this.#ranksOf(from, to, countMax, isReverse));
    return (isReverse ? found.reverse() : found).map(entryOfName);
  }

  /** Like `range`, for a range of any size. Returns the names of the entries; see `entryOfName`. */
  *namesOf(from: StreamId, to: StreamId, countMax: number, isReverse = false): Steps<ByteString[]> {
    const found = yield* this.#values.namesByRank(...this.#ranksOf(from, to, countMax, isReverse));
    return isReverse ? found.reverse() : found;
  }

  #ranksOf(from: StreamId, to: StreamId, countMax: number, isReverse: boolean): [begin: number, end: number] {
    const begin = this.#values.rankOf(`e${from}`);
    const end = this.#values.rankOf(`e${to}\xff\xff\xff\xff\xff\xff\xff`);
    return isReverse ? [Math.max(begin, end - countMax), end] : [begin, Math.min(end, begin + countMax)];
  }

  /** Returns the lowest ID of an entry that is above `id`. */
  idAbove(id: StreamId): StreamId | undefined {
    const name = this.#nameFrom(`e${id}${'\xff'.repeat(writerBytes + 1)}`);
    return name.startsWith('e') ? idOfName(name) : undefined;
  }

  /** Returns the first name that is not below `name`, or '' if there is none. */
  #nameFrom(name: ByteString): ByteString {
    return this.#values.nameAt(this.#values.rankOf(name)) ?? '';
  }

  /** Removes the oldest entries, up to the ID `to`. Returns their number. */
  *trim(to: StreamId, countMax: number): Steps<number> {
    const names = yield* this.namesOf(ID_MIN, to, countMax);
    yield* this.#values.deleteAll(names);
    return names.length;
  }

  get firstId(): StreamId {
    return this.range(ID_MIN, ID_MAX, 1)[0]?.id ?? ID_MIN;
  }

  /** Returns an entry's fields and values in their original order. */
  fieldsOf(entry: Entry): Uint8Array[] {
    const blobs = this.#blobsOf(entry);
    return blobs.length % 2 === 0 ? blobs : blobs.slice(0, -1);
  }

  /** Returns the ID of the same writer's previous entry, or `ID_MIN` if none is recorded. */
  #idBefore(entry: Entry): StreamId {
    const blobs = this.#blobsOf(entry);
    return blobs.length % 2 === 0 ? ID_MIN : byteString(blobs.at(-1)!);
  }

  #blobsOf({ name }: Entry): Uint8Array[] {
    const reader = new ByteReader(this.#values.get(name)!.value);
    const fields: Uint8Array[] = [];
    while (reader.remaining > 0) fields.push(reader.blob());
    return fields;
  }

  /**
   * Adds an entry.
   * @param isOwn true for a new entry, whose ID another node may also assign; false for a restored copy,
   *   which is deduplicated
   */
  add(id: StreamId, fields: readonly Uint8Array[], isOwn: boolean): void {
    const writer = isOwn ? this.#ownWriter() : '';
    const metadata = this.#metadataAt(`m${writer}`);
    this.#set(entryRecord(id, writer, fields, metadata.lastId));
    this.#set(metadataRecord(writer, { ...metadata, lastId: id, entriesAdded: metadata.entriesAdded + 1 }));
  }

  /**
   * Returns this node's writer ID: its actor and a start time. A node that finds no record of itself starts a
   * new writer, because it may have added entries as a fallback node and handed them off. A consumer group that
   * receives the later entries must not treat those as delivered.
   */
  #ownWriter(): ByteString {
    const { actor, time } = this.#values.mark();
    const own = u64Text(BigInt(actor)).slice(2);
    return this.#names(`m${own}`).at(-1)?.slice(1) ?? own + u64Text(BigInt(time)).slice(2);
  }

  remove({ name }: Entry): void {
    this.#values.delete(name);
  }

  // Consumer groups.

  #names(prefix: ByteString): readonly ByteString[] {
    return this.#values.namesBetween(...this.#ranksOfPrefix(prefix));
  }

  #ranksOfPrefix(prefix: ByteString): [begin: number, end: number] {
    // The exclusive upper bound is the prefix with its last byte incremented.
    const end = prefix.slice(0, -1) + String.fromCharCode(prefix.charCodeAt(prefix.length - 1) + 1);
    return [this.#values.rankOf(prefix), this.#values.rankOf(end)];
  }

  groups(): ByteString[] {
    return this.#names('g').map((name) => name.slice(1));
  }

  group(name: ByteString): Required<Group> | undefined {
    const value = this.#values.get(`g${name}`)?.value;
    if (value === undefined) return undefined;
    const reader = new ByteReader(value, idBytes);
    const entriesRead = reader.f64();
    const start = reader.text();
    const byWriter = new Map<ByteString, StreamId>();
    const gaps: Gap[] = [];
    while (reader.remaining > 0) {
      const writer = reader.text();
      const ids = reader.text();
      if (ids.length === idBytes) byWriter.set(writer, ids);
      else gaps.push({ writer, after: ids.slice(0, idBytes), upTo: ids.slice(idBytes) });
    }
    return {
      lastId: byteString(value.subarray(0, idBytes)),
      entriesRead,
      progress: { start, byWriter, gaps },
    };
  }

  setGroup(name: ByteString, group: Group): void {
    this.#set(groupRecord(name, group));
  }

  /**
   * Returns a consumer group's undelivered entries in ID order, and its progress after them. `progress` is the same
   * object if it did not advance.
   */
  *unread(progress: GroupProgress, countMax: number): Steps<{ entries: Entry[]; progress: GroupProgress }> {
    const { start } = progress;
    const late = progress.gaps.flatMap((gap) => this.#entriesIn(gap)).slice(0, countMax);
    const ahead = late.length < countMax ? yield* this.#ahead(progress, countMax - late.length) : undefined;
    if (ahead === undefined && late.length === 0) return { entries: [], progress };
    const entries = [...late, ...(ahead?.entries ?? [])].sort((a, b) => (a.name < b.name ? -1 : 1));
    const { byWriter } = ahead ?? progress;
    const passed = [...progress.gaps];
    // A stream in a single row arrives atomically, so it has no gaps.
    if (this.#values.hasParts) {
      for (const [writer, upTo] of byWriter) {
        const after = greater(start, progress.byWriter.get(writer) ?? start);
        if (after < upTo) passed.push({ writer, after, upTo });
      }
    }
    const gaps = passed.flatMap((gap) => this.#remainingGaps(gap, entries)).slice(-gapsMax);
    return { entries, progress: { start, byWriter, gaps } };
  }

  #entriesIn({ writer, after, upTo }: Gap): Entry[] {
    const isOwn = ({ name }: Entry): boolean => writerOf(name) === writer;
    const from = idAfter(after)!;
    const first = this.range(from, upTo, gapScanMax);
    if (first.length < gapScanMax || first.some(isOwn)) return first.filter(isOwn);
    return this.range(from, upTo, gapScanMax, true).reverse().filter(isOwn);
  }

  /**
   * Returns the gaps that remain after some entries were delivered.
   * @param delivered the delivered entries, in ID order
   */
  #remainingGaps(gap: Gap, delivered: readonly Entry[]): Gap[] {
    const { writer, upTo } = gap;
    let { after } = gap;
    const remaining: Gap[] = [];
    for (const entry of delivered) {
      if (writerOf(entry.name) !== writer || entry.id <= after || entry.id > upTo) continue;
      const before = this.#idBefore(entry);
      if (after < before && before < entry.id) remaining.push({ writer, after, upTo: before });
      after = entry.id;
    }
    if (after < upTo) remaining.push({ writer, after, upTo });
    return remaining;
  }

  /**
   * Returns the entries beyond a consumer group's position, and its new position per writer. Returns undefined if
   * nothing was added.
   */
  *#ahead(
    { start, byWriter }: GroupProgress,
    countMax: number,
  ): Steps<{ entries: Entry[]; byWriter: GroupProgress['byWriter'] } | undefined> {
    const deliveredUpTo = (writer: ByteString): StreamId => greater(start, byWriter.get(writer) ?? start);
    const next = new Map(byWriter);
    let from = ID_MAX;
    for (const name of this.#names('m')) {
      const writer = name.slice(1);
      const { lastId } = this.#metadataAt(name);
      const delivered = deliveredUpTo(writer);
      if (lastId <= delivered) continue;
      if (delivered < from) from = delivered;
      next.set(writer, lastId);
    }
    const after = idAfter(from);
    if (after === undefined) return undefined;
    const found = this.range(after, ID_MAX, countMax);
    let entries = found.filter(({ name, id }) => id > deliveredUpTo(writerOf(name)));
    // Any number of other writers' delivered entries may precede a writer's next one.
    if (entries.length < countMax && found.length === countMax)
      entries = yield* this.#entriesAfter((writer) => greater(from, deliveredUpTo(writer)), countMax);
    // At the end of the stream, advance past missing entries too.
    const reached = entries.length < countMax ? next : new Map(byWriter);
    // Writers from before an XSETID have no metadata, only entries.
    for (const { name, id } of entries) {
      const writer = writerOf(name);
      reached.set(writer, greater(id, reached.get(writer) ?? id));
    }
    return { entries, byWriter: reached };
  }

  /** Returns the first entries that are beyond an ID for each writer, without visiting the others. */
  *#entriesAfter(idOfWriter: (writer: ByteString) => StreamId, countMax: number): Steps<Entry[]> {
    const order = yield* this.#values.orders.byBucket(writers);
    const rankOf = (writer: ByteString, name: ByteString): number =>
      order.rankOf(
        order.find((other) => {
          const own = writers.bucketOf(other.name);
          return own < writer || (own === writer && other.name < name);
        }),
      );
    const names: ByteString[] = [];
    for (let rank = 0; rank < order.size;) {
      const writer = writers.bucketOf(order.at(rank)!.name);
      const first = idAfter(idOfWriter(writer));
      const end = rankOf(writer, 'f');
      const begin = first === undefined ? end : rankOf(writer, `e${first}`);
      for (const { name } of order.slice(begin, Math.min(end, begin + countMax))) names.push(name);
      rank = rankOf(`${writer}\0`, '');
    }
    return names.sort().slice(0, countMax).map(entryOfName);
  }

  *removeGroup(name: ByteString): Steps<void> {
    for (const tag of ['c', 'p'])
      yield* this.#values.deleteAll(
        yield* this.#values.namesByRank(...this.#ranksOfPrefix(groupPrefix(tag, name))),
      );
    this.#values.delete(`g${name}`);
  }

  consumers(group: ByteString): ByteString[] {
    const prefix = groupPrefix('c', group);
    return this.#names(prefix).map((name) => name.slice(prefix.length));
  }

  consumerCount(group: ByteString): number {
    const [begin, end] = this.#ranksOfPrefix(groupPrefix('c', group));
    return end - begin;
  }

  consumer(group: ByteString, name: ByteString): Consumer | undefined {
    const value = this.#values.get(groupPrefix('c', group) + name)?.value;
    if (value === undefined) return undefined;
    const reader = new ByteReader(value);
    return { seenAt: reader.u48(), activeAt: reader.u48() };
  }

  setConsumer(group: ByteString, name: ByteString, consumer: Consumer): void {
    this.#set(consumerRecord(group, name, consumer));
  }

  removeConsumer(group: ByteString, name: ByteString): void {
    this.#values.delete(groupPrefix('c', group) + name);
  }

  /** Returns the IDs of a consumer group's first and last pending entries, if it has any. */
  pendingBounds(group: ByteString): readonly [first: StreamId, last: StreamId] | undefined {
    const [begin, end] = this.#ranksOfPending(group);
    if (begin === end) return undefined;
    return [idOfName(this.#values.nameAt(begin)!), idOfName(this.#values.nameAt(end - 1)!)];
  }

  #ranksOfPending(group: ByteString): [begin: number, end: number] {
    const prefix = groupPrefix('p', group);
    return [this.#values.rankOf(prefix), this.#values.rankOf(`${prefix}${ID_MAX}\0`)];
  }

  /**
   * Lazily yields a consumer group's pending entries from an ID on. The caller may modify them during the iteration.
   */
  *pendingFrom(group: ByteString, id: StreamId): Generator<PendingEntry> {
    const prefix = groupPrefix('p', group);
    for (let name = this.#nameFrom(prefix + id); name.startsWith(prefix); name = this.#nameFrom(`${name}\0`))
      yield this.#pendingAt(name);
  }

  /** Returns up to `countMax` of a consumer group's pending entries from an ID on. It is faster than `pendingFrom` for many. */
  pendingPage(group: ByteString, id: StreamId, countMax: number): PendingEntry[] {
    const values = this.#values;
    const prefix = groupPrefix('p', group);
    const begin = values.rankOf(prefix + id);
    return values
      .entriesBetween(begin, begin + countMax)
      .filter(({ name }) => name.startsWith(prefix))
      .map((entry) => decodePending(entry.name, values.valueOfEntry(entry).value));
  }

  pendingCount(group: ByteString): number {
    const [begin, end] = this.#ranksOfPending(group);
    return end - begin;
  }

  /** Unlike `pendingOf`, it reads no row. */
  isPending(group: ByteString, id: StreamId): boolean {
    return this.#values.entryOf(groupPrefix('p', group) + id) !== undefined;
  }

  pendingOf(group: ByteString, id: StreamId): PendingEntry | undefined {
    const name = groupPrefix('p', group) + id;
    return this.#values.entryOf(name) === undefined ? undefined : this.#pendingAt(name);
  }

  #pendingAt(name: ByteString): PendingEntry {
    return decodePending(name, this.#values.get(name)!.value);
  }

  setPending(group: ByteString, entry: PendingEntry): void {
    this.#set(pendingRecord(group, entry));
  }

  /** Removes a pending entry. Returns true if it existed. */
  acknowledge(group: ByteString, id: StreamId): boolean {
    return this.#values.delete(groupPrefix('p', group) + id);
  }
}
