/**
 * Tells operators of keys that were written as two types at once: a hash here and a set there, or a string and a collection. The later
 * type is shown and the other one goes, though no client was answered `WRONGTYPE`.
 *
 * Where a merge keeps both, the row says so. A string does not say what its writer had seen: it may have replaced a collection on
 * purpose. So where it is the later one, it counts only if the two reach a replica out of turn: the collection after the string, or the
 * string late. Under a linearizable policy no two writes are at once.
 */

import type { TimestampOffset } from '../../causality/timestamp-offset.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Log } from '../../ports/log.ts';
import type { TypeWatcher } from '../../replica/replica-options.ts';
import { isHeadKey, type RowKey } from '../../rows/key.ts';
import { isCollectionKind } from '../../rows/names.ts';
import { compareRowStamp, isRowLive, type Row, rowKind, rowTime, type Stamp } from '../../rows/row.ts';
import { isSiblingsRow, liveSet, versionsOfRow } from '../../rows/siblings.ts';
import type { NodeLimits, NodePorts } from '../api/options.ts';
import type { NodeCounters } from './counters.ts';
import { prefixOf } from './sibling-watch.ts';

/** Between two alarms, milliseconds: a cut may end with many such keys. */
const alarmEveryMs = 60_000;

export class TypeWatch implements TypeWatcher {
  readonly #tally: Pick<NodeCounters, 'typeConflicts'>;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #lateMs: number;
  readonly #isSerial: (rowKey: RowKey) => boolean;
  readonly #offset: TimestampOffset;
  #alarmAt = Number.NEGATIVE_INFINITY;

  /** @param isSerial whether the policy of a key is linearizable */
  constructor(
    { clock, log }: NodePorts,
    limits: NodeLimits,
    tally: Pick<NodeCounters, 'typeConflicts'>,
    offset: TimestampOffset,
    isSerial: (rowKey: RowKey) => boolean,
  ) {
    this.#offset = offset;
    this.#isSerial = isSerial;
    this.#tally = tally;
    this.#clock = clock;
    this.#log = log;
    this.#lateMs = limits.requestTimeoutMs + limits.clockOffsetMaxMs;
  }

  isLate(row: Row): boolean {
    return this.#clock.wall() + this.#offset.ms - rowTime(row) > this.#lateMs;
  }

  merged(rowKey: RowKey, held: Row, row: Row, merged: Row, flushedUpTo: Stamp): void {
    const [one, other] = [rowKind(held), rowKind(row)];
    if (one === other || !(isCollectionKind(one) || isCollectionKind(other)) || !isHeadKey(rowKey)) return;
    const wall = this.#clock.wall();
    if (!isRowLive(held, wall) || !isRowLive(row, wall) || compareRowStamp(held, flushedUpTo) <= 0) return;
    if (!isCollectionKind(rowKind(merged)) && !isCollectionKind(other) && !this.isLate(row)) return;
    if (isSiblingsRow(merged) && !liveSet(versionsOfRow(merged), wall, flushedUpTo).hasHidden) return;
    if (this.#isSerial(rowKey)) return;
    this.#tally.typeConflicts++;
    const now = this.#clock.monotonic();
    if (now - this.#alarmAt < alarmEveryMs) return;
    this.#alarmAt = now;
    this.#log.write('alarm', 'type-conflict', {
      prefix: prefixOf(rowKey),
      meaning:
        'a key with this prefix was written concurrently as two types; the later write wins, and the other is discarded',
    });
  }
}
