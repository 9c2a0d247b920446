/**
 * List positions: the names under which elements are stored. Their byte order is the list order. A position
 * is immutable and globally unique.
 *
 * A position is a path of steps followed by a terminator. A step holds its side relative to the preceding
 * path, its run (the run's start time and its writer) and its creation time. A writer that pushes next to its
 * own last element continues its run, and otherwise starts a new one. So elements pushed on one side of a
 * network partition stay contiguous after the merge. An insert between two neighbours extends the path of one
 * of them. A left step is the bitwise complement of a right step, so the two ends mirror each other.
 *
 *   step: side u8, run (time u48, actor u48), created at (time u48, logical u16)
 */

import {
  type ByteString,
  ByteWriter,
  byteString,
  bytesOf,
  codesOf,
  readU48,
  textOfCodes,
} from '../base/bytes.ts';
import type { Collection, WriterMark } from './collection.ts';

export type Side = 'left' | 'right';

/** The terminator sorts after all left steps and before all right steps. */
const terminator = '\x80';
const sideRight = 0xc0;
const actorAt = 7;
const createdAt = 13;
const stepLength = 21;
const loadedRun = String.fromCharCode(sideRight).padEnd(createdAt, '\0');
const writer = new ByteWriter(stepLength);

function mirrored(step: ByteString): ByteString {
  const codes = codesOf(step.length);
  for (let i = 0; i < codes.length; i++) codes[i] = 0xff - step.charCodeAt(i);
  return textOfCodes(codes);
}

function sideOf(step: ByteString): Side | undefined {
  if (step === '') return undefined;
  return step.charCodeAt(0) === sideRight ? 'right' : 'left';
}

/**
 * Returns the right step that follows `last` ('' for none). It continues the run of `last` if this writer
 * created it.
 */
function nextRightStep(last: ByteString, { time, logical, actor }: WriterMark): ByteString {
  writer.length = 0;
  writer.u8(sideRight);
  writer.u48(last === '' ? time : Math.max(time, readU48(bytesOf(last), 1) + 1));
  writer.u48(actor);
  writer.u48(time);
  writer.u16(logical);
  const step = byteString(writer.bytes);
  const isOwnRun = last.slice(actorAt, createdAt) === step.slice(actorAt, createdAt);
  return isOwnRun && last.slice(createdAt) < step.slice(createdAt)
    ? last.slice(0, createdAt) + step.slice(createdAt)
    : step;
}

/** Returns a new step on a side, beyond `last` if that is on the same side. */
function stepBeyond(last: ByteString, side: Side, mark: WriterMark): ByteString {
  const from = sideOf(last) === side ? last : '';
  return side === 'right' ? nextRightStep(from, mark) : mirrored(nextRightStep(mirrored(from), mark));
}

/**
 * Returns a new position at one end of a list.
 * @param outermost the current position at that end, or undefined for an empty list
 */
function positionAtEnd(outermost: ByteString = '', side: Side, mark: WriterMark): ByteString {
  return stepBeyond(outermost.slice(0, stepLength), side, mark) + terminator;
}

/**
 * Returns the position of a loaded element. It depends only on the index, so an element that is loaded twice is
 * stored once. Its run starts at time 0 and has no writer, so that pushes start their own runs on either side.
 */
export function positionOfIndex(index: number): ByteString {
  const high = Math.floor(index / 2 ** 24);
  const low = index % 2 ** 24;
  const digits = [high >> 16, (high >> 8) & 0xff, high & 0xff, low >> 16, (low >> 8) & 0xff, low & 0xff];
  return loadedRun + String.fromCharCode(...digits, 0, 0) + terminator;
}

/** Returns a new position between two neighbours, derived from the deeper one. */
export function positionBetween(before: ByteString, after: ByteString, mark: WriterMark): ByteString {
  const isBelow = after.startsWith(before.slice(0, -1));
  const path = (isBelow ? after : before).slice(0, -1);
  const side = isBelow ? 'left' : 'right';
  const last = path.slice(-stepLength);
  if (sideOf(last) === side) {
    const beside = path.slice(0, -stepLength) + stepBeyond(last, side, mark) + terminator;
    if (before < beside && beside < after) return beside;
  }
  return path + stepBeyond('', side, mark) + terminator;
}

/** Adds an element at one end of a list, and returns the new length. */
export function push(list: Collection, side: Side, element: Uint8Array): number {
  const outermost = list.nameAt(side === 'left' ? 0 : -1);
  list.set(positionAtEnd(outermost, side, list.mark()), element);
  return list.size;
}
