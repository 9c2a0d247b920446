/**
 * Siblings rows: a version set (`src/causality/version-set.ts`) encoded as the value of one row. Used by the
 * `siblings` policy and by collections.
 *
 * The timestamp of such a row is *derived*, not issued: the latest clock reading among its writes, followed
 * by a digest of its causal state. Equal timestamps thus still mean equal rows, so Merkle trees, reads and
 * hints compare these rows like any other. But their order says nothing about causality: two different rows
 * are always merged and exchanged in both directions (`isDerivedTimestamp`).
 *
 * ```
 * value:  u8 version (1)
 *         u16 count, then the version vector: actor, counter, time u48 each, logical u16
 *         u8 0, or 1 and the register: event, expireAt u48, u8 0, or 1 and its value (kind u8, u32 length, bytes)
 *         u16 count, then the siblings: event, expireAt u48, kind u8, u32 length, bytes
 * ```
 *
 * Version 2 is for named values (`collection.ts`). The row's kind is then the collection's, so that the
 * header alone shows the type. The sibling count is a u32, and each sibling is:
 *
 * ```
 *         u16 index of its actor in the vector, counter u48, time u48, logical u16, expireAt u48,
 *         name (u16 length, bytes), value (u32 length, bytes)
 * ```
 *
 * If the top bit of the index is set, the last 8 bytes of the value are its origin: time u48, logical u16. If the next
 * bit is set, the value begins with a counter (u16 length, bytes). Only clusters with sites write counters.
 *
 * A set whose last-write-wins write supersedes all others is encoded as that write's plain row, so the
 * `last-write-wins` fast paths need not know about siblings.
 */

import {
  ByteReader,
  type ByteString,
  ByteWriter,
  readU48,
  writeText,
  writeU16,
  writeU32,
  writeU48,
} from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { murmur3Triple } from '../base/murmur3.ts';
import type { Register, Sibling, VersionSet, WriteEvent } from '../causality/version-set.ts';
import { compareEvents, compareSiblings, emptySet, withoutDead } from '../causality/version-set.ts';
import { type CounterWrite, hasBaseFrom, joinCounters } from './counter.ts';
import { isEvictionTombstone } from './eviction-tombstone.ts';
import type { RowKey } from './key.ts';
import {
  ANCHOR_NAME,
  COUNTER_NAME,
  EXPIRY_NAME,
  expiryOf,
  isMarkerName,
  isSeriesName,
  KIND_CHUNKED,
  kindOfName,
  LIFETIME_NONE,
  type Lifetime,
} from './names.ts';
import type { NamedValue } from './part.ts';
import type { Row, RowBody, Timestamp } from './row.ts';
import {
  encodeRow,
  KIND_SIBLINGS,
  KIND_SIBLINGS_DEAD,
  KIND_STRING,
  KIND_TOMBSTONE,
  ROW_HEADER_BYTES,
  rowActor,
  rowCounter,
  rowExpireAt,
  rowKind,
  rowLogical,
  rowTime,
  rowValue,
} from './row.ts';
import { ALL_VISIBLE, type Visibility } from './visibility.ts';

/** A sibling's value, with the fields of a `RowBody`. */
export interface SiblingValue extends NamedValue {
  readonly kind: number;
}

export type RowVersions = VersionSet<SiblingValue>;

const formatVersion = 1;
const formatVersionNamed = 2;
const bodyNone: Uint8Array = new Uint8Array(0);
const eventBytes = 20;
/** The `expireAt` of a register that is the tombstone of an eviction. */
const evictedMark = 1;
/** The offsets of a named value's fields. */
export const NAMED_VALUE = {
  counter: 2,
  time: 8,
  logical: 14,
  expireAt: 16,
  nameLength: 22,
  name: 24,
} as const;
/** The size of the fixed fields before a value's name. */
const namedHeaderBytes = NAMED_VALUE.nameLength;
/** Set in the actor index if the value ends with its origin. */
export const ORIGIN_BIT = 0x8000;
export const ORIGIN_BYTES = 8;
/** Set in the actor index if the value begins with a counter. */
export const COUNTER_BIT = 0x4000;
export const ACTOR_INDEX_MASK = 0x3fff;

/**
 * Returns the maximum size of a siblings row that a write may produce: two values of `pairBytesMax`, within 4
 * to 18 MiB. Merging adds up concurrent rows, and the result must still fit a frame: 14 rows of 18 MiB do
 * (`FRAME_BYTES_MAX`).
 */
export function siblingsBytesMax(pairBytesMax: number): number {
  return Math.min(18 * 1024 * 1024, Math.max(4 * 1024 * 1024, 2 * pairBytesMax));
}

/** The top bit of the actor field: set in derived timestamps, and never in real actors. */
const derivedBit = 0x8000_0000_0000;

/** Returns true if the row holds a version set. */
export function isSiblingsRow(row: Row): boolean {
  return rowKind(row) >= KIND_SIBLINGS;
}

/** Returns the kind that readers see: unnamed siblings and chunks are strings. */
export function visibleKind(row: Row): number {
  const kind = rowKind(row);
  return kind === KIND_SIBLINGS || kind === KIND_SIBLINGS_DEAD || kind === KIND_CHUNKED ? KIND_STRING : kind;
}

/** Returns true if the timestamp is derived from a version set, in which case its order is meaningless. */
export function isDerivedTimestamp(timestamp: Timestamp): boolean {
  return (timestamp[8]! & 0x80) !== 0;
}

/** Encodes an event in 20 bytes. */
export function writeEvent(writer: ByteWriter, event: WriteEvent): void {
  writer.u48(event.actor);
  writer.u48(event.counter);
  writer.u48(event.time);
  writer.u16(event.logical);
}

export function readEvent(reader: ByteReader): WriteEvent {
  const actor = reader.u48();
  const counter = reader.u48();
  const time = reader.u48();
  return { actor, counter, time, logical: reader.u16() };
}

/** Decodes any row as a version set. A last-write-wins row becomes just a register. */
export function versionsOfRow(row: Row | undefined): RowVersions {
  if (row === undefined) return emptySet();
  if (isSiblingsRow(row)) return decode(rowValue(row));
  const event = {
    time: rowTime(row),
    logical: rowLogical(row),
    actor: rowActor(row),
    counter: rowCounter(row),
  };
  const expireAt = isEvictionTombstone(row) ? evictedMark : rowExpireAt(row);
  const dead = rowKind(row) === KIND_TOMBSTONE;
  const value = dead ? undefined : { kind: rowKind(row), value: rowValue(row), expireAt };
  return { vector: [], register: { event, expireAt, value }, siblings: [] };
}

/** The version set of a collection's row. Its values are decoded only if `siblings` is used. */
export class LazyVersions implements RowVersions {
  readonly row: Row;
  readonly vector: readonly WriteEvent[];
  readonly register = undefined;
  #siblings: RowVersions['siblings'] | undefined = undefined;

  constructor(row: Row) {
    this.row = row;
    this.vector = readVector(new ByteReader(row, ROW_HEADER_BYTES + 1));
  }

  get siblings(): RowVersions['siblings'] {
    this.#siblings ??= versionsOfRow(this.row).siblings;
    return this.#siblings;
  }
}

/** Like `versionsOfRow`, but a `Collection` of the result decodes only the values that it accesses. */
export function lazyVersionsOfRow(row: Row | undefined): RowVersions {
  const isNamed = row !== undefined && isSiblingsRow(row) && namedValuesOf(row) !== undefined;
  return isNamed ? new LazyVersions(row) : versionsOfRow(row);
}

function readVector(reader: ByteReader): WriteEvent[] {
  const vector: WriteEvent[] = [];
  for (let left = reader.u16(); left > 0; left--) vector.push(readEvent(reader));
  return vector;
}

/** Returns the version set of a value that is not stored yet. */
export function versionsOfBody({ kind, value, expireAt }: RowBody): RowVersions {
  if (kind === KIND_TOMBSTONE) return emptySet();
  const event = { time: Number.MAX_SAFE_INTEGER, logical: 0, actor: 0, counter: 0 };
  return { vector: [], register: { event, expireAt, value: { kind, value, expireAt } }, siblings: [] };
}

/** @throws CodedError if the payload is malformed */
function decode(payload: Uint8Array): RowVersions {
  const reader = new ByteReader(payload);
  const version = reader.u8();
  if (version !== formatVersion && version !== formatVersionNamed)
    throw new CodedError('corrupt', 'none', 'a siblings row has an unknown format');
  const vector = readVector(reader);
  let register: Register<SiblingValue> | undefined;
  if (reader.u8() === 1) {
    const event = readEvent(reader);
    const expireAt = reader.u48();
    register = { event, expireAt, value: reader.u8() === 1 ? readVersion(reader, expireAt) : undefined };
  }
  const siblings: Sibling<SiblingValue>[] = [];
  if (version === formatVersionNamed) {
    for (let left = reader.u32(); left > 0; left--)
      siblings.push(readNamed(reader, vector, siblings.at(-1)?.event));
    return { vector, register, siblings };
  }
  for (let left = reader.u16(); left > 0; left--) {
    const event = readEvent(reader);
    siblings.push({ event, value: readVersion(reader, reader.u48()) });
  }
  return { vector, register, siblings };
}

/** @param before the previous value's event, which is reused if one write created both */
function readNamed(
  reader: ByteReader,
  vector: readonly WriteEvent[],
  before: WriteEvent | undefined,
): Sibling<SiblingValue> {
  const actorIndex = reader.u16();
  const actor = vector[actorIndex & ACTOR_INDEX_MASK]?.actor;
  if (actor === undefined) throw new CodedError('corrupt', 'none', 'a value refers to an unknown actor');
  const counter = reader.u48();
  const time = reader.u48();
  const logical = reader.u16();
  const isSame = before?.counter === counter && before.actor === actor;
  const event = isSame ? before : { actor, counter, time, logical };
  const expireAt = reader.u48();
  const name = reader.text();
  return { event, name, value: readNamedVersion(reader, actorIndex, event, name, expireAt) };
}

/** Reads the part of a named value that follows its name. */
function readNamedVersion(
  reader: ByteReader,
  actorIndex: number,
  event: WriteEvent,
  name: ByteString,
  expireAt: number,
): SiblingValue {
  const hasOrigin = (actorIndex & ORIGIN_BIT) !== 0;
  const end = reader.u32() + reader.offset - (hasOrigin ? ORIGIN_BYTES : 0);
  const counter = (actorIndex & COUNTER_BIT) === 0 ? undefined : reader.raw(reader.u16());
  const length = end - reader.offset;
  if (length < 0) throw new CodedError('corrupt', 'none', 'a value lacks its origin or counter');
  const value = length === 0 ? bodyNone : reader.raw(length);
  const origin = hasOrigin ? { time: reader.u48(), logical: reader.u16() } : event;
  const version = { kind: kindOfName(name), expireAt, value, origin };
  return counter === undefined ? version : { ...version, counter };
}

/** Orders concurrent values of one name by origin, then by event. The greatest is the visible one. */
export function compareNamed(a: Sibling<SiblingValue>, b: Sibling<SiblingValue>): number {
  const one = a.value.origin ?? a.event;
  const other = b.value.origin ?? b.event;
  return one.time - other.time || one.logical - other.logical || compareEvents(a.event, b.event);
}

/**
 * Returns a reader positioned at the row's sibling count, or undefined if the values are unnamed or there is
 * a register.
 */
export function namedValuesOf(row: Row): ByteReader | undefined {
  const reader = new ByteReader(row, ROW_HEADER_BYTES);
  if (reader.u8() !== formatVersionNamed) return undefined;
  reader.skip(reader.u16() * eventBytes);
  return reader.u8() === 0 ? reader : undefined;
}

/**
 * Moves a reader from the start of a payload to its first named value. Returns false if the values are unnamed.
 * @throws CodedError if the payload is malformed
 */
export function skipToNamedValues(reader: ByteReader): boolean {
  if (reader.u8() !== formatVersionNamed) return false;
  reader.skip(reader.u16() * eventBytes);
  if (reader.u8() === 1) {
    reader.skip(eventBytes + 6);
    if (reader.u8() === 1) readVersion(reader, 0);
  }
  reader.skip(4);
  return true;
}

type WriteVisitor = (actorIndex: number, counter: number, time: number, logical: number) => void;

/**
 * Calls `visit` with the event of each value (the actor as its vector index), skipping the values. Returns
 * false, without any call, if the values are unnamed or there is a register.
 */
function forEachWrite(row: Row, visit: WriteVisitor): boolean {
  const reader = namedValuesOf(row);
  if (reader === undefined) return false;
  for (let left = reader.u32(); left > 0; left--) {
    visit(reader.u16() & ACTOR_INDEX_MASK, reader.u48(), reader.u48(), reader.u16());
    reader.skip(namedHeaderBytes - 16);
    reader.skip(reader.u16());
    reader.skip(reader.u32());
  }
  return true;
}

/** Returns true if any actor in the row's vector satisfies `isWanted`. Reads only the vector. */
export function hasActor(row: Row, isWanted: (actor: number) => boolean): boolean {
  const reader = new ByteReader(row, ROW_HEADER_BYTES + 1);
  for (let left = reader.u16(); left > 0; left--) {
    if (isWanted(reader.u48())) return true;
    reader.skip(eventBytes - 6);
  }
  return false;
}

/** Returns each actor's latest write among the row's values. @throws CodedError as `versionsOfRow` */
export function writesIn(row: Row): readonly WriteEvent[] {
  const latest: (WriteEvent | undefined)[] = [];
  const wasVisited = forEachWrite(row, (actorIndex, counter, time, logical) => {
    const known = latest[actorIndex];
    if (known !== undefined && known.counter >= counter) return;
    // The vector follows the version byte and the count.
    const actor = readU48(row, ROW_HEADER_BYTES + 3 + actorIndex * eventBytes);
    latest[actorIndex] = { actor, counter, time, logical };
  });
  if (!wasVisited) return versionsOfRow(row).siblings.map(({ event }) => event);
  return latest.filter((event) => event !== undefined);
}

function readVersion(reader: ByteReader, expireAt: number): SiblingValue {
  const kind = reader.u8();
  return { kind, expireAt, value: reader.blob() };
}

const scratchBytes = 65_536;
const scratch: readonly [ByteWriter, ByteWriter] = [
  new ByteWriter(scratchBytes),
  new ByteWriter(scratchBytes),
];

/** Returns two empty writers for temporary use. They are shared unless `bytes` is large. */
export function scratchFor(bytes: number): readonly [ByteWriter, ByteWriter] {
  if (bytes > scratchBytes) return [new ByteWriter(bytes), new ByteWriter(1024)];
  for (const writer of scratch) writer.clear();
  return scratch;
}

/** Encodes a version set as a row. Returns undefined if the set contains no write. */
export function rowOfVersions(rowKey: RowKey, set: RowVersions): Row | undefined {
  const { register } = set;
  if (set.vector.length === 0) {
    if (register === undefined) return undefined;
    // The register supersedes all other writes, so encode it as a plain row.
    const { kind, value } = register.value ?? { kind: KIND_TOMBSTONE, value: bodyNone };
    return encodeRow(rowKey, { kind, value, expireAt: register.expireAt }, register.event);
  }
  const isNamed = set.siblings.some(({ name }) => name !== undefined);
  const [payload, causal] = scratchFor(payloadBytes(set));
  writeVector(payload, set.vector, isNamed);
  payload.u8(register === undefined ? 0 : 1);
  if (register !== undefined) {
    writeEvent(payload, register.event);
    payload.u48(register.expireAt);
    payload.u8(register.value === undefined ? 0 : 1);
  }
  causal.raw(payload.view());
  if (register?.value !== undefined) writeVersion(payload, register.value);
  if (isNamed) {
    payload.u32(set.siblings.length);
    writeNamedValues(payload, causal, set.vector, set.siblings);
  } else {
    payload.u16(set.siblings.length);
    for (const { event, value } of set.siblings) {
      writeEvent(causal, event);
      writeEvent(payload, event);
      payload.u48(value.expireAt);
      writeVersion(payload, value);
    }
  }
  const visible = withJoinedCounter(withoutLooseChunks(set, ALL_VISIBLE), ALL_VISIBLE);
  const newest = newestOf(visible);
  const kind = newest === undefined ? KIND_SIBLINGS_DEAD : kindOfName(newest.name);
  const body: RowBody = {
    kind: kind === KIND_STRING ? KIND_SIBLINGS : kind,
    value: payload.view(),
    expireAt: lastExpiry(visible),
  };
  return rowOfPayload(rowKey, body, set.vector, causal);
}

/** Encodes a row whose timestamp is derived from a vector with at least one entry, and from its causal state. */
export function rowOfPayload(
  rowKey: RowKey,
  body: RowBody,
  vector: readonly WriteEvent[],
  causal: ByteWriter,
): Row {
  const { time, logical } = latestReading(vector)!;
  const [actor, counter] = digestOf(causal.view());
  return encodeRow(rowKey, body, { time, logical, actor, counter });
}

/** Begins a payload: writes the format version and the vector. */
export function writeVector(payload: ByteWriter, vector: readonly WriteEvent[], isNamed: boolean): void {
  payload.u8(isNamed ? formatVersionNamed : formatVersion);
  payload.u16(vector.length);
  for (const event of vector) writeEvent(payload, event);
}

/** @param causal receives each value without its bytes */
export function writeNamedValues(
  payload: ByteWriter,
  causal: ByteWriter,
  vector: readonly WriteEvent[],
  siblings: RowVersions['siblings'],
): void {
  let length = 0;
  for (const { name = '' } of siblings) length += namedHeaderBytes + 2 + name.length;
  causal.reserve(length);
  payload.reserve(payloadBytes({ vector: [], register: undefined, siblings }));
  // Write directly into the reserved space: this loop dominates the cost of changing a collection.
  const { bytes } = payload;
  let at = payload.length;
  let actorIndex = 0;
  for (const { event, name = '', value } of siblings) {
    const from = at;
    const { actor, counter, time, logical } = event;
    if (vector[actorIndex]?.actor !== actor) actorIndex = vector.findIndex((entry) => entry.actor === actor);
    const { origin = event, counter: counterBytes } = value;
    const hasOrigin = origin.time !== time || origin.logical !== logical;
    writeU16(bytes, at, actorIndex | (hasOrigin ? ORIGIN_BIT : 0) | (counterBytes ? COUNTER_BIT : 0));
    writeU48(bytes, at + NAMED_VALUE.counter, counter);
    writeU48(bytes, at + NAMED_VALUE.time, time);
    writeU16(bytes, at + NAMED_VALUE.logical, logical);
    writeU48(bytes, at + NAMED_VALUE.expireAt, value.expireAt);
    writeU16(bytes, at + NAMED_VALUE.nameLength, name.length);
    at += NAMED_VALUE.name;
    writeText(bytes, at, name);
    at += name.length;
    for (let i = from; i < at; i++) causal.bytes[causal.length++] = bytes[i]!;
    const extraBytes = (hasOrigin ? ORIGIN_BYTES : 0) + (counterBytes ? 2 + counterBytes.length : 0);
    writeU32(bytes, at, value.value.length + extraBytes);
    at += 4;
    if (counterBytes !== undefined) {
      writeU16(bytes, at, counterBytes.length);
      bytes.set(counterBytes, at + 2);
      at += 2 + counterBytes.length;
    }
    if (value.value.length > 0) bytes.set(value.value, at);
    at += value.value.length;
    if (!hasOrigin) continue;
    writeU48(bytes, at, origin.time);
    writeU16(bytes, at + 6, origin.logical);
    at += ORIGIN_BYTES;
  }
  payload.length = at;
}

/** Returns the most recently written value, including the register's. It determines the key's type. */
function newestOf({ siblings, register }: RowVersions): Sibling<SiblingValue> | undefined {
  let newest: Sibling<SiblingValue> | undefined;
  if (register?.value !== undefined) newest = { event: register.event, value: register.value };
  for (const sibling of siblings) {
    if (isMarkerName(sibling.name)) continue;
    if (newest === undefined || compareEvents(sibling.event, newest.event) > 0) newest = sibling;
  }
  return newest;
}

/** Estimates the encoded size, so that large values are copied only once. */
function payloadBytes({ vector, register, siblings }: RowVersions): number {
  let bytes = 64 + vector.length * 20 + (register?.value?.value.length ?? 0);
  for (const { value, name = '' } of siblings)
    bytes += 38 + name.length + value.value.length + (value.counter?.length ?? 0);
  return bytes;
}

function writeVersion(writer: ByteWriter, version: SiblingValue): void {
  writer.u8(version.kind);
  writer.blob(version.value);
}

function latestReading(vector: readonly WriteEvent[]): WriteEvent | undefined {
  let latest: WriteEvent | undefined;
  for (const event of vector) if (isLater(event, latest)) latest = event;
  return latest;
}

function isLater(event: WriteEvent, other: WriteEvent | undefined): boolean {
  if (other === undefined) return true;
  return event.time > other.time || (event.time === other.time && event.logical > other.logical);
}

/** Returns when the last value expires; 0 if one never does, or there is none. */
function lastExpiry({ register, siblings }: RowVersions): number {
  const lifetime = lifetimeOf(siblings);
  const { begunAt, offsetMs } = lifetime;
  if (register?.value?.expireAt === 0) return 0;
  let last = Math.max(begunAt - offsetMs, register?.value?.expireAt ?? 0);
  for (const { event, name, value } of siblings) {
    const { time } = value.origin ?? event;
    if (isMarkerName(name) || (name !== undefined && time < begunAt)) continue;
    const expireAt = name === undefined ? value.expireAt : expiryOfValue(lifetime, time, value.expireAt);
    if (expireAt === 0) return 0;
    last = Math.max(last, expireAt);
  }
  return last;
}

/**
 * Returns when a named value expires, by itself or with its collection; 0 for never.
 * @param time the time of its origin
 * @param own its own expiry
 */
export function expiryOfValue({ expireAt, offsetMs }: Lifetime, time: number, own: number): number {
  return expireAt !== 0 && time < expireAt + offsetMs ? Math.min(own || expireAt, expireAt) : own;
}

/**
 * Returns the collection's lifetime: the latest expiry written, and the greatest start time. Writes after the
 * expiry start a new collection.
 */
function lifetimeOf(siblings: readonly Sibling<SiblingValue>[]): Lifetime {
  let newest: Sibling<SiblingValue> | undefined;
  let begunAt = 0;
  for (const sibling of siblings) {
    if (sibling.name !== EXPIRY_NAME) continue;
    begunAt = Math.max(begunAt, expiryOf(sibling.value.value).begunAt);
    if (newest === undefined || compareEvents(sibling.event, newest.event) > 0) newest = sibling;
  }
  if (newest === undefined) return LIFETIME_NONE;
  const { expireAt, offsetMs } = expiryOf(newest.value.value);
  return { expireAt, begunAt, offsetMs };
}

/** Returns a 95-bit digest and the derived bit, as a timestamp's actor and counter. */
function digestOf(causal: Uint8Array): [number, number] {
  const [a, b, c] = murmur3Triple(causal);
  const actor = derivedBit + (a & 0x7fff) * 0x1_0000_0000 + b;
  return [actor, (a >>> 16) * 0x1_0000_0000 + c];
}

/**
 * Returns the time of the oldest value in a siblings row, or of the row itself otherwise, in milliseconds.
 * Later writes do not make that value any newer.
 */
export function rowOldestTime(row: Row): number {
  if (!isSiblingsRow(row) || rowKind(row) === KIND_SIBLINGS_DEAD) return rowTime(row);
  let oldest = rowTime(row);
  let set: RowVersions;
  try {
    const wasVisited = forEachWrite(row, (_actorIndex, _counter, time) => {
      oldest = Math.min(oldest, time);
    });
    if (wasVisited) return oldest;
    set = versionsOfRow(row);
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return rowTime(row); // the row is damaged, so its values are unknown
  }
  const { siblings, register } = set;
  for (const { event } of siblings) oldest = Math.min(oldest, event.time);
  if (register?.value !== undefined) oldest = Math.min(oldest, register.event.time);
  return oldest;
}

/** Removes the flushed values. Returns the same row if there are none. */
export function withoutFlushed(rowKey: RowKey, row: Row, visibility: Visibility): Row {
  if (!isSiblingsRow(row) || !visibility.mayBeFlushed(rowOldestTime(row))) return row;
  const set = versionsOfRow(row);
  const live = withoutDead(set, (event) => visibility.isFlushed(event));
  return live === set ? row : rowOfVersions(rowKey, live)!;
}

/**
 * Removes the values from before `horizon` that the local row `current` lacks. Returns the same row if there are
 * none. Up to its horizon this replica had every write, so those values were overwritten, and the sender has
 * an old copy of a disk. The vector is kept, so that the sender learns of the overwrite.
 * @param horizon in milliseconds
 */
export function withoutSettled(rowKey: RowKey, row: Row, current: Row | undefined, horizon: number): Row {
  if (!isSiblingsRow(row) || rowKind(row) === KIND_SIBLINGS_DEAD || rowOldestTime(row) > horizon) return row;
  const set = versionsOfRow(row);
  const local = versionsOfRow(current);
  const plain = local.register?.value === undefined ? undefined : local.register.event;
  // Both sets are in sibling order, and the register is visited last.
  let at = 0;
  const live = withoutDead(set, (event, value, name) => {
    if (event.time > horizon) return false;
    if (plain !== undefined && name === undefined && compareEvents(plain, event) === 0) return false;
    const sibling = name === undefined ? { event, value } : { event, value, name };
    const isRegister = event === set.register?.event;
    if (isRegister) return !local.siblings.some((one) => compareSiblings(one, sibling) === 0);
    while (at < local.siblings.length && compareSiblings(local.siblings[at]!, sibling) < 0) at++;
    return at === local.siblings.length || compareSiblings(local.siblings[at]!, sibling) !== 0;
  });
  return live === set ? row : rowOfVersions(rowKey, live)!;
}

/** The live values of a key. */
export interface LiveSet {
  /**
   * The kind of the most recent value: `KIND_STRING`, a collection kind, or 0 if there is none. Values of
   * other kinds are hidden.
   */
  readonly kind: number;
  /** The expiry of the whole collection; 0 for never. */
  readonly expireAt: number;
  /** Values written before this time belong to an expired collection; 0 if none has expired. */
  readonly begunAt: number;
  /** See `Lifetime.offsetMs`. */
  readonly offsetMs: number;
  /** The event of the most recent value. */
  readonly newest: WriteEvent | undefined;
  /** The values of that kind, in sibling order. */
  readonly siblings: readonly Sibling<SiblingValue>[];
  /** True if live values of another kind exist. */
  readonly hasHidden: boolean;
}

interface CurrentLifetime {
  readonly declared: Lifetime;
  readonly isOver: boolean;
  readonly begunAt: number;
}

const endless: CurrentLifetime = { declared: LIFETIME_NONE, isOver: false, begunAt: 0 };

/** Evaluates the lifetime in a head row at the time of the read, by which it may have ended. */
function lifetimeAt(head: readonly Sibling<SiblingValue>[], visibility: Visibility): CurrentLifetime {
  if (!head.some(({ name }) => name === EXPIRY_NAME)) return endless;
  const declared = lifetimeOf(
    head.filter(({ name, event }) => name === EXPIRY_NAME && !visibility.isFlushed(event)),
  );
  const isOver = declared.expireAt !== 0 && declared.expireAt <= visibility.wall;
  return {
    declared,
    isOver,
    begunAt: isOver ? Math.max(declared.begunAt, declared.expireAt + declared.offsetMs) : declared.begunAt,
  };
}

/**
 * Returns a predicate that checks a value against its own expiry, the collection's, and flushes.
 * @param head the head row's siblings, which contain the expiry marker
 */
export function isAliveIn(
  head: readonly Sibling<SiblingValue>[],
  visibility: Visibility,
): (sibling: Sibling<SiblingValue>) => boolean {
  return isAliveSince(lifetimeAt(head, visibility).begunAt, visibility);
}

function isAliveSince(begunAt: number, visibility: Visibility): (sibling: Sibling<SiblingValue>) => boolean {
  return ({ event, name, value }) =>
    (value.expireAt === 0 || value.expireAt > visibility.wall) &&
    !(name !== undefined && (value.origin ?? event).time < begunAt) &&
    !isMarkerName(name) &&
    !visibility.isFlushed(event);
}

/**
 * Hides a chunked string whose anchor is gone. A concurrent SET, DEL or flush removes the chunks that were written before it,
 * but not later ones, which alone would be fragments of a string. It also removes the anchor, which is as old as the oldest chunk.
 */
function withoutLooseChunks(set: RowVersions, visibility: Visibility): RowVersions {
  if (!set.siblings.some(isOfChunks)) return set;
  const { begunAt } = lifetimeAt(set.siblings, visibility);
  const isAnchor = ({ name, event }: Sibling<SiblingValue>): boolean =>
    name === ANCHOR_NAME && event.time >= begunAt && !visibility.isFlushed(event);
  if (set.siblings.some(isAnchor)) return set;
  return { ...set, siblings: set.siblings.filter((sibling) => !isOfChunks(sibling)) };
}

/** Only a head row has such digests. The chunks themselves are in part rows, which have no anchor. */
function isOfChunks({ name = '' }: Sibling<SiblingValue>): boolean {
  return kindOfName(name) === KIND_CHUNKED && isSeriesName(name);
}

/** If the string is a counter, replaces its concurrent values and the register by the plain value that they make. */
function withJoinedCounter(set: RowVersions, visibility: Visibility): RowVersions {
  const isCounter = ({ name }: Sibling<SiblingValue>): boolean => name === COUNTER_NAME;
  if (!set.siblings.some(isCounter)) return set;
  const { vector, register } = set;
  const unflushed = set.siblings.filter((one) => isCounter(one) && !visibility.isFlushed(one.event));
  const siblings = set.siblings.filter((one) => !isCounter(one));
  const isSeen = ({ value }: Sibling<SiblingValue>): boolean => hasBaseFrom(value.counter!, register!.event);
  const isEvicted = register?.value === undefined && register?.expireAt === evictedMark;
  const counters = isEvicted ? afterEviction(unflushed, register.event, isSeen) : unflushed;
  if (counters.length === 0) return { vector, register, siblings };
  const writes: CounterWrite[] = counters.map(({ value }) => value);
  if (register !== undefined && !isEvicted && !counters.some(isSeen) && !visibility.isFlushed(register.event))
    writes.push({ value: register.value?.value, expireAt: register.expireAt, origin: register.event });
  const joined = writes.length === 1 ? counters[0]!.value : joinCounters(writes, KIND_STRING);
  const { event } = counters.reduce((a, b) => (compareEvents(a.event, b.event) < 0 ? b : a));
  if (joined !== undefined) siblings.unshift({ event, value: { ...joined, kind: KIND_STRING } });
  return { vector, register: register && { ...register, value: undefined }, siblings };
}

/**
 * Returns the counters that remain after the eviction of a plain value. An eviction is never a base, since increments would
 * then count without the value that they were added to. A counter stays whole or goes whole.
 *
 * The tombstone of a recent value has that value's clock reading, so counters with an earlier base go with it. The tombstone of
 * a value behind the fence has the actor 0 and a later reading. Every site had that value, so all counters continue it, until a
 * site begins a new one because it has found the key missing.
 */
function afterEviction(
  counters: readonly Sibling<SiblingValue>[],
  eviction: WriteEvent,
  isSeen: (counter: Sibling<SiblingValue>) => boolean,
): readonly Sibling<SiblingValue>[] {
  const later = counters.filter(isSeen);
  return later.length === 0 && eviction.actor === 0 ? counters : later;
}

/** Returns what a reader sees of a version set: the values that are neither expired nor flushed. */
export function liveSet(set: RowVersions, visibility: Visibility): LiveSet {
  const { siblings, register } = withJoinedCounter(withoutLooseChunks(set, visibility), visibility);
  const { declared, isOver, begunAt } = lifetimeAt(siblings, visibility);
  const isAlive = isAliveSince(begunAt, visibility);
  const live = siblings.filter(isAlive);
  if (register?.value !== undefined) {
    const plain = { event: register.event, value: register.value };
    if (isAlive(plain)) live.unshift(plain);
  }
  let newest: Sibling<SiblingValue> | undefined;
  for (const sibling of live) {
    if (newest === undefined || compareEvents(sibling.event, newest.event) > 0) newest = sibling;
  }
  const kind = newest === undefined ? 0 : kindOfName(newest.name);
  const isOfKind = ({ name }: Sibling<SiblingValue>): boolean => kindOfName(name) === kind;
  const hasHidden = !live.every(isOfKind);
  return {
    kind,
    expireAt: isOver ? 0 : declared.expireAt,
    begunAt,
    offsetMs: declared.offsetMs,
    newest: newest?.event,
    siblings: hasHidden ? live.filter(isOfKind) : live,
    hasHidden,
  };
}

/** Returns a row's visible plain values, newest first. A collection appears as one empty value. */
export function liveVersions(row: Row | undefined, visibility: Visibility): Sibling<SiblingValue>[] {
  const { kind, expireAt, newest, siblings } = liveSet(versionsOfRow(row), visibility);
  if (newest !== undefined && kind !== KIND_STRING)
    return [{ event: newest, value: { kind, value: bodyNone, expireAt } }];
  return siblings.toSorted((a, b) => compareEvents(b.event, a.event));
}
