/**
 * Positions in lists: the names of their values, made so that their order as bytes is the order of the list. A position never moves, and
 * nobody makes the same one twice.
 *
 * A position is a path of steps and an end mark. A step says on which side of what came before it it lies, its *run* (the time when
 * that began, and its writer) and when it was made. Who pushes where they pushed last goes on in their run, else they begin a new one: so what
 * was pushed on one side of a partition stays together when the other side's is merged with it. To insert between two neighbours
 * is to go a step further from one of them. A step to the left is the complement of one to the right: the left end is a mirror of
 * the right one.
 *
 *   step: side u8, run (time u48, actor u48), made at (time u48, logical u16)
 */

import { type ByteString, ByteWriter, byteString, bytesOf, readU48 } from '../../base/bytes.ts';
import type { WriterMark } from '../../rows/collection.ts';

export type Side = 'left' | 'right';

/** The end mark is between what lies to the left of a position and what lies to the right. */
const end = '\x80';
const sideRight = 0xc0;
const actorAt = 7;
const madeAt = 13;
const stepLength = 21;

function mirrored(step: ByteString): ByteString {
  const bytes = bytesOf(step);
  for (let i = 0; i < bytes.length; i++) bytes[i] = 0xff - bytes[i]!;
  return byteString(bytes);
}

function sideOf(step: ByteString): Side | undefined {
  if (step === '') return undefined;
  return step.charCodeAt(0) === sideRight ? 'right' : 'left';
}

/** The step after one to the right, or after none (''): in the run of that, if this writer made it. */
function stepOn(last: ByteString, { time, logical, actor }: WriterMark): ByteString {
  const writer = new ByteWriter(stepLength);
  writer.u8(sideRight);
  writer.u48(last === '' ? time : Math.max(time, readU48(bytesOf(last), 1) + 1));
  writer.u48(actor);
  writer.u48(time);
  writer.u16(logical);
  const step = byteString(writer.bytes);
  const isOwnRun = last.slice(actorAt, madeAt) === step.slice(actorAt, madeAt);
  return isOwnRun && last.slice(madeAt) < step.slice(madeAt)
    ? last.slice(0, madeAt) + step.slice(madeAt)
    : step;
}

/** The next step on a side, further out than `last` where that lies on the same side. */
function stepBeyond(last: ByteString, side: Side, mark: WriterMark): ByteString {
  const from = sideOf(last) === side ? last : '';
  return side === 'right' ? stepOn(from, mark) : mirrored(stepOn(mirrored(from), mark));
}

/**
 * A position at an end of a list.
 * @param outermost the one that is there now; undefined for an empty list
 */
export function positionAtEnd(outermost: ByteString = '', side: Side, mark: WriterMark): ByteString {
  return stepBeyond(outermost.slice(0, stepLength), side, mark) + end;
}

/** A position between two neighbours: beside the one that is further from the ends. */
export function positionBetween(before: ByteString, after: ByteString, mark: WriterMark): ByteString {
  const isBelow = after.startsWith(before.slice(0, -1));
  const path = (isBelow ? after : before).slice(0, -1);
  const side = isBelow ? 'left' : 'right';
  const last = path.slice(-stepLength);
  if (sideOf(last) === side) {
    const beside = path.slice(0, -stepLength) + stepBeyond(last, side, mark) + end;
    if (before < beside && beside < after) return beside;
  }
  return path + stepBeyond('', side, mark) + end;
}
