/** Parses the argument of `dure restore --at`. */

/// <reference lib="esnext.temporal" />

import { InvalidArgumentError } from 'commander';
import { parsePosition } from '../../rows/feed-position.ts';
import type { RestorePoint } from '../../transfer/restore/point-in-time/choice.ts';
import { duration } from '../config/values.ts';

/** A time must name its zone, and an age its unit, because a wrong guess would delete the keys of hours. */
export function parseRestorePoint(text: string, now: number): RestorePoint | 'latest' {
  if (text === 'latest') return text;
  const before = /^\d{12,14}-\d+$/.test(text) ? parsePosition(text) : undefined;
  if (before !== undefined) return { before };
  const age = /^(\d[\d.]* ?[a-z]+?)(?: ago)?$/.exec(text)?.[1];
  const ageMs = age === undefined ? undefined : duration(0, now).read(age);
  if (ageMs !== undefined) return { time: Math.floor(now - ageMs) };
  try {
    return { time: Temporal.Instant.from(text).epochMilliseconds };
  } catch {
    throw new InvalidArgumentError(
      'Expected a time with its zone, such as 2027-01-09T14:30:00Z or 2027-01-09T15:30+01:00; a duration ago, such as 10m; the id of a record; or latest.',
    );
  }
}
