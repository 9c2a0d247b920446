/**
 * Raises an alarm for keys that were written concurrently as two types, such as a hash and a set, or a string
 * and a collection. The later type wins and the other is discarded, although no client got `WRONGTYPE`.
 *
 * If a merge keeps both types, the row shows the conflict. A string carries no causal context, so it may have
 * replaced a collection deliberately. A later string therefore counts only if the two reach a replica out of
 * order, or the string arrives late. Linearizable keys have no concurrent writes.
 */

import type { TimestampOffset } from '../../../causality/timestamp-offset.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { Log } from '../../../ports/log.ts';
import type { TypeWatcher } from '../../../replica/replica-options.ts';
import { isHeadKey, type RowKey } from '../../../rows/key.ts';
import { isCollectionKind } from '../../../rows/names.ts';
import { isRowLive, type Row, rowKind, rowTime } from '../../../rows/row.ts';
import { isSiblingsRow, liveSet, versionsOfRow, visibleKind } from '../../../rows/siblings.ts';
import type { VisibilitySource } from '../../../rows/visibility.ts';
import type { NodeCounters } from '../../api/counters.ts';
import type { NodeLimits, NodePorts } from '../../api/options.ts';
import { prefixOf } from '../../execution/versions/sibling-monitor.ts';

/** The minimum interval between alarms, in milliseconds. A network partition may leave many such keys. */
const alarmEveryMs = 60_000;

export class TypeConflictMonitor implements TypeWatcher {
  readonly #counters: Pick<NodeCounters, 'typeConflicts'>;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #lateMs: number;
  readonly #isLinearizable: (rowKey: RowKey) => boolean;
  readonly #offset: TimestampOffset;
  #alarmAt = Number.NEGATIVE_INFINITY;

  /** @param isLinearizable returns true if a key's policy is linearizable */
  constructor(
    { clock, log }: NodePorts,
    limits: NodeLimits,
    counters: Pick<NodeCounters, 'typeConflicts'>,
    offset: TimestampOffset,
    isLinearizable: (rowKey: RowKey) => boolean,
  ) {
    this.#offset = offset;
    this.#isLinearizable = isLinearizable;
    this.#counters = counters;
    this.#clock = clock;
    this.#log = log;
    this.#lateMs = limits.requestTimeoutMs + limits.clockOffsetMaxMs;
  }

  isLate(row: Row): boolean {
    return this.#clock.wall() + this.#offset.ms - rowTime(row) > this.#lateMs;
  }

  merged(rowKey: RowKey, current: Row, row: Row, merged: Row, rows: VisibilitySource): void {
    const one = rowKind(current);
    const other = rowKind(row);
    if (one === other || !(isCollectionKind(one) || isCollectionKind(other)) || !isHeadKey(rowKey)) return;
    if (visibleKind(current) === visibleKind(row)) return;
    const wall = this.#clock.wall();
    if (!isRowLive(current, wall) || !isRowLive(row, wall)) return;
    if (!isCollectionKind(rowKind(merged)) && !isCollectionKind(other) && !this.isLate(row)) return;
    if (isSiblingsRow(merged) && !liveSet(versionsOfRow(merged), rows.visibilityOf(rowKey, wall)).hasHidden)
      return;
    if (this.#isLinearizable(rowKey)) return;
    this.#counters.typeConflicts++;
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
