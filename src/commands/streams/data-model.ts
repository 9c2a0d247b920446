/**
 * A stream as values with names. A letter tells what a name is of:
 *
 * | Name | Value |
 * |---|---|
 * | `e`, id, writer | an entry: its fields and values, then the id of its writer's entry before it |
 * | `m`, writer | of their entries the last id and how many there ever were, and the greatest id that they deleted |
 * | `g`, group | the id delivered last, how many entries were read up to there, and up to where the entries of each writer |
 * | `c`, group, consumer | when it asked last, and when it got something last |
 * | `p`, group, id | an entry that was delivered and not acknowledged: to whom, when, how often |
 *
 * An id is 16 bytes, so that the order of names is that of entries. Two nodes that cannot hear each other may give one id to two entries:
 * the writer in the name keeps both. For the same reason what one of them added may have lower ids than what a group was given by the
 * other; so a group knows how far it is by writer.
 *
 * The parts of a large stream may come in any order, so an entry may be missing between two that are there. A group notes such a *gap*
 * when it passes it, and is given what turns up there later.
 */

import { ByteReader, type ByteString, ByteWriter, byteString, bytesOf } from '../../base/bytes.ts';
import type { ErrorReply } from '../../resp/value.ts';
import type { Collection } from '../../rows/collection.ts';
import { refuse } from '../core/arguments.ts';
import { errorReply } from '../core/error-replies.ts';

/** An id: milliseconds and a sequence number, 8 bytes each. */
export type StreamId = ByteString;

const u64Max = 2n ** 64n - 1n;
const idBytes = 16;
const idCharsMax = 127;
/** Counts are kept in 48 bits, and stay at that. */
const storedMax = 2 ** 48 - 1;

export const ID_MIN: StreamId = '\0'.repeat(idBytes);
export const ID_MAX: StreamId = '\xff'.repeat(idBytes);
export const ERROR_STREAM_ID: ErrorReply = errorReply(
  'ERR Invalid stream ID specified as stream command argument',
);

/** The entries read by a group are not known. */
export const READ_UNKNOWN = -1;

function u64Text(value: bigint): ByteString {
  const [high, low] = [Number(value >> 32n), Number(value & 0xffff_ffffn)];
  const codes = [high, low].flatMap((half) => [half >>> 24, half >>> 16, half >>> 8, half]);
  return String.fromCharCode(...codes.map((code) => code & 0xff));
}

function u64At(id: StreamId, at: number): bigint {
  let value = 0n;
  for (let i = at; i < at + 8; i++) value = value * 256n + BigInt(id.charCodeAt(i));
  return value;
}

export function idOf(time: bigint, sequence: bigint): StreamId {
  return u64Text(time) + u64Text(sequence);
}

/** Milliseconds and sequence number. */
export function idParts(id: StreamId): readonly [time: bigint, sequence: bigint] {
  return [u64At(id, 0), u64At(id, 8)];
}

export function idText(id: StreamId): string {
  return idParts(id).join('-');
}

export function idReply(id: StreamId): Uint8Array {
  return bytesOf(idText(id));
}

/** The next id after one; undefined after the last there is. */
export function idAfter(id: StreamId): StreamId | undefined {
  const [time, sequence] = [u64At(id, 0), u64At(id, 8)];
  if (sequence < u64Max) return idOf(time, sequence + 1n);
  return time < u64Max ? idOf(time + 1n, 0n) : undefined;
}

/** The one before; undefined before the first. */
export function idBefore(id: StreamId): StreamId | undefined {
  const [time, sequence] = [u64At(id, 0), u64At(id, 8)];
  if (sequence > 0n) return idOf(time, sequence - 1n);
  return time > 0n ? idOf(time - 1n, u64Max) : undefined;
}

function u64Of(text: string): bigint | undefined {
  if (!/^\s*\+?[0-9]+$/.test(text)) return undefined;
  const value = BigInt(text.trim().replace('+', ''));
  return value <= u64Max ? value : undefined;
}

/** `ms` or `ms-sequence`; undefined for anything else. @param missing the sequence where none is said */
export function parseId(text: string, missing = 0n): StreamId | undefined {
  if (text.length > idCharsMax) return undefined;
  const dash = text.indexOf('-');
  const time = u64Of(dash < 0 ? text : text.slice(0, dash));
  const sequence = dash < 0 ? missing : u64Of(text.slice(dash + 1));
  return time === undefined || sequence === undefined ? undefined : idOf(time, sequence);
}

/** An id of a command that takes no `-` and `+`. */
export function strictIdOf(bytes: Uint8Array, missing = 0n): StreamId {
  return parseId(byteString(bytes), missing) ?? refuse(ERROR_STREAM_ID);
}

/** An id, or `-` and `+` for the first and the last there is. */
export function rangeIdOf(bytes: Uint8Array, missing = 0n): StreamId {
  const text = byteString(bytes);
  if (text === '-') return ID_MIN;
  return text === '+' ? ID_MAX : strictIdOf(bytes, missing);
}

export interface StreamFacts {
  readonly lastId: StreamId;
  readonly maxDeletedId: StreamId;
  readonly entriesAdded: number;
}

const factsNone: StreamFacts = { lastId: ID_MIN, maxDeletedId: ID_MIN, entriesAdded: 0 };

export interface Entry {
  readonly name: ByteString;
  readonly id: StreamId;
}

export interface Group {
  readonly lastId: StreamId;
  /** `READ_UNKNOWN` after an XDEL, or where it was not said. */
  readonly entriesRead: number;
  /** Where it began, and up to where it was given the entries of each writer since. Left out, all up to `lastId` counts as given. */
  readonly progress?: GroupProgress;
}

export interface GroupProgress {
  readonly start: StreamId;
  readonly byWriter: ReadonlyMap<ByteString, StreamId>;
  readonly gaps: readonly Gap[];
}

/** Ids of one writer that a group has passed, and was not given: their entries were deleted, or have not come yet. */
interface Gap {
  readonly writer: ByteString;
  readonly after: StreamId;
  readonly upTo: StreamId;
}

/** A group keeps the latest ones: those of deleted entries never close. */
const gapsMax = 16;
/** Entries of other writers may lie in a gap: so many are looked at from each of its ends. */
const gapLookMax = 256;

export interface Consumer {
  readonly seenAt: number;
  readonly activeAt: number;
}

export interface Pending {
  readonly id: StreamId;
  readonly consumer: ByteString;
  readonly deliveredAt: number;
  readonly deliveries: number;
}

function greater(a: StreamId, b: StreamId): StreamId {
  return a > b ? a : b;
}

/** Of the name of an entry; empty for one that was restored from a dump. */
function writerOf(name: ByteString): ByteString {
  return name.slice(1 + idBytes);
}

function encoded(write: (writer: ByteWriter) => void): Uint8Array {
  const writer = new ByteWriter(64);
  write(writer);
  return writer.view();
}

/** A group's name before what is the group's: of any length, and yet the names of one group stand together. */
function ofGroup(letter: string, group: ByteString): ByteString {
  return `${letter}${String.fromCharCode(group.length >> 8, group.length & 0xff)}${group}`;
}

export class Stream {
  readonly #values: Collection;

  constructor(values: Collection) {
    this.#values = values;
  }

  get exists(): boolean {
    return this.#values.kind !== 0;
  }

  #factsAt(name: ByteString): StreamFacts {
    const value = this.#values.get(name)?.value;
    if (value === undefined) return factsNone;
    const text = byteString(value.subarray(0, 2 * idBytes));
    const reader = new ByteReader(value, 2 * idBytes);
    return {
      lastId: text.slice(0, idBytes),
      maxDeletedId: text.slice(idBytes),
      entriesAdded: reader.u48(),
    };
  }

  #setFacts(name: ByteString, { lastId, maxDeletedId, entriesAdded }: StreamFacts): void {
    const value = encoded((writer) => {
      writer.rawText(lastId + maxDeletedId);
      writer.u48(Math.min(entriesAdded, storedMax));
    });
    this.#values.set(name, value);
  }

  get facts(): StreamFacts {
    let { lastId, maxDeletedId, entriesAdded } = factsNone;
    for (const name of this.#names('m')) {
      const own = this.#factsAt(name);
      lastId = greater(lastId, own.lastId);
      maxDeletedId = greater(maxDeletedId, own.maxDeletedId);
      entriesAdded += own.entriesAdded;
    }
    return { lastId, maxDeletedId, entriesAdded };
  }

  /** Whatever writers said before. */
  set facts(facts: StreamFacts) {
    for (const name of this.#names('m')) if (name !== 'm') this.#values.delete(name);
    this.#setFacts('m', facts);
  }

  noteDeleted(id: StreamId): void {
    const facts = this.#factsAt('m');
    if (id > facts.maxDeletedId) this.#setFacts('m', { ...facts, maxDeletedId: id });
  }

  // Entries.

  get #first(): number {
    return this.#values.placeOf('e');
  }

  get length(): number {
    return this.#values.placeOf('f') - this.#first;
  }

  /** Entries from one id to another, both included. */
  range(
    from: StreamId,
    to: StreamId,
    countMax: number = Number.POSITIVE_INFINITY,
    isReverse = false,
  ): Entry[] {
    const begin = this.#values.placeOf(`e${from}`);
    const end = this.#values.placeOf(`e${to}\xff\xff\xff\xff\xff\xff\xff`);
    if (begin >= end) return [];
    const found = isReverse
      ? this.#values.namesBetween(Math.max(begin, end - countMax), end).reverse()
      : this.#values.namesBetween(begin, Math.min(end, begin + countMax));
    return found.map((name) => ({ name, id: name.slice(1, 1 + idBytes) }));
  }

  get firstId(): StreamId {
    return this.range(ID_MIN, ID_MAX, 1)[0]?.id ?? ID_MIN;
  }

  /** Fields and values, in the order in which they were given. */
  fieldsOf(entry: Entry): Uint8Array[] {
    const blobs = this.#blobsOf(entry);
    return blobs.length % 2 === 0 ? blobs : blobs.slice(0, -1);
  }

  /** The id of its writer's entry before it, where it tells. */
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

  /** @param isOwn it is new, and another node may add one with the same id; else it is a copy, of which one is enough */
  add(id: StreamId, fields: readonly Uint8Array[], isOwn: boolean): void {
    const writer = isOwn ? this.#ownWriter() : '';
    const facts = this.#factsAt(`m${writer}`);
    const value = encoded((own) => {
      for (const field of fields) own.blob(field);
      own.blob(bytesOf(facts.lastId));
    });
    this.#values.set(`e${id}${writer}`, value);
    this.#setFacts(`m${writer}`, { ...facts, lastId: id, entriesAdded: facts.entriesAdded + 1 });
  }

  /**
   * This node as a writer: its actor, and when it began. One that finds nothing of itself begins anew, for it may have added entries all
   * the same, as a stand-in that has handed them over: a group that is given the later ones must not take those for given.
   */
  #ownWriter(): ByteString {
    const { actor, time } = this.#values.mark();
    const own = u64Text(BigInt(actor)).slice(2);
    return this.#names(`m${own}`).at(-1)?.slice(1) ?? own + u64Text(BigInt(time)).slice(2);
  }

  remove({ name }: Entry): void {
    this.#values.delete(name);
  }

  // Groups.

  #names(prefix: ByteString): readonly ByteString[] {
    // The next name that does not begin so, or is the same with a last letter that is one more.
    const end = prefix.slice(0, -1) + String.fromCharCode(prefix.charCodeAt(prefix.length - 1) + 1);
    return this.#values.namesBetween(this.#values.placeOf(prefix), this.#values.placeOf(end));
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

  setGroup(name: ByteString, { lastId, entriesRead, progress }: Group): void {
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
    this.#values.set(`g${name}`, value);
  }

  /** What a group was not given yet, in the order of ids, and how far it is with that: the same object if no further. */
  unread(progress: GroupProgress, countMax: number): { entries: Entry[]; progress: GroupProgress } {
    const { start } = progress;
    const late = progress.gaps.flatMap((gap) => this.#entriesIn(gap)).slice(0, countMax);
    const ahead = late.length < countMax ? this.#ahead(progress, countMax - late.length) : undefined;
    if (ahead === undefined && late.length === 0) return { entries: [], progress };
    const entries = [...late, ...(ahead?.entries ?? [])].sort((a, b) => (a.name < b.name ? -1 : 1));
    const { byWriter } = ahead ?? progress;
    const passed = [...progress.gaps];
    // One row comes whole.
    if (this.#values.hasParts) {
      for (const [writer, upTo] of byWriter) {
        const after = greater(start, progress.byWriter.get(writer) ?? start);
        if (after < upTo) passed.push({ writer, after, upTo });
      }
    }
    const gaps = passed.flatMap((gap) => this.#leftOf(gap, entries)).slice(-gapsMax);
    return { entries, progress: { start, byWriter, gaps } };
  }

  #entriesIn({ writer, after, upTo }: Gap): Entry[] {
    const isOwn = ({ name }: Entry): boolean => writerOf(name) === writer;
    const from = idAfter(after)!;
    const first = this.range(from, upTo, gapLookMax);
    if (first.length < gapLookMax || first.some(isOwn)) return first.filter(isOwn);
    return this.range(from, upTo, gapLookMax, true).reverse().filter(isOwn);
  }

  /** What is left of a gap when entries were given. @param given in the order of ids */
  #leftOf(gap: Gap, given: readonly Entry[]): Gap[] {
    const { writer, upTo } = gap;
    let { after } = gap;
    const left: Gap[] = [];
    for (const entry of given) {
      if (writerOf(entry.name) !== writer || entry.id <= after || entry.id > upTo) continue;
      const before = this.#idBefore(entry);
      if (after < before && before < entry.id) left.push({ writer, after, upTo: before });
      after = entry.id;
    }
    if (after < upTo) left.push({ writer, after, upTo });
    return left;
  }

  /** The entries beyond where a group is, and how far it comes by them; undefined if nothing was added. */
  #ahead(
    { start, byWriter }: GroupProgress,
    countMax: number,
  ): { entries: Entry[]; byWriter: GroupProgress['byWriter'] } | undefined {
    const givenOf = (writer: ByteString): StreamId => greater(start, byWriter.get(writer) ?? start);
    const next = new Map(byWriter);
    let from = ID_MAX;
    for (const name of this.#names('m')) {
      const writer = name.slice(1);
      const { lastId } = this.#factsAt(name);
      const given = givenOf(writer);
      if (lastId <= given) continue;
      if (given < from) from = given;
      next.set(writer, lastId);
    }
    const after = idAfter(from);
    if (after === undefined) return undefined;
    // What lies between may have been given: it is looked further until there are enough.
    for (let most = countMax; ; most *= 4) {
      const found = this.range(after, ID_MAX, most);
      const entries = found.filter(({ name, id }) => id > givenOf(writerOf(name))).slice(0, countMax);
      if (entries.length < countMax && found.length === most) continue;
      // Where there is no more, those that are not there are passed.
      const reached = entries.length < countMax ? next : new Map(byWriter);
      // Writers from before an XSETID are known by their entries alone.
      for (const { name, id } of entries) {
        const writer = writerOf(name);
        reached.set(writer, greater(id, reached.get(writer) ?? id));
      }
      return { entries, byWriter: reached };
    }
  }

  removeGroup(name: ByteString): void {
    for (const letter of ['c', 'p']) {
      for (const each of this.#names(ofGroup(letter, name))) this.#values.delete(each);
    }
    this.#values.delete(`g${name}`);
  }

  consumers(group: ByteString): ByteString[] {
    const prefix = ofGroup('c', group);
    return this.#names(prefix).map((name) => name.slice(prefix.length));
  }

  consumer(group: ByteString, name: ByteString): Consumer | undefined {
    const value = this.#values.get(ofGroup('c', group) + name)?.value;
    if (value === undefined) return undefined;
    const reader = new ByteReader(value);
    return { seenAt: reader.u48(), activeAt: reader.u48() };
  }

  setConsumer(group: ByteString, name: ByteString, { seenAt, activeAt }: Consumer): void {
    const value = encoded((writer) => {
      writer.u48(seenAt);
      writer.u48(activeAt);
    });
    this.#values.set(ofGroup('c', group) + name, value);
  }

  removeConsumer(group: ByteString, name: ByteString): void {
    this.#values.delete(ofGroup('c', group) + name);
  }

  /** What a group has not acknowledged, by id. */
  pending(group: ByteString): Pending[] {
    return this.#names(ofGroup('p', group)).map((name) => this.#pendingAt(name));
  }

  /** The same from an id on, as far as it is asked for. They may be changed meanwhile. */
  *pendingFrom(group: ByteString, id: StreamId): Generator<Pending> {
    const prefix = ofGroup('p', group);
    const firstFrom = (name: ByteString): ByteString => this.#values.nameAt(this.#values.placeOf(name)) ?? '';
    for (let name = firstFrom(prefix + id); name.startsWith(prefix); name = firstFrom(`${name}\0`))
      yield this.#pendingAt(name);
  }

  pendingCount(group: ByteString): number {
    const prefix = ofGroup('p', group);
    return this.#values.placeOf(`${prefix}${ID_MAX}\0`) - this.#values.placeOf(prefix);
  }

  pendingOf(group: ByteString, id: StreamId): Pending | undefined {
    const name = ofGroup('p', group) + id;
    return this.#values.get(name) === undefined ? undefined : this.#pendingAt(name);
  }

  #pendingAt(name: ByteString): Pending {
    const reader = new ByteReader(this.#values.get(name)!.value);
    const deliveredAt = reader.u48();
    const deliveries = reader.u48();
    return { id: name.slice(-idBytes), consumer: reader.text(), deliveredAt, deliveries };
  }

  setPending(group: ByteString, { id, consumer, deliveredAt, deliveries }: Pending): void {
    const value = encoded((writer) => {
      writer.u48(deliveredAt);
      writer.u48(Math.min(deliveries, storedMax));
      writer.text(consumer);
    });
    this.#values.set(ofGroup('p', group) + id, value);
  }

  /** @returns whether it was there */
  acknowledge(group: ByteString, id: StreamId): boolean {
    return this.#values.delete(ofGroup('p', group) + id);
  }
}
