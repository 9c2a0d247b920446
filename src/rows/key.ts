/**
 * Row keys: how a row is addressed in storage and on the wire.
 *
 * The layout is `slot | key | terminator | element`. The slot comes first, so a partition is one contiguous
 * range, and a collection's part rows directly follow its head row. A zero byte in the key is escaped as
 * `00 01` and the terminator is `00 00`, so byte order equals (slot, key, element) order for any key, as in
 * FoundationDB's tuple layer.
 *
 * Keys that start with 0xff are the node's metadata records (`META_PREFIX`). Slots end at 0x3fff, so the two
 * never collide.
 */

import { type ByteString, codesOf, textOfCodes } from '../base/bytes.ts';
import { crc16Step } from '../base/crc16.ts';
import { SLOT_COUNT, slotOf } from '../ring/slots.ts';

/** A byte string made by `rowKeyOf`. */
export type RowKey = ByteString;

/** The first byte of the node's metadata records, which are never replicated. */
export const META_PREFIX: ByteString = '\xff';

const slotPrefixes: string[] = new Array(SLOT_COUNT);
for (let slot = 0; slot < SLOT_COUNT; slot++) {
  slotPrefixes[slot] = String.fromCharCode(slot >> 8, slot & 0xff);
}

const keyEnd = '\x00\x00';

/** Keys up to this length are encoded in a single pass. */
const shortKeyLength = 60;
const openBrace = 0x7b;

/** A one-entry cache: an update encodes the same key many times in a row. */
let lastKey: ByteString | undefined;
let lastRowKey: RowKey = '';

/** Returns the row key of a user key: of a string, or of a collection's head row. */
export function rowKeyOf(key: ByteString): RowKey {
  if (key !== lastKey) {
    lastRowKey = makeRowKey(key);
    lastKey = key;
  }
  return lastRowKey;
}

/** Like `rowKeyOf`, but faster for a key that is encoded only once. */
export function makeRowKey(key: ByteString): RowKey {
  const length = key.length;
  if (length > shortKeyLength) return rowKeyOfAny(key);
  const codes = codesOf(length + 4);
  let crc = 0;
  for (let i = 0; i < length; i++) {
    const code = key.charCodeAt(i);
    // A hash tag, or a zero byte that needs escaping.
    if (code === openBrace || code === 0) return rowKeyOfAny(key);
    crc = crc16Step(crc, code);
    codes[i + 2] = code;
  }
  const slot = crc & (SLOT_COUNT - 1);
  codes[0] = slot >> 8;
  codes[1] = slot & 0xff;
  codes[length + 2] = 0;
  codes[length + 3] = 0;
  return textOfCodes(codes);
}

function rowKeyOfAny(key: ByteString): RowKey {
  return slotPrefixes[slotOf(key)]! + escapeKey(key) + keyEnd;
}

/** Returns true if the row key has no element. */
export function isHeadKey(rowKey: RowKey): boolean {
  // An element never ends with a zero byte.
  return rowKey.charCodeAt(rowKey.length - 1) === 0;
}

/** Returns the row's slot: the first two bytes. */
export function rowKeySlot(rowKey: RowKey): number {
  return (rowKey.charCodeAt(0) << 8) | rowKey.charCodeAt(1);
}

/** Extracts the user key. */
export function rowKeyUserKey(rowKey: RowKey): ByteString {
  const end = rowKeyEnd(rowKey);
  const escaped = rowKey.slice(2, end);
  return escaped.includes('\x00') ? escaped.replaceAll('\x00\x01', '\x00') : escaped;
}

/** Extracts the element, which is empty for a head row. */
export function rowKeyElement(rowKey: RowKey): ByteString {
  return rowKey.slice(rowKeyEnd(rowKey) + 2);
}

/** Returns the first row key of a slot. Slot 16384 gives the end of all rows. */
export function slotStart(slot: number): ByteString {
  return String.fromCharCode(slot >> 8, slot & 0xff);
}

/**
 * Returns true if a byte string from a peer is a well-formed row key: a valid slot and a canonically escaped
 * key, so that no two row keys denote the same key.
 */
export function isRowKey(text: ByteString): boolean {
  return text.length >= 4 && text.charCodeAt(0) < 0x40 && rowKeyEnd(text) >= 0;
}

function rowKeyEnd(rowKey: RowKey): number {
  let at = rowKey.indexOf('\x00', 2);
  while (at >= 0) {
    const next = rowKey.charCodeAt(at + 1);
    if (next === 0) return at;
    if (next !== 1) return -1;
    at = rowKey.indexOf('\x00', at + 2);
  }
  return -1;
}

function escapeKey(key: ByteString): ByteString {
  return key.includes('\x00') ? key.replaceAll('\x00', '\x00\x01') : key;
}
