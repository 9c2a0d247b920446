/**
 * A position in the change feed. It is the id of a record, and a reader's cursor. Its text is a Redis stream id, `time-sequence`.
 *
 * The sequence is `logical counter (16 bits) | slot (14 bits) | index (20 bits)`. The time and the counter are a reading of the
 * leader's hybrid logical clock. The slot is that of the record's row, and breaks ties between groups. The indexes of a row's records
 * end at the highest value, so the position of a row is that of its last record.
 */

import type { HlcReading } from '../causality/hlc.ts';
import { SLOT_COUNT } from '../ring/slots.ts';

export interface FeedPosition {
  /** Milliseconds on the scale of timestamps, which is Unix time unless the cluster has corrected a wrong clock. */
  readonly time: number;
  readonly sequence: number;
}

export const RECORDS_PER_ROW_MAX: number = 2 ** 20;
const sequencesPerReading = SLOT_COUNT * RECORDS_PER_ROW_MAX;
const sequenceMax = 2 ** 16 * sequencesPerReading - 1;
const timeMax = 2 ** 48 - 1;

export const POSITION_MIN: FeedPosition = { time: 0, sequence: 0 };
export const POSITION_MAX: FeedPosition = { time: timeMax, sequence: sequenceMax };

/** Returns the position of a row. Without a slot, it returns the last position of the reading. */
export function positionAt({ time, logical }: HlcReading, slot: number = SLOT_COUNT - 1): FeedPosition {
  return { time, sequence: logical * sequencesPerReading + (slot + 1) * RECORDS_PER_ROW_MAX - 1 };
}

export function readingOf({ time, sequence }: FeedPosition): HlcReading {
  return { time, logical: Math.floor(sequence / sequencesPerReading) };
}

export function slotOfPosition({ sequence }: FeedPosition): number {
  return Math.floor(sequence / RECORDS_PER_ROW_MAX) % SLOT_COUNT;
}

export function compareFeedPositions(a: FeedPosition, b: FeedPosition): number {
  return a.time - b.time || a.sequence - b.sequence;
}

export function laterPosition(a: FeedPosition, b: FeedPosition): FeedPosition {
  return compareFeedPositions(a, b) < 0 ? b : a;
}

/** Returns the cursor from which a read begins with this position. */
export function positionBefore({ time, sequence }: FeedPosition): FeedPosition {
  return sequence > 0 ? { time, sequence: sequence - 1 } : { time: time - 1, sequence: sequenceMax };
}

export function positionText({ time, sequence }: FeedPosition): string {
  return `${time}-${sequence}`;
}

/** Parses `time-sequence`, or a time alone, whose sequence is 0. Returns undefined if the text is neither. */
export function parsePosition(text: string): FeedPosition | undefined {
  const match = /^(\d{1,20})(?:-(\d{1,20}))?$/.exec(text);
  if (match === null) return undefined;
  const time = Number(match[1]);
  return time > timeMax ? POSITION_MAX : { time, sequence: Math.min(Number(match[2] ?? 0), sequenceMax) };
}
